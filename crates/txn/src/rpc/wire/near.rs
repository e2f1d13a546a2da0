//! The fields of [`crate::near`].

use super::fields::*;
use crate::near::{Announcement, Closing, FollowRequest, GlobalRead, NearRequest};
use types::codec::{Reader, put_varint};

pub(super) fn put_request(out: &mut Vec<u8>, request: &NearRequest) {
    match request {
        NearRequest::Closed { at_least } => {
            out.push(0);
            put_timestamp(out, *at_least);
        }
        NearRequest::Newest(reads) => {
            out.push(1);
            put_varint(out, reads.len() as u64);
            for read in reads {
                put_span(out, &read.span);
                put_span(out, &read.table);
            }
        }
    }
}

pub(super) fn request(reader: &mut Reader) -> Option<NearRequest> {
    let read = |reader: &mut Reader| {
        Some(GlobalRead {
            span: span(reader)?,
            table: span(reader)?,
        })
    };
    Some(match flag(reader)? {
        false => NearRequest::Closed {
            at_least: timestamp(reader)?,
        },
        true => NearRequest::Newest(list(reader, 4, read)?),
    })
}

pub(super) fn put_follow(out: &mut Vec<u8>, request: &FollowRequest) {
    put_varint(out, request.generation);
    put_spans(out, &request.tables);
}

pub(super) fn follow(reader: &mut Reader) -> Option<FollowRequest> {
    Some(FollowRequest {
        generation: reader.varint()?,
        tables: list(reader, 2, span)?,
    })
}

pub(super) fn put_closing(out: &mut Vec<u8>, closing: &Closing) {
    put_timestamp(out, closing.closed);
    put_varint(out, closing.index);
    put_spans(out, &closing.tables);
    put_timestamp(out, closing.until);
}

pub(super) fn closing(reader: &mut Reader) -> Option<Closing> {
    Some(Closing {
        closed: timestamp(reader)?,
        index: reader.varint()?,
        tables: list(reader, 2, span)?,
        until: timestamp(reader)?,
    })
}

pub(super) fn put_announcement(out: &mut Vec<u8>, announcement: &Announcement) {
    put_varint(out, announcement.name);
    put_timestamp(out, announcement.not_after);
    put_spans(out, &announcement.spans);
}

pub(super) fn announcement(reader: &mut Reader) -> Option<Announcement> {
    Some(Announcement {
        name: reader.varint()?,
        not_after: timestamp(reader)?,
        spans: list(reader, 2, span)?,
    })
}

//! Questions about the history of spans, and their answers.

use super::fields::*;
use crate::history::{HistoryPage, HistoryRequest, KeyChange};
use types::codec::{Reader, put_bytes, put_varint};

/// Bytes that a change takes at least: a length, a timestamp and two flags.
const LEAST_CHANGE: usize = 11;

pub(super) fn put_request(out: &mut Vec<u8>, request: &HistoryRequest) {
    put_varint(out, request.spans.len() as u64);
    for span in &request.spans {
        put_span(out, span);
    }
    for at in [request.after, request.upto, request.first_upto] {
        put_timestamp(out, at);
    }
}

pub(super) fn request(reader: &mut Reader) -> Option<HistoryRequest> {
    let request = HistoryRequest {
        spans: list(reader, 2, span)?,
        after: timestamp(reader)?,
        upto: timestamp(reader)?,
        first_upto: timestamp(reader)?,
    };
    let borders = request.spans.iter().flat_map(|it| [&it.start, &it.end]);
    (borders.is_sorted() && request.after <= request.upto).then_some(request)
}

pub(super) fn put_page(out: &mut Vec<u8>, page: &HistoryPage) {
    put_varint(out, page.changes.len() as u64);
    for change in &page.changes {
        put_bytes(out, &change.key);
        put_timestamp(out, change.at);
        put_option(out, change.before.as_deref(), put_bytes);
        put_option(out, change.after.as_deref(), put_bytes);
    }
    put_option(out, page.resume.as_ref(), |out, (key, at)| {
        put_bytes(out, key);
        put_timestamp(out, *at);
    });
}

pub(super) fn page(reader: &mut Reader) -> Option<HistoryPage> {
    Some(HistoryPage {
        changes: list(reader, LEAST_CHANGE, |reader| {
            Some(KeyChange {
                key: reader.bytes()?,
                at: timestamp(reader)?,
                before: option(reader, Reader::bytes)?,
                after: option(reader, Reader::bytes)?,
            })
        })?,
        resume: option(reader, |reader| Some((reader.bytes()?, timestamp(reader)?)))?,
    })
}

//! Questions about the history of spans, and their answers.
//!
//! An empty span before the others says [`HistoryRequest::newest_suffices`]. A node that does not know that finds nothing there, and
//! gives the whole answer.

use super::fields::*;
use crate::history::{HistoryPage, HistoryRequest, KeyChange};
use crate::kv::Span;
use types::codec::{Reader, put_bytes, put_varint};

/// Bytes that a change takes at least: a length, a timestamp and two flags.
const LEAST_CHANGE: usize = 11;

pub(super) fn put_request(out: &mut Vec<u8>, request: &HistoryRequest) {
    let first = request.spans.first().filter(|_| request.newest_suffices);
    let empty = first.map(|first| Span {
        start: first.start.clone(),
        end: first.start.clone(),
    });
    put_varint(out, request.spans.len() as u64 + u64::from(empty.is_some()));
    for span in empty.iter().chain(&request.spans) {
        put_span(out, span);
    }
    for at in [request.after, request.upto, request.first_upto] {
        put_timestamp(out, at);
    }
}

pub(super) fn request(reader: &mut Reader) -> Option<HistoryRequest> {
    let mut spans: Vec<Span> = list(reader, 2, span)?;
    let newest_suffices = spans.len() > 1 && spans[0].start == spans[0].end;
    if newest_suffices {
        spans.remove(0);
    }
    let request = HistoryRequest {
        spans,
        newest_suffices,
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

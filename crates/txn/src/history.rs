//! What commits have done to keys in some time: the question that change streams are made of. See
//! [`crate::kv::Shards::history`].

use crate::kv::{Key, Span, Value};
use types::Timestamp;

/// The commits above `after` and not above `upto`, as far as they wrote into `spans`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryRequest {
    /// They ascend, are not empty and do not overlap; each lies within one table.
    pub spans: Vec<Span>,
    pub after: Timestamp,
    pub upto: Timestamp,
    /// In the place of `upto` for the very first key, whose newer changes were in the page before.
    pub first_upto: Timestamp,
    /// The answer may leave out all but the newest change of a key, and the value that a new one has replaced.
    pub newest_suffices: bool,
}

/// What one commit has done to one key. At least one of the values is there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyChange {
    pub key: Key,
    pub at: Timestamp,
    pub before: Option<Value>,
    pub after: Option<Value>,
}

/// Some changes, in the order of their keys. There may be none although more follow.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HistoryPage {
    pub changes: Vec<KeyChange>,
    /// For [`HistoryRequest::resume`]; `None`: this was the last page.
    pub resume: Option<(Key, Timestamp)>,
}

impl HistoryRequest {
    /// `spans` may come in any order.
    pub fn new(mut spans: Vec<Span>, after: Timestamp, upto: Timestamp) -> Self {
        spans.sort_unstable();
        HistoryRequest {
            spans,
            after,
            upto,
            first_upto: upto,
            newest_suffices: false,
        }
    }

    /// Makes it the request for the next page.
    pub fn resume(&mut self, (key, upto): (Key, Timestamp)) {
        let done = self.spans.partition_point(|span| span.end <= key);
        self.spans.drain(..done);
        self.first_upto = self.upto;
        if let Some(first) = self.spans.first_mut().filter(|first| first.start <= key) {
            first.start = key;
            self.first_upto = upto;
        }
    }

    /// The part below a key, and whether anything is left beyond it.
    pub(crate) fn below(&self, border: &Key) -> (HistoryRequest, bool) {
        let spans = self.spans.iter().take_while(|span| span.start < *border);
        let spans = spans.map(|span| Span {
            start: span.start.clone(),
            end: span.end.clone().min(border.clone()),
        });
        let part = HistoryRequest {
            spans: spans.collect(),
            ..*self
        };
        (part, self.spans.last().is_some_and(|it| it.end > *border))
    }
}

/// The parts of `span` that lie in `spans`, which ascend and do not overlap.
pub fn common_parts<'s>(span: &'s Span, spans: &'s [Span]) -> impl Iterator<Item = Span> + 's {
    let met = spans[spans.partition_point(|it| it.end <= span.start)..].iter();
    met.take_while(|it| it.start < span.end).map(|it| Span {
        start: (&it.start).max(&span.start).clone(),
        end: (&it.end).min(&span.end).clone(),
    })
}

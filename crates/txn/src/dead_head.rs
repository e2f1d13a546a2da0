//! The first keys of a span, among which a scan has found nothing that it wants.
//!
//! A queue is read at its head, where all finished jobs lie: as rows that no longer meet the condition, or as deleted ones, which
//! the store passes over by itself. To walk over them each time would cost a job as much as all jobs before it. So a reader
//! remembers how far they reach, and the next one begins there, or at the first key that was written since.

use crate::kv::{Changes, Key, Span};
use types::Timestamp;

/// See the module.
#[derive(Clone, Debug)]
pub struct DeadHead {
    pub span: Span,
    /// The snapshot for which it holds.
    pub at: Timestamp,
}

impl DeadHead {
    /// From so many rows on, one is worth remembering.
    pub const LEAST_ROWS: usize = 8;

    /// What is left of it for another snapshot, earlier or later. `changes`: see [`crate::kv::Shards::changes`].
    pub fn as_of(
        mut self,
        at: Timestamp,
        changes: impl FnOnce(&Span, Timestamp, Timestamp) -> Changes,
    ) -> Option<DeadHead> {
        let Changes::Keys(keys) = changes(&self.span, at.min(self.at), at.max(self.at)) else {
            return None;
        };
        self.span.end = keys
            .into_iter()
            .map(|(_, key)| key)
            .fold(self.span.end, Key::min);
        self.at = at;
        (self.span.start < self.span.end).then_some(self)
    }
}

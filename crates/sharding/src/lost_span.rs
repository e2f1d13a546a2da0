//! What an operator is told of shards that have lost their majority.

use crate::ShardId;
use bytes::Bytes;
use std::time::Duration;
use types::StoreId;

/// Keys that no shard with a majority has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostSpan {
    pub start: Bytes,
    /// `None`: up to the last key.
    pub end: Option<Bytes>,
    /// Those that were last known to have them.
    pub shards: Vec<ShardId>,
    /// Where their most advanced whole replica is, and the age of the last commit that it has applied. `None`: there is none.
    pub survivor: Option<(StoreId, Duration)>,
}

impl LostSpan {
    pub fn contains(&self, other: &LostSpan) -> bool {
        let reaches = |end: &Bytes| other.end.as_ref().is_some_and(|it| it <= end);
        self.start <= other.start && self.end.as_ref().is_none_or(reaches)
    }

    /// Whether some of its keys begin with `prefix`.
    pub fn has_keys_under(&self, prefix: &[u8]) -> bool {
        self.start.starts_with(prefix)
            || (self.start[..] < *prefix && self.end.as_ref().is_none_or(|end| *prefix < end[..]))
    }
}

//! Rows of dropped tables are removed some thousand at a time; the engine frees its tables once all their rows are.

use bytes::Bytes;
use shard::Clear;
use storage::{Engine, mvcc};

/// The keys that the latest entries have cleared one after the other.
#[derive(Default)]
pub(super) struct ClearedSpan {
    start: Bytes,
    end: Bytes,
    /// The engine has not freed what it can of them.
    is_due: bool,
}

impl ClearedSpan {
    pub(super) fn add(&mut self, applied: &Clear) {
        if applied.start != self.end {
            self.start = applied.start.clone();
        }
        self.end = applied.end.clone();
        self.is_due = true;
    }

    pub(super) fn reclaim(&mut self, engine: &dyn Engine) -> storage::Result<()> {
        if std::mem::take(&mut self.is_due) {
            for (keyspace, range) in mvcc::span_ranges(&self.start, Some(&self.end)) {
                self.is_due |= !engine.reclaim_range(keyspace, range)?;
            }
        }
        Ok(())
    }
}

//! What is left of a reservation goes back to the state row, so that only a crash skips values.
//!
//! A node releases all its reservations when it stops, and one when another node is about to serve that sequence.
//!
//! # Why it is right
//! The row is written only while it is locked and still the version that reserved, so no `setval` and no later reservation is undone.
//! The node gives no more values from that moment on, whatever becomes of the commit.

use super::{Entry, SequenceId, Sequences};
use crate::catalog::store::sequence_key;
use std::sync::Arc;
use txn::kv::{LockMode, WaitPolicy};
use txn::{Isolation, LockedRow, Transaction};
use types::Result;

/// Sequences that one commit releases. A node that stops has little time, and keeps the commits that it has made by then.
const RELEASED_AT_ONCE: usize = 64;

impl Sequences {
    /// Releases the reservations of the sequences that are `chosen`. One whose row is just being written is passed over.
    pub async fn release(&self, chosen: impl Fn(SequenceId) -> bool) -> Result<()> {
        let mut reserved: Vec<(SequenceId, Arc<Entry>)> = (self.entries.lock().iter())
            .filter(|(id, entry)| chosen(**id) && entry.state.lock().left > 0)
            .map(|(id, entry)| (*id, Arc::clone(entry)))
            .collect();
        reserved.sort_unstable_by_key(|(id, _)| *id);
        for some in reserved.chunks(RELEASED_AT_ONCE) {
            let mut txn = self.coordinator.begin(Isolation::ReadCommitted, false);
            for (id, entry) in some {
                self.write_back(&mut txn, *id, entry).await?;
            }
            txn.commit().await?;
        }
        Ok(())
    }

    async fn write_back(
        &self,
        txn: &mut Transaction,
        (oid, generation): SequenceId,
        entry: &Entry,
    ) -> Result<()> {
        let key = sequence_key(oid, generation);
        let row = txn.lock_and_get(&key, LockMode::Update, WaitPolicy::SkipLocked);
        if row.await? == LockedRow::Skipped {
            return Ok(());
        }
        let written_at = self.coordinator.shards().newest_version(&key).await?;
        let mut state = entry.state.lock();
        let is_own = state.left > 0 && written_at == Some(state.reserved_at);
        let Some(at) = state.at.filter(|_| is_own) else {
            return Ok(());
        };
        (state.durable, state.left, state.takes_back) = (None, 0, false);
        txn.put(key, at.encode())
    }
}

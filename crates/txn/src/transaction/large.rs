//! Transactions that are larger than memory.
//!
//! | What grows with the rows | Where it ends                                                              |
//! | ------------------------ | -------------------------------------------------------------------------- |
//! | writes                   | spilled to the gateway's disk (`spill`), staged in the shards for the commit |
//! | notes of locks           | no more are made; the lease holder keeps spans (`lock_table`)              |
//! | what SERIALIZABLE read   | neighbouring spans are joined (`read_set`)                                 |
//! | what a statement has yet to do | pages on the gateway's disk (`scratch`)                              |

use super::{NOTE_BYTES, Transaction};
use crate::kv::{CommitRequest, Committed, Shards, TxnId};
use std::sync::Arc;
use types::{MaybeReady, Result};

/// Writes are spilled so many times sooner while all transactions together take half of their memory.
const CROWDED_FRACTION: usize = 16;
/// The part of a transaction's memory that is for notes of locks.
const NOTES_FRACTION: usize = 16;

impl Transaction {
    /// Whether its commit takes many entries of the log, and time in proportion.
    pub fn is_large(&self) -> bool {
        self.buffer.writes().spilled.is_some()
            || self.buffer.bytes() > self.shared.shards.whole_commit_bytes()
    }

    /// Does the long part of a large transaction's commit, which may be broken off at any moment. Afterwards the transaction can only
    /// be committed or rolled back; after an error or a break only rolled back.
    pub async fn stage(&mut self) -> Result<()> {
        self.asked_for_locks = true;
        let writes = self.buffer.writes().clone();
        self.staged = self.shared.shards.stage(self.id, writes).await?;
        Ok(())
    }

    /// To be awaited after the commit of what was staged: returns once the shards have made rows of it, or cannot say; at once
    /// if they have little left to do. Until it is done, each access to those rows waits for a moment.
    pub fn resolved(&self) -> impl Future<Output = ()> + use<> {
        let (shards, staged) = (Arc::clone(&self.shared.shards), self.staged.clone());
        let txn = self.id;
        async move { shards.resolved(txn, staged).await }
    }

    pub(super) fn commit_large(&self, mut request: CommitRequest) -> MaybeReady<Result<Committed>> {
        let shards = Arc::clone(&self.shared.shards);
        if !request.staged.is_empty() {
            return shards.commit(request);
        }
        let writes = self.buffer.writes().clone();
        let rollback = Rollback(Arc::clone(&shards), Some(self.id));
        MaybeReady::pending(async move {
            request.staged = shards.stage(request.txn, writes).await?;
            rollback.disarm();
            shards.commit(request).await
        })
    }

    pub(super) fn pay_write(&mut self, bytes: usize) -> Result<()> {
        let shared = &self.shared;
        let most = shared.limits.most_buffered();
        let buffered = self.buffer.bytes();
        if buffered > most / CROWDED_FRACTION
            && (buffered + bytes > most || shared.budget.used() > shared.limits.node_bytes / 2)
            && let Some(scratch) = &shared.scratch
        {
            let (freed, taken) = self.buffer.spill(scratch)?;
            self.charge.remove(freed);
            self.charge.shrink(&shared.budget);
            self.pay(taken)?;
        }
        self.pay(bytes)
    }

    pub(super) fn pay_notes(&mut self, bytes: usize) -> Result<()> {
        // For good: a lock that is noted when it is asked for again would be taken for a new one, and released too early.
        self.notes_rows &= self.lock_log.len() * NOTE_BYTES
            <= self.shared.limits.transaction_bytes / NOTES_FRACTION;
        match self.notes_rows {
            true => self.pay(bytes),
            false => Ok(()),
        }
    }

    pub(super) fn pay_read(&mut self, bytes: usize) -> Result<()> {
        match self.reads.is_grown() {
            true => Ok(()),
            false => self.pay(bytes + NOTE_BYTES),
        }
    }
}

/// Ends a transaction whose commit is given up before the shards have heard of it.
struct Rollback(Arc<dyn Shards>, Option<TxnId>);

impl Rollback {
    fn disarm(mut self) {
        self.1 = None;
    }
}

impl Drop for Rollback {
    fn drop(&mut self) {
        if let Some(txn) = self.1 {
            self.0.unlock_all(txn);
        }
    }
}

//! The gateway's side of transactions: begins them and knows what they share.

use crate::advisory::AdvisoryLocks;
use crate::budget::NodeBudget;
use crate::kv::{Isolation, ReadScope, Shards, TxnId};
use crate::snapshots::ActiveSnapshots;
use crate::transaction::{SnapshotGuard, Transaction};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use types::env::{Env, Scratch};
use types::{MaybeReady, Result, Timestamp};

/// Memory that transactions may take. Their writes go to disk before that is used up; what does not fit even so is refused (53200).
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Buffered writes, locks and read set of one transaction, in bytes.
    pub transaction_bytes: usize,
    /// The same of all transactions of this gateway.
    pub node_bytes: usize,
    /// A transaction's writes go to disk when they take so many bytes, or a quarter of its memory.
    pub spill_bytes: usize,
}

/// Writes are spilled when they take this part of a transaction's memory at the latest.
const SPILL_FRACTION: usize = 4;

impl Limits {
    /// Bytes of a transaction's writes that stay in memory.
    pub(crate) fn most_buffered(&self) -> usize {
        (self.spill_bytes).min(self.transaction_bytes / SPILL_FRACTION)
    }
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            transaction_bytes: 512 << 20,
            node_bytes: 1 << 30,
            // A spill takes some ten milliseconds.
            spill_bytes: 24 << 20,
        }
    }
}

/// One per gateway; cheap to clone.
#[derive(Clone)]
pub struct Coordinator {
    shared: Arc<Shared>,
}

/// What all transactions of one gateway share.
pub(crate) struct Shared {
    pub(crate) shards: Arc<dyn Shards>,
    pub(crate) budget: NodeBudget,
    pub(crate) limits: Limits,
    pub(crate) scratch: Option<Scratch>,
    pub(crate) snapshots: Arc<ActiveSnapshots>,
    /// Upper half of all transaction ids of this life of the gateway.
    incarnation: u64,
    next: AtomicU64,
}

impl Shared {
    pub(crate) fn fresh_id(&self) -> TxnId {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        TxnId((u128::from(self.incarnation) << 64) | u128::from(number))
    }
}

impl Coordinator {
    /// For transactions that fit into memory.
    pub fn new(shards: Arc<dyn Shards>, env: Env, limits: Limits) -> Self {
        Self::with_scratch(shards, env, limits, None)
    }

    /// `scratch`: where the writes of large transactions wait. It needs shards that take commits in parts.
    pub fn with_scratch(
        shards: Arc<dyn Shards>,
        env: Env,
        limits: Limits,
        scratch: Option<Scratch>,
    ) -> Self {
        Coordinator {
            shared: Arc::new(Shared {
                shards,
                budget: NodeBudget::new(limits.node_bytes),
                limits,
                scratch,
                snapshots: Arc::default(),
                incarnation: env.rng.next_u64(),
                next: AtomicU64::new(1),
            }),
        }
    }

    /// Begins a transaction. Nothing is asked of a shard yet.
    pub fn begin(&self, isolation: Isolation, read_only: bool) -> Transaction {
        let id = self.shared.fresh_id();
        Transaction::new(Arc::clone(&self.shared), id, isolation, read_only)
    }

    /// Begins a transaction of a session that may hold advisory locks.
    pub fn begin_for(
        &self,
        locks: &AdvisoryLocks,
        isolation: Isolation,
        read_only: bool,
    ) -> Transaction {
        let id = locks.name_transaction(self.shared.fresh_id());
        let mut txn = Transaction::new(Arc::clone(&self.shared), id, isolation, read_only);
        txn.note_unlocks_in(locks.unlocks());
        txn
    }

    /// A timestamp whose snapshot holds every commit acknowledged before this call in the scope.
    /// Nothing keeps its history from being collected; use a transaction to read for longer than
    /// moments.
    pub fn read_timestamp(&self, scope: ReadScope<'_>) -> MaybeReady<Result<Timestamp>> {
        self.shared.shards.read_timestamp(scope)
    }

    /// Keeps what a snapshot sees from being collected. A transaction holds that snapshot during this call.
    pub fn hold_snapshot(&self, at: Timestamp) -> SnapshotGuard {
        SnapshotGuard::new(&self.shared, at.0, at)
    }

    pub fn shards(&self) -> &Arc<dyn Shards> {
        &self.shared.shards
    }

    /// The open snapshots, for garbage collection to respect.
    pub fn snapshots(&self) -> Arc<ActiveSnapshots> {
        Arc::clone(&self.shared.snapshots)
    }

    /// Bytes taken by open transactions.
    pub fn memory_used(&self) -> usize {
        self.shared.budget.used()
    }
}

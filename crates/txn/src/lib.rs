//! Transactions.
//!
//! - [`Coordinator`] begins a [`Transaction`], which buffers writes, locks rows and commits, all through the
//!   seam [`kv::Shards`].
//! - [`gateway`]: how those calls reach the stores that hold the leases.
//! - [`shard_server`]: what such a store answers; [`rpc`]: the same over the network.
//! - For the lease holder: [`LockTable`] and [`Sequencer`], both pure.
//!
//! Invariant: nothing here knows how a shard stores or replicates.

mod advisory;
mod budget;
pub mod conflict;
mod coordinator;
mod dead_head;
mod deadlock;
mod fresh;
pub mod gateway;
pub mod history;
pub mod key_names;
pub mod kv;
mod layout;
pub mod lock_table;
mod merge;
pub mod near;
mod newest;
pub mod node_clock;
mod overlay;
mod part;
mod read_set;
mod remembered;
pub mod rpc;
mod runs;
mod savepoint;
pub mod sequencer;
pub mod shard_server;
mod snapshots;
mod sorter;
mod spill;
pub mod testing;
mod transaction;
pub mod two_phase;
mod unlocks;
mod writes;

pub use advisory::{AdvisoryLocks, Handover, Holder};
pub use coordinator::{Coordinator, Limits};
pub use fresh::{FreshBuilder, FreshRows};
pub use kv::{Committed, Isolation, LockMode, ReadScope, Shards, Span, TxnId, WaitPolicy};
pub use layout::Layout;
pub use lock_table::{
    Acquire, CarriedLocks, ListedLock, LockLimits, LockTable, Queue, Ticket, Waiting,
};
pub use merge::OWN_WRITE;
pub use overlay::Overlay;
pub use part::{Part, PartOptions, Unpacked};
pub use remembered::Remembered;
pub use savepoint::SavepointId;
pub use sequencer::{Footprint, Sequencer, Validation};
pub use snapshots::ActiveSnapshots;
pub use sorter::Sorter;
pub use transaction::{
    KeySet, LockedRow, ReadTime, RowWatch, ScratchPage, SnapshotGuard, Suspended, Transaction,
};
pub use unlocks::{SentUnlock, Unlocks};

#[cfg(test)]
mod transaction_tests;
pub use dead_head::DeadHead;

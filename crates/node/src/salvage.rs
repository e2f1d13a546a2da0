//! Shards that have lost their majority for good, in a cluster whose system shard lives (decision 74).
//!
//! ```text
//!   fence the lost stores ─► wait out leases ─► survey all stores ─► plan ─► one kind of step ─┐
//!                                                      ▲───────────────────────────────────────┘
//!   steps:  apply the rest of a log │ discard the other replicas │ cut keys off for an heir
//! ```
//! A dead group is never revived. Its keys go to an *heir*: a new shard of one replica, with a generation above all others, on the store
//! that has the newest rows. To routers, lock holders and old replicas that looks like a merge, which they all know how to follow.
//!
//! # What it guarantees
//! - Heirs get exactly the keys that no living shard has, whatever splits and merges the survivors have missed (`plan`).
//! - Each step is one synced batch on one store, and the next plan follows from the stores alone. So it can be begun again at any moment.
//! - Each run has a *ballot*, and a store obeys only the run that has surveyed it last. A late order cannot give keys to a second heir.
//! - An heir has its replica's prepares, outcomes, parts and holds, as after a split. Open transactions are settled as ever.
//!
//! # What it does not do
//! It does not bring shards to one moment. A transaction that had ended, and of which a survivor lacks an entry, stays in part.
//!
//! `manager/abandoning.rs` drives it, and `log_writer/salvaging.rs` is a store's part.

mod fence;
mod plan;
mod wire;

pub(crate) use fence::Fence;
pub(crate) use plan::{Plan, Step};
pub(crate) use wire::{CALL, Call, decode_answer, encode_answer};

use consensus::{Membership, Position};
use sharding::{ShardDescriptor, ShardId};
use types::{Error, SqlState, StoreId, Timestamp};

/// The ballot of a survey that no other orders follow.
pub(crate) const NO_BALLOT: u64 = 0;

/// What a store is to do.
#[derive(Clone, Debug)]
pub(crate) enum Order {
    /// Fence these stores, and tell the inventory.
    Survey(Vec<StoreId>),
    /// Apply the log of this shard as if it were committed.
    Apply(ShardId),
    Discard(ShardId),
    /// Give the last keys of a replica, or keys without rows, to an heir. If that has no replica, the rows are removed.
    Cut(Option<ShardId>, ShardDescriptor),
}

/// What a store has.
#[derive(Clone, Debug, Default)]
pub(crate) struct Inventory {
    pub(crate) replicas: Vec<Held>,
    /// Stores whose heartbeats it gets.
    pub(crate) hears: Vec<StoreId>,
    /// The highest that its node knows of any shard.
    pub(crate) generation: u64,
}

/// A replica in an inventory.
#[derive(Clone, Debug)]
pub(crate) struct Held {
    pub(crate) descriptor: ShardDescriptor,
    pub(crate) id: u64,
    pub(crate) membership: Membership,
    pub(crate) is_whole: bool,
    pub(crate) leads: bool,
    /// [`Order::Apply`] would change it.
    pub(crate) has_unapplied: bool,
    pub(crate) term: u64,
    pub(crate) applied: Position,
    pub(crate) last: Position,
    pub(crate) commit_ts: Timestamp,
}

pub(crate) fn refused(message: impl Into<String>) -> Error {
    Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message.into())
}

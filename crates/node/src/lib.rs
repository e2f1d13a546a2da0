//! One node: its store, and the loops that drive it. What its replicas answer is the crate `shard`.
//!
//! - [`Store`]: opened on an engine; recovers, and hands out [`txn::Coordinator`]s.
//! - [`log_writer`]: the one loop that orders, syncs, applies and acknowledges commits.
//! - [`manager`]: who belongs to the cluster, and where replicas and leases should be.
//! - [`snapshots`]: copies of replicas for stores that lack them.
//! - [`observe`]: what a store shows of its replicas to whoever checks it.
//! - [`scrub`]: reads all that is on the disk, so that damage is found early.
//! - [`health`]: whether the store is fit to lead.
//! - [`recovery`]: makes a cluster of the one store that is left.
//! - [`gc`]: removes history that nobody can read.
//!
//! Invariant: everything that waits, does so through [`types::env::Env`], so the simulator runs this
//! same code in virtual time.

mod claims;
mod deposed;
pub mod gc;
pub mod health;
mod identity;
mod inbox;
mod lease_ends;
mod liveness_record;
pub mod lives;
pub mod log_writer;
pub mod manager;
mod member;
mod metrics;
mod mover;
pub mod observe;
mod outbox;
mod peer;
mod prompt;
pub mod recovery;
mod registry;
mod replica_record;
mod report;
mod salvage;
pub mod scrub;
pub mod snapshots;
pub mod store;
pub mod testing;
mod unfinished;

pub use identity::Identity;
pub use manager::{Addresses, ManagerOptions};
pub use store::{Options, Store};
pub use txn::LockLimits;

#[cfg(test)]
mod cluster_tests;
#[cfg(test)]
mod merge_tests;
#[cfg(test)]
mod split_tests;
#[cfg(test)]
mod store_tests;

//! A store's half of a shard: what its replicas answer, and what is written into their logs.
//!
//! - [`LocalShards`]: reads, locks and commits of the shards whose lease is here.
//! - [`Replica`]: a shard's lease, the sequencer of its commits, and the transactions that wait for them.
//! - [`Command`]: what an entry of a shard's log says.
//! - [`load`]: how much work each replica does, and at which keys.
//! - [`read_leases`]: how stores without the lease answer what is newest.
//! - [`standing`]: how replicas in other regions answer reads.
//! - [`provisional`]: writes that are in the log and count for nothing yet.
//! - [`prepared`]: transactions that write other shards, too, and wait for their outcome.
//!
//! Invariant: a shard does not know how its log is written. The store's loop does that; it is reached through
//! [`StoreLoop`], and calls back when something was applied.

mod cleared;
pub mod command;
mod lease_end;
pub mod load;
pub mod local_shards;
mod lock_manager;
mod metrics;
pub mod prepared;
mod promises;
pub mod provisional;
pub mod read_leases;
mod recent;
pub mod replica;
mod replicas;
pub mod sizes;
pub mod standing;
mod store_loop;
mod table_changes;
mod written_keys;

pub use command::{
    Absorb, Clear, Command, Commit, CommitName, Handover, Hold, Outcome, Prepare, ReadLease,
    Replaced, Resolve, Split, StagedPart,
};
pub use lease_end::{LAPSE_PATIENCE_MILLIS, LeaseEnd};
pub use local_shards::{LocalShards, Peers};
pub use lock_manager::LockManager;
pub use metrics::{Metrics, seconds};
pub use replica::{Lull, Replica, Shared};
pub use replicas::Replicas;
pub use store_loop::{Proposal, StoreLoop};

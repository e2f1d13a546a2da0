//! What is said between stores so that a replica without the lease can answer reads. The protocol is in `shard::standing`.

use crate::kv::Span;
use types::Timestamp;

/// What a gateway asks a replica that is nearer than the lease holder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NearRequest {
    /// Up to where it has all commits. It asks the lease holder first if that is below `at_least`.
    Closed { at_least: Timestamp },
    /// A timestamp at or above every commit that was acknowledged and wrote into these spans, by a standing lease.
    Newest(Vec<GlobalRead>),
}

/// Keys that a statement may read, within one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GlobalRead {
    pub span: Span,
    /// What the shard has of the global table that they belong to, or of the catalog: the standing lease is for all of it.
    pub table: Span,
}

/// What a replica asks its lease holder, as long as it is read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FollowRequest {
    /// Of the shard's descriptor, as the replica has it.
    pub generation: u64,
    /// For which it wants standing leases.
    pub tables: Vec<Span>,
}

/// The answer. It counts once the replica has applied the log up to `index`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Closing {
    /// No commit will be made at or below it.
    pub closed: Timestamp,
    pub index: u64,
    /// In these spans, each commit above `closed` and not above `until` is announced before it is given its timestamp.
    pub tables: Vec<Span>,
    pub until: Timestamp,
}

/// A lease holder tells a holder of standing leases that keys are about to be written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Announcement {
    pub name: u64,
    /// The commit's timestamp will not be above it.
    pub not_after: Timestamp,
    /// Sorted by start, disjoint.
    pub spans: Vec<Span>,
}

//! Closed timestamps and standing leases: how a replica in another region answers reads.
//!
//! A replica that is read *follows* its lease holder: some times a second it asks for a timestamp at or below which nothing
//! will be committed any more, and for the index of the log that holds all that was. Once it has applied that index, the
//! timestamp is *closed* there. This costs no entry of the log, and nothing at all while no client reads.
//! Within a region a replica asks once, when a query with many reads has it *catch up* (decision 65).
//!
//! For global tables and the catalog it also asks for a *standing lease*: until its end, the lease holder announces each commit
//! into those keys before it gives it a timestamp. So the replica knows the newest version of each key that is not announced.
//!
//! ```text
//!   lease holder                                      replica in another region
//!        │◄───────────────────────── follow ──────────────│
//!        │── closed 100, index 7, lease until 900 ───────►│  answers as of now
//!   a commit of key k                                     │
//!        │── announce k ─────────────────────────────────►│  reads of k go to the lease holder, others go on
//!        │◄──────────────────────── its clock: 130 ───────│
//!   timestamp 150, into the log                           │
//!        │── it has 150 ─────────────────────────────────►│
//!        │◄───────────────────────── follow ──────────────│
//!        │── closed 190, index 8, lease until 990 ───────►│  answers for k again
//! ```
//!
//! # Why it is safe
//! **A read stays true.** A replica moves its clock up to the read's timestamp and then looks for announcements; it notes an
//! announcement and then answers with its clock. So a commit is either announced before the read, which is refused, or given a
//! timestamp above the read's. An announcement counts until its commit is closed.
//!
//! **A read holds all that was acknowledged.** Such a commit is closed at the replica, or announced there, or was made after
//! the standing lease had ended by every clock: a lease holder that cannot reach a replica renews nothing for it and waits
//! for that (`grants.rs`).
//!
//! **No other store commits meanwhile.** A standing lease ends with the shard's lease at the latest. Until it is over by
//! every clock, the replica that granted it does not hand over, stand for election, vote, change the members or freeze the
//! shard. After a restart a store is silent for that long anyway. Grants belong to keys, so a split changes nothing.
//!
//! **What a replica has forgotten does no harm.** It uses no standing lease before all announcements that it may have
//! forgotten are closed, and acknowledges none until its clock is above what an earlier life has served (`announced.rs`).

mod announced;
mod grants;

pub(crate) use announced::Announced;
pub(crate) use grants::Grants;
pub use grants::Receipts;

/// How long a standing lease lasts at most. A commit waits for this and the bound on clocks when a holder is lost.
pub const LEASE_MILLIS: u64 = 800;
/// A commit that has no timestamp so long after it was announced is announced again.
pub(crate) const ANNOUNCEMENT_MILLIS: u64 = 1_000;

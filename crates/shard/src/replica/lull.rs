//! A moment in which a busy shard can be split, or its lease can move, at no transaction's cost: one without locks, or without
//! those that a handover cannot carry (`carrying.rs`).
//!
//! Such a moment does not come by itself where transactions overlap. So during a *lull* a transaction that has no lock in the shard
//! gets none: it is refused as it would be in the middle of a handover, and its gateway asks again until somebody answers. Those
//! that have locks go on to their end.
//!
//! Nothing that is safe depends on it. A holder may be idle, or wait in another shard for one who is kept out of this one; no
//! search for deadlocks sees that. So a lull is given up when the holders do not change, and ends by itself after [`LONGEST`].
//!
//! A gateway knows only between which keys a transaction has locks, and after a split asks all shards between them whether the
//! lease is still the same. So who had locks in a shard that was split counts as a holder in both parts (`split_holders.rs`).

use super::Replica;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use txn::kv::TxnId;
use types::env::Clock;

/// Far less than gateways look for a lease holder.
const LONGEST: Duration = Duration::from_secs(1);
/// What is left of that for the change itself.
const FOR_THE_CHANGE: Duration = Duration::from_millis(200);
/// Between two looks at the holders.
const POLL: Duration = Duration::from_millis(10);

/// Keeps newcomers out of a shard until it is dropped. See the module.
pub struct Lull {
    replica: Arc<Replica>,
    until_nanos: u64,
}

impl Lull {
    /// How long a change that is made in any case waits for the next holder to end.
    pub const BRIEF: Duration = Duration::from_millis(100);

    /// Returns once there are no `awaited` transactions in the shard, or none of them has ended within `patience`.
    pub async fn begin(
        replica: Arc<Replica>,
        awaited: fn(&Replica) -> Vec<TxnId>,
        clock: &dyn Clock,
        patience: Duration,
    ) -> Lull {
        let nanos = |time: Duration| time.as_nanos() as u64;
        let mut progress_nanos = clock.monotonic_nanos();
        let until_nanos = progress_nanos + nanos(LONGEST);
        replica.lull_nanos.store(until_nanos, Ordering::SeqCst);
        let lull = Lull {
            replica,
            until_nanos,
        };
        let mut holders = awaited(&lull.replica);
        while !holders.is_empty() {
            clock.sleep(POLL).await;
            let now = clock.monotonic_nanos();
            let before = std::mem::replace(&mut holders, awaited(&lull.replica));
            if holders != before {
                progress_nanos = now;
            }
            if now >= (progress_nanos + nanos(patience)).min(until_nanos - nanos(FOR_THE_CHANGE)) {
                break;
            }
        }
        lull.replica.apply_outcomes(clock).await;
        lull
    }
}

impl Drop for Lull {
    fn drop(&mut self) {
        let order = Ordering::SeqCst;
        // A later one may have taken its place.
        let _ = (self.replica.lull_nanos).compare_exchange(self.until_nanos, 0, order, order);
    }
}

impl Replica {
    /// Whether the transaction is to ask again for a lock.
    pub(crate) fn keeps_out(&self, txn: TxnId, clock: &dyn Clock) -> bool {
        if self.is_unclaimed(txn) {
            return true;
        }
        let until_nanos = self.lull_nanos.load(Ordering::SeqCst);
        if until_nanos == 0 || clock.monotonic_nanos() >= until_nanos {
            return false;
        }
        let descriptor = self.descriptor();
        let (start, end) = (&descriptor.start, descriptor.end.as_deref());
        self.shared.locks.is_newcomer(txn, start, end) && !self.split_holders().contains(&txn)
    }

    /// Whether a transaction has locks in the shard.
    pub fn has_locks(&self) -> bool {
        let descriptor = self.descriptor();
        let (start, end) = (&descriptor.start, descriptor.end.as_deref());
        self.shared.locks.has_any(start, end)
    }

    /// The transactions that depend on this lease. Ascending.
    pub fn lock_holders(&self) -> Vec<TxnId> {
        let shard = self.descriptor();
        let mut holders = (self.shared.locks).holders(&shard.start, shard.end.as_deref());
        holders.retain(|holder| !self.is_hold(&self.state.lock(), *holder));
        holders.extend(self.split_holders());
        holders.sort_unstable();
        holders.dedup();
        holders
    }
}

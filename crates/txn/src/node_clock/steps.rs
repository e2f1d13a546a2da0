//! A large step of the wall clock counts only once a majority of stores has made it (decision 62).
//!
//! A hybrid logical clock never goes back. One that has followed a wall clock a day ahead stands still for a day after that is
//! corrected, and so do the heartbeats and leases that count by it. So a store notes its *origin*, wall time less monotonic time,
//! whenever a majority agrees with its wall clock. While the wall clock is far from that, time is the origin plus monotonic time.
//!
//! A step forward may be right, and the others may have ended this store's leases by it. So the leases from before it count as
//! over ([`Steps::lease_time`]); those that peers grant afterwards hold. A store that has heard no other one follows its wall clock.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use types::StoreId;

/// No step is large below this many milliseconds, however low the bound on clocks is: a thread may be held up between its
/// looks at the two clocks.
const LEAST_STEP_MILLIS: u64 = 1000;
const NO_ORIGIN: i64 = i64::MIN;

/// See the module. All times are in milliseconds.
pub(super) struct Steps {
    /// By how much clocks may differ.
    pub bound: u64,
    /// How far a lease may reach beyond the last news of a peer, apart from that bound.
    longest_lease: u64,
    origin: AtomicI64,
    /// The wall time at which a peer was last heard, before any step that does not count.
    noted_at: AtomicU64,
    /// What it would be by each peer's wall clock.
    peers: Mutex<BTreeMap<StoreId, i64>>,
}

impl Steps {
    pub fn new(bound: u64, longest_lease: u64) -> Steps {
        Steps {
            bound,
            longest_lease,
            origin: AtomicI64::new(NO_ORIGIN),
            noted_at: AtomicU64::new(0),
            peers: Mutex::default(),
        }
    }

    /// `wall`, unless it has made a large step.
    pub fn time(&self, wall: u64, monotonic: impl FnOnce() -> u64) -> u64 {
        let origin = self.origin.load(Ordering::Relaxed);
        if origin == NO_ORIGIN {
            return wall;
        }
        let steady = monotonic().saturating_add_signed(origin);
        match wall.abs_diff(steady) > self.bound.saturating_mul(2).max(LEAST_STEP_MILLIS) {
            true => steady,
            false => wall,
        }
    }

    /// The time by which a lease that this store holds is over.
    pub fn lease_time(&self, wall: u64, monotonic: impl FnOnce() -> u64) -> u64 {
        let noted_at = self.noted_at.load(Ordering::Relaxed);
        let earlier_leases_end = (noted_at + self.longest_lease).saturating_add(self.bound);
        self.time(wall, monotonic).max(wall.min(earlier_leases_end))
    }

    /// A peer's wall clock has just shown `theirs`.
    pub fn heard(&self, peer: StoreId, theirs: u64, wall: u64, monotonic: u64) {
        let origin_by = |wall: u64| wall.wrapping_sub(monotonic).cast_signed();
        let own = origin_by(wall);
        let mut peers = self.peers.lock();
        peers.insert(peer, origin_by(theirs));
        let agreeing = peers.values().filter(|it| it.abs_diff(own) <= self.bound);
        if 2 * (1 + agreeing.count()) > 1 + peers.len() {
            self.origin.store(own, Ordering::Relaxed);
        }
        // Also without a majority: messages that are late seem to come from clocks that are behind, and extend leases all the same.
        if self.time(wall, || monotonic) == wall {
            self.noted_at.store(wall, Ordering::Relaxed);
        }
    }

    pub fn lost(&self, peer: StoreId) {
        self.peers.lock().remove(&peer);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_forward_ends_the_leases_from_before_it_and_no_later_ones() {
        let steps = Steps::new(500, 2000);
        steps.heard(StoreId(2), 10_000, 10_000, 0);
        assert_eq!(steps.lease_time(10_100, || 100), 10_100);
        assert_eq!(steps.lease_time(90_100, || 100), 12_500);
        assert_eq!(steps.lease_time(94_000, || 4000), 14_000);
    }

    #[test]
    fn a_step_forward_ends_long_leases_that_late_messages_have_extended() {
        let steps = Steps::new(500, 6000);
        steps.heard(StoreId(2), 10_000, 10_000, 0);
        steps.heard(StoreId(2), 19_400, 20_000, 10_000);
        steps.heard(StoreId(2), 20_100, 90_100, 10_100);
        assert_eq!(steps.lease_time(90_100, || 10_100), 26_500);
    }

    #[test]
    fn a_large_step_needs_a_majority() {
        const NOON: u64 = 1_000_000;
        for stepped in [NOON - 60_000, NOON + 60_000] {
            let steps = Steps::new(500, 2000);
            assert_eq!(steps.time(stepped, || 0), stepped, "a single store");
            for peer in 2..=5 {
                steps.heard(StoreId(peer), NOON, NOON, 0);
            }
            assert_eq!(steps.time(NOON + 400, || 10), NOON + 400, "a small step");
            steps.heard(StoreId(2), stepped, stepped, 10);
            assert_eq!(steps.time(stepped, || 10), NOON + 10, "two of five");
            steps.heard(StoreId(3), stepped, stepped, 10);
            assert_eq!(steps.time(stepped, || 10), stepped, "three of five");
        }
    }
}

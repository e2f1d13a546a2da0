//! A large step of the wall clock counts only once a majority of stores has made it (decision 62).
//!
//! A hybrid logical clock never goes back. One that has followed a wall clock a day ahead stands still for a day after that is
//! corrected, and so do the heartbeats and leases that count by it. So a store notes its *origin*, wall time less monotonic time,
//! whenever a majority agrees with its wall clock. While the wall clock is far from that, time is the origin plus monotonic time.
//!
//! Leases stay safe, since monotonic time also passes while the machine is suspended. A store that has heard no other one follows
//! its wall clock.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, Ordering};
use types::StoreId;

/// No step is large below this many milliseconds, however low the bound on clocks is: a thread may be held up between its
/// looks at the two clocks.
const LEAST_STEP_MILLIS: u64 = 1000;
const NO_ORIGIN: i64 = i64::MIN;

/// See the module. All times are in milliseconds.
pub(super) struct Steps {
    /// By how much clocks may differ.
    pub bound: u64,
    origin: AtomicI64,
    /// What it would be by each peer's wall clock.
    peers: Mutex<BTreeMap<StoreId, i64>>,
}

impl Steps {
    pub fn new(bound: u64) -> Steps {
        Steps {
            bound,
            origin: AtomicI64::new(NO_ORIGIN),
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
    }

    pub fn lost(&self, peer: StoreId) {
        self.peers.lock().remove(&peer);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_step_needs_a_majority() {
        const NOON: u64 = 1_000_000;
        for stepped in [NOON - 60_000, NOON + 60_000] {
            let steps = Steps::new(500);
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

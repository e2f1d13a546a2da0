//! What a node knows of the cluster's time: its hybrid logical clock, and when the catalog changed last.
//!
//! Both travel with every question and answer between nodes. So whoever has heard of an event, over however
//! many nodes, gives later timestamps than its; and whoever has an answer from the system shard's lease
//! holder knows whether its copy of the catalog is old.

mod steps;

use crate::shard_server::PROMISE;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use steps::Steps;
use types::env::Clock;
use types::{StoreId, Timestamp};

/// How far beyond the bound on clocks the timestamp of a call or an answer may lie, in milliseconds. A clock that has observed a
/// promise is ahead for a moment, and statements must not fail for that.
const CALL_SLACK_MILLIS: u64 = 2000;
/// Between two warnings of a peer that is ahead, in milliseconds: each of its messages would give one.
const WARNING_PAUSE_MILLIS: u64 = 10_000;

/// One per node. See the module.
pub struct NodeClock {
    wall: Arc<dyn Clock>,
    steps: Steps,
    /// The highest timestamp given or seen.
    last: AtomicU64,
    catalog_changed: AtomicU64,
    /// By the monotonic clock.
    next_warning_millis: AtomicU64,
}

impl NodeClock {
    /// A clock that gives nothing at or below `last`.
    pub fn new(wall: Arc<dyn Clock>, last: Timestamp) -> Self {
        NodeClock {
            wall,
            steps: Steps::new(u64::MAX, 0),
            last: AtomicU64::new(last.0),
            catalog_changed: AtomicU64::new(0),
            next_warning_millis: AtomicU64::new(0),
        }
    }

    /// The clocks of stores differ by at most `offset_millis`, and no lease of any kind ends more than `lease_millis` after the last
    /// [`NodeClock::heard`] before it was granted. Without bounds, every step and every peer is followed.
    pub fn with_bounds(mut self, offset_millis: u64, lease_millis: u64) -> Self {
        // A lease may count from a clock that has observed a promise.
        self.steps = Steps::new(offset_millis, lease_millis + PROMISE.as_millis() as u64);
        self
    }

    /// A timestamp above all that this clock has given or seen.
    pub fn now(&self) -> Timestamp {
        let wall = self.physical();
        let mut last = self.last.load(Ordering::SeqCst);
        loop {
            let next = wall.max(Timestamp(last).next());
            match self
                .last
                .compare_exchange_weak(last, next.0, Ordering::SeqCst, Ordering::SeqCst)
            {
                Ok(_) => return next,
                Err(newer) => last = newer,
            }
        }
    }

    /// What the wall clock shows, in milliseconds since 1970.
    pub fn wall_millis(&self) -> u64 {
        u64::try_from(self.wall.wall_micros() / 1000).unwrap_or(0)
    }

    /// The wall clock's time, without a large step that other stores have not made.
    pub fn physical(&self) -> Timestamp {
        Timestamp::from_millis(
            self.steps
                .time(self.wall_millis(), || self.monotonic_millis()),
        )
    }

    fn monotonic_millis(&self) -> u64 {
        self.wall.monotonic_nanos() / 1_000_000
    }

    /// What a peer's [`NodeClock::wall_millis`] has just shown.
    pub fn heard(&self, peer: StoreId, wall_millis: u64) {
        self.steps.heard(
            peer,
            wall_millis,
            self.wall_millis(),
            self.monotonic_millis(),
        );
    }

    /// The connection to a peer is broken.
    pub fn lost(&self, peer: StoreId) {
        self.steps.lost(peer);
    }

    /// How far another store's timestamps can be ahead of this clock. `None`: it has no bounds.
    pub(crate) fn max_lead(&self) -> Option<Duration> {
        // That store may have observed a promise.
        (self.steps.bound < u64::MAX).then(|| Duration::from_millis(self.steps.bound) + PROMISE)
    }

    /// Whether a peer's clock may show this. One that is far ahead must not drag all others with it.
    pub fn is_credible(&self, time: Timestamp) -> bool {
        // The peer may know sooner that a majority has made a step.
        let now_millis = self.peek().millis().max(self.wall_millis());
        time.millis() <= now_millis.saturating_add(self.steps.bound)
    }

    /// Whether to log that a timestamp is not credible. If so, the next warnings are not due.
    pub fn is_warning_due(&self) -> bool {
        let (now, next) = (self.monotonic_millis(), &self.next_warning_millis);
        next.load(Ordering::Relaxed) <= now
            && next.swap(now + WARNING_PAUSE_MILLIS, Ordering::Relaxed) <= now
    }

    /// Observes the timestamp of a call or an answer. `false`: it is far ahead, and is not observed.
    pub(crate) fn observe_call(&self, seen: Timestamp) -> bool {
        let lowered = seen.minus_millis(CALL_SLACK_MILLIS);
        // Mostly without a look at the clock.
        let is_credible =
            lowered.0 <= self.last.load(Ordering::SeqCst) || self.is_credible(lowered);
        if is_credible {
            self.observe(seen);
        } else if self.is_warning_due() {
            let seconds = seen.millis().saturating_sub(self.wall_millis()) / 1000;
            tracing::warn!(
                seconds,
                "another node's timestamps are ahead of this clock; it is not listened to until then"
            );
        }
        is_credible
    }

    /// What time it is, without taking a timestamp.
    pub fn peek(&self) -> Timestamp {
        self.physical()
            .max(Timestamp(self.last.load(Ordering::SeqCst)))
    }

    /// The same for the holder of a lease that asks whether it may still answer for the present.
    pub fn peek_for_lease(&self) -> Timestamp {
        let millis = self
            .steps
            .lease_time(self.wall_millis(), || self.monotonic_millis());
        Timestamp::from_millis(millis).max(Timestamp(self.last.load(Ordering::SeqCst)))
    }

    /// Another node's timestamp was seen: everything given later is above it.
    pub fn observe(&self, seen: Timestamp) {
        self.last.fetch_max(seen.0, Ordering::SeqCst);
    }

    /// See [`crate::kv::Shards::catalog_changed`].
    pub fn catalog_changed(&self) -> Timestamp {
        Timestamp(self.catalog_changed.load(Ordering::SeqCst))
    }

    /// A commit at `at` wrote the catalog.
    pub fn catalog_changes_at(&self, at: Timestamp) {
        self.catalog_changed.fetch_max(at.0, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::still_env;

    #[test]
    fn follows_no_call_from_the_far_future() {
        let clock =
            NodeClock::new(still_env(7_000_000, 0).clock, Timestamp::ZERO).with_bounds(500, 0);
        assert!(!clock.observe_call(Timestamp::from_millis(60_000)));
        assert!(!clock.is_warning_due(), "one was just given");
        assert!(clock.observe_call(Timestamp::from_millis(8_000)));
        assert_eq!(clock.peek(), Timestamp::from_millis(8_000));
    }

    #[test]
    fn is_above_the_wall_and_all_it_has_seen() {
        let clock = NodeClock::new(still_env(7_000_000, 0).clock, Timestamp(5));
        let first = clock.now();
        assert_eq!(first, Timestamp::from_millis(7_000));
        assert_eq!(clock.now(), first.next());
        clock.observe(Timestamp::from_millis(9_000));
        clock.observe(Timestamp::from_millis(8_000));
        assert_eq!(clock.now(), Timestamp::from_millis(9_000).next());

        clock.catalog_changes_at(Timestamp(40));
        clock.catalog_changes_at(Timestamp(30));
        assert_eq!(clock.catalog_changed(), Timestamp(40));
    }
}

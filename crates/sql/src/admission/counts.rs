//! What the gate has delayed and refused, for `phantom.admission` and as metrics.

use admission::{Class, Obstacle};
use metrics::{Counter, Gauge, counter, describe_counter, describe_gauge, gauge};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use types::env::Clock;

const QUEUED: &str = "phantomdb_admission_queued";
const WAIT: &str = "phantomdb_admission_wait_microseconds_total";
const REFUSED: &str = "phantomdb_admission_refused_total";

/// By class.
pub(super) struct Counts([OfClass; 3]);

struct OfClass {
    delayed: AtomicU64,
    refused: AtomicU64,
    queued_metric: Gauge,
    wait_metric: Counter,
    refused_metric: Counter,
}

/// A statement counts as queued until this is dropped.
pub(super) struct Queued<'c> {
    counts: &'c OfClass,
    clock: &'c dyn Clock,
    since_nanos: u64,
}

impl Default for Counts {
    fn default() -> Self {
        describe_gauge!(QUEUED, "Statements that wait for admission");
        describe_counter!(WAIT, "Time of all waits for admission that have ended");
        describe_counter!(REFUSED, "Statements that waited for admission in vain");
        Counts(Class::ALL.map(|class| OfClass {
            delayed: AtomicU64::new(0),
            refused: AtomicU64::new(0),
            queued_metric: gauge!(QUEUED, "class" => class.name()),
            wait_metric: counter!(WAIT, "class" => class.name()),
            refused_metric: counter!(REFUSED, "class" => class.name()),
        }))
    }
}

impl Counts {
    pub fn queue<'c>(&'c self, class: Class, clock: &'c dyn Clock) -> Queued<'c> {
        let counts = &self.0[class as usize];
        counts.delayed.fetch_add(1, Relaxed);
        counts.queued_metric.increment(1.0);
        Queued {
            counts,
            clock,
            since_nanos: clock.monotonic_nanos(),
        }
    }

    /// Counts a refusal, and gives its reason back.
    pub fn refuse(&self, class: Class, obstacle: Obstacle) -> Obstacle {
        let counts = &self.0[class as usize];
        counts.refused.fetch_add(1, Relaxed);
        counts.refused_metric.increment(1);
        obstacle
    }

    /// Statements that were delayed, and that were refused.
    pub fn totals(&self, class: Class) -> (u64, u64) {
        let counts = &self.0[class as usize];
        (counts.delayed.load(Relaxed), counts.refused.load(Relaxed))
    }
}

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        let waited_nanos = self.clock.monotonic_nanos() - self.since_nanos;
        self.counts.queued_metric.decrement(1.0);
        self.counts.wait_metric.increment(waited_nanos / 1000);
    }
}

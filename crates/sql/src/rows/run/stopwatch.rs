//! The rows and times of a plan's nodes, for EXPLAIN ANALYZE.
//!
//! A node runs in *laps*: until its first row, from row to row, and after its last. Reading the clock for each would take as
//! long as a short lap itself. So of many short laps only some are timed, and stand for those that follow them.

use crate::explain::Measured;
use types::env::Clock;

/// All laps of a node are timed if they take so long on average.
const SHORT_NANOS: u64 = 20_000;
/// A lap that takes so long, such as one that sorts, says nothing about others.
const RARE_NANOS: u64 = 100_000;
/// The same as work, by which such a lap is known without the clock.
const RARE_WORK: f64 = 100.0;
/// With the timed lap a prime number, so that loops are not always timed at the same row.
const MAX_UNTIMED: u64 = 30;
/// A timed lap stands for at most one in so many of the laps before it.
const LEAST_SAMPLES: u64 = 4;

/// Of one attempt.
pub(super) struct Stopwatch<'e> {
    clock: &'e dyn Clock,
    began_nanos: u64,
    /// The last reading for any node. Only a few short laps can have ended since.
    read_nanos: u64,
    nodes: Vec<Timed>,
}

#[derive(Clone, Default)]
struct Timed {
    measured: Measured,
    /// So many of the next laps are taken to last `usual_nanos`.
    untimed: u64,
    usual_nanos: u64,
}

/// The beginning of a lap.
#[derive(Clone, Copy)]
pub(super) struct Lap {
    node: usize,
    is_timed: bool,
    /// The last reading of the clock.
    nanos: u64,
    work: f64,
}

impl<'e> Stopwatch<'e> {
    /// It is off without nodes.
    pub(super) fn new(clock: &'e dyn Clock, nodes: usize) -> Self {
        let began_nanos = if nodes > 0 {
            clock.monotonic_nanos()
        } else {
            0
        };
        Stopwatch {
            clock,
            began_nanos,
            read_nanos: began_nanos,
            nodes: vec![Timed::default(); nodes],
        }
    }

    pub(super) fn is_off(&self) -> bool {
        self.nodes.is_empty()
    }

    /// `work`, here and below: of the attempt so far.
    pub(super) fn begin(&mut self, node: usize, work: f64) -> Lap {
        let is_timed = self.nodes[node].untimed == 0;
        let nanos = if is_timed {
            self.read()
        } else {
            self.read_nanos
        };
        Lap {
            node,
            is_timed,
            nanos,
            work,
        }
    }

    pub(super) fn end_with_row(&mut self, lap: Lap, work: f64) {
        self.end(lap, work).rows += 1;
    }

    pub(super) fn end_loop(&mut self, lap: Lap, work: f64) {
        self.end(lap, work).loops += 1;
    }

    /// A timed lap is a little slower than those that it stands for. No node has taken longer than the attempt.
    pub(super) fn finish(mut self) -> Vec<Measured> {
        if self.is_off() {
            return Vec::new();
        }
        let whole = self.read() - self.began_nanos;
        let bounded = |it: Timed| Measured {
            nanos: it.measured.nanos.min(whole),
            ..it.measured
        };
        self.nodes.into_iter().map(bounded).collect()
    }

    fn end(&mut self, lap: Lap, work: f64) -> &mut Measured {
        let is_timed = lap.is_timed || work - lap.work >= RARE_WORK;
        let nanos = is_timed.then(|| self.read() - lap.nanos);
        let node = &mut self.nodes[lap.node];
        node.measured.nanos += nanos.unwrap_or(node.usual_nanos);
        let laps = node.measured.rows + node.measured.loops;
        node.untimed = match nanos {
            None => node.untimed.saturating_sub(1),
            Some(nanos @ ..RARE_NANOS) if node.measured.nanos < laps * SHORT_NANOS => {
                node.usual_nanos = nanos;
                MAX_UNTIMED.min(laps / LEAST_SAMPLES)
            }
            Some(_) => 0,
        };
        &mut node.measured
    }

    fn read(&mut self) -> u64 {
        self.read_nanos = self.clock.monotonic_nanos();
        self.read_nanos
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
    use std::time::Duration;

    #[derive(Default)]
    struct CountingClock {
        nanos: AtomicU64,
        readings: AtomicU64,
    }

    impl Clock for CountingClock {
        fn wall_micros(&self) -> i64 {
            0
        }

        fn monotonic_nanos(&self) -> u64 {
            self.readings.fetch_add(1, Relaxed);
            self.nanos.load(Relaxed)
        }

        fn sleep(&self, _: Duration) -> types::env::BoxFuture<()> {
            Box::pin(std::future::pending())
        }
    }

    /// Runs laps of these nanoseconds, checks the time that is shown, and gives the readings of the clock.
    fn readings(laps: impl Iterator<Item = u64>) -> u64 {
        let clock = CountingClock::default();
        let (mut watch, mut total) = (Stopwatch::new(&clock, 1), 0);
        for nanos in laps {
            let lap = watch.begin(0, total as f64 / 1e3);
            total += nanos;
            clock.nanos.store(total, Relaxed);
            watch.end_with_row(lap, total as f64 / 1e3);
        }
        let shown = watch.nodes[0].measured.nanos;
        assert!(shown.abs_diff(total) < total / 20, "{shown} for {total}");
        clock.readings.into_inner()
    }

    #[test]
    fn few_short_laps_are_timed_and_all_long_ones() {
        let seeks = |lap| if lap % 10 == 0 { 900 } else { 100 };
        assert!(readings((0..10_000).map(seeks)) < 1000);
        assert!(readings((0..100).map(|_| 30_000)) >= 200);
    }

    #[test]
    fn one_long_lap_among_short_ones_counts_once() {
        for long in 1000..1040 {
            readings((0..2000).map(|lap| if lap == long { 1_000_000 } else { 100 }));
        }
    }
}

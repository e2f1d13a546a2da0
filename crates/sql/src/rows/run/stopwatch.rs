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
    /// When its present lap began: the last reading of the clock, and the work.
    lap_nanos: u64,
    lap_work: f64,
    /// Its present loop has given a row.
    has_row: bool,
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
    #[inline]
    pub(super) fn begin(&mut self, node: usize, work: f64) {
        let node = &mut self.nodes[node];
        if node.untimed == 0 {
            self.read_nanos = self.clock.monotonic_nanos();
        }
        (node.lap_nanos, node.lap_work) = (self.read_nanos, work);
    }

    #[inline]
    pub(super) fn end_with_row(&mut self, node: usize, work: f64) {
        let node = self.end(node, work);
        node.measured.rows += 1;
        node.has_row = true;
    }

    pub(super) fn end_loop(&mut self, node: usize, work: f64) {
        let node = self.end(node, work);
        node.measured.loops += 1;
        node.has_row = false;
    }

    /// For a node that is counted in another way.
    pub(super) fn add(&mut self, node: usize, measured: Measured) {
        if let Some(node) = self.nodes.get_mut(node) {
            node.measured += measured;
        }
    }

    pub(super) fn finish(&mut self) -> Vec<Measured> {
        if self.is_off() {
            return Vec::new();
        }
        // A timed lap is a little slower than those that it stands for. No node has taken longer than the attempt.
        let whole = self.read() - self.began_nanos;
        let of_node = |it: &Timed| Measured {
            nanos: it.measured.nanos.min(whole),
            ..it.measured
        };
        self.nodes.iter().map(of_node).collect()
    }

    #[inline]
    fn end(&mut self, node: usize, work: f64) -> &mut Timed {
        let node = &mut self.nodes[node];
        let nanos = if node.untimed > 0 && work - node.lap_work < RARE_WORK {
            node.untimed -= 1;
            node.usual_nanos
        } else {
            self.read_nanos = self.clock.monotonic_nanos();
            node.sample(self.read_nanos - node.lap_nanos)
        };
        node.measured.nanos += nanos;
        node.measured.startup_nanos += if node.has_row { 0 } else { nanos };
        node
    }

    fn read(&mut self) -> u64 {
        self.read_nanos = self.clock.monotonic_nanos();
        self.read_nanos
    }
}

impl Timed {
    /// Decides how many laps this one stands for, and gives its time back.
    #[cold]
    fn sample(&mut self, nanos: u64) -> u64 {
        let laps = self.measured.rows + self.measured.loops;
        let is_usual = nanos < RARE_NANOS && self.measured.nanos + nanos < laps * SHORT_NANOS;
        self.usual_nanos = nanos;
        self.untimed = if is_usual {
            MAX_UNTIMED.min(laps / LEAST_SAMPLES)
        } else {
            0
        };
        nanos
    }
}

/// The time of exchanges and of the attempts before them, by the nodes whose reads were missing, or those of their inputs.
#[derive(Default)]
pub struct Waits {
    /// Reads in the next exchange, and nanoseconds so far.
    nodes: Vec<(usize, u64)>,
}

impl Waits {
    #[inline]
    pub(super) fn ask(&mut self, node: usize, reads: usize) {
        if reads > 0 {
            self.nodes.resize(self.nodes.len().max(node + 1), (0, 0));
            self.nodes[node].0 += reads;
        }
    }

    /// An exchange of so many reads is over.
    pub fn divide(&mut self, nanos: u64, reads: usize) {
        for (own, waited) in &mut self.nodes {
            *waited += nanos * std::mem::take(own) as u64 / reads as u64;
        }
    }

    /// They come before the first rows.
    pub fn add_to(self, measured: &mut [Measured]) {
        for (node, (_, waited)) in measured.iter_mut().zip(self.nodes) {
            node.nanos += waited;
            node.startup_nanos += waited;
        }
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
            watch.begin(0, total as f64 / 1e3);
            total += nanos;
            clock.nanos.store(total, Relaxed);
            watch.end_with_row(0, total as f64 / 1e3);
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
    fn an_exchange_is_divided_by_reads() {
        let (mut waits, mut nodes) = (Waits::default(), [Measured::default(); 3]);
        waits.ask(0, 1);
        waits.ask(1, 3);
        waits.divide(400, 4);
        waits.ask(1, 2);
        waits.divide(50, 2);
        waits.add_to(&mut nodes);
        assert_eq!(nodes.map(|it| it.nanos), [100, 350, 0]);
    }

    #[test]
    fn one_long_lap_among_short_ones_counts_once() {
        for long in 1000..1040 {
            readings((0..2000).map(|lap| if lap == long { 1_000_000 } else { 100 }));
        }
    }
}

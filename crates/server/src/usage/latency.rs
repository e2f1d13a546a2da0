//! How many statements the process has answered of late, and how long they took.
//!
//! A histogram of atomic counters, since all sessions write to it: eight buckets for each power of two, so a percentile is
//! at most an eighth too high.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Instant;

/// Bits of a duration after its highest one that choose its bucket.
const BITS: u32 = 3;
/// For all microseconds that fit 32 bits: 71 minutes.
const BUCKETS: usize = ((u32::BITS - BITS + 1) << BITS) as usize;

/// One for the process, as its metrics are.
static STATEMENTS: Histogram = Histogram::new();

/// A statement, which is counted when this is dropped.
pub(crate) struct Timed(Instant);

impl Timed {
    #[inline]
    pub(crate) fn begin() -> Timed {
        Timed(Instant::now())
    }
}

impl Drop for Timed {
    #[inline]
    fn drop(&mut self) {
        STATEMENTS.record(u32::try_from(self.0.elapsed().as_micros()).unwrap_or(u32::MAX));
    }
}

/// The statements that have ended since the last call, and their p99 in microseconds.
pub(super) fn take() -> (u64, u64) {
    STATEMENTS.take()
}

struct Histogram([AtomicU32; BUCKETS]);

impl Histogram {
    const fn new() -> Histogram {
        Histogram([const { AtomicU32::new(0) }; BUCKETS])
    }

    fn record(&self, micros: u32) {
        let shift = (micros | 1).ilog2().saturating_sub(BITS);
        let bucket = (shift << BITS) + (micros >> shift);
        self.0[bucket as usize].fetch_add(1, Ordering::Relaxed);
    }

    fn take(&self) -> (u64, u64) {
        let counts = self.0.each_ref();
        let counts = counts.map(|count| u64::from(count.swap(0, Ordering::Relaxed)));
        let all: u64 = counts.iter().sum();
        let mut slower = 0;
        let bucket = counts.iter().rposition(|count| {
            slower += count;
            slower > all / 100
        });
        (all, bucket.map_or(0, |bucket| highest(bucket as u64)))
    }
}

/// The longest duration of a bucket.
fn highest(bucket: u64) -> u64 {
    let shift = (bucket >> BITS).saturating_sub(1);
    ((bucket - (shift << BITS) + 1) << shift) - 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn p99_leaves_out_a_hundredth_and_is_at_most_an_eighth_too_high() {
        let histogram = Histogram::new();
        for micros in [0, 1, 7, 8, 15, 16, 17, 1000, 123_456, u32::MAX] {
            (0..99).for_each(|_| histogram.record(micros));
            histogram.record(u32::MAX);
            let (micros, (count, p99)) = (u64::from(micros), histogram.take());
            assert_eq!(count, 100);
            assert!((micros..=micros + micros / 8).contains(&p99), "{micros}");
        }
        assert_eq!(histogram.take(), (0, 0));
    }
}

//! How many bytes a shard's keys and values take, and where it can be cut. Deleted rows and old versions do not count.
//!
//! A replica counts what each entry adds and frees as it is applied. It does not know where it began after a start, and only about
//! after a split. So what it counts is only a reason to look: [`measure`] goes through the rows, a little at a time, and says how many bytes
//! there are and how they lie among the keys. Splits are decided by that alone. The rows of a copy are counted as they arrive.
//! A large replica keeps those [`Samples`] until it has changed much,
//! so that the parts of a split know their sizes without being read again.

use bytes::Bytes;
use parking_lot::Mutex;
use std::ops::Bound;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;
use storage::mvcc::{SizeChange, row_bytes, span_ranges};
use storage::{Engine, Keyspace};
use types::env::{Env, computed};

/// Rows looked at in one step: some milliseconds of work.
const STEP_ROWS: usize = 4000;
/// Keys that are remembered on the way; a split is at one of them, so this close to the middle.
const SAMPLES: usize = 256;
/// With fewer samples a part's size is only a guess.
const LEAST_SAMPLES: usize = 4;
/// Samples are out of date once one in so many of their bytes has been written or freed.
const STALE_ONE_IN: u64 = 8;

/// The cluster manager hears of a size when it has changed by about so many bytes.
pub const SIZE_STEP: u64 = 4 << 20;

/// In place of bytes: not measured yet.
const UNKNOWN: u64 = u64::MAX;

/// What a replica knows of its size, in bytes.
#[derive(Debug)]
pub struct Size {
    /// When it was measured last, or its part of what was split.
    known: AtomicU64,
    /// Written since.
    written: AtomicI64,
    /// Written and freed since, added up.
    changed: AtomicU64,
    /// It is a part of what was split, of which too little was known.
    is_guess: AtomicBool,
    samples: Mutex<Option<Samples>>,
}

impl Default for Size {
    fn default() -> Self {
        Size {
            known: AtomicU64::new(UNKNOWN),
            written: AtomicI64::new(0),
            changed: AtomicU64::new(0),
            is_guess: AtomicBool::new(false),
            samples: Mutex::new(None),
        }
    }
}

impl Size {
    pub fn change(&self, SizeChange { added, freed }: SizeChange) {
        let grown = added as i64 - freed as i64;
        self.written.fetch_add(grown, Ordering::Relaxed);
        self.changed.fetch_add(added + freed, Ordering::Relaxed);
    }

    /// The beginning of a measurement, for [`Size::measured_since`].
    pub fn mark(&self) -> i64 {
        self.written.load(Ordering::Relaxed)
    }

    /// If many rows were deleted since the mark, the samples may have them. The size is then a guess.
    pub fn measured_since(&self, mark: i64, samples: Samples) {
        let shrunk = u64::try_from(mark - self.mark()).unwrap_or(0);
        match shrunk > samples.bytes / STALE_ONE_IN && samples.bytes > 0 {
            true => self.guess(samples.bytes),
            false => self.measured(samples),
        }
    }

    /// The keys of `right` have come to this one.
    pub fn absorb(&self, right: &Size) {
        match self.estimate().zip(right.estimate()) {
            Some((own, theirs)) if self.is_guess() || right.is_guess() => self.guess(own + theirs),
            Some((own, theirs)) => self.set(own + theirs),
            None => self.set(UNKNOWN),
        }
    }

    pub fn measured(&self, samples: Samples) {
        self.set(samples.bytes);
        // A store may have thousands of small shards, which are soon read again.
        *self.samples.lock() = Some(samples).filter(|it| it.bytes >= SIZE_STEP);
    }

    /// The keys from `at` on go to `right`.
    pub fn split(&self, at: &[u8], right: &Size) {
        let Some(bytes) = self.estimate() else {
            return;
        };
        let changed = self.changed.load(Ordering::Relaxed);
        let samples = self.samples.lock().take();
        let Some(mut left) = samples.filter(|it| changed <= it.bytes / STALE_ONE_IN) else {
            self.guess(bytes / 2);
            return right.guess(bytes / 2);
        };
        let written = self.written.load(Ordering::Relaxed);
        let behind = left.split_off(at);
        for (size, samples) in [(self, left), (right, behind)] {
            // All that has changed may lie in either part.
            match samples.kept.len() >= LEAST_SAMPLES && changed <= samples.bytes / STALE_ONE_IN {
                true => size.measured(samples),
                false => size.guess(samples.bytes),
            }
            size.written.store(written / 2, Ordering::Relaxed);
            size.changed.store(changed, Ordering::Relaxed);
        }
    }

    fn guess(&self, bytes: u64) {
        self.set(bytes);
        self.is_guess.store(true, Ordering::Relaxed);
    }

    pub fn is_guess(&self) -> bool {
        self.is_guess.load(Ordering::Relaxed)
    }

    pub fn set(&self, bytes: u64) {
        self.known.store(bytes, Ordering::Relaxed);
        self.written.store(0, Ordering::Relaxed);
        self.changed.store(0, Ordering::Relaxed);
        self.is_guess.store(false, Ordering::Relaxed);
        *self.samples.lock() = None;
    }

    /// `None`: it was not measured in this life of the store.
    pub fn estimate(&self) -> Option<u64> {
        let known = Some(self.known.load(Ordering::Relaxed)).filter(|known| *known != UNKNOWN)?;
        Some(known.saturating_add_signed(self.written.load(Ordering::Relaxed)))
    }
}

/// What another store is told of [`Samples`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Measured {
    pub bytes: u64,
    /// A key that is there, with about half of the bytes below it. `None`: there are not two keys.
    pub middle: Option<Bytes>,
}

/// Keys with what lies below each, evenly spread over what was seen.
#[derive(Debug, Default)]
pub struct Samples {
    /// Of all rows that are not deleted.
    pub bytes: u64,
    /// Bytes between two of them, at least.
    apart: u64,
    kept: Vec<(u64, Bytes)>,
}

impl Samples {
    /// Keys come in ascending order. `bytes`: as [`row_bytes`] says.
    pub fn add(&mut self, key: &[u8], bytes: u64) {
        if bytes == 0 {
            return;
        }
        let last = self.kept.last().map_or(0, |(below, _)| *below);
        // The first key has nothing below it, and is no place to split at.
        if self.bytes > 0 && self.bytes >= last + self.apart {
            // The key of a scan may keep its whole block in memory.
            self.kept.push((self.bytes, Bytes::copy_from_slice(key)));
            if self.kept.len() > SAMPLES {
                let mut odd = false;
                self.kept.retain(|_| {
                    odd = !odd;
                    !odd
                });
                self.apart = self.bytes / (SAMPLES as u64 / 2);
            }
        }
        self.bytes += bytes;
    }

    /// Ascending keys that cut the rows into so many parts of about the same size; fewer where there are too few samples.
    pub fn cuts(&self, parts: u64) -> Vec<Bytes> {
        let parts = parts.min(SAMPLES as u64);
        let nearest = |bytes| self.kept.iter().min_by_key(|it| it.0.abs_diff(bytes));
        let cuts = (1..parts).filter_map(|part| nearest(self.bytes * part / parts));
        let mut cuts = Vec::from_iter(cuts.map(|(_, key)| key.clone()));
        cuts.dedup();
        cuts
    }

    pub fn summary(&self) -> Measured {
        Measured {
            bytes: self.bytes,
            middle: self.cuts(2).pop(),
        }
    }

    /// Takes out those from `at` on. The rows between it and the next sample count for the left part.
    fn split_off(&mut self, at: &[u8]) -> Samples {
        let place = self.kept.partition_point(|(_, key)| key[..] < *at);
        let mut behind = self.kept.drain(place..);
        let left = behind.next().map_or(self.bytes, |(below, _)| below);
        Samples {
            bytes: std::mem::replace(&mut self.bytes, left) - left,
            apart: self.apart,
            kept: behind.map(|(below, key)| (below - left, key)).collect(),
        }
    }
}

/// Goes through the newest versions of all keys from `start` to below `end`, with a pause between two steps.
pub async fn measure(
    engine: &dyn Engine,
    env: &Env,
    start: &[u8],
    end: Option<&[u8]>,
    pause: Duration,
) -> storage::Result<Samples> {
    let mut samples = Samples::default();
    let [(_, mut range), _] = span_ranges(start, end);
    loop {
        let (snapshot, left) = (engine.snapshot(), range.clone());
        let step = computed(&*env.spawn, move || -> storage::Result<_> {
            let (mut last, mut count) = (None, 0u32);
            for row in snapshot.scan(Keyspace::Data, left, false).take(STEP_ROWS) {
                let (key, value) = row?;
                samples.add(&key, row_bytes(&key, &value));
                last = Some(key);
                count += 1;
            }
            Ok((samples, last, count))
        });
        let (more, last, count) = step.await?;
        samples = more;
        match last {
            Some(last) => range.0 = Bound::Excluded(last),
            None => return Ok(samples),
        }
        // By the work done, or thousands of small shards would keep a store awake for minutes.
        env.clock.sleep(pause * count / STEP_ROWS as u32).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn the_middle_has_about_half_below_it(lengths in proptest::collection::vec(1..100u64, 0..3000)) {
            let mut samples = Samples::default();
            let keys = || (0u32..).map(|n| Bytes::copy_from_slice(&n.to_be_bytes()));
            for (key, length) in keys().zip(&lengths) {
                samples.add(&key, *length);
            }
            let measured = samples.summary();
            let whole: u64 = lengths.iter().sum();
            prop_assert_eq!(measured.bytes, whole);
            prop_assert_eq!(measured.middle.is_some(), lengths.len() > 1);
            if let Some(middle) = measured.middle {
                let rows = keys().zip(&lengths);
                let below: u64 = rows.filter(|(key, _)| *key < middle).map(|(_, n)| *n).sum();
                prop_assert!(below > 0 && below < whole);
                prop_assert!(below.abs_diff(whole / 2) <= 100 + whole / 64, "{} of {}", below, whole);
            }
        }
    }

    /// Of a MiB under each key from 0 to 99.
    fn hundred_rows() -> Samples {
        let mut samples = Samples::default();
        (0..100).for_each(|key| samples.add(&[key], 1 << 20));
        samples
    }

    fn change(added: u64, freed: u64) -> SizeChange {
        SizeChange { added, freed }
    }

    #[test]
    fn a_measurement_beside_a_large_deletion_is_a_guess() {
        for (freed, is_guess) in [(1 << 20, false), (50 << 20, true)] {
            let size = Size::default();
            let mark = size.mark();
            size.change(change(0, freed));
            size.measured_since(mark, hundred_rows());
            assert_eq!(size.is_guess(), is_guess);
        }
    }

    #[test]
    fn one_pass_gives_all_cuts() {
        assert_eq!(hundred_rows().cuts(4).concat(), [25, 50, 75]);
        assert_eq!(hundred_rows().cuts(1000).len(), 99);
    }

    #[test]
    fn the_parts_of_a_split_know_their_sizes_unless_much_has_changed() {
        let sizes = [(); 5].map(|()| Size::default());
        sizes[0].measured(hundred_rows());
        sizes[0].split(&[10], &sizes[1]);
        sizes[1].split(&[40], &sizes[2]);
        sizes[2].split(&[42], &sizes[3]);
        sizes[3].change(change(20 << 20, 20 << 20));
        sizes[3].split(&[50], &sizes[4]);
        let mib = sizes.each_ref().map(|it| it.estimate().unwrap() >> 20);
        assert_eq!(mib, [10, 30, 2, 29, 29]);
        assert_eq!(
            sizes.map(|it| it.is_guess()),
            [false, false, true, true, true]
        );
    }

    #[test]
    fn what_is_written_counts_until_it_is_measured() {
        let size = Size::default();
        size.change(change(5, 0));
        assert_eq!(size.estimate(), None);
        size.set(4);
        size.change(change(1, 0));
        assert_eq!(size.estimate(), Some(5));
        size.change(change(0, 3));
        assert_eq!(size.estimate(), Some(2));
    }
}

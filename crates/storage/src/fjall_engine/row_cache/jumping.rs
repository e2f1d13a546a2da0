//! A scan that leaves out the tombstones which its reader would pass over, and jumps over those that lie in dead ranges.

use super::RowCache;
use super::dead_ranges::Reader;
use crate::engine::{Pairs, Result};
use crate::mvcc::{deleted_at, resume_after};
use bytes::Bytes;
use std::ops::Range;
use types::Timestamp;

/// A scan looks for a dead range after so many tombstones in a row. To walk over them takes about as long as a seek.
const TOMBSTONES_PER_LOOK: usize = 32;
/// Fewer tombstones in a row make no new range.
const LEAST_TOMBSTONES: usize = 2 * TOMBSTONES_PER_LOOK;
/// About a millisecond of work. Behind so many a walk is a long one.
const SHORT_WALK_TOMBSTONES: usize = 4096;

type Pair = Result<(Bytes, Bytes)>;

/// See the module.
pub struct JumpingScan<'a, F> {
    cache: &'a RowCache,
    reader: Reader,
    range: Range<Bytes>,
    reverse: bool,
    /// See [`crate::FjallOptions::run_long`].
    run_long: fn(&mut dyn FnMut()),
    /// Scans a range in the snapshot, and what has come of that.
    open: F,
    pairs: Pairs<'a>,
    stretch: Stretch,
}

/// The tombstones since the last pair that was given.
#[derive(Default)]
struct Stretch {
    /// Where it began.
    origin: Option<Bytes>,
    /// The last tombstone, unless there was a jump since; where that has ended.
    last: Option<Bytes>,
    landing: Option<Bytes>,
    newest: Timestamp,
    /// How many were walked over, and how many of those after a jump.
    walked: usize,
    walked_since_jump: usize,
}

impl<'a, F: Fn(Range<Bytes>) -> Pairs<'a>> JumpingScan<'a, F> {
    pub fn new(
        cache: &'a RowCache,
        reader: Reader,
        (range, reverse): (Range<Bytes>, bool),
        run_long: fn(&mut dyn FnMut()),
        open: F,
    ) -> Self {
        let mut scan = JumpingScan {
            cache,
            reader,
            range,
            reverse,
            run_long,
            open,
            pairs: Box::new(std::iter::empty()),
            stretch: Stretch::default(),
        };
        // Its first tombstones may have been collected, which leaves others within the tree.
        let landing = (!reverse).then(|| cache.jump(&scan.range.start, reverse, reader));
        match landing.flatten() {
            Some(landing) => scan.land(landing),
            None => scan.pairs = (scan.open)(scan.range.clone()),
        }
        if !reverse {
            scan.stretch.origin = Some(scan.range.start.clone());
        }
        scan
    }

    fn land(&mut self, (border, newest): (Bytes, Timestamp)) {
        let Range { start, end } = self.range.clone();
        self.pairs = (self.open)(match self.reverse {
            true => start..border.clone(),
            false => border.clone()..end,
        });
        self.stretch.newest = self.stretch.newest.max(newest);
        (self.stretch.last, self.stretch.landing) = (None, Some(border));
    }

    /// What comes next, unless more than `most` tombstones lie before it.
    fn walk(&mut self, most: usize) -> Option<Option<Pair>> {
        for _ in 0..most {
            let pair = self.pairs.next();
            let deleted = match &pair {
                Some(Ok((_, raw))) => deleted_at(raw).filter(|it| *it <= self.reader.at),
                _ => None,
            };
            match (pair, deleted) {
                (Some(Ok((key, _))), Some(at)) => self.pass(key, at),
                (pair, _) => return Some(pair),
            }
        }
        None
    }

    fn pass(&mut self, key: Bytes, deleted_at: Timestamp) {
        let (stretch, reverse) = (&mut self.stretch, self.reverse);
        stretch.newest = stretch.newest.max(deleted_at);
        stretch.walked += 1;
        stretch.walked_since_jump += usize::from(stretch.landing.is_some());
        if stretch.origin.is_none() {
            stretch.origin = Some(resume_after(&key, !reverse));
        }
        let is_due = stretch.walked.is_multiple_of(TOMBSTONES_PER_LOOK);
        match is_due.then(|| self.cache.jump(&key, reverse, self.reader)) {
            Some(Some(landing)) => self.land(landing),
            _ => stretch.last = Some(key),
        }
    }

    /// Tells the cache of the stretch, if that would spare the next scan something.
    fn end_stretch(&mut self) {
        let stretch = std::mem::take(&mut self.stretch);
        if stretch.walked < LEAST_TOMBSTONES && stretch.walked_since_jump < TOMBSTONES_PER_LOOK {
            return;
        }
        let last = stretch.last.map(|key| resume_after(&key, self.reverse));
        if let Some((origin, reach)) = stretch.origin.zip(last.or(stretch.landing)) {
            let range = origin.clone().min(reach.clone())..origin.max(reach);
            self.cache.note_dead(range, stretch.newest, self.reader);
        }
    }
}

impl<'a, F: Fn(Range<Bytes>) -> Pairs<'a>> Iterator for JumpingScan<'a, F> {
    type Item = Pair;

    fn next(&mut self) -> Option<Pair> {
        let mut next = self.walk(SHORT_WALK_TOMBSTONES);
        if next.is_none() {
            (self.run_long)(&mut || next = self.walk(usize::MAX));
        }
        if self.stretch.origin.is_some() {
            self.end_stretch();
        }
        next.expect("no range has more keys")
    }
}

//! Ranges of `data` in which all keys are deleted, so that scans can jump over them (decision 87).
//!
//! A deleted row stays in `data` as a tombstone for as long as its history is kept, and so does the entry of an index whose value has
//! changed. A scan that has walked over many tells where they lie.
//!
//! **Guarantee:** from its generation until now, a dead range has had only tombstones, none newer than its `newest`.
//!
//! - A writer cuts its keys out of the ranges before the tree shows them. Removals from the tree leave a range dead.
//! - What a scan has seen may have been written since its snapshot. Unless the last writes rule that out, the range is only *watched*: it is
//!   cut like any other, and is dead once a later snapshot has found it so.
//! - Neighbours are joined once their deletions lie further back than apart. So they stay few, and a reader of the past walks over
//!   no more time's deletions than it is behind.

use super::Key;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use types::Timestamp;
use types::key::INDEX_PREFIX_LEN;

/// With one more, the half that was used longest ago goes. Each takes about 150 bytes.
const MAX_RANGES: usize = 4096;
/// Hardly any scan has a snapshot that lies further behind that of another.
const OLD_GENERATIONS: u64 = 64;

/// What a scan reads.
#[derive(Clone, Copy)]
pub struct Reader {
    pub generation: u64,
    pub at: Timestamp,
}

/// See the module.
#[derive(Default)]
pub struct DeadRanges {
    /// By their first keys. They do not overlap.
    ranges: BTreeMap<Key, Dead>,
    /// Counts jumps.
    jumps: AtomicU64,
}

struct Dead {
    end: Key,
    /// The generation since which nothing was put there.
    since: u64,
    /// `None`: it is only watched.
    newest: Option<Timestamp>,
    /// The lowest `newest` of the ranges that it was joined of.
    earliest: Timestamp,
    /// The last jump over it.
    used: AtomicU64,
}

impl Dead {
    fn is_dead_for(&self, reader: Reader) -> bool {
        self.since <= reader.generation && self.newest.is_some_and(|it| it <= reader.at)
    }
}

impl DeadRanges {
    /// Where a scan that has come to this key may go on: from that border on, or below it in reverse. And the newest tombstone on the way.
    pub fn jump(&self, key: &[u8], reverse: bool, reader: Reader) -> Option<(&[u8], Timestamp)> {
        let mut down = self.ranges.range::<[u8], _>((Unbounded, Included(key)));
        let (start, dead) = down.next_back().filter(|(_, it)| *key < it.end[..])?;
        let (jump, mut newest) = (self.jumps.fetch_add(1, Ordering::Relaxed) + 1, None);
        let mut is_taken = |dead: &Dead| {
            let is_dead = dead.is_dead_for(reader);
            if is_dead {
                dead.used.store(jump, Ordering::Relaxed);
                newest = newest.max(dead.newest);
            }
            is_dead
        };
        if !is_taken(dead) {
            return None;
        }
        let mut border = if reverse { start } else { &dead.end };
        if reverse {
            while let Some((start, _)) =
                (down.next_back()).filter(|(_, it)| it.end == *border && is_taken(it))
            {
                border = start;
            }
        } else {
            while let Some(next) = self.ranges.get(border).filter(|it| is_taken(it)) {
                border = &next.end;
            }
        }
        Some((border, newest?))
    }

    /// These keys are about to be written. If they `are_many`, those that follow each other in one index count as one range.
    pub fn cut_keys<'k>(&mut self, keys: impl Iterator<Item = &'k [u8]>, are_many: bool) {
        let mut keys = keys.peekable();
        while let Some(key) = keys.next() {
            let (index, mut first, mut last) = (key.get(..INDEX_PREFIX_LEN), key, key);
            while let Some(key) = keys.next_if(|it| are_many && it.get(..INDEX_PREFIX_LEN) == index)
            {
                (first, last) = (first.min(key), last.max(key));
            }
            self.cut(first, last);
        }
    }

    /// The keys from `first` to `last` are about to be written.
    pub fn cut(&mut self, first: &[u8], last: &[u8]) {
        let mut down = self.ranges.range::<[u8], _>((Unbounded, Included(last)));
        if down.next_back().is_none_or(|(_, it)| it.end[..] <= *first) {
            return;
        }
        let mut end = Key::from_slice(last);
        end.push(0);
        self.take(first, &end);
        self.evict();
    }

    /// The reader has found only tombstones in the range, none newer than `newest`.
    /// No write of it is under way at the generation `now`. `is_unwritten`: nor was any since the reader's.
    pub fn note(
        &mut self,
        Range { start, end }: Range<&[u8]>,
        newest: Timestamp,
        reader: Reader,
        (now, is_unwritten): (u64, bool),
    ) {
        let known = self.take(start, end);
        let seen = |end: &[u8], is_dead: bool| Dead {
            end: Key::from_slice(end),
            since: now,
            newest: is_dead.then_some(newest),
            earliest: newest,
            used: AtomicU64::new(0),
        };
        let mut covered = Key::from_slice(start);
        for (from, dead) in known {
            if covered < from {
                self.add(covered, seen(&from, is_unwritten), reader);
            }
            covered = dead.end.clone();
            let is_confirmed = is_unwritten || dead.since <= reader.generation;
            match dead.newest {
                None if is_confirmed => self.add(from, seen(&dead.end, true), reader),
                _ => self.add(from, dead, reader),
            }
        }
        if covered[..] < *end {
            self.add(covered, seen(end, is_unwritten), reader);
        }
        self.evict();
    }

    /// Joins it with the range before it if both are old to this reader.
    fn add(&mut self, start: Key, dead: Dead, reader: Reader) {
        let generation = reader.generation.saturating_sub(OLD_GENERATIONS);
        let is_old = |it: &Dead| {
            it.is_dead_for(Reader {
                generation,
                ..reader
            })
        };
        let are_close = |a: &Dead, b: &Dead| {
            let newest = a.newest.max(b.newest).unwrap_or(reader.at).0;
            newest - a.earliest.min(b.earliest).0 <= reader.at.0 - newest
        };
        match self.before(&start) {
            Some(before)
                if before.end == start
                    && is_old(before)
                    && is_old(&dead)
                    && are_close(before, &dead) =>
            {
                before.earliest = before.earliest.min(dead.earliest);
                before.end = dead.end;
                before.since = before.since.max(dead.since);
                before.newest = before.newest.max(dead.newest);
                before
                    .used
                    .fetch_max(dead.used.into_inner(), Ordering::Relaxed);
            }
            _ => drop(self.ranges.insert(start, dead)),
        }
    }

    /// Removes and returns what lies from `start` on and below `end`.
    fn take(&mut self, start: &[u8], end: &[u8]) -> Vec<(Key, Dead)> {
        self.split(start);
        self.split(end);
        let within = Key::from_slice(start)..Key::from_slice(end);
        self.ranges.extract_if(within, |_, _| true).collect()
    }

    fn split(&mut self, key: &[u8]) {
        let Some(before) = self.before(key).filter(|it| *key < it.end[..]) else {
            return;
        };
        let behind = Dead {
            end: std::mem::replace(&mut before.end, Key::from_slice(key)),
            used: AtomicU64::new(*before.used.get_mut()),
            ..*before
        };
        self.ranges.insert(Key::from_slice(key), behind);
    }

    /// The last one that begins below the key.
    fn before(&mut self, key: &[u8]) -> Option<&mut Dead> {
        let mut below = self.ranges.range_mut::<[u8], _>((Unbounded, Excluded(key)));
        below.next_back().map(|(_, dead)| dead)
    }

    fn evict(&mut self) {
        if self.ranges.len() > MAX_RANGES {
            let mut uses = Vec::from_iter(self.ranges.values_mut().map(|it| *it.used.get_mut()));
            let median = *uses.select_nth_unstable(MAX_RANGES / 2).1;
            self.ranges.retain(|_, it| *it.used.get_mut() > median);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reader(generation: u64, millis: u64) -> Reader {
        let at = Timestamp::from_millis(millis);
        Reader { generation, at }
    }

    fn jump<'r>(ranges: &'r DeadRanges, key: &[u8], reverse: bool, by: Reader) -> Option<&'r [u8]> {
        ranges.jump(key, reverse, by).map(|(border, _)| border)
    }

    /// By a reader whose snapshot is still the newest, and whose tombstones are as new as they can be.
    fn note(ranges: &mut DeadRanges, start: &[u8], end: &[u8], by: Reader) {
        ranges.note(start..end, by.at, by, (by.generation, true));
    }

    #[test]
    fn a_range_serves_later_readers_on_both_sides_of_a_write() {
        let (mut ranges, by) = (DeadRanges::default(), reader(4, 10));
        note(&mut ranges, b"b", b"y", by);
        assert_eq!(jump(&ranges, b"b", false, by), Some(&b"y"[..]));
        assert_eq!(jump(&ranges, b"y", true, by), None);
        assert_eq!(jump(&ranges, b"c", false, reader(3, 10)), None);
        assert_eq!(jump(&ranges, b"c", false, reader(4, 9)), None);
        ranges.cut(b"m", b"m");
        assert_eq!(jump(&ranges, b"c", false, by), Some(&b"m"[..]));
        assert_eq!(jump(&ranges, b"m", false, by), None);
        assert_eq!(jump(&ranges, b"x", true, by), Some(&b"m\0"[..]));
    }

    #[test]
    fn beside_writes_only_what_was_watched_before_the_snapshot_becomes_dead() {
        let (mut ranges, last) = (DeadRanges::default(), reader(99, 10));
        let seen_at = |ranges: &mut DeadRanges, generation, now| {
            let by = reader(generation, 10);
            ranges.note(&b"b"[..]..b"y", by.at, by, (now, false));
        };
        seen_at(&mut ranges, 2, 20);
        seen_at(&mut ranges, 18, 30);
        assert_eq!(jump(&ranges, b"c", false, last), None);
        ranges.cut(b"m", b"m");
        seen_at(&mut ranges, 20, 40);
        assert_eq!(jump(&ranges, b"c", false, last), Some(&b"m"[..]));
        assert_eq!(jump(&ranges, b"x", true, last), Some(&b"m\0"[..]));
    }

    #[test]
    fn the_head_of_a_queue_stays_few_ranges_and_serves_a_reader_that_lags() {
        let mut ranges = DeadRanges::default();
        let key = |job: u64| job.to_be_bytes();
        for job in 1..1000 {
            note(&mut ranges, &key(0), &key(job), reader(8 * job, 100 * job));
        }
        assert!(ranges.ranges.len() <= 30);
        for lag in [1, 10, 100, 400] {
            let border = jump(&ranges, &key(0), false, reader(8 * 999, 100 * (999 - lag)));
            assert!(border >= Some(&key(999 - 2 * lag)[..]), "{lag}");
        }
    }

    #[test]
    fn ranges_that_are_used_outlast_many_others() {
        let (mut ranges, by) = (DeadRanges::default(), reader(0, 10));
        note(&mut ranges, b"a", b"b", by);
        jump(&ranges, b"a", false, by);
        for number in 0..3 * MAX_RANGES as u64 {
            let [start, end] = [0, 1].map(|it| (2 * number + it).to_be_bytes());
            note(&mut ranges, &start, &end, by);
        }
        assert!(ranges.ranges.len() <= MAX_RANGES);
        assert!(jump(&ranges, b"a", false, by).is_some());
    }
}

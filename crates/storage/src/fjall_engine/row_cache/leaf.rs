//! All pairs of a short range of keys, in one allocation.

use super::{Key, Place};
use bytes::Bytes;
use std::ops::Bound::{Excluded, Included};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// What is read on each side of the key that was missed: about as long as two seeks take.
const SIDE_PAIRS: usize = 32;
const SIDE_BYTES: usize = 4 << 10;
/// A leaf that has grown beyond these is dropped: each write copies it.
const MAX_PAIRS: usize = 4 * SIDE_PAIRS;
const MAX_BYTES: usize = 4 * SIDE_BYTES;
/// Of its allocations and its place in the map, about.
const OVERHEAD_BYTES: usize = 128;

/// A key and its new value; `None` deletes.
pub type Change = (Bytes, Option<Bytes>);

pub struct Leaf {
    /// `start <= key < end`.
    pub start: Key,
    pub end: Key,
    /// The generation from which on the tree has had these pairs.
    pub since: u64,
    /// What it took to read it.
    pub cost_nanos: i64,
    /// Keys and values in turn.
    data: Bytes,
    entries: Box<[Entry]>,
    /// So many first bytes are the same in all keys of the range.
    common_bytes: usize,
    is_used: AtomicBool,
}

/// Where a pair is in the data. A search reads little else than these: memory is slow, and the data much larger.
#[derive(Clone, Copy)]
struct Entry {
    /// The key's next four bytes behind the common ones.
    head: u32,
    key: u16,
    value: u16,
}

impl Leaf {
    /// The pairs around `key`, within `lower..upper`. `None` also if a block is damaged: a read that needs it will tell.
    pub fn read(tree: &fjall::Keyspace, lower: &[u8], key: &[u8], upper: &[u8]) -> Option<Leaf> {
        let between = |start, end| {
            (start < end).then(|| tree.range::<&[u8], _>((Included(start), Excluded(end))))
        };
        let (mut pairs, below) = side(between(lower, key).into_iter().flatten().rev())?;
        let start = match below {
            Some(_) => pairs.last().map_or(key, |(first, _)| first).into(),
            None => lower.into(),
        };
        pairs.reverse();
        let (above, end) = side(between(key, upper).into_iter().flatten())?;
        let pairs: Vec<_> = pairs
            .iter()
            .chain(&above)
            .map(|(key, value)| (&key[..], &value[..]))
            .collect();
        Leaf::of(start, end.as_deref().unwrap_or(upper).into(), &pairs)
    }

    /// `None`: it is too large.
    fn of(start: Key, end: Key, pairs: &[(&[u8], &[u8])]) -> Option<Leaf> {
        let bytes = pairs
            .iter()
            .map(|(key, value)| key.len() + value.len())
            .sum();
        if pairs.len() > MAX_PAIRS || bytes > MAX_BYTES {
            return None;
        }
        let (mut data, mut entries) = (Vec::with_capacity(bytes), Vec::with_capacity(pairs.len()));
        let common_bytes = start.iter().zip(&end).take_while(|(a, b)| a == b).count();
        for (key, value) in pairs {
            let at = data.len();
            entries.push(Entry {
                head: head_of(key, common_bytes),
                key: at as u16,
                value: (at + key.len()) as u16,
            });
            data.extend_from_slice(key);
            data.extend_from_slice(value);
        }
        Some(Leaf {
            start,
            end,
            since: u64::MAX,
            cost_nanos: 0,
            data: data.into(),
            entries: entries.into(),
            common_bytes,
            is_used: AtomicBool::new(true),
        })
    }

    pub fn dated(self, since: u64, cost_nanos: i64) -> Leaf {
        Leaf {
            since,
            cost_nanos,
            ..self
        }
    }

    /// The same range after these changes. `None`: it is too large, or a key is changed twice.
    pub fn changed(&self, mut changes: Vec<Change>) -> Option<Leaf> {
        changes.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        if changes.windows(2).any(|two| two[0].0 == two[1].0) {
            return None;
        }
        let (mut pairs, mut next) = (Vec::with_capacity(self.len() + changes.len()), 0);
        let old = |at| (self.key(at), &self.data[self.value_range(at)]);
        for (key, value) in &changes {
            let at = self.first_from(key);
            pairs.extend((next..at).map(old));
            pairs.extend(value.as_ref().map(|value| (&key[..], &value[..])));
            next = at + usize::from(at < self.len() && self.key(at) == key);
        }
        pairs.extend((next..self.len()).map(old));
        Leaf::of(self.start.clone(), self.end.clone(), &pairs)
    }

    pub(super) fn has(&self, place: Place<'_>) -> bool {
        let begins_before = match place {
            Place::At(key) => &self.start[..] <= key,
            Place::Below(key) => &self.start[..] < key,
        };
        begins_before && self.reaches(place)
    }

    /// Whether it does not end before this place.
    pub(super) fn reaches(&self, place: Place<'_>) -> bool {
        match place {
            Place::At(key) => key < &self.end[..],
            Place::Below(key) => key <= &self.end[..],
        }
    }

    /// Of a key in its range.
    pub fn get(&self, key: &[u8]) -> Option<Bytes> {
        let at = self.search(key).ok()?;
        Some(Bytes::copy_from_slice(&self.data[self.value_range(at)]))
    }

    /// The numbers of its pairs from `start` on and below `end`.
    pub fn within(&self, start: &[u8], end: &[u8]) -> Range<usize> {
        self.first_from(start)..self.first_from(end)
    }

    pub fn pair(&self, at: usize) -> (Bytes, Bytes) {
        (
            self.data.slice(self.key_range(at)),
            self.data.slice(self.value_range(at)),
        )
    }

    /// Of memory.
    pub fn bytes(&self) -> usize {
        let keys = 2 * self.start.len() + self.end.len();
        size_of::<Leaf>() + OVERHEAD_BYTES + keys + self.data.len() + size_of_val(&*self.entries)
    }

    pub fn mark_used(&self) {
        if !self.is_used.load(Relaxed) {
            self.is_used.store(true, Relaxed);
        }
    }

    /// Whether it was used since the last call.
    pub fn take_used(&self) -> bool {
        self.is_used.swap(false, Relaxed)
    }

    fn len(&self) -> usize {
        self.entries.len()
    }

    fn key_range(&self, at: usize) -> Range<usize> {
        self.entries[at].key.into()..self.entries[at].value.into()
    }

    fn value_range(&self, at: usize) -> Range<usize> {
        self.entries[at].value.into()
            ..self
                .entries
                .get(at + 1)
                .map_or(self.data.len(), |next| next.key.into())
    }

    fn key(&self, at: usize) -> &[u8] {
        &self.data[self.key_range(at)]
    }

    /// The number of the first pair whose key is not below this one.
    fn first_from(&self, key: &[u8]) -> usize {
        if key <= &self.start[..] {
            return 0;
        } else if key >= &self.end[..] {
            return self.len();
        }
        self.search(key).unwrap_or_else(|next| next)
    }

    /// The number of the pair with this key of its range, or else of the next one.
    fn search(&self, key: &[u8]) -> Result<usize, usize> {
        let head = head_of(key, self.common_bytes);
        // Unlike the steps of a binary search, these reads need not wait for each other.
        let first = self.entries.iter().filter(|it| it.head < head).count();
        let rest = &self.entries[first..];
        let alike = &rest[..rest.iter().take_while(|it| it.head == head).count()];
        let found = alike.binary_search_by(|it| self.data[it.key.into()..it.value.into()].cmp(key));
        found.map(|at| first + at).map_err(|at| first + at)
    }
}

/// See [`Entry::head`]. A key that ends before is filled up with zeros.
fn head_of(key: &[u8], common_bytes: usize) -> u32 {
    (common_bytes..common_bytes + 4).fold(0, |head, at| {
        head << 8 | u32::from(key.get(at).copied().unwrap_or(0))
    })
}

type Pair = (fjall::UserKey, fjall::UserValue);

/// The first pairs, and the key of the first that does not fit.
fn side(all: impl Iterator<Item = fjall::Guard>) -> Option<(Vec<Pair>, Option<fjall::UserKey>)> {
    let (mut pairs, mut bytes) = (Vec::with_capacity(SIDE_PAIRS), 0);
    for pair in all {
        let (key, value) = pair.into_inner().ok()?;
        bytes += key.len() + value.len();
        if pairs.len() == SIDE_PAIRS || bytes > SIDE_BYTES {
            return Some((pairs, Some(key)));
        }
        pairs.push((key, value));
    }
    Some((pairs, None))
}

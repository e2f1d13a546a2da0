//! The leaves of the cache in the order of their keys: two levels of sorted arrays.
//!
//! A search compares *heads*, the first 16 bytes of keys as numbers, which lie close together. In a `BTreeMap` of keys it took a tenth of a join.

use crate::leaf::{Leaf, Place};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Leaves that one eviction passes over, under the lock, before it takes one that is in use.
const MAX_SPARED: usize = 64;
/// A group with so many leaves is halved.
const GROUP_LEAVES: usize = if cfg!(test) { 4 } else { 64 };
/// Of a leaf's place in its group, and of what the allocator adds to it, about.
const OVERHEAD_BYTES: usize = 512;

/// A leaf, and what the cache knows of it.
pub struct Cached {
    pub leaf: Leaf,
    /// The generation from which on the tree has had these pairs.
    pub since: u64,
    /// What it took to read it.
    pub cost_nanos: u32,
    /// What follows the head of its start.
    second_head: u128,
    is_used: AtomicBool,
}

impl Cached {
    pub fn new(leaf: Leaf, since: u64, cost_nanos: i64, is_used: bool) -> Cached {
        Cached {
            second_head: second_head(leaf.start()),
            leaf,
            since,
            cost_nanos: u32::try_from(cost_nanos).unwrap_or(u32::MAX),
            is_used: is_used.into(),
        }
    }

    pub fn mark_used(&self) {
        if !self.is_used.load(Relaxed) {
            self.is_used.store(true, Relaxed);
        }
    }

    /// Whether it begins at a place with the same head, or before that.
    fn begins_by(&self, place: Place<'_>) -> bool {
        let second = second_head(place.key());
        self.second_head < second || self.second_head == second && place.is_from(self.leaf.start())
    }
}

/// Sorts as keys do, unless they differ only later, or by zeros at the end.
fn head(key: &[u8]) -> u128 {
    let short = || {
        let mut head = [0; 16];
        head[..key.len()].copy_from_slice(key);
        head
    };
    u128::from_be_bytes(key.first_chunk().copied().unwrap_or_else(short))
}

fn second_head(key: &[u8]) -> u128 {
    key.get(size_of::<u128>()..).map_or(0, head)
}

/// Items with the heads of their first keys.
struct Sorted<T> {
    heads: Vec<u128>,
    items: Vec<T>,
}

impl<T> Default for Sorted<T> {
    fn default() -> Self {
        Sorted {
            heads: Vec::new(),
            items: Vec::new(),
        }
    }
}

impl<T> Sorted<T> {
    /// How many have a lower head, or this one and pass the test.
    fn count(&self, head: u128, test: impl Fn(&T) -> bool) -> usize {
        let lower = self.heads.partition_point(|it| *it < head);
        if self.heads.get(lower) != Some(&head) {
            return lower;
        }
        let alike = self.heads[lower..].partition_point(|it| *it == head);
        lower + self.items[lower..lower + alike].partition_point(test)
    }

    fn insert(&mut self, at: usize, head: u128, item: T) {
        self.heads.insert(at, head);
        self.items.insert(at, item);
    }

    fn remove(&mut self, at: usize) -> T {
        self.heads.remove(at);
        self.items.remove(at)
    }
}

/// The number of a group, and of a leaf in it.
type Position = (usize, usize);

/// No two have a key in common.
#[derive(Default)]
pub struct Leaves {
    /// None is empty.
    groups: Sorted<Sorted<Cached>>,
    /// Of memory.
    pub bytes: usize,
    /// Where the search for a leaf to evict goes on.
    hand: Position,
}

impl Leaves {
    /// The leaf that has this place.
    pub fn find(&self, place: Place<'_>) -> Option<&Cached> {
        self.locate(place).map(|(_, found)| found)
    }

    /// [`Leaf::set`] for the leaf that has the key, if there is one. It is as it is `since` then.
    pub fn set(&mut self, key: &[u8], value: Option<&[u8]>, since: u64) -> Option<bool> {
        let ((group, at), _) = self.locate(Place::At(key))?;
        let found = &mut self.groups.items[group].items[at];
        self.bytes -= found.leaf.bytes();
        let fits = found.leaf.set(key, value);
        self.bytes += found.leaf.bytes();
        found.since = since;
        found.mark_used();
        Some(fits)
    }

    #[inline]
    fn locate(&self, place: Place<'_>) -> Option<(Position, &Cached)> {
        let (group, next) = self.behind(place);
        let found = self.at((group, next.checked_sub(1)?))?;
        // Keys such as serial numbers are spread evenly up to the next leaf.
        let share = match self.groups.items[group].heads[next - 1..] {
            [own, next, ..] if own < next => (head(place.key()) - own) as f64 / (next - own) as f64,
            _ => 0.0,
        };
        found.leaf.prefetch(share);
        (!place.is_from(found.leaf.end())).then_some(((group, next - 1), found))
    }

    /// The last leaf that begins at this place or before it.
    pub fn last_up_to(&self, place: Place<'_>) -> Option<&Cached> {
        let (group, next) = self.behind(place);
        self.at((group, next.checked_sub(1)?))
    }

    /// The first leaf that begins with this key or after it.
    pub fn first_from(&self, key: &[u8]) -> Option<&Leaf> {
        let (group, next) = self.behind(Place::Below(key));
        let first = self.at((group, next)).or(self.at((group + 1, 0)));
        first.map(|it| &it.leaf)
    }

    pub fn has_room_for(&self, new: &Leaf) -> bool {
        self.last_up_to(Place::Below(new.end()))
            .is_none_or(|it| it.leaf.end() <= new.start())
    }

    pub fn add(&mut self, new: Cached) {
        assert!(
            self.has_room_for(&new.leaf),
            "no two leaves have a key in common"
        );
        self.bytes += OVERHEAD_BYTES + new.leaf.bytes();
        let (number, at) = self.behind(Place::At(new.leaf.start()));
        if self.groups.items.is_empty() {
            self.groups.insert(0, 0, Sorted::default());
        }
        let group = &mut self.groups.items[number];
        group.insert(at, head(new.leaf.start()), new);
        self.groups.heads[number] = group.heads[0];
        if group.items.len() >= GROUP_LEAVES {
            let heads = group.heads.split_off(GROUP_LEAVES / 2);
            let items = group.items.split_off(GROUP_LEAVES / 2);
            (self.groups).insert(number + 1, heads[0], Sorted { heads, items });
        }
    }

    /// Takes out the last leaf that begins at `last` or before it, if it reaches to `first`.
    pub fn take(&mut self, first: &[u8], last: &[u8]) -> Option<Cached> {
        let (group, next) = self.behind(Place::At(last));
        let position = (group, next.checked_sub(1)?);
        (first < self.at(position)?.leaf.end()).then(|| self.remove(position))
    }

    /// Removes leaves that were not used since the hand last passed them, until the rest fits. Whether there were any.
    pub fn evict(&mut self, capacity_bytes: usize) -> bool {
        let (is_full, mut spared) = (self.bytes > capacity_bytes, 0);
        while self.bytes > capacity_bytes {
            match self.at(self.hand) {
                None => self.hand = ((self.hand.0 + 1) % self.groups.items.len(), 0),
                Some(next) if spared < MAX_SPARED && next.is_used.swap(false, Relaxed) => {
                    spared += 1;
                    self.hand.1 += 1;
                }
                Some(_) => drop(self.remove(self.hand)),
            }
        }
        is_full
    }

    /// Just behind the last leaf that begins at this place or before it, in that leaf's group; else the very beginning.
    fn behind(&self, place: Place<'_>) -> Position {
        let head = head(place.key());
        let groups = self.groups.count(head, |it| it.items[0].begins_by(place));
        groups.checked_sub(1).map_or((0, 0), |last| {
            let group = &self.groups.items[last];
            (last, group.count(head, |it| it.begins_by(place)))
        })
    }

    fn at(&self, (group, at): Position) -> Option<&Cached> {
        self.groups.items.get(group)?.items.get(at)
    }

    fn remove(&mut self, (number, at): Position) -> Cached {
        let group = &mut self.groups.items[number];
        let removed = group.remove(at);
        if 4 * group.items.len() <= group.items.capacity() {
            group.heads.shrink_to_fit();
            group.items.shrink_to_fit();
        }
        match group.heads.first() {
            Some(first) => self.groups.heads[number] = *first,
            None => drop(self.groups.remove(number)),
        }
        self.bytes -= OVERHEAD_BYTES + removed.leaf.bytes();
        removed
    }
}

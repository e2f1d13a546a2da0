//! The leaves of the cache in the order of their keys.

use super::Place;
use super::leaf::Leaf;
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

/// Leaves that one eviction passes over, under the lock, before it takes one that is in use.
const MAX_SPARED: usize = 64;

/// No two have a key in common.
#[derive(Default)]
pub struct Leaves {
    by_start: BTreeMap<SortKey, Arc<Leaf>>,
    /// Of memory.
    pub bytes: usize,
    /// Where the search for a leaf to evict goes on.
    hand: SortKey,
}

/// Sorts as its key does. Most comparisons end within the first 16 bytes, which are numbers in the map's own nodes.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct SortKey {
    /// Filled up with zeros; so many bytes are the key's.
    head: (u64, u64),
    head_bytes: u8,
    rest: SmallVec<[u8; 16]>,
}

impl SortKey {
    fn of(key: &[u8]) -> SortKey {
        let (mut head, (first, rest)) = ([0; 16], key.split_at(key.len().min(16)));
        head[..first.len()].copy_from_slice(first);
        let head = u128::from_be_bytes(head);
        SortKey {
            head: ((head >> 64) as u64, head as u64),
            head_bytes: first.len() as u8,
            rest: SmallVec::from_slice(rest),
        }
    }
}

impl Leaves {
    /// The leaf that has this place.
    pub(super) fn find(&self, place: Place<'_>) -> Option<&Arc<Leaf>> {
        self.last_up_to(place).filter(|leaf| leaf.reaches(place))
    }

    /// The last leaf that begins at this place or before it.
    pub(super) fn last_up_to(&self, place: Place<'_>) -> Option<&Arc<Leaf>> {
        let mut before = match place {
            Place::At(key) => self.by_start.range(..=SortKey::of(key)),
            Place::Below(key) => self.by_start.range(..SortKey::of(key)),
        };
        before.next_back().map(|(_, leaf)| leaf)
    }

    /// The first leaf that begins with this key or after it.
    pub fn first_from(&self, key: &[u8]) -> Option<&Arc<Leaf>> {
        self.by_start
            .range(SortKey::of(key)..)
            .next()
            .map(|(_, leaf)| leaf)
    }

    pub fn has_room_for(&self, new: &Leaf) -> bool {
        self.last_up_to(Place::Below(&new.end))
            .is_none_or(|leaf| leaf.end <= new.start)
    }

    pub fn add(&mut self, leaf: Arc<Leaf>) {
        assert!(
            self.has_room_for(&leaf),
            "no two leaves have a key in common"
        );
        self.bytes += leaf.bytes();
        self.by_start.insert(SortKey::of(&leaf.start), leaf);
    }

    pub fn remove(&mut self, leaf: &Leaf) {
        self.by_start
            .remove(&SortKey::of(&leaf.start))
            .expect("it was found under this lock");
        self.bytes -= leaf.bytes();
    }

    /// Removes leaves that were not used since the hand last passed them, until the rest fits. Whether there were any.
    pub fn evict(&mut self, capacity_bytes: usize) -> bool {
        let (is_full, mut spared) = (self.bytes > capacity_bytes, 0);
        while self.bytes > capacity_bytes {
            let next = self
                .by_start
                .range((Excluded(&self.hand), Unbounded))
                .next();
            let (start, leaf) = next
                .or(self.by_start.first_key_value())
                .expect("the bytes are those of leaves");
            let leaf = Arc::clone(leaf);
            self.hand = start.clone();
            if spared < MAX_SPARED && leaf.take_used() {
                spared += 1;
            } else {
                self.remove(&leaf);
            }
        }
        is_full
    }
}

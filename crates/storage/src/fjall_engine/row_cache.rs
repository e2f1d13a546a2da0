//! The rows of `data` that are read often, sorted in memory (decision 0020).
//!
//! A get in the LSM tree takes 3 µs and a seek 10 µs although all blocks are cached: each asks the memtable and every level. A
//! join makes hundreds of them. Here a [`Leaf`] has *all* pairs of a short range of keys, so one lookup answers a get, also of
//! an absent key, or the beginning of a scan.
//!
//! **Guarantee:** a leaf that is in the cache has what the tree has in its range.
//!
//! - A writer takes out the leaves that it touches before the tree shows its batch, and puts them back changed afterwards.
//! - A reader that misses reads the keys around its own, and adds them unless a write has touched them meanwhile ([`Writes`]).
//! - Beginnings and ends of writes are counted: the *generation*. A leaf has been as it is since some generation, and a snapshot
//!   uses it only if that is not later than its own.
//!
//! A leaf that goes before it is used again was a waste. So each index has a credit: hits add what they save, lost leaves take
//! what it took to read them, and an index in debt gets no new leaves. A table far larger than the cache, or one that is being
//! loaded, costs little more than without it. Of such a table the keys that were last read are kept ([`Singles`]), under the same guarantee.

mod leaf;
mod leaves;
mod scan;
mod singles;
#[cfg(test)]
mod tests;
mod writes;

pub use scan::CachedScan;

use crate::engine::{Keyspace, WriteBatch};
use bytes::Bytes;
use leaf::{Change, Leaf};
use leaves::Leaves;
use parking_lot::{RwLock, RwLockWriteGuard};
use singles::Singles;
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use types::key::INDEX_PREFIX_LEN;
use writes::{Touched, Writes};

/// A batch with more changes of `data` drops the leaves that it touches: to copy them would delay its commit.
const MAX_CHANGES: usize = 512;
/// Indexes share so many credits, by a hash.
const CREDITS: usize = 64;
/// In nanoseconds: what a hit saves; what a miss adds, so that a debt ends; the most credit; the most debt for many small losses.
const HIT_NANOS: i64 = 2000;
const MISS_NANOS: i64 = 100;
const MAX_CREDIT_NANOS: i64 = 5_000_000;
const MAX_DEBT_NANOS: i64 = 50_000_000;
/// A loss counts so many times, so that most of what hits save is not spent on other leaves.
const LOSS_FACTOR: i64 = 4;

/// Short keys need no allocation.
type Key = SmallVec<[u8; 24]>;

/// See the module.
pub struct RowCache {
    capacity_bytes: usize,
    state: RwLock<State>,
    singles: Singles,
    /// Changes only under the lock.
    generation: AtomicU64,
    credits: [AtomicI64; CREDITS],
}

#[derive(Default)]
struct State {
    leaves: Leaves,
    writes: Writes,
}

/// A write that is under way. Without [`Writing::finish`], the leaves that it has taken are lost.
pub struct Writing<'a> {
    cache: &'a RowCache,
    generation: u64,
    taken: Vec<(Arc<Leaf>, Vec<Change>)>,
}

/// Where a leaf is wanted: at a key, or just below it.
#[derive(Clone, Copy)]
enum Place<'k> {
    At(&'k [u8]),
    Below(&'k [u8]),
}

impl RowCache {
    pub fn new(capacity_bytes: u64) -> RowCache {
        RowCache {
            capacity_bytes: usize::try_from(capacity_bytes).unwrap_or(usize::MAX),
            state: RwLock::default(),
            singles: Singles::new(),
            generation: AtomicU64::new(0),
            credits: std::array::from_fn(|_| AtomicI64::new(MAX_CREDIT_NANOS)),
        }
    }

    /// To be read *before* the snapshot that it is for is taken.
    pub fn generation(&self) -> u64 {
        self.generation.load(Ordering::SeqCst)
    }

    /// The key's value in `tree` now.
    pub fn newest(&self, tree: &fjall::Keyspace, key: &[u8]) -> fjall::Result<Option<Bytes>> {
        let cached = self.get(tree, key, u64::MAX);
        if let Some(found) = cached.or_else(|| self.singles.get(key)) {
            return Ok(found);
        }
        let since = self.generation();
        let found = tree.get(key)?.map(Bytes::from);
        // Under the lock: a write that begins later finds the key, and forgets it.
        let state = self.state.read();
        if self.capacity_bytes > 0 && !state.writes.may_touch(key, key, since) {
            self.singles.keep(key, found.as_deref());
        }
        Ok(found)
    }

    /// The key's value now, if it is here.
    pub fn peek(&self, key: &[u8]) -> Option<Option<Bytes>> {
        let in_leaf = || Some(self.state.read().leaves.find(Place::At(key))?.get(key));
        self.singles.get(key).or_else(in_leaf)
    }

    /// The key's value in `tree` at that generation. `None`: the tree has to be asked.
    pub fn get(
        &self,
        tree: &fjall::Keyspace,
        key: &[u8],
        generation: u64,
    ) -> Option<Option<Bytes>> {
        let (index, place) = (self.index_of(key)?, Place::At(key));
        self.read_leaf(Some(tree), index, place, generation, |leaf| leaf.get(key))
    }

    /// To be called before the tree gets the batch.
    pub fn begin_write(&self, batch: &WriteBatch) -> Option<Writing<'_>> {
        let changes = || {
            batch
                .ops
                .iter()
                .filter(|(keyspace, ..)| *keyspace == Keyspace::Data)
        };
        let count = changes().count();
        if count == 0 || self.capacity_bytes == 0 {
            return None;
        }
        let keys = || changes().map(|(_, key, _)| &key[..]);
        let mut touched: Vec<Touched> = match count > MAX_CHANGES {
            true => vec![(keys().min()?.into(), keys().max()?.into())],
            false => Vec::with_capacity(2 * count),
        };
        let mut state = self.state.write();
        match count > MAX_CHANGES {
            true => self.singles.forget_all(),
            false => keys().for_each(|key| {
                self.singles.forget(key);
                touched.push((key.into(), key.into()));
            }),
        }
        // The keys of a large batch are sorted, and most lie between the same two leaves as the one before.
        let mut gap: Option<(&[u8], Option<Key>)> = None;
        let mut taken: BTreeMap<Key, (Arc<Leaf>, Vec<Change>)> = BTreeMap::new();
        for (_, key, value) in changes() {
            if gap.as_ref().is_some_and(|(first, end)| {
                *first <= &key[..] && end.as_ref().is_none_or(|end| key[..] < end[..])
            }) {
                continue;
            }
            match state.leaves.find(Place::At(key)).cloned() {
                Some(leaf) if count > MAX_CHANGES => {
                    state.leaves.remove(&leaf);
                    self.lose(&leaf);
                }
                Some(leaf) => {
                    let (_, changes) = taken
                        .entry(leaf.start.clone())
                        .or_insert((leaf, Vec::new()));
                    changes.push((key.clone(), value.clone()));
                }
                None => {
                    gap = Some((
                        key,
                        state.leaves.first_from(key).map(|next| next.start.clone()),
                    ))
                }
            }
        }
        for (leaf, _) in taken.values() {
            state.leaves.remove(leaf);
            // Its place stays free for it.
            touched.push((leaf.start.clone(), leaf.end.clone()));
        }
        let mut writing = self.begin(state, touched);
        writing.taken = taken.into_values().collect();
        Some(writing)
    }

    /// To be called before the tree changes in another way, from `first` to `last`.
    pub fn begin_change(&self, first: &[u8], last: &[u8]) -> Writing<'_> {
        let mut state = self.state.write();
        self.singles.forget_all();
        while let Some(leaf) = state.leaves.last_up_to(Place::At(last)).cloned()
            && first < &leaf.end[..]
        {
            state.leaves.remove(&leaf);
            self.lose(&leaf);
        }
        self.begin(state, vec![(first.into(), last.into())])
    }

    fn begin(&self, mut state: RwLockWriteGuard<'_, State>, touched: Vec<Touched>) -> Writing<'_> {
        let generation = self.generation.fetch_add(1, Ordering::SeqCst) + 1;
        state.writes.begin(generation, touched);
        Writing {
            cache: self,
            generation,
            taken: Vec::new(),
        }
    }

    /// No leaf reaches beyond its index: the neighbour may be a large table that is being deleted.
    fn index_of<'k>(&self, key: &'k [u8]) -> Option<&'k [u8]> {
        key.get(..INDEX_PREFIX_LEN)
            .filter(|_| self.capacity_bytes > 0)
    }

    /// Shows `read` a leaf that is good for this generation, under the lock. One that is missing is read from `tree`, if that is given.
    fn read_leaf<T>(
        &self,
        tree: Option<&fjall::Keyspace>,
        index: &[u8],
        place: Place<'_>,
        generation: u64,
        read: impl FnOnce(&Arc<Leaf>) -> T,
    ) -> Option<T> {
        let credit = self.credit(index);
        let left = credit.load(Ordering::Relaxed);
        let earn = |nanos| {
            if left < MAX_CREDIT_NANOS {
                credit.fetch_add(nanos, Ordering::Relaxed);
            }
        };
        if let Some(leaf) = self.state.read().leaves.find(place) {
            earn(HIT_NANOS);
            leaf.mark_used();
            return (leaf.since <= generation).then(|| read(leaf));
        }
        earn(MISS_NANOS);
        let leaf = self.fill(tree.filter(|_| left > 0)?, index, place)?;
        (leaf.since <= generation).then(|| read(&leaf))
    }

    fn fill(&self, tree: &fjall::Keyspace, index: &[u8], place: Place<'_>) -> Option<Arc<Leaf>> {
        let (Place::At(key) | Place::Below(key)) = place;
        let index_end = types::key::prefix_end(index)?;
        let (lower, upper, since) = {
            let state = self.state.read();
            let since = self.generation();
            if state.writes.may_touch(key, key, since) || state.leaves.find(place).is_some() {
                return None;
            }
            let (before, after) = (state.leaves.last_up_to(place), state.leaves.first_from(key));
            let lower = before.map_or(index, |leaf| index.max(&leaf.end));
            let upper = after.map_or(&index_end[..], |leaf| index_end.as_slice().min(&leaf.start));
            (Key::from(lower), Key::from(upper), since)
        };
        #[expect(
            clippy::disallowed_methods,
            reason = "a real disk's own speed, on which no answer depends"
        )]
        let now = std::time::Instant::now;
        let began = now();
        let leaf = Leaf::read(tree, &lower, key, &upper).filter(|leaf| leaf.has(place));
        let nanos = i64::try_from((now() - began).as_nanos()).unwrap_or(i64::MAX / LOSS_FACTOR);
        let mut state = self.state.write();
        let is_good = |leaf: &Leaf| {
            !state.writes.may_touch(&leaf.start, &leaf.end, since)
                && state.leaves.has_room_for(leaf)
        };
        let Some(leaf) = leaf.filter(is_good) else {
            self.charge(index, nanos);
            return None;
        };
        let leaf = Arc::new(leaf.dated(since, nanos));
        state.leaves.add(Arc::clone(&leaf));
        // Beside writes, leaves come only as fast as hits pay for them: a commit may be waiting for this reader's locks.
        let is_beside_writes = self.generation() != since || state.writes.under_way() > 0;
        if state.leaves.evict(self.capacity_bytes) || is_beside_writes {
            self.charge(index, nanos);
        }
        Some(leaf)
    }

    fn lose(&self, leaf: &Leaf) {
        self.charge(&leaf.start[..INDEX_PREFIX_LEN], leaf.cost_nanos);
    }

    fn charge(&self, index: &[u8], nanos: i64) {
        let (credit, loss) = (self.credit(index), nanos * LOSS_FACTOR);
        let left = credit.load(Ordering::Relaxed);
        credit.store(
            (left - loss).max(-MAX_DEBT_NANOS.max(loss)).min(left),
            Ordering::Relaxed,
        );
    }

    fn credit(&self, index: &[u8]) -> &AtomicI64 {
        let hash = index.iter().fold(0usize, |hash, byte| {
            hash.wrapping_mul(31) + usize::from(*byte)
        });
        &self.credits[hash % CREDITS]
    }
}

impl Writing<'_> {
    /// The tree has the batch.
    pub fn finish(mut self) {
        let mut changed = Vec::with_capacity(self.taken.len());
        for (leaf, changes) in std::mem::take(&mut self.taken) {
            match leaf.changed(changes) {
                Some(new) => changed.push((new, leaf.cost_nanos)),
                None => self.cache.lose(&leaf),
            }
        }
        if changed.is_empty() {
            return;
        }
        let mut state = self.cache.state.write();
        // Another write may have touched them unseen.
        if state.writes.under_way() == 1 && self.cache.generation() == self.generation {
            // That of the write's end. No reader adds a leaf there before.
            let since = self.generation + 1;
            for (leaf, cost_nanos) in changed {
                state.leaves.add(Arc::new(leaf.dated(since, cost_nanos)));
            }
            state.leaves.evict(self.cache.capacity_bytes);
        }
    }
}

impl Drop for Writing<'_> {
    fn drop(&mut self) {
        let mut state = self.cache.state.write();
        let ended = self.cache.generation.fetch_add(1, Ordering::SeqCst) + 1;
        state.writes.end(self.generation, ended);
    }
}

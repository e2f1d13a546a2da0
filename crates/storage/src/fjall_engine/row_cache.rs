//! The rows of `data` that are read often, sorted in memory (decision 0020).
//!
//! A get in the LSM tree takes 3 µs and a seek 10 µs although all blocks are cached: each asks the memtable and every level. A
//! join makes hundreds of them. Here a [`Leaf`] has *all* pairs of a short range of keys, so one lookup answers a get, also of
//! an absent key, or the beginning of a scan.
//!
//! **Guarantee:** a leaf that the cache shows has what the tree has in its range.
//!
//! - A writer changes the leaves that it touches where they lie, before the tree shows its batch. They are hidden until it does.
//! - A reader that misses reads the keys around its own, and adds them unless a write has touched them meanwhile ([`Writes`]).
//! - Beginnings and ends of writes are counted: the *generation*. A leaf has been as it is since some generation, and a snapshot
//!   uses it only if that is not later than its own.
//!
//! A leaf that goes before it is used again was a waste. So each index has a credit: hits add what they save, lost leaves take
//! what it took to read them, and an index in debt gets no new leaves. A table far larger than the cache, or one that is being
//! loaded, costs little more than without it. Of such a table the keys that were last read are kept ([`Singles`]), under the same guarantee.
//!
//! By the same generations it knows where all keys are deleted ([`dead_ranges`]), also if it has no room for rows.

mod dead_ranges;
mod filling;
mod jumping;
mod leaves;
mod scan;
mod singles;
#[cfg(test)]
mod tests;
mod writes;

pub use dead_ranges::Reader;
pub use jumping::JumpingScan;
pub use scan::CachedScan;

use super::read_ahead::Requests;
use crate::engine::{Keyspace, WriteBatch};
use crate::leaf::{Leaf, Place};
use bytes::Bytes;
use crossbeam_utils::sync::{ShardedLock, ShardedLockReadGuard, ShardedLockWriteGuard};
use dead_ranges::DeadRanges;
use leaves::{Cached, Leaves};
use singles::Singles;
use smallvec::SmallVec;
use std::ops::Range;
use std::sync::PoisonError;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use types::Timestamp;
use types::key::INDEX_PREFIX_LEN;
use writes::{Touched, Writes};

/// Of a batch with more changes of `data` only the range is remembered. Its deletions drop their leaves, which they mostly empty.
const MAX_CHANGES: usize = 512;
/// After so many changes of leaves, readers that wait for the lock get their turn.
const CHANGES_AT_ONCE: usize = 256;
/// Indexes share so many credits, by a hash.
const CREDITS: usize = 256;
/// Leaves that are read behind one that was missed, while the cache has room and the index credit: some milliseconds of work.
const LEAVES_AHEAD: usize = 128;
/// So many of them are added at once, under the lock.
const LEAVES_AT_ONCE: usize = 32;
/// Gaps and cached leaves that one read-ahead goes over at most.
const STEPS_AHEAD: usize = 512;
/// In nanoseconds: what a hit saves; what a miss adds, so that a debt ends; the most credit; the most debt for many small losses.
const HIT_NANOS: i64 = 2000;
const MISS_NANOS: i64 = 500;
const MAX_CREDIT_NANOS: i64 = 5_000_000;
const MAX_DEBT_NANOS: i64 = 10_000_000;
/// A loss counts so many times, so that most of what hits save is not spent on other leaves.
const LOSS_FACTOR: i64 = 4;

/// Short keys need no allocation.
type Key = SmallVec<[u8; 24]>;

/// See the module.
pub struct RowCache {
    capacity_bytes: usize,
    /// A join takes it for each row. With one counter of readers, two cores spent a fifth of such a query on passing that back and forth.
    state: ShardedLock<State>,
    singles: Singles,
    ahead: Requests,
    /// Changes only under the lock.
    generation: AtomicU64,
    credits: [AtomicI64; CREDITS],
}

#[derive(Default)]
struct State {
    leaves: Leaves,
    dead: DeadRanges,
    writes: Writes,
    /// The generation of the batch that is under way. Leaves of a later one are ahead of the tree.
    batch: Option<u64>,
}

impl State {
    fn shows(&self, cached: &Cached) -> bool {
        self.batch.is_none_or(|began| cached.since <= began)
    }

    /// Whether a leaf may be added that was read from the tree after that generation.
    fn takes(&self, leaf: &Leaf, since: u64) -> bool {
        !self.writes.may_touch(leaf.start(), leaf.end(), since) && self.leaves.has_room_for(leaf)
    }
}

/// A write that is under way. If it is a batch and ends without [`Writing::finish`], all leaves are lost.
pub struct Writing<'a> {
    cache: &'a RowCache,
    generation: u64,
    is_finished: bool,
}

impl RowCache {
    pub fn new(capacity_bytes: u64, ahead: Requests) -> RowCache {
        RowCache {
            capacity_bytes: usize::try_from(capacity_bytes).unwrap_or(usize::MAX),
            state: ShardedLock::default(),
            singles: Singles::new(),
            ahead,
            generation: AtomicU64::new(0),
            credits: std::array::from_fn(|_| AtomicI64::new(MAX_CREDIT_NANOS)),
        }
    }

    fn state(&self) -> ShardedLockReadGuard<'_, State> {
        self.state.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn state_mut(&self) -> ShardedLockWriteGuard<'_, State> {
        self.state.write().unwrap_or_else(PoisonError::into_inner)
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
        let state = self.state();
        if self.capacity_bytes > 0 && !state.writes.may_touch(key, key, since) {
            self.singles.keep(key, found.as_deref());
        }
        Ok(found)
    }

    /// The key's value now, if it is here.
    pub fn peek(&self, key: &[u8]) -> Option<Option<Bytes>> {
        let in_leaf = || {
            let state = self.state();
            let found = state.leaves.find(Place::At(key));
            let value = found.filter(|it| state.shows(it))?.leaf.get(key);
            Some(value.map(Bytes::copy_from_slice))
        };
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
        self.read_leaf(Some(tree), index, place, generation, |leaf| {
            leaf.get(key).map(Bytes::copy_from_slice)
        })
    }

    /// [`RowCache::leaf`], if the tree is not needed for it.
    pub fn cached_leaf(&self, index: &[u8], place: Place<'_>) -> Option<Leaf> {
        let state = self.state();
        let found = self.find(&state, index, place)?;
        state.shows(found).then(|| found.leaf.clone())
    }

    /// See [`crate::Engine::leaf`].
    pub fn leaf(&self, tree: &fjall::Keyspace, index: &[u8], place: Place<'_>) -> Option<Leaf> {
        self.read_leaf(
            Some(tree),
            self.index_of(index)?,
            place,
            u64::MAX,
            Leaf::clone,
        )
    }

    /// To be called before the tree gets the batch, for one batch at a time.
    pub fn begin_write(&self, batch: &WriteBatch) -> Option<Writing<'_>> {
        let changes = || {
            batch
                .ops
                .iter()
                .filter(|(keyspace, ..)| *keyspace == Keyspace::Data)
        };
        let count = changes().count();
        if count == 0 {
            return None;
        }
        let keys = || changes().map(|(_, key, _)| &key[..]);
        let mut touched: Vec<Touched> = match count > MAX_CHANGES {
            true => vec![(keys().min()?.into(), keys().max()?.into())],
            false => Vec::with_capacity(count),
        };
        let mut state = self.state_mut();
        match count > MAX_CHANGES {
            true => self.singles.forget_all(),
            false => keys().for_each(|key| {
                self.singles.forget(key);
                touched.push((Key::from_slice(key), Key::from_slice(key)));
            }),
        }
        if !state.dead.is_empty() {
            let puts = changes().filter(|(.., value)| value.is_some());
            state
                .dead
                .cut_keys(puts.map(|(_, key, _)| &key[..]), count > MAX_CHANGES);
        }
        let generation = self.begin(&mut state, touched);
        state.batch = Some(generation);
        // The keys of a large batch are sorted, and most lie between the same two leaves as the one before.
        let mut gap: Option<(&[u8], Option<Key>)> = None;
        for (number, (_, key, value)) in changes().enumerate() {
            if gap.as_ref().is_some_and(|(first, end)| {
                *first <= &key[..] && end.as_ref().is_none_or(|end| key[..] < end[..])
            }) {
                continue;
            }
            if (number + 1).is_multiple_of(CHANGES_AT_ONCE) {
                drop(state);
                state = self.state_mut();
            }
            let is_kept = match value {
                None if count > MAX_CHANGES => state.leaves.find(Place::At(key)).map(|_| false),
                // With the generation of the write's end.
                _ => state.leaves.set(key, value.as_deref(), generation + 1),
            };
            match is_kept {
                Some(true) => {}
                Some(false) => self.lose_all(&mut state, key, key),
                None => {
                    let next = state.leaves.first_from(key);
                    gap = Some((key, next.map(|next| Key::from_slice(next.start()))));
                }
            }
        }
        state.leaves.evict(self.capacity_bytes);
        Some(Writing {
            cache: self,
            generation,
            is_finished: false,
        })
    }

    /// To be called before the tree changes in another way, from `first` to `last`.
    pub fn begin_change(&self, first: &[u8], last: &[u8]) -> Writing<'_> {
        self.begin_changes([(first, last)].into_iter())
    }

    /// The same for several ranges.
    pub fn begin_changes<'k>(
        &self,
        ranges: impl Iterator<Item = (&'k [u8], &'k [u8])>,
    ) -> Writing<'_> {
        let (mut state, mut touched) = (self.state_mut(), Vec::new());
        self.singles.forget_all();
        for (first, last) in ranges {
            self.lose_all(&mut state, first, last);
            state.dead.cut(first, last);
            touched.push((first.into(), last.into()));
        }
        let generation = self.begin(&mut state, touched);
        Writing {
            cache: self,
            generation,
            is_finished: false,
        }
    }

    /// Returns the write's generation. Until its end no leaf is added where it touches.
    fn begin(&self, state: &mut State, touched: Vec<Touched>) -> u64 {
        let generation = self.generation.fetch_add(1, Ordering::SeqCst) + 1;
        state.writes.begin(generation, touched);
        generation
    }

    /// See [`DeadRanges::jump`].
    fn jump(&self, key: &[u8], reverse: bool, reader: Reader) -> Option<(Bytes, Timestamp)> {
        let state = self.state();
        let (border, newest) = state.dead.jump(key, reverse, reader)?;
        Some((Bytes::copy_from_slice(border), newest))
    }

    /// See [`DeadRanges::note`].
    fn note_dead(&self, Range { start, end }: Range<Bytes>, newest: Timestamp, reader: Reader) {
        let mut state = self.state_mut();
        let now = self.generation();
        if !state.writes.may_touch(&start, &end, now) {
            let is_unwritten = !state.writes.may_touch(&start, &end, reader.generation);
            let range = &start[..]..&end[..];
            state.dead.note(range, newest, reader, (now, is_unwritten));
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
        read: impl FnOnce(&Leaf) -> T,
    ) -> Option<T> {
        let state = self.state();
        if let Some(found) = self.find(&state, index, place) {
            return (found.since <= generation && state.shows(found)).then(|| read(&found.leaf));
        }
        drop(state);
        let had_credit = self.earn(index, MISS_NANOS) > 0;
        let (leaf, since) = self.fill(tree.filter(|_| had_credit)?, index, place)?;
        (since <= generation).then(|| read(&leaf))
    }

    /// It counts as a hit.
    fn find<'s>(&self, state: &'s State, index: &[u8], place: Place<'_>) -> Option<&'s Cached> {
        let found = state.leaves.find(place)?;
        self.earn(index, HIT_NANOS);
        found.mark_used();
        Some(found)
    }

    /// Returns the index's credit before.
    fn earn(&self, index: &[u8], nanos: i64) -> i64 {
        let credit = self.credit(index);
        let left = credit.load(Ordering::Relaxed);
        if left < MAX_CREDIT_NANOS {
            credit.fetch_add(nanos, Ordering::Relaxed);
        }
        left
    }

    /// The leaf at this place, and its generation.
    fn fill(&self, tree: &fjall::Keyspace, index: &[u8], place: Place<'_>) -> Option<(Leaf, u64)> {
        if super::is_too_long(place.key()) {
            return None;
        }
        let (lower, upper, since) = self.gap(index, place)?;
        #[expect(
            clippy::disallowed_methods,
            reason = "a real disk's own speed, on which no answer depends"
        )]
        let now = std::time::Instant::now;
        let began = now();
        let leaf = filling::read(tree, [&lower, place.key(), &upper], 1).pop();
        let nanos = i64::try_from((now() - began).as_nanos()).unwrap_or(i64::MAX / LOSS_FACTOR);
        let mut state = self.state_mut();
        let Some(leaf) = leaf.filter(|leaf| leaf.has(place) && state.takes(leaf, since)) else {
            self.charge(index, nanos);
            return None;
        };
        state
            .leaves
            .add(Cached::new(leaf.clone(), since, nanos, true));
        // Beside writes, leaves come only as fast as hits pay for them: a commit may be waiting for this reader's locks.
        let is_beside_writes = self.generation() != since || state.writes.under_way() > 0;
        if state.leaves.evict(self.capacity_bytes) || is_beside_writes {
            self.charge(index, nanos);
        }
        let has_room = self.has_room(&state);
        drop(state);
        let has_credit = self.credit(index).load(Ordering::Relaxed) > MAX_CREDIT_NANOS / 2;
        if has_room && has_credit && leaf.end().starts_with(index) {
            // Unless the thread has enough to do.
            let _ = self.ahead.try_send(Some(leaf.end().to_vec()));
        }
        Some((leaf, since))
    }

    /// Adds leaves from this key on, also behind those that are there: else a statement would have to miss each of many small gaps. They
    /// cost no statement anything, and are the first to go.
    pub fn read_ahead(&self, tree: &fjall::Keyspace, key: &[u8]) {
        let Some(index) = self.index_of(key) else {
            return;
        };
        let (mut key, mut left) = (Key::from_slice(key), LEAVES_AHEAD);
        for _ in 0..STEPS_AHEAD {
            let end_of = |cached: &Cached| Key::from_slice(cached.leaf.end());
            let cached = self.state().leaves.find(Place::At(&key)).map(end_of);
            match cached.or_else(|| self.fill_gap(tree, index, &key, &mut left)) {
                Some(end) if left > 0 && end.starts_with(index) => key = end,
                _ => return,
            }
        }
    }

    /// Reads some of the leaves that are `left`. Returns where they end, if the cache has room for more.
    fn fill_gap(
        &self,
        tree: &fjall::Keyspace,
        index: &[u8],
        key: &[u8],
        left: &mut usize,
    ) -> Option<Key> {
        let (_, upper, since) = self.gap(index, Place::At(key))?;
        let leaves = filling::read(tree, [key, key, &upper], LEAVES_AT_ONCE.min(*left));
        *left -= leaves.len();
        let end = Key::from_slice(leaves.last()?.end());
        let mut state = self.state_mut();
        for leaf in leaves {
            if self.has_room(&state) && state.takes(&leaf, since) {
                state.leaves.add(Cached::new(leaf, since, 0, false));
            }
        }
        state.leaves.evict(self.capacity_bytes);
        // Beside writes the processor has better things to do.
        (self.has_room(&state) && self.generation() == since).then_some(end)
    }

    /// The memory that its leaves take.
    pub fn bytes(&self) -> u64 {
        self.state().leaves.bytes as u64
    }

    fn has_room(&self, state: &State) -> bool {
        state.leaves.bytes < self.capacity_bytes / 8 * 7
    }

    /// The keys without leaves around this place, and the present generation. `None` also while it is being written.
    fn gap(&self, index: &[u8], place: Place<'_>) -> Option<(Key, Key, u64)> {
        let (key, index_end) = (place.key(), types::key::prefix_end(index)?);
        let state = self.state();
        let since = self.generation();
        if state.writes.may_touch(key, key, since) || state.leaves.find(place).is_some() {
            return None;
        }
        let (before, after) = (state.leaves.last_up_to(place), state.leaves.first_from(key));
        let lower = before.map_or(index, |it| index.max(it.leaf.end()));
        let upper = after.map_or(&index_end[..], |leaf| leaf.start().min(&index_end));
        Some((Key::from_slice(lower), Key::from_slice(upper), since))
    }

    /// The leaves with keys from `first` to `last`.
    fn lose_all(&self, state: &mut State, first: &[u8], last: &[u8]) {
        while let Some(lost) = state.leaves.take(first, last) {
            self.lose(&lost);
        }
    }

    fn lose(&self, lost: &Cached) {
        self.charge(
            &lost.leaf.start()[..INDEX_PREFIX_LEN],
            lost.cost_nanos.into(),
        );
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
        self.is_finished = true;
        drop(self);
    }
}

impl Drop for Writing<'_> {
    fn drop(&mut self) {
        let mut state = self.cache.state_mut();
        let ended = self.cache.generation.fetch_add(1, Ordering::SeqCst) + 1;
        state.writes.end(self.generation, ended);
        let is_batch = state.batch.take_if(|it| *it == self.generation).is_some();
        // Only a disk that has failed, or damage that was discarded meanwhile, leaves changed leaves wrong or with a wrong generation.
        let is_clean = self.is_finished && ended == self.generation + 1;
        if is_batch && !is_clean {
            state.leaves = Leaves::default();
        }
    }
}

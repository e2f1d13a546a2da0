//! Reads from one moment of the real disk.

use super::opened::Opened;
use super::row_cache::{CachedScan, JumpingScan, Reader, RowCache};
use super::{ENGINE_KEY_MAX_BYTES, is_too_long};
use crate::engine::{Error, KeyRange, Keyspace, Pairs, Result, Snapshot};
use crate::journal_check::MARK_KEY;
use crate::sim_disk::is_empty_range;
use bytes::Bytes;
use fjall::Readable;
use lsm_tree::{AbstractTree, Guard};
use std::ops::Bound::{self, Excluded, Included};
use std::ops::Range;
use std::sync::Arc;
use types::Timestamp;

pub struct FjallSnapshot {
    pub snapshot: fjall::Snapshot,
    pub opened: Arc<Opened>,
    pub row_cache: Arc<RowCache>,
    /// Of the row cache, just before the snapshot was taken.
    pub generation: u64,
    pub run_long: fn(&mut dyn FnMut()),
}

impl FjallSnapshot {
    fn scan_tree(&self, keyspace: Keyspace, range: KeyRange, reverse: bool) -> Pairs<'_> {
        let rows = self.snapshot.range(self.opened.keyspace(keyspace), range);
        let pair = move |guard: fjall::Guard| match guard.into_inner() {
            Ok((key, value)) => Ok((Bytes::from(key), Bytes::from(value))),
            Err(error) => Err(self.opened.map_error(error, Some(keyspace))),
        };
        let shown = move |pair: &_| is_shown(keyspace, pair);
        if reverse {
            Box::new(rows.rev().map(pair).filter(shown))
        } else {
            Box::new(rows.map(pair).filter(shown))
        }
    }
}

impl Snapshot for FjallSnapshot {
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>> {
        if is_too_long(key) {
            return Ok(None);
        }
        if keyspace == Keyspace::Data
            && let Some(found) = self.row_cache.get(&self.opened.data, key, self.generation)
        {
            return Ok(found);
        }
        match self.snapshot.get(self.opened.keyspace(keyspace), key) {
            Ok(value) => Ok(value.map(Bytes::from)),
            Err(error) => Err(self.opened.map_error(error, Some(keyspace))),
        }
    }

    fn scan(&self, keyspace: Keyspace, range: KeyRange, reverse: bool) -> Pairs<'_> {
        let range = with_short_bounds(range, ENGINE_KEY_MAX_BYTES);
        if is_empty_range(&range) {
            return Box::new(std::iter::empty());
        }
        let uncached = move |range| self.scan_tree(keyspace, range, reverse);
        match keyspace {
            Keyspace::Data => CachedScan::pairs(
                &self.row_cache,
                &self.opened.data,
                self.generation,
                range,
                reverse,
                uncached,
            ),
            _ => uncached(range),
        }
    }

    fn scan_versions(&self, range: Range<Bytes>, reverse: bool, at: Timestamp) -> Pairs<'_> {
        let generation = self.generation;
        let open = move |it: Range<Bytes>| {
            self.scan(
                Keyspace::Data,
                (Included(it.start), Excluded(it.end)),
                reverse,
            )
        };
        Box::new(JumpingScan::new(
            &self.row_cache,
            Reader { generation, at },
            (range, reverse),
            self.run_long,
            open,
        ))
    }

    /// fjall 3.1 keeps every memtable that is flushed while a snapshot or one of its iterators is open. An iterator of the
    /// tree itself keeps only the memtables and tables that it reads.
    fn detached_scan(&self, keyspace: Keyspace, range: KeyRange) -> Pairs<'static> {
        let range = with_short_bounds(range, ENGINE_KEY_MAX_BYTES);
        if is_empty_range(&range) {
            return Box::new(std::iter::empty());
        }
        let opened = Arc::clone(&self.opened);
        let rows = opened
            .keyspace(keyspace)
            .tree
            .range(range, self.snapshot.seqno(), None);
        let pairs = rows.map(move |guard| match guard.into_inner() {
            Ok((key, value)) => Ok((Bytes::from(key), Bytes::from(value))),
            Err(error) => Err(opened.map_error(error.into(), Some(keyspace))),
        });
        Box::new(pairs.filter(move |pair| is_shown(keyspace, pair)))
    }
}

/// A range of the same stored keys, with bounds no longer than those. No key lies between a bound that is too long and what is left of it.
fn with_short_bounds((start, end): KeyRange, max_bytes: usize) -> KeyRange {
    let cut = |bound: &Bound<Bytes>| match bound {
        Included(key) | Excluded(key) if key.len() > max_bytes => Some(key.slice(..max_bytes)),
        _ => None,
    };
    (
        cut(&start).map_or(start, Excluded),
        cut(&end).map_or(end, Included),
    )
}

/// The engine's own keys are not.
fn is_shown(keyspace: Keyspace, pair: &Result<(Bytes, Bytes)>) -> bool {
    match (keyspace, pair) {
        (Keyspace::Raft, Ok((key, _))) => key != MARK_KEY,
        (Keyspace::Intents, Ok((key, _))) => key != super::INTENTS_ANCHOR,
        _ => true,
    }
}

/// Stands in when the store could not be opened again.
pub struct NoSnapshot(pub Error);

impl Snapshot for NoSnapshot {
    fn get(&self, _: Keyspace, _: &[u8]) -> Result<Option<Bytes>> {
        Err(self.0.clone())
    }

    fn scan(&self, _: Keyspace, _: KeyRange, _: bool) -> Pairs<'_> {
        Box::new(std::iter::once(Err(self.0.clone())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::ops::RangeBounds;

    #[test]
    fn short_bounds_hold_the_same_short_keys() {
        let long = Bytes::from("mmm");
        for range in [
            (Included(long.clone()), Bound::Unbounded),
            (Bound::Unbounded, Excluded(long)),
        ] {
            let short = with_short_bounds(range.clone(), 2);
            assert_ne!(short, range);
            for key in ["m", "mm", "mn"].map(Bytes::from) {
                assert_eq!(short.contains(&key), range.contains(&key));
            }
        }
    }
}

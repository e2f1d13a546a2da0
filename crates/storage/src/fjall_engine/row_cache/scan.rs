//! A scan that goes from leaf to leaf for as long as there are some, and then on in the tree.

use super::RowCache;
use crate::engine::{KeyRange, Pairs, Result};
use crate::leaf::{Leaf, Place, index_of_range};
use bytes::Bytes;
use std::ops::Bound::{Excluded, Included};
use std::ops::Range;

/// Only its first leaves are added to the cache: a scan of a whole table must not displace what is read often.
const FILLED_LEAVES: usize = 3;

/// The pairs of one snapshot.
pub struct CachedScan<'a, F> {
    cache: &'a RowCache,
    tree: &'a fjall::Keyspace,
    generation: u64,
    reverse: bool,
    /// What is left of the range behind the present leaf, if `is_last` is not set.
    start: Bytes,
    end: Bytes,
    is_last: bool,
    leaves: usize,
    /// With its memory, and the numbers of the pairs that are left.
    leaf: Option<(Leaf, Bytes, Range<usize>)>,
    /// Scans a range in the snapshot itself, and what has come of that.
    uncached: F,
    rest: Option<Pairs<'a>>,
}

impl<'a, F: Fn(KeyRange) -> Pairs<'a> + Send + 'a> CachedScan<'a, F> {
    /// What `uncached` gives for the range, which is not empty, in a snapshot of this generation.
    pub fn pairs(
        cache: &'a RowCache,
        tree: &'a fjall::Keyspace,
        generation: u64,
        range: KeyRange,
        reverse: bool,
        uncached: F,
    ) -> Pairs<'a> {
        match range {
            (Included(start), Excluded(end)) if index_of_range(&start, &end).is_some() => {
                Box::new(CachedScan {
                    cache,
                    tree,
                    generation,
                    reverse,
                    start,
                    end,
                    is_last: false,
                    leaves: 0,
                    leaf: None,
                    uncached,
                    rest: None,
                })
            }
            other => uncached(other),
        }
    }

    /// Sets `leaf` or `rest`.
    fn advance(&mut self) {
        if let Some((leaf, ..)) = self.leaf.take() {
            match self.reverse {
                true => self.end = Bytes::copy_from_slice(leaf.start()),
                false => self.start = Bytes::copy_from_slice(leaf.end()),
            }
        }
        let place = if self.reverse {
            Place::Below(&self.end)
        } else {
            Place::At(&self.start)
        };
        let tree = (self.leaves < FILLED_LEAVES).then_some(self.tree);
        self.leaves += 1;
        let index = self.cache.index_of(&self.start);
        let (cache, generation) = (self.cache, self.generation);
        match index.and_then(|index| cache.read_leaf(tree, index, place, generation, Leaf::clone)) {
            Some(leaf) => {
                self.is_last = if self.reverse {
                    leaf.start() <= &self.start[..]
                } else {
                    &self.end[..] <= leaf.end()
                };
                let pairs = leaf.within(&self.start, &self.end);
                let memory = leaf.shared();
                self.leaf = Some((leaf, memory, pairs));
            }
            None => {
                self.rest = Some((self.uncached)((
                    Included(self.start.clone()),
                    Excluded(self.end.clone()),
                )))
            }
        }
    }
}

impl<'a, F: Fn(KeyRange) -> Pairs<'a> + Send + 'a> Iterator for CachedScan<'a, F> {
    type Item = Result<(Bytes, Bytes)>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(rest) = &mut self.rest {
                return rest.next();
            }
            if let Some((leaf, memory, pairs)) = &mut self.leaf
                && let Some(at) = if self.reverse {
                    pairs.next_back()
                } else {
                    pairs.next()
                }
            {
                let (key, value) = leaf.pair(at);
                return Some(Ok((memory.slice_ref(key), memory.slice_ref(value))));
            }
            if self.is_last {
                return None;
            }
            self.advance();
        }
    }
}

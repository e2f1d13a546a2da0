//! Many keys that came in sorted batches, kept as they came.
//!
//! A *run* is a row of batches whose keys ascend, one batch behind the other. Batches of a bulk load
//! that follows the key make one run, however many they are; a batch that fits into no run begins a
//! new one, and there are never more than [`MOST_RUNS`]. So a lookup is a few binary searches, and a
//! key costs nothing beyond its place in its batch: no hash, no tree node. A clone shares all batches and the trees
//! that hold them.

use crate::kv::Key;
use imbl::OrdMap;
use std::ops::Bound;

/// Runs searched in every lookup. Loads whose order has nothing to do with the key do not profit
/// from batches; they go key by key instead.
const MOST_RUNS: usize = 8;

/// A batch: its keys ascend, all different, at least one.
pub(crate) trait Batch: Clone {
    fn keys(&self) -> &[Key];
}

impl Batch for std::sync::Arc<[Key]> {
    fn keys(&self) -> &[Key] {
        self
    }
}

/// Batches by their first keys. A clone shares all of it.
type Run<B> = OrdMap<Key, B>;

/// See the module.
#[derive(Clone, Debug)]
pub(crate) struct Runs<B> {
    runs: Vec<Run<B>>,
    len: usize,
}

impl<B> Default for Runs<B> {
    fn default() -> Self {
        Runs {
            runs: Vec::new(),
            len: 0,
        }
    }
}

impl<B: Batch> Runs<B> {
    /// Keys in all batches.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// Adds a batch whose keys are not here yet, or gives it back if there are too many runs.
    pub(crate) fn add(&mut self, batch: B) -> Result<(), B> {
        let (Some(first), Some(last)) = (batch.keys().first(), batch.keys().last()) else {
            return Ok(());
        };
        let place = self.runs.iter().position(|run| !meets(run, first, last));
        if place.is_none() && self.runs.len() >= MOST_RUNS {
            return Err(batch);
        }
        self.len += batch.keys().len();
        let place = place.unwrap_or_else(|| {
            self.runs.push(Run::default());
            self.runs.len() - 1
        });
        self.runs[place].insert(first.clone(), batch);
        Ok(())
    }

    /// Takes the batch out that begins with this key. `false`: there is none.
    pub(crate) fn remove(&mut self, first: &Key) -> bool {
        let mut runs = self.runs.iter().enumerate();
        let found = runs.find_map(|(number, run)| Some((number, run.get(first)?.keys().len())));
        let Some((number, keys)) = found else {
            return false;
        };
        self.len -= keys;
        self.runs[number].remove(first);
        if self.runs[number].is_empty() {
            self.runs.remove(number);
        }
        true
    }

    /// The batch that holds `key`, and the key's place in it.
    pub(crate) fn find(&self, key: &[u8]) -> Option<(&B, usize)> {
        self.runs.iter().find_map(|run| {
            let batch = upto(run, key)?;
            let place = batch.keys().binary_search_by(|other| other[..].cmp(key));
            Some((batch, place.ok()?))
        })
    }

    pub(crate) fn holds_any(&self, keys: &[Key]) -> bool {
        let (Some(first), Some(last)) = (keys.first(), keys.last()) else {
            return false;
        };
        self.runs.iter().any(|run| meets(run, first, last))
            && keys.iter().any(|key| self.find(key).is_some())
    }

    /// Of each run the batches that may have keys from `start` to before `end`, in key order.
    pub(crate) fn between<'a>(
        &'a self,
        start: &'a [u8],
        end: &'a [u8],
    ) -> impl Iterator<Item = impl DoubleEndedIterator<Item = &'a B> + 'a> + 'a {
        self.runs.iter().map(move |run| {
            let inside = (Bound::Excluded(start), Bound::Excluded(end));
            let inside = (start < end).then(|| run.range::<_, [u8]>(inside));
            let inside = inside.into_iter().flatten().map(|(_, batch)| batch);
            upto(run, start).into_iter().chain(inside)
        })
    }

    /// The batches of each run, in key order.
    pub(crate) fn runs(
        &self,
    ) -> impl ExactSizeIterator<Item = impl DoubleEndedIterator<Item = &B>> {
        self.runs.iter().map(|run| run.values())
    }
}

/// The last batch that begins at the key or before it.
fn upto<'a, B>(run: &'a Run<B>, key: &[u8]) -> Option<&'a B> {
    let before = (Bound::Unbounded, Bound::Included(key));
    let (_, batch) = run.range::<_, [u8]>(before).next_back()?;
    Some(batch)
}

/// Whether a batch reaches into the keys from `first` to `last`.
fn meets<B: Batch>(run: &Run<B>, first: &Key, last: &Key) -> bool {
    // Batches do not overlap, so the last one that begins in time also ends last.
    upto(run, last).is_some_and(|batch| batch.keys().last() >= Some(first))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;
    use std::sync::Arc;

    fn key(n: u16) -> Key {
        Key::copy_from_slice(&n.to_be_bytes())
    }

    proptest! {
        #[test]
        fn finds_what_a_set_holds(
            batches in proptest::collection::vec(
                proptest::collection::btree_set(0..400u16, 1..20), 1..30),
            asked in proptest::collection::btree_set(0..400u16, 1..20),
        ) {
            let mut runs: Runs<Arc<[Key]>> = Runs::default();
            let mut set = BTreeSet::new();
            for batch in batches {
                let keys: Arc<[Key]> = batch.iter().map(|n| key(*n)).collect();
                let held = batch.iter().any(|n| set.contains(n));
                prop_assert_eq!(runs.holds_any(&keys), held);
                if !held && runs.add(keys).is_ok() {
                    set.extend(batch);
                }
            }
            prop_assert_eq!(runs.len(), set.len());
            prop_assert!(runs.runs().count() <= MOST_RUNS);
            for n in 0..400 {
                let found = runs.find(&key(n)).map(|(batch, place)| batch[place].clone());
                prop_assert_eq!(found, set.contains(&n).then(|| key(n)));
            }
            let keys: Vec<Key> = asked.iter().map(|n| key(*n)).collect();
            prop_assert_eq!(runs.holds_any(&keys), asked.iter().any(|n| set.contains(n)));
        }
    }

    #[test]
    fn batches_that_follow_each_other_are_one_run() {
        let mut runs: Runs<Arc<[Key]>> = Runs::default();
        for start in [0, 20, 40, 10, 30] {
            assert!(runs.add((start..start + 10).map(key).collect()).is_ok());
        }
        assert_eq!(runs.runs().count(), 1);
    }
}

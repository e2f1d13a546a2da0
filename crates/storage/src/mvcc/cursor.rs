//! Rows as they were at one timestamp, read from leaves without copies.
//!
//! A cursor keeps its last leaf, so a key near the one before costs a search in that alone. It answers only what leaves tell: for a
//! version in `history`, or one that cannot be decoded, its caller reads in the usual way.

use super::scan::resume_after;
use super::{Present, present_value};
use crate::leaf::{Leaf, Place, index_of_range};
use bytes::Bytes;
use std::ops::Range;
use types::Timestamp;
use types::key::INDEX_PREFIX_LEN;

/// Of one visit: a scan of a whole table must not displace what is read often.
const MAX_LEAVES: usize = 3;
/// After so many deleted rows at its beginning a visit is given up: a scan learns where they end, for the next one.
const MAX_DELETED: usize = 8;

/// Where a cursor gets its leaves.
pub trait LeafSource {
    /// As [`crate::Engine::leaf`]. It holds all commits up to the cursor's timestamp.
    fn leaf(&self, index: &[u8], place: Place<'_>) -> Option<Leaf>;
}

/// See the module.
pub struct Cursor {
    at: Timestamp,
    leaf: Option<Leaf>,
}

impl Cursor {
    pub fn new(at: Timestamp) -> Cursor {
        Cursor { at, leaf: None }
    }

    /// The key's value, if it has one. `None`: not known.
    pub fn get(&mut self, source: &dyn LeafSource, key: &[u8]) -> Option<Option<&[u8]>> {
        let at = self.at;
        let leaf = self.move_to(source, key.get(..INDEX_PREFIX_LEN)?, Place::At(key))?;
        match leaf.get(key).map(|raw| present_value(key, raw, at)) {
            Some(Ok(Present::Value(value))) => Some(Some(value)),
            Some(Ok(Present::Deleted)) | None => Some(None),
            Some(Ok(Present::Newer) | Err(_)) => None,
        }
    }

    /// Shows the first rows of a range, or its last ones backwards, until `show` says `false`. Returns what is still to be read.
    pub fn visit(
        &mut self,
        source: &dyn LeafSource,
        (start, end): (&[u8], &[u8]),
        reverse: bool,
        mut show: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Option<Range<Bytes>> {
        let rest = |border: Option<Bytes>| {
            let copy = Bytes::copy_from_slice;
            let rest = match border {
                Some(border) if reverse => copy(start)..border,
                Some(border) => border..copy(end),
                None => copy(start)..copy(end),
            };
            (!rest.is_empty()).then_some(rest)
        };
        let Some(index) = index_of_range(start, end).filter(|_| start < end) else {
            return rest(None);
        };
        let (at, mut border, mut deleted, mut has_shown) = (self.at, None::<Bytes>, 0, false);
        for _ in 0..MAX_LEAVES {
            let (from, to, place) = match border.as_deref() {
                Some(border) if reverse => (start, border, Place::Below(border)),
                Some(border) => (border, end, Place::At(border)),
                None if reverse => (start, end, Place::Below(end)),
                None => (start, end, Place::At(start)),
            };
            let Some(leaf) = self.move_to(source, index, place) else {
                break;
            };
            let mut pairs = leaf.within(from, to);
            while let Some(next) = if reverse {
                pairs.next_back()
            } else {
                pairs.next()
            } {
                let (key, raw) = leaf.pair(next);
                match present_value(key, raw, at) {
                    Ok(Present::Value(value)) if show(key, value) => has_shown = true,
                    Ok(Present::Value(_)) => return None,
                    Ok(Present::Deleted) if has_shown || deleted < MAX_DELETED => deleted += 1,
                    // What is left includes this key.
                    _ => {
                        let key = Bytes::copy_from_slice(key);
                        return rest(has_shown.then(|| resume_after(&key, !reverse)));
                    }
                }
            }
            border = Some(Bytes::copy_from_slice(match reverse {
                true => Some(leaf.start()).filter(|it| start < *it)?,
                false => Some(leaf.end()).filter(|it| *it < end)?,
            }));
        }
        rest(border.filter(|_| has_shown))
    }

    fn move_to(
        &mut self,
        source: &dyn LeafSource,
        index: &[u8],
        place: Place<'_>,
    ) -> Option<&Leaf> {
        if !self.leaf.as_ref().is_some_and(|leaf| leaf.has(place)) {
            self.leaf = source.leaf(index, place);
        }
        self.leaf.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Engine, FjallEngine, FjallOptions, SimDisk, WriteBatch, mvcc};
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;

    impl LeafSource for &dyn Engine {
        fn leaf(&self, index: &[u8], place: Place<'_>) -> Option<Leaf> {
            Engine::leaf(*self, index, place)
        }
    }

    const KEYS: u16 = 500;

    fn key(number: u16) -> Bytes {
        [&types::key::index_prefix(100, 1)[..], &number.to_be_bytes()]
            .concat()
            .into()
    }

    fn scan(
        engine: &dyn Engine,
        range: Range<Bytes>,
        at: Timestamp,
        reverse: bool,
    ) -> Vec<(Vec<u8>, Vec<u8>)> {
        let snapshot = engine.snapshot();
        let rows = mvcc::Rows::new(&*snapshot, &range.start, &range.end, at, reverse);
        rows.map(Result::unwrap)
            .map(|(key, value, _)| (key.into(), value.into()))
            .collect()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(16))]

        #[test]
        fn what_is_shown_and_what_is_left_are_the_rows_of_a_scan(
            commits in vec(btree_map(0..KEYS, any::<bool>(), 1..400), 1..6),
            reads in vec((0..KEYS, 0..300u16, any::<bool>()), 30),
        ) {
            let folder = tempfile::tempdir().unwrap();
            let real = FjallEngine::open(folder.path(), FjallOptions::default()).unwrap();
            for engine in [&real as &dyn Engine, &SimDisk::default()] {
                let mut known = 0;
                for (turn, commit) in (1u8..).zip(&commits) {
                    let write = |(number, stays): (&u16, &bool)| (key(*number), stays.then(|| vec![turn].into()));
                    let (mut batch, now) = (WriteBatch::default(), Timestamp(turn.into()));
                    mvcc::apply(engine, &mut batch, &Vec::from_iter(commit.iter().map(write)), now).unwrap();
                    engine.write(batch).unwrap();
                    for at in [now, now.prev()] {
                        let mut cursor = Cursor::new(at);
                        for &(first, length, reverse) in &reads {
                            let (start, end, mut rows) = (key(first), key(first + length), Vec::new());
                            if let Some(value) = cursor.get(&engine, &start) {
                                let expected = mvcc::get(engine, &start, at).unwrap();
                                prop_assert_eq!(value, expected.as_ref().map(|(value, _)| &value[..]));
                                known += 1;
                            }
                            let rest = cursor.visit(&engine, (&start, &end), reverse, |key, value| {
                                rows.push((key.to_vec(), value.to_vec()));
                                true
                            });
                            rows.extend(rest.into_iter().flat_map(|rest| scan(engine, rest, at, reverse)));
                            prop_assert_eq!(rows, scan(engine, start..end, at, reverse));
                        }
                    }
                }
                prop_assert!(known > 0);
            }
        }
    }
}

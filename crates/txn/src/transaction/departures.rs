//! Where the rows are now that an open cursor has read.
//!
//! A row is known by its key, which the transaction may change, or give to another row. So while a cursor is open, each row that
//! leaves its key is noted with a number, and with the key that it goes to. A row is followed from one such *departure* to the next.

use super::Transaction;
use crate::kv::{Key, Span, Value};
use std::ops::Range;
use std::sync::{Arc, Weak};
use types::Result;

/// Departures that are read at a time. Nearly always the first one counts.
const PAGE: usize = 8;

/// The moment at which a cursor was opened. Departures are noted while there is one.
pub struct RowWatch {
    since: u64,
    _alive: Arc<()>,
}

#[derive(Default)]
pub(super) struct Departures {
    watches: Weak<()>,
    /// The number of the next one.
    pub(super) next: u64,
    /// The new keys, or none, by the old ones with the number behind them.
    notes: Option<Box<Transaction>>,
    /// The numbers of those that were rolled back, ascending.
    undone: Vec<Range<u64>>,
}

impl Departures {
    /// Takes back those from this number on.
    pub(super) fn undo_from(&mut self, number: u64) {
        if number < self.next {
            let earlier = self.undone.partition_point(|it| it.start < number);
            self.undone.truncate(earlier);
            self.undone.push(number..self.next);
        }
    }

    fn is_undone(&self, number: u64) -> bool {
        let at = self.undone.partition_point(|it| it.end <= number);
        self.undone.get(at).is_some_and(|it| it.contains(&number))
    }

    /// The first one from `key` since a number: its own number, and the new key.
    fn first(&self, key: &[u8], mut since: u64) -> Result<Option<(u64, Value)>> {
        while let Some(notes) = &self.notes {
            let span = Span {
                start: numbered(key, since),
                end: numbered(key, u64::MAX),
            };
            let (page, more) = notes.buffer.writes().page(&span, false, PAGE, usize::MAX)?;
            for (noted, to) in page {
                let number = noted[key.len()..].try_into();
                let number = u64::from_be_bytes(number.expect("no row's key begins with another"));
                if !self.is_undone(number) {
                    return Ok(Some((number, to.unwrap_or_default())));
                }
                since = number + 1;
            }
            if more.is_none() {
                break;
            }
        }
        Ok(None)
    }
}

impl Transaction {
    /// For [`Transaction::follow_row`].
    pub fn watch_rows(&mut self) -> RowWatch {
        let departures = &mut self.departures;
        let alive = departures.watches.upgrade().unwrap_or_else(|| {
            (departures.notes, departures.undone) = (None, Vec::new());
            Arc::new(())
        });
        departures.watches = Arc::downgrade(&alive);
        RowWatch {
            since: departures.next,
            _alive: alive,
        }
    }

    /// [`Transaction::delete`] of a table's row. `to`: it gets that key instead.
    pub fn delete_row(&mut self, key: &Key, to: Option<&Key>) -> Result<()> {
        if self.departures.watches.strong_count() > 0 {
            let mut notes = (self.departures.notes.take()).unwrap_or_else(|| self.for_notes());
            let to = to.map_or_else(Value::new, |it| Value::copy_from_slice(it));
            let noted = notes.put(numbered(key, self.departures.next), to);
            self.departures.notes = Some(notes);
            self.departures.next += 1;
            noted?;
        }
        self.delete(key.clone())
    }

    /// The key of the row that had `key` when the watch began. `None`: this transaction has deleted it.
    pub fn follow_row(&self, watch: &RowWatch, mut key: Key) -> Result<Option<Key>> {
        let mut since = watch.since;
        while let Some((number, to)) = self.departures.first(&key, since)? {
            if to.is_empty() {
                return Ok(None);
            }
            (key, since) = (to, number + 1);
        }
        Ok(Some(key))
    }
}

fn numbered(key: &[u8], number: u64) -> Key {
    [key, &number.to_be_bytes()].concat().into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::Isolation;
    use crate::testing::{MapShards, still_env};
    use crate::{Coordinator, Limits};
    use proptest::prelude::*;
    use types::env::{MemoryFile, Scratch};

    const ROWS: u8 = 6;

    fn key(place: u8) -> Key {
        [&types::key::index_prefix(5000, 1)[..], &[place; 100]]
            .concat()
            .into()
    }

    proptest! {
        #[test]
        fn rows_are_followed_through_moves_deletions_and_rollbacks(
            steps in proptest::collection::vec((0..12u8, 0..ROWS + 3, 0..ROWS + 3), 0..300),
        ) {
            // So small that the notes spill.
            let limits = Limits { transaction_bytes: 64 << 10, ..Limits::default() };
            let scratch: Scratch = Arc::new(|| Ok(Box::new(MemoryFile::default())));
            let (shards, env) = (Arc::new(MapShards::default()), still_env(0, 7));
            let coordinator = Coordinator::with_scratch(shards, env, limits, Some(scratch));
            let mut txn = coordinator.begin(Isolation::ReadCommitted, false);
            let watch = txn.watch_rows();
            let (mut places, mut savepoints) = (Vec::from_iter((0..ROWS).map(Some)), Vec::new());
            for (kind, from, to) in steps {
                match kind {
                    0 if savepoints.len() < 4 => savepoints.push((txn.savepoint(), places.clone())),
                    1 | 2 if !savepoints.is_empty() => {
                        savepoints.truncate(1 + usize::from(from) % savepoints.len());
                        let (savepoint, before) = savepoints.last().unwrap();
                        txn.rollback_to(*savepoint).unwrap();
                        places.clone_from(before);
                    }
                    // A place that no watched row has may have a newer one.
                    _ if !places.contains(&Some(to)) => {
                        let to = Some(to).filter(|_| kind > 3);
                        txn.delete_row(&key(from), to.map(key).as_ref()).unwrap();
                        places.iter_mut().filter(|it| **it == Some(from)).for_each(|it| *it = to);
                    }
                    _ => {}
                }
            }
            for (row, place) in (0..ROWS).zip(places) {
                prop_assert_eq!(txn.follow_row(&watch, key(row)).unwrap(), place.map(key));
            }
        }
    }
}

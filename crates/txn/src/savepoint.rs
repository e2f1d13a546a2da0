//! The write buffer of a transaction, with an undo log for savepoints.
//!
//! A spill ends a *period*: what the buffer has in memory goes to disk. A period in which a savepoint was set stays in memory,
//! too, until that savepoint is released: to roll back is to return to that period, and to undo the rest there.

use crate::fresh::FreshRows;
use crate::kv::{Key, Value};
use crate::overlay::Overlay;
use crate::spill::Spilled;
use std::sync::Arc;
use types::env::Scratch;
use types::{Result, long_work};

/// Names a savepoint of one transaction. Never given twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SavepointId(u64);

/// Memory of a buffered write beside its key and value: a tree's node, an entry and two headers.
const WRITE_OVERHEAD_BYTES: usize = 144;
/// The same of one in a batch of new rows: two headers here, one in the lock table.
const FRESH_OVERHEAD_BYTES: usize = 72;

/// The lengths of the transaction's own logs when a savepoint was set.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Counts {
    pub(crate) locks: usize,
    pub(crate) departures: u64,
}

#[derive(Debug)]
struct Savepoint {
    id: SavepointId,
    /// Its place among those that are kept.
    period: usize,
    /// The period had written nothing yet.
    is_at_start: bool,
    /// Length of the undo log when it was set.
    undo: usize,
    counts: Counts,
    /// Locks that are taken after it need not be released by a rollback to it.
    may_keep_locks: bool,
}

/// What was buffered for a key before: nothing, or a value, or a deletion.
type Before = Option<Option<Value>>;

/// How something buffered is undone.
#[derive(Debug)]
enum Undo {
    Write(Key, Before),
    Fresh(FreshRows),
}

/// See the module.
#[derive(Debug, Default)]
struct Period {
    /// Shared with the views of running statements.
    writes: Overlay,
    /// Kept only while a savepoint needs it.
    undo: Vec<Undo>,
    /// Memory of both.
    bytes: usize,
}

/// Buffered writes, in key order. Knows sizes, not limits.
#[derive(Debug, Default)]
pub(crate) struct WriteBuffer {
    now: Period,
    /// Earlier periods that savepoints were set in.
    kept: Vec<Period>,
    savepoints: Vec<Savepoint>,
    next_savepoint: u64,
}

impl WriteBuffer {
    /// To read the writes of another buffer.
    pub(crate) fn of(writes: Overlay) -> WriteBuffer {
        let mut buffer = WriteBuffer::default();
        buffer.now.writes = writes;
        buffer
    }

    pub(crate) fn writes(&self) -> &Overlay {
        &self.now.writes
    }

    /// Memory of what was written since the last spill.
    pub(crate) fn bytes(&self) -> usize {
        self.now.bytes
    }

    /// Buffers a write, whose memory is [`cost`]. Returns how much of what was charged before is
    /// free again.
    pub(crate) fn put(&mut self, key: Key, value: Option<Value>) -> usize {
        let needs_undo = self.needs_undo();
        let now = &mut self.now;
        now.bytes += cost(&key, value.as_deref());
        let memory = Arc::make_mut(&mut now.writes.memory);
        if needs_undo {
            let before = memory.insert(key.clone(), value);
            now.undo.push(Undo::Write(key, before));
            return 0;
        }
        let bytes = key.len();
        let before = memory.insert(key, value);
        now.free(before.map_or(0, |value| bytes + value_cost(&value)))
    }

    /// Buffers new rows whose keys are not in memory yet. Their memory is [`fresh_cost`].
    pub(crate) fn put_fresh(&mut self, rows: FreshRows) {
        if self.needs_undo() {
            self.now.undo.push(Undo::Fresh(rows.clone()));
        }
        self.now.bytes += fresh_cost(&rows);
        Arc::make_mut(&mut self.now.writes.memory).add(rows);
    }

    /// Moves what is in memory to disk. Returns the memory that is free again, and that which is needed to find it there. After
    /// an error nothing has changed.
    pub(crate) fn spill(&mut self, scratch: &Scratch) -> Result<(usize, usize)> {
        let sorted = self.now.writes.memory.sorted();
        let spilled = match &self.now.writes.spilled {
            Some(earlier) => earlier.with(&sorted)?,
            None => Spilled::new(scratch)?.with(&sorted)?,
        };
        let taken = spilled.take_new_memory();
        let freed = match self.needs_undo() {
            true => 0,
            false => self.now.restart().bytes,
        };
        if self.savepoint_now().is_some() {
            self.kept.push(std::mem::take(&mut self.now));
        }
        self.now.writes.spilled = Some(Arc::new(spilled));
        Ok((freed, taken))
    }

    /// Whether a rollback to a savepoint would have to release the locks that are taken now.
    pub(crate) fn must_release_locks(&self) -> bool {
        self.savepoint_of_locks().is_some()
    }

    /// The last savepoint to which a rollback has to restore the locks.
    pub(crate) fn savepoint_of_locks(&self) -> Option<SavepointId> {
        let last = self.savepoints.iter().rfind(|it| !it.may_keep_locks);
        last.map(|it| it.id)
    }

    /// The last savepoint, if it was set in the present period.
    fn savepoint_now(&self) -> Option<&Savepoint> {
        self.savepoints
            .last()
            .filter(|last| last.period == self.kept.len())
    }

    fn needs_undo(&self) -> bool {
        self.savepoint_now().is_some_and(|last| !last.is_at_start)
    }

    pub(crate) fn savepoint(&mut self, counts: Counts, may_keep_locks: bool) -> SavepointId {
        let id = SavepointId(self.next_savepoint);
        self.next_savepoint += 1;
        self.savepoints.push(Savepoint {
            id,
            period: self.kept.len(),
            is_at_start: self.now.writes.memory.is_empty(),
            undo: self.now.undo.len(),
            counts,
            may_keep_locks,
        });
        id
    }

    /// Forgets the savepoint and those after it; what was done since stays. Returns the memory
    /// that is free again, or `None` if it is unknown.
    pub(crate) fn release(&mut self, id: SavepointId) -> Option<usize> {
        let at = self.savepoints.binary_search_by_key(&id, |s| s.id).ok()?;
        self.savepoints.truncate(at);
        let needed = self.savepoints.last().map_or(0, |last| last.period + 1);
        let mut freed = 0;
        if needed < self.kept.len() {
            freed += self
                .kept
                .drain(needed..)
                .map(Period::discard)
                .sum::<usize>();
        }
        if !self.needs_undo() {
            let replaced = std::mem::take(&mut self.now.undo).into_iter();
            let replaced = replaced.filter_map(|undo| match undo {
                Undo::Write(key, before) => Some(key.len() + value_cost(&before?)),
                Undo::Fresh(_) => None,
            });
            freed += self.now.free(replaced.sum());
        }
        Some(freed)
    }

    /// Undoes all writes since the savepoint, which stays set; those after it are forgotten.
    /// Returns its counts and the memory that is free again, or
    /// `None` if it is unknown.
    pub(crate) fn rollback_to(&mut self, id: SavepointId) -> Option<(Counts, usize)> {
        let at = self.savepoints.binary_search_by_key(&id, |s| s.id).ok()?;
        self.savepoints.truncate(at + 1);
        let savepoint = &self.savepoints[at];
        let mut freed = 0;
        for earlier in self.kept.drain(savepoint.period..).rev() {
            freed += std::mem::replace(&mut self.now, earlier).discard();
        }
        freed += match savepoint.is_at_start {
            true => self.now.restart().discard(),
            false => self.now.undo_from(savepoint.undo),
        };
        Some((savepoint.counts, freed))
    }

    /// Forgets everything, which is given to be dropped.
    pub(crate) fn clear(&mut self) -> WriteBuffer {
        let empty = WriteBuffer {
            next_savepoint: self.next_savepoint,
            ..WriteBuffer::default()
        };
        std::mem::replace(self, empty)
    }
}

impl Period {
    /// Returns `bytes`, or what was left of them.
    fn free(&mut self, bytes: usize) -> usize {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        bytes
    }

    /// Makes it what it was at its start, and returns what it is now.
    fn restart(&mut self) -> Period {
        let ended = std::mem::take(self);
        self.writes.spilled.clone_from(&ended.writes.spilled);
        ended
    }

    /// Returns its memory.
    fn discard(self) -> usize {
        let bytes = self.bytes;
        if bytes >= crate::budget::LARGE_BYTES || self.writes.spilled.is_some() {
            long_work::discard(self);
        }
        bytes
    }

    /// Returns the memory that is free again.
    fn undo_from(&mut self, length: usize) -> usize {
        let mut freed = 0;
        let writes = Arc::make_mut(&mut self.writes.memory);
        for undo in self.undo.drain(length..).rev() {
            let (key, before) = match undo {
                Undo::Write(key, before) => (key, before),
                Undo::Fresh(rows) => {
                    writes.take_back(&rows);
                    freed += fresh_cost(&rows);
                    continue;
                }
            };
            let bytes = key.len();
            let undone = match before {
                Some(value) => writes.insert(key, value),
                None => writes.remove(&key),
            };
            freed += undone.map_or(0, |value| bytes + value_cost(&value));
        }
        self.free(freed)
    }
}

/// Memory of a buffered write.
pub(crate) fn cost(key: &[u8], value: Option<&[u8]>) -> usize {
    key.len() + value.map_or(0, <[u8]>::len) + WRITE_OVERHEAD_BYTES
}

/// Memory of a batch of new rows, the locks of its keys included.
pub(crate) fn fresh_cost(rows: &FreshRows) -> usize {
    rows.bytes() + rows.keys().len() * FRESH_OVERHEAD_BYTES
}

fn value_cost(value: &Option<Value>) -> usize {
    cost(&[], value.as_deref())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::{Span, Write};
    use crate::read_set::successor;
    use proptest::prelude::*;
    use std::collections::BTreeMap;
    use types::env::MemoryFile;

    type Model = BTreeMap<Key, Option<Value>>;

    /// Of four indexes.
    fn key(n: u8) -> Key {
        [&types::key::index_prefix(5000, u16::from(n / 16))[..], &[n]]
            .concat()
            .into()
    }

    fn assert_same(writes: &Overlay, model: &Model, (from, to, limit): (u8, u8, usize)) {
        assert_eq!(writes.is_empty(), model.is_empty());
        for key in (0..64).map(key) {
            assert_eq!(writes.get(&key).unwrap().as_ref(), model.get(&key));
            assert_eq!(Ok(model.contains_key(&key)), writes.holds_any(&[key]));
        }
        let mut scan = writes.scan();
        let all = std::iter::from_fn(|| scan.next(Write::clone).unwrap());
        assert!(all.eq(model.clone()));
        let (mut scan, mut all) = (writes.scan(), Vec::new());
        let mut take = |key: &[u8], value: Option<&[u8]>| {
            all.push((Key::copy_from_slice(key), value.map(Value::copy_from_slice)));
        };
        while scan.next_some(&mut take).unwrap() {}
        assert!(all.into_iter().eq(model.clone()));
        for reverse in [false, true] {
            let mut span = Span {
                start: key(from),
                end: key(to),
            };
            let mut found = Vec::new();
            loop {
                let (page, last) = writes.page(&span, reverse, limit, 30).unwrap();
                assert!(page.len() <= limit && (page.is_empty() || writes.touches(&span)));
                found.extend(page);
                match last {
                    Some(last) if reverse => span.end = last,
                    Some(last) => span.start = successor(&last),
                    None => break,
                }
            }
            if reverse {
                found.reverse();
            }
            assert!(
                found
                    .iter()
                    .map(|(k, v)| (k, v))
                    .eq(model.range(key(from)..key(to)))
            );
        }
    }

    proptest! {
        #[test]
        fn spills_change_nothing_for_savepoints_and_views(
            steps in proptest::collection::vec((0..20u8, 0..64u8, any::<Option<u8>>()), 0..200),
            scan in (0..32u8, 32..65u8, 1..8usize),
        ) {
            let scratch: Scratch = Arc::new(|| Ok(Box::new(MemoryFile::default())));
            let (mut buffer, mut model, mut charged) = (WriteBuffer::default(), Model::new(), 0);
            let mut savepoints: Vec<(SavepointId, Model)> = Vec::new();
            let mut views = Vec::new();
            for (kind, n, value) in steps {
                let chosen = usize::from(n).checked_rem(savepoints.len());
                match (kind, chosen) {
                    (0 | 1, _) if buffer.bytes() > 0 => charged -= buffer.spill(&scratch).unwrap().0,
                    (2..=4, _) => savepoints.push((buffer.savepoint(Counts::default(), false), model.clone())),
                    (5, Some(at)) => {
                        charged -= buffer.release(savepoints[at].0).unwrap();
                        savepoints.truncate(at);
                    }
                    (6, Some(at)) => {
                        views.push((buffer.writes().clone(), model));
                        charged -= buffer.rollback_to(savepoints[at].0).unwrap().1;
                        savepoints.truncate(at + 1);
                        model = savepoints[at].1.clone();
                    }
                    _ => {
                        let value = value.map(|value| Value::from(vec![value]));
                        charged += cost(&key(n), value.as_deref());
                        charged -= buffer.put(key(n), value.clone());
                        model.insert(key(n), value);
                    }
                }
            }
            if let Some((first, _)) = savepoints.first() {
                charged -= buffer.release(*first).unwrap();
            }
            let in_memory = buffer.writes().memory.sorted();
            prop_assert_eq!(charged, in_memory.iter().map(|(k, v)| cost(k, v.as_deref())).sum::<usize>());
            views.push((buffer.writes().clone(), model));
            for (writes, model) in &views {
                assert_same(writes, model, scan);
            }
        }
    }
}

//! Rows that a node keeps, and hash tables of them.

use super::{Consumer, Execution, Flow, State};
use crate::direct::Scalar;
use crate::direct::implication::is_identical;
use crate::rows::plan::{Node, Output};
use crate::rows::value::Slot;
use rustc_hash::{FxHashMap, FxHasher};
use smallvec::SmallVec;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use types::{Datum, SqlType};

/// How many times its rows the loops of a lazy hash table read before it is made.
pub(super) const LAZY_PASSES: f64 = 2.0;

/// The numbers of rows by the [`hash_of`] their keys. Whether the keys are equal is still to be tested.
pub type HashIndex = FxHashMap<u64, SmallVec<[u32; 4]>>;

/// Rows of one width in one allocation.
pub struct Rows {
    width: usize,
    pub count: usize,
    values: Vec<Datum>,
    /// What counts for them, and the execution's sum that has it.
    pub bytes: usize,
    held: Option<Held>,
}

pub struct Table {
    pub rows: Rows,
    index: HashIndex,
    /// The values that it is [kept for](crate::rows::plan::Output::kept_for).
    pub outer_values: Vec<Datum>,
}

/// The bytes of an execution's rows. One thread uses it at a time.
#[derive(Clone, Default)]
pub struct Held(Arc<AtomicUsize>);

impl Held {
    pub fn get(&self) -> usize {
        self.0.load(Relaxed)
    }

    pub fn set(&self, bytes: usize) {
        self.0.store(bytes, Relaxed);
    }
}

impl Rows {
    pub fn new(width: usize) -> Rows {
        Rows {
            width,
            count: 0,
            values: Vec::new(),
            bytes: 0,
            held: None,
        }
    }

    pub fn push<'d>(&mut self, row: impl IntoIterator<Item = &'d Datum>) {
        self.values.extend(row.into_iter().cloned());
        self.count += 1;
    }

    pub fn get(&self, number: usize) -> &[Datum] {
        &self.values[number * self.width..][..self.width]
    }

    pub fn iter(&self) -> impl Iterator<Item = &[Datum]> {
        (0..self.count).map(|number| self.get(number))
    }
}

impl Drop for Rows {
    fn drop(&mut self) {
        if let Some(held) = &self.held {
            held.set(held.get() - self.bytes);
        }
    }
}

impl Table {
    pub fn new(width: usize) -> Table {
        Table {
            rows: Rows::new(width),
            index: HashIndex::default(),
            outer_values: Vec::new(),
        }
    }

    pub fn numbers(&self, hash: u64) -> impl Iterator<Item = usize> {
        self.index
            .get(&hash)
            .into_iter()
            .flatten()
            .map(|number| *number as usize)
    }

    /// The number of the row that is not distinct from these keys among the slots, or else their hash.
    #[inline]
    pub fn find(&self, keys: &[Slot], slots: &[Datum], types: &[SqlType]) -> Result<usize, u64> {
        let hash = hash_of(keys.iter().map(|key| &slots[*key]));
        let is_same = |number: &usize| are_same(keys, self.rows.get(*number), slots, types);
        self.numbers(hash).find(is_same).ok_or(hash)
    }

    /// The row that is added next has this hash.
    pub fn note_next(&mut self, hash: u64) {
        let number = self.rows.count as u32;
        self.index.entry(hash).or_default().push(number);
    }
}

impl Output {
    /// The present values of the slots that its result is [kept for](Output::kept_for).
    pub(super) fn outer_values(&self, slots: &[Datum]) -> Vec<Datum> {
        values_of(self.kept_for.as_deref().unwrap_or_default(), slots)
    }

    /// Whether a result that was made with these outer values still holds.
    pub(super) fn is_kept_for(&self, values: &[Datum], slots: &[Datum]) -> bool {
        have_values(self.kept_for.as_deref().unwrap_or_default(), values, slots)
    }
}

fn values_of(outer: &[Slot], slots: &[Datum]) -> Vec<Datum> {
    outer.iter().map(|slot| slots[*slot].clone()).collect()
}

fn have_values(outer: &[Slot], values: &[Datum], slots: &[Datum]) -> bool {
    (outer.iter().zip(values)).all(|(slot, value)| is_identical(&slots[*slot], value))
}

/// Whether these keys among the slots are not distinct from the values.
#[inline]
pub fn are_same(keys: &[Slot], values: &[Datum], slots: &[Datum], types: &[SqlType]) -> bool {
    let mut pairs = keys.iter().zip(values);
    pairs.all(|(key, value)| slots[*key].compare_typed(value, &types[*key]).is_eq())
}

/// The same for values that are equal as any type: blanks at the end do not count.
pub fn hash_of<'d>(values: impl IntoIterator<Item = &'d Datum>) -> u64 {
    let mut hasher = FxHasher::default();
    for value in values {
        match value {
            Datum::Text(text) => text.trim_end_matches(' ').hash(&mut hasher),
            Datum::Array(array) => hasher.write_u64(hash_of(&array.elements)),
            Datum::Record(record) => hasher.write_u64(hash_of(&record.values)),
            other => other.hash_into(&mut hasher),
        }
    }
    hasher.finish()
}

impl<'e> Execution<'e> {
    pub(super) fn keep(&mut self, rows: &mut Rows, slots: &[Slot]) -> Flow {
        rows.push(self.values(slots));
        self.hold_with(rows, self.bytes_of(slots))
    }

    /// Counts bytes for as long as these rows are there.
    pub(super) fn hold_with(&mut self, rows: &mut Rows, bytes: usize) -> Flow {
        rows.held.get_or_insert_with(|| self.held.clone());
        rows.bytes += bytes;
        self.hold(bytes)
    }

    fn add(&mut self, table: &mut Table, hash: u64, slots: &[Slot]) -> Flow {
        table.note_next(hash);
        self.keep(&mut table.rows, slots)
    }

    /// The number of the row that is not distinct from these slots, and whether it is new.
    pub(super) fn find_or_add(&mut self, table: &mut Table, slots: &[Slot]) -> Flow<(usize, bool)> {
        match table.find(slots, &self.slots, self.types) {
            Ok(number) => Ok((number, false)),
            Err(hash) => self
                .add(table, hash, slots)
                .map(|()| (table.rows.count - 1, true)),
        }
    }

    /// Whether the slot is not distinct from the value.
    pub(super) fn has(&self, slot: Slot, value: &Datum) -> bool {
        self.slots[slot]
            .compare_typed(value, &self.types[slot])
            .is_eq()
    }

    /// Whether a lazy hash table is not worth its making yet.
    pub(super) fn may_pass(&self, node: &Node, input: &Node) -> bool {
        let enough = LAZY_PASSES * input.estimate.rows;
        matches!(self.states[node.id], State::Counted(passed) if f64::from(passed) < enough)
    }

    /// One loop without that table. The conditions above pick its rows.
    pub(super) fn pass(&mut self, node: &Node, input: &Node, consumer: Consumer<'_, 'e>) -> Flow {
        let mut rows = 0u32;
        let flow = self.run(input, &mut |it| {
            rows = rows.saturating_add(1);
            consumer(it)
        });
        // To find nothing may have taken a whole scan.
        if flow.is_ok() {
            rows = rows.max(input.estimate.rows.ceil() as u32);
        }
        if let State::Counted(passed) = &mut self.states[node.id] {
            *passed = passed.saturating_add(rows);
        }
        flow
    }

    /// Of a hash table's input, with the present values of its outer slots. What was kept for others is dropped.
    pub(super) fn complete_passes(&mut self, node: &Node, outer: &[Slot]) -> u32 {
        match &self.states[node.id] {
            State::Table(table) if have_values(outer, &table.outer_values, &self.slots) => u32::MAX,
            State::Passes(values, passes) if have_values(outer, values, &self.slots) => *passes,
            _ => {
                self.states[node.id] = State::Passes(values_of(outer, &self.slots), 0);
                0
            }
        }
    }

    pub(super) fn probe(
        &mut self,
        node: &Node,
        (keys, probes, outer): (&[Scalar], &[Scalar], &[Slot]),
        input: &Node,
        consumer: Consumer<'_, 'e>,
    ) -> Flow {
        let table = match &self.states[node.id] {
            State::Table(table) => Arc::clone(table),
            _ => {
                let mut table = Table::new(node.slots.len());
                table.outer_values = values_of(outer, &self.slots);
                self.run(input, &mut |it| {
                    it.add(&mut table, it.hash(keys)?, &node.slots)
                })?;
                let table = Arc::new(table);
                self.states[node.id] = State::Table(Arc::clone(&table));
                table
            }
        };
        // A probe may fail, and a loop over no rows would not compute it.
        if table.rows.count == 0 {
            return Ok(());
        }
        for number in table.numbers(self.hash(probes)?) {
            self.restore(&node.slots, table.rows.get(number))?;
            consumer(self)?;
        }
        Ok(())
    }

    fn hash(&self, keys: &[Scalar]) -> Flow<u64> {
        keys.iter().try_fold(0u64, |hash, key| {
            Ok(hash.rotate_left(7)
                ^ hash_of([&*key.eval_ref(&self.slots, &self.slots, self.ctx)?]))
        })
    }
}

//! Sorting. Rows that sort alike stay in the order in which they came.

use super::kept::Rows;
use super::{Consumer, Execution, Flow};
use crate::rows::plan::{Node, Order};
use crate::rows::value::Slot;
use smallvec::SmallVec;
use std::cmp::Ordering;
use types::{Datum, Row, SqlType};

/// Under a limit, rows beyond it are dropped when they are as many again, and so many at least.
const SPARE_ROWS: usize = 64;

/// From so many rows on, the start of a sort key costs less than the comparisons that it spares.
const MANY_TEXTS: usize = 256;
/// Unless texts are longer than this: the library makes only whole keys.
const LONG_TEXT_BYTES: usize = 256;

/// An order of kept rows: each key with its place in them.
pub struct Keys<'t>(SmallVec<[(usize, Order, &'t SqlType); 4]>);

impl Keys<'_> {
    /// The last key and its place.
    pub fn last(&self) -> (usize, Order) {
        let (place, order, _) = self.0.last().expect("a frame by values has a key");
        (*place, *order)
    }

    pub fn compare(&self, a: &[Datum], b: &[Datum]) -> Ordering {
        self.compare_by(|at, _| &a[at], b)
    }

    pub fn compare_by<'d>(
        &self,
        value: impl Fn(usize, Slot) -> &'d Datum,
        other: &[Datum],
    ) -> Ordering {
        for (at, key, sql_type) in &self.0 {
            let (a, b) = (value(*at, key.slot), &other[*at]);
            // NULL compares above all values.
            let ordering = key.texts.compare(a, b, sql_type);
            if ordering.is_ne() {
                let is_reversed = if a.is_null() || b.is_null() {
                    key.nulls_first
                } else {
                    !key.ascending
                };
                return if is_reversed {
                    ordering.reverse()
                } else {
                    ordering
                };
            }
        }
        Ordering::Equal
    }

    pub fn sorted<'r>(&self, rows: &'r Rows) -> Vec<&'r [Datum]> {
        if let Some(sorted) = self.sorted_by_text(rows) {
            return sorted;
        }
        let mut sorted: Vec<&[Datum]> = rows.iter().collect();
        sorted.sort_by(|a, b| self.compare(a, b));
        sorted
    }

    /// If the first key is a text with a collation, the start of its sort key decides most comparisons.
    fn sorted_by_text<'r>(&self, rows: &'r Rows) -> Option<Vec<&'r [Datum]>> {
        let (at, key, sql_type) = self.0.first().filter(|_| rows.count >= MANY_TEXTS)?;
        let collation = key.texts.collation_of(sql_type)?;
        if !matches!(sql_type.uncollated(), SqlType::Text | SqlType::Varchar(_)) {
            return None;
        }
        let start = |value: &Datum| {
            Some(match value {
                Datum::Null if key.nulls_first => 0,
                Datum::Null => u64::MAX,
                text if text.as_str()?.len() > LONG_TEXT_BYTES => return None,
                text if key.ascending => collation.abbreviated(text.as_str()?.as_bytes()),
                text => !collation.abbreviated(text.as_str()?.as_bytes()),
            })
        };
        let starts = rows.iter().map(|row| Some((start(&row[*at])?, row)));
        let mut sorted: Vec<_> = starts.collect::<Option<_>>()?;
        sorted.sort_by(|a, b| a.0.cmp(&b.0).then_with(|| self.compare(a.1, b.1)));
        Some(sorted.into_iter().map(|(_, row)| row).collect())
    }
}

/// Where a slot is in rows that were kept of `slots`.
pub fn place(slots: &[Slot], slot: Slot) -> usize {
    slots
        .iter()
        .position(|it| *it == slot)
        .expect("a step keeps what it reads")
}

impl<'e> Execution<'e> {
    pub(super) fn keys(&self, slots: &[Slot], order: &[Order]) -> Keys<'e> {
        Keys(
            order
                .iter()
                .map(|key| (place(slots, key.slot), *key, &self.types[key.slot]))
                .collect(),
        )
    }

    /// `wanted`: how many of the first rows may be taken.
    pub(super) fn sort(
        &mut self,
        slots: &[Slot],
        order: &[Order],
        wanted: usize,
        presorted: usize,
        input: &Node,
        consumer: Consumer<'_, 'e>,
    ) -> Flow {
        let keys = self.keys(slots, order);
        let mut give = |it: &mut Self, rows: Rows| {
            keys.sorted(&rows).into_iter().try_for_each(|row| {
                it.restore(slots, row)?;
                consumer(it)
            })
        };
        // The first `wanted` rows are sorted, and the best of all up to some time.
        let (mut rows, mut is_cut) = (Rows::new(slots.len()), false);
        self.run(input, &mut |it| {
            let mut first = keys.0[..presorted].iter();
            if rows.count > 0 && first.any(|(at, key, _)| !it.has(key.slot, &rows.get(0)[*at])) {
                is_cut = false;
                it.aside(slots, &mut |it| {
                    give(it, std::mem::replace(&mut rows, Rows::new(slots.len())))
                })?;
            }
            if is_cut
                && keys
                    .compare_by(|_, slot| &it.slots[slot], rows.get(wanted - 1))
                    .is_ge()
            {
                return Ok(());
            }
            it.keep(&mut rows, slots)?;
            if wanted > 0 && rows.count >= wanted.saturating_add(wanted.max(SPARE_ROWS)) {
                let mut best = Rows::new(slots.len());
                keys.sorted(&rows)[..wanted]
                    .iter()
                    .for_each(|row| best.push(*row));
                let bytes = rows.bytes / rows.count * wanted;
                (rows, is_cut) = (best, true);
                it.hold_with(&mut rows, bytes)?;
            }
            Ok(())
        })?;
        give(self, rows)
    }

    /// Gives out earlier rows while the input is at a later one, whose slots it may read again.
    pub(super) fn aside(&mut self, slots: &[Slot], work: Consumer<'_, 'e>) -> Flow {
        let present: Row = self.values(slots).cloned().collect();
        work(self)?;
        self.restore(slots, &present)
    }
}

//! Grouping. Groups come in the order of their first rows.

use super::kept::{Rows, Table};
use super::sort::place;
use super::{Consumer, Execution, Flow};
use crate::functions::aggregates::Accumulator;
use crate::rows::cost;
use crate::rows::plan::{Aggregate, GroupingSets, Node, Order};
use crate::rows::value::Slot;
use types::{Datum, Row, SqlType};

/// What one aggregate keeps of one group.
enum Partial {
    Running(Accumulator),
    /// For DISTINCT and ORDER BY: the slots of the arguments and then of the keys, and rows of those.
    Collected(Vec<Slot>, Rows),
}

struct Groups {
    keys: Table,
    /// Group after group.
    partials: Vec<Partial>,
}

impl<'e> Execution<'e> {
    pub(super) fn group(
        &mut self,
        keys: &[Slot],
        aggregates: &[Aggregate],
        sorted_by: Option<Slot>,
        input: &Node,
        consumer: Consumer<'_, 'e>,
    ) -> Flow {
        let mut groups = Groups::new(keys, aggregates);
        self.run(input, &mut |it| {
            let known = &groups.keys.rows;
            if sorted_by.is_some_and(|slot| {
                known.count > 0 && !it.has(slot, &known.get(0)[place(keys, slot)])
            }) {
                it.aside(keys, &mut |it| {
                    let done = std::mem::replace(&mut groups, Groups::new(keys, aggregates));
                    it.give(&done, keys, aggregates, consumer)
                })?;
            }
            let first = it.group_of(&mut groups, keys, aggregates)?;
            for (aggregate, partial) in aggregates.iter().zip(&mut groups.partials[first..]) {
                if it.takes_row(aggregate)? {
                    it.accumulate(aggregate, partial, &mut groups.keys.rows)?;
                }
            }
            Ok(())
        })?;
        self.give(&groups, keys, aggregates, consumer)
    }

    /// One set's groups after the other's.
    pub(super) fn grouping_sets(
        &mut self,
        all: &GroupingSets,
        input: &Node,
        consumer: Consumer<'_, 'e>,
    ) -> Flow {
        let aggregates = &all.aggregates[..];
        let slots_of = |set: &Vec<usize>| set.iter().map(|at| all.keys[*at]).unzip();
        let (keys, shown): (Vec<Vec<Slot>>, Vec<Vec<Slot>>) = all.sets.iter().map(slots_of).unzip();
        let mut sets = Vec::from_iter(keys.iter().map(|keys| Groups::new(keys, aggregates)));
        let mut takers = Vec::new();
        self.run(input, &mut |it| {
            takers.clear();
            for (at, aggregate) in aggregates.iter().enumerate() {
                takers.extend(it.takes_row(aggregate)?.then_some(at));
            }
            for (groups, keys) in sets.iter_mut().zip(&keys) {
                it.spend(cost::KEEP)?;
                let first = it.group_of(groups, keys, aggregates)?;
                for at in &takers {
                    it.accumulate(
                        &aggregates[*at],
                        &mut groups.partials[first + at],
                        &mut groups.keys.rows,
                    )?;
                }
            }
            Ok(())
        })?;
        for ((groups, shown), set) in sets.iter().zip(&shown).zip(&all.sets) {
            for (_, slot) in &all.keys {
                self.slots[*slot] = Datum::Null;
            }
            for (slot, places) in &all.masks {
                let with_bit = |mask: i32, at| mask << 1 | i32::from(!set.contains(at));
                self.slots[*slot] = Datum::Int4(places.iter().fold(0, with_bit));
            }
            self.give(groups, shown, aggregates, consumer)?;
        }
        Ok(())
    }

    /// The place of the first partial result of the present row's group.
    #[inline]
    fn group_of(
        &mut self,
        groups: &mut Groups,
        keys: &[Slot],
        aggregates: &[Aggregate],
    ) -> Flow<usize> {
        if keys.is_empty() {
            return Ok(0);
        }
        let (number, is_new) = self.find_or_add(&mut groups.keys, keys)?;
        if is_new {
            groups.partials.extend(aggregates.iter().map(Partial::new));
            self.hold_with(
                &mut groups.keys.rows,
                aggregates.len() * size_of::<Partial>(),
            )?;
        }
        Ok(number * aggregates.len())
    }

    fn give(
        &mut self,
        groups: &Groups,
        keys: &[Slot],
        aggregates: &[Aggregate],
        consumer: Consumer<'_, 'e>,
    ) -> Flow {
        for (number, row) in groups.keys.rows.iter().enumerate() {
            self.restore(keys, row)?;
            let partials = &groups.partials[number * aggregates.len()..];
            for (aggregate, partial) in aggregates.iter().zip(partials) {
                self.slots[aggregate.slot] = self.result(aggregate, partial)?;
            }
            consumer(self)?;
        }
        Ok(())
    }

    /// Whether the present row passes the filter. If so, the arguments are computed.
    #[inline]
    fn takes_row(&mut self, aggregate: &Aggregate) -> Flow<bool> {
        if let Some(filter) = &aggregate.filter
            && self.evaluate(filter)? != Datum::Bool(true)
        {
            return Ok(false);
        }
        self.compute(&aggregate.inputs).map(|()| true)
    }

    /// What it keeps counts with the `groups`.
    fn accumulate(
        &mut self,
        aggregate: &Aggregate,
        partial: &mut Partial,
        groups: &mut Rows,
    ) -> Flow {
        let (function, arguments) = (&aggregate.function, &aggregate.arguments[..]);
        match (partial, arguments) {
            (Partial::Collected(slots, rows), _) => self.keep(rows, slots)?,
            (Partial::Running(state), [slot]) => {
                function.add(state, std::slice::from_ref(&self.slots[*slot]))?
            }
            (Partial::Running(state), _) => {
                function.add(state, &self.values(arguments).cloned().collect::<Row>())?
            }
        }
        if function.keeps_rows() {
            self.hold_with(groups, self.bytes_of(arguments))
        } else {
            Ok(())
        }
    }

    fn result(&self, aggregate: &Aggregate, partial: &Partial) -> Flow<Datum> {
        let function = &aggregate.function;
        let (slots, rows) = match partial {
            Partial::Running(state) => return Ok(function.finish(state)?),
            Partial::Collected(slots, rows) => (slots, rows),
        };
        // Under DISTINCT the keys are among the arguments.
        let distinct = aggregate
            .arguments
            .iter()
            .filter(|slot| aggregate.is_distinct && self.types[**slot] != SqlType::Json)
            .map(|slot| Order::ascending(*slot));
        let keys = self.keys(
            slots,
            &aggregate
                .order
                .iter()
                .copied()
                .chain(distinct)
                .collect::<Vec<_>>(),
        );
        let mut sorted = keys.sorted(rows);
        sorted.dedup_by(|a, b| aggregate.is_distinct && keys.compare(a, b).is_eq());
        let mut state = function.start();
        sorted
            .into_iter()
            .try_for_each(|row| function.add(&mut state, &row[..aggregate.arguments.len()]))?;
        Ok(function.finish(&state)?)
    }
}

impl Groups {
    /// Without keys there is one group, even of no rows.
    fn new(keys: &[Slot], aggregates: &[Aggregate]) -> Groups {
        let mut groups = Groups {
            keys: Table::new(keys.len()),
            partials: Vec::new(),
        };
        if keys.is_empty() {
            groups.keys.rows.push([]);
            groups.partials.extend(aggregates.iter().map(Partial::new));
        }
        groups
    }
}

impl Partial {
    fn new(aggregate: &Aggregate) -> Partial {
        if aggregate.order.is_empty() && !aggregate.is_distinct {
            return Partial::Running(aggregate.function.start());
        }
        let slots: Vec<Slot> = aggregate
            .arguments
            .iter()
            .copied()
            .chain(aggregate.order.iter().map(|key| key.slot))
            .collect();
        let rows = Rows::new(slots.len());
        Partial::Collected(slots, rows)
    }
}

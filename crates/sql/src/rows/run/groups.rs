//! Grouping. Groups come in the order of their first rows.

use super::kept::{Rows, Table};
use super::sort::place;
use super::{Consumer, Execution, Flow};
use crate::functions::aggregates::Accumulator;
use crate::rows::plan::{Aggregate, Node, Order};
use crate::rows::value::Slot;
use types::{Datum, Row};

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
        let none = || Groups {
            keys: Table::new(keys.len()),
            partials: Vec::new(),
        };
        let mut give = |it: &mut Self, groups: Groups| {
            for (number, row) in groups.keys.rows.iter().enumerate() {
                it.restore(keys, row)?;
                for (aggregate, partial) in aggregates
                    .iter()
                    .zip(&groups.partials[number * aggregates.len()..])
                {
                    it.slots[aggregate.slot] = it.result(aggregate, partial)?;
                }
                consumer(it)?;
            }
            Ok(())
        };
        let mut groups = none();
        if keys.is_empty() {
            groups.keys.rows.push([]);
            groups.partials.extend(aggregates.iter().map(Partial::new));
        }
        self.run(input, &mut |it| {
            let known = &groups.keys.rows;
            if sorted_by.is_some_and(|slot| {
                known.count > 0 && !it.has(slot, &known.get(0)[place(keys, slot)])
            }) {
                it.aside(keys, &mut |it| {
                    give(it, std::mem::replace(&mut groups, none()))
                })?;
            }
            let (number, is_new) = if keys.is_empty() {
                (0, false)
            } else {
                it.find_or_add(&mut groups.keys, keys)?
            };
            if is_new {
                groups.partials.extend(aggregates.iter().map(Partial::new));
                it.hold_with(
                    &mut groups.keys.rows,
                    aggregates.len() * size_of::<Partial>(),
                )?;
            }
            let partials = &mut groups.partials[number * aggregates.len()..];
            aggregates
                .iter()
                .zip(partials)
                .try_for_each(|(aggregate, partial)| {
                    it.accumulate(aggregate, partial, &mut groups.keys.rows)
                })
        })?;
        give(self, groups)
    }

    /// What it keeps counts with the `groups`.
    fn accumulate(
        &mut self,
        aggregate: &Aggregate,
        partial: &mut Partial,
        groups: &mut Rows,
    ) -> Flow {
        if let Some(filter) = &aggregate.filter
            && self.evaluate(filter)? != Datum::Bool(true)
        {
            return Ok(());
        }
        self.compute(&aggregate.inputs)?;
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
            .filter(|_| aggregate.is_distinct)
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

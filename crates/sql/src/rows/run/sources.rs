//! Rows that come from no stored table.

use super::kept::{Rows, Table};
use super::{Consumer, Execution, Flow, State, Stop};
use crate::context::StatementContext;
use crate::direct::Scalar;
use crate::direct::access::List;
use crate::query::common_rows::{Begun, Key, Whole};
use crate::query::from_functions::is_ordinality;
use crate::query::series::{self, Series};
use crate::rows::cost;
use crate::rows::plan::{Node, Output, Source};
use crate::rows::value::{Slot, Value};
use rustc_hash::FxHashMap;
use std::sync::Arc;
use types::{Array, Datum, Error, Result, Row};

/// Beyond so many elements it counts that DataFusion would copy the value which they come from for each, if that is read again.
const MANY_ELEMENTS: usize = 64;

pub(super) enum Set {
    Null,
    Array(Arc<Array>),
    Series(Box<Series>),
    /// The numbers of the rows that the sets before it have.
    Ordinals,
}

impl<'e> Execution<'e> {
    pub(super) fn source(&mut self, source: &Source, consumer: Consumer<'_, 'e>) -> Flow {
        let mut give = |it: &mut Self, columns: &[Slot], row: &[Datum]| {
            it.restore(columns, row).and_then(|()| consumer(it))
        };
        match source {
            Source::Values(rows, columns) => rows.iter().try_for_each(|row| {
                let row: Row = row
                    .iter()
                    .map(|value| self.evaluate(value))
                    .collect::<Flow<_>>()?;
                give(self, columns, &row)
            }),
            Source::Returned(part, columns) => {
                let rows = self
                    .ctx
                    .parts
                    .as_ref()
                    .and_then(|parts| parts.returned(*part));
                rows.ok_or_else(|| Error::internal("a part of WITH has not run"))?
                    .iter()
                    .try_for_each(|row| give(self, columns, row))
            }
            Source::Common(output, columns, key) => {
                if let Some(whole) = self.shared(output, key.as_ref())? {
                    return whole
                        .rows
                        .iter()
                        .try_for_each(|row| give(self, columns, row));
                }
                self.common(output)?
                    .rows
                    .iter()
                    .try_for_each(|row| give(self, columns, row))
            }
            Source::Working(recursion, columns) => Arc::clone(&self.working[recursion])
                .iter()
                .try_for_each(|row| give(self, columns, row)),
            Source::Recursion {
                start,
                step,
                is_distinct,
                columns,
                kept,
            } => self.recursion([start, step], *is_distinct, (columns, kept), consumer),
        }
    }

    fn common(&mut self, output: &Output) -> Flow<Arc<Table>> {
        self.once(output, &mut |it, kept| {
            kept.rows = Rows::new(output.columns.len());
            it.run(&output.node, &mut |it| {
                it.keep(&mut kept.rows, &output.columns)
            })
        })
    }

    /// The rows of a WITH query as all parts of the statement see them. `None`: there are no parts, or the attempt lacks reads.
    fn shared(&mut self, output: &Output, key: Option<&Key>) -> Flow<Option<Arc<Whole>>> {
        let all = self
            .ctx
            .parts
            .as_ref()
            .and_then(|parts| parts.common_rows());
        let (Some(all), Some(key)) = (all, key) else {
            return Ok(None);
        };
        let begun = match all.find(key) {
            Some(begun) => begun,
            None => {
                let kept = self.common(output)?;
                if self.reads.is_waiting() {
                    return Ok(None);
                }
                self.results.remove(&output.node.id);
                let rows = kept.rows.iter().map(<[Datum]>::to_vec).collect();
                let whole = Whole::new(rows, self.ctx).map_err(|_| Stop::TooMuchMemory)?;
                all.add(key, Begun::Whole(Arc::new(whole)))
            }
        };
        match begun {
            Begun::Whole(whole) => Ok(Some(whole)),
            Begun::InBatches(_) => Err(Stop::BegunInBatches),
        }
    }

    fn recursion(
        &mut self,
        [start, step]: [&Output; 2],
        is_distinct: bool,
        (columns, kept): (&[Slot], &[usize]),
        consumer: Consumer<'_, 'e>,
    ) -> Flow {
        let (mut seen, mut term) = (Table::new(columns.len()), start);
        loop {
            let mut added = Rows::new(columns.len());
            self.run(&term.node, &mut |it| {
                it.copy(&term.columns, columns);
                if is_distinct && !it.find_or_add(&mut seen, columns)?.1 {
                    return Ok(());
                }
                it.keep(&mut added, columns)?;
                consumer(it)
            })?;
            if added.count == 0 {
                return Ok(());
            }
            self.working.insert(columns[0], Arc::new(added));
            forget(kept, &mut self.states, &mut self.results);
            term = step;
        }
    }

    pub(super) fn catalog(
        &mut self,
        node: &Node,
        table: usize,
        first: Slot,
        probe: Option<&(usize, List)>,
        consumer: Consumer<'_, 'e>,
    ) -> Flow {
        if self.catalogs[table].is_outdated {
            let probe = probe.ok_or(Stop::Outdated(table))?;
            return self.outdated_catalog(node, table, first, probe, consumer);
        }
        let catalog = &self.catalogs[table].rows;
        let mut several = Vec::new();
        let found = match probe {
            None => None,
            Some((column, List::Values(values))) if values.len() == 1 => {
                Some(catalog.like(*column, &self.eval(&values[0])?))
            }
            Some((column, list)) => {
                for value in list.eval(&self.slots, self.ctx)? {
                    self.spend(cost::PASS)?;
                    several.extend(catalog.like(*column, &value));
                    // A list may name one value again and again.
                    if several.len() > 2 * catalog.batch.num_rows() {
                        several = distinct(several);
                    }
                }
                several = distinct(several);
                Some(&several[..])
            }
        };
        for number in 0..found.map_or(catalog.batch.num_rows(), <[u32]>::len) {
            let row = found.map_or(number, |found| found[number] as usize);
            for slot in &node.slots {
                catalog.read(slot - first, row, &mut self.slots[*slot]);
            }
            self.spend(cost::KEEP)?;
            consumer(self)?;
        }
        Ok(())
    }

    /// The rows that a probe may find are made for it.
    fn outdated_catalog(
        &mut self,
        node: &Node,
        table: usize,
        first: Slot,
        (column, list): &(usize, List),
        consumer: Consumer<'_, 'e>,
    ) -> Flow {
        let values = match list {
            List::Values(values) if values.len() == 1 => vec![self.eval(&values[0])?],
            list => list.eval(&self.slots, self.ctx)?,
        };
        let (catalog, read) = (&self.catalogs[table].rows, node.slots.iter());
        let rows = catalog.made_anew((*column, &values), read.map(|it| it - first), self.ctx)?;
        for row in rows.ok_or(Stop::Outdated(table))? {
            for slot in &node.slots {
                self.slots[*slot] = row[slot - first].clone();
            }
            self.spend(cost::CATALOG_ROW)?;
            consumer(self)?;
        }
        Ok(())
    }

    pub(super) fn unnest(
        &mut self,
        node: &Node,
        values: &[(Slot, Arc<Value>)],
        keeps_row: bool,
        consumer: Consumer<'_, 'e>,
    ) -> Flow {
        let mut sets: Vec<Set> = values
            .iter()
            .map(|(_, value)| self.set(value))
            .collect::<Flow<_>>()?;
        let mut copy_work = 0.0;
        for number in 0.. {
            if number == MANY_ELEMENTS {
                let sources = values.iter().flat_map(|(_, value)| &value.reads);
                let repeated = sources.filter(|slot| node.needed.contains(slot));
                let bytes: usize = repeated.map(|it| self.slots[*it].memory_size()).sum();
                copy_work = bytes as f64 * cost::BATCH_COPIED_BYTE;
            }
            self.spared += copy_work;
            let has_row = next_elements(&mut sets, values, number, &mut self.slots)?
                || keeps_row && number == 0;
            if !has_row {
                break;
            }
            self.spend(cost::PASS)?;
            consumer(self)?;
        }
        Ok(())
    }

    fn set(&mut self, value: &Value) -> Flow<Set> {
        self.run_subqueries(value)?;
        Ok(Set::of(&value.scalar, &self.slots, self.ctx)?)
    }
}

impl Set {
    pub fn of(scalar: &Scalar, slots: &[Datum], ctx: &StatementContext) -> Result<Set> {
        let eval = |it: &Scalar| it.eval(slots, slots, ctx);
        if matches!(scalar, Scalar::Call { function, .. } if is_ordinality(function)) {
            return Ok(Set::Ordinals);
        }
        if let Scalar::Call {
            function,
            arguments,
            ..
        } = scalar
            && function.name == series::NAME
        {
            let bounds: Row = arguments.iter().map(eval).collect::<Result<_>>()?;
            return Ok(if bounds.iter().any(Datum::is_null) {
                Set::Null
            } else {
                Set::Series(Box::new(Series::new(ctx, &bounds)?))
            });
        }
        Ok(match eval(scalar)? {
            Datum::Array(array) => Set::Array(array),
            _ => Set::Null,
        })
    }
}

/// Puts the elements that follow `number` others into the slots of `values`. Returns whether any set has one.
#[inline]
pub(super) fn next_elements(
    sets: &mut [Set],
    values: &[(Slot, Arc<Value>)],
    number: usize,
    slots: &mut [Datum],
) -> Result<bool> {
    let mut has_any = false;
    for (set, (slot, _)) in sets.iter_mut().zip(values) {
        let element = match set {
            Set::Null => None,
            Set::Array(array) => array.elements.get(number).cloned(),
            Set::Series(series) => series.next()?,
            Set::Ordinals => has_any.then_some(Datum::Int8(number as i64 + 1)),
        };
        has_any |= element.is_some();
        slots[*slot] = element.unwrap_or(Datum::Null);
    }
    Ok(has_any)
}

/// Drops what these nodes have kept in the last round of their recursion.
pub(super) fn forget(
    nodes: &[usize],
    states: &mut [State],
    results: &mut FxHashMap<usize, Arc<Table>>,
) {
    for id in nodes {
        results.remove(id);
        if let State::Table(_) = states[*id] {
            states[*id] = State::Counted(0);
        }
    }
}

fn distinct(mut rows: Vec<u32>) -> Vec<u32> {
    rows.sort_unstable();
    rows.dedup();
    rows
}

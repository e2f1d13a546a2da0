//! Expressions and their subqueries.

use super::kept::{Table, hash_of};
use super::{Execution, Flow, State};
use crate::direct::Scalar;
use crate::direct::sets::ROWS_BEFORE_FOLDING;
use crate::functions::comparison::Comparison;
use crate::query::nested_function::many_rows;
use crate::rows::cost;
use crate::rows::plan::{Node, Output};
use crate::rows::value::{Asked, Slot, Subquery, Test, Value};
use std::sync::Arc;
use types::Datum;

/// With a list of so many values it pays from the second row on.
const LONG_LIST: usize = 64;

impl Execution<'_> {
    pub(super) fn eval(&self, scalar: &Scalar) -> Flow<Datum> {
        Ok(scalar.eval(&self.slots, &self.slots, self.ctx)?)
    }

    pub(super) fn evaluate(&mut self, value: &Value) -> Flow<Datum> {
        self.run_subqueries(value)?;
        self.eval(&value.scalar)
    }

    pub(super) fn compute(&mut self, values: &[(Slot, Arc<Value>)]) -> Flow {
        for (slot, value) in values {
            self.slots[*slot] = self.evaluate(value)?;
        }
        Ok(())
    }

    /// The same for each row of a node.
    pub(super) fn compute_at(&mut self, node: &Node, values: &[(Slot, Arc<Value>)]) -> Flow {
        let scalars = || values.iter().map(|(_, value)| &value.scalar);
        match &mut self.states[node.id] {
            State::Folded(folded) => {
                let folded = Arc::clone(folded);
                for ((slot, value), scalar) in values.iter().zip(&*folded) {
                    self.run_subqueries(value)?;
                    self.slots[*slot] = self.eval(scalar)?;
                }
                return Ok(());
            }
            State::Counted(ROWS_BEFORE_FOLDING)
                if scalars().any(|it| it.has_costly_constant(&self.slots)) =>
            {
                let folded = scalars().map(|it| it.with_constants(&self.slots, self.ctx));
                self.states[node.id] = State::Folded(folded.collect());
            }
            State::Counted(rows) => *rows = rows.saturating_add(1),
            _ => {}
        }
        self.compute(values)
    }

    pub(super) fn meets(&mut self, filter: &Node, conditions: &[Arc<Value>]) -> Flow<bool> {
        let is_long = |it: &Arc<Value>| matches!(&it.scalar, Scalar::InList { list, .. } if list.len() >= LONG_LIST);
        match &mut self.states[filter.id] {
            State::Counted(rows)
                if *rows == ROWS_BEFORE_FOLDING || *rows == 1 && conditions.iter().any(is_long) =>
            {
                self.states[filter.id] =
                    State::Folded(conditions.iter().map(|it| self.folded(it)).collect())
            }
            State::Counted(rows) => *rows += 1,
            _ => {}
        }
        for (at, condition) in conditions.iter().enumerate() {
            self.run_subqueries(condition)?;
            let test = match &self.states[filter.id] {
                State::Folded(tests) => &tests[at],
                _ => &condition.scalar,
            };
            if !test.holds(&self.slots, &self.slots, self.ctx)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The values of subqueries that have run for all rows count as constants, and so do calls of routines: none here is volatile.
    fn folded(&self, condition: &Value) -> Scalar {
        let mut folded = condition.scalar.clone();
        for Subquery { slot, asked, .. } in &condition.subqueries {
            if let Asked::Rows(Test::Single, output) = asked
                && output.reads.is_empty()
                && let Some(kept) = self.results.get(&output.node.id)
            {
                folded.rewrite(&mut |part| {
                    matches!(part, Scalar::Column(read) if read == slot)
                        .then(|| Scalar::Constant(kept.rows.get(0)[0].clone()))
                });
            }
        }
        folded.fold(&Scalar::is_row_independent, &self.slots, self.ctx);
        folded.with_sets(&self.slots, self.ctx)
    }

    #[inline]
    pub(super) fn run_subqueries(&mut self, value: &Value) -> Flow {
        self.spend(value.work)?;
        value
            .subqueries
            .iter()
            .try_for_each(|subquery| self.subquery(subquery))
    }

    fn subquery(
        &mut self,
        Subquery {
            slot,
            asked,
            guards,
            ..
        }: &Subquery,
    ) -> Flow {
        for (guard, wanted) in guards {
            if guard.holds(&self.slots, &self.slots, self.ctx)? != *wanted {
                return Ok(());
            }
        }
        self.slots[*slot] = match asked {
            Asked::Draw(call) => self.draw(*slot, call)?,
            Asked::Rows(test @ Test::Quantified { operand, .. }, output) => {
                self.answer(test, &self.eval(operand)?, output)?
            }
            Asked::Rows(test, output) => self.answer(test, &Datum::Null, output)?,
        };
        Ok(())
    }

    /// `operand`: the value of that of a quantified test.
    #[inline]
    pub(super) fn answer(&mut self, test: &Test, operand: &Datum, output: &Output) -> Flow<Datum> {
        match test {
            Test::Quantified {
                comparison, all, ..
            } => self.quantified(operand, *comparison, *all, output),
            _ if output.kept_for.is_some() => {
                let kept = self.once(output, &mut |it, table| {
                    it.single(test, output)
                        .map(|value| table.rows.push([&value]))
                })?;
                Ok(kept.rows.get(0)[0].clone())
            }
            _ => self.single(test, output),
        }
    }

    /// What is kept of a query that [does not run each time](Output::kept_for): one value for each row, or all its columns.
    pub(super) fn once(
        &mut self,
        output: &Output,
        fill: &mut dyn FnMut(&mut Self, &mut Table) -> Flow,
    ) -> Flow<Arc<Table>> {
        let is_current = |table: &Arc<Table>| output.is_kept_for(&table.outer_values, &self.slots);
        if !self.results.get(&output.node.id).is_some_and(is_current) {
            self.results.remove(&output.node.id);
            let mut table = Table::new(output.columns.len().max(1));
            table.outer_values = output.outer_values(&self.slots);
            fill(self, &mut table)?;
            self.results.insert(output.node.id, Arc::new(table));
        }
        Ok(Arc::clone(&self.results[&output.node.id]))
    }

    fn single(&mut self, test: &Test, output: &Output) -> Flow<Datum> {
        let (is_value, mut found) = (matches!(test, Test::Single), None);
        self.run_while(&output.node, &mut |it| match found.replace(if is_value {
            it.slots[output.columns[0]].clone()
        } else {
            Datum::Bool(true)
        }) {
            Some(_) => Err(many_rows().into()),
            None => Ok(is_value),
        })?;
        Ok(found.unwrap_or(if is_value {
            Datum::Null
        } else {
            Datum::Bool(false)
        }))
    }

    fn quantified(
        &mut self,
        operand: &Datum,
        comparison: Comparison,
        all: bool,
        output: &Output,
    ) -> Flow<Datum> {
        let (column, mut result) = (output.columns[0], Datum::Bool(all));
        let sql_type = &self.types[column];
        let mut is_open_after = |value: &Datum| {
            if operand.is_null() || value.is_null() {
                result = Datum::Null;
                return !operand.is_null();
            }
            let is_open = comparison.holds(operand.compare_typed(value, sql_type)) == all;
            if !is_open {
                result = Datum::Bool(!all);
            }
            is_open
        };
        if output.kept_for.is_none() {
            self.run_while(&output.node, &mut |it| Ok(is_open_after(&it.slots[column])))?;
            return Ok(result);
        }
        let set = self.once(output, &mut |it, set| {
            it.run(&output.node, &mut |it| {
                it.find_or_add(set, &[column]).map(drop)
            })
        })?;
        if comparison == Comparison::Eq && !all && !operand.is_null() && !sql_type.is_record() {
            let mut candidates = set
                .numbers(hash_of([operand]))
                .chain(set.numbers(hash_of([&Datum::Null])));
            candidates.all(|number| is_open_after(&set.rows.get(number)[0]));
        } else {
            let compared = set
                .rows
                .iter()
                .take_while(|row| is_open_after(&row[0]))
                .count();
            self.spend(compared as f64 * cost::PASS)?;
        }
        Ok(result)
    }
}

//! What DataFusion takes for pairs of rows that the row executor never forms (decision 88).
//!
//! It tries all pairs of a join that it cannot hash, and all with equal keys of one that it can, also where one match would do. And it
//! copies a value for each row beside it, however large.
//!
//! That work is certain once the outer rows are known, while the rows that an index finds for each are a guess. So an execution is
//! credited with it loop by loop, and is not given up for DataFusion only because it has more loops than expected.

use super::split;
use crate::direct::Scalar;
use crate::functions::comparison::Comparison;
use crate::rows::cost;
use crate::rows::plan::{FrameEnd, Node, Operator, Output, Source, Step, Window, WindowFunction};
use crate::rows::planner::Planner;
use crate::rows::relation::{Join, Kind, Relation};
use crate::rows::value::{Test, Value};
use std::sync::Arc;
use types::SqlType;

/// Fewer rows with one key cost DataFusion less than to read them does.
const MANY_MATCHES: f64 = 32.0;
/// What an aggregate has collected of so many rows counts as a large value.
const MANY_COLLECTED: f64 = 256.0;
/// What each of them is taken to add to it.
const COLLECTED_BYTES: f64 = 16.0;

impl Planner<'_> {
    /// See [`Node::pair_work`].
    pub(super) fn pair_work(&self, table: &Relation, conditions: &[Arc<Value>]) -> f64 {
        let own = &table.slots;
        let is_joining = |it: &Value| it.reads.iter().any(|slot| !own.contains(slot));
        let (Kind::Table { .. }, Some(&all)) = (&table.kind, self.made.batch_rows.get(&own.start))
        else {
            return 0.0;
        };
        // DataFusion takes an equality out of alternatives that all have it.
        let may_hash = |it: &Value| match &it.scalar {
            Scalar::Or(alternatives) => alternatives.iter().all(|it| matches!(it, Scalar::And(_))),
            // A join cannot wait for its key.
            other => it.sides(own).is_some() && !other.waits(),
        };
        let (before_pairs, tests) = split(conditions, |it| !is_joining(it) || may_hash(it));
        let rows = all * self.selectivity(&before_pairs, table, all);
        match before_pairs.iter().any(|it| is_joining(it)) {
            true => of_matches(rows),
            false => rows * tests.iter().map(|it| self.of_pair(it)).fold(0.0, f64::max),
        }
    }

    /// Of a join that gives so many rows, and has a member with a large collection: its copies, for those rows or for all of its tables.
    pub(super) fn pair_work_with(&self, member: &Node, join: &Join, rows: f64) -> f64 {
        if rows < 2.0 * member.estimate.rows.max(1.0) {
            return 0.0;
        }
        let tables = join
            .members
            .iter()
            .filter(|it| matches!(it.relation.kind, Kind::Table { .. }));
        let read = tables.filter_map(|it| self.made.batch_rows.get(&it.relation.slots.start));
        read.fold(rows, |most, it| most.max(*it)) * of_copy(member.collected_rows())
    }

    fn of_pair(&self, condition: &Value) -> f64 {
        if condition.scalar.waits() {
            return cost::ROUTINE;
        } else if !matches!(condition.scalar, Scalar::Call { .. }) {
            return cost::BATCH_PAIR;
        }
        let columns = condition.reads.iter().filter_map(|it| self.column(*it));
        let bytes: usize = columns.map(|it| it.width).sum();
        cost::BATCH_PAIR_CALL + bytes as f64 * cost::BATCH_COPIED_BYTE
    }

    /// See [`crate::rows::value::Subquery::pair_work`].
    pub(in crate::rows) fn pair_work_beside(&self, test: &Test, query: &Output) -> f64 {
        let Some(&column) = query.columns.first().filter(|_| query.reads.is_empty()) else {
            return 0.0;
        };
        match test {
            Test::Quantified {
                comparison: Comparison::Eq,
                all: false,
                ..
            } => {
                (self.distinct(column)).map_or(0.0, |it| of_matches(query.node.estimate.rows / it))
            }
            // `= ANY` of an array is no quicker by rows.
            Test::Single if !matches!(self.made.types[column], SqlType::Array(_)) => {
                of_copy(query.node.collected_rows())
            }
            _ => 0.0,
        }
    }

    /// Of a window over so many rows: each gets a copy of what was collected of its partition.
    pub(super) fn pair_work_over(&self, window: &Window, rows: f64, input: &Relation) -> f64 {
        let is_long =
            matches!(window.frame[0], FrameEnd::Rows(it) if it <= -(MANY_COLLECTED as i64));
        if !is_long || !matches!(&window.function, WindowFunction::Aggregate(it) if it.collects()) {
            return 0.0;
        }
        let keys = Vec::from_iter(
            window.order[..window.partition_keys]
                .iter()
                .map(|it| it.slot),
        );
        rows * of_copy(rows / self.groups(&keys, rows, &[], &input.slots).max(1.0))
    }
}

fn of_matches(rows: f64) -> f64 {
    match rows >= MANY_MATCHES {
        true => rows * cost::BATCH_PAIR,
        false => 0.0,
    }
}

/// Of a value that was collected of so many rows.
fn of_copy(rows: f64) -> f64 {
    match rows >= MANY_COLLECTED {
        true => rows * COLLECTED_BYTES * cost::BATCH_COPIED_BYTE,
        false => 0.0,
    }
}

impl Node {
    /// [`Node::pair_work`] of all its parts, if it runs so often. A subquery has counted its own.
    pub fn all_pair_work(&self, loops: f64) -> f64 {
        let for_each_row = |node: &Node| loops * node.estimate.rows.max(1.0);
        let of_parts = crate::rows::with_stack(|| match &self.operator {
            Operator::Loop { outer, inner, .. } => {
                outer.all_pair_work(loops) + inner.all_pair_work(for_each_row(outer))
            }
            Operator::Step(Step::Hash { .. }, input) => input.all_pair_work(1.0),
            // Each element gets a copy of the whole.
            Operator::Step(Step::Unnest { sets, .. }, input)
                if input.collected_rows() >= MANY_COLLECTED
                    && sets
                        .iter()
                        .any(|(_, set)| set.reads.iter().any(|it| self.needed.contains(it))) =>
            {
                let elements = input.collected_rows();
                input.all_pair_work(loops) + for_each_row(input) * elements * of_copy(elements)
            }
            Operator::Step(step, input) => {
                let subqueries = step.values().into_iter().flat_map(|it| &it.subqueries);
                let queries = subqueries.filter_map(|it| Some((it.pair_work, it.query()?.1)));
                queries.fold(input.all_pair_work(loops), |sum, (beside, query)| {
                    let rows = for_each_row(input);
                    let runs = if query.reads.is_empty() { 1.0 } else { rows };
                    sum + runs * query.pair_work + rows * beside
                })
            }
            Operator::Union(parts, _) => parts.iter().map(|it| it.0.all_pair_work(loops)).sum(),
            Operator::Source(Source::Common(query, ..)) => query.pair_work,
            _ => 0.0,
        });
        of_parts + loops * self.pair_work
    }

    /// The work of its calls of routines, if it runs so often. DataFusion has that too. Subqueries and WITH queries do not count.
    pub fn call_work(&self, loops: f64) -> f64 {
        let for_each_row = |node: &Node| loops * node.estimate.rows.max(1.0);
        crate::rows::with_stack(|| match &self.operator {
            Operator::Loop { outer, inner, .. } => {
                outer.call_work(loops) + inner.call_work(for_each_row(outer))
            }
            Operator::Step(Step::Hash { .. }, input) => input.call_work(1.0),
            Operator::Step(step, input) => {
                let calls = step.values().iter().filter(|it| it.scalar.waits()).count();
                input.call_work(loops) + for_each_row(input) * calls as f64 * cost::ROUTINE
            }
            Operator::Union(parts, _) => parts.iter().map(|it| it.0.call_work(loops)).sum(),
            _ => 0.0,
        })
    }

    /// Of how many rows each of its arrays or documents was collected; 0 if it has none.
    fn collected_rows(&self) -> f64 {
        match &self.operator {
            Operator::Step(Step::Group { aggregates, .. }, input) => {
                match aggregates.iter().any(|it| it.function.collects()) {
                    true => input.estimate.rows / self.estimate.rows.max(1.0),
                    false => 0.0,
                }
            }
            Operator::Step(Step::Unnest { .. }, _) => 0.0,
            Operator::Step(_, input) => input.collected_rows(),
            Operator::Source(Source::Common(query, ..)) => query.node.collected_rows(),
            _ => 0.0,
        }
    }
}

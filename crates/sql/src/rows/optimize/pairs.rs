//! What DataFusion takes for joins that it cannot hash: it tries all pairs of rows, and copies the values of one side for each.
//!
//! That work is certain once the outer rows are known, while the rows that an index finds for each are a guess. So an execution is
//! credited with it loop by loop, and is not given up for DataFusion only because it has more loops than expected.

use crate::direct::Scalar;
use crate::rows::cost;
use crate::rows::plan::{Node, Operator, Source, Step};
use crate::rows::planner::Planner;
use crate::rows::relation::{Kind, Relation};
use crate::rows::value::Value;
use std::sync::Arc;

/// What an aggregate has collected of so many rows counts as a large value.
const MANY_COLLECTED: f64 = 256.0;

impl Planner<'_> {
    /// See [`Node::pair_work`].
    pub(super) fn pair_work(&self, table: &Relation, conditions: &[Arc<Value>]) -> f64 {
        let own = &table.slots;
        let joining = || {
            let is_joining = |it: &&Arc<Value>| it.reads.iter().any(|slot| !own.contains(slot));
            conditions.iter().filter(is_joining)
        };
        // DataFusion takes an equality out of alternatives that all have it.
        let may_hash = |it: &Arc<Value>| match &it.scalar {
            Scalar::Or(alternatives) => alternatives.iter().all(|it| matches!(it, Scalar::And(_))),
            _ => it.sides(own).is_some(),
        };
        let is_table = matches!(table.kind, Kind::Table { .. });
        if !is_table || joining().any(may_hash) {
            return 0.0;
        }
        let each = joining().map(|it| self.of_pair(it)).fold(0.0, f64::max);
        self.made.batch_rows.get(&own.start).unwrap_or(&0.0) * each
    }

    fn of_pair(&self, condition: &Value) -> f64 {
        if !matches!(condition.scalar, Scalar::Call { .. }) {
            return cost::BATCH_PAIR;
        }
        let columns = condition.reads.iter().filter_map(|it| self.column(*it));
        let bytes: usize = columns.map(|it| it.width).sum();
        cost::BATCH_PAIR_CALL + bytes as f64 * cost::BATCH_COPIED_BYTE
    }
}

impl Node {
    /// [`Node::pair_work`] of all its parts, if it runs so often. A subquery has counted its own.
    pub fn all_pair_work(&self, loops: f64) -> f64 {
        if self.pair_work > 0.0 {
            return loops * self.pair_work;
        }
        let for_each_row = |node: &Node| loops * node.estimate.rows.max(1.0);
        crate::rows::with_stack(|| match &self.operator {
            Operator::Loop { outer, inner, .. } => {
                outer.all_pair_work(loops) + inner.all_pair_work(for_each_row(outer))
            }
            Operator::Step(Step::Hash { .. }, input) => input.all_pair_work(1.0),
            Operator::Step(step, input) => {
                let queries = step.values().into_iter().flat_map(Value::queries);
                queries.fold(input.all_pair_work(loops), |sum, (_, query)| {
                    let is_once = query.reads.is_empty();
                    let loops = if is_once { 1.0 } else { for_each_row(input) };
                    sum + loops * query.pair_work
                })
            }
            Operator::Union(parts, _) => parts.iter().map(|it| it.0.all_pair_work(loops)).sum(),
            Operator::Source(Source::Common(query, ..)) => query.pair_work,
            _ => 0.0,
        })
    }

    /// Whether it is one row with a value that was collected of many, such as an array or a document.
    pub fn is_large_collection(&self) -> bool {
        match &self.operator {
            Operator::Step(
                Step::Group {
                    keys, aggregates, ..
                },
                input,
            ) => {
                keys.is_empty()
                    && input.estimate.rows >= MANY_COLLECTED
                    && aggregates.iter().any(|it| it.function.collects())
            }
            Operator::Step(Step::Unnest { .. }, _) => false,
            Operator::Step(_, input) => input.is_large_collection(),
            Operator::Source(Source::Common(query, ..)) => query.node.is_large_collection(),
            _ => false,
        }
    }
}

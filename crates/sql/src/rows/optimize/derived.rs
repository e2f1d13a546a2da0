//! Estimates for the paths of [`crate::direct::derived`].

use crate::direct::derived::Order;
use crate::direct::{AccessPath, Locator, Scalar};
use crate::rows::cost;
use crate::rows::planner::Planner;
use crate::rows::relation::{Kind, Relation};
use crate::rows::value::{Conditions, Value, with_slots};
use std::sync::Arc;

pub(super) struct Candidate {
    pub path: AccessPath,
    /// The numbers of the conditions that it stands for.
    pub used: Vec<usize>,
    /// Those of which it takes values too, and which are still to be tested.
    pub narrowing: Vec<usize>,
    /// The share of the table's rows that it reads, where those do not tell.
    pub read: Option<f64>,
    pub is_ordered: bool,
}

impl Planner<'_> {
    /// `terms`: the conditions over the table's columns by position.
    pub(super) fn derived_paths(
        &mut self,
        relation: &Relation,
        conditions: &[Arc<Value>],
        terms: &[Scalar],
        order: Order<'_>,
        loops: f64,
    ) -> Vec<Candidate> {
        let Kind::Table {
            codec,
            statistics,
            definitions,
            family,
            ..
        } = &relation.kind
        else {
            return Vec::new();
        };
        let (params, ctx) = (self.params, self.ctx);
        let found = definitions.paths(codec, terms, order, &mut self.judge());
        let joins = |it: &Value| it.reads.iter().any(|slot| !relation.slots.contains(slot));
        let hashes = |it: &Arc<Value>| joins(it) && it.sides(&relation.slots).is_some();
        let mut candidates = Vec::with_capacity(found.len());
        for mut found in found {
            let numbers = found.used.iter().chain(&found.narrowing);
            let mut own: Conditions = numbers.map(|at| Arc::clone(&conditions[*at])).collect();
            own.extend(found.implied.iter().map(|part| {
                let part = with_slots(part, |at| Scalar::Column(relation.slots.start + at));
                Arc::new(Value::new(part, Vec::new()))
            }));
            let by_conditions = self.selectivity(&own, relation, statistics.rows.max(1.0));
            let share = found
                .path
                .share_finding(by_conditions, statistics, params, ctx);
            let spared = own
                .iter()
                .map(|it| match (&found.path.locator, &it.scalar) {
                    (Locator::Search(_), Scalar::Call { .. }) => cost::SEARCH_TEST + it.work,
                    (_, Scalar::Call { .. }) if found.probed.is_some() => {
                        cost::PROBE_TEST + it.work
                    }
                    _ => it.work,
                });
            // In a join without an equality, DataFusion tests each pair of rows.
            let times = match found.probed {
                Some(at) if joins(&conditions[at]) && !conditions.iter().any(hashes) => loops,
                _ => 1.0,
            };
            let tests = self
                .made
                .batch_tests
                .entry(relation.slots.start)
                .or_default();
            *tests = tests.max(times.max(1.0) * spared.sum::<f64>());
            let bounds: Conditions = found
                .used
                .iter()
                .map(|at| Arc::clone(&conditions[*at]))
                .collect();
            let pruned = |family| super::partitions::pruned(family, relation, conditions, &bounds);
            found.path = found
                .path
                .over_leaves(family.as_ref().map(pruned), &found.order);
            let narrowing = match found.path.locator {
                Locator::Points { .. } => found.narrowing,
                _ => Vec::from_iter(found.probed),
            };
            candidates.push(Candidate {
                is_ordered: found.path.gives_order(&found.order),
                path: found.path,
                used: found.used,
                narrowing,
                read: Some(share),
            });
        }
        candidates
    }
}

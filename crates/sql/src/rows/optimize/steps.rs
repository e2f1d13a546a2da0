//! Steps over one input: which conditions and demands pass through them.

use super::computed::tests_in_order;
use super::windows::run_conditions;
use super::{Demand, evaluating, split};
use crate::catalog::locale::TextOrder;
use crate::direct::scalar::Truth;
use crate::direct::{Scalar, limits};
use crate::query::term_order::Risk;
use crate::rows::cost::{self, Estimate};
use crate::rows::plan::{Aggregate, Limit, Node, Operator, Order, Step};
use crate::rows::planner::Planner;
use crate::rows::relation::Relation;
use crate::rows::value::{Slot, Value, is_same_if_equal};
use std::ops::Range;
use std::sync::Arc;

/// Rows that a LIMIT is taken to let through if only its execution tells.
pub(super) const UNKNOWN_LIMIT: usize = 100;

impl Planner<'_> {
    pub(super) fn step(
        &mut self,
        relation: &Relation,
        step: &Step,
        input: &Relation,
        conditions: &[Arc<Value>],
        demand: Demand<'_>,
    ) -> Option<Node> {
        let own = &relation.slots;
        let (below, above) = split(conditions, |it| match step {
            Step::Unnest { sets, .. } => !it.reads_one_of(sets),
            Step::Limit(_) => false,
            // Later slots are those of subqueries above it. Joined with one, it would begin to count anew for each of its rows.
            Step::Window { window, .. } if window.gives_places => {
                it.reads.iter().all(|slot| *slot < window.slot)
            }
            // A fence. PostgreSQL makes joins of such conditions, above the subquery.
            Step::Filter(none) if none.is_empty() => {
                it.subqueries.iter().all(|it| it.is_value_without(own))
            }
            Step::Filter(_) => true,
            _ => self.picks_keys(it, step, own),
        });
        let demand = self.before(&above, relation, demand);
        let node = match step {
            Step::Unnest { sets, .. } if self.may_pass_order(sets, input, demand) => {
                let node = self.best(input, &below, demand)?;
                let mut estimate = step.values().into_iter().fold(node.estimate, evaluating);
                let elements = sets.iter().map(|(_, set)| self.elements(&set.scalar));
                estimate.rows *= elements.fold(1.0, f64::max);
                node.then(step.clone(), estimate.each(cost::PASS))
            }
            // A LIMIT ends the calls of a WHERE, as it does in PostgreSQL where an index has the order. Job queues rely on that.
            Step::Filter(calls)
                if calls.iter().any(|it| it.acts)
                    && !demand.order.is_empty()
                    && demand.rows.is_finite() =>
            {
                let before = self.before(calls, relation, demand);
                let node = match demand.order.iter().all(|it| input.slots.contains(&it.slot)) {
                    true => self.sorted(input, &below, before)?,
                    false => self.best(input, &below, before)?,
                };
                self.filtered(node, calls.clone(), relation)
            }
            // Other calls come before a sort: see also `Planner::fenced`.
            Step::Filter(_) if relation.acts && !demand.order.is_empty() => return None,
            Step::Filter(volatile) => {
                let node = self.best(input, &below, self.before(volatile, relation, demand))?;
                self.filtered(node, volatile.clone(), relation)
            }
            Step::GroupingSets(all) if demand.order.is_empty() => {
                let node = self.best(input, &below, demand.all_rows())?;
                let groups = all.sets.iter().map(|set| {
                    let keys = Vec::from_iter(set.iter().map(|at| all.keys[*at].0));
                    self.groups(&keys, node.estimate.rows, &[], own).max(1.0)
                });
                let taken = step.values().into_iter().fold(node.estimate, evaluating);
                let estimate = taken
                    .each(all.sets.len() as f64 * cost::KEEP)
                    .blocking(groups.sum());
                node.then(step.clone(), estimate)
            }
            Step::Limit(limit) => self.limited(limit.clone(), input, &[], demand)?,
            Step::Distinct(keys)
                if !input.acts
                    && keys.iter().all(|key| {
                        below
                            .iter()
                            .any(|it| it.fixes(own).is_some_and(|(slot, _)| slot == *key))
                    }) =>
            {
                self.limited(Limit::one_row(), input, &below, demand)?
            }
            Step::Distinct(keys) => {
                let node = self.best(input, &below, demand)?;
                let estimate = Estimate {
                    rows: self.groups(keys, node.estimate.rows, &below, own),
                    ..node.estimate.each(cost::KEEP)
                };
                node.then(step.clone(), estimate)
            }
            Step::Group {
                keys, aggregates, ..
            } => {
                let asked = self.grouped(keys, aggregates, input, &below, demand)?;
                // In the order of a key, the first groups are complete before all rows are read.
                let may_end_early = demand.order.is_empty() && demand.rows < asked.estimate.rows;
                let key = keys.first().filter(|_| may_end_early && !input.acts);
                let in_order = key.and_then(|key| {
                    let order = &[Order::ascending(*key)];
                    self.grouped(keys, aggregates, input, &below, Demand { order, ..demand })
                });
                demand.cheapest([Some(asked), in_order])?
            }
            Step::Window { window, .. } if window.order.starts_with(demand.order) => {
                let (ends, rest) = run_conditions(relation, window, &below, above);
                let node = self.windowed_while(window, input, &below, ends, demand)?;
                return Some(self.filtered(node, rest, relation));
            }
            _ => return None,
        };
        Some(self.filtered(node, above, relation))
    }

    /// Whether a condition on the rows of a step keeps or drops whole groups or partitions of its input, and cannot fail there.
    fn picks_keys(&self, condition: &Value, step: &Step, own: &Range<Slot>) -> bool {
        let read = || condition.reads.iter().filter(|slot| own.contains(slot));
        let is_alike_in_group = || read().all(|slot| is_same_if_equal(&self.made.types[*slot]));
        condition.reads_any(own)
            && read().all(|slot| is_key(step, *slot))
            && (condition.only_compares(own)
                || condition.risk < Risk::Any
                    && condition.subqueries.is_empty()
                    && is_alike_in_group())
    }

    fn limited(
        &mut self,
        limit: Limit,
        input: &Relation,
        conditions: &[Arc<Value>],
        demand: Demand<'_>,
    ) -> Option<Node> {
        let known = limits(
            limit.skip.as_ref(),
            limit.fetch.as_ref(),
            self.params,
            self.ctx,
        )
        .ok();
        let (skip, fetch) = known.unwrap_or((0, limit.fetch.as_ref().map(|_| UNKNOWN_LIMIT)));
        let fetch = fetch.map_or(f64::INFINITY, |rows| rows.max(1) as f64);
        let (skip, fetch) = match limit.gives_skipped {
            true => (0, skip as f64 + fetch),
            false => (skip, fetch),
        };
        let taken = Demand {
            rows: skip as f64 + fetch.min(demand.rows),
            ..demand
        };
        let mut node = self.best(input, conditions, taken)?;
        if known.is_some() && fetch.is_finite() && conditions.is_empty() && limit.ties.is_none() {
            let nearest = self.nearest_first(input, &limit, taken);
            node = taken.cheapest([Some(node), nearest])?;
        }
        if limit.ties.is_none() {
            bound_sort(&mut node, &limit);
        }
        let all = node.estimate;
        let start = all.until(skip as f64);
        let counts = limit.inputs.iter().map(|(_, it)| &**it);
        let counts = counts.fold(super::joins::one_row().estimate, evaluating);
        let estimate = Estimate {
            rows: all.rows.min(fetch),
            once: all.once + counts.once,
            start: start + counts.rest,
            rest: all.until(skip as f64 + fetch) - start,
        };
        Some(node.then(Step::Limit(limit), estimate))
    }

    fn grouped(
        &mut self,
        keys: &[Slot],
        aggregates: &Arc<[Aggregate]>,
        input: &Relation,
        conditions: &[Arc<Value>],
        demand: Demand<'_>,
    ) -> Option<Node> {
        if !demand.order.iter().all(|key| keys.contains(&key.slot)) {
            return None;
        }
        let sorted_by = demand.order.first().map(|key| key.slot);
        let mut node = self.best(input, conditions, demand.all_rows())?;
        let rows = if keys.is_empty() {
            1.0
        } else {
            self.groups(keys, node.estimate.rows, conditions, &input.slots)
        };
        if sorted_by.is_some() {
            node = self.best(
                input,
                conditions,
                Demand {
                    rows: (demand.rows + 1.0) * node.estimate.rows / rows,
                    ..demand
                },
            )?;
        } else if keys.is_empty() && !input.acts {
            let extremes = self.extreme_rows(aggregates, input, conditions, demand);
            node = match extremes {
                // One entry of an index, also if a table that was empty grows while the plan is kept.
                Some(ends) if input.is_table() && tests_only_for_null(&ends) => ends,
                _ => demand.all_rows().cheapest([Some(node), extremes])?,
            };
        }
        let step = Step::Group {
            keys: keys.to_vec(),
            aggregates: Arc::clone(aggregates),
            sorted_by,
        };
        let taken = step.values().into_iter().fold(node.estimate, evaluating);
        let estimate = match sorted_by {
            Some(_) => Estimate {
                rows,
                start: taken.until(taken.rows / rows),
                ..taken.each(cost::KEEP)
            },
            None => taken.blocking(rows),
        };
        Some(node.then(step, estimate))
    }

    /// A row for each aggregate, if all are `min` or `max`. Only a table is sure to have the same rows each time.
    fn extreme_rows(
        &mut self,
        aggregates: &[Aggregate],
        input: &Relation,
        conditions: &[Arc<Value>],
        demand: Demand<'_>,
    ) -> Option<Node> {
        let mut row = |aggregate| self.extreme_row(aggregate, input, conditions, demand);
        match aggregates {
            [only] => row(only),
            [_, ..] if input.is_table() => {
                let rows = aggregates
                    .iter()
                    .map(|it| row(it).filter(tests_only_for_null));
                Some(Node::appended(rows.collect::<Option<_>>()?))
            }
            _ => None,
        }
    }

    /// `min` or `max` is in the first row of its column's order.
    fn extreme_row(
        &mut self,
        aggregate: &Aggregate,
        input: &Relation,
        conditions: &[Arc<Value>],
        demand: Demand<'_>,
    ) -> Option<Node> {
        let ascending = aggregate
            .function
            .extreme()
            .filter(|_| aggregate.filter.is_none())?
            .is_lt();
        let (slot, value, texts) = compared(aggregate, input)?;
        if !input.slots.contains(&slot) {
            self.made.sorted.insert(slot, value.clone());
        }
        let not_null = value.not_null();
        let conditions = [conditions, &[Arc::new(Value::new(not_null, Vec::new()))]].concat();
        // It does not matter where an index has its NULLs.
        [!ascending, ascending].into_iter().find_map(|nulls_first| {
            let order = &[Order {
                slot,
                texts,
                ascending,
                nulls_first,
            }];
            self.limited(
                Limit::one_row(),
                input,
                &conditions,
                Demand { order, ..demand },
            )
        })
    }
}

/// The argument of `min` or `max`: its slot, its expression and its order. An expression counts only where a table may have an index of it.
fn compared(aggregate: &Aggregate, input: &Relation) -> Option<(Slot, Scalar, TextOrder)> {
    let argument = *aggregate.arguments.first()?;
    match &aggregate.inputs[..] {
        [] => Some((argument, Scalar::Column(argument), TextOrder::default())),
        [(slot, value)] if *slot == argument && value.subqueries.is_empty() => {
            match value.scalar.ordered_value() {
                (Scalar::Column(slot), texts) => {
                    let is_own = input.slots.contains(slot);
                    is_own.then_some((*slot, Scalar::Column(*slot), texts))
                }
                (expression, texts)
                    if input.is_table()
                        && value.reads_any(&input.slots)
                        && tests_in_order(input) =>
                {
                    Some((argument, expression.clone(), texts))
                }
                _ => None,
            }
        }
        _ => None,
    }
}

/// Of an extreme row's node. With another condition, the scans from both ends of an index may pass all other rows between them.
fn tests_only_for_null(node: &Node) -> bool {
    match &node.operator {
        Operator::Step(Step::Filter(conditions), _) => {
            matches!(&conditions[..], [only] if matches!(only.scalar, Scalar::Is { truth: Truth::Null, negated: true, .. }))
        }
        Operator::Step(_, input) | Operator::Loop { inner: input, .. } => {
            tests_only_for_null(input)
        }
        _ => true,
    }
}

/// Whether the step treats rows that differ in this slot apart from each other.
fn is_key(step: &Step, slot: Slot) -> bool {
    match step {
        Step::Distinct(keys) | Step::Group { keys, .. } => keys.contains(&slot),
        Step::Window { window, .. } => window.order[..window.partition_keys]
            .iter()
            .any(|key| key.slot == slot),
        _ => false,
    }
}

/// Tells a sort of a limit above it, if each of its rows gets there.
fn bound_sort(node: &mut Node, above: &Limit) {
    match &mut node.operator {
        Operator::Step(Step::Sort { limit, .. }, _) => *limit = Some(above.clone()),
        Operator::Step(Step::Compute(_), input)
        | Operator::Loop {
            outer: input,
            is_left: true,
            ..
        }
        | Operator::Loop {
            inner: input,
            is_left: false,
            ..
        } => bound_sort(input, above),
        _ => {}
    }
}

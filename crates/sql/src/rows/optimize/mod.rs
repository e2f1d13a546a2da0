//! The cheapest nodes for a relation.
//!
//! A relation is asked for its rows under some conditions and a [`Demand`]. The conditions may read slots that an outer loop
//! sets, and go down through all steps that allow it until they meet an index. So a join looks rows up in a view, a union or a
//! grouped subquery as it does in a table.

mod computed;
mod derived;
pub mod direct;
mod estimates;
mod joins;
pub mod memo;
mod nearest;
mod pairs;
mod partitions;
mod scans;
mod steps;
mod ties;
mod unique;
mod windows;

use super::cost::{self, Estimate};
use super::plan::{Node, Operator, Order, Source, Step};
use super::planner::{Origin, Planner};
use super::relation::{Kind, Relation};
use super::value::{Conditions, Slot, Test, Value};
use crate::direct::Scalar;
use crate::query::term_order::Risk;
use std::borrow::Cow;
use std::sync::Arc;
use types::{Datum, SqlType};
pub(super) use unique::has_one_row;

/// Planning gives up after so many: some tens of milliseconds.
const MAX_ALTERNATIVES: usize = 20_000;
/// A search of fewer would lose more by copying nodes into a [`memo::Memo`] than it gains.
const ALTERNATIVES_WITHOUT_MEMO: usize = 200;

/// The most keys that a sort asks its input to be ordered by. Each number of them is a search of its own.
const MAX_PRESORTED: usize = 3;

/// How the rows will be used.
#[derive(Clone, Copy)]
pub struct Demand<'a> {
    /// How many of them are taken.
    pub rows: f64,
    /// How often the node runs.
    pub loops: f64,
    /// They must come so without a sort at the end.
    pub order: &'a [Order],
}

impl Demand<'_> {
    pub const ALL: Demand<'static> = Demand {
        rows: f64::INFINITY,
        loops: 1.0,
        order: &[],
    };

    /// Of a step that takes all rows of its input, in any order.
    fn all_rows(self) -> Demand<'static> {
        Demand {
            loops: self.loops,
            ..Demand::ALL
        }
    }

    fn work(self, estimate: &Estimate) -> f64 {
        estimate.once + self.loops * estimate.until(self.rows)
    }

    /// The first of those that take the least work.
    fn cheapest(self, nodes: impl IntoIterator<Item = Option<Node>>) -> Option<Node> {
        nodes
            .into_iter()
            .flatten()
            .min_by(|a, b| self.work(&a.estimate).total_cmp(&self.work(&b.estimate)))
    }
}

impl Node {
    fn new(operator: Operator, estimate: Estimate) -> Node {
        Node {
            id: 0,
            operator,
            estimate,
            pair_work: 0.0,
            slots: Vec::new(),
            needed: Vec::new(),
        }
    }

    fn then(self, step: Step, estimate: Estimate) -> Node {
        Node::new(Operator::Step(step, Box::new(self)), estimate)
    }

    /// The rows of one after those of the other, in the same slots.
    fn appended(parts: Vec<Node>) -> Node {
        let estimate = parts.iter().map(|part| part.estimate).sum();
        let parts = parts.into_iter().map(|part| (part, Vec::new()));
        Node::new(Operator::Union(parts.collect(), Vec::new()), estimate)
    }

    fn providing(self, relation: &Relation) -> Node {
        Node {
            slots: relation.slots.clone().collect(),
            ..self
        }
    }
}

impl Planner<'_> {
    /// `None`: the order cannot be had, or planning takes too long.
    pub fn best(
        &mut self,
        relation: &Relation,
        conditions: &[Arc<Value>],
        demand: Demand<'_>,
    ) -> Option<Node> {
        self.made.alternatives += 1;
        if self.made.alternatives > MAX_ALTERNATIVES {
            return None;
        }
        let conditions = &*safe_first(conditions);
        if self.made.alternatives <= ALTERNATIVES_WITHOUT_MEMO {
            return self.best_anew(relation, conditions, demand);
        }
        let search = || self.best_anew(relation, conditions, demand);
        relation.memo.best(conditions, demand, search)
    }

    fn best_anew(
        &mut self,
        relation: &Relation,
        conditions: &[Arc<Value>],
        demand: Demand<'_>,
    ) -> Option<Node> {
        if conditions.iter().any(|it| !it.reads_any(&relation.slots)) {
            return self.gated(relation, conditions, demand);
        }
        let mut node = self.repeated_or_hashed(relation, conditions, demand)?;
        node.pair_work = node.pair_work.max(self.pair_work(relation, conditions));
        Some(node)
    }

    fn repeated_or_hashed(
        &mut self,
        relation: &Relation,
        conditions: &[Arc<Value>],
        demand: Demand<'_>,
    ) -> Option<Node> {
        // Its calls are made once.
        if relation.acts
            && demand.loops > 1.0
            && demand.order.is_empty()
            && relation.reads.is_empty()
        {
            return self.hashed(relation, conditions, false);
        }
        if self.is_hashed_in_round(relation, conditions, demand) {
            return self.hashed(relation, conditions, false);
        }
        let repeated = super::with_stack(|| self.for_each_loop(relation, conditions, demand));
        if let Some(Node { estimate, .. }) = repeated
            && self.is_hashed_for_outer_row(relation, conditions, demand)
        {
            let lazy = self.hashed(relation, conditions, true);
            return lazy.map(|lazy| Node { estimate, ..lazy }).or(repeated);
        }
        let may_keep = demand.loops > 1.0
            && demand.order.is_empty()
            && relation.reads.is_empty()
            && !self.is_volatile(relation);
        // What a serializable transaction reads beyond its need conflicts with more writes.
        let is_narrow =
            || self.ctx.view.reads.is_some() && repeated.as_ref().is_some_and(scans::is_lookup);
        let hashed = (may_keep && !is_narrow())
            .then(|| self.hashed(relation, conditions, false))
            .flatten();
        // The size of a WITH query is often a guess. To hash too few rows loses little, to scan too many in each loop much.
        let is_guess = matches!(
            relation.kind,
            Kind::Source(Source::Common(..) | Source::Returned(..), _)
        );
        if is_guess
            && demand.loops * cost::PASS > cost::KEEP
            && conditions
                .iter()
                .any(|it| it.sides(&relation.slots).is_some())
        {
            return hashed.or(repeated);
        }
        let may_end_early = hashed.is_some() && demand.rows.is_finite();
        let best = demand.cheapest([repeated, hashed])?;
        // It counts on early matches and few loops. Without them it would scan the table for each outer row.
        if may_end_early && scans::is_whole_scan(&best) && takes_lazy_hash(relation, conditions) {
            let lazy = self.hashed(relation, conditions, true)?;
            let estimate = best.estimate;
            return Some(Node { estimate, ..lazy });
        }
        Some(best)
    }

    /// Whether rows that come of a working table are looked up by an equality, many times in a round. Their number is always a guess.
    fn is_hashed_in_round(
        &self,
        relation: &Relation,
        conditions: &[Arc<Value>],
        demand: Demand<'_>,
    ) -> bool {
        let own = &relation.slots;
        let is_lookup = |it: &Arc<Value>| {
            it.sides(own).is_some() && it.reads.iter().any(|slot| !own.contains(slot))
        };
        demand.loops > super::bind::ROUNDS
            && demand.order.is_empty()
            // Its rows might be pulled, and those of the recursion not: see `Calls::of`.
            && !self.made.calls_routines
            && conditions.iter().any(is_lookup)
            && !relation.has_table()
            && self.is_of_round(relation)
    }

    /// Whether rows that are made of an outer row, as by `unnest`, are looked up by something else. Their number is always a guess.
    fn is_hashed_for_outer_row(
        &self,
        relation: &Relation,
        conditions: &[Arc<Value>],
        demand: Demand<'_>,
    ) -> bool {
        let own = &relation.slots;
        let is_other = |slot: &Slot| !own.contains(slot) && !relation.reads.contains(slot);
        let is_lookup = |it: &Arc<Value>| it.sides(own).is_some() && it.reads.iter().any(is_other);
        // Keys, and conditions on its own slots, are computed for all rows.
        let needs_no_guard = |it: &Arc<Value>| {
            let stays_above =
                it.sides(own).is_none() && it.reads.iter().any(|it| !own.contains(it));
            it.risk == Risk::None || conditions.len() == 1 || stays_above
        };
        demand.loops > 1.0
            && demand.order.is_empty()
            && !relation.reads.is_empty()
            // No rows are pulled.
            && !self.made.calls_routines
            && self.made.sites.is_empty()
            && conditions.iter().any(is_lookup)
            && conditions.iter().all(needs_no_guard)
            && relation.is_plain_set()
            && !self.is_volatile(relation)
            && self.innermost_round(&relation.reads).is_none()
    }

    /// Conditions that are the same for all rows are tested before any is read.
    fn gated(
        &mut self,
        relation: &Relation,
        conditions: &[Arc<Value>],
        demand: Demand<'_>,
    ) -> Option<Node> {
        let (own, gates) = split(conditions, |it| it.reads_any(&relation.slots));
        let is_shut = |it: &Arc<Value>| {
            self.known(&it.scalar)
                .is_some_and(|it| it != Datum::Bool(true))
        };
        let is_shut = gates.iter().any(is_shut);
        let (outer, inner) = (
            Box::new(filter(joins::one_row(), gates, 1.0)),
            Box::new(self.best(relation, &own, demand)?),
        );
        let behind = if is_shut {
            joins::one_row().estimate
        } else {
            inner.estimate
        };
        let estimate = Estimate {
            once: outer.estimate.once + behind.once,
            start: outer.estimate.rest + behind.start,
            ..behind
        };
        Some(Node::new(
            Operator::Loop {
                outer,
                inner,
                is_left: false,
            },
            estimate,
        ))
    }

    fn for_each_loop(
        &mut self,
        relation: &Relation,
        conditions: &[Arc<Value>],
        demand: Demand<'_>,
    ) -> Option<Node> {
        match &relation.kind {
            Kind::Table { .. } => self.scan(relation, conditions, demand),
            Kind::Join(join) => self.join_order(join, &relation.slots, conditions, demand),
            Kind::Step(Step::Compute(values), input) => {
                self.computing(relation, values, input, conditions, demand)
            }
            Kind::Step(step, input) => self.step(relation, step, input, conditions, demand),
            Kind::Ordered(order, input) if order.starts_with(demand.order) => {
                self.sorted(input, conditions, Demand { order, ..demand })
            }
            Kind::Barrier(input) => {
                let (below, above) = split(conditions, |it| it.only_compares(&relation.slots));
                self.made.barriers += 1;
                let node = self.best(input, &below, self.before(&above, relation, demand));
                self.made.barriers -= 1;
                Some(self.filtered(node?, above, relation))
            }
            Kind::Ordered(..) => None,
            _ if !demand.order.is_empty() => None,
            Kind::Catalog(table) => Some(self.catalog_scan(*table, relation, conditions)),
            Kind::Source(source, estimate) => Some(self.filtered(
                Node::new(Operator::Source(source.clone()), *estimate),
                conditions.to_vec(),
                relation,
            )),
            Kind::Union(parts, columns) => {
                let (below, above) =
                    split(conditions, |it| it.has_known_subqueries(&relation.slots));
                let node = self.appended(
                    parts,
                    columns,
                    &below,
                    self.before(&above, relation, demand),
                )?;
                Some(self.filtered(node, above, relation))
            }
        }
    }

    /// Reads the relation once, and finds the rows of each loop in a hash table.
    fn hashed(
        &mut self,
        relation: &Relation,
        conditions: &[Arc<Value>],
        is_lazy: bool,
    ) -> Option<Node> {
        let own = &relation.slots;
        let (fixed, varying) = split(conditions, |it| {
            it.reads.iter().all(|slot| own.contains(slot))
        });
        let input = self.best(relation, &fixed, Demand::ALL)?;
        let (equal, others) = split(&varying, |it| it.sides(own).is_some());
        let (mut keys, probes): (Vec<_>, _) = equal
            .iter()
            .filter_map(|it| it.sides(own))
            .map(|(key, probe)| (key.clone(), probe.clone()))
            .unzip();
        // Calls get a step of their own, which can be pulled.
        let mut calls = Vec::new();
        for key in keys.iter_mut().filter(|it: &&mut Scalar| it.waits()) {
            let slot = self.slot(SqlType::Unknown, Origin::Computed);
            let call = std::mem::replace(key, Scalar::Column(slot));
            calls.push((slot, Arc::new(Value::new(call, Vec::new()))));
        }
        let all = input.estimate;
        let input = match calls.is_empty() {
            true => input,
            false => input.then(Step::Compute(calls), all),
        };
        let rows = all.rows * self.selectivity(&equal, relation, all.rows);
        let estimate = Estimate {
            rows,
            once: all.total() + all.rows * cost::KEEP,
            start: cost::PASS,
            rest: rows * cost::PASS,
        };
        let found = input
            .then(
                Step::Hash {
                    keys,
                    probes,
                    is_lazy,
                    round: self.innermost_round(&relation.reads),
                    outer: Vec::from_iter(relation.reads.iter().copied().filter(|_| is_lazy)),
                },
                estimate,
            )
            .providing(relation);
        let share = self.selectivity(&others, relation, all.rows);
        Some(filter(found, [equal, others].concat(), share))
    }

    /// In the demanded order: as they come, sorted, or sorted within the order of the first keys until there are enough.
    fn sorted(
        &mut self,
        relation: &Relation,
        conditions: &[Arc<Value>],
        demand: Demand<'_>,
    ) -> Option<Node> {
        let sort = |input: Node, taken: Estimate, presorted| {
            let step = Step::Sort {
                order: demand.order.to_vec(),
                limit: None,
                presorted,
            };
            let estimate = taken.each(cost::KEEP).blocking(input.estimate.rows);
            input.then(step, estimate).providing(relation)
        };
        let natural = self.best(relation, conditions, demand);
        let whole = self
            .best(relation, conditions, demand.all_rows())
            .map(|input| {
                let all = self.collating(input.estimate, demand);
                sort(input, all, 0)
            });
        let (mut nodes, mut groups) = (vec![natural, whole], 1.0);
        let may_presort = demand.rows.is_finite() && !relation.acts;
        for presorted in (1..demand.order.len()).filter(|_| may_presort) {
            let by_first = Demand {
                order: &demand.order[..presorted],
                rows: demand.rows + 1.0,
                ..demand
            };
            let Some(input) = self.best(relation, conditions, by_first) else {
                break;
            };
            groups *= self.sorted_values(demand.order[presorted - 1].slot, relation, conditions);
            let (all, ties) = (input.estimate, input.estimate.rows / groups);
            nodes.push(Some(Node {
                estimate: Estimate {
                    start: all.until(ties + 1.0),
                    ..all.each(2.0 * cost::KEEP)
                },
                ..sort(input, all, presorted)
            }));
            if ties <= demand.rows || presorted == MAX_PRESORTED {
                break;
            }
        }
        demand.cheapest(nodes)
    }

    /// With what a collation adds to a sort of these rows. DataFusion has that work even where an index has the order.
    fn collating(&mut self, input: Estimate, demand: Demand<'_>) -> Estimate {
        let key = demand.order[0];
        if key.texts.collation_of(&self.made.types[key.slot]).is_none() {
            return input;
        }
        let each = cost::TEXT_COMPARISON + cost::TEXT_KEY * (demand.rows / input.rows).min(1.0);
        let work = self.made.batch_sorts.entry(key.slot).or_default();
        *work = work.max(input.rows * each);
        input.each(each)
    }

    fn appended(
        &mut self,
        parts: &[(Relation, Vec<Slot>)],
        columns: &[Slot],
        conditions: &[Arc<Value>],
        demand: Demand<'_>,
    ) -> Option<Node> {
        let mut nodes = Vec::new();
        for (part, own) in parts {
            let moved = |it: &Arc<Value>| Arc::new(it.moved(columns, own));
            let node = self.best(
                part,
                &conditions.iter().map(moved).collect::<Vec<_>>(),
                demand,
            )?;
            nodes.push((node, own.clone()));
        }
        let sum = nodes.iter().map(|(node, _)| node.estimate).sum();
        Some(Node::new(Operator::Union(nodes, columns.to_vec()), sum))
    }

    /// The demand on rows that are yet to meet these conditions.
    fn before<'d>(
        &self,
        conditions: &[Arc<Value>],
        relation: &Relation,
        demand: Demand<'d>,
    ) -> Demand<'d> {
        Demand {
            rows: demand.rows / self.selectivity(conditions, relation, estimates::UNKNOWN_DISTINCT),
            ..demand
        }
    }

    fn filtered(&self, node: Node, conditions: Conditions, relation: &Relation) -> Node {
        let share = self.selectivity(&conditions, relation, node.estimate.rows);
        filter(node, conditions, share)
    }
}

/// Conditions of several clauses and views in the order that [`crate::query::term_order`] gives the terms of one.
fn safe_first(conditions: &[Arc<Value>]) -> Cow<'_, [Arc<Value>]> {
    let mut sorted = Cow::Borrowed(conditions);
    if !conditions.is_sorted_by_key(|it| it.risk) {
        sorted.to_mut().sort_by_key(|it| it.risk);
    }
    sorted
}

/// A hash table tests the conditions in another order, in which they must not need each other as guards.
fn takes_lazy_hash(relation: &Relation, conditions: &[Arc<Value>]) -> bool {
    let own = &relation.slots;
    let is_key = |it: &Arc<Value>| {
        it.sides(own).is_some() && it.reads.iter().any(|slot| !own.contains(slot))
    };
    matches!(relation.kind, Kind::Table { family: None, .. })
        && conditions.iter().any(is_key)
        && conditions
            .iter()
            .all(|it| it.risk == Risk::None && it.subqueries.is_empty())
}

/// `share` of the rows meet the conditions.
fn filter(node: Node, mut conditions: Conditions, share: f64) -> Node {
    if conditions.is_empty() {
        return node;
    }
    // A value that is the same for all rows costs no more than a parameter, and keeps its place as a guard.
    conditions.sort_by_key(|it| {
        !it.subqueries
            .iter()
            .all(|it| it.is_value_without(&(0..Slot::MAX)))
    });
    let rows = node.estimate.rows * share;
    let mut estimate = node.estimate;
    let mut passing = share;
    for _ in conditions.iter().filter(|it| !it.subqueries.is_empty()) {
        passing /= estimates::UNKNOWN_SHARE;
    }
    for condition in &conditions {
        // Subqueries run for the rows that have met the other conditions.
        estimate.rows = node.estimate.rows
            * if condition.subqueries.is_empty() {
                1.0
            } else {
                passing.min(1.0)
            };
        estimate = evaluating(estimate, condition);
    }
    node.then(Step::Filter(conditions), Estimate { rows, ..estimate })
}

/// With the work of an expression for each row.
fn evaluating(mut estimate: Estimate, value: &Value) -> Estimate {
    for (test, output) in value.queries() {
        let inner = output.node.estimate;
        let work = inner.until(if matches!(test, Test::Exists) {
            1.0
        } else {
            f64::INFINITY
        });
        estimate.once += inner.once;
        match output.kept_for.is_some() {
            true => estimate.once += work,
            false => estimate = estimate.each(work),
        }
    }
    estimate.each(value.work)
}

fn split(conditions: &[Arc<Value>], test: impl Fn(&Value) -> bool) -> (Conditions, Conditions) {
    conditions.iter().cloned().partition(|it| test(it))
}

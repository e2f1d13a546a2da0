//! Conditions and orders on the computed columns of a view or subquery.
//!
//! A condition goes on down with the expression in the column's place. There it may meet an index, or turn out to be the same for all rows:
//! `kind = 'post'` reads only one part of a union whose parts have a constant each.
//!
//! **Guarantee:** what may fail goes only to a single table, behind that table's conditions. A join may be there to guard it.
//! Behind a barrier it stays in its place, as its error would show a hidden row.

use super::{Demand, evaluating, split};
use crate::direct::Scalar;
use crate::direct::access::conjuncts;
use crate::query::term_order::Risk;
use crate::rows::plan::{Node, Order, Step};
use crate::rows::planner::Planner;
use crate::rows::relation::{Kind, Relation};
use crate::rows::value::{Computed, Conditions, Slot, Value, reads_any};
use std::sync::Arc;

/// What a condition may grow by at one step, in [`crate::rows::cost`]'s unit: about twenty calls. Views over views would multiply it.
const MAX_ADDED_WORK: f64 = 3.0;

impl Planner<'_> {
    /// The `relation` computes these values for the rows of its `input`.
    pub(super) fn computing(
        &mut self,
        relation: &Relation,
        values: &Computed,
        input: &Relation,
        conditions: &[Arc<Value>],
        demand: Demand<'_>,
    ) -> Option<Node> {
        if !self.may_pass_order(values, input, demand) {
            return None;
        }
        let is_plain = !relation.acts && !self.is_volatile(relation);
        let (mut below, mut above) = (Vec::new(), Vec::new());
        for condition in conditions {
            if !condition.reads_one_of(values) {
                below.push(Arc::clone(condition));
            } else if is_plain
                && let Some(terms) = inlined(condition, relation, values, || {
                    self.made.barriers == 0 && above.is_empty() && tests_in_order(input)
                })
            {
                below.extend(terms);
            } else {
                above.push(Arc::clone(condition));
            }
        }
        let node = self.best(input, &below, self.before(&above, relation, demand))?;
        Some(self.tested_first(node, values, &above, relation))
    }

    /// Whether the input of a step with these values may be asked for the demanded order.
    pub(super) fn may_pass_order(
        &self,
        values: &Computed,
        input: &Relation,
        demand: Demand<'_>,
    ) -> bool {
        let is_own = |slot: &Slot| values.iter().any(|it| it.0 == *slot);
        // A table may have an index of a key's expression, if that reads nothing that is made here.
        let passes = |key: &Order| match self.made.sorted.get(&key.slot) {
            Some(_) if is_own(&key.slot) => !input.slots.contains(&key.slot),
            Some(key) => !key.any(&mut |it| matches!(it, Scalar::Column(slot) if is_own(slot))),
            None => !is_own(&key.slot),
        };
        // It may also have one that needs no sort before the calls.
        let sorts_calls = !demand.order.is_empty() && values.iter().any(|(_, it)| it.acts);
        demand.order.iter().all(passes) && (!sorts_calls || input.is_table())
    }

    /// The expression of a key that is computed above the relation, if it reads only that.
    pub(super) fn key_above(&self, key: Slot, relation: &Relation) -> Option<&Scalar> {
        let mut is_other =
            |it: &Scalar| matches!(it, Scalar::Column(slot) if !relation.slots.contains(slot));
        (self.made.sorted.get(&key)).filter(|it| !it.any(&mut is_other))
    }

    /// Computes the values that the conditions read, and the others only for the rows that meet them. As in PostgreSQL, calls that act
    /// are among the latter.
    fn tested_first(
        &self,
        input: Node,
        values: &Computed,
        conditions: &[Arc<Value>],
        relation: &Relation,
    ) -> Node {
        let (late, early) = split(conditions, |it| {
            values
                .iter()
                .any(|(slot, value)| value.acts && it.reads.contains(slot))
        });
        let is_tested =
            |(slot, _): &(Slot, Arc<Value>)| early.iter().any(|it| it.reads.contains(slot));
        let (tested, others): (Vec<_>, Vec<_>) = values.iter().cloned().partition(is_tested);
        let halves = [(tested, early), (others, late)].into_iter();
        halves
            .filter(|(values, _)| !values.is_empty())
            .fold(input, |node, (values, conditions)| {
                let step = Step::Compute(values);
                let estimate = step.values().into_iter().fold(node.estimate, evaluating);
                self.filtered(node.then(step, estimate), conditions, relation)
            })
    }
}

/// The condition with the expressions of the `values` that it reads. `keeps_guards`: all conditions before it would still come first.
fn inlined(
    condition: &Value,
    relation: &Relation,
    values: &Computed,
    keeps_guards: impl FnOnce() -> bool,
) -> Option<Conditions> {
    let own = &relation.slots;
    let value_of = |slot: Slot| Some(&values.iter().find(|it| it.0 == slot)?.1);
    let read = || condition.reads.iter().filter_map(|slot| value_of(*slot));
    let risk = read().fold(condition.risk_for(own), |all, it| all.max(it.risk));
    if !condition.has_known_subqueries(own)
        || read().any(|it| !it.subqueries.is_empty() || it.scalar.waits())
        || risk == Risk::Any && !keeps_guards()
    {
        return None;
    }
    let mut whole = condition.with_slots(|slot| Some(value_of(slot)?.scalar.clone()));
    whole.risk = risk;
    if whole.work > condition.work + MAX_ADDED_WORK {
        return None;
    }
    if whole.is_counted || !whole.subqueries.is_empty() {
        return Some(vec![Arc::new(whole)]);
    }
    let terms = conjuncts(&whole.scalar).iter().map(|term| {
        let term = whole.restated(term.clone(), Vec::new());
        term.with_implied(&|it| !reads_any(it, own))
    });
    Some(terms.flatten().collect())
}

/// Whether it tests further conditions only on the rows that have met its own.
pub(super) fn tests_in_order(relation: &Relation) -> bool {
    match &relation.kind {
        Kind::Table { .. } => true,
        Kind::Step(Step::Compute(values), input) => {
            values
                .iter()
                .all(|(_, it)| it.subqueries.is_empty() && !it.scalar.waits())
                && tests_in_order(input)
        }
        Kind::Join(join) => {
            join.conditions.iter().all(|it| it.subqueries.is_empty())
                && matches!(&join.members[..], [only] if only.optional.is_none() && tests_in_order(&only.relation))
        }
        _ => false,
    }
}

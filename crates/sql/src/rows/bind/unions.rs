//! The first rows of an ordered UNION ALL are among the first rows of its parts. So each part gets the order and the limit too, and can
//! follow an index of its own.

use super::joins::restricted;
use crate::direct::Scalar;
use crate::rows::plan::{Aggregate, Limit, Order, Step};
use crate::rows::planner::Planner;
use crate::rows::relation::{Kind, Member, Relation};
use crate::rows::value::{Conditions, Slot, Value};
use std::sync::Arc;

impl Planner<'_> {
    /// The input of a limit.
    pub(super) fn with_limited_parts(&self, mut input: Relation, limit: &Limit) -> Relation {
        if limit.fetch.is_some() && limit.inputs.is_empty() && limit.ties.is_none() {
            let limit = Limit {
                gives_skipped: true,
                ..limit.clone()
            };
            self.limit_parts(&mut input, &limit, &[], Vec::new());
        }
        input
    }

    /// The input of an aggregate that stands alone and has no groups. For `min` or `max` of a column, one row of each part will do.
    pub(super) fn with_extreme_parts(
        &self,
        mut input: Relation,
        aggregate: &Aggregate,
    ) -> Relation {
        if let (Some(side), [slot]) = (aggregate.function.extreme(), &aggregate.arguments[..])
            && aggregate.filter.is_none()
            && aggregate.inputs.is_empty()
            && !input.acts
        {
            let key = Order {
                ascending: side.is_lt(),
                nulls_first: side.is_gt(),
                ..Order::ascending(*slot)
            };
            let not_null = Value::new(Scalar::Column(*slot).not_null(), Vec::new());
            self.limit_parts(
                &mut input,
                &Limit::one_row(),
                &[key],
                vec![Arc::new(not_null)],
            );
        }
        input
    }

    /// `order` and `conditions` are those between the limit and this relation. Returns whether it has changed.
    fn limit_parts(
        &self,
        relation: &mut Relation,
        limit: &Limit,
        order: &[Order],
        mut conditions: Conditions,
    ) -> bool {
        let has_changed = match &mut relation.kind {
            Kind::Step(Step::Compute(values), input) => {
                !conditions.iter().any(|it| it.reads_one_of(values))
                    && self.limit_parts(input, limit, order, conditions)
            }
            Kind::Ordered(own, input) if order.is_empty() => {
                self.limit_parts(input, limit, own, conditions)
            }
            Kind::Join(join) => {
                conditions.extend(join.conditions.iter().cloned());
                let [first, others @ ..] = &mut join.members[..] else {
                    return false;
                };
                // Each row of the first is then among those of the join.
                let keeps_rows = |other: &Member| {
                    other.optional.is_some()
                        && !conditions
                            .iter()
                            .any(|it| it.reads_any(&other.relation.slots))
                };
                let own = &first.relation.slots;
                first.optional.is_none()
                    && (others.is_empty() || !order.is_empty() && others.iter().all(keeps_rows))
                    && conditions.iter().all(|it| it.has_known_subqueries(own))
                    && self.limit_parts(&mut first.relation, limit, order, conditions)
            }
            Kind::Union(parts, columns) if !order.is_empty() => {
                let limited = |(part, own): (Relation, Vec<Slot>)| {
                    let order = self.order_of_part(order, columns, &own);
                    let Some(order) = order.filter(|_| !has_limit(&part)) else {
                        return (part, own);
                    };
                    let moved = conditions
                        .iter()
                        .map(|it| Arc::new(it.moved(columns, &own)));
                    (
                        first_rows(restricted(part, moved.collect()).0, order, limit),
                        own,
                    )
                };
                *parts = std::mem::take(parts).into_iter().map(limited).collect();
                true
            }
            _ => false,
        };
        if has_changed {
            // It may read more from outside now.
            let kind = std::mem::replace(&mut relation.kind, Kind::Join(Default::default()));
            *relation = Relation::new(kind, relation.slots.clone());
        }
        has_changed
    }

    /// `None` unless the keys are among the union's `columns`, and those of the part sort alike.
    fn order_of_part(&self, order: &[Order], columns: &[Slot], own: &[Slot]) -> Option<Vec<Order>> {
        let in_part = |key: &Order| {
            let slot = own[columns.iter().position(|it| *it == key.slot)?];
            (self.made.types[slot] == self.made.types[key.slot]).then_some(Order { slot, ..*key })
        };
        order.iter().map(in_part).collect()
    }
}

/// Such a part gains little. And a sort plans its input in several ways, which would multiply in unions within each other.
fn has_limit(part: &Relation) -> bool {
    match &part.kind {
        Kind::Step(Step::Limit(_), _) => true,
        Kind::Step(_, input) | Kind::Ordered(_, input) | Kind::Barrier(input) => has_limit(input),
        Kind::Join(join) => matches!(&join.members[..], [only] if has_limit(&only.relation)),
        _ => false,
    }
}

fn first_rows(rows: Relation, order: Vec<Order>, limit: &Limit) -> Relation {
    let slots = rows.slots.clone();
    let sorted = Relation::new(Kind::Ordered(order, Box::new(rows)), slots.clone());
    Relation::new(
        Kind::Step(Step::Limit(limit.clone()), Box::new(sorted)),
        slots,
    )
}

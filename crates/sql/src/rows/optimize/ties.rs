//! Pages that begin behind a row: `WHERE (a, b) > (x, y) ORDER BY a, b`.
//!
//! An index is bounded by `a >= x`, which the condition implies. Where many rows tie in `a`, such a scan would pass over all of
//! those before `y`. So the table is read twice: by `a = x AND b > y`, and then by `a > x`.

use super::Demand;
use crate::direct::Scalar;
use crate::direct::access::conjuncts;
use crate::direct::choice::ordered_column;
use crate::direct::implication::is_written_alike;
use crate::direct::implied::{self, is_same_value};
use crate::functions::comparison::Comparison;
use crate::rows::plan::{Node, Order};
use crate::rows::planner::Planner;
use crate::rows::relation::Relation;
use crate::rows::value::{Conditions, Value};
use std::sync::Arc;

/// To pass over fewer rows is cheaper than a second scan.
const MANY_TIES: f64 = 16.0;

/// `beyond OR ties`, of which no row meets both.
struct Halves<'s> {
    beyond: &'s Scalar,
    ties: &'s Scalar,
    ties_first: bool,
}

impl Planner<'_> {
    /// `None`: the conditions or the order are of another kind, or few of the table's `rows` tie.
    pub(super) fn with_ties_apart(
        &mut self,
        table: &Relation,
        rows: f64,
        conditions: &[Arc<Value>],
        demand: Demand<'_>,
    ) -> Option<Node> {
        let (key, later) = demand.order.split_first()?;
        if rows * self.column(key.slot)?.largest_share() < MANY_TIES {
            return None;
        }
        let is_fixed = |value: &Scalar| {
            !value.any(&mut |it| matches!(it, Scalar::Column(slot) if table.slots.contains(slot)))
                && !value.is_volatile()
                && !value.waits()
        };
        let mut plain = conditions.iter().filter(|it| it.subqueries.is_empty());
        let (whole, halves) =
            plain.find_map(|it| Some((it, Halves::of(&it.scalar, *key, &is_fixed)?)))?;
        // Each half says more than these, and its rows would be estimated by both.
        let bounds = implied::terms(&whole.scalar, &is_fixed);
        let mut others = conditions.to_vec();
        others.retain(|it| {
            !Arc::ptr_eq(it, whole)
                && !bounds
                    .iter()
                    .any(|bound| is_written_alike(bound, &it.scalar))
        });
        let with = |half: &Scalar| -> Conditions {
            let terms = conjuncts(half).iter().cloned();
            let own = terms.flat_map(|it| Value::new(it, Vec::new()).with_implied(&is_fixed));
            others.iter().cloned().chain(own).collect()
        };
        let beyond = self.best(table, &with(halves.beyond), demand)?;
        let ties = self.best(
            table,
            &with(halves.ties),
            Demand {
                order: later,
                ..demand
            },
        )?;
        Some(Node::appended(match halves.ties_first {
            true => vec![ties, beyond],
            false => vec![beyond, ties],
        }))
    }
}

impl<'s> Halves<'s> {
    /// Of `key > x OR key = x AND …`, and of the same with `<`.
    fn of(term: &'s Scalar, key: Order, is_fixed: &dyn Fn(&Scalar) -> bool) -> Option<Self> {
        let Scalar::Or(alternatives) = term else {
            return None;
        };
        let [beyond, ties] = &alternatives[..] else {
            return None;
        };
        let on_key = |term: &'s Scalar| match term {
            Scalar::Compare {
                comparison,
                left,
                right,
                blank_padded: false,
            } if is_fixed(right) => {
                let (slot, texts) = ordered_column(left)?;
                // Texts of the same bytes tie in any order.
                let fits = texts == key.texts || *comparison == Comparison::Eq && texts.is_bytes();
                (slot == key.slot && fits).then_some((*comparison, &**right))
            }
            _ => None,
        };
        match (on_key(beyond)?, on_key(conjuncts(ties).first()?)?) {
            ((side @ (Comparison::Gt | Comparison::Lt), value), (Comparison::Eq, other))
                if is_same_value(value, other) =>
            {
                let ties_first = (side == Comparison::Gt) == key.ascending;
                Some(Halves {
                    beyond,
                    ties,
                    ties_first,
                })
            }
            _ => None,
        }
    }
}

//! Reads a table in the two [`Halves`] of a row comparison.

use super::Demand;
use crate::direct::Scalar;
use crate::direct::access::{OrderColumn, conjuncts};
use crate::direct::implication::is_written_alike;
use crate::direct::implied;
use crate::direct::ties::{Halves, MANY_TIES};
use crate::rows::plan::Node;
use crate::rows::planner::Planner;
use crate::rows::relation::Relation;
use crate::rows::value::{Conditions, Value, reads_any};
use std::sync::Arc;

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
            !reads_any(value, &table.slots) && !value.is_volatile() && !value.waits()
        };
        let key = OrderColumn {
            column: key.slot,
            ascending: key.ascending,
            nulls_first: key.nulls_first,
            texts: key.texts,
        };
        let mut plain = conditions.iter().filter(|it| it.subqueries.is_empty());
        let (whole, halves) =
            plain.find_map(|it| Some((it, Halves::of(&it.scalar, key, &is_fixed)?)))?;
        // Each half says more than these, and its rows would be estimated by both.
        let bounds = implied::terms(&whole.scalar, &is_fixed);
        let mut others = conditions.to_vec();
        others.retain(|it| {
            !bounds
                .iter()
                .any(|bound| is_written_alike(bound, &it.scalar))
        });
        let at = others.iter().position(|it| Arc::ptr_eq(it, whole))?;
        let with = |half: &Scalar| -> Conditions {
            let terms = conjuncts(half).iter().cloned();
            let own = terms.flat_map(|it| Value::new(it, Vec::new()).with_implied(&is_fixed));
            [&others[..at], &Vec::from_iter(own), &others[at + 1..]].concat()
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
        Some(Node::appended(halves.in_order(ties, beyond).into()))
    }
}

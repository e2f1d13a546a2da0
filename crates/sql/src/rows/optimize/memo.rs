//! The nodes that a relation has been given so far.
//!
//! A join asks each member for its rows in several ways, and a member that is a view asks its own members again for each of those.
//! Most of the questions are the same. Were they all answered anew, the search would grow exponentially with the depth of the views.

use super::Demand;
use crate::direct::implication::is_written_alike;
use crate::rows::plan::Node;
use crate::rows::value::{Conditions, Value};
use std::cell::RefCell;
use std::sync::Arc;

/// Of one relation. They are searched one by one.
const MAX_ENTRIES: usize = 128;

/// The best nodes for all rows in any order, by the magnitude of their loops and by their conditions.
#[derive(Default)]
pub struct Memo(RefCell<Vec<(i32, Conditions, Node)>>);

impl Memo {
    /// What `search` gives, or has given for the same question.
    pub(super) fn best(
        &self,
        conditions: &[Arc<Value>],
        demand: Demand<'_>,
        search: impl FnOnce() -> Option<Node>,
    ) -> Option<Node> {
        if demand.rows.is_finite() || !demand.order.is_empty() {
            return search();
        }
        // Rounded up: a node for one loop may not be fit for more.
        let loops = demand.loops.log2().ceil() as i32;
        for (magnitude, known, node) in self.0.borrow().iter() {
            if (*magnitude, known.len()) == (loops, conditions.len())
                && known.iter().zip(conditions).all(|(a, b)| is_same(a, b))
            {
                return Some(node.clone());
            }
        }
        let node = search()?;
        let mut entries = self.0.borrow_mut();
        if entries.len() < MAX_ENTRIES {
            entries.push((loops, conditions.to_vec(), node.clone()));
        }
        Some(node)
    }
}

/// A condition is made anew each time that it is moved into a union or spread over a join.
fn is_same(a: &Arc<Value>, b: &Arc<Value>) -> bool {
    Arc::ptr_eq(a, b)
        || [a, b].iter().all(|it| it.subqueries.is_empty() && !it.acts)
            && (&a.reads, a.is_hashable, a.is_counted) == (&b.reads, b.is_hashable, b.is_counted)
            && is_written_alike(&a.scalar, &b.scalar)
}

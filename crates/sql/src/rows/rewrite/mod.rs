//! What makes a relation simpler whatever the statistics say (decision 83).
//!
//! Views and ORMs ask for more than a query uses, and in layers. `unread` takes out what no result depends on. `pull_up` then
//! moves select lists above the joins, conditions and sorts around them, and `alternatives` adds what the joins' ORs imply.
//!
//! A relation with volatile calls stays as it is: how often those are made depends on its form.

mod alternatives;
mod pull_up;
mod unread;

use super::planner::Planner;
use super::relation::Relation;
use super::value::Slot;
use std::collections::BTreeSet;

type Slots = BTreeSet<Slot>;

impl Planner<'_> {
    /// A relation with the same rows in these columns.
    pub fn rewritten(&mut self, relation: Relation, columns: &[Slot]) -> Relation {
        if relation.acts || self.is_volatile(&relation) {
            return relation;
        }
        let read = unread::removed(relation, &mut columns.iter().copied().collect());
        self.pulled_up(read)
    }
}

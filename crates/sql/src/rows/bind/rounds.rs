//! What a recursion computes once in each round.
//!
//! A scan of the working table counts as reading a slot, the recursion's first column, so that nothing takes its rows for the same in
//! all rounds. A relation that reads no later slot from outside has the same rows throughout one round. The WITH queries, subqueries
//! and hash tables of such relations are kept until the next round begins, as others are until the execution ends.

use super::Bound;
use super::sources::in_memory;
use crate::rows::calls::inputs_of;
use crate::rows::cost::Estimate;
use crate::rows::optimize::Demand;
use crate::rows::plan::{Node, Operator, Output, Source, Step};
use crate::rows::planner::{Planned, Planner};
use crate::rows::relation::{Kind, Relation};
use crate::rows::value::Slot;
use datafusion::common::DFSchema;
use datafusion::logical_expr::{LogicalPlan, RecursiveQuery};
use std::sync::Arc;

/// Rounds that a recursion is taken to have, and rows in each.
pub const ROUNDS: f64 = 5.0;
const ROUND_ROWS: f64 = 3.0;

/// A recursion whose recursive term is being planned.
pub struct Round {
    /// The name of its working table, and the slot that stands for it.
    name: String,
    slot: Slot,
    /// See [`Source::Recursion`].
    kept: Vec<usize>,
}

impl Planner<'_> {
    pub(super) fn recursion(&mut self, query: &RecursiveQuery) -> Planned<Bound> {
        let columns = self.new_columns(query.static_term.schema());
        let slot = *columns.first().ok_or("a recursion without columns")?;
        let start = self.term(&query.static_term, 1.0)?;
        self.made.rounds.push(Round {
            name: query.name.clone(),
            slot,
            kept: Vec::new(),
        });
        let step = self.term(&query.recursive_term, ROUNDS);
        let Round { kept, .. } = self.made.rounds.pop().expect("it was pushed above");
        let step = step?;
        let (begun, round) = (start.node.estimate, step.node.estimate);
        let estimate = Estimate {
            rows: begun.rows + ROUNDS * round.rows,
            once: begun.once + round.once,
            start: begun.start,
            rest: begun.rest + ROUNDS * (round.start + round.rest),
        };
        let source = Source::Recursion {
            start,
            step,
            is_distinct: query.is_distinct,
            columns: columns.clone(),
            kept,
        };
        Ok((self.since(slot, Kind::Source(source, estimate)), columns))
    }

    fn term(&mut self, plan: &LogicalPlan, loops: f64) -> Planned<Arc<Output>> {
        let bound = self.inside(plan, &(Arc::new(DFSchema::empty()), Vec::new()))?;
        let demand = Demand {
            loops,
            ..Demand::ALL
        };
        self.output(bound, demand).map(Arc::new)
    }

    /// The scan of a working table, if there is one of this name.
    pub(super) fn working(&self, name: &str, columns: &[Slot]) -> Option<Kind> {
        let round = self.made.rounds.iter().rfind(|it| it.name == name)?;
        let source = Source::Working(round.slot, columns.to_vec());
        Some(Kind::Source(source, in_memory(ROUND_ROWS)))
    }

    /// Whether the last of the slots stands for the working table of a recursion around the step that is being planned. Earlier slots
    /// are filled outside of that recursion, and stay as they are while it runs.
    pub(super) fn are_of_rounds(&self, slots: &[Slot]) -> bool {
        let last = slots.iter().max();
        last.is_some_and(|slot| self.round_at(*slot).is_some())
    }

    fn round_at(&self, slot: Slot) -> Option<usize> {
        self.made.rounds.iter().position(|it| it.slot == slot)
    }

    /// The place in `Made::rounds` of the innermost recursion whose working table is among these slots.
    pub fn innermost_round(&self, slots: &[Slot]) -> Option<usize> {
        slots.iter().filter_map(|slot| self.round_at(*slot)).max()
    }

    /// Whether a relation comes of a working table, and has the same rows throughout a round.
    pub fn is_of_round(&self, relation: &Relation) -> bool {
        self.are_of_rounds(&relation.reads) && !relation.acts && !self.is_volatile(relation)
    }

    /// A plan whose result is kept for as long as the working tables and the other slots that it reads stay the same.
    pub(super) fn run_again(&mut self, bound: Bound, demand: Demand<'_>) -> Planned<Arc<Output>> {
        let mut output = self.output(bound, demand)?;
        let outer = output
            .reads
            .iter()
            .filter(|it| self.round_at(**it).is_none());
        output.kept_for = Some(outer.copied().collect());
        if let Some(round) = self.innermost_round(&output.reads) {
            self.made.rounds[round].kept.push(output.node.id);
        }
        Ok(Arc::new(output))
    }

    /// Notes the hash tables of a finished plan that last for one round, and their inputs, whose rows may be pulled for them.
    pub fn note_tables_of_rounds(&mut self, top: &Node) {
        let mut left = Vec::from_iter((!self.made.rounds.is_empty()).then_some(top));
        while let Some(node) = left.pop() {
            match &node.operator {
                // Its terms were finished before.
                Operator::Source(_) => continue,
                Operator::Step(
                    Step::Hash {
                        round: Some(round), ..
                    },
                    input,
                ) => self.made.rounds[*round].kept.extend([node.id, input.id]),
                _ => {}
            }
            left.extend(inputs_of(node));
        }
    }
}

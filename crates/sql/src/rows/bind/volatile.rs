//! Volatile calls, and rows that are made only once.
//!
//! A call such as `random()` is a *draw*: like a subquery it runs before its expression and leaves its value in a slot, so the rest of the
//! expression may be looked at any number of times. A relation with a draw has other rows each time, so the optimiser must not choose
//! how often it runs:
//!
//! - a condition with one is a step of its own above its join;
//! - a side of a join that has one runs once, and its rows are kept. If it is LATERAL, it runs for each row of the whole other side;
//! - a subquery that reads nothing from outside and a WITH query run once anyway, and are not volatile for those who read them.
//!
//! Other places are refused. A subquery that locks rows for each outer row ([`locking_calls`]) is a draw too.
//!
//! So is an advisory lock, if it lies under a LIMIT or in a query without FROM, as in job queues. It is taken between attempts (decision 91).
//!
//! Calls of volatile routines and sequences stay in their expressions, for [`crate::rows::stages`]. Where the plan has no stages, those of
//! routines are draws as advisory locks are (decision 92). A set in FROM whose arguments read no row is then called once, when its rows are
//! first needed. So it is not volatile for those who read them, as in PostgreSQL, and may stand anywhere.

use super::Bound;
use super::sources::{in_memory, of_kept};
use crate::direct::Scalar;
use crate::direct::implication::is_written_alike;
use crate::functions::{ScalarFunction, Volatility};
use crate::query::{FunctionUdf, in_order, locking_calls};
use crate::rows::optimize::Demand;
use crate::rows::plan::{Output, Source, Step};
use crate::rows::planner::{Origin, Planned, Planner, Scope};
use crate::rows::relation::{Kind, Relation};
use crate::rows::stages;
use crate::rows::value::{Asked, Slot, Subquery};
use datafusion::logical_expr::Expr;
use std::sync::Arc;
use types::SqlType;

/// Volatile functions that do nothing but give a value.
const WITHOUT_EFFECTS: [&str; 7] = [
    "clock_timestamp",
    "gen_random_uuid",
    "random",
    "random_normal",
    "uuid_generate_v4",
    "uuidv4",
    "uuidv7",
];

pub const REPEATED: &str =
    "a volatile call in a place that may run more or less often than it is written";

pub const UNLIMITED_LOCKS: &str = "advisory locks that no LIMIT bounds";

pub(super) fn is_draw(function: &ScalarFunction) -> bool {
    match &function.callee {
        Some(callee) => locking_calls::is_one(callee),
        None if function.is_advisory() => true,
        None => {
            function.volatility == Volatility::Volatile
                && !function.waits()
                && WITHOUT_EFFECTS.contains(&function.name)
        }
    }
}

/// Whether it is a volatile routine that only its session can run.
pub(super) fn is_acting_routine(function: &ScalarFunction) -> bool {
    stages::acts(function)
        && (function.callee.as_ref()).is_some_and(|it| !locking_calls::is_one(it))
}

/// Of a draw: whether no attempt can make it.
pub fn is_made_between_attempts(function: &ScalarFunction) -> bool {
    function.is_advisory() || is_acting_routine(function)
}

impl Planner<'_> {
    /// A call that is taken out of its expression. `scope`: of that expression.
    pub(super) fn draw(
        &mut self,
        function: &Arc<ScalarFunction>,
        arguments: Vec<Scalar>,
        returns: SqlType,
        scope: &Scope,
    ) -> Planned<Subquery> {
        let reads_row =
            |it: &Scalar| matches!(it, Scalar::Column(slot) if *slot >= self.params.len());
        let is_fixed = |it: &Scalar| !it.is_volatile() && !it.any(&mut |part| reads_row(part));
        let is_table = is_acting_routine(function)
            && (function.callee.as_ref()).is_some_and(|it| it.routine.returns_set)
            && scope.1.is_empty()
            && arguments.iter().all(is_fixed);
        let call = Scalar::Call {
            function: Arc::clone(function),
            integers: None,
            arguments,
        };
        let (slot, site) = (
            self.slot(returns, Origin::Computed),
            Arc::as_ptr(function).addr(),
        );
        // The binder's copies of an operand must be one call.
        if is_table {
            // The optimiser orders several as it likes, so they must be alike, as those of one view are.
            let drawn = &mut self.made.drawn_sets;
            let is_alike = drawn.values().all(|it| is_written_alike(it, &call));
            if !is_alike || drawn.insert(site, call.clone()).is_some() {
                return Err(REPEATED);
            }
        } else if is_made_between_attempts(function) {
            if !self.made.acting_draws.insert(site) {
                return Err(REPEATED);
            } else if !scope.1.is_empty() || !self.made.scopes.is_empty() {
                self.made.unlimited_draws.push(slot);
                if !matches!(self.made.types[slot], SqlType::Bool | SqlType::Void) {
                    self.made.unguessed_draws.push(slot);
                }
            }
        } else if function.callee.is_some() {
            self.made.calls_routines = true;
            self.made.locking.push(slot);
        }
        self.made.volatile.extend((!is_table).then_some(slot));
        Ok(Subquery {
            slot,
            asked: if is_table {
                Asked::Once(call)
            } else {
                Asked::Draw(call)
            },
            pair_work: 0.0,
            guards: Vec::new(),
        })
    }

    /// Whether it may have other rows when it runs again.
    pub fn is_volatile(&self, relation: &Relation) -> bool {
        has_any(relation, &self.made.volatile)
    }

    /// Whether something that was bound after this slot was the next one is volatile.
    pub(super) fn draws_since(&self, first: Slot) -> bool {
        self.made.volatile.last().is_some_and(|slot| *slot >= first)
    }

    /// Of a condition on the slots from `first` on. If it rejects many rows, a LIMIT above does not bound the calls below, and each
    /// of those that cannot be guessed takes an attempt.
    pub(super) fn require_guessable(&self, first: Slot) -> Planned<()> {
        let mut unguessed = self.made.unguessed_draws.iter();
        let is_unbounded =
            unguessed.any(|it| *it >= first && self.made.unlimited_draws.contains(it));
        (!is_unbounded).then_some(()).ok_or(REPEATED)
    }

    /// Binds what the optimiser may run more or less often than it is written.
    pub(super) fn repeatable<T>(
        &mut self,
        bind: impl FnOnce(&mut Self) -> Planned<T>,
    ) -> Planned<T> {
        let first = self.next_slot();
        let bound = bind(self)?;
        (!self.draws_since(first)).then_some(bound).ok_or(REPEATED)
    }

    /// Binds a place in which no call may act, nor take an advisory lock unless a LIMIT within bounds it.
    pub(super) fn without_acts<T>(
        &mut self,
        bind: impl FnOnce(&mut Self) -> Planned<T>,
    ) -> Planned<T> {
        let calls = |it: &Self| (it.made.sites.len(), it.made.unlimited_draws.len());
        let before = calls(self);
        let bound = bind(self)?;
        (calls(self) == before).then_some(bound).ok_or(REPEATED)
    }

    /// A subquery in FROM makes its calls before its rows are sorted: no order passes a filter above calls.
    pub(super) fn fenced(&self, (rows, columns): Bound) -> Bound {
        if !rows.acts {
            return (rows, columns);
        }
        let (first, fence) = (rows.slots.start, Step::Filter(Vec::new()));
        (
            self.since(first, Kind::Step(fence, Box::new(rows))),
            columns,
        )
    }

    /// Whether a condition is only there to keep calls that act, which this executor makes anyway.
    pub(super) fn only_keeps_calls(&self, condition: &Expr, scope: &Scope) -> bool {
        let Expr::ScalarFunction(call) = condition else {
            return false;
        };
        let is_kept = |slot: &Slot| {
            self.made.types[*slot] != SqlType::Void || self.made.acting.contains(slot)
        };
        FunctionUdf::of(&call.func)
            .is_some_and(|it| it.function.callee.is_none() && it.function.name == in_order::NEEDED)
            && scope.1.iter().all(is_kept)
    }

    /// The plan of a relation that reads nothing from outside, and that the caller will run only once.
    pub(super) fn run_once(&mut self, bound: Bound, demand: Demand<'_>) -> Planned<Arc<Output>> {
        // All its rows are made, however few its reader takes.
        if has_any(&bound.0, &self.made.unlimited_draws) {
            return Err(UNLIMITED_LOCKS);
        }
        let own = bound.0.slots.clone();
        let output = self.output(bound, demand)?;
        self.made.volatile.retain(|slot| !own.contains(slot));
        Ok(Arc::new(output))
    }

    /// The rows of such a plan in new slots. `is_first`: its work counts for this reader.
    pub(super) fn reader(&mut self, output: &Arc<Output>, is_first: bool) -> Bound {
        let first = self.next_slot();
        let columns = self.slots_like(&output.columns);
        let estimate = match is_first {
            true => of_kept(output),
            false => in_memory(output.node.estimate.rows),
        };
        let source = Source::Common(Arc::clone(output), columns.clone(), None);
        (self.since(first, Kind::Source(source, estimate)), columns)
    }

    pub(super) fn slots_like(&mut self, slots: &[Slot]) -> Vec<Slot> {
        let like = |slot: &Slot| self.slot(self.made.types[*slot].clone(), Origin::Computed);
        slots.iter().map(like).collect()
    }

    /// A side of a join, with the same rows however often it runs.
    pub(super) fn steady(&mut self, side: Bound) -> Planned<Bound> {
        if !self.is_volatile(&side.0) {
            return Ok(side);
        }
        // A subquery may have to draw anew for each outer row. And no condition reaches rows that are kept, so too many would be locked.
        if !self.made.scopes.is_empty()
            || !side.0.reads.is_empty()
            || has_any(&side.0, &self.made.locking)
        {
            return Err(REPEATED);
        }
        let output = self.run_once(side, Demand::ALL)?;
        Ok(self.reader(&output, true))
    }
}

fn has_any(relation: &Relation, slots: &[Slot]) -> bool {
    slots.iter().any(|slot| relation.slots.contains(slot))
}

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
//! Calls that [act](crate::rows::calls::acts) stay in their expressions, and the optimiser moves nothing across them that would change
//! for which rows they are made. That can be too strict for a view that joins a set function. PostgreSQL calls a function in FROM whose
//! arguments read no row once, when its rows are first needed. So where a query is refused, it is bound again with such sets as
//! subqueries that run once, and may stand anywhere.

use super::Bound;
use super::sources::{in_memory, of_kept};
use crate::direct::Scalar;
use crate::functions::{ScalarFunction, Volatility, WITHOUT_EFFECTS};
use crate::query::nested::contains_subquery;
use crate::query::{FunctionUdf, in_order, locking_calls};
use crate::routines::Evaluation;
use crate::rows::calls::acts;
use crate::rows::optimize::Demand;
use crate::rows::plan::{Output, Source, Step};
use crate::rows::planner::{Origin, Planned, Planner, Scope};
use crate::rows::relation::{Join, Kind, Relation};
use crate::rows::value::{Asked, Slot, Subquery, Test};
use datafusion::logical_expr::Expr;
use std::sync::Arc;
use types::SqlType;

pub const REPEATED: &str =
    "a volatile call in a place that may run more or less often than it is written";

pub(super) fn is_draw(function: &ScalarFunction) -> bool {
    match (&function.callee, inlined(function)) {
        _ if function.volatility != Volatility::Volatile => false,
        (_, Some(body)) => is_volatile(body) && !body.any(&mut |it| has_effects(it)),
        (Some(callee), _) => locking_calls::is_one(callee),
        (None, _) => WITHOUT_EFFECTS.contains(&function.name),
    }
}

/// Whether it is a function of one expression that counts as volatile only because a call beside it may change settings.
pub(super) fn only_reads_settings(function: &ScalarFunction) -> bool {
    inlined(function).is_some_and(|body| !is_volatile(body))
}

fn inlined(function: &ScalarFunction) -> Option<&Scalar> {
    match &function.callee.as_ref()?.evaluation {
        Evaluation::Inline(body) => Some(body),
        _ => None,
    }
}

/// Of the body of such a function.
fn is_volatile(body: &Scalar) -> bool {
    body.any(&mut |part| match part {
        Scalar::Call { function, .. } => {
            function.volatility == Volatility::Volatile && !only_reads_settings(function)
        }
        other => matches!(other, Scalar::Physical(_)),
    })
}

/// Of one part of such a body.
fn has_effects(part: &Scalar) -> bool {
    match part {
        Scalar::Call { function, .. } => {
            function.volatility == Volatility::Volatile
                && !only_reads_settings(function)
                && !is_draw(function)
        }
        other => matches!(other, Scalar::Physical(_)),
    }
}

impl Planner<'_> {
    /// A call that is taken out of its expression.
    pub(super) fn draw(
        &mut self,
        function: &Arc<ScalarFunction>,
        arguments: Vec<Scalar>,
        returns: SqlType,
    ) -> Planned<Subquery> {
        // The binder's copies of an operand must be one call.
        if inlined(function).is_some() && !self.made.drawn.insert(Arc::as_ptr(function).addr()) {
            return Err(REPEATED);
        }
        let slot = self.slot(returns, Origin::Computed);
        if function.waits() {
            self.made.calls_routines = true;
            self.made.locking.push(slot);
        }
        self.made.volatile.push(slot);
        Ok(Subquery {
            slot,
            asked: Asked::Draw(Scalar::Call {
                function: Arc::clone(function),
                integers: None,
                arguments,
            }),
            pair_work: 0.0,
            guards: Vec::new(),
        })
    }

    /// The call as a subquery that runs once, if it is such a set: see the module.
    pub(super) fn kept_set(&mut self, call: &Expr, scope: &Scope) -> Planned<Option<Subquery>> {
        let is_fixed =
            |it: &Expr| !it.is_volatile() && !it.contains_outer() && !contains_subquery(it);
        let is_set = |it: &FunctionUdf| {
            let callee = it.function.callee.as_ref();
            acts(&it.function) && callee.is_some_and(|it| it.routine.returns_set)
        };
        if !self.keeps_sets
            || !scope.1.is_empty()
            || !matches!(call, Expr::ScalarFunction(call)
                if FunctionUdf::of(&call.func).is_some_and(is_set) && call.args.iter().all(is_fixed))
        {
            return Ok(None);
        }
        let row = self.since(self.next_slot(), Kind::Join(Join::default()));
        self.keeps_sets = false;
        let set = self.project(row, std::slice::from_ref(call), scope);
        self.keeps_sets = true;
        let (rows, columns) = set?;
        let acts = false;
        (self.subquery((Relation { acts, ..rows }, columns), Test::Single)).map(Some)
    }

    /// Whether it may have other rows when it runs again.
    pub fn is_volatile(&self, relation: &Relation) -> bool {
        has_any(relation, &self.made.volatile)
    }

    /// Whether something that was bound after this slot was the next one is volatile.
    pub(super) fn draws_since(&self, first: Slot) -> bool {
        self.made.volatile.last().is_some_and(|slot| *slot >= first)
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

    /// Binds a place in which no call may act.
    pub(super) fn without_acts<T>(
        &mut self,
        bind: impl FnOnce(&mut Self) -> Planned<T>,
    ) -> Planned<T> {
        let before = self.made.sites.len();
        let bound = bind(self)?;
        (self.made.sites.len() == before)
            .then_some(bound)
            .ok_or(REPEATED)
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

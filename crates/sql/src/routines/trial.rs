//! Calls that are tried without the session.
//!
//! Most calls of many routines only compute: a trigger that sets a column, a function of its arguments. The way through the queue
//! takes ten times as long as they do. So once the session has run a routine for a place in a plan, later calls there are first
//! tried on the spot, with the plans that the session has made.
//!
//! A *trial* does nothing that leaves a trace. It is given up at the first statement, volatile function or error, and when its
//! *fuel* is used up; the session then runs the call from its start. So a trial changes how long a call takes and nothing else.
//!
//! A trial is a plain function call. The routines that it calls are tried too, on the same fuel, which the thread keeps meanwhile.

use super::{Callee, Evaluation, Firing};
use crate::context::StatementContext;
use crate::direct::Scalar;
use crate::functions::Volatility;
use std::cell::Cell;
use std::sync::Arc;
use types::{Datum, Result};

/// For a call of a statement: some hundred instructions. Statements pause after 128 rows.
const FUEL: i32 = 16_384;

thread_local! {
    /// `None` outside of [`with_fuel`].
    static LEFT: Cell<Option<i32>> = const { Cell::new(None) };
}

/// Evaluates an expression whose routines are only tried, and take from this fuel. It fails if one needs the session.
pub fn with_fuel<T>(fuel: &mut i32, evaluate: impl FnOnce() -> T) -> T {
    struct Outer(Option<i32>);
    impl Drop for Outer {
        fn drop(&mut self) {
            LEFT.set(self.0);
        }
    }
    let _outer = Outer(LEFT.replace(Some(*fuel)));
    let value = evaluate();
    *fuel = self::fuel();
    value
}

/// Whether this is within [`with_fuel`].
pub fn is_only_way() -> bool {
    LEFT.get().is_some()
}

/// What a trial that begins now may use.
pub fn fuel() -> i32 {
    LEFT.get().unwrap_or(FUEL)
}

/// What it has not used.
pub fn leave_fuel(left: i32) {
    LEFT.set(LEFT.get().map(|_| left));
}

impl StatementContext {
    /// The value of a call, if a trial gives it.
    pub fn try_call(
        &self,
        callee: &Arc<Callee>,
        arguments: &[Datum],
        firing: Option<&Firing>,
    ) -> Option<Datum> {
        match is_only_way() || self.may_try() {
            true => self.effects.try_call(self, callee, arguments, firing),
            false => None,
        }
    }

    /// Evaluates expressions that are [repeatable](Scalar::is_repeatable). `None`: one fails, or trials do not give all their calls.
    pub fn try_all<T>(&self, evaluate: impl FnOnce() -> Result<T>) -> Option<T> {
        let mut fuel = FUEL;
        self.may_try()
            .then(|| with_fuel(&mut fuel, evaluate).ok())?
    }

    /// Only the session can take another role's name.
    fn may_try(&self) -> bool {
        let queue = self.queue.as_ref();
        queue.is_some_and(|queue| queue.actor.lock().is_none())
    }
}

impl Scalar {
    /// Whether evaluating it twice does nothing twice, if its routines are only tried.
    pub fn is_repeatable(&self) -> bool {
        !self.any(&mut |part| match part {
            Scalar::Call { function, .. } => {
                match function.callee.as_ref().map(|it| &it.evaluation) {
                    Some(Evaluation::Session) => false,
                    Some(Evaluation::Inline(body)) => !body.is_repeatable(),
                    Some(Evaluation::Constant(_) | Evaluation::Elements(..)) => true,
                    None => {
                        function.volatility == Volatility::Volatile
                        || function.waits()
                        // Only the session counts it.
                        || function.name == "pg_trigger_depth"
                    }
                }
            }
            Scalar::Cast { cast, .. } => cast.rules.as_ref().is_some_and(|it| it.waits()),
            Scalar::Physical(_) => true,
            _ => false,
        })
    }
}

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

use super::{Callee, Firing};
use crate::context::StatementContext;
use std::cell::Cell;
use std::sync::Arc;
use types::Datum;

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
        // Only the session can take another role's name.
        if !is_only_way() && self.queue.as_ref()?.actor.lock().is_some() {
            return None;
        }
        self.effects.try_call(self, callee, arguments, firing)
    }
}

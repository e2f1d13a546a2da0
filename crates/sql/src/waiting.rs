//! Calls inside of expressions whose answers may have to be waited for.
//!
//! Expressions are evaluated by plain functions, on threads that all sessions share: a function never
//! waits. But `nextval` and `setval` may need a write that other nodes make durable, and a user's routine its session. Such a call leaves
//! what it waits for in [`Calls`] and fails; [`settled`] awaits it and evaluates the row once more, in
//! which the calls made before get the answers that they had. So all calls of a row happen once and in
//! their order, and only those that the expression comes to.
//!
//! An expression that is evaluated without [`settled`] cannot have such calls (0A000), whether or not an
//! answer is at hand.

use crate::catalog::descriptor::ObjectId;
use crate::context::StatementContext;
use crate::functions::catalog_functions::sizes::Counted;
use crate::routines::Callee;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use types::{Datum, Error, MaybeReady, Result};

/// What is asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Call {
    /// The sessions of all nodes.
    Survey,
    Signal {
        pid: i32,
        ends: bool,
    },
    NextValue(ObjectId),
    SetValue {
        sequence: ObjectId,
        value: i64,
        is_called: bool,
    },
    /// How many bytes a relation takes.
    Size {
        relation: ObjectId,
        counted: Counted,
    },
    /// Of a routine, by the address of its [`Callee`]: each place in a statement has its own.
    Routine(usize),
    /// Of a volatile function beside one, which is not to be called twice.
    Volatile(&'static str),
}

/// The calls of the row that is being evaluated; one row at a time.
#[derive(Default)]
pub struct Calls {
    row: Mutex<RowCalls>,
    rows_left: AtomicUsize,
}

#[derive(Default)]
struct RowCalls {
    /// Each with its answer and, of a routine, its arguments.
    made: Vec<(Call, Vec<Datum>, Datum)>,
    /// [`settled`] is evaluating.
    is_settling: bool,
    /// How many of them this evaluation has come to.
    repeated: usize,
    waiting: Option<(Call, Vec<Datum>, MaybeReady<Result<Datum>>)>,
}

impl StatementContext {
    /// A context whose rows may make calls that wait. Not for several evaluations at the same time.
    pub fn with_calls(&self) -> StatementContext {
        StatementContext {
            calls: Some(Arc::default()),
            ..self.clone()
        }
    }

    /// Tells how many rows are still to come, this one included, so that one write is enough for their
    /// sequence values.
    pub fn expect_rows(&self, rows: usize) {
        if let Some(calls) = &self.calls {
            calls.rows_left.store(rows, Ordering::Relaxed);
        }
    }

    /// How many rows may want what this one does.
    pub fn rows_left(&self) -> usize {
        let calls = self.calls.as_ref();
        calls.map_or(1, |calls| calls.rows_left.load(Ordering::Relaxed).max(1))
    }

    /// The answer to a call, which `start` begins if this row has not made it yet.
    pub fn answer(
        &self,
        name: &str,
        call: Call,
        start: impl FnOnce() -> MaybeReady<Result<i64>>,
    ) -> Result<i64> {
        let Some(calls) = &self.calls else {
            return Err(Error::unsupported(format!("{name}() in this place")));
        };
        let answer = calls
            .row
            .lock()
            .answer(call, &[], || start().map(|answer| answer.map(Datum::Int8)))?;
        answer
            .as_i64()
            .ok_or_else(|| Error::internal("an answer that is no number"))
    }

    /// The same for a routine. Outside of [`settled`], it is what the same call was answered in the last one.
    pub fn routine_answer(&self, callee: &Arc<Callee>, arguments: &[Datum]) -> Result<Datum> {
        let call = Call::Routine(Arc::as_ptr(callee).addr());
        let mut row = self
            .calls
            .as_ref()
            .ok_or_else(|| callee.misplaced())?
            .row
            .lock();
        if row.is_settling {
            return row.answer(call, arguments, || {
                MaybeReady::pending(self.call(callee, arguments.to_vec(), None))
            });
        }
        // As printed, NaN is equal to itself, and 1.0 differs from 1.00.
        let wanted = format!("{arguments:?}");
        let known = row
            .made
            .iter()
            .find(|(made, given, _)| *made == call && format!("{given:?}") == wanted);
        known
            .map(|(.., answer)| answer.clone())
            .ok_or_else(|| callee.misplaced())
    }

    /// The value of a volatile function, which stays the same when the row is evaluated again.
    pub fn once(
        &self,
        name: &'static str,
        evaluate: impl FnOnce() -> Result<Datum>,
    ) -> Result<Datum> {
        match self
            .calls
            .as_ref()
            .map(|calls| calls.row.lock())
            .filter(|row| row.is_settling)
        {
            Some(mut row) => {
                row.answer(Call::Volatile(name), &[], || MaybeReady::ready(evaluate()))
            }
            None => evaluate(),
        }
    }
}

impl RowCalls {
    fn answer(
        &mut self,
        call: Call,
        arguments: &[Datum],
        start: impl FnOnce() -> MaybeReady<Result<Datum>>,
    ) -> Result<Datum> {
        if let Some((made, _, answer)) = self.made.get(self.repeated) {
            if *made == call {
                self.repeated += 1;
                return Ok(answer.clone());
            }
            // A volatile condition leads elsewhere this time.
            self.made.truncate(self.repeated);
        }
        match start() {
            MaybeReady::Ready(Some(answer)) => {
                let answer = answer?;
                self.made.push((call, arguments.to_vec(), answer.clone()));
                self.repeated += 1;
                Ok(answer)
            }
            pending => {
                self.waiting = Some((call, arguments.to_vec(), pending));
                Err(Error::internal("a call that waits was not waited for"))
            }
        }
    }
}

/// The value of `evaluate`, which may make calls that wait.
pub async fn settled<T>(
    ctx: &StatementContext,
    mut evaluate: impl FnMut(&StatementContext) -> Result<T>,
) -> Result<T> {
    let own;
    let (ctx, calls) = match &ctx.calls {
        Some(calls) => (ctx, calls.clone()),
        None => {
            let calls = Arc::<Calls>::default();
            own = StatementContext {
                calls: Some(calls.clone()),
                ..ctx.clone()
            };
            (&own, calls)
        }
    };
    *calls.row.lock() = RowCalls {
        is_settling: true,
        ..RowCalls::default()
    };
    loop {
        let (call, arguments, pending) = {
            let result = evaluate(ctx);
            let mut row = calls.row.lock();
            row.is_settling = false;
            match row.waiting.take() {
                Some(waiting) => waiting,
                None => return result,
            }
        };
        let answer = pending.await?;
        ctx.cancel.check()?;
        let mut row = calls.row.lock();
        row.made.push((call, arguments, answer));
        (row.repeated, row.is_settling) = (0, true);
    }
}

//! The values of volatile calls, from one attempt to the next.
//!
//! The nth call at a place of the query has the same value in all attempts. Otherwise a lookup by `random()` would ask for another key
//! after each exchange, and end with one that needs none.
//!
//! Advisory locks are taken between attempts. An attempt that comes to one without a value *guesses* that it gives what the last one
//! gave, and goes on to note further ones, up to as many as were taken so far. Its rows count for nothing. The locks are then taken in their
//! order, until one gives another value than was guessed: so they are just those that an executor would take which could wait. No lock is
//! noted once the attempt lacks a row.
//!
//! Volatile routines that are draws are called in the same way.

use super::{Execution, Flow, Stop};
use crate::context::StatementContext;
use crate::direct::Scalar;
use crate::functions::ScalarFunction;
use crate::rows::bind::is_made_between_attempts;
use crate::rows::value::Slot;
use crate::waiting::settled;
use rustc_hash::FxHashMap;
use std::sync::Arc;
use types::{Datum, Error, Result, Row, SqlState};

/// Their values must ascend. So those are not kept that an attempt gets after a read which it has passed over.
const OF_THE_CLOCK: [&str; 2] = ["clock_timestamp", "uuidv7"];

/// Between the attempts of an execution, which was chosen for some hundreds. Each may repeat the work before it.
const MAX_CALLS: usize = 100_000;

/// Those of one plan's attempts, by their slots.
#[derive(Default)]
pub struct Draws {
    drawn: FxHashMap<Slot, Drawn>,
    /// How many calls have been made between attempts.
    calls: usize,
    /// Those that the last attempt has come to, and that have not been made.
    wanted: Vec<WantedCall>,
}

struct WantedCall {
    slot: Slot,
    function: Arc<ScalarFunction>,
    arguments: Row,
    /// `None`: the attempt has ended here.
    guess: Option<Datum>,
}

#[derive(Default)]
struct Drawn {
    /// Each with its arguments.
    values: Vec<(Row, Datum)>,
    /// How many this attempt has taken.
    taken: usize,
}

impl Draws {
    pub(super) fn rewind(&mut self) {
        self.drawn.values_mut().for_each(|drawn| drawn.taken = 0);
    }

    /// From the first such call on, the execution keeps its plan and its executor.
    pub fn has_acted(&self) -> bool {
        self.calls > 0
    }

    /// Whether the last attempt has come to new ones. Its outcome means nothing then.
    pub fn wants_calls(&self) -> bool {
        !self.wanted.is_empty()
    }

    /// Makes them as far as the guesses were right, and keeps their values for the next attempts.
    pub async fn make_calls(&mut self, ctx: &StatementContext) -> Result<()> {
        let ctx = &ctx.with_calls();
        for wanted in std::mem::take(&mut self.wanted) {
            if self.calls == MAX_CALLS {
                let message = format!(
                    "a query that was expected to make few volatile calls has made {MAX_CALLS}"
                );
                return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
                    .hint("ANALYZE its tables, or SET phantom.executor = 'datafusion' for it."));
            }
            self.calls += 1;
            let call = Scalar::Call {
                function: wanted.function,
                integers: None,
                arguments: (wanted.arguments.iter().cloned().map(Scalar::Constant)).collect(),
            };
            let value = settled(ctx, |ctx| call.eval(&[], &[], ctx)).await?;
            let is_as_guessed = wanted.guess.as_ref() == Some(&value);
            let drawn = self.drawn.entry(wanted.slot).or_default();
            drawn.values.push((wanted.arguments, value));
            if !is_as_guessed {
                break;
            }
            ctx.pace().await?;
        }
        Ok(())
    }

    /// The value of a call that is made between attempts, or a guess. No call is forgotten, in whatever order the rows come this time.
    fn call(&mut self, slot: Slot, function: &Arc<ScalarFunction>, arguments: Row) -> Flow<Datum> {
        let Drawn { values, taken } = self.drawn.entry(slot).or_default();
        // NaN is not equal to itself.
        let printed = arguments.ne(&arguments).then(|| format!("{arguments:?}"));
        let is_same = |earlier: &Row| match &printed {
            Some(printed) => format!("{earlier:?}") == *printed,
            None => *earlier == arguments,
        };
        if let Some(later) = values[*taken..].iter().position(|it| is_same(&it.0)) {
            values.swap(*taken, *taken + later);
            *taken += 1;
            return Ok(values[*taken - 1].1.clone());
        }
        let last = values.last().filter(|_| self.wanted.len() < self.calls);
        let guess = last.map(|(_, value)| value.clone());
        self.wanted.push(WantedCall {
            slot,
            function: Arc::clone(function),
            arguments,
            guess: guess.clone(),
        });
        guess.ok_or(Stop::Waiting)
    }
}

impl Execution<'_> {
    pub(super) fn draw_once(&mut self, slot: Slot, call: &Scalar) -> Flow<Datum> {
        match self.draws.drawn.get(&slot) {
            Some(Drawn { values, taken: 1.. }) => Ok(values[0].1.clone()),
            _ => self.draw(slot, call),
        }
    }

    pub(super) fn draw(&mut self, slot: Slot, call: &Scalar) -> Flow<Datum> {
        let Scalar::Call {
            function,
            arguments,
            ..
        } = call
        else {
            return self.eval(call);
        };
        let acts = is_made_between_attempts(function);
        if self.reads.is_waiting() && acts {
            return Err(Stop::Waiting);
        } else if self.reads.is_waiting() && OF_THE_CLOCK.contains(&function.name) {
            return self.eval(call);
        }
        let arguments: Row = (arguments.iter().map(|it| self.eval(it))).collect::<Flow<_>>()?;
        let bytes = size_of::<Row>() + arguments.iter().map(Datum::memory_size).sum::<usize>();
        if acts {
            let value = self.draws.call(slot, function, arguments)?;
            return self.hold(bytes + value.memory_size()).map(|()| value);
        }
        let Drawn { values, taken } = self.draws.drawn.entry(slot).or_default();
        if values.get(*taken).is_none_or(|it| it.0 != arguments) {
            values.truncate(*taken);
            values.push((arguments, call.eval(&self.slots, &self.slots, self.ctx)?));
        }
        let value = values[*taken].1.clone();
        *taken += 1;
        self.hold(bytes + value.memory_size())?;
        Ok(value)
    }
}

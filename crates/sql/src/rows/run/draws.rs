//! The values of volatile calls, from one attempt to the next.
//!
//! The nth call at a place of the query has the same value in all attempts. Otherwise a lookup by `random()` would ask for another key
//! after each exchange, and end with one that needs none.
//!
//! Advisory locks are taken between attempts. An attempt that comes to one without a value *guesses* that it gives what the last one
//! gave, and goes on to note further ones, up to as many as were taken so far. Its rows count for nothing. The locks are then taken in their
//! order, until one gives another value than was guessed: so they are just those that an executor would take which could wait. No lock is
//! noted once the attempt lacks a row.

use super::{Execution, Flow, Stop};
use crate::context::StatementContext;
use crate::direct::Scalar;
use crate::functions::ScalarFunction;
use crate::rows::value::Slot;
use crate::waiting::settled;
use rustc_hash::FxHashMap;
use std::sync::Arc;
use types::{Datum, Result, Row};

/// Their values must ascend. So those are not kept that an attempt gets after a read which it has passed over.
const OF_THE_CLOCK: [&str; 2] = ["clock_timestamp", "uuidv7"];

/// Those of one plan's attempts, by their slots.
#[derive(Default)]
pub struct Draws {
    drawn: FxHashMap<Slot, Drawn>,
    /// How many advisory locks have been asked for.
    locks: usize,
    /// Those that the last attempt has come to, and that have not been taken.
    wanted: Vec<WantedLock>,
}

struct WantedLock {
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

    /// From the first advisory lock on, the execution keeps its plan and its executor.
    pub fn has_acted(&self) -> bool {
        self.locks > 0
    }

    /// Whether the last attempt has come to new advisory locks. Its outcome means nothing then.
    pub fn wants_locks(&self) -> bool {
        !self.wanted.is_empty()
    }

    /// Takes them as far as the guesses were right, and keeps their values for the next attempts.
    pub async fn take_locks(&mut self, ctx: &StatementContext) -> Result<()> {
        let ctx = &ctx.with_calls();
        for lock in std::mem::take(&mut self.wanted) {
            self.locks += 1;
            let call = Scalar::Call {
                function: lock.function,
                integers: None,
                arguments: (lock.arguments.iter().cloned().map(Scalar::Constant)).collect(),
            };
            let value = settled(ctx, |ctx| call.eval(&[], &[], ctx)).await?;
            let is_as_guessed = lock.guess.as_ref() == Some(&value);
            let drawn = self.drawn.entry(lock.slot).or_default();
            drawn.values.push((lock.arguments, value));
            if !is_as_guessed {
                break;
            }
            ctx.pace().await?;
        }
        Ok(())
    }

    /// The value of an advisory lock, or a guess. No lock is forgotten, in whatever order the rows come this time.
    fn lock(&mut self, slot: Slot, function: &Arc<ScalarFunction>, arguments: Row) -> Flow<Datum> {
        let Drawn { values, taken } = self.drawn.entry(slot).or_default();
        if let Some(later) = values[*taken..].iter().position(|it| it.0 == arguments) {
            values.swap(*taken, *taken + later);
            *taken += 1;
            return Ok(values[*taken - 1].1.clone());
        }
        let last = values.last().filter(|_| self.wanted.len() < self.locks);
        let guess = last.map(|(_, value)| value.clone());
        self.wanted.push(WantedLock {
            slot,
            function: Arc::clone(function),
            arguments,
            guess: guess.clone(),
        });
        guess.ok_or(Stop::Waiting)
    }
}

impl Execution<'_> {
    pub(super) fn draw(&mut self, slot: Slot, call: &Scalar) -> Flow<Datum> {
        let Scalar::Call {
            function,
            arguments,
            ..
        } = call
        else {
            return self.eval(call);
        };
        if self.reads.is_waiting() && function.is_advisory() {
            return Err(Stop::Waiting);
        } else if self.reads.is_waiting() && OF_THE_CLOCK.contains(&function.name) {
            return self.eval(call);
        }
        let arguments: Row = (arguments.iter().map(|it| self.eval(it))).collect::<Flow<_>>()?;
        let bytes = size_of::<Row>() + arguments.iter().map(Datum::memory_size).sum::<usize>();
        if function.is_advisory() {
            self.hold(bytes)?;
            return self.draws.lock(slot, function, arguments);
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

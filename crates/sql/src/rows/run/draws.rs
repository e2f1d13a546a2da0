//! The values of volatile calls, from one attempt to the next.
//!
//! The nth call at a place of the query has the same value in all attempts. Otherwise a lookup by `random()` would ask for another key
//! after each exchange, and end with one that needs none.
//!
//! An advisory lock that has no value yet ends the attempt. It is taken before the next one, and only if the attempt lacked no row.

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
    /// An advisory lock has been asked for. From then on the execution keeps its plan and its executor.
    pub has_acted: bool,
}

/// The call of an advisory lock that an attempt has come to.
pub struct WantedLock {
    slot: Slot,
    function: Arc<ScalarFunction>,
    arguments: Row,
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

    /// Makes the call, and keeps its value for the next attempts.
    pub async fn take_lock(&mut self, lock: WantedLock, ctx: &StatementContext) -> Result<()> {
        self.has_acted = true;
        let call = Scalar::Call {
            function: lock.function,
            integers: None,
            arguments: (lock.arguments.iter().cloned().map(Scalar::Constant)).collect(),
        };
        let value = settled(&ctx.with_calls(), |ctx| call.eval(&[], &[], ctx)).await?;
        let Drawn { values, taken } = self.drawn.entry(lock.slot).or_default();
        values.insert(*taken, (lock.arguments, value));
        Ok(())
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
        let Drawn { values, taken } = self.draws.drawn.entry(slot).or_default();
        let is_same = |(known, _): &(Row, Datum)| *known == arguments;
        if function.is_advisory() {
            // No lock is forgotten, in whatever order the rows come this time.
            let Some(later) = values[*taken..].iter().position(is_same) else {
                return Err(Stop::Locks(Box::new(WantedLock {
                    slot,
                    function: Arc::clone(function),
                    arguments,
                })));
            };
            values.swap(*taken, *taken + later);
        } else if !values.get(*taken).is_some_and(is_same) {
            values.truncate(*taken);
            values.push((arguments, call.eval(&self.slots, &self.slots, self.ctx)?));
        }
        let value = values[*taken].1.clone();
        *taken += 1;
        self.hold(bytes + value.memory_size())?;
        Ok(value)
    }
}

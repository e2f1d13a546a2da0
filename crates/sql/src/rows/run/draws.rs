//! The values of volatile calls, from one attempt to the next.
//!
//! The nth call at a place of the query has the same value in all attempts. Otherwise a lookup by `random()` would ask for another key
//! after each exchange, and end with one that needs none.

use super::{Execution, Flow};
use crate::direct::Scalar;
use crate::routines::replay::SeenSettings;
use crate::rows::value::Slot;
use rustc_hash::FxHashMap;
use types::{Datum, Row};

/// Their values must ascend. So those are not kept that an attempt gets after a read which it has passed over.
const OF_THE_CLOCK: [&str; 2] = ["clock_timestamp", "uuidv7"];

/// Those of the attempts at one plan or subtree, by their slots.
#[derive(Default)]
pub struct Draws {
    drawn: FxHashMap<Slot, Drawn>,
    /// What they have found by `current_setting`, where a routine may change that between two batches.
    pub(super) settings: SeenSettings,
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
        if self.reads.is_waiting() && OF_THE_CLOCK.contains(&function.name) {
            return self.eval(call);
        }
        let arguments: Row = (arguments.iter().map(|it| self.eval(it))).collect::<Flow<_>>()?;
        let bytes = size_of::<Row>() + arguments.iter().map(Datum::memory_size).sum::<usize>();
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

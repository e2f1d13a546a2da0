//! Sagas (Garcia-Molina and Salem, 1987) and schedules as pure data: what they are and what happens next. `docs/sagas.md` shows them
//! as users see them.
//!
//! A [`Definition`] is read from JSON. A [`Saga`] is one run of it: a state machine that takes [`Event`]s and says which [`Task`]s
//! are to be done. A [`Schedule`] says which moments are due. Nothing here reads a clock, keeps a row or runs a step; `sql::sagas`
//! does that.
//!
//! Times are Unix microseconds. Inputs, outputs and payloads are texts of valid JSON, which this crate passes on without reading.

mod definition;
pub mod http;
mod machine;
mod schedule;
mod story;

pub use definition::{Action, Definition, Kind, Retry, Step, check_name};
pub use machine::{Attempt, Due, Event, Failure, Origin, Parent, Phase, Run, Saga, State, Task};
pub use schedule::{Missed, Schedule};

use types::{Error, Result, SqlState};

/// Bytes of an input, an output or a payload: a saga's row is written anew with each step.
pub const MAX_VALUE_BYTES: usize = 256 << 10;

/// 54000 if the value is too large. `what` names it in the message.
pub fn check_size(what: &str, json: &str) -> Result<()> {
    if json.len() <= MAX_VALUE_BYTES {
        return Ok(());
    }
    let message = format!(
        "{what} has {} bytes, more than {MAX_VALUE_BYTES}",
        json.len()
    );
    Err(too_large(message))
}

fn too_large(message: String) -> Error {
    Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
        .hint("Keep large values in a table, and pass their keys.")
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// A text as a string of JSON.
fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

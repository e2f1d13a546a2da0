//! The state machine of one saga.
//!
//! ```text
//!  Running ──all steps are done──► Done
//!     │ a step fails for good, or Cancel
//!     ▼
//!  Compensating ──nothing is at work, nothing is left to undo──► Compensated
//!     │   ▲ Retry, Skip
//!     ▼   │
//!    Stuck        a compensation fails for good
//! ```
//!
//! Each step has a [`Run`], and each compensation gets one when its turn comes:
//!
//! ```text
//!              ┌─► Ready ─────────────────┐ SQL
//!              ├─► Ready ──► Calling ─────┤ HTTP            ┌─► Done
//!  Pending ──► ├─► Ready ──► Nested ──────┤ another saga  ──┼─► Failed ──► Skipped (a compensation)
//!          ▲   ├─► Queued ─► Claimed ─────┤ a worker        └─► Resting ─┐
//!          │   └─► Sleeping, Listening ───┘                              │
//!          └───────────────── the next attempt ──────────────────────────┘
//! ```
//! When compensation begins, a run that is not with a server, a worker or another saga is `Canceled`.
//!
//! # What it guarantees
//! - **An attempt ends once.** An [`Event`] names its [`Attempt`], and is refused unless that is the present one. A driver that commits a
//!   step's effect together with the accepted event therefore has the effect exactly once, however many drivers try.
//! - **A former owner changes nothing** once a later one has: see [`Saga::adopt`].
//! - **What may have had an effect is undone**, one compensation at a time, the last step first, and after all steps are at rest.
//! - **A saga that needs a driver says so**: [`Saga::due`] is when [`Saga::tasks`] has something next.

mod events;
#[cfg(test)]
mod properties;
mod run;
#[cfg(test)]
mod stories;

pub use events::{Event, Failure};
pub use run::{Attempt, Phase, Run};

use crate::{Action, Definition, Kind, quoted};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// See the module.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Saga {
    pub origin: Origin,
    pub state: State,
    /// Those of the steps in their order, then those of compensations as they began.
    pub runs: Vec<Run>,
    /// Why it is compensated.
    pub cause: Option<String>,
    pub started_micros: i64,
    /// Of the last event; it never goes back, whichever clock tells the next one. For a saga that has ended, the end.
    pub changed_micros: i64,
    /// Counts events.
    pub revision: u64,
    /// The highest fencing token under which it was changed.
    token: u64,
    /// Steps with a compensation that has not begun, in the order of their ends.
    to_undo: Vec<usize>,
    /// Names and payloads that no step has taken yet.
    signals: Vec<(String, String)>,
    /// Its parent has yet to hear of its end.
    owes_report: bool,
}

/// What a saga was started with. It never changes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Origin {
    pub id: i64,
    pub name: String,
    /// Names the version of its definition among all that there ever were.
    pub definition_id: u32,
    pub version: u32,
    pub key: Option<String>,
    pub input: String,
    pub parent: Option<Parent>,
    /// A role's object id.
    pub started_by: u32,
    /// A random number: idempotency keys differ between clusters, and pauses between sagas.
    pub nonce: u64,
}

/// The step that has started a saga, and waits for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parent {
    pub id: i64,
    pub attempt: Attempt,
    /// How many ancestors the started saga has.
    pub depth: u32,
}

/// See the module.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum State {
    Running,
    Compensating,
    Done,
    Compensated,
    Stuck,
}

/// When a saga needs a driver next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Due {
    /// By every clock.
    Now,
    At(i64),
    /// It waits for a client, or for another saga.
    Never,
}

/// What a driver is to do. Each ends with the event that is named.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Task {
    /// Run the statements: [`Event::Succeeded`] in their transaction, or else [`Event::Failed`] or [`Event::Postponed`].
    Sql(Attempt),
    /// [`Event::Calling`], then the request, then its outcome.
    Call(Attempt),
    /// A request was sent. If this driver does not wait for its answer, none does: [`Event::Lost`].
    Recover(Attempt),
    /// Start the other saga: [`Event::Nested`] in the same transaction.
    StartChild(Attempt),
    /// Cancel the saga of this id: [`Event::ChildCanceled`] in the same transaction.
    CancelChild(Attempt, i64),
    /// Give [`Saga::report`] to the parent: [`Event::Reported`] in the same transaction.
    Report(Parent),
    /// A time has come: [`Event::Tick`].
    Tick,
    /// It has been kept for long enough: delete it.
    Purge,
}

impl State {
    /// The legal moves.
    pub fn can_become(self, next: State) -> bool {
        use State::*;
        matches!(
            (self, next),
            (Running, Done | Compensating)
                | (Compensating, Compensated | Stuck)
                | (Stuck, Compensating)
        )
    }

    /// Nothing will change it any more. That is not so of a stuck saga.
    pub fn is_final(self) -> bool {
        matches!(self, State::Done | State::Compensated)
    }

    /// It is final, or waits for a person.
    pub fn has_ended(self) -> bool {
        self.is_final() || self == State::Stuck
    }
}

impl Task {
    /// A saga's tasks with different lanes may be done at the same time: a run's place, or `None` for the saga as a whole.
    pub fn lane(self) -> Option<usize> {
        match self {
            Task::Sql(attempt)
            | Task::Call(attempt)
            | Task::Recover(attempt)
            | Task::StartChild(attempt)
            | Task::CancelChild(attempt, _) => Some(attempt.run),
            Task::Report(_) | Task::Tick | Task::Purge => None,
        }
    }
}

impl Saga {
    /// A saga whose first steps have begun.
    pub fn start(definition: &Definition, origin: Origin, now: i64) -> Saga {
        let steps = 0..definition.steps.len();
        let mut saga = Saga {
            state: State::Running,
            runs: steps.map(|step| Run::pending(step, false)).collect(),
            cause: None,
            started_micros: now,
            changed_micros: now,
            revision: 0,
            token: 0,
            to_undo: Vec::new(),
            signals: Vec::new(),
            owes_report: origin.parent.is_some(),
            origin,
        };
        saga.advance(definition);
        saga
    }

    /// To be asked by a driver before it applies an event. `false`: a driver with a later fencing token has changed the saga.
    #[must_use]
    pub fn adopt(&mut self, token: u64) -> bool {
        self.token = self.token.max(token);
        self.token == token
    }

    /// What is to be done now, at most one task in each lane.
    pub fn tasks(&self, definition: &Definition, now: i64) -> Vec<Task> {
        let mut tasks: Vec<Task> = self.untimed_tasks(definition).collect();
        if self.timer(definition).is_some_and(|at| at <= now) {
            tasks.push(match self.state.is_final() {
                true => Task::Purge,
                false => Task::Tick,
            });
        }
        tasks
    }

    /// See [`Due`].
    pub fn due(&self, definition: &Definition) -> Due {
        match self.untimed_tasks(definition).next() {
            Some(_) => Due::Now,
            None => self.timer(definition).map_or(Due::Never, Due::At),
        }
    }

    /// The next moment at which something happens by time alone.
    pub fn timer(&self, definition: &Definition) -> Option<i64> {
        match self.state.is_final() {
            true => (!self.owes_report).then(|| later(self.changed_micros, definition.keep)),
            false => self.runs.iter().filter_map(|run| run.phase.until()).min(),
        }
    }

    /// The attempts that workers may claim, each with its queue and the moment since when.
    pub fn offers<'d>(
        &self,
        definition: &'d Definition,
    ) -> impl Iterator<Item = (&'d str, i64, Attempt)> {
        let runs = self.runs.iter().enumerate();
        runs.filter_map(
            |(at, run)| match (run.phase, &run.action(definition).kind) {
                (Phase::Queued { since }, Kind::Worker(queue)) => {
                    Some((queue.as_str(), since, self.attempt(at)))
                }
                _ => None,
            },
        )
    }

    /// An object of the outputs of the steps that are done, by their names.
    pub fn outputs(&self, definition: &Definition) -> String {
        let steps = definition.steps.iter().zip(&self.runs);
        let done = steps.filter(|(_, run)| run.phase == Phase::Done);
        let members: Vec<String> = done
            .map(|(step, run)| format!("{}:{}", quoted(&step.name), run.output()))
            .collect();
        format!("{{{}}}", members.join(","))
    }

    /// The output that an action names with `send`, or else the saga's input.
    pub fn sent(&self, action: &Action) -> &str {
        let output = action.send.map(|step| self.runs[step].output());
        output.unwrap_or(&self.origin.input)
    }

    /// The same for all attempts of a run, and for nothing else.
    pub fn idempotency_key(&self, run: usize) -> String {
        let (Origin { nonce, id, .. }, run) = (&self.origin, &self.runs[run]);
        let undo = if run.is_undo { "-undo" } else { "" };
        format!("{nonce:016x}-{id}-{}{undo}", run.step + 1)
    }

    /// What the end of this saga means for the attempt of its parent.
    pub fn report(&self, definition: &Definition) -> Result<String, Failure> {
        let Some(cause) = &self.cause else {
            return Ok(self.outputs(definition));
        };
        let error = format!("saga {} was compensated, as {cause}", self.origin.id);
        Err(Failure::without_effect(error))
    }

    fn attempt(&self, run: usize) -> Attempt {
        let number = self.runs[run].attempts;
        Attempt { run, number }
    }

    fn untimed_tasks(&self, definition: &Definition) -> impl Iterator<Item = Task> {
        let of_run = |(at, run): (usize, &Run)| {
            let attempt = self.attempt(at);
            let is_unwanted = self.state != State::Running && !run.is_undo;
            match (run.phase, &run.action(definition).kind) {
                (Phase::Ready, Kind::Sql(_)) => Some(Task::Sql(attempt)),
                (Phase::Ready, Kind::Http(_)) => Some(Task::Call(attempt)),
                (Phase::Ready, _) => Some(Task::StartChild(attempt)),
                (Phase::Calling, _) => Some(Task::Recover(attempt)),
                (Phase::Nested { child, is_canceled }, _) if is_unwanted && !is_canceled => {
                    Some(Task::CancelChild(attempt, child))
                }
                _ => None,
            }
        };
        let parent = self.origin.parent;
        let report = parent.filter(|_| self.owes_report && self.state.is_final());
        let runs = self.runs.iter().enumerate().filter_map(of_run);
        runs.chain(report.map(Task::Report))
    }
}

fn later(moment: i64, duration: Duration) -> i64 {
    moment.saturating_add(duration.as_micros() as i64)
}

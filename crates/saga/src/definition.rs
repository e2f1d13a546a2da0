//! What a saga consists of.

mod read;
#[cfg(test)]
mod tests;

use crate::http::Endpoint;
use crate::invalid;
use std::time::Duration;
use types::Result;

/// Bytes of a name, as of PostgreSQL's identifiers.
const MAX_NAME_BYTES: usize = 63;

/// One version of a saga's definition, known to be valid.
#[derive(Clone, Debug, PartialEq)]
pub struct Definition {
    /// At least one. A step waits only for earlier ones, so there is no cycle.
    pub steps: Vec<Step>,
    /// How long a saga stays after it is done or compensated.
    pub keep: Duration,
}

/// An action with its compensation.
#[derive(Clone, Debug, PartialEq)]
pub struct Step {
    pub name: String,
    /// The places of the steps that must be done before it begins.
    pub after: Vec<usize>,
    pub action: Action,
    pub undo: Option<Action>,
}

/// Something to do, and how hard it is tried.
#[derive(Clone, Debug, PartialEq)]
pub struct Action {
    pub kind: Kind,
    pub retry: Retry,
    /// Of one attempt. SQL, workers and HTTP always have one.
    pub timeout: Option<Duration>,
    /// The place of the step whose output is sent instead of the usual body or input.
    pub send: Option<usize>,
}

/// What an action does.
#[derive(Clone, Debug, PartialEq)]
pub enum Kind {
    /// Statements of one transaction.
    Sql(String),
    /// Work for a client that claims from this queue.
    Worker(String),
    Http(Endpoint),
    Sleep(Duration),
    /// Waits for the signal of this name.
    Signal(String),
    /// Starts the saga of this name and waits for its end.
    Saga(String),
}

/// How often an action is tried, and the pauses in between.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retry {
    pub attempts: u32,
    pub delay: Duration,
    pub max_delay: Duration,
}

impl Definition {
    /// 22023 with the place of the first mistake.
    pub fn parse(json: &str) -> Result<Definition> {
        read::definition(json)
    }

    /// All actions and compensations, each with its step.
    pub fn actions(&self) -> impl Iterator<Item = (&Step, &Action)> {
        self.steps.iter().flat_map(|step| {
            let both = std::iter::once(&step.action).chain(&step.undo);
            both.map(move |action| (step, action))
        })
    }

    /// The queues that its workers claim from.
    pub fn queues(&self) -> impl Iterator<Item = &str> {
        self.actions().filter_map(|(_, action)| match &action.kind {
            Kind::Worker(queue) => Some(queue.as_str()),
            _ => None,
        })
    }

    /// Whether the server sends requests for it.
    pub fn has_http(&self) -> bool {
        self.actions()
            .any(|(_, action)| matches!(action.kind, Kind::Http(_)))
    }
}

impl Kind {
    /// Its key in a definition.
    pub fn name(&self) -> &'static str {
        match self {
            Kind::Sql(_) => "sql",
            Kind::Worker(_) => "worker",
            Kind::Http(_) => "http",
            Kind::Sleep(_) => "sleep",
            Kind::Signal(_) => "signal",
            Kind::Saga(_) => "saga",
        }
    }
}

impl Retry {
    /// The pause after so many failures, from 1. `chance` shortens it by up to a quarter, so that sagas which have failed together
    /// do not come back together.
    pub fn pause(&self, failures: u32, chance: u64) -> Duration {
        let factor = 2_u32.saturating_pow(failures.saturating_sub(1));
        let full = self.delay.saturating_mul(factor).min(self.max_delay);
        full - full / 1024 * u32::from(chance as u8)
    }
}

/// 22023 unless it may name a saga, a queue, a signal or a schedule. `what` says which.
pub fn check_name(what: &str, name: &str) -> Result<()> {
    let fits = |c: char| c.is_alphanumeric() || "_-.".contains(c);
    if (1..=MAX_NAME_BYTES).contains(&name.len()) && name.chars().all(fits) {
        return Ok(());
    }
    let hint = format!("A name has 1 to {MAX_NAME_BYTES} letters, digits, \"_\", \"-\" and \".\".");
    Err(invalid(format!("\"{name}\" cannot be the name of a {what}")).hint(hint))
}

//! The words and sentences in which views tell of sagas.

use crate::{Definition, Kind, Phase, Run, Saga, State};
use std::time::Duration;

impl State {
    /// As `phantom.sagas` shows it.
    pub fn name(self) -> &'static str {
        match self {
            State::Running => "running",
            State::Compensating => "compensating",
            State::Done => "done",
            State::Compensated => "compensated",
            State::Stuck => "stuck",
        }
    }
}

impl Phase {
    /// As `phantom.saga_steps` shows it.
    pub fn name(self) -> &'static str {
        match self {
            Phase::Pending => "pending",
            Phase::Ready | Phase::Calling | Phase::Claimed { .. } => "running",
            Phase::Queued { .. } => "queued",
            Phase::Nested { .. } | Phase::Sleeping { .. } | Phase::Listening { .. } => "waiting",
            Phase::Resting { .. } => "retrying",
            Phase::Done => "done",
            Phase::Failed => "failed",
            Phase::Canceled => "canceled",
            Phase::Skipped => "skipped",
        }
    }
}

impl Saga {
    /// The runs that it is at: those that are active, or the one that is stuck.
    pub fn current_runs(&self) -> impl Iterator<Item = &Run> {
        let is_stuck = |run: &Run| run.is_undo && run.phase == Phase::Failed;
        let runs = self.runs.iter();
        runs.filter(move |run| run.phase.is_active() || is_stuck(run))
    }

    /// Where it stands, and why.
    pub fn story(&self, definition: &Definition) -> String {
        let took = rounded(self.changed_micros - self.started_micros);
        let cause = self.cause.as_deref().unwrap_or("").trim_end_matches('.');
        let current = self.current_runs().map(|run| run.story(definition));
        let current = current.collect::<Vec<_>>().join(" ");
        let skipped = self.runs.iter().filter(|run| run.phase == Phase::Skipped);
        match (self.state, skipped.count()) {
            (State::Running, _) => current,
            (State::Done, _) => format!("Done in {took}."),
            (State::Compensating, _) => format!("Being undone, as {cause}. {current}"),
            (State::Compensated, 0) => format!("Undone, as {cause}."),
            (State::Compensated, count) => {
                format!("Undone but for {count} that a person skipped, as {cause}.")
            }
            (State::Stuck, _) => format!("Stuck until a person retries or skips. {current}"),
        }
    }
}

impl Run {
    /// One sentence.
    pub fn story(&self, definition: &Definition) -> String {
        let (name, action) = (&definition.steps[self.step].name, self.action(definition));
        let subject = match self.is_undo {
            true => format!("The undo of \"{name}\""),
            false => format!("Step \"{name}\""),
        };
        let error = self.error.as_deref().map_or(String::new(), |error| {
            format!(": {}", error.trim_end_matches('.'))
        });
        let attempt = match self.attempts {
            0 | 1 => String::new(),
            number => format!(" at attempt {number}"),
        };
        let doubt = match self.is_in_doubt {
            true => ", and may have had its effect",
            false => "",
        };
        let predicate = match (self.phase, &action.kind) {
            (Phase::Pending, _) => "has not begun".into(),
            (Phase::Done, _) => {
                let micros = self
                    .ended
                    .zip(self.started)
                    .map_or(0, |(to, from)| to - from);
                format!("was done in {}{attempt}", rounded(micros))
            }
            (Phase::Failed, _) => format!("failed{attempt}{doubt}{error}"),
            (Phase::Canceled, _) => format!("was canceled{doubt}"),
            (Phase::Skipped, _) => format!("was skipped by a person{error}"),
            (Phase::Resting { .. }, _) => format!("failed{attempt} and will be tried again{error}"),
            (Phase::Nested { child, .. }, Kind::Saga(name)) => {
                format!("waits for saga {child} ({name})")
            }
            (Phase::Queued { .. }, Kind::Worker(queue)) => {
                format!("waits for a worker of queue \"{queue}\"{attempt}")
            }
            (_, Kind::Worker(queue)) => format!("is with a worker of queue \"{queue}\"{attempt}"),
            (_, Kind::Sql(_)) => format!("runs{attempt}"),
            (_, Kind::Http(endpoint)) => format!("calls {}{attempt}", endpoint.host()),
            (_, Kind::Sleep(time)) => format!("sleeps for {}", humantime::format_duration(*time)),
            (_, Kind::Signal(signal)) => format!("waits for signal \"{signal}\""),
            (_, Kind::Saga(name)) => format!("starts saga \"{name}\""),
        };
        format!("{subject} {predicate}.")
    }
}

/// As exact as a reader cares for.
fn rounded(micros: i64) -> String {
    match micros {
        ..10_000 => format!("{:.1}ms", micros as f64 / 1e3),
        10_000..1_000_000 => format!("{}ms", micros / 1000),
        1_000_000..60_000_000 => format!("{:.1}s", micros as f64 / 1e6),
        _ => humantime::format_duration(Duration::from_secs(micros as u64 / 1_000_000)).to_string(),
    }
}

//! What can happen to a saga, and what follows from it.

use super::{Attempt, Phase, Run, Saga, State, later};
use crate::{Definition, Kind, check_size, invalid, too_large};
use std::time::Duration;
use types::Result;

/// Bytes of all outputs and payloads of one saga.
const MAX_KEPT_BYTES: usize = 1 << 20;
/// Bytes of an error or a reason that are kept.
const MAX_ERROR_BYTES: usize = 1000;
/// The pause after [`Event::Postponed`].
const POSTPONEMENT: Duration = Duration::from_secs(1);

/// See [`Saga::apply`].
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// With its output.
    Succeeded(Attempt, String),
    Failed(Attempt, Failure),
    /// It has had no effect, for a reason that passes and is not its own. That does not count as a failure.
    Postponed(Attempt, String),
    /// The request is about to be sent.
    Calling(Attempt),
    /// The driver that has sent the request is gone.
    Lost(Attempt),
    /// The saga of this id is started for it.
    Nested(Attempt, i64),
    ChildCanceled(Attempt),
    Reported,
    Claim(Attempt),
    Renew(Attempt),
    /// A name and a payload.
    Signal(String, String),
    /// With a person's reason.
    Cancel(Option<String>),
    Retry,
    /// Gives up the compensation that fails, with a person's reason.
    Skip(Option<String>),
    Tick,
}

/// Why an attempt has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub error: String,
    /// Another attempt might succeed.
    pub may_retry: bool,
    /// It may have had its effect.
    pub is_in_doubt: bool,
}

impl Failure {
    /// One that may be tried again, and needs no compensation.
    pub fn without_effect(error: String) -> Failure {
        Failure {
            error,
            may_retry: true,
            is_in_doubt: false,
        }
    }

    /// One that may be tried again, and is compensated.
    pub fn in_doubt(error: String) -> Failure {
        Failure {
            is_in_doubt: true,
            ..Failure::without_effect(error)
        }
    }

    /// The attempt has taken longer than its timeout.
    pub fn timeout(after: Duration) -> String {
        format!("timeout after {}", humantime::format_duration(after))
    }
}

impl Saga {
    /// Takes an event, and goes on as far as it can without a driver. `false`: the event is out of date. 54000 for an output or a
    /// payload that is too large, 22023 for a signal that the definition does not know. Only `true` changes the saga.
    pub fn apply(&mut self, definition: &Definition, event: Event, now: i64) -> Result<bool> {
        if !self.expects(definition, &event, now)? {
            return Ok(false);
        }
        self.revision += 1;
        if !self.state.is_final() {
            self.changed_micros = self.changed_micros.max(now);
        }
        self.take(definition, event);
        self.advance(definition);
        Ok(true)
    }

    /// The phase of an attempt that is its run's present one.
    pub fn phase_of(&self, attempt: Attempt) -> Option<Phase> {
        let run = self.runs.get(attempt.run)?;
        (run.attempts == attempt.number).then_some(run.phase)
    }

    fn expects(&self, definition: &Definition, event: &Event, now: i64) -> Result<bool> {
        let is =
            |attempt: &Attempt, fits: fn(Phase) -> bool| self.phase_of(*attempt).is_some_and(fits);
        let is_at_work = |phase: Phase| phase == Phase::Ready || phase.is_outside();
        Ok(match event {
            Event::Succeeded(attempt, output) => {
                is(attempt, is_at_work) && self.has_room("the output", output)?
            }
            Event::Failed(attempt, _) => is(attempt, is_at_work),
            Event::Postponed(attempt, _) | Event::Calling(attempt) | Event::Nested(attempt, _) => {
                is(attempt, |phase| phase == Phase::Ready)
            }
            Event::Lost(attempt) => is(attempt, |phase| phase == Phase::Calling),
            Event::ChildCanceled(attempt) => {
                is(attempt, |phase| matches!(phase, Phase::Nested { .. }))
            }
            Event::Reported => self.owes_report && self.state.is_final(),
            Event::Claim(attempt) => is(attempt, |phase| matches!(phase, Phase::Queued { .. })),
            Event::Renew(attempt) => is(attempt, |phase| matches!(phase, Phase::Claimed { .. })),
            Event::Signal(name, payload) => {
                self.wants_signal(definition, name)? && self.has_room("the payload", payload)?
            }
            Event::Cancel(_) => self.state == State::Running,
            Event::Retry => {
                let rests = |run: &Run| matches!(run.phase, Phase::Resting { .. });
                self.state == State::Stuck || self.runs.iter().any(rests)
            }
            Event::Skip(_) => self.runs.last().is_some_and(|run| {
                let is_open = run.phase == Phase::Failed || run.phase.is_active();
                run.is_undo && is_open && run.failures > 0 && !run.phase.is_outside()
            }),
            Event::Tick => {
                !self.state.is_final() && self.timer(definition).is_some_and(|at| at <= now)
            }
        })
    }

    fn has_room(&self, what: &str, json: &str) -> Result<bool> {
        check_size(what, json)?;
        let outputs = self.runs.iter().map(|run| run.output().len());
        let payloads = self.signals.iter().map(|(_, payload)| payload.len());
        match outputs.chain(payloads).sum::<usize>() + json.len() <= MAX_KEPT_BYTES {
            true => Ok(true),
            false => Err(too_large(format!(
                "the outputs of a saga have more than {MAX_KEPT_BYTES} bytes"
            ))),
        }
    }

    fn wants_signal(&self, definition: &Definition, name: &str) -> Result<bool> {
        let listens =
            |run: &&Run| matches!(&run.action(definition).kind, Kind::Signal(it) if it == name);
        let listeners: Vec<&Run> = self.runs.iter().filter(listens).collect();
        if listeners.is_empty() {
            let saga = &self.origin.name;
            return Err(invalid(format!(
                "no step of saga \"{saga}\" waits for signal \"{name}\""
            )));
        }
        let open = listeners.iter().filter(|run| run.ended.is_none()).count();
        let kept = self.signals.iter().filter(|(it, _)| it == name).count();
        Ok(self.state == State::Running && kept < open)
    }

    /// The event is expected.
    fn take(&mut self, definition: &Definition, event: Event) {
        let now = self.changed_micros;
        let last = self.runs.len() - 1;
        match event {
            Event::Succeeded(attempt, output) => self.succeed(definition, attempt.run, output),
            Event::Failed(attempt, failure) => self.fail(definition, attempt.run, failure),
            Event::Postponed(attempt, error) => {
                let until = later(now, POSTPONEMENT);
                self.runs[attempt.run].phase = Phase::Resting { until };
                self.runs[attempt.run].error = Some(shortened(error));
            }
            Event::Calling(attempt) => self.runs[attempt.run].phase = Phase::Calling,
            Event::Lost(attempt) => {
                self.runs[attempt.run].is_in_doubt = true;
                match self.is_wanted(attempt.run) {
                    true => self.begin(definition, attempt.run),
                    false => self.end(definition, attempt.run, Phase::Canceled),
                }
            }
            Event::Nested(attempt, child) => {
                let is_canceled = false;
                self.runs[attempt.run].phase = Phase::Nested { child, is_canceled };
            }
            Event::ChildCanceled(attempt) => {
                if let Phase::Nested { is_canceled, .. } = &mut self.runs[attempt.run].phase {
                    *is_canceled = true;
                }
            }
            Event::Reported => self.owes_report = false,
            Event::Claim(attempt) | Event::Renew(attempt) => {
                let run = &mut self.runs[attempt.run];
                let until = later(now, run.action(definition).timeout.unwrap_or_default());
                run.phase = Phase::Claimed { until };
            }
            Event::Signal(name, payload) => self.signals.push((name, payload)),
            Event::Cancel(reason) => {
                let reason = reason.map_or(String::new(), |it| format!(": {}", shortened(it)));
                self.compensate(definition, format!("it was canceled{reason}"));
            }
            Event::Retry if self.state == State::Stuck => {
                self.become_state(State::Compensating);
                (self.runs[last].failures, self.runs[last].ended) = (0, None);
                self.begin(definition, last);
            }
            Event::Retry => {
                for run in &mut self.runs {
                    if let Phase::Resting { until } = &mut run.phase {
                        *until = now;
                    }
                }
            }
            Event::Skip(reason) => {
                if self.state == State::Stuck {
                    self.become_state(State::Compensating);
                }
                self.runs[last].error = reason.map(shortened);
                self.end(definition, last, Phase::Skipped);
            }
            Event::Tick => {}
        }
    }

    /// Does all that needs no driver.
    pub(super) fn advance(&mut self, definition: &Definition) {
        // A step waits only for earlier ones, so one pass sees all that follows from an end.
        for at in 0..self.runs.len() {
            let is_done = |step: &usize| self.runs[*step].phase == Phase::Done;
            let run = &self.runs[at];
            if self.state == State::Running
                && run.phase == Phase::Pending
                && definition.steps[run.step].after.iter().all(is_done)
            {
                self.begin(definition, at);
            }
            self.end_waiting(definition, at);
        }
        let phases = || self.runs.iter().map(|run| run.phase);
        match self.state {
            State::Running if phases().all(|phase| phase == Phase::Done) => {
                self.become_state(State::Done);
            }
            State::Compensating if !phases().any(Phase::is_active) => match self.to_undo.pop() {
                Some(step) => {
                    self.runs.push(Run::pending(step, true));
                    self.begin(definition, self.runs.len() - 1);
                }
                None => self.become_state(State::Compensated),
            },
            _ => {}
        }
    }

    /// Ends the phase of a run whose signal or time has come.
    fn end_waiting(&mut self, definition: &Definition, at: usize) {
        let (phase, action) = (self.runs[at].phase, self.runs[at].action(definition));
        if let (Phase::Listening { .. }, Kind::Signal(name)) = (phase, &action.kind)
            && let Some(found) = self.signals.iter().position(|(it, _)| it == name)
        {
            let (_, payload) = self.signals.remove(found);
            return self.succeed(definition, at, payload);
        }
        if phase
            .until()
            .is_none_or(|until| until > self.changed_micros)
        {
            return;
        }
        let timeout = || Failure::timeout(action.timeout.unwrap_or_default());
        match phase {
            Phase::Resting { .. } => self.begin(definition, at),
            Phase::Sleeping { .. } => self.succeed(definition, at, "null".into()),
            Phase::Claimed { .. } => self.fail(definition, at, Failure::in_doubt(timeout())),
            _ => self.fail(definition, at, Failure::without_effect(timeout())),
        }
    }

    /// Begins a run's next attempt.
    fn begin(&mut self, definition: &Definition, at: usize) {
        let (now, run) = (self.changed_micros, &mut self.runs[at]);
        let action = run.action(definition);
        run.attempts = run.attempts.saturating_add(1);
        run.started.get_or_insert(now);
        run.phase = match &action.kind {
            Kind::Sql(_) | Kind::Http(_) | Kind::Saga(_) => Phase::Ready,
            Kind::Worker(_) => Phase::Queued { since: now },
            Kind::Sleep(duration) => Phase::Sleeping {
                until: later(now, *duration),
            },
            Kind::Signal(_) => Phase::Listening {
                until: action.timeout.map(|timeout| later(now, timeout)),
            },
        };
    }

    fn succeed(&mut self, definition: &Definition, at: usize, output: String) {
        self.runs[at].output = Some(output).filter(|output| output != "null");
        self.end(definition, at, Phase::Done);
    }

    fn fail(&mut self, definition: &Definition, at: usize, failure: Failure) {
        let is_wanted = self.is_wanted(at);
        let (error, run) = (shortened(failure.error), &mut self.runs[at]);
        run.failures += 1;
        run.is_in_doubt |= failure.is_in_doubt;
        run.error = Some(error.clone());
        let retry = run.action(definition).retry;
        if is_wanted && failure.may_retry && run.failures < retry.attempts {
            let chance = self.origin.nonce.rotate_right(run.attempts.wrapping_mul(7));
            let until = later(self.changed_micros, retry.pause(run.failures, chance));
            run.phase = Phase::Resting { until };
            return;
        }
        let (name, is_undo) = (&definition.steps[run.step].name, run.is_undo);
        self.end(definition, at, Phase::Failed);
        if is_undo {
            self.become_state(State::Stuck);
        } else if is_wanted {
            self.compensate(definition, format!("step \"{name}\" failed: {error}"));
        }
    }

    fn end(&mut self, definition: &Definition, at: usize, phase: Phase) {
        let run = &mut self.runs[at];
        (run.phase, run.ended) = (phase, Some(self.changed_micros));
        let has_effect = phase == Phase::Done || run.is_in_doubt;
        if has_effect && !run.is_undo && definition.steps[run.step].undo.is_some() {
            assert!(!self.to_undo.contains(&run.step), "a step ends once");
            self.to_undo.push(run.step);
        }
    }

    fn compensate(&mut self, definition: &Definition, cause: String) {
        self.become_state(State::Compensating);
        self.cause = Some(cause);
        self.signals.clear();
        for at in 0..self.runs.len() {
            let phase = self.runs[at].phase;
            if phase.is_active() && !phase.is_outside() {
                self.end(definition, at, Phase::Canceled);
            }
        }
    }

    /// Whether a run may have another attempt.
    fn is_wanted(&self, at: usize) -> bool {
        self.state == State::Running || self.runs[at].is_undo
    }

    fn become_state(&mut self, next: State) {
        assert!(self.state.can_become(next), "{:?} → {next:?}", self.state);
        self.state = next;
    }
}

fn shortened(mut text: String) -> String {
    if text.len() > MAX_ERROR_BYTES {
        text.truncate(text.floor_char_boundary(MAX_ERROR_BYTES));
        text.push('…');
    }
    text
}

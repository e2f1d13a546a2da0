//! How far one step or one compensation is.

use crate::{Action, Definition};
use serde::{Deserialize, Serialize};

/// All attempts of one step, or of its compensation. What has its default value is left out of its row.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Run {
    /// The step's place in the definition.
    pub step: usize,
    #[serde(skip_serializing_if = "is_default")]
    pub is_undo: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub phase: Phase,
    /// The number of the present attempt, from 1.
    #[serde(skip_serializing_if = "is_default")]
    pub attempts: u32,
    /// Those that count against the action's limit.
    #[serde(skip_serializing_if = "is_default")]
    pub failures: u32,
    /// An attempt has ended without a word on whether it had an effect.
    #[serde(skip_serializing_if = "is_default")]
    pub is_in_doubt: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub started: Option<i64>,
    #[serde(skip_serializing_if = "is_default")]
    pub ended: Option<i64>,
    /// `None` stands for `null`, too.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) output: Option<String>,
    /// Of the last attempt that failed; of a skipped run, a person's reason.
    #[serde(skip_serializing_if = "is_default")]
    pub error: Option<String>,
}

/// The states of a [`Run`]; `machine` draws them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    #[default]
    Pending,
    /// For the saga's driver. SQL stays so while it runs, since only its commit counts.
    Ready,
    /// A request may be on its way.
    Calling,
    Nested {
        child: i64,
        is_canceled: bool,
    },
    Queued {
        since: i64,
    },
    Claimed {
        until: i64,
    },
    Sleeping {
        until: i64,
    },
    /// For a signal.
    Listening {
        until: Option<i64>,
    },
    /// Between two attempts.
    Resting {
        until: i64,
    },
    Done,
    Failed,
    Canceled,
    Skipped,
}

/// Names one attempt within its saga.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempt {
    /// A place in [`crate::Saga::runs`].
    pub run: usize,
    pub number: u32,
}

impl Run {
    pub(super) fn pending(step: usize, is_undo: bool) -> Run {
        Run {
            step,
            is_undo,
            ..Run::default()
        }
    }

    /// What it does. The definition must be its saga's.
    pub fn action<'d>(&self, definition: &'d Definition) -> &'d Action {
        let step = &definition.steps[self.step];
        let undo = step.undo.as_ref().filter(|_| self.is_undo);
        undo.unwrap_or(&step.action)
    }

    /// JSON; `null` unless it is done.
    pub fn output(&self) -> &str {
        self.output.as_deref().unwrap_or("null")
    }
}

impl Phase {
    /// When it ends by itself.
    pub fn until(self) -> Option<i64> {
        match self {
            Phase::Claimed { until } | Phase::Sleeping { until } | Phase::Resting { until } => {
                Some(until)
            }
            Phase::Listening { until } => until,
            _ => None,
        }
    }

    /// Its effect is being made elsewhere, and cannot be stopped by a change of the saga's row.
    pub fn is_outside(self) -> bool {
        matches!(
            self,
            Phase::Calling | Phase::Nested { .. } | Phase::Claimed { .. }
        )
    }

    /// It has begun and not ended.
    pub fn is_active(self) -> bool {
        use Phase::*;
        !matches!(self, Pending | Done | Failed | Canceled | Skipped)
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

//! The rows of scaling: policies as they were defined, the state of the scaler, and its decisions. The last two are JSON.

use super::{ATTEMPTS, SystemRows, WAIT, damaged, encode, key, row};
use super::{SCALING_DECISIONS, SCALING_POLICIES, SCALING_STATE};
use bytes::Bytes;
use cluster::scaling::{Arrivals, MAX_POLICIES, Memory};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use txn::kv::{Isolation, LockMode, ReadScope};
use txn::{LockedRow, Transaction};
use types::codec::Reader;
use types::{Error, Result, SqlState};

/// Decisions that are remembered; older ones go.
const DECISIONS_KEPT: u64 = 1000;

/// The definitions of all policies, by name.
pub type Definitions = BTreeMap<String, String>;

/// What the scaler has decided. Times are microseconds since the Unix epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DecisionRow {
    pub number: u64,
    pub begun_micros: i64,
    pub ended_micros: Option<i64>,
    pub policy: String,
    /// Nodes before and after.
    pub from: usize,
    pub to: usize,
    /// Such as `remove node 4`; `None` if it is blocked.
    pub change: Option<String>,
    pub reason: String,
    pub outcome: Outcome,
    /// What it waits for, or why it came to nothing.
    pub detail: Option<String>,
}

/// What has become of a decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    Running,
    Done,
    Failed,
    Blocked,
    DryRun,
}

impl Outcome {
    /// As `phantom.scaling_decisions` says it.
    pub fn name(self) -> &'static str {
        match self {
            Outcome::Running => "running",
            Outcome::Done => "done",
            Outcome::Failed => "failed",
            Outcome::Blocked => "blocked",
            Outcome::DryRun => "dry run",
        }
    }
}

/// All that the next manager needs to go on.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct ScalingState {
    /// Counts its writes.
    pub(crate) revision: u64,
    pub(crate) last_decision: u64,
    pub(crate) memory: Memory,
    pub(crate) pending: Option<Pending>,
    #[serde(default)]
    pub(crate) arrivals: Arrivals,
}

/// The change that is under way.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Pending {
    pub(crate) row: DecisionRow,
    pub(crate) goal: Goal,
    /// The actuator has taken the order to add, or the node was told to leave.
    pub(crate) has_begun: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Goal {
    /// So many nodes with ids above `newest`, the highest at the decision. Nodes that leave meanwhile do not matter.
    Joined {
        newest: u64,
        count: usize,
    },
    Without(u64),
}

impl ScalingState {
    /// The ids of the nodes that the change under way adds.
    pub(crate) fn ordered(&self) -> Option<RangeInclusive<u64>> {
        match self.pending.as_ref()?.goal {
            Goal::Joined { newest, count } => Some(newest + 1..=newest + count as u64),
            Goal::Without(_) => None,
        }
    }
}

impl SystemRows {
    pub(crate) async fn scaling_policies(&self) -> Result<Definitions> {
        let rows = self.all(SCALING_POLICIES, read).await?;
        Ok(rows.into_iter().next().unwrap_or_default())
    }

    /// Sets a policy or removes it, and says whether there was one. 54000 beyond [`MAX_POLICIES`].
    pub(crate) async fn put_scaling_policy(
        &self,
        name: &str,
        definition: Option<&str>,
    ) -> Result<bool> {
        self.change(SCALING_POLICIES, None, |before| {
            let mut all: Definitions = before.map(row(read)).transpose()?.unwrap_or_default();
            let before = match definition {
                Some(definition) => all.insert(name.to_owned(), definition.to_owned()),
                None => all.remove(name),
            };
            if all.len() > MAX_POLICIES {
                let message = format!("a cluster has at most {MAX_POLICIES} scaling policies");
                return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
                    .hint("Remove one with phantom.drop_scaling_policy."));
            }
            Ok((before.is_some(), Some(json(&all)?), None))
        })
        .await
    }

    pub(crate) async fn scaling_state(&self) -> Result<ScalingState> {
        let rows = self.all(SCALING_STATE, read).await?;
        Ok(rows.into_iter().next().unwrap_or_default())
    }

    /// The oldest first.
    pub(crate) async fn scaling_decisions(&self) -> Result<Vec<DecisionRow>> {
        self.all(SCALING_DECISIONS, read).await
    }

    /// Writes the state and the decisions together. 55000 unless the state's revision is the next one: of two managers
    /// that both believe to be in charge, one decides.
    pub(crate) async fn put_scaling_state(
        &self,
        state: &ScalingState,
        decisions: &[DecisionRow],
    ) -> Result<()> {
        let mut attempt = 0;
        loop {
            attempt += 1;
            let mut txn = self.coordinator.begin(Isolation::ReadCommitted, false);
            match try_put(&mut txn, state, decisions).await {
                Err(error) if error.is_retryable() && attempt < ATTEMPTS => {}
                result => return result,
            }
        }
    }
}

async fn try_put(
    txn: &mut Transaction,
    state: &ScalingState,
    decisions: &[DecisionRow],
) -> Result<()> {
    txn.begin_statement(ReadScope::system()).await?;
    let at = key(SCALING_STATE, None);
    let before: Option<Bytes> = match txn.lock_and_get(&at, LockMode::Update, WAIT).await? {
        LockedRow::Unchanged(value) | LockedRow::Changed(value) => value,
        LockedRow::Skipped => None,
    };
    let before: ScalingState = before.map(row(read)).transpose()?.unwrap_or_default();
    if before.revision + 1 != state.revision {
        return Err(Error::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            "another cluster manager has decided meanwhile",
        ));
    }
    txn.put(at, json(state)?)?;
    // The state's lock guards these rows, too.
    for decision in decisions {
        txn.put(
            key(SCALING_DECISIONS, Some(decision.number)),
            json(decision)?,
        )?;
        if let Some(old) = decision.number.checked_sub(DECISIONS_KEPT) {
            txn.delete(key(SCALING_DECISIONS, Some(old)))?;
        }
    }
    txn.commit().await.map(drop)
}

fn json(value: &impl Serialize) -> Result<Vec<u8>> {
    let text = serde_json::to_vec(value).map_err(|_| damaged())?;
    Ok(encode(|out| out.extend(text)))
}

fn read<T: DeserializeOwned>(reader: &mut Reader) -> Option<T> {
    serde_json::from_slice(&reader.take(reader.left())?).ok()
}

//! The cluster manager runs the scaling policies ([`cluster::scaling`]), and sees each change through.
//!
//! ```text
//!  add:     written down ─► the actuator is told ─► the nodes have joined ─► done
//!  remove:  written down ─► the node is decommissioned ─► the actuator is told ─► done
//! ```
//!
//! A change is written down before anything is done for it, and so is each step. Whichever store is in charge reads where
//! the change stands and goes on, so the manager's own node can be the one that is removed. An actuator may hear an order
//! twice; it never hears of a node that still holds data.

mod fleet;

use super::Manager;
use super::system::scaling::{DecisionRow, Definitions, Goal, Outcome, Pending, ScalingState};
use cluster::scaling::{
    Actuator, Change, Decision, Forecast, Order, Policy, Scaler, Usage, Verdict,
};
use fleet::{Fleet, member};
use futures::channel::oneshot;
use futures::future::{Either, select};
use membership::service::Intent;
use parking_lot::Mutex;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use types::env::BoxFuture;
use types::{Result, SqlState, StoreId};

/// Rounds between two looks while there is no policy.
const IDLE_ROUNDS: u32 = 3;
/// For one call of an actuator, which may wait for a machine to be made.
const ACTUATOR_TIMEOUT: Duration = Duration::from_secs(5 * 60);

/// What a node's host gives it for scaling.
#[derive(Default)]
pub(crate) struct Host {
    pub(crate) usage: Mutex<Usage>,
    pub(crate) actuator: OnceLock<Arc<dyn Actuator>>,
}

/// A policy as people see it.
#[derive(Clone, Debug, PartialEq)]
pub struct PolicyRow {
    pub policy: Policy,
    /// JSON.
    pub definition: String,
    pub forecast: Option<Forecast>,
}

/// The scaler of the store that is in charge.
struct Driver {
    scaler: Scaler,
    /// As it is written down.
    state: ScalingState,
    /// The actuator's answer, while one is awaited.
    call: Option<oneshot::Receiver<Result<(), String>>>,
}

/// What has come of the change that is under way.
enum Progress {
    None,
    /// With what it waits for now.
    Begun(String),
    Ended(Result<(), String>),
}

impl Manager {
    /// 22023 for a definition that is wrong.
    pub(crate) async fn set_scaling_policy(&self, name: &str, definition: &str) -> Result<Policy> {
        let policy = Policy::parse(name, definition)?;
        if self.rows.scaling_policies().await?.is_empty() {
            self.begin_arrivals().await?;
        }
        self.rows.put_scaling_policy(name, Some(definition)).await?;
        Ok(policy)
    }

    /// Notes which nodes are there before the first policy. The scaler's first step would be too late: a node may be
    /// started right after the policy is set.
    async fn begin_arrivals(&self) -> Result<()> {
        let mut state = self.rows.scaling_state().await?;
        if state.pending.is_some() {
            // The scaler still watches.
            return Ok(());
        }
        let nodes = self.rows.nodes().await?;
        let newest = nodes.iter().map(|node| node.store.0).max();
        state.arrivals.begin_after(newest.unwrap_or(0));
        state.revision += 1;
        match self.rows.put_scaling_state(&state, &[]).await {
            // The scaler or another call has just written it.
            Err(error) if error.state == SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE => Ok(()),
            result => result,
        }
    }

    /// `false`: there is none of this name.
    pub(crate) async fn drop_scaling_policy(&self, name: &str) -> Result<bool> {
        self.rows.put_scaling_policy(name, None).await
    }

    pub(crate) async fn scaling_policies(&self) -> Result<Vec<PolicyRow>> {
        let mut forecasts = self.rows.scaling_state().await?.memory.forecasts;
        let definitions = self.rows.scaling_policies().await?.into_iter();
        let rows = definitions.map(|(name, definition)| {
            Ok(PolicyRow {
                policy: Policy::parse(&name, &definition)?,
                forecast: forecasts.remove(&name),
                definition,
            })
        });
        rows.collect()
    }

    pub(crate) async fn scaling_decisions(&self) -> Result<Vec<DecisionRow>> {
        self.rows.scaling_decisions().await
    }

    /// Until the store closes.
    pub(crate) async fn scale(self: Arc<Self>) {
        let (mut driver, mut rounds) = (None, IDLE_ROUNDS);
        loop {
            self.env
                .clock
                .sleep_about(self.options.round * rounds)
                .await;
            if !self.is_open() {
                return;
            }
            rounds = IDLE_ROUNDS;
            if !self.is_in_charge() {
                driver = None;
                continue;
            }
            match self.scale_once(&mut driver).await {
                Ok(true) => rounds = 1,
                Ok(false) => {}
                Err(error) => tracing::debug!(%error, "a step of scaling failed"),
            }
        }
    }

    /// `false`: there is nothing to watch.
    async fn scale_once(&self, place: &mut Option<Driver>) -> Result<bool> {
        let definitions = self.rows.scaling_policies().await?;
        let stored = self.rows.scaling_state().await?;
        if definitions.is_empty() && stored.pending.is_none() && stored.memory.forecasts.is_empty()
        {
            *place = None;
            return Ok(false);
        }
        let Some(fleet) = self.fleet().await? else {
            return Ok(true);
        };
        let factor = self.rows.replication_factor().await?;
        let rules = self.rows.rules().await?;
        // After an error from here on, the next step begins with what is written down.
        let driver = place
            .take()
            .filter(|it| it.state.revision == stored.revision);
        let mut driver = driver.unwrap_or_else(|| Driver {
            scaler: Scaler::resume(stored.memory.clone()),
            state: stored,
            call: None,
        });
        let now = self.env.clock.wall_micros();
        let (mut state, mut rows) = (driver.state.clone(), Vec::new());
        let ordered = state.ordered();
        state.arrivals.observe(now, fleet.newest(), ordered);
        if let Some(pending) = &state.pending {
            let progress = self.go_on(&mut driver, pending, &fleet, now).await?;
            rows.extend(note_progress(&mut state, &mut driver.scaler, progress, now));
        }
        let (policies, size) = (self.policies(&definitions), fleet.size());
        let pause = state.arrivals.check_removal(now);
        let removable = || {
            let node = self.choose_removal(&fleet, factor, &rules)?;
            pause.clone().map(|()| node)
        };
        let usage = fleet.usage_of_live();
        for decision in driver.scaler.step(now, &policies, size, &usage, removable) {
            rows.push(self.note_decision(&mut state, decision, &fleet, now));
        }
        state.memory = driver.scaler.memory().clone();
        if state != driver.state {
            state.revision += 1;
            self.rows.put_scaling_state(&state, &rows).await?;
            driver.state = state;
        }
        for row in rows {
            let (outcome, detail) = (row.outcome.name(), row.detail);
            tracing::info!(
                row.policy, row.change, row.reason, outcome, detail, "scaling"
            );
            if row.ended_micros.is_some() {
                self.metrics.scaling_decided(outcome);
            }
        }
        *place = Some(driver);
        Ok(true)
    }

    /// Without an actuator all are dry runs. One that this program does not understand is a newer one's.
    fn policies(&self, definitions: &Definitions) -> Vec<Policy> {
        let parsed = definitions.iter().map(|(name, it)| Policy::parse(name, it));
        let policies = parsed.flatten().map(|policy| Policy {
            dry_run: policy.dry_run || self.host.actuator.get().is_none(),
            ..policy
        });
        policies.collect()
    }

    fn note_decision(
        &self,
        state: &mut ScalingState,
        decision: Decision,
        fleet: &Fleet,
        now: i64,
    ) -> DecisionRow {
        let (change, outcome, detail) = match decision.verdict {
            Verdict::Act(change) => (Some(change), Outcome::Running, None),
            Verdict::DryRun(change) => (Some(change), Outcome::DryRun, self.actuator().err()),
            Verdict::Blocked(why) => (None, Outcome::Blocked, Some(why)),
        };
        state.last_decision += 1;
        let row = DecisionRow {
            number: state.last_decision,
            begun_micros: now,
            ended_micros: (outcome != Outcome::Running).then_some(now),
            policy: decision.policy,
            from: decision.from,
            to: decision.to,
            change: change.map(|change| change.to_string()),
            reason: decision.reason,
            outcome,
            detail,
        };
        if let (Some(change), Outcome::Running) = (change, outcome) {
            state.pending = Some(Pending {
                row: row.clone(),
                goal: match change {
                    Change::Add(count) => Goal::Joined {
                        newest: fleet.newest(),
                        count,
                    },
                    Change::Remove(node) => Goal::Without(node.0),
                },
                has_begun: false,
            });
        }
        row
    }

    async fn go_on(
        &self,
        driver: &mut Driver,
        pending: &Pending,
        fleet: &Fleet,
        now: i64,
    ) -> Result<Progress> {
        let members = fleet.members();
        let order = |nodes| Order {
            decision: pending.row.number,
            reason: pending.row.reason.clone(),
            members: members.clone(),
            nodes,
        };
        let node = match pending.goal {
            Goal::Joined { newest, count } if pending.has_begun => {
                return Ok(fleet.joining(newest, count, now - pending.row.begun_micros));
            }
            Goal::Joined { newest, count } => {
                let nodes = members.len() + count.saturating_sub(fleet.newer_than(newest).count());
                return Ok(
                    match self.call_actuator(driver, |it| it.add(order(nodes))) {
                        Some(Ok(())) => Progress::Begun("the nodes are yet to join".to_owned()),
                        Some(Err(why)) => Progress::Ended(Err(why)),
                        None => Progress::None,
                    },
                );
            }
            Goal::Without(node) => StoreId(node),
        };
        let Some((row, _)) = fleet.nodes.iter().find(|(row, _)| row.store == node) else {
            return Ok(Progress::Ended(Err(format!("node {node} does not exist"))));
        };
        Ok(match (row.intent, pending.has_begun) {
            (Intent::Gone, _) => {
                let remove = |it: &dyn Actuator| it.remove(order(members.len()), member(row));
                let answer = self.call_actuator(driver, remove);
                let failed = |why| format!("node {node} has left, and its machine stays: {why}");
                answer.map_or(Progress::None, |it| Progress::Ended(it.map_err(failed)))
            }
            (_, false) => match self.intend(node, Intent::Decommission).await {
                Ok(_) => Progress::Begun(format!("node {node} gives its data away")),
                Err(error) if error.state == SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE => {
                    let detail = error.fields.detail.as_deref().unwrap_or_default();
                    Progress::Ended(Err(format!("{}. {detail}", error.message)))
                }
                Err(error) => return Err(error),
            },
            (Intent::Decommission, true) => Progress::None,
            (Intent::Serve | Intent::Drain, true) => {
                Progress::Ended(Err(format!("node {node} was told to stay")))
            }
        })
    }

    fn actuator(&self) -> Result<&dyn Actuator, String> {
        let actuator = self.host.actuator.get().map(|actuator| &**actuator);
        let node = self.identity.store;
        actuator.ok_or_else(|| format!("node {node} was started without --scale-with"))
    }

    /// Calls the actuator beside the steps, unless that is being done. `None`: it has not answered yet.
    fn call_actuator(
        &self,
        driver: &mut Driver,
        call: impl FnOnce(&dyn Actuator) -> BoxFuture<Result<(), String>>,
    ) -> Option<Result<(), String>> {
        if let Some(answer) = &mut driver.call {
            let ended = |_| Some(Err("the actuator gave no answer".to_owned()));
            let answer = answer.try_recv().unwrap_or_else(ended)?;
            driver.call = None;
            return Some(answer);
        }
        let call = match self.actuator() {
            Ok(actuator) => call(actuator),
            Err(why) => return Some(Err(why)),
        };
        let (tell, answer) = oneshot::channel();
        let timeout = self.env.clock.sleep(ACTUATOR_TIMEOUT);
        let task = async move {
            // Nobody listens if another store is in charge by then.
            let _ = tell.send(match select(call, timeout).await {
                Either::Left((result, _)) => result,
                Either::Right(_) => Err(format!("the actuator took over {ACTUATOR_TIMEOUT:?}")),
            });
        };
        self.env.spawn.spawn("actuator", Box::pin(task));
        driver.call = Some(answer);
        None
    }
}

/// The decision's row, if it is to be written anew.
fn note_progress(
    state: &mut ScalingState,
    scaler: &mut Scaler,
    progress: Progress,
    now: i64,
) -> Option<DecisionRow> {
    match progress {
        Progress::None => None,
        Progress::Begun(detail) => {
            let pending = state.pending.as_mut()?;
            pending.has_begun = true;
            pending.row.detail = Some(detail);
            Some(pending.row.clone())
        }
        Progress::Ended(result) => {
            scaler.end(now, result.is_ok());
            Some(DecisionRow {
                ended_micros: Some(now),
                outcome: match result {
                    Ok(()) => Outcome::Done,
                    Err(_) => Outcome::Failed,
                },
                detail: result.err(),
                ..state.pending.take()?.row
            })
        }
    }
}

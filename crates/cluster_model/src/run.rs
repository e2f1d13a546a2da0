//! The rounds of a run.

use crate::MIB;
use crate::moves::Moves;
use crate::outcome::{Outcome, Phase, Sample};
use crate::scenario::{Change, Event, MAX_NODES, Scenario};
use crate::world::{World, position};
use cluster::scaling::{self, Removal, Scaler, Usage, Verdict};
use cluster::{Policy, StoreState, StoreView, plan_moves};
use std::collections::{BTreeMap, BTreeSet};
use types::StoreId;

/// A run that has not come to rest after so many rounds is broken off with an error.
const MAX_ROUNDS: usize = 200_000;
/// Measurements before the start, after which the loads in the view stand still.
const WARM_UP_ROUNDS: usize = 33;
/// Plans that bring the cluster to rest before the start. They are not bounded by bandwidth, so a few do.
const MAX_WARM_UP_PLANS: usize = 1000;

/// The caller of a run.
pub trait Observer {
    /// A clock that times the plans, and has no other effect.
    fn monotonic_nanos(&self) -> u64;

    /// A round has ended.
    fn round(&mut self, _phase: &Phase, _sample: &Sample) {}
}

/// Runs a scenario to its end. The error says which of its values is wrong, or that it does not end.
pub fn run(scenario: &Scenario, observer: &mut dyn Observer) -> Result<Outcome, String> {
    scenario.check()?;
    let mut events: Vec<&Event> = scenario.events.iter().collect();
    events.sort_by_key(|event| event.at);
    let last_second = (MAX_ROUNDS as u64 - 1) * scenario.round_seconds();
    if let Some(event) = events.last().filter(|event| event.at > last_second) {
        return Err(format!(
            "the event at {} is not reached within {MAX_ROUNDS} rounds: raise round-seconds",
            event.at
        ));
    }
    let mut run = Run {
        scenario,
        policy: Policy {
            replication_factor: scenario.copies(),
            strategy: scenario.strategy,
            ..Policy::default()
        },
        policies: scenario.policies()?,
        scaler: Scaler::default(),
        leaving: None,
        world: World::new(scenario),
        moves: Moves::default(),
        second: 0,
        phase: Phase {
            event: "start".to_owned(),
            ..Phase::default()
        },
        outcome: Outcome::default(),
    };
    run.warm_up();
    let mut ahead = &events[..];
    for _ in 0..MAX_ROUNDS {
        let due;
        (due, ahead) = ahead.split_at(ahead.partition_point(|event| event.at <= run.second));
        let sample = run.round(due, observer);
        observer.round(&run.phase, &sample);
        run.outcome.samples.push(sample);
        let quiet = run.phase.balanced.map(|since| run.second - since.second);
        if ahead.is_empty() && quiet >= Some(scenario.quiet_seconds) {
            return Ok(run.end());
        }
        run.second += scenario.round_seconds();
    }
    Err(format!(
        "the run has not ended after {MAX_ROUNDS} rounds ({last_second} s): raise round-seconds, or lower quiet-seconds"
    ))
}

struct Run<'a> {
    scenario: &'a Scenario,
    policy: Policy,
    policies: Vec<scaling::Policy>,
    scaler: Scaler,
    /// The node that the scaler waits to see gone.
    leaving: Option<StoreId>,
    world: World<'a>,
    moves: Moves,
    second: u64,
    phase: Phase,
    /// Of the phases before it.
    outcome: Outcome,
}

impl Run<'_> {
    /// A run begins with a cluster that its strategy is content with.
    fn warm_up(&mut self) {
        for _ in 0..WARM_UP_ROUNDS {
            self.world.measure(std::iter::empty());
        }
        let unbounded = Policy {
            moves_per_store: self.scenario.shards,
            most_sending: usize::MAX,
            most_receiving: usize::MAX,
            ..self.policy
        };
        for _ in 0..MAX_WARM_UP_PLANS {
            let plan = plan_moves(&self.world.view, &unbounded);
            if plan.is_empty() {
                return;
            }
            for planned in plan {
                let shard = &mut self.world.view.shards[position(planned.step.shard())];
                shard.undergoes(&planned.step);
                (shard.changing, shard.copying_to) = (false, None);
            }
            self.world.measure(std::iter::empty());
        }
    }

    fn round(&mut self, events: &[&Event], observer: &dyn Observer) -> Sample {
        let scenario = self.scenario;
        let bytes = scenario.copy_mib_per_second * MIB * scenario.round_seconds() as f64;
        self.phase.moved_bytes += self.moves.advance(&mut self.world, bytes);
        let before = self.states();
        let mut told: Vec<String> = events.iter().map(|it| self.apply(it.change)).collect();
        self.judge();
        self.world.measure(self.moves.unmoved());
        told.extend(self.scale());
        if !told.is_empty() {
            self.begin_phase(told.join(", "));
        }
        if self.states() != before {
            self.phase.minimum_bytes += self.minimum_bytes(&before);
            self.phase.cancelled += self.moves.cancel(&mut self.world, &self.policy);
            self.world.elect(|at| self.moves.is_moving(at));
        }
        self.bid_farewell();

        let began = observer.monotonic_nanos();
        let plan = plan_moves(&self.world.view, &self.policy);
        let sample = self.sample(observer.monotonic_nanos().saturating_sub(began));
        let mut states = self.world.view.stores.values().map(|store| store.state);
        let is_waiting = states.any(|state| state == StoreState::Suspect);
        if self.phase.balanced.is_some() {
            self.phase.moves_after_balance += plan.len() as u64;
        } else if plan.is_empty() && self.moves.is_empty() && !is_waiting {
            self.phase.balanced = Some(sample);
        }
        for planned in plan {
            self.moves
                .begin(&mut self.world, planned.step, &mut self.phase);
        }
        sample
    }

    fn states(&self) -> BTreeMap<StoreId, StoreState> {
        let stores = self.world.view.stores.values();
        stores.map(|store| (store.id, store.state)).collect()
    }

    /// Returns it in words.
    fn apply(&mut self, change: Change) -> String {
        let world = &mut self.world;
        let live: Vec<StoreId> = world.live().map(|store| store.id).collect();
        let mut lost = Vec::new();
        match change {
            Change::AddNodes(count) => {
                let room = MAX_NODES.saturating_sub(world.carried.len() - 1);
                (0..count.min(room)).for_each(|_| world.add_node());
            }
            Change::RemoveNodes(count) => {
                for store in live.into_iter().rev().take(count) {
                    world.set_state(store, StoreState::Decommissioning);
                }
            }
            Change::LoseNodes(count) => lost.extend(live.into_iter().take(count)),
            Change::LoseZone(zone) => {
                lost.extend(live.into_iter().filter(|it| world.zone(*it) == zone))
            }
            Change::RestoreNodes(count) => {
                for _ in 0..count.min(world.silent.len()) {
                    if let Some((store, _)) = world.silent.pop_first() {
                        world.set_state(store, StoreState::Live);
                    }
                }
            }
            Change::Load(times) => world.load = times,
            Change::Hotspot { shards, part } => world.move_hotspot(shards, part),
        }
        for store in lost {
            world.set_state(store, StoreState::Suspect);
            world.silent.insert(store, self.second);
        }
        change.to_string()
    }

    fn judge(&mut self) {
        let patience = self.scenario.dead_after_seconds;
        let silent = self.world.silent.iter();
        let dead = silent.filter(|(_, since)| self.second - **since >= patience);
        for store in dead.map(|(store, _)| *store).collect::<Vec<_>>() {
            self.world.set_state(store, StoreState::Dead);
        }
    }

    /// Nodes that were to leave and hold nothing have left.
    fn bid_farewell(&mut self) {
        let World { view, carried, .. } = &mut self.world;
        view.stores.retain(|id, store| {
            store.state != StoreState::Decommissioning || carried[id.0 as usize].replicas > 0
        });
        if self
            .leaving
            .take_if(|it| !view.stores.contains_key(it))
            .is_some()
        {
            self.scaler.end(self.micros(), true);
        }
    }

    fn micros(&self) -> i64 {
        self.second as i64 * 1_000_000
    }

    /// Carries out what the scaling policies decide, and returns it in words. Machines start at once.
    fn scale(&mut self) -> Option<String> {
        if self.policies.is_empty() {
            return None;
        }
        let (now, world) = (self.micros(), &self.world);
        let usage = world.live().map(|store| (store.id, usage(world, store)));
        let usage: BTreeMap<StoreId, Usage> = usage.collect();
        let removal = Removal {
            view: &world.view,
            usage: &usage,
            replication_factor: self.scenario.copies(),
            regions: &[],
            manager: world.view.shards[0].lease,
        };
        let stores = world.view.stores.values();
        let size = stores.filter(|it| it.state != StoreState::Dead).count();
        let (live, used): (Vec<StoreId>, Vec<Usage>) = usage.iter().unzip();
        let removable = || removal.choose(&live);
        let decisions = self
            .scaler
            .step(now, &self.policies, size, &used, removable);
        let (change, reason) = decisions.into_iter().find_map(|it| match it.verdict {
            Verdict::Act(change) => Some((change, it.reason)),
            Verdict::DryRun(_) | Verdict::Blocked(_) => None,
        })?;
        match change {
            scaling::Change::Add(count) => {
                let is_done = self.world.carried.len() - 1 + count <= MAX_NODES;
                self.apply(Change::AddNodes(count));
                self.scaler.end(now, is_done);
            }
            scaling::Change::Remove(store) => {
                self.world.set_state(store, StoreState::Decommissioning);
                self.leaving = Some(store);
            }
        }
        Some(format!("{change}: {reason}"))
    }

    fn begin_phase(&mut self, event: String) {
        let next = Phase {
            event,
            second: self.second,
            ..Phase::default()
        };
        let ended = std::mem::replace(&mut self.phase, next);
        self.outcome
            .phases
            .extend((self.second > 0).then_some(ended));
        self.moves.forget_history();
    }

    /// The least that has to be copied because stores have come or gone: what those that went held, or what those that
    /// came lack of their shares. One copy may serve both.
    fn minimum_bytes(&self, before: &BTreeMap<StoreId, StoreState>) -> f64 {
        let world = &self.world;
        let held = before.iter().filter(|(_, state)| state.holds_replicas());
        let held: BTreeSet<StoreId> = held.map(|(store, _)| *store).collect();
        let has = |store: &StoreView| world.carried[store.id.0 as usize].bytes;
        let stores = world.view.stores.values();
        let (holding, others): (Vec<_>, Vec<_>) = stores.partition(|it| it.state.holds_replicas());
        let went = others.into_iter().filter(|store| held.contains(&store.id));
        let disks: f64 = holding.iter().map(|store| store.disk_bytes as f64).sum();
        let data: f64 = world.view.shards.iter().map(|it| it.bytes as f64).sum();
        let share = data * self.scenario.copies() as f64 / disks;
        let came = holding
            .into_iter()
            .filter(|store| !held.contains(&store.id));
        let lacking = came.map(|store| (share * store.disk_bytes as f64 - has(store)).max(0.0));
        lacking.sum::<f64>().max(went.map(has).sum())
    }

    fn sample(&self, plan_nanos: u64) -> Sample {
        let world = &self.world;
        let phases = || self.outcome.phases.iter().chain([&self.phase]);
        let (_, load) = world.levels(|it| it.cores, |store| store.cores.into());
        let (least_bytes, bytes) = world.levels(|it| it.bytes, |store| store.disk_bytes as f64);
        Sample {
            second: self.second,
            live_nodes: world.live().count(),
            load,
            bytes,
            least_bytes,
            moved_bytes: phases().map(|it| it.moved_bytes).sum(),
            minimum_bytes: phases().map(|it| it.minimum_bytes).sum(),
            thrash: phases()
                .map(|it| it.copied_twice + it.leases_returned)
                .sum(),
            plan_nanos,
        }
    }

    fn end(mut self) -> Outcome {
        let view = &self.world.view;
        let holds = |id: &StoreId| {
            view.stores
                .get(id)
                .is_some_and(|it| it.state.holds_replicas())
        };
        let copies = view
            .shards
            .iter()
            .map(|it| it.stores().filter(holds).count());
        self.outcome.short_shards = copies.filter(|it| *it < self.scenario.copies()).count() as u64;
        self.outcome.phases.push(self.phase);
        self.outcome
    }
}

/// The model knows of processors and disks only.
fn usage(world: &World<'_>, store: &StoreView) -> Usage {
    let limit = u64::from(store.cores) * 1000;
    let wanted = (world.carried[store.id.0 as usize].cores * 1000.0) as u64;
    Usage {
        cpu_millicores: wanted.min(limit),
        cpu_limit_millicores: limit,
        disk_used_bytes: store.used_bytes,
        disk_bytes: store.disk_bytes,
        ..Usage::default()
    }
}

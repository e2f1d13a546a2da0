//! How busy shards and stores are, from what the stores have counted (`shard::load`).
//!
//! Every report has the averages of all replicas that are not idle. So any node can show them,
//! and a new manager knows at once what the last one knew.

use super::rounds::Reports;
use super::wire::Report;
use cluster::{Busiest, ClusterView, ShardLoad};
use futures::future::join_all;
use shard::load::ReplicaLoad;
use sharding::{ShardDescriptor, ShardId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A store that is just busy is divided into at most so many shards.
const PIECES_OF_A_BUSY_STORE: f64 = 4.0;
/// Shards with such a part of the mean load of a store are fine enough for any balance that is asked for.
const FINEST: f64 = 1.0 / 8.0;
/// Of the least load for which a shard is split for balance: about 17 reads a second for each core.
const SAMPLED: f64 = 1.0 / 5.0;

/// When shards are split and merged for their load.
#[derive(Clone, Copy, Debug)]
pub struct LoadOptions {
    /// A store is busy when its shards take this part of its cores. They are a small part of what a statement costs.
    pub busy_share: f64,
    /// A shard is split once it has had too much load for so long.
    pub hot_for: Duration,
    /// And merged again once that load has been gone for so long.
    pub quiet_for: Duration,
    /// A lease goes to the gateway that has brought most of its load for so long, and stays there while it is quiet for `quiet_for`.
    pub follow_after: Duration,
}

impl Default for LoadOptions {
    fn default() -> Self {
        LoadOptions {
            // About 330 point reads or 70 updates a second for each core.
            busy_share: 0.01,
            hot_for: Duration::from_secs(4),
            quiet_for: Duration::from_secs(300),
            follow_after: Duration::from_secs(5),
        }
    }
}

impl LoadOptions {
    /// The load from which a store with so many cores is busy.
    pub(super) fn busy_cores(&self, cores: u32) -> f64 {
        self.busy_share * f64::from(cores)
    }

    /// A cluster is idle while its shards take less than this part of all cores. Well below what makes a store busy: the planner
    /// compares the stores of an idle cluster with this and not with their mean, and would leave a busy one far above that.
    pub(super) fn idle_share(&self) -> f64 {
        self.busy_share / 2.0
    }

    /// From this load on a replica keeps a sample of its keys, so that there is one by the time that it has too much. From here on it
    /// may also be split between its gateways: a commit waits for a call to a light shard as long as for one to a busy shard.
    pub(super) fn sampled_cores(&self, cores: u32) -> f64 {
        self.finest_cores(cores, 0.0) * SAMPLED
    }

    /// A shard with less load is never split for it. `mean`: the load of a store.
    pub(super) fn finest_cores(&self, cores: u32, mean: f64) -> f64 {
        (self.busy_cores(cores) / PIECES_OF_A_BUSY_STORE).max(mean * FINEST)
    }
}

/// The load of all shards that have some.
#[derive(Clone, Debug, Default)]
pub struct Loads(BTreeMap<ShardId, ReplicaLoad>);

impl Loads {
    pub(super) fn new<'r>(reports: impl Iterator<Item = &'r Report>) -> Self {
        let mut sums: BTreeMap<ShardId, ReplicaLoad> = BTreeMap::new();
        for load in reports.flat_map(|report| &report.loads) {
            let sum = sums.entry(load.shard).or_default();
            // While a lease moves, one store's average fades as the other one's rises.
            sum.leased = sum.leased.saturating_add(load.leased);
            sum.nearby = sum.nearby.saturating_add(load.nearby);
            sum.applied = sum.applied.max(load.applied);
        }
        Loads(sums)
    }

    pub fn of(&self, shard: &ShardDescriptor) -> ShardLoad {
        let Some(sum) = self.0.get(&shard.id) else {
            return ShardLoad::default();
        };
        let cores = |millionths: u64| millionths as f64 / ReplicaLoad::PER_CORE;
        // Where every replica answers its own node's sessions, that much of the holder's load would not move with the lease.
        let nearby = cores(sum.nearby) / (shard.replicas.len().max(2) - 1) as f64;
        ShardLoad {
            lease: (cores(sum.leased) - nearby).max(0.0),
            replica: cores(sum.applied) + nearby,
        }
    }

    /// The part of a shard's requests that its lease holder answers, by their cost.
    fn share_of_holder(&self, shard: ShardId) -> f64 {
        let sum = self.0.get(&shard).copied().unwrap_or_default();
        sum.leased as f64 / (sum.leased as f64 + sum.nearby as f64).max(1.0)
    }

    /// `left` has taken `right` in.
    pub(super) fn merge(&mut self, left: ShardId, right: ShardId) {
        if let Some(more) = self.0.remove(&right) {
            let sum = self.0.entry(left).or_default();
            sum.leased = sum.leased.saturating_add(more.leased);
            sum.nearby = sum.nearby.saturating_add(more.nearby);
            sum.applied = sum.applied.saturating_add(more.applied);
        }
    }

    /// What a shard costs the store that holds its lease.
    pub(super) fn at_holder(&self, shard: &ShardDescriptor) -> f64 {
        let load = self.of(shard);
        load.lease + load.replica
    }
}

impl Report {
    /// The load of all replicas of the store, in cores.
    pub fn load(&self) -> f64 {
        let loads = self.loads.iter();
        loads.fold(0.0, |sum, load| sum + load.cores())
    }

    /// Whether one of its leases is busy enough to have known clients.
    fn knows_gateways(&self) -> bool {
        let mut loads = self.loads.iter();
        loads.any(|load| load.leased > 0 && load.cores() >= ReplicaLoad::KNOWS_GATEWAYS_CORES)
    }
}

impl super::Manager {
    pub(super) fn own_loads(&self) -> Vec<ReplicaLoad> {
        let replicas = &self.registry.replicas;
        let sampled = self.options.load.sampled_cores(self.options.cores);
        let holds_lease = |shard| {
            let replica = replicas.get(shard);
            replica.is_some_and(|replica| replica.leader() == Some(self.identity.store))
        };
        let now = self.env.clock.monotonic_nanos();
        replicas.shared.meters.read(now, sampled, holds_lease)
    }

    /// Whether load may call for a plan though nothing else has changed.
    pub(super) fn is_any_busy<'r>(&self, mut reports: impl Iterator<Item = &'r Report>) -> bool {
        let is_busy = |report: &Report| {
            report.load() >= self.options.load.busy_cores(report.cores) || report.knows_gateways()
        };
        reports.any(is_busy) || self.clients.lock().is_due(self.now_millis())
    }

    /// Tells the view which leases follow their clients, and has shards split so that more can.
    pub(super) async fn note_clients(
        self: &Arc<Self>,
        view: &mut ClusterView,
        reports: &Reports,
        loads: &Loads,
    ) {
        let holders = reports.iter().filter(|(_, it)| it.knows_gateways());
        let answers = join_all(holders.map(|(store, _)| self.ask_for_clients(*store))).await;
        let mut busiest: BTreeMap<ShardId, Busiest> = answers.into_iter().flatten().collect();
        self.split_between_gateways(view, &busiest);
        // What other replicas answer is asked for by their own gateways.
        for (shard, busiest) in &mut busiest {
            busiest.share *= loads.share_of_holder(*shard);
        }
        (self.clients.lock()).observe(view, &busiest, self.now_millis());
    }
}

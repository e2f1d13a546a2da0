//! The cluster as a person wants to see it, from any node.

use super::rounds::{Damaged, damaged, shard_view, store_view};
use super::system::{MoveRow, NodeRow};
use super::wire::Report;
use super::{Loads, Manager, ReplicaReport, rules};
use bytes::Bytes;
use cluster::{BalanceStrategy, ClusterView, regional};
use membership::service::{Intent, State};
use sharding::{RegionGoal, ShardDescriptor, ShardMap, TableRules};
use std::collections::BTreeMap;
use types::{Result, StoreId};

/// See the module.
#[derive(Clone, Debug)]
pub struct ClusterState {
    pub nodes: Vec<(NodeRow, State)>,
    /// Of the stores that have answered.
    pub reports: BTreeMap<StoreId, Report>,
    /// Shards that none of them leads, as they were last recorded.
    pub leaderless: Vec<ShardDescriptor>,
    pub moves: Vec<MoveRow>,
    pub loads: Loads,
    pub strategy: BalanceStrategy,
    /// Who is in charge, if anybody has said so.
    pub manager: Option<StoreId>,
    /// Copies of each shard that asks for nothing.
    factor: usize,
    pub(super) rules: TableRules,
    /// The stores as the planner sees them, without shards.
    stores: ClusterView,
    damaged: Damaged,
    /// Keys at which rules want shards to begin, in order.
    borders: Vec<Bytes>,
}

/// How far a shard is from what its tables ask about regions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placing {
    pub goal: RegionGoal,
    /// How many voters it is to have.
    pub voters: usize,
    /// In words; `None`: it has arrived.
    pub missing: Option<String>,
}

impl ClusterState {
    /// How many copies a shard is to have: as its tables ask, or as the cluster keeps of others. Nodes may be missing
    /// for it yet.
    pub fn wanted_replicas(&self, shard: &ShardDescriptor) -> usize {
        let rule = self.rules.of_shard(&shard.start, shard.end.as_deref());
        rule.replication_factor(self.factor)
    }

    /// Of the shard that the replica on `store` leads. `None`: its tables name no regions.
    pub fn placing(&self, store: StoreId, leader: &ReplicaReport) -> Option<Placing> {
        let descriptor = &leader.descriptor;
        let mut shard = shard_view(store, leader, &self.damaged);
        let live = self.reports.len();
        rules::apply(&self.rules, descriptor, &mut shard, self.factor, live);
        let missing = match rules::is_to_be_split(&self.borders, descriptor) {
            true => Some("it is yet to be split".to_owned()),
            false => regional::missing(&self.stores, &shard),
        };
        Some(Placing {
            voters: regional::wanted_voters(&self.stores, &shard)?,
            goal: *shard.goal?,
            missing,
        })
    }
}

impl Manager {
    /// Asks everybody now.
    pub(crate) async fn status(&self) -> Result<ClusterState> {
        let nodes = self.rows.nodes().await?;
        let reports = self.reports(&nodes, &BTreeMap::new(), false).await;
        let manager = reports.iter().find(|(_, report)| !report.judged.is_empty());
        let judged: BTreeMap<StoreId, State> = manager
            .into_iter()
            .flat_map(|(_, report)| report.judged.iter().copied())
            .collect();
        let state = |node: &NodeRow| {
            let heard = reports.contains_key(&node.store);
            match node.intent {
                // Decided since the manager's last round.
                Intent::Drain if heard => State::Draining,
                Intent::Decommission if heard => State::Decommissioning,
                Intent::Serve | Intent::Drain | Intent::Decommission
                    if judged.contains_key(&node.store) =>
                {
                    judged[&node.store]
                }
                Intent::Gone => State::Decommissioned,
                // How long it has been silent is the manager's to know.
                _ if !heard => State::Suspect,
                Intent::Serve => State::Live,
                Intent::Drain => State::Draining,
                Intent::Decommission => State::Decommissioning,
            }
        };
        let manager = manager.map(|(store, _)| *store);
        let nodes = nodes.into_iter().map(|node| {
            let state = state(&node);
            (node, state)
        });
        let nodes: Vec<(NodeRow, State)> = nodes.collect();
        let stores = nodes.iter().filter_map(|(node, state)| {
            Some((
                node.store,
                store_view(node, *state, reports.get(&node.store))?,
            ))
        });
        let stores = ClusterView {
            stores: stores.collect(),
            shards: Vec::new(),
        };
        let rules = self.rows.rules().await?;
        Ok(ClusterState {
            nodes,
            stores,
            damaged: damaged(reports.values()),
            loads: Loads::new(reports.values()),
            strategy: self.strategy().await?,
            borders: rules.missing_splits([]),
            leaderless: self.leaderless(&reports).await?,
            reports,
            manager,
            moves: self.rows.moves().await?,
            factor: self.rows.replication_factor().await?,
            rules,
        })
    }

    async fn leaderless(
        &self,
        reports: &BTreeMap<StoreId, Report>,
    ) -> Result<Vec<ShardDescriptor>> {
        let replicas = reports.values().flat_map(|report| &report.replicas);
        let led: BTreeMap<Bytes, ShardDescriptor> = replicas
            .filter(|it| it.leads)
            .map(|it| (it.descriptor.start.clone(), it.descriptor.clone()))
            .collect();
        if ShardMap::new(led.values().cloned().collect()).is_ok() {
            return Ok(Vec::new());
        }
        let mut shards = self.rows.shards().await?;
        // By keys: a shard that was merged away may still have its row.
        shards.retain(|shard| {
            let before = led.range(..=shard.start.clone()).next_back();
            before.is_none_or(|(_, it)| !it.holds(&shard.start))
        });
        Ok(shards)
    }
}

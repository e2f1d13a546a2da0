//! The cluster as scaling policies see it, made of what the last round has heard.

use super::Progress;
use crate::manager::rounds::{Leaders, Reports, damaged, leaders, shard_view, store_view};
use crate::manager::{Manager, NodeRow, rules};
use cluster::ClusterView;
use cluster::scaling::{Member, Removal, Usage};
use membership::service::{Intent, State};
use sharding::{RegionRule, ShardMap, TableRules};
use std::collections::BTreeMap;
use types::{Result, StoreId};

/// From a decision until its nodes must have joined.
const JOIN_TIMEOUT_MINUTES: i64 = 10;

/// The nodes as the last round saw them.
pub(super) struct Fleet {
    pub(super) nodes: Vec<(NodeRow, State)>,
    reports: Reports,
}

impl Manager {
    /// `None` before the first round.
    pub(super) async fn fleet(&self) -> Result<Option<Fleet>> {
        let nodes = self.rows.nodes().await?;
        let states: BTreeMap<StoreId, State> = self.members.lock().states().collect();
        let reports = self.known.lock().clone();
        let nodes = nodes.into_iter().map(|node| {
            let state = states.get(&node.store).copied().unwrap_or(State::Joining);
            (node, state)
        });
        let nodes = nodes.collect();
        Ok((!reports.is_empty()).then_some(Fleet { nodes, reports }))
    }

    pub(super) fn choose_removal(
        &self,
        fleet: &Fleet,
        factor: usize,
        rules: &TableRules,
    ) -> Result<StoreId, String> {
        // A quiet cluster asks this every second for good, and at its smallest the answer does not depend on its shards.
        let is_smallest = fleet.size() <= factor;
        let leaders = match is_smallest {
            true => Leaders::new(),
            false => leaders(&fleet.reports),
        };
        let led = leaders.values().map(|(_, it)| it.descriptor.clone());
        if !is_smallest && ShardMap::new(led.collect()).is_err() {
            return Err("some shards have no leader".to_owned());
        }
        let stores = fleet.nodes.iter().filter_map(|(node, state)| {
            let report = fleet.reports.get(&node.store).map(|report| &**report);
            Some((node.store, store_view(node, *state, report)?))
        });
        let damaged = damaged(fleet.reports.values().map(|report| &**report));
        let shards = leaders.values().map(|(store, leader)| {
            let mut shard = shard_view(*store, leader, &damaged);
            let live = fleet.reports.len();
            rules::apply(rules, &leader.descriptor, &mut shard, factor, live);
            shard
        });
        let view = ClusterView {
            stores: stores.collect(),
            shards: shards.collect(),
        };
        let mut regions: Vec<RegionRule> = rules.regions(0).map(|(_, it)| it.clone()).collect();
        regions.dedup();
        let usage = fleet.reports.iter().map(|(store, it)| (*store, it.usage));
        let removal = Removal {
            view: &view,
            usage: &usage.collect(),
            replication_factor: factor,
            regions: &regions,
            manager: Some(self.identity.store),
        };
        let members = fleet.members();
        removal.choose(&match self.actuator() {
            Ok(actuator) => actuator.removable(&members),
            Err(_) => members.iter().map(|member| member.id).collect(),
        })
    }
}

impl Fleet {
    pub(super) fn members(&self) -> Vec<Member> {
        let nodes = self.nodes.iter().map(|(row, _)| row);
        let nodes = nodes.filter(|row| row.intent != Intent::Gone);
        nodes.map(member).collect()
    }

    /// Nodes that are to stay, and are not dead: a policy's minimum replaces those that are.
    pub(super) fn size(&self) -> usize {
        let stays = |(row, state): &&(NodeRow, State)| {
            matches!(row.intent, Intent::Serve | Intent::Drain) && *state != State::Dead
        };
        self.nodes.iter().filter(stays).count()
    }

    pub(super) fn usage_of_live(&self) -> Vec<Usage> {
        let live = self.nodes.iter().filter(|(_, it)| *it == State::Live);
        let reports = live.filter_map(|(row, _)| self.reports.get(&row.store));
        reports.map(|report| report.usage).collect()
    }

    /// The highest id that has been given out.
    pub(super) fn newest(&self) -> u64 {
        let ids = self.nodes.iter().map(|(row, _)| row.store.0);
        ids.max().unwrap_or(0)
    }

    /// Those that have left again, too.
    pub(super) fn newer_than(&self, id: u64) -> impl Iterator<Item = &(NodeRow, State)> {
        self.nodes.iter().filter(move |(row, _)| row.store.0 > id)
    }

    pub(super) fn joining(&self, newest: u64, count: usize, waited_micros: i64) -> Progress {
        let nodes = self.newer_than(newest);
        let joined = nodes.filter(|(row, it)| row.intent == Intent::Gone || *it != State::Joining);
        match count.saturating_sub(joined.count()) {
            0 => Progress::Ended(Ok(())),
            _ if waited_micros < JOIN_TIMEOUT_MINUTES * 60_000_000 => Progress::None,
            missing => Progress::Ended(Err(format!(
                "{missing} of the nodes did not join within {JOIN_TIMEOUT_MINUTES} minutes"
            ))),
        }
    }
}

pub(super) fn member(row: &NodeRow) -> Member {
    Member {
        id: row.store,
        address: row.addresses.rpc.clone(),
        locality: row.locality(),
    }
}

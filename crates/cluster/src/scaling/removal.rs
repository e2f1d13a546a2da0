//! Which node the cluster can do without.

use super::{Usage, nodes_in_words};
use crate::view::{ClusterView, StoreState, StoreView};
use sharding::RegionRule;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use types::words::counted;
use types::{Locality, StoreId};

/// Disks may be this full after a node has gone: below the share at which the planner gives a store nothing.
const MOST_FULL: f64 = 0.8;
/// A disk that others have filled beyond that still takes this share of its free space: a small store is no danger to it.
const SMALL_SHARE: f64 = 0.1;

/// A cluster that is to lose a node.
#[derive(Clone, Copy, Debug)]
pub struct Removal<'a> {
    pub view: &'a ClusterView,
    /// For the sizes of disks.
    pub usage: &'a BTreeMap<StoreId, Usage>,
    /// Copies of each shard that asks for nothing.
    pub replication_factor: usize,
    /// What databases ask about regions.
    pub regions: &'a [RegionRule],
    /// Where the cluster manager runs.
    pub manager: Option<StoreId>,
}

impl Removal<'_> {
    /// The best of `among` to remove, or why none may go. The words stay the same as long as the obstacle does.
    ///
    /// An unfit node goes first; then one of the largest zone, so that copies stay as far apart as they are; then not
    /// the manager's; then the one with the least to copy, and the newest.
    pub fn choose(&self, among: &[StoreId]) -> Result<StoreId, String> {
        self.check_cluster()?;
        let stores = among.iter().filter_map(|id| self.view.stores.get(id));
        let mut stores: Vec<&StoreView> = stores.filter(|it| it.state.may_lead()).collect();
        let mut zones: BTreeMap<_, usize> = BTreeMap::new();
        for store in self.staying() {
            *zones.entry(zone(store)).or_default() += 1;
        }
        stores.sort_by_cached_key(|store| {
            (
                store.unfit.is_none(),
                Reverse(zones.get(&zone(store)).copied()),
                self.manager == Some(store.id),
                store.used_bytes,
                Reverse(store.id),
            )
        });
        let mut first = None;
        for store in stores {
            match self.obstacle(store) {
                None => return Ok(store.id),
                Some(why) => first.get_or_insert(why),
            };
        }
        Err(first.unwrap_or_else(|| "the actuator can stop none of the nodes".to_owned()))
    }

    fn staying(&self) -> impl Iterator<Item = &StoreView> {
        let stores = self.view.stores.values();
        stores.filter(|store| store.state.holds_replicas())
    }

    fn check_cluster(&self) -> Result<(), String> {
        let view = self.view;
        let own = view.shards.iter().filter_map(|it| it.replication_factor);
        let copies = own.fold(self.replication_factor.max(1), usize::max);
        let size = self.staying().count();
        if size <= copies {
            let nodes = nodes_in_words(size);
            let copies = counted(copies, "copy", "copies");
            return Err(format!("{nodes}, {copies}: none can go"));
        }
        // What a dead node held shows at its shards.
        let is_unsettled =
            |it: &&StoreView| !matches!(it.state, StoreState::Live | StoreState::Dead);
        if let Some(store) = view.stores.values().find(is_unsettled) {
            return Err(format!("node {} is {:?}", store.id, store.state).to_lowercase());
        }
        let is_repairing = view.shards.iter().any(|shard| {
            let wanted = shard.replication_factor.unwrap_or(self.replication_factor);
            shard.replicas.len() < wanted || !shard.stores().all(|it| view.is_good(shard, it))
        });
        match is_repairing {
            true => Err("shards are being repaired".to_owned()),
            false => Ok(()),
        }
    }

    fn obstacle(&self, store: &StoreView) -> Option<String> {
        let others = || self.staying().filter(|other| other.id != store.id);
        let without: Vec<Locality> = others().map(|it| it.locality.clone()).collect();
        let with = [&without[..], std::slice::from_ref(&store.locality)].concat();
        let mut satisfied = self.regions.iter().filter(|rule| rule.check(&with).is_ok());
        if let Some(error) = satisfied.find_map(|rule| rule.check(&without).err()) {
            return Some(format!("without node {}, {}", store.id, error.message));
        }
        // Replicas of databases with regions stay in theirs.
        let region = store.locality.region();
        let takers =
            others().filter(|it| self.regions.is_empty() || it.locality.region() == region);
        let takers = takers.filter_map(|it| self.usage.get(&it.id));
        lacks_room(store.used_bytes, takers, MOST_FULL).then(|| {
            let (node, percent) = (store.id, MOST_FULL * 100.0);
            format!("the data of node {node} would fill the others' disks beyond {percent:.0} %")
        })
    }
}

/// Whether so many bytes would fill these nodes' disks beyond a share. A disk of unknown size takes anything.
pub fn lacks_room<'a>(bytes: u64, takers: impl Iterator<Item = &'a Usage>, share: f64) -> bool {
    let room = takers.map(|usage| match usage.disk_bytes {
        0 => f64::INFINITY,
        size => {
            let (size, used) = (size as f64, usage.disk_used_bytes as f64);
            (size * share - used).max((size - used) * SMALL_SHARE)
        }
    });
    room.reduce(|a, b| a + b)
        .is_some_and(|room| room < bytes as f64)
}

fn zone(store: &StoreView) -> (Option<&str>, Option<&str>) {
    (store.locality.region(), store.locality.zone())
}

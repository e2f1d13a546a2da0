//! Stores and shards as the cluster manager knows them.

use bytes::Bytes;
use sharding::{RegionGoal, ShardId};
use std::collections::BTreeMap;
use types::{Locality, StoreId};

/// What a store is good for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StoreState {
    Live,
    /// Its heartbeats are missing, but not for long enough to copy its data elsewhere.
    Suspect,
    /// Missing for `time_until_dead`: what it held is to be made good.
    Dead,
    /// It gives up its leases and keeps its replicas: it will be back.
    Draining,
    /// It gives up everything.
    Decommissioning,
}

impl StoreState {
    /// It may be given replicas.
    pub fn takes_replicas(self) -> bool {
        self == StoreState::Live
    }

    /// Replicas on it count as copies.
    pub fn holds_replicas(self) -> bool {
        !matches!(self, StoreState::Dead | StoreState::Decommissioning)
    }

    /// It can answer, and so lead.
    pub fn may_lead(self) -> bool {
        matches!(self, StoreState::Live)
    }
}

/// Why a store should not hold leases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unfit {
    /// Its disk is slow of late.
    Slow,
    /// Its clock is off.
    ClockOff,
}

#[derive(Clone, Debug, PartialEq)]
pub struct StoreView {
    pub id: StoreId,
    pub state: StoreState,
    pub locality: Locality,
    /// `u64::MAX`: not known.
    pub disk_bytes: u64,
    pub used_bytes: u64,
    /// Processors that its node may use.
    pub cores: u32,
    /// Leases leave it, and it is given none and no replicas.
    pub unfit: Option<Unfit>,
}

/// The processor time that a shard takes, in cores, averaged over the last seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct ShardLoad {
    /// At the lease holder alone: reads, locks, commits. It moves with the lease.
    pub lease: f64,
    /// At every replica, the lease holder included: logging and applying writes.
    pub replica: f64,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ShardView {
    pub id: ShardId,
    /// Stores of the voting replicas.
    pub replicas: Vec<StoreId>,
    /// Stores of the replicas that last and do not vote.
    pub learners: Vec<StoreId>,
    /// Those of both whose copies are damaged: they cannot be read, and voters still vote.
    pub damaged: Vec<StoreId>,
    /// The store that holds its lease, if any does.
    pub lease: Option<StoreId>,
    pub bytes: u64,
    pub load: ShardLoad,
    /// The store at which the lease is to be for its clients' sake. See [`Clients`](crate::Clients).
    pub clients: Option<StoreId>,
    /// Copies that it is to have; `None`: as the policy says.
    pub replication_factor: Option<usize>,
    /// By this key it ranks the stores for its replicas; `None`: any will do.
    pub ranked_by: Option<Bytes>,
    /// What its tables ask about regions; `None`: nothing. Boxed, as a plan takes time for each byte of a view.
    pub goal: Option<Box<RegionGoal>>,
    /// Changes of its members are under way: nothing else is planned for it.
    pub changing: bool,
    /// The store to which its lease holder is sending a copy. See [`ShardView::undergoes`].
    pub copying_to: Option<StoreId>,
}

impl ShardView {
    /// Of voters and learners.
    pub fn stores(&self) -> impl Iterator<Item = StoreId> {
        self.replicas.iter().chain(&self.learners).copied()
    }

    pub fn is_on(&self, store: StoreId) -> bool {
        self.stores().any(|other| other == store)
    }
}

/// See the module.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClusterView {
    pub stores: BTreeMap<StoreId, StoreView>,
    pub shards: Vec<ShardView>,
}

impl ClusterView {
    pub(crate) fn state(&self, store: StoreId) -> StoreState {
        // A store that nobody knows any more has left.
        self.stores
            .get(&store)
            .map_or(StoreState::Dead, |store| store.state)
    }

    /// It is live, and nothing speaks against giving it leases and replicas.
    pub(crate) fn is_fit(&self, store: StoreId) -> bool {
        let store = self.stores.get(&store);
        store.is_some_and(|store| store.state.may_lead() && store.unfit.is_none())
    }

    /// Whether the shard's replica there counts as a copy.
    pub(crate) fn is_good(&self, shard: &ShardView, store: StoreId) -> bool {
        self.state(store).holds_replicas() && !shard.damaged.contains(&store)
    }

    /// What is wrong with the shard's replica there, in words.
    pub(crate) fn trouble(&self, shard: &ShardView, store: StoreId) -> String {
        match shard.damaged.contains(&store) {
            true => format!("the replica on store {store} is damaged"),
            false => format!("store {store} is {:?}", self.state(store)).to_lowercase(),
        }
    }

    /// Sum of the distances between all pairs of these stores.
    pub fn spread(&self, stores: &[StoreId]) -> f64 {
        let places: Vec<&Locality> = stores
            .iter()
            .filter_map(|id| self.stores.get(id).map(|store| &store.locality))
            .collect();
        let pairs = places
            .iter()
            .enumerate()
            .flat_map(|(at, a)| places[at + 1..].iter().map(move |b| a.distance(b)));
        pairs.sum()
    }
}

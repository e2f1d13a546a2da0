//! The cluster as a whole: who belongs to it, where replicas and leases should be, and who sees to it.
//!
//! - `system`: what the cluster remembers of itself, as rows in the system shard.
//! - `wire`: what nodes ask each other about it.
//! - `shards`: their names and rows, and how one is split.
//! - `merges`: how two become one.
//! - `gathering`: how they come to lie on the same stores for that.
//! - `borders`: which two do so by themselves.
//! - `sizes`: which are too large.
//! - `load`: how busy shards and stores are, and for which gateways.
//! - `hot`: which shards are split for that; `affinity`: which between the keys of their gateways.
//! - `balancing`: by which strategy they are spread, and moves that have lost their reason.
//! - `questions`: what stores are asked about it.
//! - `service`: the answers, on every node.
//! - `rounds`: the cluster manager: it runs on the store that holds the system shard's lease, and fails over
//!   with it.
//! - `events`: what happened to the nodes, written down in order.
//! - `operator`: what people ask for, and why it may not be done.
//! - `abandoning`: going on without nodes that are lost for good.
//! - `scaling`: policies that add and remove nodes.
//! - `status`: how all of it stands, for people.
//! - `recovery_points`: up to when a store has all commits of all shards.
//! - `strays`: replicas that have not heard that they were removed.
//! - `joining`: how a node without a name becomes a member, and finds the others again when it restarts.

mod abandoning;
mod affinity;
mod balancing;
mod borders;
mod consistency;
mod events;
mod gathering;
mod hot;
mod joining;
mod load;
mod merges;
mod operator;
mod pace;
mod questions;
mod recovery_points;
mod rounds;
mod rules;
mod scaling;
mod service;
mod shards;
mod sizes;
mod status;
mod strays;
mod system;
mod upgrade;
mod wire;

pub use crate::report::ReplicaReport;
pub use joining::{JoinError, join};
pub use load::{LoadOptions, Loads};
pub use merges::Merge;
pub use scaling::PolicyRow;
pub use shards::Split;
pub use status::{ClusterState, Placing};
pub(crate) use system::recovery::{rows_of_survivor, shards_here};
pub use system::scaling::{DecisionRow, Outcome};
pub use system::{Addresses, EventRow, MoveRow, NodeRow};
pub use upgrade::Upgrade;
pub use wire::Report;
pub(crate) use wire::many;
#[cfg(test)]
pub(crate) use wire::{Call, Reply};

use crate::metrics::ManagerMetrics;
use crate::mover::Mover;
use crate::registry::Registry;
use cluster::rebalance::Move;
use events::EventLog;
use membership::service::{Event, Intent, MembershipService};
use parking_lot::Mutex;
use rounds::Settled;
use shard::LocalShards;
use sharding::ShardId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use system::SystemRows;
use tokio::sync::{Notify, broadcast, watch};
use txn::Coordinator;
use txn::gateway::Gateway;
use txn::node_clock::NodeClock;
use types::StoreId;
use types::env::{Env, Transport};

#[derive(Clone, Copy, Debug)]
pub struct ManagerOptions {
    /// Between two rounds of the manager.
    pub round: Duration,
    /// Silence and what follows from it.
    pub membership: membership::service::Options,
    /// From one comparison of the copies of all shards to the next, at least.
    pub check: Duration,
    /// Copies of each shard, once there are as many nodes.
    pub replication_factor: usize,
    /// A shard with more bytes of keys and values is split, where there are several nodes; 0: none is.
    pub shard_max_bytes: u64,
    /// Between two looks at the shards' sizes.
    pub size_round: Duration,
    /// Processors that this node may use.
    pub cores: u32,
    pub load: LoadOptions,
}

impl Default for ManagerOptions {
    fn default() -> Self {
        ManagerOptions {
            round: Duration::from_secs(1),
            membership: membership::service::Options::default(),
            // All rows of a shard are read on each of its nodes.
            check: Duration::from_secs(24 * 3600),
            replication_factor: 3,
            shard_max_bytes: 512 << 20,
            size_round: Duration::from_secs(5),
            cores: 1,
            load: LoadOptions::default(),
        }
    }
}

/// See the module. One per node.
pub(crate) struct Manager {
    identity: crate::Identity,
    /// The cluster version that stands in the store's identity.
    pub(crate) version: watch::Sender<types::Release>,
    options: ManagerOptions,
    /// After so long, every lease that was given until now is over by every clock.
    lease_horizon: Duration,
    registry: Arc<Registry>,
    shards: Arc<LocalShards>,
    pub(crate) gateway: Arc<Gateway>,
    rows: SystemRows,
    transport: Arc<dyn Transport>,
    env: Env,
    time: Arc<NodeClock>,
    pub(crate) mover: Mover,
    /// Addresses at which other nodes were, or may be.
    targets: Mutex<Vec<String>>,
    /// The cluster knows this node's addresses.
    registered: AtomicBool,
    /// Where nodes are by the rows that were read last.
    met: Mutex<BTreeMap<StoreId, String>>,
    members: Mutex<MembershipService>,
    /// What the stores said last, while this store is in charge.
    known: Mutex<BTreeMap<StoreId, Arc<Report>>>,
    /// What the last plan was made of, if it had no moves: as long as nothing changes, the next has none either.
    settled: Mutex<Option<Settled>>,
    /// Shards are being split for tables.
    splitting: AtomicBool,
    /// Shards with several gateways are being looked at.
    is_dividing: AtomicBool,
    /// Shards that have too much load.
    hot: Mutex<hot::Watch>,
    clients: Mutex<cluster::Clients>,
    rests: Mutex<cluster::Rests>,
    /// Shards that are being moved by this manager.
    moving: Mutex<BTreeMap<ShardId, Move>>,
    /// Moves that this store carries out for any manager, as their shards' leader.
    carrying_out: Mutex<BTreeMap<ShardId, Move>>,
    /// Why moves of this manager are being given up.
    cancelled: Mutex<BTreeMap<ShardId, String>>,
    /// Shards that are brought to the stores of a neighbour for a merge: no plan moves them back.
    merging: Mutex<BTreeSet<ShardId>>,
    /// Up to which generation the rows of shards are written, while this store is in charge; `None` until read.
    noted: Mutex<Option<BTreeMap<ShardId, u64>>>,
    /// The number of the last move; `None` until it was read.
    last_move: Mutex<Option<u64>>,
    /// What has happened and what of it is written down, while this store is in charge.
    events: Mutex<EventLog>,
    /// Stores that have left for good, as far as this node has heard.
    gone: Mutex<BTreeSet<StoreId>>,
    metrics: ManagerMetrics,
    pub(crate) host: scaling::Host,
    /// What the cluster wants of this node, as far as this node has heard.
    intent: watch::Sender<Intent>,
    /// When that has last changed, by [`Manager::now_millis`].
    intent_since_millis: Mutex<u64>,
    /// This node is about to stop: it gives up its leases and takes no new sessions.
    draining: AtomicBool,
    /// Something has changed: do not wait for the next round.
    wake: Notify,
}

/// What a manager works with.
pub(crate) struct Parts {
    pub(crate) identity: crate::Identity,
    pub(crate) version: types::Release,
    pub(crate) options: ManagerOptions,
    pub(crate) lease_horizon: Duration,
    pub(crate) registry: Arc<Registry>,
    pub(crate) shards: Arc<LocalShards>,
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) coordinator: Coordinator,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) env: Env,
}

impl Manager {
    pub(crate) fn new(parts: Parts) -> Self {
        let clock = Arc::clone(&parts.env.clock);
        parts.gateway.set_cluster_version(parts.version);
        (parts.shards.replicas.shared).set_cluster_version(parts.version);
        Manager {
            mover: Mover::new(Arc::clone(&parts.registry), clock, parts.identity.store),
            time: Arc::clone(&parts.shards.time),
            members: Mutex::new(MembershipService::new(parts.options.membership)),
            rows: SystemRows::new(parts.coordinator),
            identity: parts.identity,
            version: watch::Sender::new(parts.version),
            options: parts.options,
            lease_horizon: parts.lease_horizon,
            registry: parts.registry,
            shards: parts.shards,
            gateway: parts.gateway,
            transport: parts.transport,
            env: parts.env,
            known: Mutex::default(),
            settled: Mutex::default(),
            splitting: AtomicBool::new(false),
            is_dividing: AtomicBool::new(false),
            hot: Mutex::default(),
            clients: Mutex::new(cluster::Clients::new(
                parts.options.load.follow_after,
                parts.options.load.quiet_for,
            )),
            rests: Mutex::default(),
            targets: Mutex::default(),
            registered: AtomicBool::new(false),
            met: Mutex::default(),
            moving: Mutex::default(),
            carrying_out: Mutex::default(),
            cancelled: Mutex::default(),
            merging: Mutex::default(),
            noted: Mutex::default(),
            last_move: Mutex::new(None),
            events: Mutex::default(),
            gone: Mutex::default(),
            metrics: ManagerMetrics::new(),
            host: scaling::Host::default(),
            intent: watch::Sender::new(Intent::Serve),
            intent_since_millis: Mutex::new(0),
            draining: AtomicBool::new(false),
            wake: Notify::new(),
        }
    }

    /// What the cluster wants of this node.
    pub(crate) fn intent(&self) -> watch::Receiver<Intent> {
        self.intent.subscribe()
    }

    /// Changes of nodes' states, as this store sees them while it is in charge.
    pub(crate) fn subscribe(&self) -> broadcast::Receiver<Event> {
        self.members.lock().subscribe()
    }

    /// Stores that have left for good.
    pub(crate) fn gone(&self) -> BTreeSet<StoreId> {
        self.gone.lock().clone()
    }

    pub(crate) async fn events(&self, after: u64) -> types::Result<Vec<EventRow>> {
        self.rows.events(after).await
    }

    /// The cluster wants this of this node. Who has left does not come back.
    fn note_intent(&self, intent: Intent) {
        if intent == Intent::Drain && !self.registered.load(Ordering::Relaxed) {
            // That was meant for its last life, and ends when it registers.
            return;
        }
        self.intent.send_if_modified(|known| {
            let changed = *known != intent && *known != Intent::Gone;
            if changed {
                tracing::info!(?intent, "the cluster wants something else of this node");
                *known = intent;
                *self.intent_since_millis.lock() = self.now_millis();
                let is_leaving = matches!(intent, Intent::Decommission | Intent::Gone);
                self.registry
                    .is_leaving
                    .store(is_leaving, Ordering::Relaxed);
            }
            changed
        });
    }

    fn is_open(&self) -> bool {
        self.registry.inbox.is_open()
    }

    fn now_millis(&self) -> u64 {
        self.env.clock.monotonic_nanos() / 1_000_000
    }
}

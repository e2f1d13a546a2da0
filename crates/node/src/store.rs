//! The storage side of one node: an engine with Raft groups upon it.

mod opening;
mod scaling;

use crate::gc::Collector;
use crate::identity::Identity;
use crate::inbox::{Ended, Inbox};
use crate::log_writer;
use crate::manager::{
    self, Addresses, ClusterState, EventRow, Manager, ManagerOptions, NodeRow, Report,
};
use crate::observe::{LeaseView, Observer};
use crate::peer::StorePeer;
use crate::registry::Registry;
use crate::scrub::ScrubOptions;
use bytes::Bytes;
use consensus::GroupOptions;
use membership::liveness;
use membership::service::Intent;
use shard::{LocalShards, read_leases};
use sharding::ShardDescriptor;
use sharding::shard_map::FIRST_SHARD;
use std::collections::BTreeSet;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use storage::Engine;
use tokio::sync::{broadcast, watch};
use txn::gateway::{Gateway, PATIENCE};
use txn::kv::Span;
use txn::{Coordinator, Limits, LockLimits, PartOptions, Shards};
use types::env::{Env, Peer};
use types::{Error, Release, Result, StoreId, Timestamp};

/// Some hundred KiB: the engine can flush memtables between two batches, on another core, and the
/// memory of one batch serves the next.
const BATCH_WRITES: usize = 2048;

#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// How long superseded versions are kept: the age of the oldest snapshot that may be asked for.
    pub gc_ttl: Duration,
    /// Bounds of the Raft log that is kept after apply.
    pub log: GroupOptions,
    pub locks: LockLimits,
    pub liveness: liveness::Options,
    pub manager: ManagerOptions,
    pub scrub: ScrubOptions,
    pub read_leases: read_leases::Options,
    /// How long a shard may go without a quorum before calls fail that need it.
    pub unavailable_after: Duration,
    /// By how much the clocks of two nodes may differ.
    pub max_clock_offset: Duration,
    /// A commit of more than twice as many writes is applied in several batches of this many.
    pub batch_writes: usize,
    /// How large commits are cut into entries of the log.
    pub parts: PartOptions,
    /// Whether the store notes to where it can be recovered alone: see [`crate::recovery`]. A server's does.
    pub keeps_recovery_point: bool,
    /// A known bug, acknowledging what is not on disk, to prove that the simulator finds it.
    pub broken_skip_sync: bool,
    /// A known bug, commits that do not wait for holders of read leases, to prove that the simulator finds it.
    pub broken_skip_readers: bool,
    /// A known bug, leases that do not end earlier for the sake of clocks, to prove that the simulator finds it.
    pub broken_skip_offset: bool,
    /// A known bug, stores that take a copy of a peer for the peer, to prove that the simulator finds it.
    pub broken_trust_copies: bool,
    /// A known bug, commits that may arrive any time after their locks elsewhere were confirmed, to prove that the simulator finds it.
    pub broken_skip_promises: bool,
    /// A known bug, announcements that their receivers acknowledge and forget, to prove that the simulator finds it.
    pub broken_skip_announcements: bool,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            gc_ttl: Duration::from_secs(4 * 3600),
            log: GroupOptions::default(),
            locks: LockLimits::default(),
            liveness: liveness::Options::default(),
            manager: ManagerOptions::default(),
            scrub: ScrubOptions::default(),
            read_leases: read_leases::Options::default(),
            unavailable_after: PATIENCE,
            max_clock_offset: Duration::from_millis(500),
            batch_writes: BATCH_WRITES,
            parts: PartOptions::default(),
            keeps_recovery_point: false,
            broken_skip_sync: false,
            broken_skip_readers: false,
            broken_skip_offset: false,
            broken_trust_copies: false,
            broken_skip_promises: false,
            broken_skip_announcements: false,
        }
    }
}

impl Options {
    /// For [`NodeClock::with_bounds`]. Each kind of lease must be here, or it outlasts a step of the clock.
    fn longest_lease_millis(&self) -> u64 {
        let of_shards = self.liveness.support_millis + log_writer::SPREAD_SUPPORT_MILLIS;
        // These come in answers to calls, between two heartbeats.
        let standing = shard::standing::LEASE_MILLIS + self.liveness.heartbeat_millis;
        let for_reads = self.read_leases.life.as_millis() as u64;
        of_shards.max(standing).max(for_reads)
    }
}

/// See the module. Dropping it stops its loops after what is queued; [`Store::shutdown`] waits.
pub struct Store {
    pub(crate) identity: Identity,
    pub(crate) registry: Arc<Registry>,
    pub(crate) shards: Arc<LocalShards>,
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) peer: Arc<StorePeer>,
    pub(crate) manager: Arc<Manager>,
    collector: Arc<Collector>,
    scrub_paused: Arc<AtomicBool>,
    pub(crate) env: Env,
}

impl Store {
    /// Which store an engine is of. `None`: it is new.
    pub fn identity_in(engine: &dyn Engine) -> Result<Option<Identity>> {
        Ok(Identity::load(engine)?.map(|(identity, _)| identity))
    }

    /// Hands all leases to other stores, where there are any, so that a stop is not noticed.
    pub async fn give_up_leases(&self) {
        self.manager.give_up_leases().await;
    }

    /// The same without a drain: it may get leases again.
    pub async fn hand_leases_over(&self) {
        self.manager.hand_leases_over().await;
    }

    /// How many snapshots this store has given of shards whose lease is elsewhere.
    pub fn read_lease_snapshots(&self) -> u64 {
        let shared = &self.shards.replicas.shared;
        shared.read_lease_snapshots.load(Ordering::Relaxed)
    }

    /// The same by standing leases.
    pub fn standing_lease_snapshots(&self) -> u64 {
        let shared = &self.shards.replicas.shared;
        shared.standing_snapshots.load(Ordering::Relaxed)
    }

    pub fn identity(&self) -> Identity {
        self.identity
    }

    /// Finds the other nodes: those it knew when it stopped, and whoever answers at `targets`. Returns once
    /// it knows which shards there are; a store that has all of them, at once.
    pub async fn find_cluster(&self, targets: &[String]) -> Result<()> {
        self.manager.find_cluster(targets).await
    }

    /// Other nodes may be at these addresses, too: names lead elsewhere by now. `false`: all nodes know each other, and no more
    /// are needed.
    pub fn look_at(&self, addresses: Vec<String>) -> bool {
        self.manager.look_at(addresses);
        !self.manager.is_registered()
    }

    /// Takes part in the cluster: tells it the node's addresses, and manages it when it is this store's turn.
    /// The answer is `false` if the node was removed from the cluster for good and must stop.
    pub fn take_part(&self, addresses: Addresses) -> impl Future<Output = bool> + use<> {
        self.gateway.start();
        let (spawn, manager) = (&self.env.spawn, || Arc::clone(&self.manager));
        spawn.keep_running("cluster-manager", manager(), Manager::run);
        spawn.keep_running("scaling", manager(), Manager::scale);
        spawn.keep_running("copies-check", manager(), Manager::check_now_and_then);
        spawn.keep_running("merges", manager(), Manager::thaw_abandoned);
        spawn.keep_running("small-shards", manager(), Manager::merge_released);
        spawn.keep_running("shard-sizes", manager(), Manager::split_large_shards);
        spawn.keep_running(
            "cluster-version",
            manager(),
            Manager::follow_cluster_version,
        );
        manager().register(addresses)
    }

    /// How the cluster stands, asked now.
    pub async fn cluster_state(&self) -> Result<ClusterState> {
        self.manager.status().await
    }

    /// What the cluster wants of this node.
    pub fn intent(&self) -> watch::Receiver<Intent> {
        self.manager.intent()
    }

    /// This node gives up its leases and takes no new sessions.
    pub fn is_draining(&self) -> bool {
        self.manager.is_draining()
    }

    /// Changes of nodes' states, as the cluster manager sees them while it runs on this store.
    pub fn subscribe(&self) -> broadcast::Receiver<membership::service::Event> {
        self.manager.subscribe()
    }

    /// Stores that have left the cluster for good.
    pub fn gone(&self) -> BTreeSet<StoreId> {
        self.manager.gone()
    }

    /// What has happened to the cluster's nodes since the event with this number, the oldest first.
    pub async fn events(&self, after: u64) -> Result<Vec<EventRow>> {
        self.manager.events(after).await
    }

    /// Has a node drained, decommissioned, or serve again. `None`: there is no such node. An error with all
    /// reasons if it cannot be done.
    pub async fn intend(&self, node: StoreId, intent: Intent) -> Result<Option<NodeRow>> {
        self.manager.intend(node, intent).await
    }

    /// Sees to it that a shard begins at `at`: splits the one that holds it, wherever its lease is. `why` is shown in
    /// the list of moves. A key of the system's tables is 22023; 55000 and 57P03: not now.
    pub async fn split_at(&self, at: Bytes, why: &str) -> Result<manager::Split> {
        self.manager.split_at(at, why).await
    }

    /// Sees to it that no shard begins at `at`: the one that does becomes a part of the one to its left. `why` is shown in the
    /// list of moves. 22023: there must be a border; 55000 and 57P03: not now.
    pub async fn merge_at(&self, at: Bytes, why: &str) -> Result<manager::Merge> {
        self.manager.merge_at(at, why).await
    }

    /// The table that had these keys is gone, and nobody needs a shard to begin there any more: neighbours become one when it is
    /// their time.
    pub async fn release_span(&self, span: Span) -> Result<()> {
        self.manager.release_span(span).await
    }

    /// Splits the shard in which the middle of the keys from `start` to below `end` lies, in the middle of what it has of
    /// them. 22023: there are not two. Otherwise as [`Store::split_at`].
    pub async fn split_middle(
        &self,
        start: Bytes,
        end: Bytes,
        why: &str,
    ) -> Result<manager::Split> {
        self.manager.split_middle(start, end, why).await
    }

    /// The hotspots of the whole cluster that no split can spread, asked now.
    pub async fn findings(&self) -> Result<Vec<sharding::key_load::Finding>> {
        self.manager.findings().await
    }

    /// The cluster version as this store has it on its disk. It follows the cluster's while the store takes part.
    pub fn known_version(&self) -> watch::Receiver<Release> {
        self.manager.version.subscribe()
    }

    /// The cluster version and the nodes that are behind, asked now.
    pub async fn upgrade_state(&self) -> Result<manager::Upgrade> {
        self.manager.upgrade().await
    }

    /// Raises the cluster version to this program's, for good, and returns it. 55000 while a node runs an older release.
    pub async fn finalize_upgrade(&self) -> Result<Release> {
        self.manager.finalize_upgrade().await
    }

    /// Chooses the cluster's strategy of rebalancing, and returns its name. 22023: there is none of this name.
    pub async fn set_strategy(&self, name: &str) -> Result<&'static str> {
        self.manager.set_strategy(name).await
    }

    /// The shards and their lease holders, as this node believes them to be.
    pub fn router(&self) -> Arc<sharding::Router> {
        self.gateway.router()
    }

    /// The shards, as the cluster's rows say.
    pub async fn map(&self) -> Result<Vec<ShardDescriptor>> {
        self.manager.rows_of_shards().await
    }

    /// How this store and its replicas stand.
    pub async fn report(&self) -> Report {
        self.manager.report(0).await
    }

    /// Brings an earlier report up to date, as far as the cluster manager would hear of changes: cheap for idle replicas.
    pub async fn update_report(&self, report: &mut Report) {
        report.update(self.manager.report(report.revision).await);
    }

    /// What the host hands in that peers send.
    pub fn peer(&self) -> Arc<dyn Peer> {
        Arc::clone(&self.peer) as Arc<dyn Peer>
    }

    #[cfg(test)]
    pub(crate) fn manager(&self) -> &Manager {
        &self.manager
    }

    /// The seam for coordinators made elsewhere. Garbage collection does not know their snapshots;
    /// use [`Store::coordinator`] for those that must outlive `gc_ttl`.
    pub fn shards(&self) -> Arc<dyn Shards> {
        Arc::clone(&self.gateway) as Arc<dyn Shards>
    }

    /// A gateway's coordinator, whose open snapshots garbage collection respects.
    pub fn coordinator(&self, limits: Limits) -> Coordinator {
        let engine = Arc::clone(&self.shards.engine);
        let scratch: types::env::Scratch = Arc::new(move || Ok(engine.scratch_file()?));
        let coordinator =
            Coordinator::with_scratch(self.shards(), self.env.clone(), limits, Some(scratch));
        let gateways = &self.shards.replicas.shared.gateways;
        gateways.lock().push(coordinator.snapshots());
        coordinator
    }

    /// Becomes `Some` when the store has failed: reads go on, no write will succeed any more.
    pub fn failed(&self) -> watch::Receiver<Option<Error>> {
        self.inbox().failed()
    }

    fn inbox(&self) -> &Inbox {
        &self.registry.inbox
    }

    /// From now on the observer is shown the groups of this store. Only the first one is.
    pub fn observe(&self, observer: Arc<dyn Observer>) {
        // A second one is refused, as promised.
        let _ = self.registry.observer.set(observer);
    }

    /// The shards that this store has replicas of, as those know them.
    pub fn descriptors(&self) -> Vec<ShardDescriptor> {
        let replicas = self.shards.replicas.all().into_iter();
        replicas.map(|it| (*it.descriptor()).clone()).collect()
    }

    /// Whether enough voters of the system shard are among this store and the `connected` ones: no client can log in otherwise.
    /// That is a majority. Without a replica of its own the store may know former voters, so then one is enough.
    pub fn reaches_system_shard(&self, connected: &BTreeSet<StoreId>) -> bool {
        let own = self.shards.replicas.get(FIRST_SHARD);
        let own = own.map(|replica| replica.descriptor());
        let router = self.router();
        let shard = own.as_deref().unwrap_or(router.map().lookup(&[]));
        let voters = shard.replicas.iter().filter(|it| !it.learner);
        let (reached, lost): (Vec<_>, Vec<_>) = voters
            .map(|it| it.store)
            .partition(|it| *it == self.identity().store || connected.contains(it));
        let needed = if own.is_some() { lost.len() + 1 } else { 1 };
        lost.is_empty() || reached.len() >= needed
    }

    /// How many leases this store holds whose time is not over.
    pub fn lease_count(&self) -> usize {
        let now = self.shards.time.peek();
        self.shards.replicas.count(|it| now <= it.lease_end())
    }

    /// The leases of this store, those among them whose time is over, too.
    pub fn leases(&self) -> Vec<LeaseView> {
        let now = self.shards.time.peek();
        let replicas = self.shards.replicas.all().into_iter();
        let held = replicas.filter_map(|replica| Some((replica.lease()?, replica)));
        held.map(|(lease, replica)| LeaseView {
            shard: replica.shard,
            term: lease.term,
            is_valid: now <= replica.lease_end(),
        })
        .collect()
    }

    /// Keys locked, and transactions that wait for a lock.
    pub fn lock_counts(&self) -> (usize, usize) {
        self.shards.locks.counts()
    }

    /// The disk is so full that rows cannot be written (53100).
    pub fn is_disk_full(&self) -> bool {
        self.shards.engine.is_full()
    }

    pub fn disk_bytes(&self) -> u64 {
        self.shards.engine.disk_bytes()
    }

    /// Compares all copies of the shards that this store leads, now. Returns how many replicas differ from most
    /// others; they are copied again.
    pub async fn check_copies(&self) -> usize {
        self.manager.check_copies().await
    }

    /// Stops and resumes the scrub. Damage that somebody meets is looked for all the same.
    pub fn pause_scrub(&self, paused: bool) {
        self.scrub_paused.store(paused, Ordering::Relaxed);
    }

    /// One sweep of history now. Returns its threshold.
    pub async fn collect_garbage(&self) -> Result<Timestamp> {
        self.collector.sweep(&self.inbox().ended()).await
    }

    /// Refuses new commits, finishes those in hand, syncs, and stops the loops. Once this store and
    /// its coordinators are dropped, the engine can be opened again.
    pub async fn shutdown(&self) {
        let mut ended = self.inbox().ended();
        self.registry.close();
        // Fails only if the sender is gone, and this store holds it.
        let _ = ended.wait_for(|ended| *ended == Ended::All).await;
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        self.registry.close();
    }
}

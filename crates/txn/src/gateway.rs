//! The gateway of a node: how its sessions' calls reach the lease holders.
//!
//! [`Gateway`] is [`crate::kv::Shards`] over many stores. It knows a map of the shards and has a guess about each
//! one's lease holder ([`sharding::Router`]); both may be old.
//!
//! # A call
//! ```text
//!   key ──► shard, believed holder ──► this store? ──► ready answers pass straight through
//!              ▲                         │ no, or a refusal
//!              │                         ▼
//!              └── what refusals teach ── ask the store; the next one; pause; again …
//! ```
//! - *Not the lease holder*: the store that the refusal names is asked, then all other replicas, then after a
//!   pause all again. After five seconds the call fails (57P03): a shard without quorum answers with an error.
//! - *Other keys*: the newer descriptors are taken into the map, and the call is routed again. If they do not tell who
//!   holds the key, or nobody that is known answers for it, all stores are asked for the map ([`Gateway::read_map_from`]).
//! - *Out of reach*: another replica is asked. That is safe for reads and locks even if the first store has done
//!   what it was asked. A commit is another matter.
//!
//! # What it guarantees
//! - A read timestamp holds every commit acknowledged before, in the shards of the scope (`gateway/snapshot.rs`).
//! - A transaction commits only while its locks stand, within the bounds that `gateway/commit.rs` states, and
//!   holds none of them after its end, if necessary by the roll call (`gateway/roll_call.rs`).
//! - Locks stand also when their lease is handed over (`gateway/claims.rs`).
//! - The same holds for locks of tables that a pool keeps for it (`gateway/pools.rs`).
//! - A commit is sent once; if its answer is lost and the shard cannot tell what became of it, the error is 40003.
//! - Transactions do not wait for each other for ever, at whatever stores they do (`gateway/deadlocks.rs`).

mod asking;
mod claims;
mod commit;
mod deadlocks;
#[cfg(test)]
mod deadlocks_tests;
#[cfg(test)]
pub(crate) mod fakes;
mod holds;
mod locks;
#[cfg(test)]
mod model_tests;
mod nearby;
mod opening;
#[cfg(test)]
mod opening_tests;
mod over_shards;
mod pools;
mod roll_call;
mod scanners;
mod scans;
mod search;
mod snapshot;
#[cfg(test)]
mod snapshot_tests;
mod staging;
#[cfg(test)]
mod tests;
mod touched;

use crate::history::{HistoryPage, HistoryRequest};
use crate::kv::{
    Changes, CommitRequest, Committed, Key, Location, LockMode, Opened, Opening, ReadScope,
    RowCursor, ScanPage, ScanRequest, Shards, Span, Staged, TxnId, Value, Version, Visitor,
    WaitPolicy,
};
use crate::node_clock::NodeClock;
use crate::shard_server::ShardServer;
use crate::two_phase::HoldRequest;
use crate::{Overlay, PartOptions};
use asking::Shared;
pub use asking::{Connect, MapSource};
pub use nearby::NEAREST_LAG;
pub use pools::POOL_LIFE;
pub use search::PATIENCE;
use sharding::{Route, Router, ShardDescriptor, ShardId, ShardMap};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use types::env::Env;
use types::{MaybeReady, Release, Result, StoreId, Timestamp};

/// See the module. One per node.
pub struct Gateway {
    shared: Arc<Shared>,
    parts: PartOptions,
}

impl Gateway {
    /// - `store`, `local`: this node's own.
    /// - `connect`: makes what asks another store; called once for each.
    /// - `patience`: how long a shard may go without a lease holder before calls fail.
    pub fn new(
        store: StoreId,
        local: Arc<dyn ShardServer>,
        map: ShardMap,
        connect: Connect,
        node: Arc<NodeClock>,
        env: Env,
        patience: Duration,
    ) -> Self {
        let router = Router::new(map);
        Gateway {
            shared: Arc::new(Shared::new(
                store, local, router, connect, node, env, patience,
            )),
            parts: PartOptions::default(),
        }
    }

    /// Cuts commits otherwise than by default.
    pub fn with_parts(self, parts: PartOptions) -> Self {
        Gateway { parts, ..self }
    }

    /// Starts the roll calls and the search for deadlocks, which end when the gateway is dropped. A cluster of one node needs
    /// neither.
    pub fn start(&self) {
        let spawn = &self.shared.env.spawn;
        spawn.keep_running("roll-call", Arc::downgrade(&self.shared), roll_call::run);
        spawn.keep_running("deadlocks", Arc::downgrade(&self.shared), deadlocks::run);
    }

    /// There is a new connection to a store. It may keep locks for this node's last process, if that was replaced too soon to
    /// be missed: it is told which transactions live.
    pub fn connected(&self, store: StoreId) {
        self.shared.meet(store);
    }

    /// Tells the gateway of a store, which may be this one, that it has locks to claim in a shard whose lease has come here.
    pub fn remind(&self, gateway: StoreId, shard: ShardId) {
        match gateway == self.shared.store {
            true => self.claim(gateway, shard),
            false => self.shared.server(gateway).remind(shard),
        }
    }

    /// A store has reminded this gateway. It does so again if this fails.
    pub(crate) fn claim(&self, store: StoreId, shard: ShardId) {
        let shared = Arc::clone(&self.shared);
        let claim = async move { drop(shared.claim(store, shard).await) };
        self.shared.env.spawn.spawn("claim", Box::pin(claim));
    }

    /// Ends a transaction over several shards whose gateway is silent: finds out what becomes of it, unless that is known
    /// (`outcome`), and tells its shards.
    pub async fn finish(
        &self,
        txn: TxnId,
        spans: &[(Key, Key)],
        outcome: Option<Option<Timestamp>>,
    ) -> Result<()> {
        if let Some(outcome) = outcome {
            self.shared.end(txn, spans, outcome, true).await;
            return Ok(());
        }
        let outcome = self.shared.settle(txn, spans).await?;
        tracing::info!(%txn, committed = outcome.is_some(), "a transaction of a silent gateway has ended");
        // Its own gateway may still ask what became of it.
        self.shared.end(txn, spans, outcome, false).await;
        Ok(())
    }

    /// Whether the holds of this name have no record under that key, and never will: see [`crate::two_phase`].
    pub async fn is_abandoned(&self, name: TxnId, record: &Key) -> Result<bool> {
        self.shared.is_abandoned(name, record).await
    }

    /// Takes in descriptors that somebody else heard of. `false`: nothing new.
    pub fn learn(&self, newer: &[ShardDescriptor]) -> bool {
        self.shared.learn(newer)
    }

    /// Whom to ask for the map when answers do not tell enough. Set once.
    pub fn read_map_from(&self, source: MapSource) {
        // A second one is refused, as said.
        let _ = self.shared.map_source.set(source);
    }

    /// Until it is told, all nodes count as running this program's release.
    pub fn set_cluster_version(&self, version: Release) {
        let is_old = version < Release::V0_2;
        self.shared.may_meet_0_1.store(is_old, Ordering::Relaxed);
    }

    /// These stores are in other regions than this one: their leases are not asked for what a nearer replica can answer.
    pub fn set_far_stores(&self, far: BTreeSet<StoreId>) {
        self.shared.geography.set_far(far);
    }

    /// These stores are drained, or on their way out: they are dealt no shards to scan.
    pub fn set_drained_stores(&self, drained: BTreeSet<StoreId>) {
        self.shared.geography.drained.store(Arc::new(drained));
    }

    /// The map and the lease holders as they are believed to be now.
    pub fn router(&self) -> Arc<Router> {
        self.shared.router.load_full()
    }
}

impl Shards for Gateway {
    fn read_timestamp(&self, scope: ReadScope<'_>) -> MaybeReady<Result<Timestamp>> {
        self.shared.read_timestamp(scope)
    }

    fn fix_snapshot(&self, at: Timestamp) -> MaybeReady<()> {
        self.shared.fix_snapshot(at)
    }

    fn closed_timestamp(
        &self,
        scope: ReadScope<'_>,
        at_least: Timestamp,
    ) -> MaybeReady<Result<Timestamp>> {
        self.shared.closed_timestamp(scope, at_least)
    }

    fn check_kept(&self, at: Timestamp) -> Result<()> {
        self.shared.local.check_kept(at)
    }

    fn set_global(&self, table: &Span, is_global: bool) {
        self.shared.geography.set_global(table, is_global);
    }

    fn asks_for_points(&self, span: &Span) -> bool {
        let router = self.shared.router.load();
        let mut routes = router.overlapping(&span.start, Some(&span.end));
        let is_near = |route: Route<'_>| route.holder == Some(self.shared.store);
        !routes.next().is_some_and(is_near) || routes.next().is_some()
    }

    fn open(&self, opening: &Opening<'_>) -> Option<MaybeReady<Result<Opened>>> {
        self.shared.open(opening)
    }

    fn physical_time(&self) -> Option<Timestamp> {
        Some(self.shared.node.physical())
    }

    fn catalog_changed(&self) -> Timestamp {
        self.shared.node.catalog_changed()
    }

    fn get(&self, key: &[u8], at: Timestamp) -> MaybeReady<Result<Option<(Value, Timestamp)>>> {
        self.shared.get(key, at)
    }

    fn newest_version(&self, key: &[u8]) -> MaybeReady<Result<Option<Timestamp>>> {
        self.shared.newest_version(key)
    }

    fn is_unwritten(&self, span: &Span) -> MaybeReady<Result<bool>> {
        self.shared.is_unwritten(span.clone())
    }

    fn scan(&self, request: ScanRequest) -> MaybeReady<Result<ScanPage>> {
        self.shared.scan(request)
    }

    fn visit(&self, request: &ScanRequest, show: &mut Visitor<'_>) -> Option<Result<Option<Key>>> {
        self.shared.visit(request, show)
    }

    fn cursor(&self, key: &[u8], at: Timestamp) -> Option<Box<dyn RowCursor + '_>> {
        self.shared.cursor(key, at)
    }

    fn changes(&self, span: &Span, after: Timestamp, upto: Timestamp) -> Changes {
        self.shared.changes(span, after, upto)
    }

    fn is_unchanged(&self, span: &Span, after: Timestamp, upto: Timestamp) -> MaybeReady<bool> {
        self.shared.is_unchanged(span, after, upto)
    }

    fn ask_changes(&self, span: &Span, after: Timestamp, upto: Timestamp) -> MaybeReady<Changes> {
        MaybeReady::pending(Arc::clone(&self.shared).ask_changes(span.clone(), after, upto))
    }

    fn history(&self, request: &HistoryRequest) -> MaybeReady<Result<HistoryPage>> {
        MaybeReady::pending(Arc::clone(&self.shared).history(request.clone()))
    }

    fn locate(&self, span: &Span, at: Timestamp) -> Location {
        self.shared.locate(span, at)
    }

    fn scanners(&self, rows: &Span) -> Vec<(Key, Option<StoreId>)> {
        self.shared.scanners(rows)
    }

    fn catch_up_to_scan(&self, key: &[u8], at: Timestamp) -> MaybeReady<()> {
        self.shared.catch_up_to_scan(key, at)
    }

    fn catch_up(&self, spans: &[Span], at: Timestamp, saving: Duration) -> MaybeReady<()> {
        self.shared.catch_up(spans, at, saving)
    }

    fn lock(
        &self,
        txn: TxnId,
        key: &[u8],
        mode: LockMode,
        policy: WaitPolicy,
    ) -> MaybeReady<Result<bool>> {
        self.shared.lock(txn, key, mode, policy)
    }

    fn lock_fresh(&self, txn: TxnId, keys: &Arc<[Key]>) -> MaybeReady<Result<bool>> {
        self.shared.lock_fresh(txn, keys)
    }

    fn is_elsewhere(&self, key: &[u8]) -> bool {
        self.shared.router.load().route(key).holder != Some(self.shared.store)
    }

    fn is_any_elsewhere(&self, span: &Span) -> bool {
        let router = self.shared.router.load();
        let mut routes = router.overlapping(&span.start, Some(&span.end));
        routes.any(|route| route.holder != Some(self.shared.store))
    }

    fn far_shard(&self, key: &[u8]) -> Option<ShardId> {
        let router = self.shared.router.load();
        let route = router.route(key);
        (route.holder != Some(self.shared.store)).then_some(route.shard.id)
    }

    fn holds_lease(&self, key: &[u8]) -> bool {
        let likely = self.shared.router.load().route(key).shard.id;
        self.shared.local.holds_lease(likely, key)
    }

    fn lock_rows(
        &self,
        txn: TxnId,
        keys: &[Key],
        mode: LockMode,
    ) -> Option<MaybeReady<Result<Vec<Version>>>> {
        self.shared.lock_rows(txn, keys, mode)
    }

    fn lock_lease(&self, txn: TxnId) -> Option<crate::shard_server::LeaseId> {
        self.shared
            .touched
            .of(txn)
            .iter()
            .find_map(|touch| touch.lease)
    }

    fn scans_elsewhere(&self) -> usize {
        self.shared.scans_elsewhere()
    }

    fn listed_locks(&self, with_held: bool) -> Vec<crate::ListedLock> {
        self.shared.local.listed_locks(with_held)
    }

    fn note_next_unlock(&self, txn: TxnId, unlocks: &Arc<crate::Unlocks>) {
        self.shared.touched.note_next_unlock(txn, unlocks);
    }

    fn unlock(&self, txn: TxnId, keys: &[Key]) {
        self.shared.unlock(txn, keys);
    }

    fn weaken(&self, txn: TxnId, keys: &[Key], mode: LockMode) {
        self.shared.weaken(txn, keys, mode);
    }

    fn holds_only(&self, txn: TxnId, keys: &[Key]) {
        self.shared.touched.forget_unused_leases(txn, keys);
    }

    fn unlock_all(&self, txn: TxnId) {
        self.shared.unlock_all(txn);
    }

    fn confirm_and_unlock(&self, txn: TxnId) -> MaybeReady<Result<()>> {
        self.shared.confirm_and_unlock(txn)
    }

    fn whole_commit_bytes(&self) -> usize {
        self.parts.whole_bytes
    }

    fn stage(&self, txn: TxnId, writes: Overlay) -> MaybeReady<Result<Vec<Staged>>> {
        MaybeReady::pending(Arc::clone(&self.shared).stage(txn, writes, self.parts.part_bytes))
    }

    fn resolved(&self, txn: TxnId, staged: Vec<Staged>) -> MaybeReady<()> {
        MaybeReady::pending(Arc::clone(&self.shared).resolved(txn, staged))
    }

    fn hold(&self, request: HoldRequest) -> MaybeReady<Result<Vec<(Key, Key)>>> {
        MaybeReady::pending(Arc::clone(&self.shared).hold(request))
    }

    fn release_holds(&self, name: TxnId, holds: Vec<(Key, Key)>) -> MaybeReady<()> {
        MaybeReady::pending(Arc::clone(&self.shared).release_holds(name, holds))
    }

    fn commit(&self, request: CommitRequest) -> MaybeReady<Result<Committed>> {
        self.shared.commit(request)
    }
}

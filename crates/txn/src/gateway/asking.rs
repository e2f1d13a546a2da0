//! Finding the lease holder of a key, and following what refusals teach.

use super::nearby::Geography;
use super::pools::Pools;
use super::roll_call::Debts;
use super::search::{Next, Search};
use super::touched::Touched;
use crate::kv::{Key, TxnId};
use crate::node_clock::NodeClock;
use crate::shard_server::{Answer, Failure, Refusal, ShardServer};
use arc_swap::ArcSwap;
use futures::FutureExt;
use parking_lot::{Mutex, RwLock};
use sharding::{Route, Router, ShardDescriptor, ShardId};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use types::env::{BoxFuture, Env};
use types::{Error, MaybeReady, Result, SqlState, StoreId};

/// Makes a [`ShardServer`] of another store's name.
pub type Connect = Box<dyn Fn(StoreId) -> Arc<dyn ShardServer> + Send + Sync>;

/// Asks the cluster which shards there are; older descriptors among the answers do no harm.
pub type MapSource = Box<dyn Fn() -> BoxFuture<Vec<ShardDescriptor>> + Send + Sync>;

/// Between two such questions of a node.
const MAP_PAUSE: Duration = Duration::from_millis(250);
/// Rounds of asking all replicas that are known, after which others may know more.
const PATIENT_ROUNDS: u32 = 4;

/// What a gateway's calls share.
pub(super) struct Shared {
    /// This node's.
    pub(super) store: StoreId,
    pub(super) local: Arc<dyn ShardServer>,
    pub(super) router: ArcSwap<Router>,
    /// Held by whoever makes a new router of the present one.
    learning: Mutex<()>,
    pub(super) map_source: OnceLock<MapSource>,
    /// When the map was asked for last, in monotonic nanoseconds.
    map_read: AtomicU64,
    connect: Connect,
    peers: RwLock<BTreeMap<StoreId, Arc<dyn ShardServer>>>,
    pub(super) geography: Geography,
    pub(super) touched: Touched,
    pub(super) pools: Pools,
    pub(super) debts: Debts,
    /// Of the large transactions that are committed here and not known to be resolved.
    pub(super) unresolved_parts: AtomicU64,
    /// Shares of transactions whose outcome all shards have applied, and that are still to be forgotten.
    pub(super) ended: Mutex<Vec<(TxnId, (Key, Key))>>,
    /// A connection was made since the last roll call.
    pub(super) has_met: AtomicBool,
    /// A node may run release 0.1, which releases the locks of a commit that it refuses for its keys.
    pub(super) may_meet_0_1: AtomicBool,
    pub(super) node: Arc<NodeClock>,
    pub(super) env: Env,
    /// How long a shard may go without a lease holder before calls fail.
    pub(super) patience: Duration,
}

/// Which shard is meant, as the map changes.
#[derive(Clone, Debug)]
pub(super) enum Target {
    /// The one that holds this key.
    At(Key),
    /// The one that holds the keys just below this key.
    Before(Key),
}

impl Target {
    pub(super) fn route<'r>(&self, router: &'r Router) -> Route<'r> {
        match self {
            Target::At(key) => router.route(key),
            Target::Before(key) => router.route_before(key),
        }
    }
}

/// Whom a question goes to.
#[derive(Clone, Debug)]
pub(super) struct Asked {
    pub(super) store: StoreId,
    pub(super) shard: ShardDescriptor,
    pub(super) span_since: u64,
}

impl Asked {
    pub(super) fn new(store: StoreId, route: &Route<'_>) -> Self {
        Asked {
            store,
            shard: route.shard.clone(),
            span_since: route.span_since,
        }
    }
}

impl Shared {
    pub(super) fn new(
        store: StoreId,
        local: Arc<dyn ShardServer>,
        router: Router,
        connect: Connect,
        node: Arc<NodeClock>,
        env: Env,
        patience: Duration,
    ) -> Self {
        Shared {
            store,
            local,
            router: ArcSwap::from_pointee(router),
            learning: Mutex::default(),
            map_source: OnceLock::new(),
            map_read: AtomicU64::new(0),
            connect,
            peers: RwLock::default(),
            geography: Geography::default(),
            touched: Touched::default(),
            pools: Pools::default(),
            unresolved_parts: AtomicU64::new(0),
            ended: Mutex::default(),
            debts: Debts::default(),
            has_met: AtomicBool::new(false),
            may_meet_0_1: AtomicBool::new(false),
            node,
            env,
            patience,
        }
    }

    pub(super) fn server(&self, store: StoreId) -> Arc<dyn ShardServer> {
        if store == self.store {
            return Arc::clone(&self.local);
        }
        if let Some(peer) = self.peers.read().get(&store) {
            return Arc::clone(peer);
        }
        let mut peers = self.peers.write();
        let peer = peers.entry(store).or_insert_with(|| (self.connect)(store));
        Arc::clone(peer)
    }

    pub(super) fn scans_elsewhere(&self) -> usize {
        let peers = self.peers.read();
        peers.values().map(|peer| peer.scans_under_way()).sum()
    }

    /// Takes in newer descriptors. `false`: nothing new, or not enough to cover all keys.
    pub(super) fn learn(&self, newer: &[ShardDescriptor]) -> bool {
        let _learning = self.learning.lock();
        match self.router.load().learn(newer) {
            Ok(Some(router)) => {
                self.router.store(Arc::new(router));
                true
            }
            Ok(None) => false,
            Err(error) => {
                tracing::debug!(%error, "a part of the shard map is still missing");
                false
            }
        }
    }

    /// Asks the store that is believed to hold the lease of `key`'s shard, with `ask`. An answer that is
    /// there at once is passed on as it is; else `again` makes what asks whomever the search leads to.
    pub(super) fn ask_holder<T, A>(
        self: &Arc<Self>,
        key: &[u8],
        ask: impl FnOnce(&dyn ShardServer, ShardId) -> Answer<T>,
        again: impl FnOnce(Key) -> A,
    ) -> MaybeReady<Result<T>>
    where
        T: Send + Unpin + 'static,
        A: FnMut(&dyn ShardServer, &Asked) -> Answer<T> + Send + 'static,
    {
        let router = self.router.load();
        self.ask_route(&router.route(key), key, ask, again)
    }

    /// The same for who has found the shard already.
    pub(super) fn ask_route<T, A>(
        self: &Arc<Self>,
        route: &Route<'_>,
        key: &[u8],
        ask: impl FnOnce(&dyn ShardServer, ShardId) -> Answer<T>,
        again: impl FnOnce(Key) -> A,
    ) -> MaybeReady<Result<T>>
    where
        T: Send + Unpin + 'static,
        A: FnMut(&dyn ShardServer, &Asked) -> Answer<T> + Send + 'static,
    {
        let mut begun = None;
        if let Some(holder) = route.holder {
            let answer = if holder == self.store {
                match ask(&*self.local, route.shard.id) {
                    MaybeReady::Ready(Some(Ok(value))) => return MaybeReady::ready(Ok(value)),
                    MaybeReady::Ready(Some(Err(Failure::Failed(error)))) => {
                        return MaybeReady::ready(Err(error));
                    }
                    answer => answer,
                }
            } else {
                ask(&*self.server(holder), route.shard.id)
            };
            begun = Some((Asked::new(holder, route), answer));
        }
        let key = Key::copy_from_slice(key);
        let ask = again(key.clone());
        MaybeReady::pending(Arc::clone(self).ask(Target::At(key), begun, ask))
    }

    /// Asks one store after the other until one answers. For what may be asked twice.
    pub(super) async fn ask<T: Unpin>(
        self: Arc<Self>,
        target: Target,
        mut begun: Option<(Asked, Answer<T>)>,
        mut ask: impl FnMut(&dyn ShardServer, &Asked) -> Answer<T> + Send,
    ) -> Result<T> {
        let mut search = Search::new(self.patience);
        loop {
            let (asked, answer) = match begun.take() {
                Some(begun) => begun,
                None => {
                    let asked = self.find(&target, &mut search).await?;
                    let answer = ask(&*self.server(asked.store), &asked);
                    (asked, answer)
                }
            };
            match answer.await {
                Ok(value) => {
                    self.router.load().believe(asked.shard.id, asked.store);
                    return Ok(value);
                }
                Err(failure) => self.learn_from(failure, &asked, &mut search)?,
            }
        }
    }

    /// Whom to ask next, after a pause if all have been asked. An error: nobody answers for the shard.
    pub(super) async fn find(
        self: &Arc<Self>,
        target: &Target,
        search: &mut Search,
    ) -> Result<Asked> {
        loop {
            let is_lost = std::mem::take(&mut search.lost);
            if (is_lost || search.rounds() >= PATIENT_ROUNDS)
                && let Some(read) = self.read_map(is_lost)
            {
                if !is_lost {
                    // It waits for the store whose loss has begun the search, and an election takes less.
                    self.env.spawn.spawn("map", Box::pin(read.map(drop)));
                } else if read.await {
                    search.learned();
                }
            }
            let next = {
                let router = self.router.load();
                let route = target.route(&router);
                let now = self.env.clock.monotonic_nanos();
                match search.next(&route, now, self.env.rng.next_u64()) {
                    Next::Ask(store) => return Ok(Asked::new(store, &route)),
                    Next::Pause(pause) => Ok((pause, route.shard.id)),
                    Next::GiveUp => Err(no_lease_holder(
                        route.shard,
                        search.missing(),
                        self.patience,
                    )),
                }
            };
            let (pause, shard) = next?;
            // Replicas that this node was told of when it joined may all be gone by now; its own store has
            // heard of every change since.
            let own = self.local.descriptor(shard);
            if own.is_some_and(|own| self.learn(&[own])) {
                search.learned();
                continue;
            }
            self.env.clock.sleep(pause).await;
        }
    }

    /// Asks the cluster for its map, unless that was just done. `false`: it tells nothing new.
    fn read_map(self: &Arc<Self>, is_lost: bool) -> Option<BoxFuture<bool>> {
        let source = self.map_source.get()?;
        let now = self.env.clock.monotonic_nanos();
        let before = self.map_read.load(Ordering::Relaxed);
        let pause = match is_lost {
            true => MAP_PAUSE,
            false => MAP_PAUSE.max(self.router.load().map().pause_between_reads()),
        };
        let recent = now < before + pause.as_nanos() as u64 && before > 0;
        let (relaxed, now) = (Ordering::Relaxed, now.max(1));
        let read = &self.map_read;
        if recent
            || read
                .compare_exchange(before, now, relaxed, relaxed)
                .is_err()
        {
            return None;
        }
        let shared = Arc::clone(self);
        Some(Box::pin(source().map(move |shards| shared.learn(&shards))))
    }

    /// What a failure means for the search; an error ends it.
    pub(super) fn learn_from(
        &self,
        failure: Failure,
        asked: &Asked,
        search: &mut Search,
    ) -> Result<()> {
        let now = self.env.clock.monotonic_nanos();
        let reached = !matches!(failure, Failure::Unreachable(_));
        search.reached(asked.store, reached);
        match failure {
            Failure::Failed(error) => return Err(error),
            Failure::Unreachable(_) => {
                self.router.load().doubt(asked.shard.id, asked.store);
                search.failed(asked.store, None, now);
            }
            Failure::Refused(Refusal::NotLeaseHolder { hint }) => {
                let hint = hint.filter(|hint| *hint != asked.store);
                if let Some(hint) = hint {
                    self.router.load().believe(asked.shard.id, hint);
                }
                search.failed(asked.store, hint, now);
            }
            // The same store answers, once others have.
            Failure::Refused(Refusal::Late) => {}
            Failure::Refused(Refusal::Mismatch { newer }) => match self.learn(&newer) {
                true => search.learned(),
                // The store knows less than this node, or not enough.
                false => {
                    search.failed(asked.store, None, now);
                    search.lost = true;
                }
            },
        }
        Ok(())
    }
}

fn no_lease_holder(shard: &ShardDescriptor, missing: &[StoreId], patience: Duration) -> Error {
    let list = |stores: &mut dyn Iterator<Item = StoreId>| {
        let names: Vec<String> = stores.map(|store| store.to_string()).collect();
        names.join(", ")
    };
    let hint = match missing {
        [] => {
            "It will answer again once most of its replicas are up and reach each other.".to_owned()
        }
        missing => format!(
            "Nodes that cannot be reached: {}. It will answer again once most of its replicas are up \
             and reach each other. If they are lost for good, see `phantomdb node abandon --help`, \
             or for shard 1 `phantomdb cluster recover --help`.",
            list(&mut missing.iter().copied())
        ),
    };
    Error::new(
        SqlState::CANNOT_CONNECT_NOW,
        format!("shard {} has no lease holder", shard.id.0),
    )
    .detail(format!(
        "None of its replicas, on stores {}, has answered for it in {} seconds.",
        list(&mut shard.replicas.iter().map(|replica| replica.store)),
        patience.as_secs_f32()
    ))
    .hint(hint)
}

//! Reads at a replica that is nearer than the lease holder: this store's own, or another one in its region.
//!
//! A near replica answers as of a timestamp that is closed there, and what is newest in global tables and the catalog
//! (`shard::standing`). It is only ever a short cut: after any refusal or failure the lease holder is asked as if there were none.
//!
//! A gateway learns that replicas have moved when it asks for a read timestamp, which reads in the past never do. So while those
//! go to a far lease holder, it asks for one now and then ([`CHECK_PAUSE`]), and does not wait for the answer.

use super::asking::{Asked, Shared};
use super::search::Search;
use super::snapshot::routes_in;
use crate::kv::{Key, ReadScope, Span};
use crate::near::{GlobalRead, NearRequest};
use crate::shard_server::{Answer, Failure, ShardServer};
use arc_swap::ArcSwap;
use futures::future::{Either, join_all, select};
use parking_lot::Mutex;
use sharding::{Route, ShardDescriptor, ShardId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use types::{MaybeReady, Result, StoreId, Timestamp, key};

/// How far a read at the nearest replica lies in the past while all is well. Replicas learn of a closed timestamp within
/// this time, so a session's next statement finds the snapshot of its last one closed wherever it reads.
pub const NEAREST_LAG: Duration = Duration::from_millis(500);
/// How long another store of the region may take to answer. It may ask its lease holder meanwhile.
const NEAR_PATIENCE: Duration = Duration::from_secs(1);
/// How long it is passed over if it has not.
const SILENT_PAUSE: Duration = Duration::from_secs(5);
/// For so long reads in the past may go to the lease holder after the near replica has moved.
const CHECK_PAUSE: Duration = Duration::from_secs(1);
/// About what it costs both stores that one replica catches up.
const CATCH_UP_COST: Duration = Duration::from_micros(40);
/// Replicas that catch up for one query: far fewer than the calls that a connection takes at a time.
const MOST_CATCHING_UP: usize = 256;
/// How long they are waited for: at least some round trips and syncs, at most as long as a follower lags by itself.
const LEAST_CATCH_UP_WAIT: Duration = Duration::from_millis(5);
const MOST_CATCH_UP_WAIT: Duration = Duration::from_millis(250);

static CATALOG_START: [u8; 4] = key::CATALOG_TABLE_ID.to_be_bytes();
static CATALOG_END: [u8; 4] = (key::CATALOG_TABLE_ID + 1).to_be_bytes();
static CATALOG: Span = Span {
    start: Key::from_static(&CATALOG_START),
    end: Key::from_static(&CATALOG_END),
};

/// What a gateway knows of distances, and of the tables for which they matter.
#[derive(Default)]
pub(super) struct Geography {
    /// There are stores in other regions.
    is_spread: AtomicBool,
    far: ArcSwap<BTreeSet<StoreId>>,
    /// Those that an operator has taken out of service.
    pub(super) drained: ArcSwap<BTreeSet<StoreId>>,
    /// The keys of global tables, by their first.
    global: ArcSwap<BTreeMap<Key, Span>>,
    /// Near stores that have not answered, and until when they are passed over: monotonic nanoseconds.
    silent: Mutex<BTreeMap<StoreId, u64>>,
    checks: Mutex<Checks>,
}

/// The shards whose replicas were asked for within the present [`CHECK_PAUSE`].
#[derive(Default)]
struct Checks {
    shards: BTreeSet<ShardId>,
    until_nanos: u64,
}

impl Checks {
    /// `true` once for each shard and pause.
    fn is_due(&mut self, shard: ShardId, now_nanos: u64) -> bool {
        if now_nanos >= self.until_nanos {
            self.shards.clear();
            self.until_nanos = now_nanos + CHECK_PAUSE.as_nanos() as u64;
        }
        self.shards.insert(shard)
    }
}

impl Geography {
    pub(super) fn set_far(&self, far: BTreeSet<StoreId>) {
        self.is_spread.store(!far.is_empty(), Ordering::Relaxed);
        self.far.store(Arc::new(far));
    }

    pub(super) fn is_spread(&self) -> bool {
        self.is_spread.load(Ordering::Relaxed)
    }

    pub(super) fn is_far(&self, store: StoreId) -> bool {
        self.far.load().contains(&store)
    }

    /// The shard's lease holder, if that is in another region.
    fn far_holder(&self, route: &Route<'_>) -> Option<StoreId> {
        let holder = route.holder.filter(|_| self.is_spread())?;
        self.is_far(holder).then_some(holder)
    }

    pub(super) fn set_global(&self, table: &Span, is_global: bool) {
        if self.global.load().contains_key(&table.start) == is_global {
            return;
        }
        self.global.rcu(|global| {
            let mut global = BTreeMap::clone(global);
            match is_global {
                true => global.insert(table.start.clone(), table.clone()),
                false => global.remove(&table.start),
            };
            global
        });
    }

    /// The global table that holds all of the span.
    fn table_of(&self, span: &Span) -> Option<Span> {
        let global = self.global.load();
        let before = global.range::<Key, _>(..=&span.start).next_back();
        let mut tables = before.map(|(_, table)| table).into_iter().chain([&CATALOG]);
        tables.find(|table| table.holds_span(span)).cloned()
    }
}

impl Shared {
    /// The store to ask before the lease holder, if that is in another region.
    pub(super) fn nearer_store(&self, route: &Route<'_>) -> Option<StoreId> {
        self.geography.far_holder(route)?;
        if route.shard.replica_on(self.store).is_some() {
            return Some(self.store);
        }
        let now = self.env.clock.monotonic_nanos();
        let (far, silent) = (self.geography.far.load(), self.geography.silent.lock());
        let mut stores = route.shard.replicas.iter().map(|replica| replica.store);
        stores.find(|it| !far.contains(it) && silent.get(it).is_none_or(|until| *until < now))
    }

    /// The store to ask what is closed. One that is believed to hold the lease is asked, too, and refuses if it does: while a
    /// lease holder cannot be reached, that belief moves on to the other replicas (`Router::doubt`).
    fn near_replica(&self, route: &Route<'_>) -> Option<StoreId> {
        if route.shard.replica_on(self.store).is_some() {
            return Some(self.store);
        }
        let is_near =
            |store: &StoreId| self.geography.is_spread() && !self.geography.is_far(*store);
        let believed = route.holder.filter(is_near);
        believed.or_else(|| self.nearer_store(route))
    }

    /// The store that may answer a read as of `at` in place of the lease holder.
    pub(super) fn near_reader(&self, route: &Route<'_>, at: Timestamp) -> Option<StoreId> {
        match self.answers_here(route, at) {
            true => Some(self.store),
            false => self.nearer_store(route),
        }
    }

    /// Beside a read as of `at` that goes to the lease holder: see the module.
    pub(super) fn check_replicas(self: &Arc<Self>, route: &Route<'_>, at: Timestamp) {
        let Some(holder) = self.geography.far_holder(route) else {
            return;
        };
        let now = self.env.clock.monotonic_nanos();
        if at <= self.lagging() && self.geography.checks.lock().is_due(route.shard.id, now) {
            let (shared, asked) = (Arc::clone(self), Asked::new(holder, route));
            let check = async move {
                let named = [(asked.shard.id, asked.shard.generation)];
                if let Err(failure) = shared.server(holder).read_timestamp(&named).await {
                    // The next check goes on with what this one has learned.
                    let _ = shared.learn_from(failure, &asked, &mut Search::new(shared.patience));
                }
            };
            self.env.spawn.spawn("replicas", Box::pin(check));
        }
    }

    /// Whether a near replica is likely to answer for the span as of `at`, so that no work should be sent to the lease holder.
    pub(super) fn reads_nearby(&self, route: &Route<'_>, span: &Span, at: Timestamp) -> bool {
        let is_past = || at <= self.lagging();
        self.nearer_store(route).is_some() && (is_past() || self.geography.table_of(span).is_some())
    }

    fn lagging(&self) -> Timestamp {
        let now = self.node.peek();
        now.minus_millis(NEAREST_LAG.as_millis() as u64)
    }

    /// Asks a near store. Another one than this is given up when it takes long.
    pub(super) fn ask_near<T: Send + Unpin + 'static>(
        self: &Arc<Self>,
        store: StoreId,
        ask: impl FnOnce(&dyn ShardServer) -> Answer<T>,
    ) -> Answer<T> {
        if store == self.store {
            return ask(&*self.local);
        }
        let (answer, shared) = (ask(&*self.server(store)), Arc::clone(self));
        MaybeReady::pending(async move {
            let clock = &shared.env.clock;
            let answer = match select(answer, clock.sleep(NEAR_PATIENCE)).await {
                Either::Left((answer, _)) => answer,
                Either::Right(_) => Err(Failure::Unreachable(false)),
            };
            if let Err(Failure::Unreachable(_)) = answer {
                let until = clock.monotonic_nanos() + SILENT_PAUSE.as_nanos() as u64;
                shared.geography.silent.lock().insert(store, until);
            }
            answer
        })
    }

    /// The near store that may know what is newest of the scope in this shard, and what to ask it.
    pub(super) fn global_reads(
        &self,
        route: &Route<'_>,
        scope: ReadScope<'_>,
    ) -> Option<(StoreId, NearRequest)> {
        let ReadScope::Spans(spans) = scope else {
            return None;
        };
        let store = self.nearer_store(route)?;
        let mut reads = Vec::new();
        for whole in spans.iter().chain([&CATALOG]) {
            if let Some(span) = part_in(whole, route.shard) {
                let table = part_in(&self.geography.table_of(whole)?, route.shard)?;
                reads.push(GlobalRead { span, table });
            }
        }
        Some((store, NearRequest::Newest(reads)))
    }

    /// See [`crate::kv::Shards::catch_up`]. Lease holders in other regions are not asked: the query may need none of their rows.
    pub(super) fn catch_up(
        &self,
        spans: &[Span],
        at: Timestamp,
        saving: Duration,
    ) -> MaybeReady<()> {
        let most = MOST_CATCHING_UP.min(saving.div_duration_f64(CATCH_UP_COST) as usize);
        let (router, mut behind) = (self.router.load(), BTreeSet::new());
        let routes = spans
            .iter()
            .flat_map(|it| router.overlapping(&it.start, Some(&it.end)));
        for route in routes {
            if route.shard.replica_on(self.store).is_some()
                && !self.answers_here(&route, at)
                && self.geography.far_holder(&route).is_none()
            {
                behind.insert(route.shard.id);
            }
            if behind.len() > most {
                return MaybeReady::ready(());
            }
        }
        if behind.is_empty() {
            return MaybeReady::ready(());
        }
        let all = join_all(behind.into_iter().map(|it| self.local.catch_up(it, at)));
        let wait = saving.clamp(LEAST_CATCH_UP_WAIT, MOST_CATCH_UP_WAIT);
        let timeout = self.env.clock.sleep(wait);
        MaybeReady::pending(async move { drop(select(all, timeout).await) })
    }

    /// See [`crate::kv::Shards::closed_timestamp`].
    pub(super) fn closed_timestamp(
        self: &Arc<Self>,
        scope: ReadScope<'_>,
        at_least: Timestamp,
    ) -> MaybeReady<Result<Timestamp>> {
        let router = self.router.load();
        // Of everything, only the catalog is asked: other replicas begin to follow when they are read.
        let scope = match scope {
            ReadScope::All => ReadScope::Spans(&[]),
            spans => spans,
        };
        let closed = |route: &Route<'_>| {
            let request = NearRequest::Closed { at_least };
            let ask = |server: &dyn ShardServer| server.near_timestamp(route.shard.id, request);
            match self.near_replica(route) {
                Some(store) => self.ask_near(store, ask).map(Result::ok),
                None => MaybeReady::ready(None),
            }
        };
        let answers: Vec<_> = routes_in(&router, scope).iter().map(closed).collect();
        let shared = Arc::clone(self);
        MaybeReady::pending(async move {
            let answers = join_all(answers).await;
            let closed = answers.iter().flatten().copied();
            let at = closed.fold(shared.lagging(), Timestamp::min).max(at_least);
            // The catalog's shard is the first. Whether that has changed up to there, only an answer of it tells.
            if answers[0].is_none_or(|closed| closed < at) {
                shared.node.observe(at);
                shared.read_timestamp(ReadScope::Spans(&[])).await?;
            }
            Ok(at)
        })
    }
}

fn part_in(span: &Span, shard: &ShardDescriptor) -> Option<Span> {
    let part = super::scans::within(span, shard);
    (part.start < part.end).then_some(part)
}

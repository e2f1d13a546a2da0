//! Read timestamps.
//!
//! A commit gets its timestamp from the hybrid logical clock of its shard's lease holder and is acknowledged
//! later. So if a lease holder is asked for its clock after that, the answer is above the commit's timestamp; and
//! a new lease holder begins above all that the old one gave. Asking the lease holders of all shards of the
//! scope, and taking the highest answer, therefore gives a snapshot that holds every commit acknowledged
//! before the question, by whomever and wherever: real-time order, whatever the nodes' wall clocks show.
//!
//! The timestamp is nobody's estimate, so there is no window of uncertainty around it in which a read
//! would have to guess. What it may be is above the clock of some shard's lease holder: every question
//! carries its asker's clock, which has seen the timestamp, so the lease holder's commits from then on get
//! higher ones, and a read waits for those that already have a lower one and are not applied yet.
//! So a snapshot is fixed in a shard from the first read on; until then a commit that nothing connects with
//! the asker may still slip below it, and is then seen as if it had been before. That is right while the statement runs. Before a
//! client hears of a snapshot that lasts longer, all lease holders are told of it ([`Shared::fix_snapshot`], decision 85).
//!
//! A scope is often wider than what is read, so a shard that does not answer must not fail the snapshot. It is waited for until this node's
//! clock has passed every timestamp that it can have given before the question (decision 73). Only then does the order rest on the bound on clocks.
//!
//! For global tables and the catalog, a replica in this region answers in place of a lease holder in another one (`nearby.rs`).
//!
//! Each shard is named with the generation in which this node knows it. If a part of its keys went to another
//! shard since, the answer would say nothing about that part, so it is refused instead, and the newer
//! shards are asked.

use super::asking::{Asked, Shared, Target};
use crate::kv::{Key, ReadScope};
use crate::shard_server::{Answer, Failure, ShardServer};
use futures::future::{Either, join_all, select, try_join_all};
use sharding::{Route, Router, ShardId};
use smallvec::SmallVec;
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use types::{MaybeReady, Result, SqlState, StoreId, Timestamp, key};

/// A refusal does not say which shard it is about. Up to so many are then asked for one by one, and more in lots of so many.
const LOT_SHARDS: usize = 64;
/// Lots of one refusal that are asked for at a time. After a restart their shards hold elections, which thousands of searches would delay.
const LOTS_AT_ONCE: usize = 4;

/// Between two looks at a clock that has not come as far as expected: it was ahead, or was set back.
const CLOCK_PAUSE: Duration = Duration::from_millis(5);

/// How long a lease holder of this region is waited for when a snapshot is fixed. One that is silent must not stop the transaction.
const FIXING_PATIENCE: Duration = Duration::from_millis(200);

/// Shards in a scope that need no memory of their own.
type Few<T> = SmallVec<[T; 4]>;

impl Shared {
    pub(super) fn read_timestamp(
        self: &Arc<Self>,
        scope: ReadScope<'_>,
    ) -> MaybeReady<Result<Timestamp>> {
        let (least, is_standing) = self.least_timestamp(scope);
        let least = match (&least, self.node.max_lead()) {
            (MaybeReady::Pending(_), Some(lead)) => {
                MaybeReady::pending(Arc::clone(self).or_by_clock(least, lead))
            }
            _ => least,
        };
        if !is_standing {
            return least;
        }
        // The last commit may be older than the history that is kept.
        let node = Arc::clone(&self.node);
        least.map(move |least| least.map(|_| node.now()))
    }

    /// Moves the clocks of all lease holders past `at`. Those in other regions are not waited for.
    pub(super) fn fix_snapshot(&self, at: Timestamp) -> MaybeReady<()> {
        self.node.observe(at);
        let router = self.router.load();
        let holders = router.overlapping(&[], None).filter_map(|it| it.holder);
        let mut near = Vec::new();
        for store in BTreeSet::from_iter(holders.filter(|it| *it != self.store)) {
            let server = self.server(store);
            if at <= server.clock_passed() {
                continue;
            }
            // Any question carries this node's clock.
            let told = server.read_timestamp(&[]).map(drop);
            match self.geography.is_far(store) {
                true => self.env.spawn.spawn("fix-snapshot", Box::pin(told)),
                false => near.push(told),
            }
        }
        if near.is_empty() {
            return MaybeReady::ready(());
        }
        let patience = self.env.clock.sleep(FIXING_PATIENCE);
        MaybeReady::pending(async move {
            select(join_all(near), patience).await;
        })
    }

    /// What the shards answer, or this node's time once `lead` has passed.
    async fn or_by_clock(
        self: Arc<Self>,
        answer: MaybeReady<Result<Timestamp>>,
        lead: Duration,
    ) -> Result<Timestamp> {
        // One more, for the logical part of a timestamp.
        let passed = self.node.peek().plus_millis(lead.as_millis() as u64 + 1);
        let by_clock = pin!(async {
            self.env.clock.sleep(lead).await;
            // Only an answer tells whether the catalog has changed.
            let catalog = self.least_timestamp(ReadScope::Spans(&[])).0.await?;
            while self.node.peek() < passed {
                self.env.clock.sleep(CLOCK_PAUSE).await;
            }
            Ok(self.node.now().max(catalog))
        });
        match select(answer, by_clock).await {
            // The search for a lease holder has given up before the wait is over.
            Either::Left((Err(error), by_clock))
                if error.state == SqlState::CANNOT_CONNECT_NOW && self.node.peek() < passed =>
            {
                by_clock.await
            }
            first => first.factor_first().0,
        }
    }

    /// As [`Shared::read_timestamp`], but all shards must answer, and standing leases answer with their newest commit, so that the snapshot may be one that a read lease
    /// vouches for. `true`: only they are asked.
    pub(super) fn least_timestamp(
        self: &Arc<Self>,
        scope: ReadScope<'_>,
    ) -> (MaybeReady<Result<Timestamp>>, bool) {
        let router = self.router.load();
        let mut routes = routes_in(&router, scope);
        if !self.geography.is_spread() {
            return (self.ask_holders(&routes), false);
        }
        let (mut newest, mut near) = (Timestamp::ZERO, Vec::new());
        routes.retain(|route| {
            let Some((store, request)) = self.global_reads(route, scope) else {
                return true;
            };
            let shard = route.shard.id;
            match self.ask_near(store, |server| server.near_timestamp(shard, request)) {
                MaybeReady::Ready(Some(Ok(at))) => newest = newest.max(at),
                MaybeReady::Ready(_) => return true,
                answer => {
                    let shards = vec![Asked::new(store, route)];
                    near.push(Group { shards, answer });
                }
            }
            false
        });
        let is_standing = routes.is_empty();
        let holders = match is_standing {
            true => MaybeReady::ready(Ok(newest)),
            false => self.ask_holders(&routes),
        };
        let answers = match near.is_empty() {
            true => holders,
            false => {
                let near = Arc::clone(self).ask_stores(near);
                MaybeReady::pending(async move {
                    let (near, holders) = futures::try_join!(near, holders)?;
                    Ok(near.max(holders))
                })
            }
        };
        let node = Arc::clone(&self.node);
        let least = answers.map(move |at| Ok(at?.max(newest).max(node.catalog_changed())));
        (least, is_standing)
    }

    fn ask_holders(self: &Arc<Self>, routes: &[Route<'_>]) -> MaybeReady<Result<Timestamp>> {
        let named = named(routes);
        let answerers: Few<Answerer> = routes.iter().map(|route| self.answerer(route)).collect();
        let is_here = |it: &Answerer| {
            matches!(it, Answerer::ReadLease) || *it == Answerer::Holder(Some(self.store))
        };
        if !answerers.iter().all(is_here) {
            return MaybeReady::pending(
                Arc::clone(self).ask_stores(groups(self, routes, &answerers)),
            );
        }
        match self.local.read_timestamp(&named) {
            MaybeReady::Ready(Some(Ok(at))) => MaybeReady::ready(Ok(at)),
            MaybeReady::Ready(Some(Err(Failure::Failed(error)))) => MaybeReady::ready(Err(error)),
            answer => {
                let shards = routes.iter().map(|r| Asked::new(self.store, r)).collect();
                MaybeReady::pending(Arc::clone(self).ask_stores(vec![Group { shards, answer }]))
            }
        }
    }

    fn answerer(&self, route: &Route<'_>) -> Answerer {
        match route.holder != Some(self.store) && self.local.reads_here(route.shard.id) {
            true => Answerer::ReadLease,
            false => Answerer::Holder(route.holder),
        }
    }

    /// Whether this store is believed to say what is newest.
    pub(super) fn reads_here(&self, route: &Route<'_>) -> bool {
        route.holder == Some(self.store) || self.local.reads_here(route.shard.id)
    }

    /// Whether this store is believed to answer as of `at`.
    pub(super) fn answers_here(&self, route: &Route<'_>, at: Timestamp) -> bool {
        route.holder == Some(self.store) || at <= self.local.closed_at(route.shard.id)
    }

    /// All at once; the highest answer.
    async fn ask_stores(self: Arc<Self>, groups: Vec<Group>) -> Result<Timestamp> {
        let asked = groups.into_iter().map(|group| self.ask_store(group));
        let answers = try_join_all(asked).await?;
        Ok(answers.into_iter().max().unwrap_or(Timestamp::ZERO))
    }

    async fn ask_store(self: &Arc<Self>, group: Group) -> Result<Timestamp> {
        if group.shards.len() <= LOT_SHARDS {
            return self.ask_few(group).await;
        }
        if let Some(at) = unless_refused(group.answer.await)? {
            return Ok(at);
        }
        let mut newest = Timestamp::ZERO;
        for lots in group.shards.chunks(LOT_SHARDS * LOTS_AT_ONCE) {
            let mut asked = Vec::new();
            for lot in lots.chunks(LOT_SHARDS) {
                for few in self.ask_anew(lot) {
                    asked.push(self.ask_few(few));
                }
            }
            for at in try_join_all(asked).await? {
                newest = newest.max(at);
            }
        }
        Ok(newest)
    }

    /// Asks the stores that lead these shards by now, as far as this node's replicas or its other statements have learned.
    fn ask_anew(&self, shards: &[Asked]) -> Vec<Group> {
        let router = self.router.load();
        let mut by_store: BTreeMap<StoreId, Vec<Asked>> = BTreeMap::new();
        for asked in shards {
            let id = asked.shard.id;
            if let Some(leader) = self.local.leader(id) {
                router.believe(id, leader);
            }
            let holder = router.shard(id).and_then(|route| route.holder);
            let of_store = by_store.entry(holder.unwrap_or(asked.store)).or_default();
            of_store.push(asked.clone());
        }
        let group = |(store, shards): (StoreId, Vec<Asked>)| {
            let named = Vec::from_iter(shards.iter().map(|it| (it.shard.id, it.shard.generation)));
            let answer = self.server(store).read_timestamp(&named);
            Group { shards, answer }
        };
        by_store.into_iter().map(group).collect()
    }

    async fn ask_few(self: &Arc<Self>, group: Group) -> Result<Timestamp> {
        if let Some(at) = unless_refused(group.answer.await)? {
            return Ok(at);
        }
        let asked = group.shards.into_iter().map(|shard| self.ask_span(shard));
        let answers = try_join_all(asked).await?;
        Ok(answers.into_iter().max().unwrap_or(Timestamp::ZERO))
    }

    /// Asks for all keys that were the shard's, whichever shards they are in by now.
    async fn ask_span(self: &Arc<Self>, shard: Asked) -> Result<Timestamp> {
        let mut newest = Timestamp::ZERO;
        let mut next = shard.shard.start;
        loop {
            let ask =
                |server: &dyn ShardServer, asked: &Asked| -> Answer<(Timestamp, Option<Key>)> {
                    let end = asked.shard.end.clone();
                    let named = [(asked.shard.id, asked.shard.generation)];
                    let answer = server.read_timestamp(&named);
                    answer.map(move |at| Ok((at?, end)))
                };
            let asking = Arc::clone(self).ask(Target::At(next), None, ask);
            let (at, end) = asking.await?;
            newest = newest.max(at);
            let ends_before = |end: &Key| shard.shard.end.as_ref().is_none_or(|last| end < last);
            match end.filter(ends_before) {
                Some(end) => next = end,
                None => return Ok(newest),
            }
        }
    }
}

/// `None`: others have to be asked.
fn unless_refused(answer: std::result::Result<Timestamp, Failure>) -> Result<Option<Timestamp>> {
    match answer {
        Ok(at) => Ok(Some(at)),
        Err(Failure::Failed(error)) => Err(error),
        Err(Failure::Refused(_) | Failure::Unreachable(_)) => Ok(None),
    }
}

/// Where a shard's newest timestamp is asked for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Answerer {
    ReadLease,
    Holder(Option<StoreId>),
}

/// The shards that one store was asked about.
struct Group {
    shards: Vec<Asked>,
    answer: Answer<Timestamp>,
}

/// Asks each store about the shards whose leases it is believed to hold. Shards without any replica known are
/// asked for one by one, by a group that failed already.
fn groups(shared: &Shared, routes: &[Route<'_>], answerers: &[Answerer]) -> Vec<Group> {
    let mut by_store: BTreeMap<Answerer, Vec<&Route<'_>>> = BTreeMap::new();
    for (route, answerer) in routes.iter().zip(answerers) {
        by_store.entry(*answerer).or_default().push(route);
    }
    let group = |(answerer, routes): (Answerer, Vec<&Route<'_>>)| {
        let holder = match answerer {
            Answerer::ReadLease => Some(shared.store),
            Answerer::Holder(holder) => holder,
        };
        let store = holder.unwrap_or(shared.store);
        let named: Few<(ShardId, u64)> = routes.iter().copied().map(name).collect();
        Group {
            answer: match holder {
                Some(store) => shared.server(store).read_timestamp(&named),
                None => MaybeReady::ready(Err(Failure::Unreachable(false))),
            },
            shards: routes.iter().map(|r| Asked::new(store, r)).collect(),
        }
    };
    by_store.into_iter().map(group).collect()
}

/// The shards of the scope, each once. The catalog's is always one of them.
pub(super) fn routes_in<'r>(router: &'r Router, scope: ReadScope<'_>) -> Few<Route<'r>> {
    let ReadScope::Spans(spans) = scope else {
        return router.overlapping(&[], None).collect();
    };
    let catalog = router.route(&key::table_prefix(key::CATALOG_TABLE_ID));
    let mut routes: Few<Route<'r>> = SmallVec::from_slice(&[catalog]);
    for span in spans {
        for route in router.overlapping(&span.start, Some(&span.end)) {
            // Most statements are about one shard.
            if routes.last().is_none_or(|last| name(last) != name(&route)) {
                routes.push(route);
            }
        }
    }
    if routes.len() > 1 {
        routes.sort_unstable_by_key(name);
        routes.dedup_by_key(|route| name(route));
    }
    routes
}

/// The shards as their stores are asked for them.
pub(super) fn named(routes: &[Route<'_>]) -> Few<(ShardId, u64)> {
    routes.iter().map(name).collect()
}

/// Of a shard that was split the map may hold two parts, of different age: see [`sharding::ShardMap::learn`].
fn name(route: &Route<'_>) -> (ShardId, u64) {
    (route.shard.id, route.shard.generation)
}

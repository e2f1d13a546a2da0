//! What a statement begins with, in one exchange.
//!
//! That goes where one other store is believed to hold the leases of all shards that are asked: the usual case at a
//! node without leases, as long as tables are small, and for a statement about one row. The catalog's shard may lie
//! elsewhere: it is asked at the same time, and mostly answers here by a read lease. If that store cannot answer for all of them, or is out of reach,
//! the steps are taken one by one, each with its own search ([`super::search`]). Locks that were granted on the way
//! are granted once more then, or are of a lease that has gone, which the commit finds out.

use super::asking::{Asked, Shared};
use super::snapshot::{named, routes_in};
use super::touched::{Reach, Touch};
use crate::kv::{
    Key, LockMode, Opened, Opening, ReadScope, Span, TxnId, Value, Version, WaitPolicy,
};
use crate::shard_server::{
    Answer, Failure, LockedRows, OpenAnswer, OpenRequest, Refusal, ShardServer,
};
use sharding::Route;
use smallvec::SmallVec;
use std::sync::Arc;
use types::{Error, MaybeReady, Result, SqlState, StoreId, Timestamp};

/// A table's lock and a row's.
type Touches = SmallVec<[Touch; 2]>;

impl Shared {
    pub(super) fn get(
        self: &Arc<Self>,
        key: &[u8],
        at: Timestamp,
    ) -> MaybeReady<Result<Option<(Value, Timestamp)>>> {
        let router = self.router.load();
        let route = router.route(key);
        let near = match route.holder != Some(self.store) && at < Timestamp::MAX {
            true => self.near_reader(&route, at),
            false => None,
        };
        let get = |server: &dyn ShardServer| server.get(route.shard.id, key, at);
        match near.map(|store| self.ask_near(store, get)) {
            Some(MaybeReady::Ready(Some(Ok(found)))) => MaybeReady::ready(Ok(found)),
            Some(MaybeReady::Pending(answer)) => {
                let (shared, key) = (Arc::clone(self), Key::copy_from_slice(key));
                MaybeReady::pending(async move {
                    if let Ok(found) = answer.await {
                        return Ok(found);
                    }
                    let router = shared.router.load_full();
                    let found = shared.get_at_holder(&router.route(&key), &key, at);
                    found.await
                })
            }
            _ => self.get_at_holder(&route, key, at),
        }
    }

    fn get_at_holder(
        self: &Arc<Self>,
        route: &Route<'_>,
        key: &[u8],
        at: Timestamp,
    ) -> MaybeReady<Result<Option<(Value, Timestamp)>>> {
        self.check_replicas(route, at);
        self.ask_route(
            route,
            key,
            |server, shard| server.get(shard, key, at),
            move |key| {
                move |server: &dyn ShardServer, asked: &Asked| server.get(asked.shard.id, &key, at)
            },
        )
    }

    pub(super) fn newest_version(
        self: &Arc<Self>,
        key: &[u8],
    ) -> MaybeReady<Result<Option<Timestamp>>> {
        self.ask_holder(
            key,
            |server, shard| server.newest_version(shard, key),
            |key| {
                move |server: &dyn ShardServer, asked: &Asked| {
                    server.newest_version(asked.shard.id, &key)
                }
            },
        )
    }

    /// `None`: no single other store answers for all of it, as far as is known.
    pub(super) fn open(
        self: &Arc<Self>,
        opening: &Opening<'_>,
    ) -> Option<MaybeReady<Result<Opened>>> {
        let router = self.router.load();
        let row = opening.point.map(|point| router.route(point.key));
        let keys = opening.tables.iter().copied();
        // In their order: to hold a partition while its parent is waited for would be a deadlock with a definition.
        let missing: SmallVec<[&[u8]; 4]> = keys
            .skip_while(|key| self.join_pool(opening.txn, key))
            .collect();
        let first = row.or_else(|| Some(router.route(missing.first()?)))?;
        let store = first.holder.filter(|holder| *holder != self.store)?;
        let is_there = |route: &Route<'_>| route.holder == Some(store);
        let mut touches = Touches::new();
        let mut tables = Vec::with_capacity(missing.len());
        for key in missing {
            let route = router.route(key);
            if !is_there(&route) {
                return None;
            }
            touches.push(touch(store, &route, Reach::of(key)));
            tables.push((route.shard.id, Key::copy_from_slice(key)));
        }
        let only_reads = touches.is_empty() && opening.point.is_none_or(|it| it.lock.is_none());
        let mut is_catalog_apart = false;
        let snapshot = match opening.scope {
            Some(scope) => {
                let mut routes = routes_in(&router, scope);
                let is_global = |route: &Route<'_>| self.global_reads(route, scope).is_some();
                if only_reads && is_global(&first) {
                    return None;
                }
                // The catalog last: asking may use up the one question that renews its read lease.
                if only_reads && routes.iter().rev().all(|route| self.reads_here(route)) {
                    return None;
                }
                if routes.len() > 1 && routes[0].shard.start.is_empty() && !is_there(&routes[0]) {
                    routes.remove(0);
                    is_catalog_apart = true;
                }
                if !routes.iter().all(is_there) {
                    return None;
                }
                Some(named(&routes).into_vec())
            }
            None => None,
        };
        let point = opening.point.map(|point| {
            let route = router.route(point.key);
            if point.lock.is_some() {
                touches.push(touch(store, &route, Reach::of(point.key)));
            }
            let key = Key::copy_from_slice(point.key);
            (route.shard.id, key, point.lock)
        });
        let request = OpenRequest {
            txn: opening.txn,
            tables,
            snapshot,
            point,
        };
        // Before it is asked, so that a roll call never misses it.
        for touch in &touches {
            self.note_asked(opening.txn, *touch);
        }
        let for_row = match opening.point {
            Some(point) if point.lock.is_some() && point.has_condition => WaitPolicy::SkipLocked,
            _ => opening.policy,
        };
        // The call has one policy. If a table is skipped for that, it is waited for step by step.
        let answer = self.server(store).open(&request, for_row)?;
        let catalog = is_catalog_apart.then(|| self.least_timestamp(ReadScope::Spans(&[])).0);
        // A row that is read at the store's timestamp may be another one at the catalog's, beside the rows that are read then.
        let is_one_of_many = opening.point.is_some_and(|point| {
            let is_all = |span: &Span| *span == Span::of_key(point.key);
            let is_alone = matches!(opening.scope, Some(ReadScope::Spans([span])) if is_all(span));
            is_catalog_apart && point.lock.is_none() && !is_alone
        });
        let scope = opening.scope.map(Scope::of);
        let policy = opening.policy;
        let shared = Arc::clone(self);
        Some(MaybeReady::pending(async move {
            let opened = shared.opened(&request, answer, touches);
            let (opened, catalog) =
                futures::join!(opened, futures::future::OptionFuture::from(catalog));
            match opened? {
                Some(mut opened) => {
                    if let Some(later) = catalog.transpose()?.filter(|at| *at > opened.at) {
                        opened.at = later;
                        opened.point.take_if(|_| is_one_of_many);
                    }
                    Ok(opened)
                }
                None => {
                    shared
                        .open_step_by_step(request, scope, [policy, for_row])
                        .await
                }
            }
        }))
    }

    /// Of the rows that lie in the first one's shard. Wherever it fails, the rows are locked one by one then.
    pub(super) fn lock_rows(
        self: &Arc<Self>,
        txn: TxnId,
        keys: &[Key],
        mode: LockMode,
    ) -> Option<MaybeReady<Result<Vec<Version>>>> {
        let router = self.router.load();
        let route = router.route(keys.first()?);
        let store = route.holder.filter(|holder| *holder != self.store)?;
        let here = keys.iter().take_while(|key| route.shard.holds(key));
        let keys: Vec<Key> = here.cloned().collect();
        let touch = touch(store, &route, Reach::of_all(&keys));
        // Before it is asked, so that a roll call never misses it.
        self.note_asked(txn, touch);
        let server = self.server(store);
        let answer = server.lock_rows(route.shard.id, txn, keys, mode)?;
        let shared = Arc::clone(self);
        Some(MaybeReady::pending(async move {
            let Ok(LockedRows {
                lease: Some(lease),
                rows,
            }) = answer.await
            else {
                return Ok(Vec::new());
            };
            let lease = Some(lease);
            shared.note_granted(txn, Touch { lease, ..touch }).await?;
            Ok(rows)
        }))
    }

    /// `None`: the store has not done all of it.
    async fn opened(
        &self,
        request: &OpenRequest,
        answer: Answer<OpenAnswer>,
        touches: Touches,
    ) -> Result<Option<Opened>> {
        let answer = match answer.await {
            Ok(answer) => answer,
            Err(Failure::Failed(error)) => return Err(error),
            Err(Failure::Refused(Refusal::Mismatch { newer })) => {
                self.learn(&newer);
                return Ok(None);
            }
            Err(Failure::Refused(_) | Failure::Unreachable(_)) => return Ok(None),
        };
        let has_tables = answer.leases.len() >= request.tables.len();
        for (touch, lease) in touches.into_iter().zip(answer.leases) {
            let lease = Some(lease);
            self.note_granted(request.txn, Touch { lease, ..touch })
                .await?;
        }
        Ok(has_tables.then_some(answer.opened))
    }

    async fn open_step_by_step(
        self: Arc<Self>,
        request: OpenRequest,
        scope: Option<Scope>,
        [for_tables, for_row]: [WaitPolicy; 2],
    ) -> Result<Opened> {
        for (_, key) in &request.tables {
            self.lock(request.txn, key, LockMode::KeyShare, for_tables)
                .await?;
        }
        let mut opened = Opened::default();
        if let Some(scope) = scope {
            opened.at = self.read_timestamp(scope.borrowed()).await?;
        }
        let Some((_, key, lock)) = request.point else {
            return Ok(opened);
        };
        let mut at = opened.at;
        if let Some(mode) = lock {
            if !self.lock(request.txn, &key, mode, for_row).await? {
                return Ok(opened);
            }
            at = Timestamp::MAX;
        }
        opened.point = Some(match self.get(&key, at).await? {
            Some((value, at)) => Version {
                value: Some(value),
                at: Some(at),
            },
            None if lock.is_some() => Version {
                value: None,
                at: self.newest_version(&key).await?,
            },
            None => Version::default(),
        });
        Ok(opened)
    }
}

/// A [`ReadScope`] that outlives its statement's call.
enum Scope {
    All,
    Spans(Vec<Span>),
}

impl Scope {
    fn of(scope: ReadScope<'_>) -> Self {
        match scope {
            ReadScope::All => Scope::All,
            ReadScope::Spans(spans) => Scope::Spans(spans.to_vec()),
        }
    }

    fn borrowed(&self) -> ReadScope<'_> {
        match self {
            Scope::All => ReadScope::All,
            Scope::Spans(spans) => ReadScope::Spans(spans),
        }
    }
}

fn touch(store: StoreId, route: &Route<'_>, reach: Reach) -> Touch {
    Touch {
        store,
        shard: route.shard.id,
        span_since: route.span_since,
        lease: None,
        reach,
    }
}

/// While it waited for locks.
pub(super) fn ended() -> Error {
    Error::new(
        SqlState::QUERY_CANCELED,
        "the transaction ended while it waited for a lock",
    )
}

//! One store of the fake cluster, as a [`ShardServer`].

use super::state::moved;
use super::{Cluster, State};
use crate::kv::{
    Changes, CommitRequest, Committed, Key, LockMode, ScanPage, ScanRequest, Span, TxnId, Value,
    Visitor, WaitPolicy,
};
use crate::near::NearRequest;
use crate::shard_server::{
    Answer, ConfirmRequest, Failure, Fate, Granted, LeaseId, Refusal, ShardServer,
};
use crate::{Acquire, Queue, Ticket, Waiting};
use sharding::{ShardDescriptor, ShardId};
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use types::{Error, MaybeReady, SqlState, StoreId, Timestamp};

/// One store, as its own node sees it, or `far`, over a network.
pub(crate) struct FakeStore {
    pub(super) me: StoreId,
    pub(super) far: bool,
    pub(super) cluster: Arc<Cluster>,
}

impl FakeStore {
    fn answer<T: Send + 'static>(
        &self,
        what: &'static str,
        answer: impl FnOnce(&mut State, StoreId) -> Result<T, Failure> + Send + 'static,
    ) -> Answer<T> {
        let (me, cluster, far) = (self.me, Arc::clone(&self.cluster), self.far);
        let answer = move || {
            let mut state = cluster.state.lock();
            state.log.push((me, what));
            if far && state.down.contains(&me) {
                return Err(Failure::Unreachable(false));
            }
            let answer = answer(&mut state, me);
            let loses = match state.losing.get_mut(&me) {
                Some(left) if far && *left > 0 => {
                    *left -= 1;
                    true
                }
                _ => far && state.mute.contains(&me),
            };
            match loses {
                true => Err(Failure::Unreachable(true)),
                false => answer,
            }
        };
        match far {
            true => MaybeReady::pending(async move { answer() }),
            false => MaybeReady::ready(answer()),
        }
    }

    fn hears(&self) -> bool {
        let state = self.cluster.state.lock();
        !(self.far && (state.down.contains(&self.me) || state.deaf.contains(&self.me)))
    }
}

/// A place in a lock table's queue, which is there for those who look for deadlocks.
struct Place {
    cluster: Arc<Cluster>,
    table: (StoreId, ShardId, LeaseId),
    ticket: Option<Ticket>,
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut state = self.cluster.state.lock();
        state.waiting -= 1;
        if let Some(ticket) = self.ticket {
            let table = state.locks.entry(self.table).or_default();
            table.cancel(ticket);
            state.wake();
        }
    }
}

impl ShardServer for FakeStore {
    fn stage(&self, _: ShardId, _: TxnId, _: u64, _: crate::Part) -> Answer<()> {
        unreachable!("large commits are tested on real stores")
    }

    fn descriptor(&self, shard: ShardId) -> Option<ShardDescriptor> {
        let state = self.cluster.state.lock();
        let known = state.shards.iter().find(|known| known.id == shard);
        known.filter(|_| !self.far).cloned()
    }

    fn read_timestamp(&self, shards: &[(ShardId, u64)]) -> Answer<Timestamp> {
        let shards = shards.to_vec();
        self.answer("read_timestamp", move |state, me| {
            for (shard, generation) in shards {
                if state.held(me, shard)?.0.generation != generation {
                    return Err(state.mismatch());
                }
            }
            Ok(Timestamp(state.clocks[&me]))
        })
    }

    /// Only a replica without the lease answers, and for it everything is closed.
    fn near_timestamp(&self, shard: ShardId, request: NearRequest) -> Answer<Timestamp> {
        self.answer("near_timestamp", move |state, me| {
            match (request, state.held(me, shard)) {
                (NearRequest::Closed { at_least }, Err(_)) => Ok(at_least),
                _ => Err(Failure::Refused(Refusal::NotLeaseHolder { hint: None })),
            }
        })
    }

    fn get(&self, shard: ShardId, key: &[u8], at: Timestamp) -> Answer<Option<(Value, Timestamp)>> {
        let key = Key::copy_from_slice(key);
        self.answer("get", move |state, me| {
            state.holds(me, shard, &key)?;
            state.observe(me, at);
            Ok(state.visible(&key, at))
        })
    }

    fn newest_version(&self, shard: ShardId, key: &[u8]) -> Answer<Option<Timestamp>> {
        let key = Key::copy_from_slice(key);
        self.answer("newest_version", move |state, me| {
            state.holds(me, shard, &key)?;
            let versions = state.data.get(&key);
            Ok(versions.and_then(|versions| versions.last()).map(|v| v.0))
        })
    }

    fn scan(&self, shard: ShardId, request: ScanRequest) -> Answer<ScanPage> {
        self.answer("scan", move |state, me| {
            let (known, _) = state.held(me, shard)?;
            state.observe(me, request.at);
            state.scan(&known, &request)
        })
    }

    fn visit(
        &self,
        shard: ShardId,
        request: &ScanRequest,
        show: &mut Visitor<'_>,
    ) -> Option<Result<Option<Key>, Failure>> {
        let state = self.cluster.state.lock();
        let page = match state.held(self.me, shard) {
            Ok((known, _)) => state.scan(&known, request),
            Err(failure) => Err(failure),
        };
        Some(page.and_then(|page| {
            for (key, value, _) in &page.rows {
                show(key, value)?;
            }
            Ok(page.resume)
        }))
    }

    fn changes(&self, shard: ShardId, span: &Span, after: Timestamp, upto: Timestamp) -> Changes {
        let state = self.cluster.state.lock();
        if state.held(self.me, shard).is_err() {
            return Changes::Unknown;
        }
        let mut changes = Vec::new();
        for (key, versions) in state.data.range(span.start.clone()..span.end.clone()) {
            let times = versions.iter().map(|(at, _)| *at);
            let new = times.filter(|at| *at > after && *at <= upto);
            changes.extend(new.map(|at| (at, key.clone())));
        }
        changes.sort();
        Changes::Keys(changes)
    }

    fn lock(
        &self,
        shard: ShardId,
        _gateway: StoreId,
        txn: TxnId,
        key: &[u8],
        mode: LockMode,
        policy: WaitPolicy,
    ) -> Answer<Granted> {
        let key = Key::copy_from_slice(key);
        let (me, wanted) = (self.me, key.clone());
        let acquire = move |state: &mut State| {
            let lease = state.holds(me, shard, &key)?;
            let table = state.locks.entry((me, shard, lease)).or_default();
            let granted = table.try_acquire(txn, &key, mode)?;
            Ok::<_, Failure>(Granted { granted, lease })
        };
        let first = self.answer("lock", {
            let acquire = acquire.clone();
            move |state, _| acquire(state)
        });
        match policy {
            WaitPolicy::SkipLocked => first,
            WaitPolicy::NoWait => first.map(|granted| match granted? {
                granted if granted.granted => Ok(granted),
                _ => Err(Failure::Failed(Error::new(
                    SqlState::LOCK_NOT_AVAILABLE,
                    "could not obtain lock on row",
                ))),
            }),
            WaitPolicy::Wait { .. } => {
                if let MaybeReady::Ready(Some(Ok(Granted { granted: true, .. }) | Err(_))) = first {
                    return first;
                }
                let cluster = Arc::clone(&self.cluster);
                MaybeReady::pending(async move {
                    let granted = first.await?;
                    if granted.granted {
                        return Ok(granted);
                    }
                    let mut place = Place {
                        cluster: Arc::clone(&cluster),
                        table: (me, shard, granted.lease),
                        ticket: None,
                    };
                    {
                        let mut state = cluster.state.lock();
                        state.waiting += 1;
                        let table = state.locks.entry(place.table).or_default();
                        if let Acquire::Wait(ticket) = table.acquire(txn, &wanted, mode)? {
                            place.ticket = Some(ticket);
                        }
                    }
                    poll_fn(move |context| {
                        let mut state = place.cluster.state.lock();
                        if let Some(error) = state.ended_waits.remove(&(me, txn)) {
                            return Poll::Ready(Err(error.into()));
                        }
                        match acquire(&mut state) {
                            Ok(Granted { granted: false, .. }) => {
                                state.wakers.push(context.waker().clone());
                                Poll::Pending
                            }
                            done => Poll::Ready(done),
                        }
                    })
                    .await
                })
            }
        }
    }

    fn lock_fresh(
        &self,
        shard: ShardId,
        _gateway: StoreId,
        txn: TxnId,
        keys: &Arc<[Key]>,
    ) -> Answer<Granted> {
        let keys = Arc::clone(keys);
        self.answer("lock_fresh", move |state, me| {
            let (known, lease) = state.held(me, shard)?;
            if !keys.iter().all(|key| known.holds(key)) {
                return Err(state.mismatch());
            }
            let written = keys.iter().any(|key| state.data.contains_key(key));
            let table = state.locks.entry((me, shard, lease)).or_default();
            let granted = table.acquire_fresh(txn, &keys)? && !written;
            Ok(Granted { granted, lease })
        })
    }

    fn waits(&self, of: &[TxnId]) -> Answer<Vec<Queue>> {
        let of = of.to_vec();
        self.answer("waits", move |state, me| {
            match &mut state.waits_told {
                Some(0) => return Ok(Vec::new()),
                Some(left) => *left -= 1,
                None => {}
            }
            Ok(state.waits(me, |txn| of.iter().any(|asked| asked.is_relative_of(txn))))
        })
    }

    fn let_pass(&self, waits: &[Waiting]) -> Answer<Vec<Queue>> {
        let waits = waits.to_vec();
        self.answer("let_pass", move |state, me| {
            let is_asked = |txn| waits.iter().any(|it| it.txn.is_relative_of(txn));
            let tables = state.locks.iter_mut();
            for (_, table) in tables.filter(|((store, ..), _)| *store == me) {
                let queues = table.queues(|_, txn| is_asked(txn));
                let here = queues.into_iter().flat_map(|it| it.waiting);
                for waiting in here.filter(|it| waits.contains(it)) {
                    table.let_pass(waiting.ticket);
                }
            }
            state.wake();
            Ok(state.waits(me, is_asked))
        })
    }

    fn long_waits(&self) -> Vec<Queue> {
        self.cluster.state.lock().waits(self.me, |_| true)
    }

    fn end_wait(&self, wait: &Waiting, error: Error) {
        let mut state = self.cluster.state.lock();
        state.ended_waits.insert((self.me, wait.txn), error);
        state.wake();
    }

    fn unlock(&self, shard: ShardId, txn: TxnId, keys: &[Key]) -> Option<crate::SentUnlock> {
        if !self.hears() {
            return None;
        }
        let mut state = self.cluster.state.lock();
        state.log.push((self.me, "unlock"));
        for ((store, of, _), table) in &mut state.locks {
            if *store == self.me && *of == shard {
                table.release(txn, keys);
            }
        }
        state.wake();
        None
    }

    fn unlock_all(&self, txn: TxnId) -> Option<crate::SentUnlock> {
        if !self.hears() {
            return None;
        }
        let mut state = self.cluster.state.lock();
        state.log.push((self.me, "unlock_all"));
        state.unlock_all(self.me, txn);
        None
    }

    fn confirm(&self, shard: ShardId, request: ConfirmRequest) -> Answer<Timestamp> {
        self.answer("confirm", move |state, me| {
            let lease = match (state.held(me, shard), request.locked_under) {
                (Err(_), Some(_)) => return Err(moved()),
                (held, _) => held?.1,
            };
            if request.locked_under.is_some_and(|under| under != lease) {
                return Err(moved());
            }
            for span in &request.read_spans {
                let mut rows = state.data.range(span.start.clone()..span.end.clone());
                if rows.any(|(_, versions)| versions.iter().any(|v| v.0 > request.read_at)) {
                    return Err(moved());
                }
            }
            Ok(Timestamp::MAX)
        })
    }

    fn advance(
        &self,
        shard: ShardId,
        _txn: TxnId,
        (first, last): &(Key, Key),
        at: Timestamp,
    ) -> Answer<()> {
        let (first, last) = (first.clone(), last.clone());
        self.answer("advance", move |state, me| {
            let known = state.held(me, shard)?.0;
            state.observe(me, at);
            match known.holds(&first) && known.holds(&last) {
                true => Ok(()),
                false => Err(state.mismatch()),
            }
        })
    }

    fn decide(
        &self,
        shard: ShardId,
        txn: TxnId,
        (first, last): &(Key, Key),
        outcome: Option<Timestamp>,
    ) -> Answer<()> {
        let (first, last) = (first.clone(), last.clone());
        self.answer("decide", move |state, me| {
            let known = state.held(me, shard)?.0;
            let ended = *state.ended.entry(txn).or_insert(outcome);
            assert_eq!(ended, outcome, "one outcome");
            state.prepared.remove(&txn);
            state.unlock_all(me, txn);
            match known.holds(&first) && known.holds(&last) {
                true => Ok(()),
                false => Err(state.mismatch()),
            }
        })
    }

    fn inquire(&self, shard: ShardId, txn: TxnId, key: &Key, refuse: bool) -> Answer<Fate> {
        let key = key.clone();
        self.answer("inquire", move |state, me| {
            let known = state.held(me, shard)?.0;
            if !known.holds(&key) {
                return Err(state.mismatch());
            }
            if let Some(ended) = state.ended.get(&txn) {
                return Ok(Fate::Ended(*ended));
            }
            let prepared = state.prepared.get(&txn);
            let mut shares = prepared.iter().flat_map(|it| it.shares.keys());
            if shares.any(|first| known.holds(first)) {
                return Ok(Fate::Prepared(state.prepared[&txn].at));
            }
            if refuse {
                state.ended.insert(txn, None);
                return Ok(Fate::Ended(None));
            }
            Ok(Fate::Unknown)
        })
    }

    fn forget(&self, _shard: ShardId, _txn: TxnId) {}

    fn commit(
        &self,
        shard: ShardId,
        _gateway: StoreId,
        request: CommitRequest,
        locked_under: Option<LeaseId>,
    ) -> Answer<Committed> {
        self.answer("commit", move |state, me| {
            let (known, lease) = state.held(me, shard)?;
            state.isolation = request.isolation;
            if !request.writes.iter().all(|(key, _)| known.holds(key)) {
                return Err(state.mismatch());
            }
            if let Some(all) = &request.participants {
                return state.prepare(me, &request, all, locked_under.is_none_or(|it| it == lease));
            }
            state.unlock_all(me, request.txn);
            if locked_under.is_some_and(|under| under != lease) {
                return Err(Failure::Failed(crate::gateway::commit::locks_lost(
                    "They moved.",
                )));
            }
            state.observe(me, Timestamp(state.clocks[&me] + 1));
            let at = Timestamp(state.clocks[&me]);
            let catalog_before = match request.writes_catalog() {
                true => std::mem::replace(&mut state.catalog_changed, at),
                false => Timestamp::ZERO,
            };
            for (key, value) in request.writes {
                state.data.entry(key).or_default().push((at, value));
            }
            Ok(Committed { at, catalog_before })
        })
    }
}

//! Commits.
//!
//! If all writes of a transaction lie in one shard, its lease holder commits them in one step; else see `over_shards`. The
//! transaction may hold locks elsewhere (a table's, in the system shard; a referenced row's), or have read there under
//! SERIALIZABLE: those shards are asked just before the commit.
//!
//! # What the answer is worth
//! A lock stands as long as the lease under which it was granted. A shard that is asked promises more: up to a moment that is to
//! come no transaction commits that holds a conflicting lock, whoever has the lease by then. The commit is not given a
//! timestamp above that moment; if it would be, the shards are asked again. Whoever is granted a conflicting lock later has
//! seen a later time, and so has every shard that it reads or writes: it finds this commit, or keeps it from being made.
//!
//! # Splits and handovers
//! Locks go along with a split, so a commit that is refused for its keys is planned again by the newer map, under the same locks.
//! They go along with a lease that is handed over, too: a commit or a question that the former holder refuses follows them (`claims`).
//!
//! # Unknown outcomes
//! If the connection to the lease holder breaks after the request may have arrived, the shard is asked what became of the commit,
//! wherever its lease is by then ([`Shared::recall`]). **Guarantee:** if it cannot tell, the answer is 40003, and nothing is tried
//! again: the commit may be done or not. Every other error means that it is not done.
//!
//! # Who waits
//! A commit with a part on another node runs as a task of its own, so that a session which goes away leaves
//! no locks behind and frees none before the outcome is known. One that is all local gets a task only
//! when its session goes away ([`ToTheEnd`]).

use super::asking::{Asked, Shared, Target};
use super::search::Search;
use super::touched::{Touch, Touches};
use crate::kv::{CommitRequest, Committed, Span, TxnId};
use crate::shard_server::{
    Answer, ConfirmRequest, Failure, Fate, LeaseId, PROMISE, Refusal, SentCommit,
};
use futures::channel::oneshot;
use futures::future::{FutureExt, join_all};
use sharding::{Route, Router, ShardDescriptor, ShardId};
use smallvec::SmallVec;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use types::env::{BoxFuture, Spawn};
use types::trace::carried;
use types::{Error, MaybeReady, Result, SqlState, StoreId, Timestamp};

/// How often a commit is sent again that came after the promises had ended. Over a slow link a large one always would.
pub(super) const LATE_ATTEMPTS: usize = 32;

/// Locks are gone without the transaction's doing.
pub(super) fn locks_lost(detail: impl Into<String>) -> Error {
    Error::new(
        SqlState::SERIALIZATION_FAILURE,
        "could not serialize access: the transaction has lost its locks",
    )
    .detail(detail)
    .hint("The transaction might succeed if retried.")
}

pub(super) fn unknown_outcome(detail: impl Into<String>) -> Error {
    Error::new(
        SqlState::STATEMENT_COMPLETION_UNKNOWN,
        "it is unknown whether the transaction is committed",
    )
    .detail(detail)
}

fn is_unknown(outcome: &Result<Committed>) -> bool {
    matches!(outcome, Err(error) if error.state == SqlState::STATEMENT_COMPLETION_UNKNOWN)
}

/// Where a commit of one shard goes.
struct Plan<'r> {
    route: Route<'r>,
    /// Where the locks in the written shard are, if there are any.
    locked: Option<(StoreId, LeaseId)>,
    /// The locks in other shards.
    elsewhere: Elsewhere,
    /// What was read in other shards.
    reads: Vec<Span>,
}

/// Locks in shards that are not written.
pub(super) type Elsewhere = SmallVec<[(Touch, LeaseId); 2]>;

impl Shared {
    pub(super) fn commit(
        self: &Arc<Self>,
        mut request: CommitRequest,
    ) -> MaybeReady<Result<Committed>> {
        if self.may_meet_0_1.load(Ordering::Relaxed) {
            request.isolation = None;
        }
        let txn = request.txn;
        let is_in_pool = self.pools.begin_commit(txn);
        let touches = self.touched.of(txn);
        let router = self.router.load();
        let plan = match plan(&router, &request, &touches) {
            Ok(Some(plan)) => plan,
            Ok(None) => return self.commit_as_task(request, touches),
            Err(error) => {
                self.unlock_all(txn);
                return MaybeReady::ready(Err(error));
            }
        };
        let shard = plan.route.shard.id;
        let elsewhere = |touch: &Touch| touch.store != self.store || touch.shard != shard;
        let is_all_here = !touches.iter().any(elsewhere) && plan.reads.is_empty() && !is_in_pool;
        if plan.route.holder != Some(self.store) || !is_all_here {
            return self.commit_as_task(request, touches);
        }
        let lease = plan.locked.map(|(_, lease)| lease);
        let kept = request.copy();
        let answer = self.local.commit(shard, self.store, request, lease);
        let asked = Asked::new(self.store, &plan.route);
        let end = Arc::clone(self).follow(asked, answer, kept, touches);
        MaybeReady::pending(ToTheEnd {
            commit: Some(Box::pin(end)),
            spawn: Arc::clone(&self.env.spawn),
        })
    }

    /// A commit of this store's own, to its end.
    async fn follow(
        self: Arc<Self>,
        asked: Asked,
        answer: Answer<Committed>,
        request: CommitRequest,
        mut touches: Touches,
    ) -> Result<Committed> {
        // Its touches stay until here: a claim must name a commit that may yet be refused.
        let failure = match answer.await {
            Err(failure @ Failure::Refused(_)) => failure,
            outcome => {
                let outcome = outcome.map_err(|failure| final_error(failure, asked.shard.id));
                self.release_after(request.txn, Some(self.store), &outcome);
                return outcome;
            }
        };
        // Nothing was done, and it goes on as any other.
        let (lease, mut search) = (
            touches.iter().find_map(|it| it.lease),
            Search::new(self.patience),
        );
        let next = self.after_refusal(
            request.txn,
            failure,
            (&asked, lease),
            &mut touches,
            &mut search,
        );
        match next.await {
            Ok(()) => self.commit_as_task(request, touches).await,
            Err(error) => {
                self.unlock_all(request.txn);
                Err(error)
            }
        }
    }

    /// `owner` has released what it had when the commit came, but not what was carried back to it since.
    fn release_after(&self, txn: TxnId, owner: Option<StoreId>, outcome: &Result<Committed>) {
        let is_done = |_: &StoreId| is_unknown(outcome) || !self.touched.was_carried(txn);
        self.release(txn, owner.filter(is_done));
    }

    /// Takes in what a failure teaches after which nothing was done. An error: the locks in the shard are lost.
    async fn after_refusal(
        self: &Arc<Self>,
        txn: TxnId,
        failure: Failure,
        (asked, lease): (&Asked, Option<LeaseId>),
        touches: &mut Touches,
        search: &mut Search,
    ) -> Result<()> {
        if failure == Failure::Refused(Refusal::Late) || self.learns_of_split(&failure, asked) {
            return Ok(());
        }
        let shard = asked.shard.id;
        let Some(lease) = lease else {
            return self.learn_from(failure, asked, search);
        };
        let to = self.follow_locks(txn, (shard, lease), &failure).await;
        let to = to.ok_or_else(|| final_error(failure, shard))?;
        let mut carried = touches.iter_mut().filter(|it| it.is_under(shard, lease));
        // After a split the gateway may take the shard for one in which it has locks.
        let touch = carried
            .next()
            .ok_or_else(|| final_error(lease_moved(), shard))?;
        *touch = touch.at(to);
        Ok(())
    }

    /// Whether a shard has refused keys that were its own, and the map now has other borders there.
    pub(super) fn learns_of_split(&self, failure: &Failure, asked: &Asked) -> bool {
        let Failure::Refused(Refusal::Mismatch { newer }) = failure else {
            return false;
        };
        self.learn(newer);
        let router = self.router.load();
        let now = router.route(&asked.shard.start).shard;
        self.is_finalized() && now.id == asked.shard.id && now.generation > asked.shard.generation
    }

    /// Whether no node runs release 0.1.
    pub(super) fn is_finalized(&self) -> bool {
        !self.may_meet_0_1.load(Ordering::Relaxed)
    }

    fn commit_as_task(
        self: &Arc<Self>,
        request: CommitRequest,
        touches: Touches,
    ) -> MaybeReady<Result<Committed>> {
        let (sender, outcome) = oneshot::channel();
        let shared = Arc::clone(self);
        let task = async move {
            let txn = request.txn;
            let (outcome, owner) = shared.commit_somewhere(request, touches).await;
            let is_unknown = is_unknown(&outcome);
            if !is_unknown {
                shared.release_after(txn, owner, &outcome);
            }
            // A session that is gone has committed all the same.
            let _ = sender.send(outcome);
            if is_unknown {
                // It may still be on its way, and relies on what the other shards have promised.
                shared.env.clock.sleep(2 * PROMISE).await;
                shared.release(txn, owner);
            }
        };
        self.env.spawn.spawn("commit", carried(Box::pin(task)));
        MaybeReady::pending(async move {
            outcome
                .await
                .unwrap_or_else(|_| Err(unknown_outcome("The node is shutting down.")))
        })
    }

    /// The outcome, and the store that releases the transaction's locks itself.
    async fn commit_somewhere(
        self: &Arc<Self>,
        request: CommitRequest,
        mut touches: Touches,
    ) -> (Result<Committed>, Option<StoreId>) {
        let (mut search, mut late) = (Search::new(self.patience), 0);
        loop {
            let attempt = match self.attempt(&request, &touches, &mut search).await {
                Ok(Some(attempt)) => attempt,
                Ok(None) => return (self.commit_over_shards(request, &touches).await, None),
                Err(error) => return (Err(error), None),
            };
            let store = attempt.asked.store;
            let sent = attempt.sent(self.node.now());
            let writes_catalog = attempt.request.writes_catalog();
            let answer = self.server(store).commit(
                attempt.asked.shard.id,
                self.store,
                attempt.request,
                attempt.lease,
            );
            match answer.await {
                Ok(committed) => {
                    let router = self.router.load();
                    router.believe(attempt.asked.shard.id, store);
                    return (Ok(committed), Some(store));
                }
                Err(failure @ Failure::Unreachable(true)) => {
                    let known = self.recall(sent, writes_catalog).await;
                    let unknown = || Err(final_error(failure, attempt.asked.shard.id));
                    return (known.unwrap_or_else(unknown), Some(store));
                }
                // Nothing was done, and the others promise it once more.
                Err(Failure::Refused(Refusal::Late)) if late < LATE_ATTEMPTS => late += 1,
                Err(failure @ Failure::Refused(Refusal::Late)) => {
                    return (Err(final_error(failure, attempt.asked.shard.id)), None);
                }
                Err(failure) => {
                    let (txn, asked) = (request.txn, (&attempt.asked, attempt.lease));
                    let next = self.after_refusal(txn, failure, asked, &mut touches, &mut search);
                    if let Err(error) = next.await {
                        return (Err(error), None);
                    }
                }
            }
        }
    }

    /// Asks what became of a commit whose answer was lost. `None`: the shard cannot tell, or does not answer.
    async fn recall(
        self: &Arc<Self>,
        sent: Option<SentCommit>,
        writes_catalog: bool,
    ) -> Option<Result<Committed>> {
        let sent = sent?;
        let target = Target::At(sent.key.clone());
        let asked = Arc::clone(self).ask(target, None, move |server, asked| {
            server.recall(asked.shard.id, &sent)
        });
        match asked.await.ok()? {
            Fate::Ended(Some(at)) => {
                let catalog_before = if writes_catalog {
                    at.prev()
                } else {
                    Timestamp::ZERO
                };
                Some(Ok(Committed { at, catalog_before }))
            }
            Fate::Ended(None) => Some(Err(locks_lost(
                "The lease holder was lost before it had committed.",
            ))),
            Fate::Prepared(_) | Fate::Unknown => None,
        }
    }

    /// What to send where next, with locks and reads in other shards promised. `None`: it writes several shards.
    async fn attempt(
        self: &Arc<Self>,
        request: &CommitRequest,
        touches: &Touches,
        search: &mut Search,
    ) -> Result<Option<Attempt>> {
        loop {
            let txn = request.txn;
            let key = request.writes.first().map(|(key, _)| key.clone());
            let (mut asked, locked, elsewhere, reads) = {
                let router = self.router.load();
                let Some(plan) = plan(&router, request, touches)? else {
                    return Ok(None);
                };
                let store = plan.locked.map_or(self.store, |(store, _)| store);
                let asked = Asked::new(store, &plan.route);
                (asked, plan.locked, plan.elsewhere, plan.reads)
            };
            if locked.is_none() {
                let found = self
                    .find(&Target::At(key.unwrap_or_default()), search)
                    .await?;
                if found.shard != asked.shard {
                    // The map has changed meanwhile.
                    continue;
                }
                asked = found;
            }
            let reads_promised = !reads.is_empty();
            let promised = self.promise_reads(txn, request.read_at, request.isolation, reads);
            let (promised, confirmed) = futures::join!(promised, self.confirm(txn, &elsewhere));
            let not_after = promised?.min(confirmed?);
            let mut request = request.copy();
            request.not_after = not_after;
            if reads_promised {
                request.reads_promised = true;
                let shard = &asked.shard;
                request.read_spans.retain(|span| lies_in(span, shard));
            }
            return Ok(Some(Attempt {
                asked,
                request,
                lease: locked.map(|(_, lease)| lease),
            }));
        }
    }

    /// Up to when the locks in other shards stand, and those in pools.
    pub(super) async fn confirm(
        self: &Arc<Self>,
        txn: TxnId,
        elsewhere: &Elsewhere,
    ) -> Result<Timestamp> {
        let own = self.confirm_locks(txn, elsewhere);
        let (own, pooled) = futures::join!(own, self.confirm_pools(txn));
        Ok(own?.min(pooled?))
    }

    pub(super) async fn confirm_locks(
        self: &Arc<Self>,
        txn: TxnId,
        elsewhere: &Elsewhere,
    ) -> Result<Timestamp> {
        let ask = |(touch, lease): &(Touch, LeaseId)| {
            self.confirm_at(txn, touch.at((touch.store, *lease)))
        };
        let answers = join_all(elsewhere.iter().map(ask)).await;
        (answers.into_iter()).try_fold(Timestamp::MAX, |until, end| Ok(until.min(end?)))
    }

    async fn confirm_at(self: &Arc<Self>, txn: TxnId, mut touch: Touch) -> Result<Timestamp> {
        loop {
            let request = ConfirmRequest {
                txn,
                locked_under: touch.lease,
                ..ConfirmRequest::default()
            };
            let failure = match self.server(touch.store).confirm(touch.shard, request).await {
                Ok(until) => return Ok(until),
                // Whether it was carried out says nothing about the commit.
                Err(Failure::Unreachable(_)) => Failure::Unreachable(false),
                Err(failure) => failure,
            };
            let followed = self.follow_touch(txn, touch, &failure).await;
            touch = followed.ok_or_else(|| final_error(failure, touch.shard))?;
        }
    }
}

/// A commit that goes on as a task if it is dropped: it may be refused yet, and then has locks to release.
struct ToTheEnd {
    commit: Option<BoxFuture<Result<Committed>>>,
    spawn: Arc<dyn Spawn>,
}

impl Future for ToTheEnd {
    type Output = Result<Committed>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let commit = self.commit.as_mut().expect("not polled after its end");
        let outcome = ready!(commit.poll_unpin(context));
        self.commit = None;
        Poll::Ready(outcome)
    }
}

impl Drop for ToTheEnd {
    fn drop(&mut self) {
        if let Some(commit) = self.commit.take() {
            self.spawn.spawn("commit", Box::pin(commit.map(drop)));
        }
    }
}

struct Attempt {
    asked: Asked,
    request: CommitRequest,
    lease: Option<LeaseId>,
}

impl Attempt {
    /// `None`: it has no locks in the shard, so any later lease could commit it yet.
    fn sent(&self, now: Timestamp) -> Option<SentCommit> {
        Some(SentCommit {
            txn: self.request.txn,
            key: self.request.writes.first()?.0.clone(),
            locked_under: self.lease?,
            sent: now,
        })
    }
}

/// `None`: it writes several shards, or is staged.
fn plan<'r>(
    router: &'r Router,
    request: &CommitRequest,
    touches: &Touches,
) -> Result<Option<Plan<'r>>> {
    if !request.staged.is_empty() {
        return Ok(None);
    }
    let (Some((first, _)), Some((last, _))) = (request.writes.first(), request.writes.last())
    else {
        return Err(Error::internal("a commit without writes"));
    };
    let route = router.route(first);
    if !route.shard.holds(last) {
        return Ok(None);
    }
    let outside = |span: &&Span| !lies_in(span, route.shard);
    let reads = request.read_spans.iter().filter(outside).cloned().collect();
    let mut plan = Plan {
        route,
        locked: None,
        elsewhere: Elsewhere::new(),
        reads,
    };
    for (touch, lease) in locks(router, touches) {
        plan.count(touch, lease)?;
    }
    Ok(Some(plan))
}

/// All locks, by the shards that hold them now.
pub(super) fn locks(router: &Router, touches: &Touches) -> Elsewhere {
    let mut locks = Elsewhere::new();
    for touch in touches {
        let Some(lease) = touch.lease else {
            continue;
        };
        let same = router.shard(touch.shard);
        if same.is_some_and(|now| now.span_since == touch.span_since) {
            locks.push((*touch, lease));
            continue;
        }
        // The keys went to several shards, and the locks with them as long as the same store leads them under the
        // same lease: its answer will tell.
        let mut heirs = router.heirs(touch.shard, touch.span_since);
        if heirs.is_empty() {
            // Too many splits and merges are forgotten. The reach alone may name a neighbour too, which then refuses.
            heirs.extend(router.overlapping(&[], None));
        }
        for heir in heirs.iter().filter(|heir| touch.reach.meets(heir.shard)) {
            let shard = heir.shard.id;
            locks.push((Touch { shard, ..*touch }, lease));
        }
    }
    locks
}

impl Plan<'_> {
    fn count(&mut self, touch: Touch, lease: LeaseId) -> Result<()> {
        if touch.shard != self.route.shard.id {
            self.elsewhere.push((touch, lease));
            return Ok(());
        }
        let (store, known) = *self.locked.get_or_insert((touch.store, lease));
        match store == touch.store && known.keeps_locks_of(lease) {
            true => Ok(()),
            false => Err(final_error(lease_moved(), touch.shard)),
        }
    }
}

fn lies_in(span: &Span, shard: &ShardDescriptor) -> bool {
    let ends_inside = shard.end.as_ref().is_none_or(|end| span.end <= *end);
    span.start >= shard.start && ends_inside
}

pub(super) fn lease_moved() -> Failure {
    Failure::Refused(Refusal::NotLeaseHolder { hint: None })
}

/// The error of a commit that is not tried again.
pub(super) fn final_error(failure: Failure, shard: ShardId) -> Error {
    match failure {
        Failure::Failed(error) => error,
        Failure::Unreachable(true) => unknown_outcome(format!(
            "The connection to the lease holder of shard {} broke before it answered.",
            shard.0
        )),
        Failure::Unreachable(false) => locks_lost(format!(
            "The store that held them in shard {} is out of reach.",
            shard.0
        )),
        Failure::Refused(Refusal::Late) => locks_lost(format!(
            "Its commit came to shard {} after the other shards' promises had ended.",
            shard.0
        )),
        Failure::Refused(_) => locks_lost(format!("The lease of shard {} has moved.", shard.0)),
    }
}

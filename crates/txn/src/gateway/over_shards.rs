//! Commits over several shards.
//!
//! ```text
//!   gateway                      each shard that is written
//!      │── writes, all shards ──►│  gives a timestamp, puts it all into its log        one round of consensus,
//!      │◄──────── prepared at ───│                                                     in all shards at once
//!      │
//!      │   commit timestamp = the highest of them
//!      │── advance ─────────────►│  only to shards that gave a lower one; no consensus
//!   answer to the client
//!      │── decide ──────────────►│  shows its writes; later makes versions of them
//!      │── forget ──────────────►│
//! ```
//!
//! # Why it is right
//! **All or nothing.** The transaction is committed once all of its shards have it in their logs for good, and each of them
//! knows all others. So what became of it follows from what is on their disks: whoever asks all of them ([`Shared::settle`])
//! finds the same answer as the gateway, also when that is gone. Who asks a shard that has not heard of it has that shard refuse
//! it from then on, so that "no" is as final as "yes".
//!
//! **One instant.** Each shard's timestamp lies above all that it has given or served, and from then on whoever reads one of the
//! transaction's keys at or above it waits for the outcome (`shard::prepared`). So every read is wholly before or after it.
//!
//! **Nothing has changed at that instant.** A shard keeps others from the rows that it writes until it knows the outcome. Locks and reads in shards that
//! it does not write are promised up to a moment that is to come ([`ShardServer::confirm`]); no shard prepares above that.
//!
//! **The next snapshot sees it.** A shard that gave a lower timestamp is told the real one before the client is.
//!
//! **A share that meets a split** is prepared piece by piece, from its last keys to its first, each at no lower a timestamp than
//! the one before. Shares are asked for by their first keys, so that answer stands for all pieces. No merge puts two answers into
//! one: a shard with an open transaction is not taken in, and one that has keys of two shares refuses both.
//!
//! # Who waits
//! Only who wants its keys. While one shard is slow, the others commit other transactions as ever. Before a transaction is
//! older than the shards' patience its gateway says that it is still there ([`KEEP_ALIVE`]).
//!
//! [`ShardServer::confirm`]: crate::shard_server::ShardServer::confirm

use super::asking::{Asked, Shared, Target};
use super::commit::{Elsewhere, LATE_ATTEMPTS, final_error, locks_lost, unknown_outcome};
use super::locks::touch_of;
use super::search::Search;
use super::touched::Touches;
use crate::kv::{
    CommitRequest, Committed, Isolation, Key, Participants, Span, Staged, TxnId, Value,
};
use crate::read_set::successor;
use crate::shard_server::{Answer, ConfirmRequest, Failure, Fate, LeaseId, Refusal, ShardServer};
use futures::future::{Either, join_all, select};
use sharding::{Router, ShardId};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use types::{Error, Result, StoreId, Timestamp};

/// How often shards hear that a commit goes on that takes long in others. They take a gateway that is silent for a second for
/// lost.
const KEEP_ALIVE: Duration = Duration::from_millis(300);

/// Transactions that end within so long are forgotten together: each message would wake its store.
const FORGET_PAUSE: Duration = Duration::from_millis(50);

/// What a transaction writes in one shard.
struct Share {
    first: Key,
    last: Key,
    writes: Vec<(Key, Option<Value>)>,
    staged: Vec<Staged>,
    /// Where its locks in the shard are, if it has any.
    locked: Option<(StoreId, LeaseId)>,
}

/// A share that is in the logs of its shards.
struct Prepared {
    /// Of the shard that has its first key.
    answer: Committed,
    /// Of the timestamps that its pieces were given.
    lowest: Timestamp,
}

impl Shared {
    /// From here on it goes on to its end, whoever waits for it.
    pub(super) async fn commit_over_shards(
        self: &Arc<Self>,
        request: CommitRequest,
        touches: &Touches,
    ) -> Result<Committed> {
        let txn = request.txn;
        let writes_catalog = request.writes_catalog();
        let (shares, elsewhere) = {
            let router = self.router.load();
            shares(&router, request.writes, request.staged, touches)?
        };
        let reads_promised = !request.read_spans.is_empty();
        let reads = self.promise_reads(txn, request.read_at, request.isolation, request.read_spans);
        let locks = self.confirm(txn, &elsewhere);
        let (reads, locks) = futures::join!(reads, locks);
        let not_after = reads?.min(locks?);
        let spans: Arc<[(Key, Key)]> = shares
            .iter()
            .map(|share| (share.first.clone(), share.last.clone()))
            .collect();
        let participants = Participants {
            spans: Arc::clone(&spans),
            begun: self.node.now(),
        };
        let prepares = shares.into_iter().map(|share| {
            let request = CommitRequest {
                txn,
                read_at: request.read_at,
                read_spans: Vec::new(),
                isolation: request.isolation,
                writes: share.writes,
                staged: share.staged,
                not_after,
                reads_promised,
                participants: Some(participants.clone()),
            };
            self.prepare(request, share.locked, &elsewhere)
        });
        let prepared = {
            let prepares = pin!(join_all(prepares));
            let keep_alive = pin!(self.keep_alive(txn, &spans));
            match select(prepares, keep_alive).await {
                Either::Left((prepared, _)) => prepared,
                Either::Right((never, _)) => match never {},
            }
        };
        // A share without an answer may still arrive: its shard must remember that it is refused.
        let mut errors = prepared.iter().filter_map(|answer| answer.as_ref().err());
        let forget = errors.all(|it| it.state != types::SqlState::STATEMENT_COMPLETION_UNKNOWN);
        let outcome = self.outcome(txn, &spans, writes_catalog, prepared).await;
        let shared = Arc::clone(self);
        let decided = match &outcome {
            Ok(committed) => Some(Some(committed.at)),
            Err(error) if error.state == types::SqlState::STATEMENT_COMPLETION_UNKNOWN => None,
            Err(_) => Some(None),
        };
        if let Some(decided) = decided {
            let end = async move { shared.end(txn, &spans, decided, forget).await };
            self.env.spawn.spawn("decide", Box::pin(end));
        }
        outcome
    }

    /// What the shards' answers mean.
    async fn outcome(
        self: &Arc<Self>,
        txn: TxnId,
        spans: &Arc<[(Key, Key)]>,
        writes_catalog: bool,
        prepared: Vec<Result<Prepared>>,
    ) -> Result<Committed> {
        let mut committed = Committed {
            at: Timestamp::ZERO,
            catalog_before: Timestamp::ZERO,
        };
        // Where the catalog was written, and which commit did so before.
        let mut catalog = None;
        let mut unknown = None;
        let mut given = Vec::with_capacity(prepared.len());
        for answer in prepared {
            match answer {
                Ok(Prepared {
                    answer: one,
                    lowest,
                }) => {
                    given.push(lowest);
                    committed.at = committed.at.max(one.at);
                    if one.catalog_before > Timestamp::ZERO {
                        catalog = Some(one);
                    }
                }
                Err(error) if error.state == types::SqlState::STATEMENT_COMPLETION_UNKNOWN => {
                    unknown = Some(error);
                }
                Err(error) => return Err(error),
            }
        }
        if let Some(error) = unknown {
            // The shards know.
            committed.at = match self.settle(txn, spans).await {
                Ok(Some(at)) => at,
                Ok(None) => return Err(locks_lost("A shard did not answer in time.")),
                Err(_) => return Err(error),
            };
            given.clear();
            given.resize(spans.len(), Timestamp::ZERO);
            catalog = writes_catalog.then_some(Committed {
                at: Timestamp::ZERO,
                catalog_before: Timestamp::ZERO,
            });
        }
        let behind = spans.iter().zip(given).filter(|(_, at)| *at < committed.at);
        let told = behind.map(|(span, _)| self.advance(txn, span, committed.at));
        for told in join_all(told).await {
            // It is committed, but may not be visible to everybody yet.
            told.map_err(|error| unknown_outcome(error.message.clone()))?;
        }
        if let Some(one) = catalog {
            committed.catalog_before = match one.at == committed.at {
                true => one.catalog_before,
                // Others may have written it in between.
                false => committed.at.prev(),
            };
        }
        Ok(committed)
    }

    async fn advance(self: &Arc<Self>, txn: TxnId, span: &(Key, Key), at: Timestamp) -> Result<()> {
        let advance = |server: &dyn ShardServer, shard, here: &(Key, Key)| {
            server.advance(shard, txn, here, at)
        };
        self.tell_all(span, advance).await
    }

    /// Each shard by itself: the one that the commit waits for is slow to answer this, too.
    async fn keep_alive(
        self: &Arc<Self>,
        txn: TxnId,
        spans: &Arc<[(Key, Key)]>,
    ) -> std::convert::Infallible {
        self.env.clock.sleep(KEEP_ALIVE).await;
        let each = spans.iter().map(|span| async move {
            loop {
                // A shard that does not hear it may give the transaction up.
                let _ = self.advance(txn, span, Timestamp::ZERO).await;
                self.env.clock.sleep(KEEP_ALIVE).await;
            }
        });
        let _: Vec<std::convert::Infallible> = join_all(each).await;
        std::future::pending().await
    }

    /// One shard's share: where its locks are if it has any, else wherever the lease is. See the module for one that meets a split.
    async fn prepare(
        self: &Arc<Self>,
        mut request: CommitRequest,
        mut locked: Option<(StoreId, LeaseId)>,
        elsewhere: &Elsewhere,
    ) -> Result<Prepared> {
        let (mut search, mut lowest, mut late) = (Search::new(self.patience), Timestamp::MAX, 0);
        loop {
            let (first, last) = request.ends().expect("a share has keys");
            let asked = match locked {
                Some((store, _)) => Asked::new(store, &self.router.load().route(last)),
                None => self.find(&Target::At(last.clone()), &mut search).await?,
            };
            let (piece, rest) = match asked.shard.holds(first) {
                true => (request.copy(), None),
                false if self.is_finalized() => {
                    let mut rest = request.copy();
                    (rest.split_off(&asked.shard.start)?, Some(rest))
                }
                false => return Err(locks_lost("A shard was split.")),
            };
            let (server, lease) = (self.server(asked.store), locked.map(|(_, lease)| lease));
            match server
                .commit(asked.shard.id, self.store, piece, lease)
                .await
            {
                Ok(answer) => {
                    self.router.load().believe(asked.shard.id, asked.store);
                    lowest = lowest.min(answer.at);
                    let Some(rest) = rest else {
                        return Ok(Prepared { answer, lowest });
                    };
                    request = rest;
                    if let Some(participants) = &mut request.participants {
                        participants.begun = participants.begun.max(answer.at);
                    }
                }
                Err(failure) if self.learns_of_split(&failure, &asked) => {}
                // Reads cannot be promised again: their shards would take the other shares for another transaction's.
                Err(Failure::Refused(Refusal::Late))
                    if !request.reads_promised && late < LATE_ATTEMPTS && self.is_finalized() =>
                {
                    late += 1;
                    request.not_after = self.confirm(request.txn, elsewhere).await?;
                }
                Err(failure @ (Failure::Unreachable(true) | Failure::Refused(Refusal::Late))) => {
                    return Err(final_error(failure, asked.shard.id));
                }
                Err(failure) => match lease {
                    Some(lease) => {
                        let shard = asked.shard.id;
                        let to = self.follow_locks(request.txn, (shard, lease), &failure);
                        locked = Some(to.await.ok_or_else(|| final_error(failure, shard))?);
                    }
                    None => self.learn_from(failure, &asked, &mut search)?,
                },
            }
        }
    }

    /// Has all shards promise that what was read stays as it is, up to the timestamp that is returned.
    pub(super) async fn promise_reads(
        self: &Arc<Self>,
        txn: TxnId,
        read_at: Timestamp,
        isolation: Option<Isolation>,
        spans: Vec<Span>,
    ) -> Result<Timestamp> {
        let mut until = Timestamp::MAX;
        let mut left = spans;
        while !left.is_empty() {
            // By shard, as far as is known.
            let mut asked: Vec<(Key, Vec<Span>)> = Vec::new();
            {
                let router = self.router.load();
                for span in left.drain(..) {
                    for route in router.overlapping(&span.start, Some(&span.end)) {
                        let shard = route.shard;
                        let end = shard
                            .end
                            .clone()
                            .map_or(span.end.clone(), |end| end.min(span.end.clone()));
                        let part = Span {
                            start: shard.start.clone().max(span.start.clone()),
                            end,
                        };
                        match asked.last_mut() {
                            Some((first, parts)) if shard.holds(first) => parts.push(part),
                            _ => asked.push((part.start.clone(), vec![part])),
                        }
                    }
                }
            }
            let promises = asked.into_iter().map(|(first, read_spans)| {
                let request = ConfirmRequest {
                    txn,
                    locked_under: None,
                    read_at,
                    read_spans,
                    isolation,
                };
                self.promise(first, request)
            });
            for promised in join_all(promises).await {
                match promised? {
                    Ok(end) => until = until.min(end),
                    // The shard was split: its parts are asked.
                    Err(spans) => left.extend(spans),
                }
            }
        }
        Ok(until)
    }

    /// `Ok(Err)`: the spans are those of several shards.
    async fn promise(
        self: &Arc<Self>,
        first: Key,
        request: ConfirmRequest,
    ) -> Result<std::result::Result<Timestamp, Vec<Span>>> {
        let mut search = Search::new(self.patience);
        loop {
            let asked = self.find(&Target::At(first.clone()), &mut search).await?;
            let held = request.read_spans.iter().all(|span| {
                let end = asked.shard.end.as_ref();
                end.is_none_or(|end| span.end <= *end)
            });
            if !held {
                return Ok(Err(request.read_spans));
            }
            // The store must hear of the transaction's end, or its writers would wait until the promise has run out.
            self.note_asked(request.txn, touch_of(&asked));
            let server = self.server(asked.store);
            match server.confirm(asked.shard.id, request.clone()).await {
                Ok(until) => return Ok(Ok(until)),
                Err(failure) => self.learn_from(failure, &asked, &mut search)?,
            }
        }
    }

    /// What becomes of a transaction whose gateway does not say: see the module. It is the same for everybody who asks.
    pub(super) async fn settle(
        self: &Arc<Self>,
        txn: TxnId,
        spans: &[(Key, Key)],
    ) -> Result<Option<Timestamp>> {
        let inquiries = spans.iter().map(|(first, _)| {
            let key = first.clone();
            Arc::clone(self).ask(Target::At(first.clone()), None, move |server, asked| {
                server.inquire(asked.shard.id, txn, &key, true)
            })
        });
        let mut highest = Timestamp::ZERO;
        let mut aborted = false;
        for fate in join_all(inquiries).await {
            match fate? {
                // Some may have forgotten it since.
                Fate::Ended(Some(at)) => return Ok(Some(at)),
                Fate::Ended(None) => aborted = true,
                Fate::Prepared(at) => highest = highest.max(at),
                Fate::Unknown => {
                    return Err(Error::internal("a shard did not refuse a transaction"));
                }
            }
        }
        Ok(Some(highest).filter(|_| !aborted))
    }

    /// Tells all shards, until they have applied it.
    pub(super) async fn end(
        self: &Arc<Self>,
        txn: TxnId,
        spans: &[(Key, Key)],
        outcome: Option<Timestamp>,
        forget: bool,
    ) {
        let told = spans.iter().map(|span| self.tell(txn, span, outcome));
        let told: Vec<Result<()>> = join_all(told).await;
        if !forget || told.iter().any(Result::is_err) {
            // The shards that were not reached ask by themselves.
            return;
        }
        let mut ended = self.ended.lock();
        if ended.is_empty() {
            let forget = Arc::clone(self).forget_later();
            self.env.spawn.spawn("forget", Box::pin(forget));
        }
        ended.extend(spans.iter().map(|span| (txn, span.clone())));
    }

    async fn forget_later(self: Arc<Self>) {
        self.env.clock.sleep(FORGET_PAUSE).await;
        let ended = std::mem::take(&mut *self.ended.lock());
        let router = self.router.load();
        for (txn, (first, last)) in ended {
            for route in router.overlapping(&first, Some(&successor(&last))) {
                if let Some(holder) = route.holder {
                    self.server(holder).forget(route.shard.id, txn);
                }
            }
        }
    }

    async fn tell(
        self: &Arc<Self>,
        txn: TxnId,
        span: &(Key, Key),
        outcome: Option<Timestamp>,
    ) -> Result<()> {
        let decide = |server: &dyn ShardServer, shard, here: &(Key, Key)| {
            server.decide(shard, txn, here, outcome)
        };
        self.tell_all(span, decide).await
    }

    /// Tells the shard that holds the span, or all that it was split into.
    async fn tell_all(
        self: &Arc<Self>,
        (first, last): &(Key, Key),
        tell: impl Fn(&dyn ShardServer, ShardId, &(Key, Key)) -> Answer<()> + Send + Sync,
    ) -> Result<()> {
        let mut at = first.clone();
        let mut search = Search::new(self.patience);
        loop {
            let asked = self.find(&Target::At(at.clone()), &mut search).await?;
            let holds_all = asked.shard.holds(last);
            let here = (
                at.clone(),
                if holds_all { last.clone() } else { at.clone() },
            );
            let server = self.server(asked.store);
            let mut told = tell(&*server, asked.shard.id, &here).await;
            if told.is_ok() && !holds_all {
                // Refused if it was split once more: then the next shard begins earlier than is known here.
                let as_known = [(asked.shard.id, asked.shard.generation)];
                told = server.read_timestamp(&as_known).await.map(drop);
            }
            match told {
                Ok(()) => match asked.shard.end {
                    Some(end) if !holds_all => {
                        at = end;
                        search.learned();
                    }
                    _ => return Ok(()),
                },
                Err(failure) => self.learn_from(failure, &asked, &mut search)?,
            }
        }
    }
}

/// What is written in which shard, and the locks in others.
fn shares(
    router: &Router,
    writes: Vec<(Key, Option<Value>)>,
    staged: Vec<Staged>,
    touches: &Touches,
) -> Result<(Vec<Share>, Elsewhere)> {
    let mut shares: Vec<Share> = Vec::new();
    let mut shards = Vec::new();
    for share in staged {
        shards.push(router.route(&share.first).shard.clone());
        shares.push(Share {
            first: share.first.clone(),
            last: share.last.clone(),
            writes: Vec::new(),
            staged: vec![share],
            locked: None,
        });
    }
    for (key, value) in writes {
        let inside = shards
            .last()
            .is_some_and(|shard: &sharding::ShardDescriptor| shard.holds(&key));
        match shares.last_mut().filter(|_| inside) {
            Some(share) => {
                share.last = key.clone();
                share.writes.push((key, value));
            }
            None => {
                shards.push(router.route(&key).shard.clone());
                shares.push(Share {
                    first: key.clone(),
                    last: key.clone(),
                    writes: vec![(key, value)],
                    staged: Vec::new(),
                    locked: None,
                });
            }
        }
    }
    let mut elsewhere = Elsewhere::new();
    for (touch, lease) in super::commit::locks(router, touches) {
        match shards.iter().position(|shard| shard.id == touch.shard) {
            None => elsewhere.push((touch, lease)),
            Some(place) => {
                let (store, known) = *shares[place].locked.get_or_insert((touch.store, lease));
                if store != touch.store || !known.keeps_locks_of(lease) {
                    return Err(final_error(super::commit::lease_moved(), touch.shard));
                }
            }
        }
    }
    Ok((shares, elsewhere))
}

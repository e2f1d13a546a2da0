//! Another node's store, asked over the network.

use super::REQUEST_BYTES;
use super::long_scans::{SHORT_ROWS, UnderWay};
use super::wire::{
    Notice, Patience, Request, Response, decode_answer, encode_notice, encode_request,
};
use crate::history::{HistoryPage, HistoryRequest};
use crate::kv::{
    Changes, CommitRequest, Committed, Key, LockMode, ScanPage, ScanRequest, Span, TxnId, Value,
    WaitPolicy,
};
use crate::lock_table::{Queue, Waiting};
use crate::near::{Announcement, Closing, FollowRequest, NearRequest};
use crate::node_clock::NodeClock;
use crate::part::Part;
use crate::shard_server::{
    Answer, Claimed, ConfirmRequest, Failure, Fate, Granted, InheritRequest, LeaseId, LockedRows,
    OpenAnswer, OpenRequest, SentCommit, ShardServer,
};
use crate::two_phase::HoldRequest;
use crate::unlocks::SentUnlock;
use bytes::Bytes;
use futures::future::select;
use sharding::ShardId;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::Semaphore;
use types::env::{BoxFuture, CallError, Clock, Transport};
use types::{Error, MaybeReady, SqlState, StoreId, Timestamp};

/// Bytes of a release that may go ahead of other messages.
const AHEAD_BYTES: usize = 4 << 10;
/// Bytes of a release that is kept to be sent again: some thousand keys.
const REPEATED_BYTES: usize = 64 << 10;
/// How long a session waits for a release to arrive: more than any round trip takes.
const UNLOCK_PATIENCE: Duration = Duration::from_secs(1);
/// Reads of all sessions that are under way to one peer: half of the calls that a connection takes. More wait for their turn, so that
/// neither they nor locks and commits are turned away.
const READS_AT_ONCE: usize = 2048;

/// See the module. One per peer.
///
/// A question that the peer never saw fails with [`Failure::Unreachable`]`(false)`, one whose answer was lost
/// with `true`. Releases of locks, and the leaving of queues, are messages without answer: one that is lost is
/// made up for by the next [`ShardServer::roll_call`].
pub struct RemoteShards {
    link: Arc<Link>,
    clock: Arc<dyn Clock>,
    /// Numbers of lock requests and of releases, in the order in which they are made.
    calls: AtomicU64,
    long_scans: Arc<UnderWay>,
}

struct Link {
    transport: Arc<dyn Transport>,
    to: StoreId,
    node: Arc<NodeClock>,
    reads: Semaphore,
    /// The highest clock that an answer has shown.
    clock_passed: AtomicU64,
}

impl RemoteShards {
    /// `clock`: the one that deadlines are in.
    pub fn new(
        transport: Arc<dyn Transport>,
        to: StoreId,
        node: Arc<NodeClock>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        RemoteShards {
            link: Arc::new(Link {
                transport,
                to,
                node,
                reads: Semaphore::new(READS_AT_ONCE),
                clock_passed: AtomicU64::new(0),
            }),
            clock,
            calls: AtomicU64::new(1),
            long_scans: Arc::default(),
        }
    }

    /// `take`: the kind of response that answers this kind of request.
    fn ask<T: 'static>(&self, request: &Request, take: fn(Response) -> Option<T>) -> Answer<T> {
        self.ask_in_place(request, take, None)
    }

    /// The same for a request of which one statement makes many at a time. It takes no turn before it is awaited.
    fn read<T: 'static>(&self, request: Request, take: fn(Response) -> Option<T>) -> Answer<T> {
        let link = Arc::clone(&self.link);
        MaybeReady::pending(async move {
            // Awaiting a free turn would count towards the task's next pause.
            let _turn = match link.reads.try_acquire() {
                Ok(turn) => turn,
                Err(_) => link.reads.acquire().await.expect("it is never closed"),
            };
            let call = link.call(link.node.now(), &request)?;
            link.take(call.await?, take)
        })
    }

    fn ask_in_place<T: 'static>(
        &self,
        request: &Request,
        take: fn(Response) -> Option<T>,
        place: Option<Place>,
    ) -> Answer<T> {
        let call = match self.link.call(self.link.node.now(), request) {
            Ok(call) => call,
            Err(failure) => return MaybeReady::ready(Err(failure)),
        };
        let link = Arc::clone(&self.link);
        MaybeReady::pending(async move {
            // A call may fail while its connection stands, and its request waits on.
            let answer = call.await?;
            if let Some(place) = place {
                place.left();
            }
            link.take(answer, take)
        })
    }

    /// For a request that may wait.
    fn place(&self) -> Place {
        Place {
            link: Arc::clone(&self.link),
            call: self.next_call(),
            waiting: true,
        }
    }

    fn next_call(&self) -> u64 {
        self.calls.fetch_add(1, Ordering::Relaxed)
    }

    fn tell(&self, notice: &Notice) {
        let frame = encode_notice(notice);
        self.link.transport.send(self.link.to, frame);
    }

    /// Sends a release. `may_go_ahead`: of other messages, if it is short.
    fn release(&self, notice: &Notice, may_go_ahead: bool) -> Option<SentUnlock> {
        let notice = encode_notice(notice);
        let Link { transport, to, .. } = &*self.link;
        match may_go_ahead && notice.len() <= AHEAD_BYTES {
            true => transport.send_ahead(*to, notice.clone()),
            false => transport.send(*to, notice.clone()),
        }
        if notice.len() > REPEATED_BYTES {
            return None;
        }
        let (link, clock) = (Arc::clone(&self.link), Arc::clone(&self.clock));
        Some(Box::new(move || {
            Box::pin(async move {
                // Whatever the answer: a roll call makes up for a release that is lost.
                if let Ok(call) = link.call(link.node.now(), &Request::Repeat { notice }) {
                    select(call, clock.sleep(UNLOCK_PATIENCE)).await;
                }
            })
        }))
    }
}

impl Link {
    fn call(&self, now: Timestamp, request: &Request) -> Result<Call, Failure> {
        let frame = encode_request(now, request);
        if frame.len() > REQUEST_BYTES {
            return Err(Failure::Failed(too_large(frame.len())));
        }
        Ok(self.transport.call(self.to, frame))
    }

    fn take<T>(&self, answer: Bytes, take: fn(Response) -> Option<T>) -> Result<T, Failure> {
        let Some((stamp, outcome)) = decode_answer(answer) else {
            return Err(self.not_understood());
        };
        if !self.node.observe_call(stamp.now) {
            return Err(Failure::Unreachable(true));
        }
        self.node.catalog_changes_at(stamp.catalog_changed);
        self.clock_passed.fetch_max(stamp.now.0, Ordering::Relaxed);
        take(outcome?).ok_or_else(|| self.not_understood())
    }

    /// What was asked may be done all the same.
    fn not_understood(&self) -> Failure {
        tracing::warn!(store = %self.to, "a store's answer is not one to what it was asked");
        Failure::Unreachable(true)
    }
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Self {
        Failure::Unreachable(match error {
            CallError::Unsent(_) => false,
            CallError::Broken(_) => true,
        })
    }
}

/// An answer on its way.
type Call = BoxFuture<Result<Bytes, CallError>>;

fn done(response: Response) -> Option<()> {
    match response {
        Response::Done => Some(()),
        _ => None,
    }
}

fn timestamp(response: Response) -> Option<Timestamp> {
    match response {
        Response::Timestamp(at) => Some(at),
        _ => None,
    }
}

fn fate(response: Response) -> Option<Fate> {
    match response {
        Response::Fate(fate) => Some(fate),
        _ => None,
    }
}

fn committed(response: Response) -> Option<Committed> {
    match response {
        Response::Committed(committed) => Some(committed),
        _ => None,
    }
}

fn too_large(bytes: usize) -> Error {
    Error::new(
        SqlState::PROGRAM_LIMIT_EXCEEDED,
        "the request is too large to be sent to another node",
    )
    .detail(format!(
        "It has {bytes} bytes, the limit is {REQUEST_BYTES} bytes."
    ))
    .hint("Connect to the node that holds the shard's lease.")
}

/// A place in a lock's queue at the other end, left when dropped before there was an answer.
struct Place {
    link: Arc<Link>,
    call: u64,
    waiting: bool,
}

impl Place {
    fn left(mut self) {
        self.waiting = false;
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        if self.waiting {
            let notice = encode_notice(&Notice::Leave { call: self.call });
            self.link.transport.send(self.link.to, notice);
        }
    }
}

impl ShardServer for RemoteShards {
    fn read_timestamp(&self, shards: &[(ShardId, u64)]) -> Answer<Timestamp> {
        let request = Request::ReadTimestamp {
            shards: shards.to_vec(),
        };
        self.ask(&request, timestamp)
    }

    fn clock_passed(&self) -> Timestamp {
        Timestamp(self.link.clock_passed.load(Ordering::Relaxed))
    }

    fn near_timestamp(&self, shard: ShardId, request: NearRequest) -> Answer<Timestamp> {
        self.ask(&Request::NearTimestamp { shard, request }, timestamp)
    }

    fn follow(&self, shard: ShardId, _from: StoreId, request: FollowRequest) -> Answer<Closing> {
        let request = Request::Follow { shard, request };
        self.ask(&request, |response| match response {
            Response::Closing(closing) => Some(closing),
            _ => None,
        })
    }

    fn announce(&self, announcement: Announcement) -> Answer<()> {
        self.ask(&Request::Announce(announcement), done)
    }

    fn sequenced(&self, name: u64, at: Timestamp) {
        self.tell(&Notice::Sequenced { name, at });
    }

    fn get(&self, shard: ShardId, key: &[u8], at: Timestamp) -> Answer<Option<(Value, Timestamp)>> {
        let key = Key::copy_from_slice(key);
        self.read(Request::Get { shard, key, at }, |response| match response {
            Response::Version(version) => Some(version),
            _ => None,
        })
    }

    fn newest_version(&self, shard: ShardId, key: &[u8]) -> Answer<Option<Timestamp>> {
        let key = Key::copy_from_slice(key);
        let request = Request::NewestVersion { shard, key };
        self.ask(&request, |response| match response {
            Response::Newest(at) => Some(at),
            _ => None,
        })
    }

    fn is_unwritten(&self, shard: ShardId, span: &Span) -> Answer<bool> {
        let span = span.clone();
        self.ask(
            &Request::IsUnwritten { shard, span },
            |response| match response {
                Response::Flag(flag) => Some(flag),
                _ => None,
            },
        )
    }

    fn is_unchanged(
        &self,
        shard: ShardId,
        span: &Span,
        after: Timestamp,
        upto: Timestamp,
    ) -> Answer<bool> {
        let span = span.clone();
        let request = Request::IsUnchanged {
            shard,
            span,
            after,
            upto,
        };
        self.ask(&request, |response| match response {
            Response::Flag(flag) => Some(flag),
            _ => None,
        })
    }

    fn ask_changes(
        &self,
        shard: ShardId,
        span: &Span,
        after: Timestamp,
        upto: Timestamp,
    ) -> Answer<Changes> {
        let span = span.clone();
        let request = Request::Changes {
            shard,
            span,
            after,
            upto,
        };
        self.ask(&request, |response| match response {
            Response::Changes(changes) => Some(changes),
            _ => None,
        })
    }

    fn history(&self, shard: ShardId, request: HistoryRequest) -> Answer<HistoryPage> {
        let request = Request::History { shard, request };
        self.ask(&request, |response| match response {
            Response::History(page) => Some(page),
            _ => None,
        })
    }

    fn scan(&self, shard: ShardId, request: ScanRequest) -> Answer<ScanPage> {
        let counted = (request.limit > SHORT_ROWS).then(|| self.long_scans.begin(&self.clock));
        let request = Request::Scan { shard, request };
        let answer = self.read(request, |response| match response {
            Response::Page(page) => Some(page),
            _ => None,
        });
        match counted {
            Some(counted) => answer.map(|page| page.inspect(|_| counted.answered())),
            None => answer,
        }
    }

    fn scans_under_way(&self) -> usize {
        self.long_scans.count()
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
        let place = self.place();
        let request = Request::Lock {
            call: place.call,
            shard,
            txn,
            key: Key::copy_from_slice(key),
            mode,
            patience: Patience::of(policy, self.clock.monotonic_nanos()),
        };
        self.ask_in_place(&request, granted, Some(place))
    }

    fn lock_fresh(
        &self,
        shard: ShardId,
        _gateway: StoreId,
        txn: TxnId,
        keys: &Arc<[Key]>,
    ) -> Answer<Granted> {
        let keys = Arc::clone(keys);
        let call = self.next_call();
        self.ask(
            &Request::LockFresh {
                call,
                shard,
                txn,
                keys,
            },
            granted,
        )
    }

    fn open(&self, request: &OpenRequest, policy: WaitPolicy) -> Option<Answer<OpenAnswer>> {
        let place = self.place();
        let request = Request::Open {
            call: place.call,
            request: request.clone(),
            patience: Patience::of(policy, self.clock.monotonic_nanos()),
        };
        let take = |response| match response {
            Response::Opened(answer) => Some(answer),
            _ => None,
        };
        Some(self.ask_in_place(&request, take, Some(place)))
    }

    fn lock_rows(
        &self,
        shard: ShardId,
        txn: TxnId,
        keys: Vec<Key>,
        mode: LockMode,
    ) -> Option<Answer<LockedRows>> {
        let place = self.place();
        let request = Request::LockRows {
            call: place.call,
            shard,
            txn,
            keys,
            mode,
        };
        let take = |response| match response {
            Response::LockedRows(locked) => Some(locked),
            _ => None,
        };
        Some(self.ask_in_place(&request, take, Some(place)))
    }

    fn waits(&self, of: &[TxnId]) -> Answer<Vec<Queue>> {
        self.ask(&Request::Waits { of: of.to_vec() }, queues)
    }

    fn let_pass(&self, waits: &[Waiting]) -> Answer<Vec<Queue>> {
        let waits = waits.to_vec();
        self.ask(&Request::LetPass { waits }, queues)
    }

    fn unlock(&self, shard: ShardId, txn: TxnId, keys: &[Key]) -> Option<SentUnlock> {
        let notice = Notice::Unlock {
            call: self.next_call(),
            shard,
            txn,
            keys: keys.to_vec(),
        };
        // If the next request for one of the keys overtakes it, that key stays locked as it was.
        self.release(&notice, true)
    }

    fn weaken(&self, txn: TxnId, keys: &[Key], mode: LockMode) -> Option<SentUnlock> {
        let notice = Notice::Weaken {
            call: self.next_call(),
            txn,
            keys: keys.to_vec(),
            mode,
        };
        self.release(&notice, false)
    }

    fn unlock_all(&self, txn: TxnId) -> Option<SentUnlock> {
        let now = self.link.node.now();
        let call = self.next_call();
        self.release(&Notice::UnlockAll { call, txn, now }, false)
    }

    fn confirm(&self, shard: ShardId, request: ConfirmRequest) -> Answer<Timestamp> {
        self.ask(&Request::Confirm { shard, request }, timestamp)
    }

    fn inherit(&self, shard: ShardId, request: InheritRequest) -> Answer<Timestamp> {
        let call = self.next_call();
        self.ask(
            &Request::Inherit {
                call,
                shard,
                request,
            },
            timestamp,
        )
    }

    fn claim(&self, shard: ShardId, _gateway: StoreId, live: &[TxnId]) -> Answer<Option<Claimed>> {
        let (call, live) = (self.next_call(), live.to_vec());
        self.ask(
            &Request::Claim { call, shard, live },
            |response| match response {
                Response::Claimed(claimed) => Some(claimed),
                _ => None,
            },
        )
    }

    fn remind(&self, shard: ShardId) {
        self.tell(&Notice::Remind { shard });
    }

    fn advance(&self, shard: ShardId, txn: TxnId, span: &(Key, Key), at: Timestamp) -> Answer<()> {
        let request = Request::Advance {
            shard,
            txn,
            span: span.clone(),
            at,
        };
        self.ask(&request, done)
    }

    fn decide(
        &self,
        shard: ShardId,
        txn: TxnId,
        span: &(Key, Key),
        outcome: Option<Timestamp>,
    ) -> Answer<()> {
        let request = Request::Decide {
            shard,
            txn,
            span: span.clone(),
            outcome,
        };
        self.ask(&request, done)
    }

    fn inquire(&self, shard: ShardId, txn: TxnId, key: &Key, refuse: bool) -> Answer<Fate> {
        let request = Request::Inquire {
            shard,
            txn,
            key: key.clone(),
            refuse,
        };
        self.ask(&request, fate)
    }

    fn recall(&self, shard: ShardId, commit: &SentCommit) -> Answer<Fate> {
        let commit = commit.clone();
        self.ask(&Request::Recall { shard, commit }, fate)
    }

    fn forget(&self, shard: ShardId, txn: TxnId) {
        self.tell(&Notice::Forget { shard, txn });
    }

    fn roll_call(&self, begun: Timestamp, live: &[TxnId]) -> Answer<()> {
        let live = live.to_vec();
        let call = self.link.call(begun, &Request::RollCall { live });
        let link = Arc::clone(&self.link);
        MaybeReady::pending(async move { link.take(call?.await?, done) })
    }

    fn commit(
        &self,
        shard: ShardId,
        _gateway: StoreId,
        request: CommitRequest,
        locked_under: Option<LeaseId>,
    ) -> Answer<Committed> {
        let request = Request::Commit {
            shard,
            request,
            locked_under,
        };
        self.ask(&request, committed)
    }

    fn hold(&self, request: HoldRequest) -> Answer<Vec<(Key, Key)>> {
        self.ask(&Request::Hold(request), |response| match response {
            Response::Holds(ends) => Some(ends),
            _ => None,
        })
    }

    fn stage(&self, shard: ShardId, txn: TxnId, number: u64, part: Part) -> Answer<()> {
        self.ask(
            &Request::Stage {
                shard,
                txn,
                number,
                part,
            },
            done,
        )
    }
}

fn granted(response: Response) -> Option<Granted> {
    match response {
        Response::Granted(granted) => Some(granted),
        _ => None,
    }
}

fn queues(response: Response) -> Option<Vec<Queue>> {
    match response {
        Response::Waits(queues) => Some(queues),
        _ => None,
    }
}

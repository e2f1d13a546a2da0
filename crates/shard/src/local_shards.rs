//! The shards whose lease is on this store, as gateways see them.
//!
//! Reads run on the caller's task, straight on the engine: no queue, no hop. Locks are taken in the
//! `LockManager`. A commit is validated, sequenced and queued in one step,
//! and answered by the store's loop. A large one goes into the log part by part before that: `large`.

/// Ready with what failed, or the value.
macro_rules! ready {
    ($result:expr) => {
        match $result {
            Ok(value) => value,
            Err(failure) => return MaybeReady::ready(Err(failure)),
        }
    };
}

mod committing;
mod cursor;
mod deciding;
mod history;
mod holding;
mod large;
mod locking;
mod nearby;
mod reading;
mod snapshots;
mod split_locks;

pub use nearby::Peers;

use crate::lock_manager::LockManager;
use crate::read_leases;
use crate::replica::{Body, Frozen, Lull, Replica, Request, lease_moved};
use crate::replicas::Replicas;
use committing::{COMMIT_PATIENCE, check_keys};
use futures::future::select;
use sharding::{ShardDescriptor, ShardId};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use storage::{Engine, mvcc};
use txn::SentUnlock;
use txn::history::{HistoryPage, HistoryRequest};
use txn::kv::{
    Changes, CommitRequest, Committed, Key, LockMode, RowCursor, ScanPage, ScanRequest, Span,
    TxnId, Value, Visitor, WaitPolicy,
};
use txn::near::{Announcement, Closing, FollowRequest, NearRequest};
use txn::node_clock::NodeClock;
use txn::shard_server::{
    Answer, Claimed, ConfirmRequest, Failure, Fate, Granted, InheritRequest, LeaseId, Refusal,
    SentCommit, ShardServer,
};
use txn::two_phase::HoldRequest;
use txn::{Queue, Waiting};
use types::env::Clock;
use types::{Error, MaybeReady, Result, SqlState, StoreId, Timestamp};

/// Neighbours that a refusal names at most. A map that lacks more is to be read anew.
const NEIGHBOURS: usize = 64;

/// How often is looked whether a lease that is over goes on: ten times within the round trip of a late heartbeat.
const LATE_PAUSE: Duration = Duration::from_millis(10);

/// See the module.
#[derive(Clone)]
pub struct LocalShards {
    pub engine: Arc<dyn Engine>,
    pub store: StoreId,
    /// The store whose sessions ask through this copy, for the shards' load.
    pub gateway: StoreId,
    pub replicas: Arc<Replicas>,
    pub locks: Arc<LockManager>,
    pub clock: Arc<dyn Clock>,
    pub time: Arc<NodeClock>,
    /// Reads below it are refused: their history may be gone.
    pub gc_threshold: Arc<AtomicU64>,
    /// The highest threshold of any sweep of this store, also before it was started last.
    pub swept: Arc<AtomicU64>,
    /// How long history is kept at least.
    pub gc_ttl: Duration,
    pub read_leases: read_leases::Options,
    pub peers: Arc<Peers>,
    /// A known bug, to prove that the simulator finds it: a lock that stands now is said to stand for ever.
    pub skip_promises: bool,
    /// Another one: announcements are acknowledged and forgotten.
    pub skip_announcements: bool,
}

impl LocalShards {
    pub fn readable(&self, at: Timestamp) -> Result<()> {
        let threshold = Timestamp(self.gc_threshold.load(Ordering::Relaxed));
        if at < threshold {
            return Err(
                Error::new(SqlState::SNAPSHOT_TOO_OLD, "snapshot too old").detail(format!(
                    "The snapshot is of {at}; history is kept since {threshold}."
                )),
            );
        }
        Ok(())
    }

    /// Whether the snapshot can be one that a clock has given. To serve another would move the clocks of the whole
    /// cluster up to it, and from the end of time on nothing can be committed.
    fn may_serve(&self, at: Timestamp) -> Result<()> {
        self.readable(at)?;
        let most = self
            .time
            .peek()
            .plus_millis(self.replicas.shared.offset_millis);
        match at <= most {
            true => Ok(()),
            false => Err(Error::internal(format!(
                "a snapshot of {at}, which is to come"
            ))),
        }
    }

    /// Moves all commits to come above `at`, where that is possible, and says up to where, at most `at`, no
    /// commit is in flight in any shard.
    pub fn settle(&self, at: Timestamp) -> Timestamp {
        let replicas = self.replicas.all();
        let settled = replicas.iter().map(|replica| replica.settle(at));
        settled.fold(at, Timestamp::min)
    }

    /// This store's replica. A refusal names the shard that has taken it in, if that is known here.
    pub fn replica(&self, shard: ShardId) -> std::result::Result<Arc<Replica>, Failure> {
        self.replicas.get(shard).ok_or_else(|| {
            Failure::Refused(match self.replicas.heir(shard) {
                Some(heir) => Refusal::Mismatch {
                    newer: vec![(*heir.descriptor()).clone()],
                },
                None => Refusal::NotLeaseHolder { hint: None },
            })
        })
    }

    /// The replica, if its lease reaches to `at`, or nothing will be committed up to there. What it then answers as of
    /// `at` stays true for ever.
    fn holder(&self, shard: ShardId, at: Timestamp) -> std::result::Result<Arc<Replica>, Failure> {
        let replica = self.replica(shard)?;
        match answers(&replica, at) {
            true => Ok(replica),
            false => Err(replica.not_holder()),
        }
    }

    /// Whether the lease holds now: to be asked after the answer was made.
    fn holds_now(&self, replica: &Replica) -> std::result::Result<(), Failure> {
        let end = replica.lease_end();
        if end == Timestamp::MAX || self.time.peek_for_lease() <= end {
            return Ok(());
        }
        Err(replica.not_holder())
    }

    /// To be asked after what was read as of `at`, from `key` on: all of it is of one table.
    fn not_cleared(&self, key: &[u8], at: Timestamp) -> std::result::Result<(), Failure> {
        let cleared = &self.replicas.shared.cleared;
        cleared.check(key, at).map_err(Failure::from)
    }

    fn if_held<T>(
        &self,
        replica: &Replica,
        held: bool,
        found: T,
    ) -> std::result::Result<T, Failure> {
        match held {
            true => Ok(found),
            false => Err(self.mismatch(replica)),
        }
    }

    fn check_key(&self, replica: &Replica, key: &[u8]) -> std::result::Result<(), Failure> {
        self.if_held(replica, replica.holds_key(key), ())
    }

    /// The replica does not hold what was asked for: what it does hold, and who holds what follows.
    fn mismatch(&self, replica: &Replica) -> Failure {
        let mut newer = vec![(*replica.descriptor()).clone()];
        newer.extend(self.replicas.to_the_right(&newer[0], NEIGHBOURS));
        Failure::Refused(Refusal::Mismatch { newer })
    }

    fn is_late(&self, replica: &Replica) -> bool {
        let now = self.time.peek();
        now > replica.lease_end() && (replica.lease_may_go_on(now) || replica.has_lapsed(now))
    }

    /// Returns once the lease holds again, or will not.
    async fn until_lease_goes_on(self, replica: Arc<Replica>) {
        while self.is_late(&replica) {
            self.clock.sleep(LATE_PAUSE).await;
        }
    }

    /// Whether the locks of `txn` under this lease stand.
    fn stands(
        &self,
        replica: &Replica,
        txn: TxnId,
        lease: LeaseId,
    ) -> std::result::Result<bool, Failure> {
        let held = replica.lease();
        let stands = held.is_some_and(|held| held.keeps_locks_of(lease));
        let locked = stands && !self.locks.has_lost_locks(txn);
        self.holds_now(replica)?;
        Ok(locked)
    }

    /// Splits a shard whose lease is here before `at`. Returns once the split is applied.
    pub async fn split(
        &self,
        shard: ShardId,
        at: Key,
        right: ShardId,
    ) -> std::result::Result<(), Failure> {
        let replica = self.replica(shard)?;
        // A commit that is on its way with writes on both sides would take more rounds, and a large one would fail.
        let holders = Replica::lock_holders;
        let _lull = Lull::begin(Arc::clone(&replica), holders, &*self.clock, Lull::BRIEF).await;
        let begun = replica.begin_split(at, right, || self.time.now());
        let applied = begun.map_err(|failure| match failure {
            // Whoever asks here for a key of another shard has to learn of that one.
            Failure::Refused(Refusal::Mismatch { .. }) => self.mismatch(&replica),
            failure => failure,
        })?;
        let applied = applied.await.unwrap_or_else(|_| Err(lease_moved()));
        applied.map_err(Failure::from)
    }

    /// Freezes a shard whose lease is here, for a neighbour of this generation to take it in. Returns once that is applied.
    pub async fn freeze(
        &self,
        shard: ShardId,
        generation: u64,
    ) -> std::result::Result<Frozen, Failure> {
        let replica = self.replica(shard)?;
        replica.apply_outcomes(&*self.clock).await;
        let now = self.clock.monotonic_nanos();
        let applied = replica.begin_freeze(generation, now)?;
        let applied = applied.await.unwrap_or_else(|_| Err(lease_moved()));
        applied.map_err(Failure::from)
    }

    /// Has a shard whose lease is here take in a neighbour that was frozen for it. Returns what it is then.
    pub async fn absorb(
        &self,
        shard: ShardId,
        generation: u64,
        frozen: &Frozen,
    ) -> std::result::Result<ShardDescriptor, Failure> {
        let replica = self.replica(shard)?;
        replica.apply_outcomes(&*self.clock).await;
        let applied = replica.begin_absorb(generation, frozen)?;
        let applied = applied.await.unwrap_or_else(|_| Err(lease_moved()));
        applied.map_err(Failure::from)?;
        Ok((*replica.descriptor()).clone())
    }
}

/// Whether this replica can say what is there as of `at`. Asked again after the answer was made: a copy that goes
/// takes its rows along.
fn answers(replica: &Replica, at: Timestamp) -> bool {
    at <= replica.lease_end() || at <= replica.closed_at()
}

impl ShardServer for LocalShards {
    fn for_gateway(&self, gateway: StoreId) -> Option<Arc<dyn ShardServer>> {
        Some(Arc::new(LocalShards {
            gateway,
            ..self.clone()
        }))
    }

    fn read_timestamp(&self, shards: &[(ShardId, u64)]) -> Answer<Timestamp> {
        MaybeReady::ready(self.new_snapshot(shards))
    }

    fn reads_here(&self, shard: ShardId) -> bool {
        let replica = self.replicas.get(shard);
        replica.is_some_and(|replica| replica.has_read_lease(self.time.peek_for_lease()))
    }

    fn closed_at(&self, shard: ShardId) -> Timestamp {
        let replica = self.replicas.get(shard);
        replica.map_or(Timestamp::ZERO, |replica| replica.closed_at())
    }

    fn asked_by(&self, gateway: StoreId, shards: &[(ShardId, u64)]) {
        for (shard, _) in shards {
            if let Some(replica) = self.replicas.get(*shard) {
                replica.asked_by(gateway, &self.read_leases, || self.time.now());
            }
        }
    }

    fn check_kept(&self, at: Timestamp) -> Result<()> {
        let now = self.time.peek();
        if at.millis() > now.millis() {
            return Err(Error::new(
                SqlState::INVALID_PARAMETER_VALUE,
                "cannot read as of a time in the future",
            ));
        }
        let kept = u64::try_from(self.gc_ttl.as_millis()).unwrap_or(u64::MAX);
        if at.millis() < now.millis().saturating_sub(kept) {
            return Err(Error::new(SqlState::SNAPSHOT_TOO_OLD, "snapshot too old")
                .detail(format!("History is kept for {} seconds.", kept / 1000))
                .hint("Read as of a later time, or start the nodes with a longer --gc-ttl."));
        }
        Ok(())
    }

    fn near_timestamp(&self, shard: ShardId, request: NearRequest) -> Answer<Timestamp> {
        self.answer_nearby(ready!(self.replica(shard)), request)
    }

    fn follow(&self, shard: ShardId, follower: StoreId, request: FollowRequest) -> Answer<Closing> {
        let replica = ready!(self.replica(shard));
        let closing = ready!(replica.close_for(follower, &request));
        let shared = &self.replicas.shared;
        // Over regions little is put off, and replicas ask all the time.
        if !shared.is_spread.load(Ordering::Relaxed) {
            if replica.has_prepared() {
                shared.store_loop.hurry();
            }
            shared.store_loop.hurry_follower(shard, follower);
        }
        MaybeReady::ready(Ok(closing))
    }

    fn catch_up(&self, shard: ShardId, at: Timestamp) -> Answer<()> {
        self.start_catching_up(ready!(self.replica(shard)), at)
    }

    fn announce(&self, announcement: Announcement) -> Answer<()> {
        if self.skip_announcements {
            return MaybeReady::ready(Ok(()));
        }
        let mut announced = self.replicas.shared.announced.lock();
        MaybeReady::ready(match announced.add(announcement, self.time.peek()) {
            true => Ok(()),
            false => Err(holder_is_unknown()),
        })
    }

    fn sequenced(&self, name: u64, at: Timestamp) {
        self.replicas.shared.announced.lock().sequenced(name, at);
    }

    fn get(&self, shard: ShardId, key: &[u8], at: Timestamp) -> Answer<Option<(Value, Timestamp)>> {
        self.read_version(shard, key, at)
    }

    fn newest_version(&self, shard: ShardId, key: &[u8]) -> Answer<Option<Timestamp>> {
        self.read_newest_timestamp(shard, key)
    }

    fn is_unwritten(&self, shard: ShardId, Span { start, end }: &Span) -> Answer<bool> {
        let replica = ready!(self.replica(shard));
        let snapshot = replica.snapshot(&*self.engine, start, end, Timestamp::MAX);
        let is_written = mvcc::span_changed_since(&*snapshot, start, end, Timestamp::ZERO);
        let is_written = ready!(self.replicas.checked(&replica, is_written));
        ready!(self.holds_now(&replica));
        MaybeReady::ready(Ok(!is_written && replica.holds_span(start, end)))
    }

    fn scan(&self, shard: ShardId, request: ScanRequest) -> Answer<ScanPage> {
        self.read_page(shard, request)
    }

    fn cursor(&self, shard: ShardId, at: Timestamp) -> Option<Box<dyn RowCursor + '_>> {
        Some(Box::new(cursor::Cursor::open(self, shard, at)?))
    }

    fn visit(
        &self,
        shard: ShardId,
        request: &ScanRequest,
        show: &mut Visitor<'_>,
    ) -> Option<std::result::Result<Option<Key>, Failure>> {
        self.show_rows(shard, request, show)
    }

    fn history(&self, shard: ShardId, request: HistoryRequest) -> Answer<HistoryPage> {
        self.read_history(shard, request)
    }

    fn ask_changes(
        &self,
        shard: ShardId,
        span: &Span,
        after: Timestamp,
        upto: Timestamp,
    ) -> Answer<Changes> {
        let replica = ready!(self.replica(shard));
        MaybeReady::ready(match self.changes(shard, span, after, upto) {
            Changes::Unknown if upto > replica.lease_end() => Err(replica.not_holder()),
            changes => self.check_key(&replica, &span.start).map(|()| changes),
        })
    }

    fn changes(&self, shard: ShardId, span: &Span, after: Timestamp, upto: Timestamp) -> Changes {
        match self
            .replicas
            .get(shard)
            .filter(|_| self.may_serve(upto).is_ok())
        {
            Some(replica) => {
                let changes = match upto <= replica.lease_end() {
                    true => replica.changes(span, after, upto),
                    false => replica.changes_by_read_lease(after, upto),
                };
                match replica.holds_span(&span.start, &span.end) {
                    true => changes,
                    false => Changes::Unknown,
                }
            }
            None => Changes::Unknown,
        }
    }

    fn lock(
        &self,
        shard: ShardId,
        gateway: StoreId,
        txn: TxnId,
        key: &[u8],
        mode: LockMode,
        policy: WaitPolicy,
    ) -> Answer<Granted> {
        self.lock_key(ready!(self.replica(shard)), gateway, txn, key, mode, policy)
    }

    fn lock_fresh(
        &self,
        shard: ShardId,
        _gateway: StoreId,
        txn: TxnId,
        keys: &Arc<[Key]>,
    ) -> Answer<Granted> {
        let replica = ready!(self.replica(shard));
        MaybeReady::ready(self.lock_batch(&replica, txn, keys))
    }

    fn claim(&self, shard: ShardId, gateway: StoreId, live: &[TxnId]) -> Answer<Option<Claimed>> {
        MaybeReady::ready(ready!(self.replica(shard)).claim(gateway, live))
    }

    fn waits(&self, of: &[TxnId]) -> Answer<Vec<Queue>> {
        MaybeReady::ready(Ok(self.locks.waits(of)))
    }

    fn listed_locks(&self, with_held: bool) -> Vec<txn::ListedLock> {
        self.locks.listed(with_held)
    }

    fn long_waits(&self) -> Vec<Queue> {
        self.locks.long_waits()
    }

    fn let_pass(&self, waits: &[Waiting]) -> Answer<Vec<Queue>> {
        let of: Vec<TxnId> = waits.iter().map(|it| it.txn).collect();
        // A ticket alone may be another store's.
        let here = self.locks.waits(&of).into_iter().flat_map(|it| it.waiting);
        for waiting in here.filter(|it| waits.contains(it)) {
            self.locks.let_pass(waiting.ticket);
        }
        self.waits(&of)
    }

    fn end_wait(&self, wait: &Waiting, error: Error) {
        self.locks.end_wait(wait.ticket, error);
    }

    fn unlock(&self, _shard: ShardId, txn: TxnId, keys: &[Key]) -> Option<SentUnlock> {
        self.locks.unlock(txn, keys);
        None
    }

    fn weaken(&self, txn: TxnId, keys: &[Key], mode: LockMode) -> Option<SentUnlock> {
        self.locks.weaken(txn, keys, mode);
        None
    }

    fn unlock_all(&self, txn: TxnId) -> Option<SentUnlock> {
        self.replicas.shared.release([txn]);
        None
    }

    fn descriptor(&self, shard: ShardId) -> Option<ShardDescriptor> {
        let replica = self.replicas.get(shard)?;
        Some((*replica.descriptor()).clone())
    }

    fn leader(&self, shard: ShardId) -> Option<StoreId> {
        self.replicas.get(shard)?.leader()
    }

    fn holds_lease(&self, likely: ShardId, key: &[u8]) -> bool {
        let replica = self.replicas.get(likely).filter(|it| it.holds_key(key));
        let replica = replica.or_else(|| self.replicas.holding(key, key));
        replica.is_some_and(|replica| replica.lease().is_some())
    }

    fn confirm(&self, shard: ShardId, request: ConfirmRequest) -> Answer<Timestamp> {
        let replica = ready!(self.replica(shard));
        if let Some(begun) = replica.await_lease() {
            let (shards, timeout) = (self.clone(), self.clock.sleep(COMMIT_PATIENCE));
            return MaybeReady::pending(async move {
                // Whatever came first.
                select(begun, timeout).await;
                shards.promise(replica, request).await
            });
        }
        if self.is_late(&replica) {
            let shards = self.clone();
            return MaybeReady::pending(async move {
                shards
                    .clone()
                    .until_lease_goes_on(Arc::clone(&replica))
                    .await;
                shards.promise(replica, request).await
            });
        }
        self.promise(replica, request)
    }

    fn inherit(&self, shard: ShardId, request: InheritRequest) -> Answer<Timestamp> {
        if !self.locks.inherit(request.pool, &request.heirs) {
            let replica = ready!(self.replica(shard));
            return MaybeReady::ready(Err(replica.lacks_lease(request.locked_under)));
        }
        let request = ConfirmRequest {
            txn: request.pool,
            locked_under: Some(request.locked_under),
            ..ConfirmRequest::default()
        };
        self.confirm(shard, request)
    }

    fn stage(&self, shard: ShardId, txn: TxnId, number: u64, part: txn::Part) -> Answer<()> {
        self.stage_at(shard, txn, number, part)
    }

    fn hold(&self, request: HoldRequest) -> Answer<Vec<(Key, Key)>> {
        MaybeReady::pending(self.clone().make_holds(request))
    }

    fn commit(
        &self,
        shard: ShardId,
        gateway: StoreId,
        request: CommitRequest,
        locked_under: Option<LeaseId>,
    ) -> Answer<Committed> {
        let txn = request.txn;
        let replica = ready!(self.replica(shard));
        replica.load.commits(gateway, &request.writes);
        // The locks of a gateway that was given up are released; its commit may arrive all the same.
        if let Some(lease) = locked_under
            && gateway != self.store
            && self.locks.has_lost_locks(txn)
        {
            return MaybeReady::ready(Err(replica.lacks_lease(lease)));
        }
        let submitted = check_keys(request.writes.iter().map(|(key, _)| &key[..])).and_then(|()| {
            let request = Request {
                txn,
                read_at: request.read_at,
                read_spans: request.read_spans,
                isolation: request.isolation,
                body: request
                    .staged
                    .into_iter()
                    .next()
                    .map_or(Body::Whole(request.writes), Body::Staged),
                not_after: request.not_after,
                reads_promised: request.reads_promised,
                participants: request.participants,
                receipts: None,
            };
            self.submit_to_heir(shard, request, locked_under)
        });
        self.outcome(shard, txn, locked_under, submitted)
    }

    fn advance(
        &self,
        shard: ShardId,
        txn: TxnId,
        (first, last): &(Key, Key),
        at: Timestamp,
    ) -> Answer<()> {
        let replica = ready!(self.replica(shard));
        let now = self.clock.monotonic_nanos();
        ready!(replica.advance(txn, at, now));
        let held = replica.holds_key(first) && replica.holds_key(last);
        MaybeReady::ready(self.if_held(&replica, held, ()))
    }

    fn decide(
        &self,
        shard: ShardId,
        txn: TxnId,
        span: &(Key, Key),
        outcome: Option<Timestamp>,
    ) -> Answer<()> {
        self.decide_at(shard, txn, span.clone(), outcome)
    }

    fn inquire(&self, shard: ShardId, txn: TxnId, key: &Key, refuse: bool) -> Answer<Fate> {
        self.inquire_at(shard, txn, key.clone(), refuse)
    }

    fn recall(&self, shard: ShardId, commit: &SentCommit) -> Answer<Fate> {
        let replica = ready!(self.replica(shard));
        // Before and after: the lease that answers must be the present one of this key.
        let holds = || {
            self.holds_now(&replica)
                .and(self.check_key(&replica, &commit.key))
        };
        ready!(holds());
        let fate = ready!(replica.recall(commit));
        MaybeReady::ready(holds().map(|()| fate))
    }

    fn forget(&self, shard: ShardId, txn: TxnId) {
        if let Some(replica) = self.replicas.get(shard) {
            replica.forget(txn);
        }
    }
}

/// Whoever asked has to look for the lease holder.
pub(super) fn holder_is_unknown() -> Failure {
    Failure::Refused(Refusal::NotLeaseHolder { hint: None })
}

//! What a store answers for the shards whose leases it holds.
//!
//! [`ShardServer`] is implemented twice: by the store itself, where most answers are ready at once, and over
//! the network for every other store. The gateway ([`crate::kv::Shards`]) picks the one to ask and follows what
//! a [`Refusal`] teaches.

use crate::history::{HistoryPage, HistoryRequest};
use crate::kv::{
    Changes, CommitRequest, Committed, Isolation, Key, LockMode, Opened, RowCursor, ScanPage,
    ScanRequest, Span, TxnId, Value, Version, Visitor, WaitPolicy,
};
use crate::lock_table::{Queue, Waiting};
use crate::near::{Announcement, Closing, FollowRequest, NearRequest};
use crate::part::Part;
use crate::two_phase::HoldRequest;
use crate::unlocks::SentUnlock;
use sharding::{ShardDescriptor, ShardId};
use std::sync::Arc;
use std::time::Duration;
use types::{Error, MaybeReady, StoreId, Timestamp};

/// How long a promise lasts ([`ShardServer::confirm`]). Locks of a gateway that is out of reach stay for twice that; a commit
/// that takes longer to get to its shard asks again.
pub const PROMISE: Duration = Duration::from_millis(500);

/// A lease: the term in which its holder leads the shard's group, and how often that leader had to confirm
/// it after its support was interrupted. Locks live in the holder's memory, so they are worth nothing under the lease of
/// another term, unless they were carried there and claimed ([`ShardServer::claim`]).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LeaseId {
    /// In whose group the leader of this term was elected: the shard's own, or that of the one that it was split off from in
    /// this very term. Shards become one, and terms of two groups say nothing about each other.
    pub group: ShardId,
    pub term: u64,
    pub confirmed: u64,
}

impl LeaseId {
    /// Whether locks of `earlier` stand under this lease. Nobody else has held one in between: who had been elected
    /// would have led a later term, in which a majority would not have confirmed this one.
    pub fn keeps_locks_of(self, earlier: LeaseId) -> bool {
        (self.group, self.term) == (earlier.group, earlier.term)
    }
}

/// Why a store does not answer for a shard. Nothing was done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// Somebody else holds the lease, `hint` perhaps, or nobody right now.
    NotLeaseHolder { hint: Option<StoreId> },
    /// The commit would be above what other shards have promised: they have to be asked again.
    Late,
    /// The asked keys are not those of the shard: these descriptors are newer than what the asker knows.
    Mismatch { newer: Vec<ShardDescriptor> },
}

#[derive(Clone, Debug, PartialEq)]
pub enum Failure {
    Refused(Refusal),
    /// The store that was asked is out of reach. `true`: it may have carried out what was asked.
    Unreachable(bool),
    Failed(Error),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Failure::Failed(error)
    }
}

pub type Answer<T> = MaybeReady<Result<T, Failure>>;

/// A lock request's outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Granted {
    /// `false` only under [`WaitPolicy::SkipLocked`].
    pub granted: bool,
    /// Under which lease.
    pub lease: LeaseId,
}

/// What a statement begins with, in this order: see [`crate::kv::Opening`]. Each key comes with its shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenRequest {
    pub txn: TxnId,
    pub tables: Vec<(ShardId, Key)>,
    /// Of which shards a snapshot is wanted: as for [`ShardServer::read_timestamp`].
    pub snapshot: Option<Vec<(ShardId, u64)>>,
    pub point: Option<(ShardId, Key, Option<LockMode>)>,
}

/// What came of it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OpenAnswer {
    /// Under which leases the tables were locked, then the point, if it was.
    pub leases: Vec<LeaseId>,
    pub opened: Opened,
}

/// What a transaction has in a shard that it does not write, or not yet: see [`ShardServer::confirm`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConfirmRequest {
    pub txn: TxnId,
    /// The lease under which its locks were granted, if it has any.
    pub locked_under: Option<LeaseId>,
    /// As in [`CommitRequest`].
    pub read_at: Timestamp,
    pub read_spans: Vec<Span>,
    pub isolation: Option<Isolation>,
}

/// Transactions are to hold under their own names what a pool holds for them: see [`ShardServer::inherit`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InheritRequest {
    pub pool: TxnId,
    pub locked_under: LeaseId,
    pub heirs: Vec<Heir>,
}

/// Transactions whose locks of the lease `from` stand under `to`: see [`ShardServer::claim`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claimed {
    pub from: LeaseId,
    pub to: LeaseId,
    pub transactions: Vec<TxnId>,
}

/// A member of a pool, and its keys.
pub type Heir = (TxnId, Vec<Key>);

/// A commit of one shard whose answer was lost: see [`ShardServer::recall`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SentCommit {
    pub txn: TxnId,
    /// One that it writes.
    pub key: Key,
    pub locked_under: LeaseId,
    /// The gateway's clock before it was sent: its timestamp is above.
    pub sent: Timestamp,
}

/// What a shard knows of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// What it writes here is in the log. It commits there or above.
    Prepared(Timestamp),
    /// `None`: it is aborted.
    Ended(Option<Timestamp>),
    /// Nothing, or not any more.
    Unknown,
}

/// What came of [`ShardServer::lock_rows`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LockedRows {
    /// Under which they were locked; `None`: none was.
    pub lease: Option<LeaseId>,
    /// Of the first keys.
    pub rows: Vec<Version>,
}

/// See the module. Every call names the shard; `gateway` is the store whose session asks, so that its locks
/// can be released when that store is lost.
pub trait ShardServer: Send + Sync {
    /// The same shards, counting their reads as the load of another store's gateway. `None`: they count none.
    fn for_gateway(&self, _gateway: StoreId) -> Option<Arc<dyn ShardServer>> {
        None
    }

    /// A timestamp whose snapshot of these shards holds every commit acknowledged before this call. Each
    /// shard comes with the generation in which the asker knows it: if the shard has changed since, the
    /// answer is [`Refusal::Mismatch`], because a part of its keys may be another's now, whose commits
    /// nobody would ask for.
    fn read_timestamp(&self, shards: &[(ShardId, u64)]) -> Answer<Timestamp>;

    /// The store gives no timestamp at or below this one any more, as far as its answers have shown.
    fn clock_passed(&self) -> Timestamp {
        Timestamp::MAX
    }

    /// Whether this store answers now for the shard, though its lease is elsewhere, as of a timestamp that it gives
    /// (a read lease). Others know by their calls only.
    fn reads_here(&self, _shard: ShardId) -> bool {
        false
    }

    /// Up to where this store answers for the shard, whoever holds its lease.
    fn closed_at(&self, _shard: ShardId) -> Timestamp {
        Timestamp::ZERO
    }

    /// Sessions of another store have asked here for a snapshot of these shards.
    fn asked_by(&self, _gateway: StoreId, _shards: &[(ShardId, u64)]) {}

    /// [`crate::kv::Shards::check_kept`], if the store is this node's.
    fn check_kept(&self, _at: Timestamp) -> types::Result<()> {
        Ok(())
    }

    /// Asked of a replica without the lease. It follows its lease holder for a while from now on.
    fn near_timestamp(&self, _shard: ShardId, _request: NearRequest) -> Answer<Timestamp> {
        not_here()
    }

    /// Asked of this node's replica without the lease: ends when `at` is closed there, or that is given up. It goes on if it is dropped.
    fn catch_up(&self, _shard: ShardId, _at: Timestamp) -> Answer<()> {
        not_here()
    }

    /// Asked of the lease holder by such a replica.
    fn follow(&self, _shard: ShardId, _from: StoreId, _request: FollowRequest) -> Answer<Closing> {
        not_here()
    }

    /// Once it is answered, the store serves the keys only as of closed timestamps, and the asker's clock is above all that it has
    /// served.
    fn announce(&self, _announcement: Announcement) -> Answer<()> {
        not_here()
    }

    /// The commit of an announcement has been given this timestamp.
    fn sequenced(&self, _name: u64, _at: Timestamp) {}

    fn get(&self, shard: ShardId, key: &[u8], at: Timestamp) -> Answer<Option<(Value, Timestamp)>>;

    fn newest_version(&self, shard: ShardId, key: &[u8]) -> Answer<Option<Timestamp>>;

    /// See [`crate::kv::Shards::is_unwritten`].
    fn is_unwritten(&self, _shard: ShardId, _span: &Span) -> Answer<bool> {
        MaybeReady::ready(Ok(false))
    }

    /// [`ShardServer::changes`] as a call. A store that does not know them because the lease is elsewhere refuses.
    fn ask_changes(
        &self,
        shard: ShardId,
        span: &Span,
        after: Timestamp,
        upto: Timestamp,
    ) -> Answer<Changes> {
        MaybeReady::ready(Ok(self.changes(shard, span, after, upto)))
    }

    /// Whether [`ShardServer::changes`] knows that there are none.
    fn is_unchanged(
        &self,
        shard: ShardId,
        span: &Span,
        after: Timestamp,
        upto: Timestamp,
    ) -> Answer<bool> {
        MaybeReady::ready(Ok(self.changes(shard, span, after, upto).are_none()))
    }

    /// The span lies within the shard.
    fn scan(&self, shard: ShardId, request: ScanRequest) -> Answer<ScanPage>;

    /// See [`crate::kv::Shards::visit`]; the span lies within the shard. `None`, and every refusal: nothing
    /// was shown.
    fn visit(
        &self,
        _shard: ShardId,
        _request: &ScanRequest,
        _show: &mut Visitor<'_>,
    ) -> Option<Result<Option<Key>, Failure>> {
        None
    }

    /// See [`crate::kv::Shards::cursor`].
    fn cursor(&self, _shard: ShardId, _at: Timestamp) -> Option<Box<dyn RowCursor + '_>> {
        None
    }

    /// See [`crate::kv::Shards::changes`]; the span lies within the shard. Unknown unless this store holds
    /// the lease, and has held it for all commits of that time.
    fn changes(
        &self,
        _shard: ShardId,
        _span: &Span,
        _after: Timestamp,
        _upto: Timestamp,
    ) -> Changes {
        Changes::Unknown
    }

    /// See [`crate::kv::Shards::history`]; the spans lie within the shard.
    fn history(&self, _shard: ShardId, _request: HistoryRequest) -> Answer<HistoryPage> {
        let error = types::Error::internal("this store keeps no history");
        MaybeReady::ready(Err(Failure::Failed(error)))
    }

    /// Dropping a pending future leaves the queue.
    fn lock(
        &self,
        shard: ShardId,
        gateway: StoreId,
        txn: TxnId,
        key: &[u8],
        mode: LockMode,
        policy: WaitPolicy,
    ) -> Answer<Granted>;

    fn lock_fresh(
        &self,
        shard: ShardId,
        gateway: StoreId,
        txn: TxnId,
        keys: &Arc<[Key]>,
    ) -> Answer<Granted>;

    /// All of it in one exchange. A failure does not mean that nothing was locked. `None`: this store is no
    /// farther away for that; take the steps one by one.
    fn open(&self, _request: &OpenRequest, _policy: WaitPolicy) -> Option<Answer<OpenAnswer>> {
        None
    }

    /// See [`crate::kv::Shards::lock_rows`]. `None`: this store is no farther away for that; lock them one by one.
    fn lock_rows(
        &self,
        _shard: ShardId,
        _txn: TxnId,
        _keys: Vec<Key>,
        _mode: LockMode,
    ) -> Option<Answer<LockedRows>> {
        None
    }

    /// Whom the sessions of these transactions wait for at this store.
    fn waits(&self, of: &[TxnId]) -> Answer<Vec<Queue>>;

    /// Grants out of turn those of these waits that are at this store, unless a holder is in their way. Answers as [`ShardServer::waits`] does afterwards.
    fn let_pass(&self, waits: &[Waiting]) -> Answer<Vec<Queue>>;

    /// Long scans that this node has asked the store for and that are not answered yet, if it is another one and near.
    fn scans_under_way(&self) -> usize {
        0
    }

    /// [`crate::LockTable::listed`], if the store is this node's.
    fn listed_locks(&self, _with_held: bool) -> Vec<crate::ListedLock> {
        Vec::new()
    }

    /// All waits at this store that were there at the last call already. Others know by [`ShardServer::waits`] only.
    fn long_waits(&self) -> Vec<Queue> {
        Vec::new()
    }

    /// Ends a wait of [`ShardServer::long_waits`], if it lasts still.
    fn end_wait(&self, _wait: &Waiting, _error: Error) {}

    /// This and the other releases give `None` if there is nothing to wait for, as at this node's own store.
    fn unlock(&self, shard: ShardId, txn: TxnId, keys: &[Key]) -> Option<SentUnlock>;

    /// See [`crate::kv::Shards::weaken`].
    fn weaken(&self, _txn: TxnId, _keys: &[Key], _mode: LockMode) -> Option<SentUnlock> {
        None
    }

    /// All locks of `txn` in all shards of this store.
    fn unlock_all(&self, txn: TxnId) -> Option<SentUnlock>;

    /// Promises that up to the answer's timestamp no other transaction commits that takes one of the locks of this one in the
    /// shard, or writes what it has read there. 40001 if one has already. The promise ends with the transaction's locks.
    fn confirm(&self, shard: ShardId, request: ConfirmRequest) -> Answer<Timestamp>;

    /// Makes the heirs holders beside the pool, whoever waits for the keys, and confirms the pool's locks as
    /// [`ShardServer::confirm`] does. It may be repeated.
    fn inherit(&self, _shard: ShardId, _request: InheritRequest) -> Answer<Timestamp> {
        not_here()
    }

    /// `live`, ascending, are all transactions of the gateway that have asked the shard for locks. They keep those that came with its
    /// lease; those of the gateway's other transactions are released. `None`: none came. It may be repeated.
    fn claim(
        &self,
        _shard: ShardId,
        _gateway: StoreId,
        _live: &[TxnId],
    ) -> Answer<Option<Claimed>> {
        MaybeReady::ready(Ok(None))
    }

    /// Tells another node that its gateway has locks to claim at this one.
    fn remind(&self, _shard: ShardId) {}

    /// What this store's own replica of the shard says who has one. Others know by their calls only.
    fn descriptor(&self, _shard: ShardId) -> Option<ShardDescriptor> {
        None
    }

    /// Who leads the shard, as far as this store's own replica knows. Others know by their calls only.
    fn leader(&self, _shard: ShardId) -> Option<StoreId> {
        None
    }

    /// [`crate::kv::Shards::holds_lease`], if the store is this node's. `likely`: the shard that is believed to hold the key.
    fn holds_lease(&self, _likely: ShardId, _key: &[u8]) -> bool {
        false
    }

    /// These are all transactions of the gateway that may hold locks at this store. Those that are not among
    /// them, and were there at the roll call before already, have ended: their releases were lost on the
    /// way. Nothing is lost between a store and its own sessions. `begun`: the gateway's clock before it made the list.
    fn roll_call(&self, _begun: Timestamp, _live: &[TxnId]) -> Answer<()> {
        MaybeReady::ready(Ok(()))
    }

    /// Puts a part of a large transaction into the shard's log, under a number that no other part of it has. Answered once
    /// that is applied; it may be repeated. Unless the transaction is prepared, its parts go when its locks do.
    fn stage(&self, shard: ShardId, txn: TxnId, number: u64, part: Part) -> Answer<()>;

    /// [`crate::kv::Shards::hold`] for the locks at this store. Answered once all holds are applied.
    fn hold(&self, _request: HoldRequest) -> Answer<Vec<(Key, Key)>> {
        not_here()
    }

    /// `locked_under`: the lease that all locks of this transaction in the shard were granted under, if it has
    /// any. In another term they are gone, and the answer is 40001.
    ///
    /// Once the outcome is known (no refusal: then nothing was done), the store releases all locks of the
    /// transaction in all its shards, whether or not anybody waits for the answer still.
    fn commit(
        &self,
        shard: ShardId,
        gateway: StoreId,
        request: CommitRequest,
        locked_under: Option<LeaseId>,
    ) -> Answer<Committed>;

    /// A transaction that is prepared here commits at `at`, higher than this shard gave: whoever asks for a snapshot from now on
    /// sees it. ZERO: its gateway is still there, and has not heard from all shards yet.
    /// `span` as for [`ShardServer::decide`].
    fn advance(&self, shard: ShardId, txn: TxnId, span: &(Key, Key), at: Timestamp) -> Answer<()>;

    /// What becomes of a transaction over several shards: it commits at this timestamp, or (`None`) is aborted. Answered once
    /// that is applied. `span`: one of [`crate::kv::Participants::spans`]; if the shard does not hold all of it, the answer is
    /// [`Refusal::Mismatch`], and the others have to be told, too.
    ///
    /// For the name of a hold, it is released.
    fn decide(
        &self,
        shard: ShardId,
        txn: TxnId,
        span: &(Key, Key),
        outcome: Option<Timestamp>,
    ) -> Answer<()>;

    /// How a transaction over several shards stands in the one that holds `key`. `refuse`: if it is unknown, it is aborted from
    /// now on. A shard that held the key once may have another share of the transaction, so it must hold it now.
    fn inquire(&self, shard: ShardId, txn: TxnId, key: &Key, refuse: bool) -> Answer<Fate>;

    /// What became of a commit of one shard. [`Fate::Unknown`]: it may be made yet, or the shard does not remember so far back.
    fn recall(&self, _shard: ShardId, _commit: &SentCommit) -> Answer<Fate> {
        MaybeReady::ready(Ok(Fate::Unknown))
    }

    /// All shards have applied the outcome: nobody will ask for it any more.
    fn forget(&self, shard: ShardId, txn: TxnId);
}

fn not_here<T>() -> Answer<T> {
    let refusal = Refusal::NotLeaseHolder { hint: None };
    MaybeReady::ready(Err(Failure::Refused(refusal)))
}

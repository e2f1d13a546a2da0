//! The seam between transactions (at the gateway) and shards (at their lease holders).
//!
//! [`Shards`] is all a transaction coordinator can ask for. A shard's lease holder may be this
//! process, where most answers are ready at once, or another one. Every call therefore names its keys
//! and returns a [`MaybeReady`]. Several gateways may stand over the same shards.

use crate::history::{HistoryPage, HistoryRequest};
use crate::layout::Layout;
use crate::overlay::Overlay;
use crate::two_phase::HoldRequest;
use bytes::Bytes;
use sharding::ShardId;
use std::sync::Arc;
use std::time::Duration;
use types::{MaybeReady, Result, StoreId, Timestamp, key};

pub type Key = Bytes;
pub type Value = Bytes;
/// `None` deletes.
pub type Write = (Key, Option<Value>);

/// A half-open span of keys: `start <= key < end`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Span {
    pub start: Key,
    pub end: Key,
}

impl Span {
    /// Of this key alone.
    pub fn of_key(key: &[u8]) -> Span {
        let end: Key = [key, b"\0"].concat().into();
        Span {
            start: end.slice(..key.len()),
            end,
        }
    }

    pub fn holds_span(&self, other: &Span) -> bool {
        self.start <= other.start && other.end <= self.end
    }
}

/// Whose commits a snapshot must hold: see [`Shards::read_timestamp`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadScope<'a> {
    /// Everybody's: the snapshot may be read anywhere.
    All,
    /// Those that wrote into these spans, or into the catalog. No span: the catalog alone.
    Spans(&'a [Span]),
}

impl ReadScope<'_> {
    /// All keys that the system keeps for itself, not only the catalog's.
    pub fn system() -> ReadScope<'static> {
        static END: [u8; 4] = key::FIRST_USER_TABLE_ID.to_be_bytes();
        static SYSTEM: [Span; 1] = [Span {
            start: Key::new(),
            end: Key::from_static(&END),
        }];
        ReadScope::Spans(&SYSTEM)
    }
}

/// Is shown a row's key and value: see [`Shards::visit`].
pub type Visitor<'v> = dyn FnMut(&[u8], &[u8]) -> Result<()> + 'v;

/// Reads rows of one shard at one timestamp from this node's memory, without copies; keys near each other are the cheapest. It
/// never waits and never fails: what it does not know is to be read by [`Shards::get`] or [`Shards::scan`].
pub trait RowCursor {
    /// Whether the key lies in its shard.
    fn holds(&self, key: &[u8]) -> bool;

    /// The key's value, if it has one. `None`: not known.
    fn get(&mut self, key: &[u8]) -> Option<Option<&[u8]>>;

    /// Shows keys and values from the beginning of a span, or backwards from its end. Returns what is still to be read: nothing
    /// once `show` has said `false`.
    fn visit(
        &mut self,
        span: Span,
        reverse: bool,
        show: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Option<Span>;
}

/// What was written into a span in some time: see [`Shards::changes`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Changes {
    /// These keys, in the order of their commits.
    Keys(Vec<(Timestamp, Key)>),
    /// The shards do not remember that far back.
    Unknown,
}

impl Changes {
    pub fn are_none(&self) -> bool {
        matches!(self, Changes::Keys(keys) if keys.is_empty())
    }
}

/// Where the first keys of a span are: see [`Shards::locate`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location {
    /// The end of the span, or that of its first shard.
    pub end: Key,
    /// The node that holds the lease; `None`: this one, or it is not known.
    pub holder: Option<StoreId>,
    /// This node can read the keys by itself: it holds the lease or a read lease.
    pub is_near: bool,
}

/// A transaction's name, unique in the cluster for as long as its locks or records can live.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TxnId(pub u128);

impl TxnId {
    /// Above the bits of a gateway's counter, which it does not reach in the life of a machine.
    const RELATIVE_SHIFT: u32 = 44;
    const RELATIVE_BITS: u128 = (Self::MAX_RELATIVE as u128) << Self::RELATIVE_SHIFT;
    /// The last of the names that belong together.
    pub(crate) const MAX_RELATIVE: u32 = (1 << 20) - 1;

    /// The end of a gateway's counter, which no transaction has.
    const POOL_BITS: u64 = (1 << Self::RELATIVE_SHIFT) - 1;

    /// A name under which a gateway holds locks for several transactions (`gateway/pools.rs`).
    pub fn of_pool(random: u64) -> TxnId {
        TxnId(u128::from(random) << 64 | u128::from(Self::POOL_BITS))
    }

    pub fn is_pool(self) -> bool {
        self.0 as u64 == Self::POOL_BITS
    }

    /// Another name of the same session: see [`crate::AdvisoryLocks`]. 0 is the one that they are made of.
    pub fn relative(self, number: u32) -> TxnId {
        TxnId(self.0 & !Self::RELATIVE_BITS | u128::from(number) << Self::RELATIVE_SHIFT)
    }

    /// The `xmin` of its rows, unless it has an id before it writes (decisions 41 and 67). A gateway counts from a random place in
    /// each of its lives. The numbers are from 3 up, as in PostgreSQL, and fit a signed integer.
    pub fn number(self) -> u32 {
        /// How many there are: a prime, so that steps of any size come by all of them.
        const CYCLE: u64 = (1 << 31) - 19;
        /// Between two names of a session: more than a gateway counts, and far from a multiple of the cycle.
        const RELATIVE_STEP: u64 = (1 << 41) + 1_327_217_885;
        const FIRST: u64 = 3;
        let (life, own) = ((self.0 >> 64) as u64, self.0 as u64);
        let counted = self.session().0 as u64 + (own >> Self::RELATIVE_SHIFT) * RELATIVE_STEP;
        let place = life % CYCLE + counted;
        (FIRST + place % CYCLE) as u32
    }

    /// What all names of a session have in common.
    pub fn session(self) -> TxnId {
        self.relative(0)
    }

    /// Whether both names belong to one session, as the same name does.
    pub fn is_relative_of(self, other: TxnId) -> bool {
        (self.0 ^ other.0) & !Self::RELATIVE_BITS == 0
    }
}

impl std::fmt::Display for TxnId {
    /// Sixteen hexadecimal digits, enough to tell two live transactions apart in a message.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:016x}", (self.0 >> 64) as u64 ^ self.0 as u64)
    }
}

/// PostgreSQL's three levels. READ UNCOMMITTED is READ COMMITTED, as there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Isolation {
    #[default]
    ReadCommitted,
    /// Snapshot isolation.
    RepeatableRead,
    Serializable,
}

/// Whether a commit at the level `writer` fails the validation of a transaction at the level `reader` that has read its keys. As in
/// PostgreSQL, SERIALIZABLE transactions are put in order only among themselves (decision 96). `None` stands for any level.
pub fn counts_against(writer: Option<Isolation>, reader: Option<Isolation>) -> bool {
    reader != Some(Isolation::Serializable) || writer.is_none_or(|it| it == Isolation::Serializable)
}

/// PostgreSQL's row lock strengths, between two for unique keys: which modes exclude which is
/// [`LockMode::conflicts_with`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LockMode {
    /// To learn whether the key is taken. Waits only for those who may be about to change that.
    Probe,
    KeyShare,
    Share,
    NoKeyUpdate,
    Update,
    /// To make the key come or go: insertion, deletion, another value of the key.
    Exclusive,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitPolicy {
    /// Queue until granted, deadlock (40P01), or the deadline (55P03 for `lock_timeout`).
    Wait { deadline_nanos: Option<u64> },
    /// 55P03 at once.
    NoWait,
    /// `Ok(false)` at once.
    SkipLocked,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ScanRequest {
    pub span: Span,
    pub at: Timestamp,
    pub reverse: bool,
    /// Most rows in the page.
    pub limit: usize,
    /// Most bytes of keys and values in the page; one row is always returned.
    pub limit_bytes: usize,
}

#[derive(Clone, Debug, Default)]
pub struct ScanPage {
    /// Key, value, and the timestamp at which the version was committed.
    pub rows: Vec<(Key, Value, Timestamp)>,
    /// Where to go on (as `start`, or as `end` when reversed); `None` at the span's end.
    pub resume: Option<Key>,
}

/// What a transaction writes in one shard, and everything that the shard needs to commit it.
#[derive(Debug)]
pub struct CommitRequest {
    pub txn: TxnId,
    /// Snapshot of the reads, for validation under SERIALIZABLE.
    pub read_at: Timestamp,
    /// Spans read, when SERIALIZABLE: refused with 40001 if another transaction has committed a
    /// write into one of them after `read_at`, and [`counts_against`] this one.
    pub read_spans: Vec<Span>,
    /// `None` while nodes of release 0.1 may run, which neither send nor read it.
    pub isolation: Option<Isolation>,
    /// Sorted, one entry per key; `None` deletes.
    pub writes: Vec<(Key, Option<Value>)>,
    /// In place of `writes`: what was staged in each shard, in the order of keys. A shard is told of its own only.
    pub staged: Vec<Staged>,
    /// What other shards have promised ends there: the commit must not be above it.
    pub not_after: Timestamp,
    /// What it has read is promised, too: it must not wait for whoever is promised what it writes.
    pub reads_promised: bool,
    /// `None`: it writes no other shard, and is committed in one step. Else it is prepared, and waits for the others.
    pub participants: Option<Participants>,
}

/// The writes of a large transaction in one shard, which has them in its log: see [`Shards::stage`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Staged {
    pub first: Key,
    pub last: Key,
    /// How many parts they are.
    pub parts: u64,
    /// Stays at the gateway.
    pub layout: Layout,
}

impl Staged {
    pub fn may_write_catalog(&self) -> bool {
        !key::is_user_key(&self.first)
    }
}

/// All shards that a transaction writes, as each of them is told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Participants {
    /// The first and the last key that it writes in each.
    pub spans: Arc<[(Key, Key)]>,
    /// By the gateway's clock, when the commit began. Shards that can, give this timestamp: then all give the same.
    pub begun: Timestamp,
}

impl CommitRequest {
    /// For another attempt. Keys and values share their memory.
    pub(crate) fn copy(&self) -> Self {
        CommitRequest {
            txn: self.txn,
            read_at: self.read_at,
            read_spans: self.read_spans.clone(),
            isolation: self.isolation,
            writes: self.writes.clone(),
            staged: self.staged.clone(),
            not_after: self.not_after,
            reads_promised: self.reads_promised,
            participants: self.participants.clone(),
        }
    }

    /// Of one shard's share with keys on both sides of `border`: takes away the writes from there on.
    pub(crate) fn split_off(&mut self, border: &Key) -> Result<Self> {
        let mut behind = self.copy();
        let before = self.writes.partition_point(|(key, _)| key < border);
        behind.writes = self.writes.split_off(before);
        let staged = self.staged.iter_mut().map(|it| it.split_off(border));
        behind.staged = staged.collect::<Result<_>>()?;
        Ok(behind)
    }

    /// See [`writes_catalog`].
    pub fn writes_catalog(&self) -> bool {
        writes_catalog(&self.writes) || self.staged.iter().any(Staged::may_write_catalog)
    }

    /// The first and the last key that it writes.
    pub fn ends(&self) -> Option<(&Key, &Key)> {
        match self.staged.first().zip(self.staged.last()) {
            Some((first, last)) => Some((&first.first, &last.last)),
            None => Some((&self.writes.first()?.0, &self.writes.last()?.0)),
        }
    }
}

/// Whether any of these writes, sorted by key, is into the catalog's span ([`types::key::CATALOG_TABLE_ID`]).
pub fn writes_catalog(writes: &[(Key, Option<Value>)]) -> bool {
    let start = key::table_prefix(key::CATALOG_TABLE_ID);
    let first = writes.partition_point(|(key, _)| key[..] < start[..]);
    writes
        .get(first)
        .is_some_and(|(key, _)| key::is_catalog_key(key))
}

/// What a commit's answer says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Committed {
    pub at: Timestamp,
    /// The newest commit before this one that wrote the catalog, or a timestamp between the two.
    /// ZERO: this one did not write it, or nobody did before. Whoever holds the catalog as of
    /// `catalog_before`, and adds what this commit wrote, holds it as of `at`.
    pub catalog_before: Timestamp,
}

/// A row that a statement reads, known before the statement runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Point<'a> {
    pub key: &'a [u8],
    /// `None`: it is read at the statement's snapshot.
    pub lock: Option<LockMode>,
    /// A further condition may rule it out, so its lock is taken only if it is free.
    pub has_condition: bool,
}

impl<'a> Point<'a> {
    /// One that the statement wants whatever its values are.
    pub fn new(key: &'a [u8], lock: Option<LockMode>) -> Self {
        Point {
            key,
            lock,
            has_condition: false,
        }
    }
}

/// What a statement begins with, in this order: see [`Shards::open`].
#[derive(Clone, Copy, Debug)]
pub struct Opening<'a> {
    pub txn: TxnId,
    /// Keys that are locked in [`LockMode::KeyShare`]: those of tables.
    pub tables: &'a [&'a [u8]],
    /// Of what a snapshot is taken, if one is.
    pub scope: Option<ReadScope<'a>>,
    /// Needs a lock where there is no scope.
    pub point: Option<Point<'a>>,
    /// How all of its locks are waited for. [`WaitPolicy::SkipLocked`]: the point's.
    pub policy: WaitPolicy,
}

/// A row: locked, as it is now; else as its statement's snapshot has it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Version {
    pub value: Option<Value>,
    /// When it was committed. Of a locked row that was deleted: when that was.
    pub at: Option<Timestamp>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Opened {
    /// The snapshot; zero if none was wanted.
    pub at: Timestamp,
    /// `None`: there was no point, or it was skipped because another transaction holds it: under
    /// [`WaitPolicy::SkipLocked`], with [`Point::has_condition`], or if the snapshot has no such row.
    pub point: Option<Version>,
}

/// The shards as a coordinator sees them.
pub trait Shards: Send + Sync + 'static {
    /// A timestamp whose snapshot holds every commit that was acknowledged before this call and wrote
    /// into the scope.
    fn read_timestamp(&self, scope: ReadScope<'_>) -> MaybeReady<Result<Timestamp>>;

    /// Commits that begin after this get timestamps above `at`, also in shards that were not read at it.
    fn fix_snapshot(&self, _at: Timestamp) -> MaybeReady<()> {
        MaybeReady::ready(())
    }

    /// A timestamp of a moment ago, and `at_least` at least, as of which the nearest replicas of the scope answer without
    /// their lease holders, if they have one. Afterwards [`Shards::catalog_changed`] tells of all definitions up to there.
    fn closed_timestamp(
        &self,
        scope: ReadScope<'_>,
        at_least: Timestamp,
    ) -> MaybeReady<Result<Timestamp>> {
        let newest = self.read_timestamp(scope);
        newest.map(move |at| Ok(at?.max(at_least)))
    }

    /// An error if a snapshot at this moment is in the future (22023), or older than the history that all stores keep (72000).
    fn check_kept(&self, _at: Timestamp) -> Result<()> {
        Ok(())
    }

    /// Whether the table with these keys is global: read in the gateway's region, at the cost of its writers. No answer depends on it.
    fn set_global(&self, _table: &Span, _is_global: bool) {}

    /// Whether it helps to say which one key of the span a statement is about, as far as is known here:
    /// because the span lies in several shards, or on another node.
    fn asks_for_points(&self, _span: &Span) -> bool {
        false
    }

    /// Takes locks, then a snapshot, then reads a row, in one exchange with the one other node that answers for all
    /// of it. `None`: that is not so; take the steps one by one. As with [`Shards::lock`], an error does not mean
    /// that nothing was locked.
    fn open(&self, _opening: &Opening<'_>) -> Option<MaybeReady<Result<Opened>>> {
        None
    }

    /// The newest commit known here that wrote the catalog. After an answer of
    /// [`Shards::read_timestamp`] it is not below any such commit in the snapshot; after an answer of
    /// [`Shards::lock`] for a key of the system shard, not below any that was committed before the lock
    /// was granted. It may be above all of them, not above what [`Shards::read_timestamp`] answers next.
    /// Asks nobody.
    fn catalog_changed(&self) -> Timestamp;

    /// The wall time that timestamps follow, if the node has one of its own (decision 62).
    fn physical_time(&self) -> Option<Timestamp> {
        None
    }

    /// The version of `key` visible at `at`, with its commit timestamp; tombstones are `None`.
    fn get(&self, key: &[u8], at: Timestamp) -> MaybeReady<Result<Option<(Value, Timestamp)>>>;

    /// The commit timestamp of the newest version or tombstone of `key`, however new.
    fn newest_version(&self, key: &[u8]) -> MaybeReady<Result<Option<Timestamp>>>;

    /// Whether no key of the span has a version or tombstone that any snapshot may still read. Commits that are under way do not
    /// count. `false` also where that is not known, as of a span in several shards.
    fn is_unwritten(&self, _span: &Span) -> MaybeReady<Result<bool>> {
        MaybeReady::ready(Ok(false))
    }

    /// A page may be short, as at a shard's border: only `resume` tells whether more follows. One without rows is the last.
    fn scan(&self, request: ScanRequest) -> MaybeReady<Result<ScanPage>>;

    /// Like [`Shards::scan`], but shows each row's key and value to `show` instead of collecting them, and
    /// returns the page's `resume`, which may follow no rows. An error of `show` ends it. `None`: these shards can't; scan.
    fn visit(
        &self,
        _request: &ScanRequest,
        _show: &mut Visitor<'_>,
    ) -> Option<Result<Option<Key>>> {
        None
    }

    /// For the shard that holds `key`. `None`: it is not answered for here, or reads at `at` may have to wait.
    fn cursor(&self, _key: &[u8], _at: Timestamp) -> Option<Box<dyn RowCursor + '_>> {
        None
    }

    /// What commits above `after` and not above `upto`, done or in flight, have written into a span,
    /// which lies within one index of one table.
    ///
    /// A commit that is given its timestamp after this call gets one above `upto`.
    /// So nothing written in a span between two snapshots
    /// means that both see the same rows there, now and later.
    fn changes(&self, _span: &Span, _after: Timestamp, _upto: Timestamp) -> Changes {
        Changes::Unknown
    }

    /// Whether the lease holders, here or elsewhere, know that there are no such [`Shards::changes`].
    fn is_unchanged(&self, span: &Span, after: Timestamp, upto: Timestamp) -> MaybeReady<bool> {
        MaybeReady::ready(self.changes(span, after, upto).are_none())
    }

    /// [`Shards::changes`] as the lease holder knows them, here or elsewhere. Unknown for a span of several shards.
    fn ask_changes(&self, span: &Span, after: Timestamp, upto: Timestamp) -> MaybeReady<Changes> {
        MaybeReady::ready(self.changes(span, after, upto))
    }

    /// One page of what commits have done to keys, with their values before and after. As a read at the request's `upto` it waits
    /// for commits in flight, and stays true. 72000 if the history since `after` is not kept any more.
    ///
    /// Asked again and again up to the present, it takes time in proportion to the changes; else to the keys of the spans.
    fn history(&self, _request: &HistoryRequest) -> MaybeReady<Result<HistoryPage>> {
        MaybeReady::ready(Err(types::Error::internal("these shards keep no history")))
    }

    /// Where the first shard of a span is believed to be, for a read at `at`. Asks no other node.
    fn locate(&self, span: &Span, _at: Timestamp) -> Location {
        Location {
            end: span.end.clone(),
            holder: None,
            is_near: true,
        }
    }

    /// The replicas that share the large scans of a table's rows: for each shard, in key order, where its part of `rows` ends and
    /// who scans it; `None`: its lease holder. Asks no other node.
    fn scanners(&self, _rows: &Span) -> Vec<(Key, Option<StoreId>)> {
        Vec::new()
    }

    /// As [`Shards::catch_up`] before a long scan of the shard that holds `key`, which is worth a call to another region.
    fn catch_up_to_scan(&self, _key: &[u8], _at: Timestamp) -> MaybeReady<()> {
        MaybeReady::ready(())
    }

    /// Before many reads as of `at`: has this node's replicas of the spans catch up, so that they answer in place of their lease holders.
    /// `saving` is the time that this would save. It waits about so long at most; reads are right whatever comes of it.
    fn catch_up(&self, _spans: &[Span], _at: Timestamp, _saving: Duration) -> MaybeReady<()> {
        MaybeReady::ready(())
    }

    /// Takes or strengthens a lock for `txn`. `Ok(false)` only under `SkipLocked`.
    /// Dropping a pending future leaves the queue.
    fn lock(
        &self,
        txn: TxnId,
        key: &[u8],
        mode: LockMode,
        policy: WaitPolicy,
    ) -> MaybeReady<Result<bool>>;

    /// Locks `keys` (ascending, all different) in `Exclusive` mode for rows that `txn` is about to
    /// insert, if that takes no waiting and none of them was ever written. `false`: they must be
    /// locked one by one; some may be locked already.
    fn lock_fresh(&self, _txn: TxnId, _keys: &Arc<[Key]>) -> MaybeReady<Result<bool>> {
        MaybeReady::ready(Ok(false))
    }

    /// Whether another node is believed to hold the key's lease. Asks nobody.
    fn is_elsewhere(&self, _key: &[u8]) -> bool {
        false
    }

    /// The same for any key of a span.
    fn is_any_elsewhere(&self, _span: &Span) -> bool {
        false
    }

    /// The shard of a key that [is elsewhere](Shards::is_elsewhere).
    fn far_shard(&self, _key: &[u8]) -> Option<ShardId> {
        None
    }

    /// Whether this node's own replica says that it holds the key's lease. Unlike [`Shards::is_elsewhere`] it is right on a node
    /// that has made no call for long. Asks no other node.
    fn holds_lease(&self, key: &[u8]) -> bool {
        !self.is_elsewhere(key)
    }

    /// Locks rows that a statement is about to lock one after the other, and answers them as they are now, in one exchange
    /// with the one other node that holds them. It takes them in this order, and ends before the first that would have to
    /// be waited for. Rows that are missing at the end, perhaps all, are to be locked one by one; some may be
    /// locked already. `None`: nothing would be spared.
    fn lock_rows(
        &self,
        _txn: TxnId,
        _keys: &[Key],
        _mode: LockMode,
    ) -> Option<MaybeReady<Result<Vec<Version>>>> {
        None
    }

    /// The lease under which the locks of `txn`, all in one shard, were granted. Asks no other node.
    fn lock_lease(&self, _txn: TxnId) -> Option<crate::shard_server::LeaseId> {
        None
    }

    /// Long scans that nodes nearby are reading for this one.
    fn scans_elsewhere(&self) -> usize {
        0
    }

    /// [`crate::LockTable::listed`] of this node's store.
    fn listed_locks(&self, _with_held: bool) -> Vec<crate::ListedLock> {
        Vec::new()
    }

    /// What the next release of locks of `txn`, or its commit, sends to other nodes is noted in `unlocks`.
    fn note_next_unlock(&self, _txn: TxnId, _unlocks: &Arc<crate::Unlocks>) {}

    /// Releases these locks (rollback to savepoint).
    fn unlock(&self, txn: TxnId, keys: &[Key]);

    /// Those of these locks that are stronger than `mode` become so. Nothing relies on that: they may also stay as they are.
    fn weaken(&self, _txn: TxnId, _keys: &[Key], _mode: LockMode) {}

    /// After [`Shards::unlock`]: `txn` holds and waits for no key but these and those of [`Shards::lock_fresh`]. Where none of them lies, its commit depends on no lease.
    fn holds_only(&self, _txn: TxnId, _keys: &[Key]) {}

    /// Releases all locks of `txn` (end of transaction).
    fn unlock_all(&self, txn: TxnId);

    /// The same at the commit of a transaction without writes. 40001 if some were lost before. They go also if the answer is dropped.
    fn confirm_and_unlock(&self, txn: TxnId) -> MaybeReady<Result<()>> {
        self.unlock_all(txn);
        MaybeReady::ready(Ok(()))
    }

    /// Writes that take more bytes of memory than this are to be staged before their commit.
    fn whole_commit_bytes(&self) -> usize {
        usize::MAX
    }

    /// Puts all writes of a transaction into the logs of their shards, part by part, for [`CommitRequest::staged`]. That commits
    /// nothing: the future may be dropped, and [`Shards::unlock_all`] removes them. Once for a transaction.
    fn stage(&self, _txn: TxnId, _writes: Overlay) -> MaybeReady<Result<Vec<Staged>>> {
        MaybeReady::ready(Err(types::Error::internal(
            "these shards take whole commits only",
        )))
    }

    /// See [`crate::Transaction::resolved`].
    fn resolved(&self, _txn: TxnId, _staged: Vec<Staged>) -> MaybeReady<()> {
        MaybeReady::ready(())
    }

    /// Has the shards keep the locks of a transaction beyond its end, and beyond their leases: see [`crate::two_phase`]. Returns the
    /// first and the last key of each hold. Whether the locks still stood is found out by the transaction's commit.
    fn hold(&self, _request: HoldRequest) -> MaybeReady<Result<Vec<(Key, Key)>>> {
        MaybeReady::ready(Err(types::Error::internal("these shards keep no holds")))
    }

    /// Returns once they are released, or cannot be reached: those find out by themselves.
    fn release_holds(&self, _name: TxnId, _holds: Vec<(Key, Key)>) -> MaybeReady<()> {
        MaybeReady::ready(())
    }

    /// Commits durably, and returns once the commit is visible to [`Shards::read_timestamp`].
    /// An error of state 40003 means that the outcome is unknown.
    ///
    /// From this call on the shard owns the transaction's locks: it releases all of them once the
    /// outcome is known, whether or not anybody still waits for the future. (Otherwise a client
    /// that goes away would free its rows before its writes are visible.)
    fn commit(&self, request: CommitRequest) -> MaybeReady<Result<Committed>>;
}

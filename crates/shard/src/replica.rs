//! A replica as sessions see it: its lease, the sequencer of its commits, and who waits for them.
//!
//! The store's loop owns the Raft group; this is what it shares with the tasks that read and commit. While the
//! lease is here, a commit is validated, given its timestamp and queued in one step under one lock. Why a lease is safe
//! stands in `leasing.rs`.

mod beside_prepared;
mod carrying;
mod catching_up;
mod committing;
mod deciding;
mod deferring;
mod errors;
mod following;
mod granting;
mod holds;
mod in_flight;
#[cfg(test)]
mod lapse_tests;
mod leasing;
mod lost;
mod lull;
mod merging;
#[cfg(test)]
mod readable_tests;
mod reading;
mod scanning;
mod split_holders;
mod splitting;
mod staging;
#[cfg(test)]
mod timestamp_tests;

pub use deciding::{PrepareAnswer, Told, Unfinished};
pub use errors::{lease_moved, unknown_outcome};
pub use lull::Lull;
pub use merging::{Frozen, not_merged};
pub use splitting::not_split;

use crate::cleared::Cleared;
use crate::command::CommitName;
use crate::load::{Meter, Meters};
use crate::lock_manager::LockManager;
use crate::metrics::Metrics;
use crate::prepared::Prepared;
use crate::promises::Promises;
use crate::read_leases::Demand;
use crate::recent::RecentCommits;
use crate::sizes::Size;
use crate::standing::{Announced, Grants, Receipts};
use crate::store_loop::StoreLoop;
use crate::table_changes::TableChanges;
use crate::written_keys::{NotingShards, WrittenKeys};
use arc_swap::{ArcSwap, ArcSwapOption};
use errors::{refused, shutting_down};
use following::Following;
use futures::channel::oneshot;
use holds::Holds;
use merging::{Absorbing, Freezing};
use parking_lot::Mutex;
use reading::{Holding, Offers};
use sharding::{ShardDescriptor, ShardId};
use smallvec::SmallVec;
use splitting::Splitting;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::sync::Notify;
use txn::kv::{Changes, Committed, Key, Participants, Span, Staged, TxnId, Value};
use txn::node_clock::NodeClock;
use txn::shard_server::{Failure, LeaseId, Refusal};
use txn::{ActiveSnapshots, Sequencer};
use types::{Error, StoreId, Timestamp};

/// What a committer waits for.
pub type Reply = oneshot::Receiver<Result<Committed, Error>>;

struct Committer {
    txn: TxnId,
    catalog_before: Timestamp,
    reply: oneshot::Sender<Result<Committed, Error>>,
    since_nanos: u64,
}

/// What all replicas of a store share.
pub struct Shared {
    pub store: StoreId,
    pub store_loop: Arc<dyn StoreLoop>,
    pub locks: Arc<LockManager>,
    pub metrics: Arc<Metrics>,
    pub time: Arc<NodeClock>,
    /// The newest commit that is applied here, in any shard.
    pub newest_commit: AtomicU64,
    /// What is read at the gateways of this process.
    pub gateways: Mutex<Vec<Arc<ActiveSnapshots>>>,
    /// Syncs of the log so far: how busy the store is.
    pub syncs: AtomicU64,
    /// Snapshots given so far of shards whose lease is elsewhere.
    pub read_lease_snapshots: AtomicU64,
    /// The same by standing leases.
    pub standing_snapshots: AtomicU64,
    /// There are nodes in other regions.
    pub is_spread: AtomicBool,
    is_finalized: AtomicBool,
    /// The standing leases that other stores hold, and whether there ever was one.
    pub(crate) grants: Mutex<Grants>,
    has_granted: AtomicBool,
    /// What other stores are about to commit into keys that this one holds standing leases on.
    pub(crate) announced: Mutex<Announced>,
    /// What transactions over several shards have read here.
    pub promises: Promises,
    /// Tables whose rows are gone.
    pub cleared: Cleared,
    noting: NotingShards,
    split_holders: Mutex<split_holders::SplitHolders>,
    pub meters: Arc<Meters>,
    /// By how much clocks may differ, in milliseconds.
    pub offset_millis: u64,
}

impl Shared {
    /// Until it is told, other nodes count as running the release before this one.
    pub fn set_cluster_version(&self, version: types::Release) {
        let is_finalized = version >= types::Release::V0_2;
        self.is_finalized.store(is_finalized, Ordering::Relaxed);
    }

    /// Whether no node runs release 0.1, or will again.
    pub fn is_finalized(&self) -> bool {
        self.is_finalized.load(Ordering::Relaxed)
    }

    /// Of a store that has just been opened.
    pub fn new(
        store: StoreId,
        store_loop: Arc<dyn StoreLoop>,
        locks: Arc<LockManager>,
        metrics: Arc<Metrics>,
        time: Arc<NodeClock>,
        offset_millis: u64,
    ) -> Self {
        Shared {
            store,
            store_loop,
            locks,
            metrics,
            standing_snapshots: AtomicU64::new(0),
            is_spread: AtomicBool::new(false),
            is_finalized: AtomicBool::new(false),
            grants: Mutex::new(Grants::new(offset_millis)),
            has_granted: AtomicBool::new(false),
            announced: Mutex::new(Announced::new(time.peek(), offset_millis)),
            time,
            newest_commit: AtomicU64::new(0),
            gateways: Mutex::default(),
            syncs: AtomicU64::new(0),
            read_lease_snapshots: AtomicU64::new(0),
            promises: Promises::default(),
            cleared: Cleared::default(),
            noting: NotingShards::default(),
            split_holders: Mutex::default(),
            meters: Arc::default(),
            offset_millis,
        }
    }

    /// These transactions have ended here: their locks go, and what they were promised.
    pub fn release(&self, transactions: impl IntoIterator<Item = TxnId> + Clone) {
        self.locks.unlock_all(transactions.clone());
        for txn in transactions {
            self.promises.end(txn, &self.time);
        }
    }

    /// The oldest snapshot that is open at a gateway of this process. Take the bound it is compared with before the
    /// call: who opens one later reads at or above that bound. One that is being chosen counts as `choosing`.
    pub fn oldest_snapshot(&self, choosing: Timestamp) -> Option<Timestamp> {
        let gateways = self.gateways.lock();
        gateways
            .iter()
            .filter_map(|active| active.oldest(choosing))
            .min()
    }
}

struct State {
    lease: Option<LeaseId>,
    sequencer: Sequencer<Committer>,
    table_changes: TableChanges,
    written: WrittenKeys,
    /// Of the commits in the sequencer, the newest that writes the catalog.
    catalog_at: Timestamp,
    /// Commits of earlier leases whose fate is not known yet, by timestamp.
    orphans: BTreeMap<Timestamp, Committer>,
    /// Reads that wait for commits in flight, by the timestamp of the last of those.
    readers: BTreeMap<Timestamp, Vec<oneshot::Sender<()>>>,
    split: Option<Splitting>,
    frozen: Option<Freezing>,
    absorbing: Option<Absorbing>,
    /// It has never had the lease here.
    is_new: bool,
    /// Who waits for the lease of a shard that has just begun.
    waiting: Vec<oneshot::Sender<()>>,
    closed: Option<Closed>,
    offers: Offers,
    /// No standing lease is granted up to here.
    withheld_until: Timestamp,
    /// The lease was interrupted in this term, and until when it is waited for that it is confirmed.
    lapsed: Option<(LeaseId, Timestamp)>,
    /// Who waits for parts of large commits to be applied.
    parts: BTreeMap<(CommitName, u64), oneshot::Sender<Result<(), Error>>>,
    /// How many parts the next entry resolves.
    parts_at_once: usize,
    prepared: Prepared,
    /// No outcome is deferred before this.
    defers_from: Timestamp,
    holds: Holds,
    /// Transactions whose outcome all shards have applied.
    forgotten: Vec<CommitName>,
}

/// What a commit writes.
pub enum Body {
    Whole(Vec<(Key, Option<Value>)>),
    /// All of it is in the log already. It has participants.
    Staged(Staged),
}

/// Why nothing can be committed any more.
#[derive(Clone, Debug)]
pub enum Closed {
    Failed(Error),
    Closing,
}

/// See the module.
pub struct Replica {
    pub shard: ShardId,
    descriptor: ArcSwap<ShardDescriptor>,
    state: Mutex<State>,
    shared: Arc<Shared>,
    /// The sequencer's safe timestamp, readable without the lock.
    safe: AtomicU64,
    /// See [`Replica::durable_up_to`].
    durable: AtomicU64,
    /// Where the lease ends, shared with leases that stand on the same stores; zero: no lease.
    lease_end: ArcSwap<AtomicU64>,
    /// The store whose replica leads, as far as known; 0: none.
    leader: AtomicU64,
    pub size: Size,
    pub load: Arc<Meter>,
    /// Other stores have votes in the group, and so copies.
    peers: AtomicBool,
    /// A read has met damage here: that has been told.
    given_up: AtomicBool,
    /// See [`Replica::begin_move`].
    moving: AtomicBool,
    /// Until when there is a [`Lull`]; 0: there is none.
    lull_nanos: AtomicU64,
    /// The term of the last lease whose locks were carried away.
    handed_over: AtomicU64,
    arrived: Mutex<Option<carrying::Arrived>>,
    /// Whether some of those locks are not claimed yet. Spares the mutex.
    has_unclaimed: AtomicBool,
    /// See [`Replica::cancel_move`].
    move_cancelled: AtomicBool,
    /// The newest commit of this lease, or where the lease began.
    newest: AtomicU64,
    /// The highest that [`Replica::snapshot_timestamp`] has given above commits in flight.
    newest_snapshot: AtomicU64,
    demand: Mutex<Demand>,
    recent: Mutex<RecentCommits>,
    /// See [`Replica::closed_at`].
    closed_at: AtomicU64,
    holding: ArcSwapOption<Holding>,
    /// See [`Replica::written_up_to`].
    written_index: AtomicU64,
    following: Mutex<Following>,
    catching_up: Mutex<catching_up::CatchingUp>,
    /// The lease holder was asked for a closed timestamp, or its answer may count by now.
    pub(crate) closed_rose: Notify,
    /// A client waits for that.
    pub(crate) hurry: Notify,
    /// Some transaction is prepared here: reads have to look whether it writes their keys.
    has_prepared: AtomicBool,
    /// The highest timestamp of a transaction over several shards that may be acknowledged.
    decided: AtomicU64,
    /// Up to where something is promised: see [`txn::shard_server::ShardServer::confirm`].
    promised: AtomicU64,
    /// Nobody is served: see `merging.rs`.
    frozen: AtomicBool,
}

/// How a SERIALIZABLE transaction stands before it has asked the disk.
pub enum Submit {
    /// With the timestamp that it was given.
    Queued(Reply, Timestamp),
    /// These stores hold standing leases on its keys, and not all of them have been told.
    Unannounced(SmallVec<[StoreId; 4]>, Request),
    /// Its snapshot is older than what is remembered here: the disk must be asked about commits up
    /// to this timestamp, then submit again.
    AskDisk(Timestamp, Request),
    /// It writes keys that are about to become another shard's, or those of a shard that has just begun. To be
    /// submitted again once this is told or dropped.
    Wait(oneshot::Receiver<()>, Request),
    /// The lease under which its locks were taken is over or interrupted, and may go on yet: submit again soon.
    Late(Request),
    /// Another transaction was promised that nobody writes what it has read: again soon.
    Promised(Request),
    /// Not all of its keys are this shard's.
    Elsewhere(Request),
    /// The shard was each of these before a split that the transaction has outlived. Its locks in the other parts must be confirmed,
    /// then submit again.
    Split(Vec<Arc<ShardDescriptor>>, Request),
}

/// What was done for a commit before it is submitted.
#[derive(Clone, Copy)]
pub struct Checked {
    /// Up to here the disk has no commit in what it has read.
    pub reads: Timestamp,
    /// For how many splits its locks in the other parts are confirmed.
    pub splits: usize,
}

impl Request {
    /// The first and the last key that it writes.
    pub fn ends(&self) -> Option<(&Key, &Key)> {
        match &self.body {
            Body::Whole(writes) => Some((&writes.first()?.0, &writes.last()?.0)),
            Body::Staged(staged) => Some((&staged.first, &staged.last)),
        }
    }
}

/// A commit as a replica takes it: see [`txn::kv::CommitRequest`].
pub struct Request {
    pub txn: TxnId,
    pub read_at: Timestamp,
    pub read_spans: Vec<Span>,
    pub body: Body,
    /// As in [`txn::kv::CommitRequest`].
    pub not_after: Timestamp,
    pub reads_promised: bool,
    pub isolation: Option<txn::Isolation>,
    pub participants: Option<Participants>,
    /// If it was announced.
    pub receipts: Option<Arc<Mutex<Receipts>>>,
}

impl Replica {
    pub fn new(descriptor: ShardDescriptor, shared: Arc<Shared>) -> Self {
        Replica {
            shard: descriptor.id,
            load: shared.meters.meter(descriptor.id),
            descriptor: ArcSwap::from_pointee(descriptor),
            state: Mutex::new(State {
                lease: None,
                sequencer: Sequencer::new(Timestamp::ZERO),
                table_changes: TableChanges::new(Timestamp::ZERO),
                written: WrittenKeys::default(),
                catalog_at: Timestamp::ZERO,
                orphans: BTreeMap::new(),
                readers: BTreeMap::new(),
                split: None,
                frozen: None,
                absorbing: None,
                is_new: true,
                waiting: Vec::new(),
                closed: None,
                offers: Offers::default(),
                withheld_until: Timestamp::ZERO,
                lapsed: None,
                parts: BTreeMap::new(),
                parts_at_once: 2,
                prepared: Prepared::default(),
                defers_from: Timestamp::ZERO,
                holds: Holds::default(),
                forgotten: Vec::new(),
            }),
            shared,
            safe: AtomicU64::new(0),
            durable: AtomicU64::new(Timestamp::MAX.0),
            lease_end: ArcSwap::default(),
            leader: AtomicU64::new(0),
            size: Size::default(),
            peers: AtomicBool::new(false),
            given_up: AtomicBool::new(false),
            moving: AtomicBool::new(false),
            lull_nanos: AtomicU64::new(0),
            handed_over: AtomicU64::new(0),
            arrived: Mutex::default(),
            has_unclaimed: AtomicBool::new(false),
            move_cancelled: AtomicBool::new(false),
            newest: AtomicU64::new(0),
            newest_snapshot: AtomicU64::new(0),
            demand: Mutex::default(),
            recent: Mutex::default(),
            closed_at: AtomicU64::new(0),
            holding: ArcSwapOption::empty(),
            written_index: AtomicU64::new(0),
            following: Mutex::default(),
            catching_up: Mutex::default(),
            closed_rose: Notify::new(),
            hurry: Notify::new(),
            has_prepared: AtomicBool::new(false),
            decided: AtomicU64::new(0),
            promised: AtomicU64::new(0),
            frozen: AtomicBool::new(false),
        }
    }

    /// Rows of a dropped table are about to go for good: see `Cleared`.
    pub fn note_cleared(&self, key: &[u8], dropped: Timestamp) {
        self.shared.cleared.note(key, dropped);
    }

    pub fn set_peers(&self, peers: bool) {
        self.peers.store(peers, Ordering::Relaxed);
    }

    pub fn has_peers(&self) -> bool {
        self.peers.load(Ordering::Relaxed)
    }

    /// Whether it was given up before; from now on it is.
    pub fn is_given_up(&self) -> bool {
        self.given_up.swap(true, Ordering::Relaxed)
    }

    /// Nobody else changes the members of the group until `end_move`. `false`: somebody does so already.
    pub fn begin_move(&self) -> bool {
        let begins = !self.moving.swap(true, Ordering::Relaxed);
        self.move_cancelled.fetch_and(!begins, Ordering::Relaxed);
        begins
    }

    /// The move under way is to be given up, if its new replica is still being copied.
    pub fn cancel_move(&self) {
        self.move_cancelled.store(true, Ordering::Relaxed);
    }

    pub fn is_move_cancelled(&self) -> bool {
        self.move_cancelled.load(Ordering::Relaxed)
    }

    pub fn end_move(&self) {
        self.moving.store(false, Ordering::Relaxed);
    }

    pub fn is_moving(&self) -> bool {
        self.moving.load(Ordering::Relaxed)
    }

    pub fn descriptor(&self) -> Arc<ShardDescriptor> {
        self.descriptor.load_full()
    }

    /// Whether it has had no other since [`Replica::descriptor`] gave this one.
    pub(crate) fn is_described_by(&self, descriptor: &Arc<ShardDescriptor>) -> bool {
        Arc::ptr_eq(&self.descriptor.load(), descriptor)
    }

    pub fn set_descriptor(&self, descriptor: ShardDescriptor) {
        self.descriptor.store(Arc::new(descriptor));
    }

    pub fn set_leader(&self, leader: Option<StoreId>) {
        self.leader
            .store(leader.map_or(0, |store| store.0), Ordering::Relaxed);
    }

    pub fn leader(&self) -> Option<StoreId> {
        Some(self.leader.load(Ordering::Relaxed))
            .filter(|store| *store != 0)
            .map(StoreId)
    }

    pub fn safe_timestamp(&self) -> Timestamp {
        Timestamp(self.safe.load(Ordering::SeqCst))
    }

    /// Versions above this are in the engine before their entries are on the disk. Mostly [`Timestamp::MAX`]. To be asked after a read.
    pub fn durable_up_to(&self) -> Timestamp {
        Timestamp(self.durable.load(Ordering::SeqCst))
    }

    pub fn set_durable_up_to(&self, at: Timestamp) {
        self.durable.store(at.0, Ordering::SeqCst);
    }

    /// Up to where no commit is in flight, nor will be.
    pub fn settled_at(&self) -> Timestamp {
        self.safe_timestamp().max(self.closed_at())
    }

    pub fn not_holder(&self) -> Failure {
        Failure::Refused(Refusal::NotLeaseHolder {
            hint: self.leader(),
        })
    }

    /// Moves all later commits above `at`. Up to the answer no commit is in flight here.
    pub fn settle(&self, at: Timestamp) -> Timestamp {
        let mut state = self.state.lock();
        state.written.expire(at);
        if state.lease.is_none() {
            return Timestamp::MAX;
        }
        self.observe(&mut state, at);
        state
            .sequencer
            .safe_timestamp()
            .min(state.prepared.settled())
    }

    fn observe(&self, state: &mut State, at: Timestamp) {
        self.shared.time.observe(at);
        state.sequencer.observe(at);
        self.publish(state);
    }

    /// See [`txn::kv::Shards::changes`].
    pub fn changes(&self, span: &Span, after: Timestamp, upto: Timestamp) -> Changes {
        let mut state = self.state.lock();
        if state.lease.is_none() {
            return Changes::Unknown;
        }
        // The answer stands in for a read, so it must stay true as that would.
        self.observe(&mut state, upto);
        state.table_changes.between(span, after, upto)
    }

    /// Refuses new commits from now on. With a failure, the outcome of the open ones is unknown.
    pub fn close(&self, closed: Closed) {
        let open = {
            let mut state = self.state.lock();
            let open = match &closed {
                Closed::Failed(_) => {
                    state.end_waits();
                    state.abandon()
                }
                Closed::Closing => Vec::new(),
            };
            state.closed = Some(closed.clone());
            open
        };
        if let Closed::Failed(error) = &closed {
            self.answer_unknown(open, error);
        }
    }

    /// The loop is gone: what it leaves open is unknown.
    pub fn loop_ended(&self) {
        self.stop_reading();
        let open = {
            let mut state = self.state.lock();
            state.closed.get_or_insert(Closed::Closing);
            state.end_waits();
            state.readers.clear();
            state.abandon()
        };
        self.answer_unknown(open, &Error::internal("the store's loop has ended"));
    }

    fn publish(&self, state: &State) {
        let safe = state.sequencer.safe_timestamp();
        self.safe.store(safe.0, Ordering::SeqCst);
    }
}

impl State {
    fn check_open(&self) -> Result<(), Failure> {
        match &self.closed {
            Some(Closed::Failed(error)) => Err(refused(error).into()),
            Some(Closed::Closing) => Err(shutting_down().into()),
            None => Ok(()),
        }
    }

    /// Keeps the open commits of a lease that ends.
    fn put_aside(&mut self) {
        let open = self.sequencer.abandon();
        self.orphans.extend(open);
    }

    fn abandon(&mut self) -> Vec<Committer> {
        self.put_aside();
        self.parts.clear();
        self.prepared.give_up(u64::MAX);
        self.prepared.leave_waiting();
        std::mem::take(&mut self.orphans).into_values().collect()
    }

    fn wake_readers(&mut self) {
        let safe = self.sequencer.safe_timestamp();
        while let Some(first) = self.readers.first_entry()
            && *first.key() <= safe
        {
            for reader in first.remove() {
                let _ = reader.send(());
            }
        }
    }
}

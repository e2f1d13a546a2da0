//! Row and table locks of one lease holder, in memory.
//!
//! # What it is
//! PostgreSQL's four row-lock modes with its conflict matrix (manual, section 13.3.2), and two around them for unique
//! keys. A lock is a key, a mode and a transaction; a key has *holders* and a queue of *waiters*.
//!
//! | held ↓ wanted → | Probe | KeyShare | Share | NoKeyUpdate | Update | Exclusive |
//! | --------------- | ----- | -------- | ----- | ----------- | ------ | --------- |
//! | Probe           |       |          |       |             |        | ✗         |
//! | KeyShare        |       |          |       |             | ✗      | ✗         |
//! | Share           |       |          |       | ✗           | ✗      | ✗         |
//! | NoKeyUpdate     |       |          | ✗     | ✗           | ✗      | ✗         |
//! | Update          |       | ✗        | ✗     | ✗           | ✗      | ✗         |
//! | Exclusive       | ✗     | ✗        | ✗     | ✗           | ✗      | ✗         |
//!
//! Each mode conflicts with all that the mode before it conflicts with, so modes are ordered by
//! strength and a transaction holds one mode a key: the strongest that it was granted, unless it has given some of
//! that back ([`LockTable::weaken`]).
//!
//! Who inserts, deletes or changes a key holds it `Exclusive`; so an insertion that finds the key taken learns by
//! `Probe` whether it will stay so, and does not wait for those who have locked the row, or change the rest of it.
//!
//! # What it guarantees
//! - Two holders of a key never conflict, unless the lock of one is imposed ([`LockTable::impose`]).
//! - A user's key is granted to whoever is compatible with its holders, as PostgreSQL's rows are, whoever waits for it. Those who
//!   wait are served in their order. So who refers to a row does not wait for those who want to delete it and
//!   wait themselves, which would make deadlocks where there is none. The price, there and here: a stream of locks that are
//!   compatible with each other can keep out one that is not for as long as it lasts.
//! - The system's keys, which stand for tables, definitions and advisory locks, are granted in turn: a newcomer waits for holders
//!   and for earlier waiters that its lock conflicts with, so DDL does not starve behind a stream of writers.
//!   But who waits only for its turn, and is part of a cycle by that, is granted out of turn ([`LockTable::let_pass`]).
//! - A holder that strengthens its lock goes before all who hold nothing, because they wait for it anyway.
//! - A gateway that has given up on an answer asks again, and the first request may still wait. The second one joins it at its
//!   place. At the end of the queue it would wait for transactions that wait for the first.
//! - Who asks for a table in `Exclusive`, which excludes no more there than `Update`, offers to *give way*: if its wait becomes part
//!   of a cycle, it is the one that is refused. That is for definitions, which can give their tables back and begin again.
//! - A wait that would close any other cycle is refused (40P01) when it begins, so each deadlock is found at
//!   once and costs exactly one transaction, the one whose wait closed it. A cycle can only be
//!   closed by a wait that begins: what is granted adds edges of the waits-for graph only to transactions that go on,
//!   as a session waits for one lock at a time. Cycles through locks that are imposed are left to `gateway/deadlocks.rs`.
//!
//! # Batches
//! A bulk load locks its new keys by the batch ([`LockTable::acquire_fresh`]): nobody else holds or
//! wants one of them, so a sorted list is all that is kept. When another transaction asks for such a key,
//! the key becomes an ordinary lock of its holder first, and all rules above apply to it. Batches
//! are held until the end of the transaction.
//!
//! # Escalation
//! Once a transaction has more row locks than [`LockLimits`] allows, its further ones are kept as spans (`spans`) until it
//! ends. It still asks for each key, and waits for those who hold that key only. But others cannot tell which keys of a span it
//! has, so they wait for it at all of them. An entry of the table notes whose spans cover its key when it is made;
//! a span that grows over it later counts there only if that very key is asked for.
//!
//! # What it does not do
//! It does not know whom its transactions wait for at other stores: cycles over several are found by `gateway/deadlocks.rs`,
//! to which [`LockTable::queues`] tells who waits here.
//!
//! It knows no clock, so deadlines (`lock_timeout`) are its caller's, by [`LockTable::cancel`].
//! It survives no crash: a transaction whose lease holder dies loses its locks and its writes,
//! which were only buffered. A lease that is handed over takes them along (`carrying`).

mod carrying;
mod cycles;
mod holds;
mod queues;
mod releasing;
mod spans;

use crate::kv::{self, LockMode, TxnId};
use crate::runs::Runs;
use crate::{advisory, deadlock};
pub use carrying::CarriedLocks;
use cycles::Edge;
pub(crate) use cycles::gives_way;
pub use queues::{ListedLock, Queue, Waiting};
use rustc_hash::{FxHashMap, FxHashSet};
use smallvec::SmallVec;
use spans::LockedSpans;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use types::{Error, Result, SqlState, key};

impl LockMode {
    /// Whether two transactions cannot hold these on one key at a time. Symmetric.
    pub fn conflicts_with(self, other: LockMode) -> bool {
        let weakest = match self.min(other) {
            LockMode::Probe => LockMode::Exclusive,
            LockMode::KeyShare => LockMode::Update,
            LockMode::Share | LockMode::NoKeyUpdate => LockMode::NoKeyUpdate,
            LockMode::Update | LockMode::Exclusive => return true,
        };
        self.max(other) >= weakest
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            LockMode::Probe => "PROBE",
            LockMode::KeyShare => "KEY SHARE",
            LockMode::Share => "SHARE",
            LockMode::NoKeyUpdate => "NO KEY UPDATE",
            LockMode::Update => "UPDATE",
            LockMode::Exclusive => "EXCLUSIVE",
        }
    }
}

/// A place in a queue. Unique in the life of its table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acquire {
    Granted,
    /// Granted later: the ticket appears in what a release or a cancel returns.
    Wait(Ticket),
}

/// How much memory locks may take.
#[derive(Clone, Copy, Debug)]
pub struct LockLimits {
    /// Locks of one transaction that are kept one by one. A million take about 150 MB.
    pub locks_per_transaction: usize,
    /// Bytes of the whole table, keys and overhead. From half of it on, transactions with many locks are escalated; beyond
    /// it locks are refused (53200).
    pub table_bytes: usize,
}

impl Default for LockLimits {
    fn default() -> Self {
        LockLimits {
            locks_per_transaction: 2_000_000,
            table_bytes: 512 << 20,
        }
    }
}

/// What a lock costs beside its key: two map slots, a holder, a reference count (measured order of
/// magnitude, for the limit only).
const LOCK_OVERHEAD_BYTES: usize = 144;
/// The same for a key in a batch, with the bytes of a usual key.
const BATCHED_LOCK_BYTES: usize = 56;
/// A transaction with fewer locks is not escalated for what others hold.
const MANY_LOCKS: usize = 1024;
/// Nor is one with less than this part of the table, until three quarters are taken.
const FAIR_SHARE: usize = 32;

type Key = Arc<[u8]>;

struct Waiter {
    ticket: Ticket,
    txn: TxnId,
    mode: LockMode,
    /// It holds a weaker lock on this key.
    upgrade: bool,
}

/// For so many locks the table keeps its memory when there are none.
const FEW_LOCKS: usize = 10_000;

/// Locks released before others get at the table: some hundred microseconds.
const RELEASED_AT_ONCE: usize = 1024;

/// A lock that somebody holds or wants.
type Lock = (TxnId, LockMode);

#[derive(Default)]
struct Entry {
    holders: SmallVec<[Lock; 1]>,
    /// Transactions that may hold it by a span. Some may have ended, if there is no queue.
    spanning: Box<[Lock]>,
    queue: VecDeque<Waiter>,
}

impl Entry {
    fn forget_ended(&mut self, escalated: &BTreeMap<TxnId, LockedSpans>) {
        if !self.spanning.is_empty() {
            let spanning = self.spanning.iter().copied();
            self.spanning = spanning
                .filter(|(txn, _)| escalated.contains_key(txn))
                .collect();
        }
    }

    fn held_by(&self, txn: TxnId) -> Option<usize> {
        self.holders.iter().position(|(holder, _)| *holder == txn)
    }

    /// Whether the transaction's session has a lock on the key, under whatever name.
    fn held_for(&self, txn: TxnId) -> bool {
        let mut holders = self.holders.iter();
        holders.any(|(holder, _)| holder.is_relative_of(txn))
    }

    /// Where a request joins the queue: behind an earlier one of its session, or at the end.
    fn place_for(&self, txn: TxnId) -> usize {
        let earlier = self.queue.iter().position(|it| it.txn.is_relative_of(txn));
        earlier.map_or(self.queue.len(), |place| place + 1)
    }

    /// Whom a lock must wait for that comes after the holders and the first `ahead` of the queue.
    fn blockers(&self, (txn, mode): Lock, ahead: usize) -> impl Iterator<Item = TxnId> + '_ {
        let waiting = self.queue.iter().take(ahead);
        let waiting = waiting.map(|waiter| (waiter.txn, waiter.mode));
        let others = self
            .holders
            .iter()
            .chain(&self.spanning)
            .copied()
            .chain(waiting);
        others
            .filter(move |(_, other)| other.conflicts_with(mode))
            .map(|(other, _)| other)
            .filter(move |other| !other.is_relative_of(txn))
    }

    /// Of those who wait before a place in the queue, how many count for who stands there. See the module.
    fn ahead(key: &[u8], place: usize, upgrade: bool) -> usize {
        match upgrade || key::is_row_lock(key) {
            true => 0,
            false => place,
        }
    }
}

/// The new keys that a transaction locked by the batch.
struct Batched {
    txn: TxnId,
    keys: Runs<Arc<[kv::Key]>>,
}

#[derive(Default)]
struct Held {
    keys: SmallVec<[Key; 2]>,
    waiting: SmallVec<[Ticket; 1]>,
}

/// See the module.
#[derive(Default)]
pub struct LockTable {
    keys: FxHashMap<Key, Entry>,
    transactions: FxHashMap<TxnId, Held>,
    /// Those that have given back their last key at some time, and have not ended.
    emptied: FxHashSet<TxnId>,
    waits: FxHashMap<Ticket, (TxnId, Key)>,
    /// Of each transaction that has some. Few: bulk loads.
    batched: Vec<Batched>,
    escalated: BTreeMap<TxnId, LockedSpans>,
    /// A session with several names has been here: see [`crate::AdvisoryLocks`].
    has_relatives: bool,
    /// See [`LockTable::take_passed`].
    passed: Vec<Ticket>,
    /// See [`LockTable::take_refused`].
    refused: Vec<(Ticket, Error)>,
    next_ticket: u64,
    bytes: usize,
    limits: LockLimits,
}

impl LockTable {
    pub fn new(limits: LockLimits) -> Self {
        LockTable {
            limits,
            ..LockTable::default()
        }
    }

    /// Takes or strengthens a lock, or queues for it. A deadlock is 40P01, a full table 53200;
    /// then nothing has changed for `txn`. Others may be granted or refused in any case: see [`LockTable::take_passed`] and
    /// [`LockTable::take_refused`].
    pub fn acquire(&mut self, txn: TxnId, key: &[u8], mode: LockMode) -> Result<Acquire> {
        if self.grant_at_once(txn, key, mode)? {
            return Ok(Acquire::Granted);
        }
        let (key, entry) = self.entry(key);
        let upgrade = entry.held_for(txn);
        let ticket = Ticket(self.next_ticket);
        self.next_ticket += 1;
        let waiter = Waiter {
            ticket,
            txn,
            mode,
            upgrade,
        };
        if let Some(entry) = self.keys.get_mut(&key) {
            let place = match upgrade {
                true => entry.queue.iter().take_while(|it| it.upgrade).count(),
                false => entry.place_for(txn),
            };
            entry.queue.insert(place, waiter);
        }
        self.waits.insert(ticket, (txn, Arc::clone(&key)));
        let held = self.transactions.entry(txn).or_default();
        held.waiting.push(ticket);
        while let Some(cycle) = self.find_cycle(txn) {
            if self.untie(&cycle, Some(ticket)) {
                if let Some(at) = self.passed.iter().position(|it| *it == ticket) {
                    self.passed.remove(at);
                    return Ok(Acquire::Granted);
                }
                continue;
            }
            // The requester is the victim. No other waiter can profit: they are as they were before.
            self.cancel(ticket);
            let error = deadlock::error(cycle.iter().map(Edge::wait));
            return Err(match cycle.iter().any(|edge| self.escalated.contains_key(&edge.blocking)) {
                true => error.hint(
                    "A transaction with very many rows also locks the keys between them. Run such transactions one after the other, or raise --memory-limit.",
                ),
                false => error,
            });
        }
        Ok(Acquire::Wait(ticket))
    }

    /// Like [`LockTable::acquire`], but `false` where that would wait.
    pub fn try_acquire(&mut self, txn: TxnId, key: &[u8], mode: LockMode) -> Result<bool> {
        self.grant_at_once(txn, key, mode)
    }

    /// Of a lock that would have to be waited for: whether nothing but gateways' pools is in its way (`gateway/pools.rs`).
    pub fn is_held_by_pools_only(&self, txn: TxnId, key: &[u8], mode: LockMode) -> bool {
        let entry = self.keys.get(key).filter(|_| key::is_table_lock(key));
        entry.is_some_and(|entry| {
            let ahead = Entry::ahead(key, entry.queue.len(), entry.held_for(txn));
            entry.blockers((txn, mode), ahead).all(TxnId::is_pool)
        })
    }

    /// Locks `keys` (ascending, all different) in `Exclusive` mode if nobody holds or wants any of them,
    /// this transaction included. `false`: nothing has changed.
    pub fn acquire_fresh(&mut self, txn: TxnId, keys: &Arc<[kv::Key]>) -> Result<bool> {
        let known = if self.keys.len() < keys.len() {
            let mut known = self.keys.keys();
            known.any(|key| keys.binary_search_by(|k| k[..].cmp(key)).is_ok())
        } else {
            keys.iter().any(|key| self.keys.contains_key(&key[..]))
        };
        if known || self.batched.iter().any(|b| b.keys.holds_any(keys)) {
            return Ok(false);
        }
        let (Some(first), Some(last)) = (keys.first(), keys.last()) else {
            return Ok(true);
        };
        if self.spanning(first, last).any(|(other, _)| other != txn) {
            return Ok(false);
        }
        if let Some(spans) = self.escalate(txn, keys.len()) {
            spans.add(first, last, LockMode::Exclusive);
            return Ok(true);
        }
        let place = self.batched.iter().position(|batched| batched.txn == txn);
        let bytes = keys.len() * BATCHED_LOCK_BYTES;
        if self.bytes + bytes > self.limits.table_bytes {
            return Err(out_of_locks());
        }
        let place = place.unwrap_or_else(|| {
            self.batched.push(Batched {
                txn,
                keys: Runs::default(),
            });
            self.batched.len() - 1
        });
        match self.batched[place].keys.add(Arc::clone(keys)) {
            Ok(()) => self.bytes += bytes,
            // Its batches overlap too much to be searched.
            Err(_) => {
                for key in keys.iter() {
                    let granted = self.grant_at_once(txn, key, LockMode::Exclusive)?;
                    assert!(granted, "the keys were found free");
                }
            }
        }
        Ok(true)
    }

    /// The transaction's spans, if it is escalated already or must be for `more` locks.
    fn escalate(&mut self, txn: TxnId, more: usize) -> Option<&mut LockedSpans> {
        let room = self.limits.table_bytes;
        let most = match self.bytes {
            bytes if bytes <= room / 2 => usize::MAX,
            bytes if bytes <= room / 4 * 3 => {
                MANY_LOCKS.max(room / FAIR_SHARE / LOCK_OVERHEAD_BYTES)
            }
            _ => MANY_LOCKS,
        };
        let most = most.min(self.limits.locks_per_transaction);
        // Most of the time all transactions together have fewer.
        if self.len() + more > most {
            let batched = self.batched.iter().find(|batched| batched.txn == txn);
            let held = batched.map_or(0, |batched| batched.keys.len())
                + self
                    .transactions
                    .get(&txn)
                    .map_or(0, |held| held.keys.len());
            if held + more > most {
                return Some(self.escalated.entry(txn).or_default());
            }
        }
        self.escalated.get_mut(&txn)
    }

    /// The transactions whose spans reach into the keys from `first` to `last`.
    fn spanning(&self, first: &[u8], last: &[u8]) -> impl Iterator<Item = Lock> {
        let escalated = self.escalated.iter();
        escalated.filter_map(move |(txn, spans)| Some((*txn, spans.mode(first, Some(last))?)))
    }

    /// Of a key without an entry: whether a span of another session is in the way.
    fn is_spanned(&self, txn: TxnId, key: &[u8], mode: LockMode) -> bool {
        let blocks = |(other, held): Lock| !other.is_relative_of(txn) && held.conflicts_with(mode);
        key::is_row_lock(key) && self.spanning(key, key).any(blocks)
    }

    /// Makes it if there is none; the caller adds a holder or a waiter.
    fn entry(&mut self, key: &[u8]) -> (Key, &mut Entry) {
        let (shared, spanning) = match self.keys.get_key_value(key) {
            Some((shared, _)) => (Arc::clone(shared), Box::default()),
            // A span may reach over a table's key, from one bucket to the next.
            None if !key::is_row_lock(key) => (Arc::from(key), Box::default()),
            None => (Arc::from(key), self.spanning(key, key).collect()),
        };
        let new = || Entry {
            spanning,
            ..Entry::default()
        };
        (
            Arc::clone(&shared),
            self.keys.entry(shared).or_insert_with(new),
        )
    }

    /// Whether anybody holds or wants a key from `start` to below `end` (`None`: to the last). It looks at all keys.
    pub fn has_any(&self, start: &[u8], end: Option<&[u8]>) -> bool {
        let is_inside = |key: &[u8]| start <= key && end.is_none_or(|end| key < end);
        self.keys.keys().any(|key| is_inside(key))
            || self
                .escalated
                .values()
                .any(|spans| spans.mode(start, end).is_some())
            || self.batched.iter().any(|batched| {
                let mut batches = batched.keys.runs().flatten();
                batches.any(|keys| keys.iter().any(|key| is_inside(key)))
            })
    }

    /// The transactions that hold a key from `start` to below `end`, but for advisory locks. Ascending.
    pub fn holders(&self, start: &[u8], end: Option<&[u8]>) -> Vec<TxnId> {
        let known = self.transactions.keys().chain(self.escalated.keys());
        let mut holders: Vec<TxnId> = (known.chain(self.batched.iter().map(|it| &it.txn)))
            .copied()
            .filter(|txn| !advisory::is_name_of_locks(*txn) && self.holds_any(*txn, start, end))
            .collect();
        holders.sort_unstable();
        holders.dedup();
        holders
    }

    /// The transactions that wait for a key from `start` to below `end`, but for advisory locks. Ascending.
    pub fn waiters(&self, start: &[u8], end: Option<&[u8]>) -> Vec<TxnId> {
        let is_inside = |key: &[u8]| start <= key && end.is_none_or(|end| key < end);
        let mut waiters: Vec<TxnId> = (self.waits.values())
            .filter(|(txn, key)| !advisory::is_name_of_locks(*txn) && is_inside(key))
            .map(|(txn, _)| *txn)
            .collect();
        waiters.sort_unstable();
        waiters
    }

    /// Whether a lock from `start` to below `end` would make it one more of the [`LockTable::holders`].
    pub fn is_newcomer(&self, txn: TxnId, start: &[u8], end: Option<&[u8]>) -> bool {
        !advisory::is_name_of_locks(txn) && !self.holds_any(txn, start, end)
    }

    /// Whether it holds a key from `start` to below `end`.
    pub fn holds_any(&self, txn: TxnId, start: &[u8], end: Option<&[u8]>) -> bool {
        let is_inside = |key: &[u8]| start <= key && end.is_none_or(|end| key < end);
        let batched = self.batched.iter().filter(|batched| batched.txn == txn);
        let mut batches = batched.flat_map(|batched| batched.keys.runs().flatten());
        let (single, spans) = (self.transactions.get(&txn), self.escalated.get(&txn));
        single.is_some_and(|held| held.keys.iter().any(|key| is_inside(key)))
            || spans.is_some_and(|spans| spans.mode(start, end).is_some())
            || batches.any(|keys| {
                let first = keys.partition_point(|key| &key[..] < start);
                keys.get(first).is_some_and(|key| is_inside(key))
            })
    }

    /// Leaves the queue. Returns who is granted because of it. No effect on a granted ticket.
    pub fn cancel(&mut self, ticket: Ticket) -> Vec<Ticket> {
        let mut granted = Vec::new();
        let Some((txn, key)) = self.waits.remove(&ticket) else {
            return granted;
        };
        if let Some(held) = self.transactions.get_mut(&txn) {
            held.waiting.retain(|waiting| *waiting != ticket);
            if held.waiting.is_empty() && held.keys.is_empty() {
                self.transactions.remove(&txn);
            }
        }
        if let Some(entry) = self.keys.get_mut(&key) {
            entry.queue.retain(|waiter| waiter.ticket != ticket);
        }
        self.advance(&key, &mut granted);
        granted
    }

    /// Whether the transaction holds or waits for any lock.
    pub fn is_known(&self, txn: TxnId) -> bool {
        self.transactions.contains_key(&txn)
            || self.batched.iter().any(|batch| batch.txn == txn)
            || self.escalated.contains_key(&txn)
    }

    /// Of a transaction that was granted locks here: whether they were taken from it. To give them back is no loss.
    pub fn has_lost_locks(&self, txn: TxnId) -> bool {
        !self.is_known(txn) && !self.emptied.contains(&txn)
    }

    /// How many transactions hold or wait for locks of single keys.
    pub fn transactions(&self) -> usize {
        self.transactions.len()
    }

    /// The mode in which `txn` holds `key`.
    pub fn held(&self, txn: TxnId, key: &[u8]) -> Option<LockMode> {
        if self.batch_holder(key) == Some(txn) {
            return Some(LockMode::Exclusive);
        }
        let entry = self.keys.get(key)?;
        Some(entry.holders[entry.held_by(txn)?].1)
    }

    /// Keys that are locked or queued for. The spans of a transaction count as one.
    pub fn len(&self) -> usize {
        let batched = self.batched.iter().map(|batched| batched.keys.len());
        self.keys.len() + batched.sum::<usize>() + self.escalated.len()
    }

    pub fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.batched.is_empty() && self.escalated.is_empty()
    }

    /// Waiters in all queues.
    pub fn waiting(&self) -> usize {
        self.waits.len()
    }

    fn batch_holder(&self, key: &[u8]) -> Option<TxnId> {
        let holds = |batched: &&Batched| batched.keys.find(key).is_some();
        Some(self.batched.iter().find(holds)?.txn)
    }

    /// Makes a key that is locked in a batch an ordinary lock, so that it can be waited for.
    fn single_out(&mut self, txn: TxnId, key: &[u8]) {
        let (shared, entry) = self.entry(key);
        if entry.held_by(txn).is_none() {
            entry.holders.push((txn, LockMode::Exclusive));
            self.bytes += key.len() + LOCK_OVERHEAD_BYTES;
            self.transactions.entry(txn).or_default().keys.push(shared);
        }
    }

    fn grant_at_once(&mut self, txn: TxnId, key: &[u8], mode: LockMode) -> Result<bool> {
        match self.batch_holder(key) {
            Some(holder) if holder == txn => return Ok(true),
            Some(holder) => self.single_out(holder, key),
            None => {}
        }
        self.has_relatives |= txn != txn.relative(0);
        if let Some(entry) = self.keys.get_mut(key) {
            entry.forget_ended(&self.escalated);
            if let Some(at) = entry.held_by(txn)
                && entry.holders[at].1 >= mode
            {
                return Ok(true);
            }
            let ahead = Entry::ahead(key, entry.place_for(txn), entry.held_for(txn));
            if entry.blockers((txn, mode), ahead).next().is_some() {
                return Ok(false);
            }
            if entry.held_by(txn).is_some() {
                set_mode(entry, txn, mode);
                return Ok(true);
            }
        } else if self.is_spanned(txn, key, mode) {
            return Ok(false);
        }
        if key::is_row_lock(key)
            && let Some(spans) = self.escalate(txn, 1)
        {
            spans.add(key, key, mode);
            if let Some(entry) = self.keys.get_mut(key)
                && !entry.spanning.contains(&(txn, mode))
            {
                entry.spanning = [&entry.spanning[..], &[(txn, mode)]].concat().into();
            }
            return Ok(true);
        }
        let bytes = key.len() + LOCK_OVERHEAD_BYTES;
        if self.bytes + bytes > self.limits.table_bytes {
            return Err(out_of_locks());
        }
        self.bytes += bytes;
        let (shared, entry) = self.entry(key);
        entry.holders.push((txn, mode));
        self.transactions.entry(txn).or_default().keys.push(shared);
        Ok(true)
    }

    /// Grants to those in the queue who need not wait any more, in their order; forgets an unused key.
    fn advance(&mut self, key: &Key, granted: &mut Vec<Ticket>) {
        let Some(entry) = self.keys.get_mut(key) else {
            return;
        };
        entry.forget_ended(&self.escalated);
        let mut place = 0;
        while let Some(waiter) = entry.queue.get(place) {
            let ahead = Entry::ahead(key, place, waiter.upgrade);
            let lock = (waiter.txn, waiter.mode);
            if entry.blockers(lock, ahead).next().is_some() {
                place += 1;
                continue;
            }
            let Some(waiter) = entry.queue.remove(place) else {
                break;
            };
            self.waits.remove(&waiter.ticket);
            let held = self.transactions.entry(waiter.txn).or_default();
            held.waiting.retain(|ticket| *ticket != waiter.ticket);
            if entry.held_by(waiter.txn).is_some() {
                set_mode(entry, waiter.txn, waiter.mode);
            } else {
                entry.holders.push((waiter.txn, waiter.mode));
                held.keys.push(Arc::clone(key));
                // The limit is checked where waiting begins; those few above it are let through.
                self.bytes += key.len() + LOCK_OVERHEAD_BYTES;
            }
            if self.has_relatives || !held.waiting.is_empty() {
                let repeated = entry
                    .queue
                    .iter_mut()
                    .filter(|it| it.txn.is_relative_of(waiter.txn));
                repeated.for_each(|it| it.upgrade = true);
            }
            granted.push(waiter.ticket);
        }
        if entry.holders.is_empty() && entry.queue.is_empty() {
            self.keys.remove(key);
        }
    }
}

fn set_mode(entry: &mut Entry, txn: TxnId, mode: LockMode) {
    if let Some(at) = entry.held_by(txn) {
        let held = &mut entry.holders[at].1;
        *held = (*held).max(mode);
    }
}

fn out_of_locks() -> Error {
    Error::new(SqlState::OUT_OF_MEMORY, "out of memory for locks")
        .hint("Lock fewer rows in one transaction, or commit in smaller steps.")
}

#[cfg(test)]
#[path = "lock_table_tests.rs"]
mod tests;

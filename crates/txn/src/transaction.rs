//! One transaction, owned by one session.
//!
//! # Life
//! ```text
//!   begin ──► statements ──► commit ──► (the shard releases the locks)
//!                │  ▲
//!     savepoint  ▼  │ rollback_to          rollback or drop ──► locks released at once
//! ```
//!
//! # Reads
//! READ COMMITTED takes a new snapshot with every statement ([`Transaction::begin_statement`]); the
//! other two levels take one with the first. To read before that is an error of the caller's. A read sees the transaction's own buffered writes, then
//! its snapshot. SERIALIZABLE remembers which spans were read, and has them validated at commit.
//!
//! # Writes
//! Buffered here until commit, in memory or on disk (`large`); nobody else sees them. Whoever writes a key must have locked it (in
//! `NoKeyUpdate` or stronger): the lock keeps two writers apart, and [`Transaction::lock_and_get`]
//! reads the newest version under it, so an update is never lost. Two keys of one row (table and
//! index entries) are covered by the row's lock.
//!
//! # Many new rows
//! A bulk load locks and buffers a batch at a time ([`Transaction::lock_fresh`],
//! [`Transaction::put_fresh`]): the same locks, without a note for each. They are held until the end of
//! the transaction, so there are no batches while a savepoint is set, but for a statement's own.
//!
//! # Uniqueness
//! `lock_and_get(key, Exclusive)` and finding nothing makes `key` the transaction's own to insert: a
//! second inserter of the same key waits, and then finds the first one's row.

mod ahead;
mod departures;
mod large;
mod locking;
mod many_rows;
mod nested;
mod preparing;
mod release;
mod scratch;
mod snapshots;

pub use ahead::LockedRow;
pub use departures::RowWatch;
pub use nested::Suspended;
pub use scratch::{KeySet, ScratchPage};

use crate::budget::Charge;
use crate::coordinator::Shared;
use crate::fresh::FreshRows;
use crate::kv::{
    CommitRequest, Committed, Isolation, Key, ScanPage, ScanRequest, Span, Staged, TxnId, Value,
};
use crate::merge::merge;
use crate::overlay::Overlay;
use crate::read_set::ReadSet;
use crate::savepoint::{Counts, SavepointId, WriteBuffer, cost, fresh_cost};
use crate::snapshots::Slot;
use crate::unlocks::Unlocks;
use ahead::KnownRows;
use departures::Departures;
use locking::{Note, Strengthened};
use rustc_hash::FxHashMap;
use std::sync::Arc;
use types::env::ScratchFile;
use types::{Error, MaybeReady, Result, SqlState, Timestamp, long_work};

/// Memory of a remembered lock beside its key, or of a span that was read.
const NOTE_BYTES: usize = 96;
/// Batches of new rows refused in a row before a transaction goes row by row for good: its rows
/// exist already, or their order has nothing to do with their keys.
const FRESH_REFUSALS: u32 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Active,
    /// See [`Transaction::view`].
    View {
        of_read_only: bool,
    },
    /// Committed or rolled back, or its commit is in the hands of the shard.
    Ended,
}

/// Which snapshots a transaction takes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReadTime {
    /// Those that hold every commit acknowledged before.
    #[default]
    Newest,
    /// See [`crate::kv::Shards::closed_timestamp`].
    Closed { at_least: Timestamp },
    /// This one, which is not in the future. The transaction cannot write meanwhile.
    At(Timestamp),
}

/// See the module.
pub struct Transaction {
    shared: Arc<Shared>,
    id: TxnId,
    isolation: Isolation,
    read_only: bool,
    /// It became read-only after a write, or behind a savepoint that undoes that: it may commit writes all the same.
    is_read_only_in_part: bool,
    /// See [`Transaction::set_private_tables`].
    private_tables: Vec<u32>,
    read_time: ReadTime,
    state: State,
    /// Of the current statement; `None` before the first.
    snapshot: Option<Timestamp>,
    scoped: bool,
    /// See [`Transaction::fix_snapshot`].
    fixed: Option<Timestamp>,
    /// What the snapshot may be read for, to notice whoever reads elsewhere.
    #[cfg(debug_assertions)]
    scope: Vec<Span>,
    /// Holds the history of the snapshot.
    slot: Option<Slot>,
    statements: u32,
    buffer: WriteBuffer,
    /// See [`Transaction::stage`].
    staged: Vec<Staged>,
    /// See [`Transaction::write_page`].
    pages: Option<Arc<dyn ScratchFile>>,
    /// Keys locked, or queued for.
    locks: FxHashMap<Key, Note>,
    /// Those that were asked for in a stronger mode behind a savepoint, in that order.
    strengthened: Vec<Strengthened>,
    /// The keys of `locks` in the order in which they were first asked for.
    lock_log: Vec<Key>,
    /// `false`: they have been too many. Locks of further rows are not noted, and so held until the end.
    notes_rows: bool,
    /// How many keys the statements before the present one had asked for.
    locks_before_statement: usize,
    /// Batches of new keys that the shard would not lock, one after the other.
    fresh_refused: u32,
    /// The shards know of it, and must hear of its end, also if it holds no lock any more.
    asked_for_locks: bool,
    /// See [`Transaction::note_explicit_locks`].
    has_explicit_locks: bool,
    /// Those of its session.
    unlocks: Option<Arc<Unlocks>>,
    reads: ReadSet,
    /// See [`Transaction::require_unchanged`].
    unchanged_since: Option<Timestamp>,
    known: KnownRows,
    departures: Departures,
    charge: Charge,
}

impl Transaction {
    pub(crate) fn new(
        shared: Arc<Shared>,
        id: TxnId,
        isolation: Isolation,
        read_only: bool,
    ) -> Self {
        Transaction {
            shared,
            id,
            isolation,
            read_only,
            is_read_only_in_part: false,
            private_tables: Vec::new(),
            read_time: ReadTime::Newest,
            state: State::Active,
            snapshot: None,
            scoped: false,
            fixed: None,
            #[cfg(debug_assertions)]
            scope: Vec::new(),
            slot: None,
            statements: 0,
            buffer: WriteBuffer::default(),
            staged: Vec::new(),
            pages: None,
            notes_rows: true,
            locks: FxHashMap::default(),
            strengthened: Vec::new(),
            lock_log: Vec::new(),
            locks_before_statement: 0,
            fresh_refused: 0,
            asked_for_locks: false,
            has_explicit_locks: false,
            unlocks: None,
            reads: ReadSet::default(),
            unchanged_since: None,
            known: KnownRows::default(),
            departures: Departures::default(),
            charge: Charge::default(),
        }
    }

    pub fn id(&self) -> TxnId {
        self.id
    }

    /// Whether other transactions may be waiting for this one.
    pub fn holds_locks(&self) -> bool {
        self.asked_for_locks
    }

    pub fn isolation(&self) -> Isolation {
        self.isolation
    }

    pub fn is_read_only(&self) -> bool {
        self.read_only
    }

    /// It is not read-only, and not reading as of a moment that was chosen for it.
    pub fn may_write(&self) -> bool {
        !self.read_only && !matches!(self.read_time, ReadTime::At(_))
    }

    /// The data ids of tables that no other session reads. It may write those although it is read-only, and still counts as running at
    /// the instant of its snapshot.
    pub fn set_private_tables(&mut self, tables: Vec<u32>) {
        self.private_tables = tables;
    }

    /// [`Transaction::may_write`] of a key, or of all that begin with a table's prefix.
    pub fn may_write_at(&self, key: &[u8]) -> bool {
        let has_key = |table: &u32| key.starts_with(&types::key::table_prefix(*table));
        self.may_write()
            || self.state == State::Active
                && !matches!(self.read_time, ReadTime::At(_))
                && self.private_tables.iter().any(has_key)
    }

    pub fn read_time(&self) -> ReadTime {
        self.read_time
    }

    /// For the snapshots that are taken from now on.
    pub fn set_read_time(&mut self, time: ReadTime) {
        self.read_time = time;
    }

    /// `SET TRANSACTION READ ONLY | READ WRITE`.
    pub fn set_read_only(&mut self, read_only: bool) {
        if read_only && !self.read_only {
            self.is_read_only_in_part |= self.has_writes() || self.buffer.must_release_locks();
        }
        self.read_only = read_only;
    }

    /// `SET TRANSACTION ISOLATION LEVEL`: only before the first statement (25001).
    pub fn set_isolation(&mut self, isolation: Isolation) -> Result<()> {
        if self.snapshot.is_some() && isolation != self.isolation {
            return Err(Error::new(
                SqlState::ACTIVE_SQL_TRANSACTION,
                "SET TRANSACTION ISOLATION LEVEL must be called before any query",
            ));
        }
        self.isolation = isolation;
        Ok(())
    }

    /// Whether it has had a statement.
    pub fn has_begun(&self) -> bool {
        self.snapshot.is_some()
    }

    /// The snapshot of the current statement.
    pub fn read_timestamp(&self) -> Result<Timestamp> {
        self.snapshot
            .ok_or_else(|| Error::internal("a transaction reads before its first statement"))
    }

    pub fn get(&mut self, key: &[u8]) -> MaybeReady<Result<Option<Value>>> {
        let at = match self.read_timestamp() {
            Ok(at) => at,
            Err(error) => return MaybeReady::ready(Err(error)),
        };
        if let Some(own) = self.buffer.writes().get(key).transpose() {
            return MaybeReady::ready(own);
        }
        #[cfg(debug_assertions)]
        self.assert_in_scope(key, key);
        if let Err(error) = self.note_key(key) {
            return MaybeReady::ready(Err(error));
        }
        if let Some(known) = self.known.get(key, None) {
            return MaybeReady::ready(Ok(known.value));
        }
        self.shared
            .shards
            .get(key, at)
            .map(|found| found.map(|version| version.map(|(value, _)| value)))
    }

    /// A page of the span, own writes merged in ([`crate::OWN_WRITE`] as their timestamp). `resume`
    /// says where to go on, as the next `start` or, reversed, as the next `end`. A page that has one may be
    /// short, and empty if this transaction has deleted its rows.
    pub fn scan(
        &mut self,
        mut span: Span,
        reverse: bool,
        limit: usize,
        limit_bytes: usize,
    ) -> MaybeReady<Result<ScanPage>> {
        let at = match self.read_timestamp() {
            Ok(at) => at,
            Err(error) => return MaybeReady::ready(Err(error)),
        };
        #[cfg(debug_assertions)]
        self.assert_in_scope(&span.start, &span.end);
        loop {
            let (own, own_last) =
                match self
                    .buffer
                    .writes()
                    .page(&span, reverse, limit, limit_bytes)
                {
                    Ok(page) => page,
                    Err(error) => return MaybeReady::ready(Err(error)),
                };
            let request = ScanRequest {
                span: span.clone(),
                at,
                reverse,
                limit,
                limit_bytes,
            };
            let page = match self.shared.shards.scan(request) {
                MaybeReady::Ready(Some(Ok(page))) => page,
                MaybeReady::Ready(other) => return MaybeReady::Ready(other),
                MaybeReady::Pending(page) => {
                    // How far the page will reach is not known yet, so all of it counts as read.
                    if let Err(error) = self.note_scan(span) {
                        return MaybeReady::ready(Err(error));
                    }
                    return MaybeReady::pending(async move {
                        let page = page.await?;
                        Ok(merge(own, own_last, page, reverse, limit, limit_bytes))
                    });
                }
            };
            let page = merge(own, own_last, page, reverse, limit, limit_bytes);
            let mut seen = span.clone();
            if let Some(resume) = &page.resume {
                if reverse {
                    seen.start = resume.clone();
                    span.end = resume.clone();
                } else {
                    seen.end = resume.clone();
                    span.start = resume.clone();
                }
            }
            if let Err(error) = self.note_scan(seen) {
                return MaybeReady::ready(Err(error));
            }
            // All rows of the page were deleted by this transaction: the next one, then.
            if page.rows.is_empty() && page.resume.is_some() {
                continue;
            }
            return MaybeReady::ready(Ok(page));
        }
    }

    /// Buffers a write. The key must be covered by a lock of this transaction (see the module).
    pub fn put(&mut self, key: impl Into<Key>, value: impl Into<Value>) -> Result<()> {
        let value = value.into();
        // It could not be sent to the shard's other replicas, whose logs would end before it.
        if value.len() > types::row::MAX_ROW_BYTES {
            return Err(types::row::too_big(value.len()));
        }
        self.write(key.into(), Some(value))
    }

    /// Buffers a deletion. As [`Transaction::put`].
    pub fn delete(&mut self, key: impl Into<Key>) -> Result<()> {
        self.write(key.into(), None)
    }

    /// Whether batches of new rows are worth a try.
    pub fn takes_fresh(&self) -> bool {
        self.may_write()
            && !self.validates()
            && !self.buffer.must_release_locks()
            && self.fresh_refused < FRESH_REFUSALS
    }

    /// Whether none of these rows, of one insertion, was written by this transaction before, and
    /// then locks the keys of those in `unique` for insertion. `false`: insert them row by row, which
    /// waits where another transaction is in the way, and finds rows that are there already.
    pub fn lock_fresh(&mut self, rows: &[FreshRows], unique: &[bool]) -> MaybeReady<Result<bool>> {
        if !self.takes_fresh() {
            return MaybeReady::ready(Ok(false));
        }
        let written = self.buffer.writes();
        for (rows, unique) in rows.iter().zip(unique) {
            let held = match unique {
                true => written.holds_any(rows.keys()),
                // They take the place of what is on disk.
                false => Ok(written.memory.holds_any(rows.keys())),
            };
            if held != Ok(false) {
                return MaybeReady::ready(held.map(|_| false));
            }
        }
        let mut answers = Vec::new();
        for (rows, _) in rows.iter().zip(unique).filter(|(_, unique)| **unique) {
            self.asked_for_locks = true;
            match self.shared.shards.lock_fresh(self.id, rows.keys()) {
                MaybeReady::Ready(Some(Ok(true))) => {}
                MaybeReady::Ready(Some(Ok(false))) => {
                    self.fresh_refused += 1;
                    return MaybeReady::ready(Ok(false));
                }
                MaybeReady::Ready(other) => return MaybeReady::Ready(other),
                MaybeReady::Pending(answer) => answers.push(answer),
            }
        }
        if answers.is_empty() {
            self.fresh_refused = 0;
            return MaybeReady::ready(Ok(true));
        }
        MaybeReady::pending(async move {
            for answer in answers {
                if !answer.await? {
                    return Ok(false);
                }
            }
            Ok(true)
        })
    }

    /// Buffers new rows, after [`Transaction::lock_fresh`] said `true`.
    pub fn put_fresh(&mut self, rows: FreshRows) -> Result<()> {
        self.pay_write(fresh_cost(&rows))?;
        self.buffer.put_fresh(rows);
        Ok(())
    }

    /// Whether this transaction itself has written a value under the key. Asks nobody.
    pub fn has_written(&self, key: &[u8]) -> Result<bool> {
        Ok(self.written(key)?.is_some())
    }

    /// That value.
    pub fn written(&self, key: &[u8]) -> Result<Option<Value>> {
        Ok(self.buffer.writes().get(key)?.flatten())
    }

    /// Buffers rows of a table or index that this transaction has made: nobody else knows of it, so none of its keys
    /// was written by others, and no lock of theirs is needed. `false`: nothing is done, because this transaction has
    /// written one of the keys before; then write them one by one.
    pub fn put_own(&mut self, rows: FreshRows) -> Result<bool> {
        if self.buffer.writes().holds_any(rows.keys())? {
            return Ok(false);
        }
        if self.read_only {
            return Err(read_only());
        }
        self.pay_write(fresh_cost(&rows))?;
        self.buffer.put_fresh(rows);
        Ok(true)
    }

    pub fn savepoint(&mut self) -> SavepointId {
        self.buffer.savepoint(self.counts(), false)
    }

    /// A savepoint that undoes a statement which has failed. The transaction then ends, or runs the statement again, so the locks of
    /// batches may stay.
    pub fn statement_savepoint(&mut self) -> SavepointId {
        self.buffer.savepoint(self.counts(), true)
    }

    fn counts(&self) -> Counts {
        Counts {
            locks: self.lock_log.len(),
            departures: self.departures.next,
        }
    }

    /// Forgets the savepoint and those after it; what was done since stays.
    pub fn release_savepoint(&mut self, savepoint: SavepointId) -> Result<()> {
        let freed = self.buffer.release(savepoint).ok_or_else(no_savepoint)?;
        self.charge.remove(freed);
        if !self.buffer.must_release_locks() {
            self.strengthened.clear();
        }
        Ok(())
    }

    /// Undoes what was written since, and makes its locks what they were. The savepoint stays set.
    pub fn rollback_to(&mut self, savepoint: SavepointId) -> Result<()> {
        let locks = self.undo_writes_to(savepoint)?;
        if locks < self.lock_log.len() {
            self.note_next_unlock();
            self.unlock_since(locks);
        }
        self.weaken_since(savepoint);
        Ok(())
    }

    /// The same, but all locks stay. Returns how many there were at the savepoint.
    pub fn undo_writes_to(&mut self, savepoint: SavepointId) -> Result<usize> {
        self.known.forget();
        let undone = self.buffer.rollback_to(savepoint);
        let (counts, freed) = undone.ok_or_else(no_savepoint)?;
        self.charge.remove(freed);
        self.departures.undo_from(counts.departures);
        Ok(counts.locks)
    }

    pub fn has_writes(&self) -> bool {
        !self.buffer.writes().is_empty()
    }

    /// Writes in memory, by key.
    #[cfg(test)]
    pub(crate) fn writes_len(&self) -> usize {
        self.buffer.writes().memory.len()
    }

    /// The buffered writes as they are now, for a view that outlives this borrow; `None` if there
    /// are none.
    pub fn overlay(&self) -> Option<Overlay> {
        (!self.buffer.writes().is_empty()).then(|| self.buffer.writes().clone())
    }

    /// Whether spans read through a view must be told to [`Transaction::note_reads`].
    pub fn notes_reads(&self) -> bool {
        self.validates()
    }

    /// Spans that were read through a view of this transaction's snapshot.
    pub fn note_reads(&mut self, spans: Vec<Span>) -> Result<()> {
        for span in spans {
            self.note_scan(span)?;
        }
        Ok(())
    }

    /// For READ COMMITTED, once: the commit fails (40001) if another transaction has written into the spans after `since`.
    pub fn require_unchanged(&mut self, spans: impl Iterator<Item = Span>, since: Timestamp) {
        assert!(self.isolation == Isolation::ReadCommitted && self.unchanged_since.is_none());
        self.unchanged_since = Some(since);
        spans.for_each(|span| self.reads.add(span));
    }

    /// Keeps what the current snapshot sees from being collected, also after this transaction.
    pub fn hold_snapshot(&mut self) -> Result<SnapshotGuard> {
        let at = self.read_timestamp()?;
        Ok(SnapshotGuard::new(&self.shared, self.id.0 as u64, at))
    }

    /// Commits, durably and visibly to all who begin afterwards. Without writes there is nothing to
    /// do but release locks. The transaction has ended, whatever the outcome.
    pub fn commit(&mut self) -> MaybeReady<Result<Committed>> {
        if self.state == State::Ended {
            return MaybeReady::ready(Err(Error::internal("the transaction has ended already")));
        }
        if self.buffer.writes().is_empty() {
            return self.commit_without_writes();
        }
        let mut request = CommitRequest {
            txn: self.id,
            // Without a snapshot nothing was read that would have to be validated.
            read_at: self
                .unchanged_since
                .or(self.snapshot)
                .unwrap_or(Timestamp::ZERO),
            read_spans: std::mem::take(&mut self.reads).into_spans(),
            isolation: Some(self.isolation),
            writes: Vec::new(),
            staged: self.staged.clone(),
            not_after: Timestamp::MAX,
            reads_promised: false,
            participants: None,
        };
        if self.has_locks_beside_writes() {
            self.note_next_unlock();
        }
        // From here on the locks are the shard's. The memory stays charged until the session lets
        // go of the transaction.
        self.state = State::Ended;
        self.leave_snapshot();
        types::trace::Span::child("commit").around(|| {
            if self.is_large() {
                return self.commit_large(request);
            }
            request.writes = self.buffer.writes().memory.sorted();
            self.shared.shards.commit(request)
        })
    }

    /// Forgets all writes and releases all locks. Harmless after the end.
    pub fn rollback(&mut self) {
        if self.state == State::Active {
            self.state = State::Ended;
            if self.asked_for_locks {
                if self.keeps_others_out() {
                    self.note_next_unlock();
                }
                self.shared.shards.unlock_all(self.id);
            }
            self.leave_snapshot();
        }
        if let Some(file) = self.pages.take() {
            long_work::discard(file);
        }
        // Everything that takes memory is charged.
        if self.charge.is_taken() {
            let garbage = (
                self.buffer.clear(),
                std::mem::take(&mut self.reads),
                std::mem::take(&mut self.locks),
                std::mem::take(&mut self.strengthened),
                std::mem::take(&mut self.lock_log),
            );
            match self.charge.is_large() {
                true => long_work::discard(garbage),
                false => drop(garbage),
            }
            self.charge.clear(&self.shared.budget);
        }
    }

    fn write(&mut self, key: Key, value: Option<Value>) -> Result<()> {
        if !self.may_write_at(&key) {
            return Err(read_only());
        }
        self.pay_write(cost(&key, value.as_deref()))?;
        let freed = self.buffer.put(key, value);
        self.charge.remove(freed);
        Ok(())
    }

    /// Whether reads must be remembered. Not for a read-only transaction: it runs at the instant of
    /// its snapshot.
    fn validates(&self) -> bool {
        self.isolation == Isolation::Serializable
            && (!self.read_only || self.is_read_only_in_part || self.is_view())
    }

    fn note_key(&mut self, key: &[u8]) -> Result<()> {
        if self.validates() {
            self.pay_read(2 * key.len())?;
            self.reads.add_key(key);
        }
        Ok(())
    }

    fn note_scan(&mut self, span: Span) -> Result<()> {
        if self.validates() {
            self.pay_read(span.start.len() + span.end.len())?;
            self.reads.add(span);
        }
        Ok(())
    }

    fn pay(&mut self, bytes: usize) -> Result<()> {
        let limit = self.shared.limits.transaction_bytes;
        self.charge.add(&self.shared.budget, limit, bytes)
    }
}

/// See [`Transaction::hold_snapshot`].
pub struct SnapshotGuard {
    shared: Arc<Shared>,
    slot: Option<Slot>,
}

impl SnapshotGuard {
    /// `hint` spreads guards over the slots.
    pub(crate) fn new(shared: &Arc<Shared>, hint: u64, at: Timestamp) -> SnapshotGuard {
        let slot = shared.snapshots.enter(hint);
        shared.snapshots.choose(&slot, at);
        SnapshotGuard {
            shared: Arc::clone(shared),
            slot: Some(slot),
        }
    }
}

impl Drop for SnapshotGuard {
    fn drop(&mut self) {
        if let Some(slot) = self.slot.take() {
            self.shared.snapshots.leave(slot);
        }
    }
}

impl Drop for Transaction {
    fn drop(&mut self) {
        self.rollback();
    }
}

fn read_only() -> Error {
    Error::new(
        SqlState::READ_ONLY_SQL_TRANSACTION,
        "cannot write in a read-only transaction",
    )
}

fn no_savepoint() -> Error {
    Error::new(
        SqlState::INVALID_SAVEPOINT_SPECIFICATION,
        "savepoint does not exist",
    )
}

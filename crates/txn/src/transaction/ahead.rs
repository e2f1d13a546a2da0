//! What a statement asks for before it runs, and rows that come with their locks.
//!
//! At a lease holder on this node each question is answered at once, so they are asked one by one. On another node
//! each is an exchange, which costs more than its answer. So a statement that knows its first row says so when
//! it begins ([`Transaction::begin_with`]): its tables' locks, its snapshot and that row, locked if it is to be
//! changed, come in one exchange ([`crate::kv::Shards::open`]). A statement that locks many rows asks for some hundred
//! at a time ([`Transaction::lock_ahead`]). Rows that came so are remembered until the next snapshot ([`KnownRows`]).

use super::{NOTE_BYTES, ReadTime, Transaction};
use crate::kv::{
    Isolation, Key, LockMode, Opening, Point, ReadScope, Span, Value, Version, WaitPolicy,
};
use crate::newest::{judge, newest};
use rustc_hash::FxHashMap;
use smallvec::SmallVec;
use std::sync::Arc;
use types::{MaybeReady, Result, Timestamp};

/// What [`Transaction::lock_and_get`] found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LockedRow {
    /// Another transaction holds the row and the policy was to skip.
    Skipped,
    /// The newest version is the one the statement's snapshot sees (or the transaction's own write).
    Unchanged(Option<Value>),
    /// READ COMMITTED only: the newest version was committed after the snapshot. The statement's
    /// condition must be evaluated again on it.
    Changed(Option<Value>),
}

/// Most rows that are locked ahead of their turn.
pub(super) const ROWS_AHEAD: usize = 128;
/// The latest so many are remembered at least: rows, and the entries of their unique indexes. At most twice as many are, so their
/// memory is bounded by what a few exchanges carry.
const ROWS_KNOWN: usize = 4 * ROWS_AHEAD;

/// Rows that other nodes told the present statement. Nobody changes a locked one (whoever wants its key only may change the
/// rest: those see the row as it was when it was locked), so it needs not be asked for again.
#[derive(Default)]
pub(super) struct KnownRows {
    latest: FxHashMap<Key, Known>,
    /// Empty unless `latest` has been full.
    earlier: FxHashMap<Key, Known>,
}

struct Known {
    /// As its newest version; `None`: as of the snapshot.
    lock: Option<LockMode>,
    version: Version,
}

impl KnownRows {
    pub(super) fn forget(&mut self) {
        for rows in self.maps() {
            rows.clear();
        }
    }

    pub(super) fn forget_row(&mut self, key: &[u8]) {
        for rows in self.maps() {
            rows.remove(key);
        }
    }

    /// The row as it was locked in `lock` or stronger, or as the snapshot has it.
    pub(super) fn get(&self, key: &[u8], lock: Option<LockMode>) -> Option<Version> {
        let known = self.find(key)?;
        let fits = match lock {
            Some(_) => known.lock >= lock,
            None => known.lock.is_none(),
        };
        fits.then(|| known.version.clone())
    }

    pub(super) fn holds(&self, key: &[u8], lock: LockMode) -> bool {
        self.find(key).is_some_and(|known| known.lock >= Some(lock))
    }

    fn find(&self, key: &[u8]) -> Option<&Known> {
        let maps = [&self.latest, &self.earlier].into_iter();
        maps.filter(|it| !it.is_empty()).find_map(|it| it.get(key))
    }

    /// Those that are not empty.
    fn maps(&mut self) -> impl Iterator<Item = &mut FxHashMap<Key, Known>> {
        let maps = [&mut self.latest, &mut self.earlier].into_iter();
        maps.filter(|it| !it.is_empty())
    }

    /// Makes room for more, if necessary at the cost of the oldest.
    pub(super) fn expect(&mut self, rows: usize) {
        if self.latest.len() + rows > ROWS_KNOWN {
            std::mem::swap(&mut self.latest, &mut self.earlier);
            self.latest.clear();
        }
    }

    pub(super) fn add(&mut self, key: Key, lock: Option<LockMode>, version: Version) {
        self.latest.insert(key, Known { lock, version });
    }
}

/// Whether the span is that of this key alone.
fn is_row(span: &Span, key: &[u8]) -> bool {
    let (first, end) = (&span.start[..], &span.end[..]);
    first == key && end.split_last() == Some((&0, key))
}

impl Transaction {
    /// Begins a statement that locks `tables` in `KeyShare` and then reads within `scope` only, first of all `point`
    /// perhaps: as [`Transaction::lock`] for each and [`Transaction::begin_statement`] do. An error does not mean
    /// that nothing was locked.
    pub async fn begin_with(
        &mut self,
        tables: &[&[u8]],
        policy: WaitPolicy,
        scope: ReadScope<'_>,
        point: Option<Point<'_>>,
    ) -> Result<Timestamp> {
        if let Some(at) = self.open(tables, policy, scope, point).await? {
            return Ok(at);
        }
        let is_new = point.is_some()
            && tables
                .iter()
                .any(|key| !self.holds(key, LockMode::KeyShare));
        for key in tables {
            let granted = self.lock(key, LockMode::KeyShare, policy).await?;
            if granted && !self.holds(key, LockMode::KeyShare) {
                // Another node has granted it: the next statement need not ask again.
                self.note_lock(key, LockMode::KeyShare, true);
            }
        }
        // Without the tables' locks, which lie in another shard, the rest may take one exchange.
        if is_new && let Some(at) = self.open(&[], policy, scope, point).await? {
            return Ok(at);
        }
        self.begin_statement(scope).await
    }

    /// `None`: it takes several exchanges, or none.
    async fn open(
        &mut self,
        tables: &[&[u8]],
        policy: WaitPolicy,
        scope: ReadScope<'_>,
        point: Option<Point<'_>>,
    ) -> Result<Option<Timestamp>> {
        // At the other levels only the first statement takes a snapshot, and one of everything.
        let ReadScope::Spans(spans) = scope else {
            return Ok(None);
        };
        self.locks_before_statement = self.lock_log.len();
        let shards = &self.shared.shards;
        if self.isolation != Isolation::ReadCommitted
            || self.read_time != ReadTime::Newest
            || !(spans.is_empty() || spans.iter().any(|span| shards.asks_for_points(span)))
        {
            return Ok(None);
        }
        let missing = tables
            .iter()
            .copied()
            .filter(|key| !self.holds(key, LockMode::KeyShare));
        let tables: SmallVec<[&[u8]; 4]> = missing.collect();
        let is_own = |point: &Point<'_>| {
            let locked = point.lock.is_some_and(|mode| self.holds(point.key, mode));
            locked || self.buffer.writes().may_hold(point.key)
        };
        if let (
            Some(at),
            Some(Point {
                key, lock: None, ..
            }),
            [span],
        ) = (self.snapshot, point, spans)
            && tables.is_empty()
            && self.buffer.writes().get(key)?.is_some()
            && is_row(span, key)
        {
            // All that it reads is its own. Any snapshot will do.
            self.statements = self.statements.saturating_add(1);
            self.known.forget();
            self.note_scope(scope);
            return Ok(Some(at));
        }
        let point = point.filter(|point| !is_own(point));
        let row = point.and_then(|point| Some((point.key, point.lock?)));
        let locks: SmallVec<[(&[u8], LockMode); 5]> = tables
            .iter()
            .map(|key| (*key, LockMode::KeyShare))
            .chain(row)
            .collect();
        let new = locks
            .iter()
            .filter(|(key, _)| !self.locks.contains_key(*key));
        let bytes = new.map(|(key, _)| key.len() + NOTE_BYTES).sum();
        self.pay_notes(bytes)?;
        if !locks.is_empty() {
            self.begin_to_lock()?;
        }
        self.begin_choice();
        let asked = self.shared.shards.open(&Opening {
            txn: self.id,
            tables: &tables,
            scope: Some(scope),
            point,
            policy,
        });
        let Some(answer) = asked else {
            self.charge.remove(bytes);
            return Ok(None);
        };
        // If this future is dropped, the locks may be granted all the same.
        for (key, mode) in &locks {
            self.note_lock(key, *mode, false);
        }
        self.statements = self.statements.saturating_add(1);
        let (taken, found) = match answer.await {
            Ok(opened) => (Ok(opened.at), opened.point),
            Err(error) => (Err(error), None),
        };
        let at = self.end_choice(scope, taken)?;
        for (key, mode) in &locks {
            // The row may have been skipped: see `Opened::point`.
            match found.is_none() && row.is_some_and(|(row, _)| row == *key) {
                true => self.let_go(key),
                false => self.note_lock(key, *mode, true),
            }
        }
        if let (Some(point), Some(version)) = (point, found) {
            let key = Key::copy_from_slice(point.key);
            self.known.add(key, point.lock, version);
        }
        Ok(Some(at))
    }

    /// The row that came with the present statement's snapshot, if one did: its key, and its value if it is there.
    pub fn opened_row(&self) -> Option<(Key, Option<Value>)> {
        let (key, known) = self
            .known
            .latest
            .iter()
            .find(|(_, known)| known.lock.is_none())?;
        Some((key.clone(), known.version.value.clone()))
    }

    /// Whether [`Transaction::get`] would find the row. One that came locked with the snapshot is not asked for again.
    pub async fn sees(&mut self, key: &[u8]) -> Result<bool> {
        let snapshot = self.read_timestamp()?;
        match self.known.get(key, Some(LockMode::Share)) {
            Some(known) if known.at <= Some(snapshot) && !self.buffer.writes().may_hold(key) => {
                Ok(known.value.is_some())
            }
            _ => Ok(self.get(key).await?.is_some()),
        }
    }

    /// Takes another snapshot for a statement that has done nothing yet, and is to read more than its scope.
    pub async fn widen_scope(&mut self, scope: ReadScope<'_>) -> Result<()> {
        if self.scoped {
            self.take_snapshot(scope).await?;
        }
        Ok(())
    }

    /// Locks a row, then reads its newest committed version (or the own write). Under REPEATABLE
    /// READ and SERIALIZABLE a version newer than the snapshot is 40001. READ COMMITTED needs no
    /// snapshot for it: before the first statement nothing counts as changed.
    pub fn lock_and_get(
        &mut self,
        key: &[u8],
        mode: LockMode,
        policy: WaitPolicy,
    ) -> MaybeReady<Result<LockedRow>> {
        let at = match (self.isolation, self.read_timestamp()) {
            (_, Ok(at)) => at,
            (Isolation::ReadCommitted, Err(_)) => Timestamp::MAX,
            (_, Err(error)) => return MaybeReady::ready(Err(error)),
        };
        self.lock_and_judge(key, mode, policy, at)
    }

    /// The same in `Exclusive` mode, for a caller that only asks whether the key is free. Under READ COMMITTED nothing counts as
    /// changed, which spares looking for when a row was deleted.
    pub fn lock_to_insert(
        &mut self,
        key: &[u8],
        policy: WaitPolicy,
    ) -> MaybeReady<Result<LockedRow>> {
        let mode = LockMode::Exclusive;
        match self.isolation {
            Isolation::ReadCommitted => self.lock_and_judge(key, mode, policy, Timestamp::MAX),
            _ => self.lock_and_get(key, mode, policy),
        }
    }

    /// As [`Transaction::lock_and_get`] of a key whose lock was asked for before, which is left as weak as it is. `Skipped`: it
    /// was not asked for.
    pub async fn get_locked(&mut self, key: &[u8]) -> Result<LockedRow> {
        if !self.locks.contains_key(key) {
            return Ok(LockedRow::Skipped);
        }
        if let Some(own) = self.buffer.writes().get(key)? {
            return Ok(LockedRow::Unchanged(own));
        }
        self.note_key(key)?;
        let at = self.read_timestamp()?;
        let fixed = (self.isolation != Isolation::ReadCommitted).then(|| Key::copy_from_slice(key));
        match self.known.get(key, Some(LockMode::KeyShare)) {
            Some(known) => judge(known, at, fixed),
            None => newest(&self.shared.shards, key, at, fixed).await,
        }
    }

    /// What was committed after `at` counts as changed.
    pub(super) fn lock_and_judge(
        &mut self,
        key: &[u8],
        mode: LockMode,
        policy: WaitPolicy,
        at: Timestamp,
    ) -> MaybeReady<Result<LockedRow>> {
        self.lock_and_read(key, mode, policy, at, true)
    }

    /// Unless it `is_read`, no change of the row is a conflict, now or at the commit.
    pub(super) fn lock_and_read(
        &mut self,
        key: &[u8],
        mode: LockMode,
        policy: WaitPolicy,
        at: Timestamp,
        is_read: bool,
    ) -> MaybeReady<Result<LockedRow>> {
        let own = match self.buffer.writes().get(key) {
            Ok(own) => own,
            Err(error) => return MaybeReady::ready(Err(error)),
        };
        // Whoever has written a row has such a lock, also if it was not noted.
        if mode <= LockMode::NoKeyUpdate
            && let Some(own) = &own
            && types::key::is_row_lock(key)
            && self.shared.shards.is_elsewhere(key)
        {
            return MaybeReady::ready(Ok(LockedRow::Unchanged(own.clone())));
        }
        // While the lock is held nobody else writes the row, but a rollback to a savepoint can
        // release it, and `KeyShare` lets others change what is not the key.
        if own.is_none()
            && is_read
            && let Err(error) = self.note_key(key)
        {
            return MaybeReady::ready(Err(error));
        }
        let is_fixed = is_read && self.isolation != Isolation::ReadCommitted;
        let fixed = is_fixed.then(|| Key::copy_from_slice(key));
        if own.is_none() {
            if let Some(known) = self.known.get(key, Some(mode)) {
                return MaybeReady::ready(judge(known, at, fixed));
            }
            match self.lock_with_row(key, mode, policy) {
                Ok(Some(row)) => {
                    return row.map(move |row| match row? {
                        Some(version) => judge(version, at, fixed),
                        None => Ok(LockedRow::Skipped),
                    });
                }
                Ok(None) => {}
                Err(error) => return MaybeReady::ready(Err(error)),
            }
        }
        let locked = self.lock(key, mode, policy);
        match locked {
            MaybeReady::Ready(Some(Ok(true))) => match own {
                Some(own) => MaybeReady::ready(Ok(LockedRow::Unchanged(own))),
                None => newest(&self.shared.shards, key, at, fixed),
            },
            MaybeReady::Ready(Some(Ok(false))) => MaybeReady::ready(Ok(LockedRow::Skipped)),
            MaybeReady::Ready(Some(Err(error))) => MaybeReady::ready(Err(error)),
            MaybeReady::Ready(None) => MaybeReady::Ready(None),
            MaybeReady::Pending(locked) => {
                let shards = Arc::clone(&self.shared.shards);
                let key = Key::copy_from_slice(key);
                MaybeReady::pending(async move {
                    if !locked.await? {
                        return Ok(LockedRow::Skipped);
                    }
                    match own {
                        Some(own) => Ok(LockedRow::Unchanged(own)),
                        None => newest(&shards, &key, at, fixed).await,
                    }
                })
            }
        }
    }

    /// `None` also if the lock is held: then there is nothing to be spared.
    fn lock_with_row(
        &mut self,
        key: &[u8],
        mode: LockMode,
        policy: WaitPolicy,
    ) -> Result<Option<MaybeReady<Result<Option<Version>>>>> {
        if self.holds(key, mode) {
            return Ok(None);
        }
        self.begin_to_lock()?;
        let asked = self.shared.shards.open(&Opening {
            txn: self.id,
            tables: &[],
            scope: None,
            point: Some(Point::new(key, Some(mode))),
            policy,
        });
        let Some(answer) = asked else {
            return Ok(None);
        };
        if !self.has_asked(key) {
            self.pay_notes(key.len() + NOTE_BYTES)?;
        }
        self.note_lock(key, mode, false);
        Ok(Some(answer.map(|opened| Ok(opened?.point))))
    }
}

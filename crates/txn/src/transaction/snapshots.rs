//! A statement's snapshot: how it is chosen, and for which keys.

use super::{ReadTime, Transaction};
use crate::kv::{Isolation, ReadScope, Span};
use types::{Error, MaybeReady, Result, SqlState, Timestamp};

impl Transaction {
    /// READ COMMITTED: takes a new snapshot, for a statement that reads within `scope` only. Else:
    /// takes one of everything, once.
    pub async fn begin_statement(&mut self, scope: ReadScope<'_>) -> Result<Timestamp> {
        self.statements = self.statements.saturating_add(1);
        self.locks_before_statement = self.lock_log.len();
        if let ReadTime::At(at) = self.read_time {
            self.check_moment(at)?;
        }
        match (self.isolation, self.snapshot) {
            (Isolation::ReadCommitted, _) => self.take_snapshot(scope).await,
            (_, Some(at)) => Ok(at),
            (_, None) => self.take_snapshot(ReadScope::All).await,
        }
    }

    /// Keeps all commits that begin from now on out of the snapshot. For one that is read on after its statement has answered.
    pub fn fix_snapshot(&mut self) -> MaybeReady<()> {
        let before = std::mem::replace(&mut self.fixed, self.snapshot);
        match self.snapshot {
            Some(at) if before != Some(at) && self.read_time == ReadTime::Newest => {
                self.shared.shards.fix_snapshot(at)
            }
            _ => MaybeReady::ready(()),
        }
    }

    pub(super) fn check_moment(&self, at: Timestamp) -> Result<()> {
        let is_same = self.snapshot == Some(at);
        let is_fixed = self.isolation != Isolation::ReadCommitted && self.has_begun() && !is_same;
        if is_fixed || self.has_writes() {
            return Err(Error::new(
                SqlState::ACTIVE_SQL_TRANSACTION,
                "phantom.as_of must be set before any query",
            ));
        }
        match is_same {
            true => Ok(()),
            false => self.shared.shards.check_kept(at),
        }
    }

    /// Gives a transaction that has had no statement the snapshot at which it reads to its end (25001 else). The caller sees
    /// to it that the history is still there.
    pub fn begin_at(&mut self, at: Timestamp) -> Result<()> {
        assert_ne!(self.isolation, Isolation::ReadCommitted);
        if self.has_begun() {
            return Err(Error::new(
                SqlState::ACTIVE_SQL_TRANSACTION,
                "SET TRANSACTION SNAPSHOT must be called before any query",
            ));
        }
        // As a statement of its own: the next one is not the first, whose snapshot could be raised.
        self.statements = self.statements.saturating_add(1);
        self.begin_choice();
        self.end_choice(ReadScope::All, Ok(at)).map(drop)
    }

    /// Raises the snapshot to now so that the current statement can be run again, with what it wrote
    /// undone by the caller (a savepoint). `false` if earlier statements are bound to the snapshot:
    /// then the error must surface.
    pub async fn restart_statement(&mut self) -> Result<bool> {
        if let ReadTime::At(_) = self.read_time {
            return Ok(false);
        }
        if self.isolation != Isolation::ReadCommitted {
            if self.statements > 1 {
                return Ok(false);
            }
            self.reads.clear();
        }
        self.take_snapshot(ReadScope::All).await?;
        Ok(true)
    }

    /// The same where only the newest commits of these spans matter. At READ COMMITTED no other shards are asked, and the spans are
    /// added to the statement's scope.
    pub async fn raise_snapshot(&mut self, spans: &[Span]) -> Result<bool> {
        if self.isolation != Isolation::ReadCommitted || self.read_time != ReadTime::Newest {
            return self.restart_statement().await;
        }
        let before = self.read_timestamp()?;
        self.begin_choice();
        let taken = self.shared.shards.read_timestamp(ReadScope::Spans(spans));
        let taken = taken.await.map(|at| at.max(before));
        self.choose(taken)?;
        #[cfg(debug_assertions)]
        {
            self.scope.retain(|span| !spans.contains(span));
            self.scope.extend_from_slice(spans);
        }
        Ok(true)
    }

    /// The statement's snapshot is for a part of the keys only: see [`Transaction::begin_statement`].
    pub fn is_scoped(&self) -> bool {
        self.scoped
    }

    /// Outside of its scope a snapshot may lack commits that were acknowledged before it.
    #[cfg(debug_assertions)]
    pub(super) fn assert_in_scope(&self, start: &[u8], end: &[u8]) {
        let is_inside = |span: &Span| &span.start[..] <= start && end <= &span.end[..];
        let system = types::key::table_prefix(types::key::FIRST_USER_TABLE_ID);
        assert!(
            !self.scoped || start < &system[..] || self.scope.iter().any(is_inside),
            "a read at {start:?} is outside of its statement's scope"
        );
    }

    /// Dropped while it waits, or refused: the snapshot stays what it was.
    pub(super) async fn take_snapshot(&mut self, scope: ReadScope<'_>) -> Result<Timestamp> {
        self.begin_choice();
        let shards = &self.shared.shards;
        let (scope, taken) = match self.read_time {
            ReadTime::Newest => (scope, shards.read_timestamp(scope).await),
            // The plan's catalog must not be newer.
            ReadTime::Closed { at_least } => {
                let at_least = at_least.max(shards.catalog_changed());
                let closed = shards.closed_timestamp(scope, at_least);
                (ReadScope::All, closed.await)
            }
            ReadTime::At(at) => {
                let closed = shards.closed_timestamp(scope, at);
                (ReadScope::All, closed.await.map(|_| at))
            }
        };
        self.end_choice(scope, taken)
    }

    /// A new snapshot is about to be asked for.
    pub(super) fn begin_choice(&mut self) {
        self.known.forget();
        let snapshots = &self.shared.snapshots;
        match &self.slot {
            Some(slot) => snapshots.begin_choice(slot),
            None => self.slot = Some(snapshots.enter(self.id.0 as u64)),
        }
    }

    pub(super) fn end_choice(
        &mut self,
        scope: ReadScope<'_>,
        taken: Result<Timestamp>,
    ) -> Result<Timestamp> {
        let at = self.choose(taken)?;
        self.note_scope(scope);
        Ok(at)
    }

    fn choose(&mut self, taken: Result<Timestamp>) -> Result<Timestamp> {
        let chosen = match &taken {
            Ok(at) => Some(*at),
            Err(_) => self.snapshot,
        };
        match (&self.slot, chosen) {
            (Some(slot), Some(at)) => self.shared.snapshots.choose(slot, at),
            _ => self.leave_snapshot(),
        }
        self.snapshot = chosen;
        taken
    }

    pub(super) fn note_scope(&mut self, scope: ReadScope<'_>) {
        self.scoped = matches!(scope, ReadScope::Spans(_));
        #[cfg(debug_assertions)]
        if let ReadScope::Spans(spans) = scope {
            self.scope = spans.to_vec();
        }
    }

    /// No statement runs. If the next one will take a new snapshot, the last one no longer holds history back. What reads on, such
    /// as a cursor, has its own hold ([`Transaction::hold_snapshot`]).
    pub fn note_idle(&mut self) {
        let renews = self.isolation == Isolation::ReadCommitted
            && matches!(self.read_time, ReadTime::Newest);
        if renews && !self.has_writes() && !self.holds_locks() {
            self.leave_snapshot();
        }
    }

    pub(super) fn leave_snapshot(&mut self) {
        if let Some(slot) = self.slot.take() {
            self.shared.snapshots.leave(slot);
        }
    }
}

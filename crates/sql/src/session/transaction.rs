//! The session's transaction: none, one for a statement or pipeline, or a block.
//!
//! ```text
//!            statement                BEGIN
//!   Idle ───────────────► Implicit ─────────► Block ──error──► Failed
//!    ▲                       │                  │                 │
//!    └──── end of statement, ┘                  │ COMMIT,         │ ROLLBACK,
//!    │     Sync, or error                       │ ROLLBACK        │ COMMIT (as ROLLBACK)
//!    └──────────────────────────────────────────┴─────────────────┘
//!                                     ROLLBACK TO: Failed ──► Block
//! ```

use super::settings::SettingsMark;
use super::snapshot_catalog::SnapshotCatalog;
use crate::catalog::Catalog;
use crate::catalog::descriptor::ObjectId;
use crate::catalog::id_map::IdMap;
use crate::catalog::shared::{CatalogChange, SharedCatalog};
use crate::catalog::temporary_ids::Claim;
use crate::dml::{ConstraintModes, DeferredChecks};
use crate::instance::Instance;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use syntax::Isolation;
use txn::{SavepointId, Span, Transaction};
use types::{Error, Result, SqlState, Timestamp};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BlockState {
    /// Ends by itself.
    Implicit,
    Block,
    Failed,
}

impl BlockState {
    pub fn can_become(self, next: BlockState) -> bool {
        use BlockState::*;
        matches!(
            (self, next),
            (Implicit, Block) | (Block, Failed) | (Failed, Block)
        )
    }
}

/// A transaction with what it did to the catalog.
pub struct Active {
    pub txn: Transaction,
    pub state: BlockState,
    /// Unix microseconds at its start: `now()`.
    pub started_micros: i64,
    /// From when `transaction_timeout` counts, on the monotonic clock, once there is one.
    pub timed_from_nanos: Option<u64>,
    /// The catalog as this transaction sees it, once it has changed it.
    pub working: Option<Working>,
    /// Until then, if that is not the newest one.
    pub(super) snapshot_catalog: Option<SnapshotCatalog>,
    /// Foreign keys to be looked at before commit.
    pub deferred: DeferredChecks,
    /// What SET CONSTRAINTS has said.
    pub constraints: Option<Arc<ConstraintModes>>,
    /// As it was asked for, and is shown.
    pub isolation: Isolation,
    /// Means nothing here, but is shown.
    pub deferrable: bool,
    /// By descriptor.
    pub(super) large_objects: Vec<Option<super::large_objects::OpenObject>>,
    /// If it has changed sagas.
    pub(super) sagas: Option<Box<crate::sagas::Aftermath>>,
    /// The last ANALYZE of each table that it has made, truncated or rewritten. They are stored after the commit.
    pub(super) analyses: BTreeMap<ObjectId, crate::statistics::Analysis>,
    /// A query or a change has named a temporary table: it cannot be prepared.
    pub(super) used_temporary: bool,
    /// From its first definition on.
    pub(super) claim: Option<Claim>,
    /// Above READ COMMITTED: that of its first query or change.
    pub(super) first_catalog: Option<Arc<Catalog>>,
    /// Between its statements, as long as it can be run again.
    pub(super) replay: Option<super::replay::Replay>,
    /// What its views have read and not handed over, also those of statements that have failed.
    view_reads: Vec<Arc<Mutex<Vec<Span>>>>,
    savepoints: Vec<Savepoint>,
}

#[derive(Clone)]
pub struct Working {
    pub catalog: Arc<Catalog>,
    pub changes: IdMap<CatalogChange>,
    /// The committed catalog that the changes lie on.
    base: Arc<Catalog>,
    /// That of `base`, or an earlier one.
    version: u64,
    /// Tables that it has given an index, and that others had not written since its snapshot.
    pub unwritten: BTreeSet<ObjectId>,
}

impl Working {
    /// A copy of what is committed.
    pub fn new(shared: &SharedCatalog) -> Working {
        // Before the catalog itself: a publication in between is noticed then.
        let version = shared.version();
        let base = shared.current();
        Working {
            catalog: Arc::clone(&base),
            base,
            changes: IdMap::default(),
            unwritten: BTreeSet::new(),
            version,
        }
    }

    /// Takes in what others have committed meanwhile, but for the objects that this transaction has changed.
    pub fn catch_up(&mut self, shared: &SharedCatalog) {
        if self.version == shared.version() {
            return;
        }
        let Working { base, version, .. } = Working::new(shared);
        let mut others = base.unshared(&self.base);
        others.retain(|oid| !self.changes.contains_key(oid));
        let mut catalog = (*self.catalog).clone();
        catalog.take_from(&base, others);
        (self.catalog, self.base, self.version) = (Arc::new(catalog), base, version);
    }
}

/// What a session returns to with a savepoint, beside its transaction.
#[derive(Clone)]
pub struct SessionMark {
    pub settings: SettingsMark,
    /// Advisory locks that the transaction had asked for.
    pub locks: usize,
    /// Cursors that had been declared.
    pub cursors: u64,
    /// Portals that had been made.
    pub portals: u64,
    /// What LISTEN, UNLISTEN and NOTIFY had asked for.
    pub channel_requests: usize,
}

struct Savepoint {
    name: String,
    id: SavepointId,
    working: Option<Working>,
    deferred: DeferredChecks,
    constraints: Option<Arc<ConstraintModes>>,
    read_only: bool,
    session: SessionMark,
}

impl Active {
    pub fn new(
        txn: Transaction,
        isolation: Isolation,
        state: BlockState,
        started_micros: i64,
    ) -> Self {
        Active {
            txn,
            state,
            started_micros,
            timed_from_nanos: None,
            working: None,
            snapshot_catalog: None,
            deferred: DeferredChecks::default(),
            constraints: None,
            isolation,
            deferrable: false,
            large_objects: Vec::new(),
            sagas: None,
            analyses: BTreeMap::new(),
            used_temporary: false,
            claim: None,
            first_catalog: None,
            replay: None,
            view_reads: Vec::new(),
            savepoints: Vec::new(),
        }
    }

    /// Where a view notes its reads, for SERIALIZABLE. What is left there at the commit is validated with the rest.
    pub(super) fn reads_of_view(&mut self) -> Arc<Mutex<Vec<Span>>> {
        (self.view_reads).retain(|it| Arc::strong_count(it) > 1 || !it.lock().is_empty());
        let reads = Arc::default();
        self.view_reads.push(Arc::clone(&reads));
        reads
    }

    pub(super) fn note_all_reads(&mut self) -> Result<()> {
        (self.view_reads.drain(..))
            .try_for_each(|it| self.txn.note_reads(std::mem::take(&mut *it.lock())))
    }

    pub fn become_state(&mut self, next: BlockState) {
        assert!(self.state.can_become(next), "{:?} → {next:?}", self.state);
        self.state = next;
    }

    /// An error in a block: what came after the last savepoint is undone, and others get its locks. What came before is
    /// kept for ROLLBACK TO. Without a savepoint there is nothing left to go on with.
    /// Returns how many of the transaction's advisory locks stay.
    pub fn fail(&mut self) -> usize {
        self.become_state(BlockState::Failed);
        let undone = match self.savepoints.last() {
            Some(savepoint) => self.txn.rollback_to(savepoint.id),
            None => {
                self.txn.rollback();
                Ok(())
            }
        };
        debug_assert!(
            undone.is_ok(),
            "the block's savepoints are the transaction's"
        );
        let last = self.savepoints.last();
        last.map_or(0, |savepoint| savepoint.session.locks)
    }

    pub fn savepoint_count(&self) -> usize {
        self.savepoints.len()
    }

    /// Those of a routine that was canceled. The transaction forgets them when it is rolled back.
    pub fn forget_savepoints_from(&mut self, count: usize) {
        self.savepoints.truncate(count);
    }

    /// The catalog at the last savepoint, if the transaction had changed it by then.
    pub fn catalog_at_savepoint(&self) -> Option<&Arc<Catalog>> {
        Some(&self.savepoints.last()?.working.as_ref()?.catalog)
    }

    pub fn has_savepoints(&self) -> bool {
        !self.savepoints.is_empty()
    }

    /// A point to which a failed statement is undone.
    pub fn mark(&mut self) -> Mark {
        Mark {
            id: self.txn.savepoint(),
            working: self.working.clone(),
        }
    }

    pub fn keep(&mut self, mark: Mark) -> Result<()> {
        self.txn.release_savepoint(mark.id)
    }

    /// Its locks stay, and so does the mark.
    pub fn undo_writes_to(&mut self, mark: &Mark) -> Result<()> {
        self.txn.undo_writes_to(mark.id).map(drop)
    }

    pub fn undo_to(&mut self, mark: Mark) -> Result<()> {
        self.txn.rollback_to(mark.id)?;
        self.txn.release_savepoint(mark.id)?;
        self.working = mark.working;
        Ok(())
    }

    pub fn set_savepoint(&mut self, name: String, session: SessionMark) {
        let id = self.txn.savepoint();
        let working = self.working.clone();
        let deferred = self.deferred.clone();
        self.savepoints.push(Savepoint {
            name,
            id,
            working,
            deferred,
            constraints: self.constraints.clone(),
            read_only: self.txn.is_read_only(),
            session,
        });
    }

    pub fn release_savepoint(&mut self, name: &str) -> Result<()> {
        let at = self.find(name)?;
        for open in self.large_objects.iter_mut().flatten() {
            open.savepoints = open.savepoints.min(at);
        }
        let Some(savepoint) = self.savepoints.drain(at..).next() else {
            return Ok(());
        };
        // As PostgreSQL has it: READ ONLY inside of a savepoint ends with that.
        self.txn.set_read_only(savepoint.read_only);
        self.txn.release_savepoint(savepoint.id)
    }

    /// Undoes all since the savepoint, which stays; a failed block is well again. What the session has beside the transaction is
    /// left to the caller.
    pub fn rollback_to_savepoint(&mut self, name: &str) -> Result<SessionMark> {
        let at = self.find(name)?;
        self.savepoints.truncate(at + 1);
        for slot in &mut self.large_objects {
            slot.take_if(|open| open.savepoints > at);
        }
        let savepoint = &self.savepoints[at];
        self.txn.rollback_to(savepoint.id)?;
        self.working = savepoint.working.clone();
        self.deferred = savepoint.deferred.clone();
        self.constraints = savepoint.constraints.clone();
        self.txn.set_read_only(savepoint.read_only);
        let session = savepoint.session.clone();
        if self.state == BlockState::Failed {
            self.become_state(BlockState::Block);
        }
        Ok(session)
    }

    /// Commits, and makes the changed catalog everybody's before the locks on its objects matter.
    pub async fn commit(mut self: Box<Self>, instance: &Instance) -> Result<Timestamp> {
        let at = if let Some(working) = self.working.take() {
            let changes: Vec<CatalogChange> = working.changes.values().cloned().collect();
            let pending = instance.catalog.begin_publishing();
            let committed = self.txn.commit().await?;
            instance.catalog.publish(changes, committed);
            drop(pending);
            instance.after_definition();
            committed.at
        } else {
            self.txn.commit().await?.at
        };
        if let Some(aftermath) = &self.sagas {
            instance.after_sagas(aftermath);
        }
        Ok(at)
    }

    fn find(&self, name: &str) -> Result<usize> {
        self.savepoints
            .iter()
            .rposition(|savepoint| savepoint.name == name)
            .ok_or_else(|| {
                Error::new(
                    SqlState::INVALID_SAVEPOINT_SPECIFICATION,
                    format!("savepoint \"{name}\" does not exist"),
                )
            })
    }
}

/// See [`Active::mark`].
pub struct Mark {
    id: SavepointId,
    working: Option<Working>,
}

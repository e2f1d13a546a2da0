//! How a session runs a definition: on its transaction's copy of the catalog, and again if others have overtaken it
//! ([`crate::ddl::concurrent`]), or it has given way to writers ([`LockOrder`]).

use super::Session;
use super::transaction::Working;
use crate::catalog::Catalog;
use crate::catalog::shared::CatalogChange;
use crate::cluster::require_version;
use crate::ddl::concurrent::{Footprint, has_met_changes};
use crate::ddl::{self, DdlContext, LockOrder};
use std::sync::Arc;
use txn::kv::{ReadScope, WaitPolicy};
use types::release::Release;
use types::{Error, Result, SqlState};

/// Runs of one definition. Each further one needs another transaction to come between at a new object, or a writer that takes its
/// tables in another order.
const MAX_RUNS: usize = 16;

impl Session {
    /// Runs a definition on the transaction's copy of the catalog, undone if it fails.
    pub(super) async fn with_ddl<T>(
        &mut self,
        run: impl AsyncFnOnce(&mut DdlContext<'_>) -> Result<T> + Clone,
    ) -> Result<T> {
        self.with_ddl_waiting(self.wait_policy(), ReadScope::All, run, |run| {
            Some(run.clone())
        })
        .await
    }

    /// `again` gives what is run if this run is overtaken. Without that, it fails then (40001).
    pub(super) async fn with_ddl_waiting<T, F>(
        &mut self,
        wait: WaitPolicy,
        scope: ReadScope<'_>,
        mut run: F,
        again: fn(&F) -> Option<F>,
    ) -> Result<T>
    where
        F: AsyncFnOnce(&mut DdlContext<'_>) -> Result<T>,
    {
        self.begin_in(scope).await?;
        self.check_temporary()?;
        self.unhide_indexes();
        let mark = self.active_mut()?.mark();
        let mut taken = self.shared.taken.mark();
        let notices = self.notices.len();
        let locks = self.active_mut()?.txn.locks_asked();
        let (mut runs, mut order) = (0, LockOrder::default());
        let error = loop {
            runs += 1;
            let next = again(&run).filter(|_| runs < MAX_RUNS);
            let outcome = match self.begin_run(wait, &mut order, runs, next.is_some()).await {
                Ok(()) => self.run_unless_overtaken(wait, &mut order, run).await,
                Err(error) => Err(error),
            };
            match (outcome, next) {
                (Ok(Some(value)), _) => return self.active_mut()?.keep(mark).map(|()| value),
                (Ok(None), Some(next)) => run = next,
                (Ok(None), None) => {
                    let message = "could not serialize access due to a concurrent definition";
                    break Error::new(SqlState::SERIALIZATION_FAILURE, message);
                }
                (Err(_), Some(next)) if order.has_given_way() => run = next,
                (Err(error), _) => break error,
            }
            taken.repeat();
            self.notices.truncate(notices);
            self.active_mut()?.undo_writes_to(&mark)?;
            if order.has_given_way() {
                self.active_mut()?.txn.unlock_since(locks);
            }
        };
        self.jobs.clear();
        self.active_mut()?.undo_to(mark)?;
        Err(error)
    }

    /// Each run but the first gets a newer snapshot and catalog.
    async fn begin_run(
        &mut self,
        wait: WaitPolicy,
        order: &mut LockOrder,
        number: usize,
        may_give_way: bool,
    ) -> Result<()> {
        let txn = &mut self.active_mut()?.txn;
        order.begin_run(txn, wait, may_give_way).await?;
        if number > 1 {
            self.begin_statement().await?;
        }
        Ok(())
    }

    /// Unless it gives a value, its writes are left to be undone.
    async fn run_unless_overtaken<T>(
        &mut self,
        wait: WaitPolicy,
        lock_order: &mut LockOrder,
        run: impl AsyncFnOnce(&mut DdlContext<'_>) -> Result<T>,
    ) -> Result<Option<T>> {
        let mut statement = self.statement_context(false)?.with_calls();
        let analyser = self.analyser();
        let instance = Arc::clone(&self.instance);
        let (database, is_alone) = (self.database_oid, self.is_alone);
        let mut notices = Vec::new();
        // Routines that the definition calls see the catalog from before it.
        let working = self.active_mut()?.working.clone();
        let mut working = working.unwrap_or_else(|| Working::new(&instance.catalog));
        let claim = self.active_mut()?.claim.get_or_insert_default().clone();
        let mut serving = self.serving(&mut statement)?;
        let mut d = DdlContext {
            txn: &mut serving.txn,
            catalog: &mut working.catalog,
            changes: &mut working.changes,
            database,
            statement: &statement,
            notices: &mut notices,
            ids: &instance.ids,
            claim,
            analyser: &analyser,
            wait,
            lock_order,
            is_alone,
            jobs: is_alone.then(Vec::new),
            cascades: false,
            renames: false,
        };
        let result = match serving.server.run(run(&mut d)).await {
            Ok(value) => Box::pin(completed(&mut d)).await.map(|it| (value, it)),
            Err(error) => Err(error),
        };
        let jobs = d.jobs.take();
        drop(serving);
        self.tell(notices);
        let (value, mut footprint) = match result {
            Ok(done) => done,
            Err(error) => {
                return self
                    .unless_overtaken(error, &statement.catalog, &working.catalog)
                    .await;
            }
        };
        if !footprint.changed.is_empty() {
            let mut changed = footprint.changed.iter();
            let newer = changed.find_map(|oid| match working.changes.get(oid)? {
                CatalogChange::Put(descriptor) => descriptor.part_of_release_0_2(),
                CatalogChange::Remove(_) => None,
            });
            if let Some(what) = newer {
                require_version(instance.cluster.get().cloned(), Release::V0_2, what).await?;
            }
            if self.routines.events.is_recording() {
                footprint.need_changed();
            }
            self.see_definitions().await?;
            if footprint.is_outdated(&statement.catalog, &self.catalog()) {
                return Ok(None);
            }
        }
        (self.routines.events).record(&statement.catalog, &working.catalog, footprint.changed);
        self.active_mut()?.working = (!working.changes.is_empty()).then_some(working);
        self.jobs = jobs.unwrap_or_default();
        Ok(Some(value))
    }

    /// The error of a run that went from the picture `before` to `last`, unless it may come of what others have defined meanwhile.
    async fn unless_overtaken<T>(
        &mut self,
        error: Error,
        before: &Arc<Catalog>,
        last: &Arc<Catalog>,
    ) -> Result<Option<T>> {
        // Those that are about objects, or about what depends on them.
        if !matches!(&error.state.0[..2], b"42" | b"2B") || Arc::ptr_eq(before, last) {
            return Err(error);
        }
        self.see_definitions().await?;
        match has_met_changes(before, last, &self.catalog()) {
            true => Ok(None),
            false => Err(error),
        }
    }
}

/// What follows every definition.
async fn completed(d: &mut DdlContext<'_>) -> Result<Footprint> {
    ddl::extension::members::check(d)?;
    ddl::access::follow_changes(d).await?;
    ddl::row_type_columns::check_fields(d)?;
    ddl::sources::check_outputs(d)?;
    Footprint::locked(d).await
}

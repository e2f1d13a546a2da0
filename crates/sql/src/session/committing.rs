//! The beginning of a transaction, and the way to its commit.

use super::Session;
use super::transaction::{Active, BlockState};
use crate::dml;
use futures::future::BoxFuture;
use std::sync::Arc;
use txn::ReadTime;
use types::{Error, Result};

impl Session {
    /// A transaction is open: the block's, or one for this statement or pipeline.
    pub(super) fn ensure_active(&mut self) {
        if self.active.is_none() {
            self.begin(BlockState::Implicit);
        }
        self.refresh_settings();
        self.choose_read_time();
    }

    /// Whether what lasts until the transaction's end makes sense. As in PostgreSQL, a query string of several statements counts
    /// as a block for that, and so do a pipeline from its second statement on, and a routine.
    pub(super) fn counts_as_block(&self) -> bool {
        let active = self.active.as_ref();
        self.is_in_script
            || self.in_routine()
            || active.is_some_and(|it| it.state != BlockState::Implicit)
    }

    pub(super) fn begin(&mut self, state: BlockState) {
        self.refresh_settings();
        let isolation = self.kept.default_isolation;
        let read_only = self.kept.default_read_only || self.shared.only_reads();
        let coordinator = &self.instance.coordinator;
        let level = super::modes::level(isolation);
        let txn = coordinator.begin_for(&self.shared.advisory, level, read_only);
        self.shared.begin_transaction(txn.id());
        let started = self.expr_settings.statement_micros;
        self.set_transaction_time(started);
        self.active = Some(Box::new(Active::new(txn, isolation, state, started)));
    }

    pub(super) fn active_mut(&mut self) -> Result<&mut Active> {
        match &mut self.active {
            Some(active) => Ok(active),
            None => Err(Error::internal("no transaction is open")),
        }
    }

    /// Whether a transaction is open that is no block.
    pub(super) fn is_implicit(&self) -> bool {
        (self.active.as_ref()).is_some_and(|active| active.state == BlockState::Implicit)
    }

    /// Whether others would notice the commit of the open transaction.
    pub(super) fn has_changes(&self) -> bool {
        self.active.as_ref().is_some_and(|it| it.txn.has_writes())
            || self.shared.channel_requests.mark() > 0
            || self.shared.foreign.has_transactions()
    }

    /// Ends an implicit transaction; a block stays.
    pub(super) async fn end_implicit(&mut self) -> Result<()> {
        if self.is_implicit() {
            self.commit_active().await?;
        }
        Ok(())
    }

    pub(super) async fn commit_active(&mut self) -> Result<()> {
        let active = self.active_mut()?;
        let has_work = !active.deferred.is_empty()
            || active.sagas.is_some()
            || self.temporary.is_some()
            || self.is_cron_run;
        if has_work && let Err(error) = self.before_commit().await {
            self.abort();
            return Err(error);
        }
        if self.shared.channel_requests.mark() > 0 {
            return Box::pin(self.commit_with_channels()).await;
        }
        self.commit_writes().await
    }

    /// In a box as [`Session::dispatch`] is.
    #[inline(never)]
    fn before_commit(&mut self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.active_mut()?.txn.set_read_time(ReadTime::Newest);
            self.deferred_checks().await?;
            if self.temporary.is_some() {
                self.temporary_on_commit().await?;
            }
            if self.is_cron_run {
                self.confirm_lock().await?;
            }
            self.sagas_on_commit().await
        })
    }

    pub(super) async fn commit_writes(&mut self) -> Result<()> {
        if let Some(id) = self.shared.own_id.running()
            && let Err(error) = Box::pin(self.end_own_id(id)).await
        {
            self.abort();
            return Err(error);
        }
        let active = self.active_mut()?;
        if let Err(error) = active.note_all_reads() {
            self.abort();
            return Err(error);
        }
        match active.txn.is_large() {
            true => Box::pin(self.commit_large()).await,
            false => self.commit_checked().await,
        }
    }

    /// Only the moment of the commit itself is beyond a cancel request or a time limit.
    async fn commit_large(&mut self) -> Result<()> {
        let mut limit = self.time_limit();
        if let Err(error) = limit.run(self.active_mut()?.txn.stage()).await {
            self.abort();
            return Err(error);
        }
        let resolved = self.active_mut()?.txn.resolved();
        self.commit_checked().await?;
        // It is committed, however this ends. The client waits so that it sends rows no faster than the shards store them.
        let _ = limit.run(futures::FutureExt::map(resolved, Ok)).await;
        Ok(())
    }

    async fn commit_checked(&mut self) -> Result<()> {
        match self.shared.foreign.has_transactions() {
            true => Box::pin(self.commit_with_foreign()).await,
            false => self.commit_here().await,
        }
    }

    /// Foreign servers commit first, when all that can be checked here has been.
    async fn commit_with_foreign(&mut self) -> Result<()> {
        let (mut limit, mut written) = (self.time_limit(), Vec::new());
        let committed = match limit.run(self.shared.foreign.commit(&mut written)).await {
            Ok(()) => self.commit_here().await,
            Err(error) => {
                // A COMMIT that was given up may have left its transaction open.
                self.shared.foreign.close_all();
                self.abort();
                Err(error)
            }
        };
        committed.map_err(|error| crate::foreign::partly_committed(error, &written))
    }

    async fn commit_here(&mut self) -> Result<()> {
        let Some(mut active) = self.active.take() else {
            return Ok(());
        };
        let analyses = std::mem::take(&mut active.analyses);
        let committing = self.shared.cancel.committing();
        let result = active.commit(&self.instance).await;
        drop(committing);
        self.note_transaction(result.is_ok());
        self.after_transaction(result.is_ok());
        self.seen = self.seen.max(result?);
        for analysis in analyses.values() {
            // It is committed, however this ends. A query that misses statistics has them gathered again.
            if let Err(error) = Box::pin(self.instance.store_analysis(analysis)).await {
                tracing::debug!("statistics are not stored: {error}");
                break;
            }
        }
        Ok(())
    }

    /// Deferred triggers may defer more.
    pub(super) async fn deferred_checks(&mut self) -> Result<()> {
        let mut limit = self.time_limit();
        while !self.active_mut()?.deferred.is_empty() {
            limit
                .run(self.run_deferred(Some(Arc::new(dml::ConstraintModes::immediate()))))
                .await?;
        }
        Ok(())
    }

    /// Runs the checks and triggers that these modes do not defer.
    pub(super) async fn run_deferred(
        &mut self,
        modes: Option<Arc<dml::ConstraintModes>>,
    ) -> Result<()> {
        let mut checks = std::mem::take(&mut self.active_mut()?.deferred);
        self.begin_statement().await?;
        let catalog = self.catalog();
        if self.working_catalog().is_some() || checks.misses_partitions(&catalog) {
            let analyser = self.analyser();
            checks = checks.renewed(&analyser.planner(&catalog), &mut self.active_mut()?.txn)?;
        }
        let mut ctx = self.statement_context(false)?;
        ctx.constraints = modes;
        let mut serving = self.serving(&mut ctx)?;
        let left = serving
            .server
            .run(dml::run_deferred_checks(checks, &mut serving.txn, &ctx))
            .await?;
        drop(serving);
        self.active_mut()?.deferred.append(left);
        Ok(())
    }
}

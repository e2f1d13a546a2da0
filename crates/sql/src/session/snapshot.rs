//! The snapshot of a statement, the context in which it reads, and what it has read.

use super::Session;
use super::prepared::Prepared;
use crate::context::{ReadView, StatementContext};
use std::sync::Arc;
use syntax::Statement;
use txn::kv::{Isolation, ReadScope};
use types::{MaybeReady, Result, Timestamp};

impl Session {
    /// Takes the statement's snapshot, and sees to it that the catalog holds all definitions that were
    /// committed before it was taken, or before the locks that the transaction holds were granted.
    pub(super) async fn begin_statement(&mut self) -> Result<()> {
        self.begin_in(ReadScope::All).await
    }

    /// The same for a statement that reads nothing outside of `scope`.
    pub(super) async fn begin_in(&mut self, scope: ReadScope<'_>) -> Result<()> {
        let active = self.active_mut()?;
        active.txn.begin_statement(scope).await?;
        self.catch_up().await
    }

    /// The same for the statement's next attempt. `false`: earlier statements have used the snapshot, so
    /// it stays.
    pub(super) async fn restart_statement(&mut self, prepared: &Prepared) -> Result<bool> {
        let txn = &mut self.active_mut()?.txn;
        let restarted = txn.raise_snapshot(prepared.spans()).await?;
        self.catch_up().await?;
        Ok(restarted)
    }

    /// Before a statement answers: if later ones will read at its snapshot, what the client does next must stay out of that.
    pub(super) fn fix_lasting_snapshot(&mut self, prepared: &Prepared) -> MaybeReady<()> {
        let is_cursor = matches!(prepared.statement, Statement::Declare { .. });
        match &mut self.active {
            Some(active) if is_cursor || active.txn.isolation() != Isolation::ReadCommitted => {
                active.txn.fix_snapshot()
            }
            _ => MaybeReady::ready(()),
        }
    }

    /// Brings the catalog up to what the shards' answers have told of.
    pub(super) async fn catch_up(&mut self) -> Result<()> {
        self.instance.catch_up().await?;
        if let Some(active) = &mut self.active
            && let Some(working) = &mut active.working
        {
            working.catch_up(&self.instance.catalog);
        }
        self.catch_up_snapshot_catalog().await
    }

    /// Brings the catalog up to now, for names that are looked up without a statement's snapshot.
    pub(super) async fn see_definitions(&mut self) -> Result<()> {
        self.instance.see_definitions().await?;
        self.catch_up().await
    }

    /// The surroundings of the statement that has begun. `streams`: the view may outlive the
    /// transaction, so it holds the snapshot itself.
    pub(super) fn statement_context(&mut self, streams: bool) -> Result<StatementContext> {
        let shards = Arc::clone(self.instance.coordinator.shards());
        let active = self.active_mut()?;
        let at = active.txn.read_timestamp()?;
        let reads = active.txn.notes_reads().then(|| active.reads_of_view());
        let guard: Option<Arc<dyn Send + Sync>> = match streams {
            true => Some(Arc::new(active.txn.hold_snapshot()?)),
            false => None,
        };
        let view = ReadView {
            shards,
            at,
            overlay: active.txn.overlay(),
            reads,
            guard,
        };
        Ok(self.context(view))
    }

    /// For expressions that read no rows, so that no snapshot is needed.
    pub(super) fn context_without_rows(&mut self) -> StatementContext {
        self.context(ReadView::committed(
            Arc::clone(self.instance.coordinator.shards()),
            Timestamp::ZERO,
        ))
    }

    pub(super) fn needs_reads_noted(&self) -> bool {
        self.active
            .as_ref()
            .is_some_and(|active| active.txn.notes_reads())
    }

    /// Tells the transaction what was read through the view.
    pub(super) fn note_reads(&mut self, ctx: &StatementContext) -> Result<()> {
        let Some(reads) = &ctx.view.reads else {
            return Ok(());
        };
        let spans = std::mem::take(&mut *reads.lock());
        self.active_mut()?.txn.note_reads(spans)
    }

    /// The same whatever came of it: an error tells of the rows, too, and the transaction may go on from a savepoint.
    pub(super) fn with_reads_noted<T>(
        &mut self,
        ctx: &StatementContext,
        result: Result<T>,
    ) -> Result<T> {
        let noted = self.note_reads(ctx);
        result.and_then(|value| noted.map(|()| value))
    }
}

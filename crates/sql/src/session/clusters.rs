//! A session's part in replication between clusters ([`crate::replicated`]): calls of its functions, and the transactions of streams.

use super::Session;
use crate::access::denied;
use crate::catalog::Catalog;
use crate::catalog::descriptor::{ObjectId, Table};
use crate::ddl::DdlContext;
use crate::dml::ConstraintModes;
use crate::dml::PreparedSet;
use crate::pg_catalog::value::text;
use crate::replicated::calls::{self, NewStream};
use crate::replicated::{Applier, End, Window, settling};
use crate::routines::Callee;
use crate::routines::built_in::Arguments;
use replication::protocol::{Applied, Side};
use std::sync::Arc;
use txn::kv::LockMode;
use types::{Datum, Error, Result, SqlState};

impl Session {
    /// Runs one of [`crate::replicated::routines`].
    pub(super) async fn replication_call(
        &mut self,
        callee: &Callee,
        values: &[Datum],
    ) -> Result<Datum> {
        let arguments = Arguments { callee, values };
        let function = arguments.function();
        self.refuse_if_read_only(&format!("phantom.{function}()"))?;
        match function {
            "settle_conflict" | "replay_conflict" => return self.settle_conflict(arguments).await,
            "set_conflict_rule" | "stop_replicating" => {
                let change = async |d: &mut DdlContext<'_>| calls::change_table(d, arguments).await;
                return self.with_ddl(change).await;
            }
            _ => {}
        }
        if !(self.expr_settings.authority.rights(&self.catalog())).has_attribute(|_| false) {
            return Err(denied(format!(
                "must be superuser to call phantom.{function}()"
            )));
        }
        if function == "stream_exchange" {
            let message = arguments.required(0, |value| match value {
                Datum::Bytea(message) => Some(message.clone()),
                _ => None,
            })?;
            let new = || Box::new(End::new(&self.instance, self.database_oid));
            return self
                .stream_end
                .get_or_insert_with(new)
                .call(message)
                .await
                .map(Datum::Bytea);
        }
        self.begin_statement().await?;
        let ctx = self.statement_context(false)?;
        if function == "replicate" {
            let stream = NewStream::agree(&ctx, arguments).await?;
            let create = async move |d: &mut DdlContext<'_>| stream.create(d).await;
            let name =
                self.with_ddl_waiting(self.wait_policy(), txn::ReadScope::All, create, |_| None);
            return Ok(text(&name.await?));
        }
        calls::change_stream(&mut self.active_mut()?.txn, &ctx, arguments).await?;
        Ok(Datum::Null)
    }

    pub(crate) fn prepare_tables(
        &self,
        catalog: &Arc<Catalog>,
        tables: Vec<Arc<Table>>,
    ) -> Result<PreparedSet> {
        PreparedSet::for_any_change(&self.analyser().planner(catalog), &tables)
    }

    /// [`calls::enlist`] as a transaction of a session without a client.
    pub(crate) async fn enlist_alone(
        &mut self,
        names: &[String],
        retention_micros: Option<u64>,
    ) -> Result<()> {
        self.begin_block();
        let enlist = async |d: &mut DdlContext<'_>| calls::enlist(d, names, retention_micros).await;
        self.with_ddl(enlist).await?;
        self.commit_block().await
    }

    /// The same for a window. `Err(table)`: clients were in the way there, and nothing is done.
    pub(crate) async fn apply_window(
        mut self,
        window: Window,
    ) -> Result<Result<Applied, ObjectId>> {
        self.begin_block();
        let clock = Arc::clone(&self.instance.env.clock);
        if let Err(table) = window
            .lock_tables(&mut self.active_mut()?.txn, &*clock)
            .await?
        {
            return Ok(Err(table));
        }
        self.begin_with_tables(&window.set).await?;
        let mut ctx = self.statement_context(false)?;
        let applied = if window.calls() {
            let mut serving = self.serving(&mut ctx)?;
            serving
                .server
                .run(Applier::run(window, &mut serving.txn, &ctx))
                .await?
        } else {
            Applier::run(window, &mut self.active_mut()?.txn, &ctx).await?
        };
        if applied.is_ok() {
            self.commit_block().await?;
        }
        Ok(applied)
    }

    async fn settle_conflict(&mut self, arguments: Arguments<'_>) -> Result<Datum> {
        self.begin_statement().await?;
        let table = settling::table_of(&self.statement_context(false)?, arguments).await?;
        let set = self.prepare_tables(&self.catalog(), vec![Arc::clone(&table)])?;
        let policy = self.wait_policy();
        for key in Vec::from_iter(set.tables().map(|it| it.lock_key.clone())) {
            self.active_mut()?
                .txn
                .lock(&key, LockMode::KeyShare, policy)
                .await?;
        }
        self.begin_with_tables(&set).await?;
        let mut ctx = self.statement_context(false)?.with_calls();
        ctx.constraints = Some(Arc::new(ConstraintModes::immediate()));
        let mut serving = self.serving(&mut ctx)?;
        let settled = settling::settle((&set, &table), &mut serving.txn, &ctx, arguments);
        serving.server.run(settled).await?;
        drop(serving);
        self.note_reads(&ctx)?;
        Ok(Datum::Null)
    }

    /// Begins a statement that writes the tables of a set, which are locked; 40001 if one has another definition by now.
    async fn begin_with_tables(&mut self, set: &PreparedSet) -> Result<()> {
        self.begin_statement().await?;
        let catalog = self.catalog();
        let is_current =
            |(oid, version)| catalog.table(oid).is_some_and(|it| it.version == version);
        let knows_children = |it: &crate::dml::prepared::Prepared| {
            let mut children = catalog.referencing_tables(it.table.oid);
            it.table.triggers_disabled
                || children.all(|it| it.partitioning.is_some() || set.get(it.oid).is_ok())
        };
        match set.versions().all(is_current) && set.tables().all(knows_children) {
            true => Ok(()),
            false => Err(Error::new(
                SqlState::SERIALIZATION_FAILURE,
                "a replicated table was altered by another transaction",
            )),
        }
    }
}

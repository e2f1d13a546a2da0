//! Carrying out one statement.

use super::Session;
use super::prepared::{Plan, Prepared, columns_changed, same_columns};
use super::retry::Place;
use super::transaction::BlockState;
use crate::direct::DirectQuery;
use crate::dml;
use crate::explain::profile::Profile;
use crate::query::AnalyzedQuery;
use crate::response::{Response, RowSet, RowSource, RowsTag};
use crate::rows::Outcome;
use crate::table_codec::writer_lock_key;
use futures::future::BoxFuture;
use smallvec::SmallVec;
use std::borrow::Cow;
use std::pin::pin;
use std::sync::Arc;
use syntax::Statement;
use txn::kv::WaitPolicy;
use types::{Datum, Error, Result, SqlState};

/// Times a statement is planned again because the catalog changed before it had its tables locked.
const MAX_REPLANS: usize = 10;
/// After so many of them only changes of its own tables count: other sessions may define things without pause.
const STRICT_REPLANS: usize = 2;
/// After so many a writer makes ATTACH PARTITION wait: partitions may come faster than plans are made for them.
const PATIENT_REPLANS: usize = 5;

impl Session {
    /// One try of [`Session::execute_prepared`]. After an error the transaction may be open still.
    pub(super) async fn execute_once(
        &mut self,
        prepared: Arc<Prepared>,
        params: &[Datum],
        place: Place,
    ) -> Result<Response> {
        // FETCH is described by its cursor, not by its plan.
        let is_described = place.described && !matches!(prepared.statement, Statement::Fetch(_));
        let described = is_described.then(|| prepared.columns.clone()).flatten();
        let is_first = self.active.is_none();
        self.is_in_script = place.in_script || !is_first;
        self.is_alone = is_first
            && (place.last
                || is_concurrent_index(&prepared.statement)
                || !place.in_script && prevents_block(&prepared.statement).is_some());
        let span = types::trace::Span::child("execute");
        let response = span
            .during(pin!(self.execute_inner(prepared, params)))
            .await;
        let response = response.inspect_err(|error| span.fail(error.state))?;
        match span.is_on() && goes_on(&response) {
            true => self.tracing.execution = span,
            false => drop(span),
        }
        if let (Response::Rows { set, .. }, Some(described)) = (&response, &described)
            && !same_columns(Some(&set.columns), Some(described))
        {
            return Err(columns_changed());
        }
        // Its rows are shown by the settings that it leaves.
        self.refresh_settings();
        // COPY FROM goes on with its data. Rows that are still to be computed may fail, which must undo the statements before.
        let stays_open = matches!(response, Response::CopyIn(_)) || !is_first && goes_on(&response);
        if (place.last || self.is_alone) && !stays_open && self.is_implicit() {
            let has_rows = matches!(response, Response::Rows { .. } | Response::CopyOut { .. });
            let has_changes = has_rows && self.has_changes();
            self.commit_active().await?;
            self.limits.is_committed = has_changes;
        }
        Ok(response)
    }

    async fn execute_inner(
        &mut self,
        prepared: Arc<Prepared>,
        params: &[Datum],
    ) -> Result<Response> {
        if self
            .active
            .as_ref()
            .is_some_and(|active| active.state == BlockState::Failed)
            && !prepared.statement.ends_transaction()
        {
            return Err(Error::new(
                SqlState::IN_FAILED_SQL_TRANSACTION,
                "current transaction is aborted, commands ignored until end of transaction block",
            ));
        }
        let ends_transaction = prepared.statement.ends_transaction()
            || matches!(prepared.statement, Statement::FinishPrepared { .. });
        let mut limit = self.time_limit();
        let response = {
            let run = self.dispatch(prepared, params);
            match ends_transaction {
                true => limit.hold(run).await?,
                // What is dropped in the middle has only buffered writes and queued for locks, both undone by the end of the
                // transaction.
                false => limit.run(run).await?,
            }
        };
        if !self.jobs.is_empty() {
            limit.hold(Box::pin(self.finish_jobs())).await?;
        }
        Ok(response)
    }

    /// Commits a definition that has left work to jobs, and waits until that is done.
    async fn finish_jobs(&mut self) -> Result<()> {
        let mut jobs = std::mem::take(&mut self.jobs);
        for job in &mut jobs {
            job.settings = self.shared.settings.lock().of_expressions();
            crate::jobs::write(&mut self.active_mut()?.txn, job)?;
        }
        self.commit_active().await?;
        for job in jobs {
            let id = job.id;
            self.instance.run_job(job);
            self.instance.job_end(id, &self.shared.cancel).await?;
        }
        Ok(())
    }

    /// The box hides the future's type. Otherwise each crate that awaits a session would compile all statements again.
    #[inline(never)]
    pub(super) fn dispatch<'a>(
        &'a mut self,
        prepared: Arc<Prepared>,
        params: &'a [Datum],
    ) -> BoxFuture<'a, Result<Response>> {
        match &prepared.plan {
            Plan::Query { .. } => Box::pin(self.run_query(prepared, params, None)),
            Plan::Change(_) | Plan::With(_) => Box::pin(self.run_change(prepared, params, None)),
            Plan::Call(_) => Box::pin(self.run_call(prepared, params)),
            Plan::Other => Box::pin(async move { self.run_other(&prepared, params).await }),
        }
    }

    pub(super) async fn run_query(
        &mut self,
        prepared: Arc<Prepared>,
        params: &[Datum],
        profile: Option<&Arc<Profile>>,
    ) -> Result<Response> {
        if let Plan::With(_) = &prepared.plan {
            // Queries inside of it lock rows.
            return Box::pin(self.run_change(prepared, params, profile)).await;
        }
        self.ensure_active();
        self.choose_read_time_of(&prepared);
        let (prepared, params) = self.begin_planned(prepared, params).await?;
        let params = &params[..];
        let Plan::Query { analyzed, direct } = &prepared.plan else {
            // After a definition its rows are locked in parts.
            return self.dispatch(prepared, params).await;
        };
        if !analyzed.locking.is_empty() {
            let locked = prepared.query_locks.iter().map(Vec::as_slice);
            self.admit_writes("SELECT FOR UPDATE", locked)?;
        }
        let profile = profile.map(|it| it.begin(&prepared, params));
        if prepared.calls.needs_session {
            let set = Box::pin(self.query_with_calls(&prepared, params, profile)).await?;
            return Ok(Response::Rows {
                set,
                tag: RowsTag::Counted("SELECT"),
            });
        }
        if let Some(rows) = self
            .run_small(analyzed, direct.as_ref(), params, profile.clone())
            .await?
        {
            return Ok(Response::Rows {
                set: RowSet {
                    columns: Arc::clone(&analyzed.columns),
                    rows,
                },
                tag: RowsTag::Counted("SELECT"),
            });
        }
        let mut ctx = self.statement_context(true)?;
        ctx.profile = profile;
        let set = self
            .instance
            .runtime
            .execute_in_batches(analyzed, params, ctx.clone())
            .await;
        let set = self.with_reads_noted(&ctx, set)?;
        let rows = match self.needs_reads_noted() || analyzed.has_effects {
            // What is read or done must be known before the transaction goes on.
            true => {
                let mut memory = ctx.large_values.kept_rows();
                let rows = set.collect_in(&mut memory).await;
                RowSource::counted(self.with_reads_noted(&ctx, rows)?, memory)
            }
            false => set.rows,
        };
        let columns = Arc::clone(&analyzed.columns);
        Ok(Response::Rows {
            set: RowSet { columns, rows },
            tag: RowsTag::Counted("SELECT"),
        })
    }

    /// `None`: the query is one for DataFusion.
    async fn run_small(
        &mut self,
        query: &AnalyzedQuery,
        direct: Option<&DirectQuery>,
        params: &[Datum],
        profile: Option<Arc<Profile>>,
    ) -> Result<Option<RowSource>> {
        let mut ctx = self.statement_context(false)?;
        ctx.profile = profile;
        if !direct.is_some_and(DirectQuery::is_best) {
            let known = self.active_mut()?.txn.opened_row();
            let request = query.by_rows(params, &ctx, &self.instance.runtime);
            let outcome = Box::pin(request.knowing(known.as_ref()).run()).await;
            self.note_reads(&ctx)?;
            match outcome? {
                Outcome::Rows(rows) => return Ok(Some(rows)),
                Outcome::TooMany => return Ok(None),
                Outcome::Unsupported => {}
            }
        }
        let Some(direct) = direct else {
            return Ok(None);
        };
        Ok(direct
            .execute_in(&mut self.active_mut()?.txn, &ctx, params)
            .await?
            .map(RowSource::Ready))
    }

    pub(super) async fn run_change(
        &mut self,
        mut prepared: Arc<Prepared>,
        params: &[Datum],
        profile: Option<&Arc<Profile>>,
    ) -> Result<Response> {
        self.ensure_active();
        let mut params = Cow::Borrowed(params);
        // A definition that was waited for may have changed more than the plan's tables, such as those that they refer to.
        let mut is_planned_under_locks = false;
        let mut taken = self.shared.taken.mark();
        let requests = self.shared.channel_requests.mark();
        for attempt in 0..MAX_REPLANS {
            if !(is_planned_under_locks && self.stays(&prepared, attempt)) {
                (prepared, params) = self.current_with(prepared, params).await?;
            }
            if let Plan::Query { .. } = &prepared.plan {
                // After a definition it needs no parts to lock its rows.
                return self.dispatch(prepared, &params).await;
            }
            let pruned = match &prepared.plan {
                Plan::Change(plan)
                    if attempt == 0 && plan.is_pruned() && self.working_catalog().is_none() =>
                {
                    // What routines have done cannot be undone by the statement alone.
                    let may_repeat = !prepared.calls.needs_session || self.is_alone;
                    let ctx = self.context_without_rows();
                    (may_repeat || !plan.is_insert()).then(|| plan.first_lock_keys(&params, &ctx))
                }
                _ => None,
            };
            let lock_keys: SmallVec<[&[u8]; 4]> = match (pruned, &prepared.plan) {
                (Some(keys), _) => keys,
                (_, Plan::Change(plan)) => plan.lock_keys().collect(),
                (_, Plan::With(plan)) => plan.lock_keys().collect(),
                _ => return Err(Error::internal("a change was planned as something else")),
            };
            self.admit_writes(prepared.statement.command(), lock_keys.iter().copied())?;
            // Definitions wait for writers: once the lock is held, the catalog cannot change
            // under the plan, but it may have before.
            if attempt > 0 {
                if attempt >= PATIENT_REPLANS {
                    Box::pin(self.hold_partitions(&prepared)).await?;
                }
                let asked = self.active_mut()?.txn.locks_asked();
                Box::pin(self.lock_again(&lock_keys)).await?;
                is_planned_under_locks = self.active_mut()?.txn.locks_asked() == asked;
                match self.active_mut()?.txn.is_scoped() {
                    // The plan may be another one by now, and its tables, too.
                    true => {
                        self.restart_statement(&prepared).await?;
                    }
                    false => self.catch_up().await?,
                }
            } else if !(prepared.is_by_row
                && Box::pin(self.begin_near(&prepared, &params, &lock_keys)).await?)
            {
                let reads = self.reads_of(&prepared, &params);
                self.begin_with(&lock_keys, reads.scope(&prepared), reads.point())
                    .await?;
            }
            drop(lock_keys);
            if !(self.is_current(&prepared)
                || is_planned_under_locks && self.stays(&prepared, attempt))
                || !self.fits_snapshot(&prepared).await?
            {
                continue;
            }
            if let Plan::Change(plan) = &prepared.plan
                && let Some((cursor, table)) = plan.cursor()
            {
                let key = self.current_row(cursor, &params, table)?;
                params.to_mut().push(key.map_or(Datum::Null, Datum::Bytea));
            }
            let mut ctx = self.statement_context(false)?;
            ctx.profile = profile.map(|it| it.begin(&prepared, &params));
            let instance = Arc::clone(&self.instance);
            let active = self.active_mut()?;
            let (txn, runtime) = (&mut active.txn, &instance.runtime);
            let result = match &prepared.plan {
                _ if prepared.calls.needs_session => {
                    Box::pin(self.change_with_calls(&prepared, &params, ctx.clone())).await
                }
                Plan::With(plan) => {
                    Box::pin(plan.execute(txn, ctx.clone(), runtime, &params)).await
                }
                Plan::Change(plan) => {
                    ctx.calls = Some(Arc::default());
                    if let Some(own) = ctx.view.overlay.as_mut().filter(|_| plan.runs_no_query()) {
                        // While a view shares the transaction's writes, each further one copies a part of them.
                        *own = txn::Overlay::default();
                    }
                    match plan.execute(txn, &ctx, runtime, &params).await {
                        Err(error) if dml::writer::is_partition_changed(&error) => {
                            self.shared.channel_requests.undo_to(requests);
                            taken.repeat();
                            continue;
                        }
                        result => result,
                    }
                }
                _ => return Err(Error::internal("a change was planned as something else")),
            };
            let mut result = self.with_reads_noted(&ctx, result)?;
            self.active_mut()?
                .deferred
                .append(std::mem::take(&mut result.deferred));
            return Ok(change_response(&prepared, result));
        }
        Err(changed_too_often())
    }

    /// Whether a plan that was the newest during this statement still fits its relations: see [`STRICT_REPLANS`].
    fn stays(&self, prepared: &Prepared, attempt: usize) -> bool {
        if attempt < STRICT_REPLANS {
            return false;
        }
        let (before, now) = (prepared.catalog(), self.catalog());
        prepared.tables().into_iter().all(|(oid, _)| {
            let Some((old, new)) = before.table(oid).zip(now.table(oid)) else {
                return before.descriptor(oid) == now.descriptor(oid);
            };
            let [mut olds, mut news] = [before.partition_tree(old), now.partition_tree(new)];
            olds.extend(before.referencing_tables(oid).cloned());
            news.extend(now.referencing_tables(oid).cloned());
            olds.len() == news.len()
                && olds.iter().zip(&news).all(|(old, new)| {
                    old.partitioning == new.partitioning && crate::ddl::treats_rows_alike(old, new)
                })
        })
    }

    /// Takes the snapshot of a query, and gives its plan for that.
    pub(super) async fn begin_planned<'p>(
        &mut self,
        mut prepared: Arc<Prepared>,
        params: &'p [Datum],
    ) -> Result<(Arc<Prepared>, Cow<'p, [Datum]>)> {
        let mut params = Cow::Borrowed(params);
        // Rows are locked in a table that nobody else has locked as a whole, as PostgreSQL's ROW SHARE has it.
        let mut locked = self.tables_with_locked_rows(&prepared, &params);
        let tables: SmallVec<[&[u8]; 4]> = locked.iter().map(|key| &key[..]).collect();
        if !(prepared.is_by_row && Box::pin(self.begin_near(&prepared, &params, &tables)).await?) {
            let reads = self.reads_of(&prepared, &params);
            let (scope, row) = (reads.scope(&prepared), reads.point());
            match row.is_some() || !tables.is_empty() {
                true => self.begin_with(&tables, scope, row).await?,
                false => self.begin_in(scope).await?,
            }
        }
        drop(tables);
        for attempt in 0..MAX_REPLANS {
            let begun_for = Arc::clone(&prepared);
            if !self.stays(&prepared, attempt) {
                (prepared, params) = self.current_with(prepared, params).await?;
            }
            if !Arc::ptr_eq(&begun_for, &prepared) {
                let keys = self.tables_with_locked_rows(&prepared, &params);
                if keys != locked {
                    locked = keys;
                    let tables: Vec<&[u8]> = locked.iter().map(|key| &key[..]).collect();
                    Box::pin(self.lock_again(&tables)).await?;
                    self.restart_statement(&prepared).await?;
                    continue;
                }
            }
            if !Arc::ptr_eq(&begun_for, &prepared) && self.active_mut()?.txn.is_scoped() {
                // Another plan, and perhaps other tables than the snapshot is for.
                self.restart_statement(&prepared).await?;
                continue;
            }
            if self.fits_snapshot(&prepared).await? {
                return Ok((prepared, params));
            }
        }
        Err(changed_too_often())
    }

    /// The lock keys of the tables of a query that locks rows.
    pub(super) fn tables_with_locked_rows(
        &mut self,
        prepared: &Prepared,
        params: &[Datum],
    ) -> Vec<Vec<u8>> {
        let mut keys = prepared.query_locks.to_vec();
        if let Some(pruning) = prepared.locked_partitions() {
            let ctx = self.context_without_rows();
            let (leaves, region) = (pruning.select(params, &ctx).leaves(), &ctx.settings.region);
            keys.extend(leaves.map(|leaf| writer_lock_key(leaf, region.as_deref())));
        }
        keys
    }

    pub(super) fn wait_policy(&self) -> WaitPolicy {
        let deadline_nanos = self.kept.lock_timeout.map(|timeout| {
            let now = self.instance.env.clock.monotonic_nanos();
            now.saturating_add(timeout.as_nanos() as u64)
        });
        WaitPolicy::Wait { deadline_nanos }
    }

    pub(super) fn is_read_only(&self) -> bool {
        let active = self.active.as_ref();
        active.is_some_and(|active| !active.txn.may_write())
    }

    pub(super) fn refuse_if_read_only(&self, command: &str) -> Result<()> {
        if self.is_read_only() {
            let error = Error::new(
                SqlState::READ_ONLY_SQL_TRANSACTION,
                format!("cannot execute {command} in a read-only transaction"),
            );
            return Err(match self.kept.past.has_moment() {
                true => error.hint("The session reads the past. Use RESET phantom.as_of to write."),
                false => error,
            });
        }
        Ok(())
    }

    pub(super) fn begin_statement_clock(&mut self) {
        self.refresh_settings();
        let now = self.instance.env.clock.wall_micros();
        Arc::make_mut(&mut self.expr_settings).statement_micros = now;
        if self.active.is_none() {
            self.set_transaction_time(now);
        }
    }
}

pub(super) fn changed_too_often() -> Error {
    Error::new(
        SqlState::SERIALIZATION_FAILURE,
        "the tables of this statement are being changed too often",
    )
}

fn change_response(prepared: &Prepared, result: dml::DmlResult) -> Response {
    let tag = match prepared.statement.command() {
        "INSERT" => RowsTag::Insert,
        command => RowsTag::Counted(command),
    };
    match &prepared.columns {
        Some(columns) => {
            let columns = Arc::clone(columns);
            let rows = RowSource::Ready(result.rows.into_vec());
            let set = RowSet { columns, rows };
            Response::Rows { set, tag }
        }
        None => Response::Complete(tag.with_count(result.affected)),
    }
}

/// Is carried out by a plan.
pub(super) fn is_planned(statement: &Statement) -> bool {
    matches!(
        statement,
        Statement::Query(_) | Statement::Change(_) | Statement::ChangeWith(_) | Statement::Call(_)
    )
}

/// Whether its rows or data are still to come.
fn goes_on(response: &Response) -> bool {
    match response {
        Response::Rows { set, .. } => matches!(set.rows, RowSource::Stream(_)),
        Response::CopyIn(_) | Response::CopyOut { .. } => true,
        Response::Complete(_) | Response::Empty => false,
    }
}

/// CREATE INDEX CONCURRENTLY.
fn is_concurrent_index(statement: &Statement) -> bool {
    matches!(statement, Statement::Define(definition)
        if matches!(&**definition, sqlparser::ast::Statement::CreateIndex(it) if it.concurrently))
}

/// Is carried out from its syntax, and looks names up before its snapshot is taken.
pub(super) fn looks_names_up(statement: &Statement) -> bool {
    if let Statement::Set { name, .. } = statement {
        return super::settings::needs_rights(name);
    }
    matches!(
        statement,
        Statement::Execute { .. }
            | Statement::Declare { .. }
            | Statement::Copy(_)
            | Statement::Explain { .. }
            | Statement::Maintenance { .. }
            | Statement::Reindex { .. }
            | Statement::LockTable { .. }
            | Statement::CreateTableAs { .. }
            | Statement::CreateTableAsExecute { .. }
    )
}

/// May not run inside of a transaction block.
pub(super) fn prevents_block(statement: &Statement) -> Option<&'static str> {
    match statement {
        _ if is_concurrent_index(statement) => Some("CREATE INDEX CONCURRENTLY"),
        Statement::Define(it) if syntax::drops_concurrently(it) => Some("DROP INDEX CONCURRENTLY"),
        Statement::Backup(it) if super::backup::stands_alone(it) => Some(it.command()),
        Statement::Maintenance { tag: "VACUUM", .. } => Some("VACUUM"),
        Statement::FinishPrepared { .. } => Some(statement.command()),
        Statement::Discard(syntax::Discard::All) => Some("DISCARD ALL"),
        _ => None,
    }
}

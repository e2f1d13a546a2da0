//! INSERT, UPDATE and DELETE.
//!
//! [`plan`] analyses a statement once; the [`DmlPlan`] runs any number of times with other parameters.
//! Rows are found by the direct road when the statement's condition is one of its own table, else by
//! a DataFusion query that gives the rows' identities and what is to be written (`change`). All
//! writing goes through [`writer::Writer`].
//!
//! A statement is atomic: what it wrote is undone when it fails half-way, and the locks it took are
//! released.
//!
//! # READ COMMITTED
//! A row found at the snapshot is locked, and its newest version is judged again by the statement's
//! condition. If the rows came from a query, the condition is the query: when a locked row is newer
//! than the snapshot, the query is run again on a new snapshot with the locks kept, at most
//! [`MAX_RESTARTS`] times. What becomes of rows that are newer than the statement is told in `writer::newer`.

pub mod backlog;
mod change;
mod constraint_modes;
mod deferred;
mod describe;
pub(crate) mod domain_parameters;
pub mod exclusion;
mod fields;
mod identity;
mod images;
mod insert;
mod join_search;
mod joined_names;
pub(crate) mod key_types;
mod locked_parts;
mod locking_views;
mod merge;
mod part_rows;
mod partitions;
pub(crate) mod periods;
pub(crate) mod permission;
pub mod prepared;
mod prepared_set;
pub(crate) mod qualified;
mod returning;
pub(crate) mod routing;
mod row_locks;
pub(crate) mod row_query;
mod row_values;
pub(crate) mod rules;
mod shared_parameters;
mod stars;
mod successor;
mod table_writer;
mod target;
pub mod triggers;
pub(crate) mod updatable;
pub(crate) mod violations;
pub mod with;
pub mod writer;

#[cfg(test)]
mod tests;

use crate::catalog::descriptor::ObjectId;
use crate::catalog::xmin::XMIN;
use crate::context::StatementContext;
use crate::explain::profile::{Part, address};
use crate::query::planner::Planner;
use crate::query::system_columns::names_column;
use crate::query::{KeptRows, Runtime};
use crate::response::ResultColumn;
pub use constraint_modes::ConstraintModes;
pub use deferred::{DeferredChecks, run_deferred_checks};
use images::Changed;
pub(crate) use locked_parts::mentions;
use prepared::Prepared;
pub use prepared_set::PreparedSet;
use returning::Returning;
pub(crate) use returning::select;
pub(crate) use row_locks::show_sources;
pub use row_locks::{TracedQuery, TracedRows};
pub(crate) use row_query::highest_parameter;
use sqlparser::ast;
use std::sync::Arc;
pub use successor::Successor;
pub use table_writer::TableWriter;
use target::{naming_rights, target_column, target_factor, target_table};
use txn::Transaction;
use txn::kv::LockMode;
use types::long_work::Many;
use types::routine::Event;
use types::{Datum, Error, Result, Row, SqlState, SqlType};
pub use writer::{Load, Loads, Pending};
use writer::{NewerContexts, Unfinished, Writer};

/// How often a statement is run again because its rows changed under it. Each time it holds the locks of
/// all rows found before, so that only rows new to it can make it start once more.
pub const MAX_RESTARTS: usize = 16;

/// What a statement did.
#[derive(Debug, Default)]
pub struct DmlResult {
    pub affected: u64,
    /// What RETURNING gives.
    pub rows: Many<Row>,
    /// Written rows, and what they were joined to, whose RETURNING takes queries: it is made last.
    unreturned: Many<(Row, Row)>,
    /// Written rows that WITH CHECK OPTION has yet to see.
    unchecked: Vec<Row>,
    /// Of an action of MERGE: its row before and after.
    merged: Option<[Option<Row>; 2]>,
    /// Of all these rows.
    pub memory: Option<KeptRows>,
    /// Of assignments whose query runs once for all rows.
    assigned: Vec<Option<Row>>,
    /// Foreign keys to be looked at later: [`run_deferred_checks`].
    pub deferred: DeferredChecks,
    /// Of a part of a statement: see `with`.
    unfinished: Vec<Unfinished>,
}

impl DmlResult {
    /// Makes the rows whose RETURNING takes queries.
    async fn finish_returning(
        &mut self,
        returned: &Returning,
        txn: &mut Transaction,
        ctx: &StatementContext,
        runtime: &Runtime,
        params: &[Datum],
    ) -> Result<()> {
        for (row, joined) in std::mem::take(&mut self.unreturned).into_vec() {
            ctx.pace().await?;
            let _loan = ctx.lend(txn);
            let row = returned.queried_row(&row, &joined, params, ctx, runtime);
            self.rows.push(row.await?);
        }
        Ok(())
    }
}

enum Work {
    Insert(insert::Insert),
    Change(change::Change),
    Merge(Box<merge::Merge>),
}

/// An analysed INSERT, UPDATE or DELETE.
pub struct DmlPlan {
    pub parameter_types: Vec<SqlType>,
    /// The columns that RETURNING gives.
    pub returning: Option<Arc<[ResultColumn]>>,
    /// Tables it depends on, with their versions.
    pub tables: Vec<(ObjectId, u64)>,
    /// `INSERT`, `UPDATE` or `DELETE`.
    pub command: &'static str,
    set: Arc<PreparedSet>,
    target: Arc<Prepared>,
    work: Work,
    returned: Option<Returning>,
    guard: Option<permission::Guard>,
    /// WITH CHECK OPTION of the views that it goes through.
    view_checks: Option<permission::RowChecks>,
    /// Its target is partitioned, and it may begin without the locks of all leaves.
    pruned: Option<partitions::Pruned>,
    /// It is an action of a MERGE that has RETURNING.
    keeps_images: bool,
    /// What runs beside it, or in its place.
    rules: Option<Box<rules::Rewritten>>,
    /// It is one of several statements that rules have made. They must all act on the rows of one snapshot.
    is_step: bool,
}

/// Analyses an INSERT, UPDATE or DELETE. `declared` are the parameter types that the client gave.
pub fn plan(
    planner: &Planner<'_>,
    statement: &ast::Statement,
    declared: &[Option<SqlType>],
) -> Result<DmlPlan> {
    plan_part(planner, statement, &mut declared.to_vec())
}

/// [`plan`] of a part of a larger statement: parameter types that it finds are added to `declared`.
fn plan_part(
    planner: &Planner<'_>,
    statement: &ast::Statement,
    declared: &mut Vec<Option<SqlType>>,
) -> Result<DmlPlan> {
    let planner = &planner.showing_xmin(names_column(statement, XMIN));
    let written_out = stars::written_out(planner, statement, declared)?;
    let statement = written_out.as_ref().unwrap_or(statement);
    let shortened = qualified::shortened(planner, statement);
    let statement = shortened.as_ref().unwrap_or(statement);
    match rules::plan(planner, statement, declared)? {
        Some(plan) => Ok(plan),
        None => plan_as_written(planner, statement, declared),
    }
}

/// [`plan_part`] without the rules of the relation that the statement names.
fn plan_as_written(
    planner: &Planner<'_>,
    statement: &ast::Statement,
    declared: &mut Vec<Option<SqlType>>,
) -> Result<DmlPlan> {
    if let Some(plan) = updatable::plan(planner, statement, declared)? {
        return Ok(plan);
    }
    match statement {
        ast::Statement::Insert(insert) => insert::plan(planner, insert, declared),
        ast::Statement::Update(update) => change::plan_update(planner, update, declared),
        ast::Statement::Merge(merge) => merge::plan(planner, merge, declared),
        ast::Statement::Delete(delete) => change::plan_delete(planner, delete, declared),
        other => Err(Error::internal(format!("not a change of rows: {other}"))),
    }
}

impl DmlPlan {
    /// Runs the statement. An error leaves the transaction's writes as they were before.
    pub async fn execute(
        &self,
        txn: &mut Transaction,
        ctx: &StatementContext,
        runtime: &Runtime,
        params: &[Datum],
    ) -> Result<DmlResult> {
        if !txn.may_write_at(&types::key::table_prefix(self.target.table.data_id)) {
            return Err(Error::new(
                SqlState::READ_ONLY_SQL_TRANSACTION,
                format!("cannot execute {} in a read-only transaction", self.command),
            ));
        }
        ctx.assign_id_to_writer(&self.target.table, txn.id())
            .await?;
        let savepoint = txn.statement_savepoint();
        let result = match &self.rules {
            None => self.run(txn, ctx, runtime, params).await,
            Some(rules) => rules.run(self, txn, ctx, runtime, params).await,
        };
        if result.is_err() {
            txn.rollback_to(savepoint)?;
        }
        txn.release_savepoint(savepoint)?;
        result
    }

    async fn run(
        &self,
        txn: &mut Transaction,
        ctx: &StatementContext,
        runtime: &Runtime,
        params: &[Datum],
    ) -> Result<DmlResult> {
        let own;
        let ctx = match &ctx.calls {
            Some(_) => ctx,
            None => {
                own = ctx.with_calls();
                &own
            }
        };
        let (policy, mut timer) = (ctx.wait_policy(), ctx.timer());
        txn.lock(&self.target.lock_key, LockMode::KeyShare, policy)
            .await?;
        let newer = NewerContexts::default();
        let mut writer = Writer::new(&self.set, txn, ctx);
        writer.newer = Some(&newer);
        writer.guard = self.guard.as_ref().map(|guard| (guard, runtime));
        if let Some(remote) = &self.target.remote {
            remote.must_allow(&format!("{}s", self.command.to_lowercase()), ctx)?;
            writer.returns_rows = self.returned.is_some() || self.view_checks.is_some();
        }
        if self.pruned.is_some() && ctx.parts.is_none() {
            writer.first_locks = Some(writer.txn.locks_asked());
        }
        if self.target.has_generated() {
            let set = self.events().into_iter().flat_map(|(_, columns)| columns);
            writer.set_by_statement = Some((Arc::clone(&self.target.table), set.collect()));
        }
        if !self.target.triggers.is_empty() || self.target.routing.is_some() {
            for (event, columns) in self.events() {
                let target = match event {
                    // What MERGE inserts stays in the table itself.
                    Event::Insert if self.target.table.is_inherited() => {
                        self.set.get(self.target.table.oid)?
                    }
                    _ => &self.target,
                };
                Box::pin(writer.begin_event(target, event, &columns)).await?;
            }
        }
        let mut result = match &self.work {
            Work::Insert(insert) => insert.run(self, &mut writer, runtime, params).await?,
            Work::Merge(merge) => Box::pin(merge.run(self, &mut writer, runtime, params)).await?,
            Work::Change(change) => change.run(self, &mut writer, runtime, params).await?,
        };
        let ctx = newer.last().unwrap_or(ctx);
        if self.view_checks.is_some() {
            Box::pin(self.check_views(&mut result, writer.txn, ctx, runtime)).await?;
        }
        let triggers = ctx.timer();
        // Actions of foreign keys are subject to no policies.
        writer.guard = None;
        if ctx.parts.is_some() {
            result.unfinished.extend(writer.postpone(&self.set)?);
        }
        writer.finish().await?;
        if !writer.events.is_empty() {
            Box::pin(writer.end_events()).await?;
        }
        timer.leave_out(triggers);
        result.deferred.add(&self.set, writer.deferred);
        if let Some(returned) = self.returned.as_ref().filter(|it| it.takes_queries()) {
            Box::pin(result.finish_returning(returned, txn, ctx, runtime, params)).await?;
        }
        timer.end(Part::Change(address(self)), result.rows.len());
        Ok(result)
    }

    /// Whether it shares its statement, and so the snapshot at which it finds its rows.
    fn is_part(&self, ctx: &StatementContext) -> bool {
        self.is_step || ctx.parts.is_some()
    }

    /// Whether it may go on at a newer snapshot: no rule, other part or kept WITH query stays at the first one.
    fn reads_alone(&self, ctx: &StatementContext) -> bool {
        let parts = ctx.parts.as_ref();
        self.rules.is_none() && !self.is_step && parts.is_none_or(|it| it.can_move_on())
    }

    /// WITH CHECK OPTION, for the rows that it has written.
    async fn check_views(
        &self,
        result: &mut DmlResult,
        txn: &mut Transaction,
        ctx: &StatementContext,
        runtime: &Runtime,
    ) -> Result<()> {
        let Some(checks) = &self.view_checks else {
            return Ok(());
        };
        for row in std::mem::take(&mut result.unchecked) {
            ctx.pace().await?;
            let _loan = ctx.lend(txn);
            if let Some(Some(view)) = Box::pin(checks.unmet(&row, ctx, runtime)).await? {
                return Err(violations::check_option(&self.target, view, &row, ctx));
            }
        }
        Ok(())
    }

    /// Adds what RETURNING gives for a written row.
    async fn give(
        &self,
        result: &mut DmlResult,
        changed: Changed<'_>,
        joined: &[Datum],
        params: &[Datum],
        writer: &mut Writer<'_>,
    ) -> Result<()> {
        let ctx = writer.ctx;
        result.affected += 1;
        if self.keeps_images {
            result.merged = Some([changed.old, changed.new].map(|it| it.map(<[Datum]>::to_vec)));
        }
        if self.view_checks.is_some() {
            let row = changed.row().to_vec();
            result
                .memory
                .get_or_insert_with(|| ctx.large_values.kept_rows())
                .add(std::slice::from_ref(&row))?;
            result.unchecked.push(row);
        }
        if let Some(returned) = &self.returned {
            let memory = result
                .memory
                .get_or_insert_with(|| ctx.large_values.kept_rows());
            let row = returned.written(changed, &self.target, ctx)?;
            if returned.takes_queries() {
                let (row, joined) = (row.into_owned(), joined.to_vec());
                memory.add(std::slice::from_ref(&row))?;
                memory.add(std::slice::from_ref(&joined))?;
                result.unreturned.push((row, joined));
                return Ok(());
            }
            let _loan = ctx.lend(writer.txn);
            let row = returned.row(&row, joined, params, ctx).await?;
            memory.add(std::slice::from_ref(&row))?;
            result.rows.push(row);
        }
        Ok(())
    }

    fn new(
        planner: &Planner<'_>,
        command: &'static str,
        declared: Vec<Option<SqlType>>,
        (mut set, target): (PreparedSet, Arc<Prepared>),
        work: Work,
        returned: Option<Returning>,
        mut tables: Vec<(ObjectId, u64)>,
    ) -> Result<DmlPlan> {
        set.follow(planner, work.events(command))?;
        let known: std::collections::BTreeSet<_> = tables.iter().map(|(oid, _)| *oid).collect();
        tables.extend(set.versions().filter(|(oid, _)| !known.contains(oid)));
        let mut plan = DmlPlan {
            parameter_types: declared.into_iter().map(known_or_text).collect(),
            returning: returned.as_ref().map(|r| r.columns.clone().into()),
            tables,
            command,
            set: Arc::new(set),
            target,
            work,
            returned,
            guard: None,
            view_checks: None,
            pruned: None,
            keeps_images: false,
            rules: None,
            is_step: false,
        };
        plan.pruned = partitions::Pruned::of(&plan);
        Ok(plan)
    }

    fn guarded(mut self, guard: Option<permission::Guard>) -> DmlPlan {
        self.tables
            .extend(guard.iter().flat_map(|guard| guard.tables()));
        self.guard = guard;
        self
    }
}

/// Live columns that a statement does not give and that have a default.
fn defaulted(target: &Prepared, given: &[usize]) -> Vec<usize> {
    let missing = target.live.iter().filter(|p| !given.contains(p));
    missing
        .filter(|p| target.has_default(**p))
        .copied()
        .collect()
}

fn is_default(expr: &ast::Expr) -> bool {
    match expr {
        ast::Expr::Identifier(name) => {
            name.quote_style.is_none() && name.value.eq_ignore_ascii_case("default")
        }
        _ => false,
    }
}

/// The type of a parameter that nothing has decided is text.
pub(crate) fn known_or_text(known: Option<SqlType>) -> SqlType {
    known
        .filter(|known| *known != SqlType::Unknown)
        .unwrap_or(SqlType::Text)
}

/// Parameter types that a query has found, where nothing was known before.
fn adopt(declared: &mut Vec<Option<SqlType>>, found: &[Option<SqlType>]) {
    if declared.len() < found.len() {
        declared.resize(found.len(), None);
    }
    for (known, found) in declared.iter_mut().zip(found) {
        // A literal of the statement's text is of unknown type until something needs another.
        if found.is_some()
            && known
                .as_ref()
                .is_none_or(|known| *known == SqlType::Unknown)
        {
            known.clone_from(found);
        }
    }
}

//! Statements of several parts: with WITH queries that change or lock rows, with other queries inside that lock rows
//! (`locked_parts`), and changes of rows with WITH in front.
//!
//! Parts that the statement proper reads run before it. As in PostgreSQL the others run after it, the last one first: programs
//! rely on that where a unique value passes from one row to another. All read the snapshot that the
//! statement began with, so that none sees what another does; what one hands to the next are the rows
//! of its RETURNING. A row is changed once: what a part has written, a later one passes over. Foreign keys, deferrable
//! keys and AFTER triggers have their turn when all parts have run.

use super::locked_parts;
use super::row_locks::RowLocks;
use super::writer::Unfinished;
use super::{DmlPlan, DmlResult, plan_part};
use crate::catalog::descriptor::ObjectId;
use crate::context::{StatementContext, StatementParts};
use crate::explain::outline::Outline;
use crate::query::common_rows::CommonRows;
use crate::query::planner::{AnalyzedQuery, Planner};
use crate::query::returned::{ReturnedRows, Surrounding};
use crate::query::with::shared_queries;
use crate::query::{Runtime, names};
use crate::response::{ResultColumn, RowSet};
use sqlparser::ast;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::{Statement, changes_rows};
use txn::Transaction;
use types::{Datum, Error, Result, SqlState, SqlType};

enum Main {
    Query(Box<AnalyzedQuery>),
    Change(Box<DmlPlan>),
    Lock(Box<RowLocks>),
}

enum Part {
    Change(Box<DmlPlan>),
    Lock(Box<RowLocks>),
}

pub struct WithPlan {
    pub parameter_types: Vec<SqlType>,
    pub columns: Option<Arc<[ResultColumn]>>,
    parts: Vec<Part>,
    main: Main,
    /// The numbers of the parts in the order in which they run, and how many of them come before `main`.
    order: Vec<usize>,
    early: usize,
}

/// Plans a statement if queries inside of it lock rows.
pub fn plan_locking(
    planner: &Planner<'_>,
    statement: &Statement,
    declared: &[Option<SqlType>],
) -> Result<Option<WithPlan>> {
    let query = match statement {
        Statement::Query(query) => Cow::Borrowed(query.as_ref()),
        Statement::Change(change) => {
            let mut query = locked_parts::no_query()?;
            let change = change.as_ref().clone();
            query.body = Box::new(match change {
                ast::Statement::Insert(_) => ast::SetExpr::Insert(change),
                ast::Statement::Update(_) => ast::SetExpr::Update(change),
                ast::Statement::Merge(_) => ast::SetExpr::Merge(change),
                _ => ast::SetExpr::Delete(change),
            });
            Cow::Owned(query)
        }
        _ => return Ok(None),
    };
    // A query that locks rows only through a view may yet be one for the direct executor.
    let query = match statement {
        Statement::Query(own) if !locked_parts::locks_inside(own) => return Ok(None),
        _ => with_views(planner, &query, declared)?.map_or(query, Cow::Owned),
    };
    match locked_parts::hoisted(&query)? {
        Some(hoisted) => plan_hoisted(planner, &query, &hoisted, declared).map(Some),
        None => Ok(None),
    }
}

/// Plans a query that changes rows, itself or in WITH, or that locks rows as a whole.
pub fn plan(
    planner: &Planner<'_>,
    query: &ast::Query,
    declared: &[Option<SqlType>],
) -> Result<WithPlan> {
    let expanded = with_views(planner, query, declared)?;
    let query = expanded.as_ref().unwrap_or(query);
    match locked_parts::hoisted(query)? {
        Some(hoisted) => plan_hoisted(planner, query, &hoisted, declared),
        None => plan_parts(planner, query, declared),
    }
}

/// The statement with the texts of the views that lock rows, if it reads any.
fn with_views(
    planner: &Planner<'_>,
    query: &ast::Query,
    declared: &[Option<SqlType>],
) -> Result<Option<ast::Query>> {
    let Some(expanded) = super::locking_views::expanded(planner, query) else {
        return Ok(None);
    };
    // This checks the privileges on the views themselves.
    plan_parts(planner, &locked_parts::without_locks(query), declared)?;
    Ok(Some(expanded))
}

/// `hoisted` is `query` with more parts.
fn plan_hoisted(
    planner: &Planner<'_>,
    query: &ast::Query,
    hoisted: &ast::Query,
    declared: &[Option<SqlType>],
) -> Result<WithPlan> {
    let lost = [SqlState::UNDEFINED_COLUMN, SqlState::UNDEFINED_TABLE];
    match plan_parts(planner, hoisted, declared) {
        Err(error) if lost.contains(&error.state) => {
            // Either a part has names of the query around it, or a name is wrong.
            let with_calls = locked_parts::with_calls(query);
            (with_calls.and_then(|it| plan_parts(planner, &it, declared))).or_else(|error| {
                plan_parts(planner, &locked_parts::without_locks(query), declared).and(Err(error))
            })
        }
        planned => planned,
    }
}

fn plan_parts(
    planner: &Planner<'_>,
    query: &ast::Query,
    declared: &[Option<SqlType>],
) -> Result<WithPlan> {
    let nothing = locked_parts::no_tables();
    let with = query.with.as_ref().unwrap_or(&nothing);
    let shared = &shared_queries(query);
    let mut declared = declared.to_vec();
    let mut parts = Vec::new();
    let mut returned = Vec::new();
    let mut written = Vec::new();
    let mut inputs = Vec::new();
    let mut before = with.clone();
    before.cte_tables.clear();
    for cte in &with.cte_tables {
        if changes_rows(&cte.query) || !cte.query.locks.is_empty() {
            let reached = with_own(&before, with, cte)?;
            let surrounding = Surrounding {
                with: Some(&reached),
                shared,
                returned: &returned,
                ..planner.surrounding
            };
            let planner = within(planner, surrounding);
            let columns;
            if changes_rows(&cte.query) {
                let part = plan_body(&planner, &cte.query, &mut declared)?;
                columns = part.returning.clone();
                written.push(part.table().oid);
                parts.push(Part::Change(Box::new(part)));
            } else {
                let part = RowLocks::plan(&planner, &cte.query, &mut declared, &written)?;
                columns = Some(part.columns().clone());
                parts.push(Part::Lock(Box::new(part)));
            }
            inputs.push(take_read(&returned));
            returned.push(ReturnedRows::new(names::fold(&cte.alias.name), columns));
        }
        before.cte_tables.push(cte.clone());
    }
    let main = if changes_rows(query) {
        let surrounding = Surrounding {
            with: Some(with),
            shared,
            returned: &returned,
            ..planner.surrounding
        };
        let planner = within(planner, surrounding);
        Main::Change(Box::new(plan_body(&planner, query, &mut declared)?))
    } else {
        let surrounding = Surrounding {
            with: None,
            returned: &returned,
            ..planner.surrounding
        };
        let planner = within(planner, surrounding);
        if query.locks.is_empty() {
            let analyzed = planner.query(query, &declared)?;
            super::adopt(&mut declared, &analyzed.used_types);
            Main::Query(Box::new(analyzed))
        } else {
            let locks = RowLocks::plan(&planner, query, &mut declared, &written)?;
            Main::Lock(Box::new(locks))
        }
    };
    let columns = match &main {
        Main::Query(query) => Some(query.columns.clone()),
        Main::Lock(query) => Some(query.columns().clone()),
        Main::Change(change) => change.returning.clone(),
    };
    let parameter_types = declared.into_iter().map(super::known_or_text).collect();
    // Those that lock rows were planned for what is written before them in the text.
    let mut first = take_read(&returned);
    first.extend((0..parts.len()).filter(|at| matches!(parts[*at], Part::Lock(_))));
    let mut order = with_inputs(first, &inputs, &[]);
    let early = order.len();
    for last in (0..parts.len()).rev() {
        order.extend(with_inputs(vec![last], &inputs, &order));
    }
    Ok(WithPlan {
        parameter_types,
        columns,
        parts,
        main,
        order,
        early,
    })
}

/// The numbers of the parts that were named since the last call.
fn take_read(returned: &[ReturnedRows]) -> Vec<usize> {
    let is_read = |at: &usize| returned[*at].take_read();
    (0..returned.len()).filter(is_read).collect()
}

/// These parts and all that they read, but for those that are `done`, in the order written.
fn with_inputs(mut parts: Vec<usize>, inputs: &[Vec<usize>], done: &[usize]) -> Vec<usize> {
    let mut found = BTreeSet::new();
    while let Some(part) = parts.pop() {
        if !done.contains(&part) && found.insert(part) {
            parts.extend(&inputs[part]);
        }
    }
    found.into_iter().collect()
}

/// The WITH queries that a part may name: those before it, and those in front of its own change. Rows that are computed
/// once go by their query's name, so no other in the statement may have it.
fn with_own<'w>(
    before: &'w ast::With,
    all: &ast::With,
    part: &ast::Cte,
) -> Result<Cow<'w, ast::With>> {
    fn own_of(part: &ast::Cte) -> Option<&ast::With> {
        part.query
            .with
            .as_ref()
            .filter(|_| changes_rows(&part.query))
    }
    let Some(own) = own_of(part) else {
        return Ok(Cow::Borrowed(before));
    };
    let inner = all.cte_tables.iter().filter_map(own_of);
    let known = inner.chain([all]).flat_map(|with| &with.cte_tables);
    let known: Vec<String> = known.map(|it| names::fold(&it.alias.name)).collect();
    for name in own.cte_tables.iter().map(|it| names::fold(&it.alias.name)) {
        if known.iter().filter(|other| **other == name).count() > 1 {
            return Err(Error::unsupported(format!(
                "a second WITH query named \"{name}\" within a data-modifying one"
            )));
        }
    }
    let mut both = before.clone();
    both.recursive |= own.recursive;
    both.cte_tables.extend(own.cte_tables.iter().cloned());
    Ok(Cow::Owned(both))
}

fn within<'a>(planner: &Planner<'a>, surrounding: Surrounding<'a>) -> Planner<'a> {
    Planner {
        surrounding,
        ..*planner
    }
}

/// Plans the change that a query's body is.
fn plan_body(
    planner: &Planner<'_>,
    query: &ast::Query,
    declared: &mut Vec<Option<SqlType>>,
) -> Result<DmlPlan> {
    let own = query
        .with
        .as_ref()
        .filter(|_| planner.surrounding.with.is_none());
    debug_assert!(own.is_none(), "WITH stands around its statement");
    match query.body.as_ref() {
        ast::SetExpr::Insert(change)
        | ast::SetExpr::Update(change)
        | ast::SetExpr::Merge(change)
        | ast::SetExpr::Delete(change) => plan_part(planner, change, declared),
        _ => Err(Error::internal("a query was taken for a change")),
    }
}

impl WithPlan {
    /// The statement proper, unless it is a change.
    pub fn main_query(&self) -> Option<&AnalyzedQuery> {
        match &self.main {
            Main::Query(query) => Some(query),
            Main::Lock(locks) => Some(&locks.analyzed),
            Main::Change(_) => None,
        }
    }

    /// The keys that are locked in KeyShare while rows of the targets are written, or rows of other tables locked.
    pub fn lock_keys(&self) -> impl Iterator<Item = &[u8]> {
        let main = match &self.main {
            Main::Lock(query) => Some(query.as_ref()),
            Main::Query(_) | Main::Change(_) => None,
        };
        let parts = self.parts.iter().filter_map(|part| match part {
            Part::Lock(query) => Some(query.as_ref()),
            Part::Change(_) => None,
        });
        let locked = main.into_iter().chain(parts);
        let locked = locked.flat_map(|query| query.lock_keys.iter().map(Vec::as_slice));
        self.changes().flat_map(DmlPlan::lock_keys).chain(locked)
    }

    /// Tables it depends on, with their versions.
    pub fn tables(&self) -> impl Iterator<Item = (ObjectId, u64)> {
        let queried = match &self.main {
            Main::Query(query) => &query.tables[..],
            Main::Lock(query) => &query.analyzed.tables[..],
            Main::Change(_) => &[],
        };
        let changed = self.changes().flat_map(|change| &change.tables);
        let locked = self.parts.iter().flat_map(|part| match part {
            Part::Lock(query) => &query.analyzed.tables[..],
            Part::Change(_) => &[],
        });
        changed.chain(queried).chain(locked).copied()
    }

    fn changes(&self) -> impl Iterator<Item = &DmlPlan> {
        let main = match &self.main {
            Main::Query(_) | Main::Lock(_) => None,
            Main::Change(change) => Some(change.as_ref()),
        };
        let parts = self.parts.iter().filter_map(|part| match part {
            Part::Change(change) => Some(change.as_ref()),
            Part::Lock(_) => None,
        });
        parts.chain(main)
    }

    /// Whether one part changes or locks rows of a table, and the others only show what it returns, or insert it elsewhere.
    fn has_one_reader(&self) -> bool {
        let Some(reader) = self.changes().find(|it| !it.is_insert()) else {
            return match &self.main {
                Main::Lock(query) => self.tables().count() == query.analyzed.tables.len(),
                Main::Query(_) | Main::Change(_) => self.tables().count() == 1,
            };
        };
        let inserts = self
            .changes()
            .filter(|it| it.is_insert() && it.table().oid != reader.table().oid);
        // Each depends on its own target.
        self.tables().count() == reader.tables.len() + inserts.count()
    }

    /// Runs all parts. An error leaves the transaction's writes as they were before.
    pub async fn execute(
        &self,
        txn: &mut Transaction,
        mut ctx: StatementContext,
        runtime: &Runtime,
        params: &[Datum],
    ) -> Result<DmlResult> {
        let common_rows = Arc::new(CommonRows::default());
        let parts = Arc::new(StatementParts::new(&common_rows, self.has_one_reader()));
        ctx.parts = Some(parts.clone());
        let _stop = crate::query::apart::StopOnDrop(parts.stop.clone());
        let savepoint = txn.savepoint();
        let result = self.run(txn, &ctx, &parts, runtime, params).await;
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
        parts: &StatementParts,
        runtime: &Runtime,
        params: &[Datum],
    ) -> Result<DmlResult> {
        let mut unfinished = Vec::new();
        let (early, late) = self.order.split_at(self.early);
        for number in early {
            let part = self.run_part(*number, txn, ctx, parts, runtime, params);
            unfinished.extend(part.await?);
        }
        let mut result = match &self.main {
            Main::Change(change) => change.execute(txn, ctx, runtime, params).await?,
            Main::Query(query) => {
                let _loan = ctx.lend(txn);
                let set: RowSet = runtime.execute(query, params, ctx.clone()).await?;
                let rows = set.collect_in(&mut runtime.kept_rows()).await?;
                DmlResult {
                    affected: rows.len() as u64,
                    rows: rows.into(),
                    ..DmlResult::default()
                }
            }
            Main::Lock(query) => {
                let rows = query.run(txn, ctx, runtime, params).await?;
                DmlResult {
                    affected: rows.len() as u64,
                    rows: rows.into(),
                    ..DmlResult::default()
                }
            }
        };
        unfinished.append(&mut result.unfinished);
        txn.keep_locks();
        for number in late {
            let part = self.run_part(*number, txn, ctx, parts, runtime, params);
            unfinished.extend(part.await?);
        }
        let mut unfinished = unfinished.into_iter();
        while let Some(part) = unfinished.next() {
            let deferred = Box::pin(part.finish(unfinished.as_mut_slice(), txn, ctx)).await?;
            result.deferred.append(deferred);
        }
        Ok(result)
    }

    /// Returns what the part leaves for the end of the statement.
    async fn run_part(
        &self,
        number: usize,
        txn: &mut Transaction,
        ctx: &StatementContext,
        parts: &StatementParts,
        runtime: &Runtime,
        params: &[Datum],
    ) -> Result<Vec<Unfinished>> {
        let result = match &self.parts[number] {
            Part::Change(change) => change.execute(txn, ctx, runtime, params).await?,
            Part::Lock(query) => DmlResult {
                rows: query.run(txn, ctx, runtime, params).await?.into(),
                ..DmlResult::default()
            },
        };
        parts.add_returned(number, (result.rows, result.memory));
        // A later part may look at the same rows, and leave them alone.
        txn.keep_locks();
        Ok(result.unfinished)
    }

    /// Whether there is more than the statement proper.
    pub fn has_parts(&self) -> bool {
        !self.parts.is_empty()
    }

    /// For EXPLAIN. The statement proper comes last.
    pub fn outline(&self) -> Outline<'_> {
        let main = match &self.main {
            Main::Query(query) => Outline::Query(query, None),
            Main::Change(change) => change.outline(),
            Main::Lock(query) => query.outline(),
        };
        let parts = self.parts.iter().map(|part| match part {
            Part::Change(change) => change.outline(),
            Part::Lock(query) => query.outline(),
        });
        match self.has_parts() {
            true => Outline::in_turn(parts.chain([main]).collect()),
            false => main,
        }
    }
}

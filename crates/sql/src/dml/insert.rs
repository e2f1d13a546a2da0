//! INSERT.

mod ahead;
mod conflict;
mod serial;
mod series;
mod upsert;
mod xmax;

use super::PreparedSet;
use super::images::Changed;
use super::prepared::{Assigned, Prepared, assigned, remaining_cast, type_mismatch};
use super::writer::Writer;
use super::{
    DmlPlan, DmlResult, Work, adopt, defaulted, is_default, target_column, target_factor,
    target_table,
};
use crate::catalog::descriptor::{Identity, Table};
use crate::context::StatementContext;
use crate::direct::convert;
use crate::query::Runtime;
use crate::query::casts::CastUdf;
use crate::query::coerce::{CastContext, can_cast};
use crate::query::names;
use crate::query::permission::Mark;
use crate::query::planner::{AnalyzedQuery, Planner};
use crate::response::{RowChunk, RowSource};
use conflict::Conflict;
use datafusion::common::DFSchema;
use futures::StreamExt;
use sqlparser::ast;
use std::sync::Arc;
use syntax::{OVERRIDING_SYSTEM, OVERRIDING_USER};
use types::routine::Event;
use types::{Datum, Error, Result, Row, SqlState, SqlType};

/// A value of a VALUES list.
pub(super) enum Given {
    Default,
    Value(Assigned),
    /// The one column of a query's one row, for what has a subquery in it.
    Query(Box<Source>),
}

#[expect(clippy::large_enum_variant, reason = "one per plan")]
pub(super) enum Source {
    Values(Vec<Vec<Given>>),
    Query {
        query: AnalyzedQuery,
        /// What is to be done to each of its columns.
        casts: Vec<Option<Arc<CastUdf>>>,
    },
}

pub struct Insert {
    pub(super) source: Source,
    /// Positions of the columns given.
    columns: Vec<usize>,
    /// Positions that take their default.
    missing: Vec<usize>,
    /// See [`Insert::serial_column`].
    serial: Option<usize>,
    conflict: Option<Conflict>,
    /// Others than triggers.
    calls_routines: bool,
}

impl Insert {
    /// Rows of VALUES without subqueries, also in ON CONFLICT.
    pub(super) fn is_plain(&self) -> bool {
        let Source::Values(rows) = &self.source else {
            return false;
        };
        let mut values = rows.iter().flatten();
        let takes_queries = self.conflict.as_ref().is_some_and(Conflict::takes_queries);
        !takes_queries && !values.any(|value| matches!(value, Given::Query(_)))
    }

    /// The values and defaults of a single row are computed in the order of the table's columns. `currval` can tell.
    fn follow_table_order(&mut self) {
        let Source::Values(rows) = &mut self.source else {
            return;
        };
        let is_volatile =
            |given: &Given| matches!(given, Given::Value(it) if it.scalar().is_volatile());
        if let [row] = rows.as_mut_slice()
            && row.iter().any(is_volatile)
        {
            let defaults = self.missing.drain(..).map(|at| (at, Given::Default));
            let mut all: Vec<_> = self
                .columns
                .drain(..)
                .zip(row.drain(..))
                .chain(defaults)
                .collect();
            all.sort_by_key(|(position, _)| *position);
            (self.columns, *row) = all.into_iter().unzip();
        }
    }

    pub(super) fn has_conflict_clause(&self) -> bool {
        self.conflict.is_some()
    }

    /// Whether the column at a position gets its default in all rows.
    fn is_defaulted(&self, position: usize) -> bool {
        let place = self.columns.iter().position(|it| *it == position);
        match (place, &self.source) {
            (None, _) => true,
            (Some(at), Source::Values(rows)) => {
                rows.iter().all(|row| matches!(row[at], Given::Default))
            }
            (Some(_), Source::Query { .. }) => false,
        }
    }

    /// The columns that ON CONFLICT DO UPDATE sets.
    pub(super) fn updated(&self) -> Option<Vec<usize>> {
        self.conflict.as_ref()?.updated()
    }

    /// Whether it may change rows that are there already.
    pub(super) fn updates(&self) -> bool {
        self.conflict.as_ref().is_some_and(Conflict::updates)
    }
}

pub fn plan(
    planner: &Planner<'_>,
    insert: &ast::Insert,
    declared: &mut Vec<Option<SqlType>>,
) -> Result<DmlPlan> {
    let ast::TableObject::TableName(name) = &insert.table else {
        return Err(Error::unsupported("INSERT into a function or query"));
    };
    let table = target_table(planner, name, Event::Insert)?;
    let set = PreparedSet::new(planner, &table)?;
    let target = set.get(table.oid)?.clone();
    let alias = insert.table_alias.as_ref().map(|alias| alias.alias.clone());
    let mut columns = Vec::new();
    let mut overriding = Overriding::No;
    for name in &insert.columns {
        match names::object_name(name).as_slice() {
            [name] if name == OVERRIDING_SYSTEM => overriding = Overriding::System,
            [name] if name == OVERRIDING_USER => overriding = Overriding::User,
            _ => {}
        }
        if overriding != Overriding::No {
            continue;
        }
        let position = target_column(&table, name)?;
        if columns.contains(&position) {
            return Err(Error::new(
                SqlState::DUPLICATE_COLUMN,
                format!(
                    "column \"{}\" specified more than once",
                    table.columns[position].name
                ),
            ));
        }
        columns.push(position);
    }
    let explicit = !columns.is_empty();
    if !explicit {
        columns = target.shown.clone();
    }
    let mut tables = Vec::new();
    let source = match &insert.source {
        None => {
            columns.clear();
            Source::Values(vec![Vec::new()])
        }
        Some(query) => match values_of(query) {
            Some(rows) => {
                let width = rows.first().map_or(0, |row| row.len());
                check_width(&mut columns, width, explicit, &target)?;
                let to = Destination {
                    table: &table,
                    columns: &columns,
                    overriding,
                };
                match (
                    plan_values(planner, &rows, to, declared, &mut tables),
                    &rows[..],
                ) {
                    // A single row may call functions that return sets, as a select list may.
                    (Err(refusal), [row]) if refusal.state == SqlState::FEATURE_NOT_SUPPORTED => {
                        let given = row.iter().zip(&columns).filter(|(it, _)| !is_default(it));
                        let (items, places) = given
                            .map(|(it, place)| (ast::SelectItem::UnnamedExpr(it.clone()), *place))
                            .unzip();
                        columns = places;
                        let query = super::returning::select(items, Vec::new(), None)?;
                        declare_selected(&query, &table, (&columns, explicit), declared);
                        let to = Destination {
                            table: &table,
                            columns: &columns,
                            overriding,
                        };
                        let analyzed = planner.query(&query, declared)?;
                        if !analyzed.has_sets() {
                            return Err(refusal);
                        }
                        plan_query(planner, analyzed, to, declared, &mut tables)?
                    }
                    (planned, _) => Source::Values(planned?),
                }
            }
            None => {
                declare_selected(query, &table, (&columns, explicit), declared);
                let mut analyzed = planner.query(query, declared)?;
                if crate::query::in_order::calls_volatile_routine(&analyzed.plan) {
                    analyzed.takes_turns = crate::query::in_order::can_take_turns(&analyzed.plan);
                }
                check_width(&mut columns, analyzed.columns.len(), explicit, &target)?;
                let to = Destination {
                    table: &table,
                    columns: &columns,
                    overriding,
                };
                plan_query(planner, analyzed, to, declared, &mut tables)?
            }
        },
    };
    // After the values, which have the first say in the types of parameters.
    let conflict = match &insert.on {
        None => None,
        Some(ast::OnInsert::OnConflict(on)) => {
            let shown = alias
                .as_ref()
                .map_or_else(|| table.name.clone(), names::fold);
            Some(conflict::plan(planner, on, &target, &shown, declared)?)
        }
        Some(_) => return Err(Error::syntax("ON DUPLICATE KEY UPDATE is not PostgreSQL")),
    };
    let relation = target_factor(planner, &table, name, alias.as_ref());
    let returned = xmax::returning(planner, insert, &target, &relation, declared)?;
    let arbiters = conflict
        .as_ref()
        .map_or(Ok(Vec::new()), |conflict| conflict.columns(&table))?;
    let guard =
        super::permission::of_insert(planner, &table, insert, &columns, &arbiters, declared)?;

    let mut missing = defaulted(&target, &columns);
    if overriding == Overriding::User {
        let given = columns.iter().copied();
        missing.extend(given.filter(|position| table.columns[*position].identity.is_some()));
    }
    let mut insert = Insert {
        source,
        columns,
        missing,
        serial: None,
        calls_routines: (planner.surrounding.calls).is_none_or(|it| it.lock().in_expressions),
        conflict,
    };
    if overriding != Overriding::User {
        insert.follow_table_order();
    }
    insert.serial = insert.serial_column(&target);
    let work = Work::Insert(insert);
    Ok(DmlPlan::new(
        planner,
        "INSERT",
        declared.clone(),
        (set, target),
        work,
        returned,
        tables,
    )?
    .guarded(guard))
}

/// The target as a FROM item.
pub fn table_factor(name: &ast::ObjectName, alias: Option<&ast::Ident>) -> ast::TableFactor {
    let mut factor = ast::TableFactor::Table {
        name: name.clone(),
        alias: alias.map(|alias| ast::TableAlias {
            explicit: true,
            name: alias.clone(),
            columns: Vec::new(),
            at: None,
        }),
        args: None,
        with_hints: Vec::new(),
        version: None,
        with_ordinality: false,
        partitions: Vec::new(),
        json_path: None,
        sample: None,
        index_hints: Vec::new(),
    };
    Mark::Target.put_on(&mut factor);
    factor
}

/// The rows of a plain VALUES list.
pub(super) fn values_of(query: &ast::Query) -> Option<Vec<&[ast::Expr]>> {
    let plain = query.with.is_none()
        && query.order_by.is_none()
        && query.limit_clause.is_none()
        && query.fetch.is_none();
    match query.body.as_ref() {
        ast::SetExpr::Values(values) if plain => Some(
            values
                .rows
                .iter()
                .map(|row| row.content.as_slice())
                .collect(),
        ),
        _ => None,
    }
}

/// A parameter that is a whole item of the select list takes the type of the column that it goes to. `are_listed`: the
/// statement names the columns, so that all get a value.
fn declare_selected(
    query: &ast::Query,
    table: &Table,
    (columns, are_listed): (&[usize], bool),
    declared: &mut Vec<Option<SqlType>>,
) {
    let select = match query.body.as_ref() {
        ast::SetExpr::Select(select) => select,
        ast::SetExpr::Query(inner) => {
            return declare_selected(inner, table, (columns, are_listed), declared);
        }
        _ => return,
    };
    fn value<'s>(
        (item, position): (&'s ast::SelectItem, &usize),
    ) -> Option<(&'s ast::Expr, usize)> {
        match item {
            ast::SelectItem::UnnamedExpr(expr) | ast::SelectItem::ExprWithAlias { expr, .. } => {
                Some((expr, *position))
            }
            _ => None,
        }
    }
    let items = &select.projection;
    let first: Vec<_> = items.iter().zip(columns).map_while(value).collect();
    // What stands behind a `*` is counted from the end.
    let rest = items[first.len()..].iter().rev();
    let last = rest
        .zip(columns.iter().rev().filter(|_| are_listed))
        .map_while(value);
    for (expr, position) in first.iter().copied().chain(last) {
        let number = super::row_query::highest_parameter(expr);
        if matches!(expr, ast::Expr::Value(_)) && (1..=usize::from(u16::MAX)).contains(&number) {
            declared.resize(declared.len().max(number), None);
            declared[number - 1]
                .get_or_insert_with(|| table.columns[position].sql_type.without_typmod());
        }
    }
}

fn check_width(
    columns: &mut Vec<usize>,
    width: usize,
    explicit: bool,
    target: &Prepared,
) -> Result<()> {
    // A dump gives the hidden column, too.
    if !explicit && width == target.live.len() {
        columns.clone_from(&target.live);
    }
    if width > columns.len() {
        return Err(Error::syntax(
            "INSERT has more expressions than target columns",
        ));
    }
    if width < columns.len() {
        if explicit {
            return Err(Error::syntax(
                "INSERT has more target columns than expressions",
            ));
        }
        columns.truncate(width);
    }
    Ok(())
}

/// OVERRIDING … VALUE: whose values identity columns take.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Overriding {
    No,
    System,
    User,
}

/// Where an INSERT's values go.
#[derive(Clone, Copy)]
struct Destination<'t> {
    table: &'t Table,
    columns: &'t [usize],
    overriding: Overriding,
}

/// 428C9 for a column that computes its values itself.
fn refuse_given(to: Destination<'_>, position: usize) -> Result<()> {
    let column = &to.table.columns[position];
    let error = || {
        Error::new(
            SqlState::GENERATED_ALWAYS,
            format!(
                "cannot insert a non-DEFAULT value into column \"{}\"",
                column.name
            ),
        )
    };
    if column.generated.is_some() {
        return Err(error().detail(format!("Column \"{}\" is a generated column.", column.name)));
    }
    if column.identity == Some(Identity::Always) && to.overriding == Overriding::No {
        return Err(error()
            .detail(format!(
                "Column \"{}\" is an identity column defined as GENERATED ALWAYS.",
                column.name
            ))
            .hint("Use OVERRIDING SYSTEM VALUE to override."));
    }
    Ok(())
}

fn plan_values(
    planner: &Planner<'_>,
    rows: &[&[ast::Expr]],
    to: Destination<'_>,
    declared: &mut Vec<Option<SqlType>>,
    tables: &mut Vec<(u32, u64)>,
) -> Result<Vec<Vec<Given>>> {
    let Destination { table, columns, .. } = to;
    let empty = DFSchema::empty();
    let mut planned = Vec::with_capacity(rows.len());
    for row in rows {
        if row.len() != columns.len() {
            return Err(Error::syntax("VALUES lists must all be the same length"));
        }
        let mut values = Vec::with_capacity(row.len());
        for (expr, position) in row.iter().zip(columns) {
            if is_default(expr) {
                values.push(Given::Default);
                continue;
            }
            refuse_given(to, *position)?;
            let column = &table.columns[*position];
            match assigned(planner, expr, column, &empty, &[], declared)? {
                Some(value) => values.push(Given::Value(value)),
                None => {
                    let item = ast::SelectItem::UnnamedExpr(expr.clone());
                    let query = super::returning::select(vec![item], Vec::new(), None)?;
                    let analyzed = planner.query(&query, declared)?;
                    let to = Destination {
                        columns: &[*position],
                        ..to
                    };
                    let source = plan_query(planner, analyzed, to, declared, tables)?;
                    values.push(Given::Query(Box::new(source)));
                }
            }
        }
        planned.push(values);
    }
    Ok(planned)
}

fn plan_query(
    planner: &Planner<'_>,
    analyzed: AnalyzedQuery,
    to: Destination<'_>,
    declared: &mut Vec<Option<SqlType>>,
    tables: &mut Vec<(u32, u64)>,
) -> Result<Source> {
    let Destination { table, columns, .. } = to;
    adopt(declared, &analyzed.used_types);
    let mut casts = Vec::with_capacity(columns.len());
    for (number, (found, position)) in analyzed.columns.iter().zip(columns).enumerate() {
        refuse_given(to, *position)?;
        let column = &table.columns[*position];
        casts.push(if analyzed.untyped.contains(&number) {
            // A quoted literal has no type of its own: it is read as the column's.
            Some(Arc::new(CastUdf::new(
                SqlType::Text,
                column.sql_type.clone(),
                !column.sql_type.uncollated().is_string(),
            )))
        } else {
            assignment_cast(planner, &found.sql_type, column)?
        });
    }
    tables.extend(analyzed.tables.iter().copied());
    Ok(Source::Query {
        query: analyzed,
        casts,
    })
}

/// How a query's column becomes a table's.
pub fn assignment_cast(
    planner: &Planner<'_>,
    from: &SqlType,
    column: &crate::catalog::descriptor::Column,
) -> Result<Option<Arc<CastUdf>>> {
    let to = &column.sql_type;
    if from.same_base(to) {
        return Ok(remaining_cast(from, to));
    }
    if let Some(cast) = planner.user_assignment(from, to)? {
        return Ok(Some(Arc::new(cast)));
    }
    if !can_cast(from, to, CastContext::Assignment) {
        return Err(type_mismatch(&column.name, to, from));
    }
    Ok(Some(Arc::new(CastUdf::new(
        from.clone(),
        to.clone(),
        false,
    ))))
}

/// Rows that are computed before the first of them is written, so that their keys are locked together; and their memory, in bytes.
const ROWS_AT_ONCE: usize = 256;
const BYTES_AT_ONCE: usize = 1 << 20;

#[derive(Default)]
struct Written {
    result: DmlResult,
    /// Rows that ON CONFLICT must not meet again.
    touched: txn::KeySet,
    /// Computed, and not written yet.
    waiting: Vec<Row>,
    waiting_bytes: usize,
    /// The position for which they have no value yet: see [`serial`].
    serial: Option<usize>,
    /// Each row is written before the next one is computed.
    is_one_by_one: bool,
    /// Of a series: the executions after this one.
    to_come: usize,
}

impl Insert {
    pub(super) async fn run(
        &self,
        plan: &DmlPlan,
        writer: &mut Writer<'_>,
        runtime: &Runtime,
        params: &[Datum],
    ) -> Result<DmlResult> {
        let is_one_by_one = self.is_one_by_one(plan, writer);
        if plan.target.table.is_by_row() {
            writer.note_defaults(&plan.target, |position| self.is_defaulted(position));
        }
        let mut written = Written {
            is_one_by_one,
            serial: self
                .serial
                .filter(|_| !is_one_by_one && writer.events.is_empty()),
            ..Written::default()
        };
        let found = self.write_all(plan, writer, runtime, params, &mut written);
        let found = found.await;
        // A row that cannot be computed comes after those that were.
        self.write_waiting(plan, writer, runtime, params, &mut written)
            .await?;
        found?;
        Ok(written.result)
    }

    async fn write_all(
        &self,
        plan: &DmlPlan,
        writer: &mut Writer<'_>,
        runtime: &Runtime,
        params: &[Datum],
        written: &mut Written,
    ) -> Result<()> {
        let ctx = writer.ctx;
        match &self.source {
            Source::Values(rows) => {
                let loan = ctx.lend(writer.txn);
                let mut found = subquery_values(rows, runtime, params, ctx)
                    .await?
                    .into_iter();
                drop(loan);
                for (number, values) in rows.iter().enumerate() {
                    ctx.pace().await?;
                    ctx.expect_rows(rows.len() - number + written.to_come);
                    let mut row = vec![Datum::Null; plan.target.table.columns.len()];
                    for (position, value) in self.columns.iter().zip(values) {
                        let _loan = ctx.lend(writer.txn);
                        row[*position] = match value {
                            Given::Value(value) => value.value(&[], params, ctx).await?,
                            Given::Query(_) => found.next().unwrap_or(Datum::Null),
                            // With OVERRIDING USER VALUE it gets its default in any case, and only once.
                            Given::Default if self.missing.contains(position) => Datum::Null,
                            Given::Default => plan.target.default_value(*position, ctx).await?,
                        };
                    }
                    self.write(plan, writer, runtime, row, params, written)
                        .await?;
                }
            }
            Source::Query { query, casts } => {
                let mut rows = match query.takes_turns {
                    true => {
                        let _loan = ctx.lend(writer.txn);
                        Rows::new(
                            runtime.execute(query, params, ctx.clone()).await?.rows,
                            query,
                        )
                    }
                    false => Rows::of(query, params, ctx, writer.txn, runtime).await?,
                };
                loop {
                    let loan = ctx.lend(writer.txn);
                    let Some(values) = rows.next().await? else {
                        break;
                    };
                    drop(loan);
                    ctx.pace().await?;
                    ctx.expect_rows(1 + rows.ready().len());
                    let mut row = vec![Datum::Null; plan.target.table.columns.len()];
                    for ((position, value), cast) in self.columns.iter().zip(values).zip(casts) {
                        row[*position] = match cast {
                            Some(cast) => convert(value, cast, ctx)?,
                            None => value,
                        };
                    }
                    self.write(plan, writer, runtime, row, params, written)
                        .await?;
                }
            }
        }
        Ok(())
    }

    async fn write(
        &self,
        plan: &DmlPlan,
        writer: &mut Writer<'_>,
        runtime: &Runtime,
        mut row: Row,
        params: &[Datum],
        written: &mut Written,
    ) -> Result<()> {
        let ctx = writer.ctx;
        for position in &self.missing {
            if written.serial == Some(*position) {
                continue;
            }
            let _loan = ctx.lend(writer.txn);
            row[*position] = plan.target.default_value(*position, ctx).await?;
        }
        let tried = match written.waiting.is_empty() {
            true => None,
            false => writer.try_before_insert(&plan.target, &mut row),
        };
        let is_wanted = match tried {
            Some(is_wanted) => is_wanted,
            None => {
                if !written.waiting.is_empty() {
                    Box::pin(self.write_waiting(plan, writer, runtime, params, written)).await?;
                }
                writer
                    .before_row(&plan.target, None, Some(&mut row))
                    .await?
            }
        };
        if !is_wanted {
            return Ok(());
        }
        if plan.target.is_view {
            return plan
                .give(
                    &mut written.result,
                    Changed::inserted(&row),
                    &xmax::INSERTED,
                    params,
                    writer,
                )
                .await;
        }
        if let Some(conflict) = &self.conflict
            && (written.is_one_by_one || !conflict.can_look_ahead(plan, writer))
        {
            return conflict
                .write(plan, writer, runtime, row, params, written)
                .await;
        }
        written.waiting_bytes += row.iter().map(Datum::memory_size).sum::<usize>();
        written.waiting.push(row);
        if written.is_one_by_one
            || written.waiting.len() >= ROWS_AT_ONCE
            || written.waiting_bytes >= BYTES_AT_ONCE
        {
            self.write_waiting(plan, writer, runtime, params, written)
                .await?;
        }
        Ok(())
    }

    async fn write_waiting(
        &self,
        plan: &DmlPlan,
        writer: &mut Writer<'_>,
        runtime: &Runtime,
        params: &[Datum],
        written: &mut Written,
    ) -> Result<()> {
        let mut rows = std::mem::take(&mut written.waiting);
        written.waiting_bytes = 0;
        if let Some(conflict) = &self.conflict {
            return Box::pin(conflict.write_all(plan, writer, runtime, rows, params, written))
                .await;
        }
        let drawn = match written.serial {
            Some(position) => serial::draw(&plan.target, position, &mut rows, writer.ctx).await,
            None => Ok(()),
        };
        for row in writer.insert_all(&plan.target, rows).await? {
            plan.give(
                &mut written.result,
                Changed::inserted(&row),
                &xmax::INSERTED,
                params,
                writer,
            )
            .await?;
        }
        drawn
    }
}

/// The values of all [`Given::Query`]s in their order: found before the first row is written, so that
/// none sees what this statement does.
async fn subquery_values(
    rows: &[Vec<Given>],
    runtime: &Runtime,
    params: &[Datum],
    ctx: &StatementContext,
) -> Result<Vec<Datum>> {
    let mut found = Vec::new();
    for given in rows.iter().flatten() {
        let Given::Query(source) = given else {
            continue;
        };
        let Source::Query { query, casts } = source.as_ref() else {
            return Err(Error::internal("a value's query is no query"));
        };
        let set = runtime.execute(query, params, ctx.clone()).await?;
        let row = Rows::new(set.rows, query).next().await?;
        let value = row.and_then(|row| row.into_iter().next());
        let value = value.unwrap_or(Datum::Null);
        found.push(match casts.first() {
            Some(Some(cast)) => convert(value, cast, ctx)?,
            _ => value,
        });
    }
    Ok(found)
}

/// A query's rows as datums, however they come.
pub struct Rows {
    types: Vec<SqlType>,
    ready: std::collections::VecDeque<Row>,
    stream: Option<futures::stream::BoxStream<'static, Result<RowChunk>>>,
}

impl Rows {
    /// Starts a query. One that calls routines runs to its end here, while they can have the transaction.
    pub async fn of(
        query: &AnalyzedQuery,
        params: &[Datum],
        ctx: &StatementContext,
        txn: &mut txn::Transaction,
        runtime: &Runtime,
    ) -> Result<Rows> {
        let loan = ctx.lend(txn);
        let set = runtime.execute(query, params, ctx.clone()).await?;
        if loan.is_none() || !query.has_effects {
            return Ok(Rows::new(set.rows, query));
        }
        let mut memory = runtime.kept_rows();
        Ok(Rows::new(
            RowSource::counted(set.collect_in(&mut memory).await?, memory),
            query,
        ))
    }

    pub fn new(source: RowSource, query: &AnalyzedQuery) -> Rows {
        let types = query.columns.iter().map(|c| c.sql_type.clone()).collect();
        match source {
            RowSource::Ready(rows) => Rows {
                types,
                ready: rows.into(),
                stream: None,
            },
            RowSource::Stream(stream) => Rows {
                types,
                ready: Default::default(),
                stream: Some(stream),
            },
        }
    }

    /// Rows that need not be waited for.
    pub fn ready(&self) -> impl ExactSizeIterator<Item = &Row> {
        self.ready.iter()
    }

    pub async fn next(&mut self) -> Result<Option<Row>> {
        loop {
            if let Some(row) = self.ready.pop_front() {
                return Ok(Some(row));
            }
            let Some(stream) = &mut self.stream else {
                return Ok(None);
            };
            match stream.next().await {
                None => return Ok(None),
                Some(chunk) => match chunk? {
                    RowChunk::Rows(rows) => self.ready.extend(rows),
                    RowChunk::Batch(batch) => {
                        for index in 0..batch.num_rows() {
                            let mut row = Vec::with_capacity(self.types.len());
                            for (array, sql_type) in batch.columns().iter().zip(&self.types) {
                                row.push(crate::arrow_bridge::datum_at(array, index, sql_type)?);
                            }
                            self.ready.push_back(row);
                        }
                    }
                },
            }
        }
    }
}

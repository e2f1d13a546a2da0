//! UPDATE and DELETE.

use super::identity::RowIdentity;
use super::images::Changed;
use super::insert::{Rows, assignment_cast};
use super::part_rows::{self, EachRow};
use super::prepared::{Assigned, PreparedSet, assigned};
use super::returning::{Returning, select};
use super::row_values::RowValues;
use super::writer::{Writer, found};
use super::{
    DmlPlan, DmlResult, MAX_RESTARTS, Work, adopt, is_default, target_column, target_factor,
    target_table,
};
use crate::catalog::descriptor::{Identity, Table};
use crate::context::{ReadView, StatementContext};
use crate::direct::access::AccessPath;
use crate::direct::cursor::Reader;
use crate::direct::derived::Definitions;
use crate::direct::query::{decode_wanted, matches};
use crate::direct::{Input, Scalar, convert};
use crate::pruning::Family;
use crate::query::Runtime;
use crate::query::casts::CastUdf;
use crate::query::coerce::CastContext;
use crate::query::names;
use crate::query::permission::Mark;
use crate::query::planner::{AnalyzedQuery, Planner};
use datafusion::common::DFSchema;
use sqlparser::ast;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::current_of;
use txn::LockedRow;
use txn::kv::{Isolation, Key, LockMode, WaitPolicy};
use types::routine::Event;
use types::{Datum, Error, Result, Row, SqlState, SqlType};

/// Rows that are found before the first of them is changed.
const FOUND_AT_ONCE: usize = 4096;

/// What a column is set to.
enum SetValue {
    Default,
    /// From the row's own columns.
    Value(Assigned),
    /// From a query that runs for each row: which one, and which of its columns.
    Row(usize, usize),
    /// From a column of the query that found the row.
    Joined {
        column: usize,
        cast: Option<Arc<CastUdf>>,
    },
}

/// How rows are found.
pub(super) enum Find {
    /// By the table's own columns.
    Direct {
        path: AccessPath,
        /// Positions that the condition reads.
        wanted: Vec<usize>,
    },
    /// By a query, whose first columns tell the rows.
    Query(AnalyzedQuery, RowIdentity),
    /// By a query over a view, whose first columns are its rows.
    View(AnalyzedQuery),
    /// The row that a cursor stands on. Its key comes after the statement's parameters.
    Current(String),
}

pub struct Change {
    pub(super) find: Find,
    /// Empty: the rows are deleted.
    sets: Vec<(usize, SetValue)>,
    pub(super) row_values: Vec<RowValues>,
    each: Option<EachRow>,
    /// For what it may do to a row.
    mode: LockMode,
}

/// What UPDATE and DELETE have in common.
pub(super) struct Statement<'s> {
    pub name: &'s ast::ObjectName,
    pub alias: Option<&'s ast::Ident>,
    pub from: Vec<ast::TableWithJoins>,
    pub selection: Option<&'s ast::Expr>,
    pub returning: Option<&'s Vec<ast::SelectItem>>,
    pub assignments: &'s [ast::Assignment],
}

impl Statement<'_> {
    pub fn event(&self) -> Event {
        if self.assignments.is_empty() {
            Event::Delete
        } else {
            Event::Update
        }
    }
}

pub fn plan_update(
    planner: &Planner<'_>,
    update: &ast::Update,
    declared: &mut Vec<Option<SqlType>>,
) -> Result<DmlPlan> {
    if update.limit.is_some() || !update.order_by.is_empty() {
        return Err(Error::syntax("UPDATE takes no ORDER BY or LIMIT"));
    }
    let (name, alias) = target_relation(&update.table)?;
    let from = match &update.from {
        None => Vec::new(),
        Some(ast::UpdateTableFromKind::BeforeSet(from))
        | Some(ast::UpdateTableFromKind::AfterSet(from)) => from.clone(),
    };
    let statement = Statement {
        name,
        alias,
        from,
        selection: update.selection.as_ref(),
        returning: update.returning.as_ref(),
        assignments: &update.assignments,
    };
    plan(planner, statement, "UPDATE", declared)
}

pub fn plan_delete(
    planner: &Planner<'_>,
    delete: &ast::Delete,
    declared: &mut Vec<Option<SqlType>>,
) -> Result<DmlPlan> {
    if delete.limit.is_some() || !delete.order_by.is_empty() || !delete.tables.is_empty() {
        return Err(Error::syntax(
            "DELETE takes one table and no ORDER BY or LIMIT",
        ));
    }
    let (ast::FromTable::WithFromKeyword(tables) | ast::FromTable::WithoutKeyword(tables)) =
        &delete.from;
    let [table] = tables.as_slice() else {
        return Err(Error::syntax("DELETE takes one table"));
    };
    let (name, alias) = target_relation(table)?;
    let statement = Statement {
        name,
        alias,
        from: delete.using.clone().unwrap_or_default(),
        selection: delete.selection.as_ref(),
        returning: delete.returning.as_ref(),
        assignments: &[],
    };
    plan(planner, statement, "DELETE", declared)
}

pub(super) fn target_relation(
    table: &ast::TableWithJoins,
) -> Result<(&ast::ObjectName, Option<&ast::Ident>)> {
    match &table.relation {
        ast::TableFactor::Table { name, alias, .. } if table.joins.is_empty() => {
            Ok((name, alias.as_ref().map(|alias| &alias.name)))
        }
        other => Err(Error::syntax(format!("cannot change {other}"))),
    }
}

/// Calls `assign` with each column and its expression; `None` stands for DEFAULT.
pub fn each_assignment(
    assignments: &[ast::Assignment],
    table: &Table,
    mut assign: impl FnMut(usize, Option<&ast::Expr>) -> Result<()>,
) -> Result<()> {
    let mut seen = Vec::new();
    let mut one = |name: &ast::ObjectName, expr: &ast::Expr| -> Result<()> {
        let position = target_column(table, name)?;
        if seen.contains(&position) {
            return Err(Error::syntax(format!(
                "multiple assignments to same column \"{}\"",
                table.columns[position].name
            )));
        }
        seen.push(position);
        assign(position, Some(expr).filter(|expr| !is_default(expr)))
    };
    for assignment in super::fields::as_whole_columns(assignments, table)?.iter() {
        match &assignment.target {
            ast::AssignmentTarget::ColumnName(name) => one(name, &assignment.value)?,
            ast::AssignmentTarget::Tuple(names) => {
                let values = sources(&assignment.value, names.len())?;
                if values.len() != names.len() {
                    return Err(Error::syntax(
                        "number of columns does not match number of values",
                    ));
                }
                for (name, value) in names.iter().zip(&values) {
                    one(name, value)?;
                }
            }
        }
    }
    Ok(())
}

/// Has each value of an assignment but DEFAULT rewritten.
pub(super) fn each_value(
    assignment: &mut ast::Assignment,
    rewrite: impl FnMut(&mut ast::Expr) -> Result<()>,
) -> Result<()> {
    if let ast::AssignmentTarget::Tuple(names) = &assignment.target {
        assignment.value = ast::Expr::Tuple(sources(&assignment.value, names.len())?);
    }
    let values = match (&assignment.target, &mut assignment.value) {
        (ast::AssignmentTarget::Tuple(_), ast::Expr::Tuple(values)) => &mut values[..],
        (_, one) => std::slice::from_mut(one),
    };
    values
        .iter_mut()
        .filter(|value| !is_default(value))
        .try_for_each(rewrite)
}

/// The expressions behind `(a, b) = …`: of a row, or one for each column of a subquery.
fn sources(value: &ast::Expr, count: usize) -> Result<Vec<ast::Expr>> {
    let query = match value {
        ast::Expr::Tuple(values) => return Ok(values.clone()),
        ast::Expr::Nested(value) => return Ok(vec![value.as_ref().clone()]),
        ast::Expr::Function(call) if call.name.to_string().eq_ignore_ascii_case("row") => {
            let ast::FunctionArguments::List(list) = &call.args else {
                return Ok(Vec::new());
            };
            let values = list.args.iter().map(|argument| match argument {
                ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(value)) => Ok(value.clone()),
                _ => Err(Error::syntax("syntax error in ROW")),
            });
            return values.collect();
        }
        ast::Expr::Subquery(query) => query,
        _ => {
            return Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "source for a multiple-column UPDATE item must be a sub-SELECT or ROW() expression",
            ));
        }
    };
    let names: Vec<String> = (1..=count).map(|n| format!("c{n}")).collect();
    let list = names.join(", ");
    let columns = names.iter().map(|name| {
        let mut column = syntax::query(&format!("SELECT s.{name} FROM (SELECT) AS s ({list})"))?;
        super::row_query::put_last(&mut column, query);
        Ok(ast::Expr::Subquery(column))
    });
    columns.collect()
}

/// 428C9 for a column that computes its values itself.
pub fn refuse_update(table: &Table, position: usize) -> Result<()> {
    let column = &table.columns[position];
    let error = || {
        Error::new(
            SqlState::GENERATED_ALWAYS,
            format!("column \"{}\" can only be updated to DEFAULT", column.name),
        )
    };
    if column.generated.is_some() {
        return Err(error().detail(format!("Column \"{}\" is a generated column.", column.name)));
    }
    if column.identity == Some(Identity::Always) {
        return Err(error().detail(format!(
            "Column \"{}\" is an identity column defined as GENERATED ALWAYS.",
            column.name
        )));
    }
    Ok(())
}

fn plan(
    planner: &Planner<'_>,
    statement: Statement<'_>,
    command: &'static str,
    declared: &mut Vec<Option<SqlType>>,
) -> Result<DmlPlan> {
    match part_rows::plan(planner, &statement, command, declared)? {
        Some(plan) => Ok(plan),
        None => plan_one(planner, statement, command, declared, None),
    }
}

/// `each`: the change runs for each row of a part, whose columns are parameters.
pub(super) fn plan_one(
    planner: &Planner<'_>,
    statement: Statement<'_>,
    command: &'static str,
    declared: &mut Vec<Option<SqlType>>,
    each: Option<EachRow>,
) -> Result<DmlPlan> {
    let table = target_table(planner, statement.name, statement.event())?;
    let set = PreparedSet::new(planner, &table)?;
    let target = set.get(table.oid)?.clone();
    let shown = statement
        .alias
        .map_or_else(|| table.name.clone(), names::fold);
    let schema = Planner::table_schema(&table, &shown)?;
    let own = Own {
        planner,
        schema: &schema,
        places: &target.live,
    };
    let relation = target_factor(planner, &table, statement.name, statement.alias);
    let joined = !statement.from.is_empty();

    // First the expressions of the row alone; what is left goes through the query.
    let mut items = Vec::new();
    let mut found = relation.clone();
    let only = syntax::is_only(statement.name);
    if only {
        Mark::Only.put_on(&mut found);
    }
    let identity =
        (!target.is_view).then(|| RowIdentity::show(&target.codec, &shown, &mut found, &mut items));
    for column in table.columns.iter().filter(|_| target.is_view) {
        let path = [&shown, &column.name].map(|name| ast::Ident::with_quote('"', name));
        items.push(ast::SelectItem::UnnamedExpr(ast::Expr::CompoundIdentifier(
            path.into(),
        )));
    }
    let first = items.len();
    let mut sets = Vec::new();
    let mut left: Vec<(usize, usize)> = Vec::new();
    let mut row_values: Vec<RowValues> = Vec::new();
    for assignment in statement.assignments {
        let values = RowValues::plan(planner, assignment, &target, &shown, declared)?;
        row_values.extend(values);
    }
    each_assignment(statement.assignments, &table, |position, expr| {
        let places = row_values.iter().enumerate();
        let mut places =
            places.flat_map(|(n, v)| v.positions.iter().enumerate().map(move |p| (n, p)));
        if let Some((number, (column, _))) = places.find(|(_, (_, p))| **p == position) {
            sets.push((position, SetValue::Row(number, column)));
            return Ok(());
        }
        let Some(expr) = expr else {
            sets.push((position, SetValue::Default));
            return Ok(());
        };
        refuse_update(&table, position)?;
        let column = &table.columns[position];
        let tried = declared.clone();
        match assigned(planner, expr, column, &schema, &target.live, declared) {
            Ok(Some(value)) => {
                sets.push((position, SetValue::Value(value)));
                return Ok(());
            }
            Err(error) if !joined => return Err(error),
            _ => *declared = tried,
        }
        left.push((sets.len(), position));
        sets.push((
            position,
            SetValue::Joined {
                column: items.len(),
                cast: None,
            },
        ));
        items.push(ast::SelectItem::UnnamedExpr(expr.clone()));
        Ok(())
    })?;
    let mut condition = None;
    let family = match &target.routing {
        Some(_) if only => Some(Family::without_leaves(&table)?),
        Some(_) => match &Family::all_of(planner, &table)?[..] {
            [family] if family.has_same_positions() => Some(Arc::clone(family)),
            _ => None,
        },
        None => None,
    };
    let mut needs_query = joined
        || target.is_view
        || target.routing.is_some() && family.is_none()
        || !left.is_empty()
        || statement
            .selection
            .is_some_and(crate::query::system_columns::names_ctid);
    if let Some(expr) = statement.selection
        && current_of(Some(expr)).is_none()
        && !needs_query
    {
        match own.condition(expr, declared)? {
            Some(compiled) => condition = Some(compiled),
            None => needs_query = true,
        }
    }
    let guard = super::permission::of_change(planner, &table, &statement, declared)?;
    if let Some(guard) = &guard {
        guard.mark(&mut found);
        condition = guard.before(condition.as_ref());
        needs_query |= condition.is_none();
    }
    let mut tables = Vec::new();
    let cursor = current_of(statement.selection);
    if cursor.is_some() && (joined || !left.is_empty()) {
        return Err(Error::unsupported(
            "WHERE CURRENT OF beside other tables or subqueries",
        ));
    }
    let (find, returned) = if let Some(cursor) = cursor {
        let returned =
            Returning::over_target(planner, statement.returning, &target, &relation, declared)?;
        (Find::Current(cursor), returned)
    } else if needs_query {
        let returned = Returning::over_join(
            planner,
            statement.returning,
            &target,
            &relation,
            &statement.from,
            first + left.len(),
            &mut items,
            declared,
        )?;
        let mut from = vec![ast::TableWithJoins {
            relation: found,
            joins: Vec::new(),
        }];
        from.extend(statement.from.iter().cloned());
        let query = planner.query(
            &select(items, from, statement.selection.cloned())?,
            declared,
        )?;
        adopt(declared, &query.parameter_types);
        tables.extend(query.tables.iter().copied());
        for (set, position) in left {
            if let SetValue::Joined { column, cast } = &mut sets[set].1 {
                let found = &query.columns[*column].sql_type;
                *cast = assignment_cast(found, &table.columns[position])?;
            }
        }
        match identity {
            Some(identity) => (Find::Query(query, identity), returned),
            None => (Find::View(query), returned),
        }
    } else {
        let returned =
            Returning::over_target(planner, statement.returning, &target, &relation, declared)?;
        let mut wanted = Vec::new();
        if let Some(condition) = &condition {
            condition.collect_columns(&mut wanted);
        }
        wanted.sort_unstable();
        wanted.dedup();
        let path = match &family {
            Some(family) => AccessPath::choose_in(family, condition, &[]),
            None => AccessPath::choose(target.codec.clone(), condition, &[]),
        };
        let definitions = Definitions::of(planner, path.codec.table());
        let path = path.or_derived(definitions, &[]);
        (Find::Direct { path, wanted }, returned)
    };
    let changed: Vec<usize> = sets.iter().map(|(position, _)| *position).collect();
    let mode = if sets.is_empty() {
        LockMode::Exclusive
    } else {
        target.lock_mode(&changed)
    };
    let work = Work::Change(Change {
        find,
        sets,
        row_values,
        each,
        mode,
    });
    Ok(DmlPlan::new(
        command,
        declared.clone(),
        set,
        target,
        work,
        returned,
        tables,
    )
    .guarded(guard))
}

/// The target's own columns, as expressions see them.
struct Own<'a> {
    planner: &'a Planner<'a>,
    schema: &'a DFSchema,
    places: &'a [usize],
}

impl Own<'_> {
    /// `None` if the condition needs a query.
    fn condition(
        &self,
        expr: &ast::Expr,
        declared: &mut Vec<Option<SqlType>>,
    ) -> Result<Option<Scalar>> {
        let target = Some((&SqlType::Bool, CastContext::Implicit));
        let (expr, sql_type) = self
            .planner
            .typed_scalar(expr, self.schema, target, declared)?;
        if sql_type != SqlType::Bool {
            return Err(Error::new(
                SqlState::DATATYPE_MISMATCH,
                format!(
                    "argument of WHERE must be type boolean, not type {}",
                    sql_type.bare_name()
                ),
            ));
        }
        let input = Input {
            schema: self.schema,
            places: Some(self.places),
        };
        // What is to be waited for is left to the query.
        Ok(Scalar::compile(&expr, &input).filter(|scalar| !scalar.waits()))
    }
}

impl Change {
    /// The columns that it sets.
    pub(super) fn updated(&self) -> Vec<usize> {
        self.sets.iter().map(|(position, _)| *position).collect()
    }

    pub(super) async fn run(
        &self,
        plan: &DmlPlan,
        writer: &mut Writer<'_>,
        runtime: &Runtime,
        params: &[Datum],
    ) -> Result<DmlResult> {
        let mut result = DmlResult::default();
        match &self.find {
            Find::Direct { path, wanted } => {
                let Some(each) = &self.each else {
                    self.run_direct(plan, writer, runtime, path, wanted, params, &mut result)
                        .await?;
                    return Ok(result);
                };
                let parts = writer.ctx.parts.as_ref();
                let rows = parts.and_then(|parts| parts.returned(each.slot()));
                let rows = rows.ok_or_else(|| Error::internal("a part has not run"))?;
                for row in rows.iter() {
                    let params = each.parameters(params, row);
                    self.run_direct(plan, writer, runtime, path, wanted, &params, &mut result)
                        .await?;
                }
            }
            Find::View(query) => {
                let mut rows = Rows::of(query, params, writer.ctx, writer.txn, runtime).await?;
                while let Some(row) = rows.next().await? {
                    let old = row[..plan.target.live.len()].to_vec();
                    self.apply(
                        plan,
                        writer,
                        runtime,
                        &Key::new(),
                        old,
                        None,
                        &row,
                        params,
                        &mut result,
                    )
                    .await?;
                }
            }
            Find::Current(_) => {
                let Some((Datum::Bytea(key), params)) = params.split_last() else {
                    return Err(Error::internal("a cursor's row without its key"));
                };
                let policy = writer.ctx.wait_policy();
                let locked = writer.txn.lock_and_get(key, self.mode, policy).await?;
                if let Some(value) = found(locked) {
                    let old = plan.target.stored_row(key, &value)?;
                    if let Some(guard) = &plan.guard
                        && Box::pin(guard.stored.unmet(&old, writer.ctx, runtime))
                            .await?
                            .is_some()
                    {
                        return Ok(result);
                    }
                    let given = &mut result;
                    self.apply(plan, writer, runtime, key, old, None, &[], params, given)
                        .await?;
                }
            }
            Find::Query(query, identity) => {
                let rows = self
                    .lock_found(writer, runtime, query, identity, params)
                    .await?;
                for (number, (key, joined)) in rows.iter().enumerate() {
                    writer.ctx.pace().await?;
                    writer.ctx.expect_rows(rows.len() - number);
                    let next = rows[number..].iter().map(|(key, _)| key.clone());
                    let next = writer.txn.far_rows(next, self.mode);
                    writer.txn.lock_ahead(next, self.mode).await?;
                    if is_written(writer.ctx, key) {
                        continue;
                    }
                    let policy = writer.ctx.wait_policy();
                    let locked = writer.txn.lock_and_get(key, self.mode, policy).await?;
                    if let Some(value) = found(locked) {
                        let old = plan.target.stored_row(key, &value)?;
                        let given = &mut result;
                        self.apply(plan, writer, runtime, key, old, None, joined, params, given)
                            .await?;
                    }
                }
            }
        }
        Ok(result)
    }

    #[expect(clippy::too_many_arguments, reason = "the parts of one step")]
    async fn run_direct(
        &self,
        plan: &DmlPlan,
        writer: &mut Writer<'_>,
        runtime: &Runtime,
        path: &AccessPath,
        wanted: &[usize],
        params: &[Datum],
        result: &mut DmlResult,
    ) -> Result<()> {
        let ctx = writer.ctx;
        let path = match path.has_rivals() {
            true => Box::pin(path.cheapest(params, ctx)).await,
            false => Cow::Borrowed(path),
        };
        let path = &*path.for_execution(params, ctx);
        ctx.note_scan(path);
        if ctx.parts.is_none()
            && let Some(key) = path.near_primary_point(params, ctx)
        {
            // What is not in this region may be in another.
            let is_only_place = !path.codec.is_scattered(path.access);
            let Some(key) = key? else {
                return Ok(());
            };
            let (mode, policy) = (self.first_mode(), WaitPolicy::SkipLocked);
            let locked = match writer.txn.lock_row(&key, mode, policy).await {
                // Committed after the transaction's snapshot, which may have no such row at all.
                Err(error) if is_too_new(writer, &error) => {
                    if writer.txn.get(&key).await?.is_some() {
                        return Err(error);
                    }
                    writer.txn.let_go(&key);
                    LockedRow::Unchanged(None)
                }
                locked => locked?,
            };
            // If another transaction has it, what the snapshot shows says whether it is to be waited for.
            let is_skipped = locked == LockedRow::Skipped;
            let value = found(locked);
            if value.is_none() && !is_skipped && is_only_place {
                return Ok(());
            }
            if let Some(value) = value {
                let old = plan.target.stored_row(&key, &value)?;
                if let Some(residual) = &path.residual
                    && !residual.holds(&old, params, ctx)?
                {
                    writer.txn.let_go(&key);
                    return Ok(());
                }
                let key = Key::from(key);
                let held = Some(mode);
                let done = self.apply(plan, writer, runtime, &key, old, held, &[], params, result);
                if done.await? {
                    return Ok(());
                }
            }
        }
        for pass in 0..=MAX_RESTARTS {
            let found = self.run_pass(plan, writer, runtime, path, wanted, params, result, pass);
            // A row that has gone may only have got another primary key: the newest snapshot tells.
            let is_gone = found.await?;
            if !is_gone || ctx.parts.is_some() || !writer.txn.restart_statement().await? {
                break;
            }
        }
        Ok(())
    }

    /// Finds rows and changes them. In passes after the first, only those that this transaction has not written. Returns
    /// whether one was gone when its lock was granted.
    #[expect(clippy::too_many_arguments, reason = "the parts of one step")]
    async fn run_pass(
        &self,
        plan: &DmlPlan,
        writer: &mut Writer<'_>,
        runtime: &Runtime,
        path: &AccessPath,
        wanted: &[usize],
        params: &[Datum],
        result: &mut DmlResult,
        pass: usize,
    ) -> Result<bool> {
        let ctx = writer.ctx;
        let mut is_gone = false;
        let mut keys = Vec::new();
        let mut cursor = path.open(params, ctx, None)?;
        // What other parts of the statement have written is not seen.
        let mut view = ctx.parts.as_ref().map(|_| ctx.view.clone());
        loop {
            let mut reader = match &view {
                Some(view) => Reader::View(view),
                None => Reader::Transaction(writer.txn),
            };
            let next = cursor.next(&mut reader).await?;
            if let Some((key, value)) = &next {
                ctx.pace().await?;
                if let Some(residual) = &path.residual {
                    let row = decode_wanted(&path.codec, value, wanted)?;
                    if !residual.holds(&row, params, ctx)? {
                        continue;
                    }
                }
                if pass == 0 || !writer.txn.has_written(key)? {
                    // A copy, which does not keep the page that it was read in.
                    keys.push(Key::copy_from_slice(key));
                }
                if keys.len() < FOUND_AT_ONCE {
                    continue;
                }
                if view.is_none() {
                    // A change may move a row to where the scan has not been yet.
                    view = Some(ReadView {
                        at: writer.txn.read_timestamp()?,
                        overlay: writer.txn.overlay(),
                        ..ctx.view.clone()
                    });
                }
            }
            is_gone |= self
                .change_found(plan, writer, runtime, path, &keys, params, result)
                .await?;
            if next.is_none() {
                return Ok(is_gone);
            }
            keys.clear();
        }
    }

    /// Locks and changes rows. Returns whether one was gone when its lock was granted.
    #[expect(clippy::too_many_arguments, reason = "the parts of one step")]
    async fn change_found(
        &self,
        plan: &DmlPlan,
        writer: &mut Writer<'_>,
        runtime: &Runtime,
        path: &AccessPath,
        keys: &[Key],
        params: &[Datum],
        result: &mut DmlResult,
    ) -> Result<bool> {
        let ctx = writer.ctx;
        let mut is_gone = false;
        for (number, key) in keys.iter().enumerate() {
            ctx.pace().await?;
            ctx.expect_rows(keys.len() - number);
            let mut mode = self.first_mode();
            let next = writer.txn.far_rows(keys[number..].iter().cloned(), mode);
            writer.txn.lock_ahead(next, mode).await?;
            if is_written(ctx, key) {
                continue;
            }
            loop {
                let policy = ctx.wait_policy();
                let value = match writer.txn.lock_row(key, mode, policy).await? {
                    LockedRow::Unchanged(Some(value)) => value,
                    LockedRow::Changed(Some(value)) if matches(path, &value, params, ctx)? => value,
                    other => {
                        is_gone |= other == LockedRow::Changed(None);
                        writer.txn.let_go(key);
                        break;
                    }
                };
                let old = plan.target.stored_row(key, &value)?;
                let held = Some(mode);
                let done = self.apply(plan, writer, runtime, key, old, held, &[], params, result);
                if done.await? {
                    break;
                }
                mode = self.mode;
            }
        }
        Ok(is_gone)
    }

    /// How a row is locked first. Many programs write all columns of a row: what counts is whether its key changes.
    pub(super) fn first_mode(&self) -> LockMode {
        match self.sets.is_empty() {
            true => self.mode,
            false => LockMode::NoKeyUpdate,
        }
    }

    /// Runs the query and locks its rows, again while they change meanwhile. Of several rows for one
    /// key the first counts, as in PostgreSQL.
    async fn lock_found(
        &self,
        writer: &mut Writer<'_>,
        runtime: &Runtime,
        query: &AnalyzedQuery,
        identity: &RowIdentity,
        params: &[Datum],
    ) -> Result<Vec<(Key, Row)>> {
        let mut ctx: StatementContext = writer.ctx.clone();
        for _ in 0..=MAX_RESTARTS {
            let mut rows = Rows::of(query, params, &ctx, writer.txn, runtime).await?;
            let mut ordered = Vec::new();
            let mut known = BTreeSet::new();
            while let Some(row) = rows.next().await? {
                ctx.pace().await?;
                if let Some(key) = identity.key(&row)
                    && known.insert(key.clone())
                {
                    writer.keep(&row)?;
                    ordered.push((key, row));
                }
            }
            let mut changed = false;
            for (number, (key, _)) in ordered.iter().enumerate() {
                ctx.pace().await?;
                let next = ordered[number..].iter().map(|(key, _)| key.clone());
                let next = writer.txn.far_rows(next, self.mode);
                writer.txn.lock_ahead(next, self.mode).await?;
                let policy = ctx.wait_policy();
                let locked = writer.txn.lock_row(key, self.mode, policy).await?;
                changed |= matches!(locked, LockedRow::Changed(_));
            }
            if !changed {
                return Ok(ordered);
            }
            if !writer.txn.restart_statement().await? {
                break;
            }
            ctx.view.at = writer.txn.read_timestamp()?;
        }
        Err(Error::new(
            SqlState::SERIALIZATION_FAILURE,
            "could not serialize access due to concurrent update",
        ))
    }

    /// `held`: how the row is locked, if that may be too weak. `false`: it is, and others are in the way of a stronger
    /// lock. Then nothing is done, and the row is not locked, so that those may change the rest of it.
    #[expect(clippy::too_many_arguments, reason = "the parts of one step of a loop")]
    async fn apply(
        &self,
        plan: &DmlPlan,
        writer: &mut Writer<'_>,
        runtime: &Runtime,
        key: &Key,
        old: Row,
        held: Option<LockMode>,
        joined: &[Datum],
        params: &[Datum],
        result: &mut DmlResult,
    ) -> Result<bool> {
        let ctx = writer.ctx;
        if self.sets.is_empty() {
            if !writer
                .before_row(&plan.target, Some((key, &old)), None)
                .await?
            {
                return Ok(true);
            }
            plan.give(result, Changed::deleted(&old), joined, params, writer)
                .await?;
            if !plan.target.is_view {
                writer.delete(&plan.target, key, old).await?;
            }
            return Ok(true);
        }
        let mut new = old.clone();
        let loan = ctx.lend(writer.txn);
        let mut computed = Vec::with_capacity(self.row_values.len());
        for (number, values) in self.row_values.iter().enumerate() {
            if let Some(Some(known)) = result.assigned.get(number) {
                computed.push(known.clone());
                continue;
            }
            let row = values.run(&old, params, ctx, runtime).await?;
            if values.once {
                result.assigned.resize(self.row_values.len(), None);
                result.assigned[number] = Some(row.clone());
            }
            computed.push(row);
        }
        for (position, value) in &self.sets {
            new[*position] = match value {
                SetValue::Row(query, column) => computed[*query][*column].clone(),
                SetValue::Default => plan.target.default_value(*position, ctx).await?,
                SetValue::Value(value) => value.value(&old, params, ctx).await?,
                SetValue::Joined { column, cast } => {
                    let value = joined.get(*column).cloned().unwrap_or(Datum::Null);
                    match cast {
                        Some(cast) => convert(value, cast, ctx)?,
                        None => value,
                    }
                }
            };
        }
        drop(loan);
        if held.is_some_and(|held| held < self.mode) && !plan.target.has_same_key(&old, &new) {
            let (txn, policy) = (&mut *writer.txn, WaitPolicy::SkipLocked);
            if !txn.lock(key, self.mode, policy).await? {
                txn.let_go(key);
                return Ok(false);
            }
        }
        if !writer
            .before_row(&plan.target, Some((key, &old)), Some(&mut new))
            .await?
        {
            return Ok(true);
        }
        let row = match plan.target.is_view {
            true => new,
            false => writer.update(&plan.target, key, &old, new).await?.1,
        };
        plan.give(result, Changed::updated(&old, &row), joined, params, writer)
            .await?;
        Ok(true)
    }
}

fn is_too_new(writer: &Writer<'_>, error: &Error) -> bool {
    error.state == SqlState::SERIALIZATION_FAILURE
        && writer.txn.isolation() != Isolation::ReadCommitted
}

/// Whether another part of the same statement has written the row: then this one leaves it alone.
fn is_written(ctx: &StatementContext, key: &Key) -> bool {
    ctx.parts.as_ref().is_some_and(|parts| !parts.write(key))
}

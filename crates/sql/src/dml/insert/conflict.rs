//! INSERT … ON CONFLICT.

use super::assignment_cast;
use crate::access::policy::Rows;
use crate::catalog::descriptor::{Index, IndexKey, Table};
use crate::context::StatementContext;
use crate::direct::implication::always_implies;
use crate::direct::{Input, Scalar, convert};
use crate::dml::change;
use crate::dml::prepared::{Assigned, Prepared, assigned, parse_expression};
use crate::dml::row_query::{RowQuery, highest_parameter};
use crate::dml::writer::{Writer, found};
use crate::dml::{DmlPlan, MAX_RESTARTS, target_column};
use crate::query::Runtime;
use crate::query::casts::CastUdf;
use crate::query::coerce::CastContext;
use crate::query::names;
use crate::query::planner::Planner;
use crate::table_codec::Access;
use datafusion::common::Column;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::utils::split_conjunction_owned;
use sqlparser::ast;
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;
use syntax::{MARK, Statement};
use txn::kv::{Key, LockMode, WaitPolicy};
use types::{Datum, Error, Result, Row, SqlState, SqlType};

/// What ON CONFLICT does.
pub(super) enum Action {
    Nothing,
    /// On the stored row's columns by position, then the proposed row's.
    Update {
        sets: Vec<(usize, Replacement)>,
        condition: Option<Condition>,
        mode: LockMode,
    },
}

/// What a column of the row in the way gets.
pub(super) enum Replacement {
    Default,
    Value(Assigned),
    /// For what has a subquery in it.
    Query(Box<RowQuery>, Option<Arc<CastUdf>>),
}

pub(super) enum Condition {
    Scalar(Scalar),
    Query(Box<RowQuery>),
}

pub(super) struct Conflict {
    /// Unique indexes that are looked at; `None` is the primary key.
    pub arbiters: Vec<Option<usize>>,
    /// The statement names none, and so means all.
    means_all: bool,
    pub action: Action,
}

impl Conflict {
    /// The indexes of a leaf that stand for the arbiters of a partitioned table.
    fn in_leaf(
        &self,
        catalog: &crate::catalog::Catalog,
        table: &Table,
        leaf: &Arc<Table>,
    ) -> Result<Vec<Option<usize>>> {
        let oid_of = |table: &Table, arbiter: &Option<usize>| match arbiter {
            None => table.primary_key.as_ref().map(|key| key.oid),
            Some(at) => Some(&table.indexes[*at])
                .filter(|it| is_arbiter(it) && it.valid)
                .map(|it| it.oid),
        };
        let original = |own: u32| {
            let mut below = catalog
                .with_ancestors(leaf)
                .take_while(|it| it.oid != table.oid);
            below.try_fold(own, |copy, partition| partition.original_of(copy))
        };
        let is_named = |own: u32| {
            original(own).is_some_and(|it| {
                self.arbiters
                    .iter()
                    .any(|named| oid_of(table, named) == Some(it))
            })
        };
        let all = [None].into_iter().chain((0..leaf.indexes.len()).map(Some));
        let found = all
            .filter(|it| oid_of(leaf, it).is_some_and(|own| self.means_all || is_named(own)))
            .collect();
        match self.means_all {
            true => Ok(found),
            false => some_arbiter(found),
        }
    }

    /// Those by which rows in the way are found.
    pub(super) fn columns(&self, table: &Table) -> Result<Vec<usize>> {
        let mut columns = Vec::new();
        for arbiter in &self.arbiters {
            match arbiter {
                None => columns.extend(table.primary_key.iter().flat_map(|key| &key.columns)),
                Some(index) => {
                    columns.extend(crate::ddl::columns_needed(table, &table.indexes[*index])?)
                }
            }
        }
        Ok(columns)
    }

    pub(super) fn updated(&self) -> Option<Vec<usize>> {
        match &self.action {
            Action::Update { sets, .. } => {
                Some(sets.iter().map(|(position, _)| *position).collect())
            }
            Action::Nothing => None,
        }
    }

    pub(super) fn takes_queries(&self) -> bool {
        let Action::Update {
            sets, condition, ..
        } = &self.action
        else {
            return false;
        };
        matches!(condition, Some(Condition::Query(_)))
            || sets.iter().any(|it| matches!(it.1, Replacement::Query(..)))
    }

    /// Whether it may change the row in the way.
    pub(super) fn updates(&self) -> bool {
        matches!(self.action, Action::Update { .. })
    }
}

pub(super) fn plan(
    planner: &Planner<'_>,
    on: &ast::OnConflict,
    target: &Prepared,
    alias: &str,
    declared: &mut Vec<Option<SqlType>>,
) -> Result<Conflict> {
    let table = &target.table;
    // A dump has a routine before the indexes that it will need when it runs.
    let for_now = |error: Error| match error.state == SqlState::INVALID_COLUMN_REFERENCE {
        true if planner.surrounding.is_unchecked => Ok(Vec::new()),
        _ => Err(error),
    };
    let arbiters: Vec<Option<usize>> = match &on.conflict_target {
        None => {
            if let ast::OnConflictAction::DoUpdate(_) = on.action {
                return Err(Error::syntax(
                    "ON CONFLICT DO UPDATE requires inference specification or constraint name",
                )
                .hint("For example, ON CONFLICT (column_name)."));
            }
            let primary = table.primary_key.iter().map(|_| None);
            let unique = table
                .indexes
                .iter()
                .enumerate()
                .filter(|(_, index)| is_arbiter(index));
            primary
                .chain(unique.map(|(number, _)| Some(number)))
                .collect()
        }
        Some(ast::ConflictTarget::Columns(names)) if matches!(names.as_slice(), [name] if name.value.starts_with(MARK)) => {
            infer_clause(
                planner,
                target,
                &names[0].value[MARK.len_utf8()..],
                alias,
                declared,
            )
            .or_else(for_now)?
        }
        Some(ast::ConflictTarget::Columns(names)) => {
            let mut positions = BTreeSet::new();
            for name in names {
                let name = ast::ObjectName::from(vec![name.clone()]);
                positions.insert(target_column(table, &name)?);
            }
            infer(table, &positions).or_else(for_now)?
        }
        Some(ast::ConflictTarget::OnConstraint(name)) => {
            let parts = names::object_name(name);
            let name = parts.last().map_or("", String::as_str);
            vec![named_constraint(table, name)?]
        }
    };
    let action = match &on.action {
        ast::OnConflictAction::DoNothing => Action::Nothing,
        ast::OnConflictAction::DoUpdate(update) => {
            if arbiters
                .iter()
                .flatten()
                .any(|at| table.indexes[*at].exclusion().is_some())
            {
                return Err(Error::new(
                    SqlState::WRONG_OBJECT_TYPE,
                    "ON CONFLICT DO UPDATE not supported with exclusion constraints",
                ));
            }
            let stored = Planner::table_schema(table, alias)?;
            let proposed = Planner::table_schema(table, "excluded")?;
            let schema = stored
                .join(&proposed)
                .map_err(crate::query::errors::from_datafusion)?;
            let width = table.columns.len();
            let mut places = target.readable.clone();
            places.extend(target.readable.iter().map(|position| width + position));
            let mut sets = Vec::new();
            change::each_assignment(&update.assignments, table, alias, |position, value| {
                let column = &table.columns[position];
                let Some(expr) = value else {
                    sets.push((position, Replacement::Default));
                    return Ok(());
                };
                change::refuse_update(table, position)?;
                let value = match assigned(planner, expr, column, &schema, &places, declared)? {
                    Some(value) => Replacement::Value(value),
                    None => {
                        let query = both_rows(planner, expr, alias, table, declared)?;
                        let cast =
                            assignment_cast(planner, &query.query.columns[0].sql_type, column)?;
                        Replacement::Query(Box::new(query), cast)
                    }
                };
                sets.push((position, value));
                Ok(())
            })?;
            let condition = match &update.selection {
                None => None,
                Some(condition) => {
                    let expr = condition;
                    let target = Some((&SqlType::Bool, CastContext::Implicit));
                    let expr = planner.scalar(expr, &schema, target, declared)?;
                    let input = Input {
                        schema: &schema,
                        places: Some(&places),
                    };
                    Some(match Scalar::compile(&expr, &input) {
                        Some(scalar) if !scalar.waits() => Condition::Scalar(scalar),
                        _ => {
                            let query = both_rows(planner, condition, alias, table, declared)?;
                            Condition::Query(Box::new(query))
                        }
                    })
                }
            };
            let changed: Vec<usize> = sets.iter().map(|(position, _)| *position).collect();
            Action::Update {
                sets,
                condition,
                mode: target.lock_mode(&changed),
            }
        }
    };
    Ok(Conflict {
        means_all: on.conflict_target.is_none(),
        arbiters,
        action,
    })
}

/// An expression of the stored row and the proposed one that takes a query.
fn both_rows(
    planner: &Planner<'_>,
    expr: &ast::Expr,
    alias: &str,
    table: &Table,
    declared: &mut Vec<Option<SqlType>>,
) -> Result<RowQuery> {
    let items = vec![ast::SelectItem::UnnamedExpr(expr.clone())];
    RowQuery::plan(
        planner,
        items,
        &[(alias, table), ("excluded", table)],
        declared,
    )
}

/// The unique indexes that `(key, …) [WHERE condition]` means: over these keys, and whole or with a
/// predicate that the condition implies.
fn infer_clause(
    planner: &Planner<'_>,
    target: &Prepared,
    clause: &str,
    alias: &str,
    declared: &mut Vec<Option<SqlType>>,
) -> Result<Vec<Option<usize>>> {
    let table = &target.table;
    let text = format!("CREATE UNIQUE INDEX ON t {clause}");
    let broken = || Error::syntax("syntax error in ON CONFLICT");
    let Statement::Define(defined) = Statement::parse(&text)? else {
        return Err(broken());
    };
    let ast::Statement::CreateIndex(mut wanted) = *defined else {
        return Err(broken());
    };
    // The indexes know the table by its own name.
    let _ = syntax::walk::expressions_mut(&mut wanted, |expr| {
        if let ast::Expr::CompoundIdentifier(path) = expr
            && let [relation, _] = path.as_mut_slice()
            && syntax::folded(relation) == alias
        {
            *relation = ast::Ident::with_quote('"', &table.name);
        }
        ControlFlow::<()>::Continue(())
    });
    let schema = Planner::table_schema(table, &table.name)?;
    let mut is_known = true;
    if let Some(condition) = (wanted.predicate.as_mut()).filter(|it| highest_parameter(&**it) > 0) {
        planner.scalar(condition, &schema, None, declared)?;
        is_known = write_values(planner, condition, declared);
    }
    let planner = &planner.for_definitions();
    let bound = |expr: &ast::Expr| planner.scalar(expr, &schema, None, &mut Vec::new());
    let conjuncts =
        |expr: &ast::Expr| -> Result<Vec<Expr>> { Ok(split_conjunction_owned(bound(expr)?)) };
    let mut keys = Vec::new();
    for column in &wanted.columns {
        keys.push(bound(&column.column.expr)?);
    }
    let given = match &wanted.predicate {
        Some(condition) if is_known => conjuncts(condition)?,
        _ => Vec::new(),
    };
    let input = Input {
        schema: &schema,
        places: None,
    };
    let compiled = |term: &Expr| Scalar::compile(term, &input);
    let facts = Vec::from_iter(given.iter().filter_map(compiled));
    let follows = |term: &Expr| {
        given.contains(term)
            || compiled(term).is_some_and(|goal| facts.iter().any(|it| always_implies(it, &goal)))
    };
    let column_key = |position: usize| {
        let relation = datafusion::common::TableReference::bare(table.name.as_str());
        Expr::Column(Column::new(Some(relation), &table.columns[position].name))
    };
    let same =
        |own: &[Expr]| own.iter().all(|k| keys.contains(k)) && keys.iter().all(|k| own.contains(k));
    let mut found = Vec::new();
    if let Some(primary) = &table.primary_key {
        let own: Vec<Expr> = primary.columns.iter().map(|p| column_key(*p)).collect();
        if same(&own) {
            found.push(None);
        }
    }
    let indexes = table.indexes.iter().enumerate();
    for (number, index) in indexes.filter(|(_, index)| is_unique(index) && index.valid) {
        let mut own = Vec::new();
        for column in &index.columns {
            own.push(match &column.key {
                IndexKey::Column(position) => column_key(*position),
                IndexKey::Expression(text, _) => {
                    let key = parse_expression(text)?;
                    match bound(&key)? {
                        whole if keys.contains(&whole) => whole,
                        _ => bound(uncollated(&key))?,
                    }
                }
            });
        }
        let implied = match &index.predicate {
            None => true,
            Some(_) if !is_known => true,
            Some(text) => {
                let own = conjuncts(&parse_expression(text)?)?;
                own.iter().all(follows)
            }
        };
        if implied && same(&own) {
            found.push(Some(number));
        }
    }
    some_arbiter(found)
}

/// Puts the values of parameters in their places, as a predicate would have them: without the casts by which drivers say their types.
/// `false`: they are not known yet, and the statement will be planned again with them.
fn write_values(
    planner: &Planner<'_>,
    condition: &mut ast::Expr,
    types: &[Option<SqlType>],
) -> bool {
    let surrounding = &planner.surrounding;
    let Some((values, calls)) = surrounding.values.zip(surrounding.calls) else {
        return true;
    };
    if values.len() < highest_parameter(&*condition) {
        calls.lock().needs_values = true;
        return false;
    }
    let place = |expr: &ast::Expr| match expr {
        ast::Expr::Value(_) => highest_parameter(expr).checked_sub(1),
        _ => None,
    };
    let _ = syntax::walk::expressions_mut(condition, |expr| {
        if let ast::Expr::Cast { expr: inner, .. } = expr
            && place(inner).is_some()
        {
            *expr = (**inner).clone();
        }
        ControlFlow::<()>::Continue(())
    });
    let _ = syntax::walk::expressions_mut(condition, |expr| {
        if let Some(at) = place(expr) {
            let own = types.get(at).cloned().flatten().unwrap_or(SqlType::Text);
            let text = || values[at].to_text(&own, &Default::default());
            let literal = match &values[at] {
                Datum::Null => ast::Value::Null,
                _ if own.is_integer() => ast::Value::Number(text(), false),
                _ => ast::Value::SingleQuotedString(text()),
            };
            *expr = ast::Expr::Value(literal.into());
        }
        ControlFlow::<()>::Continue(())
    });
    true
}

fn some_arbiter(found: Vec<Option<usize>>) -> Result<Vec<Option<usize>>> {
    if found.is_empty() {
        return Err(Error::new(
            SqlState::INVALID_COLUMN_REFERENCE,
            "there is no unique or exclusion constraint matching the ON CONFLICT specification",
        ));
    }
    Ok(found)
}

/// The unique indexes over just these columns.
fn infer(table: &Table, wanted: &BTreeSet<usize>) -> Result<Vec<Option<usize>>> {
    let mut found = Vec::new();
    if let Some(primary) = &table.primary_key
        && primary.columns.iter().copied().collect::<BTreeSet<_>>() == *wanted
    {
        found.push(None);
    }
    for (number, index) in table.indexes.iter().enumerate() {
        let columns = index.columns.iter().map(|column| match &column.key {
            IndexKey::Column(position) => Some(*position),
            IndexKey::Expression(text, _) => match uncollated(&parse_expression(text).ok()?) {
                ast::Expr::Identifier(name) => table.column_position(&names::fold(name)),
                _ => None,
            },
        });
        let columns: Option<BTreeSet<usize>> = columns.collect();
        let is_whole = index.predicate.is_none() && index.valid;
        if is_unique(index) && is_whole && columns.as_ref() == Some(wanted) {
            found.push(Some(number));
        }
    }
    some_arbiter(found)
}

/// A key that is named without a collation means those with any.
fn uncollated(mut key: &ast::Expr) -> &ast::Expr {
    while let ast::Expr::Nested(inner) | ast::Expr::Collate { expr: inner, .. } = key {
        key = inner;
    }
    key
}

fn is_arbiter(index: &Index) -> bool {
    is_unique(index) || index.exclusion().is_some()
}

/// A deferrable one is found too, and refused when a row comes to it.
fn is_unique(index: &Index) -> bool {
    index.unique || index.deferred_unique.is_some()
}

fn named_constraint(table: &Table, name: &str) -> Result<Option<usize>> {
    if table
        .primary_key
        .as_ref()
        .is_some_and(|key| key.name == name)
    {
        return Ok(None);
    }
    let index = table.indexes.iter().position(|index| {
        index.name == name && is_arbiter(index) && index.valid && index.constraint_oid.is_some()
    });
    index.map(Some).ok_or_else(|| {
        Error::new(
            SqlState::UNDEFINED_OBJECT,
            format!(
                "constraint \"{name}\" for table \"{}\" does not exist",
                table.name
            ),
        )
    })
}

/// The key of a row that has one of the proposed row's unique values. The locks keep other inserters of
/// these values out, but not those who only refer to a row that is there already. A row that will be left
/// alone is not locked.
pub(super) async fn find(
    target: &Prepared,
    writer: &mut Writer<'_>,
    conflict: &Conflict,
    row: &Row,
) -> Result<Option<Key>> {
    let Some(routing) = &target.routing else {
        return find_and_lock(target, writer, conflict, &conflict.arbiters, row).await;
    };
    let (leaf, prepared) = writer.leaf_for(target, routing, row)?;
    writer.enter(target, prepared).await?;
    let arbiters = conflict.in_leaf(&writer.ctx.catalog, &target.table, &leaf.table)?;
    let row = leaf.own_row(row);
    Box::pin(find_and_lock(prepared, writer, conflict, &arbiters, &row)).await
}

/// Other writers lock a row before its index entries. So a row is not waited for with the lock of the entry that has led to it.
async fn find_and_lock(
    target: &Prepared,
    writer: &mut Writer<'_>,
    conflict: &Conflict,
    arbiters: &[Option<usize>],
    row: &Row,
) -> Result<Option<Key>> {
    let before = writer.txn.locks_asked();
    let mut awaited: Option<Key> = None;
    let mut restarts = 0;
    loop {
        let other = find_by(target, writer, conflict, arbiters, row).await?;
        if let Some(former) = awaited.take().filter(|it| other.as_ref() != Some(it)) {
            writer.txn.let_go(&former);
        }
        let (Some(key), Action::Update { mode, .. }) = (&other, &conflict.action) else {
            return Ok(other);
        };
        if matches!(arbiters, [None]) || restarts == MAX_RESTARTS {
            return Ok(other);
        }
        // The row comes with its lock, so that `act` need not ask again.
        let far = writer.txn.far_rows([key.clone()], *mode);
        writer.txn.lock_ahead(far, *mode).await?;
        if writer.txn.lock(key, *mode, WaitPolicy::SkipLocked).await? {
            return Ok(other);
        }
        writer.txn.unlock_since(before);
        let policy = writer.ctx.wait_policy();
        writer.txn.lock(key, *mode, policy).await?;
        awaited = other;
        restarts += 1;
    }
}

async fn find_by(
    target: &Prepared,
    writer: &mut Writer<'_>,
    conflict: &Conflict,
    arbiters: &[Option<usize>],
    row: &Row,
) -> Result<Option<Key>> {
    let ctx = writer.ctx;
    let before = writer.txn.locks_asked();
    for arbiter in arbiters {
        if arbiter.is_some_and(|at| target.table.indexes[at].deferral().is_some()) {
            return Err(Error::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                "ON CONFLICT does not support deferrable unique constraints/exclusion constraints as arbiters",
            ));
        }
        if let Some(index) = arbiter.filter(|at| target.indexes[*at].excluder.is_some())
            && let Some(key) = Box::pin(writer.excluding_row(target, index, row)).await?
        {
            writer.forget_claims();
            writer.txn.unlock_since(before);
            return Ok(Some(key));
        }
        let access = arbiter.map_or(Access::Primary, Access::Secondary);
        let Some(mut key) = target.unique_key(access, row, ctx)? else {
            continue;
        };
        // A lock that is there already could not be made weak again, and would keep out those who refer to the row.
        let held = match conflict.updates() {
            true => None,
            false => found(writer.txn.get_locked(&key).await?),
        };
        let there = match conflict.updates() {
            _ if held.is_some() => held,
            _ if writer.must_claim(target, access) => {
                let mode = conflict.updates().then_some(LockMode::NoKeyUpdate);
                let stored = Box::pin(writer.stored_or_claimed(target, &key, mode)).await?;
                stored.map(|(place, value)| {
                    key = place;
                    value
                })
            }
            true => {
                let (mode, policy) = (LockMode::NoKeyUpdate, ctx.wait_policy());
                found(writer.txn.lock_and_get(&key, mode, policy).await?)
            }
            false => writer.stored_or_locked(&key).await?,
        };
        if let Some(value) = there {
            writer.forget_claims();
            if !conflict.updates() {
                // Nothing is inserted, so others may have the keys that are free.
                writer.txn.unlock_since(before);
            }
            return Ok(Some(match arbiter {
                None => key.into(),
                Some(_) => target.codec.row_key_of_suffix(&value).into(),
            }));
        }
    }
    Ok(None)
}

/// Updates the row in the way, and returns its key, itself before and itself after; `None` if it is left alone.
#[expect(clippy::too_many_arguments, reason = "the parts of one step of a loop")]
pub(super) async fn act(
    plan: &DmlPlan,
    writer: &mut Writer<'_>,
    runtime: &Runtime,
    conflict: &Conflict,
    key: &Key,
    proposed: Row,
    params: &[Datum],
    touched: &txn::KeySet,
) -> Result<Option<(Key, Row, Row)>> {
    let Action::Update {
        sets,
        condition,
        mode,
    } = &conflict.action
    else {
        return Ok(None);
    };
    let ctx = writer.ctx;
    if touched.contains(key)? {
        return Err(Error::new(
            SqlState::CARDINALITY_VIOLATION,
            "ON CONFLICT DO UPDATE command cannot affect row a second time",
        )
        .hint(
            "Ensure that no rows proposed for insertion within the same command have duplicate constrained values.",
        ));
    }
    let table = &plan.target.table;
    ctx.note_use(table, crate::monitor::Use::primary(table, true), 1);
    let policy = ctx.wait_policy();
    let locked = writer.txn.lock_and_get(key, *mode, policy).await?;
    let Some(value) = found(locked) else {
        return Err(Error::new(
            SqlState::SERIALIZATION_FAILURE,
            "could not serialize access due to concurrent delete",
        ));
    };
    let old = plan.target.stored_row(key, &value)?;
    // Before the statement's own condition, which must not see a row that is hidden.
    if let Some(guard) = &plan.guard {
        Box::pin(
            guard
                .stored
                .require(&plan.target, &old, Rows::Stored, ctx, runtime),
        )
        .await?;
    }
    let mut both = old.clone();
    both.extend(proposed);
    let loan = ctx.lend(writer.txn);
    let holds = match condition {
        None => true,
        Some(Condition::Scalar(scalar)) => scalar.holds(&both, params, ctx)?,
        Some(Condition::Query(query)) => {
            query.run(&both, params, ctx, runtime).await? == [Datum::Bool(true)]
        }
    };
    if !holds {
        return Ok(None);
    }
    let mut new = old.clone();
    for (position, value) in sets {
        new[*position] = match value {
            Replacement::Default => plan.target.default_value(*position, ctx).await?,
            Replacement::Value(value) => value.value(&both, params, ctx).await?,
            Replacement::Query(query, cast) => {
                let found = query.run(&both, params, ctx, runtime).await?;
                let value = found.into_iter().next().unwrap_or(Datum::Null);
                match cast {
                    Some(cast) => convert(value, cast, ctx)?,
                    None => value,
                }
            }
        };
    }
    drop(loan);
    if !writer
        .before_row(&plan.target, Some((key, &old)), Some(&mut new))
        .await?
    {
        return Ok(None);
    }
    check_stays(&plan.target, key, &new, ctx)?;
    if let Some(parts) = &ctx.parts {
        parts.write(key, writer.txn)?;
    }
    let (key, new) = writer.update(&plan.target, key, &old, new).await?;
    Ok(Some((key, old, new)))
}

/// 0A000 if the row with this key would leave its partition: in another one, nobody has looked for a conflict.
fn check_stays(target: &Prepared, key: &Key, new: &Row, ctx: &StatementContext) -> Result<()> {
    let mut stays = target.place.takes(new, ctx)?;
    if let Some(routing) = &target.routing {
        let own = routing.holder(key)?.table.oid;
        stays &= routing.route(new, ctx)?.is_ok_and(|it| it.table.oid == own);
    }
    if stays {
        return Ok(());
    }
    let error = Error::new(
        SqlState::FEATURE_NOT_SUPPORTED,
        "invalid ON UPDATE specification",
    );
    Err(error
        .detail("The result tuple would appear in a different partition than the original tuple."))
}

//! From the text of an INSERT to its plan.

use super::{Given, Insert, Source, conflict, xmax};
use crate::catalog::descriptor::{Identity, Table};
use crate::dml::PreparedSet;
use crate::dml::prepared::{Prepared, assigned, remaining_cast, type_mismatch};
use crate::dml::shared_parameters::{adopt_shared, item_value, untyped};
use crate::dml::{
    DmlPlan, Work, adopt, defaulted, is_default, target_column, target_factor, target_table,
};
use crate::query::binder::unnested;
use crate::query::casts::CastUdf;
use crate::query::coerce::{CastContext, can_cast};
use crate::query::literals::string_value;
use crate::query::names;
use crate::query::permission::Mark;
use crate::query::planner::{AnalyzedQuery, Planner};
use datafusion::common::DFSchema;
use sqlparser::ast;
use std::sync::Arc;
use syntax::{OVERRIDING_SYSTEM, OVERRIDING_USER};
use types::routine::Event;
use types::{Datum, Error, FormatContext, Result, SqlState, SqlType};

pub fn plan(
    planner: &Planner<'_>,
    insert: &ast::Insert,
    declared: &mut Vec<Option<SqlType>>,
) -> Result<DmlPlan> {
    let ast::TableObject::TableName(name) = &insert.table else {
        return Err(Error::unsupported("INSERT into a function or query"));
    };
    let table = target_table(planner, name, Event::Insert)?;
    let whole = crate::dml::fields::with_whole_columns(insert, &table)?;
    let insert = whole.as_ref().unwrap_or(insert);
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
                        let query = crate::dml::returning::select(items, Vec::new(), None)?;
                        declare_selected(&query, &table, (&columns, explicit), declared)?;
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
                declare_by_sources(planner, query, declared);
                declare_selected(query, &table, (&columns, explicit), declared)?;
                let mut analyzed = planner.query(query, declared)?;
                if crate::query::in_order::leads_to_volatile_routine(analyzed.row_plans.bound()) {
                    analyzed.takes_turns = crate::query::in_order::can_take_turns(&analyzed.plan);
                    analyzed.turns = Some(usize::MAX);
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
        crate::dml::permission::of_insert(planner, &table, insert, &columns, &arbiters, declared)?;

    let mut missing = defaulted(&target, &columns);
    if overriding == Overriding::User {
        let given = columns.iter().copied();
        missing.extend(given.filter(|position| table.columns[*position].identity.is_some()));
    }
    let has_many_rows = !matches!(&source, Source::Values(rows) if rows.len() == 1);
    let mut insert = Insert {
        source,
        columns,
        missing,
        serial: None,
        may_gather: has_many_rows && !planner.calls_may_see_writes(),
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
pub(in crate::dml) fn values_of(query: &ast::Query) -> Option<Vec<&[ast::Expr]>> {
    match query.body.as_ref() {
        ast::SetExpr::Values(values) if syntax::is_bare(query) => Some(
            values
                .rows
                .iter()
                .map(|row| row.content.as_slice())
                .collect(),
        ),
        _ => None,
    }
}

/// For a parameter that is a whole item of the select list, WITH, FROM and the other items have a say before its column.
fn declare_by_sources(
    planner: &Planner<'_>,
    query: &ast::Query,
    declared: &mut Vec<Option<SqlType>>,
) {
    let is_whole = |item: &ast::SelectItem| {
        item_value(item).is_some_and(|it| match unnested(it) {
            ast::Expr::Value(own) => matches!(own.value, ast::Value::Placeholder(_)),
            _ => false,
        })
    };
    let Some(select) = query.body.as_select() else {
        return;
    };
    let whole = untyped(select.projection.iter().filter(|it| is_whole(it)), declared);
    if whole.is_empty() {
        return;
    }
    let mut sources = query.clone();
    if let ast::SetExpr::Select(select) = sources.body.as_mut() {
        select.selection = None;
        for item in select.projection.iter_mut().filter(|it| is_whole(it)) {
            *item = ast::SelectItem::UnnamedExpr(ast::Expr::value(ast::Value::Null));
        }
    }
    let named = &untyped([&sources], declared) | &untyped(planner.surrounding.with, declared);
    if !named.is_disjoint(&whole)
        && let Ok(analyzed) = planner.query(&sources, declared)
    {
        adopt_shared(declared, &analyzed.used_types, &whole);
    }
}

/// A parameter that is a whole item of the select list takes the type of the column that it goes to. `are_listed`: the
/// statement names the columns, so that all get a value.
fn declare_selected(
    query: &ast::Query,
    table: &Table,
    (columns, are_listed): (&[usize], bool),
    declared: &mut Vec<Option<SqlType>>,
) -> Result<()> {
    let select = match query.body.as_ref() {
        ast::SetExpr::Select(select) => select,
        ast::SetExpr::Query(inner) => {
            return declare_selected(inner, table, (columns, are_listed), declared);
        }
        _ => return Ok(()),
    };
    fn value<'s>(
        (item, position): (&'s ast::SelectItem, &usize),
    ) -> Option<(&'s ast::Expr, usize)> {
        Some((unnested(item_value(item)?), *position))
    }
    let items = &select.projection;
    let first: Vec<_> = items.iter().zip(columns).map_while(value).collect();
    // What stands behind a `*` is counted from the end.
    let rest = items[first.len()..].iter().rev();
    let last = rest
        .zip(columns.iter().rev().filter(|_| are_listed))
        .map_while(value);
    for (expr, position) in first.iter().copied().chain(last) {
        let number = crate::dml::row_query::highest_parameter(expr);
        if matches!(expr, ast::Expr::Value(_)) && (1..=usize::from(u16::MAX)).contains(&number) {
            declared.resize(declared.len().max(number), None);
            declared[number - 1]
                .get_or_insert_with(|| table.columns[position].sql_type.without_typmod());
        }
        require_labels(expr, &table.columns[position].sql_type)?;
    }
    Ok(())
}

/// A quoted literal is read as its column's type for each row. Labels are also read here, by which RENAME VALUE finds them.
fn require_labels(value: &ast::Expr, column: &SqlType) -> Result<()> {
    if let ast::Expr::Value(value) = value
        && let Some(text) = string_value(&value.value)
        && let SqlType::Enum(_) = column.element_type().as_ref().unwrap_or(column)
    {
        Datum::parse_text(text, column, &FormatContext::default())?;
    }
    Ok(())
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
                    let query = crate::dml::returning::select(vec![item], Vec::new(), None)?;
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
                SqlType::Unknown,
                column.sql_type.clone(),
                false,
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

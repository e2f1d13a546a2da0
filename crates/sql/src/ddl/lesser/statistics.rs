//! CREATE STATISTICS, and what becomes of the definitions when their columns change.

use super::{change, invalid, placed, put};
use crate::catalog::Relation;
use crate::catalog::descriptor::{ObjectId, Table};
use crate::catalog::lesser::{
    Definition, Lesser, LesserKind, STATISTICS_KINDS, Statistics, StatisticsKey,
};
use crate::ddl::names::{choose, ident, join_columns, object_name};
use crate::ddl::{DdlContext, columns_used, has_subquery, parse_expression};
use crate::pg_catalog::relations::schema_name;
use crate::query::binder::unnested;
use sqlparser::ast::{Expr, Ident, ObjectName};
use std::collections::BTreeSet;
use std::sync::Arc;
use types::{Error, Result, SqlState};

/// Columns and expressions of one definition, and the largest target, as in PostgreSQL.
const MAX_KEYS: usize = 8;
const MAX_TARGET: i32 = 10_000;

pub(super) async fn create(
    d: &mut DdlContext<'_>,
    name: Option<&ObjectName>,
    if_not_exists: bool,
    kinds: &[Ident],
    keys: &[Expr],
    table: &ObjectName,
) -> Result<()> {
    let (schema, relation) = object_name(d, table)?;
    let Relation::Table(table) = d.require(schema.as_deref(), &relation)? else {
        let message = format!("cannot define statistics for relation \"{relation}\"");
        return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message));
    };
    let table = d.hold_table(d.owned(table.oid)?).await?;
    let definition = Definition::Statistics(defined(d, &table, kinds, keys)?);
    let (schema, name) = match name {
        Some(name) => object_name(d, name)?,
        None => {
            let schema = schema_name(d.catalog, table.schema).to_string();
            let name = free_name(d, &schema, &table, keys);
            (Some(schema), name)
        }
    };
    let own = placed(d, schema.as_deref(), name, definition).await?;
    match put(d, own) {
        Err(taken) if if_not_exists && taken.state == SqlState::DUPLICATE_OBJECT => {
            d.notice_of(taken.state, format!("{}, skipping", taken.message));
        }
        other => {
            other?;
            d.notice("extended statistics are kept as a definition, and not used for plans yet");
        }
    }
    Ok(())
}

/// What SET STATISTICS makes of a number.
pub(super) fn target(d: &mut DdlContext<'_>, given: i64) -> Result<i32> {
    let state = SqlState::INVALID_PARAMETER_VALUE;
    if given < -1 {
        return Err(Error::new(
            state,
            format!("statistics target {given} is too low"),
        ));
    }
    if given > i64::from(MAX_TARGET) {
        d.warning(state, format!("lowering statistics target to {MAX_TARGET}"));
    }
    Ok(given.min(i64::from(MAX_TARGET)) as i32)
}

/// Those of a table that use a column which is about to be dropped.
pub(in crate::ddl) fn of_column(
    d: &DdlContext<'_>,
    table: &Table,
    position: usize,
) -> Vec<ObjectId> {
    let is_in = |key: &StatisticsKey| {
        parse_expression(&key.expression)
            .is_ok_and(|it| columns_used(table, &it).contains(&position))
    };
    let uses = |own: &&Lesser| {
        let of_table = own.statistics().filter(|it| it.of_table == table.oid);
        of_table
            .is_some_and(|it| it.columns.contains(&position) || it.expressions.iter().any(is_in))
    };
    let all = d.catalog.lesser_objects(d.database).iter();
    all.filter(uses).map(|own| own.oid).collect()
}

/// Gives a column its new name in their expressions.
pub(in crate::ddl) async fn rename_column(
    d: &mut DdlContext<'_>,
    table: &Table,
    position: usize,
    new: &str,
) -> Result<()> {
    let (users, old) = (of_column(d, table, position), &table.columns[position].name);
    if users.is_empty() {
        return Ok(());
    }
    change(d, |all| {
        for own in all.iter_mut().filter(|it| users.contains(&it.oid)) {
            if let Definition::Statistics(statistics) = &mut own.definition {
                for key in &mut statistics.expressions {
                    key.expression =
                        crate::ddl::alter_column::rename_in(table, &key.expression, old, new)?;
                }
            }
        }
        Ok(())
    })
    .await
}

fn defined(
    d: &DdlContext<'_>,
    table: &Arc<Table>,
    kinds: &[Ident],
    keys: &[Expr],
) -> Result<Statistics> {
    if keys.len() > MAX_KEYS {
        let message = format!("cannot have more than {MAX_KEYS} columns in statistics");
        return Err(Error::new(SqlState::TOO_MANY_COLUMNS, message));
    }
    let duplicate = |what: &str| {
        let message = format!("duplicate {what} in statistics definition");
        Error::new(SqlState::DUPLICATE_COLUMN, message)
    };
    let (mut columns, mut expressions) = (BTreeSet::new(), Vec::new());
    for key in keys.iter().map(unnested) {
        if has_subquery(key) {
            let message = "cannot use subquery in statistics expression";
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        d.analyser.expression(d.catalog, Some(table), key, None)?;
        if let Some(position) = column_name(key).and_then(|it| table.column_position(&it)) {
            if !columns.insert(position) {
                return Err(duplicate("column name"));
            }
            continue;
        }
        let bound = crate::ddl::definition_types::bound_expression(d, key);
        let text = crate::ddl::kept_expression::kept_text(d, Some(table), &bound, None);
        let expression = crate::ddl::routine::kept_calls::bound_over(d, table, text)?;
        let key = StatisticsKey { expression };
        if expressions.contains(&key) {
            return Err(duplicate("expression"));
        }
        expressions.push(key);
    }
    let kinds = match (columns.len(), keys.len()) {
        (1, 1) => return Err(invalid("extended statistics require at least 2 columns")),
        (_, 1) if kinds.is_empty() => BTreeSet::new(),
        (_, 1) => {
            return Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "when building statistics on a single expression, statistics kinds may not be specified",
            ));
        }
        _ if kinds.is_empty() => STATISTICS_KINDS.iter().map(|(_, letter)| *letter).collect(),
        _ => kinds.iter().map(letter_of).collect::<Result<_>>()?,
    };
    Ok(Statistics {
        of_table: table.oid,
        columns,
        expressions,
        kinds,
        target: -1,
    })
}

fn letter_of(kind: &Ident) -> Result<char> {
    let kind = ident(kind);
    let found = STATISTICS_KINDS.iter().find(|(name, _)| *name == kind);
    let found = found.map(|(_, letter)| *letter);
    found.ok_or_else(|| Error::syntax(format!("unrecognized statistics kind \"{kind}\"")))
}

fn column_name(key: &Expr) -> Option<String> {
    match key {
        Expr::Identifier(name) => Some(ident(name)),
        _ => None,
    }
}

fn free_name(d: &DdlContext<'_>, schema: &str, table: &Table, keys: &[Expr]) -> String {
    let parts = Vec::from_iter(
        keys.iter()
            .map(|it| column_name(it).unwrap_or_else(|| "expr".into())),
    );
    let parts = join_columns(parts.iter().map(String::as_str));
    choose(&table.name, Some(&parts), "stat", |name| {
        let name = (Some(schema), name);
        !(d.catalog
            .resolve_lesser(d.database, &[], LesserKind::Statistics, name))
        .is_empty()
    })
}

//! Constraint errors in PostgreSQL's words.

use super::prepared::Prepared;
use crate::access::Privileges;
use crate::catalog::descriptor::{ForeignKey, Index, IndexColumn, IndexKey, Table};
use crate::context::StatementContext;
use crate::ddl::quote_ident;
use crate::pg_catalog::{deparse, with_types};
use crate::query::casts::format_context;
use sqlparser::ast::Expr;
use types::{Datum, Error, SqlState, SqlType};

/// How much of a value a message shows, in bytes.
const SHOWN_VALUE_BYTES: usize = 64;

fn at(error: Error, prepared: &Prepared) -> Error {
    error
        .schema(prepared.schema_name.clone())
        .table(prepared.table.name.clone())
}

/// Takes the detail away unless the role may read these columns in all rows: it may show stored values.
fn discreet(
    mut error: Error,
    prepared: &Prepared,
    columns: &[usize],
    ctx: &StatementContext,
) -> Error {
    let (rights, table) = (ctx.rights(), &prepared.table);
    if rights.is_restricted(table)
        || rights
            .require_columns(table.object(), Privileges::SELECT, columns)
            .is_err()
    {
        error.fields.detail = None;
    }
    error
}

/// A value as a message has it.
pub fn shown(value: &Datum, sql_type: &SqlType, ctx: &StatementContext) -> String {
    if value.is_null() {
        return "null".into();
    }
    value.to_text(sql_type, &format_context(&ctx.settings))
}

/// `Failing row contains (1, null).`
fn failing_row(prepared: &Prepared, row: &[Datum], ctx: &StatementContext) -> String {
    let values: Vec<String> = prepared
        .live
        .iter()
        .map(|position| {
            let column = &prepared.table.columns[*position];
            let mut text = shown(&row[*position], &column.sql_type, ctx);
            if text.len() > SHOWN_VALUE_BYTES {
                let mut end = SHOWN_VALUE_BYTES;
                while !text.is_char_boundary(end) {
                    end -= 1;
                }
                text.truncate(end);
                text.push_str("...");
            }
            text
        })
        .collect();
    format!("Failing row contains ({}).", values.join(", "))
}

/// A row that a partition does not take.
pub fn wrong_partition(prepared: &Prepared, row: &[Datum], ctx: &StatementContext) -> Error {
    let message = format!(
        "new row for relation \"{}\" violates partition constraint",
        prepared.table.name
    );
    let error =
        Error::new(SqlState::CHECK_VIOLATION, message).detail(failing_row(prepared, row, ctx));
    discreet(
        error
            .schema(prepared.schema_name.clone())
            .table(&prepared.table.name),
        prepared,
        &prepared.live,
        ctx,
    )
}

/// A row of `prepared` with these keys, for which `level` has no partition.
pub fn no_partition(
    prepared: &Prepared,
    level: &Table,
    keys: &[Datum],
    ctx: &StatementContext,
) -> Error {
    let names = crate::pg_catalog::partitions::key_texts(level).join(", ");
    let names = with_types(ctx, &names);
    let values: Vec<String> = keys
        .iter()
        .zip(level.partition_key_types())
        .map(|(value, sql_type)| shown(value, &sql_type, ctx))
        .collect();
    let message = format!("no partition of relation \"{}\" found for row", level.name);
    let error = Error::new(SqlState::CHECK_VIOLATION, message).detail(format!(
        "Partition key of the failing row contains ({names}) = ({}).",
        values.join(", ")
    ));
    discreet(
        error
            .schema(prepared.schema_name.clone())
            .table(&level.name),
        prepared,
        &prepared.live,
        ctx,
    )
}

pub fn not_null(
    prepared: &Prepared,
    position: usize,
    row: &[Datum],
    ctx: &StatementContext,
) -> Error {
    let column = &prepared.table.columns[position].name;
    let error = Error::new(
        SqlState::NOT_NULL_VIOLATION,
        format!(
            "null value in column \"{column}\" of relation \"{}\" violates not-null constraint",
            prepared.table.name
        ),
    );
    let error = at(error, prepared).detail(failing_row(prepared, row, ctx));
    discreet(error, prepared, &prepared.live, ctx).column(column.clone())
}

pub fn check(prepared: &Prepared, name: &str, row: &[Datum], ctx: &StatementContext) -> Error {
    let error = Error::new(
        SqlState::CHECK_VIOLATION,
        format!(
            "new row for relation \"{}\" violates check constraint \"{name}\"",
            prepared.table.name
        ),
    );
    let error = at(error, prepared).detail(failing_row(prepared, row, ctx));
    discreet(error, prepared, &prepared.live, ctx).constraint(name)
}

/// `(a, b)=(1, x)`
fn key_text(names: &[String], values: &[(Datum, SqlType)], ctx: &StatementContext) -> String {
    let values: Vec<String> = values
        .iter()
        .map(|(value, sql_type)| shown(value, sql_type, ctx))
        .collect();
    format!("({})=({})", names.join(", "), values.join(", "))
}

/// `("userId", lower(mail))=(1, x)` for an index; `None` is the primary key.
fn index_key_text(
    table: &Table,
    index: Option<&Index>,
    values: &[Datum],
    ctx: &StatementContext,
) -> String {
    let named = |position: &usize| {
        let column = &table.columns[*position];
        (quote_ident(&column.name), column.sql_type.clone())
    };
    let (names, types): (Vec<String>, Vec<SqlType>) = match index {
        Some(index) => {
            let columns = index.columns.iter().map(|column| match &column.key {
                IndexKey::Column(position) => named(position),
                IndexKey::Expression(_, sql_type) => {
                    (key_name(table, column, ctx), sql_type.clone())
                }
            });
            columns.unzip()
        }
        None => table
            .primary_key
            .iter()
            .flat_map(|key| &key.columns)
            .map(named)
            .unzip(),
    };
    key_text(
        &names,
        &Vec::from_iter(values.iter().cloned().zip(types)),
        ctx,
    )
}

/// A column of an index as a message has it: without its collation.
pub fn key_name(table: &Table, column: &IndexColumn, ctx: &StatementContext) -> String {
    let mut column = column.clone();
    if let IndexKey::Expression(text, _) = &mut column.key
        && let Ok(Expr::Collate { expr, .. }) = syntax::expression(text)
    {
        match *expr {
            Expr::Identifier(name) => return quote_ident(&syntax::folded(&name)),
            Expr::Nested(inner) => *text = inner.to_string(),
            other => *text = other.to_string(),
        }
    }
    with_types(ctx, &deparse::index_key(table, &column, true))
}

/// 23505 for an index; `None` is the primary key.
pub fn unique(
    prepared: &Prepared,
    index: Option<usize>,
    values: &[Datum],
    ctx: &StatementContext,
) -> Error {
    let table = &prepared.table;
    let index = index.map(|at| &table.indexes[at]);
    let name = index_name(table, index);
    let error = Error::new(
        SqlState::UNIQUE_VIOLATION,
        format!("duplicate key value violates unique constraint \"{name}\""),
    );
    let error = at(error, prepared).detail(format!(
        "Key {} already exists.",
        index_key_text(table, index, values, ctx)
    ));
    discreet(error, prepared, &prepared.live, ctx).constraint(name)
}

/// The same for rows that are there when the key is made.
pub fn duplicate(
    table: &Table,
    index: Option<&Index>,
    values: &[Datum],
    ctx: &StatementContext,
) -> Error {
    let (name, key) = (
        index_name(table, index),
        index_key_text(table, index, values, ctx),
    );
    Error::new(
        SqlState::UNIQUE_VIOLATION,
        format!("could not create unique index \"{name}\""),
    )
    .detail(format!("Key {key} is duplicated."))
    .table(&table.name)
    .constraint(name)
}

fn index_name<'t>(table: &'t Table, index: Option<&'t Index>) -> &'t str {
    match (index, &table.primary_key) {
        (Some(index), _) => &index.name,
        (None, Some(key)) => &key.name,
        (None, None) => "",
    }
}

fn columns_of(
    table: &Table,
    positions: &[usize],
    values: &[Datum],
) -> (Vec<String>, Vec<(Datum, SqlType)>) {
    positions
        .iter()
        .zip(values)
        .map(|(position, value)| {
            let column = &table.columns[*position];
            (
                column.name.clone(),
                (value.clone(), column.sql_type.clone()),
            )
        })
        .unzip()
}

/// 23503: a row points nowhere.
pub fn missing_parent(
    child: &Prepared,
    key: &ForeignKey,
    parent_name: &str,
    values: &[Datum],
    ctx: &StatementContext,
) -> Error {
    let (names, values) = columns_of(&child.table, &key.columns, values);
    let error = Error::new(
        SqlState::FOREIGN_KEY_VIOLATION,
        format!(
            "insert or update on table \"{}\" violates foreign key constraint \"{}\"",
            child.table.name, key.name
        ),
    );
    let error = at(error, child).detail(format!(
        "Key {} is not present in table \"{parent_name}\".",
        key_text(&names, &values, ctx)
    ));
    discreet(error, child, &key.columns, ctx).constraint(key.name.clone())
}

/// 23503: MATCH FULL with some NULLs.
pub fn partly_null(child: &Prepared, key: &ForeignKey) -> Error {
    let error = Error::new(
        SqlState::FOREIGN_KEY_VIOLATION,
        format!(
            "insert or update on table \"{}\" violates foreign key constraint \"{}\"",
            child.table.name, key.name
        ),
    );
    at(error, child)
        .detail("MATCH FULL does not allow mixing of null and nonnull key values.")
        .constraint(key.name.clone())
}

/// 23503: other rows point to a row that goes.
pub fn still_referenced(
    parent: &Prepared,
    key: &ForeignKey,
    child: &Table,
    values: &[Datum],
    ctx: &StatementContext,
) -> Error {
    let (names, values) = columns_of(&parent.table, &key.referenced_columns, values);
    let error = Error::new(
        SqlState::FOREIGN_KEY_VIOLATION,
        format!(
            "update or delete on table \"{}\" violates foreign key constraint \"{}\" on table \"{}\"",
            parent.table.name, key.name, child.name
        ),
    )
    .detail(format!(
        "Key {} is still referenced from table \"{}\".",
        key_text(&names, &values, ctx),
        child.name
    ));
    discreet(error, parent, &key.referenced_columns, ctx)
        .schema(parent.schema_name.clone())
        .table(child.name.clone())
        .constraint(key.name.clone())
}

/// 44000 for a row that a view would not show.
pub fn check_option(
    prepared: &Prepared,
    view: &str,
    row: &[Datum],
    ctx: &StatementContext,
) -> Error {
    let error = Error::new(
        SqlState(*b"44000"),
        format!("new row violates check option for view \"{view}\""),
    );
    discreet(
        error.detail(failing_row(prepared, row, ctx)),
        prepared,
        &prepared.live,
        ctx,
    )
}

/// 55006: a routine has changed a table that its statement is writing.
pub fn in_use(table: &Table) -> Error {
    let name = &table.name;
    let message = format!(
        "cannot alter \"{name}\" because it is being used by active queries in this session"
    );
    Error::new(SqlState::OBJECT_IN_USE, message)
}

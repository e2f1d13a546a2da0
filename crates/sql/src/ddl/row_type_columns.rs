//! Columns, attributes and domains whose type is the row type of a table.
//!
//! They have a copy of that type, which the catalog renews, and their values name fields by attribute number. So the table can
//! gain, lose and rename columns as a composite type can its attributes ([`super::composite`]). Such columns nest only a little, and
//! a table that is held gets no new one, which bounds the copies.

use super::DdlContext;
use super::composite::{broken_definition, has_fields_by_position};
use crate::catalog::Catalog;
use crate::catalog::descriptor::{Column, NamedType, ObjectId, Table};
use crate::catalog::row_types::{relations_within, row_type_oid};
use std::sync::Arc;
use types::{Error, Result, SqlState, SqlType};

/// Levels of records in the row of a held table that holds rows itself, and the copies of row types in it. Descriptors have them as nested JSON.
const MAX_HELD_LEVELS: usize = 3;
const MAX_HELD_COPIES: usize = 32;

/// Of a table that is about to be written.
pub(super) fn check(catalog: &Catalog, table: &Table) -> Result<()> {
    for (_, column) in table.live_columns() {
        if column.sql_type.contains(row_type_oid(table.oid)) {
            let message = format!(
                "composite type {} cannot be made a member of itself",
                table.name
            );
            return Err(Error::new(SqlState::INVALID_TABLE_DEFINITION, message));
        }
        check_held(catalog, &column.sql_type)?;
    }
    let Some(before) = catalog
        .table(table.oid)
        .filter(|_| catalog.may_be_column_type(table.oid))
    else {
        return Ok(());
    };
    let kept = || {
        before
            .columns
            .iter()
            .zip(&table.columns)
            .filter(|(_, now)| !now.dropped)
    };
    let mut added = table.columns.iter().skip(before.columns.len());
    let has_value =
        |it: &Column| it.default.is_some() || it.generated.is_some() || it.identity.is_some();
    let changes_values =
        kept().any(|(then, now)| then.sql_type != now.sql_type) || added.any(has_value);
    let moves_fields = before.row_type().numbers() != table.row_type().numbers();
    let oid = row_type_oid(table.oid);
    let mut types = catalog.named_types(table.database);
    let is_held = catalog.columns_of_rows(table).next().is_some()
        || types.any(|it| it.sql_type.contains(oid));
    if is_held && rows_within(table) > rows_within(before) {
        return Err(nested());
    }
    for (holder, position) in catalog.columns_of_rows(table) {
        // The states of a replicated table have its values as texts, in which fields go by position.
        let is_by_position =
            || holder.replicated().is_some() || has_fields_by_position(holder, position, oid);
        if changes_values || moves_fields && is_by_position() {
            let message = format!(
                "cannot alter table \"{}\" because column \"{}.{}\" uses its row type",
                table.name, holder.name, holder.columns[position].name
            );
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
    }
    Ok(())
}

/// After any definition: no other one names, as a field of such a value, a column that a table has lost or renamed.
pub(crate) fn check_fields(d: &DdlContext<'_>) -> Result<()> {
    let before = &d.statement.catalog;
    let changed = d.changed_since(before);
    let is_used =
        |it: &&ObjectId| before.may_be_column_type(**it) || before.is_named_in_texts(**it);
    for oid in changed.iter().filter(is_used) {
        let Some((old, new)) = before.table(*oid).zip(d.catalog.table(*oid)) else {
            continue;
        };
        let mut columns = old.columns.iter().zip(&new.columns);
        let Some((then, now)) = columns.find(|(then, now)| then.name != now.name) else {
            continue;
        };
        let holders = d.catalog.columns_of_rows(new);
        let holders = Vec::from_iter(holders.map(|(holder, at)| (Arc::clone(holder), at)));
        let Some(what) = broken_definition(d, before, row_type_oid(*oid), &holders)? else {
            continue;
        };
        let table = &old.name;
        return Err(if now.dropped && !d.cascades {
            let column = format!("column {} of table {table}", then.name);
            let message = format!("cannot drop {column} because other objects depend on it");
            Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                .detail(format!("{what} depends on {column}"))
        } else {
            let message =
                format!("cannot alter table \"{table}\" because {what} uses its row type");
            Error::new(SqlState::FEATURE_NOT_SUPPORTED, message)
        });
    }
    Ok(())
}

/// Of the type of a column, an attribute or a domain.
fn check_held(catalog: &Catalog, sql_type: &SqlType) -> Result<()> {
    for held in relations_within(sql_type) {
        if crate::pg_catalog::virtual_tables().by_oid(held).is_some() {
            return Err(Error::unsupported(
                "a column of a system catalog's row type",
            ));
        }
        if catalog.view(held).is_some() {
            return Err(Error::unsupported("a column of a view's row type"));
        }
        if catalog.table(held).is_some_and(|it| nests_too_much(it)) {
            return Err(Error::unsupported(
                "a column of the row type of a table with so many rows of other tables within it",
            ));
        }
    }
    Ok(())
}

/// Of a composite type that is to have this attribute, or a domain that is to be over it: no table that is held itself comes to hold rows by it.
pub(super) fn check_attribute(catalog: &Catalog, of: &NamedType, sql_type: &SqlType) -> Result<()> {
    check_held(catalog, sql_type)?;
    let held = relations_within(sql_type);
    let is_held = |it: &Table| held.contains(&it.oid) || catalog.may_be_column_type(it.oid);
    let mut tables = catalog.tables(of.database);
    match !held.is_empty()
        && tables.any(|it| is_held(it) && it.types().any(|own| own.contains(of.oid)))
    {
        true => Err(nested()),
        false => Ok(()),
    }
}

fn rows_within(table: &Table) -> usize {
    table
        .live_columns()
        .map(|(_, it)| relations_within(&it.sql_type).len())
        .sum()
}

fn nests_too_much(table: &Table) -> bool {
    let copies = rows_within(table);
    copies > MAX_HELD_COPIES
        || copies > 0 && levels(&SqlType::Composite(table.row_type())) > MAX_HELD_LEVELS
}

fn levels(sql_type: &SqlType) -> usize {
    match sql_type.without_array() {
        SqlType::Composite(row) => 1 + row.field_types().map(levels).max().unwrap_or(0),
        _ => 0,
    }
}

fn nested() -> Error {
    Error::unsupported("a new column of a row type in a table whose own row type is in use")
}

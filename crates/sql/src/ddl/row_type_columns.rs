//! Columns, attributes and domains whose type is the row type of a table or view.
//!
//! They have a copy of that type, which the catalog renews, and their values name fields by attribute number. So the table can
//! gain, lose and rename columns as a composite type can its attributes ([`super::composite`]). Such columns nest only a little, and
//! a table that is held gets no new one, which bounds the copies. A view that is held has none.

use super::DdlContext;
use super::composite::{broken_definition, has_fields_by_position};
use crate::catalog::Catalog;
use crate::catalog::descriptor::{Column, NamedType, ObjectId, Table, View};
use crate::catalog::row_types::{holds_rows, relations_within, row_type_oid};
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
    if is_held(catalog, table.database, table.oid) && rows_within(table) > rows_within(before) {
        return Err(nested());
    }
    let what = format!("table \"{}\"", table.name);
    let holders = catalog.columns_of_rows(table.database, table.oid);
    check_holders(holders, table.oid, &what, |is_by_position| {
        changes_values || moves_fields && is_by_position
    })
}

/// Of a view that is about to be written. Its columns keep their types, and more may come behind them.
pub(super) fn check_view(catalog: &Catalog, view: &View) -> Result<()> {
    let before = catalog.view(view.oid);
    let has_grown = before.is_some_and(|it| it.columns.len() < view.columns.len());
    if !has_grown || !is_held(catalog, view.database, view.oid) {
        return Ok(());
    }
    if has_rows(view) {
        return Err(Error::unsupported(
            "a new column of a row type in a view whose own row type is in use",
        ));
    }
    let what = format!("view \"{}\"", view.name);
    let holders = catalog.columns_of_rows(view.database, view.oid);
    check_holders(holders, view.oid, &what, |is_by_position| is_by_position)
}

/// Whether a column of a table, or another type, has the relation's row type.
fn is_held(catalog: &Catalog, database: ObjectId, relation: ObjectId) -> bool {
    let mut types = catalog.named_types(database);
    catalog.may_be_column_type(relation)
        && (catalog.columns_of_rows(database, relation).next().is_some()
            || types.any(|it| it.sql_type.contains(row_type_oid(relation))))
}

/// `breaks`: whether the change breaks a column, given whether that knows fields by their position.
fn check_holders<'a>(
    holders: impl Iterator<Item = (&'a Arc<Table>, usize)>,
    relation: ObjectId,
    what: &str,
    breaks: impl Fn(bool) -> bool,
) -> Result<()> {
    for (holder, position) in holders {
        // The states of a replicated table have its values as texts, in which fields go by position.
        let is_by_position = holder.replicated().is_some()
            || has_fields_by_position(holder, position, row_type_oid(relation));
        if breaks(is_by_position) {
            let message = format!(
                "cannot alter {what} because column \"{}.{}\" uses its row type",
                holder.name, holder.columns[position].name
            );
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
    }
    Ok(())
}

/// After any definition: no other one names, as a field of such a value, a column that a relation has lost or renamed.
pub(crate) fn check_fields(d: &DdlContext<'_>) -> Result<()> {
    let before = &d.statement.catalog;
    let changed = d.changed_since(before);
    let is_used =
        |it: &&ObjectId| before.may_be_column_type(**it) || before.is_named_in_texts(**it);
    for oid in changed.iter().filter(is_used) {
        let Some(lost) = lost_name(before, d.catalog, *oid) else {
            continue;
        };
        let holders = d.catalog.columns_of_rows(d.database, *oid);
        let holders = Vec::from_iter(holders.map(|(holder, at)| (Arc::clone(holder), at)));
        let Some(what) = broken_definition(d, before, row_type_oid(*oid), &holders)? else {
            continue;
        };
        let LostName { kind, relation, .. } = lost;
        return Err(if lost.is_dropped && !d.cascades {
            let column = format!("column {} of {kind} {relation}", lost.column);
            let message = format!("cannot drop {column} because other objects depend on it");
            Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                .detail(format!("{what} depends on {column}"))
        } else {
            let message =
                format!("cannot alter {kind} \"{relation}\" because {what} uses its row type");
            Error::new(SqlState::FEATURE_NOT_SUPPORTED, message)
        });
    }
    Ok(())
}

/// The former name of a column.
struct LostName<'a> {
    kind: &'static str,
    relation: &'a str,
    column: &'a str,
    is_dropped: bool,
}

fn lost_name<'a>(before: &'a Catalog, now: &Catalog, relation: ObjectId) -> Option<LostName<'a>> {
    if let Some(old) = before.table(relation) {
        let mut columns = old.columns.iter().zip(&now.table(relation)?.columns);
        let (then, now) = columns.find(|(then, now)| then.name != now.name)?;
        return Some(LostName {
            kind: "table",
            relation: &old.name,
            column: &then.name,
            is_dropped: now.dropped,
        });
    }
    let old = before.view(relation)?;
    let mut columns = old.columns.iter().zip(&now.view(relation)?.columns);
    let (then, _) = columns.find(|(then, now)| then.0 != now.0)?;
    Some(LostName {
        kind: "view",
        relation: &old.name,
        column: &then.0,
        is_dropped: false,
    })
}

/// Of the type of a column, an attribute or a domain.
fn check_held(catalog: &Catalog, sql_type: &SqlType) -> Result<()> {
    for held in relations_within(sql_type) {
        if crate::pg_catalog::virtual_tables().by_oid(held).is_some() {
            return Err(Error::unsupported(
                "a column of a system catalog's row type",
            ));
        }
        if catalog.view(held).is_some_and(|it| has_rows(it)) {
            return Err(Error::unsupported(
                "a column of the row type of a view that has rows of other relations",
            ));
        }
        if catalog.table(held).is_some_and(|it| nests_too_much(it)) {
            return Err(Error::unsupported(
                "a column of the row type of a table with so many rows of other tables within it",
            ));
        }
    }
    Ok(())
}

/// Of a composite type that is to have this attribute, or a domain that is to be over it: no relation that is held itself comes to hold rows by it.
pub(super) fn check_attribute(catalog: &Catalog, of: &NamedType, sql_type: &SqlType) -> Result<()> {
    check_held(catalog, sql_type)?;
    let held = relations_within(sql_type);
    let is_held = |oid| held.contains(&oid) || catalog.may_be_column_type(oid);
    let has_it = |own: &SqlType| own.contains(of.oid);
    let (mut tables, mut views) = (catalog.tables(of.database), catalog.views(of.database));
    match !held.is_empty()
        && (tables.any(|it| is_held(it.oid) && it.types().any(has_it))
            || views.any(|it| is_held(it.oid) && it.columns.iter().any(|own| has_it(&own.1))))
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

fn has_rows(view: &View) -> bool {
    view.columns.iter().any(|(_, it)| holds_rows(it))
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

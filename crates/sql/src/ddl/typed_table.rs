//! Typed tables: `CREATE TABLE … OF` a composite type.
//!
//! Such a table is an ordinary one whose columns only ALTER TYPE … CASCADE may add, drop, rename or give another type. It goes with
//! its type.

use super::alter_table::{apply_all, current};
use super::partition::inherited_column;
use super::{DdlContext, like, named_type};
use crate::access::Privileges;
use crate::catalog::descriptor::{NamedType, Table};
use sqlparser::ast::{self, AlterColumnOperation, AlterTableOperation as Operation, ObjectName};
use std::sync::Arc;
use syntax::{AttributeChange, TableChange};
use types::{Error, Result, SqlState};

/// Gives a new table the columns of a type.
pub(super) fn begin(d: &DdlContext<'_>, table: &mut Table, name: &ObjectName) -> Result<()> {
    let named = composite_type(d, name)?;
    for attribute in named.attributes.iter().filter(|it| !it.dropped) {
        super::create_table::push_column(table, inherited_column(attribute))?;
    }
    table.of_type = Some(named.oid);
    Ok(())
}

/// ALTER TABLE … OF, or without a name NOT OF.
pub(super) fn set_type(
    d: &DdlContext<'_>,
    table: &mut Table,
    name: Option<&ObjectName>,
) -> Result<()> {
    let Some(name) = name else {
        return match table.of_type.take() {
            Some(_) => Ok(()),
            None => Err(wrong(format!("\"{}\" is not a typed table", table.name))),
        };
    };
    let named = composite_type(d, name)?;
    if table.partition.is_some() || !table.inheritance.parents.is_empty() {
        return Err(wrong("typed tables cannot inherit"));
    }
    if let Some(message) = difference(table, &named) {
        return Err(Error::new(SqlState::DATATYPE_MISMATCH, message));
    }
    table.of_type = Some(named.oid);
    Ok(())
}

/// 42809 for what only its type can do to a typed table.
pub(super) fn check_change(table: &Table, change: &TableChange) -> Result<()> {
    let what = match change {
        _ if table.of_type.is_none() => return Ok(()),
        TableChange::Known(Operation::AddColumn { .. }) => "add column to",
        TableChange::Known(Operation::DropColumn { .. }) => "drop column from",
        TableChange::Known(Operation::RenameColumn { .. }) => "rename column of",
        TableChange::Known(Operation::AlterColumn {
            op: AlterColumnOperation::SetDataType { .. },
            ..
        }) => "alter column type of",
        TableChange::Inherit(_) => "change inheritance of",
        _ => return Ok(()),
    };
    Err(wrong(format!("cannot {what} typed table")))
}

/// Makes the change of an attribute in the tables of its type. 2BP01 if there are any, unless it says CASCADE.
pub(super) async fn follow(
    d: &mut DdlContext<'_>,
    named: &NamedType,
    change: &AttributeChange,
    cascade: bool,
) -> Result<()> {
    let typed = d
        .catalog
        .tables(d.database)
        .filter(|it| it.of_type == Some(named.oid));
    for oid in Vec::from_iter(typed.map(|it| it.oid)) {
        if !cascade {
            let name = &named.name;
            let message =
                format!("cannot alter type \"{name}\" because it is the type of a typed table");
            let error = Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message);
            return Err(error.hint("Use ALTER ... CASCADE to alter the typed tables too."));
        }
        let mut table = Table::clone(&*d.lock_table(d.owned(oid)?).await?);
        // It is an ordinary table for the time of the change.
        let of_type = table.of_type.take();
        if of_type != Some(named.oid) {
            continue;
        }
        d.put_table(table)?;
        d.jobs = None;
        apply_all(d, oid, &of_columns(change)?, false).await?;
        let table = Table::clone(&*current(d, oid)?);
        d.put_table(Table { of_type, ..table })?;
    }
    Ok(())
}

/// The same change as an action of ALTER TABLE.
fn of_columns(change: &AttributeChange) -> Result<Vec<TableChange>> {
    let action = match change {
        AttributeChange::Add(column) => format!("ADD COLUMN {column}"),
        AttributeChange::Drop { name, .. } => format!("DROP COLUMN IF EXISTS {name} CASCADE"),
        AttributeChange::Rename { old, new } => format!("RENAME COLUMN {old} TO {new}"),
        AttributeChange::SetType(column) => {
            let collation = String::from_iter(column.options.iter().map(ToString::to_string));
            format!(
                "ALTER COLUMN {} TYPE {} {collation}",
                column.name, column.data_type
            )
        }
    };
    let ast::Statement::AlterTable(alter) = like::parsed(&format!("ALTER TABLE x {action}"))?
    else {
        return Err(Error::internal("ALTER TABLE has become another statement"));
    };
    Ok(alter
        .operations
        .into_iter()
        .map(TableChange::Known)
        .collect())
}

fn composite_type(d: &DdlContext<'_>, name: &ObjectName) -> Result<Arc<NamedType>> {
    let other = || wrong(format!("type {name} is not a composite type"));
    let named = named_type::require(d, name).map_err(|error| {
        if error.state == SqlState::WRONG_OBJECT_TYPE {
            wrong(format!("type {name} is the row type of another table"))
        } else if super::built_in::is_type(d, name) {
            other()
        } else {
            error
        }
    })?;
    named.class_oid().ok_or_else(other)?;
    d.rights().require(named.object(), Privileges::USAGE)?;
    Ok(named)
}

/// Where the columns of a table first differ from the attributes of a type.
fn difference(table: &Table, named: &NamedType) -> Option<String> {
    let mut columns = table.shown_columns().map(|(_, it)| it);
    for wanted in named.attributes.iter().filter(|it| !it.dropped) {
        let name = &wanted.name;
        return Some(match columns.next() {
            None => format!("table is missing column \"{name}\""),
            Some(own) if own.name != *name => format!(
                "table has column \"{}\" where type requires \"{name}\"",
                own.name
            ),
            Some(own) if (&own.sql_type, own.domain) != (&wanted.sql_type, wanted.domain) => {
                format!(
                    "table \"{}\" has different type for column \"{name}\"",
                    table.name
                )
            }
            Some(_) => continue,
        });
    }
    columns
        .next()
        .map(|it| format!("table has extra column \"{}\"", it.name))
}

fn wrong(message: impl Into<String>) -> Error {
    Error::new(SqlState::WRONG_OBJECT_TYPE, message)
}

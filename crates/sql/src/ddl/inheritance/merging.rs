//! CREATE TABLE … INHERITS: the parents' columns come first, and those of one name are one column.

use super::{is_same_check, is_same_type, lock_parent, mismatch};
use crate::catalog::descriptor::*;
use crate::catalog::inheritance::Part;
use crate::ddl::DdlContext;
use crate::ddl::create_table::push_column;
use sqlparser::ast;
use std::sync::Arc;
use types::{Error, Result, SqlState};

/// Locks the parents of a new table, and gives it their columns, with no more than names and types so far.
pub(in crate::ddl) async fn begin(
    d: &mut DdlContext<'_>,
    table: &mut Table,
    create: &ast::CreateTable,
) -> Result<Vec<Arc<Table>>> {
    let mut parents = Vec::new();
    for name in create.inherits.iter().flatten() {
        let parent = lock_parent(d, table, name).await?;
        for (_, column) in parent.live_columns() {
            let name = &column.name;
            if let Some(known) = table.column(name) {
                d.notice(format!(
                    "merging multiple inherited definitions of column \"{name}\""
                ));
                must_match("inherited column", known, column)?;
                continue;
            }
            let bare = Column {
                domain: column.domain,
                written: column.written,
                ..Column::new(name, column.sql_type.clone())
            };
            let position = push_column(table, bare)?;
            table.inheritance.given.insert(Part::Column(position));
        }
        table.inheritance.parents.push(parent.oid);
        parents.push(parent);
    }
    Ok(parents)
}

/// The position of an inherited column that the table now defines too.
pub(in crate::ddl) fn redefine(
    d: &mut DdlContext<'_>,
    table: &mut Table,
    name: &str,
) -> Option<usize> {
    let position = table.column_position(name)?;
    table.inheritance.given.take(&Part::Column(position))?;
    d.notice(format!(
        "merging column \"{name}\" with inherited definition"
    ));
    Some(position)
}

/// Once the table's own columns are defined: gives it the rest of what its parents hand down.
pub(in crate::ddl) async fn merge(
    d: &mut DdlContext<'_>,
    table: &mut Table,
    parents: &[Arc<Table>],
) -> Result<()> {
    for (position, column) in table.columns.iter_mut().enumerate() {
        let inherited = Vec::from_iter(parents.iter().filter_map(|it| it.column(&column.name)));
        merge_column(column, &inherited)?;
        if !column.not_null && inherited.iter().any(|it| it.not_null) {
            column.not_null = true;
            table.inheritance.given.insert(Part::NotNull(position));
        }
    }
    for check in Vec::from_iter(parents.iter().flat_map(|it| it.inheritable_checks())) {
        if let Some(at) = table.checks.iter().position(|it| it.name == check.name) {
            if is_same_check(table, &table.checks[at], check) {
                table.checks[at].not_enforced &= check.not_enforced;
                table.checks[at].not_valid &= check.not_enforced;
                continue;
            }
            let message = format!(
                "check constraint name \"{}\" appears multiple times but with different expressions",
                check.name
            );
            return Err(Error::new(SqlState::DUPLICATE_OBJECT, message));
        }
        let oid = d.ids.object_id().await?;
        table.checks.push(Check {
            oid,
            not_valid: check.not_enforced,
            ..check.clone()
        });
        table.inheritance.given.insert(Part::Check { oid });
    }
    Ok(())
}

/// The place of an inherited check that the table now defines too.
pub(in crate::ddl) fn redefine_check(
    d: &mut DdlContext<'_>,
    table: &mut Table,
    new: &Check,
    no_inherit: bool,
) -> Result<Option<usize>> {
    let Some(at) = table.checks.iter().position(|it| it.name == new.name) else {
        return Ok(None);
    };
    let part = Part::Check {
        oid: table.checks[at].oid,
    };
    if !table.inheritance.given.contains(&part) || !is_same_check(table, &table.checks[at], new) {
        return Ok(None);
    }
    if no_inherit || new.not_enforced && !table.checks[at].not_enforced {
        let kind = if no_inherit {
            "inherited"
        } else {
            "NOT ENFORCED"
        };
        let message = format!(
            "constraint \"{}\" conflicts with {kind} constraint on relation \"{}\"",
            new.name, table.name
        );
        return Err(Error::new(SqlState::INVALID_OBJECT_DEFINITION, message));
    }
    d.notice(format!(
        "merging constraint \"{}\" with inherited definition",
        new.name
    ));
    table.inheritance.given.remove(&part);
    table.checks[at].not_valid &= new.not_valid;
    table.checks[at].not_enforced &= new.not_enforced;
    Ok(Some(at))
}

/// A column takes the default or the generation expression of its parents' columns, unless it has one of its own.
fn merge_column(column: &mut Column, inherited: &[&Column]) -> Result<()> {
    let Some(first) = inherited.first() else {
        return Ok(());
    };
    must_match("column", first, column)?;
    let name = column.name.clone();
    let invalid = |message: String| Err(Error::new(SqlState::INVALID_COLUMN_DEFINITION, message));
    let is_generated = first.generated.is_some();
    if inherited
        .iter()
        .any(|it| it.generated.is_some() != is_generated)
    {
        return Err(mismatch(format!(
            "inherited column \"{name}\" has a generation conflict"
        )));
    }
    if column.default.is_some() || column.identity.is_some() {
        let own = if column.default.is_some() {
            "default"
        } else {
            "identity"
        };
        return match is_generated {
            true => invalid(format!(
                "column \"{name}\" inherits from generated column but specifies {own}"
            )),
            false => Ok(()),
        };
    }
    if column.generated.is_some() {
        return match is_generated {
            true => Ok(()),
            false => invalid(format!(
                "child column \"{name}\" specifies generation expression"
            )),
        };
    }
    let mut values = inherited
        .iter()
        .filter_map(|it| it.default.as_ref().or(it.generated.as_ref()));
    let value = values.next();
    if values.any(|other| Some(other) != value) {
        let what = if is_generated {
            "generation expressions"
        } else {
            "default values"
        };
        return invalid(format!("column \"{name}\" inherits conflicting {what}"));
    }
    match is_generated {
        true => (column.generated, column.is_virtual) = (value.cloned(), first.is_virtual),
        false => column.default = value.cloned(),
    }
    Ok(())
}

fn must_match(what: &str, known: &Column, other: &Column) -> Result<()> {
    if is_same_type(known, other) {
        return Ok(());
    }
    let (a, b) = (&known.sql_type, &other.sql_type);
    if a != b && a.uncollated() == b.uncollated() {
        let message = format!("{what} \"{}\" has a collation conflict", known.name);
        return Err(Error::new(SqlState(*b"42P21"), message));
    }
    let error = mismatch(format!("{what} \"{}\" has a type conflict", known.name));
    Err(error.detail(format!("{} versus {}", a.name(), b.name())))
}

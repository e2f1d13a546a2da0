//! Definitions of tables that inherit ([`crate::catalog::inheritance`]).
//!
//! - `merging` gives a new table the columns, defaults and checks of its parents.
//! - `recursion` repeats a change of a parent in the tables below it.
//!
//! What only a parent may do to its child is refused as for partitions. All of it is done by the statement's transaction, which
//! locks the tables and keeps their writers out.

mod merging;
mod recursion;

pub(super) use merging::{begin, merge, redefine, redefine_check};
pub(super) use recursion::alter;

use super::alter_table::current;
use super::names::object_name;
use super::{DdlContext, partition};
use crate::catalog::descriptor::*;
use crate::pg_catalog::expression_text;
use sqlparser::ast::ObjectName;
use std::sync::Arc;
use types::{Error, Result, SqlState};

/// ALTER TABLE … INHERIT. What the table has stays its own.
pub(super) async fn inherit(
    d: &mut DdlContext<'_>,
    table: &Arc<Table>,
    name: &ObjectName,
) -> Result<()> {
    refuse_partitions(table)?;
    let parent = lock_parent(d, table, name).await?;
    let below = partition::lock_tree(d, table.oid).await?;
    if below.iter().any(|it| it.oid == parent.oid) {
        let detail = format!(
            "\"{}\" is already a child of \"{}\".",
            parent.name, table.name
        );
        let error = Error::new(
            SqlState::DUPLICATE_TABLE,
            "circular inheritance not allowed",
        );
        return Err(error.detail(detail));
    }
    partition::must_have_columns(&parent, table)?;
    for wanted in parent.inheritable_checks() {
        for own in table.checks.iter().filter(|it| it.name == wanted.name) {
            if !is_same_check(table, own, wanted) {
                return Err(mismatch(format!(
                    "child table \"{}\" has different definition for check constraint \"{}\"",
                    table.name, own.name
                )));
            }
            must_serve(table, own, wanted)?;
        }
    }
    let mut changed = Table::clone(table);
    changed.inheritance.parents.push(parent.oid);
    d.put_table(changed)?;
    add_child(d, parent.oid, table.oid)
}

/// ALTER TABLE … NO INHERIT. What the table had of this parent alone becomes its own.
pub(super) async fn disinherit(
    d: &mut DdlContext<'_>,
    table: &Arc<Table>,
    name: &ObjectName,
) -> Result<()> {
    refuse_partitions(table)?;
    let (schema, name) = object_name(d, name)?;
    let parent = d.require(schema.as_deref(), &name)?.oid();
    if !table.inheritance.parents.contains(&parent) {
        let message = format!(
            "relation \"{name}\" is not a parent of relation \"{}\"",
            table.name
        );
        return Err(Error::new(SqlState::UNDEFINED_TABLE, message));
    }
    remove_child(d, parent, table.oid).await?;
    let mut changed = Table::clone(table);
    changed.inheritance.parents.retain(|it| *it != parent);
    keep_orphans(d, &mut changed);
    d.put_table(changed).map(drop)
}

/// Puts a table into the list of a parent that is locked.
pub(super) fn add_child(d: &mut DdlContext<'_>, parent: ObjectId, child: ObjectId) -> Result<()> {
    let mut parent = Table::clone(&*current(d, parent)?);
    let children = &mut parent.inheritance.children;
    children.insert(children.partition_point(|it| *it < child), child);
    d.put_table(parent).map(drop)
}

/// Takes a table out of a parent's list.
pub(super) async fn remove_child(
    d: &mut DdlContext<'_>,
    parent: ObjectId,
    child: ObjectId,
) -> Result<()> {
    let mut parent = Table::clone(&*d.lock_table(parent).await?);
    parent.inheritance.children.retain(|it| *it != child);
    d.put_table(parent).map(drop)
}

/// What must hold of a descriptor that is about to be written.
pub(super) fn check(table: &Table) -> Result<()> {
    if table.partitioning.is_some() && table.inheritable_checks().count() < table.checks.len() {
        let message = format!(
            "cannot add NO INHERIT constraint to partitioned table \"{}\"",
            table.name
        );
        return Err(Error::new(SqlState::INVALID_TABLE_DEFINITION, message));
    }
    if table.inheritance.has_relatives() && table.is_by_row() {
        return Err(Error::unsupported(
            "inheritance among tables that are regional by row",
        ));
    }
    let mut of_rows = table.triggers.iter().filter(|it| it.for_each_row);
    if !table.inheritance.parents.is_empty()
        && of_rows.any(|it| it.old_table.is_some() || it.new_table.is_some())
    {
        return Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "ROW triggers with transition tables are not supported on inheritance children",
        ));
    }
    Ok(())
}

/// Makes the parts a table's own that no parent hands down any more.
fn keep_orphans(d: &DdlContext<'_>, table: &mut Table) {
    let mut given = std::mem::take(&mut table.inheritance.given);
    given.retain(|part| d.catalog.origin(table, *part).0 > 0);
    table.inheritance.given = given;
}

/// Locks a table that another is to inherit from.
async fn lock_parent(
    d: &mut DdlContext<'_>,
    child: &Table,
    name: &ObjectName,
) -> Result<Arc<Table>> {
    let found = partition::owned_table(d, name)?;
    let parent = d.lock_named_table(&found).await?;
    let name = &parent.name;
    let [is_temporary, for_temporary] =
        [&*parent, child].map(|it| d.catalog.is_temporary_schema(it.schema));
    let kind = if parent.partitioning.is_some() {
        "partitioned table"
    } else if parent.partition.is_some() {
        "partition"
    } else if is_temporary && !for_temporary {
        "temporary relation"
    } else if for_temporary && !is_temporary {
        return Err(Error::unsupported(
            "a temporary table that inherits from a permanent one",
        ));
    } else if child.inheritance.parents.contains(&parent.oid) {
        let message = format!("relation \"{name}\" would be inherited from more than once");
        return Err(Error::new(SqlState::DUPLICATE_TABLE, message));
    } else if parent.indexes.iter().any(|it| it.becomes_primary) {
        // Its columns become NOT NULL with the job's last step, which knows of no children.
        let message = format!("table \"{name}\" is getting a primary key");
        let hint = "Try again when ALTER TABLE has ended.";
        return Err(Error::new(SqlState::OBJECT_IN_USE, message).hint(hint));
    } else {
        return Ok(parent);
    };
    let message = format!("cannot inherit from {kind} \"{name}\"");
    Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message))
}

fn refuse_partitions(table: &Table) -> Result<()> {
    let kind = match (&table.partition, &table.partitioning) {
        (None, None) => return Ok(()),
        (Some(_), _) => "a partition",
        _ => "partitioned table",
    };
    let message = format!("cannot change inheritance of {kind}");
    Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message))
}

/// Of two checks over the columns of `table`.
fn is_same_check(table: &Table, a: &Check, b: &Check) -> bool {
    let shown = |it: &Check| expression_text::shown(&it.expression, Some(table));
    a.expression == b.expression || shown(a) == shown(b)
}

/// 42P17 unless a child's own check holds wherever the same one of its parent must.
pub(super) fn must_serve(child: &Table, own: &Check, wanted: &Check) -> Result<()> {
    let kind = if child.inheritance.withheld.contains(&own.oid) {
        "non-inherited"
    } else if own.not_enforced && !wanted.not_enforced {
        "NOT ENFORCED"
    } else if own.not_valid && !wanted.not_valid {
        "NOT VALID"
    } else {
        return Ok(());
    };
    let message = format!(
        "constraint \"{}\" conflicts with {kind} constraint on child table \"{}\"",
        own.name, child.name
    );
    Err(Error::new(SqlState::INVALID_OBJECT_DEFINITION, message))
}

fn is_same_type(a: &Column, b: &Column) -> bool {
    (&a.sql_type, a.domain) == (&b.sql_type, b.domain)
}

fn mismatch(message: String) -> Error {
    Error::new(SqlState::DATATYPE_MISMATCH, message)
}

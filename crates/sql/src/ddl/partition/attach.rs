//! ATTACH PARTITION and DETACH PARTITION.

use super::{bounds, copies, invalid, job, lock_tree, owned_table, parts, stray_rows};
use crate::catalog::descriptor::*;
use crate::catalog::partitions::Partition;
use crate::ddl::alter_table::current;
use crate::ddl::{DdlContext, validation};
use sqlparser::ast::ObjectName;
use std::sync::Arc;
use syntax::PartitionBound;
use types::{Error, Result, SqlState};

/// ALTER TABLE … ATTACH PARTITION.
pub(in crate::ddl) async fn attach_named(
    d: &mut DdlContext<'_>,
    parent: &Arc<Table>,
    name: &ObjectName,
    bound: &PartitionBound,
) -> Result<()> {
    let table = owned_table(d, name)?;
    let table = d.lock_named_table(&table).await?;
    if table.partition.is_some() {
        return Err(Error::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("\"{}\" is already a partition", table.name),
        ));
    }
    if table.of_type.is_some() {
        return Err(Error::new(
            SqlState::WRONG_OBJECT_TYPE,
            "cannot attach a typed table as partition",
        ));
    }
    if table.inheritance.has_relatives() {
        let kind = if table.inheritance.parents.is_empty() {
            "parent"
        } else {
            "child"
        };
        return Err(Error::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("cannot attach inheritance {kind} as partition"),
        ));
    }
    if lock_tree(d, table.oid)
        .await?
        .iter()
        .any(|it| it.oid == parent.oid)
    {
        return Err(Error::new(
            SqlState::DUPLICATE_TABLE,
            "circular inheritance not allowed",
        ));
    }
    super::must_live_alike(d, "attach", parent, &table)?;
    if parent.partitioning.is_some() {
        must_fit(parent, &table)?;
    }
    attach(d, parent.oid, table.oid, bound).await
}

/// Makes a locked table with the right columns a partition of another.
pub(super) async fn attach(
    d: &mut DdlContext<'_>,
    parent: ObjectId,
    oid: ObjectId,
    bound: &PartitionBound,
) -> Result<()> {
    let (mut parent, mut table) = (
        Table::clone(&*current(d, parent)?),
        Table::clone(&*current(d, oid)?),
    );
    let Some(mut partitioning) = parent.partitioning.clone() else {
        return Err(not_partitioned(&parent));
    };
    // Rows are checked against the bounds of all levels above.
    let mut above = parent.partition.clone();
    while let Some(level) = above {
        above = d.hold_table(level.parent).await?.partition.clone();
    }
    let bound = bounds::read(d, &parent, &partitioning, &table.name, bound).await?;
    let default = partitioning.default_partition();
    partitioning.partitions.push((bound, oid));
    partitioning.partitions.sort();
    parent.partitioning = Some(partitioning);
    table.partition = Some(Partition {
        parent: parent.oid,
        inherited: Default::default(),
        adopted: Default::default(),
    });
    d.put_table(table)?;
    let parent = d.put_table(parent)?;
    stray_rows::refuse_in_attached(d, oid).await?;
    if let Some(default) = default {
        stray_rows::refuse_in_default(d, &parent, default, oid).await?;
    }
    copies::inherit(d, &parent, oid, &parts::all(&parent)).await
}

/// ALTER TABLE … DETACH PARTITION. The table keeps its indexes and constraints, and loses the parent's triggers.
pub(in crate::ddl) async fn detach(
    d: &mut DdlContext<'_>,
    parent: &Arc<Table>,
    name: &ObjectName,
) -> Result<()> {
    if parent.partitioning.is_none() {
        return Err(not_partitioned(parent));
    }
    let (schema, name) = crate::ddl::names::object_name(d, name)?;
    let oid = d.require(schema.as_deref(), &name)?.oid();
    if !parent.partitions().any(|it| it == oid) {
        return Err(Error::new(
            SqlState::UNDEFINED_TABLE,
            format!(
                "relation \"{name}\" is not a partition of relation \"{}\"",
                parent.name
            ),
        ));
    }
    let table = lock_tree(d, oid).await?.swap_remove(0);
    job::leave(d, &table).await?;
    let mut changed = Table::clone(&*current(d, oid)?);
    changed
        .triggers
        .retain(|it| table.original_of(it.oid).is_none());
    changed.partition = None;
    d.put_table(changed)?;
    forget(d, parent.oid, oid).await?;
    let holders: Vec<ObjectId> = d.catalog.with_ancestors(parent).map(|it| it.oid).collect();
    let referencing = holders
        .iter()
        .flat_map(|oid| d.catalog.referencing_tables(*oid));
    for other in referencing.map(|it| it.oid).collect::<Vec<_>>() {
        let other = d.lock_table(other).await?;
        for key in other
            .foreign_keys
            .iter()
            .filter(|key| !key.not_enforced && holders.contains(&key.referenced_table))
        {
            validation::check_rows(d, &other, key.oid)
                .await
                .map_err(|mut error| {
                    if error.state == SqlState::FOREIGN_KEY_VIOLATION {
                        error.message = format!(
                            "removing partition \"{name}\" violates foreign key constraint \"{}\"",
                            key.name
                        );
                    }
                    error
                })?;
        }
    }
    Ok(())
}

/// Takes a partition out of its parent's list.
pub(in crate::ddl) async fn forget(
    d: &mut DdlContext<'_>,
    parent: ObjectId,
    partition: ObjectId,
) -> Result<()> {
    let mut parent = Table::clone(&*d.lock_table(parent).await?);
    if let Some(partitioning) = &mut parent.partitioning {
        partitioning.partitions.retain(|(_, oid)| *oid != partition);
    }
    d.put_table(parent).map(drop)
}

fn not_partitioned(table: &Table) -> Error {
    invalid(format!("table \"{}\" is not partitioned", table.name))
}

/// 42804 unless a table has the columns and checks of its future parent.
fn must_fit(parent: &Table, table: &Table) -> Result<()> {
    if let Some((_, extra)) = table
        .live_columns()
        .find(|(_, it)| parent.column_position(&it.name).is_none())
    {
        let message = format!(
            "table \"{}\" contains column \"{}\" not found in parent \"{}\"",
            table.name, extra.name, parent.name
        );
        return Err(Error::new(SqlState::DATATYPE_MISMATCH, message));
    }
    must_have_columns(parent, table)
}

/// The same for a table that may have more.
pub(in crate::ddl) fn must_have_columns(parent: &Table, table: &Table) -> Result<()> {
    let mismatch = |message: String| Err(Error::new(SqlState::DATATYPE_MISMATCH, message));
    for (_, wanted) in parent.live_columns() {
        let name = &wanted.name;
        let Some(own) = table.column_position(name).map(|at| &table.columns[at]) else {
            return mismatch(format!("child table is missing column \"{name}\""));
        };
        if (&own.sql_type, own.domain) != (&wanted.sql_type, wanted.domain) {
            return mismatch(format!(
                "child table \"{}\" has different type for column \"{name}\"",
                table.name
            ));
        }
        if wanted.not_null && !own.not_null {
            return mismatch(format!(
                "column \"{name}\" in child table must be marked NOT NULL"
            ));
        }
        if wanted.generated.is_some() != own.generated.is_some() {
            let not = if own.generated.is_some() { "not " } else { "" };
            return mismatch(format!(
                "column \"{name}\" in child table must {not}be a generated column"
            ));
        }
    }
    match parent
        .inheritable_checks()
        .find(|it| table.checks.iter().all(|own| own.name != it.name))
    {
        Some(check) => mismatch(format!(
            "child table is missing constraint \"{}\"",
            check.name
        )),
        None => Ok(()),
    }
}

//! Changes of columns, which a partitioned table and its partitions undergo together.

use super::{job, key_columns, lock_tree, parts};
use crate::catalog::descriptor::*;
use crate::catalog::inheritance::Part;
use crate::ddl::alter_constraint::validate_constraint;
use crate::ddl::alter_table::current;
use crate::ddl::names::ident;
use crate::ddl::{DdlContext, add_column, inheritance, table_change};
use sqlparser::ast::{AlterColumnOperation as OfColumn, AlterTableOperation as Operation};
use std::sync::Arc;
use syntax::{ColumnChange, TableChange};
use types::{Error, Result, SqlState};

/// One action of ALTER TABLE on a locked table of any kind. `only`: the statement said ONLY.
pub(in crate::ddl) async fn alter(
    d: &mut DdlContext<'_>,
    table: &Arc<Table>,
    change: &TableChange,
    only: bool,
) -> Result<()> {
    refuse_in_child(d, table, change)?;
    if table.is_inherited() {
        return Box::pin(inheritance::alter(d, table, change, only)).await;
    }
    if table.partitioning.is_none() {
        return table_change::apply(d, table, change).await;
    }
    // These lock the partitions that they concern, and leave the others to their writers.
    if matches!(change, TableChange::Attach(..) | TableChange::Detach { .. }) {
        return table_change::apply(d, table, change).await;
    }
    if let TableChange::Known(Operation::ValidateConstraint { name }) = change {
        let name = ident(name);
        let is_open_check = (table.checks.iter()).any(|it| it.not_valid && it.name == name);
        if only && is_open_check && table.partitions().next().is_some() {
            let message = "constraint must be validated on child tables too";
            return Err(Error::new(SqlState::INVALID_TABLE_DEFINITION, message));
        }
        let open = parts::of(table).find(|it| it.is_not_valid() && it.name() == name);
        if let Some(open) = open.filter(|it| it.is_unfinished())
            && job::is_for_job(d, table).await?
        {
            return job::validate(d, table, open.oid()).await;
        }
        d.jobs = None;
        return validate(d, table, &name).await;
    }
    let tree = lock_tree(d, table.oid).await?;
    tree.iter()
        .try_for_each(|member| refuse_in_key(member, change))?;
    let (must_recurse, may_recurse) = match change {
        TableChange::Known(Operation::AlterColumn {
            op: OfColumn::SetDefault { .. } | OfColumn::DropDefault,
            ..
        }) => (false, true),
        TableChange::Known(Operation::AlterColumn {
            op: OfColumn::SetNotNull,
            ..
        }) => (false, true),
        TableChange::Known(Operation::AlterColumn {
            op: OfColumn::AddGenerated { .. },
            ..
        }) => (false, false),
        TableChange::Known(
            Operation::AddColumn { .. }
            | Operation::DropColumn { .. }
            | Operation::RenameColumn { .. }
            | Operation::AlterColumn { .. },
        )
        | TableChange::Column(
            _,
            ColumnChange::SetExpression(_) | ColumnChange::DropExpression { .. },
        ) => (true, true),
        _ => (false, false),
    };
    if only && must_recurse && tree.len() > 1 {
        return Err(
            refusal("the column must be changed in child tables too".into())
                .hint("Do not specify the ONLY keyword."),
        );
    }
    if matches!(change, TableChange::Known(Operation::DropColumn { .. })) {
        // The partitions' defaults may take values from the parent's sequence.
        for member in tree.iter().rev() {
            let member = current(d, member.oid)?;
            table_change::apply(d, &member, change).await?;
        }
        return Ok(());
    }
    table_change::apply(d, table, change).await?;
    let changed = current(d, table.oid)?;
    // No partition may have NULL where its parent forbids it.
    let forbids_null = matches!(
        change,
        TableChange::Known(Operation::AlterColumn {
            op: OfColumn::SetNotNull,
            ..
        })
    );
    for member in &tree[1..] {
        let member = current(d, member.oid)?;
        match change {
            TableChange::Known(Operation::AddColumn { .. }) => {
                if let Some(added) = changed.columns.get(table.columns.len()) {
                    add(d, &member, added).await?;
                }
            }
            _ if only && !forbids_null => {}
            _ if may_recurse || switches_own_trigger(&member, change) => {
                table_change::apply(d, &member, change).await?
            }
            _ => {}
        }
    }
    Ok(())
}

/// VALIDATE CONSTRAINT of a table, and of the copies below it that are not valid yet. Their writers go on.
async fn validate(d: &mut DdlContext<'_>, table: &Arc<Table>, name: &str) -> Result<()> {
    validate_constraint(d, table, name).await?;
    let Some(original) = parts::of(table).find(|it| it.is_not_valid() && it.name() == name) else {
        return Ok(());
    };
    for oid in table.partitions() {
        let partition = d.lock_beside_writers(oid).await?;
        let copy = (partition.copy_of(original.oid())).and_then(|it| parts::find(&partition, it));
        if let Some(copy) = copy.filter(|it| it.is_not_valid()) {
            Box::pin(validate(d, &partition, copy.name())).await?;
        }
    }
    Ok(())
}

/// A child's copy of a column. Sequences stay the parent's.
pub(in crate::ddl) fn inherited_column(column: &Column) -> Column {
    Column {
        identity: None,
        owned_sequence: None,
        missing: None,
        comment: None,
        ..column.clone()
    }
}

/// Gives a child a copy of a column that its parent has got.
pub(in crate::ddl) async fn add(
    d: &mut DdlContext<'_>,
    partition: &Arc<Table>,
    column: &Column,
) -> Result<()> {
    let mut changed = Table::clone(partition);
    let filling = Column {
        owned_sequence: column.owned_sequence,
        ..inherited_column(column)
    };
    let position = crate::ddl::create_table::push_column(&mut changed, filling)?;
    let mut filled =
        Table::clone(&*add_column::fill_column(d, partition, changed, position).await?);
    filled.columns[position].owned_sequence = None;
    d.put_table(filled)?;
    crate::ddl::domain::check_column(d, partition.oid, position).await
}

/// Whether it enables or disables a trigger of which the partition has a copy.
fn switches_own_trigger(partition: &Table, change: &TableChange) -> bool {
    let TableChange::Known(
        Operation::DisableTrigger { name }
        | Operation::EnableTrigger { name }
        | Operation::EnableAlwaysTrigger { name }
        | Operation::EnableReplicaTrigger { name },
    ) = change
    else {
        return false;
    };
    let mut copies = partition
        .triggers
        .iter()
        .filter(|it| partition.original_of(it.oid).is_some());
    name.quote_style.is_none() && matches!(ident(name).as_str(), "all" | "user")
        || copies.any(|it| it.name == ident(name))
}

fn refusal(message: String) -> Error {
    Error::new(SqlState::INVALID_TABLE_DEFINITION, message)
}

pub(super) fn in_key(verb: &str, table: &Table, position: usize) -> Error {
    refusal(format!(
        "cannot {verb} column \"{}\" because it is part of the partition key of relation \"{}\"",
        table.columns[position].name, table.name
    ))
}

fn refuse_in_key(table: &Table, change: &TableChange) -> Result<()> {
    let (verb, names) = match change {
        TableChange::Known(Operation::DropColumn { column_names, .. }) => {
            ("drop", &column_names[..])
        }
        TableChange::Known(Operation::AlterColumn {
            column_name,
            op: OfColumn::SetDataType { .. },
        }) => ("alter", std::slice::from_ref(column_name)),
        _ => return Ok(()),
    };
    let keys = key_columns(table)?;
    let mut positions = names
        .iter()
        .filter_map(|name| table.column_position(&ident(name)));
    positions
        .find(|at| keys.contains(at))
        .map_or(Ok(()), |at| Err(in_key(verb, table, at)))
}

/// What only its parent can do to a partition, or to a table that inherits.
fn refuse_in_child(d: &DdlContext<'_>, table: &Table, change: &TableChange) -> Result<()> {
    let above = d.catalog.bound_of(table).map(|(parent, _)| parent);
    if above.is_none() && table.inheritance.parents.is_empty() {
        return Ok(());
    }
    let is_inherited = |part: Part| {
        let mut parents = above.into_iter().chain(d.catalog.parents(table));
        parents.any(|it| it.hands_down(table, part))
    };
    let has_check = |name: &str| {
        let mut named = table.checks.iter().filter(|it| it.name == name);
        named.any(|it| is_inherited(Part::Check { oid: it.oid }))
    };
    let (verb, name) = match change {
        TableChange::Known(Operation::AddColumn { .. }) if above.is_some() => {
            return Err(Error::new(
                SqlState::WRONG_OBJECT_TYPE,
                "cannot add column to a partition",
            ));
        }
        TableChange::Known(Operation::DropColumn { column_names, .. }) => {
            ("drop", ident(&column_names[0]))
        }
        TableChange::Known(Operation::RenameColumn {
            old_column_name, ..
        }) => ("rename", ident(old_column_name)),
        TableChange::Known(Operation::AlterColumn {
            column_name,
            op: OfColumn::SetDataType { .. },
        }) => ("alter", ident(column_name)),
        TableChange::Column(name, ColumnChange::DropExpression { .. }) => {
            ("drop generation expression from", ident(name))
        }
        TableChange::Known(Operation::AlterColumn {
            column_name,
            op: OfColumn::DropNotNull,
        }) => {
            let name = ident(column_name);
            return match table.column_position(&name) {
                Some(at) if table.columns[at].not_null && is_inherited(Part::NotNull(at)) => {
                    Err(refusal(format!(
                        "column \"{name}\" is marked NOT NULL in parent table"
                    )))
                }
                _ => Ok(()),
            };
        }
        TableChange::Known(Operation::RenameConstraint { old_name, .. })
            if has_check(&ident(old_name)) =>
        {
            return Err(refusal(format!(
                "cannot rename inherited constraint \"{}\"",
                ident(old_name)
            )));
        }
        TableChange::Known(Operation::DropConstraint { name, .. }) if has_check(&ident(name)) => {
            return Err(refusal(format!(
                "cannot drop inherited constraint \"{}\" of relation \"{}\"",
                ident(name),
                table.name
            )));
        }
        _ => return Ok(()),
    };
    match table.column_position(&name) {
        Some(at) if is_inherited(Part::Column(at)) => Err(refusal(format!(
            "cannot {verb} inherited column \"{name}\""
        ))),
        _ => Ok(()),
    }
}

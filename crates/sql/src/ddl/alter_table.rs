//! ALTER TABLE.
//!
//! The actions of one statement are applied one after the other to the table's descriptor, in PostgreSQL's order ([`Pass`]); work on
//! rows (building, checking, rewriting) follows each action at once. Only changes of types are made together ([`super::retype`]).

use super::add_column::add_column;
use super::alter_column;
use super::alter_constraint::{
    constraint_of_index, drop_constraint, rename_constraint, validate_constraint,
};
use super::constraints::{self, Added, Pending};
use super::context::{DdlContext, wrong_kind};
use super::create_table::table_options;
use super::drop_column::drop_column;
use super::names::{ident, no_column, object_name, simple_name};
use super::rename::{rename_column, rename_view_column};
use super::retype::{NewType, change_types};
use super::routine::body_columns::refuse_new_types;
use super::table_change;
use super::{index, locality, namespace, online, rewrite, rows, sharding, validation};
use crate::catalog::Relation;
use crate::catalog::descriptor::*;
use crate::catalog::routines::Enabled;
use crate::catalog::sharding::Sharding;
use sqlparser::ast::{
    self, AlterTableOperation, CreateTableOptions, DropBehavior, RenameTableNameKind,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use syntax::{ColumnChange, TableChange};
use types::{Error, Result};

pub(super) async fn alter_table(
    d: &mut DdlContext<'_>,
    alter: &ast::AlterTable,
) -> Result<&'static str> {
    let changes: Vec<_> = alter
        .operations
        .iter()
        .cloned()
        .map(TableChange::Known)
        .collect();
    alter_relation(d, &alter.name, alter.if_exists, &changes).await
}

/// ALTER TABLE, VIEW, MATERIALIZED VIEW or INDEX.
pub(super) async fn alter_relation(
    d: &mut DdlContext<'_>,
    name: &ast::ObjectName,
    if_exists: bool,
    changes: &[TableChange],
) -> Result<&'static str> {
    let only = syntax::is_only(name);
    let (schema, name) = object_name(d, name)?;
    let relation = match d.resolve(schema.as_deref(), &name) {
        Some(relation) => relation,
        None if if_exists => {
            d.notice(format!("relation \"{name}\" does not exist, skipping"));
            return Ok("ALTER TABLE");
        }
        None => d.require(schema.as_deref(), &name)?,
    };
    match relation {
        Relation::Table(table) => {
            d.must_own(table.owner, table.kind(), &name)?;
            super::context::still_named(&table, d.lock_for(table.oid, changes).await)?;
            if !leaves_work(changes) {
                d.jobs = None;
            }
            apply_all(d, table.oid, changes, only).await?;
            Ok("ALTER TABLE")
        }
        other => alter_other(d, &other, &name, changes).await,
    }
}

pub(super) async fn apply_all(
    d: &mut DdlContext<'_>,
    oid: ObjectId,
    changes: &[TableChange],
    only: bool,
) -> Result<()> {
    let new_types = Vec::from_iter(changes.iter().filter_map(NewType::of));
    let before = match new_types.is_empty() {
        true => Vec::new(),
        false => super::partition::lock_tree(d, oid).await?,
    };
    let mut retyped = Vec::new();
    let mut passes: BTreeMap<Pass, Vec<&TableChange>> = BTreeMap::new();
    for change in changes {
        if let TableChange::Known(AlterTableOperation::AlterColumn {
            column_name,
            op: ast::AlterColumnOperation::SetDataType { .. },
        }) = change
        {
            retyped.push(ident(column_name));
        }
        passes.entry(Pass::of(change)).or_default().push(change);
    }
    let mut old_catalog = (!retyped.is_empty()).then(|| Arc::clone(d.catalog));
    for (pass, changes) in passes {
        if let Some(old) = old_catalog.take_if(|_| pass == Pass::Retype) {
            Box::pin(refuse_new_types(d, &old, &before[0], &retyped)).await?;
        }
        for change in changes {
            let table = d.lock_for(oid, std::slice::from_ref(change)).await?;
            super::materialized::check_change(&table, change)?;
            super::foreign::table::check_change(&table, change)?;
            super::typed_table::check_change(&table, change)?;
            let meant = super::not_null::dropped_by(&table, change);
            let change = meant.as_ref().unwrap_or(change);
            super::partition::alter(d, &table, change, only).await?;
        }
        if pass == Pass::Retype {
            Box::pin(change_types(d, &before, &new_types)).await?;
        }
    }
    Ok(())
}

/// When an action takes place, wherever it stands in its statement.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Pass {
    Drop,
    Retype,
    AddColumn,
    SetExpression,
    SetNotNull,
    AddKey,
    AddConstraintOrDefault,
    Other,
}

impl Pass {
    fn of(change: &TableChange) -> Pass {
        use AlterTableOperation as Table;
        use ast::{AlterColumnOperation as Column, TableConstraint as Constraint};
        match change {
            TableChange::Known(operation) => match operation {
                Table::DropColumn { .. } | Table::DropConstraint { .. } => Pass::Drop,
                Table::AddColumn { .. } => Pass::AddColumn,
                Table::AlterColumn { op, .. } => match op {
                    Column::DropDefault | Column::DropNotNull => Pass::Drop,
                    Column::SetDataType { .. } => Pass::Retype,
                    Column::SetNotNull => Pass::SetNotNull,
                    _ => Pass::AddConstraintOrDefault,
                },
                Table::AddConstraint { constraint, .. } => match constraint {
                    Constraint::Check(_) | Constraint::ForeignKey(_) => {
                        Pass::AddConstraintOrDefault
                    }
                    _ => Pass::AddKey,
                },
                _ => Pass::Other,
            },
            TableChange::Column(_, change) => match change {
                ColumnChange::DropIdentity { .. } | ColumnChange::DropExpression { .. } => {
                    Pass::Drop
                }
                ColumnChange::SetExpression(_) => Pass::SetExpression,
                ColumnChange::AddIdentity { .. } => Pass::AddConstraintOrDefault,
                ColumnChange::SetIdentity { .. }
                | ColumnChange::NameNotNull(_)
                | ColumnChange::ForeignOptions(_)
                | ColumnChange::Tuning => Pass::Other,
            },
            _ => Pass::Other,
        }
    }
}

/// Whether a job may do what is left of a statement. Of several actions none may stay if another fails.
fn leaves_work(changes: &[TableChange]) -> bool {
    matches!(
        changes,
        [TableChange::Known(
            AlterTableOperation::AddConstraint { .. }
                | AlterTableOperation::ValidateConstraint { .. }
                | AlterTableOperation::SetOptionsParens { .. }
        )]
    )
}

/// ALTER TABLE also renames and gives away relations of other kinds.
async fn alter_other(
    d: &mut DdlContext<'_>,
    relation: &Relation,
    name: &str,
    changes: &[TableChange],
) -> Result<&'static str> {
    match relation {
        Relation::Index(table, _) => d.must_own(table.owner, "index", name)?,
        other => {
            d.owned(other.oid())?;
        }
    }
    for change in changes {
        if table_change::set_options(d, relation, change).await? {
            continue;
        }
        if let (Relation::Index(table, index), TableChange::AttachIndex(copy)) = (relation, change)
        {
            super::partition::attach_index(d, table.oid, *index, copy).await?;
            continue;
        }
        let TableChange::Known(operation) = change else {
            return Err(wrong_kind(name, "a table"));
        };
        match (relation, operation) {
            (
                Relation::View(view),
                AlterTableOperation::RenameColumn {
                    old_column_name,
                    new_column_name,
                },
            ) => {
                rename_view_column(
                    d,
                    view.oid,
                    &ident(old_column_name),
                    &ident(new_column_name),
                )
                .await?;
            }
            (Relation::View(view), AlterTableOperation::RenameTable { table_name }) => {
                let new = new_name(table_name)?;
                let mut changed = (*d.lock_view(view.oid).await?).clone();
                d.must_own(changed.owner, "view", name)?;
                d.rename_relation(changed.schema, &changed.name, &new, changed.oid)
                    .await?;

                changed.name = new;
                changed.version += 1;
                d.put(Descriptor::View(changed))?;
            }
            (Relation::View(view), AlterTableOperation::OwnerTo { new_owner }) => {
                let mut changed = (*d.lock_view(view.oid).await?).clone();
                d.must_own(changed.owner, "view", name)?;
                changed.owner = namespace::role_of(d, new_owner)?;
                d.put(Descriptor::View(changed))?;
            }
            (Relation::Sequence(sequence), AlterTableOperation::RenameTable { table_name }) => {
                let new = new_name(table_name)?;
                let mut changed = (*d.lock_sequence(sequence.oid).await?).clone();
                d.must_own(changed.owner, "sequence", name)?;
                d.rename_relation(changed.schema, &changed.name, &new, changed.oid)
                    .await?;
                changed.name = new;
                changed.version += 1;
                d.put(Descriptor::Sequence(changed))?;
            }
            (Relation::Sequence(sequence), AlterTableOperation::OwnerTo { new_owner }) => {
                let mut changed = (*d.lock_sequence(sequence.oid).await?).clone();
                d.must_own(changed.owner, "sequence", name)?;
                changed.owner = namespace::role_of(d, new_owner)?;
                d.put(Descriptor::Sequence(changed))?;
            }
            (Relation::Index(table, oid), AlterTableOperation::RenameTable { table_name }) => {
                let new = new_name(table_name)?;
                index::rename_index(d, table.oid, *oid, &new).await?;
            }
            (Relation::View(view), AlterTableOperation::AlterColumn { column_name, op }) => {
                let value = match op {
                    ast::AlterColumnOperation::SetDefault { value } => Some(value),
                    ast::AlterColumnOperation::DropDefault => None,
                    _ => return Err(wrong_kind(name, "a table")),
                };
                super::view::set_default(d, view.oid, &ident(column_name), value).await?;
            }
            // An index goes with its table.
            (Relation::Index(..), AlterTableOperation::OwnerTo { .. }) => {}
            _ => return Err(wrong_kind(name, "a table")),
        }
    }
    Ok("ALTER TABLE")
}

fn new_name(name: &RenameTableNameKind) -> Result<String> {
    let (RenameTableNameKind::As(name) | RenameTableNameKind::To(name)) = name;
    simple_name(name)
}

pub(super) async fn apply(
    d: &mut DdlContext<'_>,
    oid: ObjectId,
    operation: &AlterTableOperation,
) -> Result<()> {
    let table = current(d, oid)?;
    match operation {
        AlterTableOperation::AddColumn {
            if_not_exists,
            column_def,
            ..
        } => add_column(d, &table, column_def, *if_not_exists).await,
        AlterTableOperation::DropColumn {
            column_names,
            if_exists,
            drop_behavior,
            ..
        } => {
            let cascade = *drop_behavior == Some(DropBehavior::Cascade);
            for name in column_names {
                drop_column(d, oid, &ident(name), *if_exists, cascade).await?;
            }
            Ok(())
        }
        AlterTableOperation::RenameColumn {
            old_column_name,
            new_column_name,
        } => rename_column(d, &table, &ident(old_column_name), ident(new_column_name)).await,
        AlterTableOperation::RenameTable { table_name } => {
            let new = new_name(table_name)?;
            d.rename_relation(table.schema, &table.name, &new, oid)
                .await?;

            let mut changed = (*table).clone();
            changed.name = new;
            d.put_table(changed)?;
            Ok(())
        }
        AlterTableOperation::RenameConstraint { old_name, new_name } => {
            rename_constraint(d, &table, &ident(old_name), ident(new_name)).await
        }
        AlterTableOperation::AlterColumn { column_name, op } => {
            let name = ident(column_name);
            let position = table
                .column_position(&name)
                .ok_or_else(|| no_column(&table.name, &name))?;
            alter_column::alter_column(d, &table, position, op).await
        }
        AlterTableOperation::AddConstraint {
            constraint: ast::TableConstraint::PrimaryKeyUsingIndex(using),
            ..
        } => constraint_of_index(d, &table, using, true).await,
        AlterTableOperation::AddConstraint {
            constraint: ast::TableConstraint::UniqueUsingIndex(using),
            ..
        } => constraint_of_index(d, &table, using, false).await,
        AlterTableOperation::AddConstraint {
            constraint,
            not_valid,
        } => {
            let mut changed = (*table).clone();
            let mut pending = Pending::default();
            let added =
                constraints::add(d, &mut changed, constraint, *not_valid, &mut pending).await?;
            settle(d, &table, changed, vec![added]).await
        }
        AlterTableOperation::ValidateConstraint { name } => {
            validate_constraint(d, &table, &ident(name)).await
        }
        AlterTableOperation::DropConstraint {
            if_exists,
            name,
            drop_behavior,
        } => {
            let cascade = *drop_behavior == Some(DropBehavior::Cascade);
            drop_constraint(d, &table, &ident(name), *if_exists, cascade).await
        }
        AlterTableOperation::OwnerTo { new_owner } => {
            d.change_owner(oid, namespace::role_of(d, new_owner)?).await
        }
        AlterTableOperation::EnableRowLevelSecurity
        | AlterTableOperation::DisableRowLevelSecurity => {
            let mut changed = (*table).clone();
            changed.row_security.enabled =
                *operation == AlterTableOperation::EnableRowLevelSecurity;
            d.put_table(changed).map(|_| ())
        }
        AlterTableOperation::ForceRowLevelSecurity
        | AlterTableOperation::NoForceRowLevelSecurity => {
            let mut changed = (*table).clone();
            changed.row_security.forced = *operation == AlterTableOperation::ForceRowLevelSecurity;
            d.put_table(changed).map(|_| ())
        }
        AlterTableOperation::SetOptionsParens { options } => {
            let mut options = table_options(&CreateTableOptions::With(options.clone()))?;
            if let Some(request) = locality::Request::take(&mut options)? {
                Box::pin(locality::change(d, &table, &request)).await?;
            }
            let mut changed = (*current(d, oid)?).clone();
            let spread = sharding::change(&mut changed, &options)?;
            let table = d.put_table(changed)?;
            match spread {
                Some(spread) if spread != table.sharding => spread_rows(d, &table, spread).await,
                _ => Ok(()),
            }
        }
        AlterTableOperation::ReplicaIdentity { identity } => {
            super::publication::set_identity(d, &table, identity)
        }
        AlterTableOperation::EnableRule { name } => {
            super::rule::switch(d, &table, name, Enabled::Origin)
        }
        AlterTableOperation::EnableReplicaRule { name } => {
            super::rule::switch(d, &table, name, Enabled::Replica)
        }
        AlterTableOperation::EnableAlwaysRule { name } => {
            super::rule::switch(d, &table, name, Enabled::Always)
        }
        AlterTableOperation::DisableRule { name } => {
            super::rule::switch(d, &table, name, Enabled::Never)
        }
        AlterTableOperation::DisableTrigger { name } => {
            super::trigger::switch(d, &table, name, Enabled::Never)
        }
        AlterTableOperation::EnableTrigger { name } => {
            super::trigger::switch(d, &table, name, Enabled::Origin)
        }
        AlterTableOperation::EnableAlwaysTrigger { name } => {
            super::trigger::switch(d, &table, name, Enabled::Always)
        }
        AlterTableOperation::EnableReplicaTrigger { name } => {
            super::trigger::switch(d, &table, name, Enabled::Replica)
        }
        other => {
            let text = other.to_string();
            let words: Vec<&str> = text.split_whitespace().take(3).collect();
            Err(Error::unsupported(format!(
                "ALTER TABLE {}",
                words.join(" ")
            )))
        }
    }
}

/// Puts the rows of a table in other buckets.
async fn spread_rows(d: &mut DdlContext<'_>, table: &Arc<Table>, spread: Sharding) -> Result<()> {
    let mut changed = (**table).clone();
    changed.sharding = spread;
    sharding::check(&changed)?;
    if online::is_for_job(d, table).await? {
        return online::spread(d, table, changed.sharding).await;
    }
    changed.data_id = d.data_id_for(&changed).await?;
    for column in &mut changed.columns {
        column.missing = None;
    }
    let changed = d.put_table(changed)?;
    rewrite::rewrite(d, table, &changed, &BTreeMap::new()).await
}

pub(super) fn current(d: &DdlContext<'_>, oid: ObjectId) -> Result<Arc<Table>> {
    d.catalog
        .table(oid)
        .cloned()
        .ok_or_else(|| Error::internal("a locked table is not in the working copy"))
}

/// Writes the changed table, then does what its new constraints ask of the rows.
pub(super) async fn settle(
    d: &mut DdlContext<'_>,
    old: &Arc<Table>,
    mut changed: Table,
    added: Vec<Added>,
) -> Result<()> {
    let rekey = added.contains(&Added::PrimaryKey);
    let spreads = rekey && sharding::after_new_key(&mut changed)?;
    let empty = match rekey {
        // Shards of its own need another data id.
        true if spreads => false,
        true => rows::has_stayed_empty(d, old).await?,
        false => rows::is_empty(d, old).await?,
    };
    // A job that failed would leave its columns NOT NULL.
    let searched_key = changed
        .searched_key()
        .filter(|_| old.searched_key().is_none());
    let not_null = searched_key.and_then(constraints::index_positions);
    if let ([one], None) = (&added[..], &not_null)
        && !spreads
        && online::is_for_job(d, old).await?
    {
        return online::add_constraint(d, old, changed, one).await;
    }
    if rekey && !empty {
        changed.data_id = d.data_id_for(&changed).await?;
        for column in &mut changed.columns {
            column.missing = None;
        }
    }
    let new = d.put_table(changed)?;
    if empty {
        return Ok(());
    }
    if rekey {
        rewrite::rewrite(d, old, &new, &BTreeMap::new()).await?;
    }
    if let Some(columns) = not_null {
        rows::check_not_null(d, &new, &columns).await?;
    }
    for what in added {
        match what {
            Added::PrimaryKey => {}
            // A rewrite has built all indexes.
            Added::Index(_) if rekey => {}
            Added::Index(at) => rows::build_index(d, &new, at).await?,
            Added::Check(at) if !new.checks[at].not_valid => {
                validation::check_rows(d, &new, new.checks[at].oid).await?;
            }
            Added::ForeignKey(at) if !new.foreign_keys[at].not_valid => {
                validation::check_rows(d, &new, new.foreign_keys[at].oid).await?;
            }
            Added::Check(_) | Added::ForeignKey(_) => {}
        }
    }
    Ok(())
}

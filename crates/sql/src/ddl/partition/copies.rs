//! Keeping the partitions' copies of indexes, constraints and triggers in step with their parent.

use super::parts::{self, Inheritable};
use super::{invalid, job, lock_tree};
use crate::catalog::descriptor::*;
use crate::catalog::routines::Trigger;
use crate::catalog::store::NameKind;
use crate::catalog::{Catalog, Relation};
use crate::ddl::alter_table::{current, settle};
use crate::ddl::constraints::{self, Added, Pending};
use crate::ddl::context::wrong_kind;
use crate::ddl::names::{choose_constraint_name, choose_relation_name, join_columns, object_name};
use crate::ddl::{DdlContext, alter_constraint, drop, index, treats_rows_alike};
use sqlparser::ast::ObjectName;
use std::sync::Arc;
use types::{Error, Result, SqlState};

/// To be called after a definition, with the catalog from before it. `only`: it said ONLY, so that new indexes stay without
/// copies until those are attached.
pub(in crate::ddl) async fn follow(
    d: &mut DdlContext<'_>,
    before: &Catalog,
    only: bool,
) -> Result<()> {
    let changed: Vec<(ObjectId, Arc<Table>)> = (d.changed_since(before).into_iter())
        .filter_map(|oid| d.catalog.table(oid).zip(before.table(oid)))
        .filter(|(now, _)| now.partitioning.is_some() || now.partition.is_some())
        .map(|(now, old)| (now.oid, Arc::clone(old)))
        .collect();
    for (oid, old) in &changed {
        let (table, known) = (current(d, *oid)?, parts::all(old));
        refuse_loss(d.catalog, old, &table)?;
        // The copy of an index has its own name, options and comment.
        let is_same = parts::all(&table) == known
            && (&table.checks, &table.foreign_keys, &table.triggers)
                == (&old.checks, &old.foreign_keys, &old.triggers);
        // VALIDATE CONSTRAINT has seen to the copies itself.
        if is_same || treats_rows_alike(old, &table) {
            continue;
        }
        let mut wanted = Vec::new();
        for part in parts::of(&table).filter(|it| !known.contains(&it.oid())) {
            match part {
                _ if !only => wanted.push(part.oid()),
                Inheritable::PrimaryKey(key) => must_be_not_null(d, &table, &key.columns).await?,
                Inheritable::Index(_) => {}
                _ if table.partitions().next().is_none() => {}
                _ => return Err(must_recurse()),
            }
        }
        if table.partitioning.is_some() {
            // No rows are read before all writers are out: the statement may have to give way to one.
            lock_tree(d, *oid).await?;
        }
        if let ([part], Some(_)) = (&wanted[..], &table.partitioning) {
            job::add(d, old, *part).await?;
        }
        let (table, jobs) = (current(d, *oid)?, d.jobs.take());
        for partition in table.partitions() {
            inherit(d, &table, partition, &wanted).await?;
        }
        d.jobs = jobs;
    }
    Ok(())
}

/// Brings the copies that a partition has up to date, and gives it those of the `wanted` parts; so too for all below it.
pub(super) async fn inherit(
    d: &mut DdlContext<'_>,
    parent: &Table,
    oid: ObjectId,
    wanted: &[ObjectId],
) -> Result<()> {
    d.jobs = None;
    let table = d.lock_table(oid).await?;
    let links = table.partition.iter().flat_map(|it| &it.inherited);
    for (own, original) in links {
        match parts::find(parent, *original) {
            Some(original) => renew(d, parent, original, oid, *own).await?,
            None => remove(d, oid, *own).await?,
        }
    }
    let mut added = Vec::new();
    for part in parts::of(parent)
        .filter(|it| wanted.contains(&it.oid()) && table.copy_of(it.oid()).is_none())
    {
        let table = current(d, oid)?;
        let fitting = parts::of(&table).find(|own| {
            table.original_of(own.oid()).is_none() && part.is_served_by(parent, *own, &table)
        });
        let own = match fitting {
            Some(own) => own.oid(),
            None => copy(d, parent, part, &table).await?,
        };
        let adopted = fitting.is_some() && part.is_unfinished();
        link(d, oid, own, Some((part.oid(), adopted)))?;
        renew(d, parent, part, oid, own).await?;
        added.push(own);
    }
    let table = current(d, oid)?;
    for partition in table.partitions() {
        Box::pin(inherit(d, &table, partition, &added)).await?;
    }
    Ok(())
}

/// ALTER INDEX … ATTACH PARTITION.
pub(in crate::ddl) async fn attach_index(
    d: &mut DdlContext<'_>,
    parent: ObjectId,
    index: ObjectId,
    name: &ObjectName,
) -> Result<()> {
    let (schema, name) = object_name(d, name)?;
    let Relation::Index(table, own) = d.require(schema.as_deref(), &name)? else {
        return Err(wrong_kind(&name, "an index"));
    };
    let (parent, table) = (d.lock_table(parent).await?, d.lock_table(table.oid).await?);
    let (Some(original), Some(copy)) = (parts::find(&parent, index), parts::find(&table, own))
    else {
        return Err(crate::ddl::context::gone(own));
    };
    let message = format!(
        "cannot attach index \"{name}\" as a partition of index \"{}\"",
        original.name()
    );
    let detail = match (table.copy_of(index), table.original_of(own)) {
        (Some(known), _) if known == own => return Ok(()),
        _ if !parent.partitions().any(|it| it == table.oid) => format!(
            "Index \"{name}\" is not an index on any partition of table \"{}\".",
            parent.name
        ),
        (Some(_), _) => format!(
            "Another index is already attached for partition \"{}\".",
            table.name
        ),
        (_, Some(_)) => format!("Index \"{name}\" is already attached to another index."),
        _ if original.is_served_by(&parent, copy, &table) => {
            return link(d, table.oid, own, Some((index, false)));
        }
        _ => return Err(invalid(message).detail("The index definitions do not match.")),
    };
    Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).detail(detail))
}

fn must_recurse() -> Error {
    Error::new(
        SqlState::INVALID_TABLE_DEFINITION,
        "constraint must be added to child tables too",
    )
}

async fn must_be_not_null(d: &mut DdlContext<'_>, parent: &Table, columns: &[usize]) -> Result<()> {
    for member in lock_tree(d, parent.oid).await? {
        if member
            .positions_of(parent, columns)
            .iter()
            .any(|at| !member.columns[*at].not_null)
        {
            return Err(must_recurse());
        }
    }
    Ok(())
}

/// An error if a partition has lost a copy of something that its parent still has.
fn refuse_loss(catalog: &Catalog, old: &Table, table: &Table) -> Result<()> {
    let Some((parent, _)) = catalog.bound_of(table) else {
        return Ok(());
    };
    for lost in parts::of(old).filter(|it| parts::find(table, it.oid()).is_none()) {
        let Some(original) = table
            .original_of(lost.oid())
            .and_then(|it| parts::find(parent, it))
        else {
            continue;
        };
        let (own, wanted) = (lost.name(), original.name());
        let required = |message| Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message);
        return Err(match lost {
            Inheritable::Index(it) if it.constraint_oid.is_none() => required(format!(
                "cannot drop index {own} because index {wanted} requires it"
            )),
            Inheritable::Trigger(_) => required(format!(
                "cannot drop trigger {own} on table {} because trigger {wanted} on table {} requires it",
                table.name, parent.name
            )),
            _ => Error::new(
                SqlState::INVALID_TABLE_DEFINITION,
                format!(
                    "cannot drop inherited constraint \"{own}\" of relation \"{}\"",
                    table.name
                ),
            ),
        });
    }
    Ok(())
}

/// `original`: with whether the table has adopted it (`Partition::adopted`).
pub(super) fn link(
    d: &mut DdlContext<'_>,
    table: ObjectId,
    own: ObjectId,
    original: Option<(ObjectId, bool)>,
) -> Result<()> {
    let mut changed = Table::clone(&*current(d, table)?);
    if let Some(partition) = &mut changed.partition {
        partition.inherited.remove(&own);
        partition.adopted.remove(&own);
        if let Some((original, adopted)) = original {
            partition.inherited.insert(own, original);
            partition.adopted.extend(adopted.then_some(own));
        }
    }
    d.put_table(changed).map(std::mem::drop)
}

pub(super) async fn remove(d: &mut DdlContext<'_>, oid: ObjectId, own: ObjectId) -> Result<()> {
    let (table, cascade) = (current(d, oid)?, d.cascades);
    match parts::find(&table, own) {
        None => {}
        Some(Inheritable::Index(_)) => drop::drop_secondary_index(d, oid, own, cascade).await?,
        Some(Inheritable::Trigger(_)) => crate::ddl::trigger::remove(d, oid, own).await?,
        Some(other) => {
            alter_constraint::drop_constraint(d, &table, other.name(), false, cascade).await?
        }
    }
    link(d, oid, own, None)
}

/// Takes over what can be altered in a constraint or a trigger.
async fn renew(
    d: &mut DdlContext<'_>,
    parent: &Table,
    original: Inheritable<'_>,
    oid: ObjectId,
    own: ObjectId,
) -> Result<()> {
    let table = current(d, oid)?;
    let (mut changed, mut unchecked) = (Table::clone(&table), false);
    match original {
        Inheritable::Check(wanted) => {
            for check in changed.checks.iter_mut().filter(|it| it.oid == own) {
                if check.not_enforced {
                    crate::ddl::inheritance::must_serve(&table, check, wanted)?;
                }
                unchecked = check.not_valid && !wanted.not_valid;
                check.not_valid &= wanted.not_valid;
                check.name.clone_from(&wanted.name);
            }
        }
        Inheritable::ForeignKey(wanted) => {
            for key in changed.foreign_keys.iter_mut().filter(|it| it.oid == own) {
                unchecked = key.not_valid && !wanted.not_valid;
                key.not_valid = key.not_valid && wanted.not_valid || wanted.not_enforced;
                key.not_enforced = wanted.not_enforced;
                (key.deferrable, key.initially_deferred) =
                    (wanted.deferrable, wanted.initially_deferred);
            }
        }
        Inheritable::Trigger(wanted) => {
            for trigger in changed.triggers.iter_mut().filter(|it| it.oid == own) {
                *trigger = Trigger {
                    oid: own,
                    columns: table.positions_of(parent, &wanted.columns),
                    enabled: trigger.enabled,
                    comment: trigger.comment.take(),
                    ..wanted.clone()
                };
            }
            sort_triggers(&mut changed)?;
        }
        Inheritable::PrimaryKey(_) | Inheritable::Index(_) => {}
    }
    if changed == *table {
        return Ok(());
    }
    let table = d.put_table(changed)?;
    match unchecked {
        true => crate::ddl::validation::check_rows(d, &table, own).await,
        false => Ok(()),
    }
}

fn sort_triggers(table: &mut Table) -> Result<()> {
    table.triggers.sort_by(|a, b| a.name.cmp(&b.name));
    match table
        .triggers
        .windows(2)
        .find(|pair| pair[0].name == pair[1].name)
    {
        Some(pair) => Err(exists("trigger", &pair[0].name, table)),
        None => Ok(()),
    }
}

fn exists(kind: &str, name: &str, table: &Table) -> Error {
    Error::new(
        SqlState::DUPLICATE_OBJECT,
        format!(
            "{kind} \"{name}\" for relation \"{}\" already exists",
            table.name
        ),
    )
}

/// Gives a partition a copy of a part of its parent, builds or checks it, and returns its object id.
async fn copy(
    d: &mut DdlContext<'_>,
    parent: &Table,
    part: Inheritable<'_>,
    table: &Arc<Table>,
) -> Result<ObjectId> {
    let mut changed = Table::clone(table);
    let here = |positions: &[usize]| table.positions_of(parent, positions);
    let names = |positions: &[usize]| {
        Vec::from_iter(positions.iter().map(|at| parent.columns[*at].name.clone()))
    };
    let mut oid = d.object_id_in(table.schema).await?;
    let added = match part {
        Inheritable::PrimaryKey(key) => {
            let added = constraints::add_primary_key(
                d,
                &mut changed,
                None,
                &names(&key.columns),
                &mut Pending::default(),
            )
            .await?;
            oid = changed.primary_key.as_ref().map_or(oid, |key| key.oid);
            Some(added)
        }
        Inheritable::Index(index) => {
            let mut index = copy_index(d, parent, index, &mut changed, oid).await?;
            crate::ddl::vector_index::train(d, table, &mut index).await?;
            // The copy of an unfinished one is left to its job.
            let added = (index.is_usable()).then_some(Added::Index(changed.indexes.len()));
            changed.indexes.push(index);
            added
        }
        Inheritable::Check(check) if table.has_constraint(&check.name) => {
            return Err(exists("constraint", &check.name, table));
        }
        Inheritable::Check(check) => {
            changed.checks.push(Check {
                oid,
                ..check.clone()
            });
            Some(Added::Check(table.checks.len()))
        }
        Inheritable::ForeignKey(key) => {
            lock_tree(d, key.referenced_table).await?;
            let name = match table.has_constraint(&key.name) {
                true => choose_constraint_name(
                    d,
                    table,
                    Some(&join_columns(
                        names(&key.columns).iter().map(String::as_str),
                    )),
                    "fkey",
                ),
                false => key.name.clone(),
            };
            changed.foreign_keys.push(ForeignKey {
                oid,
                name,
                columns: here(&key.columns),
                ..key.clone()
            });
            Some(Added::ForeignKey(table.foreign_keys.len()))
        }
        Inheritable::Trigger(trigger) => {
            changed.triggers.push(Trigger {
                oid,
                columns: here(&trigger.columns),
                comment: None,
                ..trigger.clone()
            });
            sort_triggers(&mut changed)?;
            None
        }
    };
    settle(d, table, changed, Vec::from_iter(added)).await?;
    Ok(oid)
}

async fn copy_index(
    d: &mut DdlContext<'_>,
    parent: &Table,
    original: &Index,
    table: &mut Table,
    oid: ObjectId,
) -> Result<Index> {
    let mut copy = Index {
        oid,
        id: constraints::take_index_id(table)?,
        include: table.positions_of(parent, &original.include),
        comment: None,
        ..original.clone()
    };
    let mut names = Vec::new();
    for column in &mut copy.columns {
        if let IndexKey::Column(position) = &mut column.key {
            names.push(parent.columns[*position].name.as_str());
            *position = table.position_of(parent, *position);
        }
    }
    copy.name = match original.constraint_oid {
        Some(_) if copy.exclusion().is_some_and(|it| !it.is_key) => {
            copy.constraint_oid = Some(d.object_id_in(table.schema).await?);
            let keys = index::key_names(table, &copy.as_written().columns, &copy.include);
            choose_relation_name(
                d,
                table.schema,
                &table.name,
                Some(&keys),
                "excl",
                &Default::default(),
            )
        }
        constraint if copy.tuning.is_primary || copy.becomes_primary => {
            let names = Vec::from_iter(names.into_iter().map(String::from));
            if constraint.is_some() {
                constraints::primary_columns(table, &names)?;
                copy.constraint_oid = Some(d.object_id_in(table.schema).await?);
            } else {
                // Only refuses a second key: the columns become NOT NULL with the job's last step.
                constraints::primary_columns(&mut table.clone(), &names)?;
            }
            choose_relation_name(
                d,
                table.schema,
                &table.name,
                None,
                "pkey",
                &Default::default(),
            )
        }
        Some(_) => {
            copy.constraint_oid = Some(d.object_id_in(table.schema).await?);
            choose_relation_name(
                d,
                table.schema,
                &table.name,
                Some(&join_columns(names)),
                "key",
                &Default::default(),
            )
        }
        None => index::automatic_name(d, table, &copy.columns, &copy.include),
    };
    d.claim_name(NameKind::Relation, table.schema, &copy.name, oid)
        .await?;
    Ok(copy)
}

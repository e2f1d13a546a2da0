//! `ALTER TABLE … ALTER | RENAME | VALIDATE | DROP CONSTRAINT`.

use super::constraints::{self, Added, Pending};
use super::context::DdlContext;
use super::drop::{drop_orphaned_foreign_keys, drop_secondary_index, drop_views_of_key};
use super::names::ident;
use super::{index, not_null, online, rewrite, rows, sharding, validation};
use crate::catalog::descriptor::*;
use crate::catalog::publications::ReplicaIdentity;
use crate::catalog::store::NameKind;
use sqlparser::ast;
use std::collections::BTreeMap;
use std::sync::Arc;
use types::{Error, Result, SqlState};

pub(super) async fn rename_constraint(
    d: &mut DdlContext<'_>,
    table: &Arc<Table>,
    old: &str,
    new: String,
) -> Result<()> {
    let mut changed = (**table).clone();
    let of_column = not_null::named(table, old);
    // As in PostgreSQL, a missing one is told of first: scripts that may run twice catch that.
    if table.has_constraint(&new) && (table.has_constraint(old) || of_column.is_some()) {
        return Err(duplicate(table, &new));
    }
    if let Some(position) = of_column {
        return not_null::rename(d, table, position, &new).await;
    }
    if let Some(key) = &table.primary_key
        && key.name == old
    {
        return index::rename_index(d, table.oid, key.oid, &new).await;
    }
    if let Some(index) = table
        .indexes
        .iter()
        .find(|index| index.constraint_oid.is_some() && index.name == old)
    {
        return index::rename_index(d, table.oid, index.oid, &new).await;
    }
    if let Some(check) = changed.checks.iter_mut().find(|check| check.name == old) {
        check.name = new;
    } else if let Some(key) = changed.foreign_keys.iter_mut().find(|key| key.name == old) {
        key.name = new;
    } else {
        return Err(no_constraint(table, old, "table"));
    }
    d.put_table(changed)?;
    Ok(())
}

pub(super) fn duplicate(table: &Table, name: &str) -> Error {
    let message = format!(
        "constraint \"{name}\" for relation \"{}\" already exists",
        table.name
    );
    Error::new(SqlState::DUPLICATE_OBJECT, message)
}

pub(super) async fn validate_constraint(
    d: &mut DdlContext<'_>,
    table: &Arc<Table>,
    name: &str,
) -> Result<()> {
    let mut changed = (**table).clone();
    let (constraint, not_enforced) = if let Some(check) =
        changed.checks.iter_mut().find(|check| check.name == name)
    {
        check.not_valid = false;
        (check.oid, check.not_enforced)
    } else if let Some(key) = changed.foreign_keys.iter_mut().find(|key| key.name == name) {
        key.not_valid = false;
        (key.oid, key.not_enforced)
    } else if not_null::named(table, name).is_some() {
        return Ok(());
    } else if table.has_constraint(name) {
        return Err(Error::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!(
                "constraint \"{name}\" of relation \"{}\" is not a foreign key or check constraint",
                table.name
            ),
        ));
    } else {
        return Err(no_constraint(table, name, "relation"));
    };
    if not_enforced {
        let message = "cannot validate NOT ENFORCED constraint";
        return Err(Error::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            message,
        ));
    }
    if online::is_for_job(d, table).await? {
        return online::check_constraint(d, table, constraint, false).await;
    }
    validation::check_rows(d, table, constraint).await?;
    d.put_table(changed)?;
    Ok(())
}

pub(super) async fn drop_constraint(
    d: &mut DdlContext<'_>,
    table: &Arc<Table>,
    name: &str,
    if_exists: bool,
    cascade: bool,
) -> Result<()> {
    let mut changed = (**table).clone();
    if let Some(key) = &table.primary_key
        && key.name == name
    {
        changed.primary_key = None;
        sharding::wait_for_key(d, &mut changed, table.shown_options());
        let what = format!("constraint {name} on table {}", table.name);
        drop_orphaned_foreign_keys(d, &mut changed, &what, cascade).await?;
        drop_views_of_key(d, &changed, &what, cascade).await?;
        d.free_name(NameKind::Relation, table.schema, name).await?;
        let rekey = changed.sharding != table.sharding || !rows::has_stayed_empty(d, table).await?;
        if rekey {
            changed.data_id = d.data_id_for(&changed).await?;
            for column in &mut changed.columns {
                column.missing = None;
            }
        }
        let new = d.put_table(changed)?;
        if rekey {
            rewrite::rewrite(d, table, &new, &BTreeMap::new()).await?;
        }
        return Ok(());
    }
    if let Some(index) = table
        .indexes
        .iter()
        .find(|index| index.constraint_oid.is_some() && index.name == name)
    {
        return drop_secondary_index(d, table.oid, index.oid, cascade).await;
    }
    let before = changed.checks.len() + changed.foreign_keys.len();
    changed.checks.retain(|check| check.name != name);
    changed.foreign_keys.retain(|key| key.name != name);
    if changed.checks.len() + changed.foreign_keys.len() == before {
        let missing = no_constraint(table, name, "relation");
        if !if_exists || missing.state != SqlState::UNDEFINED_OBJECT {
            return Err(missing);
        }
        d.notice(format!("{}, skipping", missing.message));
        return Ok(());
    }
    d.put_table(changed)?;
    Ok(())
}

/// `what`: PostgreSQL's word for the table in the message.
pub(super) fn no_constraint(table: &Table, name: &str, what: &str) -> Error {
    if not_null::named(table, name).is_some() {
        return Error::unsupported("this use of a NOT NULL constraint")
            .detail("By its name it can be dropped, renamed and validated.");
    }
    if (table.triggers.iter()).any(|it| it.is_constraint && it.name == name) {
        return Error::unsupported("naming a constraint trigger as a constraint")
            .hint("Use ALTER TRIGGER or DROP TRIGGER.");
    }
    let message = match what {
        "table" => format!(
            "constraint \"{name}\" for table \"{}\" does not exist",
            table.name
        ),
        _ => format!(
            "constraint \"{name}\" of relation \"{}\" does not exist",
            table.name
        ),
    };
    Error::new(SqlState::UNDEFINED_OBJECT, message)
}

/// `ADD PRIMARY KEY | UNIQUE USING INDEX`.
pub(super) async fn constraint_of_index(
    d: &mut DdlContext<'_>,
    table: &Arc<Table>,
    using: &ast::ConstraintUsingIndex,
    primary: bool,
) -> Result<()> {
    let name = ident(&using.index_name);
    let at = table
        .indexes
        .iter()
        .position(|index| index.name == name)
        .ok_or_else(|| {
            Error::new(
                SqlState::UNDEFINED_OBJECT,
                format!("index \"{name}\" does not exist"),
            )
        })?;
    let index = &table.indexes[at];
    let positions = key_of_index(index)?;
    let columns = Vec::from_iter(positions.iter().map(|at| table.columns[*at].name.clone()));
    let (deferrable, deferred) = constraints::deferral(using.characteristics.as_ref());
    let given = using.name.as_ref().unwrap_or(&using.index_name);
    let new = ident(given);
    constraints::refuse_duplicate(table, &new)?;
    if new != name {
        d.notice(format!(
            "ALTER TABLE / ADD CONSTRAINT USING INDEX will rename index \"{name}\" to \"{new}\""
        ));
    }
    let mut changed = (**table).clone();
    if !primary || deferrable {
        if new != name {
            d.rename_relation(table.schema, &name, &new, index.oid)
                .await?;
        }
        changed.indexes[at].name = new;
        changed.indexes[at].constraint_oid = Some(d.ids.object_id().await?);
        if primary {
            constraints::primary_columns(&mut changed, &columns)?;
            changed.indexes[at].tuning.is_primary = true;
        }
        return match deferrable {
            true => Box::pin(make_deferrable(d, table, changed, at, deferred)).await,
            false => d.put_table(changed).map(drop),
        };
    }
    // Rows move to their new keys. The index goes in the same transaction, so no job can do that.
    d.jobs = None;
    let index = changed.indexes.remove(at);
    if !index.include.is_empty()
        || !index.tuning.options.is_empty()
        || index.comment.is_some()
        || table.clustered_on == Some(index.oid)
    {
        d.notice(format!("INCLUDE, options, comment and CLUSTER ON of index \"{name}\" are not kept for a primary key"));
    }
    d.free_name(NameKind::Relation, table.schema, &name).await?;
    let added = constraints::add_primary_key(
        d,
        &mut changed,
        Some(given),
        &columns,
        &mut Pending::default(),
    )
    .await?;
    super::alter_table::settle(d, table, changed, vec![added]).await
}

/// Writes a unique index anew, with entries that leave room for equal keys. No job does it: duplicates could come in meanwhile.
async fn make_deferrable(
    d: &mut DdlContext<'_>,
    table: &Arc<Table>,
    mut changed: Table,
    at: usize,
    deferred: bool,
) -> Result<()> {
    let id = constraints::take_index_id(&mut changed)?;
    let (old, new) = (&table.indexes[at], &mut changed.indexes[at]);
    (new.id, new.unique, new.deferred_unique) = (id, false, Some(deferred));
    // Their writers may look into its old entries.
    d.lock_referencing(table).await?;
    let is_orphan = |key: &ForeignKey| {
        key.referenced_table == table.oid
            && !constraints::is_unique(&changed, &key.referenced_columns, key.has_period)
    };
    let has_orphans =
        (d.catalog.referencing_tables(table.oid)).any(|it| it.foreign_keys.iter().any(is_orphan));
    let is_identity = table.streamed.identity == ReplicaIdentity::Index(old.oid);
    let is_shared = table.partitioning.is_some() || table.original_of(old.oid).is_some();
    for (needs_it, what) in [
        (has_orphans, "a foreign key"),
        (is_identity, "a replica identity"),
        (is_shared, "a partitioned table"),
    ] {
        if needs_it {
            return Err(Error::unsupported(format!(
                "making the index of {what} DEFERRABLE"
            )));
        }
    }
    d.jobs = None;
    rows::delete_index_entries(d, table, old).await?;
    super::alter_table::settle(d, table, changed, vec![Added::Index(at)]).await
}

/// The columns of an index that can serve a constraint.
fn key_of_index(index: &Index) -> Result<Vec<usize>> {
    let name = &index.name;
    let not_ready = |why| {
        Err(Error::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            format!("index \"{name}\" {why}"),
        ))
    };
    let unfit = match constraints::index_positions(index) {
        _ if index.constraint_oid.is_some() => {
            return not_ready("is already associated with a constraint");
        }
        _ if !index.valid => return not_ready("is not valid"),
        _ if !index.unique => format!("\"{name}\" is not a unique index"),
        None => format!("index \"{name}\" contains expressions"),
        _ if index.predicate.is_some() => format!("\"{name}\" is a partial index"),
        _ if index
            .columns
            .iter()
            .any(|column| column.descending || column.nulls_first) =>
        {
            format!("index \"{name}\" does not have default sorting behavior")
        }
        Some(positions) => return Ok(positions),
    };
    Err(Error::new(SqlState::WRONG_OBJECT_TYPE, unfit)
        .detail("Cannot create a primary key or unique constraint using such an index."))
}

/// `ALTER CONSTRAINT name DEFERRABLE … ENFORCED`. A foreign key that comes to be enforced is validated.
pub(super) async fn alter_foreign_key(
    d: &mut DdlContext<'_>,
    table: &Table,
    name: &str,
    given: ast::ConstraintCharacteristics,
) -> Result<()> {
    if !table.has_constraint(name) {
        return Err(no_constraint(table, name, "relation"));
    }
    let (mut changed, relation) = (table.clone(), &table.name);
    let Some(key) = changed.foreign_keys.iter_mut().find(|key| key.name == name) else {
        let what = format!("constraint \"{name}\" of relation \"{relation}\"");
        let message = match given.enforced {
            Some(_) => format!("cannot alter enforceability of {what}"),
            None => format!("{what} is not a foreign key constraint"),
        };
        return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message));
    };
    if table.original_of(key.oid).is_some() {
        let message = format!("cannot alter constraint \"{name}\" on relation \"{relation}\"");
        let error = Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message);
        return Err(error.hint("You may alter the constraint it derives from instead."));
    }
    if given.deferrable.is_some() || given.initially.is_some() {
        (key.deferrable, key.initially_deferred) = constraints::deferral(Some(&given));
    }
    let (oid, switched) = (key.oid, given.enforced.filter(|it| *it == key.not_enforced));
    if let Some(enforced) = switched {
        // Whoever deletes from that table next must know of the change.
        super::partition::lock_tree(d, key.referenced_table).await?;
        (key.not_enforced, key.not_valid) = (!enforced, !enforced);
    }
    let changed = d.put_table(changed)?;
    match switched {
        Some(true) => validation::check_rows(d, &changed, oid).await,
        _ => Ok(()),
    }
}

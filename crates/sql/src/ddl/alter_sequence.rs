//! ALTER SEQUENCE. Restarting begins a new generation of the sequence, so it commits and rolls back
//! with the transaction.

use super::context::{DdlContext, wrong_kind};
use super::names::{ident, object_name};
use super::sequence::{apply, check_bounds, owner_column, type_bounds};
use super::set_schema::refuse_owned;
use crate::catalog::Relation;
use crate::catalog::descriptor::*;
use crate::catalog::store::{sequence_key, sequence_rows};
use crate::context::ReadView;
use crate::pg_catalog::relations::schema_name;
use crate::query::type_names;
use futures::TryStreamExt;
use syntax::AlterSequence;
use types::{Result, SqlType};

pub(super) async fn alter_sequence(
    d: &mut DdlContext<'_>,
    alter: &AlterSequence,
) -> Result<&'static str> {
    let (schema, name) = object_name(d, &alter.name)?;
    let sequence = match d.resolve(schema.as_deref(), &name) {
        Some(Relation::Sequence(sequence)) => sequence,
        Some(_) => return Err(wrong_kind(&name, "a sequence")),
        None if alter.if_exists => {
            d.notice(format!("relation \"{name}\" does not exist, skipping"));
            return Ok("ALTER SEQUENCE");
        }
        None => {
            d.require(schema.as_deref(), &name)?;
            return Err(wrong_kind(&name, "a sequence"));
        }
    };
    d.must_own(sequence.owner, "sequence", &name)?;
    let sequence = d.lock_sequence(sequence.oid).await?;
    let mut changed = (*sequence).clone();
    if let Some(data_type) = &alter.data_type {
        change_type(&mut changed, type_names::sql_type(data_type)?)?;
    }
    apply(&mut changed, &alter.options, false)?;
    if let Some(column) = &alter.owned_by {
        changed.owned_by = owner_column(d, column, changed.schema)?;
    }
    if let Some(owner) = &alter.owner {
        changed.owner = d.role_named(owner)?;
    }
    if let Some(new) = &alter.rename {
        let new = ident(new);
        d.rename_relation(changed.schema, &changed.name, &new, changed.oid)
            .await?;
        changed.name = new;
    }
    if let Some(schema) = &alter.schema {
        let schema = d.target_schema(sequence.schema, &ident(schema)).await?;
        refuse_owned(d, &changed, schema.oid)?;
        move_name(d, changed.schema, schema.oid, &changed.name, changed.oid).await?;
        changed.schema = schema.oid;
    }
    changed.version += 1;
    d.put(Descriptor::Sequence(changed))?;
    if let Some(value) = alter.restart {
        restart(d, sequence.oid, value).await?;
    }
    Ok("ALTER SEQUENCE")
}

/// Moves a relation's name to another schema, also in the views that have it.
pub(super) async fn move_name(
    d: &mut DdlContext<'_>,
    from: ObjectId,
    to: ObjectId,
    name: &str,
    oid: ObjectId,
) -> Result<()> {
    use crate::catalog::store::NameKind;
    if from == to {
        return Ok(());
    }
    d.claim_name(NameKind::Relation, to, name, oid).await?;
    let [old, new] = [from, to].map(|it| schema_name(d.catalog, it).to_string());
    super::view_text::relation_moved(d, oid, [&old, name], [&new, name]).await?;
    d.free_name(NameKind::Relation, from, name).await
}

/// Bounds that were the old type's own become the new type's.
pub(super) fn change_type(sequence: &mut Sequence, sql_type: SqlType) -> Result<()> {
    let (old_min, old_max) = type_bounds(&sequence.sql_type)?;
    let (min, max) = type_bounds(&sql_type)?;
    if sequence.max == old_max {
        sequence.max = max;
    }
    if sequence.min == old_min {
        sequence.min = min;
    }
    sequence.sql_type = sql_type;
    Ok(())
}

/// Starts the sequence anew, at `value` or at its START value.
pub(super) async fn restart(
    d: &mut DdlContext<'_>,
    oid: ObjectId,
    value: Option<i64>,
) -> Result<()> {
    let sequence = d.lock_sequence(oid).await?;
    if let Some(value) = value {
        check_bounds(&sequence, "RESTART", value)?;
    }
    // The present row stays: statements that have begun still draw from it.
    delete_other_states(d, &sequence).await?;
    let mut changed = (*sequence).clone();
    // Not the next number: a restart that was rolled back may have had it, and what was drawn then is not rolled back.
    let step = (d.statement.env.rng.next_u64() as u32).max(1);
    changed.generation = sequence.generation.wrapping_add(step);
    changed.restart = value;
    changed.version += 1;
    d.put(Descriptor::Sequence(changed))
}

/// Deletes the state rows of all of the sequence's generations.
///
/// A definition never locks one. Sequence functions write them in transactions of their own, whose waits would be part of no cycle
/// that is detected. A deletion depends on nothing that it has read: at worst a reservation commits just after it, and leaves a row
/// that nobody needs.
pub(super) async fn delete_state(d: &mut DdlContext<'_>, sequence: &Sequence) -> Result<()> {
    let key = sequence_key(sequence.oid, sequence.generation);
    d.txn.delete(key)?;
    delete_other_states(d, sequence).await
}

/// Those of earlier generations, and of restarts that were rolled back.
async fn delete_other_states(d: &mut DdlContext<'_>, sequence: &Sequence) -> Result<()> {
    let present = sequence_key(sequence.oid, sequence.generation);
    // Not a read that SERIALIZABLE validates: `nextval` commits there by itself.
    let view = ReadView {
        reads: None,
        ..d.statement.view.clone()
    };
    let mut pages = view.pages([sequence_rows(sequence.oid)]);
    while let Some(page) = pages.try_next().await? {
        for (key, _, _) in page.rows {
            if key[..] != present[..] {
                d.txn.delete(key)?;
            }
        }
    }
    Ok(())
}

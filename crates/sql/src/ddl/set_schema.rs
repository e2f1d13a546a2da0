//! `ALTER TABLE | VIEW … SET SCHEMA`.

use super::alter_sequence::move_name;
use super::context::{DdlContext, wrong_kind};
use super::names::object_name;

use crate::catalog::Relation;
use crate::catalog::descriptor::*;
use sqlparser::ast::ObjectName;
use std::sync::Arc;
use types::{Error, Result, SqlState};

/// `ALTER TABLE … SET SCHEMA`, with the table's indexes and owned sequences.
pub(super) async fn set_schema(
    d: &mut DdlContext<'_>,
    name: &ObjectName,
    if_exists: bool,
    schema: &str,
) -> Result<&'static str> {
    let (old_schema, name) = object_name(d, name)?;
    let relation = match d.resolve(old_schema.as_deref(), &name) {
        Some(relation) => relation,
        None if if_exists => {
            d.notice(format!("relation \"{name}\" does not exist, skipping"));
            return Ok("ALTER TABLE");
        }
        None => d.require(old_schema.as_deref(), &name)?,
    };
    if let Relation::Index(..) = relation {
        return Err(wrong_kind(&name, "a table"));
    }
    let schema = d.target_schema(relation.schema(), schema).await?;
    match relation {
        Relation::Table(table) => {
            d.must_own(table.owner, "table", &name)?;
            let table = d.lock_named_table(&table).await?;
            if table.schema == schema.oid {
                return Ok("ALTER TABLE");
            }

            move_name(d, table.schema, schema.oid, &table.name, table.oid).await?;
            for (index, oid) in crate::catalog::table_index_names(&table) {
                move_name(d, table.schema, schema.oid, index, oid).await?;
            }
            let mut changed = (*table).clone();
            changed.schema = schema.oid;
            d.put_table(changed)?;
            let owned: Vec<Arc<Sequence>> = d.catalog.owned_sequences(table.oid).cloned().collect();
            for sequence in owned {
                let sequence = d.lock_sequence(sequence.oid).await?;
                move_name(d, sequence.schema, schema.oid, &sequence.name, sequence.oid).await?;
                let mut changed = (*sequence).clone();
                changed.schema = schema.oid;
                changed.version += 1;
                d.put(Descriptor::Sequence(changed))?;
            }
        }
        Relation::View(view) => {
            d.must_own(view.owner, "view", &name)?;
            let view = d.lock_view(view.oid).await?;
            if view.schema == schema.oid {
                return Ok("ALTER TABLE");
            }

            move_name(d, view.schema, schema.oid, &view.name, view.oid).await?;
            let mut changed = (*view).clone();
            changed.schema = schema.oid;
            changed.version += 1;
            d.put(Descriptor::View(changed))?;
        }
        Relation::Sequence(sequence) => {
            d.must_own(sequence.owner, "sequence", &name)?;
            let sequence = d.lock_sequence(sequence.oid).await?;
            move_sequence(d, &sequence, schema.oid).await?;
        }
        Relation::Index(..) => {}
    }
    Ok("ALTER TABLE")
}

/// Moves a sequence by itself; one that a column owns goes with its table only.
async fn move_sequence(
    d: &mut DdlContext<'_>,
    sequence: &Sequence,
    schema: ObjectId,
) -> Result<()> {
    refuse_owned(d, sequence, schema)?;
    move_name(d, sequence.schema, schema, &sequence.name, sequence.oid).await?;
    let mut changed = sequence.clone();
    changed.schema = schema;
    changed.version += 1;
    d.put(Descriptor::Sequence(changed))
}

pub(super) fn refuse_owned(d: &DdlContext<'_>, sequence: &Sequence, to: ObjectId) -> Result<()> {
    if let Some((table, _)) = sequence.owned_by.filter(|_| sequence.schema != to) {
        let table = d.catalog.table(table).map_or("", |table| &table.name);
        return Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "cannot move an owned sequence into another schema",
        )
        .detail(format!(
            "Sequence \"{}\" is linked to table \"{table}\".",
            sequence.name
        )));
    }
    Ok(())
}

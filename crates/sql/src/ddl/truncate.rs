//! TRUNCATE: the table goes on under a new data id; the old rows wait for deletion.

use super::context::{DdlContext, wrong_kind};
use super::names::object_name;
use super::{alter_sequence, cleanup};
use crate::access::Privileges;
use crate::catalog::Relation;
use crate::catalog::descriptor::*;
use sqlparser::ast::{self, CascadeOption, TruncateIdentityOption};
use std::collections::BTreeSet;
use types::{Error, Result, SqlState};

pub(super) async fn truncate(
    d: &mut DdlContext<'_>,
    truncate: &ast::Truncate,
) -> Result<&'static str> {
    let restart = truncate.identity == Some(TruncateIdentityOption::Restart);
    let tables = truncated_tables(d, truncate)?;
    // In one order, so that two truncations do not wait for each other.
    let order: BTreeSet<ObjectId> = tables.into_iter().collect();
    for oid in order {
        let table = match d.catalog.table(oid).cloned() {
            Some(found) => d.lock_named_table(&found).await?,
            None => d.lock_table(oid).await?,
        };
        if table.replicated().is_some() {
            let what = format!("TRUNCATE of table \"{}\", which is replicated,", table.name);
            return Err(Error::unsupported(what).hint("Use DELETE, which other clusters hear of."));
        }
        let mut changed = (*table).clone();
        changed.data_id = d.data_id_for(&changed).await?;
        for column in &mut changed.columns {
            column.missing = None;
        }
        cleanup::mark(d.txn, table.data_id)?;
        d.put_table(changed)?;
        if restart {
            let owned: Vec<ObjectId> = d
                .catalog
                .owned_sequences(oid)
                .map(|sequence| sequence.oid)
                .collect();
            for sequence in owned {
                alter_sequence::restart(d, d.owned(sequence)?, None).await?;
            }
        }
    }
    Ok("TRUNCATE TABLE")
}

/// Those that the statement names, and those that it cascades to.
pub fn truncated_tables(d: &mut DdlContext<'_>, truncate: &ast::Truncate) -> Result<Vec<ObjectId>> {
    let cascade = truncate.cascade == Some(CascadeOption::Cascade);
    let mut tables = Vec::new();
    for target in &truncate.table_names {
        let (schema, name) = object_name(d, &target.name)?;
        match d.require(schema.as_deref(), &name)? {
            Relation::Table(table) if table.foreign.is_some() => {
                return Err(Error::unsupported("TRUNCATE of a foreign table")
                    .hint("Use DELETE, or dblink_exec with the name of its server."));
            }
            Relation::Table(table) if table.materialized.is_none() => {
                d.rights().require(table.object(), Privileges::TRUNCATE)?;
                if table.partitioning.is_some() && syntax::is_only(&target.name) {
                    return Err(Error::new(
                        SqlState::WRONG_OBJECT_TYPE,
                        "cannot truncate only a partitioned table",
                    ));
                }
                let members = match syntax::is_only(&target.name) {
                    true => vec![table],
                    false => d.catalog.with_descendants(&table),
                };
                for member in members {
                    if !tables.contains(&member.oid) {
                        tables.push(member.oid);
                    }
                }
            }
            _ => return Err(wrong_kind(&name, "a table")),
        }
    }
    include_referencing(d, &mut tables, cascade)?;
    Ok(tables)
}

/// Tables that refer to a truncated one must be truncated too.
fn include_referencing(
    d: &mut DdlContext<'_>,
    tables: &mut Vec<ObjectId>,
    cascade: bool,
) -> Result<()> {
    let mut at = 0;
    while at < tables.len() {
        let oid = tables[at];
        at += 1;
        let holders = d
            .catalog
            .table(oid)
            .into_iter()
            .flat_map(|it| d.catalog.with_ancestors(it));
        let others: Vec<(ObjectId, String)> = holders
            .flat_map(|it| {
                d.catalog.referencing_tables(it.oid).filter(move |other| {
                    let mut keys = other.foreign_keys.iter();
                    cascade || keys.any(|key| key.referenced_table == it.oid && !key.not_enforced)
                })
            })
            .map(|other| (other.oid, other.name.clone()))
            .collect();
        for (other, name) in others {
            if tables.contains(&other) {
                continue;
            }
            if !cascade {
                let referenced = d
                    .catalog
                    .table(oid)
                    .map(|table| table.name.clone())
                    .unwrap_or_default();
                return Err(Error::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "cannot truncate a table referenced in a foreign key constraint",
                )
                .detail(format!("Table \"{name}\" references \"{referenced}\"."))
                .hint(format!(
                    "Truncate table \"{name}\" at the same time, or use TRUNCATE ... CASCADE."
                )));
            }
            d.rights().require_on(other, Privileges::TRUNCATE)?;
            d.notice(format!("truncate cascades to table \"{name}\""));
            tables.push(other);
        }
    }
    Ok(())
}

//! DROP INDEX, and what goes with a key.

use super::{Plan, cascade_notice, missing_relation, wrong_kind_to_drop};
use crate::catalog::Relation;
use crate::catalog::descriptor::*;
use crate::catalog::store::NameKind;
use crate::ddl::context::gone;
use crate::ddl::names::object_name;
use crate::ddl::{self, DdlContext, rows};
use crate::query::select::parse_query;
use sqlparser::ast::ObjectName;
use std::sync::Arc;
use types::{Error, Result, SqlState};

pub(super) async fn drop_index(
    d: &mut DdlContext<'_>,
    name: &ObjectName,
    if_exists: bool,
    cascade: bool,
) -> Result<()> {
    let (schema, name) = object_name(d, name)?;
    let (table, oid) = match d.resolve(schema.as_deref(), &name) {
        Some(Relation::Index(table, oid)) => (table, oid),
        Some(other) => return Err(wrong_kind_to_drop(&name, "index", &other)),
        None => {
            let missing = d.missing_schema(schema.as_deref());
            let missing = missing.unwrap_or_else(|| missing_relation("index", &name));
            if !if_exists {
                return Err(missing);
            }
            d.notice(format!("{}, skipping", missing.message));
            return Ok(());
        }
    };
    d.may_drop(table.schema, table.owner, "index", &name)?;
    let table = d.lock_table(table.oid).await?;
    let constraint = table.primary_key.as_ref().is_some_and(|key| key.oid == oid)
        || table
            .indexes
            .iter()
            .any(|index| index.oid == oid && index.constraint_oid.is_some());
    if constraint {
        let what = format!("constraint {name} on table {}", table.name);
        return Err(Error::new(
            SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
            format!("cannot drop index {name} because {what} requires it"),
        )
        .hint(format!("You can drop {what} instead.")));
    }
    drop_secondary_index(d, table.oid, oid, cascade).await
}

/// Drops an index that is not the primary key's, and with `cascade` foreign keys that need it.
pub(in crate::ddl) async fn drop_secondary_index(
    d: &mut DdlContext<'_>,
    table: ObjectId,
    oid: ObjectId,
    cascade: bool,
) -> Result<()> {
    let table = d.lock_table(table).await?;
    let Some(at) = table.indexes.iter().position(|index| index.oid == oid) else {
        // Dropped while the table's lock was waited for.
        return Err(gone(oid));
    };
    let index = table.indexes[at].clone();
    let mut changed = (*table).clone();
    changed.indexes.remove(at);
    drop_orphaned_foreign_keys(d, &mut changed, &format!("index {}", index.name), cascade).await?;
    d.free_name(NameKind::Relation, table.schema, &index.name)
        .await?;
    rows::delete_index_entries(d, &table, &index).await?;
    d.put_table(changed)?;
    Ok(())
}

/// After a key of `changed` has gone: foreign keys that have nothing left to refer to.
pub(in crate::ddl) async fn drop_orphaned_foreign_keys(
    d: &mut DdlContext<'_>,
    changed: &mut Table,
    what: &str,
    cascade: bool,
) -> Result<()> {
    let mut orphans = Vec::new();
    let others: Vec<Arc<Table>> = d.catalog.referencing_tables(changed.oid).cloned().collect();
    for other in others {
        for key in &other.foreign_keys {
            if key.referenced_table == changed.oid
                && !ddl::constraints::is_unique(changed, &key.referenced_columns, key.has_period)
            {
                orphans.push((other.oid, other.name.clone(), key.name.clone()));
            }
        }
    }
    if orphans.is_empty() {
        return Ok(());
    }
    let shown: Vec<String> = orphans
        .iter()
        .map(|(_, table, key)| format!("constraint {key} on table {table}"))
        .collect();
    if !cascade {
        let detail: Vec<String> = shown
            .iter()
            .map(|dependent| format!("{dependent} depends on {what}"))
            .collect();
        return Err(Error::new(
            SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
            format!("cannot drop {what} because other objects depend on it"),
        )
        .detail(detail.join("\n"))
        .hint("Use DROP ... CASCADE to drop the dependent objects too."));
    }
    cascade_notice(d, &shown);
    for (table, _, name) in orphans {
        if table == changed.oid {
            changed.foreign_keys.retain(|key| key.name != name);
            continue;
        }
        let table = d.lock_table(table).await?;
        let mut other = (*table).clone();
        other.foreign_keys.retain(|key| key.name != name);
        d.put_table(other)?;
    }
    Ok(())
}

/// After the primary key of `changed` has gone: views that select columns beside those of their GROUP BY,
/// because the key made them one value for each group.
pub(in crate::ddl) async fn drop_views_of_key(
    d: &mut DdlContext<'_>,
    changed: &Table,
    what: &str,
    cascade: bool,
) -> Result<()> {
    let views = d.catalog.views(d.database);
    let views = views.filter(|view| view.depends_on.contains(&changed.oid));
    let views: Vec<Arc<View>> = views.cloned().collect();
    if views.is_empty() {
        return Ok(());
    }
    let mut without_key = (**d.catalog).clone();
    without_key.put(Descriptor::Table(changed.clone()));
    let without_key = Arc::new(without_key);
    let mut plan = Plan::default();
    for view in views {
        let query = parse_query(&view.query)?;
        if d.analyser.query(&without_key, &query).is_err() {
            plan.add_view(d, &view, what);
        }
    }
    plan.execute(d, what, cascade).await
}

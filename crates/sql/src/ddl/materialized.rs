//! Materialized views: tables that keep a query, and that only REFRESH writes.
//!
//! One descriptor has both. For scans, indexes and catalogs it is a table; for what its query depends on, the catalog lists it
//! among the views too. REFRESH reads it as that view ([`begin_refresh`]), so that the query means what a view's would, and
//! then writes it as a table ([`make_room`]). Readers never wait. A plain REFRESH gives the rows a new place, as TRUNCATE does;
//! CONCURRENTLY replaces them where they are, so that transactions with older snapshots can go on reading.

use super::constraints::index_positions;
use super::context::wrong_kind;
use super::names::object_name;
use super::{DdlContext, cleanup, create_table, rows};
use crate::access::Privileges;
use crate::catalog::descriptor::*;
use crate::catalog::shared::CatalogChange;
use crate::catalog::store::NameKind;
use crate::catalog::{Catalog, Relation, descriptor_oid};
use crate::pg_catalog::relations::schema_name;
use crate::response::ResultColumn;
use sqlparser::ast::helpers::stmt_create_table::CreateTableBuilder;
use sqlparser::ast::{self, AlterTableOperation as Operation};
use std::sync::Arc;
use syntax::{ColumnChange, TableChange};
use types::{Error, Result, SqlState};

/// Makes the table, without rows, for a view that has its name and is not written.
pub(super) async fn create(
    d: &mut DdlContext<'_>,
    create: &ast::CreateView,
    view: View,
) -> Result<()> {
    d.free_name(NameKind::Relation, view.schema, &view.name)
        .await?;
    let table = CreateTableBuilder::new(create.name.clone())
        .table_options(create.options.clone())
        .build();
    let columns = view
        .columns
        .iter()
        .cloned()
        .map(|(name, sql_type)| ResultColumn {
            name,
            sql_type,
            table: 0,
            attribute: 0,
            domain: None,
        });
    let columns: Vec<ResultColumn> = columns.collect();
    if let Some(oid) = create_table::create_table_as(d, &table, &columns).await? {
        let mut table = (*super::alter_table::current(d, oid)?).clone();
        table.materialized = Some(Box::new(Materialized {
            view: View { oid, ..view },
            populated: false,
        }));
        d.put_table(table)?;
    }
    Ok(())
}

/// Runs CREATE MATERIALIZED VIEW but for its rows. `None`: it was there already.
pub async fn define(
    d: &mut DdlContext<'_>,
    definition: &ast::Statement,
) -> Result<Option<ObjectId>> {
    let before = Arc::clone(d.catalog);
    super::execute(definition, d).await?;
    let is_new = |oid: &ObjectId| before.table(*oid).is_none() && d.catalog.table(*oid).is_some();
    Ok(d.changed_since(&before).into_iter().find(is_new))
}

/// A changed query of a materialized view is written as a part of its table. Other descriptors stay as they are.
pub(super) fn with_table(catalog: &Catalog, descriptor: Descriptor) -> Descriptor {
    match (catalog.table(descriptor_oid(&descriptor)), descriptor) {
        (Some(table), Descriptor::View(view)) => Descriptor::Table(Table {
            materialized: Some(Box::new(Materialized {
                view,
                populated: table.is_populated(),
            })),
            ..(**table).clone()
        }),
        (_, other) => other,
    }
}

/// The columns and constraints of a materialized view cannot be altered.
pub(super) fn check_change(table: &Table, change: &TableChange) -> Result<()> {
    match change {
        _ if table.materialized.is_none() => Ok(()),
        TableChange::Known(
            Operation::RenameTable { .. }
            | Operation::RenameColumn { .. }
            | Operation::OwnerTo { .. }
            | Operation::SetOptionsParens { .. }
            | Operation::ReplicaIdentity { .. },
        )
        | TableChange::Column(_, ColumnChange::Tuning)
        | TableChange::ClusterOn(_)
        | TableChange::ResetOptions(_)
        | TableChange::Storage => Ok(()),
        _ => Err(wrong_kind(&table.name, "a table")
            .detail("This operation is not supported for materialized views.")),
    }
}

/// Locks the materialized view that REFRESH names.
pub async fn lock(
    d: &mut DdlContext<'_>,
    name: &ast::ObjectName,
    concurrently: bool,
) -> Result<ObjectId> {
    let (schema, name) = object_name(d, name)?;
    let Relation::Table(table) = d.require(schema.as_deref(), &name)? else {
        return Err(wrong_kind(&name, "a table or materialized view"));
    };
    d.rights().require(table.object(), Privileges::MAINTAIN)?;
    if table.materialized.is_none() {
        return Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("\"{name}\" is not a materialized view"),
        ));
    }
    let table = d.lock_named_table(&table).await?;
    if concurrently && !table.is_populated() {
        return Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "CONCURRENTLY cannot be used when the materialized view is not populated",
        ));
    }
    let is_key = |index: &Index| {
        index.unique && index.valid && index.predicate.is_none() && index_positions(index).is_some()
    };
    if concurrently && !table.indexes.iter().any(is_key) {
        let schema = schema_name(d.catalog, table.schema);
        return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, format!("cannot refresh materialized view \"{schema}.{name}\" concurrently"))
            .hint("Create a unique index with no WHERE clause on one or more columns of the materialized view."));
    }
    Ok(table.oid)
}

/// Lets this transaction see a materialized view as a plain one, until [`make_room`]. Nothing is written.
pub fn begin_refresh(d: &mut DdlContext<'_>, oid: ObjectId) -> Result<Arc<Table>> {
    let table = super::alter_table::current(d, oid)?;
    if let Some(view) = table.defining_view() {
        let change = CatalogChange::Put(Descriptor::View(view).into());
        change.clone().apply(Arc::make_mut(d.catalog));
        d.changes.insert(oid, change);
    }
    Ok(table)
}

/// Makes it a table again, without rows.
pub async fn make_room(
    d: &mut DdlContext<'_>,
    table: &Table,
    in_place: bool,
    populated: bool,
) -> Result<()> {
    Arc::make_mut(d.catalog).put(Descriptor::Table(table.clone()));
    let mut changed = table.clone();
    if let Some(materialized) = &mut changed.materialized {
        materialized.populated = populated;
    }
    if in_place {
        rows::delete_all(d, table).await?;
    } else {
        changed.data_id = d.data_id_for(table).await?;
        cleanup::mark(d.txn, table.data_id)?;
    }
    d.put_table(changed).map(drop)
}

//! Schemas, and DROP DATABASE.

use super::context::{DdlContext, is_built_in_schema, schema_missing};
use super::names::simple_name;
use crate::access::Privileges;
use crate::catalog::descriptor::*;
use crate::catalog::store::{self, NameKind};
use sqlparser::ast::{self, AlterSchemaOperation, Owner, SchemaName};
use txn::kv::LockMode;
use types::{Error, Result, SqlState};

pub(super) async fn create_schema(
    d: &mut DdlContext<'_>,
    name: &SchemaName,
    if_not_exists: bool,
) -> Result<&'static str> {
    let (name, owner) = match name {
        SchemaName::Simple(name) => (simple_name(name)?, d.owner()),
        SchemaName::UnnamedAuthorization(role) => {
            let owner = d.role_named(role)?;
            (d.catalog.role_text(owner), owner)
        }
        SchemaName::NamedAuthorization(name, role) => (simple_name(name)?, d.role_named(role)?),
    };
    d.rights().require_on(d.database, Privileges::CREATE)?;
    d.rights().must_become(owner)?;
    check_schema_name(&name)?;
    if !d
        .may_create(NameKind::Schema, d.database, &name, if_not_exists)
        .await?
    {
        return Ok("CREATE SCHEMA");
    }
    let oid = d.ids.object_id().await?;
    d.claim_name(NameKind::Schema, d.database, &name, oid)
        .await?;
    d.put(Descriptor::Schema(Schema {
        oid,
        database: d.database,
        name,
        owner,
        grants: Default::default(),
        comment: None,
    }))?;
    Ok("CREATE SCHEMA")
}

fn check_schema_name(name: &str) -> Result<()> {
    if is_built_in_schema(name) {
        return Err(store::name_taken(NameKind::Schema, name));
    }
    if name.starts_with("pg_") {
        return Err(Error::new(
            SqlState::RESERVED_NAME,
            format!("unacceptable schema name \"{name}\""),
        )
        .detail("The prefix \"pg_\" is reserved for system schemas."));
    }
    Ok(())
}

pub(super) fn role_of(d: &DdlContext<'_>, owner: &Owner) -> Result<ObjectId> {
    match owner {
        Owner::Ident(name) => d.role_named(name),
        Owner::CurrentRole | Owner::CurrentUser => Ok(d.owner()),
        Owner::SessionUser => d.require_role(&d.statement.settings.session_user),
    }
}

pub(super) async fn alter_schema(
    d: &mut DdlContext<'_>,
    alter: &ast::AlterSchema,
) -> Result<&'static str> {
    let name = simple_name(&alter.name)?;
    let Some(schema) = d.catalog.schema_by_name(d.database, &name).cloned() else {
        if !alter.if_exists {
            return Err(schema_missing(&name));
        }
        d.notice(format!("schema \"{name}\" does not exist, skipping"));
        return Ok("ALTER SCHEMA");
    };
    d.must_own(schema.owner, "schema", &name)?;
    let renames = |it: &AlterSchemaOperation| matches!(it, AlterSchemaOperation::Rename { .. });
    let mode = match alter.operations.iter().any(renames) {
        true => LockMode::Update,
        false => LockMode::NoKeyUpdate,
    };
    let schema = d.lock_schema(schema.oid, mode).await?;
    let mut changed = (*schema).clone();
    for operation in &alter.operations {
        match operation {
            AlterSchemaOperation::Rename { name } => {
                let new = simple_name(name)?;
                d.rights().require_on(d.database, Privileges::CREATE)?;
                check_schema_name(&new)?;
                let catalog = std::sync::Arc::clone(d.catalog);
                for (relation, oid) in catalog.relation_names(schema.oid) {
                    super::view_text::relation_moved(
                        d,
                        oid,
                        [&schema.name, relation],
                        [&new, relation],
                    )
                    .await?;
                }
                d.claim_name(NameKind::Schema, d.database, &new, schema.oid)
                    .await?;
                d.free_name(NameKind::Schema, d.database, &schema.name)
                    .await?;
                changed.name = new;
            }
            AlterSchemaOperation::OwnerTo { owner } => changed.owner = role_of(d, owner)?,
            other => return Err(Error::unsupported(format!("ALTER SCHEMA {other}"))),
        }
    }
    d.put(Descriptor::Schema(changed))?;
    Ok("ALTER SCHEMA")
}

/// Drops a database with everything in it. `force`: its sessions are ended; otherwise it must have none.
pub(super) async fn drop_database(
    d: &mut DdlContext<'_>,
    name: &str,
    if_exists: bool,
    force: bool,
) -> Result<()> {
    let Some(database) = d.catalog.database_by_name(name).cloned() else {
        if !if_exists {
            return Err(database_missing(name));
        }
        d.notice(format!("database \"{name}\" does not exist, skipping"));
        return Ok(());
    };
    if database.oid == d.database {
        return Err(Error::new(
            SqlState::OBJECT_IN_USE,
            "cannot drop the currently open database",
        ));
    }
    if database.template {
        return Err(Error::new(
            SqlState::WRONG_OBJECT_TYPE,
            "cannot drop a template database",
        ));
    }
    d.must_own(database.owner, "database", name)?;
    super::database_use::refuse_with_subscriptions(d, &database).await?;
    // Before any lock, which one of those sessions may hold.
    match force {
        true => super::database_use::end_sessions(d, &database).await?,
        false => super::database_use::require_unused(d, &database).await?,
    }
    let database = d.lock_database(database.oid).await?;
    // Temporary objects of sessions that have just ended are being dropped in the background, under their schema's lock.
    let schemas: Vec<ObjectId> = d.catalog.schemas(database.oid).map(|it| it.oid).collect();
    for schema in schemas {
        if !d.refresh(schema, LockMode::Update).await? {
            let message = "a schema of the database was dropped by another transaction";
            return Err(Error::new(SqlState::SERIALIZATION_FAILURE, message));
        }
    }
    super::large_objects::hand_over(d, database.oid, |_| true, None).await?;
    super::sagas::hand_over(d, database.oid, |_| true, None).await?;
    let tables: Vec<ObjectId> = d.catalog.tables(database.oid).map(|t| t.oid).collect();
    for oid in tables {
        let table = d.lock_table(oid).await?;
        for key in store::names_of(&Descriptor::Table((*table).clone())) {
            d.txn.delete(key)?;
        }
        super::cleanup::mark(d.txn, table.data_id)?;
        d.remove(oid)?;
    }
    let views: Vec<_> = d.catalog.views(database.oid).cloned().collect();
    for view in views {
        d.txn
            .delete(store::name_key(NameKind::Relation, view.schema, &view.name))?;
        d.remove(view.oid)?;
    }
    let sequences: Vec<_> = d.catalog.sequences(database.oid).cloned().collect();
    for sequence in sequences {
        super::drop::remove_sequence(d, &sequence).await?;
    }
    let types: Vec<_> = d.catalog.named_types(database.oid).cloned().collect();
    for named in types {
        d.free_name(NameKind::Type, named.schema, &named.name)
            .await?;
        d.remove(named.oid)?;
    }
    for routine in d
        .catalog
        .routines(database.oid)
        .map(|it| it.oid)
        .collect::<Vec<_>>()
    {
        super::routine::dependents::remove(d, routine).await?;
    }
    let schemas: Vec<_> = d.catalog.schemas(database.oid).cloned().collect();
    for schema in schemas {
        d.free_name(NameKind::Schema, database.oid, &schema.name)
            .await?;
        d.remove(schema.oid)?;
    }
    d.free_name(NameKind::Database, 0, &database.name).await?;
    d.remove(database.oid)
}

pub(super) fn database_missing(name: &str) -> Error {
    Error::new(
        SqlState::INVALID_CATALOG_NAME,
        format!("database \"{name}\" does not exist"),
    )
}

//! CREATE DATABASE, and the options that ALTER DATABASE shares with it.

use super::context::DdlContext;
use super::namespace::database_missing;
use crate::access::roles::DATABASE_OWNER;
use crate::access::{Grants, Privileges, denied};
use crate::backup;
use crate::catalog::Catalog;
use crate::catalog::descriptor::*;
use crate::catalog::store::{self, NameKind, TEMPLATE0_OID, TEMPLATE1_OID};
use syntax::DatabaseOptions;
use txn::kv::LockMode;
use types::{Error, Result, SqlState};

/// Makes a copy of the database called `template`, or else of `template1`.
pub(super) async fn create(
    d: &mut DdlContext<'_>,
    name: String,
    owner: Option<ObjectId>,
    template: Option<String>,
    options: &DatabaseOptions,
) -> Result<()> {
    let creator = d.catalog.role(d.owner());
    if !creator.is_some_and(|role| role.superuser || role.create_database) {
        return Err(denied("permission denied to create database"));
    }
    let owner = owner.unwrap_or_else(|| d.owner());
    d.rights().must_become(owner)?;
    let template = hold_template(d, template).await?;
    if d.name_is_taken(NameKind::Database, 0, &name).await? {
        return Err(store::name_taken(NameKind::Database, &name));
    }
    let inherited = template
        .as_ref()
        .map(|it| it.locale.clone())
        .unwrap_or_default();
    let locale = super::locale::of(&options.locale, &inherited)?;
    // PostgreSQL asks for `template0`. But scripts are written for a `template1` that has the server's locale.
    let has_tables = |it: &Database| d.catalog.tables(it.oid).next().is_some();
    if locale.order != inherited.order && template.as_ref().is_some_and(has_tables) {
        let [new, old] = [&locale, &inherited].map(|it| it.icu.as_ref().unwrap_or(&it.collate));
        let message = format!(
            "new collation ({new}) is incompatible with the collation of the template database ({old})"
        );
        return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message).hint(
            "Use the same collation as in the template database, or use template0 as template.",
        ));
    }
    let mut made = Database {
        locale,
        name,
        owner,
        ..Database::default()
    };
    set_options(d, &mut made, options)?;
    match template {
        Some(template) => copy(d, made, &template).await,
        None => make_empty(d, made).await,
    }
}

/// Applies those that are given.
pub(super) fn set_options(
    d: &DdlContext<'_>,
    database: &mut Database,
    options: &DatabaseOptions,
) -> Result<()> {
    if options.allows_connections == Some(false) && database.oid == d.database {
        let message = "cannot disallow connections for current database";
        return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    let opens = options.allows_connections == Some(true) || options.is_template == Some(false);
    if opens && database.oid == TEMPLATE0_OID {
        return Err(Error::unsupported("making template0 an ordinary database"));
    }
    if let Some(limit) = options.connection_limit {
        database.connection_limit = super::role::connection_limit(limit)?;
    }
    if let Some(allows) = options.allows_connections {
        database.refuses_connections = !allows;
    }
    database.template = options.is_template.unwrap_or(database.template);
    Ok(())
}

/// Keeps it from being dropped or renamed. `None`: there is nothing to copy.
async fn hold_template(d: &mut DdlContext<'_>, name: Option<String>) -> Result<Option<Database>> {
    let missing = |name: &str| {
        let missing = database_missing(name);
        Error::new(missing.state, format!("template {}", missing.message))
    };
    let name = name.as_deref().unwrap_or("template1");
    let found = d.catalog.database_by_name(name).cloned();
    let found = found.ok_or_else(|| missing(name))?;
    if is_untouched(d.catalog, &found) {
        return Ok(None);
    }
    d.refresh(found.oid, LockMode::Share).await?;
    let template = d.catalog.database(found.oid);
    let template = template.ok_or_else(|| missing(&found.name))?;
    if !template.template && !d.rights().inherits(template.owner) {
        let name = &template.name;
        return Err(denied(format!(
            "permission denied to copy database \"{name}\""
        )));
    }
    Ok(Some((**template).clone()))
}

/// Whether it is a built-in template as the cluster began with it. To copy it would take a look at all definitions of the cluster.
fn is_untouched(catalog: &Catalog, template: &Database) -> bool {
    let public = catalog.schema_by_name(template.oid, "public");
    let mut default_acls = catalog.roles().flat_map(|role| &role.default_acls);
    [TEMPLATE0_OID, TEMPLATE1_OID].contains(&template.oid)
        && template.locale.is_default()
        && backup::is_empty(catalog, template)
        && public.is_some_and(|it| it.owner == DATABASE_OWNER && it.grants == public_grants())
        && default_acls.all(|it| it.database != template.oid)
}

fn public_grants() -> Grants {
    Grants::of_public_schema(DATABASE_OWNER, Privileges::USAGE)
}

/// With its `public` schema.
async fn make_empty(d: &mut DdlContext<'_>, mut made: Database) -> Result<()> {
    let database = d.ids.object_id().await?;
    made.oid = database;
    d.claim_name(NameKind::Database, 0, &made.name, database)
        .await?;
    d.put(Descriptor::Database(made))?;
    let schema = d.ids.object_id().await?;
    d.claim_name(NameKind::Schema, database, "public", schema)
        .await?;
    d.put(Descriptor::Schema(Schema {
        oid: schema,
        database,
        name: "public".into(),
        owner: DATABASE_OWNER,
        grants: public_grants(),
        comment: Some("standard public schema".into()),
    }))
}

/// As in PostgreSQL, objects keep their owners and privileges, and the database gets none of its template's privileges and settings.
async fn copy(d: &mut DdlContext<'_>, made: Database, template: &Database) -> Result<()> {
    // Its rows would be copied, and its definitions not.
    if d.txn.has_writes() {
        let message = "CREATE DATABASE cannot copy a template in a transaction that has written";
        let error = Error::new(SqlState::ACTIVE_SQL_TRANSACTION, message);
        return Err(error.hint("Send it as a statement of its own."));
    }
    let view = d.newest_view().await?;
    let copied = backup::copy_database(template, view, d.ids, d.txn, d.statement).await?;
    for mut descriptor in copied.descriptors {
        if let Descriptor::Database(copy) = &mut descriptor {
            let made = made.clone();
            (copy.name, copy.owner, copy.grants) = (made.name, made.owner, made.grants);
            (copy.comment, copy.connection_limit) = (made.comment, made.connection_limit);
            (copy.template, copy.refuses_connections) = (made.template, made.refuses_connections);
            copy.locale = made.locale;
        }
        for (key, oid, _) in backup::claims(&descriptor) {
            store::write_name(d.txn, key, oid)?;
        }
        d.put_unchecked(descriptor)?;
    }
    copied.notes.into_iter().for_each(|note| d.notice(note));
    for role in copied.roles {
        let mut changed = (*d.lock_role(role.oid).await?).clone();
        // Without those of databases that are gone.
        let kept = d.catalog.default_acls(&changed).cloned();
        changed.default_acls = kept.chain(role.default_acls).collect();
        d.put(Descriptor::Role(changed))?;
    }
    Ok(())
}

//! CREATE, ALTER, DROP and COMMENT ON EXTENSION: changes of a list in the database's descriptor.

pub(crate) mod members;

use super::DdlContext;
use super::drop::{Plan, remove_schema};
use super::drop_type::OfTypes;
use super::names::ident;
use crate::access::Privileges;
use crate::catalog::descriptor::{Descriptor, ObjectId, PG_CATALOG_OID};
use crate::catalog::extensions::{Extension, Extensions};
use crate::catalog::routines::Language;
use crate::catalog::store::{self, NameKind};
use crate::functions::extensions::{Available, PLPGSQL};
use sqlparser::ast::{CreateExtension, DropExtension, Ident, ReferentialAction};
use types::packed::KINDS;
use types::{Error, Result, SqlState};

pub(super) async fn create(
    d: &mut DdlContext<'_>,
    create: &CreateExtension,
) -> Result<&'static str> {
    let name = ident(&create.name);
    let available = Available::named(&name)?;
    let exists = |d: &DdlContext<'_>| {
        has_plpgsql(d, &name) || d.catalog.extension_by_name(d.database, &name).is_some()
    };
    if !exists(d) {
        d.rights().require_on(d.database, Privileges::CREATE)?;
        d.lock_lists().await?;
    }
    if exists(d) {
        let text = format!("extension \"{name}\" already exists");
        if !create.if_not_exists {
            return Err(Error::new(SqlState::DUPLICATE_OBJECT, text));
        }
        d.notice_of(SqlState::DUPLICATE_OBJECT, format!("{text}, skipping"));
        return Ok("CREATE EXTENSION");
    }
    if create
        .version
        .as_ref()
        .is_some_and(|asked| asked.value != available.version)
    {
        d.notice(format!(
            "extension \"{name}\" has only version \"{}\"",
            available.version
        ));
    }
    if name == PLPGSQL {
        change(d, |all| all.plpgsql_dropped = false).await?;
        return Ok("CREATE EXTENSION");
    }
    let is_missing = |it: &&str| d.catalog.extension_by_name(d.database, it).is_none();
    if let Some(required) = available.required().filter(is_missing) {
        if !create.cascade {
            let message = format!("required extension \"{required}\" is not installed");
            return Err(Error::new(SqlState::UNDEFINED_OBJECT, message)
                .hint("Use CREATE EXTENSION ... CASCADE to install required extensions too."));
        }
        d.notice(format!("installing required extension \"{required}\""));
        install(d, Available::named(required)?, create.schema.as_ref()).await?;
    }
    install(d, available, create.schema.as_ref()).await?;
    Ok("CREATE EXTENSION")
}

async fn install(
    d: &mut DdlContext<'_>,
    available: &Available,
    schema: Option<&Ident>,
) -> Result<()> {
    let schema = match available.is_relocatable() {
        true => schema_for(d, available.name, schema).await?,
        false => PG_CATALOG_OID,
    };
    let members = match available.script() {
        Some(script) => members::create(d, available.name, script, schema).await?,
        None => Vec::new(),
    };
    let extension = Extension {
        oid: d.ids.object_id().await?,
        database: d.database,
        schema,
        name: available.name.into(),
        owner: d.owner(),
        comment: Some(available.comment.into()),
        members,
    };
    if let Some(wrapper) = crate::foreign::wrapper_of(available.name) {
        super::foreign::create_wrapper(d, wrapper, extension.oid).await?;
    }
    change(d, |all| all.installed.push(extension)).await
}

/// `SET SCHEMA`, or without a schema `UPDATE`.
pub(super) async fn alter(
    d: &mut DdlContext<'_>,
    name: &Ident,
    schema: Option<&Ident>,
) -> Result<&'static str> {
    let name = ident(name);
    let at = lock(d, &name).await?;
    let is_relocatable = Available::named(&name)?.is_relocatable();
    match (at.filter(|_| is_relocatable), schema) {
        (_, None) => d.notice(format!(
            "version \"{}\" of extension \"{name}\" is already installed",
            Available::named(&name)?.version
        )),
        (None, _) => {
            return Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                format!("extension \"{name}\" does not support SET SCHEMA"),
            ));
        }
        (Some(at), _) => {
            let schema = schema_for(d, &name, schema).await?;
            let members = d.catalog.extensions(d.database)[at].members.clone();
            members::relocate(d, &members, schema).await?;
            change(d, |all| all.installed[at].schema = schema).await?;
        }
    }
    Ok("ALTER EXTENSION")
}

/// 42704 unless there is such a language.
pub(super) fn require_language(d: &DdlContext<'_>, name: &str) -> Result<()> {
    if has_plpgsql(d, name) || matches!(name, "sql" | "c" | "internal") {
        return Ok(());
    }
    let message = format!("language \"{name}\" does not exist");
    Err(Error::new(SqlState::UNDEFINED_OBJECT, message))
}

/// ALTER LANGUAGE … OWNER TO, which dumps have. It is checked and not kept: the privileges on languages are fixed.
pub(super) fn alter_language(
    d: &mut DdlContext<'_>,
    name: &Ident,
    owner: ObjectId,
) -> Result<&'static str> {
    let name = ident(name);
    require_language(d, &name)?;
    if owner != store::BOOTSTRAP_ROLE_OID {
        d.must_own(store::BOOTSTRAP_ROLE_OID, "language", &name)?;
        d.notice("the owner of a language is not kept");
    }
    Ok("ALTER LANGUAGE")
}

pub(super) async fn comment(
    d: &mut DdlContext<'_>,
    name: &str,
    comment: Option<String>,
) -> Result<()> {
    match lock(d, name).await? {
        Some(at) => change(d, |all| all.installed[at].comment = comment).await,
        // Old dumps repeat the comment that it has.
        None if comment.as_deref() == Some(Available::named(name)?.comment) => Ok(()),
        None => {
            d.notice(format!("a comment on extension \"{name}\" is not kept"));
            Ok(())
        }
    }
}

pub(super) async fn drop(d: &mut DdlContext<'_>, drop: &DropExtension) -> Result<&'static str> {
    let mut names = Vec::from_iter(drop.names.iter().map(ident));
    // Those that require another go before it.
    names.sort_by_key(|name| !Available::named(name).is_ok_and(|it| it.required().is_some()));
    for name in names {
        let at = match lock(d, &name).await {
            Err(missing) if drop.if_exists && missing.state == SqlState::UNDEFINED_OBJECT => {
                d.notice(format!("{}, skipping", missing.message));
                continue;
            }
            found => found?,
        };
        let (mut plan, mut dependents) = (Plan::default(), OfTypes::default());
        match at {
            Some(at) => {
                dependents.add_extension(d, &d.catalog.extensions(d.database)[at], &mut plan)?
            }
            None => {
                d.must_own(store::BOOTSTRAP_ROLE_OID, "extension", &name)?;
                plan.add_routines(d, "language plpgsql", |own| {
                    own.language == Language::Plpgsql && own.aggregate.is_none()
                });
                change(d, |all| all.plpgsql_dropped = true).await?;
            }
        }
        let members = at.map(|at| d.catalog.extensions(d.database)[at].members.clone());
        let cascade = drop.cascade_or_restrict == Some(ReferentialAction::Cascade);
        plan.execute(d, &format!("extension {name}"), cascade)
            .await?;
        dependents.drop(d).await?;
        for member in members.unwrap_or_default() {
            if let Some(schema) = d.catalog.schema(member.object).cloned() {
                Box::pin(remove_schema(d, &schema, cascade)).await?;
            }
        }
    }
    Ok("DROP EXTENSION")
}

/// Changes the list of the current database.
pub(super) async fn change(
    d: &mut DdlContext<'_>,
    edit: impl FnOnce(&mut Extensions),
) -> Result<()> {
    let mut database = (*d.lock_lists().await?).clone();
    edit(&mut database.extensions);
    d.put(Descriptor::Database(database))
}

/// Locks the list and finds an extension of the current user in it. `None`: the one that every database begins with.
async fn lock(d: &mut DdlContext<'_>, name: &str) -> Result<Option<usize>> {
    if has_plpgsql(d, name) {
        return Ok(None);
    }
    let all = &d.lock_database(d.database).await?.extensions.installed;
    let at = all.iter().position(|own| own.name == name).ok_or_else(|| {
        Error::new(
            SqlState::UNDEFINED_OBJECT,
            format!("extension \"{name}\" does not exist"),
        )
    })?;
    d.must_own(all[at].owner, "extension", name)?;
    Ok(Some(at))
}

/// The schema that an extension goes to, which must not have a type with the name of one of its own.
async fn schema_for(
    d: &mut DdlContext<'_>,
    name: &str,
    schema: Option<&Ident>,
) -> Result<ObjectId> {
    let schema = match schema.map(ident).as_deref() {
        Some("pg_catalog") => return Ok(PG_CATALOG_OID),
        schema => d.creation_schema(schema).await?.oid,
    };
    for kind in KINDS.iter().filter(|it| it.extension == Some(name)) {
        if d.name_is_taken(NameKind::Type, schema, kind.name).await? {
            return Err(store::name_taken(NameKind::Type, kind.name));
        }
    }
    Ok(schema)
}

fn has_plpgsql(d: &DdlContext<'_>, name: &str) -> bool {
    name == PLPGSQL && d.catalog.require_plpgsql(d.database).is_ok()
}

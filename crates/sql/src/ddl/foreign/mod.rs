//! Definitions of foreign data ([`crate::catalog::foreign`]): wrappers, servers and user mappings here, tables in [`table`].

mod import;
pub(super) mod table;

use super::names::ident;
use super::{DdlContext, lesser};
use crate::access::{Grants, Object, PUBLIC, Privileges};
use crate::catalog::descriptor::{ObjectId, PG_CATALOG_OID};
use crate::catalog::foreign::{Server, UserMapping, Wrapper};
use crate::catalog::lesser::{Definition, Lesser, LesserKind};
use crate::foreign::options::{self, Place};
use sqlparser::ast::Ident;
use syntax::foreign_data::{CreateServer, ForeignStatement, MappingChange};
use types::{Error, Result, SqlState};

/// Returns the command tag.
pub(super) async fn execute(
    d: &mut DdlContext<'_>,
    statement: &ForeignStatement,
) -> Result<&'static str> {
    match statement {
        ForeignStatement::CreateServer(create) => create_server(d, create).await?,
        ForeignStatement::UserMapping {
            user,
            server,
            change,
        } => match change_mapping(d, user, server, change).await {
            Err(missing)
                if missing.state == SqlState::UNDEFINED_OBJECT
                    && matches!(change, MappingChange::Drop { if_exists: true }) =>
            {
                d.notice(format!("{}, skipping", missing.message))
            }
            done => done?,
        },
        ForeignStatement::CreateTable {
            table,
            server,
            options,
        } => table::create(d, table, server, options).await?,
        ForeignStatement::DropTables {
            names,
            if_exists,
            cascade,
        } => super::drop::drop_relations(d, "foreign table", *if_exists, names, *cascade).await?,
        ForeignStatement::CommentOnTable(name, comment) => {
            let comment = comment.clone().filter(|it| !it.is_empty());
            super::comment::comment_on_table(d, "foreign table", name, comment).await?
        }
        ForeignStatement::Import(import) => import::execute(d, import).await?,
    }
    Ok(statement.tag())
}

/// With the extension that brings it.
pub(super) async fn create_wrapper(
    d: &mut DdlContext<'_>,
    name: &str,
    of_extension: ObjectId,
) -> Result<()> {
    let wrapper = Wrapper {
        of_extension,
        grants: Grants::default(),
    };
    add(d, name.into(), d.owner(), Definition::Wrapper(wrapper)).await
}

/// A server that the role may change.
pub(super) fn owned_server(d: &DdlContext<'_>, name: &str) -> Result<Lesser> {
    let found = d
        .catalog
        .foreign_object(d.database, LesserKind::Server, name)?;
    d.must_own(found.owner, found.noun, name)?;
    d.catalog
        .lesser(found.oid)
        .cloned()
        .ok_or_else(|| super::context::gone(found.oid))
}

/// The new owner of a server must be one that could have made it.
pub(super) fn check_owner(d: &DdlContext<'_>, own: &Lesser) -> Result<()> {
    match own
        .server()
        .and_then(|it| d.catalog.lesser(it.wrapper)?.object(d.database))
    {
        Some(wrapper) if !d.is_superuser() => {
            d.rights().of(own.owner).require(wrapper, Privileges::USAGE)
        }
        _ => Ok(()),
    }
}

/// A server or wrapper on which the role has USAGE.
fn usable<'d>(d: &'d DdlContext<'_>, kind: LesserKind, name: &Ident) -> Result<Object<'d>> {
    let found = d.catalog.foreign_object(d.database, kind, &ident(name))?;
    d.rights().require(found, Privileges::USAGE)?;
    Ok(found)
}

async fn add(
    d: &mut DdlContext<'_>,
    name: String,
    owner: ObjectId,
    definition: Definition,
) -> Result<()> {
    let oid = d.ids.object_id().await?;
    lesser::put(
        d,
        Lesser {
            oid,
            schema: PG_CATALOG_OID,
            name,
            owner,
            comment: None,
            definition,
        },
    )
}

fn exists(d: &mut DdlContext<'_>, message: String, if_not_exists: bool) -> Result<()> {
    if !if_not_exists {
        return Err(Error::new(SqlState::DUPLICATE_OBJECT, message));
    }
    d.notice_of(SqlState::DUPLICATE_OBJECT, format!("{message}, skipping"));
    Ok(())
}

async fn create_server(d: &mut DdlContext<'_>, create: &CreateServer) -> Result<()> {
    d.lock_lists().await?;
    let name = ident(&create.name);
    if d.catalog
        .foreign_object(d.database, LesserKind::Server, &name)
        .is_ok()
    {
        return exists(
            d,
            format!("server \"{name}\" already exists"),
            create.if_not_exists,
        );
    }
    let server = Server {
        wrapper: usable(d, LesserKind::Wrapper, &create.wrapper)?.oid,
        server_type: create.server_type.clone(),
        version: create.version.clone(),
        options: options::new(&create.options, Place::Server, d.is_superuser())?,
        grants: Grants::default(),
    };
    add(d, name, d.owner(), Definition::Server(server)).await
}

async fn change_mapping(
    d: &mut DdlContext<'_>,
    user: &Ident,
    server: &Ident,
    change: &MappingChange,
) -> Result<()> {
    d.lock_lists().await?;
    let role = match ident(user).as_str() {
        "public" => PUBLIC,
        _ => d.role_named(user)?,
    };
    let name = ident(server);
    let server = match owned_server(d, &name) {
        Err(_) if role == d.owner() => usable(d, LesserKind::Server, server)?.oid,
        owned => owned?.oid,
    };
    let user = d.catalog.mapped_user(role);
    let message = |fact: &str| format!("user mapping for \"{user}\" {fact} for server \"{name}\"");
    match (
        change,
        d.catalog.user_mapping(d.database, server, role).cloned(),
    ) {
        (MappingChange::Create { if_not_exists, .. }, Some(_)) => {
            exists(d, message("already exists"), *if_not_exists)
        }
        (MappingChange::Create { options, .. }, None) => {
            let options = options::new(options, Place::UserMapping, d.is_superuser())?;
            add(
                d,
                String::new(),
                role,
                Definition::UserMapping(UserMapping { server, options }),
            )
            .await
        }
        (_, None) => Err(Error::new(
            SqlState::UNDEFINED_OBJECT,
            message("does not exist"),
        )),
        (MappingChange::Alter(changes), Some(mut own)) => {
            if let Definition::UserMapping(mapping) = &mut own.definition {
                options::change(
                    &mut mapping.options,
                    changes,
                    Place::UserMapping,
                    d.is_superuser(),
                )?;
            }
            lesser::put(d, own)
        }
        (MappingChange::Drop { .. }, Some(own)) => lesser::drop_all(d, &[own], false).await,
    }
}

//! How a role reaches a foreign server: the server's options together with those of its user mapping.

use super::options::{Place, of_connection};
use crate::access::PUBLIC;
use crate::catalog::descriptor::ObjectId;
use crate::catalog::foreign::Options;
use crate::context::StatementContext;
use crate::dblink::{Destination, password_required};
use std::collections::BTreeMap;
use std::sync::Arc;
use types::{Error, Result, SqlState};

/// See the module.
#[derive(Clone)]
pub(crate) struct Login {
    pub(super) server: ObjectId,
    pub(super) server_name: String,
    pub(super) server_options: Options,
    pub(super) mapping: ObjectId,
    /// libpq's connection string, with the password.
    pub(super) connection: String,
    /// The role's name if the mapping names no user, else empty.
    pub(super) default_user: String,
    database: Arc<str>,
    /// It needs no password.
    pub(super) is_trusted: bool,
}

impl Login {
    /// For postgres_fdw: 55000 for a server of another wrapper, 2F003 if the role needs a password and has none.
    pub fn new(server: ObjectId, role: ObjectId, ctx: &StatementContext) -> Result<Login> {
        let own = ctx.catalog.lesser(server).and_then(|it| it.server());
        let wrapper = own.map(|it| ctx.catalog.foreign_name(it.wrapper));
        if let Some(other) = wrapper.filter(|it| *it != super::EXTENSION) {
            let message = format!("foreign-data wrapper \"{other}\" has no handler");
            return Err(Error::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                message,
            ));
        }
        let (mut login, mapping) = Login::with_mapping(server, role, ctx)?;
        login.is_trusted |= mapping.flag("password_required") == Some(false);
        if !login.is_trusted && mapping.get("password").is_none_or(str::is_empty) {
            return Err(password_required(
                "Non-superusers must provide a password in the user mapping.",
            ));
        }
        if login.server_options.get("application_name").is_none() {
            login.connection += " application_name=postgres_fdw";
        }
        Ok(login)
    }

    /// For dblink, which takes a server of any wrapper and has its own rule for passwords.
    pub fn of_link(server: ObjectId, ctx: &StatementContext) -> Result<Login> {
        Ok(Login::with_mapping(server, ctx.settings.authority.role, ctx)?.0)
    }

    pub fn destination(&self) -> Destination<'_> {
        Destination {
            connection: &self.connection,
            user: &self.default_user,
            database: &self.database,
            is_trusted: self.is_trusted,
            // Only superusers can have set such options.
            may_name_files: true,
        }
    }

    /// Also gives the options of the mapping. 42704 if there is none.
    fn with_mapping(
        server: ObjectId,
        role: ObjectId,
        ctx: &StatementContext,
    ) -> Result<(Login, &Options)> {
        let (catalog, database) = (&ctx.catalog, ctx.settings.authority.database);
        let (server_name, role_name) = (catalog.foreign_name(server), catalog.role_text(role));
        let found = [role, PUBLIC].into_iter().find_map(|role| {
            let own = catalog.user_mapping(database, server, role)?;
            Some((
                own.oid,
                &own.user_mapping()?.options,
                &catalog.lesser(server)?.server()?.options,
            ))
        });
        let Some((mapping, options, server_options)) = found else {
            let message = format!(
                "user mapping not found for user \"{role_name}\", server \"{server_name}\""
            );
            return Err(Error::new(SqlState::UNDEFINED_OBJECT, message));
        };
        let pairs = of_connection(server_options, Place::Server)
            .chain(of_connection(options, Place::UserMapping));
        let pairs = BTreeMap::from_iter(pairs.cloned()).into_iter();
        let pairs = pairs.map(|(name, value)| {
            format!(
                "{name}='{}'",
                value.replace('\\', "\\\\").replace('\'', "\\'")
            )
        });
        let login = Login {
            server,
            server_name: server_name.into(),
            server_options: server_options.clone(),
            mapping,
            connection: Vec::from_iter(pairs).join(" "),
            default_user: match options.get("user") {
                None | Some("") => role_name,
                Some(_) => String::new(),
            },
            database: Arc::clone(&ctx.settings.database),
            is_trusted: ctx.rights().of(role).is_superuser,
        };
        Ok((login, options))
    }
}

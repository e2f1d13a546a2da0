//! CREATE and ALTER of roles and databases.

use super::access::{AccessStatement, MemberChange, SettingChange};
use super::unkept::Unkept;
use super::{DatabaseOptions, ExtraStatement, RoleChange, define, define_extra};
use crate::SetValue;
use crate::keywords::Keyword as K;
use crate::lexer::Symbol;
use crate::names::{LABELS, folded};
use crate::parser::Parser;
use crate::statement::Statement;
use sqlparser::ast::{self, AlterRoleOperation, Ident};
use types::{Error, Result};

impl Parser<'_> {
    /// After CREATE ROLE, USER or GROUP.
    pub(super) fn create_role(&mut self, login: bool) -> Result<Statement> {
        let name = self.role()?;
        let change = RoleChange {
            can_login: Some(login),
            ..RoleChange::default()
        };
        let change = self.role_attributes(&name, change)?;
        Ok(define_extra(ExtraStatement::CreateRole { name, change }))
    }

    /// After ALTER ROLE or USER.
    pub(super) fn alter_role(&mut self) -> Result<Statement> {
        if self.eat(K::All) {
            return self.role_setting(None);
        }
        let name = self.role()?;
        if self.eat_all(&[K::Rename, K::To]) {
            let role_name = self.role()?;
            return Ok(define(ast::Statement::AlterRole {
                name,
                operation: AlterRoleOperation::RenameRole { role_name },
            }));
        }
        if self.at_any(&[K::Set, K::Reset, K::In]) {
            return self.role_setting(Some(name));
        }
        if let Some(verb) = self.eat_any(&[K::Add, K::Drop]) {
            self.expect(K::User)?;
            let change = MemberChange {
                revokes: verb == K::Drop,
                roles: vec![name],
                members: self.list(Self::role)?,
                ..MemberChange::default()
            };
            return Ok(AccessStatement::Members {
                change,
                tag: "ALTER ROLE",
            }
            .into());
        }
        let change = self.role_attributes(&name, RoleChange::default())?;
        Ok(define_extra(ExtraStatement::AlterRole { name, change }))
    }

    fn role_setting(&mut self, role: Option<Ident>) -> Result<Statement> {
        let database = match self.eat_all(&[K::In, K::Database]) {
            true => Some(self.column_id()?),
            false => None,
        };
        self.stored_setting(role, database, "ALTER ROLE")
    }

    /// After ALTER SYSTEM.
    pub(super) fn alter_system(&mut self) -> Result<Statement> {
        Ok(AccessStatement::System(self.setting_change()?).into())
    }

    /// SET or RESET, as in a session.
    fn setting_change(&mut self) -> Result<SettingChange> {
        let first = self.peek();
        if !self.at_any(&[K::Set, K::Reset]) {
            return Err(self.unexpected());
        }
        Ok(match self.statement()? {
            Statement::Set {
                name,
                value: SetValue::Text(value),
                local: false,
            } => SettingChange::Set { name, value },
            Statement::Set {
                name, local: false, ..
            }
            | Statement::Reset(name) => SettingChange::Reset(name),
            Statement::ResetAll => SettingChange::ResetAll,
            _ => return Err(self.error_at(first, "syntax error")),
        })
    }

    fn stored_setting(
        &mut self,
        role: Option<Ident>,
        database: Option<Ident>,
        tag: &'static str,
    ) -> Result<Statement> {
        let change = self.setting_change()?;
        Ok(AccessStatement::Setting {
            role,
            database,
            change,
            tag,
        }
        .into())
    }

    /// IN ROLE, ROLE, ADMIN and their older names.
    fn role_members(&mut self, name: &Ident) -> Result<Option<MemberChange>> {
        let mut change = MemberChange::default();
        if self.eat_all(&[K::In, K::Role]) || self.eat_all(&[K::In, K::Group]) {
            change.roles = self.list(Self::role)?;
            change.members.push(name.clone());
        } else if let Some(word) = self.eat_any(&[K::Role, K::User, K::Admin]) {
            change.members = self.list(Self::role)?;
            change.roles.push(name.clone());
            change.admin = Some(word == K::Admin);
        } else {
            return Ok(None);
        }
        Ok(Some(change))
    }

    /// Attributes up to the end of the statement.
    fn role_attributes(&mut self, name: &Ident, mut change: RoleChange) -> Result<RoleChange> {
        self.eat(K::With);
        while !self.at_end() && !self.at(Symbol::Semicolon) {
            if self.eat(K::Password) {
                change.password = Some(match self.eat(K::Null) {
                    true => None,
                    false => Some(self.string()?),
                });
                continue;
            }
            if self.eat_all(&[K::Encrypted, K::Password]) {
                change.password = Some(Some(self.string()?));
                continue;
            }
            if self.eat_all(&[K::Connection, K::Limit]) {
                change.connection_limit = Some(self.integer()?);
                continue;
            }
            if self.eat_all(&[K::Valid, K::Until]) {
                change.valid_until = Some(self.string()?);
                continue;
            }
            if let Some(members) = self.role_members(name)? {
                change.memberships.push(members);
                continue;
            }
            let first = self.peek();
            let word = folded(&self.label()?);
            match word.as_str() {
                "superuser" => change.superuser = Some(true),
                "nosuperuser" => change.superuser = Some(false),
                "login" => change.can_login = Some(true),
                "nologin" => change.can_login = Some(false),
                "createdb" => change.create_database = Some(true),
                "nocreatedb" => change.create_database = Some(false),
                "createrole" => change.create_role = Some(true),
                "nocreaterole" => change.create_role = Some(false),
                "inherit" | "noinherit" => change.inherit = Some(word == "inherit"),
                "replication" | "noreplication" => change.replication = Some(word == "replication"),
                "bypassrls" | "nobypassrls" => {
                    change.bypass_row_security = Some(word == "bypassrls")
                }
                "unencrypted" => {
                    return Err(types::Error::new(
                        types::SqlState::FEATURE_NOT_SUPPORTED,
                        "UNENCRYPTED PASSWORD is no longer supported",
                    )
                    .hint("Remove UNENCRYPTED to store the password in encrypted form instead."));
                }
                // PostgreSQL ignores it, too.
                "sysid" => drop(self.integer()?),
                _ => {
                    let message = format!("unrecognized role option \"{word}\"");
                    return Err(self.refuse(first, message));
                }
            }
        }
        Ok(change)
    }

    /// After CREATE DATABASE.
    pub(super) fn create_database(&mut self) -> Result<Statement> {
        let name = self.column_id()?;
        self.eat(K::With);
        let (mut owner, mut template, mut options) = (None, None, DatabaseOptions::default());
        while !self.at_end() && !self.at(Symbol::Semicolon) {
            let first = self.peek();
            let Some(option) = self.database_option(&mut options)? else {
                continue;
            };
            match option.as_str() {
                _ if self.eat(K::Default) => {}
                "owner" => owner = Some(self.option_name()?),
                "encoding" => {
                    let encoding = self.option_name()?.value;
                    let known = ["utf8", "utf-8", "default", "unicode"];
                    if !known.contains(&encoding.to_ascii_lowercase().as_str()) {
                        return Err(Error::unsupported(format!("encoding {encoding}")));
                    }
                }
                "template" => template = Some(self.option_name()?),
                "tablespace" if self.option_name()?.value != "pg_default" => {
                    return Err(Error::unsupported("TABLESPACE"));
                }
                "tablespace" => {}
                "strategy" | "collation_version" => drop(self.option_name()?),
                "locale" | "lc_collate" | "lc_ctype" | "locale_provider" | "icu_locale"
                | "builtin_locale" => {
                    let value = self.option_name()?.value;
                    options.locale.insert(option.clone(), value);
                }
                "icu_rules" => return Err(Error::unsupported("ICU_RULES")),
                "oid" => {
                    self.option_name()?;
                    self.leave_out("OID of a database".to_owned(), Unkept::DatabaseId);
                }
                _ => {
                    let message = format!("option \"{option}\" not recognized");
                    return Err(self.refuse(first, message));
                }
            }
        }
        Ok(define_extra(ExtraStatement::CreateDatabase {
            name,
            owner,
            template,
            options,
        }))
    }

    /// Takes one of the [`DatabaseOptions`]. Of another option it returns the name, and leaves the value.
    fn database_option(&mut self, options: &mut DatabaseOptions) -> Result<Option<String>> {
        let option = folded(&self.label()?);
        if option == "connection" {
            self.expect(K::Limit)?;
        }
        self.eat(Symbol::Equal);
        let flag = match option.as_str() {
            "connection" | "connection_limit" => {
                let limit = if self.eat(K::Default) {
                    -1
                } else {
                    self.integer()?
                };
                options.connection_limit = Some(limit);
                return Ok(None);
            }
            "is_template" => &mut options.is_template,
            "allow_connections" => &mut options.allows_connections,
            _ => return Ok(Some(option)),
        };
        *flag = match self.option_name()?.value.to_ascii_lowercase().as_str() {
            "default" => None,
            value => Some(crate::session::boolean_option(&option, value)?),
        };
        Ok(None)
    }

    /// After ALTER DATABASE and its name.
    fn database_options(&mut self) -> Result<DatabaseOptions> {
        let mut options = DatabaseOptions::default();
        self.eat(K::With);
        while !self.at_end() && !self.at(Symbol::Semicolon) {
            let first = self.peek();
            if let Some(option) = self.database_option(&mut options)? {
                return Err(self.refuse(first, format!("option \"{option}\" not recognized")));
            }
        }
        Ok(options)
    }

    /// An option's value as a name: a word, a literal or a number.
    fn option_name(&mut self) -> Result<Ident> {
        if self.at_string() {
            return Ok(Ident::with_quote('"', self.string()?));
        }
        match self.is_name(0, LABELS) {
            true => self.label(),
            false => Ok(Ident::new(self.integer()?.to_string())),
        }
    }

    /// `name` or `prefix.name`.
    fn parameter_name(&mut self) -> Result<String> {
        let first = folded(&self.label()?);
        match self.eat(Symbol::Dot) {
            true => Ok(format!("{first}.{}", folded(&self.label()?))),
            false => Ok(first),
        }
    }

    /// After ALTER DATABASE.
    pub(super) fn alter_database(&mut self) -> Result<Statement> {
        let name = self.column_id()?;
        let (mut rename, mut owner, mut options) = (None, None, Vec::new());
        if self.eat_all(&[K::Rename, K::To]) {
            rename = Some(self.column_id()?);
        } else if self.eat_all(&[K::Owner, K::To]) {
            owner = Some(self.role()?);
        } else if self.at(K::Set) && self.is(1, Symbol::LeftParen) {
            self.next();
            options = self.in_parens(|p| {
                let name = p.parameter_name()?;
                p.expect(Symbol::Equal)?;
                Ok((name, p.option_name()?.value))
            })?;
        } else if self.at(K::Reset) && self.is(1, Symbol::LeftParen) {
            self.next();
            options = self.in_parens(|p| Ok((p.parameter_name()?, "default".to_owned())))?;
        } else if self.at_any(&[K::Set, K::Reset]) && !self.is(1, K::Tablespace) {
            return self.stored_setting(None, Some(name), "ALTER DATABASE");
        } else if self.at(K::Set) {
            return Err(Error::unsupported("TABLESPACE"));
        } else if self.at(K::Refresh) {
            return Err(Error::unsupported(
                "REFRESH COLLATION VERSION of a database",
            ));
        } else {
            let options = self.database_options()?;
            return Ok(define_extra(ExtraStatement::AlterDatabaseOptions {
                name,
                options,
            }));
        }
        Ok(define_extra(ExtraStatement::AlterDatabase {
            name,
            rename,
            owner,
            options,
        }))
    }
}

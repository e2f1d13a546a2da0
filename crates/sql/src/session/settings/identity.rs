//! Who a session is: SET ROLE and SET SESSION AUTHORIZATION.
//!
//! Both are settings, so they end with transactions and savepoints as others do. Beside each name stands the role's object id,
//! under a key that SET cannot name: a session keeps its rights when its role is renamed, and never gets those of a later role
//! with the same name.

use super::Settings;
use crate::access::{Authority, PUBLIC, denied};
use crate::admission::limits::{MAX_QUERY_MEMORY, MAX_STATEMENTS, PRIORITY};
use crate::catalog::Catalog;
use crate::catalog::descriptor::{ObjectId, Role};
use types::{Error, Result, SqlState};

const ROLE: &str = "role";
const SESSION: &str = "session_authorization";
const IS_SUPERUSER: &str = "is_superuser";
const ROLE_ID: &str = "role id";
const SESSION_ID: &str = "session id";

/// RESET ALL leaves these alone.
pub(super) const KEYS: [&str; 5] = [ROLE, SESSION, IS_SUPERUSER, ROLE_ID, SESSION_ID];

/// Settings with which constraints, limits or a log could be bypassed.
const OF_SUPERUSERS: &[&str] = &[
    PRIORITY,
    MAX_STATEMENTS,
    MAX_QUERY_MEMORY,
    "event_triggers",
    "session_replication_role",
    "log_statement",
    "log_min_messages",
    "log_min_duration_statement",
    "log_min_error_statement",
    "log_duration",
    "log_connections",
    "log_disconnections",
    crate::monitor::log::AUDIT_SETTING,
    crate::monitor::log::SLOW_STATEMENT_TIME,
    crate::session::traces::SAMPLE_RATE,
];

/// Settings that a session has from its start.
const OF_THE_START: [&str; 2] = ["log_connections", "log_disconnections"];

impl Settings {
    /// Begins with what was offered and what is stored for the role and the database, and then with the client's own options.
    pub fn log_in(
        &mut self,
        catalog: &Catalog,
        role: &Role,
        database: ObjectId,
        options: &[(String, String)],
    ) -> Result<()> {
        self.follow_system();
        self.login = (role.oid, database);
        if let Some(found) = catalog
            .database(database)
            .filter(|it| !it.locale.is_default())
        {
            self.put("lc_collate".into(), Some(found.locale.collate.clone()));
            self.put("lc_ctype".into(), Some(found.locale.ctype.clone()));
        }
        self.become_user(role, false);
        let (role, database) = (Some(role.oid), Some(database));
        for (role, database, source) in [
            (None, None, "global"),
            (None, database, "database"),
            (role, None, "user"),
            (role, database, "database user"),
        ] {
            for stored in catalog.stored_settings(role, database) {
                // It was allowed when it was stored. One that is not valid any more must not lock the role out.
                if let Err(error) = self.change(catalog, &stored.name, Some(&stored.value), false) {
                    tracing::warn!("the stored setting {} is ignored: {error}", stored.name);
                }
            }
            self.note_source(source);
        }
        for (name, value) in options {
            self.set(catalog, name, Some(value), false)?;
        }
        self.end_transaction(true);
        self.changed.clear();
        self.note_source("client");
        self.startup = (*self.values).clone();
        Ok(())
    }

    /// SET as a client may say it. No value: RESET.
    pub fn set(
        &mut self,
        catalog: &Catalog,
        name: &str,
        value: Option<&str>,
        local: bool,
    ) -> Result<()> {
        may_set(catalog, self.authority(), name)?;
        if name.eq_ignore_ascii_case(MAX_STATEMENTS) {
            let message = format!("parameter \"{MAX_STATEMENTS}\" cannot be set for a session");
            return Err(Error::new(SqlState::CANT_CHANGE_RUNTIME_PARAM, message)
                .hint("Use ALTER ROLE or ALTER DATABASE."));
        }
        let has_started = self.startup.contains_key(SESSION_ID);
        if has_started && OF_THE_START.iter().any(|it| it.eq_ignore_ascii_case(name)) {
            let message = format!("parameter \"{name}\" cannot be set after connection start");
            return Err(Error::new(SqlState::CANT_CHANGE_RUNTIME_PARAM, message));
        }
        if self.actor.is_some()
            && [ROLE, SESSION]
                .iter()
                .any(|it| it.eq_ignore_ascii_case(name))
        {
            return Err(denied(format!(
                "cannot set parameter \"{name}\" within security-definer function"
            )));
        }
        self.change(catalog, name, value, local)
    }

    pub fn authority(&self) -> Authority {
        Authority {
            role: self
                .actor
                .or_else(|| self.role_at(ROLE_ID))
                .unwrap_or_else(|| self.session_role()),
            database: self.login.1,
            row_security: self
                .values
                .get("row_security")
                .is_none_or(|value| value == "on"),
        }
    }

    pub fn session_role(&self) -> ObjectId {
        self.role_at(SESSION_ID).unwrap_or(PUBLIC)
    }

    /// The role that has logged in, and its database.
    pub fn login(&self) -> (ObjectId, ObjectId) {
        self.login
    }

    /// As after the login.
    pub fn reset_identity(&mut self, local: bool) {
        for key in KEYS {
            self.replace(key.into(), self.startup.get(key).cloned(), local);
        }
    }

    /// Those of a session that has no client.
    pub fn of_system(database: ObjectId) -> Settings {
        let mut settings = Settings::new(0, &Default::default());
        settings.login = (Authority::SYSTEM.role, database);
        settings.put(SESSION_ID.into(), Some(Authority::SYSTEM.role.to_string()));
        settings
    }

    fn change(
        &mut self,
        catalog: &Catalog,
        name: &str,
        value: Option<&str>,
        local: bool,
    ) -> Result<()> {
        match (name.to_ascii_lowercase().as_str(), value) {
            (ROLE, Some(role)) => self.set_role(catalog, role, local),
            (ROLE, None) => {
                let first = self
                    .startup
                    .get(ROLE)
                    .filter(|_| self.session_role() == self.login.0)
                    .cloned();
                self.set_role(catalog, first.as_deref().unwrap_or("none"), local)
            }
            (SESSION, Some(name)) => {
                let role = find(catalog, name)?;
                let login = self.authority().rights(catalog).of(self.login.0);
                if role.oid != self.login.0 && !login.is_superuser {
                    return Err(denied(format!(
                        "permission denied to set session authorization \"{name}\""
                    )));
                }
                self.become_user(role, local);
                Ok(())
            }
            (SESSION, None) => {
                self.reset_identity(local);
                Ok(())
            }
            (_, Some(value)) => self.assign(name, value, local),
            (_, None) => self.reset(name, local),
        }
    }

    fn set_role(&mut self, catalog: &Catalog, name: &str, local: bool) -> Result<()> {
        let session = self.authority().rights(catalog).of(self.session_role());
        let role = (name != "none").then(|| find(catalog, name)).transpose()?;
        if role.is_some_and(|role| !session.can_become(role.oid)) {
            return Err(denied(format!("permission denied to set role \"{name}\"")));
        }
        self.put_role(
            role,
            role.map_or(session.is_superuser, |role| role.superuser),
            local,
        );
        Ok(())
    }

    fn become_user(&mut self, role: &Role, local: bool) {
        self.replace(SESSION.into(), Some(role.name.clone()), local);
        self.replace(SESSION_ID.into(), Some(role.oid.to_string()), local);
        self.put_role(None, role.superuser, local);
    }

    fn put_role(&mut self, role: Option<&Role>, is_superuser: bool, local: bool) {
        self.replace(ROLE.into(), role.map(|role| role.name.clone()), local);
        self.replace(ROLE_ID.into(), role.map(|role| role.oid.to_string()), local);
        self.replace(
            IS_SUPERUSER.into(),
            Some(super::on_off(is_superuser)),
            local,
        );
    }

    fn role_at(&self, key: &str) -> Option<ObjectId> {
        self.values.get(key)?.parse().ok()
    }
}

/// Whether it depends on the definitions of roles who may change this setting.
pub fn needs_rights(name: &str) -> bool {
    let mut guarded = [ROLE, SESSION].iter().chain(OF_SUPERUSERS);
    guarded.any(|known| known.eq_ignore_ascii_case(name))
}

/// 42501 for a setting that is not this role's to change.
pub fn may_set(catalog: &Catalog, authority: Authority, name: &str) -> Result<()> {
    let is_guarded = OF_SUPERUSERS
        .iter()
        .any(|known| known.eq_ignore_ascii_case(name));
    match is_guarded && !authority.rights(catalog).is_superuser {
        true => Err(denied(format!(
            "permission denied to set parameter \"{name}\""
        ))),
        false => Ok(()),
    }
}

fn find<'c>(catalog: &'c Catalog, name: &str) -> Result<&'c Role> {
    let missing = || {
        Error::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("role \"{name}\" does not exist"),
        )
    };
    catalog
        .role_by_name(name)
        .map(|role| &**role)
        .ok_or_else(missing)
}

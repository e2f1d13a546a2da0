//! What a role's descriptor has beside its attributes, and the roles that every cluster has.

use super::{Acl, ObjectKind};
use crate::catalog::Catalog;
use crate::catalog::descriptor::{ObjectId, Role};
use crate::catalog::store::BOOTSTRAP_ROLE_OID;
use serde::{Deserialize, Serialize};
use std::sync::{Arc, LazyLock};

const MONITOR: ObjectId = 3373;
const READ_ALL_SETTINGS: ObjectId = 3374;
pub const READ_ALL_STATS: ObjectId = 3375;
const STAT_SCAN_TABLES: ObjectId = 3377;
pub const SIGNAL_BACKEND: ObjectId = 4200;
pub const CHECKPOINT: ObjectId = 4544;
pub const READ_SERVER_FILES: ObjectId = 4569;
pub const WRITE_SERVER_FILES: ObjectId = 4570;
pub const EXECUTE_SERVER_PROGRAM: ObjectId = 4571;
/// Its one member is the owner of the current database.
pub const DATABASE_OWNER: ObjectId = 6171;
pub const READ_ALL_DATA: ObjectId = 6181;
pub const WRITE_ALL_DATA: ObjectId = 6182;
pub const MAINTAIN: ObjectId = 6337;

/// They are not stored and cannot be changed, only granted.
pub(crate) static PREDEFINED: LazyLock<[Arc<Role>; 16]> = LazyLock::new(|| {
    let of_monitor = [READ_ALL_SETTINGS, READ_ALL_STATS, STAT_SCAN_TABLES].map(|role| Membership {
        role,
        grantor: BOOTSTRAP_ROLE_OID,
        admin: false,
        inherit: true,
        set: true,
    });
    [
        (MONITOR, "pg_monitor"),
        (READ_ALL_SETTINGS, "pg_read_all_settings"),
        (READ_ALL_STATS, "pg_read_all_stats"),
        (STAT_SCAN_TABLES, "pg_stat_scan_tables"),
        (SIGNAL_BACKEND, "pg_signal_backend"),
        (CHECKPOINT, "pg_checkpoint"),
        (READ_SERVER_FILES, "pg_read_server_files"),
        (WRITE_SERVER_FILES, "pg_write_server_files"),
        (EXECUTE_SERVER_PROGRAM, "pg_execute_server_program"),
        (DATABASE_OWNER, "pg_database_owner"),
        (READ_ALL_DATA, "pg_read_all_data"),
        (WRITE_ALL_DATA, "pg_write_all_data"),
        (MAINTAIN, "pg_maintain"),
        (4550, "pg_use_reserved_connections"),
        (6304, "pg_create_subscription"),
        (6392, "pg_signal_autovacuum_worker"),
    ]
    .map(|(oid, name)| {
        Arc::new(Role {
            oid,
            name: name.into(),
            member_of: of_monitor.into_iter().filter(|_| oid == MONITOR).collect(),
            ..Role::default()
        })
    })
});

pub(crate) fn predefined(oid: ObjectId) -> Option<&'static Arc<Role>> {
    PREDEFINED.iter().find(|role| role.oid == oid)
}

/// Kept by the member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    pub role: ObjectId,
    pub grantor: ObjectId,
    /// The member may grant the role to others.
    pub admin: bool,
    /// The member has the role's privileges.
    pub inherit: bool,
    /// The member may SET ROLE to it.
    pub set: bool,
}

/// Privileges on what a role will create; kept by that role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DefaultAcl {
    pub oid: ObjectId,
    pub database: ObjectId,
    /// Those for a schema are added to those for all schemas, which replace the initial ones.
    pub schema: Option<ObjectId>,
    pub kind: ObjectKind,
    pub acl: Acl,
}

/// A value that sessions begin with. Those for all roles are kept by the bootstrap role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredSetting {
    /// `None`: all.
    pub role: Option<ObjectId>,
    /// `None`: all.
    pub database: Option<ObjectId>,
    pub name: String,
    pub value: String,
}

impl Catalog {
    /// Its number if it is gone.
    pub fn role_text(&self, oid: ObjectId) -> String {
        self.role(oid)
            .map_or_else(|| oid.to_string(), |role| role.name.clone())
    }

    /// Without those whose schema or database is gone: DROP leaves them to the next change of their role's.
    pub fn default_acls<'a>(&'a self, creator: &'a Role) -> impl Iterator<Item = &'a DefaultAcl> {
        let all = creator.default_acls.iter();
        all.filter(|entry| {
            self.object(entry.schema.unwrap_or(entry.database))
                .is_some()
        })
    }

    /// The names and values of ALTER SYSTEM.
    pub fn system_settings(&self) -> impl Iterator<Item = (&String, &String)> {
        let keeper = self.role(BOOTSTRAP_ROLE_OID);
        keeper.into_iter().flat_map(|it| &it.system_settings)
    }

    /// Those for exactly this role and this database.
    pub fn stored_settings(
        &self,
        role: Option<ObjectId>,
        database: Option<ObjectId>,
    ) -> impl Iterator<Item = &StoredSetting> {
        let keeper = self.role(role.unwrap_or(BOOTSTRAP_ROLE_OID));
        let all = keeper.into_iter().flat_map(|keeper| &keeper.settings);
        all.filter(move |setting| (setting.role, setting.database) == (role, database))
    }
}

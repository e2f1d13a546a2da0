//! What one role may do, by one state of the catalog.

use super::acl::AclItem;
use super::roles::{self, Membership};
use super::{Acl, Object, ObjectKind, PUBLIC, Privileges, denied};
use crate::catalog::descriptor::{ObjectId, Role};
use crate::catalog::store::BOOTSTRAP_ROLE_OID;
use crate::catalog::{Catalog, Relation};
use crate::context::StatementContext;
use smallvec::{SmallVec, smallvec};
use std::borrow::Cow;
use types::Result;

/// Catalogs that hold passwords or values of rows.
const CLOSED_CATALOGS: [&str; 9] = [
    "pg_authid",
    "pg_file_settings",
    "pg_hba_file_rules",
    "pg_ident_file_mappings",
    "pg_shadow",
    "pg_statistic",
    "pg_statistic_ext_data",
    "pg_largeobject",
    "pg_user_mapping",
];

/// In whose name a statement runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Authority {
    pub role: ObjectId,
    pub database: ObjectId,
    /// The setting. If it is off, statements fail where policies would apply.
    pub row_security: bool,
}

/// A role in whose name a session works for a while, whatever it has set. SET ROLE is refused meanwhile.
#[derive(Clone, Copy, Debug)]
pub enum Actor {
    /// The owner of a routine with SECURITY DEFINER, or the role of a trigger.
    Role(ObjectId),
    /// The owner of an index or a materialized view that is built. Its code is not trusted: what it sets is undone,
    /// and it can make no temporary objects or prepared statements.
    Owner(ObjectId),
}

impl Authority {
    /// For what the server does by itself.
    pub const SYSTEM: Authority = Authority {
        role: BOOTSTRAP_ROLE_OID,
        database: 0,
        row_security: true,
    };

    pub fn rights(self, catalog: &Catalog) -> Rights<'_> {
        let is_superuser = self.role == BOOTSTRAP_ROLE_OID
            || catalog.role(self.role).is_some_and(|role| role.superuser);
        let mut rights = Rights {
            catalog,
            authority: self,
            is_superuser,
            inherited: Roles::new(),
        };
        if !is_superuser {
            rights.inherited = rights.reached(|membership| membership.inherit);
        }
        rights
    }
}

impl StatementContext {
    pub fn rights(&self) -> Rights<'_> {
        self.settings.authority.rights(&self.catalog)
    }
}

type Roles = SmallVec<[ObjectId; 8]>;

/// A role that was dropped has the privileges of PUBLIC.
#[derive(Clone)]
pub struct Rights<'a> {
    pub catalog: &'a Catalog,
    pub authority: Authority,
    pub is_superuser: bool,
    /// The role, and those whose privileges it has, the nearest first. Empty for a superuser.
    inherited: Roles,
}

impl<'a> Rights<'a> {
    /// Those of another role in the same session.
    pub fn of(&self, role: ObjectId) -> Rights<'a> {
        Authority {
            role,
            ..self.authority
        }
        .rights(self.catalog)
    }

    /// With the privileges of another role besides.
    pub fn with(mut self, role: ObjectId) -> Rights<'a> {
        let other = self.of(role);
        self.is_superuser |= other.is_superuser;
        self.inherited.extend(other.inherited);
        self
    }

    // ---- roles ------------------------------------------------------------------------------

    /// Attributes are not inherited; a superuser has all.
    pub fn has_attribute(&self, attribute: impl Fn(&Role) -> bool) -> bool {
        self.is_superuser
            || self
                .catalog
                .role(self.authority.role)
                .is_some_and(|role| attribute(role))
    }

    pub fn inherits(&self, role: ObjectId) -> bool {
        self.is_superuser || self.inherited.contains(&role)
    }

    pub fn can_become(&self, role: ObjectId) -> bool {
        self.is_superuser || self.reached(|membership| membership.set).contains(&role)
    }

    pub fn must_become(&self, role: ObjectId) -> Result<()> {
        match self.can_become(role) {
            true => Ok(()),
            false => Err(denied(format!(
                "must be able to SET ROLE \"{}\"",
                self.catalog.role_text(role)
            ))),
        }
    }

    /// By grants alone, whatever their options.
    pub fn is_member(&self, role: ObjectId) -> bool {
        self.reached(|_| true).contains(&role)
    }

    /// In whose name this role may grant that one.
    pub fn administrator_of(&self, role: ObjectId) -> Option<ObjectId> {
        if self.is_superuser {
            return Some(BOOTSTRAP_ROLE_OID);
        }
        let administers = |own: &ObjectId| {
            self.memberships(*own)
                .iter()
                .any(|it| it.role == role && it.admin)
        };
        self.inherited.iter().copied().find(administers)
    }

    fn memberships(&self, role: ObjectId) -> &'a [Membership] {
        self.catalog.role(role).map_or(&[], |role| &role.member_of)
    }

    fn reached(&self, follows: impl Fn(&Membership) -> bool) -> Roles {
        let mut found: Roles = smallvec![self.authority.role];
        let mut next = 0;
        while let Some(role) = found.get(next) {
            for membership in self.memberships(*role) {
                if follows(membership) && !found.contains(&membership.role) {
                    found.push(membership.role);
                }
            }
            next += 1;
        }
        let database = self.catalog.database(self.authority.database);
        if database.is_some_and(|database| found.contains(&database.owner)) {
            found.push(roles::DATABASE_OWNER);
        }
        found
    }

    // ---- privileges -------------------------------------------------------------------------

    pub fn on(&self, object: Object<'_>) -> Privileges {
        if self.is_superuser {
            return Privileges::ANY;
        }
        let if_member = |role, privileges| match self.inherits(role) {
            true => privileges,
            false => Privileges::NONE,
        };
        let predefined = match object.kind {
            ObjectKind::Relation | ObjectKind::Sequence => {
                if_member(roles::READ_ALL_DATA, Privileges::SELECT)
                    | if_member(roles::WRITE_ALL_DATA, const { Privileges::of("awd") })
                    | if_member(roles::MAINTAIN, Privileges::MAINTAIN)
                    | if_member(object.owner, Privileges::MAINTAIN)
            }
            ObjectKind::Schema => {
                if_member(roles::READ_ALL_DATA, Privileges::USAGE)
                    | if_member(roles::WRITE_ALL_DATA, Privileges::USAGE)
            }
            _ => Privileges::NONE,
        };
        predefined | self.granted(&object.acl(), |item| item.privileges)
    }

    /// With those on the whole relation.
    pub fn on_column(&self, relation: Object<'_>, position: usize) -> Privileges {
        self.with_columns(relation, relation.grants.columns.get(&position))
    }

    /// With those on the whole relation.
    pub fn on_any_column(&self, relation: Object<'_>) -> Privileges {
        self.with_columns(relation, relation.grants.columns.values())
    }

    /// What the role may pass on by a list of an object with this owner.
    pub fn options(&self, owner: ObjectId, acl: &Acl) -> Privileges {
        match self.inherits(owner) {
            true => Privileges::ANY,
            false => self.granted(acl, |item| item.options),
        }
    }

    /// In whose name the role can grant most of what is wanted, and how much that is.
    pub fn grantor(
        &self,
        owner: ObjectId,
        acl: &Acl,
        wanted: Privileges,
    ) -> (ObjectId, Privileges) {
        let options_of = |role: &ObjectId| {
            let items = acl.0.iter().filter(|item| item.grantee == *role);
            let own = if *role == owner {
                wanted
            } else {
                Privileges::NONE
            };
            (
                *role,
                items.fold(own, |all, item| all | item.options) & wanted,
            )
        };
        // Of equals the last is taken, so the nearest.
        let candidates = self.inherited.iter().rev().map(options_of);
        candidates
            .max_by_key(|(_, options)| options.each().count())
            .unwrap_or((owner, wanted))
    }

    /// 42501 unless the role has one of these.
    pub fn require(&self, object: Object<'_>, any: Privileges) -> Result<()> {
        match self.on(object).has_any(any) {
            true => Ok(()),
            false => Err(object.denied()),
        }
    }

    /// The same by object id. What has no descriptor is open.
    pub fn require_on(&self, oid: ObjectId, any: Privileges) -> Result<()> {
        if self.is_superuser {
            return Ok(());
        }
        self.catalog
            .object(oid)
            .map_or(Ok(()), |object| self.require(object, any))
    }

    /// 42501 unless the role has the privilege on each of these columns, and on one at least.
    pub fn require_columns(
        &self,
        relation: Object<'_>,
        privilege: Privileges,
        positions: &[usize],
    ) -> Result<()> {
        let has = |position: &usize| self.on_column(relation, *position).has_any(privilege);
        match self.on_any_column(relation).has_any(privilege) && positions.iter().all(has) {
            true => Ok(()),
            false => Err(relation.denied()),
        }
    }

    /// Whether it may read a virtual table. Those of the cluster show keys of rows.
    pub fn reads_built_in(&self, schema: &str, name: &str) -> bool {
        self.inherits(roles::READ_ALL_DATA)
            || match schema {
                // They show each role its own rows.
                _ if crate::sagas::views::has(schema, name) => true,
                "phantom" if name == "conflicts" => true,
                "phantom" if name == crate::monitor::views::SLOW_STATEMENTS => true,
                "phantom" => self.inherits(roles::READ_ALL_STATS),
                _ => !CLOSED_CATALOGS.contains(&name),
            }
    }

    fn with_columns<'c>(
        &self,
        relation: Object<'_>,
        columns: impl IntoIterator<Item = &'c Acl>,
    ) -> Privileges {
        columns.into_iter().fold(self.on(relation), |all, acl| {
            all | self.granted(acl, |item| item.privileges)
        })
    }

    fn granted(&self, acl: &Acl, part: impl Fn(&AclItem) -> Privileges) -> Privileges {
        let items = acl
            .0
            .iter()
            .filter(|item| item.grantee == PUBLIC || self.inherits(item.grantee));
        items.fold(Privileges::NONE, |all, item| all | part(item))
    }

    // ---- names ------------------------------------------------------------------------------

    /// 42501 if there is a schema of this name that the role may not look into.
    pub fn use_schema(&self, name: &str) -> Result<()> {
        if self.is_superuser || crate::catalog::temporary::is_temporary(name) {
            return Ok(());
        }
        let schema = self.catalog.schema_by_name(self.authority.database, name);
        schema.map_or(Ok(()), |schema| {
            self.require(schema.object(), Privileges::USAGE)
        })
    }

    /// A search path without such schemas.
    pub fn usable<'p>(&self, path: &'p [String]) -> Cow<'p, [String]> {
        let is_usable = |name: &String| self.use_schema(name).is_ok();
        match path.iter().all(is_usable) {
            true => Cow::Borrowed(path),
            false => path
                .iter()
                .filter(|name| is_usable(name))
                .cloned()
                .collect(),
        }
    }

    /// [`Catalog::require`] in the schemas that the role may use.
    pub fn relation(
        &self,
        database: ObjectId,
        path: &[String],
        schema: Option<&str>,
        name: &str,
    ) -> Result<Relation> {
        schema.map_or(Ok(()), |schema| self.use_schema(schema))?;
        self.catalog
            .require(database, &self.usable(path), schema, name)
    }
}

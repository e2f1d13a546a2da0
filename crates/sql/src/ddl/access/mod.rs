//! Definitions of who may do what, and what all other definitions have to do with that. The rules are in [`crate::access`].

mod defaults;
mod grant;
pub(super) mod members;
pub(super) mod owned;
mod policy;
mod policy_upkeep;
mod targets;

pub(crate) use policy_upkeep::{follow_changes, follow_name};

use super::context::{DdlContext, gone};
use super::names::ident;
use crate::access::{Object, ObjectKind, PUBLIC, Privileges, Rights, denied};
use crate::catalog::descriptor::*;
use sqlparser::ast::Ident;
use syntax::access::AccessStatement;
use types::Result;

pub(super) async fn execute(
    d: &mut DdlContext<'_>,
    statement: &AccessStatement,
) -> Result<&'static str> {
    Ok(match statement {
        AccessStatement::Privileges {
            change,
            kind,
            objects,
        } => {
            grant::change_privileges(d, change, *kind, objects).await?;
            if change.revokes { "REVOKE" } else { "GRANT" }
        }
        AccessStatement::DefaultPrivileges {
            change,
            kind,
            creators,
            schemas,
        } => {
            defaults::alter(d, change, targets::object_kind(*kind), creators, schemas).await?;
            "ALTER DEFAULT PRIVILEGES"
        }
        AccessStatement::Members { change, tag } => {
            members::change_members(d, change).await?;
            tag
        }
        AccessStatement::Setting {
            role,
            database,
            change,
            tag,
        } => {
            super::role::store_setting(d, role.as_ref(), database.as_ref(), change).await?;
            tag
        }
        AccessStatement::System(change) => {
            super::system_settings::alter(d, change).await?;
            "ALTER SYSTEM"
        }
        AccessStatement::ReassignOwned { roles, to } => {
            owned::reassign(d, roles, to).await?;
            "REASSIGN OWNED"
        }
        AccessStatement::DropOwned { roles, cascade } => {
            owned::drop_owned(d, roles, *cascade).await?;
            "DROP OWNED"
        }
        AccessStatement::Policy {
            name,
            table,
            change,
        } => policy::change_policy(d, &ident(name), table, change).await?,
    })
}

impl DdlContext<'_> {
    pub(super) fn rights(&self) -> Rights<'_> {
        self.statement.settings.authority.rights(self.catalog)
    }

    /// A role by its name, CURRENT_USER or SESSION_USER.
    pub(super) fn role_named(&self, name: &Ident) -> Result<ObjectId> {
        match (ident(name).as_str(), name.quote_style) {
            ("current_user" | "current_role", None) => Ok(self.owner()),
            ("session_user", None) => self.require_role(&self.statement.settings.session_user),
            (name, _) => self.require_role(name),
        }
    }

    /// The same of roles among which PUBLIC may be.
    fn grantees(&self, names: &[Ident]) -> Result<Vec<ObjectId>> {
        let one = |name: &Ident| match ident(name).as_str() {
            "public" => Ok(PUBLIC),
            _ => self.role_named(name),
        };
        names.iter().map(one).collect()
    }

    /// 42501 unless the current role has the rights of the object's owner. Returns the object id.
    pub(super) fn owned(&self, oid: ObjectId) -> Result<ObjectId> {
        let object = self.catalog.object(oid).ok_or_else(|| gone(oid))?;
        self.must_own(object.owner, object.noun, object.name)
            .map(|()| oid)
    }

    /// [`DdlContext::must_own`] for DROP: the owner of a schema may drop all that is in it.
    pub(super) fn may_drop(
        &self,
        schema: ObjectId,
        owner: ObjectId,
        what: &str,
        name: &str,
    ) -> Result<()> {
        self.owned(schema)
            .map(drop)
            .or_else(|_| self.must_own(owner, what, name))
    }

    pub(super) async fn change_owner(&mut self, oid: ObjectId, new: ObjectId) -> Result<()> {
        if self.catalog.table(oid).is_some() {
            let table = self.lock_table(oid).await?;
            self.put_table(Table {
                owner: new,
                ..(*table).clone()
            })?;
        }
        let linked = self.catalog.owned_sequences(oid);
        let all: Vec<ObjectId> = linked.map(|sequence| sequence.oid).chain([oid]).collect();
        for oid in all {
            let mut descriptor = self.lock_descriptor(oid).await?;
            if let Some((owner, _)) = descriptor.owner_and_grants() {
                *owner = new;
            }
            self.put(descriptor)?;
        }
        Ok(())
    }

    /// Every descriptor that is written comes by here. A new object gets its creator's default privileges, and a new owner
    /// is checked and takes over those of the old one.
    pub(super) fn with_access(&self, mut descriptor: Descriptor) -> Result<Descriptor> {
        if let Descriptor::Sequence(sequence) = &mut descriptor
            && self.catalog.sequence(sequence.oid).is_none()
            && let Some(table) = sequence
                .owned_by
                .and_then(|(table, _)| self.catalog.table(table))
        {
            sequence.owner = table.owner;
        }
        let Some(new) = descriptor.object() else {
            return Ok(descriptor);
        };
        self.may_use_types(new.oid, &descriptor)?;
        let old = self.catalog.object(new.oid);
        let mut grants = new.grants.clone();
        if grants.acl.is_none() {
            // A definition that replaces another, or writes its own a second time, does not know of them.
            grants.acl = old.map_or_else(
                || defaults::of_new(self.catalog, new),
                |old| old.grants.acl.clone(),
            );
        }
        if let Some(old) = old.filter(|old| old.owner != new.owner) {
            self.may_give_away(new)?;
            grants.change_owner(old.owner, new.owner);
        }
        if let Descriptor::Table(table) = &mut descriptor {
            grants
                .columns
                .retain(|position, _| !table.columns[*position].dropped);
            if let Some(successor) = &mut table.successor {
                successor.grants.clone_from(&grants);
            }
        }
        if let Some((_, own)) = descriptor.owner_and_grants() {
            *own = grants;
        }
        Ok(descriptor)
    }

    /// USAGE is needed on the domains, and the types of a signature, that an object did not have before.
    fn may_use_types(&self, oid: ObjectId, new: &Descriptor) -> Result<()> {
        let types = |descriptor: &Descriptor| -> Vec<ObjectId> {
            match descriptor {
                Descriptor::Table(table) => table
                    .live_columns()
                    .filter_map(|(_, it)| Some(it.domain?.oid))
                    .collect(),
                Descriptor::Type(named) => named
                    .parts()
                    .filter_map(|it| Some(it.domain?.oid))
                    .collect(),
                Descriptor::Routine(routine) => routine.types().collect(),
                _ => Vec::new(),
            }
        };
        let had = |used| {
            self.catalog
                .descriptor(oid)
                .is_some_and(|old| types(&old).contains(&used))
        };
        for used in types(new) {
            if let Some(named) = self.catalog.named_type(used)
                && let Err(error) = self.rights().require(named.object(), Privileges::USAGE)
                && !had(used)
            {
                return Err(error);
            }
        }
        Ok(())
    }

    /// It must be what the role could achieve by dropping the object and making it again.
    fn may_give_away(&self, object: Object<'_>) -> Result<()> {
        let rights = self.rights();
        rights.must_become(object.owner)?;
        match (object.schema, object.kind) {
            _ if rights.is_superuser => Ok(()),
            (Some(schema), _) => rights
                .of(object.owner)
                .require_on(schema, Privileges::CREATE),
            (None, ObjectKind::Schema) => rights.require_on(object.database, Privileges::CREATE),
            _ if rights.has_attribute(|role| role.create_database) => Ok(()),
            _ => Err(denied("permission denied to change owner of database")),
        }
    }
}

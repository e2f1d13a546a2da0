//! `pg_shdepend`: what each role owns or is named in, in all databases. Tools find by it what they have to revoke.

use super::belonging::PG_PUBLICATION;
use super::collations::PG_COLLATION;
use super::definitions::RowBuilder;
use super::extensions::PG_EXTENSION;
use super::lesser::class_of;
use super::policies::PG_POLICY;
use super::relations::{PG_AUTHID, PG_CLASS, PG_DATABASE, PG_NAMESPACE, PG_TYPE};
use super::routines::PG_PROC;
use super::value::*;
use crate::access::{Acl, Object, ObjectKind, PUBLIC, roles};
use crate::catalog::descriptor::ObjectId;
use crate::catalog::lesser::LesserKind;
use crate::catalog::store::BOOTSTRAP_ROLE_OID;
use crate::context::StatementContext;
use std::collections::BTreeSet;
use types::{Result, Row};

const PG_DEFAULT_ACL: u32 = 826;

/// An object's database (0 for a database itself), its catalog, and its id.
type Address = (ObjectId, u32, ObjectId);

struct Ties(RowBuilder);

pub fn pg_shdepend(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut ties = Ties(RowBuilder::new("pg_catalog", "pg_shdepend")?);
    let catalog = &ctx.catalog;
    for object in catalog.objects() {
        ties.of_object(object)?;
    }
    for database in catalog.databases() {
        let at = |class, object| (database.oid, class, object);
        for it in &database.publications {
            ties.owner(at(PG_PUBLICATION, it.oid), it.owner)?;
        }
        for it in &database.collations {
            ties.owner(at(PG_COLLATION, it.oid), it.owner)?;
        }
        for it in &database.extensions.installed {
            ties.owner(at(PG_EXTENSION, it.oid), it.owner)?;
        }
        for it in database.lesser.iter().filter(|it| it.cast().is_none()) {
            match it.object(database.oid) {
                Some(object) => ties.of_object(object)?,
                None => ties.owner(at(class_of(it.kind()).0, it.oid), it.owner)?,
            }
        }
        for policy in catalog
            .tables(database.oid)
            .flat_map(|it| &it.row_security.policies)
        {
            for role in &policy.roles {
                ties.add(at(PG_POLICY, policy.oid), 0, *role, 'r')?;
            }
        }
    }
    for role in catalog.roles() {
        for entry in catalog.default_acls(role) {
            let address = (entry.database, PG_DEFAULT_ACL, entry.oid);
            ties.owner(address, role.oid)?;
            ties.privileges(address, 0, role.oid, &entry.acl)?;
        }
    }
    Ok(ties.0.rows)
}

impl Ties {
    fn of_object(&mut self, object: Object<'_>) -> Result<()> {
        let (database, class) = match object.kind {
            ObjectKind::Database => (0, PG_DATABASE),
            ObjectKind::Schema => (object.database, PG_NAMESPACE),
            ObjectKind::Relation | ObjectKind::Sequence => (object.database, PG_CLASS),
            ObjectKind::Type => (object.database, PG_TYPE),
            ObjectKind::Routine => (object.database, PG_PROC),
            ObjectKind::Wrapper => (object.database, class_of(LesserKind::Wrapper).0),
            ObjectKind::Server => (object.database, class_of(LesserKind::Server).0),
        };
        let address = (database, class, object.oid);
        self.owner(address, object.owner)?;
        if let Some(acl) = &object.grants.acl {
            self.privileges(address, 0, object.owner, acl)?;
        }
        for (position, acl) in &object.grants.columns {
            self.privileges(address, position + 1, object.owner, acl)?;
        }
        Ok(())
    }

    fn owner(&mut self, address: Address, owner: ObjectId) -> Result<()> {
        self.add(address, 0, owner, 'o')
    }

    /// A row for each grantee and grantor but the owner.
    fn privileges(
        &mut self,
        address: Address,
        column: usize,
        owner: ObjectId,
        acl: &Acl,
    ) -> Result<()> {
        let mut named = BTreeSet::from_iter(acl.0.iter().flat_map(|it| [it.grantee, it.grantor]));
        named.remove(&owner);
        named
            .into_iter()
            .try_for_each(|role| self.add(address, column, role, 'a'))
    }

    /// As in PostgreSQL, roles that cannot be dropped have no rows.
    fn add(&mut self, address: Address, column: usize, role: ObjectId, kind: char) -> Result<()> {
        if role == PUBLIC || role == BOOTSTRAP_ROLE_OID || roles::predefined(role).is_some() {
            return Ok(());
        }
        let (database, class, object) = address;
        self.0.push(&[
            ("dbid", oid(database)),
            ("classid", oid(class)),
            ("objid", oid(object)),
            ("objsubid", int4(column)),
            ("refclassid", oid(PG_AUTHID)),
            ("refobjid", oid(role)),
            ("deptype", character(kind)),
        ])
    }
}

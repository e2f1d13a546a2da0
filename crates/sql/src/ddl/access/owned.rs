//! All that belongs to a role: REASSIGN OWNED, DROP OWNED, and what keeps a role from being dropped.

use super::{defaults, grant, members};
use crate::access::{Object, ObjectKind, denied, roles};
use crate::catalog::Catalog;
use crate::catalog::descriptor::*;
use crate::catalog::store::BOOTSTRAP_ROLE_OID;
use crate::ddl::context::DdlContext;
use crate::ddl::quote_ident;
use crate::pg_catalog::relations::schema_name;
use sqlparser::ast::Ident;
use std::sync::Arc;
use syntax::Statement;
use types::{Error, Result, SqlState};

/// Nouns of objects; those first that may depend on the later ones.
const DROP_ORDER: [&str; 10] = [
    "materialized view",
    "view",
    "foreign table",
    "table",
    "sequence",
    "aggregate",
    "procedure",
    "function",
    "type",
    "schema",
];

/// Lines for the detail of DROP ROLE's refusal.
pub(in crate::ddl) fn dependents(catalog: &Catalog, role: ObjectId) -> Vec<String> {
    let mut lines: Vec<String> = crate::ddl::publication::owned_by(catalog, role).collect();
    lines.extend(crate::ddl::collation::owned_by(catalog, role));
    lines.extend(crate::ddl::lesser::owned_by(catalog, role));
    for object in catalog.objects() {
        let Object { noun, name, .. } = object;
        if object.owner == role {
            lines.push(format!("owner of {noun} {name}"));
        } else if object.grants.names(role) {
            lines.push(format!("privileges for {noun} {name}"));
        }
        let policies = catalog
            .table(object.oid)
            .into_iter()
            .flat_map(|table| &table.row_security.policies);
        lines.extend(
            policies
                .filter(|it| it.roles.contains(&role))
                .map(|it| format!("target of policy {} on table {name}", it.name)),
        );
    }
    for other in catalog.roles() {
        let name = &other.name;
        for entry in catalog
            .default_acls(other)
            .filter(|it| other.oid == role || it.acl.names(role))
        {
            let tie = if other.oid == role {
                "owner of"
            } else {
                "privileges for"
            };
            lines.push(format!(
                "{tie} default privileges on new {}s belonging to role {name}",
                entry.kind.noun()
            ));
        }
        for granted in other
            .member_of
            .iter()
            .filter(|it| it.grantor == role && other.oid != role)
        {
            lines.push(format!(
                "privileges for membership of role {name} in role {}",
                catalog.role_text(granted.role)
            ));
        }
    }
    lines
}

/// `verb`: what is to be done to their objects.
fn roles_of(d: &DdlContext<'_>, names: &[Ident], verb: &str) -> Result<Vec<ObjectId>> {
    let one = |name: &Ident| match d.role_named(name)? {
        role if !d.rights().inherits(role) => {
            Err(denied(format!("permission denied to {verb} objects")))
        }
        role if role == BOOTSTRAP_ROLE_OID || roles::predefined(role).is_some() => {
            let name = d.catalog.role_text(role);
            Err(Error::new(
                SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
                format!(
                    "cannot {verb} objects owned by role {name} because they are required by the database system"
                ),
            ))
        }
        role => Ok(role),
    };
    names.iter().map(one).collect()
}

/// Among the objects of the current database, and the databases themselves.
fn find(d: &DdlContext<'_>, fits: impl Fn(&Object<'_>) -> bool) -> Vec<ObjectId> {
    let near = d
        .catalog
        .objects()
        .filter(|it| it.database == d.database || it.kind == ObjectKind::Database);
    near.filter(fits).map(|object| object.oid).collect()
}

pub(super) async fn reassign(d: &mut DdlContext<'_>, names: &[Ident], to: &Ident) -> Result<()> {
    let (roles, to) = (roles_of(d, names, "reassign")?, d.role_named(to)?);
    if !d.rights().inherits(to) {
        return Err(denied("permission denied to reassign objects"));
    }
    for oid in find(d, |object| roles.contains(&object.owner)) {
        d.change_owner(oid, to).await?;
    }
    crate::ddl::sagas::hand_over(d, d.database, |owner| roles.contains(&owner), Some(to)).await?;
    crate::ddl::publication::hand_over(d, &roles, Some(to)).await?;
    crate::ddl::collation::hand_over(d, &roles, Some(to), false).await?;
    Box::pin(crate::ddl::lesser::hand_over(d, &roles, Some(to), false)).await?;
    crate::ddl::large_objects::hand_over(d, d.database, |owner| roles.contains(&owner), Some(to))
        .await
}

pub(super) async fn drop_owned(
    d: &mut DdlContext<'_>,
    names: &[Ident],
    cascade: bool,
) -> Result<()> {
    let roles = roles_of(d, names, "drop")?;
    let is_owned = |object: &Object<'_>| roles.contains(&object.owner);
    for role in &roles {
        forget_in_objects(d, *role).await?;
        forget_in_lesser(d, *role).await?;
        forget_in_roles(d, *role).await?;
    }
    crate::ddl::sagas::hand_over(d, d.database, |owner| roles.contains(&owner), None).await?;
    crate::ddl::large_objects::hand_over(d, d.database, |owner| roles.contains(&owner), None)
        .await?;
    crate::ddl::publication::hand_over(d, &roles, None).await?;
    let before = Arc::clone(d.catalog);
    let notices = d.notices.len();
    for noun in DROP_ORDER {
        let found = find(d, |object| object.noun == noun && is_owned(object));
        let names: Vec<String> = found
            .iter()
            .filter_map(|oid| full_name(d.catalog, *oid))
            .collect();
        if names.is_empty() {
            continue;
        }
        // They may depend on each other in any order; what else has gone is looked at below.
        match Statement::parse(&format!(
            "DROP {noun} IF EXISTS {} CASCADE",
            names.join(", ")
        ))? {
            Statement::Define(drop) => Box::pin(crate::ddl::execute(&drop, d)).await?,
            Statement::DefineExtra(drop) => Box::pin(crate::ddl::extra::execute(&drop, d)).await?,
            _ => return Err(Error::internal("a DROP is no definition")),
        };
    }
    Box::pin(crate::ddl::collation::hand_over(d, &roles, None, cascade)).await?;
    Box::pin(crate::ddl::lesser::hand_over(d, &roles, None, cascade)).await?;
    if cascade {
        return Ok(());
    }
    d.cascades = false;
    d.notices.truncate(notices);
    let others = d
        .changes
        .keys()
        .filter_map(|oid| before.object(*oid))
        .filter(|it| !is_owned(it) && it.oid != d.database);
    let changed = others.filter(|it| before.descriptor(it.oid) != d.catalog.descriptor(it.oid));
    let lines: Vec<String> = changed
        .map(|it| format!("{} {} depends on them", it.noun, it.name))
        .collect();
    match lines.is_empty() {
        true => Ok(()),
        false => Err(Error::new(
            SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
            "cannot drop desired object(s) because other objects depend on them",
        )
        .detail(lines.join("\n"))
        .hint("Use DROP ... CASCADE to drop the dependent objects too.")),
    }
}

fn full_name(catalog: &Catalog, oid: ObjectId) -> Option<String> {
    if let Some(routine) = catalog.routine(oid) {
        return Some(catalog.routine_signature(&[], routine));
    }
    let object = catalog.object(oid)?;
    let name = quote_ident(object.name);
    Some(match object.schema {
        Some(schema) => format!("{}.{name}", quote_ident(&schema_name(catalog, schema))),
        None => name,
    })
}

/// Takes a role out of privileges and policies.
async fn forget_in_objects(d: &mut DdlContext<'_>, role: ObjectId) -> Result<()> {
    for oid in find(d, |object| {
        object.owner != role && object.grants.names(role)
    }) {
        let mut descriptor = d.lock_descriptor(oid).await?;
        if let Some((owner, grants)) = descriptor.owner_and_grants() {
            for acl in grants.acl.iter_mut().chain(grants.columns.values_mut()) {
                grant::revoke_all(&d.rights(), *owner, acl, role)?;
                acl.0.retain(|item| item.grantor != role);
            }
            grants.columns.retain(|_, acl| !acl.0.is_empty());
        }
        d.put(descriptor)?;
    }
    let names_role = |table: &Arc<Table>| {
        table
            .row_security
            .policies
            .iter()
            .any(|it| it.roles.contains(&role))
    };
    for oid in find(d, |object| {
        d.catalog.table(object.oid).is_some_and(names_role)
    }) {
        let mut table = (*d.lock_table(oid).await?).clone();
        // A role must not free itself of a restriction.
        if table
            .row_security
            .policies
            .iter()
            .any(|it| !it.permissive && it.roles.contains(&role))
        {
            d.owned(oid)?;
        }
        table.row_security.policies.retain_mut(|policy| {
            policy.roles.retain(|other| *other != role);
            !policy.roles.is_empty()
        });
        d.put_table(table)?;
    }
    Ok(())
}

/// Takes a role out of the privileges on servers and wrappers.
async fn forget_in_lesser(d: &mut DdlContext<'_>, role: ObjectId) -> Result<()> {
    let all = d.catalog.lesser_objects(d.database).iter();
    if !all
        .filter_map(|it| it.object(d.database))
        .any(|it| it.grants.names(role))
    {
        return Ok(());
    }
    let mut database = (*d.lock_lists().await?).clone();
    for own in database.lesser.iter_mut().filter(|it| it.owner != role) {
        let owner = own.owner;
        if let Some(acl) = own.grants_mut().and_then(|it| it.acl.as_mut()) {
            grant::revoke_all(&d.rights(), owner, acl, role)?;
            acl.0.retain(|item| item.grantor != role);
        }
    }
    d.put(Descriptor::Database(database))
}

/// Takes a role out of default privileges, and ends the memberships that it has granted.
async fn forget_in_roles(d: &mut DdlContext<'_>, role: ObjectId) -> Result<()> {
    let is_tied = |other: &&Arc<Role>| {
        other
            .default_acls
            .iter()
            .any(|it| other.oid == role || it.acl.names(role))
    };
    let creators: Vec<ObjectId> = d
        .catalog
        .roles()
        .filter(is_tied)
        .map(|other| other.oid)
        .collect();
    for oid in creators {
        let mut creator = (*d.lock_role(oid).await?).clone();
        creator.default_acls.retain_mut(|entry| {
            if entry.database != d.database {
                return true;
            }
            entry.acl.0.retain(|item| item.grantee != role);
            oid != role && entry.acl != defaults::unchanged(oid, entry.schema, entry.kind)
        });
        d.put(Descriptor::Role(creator))?;
    }
    members::end_memberships(d, |membership| membership.grantor == role)
        .await
        .map(drop)
}

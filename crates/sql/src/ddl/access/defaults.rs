//! Default privileges: what is granted on the objects that a role will create.

use super::grant::{Request, invalid, must_fit};
use crate::access::roles::DefaultAcl;
use crate::access::{Acl, Object, ObjectKind, denied};
use crate::catalog::Catalog;
use crate::catalog::descriptor::{Descriptor, ObjectId};
use crate::ddl::context::DdlContext;
use crate::ddl::names::ident;
use sqlparser::ast::Ident;
use syntax::access::PrivilegeChange;
use types::Result;

/// What holds without an entry.
pub(super) fn unchanged(creator: ObjectId, schema: Option<ObjectId>, kind: ObjectKind) -> Acl {
    match schema {
        Some(_) => Acl::default(),
        None => kind.initial_acl(creator),
    }
}

/// The list of a new object, unless it is the initial one.
pub(super) fn of_new(catalog: &Catalog, object: Object<'_>) -> Option<Acl> {
    let entries = &catalog.role(object.owner)?.default_acls;
    let find = |schema| {
        let found = entries
            .iter()
            .find(|it| (it.database, it.schema, it.kind) == (object.database, schema, object.kind));
        found.map_or_else(
            || unchanged(object.owner, schema, object.kind),
            |it| it.acl.clone(),
        )
    };
    let acl: Acl = [None, object.schema]
        .into_iter()
        .flat_map(|schema| find(schema).0)
        .collect();
    Some(acl.sorted()).filter(|acl| *acl != object.kind.initial_acl(object.owner))
}

pub(super) async fn alter(
    d: &mut DdlContext<'_>,
    change: &PrivilegeChange,
    kind: ObjectKind,
    creators: &[Ident],
    schemas: &[Ident],
) -> Result<()> {
    let request = Request::new(d, change, kind)?;
    must_fit(request.whole, kind.possible(), kind.noun())?;
    if !request.columns.is_empty() {
        return Err(invalid("default privileges cannot be set for columns"));
    }
    if kind == ObjectKind::Schema && !schemas.is_empty() {
        return Err(invalid(
            "cannot use IN SCHEMA clause when using GRANT/REVOKE ON SCHEMAS",
        ));
    }
    let creators = match creators {
        [] => vec![d.owner()],
        names => names
            .iter()
            .map(|name| d.role_named(name))
            .collect::<Result<_>>()?,
    };
    let schemas = match schemas {
        [] => vec![None],
        names => names
            .iter()
            .map(|name| Ok(Some(d.require_schema(&ident(name))?.oid)))
            .collect::<Result<_>>()?,
    };
    for creator in creators {
        if !d.rights().inherits(creator) {
            return Err(denied("permission denied to change default privileges"));
        }
        let mut role = (*d.lock_role(creator).await?).clone();
        role.default_acls = d.catalog.default_acls(&role).cloned().collect();
        for &schema in &schemas {
            let (database, initial) = (d.database, unchanged(creator, schema, kind));
            let found = role
                .default_acls
                .iter()
                .position(|it| (it.database, it.schema, it.kind) == (database, schema, kind));
            let mut entry = match found {
                Some(place) => role.default_acls.remove(place),
                None => DefaultAcl {
                    oid: d.ids.object_id().await?,
                    database,
                    schema,
                    kind,
                    acl: initial.clone(),
                },
            };
            request.apply(
                &d.rights(),
                creator,
                &mut entry.acl,
                creator,
                request.wanted(kind),
            )?;
            entry.acl = entry.acl.sorted();
            if entry.acl != initial {
                role.default_acls.push(entry);
            }
        }
        d.put(Descriptor::Role(role))?;
    }
    Ok(())
}

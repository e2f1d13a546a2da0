//! GRANT and REVOKE of privileges.
//!
//! Every grant has a grantor: the object's owner, or a role with the grant option. A role revokes only what it has granted, and
//! when it loses the option, what it has granted must go too.

use super::targets::{self, Target};
use crate::access::acl::AclItem;
use crate::access::{Acl, Grants, Object, ObjectKind, PUBLIC, Privileges, Rights, denied};
use crate::catalog::descriptor::ObjectId;
use crate::ddl::context::{DdlContext, gone};
use crate::ddl::names::{ident, no_column};
use crate::query::missing;
use std::collections::BTreeMap;
use syntax::access::{GrantedKind, GrantedObjects, PrivilegeChange};
use types::{Error, Result, SqlState};

/// A statement with its roles and privileges looked up.
pub(super) struct Request<'s> {
    change: &'s PrivilegeChange,
    grantees: Vec<ObjectId>,
    /// On objects as a whole.
    pub whole: Privileges,
    pub columns: Vec<(String, Privileges)>,
    says_all: bool,
}

pub(super) fn invalid(message: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_GRANT_OPERATION, message)
}

pub(super) fn dependent_privileges() -> Error {
    Error::new(
        SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
        "dependent privileges exist",
    )
    .hint("Use CASCADE to revoke them too.")
}

/// 0LP01 for a privilege that such objects do not have.
pub(super) fn must_fit(wanted: Privileges, possible: Privileges, noun: &str) -> Result<()> {
    match (wanted - possible).each().next() {
        Some(unfit) => Err(invalid(format!(
            "invalid privilege type {} for {noun}",
            unfit.name()
        ))),
        None => Ok(()),
    }
}

pub(super) async fn change_privileges(
    d: &mut DdlContext<'_>,
    change: &PrivilegeChange,
    kind: GrantedKind,
    objects: &GrantedObjects,
) -> Result<()> {
    let found = targets::find(d, kind, objects)?;
    let kind = targets::object_kind(kind);
    let request = Request::new(d, change, kind)?;
    for target in found {
        let oid = match target {
            Target::Stored(oid) => oid,
            Target::Lesser(oid) => {
                request.on_lesser(d, oid).await?;
                continue;
            }
            Target::BuiltIn(name, open) if request.changes_built_in(kind, open) => {
                return Err(Error::unsupported(format!(
                    "changing the privileges on the built-in object {name}"
                )));
            }
            Target::BuiltIn(name, _) => {
                d.notice(format!(
                    "all roles keep the same privileges on the built-in object {name}"
                ));
                continue;
            }
        };
        let mut descriptor = d.lock_descriptor(oid).await?;
        let changed = request.on_object(d, descriptor.object().ok_or_else(|| gone(oid))?)?;
        if let Some((_, grants)) = descriptor.owner_and_grants()
            && *grants != changed
        {
            *grants = changed;
            d.put(descriptor)?;
        }
    }
    Ok(())
}

impl<'s> Request<'s> {
    pub fn new(d: &DdlContext<'_>, change: &'s PrivilegeChange, kind: ObjectKind) -> Result<Self> {
        if let Some(grantor) = &change.granted_by
            && d.role_named(grantor)? != d.owner()
        {
            return Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "grantor must be current user",
            ));
        }
        let mut request = Request {
            change,
            grantees: d.grantees(&change.grantees)?,
            whole: Privileges::NONE,
            columns: Vec::new(),
            says_all: false,
        };
        if !change.revokes && change.grant_option && request.grantees.contains(&PUBLIC) {
            return Err(invalid("grant options can only be granted to roles"));
        }
        for (name, columns) in &change.privileges {
            request.says_all = name.is_none();
            let privileges = match name {
                Some(name) => Privileges::named(name).ok_or_else(|| {
                    Error::syntax(format!("unrecognized privilege type \"{name}\""))
                })?,
                None if columns.is_empty() => kind.all(),
                None => Privileges::OF_COLUMNS,
            };
            if columns.is_empty() {
                // ON TABLE may name a sequence.
                let of_sequences = if kind == ObjectKind::Relation {
                    Privileges::USAGE
                } else {
                    Privileges::NONE
                };
                must_fit(privileges, kind.possible() | of_sequences, kind.noun())?;
                request.whole = request.whole | privileges;
            } else if kind == ObjectKind::Relation {
                must_fit(privileges, Privileges::OF_COLUMNS, "column")?;
                request
                    .columns
                    .extend(columns.iter().map(|column| (ident(column), privileges)));
            } else {
                return Err(invalid("column privileges are only valid for relations"));
            }
        }
        Ok(request)
    }

    /// What it asks of an object of this kind as a whole.
    pub fn wanted(&self, kind: ObjectKind) -> Privileges {
        match (
            self.says_all && self.columns.is_empty(),
            self.change.revokes,
        ) {
            (true, true) => kind.possible(),
            (true, false) => kind.all(),
            (false, _) => self.whole & kind.possible(),
        }
    }

    fn changes_built_in(&self, kind: ObjectKind, open: Privileges) -> bool {
        let wanted = self
            .columns
            .iter()
            .fold(self.wanted(kind), |all, (_, more)| all | *more);
        match self.change.revokes {
            true => self.grantees.contains(&PUBLIC) && wanted.has_any(open),
            false => !(wanted - open).is_empty(),
        }
    }

    async fn on_lesser(&self, d: &mut DdlContext<'_>, oid: ObjectId) -> Result<()> {
        d.lock_lists().await?;
        let mut own = d.catalog.lesser(oid).cloned().ok_or_else(|| gone(oid))?;
        let object = own.object(d.database).ok_or_else(|| gone(oid))?;
        let changed = self.on_object(d, object)?;
        if let Some(grants) = own.grants_mut() {
            *grants = changed;
        }
        crate::ddl::lesser::put(d, own)
    }

    fn on_object(&self, d: &mut DdlContext<'_>, object: Object<'_>) -> Result<Grants> {
        let (wanted, mut grants) = (self.wanted(object.kind), object.grants.clone());
        if object.kind != ObjectKind::Sequence {
            must_fit(self.whole, object.kind.possible(), "table")?;
        } else if !self.says_all && wanted != self.whole {
            let name = object.name;
            d.warning(
                SqlState::INVALID_GRANT_OPERATION,
                format!("sequence \"{name}\" only supports USAGE, SELECT, and UPDATE privileges"),
            );
        }
        if !wanted.is_empty() {
            let acl = grants.acl.insert(object.acl().into_owned());
            let (grantor, allowed) = self.allowed(d, object, None, wanted)?;
            self.apply(&d.rights(), object.owner, acl, grantor, allowed)?;
        }
        let mut columns: BTreeMap<usize, Privileges> = BTreeMap::new();
        if self.change.revokes && wanted.has_any(Privileges::OF_COLUMNS) {
            columns.extend(
                grants
                    .columns
                    .keys()
                    .map(|position| (*position, wanted & Privileges::OF_COLUMNS)),
            );
        }
        for (name, privileges) in &self.columns {
            let found = d
                .catalog
                .column_names(object.oid)
                .into_iter()
                .find(|(_, own)| own == name);
            let missing = || match missing::column(name).is_some() {
                true => Error::unsupported(format!("a privilege on the system column {name}")),
                false => no_column(object.name, name),
            };
            let all = columns.entry(found.ok_or_else(missing)?.0).or_default();
            *all = *all | *privileges;
        }
        for (position, wanted) in columns {
            let (grantor, allowed) = self.allowed(d, object, Some(position), wanted)?;
            self.apply(
                &d.rights(),
                object.owner,
                grants.columns.entry(position).or_default(),
                grantor,
                allowed,
            )?;
        }
        grants.columns.retain(|_, acl| !acl.0.is_empty());
        Ok(grants)
    }

    /// The grantor, and how much of what is wanted it may grant or revoke. Warns of the rest.
    fn allowed(
        &self,
        d: &mut DdlContext<'_>,
        object: Object<'_>,
        column: Option<usize>,
        wanted: Privileges,
    ) -> Result<(ObjectId, Privileges)> {
        let acl = object.acl_with(column);
        let (grantor, allowed) = d.rights().grantor(object.owner, &acl, wanted);
        if allowed == wanted || self.says_all && !allowed.is_empty() {
            return Ok((grantor, allowed));
        }
        let mut what = format!("\"{}\"", object.name);
        match d
            .catalog
            .column_names(object.oid)
            .into_iter()
            .find(|(position, _)| Some(*position) == column)
        {
            None => d.rights().require(object, Privileges::ANY)?,
            Some((position, name)) => {
                what = format!("column \"{name}\" of relation {what}");
                if d.rights().on_column(object, position).is_empty() {
                    return Err(denied(format!("permission denied for {what}")));
                }
            }
        }
        let amount = if allowed.is_empty() { "no" } else { "not all" };
        let (state, done) = match self.change.revokes {
            true => (SqlState::PRIVILEGE_NOT_REVOKED, "could be revoked"),
            false => (SqlState::PRIVILEGE_NOT_GRANTED, "were granted"),
        };
        d.warning(state, format!("{amount} privileges {done} for {what}"));
        Ok((grantor, allowed))
    }

    pub fn apply(
        &self,
        rights: &Rights<'_>,
        owner: ObjectId,
        acl: &mut Acl,
        grantor: ObjectId,
        privileges: Privileges,
    ) -> Result<()> {
        for &grantee in &self.grantees {
            let item = AclItem {
                grantee,
                grantor,
                privileges,
                options: privileges,
            };
            let only_options = AclItem {
                privileges: Privileges::NONE,
                ..item
            };
            match (self.change.revokes, self.change.grant_option) {
                (true, true) => revoke(rights, owner, acl, only_options, self.change.cascade)?,
                (true, false) => revoke(rights, owner, acl, item, self.change.cascade)?,
                (false, false) => acl.grant(AclItem {
                    options: Privileges::NONE,
                    ..item
                }),
                (false, true) => {
                    let mut without = acl.clone();
                    revoke_all(rights, owner, &mut without, grantee)?;
                    let options = |acl| rights.of(grantor).options(owner, acl) & privileges;
                    if options(&without) != options(acl) {
                        return Err(invalid(
                            "grant options cannot be granted back to your own grantor",
                        ));
                    }
                    acl.grant(item);
                }
            }
        }
        Ok(())
    }
}

/// Takes away all that a role has, and what it has passed on.
pub(super) fn revoke_all(
    rights: &Rights<'_>,
    owner: ObjectId,
    acl: &mut Acl,
    grantee: ObjectId,
) -> Result<()> {
    let mut items = acl
        .0
        .clone()
        .into_iter()
        .filter(|item| item.grantee == grantee);
    items.try_for_each(|item| revoke(rights, owner, acl, item, true))
}

fn revoke(
    rights: &Rights<'_>,
    owner: ObjectId,
    acl: &mut Acl,
    item: AclItem,
    cascade: bool,
) -> Result<()> {
    let mut due = vec![item];
    while let Some(item) = due.pop() {
        let lost = acl.revoke(item) - rights.of(item.grantee).options(owner, acl);
        let passed_on = acl
            .0
            .iter()
            .filter(|other| other.grantor == item.grantee && other.privileges.has_any(lost));
        due.extend(passed_on.map(|other| AclItem {
            privileges: lost,
            options: lost,
            ..*other
        }));
        if !cascade && !due.is_empty() {
            return Err(dependent_privileges());
        }
    }
    Ok(())
}

//! GRANT and REVOKE of roles.

use super::grant::{dependent_privileges, invalid};
use crate::access::denied;
use crate::access::roles::{DATABASE_OWNER, Membership};
use crate::catalog::descriptor::{Descriptor, ObjectId};
use crate::catalog::store::BOOTSTRAP_ROLE_OID;
use crate::ddl::context::DdlContext;
use syntax::access::MemberChange;
use types::{Error, Result, SqlState};

pub(in crate::ddl) async fn change_members(
    d: &mut DdlContext<'_>,
    change: &MemberChange,
) -> Result<()> {
    for role in &change.roles {
        let role = d.role_named(role)?;
        let grantor = grantor(d, change, role)?;
        for member in &change.members {
            let member = d.role_named(member)?;
            if !change.revokes {
                must_be_possible(d, role, member)?;
            }
            change_member(d, change, role, member, grantor).await?;
        }
        if change.revokes || change.admin == Some(false) {
            end_unfounded(d, role, change.cascade).await?;
        }
    }
    Ok(())
}

/// In whose name the current role grants or revokes this one.
fn grantor(d: &DdlContext<'_>, change: &MemberChange, role: ObjectId) -> Result<ObjectId> {
    let (rights, name) = (d.rights(), d.catalog.role_text(role));
    let verb = if change.revokes { "revoke" } else { "grant" };
    let refusal = || denied(format!("permission denied to {verb} role \"{name}\""));
    if rights.of(role).is_superuser && !rights.is_superuser {
        return Err(refusal().detail(format!(
            "Only roles with the SUPERUSER attribute may {verb} roles with the SUPERUSER attribute."
        )));
    }
    let own = rights.administrator_of(role).ok_or_else(|| {
        refusal().detail(format!(
            "Only roles with the ADMIN option on role \"{name}\" may {verb} this role."
        ))
    })?;
    let Some(named) = &change.granted_by else {
        return Ok(own);
    };
    let named = d.role_named(named)?;
    let grantor = rights
        .of(named)
        .administrator_of(role)
        .or(change.revokes.then_some(named))
        .filter(|_| rights.inherits(named));
    grantor.ok_or_else(|| {
        denied(format!(
            "permission denied to {verb} privileges as role \"{}\"",
            d.catalog.role_text(named)
        ))
    })
}

fn must_be_possible(d: &DdlContext<'_>, role: ObjectId, member: ObjectId) -> Result<()> {
    if role == DATABASE_OWNER {
        return Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "role \"pg_database_owner\" cannot have explicit members",
        ));
    }
    if d.rights().of(role).is_member(member) {
        let [role, member] = [role, member].map(|oid| d.catalog.role_text(oid));
        return Err(invalid(format!(
            "role \"{role}\" is a member of role \"{member}\""
        )));
    }
    Ok(())
}

async fn change_member(
    d: &mut DdlContext<'_>,
    change: &MemberChange,
    role: ObjectId,
    member: ObjectId,
    grantor: ObjectId,
) -> Result<()> {
    let mut member = (*d.lock_role(member).await?).clone();
    let place = member
        .member_of
        .iter()
        .position(|it| (it.role, it.grantor) == (role, grantor));
    let usual = Membership {
        role,
        grantor,
        admin: false,
        inherit: !member.no_inherit,
        set: true,
    };
    let old = place.map_or(usual, |place| member.member_of[place]);
    let new = Membership {
        admin: change.admin.unwrap_or(old.admin),
        inherit: change.inherit.unwrap_or(old.inherit),
        set: change.set.unwrap_or(old.set),
        ..old
    };
    let ends = change.revokes && change.admin.or(change.inherit).or(change.set).is_none();
    let [role, grantor] = [role, grantor].map(|oid| d.catalog.role_text(oid));
    let name = &member.name;
    let granted = format!("been granted membership in role \"{role}\" by role \"{grantor}\"");
    match place {
        None if change.revokes => d.warning(
            SqlState::WARNING,
            format!("role \"{name}\" has not {granted}"),
        ),
        None => member.member_of.push(new),
        Some(place) if ends => {
            member.member_of.remove(place);
        }
        Some(_) if new == old && !change.revokes => {
            d.notice(format!("role \"{name}\" has already {granted}"))
        }
        Some(place) => member.member_of[place] = new,
    }
    d.put(Descriptor::Role(member))
}

/// Ends the memberships in a role to which no chain of ADMIN options leads any more.
pub(super) async fn end_unfounded(
    d: &mut DdlContext<'_>,
    role: ObjectId,
    cascade: bool,
) -> Result<()> {
    let mut grantors = vec![BOOTSTRAP_ROLE_OID];
    let mut next = 0;
    while let Some(&grantor) = grantors.get(next) {
        for member in d.catalog.roles() {
            let administers = member
                .member_of
                .iter()
                .any(|it| (it.role, it.grantor) == (role, grantor) && it.admin);
            if administers && !grantors.contains(&member.oid) {
                grantors.push(member.oid);
            }
        }
        next += 1;
    }
    match end_memberships(d, |it| it.role == role && !grantors.contains(&it.grantor)).await? {
        true if !cascade => Err(dependent_privileges()),
        _ => Ok(()),
    }
}

/// Returns whether there were any.
pub(in crate::ddl) async fn end_memberships(
    d: &mut DdlContext<'_>,
    ends: impl Fn(&Membership) -> bool,
) -> Result<bool> {
    let members: Vec<ObjectId> = d
        .catalog
        .roles()
        .filter(|role| role.member_of.iter().any(&ends))
        .map(|role| role.oid)
        .collect();
    for oid in &members {
        let mut member = (*d.lock_role(*oid).await?).clone();
        member.member_of.retain(|membership| !ends(membership));
        d.put(Descriptor::Role(member))?;
    }
    Ok(!members.is_empty())
}

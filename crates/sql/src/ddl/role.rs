//! Roles: their attributes and passwords, and the settings that their sessions begin with.
//!
//! A role with CREATEROLE manages those on which it has the ADMIN option, which it gets on all that it creates. It gives them
//! only attributes that it has itself.

use super::access::{members, owned};
use super::context::DdlContext;
use super::names::ident;
use super::{extra, namespace, regions, scram};
use crate::access::denied;
use crate::access::md5_password;
use crate::access::roles::{self, Membership, StoredSetting};
use crate::catalog::descriptor::*;
use crate::catalog::locality::is_region_parameter;
use crate::catalog::store::{BOOTSTRAP_ROLE_OID, NameKind};
use crate::session::settings::{Settings, may_set};
use crate::session::settings_table::{definition, display_name};
use sqlparser::ast::Ident;
use syntax::RoleChange;
use syntax::access::SettingChange;
use types::{Datum, Error, Result, SqlState, SqlType};

/// `verb`: create or alter.
fn apply(change: &RoleChange, d: &DdlContext<'_>, role: &mut Role, verb: &str) -> Result<()> {
    let rights = d.rights();
    let guarded = [
        (
            "SUPERUSER",
            &mut role.superuser,
            change.superuser,
            rights.is_superuser,
        ),
        (
            "CREATEDB",
            &mut role.create_database,
            change.create_database,
            rights.has_attribute(|own| own.create_database),
        ),
        (
            "REPLICATION",
            &mut role.replication,
            change.replication,
            rights.has_attribute(|own| own.replication),
        ),
        (
            "BYPASSRLS",
            &mut role.bypass_row_security,
            change.bypass_row_security,
            rights.has_attribute(|own| own.bypass_row_security),
        ),
    ];
    for (name, attribute, wanted, may) in guarded {
        let wanted = wanted.unwrap_or(*attribute);
        if wanted != *attribute && !may {
            return Err(denied(format!("permission denied to {verb} role")).detail(format!("Only roles with the {name} attribute may {verb} roles with the {name} attribute.")));
        }
        *attribute = wanted;
    }
    role.can_login = change.can_login.unwrap_or(role.can_login);
    role.create_role = change.create_role.unwrap_or(role.create_role);
    role.no_inherit = change.inherit.map_or(role.no_inherit, |inherit| !inherit);
    if let Some(limit) = change.connection_limit {
        role.connection_limit = connection_limit(limit)?;
    }
    let format = crate::query::casts::format_context(&d.statement.settings);
    if let Some(text) = &change.valid_until
        && let Datum::TimestampTz(end) =
            Datum::parse_text(text, &SqlType::TimestampTz(None), &format)?
    {
        role.valid_until = Some(end);
    }
    if let Some(password) = &change.password {
        let password = password
            .as_ref()
            .filter(|text| !is_empty_password(text, &role.name));
        role.password = password.map(|text| stored_password(d, text)).transpose()?;
    }
    Ok(())
}

/// As in PostgreSQL, an empty password is none, also if it comes hashed. Verifiers that are costlier than ours are not tried.
fn is_empty_password(text: &str, role: &str) -> bool {
    match scram::Verifier::parse(text).filter(|it| it.iterations <= scram::ITERATIONS) {
        Some(it) => scram::verifier("", &it.salt, it.iterations).is_ok_and(|empty| empty == text),
        None => text.is_empty() || text == md5_password::of("", role),
    }
}

/// A password that is a verifier or an MD5 hash already is kept; others are turned into a verifier.
fn stored_password(d: &DdlContext<'_>, text: &str) -> Result<String> {
    if scram::Verifier::parse(text).is_some() || md5_password::is_one(text) {
        return Ok(text.to_string());
    }
    let rng = &d.statement.env.rng;
    let mut salt = [0; scram::SALT_BYTES];
    salt[..8].copy_from_slice(&rng.next_u64().to_be_bytes());
    salt[8..].copy_from_slice(&rng.next_u64().to_be_bytes());
    scram::verifier(text, &salt, scram::ITERATIONS)
}

pub(super) fn must_manage(d: &DdlContext<'_>, role: ObjectId, verb: &str) -> Result<()> {
    let rights = d.rights();
    let why = if rights.of(role).is_superuser && !rights.is_superuser {
        format!(
            "Only roles with the SUPERUSER attribute may {verb} roles with the SUPERUSER attribute."
        )
    } else if !rights.has_attribute(|own| own.create_role)
        || rights.administrator_of(role).is_none()
    {
        let name = d.catalog.role_text(role);
        format!(
            "Only roles with the CREATEROLE attribute and the ADMIN option on role \"{name}\" may {verb} this role."
        )
    } else {
        return Ok(());
    };
    Err(denied(format!("permission denied to {verb} role")).detail(why))
}

pub(super) fn check_name(name: &str) -> Result<()> {
    match name.starts_with("pg_")
        || matches!(
            name,
            "public" | "none" | "current_user" | "current_role" | "session_user"
        ) {
        true => Err(Error::new(
            SqlState::RESERVED_NAME,
            format!("role name \"{name}\" is reserved"),
        )),
        false => Ok(()),
    }
}

pub(super) async fn make_role(
    d: &mut DdlContext<'_>,
    name: String,
    change: &RoleChange,
) -> Result<()> {
    if !d.rights().has_attribute(|own| own.create_role) {
        return Err(denied("permission denied to create role")
            .detail("Only roles with the CREATEROLE attribute may create roles."));
    }
    check_name(&name)?;
    let oid = d.ids.object_id().await?;
    d.claim_name(NameKind::Role, 0, &name, oid).await?;
    let mut role = Role {
        oid,
        name,
        ..Role::default()
    };
    apply(change, d, &mut role, "create")?;
    d.put(Descriptor::Role(role))?;
    if !d.is_superuser() {
        let mut creator = (*d.lock_role(d.owner()).await?).clone();
        creator.member_of.push(Membership {
            role: oid,
            grantor: BOOTSTRAP_ROLE_OID,
            admin: true,
            inherit: false,
            set: false,
        });
        d.put(Descriptor::Role(creator))?;
    }
    add_memberships(d, change).await
}

async fn add_memberships(d: &mut DdlContext<'_>, change: &RoleChange) -> Result<()> {
    for membership in &change.memberships {
        members::change_members(d, membership).await?;
    }
    Ok(())
}

/// Every role may change its own password.
pub(super) async fn change_role(
    d: &mut DdlContext<'_>,
    name: &Ident,
    change: &RoleChange,
) -> Result<()> {
    let oid = d.role_named(name)?;
    let only_password = RoleChange {
        password: change.password.clone(),
        ..RoleChange::default()
    };
    let mut role = (*d.lock_role(oid).await?).clone();
    if *change != only_password || oid != d.owner() {
        must_manage(d, oid, "alter")?;
    }
    apply(change, d, &mut role, "alter")?;
    if oid == BOOTSTRAP_ROLE_OID && !role.superuser {
        return Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "the bootstrap user must have the SUPERUSER attribute",
        ));
    }
    d.put(Descriptor::Role(role))?;
    add_memberships(d, change).await
}

/// What the role is to this session, if anything.
fn in_use(d: &DdlContext<'_>, role: &Role) -> Option<&'static str> {
    if role.oid == d.owner() {
        return Some("current user");
    }
    (*role.name == *d.statement.settings.session_user).then_some("session user")
}

pub(super) async fn rename_role(
    d: &mut DdlContext<'_>,
    name: &Ident,
    new: &Ident,
) -> Result<&'static str> {
    let (oid, new) = (d.role_named(name)?, ident(new));
    let mut role = (*d.lock_role(oid).await?).clone();
    if let Some(user) = in_use(d, &role) {
        return Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("{user} cannot be renamed"),
        ));
    }
    check_name(&new)?;
    must_manage(d, oid, "rename")?;
    d.claim_name(NameKind::Role, 0, &new, oid).await?;
    d.free_name(NameKind::Role, 0, &role.name).await?;
    role.name = new;
    // The old name is a part of the hash.
    if role
        .password
        .take_if(|it| md5_password::is_one(it))
        .is_some()
    {
        d.notice("MD5 password cleared because of role rename");
    }
    d.put(Descriptor::Role(role))?;
    Ok("ALTER ROLE")
}

pub(super) async fn drop_role(d: &mut DdlContext<'_>, name: &str, if_exists: bool) -> Result<()> {
    let oid = match d.require_role(name) {
        Err(missing) if if_exists => {
            d.notice(format!("{}, skipping", missing.message));
            return Ok(());
        }
        found => found?,
    };
    must_manage(d, oid, "drop")?;
    if let Some(user) = d.catalog.role(oid).and_then(|role| in_use(d, role)) {
        return Err(Error::new(
            SqlState::OBJECT_IN_USE,
            format!("{user} cannot be dropped"),
        ));
    }
    if oid == BOOTSTRAP_ROLE_OID || roles::predefined(oid).is_some() {
        return Err(Error::new(
            SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
            format!("cannot drop role {name} because it is required by the database system"),
        ));
    }
    d.lock_role(oid).await?;
    members::end_memberships(d, |membership| membership.role == oid).await?;
    let mut dependents = owned::dependents(d.catalog, oid);
    dependents.extend(super::large_objects::dependents(d, oid).await?);
    dependents.extend(super::sagas::dependents(d, oid).await?);
    if !dependents.is_empty() {
        return Err(Error::new(
            SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
            format!("role \"{name}\" cannot be dropped because some objects depend on it"),
        )
        .detail(dependents.join("\n")));
    }
    d.free_name(NameKind::Role, 0, name).await?;
    d.remove(oid)
}

/// What CONNECTION LIMIT says; `None`: there is none.
pub(super) fn connection_limit(limit: i64) -> Result<Option<i32>> {
    match i32::try_from(limit) {
        Ok(-1) => Ok(None),
        Ok(limit @ 0..) => Ok(Some(limit)),
        _ => Err(Error::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("invalid connection limit: {limit}"),
        )),
    }
}

/// ALTER ROLE or DATABASE with SET or RESET.
pub(super) async fn store_setting(
    d: &mut DdlContext<'_>,
    role: Option<&Ident>,
    database: Option<&Ident>,
    change: &SettingChange,
) -> Result<()> {
    let parameter = match change {
        SettingChange::Set { name, value } => Some((name, value.as_str())),
        SettingChange::Reset(name) => Some((name, regions::DEFAULT)),
        SettingChange::ResetAll => None,
    };
    if let Some((name, value)) = parameter.filter(|it| is_region_parameter(it.0)) {
        let (None, Some(database)) = (role, database) else {
            let message = format!("parameter \"{name}\" cannot be set for a role");
            return Err(Error::new(SqlState::CANT_CHANGE_RUNTIME_PARAM, message)
                .hint("Use ALTER DATABASE."));
        };
        let options = [(name.clone(), value.to_owned())];
        return extra::alter_database(d, &ident(database), None, None, &options).await;
    }
    let role = role.map(|name| d.role_named(name)).transpose()?;
    let find = |name: String| {
        d.catalog
            .database_by_name(&name)
            .map(|it| it.oid)
            .ok_or_else(|| namespace::database_missing(&name))
    };
    let database = database.map(ident).map(find).transpose()?;
    match (role, database) {
        (Some(role), _) if role != d.owner() => must_manage(d, role, "alter")?,
        (None, Some(database)) => {
            d.owned(database)?;
        }
        (None, None) if !d.is_superuser() => {
            return Err(denied("permission denied to alter setting"));
        }
        _ => {}
    }
    let mut keeper = (*d.lock_role(role.unwrap_or(BOOTSTRAP_ROLE_OID)).await?).clone();
    let allowed = |name: &str| may_set(d.catalog, d.statement.settings.authority, name);
    let is_here = |it: &StoredSetting| (it.role, it.database) == (role, database);
    let settings = &mut keeper.settings;
    settings.retain(|it| {
        it.database
            .is_none_or(|oid| d.catalog.database(oid).is_some())
    });
    match change {
        SettingChange::ResetAll => settings.retain(|it| !is_here(it) || allowed(&it.name).is_err()),
        SettingChange::Reset(name) => {
            allowed(name)?;
            settings.retain(|it| !is_here(it) || !it.name.eq_ignore_ascii_case(name));
        }
        SettingChange::Set { name, value } => {
            allowed(name)?;
            if name.eq_ignore_ascii_case("session_authorization") {
                return Err(
                    Error::unsupported(format!("SET {name} for a role or database"))
                        .hint("Use SET role."),
                );
            }
            // Whether a role can be set depends on the one that logs in.
            if name != "role" {
                Settings::default().assign(name, value, false)?;
            }
            let name = definition(&name.to_ascii_lowercase())
                .map_or(name.as_str(), |it| display_name(it.name));
            match settings
                .iter_mut()
                .find(|it| is_here(it) && it.name == name)
            {
                Some(old) => old.value.clone_from(value),
                None => settings.push(StoredSetting {
                    role,
                    database,
                    name: name.into(),
                    value: value.clone(),
                }),
            }
        }
    }
    d.put(Descriptor::Role(keeper))
}

//! Catalogs of roles: attributes, members, stored settings.

use super::definitions::RowBuilder;
use super::grants::yes_no;
use super::value::*;
use crate::catalog::descriptor::{ObjectId, Role};
use crate::context::StatementContext;
use types::{Datum, Result, Row, SqlType};

const HIDDEN_PASSWORD: &str = "********";

/// `name=value`, or NULL if there are none.
fn settings(ctx: &StatementContext, role: Option<ObjectId>, database: Option<ObjectId>) -> Datum {
    let stored = ctx.catalog.stored_settings(role, database);
    let of_database = database.filter(|_| role.is_none());
    let of_database = of_database.and_then(|oid| ctx.catalog.database(oid));
    let regions = of_database.iter().flat_map(|it| it.regions.parameters());
    let all: Vec<Datum> = regions
        .map(|(name, value)| text(&format!("{name}={value}")))
        .chain(stored.map(|it| text(&format!("{}={}", it.name, it.value))))
        .collect();
    if all.is_empty() {
        Datum::Null
    } else {
        array(SqlType::Text, all)
    }
}

fn attributes(role: &Role) -> Vec<(&'static str, Datum)> {
    vec![
        ("oid", oid(role.oid)),
        ("rolname", text(&role.name)),
        ("rolsuper", bool(role.superuser)),
        ("rolinherit", bool(!role.no_inherit)),
        ("rolcreaterole", bool(role.create_role)),
        ("rolcreatedb", bool(role.create_database)),
        ("rolcanlogin", bool(role.can_login)),
        ("rolreplication", bool(role.replication)),
        ("rolbypassrls", bool(role.bypass_row_security)),
        (
            "rolconnlimit",
            Datum::Int4(role.connection_limit.unwrap_or(-1)),
        ),
        (
            "rolvaliduntil",
            role.valid_until.map_or(Datum::Null, Datum::TimestampTz),
        ),
    ]
}

pub fn pg_roles(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_roles")?;
    for role in ctx.catalog.roles() {
        let mut values = attributes(role);
        values.push(("rolpassword", text(HIDDEN_PASSWORD)));
        values.push(("rolconfig", settings(ctx, Some(role.oid), None)));
        out.push(&values)?;
    }
    Ok(out.rows)
}

pub fn pg_authid(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_authid")?;
    for role in ctx.catalog.roles() {
        let mut values = attributes(role);
        values.push(("rolpassword", optional_text(role.password.as_deref())));
        out.push(&values)?;
    }
    Ok(out.rows)
}

fn users(
    ctx: &StatementContext,
    table: &str,
    password: fn(&Role) -> Option<&str>,
) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", table)?;
    for role in ctx.catalog.roles().filter(|role| role.can_login) {
        out.push(&[
            ("usename", text(&role.name)),
            ("usesysid", oid(role.oid)),
            ("usecreatedb", bool(role.create_database)),
            ("usesuper", bool(role.superuser)),
            ("userepl", bool(role.replication)),
            ("usebypassrls", bool(role.bypass_row_security)),
            ("passwd", optional_text(password(role))),
            (
                "valuntil",
                role.valid_until.map_or(Datum::Null, Datum::TimestampTz),
            ),
            ("useconfig", settings(ctx, Some(role.oid), None)),
        ])?;
    }
    Ok(out.rows)
}

pub fn pg_user(ctx: &StatementContext) -> Result<Vec<Row>> {
    users(ctx, "pg_user", |_| Some(HIDDEN_PASSWORD))
}

pub fn pg_shadow(ctx: &StatementContext) -> Result<Vec<Row>> {
    users(ctx, "pg_shadow", |role| role.password.as_deref())
}

pub fn pg_group(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_group")?;
    for group in ctx.catalog.roles().filter(|role| !role.can_login) {
        let members = ctx
            .catalog
            .roles()
            .filter(|role| role.member_of.iter().any(|it| it.role == group.oid));
        out.push(&[
            ("groname", text(&group.name)),
            ("grosysid", oid(group.oid)),
            (
                "grolist",
                array(SqlType::Oid, members.map(|role| oid(role.oid)).collect()),
            ),
        ])?;
    }
    Ok(out.rows)
}

pub fn pg_auth_members(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_auth_members")?;
    for member in ctx.catalog.roles() {
        for it in &member.member_of {
            out.push(&[
                ("roleid", oid(it.role)),
                ("member", oid(member.oid)),
                ("grantor", oid(it.grantor)),
                ("admin_option", bool(it.admin)),
                ("inherit_option", bool(it.inherit)),
                ("set_option", bool(it.set)),
            ])?;
        }
    }
    Ok(out.rows)
}

pub fn pg_db_role_setting(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_db_role_setting")?;
    let stored = ctx.catalog.roles().flat_map(|role| &role.settings);
    let mut places: std::collections::BTreeSet<_> =
        stored.map(|it| (it.role, it.database)).collect();
    let databases = ctx.catalog.databases();
    let with_regions = databases.filter(|it| !it.regions.parameters().is_empty());
    places.extend(with_regions.map(|it| (None, Some(it.oid))));
    for (role, database) in places {
        if database.is_none_or(|oid| ctx.catalog.database(oid).is_some()) {
            out.push(&[
                ("setdatabase", oid(database.unwrap_or(0))),
                ("setrole", oid(role.unwrap_or(0))),
                ("setconfig", settings(ctx, role, database)),
            ])?;
        }
    }
    Ok(out.rows)
}

pub fn enabled_roles(ctx: &StatementContext) -> Result<Vec<Row>> {
    let rights = ctx.rights();
    Ok(ctx
        .catalog
        .roles()
        .filter(|role| rights.inherits(role.oid))
        .map(|role| vec![text(&role.name)])
        .collect())
}

fn memberships(ctx: &StatementContext, only_administered: bool) -> Vec<Row> {
    let (rights, mut rows) = (ctx.rights(), Vec::new());
    for member in ctx.catalog.roles().filter(|role| rights.inherits(role.oid)) {
        for it in member
            .member_of
            .iter()
            .filter(|it| it.admin || !only_administered)
        {
            rows.push(vec![
                text(&member.name),
                text(&ctx.catalog.role_text(it.role)),
                yes_no(it.admin),
            ]);
        }
    }
    rows
}

pub fn applicable_roles(ctx: &StatementContext) -> Result<Vec<Row>> {
    Ok(memberships(ctx, false))
}

pub fn administrable_role_authorizations(ctx: &StatementContext) -> Result<Vec<Row>> {
    Ok(memberships(ctx, true))
}

//! Catalogs of row-level security.

use super::definitions::RowBuilder;
use super::listing::Listing;
use super::relations::{PG_CLASS, database, schema_name};
use super::value::*;
use super::{expression_text, with_types};
use crate::access::PUBLIC;
use crate::access::policy::Policy;
use crate::catalog::descriptor::Table;
use crate::context::StatementContext;
use crate::ddl::short_names::with_short_names;
use types::{Datum, Result, Row, SqlType};

/// Its object id, for `classid` columns.
pub const PG_POLICY: u32 = 3256;

pub fn all(ctx: &StatementContext) -> impl Iterator<Item = (&Table, &Policy)> {
    let tables = ctx.catalog.tables(database(ctx));
    tables.flat_map(|table| {
        table
            .row_security
            .policies
            .iter()
            .map(move |policy| (&**table, policy))
    })
}

fn shown(ctx: &StatementContext, table: &Table, condition: Option<&String>) -> Datum {
    condition.map_or(Datum::Null, |it| {
        let it = with_short_names(ctx, it, syntax::expression);
        text(&with_types(
            ctx,
            &syntax::readable(&expression_text::shown(&it, Some(table))),
        ))
    })
}

/// The same for `pg_get_expr`, whose search path may be another than the statement's.
fn kept(table: &Table, condition: Option<&String>) -> Datum {
    condition.map_or(Datum::Null, |it| {
        text(&syntax::readable(&expression_text::shown(it, Some(table))))
    })
}

pub fn pg_policy(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_policy")?;
    for (table, policy) in all(ctx) {
        let roles = policy.roles.iter().copied().map(oid).collect();
        out.push(&[
            ("oid", oid(policy.oid)),
            ("polname", text(&policy.name)),
            ("polrelid", oid(table.oid)),
            ("polcmd", character(policy.command)),
            ("polpermissive", bool(policy.permissive)),
            ("polroles", array(SqlType::Oid, roles)),
            ("polqual", kept(table, policy.using.as_ref())),
            ("polwithcheck", kept(table, policy.check.as_ref())),
        ])?;
    }
    Ok(out.rows)
}

pub fn pg_policies(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_policies")?;
    for (table, policy) in all(ctx) {
        let name = |role: &u32| match *role {
            PUBLIC => text("public"),
            role => text(&ctx.catalog.role_text(role)),
        };
        let mut roles: Vec<Datum> = policy.roles.iter().map(name).collect();
        roles.sort_by(Datum::compare);
        let command = match policy.command {
            'r' => "SELECT",
            'a' => "INSERT",
            'w' => "UPDATE",
            'd' => "DELETE",
            _ => "ALL",
        };
        let kind = if policy.permissive {
            "PERMISSIVE"
        } else {
            "RESTRICTIVE"
        };
        out.push(&[
            ("schemaname", text(&schema_name(&ctx.catalog, table.schema))),
            ("tablename", text(&table.name)),
            ("policyname", text(&policy.name)),
            ("permissive", text(kind)),
            ("roles", array(SqlType::Name, roles)),
            ("cmd", text(command)),
            ("qual", shown(ctx, table, policy.using.as_ref())),
            ("with_check", shown(ctx, table, policy.check.as_ref())),
        ])?;
    }
    Ok(out.rows)
}

/// Their rows of `pg_depend`.
pub(super) fn dependencies(ctx: &Listing<'_>, out: &mut RowBuilder) -> Result<()> {
    let tables = ctx.tables().into_iter();
    let policies = tables.flat_map(|table| {
        table
            .row_security
            .policies
            .iter()
            .map(move |it| (table, it))
    });
    for (table, policy) in policies {
        let named: std::collections::BTreeSet<_> = policy
            .depends_on
            .iter()
            .map(|relation| (*relation, 'n'))
            .collect();
        for (relation, kind) in named.into_iter().chain([(table.oid, 'a')]) {
            out.push(&[
                ("classid", oid(PG_POLICY)),
                ("objid", oid(policy.oid)),
                ("refclassid", oid(PG_CLASS)),
                ("refobjid", oid(relation)),
                ("deptype", character(kind)),
            ])?;
        }
    }
    Ok(())
}

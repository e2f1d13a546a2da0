//! Domains in the catalogs, and the attributes of composite types in the information schema.

use super::definitions::RowBuilder;
use super::expression_text::shown_of_domain;
use super::information_schema::type_facts;
use super::relations::database;
use super::usage::{self, CONSTRAINT, Values};
use super::value::{bool, character, int4, oid, optional_text, text};
use super::{deparse, with_types};
use crate::catalog::descriptor::{Column, NamedType};
use crate::catalog::domains::Domain;
use crate::context::StatementContext;
use types::{Datum, Result, Row};

fn all(ctx: &StatementContext) -> impl Iterator<Item = (&NamedType, &Domain)> {
    let types = ctx.catalog.named_types(database(ctx));
    types.filter_map(|named| Some((&**named, named.domain.as_ref()?)))
}

fn default(ctx: &StatementContext, named: &NamedType, domain: &Domain) -> Datum {
    default_kept(ctx, named, domain).map_or(Datum::Null, |it| text(&with_types(ctx, &it)))
}

/// The same for `pg_get_expr`.
fn default_kept(ctx: &StatementContext, named: &NamedType, domain: &Domain) -> Option<String> {
    let stored = domain.default.as_ref()?;
    Some(deparse::default_text(&ctx.catalog, stored, &named.sql_type))
}

/// What `pg_type` says of domains alone.
pub(super) fn type_columns(ctx: &StatementContext, named: &NamedType) -> Values {
    let Some((domain, value)) = named.domain.as_ref().zip(named.value_column()) else {
        return Vec::new();
    };
    let kept = default_kept(ctx, named, domain);
    vec![
        ("typbasetype", oid(value.type_oid())),
        (
            "typtypmod",
            Datum::Int4(domain.over.map_or(value.sql_type.typmod(), |_| -1)),
        ),
        ("typndims", int4(value.sql_type.is_array().into())),
        ("typnotnull", bool(domain.not_null)),
        ("typdefault", default(ctx, named, domain)),
        ("typdefaultbin", optional_text(kept.as_deref())),
    ]
}

/// Their rows in `pg_constraint`.
pub(super) fn constraints(ctx: &StatementContext, out: &mut RowBuilder) -> Result<()> {
    for (named, domain) in all(ctx) {
        for check in &domain.checks {
            out.push(&[
                ("oid", oid(check.oid)),
                ("conname", text(&check.name)),
                ("connamespace", oid(named.schema)),
                ("contype", character('c')),
                ("contypid", oid(named.oid)),
                ("convalidated", bool(!check.not_valid)),
                ("conislocal", bool(true)),
                (
                    "conbin",
                    text(&shown_of_domain(&check.expression, &named.sql_type, false)),
                ),
            ])?;
        }
    }
    Ok(())
}

/// `pg_get_constraintdef` of a domain's check.
pub fn check_definition(ctx: &StatementContext, oid: u32, pretty: bool) -> Option<String> {
    let (named, check) = ctx.catalog.domain_check(oid)?;
    let qualified = super::extension_names::Qualifier::new(ctx).and_then(|it| {
        let columns = Vec::from_iter(named.value_column());
        it.expression(
            Some(&crate::catalog::descriptor::Table {
                columns,
                ..Default::default()
            }),
            &check.expression,
        )
    });
    let condition = shown_of_domain(
        qualified.as_ref().unwrap_or(&check.expression),
        &named.sql_type,
        pretty,
    );
    let validity = if check.not_valid { " NOT VALID" } else { "" };
    Some(format!("CHECK ({condition}){validity}"))
}

const DOMAIN: [&str; 3] = ["domain_catalog", "domain_schema", "domain_name"];
const UDT: [&str; 3] = ["udt_catalog", "udt_schema", "udt_name"];

/// What `information_schema.columns` says of a column's domain.
pub(super) fn column_facts(ctx: &StatementContext, column: &Column) -> Values {
    let found = column
        .domain
        .and_then(|used| Some((ctx.catalog.named_type(used.oid)?, used.array)));
    match found {
        None => Vec::new(),
        Some((named, true)) => usage::named(ctx, UDT, named.schema, &named.array_name()),
        Some((named, false)) => {
            let mut facts = usage::named(ctx, DOMAIN, named.schema, &named.name);
            if named.domain.as_ref().is_some_and(|domain| domain.not_null) {
                facts.push(("is_nullable", text("NO")));
            }
            facts
        }
    }
}

pub fn domains(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("information_schema", "domains")?;
    for (named, domain) in all(ctx) {
        let mut row = usage::named(ctx, DOMAIN, named.schema, &named.name);
        row.extend(type_facts(ctx, &named.sql_type));
        row.push(("udt_catalog", text(&ctx.settings.database)));
        row.push(("dtd_identifier", text("1")));
        row.push(("domain_default", default(ctx, named, domain)));
        out.push(&row)?;
    }
    Ok(out.rows)
}

pub fn domain_constraints(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("information_schema", "domain_constraints")?;
    for (named, domain) in all(ctx) {
        for check in &domain.checks {
            let mut row = usage::named(ctx, DOMAIN, named.schema, &named.name);
            row.extend(usage::named(ctx, CONSTRAINT, named.schema, &check.name));
            row.extend([
                ("is_deferrable", text("NO")),
                ("initially_deferred", text("NO")),
            ]);
            out.push(&row)?;
        }
    }
    Ok(out.rows)
}

/// Their rows in `check_constraints`.
pub(super) fn check_clauses(ctx: &StatementContext, out: &mut RowBuilder) -> Result<()> {
    for (named, domain) in all(ctx) {
        for check in &domain.checks {
            let clause = shown_of_domain(&check.expression, &named.sql_type, false);
            let mut row = usage::named(ctx, CONSTRAINT, named.schema, &check.name);
            row.push((
                "check_clause",
                text(&with_types(ctx, &format!("({clause})"))),
            ));
            out.push(&row)?;
        }
    }
    Ok(())
}

pub fn attributes(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("information_schema", "attributes")?;
    for named in ctx.catalog.named_types(database(ctx)) {
        for (column, number) in named
            .attributes
            .iter()
            .zip(1..)
            .filter(|(own, _)| !own.dropped)
        {
            let mut row = usage::named(ctx, UDT, named.schema, &named.name);
            row.extend([
                ("attribute_name", text(&column.name)),
                ("ordinal_position", int4(number)),
                ("is_nullable", text("YES")),
                ("dtd_identifier", text(&number.to_string())),
                ("is_derived_reference_attribute", text("NO")),
            ]);
            let facts = type_facts(ctx, &column.sql_type).into_iter();
            row.extend(facts.filter(|(name, _)| !UDT.contains(name)));
            let columns = [
                "data_type",
                "attribute_udt_catalog",
                "attribute_udt_schema",
                "attribute_udt_name",
            ];
            row.extend(
                columns
                    .into_iter()
                    .zip(super::type_usage::described(ctx, column.type_oid())),
            );
            out.push(&row)?;
        }
    }
    Ok(out.rows)
}

//! What tools ask about types: `pg_basetype`, and the functions that PostgreSQL's information schema is made of.

use super::define::{Definitions, oid};
use super::{Registry, Volatility};
use crate::context::StatementContext;
use crate::pg_catalog::{information_schema, type_names};
use types::{Datum, Result, SqlType};

pub(super) fn register(registry: &mut Registry) {
    let d = &mut Definitions::new(registry, Volatility::Stable);
    d.strict("pg_basetype(regtype) regtype", |ctx, args| {
        let own = oid(args, 0)?;
        Ok(match ctx.catalog.listed_type(&ctx.settings, own) {
            Some((named, false)) => Datum::Oid(named.sql_type.oid()),
            None if type_names::shown(own).is_none() => Datum::Null,
            _ => Datum::Oid(own),
        })
    });
    d.strict("_pg_truetypid(record, record) oid", |_, args| {
        Ok(of_base_type(args, "atttypid", "typbasetype"))
    });
    d.strict("_pg_truetypmod(record, record) int4", |_, args| {
        Ok(of_base_type(args, "atttypmod", "typtypmod"))
    });
    d.strict("_pg_char_max_length(oid, int4) int4", |ctx, args| {
        fact(ctx, args, "character_maximum_length")
    });
    d.strict("_pg_char_octet_length(oid, int4) int4", |ctx, args| {
        fact(ctx, args, "character_octet_length")
    });
    d.strict("_pg_numeric_precision(oid, int4) int4", |ctx, args| {
        fact(ctx, args, "numeric_precision")
    });
    d.strict(
        "_pg_numeric_precision_radix(oid, int4) int4",
        |ctx, args| fact(ctx, args, "numeric_precision_radix"),
    );
    d.strict("_pg_numeric_scale(oid, int4) int4", |ctx, args| {
        fact(ctx, args, "numeric_scale")
    });
    d.strict("_pg_datetime_precision(oid, int4) int4", |ctx, args| {
        fact(ctx, args, "datetime_precision")
    });
    d.strict("_pg_interval_type(oid, int4) text", |ctx, args| {
        fact(ctx, args, "interval_type")
    });
}

/// Of rows of `pg_attribute` and `pg_type`: a field of the first, or for a domain one of the second.
fn of_base_type(rows: &[Datum], of_column: &str, of_domain: &str) -> Datum {
    let field = |row: usize, name: &str| match &rows[row] {
        Datum::Record(row) => row.row_type.position(name).map(|at| row.values[at].clone()),
        _ => None,
    };
    let found = match field(1, "typbasetype") {
        Some(Datum::Oid(1..)) => field(1, of_domain),
        _ => field(0, of_column),
    };
    found.unwrap_or(Datum::Null)
}

/// What `information_schema.columns` says of a type with a modifier.
fn fact(ctx: &StatementContext, args: &[Datum], wanted: &str) -> Result<Datum> {
    let Datum::Int4(modifier) = args[1] else {
        return Ok(Datum::Null);
    };
    let facts = SqlType::from_oid_typmod(oid(args, 0)?, modifier)
        .map_or_else(Vec::new, |it| information_schema::type_facts(ctx, &it));
    let found = facts.into_iter().find(|(name, _)| *name == wanted);
    Ok(found.map_or(Datum::Null, |(_, value)| value))
}

//! Collations: pg_collation, and the views of the information schema about them and the character set.

use super::definitions::RowBuilder;
use super::information_schema::SCHEMA;
use super::relations::database;
use super::usage::named;
use super::value::{bool, character, oid, optional_text, text};
use crate::catalog::collations::{BUILT_IN, Provider};
use crate::context::StatementContext;
use types::{Datum, Result, Row};

/// The catalog's own object id.
pub const PG_COLLATION: u32 = 3456;

pub fn pg_collation(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_collation")?;
    for own in BUILT_IN.iter().chain(ctx.catalog.collations(database(ctx))) {
        let locale_of =
            |provider| optional_text((own.provider == provider).then_some(own.locale.as_str()));
        let provider = match own.provider {
            Provider::Default => 'd',
            Provider::Libc => 'c',
            Provider::Icu => 'i',
        };
        let version = (own.provider == Provider::Icu).then_some(types::collation::VERSION);
        out.push(&[
            ("oid", oid(own.oid)),
            ("collname", text(&own.name)),
            ("collnamespace", oid(own.schema)),
            ("collowner", oid(own.owner)),
            ("collprovider", character(provider)),
            ("collisdeterministic", bool(own.is_deterministic)),
            ("collencoding", Datum::Int4(-1)),
            ("collcollate", locale_of(Provider::Libc)),
            ("collctype", locale_of(Provider::Libc)),
            ("colliculocale", locale_of(Provider::Icu)),
            ("collversion", optional_text(version)),
        ])?;
    }
    Ok(out.rows)
}

pub(super) fn collations(ctx: &StatementContext) -> Result<Vec<Row>> {
    each_with(ctx, "collations", "pad_attribute", "NO PAD")
}

pub(super) fn applicability(ctx: &StatementContext) -> Result<Vec<Row>> {
    each_with(
        ctx,
        "collation_character_set_applicability",
        "character_set_name",
        "UTF8",
    )
}

fn each_with(
    ctx: &StatementContext,
    view: &str,
    column: &'static str,
    value: &str,
) -> Result<Vec<Row>> {
    const COLLATION: [&str; 3] = ["collation_catalog", "collation_schema", "collation_name"];
    let mut out = RowBuilder::new(SCHEMA, view)?;
    for own in BUILT_IN.iter().chain(ctx.catalog.collations(database(ctx))) {
        let mut values = named(ctx, COLLATION, own.schema, &own.name);
        values.push((column, text(value)));
        out.push(&values)?;
    }
    Ok(out.rows)
}

pub(super) fn character_sets(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new(SCHEMA, "character_sets")?;
    out.push(&[
        ("character_set_name", text("UTF8")),
        ("character_repertoire", text("UCS")),
        ("form_of_use", text("UTF8")),
        ("default_collate_catalog", text(&ctx.settings.database)),
    ])?;
    Ok(out.rows)
}

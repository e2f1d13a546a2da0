//! Collations: pg_collation.

use super::definitions::RowBuilder;
use super::relations::database;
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

//! `pg_statio_…`: the relations that have storage, without counts of their blocks.
//!
//! Monitors join these views to others, and list the sizes of tables by them, so the rows must be there. The counts are NULL and
//! not 0, as the usual query of a hit ratio divides by their sum.

use super::definitions::RowBuilder;
use super::indexes::indexes;
use super::relations::schema_name;
use super::value::{oid, text};
use crate::catalog::descriptor::Table;
use crate::context::StatementContext;
use std::sync::Arc;
use types::{Result, Row};

pub fn of_tables(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_statio_all_tables")?;
    for table in stored_tables(ctx) {
        out.push(&[
            ("relid", oid(table.oid)),
            ("schemaname", text(&schema_name(&ctx.catalog, table.schema))),
            ("relname", text(&table.name)),
        ])?;
    }
    Ok(out.rows)
}

pub fn of_indexes(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_statio_all_indexes")?;
    for table in stored_tables(ctx) {
        for index in indexes(table) {
            out.push(&[
                ("relid", oid(table.oid)),
                ("indexrelid", oid(index.oid)),
                ("schemaname", text(&schema_name(&ctx.catalog, table.schema))),
                ("relname", text(&table.name)),
                ("indexrelname", text(index.name)),
            ])?;
        }
    }
    Ok(out.rows)
}

pub fn of_sequences(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_statio_all_sequences")?;
    for sequence in ctx.catalog.sequences(ctx.settings.authority.database) {
        let schema = schema_name(&ctx.catalog, sequence.schema);
        out.push(&[
            ("relid", oid(sequence.oid)),
            ("schemaname", text(&schema)),
            ("relname", text(&sequence.name)),
        ])?;
    }
    Ok(out.rows)
}

fn stored_tables(ctx: &StatementContext) -> impl Iterator<Item = &Arc<Table>> {
    let all = ctx.catalog.tables(ctx.settings.authority.database);
    all.filter(|table| table.partitioning.is_none() && table.foreign.is_none())
}

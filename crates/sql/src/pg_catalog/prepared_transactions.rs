//! `pg_prepared_xacts`.

use super::VirtualTable;
use super::definitions::RowBuilder;
use super::relations::role_name;
use super::value::{oid, optional_text, text};
use crate::context::StatementContext;
use types::{Datum, Result, Row};

/// `None`: it is another table.
pub(crate) async fn rows_of(
    table: &VirtualTable,
    ctx: &StatementContext,
) -> Option<Result<Vec<Row>>> {
    match (table.schema, table.name) {
        ("pg_catalog", "pg_prepared_xacts") => Some(Box::pin(rows(ctx)).await),
        _ => None,
    }
}

async fn rows(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_prepared_xacts")?;
    for (gid, record) in txn::two_phase::all(&*ctx.view.shards).await? {
        let (name, origin) = (record.name.0, record.origin);
        let database = ctx.catalog.database(origin.database);
        out.push(&[
            // As `pg_locks` has it for those who wait.
            ("transaction", oid((name >> 64) as u32 ^ name as u32)),
            ("gid", text(&gid)),
            ("prepared", Datum::TimestampTz(origin.unix_micros)),
            ("owner", role_name(&ctx.catalog, origin.owner)),
            ("database", optional_text(database.map(|it| &*it.name))),
        ])?;
    }
    Ok(out.rows)
}

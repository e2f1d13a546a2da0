//! `phantom.jobs`.

use super::{Job, all};
use crate::context::StatementContext;
use crate::pg_catalog::VirtualTable;
use crate::pg_catalog::value::{optional_text, text};
use types::{Datum, Result, Row, SqlType};

const SCHEMA: &str = "phantom";
const OID: u32 = 13_960;

/// The view as a table.
pub fn tables() -> impl Iterator<Item = VirtualTable> {
    use SqlType::{Int8, Text};
    const TIMESTAMPTZ: SqlType = SqlType::TimestampTz(None);
    std::iter::once(VirtualTable {
        oid: OID,
        schema: SCHEMA,
        name: "jobs",
        columns: vec![
            ("id", Int8),
            ("database", Text),
            ("command", Text),
            ("state", Text),
            ("rows", Int8),
            ("owners", Int8),
            ("begun", TIMESTAMPTZ),
            ("ended", TIMESTAMPTZ),
            ("error", Text),
        ],
        rows: |_| Ok(Vec::new()),
    })
}

/// The rows of a virtual table that shows jobs; `None`: it shows something else.
pub async fn rows_of(table: &VirtualTable, ctx: &StatementContext) -> Option<Result<Vec<Row>>> {
    match (table.schema, table.name) {
        (SCHEMA, "jobs") => Some(jobs(ctx).await),
        _ => None,
    }
}

async fn jobs(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut jobs = ctx.effects.session()?.0.standing_jobs().await?;
    jobs.extend(all(&ctx.view.shards).await?);
    Ok(jobs.iter().map(|job| shown(job, ctx)).collect())
}

fn shown(job: &Job, ctx: &StatementContext) -> Row {
    let failure = job.end.as_ref().and_then(|end| end.failure.as_ref());
    let state = match (&job.end, failure) {
        (Some(_), None) => "done",
        (Some(_), Some(_)) => "failed",
        (None, _) if job.token == 0 => "waiting",
        (None, _) if job.canceled => "canceling",
        (None, _) => "running",
    };
    let rows = job.work.read().map(|read| read.rows);
    let database = ctx.catalog.database(job.database);
    vec![
        Datum::Int8(job.id.into()),
        optional_text(database.map(|database| database.name.as_str())),
        text(&job.command),
        text(state),
        rows.map_or(Datum::Null, |rows| Datum::Int8(rows as i64)),
        Datum::Int8(job.token as i64),
        Datum::TimestampTz(job.begun_micros),
        job.end
            .as_ref()
            .map_or(Datum::Null, |end| Datum::TimestampTz(end.at_micros)),
        optional_text(failure.map(|failure| failure.message.as_str())),
    ]
}

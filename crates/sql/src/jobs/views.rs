//! `phantom.jobs`, and what PostgreSQL shows of builds: `pg_stat_progress_create_index`.

use super::work::{BuildPhase, Change, IndexBuild, TableCopy, Work};
use super::{Job, all};
use crate::context::StatementContext;
use crate::pg_catalog::VirtualTable;
use crate::pg_catalog::definitions::RowBuilder;
use crate::pg_catalog::value::{int4, oid, optional_text, text};
use crate::statistics::store;
use types::{Datum, Result, Row, SqlType};

const SCHEMA: &str = "phantom";
const OID: u32 = 13_960;
/// PostgreSQL counts what was read in blocks of so many bytes.
const BLOCK_BYTES: u64 = 8192;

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
        ("pg_catalog", "pg_stat_progress_create_index") => Some(progress(ctx).await),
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

async fn progress(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_stat_progress_create_index")?;
    let jobs = all(&ctx.view.shards).await?;
    for job in jobs.iter().filter(|job| job.end.is_none()) {
        let (table, index, command, phase, read) = match &job.work {
            Work::Index(build) => {
                let command = match build.concurrently {
                    true => "CREATE INDEX CONCURRENTLY",
                    false => "CREATE INDEX",
                };
                (
                    build.table,
                    build.index,
                    command,
                    phase(build),
                    &build.rows.read,
                )
            }
            Work::Copy(
                copy @ TableCopy {
                    change: Change::PrimaryKey { index, .. },
                    ..
                },
            ) => (
                copy.table,
                *index,
                "CREATE INDEX",
                "building index",
                copy.read(),
            ),
            // PostgreSQL shows these nowhere.
            Work::Constraint(check) => {
                let (command, phase) = ("VALIDATE CONSTRAINT", "scanning table");
                (check.table, 0, command, phase, &check.read)
            }
            _ => continue,
        };
        let database = ctx.catalog.database(job.database);
        let count = |count: u64| Datum::Int8(count as i64);
        let analysed = store::analysed(&ctx.view.shards, read.data_id).await?;
        let share = read.share_of(analysed.map(|it| it.rows as u64));
        let all = |done: u64| match share {
            0.0 => 0,
            share => (done as f64 / share).round() as u64,
        };
        out.push(&[
            ("pid", int4(job.pid as usize)),
            ("datid", oid(job.database)),
            (
                "datname",
                optional_text(database.map(|database| database.name.as_str())),
            ),
            ("relid", oid(table)),
            ("index_relid", oid(index)),
            ("command", text(command)),
            ("phase", text(phase)),
            ("lockers_total", count(0)),
            ("lockers_done", count(0)),
            ("current_locker_pid", Datum::Int8(0)),
            ("blocks_total", count(all(read.bytes / BLOCK_BYTES))),
            ("blocks_done", count(read.bytes / BLOCK_BYTES)),
            ("tuples_total", count(all(read.rows))),
            ("tuples_done", count(read.rows)),
            ("partitions_total", count(0)),
            ("partitions_done", count(0)),
        ])?;
    }
    Ok(out.rows)
}

/// In PostgreSQL's words.
fn phase(build: &IndexBuild) -> &'static str {
    match build.phase {
        BuildPhase::Training => "building index: performing k-means",
        BuildPhase::Joining => "waiting for writers before build",
        BuildPhase::Entries if build.rows.read.data_id == 0 => "initializing",
        BuildPhase::Entries | BuildPhase::Definition => "building index",
        BuildPhase::Writers => "waiting for writers before validation",
        BuildPhase::Duplicates => "index validation: scanning index",
    }
}

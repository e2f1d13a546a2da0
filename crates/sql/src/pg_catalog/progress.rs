//! `pg_stat_progress_create_index` and `pg_stat_progress_copy`: the jobs and the sessions of all nodes.

use super::definitions::RowBuilder;
use super::value::{oid, optional_text, text};
use crate::access::roles::READ_ALL_STATS;
use crate::catalog::descriptor::ObjectId;
use crate::context::StatementContext;
use crate::jobs::work::{BuildPhase, Change, IndexBuild, TableCopy, TableRead, TreeBuild, Work};
use crate::jobs::{self, Job};
use crate::peers::survey::{SessionLine, Survey};
use crate::session::progress::Task;
use crate::statistics::store;
use types::{Datum, Result, Row};

/// PostgreSQL counts what was read in blocks of so many bytes.
const BLOCK_BYTES: u64 = 8192;
const BUILDING: &str = "building index";
/// The phase of a constraint's check, which PostgreSQL shows nowhere.
const SCANNING: &str = "scanning table";

/// One row of `pg_stat_progress_create_index`.
#[derive(Default)]
struct Build {
    pid: i32,
    database: ObjectId,
    table: ObjectId,
    /// 0: it checks a constraint.
    index: ObjectId,
    concurrently: bool,
    phase: &'static str,
    read: TableRead,
    partitions: usize,
    partitions_done: usize,
}

pub(super) async fn create_index(ctx: &StatementContext, survey: &Survey) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_stat_progress_create_index")?;
    let jobs = jobs::all(&ctx.view.shards).await?;
    let mut builds = Vec::from_iter(jobs.iter().filter_map(|job| of_job(ctx, job)));
    builds.extend(survey.sessions.iter().filter_map(of_session));
    let rights = ctx.rights();
    for build in builds {
        let mut values = backend(ctx, build.pid, build.database);
        // A job has no role, but only a table's owner can want one.
        let owner = ctx.catalog.table(build.table).map(|it| it.owner);
        if !rights.inherits(READ_ALL_STATS) && !owner.is_some_and(|it| rights.inherits(it)) {
            out.push(&values)?;
            continue;
        }
        let read = &build.read;
        let analysed = store::analysed(&ctx.view.shards, read.data_id).await?;
        let share = read.share_of(analysed.map(|it| it.rows as u64));
        let all = |done: u64| match share {
            0.0 => 0,
            share => (done as f64 / share).round() as u64,
        };
        let command = match (build.index, build.concurrently) {
            (0, _) => "VALIDATE CONSTRAINT",
            (_, true) => "CREATE INDEX CONCURRENTLY",
            (_, false) => "CREATE INDEX",
        };
        values.extend([
            ("relid", oid(build.table)),
            ("index_relid", oid(build.index)),
            ("command", text(command)),
            ("phase", text(build.phase)),
            ("lockers_total", count(0)),
            ("lockers_done", count(0)),
            ("current_locker_pid", count(0)),
            ("blocks_total", count(all(read.bytes / BLOCK_BYTES))),
            ("blocks_done", count(read.bytes / BLOCK_BYTES)),
            ("tuples_total", count(all(read.rows))),
            ("tuples_done", count(read.rows)),
            ("partitions_total", count(build.partitions as u64)),
            ("partitions_done", count(build.partitions_done as u64)),
        ]);
        out.push(&values)?;
    }
    Ok(out.rows)
}

pub(super) fn copy(ctx: &StatementContext, survey: &Survey) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_stat_progress_copy")?;
    let rights = ctx.rights();
    for session in &survey.sessions {
        let Some(progress) = session.activity.progress else {
            continue;
        };
        let Task::Copy { is_in, is_file } = progress.task else {
            continue;
        };
        let mut values = backend(ctx, session.pid, session.database);
        if rights.inherits(session.role) || rights.inherits(READ_ALL_STATS) {
            values.extend([
                ("relid", oid(progress.table)),
                ("command", text(if is_in { "COPY FROM" } else { "COPY TO" })),
                ("type", text(if is_file { "FILE" } else { "PIPE" })),
                ("bytes_processed", count(progress.bytes)),
                ("bytes_total", count(0)),
                ("tuples_processed", count(progress.rows)),
                ("tuples_excluded", count(progress.excluded)),
            ]);
        }
        out.push(&values)?;
    }
    Ok(out.rows)
}

fn backend(ctx: &StatementContext, pid: i32, database: ObjectId) -> Vec<(&'static str, Datum)> {
    let name = ctx.catalog.database(database).map(|it| it.name.as_str());
    vec![
        ("pid", Datum::Int4(pid)),
        ("datid", oid(database)),
        ("datname", optional_text(name)),
    ]
}

fn count(count: u64) -> Datum {
    Datum::Int8(count as i64)
}

fn of_session(session: &SessionLine) -> Option<Build> {
    let progress = session.activity.progress?;
    let Task::Build { index, data_id } = progress.task else {
        return None;
    };
    Some(Build {
        pid: session.pid,
        database: session.database,
        table: progress.table,
        index,
        phase: if index == 0 { SCANNING } else { BUILDING },
        read: TableRead {
            data_id,
            rows: progress.rows,
            bytes: progress.bytes,
            ..TableRead::default()
        },
        ..Build::default()
    })
}

fn of_job(ctx: &StatementContext, job: &Job) -> Option<Build> {
    if job.end.is_some() {
        return None;
    }
    let (index, phase) = match job.work.current() {
        Work::Index(build) => (build.index, phase(build)),
        Work::Copy(TableCopy {
            change: Change::PrimaryKey { index, .. },
            ..
        }) => (*index, BUILDING),
        Work::Constraint(_) => (0, SCANNING),
        Work::Tree(TreeBuild { partitions: 0, .. }) => (0, "initializing"),
        Work::Tree(_) => (0, "waiting for writers before validation"),
        _ => return None,
    };
    let mut build = Build {
        pid: job.pid,
        database: job.database,
        table: job.work.table()?,
        index,
        concurrently: matches!(&job.work, Work::Index(build) if build.concurrently),
        phase,
        read: job.work.read().cloned().unwrap_or_default(),
        ..Build::default()
    };
    if let Work::Tree(tree) = &job.work {
        let indexes = ctx.catalog.table(tree.table).map(|it| &it.indexes[..]);
        let own = indexes?.iter().find(|it| it.oid == tree.part);
        (build.table, build.index) = (tree.table, own.map_or(0, |it| it.oid));
        (build.partitions, build.partitions_done) = (tree.partitions, tree.partitions_done);
    }
    Some(build)
}

/// In PostgreSQL's words.
fn phase(build: &IndexBuild) -> &'static str {
    match build.phase {
        BuildPhase::Training => "building index: performing k-means",
        BuildPhase::Joining => "waiting for writers before build",
        BuildPhase::Entries if build.rows.read.data_id == 0 => "initializing",
        BuildPhase::Entries | BuildPhase::Definition => BUILDING,
        BuildPhase::Writers => "waiting for writers before validation",
        BuildPhase::Duplicates => "index validation: scanning index",
    }
}

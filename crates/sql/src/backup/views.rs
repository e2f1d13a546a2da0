//! `phantom.backups`, `phantom.backup_schedules`, and the rows of SHOW BACKUPS.

use super::archive::Archive;
use super::format::{Summary, time};
use super::ledger::{self, Entry, Task};
use super::request::Object;
use super::schedules::{self, Scheduled};
use crate::context::StatementContext;
use crate::instance::Instance;
use crate::pg_catalog::VirtualTable;
use crate::pg_catalog::value::{optional_text, text};
use types::SqlType::{Bool, Float8, Int8, Text};
use types::{Datum, Error, Interval, Result, Row, SqlState, SqlType};

const SCHEMA: &str = "phantom";
const FIRST_OID: u32 = 13_780;
const TIME: SqlType = SqlType::TimestampTz(None);

/// Of SHOW BACKUPS.
pub(crate) const LISTED: [(&str, SqlType); 10] = [
    ("name", Text),
    ("kind", Text),
    ("what", Text),
    ("since", TIME),
    ("as_of", TIME),
    ("bytes", Int8),
    ("rows", Int8),
    ("encrypted", Bool),
    ("parent", Text),
    ("schedule", Text),
];

/// The views as tables.
pub(crate) fn tables() -> impl Iterator<Item = VirtualTable> {
    let backups = vec![
        ("id", Int8),
        ("kind", Text),
        ("what", Text),
        ("location", Text),
        ("name", Text),
        ("as_of", TIME),
        ("since", TIME),
        ("state", Text),
        ("progress", Float8),
        ("bytes", Int8),
        ("rows", Int8),
        ("encrypted", Bool),
        ("schedule", Text),
        ("begun", TIME),
        ("ended", TIME),
        ("error", Text),
        ("note", Text),
    ];
    let schedules = vec![
        ("name", Text),
        ("what", Text),
        ("location", Text),
        ("cron", Text),
        ("time_zone", Text),
        ("incremental", Bool),
        ("next_run", TIME),
        ("last_backup", Int8),
        ("keep", SqlType::Interval(None)),
    ];
    let all = [("backups", backups), ("backup_schedules", schedules)];
    (FIRST_OID..)
        .zip(all)
        .map(|(oid, (name, columns))| VirtualTable {
            oid,
            schema: SCHEMA,
            name,
            columns,
            rows: |_| Ok(Vec::new()),
        })
}

/// The rows of one of these views; `None`: it is another.
pub(crate) async fn rows_of(
    table: &VirtualTable,
    ctx: &StatementContext,
) -> Option<Result<Vec<Row>>> {
    let shards = &ctx.view.shards;
    Some(match (table.schema, table.name) {
        (SCHEMA, "backups") => {
            let all = ledger::entries(shards).await;
            all.map(|all| all.iter().map(of_entry).collect())
        }
        (SCHEMA, "backup_schedules") => {
            let all = schedules::all(shards).await;
            all.map(|all| all.iter().map(of_schedule).collect())
        }
        _ => return None,
    })
}

/// The backups of a location, the oldest first, and what is wrong with those that cannot be shown.
pub(crate) async fn listed(
    instance: &Instance,
    url: &str,
) -> Result<(Vec<Row>, Vec<types::Error>)> {
    let archive = Archive::new(instance.location(url)?, &instance.env);
    let row = |it: &Summary| {
        vec![
            text(&it.name),
            text(kind(it.parent.is_some())),
            text(&what(it.database.as_ref())),
            time(it.since),
            time(it.upto),
            Datum::Int8(it.bytes as i64),
            Datum::Int8(it.records as i64),
            Datum::Bool(it.encryption.is_some()),
            optional_text(it.parent.as_deref()),
            optional_text(it.schedule.as_deref()),
        ]
    };
    let all = archive.backups().await?;
    Ok((
        all.whole.iter().map(row).collect(),
        all.damaged.into_values().collect(),
    ))
}

fn of_entry(entry: &Entry) -> Row {
    let (kind, what, name, as_of, since) = match &entry.task {
        Task::Backup(backup) => {
            let (request, summary) = (&backup.request, backup.summary.as_ref());
            (
                kind(summary.map_or(request.incremental, |it| it.parent.is_some())),
                what(request.database.as_ref()),
                summary.map(|it| it.name.as_str()),
                summary.map(|it| it.upto),
                summary.map(|it| it.since),
            )
        }
        Task::Restore(restore) => {
            let plan = restore.plan.as_ref();
            let mut what = match &restore.request.object {
                Object::All => what(plan.and_then(|plan| plan.database.as_ref())),
                Object::Database(name) => what(Some(name)),
                Object::Table { schema, name, .. } => format!("table {schema}.{name}"),
            };
            what.extend(
                restore
                    .request
                    .new_name
                    .iter()
                    .map(|it| format!(" as {it}")),
            );
            let name = plan.map(|plan| plan.backup.as_str());
            ("restore", what, name, plan.map(|plan| plan.replay.at), None)
        }
    };
    let failure = entry.end.as_ref().and_then(|end| end.failure.as_ref());
    let error = failure.map(Error::from);
    let state = match (&entry.end, &error) {
        (None, _) => "running",
        (_, None) if entry.backup().is_some_and(|it| it.is_deleted) => "deleted",
        (_, None) => "done",
        (_, Some(error)) if error.state == SqlState::QUERY_CANCELED => "canceled",
        (_, Some(_)) => "failed",
    };
    let mut notes = entry.notes.clone();
    if let Some(error) = &error {
        notes.extend(
            error
                .fields
                .detail
                .iter()
                .chain(&error.fields.hint)
                .cloned(),
        );
    }
    let ended = entry.end.as_ref().map(|end| end.at_micros);
    vec![
        Datum::Int8(entry.id.into()),
        text(kind),
        text(&what),
        text(entry.reach.shown()),
        optional_text(name),
        as_of.map_or(Datum::Null, time),
        since.map_or(Datum::Null, time),
        text(state),
        Datum::Float8((entry.progress * 1000.0).round() / 1000.0),
        Datum::Int8(entry.bytes as i64),
        Datum::Int8(entry.records as i64),
        Datum::Bool(entry.is_encrypted),
        optional_text(entry.schedule.as_deref()),
        Datum::TimestampTz(entry.begun_micros),
        ended.map_or(Datum::Null, Datum::TimestampTz),
        optional_text(error.as_ref().map(|error| error.message.as_str())),
        optional_text(Some(notes.join(" ").as_str()).filter(|all| !all.is_empty())),
    ]
}

fn of_schedule(it: &Scheduled) -> Row {
    vec![
        text(&it.name),
        text(&what(it.request.database.as_ref())),
        text(it.reach.shown()),
        text(&it.schedule.cron),
        text(&it.schedule.time_zone),
        Datum::Bool(it.request.incremental),
        (it.schedule.next_micros).map_or(Datum::Null, Datum::TimestampTz),
        it.last.map_or(Datum::Null, |id| Datum::Int8(id.into())),
        it.request.keep_millis.map_or(Datum::Null, interval),
    ]
}

fn interval(millis: u64) -> Datum {
    const DAY_MILLIS: u64 = 24 * 3600 * 1000;
    Datum::Interval(Interval {
        months: 0,
        days: i32::try_from(millis / DAY_MILLIS).unwrap_or(i32::MAX),
        micros: (millis % DAY_MILLIS * 1000) as i64,
    })
}

fn kind(has_parent: bool) -> &'static str {
    if has_parent { "incremental" } else { "full" }
}

fn what(database: Option<&String>) -> String {
    database.map_or("cluster".to_owned(), |name| format!("database {name}"))
}

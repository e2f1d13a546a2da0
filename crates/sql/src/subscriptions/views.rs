//! `phantom.subscriptions`, and what PostgreSQL shows of subscriptions.

use super::stored::{self, Phase, SubscribedTable, Subscription};
use crate::access::Authority;
use crate::context::StatementContext;
use crate::pg_catalog::VirtualTable;
use crate::pg_catalog::definitions::RowBuilder;
use crate::pg_catalog::value::{array, bool, character, int4, oid, optional_text, text};
use types::packed::Value;
use types::packed::lsn::{Lsn, PG_LSN};
use types::{Datum, Result, Row, SqlType};

const SCHEMA: &str = "phantom";
const NAME: &str = "subscriptions";
const OID: u32 = 13_795;
const CATALOGS: [&str; 4] = [
    "pg_subscription",
    "pg_subscription_rel",
    "pg_stat_subscription",
    "pg_stat_subscription_stats",
];

/// The view as a table.
pub(crate) fn table() -> VirtualTable {
    use SqlType::{Int4, Int8, Text, TimestampTz};
    VirtualTable {
        oid: OID,
        schema: SCHEMA,
        name: NAME,
        columns: vec![
            ("name", Text),
            ("publisher", Text),
            ("state", Text),
            ("tables", Int4),
            ("tables_copied", Int4),
            ("copying", Text),
            ("rows_copied", Int8),
            ("position", PG_LSN.sql_type()),
            ("last_commit", TimestampTz(None)),
            ("missing_rows", Int8),
            ("ignored_tables", Text),
            ("last_error", Text),
            ("last_error_at", TimestampTz(None)),
        ],
        rows: |_| Ok(Vec::new()),
    }
}

/// Whether it is one of these views.
pub(crate) fn has(schema: &str, name: &str) -> bool {
    (schema, name) == (SCHEMA, NAME) || schema == "pg_catalog" && CATALOGS.contains(&name)
}

/// `None`: it is another table.
pub(crate) async fn rows_of(
    table: &VirtualTable,
    ctx: &StatementContext,
) -> Option<Result<Vec<Row>>> {
    match table.schema {
        _ if !has(table.schema, table.name) => None,
        SCHEMA => Some(Box::pin(summaries(ctx)).await),
        _ => Some(Box::pin(catalog_rows(table.name, ctx)).await),
    }
}

/// Of the current database.
async fn summaries(ctx: &StatementContext) -> Result<Vec<Row>> {
    let (instance, _) = ctx.effects.session()?;
    let mut rows = Vec::new();
    for it in stored::all(&ctx.view).await? {
        if it.database != ctx.settings.authority.database {
            continue;
        }
        let (tables, report) = (tables_of(&it, ctx).await?, &it.report);
        let (state, copying) = match report.phase {
            _ if it.job.is_none() => ("disabled", None),
            Phase::Starting => ("starting", None),
            Phase::Copying { table, rows } => ("copying", ctx.catalog.table(table).zip(Some(rows))),
            Phase::Streaming if tables.iter().all(|table| is_ready(&it, table)) => {
                ("streaming", None)
            }
            Phase::Streaming => ("catching up", None),
            Phase::Retrying => ("retrying", None),
        };
        // Behind its SQLSTATE it may quote values of rows.
        let error =
            report
                .last_error
                .as_ref()
                .and_then(|(error, _)| match ctx.rights().is_superuser {
                    true => Some(error.as_str()),
                    false => error.split(':').next(),
                });
        let name = |oid: &_| Some(ctx.catalog.table(*oid)?.name.as_str());
        let ignored = Vec::from_iter(report.ignored_tables.iter().filter_map(name)).join(", ");
        rows.push(vec![
            text(&it.name),
            text(&instance.connector()?.describe(&it.connection)?),
            text(state),
            int4(tables.len()),
            int4(tables.iter().filter(|it| it.copied_at.is_some()).count()),
            optional_text(copying.map(|(table, _)| table.name.as_str())),
            copying.map_or(Datum::Null, |(_, rows)| Datum::Int8(rows)),
            position(Some(it.position)),
            time(report.commit_micros),
            Datum::Int8(report.missing_rows),
            optional_text((!ignored.is_empty()).then_some(ignored.as_str())),
            optional_text(error),
            time(report.last_error.as_ref().map(|(_, micros)| *micros)),
        ]);
    }
    Ok(rows)
}

async fn catalog_rows(name: &'static str, ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", name)?;
    for it in stored::all(&ctx.view).await? {
        match name {
            "pg_subscription" => out.push(&definition(&it, ctx))?,
            "pg_stat_subscription" => out.push(&activity(&it))?,
            "pg_stat_subscription_stats" => out.push(&[
                ("subid", oid(it.oid)),
                ("subname", text(&it.name)),
                ("apply_error_count", Datum::Int8(it.report.apply_errors)),
                ("sync_error_count", Datum::Int8(it.report.copy_errors)),
            ])?,
            _ if it.database != ctx.settings.authority.database => {}
            _ => {
                for table in tables_of(&it, ctx).await? {
                    out.push(&[
                        ("srsubid", oid(it.oid)),
                        ("srrelid", oid(table.oid)),
                        ("srsubstate", character(state_of(&it, &table))),
                        ("srsublsn", position(table.copied_at)),
                    ])?;
                }
            }
        }
    }
    Ok(out.rows)
}

fn definition(it: &Subscription, ctx: &StatementContext) -> Vec<(&'static str, Datum)> {
    let owner = ctx.catalog.role(it.owner).map(|role| role.oid);
    let connection = ctx.rights().is_superuser.then_some(it.connection.as_str());
    let publications = it.publications.iter().map(|name| text(name));
    vec![
        ("oid", oid(it.oid)),
        ("subdbid", oid(it.database)),
        ("subskiplsn", Lsn(it.skip.unwrap_or(0)).pack()),
        ("subname", text(&it.name)),
        ("subowner", oid(owner.unwrap_or(Authority::SYSTEM.role))),
        ("subenabled", bool(it.job.is_some())),
        ("subbinary", bool(false)),
        ("substream", bool(false)),
        ("subtwophasestate", character('d')),
        ("subdisableonerr", bool(it.disables_on_error)),
        ("subconninfo", text(connection.unwrap_or_default())),
        ("subslotname", optional_text(it.slot.as_deref())),
        ("subsynccommit", text("on")),
        (
            "subpublications",
            array(SqlType::Text, publications.collect()),
        ),
    ]
}

/// Monitors take a subscription without a `pid` for one that has stopped. It is the job's id.
fn activity(it: &Subscription) -> Vec<(&'static str, Datum)> {
    let mut row = vec![("subid", oid(it.oid)), ("subname", text(&it.name))];
    if let Some(job) = it.job.filter(|_| it.report.phase != Phase::Retrying) {
        row.push(("pid", int4(job as usize)));
        row.extend(
            ["received_lsn", "latest_end_lsn"].map(|name| (name, position(Some(it.position)))),
        );
        let times = [
            "last_msg_send_time",
            "last_msg_receipt_time",
            "latest_end_time",
        ];
        row.extend(times.map(|name| (name, time(it.report.stored_micros))));
    }
    row
}

async fn tables_of(
    subscription: &Subscription,
    ctx: &StatementContext,
) -> Result<Vec<SubscribedTable>> {
    let mut tables = subscription.tables(&ctx.view).await?;
    tables.retain(|it| ctx.catalog.table(it.oid).is_some());
    Ok(tables)
}

/// The stream has reached its copy.
fn is_ready(subscription: &Subscription, table: &SubscribedTable) -> bool {
    table
        .copied_at
        .is_some_and(|it| it <= subscription.position)
}

fn state_of(subscription: &Subscription, table: &SubscribedTable) -> char {
    match subscription.report.phase {
        _ if is_ready(subscription, table) => 'r',
        _ if table.copied_at.is_some() => 's',
        Phase::Copying { table: oid, .. } if oid == table.oid => 'd',
        _ => 'i',
    }
}

fn position(position: Option<u64>) -> Datum {
    let known = position.filter(|it| *it != 0);
    known.map_or(Datum::Null, |it| Lsn(it).pack())
}

fn time(unix_micros: Option<i64>) -> Datum {
    unix_micros.map_or(Datum::Null, Datum::TimestampTz)
}

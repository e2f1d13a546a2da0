//! `phantom.sagas`, `phantom.saga_steps`, `phantom.saga_definitions` and `phantom.schedules`: the rows of the current database that the
//! role may see, at the statement's snapshot.

use super::ledger::{Pages, Stored};
use super::registry::{Registration, Source, Version};
use super::schedules::Scheduled;
use super::{decode, jsonb, keys};
use crate::access::PUBLIC;
use crate::context::StatementContext;
use crate::pg_catalog::VirtualTable;
use crate::pg_catalog::value::{int4, optional_text, text};
use crate::routines::built_in::Column;
use saga::{Definition, Phase, Saga};
use std::collections::BTreeMap;
use std::sync::Arc;
use types::SqlType::{Bool, Int4, Int8, Jsonb, Text};
use types::{Datum, Error, Result, Row, SqlType};

const SCHEMA: &str = "phantom";
const NAMES: [&str; 4] = ["sagas", "saga_steps", "saga_definitions", "schedules"];
/// Object ids of the views, in their order.
const FIRST_OID: u32 = 13_850;
pub(super) const TIME: SqlType = SqlType::TimestampTz(None);

/// What a view shows of one saga.
pub(super) type Shown = fn(&StatementContext, &Saga, &Definition) -> Vec<Row>;

/// The views as tables.
pub(crate) fn tables() -> impl Iterator<Item = VirtualTable> {
    let columns = [
        saga_columns(),
        step_columns(),
        definition_columns(),
        schedule_columns(),
    ];
    let all = (FIRST_OID..).zip(NAMES).zip(columns);
    all.map(|((oid, name), columns)| VirtualTable {
        oid,
        schema: SCHEMA,
        name,
        columns,
        rows: |_| Ok(Vec::new()),
    })
}

/// Whether it is one of these views.
pub(crate) fn has(schema: &str, name: &str) -> bool {
    schema == SCHEMA && NAMES.contains(&name)
}

/// The rows of one of these views.
pub(crate) async fn rows_of(table: &VirtualTable, ctx: &StatementContext) -> Result<Vec<Row>> {
    match table.name {
        "sagas" => of_sagas(ctx, saga_rows).await,
        "saga_steps" => of_sagas(ctx, step_rows).await,
        "saga_definitions" => definition_rows(ctx).await,
        _ => schedule_rows(ctx).await,
    }
}

pub(super) fn saga_columns() -> Vec<Column> {
    vec![
        ("id", Int8),
        ("name", Text),
        ("version", Int4),
        ("key", Text),
        ("state", Text),
        ("step", Text),
        ("input", Jsonb),
        ("outputs", Jsonb),
        ("error", Text),
        ("parent", Int8),
        ("started_by", Text),
        ("started", TIME),
        ("ended", TIME),
        ("story", Text),
    ]
}

pub(super) fn saga_rows(ctx: &StatementContext, saga: &Saga, definition: &Definition) -> Vec<Row> {
    let origin = &saga.origin;
    let steps = saga
        .current_runs()
        .map(|run| &definition.steps[run.step].name[..]);
    let steps = steps.collect::<Vec<_>>().join(", ");
    vec![vec![
        Datum::Int8(origin.id),
        text(&origin.name),
        int4(origin.version as usize),
        optional_text(origin.key.as_deref()),
        text(saga.state.name()),
        optional_text(Some(&steps[..]).filter(|steps| !steps.is_empty())),
        jsonb(&origin.input),
        jsonb(&saga.outputs(definition)),
        optional_text(saga.cause.as_deref()),
        origin.parent.map_or(Datum::Null, |it| Datum::Int8(it.id)),
        text(&ctx.catalog.role_text(origin.started_by)),
        time(Some(saga.started_micros)),
        time(saga.state.has_ended().then_some(saga.changed_micros)),
        text(&saga.story(definition)),
    ]]
}

pub(super) fn step_columns() -> Vec<Column> {
    vec![
        ("saga_id", Int8),
        ("position", Int4),
        ("step", Text),
        ("undo", Bool),
        ("kind", Text),
        ("state", Text),
        ("attempts", Int4),
        ("started", TIME),
        ("ended", TIME),
        ("due", TIME),
        ("output", Jsonb),
        ("error", Text),
        ("story", Text),
    ]
}

pub(super) fn step_rows(_: &StatementContext, saga: &Saga, definition: &Definition) -> Vec<Row> {
    let row = |run: &saga::Run| {
        vec![
            Datum::Int8(saga.origin.id),
            int4(run.step + 1),
            text(&definition.steps[run.step].name),
            Datum::Bool(run.is_undo),
            text(run.action(definition).kind.name()),
            text(run.phase.name()),
            int4(run.attempts as usize),
            time(run.started),
            time(run.ended),
            time(run.phase.until()),
            match run.phase {
                Phase::Done => jsonb(run.output()),
                _ => Datum::Null,
            },
            optional_text(run.error.as_deref()),
            text(&run.story(definition)),
        ]
    };
    saga.runs.iter().map(row).collect()
}

fn definition_columns() -> Vec<Column> {
    vec![
        ("name", Text),
        ("version", Int4),
        ("owner", Text),
        ("defined", TIME),
        ("definition", Jsonb),
        ("privileges", Text),
    ]
}

async fn definition_rows(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for it in registrations(ctx).await? {
        if !ctx.rights().inherits(it.owner) {
            continue;
        }
        let grants = it.grants.iter().map(|(role, privilege)| match *role {
            PUBLIC => format!("{} to public", privilege.name()),
            role => format!("{} to {}", privilege.name(), ctx.catalog.role_text(role)),
        });
        let grants = grants.collect::<Vec<_>>().join(", ");
        let versions = Pages::new(&ctx.view, keys::versions(it.database, &it.name));
        let mut versions: Vec<Source> = versions.all().await?;
        versions.sort_by_key(|source| source.number);
        rows.extend(versions.iter().map(|source| {
            vec![
                text(&it.name),
                int4(source.number as usize),
                text(&ctx.catalog.role_text(it.owner)),
                time(Some(source.defined_micros)),
                jsonb(&source.json),
                optional_text(Some(&grants[..]).filter(|grants| !grants.is_empty())),
            ]
        }));
    }
    Ok(rows)
}

fn schedule_columns() -> Vec<Column> {
    vec![
        ("name", Text),
        ("cron", Text),
        ("time_zone", Text),
        ("saga", Text),
        ("sql", Text),
        ("input", Jsonb),
        ("missed", Text),
        ("owner", Text),
        ("next_run", TIME),
        ("last_run", TIME),
        ("last_saga", Int8),
        ("runs", Int8),
        ("error", Text),
    ]
}

async fn schedule_rows(ctx: &StatementContext) -> Result<Vec<Row>> {
    let span = keys::schedules(Some(ctx.settings.authority.database));
    let all: Vec<Scheduled> = Pages::new(&ctx.view, span).all().await?;
    let row = |it: &Scheduled| {
        vec![
            text(&it.name),
            text(&it.schedule.cron),
            text(&it.schedule.time_zone),
            text(&it.saga),
            optional_text(it.sql.as_deref()),
            jsonb(&it.input),
            text(it.schedule.missed.name()),
            text(&ctx.catalog.role_text(it.owner)),
            time(it.schedule.next_micros),
            time(it.history.last.map(|(moment, _)| moment)),
            it.history
                .last
                .map_or(Datum::Null, |(_, id)| Datum::Int8(id)),
            Datum::Int8(it.history.runs),
            optional_text(it.history.error.as_deref()),
        ]
    };
    let rights = ctx.rights();
    Ok(all
        .iter()
        .filter(|it| rights.inherits(it.owner))
        .map(row)
        .collect())
}

async fn registrations(ctx: &StatementContext) -> Result<Vec<Registration>> {
    let span = keys::registrations(Some(ctx.settings.authority.database));
    Pages::new(&ctx.view, span).all().await
}

/// By the sagas' ids.
async fn of_sagas(ctx: &StatementContext, shown: Shown) -> Result<Vec<Row>> {
    let (registrations, rights) = (registrations(ctx).await?, ctx.rights());
    let by_name: BTreeMap<&str, &Registration> =
        registrations.iter().map(|it| (&it.name[..], it)).collect();
    let (mut rows, mut memory) = (Vec::new(), ctx.large_values.kept_rows());
    for span in keys::sagas(rights.authority.database) {
        let mut pages = Pages::new(&ctx.view, span);
        while let Some(page) = pages.next::<Stored>().await? {
            for Stored { saga, .. } in page {
                ctx.pace().await?;
                if by_name
                    .get(&saga.origin.name[..])
                    .is_some_and(|it| it.shows(&rights, &saga))
                {
                    let version = version_of(ctx, &saga).await?;
                    let more = shown(ctx, &saga, &version.definition);
                    memory.add(&more)?;
                    rows.extend(more);
                }
            }
        }
    }
    rows.sort_by_key(|row| row[0].as_i64());
    Ok(rows)
}

/// The snapshot may still have a version that is dropped by now.
pub(super) async fn version_of(ctx: &StatementContext, saga: &Saga) -> Result<Arc<Version>> {
    let ((instance, _), origin) = (ctx.effects.session()?, &saga.origin);
    if let Some(known) = instance.sagas.versions.lock().get(&origin.definition_id) {
        return Ok(Arc::clone(known));
    }
    let key = keys::version(
        ctx.settings.authority.database,
        &origin.name,
        origin.definition_id,
    );
    let row = ctx.view.get(&key).await?;
    let row = row.ok_or_else(|| Error::corrupt("a saga has no definition"))?;
    instance.keep_version(decode(&row)?)
}

fn time(micros: Option<i64>) -> Datum {
    micros.map_or(Datum::Null, Datum::TimestampTz)
}

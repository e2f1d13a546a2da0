//! `phantom.streams`, `phantom.conflicts` and `phantom.conflict_rules`, of the current database at the statement's snapshot.

use super::functions;
use super::keeper::IDLE_REPORT_EVERY;
use super::states::{CONFLICTS, STYLE, States, body};
use super::stored::{self, Stream, Way};
use crate::access::Privileges;
use crate::context::StatementContext;
use crate::functions::to_jsonb;
use crate::json_rows;
use crate::pg_catalog::VirtualTable;
use crate::pg_catalog::value::{array, int4, optional_text, text};
use futures::TryStreamExt;
use replication::conflict::operation;
use replication::protocol::Progress;
use replication::stream::{Phase, Report};
use replication::{Cell, ColumnId, Conflict, Origin};
use types::SqlType::{Float8, Int4, Int8, Interval, Regclass, Text, Uuid};
use types::{Datum, Error, Jsonb, Result, Row, SqlType, key};

const SCHEMA: &str = "phantom";
const NAMES: [&str; 3] = ["streams", "conflicts", "conflict_rules"];
/// Object ids of the views, in their order.
const FIRST_OID: u32 = 13_790;
const TIME: SqlType = SqlType::TimestampTz(None);

/// The views as tables.
pub(crate) fn tables() -> impl Iterator<Item = VirtualTable> {
    let streams = vec![
        ("name", Text),
        ("direction", Text),
        ("peer", Text),
        ("tables", SqlType::Array(Box::new(Text))),
        ("state", Text),
        ("lag_seconds", Float8),
        ("lag_bytes", Int8),
        ("rows", Int8),
        ("conflicts", Int8),
        ("caught_up", TIME),
        ("last_error", Text),
        ("last_error_at", TIME),
    ];
    let conflicts = vec![
        ("id", Uuid),
        ("written", TIME),
        ("relation", Regclass),
        ("key", SqlType::Jsonb),
        ("kind", Text),
        ("state", Text),
        ("versions", SqlType::Jsonb),
        ("kept", Int4),
        ("story", Text),
    ];
    let rules = vec![
        ("relation", Regclass),
        ("column_name", Text),
        ("rule", Text),
        ("shared_name", Text),
        ("retention", Interval(None)),
    ];
    let all = (FIRST_OID..).zip(NAMES).zip([streams, conflicts, rules]);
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

/// `None`: it is another table.
pub(crate) async fn rows_of(
    table: &VirtualTable,
    ctx: &StatementContext,
) -> Option<Result<Vec<Row>>> {
    Some(match (table.schema, table.name) {
        (SCHEMA, "streams") => Box::pin(stream_rows(ctx)).await,
        (SCHEMA, "conflicts") => Box::pin(conflict_rows(ctx)).await,
        (SCHEMA, "conflict_rules") => Ok(rule_rows(ctx)),
        _ => return None,
    })
}

/// One for each direction.
async fn stream_rows(ctx: &StatementContext) -> Result<Vec<Row>> {
    let database = ctx.settings.authority.database;
    let streams = json_rows::all::<Stream>(&ctx.view, stored::streams(database)).await?;
    let mut rows = Vec::new();
    for (_, stream, _) in &streams {
        for way in &stream.ways {
            let report = ctx.view.get(&stream.report_key(*way)).await?;
            let report = report.map(|it| json_rows::decode(&it)).transpose()?;
            rows.push(stream_row(ctx, stream, *way, report.unwrap_or_default()));
        }
    }
    for (key, progress, at) in
        json_rows::all::<Progress>(&ctx.view, stored::progresses(database)).await?
    {
        if streams
            .iter()
            .all(|(_, it, _)| stored::progress_key(database, it.plan.id) != key)
        {
            let mut row = vec![Datum::Null; 12];
            (row[0], row[1], row[4]) = (
                text(&progress.name),
                text("incoming"),
                text("run by the peer"),
            );
            row[9] = Datum::TimestampTz(at.millis() as i64 * 1000);
            rows.push(row);
        }
    }
    Ok(rows)
}

fn stream_row(ctx: &StatementContext, stream: &Stream, way: Way, report: Report) -> Row {
    let since = report
        .caught_up_micros
        .map(|it| (ctx.env.clock.wall_micros() - it).max(0));
    // Else the node that ran it is gone.
    let is_fresh = since.is_some_and(|it| it < 2 * IDLE_REPORT_EVERY.as_micros() as i64);
    let state = match report.phase {
        _ if stream.is_paused => "paused",
        Phase::Starting => "starting",
        Phase::Copying => "copying",
        Phase::Streaming => "streaming",
        Phase::Retrying => "retrying",
    };
    let lag_micros = if state == "streaming" && is_fresh {
        Some(report.lag_micros)
    } else {
        since
    };
    let time = |micros: Option<i64>| micros.map_or(Datum::Null, Datum::TimestampTz);
    vec![
        text(&stream.plan.name),
        text(way.name()),
        text(&stream.peer),
        array(Text, stream.plan.tables.iter().map(|it| text(it)).collect()),
        text(state),
        lag_micros.map_or(Datum::Null, |it| Datum::Float8((it / 1000) as f64 / 1000.0)),
        match state {
            "streaming" | "copying" => Datum::Int8(report.lag_bytes as i64),
            _ => Datum::Null,
        },
        Datum::Int8(report.rows as i64),
        Datum::Int8(report.conflicts as i64),
        time(report.caught_up_micros),
        optional_text(report.error.as_ref().map(|(text, _)| &text[..])),
        time(report.error.as_ref().map(|(_, micros)| *micros)),
    ]
}

/// They hold rows, so a role sees those of the tables that it may read whole.
async fn conflict_rows(ctx: &StatementContext) -> Result<Vec<Row>> {
    let database = ctx.settings.authority.database;
    let sources = json_rows::all::<Progress>(&ctx.view, stored::progresses(database)).await?;
    let tables = {
        let rights = ctx.rights();
        let tables = ctx.catalog.tables(database);
        let readable = tables.filter(|it| {
            rights.on(it.object()).has_any(Privileges::SELECT) && !rights.is_restricted(it)
        });
        Vec::from_iter(readable.filter_map(States::of))
    };
    let (mut rows, mut memory) = (Vec::new(), ctx.large_values.kept_rows());
    for states in tables {
        let cluster = |origin: Origin| match sources
            .iter()
            .find(|(_, it, _)| it.origins.contains(&origin))
        {
            _ if origin == states.origin => "this cluster".to_owned(),
            Some((_, source, _)) => format!("the peer of {}", source.name),
            None => format!("cluster {:08x}", origin as u32),
        };
        let mut pages = ctx.view.clone().pages([states.span(CONFLICTS)]);
        while let Some(page) = pages.try_next().await? {
            ctx.pause().await?;
            for (key, value, _) in page.rows {
                let id = key[key::INDEX_PREFIX_LEN..].try_into();
                let id =
                    id.map_err(|_| Error::corrupt("the id of a conflict has a wrong length"))?;
                let row = conflict_row(&states, id, &Conflict::decode(body(&value))?, &cluster)?;
                memory.add(std::slice::from_ref(&row))?;
                rows.push(row);
            }
        }
    }
    Ok(rows)
}

fn conflict_row(
    states: &States,
    id: [u8; 16],
    conflict: &Conflict,
    cluster: &dyn Fn(Origin) -> String,
) -> Result<Row> {
    let versions = conflict.state.versions();
    let documents = versions.iter().map(|version| {
        let row = version
            .is_live()
            .then(|| document(states, &states.columns, &version.cells));
        Ok(Jsonb::object(vec![
            (
                "at".into(),
                to_jsonb(&Datum::TimestampTz(version.dot.micros as i64), &STYLE)?,
            ),
            ("by".into(), Jsonb::string(&cluster(version.dot.origin))),
            ("did".into(), Jsonb::string(operation(version))),
            ("row".into(), row.unwrap_or(Jsonb::Null)),
        ]))
    });
    let named = format!(
        "Row {} of {}",
        states.key_text(&versions[0].cells),
        states.table.name
    );
    Ok(vec![
        Datum::Uuid(id),
        Datum::TimestampTz(conflict.newest().micros as i64),
        Datum::Oid(states.table.oid),
        Datum::Jsonb(document(states, &states.key, &versions[0].cells)),
        text(&conflict.kind_name()),
        text(conflict.status.name()),
        Datum::Jsonb(Jsonb::array(documents.collect::<Result<_>>()?)),
        conflict.kept.map_or(Datum::Null, |at| int4(at + 1)),
        text(&conflict.story(&named, cluster)),
    ])
}

/// A value that does not fit its column is shown as its text.
fn document(states: &States, columns: &[(ColumnId, usize)], cells: &[Cell]) -> Jsonb {
    let pairs = columns.iter().filter_map(|(id, position)| {
        let value = &Cell::find(cells, *id)?.value;
        let json = states
            .datum(value, *position)
            .and_then(|it| to_jsonb(&it, &STYLE));
        let as_text = |_| {
            Jsonb::string(&String::from_utf8_lossy(
                value.as_deref().unwrap_or_default(),
            ))
        };
        Some((
            states.table.columns[*position].name.as_str().into(),
            json.unwrap_or_else(as_text),
        ))
    });
    Jsonb::object(pairs.collect())
}

/// One for each replicated table, and for each of its columns that has a rule or was renamed.
fn rule_rows(ctx: &StatementContext) -> Vec<Row> {
    let words =
        |rule| text(&functions::words(&ctx.catalog, rule).unwrap_or_else(|it| it.message.clone()));
    let mut rows = Vec::new();
    for (table, replicated) in ctx
        .catalog
        .replicated_tables(ctx.settings.authority.database)
    {
        let retention = types::Interval::from_comparable_micros(replicated.retention_micros.into());
        let (oid, retention) = (
            Datum::Oid(table.oid),
            retention.map_or(Datum::Null, Datum::Interval),
        );
        rows.push(vec![
            oid.clone(),
            Datum::Null,
            words(replicated.rule),
            text(&replicated.name),
            retention,
        ]);
        for (position, shared) in &replicated.columns {
            let name = &table.columns[*position].name;
            if shared.rule.is_some() || *name != shared.name {
                let rule = shared.rule.map_or(Datum::Null, words);
                rows.push(vec![
                    oid.clone(),
                    text(name),
                    rule,
                    text(&shared.name),
                    Datum::Null,
                ]);
            }
        }
    }
    rows
}

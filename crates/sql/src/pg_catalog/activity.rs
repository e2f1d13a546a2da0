//! `pg_stat_activity`, `pg_stat_replication`, `pg_stat_ssl` and `pg_locks`: the sessions of all nodes.
//!
//! As in PostgreSQL, locks of rows are not listed. A session that waits for one is shown as waiting for the transaction that has
//! it, which is what the usual queries for blocked sessions join on. Each open transaction also has the lock on its own virtual id.

use super::VirtualTable;
use super::definitions::{RowBuilder, definition};
use super::progress;
use super::relations::role_name;
use super::value::*;
use crate::access::roles::READ_ALL_STATS;
use crate::context::StatementContext;
use crate::peers::survey::{SessionLine, Survey};
use crate::session::activity::{Activity, State};
use crate::table_codec::Locked;
use logical::position;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use types::packed::Value;
use types::packed::inet::INET;
use types::packed::lsn::Lsn;
use types::{Datum, Interval, Result, Row, SqlType};

type Values = Vec<(&'static str, Datum)>;

/// The rows of a virtual table that shows sessions; `None`: it shows something else.
pub async fn rows_of(table: &VirtualTable, ctx: &StatementContext) -> Option<Result<Vec<Row>>> {
    let (instance, _) = ctx.effects.session().ok()?;
    let rows = match table.name {
        "pg_stat_progress_create_index" => {
            return Some(progress::create_index(ctx, &instance.survey(false).await).await);
        }
        "pg_stat_progress_copy" => progress::copy,
        "pg_stat_activity" => pg_stat_activity,
        "pg_stat_ssl" => pg_stat_ssl,
        "pg_stat_replication" => pg_stat_replication,
        "pg_locks" => pg_locks,
        _ => return None,
    };
    Some(rows(ctx, &instance.survey(table.name == "pg_locks").await))
}

/// The columns of `pg_stat_get_activity`, with their names in the views where those differ.
const ACTIVITY: &str = "datid pid usesysid application_name state query wait_event_type wait_event xact_start query_start backend_start \
    state_change client_addr client_hostname client_port backend_xid backend_xmin backend_type ssl sslversion=version sslcipher=cipher sslbits=bits \
    ssl_client_dn=client_dn ssl_client_serial=client_serial ssl_issuer_dn=issuer_dn gss_auth=gss_authenticated gss_princ=principal gss_enc=encrypted leader_pid query_id";
const ACTIVITY_VIEWS: [&str; 3] = ["pg_stat_activity", "pg_stat_ssl", "pg_stat_gssapi"];

/// Of each column of `pg_stat_get_activity`: its name, the number of its view, and its place and type there.
pub fn function_columns() -> impl Iterator<Item = (&'static str, usize, usize, SqlType)> {
    ACTIVITY.split_whitespace().map(|word| {
        let (name, shown) = word.split_once('=').unwrap_or((word, word));
        let found = ACTIVITY_VIEWS.iter().enumerate().find_map(|(view, of)| {
            let columns = &definition("pg_catalog", of)?.columns;
            let at = columns.iter().position(|it| it.name == shown)?;
            Some((name, view, at, columns[at].sql_type.clone()))
        });
        found.expect("one of the views has it")
    })
}

/// The rows of `pg_stat_get_activity`: that of one session, or of all.
pub fn function_rows(
    ctx: &StatementContext,
    mut survey: Survey,
    pid: Option<i32>,
) -> Result<Vec<Row>> {
    survey
        .sessions
        .retain(|it| pid.is_none_or(|pid| it.pid == pid));
    let (columns, encrypted) = (
        Vec::from_iter(function_columns()),
        pg_stat_ssl(ctx, &survey)?,
    );
    let sessions = survey.sessions.iter().zip(pg_stat_activity(ctx, &survey)?);
    let rows = sessions.map(|(session, activity)| {
        let ssl = encrypted
            .iter()
            .find(|it| it[0].as_i64() == Some(session.pid.into()));
        let views = [Some(&activity), ssl, None];
        let values = columns
            .iter()
            .map(|(_, view, at, _)| Some(views[*view]?[*at].clone()));
        values.map(|it| it.unwrap_or(Datum::Null)).collect()
    });
    Ok(rows.collect())
}

fn lock_type(key: &[u8]) -> &'static str {
    match Locked::of(key) {
        Some(Locked::Table(_)) => "relation",
        Some(Locked::Advisory { .. }) => "advisory",
        None => "transactionid",
    }
}

fn pg_stat_activity(ctx: &StatementContext, survey: &Survey) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_stat_activity")?;
    let rights = ctx.rights();
    for session in &survey.sessions {
        let database = ctx
            .catalog
            .database(session.database)
            .map(|it| it.name.as_str());
        let mut values = vec![
            ("datid", oid(session.database)),
            ("datname", optional_text(database)),
            ("pid", Datum::Int4(session.pid)),
            ("usesysid", oid(session.role)),
            ("usename", role_name(&ctx.catalog, session.role)),
            ("application_name", text(&session.application_name)),
        ];
        match rights.inherits(session.role) || rights.inherits(READ_ALL_STATS) {
            true => values.extend(details(survey, session)?),
            false => values.push(("query", text("<insufficient privilege>"))),
        }
        out.push(&values)?;
    }
    Ok(out.rows)
}

fn details(survey: &Survey, session: &SessionLine) -> Result<Values> {
    let activity = &session.activity;
    let state = match activity.state {
        State::Idle => "idle",
        State::Active => "active",
        State::InTransaction => "idle in transaction",
        State::Aborted => "idle in transaction (aborted)",
    };
    let (wait_type, wait) = match activity.state {
        State::Active => survey
            .wait(session)
            .map(|lock| ("Lock", lock_type(&lock.key)))
            .or(activity.admission.map(|wait| ("Admission", wait.name())))
            .or((activity.sleeps > 0).then_some(("Timeout", "PgSleep")))
            .unzip(),
        _ => (Some("Client"), Some("ClientRead")),
    };
    let kind = match activity.stream {
        Some(_) => "walsender",
        None => "client backend",
    };
    let time = |micros: Option<i64>| micros.map_or(Datum::Null, Datum::TimestampTz);
    let mut values = vec![
        ("xact_start", time(activity.transaction_start)),
        ("query_start", time(activity.query_start)),
        ("state_change", Datum::TimestampTz(activity.state_change)),
        ("wait_event_type", optional_text(wait_type)),
        ("wait_event", optional_text(wait)),
        ("state", text(state)),
        ("query", text(&activity.query)),
        (
            "query_id",
            session.query_id.map_or(Datum::Null, Datum::Int8),
        ),
        ("backend_type", text(kind)),
    ];
    values.extend(connection(activity)?);
    Ok(values)
}

fn connection(activity: &Activity) -> Result<Values> {
    let mut values = vec![("backend_start", Datum::TimestampTz(activity.session_start))];
    if let Some(client) = activity.client {
        values.push(("client_addr", address(client)?));
    }
    let port = activity.client.map_or(-1, |client| client.port().into());
    values.push(("client_port", Datum::Int4(port)));
    Ok(values)
}

/// Positions are times, so a lag is how far the client's position lies behind the one that was sent.
fn pg_stat_replication(ctx: &StatementContext, survey: &Survey) -> Result<Vec<Row>> {
    const REPORTED: [(&str, &str); 3] = [
        ("write_lsn", "write_lag"),
        ("flush_lsn", "flush_lag"),
        ("replay_lsn", "replay_lag"),
    ];
    let mut out = RowBuilder::new("pg_catalog", "pg_stat_replication")?;
    let rights = ctx.rights();
    for session in &survey.sessions {
        let Some(stream) = &session.activity.stream else {
            continue;
        };
        let mut values = vec![
            ("pid", Datum::Int4(session.pid)),
            ("usesysid", oid(session.role)),
            ("usename", role_name(&ctx.catalog, session.role)),
            ("application_name", text(&session.application_name)),
        ];
        if rights.inherits(session.role) || rights.inherits(READ_ALL_STATS) {
            values.extend(connection(&session.activity)?);
        }
        if rights.inherits(READ_ALL_STATS) {
            let state = match stream.has_caught_up {
                true => "streaming",
                false => "catchup",
            };
            values.extend([
                ("state", text(state)),
                ("sent_lsn", Lsn(stream.sent).pack()),
                ("sync_priority", Datum::Int4(0)),
                ("sync_state", text("async")),
            ]);
            values.extend(
                stream
                    .reply_micros
                    .map(|it| ("reply_time", Datum::TimestampTz(it))),
            );
            let reported = REPORTED.into_iter().zip(stream.reported);
            for ((lsn, lag), at) in reported.filter(|(_, at)| *at != 0) {
                let [sent, reached] =
                    [stream.sent, at].map(|it| position::passed(Lsn(it)).millis());
                let behind = Interval {
                    months: 0,
                    days: 0,
                    micros: sent.saturating_sub(reached) as i64 * 1000,
                };
                values.extend([(lsn, Lsn(at).pack()), (lag, Datum::Interval(behind))]);
            }
        }
        out.push(&values)?;
    }
    Ok(out.rows)
}

/// As in PostgreSQL, it has no row of a session whose details the user may not see.
fn pg_stat_ssl(ctx: &StatementContext, survey: &Survey) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_stat_ssl")?;
    let rights = ctx.rights();
    for session in &survey.sessions {
        if !rights.inherits(session.role) && !rights.inherits(READ_ALL_STATS) {
            continue;
        }
        let tls = session.activity.encryption.as_deref();
        let mut values = vec![
            ("pid", Datum::Int4(session.pid)),
            ("ssl", bool(tls.is_some())),
        ];
        if let Some(tls) = tls {
            values.extend([
                ("version", text(&tls.version)),
                ("cipher", text(&tls.cipher)),
                ("bits", Datum::Int4(tls.bits)),
            ]);
        }
        if let Some(certificate) = tls.and_then(|tls| tls.certificate.as_ref()) {
            let numeric = SqlType::Numeric(None);
            let serial = Datum::parse_text(&certificate.serial, &numeric, &Default::default())?;
            values.extend([
                ("client_dn", text(&certificate.subject)),
                ("client_serial", serial),
                ("issuer_dn", text(&certificate.issuer)),
            ]);
        }
        out.push(&values)?;
    }
    Ok(out.rows)
}

/// As an `inet`.
pub(crate) fn address(client: SocketAddr) -> Result<Datum> {
    let text = client.ip().to_canonical().to_string();
    Datum::parse_text(&text, &INET.sql_type(), &Default::default())
}

fn pg_locks(ctx: &StatementContext, survey: &Survey) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_locks")?;
    let sessions = survey.by_holder();
    let mut add = |kind: &str, holder: u128, mode: &str, granted: bool, mut values: Values| {
        let session = sessions.get(&holder);
        let own = session.map_or_else(|| format!("-1/{}", holder as u32), |it| virtual_id(it));
        values.extend([
            ("locktype", text(kind)),
            ("pid", session.map_or(Datum::Null, |it| Datum::Int4(it.pid))),
            ("virtualtransaction", text(&own)),
            ("mode", text(mode)),
            ("granted", bool(granted)),
            ("fastpath", bool(false)),
        ]);
        out.push(&values)
    };
    let transaction =
        |holder: u128| vec![("transactionid", oid((holder >> 64) as u32 ^ holder as u32))];
    let mut waited_for = BTreeSet::new();
    // A table with regions has several keys. Its lock is shown once, and as granted only when all of them are.
    let mut tables = BTreeSet::new();
    let (waiting, granted): (Vec<_>, Vec<_>) =
        survey.locks.iter().partition(|it| it.blockers.is_some());
    for lock in waiting.into_iter().chain(granted) {
        let (modes, values) = match (Locked::of(&lock.key), lock.blockers.as_deref()) {
            (Some(Locked::Table(table)), _) => {
                if !tables.insert((lock.holder, table, lock.exclusive)) {
                    continue;
                }
                let database = ctx
                    .catalog
                    .table(table)
                    .map(|it| it.database)
                    .or(sessions.get(&lock.holder).map(|it| it.database));
                (
                    match lock.admits_writers {
                        true => ["RowExclusiveLock", "ShareUpdateExclusiveLock"],
                        false => ["RowExclusiveLock", "AccessExclusiveLock"],
                    },
                    vec![
                        ("database", database.map_or(Datum::Null, oid)),
                        ("relation", oid(table)),
                    ],
                )
            }
            (
                Some(Locked::Advisory {
                    database,
                    count,
                    bits,
                }),
                _,
            ) => (
                ["ShareLock", "ExclusiveLock"],
                vec![
                    ("database", oid(database)),
                    ("classid", oid((bits >> 32) as u32)),
                    ("objid", oid(bits as u32)),
                    ("objsubid", Datum::Int2(count.into())),
                ],
            ),
            (None, Some([blocker, ..])) => {
                waited_for.insert(*blocker);
                (["ShareLock"; 2], transaction(*blocker))
            }
            (None, _) => continue,
        };
        add(
            lock_type(&lock.key),
            lock.holder,
            modes[usize::from(lock.exclusive)],
            lock.blockers.is_none(),
            values,
        )?;
    }
    for holder in waited_for {
        add(
            "transactionid",
            holder,
            "ExclusiveLock",
            true,
            transaction(holder),
        )?;
    }
    for session in &survey.sessions {
        if matches!(session.activity.state, State::Active | State::InTransaction) {
            let own = vec![("virtualxid", text(&virtual_id(session)))];
            add("virtualxid", session.holder, "ExclusiveLock", true, own)?;
        }
    }
    Ok(out.rows)
}

/// The session, and a number that tells its transactions apart: 0 between them.
fn virtual_id(session: &SessionLine) -> String {
    let started_micros = session.activity.transaction_start.unwrap_or(0);
    format!("{}/{}", session.pid, started_micros as u32)
}

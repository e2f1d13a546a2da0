//! Functions that reach other sessions, at any node.

use super::define::{Definitions, array, int4, int8, oid, out_of_range, text_array};
use super::{Registry, Volatility};
use crate::access::denied;
use crate::context::StatementContext;
use crate::monitor::functions::{reset_statements, reset_uses, reset_uses_of};
use crate::peers::survey::Survey;
use crate::session::exported;
use crate::waiting::Call;
use std::sync::Arc;
use std::time::Duration;
use types::{Array, Datum, Error, MaybeReady, Result, SqlState, SqlType};

/// How long one survey answers the calls of a statement, which come for row after row. Also the pause between two looks at a
/// session that is to end.
const SURVEY_AGE: Duration = Duration::from_millis(50);

pub(crate) struct Seen {
    survey: Arc<Survey>,
    statement_micros: i64,
    until_nanos: u64,
}

pub(super) fn register(registry: &mut Registry) {
    let mut d = Definitions::new(registry, Volatility::Volatile);
    d.strict("pg_cancel_backend(int4) bool", |context, args| {
        signal(context, int4(args, 0)?, false, 0)
    });
    d.strict("pg_terminate_backend(int4) bool", |context, args| {
        signal(context, int4(args, 0)?, true, 0)
    });
    d.strict("pg_terminate_backend(int4, int8) bool", |context, args| {
        let millis = u64::try_from(int8(args, 1)?)
            .map_err(|_| out_of_range("\"timeout\" must not be negative"))?;
        signal(context, int4(args, 0)?, true, millis)
    });
    d.strict("pg_blocking_pids(int4) int4[]", |context, args| {
        let pids = survey(context, "pg_blocking_pids")?.blocking_pids(int4(args, 0)?);
        Ok(Datum::Array(
            Array::from_elements(SqlType::Int4, pids.into_iter().map(Datum::Int4).collect()).into(),
        ))
    });
    d.strict(
        "pg_isolation_test_session_is_blocked(int4, int4[]) bool",
        |context, args| {
            let survey = survey(context, "pg_isolation_test_session_is_blocked")?;
            let (blocking, others) = (survey.blocking_pids(int4(args, 0)?), array(args, 1)?);
            let is_other = |pid: &i32| others.elements.contains(&Datum::Int4(*pid));
            Ok(Datum::Bool(blocking.iter().any(is_other)))
        },
    );
    d.strict("pg_reload_conf() bool", crate::access::logins::reload);
    d.strict("pg_stat_reset() void", reset_uses);
    d.strict(
        "pg_stat_reset_single_table_counters(oid) void",
        |context, args| reset_uses_of(context, oid(args, 0)?),
    );
    // Each look at the counts fetches those of all sessions.
    d.strict("pg_stat_force_next_flush() void", |_, _| Ok(Datum::void()));
    register_statements_reset(&mut d);
    d.strict("pg_export_snapshot() text", exported::export);
    // Each look at the sessions is a new one.
    d.strict("pg_stat_clear_snapshot() void", |_, _| Ok(Datum::void()));
    d.nullable("pg_notify(text, text) void", |context, args| {
        let [channel, payload] = [0, 1].map(|at| args[at].as_str().unwrap_or_default());
        context
            .effects
            .notify(channel, payload)
            .map(|()| Datum::void())
    });
    // There is no queue that a slow listener could fill.
    d.strict("pg_notification_queue_usage() float8", |_, _| {
        Ok(Datum::Float8(0.0))
    });
    let mut d = Definitions::new(registry, Volatility::Stable);
    d.strict("set pg_listening_channels() text[]", |context, _| {
        Ok(text_array(context.effects.channels().into_iter().map(Some)))
    });
}

/// It is there with and without its extension.
pub(super) fn register_statements_reset(d: &mut Definitions<'_>) {
    let mut d = d.with(Volatility::Volatile);
    for signature in [
        "pg_stat_statements_reset() timestamptz",
        "pg_stat_statements_reset(oid) timestamptz",
        "pg_stat_statements_reset(oid, oid) timestamptz",
        "pg_stat_statements_reset(oid, oid, int8) timestamptz",
        "pg_stat_statements_reset(oid, oid, int8, bool) timestamptz",
    ] {
        d.strict(signature, reset_statements);
    }
}

fn survey(context: &StatementContext, function: &str) -> Result<Arc<Survey>> {
    let (instance, session) = context.effects.session()?;
    let statement_micros = context.settings.statement_micros;
    let is_fresh = |seen: &Seen| {
        seen.statement_micros == statement_micros
            && context.env.clock.monotonic_nanos() < seen.until_nanos
    };
    context.answer(function, Call::Survey, || {
        if session.survey.lock().as_ref().is_some_and(is_fresh) {
            return MaybeReady::ready(Ok(0));
        }
        let session = Arc::clone(&session);
        MaybeReady::pending(async move {
            let survey = Arc::new(instance.survey(false).await);
            let until_nanos = instance.env.clock.monotonic_nanos() + SURVEY_AGE.as_nanos() as u64;
            *session.survey.lock() = Some(Seen {
                survey,
                statement_micros,
                until_nanos,
            });
            Ok(0)
        })
    })?;
    Ok(session
        .survey
        .lock()
        .as_ref()
        .map(|seen| Arc::clone(&seen.survey))
        .unwrap_or_default())
}

/// `wait_millis`: for the session to be gone, unless it is 0.
fn signal(context: &StatementContext, pid: i32, ends: bool, wait_millis: u64) -> Result<Datum> {
    let (function, act) = match ends {
        true => ("pg_terminate_backend", "terminate process"),
        false => ("pg_cancel_backend", "cancel query"),
    };
    let failed = |message: String| {
        context.effects.warn(Error::new(SqlState::WARNING, message));
        Ok(Datum::Bool(false))
    };
    let survey = survey(context, function)?;
    let Some(target) = survey.session(pid) else {
        return failed(format!("PID {pid} is not a PostgreSQL backend process"));
    };
    if !target.takes_signals_of(context.rights()) {
        return Err(denied(format!("permission denied to {act}")));
    }
    let (instance, session) = context.effects.session()?;
    session.refuse_if_only_reading(act)?;
    let signalled = async move {
        instance.signal_anywhere(pid, ends).await;
        let clock = &instance.env.clock;
        let began = clock.monotonic_nanos();
        while wait_millis > 0 && instance.survey(false).await.session(pid).is_some() {
            if Duration::from_nanos(clock.monotonic_nanos() - began)
                >= Duration::from_millis(wait_millis)
            {
                return Ok(0);
            }
            clock.sleep(SURVEY_AGE).await;
        }
        Ok(1)
    };
    match context.answer(function, Call::Signal { pid, ends }, || {
        MaybeReady::pending(signalled)
    })? {
        0 => failed(format!(
            "backend with PID {pid} did not terminate within {wait_millis} milliseconds"
        )),
        _ => Ok(Datum::Bool(true)),
    }
}

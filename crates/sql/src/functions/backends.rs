//! Other sessions of this node, and the present transaction's number.

use super::define::*;
use super::{Registry, Volatility};
use types::{Array, Datum, Error, SqlState, SqlType};

pub(super) fn register(registry: &mut Registry) {
    let mut d = Definitions::new(registry, Volatility::Volatile);
    d.strict("pg_cancel_backend(int4) bool", |context, args| {
        signal(context, int4(args, 0)?, false)
    });
    d.strict("pg_terminate_backend(int4) bool", |context, args| {
        signal(context, int4(args, 0)?, true)
    });
    d.strict("pg_terminate_backend(int4, int8) bool", |context, args| {
        signal(context, int4(args, 0)?, true)
    });
    d.nullable("pg_notify(text, text) void", |context, args| {
        let [channel, payload] = [0, 1].map(|at| args[at].as_str().unwrap_or_default());
        context
            .effects
            .notify(channel, payload)
            .map(|()| Datum::Null)
    });
    // There is no queue that a slow listener could fill.
    d.strict("pg_notification_queue_usage() float8", |_, _| {
        Ok(Datum::Float8(0.0))
    });
    let mut d = Definitions::new(registry, Volatility::Stable);
    d.strict("set pg_listening_channels() text[]", |context, _| {
        Ok(super::define::text_array(
            context.effects.channels().into_iter().map(Some),
        ))
    });
    d.strict("txid_current() int8", |context, _| {
        Ok(Datum::Int8(context.effects.transaction_number()))
    });
    d.strict("pg_blocking_pids(int4) int4[]", |context, args| {
        // A session that runs this waits for nobody.
        if int4(args, 0)? == context.settings.backend_pid {
            let none = Array::from_elements(SqlType::Int4, Vec::new());
            return Ok(Datum::Array(none.into()));
        }
        Err(Error::unsupported("pg_blocking_pids of another session"))
    });
}

fn signal(
    context: &crate::context::StatementContext,
    pid: i32,
    ends: bool,
) -> types::Result<Datum> {
    let found = context.effects.signal(pid, ends);
    if !found {
        let message = format!("PID {pid} is not a PostgreSQL backend process");
        context.effects.warn(Error::new(SqlState::WARNING, message));
    }
    Ok(Datum::Bool(found))
}

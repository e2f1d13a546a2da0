//! The functions that make the monitors of all nodes forget, and that tell when they did.

use super::Ask;
use super::tally::StatementKey;
use crate::access::denied;
use crate::context::StatementContext;
use types::{Datum, MaybeReady, Result};

/// `pg_stat_statements_reset(userid, dbid, queryid, minmax_only)`, of which the last ones may be left out.
pub(crate) fn reset_statements(ctx: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let oid = |at: usize| match args.get(at) {
        Some(Datum::Oid(oid)) => *oid,
        _ => 0,
    };
    let ask = Ask::ResetStatements {
        of: StatementKey {
            role: oid(0),
            database: oid(1),
            id: args.get(2).and_then(Datum::as_i64).unwrap_or(0),
        },
        extremes_only: matches!(args.get(3), Some(Datum::Bool(true))),
    };
    reset(ctx, "pg_stat_statements_reset", ask)
}

/// `pg_stat_reset()`: the counts of this database, its tables and its indexes.
pub(crate) fn reset_uses(ctx: &StatementContext, _: &[Datum]) -> Result<Datum> {
    let database = ctx.settings.authority.database;
    reset(ctx, "pg_stat_reset", Ask::ResetUses { database }).map(|_| Datum::Null)
}

/// `pg_stat_get_db_stat_reset_time(oid)`.
pub(crate) fn reset_time(ctx: &StatementContext, database: u32) -> Result<Datum> {
    let (instance, _) = ctx.effects.session()?;
    ctx.answer_value("pg_stat_get_db_stat_reset_time", || {
        MaybeReady::pending(async move {
            let report = instance.ask_monitors(Ask::Info).await;
            Ok(report.database(database).reset_time())
        })
    })
}

/// Answers the time.
fn reset(ctx: &StatementContext, function: &str, ask: Ask) -> Result<Datum> {
    if !ctx.rights().is_superuser {
        return Err(denied(format!("permission denied for function {function}")));
    }
    let (instance, session) = ctx.effects.session()?;
    session.refuse_if_only_reading("reset statistics")?;
    ctx.answer_value(function, || {
        MaybeReady::pending(async move {
            instance.ask_monitors(ask).await;
            Ok(Datum::TimestampTz(instance.env.clock.wall_micros()))
        })
    })
}

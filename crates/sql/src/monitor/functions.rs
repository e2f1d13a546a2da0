//! The functions that make the monitors of all nodes forget, and those that ask them for one number.

use super::Ask;
use super::databases::DatabaseCounts;
use super::tally::StatementKey;
use super::views::{Uses, number};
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
    let now = Datum::TimestampTz(ctx.env.clock.wall_micros());
    reset(ctx, "pg_stat_statements_reset", ask, now)
}

/// `pg_stat_reset()`: the counts of this database, its tables and its indexes.
pub(crate) fn reset_uses(ctx: &StatementContext, _: &[Datum]) -> Result<Datum> {
    let database = ctx.settings.authority.database;
    reset(
        ctx,
        "pg_stat_reset",
        Ask::ResetUses { database },
        Datum::void(),
    )
}

/// `pg_stat_reset_single_table_counters(oid)`: those of a table or of an index.
pub(crate) fn reset_uses_of(ctx: &StatementContext, relation: u32) -> Result<Datum> {
    reset(
        ctx,
        "pg_stat_reset_single_table_counters",
        Ask::ResetUsesOf { relation },
        Datum::void(),
    )
}

/// `pg_stat_get_db_xact_commit(oid)` and its kin.
pub(crate) fn of_database(
    ctx: &StatementContext,
    database: u32,
    pick: fn(&DatabaseCounts) -> Datum,
) -> Result<Datum> {
    let (instance, _) = ctx.effects.session()?;
    ctx.answer_value("pg_stat_get_db_…", || {
        MaybeReady::pending(async move {
            let report = instance.ask_monitors(Ask::Info).await;
            Ok(pick(&report.database(database)))
        })
    })
}

/// `pg_stat_get_live_tuples(oid)`: the rows at the last analysis, or else those that were inserted and not deleted.
pub(crate) fn live_rows(ctx: &StatementContext, table: u32) -> Result<Datum> {
    let Some(data_id) = ctx.catalog.table(table).map(|it| it.data_id) else {
        return Ok(number(0));
    };
    let (instance, _) = ctx.effects.session()?;
    let (shards, catalog) = (ctx.view.shards.clone(), ctx.catalog.clone());
    ctx.answer_value("pg_stat_get_live_tuples", || {
        MaybeReady::pending(async move {
            if let Some(analysed) = crate::statistics::store::analysed(&shards, data_id).await? {
                return Ok(number(analysed.rows as u64));
            }
            let report = instance.ask_monitors(Ask::Uses).await;
            Ok(number(
                Uses::of(&catalog, &report.uses).table(table).kept_rows(),
            ))
        })
    })
}

/// `value`: the function's whole value, once the counts are reset.
fn reset(ctx: &StatementContext, function: &str, ask: Ask, value: Datum) -> Result<Datum> {
    if !ctx.rights().is_superuser {
        return Err(denied(format!("permission denied for function {function}")));
    }
    let (instance, session) = ctx.effects.session()?;
    session.refuse_if_only_reading("reset statistics")?;
    ctx.answer_value(function, || {
        MaybeReady::pending(async move {
            instance.ask_monitors(ask).await;
            Ok(value)
        })
    })
}

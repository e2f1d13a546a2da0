//! What monitors and administrators' tools ask of the server (PostgreSQL's manual, sections 9.27, 9.28 and 27.2).
//!
//! Much of it is about parts that do not exist here. The answer is then what a PostgreSQL without them would say: NULL, or no rows.

use super::define::{Definitions, oid};
use super::extensions::AVAILABLE;
use super::{Evaluate, Registry, Volatility};
use crate::context::StatementContext;
use crate::monitor::functions::of_database;
use crate::pg_catalog::definitions::{RowsFunction, definition};
use crate::pg_catalog::value::{array, text};
use crate::pg_catalog::{activity, server};
use crate::statistics::store;
use std::net::SocketAddr;
use types::SqlType::{Int4, Int8, Oid, Text};
use types::packed::lsn::PG_LSN;
use types::{CompositeType, Datum, MaybeReady, Result, SqlType};

const TIME: SqlType = SqlType::TimestampTz(None);
const NULL: Evaluate = |_, _| Ok(Datum::Null);
/// Of `pg_stat_get_progress_info`.
const PROGRESS_PARAMETERS: usize = 20;

pub(super) fn register(registry: &mut Registry) {
    let d = &mut Definitions::new(registry, Volatility::Stable);
    d.strict("inet_server_port() int4", |ctx, _| {
        let port = ctx
            .effects
            .setting("port")
            .and_then(|it| it.parse::<i32>().ok());
        Ok(port.filter(|it| *it != 0).map_or(Datum::Null, Datum::Int4))
    });
    // A node reads its configuration when it starts.
    for signature in [
        "pg_postmaster_start_time() timestamptz",
        "pg_conf_load_time() timestamptz",
    ] {
        d.strict(signature, |ctx, _| {
            let (instance, _) = ctx.effects.session()?;
            Ok(Datum::TimestampTz(instance.monitor.started_micros()))
        });
    }
    d.strict("inet_client_addr() inet", |ctx, _| {
        client(ctx)?.map_or(Ok(Datum::Null), activity::address)
    });
    d.strict("system_user() text", |ctx, _| {
        let (_, session) = ctx.effects.session()?;
        let proved = session.activity.lock().system_user.clone();
        Ok(proved.map_or(Datum::Null, |it| Datum::Text(it.as_str().into())))
    });
    d.strict("inet_client_port() int4", |ctx, _| {
        Ok(client(ctx)?.map_or(Datum::Null, |it| Datum::Int4(it.port().into())))
    });
    d.returning(
        "set pg_show_all_settings() text",
        set_of(columns_of("pg_settings")),
        |ctx, _| rows_of(ctx, "pg_settings", server::pg_settings),
    );
    d.returning(
        "set pg_available_extensions() text",
        set_of(extension()),
        |_, _| {
            let rows = AVAILABLE
                .iter()
                .map(|it| [it.name, it.version, it.comment].map(text));
            let rows = rows.map(|row| extension().record(row.into()));
            Ok(array(SqlType::Composite(extension()), rows.collect()))
        },
    );
    d.strict("pg_stat_get_dead_tuples(oid) int8", |_, _| {
        Ok(Datum::Int8(0))
    });
    d.strict("pg_jit_available() bool", |_, _| Ok(Datum::Bool(false)));
    d.strict("getpgusername() name", |ctx, _| {
        Ok(text(&ctx.settings.user))
    });
    absent(d);

    let d = &mut d.with(Volatility::Volatile);
    // What the binder makes of a call of one.
    d.strict("trigger function() void", |_, _| {
        Err(types::Error::new(
            types::SqlState::FEATURE_NOT_SUPPORTED,
            "trigger functions can only be called as triggers",
        ))
    });
    d.strict(
        "pg_stat_get_last_analyze_time(oid) timestamptz",
        analysed_at,
    );
    d.strict("pg_stat_get_live_tuples(oid) int8", |ctx, args| {
        crate::monitor::functions::live_rows(ctx, oid(args, 0)?)
    });
    of_databases(d);
    d.nullable_returning(
        "set pg_stat_get_activity(int4) text",
        set_of(session()),
        sessions,
    );
    d.returning(
        "pg_control_system() text",
        SqlType::Composite(control_system()),
        |ctx, _| {
            let (instance, _) = ctx.effects.session()?;
            let row = async move {
                let system = Datum::Int8(instance.system_identifier().await? as i64);
                let values = vec![Datum::Null, Datum::Null, system, Datum::Null];
                Ok(control_system().record(values))
            };
            ctx.answer_value("pg_control_system", || MaybeReady::pending(row))
        },
    );
}

/// Apart from the others, which only the gateway calls: that goes by name, and would hold for the age of a time.
///
/// Rows have timestamps, which do not wrap around. So nothing ever comes nearer to that, which is what an age tells monitors.
pub(super) fn register_ages(registry: &mut Registry) {
    const XMIN_HAS_NO_ORDER: &str = "Values of xmin tell transactions apart, and have no order.";
    let d = &mut Definitions::new(registry, Volatility::Stable);
    for signature in ["age(oid) int4", "mxid_age(oid) int4"] {
        d.strict(signature, |_, _| Ok(Datum::Int4(0)));
    }
    d.strict("age(xid) int4", |ctx, args| {
        use types::packed::{Value, xid::Xid};
        match Xid::unpack(&args[0])? {
            Xid(number) if number <= Xid::FROZEN.0 => Ok(Datum::Int4(i32::MAX)),
            own if Some(own) == ctx.effects.own_id().and_then(|it| it.xmin()) => Ok(Datum::Int4(0)),
            _ => Err(types::Error::unsupported("the age of another transaction")
                .detail(XMIN_HAS_NO_ORDER)),
        }
    });
    d.strict("xmin in order(variadic any) int8", |_, _| {
        Err(types::Error::unsupported("comparing xmin by order")
            .detail(XMIN_HAS_NO_ORDER)
            .hint("To find changed rows, use logical replication, or a column that holds pg_current_xact_id()."))
    });
}

/// The counts of `pg_stat_database`, one by one.
fn of_databases(d: &mut Definitions<'_>) {
    macro_rules! count {
        ($signature:literal, $field:ident) => {
            d.strict($signature, |ctx, args| {
                of_database(ctx, oid(args, 0)?, |it| Datum::Int8(it.$field as i64))
            });
        };
    }
    count!("pg_stat_get_db_xact_commit(oid) int8", commits);
    count!("pg_stat_get_db_xact_rollback(oid) int8", rollbacks);
    count!("pg_stat_get_db_deadlocks(oid) int8", deadlocks);
    count!("pg_stat_get_db_sessions(oid) int8", sessions);
    count!("pg_stat_get_db_tuples_returned(oid) int8", returned);
    count!("pg_stat_get_db_tuples_fetched(oid) int8", returned);
    count!("pg_stat_get_db_tuples_inserted(oid) int8", inserted);
    count!("pg_stat_get_db_tuples_updated(oid) int8", updated);
    count!("pg_stat_get_db_tuples_deleted(oid) int8", deleted);
    count!("pg_stat_get_db_temp_files(oid) int8", temporary_files);
    count!("pg_stat_get_db_temp_bytes(oid) int8", temporary_bytes);
    d.strict_all(
        &[
            "pg_stat_get_db_blocks_fetched(oid) int8",
            "pg_stat_get_db_blocks_hit(oid) int8",
        ],
        |_, _| Ok(Datum::Int8(0)),
    );
    d.strict(
        "pg_stat_get_db_stat_reset_time(oid) timestamptz",
        |ctx, args| of_database(ctx, oid(args, 0)?, |it| it.reset_time()),
    );
}

fn absent(d: &mut Definitions<'_>) {
    for signature in [
        "inet_server_addr() inet",
        "pg_current_logfile() text",
        "pg_current_logfile(text) text",
        "pg_stat_get_last_autoanalyze_time(oid) timestamptz",
        "pg_stat_get_snapshot_timestamp() timestamptz",
        "pg_stat_get_last_vacuum_time(oid) timestamptz",
        "pg_stat_get_last_autovacuum_time(oid) timestamptz",
    ] {
        d.strict(signature, NULL);
    }
    for signature in [
        "set pg_ls_waldir() text",
        "set pg_ls_archive_statusdir() text",
        "set pg_ls_logdir() text",
        "set pg_ls_tmpdir() text",
        "set pg_ls_tmpdir(oid) text",
    ] {
        d.returning(signature, set_of(file()), |_, _| Ok(none_of(file())));
    }
    d.returning(
        "set pg_stat_get_progress_info(text) text",
        set_of(progress()),
        |_, _| Ok(none_of(progress())),
    );
    d.returning(
        "set pg_control_checkpoint() text",
        set_of(checkpoint()),
        |_, _| Ok(none_of(checkpoint())),
    );
}

fn client(ctx: &StatementContext) -> Result<Option<SocketAddr>> {
    let (_, session) = ctx.effects.session()?;
    Ok(session.activity.lock().client)
}

fn sessions(ctx: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let (instance, _) = ctx.effects.session()?;
    let pid = args[0].as_i64().map(|it| it as i32);
    ctx.answer_value("pg_stat_get_activity", || {
        let ctx = ctx.clone();
        MaybeReady::pending(async move {
            let (rows, row) = (
                activity::function_rows(&ctx, instance.survey(false).await, pid)?,
                session(),
            );
            let records = rows.into_iter().map(|it| row.record(it)).collect();
            Ok(array(SqlType::Composite(row), records))
        })
    })
}

fn session() -> CompositeType {
    row_type(activity::function_columns().map(|(name, .., sql_type)| (name, sql_type)))
}

fn analysed_at(ctx: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let Some(table) = ctx.catalog.table(oid(args, 0)?) else {
        return Ok(Datum::Null);
    };
    let (shards, data_id) = (ctx.view.shards.clone(), table.data_id);
    ctx.answer_value("pg_stat_get_last_analyze_time", || {
        MaybeReady::pending(async move {
            let analysed = store::analysed(&shards, data_id).await?;
            let micros = analysed.and_then(|it| it.at_micros);
            Ok(micros.map_or(Datum::Null, Datum::TimestampTz))
        })
    })
}

/// The rows of a view, as the function behind it gives them in PostgreSQL.
fn rows_of(ctx: &StatementContext, view: &str, rows: RowsFunction) -> Result<Datum> {
    let columns = columns_of(view);
    let records = rows(ctx)?.into_iter().map(|row| columns.record(row));
    let records = records.collect();
    Ok(array(SqlType::Composite(columns), records))
}

fn columns_of(view: &str) -> CompositeType {
    let columns = definition("pg_catalog", view).into_iter();
    let columns = columns.flat_map(|it| &it.columns);
    row_type(columns.map(|it| (it.name, it.sql_type.clone())))
}

fn row_type<N: ToString>(columns: impl IntoIterator<Item = (N, SqlType)>) -> CompositeType {
    let columns = columns.into_iter();
    CompositeType::anonymous(columns.map(|it| (it.0.to_string(), it.1)).collect())
}

fn set_of(row: CompositeType) -> SqlType {
    SqlType::array_of(SqlType::Composite(row))
}

fn none_of(row: CompositeType) -> Datum {
    array(SqlType::Composite(row), Vec::new())
}

fn extension() -> CompositeType {
    row_type([
        ("name", SqlType::Name),
        ("default_version", Text),
        ("comment", Text),
    ])
}

fn file() -> CompositeType {
    row_type([("name", Text), ("size", Int8), ("modification", TIME)])
}

fn progress() -> CompositeType {
    let first = [("pid", Int4), ("datid", Oid), ("relid", Oid)];
    let first = first.map(|(name, sql_type)| (name.to_owned(), sql_type));
    let parameters = (1..=PROGRESS_PARAMETERS).map(|number| (format!("param{number}"), Int8));
    row_type(first.into_iter().chain(parameters))
}

fn control_system() -> CompositeType {
    row_type([
        ("pg_control_version", Int4),
        ("catalog_version_no", Int4),
        ("system_identifier", Int8),
        ("pg_control_last_modified", TIME),
    ])
}

/// The columns that are not about transaction ids.
fn checkpoint() -> CompositeType {
    row_type([
        ("checkpoint_lsn", PG_LSN.sql_type()),
        ("redo_lsn", PG_LSN.sql_type()),
        ("redo_wal_file", Text),
        ("timeline_id", Int4),
        ("prev_timeline_id", Int4),
        ("checkpoint_time", TIME),
    ])
}

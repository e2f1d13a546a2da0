//! Functions of change streams: positions, slots, publications (PostgreSQL's manual, sections 9.27.3 and 9.27.6).

use super::define::{Definitions, boolean, constant, int8, invalid, oid, text};
use super::{Evaluate, Registry, ReturnType, ScalarFunction, Volatility};
use crate::context::StatementContext;
use crate::notify::pending::Request;
use crate::pg_catalog::relations::database;
use crate::pg_catalog::value::{self, array};
use crate::streams::poll::{self, Poll};
use crate::streams::slots::Slots;
use crate::streams::{changes, messages, views};
use logical::{CreateSlot, Emitted, SnapshotUse, position};
use types::packed::Value;
use types::packed::lsn::{Lsn, PG_LSN};
use types::{
    CompositeType, Datum, Error, MaybeReady, Numeric, Result, SqlState, SqlType, Timestamp,
};

/// The functions that tell of all commits up to the statement's snapshot, which therefore is taken of all shards.
pub(crate) const OF_ALL_SHARDS: [&str; 5] = [
    "pg_export_snapshot",
    "set phantom.changes",
    "pg_current_wal_lsn",
    "pg_current_wal_flush_lsn",
    "pg_current_wal_insert_lsn",
];

/// Those whose calls are to be made once, and before their transaction goes on.
pub(crate) const WITH_EFFECTS: [&str; 3] = [
    "pg_logical_emit_message",
    "set pg_logical_slot_get_changes",
    "set pg_logical_slot_get_binary_changes",
];

impl ScalarFunction {
    pub(crate) fn acts_on_streams(&self) -> bool {
        WITH_EFFECTS.contains(&self.name)
    }
}

pub(super) fn register(registry: &mut Registry) {
    register_polls(registry);
    of_catalog(&mut Definitions::new(registry, Volatility::Stable));
    let d = &mut Definitions::new(registry, Volatility::Volatile);
    let changes = SqlType::array_of(SqlType::Composite(changes::COLUMNS.clone()));
    for signature in [
        "set phantom.changes(regclass, pg_lsn) text",
        "set phantom.changes(regclass, pg_lsn, int8) text",
    ] {
        d.returning(signature, changes.clone(), read_changes);
    }
    for signature in [
        "pg_create_logical_replication_slot(name, name) text",
        "pg_create_logical_replication_slot(name, name, bool) text",
        "pg_create_logical_replication_slot(name, name, bool, bool) text",
    ] {
        d.returning(signature, SqlType::Composite(slot_at("lsn")), create_slot);
    }
    d.returning(
        "pg_replication_slot_advance(name, pg_lsn) text",
        SqlType::Composite(slot_at("end_lsn")),
        |ctx, args| {
            let (slots, name) = (slots(ctx)?, text(args, 0)?.to_string());
            let to = position::passed(lsn(args, 1)?);
            wait(ctx, "pg_replication_slot_advance", async move {
                let at = slots.advance(&name, to).await?;
                let values = vec![value::text(&name), position::after(at).pack()];
                Ok(slot_at("end_lsn").record(values))
            })
        },
    );
    // The fourth argument asks for a flush, which every message gets.
    d.strict_all(
        &[
            "pg_logical_emit_message(bool, text, text) pg_lsn",
            "pg_logical_emit_message(bool, text, bytea) pg_lsn",
            "pg_logical_emit_message(bool, text, text, bool) pg_lsn",
            "pg_logical_emit_message(bool, text, bytea, bool) pg_lsn",
        ],
        emit_message,
    );
    d.strict("pg_drop_replication_slot(name) void", |ctx, args| {
        let (slots, name) = (slots(ctx)?, text(args, 0)?.to_string());
        wait(ctx, "pg_drop_replication_slot", async move {
            slots.remove(&name, false).await.map(|()| Datum::void())
        })
    });
}

/// Apart from the others, which only the gateway calls: that goes by name, and would hold for every subtraction.
pub(super) fn register_differences(registry: &mut Registry) {
    let d = &mut Definitions::new(registry, Volatility::Immutable);
    for signature in [
        "op -(pg_lsn, pg_lsn) numeric",
        "pg_wal_lsn_diff(pg_lsn, pg_lsn) numeric",
    ] {
        d.strict(signature, |_, args| {
            let difference = i128::from(lsn(args, 0)?.0) - i128::from(lsn(args, 1)?.0);
            Ok(Datum::Numeric(Numeric::parse_sql(&difference.to_string())?))
        });
    }
}

fn register_polls(registry: &mut Registry) {
    let mut add = |signature, is_binary, evaluate: Evaluate| {
        let rows = SqlType::Composite(poll::columns(is_binary));
        registry.add(ScalarFunction {
            returns: ReturnType::Exact(SqlType::array_of(rows)),
            volatility: Volatility::Volatile,
            strict: false,
            evaluate,
            ..constant(signature)
        });
    };
    add(
        "set pg_logical_slot_peek_changes(name, pg_lsn, int4, variadic text) text",
        false,
        |ctx, args| poll_changes(ctx, args, false, false),
    );
    add(
        "set pg_logical_slot_peek_binary_changes(name, pg_lsn, int4, variadic text) text",
        true,
        |ctx, args| poll_changes(ctx, args, true, false),
    );
    add(
        "set pg_logical_slot_get_changes(name, pg_lsn, int4, variadic text) text",
        false,
        |ctx, args| poll_changes(ctx, args, false, true),
    );
    add(
        "set pg_logical_slot_get_binary_changes(name, pg_lsn, int4, variadic text) text",
        true,
        |ctx, args| poll_changes(ctx, args, true, true),
    );
}

fn of_catalog(d: &mut Definitions<'_>) {
    for signature in [
        "pg_current_wal_lsn() pg_lsn",
        "pg_current_wal_flush_lsn() pg_lsn",
        "pg_current_wal_insert_lsn() pg_lsn",
    ] {
        d.strict(signature, |ctx, _| Ok(position::after(ctx.view.at).pack()));
    }
    // Those of a standby, which no node is.
    for signature in [
        "pg_last_wal_receive_lsn() pg_lsn",
        "pg_last_wal_replay_lsn() pg_lsn",
    ] {
        d.strict(signature, |_, _| Ok(Datum::Null));
    }
    d.strict(
        "pg_get_replica_identity_index(regclass) regclass",
        |ctx, args| {
            let index = ctx.catalog.table(oid(args, 0)?);
            let index = index.and_then(|table| table.identity_index());
            Ok(index.map_or(Datum::Null, |(oid, _)| Datum::Oid(oid)))
        },
    );
    d.returning(
        "set pg_get_publication_tables(text) text",
        SqlType::array_of(SqlType::Composite(published())),
        |ctx, args| {
            let (catalog, database, columns) = (&ctx.catalog, database(ctx), published());
            let publication = catalog.publication(database, text(args, 0)?)?;
            let tables = views::published_tables(catalog, database, publication).into_iter();
            let rows = tables.map(|table| {
                let part = publication.part_of(table);
                let (list, filter) = (
                    views::column_numbers(part),
                    views::filter_text(part, table)?,
                );
                Ok(columns.record(vec![Datum::Oid(table.oid), list, filter]))
            });
            let rows = rows.collect::<Result<_>>()?;
            Ok(array(SqlType::Composite(published()), rows))
        },
    );
}

fn read_changes(ctx: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let limit = match args.get(2) {
        Some(_) => usize::try_from(int8(args, 2)?)
            .map_err(|_| invalid("the number of changes must not be negative"))?,
        None => usize::MAX,
    };
    let mut own = ctx.clone();
    // The call is kept there while it waits.
    own.calls = None;
    let read = changes::read(own, oid(args, 0)?, lsn(args, 1)?, limit);
    wait(ctx, "phantom.changes", read)
}

fn poll_changes(
    ctx: &StatementContext,
    args: &[Datum],
    is_binary: bool,
    consumes: bool,
) -> Result<Datum> {
    const FIRST_OPTION: usize = 3;
    let slots = slots(ctx)?;
    if args[0].is_null() {
        return Err(Error::new(
            SqlState::NULL_VALUE_NOT_ALLOWED,
            "slot name must not be null",
        ));
    }
    let options = &args[FIRST_OPTION..];
    if options.iter().any(Datum::is_null) {
        return Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "array must not contain nulls",
        ));
    }
    if !options.len().is_multiple_of(2) {
        return Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "array must have even number of elements",
        ));
    }
    let options = options
        .chunks(2)
        .map(|pair| Ok((text(pair, 0)?.to_string(), Some(text(pair, 1)?.to_string()))));
    // For both limits, zero means none.
    let upto = (!args[1].is_null()).then(|| lsn(args, 1)).transpose()?;
    let limit = args[2].as_i64().filter(|it| *it != 0);
    let poll = Poll {
        slot: text(args, 0)?.to_string(),
        upto: upto
            .filter(|it| it.0 != 0)
            .map_or(Timestamp::MAX, position::passed),
        limit: limit.map_or(usize::MAX, |it| usize::try_from(it).unwrap_or(0)),
        options: options.collect::<Result<_>>()?,
        is_binary,
        consumes,
    };
    let mut own = ctx.clone();
    own.calls = None;
    let name = match consumes {
        true => "pg_logical_slot_get_changes",
        false => "pg_logical_slot_peek_changes",
    };
    wait(ctx, name, poll.read(own, slots))
}

/// A transactional message has no position before its commit: the answer is that of the statement, which lies before.
fn emit_message(ctx: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let (instance, session) = ctx.effects.session()?;
    session.refuse_if_only_reading("emit messages")?;
    let emitted = Emitted {
        is_transactional: boolean(args, 0)?,
        prefix: text(args, 1)?.to_string(),
        content: match &args[2] {
            Datum::Bytea(bytes) => bytes.to_vec(),
            _ => text(args, 2)?.as_bytes().to_vec(),
        },
    };
    if emitted.is_transactional && ctx.read_only {
        let message = "cannot emit a transactional message in a read-only transaction";
        return Err(Error::new(SqlState::READ_ONLY_SQL_TRANSACTION, message)
            .hint("Give false as the first argument."));
    }
    let (database, pid, mut at) = (database(ctx), ctx.settings.backend_pid, ctx.view.at);
    wait(ctx, "pg_logical_emit_message", async move {
        if emitted.is_transactional {
            session.channel_requests.add(Request::Emit(emitted))?;
        } else {
            at = messages::commit_alone(&instance, database, pid, &emitted).await?;
            session.note_unrepeatable();
        }
        Ok(position::after(at).pack())
    })
}

fn create_slot(ctx: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let flag = |at: usize| args.get(at).map_or(Ok(false), |_| boolean(args, at));
    if flag(3)? {
        return Err(Error::unsupported("decoding of two-phase commits"));
    }
    let create = CreateSlot {
        name: text(args, 0)?.to_string(),
        plugin: text(args, 1)?.to_string(),
        temporary: flag(2)?,
        snapshot: SnapshotUse::Nothing,
    };
    let slots = slots(ctx)?;
    wait(ctx, "pg_create_logical_replication_slot", async move {
        let at = slots.create(&create).await?;
        let values = vec![value::text(&create.name), position::after(at).pack()];
        Ok(slot_at("lsn").record(values))
    })
}

fn wait(
    ctx: &StatementContext,
    name: &str,
    work: impl Future<Output = Result<Datum>> + Send + 'static,
) -> Result<Datum> {
    ctx.answer_value(name, || MaybeReady::pending(work))
}

fn slots(ctx: &StatementContext) -> Result<Slots> {
    let (instance, session) = ctx.effects.session()?;
    session.refuse_if_only_reading("change replication slots")?;
    Slots::of(instance, &session, ctx.settings.backend_pid, &ctx.rights())
}

fn lsn(args: &[Datum], index: usize) -> Result<Lsn> {
    let missing = || Error::new(SqlState::INTERNAL_ERROR, "a position is missing");
    Lsn::unpack(args.get(index).ok_or_else(missing)?)
}

/// A slot's name and a position.
fn slot_at(position: &str) -> CompositeType {
    CompositeType::anonymous(vec![
        ("slot_name".into(), SqlType::Name),
        (position.into(), PG_LSN.sql_type()),
    ])
}

/// The columns of `pg_get_publication_tables`.
fn published() -> CompositeType {
    CompositeType::anonymous(vec![
        ("relid".into(), SqlType::Oid),
        ("attrs".into(), SqlType::Int2Vector),
        ("qual".into(), SqlType::Text),
    ])
}

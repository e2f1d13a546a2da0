//! Functions with effects on the session or the store, and those that read the session: sequences,
//! settings, identities, UUIDs.

use super::define::*;
use super::{Registry, ScalarFunction, Volatility};
use crate::access::Privileges;
use crate::catalog::Relation;
use crate::catalog::descriptor::ObjectId;
use crate::catalog::temporary::own_schema;
use crate::context::StatementContext;
use crate::waiting::Call;
use types::datetime_fn::timestamptz_plus_interval;
use types::{Array, Datum, Error, Result, SqlState, SqlType};

pub(super) fn register(registry: &mut Registry) {
    sequences(registry);
    sequence_parameters(registry);
    settings(registry);
    identities(registry);
}

// ---- sequences --------------------------------------------------------------------------------

/// The object id of a sequence on which the role has one of these privileges, 42809 for anything else.
fn sequence(context: &StatementContext, args: &[Datum], any: Privileges) -> Result<u32> {
    let oid = oid(args, 0)?;
    let is_here = !context
        .catalog
        .is_elsewhere(oid, context.settings.authority.database);
    if let Some(sequence) = context.catalog.sequence(oid).filter(|_| is_here) {
        context.rights().require(sequence.object(), any)?;
        return Ok(oid);
    }
    Err(match context.catalog.relation(oid).filter(|_| is_here) {
        Some(relation) => Error::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("\"{}\" is not a sequence", relation_name(&relation)),
        ),
        None => Error::new(
            SqlState::UNDEFINED_TABLE,
            format!("could not open relation with OID {oid}"),
        ),
    })
}

fn relation_name(relation: &Relation) -> &str {
    match relation {
        Relation::Table(table) => &table.name,
        Relation::View(view) => &view.name,
        Relation::Sequence(sequence) => &sequence.name,
        Relation::Index(table, oid) => crate::catalog::table_index_names(table)
            .find(|(_, index)| index == oid)
            .map_or("", |(name, _)| name),
    }
}

/// Functions whose answers may have to be waited for, and those whose answers follow from them: an
/// expression with one is evaluated by [`crate::waiting::settled`], row after row.
const WAITING: &[&str] = &[
    "pg_blocking_pids",
    "pg_isolation_test_session_is_blocked",
    "pg_cancel_backend",
    "pg_terminate_backend",
    "pg_reload_conf",
    "pg_stat_reset",
    "pg_stat_reset_single_table_counters",
    "pg_stat_statements_reset",
    "pg_stat_get_last_analyze_time",
    "pg_stat_get_live_tuples",
    "set pg_stat_get_activity",
    "pg_control_system",
    "nextval",
    "setval",
    "currval",
    "lastval",
    "pg_sequence_last_value",
    "pg_relation_size",
    "pg_table_size",
    "pg_indexes_size",
    "pg_total_relation_size",
    "pg_database_size",
    "set phantom.changes",
    "pg_logical_emit_message",
    "set pg_logical_slot_get_changes",
    "set pg_logical_slot_get_binary_changes",
    "set pg_logical_slot_peek_changes",
    "set pg_logical_slot_peek_binary_changes",
    crate::query::subquery_calls::NAME,
    "pg_create_logical_replication_slot",
    "pg_drop_replication_slot",
    "pg_replication_slot_advance",
];

impl ScalarFunction {
    pub fn waits(&self) -> bool {
        WAITING.contains(&self.name)
            || self.name.starts_with("pg_stat_get_db_")
            || self.blocks()
            || self.name == crate::query::in_order::ONCE
            || self.callee.as_ref().is_some_and(|callee| callee.waits())
    }
}

fn refuse_if_read_only(context: &StatementContext, sequence: ObjectId, name: &str) -> Result<()> {
    let catalog = &context.catalog;
    let is_temporary = || {
        (catalog.sequence(sequence))
            .is_some_and(|it| Some(it.schema) == own_schema(&context.settings.search_path))
    };
    if context.read_only && !is_temporary() {
        return Err(Error::new(
            SqlState::READ_ONLY_SQL_TRANSACTION,
            format!("cannot execute {name}() in a read-only transaction"),
        ));
    }
    Ok(())
}

/// The next value of a sequence, which `currval` and `lastval` answer from now on.
pub fn next_value(context: &StatementContext, sequence: ObjectId) -> Result<i64> {
    refuse_if_read_only(context, sequence, "nextval")?;
    let value = context.answer("nextval", Call::NextValue(sequence), || {
        (context.effects).nextval(sequence, context.rows_left(), context.calls.as_ref())
    })?;
    context.effects.remember(sequence, value, true);
    Ok(value)
}

fn sequences(registry: &mut Registry) {
    let mut d = Definitions::new(registry, Volatility::Volatile);
    d.strict("nextval(regclass) int8", |context, args| {
        next_value(
            context,
            sequence(context, args, Privileges::USAGE | Privileges::UPDATE)?,
        )
        .map(Datum::Int8)
    });
    d.strict("currval(regclass) int8", |context, args| {
        context
            .effects
            .currval(sequence(
                context,
                args,
                Privileges::USAGE | Privileges::SELECT,
            )?)
            .map(Datum::Int8)
    });
    d.strict("lastval() int8", |context, _| {
        context.effects.lastval().map(Datum::Int8)
    });
    d.strict("setval(regclass, int8) int8", |context, args| {
        let value = int8(args, 1)?;
        set_sequence(
            context,
            sequence(context, args, Privileges::UPDATE)?,
            value,
            true,
        )
    });
    d.strict("setval(regclass, int8, bool) int8", |context, args| {
        let (value, is_called) = (int8(args, 1)?, boolean(args, 2)?);
        set_sequence(
            context,
            sequence(context, args, Privileges::UPDATE)?,
            value,
            is_called,
        )
    });
    d.strict("pg_sequence_last_value(regclass) int8", |context, args| {
        let oid = sequence(context, args, Privileges::USAGE | Privileges::SELECT)?;
        context.answer_value("pg_sequence_last_value", || {
            context.effects.sequence_row(oid).map(|row| match row? {
                (value, true) => Ok(Datum::Int8(value)),
                (_, false) => Ok(Datum::Null),
            })
        })
    });
}

fn sequence_parameters(registry: &mut Registry) {
    let mut d = Definitions::new(registry, Volatility::Stable);
    macro_rules! columns {
        ($($column:literal $sql_type:literal $kind:ident |$it:ident| $value:expr;)*) => {$(
            d.strict(concat!("set pg_sequence_parameters ", $column, "(oid) ", $sql_type, "[]"), |context, args| {
                let oid = sequence(context, args, Privileges::USAGE | Privileges::SELECT | Privileges::UPDATE)?;
                let values = context.catalog.sequence(oid).map(|$it| Datum::$kind($value));
                Ok(Datum::Array(Array::from_elements(SqlType::$kind, Vec::from_iter(values)).into()))
            });
        )*};
    }
    columns! {
        "start_value" "int8" Int8 |it| it.start;
        "minimum_value" "int8" Int8 |it| it.min;
        "maximum_value" "int8" Int8 |it| it.max;
        "increment" "int8" Int8 |it| it.increment;
        "cycle_option" "bool" Bool |it| it.cycle;
        "cache_size" "int8" Int8 |it| it.cache;
        "data_type" "oid" Oid |it| it.sql_type.oid();
    }
}

fn set_sequence(
    context: &StatementContext,
    sequence: u32,
    value: i64,
    is_called: bool,
) -> Result<Datum> {
    if let Some(descriptor) = context.catalog.sequence(sequence)
        && !(descriptor.min..=descriptor.max).contains(&value)
    {
        return Err(out_of_range(format!(
            "setval: value {value} is out of bounds for sequence \"{}\" ({}..{})",
            descriptor.name, descriptor.min, descriptor.max
        )));
    }
    refuse_if_read_only(context, sequence, "setval")?;
    let call = Call::SetValue {
        sequence,
        value,
        is_called,
    };
    let value = context.answer("setval", call, || {
        context.effects.setval(sequence, value, is_called)
    })?;
    if is_called {
        context.effects.remember(sequence, value, false);
    }
    Ok(Datum::Int8(value))
}

// ---- settings ---------------------------------------------------------------------------------

fn settings(registry: &mut Registry) {
    let mut d = Definitions::new(registry, Volatility::Stable);
    d.strict("current_setting(text) text", |context, args| {
        let name = text(args, 0)?;
        match context.current_setting(name) {
            Some(value) => text_datum(value),
            None => Err(Error::new(
                SqlState::UNDEFINED_OBJECT,
                format!("unrecognized configuration parameter \"{name}\""),
            )),
        }
    });
    d.strict("current_setting(text, bool) text", |context, args| {
        let name = text(args, 0)?;
        match (context.current_setting(name), boolean(args, 1)?) {
            (Some(value), _) => text_datum(value),
            (None, true) => Ok(Datum::Null),
            (None, false) => Err(Error::new(
                SqlState::UNDEFINED_OBJECT,
                format!("unrecognized configuration parameter \"{name}\""),
            )),
        }
    });
    let mut d = Definitions::new(registry, Volatility::Volatile);
    d.nullable("set_config(text, text, bool) text", |context, args| {
        let Some(Datum::Text(name)) = args.first() else {
            return Err(Error::new(
                SqlState::NULL_VALUE_NOT_ALLOWED,
                "SET requires parameter name",
            ));
        };
        let value = args.get(1).and_then(Datum::as_str);
        let local = matches!(args.get(2), Some(Datum::Bool(true)));
        text_datum(context.effects.set_setting(name, value, local)?)
    });
}

// ---- identities -------------------------------------------------------------------------------

/// Sixteen random bytes with a version and RFC 9562's variant.
pub(super) fn random_uuid(context: &StatementContext) -> [u8; 16] {
    let mut bytes = [0; 16];
    bytes[..8].copy_from_slice(&context.env.rng.next_u64().to_be_bytes());
    bytes[8..].copy_from_slice(&context.env.rng.next_u64().to_be_bytes());
    bytes[6] = bytes[6] & 0x0f | 0x40;
    bytes[8] = bytes[8] & 0x3f | 0x80;
    bytes
}

/// A UUID whose order is that of time: milliseconds since 1970, then a fraction, then chance.
/// Those of a session ascend, also within a microsecond (RFC 9562, section 6.2). `micros`: `now_micros`, perhaps shifted.
fn time_uuid(context: &StatementContext, now_micros: u64, micros: u64) -> [u8; 16] {
    // Twelve bits for the microseconds of a millisecond.
    let ticks_of = |micros: u64| micros / 1000 * 4096 + micros % 1000 * 4096 / 1000;
    let now = ticks_of(now_micros);
    let ticks = ticks_of(micros) + (context.effects.next_uuid_ticks(now) - now);
    let mut bytes = random_uuid(context);
    bytes[..6].copy_from_slice(&(ticks / 4096).to_be_bytes()[2..]);
    let fraction = ticks % 4096;
    bytes[6] = 0x70 | (fraction >> 8) as u8;
    bytes[7] = fraction as u8;
    bytes
}

fn identities(registry: &mut Registry) {
    let mut d = Definitions::new(registry, Volatility::Volatile);
    for name in [
        "gen_random_uuid() uuid",
        "uuid_generate_v4() uuid",
        "uuidv4() uuid",
    ] {
        d.strict(name, |context, _| Ok(Datum::Uuid(random_uuid(context))));
    }
    d.strict("uuidv7() uuid", |context, _| {
        let micros = context.env.clock.wall_micros().max(0) as u64;
        Ok(Datum::Uuid(time_uuid(context, micros, micros)))
    });
    d.strict("uuidv7(interval) uuid", |context, args| {
        let now = context.env.clock.wall_micros();
        let then = timestamptz_plus_interval(now, &interval(args, 0)?, &zone(context))?;
        let then = u64::try_from(then).ok().filter(|it| it / 1000 < 1 << 48);
        let micros = then.ok_or_else(|| {
            let message = "timestamp out of range for UUID version 7";
            Error::new(SqlState::DATETIME_FIELD_OVERFLOW, message).detail(
                "UUID version 7 supports timestamps from 1970-01-01 to approximately year 10889.",
            )
        })?;
        Ok(Datum::Uuid(time_uuid(context, now.max(0) as u64, micros)))
    });
    let mut d = Definitions::new(registry, Volatility::Immutable);
    d.strict("uuid_extract_version(uuid) int2", |_, args| match args {
        [Datum::Uuid(bytes)] if bytes[8] & 0xc0 == 0x80 => {
            Ok(Datum::Int2(i16::from(bytes[6] >> 4)))
        }
        _ => Ok(Datum::Null),
    });
    d.strict(
        "uuid_extract_timestamp(uuid) timestamptz",
        |_, args| match args {
            [Datum::Uuid(bytes)] if bytes[8] & 0xc0 == 0x80 && bytes[6] >> 4 == 7 => {
                let millis = bytes[..6]
                    .iter()
                    .fold(0i64, |millis, byte| millis << 8 | i64::from(*byte));
                Ok(Datum::TimestampTz(millis * 1000))
            }
            [Datum::Uuid(bytes)] if bytes[8] & 0xc0 == 0x80 && bytes[6] >> 4 == 1 => {
                // Steps of 100 ns since 15 October 1582, with the lowest bits first (RFC 9562, section 5.1).
                const STEPS_BEFORE_1970: i64 = 122_192_928_000_000_000;
                let mut steps = [6, 7, 4, 5, 0, 1, 2, 3].map(|at| bytes[at]);
                steps[0] &= 0x0f;
                let steps = i64::from_be_bytes(steps) - STEPS_BEFORE_1970;
                Ok(Datum::TimestampTz(steps.div_euclid(10)))
            }
            _ => Ok(Datum::Null),
        },
    );
    d.nullable("num_nulls(variadic any) int4", |_, args| {
        Ok(Datum::Int4(
            args.iter().filter(|a| a.is_null()).count() as i32
        ))
    });
    d.nullable("num_nonnulls(variadic any) int4", |_, args| {
        Ok(Datum::Int4(
            args.iter().filter(|a| !a.is_null()).count() as i32
        ))
    });
    let mut d = Definitions::new(registry, Volatility::Stable);
    // The type of a NULL is known to the binder alone, which answers before this is called.
    d.nullable("pg_typeof(any) regtype", |_, args| match args {
        [Datum::Null] | [] => Ok(Datum::Oid(types::SqlType::Unknown.oid())),
        [value, ..] => Ok(Datum::Oid(super::operators::type_of_datum(value).oid())),
    });
}

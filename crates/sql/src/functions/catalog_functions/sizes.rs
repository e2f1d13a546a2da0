//! Sizes in bytes.
//!
//! A table's size is that of its rows in whole blocks, and its primary key's that of the keys they stand under. Nothing is said of history, logs
//! and copies. What the system itself keeps has no size. `statistics::sizes` finds them out.

use super::*;
use crate::access::Privileges;
use crate::access::roles::READ_ALL_STATS;
use crate::statistics::sizes::{BLOCK_BYTES, size, view_of};
use crate::table_codec::{Access, TableCodec};
use crate::waiting::Call;
use std::sync::Arc;
use types::MaybeReady;

/// Each is 1024 of the one before.
const UNITS: [&str; 6] = ["bytes", "kB", "MB", "GB", "TB", "PB"];

/// What is counted of a relation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Counted {
    Rows,
    Indexes,
    All,
}

/// Keys of a table, and whether they count themselves or their values.
struct Part {
    table: Arc<Table>,
    access: Access,
    keys: bool,
    values: bool,
}

impl Part {
    fn of_index(table: &Arc<Table>, access: Access) -> Part {
        Part {
            table: Arc::clone(table),
            access,
            keys: true,
            values: access != Access::Primary,
        }
    }
}

fn parts_of_table(table: &Arc<Table>, counted: Counted) -> Vec<Part> {
    let (rows, indexes) = (counted != Counted::Indexes, counted != Counted::Rows);
    let primary = Part {
        keys: indexes && table.primary_key.is_some(),
        values: rows,
        ..Part::of_index(table, Access::Primary)
    };
    let others = (0..table.indexes.len()).filter(|_| indexes);
    let others = others.map(|index| Part::of_index(table, Access::Secondary(index)));
    let all = [primary].into_iter().chain(others);
    all.filter(|part| part.keys || part.values).collect()
}

/// `None`: there is no such relation.
fn parts(ctx: &StatementContext, relation: u32, counted: Counted) -> Option<Vec<Part>> {
    if let Some(table) = ctx.catalog.table(relation) {
        return Some(parts_of_table(table, counted));
    }
    let Some(table) = ctx.catalog.table_of_index(relation) else {
        let known = ctx.catalog.relation(relation).is_some() || relation < FIRST_USER_OBJECT_ID;
        return known.then(Vec::new);
    };
    if counted == Counted::Indexes {
        return Some(Vec::new());
    }
    let secondary = table.indexes.iter().position(|index| index.oid == relation);
    let access = secondary.map_or(Access::Primary, Access::Secondary);
    Some(vec![Part::of_index(table, access)])
}

fn count(ctx: &StatementContext, name: &str, call: Call, parts: Vec<Part>) -> Result<Datum> {
    let (view, session) = (ctx.view.clone(), Arc::clone(&ctx.session));
    let sum = async move {
        let tables = Vec::from_iter(parts.iter().map(|part| Arc::clone(&part.table)));
        let (view, mut bytes) = (view_of(&tables, &view).await?, 0);
        for part in parts {
            let codec = TableCodec::new(part.table)?;
            let size = size(&codec, part.access, &view, &session).await?;
            bytes += u64::from(part.keys) * size.key_bytes;
            bytes += match (part.values, part.access) {
                (false, _) => 0,
                (true, Access::Primary) => size.value_bytes.next_multiple_of(BLOCK_BYTES),
                (true, _) => size.value_bytes,
            };
        }
        Ok(bytes as i64)
    };
    let bytes = ctx.answer(name, call, || MaybeReady::pending(sum))?;
    Ok(Datum::Int8(bytes))
}

fn counted(ctx: &StatementContext, relation: u32, counted: Counted) -> Result<Datum> {
    let Some(parts) = parts(ctx, relation, counted) else {
        return Ok(Datum::Null);
    };
    let call = Call::Size { relation, counted };
    count(ctx, "a function of sizes", call, parts)
}

fn database_size(ctx: &StatementContext, database: Option<&Arc<Database>>) -> Result<Datum> {
    let Some(database) = database else {
        return Err(Error::new(
            SqlState::INVALID_CATALOG_NAME,
            "database does not exist",
        ));
    };
    let rights = ctx.rights();
    if !rights.inherits(READ_ALL_STATS) {
        rights.require(database.object(), Privileges::CONNECT)?;
    }
    let (relation, counted) = (database.oid, Counted::All);
    let tables = ctx.catalog.tables(database.oid);
    let all = tables.flat_map(|table| parts_of_table(table, counted));
    let call = Call::Size { relation, counted };
    count(ctx, "pg_database_size", call, all.collect())
}

pub(super) fn sizes(to: &mut Register<'_>) {
    let volatile = Volatility::Volatile;
    let relation = [Regclass];
    to.add_with(
        "pg_relation_size",
        &relation,
        Int8,
        volatile,
        |ctx, args| counted(ctx, object_at(ctx, args, 0)?, Counted::Rows),
    );
    to.add_with(
        "pg_relation_size",
        &[Regclass, Text],
        Int8,
        volatile,
        |ctx, args| match text_at(args, 1)? {
            "main" => counted(ctx, object_at(ctx, args, 0)?, Counted::Rows),
            _ => Ok(Datum::Int8(0)),
        },
    );
    to.add_with("pg_table_size", &relation, Int8, volatile, |ctx, args| {
        counted(ctx, object_at(ctx, args, 0)?, Counted::Rows)
    });
    to.add_with("pg_indexes_size", &relation, Int8, volatile, |ctx, args| {
        counted(ctx, object_at(ctx, args, 0)?, Counted::Indexes)
    });
    to.add_with(
        "pg_total_relation_size",
        &relation,
        Int8,
        volatile,
        |ctx, args| counted(ctx, object_at(ctx, args, 0)?, Counted::All),
    );
    to.add_with("pg_database_size", &[Name], Int8, volatile, |ctx, args| {
        database_size(ctx, ctx.catalog.database_by_name(text_at(args, 0)?))
    });
    to.add_with("pg_database_size", &[Oid], Int8, volatile, |ctx, args| {
        database_size(ctx, ctx.catalog.database(object_at(ctx, args, 0)?))
    });
    for arguments in [[Name], [Oid]] {
        to.add("pg_tablespace_size", &arguments, Int8, |_, _| {
            Ok(Datum::Null)
        });
    }
    to.registry.add(ScalarFunction {
        evaluate: |_, args| {
            Ok(Datum::Int4(
                args.iter().map(column_size).sum::<usize>() as i32
            ))
        },
        ..crate::functions::signature("pg_column_size(any) int4", Volatility::Immutable)
    });
    to.immutable("pg_size_bytes", &[Text], Int8, |_, args| {
        size_bytes(text_at(args, 0)?).map(Datum::Int8)
    });
    to.immutable("pg_size_pretty", &[Int8], Text, |_, args| match &args[0] {
        Datum::Int8(bytes) => Ok(text(&size_pretty(*bytes))),
        _ => Err(bad_call("pg_size_pretty")),
    });
    to.immutable(
        "pg_size_pretty",
        &[SqlType::Numeric(None)],
        Text,
        |_, args| match &args[0] {
            Datum::Numeric(bytes) => {
                let bytes = Numeric::to_i64(&bytes.trunc(0)).ok_or_else(|| {
                    Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "bigint out of range")
                })?;
                Ok(text(&size_pretty(bytes)))
            }
            _ => Err(bad_call("pg_size_pretty")),
        },
    );
}

/// What a value takes in a row of PostgreSQL, about: there is no compression here, and `jsonb` counts as text.
pub(crate) fn column_size(value: &Datum) -> usize {
    // A length of one byte, or of four.
    let varying = |bytes: usize| bytes + if bytes < 127 { 1 } else { 4 };
    match value {
        Datum::Null => 0,
        Datum::Bool(_) => 1,
        Datum::Int2(_) => 2,
        Datum::Int4(_) | Datum::Oid(_) | Datum::Float4(_) | Datum::Date(_) | Datum::Enum(_) => 4,
        Datum::Int8(_)
        | Datum::Float8(_)
        | Datum::Time(_)
        | Datum::Timestamp(_)
        | Datum::TimestampTz(_) => 8,
        Datum::Interval(_) | Datum::Uuid(_) => 16,
        Datum::Text(text) | Datum::Json(text) => varying(text.len()),
        Datum::Bytea(bytes) => varying(bytes.len()),
        Datum::Packed(value) => {
            usize::try_from(value.kind.len).unwrap_or(varying(value.bytes.len()))
        }
        Datum::Record(record) => varying(23 + record.values.iter().map(column_size).sum::<usize>()),
        Datum::Jsonb(value) => varying(value.to_string().len()),
        // Two bytes for each four digits, on either side of the point.
        Datum::Numeric(number) => {
            let text = number.to_string();
            let parts = text.trim_start_matches('-').split('.');
            let groups: usize = parts.map(|part| part.len().div_ceil(4)).sum();
            varying(2 + 2 * groups)
        }
        Datum::Array(array) => {
            let elements: usize = array.elements.iter().map(column_size).sum();
            varying(12 + 8 * array.dims.len() + elements)
        }
    }
}

/// Of a number and its unit, such as `1.5 GB`.
fn size_bytes(size: &str) -> Result<i64> {
    let invalid = || {
        let message = format!("invalid size: \"{size}\"");
        Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
    };
    let whole = size.trim();
    let number = whole.trim_end_matches(|it: char| it.is_ascii_alphabetic());
    let unit = &whole[number.len()..];
    let number = Numeric::parse(number.trim_end()).ok_or_else(invalid)?;
    let is_unit = |name: &&str| name.eq_ignore_ascii_case(unit);
    let power = UNITS
        .iter()
        .position(is_unit)
        .or(["", "B"].iter().any(is_unit).then_some(0));
    let power = power.ok_or_else(|| {
        let hint = "Valid units are \"bytes\", \"B\", \"kB\", \"MB\", \"GB\", \"TB\", and \"PB\".";
        invalid()
            .detail(format!("Invalid size unit: \"{unit}\"."))
            .hint(hint)
    })?;
    let bytes = number.mul(&Numeric::from(1_i64 << (10 * power)))?.round(0);
    let too_large = || Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "bigint out of range");
    bytes.to_i64().ok_or_else(too_large)
}

/// Units grow by 1024 once ten of them are there; halves round up (PostgreSQL's rule).
pub(super) fn size_pretty(bytes: i64) -> String {
    let limit: u64 = 10 * 1024;
    let negative = bytes < 0;
    let mut size = bytes.unsigned_abs();
    let sign = if negative { "-" } else { "" };
    if size < limit {
        return format!("{sign}{size} bytes");
    }
    // One bit more than the unit, so that the last step can round.
    size >>= 9;
    for (at, unit) in UNITS.iter().enumerate().skip(1) {
        if size < 2 * limit - 1 || at + 1 == UNITS.len() {
            return format!("{sign}{} {unit}", size.div_ceil(2));
        }
        size >>= 10;
    }
    format!("{sign}{size}")
}

//! Sizes in bytes.
//!
//! They are counted by reading: a table's size is that of its rows, and its primary key's that of the keys they
//! stand under. Nothing is said of history, logs and copies. What the system itself keeps has no size.

use super::*;
use crate::context::ReadView;
use crate::table_codec::{Access, TableCodec};
use crate::waiting::Call;
use std::sync::Arc;
use txn::kv::{ReadScope, Span};
use types::MaybeReady;

/// Rows and bytes read in one step.
const PAGE_ROWS: usize = 4096;
const PAGE_BYTES: usize = 4 << 20;

/// What is counted of a relation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Counted {
    Rows,
    Indexes,
    All,
}

/// Keys to read, and whether they count themselves or their values.
struct Part {
    span: Span,
    keys: bool,
    values: bool,
}

fn parts_of_table(table: &Arc<Table>, counted: Counted) -> Result<Vec<Part>> {
    let codec = TableCodec::new(Arc::clone(table))?;
    let (rows, indexes) = (counted != Counted::Indexes, counted != Counted::Rows);
    let has_key = table.primary_key.is_some();
    let primary = codec.spans(Access::Primary).into_iter().map(|span| Part {
        span,
        keys: indexes && has_key,
        values: rows,
    });
    let mut parts: Vec<Part> = primary.collect();
    for index in (0..table.indexes.len()).filter(|_| indexes) {
        parts.extend(parts_of_index(&codec, index));
    }
    Ok(parts)
}

fn parts_of_index(codec: &TableCodec, index: usize) -> impl Iterator<Item = Part> {
    let spans = codec.spans(Access::Secondary(index)).into_iter();
    spans.map(|span| Part {
        span,
        keys: true,
        values: true,
    })
}

/// `None`: there is no such relation.
fn parts(ctx: &StatementContext, relation: u32, counted: Counted) -> Result<Option<Vec<Part>>> {
    if let Some(table) = ctx.catalog.table(relation) {
        return parts_of_table(table, counted).map(Some);
    }
    let Some(table) = ctx.catalog.table_of_index(relation) else {
        let known = ctx.catalog.relation(relation).is_some() || relation < FIRST_USER_OBJECT_ID;
        return Ok(known.then(Vec::new));
    };
    let codec = TableCodec::new(Arc::clone(table))?;
    if counted == Counted::Indexes {
        return Ok(Some(Vec::new()));
    }
    let secondary = table.indexes.iter().position(|index| index.oid == relation);
    Ok(Some(match secondary {
        Some(index) => parts_of_index(&codec, index).collect(),
        None => {
            let keys = codec.spans(Access::Primary).into_iter().map(|span| Part {
                span,
                keys: true,
                values: false,
            });
            keys.collect()
        }
    }))
}

async fn count(mut view: ReadView, session: Arc<SessionContext>, parts: Vec<Part>) -> Result<i64> {
    // The statement's snapshot is of what it names, and a relation that is named in a string may lie in other shards.
    let spans: Vec<Span> = parts.iter().map(|part| part.span.clone()).collect();
    let now = view.shards.read_timestamp(ReadScope::Spans(&spans)).await?;
    view.at = view.at.max(now);
    let mut bytes = 0;
    for part in parts {
        let mut span = part.span;
        loop {
            let page = view
                .scan(span.clone(), false, PAGE_ROWS, PAGE_BYTES)
                .await?;
            for (key, value, _) in &page.rows {
                bytes += usize::from(part.keys) * key.len();
                bytes += usize::from(part.values) * value.len();
            }
            session.pause().await?;
            match page.resume {
                Some(resume) => span.start = resume,
                None => break,
            }
        }
    }
    Ok(bytes as i64)
}

fn counted(ctx: &StatementContext, relation: u32, counted: Counted) -> Result<Datum> {
    let Some(parts) = parts(ctx, relation, counted)? else {
        return Ok(Datum::Null);
    };
    let call = Call::Size { relation, counted };
    let bytes = ctx.answer("a function of sizes", call, || {
        MaybeReady::pending(count(ctx.view.clone(), ctx.session.clone(), parts))
    })?;
    Ok(Datum::Int8(bytes))
}

fn database_size(ctx: &StatementContext, database: Option<&Arc<Database>>) -> Result<Datum> {
    let Some(database) = database else {
        return Err(Error::new(
            SqlState::INVALID_CATALOG_NAME,
            "database does not exist",
        ));
    };
    let mut all = Vec::new();
    for table in ctx.catalog.tables(database.oid) {
        all.extend(parts_of_table(table, Counted::All)?);
    }
    let call = Call::Size {
        relation: database.oid,
        counted: Counted::All,
    };
    let bytes = ctx.answer("pg_database_size", call, || {
        MaybeReady::pending(count(ctx.view.clone(), ctx.session.clone(), all))
    })?;
    Ok(Datum::Int8(bytes))
}

pub(super) fn sizes(to: &mut Register<'_>) {
    let volatile = Volatility::Volatile;
    let relation = [Regclass];
    to.add_with(
        "pg_relation_size",
        &relation,
        Int8,
        volatile,
        |ctx, args| counted(ctx, oid_at(args, 0)?, Counted::Rows),
    );
    to.add_with(
        "pg_relation_size",
        &[Regclass, Text],
        Int8,
        volatile,
        |ctx, args| match text_at(args, 1)? {
            "main" => counted(ctx, oid_at(args, 0)?, Counted::Rows),
            _ => Ok(Datum::Int8(0)),
        },
    );
    to.add_with("pg_table_size", &relation, Int8, volatile, |ctx, args| {
        counted(ctx, oid_at(args, 0)?, Counted::Rows)
    });
    to.add_with("pg_indexes_size", &relation, Int8, volatile, |ctx, args| {
        counted(ctx, oid_at(args, 0)?, Counted::Indexes)
    });
    to.add_with(
        "pg_total_relation_size",
        &relation,
        Int8,
        volatile,
        |ctx, args| counted(ctx, oid_at(args, 0)?, Counted::All),
    );
    to.add_with("pg_database_size", &[Name], Int8, volatile, |ctx, args| {
        database_size(ctx, ctx.catalog.database_by_name(text_at(args, 0)?))
    });
    to.add_with("pg_database_size", &[Oid], Int8, volatile, |ctx, args| {
        database_size(ctx, ctx.catalog.database(oid_at(args, 0)?))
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

/// Units grow by 1024 once ten of them are there; halves round up (PostgreSQL's rule).
pub(super) fn size_pretty(bytes: i64) -> String {
    const UNITS: [&str; 6] = ["bytes", "kB", "MB", "GB", "TB", "PB"];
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

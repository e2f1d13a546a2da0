//! The row encoding: any column can be read without decoding the others.
//!
//! ```text
//! row = version (1) · columns (2) · null bitmap · fixed part · end offsets · variable part · writer (4)
//! ```
//!
//! - `columns` is how many columns the table had when the row was written. A column that was added
//!   later is *absent* in older rows, and the reader puts its default in.
//! - The fixed part has a slot for every fixed-width column, also for NULLs, so that a column's place
//!   depends only on the columns before it.
//! - Each variable-width column has one end offset into the variable part: two bytes, or four if
//!   the version byte has its high bit set.
//! - `writer` is the row's `xmin`. Rows of earlier releases end before it, and those releases do not look so far.
//! - `numeric(p, s)` with p ≤ 18 is a fixed 8-byte mantissa, with p ≤ 38 a 16-byte one: what Arrow's
//!   Decimal128 builder takes. Everything is little-endian.
//!
//! Whoever changes a column's type must rewrite the table unless [`same_storage`] says that the two
//! types are stored alike.

mod view;

pub use view::RowView;

use crate::jsonb::Jsonb;
use crate::packed::citext::CITEXT;
use crate::packed::xid::Xid;
use crate::record;
use crate::stored::{self, take_array};
use crate::{Array, Datum, Error, Interval, Numeric, Result, SqlState, SqlType};
use bytes::Bytes;
use smallvec::SmallVec;
use std::sync::Arc;

const VERSION: u8 = 1;
const WIDE_OFFSETS: u8 = 0x80;
const HEADER_LEN: usize = 3;
/// The most columns a table may have, as in PostgreSQL.
pub const MAX_COLUMNS: usize = 1600;
/// The longest stored row. A row is one entry of a log, one block of the storage engine and one message between nodes: a much
/// longer one would hold a store up until its leases end.
pub const MAX_ROW_BYTES: usize = 64 << 20;

/// Precision up to which a numeric's mantissa is stored in 8 bytes.
const NUMERIC_8_PRECISION: u16 = 18;
/// Precision up to which a numeric's mantissa is stored in 16 bytes.
const NUMERIC_16_PRECISION: u16 = 38;
/// The mantissas that stand for NaN: no value of the precision reaches them.
const NAN_8: i64 = i64::MIN;
const NAN_16: i128 = i128::MIN;

/// 54000 for a row of more than [`MAX_ROW_BYTES`].
#[cold]
pub fn too_big(bytes: usize) -> Error {
    let message = format!("row is too big: size {bytes}, maximum size {MAX_ROW_BYTES}");
    Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
        .hint("Store such a value as a large object (lo_from_bytea), or in several rows.")
}

/// How a column is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Slot {
    /// In the fixed part, at this offset.
    Fixed(u32),
    /// The nth variable-width column.
    Variable(u32),
}

/// The bytes a column takes in the fixed part; `None` if it is stored in the variable part.
fn fixed_width(sql_type: &SqlType) -> Option<usize> {
    Some(match sql_type {
        SqlType::Bool => 1,
        SqlType::Int2 => 2,
        SqlType::Int4 | SqlType::Float4 | SqlType::Date => 4,
        SqlType::Int8
        | SqlType::Float8
        | SqlType::Time(_)
        | SqlType::Timestamp(_)
        | SqlType::TimestampTz(_)
        | SqlType::Enum(_) => 8,
        SqlType::Interval(_) | SqlType::Uuid => 16,
        SqlType::Numeric(Some((precision, scale))) if *scale >= 0 => match precision {
            0..=NUMERIC_8_PRECISION if *scale <= *precision as i16 => 8,
            0..=NUMERIC_16_PRECISION if *scale <= *precision as i16 => 16,
            _ => return None,
        },
        _ if sql_type.is_oid() => 4,
        _ => return None,
    })
}

/// Whether rows written with a column of type `old` can be read with it being of type `new`.
pub fn same_storage(old: &SqlType, new: &SqlType) -> bool {
    if fixed_width(old) != fixed_width(new) {
        return false;
    }
    let is_text = |it: &SqlType| it.uncollated().is_string() || CITEXT.is(it);
    match (old, new) {
        (SqlType::Numeric(Some((_, a))), SqlType::Numeric(Some((_, b)))) => {
            fixed_width(old).is_none() || a == b
        }
        (SqlType::Array(a), SqlType::Array(b)) => a == b || (a.is_string() && b.is_string()),
        (
            SqlType::Timestamp(_) | SqlType::TimestampTz(_),
            SqlType::Timestamp(_) | SqlType::TimestampTz(_),
        ) => true,
        _ if is_text(old) => is_text(new),
        _ if old.is_oid() => new.is_oid(),
        _ => old.same_base(new),
    }
}

/// Where each column of a table is in its rows. Made once per table version.
#[derive(Clone, Debug)]
pub struct RowLayout {
    types: Vec<SqlType>,
    slots: Vec<Slot>,
    /// Length of the fixed part of a row with the first n columns.
    fixed_len: Vec<u32>,
    /// Number of variable-width columns among the first n.
    variable_count: Vec<u32>,
}

impl RowLayout {
    pub fn new(types: &[SqlType]) -> Self {
        let mut layout = RowLayout {
            types: types.to_vec(),
            slots: Vec::with_capacity(types.len()),
            fixed_len: vec![0],
            variable_count: vec![0],
        };
        let (mut fixed, mut variable) = (0u32, 0u32);
        for sql_type in types {
            match fixed_width(sql_type) {
                Some(width) => {
                    layout.slots.push(Slot::Fixed(fixed));
                    fixed += width as u32;
                }
                None => {
                    layout.slots.push(Slot::Variable(variable));
                    variable += 1;
                }
            }
            layout.fixed_len.push(fixed);
            layout.variable_count.push(variable);
        }
        layout
    }

    pub fn types(&self) -> &[SqlType] {
        &self.types
    }

    pub fn len(&self) -> usize {
        self.types.len()
    }

    pub fn is_empty(&self) -> bool {
        self.types.is_empty()
    }

    /// Appends the encoding of `row`, which has one datum per column, each of its column's type.
    pub fn encode(&self, row: &[Datum], out: &mut Vec<u8>) -> Result<()> {
        if row.len() != self.types.len() || row.len() > MAX_COLUMNS {
            return Err(Error::internal(format!(
                "row has {} values for {} columns",
                row.len(),
                self.types.len()
            )));
        }
        let columns = row.len();
        let start = out.len();
        out.push(VERSION);
        out.extend_from_slice(&(columns as u16).to_le_bytes());
        let bitmap = out.len();
        out.resize(bitmap + columns.div_ceil(8), 0);
        let mut ends: SmallVec<[u32; 16]> = SmallVec::new();
        let variables = self.variable_count[columns] as usize;
        // Room for short offsets; if they do not suffice, the variable part moves up once.
        for (i, datum) in row.iter().enumerate() {
            if let Datum::Null = datum {
                out[bitmap + i / 8] |= 1 << (i % 8);
            }
            if let Slot::Fixed(_) = self.slots[i] {
                encode_fixed(datum, &self.types[i], out)?;
            }
        }
        let offsets = out.len();
        out.resize(offsets + variables * 2, 0);
        let variable_start = out.len();
        for (i, datum) in row.iter().enumerate() {
            if let Slot::Variable(_) = self.slots[i] {
                encode_variable(datum, &self.types[i], out)?;
                let end = u32::try_from(out.len() - variable_start).map_err(|_| {
                    Error::new(
                        crate::SqlState::PROGRAM_LIMIT_EXCEEDED,
                        "row is too big: 4 GiB is the limit",
                    )
                })?;
                ends.push(end);
            }
        }
        if ends.last().is_some_and(|end| *end > u32::from(u16::MAX)) {
            out[start] |= WIDE_OFFSETS;
            let extra = variables * 2;
            let len = out.len();
            out.resize(len + extra, 0);
            out.copy_within(variable_start..len, variable_start + extra);
            for (i, end) in ends.iter().enumerate() {
                out[offsets + i * 4..][..4].copy_from_slice(&end.to_le_bytes());
            }
        } else {
            for (i, end) in ends.iter().enumerate() {
                out[offsets + i * 2..][..2].copy_from_slice(&(*end as u16).to_le_bytes());
            }
        }
        Ok(())
    }
}

/// Encodes one row without a prepared layout.
pub fn encode(types: &[SqlType], row: &[Datum], out: &mut Vec<u8>) -> Result<()> {
    RowLayout::new(types).encode(row, out)
}

/// Appends to an encoded row which transaction writes it.
pub fn put_writer(writer: Xid, out: &mut Vec<u8>) {
    out.extend_from_slice(&writer.0.to_le_bytes());
}

fn interval_from(raw: [u8; 16]) -> Interval {
    let mut bytes = &raw[..];
    let mut next4 = || take_array::<4>(&mut bytes).unwrap_or_default();
    let (months, days) = (i32::from_le_bytes(next4()), i32::from_le_bytes(next4()));
    let micros = i64::from_le_bytes(take_array(&mut bytes).unwrap_or_default());
    Interval::new(months, days, micros)
}

fn mismatch(datum: &Datum, sql_type: &SqlType) -> Error {
    Error::internal(format!(
        "value {datum:?} does not fit a column of type {sql_type}"
    ))
}

/// Appends a fixed slot; zeros for NULL.
fn encode_fixed(datum: &Datum, sql_type: &SqlType, out: &mut Vec<u8>) -> Result<()> {
    match (datum, sql_type) {
        (Datum::Int4(v), SqlType::Int4) | (Datum::Date(v), SqlType::Date) => {
            out.extend_from_slice(&v.to_le_bytes());
        }
        (Datum::Int8(v), SqlType::Int8)
        | (Datum::Time(v), SqlType::Time(_))
        | (Datum::Timestamp(v), SqlType::Timestamp(_))
        | (Datum::TimestampTz(v), SqlType::TimestampTz(_)) => {
            out.extend_from_slice(&v.to_le_bytes());
        }
        (Datum::Null, _) => {
            out.resize(out.len() + fixed_width(sql_type).unwrap_or(0), 0);
        }
        (Datum::Bool(v), SqlType::Bool) => out.push(u8::from(*v)),
        (Datum::Int2(v), SqlType::Int2) => out.extend_from_slice(&v.to_le_bytes()),
        (Datum::Oid(v), t) if t.is_oid() => out.extend_from_slice(&v.to_le_bytes()),
        (Datum::Float4(v), SqlType::Float4) => out.extend_from_slice(&v.to_le_bytes()),
        (Datum::Float8(v), SqlType::Float8) => out.extend_from_slice(&v.to_le_bytes()),
        (Datum::Interval(v), SqlType::Interval(_)) => {
            out.extend_from_slice(&v.months.to_le_bytes());
            out.extend_from_slice(&v.days.to_le_bytes());
            out.extend_from_slice(&v.micros.to_le_bytes());
        }
        (Datum::Uuid(v), SqlType::Uuid) => out.extend_from_slice(v),
        (Datum::Enum(v), SqlType::Enum(_)) => {
            out.extend_from_slice(&v.position().to_le_bytes());
        }
        (Datum::Numeric(v), SqlType::Numeric(Some((precision, scale)))) if v.is_infinite() => {
            v.apply_typmod(*precision, *scale)?;
        }
        (Datum::Numeric(v), SqlType::Numeric(Some((_, scale)))) => {
            let mantissa = v.to_i128_at_scale(*scale as u16);
            let exact = |m: i128| Numeric::from_i128(m, *scale as u16) == *v;
            match (mantissa, fixed_width(sql_type)) {
                (None, Some(8)) if v.is_nan() => out.extend_from_slice(&NAN_8.to_le_bytes()),
                (None, _) if v.is_nan() => out.extend_from_slice(&NAN_16.to_le_bytes()),
                (Some(m), Some(8)) if v.scale() <= *scale as u16 || exact(m) => {
                    let short = i64::try_from(m).map_err(|_| mismatch(datum, sql_type))?;
                    out.extend_from_slice(&short.to_le_bytes());
                }
                (Some(m), Some(_)) if v.scale() <= *scale as u16 || exact(m) => {
                    out.extend_from_slice(&m.to_le_bytes());
                }
                _ => return Err(mismatch(datum, sql_type)),
            }
        }
        _ => return Err(mismatch(datum, sql_type)),
    }
    Ok(())
}

fn decode_fixed(bytes: &mut &[u8], sql_type: &SqlType) -> Result<Datum> {
    Ok(match sql_type {
        SqlType::Bool => Datum::Bool(take_array::<1>(bytes)?[0] != 0),
        SqlType::Int2 => Datum::Int2(i16::from_le_bytes(take_array(bytes)?)),
        SqlType::Int4 => Datum::Int4(i32::from_le_bytes(take_array(bytes)?)),
        SqlType::Int8 => Datum::Int8(i64::from_le_bytes(take_array(bytes)?)),
        SqlType::Float4 => Datum::Float4(f32::from_le_bytes(take_array(bytes)?)),
        SqlType::Float8 => Datum::Float8(f64::from_le_bytes(take_array(bytes)?)),
        SqlType::Date => Datum::Date(i32::from_le_bytes(take_array(bytes)?)),
        SqlType::Time(_) => Datum::Time(i64::from_le_bytes(take_array(bytes)?)),
        SqlType::Timestamp(_) => Datum::Timestamp(i64::from_le_bytes(take_array(bytes)?)),
        SqlType::TimestampTz(_) => Datum::TimestampTz(i64::from_le_bytes(take_array(bytes)?)),
        SqlType::Interval(_) => Datum::Interval(interval_from(take_array(bytes)?)),
        SqlType::Uuid => Datum::Uuid(take_array(bytes)?),
        SqlType::Enum(own) => Datum::Enum(own.value_at(i64::from_le_bytes(take_array(bytes)?))?),
        SqlType::Numeric(Some((_, scale))) => {
            let mantissa = if fixed_width(sql_type) == Some(8) {
                let m = i64::from_le_bytes(take_array(bytes)?);
                (m != NAN_8).then_some(i128::from(m))
            } else {
                let m = i128::from_le_bytes(take_array(bytes)?);
                (m != NAN_16).then_some(m)
            };
            Datum::Numeric(match mantissa {
                Some(m) => Numeric::from_i128(m, *scale as u16),
                None => Numeric::NAN,
            })
        }
        t if t.is_oid() => Datum::Oid(u32::from_le_bytes(take_array(bytes)?)),
        _ => {
            return Err(Error::internal(format!(
                "type {sql_type} has no fixed form"
            )));
        }
    })
}

/// Appends a variable-width value; nothing for NULL.
fn encode_variable(datum: &Datum, sql_type: &SqlType, out: &mut Vec<u8>) -> Result<()> {
    match (datum, sql_type) {
        (Datum::Text(v), t) if t.is_string() => out.extend_from_slice(v.as_bytes()),
        (Datum::Null, _) | (_, SqlType::Void) => {}
        (Datum::Bytea(v), SqlType::Bytea) => out.extend_from_slice(v),
        (Datum::Json(v), SqlType::Json) => out.extend_from_slice(v.as_bytes()),
        (Datum::Jsonb(v), SqlType::Jsonb) => v.encode(out),
        (Datum::Numeric(v), SqlType::Numeric(_)) => stored::encode_numeric(v, out),
        (Datum::Packed(v), SqlType::Packed(_)) => out.extend_from_slice(&v.bytes),
        (Datum::Record(v), SqlType::Composite(_)) => record::stored::encode(v, out)?,
        (Datum::Record(v), SqlType::Record) => record::stored::encode_described(v, out)?,
        (Datum::Array(v), t) if t.is_array() => encode_array(v, t, out)?,
        _ => return Err(mismatch(datum, sql_type)),
    }
    Ok(())
}

fn decode_variable(bytes: &[u8], sql_type: &SqlType) -> Result<Datum> {
    let text = || {
        std::str::from_utf8(bytes)
            .map(Arc::<str>::from)
            .map_err(|_| Error::corrupt("stored text is not valid UTF-8"))
    };
    Ok(match sql_type {
        t if t.is_string() => Datum::Text(text()?),
        SqlType::Bytea => Datum::Bytea(Bytes::copy_from_slice(bytes)),
        SqlType::Void => Datum::void(),
        SqlType::Json => Datum::Json(text()?),
        SqlType::Jsonb => Datum::Jsonb(Jsonb::decode(bytes)?),
        SqlType::Numeric(_) => Datum::Numeric(stored::decode_numeric(bytes)?),
        SqlType::Packed(own) => own.kind().datum(bytes),
        SqlType::Composite(own) => record::stored::decode(bytes, own)?,
        SqlType::Record => record::stored::decode_described(bytes)?,
        t if t.is_array() => Datum::Array(Arc::new(decode_array(bytes, t)?)),
        _ => {
            return Err(Error::internal(format!(
                "type {sql_type} has no stored form"
            )));
        }
    })
}

/// Appends an element or a field that is not NULL.
pub(crate) fn encode_value(datum: &Datum, sql_type: &SqlType, out: &mut Vec<u8>) -> Result<()> {
    match fixed_width(sql_type) {
        Some(_) => encode_fixed(datum, sql_type, out),
        None => encode_variable(datum, sql_type, out),
    }
}

pub(crate) fn decode_value(mut bytes: &[u8], sql_type: &SqlType) -> Result<Datum> {
    match fixed_width(sql_type) {
        Some(_) => decode_fixed(&mut bytes, sql_type),
        None => decode_variable(bytes, sql_type),
    }
}

/// Element length that stands for NULL.
const NULL_ELEMENT: u32 = u32::MAX;

fn encode_array(array: &Array, sql_type: &SqlType, out: &mut Vec<u8>) -> Result<()> {
    let element_type = sql_type
        .element_type()
        .ok_or_else(|| Error::internal("not an array type"))?;
    out.push(array.dims.len() as u8);
    for dim in &array.dims {
        out.extend_from_slice(&dim.len.to_le_bytes());
        out.extend_from_slice(&dim.lower_bound.to_le_bytes());
    }
    for element in &array.elements {
        let place = out.len();
        out.extend_from_slice(&NULL_ELEMENT.to_le_bytes());
        if element.is_null() {
            continue;
        }
        encode_value(element, &element_type, out)?;
        let len = u32::try_from(out.len() - place - 4)
            .map_err(|_| Error::internal("array element is too long"))?;
        out[place..place + 4].copy_from_slice(&len.to_le_bytes());
    }
    Ok(())
}

fn decode_array(mut bytes: &[u8], sql_type: &SqlType) -> Result<Array> {
    let bad = || Error::corrupt("malformed stored array");
    let element_type = sql_type.element_type().ok_or_else(bad)?;
    if matches!(element_type, SqlType::Array(_)) {
        return Err(bad());
    }
    let count = usize::from(stored::take(&mut bytes, 1)?[0]);
    if count > crate::array::MAX_DIMENSIONS {
        return Err(bad());
    }
    let mut dims = SmallVec::new();
    let mut product = i64::from(count > 0);
    for _ in 0..count {
        let len = i32::from_le_bytes(take_array(&mut bytes)?);
        let lower_bound = i32::from_le_bytes(take_array(&mut bytes)?);
        if len < 1 {
            return Err(bad());
        }
        product = product.checked_mul(i64::from(len)).ok_or_else(bad)?;
        dims.push(crate::array::ArrayDim { len, lower_bound });
    }
    // Every element takes four bytes at least: a lying count cannot ask for more memory.
    if product > (bytes.len() / 4) as i64 {
        return Err(bad());
    }
    let mut elements = Vec::with_capacity(product as usize);
    for _ in 0..product {
        let len = u32::from_le_bytes(take_array(&mut bytes)?);
        if len == NULL_ELEMENT {
            elements.push(Datum::Null);
            continue;
        }
        let raw = stored::take(&mut bytes, len as usize)?;
        elements.push(decode_value(raw, &element_type)?);
    }
    Ok(Array {
        element_type,
        dims,
        elements,
    })
}

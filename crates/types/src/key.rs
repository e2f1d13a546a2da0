//! Order-preserving keys: the bytes of two keys compare as their columns do in SQL.
//!
//! ```text
//! key    = table (u32) index (u16) column*
//!        | table (u32) 0000 bucket (u16) index (u16) column*      of a table whose rows are put in buckets
//! column = 00                 NULL that sorts first
//!        | 01 value           a value; inverted bytes if the column is descending
//!        | 02                 NULL that sorts last
//! ```
//!
//! Each value's encoding ends by itself, so columns can be joined without a separator: numbers have a
//! fixed width, text and bytes end with 00 (00 and 01 inside are escaped as 01 01 and 01 02).
//!
//! | type | bytes |
//! | --- | --- |
//! | integers, dates, times | big-endian, sign bit flipped |
//! | floats | sign bit flipped, or all bits if negative; -0 is 0, NaN is one value above infinity |
//! | numeric | class, decimal exponent, pairs of digits without trailing zeros |
//! | interval | its length by 30-day months |
//! | arrays | marked elements, end mark, shape |
//! | records | marked fields, end mark |
//! | packed types | their own key, as bytes |
//! | jsonb | PostgreSQL's order of kinds, counts before members |
//!
//! Values that are equal in SQL have one encoding (`1.0` and `1.00`, `1 mon` and `30 days`), so a key
//! gives back an equal value, not always the same one: the row keeps the original.

mod decoding;

use crate::{Array, Datum, Error, Jsonb, Numeric, Result, SqlType};
use decoding::{Reader, decode_value};

const NULL_FIRST: u8 = 0x00;
const VALUE: u8 = 0x01;
const NULL_LAST: u8 = 0x02;

const TEXT_END: u8 = 0x00;
const ESCAPE: u8 = 0x01;

const ARRAY_END: u8 = 0x00;
const ARRAY_VALUE: u8 = 0x01;
const ARRAY_NULL: u8 = 0x02;

/// The longest key that a store takes.
pub const MAX_KEY_BYTES: usize = 32_000;
/// A prefix of a table's or index's keys.
pub const INDEX_PREFIX_LEN: usize = 6;
/// In place of an index: a bucket follows, and then the index. No index has this id.
pub const BUCKETS_INDEX_ID: u16 = 0;
/// A prefix of a bucket's keys.
pub const BUCKET_PREFIX_LEN: usize = INDEX_PREFIX_LEN + 2;
/// A prefix of an index's keys within a bucket.
pub const BUCKET_INDEX_PREFIX_LEN: usize = BUCKET_PREFIX_LEN + 2;
/// Tables from this id on have shards of their own from the start. They lie behind all others, so that those
/// stay neighbours of each other and of the catalog.
pub const FIRST_SEPARATE_TABLE_ID: u32 = 1 << 31;
/// Tables below this id are the system's: descriptors, names, counters, sequences, locks of tables. So
/// all keys that gateways must agree on are one span from the start of the key space
/// (up to [`table_prefix`] of this id), which is never split: the system shard.
pub const FIRST_USER_TABLE_ID: u32 = 100;
/// The table of descriptors, which is what gateways keep a copy of: the catalog's span.
pub const CATALOG_TABLE_ID: u32 = 1;
/// Its rows name the data ids of tables that are gone, and whose rows are to be deleted.
pub const DROPPED_TABLE_ID: u32 = 4;
/// Of keys that are only there to be locked: in the system shard, so that a granted lock tells of newer definitions.
pub const LOCKS_TABLE_ID: u32 = FIRST_USER_TABLE_ID - 1;
/// Of those among them that stand for tables.
pub const TABLE_LOCKS_INDEX_ID: u16 = 0;
/// Of the tables that the system keeps for itself.
const SYSTEM_INDEX_ID: u16 = 1;
/// The most dimensions an array may have, as in PostgreSQL.
const MAX_DIMENSIONS: usize = crate::array::MAX_DIMENSIONS;

/// The prefix of all keys of a table.
pub fn table_prefix(table_id: u32) -> [u8; 4] {
    table_id.to_be_bytes()
}

/// The prefix of all keys of one index of a table.
pub fn index_prefix(table_id: u32, index_id: u16) -> [u8; INDEX_PREFIX_LEN] {
    let [a, b, c, d] = table_id.to_be_bytes();
    let [e, f] = index_id.to_be_bytes();
    [a, b, c, d, e, f]
}

/// The prefix of all keys of one bucket of a table: its rows and its index entries, so that they lie in one
/// shard.
pub fn bucket_prefix(table_id: u32, bucket: u16) -> [u8; BUCKET_PREFIX_LEN] {
    let [a, b, c, d, e, f] = index_prefix(table_id, BUCKETS_INDEX_ID);
    let [g, h] = bucket.to_be_bytes();
    [a, b, c, d, e, f, g, h]
}

/// The prefix of all keys of one index within a bucket.
pub fn bucket_index_prefix(
    table_id: u32,
    bucket: u16,
    index_id: u16,
) -> [u8; BUCKET_INDEX_PREFIX_LEN] {
    let [a, b, c, d, e, f, g, h] = bucket_prefix(table_id, bucket);
    let [i, j] = index_id.to_be_bytes();
    [a, b, c, d, e, f, g, h, i, j]
}

/// The table and index that a key belongs to, and the rest of it.
pub fn split_index_prefix(key: &[u8]) -> Option<(u32, u16, &[u8])> {
    let (table, rest) = key.split_first_chunk::<4>()?;
    let (index, rest) = rest.split_first_chunk::<2>()?;
    Some((u32::from_be_bytes(*table), u16::from_be_bytes(*index), rest))
}

/// Whether two keys belong to the same index of the same table, or to its buckets.
pub fn same_index(a: &[u8], b: &[u8]) -> bool {
    a.first_chunk::<6>() == b.first_chunk::<6>()
}

/// Whether a commit that writes this key changes the catalog.
pub fn is_catalog_key(key: &[u8]) -> bool {
    key.starts_with(&table_prefix(CATALOG_TABLE_ID))
}

/// Whether it is a key of users' rows and index entries, and not one of the system's.
pub fn is_user_key(key: &[u8]) -> bool {
    key >= &table_prefix(FIRST_USER_TABLE_ID)[..]
}

/// The key in a table's own span whose lock stands for the whole table, for the writers of one region. It lies before the rows
/// of the bucket, or of a table without buckets; nothing is stored under it.
pub fn regional_lock_key(table_id: u32, bucket: u16, object_id: u32) -> Vec<u8> {
    let prefix = bucket_index_prefix(table_id, bucket, BUCKETS_INDEX_ID);
    [&prefix[..], &object_id.to_be_bytes()].concat()
}

/// The object id in a [`regional_lock_key`]; `None` for other keys.
pub fn regionally_locked(key: &[u8]) -> Option<u32> {
    match *key {
        [_, _, _, _, 0, 0, _, _, 0, 0, a, b, c, d] if is_user_key(key) => {
            Some(u32::from_be_bytes([a, b, c, d]))
        }
        _ => None,
    }
}

/// Whether it is the key in the system shard whose lock stands for a table.
pub fn is_table_lock(key: &[u8]) -> bool {
    key.starts_with(&index_prefix(LOCKS_TABLE_ID, TABLE_LOCKS_INDEX_ID))
}

/// Whether its lock is that of a row or an index entry, and not of a table or of something of the system's.
pub fn is_row_lock(key: &[u8]) -> bool {
    is_user_key(key) && regionally_locked(key).is_none()
}

/// The key of the row that says that the rows under a data id are to be deleted.
pub fn dropped_span_key(data_id: u32) -> Vec<u8> {
    let mut key = index_prefix(DROPPED_TABLE_ID, SYSTEM_INDEX_ID).to_vec();
    key.extend_from_slice(&data_id.to_be_bytes());
    key
}

/// The first key above all keys that start with `prefix`; `None` if there is none.
pub fn prefix_end(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|b| *b != 0xff)?;
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    Some(end)
}

/// Appends one column.
pub fn encode(out: &mut Vec<u8>, datum: &Datum, descending: bool, nulls_first: bool) {
    if let Datum::Null = datum {
        out.push(if nulls_first { NULL_FIRST } else { NULL_LAST });
        return;
    }
    out.push(VALUE);
    let start = out.len();
    encode_value(out, datum);
    if descending {
        for byte in &mut out[start..] {
            *byte = !*byte;
        }
    }
}

/// As [`encode`] of a text with a collation, ascending. `scratch` spares many calls their allocations.
pub fn encode_collated(
    out: &mut Vec<u8>,
    collation: &crate::collation::Collation,
    text: &[u8],
    scratch: &mut Vec<u8>,
) {
    scratch.clear();
    collation.write_key(text, scratch);
    out.push(VALUE);
    encode_bytes(out, scratch);
}

/// Takes one column of type `sql_type` off the front of `bytes`.
pub fn decode(bytes: &mut &[u8], sql_type: &SqlType, descending: bool) -> Result<Datum> {
    let mut reader = Reader {
        bytes,
        mask: if descending { 0xff } else { 0 },
    };
    let (tag, rest) = reader.bytes.split_first().ok_or_else(truncated)?;
    *reader.bytes = rest;
    match *tag {
        NULL_FIRST | NULL_LAST => Ok(Datum::Null),
        VALUE => decode_value(&mut reader, sql_type),
        _ => Err(malformed()),
    }
}

/// Skips one column without making a value of it.
pub fn skip(bytes: &mut &[u8], sql_type: &SqlType, descending: bool) -> Result<()> {
    decode(bytes, sql_type, descending).map(|_| ())
}

fn truncated() -> Error {
    Error::corrupt("key ends too early")
}

fn malformed() -> Error {
    Error::corrupt("malformed key")
}

fn encode_value(out: &mut Vec<u8>, datum: &Datum) {
    match datum {
        // The caller marks NULLs; inside arrays and jsonb they have their own marks.
        Datum::Null => {}
        Datum::Bool(v) => out.push(u8::from(*v)),
        Datum::Int2(v) => out.extend_from_slice(&((*v as u16) ^ 0x8000).to_be_bytes()),
        Datum::Int4(v) | Datum::Date(v) => {
            out.extend_from_slice(&((*v as u32) ^ 0x8000_0000).to_be_bytes());
        }
        Datum::Int8(v) | Datum::Time(v) | Datum::Timestamp(v) | Datum::TimestampTz(v) => {
            out.extend_from_slice(&((*v as u64) ^ (1 << 63)).to_be_bytes());
        }
        Datum::Enum(v) => {
            out.extend_from_slice(&((v.position() as u64) ^ (1 << 63)).to_be_bytes());
        }
        Datum::Oid(v) => out.extend_from_slice(&v.to_be_bytes()),
        Datum::Float4(v) => {
            let bits = if v.is_nan() {
                f32::NAN.to_bits() & 0x7fff_ffff
            } else {
                (*v + 0.0).to_bits()
            };
            let ordered = if bits >> 31 == 1 {
                !bits
            } else {
                bits ^ (1 << 31)
            };
            out.extend_from_slice(&ordered.to_be_bytes());
        }
        Datum::Float8(v) => {
            let bits = if v.is_nan() {
                f64::NAN.to_bits() & (u64::MAX >> 1)
            } else {
                (*v + 0.0).to_bits()
            };
            let ordered = if bits >> 63 == 1 {
                !bits
            } else {
                bits ^ (1 << 63)
            };
            out.extend_from_slice(&ordered.to_be_bytes());
        }
        Datum::Numeric(v) => encode_numeric(out, v),
        Datum::Text(v) | Datum::Json(v) => encode_bytes(out, v.as_bytes()),
        Datum::Bytea(v) => encode_bytes(out, v),
        Datum::Interval(v) => {
            let ordered = (v.comparable_micros() as u128) ^ (1 << 127);
            // |length| < 2^73: ten bytes hold it, the sign bit moved to their top.
            let bytes = ordered.to_be_bytes();
            let top = bytes[0] & 0x80;
            out.push(top | (bytes[6] & 0x7f));
            out.extend_from_slice(&bytes[7..]);
        }
        Datum::Uuid(v) => out.extend_from_slice(v),
        Datum::Jsonb(v) => encode_jsonb(out, v, true),
        Datum::Array(v) => encode_array(out, v),
        Datum::Packed(v) => encode_bytes(out, &v.key()),
        Datum::Record(v) => encode_members(out, &v.values),
    }
}

fn encode_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    let mut rest = bytes;
    while let Some(at) = rest.iter().position(|byte| *byte <= ESCAPE) {
        out.extend_from_slice(&rest[..at]);
        out.extend([ESCAPE, rest[at] + 1]);
        rest = &rest[at + 1..];
    }
    out.extend_from_slice(rest);
    out.push(TEXT_END);
}

const CLASS_NEG_INFINITY: u8 = 0;
const CLASS_NEGATIVE: u8 = 1;
const CLASS_ZERO: u8 = 2;
const CLASS_POSITIVE: u8 = 3;
const CLASS_INFINITY: u8 = 4;
const CLASS_NAN: u8 = 5;
/// Makes decimal exponents (-16383 to 131072) positive in three bytes.
const EXPONENT_BIAS: i64 = 1 << 22;

fn encode_numeric(out: &mut Vec<u8>, value: &Numeric) {
    if !value.is_finite() {
        out.push(if value.is_nan() {
            CLASS_NAN
        } else if value.signum() > 0 {
            CLASS_INFINITY
        } else {
            CLASS_NEG_INFINITY
        });
        return;
    }
    if value.is_zero() {
        out.push(CLASS_ZERO);
        return;
    }
    let negative = value.signum() < 0;
    out.push(if negative {
        CLASS_NEGATIVE
    } else {
        CLASS_POSITIVE
    });
    let start = out.len();
    let mut small = itoa::Buffer::new();
    let big;
    let digits = match value.to_i128_parts() {
        Some((m, _)) => small.format(m.unsigned_abs()),
        None => {
            big = value
                .to_bigint_parts()
                .map(|(m, _)| m.magnitude().to_str_radix(10))
                .unwrap_or_default();
            big.as_str()
        }
    };
    let exponent = digits.len() as i64 - i64::from(value.scale()) + EXPONENT_BIAS;
    out.extend_from_slice(&(exponent as u32).to_be_bytes()[1..]);
    for pair in digits.trim_end_matches('0').as_bytes().chunks(2) {
        let high = (pair[0] - b'0') * 10;
        let low = pair.get(1).map_or(0, |d| d - b'0');
        out.push(high + low + 1);
    }
    out.push(0);
    if negative {
        for byte in &mut out[start..] {
            *byte = !*byte;
        }
    }
}

fn encode_members(out: &mut Vec<u8>, members: &[Datum]) {
    for element in members {
        if element.is_null() {
            out.push(ARRAY_NULL);
        } else {
            out.push(ARRAY_VALUE);
            encode_value(out, element);
        }
    }
    out.push(ARRAY_END);
}

fn encode_array(out: &mut Vec<u8>, array: &Array) {
    encode_members(out, &array.elements);
    out.push(array.dims.len() as u8);
    for dim in &array.dims {
        out.extend_from_slice(&dim.len.to_be_bytes());
    }
    for dim in &array.dims {
        out.extend_from_slice(&((dim.lower_bound as u32) ^ 0x8000_0000).to_be_bytes());
    }
}

const JSON_EMPTY_TOP_ARRAY: u8 = 1;
const JSON_NULL: u8 = 2;
const JSON_STRING: u8 = 3;
const JSON_NUMBER: u8 = 4;
const JSON_FALSE: u8 = 5;
const JSON_TRUE: u8 = 6;
const JSON_ARRAY: u8 = 7;
const JSON_OBJECT: u8 = 8;

fn encode_jsonb(out: &mut Vec<u8>, value: &Jsonb, top: bool) {
    match value {
        Jsonb::Null => out.push(JSON_NULL),
        Jsonb::String(s) => {
            out.push(JSON_STRING);
            encode_bytes(out, s.as_bytes());
        }
        Jsonb::Number(n) => {
            out.push(JSON_NUMBER);
            encode_numeric(out, n);
        }
        Jsonb::Bool(false) => out.push(JSON_FALSE),
        Jsonb::Bool(true) => out.push(JSON_TRUE),
        Jsonb::Array(items) if top && items.is_empty() => out.push(JSON_EMPTY_TOP_ARRAY),
        Jsonb::Array(items) => {
            out.push(JSON_ARRAY);
            out.extend_from_slice(&(items.len() as u32).to_be_bytes());
            for item in items.iter() {
                encode_jsonb(out, item, false);
            }
        }
        Jsonb::Object(pairs) => {
            out.push(JSON_OBJECT);
            out.extend_from_slice(&(pairs.len() as u32).to_be_bytes());
            for (key, item) in pairs.iter() {
                encode_bytes(out, key.as_bytes());
                encode_jsonb(out, item, false);
            }
        }
    }
}

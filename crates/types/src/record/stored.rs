//! Records as bytes.
//!
//! ```text
//! record    = (attribute number · length · value)*     the fields that are not NULL
//! described = length · type · record                   where the static type is not known; never on disk
//! ```

use super::{CompositeType, Record};
use crate::row::{decode_value, encode_value};
use crate::stored::{put_counted, put_varint, take_counted, take_text, take_varint};
use crate::{Datum, EnumType, Error, Result, SqlType};
use std::cell::RefCell;

/// Types that a thread remembers with their bytes. The records of a column have one type, and a few nested in it.
const REMEMBERED_TYPES: usize = 8;

const BUILT_IN: u64 = 0;
const ARRAY: u64 = 1;
const ENUM: u64 = 2;
const COMPOSITE: u64 = 3;
const COLLATED: u64 = 4;
const MADE_RANGE: u64 = 5;

thread_local! {
    static REMEMBERED: RefCell<Vec<(Vec<u8>, CompositeType)>> = const { RefCell::new(Vec::new()) };
}

pub(crate) fn encode(record: &Record, out: &mut Vec<u8>) -> Result<()> {
    let mut field = Vec::new();
    for ((_, sql_type, value), number) in record.fields().zip(record.row_type.numbers()) {
        if !value.is_null() {
            field.clear();
            encode_value(value, sql_type, &mut field)?;
            put_varint(u64::from(*number), out);
            put_counted(&field, out);
        }
    }
    Ok(())
}

/// Fields that were dropped since are passed over, and those that were added are NULL.
pub(crate) fn decode(mut bytes: &[u8], row_type: &CompositeType) -> Result<Datum> {
    let mut values = vec![Datum::Null; row_type.fields().len()];
    while !bytes.is_empty() {
        let number = take_varint(&mut bytes)? as u16;
        let field = take_counted(&mut bytes)?;
        if let Ok(at) = row_type.numbers().binary_search(&number) {
            values[at] = decode_value(field, &row_type.fields()[at].1)?;
        }
    }
    Ok(row_type.record(values))
}

pub(crate) fn encode_described(record: &Record, out: &mut Vec<u8>) -> Result<()> {
    let mut description = Vec::new();
    put_composite(&record.row_type, &mut description);
    put_counted(&description, out);
    encode(record, out)
}

pub(crate) fn decode_described(mut bytes: &[u8]) -> Result<Datum> {
    let description = take_counted(&mut bytes)?;
    let row_type = REMEMBERED.with_borrow_mut(|known| -> Result<_> {
        if let Some((_, found)) = known.iter().find(|(own, _)| own == description) {
            return Ok(found.clone());
        }
        let read = take_composite(&mut { description })?;
        known.truncate(REMEMBERED_TYPES - 1);
        known.insert(0, (description.to_vec(), read.clone()));
        Ok(read)
    })?;
    decode(bytes, &row_type)
}

fn put_composite(own: &CompositeType, out: &mut Vec<u8>) {
    put_varint(own.oid().into(), out);
    put_varint(own.array_oid().into(), out);
    put_counted(own.name().as_bytes(), out);
    put_varint(own.fields().len() as u64, out);
    for ((name, sql_type), number) in own.fields().iter().zip(own.numbers()) {
        put_varint(u64::from(*number), out);
        put_counted(name.as_bytes(), out);
        put_type(sql_type, out);
    }
    put_varint(own.0.domains.len() as u64, out);
    for &(number, oid) in &own.0.domains {
        put_varint(number.into(), out);
        put_varint(oid.into(), out);
    }
}

fn put_type(sql_type: &SqlType, out: &mut Vec<u8>) {
    match sql_type {
        SqlType::Array(element) => {
            put_varint(ARRAY, out);
            put_type(element, out);
        }
        SqlType::Enum(own) => {
            put_varint(ENUM, out);
            put_counted(own.written().as_bytes(), out);
        }
        SqlType::Composite(own) => {
            put_varint(COMPOSITE, out);
            put_composite(own, out);
        }
        other => {
            if let Some(made) = other.as_made_range() {
                put_varint(MADE_RANGE, out);
                return put_counted(made.written.as_bytes(), out);
            }
            if let Some(collation) = other.collation() {
                put_varint(COLLATED, out);
                put_counted(collation.written().as_bytes(), out);
            }
            put_varint(BUILT_IN, out);
            put_varint(other.oid().into(), out);
            put_varint((other.typmod() + 1) as u64, out);
        }
    }
}

fn take_composite(bytes: &mut &[u8]) -> Result<CompositeType> {
    let (oid, array_oid) = (take_varint(bytes)? as u32, take_varint(bytes)? as u32);
    let name = take_text(bytes)?;
    let mut fields = Vec::new();
    for _ in 0..take_varint(bytes)? {
        let number = take_varint(bytes)? as u16;
        fields.push((number, (take_text(bytes)?.to_string(), take_type(bytes)?)));
    }
    let mut domains = Vec::new();
    for _ in 0..take_varint(bytes)? {
        domains.push((take_varint(bytes)? as u16, take_varint(bytes)? as u32));
    }
    Ok(CompositeType::named(oid, array_oid, name, fields).with_domains(domains))
}

fn take_type(bytes: &mut &[u8]) -> Result<SqlType> {
    let found = match take_varint(bytes)? {
        ARRAY => Some(SqlType::array_of(take_type(bytes)?)),
        ENUM => EnumType::read(take_text(bytes)?).map(SqlType::Enum),
        COMPOSITE => Some(SqlType::Composite(take_composite(bytes)?)),
        MADE_RANGE => Some(crate::packed::range::made::read(take_text(bytes)?)?.sql_type()),
        COLLATED => {
            let collation = crate::collation::Collation::read(take_text(bytes)?)?;
            Some(take_type(bytes)?.collated(Some(collation)))
        }
        _ => {
            let oid = take_varint(bytes)? as u32;
            SqlType::from_oid_typmod(oid, take_varint(bytes)? as i32 - 1)
        }
    };
    found.ok_or_else(|| Error::internal("a record has a field of an unknown type"))
}

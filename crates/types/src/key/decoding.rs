//! Values out of their keys.

use super::{
    ARRAY_END, ARRAY_NULL, ARRAY_VALUE, CLASS_INFINITY, CLASS_NAN, CLASS_NEG_INFINITY,
    CLASS_NEGATIVE, CLASS_POSITIVE, CLASS_ZERO, ESCAPE, EXPONENT_BIAS, JSON_ARRAY,
    JSON_EMPTY_TOP_ARRAY, JSON_FALSE, JSON_NULL, JSON_NUMBER, JSON_OBJECT, JSON_STRING, JSON_TRUE,
    MAX_DIMENSIONS, TEXT_END, malformed, truncated,
};
use crate::jsonb::MAX_DEPTH;
use crate::numeric::big_pow10;
use crate::{Array, Datum, Error, Interval, Jsonb, Numeric, Result, SqlType};
use bytes::Bytes;
use num_bigint::BigInt;
use num_traits::Signed;
use smallvec::SmallVec;
use std::sync::Arc;

/// Reads ascending bytes out of ascending or descending ones.
pub(super) struct Reader<'a, 'b> {
    pub(super) bytes: &'a mut &'b [u8],
    pub(super) mask: u8,
}

impl Reader<'_, '_> {
    fn byte(&mut self) -> Result<u8> {
        let (first, rest) = self.bytes.split_first().ok_or_else(truncated)?;
        *self.bytes = rest;
        Ok(first ^ self.mask)
    }

    fn fixed<const N: usize>(&mut self) -> Result<[u8; N]> {
        let (head, rest) = self.bytes.split_first_chunk::<N>().ok_or_else(truncated)?;
        let mut out = *head;
        *self.bytes = rest;
        if self.mask != 0 {
            for byte in &mut out {
                *byte ^= self.mask;
            }
        }
        Ok(out)
    }

    fn escaped(&mut self) -> Result<Vec<u8>> {
        let end = TEXT_END ^ self.mask;
        let stop = self
            .bytes
            .iter()
            .position(|b| *b == end)
            .ok_or_else(truncated)?;
        let raw = &self.bytes[..stop];
        let escape = ESCAPE ^ self.mask;
        let out = if raw.contains(&escape) {
            let mut out = Vec::with_capacity(raw.len());
            let mut i = 0;
            while i < raw.len() {
                let byte = raw[i] ^ self.mask;
                if byte == ESCAPE {
                    i += 1;
                    match raw.get(i).map(|b| b ^ self.mask) {
                        Some(escaped @ (1 | 2)) => out.push(escaped - 1),
                        _ => return Err(malformed()),
                    }
                } else {
                    out.push(byte);
                }
                i += 1;
            }
            out
        } else {
            raw.iter().map(|b| b ^ self.mask).collect()
        };
        *self.bytes = &self.bytes[stop + 1..];
        Ok(out)
    }

    fn text(&mut self) -> Result<Arc<str>> {
        // Borrow where nothing has to be undone: one copy instead of two.
        if self.mask == 0 {
            let stop = self
                .bytes
                .iter()
                .position(|b| *b <= ESCAPE)
                .ok_or_else(truncated)?;
            if self.bytes[stop] == TEXT_END {
                let text = std::str::from_utf8(&self.bytes[..stop]).map_err(|_| malformed())?;
                let text = Arc::from(text);
                *self.bytes = &self.bytes[stop + 1..];
                return Ok(text);
            }
        }
        let raw = self.escaped()?;
        Ok(String::from_utf8(raw).map_err(|_| malformed())?.into())
    }

    fn u32(&mut self) -> Result<u32> {
        Ok(u32::from_be_bytes(self.fixed()?))
    }

    fn i32(&mut self) -> Result<i32> {
        Ok((self.u32()? ^ 0x8000_0000) as i32)
    }

    fn i64(&mut self) -> Result<i64> {
        Ok((u64::from_be_bytes(self.fixed()?) ^ (1 << 63)) as i64)
    }
}

pub(super) fn decode_value(reader: &mut Reader<'_, '_>, sql_type: &SqlType) -> Result<Datum> {
    Ok(match sql_type {
        SqlType::Bool => Datum::Bool(match reader.byte()? {
            0 => false,
            1 => true,
            _ => return Err(malformed()),
        }),
        SqlType::Int2 => Datum::Int2((u16::from_be_bytes(reader.fixed()?) ^ 0x8000) as i16),
        SqlType::Int4 => Datum::Int4(reader.i32()?),
        SqlType::Int8 => Datum::Int8(reader.i64()?),
        SqlType::Float4 => {
            let bits = reader.u32()?;
            let raw = if bits >> 31 == 1 {
                bits ^ (1 << 31)
            } else {
                !bits
            };
            Datum::Float4(f32::from_bits(raw))
        }
        SqlType::Float8 => {
            let bits = u64::from_be_bytes(reader.fixed()?);
            let raw = if bits >> 63 == 1 {
                bits ^ (1 << 63)
            } else {
                !bits
            };
            Datum::Float8(f64::from_bits(raw))
        }
        SqlType::Numeric(_) => Datum::Numeric(decode_numeric(reader)?),
        SqlType::Text
        | SqlType::Varchar(_)
        | SqlType::Char(_)
        | SqlType::Name
        | SqlType::InternalChar
        | SqlType::Unknown => Datum::Text(reader.text()?),
        SqlType::Bytea => Datum::Bytea(Bytes::from(reader.escaped()?)),
        SqlType::Date => Datum::Date(reader.i32()?),
        SqlType::Time(_) => Datum::Time(reader.i64()?),
        SqlType::Timestamp(_) => Datum::Timestamp(reader.i64()?),
        SqlType::TimestampTz(_) => Datum::TimestampTz(reader.i64()?),
        SqlType::Interval(_) => Datum::Interval(decode_interval(reader)?),
        SqlType::Uuid => Datum::Uuid(reader.fixed()?),
        SqlType::Enum(own) => Datum::Enum(own.value_at(reader.i64()?)?),
        SqlType::Json => Datum::Json(reader.text()?),
        SqlType::Jsonb => Datum::Jsonb(decode_jsonb(reader, MAX_DEPTH + 1)?),
        SqlType::Oid
        | SqlType::Regclass
        | SqlType::Regtype
        | SqlType::Regproc
        | SqlType::Regprocedure
        | SqlType::Regoper
        | SqlType::Regoperator
        | SqlType::Regdictionary
        | SqlType::Regnamespace
        | SqlType::Regrole => Datum::Oid(reader.u32()?),
        SqlType::Int2Vector | SqlType::OidVector | SqlType::Array(_) => {
            let element = sql_type.element_type().ok_or_else(malformed)?;
            if element.is_array() {
                return Err(malformed());
            }
            Datum::Array(Arc::new(decode_array(reader, element)?))
        }
        SqlType::Packed(own) => own.value_of_key(&reader.escaped()?)?,
        SqlType::Composite(own) => {
            let mut values = Vec::with_capacity(own.fields().len());
            for field in own.field_types() {
                values.push(match reader.byte()? {
                    ARRAY_VALUE => decode_value(reader, field)?,
                    ARRAY_NULL => Datum::Null,
                    _ => return Err(malformed()),
                });
            }
            if reader.byte()? != ARRAY_END {
                return Err(malformed());
            }
            own.record(values)
        }
        SqlType::Void | SqlType::Record => {
            return Err(Error::internal(format!(
                "type {sql_type} cannot be part of a key"
            )));
        }
    })
}

fn decode_numeric(reader: &mut Reader<'_, '_>) -> Result<Numeric> {
    let negative = match reader.byte()? {
        CLASS_NEG_INFINITY => return Ok(Numeric::NEG_INFINITY),
        CLASS_ZERO => return Ok(Numeric::ZERO),
        CLASS_INFINITY => return Ok(Numeric::INFINITY),
        CLASS_NAN => return Ok(Numeric::NAN),
        CLASS_NEGATIVE => true,
        CLASS_POSITIVE => false,
        _ => return Err(malformed()),
    };
    let flip = if negative { 0xff } else { 0 };
    let [a, b, c] = reader.fixed::<3>()?;
    let biased = u32::from_be_bytes([0, a ^ flip, b ^ flip, c ^ flip]);
    let exponent = i64::from(biased) - EXPONENT_BIAS;
    let mut digits: SmallVec<[u8; 40]> = SmallVec::new();
    loop {
        match reader.byte()? ^ flip {
            0 => break,
            pair @ 1..=100 => digits.extend_from_slice(&[(pair - 1) / 10, (pair - 1) % 10]),
            _ => return Err(malformed()),
        }
    }
    if digits.last() == Some(&0) {
        digits.pop();
    }
    let scale = digits.len() as i64 - exponent;
    let limits = -crate::numeric::MAX_INTEGER_DIGITS..=i64::from(crate::numeric::MAX_SCALE);
    if !limits.contains(&scale) {
        return Err(malformed());
    }
    let mut small: Option<i128> = Some(0);
    for digit in &digits {
        small = small
            .and_then(|m| m.checked_mul(10))
            .and_then(|m| m.checked_add(i128::from(*digit)));
    }
    let mut mantissa = match small {
        Some(m) if scale >= 0 => {
            return Ok(Numeric::from_i128(
                if negative { -m } else { m },
                scale as u16,
            ));
        }
        Some(m) => BigInt::from(m),
        None => BigInt::from_radix_be(num_bigint::Sign::Plus, &digits, 10).ok_or_else(malformed)?,
    };
    if negative {
        mantissa = -mantissa.abs();
    }
    if scale < 0 {
        mantissa *= big_pow10((-scale) as u32);
    }
    Ok(Numeric::from_bigint(mantissa, scale.max(0) as u16))
}

fn decode_interval(reader: &mut Reader<'_, '_>) -> Result<Interval> {
    let raw = reader.fixed::<10>()?;
    let mut wide = [0u8; 16];
    wide[6..].copy_from_slice(&raw);
    let positive = raw[0] & 0x80 != 0;
    wide[6] &= 0x7f;
    if !positive {
        wide[..6].fill(0xff);
        wide[6] |= 0x80;
    }
    Interval::from_comparable_micros(i128::from_be_bytes(wide)).ok_or_else(malformed)
}

fn decode_array(reader: &mut Reader<'_, '_>, element_type: SqlType) -> Result<Array> {
    let mut elements = Vec::new();
    loop {
        match reader.byte()? {
            ARRAY_END => break,
            ARRAY_VALUE => elements.push(decode_value(reader, &element_type)?),
            ARRAY_NULL => elements.push(Datum::Null),
            _ => return Err(malformed()),
        }
    }
    let count = usize::from(reader.byte()?);
    if count > MAX_DIMENSIONS {
        return Err(malformed());
    }
    let mut dims = crate::array::ArrayDims::new();
    let mut product = i64::from(count > 0);
    for _ in 0..count {
        let len = reader.u32()? as i32;
        if len < 1 {
            return Err(malformed());
        }
        product = product.checked_mul(i64::from(len)).ok_or_else(malformed)?;
        dims.push(crate::array::ArrayDim {
            len,
            lower_bound: 0,
        });
    }
    for dim in &mut dims {
        dim.lower_bound = reader.i32()?;
    }
    if product != elements.len() as i64 {
        return Err(malformed());
    }
    Ok(Array {
        element_type,
        dims,
        elements,
    })
}

fn decode_jsonb(reader: &mut Reader<'_, '_>, depth: usize) -> Result<Jsonb> {
    let depth = depth.checked_sub(1).ok_or_else(malformed)?;
    Ok(match reader.byte()? {
        JSON_EMPTY_TOP_ARRAY => Jsonb::array(Vec::new()),
        JSON_NULL => Jsonb::Null,
        JSON_STRING => Jsonb::String(reader.text()?),
        JSON_NUMBER => Jsonb::Number(decode_numeric(reader)?),
        JSON_FALSE => Jsonb::Bool(false),
        JSON_TRUE => Jsonb::Bool(true),
        JSON_ARRAY => {
            let count = reader.u32()? as usize;
            let mut items = Vec::with_capacity(count.min(reader.bytes.len()));
            for _ in 0..count {
                items.push(decode_jsonb(reader, depth)?);
            }
            Jsonb::array(items)
        }
        JSON_OBJECT => {
            let count = reader.u32()? as usize;
            let mut pairs = Vec::with_capacity(count.min(reader.bytes.len()));
            for _ in 0..count {
                let key = reader.text()?;
                pairs.push((key, decode_jsonb(reader, depth)?));
            }
            Jsonb::object(pairs)
        }
        _ => return Err(malformed()),
    })
}

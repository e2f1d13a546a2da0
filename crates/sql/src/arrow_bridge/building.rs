//! Arrow's arrays out of SQL values.

use super::{
    DECIMAL256_PRECISION, NANOS_PER_MICRO, UTC, arrays, arrow_type, item_field, relabelled,
};
use datafusion::arrow::array::{
    ArrayRef, BinaryBuilder, BinaryViewBuilder, BooleanArray, Date32Array, Decimal128Array,
    Decimal256Array, FixedSizeBinaryBuilder, Float32Array, Float64Array, Int16Array, Int32Array,
    Int64Array, IntervalMonthDayNanoArray, LargeBinaryBuilder, LargeStringBuilder, ListArray,
    StringBuilder, Time64MicrosecondArray, TimestampMicrosecondArray, UInt32Array,
};
use datafusion::arrow::buffer::{NullBuffer, OffsetBuffer};
use datafusion::arrow::datatypes::{DataType, IntervalMonthDayNano, i256};
use num_bigint::BigInt;
use std::sync::Arc;
use types::{Datum, Error, Interval, Numeric, Result, SqlState, SqlType};

fn misfit(datum: &Datum, sql_type: &SqlType) -> Error {
    Error::internal(format!("value {datum:?} in a column of type {sql_type:?}"))
}

macro_rules! primitive_column {
    ($data:expr, $sql_type:expr, $array:ty, $($pattern:pat => $value:expr),+) => {{
        let values = $data
            .map(|datum| match datum {
                Datum::Null => Ok(None),
                $($pattern => Ok(Some($value)),)+
                other => Err(misfit(other, $sql_type)),
            })
            .collect::<Result<Vec<_>>>()?;
        Arc::new(<$array>::from(values)) as ArrayRef
    }};
}

/// A column of values, each NULL or of `sql_type`.
pub fn array_from_datums<'a>(
    data: impl Iterator<Item = &'a Datum>,
    sql_type: &SqlType,
) -> Result<ArrayRef> {
    Ok(match sql_type {
        SqlType::Bool => primitive_column!(data, sql_type, BooleanArray, Datum::Bool(v) => *v),
        SqlType::Int2 => primitive_column!(data, sql_type, Int16Array, Datum::Int2(v) => *v),
        SqlType::Int4 => primitive_column!(data, sql_type, Int32Array,
            Datum::Int4(v) => *v, Datum::Int2(v) => i32::from(*v)),
        SqlType::Int8 => primitive_column!(data, sql_type, Int64Array,
            Datum::Int8(v) => *v, Datum::Int4(v) => i64::from(*v), Datum::Int2(v) => i64::from(*v)),
        SqlType::Float4 => primitive_column!(data, sql_type, Float32Array, Datum::Float4(v) => *v),
        SqlType::Float8 => primitive_column!(data, sql_type, Float64Array,
            Datum::Float8(v) => *v, Datum::Float4(v) => f64::from(*v)),
        SqlType::Numeric(_) => numeric_column(data, sql_type)?,
        SqlType::Text
        | SqlType::Varchar(_)
        | SqlType::Char(_)
        | SqlType::Name
        | SqlType::InternalChar
        | SqlType::Void
        | SqlType::Unknown => {
            let mut builder = StringBuilder::new();
            for datum in data {
                match datum {
                    Datum::Null => builder.append_null(),
                    Datum::Text(v) => builder.append_value(v),
                    other => return Err(misfit(other, sql_type)),
                }
            }
            Arc::new(builder.finish())
        }
        SqlType::Bytea => {
            let mut builder = BinaryBuilder::new();
            for datum in data {
                match datum {
                    Datum::Null => builder.append_null(),
                    Datum::Bytea(v) => builder.append_value(v),
                    other => return Err(misfit(other, sql_type)),
                }
            }
            Arc::new(builder.finish())
        }
        SqlType::Date => primitive_column!(data, sql_type, Date32Array, Datum::Date(v) => *v),
        SqlType::Time(_) => {
            primitive_column!(data, sql_type, Time64MicrosecondArray, Datum::Time(v) => *v)
        }
        SqlType::Timestamp(_) => {
            primitive_column!(data, sql_type, TimestampMicrosecondArray, Datum::Timestamp(v) => *v)
        }
        SqlType::TimestampTz(_) => {
            let values = data
                .map(|datum| match datum {
                    Datum::Null => Ok(None),
                    Datum::TimestampTz(v) => Ok(Some(*v)),
                    other => Err(misfit(other, sql_type)),
                })
                .collect::<Result<Vec<_>>>()?;
            Arc::new(TimestampMicrosecondArray::from(values).with_timezone(UTC))
        }
        SqlType::Enum(own) => {
            let values = data
                .map(|datum| match datum {
                    Datum::Null => Ok(None),
                    Datum::Enum(v) => Ok(Some(v.position())),
                    other => Err(misfit(other, sql_type)),
                })
                .collect::<Result<Vec<_>>>()?;
            let zone = Arc::clone(own.written());
            Arc::new(TimestampMicrosecondArray::from(values).with_timezone(zone))
        }
        SqlType::Interval(_) => {
            let values = data
                .map(|datum| match datum {
                    Datum::Null => Ok(None),
                    Datum::Interval(v) => arrow_interval(v).map(Some),
                    other => Err(misfit(other, sql_type)),
                })
                .collect::<Result<Vec<_>>>()?;
            Arc::new(IntervalMonthDayNanoArray::from(values))
        }
        SqlType::Uuid => {
            let mut builder = FixedSizeBinaryBuilder::new(16);
            for datum in data {
                match datum {
                    Datum::Null => builder.append_null(),
                    Datum::Uuid(v) => builder
                        .append_value(v)
                        .map_err(|e| Error::internal(e.to_string()))?,
                    other => return Err(misfit(other, sql_type)),
                }
            }
            Arc::new(builder.finish())
        }
        SqlType::Json => {
            let mut builder = LargeStringBuilder::new();
            for datum in data {
                match datum {
                    Datum::Null => builder.append_null(),
                    Datum::Json(v) => builder.append_value(v),
                    other => return Err(misfit(other, sql_type)),
                }
            }
            Arc::new(builder.finish())
        }
        SqlType::Jsonb | SqlType::Record | SqlType::Composite(_) | SqlType::Packed(_) => {
            let mut builder = LargeBinaryBuilder::new();
            let mut bytes = Vec::new();
            for datum in data {
                match datum {
                    Datum::Null => builder.append_null(),
                    value => {
                        bytes.clear();
                        types::described::encode(value, &mut bytes)?;
                        builder.append_value(&bytes);
                    }
                }
            }
            Arc::new(builder.finish())
        }
        SqlType::Oid
        | SqlType::Regclass
        | SqlType::Regtype
        | SqlType::Regproc
        | SqlType::Regprocedure
        | SqlType::Regoper
        | SqlType::Regoperator
        | SqlType::Regdictionary
        | SqlType::Regnamespace
        | SqlType::Regrole => {
            primitive_column!(data, sql_type, UInt32Array, Datum::Oid(v) => *v)
        }
        SqlType::Int2Vector => list_column(&data.collect::<Vec<_>>(), &SqlType::Int2, sql_type)?,
        SqlType::OidVector => list_column(&data.collect::<Vec<_>>(), &SqlType::Oid, sql_type)?,
        SqlType::Array(element) => {
            let data: Vec<&Datum> = data.collect();
            arrays::shaped(list_column(&data, element, sql_type)?, Some(&data))?
        }
    })
}

fn numeric_column<'a>(
    data: impl Iterator<Item = &'a Datum>,
    sql_type: &SqlType,
) -> Result<ArrayRef> {
    let shaped = |e: datafusion::arrow::error::ArrowError| Error::internal(e.to_string());
    match arrow_type(sql_type) {
        DataType::Decimal128(precision, scale) => {
            let values = data
                .map(|datum| match datum {
                    Datum::Null => Ok(None),
                    Datum::Numeric(v) => decimal128_mantissa(v, precision, scale).map(Some),
                    other => Err(misfit(other, sql_type)),
                })
                .collect::<Result<Vec<_>>>()?;
            let array = Decimal128Array::from(values)
                .with_precision_and_scale(precision, scale)
                .map_err(shaped)?;
            Ok(Arc::new(array))
        }
        DataType::Decimal256(precision, scale) => {
            let values = data
                .map(|datum| match datum {
                    Datum::Null => Ok(None),
                    Datum::Numeric(v) => decimal256_mantissa(v, scale).map(Some),
                    other => Err(misfit(other, sql_type)),
                })
                .collect::<Result<Vec<_>>>()?;
            let array = Decimal256Array::from(values)
                .with_precision_and_scale(precision, scale)
                .map_err(shaped)?;
            Ok(Arc::new(array))
        }
        _ => {
            let mut builder = BinaryViewBuilder::new();
            let mut bytes = Vec::new();
            for datum in data {
                match datum {
                    Datum::Null => builder.append_null(),
                    Datum::Numeric(v) => {
                        bytes.clear();
                        v.encode(&mut bytes);
                        builder.append_value(&bytes);
                    }
                    other => return Err(misfit(other, sql_type)),
                }
            }
            Ok(Arc::new(builder.finish()))
        }
    }
}

fn list_column(data: &[&Datum], element: &SqlType, sql_type: &SqlType) -> Result<ArrayRef> {
    let mut items: Vec<&Datum> = Vec::new();
    let mut lengths = Vec::new();
    let mut valid = Vec::new();
    for datum in data {
        match datum {
            Datum::Null => {
                lengths.push(0);
                valid.push(false);
            }
            Datum::Array(value) => {
                lengths.push(value.elements.len());
                valid.push(true);
                items.extend(value.elements.iter());
            }
            other => return Err(misfit(other, sql_type)),
        }
    }
    let values = array_from_datums(items.into_iter(), element)?;
    let item_field = Arc::new(item_field(element));
    let values = relabelled(&values, item_field.data_type())?.unwrap_or(values);
    let list = ListArray::try_new(
        item_field,
        OffsetBuffer::from_lengths(lengths),
        values,
        Some(NullBuffer::from(valid)),
    )
    .map_err(|e| Error::internal(e.to_string()))?;
    Ok(Arc::new(list))
}

/// A numeric as the mantissa of a decimal with this scale, rounded to it.
pub fn decimal256_mantissa(value: &Numeric, scale: i8) -> Result<i256> {
    let not_here = || {
        Error::new(
            SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
            "value overflows numeric format",
        )
    };
    if !value.is_finite() {
        return Err(Error::unsupported(
            "NaN or infinite numeric in this kind of query",
        ));
    }
    let rounded;
    let value = if i32::from(value.scale()) > i32::from(scale) {
        rounded = value.round(i32::from(scale));
        &rounded
    } else {
        value
    };
    let (mantissa, own_scale) = value.to_bigint_parts().ok_or_else(not_here)?;
    let missing = (scale as u16).saturating_sub(own_scale);
    let scaled = mantissa * BigInt::from(10).pow(u32::from(missing));
    if scaled.magnitude().to_string().len() > usize::from(DECIMAL256_PRECISION) {
        return Err(not_here());
    }
    let mut bytes = scaled.to_signed_bytes_le();
    let fill = if scaled.sign() == num_bigint::Sign::Minus {
        0xff
    } else {
        0
    };
    bytes.resize(32, fill);
    let bytes: [u8; 32] = bytes.try_into().map_err(|_| not_here())?;
    Ok(i256::from_le_bytes(bytes))
}

/// A numeric as the mantissa of a Decimal128 with this scale, rounded to it.
pub fn decimal128_mantissa(value: &Numeric, precision: u8, scale: i8) -> Result<i128> {
    if !value.is_finite() {
        return Err(Error::unsupported(
            "NaN or infinite numeric in this kind of query",
        ));
    }
    let mantissa = match value.to_i128_at_scale(scale as u16) {
        Some(mantissa) => Some(mantissa),
        None => value.round(i32::from(scale)).to_i128_at_scale(scale as u16),
    };
    mantissa
        .filter(|m| m.unsigned_abs() < 10u128.pow(u32::from(precision)))
        .ok_or_else(|| {
            Error::new(
                SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
                "numeric field overflow",
            )
        })
}

/// An interval in Arrow's form. The infinities are its extremes too, which are no whole microseconds.
pub fn arrow_interval(value: &Interval) -> Result<IntervalMonthDayNano> {
    if !value.is_finite() {
        return Ok(IntervalMonthDayNano::new(
            value.months,
            value.days,
            value.micros,
        ));
    }
    let nanos = value
        .micros
        .checked_mul(NANOS_PER_MICRO)
        .ok_or_else(|| Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "interval out of range"))?;
    Ok(IntervalMonthDayNano::new(value.months, value.days, nanos))
}

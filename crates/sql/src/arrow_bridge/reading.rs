//! SQL values out of Arrow's arrays.

use super::{NANOS_PER_MICRO, arrays};
use datafusion::arrow::array::{
    Array, BinaryArray, BinaryViewArray, BooleanArray, Date32Array, Decimal128Array,
    Decimal256Array, FixedSizeBinaryArray, Float32Array, Float64Array, Int16Array, Int32Array,
    Int64Array, IntervalMonthDayNanoArray, LargeBinaryArray, LargeStringArray, ListArray,
    StringArray, StringViewArray, Time64MicrosecondArray, TimestampMicrosecondArray, UInt32Array,
    UInt64Array,
};
use datafusion::arrow::datatypes::DataType;
use num_bigint::BigInt;
use std::sync::Arc;
use types::{Datum, Error, Interval, Numeric, Result, SqlState, SqlType};

/// The value at `row`, as a value of `sql_type`.
pub fn datum_at(array: &dyn Array, row: usize, sql_type: &SqlType) -> Result<Datum> {
    if array.is_null(row) || array.data_type() == &DataType::Null {
        return Ok(Datum::Null);
    }
    Ok(match sql_type {
        SqlType::Bool => Datum::Bool(cast_ref::<BooleanArray>(array, sql_type)?.value(row)),
        SqlType::Int2 => Datum::Int2(integer_at(array, row, sql_type)? as i16),
        SqlType::Int4 => Datum::Int4(integer_at(array, row, sql_type)? as i32),
        SqlType::Int8 => Datum::Int8(integer_at(array, row, sql_type)?),
        SqlType::Float4 => Datum::Float4(cast_ref::<Float32Array>(array, sql_type)?.value(row)),
        SqlType::Float8 => Datum::Float8(cast_ref::<Float64Array>(array, sql_type)?.value(row)),
        SqlType::Numeric(_) => Datum::Numeric(numeric_at(array, row, sql_type)?),
        SqlType::Text
        | SqlType::Varchar(_)
        | SqlType::Char(_)
        | SqlType::Name
        | SqlType::InternalChar
        | SqlType::Void
        | SqlType::Unknown => Datum::Text(text_at(array, row, sql_type)?.into()),
        SqlType::Bytea => Datum::Bytea(bytes::Bytes::copy_from_slice(bytes_at(
            array, row, sql_type,
        )?)),
        SqlType::Date => Datum::Date(cast_ref::<Date32Array>(array, sql_type)?.value(row)),
        SqlType::Time(_) => {
            Datum::Time(cast_ref::<Time64MicrosecondArray>(array, sql_type)?.value(row))
        }
        SqlType::Timestamp(_) => {
            Datum::Timestamp(cast_ref::<TimestampMicrosecondArray>(array, sql_type)?.value(row))
        }
        SqlType::TimestampTz(_) => {
            Datum::TimestampTz(cast_ref::<TimestampMicrosecondArray>(array, sql_type)?.value(row))
        }
        SqlType::Interval(_) => {
            let v = cast_ref::<IntervalMonthDayNanoArray>(array, sql_type)?.value(row);
            let extreme = Interval::new(v.months, v.days, v.nanoseconds);
            Datum::Interval(match extreme.is_finite() {
                true => Interval::new(v.months, v.days, v.nanoseconds / NANOS_PER_MICRO),
                false => extreme,
            })
        }
        SqlType::Uuid => {
            let raw = cast_ref::<FixedSizeBinaryArray>(array, sql_type)?.value(row);
            Datum::Uuid(raw.try_into().map_err(|_| unexpected(array, sql_type))?)
        }
        SqlType::Enum(own) => {
            let position = cast_ref::<TimestampMicrosecondArray>(array, sql_type)?.value(row);
            Datum::Enum(own.value_at(position)?)
        }
        SqlType::Json => Datum::Json(text_at(array, row, sql_type)?.into()),
        SqlType::Jsonb | SqlType::Record | SqlType::Composite(_) | SqlType::Packed(_) => {
            types::described::decode(bytes_at(array, row, sql_type)?)?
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
        | SqlType::Regrole => Datum::Oid(cast_ref::<UInt32Array>(array, sql_type)?.value(row)),
        SqlType::Int2Vector => list_at(array, row, &SqlType::Int2, sql_type, 0)?,
        SqlType::OidVector => list_at(array, row, &SqlType::Oid, sql_type, 0)?,
        SqlType::Array(element) => list_at(array, row, element, sql_type, 1)?,
    })
}

fn integer_at(array: &dyn Array, row: usize, sql_type: &SqlType) -> Result<i64> {
    Ok(match array.data_type() {
        DataType::Int64 => cast_ref::<Int64Array>(array, sql_type)?.value(row),
        DataType::Int32 => cast_ref::<Int32Array>(array, sql_type)?.value(row).into(),
        DataType::Int16 => cast_ref::<Int16Array>(array, sql_type)?.value(row).into(),
        // Some of DataFusion's functions count in unsigned numbers.
        DataType::UInt64 => i64::try_from(cast_ref::<UInt64Array>(array, sql_type)?.value(row))
            .map_err(|_| out_of_range("bigint"))?,
        DataType::UInt32 => cast_ref::<UInt32Array>(array, sql_type)?.value(row).into(),
        _ => return Err(unexpected(array, sql_type)),
    })
}

fn out_of_range(name: &str) -> Error {
    Error::new(
        SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
        format!("{name} out of range"),
    )
}

fn text_at<'a>(array: &'a dyn Array, row: usize, sql_type: &SqlType) -> Result<&'a str> {
    Ok(match array.data_type() {
        DataType::Utf8 => cast_ref::<StringArray>(array, sql_type)?.value(row),
        DataType::Utf8View => cast_ref::<StringViewArray>(array, sql_type)?.value(row),
        DataType::LargeUtf8 => cast_ref::<LargeStringArray>(array, sql_type)?.value(row),
        _ => return Err(unexpected(array, sql_type)),
    })
}

fn bytes_at<'a>(array: &'a dyn Array, row: usize, sql_type: &SqlType) -> Result<&'a [u8]> {
    Ok(match array.data_type() {
        DataType::Binary => cast_ref::<BinaryArray>(array, sql_type)?.value(row),
        DataType::BinaryView => cast_ref::<BinaryViewArray>(array, sql_type)?.value(row),
        DataType::LargeBinary => cast_ref::<LargeBinaryArray>(array, sql_type)?.value(row),
        _ => return Err(unexpected(array, sql_type)),
    })
}

/// The scale comes from the Arrow type: a plan may have given the numeric a finer one than declared.
fn numeric_at(array: &dyn Array, row: usize, sql_type: &SqlType) -> Result<Numeric> {
    match array.data_type() {
        DataType::Decimal128(_, scale) => {
            let v = cast_ref::<Decimal128Array>(array, sql_type)?.value(row);
            Ok(Numeric::from_i128(v, *scale as u16))
        }
        DataType::Decimal256(_, scale) => {
            let v = cast_ref::<Decimal256Array>(array, sql_type)?.value(row);
            Ok(match v.to_i128() {
                Some(small) => Numeric::from_i128(small, *scale as u16),
                None => Numeric::from_bigint(
                    BigInt::from_signed_bytes_le(&v.to_le_bytes()),
                    *scale as u16,
                ),
            })
        }
        DataType::BinaryView => {
            Numeric::decode(cast_ref::<BinaryViewArray>(array, sql_type)?.value(row))
        }
        DataType::Int64 | DataType::Int32 | DataType::Int16 => {
            Ok(Numeric::from(integer_at(array, row, sql_type)?))
        }
        _ => Err(unexpected(array, sql_type)),
    }
}

fn list_at(
    array: &dyn Array,
    row: usize,
    element: &SqlType,
    sql_type: &SqlType,
    lower_bound: i32,
) -> Result<Datum> {
    let (list, shape) = arrays::parts_at(array, row);
    let items = cast_ref::<ListArray>(list, sql_type)?.value(row);
    let elements = (0..items.len())
        .map(|i| datum_at(&items, i, element))
        .collect::<Result<Vec<_>>>()?;
    // `jsonb` may be a guess from the Arrow type, which it shares.
    let element = match (element, elements.iter().find(|value| !value.is_null())) {
        (SqlType::Jsonb, Some(first)) => crate::functions::operators::type_of_datum(first),
        _ => element.clone(),
    };
    let mut value = types::Array::from_elements(element, elements);
    for dim in &mut value.dims {
        dim.lower_bound = lower_bound;
    }
    if let Some(dims) = shape {
        value.dims = dims;
    }
    Ok(Datum::Array(Arc::new(value)))
}

fn unexpected(array: &dyn Array, sql_type: &SqlType) -> Error {
    Error::internal(format!(
        "a column of Arrow type {} came back for {sql_type:?}",
        array.data_type()
    ))
}

fn cast_ref<'a, T: 'static>(array: &'a dyn Array, sql_type: &SqlType) -> Result<&'a T> {
    array
        .as_any()
        .downcast_ref::<T>()
        .ok_or_else(|| unexpected(array, sql_type))
}

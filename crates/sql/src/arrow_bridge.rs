//! Between SQL values and Arrow.
//!
//! | SQL | Arrow |
//! | --- | --- |
//! | bool, int2/4/8, float4/8 | Boolean, Int16/32/64, Float32/64 |
//! | numeric(p ≤ 38, s) | Decimal128(p, s) |
//! | numeric(p ≤ 76, s) | Decimal256(p, s) |
//! | numeric, numeric(p > 76, s) | BinaryView, the stored form with scale, NaN and infinities |
//! | text, varchar, char, name, "char" | Utf8 |
//! | bytea | Binary |
//! | date, time, timestamp, timestamptz | Date32, Time64(µs), Timestamp(µs), Timestamp(µs, UTC) |
//! | interval | Interval(MonthDayNano) |
//! | uuid | FixedSizeBinary(16) |
//! | an enum | Timestamp(µs, the type as text): the labels' positions |
//! | json | LargeUtf8 |
//! | jsonb | LargeBinary, the stored canonical form |
//! | records, packed types | LargeBinary too, see [`types::described`] |
//! | oid, reg* | UInt32 |
//! | T[] | Struct of the elements as List(T), and their shape: see [`arrays`] |
//! | int2vector, oidvector | List |
//! | unknown | Utf8; bare NULL is Null |
//!
//! The Arrow type alone tells the SQL type up to its modifier; field metadata [`TYPE_KEY`] keeps the
//! modifier and the distinctions that Arrow lacks (varchar(n), name, regclass …) for columns that
//! come straight from a table.

pub mod arrays;
mod building;
mod reading;
mod rows;
#[cfg(test)]
mod tests;

pub use building::{array_from_datums, arrow_interval, decimal128_mantissa, decimal256_mantissa};
pub use reading::datum_at;
pub use rows::BatchRows;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, ListArray};
use datafusion::arrow::datatypes::{
    DataType, Field, IntervalUnit, TimeUnit, TimestampMicrosecondType,
};
use datafusion::scalar::ScalarValue;
use std::sync::Arc;
use types::{Datum, EnumType, Error, Result, SqlType};

/// Field metadata key whose value is the [`types::SqlType`] as JSON.
pub const TYPE_KEY: &str = "phantom.type";

/// Digits of an Arrow Decimal128.
pub const DECIMAL128_PRECISION: u8 = 38;
/// Digits of an Arrow Decimal256, the widest numeric with a scale of its type.
pub const DECIMAL256_PRECISION: u8 = 76;
const NANOS_PER_MICRO: i64 = 1000;
/// Name of a list's element field, as Arrow's own builders call it.
const ITEM: &str = "item";
const UTC: &str = "UTC";

/// The Arrow type of a numeric with this precision and scale.
fn decimal_type(precision: u16, scale: i16) -> DataType {
    // Arrow wants 0 <= scale <= precision; PostgreSQL allows scales outside.
    let (precision, scale) = match scale {
        s if s < 0 => (i32::from(precision) - i32::from(s), 0),
        s => (i32::from(precision).max(i32::from(s)), i32::from(s)),
    };
    if precision <= i32::from(DECIMAL128_PRECISION) {
        DataType::Decimal128(precision as u8, scale as i8)
    } else if precision <= i32::from(DECIMAL256_PRECISION) {
        DataType::Decimal256(precision as u8, scale as i8)
    } else {
        DataType::BinaryView
    }
}

/// Elements without a shape.
pub fn list_of(element: &SqlType) -> DataType {
    DataType::List(Arc::new(item_field(element)))
}

/// What the elements of a list are. DataFusion shows lists and would read an enum's time zone, so the field's name has the type
/// there. See [`crate::query::array_forms`].
fn item_field(element: &SqlType) -> Field {
    match element {
        SqlType::Enum(own) => {
            let positions = DataType::Timestamp(TimeUnit::Microsecond, None);
            Field::new(own.written().to_string(), positions, true)
        }
        _ => Field::new(ITEM, arrow_type(element), true),
    }
}

/// A list whose elements have the Arrow type that they have outside of lists.
pub fn list_of_whole(element: &SqlType) -> DataType {
    DataType::List(Arc::new(Field::new(ITEM, arrow_type(element), true)))
}

/// The same enums, lists or arrays under another Arrow type of theirs; `None` for other values.
pub fn relabelled(array: &ArrayRef, to: &DataType) -> Result<Option<ArrayRef>> {
    let is_enum = |zone: &Option<Arc<str>>| zone.as_deref().and_then(EnumType::read).is_some();
    match (array.data_type(), to) {
        (
            DataType::Timestamp(TimeUnit::Microsecond, from),
            DataType::Timestamp(TimeUnit::Microsecond, zone),
        ) if is_enum(from) || is_enum(zone) => {
            let same = array.as_primitive::<TimestampMicrosecondType>().clone();
            Ok(Some(Arc::new(same.with_timezone_opt(zone.clone()))))
        }
        (DataType::Struct(_), DataType::List(_)) => match arrays::elements(array)? {
            Some(list) if list.data_type() != to => relabelled(&list, to),
            list => Ok(list),
        },
        (DataType::List(_), DataType::Struct(_)) => {
            let Some(wanted) = arrays::list_type(to) else {
                return Ok(None);
            };
            let list = match array.data_type() == wanted {
                true => Some(Arc::clone(array)),
                false => relabelled(array, wanted)?,
            };
            list.map(|list| arrays::shaped(list, None)).transpose()
        }
        (DataType::List(_), DataType::List(item)) => {
            let list = array.as_list::<i32>();
            let values = match list.values().data_type() == item.data_type() {
                true => Some(Arc::clone(list.values())),
                false => relabelled(list.values(), item.data_type())?,
            };
            let Some(values) = values else {
                return Ok(None);
            };
            let (offsets, nulls) = (list.offsets().clone(), list.nulls().cloned());
            let list = ListArray::try_new(Arc::clone(item), offsets, values, nulls)
                .map_err(|e| Error::internal(e.to_string()))?;
            Ok(Some(Arc::new(list)))
        }
        _ => Ok(None),
    }
}

/// The Arrow type that carries values of `sql_type`.
pub fn arrow_type(sql_type: &SqlType) -> DataType {
    match sql_type {
        SqlType::Bool => DataType::Boolean,
        SqlType::Int2 => DataType::Int16,
        SqlType::Int4 => DataType::Int32,
        SqlType::Int8 => DataType::Int64,
        SqlType::Float4 => DataType::Float32,
        SqlType::Float8 => DataType::Float64,
        SqlType::Numeric(None) => DataType::BinaryView,
        SqlType::Numeric(Some((precision, scale))) => decimal_type(*precision, *scale),
        SqlType::Text
        | SqlType::Varchar(_)
        | SqlType::Char(_)
        | SqlType::Name
        | SqlType::InternalChar
        | SqlType::Void
        | SqlType::Unknown => DataType::Utf8,
        SqlType::Bytea => DataType::Binary,
        SqlType::Date => DataType::Date32,
        SqlType::Time(_) => DataType::Time64(TimeUnit::Microsecond),
        SqlType::Timestamp(_) => DataType::Timestamp(TimeUnit::Microsecond, None),
        SqlType::TimestampTz(_) => DataType::Timestamp(TimeUnit::Microsecond, Some(UTC.into())),
        SqlType::Interval(_) => DataType::Interval(IntervalUnit::MonthDayNano),
        SqlType::Uuid => DataType::FixedSizeBinary(16),
        // Compared, sorted, grouped and joined by position. Nothing but the text form of lists looks into the time zone.
        SqlType::Enum(own) => {
            DataType::Timestamp(TimeUnit::Microsecond, Some(Arc::clone(own.written())))
        }
        SqlType::Json => DataType::LargeUtf8,
        SqlType::Jsonb | SqlType::Record | SqlType::Composite(_) | SqlType::Packed(_) => {
            DataType::LargeBinary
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
        | SqlType::Regrole => DataType::UInt32,
        SqlType::Int2Vector => list_of(&SqlType::Int2),
        SqlType::OidVector => list_of(&SqlType::Oid),
        SqlType::Array(element) => arrays::with_shape(list_of(element)),
    }
}

/// A field of the type's Arrow form that remembers the SQL type.
pub fn field(name: &str, sql_type: &SqlType, nullable: bool) -> Field {
    let plain = Field::new(name, arrow_type(sql_type), nullable);
    if matches!(sql_type.without_array(), SqlType::Enum(_)) {
        // Its Arrow type says it all, and is long.
        return plain;
    }
    match serde_json::to_string(sql_type) {
        Ok(json) => plain.with_metadata([(TYPE_KEY.to_string(), json)].into()),
        Err(_) => plain,
    }
}

/// The SQL type of a field: as its metadata tells, else the nearest one to its Arrow type.
pub fn sql_type_of(field: &Field) -> SqlType {
    field
        .metadata()
        .get(TYPE_KEY)
        .and_then(|json| serde_json::from_str::<SqlType>(json).ok())
        // A plan step may have changed the type and kept the metadata.
        .filter(|told| arrow_type(told) == *field.data_type())
        .unwrap_or_else(|| sql_type_of_arrow(field.data_type()))
}

/// The SQL type nearest to an Arrow type.
pub fn sql_type_of_arrow(data_type: &DataType) -> SqlType {
    match data_type {
        DataType::Boolean => SqlType::Bool,
        DataType::Int8 | DataType::Int16 | DataType::UInt8 => SqlType::Int2,
        DataType::Int32 | DataType::UInt16 => SqlType::Int4,
        DataType::Int64 | DataType::UInt64 => SqlType::Int8,
        DataType::UInt32 => SqlType::Oid,
        DataType::Float16 | DataType::Float32 => SqlType::Float4,
        DataType::Float64 => SqlType::Float8,
        DataType::Decimal32(p, s)
        | DataType::Decimal64(p, s)
        | DataType::Decimal128(p, s)
        | DataType::Decimal256(p, s) => SqlType::Numeric(Some((u16::from(*p), i16::from(*s)))),
        DataType::BinaryView => SqlType::Numeric(None),
        DataType::Binary => SqlType::Bytea,
        DataType::Date32 | DataType::Date64 => SqlType::Date,
        DataType::Time32(_) | DataType::Time64(_) => SqlType::Time(None),
        DataType::Timestamp(_, None) => SqlType::Timestamp(None),
        DataType::Timestamp(_, Some(zone)) => match EnumType::read(zone) {
            Some(own) => SqlType::Enum(own),
            None => SqlType::TimestampTz(None),
        },
        DataType::Interval(_) | DataType::Duration(_) => SqlType::Interval(None),
        DataType::FixedSizeBinary(16) => SqlType::Uuid,
        DataType::LargeUtf8 => SqlType::Json,
        DataType::LargeBinary => SqlType::Jsonb,
        DataType::Struct(_) => {
            arrays::list_type(data_type).map_or(SqlType::Text, sql_type_of_arrow)
        }
        DataType::List(item) | DataType::LargeList(item) => {
            SqlType::Array(Box::new(match EnumType::read(item.name()) {
                Some(own) => SqlType::Enum(own),
                None => sql_type_of(item),
            }))
        }
        _ => SqlType::Text,
    }
}

/// A typed NULL.
pub fn null_scalar(sql_type: &SqlType) -> ScalarValue {
    ScalarValue::try_from(&arrow_type(sql_type)).unwrap_or(ScalarValue::Null)
}

/// One value as DataFusion's scalar, of the exact Arrow type of `sql_type`.
pub fn scalar_value(datum: &Datum, sql_type: &SqlType) -> Result<ScalarValue> {
    Ok(match (datum, sql_type) {
        (Datum::Null, _) => null_scalar(sql_type),
        (Datum::Bool(v), SqlType::Bool) => ScalarValue::Boolean(Some(*v)),
        (Datum::Int2(v), SqlType::Int2) => ScalarValue::Int16(Some(*v)),
        (Datum::Int4(v), SqlType::Int4) => ScalarValue::Int32(Some(*v)),
        (Datum::Int8(v), SqlType::Int8) => ScalarValue::Int64(Some(*v)),
        (Datum::Float4(v), SqlType::Float4) => ScalarValue::Float32(Some(*v)),
        (Datum::Float8(v), SqlType::Float8) => ScalarValue::Float64(Some(*v)),
        (Datum::Text(v), _) if arrow_type(sql_type) == DataType::Utf8 => {
            ScalarValue::Utf8(Some(v.to_string()))
        }
        (Datum::Date(v), SqlType::Date) => ScalarValue::Date32(Some(*v)),
        _ => {
            let array = array_from_datums(std::iter::once(datum), sql_type)?;
            ScalarValue::try_from_array(&array, 0)
                .map_err(|e| Error::internal(format!("scalar of {datum:?}: {e}")))?
        }
    })
}

/// The value of a scalar that carries `sql_type`.
pub fn datum_from_scalar(scalar: &ScalarValue, sql_type: &SqlType) -> Result<Datum> {
    if scalar.is_null() {
        return Ok(Datum::Null);
    }
    let array = scalar
        .to_array()
        .map_err(|e| Error::internal(format!("array of {scalar:?}: {e}")))?;
    datum_at(&array, 0, sql_type)
}

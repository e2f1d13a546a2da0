//! `sort_key(value)`: what stands for a value where DataFusion compares, groups, hashes or sorts.
//!
//! Two values that are equal in SQL have one key, and keys sort as the values do. Floats keep their
//! Arrow type, with one zero and one NaN, and so does `char`, without blanks at its end; every other type takes the bytes of [`types::key`].

use super::errors::external;
use crate::arrow_bridge::{datum_at, sql_type_of, sql_type_of_arrow};
use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BinaryBuilder, Float32Array, Float64Array, Int32Array, Int64Array,
    StringArray,
};
use datafusion::arrow::datatypes::{
    DataType, Field, Float32Type, Float64Type, Int32Type, Int64Type,
};
use datafusion::common::Result as DfResult;
use datafusion::logical_expr::interval_arithmetic::Interval;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use datafusion::scalar::ScalarValue;
use types::{Datum, SqlType};

/// Bytes of a key guessed per row, to size buffers.
const KEY_GUESS: usize = 12;

/// Whether values of this Arrow form may be equal in SQL without being equal in Arrow.
pub(crate) fn is_keyed(data_type: &DataType) -> bool {
    matches!(
        data_type,
        // numeric with scales of its values; jsonb
        DataType::BinaryView
            | DataType::LargeBinary
            | DataType::Float32
            | DataType::Float64
            | DataType::Interval(_)
            | DataType::List(_)
            | DataType::Struct(_)
    )
}

/// The same for a column. Only its field tells `char` without a length from text.
pub(crate) fn is_keyed_field(field: &Field) -> bool {
    match field.data_type() {
        DataType::Utf8 => sql_type_of(field) == SqlType::BPCHAR,
        other => is_keyed(other),
    }
}

/// `sort_key(expr)`, or the literal's key if that is a literal too.
pub(crate) fn sort_key(expr: Expr) -> Expr {
    match &expr {
        Expr::Literal(ScalarValue::Float64(Some(v)), metadata) => Expr::Literal(
            ScalarValue::Float64(Some(one_zero_f64(*v))),
            metadata.clone(),
        ),
        Expr::Literal(ScalarValue::Float32(Some(v)), metadata) => Expr::Literal(
            ScalarValue::Float32(Some(one_zero_f32(*v))),
            metadata.clone(),
        ),
        _ => ScalarUDF::new_from_impl(SortKeyUdf::default()).call(vec![expr]),
    }
}

/// The function of this module that has this name.
pub(crate) fn by_name(name: &str) -> Option<ScalarUDF> {
    let signature = Signature::any(1, Volatility::Immutable);
    match name {
        "sort_key" => Some(ScalarUDF::new_from_impl(SortKeyUdf { signature })),
        "float_order" => Some(ScalarUDF::new_from_impl(FloatOrder { signature })),
        _ => None,
    }
}

/// The argument of a call of `sort_key`.
pub(crate) fn keyed_argument(expr: &Expr) -> Option<&Expr> {
    match expr {
        Expr::ScalarFunction(call) if call.func.inner().downcast_ref::<SortKeyUdf>().is_some() => {
            call.args.first()
        }
        _ => None,
    }
}

/// A value equal to the one that a constant key was made from.
pub(crate) fn value_of_key(key: &ScalarValue, sql_type: &SqlType) -> Option<Datum> {
    match key {
        ScalarValue::Binary(Some(bytes)) => {
            types::key::decode(&mut bytes.as_slice(), sql_type, false).ok()
        }
        _ => None,
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct SortKeyUdf {
    signature: Signature,
}

impl Default for SortKeyUdf {
    fn default() -> Self {
        SortKeyUdf {
            signature: Signature::any(1, Volatility::Immutable),
        }
    }
}

impl ScalarUDFImpl for SortKeyUdf {
    fn name(&self) -> &str {
        "sort_key"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, arguments: &[DataType]) -> DfResult<DataType> {
        Ok(match arguments {
            [same @ (DataType::Float32 | DataType::Float64 | DataType::Utf8)] => same.clone(),
            _ => DataType::Binary,
        })
    }

    /// Any value, of the right type.
    fn evaluate_bounds(&self, arguments: &[&Interval]) -> DfResult<Interval> {
        let types: Vec<DataType> = arguments.iter().map(|a| a.data_type()).collect();
        Interval::make_unbounded(&self.return_type(&types)?)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        match args.args.first() {
            Some(ColumnarValue::Array(array)) => Ok(ColumnarValue::Array(keys_of(array)?)),
            Some(ColumnarValue::Scalar(scalar)) => {
                let keys = keys_of(&scalar.to_array()?)?;
                Ok(ColumnarValue::Scalar(ScalarValue::try_from_array(
                    &keys, 0,
                )?))
            }
            None => Err(super::functions::broken("sort_key of nothing")),
        }
    }
}

pub(super) fn keys_of(array: &ArrayRef) -> DfResult<ArrayRef> {
    Ok(match array.data_type() {
        DataType::Float64 => {
            let keys: Float64Array = array.as_primitive::<Float64Type>().unary(one_zero_f64);
            std::sync::Arc::new(keys)
        }
        DataType::Float32 => {
            let keys: Float32Array = array.as_primitive::<Float32Type>().unary(one_zero_f32);
            std::sync::Arc::new(keys)
        }
        DataType::Utf8 => {
            let texts = array.as_string::<i32>().iter();
            let keys: StringArray = texts
                .map(|text| Some(text?.trim_end_matches(' ')))
                .collect();
            std::sync::Arc::new(keys)
        }
        data_type => {
            let sql_type = sql_type_of_arrow(data_type);
            let rows = array.len();
            let mut keys = BinaryBuilder::with_capacity(rows, rows * KEY_GUESS);
            let (mut bytes, mut scratch) = (Vec::new(), Vec::new());
            let described = array.as_binary_opt::<i64>();
            for row in 0..rows {
                bytes.clear();
                if let Some(values) = described.filter(|it| it.is_valid(row))
                    && let Some((collation, text)) =
                        types::described::collated_text(values.value(row))
                {
                    types::key::encode_collated(&mut bytes, collation, text, &mut scratch);
                    keys.append_value(&bytes);
                    continue;
                }
                match datum_at(array, row, &sql_type).map_err(external)? {
                    Datum::Null => keys.append_null(),
                    value => {
                        types::key::encode(&mut bytes, &value, false, false);
                        keys.append_value(&bytes);
                    }
                }
            }
            std::sync::Arc::new(keys.finish())
        }
    })
}

fn one_zero_f64(value: f64) -> f64 {
    if value.is_nan() {
        f64::NAN
    } else {
        value + 0.0
    }
}

fn one_zero_f32(value: f32) -> f32 {
    if value.is_nan() {
        f32::NAN
    } else {
        value + 0.0
    }
}

/// A float as an integer of its size that sorts as SQL sorts floats, or such an integer as its float again. DataFusion
/// leaves NaN out of the least and greatest of groups, and does not know of infinities there.
pub(crate) fn float_order(expr: Expr) -> Expr {
    let function = FloatOrder {
        signature: Signature::any(1, Volatility::Immutable),
    };
    ScalarUDF::new_from_impl(function).call(vec![expr])
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct FloatOrder {
    signature: Signature,
}

impl ScalarUDFImpl for FloatOrder {
    fn name(&self) -> &str {
        "float_order"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, arguments: &[DataType]) -> DfResult<DataType> {
        Ok(match arguments {
            [DataType::Float64] => DataType::Int64,
            [DataType::Float32] => DataType::Int32,
            [DataType::Int64] => DataType::Float64,
            [DataType::Int32] => DataType::Float32,
            _ => return Err(super::functions::broken("the order of what is no float")),
        })
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        match args.args.first() {
            Some(ColumnarValue::Array(array)) => Ok(ColumnarValue::Array(float_orders(array)?)),
            Some(ColumnarValue::Scalar(scalar)) => {
                let orders = float_orders(&scalar.to_array()?)?;
                Ok(ColumnarValue::Scalar(ScalarValue::try_from_array(
                    &orders, 0,
                )?))
            }
            None => Err(super::functions::broken("the order of nothing")),
        }
    }
}

fn float_orders(array: &ArrayRef) -> DfResult<ArrayRef> {
    // Bits of negative floats count backwards.
    let turned_64 = |bits: i64| if bits < 0 { bits ^ i64::MAX } else { bits };
    let turned_32 = |bits: i32| if bits < 0 { bits ^ i32::MAX } else { bits };
    Ok(match array.data_type() {
        DataType::Float64 => {
            let orders: Int64Array = array.as_primitive::<Float64Type>().unary(|v| {
                turned_64(if v.is_nan() {
                    f64::NAN.abs().to_bits() as i64
                } else {
                    v.to_bits() as i64
                })
            });
            std::sync::Arc::new(orders)
        }
        DataType::Float32 => {
            let orders: Int32Array = array.as_primitive::<Float32Type>().unary(|v| {
                turned_32(if v.is_nan() {
                    f32::NAN.abs().to_bits() as i32
                } else {
                    v.to_bits() as i32
                })
            });
            std::sync::Arc::new(orders)
        }
        DataType::Int64 => {
            let floats: Float64Array = array
                .as_primitive::<Int64Type>()
                .unary(|order| f64::from_bits(turned_64(order) as u64));
            std::sync::Arc::new(floats)
        }
        DataType::Int32 => {
            let floats: Float32Array = array
                .as_primitive::<Int32Type>()
                .unary(|order| f32::from_bits(turned_32(order) as u32));
            std::sync::Arc::new(floats)
        }
        _ => return Err(super::functions::broken("the order of what is no float")),
    })
}

//! Sums, differences and products of decimals whose digits fit into 64 bits, as nearly all do.
//!
//! Those cannot overflow 128 bits, so a row takes one instruction. Arrow checks each row, and first widens both operands to 256
//! bits where the result's type has as many.

use datafusion::arrow::array::{Array, ArrayRef, AsArray, Decimal128Array};
use datafusion::arrow::buffer::NullBuffer;
use datafusion::arrow::datatypes::{DataType, Decimal128Type, Decimal256Type, i256};
use datafusion::logical_expr::ColumnarValue;
use datafusion::scalar::ScalarValue;
use std::sync::Arc;

#[derive(Clone, Copy)]
pub(super) enum Operation {
    Add,
    Subtract,
    Multiply,
}

/// An operand in 64 bits.
struct Short {
    values: Vec<i64>,
    scale: i8,
    nulls: Option<NullBuffer>,
}

/// `None`: these are other numbers, or both are constants.
pub(super) fn compute(
    operation: Operation,
    args: &[ColumnarValue],
    to: &DataType,
) -> Option<ArrayRef> {
    let (&(DataType::Decimal128(_, scale) | DataType::Decimal256(_, scale)), [left, right]) =
        (to, args)
    else {
        return None;
    };
    let rows = args.iter().find_map(|it| match it {
        ColumnarValue::Array(array) => Some(array.len()),
        ColumnarValue::Scalar(_) => None,
    })?;
    let (left, right) = (Short::of(left, rows)?, Short::of(right, rows)?);
    let pairs = left.values.iter().zip(&right.values);
    let times = |a: i64, b: i64| i128::from(a) * i128::from(b);
    let factor = |side: &Short| 10i64.checked_pow(scale.checked_sub(side.scale)?.try_into().ok()?);
    let values: Vec<i128> = match operation {
        Operation::Multiply if left.scale.checked_add(right.scale)? != scale => return None,
        Operation::Multiply => pairs.map(|(a, b)| times(*a, *b)).collect(),
        Operation::Add | Operation::Subtract => {
            let sign = if matches!(operation, Operation::Add) {
                1
            } else {
                -1
            };
            let (ours, theirs) = (factor(&left)?, sign * factor(&right)?);
            pairs
                .map(|(a, b)| times(*a, ours) + times(*b, theirs))
                .collect()
        }
    };
    let nulls = NullBuffer::union(left.nulls.as_ref(), right.nulls.as_ref());
    let result = Decimal128Array::new(values.into(), nulls);
    Some(match to {
        DataType::Decimal128(..) => Arc::new(result.with_data_type(to.clone())),
        _ => Arc::new(
            result
                .unary::<_, Decimal256Type>(i256::from_i128)
                .with_data_type(to.clone()),
        ),
    })
}

impl Short {
    fn of(value: &ColumnarValue, rows: usize) -> Option<Short> {
        match value {
            ColumnarValue::Scalar(constant) => {
                let (value, scale) = match *constant {
                    ScalarValue::Decimal128(value, _, scale) => (value?.try_into().ok()?, scale),
                    ScalarValue::Int32(value) => (i64::from(value?), 0),
                    _ => return None,
                };
                Some(Short {
                    values: vec![value; rows],
                    scale,
                    nulls: None,
                })
            }
            ColumnarValue::Array(array) => {
                let array = array.as_primitive_opt::<Decimal128Type>()?;
                let long = array.values().iter();
                let lost = long
                    .clone()
                    .fold(0, |lost, it| lost | (it ^ i128::from(*it as i64)));
                (lost == 0).then(|| Short {
                    values: long.map(|it| *it as i64).collect(),
                    scale: array.scale(),
                    nulls: array.nulls().cloned(),
                })
            }
        }
    }
}

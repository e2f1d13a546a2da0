//! Distances of whole columns of vectors, read where they lie in their Arrow arrays.

use super::functions::FunctionUdf;
use super::kernels::Builtin;
use crate::functions::extensions::vector::metric_of;
use datafusion::arrow::array::{Array, AsArray, Float64Array};
use datafusion::logical_expr::ColumnarValue;
use datafusion::scalar::ScalarValue;
use std::sync::Arc;
use types::packed::vector::{Elements, Metric, Precision};
use types::{Error, Result, described};

/// The kernel for a call, if it is a distance of vectors.
pub(super) fn of(call: &FunctionUdf) -> Option<Builtin> {
    let is_dense = |sql_type| Precision::of(sql_type).is_some();
    if call.function.callee.is_some() || !call.argument_types.iter().all(is_dense) {
        return None;
    }
    Some(match metric_of(call.function.name)? {
        Metric::Euclidean => |args, _| distances(Metric::Euclidean, args),
        Metric::Cosine => |args, _| distances(Metric::Cosine, args),
        Metric::NegativeProduct => |args, _| distances(Metric::NegativeProduct, args),
        Metric::Taxicab => |args, _| distances(Metric::Taxicab, args),
    })
}

fn distances(metric: Metric, args: &[ColumnarValue]) -> Result<ColumnarValue> {
    let [left, right] = args else {
        return Err(no_vector());
    };
    let at = |row| match (elements(left, row)?, elements(right, row)?) {
        (Some(left), Some(right)) => metric.distance(left, right).map(Some),
        _ => Ok(None),
    };
    Ok(match (left, right) {
        (ColumnarValue::Array(column), _) | (_, ColumnarValue::Array(column)) => {
            let all: Result<Float64Array> = (0..column.len()).map(at).collect();
            ColumnarValue::Array(Arc::new(all?))
        }
        _ => ColumnarValue::Scalar(ScalarValue::Float64(at(0)?)),
    })
}

fn elements(value: &ColumnarValue, row: usize) -> Result<Option<Elements<'_>>> {
    let bytes = match value {
        ColumnarValue::Scalar(ScalarValue::LargeBinary(bytes)) => bytes.as_deref(),
        ColumnarValue::Scalar(_) => return Err(no_vector()),
        ColumnarValue::Array(column) => {
            let column = column.as_binary_opt::<i64>().ok_or_else(no_vector)?;
            column.is_valid(row).then(|| column.value(row))
        }
    };
    let read = |bytes| Elements::of_bytes(described::packed_bytes(bytes)?);
    bytes.map(|it| read(it).ok_or_else(no_vector)).transpose()
}

fn no_vector() -> Error {
    Error::internal("a distance of what is no vector")
}

//! A built-in function of one column is called once for each of a batch's values. Reports mostly call those on days and categories.

use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::datatypes::{DataType, Date32Type, TimestampMicrosecondType};
use rustc_hash::FxHashMap;
use std::hash::Hash;

/// The search ends unless so many of so many first rows repeat others, as they do among 5,000 values or fewer.
const LEAST_REPEATS: usize = 6;
const TRIED_ROWS: usize = 256;

/// For each row the first one with the same arguments. `None`: they seldom repeat. A constant has one row.
pub(super) fn first_rows(arguments: &[ArrayRef]) -> Option<Vec<usize>> {
    let mut columns = arguments.iter().filter(|it| it.len() > 1);
    let column = columns
        .next()
        .filter(|it| it.len() > TRIED_ROWS && columns.next().is_none())?;
    match column.data_type() {
        DataType::Date32 => firsts(column.as_primitive::<Date32Type>().iter()),
        DataType::Timestamp(..) => firsts(
            column
                .as_primitive_opt::<TimestampMicrosecondType>()?
                .iter(),
        ),
        DataType::Utf8 => firsts(column.as_string::<i32>().iter()),
        _ => None,
    }
}

/// Whether a row has the very bytes of the row before it, as where a join or a subquery gives many rows one value.
pub(super) fn is_as_before(column: &ArrayRef, row: usize) -> bool {
    column.as_binary_view_opt().is_some_and(|it| {
        row > 0
            && it.views()[row] == it.views()[row - 1]
            && it.is_valid(row) == it.is_valid(row - 1)
    })
}

fn firsts<T: Hash + Eq>(values: impl ExactSizeIterator<Item = T>) -> Option<Vec<usize>> {
    let (mut seen, mut firsts) = (FxHashMap::default(), Vec::with_capacity(values.len()));
    for (row, value) in values.enumerate() {
        if row == TRIED_ROWS && row - seen.len() < LEAST_REPEATS {
            return None;
        }
        firsts.push(*seen.entry(value).or_insert(row));
    }
    Some(firsts)
}

//! The rows of a batch, one after the other. The types of its columns are looked at once, not for each value.

use super::datum_at;
use crate::direct::{put, store};
use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, Int32Array, Int64Array, StringArray, StringViewArray,
};
use datafusion::arrow::datatypes::DataType;
use std::ops::Range;
use types::{Datum, Result, Row, SqlType};

/// See the module.
pub struct BatchRows {
    columns: Vec<Column>,
    left: Range<usize>,
}

enum Column {
    Int4(Int32Array),
    Int8(Int64Array),
    Text(StringArray),
    TextView(StringViewArray),
    Other(ArrayRef, SqlType),
}

impl BatchRows {
    /// Arrays beyond the last type are left out.
    pub fn new<'t>(
        arrays: &[ArrayRef],
        types: impl IntoIterator<Item = &'t SqlType>,
        rows: usize,
    ) -> BatchRows {
        let column = |(array, sql_type): (&ArrayRef, &SqlType)| match (sql_type, array.data_type())
        {
            (SqlType::Int4, DataType::Int32) => Column::Int4(array.as_primitive().clone()),
            (SqlType::Int8, DataType::Int64) => Column::Int8(array.as_primitive().clone()),
            (SqlType::Text | SqlType::Varchar(_), DataType::Utf8) => {
                Column::Text(array.as_string().clone())
            }
            (SqlType::Text | SqlType::Varchar(_), DataType::Utf8View) => {
                Column::TextView(array.as_string_view().clone())
            }
            _ => Column::Other(array.clone(), sql_type.clone()),
        };
        BatchRows {
            columns: arrays.iter().zip(types).map(column).collect(),
            left: 0..rows,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.left.is_empty()
    }

    /// Puts the next row in the place of `row`, whose memory is used again. `false`: there is none.
    pub fn read_into(&mut self, row: &mut Row) -> Result<bool> {
        let Some(at) = self.left.next() else {
            return Ok(false);
        };
        row.resize_with(self.columns.len(), || Datum::Null);
        for (place, column) in row.iter_mut().zip(&self.columns) {
            match column {
                Column::Int4(it) if it.is_valid(at) => put(place, Datum::Int4(it.value(at))),
                Column::Int8(it) if it.is_valid(at) => put(place, Datum::Int8(it.value(at))),
                Column::Text(it) if it.is_valid(at) => put(place, Datum::Text(it.value(at).into())),
                Column::TextView(it) if it.is_valid(at) => {
                    put(place, Datum::Text(it.value(at).into()))
                }
                Column::Other(array, sql_type) => store(place, datum_at(&**array, at, sql_type))?,
                _ => *place = Datum::Null,
            }
        }
        Ok(true)
    }

    /// The next rows, at most so many.
    pub fn take(&mut self, most: usize) -> Result<Vec<Row>> {
        let count = most.min(self.left.len());
        let mut rows = Vec::with_capacity(count);
        for _ in 0..count {
            let mut row = Row::with_capacity(self.columns.len());
            self.read_into(&mut row)?;
            rows.push(row);
        }
        Ok(rows)
    }
}

//! Arrays in Arrow, whose lists have one dimension and no lower bound.
//!
//! An array is a struct of the list of all its elements, and its shape: length and lower bound of each dimension. The shape is
//! NULL for one dimension that begins at 1, so a list becomes an array, and an array a list, without a copy.

use datafusion::arrow::array::{Array, ArrayRef, AsArray, BinaryArray, StructArray, make_array};
use datafusion::arrow::buffer::NullBuffer;
use datafusion::arrow::datatypes::{DataType, Field, Fields};
use std::sync::Arc;
use types::array::{ArrayDim, ArrayDims};
use types::{Datum, Error, Result};

const ELEMENTS: &str = "elements";
const SHAPE: &str = "shape";

fn fields(list: DataType) -> Fields {
    vec![
        Field::new(ELEMENTS, list, true),
        Field::new(SHAPE, DataType::Binary, true),
    ]
    .into()
}

/// The type of arrays whose elements are such lists.
pub fn with_shape(list: DataType) -> DataType {
    DataType::Struct(fields(list))
}

/// The reverse; `None` for other types.
pub fn list_type(data_type: &DataType) -> Option<&DataType> {
    match data_type {
        DataType::Struct(fields)
            if fields.len() == 2 && fields[1].name() == SHAPE && fields[0].name() == ELEMENTS =>
        {
            Some(fields[0].data_type())
        }
        _ => None,
    }
}

/// The elements of a column of arrays, whatever they are where an array is NULL. Any other column is given back.
pub fn lists(column: &dyn Array) -> &dyn Array {
    match list_type(column.data_type()) {
        Some(_) => column.as_struct().column(0).as_ref(),
        None => column,
    }
}

/// The same with its NULLs; `None` for a column of anything else.
pub fn elements(column: &ArrayRef) -> Result<Option<ArrayRef>> {
    if list_type(column.data_type()).is_none() {
        return Ok(None);
    }
    let list = column.as_struct().column(0);
    if column.null_count() == list.null_count() {
        return Ok(Some(Arc::clone(list)));
    }
    let nulls = NullBuffer::union(column.nulls(), list.nulls());
    let list = list.to_data().into_builder().nulls(nulls).build();
    Ok(Some(make_array(
        list.map_err(|e| Error::internal(e.to_string()))?,
    )))
}

/// Lists as arrays, in the shapes of the values that they were made of.
pub(super) fn shaped(list: ArrayRef, values: Option<&[&Datum]>) -> Result<ArrayRef> {
    let shape = |value: &&Datum| match value {
        Datum::Array(array)
            if !matches!(array.dims[..], [] | [ArrayDim { lower_bound: 1, .. }]) =>
        {
            let numbers = array.dims.iter().flat_map(|dim| [dim.len, dim.lower_bound]);
            Some(numbers.flat_map(i32::to_le_bytes).collect::<Vec<u8>>())
        }
        _ => None,
    };
    let shapes: BinaryArray = match values {
        Some(values) => values.iter().map(shape).collect(),
        None => BinaryArray::new_null(list.len()),
    };
    let (fields, nulls) = (fields(list.data_type().clone()), list.nulls().cloned());
    let arrays = StructArray::try_new(fields, vec![list, Arc::new(shapes)], nulls);
    Ok(Arc::new(
        arrays.map_err(|e| Error::internal(e.to_string()))?,
    ))
}

/// The lists of a column of arrays or of lists, and the shape of one, if it has one of its own.
pub(super) fn parts_at(column: &dyn Array, row: usize) -> (&dyn Array, Option<ArrayDims>) {
    let shapes =
        list_type(column.data_type()).map(|_| column.as_struct().column(1).as_binary::<i32>());
    let dims = shapes.filter(|shapes| shapes.is_valid(row)).map(|shapes| {
        let (numbers, _) = shapes.value(row).as_chunks::<4>();
        let dim = |pair: &[[u8; 4]]| ArrayDim {
            len: i32::from_le_bytes(pair[0]),
            lower_bound: i32::from_le_bytes(pair[1]),
        };
        numbers.chunks_exact(2).map(dim).collect()
    });
    (lists(column), dims)
}

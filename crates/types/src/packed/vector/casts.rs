//! Casts among the three types of vectors, and between them and arrays.

use super::{HALFVEC, Precision, SPARSEVEC, SparseVector, VECTOR, Vector, bad_data};
use crate::CastContext::{Assignment, Implicit};
use crate::packed::{Cast, Value};
use crate::{Array, Datum, Error, FormatContext, Result, SqlState, SqlType};
use std::sync::Arc;

/// One of the two types is a vector's.
pub(super) fn between(from: &SqlType, to: &SqlType) -> Option<Cast> {
    use SqlType::{Float4, Float8, Int4, Numeric};
    // A value goes by itself to the types behind its own.
    let rank = |of: &SqlType| {
        [&VECTOR, &HALFVEC, &SPARSEVEC]
            .iter()
            .position(|it| it.is(of))
    };
    match (from, to) {
        (SqlType::Array(of), _) if matches!(**of, Int4 | Float4 | Float8 | Numeric(_)) => {
            Some((Assignment, from_array))
        }
        (_, SqlType::Array(of)) if **of == Float4 => match Precision::of(from)? {
            Precision::Single => Some((Implicit, to_array)),
            Precision::Half => Some((Assignment, to_array)),
        },
        _ if rank(from)? < rank(to)? => Some((Implicit, from_vector)),
        _ => Some((Assignment, from_vector)),
    }
}

fn to_array(value: &Datum, _: &SqlType, _: &FormatContext) -> Result<Datum> {
    let elements = Vector::unpack(value)?.elements.into_iter();
    let array = Array::from_elements(SqlType::Float4, elements.map(Datum::Float4).collect());
    Ok(Datum::Array(Arc::new(array)))
}

fn from_vector(value: &Datum, to: &SqlType, _: &FormatContext) -> Result<Datum> {
    let elements = match (value, Precision::of(to)) {
        (Datum::Packed(packed), Some(precision)) if *packed.kind == SPARSEVEC => {
            SparseVector::unpack(value)?.all_elements(precision.kind())?
        }
        _ => Vector::unpack(value)?.elements,
    };
    with_elements(elements, to)
}

fn from_array(value: &Datum, to: &SqlType, format: &FormatContext) -> Result<Datum> {
    let Datum::Array(array) = value else {
        return Err(Error::internal("a vector of what is no array"));
    };
    if array.dims.len() > 1 {
        return Err(bad_data("array must be 1-D".into()));
    }
    let element = |element: &Datum| match element {
        Datum::Int4(number) => Ok(*number as f32),
        Datum::Float4(number) => Ok(*number),
        Datum::Float8(number) => Ok(*number as f32),
        Datum::Numeric(_) => {
            let (from, to) = (SqlType::Numeric(None), SqlType::Float4);
            match crate::cast::cast(element.clone(), &from, &to, Assignment, format)? {
                Datum::Float4(number) => Ok(number),
                _ => Err(Error::internal("a cast to real gives something else")),
            }
        }
        _ => Err(Error::new(
            SqlState::NULL_VALUE_NOT_ALLOWED,
            "array must not contain nulls",
        )),
    };
    let elements: Result<_> = array.elements.iter().map(element).collect();
    with_elements(elements?, to)
}

fn with_elements(elements: Vec<f32>, to: &SqlType) -> Result<Datum> {
    Ok(match Precision::of(to) {
        Some(precision) => Vector::checked(elements, precision)?.pack(),
        None => SparseVector::of_elements(&elements)?.pack(),
    })
}

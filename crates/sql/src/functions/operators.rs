//! The operators of text, bytes, bits and arrays; those of numbers and times are in
//! [`super::arithmetic`], LIKE is in [`super::comparison`].
//!
//! A binary operator `X` stands in the registry as `op X`, a prefix one as `op Xu`.

use super::arithmetic::wrong_arguments;
use super::{
    ArgType, Registry, ReturnType, ScalarFunction, Volatility, arithmetic, comparison,
    json_operators, pattern,
};
use std::sync::Arc;
use types::array::ArrayDim;
use types::{Array, Datum, Error, Result, SqlState, SqlType};

/// Puts all operators into the registry.
pub fn register(registry: &mut Registry) {
    arithmetic::register(registry);
    comparison::register(registry);
    json_operators::register(registry);
    pattern::register(registry);
    text_operators(registry);
    array_operators(registry);
}

fn text_operators(registry: &mut Registry) {
    let texts = [SqlType::Text, SqlType::Text];
    arithmetic::add(
        registry,
        "op ^@",
        &texts,
        SqlType::Bool,
        |_, args| match args {
            [Datum::Text(text), Datum::Text(start)] => {
                Ok(Datum::Bool(text.starts_with(start.as_ref())))
            }
            _ => Err(wrong_arguments("op ^@")),
        },
    );
    arithmetic::add(
        registry,
        "op ||",
        &[SqlType::Text, SqlType::Text],
        SqlType::Text,
        |_, args| match args {
            [Datum::Text(a), Datum::Text(b)] => Ok(Datum::Text(concatenated(a, b))),
            _ => Err(wrong_arguments("op ||")),
        },
    );
    arithmetic::add(
        registry,
        "op ||",
        &[SqlType::Bytea, SqlType::Bytea],
        SqlType::Bytea,
        |_, args| match args {
            [Datum::Bytea(a), Datum::Bytea(b)] => {
                Ok(Datum::Bytea([&a[..], &b[..]].concat().into()))
            }
            _ => Err(wrong_arguments("op ||")),
        },
    );
}

fn polymorphic(
    registry: &mut Registry,
    name: &'static str,
    arguments: [ArgType; 2],
    returns: ReturnType,
    strict: bool,
    evaluate: super::Evaluate,
) {
    registry.add(ScalarFunction {
        name,
        arguments: arguments.into(),
        variadic: false,
        returns,
        volatility: Volatility::Immutable,
        strict,
        evaluate,
        kernel: None,
        formula: None,
        callee: None,
    });
}

fn array_operators(registry: &mut Registry) {
    use ArgType::{AnyArray, AnyElement};
    let bool_result = || ReturnType::Exact(SqlType::Bool);
    polymorphic(
        registry,
        "op @>",
        [AnyArray, AnyArray],
        bool_result(),
        true,
        |_, args| {
            let (a, b) = two_arrays("op @>", args)?;
            Ok(Datum::Bool(array_contains(a, b)))
        },
    );
    polymorphic(
        registry,
        "op <@",
        [AnyArray, AnyArray],
        bool_result(),
        true,
        |_, args| {
            let (a, b) = two_arrays("op <@", args)?;
            Ok(Datum::Bool(array_contains(b, a)))
        },
    );
    polymorphic(
        registry,
        "op &&",
        [AnyArray, AnyArray],
        bool_result(),
        true,
        |_, args| {
            let (a, b) = two_arrays("op &&", args)?;
            Ok(Datum::Bool(
                b.elements.iter().any(|element| array_has(a, element)),
            ))
        },
    );
    let array = || ReturnType::ArrayOfElement;
    polymorphic(
        registry,
        "op ||",
        [AnyArray, AnyArray],
        array(),
        false,
        |_, args| match args {
            [Datum::Null, other] | [other, Datum::Null] => Ok(other.clone()),
            [Datum::Array(a), Datum::Array(b)] => concatenate(a, b).map(Datum::Array),
            _ => Err(wrong_arguments("op ||")),
        },
    );
    polymorphic(
        registry,
        "op ||",
        [AnyArray, AnyElement],
        array(),
        false,
        |_, args| match args {
            [Datum::Array(a), element] => append(a, element).map(Datum::Array),
            [Datum::Null, element] => Ok(single(element)),
            _ => Err(wrong_arguments("op ||")),
        },
    );
    polymorphic(
        registry,
        "op ||",
        [AnyElement, AnyArray],
        array(),
        false,
        |_, args| match args {
            [element, Datum::Array(a)] => prepend(element, a).map(Datum::Array),
            [element, Datum::Null] => Ok(single(element)),
            _ => Err(wrong_arguments("op ||")),
        },
    );
}

fn two_arrays<'a>(name: &str, args: &'a [Datum]) -> Result<(&'a Array, &'a Array)> {
    match args {
        [Datum::Array(a), Datum::Array(b)] => Ok((a, b)),
        _ => Err(wrong_arguments(name)),
    }
}

fn array_has(array: &Array, element: &Datum) -> bool {
    !element.is_null()
        && array
            .elements
            .iter()
            .any(|own| !own.is_null() && own.sql_eq(element))
}

/// Every element of `b` is one of `a`; NULL is in nothing.
fn array_contains(a: &Array, b: &Array) -> bool {
    b.elements.iter().all(|element| array_has(a, element))
}

/// Arrays of equal shape join along their first dimension; one with a dimension less is one element
/// of the other.
pub fn concatenate(a: &Arc<Array>, b: &Arc<Array>) -> Result<Arc<Array>> {
    if a.dims.is_empty() {
        return Ok(b.clone());
    }
    if b.dims.is_empty() {
        return Ok(a.clone());
    }
    a.concat(b).map(Arc::new)
}

fn one_dimension(array: &Array) -> Result<()> {
    if array.dims.len() > 1 {
        return Err(Error::new(
            SqlState::DATA_EXCEPTION,
            "argument must be empty or one-dimensional array",
        ));
    }
    Ok(())
}

/// `array_append`.
pub fn append(array: &Arc<Array>, element: &Datum) -> Result<Arc<Array>> {
    one_dimension(array)?;
    let mut out = Array::clone(array);
    out.elements.push(element.clone());
    grow(&mut out)?;
    Ok(Arc::new(out))
}

/// `array_prepend`: the lower bound stays.
pub fn prepend(element: &Datum, array: &Arc<Array>) -> Result<Arc<Array>> {
    one_dimension(array)?;
    let mut out = Array::clone(array);
    out.elements.insert(0, element.clone());
    grow(&mut out)?;
    Ok(Arc::new(out))
}

fn grow(array: &mut Array) -> Result<()> {
    match array.dims.first_mut() {
        Some(dim) => *dim = dim.grown(1)?,
        None => array.dims.push(ArrayDim {
            len: 1,
            lower_bound: 1,
        }),
    }
    Ok(())
}

fn single(element: &Datum) -> Datum {
    let element_type = type_of_datum(element);
    Datum::Array(Arc::new(Array::from_elements(
        element_type,
        vec![element.clone()],
    )))
}

/// The type of a value by itself, where nothing else tells it.
pub fn type_of_datum(datum: &Datum) -> SqlType {
    match datum {
        Datum::Null | Datum::Text(_) => SqlType::Text,
        Datum::Bool(_) => SqlType::Bool,
        Datum::Int2(_) => SqlType::Int2,
        Datum::Int4(_) => SqlType::Int4,
        Datum::Int8(_) => SqlType::Int8,
        Datum::Oid(_) => SqlType::Oid,
        Datum::Float4(_) => SqlType::Float4,
        Datum::Float8(_) => SqlType::Float8,
        Datum::Numeric(_) => SqlType::Numeric(None),
        Datum::Bytea(_) => SqlType::Bytea,
        Datum::Date(_) => SqlType::Date,
        Datum::Time(_) => SqlType::Time(None),
        Datum::Timestamp(_) => SqlType::Timestamp(None),
        Datum::TimestampTz(_) => SqlType::TimestampTz(None),
        Datum::Interval(_) => SqlType::Interval(None),
        Datum::Uuid(_) => SqlType::Uuid,
        Datum::Enum(value) => SqlType::Enum(value.enum_type().clone()),
        Datum::Json(_) => SqlType::Json,
        Datum::Jsonb(_) => SqlType::Jsonb,
        Datum::Packed(value) => value.kind.sql_type(),
        Datum::Record(record) => SqlType::Composite(record.row_type.clone()),
        Datum::Array(array) => SqlType::array_of(array.element_type.clone()),
    }
}

/// Short texts meet on the stack, so that only the result is allocated.
fn concatenated(left: &str, right: &str) -> std::sync::Arc<str> {
    let mut buffer = [0; 64];
    let Some(both) = buffer.get_mut(..left.len() + right.len()) else {
        return [left, right].concat().into();
    };
    let (first, second) = both.split_at_mut(left.len());
    first.copy_from_slice(left.as_bytes());
    second.copy_from_slice(right.as_bytes());
    str::from_utf8(both).expect("both are text").into()
}

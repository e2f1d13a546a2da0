//! Comparisons of a value with the elements of an array, and the small array functions behind
//! `ARRAY[…]` and `a[i]`.
//!
//! They are ordinary [`ScalarFunction`]s, so both roads run them, but they are named by syntax only
//! and stand in no registry.

use crate::context::StatementContext;
use crate::functions::{
    ArgType, Evaluate, ReturnType, ScalarFunction, Volatility, comparison, pattern,
};
use datafusion::logical_expr::Operator;
use std::cmp::Ordering;
use std::sync::Arc;
use types::{Datum, Error, Result, SqlType};

const EQ: u8 = 0;
const NE: u8 = 1;
const LT: u8 = 2;
const LE: u8 = 3;
const GT: u8 = 4;
const GE: u8 = 5;

fn holds<const OP: u8>(ordering: Ordering) -> bool {
    match OP {
        EQ => ordering == Ordering::Equal,
        NE => ordering != Ordering::Equal,
        LT => ordering == Ordering::Less,
        LE => ordering != Ordering::Greater,
        GT => ordering == Ordering::Greater,
        _ => ordering != Ordering::Less,
    }
}

fn two(arguments: &[Datum]) -> Result<(&Datum, &Datum)> {
    match arguments {
        [a, b] => Ok((a, b)),
        _ => Err(Error::internal("a comparison without two operands")),
    }
}

/// `value op ANY (array)` and `value op ALL (array)` in three-valued logic.
fn with_elements<const OP: u8, const ALL: bool>(
    _: &StatementContext,
    arguments: &[Datum],
) -> Result<Datum> {
    let (value, list) = two(arguments)?;
    let Datum::Array(list) = list else {
        return Ok(Datum::Null);
    };
    let mut unknown = false;
    for element in &list.elements {
        if matches!(value, Datum::Null) || matches!(element, Datum::Null) {
            unknown = true;
        } else if holds::<OP>(value.compare(element)) != ALL {
            return Ok(Datum::Bool(!ALL));
        }
    }
    Ok(if unknown {
        Datum::Null
    } else {
        Datum::Bool(ALL)
    })
}

/// `= ANY` or `<> ALL` of one array for many values, which are looked up instead of compared with each element.
pub(super) struct SortedElements<'a> {
    /// Without NULLs.
    elements: Vec<&'a Datum>,
    has_null: bool,
    is_negated: bool,
}

impl<'a> SortedElements<'a> {
    /// Sorting costs about as much as so many passes over the elements.
    const LEAST_ROWS: usize = 32;

    /// Whether so many calls of the function with one array are to be answered by one of these.
    pub fn serves(function: &ScalarFunction, rows: usize) -> bool {
        rows >= Self::LEAST_ROWS && matches!(function.name, "op = any" | "op <> all")
    }

    /// `None` for NULL and for an empty array.
    pub fn new(function: &ScalarFunction, array: &'a Datum) -> Option<Self> {
        let Datum::Array(array) = array else {
            return None;
        };
        let mut elements = Vec::from_iter(array.elements.iter().filter(|it| !it.is_null()));
        elements.sort_unstable_by(|a, b| a.compare(b));
        (!array.elements.is_empty()).then_some(SortedElements {
            has_null: elements.len() < array.elements.len(),
            elements,
            is_negated: function.name == "op <> all",
        })
    }

    pub fn test(&self, value: &Datum) -> Option<bool> {
        if value.is_null() {
            return None;
        }
        let is_found = self
            .elements
            .binary_search_by(|it| it.compare(value))
            .is_ok();
        (is_found || !self.has_null).then_some(is_found != self.is_negated)
    }
}

pub(super) fn function(
    name: &'static str,
    arguments: Vec<ArgType>,
    returns: ReturnType,
    strict: bool,
    evaluate: Evaluate,
) -> ScalarFunction {
    ScalarFunction {
        name,
        arguments,
        variadic: false,
        returns,
        volatility: Volatility::Immutable,
        strict,
        evaluate,
        kernel: None,
        formula: None,
        callee: None,
    }
}

fn boolean() -> ReturnType {
    ReturnType::Exact(SqlType::Bool)
}

/// A comparison of a value with any or all elements of an array.
pub fn array_comparison(operator: Operator, all: bool) -> ScalarFunction {
    let (name, evaluate): (_, Evaluate) = match (operator, all) {
        (Operator::NotEq, false) => ("op <> any", with_elements::<NE, false>),
        (Operator::Lt, false) => ("op < any", with_elements::<LT, false>),
        (Operator::LtEq, false) => ("op <= any", with_elements::<LE, false>),
        (Operator::Gt, false) => ("op > any", with_elements::<GT, false>),
        (Operator::GtEq, false) => ("op >= any", with_elements::<GE, false>),
        (_, false) => ("op = any", with_elements::<EQ, false>),
        (Operator::NotEq, true) => ("op <> all", with_elements::<NE, true>),
        (Operator::Lt, true) => ("op < all", with_elements::<LT, true>),
        (Operator::LtEq, true) => ("op <= all", with_elements::<LE, true>),
        (Operator::Gt, true) => ("op > all", with_elements::<GT, true>),
        (Operator::GtEq, true) => ("op >= all", with_elements::<GE, true>),
        (_, true) => ("op = all", with_elements::<EQ, true>),
    };
    let arguments = vec![ArgType::AnyElement, ArgType::AnyArray];
    function(name, arguments, boolean(), false, evaluate)
}

/// The operators of LIKE and of regular expressions: whether it is LIKE's, ignores letter case, and says
/// no.
fn pattern_operator(symbol: &str) -> Option<(bool, bool, bool)> {
    let (negated, rest) = match symbol.strip_prefix('!') {
        Some(rest) => (true, rest),
        None => (false, symbol),
    };
    let (ignore_case, rest) = match rest.strip_suffix('*') {
        Some(rest) => (true, rest),
        None => (false, rest),
    };
    match rest {
        "~~" => Some((true, ignore_case, negated)),
        "~" => Some((false, ignore_case, negated)),
        _ => None,
    }
}

pub(super) fn is_pattern_operator(symbol: &str) -> bool {
    pattern_operator(symbol).is_some()
}

/// `text op ANY | ALL (array)` of LIKE's operators and of regular expressions: the operator, the text, the patterns, and
/// whether it is ALL.
pub fn pattern_comparison() -> ScalarFunction {
    let texts = SqlType::Array(Box::new(SqlType::Text));
    let arguments = [SqlType::Text, SqlType::Text, texts, SqlType::Bool];
    function(
        "op pattern any",
        arguments.into_iter().map(ArgType::Exact).collect(),
        boolean(),
        false,
        |context, arguments| match arguments {
            [_, _, Datum::Array(none), all] if none.elements.is_empty() => Ok(all.clone()),
            [
                Datum::Text(symbol),
                Datum::Text(text),
                Datum::Array(patterns),
                Datum::Bool(all),
            ] => {
                let (is_like, ignore_case, negated) = pattern_operator(symbol)
                    .ok_or_else(|| Error::internal("no operator of patterns"))?;
                let mut unknown = false;
                for pattern in &patterns.elements {
                    let Datum::Text(pattern) = pattern else {
                        unknown = true;
                        continue;
                    };
                    let found = match (is_like, ignore_case) {
                        (true, false) => {
                            comparison::like(text, pattern, Some('\\'), &context.cancel)?
                        }
                        (true, true) => {
                            comparison::ilike(text, pattern, Some('\\'), &context.cancel)?
                        }
                        (false, _) => pattern::is_match(context, text, pattern, ignore_case)?,
                    };
                    if (found != negated) != *all {
                        return Ok(Datum::Bool(!all));
                    }
                }
                Ok(match unknown {
                    true => Datum::Null,
                    false => Datum::Bool(*all),
                })
            }
            _ => Ok(Datum::Null),
        },
    )
}

fn build_array(_: &StatementContext, arguments: &[Datum]) -> Result<Datum> {
    // The element type of the arguments is the call's; NULLs alone leave it to the column.
    let nested: Vec<&types::Array> = arguments
        .iter()
        .filter_map(|a| match a {
            Datum::Array(array) => Some(array.as_ref()),
            _ => None,
        })
        .collect();
    if let Some(first) = nested.first() {
        // A NULL counts as an empty array.
        let has_null = nested.len() < arguments.len();
        if has_null && !first.is_empty() || nested.iter().any(|it| it.dims != first.dims) {
            return Err(Error::new(
                types::SqlState::ARRAY_SUBSCRIPT_ERROR,
                "multidimensional arrays must have array expressions with matching dimensions",
            ));
        }
        let element = first.element_type.clone();
        return Ok(Datum::Array(Arc::new(types::Array::nest(
            element, &nested,
        )?)));
    }
    let element = arguments
        .iter()
        .find_map(type_of_value)
        .unwrap_or(SqlType::Text);
    Ok(Datum::Array(Arc::new(types::Array::from_elements(
        element,
        arguments.to_vec(),
    ))))
}

/// A type whose values look like `value`.
pub(super) fn type_of_value(value: &Datum) -> Option<SqlType> {
    (!value.is_null()).then(|| crate::functions::operators::type_of_datum(value))
}

/// `ARRAY[a, b, …]`.
pub fn array_constructor() -> ScalarFunction {
    ScalarFunction {
        variadic: true,
        ..function(
            "array",
            vec![ArgType::AnyElement],
            ReturnType::ArrayOfElement,
            false,
            build_array,
        )
    }
}

/// `ARRAY[a, b, …]` of arrays. If all are NULL it is empty.
pub fn nested_array_constructor() -> ScalarFunction {
    ScalarFunction {
        evaluate: |context, arguments| match arguments.iter().all(Datum::is_null) {
            true => build_array(context, &[]),
            false => build_array(context, arguments),
        },
        ..array_constructor()
    }
}

/// `ARRAY[a, b, …]` of `oidvector` or `int2vector`, whose values are arrays and yet elements. `None` for other types.
pub fn vector_array_constructor(element: &SqlType) -> Option<ScalarFunction> {
    fn of(element: SqlType, values: &[Datum]) -> Result<Datum> {
        let array = types::Array::from_elements(element, values.to_vec());
        Ok(Datum::Array(Arc::new(array)))
    }
    let mut function = array_constructor();
    match element {
        SqlType::OidVector => function.evaluate = |_, values| of(SqlType::OidVector, values),
        SqlType::Int2Vector => function.evaluate = |_, values| of(SqlType::Int2Vector, values),
        _ => return None,
    }
    function.name = "array of vectors";
    Some(function)
}

/// `a[i]`, `a[i][j]`: NULL outside the bounds.
pub fn subscript() -> ScalarFunction {
    ScalarFunction {
        variadic: true,
        ..function(
            "array_subscript",
            vec![ArgType::AnyArray, ArgType::Exact(SqlType::Int4)],
            ReturnType::Element,
            true,
            |_, arguments| match arguments {
                [Datum::Array(array), numbers @ ..] => Ok(array.subscript(&integers(numbers))),
                _ => Ok(Datum::Null),
            },
        )
    }
}

/// `a[l:u]`, `a[l:u][l:u]`: the array, and two bounds for each dimension.
pub fn slice() -> ScalarFunction {
    ScalarFunction {
        variadic: true,
        ..function(
            "array_slice",
            vec![ArgType::AnyArray, ArgType::Exact(SqlType::Int4)],
            ReturnType::SameAs(0),
            true,
            |_, arguments| match arguments {
                [Datum::Array(array), numbers @ ..] => {
                    let bounds = integers(numbers);
                    let pairs = bounds.chunks_exact(2);
                    let pairs: Vec<_> = pairs.map(|b| (Some(b[0]), Some(b[1]))).collect();
                    Ok(Datum::Array(Arc::new(array.slice(&pairs))))
                }
                _ => Ok(Datum::Null),
            },
        )
    }
}

fn integers(numbers: &[Datum]) -> smallvec::SmallVec<[i32; 4]> {
    let integer = |number: &Datum| match number {
        Datum::Int4(number) => Some(*number),
        _ => None,
    };
    numbers.iter().filter_map(integer).collect()
}

/// The first argument, whatever the others are: `pg_typeof` knows its answer before it runs.
pub fn first_argument() -> ScalarFunction {
    function(
        "pg_typeof",
        vec![ArgType::Exact(SqlType::Regtype), ArgType::Any],
        ReturnType::Exact(SqlType::Regtype),
        false,
        |_, arguments| Ok(arguments.first().cloned().unwrap_or(Datum::Null)),
    )
}

/// The name of [`beside_char`].
pub(crate) const BESIDE_CHAR: &str = "beside char";

/// A value as it is compared with a `char(n)`: padded with blanks to n characters, and longer if it is longer without
/// those at its end.
pub fn beside_char() -> ScalarFunction {
    function(
        BESIDE_CHAR,
        vec![
            ArgType::Exact(SqlType::BPCHAR),
            ArgType::Exact(SqlType::Int4),
        ],
        ReturnType::SameAs(0),
        true,
        |_, arguments| match arguments {
            [Datum::Text(text), Datum::Int4(length)] => {
                Ok(Datum::Text(padded(text, *length).into()))
            }
            _ => Ok(Datum::Null),
        },
    )
}

/// What [`beside_char`] makes of a text.
pub(super) fn padded(text: &str, length: i32) -> String {
    let bare = text.trim_end_matches(' ');
    let missing = (length as usize).saturating_sub(bare.chars().count());
    bare.chars()
        .chain(std::iter::repeat_n(' ', missing))
        .collect()
}

fn pick<const GREATEST: bool, const PADDED: bool>(
    _: &StatementContext,
    arguments: &[Datum],
) -> Result<Datum> {
    let mut best = &Datum::Null;
    for candidate in arguments {
        if matches!(candidate, Datum::Null) {
            continue;
        }
        let better = match best {
            Datum::Null => true,
            current => {
                let wanted = if GREATEST {
                    Ordering::Greater
                } else {
                    Ordering::Less
                };
                let order = match (candidate, current) {
                    (Datum::Text(a), Datum::Text(b)) if PADDED => {
                        a.trim_end_matches(' ').cmp(b.trim_end_matches(' '))
                    }
                    _ => candidate.compare(current),
                };
                order == wanted
            }
        };
        if better {
            best = candidate;
        }
    }
    Ok(best.clone())
}

/// GREATEST and LEAST, which pass over NULLs.
pub fn extreme(greatest: bool, ty: &SqlType) -> ScalarFunction {
    let (name, evaluate): (_, Evaluate) = match (greatest, ty) {
        (true, SqlType::Char(_)) => ("greatest", pick::<true, true>),
        (true, _) => ("greatest", pick::<true, false>),
        (false, SqlType::Char(_)) => ("least", pick::<false, true>),
        (false, _) => ("least", pick::<false, false>),
    };
    ScalarFunction {
        variadic: true,
        ..function(
            name,
            vec![ArgType::AnyElement],
            ReturnType::Element,
            false,
            evaluate,
        )
    }
}

//! `value op ANY | ALL (array)` for any operator of the registry or of an extension.
//!
//! One function serves for all. Its constant arguments say which operator it applies to each element.

use super::define::{boolean, int4, text};
use super::extensions::AVAILABLE;
use super::{Registry, ScalarFunction, signature};
use crate::context::StatementContext;
use types::{Datum, Error, Result, SqlType};

/// The function, and the arguments that it takes behind the value and the array.
pub(crate) fn of(
    operator: &ScalarFunction,
    all: bool,
) -> Option<(ScalarFunction, [(Datum, SqlType); 3])> {
    let place = overloads(operator.name).position(|it| it.arguments == operator.arguments)?;
    let function = ScalarFunction {
        strict: false,
        evaluate,
        ..signature(
            "op on elements(any, anyarray, text, int4, bool) bool",
            operator.volatility,
        )
    };
    let constants = [
        (Datum::Text(operator.name.into()), SqlType::Text),
        (Datum::Int4(i32::try_from(place).ok()?), SqlType::Int4),
        (Datum::Bool(all), SqlType::Bool),
    ];
    Some((function, constants))
}

fn overloads(name: &str) -> impl Iterator<Item = &'static ScalarFunction> {
    let of_extensions = AVAILABLE.iter().map(|own| own.functions());
    let registries = std::iter::once(Registry::built_in().as_ref()).chain(of_extensions);
    registries.flat_map(move |registry| registry.overloads(name))
}

fn evaluate(context: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let operator = overloads(text(args, 2)?).nth(int4(args, 3)? as usize);
    let operator = operator.ok_or_else(|| Error::internal("an operator is gone"))?;
    let call = |pair: &[Datum]| operator.call(context, pair);
    decided(context, args, boolean(args, 4)?, operator.strict, call)
}

/// ANY or ALL of an operator. `args` begin with the value and the array.
pub(crate) fn decided(
    context: &StatementContext,
    args: &[Datum],
    all: bool,
    is_strict: bool,
    operator: impl Fn(&[Datum]) -> Result<Datum>,
) -> Result<Datum> {
    let [value, Datum::Array(array), ..] = args else {
        return Ok(Datum::Null);
    };
    let mut answer = Datum::Bool(all);
    for element in &array.elements {
        context.cancel.check()?;
        let found = match is_strict && (value.is_null() || element.is_null()) {
            true => Datum::Null,
            false => operator(&[value.clone(), element.clone()])?,
        };
        match found {
            Datum::Bool(found) if found == all => {}
            Datum::Bool(_) => return Ok(found),
            _ => answer = Datum::Null,
        }
    }
    Ok(answer)
}

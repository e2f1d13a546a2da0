//! `format(text, VARIADIC array)`: a built-in function whose last arguments come as one array.

use super::FunctionUdf;
use super::binder::{Binder, literal};
use super::expressions::Site;
use super::overload::{choose, undefined_function};
use super::scope::Typed;
use super::set_functions::{elements, is_set_returning, require_sets};
use crate::context::StatementContext;
use crate::functions::sets::set_function;
use crate::functions::streams::WITH_EFFECTS;
use crate::functions::{Registry, ScalarFunction};
use sqlparser::ast::{self, FunctionArg, FunctionArgExpr};
use std::sync::Arc;
use types::{Datum, Error, Result, SqlState, SqlType};

fn variadic(name: &str) -> Option<&'static ScalarFunction> {
    let overloads = match is_set_returning(name) {
        true => Registry::built_in().overloads(&set_function(name)),
        false => Registry::built_in().overloads(name),
    };
    overloads.iter().find(|it| it.variadic)
}

impl Binder<'_> {
    /// `None`: the call has no VARIADIC.
    pub(super) fn variadic_call(
        &mut self,
        call: &ast::Function,
        site: &Site<'_>,
    ) -> Result<Option<Typed>> {
        let ast::FunctionArguments::List(list) = &call.args else {
            return Ok(None);
        };
        match self.variadic_value(&call.name, &list.args, site)? {
            Some((array, true)) => require_sets(site).and(elements(array)).map(Some),
            found => Ok(found.map(|(value, _)| value)),
        }
    }

    /// The same, with a set as its array, and whether it is one.
    pub(super) fn variadic_value(
        &mut self,
        function: &ast::ObjectName,
        arguments: &[FunctionArg],
        site: &Site<'_>,
    ) -> Result<Option<(Typed, bool)>> {
        let (first, array) = match arguments {
            [
                first @ ..,
                FunctionArg::Named {
                    name,
                    arg: FunctionArgExpr::Expr(array),
                    ..
                },
            ] if syntax::is_variadic(name) => (first, array),
            _ => return Ok(None),
        };
        let first = super::from_functions::plain_arguments(first)?
            .into_iter()
            .map(|it| self.expr(it, site));
        let mut arguments = first.collect::<Result<Vec<_>>>()?;
        let array = self.expr(array, site)?;
        let element = array
            .ty
            .element_type()
            .or(array.is_unknown().then_some(SqlType::Text));
        let element = element.ok_or_else(|| {
            Error::new(
                SqlState::DATATYPE_MISMATCH,
                "VARIADIC argument must be an array",
            )
        })?;
        let name = super::names::function_label(function);
        let is_set = is_set_returning(&name);
        let types: Vec<SqlType> = arguments
            .iter()
            .map(|it| it.ty.clone())
            .chain([element])
            .collect();
        let chosen = choose(
            variadic(&name).map_or(&[], std::slice::from_ref),
            &types,
            false,
        )?;
        let mut chosen = chosen.ok_or_else(|| undefined_function(&name, &types))?;
        let last = &mut chosen.arguments[arguments.len()];
        *last = SqlType::array_of(last.clone());
        arguments.extend([
            array,
            Typed::new(
                literal(&Datum::Text(name.into()), &SqlType::Text)?,
                SqlType::Text,
            ),
        ]);
        chosen.arguments.push(SqlType::Text);
        self.has_effects |= WITH_EFFECTS.contains(&chosen.function.name);
        let function = ScalarFunction {
            // That a function waits is known by its name.
            name: match chosen.function.waits() {
                true => chosen.function.name,
                false => "variadic",
            },
            evaluate: spread,
            kernel: None,
            ..chosen.function.clone()
        };
        self.saw_volatility(function.volatility);
        let (arguments, types) = self.arguments(arguments, chosen.arguments)?;
        let value = Typed::new(
            FunctionUdf::new(Arc::new(function), types, chosen.returns.clone()).call(arguments),
            chosen.returns,
        );
        Ok(Some((value, is_set)))
    }
}

/// The last argument is the function's name.
fn spread(ctx: &StatementContext, arguments: &[Datum]) -> Result<Datum> {
    let (all, name) = match arguments {
        [first @ .., Datum::Array(rest), Datum::Text(name)] => {
            ([first, &rest.elements].concat(), name)
        }
        [first @ .., Datum::Null, Datum::Text(name)] if &**name == "format" => {
            (first.to_vec(), name)
        }
        _ => return Ok(Datum::Null),
    };
    let function = variadic(name).filter(|it| !(it.strict && all.iter().any(Datum::is_null)));
    match function {
        // Its answer is kept under the site of this call.
        Some(it) if it.waits() => (it.evaluate)(ctx, &all),
        Some(it) => it.call(ctx, &all),
        None => Ok(Datum::Null),
    }
}

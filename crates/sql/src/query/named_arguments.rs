//! `make_interval(days => 3)`: arguments by their names.

use super::binder::Binder;
use super::coerce::CastContext;
use super::expressions::Site;
use super::names::{fold, object_name};
use super::type_names::sql_type;
use sqlparser::ast;
use types::{Error, Result, SqlState};

/// A line has built-in functions, a colon, and their parameters (`pg_proc.proargnames`), some with `=` and a default.
/// If the last ones are left out and have none, the call is of a shorter overload.
/// Where overloads have different names in one place, each has `::` and its type, so that the name chooses among them.
const SIGNATURES: &str = include_str!("named_arguments.txt");

impl Binder<'_> {
    /// The call with its arguments in order; `None` if none has a name.
    pub(super) fn call_in_order(
        &mut self,
        function: &ast::Function,
        site: &Site<'_>,
    ) -> Result<Option<ast::Function>> {
        let ast::FunctionArguments::List(list) = &function.args else {
            return Ok(None);
        };
        let Some(args) = self.arguments_in_order(&function.name, &list.args, site)? else {
            return Ok(None);
        };
        let mut ordered = function.clone();
        if let ast::FunctionArguments::List(list) = &mut ordered.args {
            list.args = args;
        }
        Ok(Some(ordered))
    }

    /// The same for the arguments alone.
    pub(super) fn arguments_in_order(
        &mut self,
        function: &ast::ObjectName,
        arguments: &[ast::FunctionArg],
        site: &Site<'_>,
    ) -> Result<Option<Vec<ast::FunctionArg>>> {
        let is_named =
            |argument: &ast::FunctionArg| !matches!(argument, ast::FunctionArg::Unnamed(_));
        let Some(first) = arguments.iter().position(is_named) else {
            return Ok(None);
        };
        let mut path = object_name(function);
        let name = path.pop().unwrap_or_default();
        if let Some(schema) = path
            .last()
            .filter(|it| !["pg_catalog", "phantom"].contains(&it.as_str()))
        {
            let message = format!("function {schema}.{name} does not exist");
            return Err(Error::new(SqlState::UNDEFINED_FUNCTION, message));
        }
        if !arguments[first..].iter().all(is_named) {
            return Err(Error::syntax(
                "positional argument cannot follow named argument",
            ));
        }
        let signatures = SIGNATURES
            .lines()
            .filter_map(|line| line.split_once(": "))
            .filter(|(functions, _)| functions.split(' ').any(|it| it == name));
        for (_, parameters) in signatures {
            if let Some(mut ordered) = fitted(arguments, parameters)
                && self.cast_to_parameters(&mut ordered, parameters, site)?
            {
                return Ok(Some(ordered));
            }
        }
        let message = format!("function {name} with these argument names does not exist");
        Err(Error::new(SqlState::UNDEFINED_FUNCTION, message)
            .hint("Check the names and types, and the search path."))
    }

    /// Casts the arguments whose parameters have types. `false`: one of these casts is not implicit.
    fn cast_to_parameters(
        &mut self,
        arguments: &mut [ast::FunctionArg],
        parameters: &str,
        site: &Site<'_>,
    ) -> Result<bool> {
        let pairs = arguments.iter_mut().zip(parameters.split(' '));
        for (argument, parameter) in pairs.filter(|it| it.1.contains("::")) {
            let mut cast = syntax::expression(parameter).expect("it is written as a cast");
            if let ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(value)) = argument
                && let ast::Expr::Cast {
                    expr, data_type, ..
                } = &mut cast
            {
                let (given, wanted) = (self.expr(value, site)?, sql_type(data_type)?);
                if !given.is_unknown() && !self.can_cast(&given.ty, &wanted, CastContext::Implicit)
                {
                    return Ok(false);
                }
                **expr = value.clone();
                *value = cast;
            }
        }
        Ok(true)
    }
}

/// The arguments in the order of these parameters, if they fit them.
fn fitted(arguments: &[ast::FunctionArg], parameters: &str) -> Option<Vec<ast::FunctionArg>> {
    let parameters = Vec::from_iter(parameters.split(' ').map(|it| match it.split_once('=') {
        Some((name, default)) => (name, Some(default)),
        None => (it.split_once("::").map_or(it, |(name, _)| name), None),
    }));
    let mut values = vec![None; parameters.len()];
    for (at, argument) in arguments.iter().enumerate() {
        let (at, value) = match argument {
            ast::FunctionArg::Unnamed(value) => (at, value),
            ast::FunctionArg::Named { name, arg, .. } => {
                let name = fold(name);
                (
                    parameters.iter().position(|(known, _)| *known == name)?,
                    arg,
                )
            }
            ast::FunctionArg::ExprNamed { .. } => return None,
        };
        if Option::replace(values.get_mut(at)?, value.clone()).is_some() {
            return None;
        }
    }
    for (value, (_, default)) in values.iter_mut().zip(parameters) {
        if let Some(default) = default.filter(|_| value.is_none()) {
            let default = syntax::expression(default).expect("the defaults are constants");
            *value = Some(ast::FunctionArgExpr::Expr(default));
        }
    }
    values.truncate(values.iter().rposition(Option::is_some)? + 1);
    values
        .into_iter()
        .map(|it| it.map(ast::FunctionArg::Unnamed))
        .collect()
}

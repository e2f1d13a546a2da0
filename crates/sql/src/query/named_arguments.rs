//! `make_interval(days => 3)`: arguments by their names.

use super::names::{fold, object_name};
use sqlparser::ast;
use types::{Error, Result, SqlState};

/// A line has built-in functions, a colon, and their parameters (`pg_proc.proargnames`), some with `=` and a default.
/// If the last ones are left out and have none, the call is of a shorter overload.
const SIGNATURES: &str = include_str!("named_arguments.txt");

/// The call with its arguments in order; `None` if none has a name.
pub(super) fn in_order(function: &ast::Function) -> Result<Option<ast::Function>> {
    let ast::FunctionArguments::List(list) = &function.args else {
        return Ok(None);
    };
    let Some(args) = arguments_in_order(&function.name, &list.args)? else {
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
    function: &ast::ObjectName,
    arguments: &[ast::FunctionArg],
) -> Result<Option<Vec<ast::FunctionArg>>> {
    let is_named = |argument: &ast::FunctionArg| !matches!(argument, ast::FunctionArg::Unnamed(_));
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
    let ordered = SIGNATURES
        .lines()
        .filter_map(|line| line.split_once(": "))
        .filter(|(functions, _)| functions.split(' ').any(|it| it == name))
        .find_map(|(_, parameters)| fitted(arguments, parameters));
    ordered.map(Some).ok_or_else(|| {
        let message = format!("function {name} with these argument names does not exist");
        Error::new(SqlState::UNDEFINED_FUNCTION, message)
            .hint("Check the names, and the search path.")
    })
}

/// The arguments in the order of these parameters, if they fit them.
fn fitted(arguments: &[ast::FunctionArg], parameters: &str) -> Option<Vec<ast::FunctionArg>> {
    let parameters = Vec::from_iter(parameters.split(' ').map(|it| match it.split_once('=') {
        Some((name, default)) => (name, Some(default)),
        None => (it, None),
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

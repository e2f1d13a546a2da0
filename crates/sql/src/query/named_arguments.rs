//! `make_interval(days => 3)`: arguments by their names.

use super::names::{fold, object_name};
use sqlparser::ast;
use types::{Error, Result, SqlState};

/// An argument's name, and its value if it is left out.
type Parameter = (&'static str, Option<&'static str>);

/// Functions whose arguments have names (`pg_proc.proargnames`).
const SIGNATURES: &[(&str, &[Parameter])] = &[
    (
        "make_interval",
        &[
            ("years", Some("0")),
            ("months", Some("0")),
            ("weeks", Some("0")),
            ("days", Some("0")),
            ("hours", Some("0")),
            ("mins", Some("0")),
            ("secs", Some("0.0")),
        ],
    ),
    (
        "make_date",
        &[("year", None), ("month", None), ("day", None)],
    ),
    ("make_time", &[("hour", None), ("min", None), ("sec", None)]),
    (
        "make_timestamp",
        &[
            ("year", None),
            ("month", None),
            ("mday", None),
            ("hour", None),
            ("min", None),
            ("sec", None),
        ],
    ),
    (
        "pg_stat_statements_reset",
        &[
            ("userid", Some("0")),
            ("dbid", Some("0")),
            ("queryid", Some("0")),
            ("minmax_only", Some("false")),
        ],
    ),
    (
        "jsonb_set",
        &[
            ("jsonb_in", None),
            ("path", None),
            ("replacement", None),
            ("create_if_missing", Some("true")),
        ],
    ),
    (
        "jsonb_insert",
        &[
            ("jsonb_in", None),
            ("path", None),
            ("replacement", None),
            ("insert_after", Some("false")),
        ],
    ),
];

/// Those of `jsonb_path_query` and its kin.
const OF_PATHS: &[Parameter] = &[
    ("target", None),
    ("path", None),
    ("vars", Some("'{}'")),
    ("silent", Some("false")),
];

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
    let signature = SIGNATURES.iter().find(|(known, _)| *known == name);
    let of_path = name.starts_with("jsonb_path_").then_some(&OF_PATHS);
    let Some(parameters) = signature.map(|(_, own)| own).or(of_path) else {
        let refusal = Error::unsupported(format!("calling {name} with named arguments"));
        return Err(refusal.hint("No function that has this name takes these arguments by name. Check the names, and the search path."));
    };
    let missing = || {
        let message = format!("function {name} with these argument names does not exist");
        Error::new(SqlState::UNDEFINED_FUNCTION, message)
    };
    let mut values: Vec<Option<ast::FunctionArg>> = vec![None; parameters.len()];
    for (at, argument) in arguments.iter().enumerate() {
        let (at, value) = match argument {
            ast::FunctionArg::Unnamed(value) if at < first => (at, value),
            ast::FunctionArg::Unnamed(_) => {
                return Err(Error::syntax(
                    "positional argument cannot follow named argument",
                ));
            }
            ast::FunctionArg::Named { name, arg, .. } => {
                let name = fold(name);
                let place = parameters.iter().position(|(known, _)| *known == name);
                (place.ok_or_else(missing)?, arg)
            }
            ast::FunctionArg::ExprNamed { .. } => return Err(missing()),
        };
        match values.get_mut(at) {
            Some(place @ None) => *place = Some(ast::FunctionArg::Unnamed(value.clone())),
            _ => return Err(missing()),
        }
    }
    let mut args = Vec::with_capacity(values.len());
    for (value, (_, default)) in values.into_iter().zip(*parameters) {
        args.push(match (value, default) {
            (Some(value), _) => value,
            (None, Some(default)) => {
                let parsed = syntax::expression(default);
                let expr = parsed.map_err(|_| Error::internal("a default that is no value"))?;
                ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(expr))
            }
            (None, None) => return Err(missing()),
        });
    }
    Ok(Some(args))
}

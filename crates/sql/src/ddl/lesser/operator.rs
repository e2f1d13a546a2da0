//! What CREATE OPERATOR and ALTER OPERATOR … SET say.

use super::{boolean, held_type, written};
use crate::access::Privileges;
use crate::catalog::lesser::{Backing, Definition, Operator};
use crate::catalog::polymorphic::{Shape, shape_of};
use crate::catalog::routines::pseudo;
use crate::ddl::DdlContext;
use crate::ddl::names::object_name;
use crate::functions::{ArgType, ReturnType, ScalarFunction};
use sqlparser::ast::ObjectName;
use syntax::lesser::{OptionValue, Options};
use txn::kv::LockMode;
use types::routine::RoutineKind;
use types::{Error, Result, SqlState, SqlType};

pub(super) async fn defined(d: &mut DdlContext<'_>, options: &Options) -> Result<Definition> {
    let (mut left_type, mut right_type, mut function) = (None, None, None);
    let mut hints = Vec::new();
    for (name, value) in options {
        match (name.as_str(), value) {
            ("leftarg", OptionValue::Type(given)) => left_type = Some(held_type(d, given).await?),
            ("rightarg", OptionValue::Type(given)) => right_type = Some(held_type(d, given).await?),
            ("leftarg" | "rightarg", _) => {}
            ("function" | "procedure", _) => {
                function = Some(syntax::routine_name(&written(name, value)?)?.name);
            }
            ("commutator" | "negator" | "restrict" | "join" | "hashes" | "merges", _) => {
                hints.push((name.clone(), value.clone()));
            }
            _ => d.warning(SqlState::SYNTAX_ERROR, unknown(name)),
        }
    }
    let function = function.ok_or_else(|| invalid("operator function must be specified"))?;
    let right_type = right_type.ok_or_else(|| match left_type {
        None => invalid("operator argument types must be specified"),
        Some(_) => invalid("operator right argument type must be specified")
            .detail("Postfix operators are not supported."),
    })?;
    let types = Vec::from_iter(left_type.into_iter().chain([right_type]));
    let (backing, returns) = backing(d, &function, &types).await?;
    let mut own = Operator {
        left_type,
        right_type,
        returns,
        backing,
        commutator: None,
        negator: None,
        hashes: false,
        merges: false,
    };
    alter(&mut own, &hints)?;
    Ok(Definition::Operator(own))
}

/// Sets what PostgreSQL's planner is told of an operator. The functions that estimate are not kept.
pub(super) fn alter(own: &mut Operator, options: &Options) -> Result<()> {
    for (name, value) in options {
        let symbol = || match value {
            OptionValue::Name(other) => crate::query::names::object_name(other).pop(),
            _ => None,
        };
        let (is_for_two, is_for_conditions) = match name.as_str() {
            "commutator" => {
                own.commutator = symbol();
                (true, false)
            }
            "negator" => {
                own.negator = symbol();
                (false, true)
            }
            "hashes" => {
                own.hashes = boolean(name, value)?;
                (own.hashes, own.hashes)
            }
            "merges" => {
                own.merges = boolean(name, value)?;
                (own.merges, own.merges)
            }
            "restrict" | "join" if *value == OptionValue::Absent => (false, false),
            "restrict" | "join" => (name == "join", true),
            _ => return Err(Error::syntax(unknown(name))),
        };
        let ability = match name.as_str() {
            "restrict" => "have restriction selectivity".to_string(),
            "join" => "have join selectivity".to_string(),
            "hashes" => "hash".to_string(),
            "merges" => "merge join".to_string(),
            other => format!("have {other}s"),
        };
        if is_for_two && own.left_type.is_none() {
            return Err(invalid(format!("only binary operators can {ability}")));
        }
        if is_for_conditions && own.returns != SqlType::Bool.oid() {
            return Err(invalid(format!("only boolean operators can {ability}")));
        }
    }
    Ok(())
}

/// The function of this name that takes just these types, and the type of its result.
async fn backing(
    d: &mut DdlContext<'_>,
    function: &ObjectName,
    types: &[u32],
) -> Result<(Backing, u32)> {
    let (schema, name) = object_name(d, function)?;
    if schema.as_deref().is_none_or(|it| it == "pg_catalog") {
        let planner = d.analyser.planner_for(d.catalog)?;
        let mut overloads = planner.registry.overloads(&name).iter();
        if let Some(returns) = overloads.find_map(|it| result_for(it, types)) {
            return Ok((Backing::BuiltIn(name), returns));
        }
    }
    let routine = {
        let rights = d.rights();
        schema.iter().try_for_each(|it| rights.use_schema(it))?;
        let path = rights.usable(&d.statement.settings.search_path);
        let named = (d.catalog).resolve_routines(d.database, &path, schema.as_deref(), &name);
        let Some(routine) = named.into_iter().find(|it| it.input_types() == types) else {
            if crate::query::extension_calls::find(d.catalog, d.database, &path, function).is_some()
            {
                return Err(Error::unsupported(
                    "an operator with a function of an extension",
                ));
            }
            let types = Vec::from_iter(types.iter().map(|it| d.catalog.declared_name(&path, *it)));
            let message = format!("function {function}({}) does not exist", types.join(", "));
            return Err(Error::new(SqlState::UNDEFINED_FUNCTION, message));
        };
        rights.require(routine.object(), Privileges::EXECUTE)?;
        routine
    };
    if routine.kind != RoutineKind::Function || routine.returns_set {
        return Err(Error::unsupported(
            "an operator whose function gives no single value",
        ));
    }
    d.lock_routine(routine.oid, LockMode::KeyShare).await?;
    Ok((
        Backing::Own {
            function: routine.oid,
        },
        routine.returns,
    ))
}

/// `None` unless the function is declared with these types.
fn result_for(function: &ScalarFunction, types: &[u32]) -> Option<u32> {
    let fits = |(declared, given): (&ArgType, &u32)| match declared {
        ArgType::Exact(own) => own.oid() == *given,
        ArgType::AnyElement => matches!(shape_of(*given), Some(Shape::Element | Shape::Scalar)),
        ArgType::AnyArray => shape_of(*given) == Some(Shape::Array),
        ArgType::Any => false,
    };
    if function.arguments.len() != types.len() || !function.arguments.iter().zip(types).all(fits) {
        return None;
    }
    match &function.returns {
        ReturnType::Exact(own) => Some(own.oid()),
        ReturnType::Element => Some(pseudo::ANY_ELEMENT),
        ReturnType::ArrayOfElement => Some(pseudo::ANY_ARRAY),
        ReturnType::SameAs(at) => types.get(*at).copied(),
    }
}

fn unknown(option: &str) -> String {
    format!("operator attribute \"{option}\" not recognized")
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_FUNCTION_DEFINITION, message)
}

//! CREATE [OR REPLACE] FUNCTION and PROCEDURE.

use super::{invalid, set_attribute};
use crate::catalog::descriptor::Descriptor;
use crate::catalog::polymorphic::{Polymorphic, Shape, kind_of};
use crate::catalog::routines::{Language, Parameter, Routine, pseudo};
use crate::catalog::store::{self, NameKind};
use crate::ddl::DdlContext;
use crate::ddl::names::{ident, object_name};
use crate::dml;
use crate::query::Planner;
use crate::routines::{Callee, Variables, program};
use parking_lot::Mutex;
use std::sync::Arc;
use syntax::{CreateRoutine, RoutineOption, Statement};
use types::routine::{Mode, RoutineKind};
use types::{Error, Result, SqlState, SqlType};

/// As in PostgreSQL.
const MAX_INPUTS: usize = 100;

/// `extension`: the one whose script this is, and that has the routine built in.
pub(in crate::ddl) async fn create(
    d: &mut DdlContext<'_>,
    create: &CreateRoutine,
    extension: Option<&str>,
) -> Result<()> {
    let (schema, name) = object_name(d, &create.name)?;
    let mut routine = Routine {
        database: d.database,
        schema: d.creation_schema(schema.as_deref()).await?.oid,
        name,
        owner: d.owner(),
        kind: create.kind,
        returns_set: create.returns_set,
        ..Routine::default()
    };
    create
        .options
        .iter()
        .try_for_each(|option| set_attribute(d, &mut routine, option))?;
    if let Some(extension) = extension {
        (routine.language, routine.body) = (Language::Internal, extension.into());
    } else if create.kind != RoutineKind::Aggregate {
        (routine.language, routine.body) = body(d, create)?;
    }
    create
        .parameters
        .iter()
        .try_for_each(|parameter| add_parameter(d, &mut routine, parameter))?;
    match create.kind {
        RoutineKind::Aggregate => super::aggregate::complete(d, &mut routine, &create.options)?,
        _ => routine.returns = result_type(d, &routine, create)?,
    }
    let key = store::name_key(NameKind::Routine, routine.schema, &routine.identity());
    match store::lock_name(d.txn, &key, d.wait)
        .await?
        .filter(|_| create.or_replace)
    {
        Some(oid) => {
            let old = d.lock_own_routine(oid).await?;
            check_replacement(&old, &routine).map_err(|error| {
                let signature = d
                    .catalog
                    .routine_signature(&d.statement.settings.search_path, &old);
                error.hint(format!(
                    "Use DROP {} {signature} first.",
                    old.kind.name().to_uppercase()
                ))
            })?;
            (routine.oid, routine.owner, routine.comment) = (oid, old.owner, old.comment);
        }
        None => {
            routine.oid = d.ids.object_id().await?;
            d.claim_name(
                NameKind::Routine,
                routine.schema,
                &routine.identity(),
                routine.oid,
            )
            .await?;
        }
    }
    d.put(Descriptor::Routine(routine.clone()))?;
    let is_checked = routine.language == Language::StandardSql
        || d.statement
            .effects
            .setting("check_function_bodies")
            .as_deref()
            != Some("off");
    let calls = Mutex::default();
    if is_checked && routine.aggregate.is_none() && extension.is_none() {
        let mut planner = d.analyser.planner_for(d.catalog)?;
        planner.surrounding.calls = Some(&calls);
        check_body(&planner, &Arc::new(routine.clone()))?;
    }
    if routine.language == Language::StandardSql {
        super::standard_body::bind(d, &mut routine, &calls.into_inner())?;
        d.put(Descriptor::Routine(routine))?;
    }
    Ok(())
}

fn body(d: &mut DdlContext<'_>, create: &CreateRoutine) -> Result<(Language, String)> {
    let (mut language, mut bodies) = (None, Vec::new());
    for option in &create.options {
        match option {
            RoutineOption::Language(name) => language = Some(name.to_lowercase()),
            RoutineOption::Body(body, symbol) => {
                bodies.push((false, body.clone(), symbol.as_deref()));
            }
            RoutineOption::StandardBody(body) => bodies.push((true, body.clone(), None)),
            _ => {}
        }
    }
    let (is_standard, body, symbol) = bodies
        .pop()
        .ok_or_else(|| invalid("no function body specified"))?;
    match (language.as_deref(), is_standard) {
        _ if !bodies.is_empty() => Err(invalid("duplicate function body specified")),
        (None | Some("sql"), true) => Ok((Language::StandardSql, body)),
        (_, true) => Err(invalid(
            "inline SQL function body only valid for language SQL",
        )),
        (None, _) => Err(invalid("no language specified")),
        (Some("sql"), _) => Ok((Language::Sql, body)),
        (Some("plpgsql"), _) => Ok((Language::Plpgsql, body)),
        (Some(other @ ("c" | "internal")), _) if !d.is_superuser() => Err(Error::new(
            SqlState::INSUFFICIENT_PRIVILEGE,
            format!("permission denied for language {other}"),
        )),
        (Some("c"), _)
            if body.trim_start_matches("$libdir/") == "unaccent"
                && symbol == Some("unaccent_dict") =>
        {
            Ok((Language::Sql, unaccent_body(d, create.parameters.len())?))
        }
        (Some(other @ ("c" | "internal")), _) => {
            Err(Error::unsupported(format!("language \"{other}\"")))
        }
        (Some(other), _) => Err(Error::new(
            SqlState::UNDEFINED_OBJECT,
            format!("language \"{other}\" does not exist"),
        )
        .hint("Functions can be written in sql and plpgsql.")),
    }
}

/// `unaccent` is only stable in PostgreSQL. To index it, schemas commonly declare its function in C once more, as immutable.
fn unaccent_body(d: &mut DdlContext<'_>, parameters: usize) -> Result<String> {
    let extension = d
        .catalog
        .extension_by_name(d.database, "unaccent")
        .ok_or_else(|| Error::unsupported("the library of unaccent without its extension"))?;
    let schema = d
        .catalog
        .schema(extension.schema)
        .map_or("pg_catalog", |it| it.name.as_str());
    let arguments = if parameters == 1 { "$1" } else { "$1, $2" };
    let body = format!(
        "SELECT {}.unaccent({arguments})",
        crate::ddl::quote_ident(schema)
    );
    d.notice("the function is kept in language sql, as a call of unaccent");
    Ok(body)
}

fn add_parameter(
    d: &DdlContext<'_>,
    routine: &mut Routine,
    given: &syntax::Parameter,
) -> Result<()> {
    let (mode, type_oid) = (given.mode, d.declared_oid(&given.declared)?);
    let name = given.name.as_ref().map(ident).unwrap_or_default();
    let sql_type = d
        .catalog
        .declared_type(type_oid, Some(&Polymorphic::stand_in()))?;
    let collides = |it: &Parameter| {
        it.name == name
            && (routine.language == Language::Plpgsql
                || it.mode.is_input() && mode.is_input()
                || it.mode.is_output() && mode.is_output())
    };
    if !name.is_empty() && routine.parameters.iter().any(collides) {
        return Err(invalid(format!(
            "parameter name \"{name}\" used more than once"
        )));
    }
    if mode.is_input() && routine.inputs().count() == MAX_INPUTS {
        return Err(Error::new(
            SqlState::TOO_MANY_ARGUMENTS,
            format!("functions cannot have more than {MAX_INPUTS} arguments"),
        ));
    }
    let last = routine.inputs().last().filter(|_| mode.is_input());
    for (is_wrong, message) in [
        (
            mode == Mode::Variadic && !sql_type.is_array(),
            "VARIADIC parameter must be an array",
        ),
        (
            last.is_some_and(|it| it.mode == Mode::Variadic),
            "VARIADIC parameter must be the last input parameter",
        ),
        (
            given.default.is_some() && !mode.is_input(),
            "only input parameters can have default values",
        ),
        (
            given.default.is_none() && last.is_some_and(|it| it.default.is_some()),
            "input parameters after one with a default value must also have defaults",
        ),
    ] {
        if is_wrong {
            return Err(invalid(message));
        }
    }
    let mut default = given.default.clone();
    if let Some(default) = &mut default {
        let target = Some(&sql_type).filter(|_| !pseudo::is_polymorphic(type_oid));
        let analyse = |it: &_| d.analyser.expression(d.catalog, None, it, target);
        analyse(&*default)?;
        *default = crate::ddl::time_literals::fixed(d, &*default, analyse);
        crate::ddl::definition_types::bind_expression(d, default);
    }
    routine.parameters.push(Parameter {
        name,
        mode,
        type_oid,
        default: default.map(|it| it.to_string()),
    });
    Ok(())
}

fn result_type(d: &DdlContext<'_>, routine: &Routine, create: &CreateRoutine) -> Result<u32> {
    let of_outputs = match routine.returns_outputs() {
        true => Some(SqlType::Record.oid()),
        false => routine.outputs().next().map(|(_, it)| it.type_oid),
    };
    let returns = match (
        create
            .returns
            .as_ref()
            .map(|it| d.declared_oid(it))
            .transpose()?,
        of_outputs,
    ) {
        (Some(said), Some(needed)) if said != needed => {
            return Err(invalid(format!(
                "function result type must be {} because of OUT parameters",
                d.catalog.declared_name(&[], needed)
            )));
        }
        (Some(returns), _) | (_, Some(returns)) => returns,
        _ if routine.kind == RoutineKind::Procedure => SqlType::Void.oid(),
        _ => return Err(invalid("function result type must be specified")),
    };
    // An element type does not tell which range is meant.
    let is_range = |shape| matches!(shape, Shape::Range | Shape::Multirange);
    let is_determined = |oid| {
        kind_of(oid).is_none_or(|(family, shape)| {
            let mut inputs = routine.inputs().filter_map(|it| kind_of(it.type_oid));
            inputs.any(|(other, given)| other == family && (is_range(given) || !is_range(shape)))
        })
    };
    match returns {
        pseudo::EVENT_TRIGGER if routine.language != Language::Plpgsql => {
            Err(invalid("SQL functions cannot return type event_trigger"))
        }
        pseudo::EVENT_TRIGGER if !routine.parameters.is_empty() || routine.returns_set => Err(
            invalid("event trigger functions cannot have declared arguments"),
        ),
        pseudo::TRIGGER if matches!(routine.language, Language::Sql | Language::StandardSql) => {
            Err(invalid("SQL functions cannot return type trigger"))
        }
        pseudo::TRIGGER if !routine.parameters.is_empty() || routine.returns_set => Err(invalid(
            "trigger functions cannot have declared arguments or return a set",
        )),
        _ if !routine.types().chain([returns]).all(is_determined) => {
            Err(invalid("cannot determine result data type"))
        }
        _ => Ok(returns),
    }
}

/// What views and other definitions rely on has to stay.
fn check_replacement(old: &Routine, new: &Routine) -> Result<()> {
    let columns = |it: &Routine| -> Vec<_> {
        it.outputs()
            .filter(|_| it.returns_outputs())
            .map(|(_, it)| (it.name.clone(), it.type_oid))
            .collect()
    };
    if old.kind != new.kind {
        return Err(Error::new(
            SqlState::WRONG_OBJECT_TYPE,
            "cannot change routine kind",
        ));
    }
    if (old.returns, old.returns_set, columns(old)) != (new.returns, new.returns_set, columns(new))
    {
        return Err(invalid("cannot change return type of existing function"));
    }
    for (old, new) in old.inputs().zip(new.inputs()) {
        if !old.name.is_empty() && old.name != new.name {
            return Err(invalid(format!(
                "cannot change name of input parameter \"{}\"",
                old.name
            )));
        }
        if old.default.is_some() && new.default.is_none() {
            return Err(invalid(
                "cannot remove parameter defaults from existing function",
            ));
        }
    }
    Ok(())
}

/// Reads the body. Statements of a function in SQL are planned, too, where their types and names are known by now.
pub(super) fn check_body(planner: &Planner<'_>, routine: &Arc<Routine>) -> Result<()> {
    let program = program(routine)?;
    // The names in a standard body are looked up now, whatever the routine sets when it runs.
    let has_own_path = routine.language != Language::StandardSql
        && routine
            .settings
            .iter()
            .any(|(name, _)| name == "search_path");
    if routine.types().any(pseudo::is_polymorphic) || has_own_path {
        return Ok(());
    }
    let callee = Callee::new(planner.catalog, routine, None)?;
    callee.check_steps(&program.steps)?;
    let types = callee.variable_types(
        &program,
        planner.catalog,
        planner.database,
        &planner.settings.search_path,
    )?;
    if routine.language == Language::Plpgsql {
        return Ok(());
    }
    let mut columns = None;
    for fragment in &program.fragments {
        let mut variables = Variables::new(&program, &fragment.references, |at| types[at].clone());
        variables
            .within
            .extend(planner.surrounding.is_stored.then_some(routine.oid));
        let mut planner = Planner { ..*planner };
        planner.surrounding.variables = Some(&variables);
        let planned = match &variables.expand(&fragment.statement) {
            Statement::Query(query) => planner
                .query(query, &variables.declared())
                .map(|it| Some(it.columns)),
            Statement::Change(change) => {
                dml::plan(&planner, change, &variables.declared()).map(|it| it.returning)
            }
            Statement::ChangeWith(query) => {
                dml::with::plan(&planner, query, &variables.declared()).map(|it| it.columns)
            }
            _ => Ok(None),
        };
        columns = match planned {
            // It is refused when it runs, as in PL/pgSQL.
            Err(refusal) if refusal.state == SqlState::FEATURE_NOT_SUPPORTED => return Ok(()),
            _ if fragment.is_expression || matches!(fragment.statement, Statement::Refused(_)) => {
                return planned.map(drop);
            }
            planned => planned?,
        };
    }
    callee.check_result(columns.as_deref())
}

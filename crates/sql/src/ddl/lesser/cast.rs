//! CREATE CAST, and how statements find a cast.

use super::{held_type, invalid, put, type_oid};
use crate::catalog::descriptor::PG_CATALOG_OID;
use crate::catalog::lesser::{Cast, Definition, Lesser};
use crate::catalog::polymorphic::Polymorphic;
use crate::catalog::routines::{Routine, pseudo};
use crate::catalog::store::BOOTSTRAP_ROLE_OID;
use crate::ddl::DdlContext;
use crate::ddl::routine::kept_calls::texts_with_cast;
use sqlparser::ast::DataType;
use syntax::RoutineName;
use syntax::lesser::CastMethod;
use txn::kv::LockMode;
use types::packed::{citext::CITEXT, inet, xml::XML};
use types::routine::RoutineKind;
use types::{CastContext, Error, Result, SqlState, SqlType};

pub(super) async fn create(
    d: &mut DdlContext<'_>,
    [source, target]: [&DataType; 2],
    method: &CastMethod,
    context: CastContext,
) -> Result<()> {
    let mut cast = Cast {
        source_type: held_type(d, source).await?,
        target_type: held_type(d, target).await?,
        function: None,
        context,
    };
    let (from, to) = (
        side(d, "source", cast.source_type)?,
        side(d, "target", cast.target_type)?,
    );
    must_own(d, &cast)?;
    // Values never have a domain as their type.
    let sides = [
        ("source", &from, cast.source_type),
        ("target", &to, cast.target_type),
    ];
    let domain = sides
        .into_iter()
        .find(|(_, values, oid)| values.oid() != *oid);
    if let Some((side, ..)) = domain {
        let message = format!("cast will be ignored because the {side} data type is a domain");
        d.warning(SqlState::WRONG_OBJECT_TYPE, message);
    }
    if let CastMethod::Function(name) = method {
        let routine = d
            .require_routine(name)
            .map_err(|error| built_in_or(d, name, error))?;
        check_function(d, &routine, &from, &to)?;
        cast.function = Some(d.lock_routine(routine.oid, LockMode::KeyShare).await?.oid);
    }
    if cast.source_type == cast.target_type {
        return Err(invalid(
            "source data type and target data type are the same",
        ));
    }
    if domain.is_none() && is_built_in(&from, &to) {
        return Err(exists(d, &cast));
    }
    if *method == CastMethod::Relabelling {
        through_text(d, [&from, &to])?;
    }
    let (oid, has_function) = (d.ids.object_id().await?, cast.function.is_some());
    let own = Lesser {
        oid,
        schema: PG_CATALOG_OID,
        name: String::new(),
        owner: BOOTSTRAP_ROLE_OID,
        comment: None,
        definition: Definition::Cast(cast),
    };
    put(d, own)?;
    // They are kept as text, and would mean something else from now on.
    if has_function && domain.is_none() && !texts_with_cast(d, oid)?.is_empty() {
        return Err(Error::unsupported(
            "a cast with a function between types that a definition converts already",
        )
        .hint("Create the cast before the views, indexes and constraints that convert between its types."));
    }
    Ok(())
}

/// WITHOUT FUNCTION. Programs whose drivers send JSON as strings make such casts, and mean the value with the same text.
fn through_text(d: &mut DdlContext<'_>, sides: [&SqlType; 2]) -> Result<()> {
    if !d.is_superuser() {
        let message = "must be superuser to create a cast WITHOUT FUNCTION";
        return Err(crate::access::denied(message.to_string()));
    }
    let is_text = |it: &SqlType| it.is_string() || matches!(it, SqlType::Json | SqlType::Jsonb);
    if !sides.into_iter().all(is_text) {
        let what = "a cast WITHOUT FUNCTION of other types than strings and JSON";
        return Err(Error::unsupported(what));
    }
    d.notice("the cast is kept as one WITH INOUT");
    Ok(())
}

/// One that the role may change.
pub(super) fn owned(d: &DdlContext<'_>, [source, target]: [&DataType; 2]) -> Result<Lesser> {
    let types = [type_oid(d, source)?, type_oid(d, target)?];
    let mut all = d.catalog.lesser_objects(d.database).iter();
    let found = all.find_map(|own| Some((own, own.cast().filter(|_| own.signature() == types)?)));
    let (own, cast) = found.ok_or_else(|| {
        let message = format!("{} does not exist", named(d, types));
        Error::new(SqlState::UNDEFINED_OBJECT, message)
    })?;
    must_own(d, cast)?;
    Ok(own.clone())
}

pub(super) fn exists(d: &DdlContext<'_>, cast: &Cast) -> Error {
    let name = named(d, [cast.source_type, cast.target_type]);
    Error::new(SqlState::DUPLICATE_OBJECT, format!("{name} already exists"))
}

fn named(d: &DdlContext<'_>, types: [u32; 2]) -> String {
    let [source, target] = types.map(|it| shown(d, it));
    format!("cast from type {source} to type {target}")
}

fn shown(d: &DdlContext<'_>, oid: u32) -> String {
    d.catalog
        .declared_name(&d.statement.settings.search_path, oid)
}

/// The type of the values at one side.
fn side(d: &DdlContext<'_>, which: &str, oid: u32) -> Result<SqlType> {
    let found = d.catalog.sql_type(oid, -1);
    let found =
        found.filter(|it| !matches!(it, SqlType::Record | SqlType::Void | SqlType::Unknown));
    found.ok_or_else(|| {
        let message = format!("{which} data type {} is a pseudo-type", shown(d, oid));
        Error::new(SqlState::WRONG_OBJECT_TYPE, message)
    })
}

fn must_own(d: &DdlContext<'_>, cast: &Cast) -> Result<()> {
    let owns = |oid| {
        let named = d.catalog.listed_type(&d.statement.settings, oid);
        (d.rights()).inherits(named.map_or(BOOTSTRAP_ROLE_OID, |(it, _)| it.owner))
    };
    if owns(cast.source_type) || owns(cast.target_type) {
        return Ok(());
    }
    let (source, target) = (shown(d, cast.source_type), shown(d, cast.target_type));
    Err(crate::access::denied(format!(
        "must be owner of type {source} or type {target}"
    )))
}

fn built_in_or(d: &DdlContext<'_>, function: &RoutineName, missing: Error) -> Error {
    let name = crate::query::names::function_label(&function.name);
    match d.analyser.planner_for(d.catalog) {
        Ok(planner) if !planner.registry.overloads(&name).is_empty() => {
            Error::unsupported("a cast with a built-in function")
        }
        _ => missing,
    }
}

fn check_function(
    d: &DdlContext<'_>,
    routine: &Routine,
    from: &SqlType,
    to: &SqlType,
) -> Result<()> {
    // What needs no conversion: a domain and its base type, `varchar` and `text`.
    let is_like = |declared: u32, values: &SqlType| {
        let is_text = |it: &SqlType| matches!(it, SqlType::Text | SqlType::Varchar(_));
        let declared = d.catalog.sql_type(declared, -1);
        declared.is_some_and(|it| it.oid() == values.oid() || is_text(&it) && is_text(values))
    };
    let takes = |first: u32| {
        let call = Polymorphic::of([(first, from.clone())]);
        is_like(first, from) || pseudo::is_polymorphic(first) && call.is_some()
    };
    let fault = match routine.input_types()[..] {
        [] | [_, _, _, _, ..] => "cast function must take one to three arguments",
        [first, ..] if !takes(first) => {
            "argument of cast function must match or be binary-coercible from source data type"
        }
        [_, second, ..] if second != SqlType::Int4.oid() => {
            "second argument of cast function must be type integer"
        }
        [_, _, third] if third != SqlType::Bool.oid() => {
            "third argument of cast function must be type boolean"
        }
        _ if !is_like(routine.returns, to) => {
            "return data type of cast function must match or be binary-coercible to target data type"
        }
        _ if routine.kind != RoutineKind::Function => "cast function must be a normal function",
        _ if routine.returns_set => "cast function must not return a set",
        _ => return Ok(()),
    };
    Err(invalid(fault))
}

/// Whether there is a cast for just this pair. Those of all types through their text, and of all arrays, can be replaced.
fn is_built_in(from: &SqlType, to: &SqlType) -> bool {
    let is_text = |it: &SqlType| it.is_string() || CITEXT.is(it);
    match (is_text(from), is_text(to)) {
        (true, true) => true,
        (false, true) => {
            *from == SqlType::Bool
                || [&inet::INET, &inet::CIDR, &XML]
                    .iter()
                    .any(|it| it.is(from))
        }
        (true, false) => *to == SqlType::Regclass || XML.is(to),
        (false, false) => !from.is_array() && types::cast::can_cast(from, to).is_some(),
    }
}

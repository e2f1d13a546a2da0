//! Objects that have no descriptor: the built-in ones, those of extensions, and the types that come with arrays and relations.
//!
//! Lookups of descriptors do not find them. A definition that names one is refused as unsupported, and not as if it were misspelt.

use super::DdlContext;
use super::names::object_name;
use crate::catalog::descriptor::ObjectId;
use crate::catalog::row_types::row_type_of_catalog;
use crate::functions::extensions::Available;
use crate::pg_catalog::{extension_functions, function_names};
use crate::query::aggregates::is_aggregate;
use crate::query::type_names::in_catalog;
use sqlparser::ast::{DataType, ObjectName};
use std::fmt::Display;
use syntax::RoutineName;
use types::{Error, Result, SqlState};

/// `what`: its kind and name.
pub(super) fn refused(what: impl Display) -> Error {
    Error::unsupported(format!("a change of the built-in {what}"))
}

/// Of a name for which no descriptor was found.
pub(super) fn is_type(d: &DdlContext<'_>, name: &ObjectName) -> bool {
    let path = &d.statement.settings.search_path;
    let named = DataType::Custom(name.clone(), Vec::new());
    match in_catalog(&named, d.catalog, d.database, path) {
        Ok(_) => true,
        Err(error) => error.state == SqlState::FEATURE_NOT_SUPPORTED,
    }
}

/// The same for a relation. The indexes of catalogs are told by the form of their names.
pub(super) fn is_relation(schema: Option<&str>, name: &str) -> bool {
    let is_index = name.starts_with("pg_") && name.ends_with("_index");
    row_type_of_catalog(schema, name).is_some()
        || is_index && schema.is_none_or(|it| it == "pg_catalog")
}

/// Whether the `error` of its lookup means that the routine is built in or an extension's. Only the name is compared.
pub(super) fn is_routine(d: &DdlContext<'_>, wanted: &RoutineName, error: &Error) -> Result<bool> {
    let (schema, name) = object_name(d, &wanted.name)?;
    let registry = d.analyser.planner_for(d.catalog)?.registry;
    let is_built_in = schema.as_deref().is_none_or(|it| it == "pg_catalog")
        && (!registry.overloads(&name).is_empty()
            || crate::pg_catalog::routines::is_built_in(&name)
            || is_aggregate(&name)
            || crate::query::missing::function(&name).is_some());
    let is_of_extension = extension_owner(d, wanted)?.is_some();
    // The signature of an extension's may have types that are not here, such as `internal`.
    Ok(
        is_of_extension && error.state != SqlState::INSUFFICIENT_PRIVILEGE
            || is_built_in && error.state == SqlState::UNDEFINED_FUNCTION,
    )
}

/// The owner of the installed extension that has a function of this name.
pub(super) fn extension_owner(
    d: &DdlContext<'_>,
    wanted: &RoutineName,
) -> Result<Option<ObjectId>> {
    let (schema, name) = object_name(d, &wanted.name)?;
    let path = &d.statement.settings.search_path;
    let found = d.catalog.extensions(d.database).iter().find(|it| {
        d.catalog.reaches(it, path, schema.as_deref())
            && Available::named(&it.name).is_ok_and(|it| it.has_member(&name))
    });
    Ok(found.map(|it| it.owner))
}

/// 2BP01 if a routine that is to be dropped is a function of an extension.
pub(super) fn refuse_drop(d: &DdlContext<'_>, wanted: &RoutineName) -> Result<()> {
    let settings = &d.statement.settings;
    if let Some(oid) = function_names::routine_named(wanted, d.catalog, settings)
        && let Some(extension) = extension_functions::extension_of(oid, d.catalog, settings)
        && let Some(name) = extension_functions::signature_of(oid, d.catalog, settings)
    {
        return Err(required_by_extension("function", &name, &extension.name));
    }
    Ok(())
}

pub(super) fn required_by_extension(noun: &str, name: &str, extension: &str) -> Error {
    let message = format!("cannot drop {noun} {name} because extension {extension} requires it");
    Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
        .hint(format!("You can drop extension {extension} instead."))
}

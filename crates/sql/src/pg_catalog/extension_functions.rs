//! The functions of installed extensions in the catalogs. Programs look for them in `pg_proc` before they use them.
//!
//! They have no descriptors. Each has the same object id in all databases, and the schema and owner of its extension.

use super::function_names::{Unlisted, declaration_of, unlisted};
use crate::catalog::Catalog;
use crate::catalog::descriptor::ObjectId;
use crate::catalog::extensions::Extension;
use crate::context::ExprSettings;
use crate::functions::Volatility;
use crate::functions::extensions::AVAILABLE;
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// Above the ids of the information schema, and below those of extensions' types.
const FIRST_OID: u32 = 15_000;

static BY_EXTENSION: LazyLock<BTreeMap<&str, Vec<Unlisted>>> = LazyLock::new(|| {
    let mut next = FIRST_OID;
    BTreeMap::from_iter(AVAILABLE.iter().map(|it| {
        let own = unlisted(it.functions(), next, |name| it.has_member(name));
        next += own.len() as u32;
        (it.name, own)
    }))
});

/// Of all extensions, installed or not.
pub(super) fn all<'a>() -> impl Iterator<Item = &'a Unlisted> {
    BY_EXTENSION.values().flatten()
}

pub(super) fn installed(
    catalog: &Catalog,
    database: ObjectId,
) -> impl Iterator<Item = (&Extension, &Unlisted)> {
    catalog.extensions(database).iter().flat_map(|extension| {
        let own = BY_EXTENSION.get(&*extension.name).into_iter().flatten();
        own.map(move |it| (extension, it))
    })
}

/// Those that have a row in `pg_proc`. A user's routine with the same signature in the same schema takes its place.
pub(super) fn listed(
    catalog: &Catalog,
    database: ObjectId,
) -> impl Iterator<Item = (&Extension, &Unlisted)> {
    installed(catalog, database).filter(move |(extension, it)| {
        let schema = catalog.schema(extension.schema).map(|own| &*own.name);
        let namesakes = catalog.resolve_routines(database, &[], schema, it.name);
        namesakes
            .iter()
            .all(|own| own.input_types() != it.argument_types())
    })
}

fn find<'c>(
    oid: u32,
    catalog: &'c Catalog,
    settings: &ExprSettings,
) -> Option<(&'c Extension, &'c Unlisted)> {
    let database = catalog.database_by_name(&settings.database)?.oid;
    installed(catalog, database).find(|(_, it)| it.oid == oid)
}

/// The installed extension that has this function.
pub fn extension_of<'c>(
    oid: u32,
    catalog: &'c Catalog,
    settings: &ExprSettings,
) -> Option<&'c Extension> {
    Some(find(oid, catalog, settings)?.0)
}

/// Whether it is one that the search path does not find.
pub fn is_hidden(oid: u32, catalog: &Catalog, settings: &ExprSettings) -> bool {
    find(oid, catalog, settings)
        .is_some_and(|(extension, _)| !catalog.reaches(extension, &settings.search_path, None))
}

/// As `regproc` shows it.
pub fn name_of(oid: u32, catalog: &Catalog, settings: &ExprSettings) -> Option<String> {
    let (extension, it) = find(oid, catalog, settings)?;
    Some(catalog.member_name(extension, &settings.search_path, it.name))
}

/// As `regprocedure` shows it.
pub fn signature_of(oid: u32, catalog: &Catalog, settings: &ExprSettings) -> Option<String> {
    let ((extension, it), path) = (find(oid, catalog, settings)?, &settings.search_path);
    let types = it.argument_types().into_iter();
    let types =
        Vec::from_iter(types.map(|it| catalog.name_in_signature(extension.database, path, it)));
    Some(format!(
        "{}({})",
        catalog.member_name(extension, path, it.name),
        types.join(",")
    ))
}

/// For `pg_get_functiondef`.
pub fn definition(oid: u32, catalog: &Catalog, settings: &ExprSettings) -> Option<String> {
    let (extension, it) = find(oid, catalog, settings)?;
    let (arguments, result) = declaration_of(oid, catalog, settings)?;
    let volatility = match it.function.volatility {
        Volatility::Immutable => " IMMUTABLE",
        Volatility::Stable => " STABLE",
        Volatility::Volatile => "",
    };
    Some(format!(
        "CREATE OR REPLACE FUNCTION {}({arguments})\n RETURNS {result}\n LANGUAGE c\n{volatility} PARALLEL SAFE{}\nAS '{}', $function${}$function$\n",
        catalog.member_name(extension, &[], it.name),
        if it.function.strict { " STRICT" } else { "" },
        library(extension),
        it.name,
    ))
}

/// Where PostgreSQL has their code.
pub(super) fn library(extension: &Extension) -> String {
    format!("$libdir/{}", extension.name)
}

//! `regclass` and its kin: object ids that are written and shown as names.

use crate::catalog::Catalog;
use crate::context::ExprSettings;
use crate::ddl::quote_ident;
use crate::pg_catalog::{extension_functions, function_names, lesser, type_names};
use std::sync::Arc;
use types::packed::Value;
use types::packed::regconfig::{ConfigId, REGCONFIG};
use types::{Datum, Error, FormatContext, Result, SqlState, SqlType};

/// Nothing is in this schema here, but queries of catalogs name it to leave it out.
const PG_TOAST_OID: u32 = 99;

/// Shown for object id 0, as PostgreSQL does.
const NO_OBJECT: &str = "-";

/// Whether text is read as names of objects to become a value of the type, or an array of such.
pub fn are_read_for(to: &SqlType) -> bool {
    match to {
        SqlType::Array(element) => are_read_for(element),
        to => to.is_oid() && *to != SqlType::Oid || REGCONFIG.is(to),
    }
}

/// The object id that stands in the place of a name: digits without a sign, or `-` for none.
pub fn written_oid(text: &str) -> Option<u32> {
    match text {
        NO_OBJECT => Some(0),
        _ => text.parse().ok().filter(|_| !text.starts_with('+')),
    }
}

/// Whether such names are read with the newest catalog. Not those of text search configurations: each search would pay for it.
pub fn follow_definitions(of: &SqlType) -> bool {
    are_read_for(of) && !REGCONFIG.is(of)
}

/// Whether it is a composite type with such names in a field, or an array of one.
pub fn are_in_fields(of: &SqlType) -> bool {
    match of {
        SqlType::Array(element) => are_in_fields(element),
        SqlType::Composite(row) => row
            .fields()
            .iter()
            .any(|(_, it)| are_read_for(it) || are_in_fields(it)),
        _ => false,
    }
}

/// Names of objects as a search path shows them.
#[derive(Debug)]
pub struct CatalogNames {
    pub catalog: Arc<Catalog>,
    pub settings: Arc<ExprSettings>,
}

impl types::ObjectNames for CatalogNames {
    fn show(&self, oid: u32, sql_type: &SqlType) -> String {
        show(oid, sql_type, &self.catalog, &self.settings)
    }

    fn parse(&self, text: &str, sql_type: &SqlType) -> Result<Datum> {
        parse(text, sql_type, &self.catalog, &self.settings)
    }

    fn search_config(&self, name: &str) -> Option<u32> {
        self.catalog.resolve_config(&self.settings, name).ok()
    }
}

/// Reads an array's text as names.
fn parse_array(
    text: &str,
    element: &SqlType,
    catalog: &Catalog,
    settings: &ExprSettings,
) -> Result<Datum> {
    let texts = SqlType::array_of(SqlType::Text);
    let mut array = match Datum::parse_text(text, &texts, &FormatContext::default())? {
        Datum::Array(array) => (*array).clone(),
        other => return Ok(other),
    };
    array.element_type = element.clone();
    for name in &mut array.elements {
        if let Datum::Text(text) = name {
            *name = parse(text, element, catalog, settings)?;
        }
    }
    Ok(Datum::Array(Arc::new(array)))
}

/// Reads a name, or a number, as an object id of the kind that `to` stands for; for an array, each
/// element.
pub fn parse(
    text: &str,
    to: &SqlType,
    catalog: &Catalog,
    settings: &ExprSettings,
) -> Result<Datum> {
    if let SqlType::Array(element) = to {
        return parse_array(text, element, catalog, settings);
    }
    let text = text.trim();
    if REGCONFIG.is(to) {
        let oid = text
            .parse()
            .or_else(|_| catalog.resolve_config(settings, text))?;
        return Ok(ConfigId(oid).pack());
    }
    // `-` is the name of an operator.
    if let Some(oid) = written_oid(text).filter(|_| text != NO_OBJECT || *to != SqlType::Regoper) {
        return Ok(Datum::Oid(oid));
    }
    if matches!(to, SqlType::Regproc | SqlType::Regprocedure) {
        return function_names::built_in(text)
            .or_else(|| function_names::routine_of(text, catalog, settings))
            .map(Datum::Oid)
            .ok_or_else(|| {
                let message = format!("function \"{text}\" does not exist");
                Error::new(SqlState::UNDEFINED_FUNCTION, message)
            });
    }
    match to {
        SqlType::Regdictionary => {
            return catalog.resolve_dictionary(settings, text).map(Datum::Oid);
        }
        SqlType::Regoper | SqlType::Regoperator => {
            return lesser::operator_oid(text, *to == SqlType::Regoperator, catalog, settings)
                .map(Datum::Oid);
        }
        _ => {}
    }
    let parts = match crate::pg_catalog::names::split(text) {
        // That of a type may have several words, or brackets.
        Err(_) if *to == SqlType::Regtype => vec![text.to_owned()],
        parts => parts?,
    };
    let (schema, name) = match parts.as_slice() {
        [name] => (None, name.as_str()),
        [schema, name] => (Some(schema.as_str()), name.as_str()),
        _ if !matches!(to, SqlType::Regclass | SqlType::Regtype) => {
            return Err(Error::new(SqlState::INVALID_NAME, "invalid name syntax"));
        }
        [database, schema, name] if **database == *settings.database => {
            (Some(schema.as_str()), name.as_str())
        }
        [_, _, _] => {
            let name = parts.join(".");
            let message = format!("cross-database references are not implemented: \"{name}\"");
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        _ => {
            let name = parts.join(".");
            let message = format!("improper relation name (too many dotted names): {name}");
            return Err(Error::syntax(message));
        }
    };
    let database = catalog.database_by_name(&settings.database).map(|d| d.oid);
    let undefined = |state, kind: &str| {
        Error::new(
            state,
            format!("{kind} \"{}\" does not exist", parts.join(".")),
        )
    };
    let oid = match to {
        SqlType::Regclass => {
            let built_in = schema.is_none_or(|s| s == "pg_catalog" || s == "information_schema");
            let virtual_oid = || {
                if !built_in {
                    return None;
                }
                let tables = crate::pg_catalog::virtual_tables();
                tables
                    .lookup(schema.unwrap_or("pg_catalog"), name)
                    .map(|t| t.oid)
            };
            let path = settings
                .authority
                .rights(catalog)
                .usable(&settings.search_path);
            let stored = database.and_then(|database| {
                catalog
                    .resolve(database, &path, schema, name)
                    .map(|relation| relation.oid())
                    .or_else(|| {
                        catalog
                            .resolve_type(database, &path, schema, name)?
                            .class_oid()
                    })
            });
            stored
                .or_else(virtual_oid)
                .ok_or_else(|| undefined(SqlState::UNDEFINED_TABLE, "relation"))?
        }
        SqlType::Regtype => match type_names::type_oid(text) {
            Some(oid) => oid,
            // With the parser's own words.
            None => super::type_names::oid_from_text(text, catalog, settings)?,
        },
        SqlType::Regnamespace => match name {
            "pg_catalog" => crate::catalog::descriptor::PG_CATALOG_OID,
            "pg_toast" => PG_TOAST_OID,
            "information_schema" => crate::catalog::descriptor::INFORMATION_SCHEMA_OID,
            _ => database
                .and_then(|database| catalog.schema_by_name(database, name))
                .map(|schema| schema.oid)
                .ok_or_else(|| undefined(SqlState::INVALID_SCHEMA_NAME, "schema"))?,
        },
        SqlType::Regrole => catalog
            .role_by_name(name)
            .map(|role| role.oid)
            .ok_or_else(|| undefined(SqlState::UNDEFINED_OBJECT, "role"))?,
        _ => return Err(undefined(SqlState::UNDEFINED_OBJECT, "object")),
    };
    Ok(Datum::Oid(oid))
}

/// Shows an object id by the name of what it stands for, or as a number when there is nothing.
pub fn show(oid: u32, from: &SqlType, catalog: &Catalog, settings: &ExprSettings) -> String {
    if oid == 0 && !matches!(from, SqlType::Regoper | SqlType::Regoperator) {
        return NO_OBJECT.into();
    }
    known_name(oid, from, catalog, settings).unwrap_or_else(|| oid.to_string())
}

/// The same, but `None` when there is nothing.
pub fn known_name(
    oid: u32,
    from: &SqlType,
    catalog: &Catalog,
    settings: &ExprSettings,
) -> Option<String> {
    match from {
        _ if is_closed(oid, catalog, settings) => None,
        SqlType::Regclass => relation_name(oid, catalog, settings),
        SqlType::Regtype => catalog
            .listed_type_name(settings, oid)
            .or_else(|| Some(SqlType::from_oid(oid)?.bare_name()))
            .or_else(|| type_names::shown(oid)),
        SqlType::Regnamespace => match oid {
            crate::catalog::descriptor::PG_CATALOG_OID => Some("pg_catalog".into()),
            crate::catalog::descriptor::INFORMATION_SCHEMA_OID => Some("information_schema".into()),
            PG_TOAST_OID => Some("pg_toast".into()),
            _ => catalog.schema(oid).map(|s| quote_ident(&s.name)),
        },
        SqlType::Regrole => catalog.role(oid).map(|r| quote_ident(&r.name)),
        SqlType::Regproc => function_names::name_of(oid)
            .map(str::to_string)
            .or_else(|| extension_functions::name_of(oid, catalog, settings))
            .or_else(|| Some(catalog.routine_name(&settings.search_path, catalog.routine(oid)?))),
        SqlType::Regprocedure => extension_functions::signature_of(oid, catalog, settings)
            .or_else(|| function_names::signature_of(oid))
            .or_else(|| {
                Some(catalog.routine_signature(&settings.search_path, catalog.routine(oid)?))
            })
            .or_else(|| function_names::name_of(oid).map(str::to_string)),
        SqlType::Regoper | SqlType::Regoperator => {
            lesser::operator_name(oid, *from == SqlType::Regoperator, catalog, settings)
        }
        SqlType::Regdictionary => catalog.shown_dictionary(&settings.search_path, oid),
        _ if REGCONFIG.is(from) => {
            (catalog.lesser(oid)).map(|own| catalog.lesser_name(&settings.search_path, own))
        }
        _ => None,
    }
}

/// Whether the object is in a database to which the role may not connect. Names of other databases are shown, since the rows of a
/// copy may still have the ids of its template.
fn is_closed(oid: u32, catalog: &Catalog, settings: &ExprSettings) -> bool {
    let home = catalog.other_home(oid, settings.authority.database);
    home.is_some_and(|home| {
        let rights = settings.authority.rights(catalog);
        rights
            .require_on(home, crate::access::Privileges::CONNECT)
            .is_err()
    })
}

/// The relation's name, with its schema if the search path does not find it.
fn relation_name(oid: u32, catalog: &Catalog, settings: &ExprSettings) -> Option<String> {
    use crate::catalog::Relation;
    if let Some(named) = catalog.composite_of_class(oid) {
        return Some(catalog.type_name(&settings.search_path, named));
    }
    let Some(relation) = catalog.relation(oid) else {
        let tables = crate::pg_catalog::virtual_tables();
        let table = tables.by_oid(oid)?;
        return Some(match table.schema {
            "pg_catalog" => table.name.to_string(),
            schema => format!("{schema}.{}", table.name),
        });
    };
    let (database, schema, name) = match &relation {
        Relation::Table(t) => (t.database, t.schema, t.name.clone()),
        Relation::View(v) => (v.database, v.schema, v.name.clone()),
        Relation::Sequence(s) => (s.database, s.schema, s.name.clone()),
        Relation::Index(t, index) => {
            let name = crate::catalog::table_index_names(t)
                .find(|(_, oid)| oid == index)
                .map(|(name, _)| name.to_string())?;
            (t.database, t.schema, name)
        }
    };
    let path = settings
        .authority
        .rights(catalog)
        .usable(&settings.search_path);
    let visible = catalog
        .resolve(database, &path, None, &name)
        .is_some_and(|found| found.oid() == oid);
    if visible {
        return Some(quote_ident(&name));
    }
    let schema = catalog.schema(schema)?;
    Some(format!(
        "{}.{}",
        quote_ident(&schema.name),
        quote_ident(&name)
    ))
}

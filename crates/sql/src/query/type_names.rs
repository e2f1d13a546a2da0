//! Type names in statements as SQL types.
//!
//! Types that users made are found in the catalog. In the text of a definition, such as a view's query or a
//! CHECK, they stand with their object id ([`kept_name`]), so that another name, schema or search path
//! changes nothing; [`shown`] puts their names in for people and dumps.

use crate::catalog::Catalog;
use crate::catalog::descriptor::ObjectId;
use crate::catalog::domains::DomainUse;
use crate::catalog::row_types::row_type_of_catalog;
use crate::context::ExprSettings;
use crate::ddl::quote_ident;
use crate::pg_catalog::names::split_qualified;
use sqlparser::ast;
use std::ops::Range;
use syntax::KEPT;
use syntax::lexer::{TokenKind, tokenize};
use types::{Error, Result, SqlState, SqlType};

/// Finds a type that is not built in, by its schema, if one is written, and its name.
type Find<'f> = &'f dyn Fn(Option<&str>, &str) -> Option<SqlType>;

/// The SQL type that a statement names, if it is built in.
pub fn sql_type(data_type: &ast::DataType) -> Result<SqlType> {
    sql_type_with(data_type, &|_, _| None)
}

/// The same for a name in a string, with or without quotes.
pub fn built_in(text: &str) -> Result<SqlType> {
    SqlType::parse(text).or_else(|missing| {
        let quoted = text
            .contains('"')
            .then(|| sql_type(&syntax::data_type(text)?));
        quoted.and_then(Result::ok).ok_or(missing)
    })
}

/// The SQL type that a statement names; 42704 if there is none, 3F000 if not even its schema.
pub fn in_catalog(
    data_type: &ast::DataType,
    catalog: &Catalog,
    database: ObjectId,
    search_path: &[String],
) -> Result<SqlType> {
    let refusal = std::cell::Cell::new(None);
    let found = sql_type_with(data_type, &|schema, name| {
        if let Some((name, oid)) = kept_parts(name) {
            let named = catalog.kept_type(database, name, oid)?;
            return (!catalog.is_elsewhere(oid, database)).then(|| named.sql_type.clone());
        }
        let find = |name: &str| catalog.resolve_sql_type(database, search_path, schema, name);
        let found = find(name);
        if found.is_none() {
            let no_schema = schema.and_then(|it| catalog.check_schema(database, it).err());
            refusal.set(no_schema.or_else(|| unsupported_type(name, &find)));
        }
        found
    });
    found.map_err(|missing| refusal.take().unwrap_or(missing))
}

/// Of a name that is no type here: the refusal, if it is one in PostgreSQL.
fn unsupported_type(name: &str, find: &dyn Fn(&str) -> Option<SqlType>) -> Option<Error> {
    let renamed = name.replacen("multirange", "range", 1);
    let ranges = [name.strip_suffix("_multirange"), Some(&*renamed)];
    let mut ranges = ranges.into_iter().flatten().filter_map(find);
    (ranges.any(|it| it.as_made_range().is_some())).then(|| super::missing::multirange(name))
}

/// The domain that a statement names as a type, or as that of an array's elements.
pub fn domain(
    data_type: &ast::DataType,
    catalog: &Catalog,
    database: ObjectId,
    search_path: &[String],
) -> Result<Option<DomainUse>> {
    use ast::{ArrayElemTypeDef as E, DataType as D};
    let (name, array) = match data_type {
        D::Array(E::SquareBracket(inner, _) | E::AngleBracket(inner) | E::Parenthesis(inner)) => {
            (&**inner, true)
        }
        other => (other, false),
    };
    if !matches!(name, D::Custom(..) | D::Array(_)) {
        return Ok(None);
    }
    let found = std::cell::RefCell::new(None);
    sql_type_with(name, &|schema, name| {
        let by_name = |name: &str| catalog.resolve_type(database, search_path, schema, name);
        let kept = kept_parts(name).filter(|(_, oid)| !catalog.is_elsewhere(*oid, database));
        let own = kept.map_or_else(
            || by_name(name),
            |(name, oid)| catalog.kept_type(database, name, oid),
        );
        let (named, array) = match own {
            Some(own) => (own, array),
            None => match name.strip_prefix('_').and_then(by_name) {
                Some(element) => (element, true),
                None => return catalog.resolve_sql_type(database, search_path, schema, name),
            },
        };
        found.replace(Some((named.clone(), array)));
        Some(named.sql_type.clone())
    })?;
    match found
        .into_inner()
        .filter(|(named, _)| named.domain.is_some())
    {
        Some((named, true)) if named.sql_type.is_array() => {
            Err(Error::unsupported("an array of a domain over an array"))
        }
        found => Ok(found.map(|(named, array)| DomainUse {
            oid: named.oid,
            array,
        })),
    }
}

/// The SQL type that a definition's text names, if it is built in or one of these.
pub fn among(data_type: &ast::DataType, known: &[&SqlType]) -> Result<SqlType> {
    sql_type_with(data_type, &|_, name| {
        let (name, wanted) = kept_parts(name)?;
        if let Some(kind) =
            types::packed::Kind::by_name(name).filter(|kind| kind.extension.is_some())
        {
            return Some(kind.sql_type());
        }
        let mut found = *known
            .iter()
            .find(|known| known.user_type() == Some(wanted))?;
        while let SqlType::Array(element) = found {
            found = element;
        }
        Some(found.clone())
    })
}

fn sql_type_with(data_type: &ast::DataType, find: Find<'_>) -> Result<SqlType> {
    use ast::DataType as D;
    let or_found = |built_in: Result<SqlType>, schema: Option<&str>, name: &str| match built_in {
        Err(missing) if missing.state == SqlState::UNDEFINED_OBJECT => {
            find(schema, name).ok_or(missing)
        }
        known => known,
    };
    Ok(match data_type {
        D::Array(definition) => match definition {
            ast::ArrayElemTypeDef::SquareBracket(inner, _)
            | ast::ArrayElemTypeDef::AngleBracket(inner)
            | ast::ArrayElemTypeDef::Parenthesis(inner) => match sql_type_with(inner, find)? {
                already @ SqlType::Array(_) => already,
                element => SqlType::Array(Box::new(element)),
            },
            ast::ArrayElemTypeDef::None => {
                return Err(Error::unsupported("array type without an element type"));
            }
        },
        D::Custom(name, modifiers) => {
            let parts = super::names::object_name(name);
            let quoted = name.0.last().is_some_and(
                |p| matches!(p, ast::ObjectNamePart::Identifier(i) if i.quote_style.is_some()),
            );
            let mut text = parts.last().cloned().unwrap_or_default();
            if (quoted || parts.len() > 1) && matches!(text.as_str(), "char" | "bit") {
                text = format!("\"{text}\"");
            }
            // `geometry(point, 4326)`: that there is no such type says more.
            if modifiers.iter().any(|m| m.trim().parse::<i64>().is_err()) {
                sql_type_with(&D::Custom(name.clone(), Vec::new()), find)?;
            }
            let modifiers = modifiers
                .iter()
                .map(|m| {
                    m.trim().parse::<i64>().map_err(|_| {
                        Error::new(
                            SqlState::INVALID_PARAMETER_VALUE,
                            format!("invalid type modifier \"{m}\""),
                        )
                    })
                })
                .collect::<Result<Vec<_>>>()?;
            let schema = match parts.as_slice() {
                [.., schema, _] if schema != "pg_catalog" => Some(schema.as_str()),
                _ => None,
            };
            let built_in = match schema {
                Some(schema) => standard_domain(schema, &text).ok_or_else(|| {
                    let message = format!("type \"{}\" does not exist", parts.join("."));
                    Error::new(SqlState::UNDEFINED_OBJECT, message)
                }),
                // As the catalogs have it.
                None if text == "aclitem" && modifiers.is_empty() => Ok(SqlType::Text),
                None => SqlType::from_name(&text, &modifiers),
            };
            let is_missing = built_in.is_err();
            match or_found(built_in, schema, &text) {
                // That of an extension may take a modifier, too.
                Ok(SqlType::Packed(own)) if is_missing && !modifiers.is_empty() => {
                    own.kind().declared(&modifiers)?
                }
                found => found?,
            }
        }
        D::Regclass => SqlType::Regclass,
        D::JSON => SqlType::Json,
        D::JSONB => SqlType::Jsonb,
        D::Interval { .. } => SqlType::parse(&data_type.to_string())?,
        // The parser takes some names for types of other databases.
        other => {
            let text = other.to_string();
            or_found(SqlType::parse(&text), None, &text.to_ascii_lowercase())?
        }
    })
}

/// The domains of the information schema stand for their base types.
fn standard_domain(schema: &str, name: &str) -> Option<SqlType> {
    Some(match name {
        _ if schema != "information_schema" => return None,
        "sql_identifier" => SqlType::Name,
        "character_data" => SqlType::Varchar(None),
        "yes_or_no" => SqlType::Varchar(Some(3)),
        "cardinal_number" => SqlType::Int4,
        "time_stamp" => SqlType::TimestampTz(Some(2)),
        _ => return None,
    })
}

/// The type of the values of the type of this name, as it is written in a string.
pub fn from_text(text: &str, catalog: &Catalog, settings: &ExprSettings) -> Result<SqlType> {
    built_in(text).or_else(|missing| {
        catalog
            .sql_type(oid_from_text(text, catalog, settings)?, -1)
            .ok_or(missing)
    })
}

/// The object id of the type of this name as it is written in a string: `mood`, `public."Mood"[]`, `int`.
pub fn oid_from_text(text: &str, catalog: &Catalog, settings: &ExprSettings) -> Result<u32> {
    let missing = match built_in(text) {
        Err(missing) if missing.state == SqlState::UNDEFINED_OBJECT => missing,
        known => return Ok(known?.oid()),
    };
    let text = text.trim();
    let (name, is_array) = match text.strip_suffix("[]") {
        Some(element) => (element, true),
        None => (text, false),
    };
    let Ok((schema, name)) = split_qualified(name) else {
        return Err(missing);
    };
    let Some(database) = catalog
        .database_by_name(&settings.database)
        .map(|it| it.oid)
    else {
        return Err(missing);
    };
    (schema.iter()).try_for_each(|it| catalog.check_schema(database, it))?;
    let find = |name: &str| {
        let found = catalog.resolve_type(database, &settings.search_path, schema.as_deref(), name);
        let of_catalog = || row_type_of_catalog(schema.as_deref(), name);
        (found.map(|it| it.type_oids()))
            .or_else(|| of_catalog().map(|it| (it.oid(), it.array_oid())))
    };
    let found = find(&name).map(|(own, array)| if is_array { array } else { own });
    found
        .or_else(|| Some(find(name.strip_prefix('_')?)?.1))
        .ok_or(missing)
}

/// A column's name after the type to which its value is cast.
pub fn label(data_type: &ast::DataType) -> Option<String> {
    use ast::{ArrayElemTypeDef as E, DataType as D};
    match data_type {
        D::Array(E::SquareBracket(inner, _) | E::AngleBracket(inner) | E::Parenthesis(inner)) => {
            label(inner)
        }
        D::Custom(name, _) => {
            let name = super::names::object_name(name).pop()?;
            Some(match name.rsplit_once(KEPT) {
                Some((name, _)) => name.to_string(),
                None => name,
            })
        }
        _ => None,
    }
}

/// How a definition's text has a type that a user made, quotes included.
pub fn kept_name(name: &str, oid: ObjectId) -> String {
    format!("\"{}{KEPT}{oid}\"", name.replace('"', "_"))
}

pub fn kept_id(name: &str) -> Option<ObjectId> {
    name.rsplit_once(KEPT)?.1.parse().ok()
}

/// What [`kept_name`] made, in a definition's text.
struct Kept<'t> {
    name: &'t str,
    oid: ObjectId,
    /// With its double quotes.
    place: Range<usize>,
    /// It is the whole of a string constant.
    is_string: bool,
}

/// A part of a string, as in `'{"title": "Order #16400"}'`, is none.
fn kept_names(text: &str) -> Result<Vec<Kept<'_>>> {
    if !text.contains(KEPT) {
        return Ok(Vec::new());
    }
    let found = tokenize(text)?.into_iter().filter_map(|token| {
        let place = match token.kind {
            TokenKind::QuotedName => token.start()..token.end(),
            TokenKind::String => token.start() + 1..token.end() - 1,
            _ => return None,
        };
        let (name, oid) = kept_parts(text[place.clone()].strip_prefix('"')?.strip_suffix('"')?)?;
        (!name.contains('"')).then_some(Kept {
            name,
            oid,
            place,
            is_string: token.kind == TokenKind::String,
        })
    });
    Ok(found.collect())
}

/// The objects that a definition's text names by their ids.
pub fn kept_ids(text: &str) -> impl Iterator<Item = ObjectId> {
    kept_names(text)
        .unwrap_or_default()
        .into_iter()
        .map(|it| it.oid)
}

/// Whether a definition's text has a type that a user made.
pub fn mentions(text: &str, oid: ObjectId) -> bool {
    text.contains(&format!("{KEPT}{oid}\""))
        && !kept_names(text).is_ok_and(|all| all.iter().all(|it| it.oid != oid))
}

/// The text of a definition with the names that its types have now.
pub fn shown(text: &str, catalog: &Catalog, database: ObjectId, search_path: &[String]) -> String {
    let (mut out, mut copied) = (String::with_capacity(text.len()), 0);
    for kept in kept_names(text).unwrap_or_default() {
        let name = present_name(&kept, catalog, database, search_path);
        let (Some(mut name), Some(mut before)) = (name, text.get(copied..kept.place.start)) else {
            continue;
        };
        copied = kept.place.end;
        if kept.is_string {
            name = name.replace('\'', "''");
        } else if let Some(operator) = catalog.lesser(kept.oid)
            && let Some(bare) = before.strip_suffix("OPERATOR(")
            && let Some(symbol) = text[copied..].find(')')
        {
            copied += symbol;
            if name == operator.name {
                (before, copied) = (bare, copied + 1);
            }
        }
        out.extend([before, name.as_str()]);
    }
    out + &text[copied..]
}

fn present_name(
    kept: &Kept<'_>,
    catalog: &Catalog,
    database: ObjectId,
    search_path: &[String],
) -> Option<String> {
    let oid = kept.oid;
    if catalog.is_elsewhere(oid, database) {
        return None;
    }
    let extension = (catalog.extension(oid)).or_else(|| catalog.extension_of_type(database, oid));
    Some(if let Some(extension) = extension {
        catalog.member_name(extension, search_path, kept.name)
    } else if let Some(own) = catalog.lesser(oid) {
        catalog.lesser_name(search_path, own)
    } else if kept.is_string {
        sequence_name(kept, catalog, search_path)?
    } else if let Some(routine) = catalog.routine(oid) {
        catalog.routine_name(search_path, routine)
    } else if let Some(named) = catalog.any_type(oid) {
        catalog.type_name(search_path, &named)
    } else {
        catalog.collation_name(database, search_path, catalog.collation(database, oid)?)
    })
}

/// No stored text has a sequence so, hence its kept name is its present one.
fn sequence_name(kept: &Kept<'_>, catalog: &Catalog, search_path: &[String]) -> Option<String> {
    let sequence = catalog.sequence(kept.oid)?;
    if sequence.name.replace(['\'', '\\', '"'], "_") != kept.name {
        return None;
    }
    let found = catalog.resolve(sequence.database, search_path, None, &sequence.name);
    let mut name = quote_ident(&sequence.name);
    if found.is_none_or(|it| it.oid() != kept.oid) {
        name = format!(
            "{}.{name}",
            quote_ident(&catalog.schema(sequence.schema)?.name)
        );
    }
    Some(name)
}

/// The name and the object id in a name that [`kept_name`] made.
pub fn kept_parts(name: &str) -> Option<(&str, ObjectId)> {
    Some((name.rsplit_once(KEPT)?.0, kept_id(name)?))
}

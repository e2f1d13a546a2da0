//! What the statements about configurations and dictionaries of text search say.

use super::{boolean, invalid, written};
use crate::catalog::descriptor::ObjectId;
use crate::catalog::lesser::Definition;
use crate::catalog::search::{Dictionary, Mapping, TOKENS, built_in_mapping};
use crate::ddl::DdlContext;
use crate::ddl::names::ident;
use crate::pg_catalog::names::split_qualified;
use sqlparser::ast::{Ident, ObjectName};
use syntax::lesser::{LesserChange, OptionValue, Options};
use types::packed::regconfig::SearchConfig;
use types::{Error, Result, SqlState};

pub(super) fn configuration(d: &DdlContext<'_>, options: &Options) -> Result<Definition> {
    let (mut has_parser, mut copied) = (false, None);
    for (name, value) in options {
        match name.as_str() {
            "parser" => match built_in_name(name, value)?.as_str() {
                "default" => has_parser = true,
                other => return Err(missing("parser", other)),
            },
            "copy" => {
                let oid =
                    (d.catalog).resolve_config(&d.statement.settings, &written(name, value)?)?;
                let built_in = SearchConfig::by_oid(oid).map(built_in_mapping);
                copied = built_in.or_else(|| d.catalog.mapping(oid).cloned());
            }
            _ => {
                let message =
                    format!("text search configuration parameter \"{name}\" not recognized");
                return Err(Error::syntax(message));
            }
        }
    }
    let mapping = match (has_parser, copied) {
        (true, Some(_)) => {
            return Err(Error::syntax("cannot specify both PARSER and COPY options"));
        }
        (false, None) => return Err(invalid("text search parser is required")),
        (_, copied) => copied.unwrap_or_default(),
    };
    Ok(Definition::Configuration { mapping })
}

pub(super) fn dictionary(options: &Options) -> Result<Definition> {
    let (template, others): (Options, Options) = options
        .iter()
        .cloned()
        .partition(|(name, _)| name == "template");
    let (name, value) = template
        .last()
        .ok_or_else(|| invalid("text search template is required"))?;
    let stems = match built_in_name(name, value)?
        .rsplit('.')
        .next()
        .unwrap_or_default()
    {
        "simple" => false,
        "snowball" => true,
        other @ ("ispell" | "synonym" | "thesaurus" | "unaccent") => {
            return Err(Error::unsupported(format!(
                "text search template \"{other}\""
            )));
        }
        other => return Err(missing("template", other)),
    };
    let mut own = Dictionary {
        stemmer: None,
        stop_words: None,
        accepts: true,
    };
    set_options(&mut own, stems, &others)?;
    Ok(Definition::Dictionary(own))
}

/// An option without a value is taken away. `stems`: the template is `snowball`.
pub(super) fn set_options(own: &mut Dictionary, stems: bool, options: &Options) -> Result<()> {
    let refused = |message: String| Error::new(SqlState::INVALID_PARAMETER_VALUE, message);
    for (name, value) in options {
        let language = |what: &str, fits: fn(SearchConfig) -> bool| {
            if *value == OptionValue::Absent {
                return Ok(None);
            }
            let given = written(name, value)?;
            let found = SearchConfig::named(&given).ok().filter(|it| fits(*it));
            let found = found.ok_or_else(|| Error::unsupported(format!("{what} \"{given}\"")))?;
            Ok::<_, Error>(Some(found as u32))
        };
        match (name.as_str(), stems) {
            ("stopwords", _) => {
                own.stop_words =
                    language("the list of stop words", crate::functions::has_stop_words)?;
            }
            ("language", true) => {
                own.stemmer = language("the Snowball stemmer", |it| it != SearchConfig::Simple)?;
            }
            ("accept", false) => own.accepts = boolean(name, value)?,
            (_, true) => {
                return Err(refused(format!(
                    "unrecognized Snowball parameter: \"{name}\""
                )));
            }
            (_, false) => {
                return Err(refused(format!(
                    "unrecognized simple dictionary parameter: \"{name}\""
                )));
            }
        }
    }
    match stems && own.stemmer.is_none() {
        true => Err(refused("missing Language parameter".into())),
        false => Ok(()),
    }
}

/// ADD, ALTER and DROP MAPPING.
pub(super) fn map(
    d: &mut DdlContext<'_>,
    mapping: &mut Mapping,
    change: &LesserChange,
) -> Result<()> {
    match change {
        LesserChange::Map {
            tokens,
            dictionaries,
            replaces,
        } => {
            let tokens = numbers(tokens)?;
            let dictionaries = dictionaries.iter().map(|it| dictionary_oid(d, it));
            let dictionaries = dictionaries.collect::<Result<Vec<_>>>()?;
            for (number, name) in tokens {
                if mapping.insert(number, dictionaries.clone()).is_some() && !replaces {
                    let message = format!("mapping for token type \"{name}\" already exists");
                    return Err(Error::new(SqlState::UNIQUE_VIOLATION, message));
                }
            }
        }
        LesserChange::Replace { tokens, old, new } => {
            let (tokens, old, new) = (
                numbers(tokens)?,
                dictionary_oid(d, old)?,
                dictionary_oid(d, new)?,
            );
            let is_named =
                |number: &u8| tokens.is_empty() || tokens.iter().any(|it| it.0 == *number);
            let named = mapping.iter_mut().filter(|(number, _)| is_named(number));
            for own in named.flat_map(|(_, all)| all).filter(|it| **it == old) {
                *own = new;
            }
        }
        LesserChange::Unmap { tokens, if_exists } => {
            for (number, name) in numbers(tokens)? {
                let message = format!("mapping for token type \"{name}\" does not exist");
                match mapping.remove(&number) {
                    Some(_) => {}
                    None if *if_exists => d.notice(format!("{message}, skipping")),
                    None => return Err(Error::new(SqlState::UNDEFINED_OBJECT, message)),
                }
            }
        }
        _ => return Err(Error::internal("a change of another kind of object")),
    }
    Ok(())
}

/// Each once, with its name.
fn numbers(tokens: &[Ident]) -> Result<Vec<(u8, &'static str)>> {
    let mut found = Vec::new();
    for name in tokens.iter().map(ident) {
        let (token, alias, _) = TOKENS.iter().find(|it| it.1 == name).ok_or_else(|| {
            let message = format!("token type \"{name}\" does not exist");
            Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
        })?;
        found.push((*token as u8, *alias));
    }
    found.sort_unstable();
    found.dedup();
    Ok(found)
}

fn dictionary_oid(d: &DdlContext<'_>, name: &ObjectName) -> Result<ObjectId> {
    d.catalog
        .resolve_dictionary(&d.statement.settings, &name.to_string())
}

/// The folded name of a parser or a template, without `pg_catalog`.
fn built_in_name(option: &str, value: &OptionValue) -> Result<String> {
    Ok(match split_qualified(&written(option, value)?)? {
        (Some(schema), name) if schema != "pg_catalog" => format!("{schema}.{name}"),
        (_, name) => name,
    })
}

fn missing(kind: &str, name: &str) -> Error {
    let message = format!("text search {kind} \"{name}\" does not exist");
    Error::new(SqlState::UNDEFINED_OBJECT, message)
}

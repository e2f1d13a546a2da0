//! Set-returning functions of one column, as functions that return an array of all rows; the binder
//! takes it apart. They stand in the registry as `set NAME`.

use super::define::*;
use super::{Registry, Volatility};
use std::sync::Arc;
use types::{Array, Datum, Error, Jsonb, Result, SqlType, json};

/// The registry name of a set-returning function.
pub fn set_function(name: &str) -> String {
    format!("set {name}")
}

pub(super) fn register(registry: &mut Registry) {
    let mut d = Definitions::new(registry, Volatility::Immutable);
    d.strict("set jsonb_array_elements(jsonb) jsonb[]", |_, args| {
        let document = jsonb(args, 0)?;
        let items = document.elements()?.iter().cloned();
        Ok(rows(SqlType::Jsonb, items.map(Datum::Jsonb)))
    });
    d.strict("set json_array_elements(json) json[]", |_, args| {
        let items = written_elements("json_array_elements", args)?.into_iter();
        Ok(rows(
            SqlType::Json,
            items.map(|item| Datum::Json(item.into())),
        ))
    });
    d.strict("set jsonb_array_elements_text(jsonb) text[]", |_, args| {
        Ok(texts_of(jsonb(args, 0)?.elements()?))
    });
    d.strict("set json_array_elements_text(json) text[]", |_, args| {
        let items = written_elements("json_array_elements_text", args)?.into_iter();
        Ok(text_array(
            items.map(json::written_text).collect::<Result<Vec<_>>>()?,
        ))
    });
    d.strict("set jsonb_object_keys(jsonb) text[]", |_, args| {
        let keys = jsonb(args, 0)?.object_keys()?;
        Ok(rows(SqlType::Text, keys.into_iter().map(Datum::Text)))
    });
    d.strict("set json_object_keys(json) text[]", |_, args| {
        let members = written_members("json_object_keys", args)?.into_iter();
        Ok(text_array(members.map(|(key, _)| Some(key))))
    });
    for signature in [
        "set jsonb_each key(jsonb) text[]",
        "set jsonb_each_text key(jsonb) text[]",
    ] {
        d.strict(signature, |_, args| {
            let document = jsonb(args, 0)?;
            let keys = members("jsonb_each", &document)?.iter();
            Ok(rows(
                SqlType::Text,
                keys.map(|(key, _)| Datum::Text(key.clone())),
            ))
        });
    }
    for signature in [
        "set json_each key(json) text[]",
        "set json_each_text key(json) text[]",
    ] {
        d.strict(signature, |_, args| {
            let members = written_members("json_each", args)?.into_iter();
            Ok(text_array(members.map(|(key, _)| Some(key))))
        });
    }
    d.strict("set jsonb_each value(jsonb) jsonb[]", |_, args| {
        let document = jsonb(args, 0)?;
        let values = members("jsonb_each", &document)?.iter();
        Ok(rows(
            SqlType::Jsonb,
            values.map(|(_, value)| Datum::Jsonb(value.clone())),
        ))
    });
    d.strict("set jsonb_each_text value(jsonb) text[]", |_, args| {
        let document = jsonb(args, 0)?;
        let values = members("jsonb_each_text", &document)?;
        Ok(text_array(values.iter().map(|(_, value)| value.as_text())))
    });
    d.strict("set json_each value(json) json[]", |_, args| {
        let members = written_members("json_each", args)?.into_iter();
        let values = members.map(|(_, value)| Datum::Json(value.into()));
        Ok(rows(SqlType::Json, values))
    });
    d.strict("set json_each_text value(json) text[]", |_, args| {
        let members = written_members("json_each_text", args)?.into_iter();
        let values = members.map(|(_, value)| json::written_text(value));
        Ok(text_array(values.collect::<Result<Vec<_>>>()?))
    });

    d.strict("set _pg_expandarray x(anyarray) anyarray", |_, args| {
        Ok(Datum::Array(array(args, 0)?))
    });
    d.strict("set _pg_expandarray n(anyarray) int4[]", |_, args| {
        let numbers = (1..).map(Datum::Int4).take(array(args, 0)?.elements.len());
        Ok(rows(SqlType::Int4, numbers))
    });

    for signature in [
        "set regexp_split_to_table(text, text) text[]",
        "set regexp_split_to_table(text, text, text) text[]",
    ] {
        d.strict(signature, |context, args| {
            super::regexp::split_array(context, args, "regexp_split_to_table")
        });
    }
    for signature in [
        "set string_to_table(text, text) text[]",
        "set string_to_table(text, text, text) text[]",
    ] {
        d.nullable(signature, |_, args| {
            super::text_format::string_to_array(args)
        });
    }
}

/// The elements of a `json` array as they are written.
pub(super) fn written_elements<'a>(function: &str, args: &'a [Datum]) -> Result<Vec<&'a str>> {
    let document = text(args, 0)?;
    match json::written_elements(document)? {
        Some(elements) => Ok(elements),
        None => Err(no_array(function, document.trim_start().starts_with('{'))),
    }
}

/// The members of a `json` object as they are written.
fn written_members<'a>(function: &str, args: &'a [Datum]) -> Result<Vec<(String, &'a str)>> {
    let document = text(args, 0)?;
    json::written_members(document)?.ok_or_else(|| {
        let kind = match document.trim_start().starts_with('[') {
            true => "an array",
            false => "a scalar",
        };
        invalid(format!("cannot call {function} on {kind}"))
    })
}

fn no_array(function: &str, is_object: bool) -> Error {
    let kind = if is_object { "a non-array" } else { "a scalar" };
    invalid(format!("cannot call {function} on {kind}"))
}

fn members<'a>(function: &str, document: &'a Jsonb) -> Result<&'a [(Arc<str>, Jsonb)]> {
    match document {
        Jsonb::Object(members) => Ok(members),
        Jsonb::Array(_) => Err(invalid(format!("cannot call {function} on an array"))),
        _ => Err(invalid(format!("cannot call {function} on a scalar"))),
    }
}

fn rows(element: SqlType, items: impl Iterator<Item = Datum>) -> Datum {
    Datum::Array(Arc::new(Array::from_elements(element, items.collect())))
}

fn texts_of(items: &[Jsonb]) -> Datum {
    text_array(items.iter().map(Jsonb::as_text))
}

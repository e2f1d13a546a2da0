//! The functions behind the forms of SQL/JSON, which only syntax names. Their first arguments say which clauses were written.
//!
//! Here are the constructors and IS JSON; [`queries`] has those that evaluate paths.

pub(crate) mod queries;

use super::define::*;
use super::{Registry, Volatility, json};
use crate::context::StatementContext;
use std::collections::BTreeSet;
use types::{Datum, Error, Jsonb, Result, SqlState};

/// The result is `jsonb`.
pub(crate) const BINARY: i32 = 1;
/// ABSENT ON NULL.
pub(crate) const ABSENT: i32 = 1 << 1;
/// WITH UNIQUE KEYS.
pub(crate) const UNIQUE: i32 = 1 << 2;
/// What IS JSON does not take.
pub(crate) const NO_SCALAR: i32 = 1 << 3;
pub(crate) const NO_ARRAY: i32 = 1 << 4;
pub(crate) const NO_OBJECT: i32 = 1 << 5;

pub(super) fn register(registry: &mut Registry) {
    let mut d = Definitions::new(registry, Volatility::Immutable);
    d.nullable("json array of(int4, variadic any) json", array_of);
    d.nullable("json object of(int4, variadic any) json", object_of);
    d.strict("json test(int4, any) bool", |_, args| {
        Ok(is_json(int4(args, 0)?, &args[1])?.into())
    });
    d.strict(
        "json with unique keys(json) json",
        |_, args| match has_unique_keys(text(args, 0)?)? {
            true => Ok(args[0].clone()),
            false => Err(duplicate_key(None)),
        },
    );
    d.nullable(
        "json query(record, variadic any) anyelement",
        queries::single,
    );
    d.nullable("json table(record, variadic any) record[]", queries::table);
}

/// PostgreSQL names the key only where it makes `json`.
pub(super) fn duplicate_key(key: Option<&str>) -> Error {
    let mut message = b"duplicate JSON object key value".to_vec();
    if let Some(key) = key {
        message.extend_from_slice(b": ");
        types::json::write_string(key, &mut message);
    }
    Error::new(SqlState(*b"22030"), String::from_utf8_lossy(&message))
}

fn array_of(context: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let flags = int4(args, 0)?;
    let shown = args[1..]
        .iter()
        .filter(|value| flags & ABSENT == 0 || !value.is_null());
    let shown: Vec<Datum> = shown.cloned().collect();
    match flags & BINARY {
        0 => json::json_build_array(context, &shown),
        _ => json::jsonb_build_array(context, &shown),
    }
}

fn object_of(context: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let flags = int4(args, 0)?;
    let (mut shown, mut keys) = (Vec::with_capacity(args.len()), BTreeSet::new());
    for member in args[1..].chunks_exact(2) {
        let (key, value) = (&member[0], &member[1]);
        if flags & UNIQUE != 0
            && !key.is_null()
            && let Some(key) = keys.replace(json::key_text(key, &format_context(context))?)
        {
            return Err(duplicate_key((flags & BINARY == 0).then_some(key.as_str())));
        }
        if flags & ABSENT == 0 || !value.is_null() || key.is_null() {
            shown.extend_from_slice(member);
        }
    }
    match flags & BINARY {
        0 => json::json_build_object(context, &shown),
        _ => json::jsonb_build_object(context, &shown),
    }
}

fn is_json(flags: i32, value: &Datum) -> Result<bool> {
    let excluded_by = match value {
        Datum::Jsonb(Jsonb::Array(_)) => NO_ARRAY,
        Datum::Jsonb(Jsonb::Object(_)) => NO_OBJECT,
        Datum::Jsonb(_) => NO_SCALAR,
        other => {
            let text = other.as_str().unwrap_or_default();
            let is_valid = types::json::validate(text)
                .and_then(|()| Ok(flags & UNIQUE == 0 || has_unique_keys(text)?));
            match (is_valid, text.trim_start().as_bytes().first()) {
                (Err(error), _) if !error.state.as_str().starts_with("22") => return Err(error),
                (Err(_) | Ok(false), _) => return Ok(false),
                (_, Some(b'[')) => NO_ARRAY,
                (_, Some(b'{')) => NO_OBJECT,
                _ => NO_SCALAR,
            }
        }
    };
    Ok(flags & excluded_by == 0)
}

/// Of a valid document, at all its levels.
fn has_unique_keys(document: &str) -> Result<bool> {
    let mut left = vec![document.trim_start()];
    while let Some(value) = left.pop() {
        if value.starts_with('[') {
            left.extend(types::json::written_elements(value)?.unwrap_or_default());
        } else if value.starts_with('{') {
            let mut keys = BTreeSet::new();
            for (key, member) in types::json::written_members(value)?.unwrap_or_default() {
                if !keys.insert(key) {
                    return Ok(false);
                }
                left.push(member);
            }
        } else {
            continue;
        }
        crate::cancel::check()?;
    }
    Ok(true)
}

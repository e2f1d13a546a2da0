//! Text search in `json` and `jsonb`: `to_tsvector`, `json_to_tsvector` and `ts_headline`.

use super::Config;
use super::{config, headline_of, words};
use crate::functions::define::*;
use std::borrow::Cow;
use types::packed::Value;
use types::packed::tsvector::TsVector;
use types::{Datum, Jsonb, Result, json};

/// What a word of JSON is, by the names that the filter of `json_to_tsvector` has.
const KINDS: [&str; 4] = ["string", "numeric", "boolean", "key"];

pub(super) fn register(d: &mut Definitions<'_>) {
    for signature in [
        "to_tsvector(regconfig, json) tsvector",
        "to_tsvector(regconfig, jsonb) tsvector",
        "json_to_tsvector(regconfig, json, jsonb) tsvector",
        "jsonb_to_tsvector(regconfig, jsonb, jsonb) tsvector",
    ] {
        d.strict(signature, |context, args| {
            vector(Config::first(context, args)?, &args[1..])
        });
    }
    for signature in [
        "ts_headline(regconfig, json, tsquery) json",
        "ts_headline(regconfig, json, tsquery, text) json",
        "ts_headline(regconfig, jsonb, tsquery) jsonb",
        "ts_headline(regconfig, jsonb, tsquery, text) jsonb",
    ] {
        d.strict(signature, |context, args| {
            headlines(Config::first(context, args)?, &args[1..])
        });
    }
}

/// Those that use `default_text_search_config`.
pub(super) fn register_stable(d: &mut Definitions<'_>) {
    for signature in [
        "to_tsvector(json) tsvector",
        "to_tsvector(jsonb) tsvector",
        "json_to_tsvector(json, jsonb) tsvector",
        "jsonb_to_tsvector(jsonb, jsonb) tsvector",
    ] {
        d.strict(signature, |context, args| vector(config(context)?, args));
    }
    for signature in [
        "ts_headline(json, tsquery) json",
        "ts_headline(json, tsquery, text) json",
        "ts_headline(jsonb, tsquery) jsonb",
        "ts_headline(jsonb, tsquery, text) jsonb",
    ] {
        d.strict(signature, |context, args| headlines(config(context)?, args));
    }
}

fn written(document: &Datum) -> Cow<'_, str> {
    let Datum::Jsonb(value) = document else {
        return document.as_str().unwrap_or_default().into();
    };
    let mut text = Vec::new();
    value.write_to(&mut text);
    String::from_utf8(text).unwrap_or_default().into()
}

/// The words and signs of a valid document, each with one of [`KINDS`] or an empty one.
fn tokens(document: &str) -> impl Iterator<Item = (&'static str, &str)> {
    let mut rest = document.trim_start();
    std::iter::from_fn(move || {
        let end = match rest.bytes().next()? {
            b'"' => {
                let mut is_escaped = true;
                let is_closing = |byte: u8| {
                    let was_escaped = std::mem::take(&mut is_escaped);
                    is_escaped = byte == b'\\' && !was_escaped;
                    byte == b'"' && !was_escaped
                };
                rest.bytes().position(is_closing)? + 1
            }
            b'{' | b'}' | b'[' | b']' | b',' | b':' => 1,
            _ => rest
                .find(|c: char| c.is_ascii_whitespace() || ",]}".contains(c))
                .unwrap_or(rest.len()),
        };
        let (token, tail) = rest.split_at(end);
        rest = tail.trim_start();
        let kind = match token.as_bytes()[0] {
            b'"' if rest.starts_with(':') => "key",
            b'"' => "string",
            b't' | b'f' => "boolean",
            b'-' | b'0'..=b'9' => "numeric",
            _ => "",
        };
        Some((kind, token))
    })
}

/// The kinds that a filter names.
fn wanted(filter: &Jsonb) -> Result<Vec<&'static str>> {
    let flags = match filter {
        Jsonb::Array(flags) => &flags[..],
        Jsonb::Object(_) => {
            return Err(invalid(
                "wrong flag type, only arrays and scalars are allowed",
            ));
        }
        one => std::slice::from_ref(one),
    };
    let hint = r#"Possible values are: "string", "numeric", "boolean", "key", and "all"."#;
    let mut wanted = Vec::new();
    for flag in flags {
        let Jsonb::String(flag) = flag else {
            return Err(invalid("flag array element is not a string").hint(hint));
        };
        match KINDS
            .into_iter()
            .find(|kind| kind.eq_ignore_ascii_case(flag))
        {
            Some(kind) => wanted.push(kind),
            None if flag.eq_ignore_ascii_case("all") => wanted.extend(KINDS),
            None => return Err(invalid(format!("wrong flag in flag array: \"{flag}\"")).hint(hint)),
        }
    }
    wanted.sort_unstable();
    wanted.dedup();
    Ok(wanted)
}

/// `args`: the document, and maybe a filter. A position is left free between two values, so that no phrase spans them.
fn vector(config: Config<'_>, args: &[Datum]) -> Result<Datum> {
    let wanted = match args.get(1) {
        Some(Datum::Jsonb(filter)) => wanted(filter)?,
        _ => vec!["string"],
    };
    let (mut vector, mut position, document) = (TsVector::default(), 0, written(&args[0]));
    for (_, token) in tokens(&document).filter(|(kind, _)| wanted.contains(kind)) {
        let words = words::lexemes(config, &json::written_text(token)?.unwrap_or_default())?;
        for lexeme in &words {
            position += 1;
            if let Some(lexeme) = lexeme {
                vector.add(lexeme, [(position, 0)]);
            }
        }
        if words.iter().any(Option::is_some) {
            position += 1;
        }
    }
    Ok(vector.pack())
}

/// The document with the headline of each string in its place. `args` as those of a text's.
fn headlines(config: Config<'_>, args: &[Datum]) -> Result<Datum> {
    let (mut out, mut of_string) = (Vec::new(), args.to_vec());
    for (kind, token) in tokens(&written(&args[0])) {
        if kind != "string" {
            out.extend_from_slice(token.as_bytes());
            continue;
        }
        of_string[0] = Datum::Text(json::written_text(token)?.unwrap_or_default().into());
        json::write_string(
            headline_of(config, &of_string)?
                .as_str()
                .unwrap_or_default(),
            &mut out,
        );
    }
    let text = String::from_utf8(out).unwrap_or_default();
    match args[0] {
        Datum::Jsonb(_) => json::parse(&text).map(Datum::Jsonb),
        _ => Ok(Datum::Json(text.into())),
    }
}

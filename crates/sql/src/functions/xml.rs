//! Functions of `xml` (PostgreSQL's manual, section 9.15), and those behind the forms of SQL/XML.

use super::define::*;
use super::typed::typed;
use super::{Registry, Volatility};
use crate::context::StatementContext;
use base64::Engine;
use types::packed::Value;
use types::packed::xml::{Declaration, Form, XML, Xml, is_in_name, is_well_formed};
use types::{Datum, Error, FormatContext, Result, SqlState};

pub(crate) const AS_DOCUMENT: &str = "xml as document";
pub(crate) const BODY: &str = "xml body";
pub(crate) const CONCAT: &str = "xml concat";
pub(crate) const CONTENT: &str = "xml content";
pub(crate) const DOCUMENT: &str = "xml document";
pub(crate) const ELEMENT: &str = "xml element";
pub(crate) const FOREST: &str = "xml forest";
pub(crate) const INSTRUCTION: &str = "xml instruction";
pub(crate) const IS_DOCUMENT: &str = "xml is document";

/// Characters in a line of base64, as PostgreSQL writes it in XML.
const BASE64_LINE: usize = 72;

pub(super) fn register(registry: &mut Registry) {
    let mut d = Definitions::new(registry, Volatility::Immutable);
    d.strict(
        "xml content(text) xml",
        typed!(|text: &str| Xml::checked(text.into(), Form::Content)?),
    );
    d.strict(
        "xml document(text) xml",
        typed!(|text: &str| Xml::checked(text.into(), Form::Document)?),
    );
    d.strict(
        "xml is document(xml) bool",
        typed!(|a: Xml| is_well_formed(&a.0, Form::Document)?),
    );
    d.strict(
        "xml as document(xml) xml",
        typed!(|a: Xml| match is_well_formed(&a.0, Form::Document)? {
            true => a,
            false => return Err(Error::new(SqlState(*b"2200L"), "not an XML document")),
        }),
    );
    d.strict(
        "xml body(xml) text",
        typed!(|a: Xml| a.parts().1.to_string()),
    );
    d.nullable("xml concat(variadic xml) xml", |_, args| concatenated(args));
    d.nullable("xmlconcat2(xml, xml) xml", |_, args| concatenated(args));
    d.strict(
        "xml instruction(variadic text) xml",
        typed!(|name: &str, content: Option<&str>| instruction(name, content)?),
    );
    d.strict("xmlcomment(text) xml", typed!(|text: &str| comment(text)?));
    d.strict(
        "xmltext(text) xml",
        typed!(|text: &str| Xml(escaped(text, &['"', '\r']))),
    );
    for signature in [
        "xml_is_well_formed(text) bool",
        "xml_is_well_formed_content(text) bool",
    ] {
        d.strict(
            signature,
            typed!(|text: &str| is_well_formed(text, Form::Content)?),
        );
    }
    d.strict(
        "xml_is_well_formed_document(text) bool",
        typed!(|text: &str| is_well_formed(text, Form::Document)?),
    );
    // Times are written in the session's zone.
    let mut d = d.with(Volatility::Stable);
    d.nullable("xml element(variadic any) xml", element);
    d.nullable("xml forest(variadic any) xml", forest);
}

/// The name in XML for one of SQL (ISO 9075-14, section 9.1): what may not stand in it is written as `_x0020_`.
pub(crate) fn name_for(identifier: &str) -> String {
    let mut name = String::with_capacity(identifier.len());
    for (at, character) in identifier.char_indices() {
        let is_special = character == ':' && at == 0 || identifier[at..].starts_with("_x");
        match is_in_name(character, at == 0) && !is_special {
            true => name.push(character),
            false => name.push_str(&format!("_x{:04X}_", u32::from(character))),
        }
    }
    name
}

/// `args`: the name, the number of attributes, their names and values in turns, and the content.
fn element(context: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let (name, count) = (text(args, 0)?, usize::try_from(int4(args, 1)?).unwrap_or(0));
    let parts = args[2..].split_at_checked(2 * count);
    let (attributes, content) = parts.ok_or_else(|| invalid("an XML element lacks attributes"))?;
    let (format, mut out) = (format_context(context), format!("<{name}"));
    for pair in attributes.chunks_exact(2).filter(|it| !it[1].is_null()) {
        let value = escaped(
            &written(&pair[1], false, &format)?,
            &['"', '\t', '\n', '\r'],
        );
        let in_ascii = |it: char| match it.is_ascii() {
            true => it.to_string(),
            false => format!("&#x{:X};", u32::from(it)),
        };
        let value: String = value.chars().map(in_ascii).collect();
        out.push_str(&format!(" {}=\"{value}\"", text(pair, 0)?));
    }
    if content.iter().all(Datum::is_null) {
        return Ok(Xml(out + "/>").pack());
    }
    out.push('>');
    for part in content.iter().filter(|it| !it.is_null()) {
        out.push_str(&written(part, true, &format)?);
        check_length(out.len())?;
    }
    Ok(Xml(format!("{out}</{name}>")).pack())
}

/// `args`: names and values in turns.
fn forest(context: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let (format, mut out) = (format_context(context), String::new());
    for pair in args.chunks_exact(2).filter(|it| !it[1].is_null()) {
        let (name, value) = (text(pair, 0)?, written(&pair[1], true, &format)?);
        out.push_str(&format!("<{name}>{value}</{name}>"));
        check_length(out.len())?;
    }
    Ok(if out.is_empty() {
        Datum::Null
    } else {
        Xml(out).pack()
    })
}

/// The result has a declaration with what those of all parts agree on.
fn concatenated(args: &[Datum]) -> Result<Datum> {
    let (mut agreed, mut out) = (None::<Declaration>, String::new());
    for part in args.iter().filter(|it| !it.is_null()) {
        let part = Xml::unpack(part)?;
        let (own, body) = part.parts();
        out.push_str(body);
        check_length(out.len())?;
        agreed = Some(match agreed {
            None => own,
            Some(before) => Declaration {
                version: own.version.filter(|it| Some(it) == before.version.as_ref()),
                standalone: own.standalone.zip(before.standalone).map(|(a, b)| a && b),
            },
        });
    }
    Ok(agreed.map_or(Datum::Null, |it| Xml(it.written() + &out).pack()))
}

fn instruction(name: &str, content: Option<&str>) -> Result<Xml> {
    match content {
        None => Ok(Xml(format!("<?{name}?>"))),
        Some(text) if text.contains("?>") => Err(Error::new(
            SqlState(*b"2200T"),
            "invalid XML processing instruction",
        )
        .detail("XML processing instruction cannot contain \"?>\".")),
        Some(text) => Ok(Xml(format!("<?{name} {}?>", text.trim_start_matches(' ')))),
    }
}

fn comment(text: &str) -> Result<Xml> {
    match text.contains("--") || text.ends_with('-') {
        true => Err(Error::new(SqlState(*b"2200S"), "invalid XML comment")),
        false => Ok(Xml(format!("<!--{text}-->"))),
    }
}

/// A value of SQL as XML Schema writes one of its type. `escapes`: as content, not as the value of an attribute.
pub(super) fn written(value: &Datum, escapes: bool, format: &FormatContext) -> Result<String> {
    let sql_type = super::operators::type_of_datum(value);
    Ok(match value {
        Datum::Bool(flag) => flag.to_string(),
        Datum::Packed(own) if *own.kind == XML => Xml::unpack(value)?.0,
        Datum::Bytea(bytes) => {
            let lines = bytes.chunks(BASE64_LINE / 4 * 3);
            Vec::from_iter(lines.map(|it| base64::engine::general_purpose::STANDARD.encode(it)))
                .join("\r\n")
        }
        Datum::Array(array) => {
            let elements = array.elements.iter().filter(|it| !it.is_null());
            let elements =
                elements.map(|it| Ok(format!("<element>{}</element>", written(it, true, format)?)));
            elements.collect::<Result<String>>()?
        }
        Datum::Date(_) | Datum::Timestamp(_) | Datum::TimestampTz(_) => {
            let mut writer = super::json::JsonWriter {
                format,
                out: Vec::new(),
            };
            writer.value(value)?;
            let text = String::from_utf8_lossy(&writer.out).replace('"', "");
            if text.ends_with("infinity") {
                let kind = if matches!(value, Datum::Date(_)) {
                    "date"
                } else {
                    "timestamp"
                };
                return Err(Error::new(
                    SqlState::DATETIME_FIELD_OVERFLOW,
                    format!("{kind} out of range"),
                )
                .detail(format!("XML does not support infinite {kind} values.")));
            }
            text
        }
        _ if escapes => escaped(&value.to_text(&sql_type, format), &[]).replace('\r', "&#x0d;"),
        _ => value.to_text(&sql_type, format),
    })
}

/// With references for the signs of markup, and for `also`.
pub(super) fn escaped(text: &str, also: &[char]) -> String {
    let mut out = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            _ if !also.contains(&character) => out.push(character),
            '"' => out.push_str("&quot;"),
            _ => out.push_str(&format!("&#{};", u32::from(character))),
        }
    }
    out
}

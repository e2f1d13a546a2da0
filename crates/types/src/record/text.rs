//! The text form of records, `(1,"a b",)`: PostgreSQL's manual, section 8.16.6.

use super::{CompositeType, Record};
use crate::numeric::is_sql_space;
use crate::{Datum, Error, FormatContext, Result, SqlState};

pub(crate) fn parse(text: &str, row_type: &CompositeType, format: &FormatContext) -> Result<Datum> {
    let malformed = |detail: &str| {
        let message = format!("malformed record literal: \"{text}\"");
        Error::new(SqlState::INVALID_TEXT_REPRESENTATION, message).detail(detail)
    };
    let rest = text.trim_start_matches(is_sql_space).strip_prefix('(');
    let mut rest = rest.ok_or_else(|| malformed("Missing left parenthesis."))?;
    let mut values = Vec::with_capacity(row_type.fields().len());
    for sql_type in row_type.field_types() {
        if !values.is_empty() {
            rest = rest
                .strip_prefix(',')
                .ok_or_else(|| malformed("Too few columns."))?;
        }
        if rest.starts_with([',', ')']) {
            values.push(Datum::Null);
            continue;
        }
        let field = take_field(&mut rest, &[',', ')'])
            .ok_or_else(|| malformed("Unexpected end of input."))?;
        values.push(Datum::parse_text(&field, sql_type, format)?);
    }
    match rest.strip_prefix(')') {
        None => Err(malformed("Too many columns.")),
        Some(rest) if rest.chars().all(is_sql_space) => Ok(row_type.record(values)),
        Some(_) => Err(malformed("Junk after right parenthesis.")),
    }
}

/// Takes the text before the first of `ends` outside of quotes; `None` if there is no such end.
pub(crate) fn take_field(rest: &mut &str, ends: &[char]) -> Option<String> {
    let (mut field, mut quoted, mut characters) = (String::new(), false, rest.chars());
    while quoted || !characters.as_str().starts_with(ends) {
        match characters.next()? {
            '\\' => field.push(characters.next()?),
            '"' if quoted && characters.as_str().starts_with('"') => field.push(characters.next()?),
            '"' => quoted = !quoted,
            other => field.push(other),
        }
    }
    *rest = characters.as_str();
    Some(field)
}

pub(crate) fn write(record: &Record, format: &FormatContext, out: &mut Vec<u8>) {
    out.push(b'(');
    let mut field = Vec::new();
    for (at, (_, sql_type, value)) in record.fields().enumerate() {
        if at > 0 {
            out.push(b',');
        }
        if !value.is_null() {
            field.clear();
            value.write_text(sql_type, format, &mut field);
            write_field(&field, out);
        }
    }
    out.push(b')');
}

/// Appends a field's text, in quotes if it needs them.
pub(crate) fn write_field(field: &[u8], out: &mut Vec<u8>) {
    let special = |byte: &u8| b"\"\\(), \t\n\r\x0b\x0c".contains(byte);
    if !field.is_empty() && !field.iter().any(special) {
        return out.extend_from_slice(field);
    }
    out.push(b'"');
    for &byte in field {
        if matches!(byte, b'"' | b'\\') {
            out.push(byte);
        }
        out.push(byte);
    }
    out.push(b'"');
}

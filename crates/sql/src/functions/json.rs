//! Functions of `json` and `jsonb`. The rules of `jsonb` are in [`types::jsonb_ops`].

use super::define::*;
use super::operators::type_of_datum;
use super::{Registry, Volatility, json_operators};
use crate::context::StatementContext;
use std::sync::Arc;
use types::{Array, Datum, Error, FormatContext, Jsonb, Result, SqlState};

pub(super) fn register(registry: &mut Registry) {
    let mut d = Definitions::new(registry, Volatility::Stable);
    building(&mut d);
    let mut d = Definitions::new(registry, Volatility::Immutable);
    looking(&mut d);
    changing(&mut d);
}

/// Either kind of JSON as a value.
fn document(args: &[Datum], index: usize) -> Result<Jsonb> {
    match args.get(index) {
        Some(Datum::Jsonb(value)) => Ok(value.clone()),
        Some(Datum::Json(text)) => types::json::parse(text),
        _ => jsonb(args, index),
    }
}

// ---- making -----------------------------------------------------------------------------------

/// Text of `json` as PostgreSQL writes what it builds: objects as `{"a" : 1, "b" : 2}`.
pub(super) struct JsonWriter<'a> {
    pub format: &'a FormatContext,
    pub out: Vec<u8>,
}

impl JsonWriter<'_> {
    pub fn value(&mut self, value: &Datum) -> Result<()> {
        match value {
            Datum::Json(text) => self.out.extend_from_slice(text.as_bytes()),
            Datum::Null => self.out.extend_from_slice(b"null"),
            Datum::Array(array) => self.array(array)?,
            Datum::Record(record) => self.record(record, ",")?,
            // Numbers keep their digits; only what JSON has no number for is a string.
            Datum::Int2(_)
            | Datum::Int4(_)
            | Datum::Int8(_)
            | Datum::Float4(_)
            | Datum::Float8(_)
            | Datum::Numeric(_) => {
                let text = value.to_text(&type_of_datum(value), self.format);
                if text.starts_with(|c: char| c.is_ascii_digit() || c == '-')
                    && !text.contains("Inf")
                {
                    self.out.extend_from_slice(text.as_bytes());
                } else {
                    types::json::write_string(&text, &mut self.out);
                }
            }
            other => {
                Jsonb::from_datum(other, &type_of_datum(other), self.format)?
                    .write_to(&mut self.out);
            }
        }
        Ok(())
    }

    pub fn record(&mut self, record: &types::Record, separator: &str) -> Result<()> {
        self.out.push(b'{');
        for (at, (name, sql_type, value)) in record.fields().enumerate() {
            if at > 0 {
                self.out.extend_from_slice(separator.as_bytes());
            }
            types::json::write_string(name, &mut self.out);
            self.out.push(b':');
            match value {
                // Only the field's type tells a `regclass` from an `oid`.
                Datum::Oid(_) => {
                    Jsonb::from_datum(value, sql_type, self.format)?.write_to(&mut self.out)
                }
                _ => self.value(value)?,
            }
        }
        self.out.push(b'}');
        Ok(())
    }

    pub fn key(&mut self, key: &Datum) -> Result<()> {
        types::json::write_string(&key_text(key, self.format)?, &mut self.out);
        Ok(())
    }

    fn array(&mut self, array: &Array) -> Result<()> {
        let lens: Vec<usize> = array
            .dims
            .iter()
            .map(|dim| dim.len.max(0) as usize)
            .collect();
        if lens.is_empty() {
            self.out.extend_from_slice(b"[]");
            return Ok(());
        }
        self.dimension(&lens, &mut array.elements.iter())
    }

    fn dimension<'e>(
        &mut self,
        lens: &[usize],
        elements: &mut impl Iterator<Item = &'e Datum>,
    ) -> Result<()> {
        let Some((len, inner)) = lens.split_first() else {
            return match elements.next() {
                Some(element) => self.value(element),
                None => Ok(()),
            };
        };
        self.out.push(b'[');
        for index in 0..*len {
            if index > 0 {
                self.out.push(b',');
            }
            self.dimension(inner, elements)?;
        }
        self.out.push(b']');
        Ok(())
    }

    pub fn finish(self) -> Datum {
        Datum::Json(String::from_utf8(self.out).unwrap_or_default().into())
    }
}

/// A member's name from any value.
pub(super) fn key_text(key: &Datum, format: &FormatContext) -> Result<String> {
    match key {
        Datum::Null => Err(Error::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "argument of a JSON object's key must not be null",
        )),
        Datum::Record(_) | Datum::Array(_) | Datum::Json(_) | Datum::Jsonb(_) => Err(invalid(
            "key value must be scalar, not array, composite, or json",
        )),
        // `true`, not `t`.
        Datum::Bool(value) => Ok(value.to_string()),
        other => Ok(other.to_text(&type_of_datum(other), format)),
    }
}

pub(crate) fn to_jsonb(value: &Datum, format: &FormatContext) -> Result<Jsonb> {
    Jsonb::from_datum(value, &type_of_datum(value), format)
}

fn pairs(args: &[Datum]) -> Result<impl Iterator<Item = (usize, &Datum, &Datum)>> {
    if !args.len().is_multiple_of(2) {
        return Err(invalid("argument list must have even number of elements").hint(
            "The arguments of jsonb_build_object() must consist of alternating keys and values.",
        ));
    }
    Ok(args
        .chunks_exact(2)
        .enumerate()
        .map(|(at, pair)| (at, &pair[0], &pair[1])))
}

fn null_key(at: usize) -> Error {
    invalid(format!("argument {}: key must not be null", at * 2 + 1))
}

fn building(d: &mut Definitions<'_>) {
    d.strict("op json key(any) text", |context, args| {
        text_datum(key_text(&args[0], &format_context(context))?)
    });
    d.strict("to_json(anyelement) json", |context, args| {
        json_of(context, &args[0])
    });
    d.strict("to_jsonb(anyelement) jsonb", |context, args| {
        to_jsonb(&args[0], &format_context(context)).map(Datum::Jsonb)
    });
    d.strict("array_to_json(anyarray) json", |context, args| {
        json_of(context, &args[0])
    });
    d.strict("array_to_json(anyarray, bool) json", |context, args| {
        let json = json_of(context, &args[0])?;
        let Datum::Json(text) = &json else {
            return Ok(json);
        };
        Ok(match types::json::written_elements(text)? {
            Some(elements) if boolean(args, 1)? => {
                Datum::Json(format!("[{}]", elements.join(",\n ")).into())
            }
            _ => json.clone(),
        })
    });
    d.nullable("json_build_array(variadic any) json", json_build_array);
    d.nullable("json_build_object(variadic any) json", json_build_object);
    d.nullable("jsonb_build_array(variadic any) jsonb", jsonb_build_array);
    d.nullable("jsonb_build_object(variadic any) jsonb", jsonb_build_object);
    d.strict("jsonb_object(text[]) jsonb", |_, args| {
        Ok(Datum::Jsonb(Jsonb::object(object_of_array(args)?)))
    });
    d.strict("jsonb_object(text[], text[]) jsonb", |_, args| {
        Ok(Datum::Jsonb(Jsonb::object(object_of_arrays(args)?)))
    });
    d.strict("json_object(text[]) json", |_, args| {
        Ok(json_object(object_of_array(args)?))
    });
    d.strict("json_object(text[], text[]) json", |_, args| {
        Ok(json_object(object_of_arrays(args)?))
    });
}

pub(super) fn json_build_array(context: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let format = format_context(context);
    let mut writer = JsonWriter {
        format: &format,
        out: b"[".to_vec(),
    };
    for (index, value) in args.iter().enumerate() {
        if index > 0 {
            writer.out.extend_from_slice(b", ");
        }
        writer.value(value)?;
    }
    writer.out.push(b']');
    Ok(writer.finish())
}

pub(super) fn json_build_object(context: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let format = format_context(context);
    let mut writer = JsonWriter {
        format: &format,
        out: b"{".to_vec(),
    };
    for (at, key, value) in pairs(args)? {
        if key.is_null() {
            return Err(Error::new(
                SqlState::NULL_VALUE_NOT_ALLOWED,
                "null value not allowed for object key",
            ));
        }
        if at > 0 {
            writer.out.extend_from_slice(b", ");
        }
        writer.key(key)?;
        writer.out.extend_from_slice(b" : ");
        writer.value(value)?;
    }
    writer.out.push(b'}');
    Ok(writer.finish())
}

pub(super) fn jsonb_build_array(context: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let format = format_context(context);
    let items: Result<Vec<Jsonb>> = args.iter().map(|arg| to_jsonb(arg, &format)).collect();
    Ok(Datum::Jsonb(Jsonb::array(items?)))
}

pub(super) fn jsonb_build_object(context: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let format = format_context(context);
    let mut members = Vec::with_capacity(args.len() / 2);
    for (at, key, value) in pairs(args)? {
        if key.is_null() {
            return Err(null_key(at));
        }
        let key: Arc<str> = key_text(key, &format)?.into();
        members.push((key, to_jsonb(value, &format)?));
    }
    Ok(Datum::Jsonb(Jsonb::object(members)))
}

fn json_of(context: &StatementContext, value: &Datum) -> Result<Datum> {
    let format = format_context(context);
    let mut writer = JsonWriter {
        format: &format,
        out: Vec::new(),
    };
    writer.value(value)?;
    Ok(writer.finish())
}

type Members = Vec<(Arc<str>, Jsonb)>;

fn json_object(members: Members) -> Datum {
    let mut out = b"{".to_vec();
    for (at, (key, value)) in members.iter().enumerate() {
        if at > 0 {
            out.extend_from_slice(b", ");
        }
        types::json::write_string(key, &mut out);
        out.extend_from_slice(b" : ");
        value.write_to(&mut out);
    }
    out.push(b'}');
    Datum::Json(String::from_utf8(out).unwrap_or_default().into())
}

fn member(key: Option<String>, value: Option<String>) -> Result<(Arc<str>, Jsonb)> {
    let key = key.ok_or_else(|| {
        Error::new(
            SqlState::NULL_VALUE_NOT_ALLOWED,
            "null value not allowed for object key",
        )
    })?;
    let value = value.map_or(Jsonb::Null, |value| Jsonb::string(&value));
    Ok((key.into(), value))
}

fn wrong_subscripts(message: &str) -> Error {
    Error::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message)
}

fn object_of_array(args: &[Datum]) -> Result<Members> {
    let dims = array(args, 0)?.dims.clone();
    match dims.as_slice() {
        [] => return Ok(Vec::new()),
        [only] if only.len % 2 != 0 => {
            return Err(wrong_subscripts("array must have even number of elements"));
        }
        [_] => {}
        [_, pair] if pair.len == 2 => {}
        [_, _] => return Err(wrong_subscripts("array must have two columns")),
        _ => return Err(wrong_subscripts("wrong number of array subscripts")),
    }
    let mut items = texts(args, 0)?.into_iter();
    let mut members = Vec::new();
    while let (Some(key), Some(value)) = (items.next(), items.next()) {
        members.push(member(key, value)?);
    }
    Ok(members)
}

fn object_of_arrays(args: &[Datum]) -> Result<Members> {
    let (keys, values) = (texts(args, 0)?, texts(args, 1)?);
    if keys.len() != values.len() {
        return Err(wrong_subscripts("mismatched array dimensions"));
    }
    keys.into_iter()
        .zip(values)
        .map(|(key, value)| member(key, value))
        .collect()
}

// ---- looking into -----------------------------------------------------------------------------

fn looking(d: &mut Definitions<'_>) {
    for signature in ["json_typeof(json) text", "jsonb_typeof(jsonb) text"] {
        d.strict(signature, |_, args| {
            text_datum(document(args, 0)?.type_name())
        });
    }
    for signature in [
        "json_array_length(json) int4",
        "jsonb_array_length(jsonb) int4",
    ] {
        d.strict(signature, |_, args| {
            document(args, 0)?.array_length().map(Datum::Int4)
        });
    }
    for signature in [
        "jsonb_extract_path(jsonb, variadic text) jsonb",
        "json_extract_path(json, variadic text) json",
    ] {
        d.strict(signature, |_, args| {
            json_operators::at_path(&args[0], &path_of(args))
        });
    }
    for signature in [
        "jsonb_extract_path_text(jsonb, variadic text) text",
        "json_extract_path_text(json, variadic text) text",
    ] {
        d.strict(signature, |_, args| {
            json_operators::text_at_path(&args[0], &path_of(args))
        });
    }
}

fn path_of(args: &[Datum]) -> Vec<&str> {
    args[1..].iter().filter_map(Datum::as_str).collect()
}

// ---- changing ---------------------------------------------------------------------------------

/// The first argument, changed at the path in the second. A NULL among the steps is an error only if the steps before it lead somewhere.
pub(super) fn changed_at(
    args: &[Datum],
    change: impl FnOnce(&Jsonb, &[String]) -> Result<Jsonb>,
) -> Result<Datum> {
    let (target, steps) = (jsonb(args, 0)?, texts(args, 1)?);
    let (count, path) = (
        steps.len(),
        Vec::from_iter(steps.into_iter().map_while(|it| it)),
    );
    if path.len() == count {
        change(&target, &path).map(Datum::Jsonb)
    } else if path.is_empty() || target.delete_path(&path)? != target {
        let message = format!("path element at position {} is null", path.len() + 1);
        Err(Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, message))
    } else {
        Ok(Datum::Jsonb(target))
    }
}

fn changing(d: &mut Definitions<'_>) {
    for signature in [
        "jsonb_set(jsonb, text[], jsonb) jsonb",
        "jsonb_set(jsonb, text[], jsonb, bool) jsonb",
    ] {
        d.strict(signature, |_, args| {
            let create = args.len() < 4 || boolean(args, 3)?;
            changed_at(args, |it, path| it.set(path, &jsonb(args, 2)?, create))
        });
    }
    for signature in [
        "jsonb_set_lax(jsonb, text[], jsonb) jsonb",
        "jsonb_set_lax(jsonb, text[], jsonb, bool) jsonb",
        "jsonb_set_lax(jsonb, text[], jsonb, bool, text) jsonb",
    ] {
        d.nullable(signature, |_, args| set_lax(args));
    }
    for signature in [
        "jsonb_insert(jsonb, text[], jsonb) jsonb",
        "jsonb_insert(jsonb, text[], jsonb, bool) jsonb",
    ] {
        d.strict(signature, |_, args| {
            let after = args.len() > 3 && boolean(args, 3)?;
            changed_at(args, |it, path| it.insert(path, &jsonb(args, 2)?, after))
        });
    }
    for signature in [
        "jsonb_strip_nulls(jsonb) jsonb",
        "jsonb_strip_nulls(jsonb, bool) jsonb",
    ] {
        d.strict(signature, |_, args| {
            let in_arrays = matches!(args.get(1), Some(Datum::Bool(true)));
            Ok(Datum::Jsonb(jsonb(args, 0)?.strip_nulls(in_arrays)))
        });
    }
    for signature in [
        "json_strip_nulls(json) json",
        "json_strip_nulls(json, bool) json",
    ] {
        d.strict(signature, |_, args| {
            let in_arrays = matches!(args.get(1), Some(Datum::Bool(true)));
            let mut out = Vec::new();
            let Some(Datum::Json(written)) = args.first() else {
                return Err(Error::internal(
                    "json_strip_nulls of another type than json",
                ));
            };
            write_without_nulls(written, in_arrays, &mut out)?;
            Ok(Datum::Json(
                String::from_utf8(out).unwrap_or_default().into(),
            ))
        });
    }
    d.strict("jsonb_pretty(jsonb) text", |_, args| {
        text_datum(jsonb(args, 0)?.pretty())
    });
}

/// Without space, too. Keys keep their order and may repeat, and numbers stay as they are written.
fn write_without_nulls(written: &str, in_arrays: bool, out: &mut Vec<u8>) -> Result<()> {
    let written = written.trim();
    if let Some(members) = types::json::written_members(written)? {
        out.push(b'{');
        for (at, (key, item)) in members.iter().filter(|it| it.1 != "null").enumerate() {
            if at > 0 {
                out.push(b',');
            }
            types::json::write_string(key, out);
            out.push(b':');
            write_without_nulls(item, in_arrays, out)?;
        }
        out.push(b'}');
    } else if let Some(items) = types::json::written_elements(written)? {
        out.push(b'[');
        for (at, item) in items
            .iter()
            .filter(|it| !in_arrays || **it != "null")
            .enumerate()
        {
            if at > 0 {
                out.push(b',');
            }
            write_without_nulls(item, in_arrays, out)?;
        }
        out.push(b']');
    } else if written.starts_with('"') {
        types::json::parse(written)?.write_to(out);
    } else {
        out.extend_from_slice(written.as_bytes());
    }
    Ok(())
}

fn set_lax(args: &[Datum]) -> Result<Datum> {
    if args[0].is_null() || args[1].is_null() || args.get(3).is_some_and(Datum::is_null) {
        return Ok(Datum::Null);
    }
    let create = args.len() < 4 || boolean(args, 3)?;
    if !args[2].is_null() {
        return changed_at(args, |it, path| it.set(path, &jsonb(args, 2)?, create));
    }
    let treatment = match args.get(4) {
        None => "use_json_null",
        Some(treatment) => treatment.as_str().unwrap_or(""),
    };
    match treatment {
        "use_json_null" => changed_at(args, |it, path| it.set(path, &Jsonb::Null, create)),
        "return_target" => jsonb(args, 0).map(Datum::Jsonb),
        "delete_key" => changed_at(args, Jsonb::delete_path),
        "raise_exception" => Err(Error::new(
            SqlState::NULL_VALUE_NOT_ALLOWED,
            "JSON value must not be null",
        )),
        _ => Err(invalid(
            "null_value_treatment must be \"delete_key\", \"return_target\", \"use_json_null\", or \"raise_exception\"",
        )),
    }
}

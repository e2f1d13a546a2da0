//! Functions of records: those behind `ROW(…)`, `(r).field` and IS NULL, and the ways to and from JSON.
//!
//! A function sees values and no static types. One that makes a record therefore gets a *template* as its first argument: a
//! constant record of the wanted type.

use super::define::*;
use super::json::JsonWriter;
use super::{Registry, Volatility};
use std::sync::Arc;
use types::array::MAX_DIMENSIONS;
use types::{Array, CompositeType, Datum, Error, FormatContext, Result, SqlState, SqlType, json};

/// Levels of records and arrays in a record. Its text form doubles its quotes with each.
const MAX_NESTING: usize = 16;

/// Tells `json_agg` that an element was a record or an array, which it puts on a line of its own. No JSON has a NUL.
pub(super) const ON_A_NEW_LINE: &str = "\0";

pub(super) fn register(registry: &mut Registry) {
    let mut d = Definitions::new(registry, Volatility::Immutable);
    d.nullable("record of(record, variadic any) record", |_, args| {
        construct(args)
    });
    d.nullable("record or null(record, variadic any) record", |_, args| {
        Ok(match args[1..].iter().all(Datum::is_null) {
            true => Datum::Null,
            false => construct(args)?,
        })
    });
    d.strict("record of parent(record, record) record", |_, args| {
        let (parent, child) = (&record(args, 0)?.row_type, record(args, 1)?);
        let values = parent.fields().iter().map(|(name, _)| {
            let at = child.row_type.position(name);
            at.map(|at| child.values[at].clone())
                .ok_or_else(|| Error::internal("a row lacks a column of its parent"))
        });
        Ok(parent.record(values.collect::<Result<_>>()?))
    });
    d.strict("record field(record, int4) anyelement", |_, args| {
        let field = record(args, 0)?
            .values
            .get(int4(args, 1)? as usize)
            .cloned();
        field.ok_or_else(|| Error::internal("a record has fewer fields than its type"))
    });
    d.nullable("record is null(record) bool", |_, args| {
        Ok((args[0].is_null() || record(args, 0)?.values.iter().all(Datum::is_null)).into())
    });
    d.nullable("record is not null(record) bool", |_, args| {
        Ok((!args[0].is_null() && !record(args, 0)?.values.iter().any(Datum::is_null)).into())
    });
    with_json(&mut Definitions::new(registry, Volatility::Stable));
}

fn construct(args: &[Datum]) -> Result<Datum> {
    if nesting(args) > MAX_NESTING {
        return Err(Error::new(
            SqlState::PROGRAM_LIMIT_EXCEEDED,
            "records are nested too deeply",
        ));
    }
    Ok(record(args, 0)?.row_type.record(args[1..].to_vec()))
}

fn nesting(values: &[Datum]) -> usize {
    let levels = values.iter().map(|value| match value {
        Datum::Record(record) => 1 + nesting(&record.values),
        Datum::Array(array) => 1 + nesting(&array.elements),
        _ => 0,
    });
    levels.max().unwrap_or(0)
}

fn with_json(d: &mut Definitions<'_>) {
    for signature in ["row_to_json(record) json", "row_to_json(record, bool) json"] {
        d.strict(signature, |context, args| {
            let mut writer = JsonWriter {
                format: &format_context(context),
                out: Vec::new(),
            };
            let pretty = args.get(1) == Some(&Datum::Bool(true));
            writer.record(&*record(args, 0)?, if pretty { ",\n " } else { "," })?;
            Ok(writer.finish())
        });
    }
    d.strict("json element(any) json", |context, args| {
        let mut writer = JsonWriter {
            format: &format_context(context),
            out: Vec::new(),
        };
        if matches!(args[0], Datum::Record(_) | Datum::Array(_)) {
            writer.out.extend(ON_A_NEW_LINE.bytes());
        }
        writer.value(&args[0])?;
        Ok(writer.finish())
    });
    // The template, the record that gives missing fields, the document, and the name that the client called.
    d.nullable(
        "record from json(record, record, json, text) record",
        |context, args| {
            let Some(document) = args[2].as_str() else {
                return Ok(args[1].clone());
            };
            populate(
                &record(args, 0)?.row_type,
                &args[1],
                document,
                &format_context(context),
            )
        },
    );
    d.nullable(
        "records from json(record, record, json, text) record[]",
        |context, args| {
            if args[2].is_null() {
                return Ok(Datum::Null);
            }
            let (row_type, name) = (record(args, 0)?.row_type.clone(), text(args, 3)?);
            let format = format_context(context);
            let mut records = Vec::new();
            for object in super::sets::written_elements(name, &args[2..])? {
                if !object.starts_with('{') {
                    return Err(invalid(format!(
                        "argument of {name} must be an array of objects"
                    )));
                }
                records.push(populate(&row_type, &args[1], object, &format)?);
            }
            Ok(Datum::Array(Arc::new(Array::from_elements(
                SqlType::Composite(row_type),
                records,
            ))))
        },
    );
}

/// A record with the members of a JSON object; other fields are those of `base`.
fn populate(
    row_type: &CompositeType,
    base: &Datum,
    object: &str,
    format: &FormatContext,
) -> Result<Datum> {
    let members = json::written_members(object)?.ok_or_else(|| {
        match object.trim_start().starts_with('[') {
            true => invalid("cannot call populate_composite on an array"),
            false => invalid("cannot call populate_composite on a scalar"),
        }
    })?;
    let mut values = match base {
        Datum::Record(base) => base.values.clone(),
        _ => vec![Datum::Null; row_type.fields().len()],
    };
    for ((name, sql_type), value) in row_type.fields().iter().zip(&mut values) {
        if let Some((_, member)) = members.iter().rfind(|(key, _)| key == name) {
            *value = from_json(member, sql_type, value, format)?;
        }
    }
    Ok(row_type.record(values))
}

pub(super) fn from_json(
    value: &str,
    to: &SqlType,
    base: &Datum,
    format: &FormatContext,
) -> Result<Datum> {
    let Some(text) = json::written_text(value)? else {
        return Ok(Datum::Null);
    };
    match to {
        SqlType::Json | SqlType::Jsonb => Datum::parse_text(value, to, format),
        _ if value.starts_with('"') => Datum::parse_text(&text, to, format),
        SqlType::Composite(row_type) => populate(row_type, base, value, format),
        SqlType::Array(element) => Ok(Datum::Array(Arc::new(array_from_json(
            value, element, 1, format,
        )?))),
        _ => Datum::parse_text(&text, to, format),
    }
}

/// If the first element is an array, there is another dimension.
fn array_from_json(
    value: &str,
    element: &SqlType,
    dimension: usize,
    format: &FormatContext,
) -> Result<Array> {
    let malformed = |message| Error::new(SqlState::INVALID_TEXT_REPRESENTATION, message);
    let items = json::written_elements(value)?.ok_or_else(|| malformed("expected JSON array"))?;
    if dimension > MAX_DIMENSIONS || !items.first().is_some_and(|first| first.starts_with('[')) {
        let values = items
            .iter()
            .map(|item| from_json(item, element, &Datum::Null, format));
        return Ok(Array::from_elements(
            element.clone(),
            values.collect::<Result<_>>()?,
        ));
    }
    let parts = items
        .iter()
        .map(|item| array_from_json(item, element, dimension + 1, format));
    let parts = parts.collect::<Result<Vec<_>>>()?;
    Array::nest(element.clone(), &parts.iter().collect::<Vec<_>>())
        .map_err(|_| malformed("malformed JSON array"))
}

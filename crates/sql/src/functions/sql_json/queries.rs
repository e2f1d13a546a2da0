//! JSON_EXISTS, JSON_VALUE, JSON_QUERY, and JSON_TABLE, whose columns are those three.
//!
//! The arguments are a record of NULLs with the types of the results, the document, the record of PASSING, and four for each
//! *part*: its flags, its path, and its values ON EMPTY and ON ERROR. A part of JSON_TABLE is a column, or the beginning or the
//! end of a list of columns. A list has its own columns before the lists that are nested in it.

use crate::context::StatementContext;
use crate::functions::define::*;
use crate::functions::jsonpath::{Evaluation, Fault, Item, Variables, path_of, silenced};
use crate::functions::records::from_json;
use crate::query::casts::cast_datum;
use std::sync::Arc;
use types::{Array, Datum, Error, Jsonb, Result, SqlState, SqlType};

/// Without any of the first five it is JSON_VALUE.
pub(crate) const EXISTS: i32 = 1;
pub(crate) const QUERY: i32 = 1 << 1;
pub(crate) const ORDINALITY: i32 = 1 << 2;
pub(crate) const BEGIN: i32 = 1 << 3;
pub(crate) const END: i32 = 1 << 4;
pub(crate) const WRAP_ALL: i32 = 1 << 5;
pub(crate) const WRAP_SEVERAL: i32 = 1 << 6;
pub(crate) const OMIT_QUOTES: i32 = 1 << 7;
pub(crate) const ERROR_ON_EMPTY: i32 = 1 << 8;
pub(crate) const ERROR_ON_ERROR: i32 = 1 << 9;

/// Arguments before the first part, and of each.
const COMMON: usize = 3;
const OF_PART: usize = 4;

struct Part<'a> {
    flags: i32,
    path: &'a Datum,
    on_empty: &'a Datum,
    on_error: &'a Datum,
}

/// A list of columns.
struct List<'a> {
    rows: Part<'a>,
    /// Where its first column is in a row.
    first: usize,
    columns: Vec<Part<'a>>,
    nested: Vec<List<'a>>,
}

struct Run<'a> {
    context: &'a StatementContext,
    evaluation: Evaluation<'a>,
    fields: &'a [(String, SqlType)],
}

fn misfit() -> Error {
    Error::internal("the arguments of a form of SQL/JSON do not fit together")
}

fn parts(args: &[Datum]) -> impl Iterator<Item = Part<'_>> {
    args.get(COMMON..)
        .unwrap_or_default()
        .chunks_exact(OF_PART)
        .map(|part| Part {
            flags: int4(part, 0).unwrap_or(0),
            path: &part[1],
            on_empty: &part[2],
            on_error: &part[3],
        })
}

pub(super) fn single(context: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let part = parts(args).next().ok_or_else(misfit)?;
    match &args[1] {
        Datum::Jsonb(document) if !part.path.is_null() => {
            Run::of(context, args)?.column(&part, 0, document)
        }
        _ => Ok(Datum::Null),
    }
}

pub(super) fn table(context: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let mut parts = parts(args);
    let list = List::read(parts.next().ok_or_else(misfit)?, &mut parts, &mut 0);
    let (row_type, mut rows) = (record(args, 0)?.row_type.clone(), Vec::new());
    if let Datum::Jsonb(document) = &args[1] {
        let mut memory = context.large_values.kept_rows();
        let mut row = vec![Datum::Null; row_type.fields().len()];
        Run::of(context, args)?.rows(&list, document, &mut row, &mut |row| {
            let record = row_type.record(row.to_vec());
            memory.add_bytes(record.memory_size())?;
            rows.push(record);
            Ok(())
        })?;
    }
    Ok(Datum::Array(Arc::new(Array::from_elements(
        SqlType::Composite(row_type),
        rows,
    ))))
}

impl Part<'_> {
    fn has(&self, flag: i32) -> bool {
        self.flags & flag != 0
    }
}

impl<'a> List<'a> {
    /// `width`: the columns so far.
    fn read(
        rows: Part<'a>,
        parts: &mut dyn Iterator<Item = Part<'a>>,
        width: &mut usize,
    ) -> List<'a> {
        let mut list = List {
            rows,
            first: *width,
            columns: Vec::new(),
            nested: Vec::new(),
        };
        while let Some(part) = parts.next().filter(|part| !part.has(END)) {
            if part.has(BEGIN) {
                list.nested.push(List::read(part, parts, width));
            } else {
                *width += 1;
                list.columns.push(part);
            }
        }
        list
    }
}

impl<'a> Run<'a> {
    fn of(context: &'a StatementContext, args: &'a [Datum]) -> Result<Run<'a>> {
        let [Datum::Record(template), _, passing, ..] = args else {
            return Err(misfit());
        };
        let variables = match passing {
            Datum::Record(record) => Variables::Fields(record),
            _ => Variables::None,
        };
        Ok(Run {
            context,
            evaluation: Evaluation::new(context, variables, true),
            fields: template.row_type.fields(),
        })
    }

    /// Each item of a list's path gives the rows of the lists in it, one list after the other, or else one row by itself. Whether
    /// there was any.
    fn rows(
        &mut self,
        list: &List<'_>,
        document: &Jsonb,
        row: &mut [Datum],
        give: &mut dyn FnMut(&[Datum]) -> Result<()>,
    ) -> Result<bool> {
        let mut items = Vec::new();
        self.evaluation.silent = !list.rows.has(ERROR_ON_ERROR);
        let outcome = self
            .evaluation
            .query(&*path_of(list.rows.path)?, document, &mut items);
        if silenced(outcome, !list.rows.has(ERROR_ON_ERROR))?.is_none() {
            return Ok(false);
        }
        let (has_rows, own) = (
            !items.is_empty(),
            list.first..list.first + list.columns.len(),
        );
        for (item, number) in items.into_iter().zip(1..) {
            self.context.cancel.check()?;
            let item = item.into_jsonb();
            for (column, at) in list.columns.iter().zip(own.clone()) {
                row[at] = match column.has(ORDINALITY) {
                    true => Datum::Int4(number),
                    false => self.column(column, at, &item)?,
                };
            }
            let mut is_given = false;
            for nested in &list.nested {
                is_given |= self.rows(nested, &item, row, give)?;
            }
            if !is_given {
                give(row)?;
            }
        }
        row[own].fill(Datum::Null);
        Ok(has_rows)
    }

    fn column(&mut self, part: &Part<'_>, at: usize, document: &Jsonb) -> Result<Datum> {
        let (name, ty) = self.fields.get(at).ok_or_else(misfit)?;
        let found = self.find(part, name, ty, document);
        let (instead, clause) = match silenced(found, !part.has(ERROR_ON_ERROR))? {
            Some(Some(value)) => return Ok(value),
            Some(None) if part.has(ERROR_ON_EMPTY) => {
                let column = if name.is_empty() {
                    String::new()
                } else {
                    format!(" of column \"{name}\"")
                };
                let message = format!("no SQL/JSON item found for specified path{column}");
                return Err(Error::new(SqlState(*b"22035"), message));
            }
            Some(None) => (part.on_empty, "EMPTY"),
            None => (part.on_error, "ERROR"),
        };
        // EMPTY ARRAY, TRUE and their like have no type yet.
        let Datum::Jsonb(value) = instead else {
            return Ok(instead.clone());
        };
        let converted = match value {
            Jsonb::Bool(flag) if part.has(EXISTS) => self.truth(*flag, ty),
            other => self.converted(part, other, ty),
        };
        converted.map_err(|error| {
            if part.has(ERROR_ON_ERROR) {
                return error;
            }
            let words = match value {
                Jsonb::Array(_) => "EMPTY ARRAY".to_string(),
                Jsonb::Object(_) => "EMPTY OBJECT".to_string(),
                other => written(other).to_ascii_uppercase(),
            };
            let message =
                format!("could not coerce ON {clause} expression ({words}) to the RETURNING type");
            Error::new(SqlState::DATATYPE_MISMATCH, message).detail(error.message.clone())
        })
    }

    /// `None`: the path has no item.
    fn find(
        &mut self,
        part: &Part<'_>,
        name: &str,
        ty: &SqlType,
        document: &Jsonb,
    ) -> Result<Option<Datum>, Fault> {
        let path = path_of(part.path)?;
        self.evaluation.silent = !part.has(ERROR_ON_ERROR);
        if part.has(EXISTS) {
            let exists = self.evaluation.exists(&path, document)?;
            return self.truth(exists, ty).map(Some).map_err(of_conversion);
        }
        let mut items = Vec::new();
        self.evaluation.query(&path, document, &mut items)?;
        let must_return = |state: &[u8; 5], function: &str, what: &str| {
            let place = if name.is_empty() {
                format!("in {function}")
            } else {
                format!("for column \"{name}\"")
            };
            Fault::of(
                state,
                format!("JSON path expression {place} must return single {what}"),
            )
        };
        let is_json = matches!(ty, SqlType::Json | SqlType::Jsonb);
        let value = match (items.as_slice(), part.has(QUERY)) {
            ([], _) => return Ok(None),
            ([_, more @ ..], true)
                if part.has(WRAP_ALL) || part.has(WRAP_SEVERAL) && !more.is_empty() =>
            {
                self.converted(
                    part,
                    &Jsonb::array(items.iter().cloned().map(Item::into_jsonb).collect()),
                    ty,
                )
            }
            ([item], true) => match item.clone().into_jsonb() {
                Jsonb::String(text) if part.has(OMIT_QUOTES) => self.read(&text, ty),
                other => self.converted(part, &other, ty),
            },
            (_, true) => {
                return Err(must_return(
                    b"22034",
                    "JSON_QUERY",
                    "item when no wrapper is requested",
                ));
            }
            ([Item::Json(Jsonb::Null)], false) => Ok(Datum::Null),
            ([Item::Json(Jsonb::Array(_) | Jsonb::Object(_))], false) => {
                return Err(must_return(b"2203F", "JSON_VALUE", "scalar item"));
            }
            ([item], false) if is_json => self.converted(part, &item.clone().into_jsonb(), ty),
            ([Item::Json(Jsonb::Bool(flag))], false) => {
                self.read(if *flag { "t" } else { "f" }, ty)
            }
            ([Item::Json(scalar)], false) => self.read(&scalar.as_text().unwrap_or_default(), ty),
            ([Item::Time(moment)], false) => self.read(&shown(self.context, &moment.value), ty),
            (_, false) => return Err(must_return(b"22034", "JSON_VALUE", "scalar item")),
        };
        value.map(Some).map_err(of_conversion)
    }

    /// The value of an EXISTS.
    fn truth(&self, holds: bool, ty: &SqlType) -> Result<Datum> {
        match ty {
            SqlType::Bool => Ok(Datum::Bool(holds)),
            SqlType::Int4 => Ok(Datum::Int4(holds.into())),
            _ => self.read(&holds.to_string(), ty),
        }
    }

    fn read(&self, text: &str, ty: &SqlType) -> Result<Datum> {
        match ty {
            SqlType::Text => Ok(text.into()),
            _ if ty.is_oid() => cast_datum(
                &text.into(),
                &SqlType::Text,
                ty,
                true,
                &format_context(self.context),
                self.context,
            ),
            _ => Datum::parse_text(text, ty, &format_context(self.context)),
        }
    }

    /// Arrays and records are filled from their JSON; other types read its text.
    fn converted(&self, part: &Part<'_>, value: &Jsonb, ty: &SqlType) -> Result<Datum> {
        match (value, ty) {
            (_, SqlType::Jsonb) => Ok(Datum::Jsonb(value.clone())),
            _ if part.has(OMIT_QUOTES) => self.read(&written(value), ty),
            (Jsonb::String(_), SqlType::Array(_) | SqlType::Composite(_)) => {
                self.read(&written(value), ty)
            }
            (_, SqlType::Array(_) | SqlType::Composite(_)) => from_json(
                &written(value),
                ty,
                &Datum::Null,
                &format_context(self.context),
            ),
            _ => self.read(&written(value), ty),
        }
    }
}

fn written(value: &Jsonb) -> String {
    let mut text = Vec::new();
    value.write_to(&mut text);
    String::from_utf8(text).unwrap_or_default()
}

/// ON ERROR is for values that a type does not take, not for a statement that is cancelled meanwhile.
fn of_conversion(error: Error) -> Fault {
    match error.state.as_str().starts_with("22") {
        true => Fault::Data(error),
        false => Fault::Fatal(error),
    }
}

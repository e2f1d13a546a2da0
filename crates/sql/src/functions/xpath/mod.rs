//! XPath 1.0 over values of `xml`: `xpath`, `xpath_exists`, XMLEXISTS and XMLTABLE (PostgreSQL's manual, section 9.15.3).
//!
//! A call reads its document into a `tree` and its expressions by `syntax`, and `evaluation` walks the one by the others. The tree
//! and the results count as the query's memory, expressions have a bounded depth, and all work on nodes looks at whether the
//! statement is to end. Nothing outside of the document is ever read.

mod evaluation;
mod library;
mod syntax;
mod tree;

use self::syntax::{Expression, parse};
use super::define::*;
use super::{Registry, Volatility};
use crate::context::StatementContext;
use crate::query::casts::cast_datum;
use evaluation::{Evaluation, Value};
use std::sync::Arc;
use tree::{ROOT, Tree, as_content};
use types::packed::Value as _;
use types::packed::xml::{XML, Xml};
use types::{Array, Datum, Error, Result, SqlState, SqlType};

pub(crate) const EXISTS: &str = "xpath_exists";
/// Its arguments: a record of NULLs with the types of the columns, the document, the path of the rows, the number of namespaces,
/// their prefixes and URIs in turns, and [`OF_COLUMN`] for each column.
pub(crate) const TABLE: &str = "xml table";

/// A column's flags, its path, and its default.
const OF_COLUMN: usize = 3;
pub(crate) const ORDINALITY: i32 = 1;
pub(crate) const NOT_NULL: i32 = 2;

pub(super) fn register(registry: &mut Registry) {
    let mut d = Definitions::new(registry, Volatility::Immutable);
    d.strict("xpath(text, xml) xml[]", xpath);
    d.strict("xpath(text, xml, text[]) xml[]", xpath);
    d.strict("xpath_exists(text, xml) bool", exists);
    d.strict("xpath_exists(text, xml, text[]) bool", exists);
    // Its columns read dates as the session does.
    d.with(Volatility::Stable)
        .nullable("xml table(variadic any) text", table);
}

fn xpath(context: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let (evaluation, value) = evaluated(context, args)?;
    let texts = match value {
        Value::Nodes(nodes) => written(context, &evaluation, &nodes)?,
        Value::Number(number) => vec![shown(context, &Datum::Float8(number))],
        other => vec![as_content(&evaluation.text(&other)?)],
    };
    let values = texts.into_iter().map(|it| Xml(it).pack()).collect();
    Ok(Datum::Array(Arc::new(Array::from_elements(
        XML.sql_type(),
        values,
    ))))
}

/// Any value but an empty set of nodes is something, `false()` too.
fn exists(context: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let (_, value) = evaluated(context, args)?;
    Ok(Datum::Bool(
        !matches!(value, Value::Nodes(it) if it.is_empty()),
    ))
}

/// `args`: the path, the document, and perhaps pairs of a prefix and a URI.
fn evaluated(context: &StatementContext, args: &[Datum]) -> Result<(Evaluation, Value)> {
    let pairs = match args.get(2) {
        Some(Datum::Array(array)) if !array.elements.is_empty() => {
            if !matches!(&array.dims[..], [_, inner] if inner.len == 2) {
                let message = "invalid array for XML namespace mapping";
                return Err(Error::new(SqlState(*b"22000"), message).detail(
                    "The array must be two-dimensional with length of the second axis equal to 2.",
                ));
            }
            namespaces(
                &array.elements,
                "neither namespace name nor URI may be null",
            )?
        }
        _ => Vec::new(),
    };
    let path = path(&args[0], &pairs, "empty XPath expression")?;
    let evaluation = over(context, &args[1])?;
    let value = evaluation.at(&path, ROOT)?;
    Ok((evaluation, value))
}

fn table(context: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let (row_type, mut rows) = (record(args, 0)?.row_type.clone(), Vec::new());
    let set = |rows| {
        let element = SqlType::Composite(row_type.clone());
        Ok(Datum::Array(Arc::new(Array::from_elements(element, rows))))
    };
    let count = usize::try_from(int4(args, 3)?).unwrap_or(0);
    let parts = args[4..].split_at_checked(2 * count);
    let (pairs, columns) = parts.ok_or_else(|| invalid("XMLTABLE lacks namespaces"))?;
    if args[1].is_null() {
        return set(rows);
    }
    let evaluation = over(context, &args[1])?;
    let pairs = namespaces(pairs, "namespace URI must not be null")?;
    let of_rows = path(&args[2], &pairs, "row path filter must not be empty string")?;
    let mut paths = Vec::new();
    for column in columns.chunks_exact(OF_COLUMN) {
        let empty = "column path filter must not be empty string";
        let is_number = int4(column, 0)? & ORDINALITY != 0;
        paths.push(
            (!is_number)
                .then(|| path(&column[1], &pairs, empty))
                .transpose()?,
        );
    }
    let mut memory = context.large_values.kept_rows();
    let nodes = evaluation.at(&of_rows, ROOT)?.nodes().unwrap_or_default();
    for (node, number) in nodes.into_iter().zip(1..) {
        let mut row = Vec::with_capacity(paths.len());
        let described = paths.iter().zip(row_type.fields());
        for ((path, (name, sql_type)), column) in described.zip(columns.chunks_exact(OF_COLUMN)) {
            let value = match path {
                Some(path) => cell(context, &evaluation, evaluation.at(path, node)?, sql_type)?,
                None => Some(Datum::Int4(number)),
            };
            let value = value.unwrap_or_else(|| column[2].clone());
            if value.is_null() && int4(column, 0)? & NOT_NULL != 0 {
                let message = format!("null is not allowed in column \"{name}\"");
                return Err(Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
            }
            row.push(value);
        }
        let record = row_type.record(row);
        memory.add_bytes(record.memory_size())?;
        rows.push(record);
    }
    set(rows)
}

/// `None`: the column's path has found nothing.
fn cell(
    context: &StatementContext,
    evaluation: &Evaluation,
    value: Value,
    sql_type: &SqlType,
) -> Result<Option<Datum>> {
    let text = match &value {
        Value::Nodes(nodes) if nodes.is_empty() => return Ok(None),
        Value::Nodes(nodes) if XML.is(sql_type) => written(context, evaluation, nodes)?.concat(),
        Value::Nodes(nodes) if nodes.len() > 1 => {
            let message = "more than one value returned by column XPath expression";
            return Err(Error::new(SqlState::CARDINALITY_VIOLATION, message));
        }
        Value::Text(text) if XML.is(sql_type) => as_content(text),
        Value::Boolean(flag) if sql_type.category() == 'N' => u8::from(*flag).to_string(),
        other => evaluation.text(other)?,
    };
    let format = format_context(context);
    match sql_type.is_oid() {
        true => cast_datum(
            &text.as_str().into(),
            &SqlType::Text,
            sql_type,
            true,
            &format,
            context,
        ),
        false => Datum::parse_text(&text, sql_type, &format),
    }
    .map(Some)
}

fn written(context: &StatementContext, of: &Evaluation, nodes: &[usize]) -> Result<Vec<String>> {
    let mut memory = context.large_values.kept_rows();
    let one = |node: &usize| {
        let text = of.tree.written(*node);
        memory.add_bytes(size_of::<Datum>() + text.len())?;
        of.spend(text.len()).map(|()| text)
    };
    nodes.iter().map(one).collect()
}

fn over(context: &StatementContext, document: &Datum) -> Result<Evaluation> {
    let memory = context.large_values.kept_rows();
    Ok(Evaluation::new(Tree::of(Xml::unpack(document)?, memory)?))
}

fn path(text: &Datum, namespaces: &[(&str, &str)], if_empty: &str) -> Result<Expression> {
    match text.as_str() {
        Some("") => Err(Error::new(SqlState(*b"10608"), if_empty)),
        Some(text) => parse(text, namespaces),
        None => {
            let message = "filter expression must not be null";
            Err(Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, message))
        }
    }
}

fn namespaces<'a>(in_turns: &'a [Datum], if_null: &str) -> Result<Vec<(&'a str, &'a str)>> {
    let pairs = in_turns.chunks_exact(2);
    let pairs = pairs.map(|it| it[0].as_str().zip(it[1].as_str()));
    (pairs.collect::<Option<_>>())
        .ok_or_else(|| Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, if_null))
}

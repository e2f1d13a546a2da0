//! `query_to_xml` and `table_to_xml` (PostgreSQL's manual, section 9.15.4). They run a query, and so are routines.

use super::define::*;
use super::xml::{name_for, written};
use super::{Registry, Volatility};
use crate::catalog::descriptor::PG_CATALOG_OID;
use crate::catalog::routines::{Language, Routine};
use crate::context::StatementContext;
use crate::routines::built_in::{Returns, routine};
use std::sync::{Arc, LazyLock};
use types::packed::Value;
use types::packed::xml::{XML, Xml};
use types::{Datum, Result, SqlType};

/// Of `xsi:nil`.
const INSTANCE_NAMESPACE: &str = "http://www.w3.org/2001/XMLSchema-instance";

pub(crate) static ROUTINES: LazyLock<[Arc<Routine>; 2]> = LazyLock::new(|| {
    let of_table = "'SELECT * FROM ' OPERATOR(pg_catalog.||) $1::text";
    let name = "(SELECT relname::text FROM pg_catalog.pg_class WHERE oid = $1)";
    [
        mapping(2924, "query_to_xml", ("query", SqlType::Text), "$1", "''"),
        mapping(
            2923,
            "table_to_xml",
            ("tbl", SqlType::Regclass),
            of_table,
            name,
        ),
    ]
});

pub(super) fn register(registry: &mut Registry) {
    let mut d = Definitions::new(registry, Volatility::Stable);
    d.nullable("xml row(variadic any) text", row);
    d.strict("xml rows(text, text, bool, text) xml", |_, args| all(args));
}

/// `query` and `table` are SQL for the query's text and for the table's name, which may be empty.
fn mapping(
    oid: u32,
    name: &str,
    (source, source_type): (&'static str, SqlType),
    query: &str,
    table: &str,
) -> Arc<Routine> {
    let inputs = vec![
        (source, source_type, None),
        ("nulls", SqlType::Bool, None),
        ("tableforest", SqlType::Bool, None),
        ("targetns", SqlType::Text, None),
    ];
    let body = format!(
        "DECLARE one record; parts text[] := '{{}}'; title text := {table}; BEGIN \
         FOR one IN EXECUTE {query} LOOP parts := parts || pg_catalog.\"xml row\"(one, title, $3, $4, $2); END LOOP; \
         RETURN pg_catalog.\"xml rows\"(pg_catalog.array_to_string(parts, ''), title, $3, $4); END"
    );
    Arc::new(Routine {
        schema: PG_CATALOG_OID,
        language: Language::Plpgsql,
        body,
        volatility: types::routine::Volatility::Stable,
        strict: true,
        ..routine(oid, name, inputs, Returns::Value(XML.sql_type()))
    })
}

/// `args`: the row, the table's name, whether rows stand by themselves, the namespace, and whether NULLs are shown.
fn row(context: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let [Datum::Record(row), _, is_forest, _, shows_nulls] = args else {
        return Err(invalid("a row of a table in XML must be a record"));
    };
    let (start, end) = match *is_forest == Datum::Bool(true) {
        true => root_tags(text(args, 1)?, "row", text(args, 3)?),
        false => ("<row>\n".into(), "</row>\n".into()),
    };
    let (format, mut out) = (format_context(context), start);
    for ((column, _), value) in row.row_type.fields().iter().zip(&row.values) {
        let name = fully_escaped(column);
        if !value.is_null() {
            out += &format!("  <{name}>{}</{name}>\n", written(value, true, &format)?);
        } else if *shows_nulls == Datum::Bool(true) {
            out += &format!("  <{name} xsi:nil=\"true\"/>\n");
        }
        check_length(out.len())?;
    }
    text_datum(format!("{out}{end}\n"))
}

/// `args`: the rows, the table's name, whether they stand by themselves, and the namespace.
fn all(args: &[Datum]) -> Result<Datum> {
    let rows = text(args, 0)?;
    if args[2] == Datum::Bool(true) {
        return Ok(Xml(rows.into()).pack());
    }
    let (start, end) = root_tags(text(args, 1)?, "table", text(args, 3)?);
    Ok(Xml(format!("{start}\n{rows}{end}")).pack())
}

fn root_tags(table: &str, otherwise: &str, namespace: &str) -> (String, String) {
    let name = fully_escaped(if table.is_empty() { otherwise } else { table });
    let own = match namespace {
        "" => String::new(),
        _ => format!(" xmlns=\"{namespace}\""),
    };
    (
        format!("<{name} xmlns:xsi=\"{INSTANCE_NAMESPACE}\"{own}>\n"),
        format!("</{name}>\n"),
    )
}

/// Without colons, and without the beginning that XML reserves.
fn fully_escaped(identifier: &str) -> String {
    let name = name_for(identifier).replace(':', "_x003A_");
    match name
        .get(..3)
        .is_some_and(|it| it.eq_ignore_ascii_case("xml"))
    {
        true => format!("_x{:04X}_{}", name.as_bytes()[0], &name[1..]),
        false => name,
    }
}

//! `ts_stat` (manual, section 12.4.4). It runs a query, and so is a routine: one that groups the words of that query's rows.

use crate::catalog::descriptor::PG_CATALOG_OID;
use crate::catalog::routines::{Language, Routine};
use crate::functions::define::invalid;
use crate::routines::built_in::{Input, Returns, routine};
use std::sync::{Arc, LazyLock};
use types::packed::tsvector::TSVECTOR;
use types::{Datum, Result, SqlType};

/// Without weights, and with.
pub(crate) static ROUTINES: LazyLock<[Arc<Routine>; 2]> = LazyLock::new(|| {
    let text = |name| (name, SqlType::Text, None);
    [
        overload(3689, vec![text("query")], "''"),
        overload(3690, vec![text("query"), text("weights")], "$2"),
    ]
});

/// The one column of a row of the query.
pub(super) fn document(row: &Datum) -> Result<Datum> {
    match row {
        Datum::Record(row) if matches!(row.row_type.fields(), [(_, only)] if TSVECTOR.is(only)) => {
            Ok(row.values[0].clone())
        }
        _ => Err(invalid("ts_stat query must return one tsvector column")),
    }
}

/// `weights` is SQL for their letters. If there are none, all count, and a word without positions counts once.
fn overload(oid: u32, inputs: Vec<Input>, weights: &str) -> Arc<Routine> {
    let body = format!(
        r#"BEGIN RETURN QUERY EXECUTE pg_catalog.format($$
           SELECT lexeme, pg_catalog.count(*)::int4, pg_catalog.sum(entries)::int4 FROM (
             SELECT word.lexeme, CASE WHEN %2$L = '' THEN coalesce(pg_catalog.cardinality(word.weights), 1) ELSE pg_catalog.cardinality(word.weights)
               - pg_catalog.length(pg_catalog.translate(pg_catalog.array_to_string(word.weights, ''), %2$L, '')) END AS entries
             FROM (%1$s
             ) AS given, pg_catalog.unnest(pg_catalog."ts_stat document"(ROW(given.*))) AS word
           ) AS words WHERE entries > 0 GROUP BY lexeme$$,
           pg_catalog.rtrim($1, E'; \t\r\n'), pg_catalog.regexp_replace(pg_catalog.upper({weights}), '[^A-D]', '', 'g')); END"#
    );
    let columns = vec![
        ("word", SqlType::Text),
        ("ndoc", SqlType::Int4),
        ("nentry", SqlType::Int4),
    ];
    Arc::new(Routine {
        schema: PG_CATALOG_OID,
        language: Language::Plpgsql,
        body,
        strict: true,
        ..routine(oid, "ts_stat", inputs, Returns::Rows(columns))
    })
}

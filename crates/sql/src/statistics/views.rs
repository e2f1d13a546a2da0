//! Stored statistics in `pg_stats` and `pg_class`.

use super::sizes::BLOCK_BYTES;
use super::store;
use crate::access::Privileges;
use crate::arrow_bridge::datum_at;
use crate::catalog::table_index_names;
use crate::context::StatementContext;
use crate::pg_catalog::VirtualTable;
use crate::pg_catalog::definitions::RowBuilder;
use crate::pg_catalog::relations::database;
use crate::pg_catalog::value::{array, int4, optional_text, text};
use datafusion::arrow::array::{Float32Array, Int32Array, RecordBatch};
use rustc_hash::FxHashMap;
use std::sync::Arc;
use types::{Datum, FormatContext, Result, Row, SqlType};

/// From this share of the rows on, distinct values are shown as the negative share.
const GROWING_SHARE: f64 = 0.1;
/// The columns of `pg_class` that [`with_row_counts`] fills in.
pub const COUNTED_COLUMNS: [&str; 2] = ["reltuples", "relpages"];
const NOT_COUNTED: (f32, i32) = (-1.0, 0);

/// `None` for other tables than `pg_stats`.
pub async fn rows_of(table: &VirtualTable, ctx: &StatementContext) -> Option<Result<Vec<Row>>> {
    match (table.schema, table.name) {
        ("pg_catalog", "pg_stats") => Some(pg_stats(ctx).await),
        _ => None,
    }
}

/// All columns of `pg_class`, with the rows and pages that the last analyses have seen.
pub async fn with_row_counts(classes: &RecordBatch, ctx: &StatementContext) -> Result<RecordBatch> {
    let counts = store::all_analysed(&ctx.view.shards).await?;
    let mut by_id = FxHashMap::default();
    for table in ctx.catalog.tables(database(ctx)) {
        let count = counts.get(&table.data_id).map(|it| {
            let pages = it.row_bytes.unwrap_or(0).div_ceil(BLOCK_BYTES);
            (it.rows as f32, i32::try_from(pages).unwrap_or(i32::MAX))
        });
        by_id.extend(count.map(|it| (table.oid, it)));
        let of_index = (count.unwrap_or_default().0, 0);
        by_id.extend(table_index_names(table).map(|(_, index)| (index, of_index)));
    }
    let shown = |row| match datum_at(classes.column(0), row, &SqlType::Oid) {
        Ok(Datum::Oid(id)) => by_id.get(&id).copied().unwrap_or(NOT_COUNTED),
        _ => NOT_COUNTED,
    };
    let (rows, pages): (Vec<f32>, Vec<i32>) = (0..classes.num_rows()).map(shown).unzip();
    let (schema, mut columns) = (classes.schema(), classes.columns().to_vec());
    let places = COUNTED_COLUMNS.map(|it| schema.index_of(it).expect("pg_class has it"));
    columns[places[0]] = Arc::new(Float32Array::from(rows));
    columns[places[1]] = Arc::new(Int32Array::from(pages));
    Ok(RecordBatch::try_new(schema, columns).expect("the columns have their types and length"))
}

/// It shows values, so only of columns that the role may read in all rows.
async fn pg_stats(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut stored = Vec::new();
    for table in ctx
        .catalog
        .tables(ctx.settings.authority.database)
        .cloned()
        .collect::<Vec<_>>()
    {
        stored.extend(
            store::read_text(&ctx.view.shards, &table)
                .await?
                .map(|it| (table, it)),
        );
    }
    let (mut out, rights) = (RowBuilder::new("pg_catalog", "pg_stats")?, ctx.rights());
    for (table, (rows, columns)) in stored
        .iter()
        .filter(|(table, _)| !rights.is_restricted(table))
    {
        for (position, column) in table.live_columns().filter(|(at, _)| {
            rights
                .on_column(table.object(), *at)
                .has_any(Privileges::SELECT)
        }) {
            let Some(Some(it)) = columns.get(position) else {
                continue;
            };
            let real = |value: f64| Datum::Float4(value as f32);
            let shares: Row = it.common.iter().map(|(_, share)| real(*share)).collect();
            out.push(&[
                (
                    "schemaname",
                    optional_text(ctx.catalog.schema(table.schema).map(|it| it.name.as_str())),
                ),
                ("tablename", text(&table.name)),
                ("attname", text(&column.name)),
                ("inherited", Datum::Bool(false)),
                ("null_frac", real(it.null_share)),
                ("avg_width", int4(it.width)),
                (
                    "n_distinct",
                    real(if it.distinct > GROWING_SHARE * rows {
                        -it.distinct / rows
                    } else {
                        it.distinct
                    }),
                ),
                (
                    "most_common_vals",
                    listed(it.common.iter().map(|(value, _)| text(value)).collect()),
                ),
                (
                    "most_common_freqs",
                    if shares.is_empty() {
                        Datum::Null
                    } else {
                        array(SqlType::Float4, shares)
                    },
                ),
                (
                    "histogram_bounds",
                    listed(it.histogram.iter().map(|value| text(value)).collect()),
                ),
                ("correlation", real(it.correlation)),
            ])?;
        }
    }
    Ok(out.rows)
}

fn listed(values: Row) -> Datum {
    match values.is_empty() {
        true => Datum::Null,
        false => text(
            &array(SqlType::Text, values)
                .to_text(&SqlType::array_of(SqlType::Text), &FormatContext::default()),
        ),
    }
}

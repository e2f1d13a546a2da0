//! Stored statistics in `pg_stats` and `pg_class.reltuples`.

use super::store;
use crate::access::Privileges;
use crate::context::StatementContext;
use crate::pg_catalog::VirtualTable;
use crate::pg_catalog::definitions::RowBuilder;
use crate::pg_catalog::value::{array, int4, optional_text, text};
use types::{Datum, FormatContext, Result, Row, SqlType};

/// From this share of the rows on, distinct values are shown as the negative share.
const GROWING_SHARE: f64 = 0.1;

/// The rows of a virtual table with what statistics add to them.
pub async fn complete(
    table: &VirtualTable,
    ctx: &StatementContext,
    mut rows: Vec<Row>,
) -> Result<Vec<Row>> {
    match (table.schema, table.name) {
        ("pg_catalog", "pg_stats") => pg_stats(ctx).await,
        ("pg_catalog", "pg_class") => {
            let counts = store::all_analysed(&ctx.view.shards).await?;
            let column = table
                .columns
                .iter()
                .position(|(name, _)| *name == "reltuples")
                .expect("pg_class has it");
            for row in &mut rows {
                let Datum::Oid(oid) = row[0] else { continue };
                let indexed = ctx.catalog.table_of_index(oid);
                let table = indexed.or_else(|| ctx.catalog.table(oid));
                match table.and_then(|it| counts.get(&it.data_id)) {
                    Some(count) => row[column] = Datum::Float4(count.rows as f32),
                    None if indexed.is_some() => row[column] = Datum::Float4(0.0),
                    None => {}
                }
            }
            Ok(rows)
        }
        _ => Ok(rows),
    }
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

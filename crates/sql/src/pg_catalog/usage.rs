//! The views of the information schema that say which tables and columns are used by views, triggers and generated columns.

use super::belonging::columns_read;
use super::definitions::RowBuilder;
use super::information_schema::{SCHEMA, shown_tables, shown_views};
use super::listing::Listing;
use super::relations::schema_name;
use super::value::text;
use crate::catalog::descriptor::ObjectId;
use crate::context::StatementContext;
use std::collections::BTreeSet;
use types::{Datum, Result, Row};

const TABLE: [&str; 3] = ["table_catalog", "table_schema", "table_name"];
const VIEW: [&str; 3] = ["view_catalog", "view_schema", "view_name"];
const TRIGGER: [&str; 3] = ["trigger_catalog", "trigger_schema", "trigger_name"];
const EVENT_OBJECT: [&str; 3] = [
    "event_object_catalog",
    "event_object_schema",
    "event_object_table",
];

type Values = Vec<(&'static str, Datum)>;

pub(super) fn view_tables(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new(SCHEMA, "view_table_usage")?;
    for view in shown_views(&Listing::all(ctx)) {
        let relations = BTreeSet::from_iter(view.depends_on.iter().copied());
        for mut values in relations.into_iter().filter_map(|it| used(ctx, it)) {
            values.extend(named(ctx, VIEW, view.schema, &view.name));
            out.push(&values)?;
        }
    }
    Ok(out.rows)
}

pub(super) fn view_columns(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new(SCHEMA, "view_column_usage")?;
    for view in shown_views(&Listing::all(ctx)) {
        for &(relation, position) in &view.used_columns {
            let mut columns = ctx.catalog.column_names(relation).into_iter();
            if let Some((_, column)) = columns.find(|(at, _)| *at == position)
                && let Some(mut values) = used(ctx, relation)
            {
                values.extend(named(ctx, VIEW, view.schema, &view.name));
                values.push(("column_name", text(column)));
                out.push(&values)?;
            }
        }
    }
    Ok(out.rows)
}

pub(super) fn trigger_columns(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new(SCHEMA, "triggered_update_columns")?;
    for table in shown_tables(&Listing::all(ctx)) {
        for trigger in &table.triggers {
            for at in &trigger.columns {
                let mut values = named(ctx, TRIGGER, table.schema, &trigger.name);
                values.extend(named(ctx, EVENT_OBJECT, table.schema, &table.name));
                values.push(("event_object_column", text(&table.columns[*at].name)));
                out.push(&values)?;
            }
        }
    }
    Ok(out.rows)
}

pub(super) fn generated_columns(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new(SCHEMA, "column_column_usage")?;
    for table in shown_tables(&Listing::all(ctx)) {
        for (_, column) in table.live_columns() {
            for at in column
                .generated
                .iter()
                .flat_map(|it| columns_read(table, it))
            {
                let mut values = named(ctx, TABLE, table.schema, &table.name);
                values.push(("column_name", text(&table.columns[at].name)));
                values.push(("dependent_column", text(&column.name)));
                out.push(&values)?;
            }
        }
    }
    Ok(out.rows)
}

/// Names a table or a view. The standard knows no materialized views.
fn used(ctx: &StatementContext, relation: ObjectId) -> Option<Values> {
    match ctx.catalog.table(relation) {
        Some(it) if it.materialized.is_some() => None,
        Some(it) => Some(named(ctx, TABLE, it.schema, &it.name)),
        None => ctx
            .catalog
            .view(relation)
            .map(|it| named(ctx, TABLE, it.schema, &it.name)),
    }
}

fn named(
    ctx: &StatementContext,
    columns: [&'static str; 3],
    schema: ObjectId,
    name: &str,
) -> Values {
    vec![
        (columns[0], text(&ctx.settings.database)),
        (columns[1], text(&schema_name(&ctx.catalog, schema))),
        (columns[2], text(name)),
    ]
}

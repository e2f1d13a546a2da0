//! The views of the information schema that say which relations, columns and routines are used by views, routines, triggers, checks and generated columns.

use super::belonging::columns_read;
use super::definitions::RowBuilder;
use super::information_schema::{SCHEMA, shown_tables, shown_views};
use super::listing::Listing;
use super::relations::schema_name;
use super::routines::specific_name;
use super::value::text;
use crate::catalog::descriptor::ObjectId;
use crate::context::StatementContext;
use crate::query::type_names::kept_id;
use std::collections::BTreeSet;
use types::{Datum, Result, Row};

const TABLE: [&str; 3] = ["table_catalog", "table_schema", "table_name"];
const VIEW: [&str; 3] = ["view_catalog", "view_schema", "view_name"];
pub(super) const SPECIFIC: [&str; 3] = ["specific_catalog", "specific_schema", "specific_name"];
pub(super) const CONSTRAINT: [&str; 3] =
    ["constraint_catalog", "constraint_schema", "constraint_name"];
const ROUTINE: [&str; 3] = ["routine_catalog", "routine_schema", "routine_name"];
const SEQUENCE: [&str; 3] = ["sequence_catalog", "sequence_schema", "sequence_name"];
const TRIGGER: [&str; 3] = ["trigger_catalog", "trigger_schema", "trigger_name"];
const EVENT_OBJECT: [&str; 3] = [
    "event_object_catalog",
    "event_object_schema",
    "event_object_table",
];

pub(super) type Values = Vec<(&'static str, Datum)>;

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

pub(super) fn view_routines(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new(SCHEMA, "view_routine_usage")?;
    for view in shown_views(&Listing::all(ctx)) {
        for mut values in called(ctx, SPECIFIC, [&view.query]) {
            values.extend(named(ctx, TABLE, view.schema, &view.name));
            out.push(&values)?;
        }
    }
    Ok(out.rows)
}

pub(super) fn check_routines(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new(SCHEMA, "check_constraint_routine_usage")?;
    let all = Listing::all(ctx);
    let of_tables = shown_tables(&all)
        .into_iter()
        .map(|it| (it.schema, &it.checks));
    let of_domains = all
        .named_types()
        .filter_map(|it| Some((it.schema, &it.domain.as_ref()?.checks)));
    for (schema, checks) in of_tables.chain(of_domains) {
        for check in checks {
            for mut values in called(ctx, SPECIFIC, [&check.expression]) {
                values.extend(named(ctx, CONSTRAINT, schema, &check.name));
                out.push(&values)?;
            }
        }
    }
    Ok(out.rows)
}

pub(super) fn routine_routines(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new(SCHEMA, "routine_routine_usage")?;
    for routine in Listing::all(ctx).routines() {
        for mut values in called(ctx, ROUTINE, routine.texts()) {
            values.extend(named(
                ctx,
                SPECIFIC,
                routine.schema,
                &specific_name(routine),
            ));
            out.push(&values)?;
        }
    }
    Ok(out.rows)
}

pub(super) fn routine_tables(ctx: &StatementContext) -> Result<Vec<Row>> {
    routine_relations(ctx, "routine_table_usage", used)
}

pub(super) fn routine_sequences(ctx: &StatementContext) -> Result<Vec<Row>> {
    routine_relations(ctx, "routine_sequence_usage", |ctx, relation| {
        let sequence = ctx.catalog.sequence(relation)?;
        Some(named(ctx, SEQUENCE, sequence.schema, &sequence.name))
    })
}

fn routine_relations(
    ctx: &StatementContext,
    view: &str,
    name: fn(&StatementContext, ObjectId) -> Option<Values>,
) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new(SCHEMA, view)?;
    for routine in Listing::all(ctx).routines() {
        let relations = BTreeSet::from_iter(routine.depends_on.iter().copied());
        for mut values in relations.into_iter().filter_map(|it| name(ctx, it)) {
            values.extend(named(
                ctx,
                SPECIFIC,
                routine.schema,
                &specific_name(routine),
            ));
            values.extend(named(ctx, ROUTINE, routine.schema, &routine.name));
            out.push(&values)?;
        }
    }
    Ok(out.rows)
}

/// Names each routine that these stored texts call, once.
fn called<'t>(
    ctx: &StatementContext,
    columns: [&'static str; 3],
    texts: impl IntoIterator<Item = &'t String>,
) -> Vec<Values> {
    let names = texts.into_iter().flat_map(|it| it.split('"'));
    let ids = BTreeSet::from_iter(names.filter_map(kept_id));
    let routines = ids.into_iter().filter_map(|it| ctx.catalog.routine(it));
    Vec::from_iter(routines.map(|it| named(ctx, columns, it.schema, &specific_name(it))))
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

/// The database, schema and name of an object, as these columns.
pub(super) fn named(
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

//! The views of the information schema that say where types are used, and what the elements of arrays are.

use super::definitions::RowBuilder;
use super::information_schema::{self, SCHEMA, collation_facts, shown_tables, shown_views};
use super::listing::Listing;
use super::relations::schema_name;
use super::routines::specific_name;
use super::usage::{Values, named};
use super::value::text;
use crate::catalog::descriptor::Column;
use crate::context::StatementContext;
use types::{Datum, Result, Row};

/// What most views call the values of [`described`].
pub(super) const TYPE: [&str; 4] = ["data_type", "udt_catalog", "udt_schema", "udt_name"];
const OBJECT: [&str; 3] = ["object_catalog", "object_schema", "object_name"];
const USER_DEFINED: [&str; 3] = [
    "user_defined_type_catalog",
    "user_defined_type_schema",
    "user_defined_type_name",
];

/// The standard's word for a type, and its database, schema and name. A domain stands for itself.
pub(super) fn described(ctx: &StatementContext, type_oid: u32) -> [Datum; 4] {
    let database = text(&ctx.settings.database);
    if let Some((own, is_array)) = ctx.catalog.listed_type(&ctx.settings, type_oid) {
        let schema = text(&schema_name(&ctx.catalog, own.schema));
        return match is_array {
            true => [text("ARRAY"), database, schema, text(&own.array_name())],
            false => [text("USER-DEFINED"), database, schema, text(&own.name)],
        };
    }
    let shown = text(&ctx.catalog.declared_name(&[], type_oid));
    let (kind, name) = match ctx.catalog.sql_type(type_oid, -1) {
        Some(own) if own.is_array() => (text("ARRAY"), text(&own.internal_name())),
        Some(own) => (shown, text(&own.internal_name())),
        None => (shown.clone(), shown),
    };
    [kind, database, text("pg_catalog"), name]
}

pub(super) fn element_types(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new(SCHEMA, "element_types")?;
    let mut add = |kind: &str, schema, name: &str, number: usize, element: Option<Values>| {
        let Some(mut values) = element else {
            return Ok(());
        };
        values.extend(named(ctx, OBJECT, schema, name));
        values.extend([
            ("object_type", text(kind)),
            ("collection_type_identifier", text(&number.to_string())),
            ("dtd_identifier", text(&format!("a{number}"))),
        ]);
        out.push(&values)
    };
    let of = |column: &Column| {
        let mut values = element(ctx, column.type_oid()).filter(|_| !column.dropped)?;
        let collation = column.sql_type.collation().map(|it| it.oid);
        values.extend(collation_facts(ctx, collation.or(column.written.collation)));
        Some(values)
    };
    let all = Listing::all(ctx);
    for table in shown_tables(&all) {
        for (at, column) in table.shown_columns() {
            add("TABLE", table.schema, &table.name, at + 1, of(column))?;
        }
    }
    for view in shown_views(&all) {
        for at in 0..view.columns.len() {
            add(
                "TABLE",
                view.schema,
                &view.name,
                at + 1,
                of(&view.column(at)),
            )?;
        }
    }
    for own in all.named_types() {
        for (number, column) in (1..).zip(&own.attributes) {
            add(
                "USER-DEFINED TYPE",
                own.schema,
                &own.name,
                number,
                of(column),
            )?;
        }
        if let Some(value) = own.value_column() {
            add("DOMAIN", own.schema, &own.name, 1, of(&value))?;
        }
    }
    for routine in all.routines() {
        let name = specific_name(routine);
        let parameters = routine.parameters.iter().map(|it| it.type_oid);
        for (number, own) in [routine.returns].into_iter().chain(parameters).enumerate() {
            add("ROUTINE", routine.schema, &name, number, element(ctx, own))?;
        }
    }
    Ok(out.rows)
}

/// Describes the elements of a type that is an array. A domain over an array is none.
fn element(ctx: &StatementContext, type_oid: u32) -> Option<Values> {
    let element = match ctx.catalog.listed_type(&ctx.settings, type_oid) {
        Some((own, is_array)) => is_array.then(|| own.type_oids().0)?,
        None => ctx.catalog.sql_type(type_oid, -1)?.element_type()?.oid(),
    };
    Some(TYPE.into_iter().zip(described(ctx, element)).collect())
}

pub(super) fn user_defined_types(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new(SCHEMA, "user_defined_types")?;
    for own in Listing::all(ctx)
        .named_types()
        .filter(|it| it.class_oid().is_some())
    {
        let mut values = named(ctx, USER_DEFINED, own.schema, &own.name);
        values.push(("user_defined_type_category", text("STRUCTURED")));
        values.push(("is_instantiable", text("YES")));
        out.push(&values)?;
    }
    Ok(out.rows)
}

pub(super) fn column_types(ctx: &StatementContext) -> Result<Vec<Row>> {
    let columns = information_schema::columns(&Listing::all(ctx))?;
    RowBuilder::new(SCHEMA, "column_udt_usage")?.projection_of("columns", &columns)
}

pub(super) fn column_domains(ctx: &StatementContext) -> Result<Vec<Row>> {
    let columns = information_schema::columns(&Listing::all(ctx))?;
    let mut rows =
        RowBuilder::new(SCHEMA, "column_domain_usage")?.projection_of("columns", &columns)?;
    rows.retain(|row| !row.contains(&Datum::Null));
    Ok(rows)
}

pub(super) fn domain_types(ctx: &StatementContext) -> Result<Vec<Row>> {
    let domains = super::domains::domains(ctx)?;
    RowBuilder::new(SCHEMA, "domain_udt_usage")?.projection_of("domains", &domains)
}

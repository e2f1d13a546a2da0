//! Catalogs of relations and what belongs to them: pg_class, pg_attribute, pg_index, pg_constraint …

use super::definitions::RowBuilder;
use super::indexes::indexes;
use super::listing::Listing;
use super::value::{bool, character, int2, oid, text};
use crate::catalog::descriptor::*;
use crate::catalog::row_types::row_type_oid;
use crate::catalog::{Catalog, table_index_names};
use crate::context::StatementContext;
use std::sync::Arc;
use types::{Datum, Result, Row, SqlType};

/// Object id of the access method of tables in pg_am.
const HEAP: u32 = 2;

/// Object ids of catalogs, for `classid` columns.
pub const PG_CLASS: u32 = 1259;
pub const PG_TYPE: u32 = 1247;
pub const PG_NAMESPACE: u32 = 2615;
pub const PG_DATABASE: u32 = 1262;
pub const PG_AUTHID: u32 = 1260;
pub const PG_CONSTRAINT: u32 = 2606;
pub const PG_ATTRDEF: u32 = 2604;

pub fn database(ctx: &StatementContext) -> ObjectId {
    ctx.catalog
        .database_by_name(&ctx.settings.database)
        .map_or(0, |database| database.oid)
}

pub(super) fn schema_oid(name: &str) -> ObjectId {
    match name {
        "pg_catalog" => PG_CATALOG_OID,
        _ => INFORMATION_SCHEMA_OID,
    }
}

pub fn pg_class(ctx: &Listing<'_>) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_class")?;
    let mut add = |values: &[(&str, Datum)]| -> Result<()> {
        let mut all = vec![
            ("reltuples", Datum::Float4(-1.0)),
            ("relpersistence", character('p')),
            ("relispopulated", bool(true)),
            ("relreplident", character('n')),
        ];
        all.extend_from_slice(values);
        out.push(&all)
    };
    for table in ctx.tables() {
        add(&[
            ("oid", oid(table.oid)),
            ("reltype", oid(row_type_oid(table.oid))),
            ("relname", text(&table.name)),
            ("relnamespace", oid(table.schema)),
            ("relowner", oid(table.owner)),
            (
                "relam",
                oid(if table.partitioning.is_some() || table.foreign.is_some() {
                    0
                } else {
                    HEAP
                }),
            ),
            ("relfilenode", oid(table.data_id)),
            (
                "relkind",
                character(match (&table.materialized, &table.partitioning) {
                    (Some(_), _) => 'm',
                    (_, Some(_)) => 'p',
                    _ if table.foreign.is_some() => 'f',
                    _ => 'r',
                }),
            ),
            ("reloftype", oid(table.of_type.unwrap_or(0))),
            ("relispartition", bool(table.partition.is_some())),
            ("relhassubclass", bool(table.children().next().is_some())),
            (
                "relpartbound",
                super::partitions::bound_definition(ctx, table).map_or(Datum::Null, |it| text(&it)),
            ),
            ("relispopulated", bool(table.is_populated())),
            (
                "relhasrules",
                bool(table.materialized.is_some() || !table.rules.is_empty()),
            ),
            (
                "relpersistence",
                persistence(ctx, table.schema, table.unlogged),
            ),
            ("relnatts", int2(table.columns.len())),
            ("relchecks", int2(table.checks.len())),
            ("relrowsecurity", bool(table.row_security.enabled)),
            ("relforcerowsecurity", bool(table.row_security.forced)),
            (
                "relhasindex",
                bool(table_index_names(table).next().is_some()),
            ),
            // On both sides of a foreign key: psql looks for references only then.
            (
                "relhastriggers",
                bool(
                    !table.foreign_keys.is_empty()
                        || !table.triggers.is_empty()
                        || ctx
                            .catalog
                            .with_ancestors(table)
                            .any(|it| ctx.catalog.referencing_tables(it.oid).next().is_some()),
                ),
            ),
            (
                "relreplident",
                character(match table.foreign {
                    Some(_) => 'n',
                    None => table.streamed.identity.letter().into(),
                }),
            ),
            ("reloptions", options(&table.shown_options())),
        ])?;
        for index in indexes(table) {
            add(&[
                ("oid", oid(index.oid)),
                ("relname", text(index.name)),
                ("relnamespace", oid(table.schema)),
                ("relowner", oid(table.owner)),
                ("relam", oid(index.method())),
                (
                    "reloptions",
                    options(index.index.map_or(&[], |index| &index.tuning.options)),
                ),
                ("relfilenode", oid(index.oid)),
                (
                    "relkind",
                    character(if table.partitioning.is_some() {
                        'I'
                    } else {
                        'i'
                    }),
                ),
                (
                    "relispartition",
                    bool(table.original_of(index.oid).is_some()),
                ),
                ("relhassubclass", bool(table.partitions().next().is_some())),
                (
                    "relpersistence",
                    persistence(ctx, table.schema, table.unlogged),
                ),
                (
                    "relnatts",
                    int2(index.columns.len() + index.index.map_or(0, |index| index.include.len())),
                ),
            ])?;
        }
    }
    for view in ctx.plain_views() {
        add(&[
            ("oid", oid(view.oid)),
            ("reltype", oid(row_type_oid(view.oid))),
            ("relname", text(&view.name)),
            ("relnamespace", oid(view.schema)),
            ("relowner", oid(view.owner)),
            ("relkind", character('v')),
            ("reloptions", options(&view.options)),
            ("relpersistence", persistence(ctx, view.schema, false)),
            ("relnatts", int2(view.columns.len())),
            ("relhasrules", bool(true)),
            ("relhastriggers", bool(!view.triggers.is_empty())),
        ])?;
    }
    for sequence in ctx.sequences() {
        // That of a serial or identity column is as its table is.
        let unlogged = sequence.owned_by.is_some_and(|(table, at)| {
            let table = ctx.catalog.table(table).filter(|it| it.unlogged);
            table.and_then(|it| it.columns.get(at)?.owned_sequence) == Some(sequence.oid)
        });
        add(&[
            ("oid", oid(sequence.oid)),
            ("relname", text(&sequence.name)),
            ("relnamespace", oid(sequence.schema)),
            ("relowner", oid(sequence.owner)),
            ("relfilenode", oid(sequence.oid)),
            ("relkind", character('S')),
            (
                "relpersistence",
                persistence(ctx, sequence.schema, unlogged),
            ),
            ("relnatts", int2(3)),
        ])?;
    }
    for named in ctx.named_types() {
        if let Some(class) = named.class_oid() {
            add(&[
                ("oid", oid(class)),
                ("reltype", oid(named.oid)),
                ("relname", text(&named.name)),
                ("relnamespace", oid(named.schema)),
                ("relowner", oid(named.owner)),
                ("relkind", character('c')),
                ("relnatts", int2(named.attributes.len())),
            ])?;
        }
    }
    for definition in ctx.definitions() {
        add(&[
            ("oid", oid(definition.oid)),
            ("reltype", oid(row_type_oid(definition.oid))),
            ("relname", text(definition.name)),
            ("relnamespace", oid(schema_oid(definition.schema))),
            ("relowner", oid(crate::catalog::store::BOOTSTRAP_ROLE_OID)),
            ("relam", oid(if definition.kind == 'r' { HEAP } else { 0 })),
            ("relkind", character(definition.kind)),
            ("relnatts", int2(definition.columns.len())),
        ])?;
    }
    Ok(out.rows)
}

pub fn pg_sequence(ctx: &Listing<'_>) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_sequence")?;
    for sequence in ctx.sequences() {
        out.push(&[
            ("seqrelid", oid(sequence.oid)),
            ("seqtypid", oid(sequence.sql_type.oid())),
            ("seqstart", Datum::Int8(sequence.start)),
            ("seqincrement", Datum::Int8(sequence.increment)),
            ("seqmax", Datum::Int8(sequence.max)),
            ("seqmin", Datum::Int8(sequence.min)),
            ("seqcache", Datum::Int8(sequence.cache)),
            ("seqcycle", bool(sequence.cycle)),
        ])?;
    }
    Ok(out.rows)
}

/// Name of a schema of the catalog or a built-in one.
pub fn schema_name(catalog: &Catalog, oid: ObjectId) -> Arc<str> {
    match oid {
        PG_CATALOG_OID => "pg_catalog".into(),
        INFORMATION_SCHEMA_OID => "information_schema".into(),
        _ => catalog
            .schema(oid)
            .map_or_else(|| "".into(), |schema| schema.name.as_str().into()),
    }
}

pub fn role_name(catalog: &Catalog, oid: ObjectId) -> Datum {
    catalog
        .role(oid)
        .map_or(Datum::Null, |role| text(&role.name))
}

fn options(options: &[(String, String)]) -> Datum {
    let shown = options
        .iter()
        .map(|(key, value)| text(&format!("{key}={value}")));
    match options {
        [] => Datum::Null,
        _ => super::value::array(SqlType::Text, shown.collect()),
    }
}

/// A table, or a view as the target of changes.
pub(super) fn as_table(
    ctx: &StatementContext,
    relation: ObjectId,
) -> Option<std::sync::Arc<Table>> {
    let view = ctx.catalog.view(relation).map(|it| it.as_target().into());
    ctx.catalog.table(relation).cloned().or(view)
}

fn persistence(ctx: &StatementContext, schema: ObjectId, unlogged: bool) -> Datum {
    character(match ctx.catalog.is_temporary_schema(schema) {
        true => 't',
        false if unlogged => 'u',
        false => 'p',
    })
}

/// Whether this is the temporary schema of another session.
pub fn is_of_other_session(ctx: &StatementContext, schema: ObjectId) -> bool {
    ctx.catalog.schema(schema).is_some_and(|schema| {
        crate::catalog::temporary::is_foreign(&ctx.settings.search_path, &schema.name)
    })
}

pub fn pg_matviews(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_matviews")?;
    for table in ctx.catalog.tables(database(ctx)) {
        let Some(materialized) = &table.materialized else {
            continue;
        };
        let query = super::rules::view_text(ctx, &materialized.view);
        out.push(&[
            ("schemaname", text(&schema_name(&ctx.catalog, table.schema))),
            ("matviewname", text(&table.name)),
            ("matviewowner", role_name(&ctx.catalog, table.owner)),
            ("hasindexes", bool(!table.indexes.is_empty())),
            ("ispopulated", bool(materialized.populated)),
            ("definition", text(&query)),
        ])?;
    }
    Ok(out.rows)
}

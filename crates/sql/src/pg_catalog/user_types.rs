//! Types: pg_type, which has those that users made after the built-in ones, and pg_enum.

use super::definitions::{self, RowBuilder};
use super::listing::Listing;
use super::relations::{PG_CLASS, PG_TYPE};
use super::relations::{database, schema_oid};
use super::value::{bool, character, int4, oid, text};
use crate::catalog::descriptor::{Column, NamedType};
use crate::catalog::row_types::{DERIVED_ID_STEP, relation_of_rows, row_type_oid};
use crate::context::StatementContext;
use std::sync::OnceLock;
use types::{Datum, Result, Row, SqlType};

const FUNCTION_COLUMNS: [&str; 4] = ["typinput", "typoutput", "typreceive", "typsend"];
/// Object ids of the functions that read, write, receive and send the values of each kind of type.
const ENUM_FUNCTIONS: [u32; 4] = [3506, 3507, 3532, 3533];
const ARRAY_FUNCTIONS: [u32; 4] = [750, 751, 2400, 2401];
const RECORD_FUNCTIONS: [u32; 4] = [2290, 2291, 2402, 2403];
const RANGE_FUNCTIONS: [u32; 4] = [3834, 3835, 3836, 3837];
/// A domain's values are written and sent as those of its base type.
const DOMAIN_IN: u32 = 2597;
const DOMAIN_RECV: u32 = 2598;
/// Where `pg_type` has the first of the four.
const TYPINPUT: usize = 15;
const ARRAY_TYPANALYZE: u32 = 3816;
const ARRAY_SUBSCRIPT_HANDLER: u32 = 6179;

pub fn pg_type(ctx: &Listing<'_>) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_type")?;
    let built_in = built_in_types()?.filter(|(id, ..)| ctx.has_rest() && ctx.wants(*id));
    out.rows = built_in.map(|(.., row)| row.clone()).collect();
    row_types_of_catalogs(ctx, &mut out)?;
    let (catalog, database) = (&ctx.catalog, database(ctx));
    let relations = ctx
        .tables()
        .into_iter()
        .map(|table| table.oid)
        .chain(ctx.plain_views().into_iter().map(|view| view.oid));
    let row_types = relations.filter_map(|oid| catalog.relation(oid)?.named_type());
    let of_extensions = catalog
        .extensions(database)
        .iter()
        .filter(|_| ctx.has_rest())
        .flat_map(|own| own.types());
    for named in ctx
        .named_types()
        .cloned()
        .chain(of_extensions)
        .chain(row_types)
    {
        let (own, array) = named.type_oids();
        let (kind, functions) = match kind_and_functions(&named.sql_type)? {
            (_, [_, output, _, send]) if named.domain.is_some() => {
                ('d', [DOMAIN_IN, output, DOMAIN_RECV, send])
            }
            own => own,
        };
        let mut row = type_row(&named, &named.sql_type, functions);
        row.extend([
            ("oid", oid(own)),
            ("typname", text(&named.name)),
            ("typtype", character(kind)),
            ("typarray", oid(array)),
            ("typrelid", oid(named.class_oid().unwrap_or(0))),
        ]);
        row.extend(super::domains::type_columns(ctx, &named));
        out.push(&row)?;
        let mut row = type_row(
            &named,
            &SqlType::array_of(named.sql_type.clone()),
            ARRAY_FUNCTIONS,
        );
        row.extend([
            ("oid", oid(array)),
            ("typname", text(&named.array_name())),
            ("typtype", character('b')),
            ("typsubscript", oid(ARRAY_SUBSCRIPT_HANDLER)),
            ("typelem", oid(own)),
            ("typanalyze", oid(ARRAY_TYPANALYZE)),
        ]);
        out.push(&row)?;
    }
    Ok(out.rows)
}

/// A type's `typtype` and its four functions. Postgrex chooses how to decode a value by their names.
fn kind_and_functions(sql_type: &SqlType) -> Result<(char, [u32; 4])> {
    Ok(match sql_type {
        SqlType::Enum(_) => ('e', ENUM_FUNCTIONS),
        SqlType::Composite(_) => ('c', RECORD_FUNCTIONS),
        SqlType::Array(_) => ('b', ARRAY_FUNCTIONS),
        range if range.as_made_range().is_some() => ('r', RANGE_FUNCTIONS),
        base => match built_in_types()?.find(|(oid, ..)| *oid == base.oid()) {
            Some((.., row)) => {
                let function = |at: usize| match row[TYPINPUT + at] {
                    Datum::Oid(oid) => oid,
                    _ => 0,
                };
                ('b', std::array::from_fn(function))
            }
            None => ('b', super::function_names::of_extension_type(base)),
        },
    })
}

/// The object id, name and row of each.
pub(super) fn built_in_types() -> Result<impl Iterator<Item = (u32, &'static str, &'static Row)>> {
    static ROWS: OnceLock<Result<Vec<Row>>> = OnceLock::new();
    let rows =
        ROWS.get_or_init(|| definitions::read_rows("pg_type", include_str!("data/pg_type.tsv")));
    let rows = rows.as_ref().map_err(Clone::clone)?;
    Ok(rows.iter().filter_map(|row| match &row[..] {
        [Datum::Oid(id), Datum::Text(name), ..] => Some((*id, &**name, row)),
        _ => None,
    }))
}

/// With their arrays.
fn row_types_of_catalogs(ctx: &Listing<'_>, out: &mut RowBuilder) -> Result<()> {
    for relation in ctx.definitions() {
        let own = row_type_oid(relation.oid);
        let rows = vec![
            ("oid", oid(own)),
            ("typname", text(relation.name)),
            ("typtype", character('c')),
            ("typcategory", character('C')),
            ("typrelid", oid(relation.oid)),
            ("typarray", oid(own + DERIVED_ID_STEP)),
        ];
        let arrays = vec![
            ("oid", oid(own + DERIVED_ID_STEP)),
            ("typname", text(&format!("_{}", relation.name))),
            ("typtype", character('b')),
            ("typcategory", character('A')),
            ("typsubscript", oid(ARRAY_SUBSCRIPT_HANDLER)),
            ("typelem", oid(own)),
            ("typanalyze", oid(ARRAY_TYPANALYZE)),
        ];
        for (mut row, functions) in [(rows, RECORD_FUNCTIONS), (arrays, ARRAY_FUNCTIONS)] {
            row.extend([
                ("typnamespace", oid(schema_oid(relation.schema))),
                ("typowner", oid(crate::catalog::store::BOOTSTRAP_ROLE_OID)),
                ("typlen", Datum::Int2(-1)),
                ("typisdefined", bool(true)),
                ("typdelim", character(',')),
                ("typalign", character('d')),
                ("typstorage", character('x')),
                ("typtypmod", Datum::Int4(-1)),
            ]);
            row.extend(FUNCTION_COLUMNS.into_iter().zip(functions.map(oid)));
            out.push(&row)?;
        }
    }
    Ok(())
}

fn type_row(
    named: &NamedType,
    values: &SqlType,
    functions: [u32; 4],
) -> Vec<(&'static str, Datum)> {
    let [_, len, by_value, align, storage, collation] = super::attributes::type_columns(values);
    let mut row = vec![
        ("typnamespace", oid(named.schema)),
        ("typowner", oid(named.owner)),
        ("typisdefined", bool(true)),
        ("typdelim", character(',')),
        ("typtypmod", Datum::Int4(-1)),
        ("typcategory", character(values.category())),
        ("typlen", len.1),
        ("typbyval", by_value.1),
        ("typalign", align.1),
        ("typstorage", storage.1),
        ("typcollation", collation.1),
    ];
    row.extend(FUNCTION_COLUMNS.into_iter().zip(functions.map(oid)));
    row
}

/// Rows of `pg_depend` from types, tables and views to the types that they are made of, by which pg_dump orders them.
pub(super) fn dependencies(ctx: &Listing<'_>, out: &mut RowBuilder) -> Result<()> {
    let mut add = |class, object, on, kind| {
        out.push(&[
            ("classid", oid(class)),
            ("objid", oid(object)),
            ("refclassid", oid(PG_TYPE)),
            ("refobjid", oid(on)),
            ("deptype", character(kind)),
        ])
    };
    for named in ctx.named_types() {
        let (own, array) = named.type_oids();
        add(PG_TYPE, array, own, 'i')?;
        let (class, object) = named
            .class_oid()
            .map_or((PG_TYPE, own), |relation| (PG_CLASS, relation));
        if class == PG_CLASS {
            add(class, object, own, 'i')?;
        }
        for part in named.parts() {
            if ctx
                .catalog
                .listed_type(&ctx.settings, part.type_oid())
                .is_some()
            {
                add(class, object, part.type_oid(), 'n')?;
            }
        }
    }
    let mut add_column = |relation, position: usize, column: &Column| {
        let listed = ctx.catalog.listed_type(&ctx.settings, column.type_oid());
        if listed.is_some() {
            out.push(&[
                ("classid", oid(PG_CLASS)),
                ("objid", oid(relation)),
                ("objsubid", int4(position + 1)),
                ("refclassid", oid(PG_TYPE)),
                ("refobjid", oid(column.type_oid())),
                ("deptype", character('n')),
            ])?;
        }
        match relation_of_rows(&column.sql_type).filter(|held| *held != relation) {
            Some(held) => super::belonging::needs(out, (PG_CLASS, relation), (PG_CLASS, held)),
            None => Ok(()),
        }
    };
    for table in ctx.tables() {
        for (position, column) in table.live_columns() {
            add_column(table.oid, position, column)?;
        }
    }
    // A dump may make a view first without its query, of its columns' types alone.
    for view in ctx.plain_views() {
        for position in 0..view.columns.len() {
            add_column(view.oid, position, &view.column(position))?;
        }
    }
    let parts = ctx.named_types().flat_map(|named| {
        let parts = named.parts();
        parts.filter_map(|it| Some((PG_TYPE, named.oid, relation_of_rows(&it.sql_type)?)))
    });
    for (class, object, held) in parts {
        super::belonging::needs(out, (class, object), (PG_CLASS, held))?;
    }
    Ok(())
}

/// Those that users made have no multirange types.
pub fn pg_range(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_range")?;
    out.rows = definitions::pg_range(ctx)?;
    for named in ctx.catalog.named_types(database(ctx)) {
        if let (Some(made), None) = (named.sql_type.as_made_range(), &named.domain) {
            out.push(&[
                ("rngtypid", oid(named.oid)),
                ("rngsubtype", oid(made.subtype.oid())),
                (
                    "rngcollation",
                    oid(crate::catalog::collations::collation_oid(&made.subtype)),
                ),
                (
                    "rngsubopc",
                    oid(super::indexes::operator_class(&made.subtype)),
                ),
            ])?;
        }
    }
    Ok(out.rows)
}

pub fn pg_enum(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_enum")?;
    for named in ctx.catalog.named_types(database(ctx)) {
        let (SqlType::Enum(own), None) = (&named.sql_type, &named.domain) else {
            continue;
        };
        for (number, label) in own.labels().iter().enumerate() {
            out.push(&[
                ("oid", oid(label.oid)),
                ("enumtypid", oid(named.oid)),
                ("enumsortorder", Datum::Float4((number + 1) as f32)),
                ("enumlabel", text(&label.name)),
            ])?;
        }
    }
    Ok(out.rows)
}

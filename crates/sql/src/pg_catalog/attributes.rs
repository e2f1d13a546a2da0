//! Columns: pg_attribute and pg_attrdef.

use super::definitions::RowBuilder;
use super::indexes::indexes;
use super::listing::Listing;
use super::value::{bool, character, int2, int4, oid, text};
use super::{deparse, expression_text, with_types};
use crate::catalog::descriptor::*;
use crate::catalog::inheritance::Part;
use crate::context::StatementContext;
use types::{Datum, Result, Row, SqlType};

/// Columns of all types have these in common.
pub(super) fn type_columns(sql_type: &SqlType) -> [(&'static str, Datum); 6] {
    let len = sql_type.typlen();
    let by_value = matches!(len, 1 | 2 | 4 | 8);
    let align = match len {
        1 => 'c',
        2 => 's',
        8 => 'd',
        _ => 'i',
    };
    let storage = match sql_type {
        SqlType::Numeric(_) => 'm',
        _ if sql_type.category() == 'I' => 'm',
        SqlType::Int2Vector | SqlType::OidVector => 'p',
        _ if types::packed::tsquery::TSQUERY.is(sql_type) => 'p',
        _ if len < 0 => 'x',
        _ => 'p',
    };
    let collation = crate::catalog::collations::collation_oid(sql_type);
    [
        ("atttypid", oid(sql_type.oid())),
        ("attlen", Datum::Int2(len)),
        ("attbyval", bool(by_value)),
        ("attalign", character(align)),
        ("attstorage", character(storage)),
        ("attcollation", oid(collation)),
    ]
}

/// Where the type of a column is not that of its values.
fn declared_type(column: &Column) -> Vec<(&'static str, Datum)> {
    match column.domain {
        _ if column.dropped => vec![("atttypid", oid(0)), ("attisdropped", bool(true))],
        Some(used) => vec![
            ("atttypid", oid(used.type_oid())),
            ("atttypmod", Datum::Int4(-1)),
        ],
        None => Vec::new(),
    }
}

pub fn pg_attribute(ctx: &Listing<'_>) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_attribute")?;
    let mut add = |relation: ObjectId,
                   number: usize,
                   name: &str,
                   sql_type: &SqlType,
                   more: &[(&'static str, Datum)]|
     -> Result<()> {
        let mut all = vec![
            ("attrelid", oid(relation)),
            ("attname", text(name)),
            ("attnum", int2(number)),
            ("attcacheoff", Datum::Int4(-1)),
            ("atttypmod", Datum::Int4(sql_type.typmod())),
            ("attstattarget", Datum::Int4(-1)),
            ("attndims", int4(usize::from(sql_type.is_array()))),
            ("attislocal", bool(true)),
        ];
        all.extend_from_slice(&type_columns(sql_type));
        all.extend_from_slice(more);
        out.push(&all)
    };
    for table in ctx.tables() {
        for (position, column) in table.columns.iter().enumerate() {
            let identity = match column.identity {
                Some(Identity::Always) => "a",
                Some(Identity::ByDefault) => "d",
                None => "",
            };
            let generated = match column.generated {
                Some(_) if column.is_virtual => "v",
                Some(_) => "s",
                None => "",
            };
            let (parents, is_local) = match table.partition {
                Some(_) => (1, false),
                None if column.dropped => (0, true),
                None => ctx.catalog.origin(table, Part::Column(position)),
            };
            let mut more = vec![
                ("attnotnull", bool(column.not_null)),
                (
                    "atthasdef",
                    bool(column.default.is_some() || column.generated.is_some()),
                ),
                ("atthasmissing", bool(column.missing.is_some())),
                ("attidentity", text(identity)),
                ("attgenerated", text(generated)),
                ("attislocal", bool(is_local)),
                ("attinhcount", int4(parents)),
            ];
            more.extend(declared_type(column));
            let options = table
                .foreign
                .as_ref()
                .and_then(|it| it.column_options.get(&position))
                .filter(|_| !column.dropped);
            more.extend(options.map(|it| ("attfdwoptions", super::foreign::shown(it))));
            let written = column.written;
            more.extend(written.dimensions.map(|it| ("attndims", int4(it))));
            more.extend(written.collation.map(|it| ("attcollation", oid(it))));
            add(
                table.oid,
                position + 1,
                &column.name,
                &column.sql_type,
                &more,
            )?;
        }
        for index in indexes(table) {
            for (at, column) in index.columns.iter().enumerate() {
                let (name, sql_type) = match &column.key {
                    IndexKey::Column(position) => {
                        let column = &table.columns[*position];
                        (column.name.clone(), column.sql_type.clone())
                    }
                    IndexKey::Expression(text, sql_type) => {
                        (crate::query::names::key_name(text), sql_type.clone())
                    }
                };
                add(index.oid, at + 1, &name, &sql_type, &[])?;
            }
            let include = index.index.map_or(&[][..], |index| &index.include);
            for (position, at) in include.iter().zip(index.columns.len()..) {
                let column = &table.columns[*position];
                add(index.oid, at + 1, &column.name, &column.sql_type, &[])?;
            }
        }
    }
    for view in ctx.plain_views() {
        for (at, (name, sql_type)) in view.columns.iter().enumerate() {
            let mut more = declared_type(&view.column(at));
            more.push(("atthasdef", bool(view.defaults.contains_key(&at))));
            add(view.oid, at + 1, name, sql_type, &more)?;
        }
    }
    for named in ctx.named_types() {
        let class = named.class_oid().unwrap_or(0);
        for (column, number) in named.attributes.iter().zip(1..) {
            add(
                class,
                number,
                &column.name,
                &column.sql_type,
                &declared_type(column),
            )?;
        }
    }
    for sequence in ctx.sequences() {
        let columns = [
            ("last_value", SqlType::Int8),
            ("log_cnt", SqlType::Int8),
            ("is_called", SqlType::Bool),
        ];
        for (at, (name, sql_type)) in columns.iter().enumerate() {
            let more = [("attnotnull", bool(true))];
            add(sequence.oid, at + 1, name, sql_type, &more)?;
        }
    }
    for definition in ctx.definitions() {
        for (at, column) in definition.columns.iter().enumerate() {
            let more = [("attnotnull", bool(column.not_null))];
            add(definition.oid, at + 1, column.name, &column.sql_type, &more)?;
        }
    }
    Ok(out.rows)
}

/// A default has no object id of its own: it gets its table's, moved out of the way of others.
pub fn default_oid(table: ObjectId, position: usize) -> ObjectId {
    table
        .wrapping_mul(types::row::MAX_COLUMNS as u32)
        .wrapping_add(position as u32)
        | 0x8000_0000
}

/// A column's DEFAULT or generation expression as it is shown.
pub fn default_shown(ctx: &StatementContext, table: &Table, column: &Column) -> Option<String> {
    let shown = with_types(ctx, &default_kept(ctx, table, column)?);
    Some(expression_text::in_session_style(ctx, shown))
}

/// The same for `pg_get_expr`, whose search path may be another than the statement's.
fn default_kept(ctx: &StatementContext, table: &Table, column: &Column) -> Option<String> {
    Some(match &column.generated {
        Some(generated) => expression_text::shown(generated, Some(table)),
        None => deparse::default_text(&ctx.catalog, column.default.as_ref()?, &column.sql_type),
    })
}

pub fn pg_attrdef(ctx: &Listing<'_>) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_attrdef")?;
    let views = ctx.plain_views().into_iter();
    let views = views.filter(|it| !it.defaults.is_empty());
    let views = Vec::from_iter(views.map(|it| it.as_target()));
    for table in ctx.tables().into_iter().map(|it| &**it).chain(&views) {
        for (position, column) in table.live_columns() {
            if let Some(kept) = default_kept(ctx, table, column) {
                out.push(&[
                    ("oid", oid(default_oid(table.oid, position))),
                    ("adrelid", oid(table.oid)),
                    ("adnum", int2(position + 1)),
                    ("adbin", text(&kept)),
                ])?;
            }
        }
    }
    Ok(out.rows)
}

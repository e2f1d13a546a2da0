//! Wrappers, servers, user mappings and foreign tables in `pg_catalog` and the information schema.
//!
//! Rows have their values in the order of their relation's columns.

use super::definitions::{RowBuilder, RowsFunction};
use super::lesser::{all, class_of};
use super::listing::Listing;
use super::relations::{PG_CLASS, database, schema_name};
use super::value::{array, character, oid, optional_text, text};
use crate::access::{Grants, PUBLIC, Privileges};
use crate::catalog::descriptor::{ObjectId, Table};
use crate::catalog::foreign::{ForeignTable, Options, Server, UserMapping};
use crate::catalog::lesser::{Lesser, LesserKind};
use crate::context::StatementContext;
use types::{Datum, Result, Row, SqlType};

pub(super) const COMPUTED: &[(&str, &str, RowsFunction)] = &[
    ("pg_catalog", "pg_foreign_data_wrapper", pg_wrappers),
    ("pg_catalog", "pg_foreign_server", pg_servers),
    ("pg_catalog", "pg_foreign_table", pg_tables),
    ("pg_catalog", "pg_user_mapping", pg_user_mapping),
    ("pg_catalog", "pg_user_mappings", pg_user_mappings),
    (STANDARD, "foreign_data_wrappers", foreign_data_wrappers),
    (STANDARD, "foreign_servers", foreign_servers),
    (STANDARD, "foreign_server_options", foreign_server_options),
    (STANDARD, "foreign_tables", foreign_tables),
    (STANDARD, "foreign_table_options", foreign_table_options),
    (STANDARD, "column_options", column_options),
    (STANDARD, "user_mappings", user_mappings),
    (STANDARD, "user_mapping_options", user_mapping_options),
];

const STANDARD: &str = "information_schema";

/// As an array of `name=value`; NULL if there are none.
pub(super) fn shown(options: &Options) -> Datum {
    let pairs = options
        .0
        .iter()
        .map(|(name, value)| text(&format!("{name}={value}")));
    match options.0.is_empty() {
        true => Datum::Null,
        false => array(SqlType::Text, pairs.collect()),
    }
}

/// The rows of `pg_depend` by which tables need their servers.
pub(super) fn dependencies(ctx: &Listing<'_>, out: &mut RowBuilder) -> Result<()> {
    for table in ctx.tables() {
        if let Some(foreign) = &table.foreign {
            out.push(&[
                ("classid", oid(PG_CLASS)),
                ("objid", oid(table.oid)),
                ("refclassid", oid(class_of(LesserKind::Server).0)),
                ("refobjid", oid(foreign.server)),
                ("deptype", character('n')),
            ])?;
        }
    }
    Ok(())
}

fn servers(ctx: &StatementContext) -> impl Iterator<Item = (&Lesser, &Server)> {
    all(ctx).iter().filter_map(|it| Some((it, it.server()?)))
}

fn mappings(ctx: &StatementContext) -> impl Iterator<Item = (&Lesser, &UserMapping)> {
    all(ctx)
        .iter()
        .filter_map(|it| Some((it, it.user_mapping()?)))
}

fn tables(ctx: &StatementContext) -> impl Iterator<Item = (&Table, &ForeignTable)> {
    ctx.catalog
        .tables(database(ctx))
        .filter_map(|it| Some((&**it, it.foreign.as_deref()?)))
}

fn acl(ctx: &StatementContext, grants: &Grants) -> Datum {
    grants
        .acl
        .as_ref()
        .map_or(Datum::Null, |it| super::grants::shown(&ctx.catalog, it))
}

/// Whether the role owns a server or wrapper, or has USAGE on it.
fn is_usable(ctx: &StatementContext, id: ObjectId) -> bool {
    let (rights, object) = (
        ctx.rights(),
        ctx.catalog
            .lesser(id)
            .and_then(|it| it.object(database(ctx))),
    );
    object.is_some_and(|it| rights.inherits(it.owner) || rights.on(it).has_any(Privileges::USAGE))
}

/// Whether the role may see the options of a user mapping, among which is its password.
fn shows_options(ctx: &StatementContext, user: ObjectId, server: ObjectId) -> bool {
    let rights = ctx.rights();
    match user {
        _ if rights.is_superuser => true,
        PUBLIC => ctx
            .catalog
            .lesser(server)
            .is_some_and(|it| rights.inherits(it.owner)),
        _ => user == ctx.settings.authority.role && is_usable(ctx, server),
    }
}

fn pg_wrappers(ctx: &StatementContext) -> Result<Vec<Row>> {
    let row = |own: &Lesser| {
        let wrapper = own.wrapper()?;
        let members = &ctx.catalog.extension(wrapper.of_extension)?.members;
        let function = |suffix: &str| {
            let mut routines = members
                .iter()
                .filter_map(|it| ctx.catalog.routine(it.object));
            oid(routines
                .find(|it| it.name.strip_prefix(&own.name) == Some(suffix))
                .map_or(0, |it| it.oid))
        };
        Some(vec![
            oid(own.oid),
            text(&own.name),
            oid(own.owner),
            function("_handler"),
            function("_validator"),
            acl(ctx, &wrapper.grants),
            Datum::Null,
        ])
    };
    Ok(all(ctx).iter().filter_map(row).collect())
}

fn pg_servers(ctx: &StatementContext) -> Result<Vec<Row>> {
    let rows = servers(ctx).map(|(own, it)| {
        vec![
            oid(own.oid),
            text(&own.name),
            oid(own.owner),
            oid(it.wrapper),
            optional_text(it.server_type.as_deref()),
            optional_text(it.version.as_deref()),
            acl(ctx, &it.grants),
            shown(&it.options),
        ]
    });
    Ok(rows.collect())
}

fn pg_tables(ctx: &StatementContext) -> Result<Vec<Row>> {
    let rows = tables(ctx).map(|(own, it)| vec![oid(own.oid), oid(it.server), shown(&it.options)]);
    Ok(rows.collect())
}

fn pg_user_mapping(ctx: &StatementContext) -> Result<Vec<Row>> {
    let rows = mappings(ctx).map(|(own, it)| {
        vec![
            oid(own.oid),
            oid(own.owner),
            oid(it.server),
            shown(&it.options),
        ]
    });
    Ok(rows.collect())
}

fn pg_user_mappings(ctx: &StatementContext) -> Result<Vec<Row>> {
    let rows = mappings(ctx).map(|(own, it)| {
        let options = shows_options(ctx, own.owner, it.server).then(|| shown(&it.options));
        vec![
            oid(own.oid),
            oid(it.server),
            text(ctx.catalog.foreign_name(it.server)),
            oid(own.owner),
            text(&ctx.catalog.mapped_user(own.owner)),
            options.unwrap_or(Datum::Null),
        ]
    });
    Ok(rows.collect())
}

/// The database and the name of a server or wrapper.
fn named(ctx: &StatementContext, id: ObjectId) -> Row {
    vec![
        text(&ctx.settings.database),
        text(ctx.catalog.foreign_name(id)),
    ]
}

/// A row for each option, behind what it belongs to.
fn with_options(owner: Row, options: &Options, shows_values: bool) -> impl Iterator<Item = Row> {
    options.0.iter().map(move |(name, value)| {
        let value = optional_text(shows_values.then_some(value.as_str()));
        [&owner[..], &[text(name), value]].concat()
    })
}

fn foreign_data_wrappers(ctx: &StatementContext) -> Result<Vec<Row>> {
    let usable = all(ctx)
        .iter()
        .filter(|it| it.wrapper().is_some() && is_usable(ctx, it.oid));
    let rows = usable.map(|it| {
        let rest = vec![
            text(&ctx.catalog.role_text(it.owner)),
            Datum::Null,
            text("c"),
        ];
        [named(ctx, it.oid), rest].concat()
    });
    Ok(rows.collect())
}

fn foreign_servers(ctx: &StatementContext) -> Result<Vec<Row>> {
    let usable = servers(ctx).filter(|(own, _)| is_usable(ctx, own.oid));
    let rows = usable.map(|(own, it)| {
        let rest = vec![
            optional_text(it.server_type.as_deref()),
            optional_text(it.version.as_deref()),
            text(&ctx.catalog.role_text(own.owner)),
        ];
        [named(ctx, own.oid), named(ctx, it.wrapper), rest].concat()
    });
    Ok(rows.collect())
}

fn foreign_server_options(ctx: &StatementContext) -> Result<Vec<Row>> {
    let usable = servers(ctx).filter(|(own, _)| is_usable(ctx, own.oid));
    let rows = usable.flat_map(|(own, it)| with_options(named(ctx, own.oid), &it.options, true));
    Ok(rows.collect())
}

/// The database, the schema and the name.
fn table_names(ctx: &StatementContext, table: &Table) -> Row {
    vec![
        text(&ctx.settings.database),
        text(&schema_name(&ctx.catalog, table.schema)),
        text(&table.name),
    ]
}

fn foreign_tables(ctx: &StatementContext) -> Result<Vec<Row>> {
    let rows = tables(ctx).map(|(own, it)| [table_names(ctx, own), named(ctx, it.server)].concat());
    Ok(rows.collect())
}

fn foreign_table_options(ctx: &StatementContext) -> Result<Vec<Row>> {
    let rows =
        tables(ctx).flat_map(|(own, it)| with_options(table_names(ctx, own), &it.options, true));
    Ok(rows.collect())
}

fn column_options(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for (table, foreign) in tables(ctx) {
        for (position, column) in table.live_columns() {
            if let Some(options) = foreign.column_options.get(&position) {
                let names = [table_names(ctx, table), vec![text(&column.name)]].concat();
                rows.extend(with_options(names, options, true));
            }
        }
    }
    Ok(rows)
}

/// The user, the database and the server.
fn mapping_names(ctx: &StatementContext, user: ObjectId, server: ObjectId) -> Row {
    let user = match user {
        PUBLIC => text("PUBLIC"),
        role => text(&ctx.catalog.role_text(role)),
    };
    [vec![user], named(ctx, server)].concat()
}

fn user_mappings(ctx: &StatementContext) -> Result<Vec<Row>> {
    let usable = mappings(ctx).filter(|(_, it)| is_usable(ctx, it.server));
    Ok(usable
        .map(|(own, it)| mapping_names(ctx, own.owner, it.server))
        .collect())
}

fn user_mapping_options(ctx: &StatementContext) -> Result<Vec<Row>> {
    let usable = mappings(ctx).filter(|(_, it)| is_usable(ctx, it.server));
    let rows = usable.flat_map(|(own, it)| {
        with_options(
            mapping_names(ctx, own.owner, it.server),
            &it.options,
            shows_options(ctx, own.owner, it.server),
        )
    });
    Ok(rows.collect())
}

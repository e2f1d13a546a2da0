//! Catalogs of what is not a relation: schemas, databases, roles, settings, sessions; and the
//! readable views over the catalogs (pg_tables, pg_indexes, pg_sequences …).

use super::definitions::RowBuilder;
use super::deparse;
use super::indexes::indexes;
use super::listing::Listing;
use super::relations::{PG_AUTHID, PG_DATABASE, database, role_name, schema_name};
use super::value::{array, bool, character, oid, optional_text, text};
use super::with_types;
use crate::access::Privileges;
use crate::catalog::descriptor::*;
use crate::catalog::store::BOOTSTRAP_ROLE_OID;
use crate::context::StatementContext;
use crate::session::settings_table;
use types::{Datum, Result, Row, SqlType};

/// UTF8 in PostgreSQL's list of encodings.
pub const UTF8: i32 = 6;
const DEFAULT_TABLESPACE: u32 = 1663;
/// Sequences whose states are asked for in one round trip.
const SEQUENCES_AT_ONCE: usize = 64;

pub fn pg_namespace(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_namespace")?;
    let built_in = [
        (PG_CATALOG_OID, "pg_catalog"),
        (INFORMATION_SCHEMA_OID, "information_schema"),
    ];
    for (id, name) in built_in {
        out.push(&[
            ("oid", oid(id)),
            ("nspname", text(name)),
            ("nspowner", oid(BOOTSTRAP_ROLE_OID)),
        ])?;
    }
    for schema in ctx.catalog.schemas(database(ctx)) {
        out.push(&[
            ("oid", oid(schema.oid)),
            ("nspname", text(&schema.name)),
            ("nspowner", oid(schema.owner)),
        ])?;
    }
    Ok(out.rows)
}

pub fn pg_database(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_database")?;
    for database in ctx.catalog.databases() {
        out.push(&[
            ("oid", oid(database.oid)),
            ("datname", text(&database.name)),
            ("datdba", oid(database.owner)),
            ("encoding", Datum::Int4(UTF8)),
            (
                "datlocprovider",
                character(if database.locale.icu.is_some() {
                    'i'
                } else {
                    'c'
                }),
            ),
            ("datistemplate", bool(database.template)),
            ("datallowconn", bool(database.allows_connections())),
            (
                "datconnlimit",
                Datum::Int4(database.connection_limit.unwrap_or(-1)),
            ),
            ("dattablespace", oid(DEFAULT_TABLESPACE)),
            ("datcollate", text(&database.locale.collate)),
            ("datctype", text(&database.locale.ctype)),
            (
                "daticulocale",
                database.locale.icu.as_deref().map_or(Datum::Null, text),
            ),
        ])?;
    }
    Ok(out.rows)
}

pub fn pg_shdescription(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_shdescription")?;
    let databases = ctx
        .catalog
        .databases()
        .map(|database| (database.oid, PG_DATABASE, &database.comment));
    let roles = ctx
        .catalog
        .roles()
        .map(|role| (role.oid, PG_AUTHID, &role.comment));
    for (object, class, comment) in databases.chain(roles) {
        if let Some(comment) = comment {
            out.push(&[
                ("objoid", oid(object)),
                ("classoid", oid(class)),
                ("description", text(comment)),
            ])?;
        }
    }
    Ok(out.rows)
}

/// Those of ALTER SYSTEM, under the name of the file in which programs look for them.
pub fn pg_file_settings(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_file_settings")?;
    for (number, (name, value)) in (1..).zip(ctx.catalog.system_settings()) {
        out.push(&[
            ("sourcefile", text("postgresql.auto.conf")),
            ("sourceline", Datum::Int4(number)),
            ("seqno", Datum::Int4(number)),
            ("name", text(name)),
            ("setting", text(value)),
            ("applied", bool(true)),
        ])?;
    }
    Ok(out.rows)
}

pub fn pg_settings(ctx: &StatementContext) -> Result<Vec<Row>> {
    use settings_table::Kind;
    let mut out = RowBuilder::new("pg_catalog", "pg_settings")?;
    for definition in settings_table::definitions() {
        let value = ctx
            .effects
            .setting(definition.name)
            .unwrap_or_else(|| definition.default.to_string());
        let (kind, unit, values) = match definition.kind {
            Kind::Bool => ("bool", None, Datum::Null),
            Kind::Integer(..) => ("integer", None, Datum::Null),
            Kind::Milliseconds | Kind::Threshold => ("integer", Some("ms"), Datum::Null),
            Kind::Real | Kind::Fraction => ("real", None, Datum::Null),
            Kind::Seconds => ("integer", Some("s"), Datum::Null),
            Kind::Memory(_) | Kind::SizeLimit => ("integer", Some("kB"), Datum::Null),
            Kind::Enum(words) | Kind::Stays(words) => {
                let words = words.iter().map(|word| text(word)).collect();
                ("enum", None, array(SqlType::Text, words))
            }
            Kind::Fixed if matches!(definition.default, "on" | "off") => {
                ("bool", None, Datum::Null)
            }
            Kind::Fixed if definition.default.parse::<i64>().is_ok() => {
                ("integer", None, Datum::Null)
            }
            Kind::Text
            | Kind::List(_)
            | Kind::PastTime
            | Kind::Traceparent
            | Kind::SearchConfig
            | Kind::TimeZone
            | Kind::DateStyle
            | Kind::Encoding
            | Kind::Fixed => ("string", None, Datum::Null),
        };
        let context = if matches!(definition.kind, Kind::Fixed) {
            "internal"
        } else {
            "user"
        };
        let reset = ctx.effects.reset_value(definition.name);
        let (reset, source) = reset.unwrap_or_else(|| (definition.default.into(), "default"));
        out.push(&[
            ("name", text(settings_table::display_name(definition.name))),
            ("setting", text(&value)),
            ("unit", optional_text(unit)),
            // There are none, and tools take no NULL.
            ("category", text("")),
            ("short_desc", text("")),
            ("context", text(context)),
            ("vartype", text(kind)),
            (
                "source",
                text(if value == reset { source } else { "session" }),
            ),
            ("enumvals", values),
            ("boot_val", text(definition.default)),
            ("reset_val", text(&reset)),
            ("pending_restart", bool(false)),
        ])?;
    }
    out.rows.sort_by(|a, b| a[0].compare(&b[0]));
    Ok(out.rows)
}

pub fn pg_tables(ctx: &Listing<'_>) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_tables")?;
    for table in ctx.plain_tables().filter(|it| it.foreign.is_none()) {
        out.push(&[
            ("schemaname", text(&schema_name(&ctx.catalog, table.schema))),
            ("tablename", text(&table.name)),
            ("tableowner", role_name(&ctx.catalog, table.owner)),
            ("hasindexes", bool(!indexes(table).is_empty())),
            ("hasrules", bool(!table.rules.is_empty())),
            (
                "hastriggers",
                bool(!table.foreign_keys.is_empty() || !table.triggers.is_empty()),
            ),
            ("rowsecurity", bool(table.row_security.enabled)),
        ])?;
    }
    for definition in ctx.definitions().filter(|found| found.kind == 'r') {
        out.push(&[
            ("schemaname", text(definition.schema)),
            ("tablename", text(definition.name)),
            ("tableowner", role_name(&ctx.catalog, BOOTSTRAP_ROLE_OID)),
            ("hasindexes", bool(false)),
            ("hasrules", bool(false)),
            ("hastriggers", bool(false)),
            ("rowsecurity", bool(false)),
        ])?;
    }
    Ok(out.rows)
}

pub fn pg_indexes(ctx: &Listing<'_>) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_indexes")?;
    for table in ctx.tables() {
        for index in indexes(table) {
            let definition = deparse::index_definition(
                &ctx.catalog,
                &ctx.settings.search_path,
                table,
                index.oid,
                false,
            );
            out.push(&[
                ("schemaname", text(&schema_name(&ctx.catalog, table.schema))),
                ("tablename", text(&table.name)),
                ("indexname", text(index.name)),
                (
                    "indexdef",
                    optional_text(definition.map(|text| with_types(ctx, &text)).as_deref()),
                ),
            ])?;
        }
    }
    Ok(out.rows)
}

pub fn pg_views(ctx: &Listing<'_>) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_views")?;
    for view in ctx.plain_views() {
        out.push(&[
            ("schemaname", text(&schema_name(&ctx.catalog, view.schema))),
            ("viewname", text(&view.name)),
            ("viewowner", role_name(&ctx.catalog, view.owner)),
            ("definition", text(&super::rules::view_text(ctx, view))),
        ])?;
    }
    Ok(out.rows)
}

pub fn pg_sequences(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_sequences")?;
    for sequence in ctx.catalog.sequences(database(ctx)) {
        out.push(&[
            (
                "schemaname",
                text(&schema_name(&ctx.catalog, sequence.schema)),
            ),
            ("sequencename", text(&sequence.name)),
            ("sequenceowner", role_name(&ctx.catalog, sequence.owner)),
            ("data_type", oid(sequence.sql_type.oid())),
            ("start_value", Datum::Int8(sequence.start)),
            ("min_value", Datum::Int8(sequence.min)),
            ("max_value", Datum::Int8(sequence.max)),
            ("increment_by", Datum::Int8(sequence.increment)),
            ("cycle", bool(sequence.cycle)),
            ("cache_size", Datum::Int8(sequence.cache)),
            ("last_value", Datum::Null),
        ])?;
    }
    Ok(out.rows)
}

/// Gives the rows of [`pg_sequences`] their last column, if that is `wanted`: another node may have to be asked.
pub async fn add_last_values(
    table: &super::VirtualTable,
    wanted: &[usize],
    ctx: &StatementContext,
    rows: &mut [Row],
) -> Result<()> {
    let is_last_value =
        |at: &&usize| table.name == "pg_sequences" && table.columns[**at].0 == "last_value";
    let Some(column) = wanted.iter().find(is_last_value).copied() else {
        return Ok(());
    };
    let mut readable = Vec::new();
    for (row, sequence) in (0..rows.len()).zip(ctx.catalog.sequences(database(ctx))) {
        let granted = ctx.rights().on(sequence.object());
        if granted.has_any(Privileges::SELECT | Privileges::USAGE) {
            readable.push((row, sequence.oid));
        }
    }
    for some in readable.chunks(SEQUENCES_AT_ONCE) {
        ctx.cancel.check()?;
        let asked = Vec::from_iter(some.iter().map(|it| ctx.effects.sequence_row(it.1)));
        for ((row, _), state) in some.iter().zip(futures::future::join_all(asked).await) {
            if let (last, true) = state? {
                rows[*row][column] = Datum::Int8(last);
            }
        }
    }
    Ok(())
}

fn utc_offset(seconds: i32) -> Datum {
    Datum::Interval(types::Interval {
        months: 0,
        days: 0,
        micros: i64::from(seconds) * 1_000_000,
    })
}

pub fn pg_timezone_abbrevs(_: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_timezone_abbrevs")?;
    for abbreviation in types::timezone::ABBREVIATIONS.iter() {
        out.push(&[
            ("abbrev", text(abbreviation.name)),
            ("utc_offset", utc_offset(abbreviation.offset)),
            ("is_dst", bool(abbreviation.is_summer_time)),
        ])?;
    }
    Ok(out.rows)
}

pub fn pg_timezone_names(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_timezone_names")?;
    let now = ctx.settings.transaction_micros;
    for named in chrono_tz::TZ_VARIANTS {
        let zone = types::timezone::TimeZone::Named(named);
        out.push(&[
            ("name", text(named.name())),
            ("abbrev", text(zone.abbreviation(now).as_str())),
            ("utc_offset", utc_offset(zone.offset_at(now))),
            ("is_dst", bool(zone.is_summer_time(now))),
        ])?;
    }
    Ok(out.rows)
}

//! `pg_publication` and its kin, and `pg_replication_slots`.

use super::slots;
use super::source::sent_columns;
use crate::catalog::Catalog;
use crate::catalog::descriptor::{ObjectId, Table};
use crate::catalog::publications::{Member, Publication};
use crate::context::StatementContext;
use crate::pg_catalog::definitions::RowBuilder;
use crate::pg_catalog::relations::{database, schema_name};
use crate::pg_catalog::value::{array, bool, int2_vector, oid, optional_text, text};
use crate::pg_catalog::{VirtualTable, expression_text};
use logical::position;
use std::collections::BTreeMap;
use std::sync::Arc;
use types::packed::Value;
use types::{Datum, Result, Row, SqlType, Timestamp};

pub(crate) fn pg_publication(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_publication")?;
    for publication in ctx.catalog.publications(database(ctx)) {
        out.push(&[
            ("oid", oid(publication.oid)),
            ("pubname", text(&publication.name)),
            ("pubowner", oid(publication.owner)),
            ("puballtables", bool(publication.all_tables)),
            ("pubinsert", bool(publication.actions.insert)),
            ("pubupdate", bool(publication.actions.update)),
            ("pubdelete", bool(publication.actions.delete)),
            ("pubtruncate", bool(publication.actions.truncate)),
            ("pubviaroot", bool(publication.via_root)),
        ])?;
    }
    Ok(out.rows)
}

pub(crate) fn pg_publication_rel(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_publication_rel")?;
    for (publication, member) in members(ctx) {
        if let Some(table) = ctx.catalog.table(member.object) {
            out.push(&[
                ("oid", oid(member.oid)),
                ("prpubid", oid(publication.oid)),
                ("prrelid", oid(table.oid)),
                ("prqual", filter_text(Some(member), table)?),
                ("prattrs", column_numbers(Some(member))),
            ])?;
        }
    }
    Ok(out.rows)
}

pub(crate) fn pg_publication_namespace(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_publication_namespace")?;
    for (publication, member) in members(ctx) {
        if ctx.catalog.schema(member.object).is_some() {
            out.push(&[
                ("oid", oid(member.oid)),
                ("pnpubid", oid(publication.oid)),
                ("pnnspid", oid(member.object)),
            ])?;
        }
    }
    Ok(out.rows)
}

pub(crate) fn pg_publication_tables(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_publication_tables")?;
    let database = database(ctx);
    for publication in ctx.catalog.publications(database) {
        for table in published_tables(&ctx.catalog, database, publication) {
            let part = publication.part_of(table);
            let columns = sent_columns(part, table).into_iter();
            let columns = columns.map(|at| text(&table.columns[at].name));
            out.push(&[
                ("pubname", text(&publication.name)),
                ("schemaname", text(&schema_name(&ctx.catalog, table.schema))),
                ("tablename", text(&table.name)),
                ("attnames", array(SqlType::Name, columns.collect())),
                ("rowfilter", filter_text(part, table)?),
            ])?;
        }
    }
    Ok(out.rows)
}

/// The tables under whose names changes are sent.
pub(crate) fn published_tables<'c>(
    catalog: &'c Catalog,
    database: ObjectId,
    publication: &Publication,
) -> Vec<&'c Arc<Table>> {
    let leaves = catalog.logged_leaves(database);
    let shown = leaves.filter_map(|leaf| publication.shown_as(catalog, leaf));
    let shown: BTreeMap<ObjectId, _> = shown.map(|table| (table.oid, table)).collect();
    shown.into_values().collect()
}

/// The rows of `pg_replication_slots`; `None`: it is another table.
pub(crate) async fn rows_of(
    table: &VirtualTable,
    ctx: &StatementContext,
) -> Option<Result<Vec<Row>>> {
    match (table.schema, table.name) {
        ("pg_catalog", "pg_replication_slots") => Some(Box::pin(replication_slots(ctx)).await),
        _ => None,
    }
}

async fn replication_slots(ctx: &StatementContext) -> Result<Vec<Row>> {
    let (instance, _) = ctx.effects.session()?;
    let all = slots::all(&ctx.view.shards).await?;
    let survey = slots::survey_for(&instance, &all).await?;
    let mut out = RowBuilder::new("pg_catalog", "pg_replication_slots")?;
    for slot in all.iter().filter(|it| !it.is_over(&instance, &survey)) {
        let (confirmed, holder) = (Timestamp(slot.confirmed), slot.live_holder(&survey));
        let is_kept = slots::is_kept(&ctx.view.shards, confirmed).await?;
        let position = position::after(confirmed).pack();
        let database = ctx.catalog.database(slot.database);
        out.push(&[
            ("slot_name", text(&slot.name)),
            ("plugin", text(&slot.plugin)),
            ("slot_type", text("logical")),
            ("datoid", oid(slot.database)),
            ("database", optional_text(database.map(|it| &*it.name))),
            ("temporary", bool(slot.temporary)),
            ("active", bool(holder.is_some())),
            (
                "active_pid",
                holder.map_or(Datum::Null, |it| Datum::Int4(it.pid)),
            ),
            ("restart_lsn", position.clone()),
            ("confirmed_flush_lsn", position),
            (
                "wal_status",
                text(if is_kept { "reserved" } else { "lost" }),
            ),
            ("two_phase", bool(false)),
        ])?;
    }
    Ok(out.rows)
}

/// As `pg_get_expr` shows it.
pub(crate) fn filter_text(part: Option<&Member>, table: &Table) -> Result<Datum> {
    let Some(filter) = part.and_then(|it| it.filter.as_ref()) else {
        return Ok(Datum::Null);
    };
    let condition = filter.condition_on(table)?.to_string();
    Ok(text(&expression_text::shown(&condition, Some(table))))
}

/// Of the column list.
pub(crate) fn column_numbers(part: Option<&Member>) -> Datum {
    let listed = part.filter(|it| !it.columns.is_empty());
    listed.map_or(Datum::Null, |it| {
        int2_vector(it.columns.iter().map(|at| *at as i16 + 1).collect())
    })
}

fn members(ctx: &StatementContext) -> impl Iterator<Item = (&Publication, &Member)> {
    let all = ctx.catalog.publications(database(ctx)).iter();
    all.flat_map(|own| own.members.iter().map(move |it| (own, it)))
}

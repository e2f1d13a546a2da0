//! `pg_stat_statements`, `pg_stat_user_tables` and their kin, and `phantom.slow_statements`: the reports of all nodes.

use super::{Ask, Report, SlowStatement, StatementLine, Use};
use crate::access::roles::READ_ALL_STATS;
use crate::catalog::Catalog;
use crate::catalog::descriptor::{Index, ObjectId, Table};
use crate::context::StatementContext;
use crate::pg_catalog::VirtualTable;
use crate::pg_catalog::definitions::RowBuilder;
use crate::pg_catalog::indexes::indexes;
use crate::pg_catalog::relations::schema_name;
use crate::pg_catalog::value::{bool, oid, optional_text, text};
use crate::statistics::sizes;
use std::collections::BTreeMap;
use types::{Datum, Result, Row, SqlState, SqlType};

pub(crate) const SLOW_STATEMENTS: &str = "slow_statements";
const SLOW_STATEMENTS_OID: u32 = 13_987;

/// What the nodes together have counted of tables and indexes.
#[derive(Default)]
pub(super) struct Uses {
    tables: BTreeMap<ObjectId, TableUses>,
    /// Scans.
    indexes: BTreeMap<ObjectId, u64>,
    /// Rows, by the table and its `next_index_id` at the time.
    writes: BTreeMap<(ObjectId, u16), u64>,
}

#[derive(Clone, Copy, Default)]
pub(super) struct TableUses {
    pub sequential_scans: u64,
    pub index_scans: u64,
    inserted: u64,
    updated: u64,
    deleted: u64,
}

impl TableUses {
    pub fn kept_rows(&self) -> u64 {
        self.inserted.saturating_sub(self.deleted)
    }
}

impl Uses {
    pub fn of(catalog: &Catalog, counts: &[((ObjectId, Use), u64)]) -> Uses {
        let mut uses = Uses::default();
        for ((table, what), count) in counts.iter().copied() {
            let own = uses.tables.entry(table).or_default();
            match what {
                Use::SequentialScan => own.sequential_scans += count,
                Use::IndexScan(index) => {
                    own.index_scans += count;
                    *(uses.indexes.entry(index_of(catalog, table, index))).or_default() += count;
                }
                Use::Insert(_) => own.inserted += count,
                Use::Update(_) => own.updated += count,
                Use::Delete(_) => own.deleted += count,
                Use::Definition => {}
            }
            if let Use::Insert(next) | Use::Update(next) | Use::Delete(next) = what {
                *uses.writes.entry((table, next)).or_default() += count;
            }
        }
        uses
    }

    pub fn table(&self, table: ObjectId) -> TableUses {
        self.tables.get(&table).copied().unwrap_or_default()
    }

    pub fn index(&self, index: ObjectId) -> u64 {
        self.indexes.get(&index).copied().unwrap_or(0)
    }

    /// Rows that were written while the index was there.
    pub fn writes_with(&self, table: &Table, index: &Index) -> u64 {
        let later = (table.oid, index.id.saturating_add(1))..=(table.oid, u16::MAX);
        self.writes.range(later).map(|(_, rows)| rows).sum()
    }
}

/// The index of `table` that this one is, or that it is a partition of.
fn index_of(catalog: &Catalog, table: ObjectId, mut index: ObjectId) -> ObjectId {
    while let Some(holder) = catalog.table_of_index(index).filter(|it| it.oid != table)
        && let Some(parent) = holder
            .partition
            .as_ref()
            .and_then(|it| it.inherited.get(&index))
    {
        index = *parent;
    }
    index
}

/// `phantom.slow_statements` as a table.
pub(crate) fn table() -> VirtualTable {
    use SqlType::{Float8, Int4, Int8, Text, TimestampTz};
    VirtualTable {
        oid: SLOW_STATEMENTS_OID,
        schema: "phantom",
        name: SLOW_STATEMENTS,
        columns: vec![
            ("time", TimestampTz(None)),
            ("node", Int8),
            ("pid", Int4),
            ("database", Text),
            ("role", Text),
            ("application_name", Text),
            ("queryid", Int8),
            ("duration_ms", Float8),
            ("rows", Int8),
            ("sqlstate", Text),
            ("query", Text),
            ("plan", Text),
        ],
        rows: |_| Ok(Vec::new()),
    }
}

/// `None`: the table is another one.
pub(crate) async fn rows_of(
    table: &VirtualTable,
    ctx: &StatementContext,
) -> Option<Result<Vec<Row>>> {
    let ask = match table.name {
        "pg_stat_statements" => Ask::Statements,
        "pg_stat_statements_info" => Ask::Info,
        "pg_stat_user_tables" | "pg_stat_all_tables" => Ask::Uses,
        "pg_stat_user_indexes" | "pg_stat_all_indexes" => Ask::Uses,
        SLOW_STATEMENTS => Ask::Slow,
        _ => return super::databases::rows_of(table, ctx).await,
    };
    let (instance, _) = ctx.effects.session().ok()?;
    let mut report = instance.ask_monitors(ask).await;
    Some(match ask {
        Ask::Statements => statements(ctx, table, &report.merged_statements()),
        Ask::Info => Ok(vec![vec![
            number(report.evictions),
            Datum::TimestampTz(report.statements_since),
        ]]),
        Ask::Slow => Ok(slow_statements(ctx, report.slow)),
        _ if table.name.ends_with("tables") => tables(ctx, &report).await,
        _ => index_rows(ctx, &report),
    })
}

pub(super) fn number(number: u64) -> Datum {
    Datum::Int8(i64::try_from(number).unwrap_or(i64::MAX))
}

pub(super) fn millis(micros: f64) -> Datum {
    Datum::Float8(micros / 1e3)
}

fn statements(
    ctx: &StatementContext,
    table: &VirtualTable,
    lines: &[StatementLine],
) -> Result<Vec<Row>> {
    let (mut out, rights) = (RowBuilder::new(table.schema, table.name)?, ctx.rights());
    let sees_all = rights.inherits(READ_ALL_STATS);
    for line in lines {
        let (key, timing) = (line.key, &line.timing);
        let (id, query) = match sees_all || key.role == ctx.settings.authority.role {
            true => (Datum::Int8(key.id), &*line.text),
            false => (Datum::Null, "<insufficient privilege>"),
        };
        let (least, most) = timing.extremes.unwrap_or_default();
        out.push(&[
            ("userid", oid(key.role)),
            ("dbid", oid(key.database)),
            ("toplevel", bool(true)),
            ("queryid", id),
            ("query", text(query)),
            ("calls", number(timing.calls)),
            ("total_exec_time", millis(timing.total as f64)),
            ("min_exec_time", millis(least as f64)),
            ("max_exec_time", millis(most as f64)),
            ("mean_exec_time", millis(timing.mean())),
            ("stddev_exec_time", millis(timing.deviation())),
            ("rows", number(timing.rows)),
            ("stats_since", Datum::TimestampTz(line.since)),
            (
                "minmax_stats_since",
                Datum::TimestampTz(line.extremes_since),
            ),
        ])?;
    }
    // Tools compute with the columns of blocks, the log and JIT, of which there are none here.
    for (at, (name, sql_type)) in table.columns.iter().enumerate() {
        if *name != "queryid" && out.rows.first().is_some_and(|row| row[at].is_null()) {
            let zero = Datum::parse_text("0", sql_type, &Default::default())?;
            out.rows.iter_mut().for_each(|row| row[at] = zero.clone());
        }
    }
    Ok(out.rows)
}

fn slow_statements(ctx: &StatementContext, mut slow: Vec<SlowStatement>) -> Vec<Row> {
    let rights = ctx.rights();
    slow.retain(|it| rights.inherits(it.key.role) || rights.inherits(READ_ALL_STATS));
    slow.sort_by_key(|it| it.began);
    let row = |it: &SlowStatement| {
        let database = ctx.catalog.database(it.key.database);
        vec![
            Datum::TimestampTz(it.began),
            number(it.node),
            Datum::Int4(it.pid),
            optional_text(database.map(|it| it.name.as_str())),
            text(&ctx.catalog.role_text(it.key.role)),
            text(&it.application_name),
            Datum::Int8(it.key.id),
            millis(it.micros as f64),
            number(it.rows),
            optional_text(it.state.as_deref()),
            text(&it.text),
            optional_text(it.plan.as_deref()),
        ]
    };
    slow.iter().map(row).collect()
}

async fn tables(ctx: &StatementContext, report: &Report) -> Result<Vec<Row>> {
    let analysed = crate::statistics::store::all_analysed(&ctx.view.shards).await?;
    let tables = ctx.catalog.tables(ctx.settings.authority.database);
    let tables = Vec::from_iter(tables.filter(|it| it.foreign.is_none()).cloned());
    let unknown = tables
        .iter()
        .filter(|it| !analysed.contains_key(&it.data_id));
    let unknown = Vec::from_iter(unknown.cloned());
    let view = sizes::view_of(&unknown, &ctx.view).await?;
    let uses = Uses::of(&ctx.catalog, &report.uses);
    let mut out = RowBuilder::new("pg_catalog", "pg_stat_all_tables")?;
    let mut counts = true;
    for table in &tables {
        let own = uses.table(table.oid);
        let has_index = table.primary_key.is_some() || !table.indexes.is_empty();
        let analysed = analysed.get(&table.data_id);
        let live = match analysed {
            Some(analysed) => Some(analysed.rows as u64),
            None if !counts => None,
            None => match sizes::few_rows(table, &view, ctx).await {
                // Each further table without a lease holder would take seconds.
                Err(error) if error.state == SqlState::CANNOT_CONNECT_NOW => {
                    counts = false;
                    None
                }
                rows => rows?,
            },
        };
        let analysed_at = analysed.and_then(|it| it.at_micros);
        out.push(&[
            ("relid", oid(table.oid)),
            ("schemaname", text(&schema_name(&ctx.catalog, table.schema))),
            ("relname", text(&table.name)),
            ("seq_scan", number(own.sequential_scans)),
            (
                "idx_scan",
                if has_index {
                    number(own.index_scans)
                } else {
                    Datum::Null
                },
            ),
            ("n_tup_ins", number(own.inserted)),
            ("n_tup_upd", number(own.updated)),
            ("n_tup_del", number(own.deleted)),
            ("n_tup_hot_upd", number(0)),
            ("vacuum_count", number(0)),
            ("autovacuum_count", number(0)),
            (
                "last_analyze",
                analysed_at.map_or(Datum::Null, Datum::TimestampTz),
            ),
            ("n_live_tup", number(live.unwrap_or(own.kept_rows()))),
        ])?;
    }
    Ok(out.rows)
}

fn index_rows(ctx: &StatementContext, report: &Report) -> Result<Vec<Row>> {
    let uses = Uses::of(&ctx.catalog, &report.uses);
    let mut out = RowBuilder::new("pg_catalog", "pg_stat_all_indexes")?;
    for table in ctx.catalog.tables(ctx.settings.authority.database) {
        for index in indexes(table) {
            out.push(&[
                ("relid", oid(table.oid)),
                ("indexrelid", oid(index.oid)),
                ("schemaname", text(&schema_name(&ctx.catalog, table.schema))),
                ("relname", text(&table.name)),
                ("indexrelname", text(index.name)),
                ("idx_scan", number(uses.index(index.oid))),
            ])?;
        }
    }
    Ok(out.rows)
}

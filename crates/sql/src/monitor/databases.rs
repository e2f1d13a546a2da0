//! What has happened in each database: `pg_stat_database`, and the views of parts that PostgreSQL has and this program has not.
//!
//! Tools skip a row that has a NULL where they expect a number. So what never happens here (a block is read, a checkpoint is
//! taken) is counted as 0. What happens and is not counted is NULL.

use super::views::{millis, number};
use super::{Ask, Report};
use crate::context::{SessionContext, StatementContext};
use crate::peers::survey::Survey;
use crate::pg_catalog::VirtualTable;
use crate::pg_catalog::definitions::RowBuilder;
use crate::pg_catalog::value::{int4, oid, text};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricsSet};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use types::{Datum, Result, Row, SqlType};

/// Of one session, one node or all.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct DatabaseCounts {
    pub commits: u64,
    pub rollbacks: u64,
    pub deadlocks: u64,
    pub sessions: u64,
    pub active_micros: u64,
    /// Rows that queries have given.
    pub returned: u64,
    pub inserted: u64,
    pub updated: u64,
    pub deleted: u64,
    pub temporary_files: u64,
    pub temporary_bytes: u64,
    /// Unix microseconds; 0: they were never reset.
    reset_micros: i64,
}

/// When it is dropped, it counts the files that steps of a query have written for want of memory.
pub(crate) enum Spills {
    OfPlan(Arc<SessionContext>, Arc<dyn ExecutionPlan>),
    /// Of a step that does not show its metrics.
    OfStep(Arc<SessionContext>, ExecutionPlanMetricsSet),
}

impl DatabaseCounts {
    pub(super) fn reset_at(reset_micros: i64) -> DatabaseCounts {
        DatabaseCounts {
            reset_micros,
            ..DatabaseCounts::default()
        }
    }

    pub(super) fn add(&mut self, other: &DatabaseCounts) {
        self.commits += other.commits;
        self.rollbacks += other.rollbacks;
        self.deadlocks += other.deadlocks;
        self.sessions += other.sessions;
        self.active_micros += other.active_micros;
        self.returned += other.returned;
        self.inserted += other.inserted;
        self.updated += other.updated;
        self.deleted += other.deleted;
        self.temporary_files += other.temporary_files;
        self.temporary_bytes += other.temporary_bytes;
        self.reset_micros = self.reset_micros.max(other.reset_micros);
    }

    pub(crate) fn reset_time(&self) -> Datum {
        match self.reset_micros {
            0 => Datum::Null,
            micros => Datum::TimestampTz(micros),
        }
    }

    fn add_spills(&mut self, metrics: &MetricsSet) {
        self.temporary_files += metrics.spill_count().unwrap_or(0) as u64;
        self.temporary_bytes += metrics.spilled_bytes().unwrap_or(0) as u64;
    }
}

impl Drop for Spills {
    fn drop(&mut self) {
        let mut counts = DatabaseCounts::default();
        let context = match &*self {
            Spills::OfStep(context, metrics) => {
                counts.add_spills(&metrics.clone_inner());
                context
            }
            Spills::OfPlan(context, plan) => {
                let mut steps = vec![plan];
                while let Some(step) = steps.pop() {
                    counts.add_spills(&step.metrics().unwrap_or_default());
                    steps.extend(step.children());
                }
                context
            }
        };
        if counts.temporary_files > 0
            && let Ok((_, session)) = context.effects.session()
        {
            session.tally.lock().counts.add(&counts);
        }
    }
}

/// `None`: the table is another one.
pub(crate) async fn rows_of(
    table: &VirtualTable,
    ctx: &StatementContext,
) -> Option<Result<Vec<Row>>> {
    let rows = match table.name {
        "pg_stat_database" => {
            let (instance, _) = ctx.effects.session().ok()?;
            let asked = futures::join!(instance.survey(false), instance.ask_monitors(Ask::Info));
            return Some(pg_stat_database(ctx, &asked.0, &asked.1));
        }
        "pg_stat_archiver" | "pg_stat_bgwriter" | "pg_stat_checkpointer" => {
            let (instance, _) = ctx.effects.session().ok()?;
            let mut row = zeros(table);
            // The last column is `stats_reset`.
            *row.last_mut()? = Datum::TimestampTz(instance.monitor.started_micros());
            vec![row]
        }
        "pg_stat_database_conflicts" => {
            let named = ctx.catalog.databases().map(|database| {
                let mut row = zeros(table);
                (row[0], row[1]) = (oid(database.oid), text(&database.name));
                row
            });
            named.collect()
        }
        _ => return None,
    };
    Some(Ok(rows))
}

/// A row with 0 for each count and duration.
fn zeros(table: &VirtualTable) -> Row {
    let zero = |(_, sql_type): &(&str, SqlType)| match sql_type {
        SqlType::Int8 => Datum::Int8(0),
        SqlType::Float8 => Datum::Float8(0.0),
        _ => Datum::Null,
    };
    table.columns.iter().map(zero).collect()
}

fn pg_stat_database(ctx: &StatementContext, survey: &Survey, report: &Report) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_stat_database")?;
    for database in ctx.catalog.databases() {
        let sessions = survey.sessions.iter();
        let sessions = sessions.filter(|session| session.database == database.oid);
        let counts = report.database(database.oid);
        out.push(&[
            ("datid", oid(database.oid)),
            ("datname", text(&database.name)),
            ("numbackends", int4(sessions.count())),
            ("xact_commit", number(counts.commits)),
            ("xact_rollback", number(counts.rollbacks)),
            ("blks_read", number(0)),
            ("blks_hit", number(0)),
            ("tup_returned", number(counts.returned)),
            ("tup_fetched", number(counts.returned)),
            ("tup_inserted", number(counts.inserted)),
            ("tup_updated", number(counts.updated)),
            ("tup_deleted", number(counts.deleted)),
            ("conflicts", number(0)),
            ("temp_files", number(counts.temporary_files)),
            ("temp_bytes", number(counts.temporary_bytes)),
            ("deadlocks", number(counts.deadlocks)),
            ("blk_read_time", millis(0.0)),
            ("blk_write_time", millis(0.0)),
            ("active_time", millis(counts.active_micros as f64)),
            ("sessions", number(counts.sessions)),
            ("stats_reset", counts.reset_time()),
        ])?;
    }
    Ok(out.rows)
}

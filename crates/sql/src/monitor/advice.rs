//! The rows of `phantom.insights` that follow from what statements and sessions do. They are about the database that asks.
//!
//! A finding is judged by the catalog of the moment, so it is gone once its statement has been run.

use super::hints::Hint;
use super::log::LONG_TRANSACTION_TIME;
use super::views::Uses;
use super::{Ask, StatementLine, beginning};
use crate::catalog::descriptor::{Index, IndexKey, ObjectId, Table};
use crate::context::StatementContext;
use crate::ddl::quote_ident;
use crate::instance::Instance;
use crate::peers::survey::Survey;
use crate::pg_catalog::relations::schema_name;
use crate::pg_catalog::value::{optional_text, text};
use crate::session::activity::State;
use std::collections::BTreeMap;
use std::sync::Arc;
use types::{Datum, Row};

/// A smaller table is read whole about as quickly as by an index.
const LARGE_TABLE_ROWS: f64 = 1000.0;
/// An index is worth its writes if it finds at most this share of the rows, for a statement that has run so often.
const SELECTIVE_SHARE: f64 = 0.05;
const REPEATED_CALLS: u64 = 3;
/// Columns of an index that is offered.
const MAX_INDEX_COLUMNS: usize = 3;
/// An index counts as unused once so many rows were written with it, and its table was read so often in other ways.
const UNUSED_WRITES: u64 = 1000;
const UNUSED_SCANS: u64 = 100;
/// A product of fewer rows does no harm, and a table of fewer than `FEW_ROWS` is often joined with all rows on purpose.
const LARGE_PRODUCT_ROWS: f64 = 100_000.0;
const FEW_ROWS: f64 = 50.0;
/// Of the ids that a cluster has. The alert rule in `deploy/monitoring` says the same.
const MANY_IDS_SHARE: f64 = 0.5;
/// Of a statement that a finding quotes.
const QUOTED_BYTES: usize = 200;

pub(crate) async fn rows(ctx: &StatementContext) -> Vec<Row> {
    let Ok((instance, _)) = ctx.effects.session() else {
        return Vec::new();
    };
    let (mut report, survey) =
        futures::future::join(instance.ask_monitors(Ask::Advice), instance.survey(false)).await;
    let database = ctx.settings.authority.database;
    let mut statements = report.merged_statements();
    statements.retain(|line| line.key.database == database);
    statements.sort_by_key(|line| std::cmp::Reverse(line.timing.total));
    let uses = Uses::of(&ctx.catalog, &report.uses);

    let mut rows = long_transactions(ctx, &survey);
    rows.extend(super::left_behind::insights(ctx).await.unwrap_or_default());
    rows.extend(used_ids(&instance).await);
    rows.extend(missing_indexes(ctx, &instance, &statements, &uses).await);
    rows.extend(products(ctx, &instance, &statements).await);
    let counted = period(ctx.env.clock.wall_micros() - report.uses_since);
    for table in ctx.catalog.tables(database) {
        let indexes = table.indexes.iter();
        rows.extend(indexes.filter_map(|index| unused(ctx, table, index, &uses, &counted)));
    }
    rows
}

pub(super) fn row(kind: &str, object: &str, finding: &str, statement: Option<&str>) -> Row {
    let (shard, load) = (Datum::Null, Datum::Null);
    let (finding, statement) = (text(finding), optional_text(statement));
    vec![text(kind), text(object), shard, load, finding, statement]
}

async fn used_ids(instance: &Instance) -> Vec<Row> {
    let mut shares = instance.ids.used_shares().await.unwrap_or_default();
    shares.retain(|(_, share)| *share >= MANY_IDS_SHARE);
    let rows = shares.into_iter().map(|(kind, share)| {
        let percent = (share * 100.0).floor();
        let finding = format!(
            "{percent} % of the cluster's {kind} ids are used, and definitions fail at their end. Make and truncate fewer tables, or move to a new cluster by a backup before then."
        );
        row("ids running out", &format!("{kind} ids"), &finding, None)
    });
    rows.collect()
}

/// A table or one of its indexes, as it stands in a statement.
fn qualified(ctx: &StatementContext, table: &Table, name: &str) -> String {
    let schema = schema_name(&ctx.catalog, table.schema);
    format!("{}.{}", quote_ident(&schema), quote_ident(name))
}

fn quoted(line: &StatementLine) -> String {
    let start = beginning(&line.text, QUOTED_BYTES);
    let rest = if start.len() < line.text.len() {
        "…"
    } else {
        ""
    };
    format!("{start}{rest}")
}

pub(super) fn period(micros: i64) -> String {
    match micros.max(0) / 1_000_000 {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7200 => format!("{} min", seconds / 60),
        seconds @ ..172_800 => format!("{} h", seconds / 3600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

fn first_column(index: &Index) -> Option<usize> {
    match index.columns.first()?.key {
        IndexKey::Column(position) => Some(position),
        IndexKey::Expression(..) => None,
    }
}

/// `statements`: the costliest first.
async fn missing_indexes(
    ctx: &StatementContext,
    instance: &Arc<Instance>,
    statements: &[StatementLine],
    uses: &Uses,
) -> Vec<Row> {
    // For each table and set of columns: the costliest statement, and the calls and microseconds of all.
    let mut lookups: BTreeMap<(ObjectId, Vec<usize>), (&StatementLine, u64, u64)> = BTreeMap::new();
    for line in statements {
        for hint in &line.hints {
            if let Hint::Lookup { table, columns } = hint {
                let mut columns = columns.clone();
                columns.sort_unstable();
                columns.dedup();
                let all = lookups.entry((*table, columns)).or_insert((line, 0, 0));
                (all.1, all.2) = (all.1 + line.timing.calls, all.2 + line.timing.total);
            }
        }
    }
    let mut rows = Vec::new();
    for ((table, columns), (line, calls, micros)) in lookups {
        let Some(table) = ctx.catalog.table(table) else {
            continue;
        };
        let serves = |index: &Index| {
            index.ready && first_column(index).is_some_and(|first| columns.contains(&first))
        };
        let is_read_whole = uses.table(table.oid).sequential_scans > 0;
        if calls < REPEATED_CALLS || !is_read_whole || table.indexes.iter().any(serves) {
            continue;
        }
        let Some(statistics) = instance.runtime.statistics.measured(table, ctx).await else {
            continue;
        };
        let distinct = |position: &usize| {
            let column = table.columns.get(*position).filter(|it| !it.dropped)?;
            let known = statistics.columns.get(*position)?.as_ref()?;
            Some((known.distinct.max(1.0), quote_ident(&column.name)))
        };
        let mut columns: Vec<_> = columns.iter().filter_map(distinct).collect();
        columns.sort_by(|a, b| b.0.total_cmp(&a.0));
        columns.truncate(MAX_INDEX_COLUMNS);
        let share = 1.0 / columns.iter().map(|it| it.0).product::<f64>();
        if statistics.rows < LARGE_TABLE_ROWS || share > SELECTIVE_SHARE {
            continue;
        }
        let names: Vec<String> = columns.iter().map(|it| it.1.to_string()).collect();
        let (name, names) = (qualified(ctx, table, &table.name), names.join(", "));
        let finding = format!(
            "No index begins with ({names}), so {:.0} rows are read to find about {:.0}. \
             That has happened {calls} times, and taken {:.0} ms, mostly in: {}",
            statistics.rows,
            (statistics.rows * share).max(1.0),
            micros as f64 / 1e3,
            quoted(line),
        );
        let statement = format!("CREATE INDEX CONCURRENTLY ON {name} ({names})");
        rows.push(row("missing index", &name, &finding, Some(&statement)));
    }
    rows
}

fn unused(
    ctx: &StatementContext,
    table: &Table,
    index: &Index,
    uses: &Uses,
    counted: &str,
) -> Option<Row> {
    let enforces = index.unique
        || index.constraint_oid.is_some()
        || index.deferred_unique.is_some()
        || index.tuning.exclusion.is_some();
    // It is needed on the day when a row that others refer to is deleted.
    let mut keys = table.foreign_keys.iter();
    let serves_key =
        keys.any(|key| first_column(index).is_some_and(|it| key.columns.contains(&it)));
    // Scans of partitions are counted for the table that the statement names.
    let is_counted = table.partition.is_none() && table.partitioning.is_none();
    let own = uses.table(table.oid);
    let (writes, scans) = (
        uses.writes_with(table, index),
        own.sequential_scans + own.index_scans,
    );
    if enforces
        || serves_key
        || !is_counted
        || !index.is_usable()
        || uses.index(index.oid) > 0
        || writes < UNUSED_WRITES
        || scans < UNUSED_SCANS
    {
        return None;
    }
    let name = qualified(ctx, table, &index.name);
    let finding = format!(
        "None of the {scans} scans of table \"{}\" in the last {counted} has used it, and it was kept up for {writes} written rows. \
         Unless something needs it that runs more seldom, it only slows writes down.",
        table.name
    );
    let statement = format!("DROP INDEX {name}");
    Some(row("unused index", &name, &finding, Some(&statement)))
}

async fn products(
    ctx: &StatementContext,
    instance: &Arc<Instance>,
    statements: &[StatementLine],
) -> Vec<Row> {
    let mut rows = Vec::new();
    for line in statements {
        for hint in &line.hints {
            let Hint::Product(a, b) = hint else {
                continue;
            };
            let (Some(a), Some(b)) = (ctx.catalog.table(*a), ctx.catalog.table(*b)) else {
                continue;
            };
            let statistics = &instance.runtime.statistics;
            let (Some(of_a), Some(of_b)) = (
                statistics.measured(a, ctx).await,
                statistics.measured(b, ctx).await,
            ) else {
                continue;
            };
            if of_a.rows.min(of_b.rows) < FEW_ROWS || of_a.rows * of_b.rows < LARGE_PRODUCT_ROWS {
                continue;
            }
            let remedy = match condition(a, b).or_else(|| condition(b, a)) {
                Some(condition) => format!("Their foreign key suggests {condition}"),
                None => "Add one, unless all pairs are meant".to_owned(),
            };
            let finding = format!(
                "No condition joins \"{}\" and \"{}\", so each of {:.0} rows is paired with each of {:.0}. {remedy}, in: {}",
                a.name,
                b.name,
                of_a.rows,
                of_b.rows,
                quoted(line),
            );
            let names = [a, b].map(|it| qualified(ctx, it, &it.name)).join(", ");
            rows.push(row("missing join condition", &names, &finding, None));
        }
    }
    rows
}

/// That of a foreign key.
fn condition(child: &Table, parent: &Table) -> Option<String> {
    let mut keys = child.foreign_keys.iter();
    let key = keys.find(|key| key.referenced_table == parent.oid && !key.has_period)?;
    let column = |table: &Table, at: usize| {
        let (table, column) = (&table.name, &table.columns[at].name);
        format!("{}.{}", quote_ident(table), quote_ident(column))
    };
    let pairs = key.columns.iter().zip(&key.referenced_columns);
    let terms = pairs.map(|(a, b)| format!("{} = {}", column(child, *a), column(parent, *b)));
    Some(terms.collect::<Vec<_>>().join(" AND "))
}

/// From which age on a transaction counts as long to the session that asks.
pub(super) fn long_transaction_micros(ctx: &StatementContext) -> Option<i64> {
    let millis: u32 = ctx.effects.setting(LONG_TRANSACTION_TIME)?.parse().ok()?;
    Some(i64::from(millis) * 1000)
}

fn long_transactions(ctx: &StatementContext, survey: &Survey) -> Vec<Row> {
    let Some(long_micros) = long_transaction_micros(ctx) else {
        return Vec::new();
    };
    let now = ctx.env.clock.wall_micros();
    let mut rows = Vec::new();
    for session in &survey.sessions {
        let (pid, activity) = (session.pid, &session.activity);
        let age = activity.transaction_start.map(|start| (now - start).max(0));
        let Some(age) = age.filter(|age| *age >= long_micros) else {
            continue;
        };
        // One that waits for a lock is not the cause.
        if session.database != ctx.settings.authority.database
            || pid == ctx.settings.backend_pid
            || survey.wait(session).is_some()
        {
            continue;
        }
        let doing = match activity.state {
            State::Active => "is running a statement".to_owned(),
            _ => format!("has been idle for {}", period(now - activity.state_change)),
        };
        let blockers = survey
            .locks
            .iter()
            .filter_map(|lock| lock.blockers.as_ref());
        let harm = match blockers.filter(|it| it.contains(&session.holder)).count() {
            0 => "It keeps its locks until it ends.".to_owned(),
            1 => "One session waits for its locks.".to_owned(),
            count => format!("{count} sessions wait for its locks."),
        };
        let finding = format!(
            "Role \"{}\" has had a transaction open for {}, and {doing}. {harm}",
            ctx.catalog.role_text(session.role),
            period(age),
        );
        let (name, statement) = (
            format!("session {pid}"),
            format!("SELECT pg_terminate_backend({pid})"),
        );
        rows.push(row("long transaction", &name, &finding, Some(&statement)));
    }
    rows
}

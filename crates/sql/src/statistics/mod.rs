//! What the planner knows of the rows of tables. No answer depends on it, but for their `sizes`.
//!
//! `ANALYZE` has the lease holders read a table (`picking`), keeps a random `sample`, and writes what that shows into the system shard (`store`). A node does the
//! same by itself once its sessions have changed a tenth of a table, and when a query needs a table that has no statistics.
//! It tells the other nodes, which then read them again. One that has missed the message does so after [`RELOAD_MICROS`].
//!
//! A table that fits into one page is simply read when a plan is made. Of a larger one without statistics, that page stands
//! in until they are there. Its rows are counted if they are the transaction's own, and few.

mod changes;
mod column;
mod families;
mod loaded;
mod picking;
mod sample;
pub(crate) mod sizes;
pub(crate) mod store;
pub(crate) mod views;

pub(crate) use changes::Changes;
pub use column::ColumnStatistics;
pub use loaded::LoadSample;

use crate::catalog::descriptor::Table;
use crate::context::{ReadView, StatementContext};
use crate::ddl::online::vectors::outgrown;
use crate::direct::AccessPath;
use crate::instance::Instance;
use crate::query::join_costs::CountedRows;
use futures::future::{Either, select};
use parking_lot::{Mutex, RwLock};
use rustc_hash::{FxHashMap, FxHasher};
use std::hash::{Hash, Hasher};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;
use txn::{Isolation, ReadScope};
use types::{Result, SqlType};

/// A plan is replaced if an estimate is off by this factor.
pub(crate) const WRONG_BY: f64 = 100.0;
/// Statistics are stale after so many changed rows and this share of the table, as PostgreSQL's autovacuum has it.
const STALE_ROWS: f64 = 50.0;
const STALE_SHARE: f64 = 0.1;
/// Those that cannot be renewed, as their table is not committed, give way to a guess after so many changes for each row.
const UNSTORED_CHANGES: f64 = 10.0;
/// How long a node keeps statistics that another one may have replaced.
pub const RELOAD_MICROS: i64 = 30_000_000;
/// The least time between two looks at a table whose plans go wrong.
const DOUBT_MICROS: i64 = 1_000_000;
/// How long a stale table that no query needs may go on changing before it is analysed.
const ANALYSIS_DELAY: Duration = Duration::from_secs(60);
/// After an analysis of its own, a node leaves the table alone for so many times as long as that took.
const REST_FACTOR: i64 = 20;
/// A query does not wait longer for statistics: they may lie in a shard that it does not need.
const PATIENCE: Duration = Duration::from_millis(200);
/// Rows that a table is taken to have of which only the first page is known.
const UNKNOWN_ROWS: f64 = 100_000.0;
/// Tables that are remembered; with one more, all are forgotten.
const MAX_TABLES: usize = 4096;

pub struct TableStatistics {
    pub rows: f64,
    /// By position; `None` where nothing is known.
    pub columns: Vec<Option<ColumnStatistics>>,
    /// They are of a whole table that fits into a page.
    pub is_exact: bool,
}

/// One node's statistics.
#[derive(Default)]
pub struct Statistics {
    /// By data id.
    tables: RwLock<FxHashMap<u32, Arc<Mutex<Entry>>>>,
    /// Counts analyses.
    version: AtomicU32,
    /// Analyses in the background run one at a time.
    turn: tokio::sync::Mutex<()>,
    pub(crate) counted: CountedRows,
}

#[derive(Default)]
struct Entry {
    known: Option<Arc<TableStatistics>>,
    /// Those of the columns when that was read. A column can get another one under the same data id.
    types: Vec<SqlType>,
    /// The table is known to have no stored statistics that fit.
    is_guess: bool,
    /// They are of an ANALYZE in the transaction that makes the table, and so not stored before that commits.
    is_unstored: bool,
    read_micros: i64,
    /// Another node has stored newer ones since.
    is_replaced: bool,
    /// Rows that this node has changed since the last analysis, and how many of them before `read_micros`.
    changes: u64,
    changes_seen: u64,
    /// An analysis is waiting: its delay.
    planned: Option<Duration>,
    rests_until_micros: i64,
    /// By the ids of indexes. `None`: of the rows.
    sizes: FxHashMap<Option<u16>, sizes::Kept>,
}

/// What an analysis has found, with its table as it was then.
pub(crate) struct Analysis {
    table: Arc<Table>,
    known: Arc<TableStatistics>,
    row_bytes: u64,
}

impl TableStatistics {
    /// Changes with an analysis that finds other numbers of rows or values.
    pub(crate) fn fingerprint(&self) -> u64 {
        let mut hasher = FxHasher::default();
        self.rows.to_bits().hash(&mut hasher);
        for column in self.columns.iter().flatten() {
            let shares = column.common.iter().map(|it| it.1);
            for number in shares.chain([column.null_share, column.distinct]) {
                // The last bit may differ once they have been stored as text.
                (number as f32).to_bits().hash(&mut hasher);
            }
        }
        hasher.finish()
    }

    /// Between the order of a path and that of the stored rows.
    pub fn correlation(&self, path: &AccessPath) -> f64 {
        let first = path
            .codec
            .key_columns(path.access)
            .first()
            .and_then(|key| self.columns.get(key.column?)?.as_ref());
        first.map_or(0.0, |column| column.correlation)
    }
}

impl Entry {
    fn is_stale_after(&self, changes: u64) -> bool {
        changes as f64
            > STALE_ROWS + STALE_SHARE * self.known.as_ref().map_or(0.0, |known| known.rows)
    }
}

impl Statistics {
    pub fn version(&self) -> u32 {
        self.version.load(Relaxed)
    }

    /// By data id. `is_doubted`: a plan that was made with them has gone wrong.
    pub async fn of_tables(
        &self,
        tables: &[Arc<Table>],
        ctx: &StatementContext,
        is_doubted: bool,
    ) -> Vec<(u32, Arc<TableStatistics>)> {
        futures::future::join_all(
            tables.iter().map(|table| async {
                (table.data_id, self.of_table(table, ctx, is_doubted).await)
            }),
        )
        .await
    }

    /// The same for one table.
    pub async fn of_table(
        &self,
        table: &Arc<Table>,
        ctx: &StatementContext,
        is_doubted: bool,
    ) -> Arc<TableStatistics> {
        let (shared, now) = (self.entry(table), ctx.env.clock.wall_micros());
        let is_due = {
            let mut entry = shared.lock();
            if (entry.types.iter().zip(&table.columns))
                .any(|(then, now)| !now.is_xmin && !then.same_base(&now.sql_type))
            {
                (entry.known, entry.types) = (None, Vec::new());
            }
            let age = now - entry.read_micros;
            let is_replaced = std::mem::take(&mut entry.is_replaced);
            entry.known.as_ref().is_none_or(|known| {
                let beats_guess =
                    !known.is_exact && (entry.changes as f64) < UNSTORED_CHANGES * known.rows;
                if entry.is_unstored && beats_guess && is_uncommitted(table, ctx) {
                    return false;
                }
                is_replaced
                    || age > RELOAD_MICROS
                    || entry.is_stale_after(entry.changes - entry.changes_seen)
                    || is_doubted && (known.is_exact || age > DOUBT_MICROS)
            })
        };
        if is_due {
            let read = pin!(read(table, ctx));
            let found = select(read, ctx.env.clock.sleep(PATIENCE)).await;
            let mut entry = shared.lock();
            (entry.read_micros, entry.changes_seen) = (now, entry.changes);
            if let Either::Left((Ok((known, is_guess)), _)) = found {
                // An analysis tells whether that is so, and then sees to it.
                let is_guess = is_guess || outgrown(table, &known).is_some();
                (entry.known, entry.is_guess) = (Some(Arc::new(known)), is_guess);
                (entry.types, entry.is_unstored) = (types_of(table), false);
            }
        }
        let mut entry = shared.lock();
        let known = Arc::clone(entry.known.get_or_insert_with(|| {
            Arc::new(TableStatistics {
                rows: UNKNOWN_ROWS,
                columns: Vec::new(),
                is_exact: false,
            })
        }));
        if !known.is_exact
            && (entry.is_guess || entry.is_stale_after(entry.changes))
            && let Ok((instance, _)) = ctx.effects.session()
        {
            instance.analyze_later(table, &mut entry, Duration::ZERO);
        }
        known
    }

    /// Those of one table, unless they are a guess.
    pub(crate) async fn measured(
        &self,
        table: &Arc<Table>,
        ctx: &StatementContext,
    ) -> Option<Arc<TableStatistics>> {
        let known = self.of_table(table, ctx, false).await;
        (!known.columns.is_empty() && !self.entry(table).lock().is_guess).then_some(known)
    }

    /// Those that this node has read last, unless they are a guess.
    pub(crate) fn at_hand(&self, table: &Table) -> Option<Arc<TableStatistics>> {
        let shared = self.entry(table);
        let entry = shared.lock();
        entry
            .known
            .clone()
            .filter(|it| it.is_exact || !entry.is_guess)
    }

    fn entry(&self, table: &Table) -> Arc<Mutex<Entry>> {
        if let Some(entry) = self.tables.read().get(&table.data_id) {
            return Arc::clone(entry);
        }
        let mut tables = self.tables.write();
        if tables.len() >= MAX_TABLES {
            tables.clear();
        }
        Arc::clone(tables.entry(table.data_id).or_default())
    }
}

fn is_uncommitted(table: &Table, ctx: &StatementContext) -> bool {
    let session = ctx.effects.session();
    session.is_ok_and(|(instance, _)| instance.committed(table.oid, table.data_id).is_none())
}

fn types_of(table: &Table) -> Vec<SqlType> {
    let stored = table.columns.iter().filter(|it| !it.is_xmin);
    stored.map(|it| it.sql_type.clone()).collect()
}

/// The best that can be had at once, and whether it is a guess.
async fn read(table: &Arc<Table>, ctx: &StatementContext) -> Result<(TableStatistics, bool)> {
    let first = sample::first_page(table, &ctx.view).await?;
    if first.is_whole {
        return Ok((first.statistics(first.rows()), false));
    }
    Ok(match store::read(&ctx.view.shards, table).await? {
        Some(stored) if stored.rows >= first.rows() => (stored, false),
        _ => {
            let rows = sample::own_rows(&first, &ctx.view).await?;
            (first.statistics(rows.unwrap_or(UNKNOWN_ROWS)), true)
        }
    })
}

impl Instance {
    /// The table with these rows, as all sessions know it.
    fn committed(&self, oid: u32, data_id: u32) -> Option<Arc<Table>> {
        let table = self.catalog.current().table(oid).cloned();
        table.filter(|it| it.data_id == data_id)
    }

    /// A statement has inserted, updated or deleted so many rows.
    fn note_changes(self: &Arc<Self>, table: &Table, rows: u64) {
        let entry = self.runtime.statistics.entry(table);
        let mut entry = entry.lock();
        entry.changes += rows;
        if entry.planned.is_none() && entry.is_stale_after(entry.changes) {
            self.analyze_later(table, &mut entry, ANALYSIS_DELAY);
        }
    }

    /// Gathers the statistics of a table as the view shows it. They stay, whatever becomes of the view's transaction.
    /// Those of a table that is not committed yet are returned, for [`Instance::store_analysis`] after the commit.
    pub(crate) async fn analyze(
        &self,
        table: &Arc<Table>,
        view: &ReadView,
    ) -> Result<Option<Analysis>> {
        let statistics = &self.runtime.statistics;
        let entry = statistics.entry(table);
        let before = entry.lock().changes;
        let sample = sample::whole(table, view, self).await?;
        let known = Arc::new(sample.statistics(sample.rows()));
        let analysis = Analysis {
            table: Arc::clone(table),
            known: Arc::clone(&known),
            row_bytes: sample.bytes(),
        };
        let is_unstored = !self.store_analysis(&analysis).await?;
        let mut entry = entry.lock();
        let (read_micros, changes) = (
            self.env.clock.wall_micros(),
            entry.changes.saturating_sub(before),
        );
        *entry = Entry {
            known: Some(known),
            types: types_of(table),
            is_guess: false,
            is_unstored,
            read_micros,
            changes,
            changes_seen: 0,
            sizes: FxHashMap::default(),
            ..*entry
        };
        statistics.version.fetch_add(1, Relaxed);
        Ok(is_unstored.then_some(analysis))
    }

    /// `false`: its table is not committed, and nothing is stored.
    pub(crate) async fn store_analysis(&self, analysis: &Analysis) -> Result<bool> {
        let Analysis {
            table,
            known,
            row_bytes,
        } = analysis;
        let Some(committed) = self.committed(table.oid, table.data_id) else {
            return Ok(false);
        };
        let at_micros = self.env.clock.wall_micros();
        store::write(&self.coordinator, table, known, *row_bytes, at_micros).await?;
        self.runtime.columns().catalogs.forget_row_counts();
        self.tell_of_analysis(table.data_id);
        self.retrain(&committed, known).await?;
        Ok(true)
    }

    /// Another node has stored statistics of the table with this data id.
    pub(crate) fn hear_of_analysis(&self, data_id: u32) {
        let statistics = &self.runtime.statistics;
        if let Some(entry) = statistics.tables.read().get(&data_id) {
            entry.lock().is_replaced = true;
            statistics.version.fetch_add(1, Relaxed);
        }
        self.runtime.columns().catalogs.forget_row_counts();
    }

    /// Begins an analysis in the background, unless one is about to.
    fn analyze_now(self: &Arc<Self>, table: &Table) {
        let entry = self.runtime.statistics.entry(table);
        let mut entry = entry.lock();
        (entry.is_guess, entry.rests_until_micros) = (true, 0);
        self.analyze_later(table, &mut entry, Duration::ZERO);
    }

    fn analyze_later(self: &Arc<Self>, table: &Table, entry: &mut Entry, delay: Duration) {
        if entry.planned.is_some_and(|planned| planned <= delay) {
            return;
        }
        entry.planned = Some(delay);
        let rest =
            u64::try_from(entry.rests_until_micros - self.env.clock.wall_micros()).unwrap_or(0);
        let pause = self.env.clock.sleep(delay.max(Duration::from_micros(rest)));
        let (weak, oid, data_id) = (Arc::downgrade(self), table.oid, table.data_id);
        let task = async move {
            pause.await;
            let Some(instance) = weak.upgrade() else {
                return;
            };
            let spawn = Arc::clone(&instance.env.spawn);
            spawn
                .compute(Box::pin(instance.analyze_in_turn(oid, data_id)))
                .await;
        };
        self.env.spawn.spawn("analysis", Box::pin(task));
    }

    async fn analyze_in_turn(self: Arc<Self>, oid: u32, data_id: u32) {
        let (statistics, clock) = (&self.runtime.statistics, &self.env.clock);
        let _turn = statistics.turn.lock().await;
        let Some(table) = self.committed(oid, data_id) else {
            let entry = statistics.tables.read().get(&data_id).cloned();
            match entry.filter(|it| it.lock().is_unstored) {
                Some(entry) => entry.lock().planned = None,
                None => drop(statistics.tables.write().remove(&data_id)),
            }
            return;
        };
        let (entry, began) = (statistics.entry(&table), clock.wall_micros());
        if let Err(error) = self.analyze_if_stale(&table, &entry).await {
            tracing::debug!("table {} is not analysed: {error}", table.name);
        }
        let (mut entry, now) = (entry.lock(), clock.wall_micros());
        entry.planned = None;
        entry.rests_until_micros = entry
            .rests_until_micros
            .max(now + REST_FACTOR * (now - began));
    }

    async fn analyze_if_stale(&self, table: &Arc<Table>, entry: &Mutex<Entry>) -> Result<()> {
        let shards = Arc::clone(self.coordinator.shards());
        let stored = store::read(&shards, table).await?.map(Arc::new);
        {
            let mut entry = entry.lock();
            entry.known = entry.known.take().or(stored);
            if !entry.is_guess && !entry.is_stale_after(entry.changes) {
                return Ok(());
            }
        }
        let mut txn = self.coordinator.begin(Isolation::RepeatableRead, true);
        let at = txn.begin_statement(ReadScope::All).await?;
        self.analyze(table, &ReadView::committed(shards, at))
            .await
            .map(drop)
    }
}

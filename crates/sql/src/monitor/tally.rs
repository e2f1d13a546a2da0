//! What one session has counted, until its node takes that over.

use super::databases::DatabaseCounts;
use super::log::Classes;
use super::shape::{Kind, Shape};
use crate::catalog::descriptor::{ObjectId, Table};
use crate::context::StatementContext;
use crate::direct::AccessPath;
use crate::table_codec::Access;
use rustc_hash::FxHashMap;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A tally with more statements or uses is taken over. Few sessions have so many, and a thousand that do take some ten MiB.
const MAX_ENTRIES: usize = 112;

/// Upper bounds of the buckets of durations, in microseconds: from a cached point read to a long report.
pub(super) const BOUNDS: [u64; 16] = [
    50, 100, 250, 500, 1000, 2500, 5000, 10_000, 25_000, 50_000, 100_000, 250_000, 1_000_000,
    2_500_000, 10_000_000, 60_000_000,
];

/// See the module. Its lock is the session's own, but for a moment when the node takes it over.
#[derive(Default)]
pub(crate) struct Tally {
    pub(super) statements: FxHashMap<StatementKey, Counted>,
    pub(super) uses: FxHashMap<(ObjectId, Use), u64>,
    pub(super) durations: Durations,
    /// The session's, and what it has done there.
    pub(super) database: ObjectId,
    pub counts: DatabaseCounts,
    /// By the running statement.
    pub touched: Touched,
    /// Of the first query that the running statement has run in DataFusion, with that query's address.
    pub batch_plan: Option<(usize, String)>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct StatementKey {
    pub role: ObjectId,
    pub database: ObjectId,
    pub id: i64,
}

pub(super) struct Counted {
    pub shape: Arc<Shape>,
    pub timing: Timing,
    pub since: i64,
}

/// Of the executions of a statement that have succeeded. Times are microseconds.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Timing {
    pub calls: u64,
    pub rows: u64,
    pub total: u64,
    pub squares: f64,
    /// The shortest and the longest.
    pub extremes: Option<(u64, u64)>,
}

/// A histogram for each kind of statement.
#[derive(Default)]
pub(super) struct Durations(pub [Histogram; Kind::ALL.len()]);

#[derive(Default)]
pub(super) struct Histogram {
    /// By [`BOUNDS`], and beyond them.
    pub counts: [u64; BOUNDS.len() + 1],
    pub micros: u64,
}

/// What a statement does with a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Use {
    SequentialScan,
    /// By the index's object id.
    IndexScan(ObjectId),
    /// Rows, with the table's `next_index_id`: that tells which indexes had to be changed with them.
    Insert(u16),
    Update(u16),
    Delete(u16),
    /// It is altered, truncated or dropped.
    Definition,
}

/// What a statement has done to tables, for the audit log.
#[derive(Default)]
pub(crate) struct Touched {
    pub classes: Classes,
    /// Those of the tables that ask for it, each with its schema.
    pub audited: Vec<String>,
}

impl Tally {
    pub fn new(database: ObjectId) -> Tally {
        Tally {
            database,
            ..Tally::default()
        }
    }

    /// `rows` is `None` if the statement has failed. Returns whether the tally is full.
    #[inline]
    pub fn count(
        &mut self,
        key: StatementKey,
        shape: &Arc<Shape>,
        began: i64,
        micros: u64,
        rows: Option<u64>,
    ) -> bool {
        let histogram = &mut self.durations.0[shape.kind as usize];
        let bucket = BOUNDS.iter().position(|bound| micros <= *bound);
        histogram.counts[bucket.unwrap_or(BOUNDS.len())] += 1;
        histogram.micros += micros;
        self.counts.active_micros += micros;
        if let Some(rows) = rows {
            if shape.kind == Kind::Select {
                self.counts.returned += rows;
            }
            let counted = self.statements.entry(key).or_insert_with(|| Counted {
                shape: Arc::clone(shape),
                timing: Timing::default(),
                since: began,
            });
            if !Arc::ptr_eq(&counted.shape, shape) {
                counted.shape = Arc::clone(shape);
            }
            counted.timing.add(&Timing {
                calls: 1,
                rows,
                total: micros,
                squares: (micros as f64).powi(2),
                extremes: Some((micros, micros)),
            });
        }
        self.statements.len() >= MAX_ENTRIES || self.uses.len() >= MAX_ENTRIES
    }

    /// `audited`: the table's name, if it asks for this use to be logged.
    #[inline]
    pub fn count_use(&mut self, table: ObjectId, what: Use, times: u64, audited: Option<String>) {
        *self.uses.entry((table, what)).or_default() += times;
        match what {
            Use::Insert(_) => self.counts.inserted += times,
            Use::Update(_) => self.counts.updated += times,
            Use::Delete(_) => self.counts.deleted += times,
            _ => {}
        }
        self.touched.classes = self.touched.classes | what.class();
        if let Some(name) = audited {
            self.touched.add(name);
        }
    }
}

impl Touched {
    fn add(&mut self, name: String) {
        if !self.audited.contains(&name) {
            self.audited.push(name);
        }
    }

    pub fn merge(&mut self, other: Touched) {
        self.classes = self.classes | other.classes;
        other.audited.into_iter().for_each(|name| self.add(name));
    }
}

impl StatementKey {
    /// In `pattern`, 0 stands for all.
    pub fn is_among(self, pattern: StatementKey) -> bool {
        [0, self.role].contains(&pattern.role)
            && [0, self.database].contains(&pattern.database)
            && [0, self.id].contains(&pattern.id)
    }
}

impl Timing {
    #[inline]
    pub fn add(&mut self, other: &Timing) {
        self.calls += other.calls;
        self.rows += other.rows;
        self.total += other.total;
        self.squares += other.squares;
        self.extremes = match (self.extremes, other.extremes) {
            (Some(a), Some(b)) => Some((a.0.min(b.0), a.1.max(b.1))),
            (a, b) => a.or(b),
        };
    }

    pub fn mean(&self) -> f64 {
        self.total as f64 / self.calls.max(1) as f64
    }

    pub fn deviation(&self) -> f64 {
        let variance = self.squares / self.calls.max(1) as f64 - self.mean().powi(2);
        variance.max(0.0).sqrt()
    }
}

impl Durations {
    pub fn add(&mut self, other: &Durations) {
        for (own, other) in self.0.iter_mut().zip(&other.0) {
            own.micros += other.micros;
            for (own, other) in own.counts.iter_mut().zip(other.counts) {
                *own += other;
            }
        }
    }
}

impl Use {
    fn class(self) -> Classes {
        match self {
            Use::SequentialScan | Use::IndexScan(_) => Classes::READ,
            Use::Insert(_) | Use::Update(_) | Use::Delete(_) => Classes::WRITE,
            Use::Definition => Classes::DDL,
        }
    }

    /// A scan by the primary key if it `is_bounded`, else of all rows.
    pub fn primary(table: &Table, is_bounded: bool) -> Use {
        match &table.primary_key {
            Some(key) if is_bounded => Use::IndexScan(key.oid),
            _ => Use::SequentialScan,
        }
    }

    /// The scan that a path makes. Of partitions, the index is that of one of them.
    #[inline]
    pub fn scan(path: &AccessPath) -> Use {
        let table = path.codec.table();
        match path.access {
            Access::Primary => Use::primary(table, path.is_bounded()),
            Access::Secondary(index) => Use::IndexScan(table.indexes[index].oid),
        }
    }
}

impl StatementContext {
    /// Counts for `pg_stat_user_tables`, and notes for the audit log.
    #[inline]
    pub fn note_use(&self, table: &Table, what: Use, times: u64) {
        let may_be_audited = !table.options.is_empty() || table.partition.is_some();
        let audited =
            may_be_audited.then(|| super::log::audited(&self.catalog, table, what.class()));
        (self.effects).note_use(table.oid, what, times, audited.flatten());
    }

    #[inline]
    pub fn note_scan(&self, path: &AccessPath) {
        self.note_use(path.named_table(), Use::scan(path), 1);
    }
}

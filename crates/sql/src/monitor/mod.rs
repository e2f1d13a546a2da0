//! What statements have done: how often they ran and for how long, which tables and indexes they used, and which were slow.
//!
//! A session counts into a `tally` of its own, so a statement takes no lock that others want, and allocates nothing unless it is
//! the first of its `shape`. The node's `Monitor` takes a tally over when that is full, when its session ends, and whenever
//! somebody asks. The `views` add up the `Report`s of all nodes; `advice` draws conclusions from them. [`log`] writes what the
//! settings ask for.
//!
//! **Guarantee:** no text is kept here, logged or sent to another node with a secret that `syntax::text::may_hold_secret` can tell.
//!
//! All of it is in memory: a node that starts again begins at zero.

pub(crate) mod advice;
pub(crate) mod databases;
mod exposition;
pub(crate) mod functions;
pub(crate) mod hints;
pub mod left_behind;
pub mod log;
pub(crate) mod shape;
pub(crate) mod tally;
pub(crate) mod views;

pub use tally::Use;

use crate::catalog::descriptor::ObjectId;
use crate::instance::Instance;
use databases::DatabaseCounts;
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use serde::{Deserialize, Serialize};
use shape::Shape;
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;
use tally::{Durations, StatementKey, Tally, Timing};
use types::SqlState;

/// Statements that a node remembers, as PostgreSQL's `pg_stat_statements.max`, and the bytes of their texts.
const MAX_STATEMENTS: usize = 5000;
const MAX_STATEMENT_BYTES: usize = 4 << 20;
/// When there are more, this share of them goes: those that were used least of late.
const EVICTED_SHARE: usize = 10;
/// What is left of a statement's usage after each eviction.
const USAGE_DECAY: f64 = 0.9;
/// Slow statements that a node remembers.
const MAX_SLOW: usize = 128;
/// Of a statement's text or plan that is kept or logged.
pub(crate) const MAX_TEXT_BYTES: usize = 8 << 10;
/// Counts of tables' uses from which on those of dropped tables are looked for.
const MANY_USES: usize = 16_384;
/// SQLSTATEs that are counted each by itself: routines can raise millions of others.
const MAX_STATES: usize = 200;

/// One node's.
pub(crate) struct Monitor(Mutex<Totals>);

#[derive(Default)]
struct Totals {
    /// Unix microseconds.
    started_micros: i64,
    databases: BTreeMap<ObjectId, DatabaseCounts>,
    statements: FxHashMap<StatementKey, StatementLine>,
    statement_bytes: usize,
    evictions: u64,
    /// Unix microseconds of the start, or of the last reset of all statements.
    statements_since: i64,
    uses: FxHashMap<(ObjectId, Use), u64>,
    /// How many were left when those of dropped tables went.
    live_uses: usize,
    uses_since: i64,
    durations: Durations,
    errors: BTreeMap<[u8; 5], u64>,
    slow: VecDeque<SlowStatement>,
}

/// What is asked of all nodes.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Ask {
    Statements,
    /// Only the report's numbers, and its databases.
    Info,
    Uses,
    Slow,
    /// Uses, and the statements that have hints.
    Advice,
    /// 0 stands for all.
    ResetStatements {
        of: StatementKey,
        extremes_only: bool,
    },
    ResetUses {
        database: ObjectId,
    },
    ResetUsesOf {
        relation: ObjectId,
    },
}

/// What one node answers, or all together. Times are Unix microseconds.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Report {
    /// A statement has a line of each node.
    pub statements: Vec<StatementLine>,
    pub uses: Vec<((ObjectId, Use), u64)>,
    pub slow: Vec<SlowStatement>,
    #[serde(default)]
    databases: BTreeMap<ObjectId, DatabaseCounts>,
    pub evictions: u64,
    /// Since when all nodes count.
    pub statements_since: i64,
    pub uses_since: i64,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct StatementLine {
    pub key: StatementKey,
    pub text: String,
    pub hints: Vec<hints::Hint>,
    pub timing: Timing,
    pub since: i64,
    pub extremes_since: i64,
    #[serde(skip)]
    usage: f64,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct SlowStatement {
    pub key: StatementKey,
    pub began: i64,
    pub micros: u64,
    pub node: u64,
    pub pid: i32,
    pub application_name: String,
    pub rows: u64,
    /// Of its error.
    pub state: Option<String>,
    pub text: String,
    pub plan: Option<String>,
}

impl Monitor {
    pub fn new(now: i64) -> Monitor {
        Monitor(Mutex::new(Totals {
            started_micros: now,
            statements_since: now,
            uses_since: now,
            ..Totals::default()
        }))
    }

    /// When the node has started, in Unix microseconds.
    pub fn started_micros(&self) -> i64 {
        self.0.lock().started_micros
    }

    pub fn note_slow(&self, statement: SlowStatement) {
        let slow = &mut self.0.lock().slow;
        if slow.len() == MAX_SLOW {
            slow.pop_front();
        }
        slow.push_back(statement);
    }

    pub fn note_error(&self, state: SqlState) {
        let errors = &mut self.0.lock().errors;
        let has_room = errors.len() < MAX_STATES || errors.contains_key(&state.0);
        *errors
            .entry(if has_room { state.0 } else { *b"other" })
            .or_default() += 1;
    }
}

impl Totals {
    fn add(&mut self, key: StatementKey, shape: &Arc<Shape>, timing: &Timing, since: i64) {
        let line = self.statements.entry(key).or_insert_with(|| {
            self.statement_bytes += shape.text.len();
            StatementLine {
                key,
                text: shape.text.clone(),
                hints: Vec::new(),
                timing: Timing::default(),
                since,
                extremes_since: since,
                usage: 0.0,
            }
        });
        // Its tables may have been made anew.
        line.hints.clone_from(&shape.hints);
        line.timing.add(timing);
        line.usage += timing.calls as f64;
        while self.statements.len() > MAX_STATEMENTS || self.statement_bytes > MAX_STATEMENT_BYTES {
            self.evict();
        }
    }

    fn evict(&mut self) {
        let mut usages: Vec<(f64, StatementKey)> = Vec::with_capacity(self.statements.len());
        for line in self.statements.values_mut() {
            usages.push((line.usage, line.key));
            line.usage *= USAGE_DECAY;
        }
        let last = usages.len() / EVICTED_SHARE;
        usages.select_nth_unstable_by(last, |a, b| a.0.total_cmp(&b.0));
        for (_, key) in &usages[..=last] {
            self.remove(key);
        }
        self.evictions += 1;
    }

    fn remove(&mut self, key: &StatementKey) {
        let line = self.statements.remove(key);
        self.statement_bytes -= line.map_or(0, |line| line.text.len());
    }

    fn reset(&mut self, of: StatementKey, extremes_only: bool, now: i64) {
        let mut removed = Vec::new();
        for line in self.statements.values_mut() {
            if !line.key.is_among(of) {
                continue;
            }
            (line.timing.extremes, line.extremes_since) = (None, now);
            removed.extend((!extremes_only).then_some(line.key));
        }
        removed.iter().for_each(|key| self.remove(key));
        if of == StatementKey::default() && !extremes_only {
            (self.evictions, self.statements_since) = (0, now);
        }
    }
}

impl Instance {
    /// Moves what a session has counted to the node's totals.
    pub(crate) fn take_over(&self, tally: &Mutex<Tally>) {
        // A session that finds its tally empty must not be ahead of a reset: so the totals are locked first.
        let mut totals = self.monitor.0.lock();
        let mut tally = tally.lock();
        for (key, counted) in tally.statements.drain() {
            totals.add(key, &counted.shape, &counted.timing, counted.since);
        }
        for (key, count) in tally.uses.drain() {
            *totals.uses.entry(key).or_default() += count;
        }
        totals.durations.add(&std::mem::take(&mut tally.durations));
        let (database, counts) = (tally.database, std::mem::take(&mut tally.counts));
        drop(tally);
        if !totals.databases.contains_key(&database) {
            let catalog = self.catalog.current();
            (totals.databases).retain(|oid, _| catalog.database(*oid).is_some());
        }
        totals.databases.entry(database).or_default().add(&counts);
        if totals.uses.len() > MANY_USES.max(2 * totals.live_uses) {
            let catalog = self.catalog.current();
            (totals.uses).retain(|(table, _), _| catalog.table(*table).is_some());
            totals.live_uses = totals.uses.len();
        }
    }

    fn take_all_over(&self) {
        for (_, session) in self.sessions() {
            self.take_over(&session.tally);
        }
    }

    /// This node's answer.
    pub(crate) fn report(&self, ask: Ask) -> Report {
        self.take_all_over();
        let mut totals = self.monitor.0.lock();
        let mut report = Report {
            evictions: totals.evictions,
            statements_since: totals.statements_since,
            uses_since: totals.uses_since,
            ..Report::default()
        };
        let now = self.env.clock.wall_micros();
        match ask {
            Ask::Info => report.databases.clone_from(&totals.databases),
            Ask::Statements => report
                .statements
                .extend(totals.statements.values().cloned()),
            Ask::Slow => report.slow.extend(totals.slow.iter().cloned()),
            Ask::Uses | Ask::Advice => {
                let uses = totals.uses.iter();
                report.uses.extend(uses.map(|(key, count)| (*key, *count)));
                let lines = totals.statements.values();
                let hinted = lines.filter(|it| matches!(ask, Ask::Advice) && !it.hints.is_empty());
                report.statements.extend(hinted.cloned());
            }
            Ask::ResetStatements { of, extremes_only } => totals.reset(of, extremes_only, now),
            // The scans of a table's indexes are their own.
            Ask::ResetUsesOf { relation } => totals.uses.retain(|(table, what), _| match what {
                Use::IndexScan(index) => *index != relation,
                _ => *table != relation,
            }),
            Ask::ResetUses { database } => {
                let catalog = self.catalog.current();
                let is_elsewhere = |table| {
                    catalog
                        .table(table)
                        .is_some_and(|it| it.database != database)
                };
                totals.uses.retain(|(table, _), _| is_elsewhere(*table));
                totals.uses_since = now;
                (totals.databases).insert(database, DatabaseCounts::reset_at(now));
            }
        }
        report
    }
}

impl Report {
    pub fn add(&mut self, other: Report) {
        self.statements.extend(other.statements);
        self.uses.extend(other.uses);
        self.slow.extend(other.slow);
        for (database, counts) in &other.databases {
            self.databases.entry(*database).or_default().add(counts);
        }
        self.evictions += other.evictions;
        self.statements_since = self.statements_since.max(other.statements_since);
        self.uses_since = self.uses_since.max(other.uses_since);
    }

    fn database(&self, database: ObjectId) -> DatabaseCounts {
        self.databases.get(&database).copied().unwrap_or_default()
    }

    /// One line for each statement.
    pub fn merged_statements(&mut self) -> Vec<StatementLine> {
        let mut lines = std::mem::take(&mut self.statements);
        lines.sort_by_key(|line| (line.key, line.since));
        lines.dedup_by(|later, first| {
            let is_same = later.key == first.key;
            if is_same {
                first.timing.add(&later.timing);
                first.extremes_since = first.extremes_since.min(later.extremes_since);
            }
            is_same
        });
        lines
    }
}

/// The beginning of a text that fits into so many bytes.
pub(crate) fn beginning(text: &str, bytes: usize) -> &str {
    let mut end = text.len().min(bytes);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    &text[..end]
}

/// The first [`MAX_TEXT_BYTES`] of what it writes. The rest is not made.
pub(crate) fn written_beginning(what: &dyn fmt::Display) -> String {
    struct Bounded(String);
    impl fmt::Write for Bounded {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            let part = beginning(text, MAX_TEXT_BYTES - self.0.len());
            self.0.push_str(part);
            (part.len() == text.len()).then_some(()).ok_or(fmt::Error)
        }
    }
    let mut out = Bounded(String::new());
    // An error says only that there is more.
    let _ = fmt::write(&mut out, format_args!("{what}"));
    out.0
}

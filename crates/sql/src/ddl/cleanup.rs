//! Deleting the rows of dropped, truncated and rewritten tables.
//!
//! DDL leaves such rows where they are and writes, in its own transaction, a row that names their data
//! id. So a crash at any moment loses neither the rows of a table that is still there nor the
//! knowledge that a span is to be deleted. [`delete_dropped`] is run in the background by the
//! instance, after a commit that marked something and at start.
//!
//! Nobody waits for it; but who has just loaded a table (a primary key that is added to it rewrites it) is about to use it. So it begins slowly:
//! [`Position::pause_after`].
//!
//! Queries that began before are not disturbed: it waits until they have ended, and until replication slots and backups have passed the drop.
//! Then nobody can read the rows, so the store
//! removes them for good, and many more of them with each batch (`node/src/log_writer/replaced.rs`).

use crate::catalog::store::{dropped_data_id, dropped_span_key, dropped_spans, span_of};
use crate::cluster::ClusterActions;
use std::collections::BTreeMap;
use std::time::Duration;
use txn::kv::{Key, LockMode, ReadScope, Span, WaitPolicy};
use txn::{Coordinator, Isolation, Transaction};
use types::{Error, Result, key};

/// Rows deleted by one transaction: bounds its memory and the size of its log entry.
const DELETE_ROWS: usize = 1000;
const DELETE_BYTES: usize = 1 << 20;

/// Marks all rows under a data id as waiting for deletion once this transaction commits.
pub(super) fn mark(txn: &mut Transaction, data_id: u32) -> Result<()> {
    txn.put(dropped_span_key(data_id), Vec::new())
}

/// Where the last batches ended, so that the next does not walk over what is deleted already. Only a
/// hint: a new one starts at the first row.
#[derive(Default)]
pub struct Position {
    /// Where the search for the next mark begins. Before it lie the tombstones of many others.
    mark: Option<Key>,
    /// By data id, of the tables that are begun: the present one, and the large ones that wait.
    tables: BTreeMap<u32, Progress>,
    /// The last batch was of one that waits.
    has_tried_in_vain: bool,
}

#[derive(Default)]
struct Progress {
    next: Option<Key>,
    /// The row that the last batch left for the next one.
    spared: Option<Key>,
    /// Batches in a row that have found it, or its tombstone from another node's cleaner: the store removes no more than it is asked to.
    plain_batches: u32,
}

/// Tables whose progress is kept: also those that another node's cleaner has finished. One that is forgotten begins at its first row.
const MAX_BEGUN_TABLES: usize = 4096;

/// A cleaner is slow for so long, and thorough afterwards.
const SLOW_TIME: Duration = Duration::from_secs(600);
/// For each row of a batch. Each costs about 20 microseconds on each replica, or some that follow go with it.
const SLOW_PAUSE: Duration = Duration::from_micros(250);
const PAUSE: Duration = Duration::from_micros(50);

/// Deleting rows one by one moves them to the history and frees nothing. That is for small tables; a large one waits until the
/// store removes its rows for good, with a try now and then. Between two tries the other tables have their turn.
const PLAIN_BATCHES: u32 = 10;
const PLAIN_PAUSE: Duration = Duration::from_secs(5);

/// Where somebody may still read what is to be deleted. A slot or a chain of backups may do so for hours, so the pause grows with the wait.
const WAIT: Duration = Duration::from_millis(200);
const LONGEST_WAIT: Duration = Duration::from_secs(10);

impl Position {
    /// After a batch that has failed: none of its rows count as deleted.
    pub fn forget_rows(&mut self) {
        *self = Position {
            mark: self.mark.take(),
            ..Position::default()
        };
    }

    /// After a batch. `None`: the table has no rows any more.
    fn note(&mut self, mark: &Key, data_id: u32, progress: Option<Progress>) {
        self.has_tried_in_vain =
            (progress.as_ref()).is_some_and(|it| it.plain_batches >= PLAIN_BATCHES);
        if !self.has_tried_in_vain {
            self.mark = Some(mark.clone());
        }
        if progress.is_some() && self.tables.len() >= MAX_BEGUN_TABLES {
            self.tables.pop_first();
        }
        self.tables.extend(progress.map(|it| (data_id, it)));
    }

    /// How long to rest after a batch of so many rows, `since` after the cleaner's begin.
    pub fn pause_after(&self, rows: u32, since: Duration) -> Duration {
        if rows == 0 {
            return (since / 8).clamp(WAIT, LONGEST_WAIT);
        }
        if self.has_tried_in_vain {
            return PLAIN_PAUSE;
        }
        match since < SLOW_TIME {
            true => SLOW_PAUSE * rows,
            false => PAUSE * rows,
        }
    }
}

/// Deletes one batch of rows that wait for deletion. Returns how many, a mark included: 0 while they may still be read, `None` when
/// nothing waits any more. The cluster is told of spans without rows: shards that were made for them can go.
pub async fn delete_dropped(
    coordinator: &Coordinator,
    position: &mut Position,
    cluster: Option<&dyn ClusterActions>,
) -> Result<Option<u32>> {
    let mut txn = coordinator.begin(Isolation::ReadCommitted, false);
    txn.begin_statement(ReadScope::system()).await?;
    let mut found = None;
    for start in (position.mark.take().into_iter()).chain([dropped_spans().start]) {
        let mut marks = dropped_spans();
        marks.start = start;
        found = txn.scan(marks, false, 1, DELETE_BYTES).await?.rows.pop();
        if found.is_some() {
            break;
        }
    }
    let Some((mark, _, marked_at)) = found else {
        return Ok(None);
    };
    // After a wait or a failure the other tables come first: this one may be needed for hours, or its shard have no lease holder.
    position.mark = Some(Span::of_key(&mark).end);
    // A statement without a snapshot so far is not waited for: the store keeps the history for it.
    let oldest = coordinator.snapshots().oldest(marked_at);
    if oldest.is_some_and(|oldest| oldest < marked_at)
        || crate::streams::slots::need_rows(coordinator.shards(), marked_at).await?
        || crate::backup::ledger::need_rows(coordinator.shards(), marked_at).await?
    {
        return Ok(Some(0));
    }
    let data_id = dropped_data_id(&mark)
        .ok_or_else(|| Error::corrupt("a row that marks a dropped table is not readable"))?;
    let policy = WaitPolicy::Wait {
        deadline_nanos: None,
    };
    // One cleaner at a time per span; nobody else writes to a dropped span.
    txn.lock(&mark, LockMode::Update, policy).await?;
    let mut span = span_of(&key::table_prefix(data_id));
    txn.raise_snapshot(std::slice::from_ref(&span)).await?;
    let before = position.tables.remove(&data_id).unwrap_or_default();
    span.start = before.next.unwrap_or(span.start);
    let end = span.end.clone();
    // This transaction writes in one shard: the mark goes when no rows are left.
    let mut rows = txn
        .scan(span.clone(), false, DELETE_ROWS, DELETE_BYTES)
        .await?;
    if let Some((first, ..)) = rows.rows.first() {
        span.start = first.clone();
        let border = coordinator.shards().locate(&span, marked_at).end;
        if let Some(beyond) = rows.rows.iter().position(|row| row.0 >= border) {
            rows.rows.truncate(beyond);
            rows.resume = Some(border);
        }
    }
    let finished = rows.rows.is_empty() && rows.resume.is_none();
    let is_plain = match &before.spared {
        Some(row) => coordinator.shards().newest_version(row).await?.is_some(),
        None => false,
    };
    let goes_on = rows.resume.is_some() && rows.rows.len() > 1;
    let spared = rows.rows.pop_if(|_| goes_on).map(|(key, ..)| key);
    let progress = Progress {
        next: Some(spared.clone().or(rows.resume).unwrap_or(end)),
        spared,
        plain_batches: if is_plain {
            before.plain_batches + 1
        } else {
            0
        },
    };
    position.note(&mark, data_id, Some(progress).filter(|_| !finished));
    let mut deleted = 0;
    for (key, _, _) in rows.rows {
        txn.delete(key)?;
        deleted += 1;
    }
    if finished {
        if let Some(cluster) = cluster {
            // Before the mark goes: whoever is interrupted here does it again.
            let whole = span_of(&key::table_prefix(data_id));
            cluster.release_span(whole).await?;
        }
        crate::statistics::store::delete(&mut txn, data_id).await?;
        txn.delete(mark)?;
        deleted += 1;
    }
    txn.commit().await?;
    Ok(Some(deleted))
}

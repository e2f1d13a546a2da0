//! Which transaction ids have ended: rows of the system shard.
//!
//! | key | value |
//! | --- | --- |
//! | 0 (8 bytes) | the *summary*, eight bytes each: the first id, the one behind the last that it tells of, those below that which are open |
//! | 0, id (16 bytes) | empty: the summary says that it has ended, and it was aborted |
//! | id (8 bytes) | it has ended, and the summary does not say so yet. Empty: it is committed; one byte: aborted |

use crate::catalog::store::{TRANSACTION_IDS, for_each_row, system_key};
use std::collections::BTreeSet;
use txn::kv::Value;
use txn::{Coordinator, Isolation, LockMode, ReadScope, Span, Transaction, WaitPolicy};
use types::packed::id_snapshot::{IdSnapshot, PG_SNAPSHOT};
use types::{Error, Result, SqlState, Timestamp};

/// In place of an id.
const SUMMARY: u64 = 0;
/// Open ids that are farther apart are read by separate scans: between them lie the tombstones of all others.
const MAX_SCANNED_GAP: u64 = 512;
/// How many of the last ids are known to be committed or aborted. Each aborted one takes a row. A release with a higher number
/// would take those whose rows are deleted for committed.
const REMEMBERED_IDS: u64 = 1_000_000;
/// Those who are waited for keep their lock only for a commit.
const WAIT: WaitPolicy = WaitPolicy::Wait {
    deadline_nanos: None,
};

pub(super) struct Register(pub Coordinator);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Status {
    Committed,
    Aborted,
    /// It has not ended, and a later one has.
    Running,
    /// Neither it nor a later one is known to have ended: it runs, or was never given.
    Ahead,
    Forgotten,
}

struct Summary {
    first: u64,
    end: u64,
    open: BTreeSet<u64>,
}

impl Register {
    /// The cluster's first id, which is `proposed` unless it has one.
    pub async fn open(&self, proposed: u64) -> Result<u64> {
        let mut txn = self.begin();
        if let Some(summary) = self.locked_summary(&mut txn).await? {
            return Ok(summary.first);
        }
        txn.put(key_of(SUMMARY), Summary::new(proposed).encode())?;
        // Whether this commit is done says nothing of the client's.
        let failed = |error: Error| match error.state == SqlState::STATEMENT_COMPLETION_UNKNOWN {
            true => without_id("The lease holder of the system shard was lost."),
            false => error,
        };
        txn.commit().await.map_err(failed)?;
        Ok(proposed)
    }

    pub fn is_leased_here(&self) -> bool {
        self.0.shards().holds_lease(&key_of(SUMMARY))
    }

    pub async fn snapshot(&self, first: u64, at: Timestamp) -> Result<IdSnapshot> {
        let summary = self.summary(at).await?;
        let mut summary = summary.unwrap_or_else(|| Summary::new(first));
        self.add_rows(&mut summary, at).await?;
        Ok(IdSnapshot {
            kind: &PG_SNAPSHOT,
            xmin: summary.open.first().copied().unwrap_or(summary.end),
            xmax: summary.end,
            running: Vec::from_iter(summary.open),
        })
    }

    /// The ids that have rows now, and those that are running though a later one has ended.
    pub async fn ended_and_running(&self) -> Result<(Vec<u64>, BTreeSet<u64>)> {
        let at = self.0.read_timestamp(ReadScope::system()).await?;
        let Some(mut summary) = self.summary(at).await? else {
            return Ok(Default::default());
        };
        let ended = self.add_rows(&mut summary, at).await?;
        Ok((ended, summary.open))
    }

    /// What has become of an id by now.
    pub async fn status(&self, id: u64) -> Result<Status> {
        // A statement that follows sees what a committed one wrote, in whichever shard.
        let at = self.0.read_timestamp(ReadScope::All).await?;
        let summary = self.summary(at).await?.ok_or_else(damaged)?;
        let shards = self.0.shards();
        if !summary.has_ended(id) {
            return Ok(match shards.get(&key_of(id), at).await? {
                Some((row, _)) if row.is_empty() => Status::Committed,
                Some(_) => Status::Aborted,
                None if id < summary.end => Status::Running,
                None => Status::Ahead,
            });
        }
        if id < summary.first_remembered() {
            return Ok(Status::Forgotten);
        }
        let aborted = shards.get(&key_of_aborted(id), at).await?;
        Ok(aborted.map_or(Status::Committed, |_| Status::Aborted))
    }

    /// 40001 if the sweeper has ended it: readers may have gone past it.
    pub async fn end_with(&self, txn: &mut Transaction, id: u64) -> Result<()> {
        let key = key_of(id);
        txn.lock(&key, LockMode::Exclusive, WAIT).await?;
        if self.is_summed_up(id).await? {
            return Err(without_id("Its node was out of reach for seconds."));
        }
        txn.put(key, Value::new())
    }

    /// For a transaction that is over at its gateway. Its commit may have had an unknown outcome: then the row is locked or there.
    pub async fn end_alone(&self, id: u64, is_committed: bool) -> Result<()> {
        let (mut txn, key) = (self.begin(), key_of(id));
        let is_open = try_lock(&mut txn, &key).await?
            && self.0.shards().get(&key, Timestamp::MAX).await?.is_none()
            && !self.is_summed_up(id).await?;
        if is_open {
            txn.put(
                key,
                Value::from_static(if is_committed { &[] } else { &[0] }),
            )?;
        }
        txn.commit().await.map(drop)
    }

    /// Has the summary say that these ids have ended, but for those that are locked.
    pub async fn sum_up(&self, ids: &[u64]) -> Result<()> {
        let mut txn = self.begin();
        let mut summary = self.locked_summary(&mut txn).await?.ok_or_else(damaged)?;
        let remembered = summary.first_remembered();
        let mut aborted = Vec::new();
        for id in ids {
            let key = key_of(*id);
            // Another sweeper may have been first.
            if !summary.has_ended(*id) && try_lock(&mut txn, &key).await? {
                let row = self.0.shards().get(&key, Timestamp::MAX).await?;
                if row.is_none_or(|(row, _)| !row.is_empty()) {
                    aborted.push(*id);
                }
                summary.add(*id);
                txn.delete(key)?;
            }
        }
        aborted.retain(|id| *id >= summary.first_remembered());
        for key in aborted.into_iter().map(key_of_aborted) {
            txn.lock(&key, LockMode::Exclusive, WAIT).await?;
            txn.put(key, Value::new())?;
        }
        self.forget(&mut txn, remembered..summary.first_remembered())
            .await?;
        if txn.has_writes() {
            txn.put(key_of(SUMMARY), summary.encode())?;
        }
        txn.commit().await.map(drop)
    }

    /// Deletes the rows that say which of these ids were aborted.
    async fn forget(&self, txn: &mut Transaction, ids: std::ops::Range<u64>) -> Result<()> {
        if ids.is_empty() {
            return Ok(());
        }
        let span = Span {
            start: key_of_aborted(ids.start).into(),
            end: key_of_aborted(ids.end).into(),
        };
        let at = self.0.read_timestamp(ReadScope::system()).await?;
        let mut keys = Vec::new();
        for_each_row(self.0.shards(), span, at, |key, _, _| {
            keys.push(key.to_vec());
            Ok(())
        })
        .await?;
        for key in keys {
            txn.lock(&key, LockMode::Exclusive, WAIT).await?;
            txn.delete(key)?;
        }
        Ok(())
    }

    fn begin(&self) -> Transaction {
        self.0.begin(Isolation::ReadCommitted, false)
    }

    async fn summary(&self, at: Timestamp) -> Result<Option<Summary>> {
        let row = self.0.shards().get(&key_of(SUMMARY), at).await?;
        row.map(|(row, _)| Summary::decode(&row)).transpose()
    }

    async fn locked_summary(&self, txn: &mut Transaction) -> Result<Option<Summary>> {
        txn.lock(&key_of(SUMMARY), LockMode::Exclusive, WAIT)
            .await?;
        self.summary(Timestamp::MAX).await
    }

    async fn is_summed_up(&self, id: u64) -> Result<bool> {
        let summary = self.summary(Timestamp::MAX).await?.ok_or_else(damaged)?;
        Ok(summary.has_ended(id))
    }

    /// Adds the ids that have rows to the summary of the same snapshot, and returns them.
    async fn add_rows(&self, summary: &mut Summary, at: Timestamp) -> Result<Vec<u64>> {
        let mut ended = Vec::new();
        for span in summary.unknown_spans() {
            for_each_row(self.0.shards(), span, at, |key, _, _| {
                let id = u64::from_be_bytes(*key.last_chunk().ok_or_else(damaged)?);
                summary.add(id);
                ended.push(id);
                Ok(())
            })
            .await?;
        }
        Ok(ended)
    }
}

impl Summary {
    fn new(first: u64) -> Self {
        Summary {
            first,
            end: first,
            open: BTreeSet::new(),
        }
    }

    fn has_ended(&self, id: u64) -> bool {
        id < self.end && !self.open.contains(&id)
    }

    fn first_remembered(&self) -> u64 {
        self.first.max(self.end.saturating_sub(REMEMBERED_IDS))
    }

    fn add(&mut self, ended: u64) {
        self.open.remove(&ended);
        self.open.extend(self.end..ended);
        self.end = self.end.max(ended + 1);
    }

    /// Where rows may be.
    fn unknown_spans(&self) -> Vec<Span> {
        let ids = Vec::from_iter(self.open.iter().copied().chain([self.end]));
        let span = |near: &[u64]| {
            let last = near[near.len() - 1];
            let end = if last == self.end { u64::MAX } else { last + 1 };
            Span {
                start: key_of(near[0]).into(),
                end: key_of(end).into(),
            }
        };
        let groups = ids.chunk_by(|a, b| a.abs_diff(*b) <= MAX_SCANNED_GAP);
        groups.map(span).collect()
    }

    fn encode(&self) -> Vec<u8> {
        let ids = [&self.first, &self.end].into_iter().chain(&self.open);
        ids.flat_map(|id| id.to_be_bytes()).collect()
    }

    fn decode(row: &[u8]) -> Result<Summary> {
        let ([first, end, open @ ..], []) = row.as_chunks::<8>() else {
            return Err(damaged());
        };
        Ok(Summary {
            first: u64::from_be_bytes(*first),
            end: u64::from_be_bytes(*end),
            open: open.iter().copied().map(u64::from_be_bytes).collect(),
        })
    }
}

async fn try_lock(txn: &mut Transaction, key: &[u8]) -> Result<bool> {
    txn.lock(key, LockMode::Exclusive, WaitPolicy::SkipLocked)
        .await
}

fn key_of(id: u64) -> Vec<u8> {
    system_key(TRANSACTION_IDS, &id.to_be_bytes())
}

fn key_of_aborted(id: u64) -> Vec<u8> {
    system_key(
        TRANSACTION_IDS,
        [SUMMARY, id].map(u64::to_be_bytes).as_flattened(),
    )
}

fn without_id(detail: &str) -> Error {
    let message = "could not serialize access: the transaction has lost its id";
    Error::new(SqlState::SERIALIZATION_FAILURE, message)
        .detail(detail)
        .hint("The transaction might succeed if retried.")
}

fn damaged() -> Error {
    Error::corrupt("the register of transaction ids is damaged")
}

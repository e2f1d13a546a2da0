//! Where notifications are stored: a few rows of the system shard, which are written over and over.
//!
//! A transaction that notifies locks a *lane* that is free and writes its batch there. So the history of the lanes is the queue:
//! a reader walks back through each lane's versions to the last one that it has seen, and sorts what it has found by the
//! timestamps of the commits. Nothing is deleted; old versions go with all other history.
//!
//! Every look reads the newest version of all lanes, so those are kept small. A lane's row has the number of parts and the
//! beginning of the batch; the parts are rows of the same commit.

use super::inbox::too_far_behind;
use super::{Batch, MAX_BACKLOG_BYTES};
use crate::catalog::store::{NOTIFICATIONS, for_each_row, span_of, system_key};
use futures::future::try_join_all;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use txn::Transaction;
use txn::kv::{LockMode, ReadScope, Shards, Value, WaitPolicy};
use types::{Error, Result, Timestamp};

/// Transactions with notifications that can commit at the same time.
const LANES: u32 = 32;

/// Lanes that a transaction tries before it waits for one.
const TRIES: u32 = 3;

/// Bytes of a batch in its lane's own row.
const HEAD_BYTES: usize = 512;

const PART_BYTES: usize = 256 << 10;

/// The first byte of the two kinds of keys.
const HEAD: u8 = 0;
const PART: u8 = 1;

fn head_key(lane: u8) -> Vec<u8> {
    system_key(NOTIFICATIONS, &[HEAD, lane])
}

fn part_key(lane: u8, part: u16) -> Vec<u8> {
    let [high, low] = part.to_be_bytes();
    system_key(NOTIFICATIONS, &[PART, lane, high, low])
}

/// The last thing that a transaction does before its commit.
pub(crate) async fn write(txn: &mut Transaction, batch: &Batch) -> Result<()> {
    let bytes = serde_json::to_vec(batch).map_err(|error| Error::internal(error.to_string()))?;
    let (head, rest) = bytes.split_at(bytes.len().min(HEAD_BYTES));
    let lane = lock_lane(txn, batch.pid.unsigned_abs(), head_key).await?;
    let mut parts: u16 = 0;
    for part in rest.chunks(PART_BYTES) {
        txn.put(part_key(lane, parts), part.to_vec())?;
        parts += 1;
    }
    txn.put(head_key(lane), [&parts.to_be_bytes(), head].concat())
}

/// `key`: of a lane's row.
pub(crate) async fn lock_lane(
    txn: &mut Transaction,
    pid: u32,
    key: fn(u8) -> Vec<u8>,
) -> Result<u8> {
    // Sessions that follow each other begin in lanes next to each other, so further tries are far from there.
    let lane = |attempt: u32| ((pid + attempt * 11) % LANES) as u8;
    for lane in (0..TRIES).map(lane) {
        if txn
            .lock(&key(lane), LockMode::Update, WaitPolicy::SkipLocked)
            .await?
        {
            return Ok(lane);
        }
    }
    let wait = WaitPolicy::Wait {
        deadline_nanos: None,
    };
    txn.lock(&key(lane(TRIES)), LockMode::Update, wait).await?;
    Ok(lane(TRIES))
}

/// A timestamp that holds all acknowledged commits, and the batches above `after` up to there, in order. Later commits are
/// above it. 54000 if the batches are too large, 72000 if their history is gone.
pub(super) async fn read(
    shards: &Arc<dyn Shards>,
    after: Timestamp,
) -> Result<(Timestamp, Vec<Batch>)> {
    let upto = shards.read_timestamp(ReadScope::system()).await?;
    let reader = Reader {
        shards: &**shards,
        after,
        bytes: AtomicUsize::new(0),
    };
    let mut written = Vec::new();
    let heads = span_of(&system_key(NOTIFICATIONS, &[HEAD]));
    for_each_row(shards, heads, upto, |key, value, at| {
        if at > after {
            written.push(reader.walk(*key.last().ok_or_else(unreadable)?, value.clone(), at));
        }
        Ok(())
    })
    .await?;
    let mut batches: Vec<_> = try_join_all(written).await?.into_iter().flatten().collect();
    // The sort is stable: commits with one timestamp stay in the order of their lanes.
    batches.sort_by_key(|(at, _)| *at);
    Ok((upto, batches.into_iter().map(|(_, batch)| batch).collect()))
}

struct Reader<'a> {
    shards: &'a dyn Shards,
    after: Timestamp,
    bytes: AtomicUsize,
}

impl Reader<'_> {
    /// This version of a lane, and the unseen ones before it.
    async fn walk(&self, lane: u8, head: Value, at: Timestamp) -> Result<Vec<(Timestamp, Batch)>> {
        let mut batches = Vec::new();
        let mut version = Some((head, at));
        while let Some((head, at)) = version.filter(|(_, at)| *at > self.after) {
            batches.push((at, self.batch(lane, &head, at).await?));
            version = self.shards.get(&head_key(lane), at.prev()).await?;
        }
        Ok(batches)
    }

    async fn batch(&self, lane: u8, head: &[u8], at: Timestamp) -> Result<Batch> {
        let (parts, first) = head.split_first_chunk().ok_or_else(unreadable)?;
        let mut bytes = first.to_vec();
        for part in 0..u16::from_be_bytes(*parts) {
            let found = self.shards.get(&part_key(lane, part), at).await?;
            bytes.extend_from_slice(&found.ok_or_else(unreadable)?.0);
        }
        if self.bytes.fetch_add(bytes.len(), Ordering::Relaxed) > MAX_BACKLOG_BYTES {
            return Err(too_far_behind());
        }
        serde_json::from_slice(&bytes).map_err(|_| unreadable())
    }
}

fn unreadable() -> Error {
    Error::corrupt("a row of notifications cannot be read")
}

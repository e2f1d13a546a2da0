//! Undoing all commits above a timestamp, on a store that nobody else reads or writes.

use super::{
    decode_history_key, decode_history_value, encode_tombstone, encode_value, history_bounds,
    span_ranges, version_timestamp,
};
use crate::engine::{Engine, KeyRange, Keyspace, Result, WriteBatch};
use bytes::Bytes;
use types::Timestamp;

/// A batch is written when it has so many bytes: bounds the memory.
const BATCH_BYTES: usize = 1 << 20;

/// What a span holds, and what [`rewind`] would change of it. Tombstones count as keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    pub keys: u64,
    /// Those that were written above the timestamp.
    pub later_keys: u64,
    pub newest: Timestamp,
}

/// Reads all versions of the keys in `start..end`, so it meets any damage that [`rewind`] would.
pub fn tally(
    engine: &dyn Engine,
    start: &[u8],
    end: Option<&[u8]>,
    at: Timestamp,
) -> Result<Tally> {
    let [(_, data), (_, history)] = span_ranges(start, end);
    let (snapshot, mut tally) = (engine.snapshot(), Tally::default());
    for pair in snapshot.scan(Keyspace::Data, data, false) {
        let (key, raw) = pair?;
        let written = version_timestamp(&key, &raw)?;
        tally.keys += 1;
        tally.later_keys += u64::from(written > at);
        tally.newest = tally.newest.max(written);
    }
    for pair in snapshot.scan(Keyspace::History, history, false) {
        pair?;
    }
    Ok(tally)
}

/// Leaves all versions as they were at `at`, which must not be below the garbage threshold. Reads at or below it see the same at every
/// step, so after a crash it is simply done again.
pub fn rewind(engine: &dyn Engine, at: Timestamp) -> Result<()> {
    let [data, history] = span_ranges(b"", None);
    rewrite(engine, data, |key, raw| {
        match version_timestamp(key, &raw)? > at {
            true => earlier_version(engine, key, at),
            false => Ok(Some(raw)),
        }
    })?;
    rewrite(engine, history, |key, raw| {
        let entry = decode_history_value(key, raw.clone())?;
        Ok((entry.superseded_at <= at).then_some(raw))
    })
}

/// Gives each pair of a range the value that `change` says, or deletes it, in several batches.
pub fn rewrite(
    engine: &dyn Engine,
    (keyspace, range): (Keyspace, KeyRange),
    change: impl Fn(&Bytes, Bytes) -> Result<Option<Bytes>>,
) -> Result<()> {
    let pairs = engine.snapshot().detached_scan(keyspace, range);
    let (mut batch, mut bytes) = (WriteBatch::default(), 0);
    for pair in pairs {
        let (key, before) = pair?;
        let after = change(&key, before.clone())?;
        if after.as_ref() != Some(&before) {
            bytes += key.len() + after.as_ref().map_or(0, Bytes::len);
            // A slice would keep its whole block in memory.
            batch
                .ops
                .push((keyspace, Bytes::copy_from_slice(&key), after));
        }
        if bytes >= BATCH_BYTES {
            engine.write(std::mem::take(&mut batch))?;
            bytes = 0;
        }
    }
    match batch.is_empty() {
        true => Ok(()),
        false => engine.write(batch),
    }
}

/// What `data` had at `at` under a key that was written since.
fn earlier_version(engine: &dyn Engine, key: &[u8], at: Timestamp) -> Result<Option<Bytes>> {
    let snapshot = engine.snapshot();
    let mut older = snapshot.scan(Keyspace::History, history_bounds(key, at), false);
    let Some((history_key, raw)) = older.next().transpose()? else {
        return Ok(None);
    };
    let (_, written) = decode_history_key(&history_key)?;
    let entry = decode_history_value(&history_key, raw)?;
    Ok(Some(match entry.superseded_at > at {
        true => encode_value(written, &entry.value),
        false => encode_tombstone(entry.superseded_at),
    }))
}

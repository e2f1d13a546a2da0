//! Writing versions: the old one to `history` first, then the new one to `data`.

use super::{
    Version, decode_version, deleted_at, encode_tombstone, encode_value, history_key,
    history_value, put_value, version_len,
};
use crate::SortedBatch;
use crate::engine::{Engine, KeyRange, Keyspace, Result, WriteBatch};
use bytes::Bytes;
use rustc_hash::FxHashMap;
use std::ops::{AddAssign, Bound};
use types::Timestamp;
use types::key::INDEX_PREFIX_LEN;

/// Up to so many keys are looked up one by one: filters spare a lookup most tables, while a scan seeks in all of them.
const FEW_WRITES: usize = if cfg!(test) { 2 } else { 32 };

/// What writes do to the size of the rows, in bytes as [`row_bytes`] counts them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SizeChange {
    pub added: u64,
    pub freed: u64,
}

impl AddAssign for SizeChange {
    fn add_assign(&mut self, other: SizeChange) {
        self.added += other.added;
        self.freed += other.freed;
    }
}

/// The size of a pair of `data`. A deleted row has none.
pub fn row_bytes(key: &[u8], raw: &[u8]) -> u64 {
    match deleted_at(raw) {
        Some(_) => 0,
        None => (key.len() + raw.len()) as u64,
    }
}

/// Appends to `batch` what makes `writes` the newest versions, all at `commit_ts`.
///
/// `None` deletes. Writes already in `batch` are taken into account; for many small commits in one
/// batch keep an [`Applier`] instead, which does not look through the batch again each time.
pub fn apply<E: Engine + ?Sized>(
    engine: &E,
    batch: &mut WriteBatch,
    writes: &[(Bytes, Option<Bytes>)],
    commit_ts: Timestamp,
) -> Result<SizeChange> {
    let mut applier = Applier::new(engine, batch);
    applier.write_all(writes, commit_ts)?;
    Ok(applier.size_change)
}

/// Like [`apply`], for many writes in ascending order of their keys, none of which is in `batch` yet.
///
/// Where nothing stands between the first and the last key, as when rows are loaded behind all others,
/// no key is looked up, and the new versions are laid out in one piece of memory. Where the writes lie close
/// together, one scan finds what they replace.
pub fn apply_sorted<E: Engine + ?Sized>(
    engine: &E,
    batch: &mut WriteBatch,
    writes: &[(Bytes, Option<Bytes>)],
    commit_ts: Timestamp,
) -> Result<SizeChange> {
    let mut part = WriteBatch::default();
    if writes.len() <= FEW_WRITES {
        let change = apply(engine, &mut part, writes, commit_ts)?;
        batch.ops.append(&mut part.ops);
        return Ok(change);
    }
    let snapshot = engine.snapshot();
    let mut stored = snapshot.scan(Keyspace::Data, span_of(writes), false);
    let mut next = stored.next().transpose()?;
    if next.is_none() {
        let mut versions = SortedBatch::new(Keyspace::Data);
        let writes = writes
            .iter()
            .map(|(key, value)| (&key[..], value.as_deref()));
        let change = put_first_versions(&mut versions, writes, commit_ts);
        batch.ops.append(&mut WriteBatch::from(versions).ops);
        return Ok(change);
    }
    let mut applier = Applier::new(engine, &mut part);
    applier.pending.reserve(writes.len());
    // Rows that the scan may pass over: that costs about a quarter of a lookup.
    let mut spare = writes.len() * 4;
    for (key, value) in writes {
        while spare > 0 && next.as_ref().is_some_and(|(stored, _)| stored < key) {
            next = stored.next().transpose()?;
            spare -= 1;
        }
        let raw = match &next {
            Some((stored, _)) if stored < key => engine.get_replaced(key)?,
            Some((stored, raw)) if stored == key => Some(raw.clone()),
            _ => None,
        };
        let present = raw.map(|raw| decode_version(key, raw)).transpose()?;
        applier.put_over(key, value.as_ref(), commit_ts, None, present);
    }
    let change = applier.size_change;
    batch.ops.append(&mut part.ops);
    Ok(change)
}

/// From the first key to the last. There is at least one.
fn span_of(writes: &[(Bytes, Option<Bytes>)]) -> KeyRange {
    let (first, last) = (&writes[0].0, &writes[writes.len() - 1].0);
    (
        Bound::Included(first.clone()),
        Bound::Included(last.clone()),
    )
}

/// For `data`: versions of keys that have none yet. Deleting what does not exist changes nothing.
pub fn put_first_versions<'w>(
    data: &mut SortedBatch,
    writes: impl Iterator<Item = (&'w [u8], Option<&'w [u8]>)>,
    commit_ts: Timestamp,
) -> SizeChange {
    let mut change = SizeChange::default();
    for (key, value) in writes {
        if let Some(value) = value {
            change.added += (key.len() + version_len(value)) as u64;
            data.put_with(key, version_len(value), |out| {
                put_value(out, commit_ts, value)
            });
        }
    }
    change
}

/// Applies any number of commits into one batch.
pub struct Applier<'a, E: Engine + ?Sized> {
    engine: &'a E,
    batch: &'a mut WriteBatch,
    /// Where in the batch the newest version of a user key stands. Lookups only.
    pending: FxHashMap<Bytes, usize>,
    size_change: SizeChange,
}

impl<'a, E: Engine + ?Sized> Applier<'a, E> {
    pub fn new(engine: &'a E, batch: &'a mut WriteBatch) -> Self {
        Self::behind(engine, batch, 0)
    }

    /// The same where the first `others` operations of the batch are of keys that it will not write.
    pub fn behind(engine: &'a E, batch: &'a mut WriteBatch, others: usize) -> Self {
        let mut pending = FxHashMap::default();
        for (index, (keyspace, key, _)) in batch.ops.iter().enumerate().skip(others) {
            if *keyspace == Keyspace::Data {
                pending.insert(key.clone(), index);
            }
        }
        Applier {
            engine,
            batch,
            pending,
            size_change: SizeChange::default(),
        }
    }

    /// Of all writes so far.
    pub fn size_change(&self) -> SizeChange {
        self.size_change
    }

    /// The batch, to add other things of the same commit such as the applied index.
    pub fn batch(&mut self) -> &mut WriteBatch {
        self.batch
    }

    /// Makes `value` (or a tombstone) the newest version of `key`.
    ///
    /// Changes nothing when the present version is as new as `commit_ts` or newer: then this is a
    /// replay. Deleting what does not exist changes nothing either.
    pub fn write(
        &mut self,
        key: &Bytes,
        value: Option<&Bytes>,
        commit_ts: Timestamp,
    ) -> Result<()> {
        let pending = self.pending.get(key).copied();
        let raw = match pending {
            Some(index) => self.batch.ops[index].2.clone(),
            None => self.engine.get_replaced(key)?,
        };
        let present = raw.map(|raw| decode_version(key, raw)).transpose()?;
        self.put_over(key, value, commit_ts, pending, present);
        Ok(())
    }

    /// Like [`Self::write`] for each of `writes`. Of many ascending keys of one index, between which
    /// nothing stands, none is looked up.
    pub fn write_all(
        &mut self,
        writes: &[(Bytes, Option<Bytes>)],
        commit_ts: Timestamp,
    ) -> Result<()> {
        self.pending.reserve(writes.len());
        self.batch.ops.reserve(writes.len());
        let of_one_index =
            |a: &[u8], b: &[u8]| a.get(..INDEX_PREFIX_LEN) == b.get(..INDEX_PREFIX_LEN);
        for run in writes.chunk_by(|(a, _), (b, _)| of_one_index(a, b) && a < b) {
            let are_new = run.len() > FEW_WRITES && {
                let snapshot = self.engine.snapshot();
                let mut stored = snapshot.scan(Keyspace::Data, span_of(run), false);
                stored.next().transpose()?.is_none()
            };
            for (key, value) in run {
                match are_new {
                    true => self.write_over(key, value.as_ref(), commit_ts, None)?,
                    false => self.write(key, value.as_ref(), commit_ts)?,
                }
            }
        }
        Ok(())
    }

    /// Like [`Self::write`], told what is there (`None`: no value) instead of looking it up.
    pub fn write_over(
        &mut self,
        key: &Bytes,
        value: Option<&Bytes>,
        commit_ts: Timestamp,
        replaced: Option<(Timestamp, &Bytes)>,
    ) -> Result<()> {
        if self.pending.contains_key(key) {
            return self.write(key, value, commit_ts);
        }
        let present = replaced.map(|(timestamp, value)| Version {
            timestamp,
            value: Some(value.clone()),
        });
        self.put_over(key, value, commit_ts, None, present);
        Ok(())
    }

    fn put_over(
        &mut self,
        key: &Bytes,
        value: Option<&Bytes>,
        commit_ts: Timestamp,
        pending: Option<usize>,
        present: Option<Version>,
    ) {
        if present.as_ref().is_some_and(|it| it.timestamp >= commit_ts) {
            return;
        }
        let bytes = |value: &Bytes| (key.len() + version_len(value)) as u64;
        self.size_change.added += value.map_or(0, bytes);
        let Some(Version {
            timestamp,
            value: Some(old_value),
        }) = present
        else {
            // A tombstone stays where it is until a value takes its place. Its predecessor in
            // history says when it ended, so the tombstone need not be kept.
            if let Some(value) = value {
                if let Some(index) = pending {
                    self.batch.ops[index].2 = Some(encode_value(commit_ts, value));
                } else {
                    self.put(key, encode_value(commit_ts, value));
                }
            }
            return;
        };
        self.size_change.freed += bytes(&old_value);
        let history = (
            Keyspace::History,
            history_key(key, timestamp),
            Some(history_value(commit_ts, value.is_none(), &old_value)),
        );
        match pending {
            // One key must not stand twice in a batch. The older pending version becomes history
            // in its own place, which also keeps history before data.
            Some(index) => self.batch.ops[index] = history,
            None => self.batch.ops.push(history),
        }
        let new = match value {
            Some(value) => encode_value(commit_ts, value),
            None => encode_tombstone(commit_ts),
        };
        self.put(key, new);
    }

    fn put(&mut self, key: &Bytes, raw: Bytes) {
        self.pending.insert(key.clone(), self.batch.ops.len());
        self.batch
            .ops
            .push((Keyspace::Data, key.clone(), Some(raw)));
    }
}

//! Parts of large transactions become versions, and their space is freed. See [`shard::provisional`].

use super::LogWriter;
use crate::member::{Effect, Member};
use crate::replica_record::Presence;
use parking_lot::Mutex;
use shard::{Replica, Resolve, StagedPart, provisional};
use std::ops::Bound::Included;
use std::sync::Arc;
use storage::mvcc::{self, SizeChange};
use storage::{Draft, Engine, Keyspace, SortedBatch, WriteBatch};
use types::Timestamp;

/// Writes the versions at once, and leaves the removal of the parts to `batch`: after a crash in between it is done again, which
/// changes nothing.
pub(super) fn resolve(
    engine: &Arc<dyn Engine>,
    batch: &mut WriteBatch,
    member: &mut Member,
    resolve: &Resolve,
) -> storage::Result<()> {
    let shard = member.replica.shard;
    let headers = provisional::headers(shard, resolve, &**engine)?;
    for header in &headers {
        provisional::remove_part(shard, header, batch);
    }
    let write = member.drafts.take(resolve, &headers).unwrap_or_else(|| {
        let done = Box::new(|| ());
        draft(engine, &member.replica, headers, resolve.commit_ts, done)
    });
    write()
}

/// What the parts add to the history and to the present. They are sorted, so the engine makes tables of them and writes each only once.
/// The replica's size changes when the draft is written.
pub(super) fn draft(
    engine: &Arc<dyn Engine>,
    replica: &Arc<Replica>,
    headers: Vec<StagedPart>,
    commit_ts: Timestamp,
    done: Box<dyn FnOnce() + Send>,
) -> Draft {
    let change = Arc::new(Mutex::new(SizeChange::default()));
    let (read, counted) = (Arc::clone(engine), Arc::clone(&change));
    let versions =
        headers.into_iter().flat_map(
            move |header| match versions_of(&*read, &header, commit_ts) {
                Ok((batches, change)) => {
                    *counted.lock() += change;
                    Vec::from(batches.map(Ok))
                }
                Err(error) => vec![Err(error)],
            },
        );
    let write = Arc::clone(engine).draft(Box::new(versions), done);
    let replica = Arc::clone(replica);
    Box::new(move || write().map(|()| replica.size.change(*change.lock())))
}

/// History first: a read of the past looks there as soon as it finds the new version.
fn versions_of(
    engine: &dyn Engine,
    header: &StagedPart,
    commit_ts: Timestamp,
) -> storage::Result<([SortedBatch; 2], SizeChange)> {
    let [mut history, mut data] = [Keyspace::History, Keyspace::Data].map(SortedBatch::new);
    let damaged = |error: types::Error| storage::Error::Corrupt(error.to_string());
    let part = provisional::load_part(header, engine)?;
    let span = (Included(part.first.clone()), Included(part.last.clone()));
    let snapshot = engine.snapshot();
    if snapshot.scan(Keyspace::Data, span, false).next().is_none() {
        let writes = part.unpack().map_err(damaged)?;
        let change = mvcc::put_first_versions(&mut data, writes.iter(), commit_ts);
        return Ok(([history, data], change));
    }
    let (mut versions, writes) = (WriteBatch::default(), part.writes().map_err(damaged)?);
    let change = mvcc::apply_sorted(engine, &mut versions, &writes, commit_ts)?;
    for (keyspace, key, value) in versions.ops {
        let value = value.expect("a deletion is a version, too");
        match keyspace {
            Keyspace::History => history.put(&key, &value),
            _ => data.put(&key, &value),
        }
    }
    Ok(([history, data], change))
}

impl LogWriter {
    /// Shards that have parts to resolve take turns, one in each batch.
    pub(super) fn choose_resolver(&mut self, now: Timestamp) {
        let ready = self.touched.iter().copied().filter(|shard| {
            self.members.get_mut(shard).is_some_and(|member| {
                matches!(member.committed.front(), Some((_, Effect::Resolve(_))))
                    && member.has_to_apply(now)
            })
        });
        self.resolver = ready.min_by_key(|shard| Some(*shard) <= self.resolver);
    }

    /// Deleted parts would take their space until a compaction meets them, which may be never. So all go at once when the
    /// store has no others.
    pub(super) fn reclaim_parts(&mut self) -> storage::Result<()> {
        if !std::mem::take(&mut self.reclaims) {
            return Ok(());
        }
        // A copy that is arriving may bring some.
        let mut members = self.members.values();
        if members.all(|it| it.record.presence == Presence::Whole && !it.replica.has_parts()) {
            self.reclaims = !self.engine.reclaim_intents()?;
        }
        Ok(())
    }
}

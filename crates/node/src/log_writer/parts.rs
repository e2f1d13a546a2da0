//! Parts of large transactions become versions, and their space is freed. See [`shard::provisional`].

use super::LogWriter;
use crate::member::Effect;
use crate::replica_record::Presence;
use shard::{Resolve, provisional};
use sharding::ShardId;
use std::ops::Bound::Included;
use storage::{Engine, Keyspace, SortedBatch, WriteBatch, mvcc};
use types::Timestamp;

/// Writes the versions at once, and leaves the removal of the parts to `batch`: after a crash in between it is done again, which
/// changes nothing. They are sorted, so the engine makes tables of them and writes each only once.
pub(super) fn resolve(
    engine: &dyn Engine,
    batch: &mut WriteBatch,
    shard: ShardId,
    resolve: &Resolve,
) -> storage::Result<()> {
    let [mut history, mut data] = [Keyspace::History, Keyspace::Data].map(SortedBatch::new);
    let damaged = |error: types::Error| storage::Error::Corrupt(error.to_string());
    for number in &resolve.numbers {
        let Some(staged) = provisional::load_part(shard, resolve.name, *number, engine)? else {
            continue;
        };
        provisional::remove_part(shard, &staged, batch);
        let part = &staged.part;
        let span = (Included(part.first.clone()), Included(part.last.clone()));
        if engine
            .snapshot()
            .scan(Keyspace::Data, span, false)
            .next()
            .is_none()
        {
            mvcc::put_first_versions(
                &mut data,
                part.unpack().map_err(damaged)?.iter(),
                resolve.commit_ts,
            );
            continue;
        }
        let mut versions = WriteBatch::default();
        mvcc::apply_sorted(
            engine,
            &mut versions,
            &part.writes().map_err(damaged)?,
            resolve.commit_ts,
        )?;
        for (keyspace, key, value) in versions.ops {
            let value = value.expect("a deletion is a version, too");
            match keyspace {
                Keyspace::History => history.put(&key, &value),
                _ => data.put(&key, &value),
            }
        }
    }
    // History first: a read of the past looks there as soon as it finds the new version.
    engine.write_sorted(history)?;
    engine.write_sorted(data)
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

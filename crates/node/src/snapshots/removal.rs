//! Removing the rows of a replica that has left, in the background.

use super::Snapshots;
use crate::replica_record::{Presence, ReplicaRecord};
use bytes::Bytes;
use sharding::{ShardDescriptor, ShardId};
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::WriteBatch;
use storage::mvcc::{replica_ranges, span_ranges};
use types::env::computed;

/// Rows removed in one batch: some milliseconds of work.
const BATCH_ROWS: usize = 2000;
/// Between two batches, so that statements go on beside it.
const BATCH_PAUSE: Duration = Duration::from_millis(5);
/// When the disk would not take a batch, or the rows are kept for now.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How often the engine is asked to free the tables of removed rows while it compacts, and the pause between two tries. A copy of
/// the same keys waits meanwhile.
const RECLAIM_TRIES: u32 = 50;
const RECLAIM_PAUSE: Duration = Duration::from_millis(100);

impl Snapshots {
    /// Removes the rows of a replica whose record says that it is leaving; then it is gone.
    pub(crate) fn remove_rows(self: &Arc<Self>, record: ReplicaRecord) {
        let shard = record.descriptor.id;
        self.removing
            .lock()
            .insert(shard, record.descriptor.clone());
        let snapshots = Arc::clone(self);
        let task = async move {
            while snapshots.keeps_rows() {
                snapshots.env.clock.sleep_about(RETRY_PAUSE).await;
                if !snapshots.is_open() {
                    return;
                }
            }
            loop {
                let before = snapshots.undisturbed();
                match remove_rows(&snapshots, &record.descriptor).await {
                    Ok(()) if before.is_some() && before == snapshots.undisturbed() => break,
                    Ok(()) => {}
                    Err(error) => {
                        tracing::warn!(%error, shard = shard.0, "cannot remove a replica's rows yet");
                        snapshots.note_damage(&error);
                    }
                }
                snapshots.env.clock.sleep(RETRY_PAUSE).await;
                if !snapshots.is_open() {
                    return;
                }
            }
            if let Err(error) = snapshots.reclaim(&record.descriptor).await {
                tracing::warn!(%error, shard = shard.0, "the space of a removed replica is not freed yet");
            }
            snapshots.note_removal(record).await;
        };
        self.env.spawn.spawn("replica-removal", Box::pin(task));
    }

    /// Until that is written, the store takes no replica with any of those keys.
    async fn note_removal(&self, mut record: ReplicaRecord) {
        let shard = record.descriptor.id;
        record.presence = Presence::Gone;
        loop {
            let mut batch = WriteBatch::default();
            record.put(&mut batch);
            let Err(error) = self.engine.write(batch) else {
                self.removing.lock().remove(&shard);
                return;
            };
            tracing::warn!(%error, shard = shard.0, "a removal is not noted yet");
            self.env.clock.sleep(RETRY_PAUSE).await;
            if !self.is_open() {
                // The next start does it again.
                return;
            }
        }
    }

    /// The folder of a node that leaves is of no further use. To empty it would take as much work as the copies that replace it.
    fn keeps_rows(&self) -> bool {
        let registry = self.registry.upgrade();
        registry.is_some_and(|it| it.is_leaving.load(Ordering::Relaxed)) && !self.engine.is_full()
    }

    /// Frees the tables that hold only removed rows. Compactions would have to read them, and might not come to them for long.
    async fn reclaim(&self, removed: &ShardDescriptor) -> storage::Result<()> {
        let mut tries = 0;
        for (keyspace, range) in span_ranges(&removed.start, removed.end.as_deref()) {
            while self.is_open()
                && !self.engine.reclaim_range(keyspace, range.clone())?
                && tries < RECLAIM_TRIES
            {
                tries += 1;
                self.env.clock.sleep(RECLAIM_PAUSE).await;
            }
        }
        Ok(())
    }

    pub(crate) fn is_removing(&self, shard: ShardId) -> bool {
        self.removing.lock().contains_key(&shard)
    }

    pub(crate) fn overlaps_removal(&self, descriptor: &ShardDescriptor) -> bool {
        let removing = self.removing.lock();
        removing.values().any(|other| other.overlaps(descriptor))
    }
}

/// Removes all versions of a shard's keys, a batch at a time.
pub(super) async fn remove_rows(
    snapshots: &Snapshots,
    descriptor: &ShardDescriptor,
) -> storage::Result<()> {
    let (engine, env) = (&*snapshots.engine, &snapshots.env);
    // A table of a copy that was given up must not bring rows afterwards.
    drop(snapshots.writing.lock().await);
    for (keyspace, mut range) in replica_ranges(&descriptor.start, descriptor.end.as_deref()) {
        // Each of those holds thousands.
        let rows = if keyspace == storage::Keyspace::Intents {
            1
        } else {
            BATCH_ROWS
        };
        loop {
            let (snapshot, left) = (engine.snapshot(), range.clone());
            let step = computed(&*env.spawn, move || -> storage::Result<WriteBatch> {
                let mut batch = WriteBatch::default();
                for pair in snapshot.scan(keyspace, left, false).take(rows) {
                    // The key itself may keep its whole block in memory, for as long as the memtable has it.
                    batch.delete(keyspace, Bytes::copy_from_slice(&pair?.0));
                }
                Ok(batch)
            });
            let batch = step.await?;
            let Some((_, last, _)) = batch.ops.last() else {
                break;
            };
            // Not from the start again: that would walk over all that is deleted.
            range.0 = Bound::Excluded(last.clone());
            engine.write(batch)?;
            env.clock.sleep(BATCH_PAUSE).await;
        }
    }
    Ok(())
}

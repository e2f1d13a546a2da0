//! Removes history that nobody can read any more.
//!
//! The *threshold* is the oldest timestamp that can still be read: now minus `gc_ttl`, but never above the
//! oldest open snapshot, the safe timestamp or the recovery point. Versions that were superseded at or below it
//! are removed. Reads below it are refused.
//!
//! A sweep goes through `history` in small steps with pauses, so that it takes a few percent of a core
//! and the disk's time at most, and less under pressure. Between sweeps the task sleeps, a minute at least; if nothing was
//! committed since the last sweep began there is nothing to find, and it sleeps on.
//!
//! The threshold of the last sweep that removed something is on the disk, so that a change stream is not served from what is left
//! of the history after a restart with a longer `gc_ttl`.

use crate::inbox::Ended;
use crate::recovery::recoverable_shards;
use crate::registry::Registry;
use admission::Chore;
use bytes::Bytes;
use futures::future::{Either, select};
use shard::{LocalShards, Metrics};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use storage::gc::Sweep;
use storage::{Engine, Keyspace, WriteBatch};
use tokio::sync::watch;
use types::env::Spawn;
use types::{Result, SqlState, Timestamp};

/// Entries of `history` looked at in one step: a few milliseconds of work.
const STEP_ENTRIES: usize = 2000;
/// Between two steps.
const STEP_PAUSE: Duration = Duration::from_millis(20);
/// Between two sweeps, at least; also a sixteenth of `gc_ttl`, if that is longer.
const SWEEP_PAUSE: Duration = Duration::from_secs(60);

const SWEPT_KEY: &[u8] = b"sswept";

/// The highest threshold up to which this store has removed history.
pub(crate) fn swept(engine: &dyn Engine) -> storage::Result<Timestamp> {
    let Some(record) = engine.get(Keyspace::Raft, SWEPT_KEY)? else {
        return Ok(Timestamp::ZERO);
    };
    let damaged = |_| storage::Error::Corrupt("the record of the last sweep is damaged".to_owned());
    let bytes = record[..].try_into().map_err(damaged)?;
    Ok(Timestamp(u64::from_be_bytes(bytes)))
}

pub(crate) fn put_swept(threshold: Timestamp, batch: &mut WriteBatch) {
    let record = Bytes::copy_from_slice(&threshold.0.to_be_bytes());
    batch.put(Keyspace::Raft, SWEPT_KEY, record);
}

pub(crate) struct Collector {
    pub(crate) registry: Arc<Registry>,
    pub(crate) shards: Arc<LocalShards>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) spawn: Arc<dyn Spawn>,
    /// What the last sweep's threshold would have been without snapshots. Those that were asked for since lie at or above it.
    pub(crate) last_bound: AtomicU64,
}

impl Collector {
    /// Until `ended` says that the store has stopped.
    pub(crate) async fn run(&self, mut ended: watch::Receiver<Ended>) {
        let pause = SWEEP_PAUSE.max(self.shards.gc_ttl / 16);
        let mut swept = Timestamp::ZERO;
        loop {
            {
                let sleep = self.shards.clock.sleep(pause);
                let stopped = pin!(ended.wait_for(|ended| *ended >= Ended::Writer));
                if let Either::Left(_) = select(stopped, sleep).await {
                    return;
                }
            }
            // The snapshots of an idle shard move on, too: they are positions from which its changes are asked for.
            self.shards.settle(self.shards.time.peek());
            let registry = &self.registry;
            let shared = &registry.replicas.shared;
            let newest = Timestamp(shared.newest_commit.load(Ordering::SeqCst));
            if newest == swept {
                continue;
            }
            match self.sweep(&ended).await {
                // What was superseded within the last `gc_ttl` is still to be found.
                Ok(threshold) if threshold >= newest => swept = newest,
                Ok(_) => {}
                Err(error) => {
                    if error.state == SqlState::DATA_CORRUPTED {
                        registry.replicas.damage_seen.notify_one();
                    }
                    tracing::warn!(%error, "a sweep of history failed");
                }
            }
        }
    }

    /// One pass. Returns its threshold.
    pub(crate) async fn sweep(&self, ended: &watch::Receiver<Ended>) -> Result<Timestamp> {
        let threshold = self.raise_threshold();
        let point = &self.registry.recovery_point;
        point.give_up_below(&*self.shards.engine, threshold)?;
        let mut sweep = Sweep::default();
        let mut is_recorded = false;
        loop {
            let mut step = sweep.step(&*self.shards.engine, threshold, STEP_ENTRIES)?;
            let removes = !step.batch.is_empty() || !step.tombstones.is_empty();
            if removes && !std::mem::replace(&mut is_recorded, true) {
                let before = self.shards.swept.fetch_max(threshold.0, Ordering::SeqCst);
                put_swept(threshold.max(Timestamp(before)), &mut step.batch);
            }
            if !step.batch.is_empty() {
                match self.shards.engine.write(step.batch) {
                    // A full disk cannot take deletions either; the next sweep tries again.
                    Err(storage::Error::DiskFull(_)) => return Ok(threshold),
                    result => result?,
                }
            }
            if !step.tombstones.is_empty() {
                self.registry.inbox.tombstones(step.tombstones);
            }
            self.metrics
                .gc_versions
                .increment(step.progress.versions_removed);
            self.metrics.gc_bytes.increment(step.progress.bytes);
            if step.progress.done || *ended.borrow() >= Ended::Writer {
                return Ok(threshold);
            }
            let rest = Chore::Collection.rest(STEP_PAUSE, self.spawn.pressure());
            self.shards.clock.sleep(STEP_PAUSE + rest).await;
        }
    }

    fn raise_threshold(&self) -> Timestamp {
        let now_millis = self.shards.time.physical().millis();
        let ttl_millis = u64::try_from(self.shards.gc_ttl.as_millis()).unwrap_or(u64::MAX);
        let old = Timestamp::from_millis(now_millis.saturating_sub(ttl_millis));
        // The bound first, then the snapshots: who opens one later reads at or above the bound.
        let safe = self.shards.settle(old.min(self.shards.time.peek()));
        let bound = old.min(safe);
        let choosing = Timestamp(self.last_bound.swap(bound.0, Ordering::SeqCst));
        let oldest = self.shards.replicas.shared.oldest_snapshot(choosing);
        // A survivor may wait for its peers for longer than `gc_ttl`.
        let newest = &self.shards.replicas.shared.newest_commit;
        let point =
            (self.registry.recovery_point).worth_keeping(Timestamp(newest.load(Ordering::SeqCst)));
        let point = point.filter(|_| recoverable_shards(&self.shards.replicas).is_some());
        let threshold = oldest.into_iter().chain(point).fold(bound, Timestamp::min);
        let before = self
            .shards
            .gc_threshold
            .fetch_max(threshold.0, Ordering::SeqCst);
        Timestamp(before.max(threshold.0))
    }
}

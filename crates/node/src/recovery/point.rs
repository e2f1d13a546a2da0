//! The recovery point on a store's disk.
//!
//! **Invariant:** while the record is there, every whole replica of the store can be read at its timestamp, and has all commits up to it.
//! `manager/recovery_points.rs` finds such timestamps. Whatever is about to remove versions that a read there might see removes the record
//! first: a sweep of history, the clearing of a dropped table, a copy that replaces a replica. The engine keeps the order of batches
//! over a crash, so none of this needs a sync.

use super::{load_timestamp, put_timestamp};
use parking_lot::Mutex;
use shard::Replicas;
use sharding::ShardDescriptor;
use sharding::shard_map::FIRST_SHARD;
use storage::{Engine, Keyspace, WriteBatch};
use types::Timestamp;

pub(super) const KEY: &[u8] = b"spoint";
/// A store that applies commits so far above its point is no survivor: one shard stands still, and history would grow without end.
const LONGEST_LAG_MILLIS: u64 = 3_600_000;

/// See the module.
#[derive(Default)]
pub(crate) struct RecoveryPoint(Mutex<State>);

#[derive(Default)]
struct State {
    written: Option<Timestamp>,
    /// No new point may lie below this.
    floor: Timestamp,
}

impl RecoveryPoint {
    /// Before the store applies anything. What its earlier lives have removed lies below `now`.
    pub(crate) fn load(&self, engine: &dyn Engine, now: Timestamp) -> storage::Result<()> {
        *self.0.lock() = State {
            written: load_timestamp(engine, KEY)?,
            floor: now,
        };
        Ok(())
    }

    pub(crate) fn get(&self) -> Option<Timestamp> {
        self.0.lock().written
    }

    /// The point, if history is to be kept for it. `newest`: of the commits that were applied since the start.
    pub(crate) fn worth_keeping(&self, newest: Timestamp) -> Option<Timestamp> {
        self.get()
            .filter(|at| newest <= at.plus_millis(LONGEST_LAG_MILLIS))
    }

    /// Whether a new point could hold more. `newest` as above.
    pub(crate) fn is_behind(&self, newest: Timestamp) -> bool {
        let state = self.0.lock();
        state.written < Some(newest.max(state.floor))
    }

    /// All commits up to `at` are applied.
    pub(crate) fn advance(&self, engine: &dyn Engine, at: Timestamp) -> storage::Result<()> {
        let mut state = self.0.lock();
        if at >= state.floor && Some(at) > state.written {
            let mut batch = WriteBatch::default();
            put_timestamp(KEY, at, &mut batch);
            // Also on a full disk, where an old point would keep history from being swept.
            batch.keeps_promise = true;
            engine.write(batch)?;
            state.written = Some(at);
        }
        Ok(())
    }

    /// Reads below `at` are about to find too little.
    pub(crate) fn give_up_below(&self, engine: &dyn Engine, at: Timestamp) -> storage::Result<()> {
        let mut state = self.0.lock();
        state.floor = state.floor.max(at);
        if state.written.is_some_and(|written| written < at) {
            let mut batch = WriteBatch::default();
            batch.delete(Keyspace::Raft, KEY);
            batch.keeps_promise = true;
            engine.write(batch)?;
            state.written = None;
        }
        Ok(())
    }
}

/// All shards, if a recovery point is of use to this store: it has a replica of each, and shares some with other stores.
pub(crate) fn recoverable_shards(replicas: &Replicas) -> Option<Vec<ShardDescriptor>> {
    let first = replicas.get(FIRST_SHARD)?.descriptor();
    let mut shards = vec![(*first).clone()];
    shards.extend(replicas.to_the_right(&first, replicas.count(|_| true)));
    let is_shared = shards.iter().any(|shard| shard.replicas.len() > 1);
    (shards.last()?.end.is_none() && is_shared).then_some(shards)
}

//! How a store that has all shards learns up to when it has all commits: see [`crate::recovery`].
//!
//! It asks each lease holder to close a timestamp, as replicas in other regions do for their reads (`shard::standing`). The answer
//! says that all commits up to there are versions once the log is applied up to some index. When that is so here for all shards, the
//! lowest of the timestamps is the store's recovery point. It takes one call for each store, and none while nothing is written.

use super::Manager;
use super::questions::CLOSE;
use crate::recovery::recoverable_shards;
use futures::future::join_all;
use sharding::{ShardDescriptor, ShardId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use txn::near::FollowRequest;
use types::codec::{Reader, put_varint};
use types::env::computed;
use types::{StoreId, Timestamp};

/// Before the question, and between two looks at what is applied: about as long as followers put that off. So a point is one to three
/// pauses old.
const PAUSE: Duration = Duration::from_millis(250);
/// And so much longer for each replica, so that thousands take no more than a percent of a core.
const PAUSE_PER_REPLICA: Duration = Duration::from_micros(250);
/// Before a store that is alone, or lacks a shard, looks at its replicas again.
const UNUSED_PAUSE: Duration = Duration::from_secs(2);

/// A recovery point, once the logs are applied up to these indexes.
struct Closed {
    at: Timestamp,
    indexes: Vec<(ShardId, u64)>,
}

impl Manager {
    /// Until the store closes.
    pub(crate) async fn keep_recovery_point(self: Arc<Self>) {
        let (replicas, point) = (&self.registry.replicas, &self.registry.recovery_point);
        while self.is_open() {
            self.show_point_and_pause(PAUSE).await;
            let newest = Timestamp(replicas.shared.newest_commit.load(Ordering::SeqCst));
            // Release 0.1 would leave the record when it removes versions.
            if !replicas.shared.is_finalized() || !point.is_behind(newest) {
                continue;
            }
            let Some(shards) = recoverable_shards(replicas) else {
                self.show_point_and_pause(UNUSED_PAUSE).await;
                continue;
            };
            if let Some(at) = self.next_recovery_point(&shards).await {
                self.write_recovery_point(at).await;
            }
            let count = shards.len() as u32;
            if PAUSE_PER_REPLICA * count >= PAUSE {
                self.env.clock.sleep(PAUSE_PER_REPLICA * count).await;
            }
        }
    }

    /// At each pause, since other tasks give the point up.
    async fn show_point_and_pause(&self, pause: Duration) {
        let point = self.registry.recovery_point.get().unwrap_or_default();
        self.metrics
            .recovery_point
            .set(point.millis() as f64 / 1000.0);
        self.env.clock.sleep_about(pause).await;
    }

    /// Not on a thread that answers peers: the engine keeps a writer waiting while its compactions lag.
    async fn write_recovery_point(&self, at: Timestamp) {
        let (registry, engine) = (Arc::clone(&self.registry), Arc::clone(&self.shards.engine));
        let write = move || registry.recovery_point.advance(&*engine, at);
        if let Err(error) = computed(&*self.env.spawn, write).await {
            tracing::debug!(%error, "the recovery point cannot be written");
        }
    }

    /// `None`: a shard has changed or has no lease holder.
    async fn next_recovery_point(&self, shards: &[ShardDescriptor]) -> Option<Timestamp> {
        let replicas = &self.registry.replicas;
        let mut closed = self.close_all(shards).await?;
        while let Some(&(shard, index)) = closed.indexes.last()
            && self.is_open()
        {
            if replicas.get(shard)?.has_applied(index) {
                closed.indexes.pop();
            } else {
                self.show_point_and_pause(PAUSE).await;
            }
        }
        self.is_open().then_some(closed.at)
    }

    async fn close_all(&self, shards: &[ShardDescriptor]) -> Option<Closed> {
        let mut questions: BTreeMap<StoreId, Vec<u64>> = BTreeMap::new();
        for shard in shards {
            let leader = self.registry.replicas.get(shard.id)?.leader()?;
            let question = questions.entry(leader).or_default();
            question.extend([shard.id.0, shard.generation]);
        }
        let mut closed = Closed {
            at: self.time.now(),
            indexes: Vec::new(),
        };
        let mut asked = Vec::new();
        for (store, question) in &questions {
            asked.push(self.question(*store, CLOSE, question));
        }
        for mut answer in join_all(asked).await {
            while answer.left() > 0 {
                let (shard, index) = (ShardId(answer.varint()?), answer.varint()?);
                closed.indexes.push((shard, index));
                closed.at = closed.at.min(Timestamp(answer.varint()?));
            }
        }
        (closed.indexes.len() == shards.len()).then_some(closed)
    }

    /// For each shard and generation: the shard, an index, and its closed timestamp. `None` unless all of the leases are here.
    pub(super) fn close_here(&self, mut question: Reader) -> Option<Vec<u8>> {
        let mut out = Vec::new();
        while question.left() > 0 {
            let replica = self.registry.replicas.get(ShardId(question.varint()?))?;
            let request = FollowRequest {
                generation: question.varint()?,
                tables: Vec::new(),
            };
            // Without tables nothing is granted, so it does not matter who asks.
            let closing = replica.close_for(self.identity.store, &request).ok()?;
            for number in [replica.shard.0, closing.index, closing.closed.0] {
                put_varint(&mut out, number);
            }
        }
        Some(out)
    }
}

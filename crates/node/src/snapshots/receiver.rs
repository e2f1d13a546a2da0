//! The follower's end of a copy.
//!
//! Room is made for one copy of a shard at a time. Of two at once the later one may be whole and in use while the other
//! still removes rows, or is told to begin and writes its older ones.

use super::Snapshots;
use super::discard::Undisturbed;
use super::gathered::Gathered;
use super::removal::remove_rows;
use super::wire::{Call, Row, encode_answer};
use crate::inbox::Request;
use crate::replica_record::{Presence, ReplicaRecord};
use admission::Chore;
use bytes::Bytes;
use consensus::{ReplicaId, wire};
use futures::channel::oneshot;
use parking_lot::Mutex;
use shard::sizes::Samples;
use sharding::{ShardDescriptor, ShardId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use storage::Keyspace;
use types::StoreId;
use types::key::is_user_key;

/// A copy of which nothing was heard for so long is given up, with the rows that it keeps in memory.
const SILENCE_NANOS: u64 = 60_000_000_000;
/// A piece waits for an engine whose compactions lag behind: so long at a time, and at most so often.
const LAG_PAUSE: Duration = Duration::from_millis(10);
const LAG_PAUSES: u32 = 100;

/// A copy that arrives.
struct Arriving {
    copy: u64,
    from: StoreId,
    /// Pieces that are taken.
    pieces: u64,
    rows: Gathered,
    /// Of the pieces that are taken.
    samples: Samples,
    since: Undisturbed,
    heard_nanos: u64,
}

type Copies = BTreeMap<ShardId, Arriving>;

/// See the module.
pub(crate) struct Receiver {
    snapshots: Arc<Snapshots>,
    /// Held while rows are taken, so that no call that is sent again overtakes them.
    arriving: tokio::sync::Mutex<Copies>,
    /// Shards for whose copies room is being made.
    preparing: Mutex<BTreeSet<ShardId>>,
}

/// Room is being made for a copy of this shard, until this is dropped.
struct Preparing<'r>(&'r Receiver, ShardId);

impl Drop for Preparing<'_> {
    fn drop(&mut self) {
        self.0.preparing.lock().remove(&self.1);
    }
}

impl Receiver {
    pub(crate) fn new(snapshots: Arc<Snapshots>) -> Self {
        Receiver {
            snapshots,
            arriving: tokio::sync::Mutex::default(),
            preparing: Mutex::default(),
        }
    }

    pub(crate) async fn call(&self, from: StoreId, frame: Bytes) -> Bytes {
        let accepted = match Call::decode(frame) {
            Some(call) => self.carry_out(from, call).await,
            None => Ok(false),
        };
        if let Err(error) = &accepted {
            tracing::warn!(%error, from = from.0, "cannot take a copy");
        }
        encode_answer(accepted.unwrap_or(false))
    }

    async fn carry_out(&self, from: StoreId, call: Call) -> storage::Result<bool> {
        match call {
            Call::Offer {
                copy,
                replica,
                descriptor,
                index,
            } => self.offer(from, copy, replica, descriptor, index).await,
            Call::Piece {
                copy,
                shard,
                number,
                rows,
            } => self.piece(from, copy, shard, number, rows).await,
            Call::End {
                copy,
                shard,
                pieces,
                head,
            } => {
                let Some(head) = wire::decode(head) else {
                    return Ok(false);
                };
                if !self.end(from, copy, shard, pieces).await? {
                    return Ok(false);
                }
                let answer = self.ask(|reply| Request::SnapshotArrived {
                    shard,
                    from,
                    head,
                    reply,
                });
                Ok(answer.await)
            }
        }
    }

    /// This copy, if it is the one that is arriving.
    fn find<'c>(
        &self,
        copies: &'c mut Copies,
        from: StoreId,
        copy: u64,
        shard: ShardId,
    ) -> Option<&'c mut Arriving> {
        let arriving = copies.get_mut(&shard)?;
        let same = arriving.copy == copy && arriving.from == from;
        let whole = self.snapshots.undisturbed() == Some(arriving.since);
        (same && whole).then_some(arriving)
    }

    async fn piece(
        &self,
        from: StoreId,
        copy: u64,
        shard: ShardId,
        number: u64,
        rows: Vec<Row>,
    ) -> storage::Result<bool> {
        let (engine, clock) = (&*self.snapshots.engine, &self.snapshots.env.clock);
        engine.catch_up();
        for _ in (0..LAG_PAUSES).take_while(|_| engine.lags()) {
            clock.sleep(LAG_PAUSE).await;
        }
        let mut copies = self.arriving.lock().await;
        let Some(arriving) = self.find(&mut copies, from, copy, shard) else {
            return Ok(false);
        };
        if number != arriving.pieces {
            return Ok(number < arriving.pieces);
        }
        if let Err(error) = arriving.rows.add(&rows, &self.snapshots).await {
            // Rows of earlier pieces may be lost with it.
            copies.remove(&shard);
            return Err(error);
        }
        for (keyspace, key, value) in &rows {
            if *keyspace == Keyspace::Data && is_user_key(key) {
                arriving
                    .samples
                    .add(key, storage::mvcc::row_bytes(key, value));
            }
        }
        arriving.pieces += 1;
        arriving.heard_nanos = clock.monotonic_nanos();
        drop(copies);
        // Only the sender knows what the copy is for.
        let rest = self.snapshots.rest(Chore::Repair);
        if !rest.is_zero() {
            clock.sleep(rest).await;
        }
        Ok(true)
    }

    /// Writes the last rows. True if the copy is whole.
    async fn end(
        &self,
        from: StoreId,
        copy: u64,
        shard: ShardId,
        pieces: u64,
    ) -> storage::Result<bool> {
        let mut copies = self.arriving.lock().await;
        let arriving = self.find(&mut copies, from, copy, shard);
        let Some(arriving) = arriving.filter(|it| it.pieces == pieces) else {
            return Ok(false);
        };
        let written = arriving.rows.write(&self.snapshots).await;
        let is_whole = self.find(&mut copies, from, copy, shard).is_some();
        if let Some(arrived) = copies.remove(&shard)
            && let Some(registry) = self.snapshots.registry.upgrade()
            && let Some(replica) = registry.replicas.get(shard)
        {
            replica.size.measured(arrived.samples);
        }
        written.map(|()| is_whole)
    }

    async fn offer(
        &self,
        from: StoreId,
        copy: u64,
        replica: ReplicaId,
        descriptor: ShardDescriptor,
        index: u64,
    ) -> storage::Result<bool> {
        let shard = descriptor.id;
        let mut copies = self.arriving.lock().await;
        let known = self.find(&mut copies, from, copy, shard);
        if known.is_some_and(|it| it.pieces == 0) {
            // Its answer was lost.
            return Ok(true);
        }
        let now = self.snapshots.env.clock.monotonic_nanos();
        copies.retain(|_, it| now - it.heard_nanos < SILENCE_NANOS);
        if self.snapshots.overlaps_removal(&descriptor) {
            return Ok(false);
        }
        if !self.preparing.lock().insert(shard) {
            return Ok(false);
        }
        let _preparing = Preparing(self, shard);
        let Some(since) = self.snapshots.undisturbed() else {
            return Ok(false);
        };
        let record = ReplicaRecord {
            id: replica,
            presence: Presence::Partial,
            descriptor,
        };
        let wanted = self.ask(|reply| Request::PrepareSnapshot {
            record,
            index,
            reply,
        });
        // An earlier copy's pieces must not come between.
        copies.remove(&shard);
        drop(copies);
        let Some(cleared) = wanted.await else {
            return Ok(false);
        };
        let snapshots = &self.snapshots;
        let removed = remove_rows(snapshots, &cleared).await;
        removed.inspect_err(|error| snapshots.note_damage(error))?;
        let arriving = Arriving {
            copy,
            from,
            pieces: 0,
            rows: Gathered::default(),
            samples: Samples::default(),
            since,
            heard_nanos: snapshots.env.clock.monotonic_nanos(),
        };
        self.arriving.lock().await.insert(shard, arriving);
        Ok(true)
    }

    /// Asks the loop; a loop that has ended wants nothing.
    async fn ask<T: Default>(&self, request: impl FnOnce(oneshot::Sender<T>) -> Request) -> T {
        let (reply, answer) = oneshot::channel();
        self.snapshots
            .with_inbox(|inbox| inbox.request(request(reply)));
        answer.await.unwrap_or_default()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::registry::Registry;
    use crate::testing::real_env;
    use futures::future::{Either, join, select};
    use shard::{LockManager, Metrics};
    use sharding::{Replica, ShardMap};
    use std::future::poll_fn;
    use std::pin::pin;
    use storage::{Engine, SimDisk, WriteBatch};
    use txn::node_clock::NodeClock;
    use types::Timestamp;
    use types::env::NoTransport;

    pub(crate) fn registry(env: &types::env::Env) -> Arc<Registry> {
        let metrics = Arc::new(Metrics::new());
        let clock = Arc::clone(&env.clock);
        let locks = LockManager::new(Default::default(), Arc::clone(&clock), Arc::clone(&metrics));
        let time = Arc::new(NodeClock::new(clock, Timestamp::ZERO));
        Arc::new(Registry::new(
            StoreId(3),
            Arc::new(locks),
            metrics,
            time,
            500,
            env.clone(),
        ))
    }

    /// A loop that wants every copy.
    async fn want_all(registry: &Registry) {
        let inbox = &registry.inbox;
        while let Some(work) = poll_fn(|context| inbox.poll_work(context)).await {
            for request in work.requests {
                if let Request::PrepareSnapshot { record, reply, .. } = request {
                    let _ = reply.send(Some(record.descriptor));
                }
            }
        }
    }

    #[tokio::test]
    async fn while_room_is_made_for_a_copy_another_one_is_not_wanted() {
        let env = real_env();
        let disk = SimDisk::new();
        let mut batch = WriteBatch::default();
        batch.put(Keyspace::Data, Bytes::from_static(b"k"), "old");
        disk.write(batch).expect("a write");
        let registry = registry(&env);
        let engine: Arc<dyn Engine> = Arc::new(disk.clone());
        let snapshots = Snapshots::new(engine, env, Arc::new(NoTransport), &registry);
        let receiver = Receiver::new(snapshots);
        let descriptor = ShardMap::single(Replica::voter(StoreId(1), 1)).shards()[0].clone();
        let offer = |copy| Call::Offer {
            copy,
            replica: ReplicaId(3),
            descriptor: descriptor.clone(),
            index: 10,
        };
        let piece = |copy, value: &'static str| Call::Piece {
            copy,
            shard: descriptor.id,
            number: 0,
            rows: vec![(Keyspace::Data, Bytes::from_static(b"k"), value.into())],
        };
        let story = async {
            // There is a row to remove, which takes a pause.
            let first = receiver.carry_out(StoreId(1), offer(1));
            let second = receiver.carry_out(StoreId(2), offer(2));
            assert!(matches!(join(first, second).await, (Ok(true), Ok(false))));
            let written = receiver.carry_out(StoreId(1), piece(1, "first")).await;
            assert!(matches!(written, Ok(true)));
            // Once there is room the next offer takes the place of the copy that arrives.
            let third = receiver.carry_out(StoreId(2), offer(3)).await;
            assert!(matches!(third, Ok(true)));
            assert_eq!(disk.get(Keyspace::Data, b"k").expect("a read"), None);
            let late = receiver.carry_out(StoreId(1), piece(1, "late")).await;
            assert!(matches!(late, Ok(false)));
        };
        match select(pin!(story), pin!(want_all(&registry))).await {
            Either::Left(((), _)) => {}
            Either::Right(_) => panic!("the loop has ended"),
        }
    }
}

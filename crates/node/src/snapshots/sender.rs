//! The leader's end of a copy.

use super::Snapshots;
use super::wire::{Call, Row, decode_answer};
use crate::inbox::Request;
use crate::replica_record::{Presence, ReplicaRecord};
use admission::Chore;
use bytes::Bytes;
use consensus::{GroupId, Message, ReplicaId, Snapshot, wire};
use futures::future::join;
use shard::provisional;
use sharding::ShardId;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::mvcc::replica_ranges;
use storage::{Keyspace, Pairs};
use thiserror::Error;
use types::StoreId;
use types::env::{BoxFuture, CallError, computed};

/// Bytes of rows in one call.
const PIECE_BYTES: usize = 1 << 20;
/// About what a piece costs both ends, compactions included. Under pressure they rest for a multiple of it. Otherwise a copy
/// is as fast as one piece for each round trip, so statements never have more than that before them in the network.
const PIECE_TIME: Duration = Duration::from_millis(8);
/// How often a piece is sent again whose connection broke, and how long the sender waits before it.
const RETRIES: u32 = 10;
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Why a copy ends early. The group asks for another.
#[derive(Debug, Error)]
enum Ends {
    #[error("the receiver does not want it")]
    Unwanted,
    #[error("the receiver was removed from the shard")]
    Removed,
    #[error("the replica is not whole")]
    Unfit,
    #[error("the receiver cannot be reached: {0:?}")]
    Lost(CallError),
    #[error(transparent)]
    Disk(#[from] storage::Error),
}

/// What is left to send of a replica's rows.
struct Unsent {
    copy: u64,
    shard: ShardId,
    /// So many were read.
    pieces: u64,
    scans: VecDeque<(Keyspace, Pairs<'static>)>,
}

impl Unsent {
    /// Encoded. `None`: all rows were read.
    fn next_piece(&mut self) -> storage::Result<Option<Bytes>> {
        let mut rows: Vec<Row> = Vec::new();
        let mut bytes = 0;
        while bytes < PIECE_BYTES
            && let Some((keyspace, pairs)) = self.scans.front_mut()
        {
            let Some((key, value)) = pairs.next().transpose()? else {
                self.scans.pop_front();
                continue;
            };
            bytes += key.len() + value.len();
            rows.push((*keyspace, key, value));
        }
        if rows.is_empty() {
            return Ok(None);
        }
        let piece = Call::Piece {
            copy: self.copy,
            shard: self.shard,
            number: self.pieces,
            rows,
        };
        self.pieces += 1;
        Ok(Some(piece.encode()))
    }
}

impl Snapshots {
    /// Starts to copy a replica to the store `to`, for the Raft message that carries its head. `repairs`: the shard
    /// lacks a voter until it has arrived.
    pub(crate) fn send(
        self: &Arc<Self>,
        shard: ShardId,
        to: StoreId,
        message: Message,
        repairs: bool,
    ) {
        let snapshots = Arc::clone(self);
        let task = async move {
            let repairs = usize::from(repairs);
            snapshots.repairs.fetch_add(repairs, Ordering::Relaxed);
            let Ok(_turn) = snapshots.sending.acquire().await else {
                return;
            };
            let replica = ReplicaId(message.to);
            tracing::debug!(shard = shard.0, to = to.0, "a copy begins");
            let sent = snapshots.copy(shard, to, message).await;
            snapshots.repairs.fetch_sub(repairs, Ordering::Relaxed);
            if let Err(Ends::Disk(storage::Error::Corrupt(what))) = &sent {
                let what = what.clone();
                snapshots.with_inbox(|inbox| inbox.request(Request::Damaged { shard, what }));
            }
            if let Err(why) = &sent {
                tracing::info!(shard = shard.0, to = to.0, %why, "a copy did not arrive");
            }
            tracing::debug!(shard = shard.0, to = to.0, "a copy has ended");
            snapshots.with_inbox(|inbox| {
                inbox.request(Request::SnapshotSent {
                    shard,
                    to: replica,
                    arrived: sent.is_ok(),
                });
            });
        };
        self.env.spawn.spawn("snapshot-sender", Box::pin(task));
    }

    async fn copy(&self, shard: ShardId, to: StoreId, mut message: Message) -> Result<(), Ends> {
        let snapshot = self.engine.snapshot();
        let head = Snapshot::read(GroupId(shard.0), &*snapshot)?;
        let record = ReplicaRecord::load(shard, &*snapshot)?.ok_or(Ends::Unwanted)?;
        if record.presence != Presence::Whole {
            return Err(Ends::Unfit);
        }
        self.check_member(shard, message.to)?;
        head.replace_in(&mut message);
        let descriptor = &record.descriptor;
        let ranges = replica_ranges(&descriptor.start, descriptor.end.as_deref());
        let unfinished = (Keyspace::Raft, provisional::range(shard, None));
        let scan = |(keyspace, range)| (keyspace, snapshot.detached_scan(keyspace, range));
        let scans: VecDeque<_> = ranges.into_iter().chain([unfinished]).map(scan).collect();
        drop(snapshot);
        let copy = self.env.rng.next_u64();
        let offer = Call::Offer {
            copy,
            replica: ReplicaId(message.to),
            descriptor: record.descriptor.clone(),
            index: head.applied.position.index,
        };
        self.call(to, offer.encode()).await?;
        let all = Unsent {
            copy,
            shard,
            pieces: 0,
            scans,
        };
        let (mut unsent, mut next) = self.read(all).await?;
        while let Some(piece) = next {
            let began_nanos = self.env.clock.monotonic_nanos();
            let (sent, read) = join(self.call(to, piece), self.read(unsent)).await;
            (unsent, next) = read?;
            sent?;
            if next.is_some() {
                self.pace(began_nanos).await;
                self.check_member(shard, message.to)?;
            }
        }
        let mut encoded = Vec::new();
        wire::encode(&message, &mut encoded);
        let end = Call::End {
            copy,
            shard,
            pieces: unsent.pieces,
            head: Bytes::from(encoded),
        };
        self.call(to, end.encode()).await
    }

    /// A copy ends with the move that it was for.
    fn check_member(&self, shard: ShardId, replica: u64) -> Result<(), Ends> {
        let own = self
            .registry
            .upgrade()
            .and_then(|it| it.replicas.get(shard));
        let shard = own.ok_or(Ends::Unfit)?.descriptor();
        let is_removed =
            replica < shard.next_replica && shard.replicas.iter().all(|it| it.id != replica);
        match is_removed {
            true => Err(Ends::Removed),
            false => Ok(()),
        }
    }

    /// The next piece. Where long work computes it gives way to statements and to other processes, and none waits for its disk.
    fn read(&self, mut unsent: Unsent) -> BoxFuture<storage::Result<(Unsent, Option<Bytes>)>> {
        computed(&*self.env.spawn, move || {
            let piece = unsent.next_piece();
            piece.map(|piece| (unsent, piece))
        })
    }

    /// Rests after a piece that was begun at `began_nanos`. A copy that a repair waits for goes at the pace of a repair.
    async fn pace(&self, began_nanos: u64) {
        let chore = match self.repairs.load(Ordering::Relaxed) {
            0 => Chore::Balance,
            _ => Chore::Repair,
        };
        let rest = self.rest(chore);
        if !rest.is_zero() {
            self.env.clock.sleep(rest).await;
        }
        if let Some(registry) = self.registry.upgrade() {
            let took = self.env.clock.monotonic_nanos() - began_nanos;
            registry.copying_nanos.fetch_add(took, Ordering::Relaxed);
        }
    }

    /// How much longer a piece is to take because statements need the processor.
    pub(super) fn rest(&self, chore: Chore) -> Duration {
        chore.rest(PIECE_TIME, self.env.spawn.pressure())
    }

    /// Calls until there is an answer. Nothing harms when it is carried out twice.
    async fn call(&self, to: StoreId, frame: Bytes) -> Result<(), Ends> {
        let mut tries = 0;
        loop {
            match self.transport.call(to, frame.clone()).await {
                Ok(answer) if decode_answer(&answer) => return Ok(()),
                Ok(_) => return Err(Ends::Unwanted),
                Err(error) if tries == RETRIES || !self.is_open() => {
                    return Err(Ends::Lost(error));
                }
                Err(_) => {
                    tries += 1;
                    self.env.clock.sleep(RETRY_PAUSE).await;
                }
            }
        }
    }
}

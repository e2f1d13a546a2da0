//! What every node answers about the cluster.

use super::Manager;
use super::merges::Merge;
use super::shards::Split;
use super::system::Addresses;
use super::wire::{Call, Reply, Report};
use crate::inbox::Request;
use crate::report::{ReplicaReport, Survey};
use bytes::Bytes;
use cluster::rebalance::Move;
use consensus::ReplicaId;
use futures::channel::oneshot;
use futures::future::{Either, select};
use futures::stream::{self, StreamExt};
use membership::service::Intent;
use sharding::ShardId;
use std::collections::btree_map::Entry;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use txn::shard_server::Failure;
use types::{Result, StoreId};

/// Leases that are handed over at a time: each waits for a round trip and a sync.
const HANDOVERS: usize = 64;
/// How long a node that is drained or decommissioned keeps a lease for transactions that would fail without it, such as a large COPY.
const DRAIN_PATIENCE_MILLIS: u64 = 300_000;

/// Keeps a move among those that the store carries out, until it ends or is broken off.
struct CarryingOut<'a>(&'a Manager, ShardId);

impl<'a> CarryingOut<'a> {
    /// `None`: another move of the shard came first.
    fn note(manager: &'a Manager, step: &Move) -> Option<Self> {
        let mut moves = manager.carrying_out.lock();
        let Entry::Vacant(entry) = moves.entry(step.shard()) else {
            return None;
        };
        entry.insert(step.clone());
        Some(CarryingOut(manager, step.shard()))
    }
}

impl Drop for CarryingOut<'_> {
    fn drop(&mut self) {
        self.0.carrying_out.lock().remove(&self.1);
    }
}
/// How long a node tries to read who belongs to the cluster before it answers without that.
const ROWS_PATIENCE: Duration = Duration::from_secs(1);

/// A disk is nearly full when what is free is less than such a part of what the store has.
const NEARLY_FULL_PART: u64 = 4;

/// The whole disk, so that the files of other programs do not sway a store's share of the data; until they leave it little.
fn usable_bytes(used: u64, (free, total): (u64, u64)) -> u64 {
    match free < used / NEARLY_FULL_PART {
        true => used + free,
        false => total.max(used.saturating_add(free)),
    }
}

impl Manager {
    pub(crate) async fn call(self: Arc<Self>, from: Option<StoreId>, frame: Bytes) -> Bytes {
        let reply = match Call::decode(frame) {
            Some(call) => self.answer(from, call).await,
            None => Reply::Refused("the nodes' versions do not fit together".to_owned()),
        };
        reply.encode()
    }

    async fn answer(&self, from: Option<StoreId>, call: Call) -> Reply {
        let result = match call {
            Call::Join { cluster, addresses } => match self.refusal(cluster, &addresses) {
                Some(why) => return Reply::Refused(why),
                None => self.admit(&addresses).await,
            },
            Call::Directory => self.directory().await,
            // Only members may ask for more.
            _ if from.is_none() => return Reply::Refused("this node is no member".to_owned()),
            Call::Report { since, intent } => {
                if let Some(intent) = intent {
                    self.note_intent(intent);
                }
                Ok(Reply::Report(self.report(since).await))
            }
            Call::Split { at, why } => {
                return match self.order_split(&at, &why).await {
                    Ok(Split { shard, is_new }) => Reply::Split { shard, is_new },
                    Err(error) => Reply::Failed(Failure::Failed(error)),
                };
            }
            Call::Merge { at, why } => {
                return match self.order_merge(&at, &why).await {
                    Ok(Merge { shard, is_new }) => Reply::Split { shard, is_new },
                    Err(error) => Reply::Failed(Failure::Failed(error)),
                };
            }
            Call::Freeze { .. } | Call::Absorb { .. } | Call::Renounce { .. } | Call::Thaw(_) => {
                return self.take_step(call).await.unwrap_or_else(Reply::Failed);
            }
            Call::SplitShard { shard, at, right } => {
                return match self.split_here(shard, at, right).await {
                    Ok(both) => Reply::Shards(both),
                    Err(failure) => Reply::Failed(failure),
                };
            }
            Call::Measure {
                shard,
                generation,
                start,
                end,
            } => {
                let part = self.measure_part(shard, generation, &start, &end);
                return match part.await {
                    Ok(measured) => Reply::Measured(measured),
                    Err(failure) => Reply::Failed(failure),
                };
            }
            Call::Map => Ok(Reply::Shards(self.known_shards())),
            Call::Move {
                step,
                generation,
                is_optional,
            } => {
                let carried_out = self.carry_out(step, generation, is_optional).await;
                carried_out.map(|()| Reply::Done)
            }
            Call::Sum(sum) => self.sum_up(sum).await.map(Reply::Sum),
            Call::Differs { shard, replica } => {
                self.differs(shard, replica);
                Ok(Reply::Done)
            }
            Call::Removed { shard, replica } => {
                self.leave(shard, replica);
                Ok(Reply::Done)
            }
        };
        result.unwrap_or_else(|error| Reply::Refused(error.to_string()))
    }

    fn refusal(&self, cluster: Option<u128>, addresses: &Addresses) -> Option<String> {
        if cluster.is_some_and(|cluster| cluster != self.identity.cluster) {
            return Some(format!(
                "this node belongs to cluster {:032x}",
                self.identity.cluster
            ));
        }
        let version = *self.version.borrow();
        if !super::upgrade::runs_at_least(&addresses.version, version) {
            return Some(format!(
                "the cluster is of version {version}: start the node with that release"
            ));
        }
        if addresses.rpc.is_empty() {
            return Some("a node must say under which address others reach it".to_owned());
        }
        None
    }

    async fn admit(&self, addresses: &Addresses) -> Result<Reply> {
        let store = self.rows.admit(addresses).await?;
        self.transport.learn(store, &addresses.rpc);
        self.wake.notify_one();
        Ok(Reply::Admitted {
            cluster: self.identity.cluster,
            store,
        })
    }

    async fn directory(&self) -> Result<Reply> {
        // Without a quorum they cannot be read; who asks knows some already then.
        let rows = pin!(self.rows.nodes());
        let nodes = match select(rows, self.env.clock.sleep(ROWS_PATIENCE)).await {
            Either::Left((rows, _)) => rows.unwrap_or_default(),
            Either::Right(_) => Vec::new(),
        };
        Ok(Reply::Directory {
            cluster: self.identity.cluster,
            store: self.identity.store,
            nodes,
            shards: self.known_shards(),
        })
    }

    /// How this store stands, and its replicas as far as they have changed since a revision; 0: all.
    pub(crate) async fn report(&self, since: u64) -> Report {
        let (reply, answer) = oneshot::channel();
        let inbox = &self.registry.inbox;
        inbox.request(Request::Survey { since, reply });
        // Without the loop: nothing new, which is true.
        let survey = answer.await.unwrap_or_else(|_| Survey {
            revision: since,
            ..Survey::default()
        });
        let engine = &self.shards.engine;
        let (used_bytes, space) = (engine.disk_bytes(), engine.disk_space());
        Report {
            store: self.identity.store.0,
            draining: self.is_draining(),
            judged: match self.is_in_charge() {
                true => self.members.lock().states().collect(),
                false => Vec::new(),
            },
            used_bytes,
            disk_bytes: space.map(|space| usable_bytes(used_bytes, space)),
            cores: self.options.cores,
            loads: self.own_loads(),
            health: self.registry.health.report(),
            usage: *self.host.usage.lock(),
            revision: survey.revision,
            complete: survey.complete,
            replicas: survey.replicas,
            gone: survey.gone,
        }
    }

    /// It takes no new sessions.
    pub(crate) fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Relaxed) || *self.intent.borrow() != Intent::Serve
    }

    /// Its leases go at once, whichever transactions that fails.
    fn cannot_wait(&self) -> bool {
        let is_drained = *self.intent.borrow() != Intent::Serve;
        let until_millis = *self.intent_since_millis.lock() + DRAIN_PATIENCE_MILLIS;
        self.draining.load(Ordering::Relaxed) || is_drained && self.now_millis() > until_millis
    }

    pub(super) async fn carry_out(
        &self,
        step: Move,
        generation: u64,
        is_optional: bool,
    ) -> Result<()> {
        let _noted = CarryingOut::note(self, &step);
        let mover = &self.mover;
        match step {
            Move::AddReplica { shard, to } => mover.add(shard, generation, to, None).await,
            Move::RemoveReplica { shard, from } => mover.remove(shard, generation, from).await,
            Move::MoveReplica { shard, from, to } => {
                mover.add(shard, generation, to, Some(from)).await
            }
            Move::AddLearner { shard, to } => mover.add_lasting(shard, generation, to).await,
            Move::SetVoters { shard, voters } => mover.set_voters(shard, generation, &voters).await,
            Move::Replace { shard, from, to } => mover.replace(shard, generation, from, to).await,
            Move::TransferLease { shard, to } => {
                mover.until_able_to_lead(shard, to).await?;
                let _lull = match self.cannot_wait() {
                    true => mover.spare_the_shortest(shard).await,
                    false => mover.spare_transactions(shard, is_optional).await?,
                };
                mover.transfer_lease(shard, to).await
            }
        }
    }

    /// Hands all leases to other stores, where there are any.
    pub(crate) async fn give_up_leases(&self) {
        self.draining.store(true, Ordering::Relaxed);
        self.hand_leases_over().await;
    }

    /// The same of a store that may get them back.
    pub(crate) async fn hand_leases_over(&self) {
        let replicas = self.report(0).await.replicas.into_iter();
        let leading = replicas.filter(|replica| replica.leads);
        let handed = stream::iter(leading).map(|replica| self.hand_over(replica));
        handed
            .buffer_unordered(HANDOVERS)
            .for_each(|()| std::future::ready(()))
            .await;
    }

    /// Hands the lease of one shard to the store whose replica is most up to date: it can lead at once.
    async fn hand_over(&self, replica: ReplicaReport) {
        let shard = replica.descriptor.id;
        let Ok(seen) = self.mover.inspect(shard).await else {
            return;
        };
        let others = seen.descriptor.replicas.iter();
        let others =
            others.filter(|r| r.store != self.identity.store && replica.voters.contains(&r.id));
        let matched = |id| seen.matched.get(&ReplicaId(id)).copied();
        let Some(other) = others.max_by_key(|other| matched(other.id)) else {
            return;
        };
        let _lull = self.mover.spare_the_shortest(shard).await;
        if let Err(error) = self.mover.transfer_lease(shard, other.store).await {
            tracing::warn!(%error, shard = shard.0, "a lease is not handed over");
        }
    }
}

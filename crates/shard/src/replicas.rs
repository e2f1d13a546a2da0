//! The replicas of a store, as its sessions and its loop share them.

use crate::replica::{Closed, Replica, Shared};
use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use sharding::shard_map::FIRST_SHARD;
use sharding::{ShardDescriptor, ShardId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use tokio::sync::Notify;
use txn::shard_server::{Failure, Refusal};
use types::Error;

/// Shards that have become parts of others are remembered up to this many, for gateways that do not know yet.
const ABSORBED_KEPT: usize = 1024;

/// See the module.
pub struct Replicas {
    pub shared: Arc<Shared>,
    /// Somebody has met damaged bytes: where else are some?
    pub damage_seen: Notify,
    replicas: RwLock<BTreeMap<ShardId, Arc<Replica>>>,
    /// Shards by their first keys, which they keep for life; but for the first shard and those that have no keys yet.
    starts: RwLock<BTreeMap<Bytes, ShardId>>,
    /// See [`Replicas::watched`].
    watched: Mutex<BTreeSet<ShardId>>,
    /// Shards that others here have taken in, and which: the last ones.
    absorbed: RwLock<VecDeque<(ShardId, ShardId)>>,
}

impl Replicas {
    pub fn new(shared: Arc<Shared>) -> Self {
        Replicas {
            shared,
            damage_seen: Notify::new(),
            replicas: RwLock::default(),
            starts: RwLock::default(),
            watched: Mutex::default(),
            absorbed: RwLock::default(),
        }
    }

    pub fn get(&self, shard: ShardId) -> Option<Arc<Replica>> {
        self.replicas.read().get(&shard).cloned()
    }

    pub fn all(&self) -> Vec<Arc<Replica>> {
        self.replicas.read().values().cloned().collect()
    }

    pub fn count(&self, counts: impl Fn(&Replica) -> bool) -> usize {
        let replicas = self.replicas.read();
        replicas.values().filter(|replica| counts(replica)).count()
    }

    /// The store's loop has been at work on this replica.
    pub fn stirred(&self, replica: &Replica) {
        if needs_watching(replica) {
            self.watched.lock().insert(replica.shard);
        }
    }

    /// The replicas that are frozen, or know of transactions over several shards: what may be left over, and is looked at several
    /// times a second. Both pass through the loop, so the thousands of idle ones cost nothing.
    pub fn watched(&self) -> Vec<Arc<Replica>> {
        let mut found = Vec::new();
        self.watched.lock().retain(|shard| {
            let replica = self.get(*shard).filter(|replica| needs_watching(replica));
            replica.map(|replica| found.push(replica)).is_some()
        });
        found
    }

    /// The replica that holds all of these keys.
    pub fn holding(&self, first: &[u8], last: &[u8]) -> Option<Arc<Replica>> {
        let replicas = self.replicas.read();
        let holds = |replica: &&Arc<Replica>| replica.holds_key(first) && replica.holds_key(last);
        replicas.values().find(holds).cloned()
    }

    /// The replica that holds this key, without a look at all others.
    pub fn at(&self, key: &Bytes) -> Option<Arc<Replica>> {
        let starts = self.starts.read();
        let shard = starts.range::<Bytes, _>(..=key).next_back();
        let shard = shard.map_or(FIRST_SHARD, |(_, shard)| *shard);
        drop(starts);
        self.get(shard).filter(|replica| replica.holds_key(key))
    }

    /// The shards that follow `shard` without a gap, as far as there are replicas of them here, at most `most`.
    pub fn to_the_right(&self, shard: &ShardDescriptor, most: usize) -> Vec<ShardDescriptor> {
        let next = |shard: &ShardDescriptor| {
            let next = *self.starts.read().get(shard.end.as_ref()?)?;
            Some((*self.get(next)?.descriptor()).clone())
        };
        std::iter::successors(next(shard), next)
            .take(most)
            .collect()
    }

    pub fn add(&self, replica: Arc<Replica>) {
        self.note_start(&replica.descriptor());
        self.replicas.write().insert(replica.shard, replica);
    }

    /// A replica learns from a copy which keys it has.
    pub fn describe(&self, replica: &Replica, descriptor: ShardDescriptor) {
        self.note_start(&descriptor);
        replica.set_descriptor(descriptor);
    }

    fn note_start(&self, shard: &ShardDescriptor) {
        if !shard.start.is_empty() {
            self.starts.write().insert(shard.start.clone(), shard.id);
        }
    }

    pub fn remove(&self, shard: ShardId) {
        let Some(replica) = self.replicas.write().remove(&shard) else {
            return;
        };
        replica.drop_holds();
        let (start, mut starts) = (&replica.descriptor().start, self.starts.write());
        if starts.get(start) == Some(&shard) {
            starts.remove(start);
        }
    }

    /// `shard` is a part of `heir` from now on.
    pub fn absorbed(&self, shard: ShardId, heir: ShardId) {
        self.remove(shard);
        let mut absorbed = self.absorbed.write();
        absorbed.push_back((shard, heir));
        if absorbed.len() > ABSORBED_KEPT {
            absorbed.pop_front();
        }
    }

    /// The shard that has taken in this one, as far as it is known here.
    pub fn heir(&self, shard: ShardId) -> Option<Arc<Replica>> {
        let absorbed = self.absorbed.read();
        let mut heir = shard;
        // In their order, so that one that was taken in later is found.
        for (gone, into) in absorbed.iter() {
            if *gone == heir {
                heir = *into;
            }
        }
        self.get(heir).filter(|_| heir != shard)
    }

    /// The value, or why the replica does not serve it. Damaged bytes are never served: if others have copies of
    /// the shard, one of them is to be asked instead, and this one is given up. The only copy stops the store:
    /// what else is damaged is unknown.
    pub fn checked<T>(&self, replica: &Replica, result: storage::Result<T>) -> Result<T, Failure> {
        match result {
            Ok(value) => Ok(value),
            Err(storage::Error::Corrupt(what)) if replica.has_peers() => {
                self.give_up(replica, what);
                Err(Failure::Refused(Refusal::NotLeaseHolder { hint: None }))
            }
            Err(error) => {
                let corrupt = matches!(error, storage::Error::Corrupt(_));
                let error = Error::from(error);
                if corrupt {
                    self.fail(&error);
                }
                Err(error.into())
            }
        }
    }

    fn give_up(&self, replica: &Replica, what: String) {
        if replica.is_given_up() {
            return;
        }
        let shard = replica.shard;
        self.shared.store_loop.report_damage(shard, what);
        self.damage_seen.notify_one();
    }

    /// Damage or a broken disk: no write will ever succeed again, and what is open is unknown.
    pub fn fail(&self, error: &Error) {
        if self.shared.store_loop.fail(error) {
            for replica in self.all() {
                replica.close(Closed::Failed(error.clone()));
            }
        }
    }

    /// No new commits; those in hand are finished.
    pub fn close(&self) {
        for replica in self.all() {
            replica.close(Closed::Closing);
        }
    }

    /// Nothing that waits for the store's loop will be answered.
    pub fn loop_ended(&self) {
        for replica in self.all() {
            replica.loop_ended();
        }
    }
}

fn needs_watching(replica: &Replica) -> bool {
    replica.is_frozen() || replica.has_memories()
}

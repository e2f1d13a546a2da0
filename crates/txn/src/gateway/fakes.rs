//! A cluster in memory: stores whose leases move, whose shards split, and which fall silent on command; and a
//! world in which a pause takes no time.

#![allow(
    clippy::disallowed_methods,
    reason = "a test's thread is its own, and may wait"
)]

mod state;
mod store;
mod world;

use super::search::PATIENCE;
use crate::LockTable;
use crate::gateway::Gateway;
use crate::kv::{Key, TxnId, Value};
use crate::node_clock::NodeClock;
use crate::rpc::{RemoteShards, Service};
use crate::shard_server::{LeaseId, ShardServer};
use bytes::Bytes;
use parking_lot::Mutex;
use sharding::{Replica, ShardDescriptor, ShardId, ShardMap};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::Waker;
use store::FakeStore;
use types::env::{BoxFuture, CallError, Transport};
use types::{Error, StoreId, Timestamp};
use world::World;

type Versions = BTreeMap<Key, Vec<(Timestamp, Option<Value>)>>;

pub(crate) struct State {
    pub(crate) shards: Vec<ShardDescriptor>,
    pub(crate) leases: BTreeMap<ShardId, (Option<StoreId>, LeaseId)>,
    /// Replicated to all stores, always.
    data: Versions,
    clocks: BTreeMap<StoreId, u64>,
    catalog_changed: Timestamp,
    locks: BTreeMap<(StoreId, ShardId, LeaseId), LockTable>,
    pub(crate) waiting: usize,
    /// What the last commit has said.
    pub(crate) isolation: Option<crate::Isolation>,
    /// Waits that their store has ended, by whose they were.
    ended_waits: BTreeMap<(StoreId, TxnId), Error>,
    /// How many more questions for waits are answered with some; `None`: all.
    pub(crate) waits_told: Option<usize>,
    wakers: Vec<Waker>,
    pub(crate) down: BTreeSet<StoreId>,
    /// Stores that do what they are asked, but whose answers get lost.
    pub(crate) mute: BTreeSet<StoreId>,
    /// How many of a store's next answers get lost.
    pub(crate) losing: BTreeMap<StoreId, usize>,
    /// Stores that don't hear notices.
    pub(crate) deaf: BTreeSet<StoreId>,
    /// Whether refusals name the lease holder.
    pub(crate) hints: bool,
    /// Calls that travelled as bytes.
    pub(crate) exchanges: usize,
    /// Shares of transactions over several shards, by the first key of each.
    prepared: BTreeMap<TxnId, Prepared>,
    /// What became of them; `None`: aborted.
    ended: BTreeMap<TxnId, Option<Timestamp>>,
    /// Who was asked what.
    pub(crate) log: Vec<(StoreId, &'static str)>,
}

/// What shards have of a transaction.
#[derive(Default)]
struct Prepared {
    at: Timestamp,
    shares: BTreeMap<Key, Vec<(Key, Option<Value>)>>,
}

/// Stores 1 to n, each with a replica of every shard; at first one shard, whose lease store 1 holds.
pub(crate) struct Cluster {
    pub(crate) state: Mutex<State>,
    pub(crate) world: Arc<World>,
    pub(crate) services: Mutex<BTreeMap<StoreId, Arc<Service>>>,
}

impl Cluster {
    pub(crate) fn new(stores: u64) -> Arc<Self> {
        let replica = |store| Replica::voter(StoreId(store), store);
        let one = ShardMap::single(replica(1)).shards()[0].clone();
        let shard = ShardDescriptor {
            replicas: (1..=stores).map(replica).collect(),
            ..one
        };
        let lease = LeaseId {
            term: 1,
            ..LeaseId::default()
        };
        let cluster = Arc::new(Cluster {
            state: Mutex::new(State {
                leases: BTreeMap::from([(shard.id, (Some(StoreId(1)), lease))]),
                shards: vec![shard],
                data: Versions::new(),
                // Their wall clocks have nothing to do with each other.
                clocks: (1..=stores)
                    .map(|store| (StoreId(store), store * 7919 % 5 * 1000))
                    .collect(),
                catalog_changed: Timestamp::ZERO,
                locks: BTreeMap::new(),
                waiting: 0,
                isolation: None,
                ended_waits: BTreeMap::new(),
                waits_told: None,
                wakers: Vec::new(),
                down: BTreeSet::new(),
                mute: BTreeSet::new(),
                losing: BTreeMap::new(),
                deaf: BTreeSet::new(),
                hints: true,
                exchanges: 0,
                log: Vec::new(),
                prepared: BTreeMap::new(),
                ended: BTreeMap::new(),
            }),
            world: Arc::default(),
            services: Mutex::default(),
        });
        for store in (1..=stores).map(StoreId) {
            let server = Arc::new(FakeStore {
                me: store,
                far: false,
                cluster: Arc::clone(&cluster),
            });
            let node = cluster.node_clock();
            let env = cluster.world.env();
            let service = Service::new(server, node, env.clock, env.spawn);
            cluster.services.lock().insert(store, service);
        }
        cluster
    }

    pub(crate) fn node_clock(&self) -> Arc<NodeClock> {
        Arc::new(NodeClock::new(self.world.env().clock, Timestamp::ZERO))
    }

    /// The gateway of a node that knows the map as it is now.
    pub(crate) fn gateway(self: &Arc<Self>, store: u64) -> Gateway {
        let cluster = Arc::clone(self);
        let connect = move |peer| cluster.server(peer, true);
        self.gateway_with(store, Box::new(connect), self.node_clock())
    }

    /// The same, whose calls to other stores travel as bytes.
    pub(crate) fn gateway_over_wire(self: &Arc<Self>, store: u64) -> Gateway {
        let cluster = Arc::clone(self);
        let node = self.node_clock();
        let connect = {
            let node = Arc::clone(&node);
            move |peer| -> Arc<dyn ShardServer> {
                Arc::new(cluster.remote(StoreId(store), peer, Arc::clone(&node)))
            }
        };
        self.gateway_with(store, Box::new(connect), node)
    }

    pub(crate) fn gateway_with(
        self: &Arc<Self>,
        store: u64,
        connect: super::Connect,
        node: Arc<NodeClock>,
    ) -> Gateway {
        let map = ShardMap::new(self.state.lock().shards.clone()).expect("all keys are covered");
        let local = self.server(StoreId(store), false);
        Gateway::new(
            StoreId(store),
            local,
            map,
            connect,
            node,
            self.world.env(),
            PATIENCE,
        )
    }

    pub(crate) fn remote(
        self: &Arc<Self>,
        from: StoreId,
        to: StoreId,
        node: Arc<NodeClock>,
    ) -> RemoteShards {
        let transport = Arc::new(Wire {
            from,
            cluster: Arc::clone(self),
        });
        RemoteShards::new(transport, to, node, self.world.env().clock)
    }

    pub(crate) fn server(self: &Arc<Self>, store: StoreId, far: bool) -> Arc<dyn ShardServer> {
        Arc::new(FakeStore {
            me: store,
            far,
            cluster: Arc::clone(self),
        })
    }

    /// The lease goes to `store`, or to nobody. Its locks are gone.
    pub(crate) fn move_lease(&self, shard: u64, store: Option<u64>) {
        let mut state = self.state.lock();
        let (old, lease) = state.leases[&ShardId(shard)];
        let lease = LeaseId {
            term: lease.term + 1,
            ..LeaseId::default()
        };
        let store = store.map(StoreId);
        state.leases.insert(ShardId(shard), (store, lease));
        // A new holder begins above all that the old one gave.
        let newest = state.clocks.values().copied().max().unwrap_or(0);
        if let Some(store) = store.filter(|store| old != Some(*store)) {
            state.clocks.insert(store, newest);
        }
    }

    pub(crate) fn split(&self, at: &str, right: u64) {
        let mut state = self.state.lock();
        let place = state
            .shards
            .partition_point(|s| s.start[..] <= *at.as_bytes())
            - 1;
        let right = ShardId(right);
        let at = Bytes::copy_from_slice(at.as_bytes());
        let Some((left, new)) = state.shards[place].split(at, right) else {
            return;
        };
        let lease = state.leases[&left.id];
        state.leases.insert(right, lease);
        state.shards[place] = left;
        state.shards.insert(place + 1, new);
    }

    /// Who was asked what since the last time.
    pub(crate) fn asked(&self) -> Vec<(u64, &'static str)> {
        let log = std::mem::take(&mut self.state.lock().log);
        log.into_iter()
            .map(|(store, what)| (store.0, what))
            .collect()
    }

    /// How many keys are locked under the present leases.
    pub(crate) fn locked(&self) -> usize {
        let state = self.state.lock();
        let tables = state.locks.iter();
        let present = tables.filter(|((store, shard, lease), _)| {
            state.leases.get(shard) == Some(&(Some(*store), *lease))
        });
        present.map(|(_, table)| table.len()).sum()
    }
}

/// A network on which stores that are down are cut off.
pub(crate) struct Wire {
    from: StoreId,
    cluster: Arc<Cluster>,
}

impl Transport for Wire {
    fn send(&self, to: StoreId, message: Bytes) {
        let lost = {
            let state = self.cluster.state.lock();
            state.down.contains(&to) || state.deaf.contains(&to)
        };
        let service = self.cluster.services.lock().get(&to).cloned();
        if let Some(service) = service.filter(|_| !lost) {
            service.message(self.from, message);
        }
    }

    fn call(&self, to: StoreId, request: Bytes) -> BoxFuture<Result<Bytes, CallError>> {
        {
            let mut state = self.cluster.state.lock();
            state.exchanges += 1;
            if state.down.contains(&to) {
                return Box::pin(async { Err(CallError::Unsent("down".to_owned())) });
            }
        }
        let service = self.cluster.services.lock()[&to].clone();
        let answer = service.call(Some(self.from), request);
        let cluster = Arc::clone(&self.cluster);
        Box::pin(async move {
            let answer = answer.await;
            match cluster.state.lock().mute.contains(&to) {
                true => Err(CallError::Broken("mute".to_owned())),
                false => Ok(answer),
            }
        })
    }

    fn call_address(&self, _: &str, _: Bytes) -> BoxFuture<Result<Bytes, CallError>> {
        Box::pin(async { Err(CallError::Unsent("stores are called by name".to_owned())) })
    }

    fn learn(&self, _: StoreId, _: &str) {}
}

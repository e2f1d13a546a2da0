//! What the loops and services of a store share.

use crate::deposed::Deposed;
use crate::health::Health;
use crate::inbox::{Ended, Inbox, Request};
use crate::lives::Lives;
use crate::observe::Observer;
use crate::recovery::RecoveryPoint;
use crate::salvage::Fence;
use shard::{LockManager, Metrics, Proposal, Replicas, Shared, StoreLoop};
use sharding::ShardId;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use txn::TxnId;
use txn::gateway::Gateway;
use txn::node_clock::NodeClock;
use txn::rpc::Service;
use types::{Error, StoreId};

/// See the module.
pub(crate) struct Registry {
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) health: Health,
    pub(crate) lives: Lives,
    pub(crate) recovery_point: RecoveryPoint,
    pub(crate) deposed: Arc<Deposed>,
    pub(crate) fence: Arc<Fence>,
    /// The time of all pieces of copies that have left this store and were taken, with their rests.
    pub(crate) copying_nanos: AtomicU64,
    /// The node is being decommissioned.
    pub(crate) is_leaving: AtomicBool,
    pub(crate) observer: OnceLock<Arc<dyn Observer>>,
    /// This node's gateway, and what answers those of other nodes. Set before the loop begins.
    pub(crate) gateway: OnceLock<Weak<Gateway>>,
    pub(crate) kv: OnceLock<Weak<Service>>,
}

impl Registry {
    /// Of a store that has just been opened. `offset_millis`: by how much clocks may differ.
    pub(crate) fn new(
        store: StoreId,
        locks: Arc<LockManager>,
        metrics: Arc<Metrics>,
        time: Arc<NodeClock>,
        offset_millis: u64,
        env: types::env::Env,
    ) -> Self {
        let inbox = Arc::new(Inbox::new(env));
        let store_loop = Arc::clone(&inbox) as Arc<dyn StoreLoop>;
        let shared = Shared::new(store, store_loop, locks, metrics, time, offset_millis);
        Registry {
            replicas: Arc::new(Replicas::new(Arc::new(shared))),
            inbox,
            health: Health::new(offset_millis),
            lives: Lives::default(),
            recovery_point: RecoveryPoint::default(),
            deposed: Arc::default(),
            fence: Arc::default(),
            copying_nanos: AtomicU64::new(0),
            is_leaving: AtomicBool::new(false),
            observer: OnceLock::new(),
            gateway: OnceLock::new(),
            kv: OnceLock::new(),
        }
    }

    /// Of a transaction that has locks at this store.
    pub(crate) fn gateway_of(&self, txn: TxnId) -> StoreId {
        let kv = self.kv.get().and_then(Weak::upgrade);
        let other = kv.and_then(|kv| kv.gateway_of(txn));
        other.unwrap_or(self.replicas.shared.store)
    }

    /// Whether there are nodes in other regions.
    pub(crate) fn is_spread(&self) -> bool {
        self.replicas.shared.is_spread.load(Ordering::Relaxed)
    }

    /// No new commits; those in hand are finished.
    pub(crate) fn close(&self) {
        self.replicas.close();
        self.inbox.close();
    }

    pub(crate) fn loop_ended(&self) {
        if !self.inbox.is_closing() {
            self.replicas
                .fail(&Error::internal("the store's loop has ended"));
        }
        self.replicas.loop_ended();
        self.inbox.set_ended(Ended::Writer);
    }
}

impl StoreLoop for Inbox {
    fn propose(&self, proposal: Proposal) {
        Inbox::propose(self, proposal);
    }

    fn propose_deferred(&self, proposal: Proposal) {
        Inbox::propose_deferred(self, proposal);
    }

    fn hurry(&self) {
        Inbox::hurry(self);
    }

    fn hurry_follower(&self, shard: ShardId, follower: StoreId) {
        self.request(Request::HurryFollower { shard, follower });
    }

    fn report_damage(&self, shard: ShardId, what: String) {
        self.request(Request::Damaged { shard, what });
    }

    fn fail(&self, error: &Error) -> bool {
        Inbox::fail(self, error)
    }
}

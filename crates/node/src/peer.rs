//! What peers send, sorted: the host hands everything in here.

use crate::identity::Identity;
use crate::inbox::Request;
use crate::lives;
use crate::log_writer::drafting;
use crate::manager::Manager;
use crate::outbox;
use crate::registry::Registry;
use crate::salvage::{self, Fence};
use crate::snapshots::{Receiver, Snapshots};
use bytes::{Buf, Bytes};
use membership::liveness::Kind;
use shard::LocalShards;
use std::sync::Arc;
use storage::Engine;
use txn::rpc::{EXPEL_AFTER, Service};
use types::StoreId;
use types::env::{BoxFuture, Doubt, Env, Peer};
use types::service::Part;

/// See the module.
pub(crate) struct StorePeer {
    identity: Identity,
    engine: Arc<dyn Engine>,
    registry: Arc<Registry>,
    kv: Arc<Service>,
    snapshots: Arc<Receiver>,
    manager: Arc<Manager>,
    env: Env,
}

impl StorePeer {
    pub(crate) fn new(
        identity: Identity,
        shards: Arc<LocalShards>,
        registry: Arc<Registry>,
        snapshots: Arc<Snapshots>,
        manager: Arc<Manager>,
        env: Env,
    ) -> Self {
        let time = Arc::clone(&shards.time);
        let clock = Arc::clone(&shards.clock);
        let engine = Arc::clone(&shards.engine);
        let kv = Service::new(shards, time, clock, Arc::clone(&env.spawn));
        kv.pass_reminders_to(&manager.gateway);
        registry.kv.get_or_init(|| Arc::downgrade(&kv));
        (registry.gateway).get_or_init(|| Arc::downgrade(&manager.gateway));
        StorePeer {
            identity,
            engine,
            registry,
            kv,
            snapshots: Arc::new(Receiver::new(snapshots)),
            manager,
            env,
        }
    }

    fn raft(&self, from: StoreId, body: Bytes) {
        let Some(received) = outbox::read(from, self.identity.store, body) else {
            tracing::warn!(store = %from, "a store sent messages that are none");
            return;
        };
        let registry = &self.registry;
        let time = &registry.replicas.shared.time;
        let sender = received.sender;
        let own = time.wall_millis();
        registry
            .health
            .heard(from, sender.sync_millis, sender.wall_millis, own);
        time.heard(from, sender.wall_millis);
        if !time.is_credible(sender.time) {
            if time.is_warning_due() {
                tracing::warn!(store = %from, "the clock of a store is too far ahead; its messages are dropped");
            }
            return;
        }
        time.observe(sender.time);
        for message in &received.liveness {
            if message.kind == Kind::Heartbeat {
                registry.lives.asked_by(from, message.support.expiry);
            }
        }
        if !received.liveness.is_empty() {
            registry.deposed.heard(from);
            registry.inbox.deliver_liveness(received.liveness);
        }
        if !received.messages.is_empty() {
            registry.inbox.deliver(from, received.messages);
        }
    }

    fn check_fence(&self, peer: StoreId) -> Result<(), Doubt> {
        match self.registry.fence.has(peer) {
            true => Err(Doubt::Stranger(Fence::error(peer).message.clone())),
            false => Ok(()),
        }
    }

    /// Unless the peer comes back soon, nobody waits any longer for what its sessions have locked here.
    fn expel_later(&self, peer: StoreId, breaks: u64) {
        let kv = Arc::downgrade(&self.kv);
        let wait = self.env.clock.sleep(EXPEL_AFTER);
        let expel = async move {
            wait.await;
            if let Some(kv) = kv.upgrade() {
                kv.expel(peer, breaks);
            }
        };
        self.env.spawn.spawn("expel", Box::pin(expel));
    }
}

impl Peer for StorePeer {
    fn message(&self, from: StoreId, message: Bytes) {
        match Part::of(&message) {
            _ if self.registry.fence.has(from) => {}
            Some(Part::Raft) => {
                let mut body = message;
                body.advance(1);
                self.raft(from, body);
            }
            Some(Part::Kv | Part::Outcomes) => self.kv.message(from, message),
            _ => {}
        }
    }

    fn call(&self, from: Option<StoreId>, request: Bytes) -> BoxFuture<Bytes> {
        match (Part::of(&request), from) {
            (_, Some(from)) if self.registry.fence.has(from) => {
                Box::pin(std::future::ready(Bytes::new()))
            }
            (Some(Part::Kv | Part::Outcomes), _) => self.kv.call(from, request),
            (Some(Part::Raft), Some(_)) => {
                Box::pin(drafting::answer(&self.registry.inbox, request))
            }
            (Some(Part::Snapshot), Some(from)) => {
                let snapshots = Arc::clone(&self.snapshots);
                Box::pin(async move { snapshots.call(from, request).await })
            }
            (_, Some(_)) if request.first() == Some(&salvage::CALL) => {
                let manager = Arc::clone(&self.manager);
                Box::pin(async move { manager.answer_salvage(request).await })
            }
            (Some(Part::Balance), Some(_)) => {
                let manager = Arc::clone(&self.manager);
                Box::pin(async move { manager.answer_question(request) })
            }
            (Some(Part::Manager), _) => {
                let manager = Arc::clone(&self.manager);
                Box::pin(manager.call(from, request))
            }
            _ => Box::pin(std::future::ready(Bytes::new())),
        }
    }

    fn connected(&self, peer: StoreId, connected: bool) {
        let breaks = self.kv.connected(peer, connected);
        if connected {
            self.registry.deposed.heard(peer);
            self.manager.gateway.connected(peer);
        } else {
            self.registry.health.lost(peer);
            self.registry.replicas.shared.time.lost(peer);
            self.expel_later(peer, breaks);
        }
        let inbox = &self.registry.inbox;
        inbox.request(Request::Connected { peer, connected });
    }

    fn challenge(&self, from: StoreId) -> Bytes {
        match self.registry.fence.has(from) {
            true => Bytes::from_static(Fence::NOTICE),
            false => self.registry.lives.challenge(from),
        }
    }

    fn prove(&self, peer: StoreId, challenge: Bytes) -> Result<Bytes, Doubt> {
        self.check_fence(peer)?;
        if challenge == Fence::NOTICE {
            let error = Fence::error(self.identity.store);
            self.registry.replicas.fail(&error);
            return Err(Doubt::Stranger(error.message.clone()));
        }
        let proof = self.registry.lives.prove(peer, challenge);
        if let Err(Doubt::Stranger(why)) = &proof {
            // First, since the process may end as soon as the store has failed.
            if let Err(error) = lives::note_copy(&*self.engine) {
                tracing::warn!(%error, "it is not noted that this store is a copy");
            }
            self.registry.replicas.fail(&lives::copied(why));
        }
        proof
    }

    fn admit(&self, from: StoreId, proof: Option<Bytes>) -> Result<(), Doubt> {
        self.check_fence(from)?;
        if self.registry.lives.admit(from, proof)? {
            // Before its first message.
            self.registry.inbox.request(Request::Admitted);
        }
        Ok(())
    }
}

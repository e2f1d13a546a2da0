//! Stores that have lost a shard by an election and have not been heard since: the gateway does not wait for their answers.
//!
//! A machine that loses its power or its network, or a process that hangs, closes no connection. Its leases are taken over after
//! a second, but a question to it would wait until the connection has been silent for five. So once a replica here has a new
//! leader in place of one whose support this store has withdrawn, the gateway's calls to that store fail as if the connection had
//! broken, and the gateway goes on to the other replicas. The store's next heartbeat, or a new connection, ends that.
//!
//! Silence alone is not enough: a store that is only busy, and that cannot be replaced, would fail calls that it is about to answer.
//! A node that shares no shard with the lost one sees no election, and waits for the connection's end, which comes sooner
//! between regions.

use crate::salvage::Fence;
use bytes::Bytes;
use futures::future::{Either, select};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use tokio::sync::Notify;
use types::StoreId;
use types::env::{BoxFuture, CallError, Transport};

/// See the module.
#[derive(Default)]
pub(crate) struct Deposed {
    stores: Mutex<BTreeSet<StoreId>>,
    added: Notify,
}

/// A transport whose calls to deposed and fenced stores fail.
pub(crate) struct Impatient {
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) deposed: Arc<Deposed>,
    pub(crate) fence: Arc<Fence>,
}

impl Deposed {
    pub(crate) fn add(&self, store: StoreId) {
        if self.stores.lock().insert(store) {
            self.added.notify_waiters();
        }
    }

    pub(crate) fn heard(&self, store: StoreId) {
        self.stores.lock().remove(&store);
    }

    fn has(&self, store: StoreId) -> bool {
        self.stores.lock().contains(&store)
    }

    async fn until(&self, store: StoreId) {
        loop {
            let added = self.added.notified();
            if self.has(store) {
                return;
            }
            added.await;
        }
    }
}

impl Transport for Impatient {
    fn send(&self, to: StoreId, message: Bytes) {
        self.transport.send(to, message);
    }

    fn send_ahead(&self, to: StoreId, message: Bytes) {
        self.transport.send_ahead(to, message);
    }

    fn call(&self, to: StoreId, request: Bytes) -> BoxFuture<Result<Bytes, CallError>> {
        let why = move || format!("node {to} is silent, and others have taken its leases over");
        if self.deposed.has(to) || self.fence.has(to) {
            return Box::pin(std::future::ready(Err(CallError::Unsent(why()))));
        }
        let (call, deposed) = (self.transport.call(to, request), Arc::clone(&self.deposed));
        Box::pin(async move {
            match select(call, pin!(deposed.until(to))).await {
                Either::Left((answer, _)) => answer,
                Either::Right(_) => Err(CallError::Broken(why())),
            }
        })
    }

    fn call_address(&self, address: &str, request: Bytes) -> BoxFuture<Result<Bytes, CallError>> {
        self.transport.call_address(address, request)
    }

    fn learn(&self, peer: StoreId, address: &str) {
        self.transport.learn(peer, address);
    }
}

//! What transactions over several shards have read, and nobody may write until they have ended.
//!
//! A SERIALIZABLE transaction must find at its commit timestamp what it has read. Where it writes one shard only, that
//! shard looks when it gives the timestamp. Else the timestamp is not known yet when a shard is asked, so the shard promises: up
//! to a moment that is to come nobody commits into the spans. The promise ends with the transaction, or at that moment.

use crate::replica::{Body, Request};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use txn::TxnId;
use txn::kv::{Key, Span};
use txn::sequencer::{meeting, meets};
use types::Timestamp;

struct Promise {
    txn: TxnId,
    until: Timestamp,
    /// Sorted by start, disjoint.
    spans: Vec<Span>,
}

/// See the module. Those of all shards of a store.
#[derive(Default)]
pub struct Promises {
    any: AtomicBool,
    promises: Mutex<Vec<Promise>>,
}

impl Promises {
    pub fn add(&self, txn: TxnId, until: Timestamp, spans: Vec<Span>, now: Timestamp) {
        let mut promises = self.promises.lock();
        promises.retain(|promise| promise.until >= now);
        promises.push(Promise { txn, until, spans });
        self.any.store(true, Ordering::SeqCst);
    }

    /// The transaction has ended.
    pub fn end(&self, txn: TxnId) {
        if !self.any.load(Ordering::SeqCst) {
            return;
        }
        let mut promises = self.promises.lock();
        promises.retain(|promise| promise.txn != txn);
        self.any.store(!promises.is_empty(), Ordering::SeqCst);
    }

    /// Where a commit at `at` would break one.
    pub fn forbid(&self, request: &Request, at: Timestamp) -> Option<Key> {
        if !self.any.load(Ordering::SeqCst) {
            return None;
        }
        let promises = self.promises.lock();
        let mut others = promises
            .iter()
            .filter(|promise| promise.txn != request.txn && promise.until >= at);
        others.find_map(|promise| match &request.body {
            Body::Whole(writes) => writes
                .iter()
                .find(|(key, _)| meets(&promise.spans, key, key))
                .map(|(key, _)| key.clone()),
            Body::Staged(staged) => meeting(&promise.spans, &staged.first, &staged.last),
        })
    }
}

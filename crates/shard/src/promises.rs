//! What transactions over several shards have read, and nobody may write until they have ended.
//!
//! A SERIALIZABLE transaction must find at its commit timestamp what it has read. Where it writes one shard only, that
//! shard looks when it gives the timestamp. Else the timestamp is not known yet when a shard is asked, so the shard promises: up
//! to a moment that is to come nobody commits into the spans. The promise ends with the transaction, or at that moment.

use crate::replica::{Body, Request};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use txn::TxnId;
use txn::kv::{Key, Span};
use txn::node_clock::NodeClock;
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
    ended_at: AtomicU64,
    promises: Mutex<Vec<Promise>>,
}

impl Promises {
    pub fn add(&self, txn: TxnId, until: Timestamp, spans: Vec<Span>, now: Timestamp) {
        let mut promises = self.promises.lock();
        self.remove(&mut promises, now, |promise| promise.until < now);
        promises.push(Promise { txn, until, spans });
        self.any.store(true, Ordering::SeqCst);
    }

    /// The transaction has ended. The clock has seen its commit timestamp, if it has one.
    pub fn end(&self, txn: TxnId, time: &NodeClock) {
        if self.any.load(Ordering::SeqCst) {
            self.remove(&mut self.promises.lock(), time.peek(), |promise| {
                promise.txn == txn
            });
        }
    }

    /// A commit at or below this could break a promise that is no longer listed. To be asked after [`Promises::forbid`].
    pub fn ended_at(&self) -> Timestamp {
        Timestamp(self.ended_at.load(Ordering::SeqCst))
    }

    fn remove(
        &self,
        promises: &mut Vec<Promise>,
        now: Timestamp,
        is_over: impl Fn(&Promise) -> bool,
    ) {
        for ended in promises.extract_if(.., |promise| is_over(promise)) {
            self.ended_at
                .fetch_max(ended.until.min(now).0, Ordering::SeqCst);
        }
        self.any.store(!promises.is_empty(), Ordering::SeqCst);
    }

    /// Where a commit would break one now.
    pub fn forbid(&self, request: &Request, time: &NodeClock) -> Option<Key> {
        if !self.any.load(Ordering::SeqCst) {
            return None;
        }
        let (mut promises, now) = (self.promises.lock(), time.peek());
        self.remove(&mut promises, now, |promise| promise.until < now);
        let mut others = promises.iter().filter(|promise| promise.txn != request.txn);
        others.find_map(|promise| match &request.body {
            Body::Whole(writes) => writes
                .iter()
                .find(|(key, _)| meets(&promise.spans, key, key))
                .map(|(key, _)| key.clone()),
            Body::Staged(staged) => meeting(&promise.spans, &staged.first, &staged.last),
        })
    }
}

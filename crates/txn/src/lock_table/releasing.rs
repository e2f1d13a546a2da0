//! How locks are given back.

use super::{
    BATCHED_LOCK_BYTES, FEW_LOCKS, Key, LOCK_OVERHEAD_BYTES, LockTable, RELEASED_AT_ONCE, Ticket,
};
use crate::kv::{LockMode, TxnId};
use rustc_hash::FxHashSet;
use std::sync::Arc;

impl LockTable {
    /// Releases these locks of `txn`, but for those it holds in a batch. Returns who is granted because of it.
    /// Costs little for those that were taken last, however many there are.
    pub fn release(&mut self, txn: TxnId, keys: &[impl AsRef<[u8]>]) -> Vec<Ticket> {
        let mut granted = Vec::new();
        let batched = self.batched.iter().find(|batched| batched.txn == txn);
        let stays = |key: &[u8]| batched.is_some_and(|batched| batched.keys.find(key).is_some());
        let is_held = |key: &[u8]| {
            let entry = self.keys.get(key);
            entry.is_some_and(|entry| entry.held_by(txn).is_some())
        };
        let keys = keys.iter().map(AsRef::as_ref);
        let gone: FxHashSet<&[u8]> = keys.filter(|key| is_held(key) && !stays(key)).collect();
        let Some(held) = self.transactions.get_mut(&txn) else {
            return granted;
        };
        let mut released = Vec::with_capacity(gone.len());
        for place in (0..held.keys.len()).rev() {
            if released.len() == gone.len() {
                break;
            }
            if gone.contains(&held.keys[place][..]) {
                released.push(held.keys.swap_remove(place));
            }
        }
        if held.keys.is_empty() && !released.is_empty() {
            self.emptied.insert(txn);
        }
        if held.keys.is_empty() && held.waiting.is_empty() {
            self.transactions.remove(&txn);
        }
        for key in released {
            self.drop_holder(txn, &key, &mut granted);
        }
        granted
    }

    /// Makes these locks of `txn` no stronger than `mode`, but for those it holds in a batch. Returns who is granted because of it.
    pub fn weaken(&mut self, txn: TxnId, keys: &[impl AsRef<[u8]>], mode: LockMode) -> Vec<Ticket> {
        let mut granted = Vec::new();
        for key in keys.iter().map(AsRef::as_ref) {
            if self.held(txn, key) <= Some(mode) || self.batch_holder(key) == Some(txn) {
                continue;
            }
            let (key, entry) = self.entry(key);
            if let Some(at) = entry.held_by(txn) {
                entry.holders[at].1 = mode;
            }
            self.advance(&key, &mut granted);
        }
        granted
    }

    /// Releases some of very many locks, so that others get at the table in between, and returns who is granted because of
    /// it. `None`: those that are left are few enough for [`LockTable::release_all`].
    pub fn release_some(&mut self, txn: TxnId) -> Option<Vec<Ticket>> {
        let held = self.transactions.get_mut(&txn)?;
        if held.keys.len() <= RELEASED_AT_ONCE {
            return None;
        }
        let rest = held.keys.len() - RELEASED_AT_ONCE;
        let keys: Vec<Key> = held.keys.drain(rest..).collect();
        let mut granted = Vec::new();
        for key in keys {
            self.drop_holder(txn, &key, &mut granted);
        }
        Some(granted)
    }

    /// Releases all locks of `txn` and leaves all its queues. Returns who is granted because of it.
    pub fn release_all(&mut self, txn: TxnId) -> Vec<Ticket> {
        self.emptied.remove(&txn);
        let mut granted = self.release_keys(txn);
        if self.escalated.remove(&txn).is_some() {
            let mut wanted: Vec<Key> = self
                .waits
                .values()
                .map(|(_, key)| Arc::clone(key))
                .collect();
            wanted.sort_unstable();
            wanted.dedup();
            for key in wanted {
                self.advance(&key, &mut granted);
            }
        }
        granted
    }

    pub(super) fn release_keys(&mut self, txn: TxnId) -> Vec<Ticket> {
        let mut granted = Vec::new();
        if let Some(place) = self.batched.iter().position(|batched| batched.txn == txn) {
            let batched = self.batched.swap_remove(place);
            self.bytes -= batched.keys.len() * BATCHED_LOCK_BYTES;
        }
        let Some(held) = self.transactions.remove(&txn) else {
            return granted;
        };
        for ticket in held.waiting {
            if let Some((_, key)) = self.waits.remove(&ticket) {
                if let Some(entry) = self.keys.get_mut(&key) {
                    entry.queue.retain(|waiter| waiter.ticket != ticket);
                }
                self.advance(&key, &mut granted);
            }
        }
        for key in held.keys {
            self.drop_holder(txn, &key, &mut granted);
        }
        // Mostly empty.
        if self.keys.capacity() > 4 * FEW_LOCKS.max(self.keys.len()) {
            self.keys.shrink_to(FEW_LOCKS);
        }
        granted
    }

    pub(super) fn drop_holder(&mut self, txn: TxnId, key: &Key, granted: &mut Vec<Ticket>) {
        let Some(entry) = self.keys.get_mut(key) else {
            return;
        };
        if let Some(at) = entry.held_by(txn) {
            entry.holders.swap_remove(at);
            self.bytes -= key.len() + LOCK_OVERHEAD_BYTES;
        }
        // A strengthening that still waits holds nothing now; its place in the queue is kept.
        for waiter in entry.queue.iter_mut().filter(|waiter| waiter.txn == txn) {
            waiter.upgrade = false;
        }
        self.advance(key, granted);
    }
}

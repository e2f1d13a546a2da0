//! Locks that are handed from a transaction to its hold: see [`crate::two_phase`].

use super::{LOCK_OVERHEAD_BYTES, LockTable};
use crate::kv::{Key, LockMode, TxnId};

impl LockTable {
    /// The locks of a transaction, by key. `None`: it has more than `most`, or has been escalated.
    pub fn locks_of(&self, txn: TxnId, most: usize) -> Option<Vec<(Key, LockMode)>> {
        let single = self.transactions.get(&txn).map(|held| &held.keys[..]);
        let single = single.unwrap_or_default();
        let batched = self.batched.iter().find(|batched| batched.txn == txn);
        let count = single.len() + batched.map_or(0, |batched| batched.keys.len());
        if count > most || self.escalated.contains_key(&txn) {
            return None;
        }
        let mut locks = Vec::with_capacity(count);
        for key in single {
            let mode = self.held(txn, key);
            locks.extend(mode.map(|mode| (Key::copy_from_slice(key), mode)));
        }
        for keys in batched.iter().flat_map(|it| it.keys.runs().flatten()) {
            locks.extend(keys.iter().map(|key| (key.clone(), LockMode::Exclusive)));
        }
        locks.sort_unstable();
        // A key of a batch that somebody has waited for is among the single ones, too.
        locks.dedup();
        Some(locks)
    }

    /// Makes `txn` a holder whoever else is one, and however full the table is: the lock was granted before, and is in a log or a pool's.
    pub fn impose(&mut self, txn: TxnId, key: &[u8], mode: LockMode) {
        let (shared, entry) = self.entry(key);
        if entry.held_by(txn).is_none() {
            entry.holders.push((txn, mode));
            self.bytes += key.len() + LOCK_OVERHEAD_BYTES;
            self.transactions.entry(txn).or_default().keys.push(shared);
        }
    }
}

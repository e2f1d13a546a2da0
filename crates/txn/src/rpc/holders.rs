//! The transactions of one other gateway that may hold locks at this store, and when those are released.
//!
//! ```text
//!   asks for a lock ──► holding ──► its gateway says so, or leaves it out of a roll call ──► ended: released, forgotten
//!                          └──────► its gateway is out of reach ──► expelled: released, and refused until it has ended
//! ```
//! A transaction is remembered also after it has prepared here: the replica may be removed or replaced by a copy, and then
//! never applies the outcome. While one of its commits is being carried out, a release waits for the answer: a commit that is
//! not queued yet relies on its locks.
//!
//! The release of single keys is a message, and a request may overtake a message. So a release leaves alone the keys that its
//! transaction has asked for since it was sent: the transaction takes those for locked. A release of all keys that was
//! overtaken is left out: its name is in use again, as those of advisory locks are.

use crate::kv::{Key, TxnId};
use rustc_hash::{FxBuildHasher, FxHashMap, FxHashSet};
use std::hash::BuildHasher;

/// Keys of a transaction whose last request is remembered.
const KEYS_REMEMBERED: usize = 4096;

/// See the module. Methods that return transactions, or `true`, ask the caller to release locks.
#[derive(Default)]
pub(super) struct Holders(FxHashMap<TxnId, Holder>);

#[derive(Default)]
struct Holder {
    /// It was here at the last roll call, and has asked for no lock since.
    is_called: bool,
    is_expelled: bool,
    has_ended: bool,
    /// Its commits that are not answered: one for each shard.
    commits: u32,
    /// The number of the last request for a key, by the key's hash.
    asked: FxHashMap<u64, u64>,
    /// Requests up to this number are not in `asked`: they may have been for any key.
    forgotten: u64,
    /// The greatest number of its requests.
    last_call: u64,
}

fn hash(key: &[u8]) -> u64 {
    FxBuildHasher.hash_one(key)
}

impl Holders {
    /// The transaction may hold locks from now on.
    pub(super) fn remember(&mut self, txn: TxnId) {
        self.0.entry(txn).or_default();
    }

    /// The gateway's request number `call` is for the locks of these keys.
    pub(super) fn asks<'a>(
        &mut self,
        txn: TxnId,
        call: u64,
        keys: impl IntoIterator<Item = &'a Key>,
    ) {
        let holder = self.0.entry(txn).or_default();
        holder.last_call = call.max(holder.last_call);
        // The name may be in use again, after a roll call has left it out.
        holder.is_called = false;
        for key in keys {
            if holder.asked.len() == KEYS_REMEMBERED {
                let calls = holder.asked.drain().map(|(_, call)| call);
                holder.forgotten = calls.fold(holder.forgotten, u64::max);
            }
            let last = holder.asked.entry(hash(key)).or_default();
            *last = call.max(*last);
        }
    }

    /// Leaves of the keys of release number `call` those that no later request can have been for.
    pub(super) fn releasable(&self, txn: TxnId, call: u64, keys: &mut Vec<Key>) {
        if let Some(holder) = self.0.get(&txn) {
            let last = |key: &Key| holder.asked.get(&hash(key)).copied().unwrap_or(0);
            keys.retain(|key| last(key).max(holder.forgotten) < call);
        }
    }

    /// Whether a request has arrived that was made after release number `call`.
    pub(super) fn has_asked_since(&self, txn: TxnId, call: u64) -> bool {
        self.0
            .get(&txn)
            .is_some_and(|holder| holder.last_call > call)
    }

    /// Whether it has asked for so many keys that their release takes a while.
    pub(super) fn is_large(&self, txn: TxnId) -> bool {
        self.0.get(&txn).is_some_and(|holder| holder.forgotten > 0)
    }

    pub(super) fn may_hold_locks(&self, txn: TxnId) -> bool {
        self.0.get(&txn).is_some_and(|holder| !holder.is_expelled)
    }

    pub(super) fn is_expelled(&self, txn: TxnId) -> bool {
        self.0.get(&txn).is_some_and(|holder| holder.is_expelled)
    }

    pub(super) fn begin_commit(&mut self, txn: TxnId) {
        if let Some(holder) = self.0.get_mut(&txn) {
            holder.commits += 1;
        }
    }

    /// `released`: the shard has released the transaction's locks.
    #[must_use]
    pub(super) fn end_commit(&mut self, txn: TxnId, released: bool) -> bool {
        let Some(holder) = self.0.get_mut(&txn) else {
            return false;
        };
        holder.commits = holder.commits.saturating_sub(1);
        match holder.has_ended || released {
            true => self.end(txn) && !released,
            false => holder.is_expelled && holder.commits == 0,
        }
    }

    #[must_use]
    pub(super) fn end(&mut self, txn: TxnId) -> bool {
        if let Some(holder) = self.0.get_mut(&txn).filter(|holder| holder.commits > 0) {
            holder.has_ended = true;
            return false;
        }
        self.0.remove(&txn);
        true
    }

    pub(super) fn expel(&mut self) -> Vec<TxnId> {
        self.select(|_, holder| {
            holder.is_expelled = true;
            holder.commits == 0
        })
    }

    pub(super) fn roll_call(&mut self, live: &FxHashSet<TxnId>) -> Vec<TxnId> {
        let mut ended = self.select(|txn, holder| {
            std::mem::replace(&mut holder.is_called, true) && !live.contains(&txn)
        });
        ended.retain(|txn| self.end(*txn));
        ended
    }

    /// In order, so that a simulated run is the same each time.
    fn select(&mut self, mut visit: impl FnMut(TxnId, &mut Holder) -> bool) -> Vec<TxnId> {
        let holders = self.0.iter_mut();
        let selected = holders.filter_map(|(txn, holder)| visit(*txn, holder).then_some(*txn));
        let mut selected: Vec<TxnId> = selected.collect();
        selected.sort_unstable();
        selected
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TXN: TxnId = TxnId(1);

    fn committing(shards: u32) -> Holders {
        let mut holders = Holders::default();
        holders.remember(TXN);
        (0..shards).for_each(|_| holders.begin_commit(TXN));
        holders
    }

    #[test]
    fn a_prepared_transaction_whose_end_is_not_heard_is_released() {
        let mut holders = committing(1);
        assert!(!holders.end_commit(TXN, false));
        assert_eq!(holders.roll_call(&FxHashSet::default()), []);
        assert_eq!(holders.roll_call(&FxHashSet::default()), [TXN]);
        assert!(holders.0.is_empty());
    }

    #[test]
    fn a_release_that_was_overtaken_leaves_the_keys_that_were_asked_for_again() {
        let (a, b) = (Key::from_static(b"a"), Key::from_static(b"b"));
        let released = |holders: &Holders, call| {
            let mut keys = vec![a.clone(), b.clone()];
            holders.releasable(TXN, call, &mut keys);
            keys
        };
        let mut holders = Holders::default();
        holders.asks(TXN, 1, [&a, &b]);
        holders.asks(TXN, 3, [&a]);
        assert_eq!(released(&holders, 2), std::slice::from_ref(&b));
        assert_eq!(released(&holders, 4).len(), 2);
        assert!(holders.has_asked_since(TXN, 2) && !holders.has_asked_since(TXN, 4));

        let many: Vec<Key> = (0..KEYS_REMEMBERED).map(|n| n.to_string().into()).collect();
        holders.asks(TXN, 5, &many);
        assert!(!released(&holders, 2).contains(&a));
        assert_eq!(released(&holders, 6).len(), 2);
    }

    #[test]
    fn a_name_that_is_used_again_outlives_the_roll_call_that_it_has_overtaken() {
        let mut holders = Holders::default();
        holders.asks(TXN, 1, []);
        assert_eq!(holders.roll_call(&FxHashSet::from_iter([TXN])), []);
        holders.asks(TXN, 3, []);
        assert_eq!(holders.roll_call(&FxHashSet::default()), []);
    }

    #[test]
    fn a_release_waits_for_the_last_commit() {
        let ways: [fn(&mut Holders) -> bool; 3] = [
            |holders| holders.end(TXN),
            |holders| !holders.expel().is_empty(),
            |holders| (0..2).any(|_| !holders.roll_call(&FxHashSet::default()).is_empty()),
        ];
        for releases in ways {
            let mut holders = committing(2);
            assert!(!releases(&mut holders));
            assert!(!holders.end_commit(TXN, false));
            assert!(holders.end_commit(TXN, false));
        }
    }

    #[test]
    fn exactly_the_transactions_that_were_here_are_expelled() {
        let mut holders = Holders::default();
        // Of a session with advisory locks, and of the node's other coordinator.
        let here = [TXN.relative(3), TxnId(7 << 64)];
        here.iter().for_each(|txn| holders.remember(*txn));
        assert_eq!(holders.expel(), here);
        assert!(here.iter().all(|txn| holders.is_expelled(*txn)));
        assert!(!holders.is_expelled(TxnId(2)));
    }
}

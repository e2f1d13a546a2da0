//! The transactions of one other gateway that may hold locks at this store, and when those are released.
//!
//! ```text
//!   asks for a lock ──► holding ──► its gateway says so, or leaves it out of a roll call ──► ended: released, forgotten
//!                          └──────► its gateway is out of reach ──► expelled: released, and refused until it has ended
//! ```
//! A transaction is remembered also after it has prepared here: the replica may be removed or replaced by a copy, and then
//! never applies the outcome. While one of its commits is being carried out, a release waits for the answer: a commit that is
//! not queued yet relies on its locks.

use crate::kv::TxnId;
use rustc_hash::{FxHashMap, FxHashSet};

/// See the module. Methods that return transactions, or `true`, ask the caller to release locks.
#[derive(Default)]
pub(super) struct Holders(FxHashMap<TxnId, Holder>);

#[derive(Default)]
struct Holder {
    /// It was here at the last roll call.
    is_called: bool,
    is_expelled: bool,
    has_ended: bool,
    /// Its commits that are not answered: one for each shard.
    commits: u32,
}

impl Holders {
    /// The transaction may hold locks from now on.
    pub(super) fn remember(&mut self, txn: TxnId) {
        self.0.entry(txn).or_default();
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

    pub(super) fn roll_call(&mut self, live: Vec<TxnId>) -> Vec<TxnId> {
        let live: FxHashSet<TxnId> = live.into_iter().collect();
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
        assert_eq!(holders.roll_call(Vec::new()), []);
        assert_eq!(holders.roll_call(Vec::new()), [TXN]);
        assert!(holders.0.is_empty());
    }

    #[test]
    fn a_release_waits_for_the_last_commit() {
        let ways: [fn(&mut Holders) -> bool; 3] = [
            |holders| holders.end(TXN),
            |holders| !holders.expel().is_empty(),
            |holders| (0..2).any(|_| !holders.roll_call(Vec::new()).is_empty()),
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

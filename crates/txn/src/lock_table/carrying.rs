//! Locks that go from one store's table to another's, with the lease of their shard (decision 97).

use super::{BATCHED_LOCK_BYTES, Batched, LockTable, Ticket};
use crate::kv::{Key, LockMode, TxnId};
use crate::runs::Runs;
use std::sync::Arc;

/// Locks of one transaction at a store, in all shards, that can be carried: it takes some 10 ms to put them into a table.
const MOST_CARRIED: usize = 65_536;

/// What a transaction holds in one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CarriedLocks {
    /// Ascending. None of the keys is in a batch.
    pub single: Vec<(Key, LockMode)>,
    /// They stay batches, since those are held until the end of the transaction whatever it releases.
    pub batches: Vec<Arc<[Key]>>,
}

impl CarriedLocks {
    /// Of their keys.
    pub fn bytes(&self) -> usize {
        self.locks().map(|(key, _)| key.len()).sum()
    }

    fn locks(&self) -> impl Iterator<Item = (&Key, LockMode)> {
        let batched = self.batches.iter().flat_map(|batch| batch.iter());
        let single = self.single.iter().map(|(key, mode)| (key, *mode));
        single.chain(batched.map(|key| (key, LockMode::Exclusive)))
    }
}

impl LockTable {
    /// Whether the transaction's locks are few enough, and all known by their keys.
    pub fn can_carry(&self, txn: TxnId) -> bool {
        let single = self.transactions.get(&txn).map_or(0, |it| it.keys.len());
        let batched = self.batches_of(txn).map_or(0, Runs::len);
        single + batched <= MOST_CARRIED && !self.escalated.contains_key(&txn)
    }

    /// What it holds from `start` to below `end`. `None`: that cannot be carried.
    pub fn locks_within(
        &self,
        txn: TxnId,
        start: &[u8],
        end: Option<&[u8]>,
    ) -> Option<CarriedLocks> {
        if !self.can_carry(txn) {
            return None;
        }
        let is_inside = |key: &[u8]| start <= key && end.is_none_or(|end| key < end);
        let (mut locks, batches) = (CarriedLocks::default(), self.batches_of(txn));
        for batch in batches.into_iter().flat_map(|it| it.runs().flatten()) {
            match batch.iter().filter(|key| is_inside(key)).count() {
                0 => {}
                count if count == batch.len() => locks.batches.push(Arc::clone(batch)),
                _ => return None,
            }
        }
        let single = self.transactions.get(&txn).into_iter();
        for key in single.flat_map(|held| &held.keys) {
            if is_inside(key) && batches.is_none_or(|it| it.find(key).is_none()) {
                locks
                    .single
                    .push((Key::copy_from_slice(key), self.held(txn, key)?));
            }
        }
        locks.single.sort_unstable();
        Some(locks)
    }

    /// Gives the transaction locks that it had at another store. `false`, and nothing has changed, if one is in the way here: an
    /// earlier lease of the shard has left it behind.
    pub fn put_in(&mut self, txn: TxnId, locks: &CarriedLocks) -> bool {
        let mut runs = self.batches_of(txn).cloned().unwrap_or_default();
        let before = runs.len();
        let mut batched = locks.batches.iter().flat_map(|batch| batch.iter());
        let is_free = locks.locks().all(|(key, mode)| self.admits(txn, key, mode))
            && batched.all(|key| !self.keys.contains_key(&key[..]))
            && (locks.batches.iter()).all(|batch| runs.add(Arc::clone(batch)).is_ok());
        if !is_free {
            return false;
        }
        self.bytes += (runs.len() - before) * BATCHED_LOCK_BYTES;
        self.set_batches(txn, runs);
        for (key, mode) in &locks.single {
            self.impose(txn, key, *mode);
            super::set_mode(self.entry(key).1, txn, *mode);
        }
        true
    }

    /// Releases these locks, also those in batches. Returns who is granted because of it. `has_ended`: the store will not hear of the
    /// transaction's end, so no trace of them stays.
    pub fn take_out(&mut self, txn: TxnId, locks: &CarriedLocks, has_ended: bool) -> Vec<Ticket> {
        let leaves_trace = !has_ended || self.emptied.contains(&txn);
        let mut runs = self.batches_of(txn).cloned().unwrap_or_default();
        let before = runs.len();
        for first in locks.batches.iter().filter_map(|batch| batch.first()) {
            runs.remove(first);
        }
        self.bytes -= (before - runs.len()) * BATCHED_LOCK_BYTES;
        self.set_batches(txn, runs);
        // With the keys of batches that others have asked for.
        let keys = Vec::from_iter(locks.locks().map(|(key, _)| key));
        let granted = self.release(txn, &keys);
        match leaves_trace {
            true => self.emptied.insert(txn),
            false => self.emptied.remove(&txn),
        };
        granted
    }

    /// Whether no other transaction holds the key in a mode that conflicts.
    fn admits(&self, txn: TxnId, key: &[u8], mode: LockMode) -> bool {
        let is_held = match self.keys.get(key) {
            Some(entry) => entry.blockers((txn, mode), 0).next().is_some(),
            None => self.is_spanned(txn, key, mode),
        };
        !is_held && self.batch_holder(key).is_none()
    }

    fn batches_of(&self, txn: TxnId) -> Option<&Runs<Arc<[Key]>>> {
        Some(&self.batched.iter().find(|it| it.txn == txn)?.keys)
    }

    fn set_batches(&mut self, txn: TxnId, keys: Runs<Arc<[Key]>>) {
        self.batched.retain(|it| it.txn != txn);
        if !keys.is_empty() {
            self.batched.push(Batched { txn, keys });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TXN: TxnId = TxnId(1);
    const OTHER: TxnId = TxnId(2);

    fn batch(keys: &[&'static str]) -> Arc<[Key]> {
        keys.iter().map(|key| Key::from(*key)).collect()
    }

    /// With locks before "m" and behind it.
    fn holding() -> LockTable {
        let mut table = LockTable::default();
        assert_eq!(table.acquire_fresh(TXN, &batch(&["p", "q"])), Ok(true));
        for key in ["a", "x"] {
            assert_eq!(
                table.try_acquire(TXN, key.as_bytes(), LockMode::Share),
                Ok(true)
            );
        }
        assert_eq!(table.try_acquire(OTHER, b"q", LockMode::Share), Ok(false));
        table
    }

    #[test]
    fn the_locks_of_a_shard_go_to_another_table_and_leave_nothing_behind() {
        let (mut from, mut to) = (holding(), LockTable::default());
        let locks = from.locks_within(TXN, b"m", None).expect("few");
        from.take_out(TXN, &locks, false);
        assert_eq!(
            (from.len(), from.held(TXN, b"a")),
            (1, Some(LockMode::Share))
        );

        assert!(to.put_in(TXN, &locks));
        to.release(TXN, &["p"]);
        let mut asks = |key: &str, mode| to.try_acquire(OTHER, key.as_bytes(), mode);
        assert_eq!(asks("p", LockMode::Probe), Ok(false), "a batch stays");
        assert_eq!(asks("x", LockMode::Update), Ok(false));
        assert_eq!(asks("x", LockMode::Share), Ok(true));
        to.release_all(OTHER);
        to.take_out(TXN, &locks, true);
        assert!(to.is_empty() && to.has_lost_locks(TXN) && to.bytes == 0);
    }

    #[test]
    fn a_lock_that_was_left_behind_keeps_all_of_them_out() {
        let locks = holding().locks_within(TXN, b"", None).expect("few");
        for key in ["a", "p"] {
            let mut to = LockTable::default();
            assert_eq!(
                to.try_acquire(OTHER, key.as_bytes(), LockMode::Update),
                Ok(true)
            );
            assert!(!to.put_in(TXN, &locks) && !to.is_known(TXN));
        }
    }

    #[test]
    fn a_batch_on_both_sides_of_a_border_is_not_carried() {
        assert_eq!(holding().locks_within(TXN, b"q", None), None);
    }
}

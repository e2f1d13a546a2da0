//! Where the transactions of this gateway have locks, and under which leases.
//!
//! Locks live in the memory of a lease holder: under the lease of another term they are gone. So for each transaction the
//! stores are remembered that were asked for locks (all must be told of its end), and the lease of each
//! shard that granted some (a commit is only as good as all of them). A lease is forgotten when all its locks are given back: its
//! store no longer knows of the transaction, and lets it move without waiting. It is replaced when its locks are carried to the next one.

use crate::advisory::is_name_of_locks;
use crate::kv::{Key, TxnId};
use crate::unlocks::Unlocks;
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use sharding::{ShardDescriptor, ShardId};
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::sync::Arc;
use types::StoreId;

use crate::shard_server::LeaseId;

/// Mutexes over which transactions are spread, so that sessions on different cores rarely meet.
const PARTS: usize = 64;

/// What one transaction has at one shard of one store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Touch {
    pub(super) store: StoreId,
    pub(super) shard: ShardId,
    /// See [`sharding::Route::span_since`], of the oldest lock that was granted.
    pub(super) span_since: u64,
    /// `None`: nothing was granted yet, as far as is known, or all was given back.
    pub(super) lease: Option<LeaseId>,
    /// Of the locks that were granted. After a split, shards beyond it have none of them.
    pub(super) reach: Reach,
}

impl Touch {
    /// The same locks where they were carried to.
    pub(super) fn at(self, (store, lease): (StoreId, LeaseId)) -> Touch {
        let lease = Some(lease);
        Touch {
            store,
            lease,
            ..self
        }
    }

    pub(super) fn is_under(&self, shard: ShardId, lease: LeaseId) -> bool {
        self.shard == shard && self.lease.is_some_and(|own| own.keeps_locks_of(lease))
    }
}

/// A transaction's locks in a shard have gone from one lease to the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Carried {
    pub(super) shard: ShardId,
    pub(super) from: LeaseId,
    pub(super) to: (StoreId, LeaseId),
}

/// Of one transaction.
#[derive(Default)]
struct Known {
    touches: Touches,
    /// A grant of the former lease may arrive after the claim, and a commit has a copy of the touches.
    carried: Vec<Carried>,
    /// See [`crate::kv::Shards::note_next_unlock`].
    unlocks: Option<Arc<Unlocks>>,
}

impl Known {
    fn carried(&self, shard: ShardId, lease: LeaseId) -> Option<(StoreId, LeaseId)> {
        let next = |lease: LeaseId| {
            let is_it = |it: &&Carried| it.shard == shard && it.from.keeps_locks_of(lease);
            self.carried.iter().find(is_it).map(|it| it.to)
        };
        std::iter::successors(next(lease), |(_, lease)| next(*lease)).last()
    }

    /// Where the locks of a touch are now.
    fn follow(&self, touch: Touch) -> Touch {
        let carried = touch.lease.and_then(|it| self.carried(touch.shard, it));
        carried.map_or(touch, |to| touch.at(to))
    }

    fn note(&mut self, touch: Touch) -> Result<(), LeaseMoved> {
        let touch = self.follow(touch);
        note(&mut self.touches, touch)
    }
}

/// Bytes of a key that a [`Reach`] keeps: its table, its index, and a number.
const HEAD_BYTES: usize = 16;

/// The lowest and the highest of some keys, as far as their first bytes tell.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Reach {
    low: [u8; HEAD_BYTES],
    high: [u8; HEAD_BYTES],
    /// Some are fresh keys, which their transaction does not list and holds to its end.
    has_fresh: bool,
}

impl Reach {
    pub(super) fn of(key: &[u8]) -> Reach {
        let (low, high) = (head(key), head(key));
        Reach {
            low,
            high,
            has_fresh: false,
        }
    }

    pub(super) fn of_fresh(first: &[u8], last: &[u8]) -> Reach {
        Reach {
            has_fresh: true,
            ..Reach::of(first).with(Reach::of(last))
        }
    }

    pub(super) fn of_all(keys: &[Key]) -> Reach {
        let each = keys.iter().map(|key| Reach::of(key));
        each.reduce(Reach::with).unwrap_or_default()
    }

    /// Whether one of the keys may lie in the shard.
    pub(super) fn meets(&self, shard: &ShardDescriptor) -> bool {
        head(&shard.start) <= self.high
            && shard.end.as_ref().is_none_or(|end| self.low <= head(end))
    }

    fn may_hold(&self, key: &[u8]) -> bool {
        (self.low..=self.high).contains(&head(key))
    }

    pub(super) fn with(self, other: Reach) -> Reach {
        Reach {
            low: self.low.min(other.low),
            high: self.high.max(other.high),
            has_fresh: self.has_fresh || other.has_fresh,
        }
    }
}

/// Of two keys, the lower one never has the higher head.
fn head(key: &[u8]) -> [u8; HEAD_BYTES] {
    let (mut head, length) = ([0; HEAD_BYTES], key.len().min(HEAD_BYTES));
    head[..length].copy_from_slice(&key[..length]);
    head
}

/// Two: the table's lock in the system shard, the rows' locks in theirs.
pub(super) type Touches = SmallVec<[Touch; 2]>;

/// Locks of the same shard were granted under different leases, so the earlier ones are gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LeaseMoved;

/// See the module.
pub(super) struct Touched {
    parts: Box<[Mutex<FxHashMap<TxnId, Known>>]>,
}

impl Default for Touched {
    fn default() -> Self {
        Touched {
            parts: (0..PARTS).map(|_| Mutex::default()).collect(),
        }
    }
}

impl Touched {
    fn part(&self, txn: TxnId) -> &Mutex<FxHashMap<TxnId, Known>> {
        // Transactions of a gateway are numbered.
        &self.parts[txn.0 as usize % PARTS]
    }

    pub(super) fn note(&self, txn: TxnId, touch: Touch) -> Result<(), LeaseMoved> {
        self.part(txn).lock().entry(txn).or_default().note(touch)
    }

    /// The same of a transaction that has touches already. `None`: it has ended.
    pub(super) fn note_if_live(&self, txn: TxnId, touch: Touch) -> Option<Result<(), LeaseMoved>> {
        Some(self.part(txn).lock().get_mut(&txn)?.note(touch))
    }

    /// All transactions that have asked the shard for other than advisory locks, ascending. From now on `store` must hear of their end, too.
    pub(super) fn ask_again_at(&self, store: StoreId, shard: ShardId) -> Vec<TxnId> {
        let (mut asking, lease) = (Vec::new(), None);
        for part in &self.parts {
            for (txn, Known { touches, .. }) in part.lock().iter_mut() {
                let touch = touches.iter().find(|it| it.shard == shard).copied();
                if let Some(touch) = touch.filter(|_| !is_name_of_locks(*txn)) {
                    remember(
                        touches,
                        Touch {
                            store,
                            lease,
                            ..touch
                        },
                    );
                    asking.push(*txn);
                }
            }
        }
        asking.sort_unstable();
        asking
    }

    pub(super) fn note_carried(&self, txn: TxnId, carried: Carried) {
        let mut part = self.part(txn).lock();
        let Some(known) = part.get_mut(&txn) else {
            return;
        };
        if known.carried(carried.shard, carried.from).is_none() {
            known.carried.push(carried);
        }
        let is_carried = |it: &Touch| it.is_under(carried.shard, carried.from);
        if let Some(place) = known.touches.iter().position(is_carried) {
            let followed = known.follow(known.touches[place]);
            known.touches[place].lease = None;
            remember(&mut known.touches, followed);
        }
    }

    /// Where its locks of this lease are now, if they were carried and claimed.
    pub(super) fn carried(
        &self,
        txn: TxnId,
        shard: ShardId,
        lease: LeaseId,
    ) -> Option<(StoreId, LeaseId)> {
        self.part(txn).lock().get(&txn)?.carried(shard, lease)
    }

    pub(super) fn was_carried(&self, txn: TxnId) -> bool {
        let part = self.part(txn).lock();
        part.get(&txn).is_some_and(|it| !it.carried.is_empty())
    }

    /// See [`crate::kv::Shards::holds_only`]. The stores must still hear of its end.
    pub(super) fn forget_unused_leases(&self, txn: TxnId, kept: &[Key]) {
        let mut part = self.part(txn).lock();
        for touch in part
            .get_mut(&txn)
            .into_iter()
            .flat_map(|it| &mut it.touches)
        {
            if !touch.reach.has_fresh && !kept.iter().any(|key| touch.reach.may_hold(key)) {
                touch.lease = None;
            }
        }
    }

    pub(super) fn of(&self, txn: TxnId) -> Touches {
        let part = self.part(txn).lock();
        part.get(&txn)
            .map(|it| it.touches.clone())
            .unwrap_or_default()
    }

    pub(super) fn note_next_unlock(&self, txn: TxnId, unlocks: &Arc<Unlocks>) {
        if let Some(known) = self.part(txn).lock().get_mut(&txn) {
            known.unlocks = Some(Arc::clone(unlocks));
        }
    }

    /// Some of its locks are released: its touches, and where that is to be noted.
    pub(super) fn for_unlock(&self, txn: TxnId) -> (Touches, Option<Arc<Unlocks>>) {
        let mut part = self.part(txn).lock();
        let known = part.get_mut(&txn);
        known.map_or_else(Default::default, |it| {
            (it.touches.clone(), it.unlocks.take())
        })
    }

    /// The same for a transaction that has ended.
    pub(super) fn take(&self, txn: TxnId) -> (Touches, Option<Arc<Unlocks>>) {
        let known = self.part(txn).lock().remove(&txn).unwrap_or_default();
        (known.touches, known.unlocks)
    }

    /// All transactions with touches, by store.
    pub(super) fn live(&self) -> BTreeMap<StoreId, Vec<TxnId>> {
        let mut live: BTreeMap<StoreId, Vec<TxnId>> = BTreeMap::new();
        for part in &self.parts {
            for (txn, Known { touches, .. }) in part.lock().iter() {
                for store in stores(touches) {
                    live.entry(store).or_default().push(*txn);
                }
            }
        }
        for transactions in live.values_mut() {
            transactions.sort_unstable();
        }
        live
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.parts.iter().all(|part| part.lock().is_empty())
    }
}

fn note(touches: &mut Touches, touch: Touch) -> Result<(), LeaseMoved> {
    if let Some(lease) = touch.lease {
        let granted = touches.iter().filter(|known| known.shard == touch.shard);
        if granted
            .filter_map(|known| known.lease)
            .any(|known| !lease.keeps_locks_of(known))
        {
            // The lock was granted all the same: its store must hear of the end.
            remember(
                touches,
                Touch {
                    lease: None,
                    ..touch
                },
            );
            return Err(LeaseMoved);
        }
    }
    remember(touches, touch);
    Ok(())
}

fn remember(touches: &mut Touches, touch: Touch) {
    let same = |known: &&mut Touch| known.store == touch.store && known.shard == touch.shard;
    match touches.iter_mut().find(same) {
        Some(known) => match (known.lease, touch.lease) {
            // Of what was refused the span says nothing.
            (None, Some(_)) => *known = touch,
            (Some(_), Some(_)) => {
                known.span_since = known.span_since.min(touch.span_since);
                known.reach = known.reach.with(touch.reach);
            }
            (_, None) => {}
        },
        None => touches.push(touch),
    }
}

/// The stores of a transaction, each once.
pub(super) fn stores(touches: &Touches) -> SmallVec<[StoreId; 2]> {
    let mut stores: SmallVec<[StoreId; 2]> = touches.iter().map(|touch| touch.store).collect();
    stores.sort_unstable();
    stores.dedup();
    stores
}

#[cfg(test)]
mod tests {
    use super::*;

    fn touch(store: u64, shard: u64, term: Option<u64>) -> Touch {
        Touch {
            store: StoreId(store),
            shard: ShardId(shard),
            span_since: 1,
            reach: Reach::default(),
            lease: term.map(|term| LeaseId {
                term,
                ..LeaseId::default()
            }),
        }
    }

    #[test]
    fn remembers_stores_and_leases_until_the_end() {
        let touched = Touched::default();
        let txn = TxnId(5);
        touched.note(txn, touch(1, 1, None)).expect("asked");
        touched.note(txn, touch(1, 1, Some(3))).expect("granted");
        touched.note(txn, touch(1, 1, None)).expect("asked again");
        touched
            .note(txn, touch(2, 8, Some(4)))
            .expect("another shard");
        touched
            .note(TxnId(6), touch(2, 8, None))
            .expect("another one");
        assert_eq!(
            touched.of(txn).to_vec(),
            [touch(1, 1, Some(3)), touch(2, 8, Some(4))]
        );
        let live = BTreeMap::from([(StoreId(1), vec![txn]), (StoreId(2), vec![txn, TxnId(6)])]);
        assert_eq!(touched.live(), live);

        assert_eq!(touched.take(txn).0.len(), 2);
        assert!(touched.take(TxnId(7)).0.is_empty());
        assert_eq!(touched.note_if_live(txn, touch(1, 1, Some(3))), None);
        touched.take(TxnId(6));
        assert!(touched.is_empty());
    }

    #[test]
    fn the_span_is_that_of_the_oldest_lock_that_was_granted() {
        let touched = Touched::default();
        let txn = TxnId(5);
        let note = |span_since, term| {
            let noted = touched.note(
                txn,
                Touch {
                    span_since,
                    ..touch(1, 1, term)
                },
            );
            noted.expect("one lease");
            touched.of(txn)[0].span_since
        };
        let spans = [
            (1, None),
            (2, Some(3)),
            (3, None),
            (3, Some(3)),
            (1, Some(3)),
        ];
        let known = spans.map(|(span_since, term)| note(span_since, term));
        assert_eq!(known, [1, 2, 2, 2, 1]);
    }

    #[test]
    fn locks_that_were_carried_are_followed_also_by_a_grant_that_comes_late() {
        let (touched, txn) = (Touched::default(), TxnId(5));
        let lease = |term| touch(0, 0, Some(term)).lease.expect("it has one");
        touched.note(txn, touch(1, 1, Some(3))).expect("granted");
        touched.note(txn, touch(1, 2, Some(3))).expect("split off");
        // The answers of two claims have overtaken each other.
        for (store, term) in [(3, 5), (2, 4)] {
            assert_eq!(touched.ask_again_at(StoreId(store), ShardId(1)), [txn]);
            let carried = Carried {
                shard: ShardId(1),
                from: lease(term - 1),
                to: (StoreId(store), lease(term)),
            };
            touched.note_carried(txn, carried);
        }
        touched
            .note(txn, touch(1, 1, Some(3)))
            .expect("it was carried");
        let mut granted = touched.of(txn).to_vec();
        granted.retain(|it| it.lease.is_some());
        assert_eq!(granted, [touch(1, 2, Some(3)), touch(3, 1, Some(5))]);
        assert_eq!(touched.note(txn, touch(1, 1, Some(6))), Err(LeaseMoved));
    }

    #[test]
    fn two_leases_of_one_shard_do_not_go_together() {
        let touched = Touched::default();
        let txn = TxnId(5);
        touched.note(txn, touch(1, 1, Some(3))).expect("the first");
        assert_eq!(touched.note(txn, touch(2, 1, Some(4))), Err(LeaseMoved));
        let stores = stores(&touched.of(txn));
        assert_eq!(
            stores.to_vec(),
            [StoreId(1), StoreId(2)],
            "both are told of the end"
        );
        assert_eq!(touched.note(txn, touch(1, 1, Some(5))), Err(LeaseMoved));
        touched.note(txn, touch(1, 1, Some(3))).expect("the same");
    }
}

//! Advisory locks: locks on keys that stand for whatever programs agree on (PostgreSQL manual, section
//! 13.3.5).
//!
//! # What it is
//! They are locks of the lock table like those of rows, on keys that no row has. Some belong to the
//! transaction, others to the session and outlive it. The lock table gives locks to transactions only, so a
//! session holds its own under names that belong together ([`TxnId::relative`]): one for shared locks, one
//! for exclusive ones, one for those of the present transaction. As long as it has locks of the first two
//! kinds, its transactions are named after them, too. So the table knows who is who: a session never waits
//! for itself, and a deadlock between its rows and its advisory locks is found.
//!
//! The locks live in the memory of a lease holder. How they get to the next one is in `advisory/handover.rs`.

mod handover;

pub use handover::Handover;

use crate::kv::{Key, LockMode, Shards, TxnId, WaitPolicy};
use crate::{Transaction, Unlocks};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::{Error, Result, SqlState};

/// Numbers of the names under which a session has its locks.
const SHARED: u32 = 1;
const EXCLUSIVE: u32 = 2;
const OF_TRANSACTION: u32 = 3;
/// The names of transactions follow, and begin again after a million.
const FIRST_TRANSACTION: u32 = 4;

/// Whether advisory locks are held under this name.
pub(crate) fn is_name_of_locks(name: TxnId) -> bool {
    (SHARED..FIRST_TRANSACTION).any(|number| name == name.relative(number))
}

/// How long an advisory lock is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Holder {
    /// Until it is released as often as it was taken, or the session ends.
    Session,
    /// Until the transaction ends.
    Transaction,
}

/// The advisory locks of one session.
pub struct AdvisoryLocks {
    shards: Arc<dyn Shards>,
    handover: Arc<dyn Handover>,
    state: Mutex<State>,
    unlocks: Arc<Unlocks>,
    /// Held while the locks are taken again: no new one is asked for then.
    reclaiming: futures::lock::Mutex<()>,
}

struct State {
    /// The transaction that is under way.
    transaction: TxnId,
    /// Number of the next transaction's name while the session holds locks.
    next: u32,
    /// How often each lock of the session is held, shared and exclusive.
    session: [BTreeMap<Key, u32>; 2],
    /// Those of the transaction, in their order.
    of_transaction: Vec<(Key, LockMode)>,
    /// The same, to look them up.
    transaction_modes: BTreeSet<(Key, LockMode)>,
    /// Counts up when answers that are on their way may not be true any more.
    epoch: u64,
}

impl State {
    /// The locks that count as held under a name.
    fn held(&self, id: TxnId) -> impl Iterator<Item = (&Key, LockMode)> {
        let has = move |number| self.transaction.relative(number) == id;
        let places = [false, true]
            .into_iter()
            .filter(move |exclusive| has(place(*exclusive).1));
        let own = places.flat_map(|exclusive| {
            self.session[place(exclusive).0]
                .keys()
                .map(move |key| (key, mode_of(exclusive)))
        });
        let of_transaction = has(OF_TRANSACTION)
            .then_some(&self.of_transaction)
            .into_iter()
            .flatten();
        own.chain(of_transaction.map(|(key, mode)| (key, *mode)))
    }

    /// Takes once more what it has. `false`: it does not have that.
    fn repeat(&mut self, key: &Key, exclusive: bool, holder: Holder) -> bool {
        match holder {
            Holder::Session => self.session[place(exclusive).0]
                .get_mut(key)
                .map(|count| *count += 1)
                .is_some(),
            Holder::Transaction => self
                .transaction_modes
                .contains(&(key.clone(), mode_of(exclusive))),
        }
    }

    fn add(&mut self, key: Key, exclusive: bool, holder: Holder) {
        match holder {
            Holder::Session => *self.session[place(exclusive).0].entry(key).or_default() += 1,
            Holder::Transaction => {
                self.transaction_modes
                    .insert((key.clone(), mode_of(exclusive)));
                self.of_transaction.push((key, mode_of(exclusive)));
            }
        }
    }

    fn holds_for_session(&self) -> bool {
        self.session.iter().any(|locks| !locks.is_empty())
    }
}

fn mode_of(exclusive: bool) -> LockMode {
    match exclusive {
        false => LockMode::Share,
        true => LockMode::Update,
    }
}

fn place(exclusive: bool) -> (usize, u32) {
    match exclusive {
        false => (0, SHARED),
        true => (1, EXCLUSIVE),
    }
}

impl AdvisoryLocks {
    pub fn new(shards: Arc<dyn Shards>, handover: Arc<dyn Handover>) -> Self {
        AdvisoryLocks {
            shards,
            handover,
            unlocks: Arc::default(),
            reclaiming: Default::default(),
            state: Mutex::new(State {
                transaction: TxnId(0),
                next: FIRST_TRANSACTION,
                session: Default::default(),
                of_transaction: Vec::new(),
                transaction_modes: BTreeSet::new(),
                epoch: 0,
            }),
        }
    }

    /// A transaction of the session begins, with this name unless another one is returned.
    pub(crate) fn name_transaction(&self, fresh: TxnId) -> TxnId {
        let mut state = self.state.lock();
        let id = match state.holds_for_session() {
            false => fresh,
            true => {
                let number = state.next;
                state.next = match number + 1 {
                    next if next > TxnId::MAX_RELATIVE => FIRST_TRANSACTION,
                    next => next,
                };
                state.transaction.relative(number)
            }
        };
        state.transaction = id;
        id
    }

    /// The session's, of these locks and of those of its transactions.
    pub fn unlocks(&self) -> &Arc<Unlocks> {
        &self.unlocks
    }

    /// What the names of all of the session's present locks have in common, those of rows too.
    pub fn session(&self) -> TxnId {
        self.state.lock().transaction.session()
    }

    /// How often the session holds each of its own locks, by key and by whether it is exclusive.
    pub fn session_counts(&self) -> BTreeMap<(Key, bool), u32> {
        let state = self.state.lock();
        let kinds = [false, true].into_iter().flat_map(|exclusive| {
            let locks = state.session[place(exclusive).0].iter();
            locks.map(move |(key, count)| ((key.clone(), exclusive), *count))
        });
        kinds.collect()
    }

    /// Takes a lock. `Ok(false)` only under [`WaitPolicy::SkipLocked`].
    pub async fn lock(
        &self,
        key: Key,
        exclusive: bool,
        holder: Holder,
        policy: WaitPolicy,
    ) -> Result<bool> {
        let number = match holder {
            Holder::Session => place(exclusive).1,
            Holder::Transaction => OF_TRANSACTION,
        };
        loop {
            let (id, epoch) = {
                let _reclaimed = self.reclaiming.lock().await;
                let mut state = self.state.lock();
                if state.repeat(&key, exclusive, holder) {
                    return Ok(true);
                }
                (state.transaction.relative(number), state.epoch)
            };
            let mut asked = Asked {
                locks: self,
                id,
                key: Some(&key),
            };
            let answer = self.ask(id, &key, mode_of(exclusive), policy).await;
            let unsettled = self
                .shards
                .lock_lease(id)
                .filter(|lease| !self.handover.is_settled(*lease));
            let granted = {
                let mut state = self.state.lock();
                match answer {
                    _ if state.epoch != epoch => continue,
                    Ok(true) if unsettled.is_none() => {
                        state.add(key.clone(), exclusive, holder);
                        asked.key = None;
                        return Ok(true);
                    }
                    Ok(true) => true,
                    Err(error) if error.state == SqlState::SERIALIZATION_FAILURE => false,
                    refused => return refused,
                }
            };
            drop(asked);
            match unsettled.filter(|_| granted) {
                Some(lease) => self.handover.settle(lease).await,
                None => self.handover.reclaim().await,
            }
        }
    }

    async fn ask(&self, id: TxnId, key: &Key, mode: LockMode, policy: WaitPolicy) -> Result<bool> {
        let at_once = WaitPolicy::SkipLocked;
        let granted = self.shards.lock(id, key, mode, at_once).await?;
        if granted || policy == at_once {
            return Ok(granted);
        }
        self.shards.lock(id, key, mode, policy).await?;
        // A store grants what was waited for even if it has lost the lease meanwhile. Asking again finds that out.
        match self.shards.lock(id, key, mode, at_once).await? {
            true => Ok(true),
            false => Err(handover::lost()),
        }
    }

    /// Releases a lock that was asked for, unless it counts as held.
    fn give_back(&self, state: &State, id: TxnId, key: &Key) {
        if state.held(id).next().is_none() {
            self.release_last(id, std::slice::from_ref(key));
        } else if state.held(id).all(|(held, _)| held != key) {
            self.shards.unlock(id, std::slice::from_ref(key));
        }
    }

    /// Releases the last locks of a name. They are named, because the name is used again: another node leaves out a release
    /// of all its locks that the next request has overtaken.
    fn release_last(&self, id: TxnId, keys: &[Key]) {
        self.shards.unlock(id, keys);
        self.shards.unlock_all(id);
    }

    /// Releases a lock of the session once. `false`: it has none.
    pub fn unlock(&self, key: &Key, exclusive: bool) -> bool {
        let (at, number) = place(exclusive);
        let mut state = self.state.lock();
        let Some(count) = state.session[at].get_mut(key) else {
            return false;
        };
        *count -= 1;
        if *count == 0 {
            state.session[at].remove(key);
            let id = state.transaction.relative(number);
            self.shards.note_next_unlock(id, &self.unlocks);
            if state.session[at].is_empty() {
                self.release_last(id, std::slice::from_ref(key));
            } else {
                self.shards.unlock(id, std::slice::from_ref(key));
            }
        }
        true
    }

    /// Releases all locks of the session.
    pub fn unlock_all(&self) {
        let mut state = self.state.lock();
        for (at, number) in [place(false), place(true)] {
            let keys: Vec<Key> = std::mem::take(&mut state.session[at]).into_keys().collect();
            if !keys.is_empty() {
                let id = state.transaction.relative(number);
                self.shards.note_next_unlock(id, &self.unlocks);
                self.release_last(id, &keys);
            }
        }
    }

    /// Whether the session or its transaction holds one.
    pub fn holds_any(&self) -> bool {
        let state = self.state.lock();
        !state.of_transaction.is_empty() || state.session.iter().any(|held| !held.is_empty())
    }

    /// How many locks the transaction has, to return to.
    pub fn mark(&self) -> usize {
        self.state.lock().of_transaction.len()
    }

    /// Releases those of the transaction that were first asked for since the mark.
    pub fn undo_to(&self, mark: usize) {
        let mut state = self.state.lock();
        if mark >= state.of_transaction.len() {
            return;
        }
        let id = state.transaction.relative(OF_TRANSACTION);
        for undone in state.of_transaction.split_off(mark) {
            state.transaction_modes.remove(&undone);
            self.shards.note_next_unlock(id, &self.unlocks);
            self.give_back(&state, id, &undone.0);
        }
    }

    /// Has the session's transaction take those that last as long as it does, so that they are prepared with it.
    pub async fn hand_to(&self, txn: &mut Transaction) -> Result<()> {
        let locks = {
            let state = self.state.lock();
            let mut keys = state.of_transaction.iter().map(|(key, _)| key);
            if keys.any(|key| state.session.iter().any(|held| held.contains_key(key))) {
                return Err(Error::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "cannot PREPARE while holding both session-level and transaction-level locks on the same object",
                ));
            }
            state.of_transaction.clone()
        };
        for (key, mode) in locks {
            if !txn.lock(&key, mode, WaitPolicy::SkipLocked).await? {
                return Err(handover::lost());
            }
        }
        Ok(())
    }

    /// Releases all locks of the transaction.
    pub fn end_transaction(&self) {
        let mut state = self.state.lock();
        if !state.of_transaction.is_empty() {
            let held = std::mem::take(&mut state.of_transaction);
            let keys: Vec<Key> = held.into_iter().map(|(key, _)| key).collect();
            state.transaction_modes.clear();
            let id = state.transaction.relative(OF_TRANSACTION);
            self.shards.note_next_unlock(id, &self.unlocks);
            self.release_last(id, &keys);
        }
    }
}

impl Drop for AdvisoryLocks {
    fn drop(&mut self) {
        self.end_transaction();
        self.unlock_all();
    }
}

/// A lock that was asked for. If nobody waits for the answer any more, the lock is given back.
struct Asked<'a> {
    locks: &'a AdvisoryLocks,
    id: TxnId,
    /// `None` once it counts as held.
    key: Option<&'a Key>,
}

impl Drop for Asked<'_> {
    fn drop(&mut self) {
        if let Some(key) = self.key {
            self.locks.give_back(&self.locks.state.lock(), self.id, key);
        }
    }
}

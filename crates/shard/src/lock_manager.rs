//! The lock table, shared by sessions that wait.
//!
//! One mutex guards the whole table, because finding a deadlock needs the whole graph; it is held for
//! a few hundred nanoseconds at a time. A waiter sleeps on a channel of its own until its ticket is
//! granted, its deadline passes, or it is dropped, which leaves the queue.

use crate::metrics::Metrics;
use crate::replica::lease_moved;
use futures::channel::oneshot;
use futures::future::{Either, select};
use parking_lot::{Mutex, MutexGuard};
use rustc_hash::{FxHashMap, FxHashSet};
use sharding::ShardDescriptor;
use std::sync::Arc;
use std::time::Duration;
use txn::gateway::POOL_LIFE;
use txn::kv::{Key, LockMode, TxnId, WaitPolicy};
use txn::shard_server::Heir;
use txn::{Acquire, CarriedLocks, LockLimits, LockTable, Queue, Ticket};
use types::env::Clock;
use types::trace::Span;
use types::{Error, MaybeReady, Result, SqlState};

/// Locks imposed before others get at the table: some hundred microseconds.
const IMPOSED_AT_ONCE: usize = 1024;

pub struct LockManager {
    state: Mutex<State>,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
}

struct State {
    table: LockTable,
    waiters: FxHashMap<Ticket, oneshot::Sender<Result<()>>>,
    /// The first ticket that was not given yet when [`LockManager::long_waits`] was called last.
    looked_at: Ticket,
}

impl State {
    /// Ends a wait with an error. `false`: it is over already.
    fn fail(&mut self, ticket: Ticket, error: Error) -> bool {
        let Some(waiter) = self.waiters.remove(&ticket) else {
            return false;
        };
        // Who has stopped waiting needs no answer.
        let _ = waiter.send(Err(error));
        let granted = self.table.cancel(ticket);
        self.wake(granted);
        true
    }

    /// Answers those whose waits the table has ended to break cycles.
    fn answer_untied(&mut self) {
        let passed = self.table.take_passed();
        self.wake(passed);
        for (ticket, error) in self.table.take_refused() {
            self.fail(ticket, error);
        }
    }

    fn wake(&mut self, granted: Vec<Ticket>) {
        for ticket in granted {
            if let Some(waiter) = self.waiters.remove(&ticket) {
                // A waiter that is gone has its lock released with its transaction.
                let _ = waiter.send(Ok(()));
            }
        }
    }
}

impl LockManager {
    pub fn new(limits: LockLimits, clock: Arc<dyn Clock>, metrics: Arc<Metrics>) -> Self {
        LockManager {
            state: Mutex::new(State {
                table: LockTable::new(limits),
                waiters: FxHashMap::default(),
                looked_at: Ticket(0),
            }),
            clock,
            metrics,
        }
    }

    pub fn lock(
        self: &Arc<Self>,
        txn: TxnId,
        key: &[u8],
        mode: LockMode,
        policy: WaitPolicy,
    ) -> MaybeReady<Result<bool>> {
        let mut state = self.state.lock();
        let deadline_nanos = match policy {
            WaitPolicy::Wait { deadline_nanos } => deadline_nanos,
            _ => match state.table.try_acquire(txn, key, mode) {
                // Only its end tells whether any transaction has the lock.
                Ok(false) if state.table.is_held_by_pools_only(txn, key, mode) => {
                    Some(self.clock.monotonic_nanos() + POOL_LIFE.as_nanos() as u64)
                }
                Ok(false) => return MaybeReady::ready(not_granted(policy)),
                granted => return MaybeReady::ready(granted),
            },
        };
        let acquired = state.table.acquire(txn, key, mode);
        state.answer_untied();
        let ticket = match acquired {
            Ok(Acquire::Granted) => return MaybeReady::ready(Ok(true)),
            Ok(Acquire::Wait(ticket)) => ticket,
            Err(error) => {
                if error.state == SqlState::DEADLOCK_DETECTED {
                    self.metrics.deadlocks.increment(1);
                }
                return MaybeReady::ready(Err(error));
            }
        };
        let (waiter, granted) = oneshot::channel();
        state.waiters.insert(ticket, waiter);
        drop(state);
        self.metrics.lock_waits.increment(1);
        self.metrics.locks_waiting.increment(1);
        let place = Place {
            manager: Arc::clone(self),
            ticket,
        };
        let span = Span::child("lock wait");
        span.tell(|record| record.text("phantomdb.lock.mode", format!("{mode:?}")));
        let waiting = MaybeReady::pending(async move {
            let answer = match deadline_nanos {
                None => granted.await,
                Some(deadline) => {
                    let clock = &place.manager.clock;
                    let left = deadline.saturating_sub(clock.monotonic_nanos());
                    let timeout = clock.sleep(Duration::from_nanos(left));
                    match select(granted, timeout).await {
                        Either::Left((answer, _)) => answer,
                        Either::Right(((), _)) => return not_granted(policy),
                    }
                }
            };
            answer
                .expect("each waiter is answered before it is removed")
                .map(|()| true)
        });
        span.around(|| waiting)
    }

    /// See `Shards::lock_fresh`; whether the keys were ever written is the caller's question.
    pub fn lock_fresh(&self, txn: TxnId, keys: &Arc<[Key]>) -> Result<bool> {
        self.state.lock().table.acquire_fresh(txn, keys)
    }

    /// See [`LockTable::locks_of`].
    pub fn locks_of(&self, txn: TxnId, most: usize) -> Option<Vec<(Key, LockMode)>> {
        self.state.lock().table.locks_of(txn, most)
    }

    /// See [`LockTable::impose`].
    pub fn impose(&self, txn: TxnId, locks: &[(Key, LockMode)]) {
        let mut state = self.state.lock();
        for some in locks.chunks(IMPOSED_AT_ONCE) {
            for (key, mode) in some {
                state.table.impose(txn, key, *mode);
            }
            MutexGuard::bump(&mut state);
        }
    }

    /// See [`LockTable::can_carry`].
    pub fn can_carry(&self, txn: TxnId) -> bool {
        self.state.lock().table.can_carry(txn)
    }

    /// Takes out what the transaction holds from `start` to below `end`, if there is `room` for the bytes of those keys.
    pub fn take_out_within(
        &self,
        txn: TxnId,
        start: &[u8],
        end: Option<&[u8]>,
        room: &mut usize,
    ) -> Option<CarriedLocks> {
        let mut state = self.state.lock();
        let locks = state.table.locks_within(txn, start, end)?;
        // It may have ended just now.
        let bytes = Some(locks.bytes()).filter(|bytes| *bytes > 0)?;
        *room = room.checked_sub(bytes)?;
        let granted = state.table.take_out(txn, &locks, false);
        state.wake(granted);
        Some(locks)
    }

    /// See [`LockTable::put_in`].
    pub fn put_in(&self, txn: TxnId, locks: &CarriedLocks) -> bool {
        self.state.lock().table.put_in(txn, locks)
    }

    /// Releases locks that were put in for a transaction of which the store will hear no more.
    pub fn give_up(&self, txn: TxnId, locks: &CarriedLocks) {
        let mut state = self.state.lock();
        let granted = state.table.take_out(txn, locks, true);
        state.wake(granted);
    }

    /// Makes the heirs holders of keys that the pool holds. `false`: one of them is not held any more.
    pub fn inherit(&self, pool: TxnId, heirs: &[Heir]) -> bool {
        let mut state = self.state.lock();
        for (heir, keys) in heirs {
            for key in keys {
                match state.table.held(pool, key) {
                    Some(mode) => state.table.impose(*heir, key, mode),
                    None => return false,
                }
            }
            state.table.untie_cycles_of(*heir);
            state.answer_untied();
        }
        true
    }

    pub fn unlock(&self, txn: TxnId, keys: &[Key]) {
        let mut state = self.state.lock();
        let granted = state.table.release(txn, keys);
        state.wake(granted);
    }

    pub fn weaken(&self, txn: TxnId, keys: &[Key], mode: LockMode) {
        let mut state = self.state.lock();
        let granted = state.table.weaken(txn, keys, mode);
        state.wake(granted);
    }

    pub fn unlock_all(&self, transactions: impl IntoIterator<Item = TxnId>) {
        let mut state = self.state.lock();
        for txn in transactions {
            while let Some(granted) = state.table.release_some(txn) {
                state.wake(granted);
                MutexGuard::bump(&mut state);
            }
            // A session's advisory locks are released like this when their lease has moved, also while it waits for one more.
            for ticket in state.table.tickets_of(txn) {
                state.fail(ticket, lease_moved());
            }
            let granted = state.table.release_all(txn);
            state.wake(granted);
        }
    }

    /// Whom the sessions of these transactions wait for.
    pub fn waits(&self, of: &[TxnId]) -> Vec<Queue> {
        let sessions: FxHashSet<TxnId> = of.iter().map(|txn| txn.session()).collect();
        let state = self.state.lock();
        let is_asked = |_, txn: TxnId| sessions.contains(&txn.session());
        state.table.queues(is_asked)
    }

    /// See [`LockTable::listed`].
    pub fn listed(&self, with_held: bool) -> Vec<txn::ListedLock> {
        self.state.lock().table.listed(with_held)
    }

    /// All waits that were there at the last call already.
    pub fn long_waits(&self) -> Vec<Queue> {
        let mut state = self.state.lock();
        let next = state.table.next_ticket();
        let looked_at = std::mem::replace(&mut state.looked_at, next);
        state.table.queues(|ticket, _| ticket < looked_at)
    }

    /// See [`LockTable::let_pass`].
    pub fn let_pass(&self, ticket: Ticket) {
        let mut state = self.state.lock();
        let granted = state.table.let_pass(ticket);
        state.wake(granted);
    }

    /// Ends a wait because of a deadlock that the table does not see. One that is over already stays as it is.
    pub fn end_wait(&self, ticket: Ticket, deadlock: Error) {
        if self.state.lock().fail(ticket, deadlock) {
            self.metrics.deadlocks.increment(1);
        }
    }

    /// Ends the waits in a shard that has left this store, or whose lease has. A search for deadlocks may not ask here any more.
    pub fn end_waits_in(&self, shard: &ShardDescriptor) {
        let mut state = self.state.lock();
        for ticket in state.table.tickets_for(|key| shard.holds(key)) {
            state.fail(ticket, lease_moved());
        }
    }

    /// See [`LockTable::has_any`].
    pub fn has_any(&self, start: &[u8], end: Option<&[u8]>) -> bool {
        self.state.lock().table.has_any(start, end)
    }

    /// See [`LockTable::holders`].
    pub fn holders(&self, start: &[u8], end: Option<&[u8]>) -> Vec<TxnId> {
        self.state.lock().table.holders(start, end)
    }

    /// The [`LockTable::holders`] and the [`LockTable::waiters`] of one moment. Some may be named twice.
    pub fn holders_and_waiters(&self, start: &[u8], end: Option<&[u8]>) -> Vec<TxnId> {
        let table = &self.state.lock().table;
        [table.holders(start, end), table.waiters(start, end)].concat()
    }

    /// See [`LockTable::holds_any`].
    pub fn holds_any(&self, txn: TxnId, start: &[u8], end: Option<&[u8]>) -> bool {
        self.state.lock().table.holds_any(txn, start, end)
    }

    /// See [`LockTable::is_newcomer`].
    pub fn is_newcomer(&self, txn: TxnId, start: &[u8], end: Option<&[u8]>) -> bool {
        self.state.lock().table.is_newcomer(txn, start, end)
    }

    /// Whether the transaction holds or waits for any lock here.
    pub fn is_known(&self, txn: TxnId) -> bool {
        self.state.lock().table.is_known(txn)
    }

    /// See [`LockTable::has_lost_locks`].
    pub fn has_lost_locks(&self, txn: TxnId) -> bool {
        self.state.lock().table.has_lost_locks(txn)
    }

    /// See [`LockTable::transactions`].
    pub fn transactions(&self) -> usize {
        self.state.lock().table.transactions()
    }

    /// Keys locked, and waiters.
    pub fn counts(&self) -> (usize, usize) {
        let state = self.state.lock();
        (state.table.len(), state.table.waiting())
    }
}

/// A place in a queue, left when dropped.
struct Place {
    manager: Arc<LockManager>,
    ticket: Ticket,
}

impl Drop for Place {
    fn drop(&mut self) {
        self.manager.metrics.locks_waiting.decrement(1);
        let mut state = self.manager.state.lock();
        state.waiters.remove(&self.ticket);
        let granted = state.table.cancel(self.ticket);
        state.wake(granted);
    }
}

fn not_granted(policy: WaitPolicy) -> Result<bool> {
    let message = match policy {
        WaitPolicy::SkipLocked => return Ok(false),
        WaitPolicy::NoWait => "could not obtain lock on row",
        WaitPolicy::Wait { .. } => "canceling statement due to lock timeout",
    };
    Err(Error::new(SqlState::LOCK_NOT_AVAILABLE, message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use sharding::{Replica, ShardMap};
    use types::{StoreId, key};

    #[test]
    fn a_wait_that_is_taken_out_of_its_queue_is_answered() {
        let ways: [fn(&LockManager); 2] = [
            |locks| locks.unlock_all([TxnId(2)]),
            |locks| {
                locks.end_waits_in(&ShardMap::single(Replica::voter(StoreId(1), 1)).shards()[0])
            },
        ];
        for take_out in ways {
            let (clock, metrics) = (
                txn::testing::still_env(1, 0).clock,
                Arc::new(Metrics::new()),
            );
            let locks = Arc::new(LockManager::new(LockLimits::default(), clock, metrics));
            let policy = WaitPolicy::Wait {
                deadline_nanos: None,
            };
            let [held, waiting] =
                [1, 2].map(|txn| locks.lock(TxnId(txn), b"a", LockMode::Update, policy));
            assert_eq!(held.now_or_never(), Some(Ok(true)));
            take_out(&locks);
            assert_eq!(waiting.now_or_never(), Some(Err(lease_moved())));
            assert_eq!(locks.counts(), (1, 0));
        }
    }

    #[test]
    fn nowait_waits_for_a_pool_and_not_for_its_heirs() {
        let clock = txn::testing::still_env(1, 0).clock;
        let locks = LockManager::new(LockLimits::default(), clock, Arc::new(Metrics::new()));
        let (locks, pool, heir) = (Arc::new(locks), TxnId::of_pool(7), TxnId(1));
        let prefix = key::index_prefix(key::LOCKS_TABLE_ID, key::TABLE_LOCKS_INDEX_ID);
        let [used, idle] = [1, 2].map(|table| Key::from([&prefix[..], &[table]].concat()));
        let at_once = |txn, table: &Key, mode| locks.lock(txn, table, mode, WaitPolicy::NoWait);
        for table in [&used, &idle] {
            let granted = at_once(pool, table, LockMode::KeyShare);
            assert_eq!(granted.now_or_never(), Some(Ok(true)));
        }
        assert!(locks.inherit(pool, &[(heir, vec![used.clone()])]));

        let refused = at_once(TxnId(2), &used, LockMode::Update);
        assert!(matches!(refused, MaybeReady::Ready(Some(Err(_)))));
        let waiting = at_once(TxnId(2), &idle, LockMode::Update);
        assert_eq!(locks.counts().1, 1);
        locks.unlock_all([pool]);
        assert_eq!(waiting.now_or_never(), Some(Ok(true)));
        assert!(
            !locks.inherit(pool, &[(heir, vec![idle])]),
            "it is too late"
        );
    }
}

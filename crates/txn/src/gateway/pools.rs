//! Lock pools: the short transactions of a busy gateway hold their tables' locks together (decision 47).
//!
//! A writer locks each of its tables in the system shard, and has those locks confirmed before it commits. At another node that is
//! an exchange for each table and one for the commit, all to one store of the cluster. So a gateway that is asked for many such locks
//! takes them under a name of its own, and its transactions become *members* without any exchange.
//!
//! ```text
//!   locked, promised ──► takes members ──► waits for them to end ──► those that are left ──► released
//!                        for OPEN          for as long again         inherit their locks
//! ```
//!
//! # What it guarantees
//! - **A member's tables are locked until it ends.** The pool is released only when each member has ended, has inherited its locks,
//!   or is known to have lost them, and then cannot commit. A commit stands on the pool's promise as it would on one of its own.
//! - **Nobody waits for a pool for long,** whatever its members do: only those that are committing keep their tables beyond three times [`OPEN`], and they
//!   wait for no lock. The next pool takes no lock that another transaction waits for. So definitions get their turn, and whoever is in
//!   a deadlock soon holds its locks under its own name, where the search finds it.
//!
//! A pool may hold a table that none of its members uses. To the store it is a transaction, but one that NOWAIT waits for, up to [`POOL_LIFE`].

use super::asking::Shared;
use super::commit::{locks, locks_lost};
use super::search::PATIENCE;
use super::touched::Touch;
use crate::advisory::is_name_of_locks;
use crate::kv::{Key, LockMode, TxnId};
use crate::shard_server::{Failure, Heir, InheritRequest, PROMISE};
use futures::channel::oneshot;
use futures::future::{Either, select};
use parking_lot::Mutex;
use rustc_hash::FxHashSet;
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use types::{Result, Timestamp, key};

/// How long a pool takes members.
const OPEN: Duration = Duration::from_millis(40);
/// The longest that a pool is in the way of a lock, unless the network is slow, or the commit of a member that has that lock.
pub const POOL_LIFE: Duration = Duration::from_millis(200);
/// The next pool is asked for so long before one closes: two round trips of busy nodes.
const AHEAD: Duration = Duration::from_millis(8);
/// Requests for locks are counted for so long, and those of the time before are kept for as long again.
const WINDOW: Duration = Duration::from_millis(250);
/// Requests in two windows from which on pools take fewer calls than they spare.
const BUSY_REQUESTS: u32 = 48;
/// Tables that are counted in a window, and that a pool has.
const MOST_TABLES: usize = 128;

/// See the module. One for a gateway.
#[derive(Default)]
pub(super) struct Pools {
    /// Whether a transaction may be a member. Spares the mutex.
    any: AtomicBool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The newest is the last.
    pools: Vec<Pool>,
    is_opening: bool,
    demand: Demand,
    /// Members that have not inherited their locks, and have not ended.
    lost: FxHashSet<TxnId>,
}

struct Pool {
    name: TxnId,
    /// Where its locks are, with their lease.
    touch: Touch,
    /// Sorted.
    tables: Vec<Key>,
    /// By the monotonic clock.
    closes_nanos: u64,
    promised: Timestamp,
    members: BTreeMap<TxnId, Member>,
    /// Dropped to close it before its time.
    stays_open: Option<oneshot::Sender<()>>,
    /// Dropped when the last member has gone.
    emptied: Option<oneshot::Sender<()>>,
}

#[derive(Default)]
struct Member {
    tables: SmallVec<[Key; 4]>,
    /// The store may have given it the locks under its own name.
    is_heir: bool,
    is_committing: bool,
}

/// How often the lock of each table was asked for, in this window and in the one before.
#[derive(Default)]
struct Demand {
    windows: [BTreeMap<Key, u32>; 2],
    ends_nanos: u64,
}

fn nanos(time: Duration) -> u64 {
    time.as_nanos() as u64
}

impl Demand {
    fn count(&mut self, table: &[u8], now_nanos: u64) {
        let [current, before] = &mut self.windows;
        if now_nanos >= self.ends_nanos {
            *before = std::mem::take(current);
            if now_nanos >= self.ends_nanos + nanos(WINDOW) {
                before.clear();
            }
            self.ends_nanos = now_nanos + nanos(WINDOW);
        }
        if let Some(count) = current.get_mut(table) {
            *count += 1;
        } else if current.len() < MOST_TABLES {
            current.insert(Key::copy_from_slice(table), 1);
        }
    }

    /// The tables for the next pool, sorted. `None`: it would not pay.
    fn tables(&self) -> Option<Vec<Key>> {
        let counts = || self.windows.iter().flatten();
        if counts().map(|(_, count)| count).sum::<u32>() < BUSY_REQUESTS {
            return None;
        }
        let mut tables = Vec::from_iter(counts().map(|(table, _)| table.clone()));
        tables.sort_unstable();
        tables.dedup();
        tables.truncate(MOST_TABLES);
        Some(tables)
    }
}

impl Pool {
    fn find(&self, table: &[u8]) -> Option<&Key> {
        let place = self.tables.binary_search_by(|it| it[..].cmp(table));
        Some(&self.tables[place.ok()?])
    }

    fn remove(&mut self, txn: TxnId) {
        if self.members.remove(&txn).is_some() && self.members.is_empty() {
            self.emptied = None;
        }
    }
}

impl Pools {
    /// `None`: no transaction is a member.
    fn with<T>(&self, act: impl FnOnce(&mut State) -> T) -> Option<T> {
        self.any.load(Ordering::SeqCst).then(|| {
            let mut state = self.state.lock();
            let done = act(&mut state);
            let any = !state.pools.is_empty() || !state.lost.is_empty();
            self.any.store(any, Ordering::SeqCst);
            done
        })
    }

    fn with_pool<T>(&self, name: TxnId, act: impl FnOnce(&mut Pool) -> T) -> Option<T> {
        self.with(|state| state.pools.iter_mut().find(|it| it.name == name).map(act))?
    }

    /// Before the transaction's touches are read for its commit. Whether that stands on a pool.
    pub(super) fn begin_commit(&self, txn: TxnId) -> bool {
        let is_member = self.with(|state| {
            let mut is_member = state.lost.contains(&txn);
            for pool in &mut state.pools {
                if let Some(member) = pool.members.get_mut(&txn) {
                    (member.is_committing, is_member) = (true, true);
                }
            }
            is_member
        });
        is_member == Some(true)
    }

    /// Before the touches of a transaction that has ended are taken. Whether a store may have given it locks meanwhile.
    pub(super) fn leave(&self, txn: TxnId) -> bool {
        let is_heir = self.with(|state| {
            let mut is_heir = state.lost.remove(&txn);
            for pool in &mut state.pools {
                is_heir |= pool.members.get(&txn).is_some_and(|it| it.is_heir);
                pool.remove(txn);
            }
            is_heir
        });
        is_heir == Some(true)
    }

    /// Some locks of a transaction that goes on. Those that it is about to inherit stay until its end.
    pub(super) fn unlock(&self, txn: TxnId, keys: &[Key]) {
        self.with(|state| {
            for pool in &mut state.pools {
                if let Some(member) = pool.members.get_mut(&txn).filter(|it| !it.is_heir) {
                    member.tables.retain(|table| !keys.contains(table));
                    if member.tables.is_empty() {
                        pool.remove(txn);
                    }
                }
            }
        });
    }

    /// The pools of which the transaction is a member, with what they were promised.
    fn of(&self, txn: TxnId) -> Result<SmallVec<[(TxnId, Timestamp); 2]>> {
        let found = self.with(|state| {
            if state.lost.contains(&txn) {
                return Err(locks_lost("The locks of its tables could not be kept."));
            }
            let own = state
                .pools
                .iter()
                .filter(|it| it.members.contains_key(&txn));
            Ok(own.map(|pool| (pool.name, pool.promised)).collect())
        });
        found.unwrap_or(Ok(SmallVec::new()))
    }

    /// A transaction of this gateway wants more of a table than its writers do. Whether it is a member itself.
    pub(super) fn make_way(&self, txn: TxnId, table: &[u8]) -> bool {
        let is_member = self.with(|state| {
            for window in &mut state.demand.windows {
                window.remove(table);
            }
            let pools = state.pools.iter_mut();
            for pool in pools.filter(|pool| pool.find(table).is_some()) {
                pool.stays_open = None;
            }
            state.pools.iter().any(|it| it.members.contains_key(&txn))
        });
        is_member == Some(true)
    }
}

impl Shared {
    /// Whether the transaction holds the key in `KeyShare` mode now, through a pool. If not, it asks the store.
    pub(super) fn join_pool(self: &Arc<Self>, txn: TxnId, key: &[u8]) -> bool {
        if !key::is_table_lock(key) || is_name_of_locks(txn) {
            return false;
        }
        let router = self.router.load();
        let route = router.route(key);
        // In an only shard the locks of tables travel with those of rows.
        if route.holder == Some(self.store) || route.shard.end.is_none() {
            return false;
        }
        let now = self.env.clock.monotonic_nanos();
        let mut guard = self.pools.state.lock();
        let state = &mut *guard;
        state.demand.count(key, now);
        // Also through a pool that has closed. The store would queue it behind a definition that waits for this very pool.
        let mut own = state.pools.iter().filter_map(|it| it.members.get(&txn));
        if own.any(|member| !member.is_heir && member.tables.iter().any(|table| table[..] == *key))
        {
            return true;
        }
        let open = state.pools.last_mut().filter(|it| now < it.closes_nanos);
        let is_due = (open.as_ref()).is_none_or(|it| now + nanos(AHEAD) >= it.closes_nanos);
        let joined = open.and_then(|pool| {
            let table = pool.find(key)?.clone();
            let member = pool.members.entry(txn).or_default();
            if !member.is_heir && !member.tables.contains(&table) {
                member.tables.push(table);
            }
            (!member.is_heir).then_some(())
        });
        if is_due
            && !state.is_opening
            && let Some(tables) = state.demand.tables()
        {
            state.is_opening = true;
            drop(guard);
            let life = Arc::clone(self).keep_pool(tables);
            self.env.spawn.spawn("lock-pool", Box::pin(life));
        }
        joined.is_some()
    }

    /// The life of one pool.
    async fn keep_pool(self: Arc<Self>, tables: Vec<Key>) {
        let name = TxnId::of_pool(self.env.rng.next_u64());
        let (stays_open, closes) = oneshot::channel();
        let pool = self.open_pool(name, &tables, stays_open).await;
        let is_open = pool.is_some();
        {
            let mut state = self.pools.state.lock();
            state.is_opening = false;
            // What was in the way may be so for long: these tables have to be asked for often again.
            let locked = pool.as_ref().map_or(0, |pool| pool.tables.len());
            for window in &mut state.demand.windows {
                window.retain(|table, _| is_open && tables.get(locked) != Some(table));
            }
            state.pools.extend(pool);
            self.pools.any.fetch_or(is_open, Ordering::SeqCst);
        }
        if is_open {
            select(closes, self.env.clock.sleep(OPEN)).await;
            if self.is_used_after_a_while(name).await {
                self.inherit_from(name, None).await;
            }
            while self.is_used_after_a_while(name).await {
                self.release_unused(name).await;
            }
            self.pools
                .with(|state| state.pools.retain(|pool| pool.name != name));
        }
        self.unlock_all(name);
    }

    /// With the tables before the first that would have to be waited for.
    async fn open_pool(
        self: &Arc<Self>,
        name: TxnId,
        tables: &[Key],
        stays_open: oneshot::Sender<()>,
    ) -> Option<Pool> {
        let locked = self.lock_rows(name, tables, LockMode::KeyShare)?;
        let tables = tables[..locked.await.ok()?.len()].to_vec();
        let touch = *self.touched.of(name).first()?;
        // A store of an earlier release refuses this, and could not let members inherit either.
        let promised = self.ask_to_inherit(name, touch, Vec::new()).await.ok()?;
        Some(Pool {
            name,
            touch,
            tables,
            closes_nanos: self.env.clock.monotonic_nanos() + nanos(OPEN),
            promised,
            members: BTreeMap::new(),
            stays_open: Some(stays_open),
            emptied: None,
        })
    }

    /// It takes no more members. Returns once it has none, or after [`OPEN`].
    async fn is_used_after_a_while(&self, name: TxnId) -> bool {
        let (sender, emptied) = oneshot::channel();
        self.pools.with_pool(name, |pool| {
            pool.closes_nanos = 0;
            pool.emptied = Some(sender).filter(|_| !pool.members.is_empty());
        });
        let ended = select(emptied, self.env.clock.sleep(OPEN)).await;
        matches!(ended, Either::Right(_))
    }

    /// A commit that is slow keeps only its own tables.
    async fn release_unused(&self, name: TxnId) {
        let unused = self.pools.with_pool(name, |pool| {
            let members = &pool.members;
            let is_unused = |table: &mut Key| !members.values().any(|it| it.tables.contains(table));
            let tables = Vec::from_iter(pool.tables.extract_if(.., is_unused));
            (pool.touch, tables)
        });
        // The call comes first, since its clock is above the commits of the members that have left.
        if let Some((touch, tables)) = unused.filter(|(_, tables)| !tables.is_empty())
            && self.ask_to_inherit(name, touch, Vec::new()).await.is_ok()
        {
            self.unlock(name, &tables);
        }
    }

    async fn ask_to_inherit(
        &self,
        pool: TxnId,
        touch: Touch,
        heirs: Vec<Heir>,
    ) -> std::result::Result<Timestamp, Failure> {
        let Some(locked_under) = touch.lease else {
            return Err(super::commit::lease_moved());
        };
        let request = InheritRequest {
            pool,
            locked_under,
            heirs,
        };
        self.server(touch.store).inherit(touch.shard, request).await
    }

    /// Has the transaction hold under its own name all that pools hold for it.
    pub(super) async fn inherit(self: &Arc<Self>, txn: TxnId) -> Result<()> {
        for (pool, _) in self.pools.of(txn)? {
            self.inherit_from(pool, Some(txn)).await;
        }
        self.pools.of(txn).map(drop)
    }

    /// Afterwards this member, or else each, has left the pool or is committing.
    async fn inherit_from(self: &Arc<Self>, name: TxnId, only: Option<TxnId>) {
        let gives_up_nanos = self.env.clock.monotonic_nanos() + nanos(PATIENCE);
        while let Some((touch, heirs)) = self.heirs(name, only) {
            let names = Vec::from_iter(heirs.iter().map(|(txn, _)| *txn));
            let answer = self.ask_to_inherit(name, touch, heirs).await;
            if let Err(failure) = &answer
                && let Some(carried) = self.follow_touch(name, touch, failure).await
            {
                self.pools.with_pool(name, |pool| pool.touch = carried);
                continue;
            }
            let may_repeat = matches!(answer, Err(Failure::Unreachable(_)))
                && self.env.clock.monotonic_nanos() < gives_up_nanos;
            if !may_repeat {
                for heir in names {
                    self.inherited(name, heir, touch, answer.is_ok());
                }
                return;
            }
            self.env.clock.sleep(OPEN).await;
        }
    }

    /// `None`: there are none.
    fn heirs(&self, name: TxnId, only: Option<TxnId>) -> Option<(Touch, Vec<Heir>)> {
        self.pools.with_pool(name, |pool| {
            let (lease, mut heirs) = (None, Vec::new());
            for (txn, member) in &mut pool.members {
                if !member.is_committing && only.is_none_or(|only| only == *txn) {
                    member.is_heir = true;
                    // Under the mutex, or this could come after the transaction's end, and stay.
                    self.note_asked(
                        *txn,
                        Touch {
                            lease,
                            ..pool.touch
                        },
                    );
                    heirs.push((*txn, member.tables.to_vec()));
                }
            }
            (!heirs.is_empty()).then_some((pool.touch, heirs))
        })?
    }

    fn inherited(&self, name: TxnId, heir: TxnId, touch: Touch, is_granted: bool) {
        let lease = touch.lease.filter(|_| is_granted);
        let Some(noted) = self.touched.note_if_live(heir, Touch { lease, ..touch }) else {
            // Its release may have come first.
            self.server(touch.store).unlock_all(heir);
            return;
        };
        self.pools.with(|state| {
            let pool = state.pools.iter_mut().find(|pool| pool.name == name)?;
            // A commit that has begun meanwhile knows only of the pool.
            pool.members.get(&heir).filter(|it| !it.is_committing)?;
            pool.remove(heir);
            (!is_granted || noted.is_err()).then(|| state.lost.insert(heir))
        });
    }

    /// Up to when the locks stand that pools hold for a transaction that is committing.
    pub(super) async fn confirm_pools(self: &Arc<Self>, txn: TxnId) -> Result<Timestamp> {
        let mut until = Timestamp::MAX;
        for (name, mut promised) in self.pools.of(txn)? {
            if promised < self.node.now().plus_millis(PROMISE.as_millis() as u64 / 2) {
                let held = locks(&self.router.load(), &self.touched.of(name));
                promised = self.confirm_locks(name, &held).await?;
                self.pools.with_pool(name, |pool| pool.promised = promised);
            }
            until = until.min(promised);
        }
        Ok(until)
    }
}

//! Deadlocks over several stores.
//!
//! A lock table refuses a wait that closes a cycle within it, at once. Of a cycle over several stores each table sees a part
//! only. So every node looks after those who wait at its store:
//!
//! ```text
//!   waits that were here at the last look ──► who holds what they want? ──► all stores: whom do those wait for? ──► …
//!                                                                               until nobody new is named
//! ```
//!
//! # What it guarantees
//! - Transactions that wait for each other wait for twice [`INTERVAL`] and the questions at most, as long as their stores
//!   answer. One that does not is passed over.
//! - Of those who wait for each other one is ended (40P01) at a time, and all nodes choose the same: the one for which most of
//!   them wait, then the one with the highest name. The store at which it waits does it.
//! - Who waits in a cycle only for its turn, as a writer behind a definition that waits itself, is let pass by its store, and
//!   nobody is ended. Only that store can tell it from a wait for a holder, so it is asked to try before any wait is ended.
//! - Some waits are ended before the others of their cycle: first one that has offered to give way ([`crate::LockTable`]), then one
//!   that could not pass; those at different stores in the order above. Other stores leave its store [`SPARED_LOOKS`] more looks, and
//!   as many to one that does not answer.
//! - The answers are of different moments, so a cycle is asked for once more: all its waits must have lasted from before the
//!   first question's end until after the second one's begin.
//! - A wait that is over by the next look is asked about by nobody, and has cost nothing.

use super::asking::Shared;
use crate::deadlock;
use crate::kv::{Key, TxnId};
use crate::lock_table::{Queue, Ticket, Waiting, gives_way};
use crate::shard_server::{Answer, ShardServer};
use futures::future::{Either, join_all, select};
use rustc_hash::{FxHashMap, FxHashSet};
use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;
use types::StoreId;

/// Between two looks.
const INTERVAL: Duration = Duration::from_millis(250);
/// How long a store may take to say whom somebody waits for.
const PATIENCE: Duration = Duration::from_millis(250);

/// A store needs two looks to notice a wait, and some time for its questions.
const SPARED_LOOKS: u32 = 4;

/// At how many looks in a row each wait that may be let pass, or gives way, was found in a cycle.
pub(super) type Spared = FxHashMap<(TxnId, Ticket), u32>;

/// The two ends of a wait.
const WAITING: usize = 0;
const HOLDING: usize = 1;

/// Who waits for whom, as far as it is known. Sessions are meant, whatever names they have their locks under.
#[derive(Default)]
pub(super) struct Graph {
    queues: Vec<Queue>,
    /// How many of the queues are those of this store's long waits: the first ones.
    own: usize,
    /// The sessions at the two ends of each queue.
    sessions: Vec<[Vec<TxnId>; 2]>,
    /// At which queues' ends each session is.
    places: [FxHashMap<TxnId, Vec<usize>>; 2],
    /// Those whose waits are in here, or were asked for.
    known: FxHashSet<TxnId>,
}

/// One wait of a cycle.
pub(super) struct Wait {
    pub(super) waiting: Waiting,
    key: Key,
    blocking: TxnId,
    /// See [`Graph::waiting_for`].
    awaited_by: usize,
    /// It is one of this store's long waits.
    is_own: bool,
}

impl Wait {
    fn lasts_in(&self, queues: &[Queue]) -> bool {
        let is_same = |queue: &Queue| {
            let mut holders = queue.holders.iter();
            queue.key == self.key
                && queue.waiting.contains(&self.waiting)
                && holders.any(|holder| holder.session() == self.blocking)
        };
        queues.iter().any(is_same)
    }

    fn may_pass(&self) -> bool {
        may_pass(&self.key, &self.waiting)
    }

    /// The highest of a cycle is ended first. `None`: it has no precedence.
    fn precedence(&self) -> Option<(bool, usize, TxnId)> {
        let gives_way = gives_way(&self.key, self.waiting.mode);
        let rank = (gives_way, self.awaited_by, self.waiting.txn.session());
        (gives_way || self.may_pass()).then_some(rank)
    }
}

/// Whether it may be that no holder is in the way: the key is granted in turn, and the lock can be shared.
fn may_pass(key: &[u8], waiting: &Waiting) -> bool {
    !types::key::is_row_lock(key) && !waiting.mode.conflicts_with(waiting.mode)
}

/// Whether a cycle is left to another store or a later look, at which another wait than its first may pass or be ended.
/// `blocked`: the waits that could not pass. Counts this look in `now`.
pub(super) fn is_spared(
    cycle: &[Wait],
    blocked: &[Queue],
    before: &Spared,
    now: &mut Spared,
) -> bool {
    let mut is_spared = false;
    let comes_first = |wait: &&Wait| {
        wait.precedence() > cycle[0].precedence() || (wait.may_pass() && !wait.lasts_in(blocked))
    };
    for wait in cycle.iter().filter(|it| !it.is_own).filter(comes_first) {
        let name = (wait.waiting.txn, wait.waiting.ticket);
        let looks = before.get(&name).map_or(1, |looks| looks + 1);
        now.insert(name, looks);
        is_spared |= looks <= SPARED_LOOKS;
    }
    is_spared
}

impl Graph {
    pub(super) fn new(own: Vec<Queue>) -> Self {
        let mut graph = Graph {
            own: own.len(),
            ..Graph::default()
        };
        graph.add(own);
        graph
    }

    pub(super) fn add(&mut self, queues: Vec<Queue>) {
        for queue in queues {
            let waiting = queue.waiting.iter().map(|waiting| waiting.txn.session());
            let holding = queue.holders.iter().map(|holder| holder.session());
            let ends: [Vec<TxnId>; 2] = [waiting.collect(), holding.collect()];
            for (places, end) in self.places.iter_mut().zip(&ends) {
                for session in end {
                    places.entry(*session).or_default().push(self.queues.len());
                }
            }
            self.known.extend(&ends[WAITING]);
            self.sessions.push(ends);
            self.queues.push(queue);
        }
    }

    /// Those who keep others waiting, and may wait themselves. Each is named once.
    pub(super) fn unknown(&mut self) -> Vec<TxnId> {
        let holders = self.places[HOLDING].keys();
        let new = holders.filter(|session| self.known.insert(**session));
        let mut new: Vec<TxnId> = new.copied().collect();
        new.sort_unstable();
        new
    }

    /// Those whom a session waits for, directly or not; the other way round, those who wait for it. Each comes with the
    /// session before it on the shortest way there, and the queue between the two.
    fn follow(&self, start: TxnId, end: usize) -> FxHashMap<TxnId, (TxnId, usize)> {
        let mut reached = FxHashMap::default();
        let mut crossed = FxHashSet::default();
        let mut next = VecDeque::from([start]);
        while let Some(session) = next.pop_front() {
            for at in self.places[end].get(&session).into_iter().flatten() {
                // Whoever has crossed it has reached all but itself, and was reached itself, unless it was the first.
                if session != start && !crossed.insert(*at) {
                    continue;
                }
                for other in &self.sessions[*at][1 - end] {
                    if *other != session && !reached.contains_key(other) {
                        reached.insert(*other, (session, *at));
                        next.push_back(*other);
                    }
                }
            }
        }
        reached
    }

    /// The sessions that wait for this one and that it waits for, with itself. Empty if it is in no cycle.
    fn group(&self, session: TxnId) -> FxHashSet<TxnId> {
        let ahead = self.follow(session, WAITING);
        if !ahead.contains_key(&session) {
            return FxHashSet::default();
        }
        let behind = self.follow(session, HOLDING);
        let group = ahead.into_keys().filter(|other| behind.contains_key(other));
        group.collect()
    }

    /// How many of its group wait for a session.
    fn waiting_for(&self, holder: TxnId, group: &FxHashSet<TxnId>) -> usize {
        let places = self.places[HOLDING].get(&holder).into_iter().flatten();
        let waiting = places.flat_map(|at| &self.sessions[*at][WAITING]);
        let others = waiting.filter(|other| **other != holder && group.contains(*other));
        others.count()
    }

    /// Whom to end, of each group that waits for each other.
    fn victims(&self) -> Vec<TxnId> {
        let mut sessions: Vec<TxnId> = self.places[WAITING].keys().copied().collect();
        sessions.sort_unstable();
        let mut placed = FxHashSet::default();
        let mut victims = Vec::new();
        for session in sessions {
            if placed.contains(&session) {
                continue;
            }
            let group = self.group(session);
            let rank = |it: &&TxnId| (self.waiting_for(**it, &group), **it);
            victims.extend(group.iter().max_by_key(rank));
            placed.extend(group);
        }
        victims
    }

    /// This store's waits that are part of a cycle, and may be only for their turn.
    pub(super) fn passing(&self) -> Vec<Waiting> {
        let mut passing = Vec::new();
        for queue in &self.queues[..self.own] {
            for waiting in queue.waiting.iter().filter(|it| may_pass(&queue.key, it)) {
                let session = waiting.txn.session();
                if self.follow(session, WAITING).contains_key(&session) {
                    passing.push(*waiting);
                }
            }
        }
        passing
    }

    /// The cycles that are to be broken at this store. Each begins with the wait that is to end.
    pub(super) fn cycles(&self) -> Vec<Vec<Wait>> {
        let victims = self.victims().into_iter();
        let cycles = victims.filter_map(|victim| self.cycle(victim));
        cycles.collect()
    }

    /// As [`Graph::cycles`], after those that begin with a wait that gives way, and with one of [`Graph::passing`]. Once one is
    /// broken, the others through the same wait no longer last.
    pub(super) fn cycles_in_turn(&self) -> Vec<Vec<Wait>> {
        let giving_way = self.queues[..self.own].iter().flat_map(|queue| {
            (queue.waiting.iter().copied()).filter(|it| gives_way(&queue.key, it.mode))
        });
        let first = (giving_way.chain(self.passing()))
            .filter_map(|waiting| self.cycle(waiting.txn.session()));
        first.chain(self.cycles()).collect()
    }

    /// The shortest way from a session back to itself. `None`: it begins at another store.
    fn cycle(&self, start: TxnId) -> Option<Vec<Wait>> {
        let reached = self.follow(start, WAITING);
        let group = self.group(start);
        let mut cycle = Vec::new();
        let mut blocking = start;
        loop {
            let (session, at) = *reached.get(&blocking)?;
            let queue = &self.queues[at];
            let mut waiting = queue.waiting.iter();
            cycle.push(Wait {
                waiting: *waiting.find(|it| it.txn.session() == session)?,
                key: queue.key.clone(),
                blocking,
                awaited_by: self.waiting_for(session, &group),
                is_own: at < self.own,
            });
            if session == start {
                cycle.reverse();
                return cycle[0].is_own.then_some(cycle);
            }
            blocking = session;
        }
    }
}

impl Shared {
    /// One look.
    pub(super) async fn end_deadlocks(&self, spared: &mut Spared) {
        let before = std::mem::take(spared);
        let waits = self.local.long_waits();
        if waits.is_empty() {
            return;
        }
        let stores = self.stores();
        if stores.len() == 1 {
            return;
        }
        let mut graph = Graph::new(waits);
        loop {
            let unknown = graph.unknown();
            if unknown.is_empty() {
                break;
            }
            graph.add(self.waits_at(&stores, |it| it.waits(&unknown)).await);
        }
        let mut cycles = graph.cycles_in_turn();
        let passing = graph.passing();
        if !passing.is_empty() {
            let blocked = self.local.let_pass(&passing).await.unwrap_or_default();
            let has_passed = |it: &Wait| it.is_own && it.may_pass() && !it.lasts_in(&blocked);
            cycles.retain(|cycle| !cycle.iter().any(has_passed));
        }
        let elsewhere = cycles
            .iter()
            .flatten()
            .filter(|it| !it.is_own && it.may_pass());
        let passing: Vec<Waiting> = elsewhere.map(|it| it.waiting).collect();
        let blocked = match passing.is_empty() {
            true => Vec::new(),
            false => self.waits_at(&stores, |it| it.let_pass(&passing)).await,
        };
        for cycle in cycles {
            if is_spared(&cycle, &blocked, &before, spared) {
                continue;
            }
            let all: Vec<TxnId> = cycle.iter().map(|wait| wait.waiting.txn).collect();
            let now = self.waits_at(&stores, |it| it.waits(&all)).await;
            if cycle.iter().all(|wait| wait.lasts_in(&now)) {
                let waits = cycle.iter().map(|wait| deadlock::Wait {
                    waiting: wait.waiting.txn,
                    mode: wait.waiting.mode,
                    key: &wait.key,
                    blocking: wait.blocking,
                });
                let error = deadlock::error(waits);
                self.local.end_wait(&cycle[0].waiting, error);
            }
        }
    }

    /// All that have a replica, as far as is known.
    fn stores(&self) -> BTreeSet<StoreId> {
        let router = self.router.load();
        let shards = router.map().shards().iter();
        let replicas = shards.flat_map(|shard| &shard.replicas);
        let stores = replicas.map(|replica| replica.store);
        stores.chain([self.store]).collect()
    }

    async fn waits_at(
        &self,
        stores: &BTreeSet<StoreId>,
        ask: impl Fn(&dyn ShardServer) -> Answer<Vec<Queue>>,
    ) -> Vec<Queue> {
        let calls = stores.iter().map(|store| {
            let answer = ask(&*self.server(*store));
            let timeout = self.env.clock.sleep(PATIENCE);
            async move {
                match select(answer, timeout).await {
                    Either::Left((Ok(queues), _)) => queues,
                    _ => Vec::new(),
                }
            }
        });
        join_all(calls).await.concat()
    }
}

/// Runs until the gateway is gone.
pub(super) async fn run(shared: Weak<Shared>) {
    let mut spared = Spared::default();
    loop {
        let Some(clock) = shared.upgrade().map(|shared| Arc::clone(&shared.env.clock)) else {
            return;
        };
        clock.sleep_about(INTERVAL).await;
        if let Some(shared) = shared.upgrade() {
            shared.end_deadlocks(&mut spared).await;
        }
    }
}

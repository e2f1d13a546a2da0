//! Deadlocks among the waits of one table.

use super::{Entry, Key, LockTable, Ticket};
use crate::deadlock;
use crate::kv::{LockMode, TxnId};
use rustc_hash::FxHashMap;
use smallvec::SmallVec;
use std::sync::Arc;
use types::Error;

/// Whether such a wait is the first of a cycle to be ended.
pub(crate) fn gives_way(key: &[u8], mode: LockMode) -> bool {
    mode == LockMode::Exclusive && types::key::is_table_lock(key)
}

impl LockTable {
    /// The waits that have given way to others, each with its error. To be asked whenever [`LockTable::take_passed`] is.
    pub fn take_refused(&mut self) -> Vec<(Ticket, Error)> {
        std::mem::take(&mut self.refused)
    }

    /// After locks were imposed on a transaction that may be waiting: breaks the cycles that cost no transaction.
    pub fn untie_cycles_of(&mut self, txn: TxnId) {
        while self.find_cycle(txn).is_some_and(|it| self.untie(&it, None)) {}
    }

    /// Lets one wait of a cycle pass, or refuses one that gives way. `false`: there is none, but perhaps the one that is `asking`.
    pub(super) fn untie(&mut self, cycle: &[Edge], asking: Option<Ticket>) -> bool {
        let mut passing = cycle.iter().map(|edge| self.let_pass(edge.ticket));
        if let Some(passed) = passing.find(|passed| !passed.is_empty()) {
            self.passed.extend(passed);
            return true;
        }
        let first = cycle.iter().find(|it| gives_way(&it.key, it.mode));
        let Some(edge) = first.filter(|it| Some(it.ticket) != asking) else {
            return false;
        };
        let (granted, error) = (
            self.cancel(edge.ticket),
            deadlock::error(cycle.iter().map(Edge::wait)),
        );
        self.passed.extend(granted);
        self.refused.push((edge.ticket, error));
        true
    }

    /// What a transaction waits for, under all names of its session.
    pub(super) fn waits_of(&self, txn: TxnId) -> SmallVec<[Ticket; 1]> {
        if self.has_relatives {
            let waits = self.waits.iter();
            let own = waits.filter(|(_, (waiting, _))| waiting.is_relative_of(txn));
            return own.map(|(ticket, _)| *ticket).collect();
        }
        let held = self.transactions.get(&txn);
        held.map_or_else(SmallVec::new, |held| held.waiting.clone())
    }

    /// A path of waits from `start` back to itself.
    pub(super) fn find_cycle(&self, start: TxnId) -> Option<Vec<Edge>> {
        if self.waits.len() < 2 {
            return None;
        }
        // How each transaction was reached: the edge that led to it.
        let mut reached: FxHashMap<TxnId, Edge> = FxHashMap::default();
        // For which mode each key's blockers were looked at, and for how many that wait.
        let mut walked: FxHashMap<&Key, SmallVec<[(LockMode, usize); 2]>> = FxHashMap::default();
        let mut stack = vec![start];
        while let Some(txn) = stack.pop() {
            for ticket in &self.waits_of(txn) {
                let Some((_, key)) = self.waits.get(ticket) else {
                    continue;
                };
                let Some(entry) = self.keys.get(key) else {
                    continue;
                };
                let Some(place) = entry.queue.iter().position(|w| w.ticket == *ticket) else {
                    continue;
                };
                let waiter = &entry.queue[place];
                let ahead = Entry::ahead(key, place, waiter.upgrade);
                // Many wait for a row that is written much. Who waits for a stronger lock, and holds none, waits for all
                // that those ahead of it wait for.
                let walked = walked.entry(key).or_default();
                let mut before = walked.iter();
                if before.any(|(mode, count)| *mode >= waiter.mode && *count >= ahead) {
                    continue;
                }
                if !waiter.upgrade && entry.spanning.is_empty() {
                    walked.push((waiter.mode, ahead));
                }
                for blocker in entry.blockers((waiter.txn, waiter.mode), ahead) {
                    let edge = Edge {
                        ticket: *ticket,
                        waiting: waiter.txn,
                        mode: waiter.mode,
                        key: Arc::clone(key),
                        blocking: blocker,
                    };
                    if blocker.is_relative_of(start) {
                        return Some(path(&reached, start, edge));
                    }
                    let reached = reached.entry(blocker.relative(0));
                    if let std::collections::hash_map::Entry::Vacant(new) = reached {
                        new.insert(edge);
                        stack.push(blocker);
                    }
                }
            }
        }
        None
    }
}

/// One wait of the waits-for graph.
pub(super) struct Edge {
    pub(super) ticket: Ticket,
    waiting: TxnId,
    mode: LockMode,
    key: Key,
    pub(super) blocking: TxnId,
}

impl Edge {
    pub(super) fn wait(&self) -> deadlock::Wait<'_> {
        deadlock::Wait {
            waiting: self.waiting,
            mode: self.mode,
            key: &self.key,
            blocking: self.blocking,
        }
    }
}

fn path(reached: &FxHashMap<TxnId, Edge>, start: TxnId, last: Edge) -> Vec<Edge> {
    let mut at = last.waiting;
    let mut edges = vec![last];
    while !at.is_relative_of(start) {
        let Some(edge) = reached.get(&at.relative(0)) else {
            break;
        };
        at = edge.waiting;
        edges.push(Edge {
            ticket: edge.ticket,
            waiting: edge.waiting,
            mode: edge.mode,
            key: Arc::clone(&edge.key),
            blocking: edge.blocking,
        });
    }
    edges.reverse();
    edges
}

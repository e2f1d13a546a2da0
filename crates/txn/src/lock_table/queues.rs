//! Who waits for whom, told to those who look for deadlocks over several stores, and the way out of those that only a queue's order makes.

use super::{Entry, Key, LockTable, Ticket};
use crate::kv::{self, LockMode, TxnId};
use std::collections::{BTreeMap, BTreeSet};

/// In their order.
const MODES: [LockMode; 6] = [
    LockMode::Probe,
    LockMode::KeyShare,
    LockMode::Share,
    LockMode::NoKeyUpdate,
    LockMode::Update,
    LockMode::Exclusive,
];

/// Some who wait for a lock, and all who must release theirs before any of them goes on: each waits for each of the others.
///
/// Who waits behind another one waits for the same holders as that one, so nobody waits for anybody who only waits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Queue {
    pub key: kv::Key,
    pub waiting: Vec<Waiting>,
    pub holders: Vec<TxnId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Waiting {
    pub txn: TxnId,
    pub mode: LockMode,
    /// Unique at its store.
    pub ticket: Ticket,
}

/// A lock as views show it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedLock {
    pub key: kv::Key,
    pub txn: TxnId,
    pub mode: LockMode,
    /// `None`: it is granted.
    pub blockers: Option<Vec<TxnId>>,
}

impl LockTable {
    /// All waits; `with_held`: and the locks on tables and on the system's keys, for which all keys are looked at.
    pub fn listed(&self, with_held: bool) -> Vec<ListedLock> {
        let mut keys: BTreeSet<&Key> = self.waits.values().map(|(_, key)| key).collect();
        if with_held {
            keys.extend(self.keys.keys().filter(|key| !types::key::is_row_lock(key)));
        }
        let mut listed = Vec::new();
        for (key, entry) in keys
            .into_iter()
            .filter_map(|key| self.keys.get_key_value(key))
        {
            let lock = |(txn, mode), blockers| ListedLock {
                key: kv::Key::copy_from_slice(key),
                txn,
                mode,
                blockers,
            };
            listed.extend(entry.holders.iter().map(|held| lock(*held, None)));
            for (place, waiter) in entry.queue.iter().enumerate() {
                let wanted = (waiter.txn, waiter.mode);
                let blockers = entry.blockers(wanted, Entry::ahead(key, place, waiter.upgrade));
                listed.push(lock(wanted, Some(blockers.collect())));
            }
        }
        listed
    }

    /// Those of the waiters who are asked for, with whom they wait for.
    pub fn queues(&self, is_asked: impl Fn(Ticket, TxnId) -> bool) -> Vec<Queue> {
        let waits = self.waits.iter();
        let asked = waits.filter(|(ticket, (txn, _))| is_asked(**ticket, *txn));
        let keys: BTreeSet<&Key> = asked.map(|(_, (_, key))| key).collect();
        let entries = keys
            .into_iter()
            .filter_map(|key| Some((key, self.keys.get(key)?)));
        entries
            .flat_map(|(key, entry)| entry.queues(key, &is_asked))
            .collect()
    }

    /// Grants a lock out of turn, unless a holder is in its way. Returns who is granted.
    pub fn let_pass(&mut self, ticket: Ticket) -> Vec<Ticket> {
        let mut granted = Vec::new();
        if let Some((txn, key)) = self.waits.get(&ticket).cloned()
            && let Some(entry) = self.keys.get_mut(&key)
            && entry.waits_only_for_turn(ticket)
        {
            // Its session is about to be a holder, and those wait for no queue.
            for waiter in &mut entry.queue {
                waiter.upgrade |= waiter.txn.is_relative_of(txn);
            }
            self.advance(&key, &mut granted);
        }
        granted
    }

    /// The others whom [`LockTable::acquire`] has granted out of turn. To be asked after each call of it.
    pub fn take_passed(&mut self) -> Vec<Ticket> {
        std::mem::take(&mut self.passed)
    }

    /// The waits under this very name.
    pub fn tickets_of(&self, txn: TxnId) -> Vec<Ticket> {
        let held = self.transactions.get(&txn);
        held.map_or_else(Vec::new, |held| held.waiting.to_vec())
    }

    /// The waits for these keys, the latest first.
    pub fn tickets_for(&self, is_meant: impl Fn(&[u8]) -> bool) -> Vec<Ticket> {
        let meant = self.waits.iter().filter(|(_, (_, key))| is_meant(key));
        let tickets: BTreeSet<Ticket> = meant.map(|(ticket, _)| *ticket).collect();
        tickets.into_iter().rev().collect()
    }

    /// The next wait's.
    pub fn next_ticket(&self) -> Ticket {
        Ticket(self.next_ticket)
    }
}

impl Entry {
    fn waits_only_for_turn(&self, ticket: Ticket) -> bool {
        let waiter = self.queue.iter().find(|it| it.ticket == ticket);
        waiter.is_some_and(|it| self.blockers((it.txn, it.mode), 0).next().is_none())
    }

    fn queues(&self, key: &[u8], is_asked: impl Fn(Ticket, TxnId) -> bool) -> Vec<Queue> {
        // For a lock of each mode that joins here: the strongest one among it and those that it waits behind. Whom that one
        // conflicts with, it waits for.
        let mut strongest = MODES;
        let mut by_mode: BTreeMap<LockMode, Vec<Waiting>> = BTreeMap::new();
        for waiter in &self.queue {
            let mode = match Entry::ahead(key, 1, waiter.upgrade) {
                0 => waiter.mode,
                _ => strongest[waiter.mode as usize],
            };
            for (behind, strongest) in MODES.into_iter().zip(&mut strongest) {
                if behind.conflicts_with(waiter.mode) {
                    *strongest = mode.max(*strongest);
                }
            }
            if is_asked(waiter.ticket, waiter.txn) {
                by_mode.entry(mode).or_default().push(Waiting {
                    txn: waiter.txn,
                    mode: waiter.mode,
                    ticket: waiter.ticket,
                });
            }
        }
        let queue = |(mode, waiting): (LockMode, _)| {
            let holders = self.holders.iter().chain(&self.spanning);
            let conflicts = holders.filter(|(_, held)| held.conflicts_with(mode));
            Queue {
                key: kv::Key::copy_from_slice(key),
                waiting,
                holders: conflicts.map(|(holder, _)| *holder).collect(),
            }
        };
        by_mode.into_iter().map(queue).collect()
    }
}

//! A database of lists by the book, of any of its bugs, and histories of random transactions on it.

use super::{Interval, Isolation, Operation, Outcome, Transaction};
use crate::dice::Dice;

const LISTS: u64 = 4;
const CLIENTS: u64 = 5;
const TRANSACTIONS: u64 = 80;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Bug {
    None,
    /// Appends to lists that have changed since the snapshot are not refused.
    OldLists,
    /// What SERIALIZABLE transactions have read is not looked at again.
    NoValidation,
    /// Snapshots lack some of the newest commits.
    OldSnapshots,
    /// Some commits reach one list only.
    HalfCommits,
}

struct Running {
    seen: Transaction,
    snapshot: u64,
    steps: u64,
}

/// See the module.
struct Database {
    bug: Bug,
    dice: Dice,
    now: u64,
    /// By list: when what was committed.
    lists: Vec<Vec<(u64, u64)>>,
    /// By list: when a SERIALIZABLE transaction has last appended.
    serial_appends: Vec<u64>,
    /// By client.
    running: Vec<Option<Running>>,
    history: Vec<Transaction>,
}

/// What `CLIENTS` clients see, or one alone, and what is there in the end.
pub(super) fn history(
    seed: u64,
    levels: &[Isolation],
    is_serial: bool,
    bug: Bug,
) -> Vec<Transaction> {
    let clients = if is_serial { 1 } else { CLIENTS };
    let mut database = Database {
        bug,
        dice: Dice::new(seed),
        now: 0,
        lists: vec![Vec::new(); LISTS as usize],
        serial_appends: vec![0; LISTS as usize],
        running: (0..clients).map(|_| None).collect(),
        history: Vec::new(),
    };
    while (database.history.len() as u64) < TRANSACTIONS {
        let client = database.dice.below(clients);
        database.step(client, levels);
    }
    // Those that still run are cut off, and were not committed.
    database.running.clear();
    for list in 0..LISTS {
        database.now += 1;
        let at = database.now;
        let values = database.values(list, at);
        let mut last = database.begin(CLIENTS, Isolation::ReadCommitted);
        last.seen.operations.push(Operation::Read { list, values });
        database.end(last, Outcome::Acknowledged);
    }
    database.history
}

impl Database {
    fn begin(&mut self, client: u64, isolation: Isolation) -> Running {
        let begin = self.now;
        let age = match self.bug {
            Bug::OldSnapshots => self.dice.below(20),
            _ => 0,
        };
        Running {
            seen: Transaction {
                client,
                interval: Interval { begin, end: None },
                isolation,
                outcome: Outcome::Unknown,
                operations: Vec::new(),
            },
            snapshot: begin.saturating_sub(age),
            steps: 1 + self.dice.below(4),
        }
    }

    fn end(&mut self, mut txn: Running, outcome: Outcome) {
        self.now += 1;
        txn.seen.outcome = outcome;
        txn.seen.interval.end = (outcome != Outcome::Unknown).then_some(self.now);
        self.history.push(txn.seen);
    }

    fn step(&mut self, client: u64, levels: &[Isolation]) {
        self.now += 1;
        let Some(mut txn) = self.running[client as usize].take() else {
            let level = levels[self.dice.below(levels.len() as u64) as usize];
            let txn = self.begin(client, level);
            self.running[client as usize] = Some(txn);
            return;
        };
        if txn.steps == 0 {
            return self.commit(txn);
        }
        txn.steps -= 1;
        if txn.seen.isolation == Isolation::ReadCommitted {
            txn.snapshot = self.now;
        }
        let list = self.dice.below(LISTS);
        if self.dice.percent(50) {
            let mut values = self.values(list, txn.snapshot);
            values.extend(appended(&txn.seen, list));
            txn.seen.operations.push(Operation::Read { list, values });
        } else {
            let mut others = self.running.iter().flatten();
            let is_locked = others.any(|other| appended(&other.seen, list).next().is_some());
            if is_locked || (self.bug != Bug::OldLists && self.has_changed(list, txn.snapshot)) {
                return self.end(txn, Outcome::Refused);
            }
            let value = self.now;
            txn.seen.operations.push(Operation::Append { list, value });
        }
        self.running[client as usize] = Some(txn);
    }

    fn commit(&mut self, txn: Running) {
        let operations = &txn.seen.operations;
        let appends = operations.iter().filter_map(|operation| match operation {
            Operation::Append { list, value } => Some((*list, *value)),
            Operation::Read { .. } => None,
        });
        let mut appends: Vec<(u64, u64)> = appends.collect();
        let has_changed = |operation: &Operation| match operation {
            Operation::Read { list, .. } => self.serial_appends[*list as usize] > txn.snapshot,
            Operation::Append { .. } => false,
        };
        let is_validated = txn.seen.isolation == Isolation::Serializable
            && self.bug != Bug::NoValidation
            && !appends.is_empty();
        if is_validated && operations.iter().any(has_changed) {
            return self.end(txn, Outcome::Refused);
        }
        // Some clients never hear what became of it.
        let is_told = self.dice.percent(90);
        if is_told || self.dice.percent(50) {
            if self.bug == Bug::HalfCommits && self.dice.percent(30) {
                let first = appends.first().copied();
                appends.retain(|(list, _)| first.is_some_and(|(first, _)| first == *list));
            }
            for (list, value) in appends {
                self.lists[list as usize].push((self.now, value));
                if txn.seen.isolation == Isolation::Serializable {
                    self.serial_appends[list as usize] = self.now;
                }
            }
        }
        let outcome = match is_told {
            true => Outcome::Acknowledged,
            false => Outcome::Unknown,
        };
        self.end(txn, outcome);
    }

    fn values(&self, list: u64, at: u64) -> Vec<u64> {
        let versions = self.lists[list as usize].iter();
        let visible = versions.filter(|(committed, _)| *committed <= at);
        visible.map(|(_, value)| *value).collect()
    }

    fn has_changed(&self, list: u64, since: u64) -> bool {
        let newest = self.lists[list as usize].last();
        newest.is_some_and(|(committed, _)| *committed > since)
    }
}

fn appended(txn: &Transaction, to: u64) -> impl Iterator<Item = u64> {
    txn.operations
        .iter()
        .filter_map(move |operation| match operation {
            Operation::Append { list, value } if *list == to => Some(*value),
            _ => None,
        })
}

//! Races that only a transaction over several shards can decide: for ranges of rows, and for unique values.
//!
//! A *range* is a list whose items are rows, each of which holds how many there were when it was inserted. No lock covers a range, so only
//! the validation of SERIALIZABLE keeps two writers from the same place.
//!
//! A *unique value* is a register that holds the id of its row, or nothing. Its entry lies in other shards than most rows do.
//!
//! These are the workloads `predicate` and `unique` of `cargo xtask chaos`, below SQL.

use super::client::Client;
use super::history::{Answer, LISTS, interval};
use super::session::{Session, number, some_isolation, table};
use super::{Bug, Fault, MILLI, faults};
use crate::checker::Outcome;
use crate::checker::append::Operation;
use crate::checker::register::{self, Action};
use crate::dice::Dice;
use txn::Transaction;
use txn::kv::{Isolation, ReadScope, WaitPolicy};
use types::{Error, Result};

/// Few, so that clients meet.
const VALUES: u64 = 2;
/// Rows that follow each other lie in so many places of their range or table. A shard may begin at each.
const PLACES: u64 = 4;
/// Splits before the clients have got far.
const FIRST_SPLITS: u64 = 6;
/// The longest time between two later splits or merges.
const BORDER_PAUSE_NANOS: u64 = 2000 * MILLI;

const WAIT: WaitPolicy = WaitPolicy::Wait {
    deadline_nanos: None,
};

/// Adds splits and merges within ranges, between entries and between rows to the faults of a run.
pub(super) fn draw_borders(drawn: &mut Vec<(u64, Fault)>, dice: &mut Dice, nodes: u32, until: u64) {
    let mut borders = Vec::new();
    let mut at_nanos = 0;
    while at_nanos < until {
        let node = faults::some_node(dice, nodes);
        let is_early = (borders.len() as u64) < FIRST_SPLITS;
        let fault = match is_early || dice.percent(60) {
            true => {
                let at = match dice.below(4) {
                    0 => entry_key(dice.below(VALUES)),
                    1 => format!("row/{}", dice.below(PLACES)),
                    _ => format!("range/{}/{}", dice.below(LISTS), dice.below(PLACES)),
                };
                borders.push(at.clone());
                Fault::Split { node, at }
            }
            false => {
                let at = borders[dice.below(borders.len() as u64) as usize].clone();
                Fault::Merge { node, at }
            }
        };
        drawn.push((at_nanos, fault));
        at_nanos += dice.below(BORDER_PAUSE_NANOS / if is_early { FIRST_SPLITS } else { 1 });
    }
    drawn.sort_by_key(|(at, _)| *at);
}

impl Client {
    /// One operation, of these workloads or of the two others that write several shards.
    pub(super) async fn race(&mut self) {
        let value = self.dice.below(VALUES);
        match self.dice.below(14) {
            0..4 => {
                let operations = self.draw_list_operations();
                self.use_ranges(operations).await;
            }
            4..6 => self.take(value).await,
            6 => self.free(value).await,
            7..9 => self.read_holder(value).await,
            9..11 => self.transfer().await,
            11 => self.read_balances().await,
            _ => self.append().await,
        }
    }

    /// Reads all ranges and values, each until it succeeds.
    pub(super) async fn read_races(&mut self) {
        for part in 0..=VALUES {
            let before = self.progress();
            while self.progress() == before {
                match part {
                    VALUES => self.use_ranges(Self::reads_of_all_lists()).await,
                    value => self.read_holder(value).await,
                }
            }
        }
    }

    async fn use_ranges(&mut self, operations: Vec<Operation>) {
        let isolation = match operations.iter().any(Operation::is_append) {
            true => Isolation::Serializable,
            false => some_isolation(&mut self.dice),
        };
        let used = match (self.board.lock().bug, isolation) {
            (Bug::SkipValidation, Isolation::Serializable) => Isolation::RepeatableRead,
            _ => isolation,
        };
        let asked = operations.clone();
        let (begin, answer) = self
            .session(move |mut s| Box::pin(async move { s.use_ranges(used, asked).await }))
            .await;
        let transaction = self.list_transaction(begin, isolation, operations, answer);
        self.board.lock().history.ranges.push(transaction);
    }

    async fn take(&mut self, value: u64) {
        let id = self.board.lock().next_id();
        let locks = self.board.lock().bug != Bug::SkipEntryLocks;
        let (begin, answer) = self
            .session(move |mut s| Box::pin(async move { s.take(value, id, locks).await }))
            .await;
        self.note_holder(value, begin, answer, |done| Action::CompareAndSet {
            from: None,
            to: Some(id),
            done,
        });
    }

    async fn free(&mut self, value: u64) {
        let (begin, answer) = self
            .session(move |mut s| Box::pin(async move { s.free(value).await }))
            .await;
        self.note_holder(value, begin, answer, |found| match found {
            Some(from) => Action::CompareAndSet {
                from,
                to: None,
                done: Some(true),
            },
            None => Action::Write(None),
        });
    }

    async fn read_holder(&mut self, value: u64) {
        let (begin, answer) = self
            .session(move |mut s| Box::pin(async move { s.holder(value).await }))
            .await;
        self.note_holder(value, begin, answer, |found| Action::Read(found.flatten()));
    }

    /// `action` gets `None` if the outcome is unknown.
    fn note_holder<T>(
        &self,
        value: u64,
        begin: u64,
        answer: Answer<T>,
        action: impl FnOnce(Option<T>) -> Action,
    ) {
        let outcome = self.board.lock().history.outcome(&answer);
        let operation = register::Operation {
            client: self.id,
            key: value,
            interval: interval(begin, self.now(), outcome),
            action: action(answer.and_then(Result::ok)),
        };
        if outcome != Outcome::Refused {
            self.board.lock().history.holders.push(operation);
        }
        self.went(outcome);
    }
}

impl Session {
    /// Returns the operations with what was read. Each append follows the read that gave it its place.
    async fn use_ranges(
        &mut self,
        isolation: Isolation,
        operations: Vec<Operation>,
    ) -> Result<Vec<Operation>> {
        let mut txn = self.coordinator.begin(isolation, false);
        let mut done = Vec::new();
        for operation in operations {
            txn.begin_statement(ReadScope::All).await?;
            let (Operation::Read { list, .. } | Operation::Append { list, .. }) = operation;
            let range = format!("range/{list}");
            let mut rows = self.rows(&mut txn, &range).await?;
            rows.sort_by_key(|(id, place)| (*place, *id));
            let values = rows.iter().map(|(id, _)| *id).collect();
            done.push(Operation::Read { list, values });
            if let Operation::Append { value, .. } = operation {
                let key = row_key(&range, value);
                txn.lock_to_insert(key.as_bytes(), WAIT).await?;
                txn.put(key, rows.len().to_string())?;
                done.push(operation);
            }
            self.dawdle().await;
        }
        txn.commit().await?;
        Ok(done)
    }

    /// Inserts a row with the value. `false`: another row has it.
    async fn take(&mut self, value: u64, id: u64, locks: bool) -> Result<bool> {
        let (row, entry) = (row_key("row", id), entry_key(value));
        let mut txn = self.begin(false).await?;
        txn.lock_to_insert(row.as_bytes(), WAIT).await?;
        let is_taken = match locks {
            true => self.locked(&mut txn, &entry).await?.is_some(),
            false => txn.get(entry.as_bytes()).await?.is_some(),
        };
        if is_taken {
            return Ok(false);
        }
        self.dawdle().await;
        txn.put(row, value.to_string())?;
        txn.put(entry, id.to_string())?;
        txn.commit().await?;
        Ok(true)
    }

    /// Deletes the row with the value, and returns its id.
    async fn free(&mut self, value: u64) -> Result<Option<u64>> {
        let entry = entry_key(value);
        let mut txn = self.begin(false).await?;
        let Some(id) = self.locked(&mut txn, &entry).await? else {
            return Ok(None);
        };
        let row = row_key("row", id);
        self.locked(&mut txn, &row).await?;
        self.dawdle().await;
        txn.delete(row)?;
        txn.delete(entry)?;
        txn.commit().await?;
        Ok(Some(id))
    }

    /// The id of the row with the value. An error unless the table and the entry agree.
    async fn holder(&mut self, value: u64) -> Result<Option<u64>> {
        let mut txn = self.begin(true).await?;
        let by_entry = number(txn.get(entry_key(value).as_bytes()).await?)?;
        let rows = self.rows(&mut txn, "row").await?;
        let by_table = rows.iter().filter(|(_, it)| *it == value);
        let by_table = Vec::from_iter(by_table.map(|(id, _)| *id));
        match by_table == by_entry.as_slice() {
            true => Ok(by_entry),
            false => Err(Error::internal(format!(
                "rows {by_table:?} have the unique value {value}, and its entry has {by_entry:?}"
            ))),
        }
    }

    /// The ids of a table's rows, and what they hold.
    async fn rows(&mut self, txn: &mut Transaction, name: &str) -> Result<Vec<(u64, u64)>> {
        let id = |key: &[u8]| {
            let key = String::from_utf8_lossy(key);
            let id = key.rsplit('/').next().and_then(|id| id.parse().ok());
            id.ok_or_else(|| Error::internal(format!("a key that no client wrote: {key}")))
        };
        let rows = self.scan(txn, table(name)).await?.into_iter();
        rows.map(|(key, held)| Ok((id(&key)?, held as u64)))
            .collect()
    }
}

fn row_key(table: &str, id: u64) -> String {
    format!("{table}/{}/{id}", id % PLACES)
}

fn entry_key(value: u64) -> String {
    format!("entry/{value}")
}

//! A cursor of DECLARE: rows that come once, and those that can be gone back to.
//!
//! Rows that were fetched stay in memory, so that FETCH PRIOR finds them. A cursor that says nothing of
//! SCROLL forgets them when they are too many ([`KEPT_ROWS`]) and goes on forward only; PostgreSQL
//! leaves open which of these can go back. One with SCROLL keeps all, up to [`SCROLL_ROWS`].

use super::listed::ListedCursor;
use crate::catalog::descriptor::Table;
use crate::dml::TracedRows;
use crate::query::{KeptRows, Runtime};
use crate::response::{ResultColumn, RowCursor, RowSet};
use std::sync::Arc;
use syntax::FetchCount;
use txn::Transaction;
use txn::kv::Key;
use types::long_work::Many;
use types::{Error, Result, Row, SqlState};

/// Rows that a cursor without SCROLL keeps to go back to: what an interactive user looks through.
const KEPT_ROWS: usize = 10_000;
/// The same in bytes.
const KEPT_BYTES: usize = 16 << 20;
/// Rows that MOVE has in memory at a time.
const MOVED_ROWS: usize = 256;
/// Rows that a cursor with SCROLL may have passed over: they are all in memory.
const SCROLL_ROWS: usize = 10_000_000;

/// Where a cursor's rows come from.
pub(super) enum Source {
    Rows(RowCursor),
    /// Rows that tell what they are made of, and may have to be locked.
    Traced(Arc<[ResultColumn]>, Box<TracedRows>),
}

/// What a cursor needs to read on.
pub(super) struct Reading<'a> {
    pub txn: &'a mut Transaction,
    pub runtime: &'a Runtime,
}

impl Source {
    pub fn new(set: RowSet) -> Source {
        Source::Rows(RowCursor::new(set))
    }

    fn width(&self) -> usize {
        match self {
            Source::Rows(rows) => rows.columns.len(),
            Source::Traced(columns, _) => columns.len(),
        }
    }

    async fn take(
        &mut self,
        wanted: usize,
        reading: &mut Reading<'_>,
        memory: &mut KeptRows,
    ) -> Result<Vec<Row>> {
        match self {
            Source::Rows(rows) => rows.take(wanted, memory).await,
            Source::Traced(_, rows) => {
                let mut taken = Many::default();
                while taken.len() < wanted
                    && let Some(row) = rows.next(reading.txn, reading.runtime).await?
                {
                    memory.add(std::slice::from_ref(&row))?;
                    taken.push(row);
                }
                Ok(taken.into_vec())
            }
        }
    }
}

pub(super) struct Cursor {
    /// WITH HOLD: outlives its transaction if that commits.
    hold: bool,
    /// Its transaction has committed.
    held: bool,
    /// Which of the session's cursors this is, in the order of their declaration.
    number: u64,
    rows: Source,
    /// The row that it stands on.
    current: Option<Row>,
    scroll: Option<bool>,
    /// What came so far, if it can be gone back to.
    passed: Option<Many<Row>>,
    /// Of those.
    memory: KeptRows,
    /// The current row, from 1; 0 is before the first, one more than all is after the last.
    position: usize,
    /// How many rows came so far.
    came: usize,
    at_end: bool,
    /// A FETCH or MOVE has not come to its end, and the rows that it had taken are lost.
    pub is_broken: bool,
    /// Its line in `pg_cursors`.
    listed: Arc<ListedCursor>,
}

impl Cursor {
    pub fn new(
        rows: Source,
        listed: Arc<ListedCursor>,
        scroll: Option<bool>,
        number: u64,
    ) -> Cursor {
        Cursor {
            hold: listed.hold,
            held: false,
            number,
            rows,
            current: None,
            scroll,
            passed: (scroll != Some(false)).then(Many::default),
            memory: KeptRows::default(),
            position: 0,
            came: 0,
            at_end: false,
            is_broken: false,
            listed,
        }
    }

    /// The end of a transaction: whether the cursor is still there.
    pub fn outlives(&mut self, committed: bool) -> bool {
        self.held |= self.hold && committed;
        self.held
    }

    /// Whether it has outlived its transaction.
    pub fn is_held(&self) -> bool {
        self.held
    }

    /// Whether the open transaction has declared it WITH HOLD.
    pub fn waits_to_be_held(&self) -> bool {
        self.hold && !self.held
    }

    /// Whether ROLLBACK TO a savepoint leaves it, which was set when so many cursors had been declared.
    pub fn is_older_than(&self, declared: u64) -> bool {
        self.held || self.number < declared
    }

    pub fn is_binary(&self) -> bool {
        self.listed.binary
    }

    pub fn columns(&self) -> &Arc<[ResultColumn]> {
        match &self.rows {
            Source::Rows(rows) => &rows.columns,
            Source::Traced(columns, _) => columns,
        }
    }

    /// Where the row of `table` is that WHERE CURRENT OF means. `None`: the transaction has deleted it.
    pub fn current_key(&self, name: &str, table: &Table, txn: &Transaction) -> Result<Option<Key>> {
        let Some(row) = &self.current else {
            return Err(Error::new(
                SqlState::INVALID_CURSOR_STATE,
                format!("cursor \"{name}\" is not positioned on a row"),
            ));
        };
        if let Source::Traced(_, rows) = &self.rows
            && let Some(key) = rows.query().key_of(table.oid, row)
        {
            return rows.key_now(key, txn);
        }
        let shown = &table.name;
        Err(Error::new(
            SqlState::INVALID_CURSOR_STATE,
            format!("cursor \"{name}\" is not a simply updatable scan of table \"{shown}\""),
        ))
    }

    /// Moves, and gives the rows on the way.
    pub async fn fetch(
        &mut self,
        count: FetchCount,
        reading: &mut Reading<'_>,
    ) -> Result<Vec<Row>> {
        let mut rows = self.move_by(count, reading).await?;
        let is_on_row = (1..=self.came).contains(&self.position);
        self.current = rows.last().filter(|_| is_on_row).cloned();
        let width = self.rows.width();
        rows.iter_mut().for_each(|row| row.truncate(width));
        Ok(rows)
    }

    /// Moves, and counts the rows on the way.
    pub async fn pass(&mut self, count: FetchCount, reading: &mut Reading<'_>) -> Result<usize> {
        let count = match count {
            FetchCount::All => usize::MAX,
            FetchCount::Rows(count) if count > 0 => magnitude(count),
            _ => return Ok(self.fetch(count, reading).await?.len()),
        };
        let (passed, last) = self.pass_by(count, reading).await?;
        let is_on_row = (1..=self.came).contains(&self.position);
        self.current = last.filter(|_| is_on_row);
        Ok(passed)
    }

    /// Goes forward without keeping all rows on the way: their number, and the last one.
    async fn pass_by(
        &mut self,
        count: usize,
        reading: &mut Reading<'_>,
    ) -> Result<(usize, Option<Row>)> {
        let (mut passed, mut last) = (0, None);
        while passed < count {
            let some = (count - passed).min(MOVED_ROWS);
            let mut rows = self.forward(some, reading).await?;
            passed += rows.len();
            let is_end = rows.len() < some;
            last = rows.pop().or(last);
            if is_end {
                break;
            }
        }
        Ok((passed, last))
    }

    async fn move_by(&mut self, count: FetchCount, reading: &mut Reading<'_>) -> Result<Vec<Row>> {
        match count {
            FetchCount::All => self.forward(usize::MAX, reading).await,
            FetchCount::Rows(count) if count > 0 => {
                self.forward(usize::try_from(count).unwrap_or(usize::MAX), reading)
                    .await
            }
            FetchCount::Rows(0) | FetchCount::Relative(0) => self.current(),
            FetchCount::Rows(count) => self.backward(magnitude(count)),
            FetchCount::BackwardAll => self.backward(usize::MAX),
            FetchCount::Relative(count) if count > 0 => {
                let skipped = magnitude(count) - 1;
                if self.pass_by(skipped, reading).await?.0 < skipped {
                    self.forward(1, reading).await?;
                    return Ok(Vec::new());
                }
                self.forward(1, reading).await
            }
            FetchCount::Relative(count) => {
                let target = self.position.saturating_sub(magnitude(count));
                self.go_to(target, reading).await
            }
            FetchCount::Absolute(count) if count >= 0 => {
                self.go_to(magnitude(count), reading).await
            }
            FetchCount::Absolute(count) => {
                self.must_scroll()?;
                self.read(usize::MAX, reading).await?;
                let target = (self.came + 1).saturating_sub(magnitude(count));
                self.go_to(target, reading).await
            }
        }
    }

    async fn forward(&mut self, count: usize, reading: &mut Reading<'_>) -> Result<Vec<Row>> {
        let from = self.position.min(self.came);
        let until = from.saturating_add(count);
        let fresh = self.read(until, reading).await?;
        let kept = match &self.passed {
            Some(passed) if from < passed.len() => passed[from..until.min(passed.len())].to_vec(),
            _ => fresh,
        };
        self.position = match self.at_end && until > self.came {
            true => self.came + 1,
            false => until.min(self.came),
        };
        self.forget_if_too_many();
        Ok(kept)
    }

    fn backward(&mut self, count: usize) -> Result<Vec<Row>> {
        let passed = self.must_scroll()?;
        let end = self.position.saturating_sub(1).min(passed.len());
        let start = end.saturating_sub(count);
        let rows = passed[start..end].iter().rev().cloned().collect();
        self.position = match count > end {
            true => 0,
            false => start + 1,
        };
        Ok(rows)
    }

    fn current(&mut self) -> Result<Vec<Row>> {
        // libpqxx asks so for the columns of each new cursor.
        if !(1..=self.came).contains(&self.position) {
            return Ok(Vec::new());
        }
        let row = self.must_scroll()?.get(self.position - 1);
        Ok(row.cloned().into_iter().collect())
    }

    /// To the row with this number.
    async fn go_to(&mut self, target: usize, reading: &mut Reading<'_>) -> Result<Vec<Row>> {
        if target > self.position {
            let skipped = target - 1 - self.position;
            let before = self.position;
            self.pass_by(skipped, reading).await?;
            if self.position < before + skipped || self.position > self.came {
                return Ok(Vec::new());
            }
            return self.forward(1, reading).await;
        }
        if self.position > 0 {
            self.must_scroll()?;
        }
        self.position = target;
        self.current()
    }

    /// Reads on until `until` rows came. The rows that came are given only if they are not kept.
    async fn read(&mut self, until: usize, reading: &mut Reading<'_>) -> Result<Vec<Row>> {
        if until <= self.came {
            return Ok(Vec::new());
        }
        let wanted = until - self.came;
        // What is given out counts until it is here; what is kept, as long as the cursor.
        let mut given = reading.runtime.kept_rows();
        let memory = match &self.passed {
            Some(passed) if passed.is_empty() => {
                self.memory = given;
                &mut self.memory
            }
            Some(_) => &mut self.memory,
            None => &mut given,
        };
        let fresh = self.rows.take(wanted, reading, memory).await?;
        self.at_end |= fresh.len() < wanted;
        self.came += fresh.len();
        if self.scroll == Some(true) && self.came > SCROLL_ROWS {
            return Err(Error::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                format!("a cursor with SCROLL may have at most {SCROLL_ROWS} rows"),
            ));
        }
        match &mut self.passed {
            Some(passed) => {
                passed.extend(fresh);
                Ok(Vec::new())
            }
            None => Ok(fresh),
        }
    }

    fn forget_if_too_many(&mut self) {
        let many = self.passed.as_ref().is_some_and(|p| p.len() > KEPT_ROWS)
            || self.memory.bytes() > KEPT_BYTES;
        // Rows that were gone back over are still to be given.
        if self.scroll.is_none() && many && self.position >= self.came {
            self.passed = None;
            self.memory = KeptRows::default();
        }
    }

    fn must_scroll(&self) -> Result<&Vec<Row>> {
        self.passed.as_deref().ok_or_else(forward_only)
    }
}

pub(super) fn forward_only() -> Error {
    Error::new(
        SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
        "cursor can only scan forward",
    )
    .hint("Declare it with SCROLL option to enable backward scan.")
}

fn magnitude(count: i64) -> usize {
    usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX)
}

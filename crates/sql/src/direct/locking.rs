//! Direct queries that lock rows: one after the other in the order of the result until LIMIT is met, as PostgreSQL does, so that rows
//! beyond it stay free for others.

use super::access::AccessPath;
use super::cursor::{MAX_PAGE_ROWS, Reader};
use super::query::{DirectQuery, RowLock, decode_wanted, matches};
use super::rivals::{Chosen, Wanted};
use super::scalar::Scalar;
use super::steps::{SortKey, Step, sort_tagged};
use crate::context::StatementContext;
use crate::explain::profile::{Part, Timer, address};
use crate::query::KeptRows;
use crate::query::planner::LockWait;
use crate::table_codec::row_lock_error;
use crate::waiting::settled;
use std::collections::BTreeSet;
use txn::kv::{Key, Value, WaitPolicy};
use txn::{LockedRow, Transaction};
use types::{Datum, Result, Row};

/// Rows that SKIP LOCKED is likely to pass over: its first page has so many more.
const LOCKED_BY_OTHERS: usize = 15;

/// Rows that SKIP LOCKED passes over because others have finished them since its snapshot, before it takes a newer one. Each costs a
/// lock, so a worker that is far from the rows would otherwise fall further behind those that are near.
pub(super) const FINISHED_BY_OTHERS: usize = 16;

/// One attempt at an execution.
pub(super) struct Locking<'a> {
    pub query: &'a DirectQuery,
    /// The query's own, and the positions that it reads.
    pub path: &'a AccessPath,
    pub columns: &'a [usize],
    pub lock: RowLock,
    pub transaction: &'a mut Transaction,
    pub ctx: &'a StatementContext,
    pub params: &'a [Datum],
    pub memory: KeptRows,
    /// A row was not there any more when its lock was granted.
    pub is_gone: bool,
    /// What is left of [`FINISHED_BY_OTHERS`]. At 0 the attempt ends without rows. `None`: it cannot run again, or has found a row.
    pub finished_left: Option<usize>,
}

/// What paths in the order of the result have given.
#[derive(Default)]
struct First {
    rows: Vec<Row>,
    is_all: bool,
    /// If not: the keys of those rows, and of the skipped ones between them.
    tried: BTreeSet<Key>,
    /// What is left of [`Chosen::patience`].
    patience: Option<usize>,
    /// The rows that were read, and those of them that met the condition.
    read: usize,
    kept: usize,
}

impl DirectQuery {
    /// The sort that comes before its LIMIT, if it has kept one.
    pub(super) fn sort(&self) -> Option<&[SortKey]> {
        match self.steps.get(self.streaming) {
            Some(Step::Sort(keys)) => Some(keys),
            _ => None,
        }
    }

    /// How many of its steps are done when rows are locked.
    pub(super) fn steps_before_locks(&self) -> usize {
        self.streaming + usize::from(self.sort().is_some())
    }

    /// No index ends early for a sort by anything but columns.
    pub(super) fn wanted(&self, params: &[Datum], ctx: &StatementContext) -> Result<Wanted<'_>> {
        let rows = self.rows_needed(self.steps_before_locks(), ctx, params)?;
        Ok(Wanted {
            order: &self.order,
            rows: rows.filter(|_| self.sort().is_none() || !self.order.is_empty()),
        })
    }
}

impl Locking<'_> {
    pub fn is_behind(&self) -> bool {
        self.finished_left == Some(0)
    }

    pub async fn run(&mut self) -> Result<Vec<Row>> {
        let Locking {
            query,
            path,
            ctx,
            params,
            ..
        } = *self;
        let (done, wanted) = (query.steps_before_locks(), query.wanted(params, ctx)?);
        let mut chosen = path.cheapest(wanted, params, ctx).await;
        let timer = ctx.timer();
        let finish = |rows: Vec<Row>| {
            timer.end(Part::Locks(address(query)), rows.len());
            query.finish(rows, done, timer, ctx, params)
        };
        let mut first = First::default();
        if let Some(enough) = wanted.rows
            && chosen.gives_order(wanted.order)
        {
            (first.is_all, first.patience) = (true, chosen.patience);
            let mut scan = ctx.timer();
            for piece in &chosen.paths {
                self.first(piece, enough, &mut first, &mut scan).await?;
                if !first.is_all || first.rows.len() >= enough || self.is_behind() {
                    break;
                }
            }
            scan.end_scan(path, first.kept, first.read - first.kept);
            if first.is_all || self.is_behind() {
                return finish(first.rows);
            }
            chosen = path.cheapest(Wanted::default(), params, ctx).await;
        }
        let mut found = self.sorted(&chosen).await?;
        timer.end(Part::Sort(address(query)), found.len());
        found.retain(|(key, _)| !first.tried.contains(key));
        let (enough, mut rows) = (query.rows_needed(done, ctx, params)?, first.rows);
        let keys = Vec::from_iter(found.into_iter().map(|(key, _)| key));
        self.lock_rows(&keys, enough.unwrap_or(usize::MAX), &mut rows)
            .await?;
        finish(rows)
    }

    /// Adds to `rows` until there are enough. No row is asked for that could lie beyond those.
    async fn lock_rows(&mut self, keys: &[Key], enough: usize, rows: &mut Vec<Row>) -> Result<()> {
        // The head of a queue is in the hands of others, and so is the row behind one that was skipped.
        let mut may_be_free = self.lock.wait != LockWait::SkipLocked;
        for (number, key) in keys.iter().enumerate() {
            let wanted = enough.saturating_sub(rows.len()).min(keys.len() - number);
            if wanted == 0 || self.is_behind() {
                break;
            }
            if self.query.advisory.is_some() {
                let value = self.transaction.get(key).await?;
                if !Box::pin(self.passes_advisory(value.as_ref())).await? {
                    self.pass_over(key);
                    continue;
                }
            } else if may_be_free && (wanted > 1 || enough == usize::MAX) {
                let next = keys[number..][..wanted].iter().cloned();
                let next = self.transaction.far_rows(next, self.lock.mode);
                self.transaction.lock_ahead(next, self.lock.mode).await?;
            }
            self.ctx.pace().await?;
            let row = self.lock_row(key).await?;
            may_be_free = row.is_some() || self.lock.wait != LockWait::SkipLocked;
            rows.extend(row);
        }
        Ok(())
    }

    /// Whether a row is there and meets [`DirectQuery::advisory`].
    async fn passes_advisory(&mut self, value: Option<&Value>) -> Result<bool> {
        let (Some(condition), Some(value)) = (&self.query.advisory, value) else {
            return Ok(value.is_some());
        };
        self.ctx.pace().await?;
        let (row, params) = (
            decode_wanted(&self.path.codec, value, self.columns)?,
            self.params,
        );
        settled(self.ctx, |ctx| condition.holds(&row, params, ctx)).await
    }

    /// Locks rows as they come, those of other nodes several at a time, and reads no more than [`Chosen::patience`] says.
    async fn first(
        &mut self,
        path: &AccessPath,
        enough: usize,
        first: &mut First,
        scan: &mut Timer<'_>,
    ) -> Result<()> {
        let Locking {
            query, ctx, params, ..
        } = *self;
        // The head of a queue is known for one path only.
        let is_own = std::ptr::eq(path, self.path);
        let path = &*path.for_execution(params, ctx);
        ctx.note_scan(path);
        let skipped = LOCKED_BY_OTHERS * usize::from(self.lock.wait == LockWait::SkipLocked);
        let expected = (enough - first.rows.len()).saturating_add(skipped);
        let mut cursor = path.open(params, ctx, Some(expected))?;
        let skip = || {
            query
                .queue
                .skip(path, &mut cursor, self.transaction, ctx, params)
        };
        let (mut search, patience) = (is_own.then(skip).flatten(), first.patience);
        let mut gathered: Vec<Key> = Vec::new();
        while first.rows.len() < enough && !self.is_behind() {
            if patience.is_some_and(|most| cursor.rows_read() > most) {
                first.is_all = false;
                break;
            }
            let next = cursor
                .next(&mut Reader::Transaction(self.transaction))
                .await?;
            let Some((key, value)) = next else {
                search.into_iter().for_each(|search| search.finish());
                break;
            };
            ctx.pace().await?;
            first.read += 1;
            if let Some(going) = search {
                let row = decode_wanted(&path.codec, &value, self.columns)?;
                search = going.pass(&key, &row, ctx, params)?;
            }
            if query
                .stream(&value, path.residual.as_ref(), ctx, params, true)?
                .is_some()
            {
                first.tried.extend(patience.map(|_| key.clone()));
                gathered.push(key);
                first.kept += 1;
                if gathered.len() >= MAX_PAGE_ROWS.min(enough - first.rows.len())
                    || query.waits
                    || !self.transaction.is_far(&gathered[0], self.lock.mode)
                {
                    let locking = ctx.timer();
                    self.lock_rows(&gathered, enough, &mut first.rows).await?;
                    scan.leave_out(locking);
                    gathered.clear();
                }
            } else {
                self.pass_over(&key);
            }
        }
        first.patience = patience.map(|most| most.saturating_sub(cursor.rows_read()));
        let locking = ctx.timer();
        self.lock_rows(&gathered, enough, &mut first.rows).await?;
        scan.leave_out(locking);
        Ok(())
    }

    /// The keys of all rows in the order of the result, each with what it was sorted by.
    async fn sorted(&mut self, chosen: &Chosen<'_>) -> Result<Vec<(Key, Row)>> {
        let Locking {
            query, ctx, params, ..
        } = *self;
        let (codec, mut found) = (&self.path.codec, Vec::new());
        let is_sorted = chosen.gives_order(&query.order);
        let order = if is_sorted { &[][..] } else { &query.order };
        let positions = Vec::from_iter(order.iter().map(|key| key.column));
        let by_columns = Vec::from_iter(order.iter().enumerate().map(|(at, key)| SortKey {
            value: Scalar::Column(at),
            sql_type: codec.table().columns[key.column].sql_type.clone(),
            ascending: key.ascending,
            nulls_first: key.nulls_first,
            texts: key.texts,
        }));
        let by_step = query.sort().filter(|_| query.order.is_empty());
        let (scan, mut read) = (ctx.timer(), 0);
        for path in &chosen.paths {
            let path = &*path.for_execution(params, ctx);
            ctx.note_scan(path);
            let mut cursor = path.open(params, ctx, None)?;
            while let Some((key, value)) = cursor
                .next(&mut Reader::Transaction(self.transaction))
                .await?
            {
                if let Some(row) =
                    query.stream(&value, path.residual.as_ref(), ctx, params, true)?
                {
                    let row = if by_step.is_some() {
                        row
                    } else {
                        codec.decode_row(&value, &positions)?
                    };
                    self.memory.add(std::slice::from_ref(&row))?;
                    found.push((key, row));
                } else {
                    self.pass_over(&key);
                }
                read += 1;
                ctx.pace().await?;
            }
        }
        scan.end_scan(self.path, found.len(), read - found.len());
        match by_step.unwrap_or(&by_columns) {
            [] => Ok(found),
            keys => sort_tagged(found, keys, params, ctx),
        }
    }

    /// A row that does not meet the condition. If it is the only one, its lock may have come with the statement's snapshot.
    fn pass_over(&mut self, key: &Key) {
        if self.path.is_point() && self.ctx.parts.is_none() {
            self.transaction.let_go(key);
        }
    }

    /// Locks a row that meets the condition, and gives its newest version through the streaming steps. `None`: it is to be
    /// skipped, is gone, or meets the condition no longer.
    async fn lock_row(&mut self, key: &Key) -> Result<Option<Row>> {
        let Locking {
            query,
            path,
            lock,
            ctx,
            params,
            ..
        } = *self;
        let policy = match lock.wait {
            LockWait::Block => ctx.wait_policy(),
            LockWait::NoWait => WaitPolicy::NoWait,
            LockWait::SkipLocked => WaitPolicy::SkipLocked,
        };
        self.transaction.note_explicit_locks();
        let locked = self.transaction.lock_row(key, lock.mode, policy).await;
        let value = match locked.map_err(|it| row_lock_error(it, policy, &ctx.catalog, key))? {
            LockedRow::Skipped | LockedRow::Unchanged(None) => return Ok(None),
            LockedRow::Unchanged(Some(value)) => value,
            LockedRow::Changed(Some(value))
                if matches(path, &value, params, ctx)?
                    && Box::pin(self.passes_advisory(Some(&value))).await? =>
            {
                value
            }
            LockedRow::Changed(other) => {
                self.is_gone |= other.is_none() && lock.wait == LockWait::Block;
                self.finished_left = self.finished_left.map(|it| it - 1);
                self.transaction.let_go(key);
                return Ok(None);
            }
        };
        self.finished_left = None;
        let row = match query.waits {
            // A call for an earlier row may have written this one.
            true => {
                let _loan = ctx.lend(self.transaction);
                Box::pin(settled(ctx, |ctx| query.row(&value, path, ctx, params))).await?
            }
            false => query.stream(&value, None, ctx, params, false)?,
        };
        self.memory.add(row.as_slice())?;
        Ok(row)
    }
}

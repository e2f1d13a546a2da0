//! Direct queries: steps over the rows of one table, and running them.

use super::access::{AccessPath, OrderColumn};
use super::cursor::Reader;
use super::locking::{FINISHED_BY_OTHERS, Locking};
use super::scalar::{LARGE_VALUE_BYTES, Scalar, is_large};
use super::sets::ROWS_BEFORE_FOLDING;
use super::steps::{Step, limits, project};
use crate::context::{ReadView, StatementContext};
use crate::dml::MAX_RESTARTS;
use crate::explain::profile::{Part, Timer, address};
use crate::query::planner::LockWait;
use crate::table_codec::{Access, TableCodec};
use crate::waiting::settled;
use std::borrow::Cow;
use txn::Transaction;
use txn::kv::{LockMode, Value};
use types::{Datum, Result, Row};

/// Rows a direct query may read before it leaves the statement to DataFusion, whose work per row is
/// less once it has started.
pub(super) const MAX_ROWS_READ: usize = 4096;

/// Bytes that it may collect before it does so: DataFusion gives rows as it reads them, and sorts on disk.
const MAX_BYTES_KEPT: usize = 4 << 20;

/// How rows are to be locked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RowLock {
    pub mode: LockMode,
    pub wait: LockWait,
}

/// The rows to start from.
#[expect(
    clippy::large_enum_variant,
    reason = "one for each compiled query, and most read a table"
)]
pub(super) enum Source {
    /// One row of no columns: SELECT without FROM.
    OneRow,
    Table {
        path: AccessPath,
        /// Positions that the steps read.
        wanted: Vec<usize>,
    },
}

/// A compiled query. Shared by executions: parameters, settings and snapshot come with each.
pub struct DirectQuery {
    pub(super) source: Source,
    pub(super) steps: Vec<Step>,
    /// The steps have calls that are to be waited for; of a table, only those that work row by row.
    pub(super) waits: bool,
    /// The terms of WHERE that take advisory locks, in a query that locks rows. A row is tested by them when its turn has come, before
    /// it is locked.
    pub(super) advisory: Option<Scalar>,
    /// The items of the select list that are computed only for rows that were locked.
    pub(super) after_lock: Option<fn(&Scalar) -> bool>,
    /// How many of the steps work row by row.
    pub(super) streaming: usize,
    /// The steps are one projection to these columns, and nothing else.
    pub(super) plain: Option<Vec<usize>>,
    pub(super) lock: Option<RowLock>,
    /// The order in which rows are locked, if it is one of columns. The steps sort by it unless the query's own path has it.
    pub(super) order: Vec<OrderColumn>,
    pub(super) queue: super::queue::QueueHead,
    pub(super) may_leave: bool,
    /// Running it a second time does nothing twice.
    pub(super) repeatable: bool,
    /// An expression over the table may make a large value.
    pub(super) may_take_long: bool,
}

impl DirectQuery {
    /// The query locks rows, so it needs a transaction: [`DirectQuery::execute_in`].
    pub fn locks_rows(&self) -> bool {
        self.lock.is_some()
    }

    /// Whether no statistics would lead to a better plan, or no other executor can run it. Otherwise it is for when the row
    /// executor cannot.
    pub fn is_best(&self) -> bool {
        let Source::Table { path, .. } = &self.source else {
            return true;
        };
        // Conditions with calls are steps, and bound no index here.
        let is_exact = path.residual.is_none() && (!self.waits || self.only_projects());
        let is_plain_range = is_exact && path.access == Access::Primary && !self.may_leave;
        // The row executor would begin again for its first calls. But it makes none for rows that a LIMIT leaves behind a sort.
        let sorts = self.steps.iter().any(|it| matches!(it, Step::Sort(_)));
        let calls_for_all = self.waits && is_exact && !sorts && !path.has_rivals();
        path.is_point()
            || is_plain_range
            || path.merged
            || path.names_region()
            || calls_for_all
            || !self.repeatable
    }

    /// The way to its rows, and how it locks them. `None`: it reads no table, or does not wait for its locks.
    pub fn path_and_lock(&self) -> Option<(&AccessPath, Option<LockMode>)> {
        let Source::Table { path, .. } = &self.source else {
            return None;
        };
        let waits = |lock: &RowLock| matches!(lock.wait, LockWait::Block);
        if !self.lock.as_ref().is_none_or(waits) {
            return None;
        }
        Some((path, self.lock.as_ref().map(|lock| lock.mode)))
    }

    /// What its conditions say of the partitions that it reads.
    pub fn pruning(&self) -> Option<&crate::pruning::Pruning> {
        match &self.source {
            Source::Table { path, .. } => Some(&path.partitions.as_ref()?.pruning),
            Source::OneRow => None,
        }
    }

    /// Runs at a snapshot. `None`: more rows than this road is for; run the plan by DataFusion.
    pub async fn execute(
        &self,
        view: &ReadView,
        ctx: &StatementContext,
        params: &[Datum],
    ) -> Result<Option<Vec<Row>>> {
        self.run(&mut Reader::View(view), ctx, params).await
    }

    /// Runs inside a transaction, so that it sees its own writes.
    pub async fn execute_in(
        &self,
        transaction: &mut Transaction,
        ctx: &StatementContext,
        params: &[Datum],
    ) -> Result<Option<Vec<Row>>> {
        if let (Some(lock), Source::Table { path, wanted }) = (self.lock, &self.source) {
            let is_alone = ctx.parts.as_ref().is_none_or(|it| it.has_one_reader);
            let mut restarts = 0..if is_alone && !self.waits {
                MAX_RESTARTS
            } else {
                0
            };
            let skips = lock.wait == LockWait::SkipLocked && self.advisory.is_none();
            loop {
                let may_run_again = restarts.next().is_some();
                let mut locking = Locking {
                    query: self,
                    path,
                    columns: wanted,
                    lock,
                    transaction,
                    ctx,
                    params,
                    memory: ctx.large_values.kept_rows(),
                    is_gone: false,
                    finished_left: (skips && may_run_again).then_some(FINISHED_BY_OTHERS),
                };
                let rows = Box::pin(locking.run()).await?;
                let (is_gone, is_behind) = (locking.is_gone, locking.is_behind());
                drop(locking);
                // A row that has gone may only have got another primary key: the newest snapshot tells.
                let again = is_gone && may_run_again || is_behind;
                let family = self.pruning().map(|it| it.family.table.oid);
                let table = family.unwrap_or(path.codec.table().oid);
                if !again || !transaction.raise_snapshot(&ctx.spans_of([table])).await? {
                    if !is_behind {
                        return Ok(Some(rows));
                    }
                    restarts = 0..0;
                }
                if ctx.queue.is_some() {
                    let mut newer = ctx.clone();
                    newer.view.at = transaction.read_timestamp()?;
                    Box::pin(newer.compute_constants(params)).await;
                }
                if family.is_some() {
                    Box::pin(crate::dml::writer::require_same_partitions(ctx, &[table])).await?;
                }
            }
        }
        self.run(&mut Reader::Transaction(transaction), ctx, params)
            .await
    }

    async fn run(
        &self,
        reader: &mut Reader<'_>,
        ctx: &StatementContext,
        params: &[Datum],
    ) -> Result<Option<Vec<Row>>> {
        let timer = ctx.timer();
        let Source::Table { path: own, .. } = &self.source else {
            // A function that takes long would neither hear of a cancel request here nor let others go first.
            if self.may_leave || !self.waits && params.iter().any(is_large) {
                return Ok(None);
            }
            let one_row =
                |ctx: &StatementContext| self.finish(vec![Vec::new()], 0, timer, ctx, params);
            let rows = match self.waits {
                true if matches!(self.rows_needed(0, ctx, params), Ok(Some(0))) => {
                    self.finish(Vec::new(), 0, timer, ctx, params)
                }
                true => settled(ctx, one_row).await,
                false => one_row(ctx),
            };
            return rows.map(Some);
        };
        let path = &*own.for_execution(params, ctx);
        // DataFusion computes apart from the session, but reads no other index than the primary one by itself.
        let takes_long = self.may_take_long
            && (self.steps.iter().any(|step| step.makes_large_value(params))
                || path
                    .residual
                    .iter()
                    .any(|test| test.makes_large_value(params)));
        if takes_long
            && self.repeatable
            && matches!(path.access, Access::Primary)
            && (self.may_leave || path.is_point())
        {
            return Ok(None);
        }
        ctx.note_scan(path);
        if let Some(key) = path.primary_point(params, ctx) {
            let found = match key? {
                Some(key) => reader.get(&key).await?,
                None => None,
            };
            let read = usize::from(found.is_some());
            let rows = match found {
                Some(value) if self.waits => Vec::from_iter(
                    Box::pin(settled(ctx, |ctx| self.row(&value, path, ctx, params))).await?,
                ),
                Some(value) => self.row(&value, path, ctx, params)?.into_iter().collect(),
                None => Vec::new(),
            };
            timer.end_scan(own, rows.len(), read - rows.len());
            if self.streaming == self.steps.len() {
                return Ok(Some(rows));
            }
            return self
                .finish(rows, self.streaming, timer, ctx, params)
                .map(Some);
        }
        let enough = self.rows_needed(self.streaming, ctx, params)?;
        let exact = enough.filter(|_| path.residual.is_none() && self.only_projects());
        let mut cursor = path.open(params, ctx, exact)?;
        let (mut rows, mut removed) = (Vec::new(), 0);
        let mut memory = ctx.large_values.kept_rows();
        let mut steps = Cow::Borrowed(&self.steps[..self.streaming]);
        while enough.is_none_or(|enough| rows.len() < enough) {
            let Some((_, value)) = cursor.next(reader).await? else {
                break;
            };
            if takes_long || value.len() >= LARGE_VALUE_BYTES {
                ctx.pause().await?;
            }
            let row = match self.waits {
                true => Box::pin(settled(ctx, |ctx| self.row(&value, path, ctx, params))).await?,
                false => {
                    self.through(&steps, &value, path.residual.as_ref(), ctx, params, false)?
                }
            };
            removed += usize::from(row.is_none());
            if let Some(row) = row {
                memory.add(std::slice::from_ref(&row))?;
                if self.repeatable && memory.bytes() > MAX_BYTES_KEPT && !rows.is_empty() {
                    return Ok(None);
                }
                rows.push(row);
                if rows.len() == ROWS_BEFORE_FOLDING as usize && self.repeatable {
                    fold_lists(&mut steps, params, ctx);
                }
            }
            if cursor.rows_read() % 256 == 0 {
                ctx.pause().await?;
                if self.may_leave && cursor.rows_read() >= MAX_ROWS_READ {
                    return Ok(None);
                }
            }
        }
        timer.end_scan(own, rows.len(), removed);
        self.finish(rows, self.streaming, timer, ctx, params)
            .map(Some)
    }

    /// How many rows the step at `from` must be given, if a LIMIT comes next after steps that keep their
    /// number.
    pub(super) fn rows_needed(
        &self,
        from: usize,
        ctx: &StatementContext,
        params: &[Datum],
    ) -> Result<Option<usize>> {
        let mut next = self.steps[from..].iter();
        match next.find(|step| !matches!(step, Step::Project(_))) {
            Some(Step::Limit { skip, fetch }) => {
                let (skip, fetch) = limits(skip.as_ref(), fetch.as_ref(), params, ctx)?;
                Ok(fetch.map(|fetch| fetch.saturating_add(skip)))
            }
            _ => Ok(None),
        }
    }

    fn only_projects(&self) -> bool {
        let streaming = &self.steps[..self.streaming];
        streaming
            .iter()
            .all(|step| matches!(step, Step::Project(_)))
    }

    /// A stored row through the residual condition and the streaming steps.
    pub(super) fn row(
        &self,
        value: &Value,
        path: &AccessPath,
        ctx: &StatementContext,
        params: &[Datum],
    ) -> Result<Option<Row>> {
        self.stream(value, path.residual.as_ref(), ctx, params, false)
    }

    /// `before_lock`: the columns of `after_lock` are NULL.
    pub(super) fn stream(
        &self,
        value: &Value,
        residual: Option<&Scalar>,
        ctx: &StatementContext,
        params: &[Datum],
        before_lock: bool,
    ) -> Result<Option<Row>> {
        let steps = &self.steps[..self.streaming];
        self.through(steps, value, residual, ctx, params, before_lock)
    }

    fn through(
        &self,
        steps: &[Step],
        value: &Value,
        residual: Option<&Scalar>,
        ctx: &StatementContext,
        params: &[Datum],
        before_lock: bool,
    ) -> Result<Option<Row>> {
        let Source::Table { path, wanted } = &self.source else {
            return Ok(None);
        };
        if let (Some(columns), None) = (&self.plain, residual) {
            return path.codec.decode_row(value, columns).map(Some);
        }
        let mut row = decode_wanted(&path.codec, value, wanted)?;
        if let Some(residual) = residual
            && !residual.holds(&row, params, ctx)?
        {
            return Ok(None);
        }
        for step in steps {
            match step {
                Step::Filter(condition) if !condition.holds(&row, params, ctx)? => {
                    return Ok(None);
                }
                Step::Project(columns) if before_lock && self.after_lock.is_some() => {
                    row = columns
                        .iter()
                        .map(|it| {
                            if self.after_lock.is_some_and(|is_later| is_later(it)) {
                                Ok(Datum::Null)
                            } else {
                                it.eval(&row, params, ctx)
                            }
                        })
                        .collect::<Result<_>>()?;
                }
                Step::Project(columns) => row = project(columns, &row, params, ctx)?,
                _ => {}
            }
        }
        Ok(Some(row))
    }

    pub(super) fn finish(
        &self,
        mut rows: Vec<Row>,
        done: usize,
        timer: Timer<'_>,
        ctx: &StatementContext,
        params: &[Datum],
    ) -> Result<Vec<Row>> {
        for step in &self.steps[done..] {
            step.apply(&mut rows, params, ctx)?;
            timer.end(Part::Step(address(step)), rows.len());
        }
        Ok(rows)
    }
}

/// Computes the constant parts of select lists, where that pays.
fn fold_lists(steps: &mut Cow<'_, [Step]>, params: &[Datum], ctx: &StatementContext) {
    for at in 0..steps.len() {
        if let Step::Project(items) = &steps[at]
            && items.iter().any(|it| it.has_costly_constant(params))
        {
            let items = items
                .iter()
                .map(|it| it.with_constants(params, ctx))
                .collect();
            steps.to_mut()[at] = Step::Project(items);
        }
    }
}

/// A row by position with only these columns read; the others are NULL.
pub fn decode_wanted(codec: &TableCodec, value: &[u8], wanted: &[usize]) -> Result<Row> {
    let mut row = Row::new();
    codec.decode_into(&mut row, value, wanted)?;
    Ok(row)
}

/// Whether a stored row meets the path's whole condition.
pub fn matches(
    path: &AccessPath,
    value: &[u8],
    params: &[Datum],
    ctx: &StatementContext,
) -> Result<bool> {
    match &path.condition {
        None => Ok(true),
        Some(condition) => {
            let row = path.codec.decode_whole_row(value)?;
            condition.holds(&row, params, ctx)
        }
    }
}

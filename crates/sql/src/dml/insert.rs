//! INSERT.

mod ahead;
mod conflict;
mod planning;
mod serial;
mod series;
mod upsert;
pub(super) mod xmax;

pub(super) use conflict::row_names;
pub(super) use planning::values_of;
pub use planning::{assignment_cast, plan, table_factor};

use super::images::Changed;
use super::prepared::Assigned;
use super::writer::Writer;
use super::{DmlPlan, DmlResult};
use crate::context::StatementContext;
use crate::direct::convert;
use crate::explain::profile::{Part, address};
use crate::query::Runtime;
use crate::query::casts::CastUdf;
use crate::query::planner::AnalyzedQuery;
use crate::response::{RowChunk, RowSource};
use crate::rows::Outcome;
use crate::spool::Spool;
use conflict::Conflict;
use futures::StreamExt;
use std::sync::Arc;
use types::{Datum, Error, Result, Row, SqlType};

/// A value of a VALUES list.
pub(super) enum Given {
    Default,
    Value(Assigned),
    /// The one column of a query's one row, for what has a subquery in it.
    Query(Box<Source>),
}

#[expect(clippy::large_enum_variant, reason = "one per plan")]
pub(super) enum Source {
    Values(Vec<Vec<Given>>),
    Query {
        query: AnalyzedQuery,
        /// What is to be done to each of its columns.
        casts: Vec<Option<Arc<CastUdf>>>,
    },
}

pub struct Insert {
    pub(super) source: Source,
    /// Positions of the columns given.
    columns: Vec<usize>,
    /// Positions that take their default.
    missing: Vec<usize>,
    /// See [`Insert::serial_column`].
    serial: Option<usize>,
    conflict: Option<Conflict>,
    /// It has several rows, and no routine in its expressions can tell whether the earlier ones are written.
    may_gather: bool,
}

impl Insert {
    /// Rows of VALUES without subqueries, also in ON CONFLICT.
    pub(super) fn is_plain(&self) -> bool {
        let Source::Values(rows) = &self.source else {
            return false;
        };
        let mut values = rows.iter().flatten();
        let takes_queries = self.conflict.as_ref().is_some_and(Conflict::takes_queries);
        !takes_queries && !values.any(|value| matches!(value, Given::Query(_)))
    }

    /// The values and defaults of a single row are computed in the order of the table's columns. `currval` can tell.
    fn follow_table_order(&mut self) {
        let Source::Values(rows) = &mut self.source else {
            return;
        };
        let is_volatile =
            |given: &Given| matches!(given, Given::Value(it) if it.scalar().is_volatile());
        if let [row] = rows.as_mut_slice()
            && row.iter().any(is_volatile)
        {
            let defaults = self.missing.drain(..).map(|at| (at, Given::Default));
            let mut all: Vec<_> = self
                .columns
                .drain(..)
                .zip(row.drain(..))
                .chain(defaults)
                .collect();
            all.sort_by_key(|(position, _)| *position);
            (self.columns, *row) = all.into_iter().unzip();
        }
    }

    pub(super) fn has_conflict_clause(&self) -> bool {
        self.conflict.is_some()
    }

    /// Whether the column at a position gets its default in all rows.
    fn is_defaulted(&self, position: usize) -> bool {
        let place = self.columns.iter().position(|it| *it == position);
        match (place, &self.source) {
            (None, _) => true,
            (Some(at), Source::Values(rows)) => {
                rows.iter().all(|row| matches!(row[at], Given::Default))
            }
            (Some(_), Source::Query { .. }) => false,
        }
    }

    /// The columns that ON CONFLICT DO UPDATE sets.
    pub(super) fn updated(&self) -> Option<Vec<usize>> {
        self.conflict.as_ref()?.updated()
    }

    /// Whether it may change rows that are there already.
    pub(super) fn updates(&self) -> bool {
        self.conflict.as_ref().is_some_and(Conflict::updates)
    }
}

/// Rows that are computed before the first of them is written, so that their keys are locked together; and their memory, in bytes.
const ROWS_AT_ONCE: usize = 256;
const BYTES_AT_ONCE: usize = 1 << 20;

#[derive(Default)]
struct Written {
    result: DmlResult,
    /// Rows that ON CONFLICT must not meet again.
    touched: txn::KeySet,
    /// Computed, and not written yet.
    waiting: Vec<Row>,
    waiting_bytes: usize,
    /// The position for which they have no value yet: see [`serial`].
    serial: Option<usize>,
    /// Each row is written before the next one is computed.
    is_one_by_one: bool,
    /// Of a series: the executions after this one.
    to_come: usize,
}

impl Insert {
    pub(super) async fn run(
        &self,
        plan: &DmlPlan,
        writer: &mut Writer<'_>,
        runtime: &Runtime,
        params: &[Datum],
    ) -> Result<DmlResult> {
        let is_one_by_one = self.is_one_by_one(plan, writer);
        if plan.target.table.is_by_row() {
            writer.note_defaults(&plan.target, |position| self.is_defaulted(position));
        }
        let mut written = Written {
            is_one_by_one,
            serial: self
                .serial
                .filter(|_| !is_one_by_one && writer.events.is_empty()),
            ..Written::default()
        };
        let found = self.write_all(plan, writer, runtime, params, &mut written);
        let found = found.await;
        // A row that cannot be computed comes after those that were.
        self.write_waiting(plan, writer, runtime, params, &mut written)
            .await?;
        found?;
        Ok(written.result)
    }

    async fn write_all(
        &self,
        plan: &DmlPlan,
        writer: &mut Writer<'_>,
        runtime: &Runtime,
        params: &[Datum],
        written: &mut Written,
    ) -> Result<()> {
        let ctx = writer.ctx;
        match &self.source {
            Source::Values(rows) => {
                let mut timer = ctx.timer();
                let loan = ctx.lend(writer.txn);
                let mut found = subquery_values(rows, runtime, params, ctx)
                    .await?
                    .into_iter();
                drop(loan);
                for (number, values) in rows.iter().enumerate() {
                    ctx.pace().await?;
                    ctx.expect_rows(rows.len() - number + written.to_come);
                    let mut row = null_row(plan);
                    for (position, value) in self.columns.iter().zip(values) {
                        let _loan = ctx.lend(writer.txn);
                        row[*position] = match value {
                            Given::Value(value) => value.value(&[], params, ctx).await?,
                            Given::Query(_) => found.next().unwrap_or(Datum::Null),
                            // With OVERRIDING USER VALUE it gets its default in any case, and only once.
                            Given::Default if self.missing.contains(position) => Datum::Null,
                            Given::Default => plan.target.default_value(*position, ctx).await?,
                        };
                    }
                    let writing = ctx.timer();
                    self.write(plan, writer, runtime, row, params, written)
                        .await?;
                    timer.leave_out(writing);
                }
                timer.end(Part::Values(address(&self.source)), rows.len());
            }
            Source::Query { query, casts } => {
                let mut rows = Rows::in_turns(query, params, ctx, writer.txn, runtime).await?;
                loop {
                    let loan = ctx.lend(writer.txn);
                    let Some(values) = rows.next().await? else {
                        break;
                    };
                    drop(loan);
                    ctx.pace().await?;
                    ctx.expect_rows(1 + rows.ready().len());
                    let mut row = null_row(plan);
                    for ((position, value), cast) in self.columns.iter().zip(values).zip(casts) {
                        row[*position] = match cast {
                            Some(cast) => convert(value, cast, ctx)?,
                            None => value,
                        };
                    }
                    self.write(plan, writer, runtime, row, params, written)
                        .await?;
                }
            }
        }
        Ok(())
    }

    async fn write(
        &self,
        plan: &DmlPlan,
        writer: &mut Writer<'_>,
        runtime: &Runtime,
        mut row: Row,
        params: &[Datum],
        written: &mut Written,
    ) -> Result<()> {
        let ctx = writer.ctx;
        for position in &self.missing {
            if written.serial == Some(*position) {
                continue;
            }
            let _loan = ctx.lend(writer.txn);
            row[*position] = plan.target.default_value(*position, ctx).await?;
        }
        let tried = match written.waiting.is_empty() {
            true => None,
            false => writer.try_before_insert(&plan.target, &mut row),
        };
        let is_wanted = match tried {
            Some(is_wanted) => is_wanted,
            None => {
                if !written.waiting.is_empty() {
                    Box::pin(self.write_waiting(plan, writer, runtime, params, written)).await?;
                }
                writer
                    .before_row(&plan.target, None, Some(&mut row))
                    .await?
            }
        };
        if !is_wanted {
            return Ok(());
        }
        if plan.target.is_view {
            return plan
                .give(
                    &mut written.result,
                    Changed::inserted(&row),
                    &xmax::INSERTED,
                    params,
                    writer,
                )
                .await;
        }
        if let Some(conflict) = &self.conflict
            && plan.target.remote.is_none()
            && (written.is_one_by_one || !conflict.can_look_ahead(plan, writer))
        {
            return conflict
                .write(plan, writer, runtime, row, params, written)
                .await;
        }
        written.waiting_bytes += row.iter().map(Datum::memory_size).sum::<usize>();
        written.waiting.push(row);
        if written.is_one_by_one
            || written.waiting.len() >= ROWS_AT_ONCE
            || written.waiting_bytes >= BYTES_AT_ONCE
        {
            self.write_waiting(plan, writer, runtime, params, written)
                .await?;
        }
        Ok(())
    }

    async fn write_waiting(
        &self,
        plan: &DmlPlan,
        writer: &mut Writer<'_>,
        runtime: &Runtime,
        params: &[Datum],
        written: &mut Written,
    ) -> Result<()> {
        let mut rows = std::mem::take(&mut written.waiting);
        written.waiting_bytes = 0;
        if let Some(conflict) = &self.conflict
            && plan.target.remote.is_none()
        {
            return Box::pin(conflict.write_all(plan, writer, runtime, rows, params, written))
                .await;
        }
        let drawn = match written.serial {
            Some(position) => serial::draw(&plan.target, position, &mut rows, writer.ctx).await,
            None => Ok(()),
        };
        let inserted = match self.conflict {
            // A foreign table has no index to name, so it is DO NOTHING.
            Some(_) => Box::pin(writer.insert_foreign(&plan.target, rows, true)).await?,
            None => writer.insert_all(&plan.target, rows).await?,
        };
        for row in inserted {
            plan.give(
                &mut written.result,
                Changed::inserted(&row),
                &xmax::INSERTED,
                params,
                writer,
            )
            .await?;
        }
        drawn
    }
}

/// `vec!` would call `clone` for each column.
fn null_row(plan: &DmlPlan) -> Row {
    let columns = plan.target.table.columns.iter();
    columns.map(|_| Datum::Null).collect()
}

/// The values of all [`Given::Query`]s in their order: found before the first row is written, so that
/// none sees what this statement does.
async fn subquery_values(
    rows: &[Vec<Given>],
    runtime: &Runtime,
    params: &[Datum],
    ctx: &StatementContext,
) -> Result<Vec<Datum>> {
    let mut found = Vec::new();
    for given in rows.iter().flatten() {
        let Given::Query(source) = given else {
            continue;
        };
        let Source::Query { query, casts } = source.as_ref() else {
            return Err(Error::internal("a value's query is no query"));
        };
        let set = runtime.execute(query, params, ctx.clone()).await?;
        let row = Rows::new(set.rows, query).next().await?;
        let value = row.and_then(|row| row.into_iter().next());
        let value = value.unwrap_or(Datum::Null);
        found.push(match casts.first() {
            Some(Some(cast)) => convert(value, cast, ctx)?,
            _ => value,
        });
    }
    Ok(found)
}

/// A query's rows as datums, however they come.
pub struct Rows {
    types: Vec<SqlType>,
    ready: std::collections::VecDeque<Row>,
    stream: Option<futures::stream::BoxStream<'static, Result<RowChunk>>>,
}

impl Rows {
    /// Starts a query. One that calls routines runs to its end here, while they can have the transaction.
    pub async fn of(
        query: &AnalyzedQuery,
        params: &[Datum],
        ctx: &StatementContext,
        txn: &mut txn::Transaction,
        runtime: &Runtime,
    ) -> Result<Rows> {
        let loan = ctx.lend(txn);
        let set = runtime.execute(query, params, ctx.clone()).await?;
        if loan.is_none() || !query.has_effects {
            return Ok(Rows::new(set.rows, query));
        }
        let rows = Spool::collect(set, runtime.kept_rows(), ctx).await?;
        Ok(Rows::new(rows, query))
    }

    /// The same, but one that calls volatile routines computes each row when it is asked for, if its executor can.
    async fn in_turns(
        query: &AnalyzedQuery,
        params: &[Datum],
        ctx: &StatementContext,
        txn: &mut txn::Transaction,
        runtime: &Runtime,
    ) -> Result<Rows> {
        if query.takes_turns {
            let _loan = ctx.lend(txn);
            let set = runtime.execute(query, params, ctx.clone()).await?;
            return Ok(Rows::new(set.rows, query));
        } else if query.turns.is_some() {
            let (calls, _loan) = (None, ctx.lend(txn));
            let own = StatementContext {
                calls,
                ..ctx.clone()
            };
            if let Outcome::Rows(rows) =
                Box::pin(query.by_rows(params, &own, runtime).run()).await?
            {
                return Ok(Rows::new(rows, query));
            }
        }
        Rows::of(query, params, ctx, txn, runtime).await
    }

    pub fn new(source: RowSource, query: &AnalyzedQuery) -> Rows {
        let types = query.columns.iter().map(|c| c.sql_type.clone()).collect();
        match source {
            RowSource::Ready(rows) => Rows {
                types,
                ready: rows.into(),
                stream: None,
            },
            RowSource::Stream(stream) => Rows {
                types,
                ready: Default::default(),
                stream: Some(stream),
            },
        }
    }

    /// Rows that need not be waited for.
    pub fn ready(&self) -> impl ExactSizeIterator<Item = &Row> {
        self.ready.iter()
    }

    pub async fn next(&mut self) -> Result<Option<Row>> {
        loop {
            if let Some(row) = self.ready.pop_front() {
                return Ok(Some(row));
            }
            let Some(stream) = &mut self.stream else {
                return Ok(None);
            };
            match stream.next().await {
                None => return Ok(None),
                Some(chunk) => match chunk? {
                    RowChunk::Rows(rows) => self.ready.extend(rows),
                    RowChunk::Batch(batch) => {
                        for index in 0..batch.num_rows() {
                            let mut row = Vec::with_capacity(self.types.len());
                            for (array, sql_type) in batch.columns().iter().zip(&self.types) {
                                row.push(crate::arrow_bridge::datum_at(array, index, sql_type)?);
                            }
                            self.ready.push_back(row);
                        }
                    }
                },
            }
        }
    }
}

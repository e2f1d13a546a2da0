//! Rows that come in batches and count as one statement, without a plan.

use super::backlog::Backlog;
use super::prepared::{ColumnDefault, Prepared};
use super::writer::ahead::ROWS_AHEAD;
use super::writer::{self, Pending, Writer};
use super::{ConstraintModes, DeferredChecks, DmlResult, PreparedSet, defaulted};
use crate::catalog::descriptor::Table;
use crate::context::StatementContext;
use crate::direct::Scalar;
use crate::functions::Volatility;
use crate::query::planner::Planner;
use crate::waiting::settled;
use sqlparser::ast;
use std::sync::Arc;
use txn::Transaction;
use txn::kv::LockMode;
use types::routine::Event;
use types::{Datum, Result, Row};

/// Writes whole rows into one table: COPY.
pub struct TableWriter {
    set: Arc<PreparedSet>,
    target: Arc<Prepared>,
    /// All batches are one statement to triggers.
    events: Vec<writer::Begun>,
    /// And to foreign keys: the checks of rows whose parents had not come yet.
    orphans: Backlog<Pending>,
    /// AFTER triggers of rows, which are to see all batches, and the checks between them.
    held: Backlog<Pending>,
    deferred: Backlog<Pending>,
    /// See [`TableWriter::take_only`].
    condition: Option<Scalar>,
    /// A volatile routine in a default or the condition has run a statement, so it is to see the rows before its own. Most of them only
    /// compute an id, and leave the rows their batches.
    is_one_by_one: bool,
    load_keys: writer::LoadKeys,
    /// After an error of [`TableWriter::insert`]: the number of the row that it was at, from 0 on.
    pub row_in_turn: Option<usize>,
}

/// Rows that are ready to be written together.
#[derive(Default)]
struct Run {
    rows: Vec<Row>,
    /// Theirs in the batch.
    numbers: Vec<usize>,
    /// By earlier runs of the batch.
    written: u64,
}

impl TableWriter {
    pub fn new(planner: &Planner<'_>, table: &Arc<Table>) -> Result<TableWriter> {
        let set = PreparedSet::new(planner, table)?;
        let target = set.get(table.oid)?.clone();
        Ok(TableWriter {
            condition: None,
            is_one_by_one: false,
            load_keys: writer::LoadKeys::Undecided,
            row_in_turn: None,
            events: Vec::new(),
            orphans: Backlog::default(),
            held: Backlog::default(),
            deferred: Backlog::default(),
            set: Arc::new(set),
            target,
        })
    }

    pub fn prepared(&self) -> &Prepared {
        &self.target
    }

    /// COPY's WHERE: [`TableWriter::insert`] passes over other rows. The condition sees defaults, and comes before triggers.
    pub fn take_only(&mut self, planner: &Planner<'_>, condition: &ast::Expr) -> Result<()> {
        self.condition = Some(self.target.copy_condition(planner, condition)?);
        Ok(())
    }

    /// Inserts rows that have values for the columns at `columns`; the others take their defaults. So do those in `defaults`: the
    /// number of a row and the position of a column, in the order of the rows.
    pub async fn insert(
        &mut self,
        txn: &mut Transaction,
        ctx: &StatementContext,
        columns: &[usize],
        rows: Vec<Row>,
        defaults: &[(usize, usize)],
    ) -> Result<DmlResult> {
        let policy = ctx.wait_policy();
        txn.lock(&self.target.lock_key, LockMode::KeyShare, policy)
            .await?;
        let ctx = &ctx.with_calls();
        let (set, target) = (Arc::clone(&self.set), Arc::clone(&self.target));
        let mut writer = Writer::new(&set, txn, ctx);
        writer.events = std::mem::take(&mut self.events);
        writer.begin_event(&target, Event::Insert, &[]).await?;
        writer.note_defaults(&target, |position| !columns.contains(&position));
        writer.load_keys = self.load_keys;
        let affected = self.write_all(&mut writer, columns, rows, defaults).await?;
        self.load_keys = writer.load_keys;
        self.row_in_turn = None;
        if writer.fires_after_rows()? {
            writer.hold_back(&mut self.held)?;
        }
        writer.orphans = Some(std::mem::take(&mut self.orphans));
        writer.deferred = std::mem::take(&mut self.deferred);
        writer.finish().await?;
        self.orphans = writer.orphans.take().unwrap_or_default();
        self.events = std::mem::take(&mut writer.events);
        self.deferred = writer.deferred;
        Ok(DmlResult {
            affected,
            ..DmlResult::default()
        })
    }

    /// After the last rows. Returns what waits for the end of the transaction.
    pub async fn end(
        &mut self,
        txn: &mut Transaction,
        ctx: &StatementContext,
    ) -> Result<DeferredChecks> {
        let mut ctx = ctx.with_calls();
        if !self.held.is_empty() {
            let mut writer = Writer::new(&self.set, txn, &ctx);
            writer.events = std::mem::take(&mut self.events);
            writer.deferred = std::mem::take(&mut self.deferred);
            Box::pin(writer.run_checks(std::mem::take(&mut self.held))).await?;
            (self.events, self.deferred) = (writer.events, writer.deferred);
        }
        // They were not deferred when they were tried.
        ctx.constraints = Some(Arc::new(ConstraintModes::immediate()));
        let mut writer = Writer::new(&self.set, txn, &ctx);
        Box::pin(writer.run_checks(std::mem::take(&mut self.orphans))).await?;
        writer.events = std::mem::take(&mut self.events);
        writer.end_events().await?;
        Ok(DeferredChecks::of(
            &self.set,
            std::mem::take(&mut self.deferred),
        ))
    }

    /// Each row gets its defaults, the condition and its BEFORE triggers before the next one does: `currval` can tell.
    async fn write_all(
        &mut self,
        writer: &mut Writer<'_>,
        columns: &[usize],
        rows: Vec<Row>,
        defaults: &[(usize, usize)],
    ) -> Result<u64> {
        let (ctx, target, count) = (writer.ctx, Arc::clone(&self.target), rows.len());
        let (width, missing) = (target.table.columns.len(), defaulted(&target, columns));
        let is_whole = columns.iter().copied().eq(0..width) && defaults.is_empty();
        let fires = !writer.events.is_empty();
        let most = match fires {
            false => count,
            true if writer.should_look_ahead(&target) => ROWS_AHEAD,
            true => 1,
        };
        let calls_volatile = self.calls_volatile_routines();
        let (mut defaults, mut run) = (defaults.iter().peekable(), Run::default());
        for (number, mut row) in rows.into_iter().enumerate() {
            self.row_in_turn = Some(number);
            let (statements, mut is_wanted) = (writer.txn.statements(), true);
            if !is_whole {
                let _loan = ctx.lend(writer.txn);
                ctx.expect_rows(count - number);
                let given = std::mem::replace(&mut row, vec![Datum::Null; width]);
                for (position, value) in columns.iter().zip(given) {
                    row[*position] = value;
                }
                while let Some((_, position)) = defaults.next_if(|it| it.0 == number) {
                    row[*position] = target.default_value(*position, ctx).await?;
                }
                for position in &missing {
                    row[*position] = target.default_value(*position, ctx).await?;
                }
            }
            if let Some(condition) = &self.condition {
                let _loan = ctx.lend(writer.txn);
                is_wanted = settled(ctx, |ctx| condition.holds(&row, &[], ctx)).await?;
            }
            self.is_one_by_one |= calls_volatile && writer.txn.statements() != statements;
            if is_wanted && fires {
                let tried = match run.rows.is_empty() {
                    true => None,
                    false => writer.try_before_insert(&target, &mut row),
                };
                is_wanted = match tried {
                    Some(is_wanted) => is_wanted,
                    None => {
                        self.write_run(writer, &mut run).await?;
                        self.row_in_turn = Some(number);
                        // PostgreSQL counts a view's row whatever its trigger returns.
                        writer.before_row(&target, None, Some(&mut row)).await? || target.is_view
                    }
                };
            }
            if is_wanted {
                run.rows.push(row);
                run.numbers.push(number);
            }
            if self.is_one_by_one || run.rows.len() >= most {
                self.write_run(writer, &mut run).await?;
            }
        }
        self.write_run(writer, &mut run).await?;
        Ok(run.written)
    }

    async fn write_run(&mut self, writer: &mut Writer<'_>, run: &mut Run) -> Result<()> {
        let rows = std::mem::take(&mut run.rows);
        let inserted = match self.target.is_view {
            true => Ok(rows),
            false => writer.insert_all(&self.target, rows).await,
        };
        self.row_in_turn = (writer.failed_row).and_then(|at| run.numbers.get(at).copied());
        run.numbers.clear();
        run.written += inserted?.len() as u64;
        Ok(())
    }

    /// In a default or the condition. Others read at the statement's snapshot.
    fn calls_volatile_routines(&self) -> bool {
        let defaults = self.target.defaults.iter().filter_map(|it| match it {
            ColumnDefault::Value(value) => Some(value.scalar()),
            _ => None,
        });
        let mut is_call = |part: &Scalar| {
            matches!(part, Scalar::Call { function, .. }
                if function.callee.is_some() && function.volatility == Volatility::Volatile)
        };
        (defaults.chain(&self.condition)).any(|it| it.any(&mut is_call))
    }
}

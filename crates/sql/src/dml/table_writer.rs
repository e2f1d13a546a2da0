//! Rows that come in batches and count as one statement, without a plan.

use super::backlog::Backlog;
use super::prepared::Prepared;
use super::writer::{self, Pending, Writer};
use super::{ConstraintModes, DeferredChecks, DmlResult, PreparedSet, defaulted};
use crate::catalog::descriptor::Table;
use crate::context::StatementContext;
use crate::query::planner::Planner;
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
    condition: Option<crate::direct::Scalar>,
    load_keys: writer::LoadKeys,
    /// After an error of [`TableWriter::insert`]: the number of the row that it was at, from 0 on.
    pub row_in_turn: Option<usize>,
}

impl TableWriter {
    pub fn new(planner: &Planner<'_>, table: &Arc<Table>) -> Result<TableWriter> {
        let set = PreparedSet::new(planner, table)?;
        let target = set.get(table.oid)?.clone();
        Ok(TableWriter {
            condition: None,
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
        let missing: Vec<usize> = self.defaulted(columns);
        let mut result = DmlResult::default();
        let mut writer = Writer::new(&self.set, txn, ctx);
        writer.events = std::mem::take(&mut self.events);
        writer.begin_event(&self.target, Event::Insert, &[]).await?;
        writer.note_defaults(&self.target, |position| !columns.contains(&position));
        let width = self.target.table.columns.len();
        let mut rows = if columns.iter().copied().eq(0..width) && defaults.is_empty() {
            rows
        } else {
            let _loan = ctx.lend(writer.txn);
            let count = rows.len();
            let mut whole = Vec::with_capacity(count);
            let mut defaults = defaults.iter().peekable();
            for given in rows {
                self.row_in_turn = Some(whole.len());
                ctx.expect_rows(count - whole.len());
                let mut row = vec![Datum::Null; width];
                for (position, value) in columns.iter().zip(given) {
                    row[*position] = value;
                }
                while let Some((_, position)) = defaults.next_if(|it| it.0 == whole.len()) {
                    row[*position] = self.target.default_value(*position, ctx).await?;
                }
                for position in &missing {
                    row[*position] = self.target.default_value(*position, ctx).await?;
                }
                whole.push(row);
            }
            whole
        };
        // Of the rows that the condition leaves.
        let mut numbers = Vec::new();
        if let Some(condition) = &self.condition {
            let _loan = ctx.lend(writer.txn);
            for (number, row) in std::mem::take(&mut rows).into_iter().enumerate() {
                self.row_in_turn = Some(number);
                if crate::waiting::settled(ctx, |ctx| condition.holds(&row, &[], ctx)).await? {
                    rows.push(row);
                    numbers.push(number);
                }
            }
        }
        let as_given = |number: usize| numbers.get(number).copied().unwrap_or(number);
        if writer.events.is_empty() {
            writer.load_keys = self.load_keys;
            let inserted = writer.insert_all(&self.target, rows).await;
            self.row_in_turn = writer.failed_row.map(as_given);
            result.affected = inserted?.len() as u64;
            self.load_keys = writer.load_keys;
        } else {
            let inserted = writer.insert_firing(&self.target, rows).await;
            self.row_in_turn = writer.failed_row.map(as_given);
            result.affected = inserted?;
        }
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
        Ok(result)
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

    fn defaulted(&self, given: &[usize]) -> Vec<usize> {
        defaulted(&self.target, given)
    }
}

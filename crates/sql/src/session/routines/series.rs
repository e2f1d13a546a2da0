//! Calls of one AFTER trigger for many rows, whose INSERTs run as one statement.
//!
//! The most frequent such trigger keeps a log: it computes, and inserts one row. Beginning a call and a statement for each takes
//! longer than the row does. So each call of a *series* is a [trial](crate::routines::trial) that only notes the parameters of its
//! INSERT, and all are run at the end. A trial reads no table and calls nothing volatile, so it cannot tell that the rows before
//! its own are not there yet. The series ends before the first call that does anything else; that one then runs as any other.

use super::code::Op;
use super::frame::Compiled;
use super::machine::{Machine, Stop};
use super::statements::Planned;
use crate::context::StatementContext;
use crate::routines::{Firing, trial};
use crate::session::Session;
use crate::session::prepared::{Plan, Prepared};
use std::borrow::Cow;
use std::sync::Arc;
use syntax::procedural::{Action, Sql};
use txn::kv::ReadScope;
use types::routine::Volatility;
use types::{Datum, Result, Row};

/// The INSERT of one call.
struct Noted<'c> {
    instruction: usize,
    planned: &'c Planned,
    params: Row,
}

impl Session {
    /// Runs the first calls of a series, and says how many. Of the others nothing is done.
    pub(super) async fn run_series(&mut self, code: &Compiled, firing: &Firing) -> Result<usize> {
        // A handler would have to see the error of its own INSERT.
        let has_handlers = (code.instructions.iter()).any(|it| matches!(it.op, Op::Guard(_)));
        if has_handlers || code.callee.routine.volatility != Volatility::Volatile {
            return Ok(0);
        }
        let ctx = self.context_without_rows();
        let (mut done, mut insert, mut rows) = (0, None, Vec::new());
        for arguments in &firing.series {
            ctx.pace().await?;
            match self.try_call(code, &ctx, arguments, firing) {
                Some(None) => {}
                Some(Some(noted)) => {
                    let (first, _) = insert.get_or_insert((noted.instruction, noted.planned));
                    if *first != noted.instruction {
                        break;
                    }
                    rows.push(noted.params);
                }
                None => break,
            }
            done += 1;
        }
        let Some((instruction, Planned { prepared, .. })) = insert else {
            return Ok(done);
        };
        match self.insert_series(prepared, &rows).await {
            Ok(true) => Ok(done),
            Ok(false) => Ok(0),
            Err(error) => Err(error
                .context(format!("SQL statement \"{}\"", prepared.text))
                .context(code.describe(code.instructions[instruction].place))),
        }
    }

    /// `None`: the call does more than to compute and perhaps to insert a row.
    fn try_call<'c>(
        &self,
        code: &'c Compiled,
        ctx: &StatementContext,
        arguments: &[Datum],
        firing: &Firing,
    ) -> Option<Option<Noted<'c>>> {
        let around = (Cow::Borrowed(ctx), self.basis_with(&ctx.catalog));
        let mut machine = Machine::new(code, around, arguments, Some(firing), trial::fuel());
        machine.is_trial = true;
        let mut noted = None;
        loop {
            match machine.run(&(0..code.instructions.len())).ok()? {
                Stop::Return(Some(_)) => return Some(noted),
                Stop::Waits if noted.is_none() => {}
                _ => return None,
            }
            let instruction = machine.next;
            let Op::Other(Action::Run {
                sql: Sql::Static(id),
                into: None,
            }) = &code.instructions[instruction].op
            else {
                return None;
            };
            let planned = code.plans[*id].first()?;
            let prepared = &planned.prepared;
            let fits = matches!(&prepared.plan, Plan::Change(plan) if plan.only_adds_a_row())
                && !prepared.calls.needs_session
                && !prepared.calls.needs_values
                && self.is_current(prepared)
                && planned.fits_records(&machine.values);
            noted = Some(Noted {
                instruction,
                planned: fits.then_some(planned)?,
                params: planned.variables.values(&machine.values).collect(),
            });
            machine.set_found(true);
            machine.next += 1;
        }
    }

    /// `false`: the plan is no longer that of the table, and nothing is done.
    async fn insert_series(&mut self, prepared: &Prepared, rows: &[Row]) -> Result<bool> {
        let Plan::Change(plan) = &prepared.plan else {
            return Ok(false);
        };
        self.admit_writes(plan.command, plan.lock_keys())?;
        let (tables, scope) = (
            Vec::from_iter(plan.lock_keys()),
            ReadScope::Spans(prepared.spans()),
        );
        self.begin_with(&tables, scope, None).await?;
        if !self.is_current(prepared) || !self.fits_snapshot(prepared).await? {
            return Ok(false);
        }
        let mut ctx = self.statement_context(false)?.with_calls();
        // It reads through its transaction. While a view shares the writes, each further one copies a part of them.
        ctx.view.overlay = ctx.view.overlay.map(|_| txn::Overlay::default());
        let instance = Arc::clone(&self.instance);
        let active = self.active_mut()?;
        let result = plan.execute_for_each(&mut active.txn, &ctx, &instance.runtime, rows);
        let result = result.await?;
        active.deferred.append(result.deferred);
        self.note_reads(&ctx)?;
        Ok(true)
    }
}

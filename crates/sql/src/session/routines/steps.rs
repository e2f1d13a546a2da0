//! The instructions that need the session.

use super::code::{Guard, Instruction, Op};
use super::errors::ExtraCheck;
use super::frame::{Deep, Frame};
use super::loops::Loop;
use super::machine::{Operand, Stop};
use crate::session::prepared::Plan;
use crate::session::transaction::BlockState;
use std::borrow::Cow;
use std::ops::Range;
use syntax::Statement;
use syntax::procedural::{Action, FragmentId, Into, Sql, Target};
use types::{Datum, Error, Result, SqlState};

/// Fuel between two pauses: some tenths of a millisecond.
const FUEL_PER_PAUSE: i32 = 1 << 16;

/// `None`: the call goes on at its next instruction. Else RETURN has ended it, perhaps with a value.
pub(super) type Returned = Option<Option<Datum>>;

impl<'s> Frame<'s> {
    /// Runs these instructions from the first, until a jump leaves them.
    pub async fn run(&mut self, range: Range<usize>) -> Result<Returned> {
        self.next = range.start;
        loop {
            match self.machine.run(&range)? {
                Stop::Left => return Ok(None),
                Stop::Return(value) => return Ok(Some(value)),
                Stop::Tired => {
                    self.ctx.pause().await?;
                    self.fuel = FUEL_PER_PAUSE;
                }
                Stop::Waits => {
                    self.ctx.pace().await?;
                    let code = self.code;
                    if let Some(value) = self.step(&code.instructions[self.next]).await? {
                        return Ok(Some(value));
                    }
                }
            }
        }
    }

    /// The frequent ones are here. Others have futures of their own, so that this one stays small.
    async fn step(&mut self, instruction: &'s Instruction) -> Result<Returned> {
        let mut next = self.next + 1;
        match &instruction.op {
            Op::Other(Action::Run { sql, into }) => self.run_into(sql, into.as_ref()).await?,
            Op::Other(Action::Result(query)) => {
                return Box::pin(self.return_result(*query)).await.map(Some);
            }
            Op::Other(action) => Box::pin(self.other_step(action)).await?,
            Op::Guard(guard) => return self.guarded(guard).await,
            Op::BeginRows(targets, sql) => Box::pin(self.begin_rows(targets, sql)).await?,
            Op::BeginCursor {
                targets,
                open,
                may_end_transaction,
            } => Box::pin(self.begin_cursor(targets, open, *may_end_transaction)).await?,
            Op::Turn(end) => {
                if !Box::pin(self.turn_with_session()).await? {
                    next = *end;
                }
            }
            Op::End => self.close_loops(self.loops.len() - 1)?,
            op => {
                let mut operands = self.operands(instruction.operands.iter().copied()).await?;
                return Ok(match self.apply(op, &mut operands)? {
                    Some(Stop::Return(value)) => Some(value),
                    Some(_) => unreachable!("the machine has all other instructions"),
                    None => None,
                });
            }
        }
        self.next = next;
        Ok(None)
    }

    /// In a box, because it runs instructions itself.
    fn guarded<'a>(&'a mut self, guard: &'a Guard) -> Deep<'a, Result<Returned>> {
        Deep::new(self.with_handlers(guard))
    }

    pub async fn operands(
        &mut self,
        fragments: impl Iterator<Item = FragmentId>,
    ) -> Result<Vec<Operand<'s>>> {
        let mut operands = Vec::new();
        for id in fragments {
            let (value, planned) = self.evaluate(id).await?;
            operands.push((value, Cow::Owned(planned.value_type().clone())));
        }
        Ok(operands)
    }

    async fn other_step(&mut self, action: &Action) -> Result<()> {
        match action {
            Action::ReturnQuery(sql) => self.return_query(sql).await?,
            Action::Raise(raise) => self.raise(raise).await?,
            Action::RaiseAgain => return Err(self.raise_again()),
            Action::Assert { condition, message } => self.assert(*condition, *message).await?,
            Action::Diagnostics(items) => self.diagnostics(items).await?,
            Action::Perform(query) => {
                let count = self.run_sql(&Sql::Static(*query)).await?.finish().await?;
                self.set_count(count);
            }
            Action::Call { call, targets } => self.call_procedure(*call, targets).await?,
            Action::Open(open) => drop(Box::pin(self.open(open, false)).await?),
            Action::Fetch {
                cursor,
                direction,
                count,
                targets,
            } => Box::pin(self.fetch_step(*cursor, *direction, *count, targets)).await?,
            Action::Close(cursor) => {
                let name = self.cursor_name(*cursor)?;
                self.session.run_close(Some(&name))?;
            }
            Action::EndTransaction { commits, chain } => {
                Box::pin(self.end_transaction(*commits, *chain)).await?
            }
            _ => unreachable!("it has become instructions"),
        }
        Ok(())
    }

    /// Sets ROW_COUNT and FOUND.
    pub fn set_count(&mut self, count: u64) {
        self.row_count = count;
        self.set_found(count > 0);
    }

    async fn run_into(&mut self, sql: &Sql, into: Option<&Into>) -> Result<()> {
        let is_static = matches!(sql, Sql::Static(_));
        let check = (is_static && into.is_some()).then(|| self.extra_check("too_many_rows"));
        let check = check.flatten();
        let checked = check.and(into).and_then(|it| it.with_second_row.as_ref());
        let mut outcome = self.run_sql(checked.unwrap_or(sql)).await?;
        let statement = &outcome.planned.prepared.statement;
        let sets_found = is_static
            && matches!(
                statement,
                Statement::Query(_) | Statement::Change(_) | Statement::ChangeWith(_)
            );
        let is_change = sets_found && statement.command() != "SELECT";
        self.row_count = match into {
            None if is_static && outcome.rows.is_some() => {
                return Err(Error::syntax("query has no destination for result data")
                    .hint("If you want to discard the results of a SELECT, use PERFORM instead."));
            }
            None => outcome.finish().await?,
            Some(Into {
                targets, strict, ..
            }) => {
                let single = match *strict || is_change {
                    true => Some(ExtraCheck::Error),
                    false => check,
                };
                let mut rows = outcome.take(1 + usize::from(single.is_some())).await?;
                match (rows.len(), single) {
                    (0, _) if *strict => {
                        return Err(Error::new(
                            SqlState::NO_DATA_FOUND,
                            "query returned no rows",
                        ));
                    }
                    (2, Some(check)) => {
                        let message = "query returned more than one row";
                        let error = Error::new(SqlState::TOO_MANY_ROWS, message)
                            .hint("Make sure the query returns a single row, or use LIMIT 1.");
                        self.fail_check(check, error)?;
                        rows.pop();
                    }
                    _ => {}
                }
                self.assign_row(targets, rows.pop(), &outcome.planned.row_type)
                    .await?;
                if is_static {
                    outcome.count
                } else {
                    outcome.finish().await?
                }
            }
        };
        if sets_found {
            self.machine.set_found(self.row_count > 0);
        }
        Ok(())
    }

    async fn call_procedure(
        &mut self,
        call: FragmentId,
        arguments: &[Option<Target>],
    ) -> Result<()> {
        let (planned, params) = self.prepare(&Sql::Static(call)).await?;
        let Plan::Call(plan) = &planned.prepared.plan else {
            return Err(Error::internal("CALL was planned as something else"));
        };
        let target = |(at, output): (usize, &crate::catalog::routines::Parameter)| {
            let given = plan.places.iter().position(|place| *place == at);
            given.and_then(|number| arguments[number].clone()).ok_or_else(|| {
                Error::syntax(format!("procedure parameter \"{}\" is an output parameter but corresponding argument is not writable", output.name))
            })
        };
        let targets: Vec<Target> = plan
            .callee
            .routine
            .outputs()
            .map(target)
            .collect::<Result<_>>()?;
        let mut outcome = self.execute(&planned, params).await?;
        if !targets.is_empty() {
            let values = outcome.take(1).await?.concat();
            let types = planned.row_type.field_types();
            for ((target, value), from) in targets.iter().zip(values).zip(types) {
                self.assign(target, value, from).await?;
            }
        }
        Ok(())
    }

    async fn end_transaction(&mut self, commits: bool, chain: bool) -> Result<()> {
        if !self.may_commit {
            return Err(Error::new(SqlState::INVALID_TRANSACTION_TERMINATION, "invalid transaction termination")
                .hint("Only CALL and DO can end a transaction, and not within a transaction block or a block with EXCEPTION."));
        }
        if self.loops.iter().any(Loop::is_over_change) {
            return Err(Error::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                "cannot perform transaction commands inside a cursor loop that is not read-only",
            ));
        }
        let session = &mut *self.session;
        let modes = session.modes_to_chain(chain);
        session.routines.has_committed |= commits;
        match commits {
            true => session.commit_active().await?,
            false => session.abort(),
        }
        session.begin(BlockState::Implicit);
        session.renew_transaction_limit();
        session.set_transaction_time(session.instance.env.clock.wall_micros());
        modes.map_or(Ok(()), |modes| session.apply_modes(modes))?;
        self.leave_statement();
        Ok(())
    }
}

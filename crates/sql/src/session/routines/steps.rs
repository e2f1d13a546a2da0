//! The interpreter of a routine's steps.

use super::frame::{Deep, Frame};
use crate::session::prepared::Plan;
use crate::session::transaction::BlockState;
use syntax::Statement;
use syntax::procedural::{Action, Block, FragmentId, Into, Sql, Step, Target, VariableId};
use types::{CompositeType, Datum, Error, Result, SqlState, SqlType};

/// How a step has ended.
pub(super) enum Flow {
    Next,
    /// EXIT or CONTINUE of the block or loop at this level.
    Leave {
        level: usize,
        continues: bool,
    },
    /// With a value of the routine's type, if RETURN has an expression.
    Return(Option<Datum>),
}

impl Frame<'_> {
    pub fn steps<'a>(&'a mut self, steps: &'a [Step]) -> Deep<'a, Result<Flow>> {
        Deep::new(self.run_steps(steps))
    }

    /// The frequent steps are here. Others have futures of their own, so that this one stays small.
    pub async fn run_steps(&mut self, steps: &[Step]) -> Result<Flow> {
        for Step { line, action } in steps {
            self.place = (*line, action.name());
            let flow = match action {
                Action::Assign(target, value) => {
                    let (value, planned) = self.evaluate(*value).await?;
                    self.assign(target, value, planned.value_type()).await?;
                    continue;
                }
                Action::If {
                    branches,
                    otherwise,
                } => match self.branch(branches).await?.unwrap_or(otherwise) {
                    [] => continue,
                    body => self.steps(body).await?,
                },
                Action::Leave {
                    level,
                    continues,
                    when,
                } => {
                    if let Some(condition) = when
                        && !self.holds(*condition).await?
                    {
                        continue;
                    }
                    Flow::Leave {
                        level: *level,
                        continues: *continues,
                    }
                }
                Action::Return(None) => Flow::Return(None),
                Action::Return(Some(value)) => Flow::Return(Some(self.returned(*value).await?)),
                Action::Block(block) => self.block(block).await?,
                other => self.other_step(other).await?,
            };
            if !matches!(flow, Flow::Next) {
                return Ok(flow);
            }
        }
        Ok(Flow::Next)
    }

    fn other_step<'a>(&'a mut self, action: &'a Action) -> Deep<'a, Result<Flow>> {
        Deep::new(async move {
            match action {
                Action::Loop { level, over, body } => {
                    return Box::pin(self.repeat(*level, over, body)).await;
                }
                Action::Case {
                    subject,
                    branches,
                    otherwise,
                } => return self.case(*subject, branches, otherwise.as_deref()).await,
                Action::Result(query) => return self.return_result(*query).await,
                Action::ReturnNext(value) => self.return_next(*value).await?,
                Action::ReturnQuery(sql) => self.return_query(sql).await?,
                Action::Raise(raise) => self.raise(raise).await?,
                Action::RaiseAgain => return Err(self.raise_again()),
                Action::Assert { condition, message } => self.assert(*condition, *message).await?,
                Action::Diagnostics(items) => self.diagnostics(items).await?,
                Action::Run { sql, into } => self.run_into(sql, into.as_ref()).await?,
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
                Action::Close(cursor) => self
                    .session
                    .run_close(Some(&self.cursor_name(*cursor)?))
                    .map(drop)?,
                Action::EndTransaction { commits, chain } => {
                    Box::pin(self.end_transaction(*commits, *chain)).await?
                }
                _ => return Err(Error::internal("a frequent step is among the others")),
            }
            Ok(Flow::Next)
        })
    }

    /// Sets ROW_COUNT and FOUND.
    pub fn set_count(&mut self, count: u64) {
        self.row_count = count;
        self.set_found(count > 0);
    }

    async fn branch<'b>(
        &mut self,
        branches: &'b [(FragmentId, Vec<Step>)],
    ) -> Result<Option<&'b [Step]>> {
        for (condition, body) in branches {
            if self.holds(*condition).await? {
                return Ok(Some(body));
            }
        }
        Ok(None)
    }

    async fn case(
        &mut self,
        subject: Option<(FragmentId, VariableId)>,
        branches: &[(FragmentId, Vec<Step>)],
        otherwise: Option<&[Step]>,
    ) -> Result<Flow> {
        if let Some((value, record)) = subject {
            let (value, planned) = self.evaluate(value).await?;
            self.values[record] =
                CompositeType::anonymous(vec![("value".into(), planned.value_type().clone())])
                    .record(vec![value]);
        }
        match self.branch(branches).await?.or(otherwise) {
            Some(body) => self.steps(body).await,
            None => Err(Error::new(SqlState::CASE_NOT_FOUND, "case not found")
                .hint("CASE statement is missing ELSE part.")),
        }
    }

    async fn block(&mut self, block: &Block) -> Result<Flow> {
        for id in &block.variables {
            let variable = &self.code.program.variables[*id];
            self.values[*id] = variable
                .cursor
                .as_ref()
                .map_or(Datum::Null, |_| Datum::Text(variable.name.as_str().into()));
            if let Some(default) = variable.default {
                let (value, planned) = self.evaluate(default).await?;
                self.set(*id, value, planned.value_type())?;
            }
        }
        let flow = match block.handlers.is_empty() {
            true => self.steps(&block.body).await?,
            false => self.with_handlers(block).await?,
        };
        Ok(match flow {
            Flow::Leave { level, .. } if level == block.level => Flow::Next,
            other => other,
        })
    }

    async fn run_into(&mut self, sql: &Sql, into: Option<&Into>) -> Result<()> {
        let mut outcome = self.run_sql(sql).await?;
        let is_static = matches!(sql, Sql::Static(_));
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
            Some(Into { targets, strict }) => {
                let mut rows = outcome
                    .take(if *strict || is_change { 2 } else { 1 })
                    .await?;
                match rows.len() {
                    0 if *strict => {
                        return Err(Error::new(
                            SqlState::NO_DATA_FOUND,
                            "query returned no rows",
                        ));
                    }
                    2 => {
                        return Err(Error::new(
                            SqlState::TOO_MANY_ROWS,
                            "query returned more than one row",
                        )
                        .hint("Make sure the query returns a single row, or use LIMIT 1."));
                    }
                    _ => {
                        self.assign_row(targets, rows.pop(), &outcome.planned.row_type)
                            .await?
                    }
                }
                if is_static {
                    outcome.count
                } else {
                    outcome.finish().await?
                }
            }
        };
        if sets_found {
            self.set_found(self.row_count > 0);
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
            for (at, value) in outcome.take(1).await?.concat().into_iter().enumerate() {
                let from: &SqlType = &planned.row_type.fields()[at].1;
                self.assign(&targets[at], value, from).await?;
            }
        }
        Ok(())
    }

    async fn end_transaction(&mut self, commits: bool, chain: bool) -> Result<()> {
        if !self.may_commit {
            return Err(Error::new(SqlState::INVALID_TRANSACTION_TERMINATION, "invalid transaction termination")
                .hint("Only CALL and DO can end a transaction, and not within a transaction block or a block with EXCEPTION."));
        }
        let session = &mut *self.session;
        let modes = session.modes_to_chain(chain);
        session.routines.has_committed |= commits;
        match commits {
            true => session.commit_active().await?,
            false => session.abort(),
        }
        session.begin(BlockState::Implicit);
        session.set_transaction_time(session.instance.env.clock.wall_micros());
        modes.map_or(Ok(()), |modes| session.apply_modes(modes))?;
        self.leave_statement();
        Ok(())
    }
}

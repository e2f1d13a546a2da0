//! Running routines: the session's side of [`crate::routines`].
//!
//! `serving` answers the calls of a statement. Each call gets a `frame`. Its `machine` has the variables and runs the body's `code`,
//! but for the `steps` that need the session. The `statements` in it are planned when they first run, kept for the session, and then run like a client's.
//!
//! **Guarantee:** a statement can be dropped at any await outside of a commit, as a cancel request does. Whatever a call has moved or changed in the
//! session (the transaction, settings, savepoints) is put back by the `Drop` of the value that moved it.

mod assign;
mod bodies;
mod code;
mod cron;
mod crosstab;
mod errors;
mod events;
mod frame;
mod loops;
mod machine;
mod members;
mod results;
mod row_types;
mod series;
mod serving;
mod shortcuts;
mod statements;
mod steps;
mod truncate;

pub(super) use shortcuts::Shortcuts;

use super::Session;
use super::prepared::{Plan, Prepared};
use super::transaction::BlockState;
use crate::catalog::descriptor::ObjectId;
use crate::catalog::editions::Edition;
use crate::catalog::routines::Routine;
use crate::response::{Response, RowsTag};
use crate::routines::{CallQueue, Callee, Variables};
use crate::waiting::settled;
use frame::{Compiled, Frame, Place};
use rustc_hash::FxHashMap;
use std::sync::Arc;
use types::routine::RoutineKind;
use types::{Datum, Error, Result, SqlType};

/// What a session keeps of its routines.
#[derive(Default)]
pub(super) struct Routines {
    /// The calls that are running, each with the last step at which it ran a statement.
    stack: Vec<(Arc<Compiled>, Place)>,
    /// Of the statement that the innermost one runs.
    pub variables: Option<Arc<Variables>>,
    /// That statement may end the transaction, if it is CALL or DO.
    may_commit: bool,
    /// A procedure has committed since the client's statement began, which therefore is never tried again.
    pub has_committed: bool,
    /// While the innermost one runs in a view: the queue of the statement that has the transaction, if that is lent and may write.
    lender: Option<Arc<CallQueue>>,
    pub events: events::Events,
    /// By routine and trigger. They pass their plans on to later editions of the catalog; those of triggers only while their table is unchanged.
    compiled: FxHashMap<(ObjectId, ObjectId), Vec<Arc<Compiled>>>,
    edition: Edition,
    bodies: bodies::Bodies,
}

impl Routines {
    /// Where the variable of this name is among the parameters of the innermost routine's statement, if that is in PL/pgSQL.
    pub fn parameter_of(&self, name: &str) -> Option<usize> {
        let (code, _) = self.stack.last()?;
        let variables = self.variables.as_ref().filter(|_| !code.program.is_sql)?;
        Some(variables.find(&[name.into()])?.ok()?.0 - 1)
    }
}

impl Session {
    pub(super) fn in_routine(&self) -> bool {
        !self.routines.stack.is_empty()
    }

    /// Whether CALL or DO may end the transaction: it is all that the client has put into it.
    fn may_commit(&self) -> bool {
        match self.in_routine() {
            true => self.routines.may_commit,
            false => self
                .active
                .as_ref()
                .is_some_and(|it| it.state == BlockState::Implicit && !it.txn.has_writes()),
        }
    }

    pub(super) async fn run_do(&mut self, body: &str) -> Result<&'static str> {
        self.ensure_active();
        self.begin_statement().await?;
        let routine = Routine {
            name: "inline_code_block".into(),
            kind: RoutineKind::Procedure,
            returns: SqlType::Void.oid(),
            body: body.into(),
            ..Routine::default()
        };
        let callee = Arc::new(Callee::new(&self.catalog(), &Arc::new(routine), None)?);
        let may_commit = self.may_commit();
        Frame::call(self, callee, Vec::new(), None, may_commit).await?;
        Ok("DO")
    }

    pub(super) async fn run_call(
        &mut self,
        prepared: Arc<Prepared>,
        params: &[Datum],
    ) -> Result<Response> {
        self.ensure_active();
        let (prepared, params) = self.begin_planned(prepared, params).await?;
        let Plan::Call(call) = &prepared.plan else {
            return Err(Error::internal("CALL was planned as something else"));
        };
        let may_commit = self.may_commit();
        let mut ctx = self.statement_context(false)?;
        let arguments = {
            let mut serving = self.serving(&mut ctx)?;
            let _loan = ctx.lend(&mut serving.txn);
            let values = settled(&ctx, |ctx| {
                call.arguments
                    .iter()
                    .map(|it| it.eval(&[], &params, ctx))
                    .collect()
            });
            serving.server.run(values).await
        };
        let arguments = self.with_reads_noted(&ctx, arguments)?;
        drop(ctx);
        let value =
            Frame::call(self, Arc::clone(&call.callee), arguments, None, may_commit).await?;
        let Some(columns) = prepared.columns.clone() else {
            return Ok(Response::Complete("CALL".into()));
        };
        let row = match value {
            Datum::Record(record) => record.values.clone(),
            _ => vec![Datum::Null; columns.len()],
        };
        Ok(super::utility::rows(
            columns,
            vec![row],
            RowsTag::Fixed("CALL"),
        ))
    }
}

//! Answering the calls of a statement while it runs.

use super::frame::Frame;
use crate::context::StatementContext;
use crate::direct::DirectQuery;
use crate::dml::DmlResult;
use crate::explain::profile::Profile;
use crate::query::Runtime;
use crate::query::planner::AnalyzedQuery;
use crate::response::{RowSet, RowSource};
use crate::routines::{CallQueue, Defined, Request};
use crate::rows::Outcome;
use crate::session::Session;
use crate::session::prepared::{Plan, Prepared};
use crate::spool::Spool;
use futures::StreamExt;
use futures::channel::mpsc;
use futures::future::{Either, select};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use txn::kv::ReadScope;
use txn::{Suspended, Transaction};
use types::routine::Volatility;
use types::{Datum, Error, Result};

/// A session whose transaction a statement has taken.
pub(in crate::session) struct Serving<'s> {
    pub server: Server<'s>,
    pub txn: Transaction,
}

pub(in crate::session) struct Server<'s> {
    session: &'s mut Session,
    queue: Arc<CallQueue>,
    requests: mpsc::UnboundedReceiver<Request>,
    /// The statement's snapshot is for its own tables only.
    is_scoped: bool,
}

/// The session with the transaction that a statement has lent.
struct Borrowed<'s> {
    session: &'s mut Session,
    queue: &'s CallQueue,
    statement: Option<Suspended>,
    /// The session's [lender](super::Routines::lender) before and after.
    lender: Option<Arc<CallQueue>>,
}

/// The session while a routine runs in a view, with its [lender](super::Routines::lender) before and after.
struct Viewing<'s> {
    session: &'s mut Session,
    outer: Option<Arc<CallQueue>>,
}

impl Session {
    /// Gives the context a queue, whose calls [`Server::run`] answers.
    pub(in crate::session) fn serving(
        &mut self,
        ctx: &mut StatementContext,
    ) -> Result<Serving<'_>> {
        let own = &mut self.active_mut()?.txn;
        let txn = std::mem::replace(own, own.stand_in());
        let (queue, requests) = CallQueue::new(&txn);
        ctx.queue = Some(Arc::clone(&queue));
        Ok(Serving {
            server: Server {
                session: self,
                queue,
                requests,
                is_scoped: txn.is_scoped(),
            },
            txn,
        })
    }

    /// Runs a query that calls routines. The caller collects its rows while the session answers.
    pub(in crate::session) async fn query_with_calls(
        &mut self,
        prepared: &Prepared,
        params: &[Datum],
        profile: Option<Arc<Profile>>,
    ) -> Result<RowSet> {
        let Plan::Query { analyzed, direct } = &prepared.plan else {
            return Err(Error::internal("a query was planned as something else"));
        };
        let streams = !analyzed.has_effects && !self.needs_reads_noted();
        let mut ctx = self.statement_context(streams)?;
        ctx.profile = profile;
        let instance = Arc::clone(&self.instance);
        let mut serving = self.serving(&mut ctx)?;
        let txn = &mut serving.txn;
        let rows = serving.server.run(async {
            compute_constants(prepared, params, &ctx, txn).await;
            if let Some(direct) = direct.as_ref().filter(|direct| direct.locks_rows()) {
                return Ok(RowSource::Ready(
                    direct
                        .execute_in(txn, &ctx, params)
                        .await?
                        .unwrap_or_default(),
                ));
            }
            let _loan = ctx.lend(txn);
            let set = run_query(analyzed, direct.as_ref(), params, &ctx, &instance.runtime).await?;
            if streams {
                return Ok(set.rows);
            }
            Spool::collect(set, instance.runtime.kept_rows(), &ctx).await
        });
        let rows = rows.await;
        drop(serving);
        self.note_reads(&ctx)?;
        Ok(RowSet {
            columns: Arc::clone(&analyzed.columns),
            rows: rows?,
        })
    }

    /// Runs a change of rows that calls routines or fires triggers.
    pub(in crate::session) async fn change_with_calls(
        &mut self,
        prepared: &Prepared,
        params: &[Datum],
        mut ctx: StatementContext,
    ) -> Result<DmlResult> {
        let instance = Arc::clone(&self.instance);
        let mut serving = self.serving(&mut ctx)?;
        let txn = &mut serving.txn;
        let result = serving.server.run(async {
            compute_constants(prepared, params, &ctx, txn).await;
            match &prepared.plan {
                Plan::Change(plan) => plan.execute(txn, &ctx, &instance.runtime, params).await,
                Plan::With(plan) => {
                    Box::pin(plan.execute(txn, ctx.clone(), &instance.runtime, params)).await
                }
                _ => Err(Error::internal("a change was planned as something else")),
            }
        });
        let result = result.await?;
        drop(serving);
        if self.working_catalog().is_some() {
            let mut written = prepared.written_tables();
            if let Plan::Change(plan) = &prepared.plan {
                // Those are looked at when a foreign key comes to them.
                let referring = plan.referring_tables(&ctx.catalog);
                written.retain(|oid| !referring.contains(oid));
            }
            self.require_same_layout(written, &ctx)?;
        }
        Ok(result)
    }

    /// 55006 if a routine has changed a table so that the rest of its statement has written wrong rows.
    pub(in crate::session) fn require_same_layout(
        &self,
        tables: Vec<u32>,
        ctx: &StatementContext,
    ) -> Result<()> {
        let Some(working) = self.active.as_ref().and_then(|it| it.working.as_ref()) else {
            return Ok(());
        };
        // What others can define beside a writer does it no harm.
        let own = (tables.into_iter()).filter(|oid| working.changes.contains_key(oid));
        for before in own.filter_map(|oid| ctx.catalog.table(oid)) {
            if (working.catalog)
                .table(before.oid)
                .is_none_or(|now| now.version != before.version)
            {
                return Err(crate::dml::violations::in_use(before));
            }
        }
        Ok(())
    }
}

/// Chooses the executor as for a query without calls.
async fn run_query(
    query: &AnalyzedQuery,
    direct: Option<&DirectQuery>,
    params: &[Datum],
    ctx: &StatementContext,
    runtime: &Runtime,
) -> Result<RowSet> {
    let Some(direct) = direct else {
        return runtime.execute(query, params, ctx.clone()).await;
    };
    let mut outcome = Outcome::Unsupported;
    if !direct.is_best() {
        let ctx = StatementContext {
            calls: None,
            ..ctx.clone()
        };
        outcome = Box::pin(query.by_rows(params, &ctx, runtime).run()).await?;
    }
    let rows = match outcome {
        Outcome::Rows(rows) => rows,
        Outcome::TooMany => return runtime.execute_in_batches(query, params, ctx.clone()).await,
        Outcome::Unsupported => match direct.execute(&ctx.view, ctx, params).await? {
            Some(rows) => RowSource::Ready(rows),
            None => return runtime.execute(query, params, ctx.clone()).await,
        },
    };
    let columns = Arc::clone(&query.columns);
    Ok(RowSet { columns, rows })
}

async fn compute_constants(
    prepared: &Prepared,
    params: &[Datum],
    ctx: &StatementContext,
    txn: &mut Transaction,
) {
    let calls = &prepared.calls.constants;
    if let Some(queue) = ctx.queue.as_ref().filter(|_| !calls.is_empty()) {
        let calls = || calls.iter().map(|(_, call)| call.clone()).collect();
        queue.constant_calls.get_or_init(calls);
        let _loan = ctx.lend(txn);
        ctx.compute_constants(params).await;
    }
}

impl Server<'_> {
    /// Does the statement's work. That is not polled while a routine runs, so a loan never ends under one.
    pub fn run<T>(
        &mut self,
        work: impl Future<Output = Result<T>>,
    ) -> impl Future<Output = Result<T>> {
        let mut work = Box::pin(work);
        async move {
            loop {
                let mut request = match select(work.as_mut(), self.requests.next()).await {
                    Either::Left((done, _)) => return done,
                    Either::Right((request, _)) => request.expect("the queue has the sender"),
                };
                let actor = *self.queue.actor.lock();
                let acting = actor.map(|actor| self.session.act_as(actor));
                let running = self.queue.begin_call();
                let answer = pin!(self.answer(&mut request)).await;
                drop(running);
                drop(acting);
                self.session.refresh_settings();
                let _ = request.answer.send(answer);
            }
        }
    }

    async fn answer(&mut self, request: &mut Request) -> Result<Datum> {
        let (callee, arguments, firing) = (
            Arc::clone(&request.callee),
            std::mem::take(&mut request.arguments),
            request.firing.take(),
        );
        let is_volatile = callee.routine.volatility == Volatility::Volatile || firing.is_some();
        let (is_lent, is_view) = {
            let lent = self.queue.lent.lock();
            (!lent.has_ended(), lent.is_view())
        };
        let lender = match self.session.routines.lender.clone() {
            Some(outer) if !callee.only_reads => Some(outer),
            _ => is_lent.then(|| Arc::clone(&self.queue)),
        };
        if let Some(lender) = lender.filter(|_| is_volatile) {
            let borrowed = Borrowed::new(self.session, &lender)?;
            return Frame::call(&mut *borrowed.session, callee, arguments, firing, false).await;
        }
        let view = &request.view;
        let at = match is_volatile && self.is_scoped {
            true => view.shards.read_timestamp(ReadScope::All).await?,
            false => view.at,
        };
        let outer = self.session.routines.lender.clone();
        if is_lent && !is_view {
            self.session.routines.lender = Some(Arc::clone(&self.queue));
        }
        let viewing = Viewing {
            session: self.session,
            outer,
        };
        let txn = &mut viewing.session.active_mut()?.txn;
        // If this is dropped, the view goes the way of the stand-in.
        let stand_in = std::mem::replace(
            txn,
            txn.view(at, view.overlay.clone(), view.reads.is_some()),
        );
        let answer = Frame::call(&mut *viewing.session, callee, arguments, firing, false).await;
        let mut used = std::mem::replace(&mut viewing.session.active_mut()?.txn, stand_in);
        if let Some(reads) = &view.reads {
            reads.lock().extend(used.take_reads());
        }
        answer
    }
}

impl Drop for Viewing<'_> {
    fn drop(&mut self) {
        self.session.routines.lender = self.outer.take();
    }
}

impl Drop for Serving<'_> {
    fn drop(&mut self) {
        if let Some(active) = &mut self.server.session.active {
            std::mem::swap(&mut active.txn, &mut self.txn);
        }
    }
}

impl<'s> Borrowed<'s> {
    fn new(session: &'s mut Session, queue: &'s CallQueue) -> Result<Self> {
        let txn = &mut session.active_mut()?.txn;
        queue.exchange(txn);
        let borrowed = Borrowed {
            statement: Some(txn.suspend_statement()),
            lender: session.routines.lender.take(),
            session,
            queue,
        };
        borrowed.note_what_stays();
        Ok(borrowed)
    }

    /// See [`CallQueue::is_beyond_undo`].
    fn note_what_stays(&self) {
        let active = self.session.active.as_ref();
        if active.is_some_and(|it| it.working.is_some() || !it.deferred.is_empty())
            || !self.session.cursors.is_empty()
        {
            self.queue.is_beyond_undo.store(true, Ordering::Relaxed);
        }
    }

    /// See [`CallQueue::defined`].
    fn note_definitions(&self) {
        let working = (self.session.active.as_ref()).and_then(|it| it.working.as_ref());
        let mut defined = self.queue.defined.lock();
        let noted = defined.as_ref().map(|it| Arc::as_ptr(&it.catalog));
        if noted != working.map(|it| Arc::as_ptr(&it.catalog)) {
            *defined = working.map(|it| Defined {
                catalog: Arc::clone(&it.catalog),
                changed: it.changes.keys().copied().collect(),
            });
        }
    }
}

impl Drop for Borrowed<'_> {
    fn drop(&mut self) {
        self.note_what_stays();
        self.note_definitions();
        self.session.routines.lender = self.lender.take();
        if let (Some(active), Some(statement)) = (&mut self.session.active, self.statement.take()) {
            active.txn.resume_statement(statement);
            self.queue.exchange(&mut active.txn);
        }
    }
}

//! A session's part in [`crate::monitor`]: its statements are timed, counted and logged.
//!
//! A statement's time runs from the message that has it executed to its last row. Most have all their rows when they answer, and
//! are counted there and then. One whose rows or data are still to come leaves a [`Running`] with them, which counts it when it is
//! dropped.

use super::Session;
use super::activity::State;
use super::prepared::{Plan, Prepared};
use super::shared::SessionShared;
use super::traces::tell_statement;
use crate::context::ExprSettings;
use crate::explain::{Explanation, PlanNode};
use crate::instance::Instance;
use crate::monitor::log::{self, Classes, LogSettings, Severity};
use crate::monitor::shape::{Kind, Shape};
use crate::monitor::tally::{StatementKey, Tally, Touched};
use crate::monitor::{MAX_TEXT_BYTES, SlowStatement, beginning};
use crate::query::AnalyzedQuery;
use crate::response::{Response, RowChunk, RowSource};
use futures::StreamExt;
use futures::stream::BoxStream;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use syntax::text::may_hold_secret;
use syntax::{ExplainOptions, Statement};
use types::trace::Span;
use types::{Error, Result, SqlState};

/// A statement that has begun.
pub(super) struct Begun {
    /// Unix microseconds.
    micros: i64,
    key: StatementKey,
    log: LogSettings,
    /// Of EXECUTE: the prepared statement, which is counted in its place.
    named: Option<Arc<Prepared>>,
    pub span: Span,
}

/// A statement that has answered, and is not over.
pub(super) struct Running {
    instance: Arc<Instance>,
    shared: Arc<SessionShared>,
    who: Arc<ExprSettings>,
    prepared: Arc<Prepared>,
    text: Box<str>,
    /// Ends before the span of the statement.
    pub execution: Span,
    begun: Begun,
    /// Until it has answered: other statements of the session may run before it is over.
    notes: Notes,
    /// The rows so far, or the state of its error.
    pub outcome: Result<u64, SqlState>,
    /// Its rows have not come to their end.
    has_more: bool,
}

/// What the executors have left in the tally.
#[derive(Default)]
struct Notes {
    touched: Touched,
    batch_plan: Option<(usize, String)>,
}

/// A statement that is over.
struct Ended<'a> {
    instance: &'a Instance,
    shared: &'a SessionShared,
    who: &'a ExprSettings,
    prepared: &'a Prepared,
    text: &'a str,
    begun: &'a Begun,
    outcome: Result<u64, SqlState>,
}

impl Session {
    /// `text`: as the client has written it.
    #[inline]
    pub(super) fn watch(&mut self, prepared: &Prepared, text: &str) -> Result<Begun> {
        let named = match &prepared.statement {
            Statement::Execute { name, .. } => self.statement(name).ok().cloned(),
            _ => None,
        };
        let counted = named.as_deref().unwrap_or(prepared);
        let shape = match counted.shape.get() {
            Some(shape) => shape,
            None => {
                let made = Arc::new(Shape::of(counted)?);
                counted.shape.get_or_init(|| made)
            }
        };
        self.refresh_settings();
        self.shared.query_id.store(shape.id, Relaxed);
        if self
            .kept
            .log
            .statements
            .meets(shape.class | self.class_explained(prepared))
        {
            log::statement(&self.expr_settings, text);
        }
        let key = StatementKey {
            role: self.expr_settings.authority.role,
            database: self.database_oid,
            id: shape.id,
        };
        let came = self.came_micros.take();
        Ok(Begun {
            micros: came.unwrap_or_else(|| self.instance.env.clock.wall_micros()),
            key,
            log: self.kept.log,
            named,
            span: self.take_span(),
        })
    }

    /// Of the prepared statement that EXPLAIN ANALYZE EXECUTE runs.
    #[inline]
    fn class_explained(&self, prepared: &Prepared) -> Classes {
        if let Statement::Explain { options, statement } = &prepared.statement
            && let (true, Statement::Execute { name, .. }) = (options.analyze, &**statement)
            && let Ok(named) = self.statement(name)
        {
            return Shape::class_of(&named.statement);
        }
        Classes::NONE
    }

    /// The statement has answered.
    #[inline]
    pub(super) fn end_watch(
        &mut self,
        mut begun: Begun,
        prepared: &Arc<Prepared>,
        text: &str,
        answer: &mut Result<Response>,
    ) {
        let named = begun.named.take();
        let execution = std::mem::take(&mut self.tracing.execution);
        let prepared = named.as_ref().unwrap_or(prepared);
        let outcome = match answer {
            Err(error) => Err(error.state),
            Ok(Response::Empty) => return,
            Ok(Response::Complete(tag)) => Ok(rows_in(tag)),
            Ok(Response::Rows { set, .. }) => match &mut set.rows {
                RowSource::Ready(rows) => Ok(rows.len() as u64),
                RowSource::Stream(chunks) => {
                    let rows_of = |chunk: &RowChunk| match chunk {
                        RowChunk::Rows(rows) => rows.len() as u64,
                        RowChunk::Batch(batch) => batch.num_rows() as u64,
                    };
                    return self
                        .running(begun, execution, prepared, text)
                        .follow(chunks, rows_of);
                }
            },
            Ok(Response::CopyOut { data, .. }) => {
                return self
                    .running(begun, execution, prepared, text)
                    .follow(data, |piece| piece.rows);
            }
            Ok(Response::CopyIn(_)) => {
                let mut running = self.running(begun, execution, prepared, text);
                running.outcome = Err(SqlState::QUERY_CANCELED);
                if let Some(copy) = &mut self.copy {
                    copy.running = Some(running);
                }
                return;
            }
        };
        let ended = Ended {
            instance: &self.instance,
            shared: &self.shared,
            who: &self.expr_settings,
            prepared,
            text,
            begun: &begun,
            outcome,
        };
        drop(execution);
        ended.count(None);
    }

    fn running(
        &self,
        begun: Begun,
        execution: Span,
        prepared: &Arc<Prepared>,
        text: &str,
    ) -> Running {
        Running {
            instance: Arc::clone(&self.instance),
            shared: Arc::clone(&self.shared),
            who: Arc::clone(&self.expr_settings),
            prepared: Arc::clone(prepared),
            text: beginning(text, MAX_TEXT_BYTES).into(),
            execution,
            begun,
            notes: Notes::take(&mut self.shared.tally.lock()),
            outcome: Ok(0),
            has_more: false,
        }
    }

    /// Ends an implicit transaction after its last statement was counted. Deferred triggers may still use tables that are audited.
    pub(super) async fn end_unwatched(&mut self) -> Result<()> {
        let has_deferred = (self.active.as_ref()).is_some_and(|it| !it.deferred.is_empty());
        let trace = self.tracing.last.clone();
        let ended = trace.during(pin!(self.end_implicit())).await;
        if has_deferred {
            let touched = Notes::take(&mut self.shared.tally.lock()).touched;
            if self.kept.log.audit.meets(touched.classes) || !touched.audited.is_empty() {
                let client = self.shared.activity.lock().client;
                let outcome = ended.as_ref().map(|()| 0).map_err(|error| error.state);
                log::audit(&self.expr_settings, client, &touched, outcome, "COMMIT");
            }
        }
        ended
    }

    /// A transaction has ended.
    #[inline]
    pub(super) fn note_transaction(&self, committed: bool) {
        let counts = &mut self.shared.tally.lock().counts;
        counts.commits += u64::from(committed);
        counts.rollbacks += u64::from(!committed);
    }

    /// The client is sent an error.
    pub fn note_error(&mut self, severity: Severity, error: &Error) {
        self.instance.monitor.note_error(error.state);
        if error.state == SqlState::DEADLOCK_DETECTED {
            self.shared.tally.lock().counts.deadlocks += 1;
        }
        self.refresh_settings();
        let activity = self.shared.activity.lock().clone();
        let sql = (activity.state == State::Active).then_some(&*activity.query);
        self.fail_trace(error.state, sql);
        if self.is_repeated_refusal(error.state) {
            return;
        }
        // A node that stops ends all its idle sessions so.
        if sql.is_some() || error.state != SqlState::ADMIN_SHUTDOWN {
            (self.kept.log).error(&self.expr_settings, severity, error, sql);
        }
    }

    /// A message about a prepared statement has failed before that could run.
    pub fn note_failed(&mut self, statement: &str) {
        if let Ok(prepared) = self.statement(statement).cloned() {
            self.note_query(&prepared.text);
            self.came_micros = None;
        }
    }

    /// The client has logged in.
    pub(crate) fn note_login(&self) {
        self.shared.tally.lock().counts.sessions += 1;
        if self.kept.log.connections {
            log::connected(&self.expr_settings, self.shared.activity.lock().client);
        }
    }

    /// The session ends.
    pub(super) fn note_end(&mut self) {
        // Their statements are counted as they go.
        self.portals.clear();
        self.copy = None;
        self.instance.take_over(&self.shared.tally);
        if self.admission.has_client && self.kept.log.disconnections {
            let activity = self.shared.activity.lock().clone();
            let micros = self.instance.env.clock.wall_micros() - activity.session_start;
            log::disconnected(&self.expr_settings, activity.client, micros);
        }
    }
}

/// The number at the end of a command tag.
fn rows_in(tag: &str) -> u64 {
    let last = tag.rsplit_once(' ').and_then(|(_, last)| last.parse().ok());
    last.unwrap_or(0)
}

impl Notes {
    #[inline]
    fn take(tally: &mut Tally) -> Notes {
        Notes {
            touched: std::mem::take(&mut tally.touched),
            batch_plan: tally.batch_plan.take(),
        }
    }
}

impl Running {
    /// Makes the stream count its rows, and end the statement with the last of them.
    fn follow<T: Send + 'static>(
        mut self,
        stream: &mut BoxStream<'static, Result<T>>,
        rows_of: fn(&T) -> u64,
    ) {
        let mut items = std::mem::replace(stream, futures::stream::empty().boxed());
        self.has_more = true;
        let mut running = Some(self);
        *stream = Box::pin(futures::stream::poll_fn(move |cx| {
            let item = std::task::ready!(match &running {
                Some(own) => own.execution.over(|| items.poll_next_unpin(cx)),
                None => items.poll_next_unpin(cx),
            });
            if let Some(own) = &mut running {
                own.has_more = matches!(item, Some(Ok(_)));
                own.outcome = match &item {
                    Some(Ok(item)) => own.outcome.map(|rows| rows + rows_of(item)),
                    Some(Err(error)) => Err(error.state),
                    None => own.outcome,
                };
            }
            running.take_if(|own| !own.has_more);
            std::task::Poll::Ready(item)
        }));
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // Else the client has closed its portal, which is no failure.
        if self.has_more && self.shared.cancel.is_canceled() {
            self.outcome = Err(SqlState::QUERY_CANCELED);
        }
        if let Err(state) = self.outcome {
            self.execution.fail(state);
        }
        let ended = Ended {
            instance: &self.instance,
            shared: &self.shared,
            who: &self.who,
            prepared: &self.prepared,
            text: &self.text,
            begun: &self.begun,
            outcome: self.outcome,
        };
        ended.count(Some(std::mem::take(&mut self.notes)));
    }
}

impl Ended<'_> {
    #[inline]
    fn count(&self, earlier: Option<Notes>) {
        let Begun { key, log, span, .. } = self.begun;
        let Some(shape) = self.prepared.shape.get() else {
            return;
        };
        span.tell(|record| tell_statement(record, self.prepared, shape, self.outcome));
        let micros = self.instance.env.clock.wall_micros() - self.begun.micros;
        let micros = u64::try_from(micros).unwrap_or(0);
        let mut tally = self.shared.tally.lock();
        let is_full = tally.count(*key, shape, self.begun.micros, micros, self.outcome.ok());
        // A portal may be closed in the middle of another statement.
        let mut notes = match self.shared.query_id.load(Relaxed) == key.id {
            true => Notes::take(&mut tally),
            false => Notes::default(),
        };
        drop(tally);
        if is_full {
            self.instance.take_over(&self.shared.tally);
        }
        if let Some(earlier) = earlier {
            notes.touched.merge(earlier.touched);
            notes.batch_plan = earlier.batch_plan;
        }
        if log.audit != Classes::NONE || !notes.touched.audited.is_empty() {
            self.audit(shape, notes.touched);
        }
        let is_long = log.min_duration.is_some_and(|least| micros >= least);
        if let (true, Ok(rows)) = (is_long || log.durations, self.outcome) {
            log::duration(self.who, micros, rows, is_long.then_some(self.text));
        }
        if log.slow.is_some_and(|least| micros >= least) {
            self.keep_as_slow(micros, notes.batch_plan);
        }
    }

    #[cold]
    fn audit(&self, shape: &Shape, mut touched: Touched) {
        touched.classes = touched.classes | shape.class;
        // A procedure may do what no table hears of, such as to grant a role.
        let asked = self.begun.log.audit;
        let may_define = shape.kind == Kind::Call && asked.meets(Classes::DDL);
        if asked.meets(touched.classes) || may_define || !touched.audited.is_empty() {
            let client = self.shared.activity.lock().client;
            log::audit(self.who, client, &touched, self.outcome, self.text);
        }
    }

    #[cold]
    fn keep_as_slow(&self, micros: u64, batch_plan: Option<(usize, String)>) {
        let text = beginning(self.text, MAX_TEXT_BYTES);
        // Plans have the constants in them, also those of what EXECUTE runs, of views and of inlined functions.
        let has_secret = may_hold_secret(self.text) || may_hold_secret(&self.prepared.text);
        let hides = |plan: &str| has_secret || may_hold_secret(plan);
        let batch_plan = batch_plan
            .map(|(query, plan)| (query, if hides(&plan) { String::new() } else { plan }));
        let plan = plan_of(&self.prepared.plan, batch_plan).map(|plan| {
            let mut explanation = Explanation {
                plan,
                ..Explanation::default()
            };
            if explanation.lines(SHOWN).iter().any(|line| hides(line)) {
                explanation.plan.hide_details();
            }
            beginning(&explanation.lines(SHOWN).join("\n"), MAX_TEXT_BYTES).to_owned()
        });
        self.instance.monitor.note_slow(SlowStatement {
            key: self.begun.key,
            began: self.begun.micros,
            micros,
            node: self.instance.peers.get().map_or(0, |it| it.own_node().0),
            pid: self.who.backend_pid,
            application_name: beginning(&self.who.application_name, MAX_TEXT_BYTES).to_owned(),
            rows: self.outcome.unwrap_or(0),
            state: self.outcome.err().map(|state| state.as_str().to_owned()),
            text: log::shown(text).into_owned(),
            plan,
        });
    }
}

/// As plain EXPLAIN.
const SHOWN: ExplainOptions = ExplainOptions {
    analyze: false,
    verbose: false,
    format: syntax::ExplainFormat::Text,
    costs: true,
    timing: false,
    summary: false,
    generic: false,
};

/// The plan that has just run. Nothing is planned for this.
fn plan_of(plan: &Plan, batch_plan: Option<(usize, String)>) -> Option<PlanNode> {
    let of_query = |query: &AnalyzedQuery| match &batch_plan {
        Some((address, text)) if *address == query.address() => Some(PlanNode {
            notes: text.lines().map(str::to_owned).collect(),
            ..PlanNode::new("DataFusion")
        }),
        _ => query.row_plans.kept_plan(),
    };
    plan.outline().ok()?.known(&of_query)
}

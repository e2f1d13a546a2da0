//! A statement's way through the gate ([`crate::admission`]), and what is learnt of its cost.
//!
//! A statement whose plan is known to be short passes after a look at one number, and only some of those are timed. One that is
//! known to take longer moves to the threads for long work before it begins, so that point reads and heartbeats do not wait for it.
//! One that is barely medium stays if it has the only turn: the move would add a fifth to its time, and a flood of such statements moves.
//! Sessions without a client (jobs, steps of sagas) never wait and are never refused.

use super::Session;
use super::activity::Wait;
use super::prepared::{Plan, Prepared};
use super::shared::SessionShared;
use crate::admission::Turn;
use crate::admission::limits::{Limits, refusal};
use crate::response::{Response, RowSource, TransactionStatus};
use admission::{Class, Cost, Obstacle, Priority, Request};
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use syntax::Statement;
use types::env::Clock;
use types::{Result, SqlState};

/// Of so many statements that are surely short, one is timed. A prime, so that it is not always the same one of a transaction.
const TIMED_EVERY: u32 = 61;

/// What a session keeps for admission.
#[derive(Default)]
pub(crate) struct Admission {
    pub has_client: bool,
    pub(super) limits: Limits,
    statements: u32,
    /// Until the statement has ended, and its rows are sent.
    running: Option<Box<Admitted>>,
    /// That is for the statement that comes next: it was admitted before it was planned.
    pub(super) is_ahead: bool,
    /// The gate has refused a statement, and its client has not been told yet.
    was_refused: bool,
}

struct Admitted {
    _turn: Option<Turn>,
    /// `None`: the statement is not timed.
    cost: Option<Arc<Cost>>,
    began_nanos: u64,
    thread_nanos: u64,
}

/// What admission has to do with a kind of statement.
#[derive(Clone, Copy, PartialEq)]
enum Kind {
    /// It steers the session or its transaction.
    Free,
    /// It counts for quotas only: definitions and COPY come in restores, and the query of FETCH has been admitted.
    Counted,
    Computes,
}

fn kind_of(statement: &Statement) -> Kind {
    match statement {
        Statement::Query(_)
        | Statement::Change(_)
        | Statement::ChangeWith(_)
        | Statement::Call(_)
        | Statement::Do(_)
        | Statement::Execute { .. }
        | Statement::Explain { .. }
        | Statement::Declare { .. }
        | Statement::CreateTableAs { .. }
        | Statement::CreateTableAsExecute { .. }
        | Statement::CreateMaterializedView { .. }
        | Statement::Refresh { .. } => Kind::Computes,
        Statement::Define(_)
        | Statement::DefineExtra(_)
        | Statement::Copy(_)
        | Statement::Fetch(_)
        | Statement::Reindex { .. }
        | Statement::Maintenance { .. } => Kind::Counted,
        _ => Kind::Free,
    }
}

impl Session {
    /// Whether the statement may begin without [`Session::admit`].
    #[inline]
    pub(super) fn passes_gate(&mut self, prepared: &Prepared) -> bool {
        if std::mem::take(&mut self.admission.is_ahead) {
            return true;
        }
        self.end_turn();
        if !self.admission.has_client || kind_of(&prepared.statement) == Kind::Free {
            return true;
        }
        // A statement that is refused gets no further, so a changed limit has to be seen here.
        self.refresh_context();
        let admission = &mut self.admission;
        admission.statements = admission.statements.wrapping_add(1);
        prepared.cost.is_surely_short()
            && admission.limits.quotas.is_empty()
            && admission.limits.priority != Priority::Low
            && !admission.statements.is_multiple_of(TIMED_EVERY)
    }

    /// Waits for the statement's turn; 53300 or 53200 if it does not come in time. May be dropped at any moment.
    pub(super) async fn admit(&mut self, prepared: &Prepared) -> Result<()> {
        if self.status() == TransactionStatus::Failed {
            return Ok(());
        }
        let named = match &prepared.statement {
            Statement::Execute { name, .. } => self.statement(name).ok().cloned(),
            _ => None,
        };
        let prepared = named.as_deref().unwrap_or(prepared);
        let computes = kind_of(&prepared.statement) == Kind::Computes;
        let known = self.known_class(prepared).filter(|_| computes);
        let limits = &self.admission.limits;
        let class = match known.or(prepared.is_direct().then_some(Class::Short)) {
            _ if !computes => Class::Short,
            Some(Class::Short) if limits.priority == Priority::Low => Class::Medium,
            Some(class) => class,
            None => Class::Medium,
        };
        let mut turn = None;
        if class != Class::Short || !limits.quotas.is_empty() {
            let entered = self.enter_gate(class, prepared).await?;
            let stays = || prepared.cost.is_barely_medium() && entered.is_alone();
            let is_long = known > Some(Class::Short) && !stays();
            if is_long || (entered.has_waited && class != Class::Short) {
                self.instance.env.spawn.make_way().await;
                self.shared.was_moved.store(true, Relaxed);
            }
            entered.arrive();
            turn = Some(entered);
        }
        self.shared.used_batches.store(false, Relaxed);
        self.admission.running = Some(Box::new(Admitted {
            _turn: turn,
            cost: computes.then(|| Arc::clone(&prepared.cost)),
            began_nanos: self.instance.env.clock.monotonic_nanos(),
            thread_nanos: 0,
        }));
        Ok(())
    }

    /// While others queue, a query that is nearly medium does too. Otherwise one quick execution would let all its clients in at once.
    fn known_class(&self, prepared: &Prepared) -> Option<Class> {
        let gives_way = prepared.cost.is_nearly_medium()
            && self.instance.gate.has_queued()
            && matches!(prepared.plan, Plan::Query { direct: None, .. })
            && !self.others_may_wait();
        match gives_way {
            true => Some(Class::Medium),
            false => prepared.cost.class(),
        }
    }

    /// For locks that this session holds.
    fn others_may_wait(&self) -> bool {
        let active = self.active.as_ref();
        active.is_some_and(|it| it.txn.holds_locks()) || self.shared.advisory.holds_any()
    }

    async fn enter_gate(&mut self, class: Class, prepared: &Prepared) -> Result<Turn> {
        let limits = &self.admission.limits;
        // The way in to see what is going on, and to end sessions.
        let inspects = limits.is_superuser
            && matches!(prepared.plan, Plan::Query { .. })
            && prepared.spans().is_empty();
        let request = Request {
            class,
            priority: limits.priority,
            quotas: limits.quotas.clone(),
            is_urgent: self.others_may_wait() || inspects,
        };
        let shown = ShownWait(&self.shared);
        let gate = &self.instance.gate;
        let entered = gate.enter(request, limits.max_queue_time, |it| shown.tell(it));
        let _span = types::trace::Span::child("admission");
        let entered = entered.await;
        self.admission.was_refused = entered.is_err();
        entered.map_err(|obstacle| refusal(obstacle, &self.instance.catalog.current()))
    }

    /// Whether the error that the client is sent is one of many refusals, and is left out of the log.
    pub(super) fn is_repeated_refusal(&mut self, state: SqlState) -> bool {
        std::mem::take(&mut self.admission.was_refused)
            && (state == SqlState::TOO_MANY_CONNECTIONS || state == SqlState::OUT_OF_MEMORY)
            && !self.instance.gate.logs_refusal()
    }

    /// The clock for [`timed`], if the running statement is timed.
    #[inline]
    pub(super) fn stopwatch(&self) -> Option<Arc<dyn Clock>> {
        self.admission.running.as_ref()?.cost.as_ref()?;
        Some(Arc::clone(&self.instance.env.clock))
    }

    /// The statement has answered, after so long on its thread. Its turn lasts while its rows or data are on their way.
    #[inline]
    pub(super) fn note_answer(&mut self, answer: &Result<Response>, thread_nanos: u64) {
        let Some(running) = &mut self.admission.running else {
            return;
        };
        running.thread_nanos = thread_nanos;
        match answer {
            Ok(Response::Rows { set, .. }) if matches!(set.rows, RowSource::Stream(_)) => return,
            Ok(Response::CopyIn(_) | Response::CopyOut { .. }) => return,
            // How soon it failed says nothing of its cost.
            Err(error) if error.state != SqlState::QUERY_CANCELED => running.cost = None,
            _ => {}
        }
        self.end_turn();
    }

    /// The statement that was admitted last has ended.
    #[inline]
    pub fn end_turn(&mut self) {
        let was_ahead = std::mem::take(&mut self.admission.is_ahead);
        let Some(ended) = self.admission.running.take() else {
            return;
        };
        match &ended.cost {
            Some(_) if was_ahead => {}
            Some(cost) if self.shared.used_batches.load(Relaxed) => {
                cost.note_elapsed(self.instance.env.clock.monotonic_nanos() - ended.began_nanos);
            }
            Some(cost) => cost.note_thread_time(ended.thread_nanos),
            None => {}
        }
    }
}

/// Does `work`, and adds to `nanos` how long it kept a thread, if there is a clock.
pub(super) fn timed<'a, T>(
    clock: Option<&'a dyn Clock>,
    nanos: &'a mut u64,
    mut work: Pin<&'a mut impl Future<Output = T>>,
) -> impl Future<Output = T> {
    poll_fn(move |cx| {
        let began = clock.map(Clock::monotonic_nanos);
        let polled = work.as_mut().poll(cx);
        if let Some((clock, began)) = clock.zip(began) {
            *nanos += clock.monotonic_nanos() - began;
        }
        polled
    })
}

/// Shows in `pg_stat_activity` what a session waits for, until this is dropped.
struct ShownWait<'s>(&'s SessionShared);

impl ShownWait<'_> {
    fn tell(&self, obstacle: Obstacle) {
        self.0.activity.lock().admission = Some(match obstacle {
            Obstacle::Processor => Wait::Processor,
            Obstacle::Memory => Wait::Memory,
            Obstacle::Quota(_) => Wait::ConcurrencyLimit,
        });
    }
}

impl Drop for ShownWait<'_> {
    fn drop(&mut self) {
        self.0.activity.lock().admission = None;
    }
}

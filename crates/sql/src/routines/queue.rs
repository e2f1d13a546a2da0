//! The way from a running statement to its session.

use super::Callee;
use crate::access::Actor;
use crate::catalog::Catalog;
use crate::catalog::descriptor::{ObjectId, Table};
use crate::catalog::routines::Trigger;
use crate::context::{ReadView, SessionContext, StatementContext};
use crate::direct::Scalar;
use crate::transaction_ids::routines::IdFunction;
use crate::waiting::settled;
use futures::FutureExt;
use futures::channel::{mpsc, oneshot};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use txn::Transaction;
use types::routine::Event;
use types::{Datum, Result};

/// One for each execution of a statement that calls routines.
pub struct CallQueue {
    /// Each partition of a plan has one call in here at most.
    requests: mpsc::UnboundedSender<Request>,
    /// The statement's transaction while it is lent, else a stand-in.
    pub lent: Mutex<Transaction>,
    /// The calls that read no row, and so are made once for a snapshot.
    pub constant_calls: OnceLock<Vec<Scalar>>,
    /// Their values. An error counts only if a row comes to the call.
    constants: Mutex<Vec<Result<Datum>>>,
    /// See [`StatementContext::call_as`].
    pub actor: Mutex<Option<Actor>>,
    pub answers: super::replay::Answers,
    /// A routine has run beside definitions, deferred checks or cursors, which would not go back with the transaction's writes.
    pub is_beyond_undo: AtomicBool,
    /// What the transaction had defined when the last volatile routine ended, if anything.
    pub defined: Mutex<Option<Defined>>,
    /// While a routine runs, who waits for its end: at most one for each scan of the plan.
    running: Mutex<Option<Vec<oneshot::Sender<()>>>>,
}

/// The catalog as a transaction sees it, and the objects that it has changed itself.
pub struct Defined {
    pub catalog: Arc<Catalog>,
    pub changed: BTreeSet<ObjectId>,
}

pub struct Request {
    pub callee: Arc<Callee>,
    pub arguments: Vec<Datum>,
    pub firing: Option<Firing>,
    pub view: ReadView,
    pub answer: oneshot::Sender<Result<Datum>>,
}

/// Why a trigger's function is called. Its arguments are NEW and OLD.
pub struct Firing {
    pub trigger: Arc<Trigger>,
    pub event: Event,
    pub relation: ObjectId,
    /// Transition tables, as arrays of records.
    pub tables: Vec<(String, Datum)>,
    /// Unless empty, the arguments of several calls. The answer is then how many of them were made, as an `integer`.
    pub series: Vec<types::Row>,
}

/// See [`StatementContext::lend`].
pub struct Loan<'a>(&'a CallQueue, &'a mut Transaction);

/// See [`StatementContext::call_as`]. It has the actor from before.
pub struct CallsAs<'a>(&'a CallQueue, Option<Actor>);

/// See [`CallQueue::begin_call`].
pub struct RunningCall(Arc<CallQueue>);

impl Defined {
    /// Whether the transaction has altered or dropped a table since a statement was planned with it.
    pub fn has_changed(&self, planned: &Table) -> bool {
        self.changed.contains(&planned.oid)
            && (self.catalog.table(planned.oid)).is_none_or(|now| now.version != planned.version)
    }
}

impl CallQueue {
    pub fn new(txn: &Transaction) -> (Arc<CallQueue>, mpsc::UnboundedReceiver<Request>) {
        let (requests, receiver) = mpsc::unbounded();
        let queue = CallQueue {
            requests,
            lent: Mutex::new(txn.stand_in()),
            constant_calls: OnceLock::new(),
            constants: Mutex::default(),
            actor: Mutex::default(),
            answers: Default::default(),
            is_beyond_undo: AtomicBool::new(false),
            defined: Mutex::default(),
            running: Mutex::default(),
        };
        (Arc::new(queue), receiver)
    }

    pub(super) fn constant(&self, place: usize) -> Option<Result<Datum>> {
        self.constants.lock().get(place).cloned()
    }

    /// Holds up [`StatementContext::between_calls`] until the result is dropped.
    pub fn begin_call(self: &Arc<Self>) -> RunningCall {
        *self.running.lock() = Some(Vec::new());
        RunningCall(Arc::clone(self))
    }

    /// Puts the transaction in, or takes it out.
    pub fn exchange(&self, txn: &mut Transaction) {
        std::mem::swap(&mut *self.lent.lock(), txn);
    }
}

impl StatementContext {
    /// Looks at [`CallQueue::defined`]. `None`: the statement's routines have defined nothing.
    pub fn with_definitions<T>(&self, look: impl FnOnce(&Defined) -> T) -> Option<T> {
        let defined = self.queue.as_ref()?.defined.lock();
        let defined = defined.as_ref();
        defined
            .filter(|it| !Arc::ptr_eq(&it.catalog, &self.catalog))
            .map(look)
    }

    /// This context with those definitions, for functions that read the catalog. `None`: there are none.
    pub fn after_definitions(&self) -> Option<StatementContext> {
        let newest = self.with_definitions(|defined| Arc::clone(&defined.catalog))?;
        let catalog = self.catalog_before_calls().unwrap_or(newest);
        let session = Arc::new(SessionContext {
            catalog,
            ..SessionContext::clone(&self.session)
        });
        Some(StatementContext {
            session,
            ..self.clone()
        })
    }

    /// Makes the statement's constant calls at this context's snapshot. Answers from an earlier one are forgotten.
    pub async fn compute_constants(&self, params: &[Datum]) {
        let Some(queue) = &self.queue else {
            return;
        };
        queue.answers.forget();
        queue.constants.lock().clear();
        for call in queue.constant_calls.get().into_iter().flatten() {
            let value = settled(self, |ctx| call.eval(&[], params, ctx)).await;
            queue.constants.lock().push(value);
        }
    }

    /// Whether the constant calls give at this context's snapshot what they gave before. Their values stay.
    pub async fn has_same_constants(&self, params: &[Datum]) -> bool {
        let Some(queue) = &self.queue else {
            return true;
        };
        let before = std::mem::take(&mut *queue.constants.lock());
        self.compute_constants(params).await;
        let mut constants = queue.constants.lock();
        let mut pairs = before.iter().zip(constants.iter());
        let is_same = pairs.all(|(a, b)| a.as_ref().ok() == b.as_ref().ok());
        *constants = before;
        is_same
    }

    /// Lets routines use the transaction until the result is dropped. To be held while expressions are evaluated.
    #[inline]
    pub fn lend<'a>(&'a self, txn: &'a mut Transaction) -> Option<Loan<'a>> {
        let queue = self.queue.as_ref()?;
        queue.exchange(txn);
        Some(Loan(queue, txn))
    }

    /// Routines run in another role's name until the result is dropped.
    pub fn call_as(&self, actor: Actor) -> Option<CallsAs<'_>> {
        let queue = self.queue.as_ref()?;
        let is_same = matches!(actor, Actor::Role(role) if role == self.calling_role());
        (!is_same).then(|| CallsAs(queue, queue.actor.lock().replace(actor)))
    }

    /// In whose name a routine would run now.
    pub fn calling_role(&self) -> ObjectId {
        match self.queue.as_ref().and_then(|queue| *queue.actor.lock()) {
            Some(Actor::Role(role) | Actor::Owner(role)) => role,
            None => self.settings.authority.role,
        }
    }

    /// Acts at a moment when no routine that this statement has called is running. The tasks of a plan go on beside such a
    /// routine, and what they do must not fall within its savepoints.
    pub async fn between_calls<T>(&self, act: impl FnOnce() -> T) -> T {
        let Some(queue) = &self.queue else {
            return act();
        };
        loop {
            let (waiter, ended) = oneshot::channel();
            match &mut *queue.running.lock() {
                Some(waiters) => waiters.push(waiter),
                None => return act(),
            }
            let _ = ended.await;
        }
    }

    /// Has the session run a routine; 0A000 if it does not answer this statement's calls.
    pub fn call(
        &self,
        callee: &Arc<Callee>,
        arguments: Vec<Datum>,
        firing: Option<Firing>,
    ) -> impl Future<Output = Result<Datum>> + use<> {
        if let Some(function) = IdFunction::of(&callee.routine) {
            // The future is kept among the calls.
            let ctx = StatementContext {
                calls: None,
                ..self.clone()
            };
            return function.call(ctx, arguments).boxed().left_future();
        }
        let (answer, answered) = oneshot::channel();
        if let Some(queue) = &self.queue {
            let request = Request {
                callee: Arc::clone(callee),
                arguments,
                firing,
                view: self.view.clone(),
                answer,
            };
            let _ = queue.requests.unbounded_send(request);
        }
        let callee = Arc::clone(callee);
        async move { answered.await.unwrap_or_else(|_| Err(callee.misplaced())) }.right_future()
    }
}

impl Drop for RunningCall {
    fn drop(&mut self) {
        *self.0.running.lock() = None;
    }
}

impl Drop for CallsAs<'_> {
    fn drop(&mut self) {
        *self.0.actor.lock() = self.1;
    }
}

impl Drop for Loan<'_> {
    fn drop(&mut self) {
        self.0.exchange(self.1);
    }
}

//! Calls inside of expressions whose answers may have to be waited for.
//!
//! Expressions are evaluated by plain functions, on threads that all sessions share: a function never
//! waits. But `nextval` and `setval` may need a write that other nodes make durable, and a user's routine its session. Such a call leaves
//! what it waits for in [`Calls`] and fails; [`settled`] awaits it and evaluates the row once more, in
//! which the calls made before get the answers that they had. So all calls of a row happen once and in
//! their order, and only those that the expression comes to.
//!
//! A call is known by its *site*, the address of its function, which each call that is written has for itself. The binder
//! copies operands (`coalesce(a, b)` has `a` twice); the copies have one site, and so are one call.
//!
//! A routine may define objects. So that each evaluation of the row takes the same way, a function before such a call keeps seeing the catalog
//! from before it ([`StatementContext::catalog_before_calls`]).
//!
//! An expression that is evaluated without [`settled`] cannot have such calls (0A000), whether or not an
//! answer is at hand.

use crate::catalog::Catalog;
use crate::catalog::descriptor::ObjectId;
use crate::context::StatementContext;
use crate::functions::catalog_functions::sizes::Counted;
use crate::query::subquery_calls::{self, Running};
use crate::routines::replay::{SeenSettings, Wanted};
use crate::routines::{Callee, Evaluation, trial};
use futures::TryFutureExt;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use types::{Datum, Error, MaybeReady, Result};

/// What is asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Call {
    /// The sessions of all nodes.
    Survey,
    Signal {
        pid: i32,
        ends: bool,
    },
    NextValue(ObjectId),
    SetValue {
        sequence: ObjectId,
        value: i64,
        is_called: bool,
    },
    /// How many bytes a relation takes.
    Size {
        relation: ObjectId,
        counted: Counted,
    },
    /// Of a routine or a volatile function: its whole value.
    Value,
}

/// The calls of the row that is being evaluated; one row at a time.
#[derive(Default)]
pub struct Calls {
    row: Mutex<RowCalls>,
    rows_left: AtomicUsize,
    /// In an attempt, where nothing waits.
    wanted: Option<Arc<Wanted>>,
    subqueries: Option<Running>,
    /// The answers of routines that are not volatile serve later rows, too.
    keeps_answers: bool,
    settings: Mutex<Option<SeenSettings>>,
}

#[derive(Default)]
struct RowCalls {
    made: Vec<(Asked, Datum)>,
    /// [`settled`] is evaluating.
    is_settling: bool,
    /// Of the function that is being evaluated.
    site: usize,
    /// See [`StatementContext::remember_calls`].
    by_arguments: bool,
    waiting: Option<(Asked, MaybeReady<Result<Datum>>)>,
    /// How many of `made` this evaluation has come past.
    passed: usize,
    /// The calls of this expression that have defined something, by their place in `made`, with the catalog from before.
    catalogs: Vec<(usize, Arc<Catalog>)>,
}

/// The site, the call, and if need be its arguments as printed: so NaN is equal to itself, and 1.0 differs from 1.00.
type Asked = (usize, Call, String);

impl StatementContext {
    /// A context whose rows may make calls that wait. Not for several evaluations at the same time.
    pub fn with_calls(&self) -> StatementContext {
        StatementContext {
            calls: Some(Arc::default()),
            ..self.clone()
        }
    }

    /// The same, and its rows may ask these subqueries.
    pub(crate) fn with_subqueries(&self, subqueries: Running) -> StatementContext {
        let calls = Calls {
            subqueries: Some(subqueries),
            ..Calls::default()
        };
        StatementContext {
            calls: Some(Arc::new(calls)),
            ..self.clone()
        }
    }

    /// A context in which a call that needs the session fails, and is noted: see `routines::replay`.
    pub fn for_attempts(&self, wanted: &Arc<Wanted>) -> StatementContext {
        let calls = Calls {
            wanted: Some(Arc::clone(wanted)),
            ..Calls::default()
        };
        StatementContext {
            calls: Some(Arc::new(calls)),
            ..self.clone()
        }
    }

    /// As [`StatementContext::with_calls`], for [`settled_in_row`]. `keeps_answers`: see `routines::replay`.
    pub fn for_pulled_rows(&self, keeps_answers: bool) -> StatementContext {
        let calls = Calls {
            keeps_answers,
            ..Calls::default()
        };
        StatementContext {
            calls: Some(Arc::new(calls)),
            ..self.clone()
        }
    }

    /// From now on [`StatementContext::current_setting`] answers from these, and adds to them: attempts that begin again must find the
    /// same rows. Returns those from before.
    pub fn keep_settings(&self, seen: Option<SeenSettings>) -> Option<SeenSettings> {
        std::mem::replace(&mut *self.calls.as_ref()?.settings.lock(), seen)
    }

    /// As SHOW prints it; `None` if it is unknown.
    pub fn current_setting(&self, name: &str) -> Option<String> {
        let present = || self.effects.shown_setting(name);
        let mut kept = self.calls.as_ref().map(|it| it.settings.lock());
        match kept.as_mut().and_then(|it| it.as_mut()) {
            Some(seen) => seen.entry(name.into()).or_insert_with(present).clone(),
            None => present(),
        }
    }

    /// The catalog at this point of the row, if a call that stands later has changed it since.
    pub fn catalog_before_calls(&self) -> Option<Arc<Catalog>> {
        // It is locked while a new call is begun, which comes after all others.
        let row = self.calls.as_ref()?.row.try_lock()?;
        let later = row.catalogs.iter().find(|(at, _)| *at >= row.passed);
        later
            .filter(|_| row.is_settling)
            .map(|it| Arc::clone(&it.1))
    }

    /// Forgets the calls of the row before.
    pub fn begin_row(&self) {
        if let Some(calls) = &self.calls {
            calls.row.lock().begin();
        }
    }

    /// Tells how many rows are still to come, this one included, so that one write is enough for their
    /// sequence values.
    pub fn expect_rows(&self, rows: usize) {
        if let Some(calls) = &self.calls {
            calls.rows_left.store(rows, Ordering::Relaxed);
        }
    }

    /// How many rows may want what this one does.
    pub fn rows_left(&self) -> usize {
        let calls = self.calls.as_ref();
        calls.map_or(1, |calls| calls.rows_left.load(Ordering::Relaxed).max(1))
    }

    /// The answer to a call, which `start` begins if this row has not made it yet.
    pub fn answer(
        &self,
        name: &str,
        call: Call,
        start: impl FnOnce() -> MaybeReady<Result<i64>>,
    ) -> Result<i64> {
        let Some(calls) = &self.calls else {
            return Err(Error::unsupported(format!("{name}() in this place")));
        };
        let mut row = calls.row.lock(); // A size is the same wherever it is asked for.
        let site = if matches!(call, Call::Size { .. }) {
            0
        } else {
            row.site
        };
        let asked = (site, call, String::new());
        let answer = row.answer(asked, || start().map(|answer| answer.map(Datum::Int8)))?;
        answer
            .as_i64()
            .ok_or_else(|| Error::internal("an answer that is no number"))
    }

    /// The same for the whole value of a volatile function, of any type.
    pub fn answer_value(
        &self,
        name: &str,
        start: impl FnOnce() -> MaybeReady<Result<Datum>>,
    ) -> Result<Datum> {
        let Some(calls) = &self.calls else {
            return Err(Error::unsupported(format!("{name}() in this place")));
        };
        let mut row = calls.row.lock();
        let asked = (row.site, Call::Value, String::new());
        row.answer(asked, start)
    }

    /// The same for a subquery that runs in its turn.
    pub(crate) fn subquery_answer(&self, arguments: &[Datum]) -> Result<Datum> {
        let subqueries = self.calls.as_ref().and_then(|it| it.subqueries.clone());
        let subqueries =
            subqueries.ok_or_else(|| Error::unsupported("a subquery in this place"))?;
        self.answer_value(subquery_calls::NAME, || {
            MaybeReady::pending(subqueries.answer(arguments.to_vec()))
        })
    }

    /// Within [`settled`]: several rows are evaluated, and will be again afterwards, when routines get the same answers.
    pub fn remember_calls(&self) {
        if let Some(calls) = &self.calls {
            calls.row.lock().by_arguments = true;
        }
    }

    /// For `work` that evaluates one expression for several values of a row: its calls of routines are told apart by their arguments.
    pub fn for_several_values<T>(&self, work: impl FnOnce() -> T) -> T {
        let Some(calls) = &self.calls else {
            return work();
        };
        let before = std::mem::replace(&mut calls.row.lock().by_arguments, true);
        let done = work();
        calls.row.lock().by_arguments = before;
        done
    }

    /// The same as [`StatementContext::answer`] for a routine.
    pub fn routine_answer(&self, callee: &Arc<Callee>, arguments: &[Datum]) -> Result<Datum> {
        if trial::is_only_way() {
            let given_up = || Error::internal(String::new());
            return self.try_call(callee, arguments, None).ok_or_else(given_up);
        }
        let calls = self.calls.as_ref().ok_or_else(|| callee.misplaced())?;
        let at_hand = || {
            let kept = || self.queue.as_ref()?.answers.find(callee, arguments);
            self.try_call(callee, arguments, None).or_else(kept)
        };
        if let Some(wanted) = &calls.wanted {
            return at_hand().ok_or_else(|| wanted.note(callee, arguments));
        }
        let mut row = calls.row.lock();
        let printed = if row.by_arguments {
            format!("{arguments:?}")
        } else {
            String::new()
        };
        let asked = (Arc::as_ptr(callee).addr(), Call::Value, printed);
        if !row.is_settling {
            let known = row.known(&asked).filter(|_| row.by_arguments);
            return known.ok_or_else(|| callee.misplaced());
        }
        if let Some(known) = row.known(&asked) {
            return Ok(known);
        }
        drop(row);
        let tried = at_hand();
        let mut row = calls.row.lock();
        match tried {
            Some(value) => {
                row.made.push((asked, value.clone()));
                Ok(value)
            }
            None => row.answer(asked, || match &callee.evaluation {
                Evaluation::Elements(each, all) => {
                    let ctx = StatementContext {
                        calls: None,
                        ..self.clone()
                    };
                    MaybeReady::pending(for_elements(
                        ctx,
                        Arc::clone(each),
                        *all,
                        arguments.to_vec(),
                    ))
                }
                _ if calls.keeps_answers => MaybeReady::pending(self.kept_call(callee, arguments)),
                _ => MaybeReady::pending(self.call(callee, arguments.to_vec(), None)),
            }),
        }
    }

    fn kept_call(
        &self,
        callee: &Arc<Callee>,
        arguments: &[Datum],
    ) -> impl Future<Output = Result<Datum>> + use<> {
        let queue = (self.queue.clone()).filter(|it| it.answers.has_room(arguments));
        let kept = queue.map(|it| (it, Arc::clone(callee), arguments.to_vec()));
        self.call(callee, arguments.to_vec(), None)
            .inspect_ok(|value| {
                if let Some((queue, callee, arguments)) = kept {
                    queue.answers.add(callee, &arguments, value.clone());
                }
            })
    }

    /// The value of a volatile function, which stays the same for the row.
    pub fn once(&self, site: usize, evaluate: impl FnOnce() -> Result<Datum>) -> Result<Datum> {
        let Some(calls) = &self.calls else {
            return evaluate();
        };
        let asked = (site, Call::Value, String::new());
        let mut row = calls.row.lock();
        if !row.is_settling {
            drop(row);
            return evaluate();
        }
        if let Some(known) = row.known(&asked) {
            return Ok(known);
        }
        row.site = site;
        drop(row);
        evaluate().inspect(|value| calls.row.lock().made.push((asked, value.clone())))
    }
}

impl RowCalls {
    fn begin(&mut self) {
        self.made.clear();
        (self.site, self.by_arguments) = (0, false);
        self.waiting = None;
    }

    fn known(&mut self, asked: &Asked) -> Option<Datum> {
        let at = self.made.iter().position(|(made, _)| made == asked)?;
        self.passed = self.passed.max(at + 1);
        Some(self.made[at].1.clone())
    }

    fn answer(
        &mut self,
        asked: Asked,
        start: impl FnOnce() -> MaybeReady<Result<Datum>>,
    ) -> Result<Datum> {
        if let Some(known) = self.known(&asked).filter(|_| self.is_settling) {
            return Ok(known);
        }
        match start() {
            MaybeReady::Ready(Some(answer)) => answer,
            pending => {
                self.waiting = Some((asked, pending));
                Err(Error::internal("a call that waits was not waited for"))
            }
        }
    }
}

/// ANY or ALL of a routine for a value and each element of an array, as one call of the row.
async fn for_elements(
    ctx: StatementContext,
    each: Arc<Callee>,
    all: bool,
    arguments: Vec<Datum>,
) -> Result<Datum> {
    let [value, Datum::Array(array)] = &arguments[..] else {
        return Ok(Datum::Null);
    };
    let mut answer = Datum::Bool(all);
    for element in &array.elements {
        ctx.cancel.check()?;
        let found = match each.routine.strict && (value.is_null() || element.is_null()) {
            true => Datum::Null,
            false => {
                ctx.call(&each, vec![value.clone(), element.clone()], None)
                    .await?
            }
        };
        match found {
            Datum::Bool(found) if found == all => {}
            Datum::Bool(_) => return Ok(found),
            _ => answer = Datum::Null,
        }
    }
    Ok(answer)
}

/// The value of `evaluate`, which may make calls that wait.
pub async fn settled<T>(
    ctx: &StatementContext,
    evaluate: impl FnMut(&StatementContext) -> Result<T>,
) -> Result<T> {
    let own;
    let ctx = match &ctx.calls {
        Some(_) => ctx,
        None => {
            own = ctx.with_calls();
            &own
        }
    };
    ctx.begin_row();
    settled_in_row(ctx, evaluate).await
}

/// The same for one of several expressions of a row, in a context that has calls. A call that an earlier one has made is not made again.
pub async fn settled_in_row<T>(
    ctx: &StatementContext,
    mut evaluate: impl FnMut(&StatementContext) -> Result<T>,
) -> Result<T> {
    let calls = ctx.calls.as_ref().expect("it was made with them");
    {
        let mut row = calls.row.lock();
        row.is_settling = true;
        row.catalogs.clear();
    }
    let defined = || ctx.with_definitions(|it| Arc::clone(&it.catalog));
    loop {
        let (asked, pending) = {
            let result = evaluate(ctx);
            let mut row = calls.row.lock();
            (row.is_settling, row.site) = (false, 0);
            match row.waiting.take() {
                Some(waiting) => waiting,
                None => return result,
            }
        };
        let before = defined();
        let answer = pending.await?;
        ctx.cancel.check()?;
        let has_defined = defined().map(|it| Arc::as_ptr(&it)) != before.as_ref().map(Arc::as_ptr);
        let mut row = calls.row.lock();
        if has_defined {
            let before = before.unwrap_or_else(|| Arc::clone(&ctx.catalog));
            let at = row.made.len();
            row.catalogs.push((at, before));
        }
        row.made.push((asked, answer));
        (row.is_settling, row.passed) = (true, 0);
    }
}

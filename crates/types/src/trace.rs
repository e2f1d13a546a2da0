//! Traces: where the time of one statement went, as spans in OpenTelemetry's sense.
//!
//! A session begins the span of a statement that is traced ([`Span::root`]). While work runs inside of a span ([`Span::over`],
//! [`Span::during`]), its thread knows that one, and [`Span::child`] hangs another below it. So no call between a session and a log
//! has an argument for it. A span ends when it is dropped, and goes to the host's [`Collector`].
//!
//! **Guarantee:** outside of a trace every span is off, and costs a branch: no memory is taken, no clock read, no random number
//! drawn. A host without a collector, as the simulator is, runs as if there were no traces.
//!
//! A new task is outside of any trace unless it is [`carried`]. Other nodes send their spans back with their answers
//! ([`Span::adopt`]): see `docs/decisions/0038-spans-come-back-with-answers.md`.

mod parent;

pub use parent::Parent;

use crate::env::{BoxFuture, Env};
use crate::{MaybeReady, Result, SqlState};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::cell::RefCell;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

/// Children of one span; further ones are only counted. A statement may make millions of calls, and nobody reads that many.
const MAX_CHILDREN: u32 = 256;

thread_local! {
    /// The span that this thread works in.
    static CURRENT: RefCell<Context> = const { RefCell::new(Context(None)) };
}

/// Takes spans that have ended.
pub trait Collector: Send + Sync {
    /// Must not wait.
    fn collect(&self, trace: u128, span: Record);
}

/// Something that takes time, until it is dropped. The default is off.
#[derive(Default)]
pub struct Span(Context);

/// A span to work in. It does not keep that from ending.
#[derive(Clone, Default)]
pub struct Context(Option<Arc<Open>>);

/// What is told of a span.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    /// Never 0.
    pub id: u64,
    /// 0: it has none.
    pub parent: u64,
    pub name: Cow<'static, str>,
    pub kind: Kind,
    /// Since the Unix epoch.
    pub start_nanos: u64,
    pub end_nanos: u64,
    /// Where it was; `None`: here.
    pub node: Option<u64>,
    pub attributes: Vec<(Cow<'static, str>, Value)>,
    /// How it failed, as a word of few possible ones.
    pub error: Option<String>,
}

/// A span's side of a call, numbered as in OTLP.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    #[default]
    Internal = 1,
    Server = 2,
    Client = 3,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Value {
    Number(i64),
    Text(String),
}

/// What the spans of one statement on one node share.
struct Trace {
    id: u128,
    env: Env,
    collector: Arc<dyn Collector>,
    /// From the monotonic clock to Unix time: a wall clock that jumps does not tear the spans apart.
    epoch_nanos: u64,
}

struct Open {
    trace: Arc<Trace>,
    id: u64,
    children: AtomicU32,
    record: Mutex<Record>,
}

impl Span {
    /// The first span on this node. Without a parent it begins a trace.
    pub fn root(parent: Option<Parent>, env: &Env, collector: Arc<dyn Collector>) -> Span {
        let random = || u128::from(env.rng.next_u64()) << 64 | u128::from(env.rng.next_u64());
        let wall_nanos = (env.clock.wall_micros() as u64).wrapping_mul(1000);
        let trace = Arc::new(Trace {
            id: parent.map_or_else(|| random().max(1), |parent| parent.trace),
            env: env.clone(),
            collector,
            epoch_nanos: wall_nanos.wrapping_sub(env.clock.monotonic_nanos()),
        });
        Span::begin(trace, parent.map_or(0, |it| it.span), "", Kind::Server)
    }

    /// Below the span that this thread works in; off if there is none.
    #[inline]
    pub fn child(name: &'static str) -> Span {
        CURRENT.with_borrow(|current| current.child(name))
    }

    fn begin(trace: Arc<Trace>, parent: u64, name: &'static str, kind: Kind) -> Span {
        let record = Record {
            kind,
            ..trace.record(parent, name, trace.now_nanos(), 0)
        };
        Span(Context(Some(Arc::new(Open {
            trace,
            id: record.id,
            children: AtomicU32::new(0),
            record: Mutex::new(record),
        }))))
    }

    #[inline]
    pub fn is_on(&self) -> bool {
        self.0.is_on()
    }

    #[inline]
    pub fn context(&self) -> &Context {
        &self.0
    }

    /// See [`Context::over`].
    #[inline]
    pub fn over<T>(&self, work: impl FnOnce() -> T) -> T {
        self.0.over(work)
    }

    /// See [`Context::during`].
    #[inline]
    pub fn during<F: Future + Unpin>(&self, work: F) -> impl Future<Output = F::Output> {
        self.0.during(work)
    }

    /// Begins `work` inside of this span, which ends with it and has its error.
    #[inline]
    pub fn around<T: Send + Unpin + 'static>(
        self,
        work: impl FnOnce() -> MaybeReady<Result<T>>,
    ) -> MaybeReady<Result<T>> {
        let work = self.over(work);
        if !self.is_on() {
            return work;
        }
        MaybeReady::pending(async move {
            let done = self.during(work).await;
            done.inspect_err(|error| self.fail(error.state))
        })
    }

    /// Changes what is told of it, if it is on.
    #[inline]
    pub fn tell(&self, change: impl FnOnce(&mut Record)) {
        if let Some(open) = &self.0.0 {
            change(&mut open.record.lock().expect("no holder of the lock panics"));
        }
    }

    pub fn fail(&self, state: SqlState) {
        self.tell(|record| record.error = Some(state.as_str().to_owned()));
    }

    /// As its records count time; 0 if it is off.
    pub fn now_nanos(&self) -> u64 {
        self.0.0.as_ref().map_or(0, |open| open.trace.now_nanos())
    }

    /// Adds a child that is over.
    pub fn add_past(&self, name: &'static str, start_nanos: u64, end_nanos: u64) {
        if let Some(Open { trace, id, .. }) = self.0.0.as_deref() {
            let record = trace.record(*id, name, start_nanos, end_nanos);
            trace.collector.collect(trace.id, record);
        }
    }

    /// Takes the spans of another node's work on this call, which has just been answered. That node's clock is not believed: they
    /// are put into the middle of the call.
    pub fn adopt(&self, node: u64, records: Vec<Record>) {
        let root = records.iter().find(|record| record.parent == 0);
        let (Some(open), Some(root)) = (&self.0.0, root) else {
            return;
        };
        let (mut name, mut start_nanos) = (Cow::Borrowed(""), 0);
        self.tell(|call| (name, start_nanos) = (call.name.clone(), call.start_nanos));
        let there_nanos = root.end_nanos.saturating_sub(root.start_nanos);
        let here_nanos = self.now_nanos().saturating_sub(start_nanos);
        let way_nanos = here_nanos.saturating_sub(there_nanos) / 2;
        let shift_nanos = (start_nanos + way_nanos).wrapping_sub(root.start_nanos);
        for mut record in records {
            if record.parent == 0 {
                (record.parent, record.name) = (open.id, name.clone());
            }
            record.start_nanos = record.start_nanos.wrapping_add(shift_nanos);
            record.end_nanos = record.end_nanos.wrapping_add(shift_nanos);
            record.node.get_or_insert(node);
            open.trace.collector.collect(open.trace.id, record);
        }
    }
}

impl Drop for Span {
    #[inline]
    fn drop(&mut self) {
        if let Some(open) = &self.0.0 {
            open.end();
        }
    }
}

impl std::fmt::Debug for Span {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(if self.is_on() { "traced" } else { "not traced" })
    }
}

impl Context {
    /// The span that this thread works in.
    #[inline]
    pub fn current() -> Context {
        CURRENT.with_borrow(Context::clone)
    }

    #[inline]
    pub fn is_on(&self) -> bool {
        self.0.is_some()
    }

    #[inline]
    pub fn child(&self, name: &'static str) -> Span {
        match &self.0 {
            Some(open) if open.children.fetch_add(1, Relaxed) < MAX_CHILDREN => {
                Span::begin(Arc::clone(&open.trace), open.id, name, Kind::Internal)
            }
            _ => Span::default(),
        }
    }

    /// Does `work` inside of the span. If that is off, the thread stays where it is.
    #[inline]
    pub fn over<T>(&self, work: impl FnOnce() -> T) -> T {
        let _outer = self.is_on().then(|| Outer(CURRENT.replace(self.clone())));
        work()
    }

    /// The same for work that may have to wait. It comes pinned, so that it is not copied.
    #[inline]
    pub fn during<F: Future + Unpin>(&self, mut work: F) -> impl Future<Output = F::Output> {
        poll_fn(move |cx| self.over(|| Pin::new(&mut work).poll(cx)))
    }
}

/// A task that goes on inside of the span that this thread works in.
#[inline]
pub fn carried<T: 'static>(mut task: BoxFuture<T>) -> BoxFuture<T> {
    let context = Context::current();
    match context.is_on() {
        true => Box::pin(poll_fn(move |cx| context.over(|| task.as_mut().poll(cx)))),
        false => task,
    }
}

impl Record {
    pub fn number(&mut self, key: &'static str, value: impl TryInto<i64>) {
        let value = Value::Number(value.try_into().unwrap_or(i64::MAX));
        self.attributes.push((key.into(), value));
    }

    pub fn text(&mut self, key: &'static str, value: impl Into<String>) {
        let value = Value::Text(value.into());
        self.attributes.push((key.into(), value));
    }
}

impl Trace {
    fn now_nanos(&self) -> u64 {
        (self.epoch_nanos).wrapping_add(self.env.clock.monotonic_nanos())
    }

    fn record(&self, parent: u64, name: &'static str, start_nanos: u64, end_nanos: u64) -> Record {
        Record {
            id: self.env.rng.next_u64().max(1),
            parent,
            name: name.into(),
            start_nanos,
            end_nanos,
            ..Record::default()
        }
    }
}

impl Open {
    #[cold]
    fn end(&self) {
        let Ok(mut record) = self.record.lock().map(|mut it| std::mem::take(&mut *it)) else {
            return;
        };
        record.end_nanos = self.trace.now_nanos();
        let left_out = self.children.load(Relaxed).saturating_sub(MAX_CHILDREN);
        if left_out > 0 {
            record.number("phantomdb.children_left_out", left_out);
        }
        self.trace.collector.collect(self.trace.id, record);
    }
}

/// Takes the thread back to the span that it was in, also after a panic.
struct Outer(Context);

impl Drop for Outer {
    fn drop(&mut self) {
        CURRENT.set(std::mem::take(&mut self.0));
    }
}

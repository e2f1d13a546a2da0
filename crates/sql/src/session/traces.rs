//! A session's part in [`types::trace`]: which statements are traced, and what their spans say.
//!
//! A statement's parent is the `traceparent` of a comment before or after it, else the setting, else that of the last such comment
//! in its block: drivers send COMMIT without one. With a parent it is traced if that is sampled; without one, by chance.
//!
//! Its span begins with its first message, be that Parse, and ends where `watching.rs` counts it. A statement that is parsed and
//! not executed at once has a span for each.

use super::Session;
use super::prepared::{Plan, Prepared};
use super::settings::Settings;
use crate::context::ExprSettings;
use crate::instance::Instance;
use crate::monitor::beginning;
use crate::monitor::shape::Shape;
use crate::response::TransactionStatus;
use std::sync::Arc;
use syntax::text::{without_constants, without_outer_comments, without_secrets};
use types::SqlState;
use types::trace::{Collector, Context, Parent, Record, Span};

pub(super) const TRACEPARENT: &str = "phantom.traceparent";
pub(super) const SAMPLE_RATE: &str = "phantom.trace_sample_rate";

/// Of a statement's text in its span. Thousands of spans may wait for their receiver.
const MAX_TEXT_BYTES: usize = 2048;

/// The name of a span whose statement was not executed.
const UNEXECUTED: &str = "PARSE";

/// What a session keeps of traces.
#[derive(Default)]
pub(super) struct Tracing {
    /// Of the statement that has begun, until it is executed.
    next: Span,
    /// Whose that is, if it came with Parse or Bind.
    next_of: Option<u64>,
    /// Of the last comment in the open block.
    of_block: Option<Parent>,
    /// Parse messages so far.
    parsed: u64,
    /// The span of the statement that began last. Its transaction may be committed after it has ended.
    pub last: Context,
    /// Of an execution whose rows or data are still to come, until its statement has answered.
    pub execution: Span,
}

/// What the text of a prepared statement came with.
#[derive(Clone, Copy, Default)]
pub(super) struct Origin {
    parent: Option<Parent>,
    /// Of its Parse in the session; 0: it is of PREPARE.
    number: u64,
}

/// Copies of the settings.
#[derive(Clone, Copy, Default)]
pub(super) struct TraceSettings {
    parent: Option<Parent>,
    sample_rate: f64,
}

/// A text, taken apart.
#[derive(Clone, Copy)]
pub(super) struct Commented<'t> {
    /// See [`without_outer_comments`].
    pub bare: &'t str,
    pub has_comments: bool,
    pub parent: Option<Parent>,
}

impl Commented<'_> {
    #[inline]
    pub fn of(sql: &str) -> Commented<'_> {
        let (mut has_comments, mut parent) = (false, None);
        let bare = without_outer_comments(sql, |comment| {
            has_comments = true;
            parent = parent.or_else(|| Parent::in_comment(comment));
        });
        Commented {
            bare,
            has_comments,
            parent,
        }
    }
}

impl TraceSettings {
    pub fn of(settings: &Settings) -> TraceSettings {
        let rate = settings.get(SAMPLE_RATE).and_then(|it| it.parse().ok());
        TraceSettings {
            parent: settings.get(TRACEPARENT).and_then(|it| Parent::parse(&it)),
            sample_rate: rate.unwrap_or(0.0),
        }
    }
}

impl Instance {
    /// Statements are traced from now on; only the first call counts.
    pub fn collect_spans_with(&self, collector: Arc<dyn Collector>) {
        let _ = self.collector.set(collector);
    }
}

impl Session {
    /// A statement begins. `parent`: of its comment.
    #[inline]
    pub(super) fn begin_trace(&mut self, parent: Option<Parent>) {
        if self.instance.collector.get().is_some() {
            self.sample(parent);
        }
    }

    fn sample(&mut self, parent: Option<Parent>) {
        self.end_traces();
        self.refresh_settings();
        let (settings, env) = (self.kept.trace, &self.instance.env);
        let is_in_block = self.status() != TransactionStatus::Idle;
        self.tracing.of_block = parent.or(self.tracing.of_block.filter(|_| is_in_block));
        let parent = parent.or(settings.parent).or(self.tracing.of_block);
        let chance = || (env.rng.next_u64() >> 11) as f64 / (1_u64 << 53) as f64;
        let is_sampled = match parent {
            Some(parent) => parent.is_sampled,
            None => settings.sample_rate > 0.0 && chance() < settings.sample_rate,
        };
        if is_sampled && let Some(collector) = self.instance.collector.get() {
            let span = Span::root(parent, env, Arc::clone(collector));
            let client = self.shared.activity.lock().client;
            span.tell(|record| {
                record.name = UNEXECUTED.into();
                tell_who(record, &self.expr_settings);
                if let Some(client) = client {
                    record.text("client.address", client.ip().to_string());
                    record.number("client.port", client.port());
                }
            });
            self.tracing.last = span.context().clone();
            self.tracing.next = span;
        }
    }

    /// A Parse has come.
    #[inline]
    pub(super) fn trace_parse(&mut self, parent: Option<Parent>) -> Origin {
        self.tracing.parsed += 1;
        let number = self.tracing.parsed;
        let origin = Origin { parent, number };
        self.trace_message(origin);
        origin
    }

    /// A message about a prepared statement has come, which may not be the first for this execution.
    #[inline]
    pub(super) fn trace_message(&mut self, origin: Origin) {
        if self.tracing.next_of != Some(origin.number) {
            self.begin_trace(origin.parent);
            self.tracing.next_of = Some(origin.number);
        }
    }

    /// The span of the statement that has begun, for whoever ends it.
    #[inline]
    pub(super) fn take_span(&mut self) -> Span {
        self.tracing.next_of = None;
        std::mem::take(&mut self.tracing.next)
    }

    /// The text of the statement that has begun is known to be SQL.
    #[inline]
    pub(super) fn trace_text(&self, sql: &str) {
        self.tracing.next.tell(|record| {
            if let Ok(bare) = without_constants(beginning(sql, MAX_TEXT_BYTES)) {
                tell_text(record, &bare.text);
            }
        });
    }

    /// The statement that has begun fails before it is executed.
    pub(super) fn fail_trace(&mut self, state: SqlState, sql: Option<&str>) {
        // What does not parse may have a value anywhere.
        if let Some(sql) = sql.filter(|_| state != SqlState::SYNTAX_ERROR) {
            self.trace_text(sql);
        }
        self.take_span().tell(|record| tell_error(record, state));
    }

    /// The client waits for what it has been answered: a statement that is only parsed is over for now.
    #[inline]
    pub fn note_flush(&mut self) {
        self.note_client_waits();
        self.take_span();
    }

    /// Nothing more is done for the statements so far.
    #[inline]
    pub(super) fn end_traces(&mut self) {
        self.take_span();
        self.tracing.last = Context::default();
    }
}

/// Says what a statement was and how it ended, by OpenTelemetry's conventions for databases.
#[cold]
pub(super) fn tell_statement(
    record: &mut Record,
    prepared: &Prepared,
    shape: &Shape,
    outcome: Result<u64, SqlState>,
) {
    let operation = match prepared.plan {
        Plan::Call(_) | Plan::Other => {
            let mut words = shape.text.split(|it: char| !it.is_ascii_alphabetic());
            words.next().unwrap_or_default().to_ascii_uppercase()
        }
        _ => prepared.statement.command().to_owned(),
    };
    let table = match (&prepared.plan, prepared.tables().as_slice()) {
        (Plan::Change(change), _) => Some(change.table().name.to_string()),
        (_, [(oid, _)]) => prepared.catalog().table(*oid).map(|it| it.name.to_string()),
        _ => None,
    };
    record.name = match &table {
        Some(table) => format!("{operation} {table}").into(),
        None => operation.clone().into(),
    };
    record.text("db.operation.name", operation);
    if let Some(table) = table {
        record.text("db.collection.name", table);
    }
    tell_text(record, &shape.text);
    record.number("phantomdb.query_id", shape.id);
    match outcome {
        Ok(rows) if prepared.columns.is_some() => record.number("db.response.returned_rows", rows),
        Ok(rows) => record.number("phantomdb.affected_rows", rows),
        Err(state) => tell_error(record, state),
    }
}

fn tell_who(record: &mut Record, who: &ExprSettings) {
    record.text("db.system.name", "phantomdb");
    record.text("db.namespace", &*who.database);
    record.text("user.name", &*who.session_user);
    record.number("phantomdb.pid", who.backend_pid);
}

/// `text` has no constants. It takes the place of one that was told before.
fn tell_text(record: &mut Record, text: &str) {
    const KEY: &str = "db.query.text";
    record.attributes.retain(|(key, _)| key != KEY);
    record.text(KEY, without_secrets(beginning(text, MAX_TEXT_BYTES)));
}

/// Never its message, which may quote values.
fn tell_error(record: &mut Record, state: SqlState) {
    record.text("db.response.status_code", state.as_str());
    record.error = Some(state.as_str().to_owned());
}

//! What a running statement may know: its snapshot, its catalog, its clock reading, its settings.

pub use crate::cancel::CancelToken;
use crate::catalog::Catalog;
use crate::catalog::descriptor::ObjectId;
use crate::catalog::ids::RowIds;
use crate::cluster::{ClusterActions, ClusterStatus};
use crate::dml::ConstraintModes;
use crate::query::common_rows::CommonRows;
use crate::query::{KeptRows, LargeValues};
use crate::session::listed::{ListedCursor, ListedStatement};
use crate::session::own_id::OwnId;
use crate::waiting::Calls;
use bytes::Bytes;
use futures::stream::BoxStream;
use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use txn::kv::{Key, ScanPage, ScanRequest, Shards, Span, Value};
use types::long_work::Many;
use types::packed::xid::Xid;
use types::{Error, MaybeReady, Result, Row, TimeZone, Timestamp};

/// A read-only view of the database at one timestamp, with the transaction's own writes on top.
/// Cheap to clone; outlives the statement that made it, so rows can stream from it.
#[derive(Clone)]
pub struct ReadView {
    pub shards: Arc<dyn Shards>,
    pub at: Timestamp,
    /// Shared by all views of one statement; `None` when the transaction wrote nothing.
    pub overlay: Option<txn::Overlay>,
    /// Spans read, for SERIALIZABLE; `None` at other levels.
    pub reads: Option<Arc<parking_lot::Mutex<Vec<Span>>>>,
    /// Keeps the snapshot's versions from being collected.
    pub guard: Option<Arc<dyn Send + Sync>>,
}

impl ReadView {
    /// Of committed rows alone. The caller sees to it that their versions are kept while it reads.
    pub fn committed(shards: Arc<dyn Shards>, at: Timestamp) -> ReadView {
        ReadView {
            shards,
            at,
            overlay: None,
            reads: None,
            guard: None,
        }
    }

    pub fn get(&self, key: &[u8]) -> MaybeReady<Result<Option<Value>>> {
        match self.get_version(key) {
            MaybeReady::Ready(result) => {
                MaybeReady::Ready(result.map(|r| r.map(|found| found.map(|(value, _)| value))))
            }
            MaybeReady::Pending(future) => MaybeReady::pending(async move {
                future.await.map(|found| found.map(|(value, _)| value))
            }),
        }
    }

    /// With the timestamp of its commit; [`Timestamp::MAX`] for the transaction's own write.
    pub fn get_version(&self, key: &[u8]) -> MaybeReady<Result<Option<(Value, Timestamp)>>> {
        if let Some(reads) = &self.reads {
            let start = Bytes::copy_from_slice(key);
            let mut end = Vec::with_capacity(key.len() + 1);
            end.extend_from_slice(key);
            end.push(0);
            reads.lock().push(Span {
                start,
                end: end.into(),
            });
        }
        if let Some(own) = self.overlay.as_ref().and_then(|o| o.get(key).transpose()) {
            return MaybeReady::ready(own.map(|own| own.map(|value| (value, Timestamp::MAX))));
        }
        self.shards.get(key, self.at)
    }

    /// Whether the transaction's own writes change what a span holds.
    pub fn has_own_writes(&self, span: &Span) -> bool {
        self.overlay.as_ref().is_some_and(|own| own.touches(span))
    }

    /// The statement knows what a span holds without asking the shards.
    pub fn note_read(&self, span: &Span) {
        if let Some(reads) = &self.reads {
            reads.lock().push(span.clone());
        }
    }

    /// Shows the values of one page of rows, own writes merged in, in key order. Returns where the next
    /// page begins.
    pub async fn visit(
        &self,
        span: &Span,
        limit: usize,
        limit_bytes: usize,
        show: &mut (dyn FnMut(&[u8]) -> Result<()> + Send),
    ) -> Result<Option<Key>> {
        if !self.has_own_writes(span) {
            let request = ScanRequest {
                span: span.clone(),
                at: self.at,
                reverse: false,
                limit,
                limit_bytes,
            };
            if let Some(resume) = self.shards.visit(&request, &mut |_, value| show(value)) {
                self.note_read(span);
                return resume;
            }
        }
        let page = self.scan(span.clone(), false, limit, limit_bytes).await?;
        for (_, value, _) in &page.rows {
            show(value)?;
        }
        Ok(page.resume)
    }

    /// All rows of the spans, in pages of about a millisecond's work.
    pub fn pages(
        self,
        spans: impl IntoIterator<Item = Span>,
    ) -> BoxStream<'static, Result<ScanPage>> {
        const PAGE_ROWS: usize = 1000;
        const PAGE_BYTES: usize = 1 << 20;
        let state = (self, VecDeque::from_iter(spans));
        Box::pin(futures::stream::try_unfold(
            state,
            |(view, mut spans)| async move {
                let Some(span) = spans.pop_front() else {
                    return Ok(None);
                };
                let end = span.end.clone();
                let page = view.scan(span, false, PAGE_ROWS, PAGE_BYTES).await?;
                if let Some(start) = page.resume.clone() {
                    spans.push_front(Span { start, end });
                }
                Ok(Some((page, (view, spans))))
            },
        ))
    }

    /// One page of committed rows with own writes merged in. Follow `resume` for the next, also after a short page.
    /// One without rows is the last, so the first page tells whether a span is empty.
    pub async fn scan(
        &self,
        span: Span,
        reverse: bool,
        limit: usize,
        limit_bytes: usize,
    ) -> Result<ScanPage> {
        if let Some(reads) = &self.reads {
            reads.lock().push(span.clone());
        }
        let mut span = span;
        loop {
            let page = self
                .shards
                .scan(ScanRequest {
                    span: span.clone(),
                    at: self.at,
                    reverse,
                    limit,
                    limit_bytes,
                })
                .await?;
            let page = match &self.overlay {
                Some(own) => own.merge(page, &span, reverse, limit, limit_bytes)?,
                None => page,
            };
            match &page.resume {
                // All rows of the page were deleted by this transaction: the next one, then.
                Some(resume) if page.rows.is_empty() && reverse => span.end = resume.clone(),
                Some(resume) if page.rows.is_empty() => span.start = resume.clone(),
                _ => return Ok(page),
            }
        }
    }
}

/// Settings that change what expressions mean. A copy per statement.
#[derive(Clone, Debug)]
pub struct ExprSettings {
    pub time_zone: SessionZone,
    /// How dates, intervals, floats and bytea look.
    pub style: types::text::Style,
    pub user: Arc<str>,
    pub session_user: Arc<str>,
    pub authority: crate::access::Authority,
    /// `session_replication_role` is `replica`. It says which rules apply.
    pub is_replica: bool,
    pub database: Arc<str>,
    /// Schemas searched for unqualified names, `pg_catalog` implied first.
    pub search_path: Arc<[String]>,
    pub application_name: Arc<str>,
    pub backend_pid: i32,
    pub executor: crate::rows::Executor,
    /// Where the gateway stands.
    pub region: Option<Arc<str>>,
    /// Unix microseconds: `now()` and `statement_timestamp()`.
    pub transaction_micros: i64,
    pub statement_micros: i64,
}

impl ExprSettings {
    /// Under which names mean built-in objects only.
    pub fn without_search_path(&self) -> ExprSettings {
        ExprSettings {
            search_path: Arc::new([]),
            ..self.clone()
        }
    }
}

/// The setting `TimeZone`.
#[derive(Clone, Debug)]
pub struct SessionZone {
    /// IANA name, or an offset as `SET TIME ZONE` takes.
    pub name: Arc<str>,
    pub zone: TimeZone,
}

impl From<&str> for SessionZone {
    fn from(name: &str) -> Self {
        SessionZone {
            name: name.into(),
            zone: TimeZone::of_setting(name).unwrap_or_default(),
        }
    }
}

/// A statement's surroundings, for both roads and all functions.
#[derive(Clone)]
pub struct StatementContext {
    pub view: ReadView,
    pub settings: Arc<ExprSettings>,
    pub session: Arc<SessionContext>,
    /// The transaction may change nothing.
    pub read_only: bool,
    /// Of a statement of several changes: what the parts tell each other.
    pub parts: Option<Arc<StatementParts>>,
    /// What SET CONSTRAINTS has said in this transaction.
    pub constraints: Option<Arc<ConstraintModes>>,
    /// Where functions leave what they wait for; `None`: none that waits may be called.
    pub calls: Option<Arc<Calls>>,
    /// Where calls of routines go; `None`: the session answers none.
    pub queue: Option<Arc<crate::routines::CallQueue>>,
    /// Where the executors count under EXPLAIN ANALYZE.
    pub profile: Option<Arc<crate::explain::profile::Profile>>,
}

impl std::ops::Deref for StatementContext {
    type Target = SessionContext;

    fn deref(&self) -> &SessionContext {
        &self.session
    }
}

/// What stays from one statement of a session to the next. Most of it belongs to the instance: it is
/// behind a pointer of the session's own, so that statements on different cores do not fight over
/// the counters of shared ones.
#[derive(Clone)]
pub struct SessionContext {
    pub catalog: Arc<Catalog>,
    pub cancel: CancelToken,
    pub env: types::env::Env,
    /// Functions with effects on the session or the store: sequences, advisory locks, `set_config`.
    pub effects: Arc<dyn SessionEffects>,
    /// `lock_timeout`: how long one lock may be waited for.
    pub lock_timeout_nanos: Option<u64>,
    /// Hands out the hidden ids of rows without primary key; one per instance.
    pub row_ids: Arc<RowIds>,
    /// What functions of large values may hold.
    pub large_values: LargeValues,
}

/// What the parts of one statement tell each other (`dml::with`).
#[derive(Default)]
pub struct StatementParts {
    common_rows: Weak<CommonRows>,
    returned: parking_lot::Mutex<std::collections::BTreeMap<usize, Returned>>,
    written: parking_lot::Mutex<txn::KeySet>,
    /// The statement triggers that a part has come to.
    triggers:
        parking_lot::Mutex<Vec<(crate::catalog::descriptor::ObjectId, types::routine::Event)>>,
    /// Only one part reads tables. It may look again at a newer snapshot: no other would miss the rows that it finds there.
    pub has_one_reader: bool,
    /// For the queries of all parts, and set when the last is over: a later one may read on in a WITH query that an earlier
    /// one has begun.
    pub stop: CancelToken,
}

/// Rows that a part returned, and their memory.
type Returned = (Arc<Many<Row>>, Option<KeptRows>);

impl StatementParts {
    /// For a statement whose parts read the same rows of WITH queries; the caller keeps them.
    pub fn new(common_rows: &Arc<CommonRows>, has_one_reader: bool) -> Self {
        StatementParts {
            common_rows: Arc::downgrade(common_rows),
            has_one_reader,
            ..StatementParts::default()
        }
    }

    pub fn common_rows(&self) -> Option<Arc<CommonRows>> {
        self.common_rows.upgrade()
    }

    /// Whether a WITH query has begun whose rows are kept. It does not run again with a query that reads it.
    pub fn keeps_rows(&self) -> bool {
        self.common_rows().is_some_and(|it| !it.is_empty())
    }

    /// Whether the part that reads tables may go on at a newer snapshot: nothing else stays at the first one.
    pub fn can_move_on(&self) -> bool {
        self.has_one_reader && !self.keeps_rows()
    }

    /// The rows that the part with this number returned; `None` if it has not run.
    pub fn returned(&self, part: usize) -> Option<Arc<Many<Row>>> {
        let parts = self.returned.lock();
        parts.get(&part).map(|(rows, _)| Arc::clone(rows))
    }

    pub fn add_returned(&self, part: usize, (rows, memory): (Many<Row>, Option<KeptRows>)) {
        self.returned.lock().insert(part, (Arc::new(rows), memory));
    }

    /// Notes that a part concerns a statement trigger. `false` if an earlier one did.
    pub fn begin_trigger(
        &self,
        trigger: crate::catalog::descriptor::ObjectId,
        event: types::routine::Event,
    ) -> bool {
        let mut known = self.triggers.lock();
        let is_first = !known.contains(&(trigger, event));
        known.extend(is_first.then_some((trigger, event)));
        is_first
    }

    /// Notes that a row was written. `false` if the statement has written it before.
    pub fn write(&self, key: &Key, txn: &txn::Transaction) -> Result<bool> {
        self.written.lock().insert(key, txn)
    }
}

/// Rows that a loop works on between two pauses: about a millisecond.
const STEPS_PER_PAUSE: u32 = 128;

impl SessionContext {
    /// All keys of these tables and of those below them.
    pub fn spans_of(&self, tables: impl IntoIterator<Item = ObjectId>) -> Box<[Span]> {
        let tables = tables.into_iter().filter_map(|oid| self.catalog.table(oid));
        let all = tables.flat_map(|table| self.catalog.with_descendants(table));
        crate::table_codec::spans_with_successors(all)
    }

    /// To be awaited for each row by loops that may be long: fails once the statement is canceled, and lets others go
    /// first now and then. From the first pause on the statement counts as one that computes.
    pub async fn pace(&self) -> Result<()> {
        self.cancel.check()?;
        if self.cancel.step().is_multiple_of(STEPS_PER_PAUSE) {
            self.env.spawn.make_way().await;
            self.cancel.check()?;
        }
        Ok(())
    }

    /// The same after work that took as long as many rows.
    pub async fn pause(&self) -> Result<()> {
        self.env.spawn.make_way().await;
        self.cancel.check()
    }

    /// The `xmin` of the rows that a transaction writes. It stays the same from the first call on.
    pub fn xmin_of(&self, txn: txn::TxnId) -> Xid {
        let own = self.effects.own_id().and_then(|own| own.fix_xmin(txn));
        own.unwrap_or_else(|| Xid(txn.number()))
    }

    /// How to wait for a lock from now on.
    pub fn wait_policy(&self) -> txn::kv::WaitPolicy {
        let deadline_nanos = self
            .lock_timeout_nanos
            .map(|nanos| self.env.clock.monotonic_nanos().saturating_add(nanos));
        txn::kv::WaitPolicy::Wait { deadline_nanos }
    }
}

/// Effects a function call may have beyond its value. Called from either road, possibly on another
/// thread than the session's: implementations synchronise themselves.
pub trait SessionEffects: Send + Sync {
    /// The next value of a sequence, of which the statement that has these `calls` may soon want `rows`.
    fn nextval(
        &self,
        sequence: crate::catalog::descriptor::ObjectId,
        rows: usize,
        calls: Option<&Arc<crate::waiting::Calls>>,
    ) -> MaybeReady<Result<i64>>;
    /// What up to `most` repetitions of the `nextval` just before would give, as far as none would wait or fail.
    fn further_values(&self, _most: usize) -> Vec<i64> {
        Vec::new()
    }
    /// Makes a value what `currval` answers and, if it was given by `nextval`, `lastval` too.
    fn remember(&self, _sequence: crate::catalog::descriptor::ObjectId, _value: i64, _given: bool) {
    }
    fn currval(&self, sequence: crate::catalog::descriptor::ObjectId) -> Result<i64>;
    fn lastval(&self) -> Result<i64>;
    fn setval(
        &self,
        sequence: crate::catalog::descriptor::ObjectId,
        value: i64,
        is_called: bool,
    ) -> MaybeReady<Result<i64>>;
    /// A sequence's last value, and whether it was given.
    fn sequence_row(
        &self,
        _sequence: crate::catalog::descriptor::ObjectId,
    ) -> MaybeReady<Result<(i64, bool)>> {
        MaybeReady::ready(Err(Error::unsupported("SELECT from a sequence")))
    }
    /// The time for a UUID of version 7: `ticks`, or one more than the session's last if that is not less.
    fn next_uuid_ticks(&self, ticks: u64) -> u64 {
        ticks
    }
    /// Where `setseed` leaves the session's generator.
    fn seeded(&self) -> Option<&crate::functions::random::Seeded> {
        None
    }
    /// Who knows the cluster, if there is one.
    fn cluster(&self) -> Option<Arc<dyn ClusterStatus>> {
        None
    }
    /// Who acts on the cluster, if there is one.
    fn cluster_actions(&self) -> Option<Arc<dyn ClusterActions>> {
        None
    }
    /// The session's prepared statements that have a name.
    fn prepared_statements(&self) -> Vec<Arc<ListedStatement>> {
        Vec::new()
    }
    /// The session's cursors of DECLARE.
    fn cursors(&self) -> Vec<Arc<ListedCursor>> {
        Vec::new()
    }
    /// The same for a statement that has changed definitions and goes on with them.
    fn with_catalog(&self, _catalog: &Arc<Catalog>) -> Option<Arc<dyn SessionEffects>> {
        None
    }
    /// The session's advisory locks.
    fn advisory_locks(&self) -> Result<Arc<txn::AdvisoryLocks>> {
        Err(Error::unsupported("advisory locks in this place"))
    }
    /// `pg_notify`.
    fn notify(&self, _channel: &str, _payload: &str) -> Result<()> {
        Err(Error::unsupported("pg_notify() in this place"))
    }
    /// The channels that the session listens to.
    fn channels(&self) -> Vec<Arc<str>> {
        Vec::new()
    }
    /// The session and its instance, for what looks at other sessions.
    fn session(
        &self,
    ) -> Result<(
        Arc<crate::instance::Instance>,
        Arc<crate::session::shared::SessionShared>,
    )> {
        Err(Error::unsupported("looking at sessions in this place"))
    }
    /// Of the session's transaction.
    fn own_id(&self) -> Option<&OwnId> {
        None
    }
    /// The client's statement, as `pg_stat_activity` shows it.
    fn current_query(&self) -> Option<String> {
        None
    }
    /// The statement runs a query in DataFusion.
    fn note_batches(&self) {}
    /// The query at this address has a plan of DataFusion, should the statement turn out to be slow.
    fn note_batch_plan(&self, _query: usize, _plan: &dyn Fn() -> String) {}
    /// See [`StatementContext::note_use`].
    fn note_use(
        &self,
        _table: crate::catalog::descriptor::ObjectId,
        _what: crate::monitor::Use,
        _times: u64,
        _audited: Option<String>,
    ) {
    }
    /// Whether admission has moved the statement to the threads for long work, and this was not asked since.
    fn take_moved(&self) -> bool {
        false
    }
    /// See [`StatementContext::try_call`].
    fn try_call(
        &self,
        _ctx: &StatementContext,
        _callee: &Arc<crate::routines::Callee>,
        _arguments: &[types::Datum],
        _firing: Option<&crate::routines::Firing>,
    ) -> Option<types::Datum> {
        None
    }
    /// How many triggers are running within each other.
    fn trigger_depth(&self) -> i32 {
        0
    }
    fn add_trigger_depth(&self, _levels: i32) {}
    /// `session_replication_role` is `replica`.
    fn is_replica(&self) -> bool {
        false
    }
    /// Tells the client something that is no error.
    fn warn(&self, _warning: Error) {}
    /// `current_setting`; `None` when unknown.
    fn setting(&self, name: &str) -> Option<String>;

    /// What RESET would give it, and where that comes from; `None` if it is the default.
    fn reset_value(&self, _name: &str) -> Option<(String, &'static str)> {
        None
    }

    /// The value as SHOW prints it, times with a unit.
    fn shown_setting(&self, name: &str) -> Option<String> {
        self.setting(name)
    }

    /// Brings a statement's copy of the settings up to date.
    fn renew(&self, _copy: &mut ExprSettings) {}

    /// `set_config`. Without a value it resets.
    fn set_setting(&self, name: &str, value: Option<&str>, local: bool) -> Result<String>;
}

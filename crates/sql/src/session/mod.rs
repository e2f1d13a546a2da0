//! A session: one client's conversation, from statement text to responses.
//!
//! The wire layer owns a [`Session`] and calls it message by message; it never sees transactions,
//! plans or the catalog. [`simple`] and [`extended`] are the two protocols, `run` carries out one
//! statement, `retry` does so again where that helps, [`transaction`] holds what is open between statements.
//!
//! # Life of a statement
//! 1. Text → [`Prepared`]: from the plan cache by normalised text, or parsed,
//!    analysed and compiled.
//! 2. `Session::execute_prepared`: a transaction is there or begins; the statement gets a snapshot
//!    and a `StatementContext`.
//! 3. The direct executor answers at once, or DataFusion gives a stream of batches that owns its
//!    snapshot.
//! 4. Without a block the transaction commits before the response is given out. If it has had other statements and the rows are
//!    still to be computed, it commits after them: at Sync, or with the next look at the query string.

mod acting;
pub mod activity;
mod admission;
pub(crate) mod analyser;
mod analyze;
pub(crate) mod applying;
mod backup;
mod channels;
mod clusters;
mod committing;
mod constraints;
mod copy;
mod copy_encoding;
mod copy_out;
mod copy_reader;
mod copy_skipped;
mod cron;
mod cursors;
mod defining;
mod explain;
pub(crate) mod exported;
pub mod extended;
mod files;
mod fitting;
mod function_call;
mod kept;
mod large_objects;
pub mod limits;
pub mod listed;
mod materialized;
mod modes;
pub mod own_id;
mod portals;
pub mod prepared;
pub mod progress;
mod read_time;
mod regions;
mod replay;
pub mod replication;
mod retry;
mod routines;
mod run;
pub(crate) mod sagas;
mod schema_elements;
mod scope;
mod scroll;
mod sequences;
pub mod settings;
mod settings_foreign;
pub(crate) mod settings_table;
pub(crate) mod settings_units;
pub mod shared;
mod short_waits;
pub mod simple;
mod snapshot;
mod snapshot_catalog;
mod subscriptions;
pub(crate) mod temporary;
mod traces;
pub mod transaction;
mod two_phase;
mod utility;
mod watching;
pub(crate) mod worker;

use crate::catalog::descriptor::ObjectId;
use crate::context::{ExprSettings, SessionContext};
use crate::instance::Instance;
use crate::jobs::Job;
use crate::response::{Notice, TransactionStatus};
use crate::table_codec::lock_name;
use kept::Kept;
use listed::ListedStatement;
use portals::Portals;
use prepared::Prepared;
use shared::{Effects, SessionShared};
use std::collections::BTreeMap;
use std::sync::Arc;
use transaction::{Active, BlockState};
use types::Error;

pub use simple::SimpleQuery;

pub struct Session {
    instance: Arc<Instance>,
    shared: Arc<SessionShared>,
    pid: i32,
    secret: i32,
    user: Arc<str>,
    database_oid: ObjectId,
    active: Option<Box<Active>>,
    statements: BTreeMap<String, KeptStatement>,
    portals: Portals,
    cursors: BTreeMap<String, scroll::Cursor>,
    /// How many cursors were declared so far.
    cursors_declared: u64,
    copy: Option<copy::CopyIn>,
    temporary: Option<temporary::TemporarySchema>,
    notices: Vec<Notice>,
    /// They come before those.
    raised: crate::response::RaisedNotices,
    /// From its first LISTEN on.
    inbox: Option<Arc<crate::notify::Inbox>>,
    expr_settings: Arc<ExprSettings>,
    /// See [`crate::plan_cache::PlanCache::space`].
    plan_space: u64,
    /// Of the statement that began last.
    limits: limits::Limits,
    /// That one has not run yet: only its text has come, or its parameters.
    has_limits: bool,
    /// When the message came that has the next statement executed; Unix microseconds.
    came_micros: Option<i64>,
    tracing: traces::Tracing,
    /// The running statement is its whole transaction.
    is_alone: bool,
    /// It is one of several in a query string, or follows others of its transaction, as in a pipeline.
    is_in_script: bool,
    /// What it has left to jobs, and waits for.
    jobs: Vec<Job>,
    lifted: simple::Lifted,
    kept: Kept,
    pub(crate) admission: admission::Admission,
    /// The newest timestamp at which it has read or committed.
    seen: types::Timestamp,
    routines: routines::Routines,
    /// The open connections of dblink.
    remotes: crate::dblink::remote::Remotes,
    /// The client has asked for `replication=database`.
    pub(crate) replicates: bool,
    /// It is that of a subscription.
    applies: bool,
    /// It commits only while it has the lock of its cron job.
    is_cron_run: bool,
    /// If the client is a stream of another cluster.
    stream_end: Option<Box<crate::replicated::End>>,
}

impl Session {
    pub(crate) fn new(
        instance: Arc<Instance>,
        shared: Arc<SessionShared>,
        identity: Identity,
    ) -> Self {
        let expr_settings = ExprSettings {
            executor: Default::default(),
            region: instance.region.clone(),
            time_zone: "UTC".into(),
            style: Default::default(),
            user: Arc::clone(&identity.user),
            session_user: Arc::clone(&identity.user),
            authority: shared.settings.lock().authority(),
            is_replica: false,
            database: Arc::clone(&identity.database),
            search_path: Arc::new([]),
            application_name: "".into(),
            backend_pid: identity.pid,
            transaction_micros: 0,
            statement_micros: 0,
        };
        let catalog = instance.catalog.current();
        let context = SessionContext {
            effects: Arc::new(Effects {
                shared: Arc::clone(&shared),
                catalog: Arc::clone(&catalog),
                shortcuts: None,
            }),
            catalog,
            cancel: shared.cancel.clone(),
            env: instance.env.clone(),
            lock_timeout_nanos: None,
            row_ids: Arc::clone(&instance.row_ids),
            large_values: instance.runtime.large_values(),
        };
        let mut session = Session {
            instance,
            shared,
            pid: identity.pid,
            secret: identity.secret,
            user: identity.user,
            database_oid: identity.database_oid,
            active: None,
            statements: BTreeMap::new(),
            portals: Portals::default(),
            cursors: BTreeMap::new(),
            cursors_declared: 0,
            copy: None,
            temporary: None,
            notices: Vec::new(),
            raised: Default::default(),
            inbox: None,
            expr_settings: Arc::new(expr_settings),
            plan_space: 0,
            limits: Default::default(),
            has_limits: false,
            came_micros: None,
            tracing: Default::default(),
            is_alone: false,
            is_in_script: false,
            jobs: Vec::new(),
            lifted: Default::default(),
            kept: Kept::new(context),
            admission: Default::default(),
            routines: Default::default(),
            remotes: BTreeMap::new(),
            seen: types::Timestamp::ZERO,
            replicates: false,
            applies: false,
            is_cron_run: false,
            stream_end: None,
        };
        session.refresh_settings();
        session
    }

    pub fn pid(&self) -> i32 {
        self.pid
    }

    /// The other half of the key of cancel requests.
    pub fn secret(&self) -> i32 {
        self.secret
    }

    pub fn user(&self) -> &str {
        &self.user
    }

    /// For ReadyForQuery.
    pub fn status(&self) -> TransactionStatus {
        match self.active.as_ref().map(|active| active.state) {
            None | Some(BlockState::Implicit) => TransactionStatus::Idle,
            Some(BlockState::Block) => TransactionStatus::InBlock,
            Some(BlockState::Failed) => TransactionStatus::Failed,
        }
    }

    /// ParameterStatus messages at the end of start-up.
    pub fn startup_parameters(&self) -> Vec<(String, String)> {
        self.shared.settings.lock().reported()
    }

    pub fn take_notices(&mut self) -> Vec<Notice> {
        if let Some(warnings) = self.shared.take_warnings() {
            self.tell(warnings.into_iter().map(|body| Notice {
                severity: "WARNING",
                body,
            }));
        }
        let mut all = std::mem::take(&mut *self.raised.lock());
        all.append(&mut self.notices);
        all
    }

    /// Keeps those that `client_min_messages` lets pass now: a routine may set it back before they are sent.
    fn tell(&mut self, notices: impl IntoIterator<Item = Notice>) {
        let passes = |notice: &Notice| self.shared.settings.lock().sends(notice.severity);
        self.notices.extend(notices.into_iter().filter(passes));
    }

    pub fn raised_notices(&self) -> crate::response::RaisedNotices {
        Arc::clone(&self.raised)
    }

    /// Cancels what runs, from another task.
    pub fn cancel_token(&self) -> crate::context::CancelToken {
        self.shared.cancel.clone()
    }

    /// Canceled when the session is to end, by another one's `pg_terminate_backend`.
    pub fn end_token(&self) -> crate::context::CancelToken {
        self.shared.end.clone()
    }

    /// Waits until other nodes have released the locks that the client takes for released. To be called before it is asked for its next query.
    pub fn unlocks_arrived(&self) -> types::MaybeReady<()> {
        self.shared.advisory.unlocks().arrived()
    }

    /// Names the rows and tables in the error of a deadlock or a conflict, which knows keys only.
    pub fn with_names(&self, error: Error) -> Error {
        txn::key_names::with_names(error, |key| {
            lock_name(
                &self
                    .expr_settings
                    .authority
                    .rights(&self.instance.catalog.current()),
                key,
            )
        })
    }

    /// The wire layer failed while it streamed rows: the transaction is as after any error.
    pub fn fail(&mut self) {
        self.end_limits();
        self.end_turn();
        if self
            .instance
            .catalog
            .current()
            .database(self.database_oid)
            .is_none()
        {
            // DROP DATABASE has missed this session. A pool would keep it, and all its statements would fail.
            self.shared.end.cancel();
        }
        match &mut self.active {
            Some(active) if active.state == BlockState::Block => {
                match active.fail() {
                    0 => self.shared.advisory.end_transaction(),
                    kept => self.shared.advisory.undo_to(kept),
                }
                self.shared.foreign.roll_back_to(active.savepoint_count());
                if !active.has_savepoints() {
                    self.shared.own_id.end_transaction(false);
                }
            }
            Some(active) if active.state == BlockState::Implicit => self.abort(),
            _ => {}
        }
    }

    /// Rolls back whatever is open.
    fn abort(&mut self) {
        if let Some(mut active) = self.active.take() {
            active.txn.rollback();
            self.note_transaction(false);
        }
        self.after_transaction(false);
    }

    fn after_transaction(&mut self, committed: bool) {
        self.portals.clear();
        self.shared.channel_requests.undo_to(0);
        self.shared.advisory.end_transaction();
        self.shared.exported.end_transaction();
        (self.shared.foreign).end_transaction(|| self.instance.catalog.current());
        self.shared.own_id.end_transaction(committed);
        if !self.cursors.is_empty() {
            self.cursors.retain(|_, cursor| cursor.outlives(committed));
        }
        self.end_settings(committed);
        if let Some(temporary) = &mut self.temporary {
            temporary.look();
        }
    }

    fn end_settings(&self, committed: bool) {
        self.shared
            .with_settings_quietly(|settings| settings.end_transaction(committed));
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.shared.advisory.end_transaction();
        self.shared.advisory.unlock_all();
        self.shared.own_id.end_transaction(false);
        self.shared.foreign.close_all();
        self.keep_channels(&[]);
        crate::streams::slots::Slots::end_session(&self.instance, &self.shared, self.pid);
        self.note_end();
        self.instance.forget(self.pid);
    }
}

/// A prepared statement of a session.
struct KeptStatement {
    prepared: Arc<Prepared>,
    /// The places of parameters that the client has declared with a user's type, which may be a domain, and that type.
    user_types: Vec<(usize, u32)>,
    origin: traces::Origin,
    /// A plan with other columns is an error. Not so for the unnamed statement until its Describe, Bind or Sync: PostgreSQL has the
    /// locks of its tables from Parse on, so its clients do not expect that error.
    has_fixed_columns: bool,
    /// Its line in `pg_prepared_statements`; the unnamed one has none.
    _listed: Option<Arc<ListedStatement>>,
}

/// Who a session is.
pub(crate) struct Identity {
    pub pid: i32,
    pub secret: i32,
    pub user: Arc<str>,
    pub database: Arc<str>,
    pub database_oid: ObjectId,
}

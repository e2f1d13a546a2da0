//! The part of a session that functions may touch while a statement runs, from whatever thread.

use super::activity::Activity;
use super::listed::{Listed, ListedCursor, ListedStatement};
use super::modes::ShownModes;
use super::own_id::OwnId;
use super::sequences::SequenceValues;
use super::settings::Settings;
use crate::catalog::Catalog;
use crate::catalog::descriptor::ObjectId;
use crate::cluster::{ClusterActions, ClusterStatus};
use crate::context::{CancelToken, ExprSettings, SessionEffects};
use crate::functions::random::{SEED_PARAMETER, Seeded, set_seed_parameter};
use crate::instance::Instance;
use crate::monitor::Use;
use crate::monitor::tally::Tally;
use crate::notify::pending::Pending;
use crate::peers::handover::NodeHandover;
use crate::waiting::Calls;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use txn::AdvisoryLocks;
use types::{Error, MaybeReady, Result, SqlState};

pub struct SessionShared {
    pub(super) instance: Weak<Instance>,
    pub cancel: CancelToken,
    /// Canceled when another session ends this one.
    pub end: CancelToken,
    pub settings: Mutex<Settings>,
    /// Counts changes of `settings`, so that copies made of them know when they are stale.
    pub(super) settings_version: AtomicU64,
    /// Of the running statement's transaction.
    pub(super) modes: ShownModes,
    pub(super) sequences: Mutex<SequenceValues>,
    /// Their `drawn` is of this transaction.
    pub(super) has_drawn: AtomicBool,
    /// The time of its last UUID of version 7.
    uuid_ticks: Mutex<u64>,
    pub(super) seeded: Seeded,
    pub(super) statements: Listed<ListedStatement>,
    pub(super) cursors: Listed<ListedCursor>,
    pub(crate) advisory: Arc<AdvisoryLocks>,
    pub(crate) activity: Mutex<Activity>,
    /// Of its present or last statement; 0 until that is planned.
    pub(crate) query_id: AtomicI64,
    pub(crate) tally: Mutex<Tally>,
    /// What functions of other sessions saw last.
    pub(crate) survey: Mutex<Option<crate::functions::backends::Seen>>,
    /// Those that it listens to.
    pub(super) channels: Mutex<Vec<Arc<str>>>,
    pub(crate) channel_requests: Pending,
    pub(crate) exported: super::exported::Exported,
    /// It may hold replication slots.
    pub(crate) uses_slots: AtomicBool,
    pub(crate) taken: Arc<crate::streams::taken::Taken>,
    /// Its statement has done what no rollback undoes and no second try may do again.
    pub(super) is_unrepeatable: AtomicBool,
    pub(crate) foreign: crate::foreign::Connections,
    /// See [`super::Session::forbid_writes`].
    pub(super) only_reads: AtomicBool,
    pub(crate) own_id: OwnId,
    /// Warnings of functions, until the session takes them.
    warnings: Mutex<Vec<Error>>,
    has_warnings: AtomicBool,
    /// A query has run in DataFusion since this was cleared.
    pub(super) used_batches: AtomicBool,
    /// See [`SessionEffects::take_moved`].
    pub(super) was_moved: AtomicBool,
    pub(super) trigger_depth: std::sync::atomic::AtomicI32,
}

impl SessionShared {
    pub(crate) fn new(instance: &Arc<Instance>, settings: Settings) -> Self {
        let (_, database) = settings.login();
        SessionShared {
            instance: Arc::downgrade(instance),
            cancel: CancelToken::default(),
            end: CancelToken::default(),
            settings: Mutex::new(settings),
            settings_version: AtomicU64::new(1),
            modes: ShownModes::default(),
            sequences: Mutex::default(),
            has_drawn: AtomicBool::new(false),
            uuid_ticks: Mutex::default(),
            seeded: Seeded::default(),
            statements: Listed::default(),
            cursors: Listed::default(),
            channels: Mutex::default(),
            channel_requests: Pending::default(),
            advisory: Arc::new(AdvisoryLocks::new(
                Arc::clone(instance.coordinator.shards()),
                Arc::new(NodeHandover(Arc::downgrade(instance))),
            )),
            activity: Mutex::default(),
            query_id: AtomicI64::new(0),
            tally: Mutex::new(Tally::new(database)),
            survey: Mutex::default(),
            exported: Default::default(),
            uses_slots: AtomicBool::new(false),
            taken: Arc::default(),
            is_unrepeatable: AtomicBool::new(false),
            foreign: Default::default(),
            only_reads: AtomicBool::new(false),
            own_id: OwnId::default(),
            warnings: Mutex::default(),
            trigger_depth: Default::default(),
            used_batches: AtomicBool::new(false),
            was_moved: AtomicBool::new(false),
            has_warnings: AtomicBool::new(false),
        }
    }

    /// The running statement has done what no rollback undoes, so it is not run again.
    pub(crate) fn note_unrepeatable(&self) {
        self.is_unrepeatable.store(true, Ordering::Relaxed);
    }

    pub(super) fn begin_transaction(&self, txn: txn::TxnId) {
        self.own_id.begin_transaction(txn);
        self.has_drawn.store(false, Ordering::Relaxed);
    }

    /// SET, or without a value RESET.
    pub(super) fn set(
        &self,
        catalog: &Catalog,
        name: &str,
        value: Option<&str>,
        local: bool,
    ) -> Result<()> {
        match name.eq_ignore_ascii_case(SEED_PARAMETER) {
            true => set_seed_parameter(&self.seeded, value),
            false => self.with_settings(|settings| settings.set(catalog, name, value, local)),
        }
    }

    /// Changes settings.
    pub(crate) fn with_settings<T>(&self, change: impl FnOnce(&mut Settings) -> T) -> T {
        let result = change(&mut self.settings.lock());
        self.settings_version.fetch_add(1, Ordering::Release);
        result
    }

    /// Like [`SessionShared::with_settings`], for a change that mostly changes nothing: the version
    /// counts up only if something did.
    pub(super) fn with_settings_quietly(&self, change: impl FnOnce(&mut Settings) -> bool) {
        if change(&mut self.settings.lock()) {
            self.settings_version.fetch_add(1, Ordering::Release);
        }
    }

    /// What functions have warned of since the last call, if they have.
    pub(super) fn take_warnings(&self) -> Option<Vec<Error>> {
        if !self.has_warnings.load(Ordering::Acquire) {
            return None;
        }
        self.has_warnings.store(false, Ordering::Relaxed);
        Some(std::mem::take(&mut *self.warnings.lock()))
    }

    pub(super) fn forget_sequences(&self) {
        *self.sequences.lock() = SequenceValues::default();
    }

    /// Its id goes to another sequence.
    pub(crate) fn forget_sequence(&self, sequence: u32) {
        self.sequences.lock().current.remove(&sequence);
    }

    pub(super) fn instance(&self) -> Result<Arc<Instance>> {
        self.instance.upgrade().ok_or_else(|| {
            Error::new(
                SqlState::ADMIN_SHUTDOWN,
                "the database system is shutting down",
            )
        })
    }

    fn remember(&self, sequence: ObjectId, value: i64, given: bool) {
        let mut sequences = self.sequences.lock();
        sequences.current.insert(sequence, value);
        if given {
            sequences.last = Some(sequence);
        }
    }
}

/// A shared session as the functions of one statement see it.
pub(super) struct Effects {
    pub shared: Arc<SessionShared>,
    /// As the statement sees it: a sequence may be of this transaction.
    pub catalog: Arc<Catalog>,
    pub shortcuts: Option<Arc<super::routines::Shortcuts>>,
}

impl SessionEffects for Effects {
    fn cluster(&self) -> Option<Arc<dyn ClusterStatus>> {
        self.shared.instance().ok()?.cluster.get().cloned()
    }

    fn cluster_actions(&self) -> Option<Arc<dyn ClusterActions>> {
        self.shared.instance().ok()?.cluster_actions.get().cloned()
    }

    fn with_catalog(&self, catalog: &Arc<Catalog>) -> Option<Arc<dyn SessionEffects>> {
        Some(Arc::new(Effects {
            shared: Arc::clone(&self.shared),
            catalog: Arc::clone(catalog),
            shortcuts: None,
        }))
    }

    fn try_call(
        &self,
        ctx: &crate::context::StatementContext,
        callee: &Arc<crate::routines::Callee>,
        arguments: &[types::Datum],
        firing: Option<&crate::routines::Firing>,
    ) -> Option<types::Datum> {
        let version = self.shared.settings_version.load(Ordering::Acquire);
        let shortcuts = self.shortcuts.as_ref()?;
        shortcuts.call(version, ctx, callee, arguments, firing)
    }

    fn nextval(
        &self,
        sequence: ObjectId,
        rows: usize,
        calls: Option<&Arc<Calls>>,
    ) -> MaybeReady<Result<i64>> {
        let next = self.shared.instance().and_then(|instance| {
            let descriptor = self.catalog.sequence(sequence).ok_or_else(no_sequence)?;
            Ok(self.next_value(instance, descriptor, rows, calls))
        });
        next.unwrap_or_else(|error| MaybeReady::ready(Err(error)))
    }

    fn further_values(&self, most: usize) -> Vec<i64> {
        self.take_further(most).unwrap_or_default()
    }

    fn remember(&self, sequence: ObjectId, value: i64, given: bool) {
        self.shared.remember(sequence, value, given);
    }

    fn currval(&self, sequence: ObjectId) -> Result<i64> {
        self.shared
            .sequences
            .lock()
            .current
            .get(&sequence)
            .copied()
            .ok_or_else(|| {
                let name = self
                    .catalog
                    .sequence(sequence)
                    .map_or("", |found| found.name.as_str());
                Error::new(
                    SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                    format!("currval of sequence \"{name}\" is not yet defined in this session"),
                )
            })
    }

    fn lastval(&self) -> Result<i64> {
        let sequences = self.shared.sequences.lock();
        let last = sequences.last.and_then(|last| sequences.current.get(&last));
        last.copied().ok_or_else(|| {
            Error::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                "lastval is not yet defined in this session",
            )
        })
    }

    fn setval(&self, sequence: ObjectId, value: i64, is_called: bool) -> MaybeReady<Result<i64>> {
        let set = self.shared.instance().and_then(|instance| {
            let descriptor = self.catalog.sequence(sequence).ok_or_else(no_sequence)?;
            self.give_up_batch(sequence);
            let shared = Arc::clone(&self.shared);
            let set = instance.sequences.setval(descriptor, value, is_called);
            Ok(set.map(move |set| set.inspect(|_| shared.note_unrepeatable())))
        });
        set.unwrap_or_else(|error| MaybeReady::ready(Err(error)))
    }

    fn sequence_row(&self, sequence: ObjectId) -> MaybeReady<Result<(i64, bool)>> {
        let row = self.shared.instance().and_then(|instance| {
            let descriptor = self.catalog.sequence(sequence).ok_or_else(no_sequence)?;
            Ok(self.state_of(instance, descriptor))
        });
        row.unwrap_or_else(|error| MaybeReady::ready(Err(error)))
    }

    fn next_uuid_ticks(&self, ticks: u64) -> u64 {
        let mut last = self.shared.uuid_ticks.lock();
        *last = ticks.max(*last + 1);
        *last
    }

    fn seeded(&self) -> Option<&Seeded> {
        Some(&self.shared.seeded)
    }

    fn prepared_statements(&self) -> Vec<Arc<ListedStatement>> {
        self.shared.statements.all()
    }

    fn cursors(&self) -> Vec<Arc<ListedCursor>> {
        self.shared.cursors.all()
    }

    fn advisory_locks(&self) -> Result<Arc<AdvisoryLocks>> {
        Ok(Arc::clone(&self.shared.advisory))
    }

    fn notify(&self, channel: &str, payload: &str) -> Result<()> {
        self.shared.channel_requests.notify(channel, payload)
    }

    fn channels(&self) -> Vec<Arc<str>> {
        self.shared.channels.lock().clone()
    }

    fn session(&self) -> Result<(Arc<Instance>, Arc<SessionShared>)> {
        Ok((self.shared.instance()?, Arc::clone(&self.shared)))
    }

    fn own_id(&self) -> Option<&OwnId> {
        Some(&self.shared.own_id)
    }

    fn note_batches(&self) {
        self.shared.used_batches.store(true, Ordering::Relaxed);
    }

    fn note_batch_plan(&self, query: usize, plan: &dyn Fn() -> String) {
        if self.shared.tally.lock().batch_plan.is_none() {
            let plan = plan();
            self.shared.tally.lock().batch_plan = Some((query, plan));
        }
    }

    fn note_use(&self, table: ObjectId, what: Use, times: u64, audited: Option<String>) {
        if times > 0 && !matches!(what, Use::SequentialScan | Use::IndexScan(_)) {
            self.shared.own_id.note_changed_rows();
        }
        (self.shared.tally.lock()).count_use(table, what, times, audited);
    }

    fn take_moved(&self) -> bool {
        self.shared.was_moved.swap(false, Ordering::Relaxed)
    }

    fn trigger_depth(&self) -> i32 {
        self.shared.trigger_depth.load(Ordering::Relaxed)
    }

    fn add_trigger_depth(&self, levels: i32) {
        (self.shared.trigger_depth).fetch_add(levels, Ordering::Relaxed);
    }

    fn current_query(&self) -> Option<String> {
        Some(self.shared.activity.lock().query.clone())
    }

    fn is_replica(&self) -> bool {
        self.shared.settings.lock().is_replica()
    }

    fn warn(&self, warning: Error) {
        self.shared.warnings.lock().push(warning);
        self.shared.has_warnings.store(true, Ordering::Release);
    }

    fn setting(&self, name: &str) -> Option<String> {
        if let Some(own) = self.shared.modes.shown(name) {
            return Some(own.to_string());
        }
        self.shared.settings.lock().get(name)
    }

    fn reset_value(&self, name: &str) -> Option<(String, &'static str)> {
        self.shared.settings.lock().reset_value(name)
    }

    fn shown_setting(&self, name: &str) -> Option<String> {
        if let Some(own) = self.shared.modes.shown(name) {
            return Some(own.to_string());
        }
        self.shared.settings.lock().shown(name)
    }

    fn renew(&self, copy: &mut ExprSettings) {
        copy.follow(&self.shared.settings.lock(), &self.catalog);
    }

    fn set_setting(&self, name: &str, value: Option<&str>, local: bool) -> Result<String> {
        self.shared.modes.refuse_function(name, value)?;
        self.shared.set(&self.catalog, name, value, local)?;
        self.shared.settings.lock().show(name)
    }
}

fn no_sequence() -> Error {
    Error::new(SqlState::UNDEFINED_TABLE, "the sequence does not exist")
}

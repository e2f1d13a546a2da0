//! What a session keeps ready for its next statement: copies of settings, the catalog, how values are
//! read and written. Statements look at it several times each; it is made anew only when what it was
//! made from has changed, which a version number tells.

use super::prepared::Basis;
use super::read_time::Past;
use super::routines::Shortcuts;
use super::settings::Settings;
use super::shared::Effects;
use super::traces::TraceSettings;
use super::{Session, TransactionStatus};
use crate::admission::limits::Limits;
use crate::catalog::Catalog;
use crate::context::{ExprSettings, ReadView, SessionContext, StatementContext};
use crate::monitor::log::LogSettings;
use crate::query::LargeValues;
use crate::query::object_names::CatalogNames;
use crate::rows::Executor;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use syntax::Isolation;
use types::encoding::Encoding;
use types::text::FormatContext;

/// See the module.
pub(super) struct Kept {
    /// Version of the settings that the copies are of.
    settings_version: u64,
    /// [`Settings::options`] at that version.
    options: Arc<()>,
    /// The same for [`Session::take_parameter_changes`].
    reported_version: u64,
    /// Version of the committed catalog when `context` was made; `None` if that has a transaction's own.
    catalog_version: Option<u64>,
    context: Arc<SessionContext>,
    /// That of `context`.
    pub basis: Basis,
    /// The first catalog that the session has seen of that edition. Its plans share it, rather than keep one alive each.
    pub plan_catalog: Arc<Catalog>,
    /// Those of `context`.
    pub shortcuts: Arc<Shortcuts>,
    format: Arc<FormatContext>,
    /// `None`: the client speaks UTF-8.
    client_encoding: Option<&'static Encoding>,
    pub lock_timeout: Option<Duration>,
    pub statement_timeout: Option<Duration>,
    pub transaction_timeout: Option<Duration>,
    idle_session_timeout: Option<Duration>,
    idle_in_transaction_timeout: Option<Duration>,
    pub default_isolation: Isolation,
    pub default_read_only: bool,
    pub past: Past,
    pub log: LogSettings,
    pub trace: TraceSettings,
    /// `standard_conforming_strings` is off, as in old dumps.
    pub backslash_escapes: bool,
}

impl Kept {
    pub fn large_values(&self) -> LargeValues {
        self.context.large_values.clone()
    }

    fn take_options(&mut self, settings: &Settings) {
        self.options = Arc::clone(settings.options());
        self.client_encoding = settings.client_encoding();
        self.lock_timeout = settings.timeout("lock_timeout");
        self.statement_timeout = settings.timeout("statement_timeout");
        self.transaction_timeout = settings.timeout("transaction_timeout");
        self.idle_session_timeout = settings.timeout("idle_session_timeout");
        self.idle_in_transaction_timeout = settings.timeout("idle_in_transaction_session_timeout");
        self.default_isolation = settings.default_isolation();
        self.backslash_escapes = !settings.flag("standard_conforming_strings");
        self.default_read_only = settings.flag("default_transaction_read_only");
        self.past = Past::of(settings);
        self.log = LogSettings::of(settings);
        self.trace = TraceSettings::of(settings);
    }

    pub fn new(context: SessionContext) -> Kept {
        Kept {
            settings_version: 0,
            options: Arc::default(),
            reported_version: 0,
            catalog_version: None,
            basis: Basis::default(),
            plan_catalog: Arc::clone(&context.catalog),
            context: Arc::new(context),
            shortcuts: Arc::default(),
            format: Arc::default(),
            client_encoding: None,
            lock_timeout: None,
            statement_timeout: None,
            transaction_timeout: None,
            idle_session_timeout: None,
            idle_in_transaction_timeout: None,
            default_isolation: Isolation::default(),
            default_read_only: false,
            past: Past::default(),
            log: LogSettings::default(),
            trace: TraceSettings::default(),
            backslash_escapes: false,
        }
    }
}

impl Session {
    /// ParameterStatus messages due since the last call.
    pub fn take_parameter_changes(&mut self) -> Vec<(String, String)> {
        let version = self.shared.settings_version.load(Ordering::Acquire);
        if version == self.kept.reported_version {
            return Vec::new();
        }
        self.kept.reported_version = version;
        self.shared.settings.lock().take_changed()
    }

    /// How long the client may stay silent now, and the error for when it does.
    pub fn idle_timeout(&mut self) -> Option<Duration> {
        self.refresh_settings();
        match self.status() {
            TransactionStatus::Idle => self.kept.idle_session_timeout,
            _ => self.kept.idle_in_transaction_timeout,
        }
    }

    /// What the client's text has to be converted from and to.
    #[inline]
    pub fn client_encoding(&mut self) -> Option<&'static Encoding> {
        self.refresh_settings();
        self.kept.client_encoding
    }

    /// How values are read and written as text.
    pub fn format_context(&self) -> &Arc<FormatContext> {
        &self.kept.format
    }

    /// The catalog as this session sees it now.
    pub(super) fn catalog(&self) -> Arc<Catalog> {
        match self.own_catalog() {
            Some(own) => Arc::clone(own),
            None => self.instance.catalog.current(),
        }
    }

    /// That of plans that are made now. Cheaper than [`Session::catalog`]: no counter that all sessions share is touched.
    pub(super) fn basis(&self) -> Basis {
        self.with_basis(|basis, _| basis)
    }

    /// Shows it together with its catalog.
    pub(super) fn with_basis<T>(&self, look: impl FnOnce(Basis, &Catalog) -> T) -> T {
        if self.is_context_current() {
            return look(self.kept.basis, &self.kept.context.catalog);
        }
        let catalog = self.catalog();
        look(self.basis_with(&catalog), &catalog)
    }

    pub(super) fn basis_with(&self, catalog: &Catalog) -> Basis {
        Basis {
            space: self.plan_space,
            edition: catalog.edition(self.database_oid, &self.expr_settings.search_path),
        }
    }

    /// The transaction's own copy, if it has changed the catalog.
    pub(super) fn working_catalog(&self) -> Option<&Arc<Catalog>> {
        let active = self.active.as_ref()?;
        active.working.as_ref().map(|working| &working.catalog)
    }

    /// That, or else the one of its snapshot.
    pub(super) fn own_catalog(&self) -> Option<&Arc<Catalog>> {
        self.working_catalog()
            .or_else(|| Some(&self.active.as_ref()?.snapshot_catalog()?.catalog))
    }

    fn is_context_current(&self) -> bool {
        match self.own_catalog() {
            Some(own) => Arc::ptr_eq(own, &self.kept.context.catalog),
            None => self.kept.catalog_version == Some(self.instance.catalog.version()),
        }
    }

    /// Takes over settings that have changed. Asked several times a message, so the question alone is cheap.
    #[inline]
    pub(super) fn refresh_settings(&mut self) {
        let version = self.shared.settings_version.load(Ordering::Acquire);
        if version != self.kept.settings_version {
            self.take_over_settings(version);
        }
    }

    #[cold]
    fn take_over_settings(&mut self, mut version: u64) {
        let catalog = self.catalog();
        let is_idle = self.active.is_none() && !self.in_routine();
        let mut settings = self.shared.settings.lock();
        if is_idle && settings.follow_system() {
            // The client may have to be told.
            version = self.shared.settings_version.fetch_add(1, Ordering::AcqRel) + 1;
        }
        let copy = Arc::make_mut(&mut self.expr_settings);
        self.kept.settings_version = version;
        if Arc::ptr_eq(settings.options(), &self.kept.options) {
            copy.follow_names(&settings, &catalog);
        } else {
            copy.follow(&settings, &catalog);
            copy.executor = match settings.get("phantom.executor").as_deref() {
                Some("rows") => Executor::Rows,
                Some("datafusion") => Executor::DataFusion,
                _ => Executor::Auto,
            };
            self.kept.take_options(&settings);
        }
        drop(settings);
        self.plan_space = self.instance.plans.space(&self.expr_settings);
        self.make_context();
    }

    /// The surroundings of a statement that reads `view`.
    pub(super) fn context(&mut self, view: ReadView) -> StatementContext {
        self.refresh_context();
        let active = self.active.as_ref();
        let constraints = active.and_then(|active| active.constraints.clone());
        self.note_modes();
        StatementContext {
            view,
            settings: Arc::clone(&self.expr_settings),
            session: Arc::clone(&self.kept.context),
            read_only: active.is_some_and(|active| active.txn.was_begun_read_only()),
            parts: None,
            constraints,
            calls: None,
            queue: None,
            profile: None,
        }
    }

    /// Takes over a catalog that has changed, and the limits that are stored in it.
    #[inline]
    pub(super) fn refresh_context(&mut self) {
        if !self.is_context_current() {
            self.make_context();
        }
    }

    fn make_context(&mut self) {
        // Before the catalog itself: a publication in between is noticed then.
        let version = self.instance.catalog.version();
        let catalog = self.catalog();
        self.kept.catalog_version = self.own_catalog().is_none().then_some(version);
        self.kept.format = Arc::new(FormatContext {
            time_zone: self.expr_settings.time_zone.zone.clone(),
            now: self.expr_settings.transaction_micros,
            style: self.expr_settings.style,
            object_names: Some(Arc::new(CatalogNames {
                catalog: Arc::clone(&catalog),
                // A copy, so that the session can go on changing its own in place.
                settings: Arc::new(ExprSettings::clone(&self.expr_settings)),
            })),
        });
        let lock_timeout = self.kept.lock_timeout;
        self.admission.limits = Limits::of(&self.shared.settings.lock(), &catalog);
        let runtime = &self.instance.runtime;
        let large_values = match self.admission.limits.query_memory_bytes {
            Some(bytes) => runtime.limited_to(bytes),
            None => runtime.large_values(),
        };
        let basis = self.basis_with(&catalog);
        if basis.edition != self.kept.basis.edition {
            self.kept.plan_catalog = Arc::clone(&catalog);
        }
        self.kept.basis = basis;
        self.kept.shortcuts.close();
        self.kept.shortcuts = Arc::new(Shortcuts::new(self.kept.settings_version, basis));
        self.kept.context = Arc::new(SessionContext {
            effects: Arc::new(Effects {
                shared: Arc::clone(&self.shared),
                catalog: Arc::clone(&catalog),
                shortcuts: Some(Arc::clone(&self.kept.shortcuts)),
            }),
            catalog,
            cancel: self.shared.cancel.clone(),
            env: self.instance.env.clone(),
            lock_timeout_nanos: lock_timeout.map(|timeout| timeout.as_nanos() as u64),
            row_ids: Arc::clone(&self.instance.row_ids),
            large_values,
        });
    }

    /// Sets what `now()` answers, and `now` as input.
    pub(super) fn set_transaction_time(&mut self, micros: i64) {
        if self.expr_settings.transaction_micros == micros {
            return;
        }
        Arc::make_mut(&mut self.expr_settings).transaction_micros = micros;
        Arc::make_mut(&mut self.kept.format).now = micros;
    }
}

impl ExprSettings {
    /// Takes over the settings that functions and casts read.
    pub(super) fn follow(&mut self, settings: &Settings, catalog: &Catalog) {
        self.follow_names(settings, catalog);
        self.is_replica = settings.is_replica();
        self.style = settings.style();
        self.time_zone = settings.get("timezone").unwrap_or_default()[..].into();
        self.application_name = settings.get("application_name").unwrap_or_default().into();
    }

    /// Those that [`Settings::options`] does not stand for.
    fn follow_names(&mut self, settings: &Settings, catalog: &Catalog) {
        self.authority = settings.authority();
        self.user = catalog.role_text(self.authority.role).into();
        self.session_user = catalog.role_text(settings.session_role()).into();
        self.search_path = settings.search_path(&self.user).into();
    }
}

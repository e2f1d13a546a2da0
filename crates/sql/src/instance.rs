//! One node's SQL side: what all its sessions share.

mod rounds;

use crate::access::{Privileges, denied};
use crate::admission::Gate;
use crate::catalog::descriptor::{Database, ObjectId, Role};
use crate::catalog::ids::{IdAllocator, RowIds};
use crate::catalog::sequences::Sequences;
use crate::catalog::shared::SharedCatalog;
use crate::catalog::store;
use crate::catalog::temporary_ids::TemporaryIds;
use crate::cluster::{ClusterActions, ClusterStatus};
use crate::context::ReadView;
use crate::cross_shard::{SilentNodes, SliceService};
use crate::ddl::cleanup;
use crate::functions::Registry;
use crate::jobs::Jobs;
use crate::monitor::Monitor;
use crate::notify::Hub;
use crate::peers::Peers;
use crate::peers::handover::Settled;
use crate::peers::snapshots::ForeignSnapshots;
use crate::pg_catalog::{VirtualTables, virtual_tables};
use crate::plan_cache::PlanCache;
use crate::query::Runtime;
use crate::sagas::Sagas;
use crate::session::activity::{Activity, Encryption};
use crate::session::settings::{Settings, SystemValues};
use crate::session::shared::SessionShared;
use crate::session::{Identity, Session};
use crate::transaction_ids::TransactionIds;
use admission::Chore;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI32, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use txn::{Coordinator, Isolation, Limits, ReadScope};
use types::env::Env;
use types::{Error, Result, SqlState, long_work};

/// Process ids that one node gives before it begins again.
const PIDS_PER_NODE: i32 = 1_000_000;

/// Failures in a row after which the cleaner leaves its work to its next start. With their pauses they last a minute
/// or more, which is longer than an election or a move of a lease.
const MAX_CLEANUP_RETRIES: u32 = 300;

/// Between two looks for what dropped objects have left.
const LEFTOVERS_EVERY: Duration = Duration::from_secs(300);

/// Of so many sessions the last ones are for superusers: three as in PostgreSQL, and fewer of very few.
pub(crate) fn reserved_connections(max_connections: usize) -> usize {
    (max_connections / 10).min(3)
}

/// The process ids that the sessions of a node can have.
pub(crate) fn pids_of(node: u64) -> std::ops::Range<i32> {
    let first = (node % (i32::MAX / PIDS_PER_NODE) as u64) as i32 * PIDS_PER_NODE;
    first..first + PIDS_PER_NODE
}

#[derive(Clone, Debug)]
pub struct InstanceOptions {
    /// Memory of queries: hash tables, sorts. Bytes.
    pub query_memory_bytes: usize,
    /// Of it, what decoded columns may keep between queries. Bytes; 0: none are kept.
    pub column_cache_bytes: usize,
    /// Memory of open transactions. Bytes.
    pub transaction_memory_bytes: usize,
    /// Threads a query is spread over.
    pub parallelism: usize,
    /// What `SHOW max_connections` answers; the host sees to it.
    pub max_connections: usize,
    /// The tier `region` of the node's locality.
    pub region: Option<Arc<str>>,
    /// Names and values that sessions begin with, unless their role or database has others.
    pub settings: Vec<(String, String)>,
    pub doors: Doors,
}

/// How clients reach the node, as settings such as `port` and `ssl` show it; the host sees to it.
#[derive(Clone, Debug, Default)]
pub struct Doors {
    /// The address that it listens at.
    pub address: Option<String>,
    pub port: u16,
    pub has_tls: bool,
    pub socket_folder: Option<String>,
    pub hba_file: Option<String>,
    pub ident_file: Option<String>,
}

impl Default for InstanceOptions {
    fn default() -> Self {
        InstanceOptions {
            query_memory_bytes: 1 << 30,
            column_cache_bytes: 256 << 20,
            transaction_memory_bytes: 3 << 29,
            parallelism: 2,
            max_connections: 100,
            region: None,
            settings: Vec::new(),
            doors: Doors::default(),
        }
    }
}

impl InstanceOptions {
    /// What the coordinator of this instance is to be limited to. One large load leaves a quarter to all others.
    pub fn transaction_limits(&self) -> Limits {
        Limits {
            transaction_bytes: self.transaction_memory_bytes / 4 * 3,
            node_bytes: self.transaction_memory_bytes,
            ..Limits::default()
        }
    }
}

/// What a client's start-up packet says.
#[derive(Clone, Debug, Default)]
pub struct StartupParams {
    pub user: String,
    /// Empty: the user's name.
    pub database: String,
    pub application_name: String,
    /// Other run-time parameters.
    pub options: Vec<(String, String)>,
    pub client_addr: Option<std::net::SocketAddr>,
    pub encryption: Option<Encryption>,
    /// `method:identity`, as the client has proved it. `None`: it is trusted.
    pub system_user: Option<String>,
    /// `replication=database`: the session takes the commands of [`crate::session::replication`] beside SQL.
    pub replicates: bool,
}

pub struct Instance {
    pub coordinator: Coordinator,
    pub env: Env,
    pub catalog: SharedCatalog,
    pub registry: Arc<Registry>,
    pub virtual_tables: Arc<VirtualTables>,
    pub runtime: Runtime,
    pub sequences: Sequences,
    pub ids: IdAllocator,
    pub(crate) transaction_ids: Arc<TransactionIds>,
    pub(crate) temporary_ids: Mutex<TemporaryIds>,
    pub plans: PlanCache,
    pub row_ids: Arc<RowIds>,
    /// Where the node stands.
    pub region: Option<Arc<str>>,
    pub(crate) gate: Arc<Gate>,
    pub(crate) jobs: Jobs,
    pub(crate) sagas: Sagas,
    /// The way to other clusters; set once.
    pub(crate) dialer: OnceLock<Arc<dyn replication::protocol::Dialer>>,
    /// See [`Instance::subscribe_with`].
    pub(crate) connector: OnceLock<Arc<dyn crate::subscriptions::Connector>>,
    /// The way to backups; set once.
    pub(crate) locations: OnceLock<Arc<dyn crate::backup::Locations>>,
    /// See [`Instance::share_files_in`].
    pub(crate) file_folder: OnceLock<Arc<dyn crate::files::FileFolder>>,
    /// See [`Instance::log_in_by`].
    pub(crate) login_files: OnceLock<Arc<dyn crate::access::logins::LoginFiles>>,
    /// Where spans go; set once. Without it nothing is traced.
    pub(crate) collector: OnceLock<Arc<dyn types::trace::Collector>>,
    /// The temporary schemas of this instance's sessions.
    pub(crate) temporary_schemas: Mutex<std::collections::BTreeSet<u32>>,
    /// Set once by a node that belongs to a cluster.
    pub cluster: OnceLock<Arc<dyn ClusterStatus>>,
    /// The same.
    pub cluster_actions: Arc<OnceLock<Arc<dyn ClusterActions>>>,
    /// The same.
    pub(crate) peers: OnceLock<Arc<dyn Peers>>,
    pub(crate) settled: Settled,
    pub(crate) foreign_snapshots: ForeignSnapshots,
    /// The slices of queries that this node runs for other gateways.
    pub(crate) slices: SliceService,
    /// The nodes to which this one sends no slices for now.
    pub(crate) silent_nodes: SilentNodes,
    pub(crate) hub: Arc<Hub>,
    pub(crate) monitor: Monitor,
    settings: Vec<(String, String)>,
    doors: Doors,
    max_connections: usize,
    sessions: Mutex<BTreeMap<i32, SessionEntry>>,
    next_pid: AtomicI32,
    /// Definitions since the cleaner last found nothing to do; 0: it does not run.
    cleanups: Arc<AtomicUsize>,
}

struct SessionEntry {
    /// That has logged in.
    role: ObjectId,
    database: ObjectId,
    secret: i32,
    shared: Arc<SessionShared>,
}

/// How a role may log in.
#[derive(Clone, Debug)]
pub struct RoleAuth {
    pub can_login: bool,
    /// SCRAM-SHA-256 verifier or MD5 hash, in PostgreSQL's text form.
    pub verifier: Option<String>,
}

impl Instance {
    /// As in PostgreSQL, the system is named by the moment at which it was made.
    pub(crate) async fn system_identifier(&self) -> Result<u64> {
        let first_row = store::name_key(store::NameKind::Database, 0, "template0");
        let made = self.coordinator.shards().newest_version(&first_row).await?;
        Ok(made.unwrap_or_default().0)
    }

    /// Reads the catalog, or writes the first one.
    pub async fn open(
        coordinator: Coordinator,
        env: Env,
        options: InstanceOptions,
    ) -> Result<Arc<Instance>> {
        long_work::check_with(crate::cancel::check);
        store::bootstrap(&coordinator).await?;
        let mut txn = coordinator.begin(Isolation::RepeatableRead, true);
        let at = txn.begin_statement(ReadScope::All).await?;
        let shards = Arc::clone(coordinator.shards());
        let view = ReadView::committed(shards, at);
        let catalog = store::load(&view).await?;
        txn.rollback();
        let registry = Arc::clone(Registry::built_in());
        let runtime = Runtime::new(
            options.query_memory_bytes,
            options.column_cache_bytes,
            options.parallelism,
        )?;
        let instance = Arc::new(Instance {
            gate: Gate::open(&env, &runtime, coordinator.shards(), options.parallelism),
            runtime,
            virtual_tables: virtual_tables(),
            registry,
            catalog: SharedCatalog::new(catalog, at),
            sequences: Sequences::new(coordinator.clone()),
            ids: IdAllocator::new(coordinator.clone()),
            transaction_ids: TransactionIds::new(coordinator.clone(), env.clone()),
            temporary_ids: Mutex::default(),
            plans: PlanCache::new(options.query_memory_bytes / 8),
            row_ids: Arc::new(RowIds::new(coordinator.clone())),
            region: options.region,
            jobs: Jobs::default(),
            sagas: Sagas::default(),
            dialer: OnceLock::new(),
            connector: OnceLock::new(),
            locations: OnceLock::new(),
            file_folder: OnceLock::new(),
            login_files: OnceLock::new(),
            collector: OnceLock::new(),
            temporary_schemas: Mutex::default(),
            cluster: OnceLock::new(),
            cluster_actions: Arc::default(),
            peers: OnceLock::new(),
            settled: Settled::default(),
            foreign_snapshots: ForeignSnapshots::default(),
            slices: SliceService::new(options.parallelism),
            silent_nodes: SilentNodes::default(),
            hub: Hub::new(coordinator.clone(), env.clone()),
            monitor: Monitor::new(env.clock.wall_micros()),
            settings: options.settings,
            doors: options.doors,
            max_connections: options.max_connections,
            sessions: Mutex::default(),
            next_pid: AtomicI32::new(1),
            cleanups: Arc::default(),
            coordinator,
            env,
        });
        instance.after_definition();
        instance.watch_dropped();
        instance.watch_jobs();
        instance.watch_standing_jobs();
        instance.watch_temporary_schemas();
        instance.sweep_transaction_ids();
        Ok(instance)
    }

    /// Brings the catalog up to what the shards' answers have told of.
    pub(crate) async fn catch_up(&self) -> Result<()> {
        self.catalog.catch_up(&self.coordinator).await
    }

    /// Brings the catalog up to now: definitions acknowledged before this call are in it, whichever
    /// gateway they were made at.
    pub(crate) async fn see_definitions(&self) -> Result<()> {
        let definitions = ReadScope::Spans(&[]);
        self.coordinator.read_timestamp(definitions).await?;
        self.catch_up().await
    }

    /// Now, to be compared with timestamps of commits. The wall clock will not do: those do not follow each of its steps.
    pub(crate) fn physical_time(&self) -> types::Timestamp {
        let wall =
            || types::Timestamp::from_millis(self.env.clock.wall_micros().max(0) as u64 / 1000);
        self.coordinator
            .shards()
            .physical_time()
            .unwrap_or_else(wall)
    }

    /// The node's number, followed by six digits that no other session of the node has.
    pub(crate) fn new_pid(&self) -> i32 {
        let node = self.peers.get().map_or(0, |peers| peers.own_node().0);
        let first = pids_of(node).start;
        loop {
            let number = self
                .next_pid
                .fetch_add(1, Ordering::Relaxed)
                .rem_euclid(PIDS_PER_NODE);
            if number != 0 && !self.sessions.lock().contains_key(&(first + number)) {
                return first + number;
            }
        }
    }

    /// Makes a session for an authenticated role.
    pub async fn connect(self: &Arc<Self>, params: StartupParams) -> Result<Session> {
        self.see_definitions().await?;
        let catalog = self.catalog.current();
        let role = catalog
            .role_by_name(&params.user)
            .filter(|role| role.can_login);
        let Some(role) = role else {
            return Err(Error::new(
                SqlState::INVALID_AUTHORIZATION_SPECIFICATION,
                format!("role \"{}\" does not exist or may not log in", params.user),
            ));
        };
        let name = match params.database.is_empty() {
            true => params.user.clone(),
            false => params.database,
        };
        let database = catalog.database_by_name(&name).ok_or_else(|| {
            Error::new(
                SqlState::INVALID_CATALOG_NAME,
                format!("database \"{name}\" does not exist"),
            )
        })?;
        if !database.allows_connections() {
            let message = format!("database \"{name}\" is not currently accepting connections");
            return Err(Error::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                message,
            ));
        }
        let mut settings = Settings::new(self.max_connections, &self.doors);
        settings.offer(self.system_values(&catalog));
        let mut options = params.options;
        if !params.application_name.is_empty() {
            options.insert(0, ("application_name".into(), params.application_name));
        }
        settings.log_in(&catalog, role, database.oid, &options)?;
        let rights = settings.authority().rights(&catalog).of(role.oid);
        if !rights.on(database.object()).has_any(Privileges::CONNECT) {
            return Err(denied(format!("permission denied for database \"{name}\""))
                .detail("User does not have CONNECT privilege."));
        }
        if params.replicates && !rights.has_attribute(|role| role.replication) {
            return Err(denied(
                "must be superuser or replication role to start walsender",
            ));
        }
        let identity = Identity {
            pid: self.new_pid(),
            secret: self.env.rng.next_u64() as i32,
            user: params.user.into(),
            database: name.into(),
            database_oid: database.oid,
        };
        let shared = Arc::new(SessionShared::new(self, settings));
        let now = self.env.clock.wall_micros();
        *shared.activity.lock() = Activity::new(
            params.client_addr,
            params.encryption,
            params.system_user,
            now,
        );
        let entry = SessionEntry {
            secret: identity.secret,
            role: role.oid,
            database: database.oid,
            shared: Arc::clone(&shared),
        };
        self.admit(role, database, identity.pid, entry)?;
        // A reload during the login has not found this session.
        shared.with_settings(|settings| {
            let newest = self.catalog.current();
            if !newest.system_settings().eq(catalog.system_settings()) {
                settings.offer(self.system_values(&newest));
            }
        });
        let mut session = Session::new(Arc::clone(self), shared, identity);
        session.replicates = params.replicates;
        session.admission.has_client = true;
        session.note_login();
        Ok(session)
    }

    /// Those of the node's options, and over them those of ALTER SYSTEM.
    pub(crate) fn system_values(&self, catalog: &crate::catalog::Catalog) -> SystemValues {
        let own = self.settings.iter().map(|(name, value)| (name, value));
        Settings::system_values(own.chain(catalog.system_settings()))
    }

    /// This node's part of `pg_reload_conf()`.
    pub(crate) async fn reload(&self) -> Result<(), String> {
        let rules = self.login_files.get().map_or(Ok(()), |it| it.reload());
        self.see_definitions().await.map_err(|it| it.to_string())?;
        let values = self.system_values(&self.catalog.current());
        for (_, session) in self.sessions() {
            session.with_settings(|it| it.offer(Arc::clone(&values)));
        }
        rules
    }

    /// Counts a new session, if the limits on connections have room. Superusers have none but the host's.
    fn admit(&self, role: &Role, database: &Database, pid: i32, entry: SessionEntry) -> Result<()> {
        let mut sessions = self.sessions.lock();
        let is_full = |limit: Option<i32>, counts: &dyn Fn(&SessionEntry) -> bool| {
            limit.is_some_and(|limit| {
                sessions.values().filter(|it| counts(it)).count() >= limit as usize
            })
        };
        let refusal = if role.superuser {
            None
        } else if sessions.len() + reserved_connections(self.max_connections)
            >= self.max_connections
        {
            Some("remaining connection slots are reserved for superusers".to_owned())
        } else if is_full(role.connection_limit, &|other| other.role == role.oid) {
            Some(format!("too many connections for role \"{}\"", role.name))
        } else if is_full(database.connection_limit, &|other| {
            other.database == database.oid
        }) {
            Some(format!(
                "too many connections for database \"{}\"",
                database.name
            ))
        } else {
            None
        };
        if let Some(message) = refusal {
            return Err(Error::new(SqlState::TOO_MANY_CONNECTIONS, message));
        }
        sessions.insert(pid, entry);
        Ok(())
    }

    /// Cancels what the session runs; `ends`: and has its connection closed. `false`: there is none.
    pub fn signal(&self, pid: i32, ends: bool) -> bool {
        let sessions = self.sessions.lock();
        let Some(entry) = sessions.get(&pid) else {
            return false;
        };
        if ends {
            entry.shared.end.cancel();
        }
        entry.shared.cancel.cancel();
        true
    }

    /// What a login needs to know of a role; `None` if there is none of that name.
    pub async fn role_password(&self, user: &str) -> Result<Option<RoleAuth>> {
        self.see_definitions().await?;
        let catalog = self.catalog.current();
        let role = catalog.role_by_name(user);
        Ok(role.map(|role| RoleAuth {
            can_login: role.can_login,
            verifier: role.password.clone().filter(|_| {
                role.valid_until
                    .is_none_or(|end| self.env.clock.wall_micros() <= end)
            }),
        }))
    }

    /// Whether anybody can log in with a password: without, only a trusted network may be served.
    pub fn has_login_with_password(&self) -> bool {
        self.catalog
            .current()
            .roles()
            .any(|role| role.can_login && role.password.is_some())
    }

    /// A cancel request for a session of this node: ignored unless the secret is right.
    pub fn cancel(&self, pid: i32, secret: i32) {
        let sessions = self.sessions.lock();
        if let Some(entry) = sessions.get(&pid).filter(|entry| entry.secret == secret) {
            entry.shared.cancel.cancel();
        }
    }

    /// Those of this node's clients, with their process ids.
    pub(crate) fn sessions(&self) -> Vec<(i32, Arc<SessionShared>)> {
        self.sessions
            .lock()
            .iter()
            .map(|(pid, entry)| (*pid, Arc::clone(&entry.shared)))
            .collect()
    }

    pub fn session_count(&self) -> usize {
        self.sessions.lock().len()
    }

    pub(crate) fn forget(&self, pid: i32) {
        self.sessions.lock().remove(&pid);
    }

    /// After a definition was published: rows of dropped and truncated tables are deleted beside.
    pub(crate) fn after_definition(&self) {
        if self.cleanups.fetch_add(1, Ordering::AcqRel) > 0 {
            return;
        }
        let parts = (
            self.coordinator.clone(),
            self.env.clone(),
            Arc::downgrade(&self.cleanups),
            Arc::clone(&self.cluster_actions),
        );
        (self.env.spawn).keep_running("cleanup", parts, |parts| async move {
            let (coordinator, Env { clock, spawn, .. }, cleanups, cluster) = parts;
            let Some(cleanups) = cleanups.upgrade() else {
                return;
            };
            let began_nanos = clock.monotonic_nanos();
            let mut position = cleanup::Position::default();
            let mut seen = cleanups.load(Ordering::Acquire);
            let mut retries = 0;
            loop {
                let cluster = cluster.get().map(|cluster| &**cluster);
                match cleanup::delete_dropped(&coordinator, &mut position, cluster).await {
                    Ok(Some(rows)) => {
                        retries = 0;
                        let since = clock.monotonic_nanos().saturating_sub(began_nanos);
                        let since = Duration::from_nanos(since);
                        let pause = position.pause_after(rows, since);
                        let rest = Chore::Collection.rest(pause, spawn.pressure());
                        clock.sleep(pause + rest).await;
                    }
                    // The instance has the other reference, as long as it lives.
                    Err(error)
                        if crate::session::worker::passes(&error)
                            && retries < MAX_CLEANUP_RETRIES
                            && error.state != SqlState::ADMIN_SHUTDOWN
                            && Arc::strong_count(&cleanups) > 1 =>
                    {
                        tracing::debug!("rows of dropped tables are tried again: {error}");
                        retries += 1;
                        position.forget_rows();
                        clock.sleep(position.pause_after(0, Duration::ZERO)).await;
                    }
                    done => {
                        if let Err(error) = done {
                            tracing::warn!("rows of dropped tables are left for later: {error}");
                            position.forget_rows();
                        }
                        let ended =
                            cleanups.compare_exchange(seen, 0, Ordering::AcqRel, Ordering::Acquire);
                        match ended {
                            Ok(_) => return,
                            // More was dropped meanwhile.
                            Err(now) => (seen, retries) = (now, 0),
                        }
                        // A round walks over the tombstones of all marks, so it is for many definitions.
                        clock.sleep(position.pause_after(0, Duration::ZERO)).await;
                    }
                }
            }
        });
    }

    /// Frees dropped sequences. The system shard's lease holder also takes over from cleaners that have failed or died.
    fn watch_dropped(self: &Arc<Self>) {
        self.every(LEFTOVERS_EVERY, "leftovers", |instance, _: &mut ()| {
            Box::pin(async move {
                instance
                    .sequences
                    .forget_dropped(&instance.catalog.current());
                let shards = instance.coordinator.shards();
                if !shards.is_elsewhere(&store::dropped_spans().start) {
                    instance.after_definition();
                }
            })
        });
    }
}

//! `phantomdb start`: one node from its folder to its last sync.
//!
//! ```text
//! config ─► folder locked, log replayed ─► SQL instance ─► listeners ─► one line: ready
//! SIGTERM, SIGINT ─► no more accepts ─► idle sessions told (57P01), statements finish (bounded)
//!                 ─► store synced ─► exit 0
//! SIGHUP ─► the log file is opened again, the rules for logins are read again
//! store failed (a disk that lies or breaks) ─► the same, with the reason and exit 1
//! a vital task panics (`panics`) ─► exit 1 at once
//! ```

mod initial_password;

use crate::cluster::{self, ClusterNode, Listening};
use crate::cluster_actions::Actions;
use crate::cluster_views::ClusterViews;
use crate::compute::{self, Compute};
use crate::config::{Config, LoopbackAuth};
use crate::event_feed::EventFeed;
use crate::file_folder::Folder;
use crate::hba::RuleFiles;
use crate::http::{self, MoreMetrics, Pages, Readiness};
use crate::listener::{self, Listener, SocketFile, socket_path};
use crate::metrics::{self, ClusterMetrics, ProcessMetrics, WireMetrics};
use crate::open_files::{self, Shares};
use crate::otlp::{self, Exporter};
use crate::panics::{self, vital};
use crate::phase::{self, Phase};
use crate::rpc::RpcTls;
use crate::stop_signals::StopSignals;
use crate::tls::{Expiries, Tls, TlsError};
use crate::wire::{WireServer, is_loopback};
use membership::service::Intent;
use node::Store;
use sql::access::logins::LoginFiles;
use sql::instance::{Doors, Instance, InstanceOptions};
use std::io::Write;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use storage::{DeferredWriter, Engine, FjallEngine, FjallOptions, Keyspace};
use thiserror::Error;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch};

/// Stack of a worker thread, in bytes. Plans are trees, walked by recursion; only pages that were
/// touched cost memory.
pub const WORKER_STACK_BYTES: usize = 8 << 20;

/// How long background work may take to notice the end, once all is synced.
const LEFTOVERS_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a node that stops may take to hand its leases over.
const LEASES_TIMEOUT: Duration = Duration::from_secs(5);
/// The same for those that it has once its sessions have ended.
const LAST_LEASES_TIMEOUT: Duration = Duration::from_secs(1);
/// Between two looks for a quorum.
const QUORUM_PAUSE: Duration = Duration::from_millis(200);

/// The role and the database that a fresh node has.
const DEFAULT_USER: &str = "phantom";
const DEFAULT_DATABASE: &str = "phantom";

#[derive(Debug, Error)]
pub enum StartError {
    #[error("cannot use the data folder {folder}: {source}{hint}")]
    Storage {
        folder: String,
        source: storage::Error,
        hint: &'static str,
    },
    #[error("cannot use --file-dir: {0}")]
    FileFolder(std::io::Error),
    #[error("cannot open the database: {}", with_hint(.0))]
    Open(types::Error),
    #[error("cannot listen on {address}: {source}")]
    Listen {
        address: SocketAddr,
        source: std::io::Error,
    },
    #[error("cannot listen on the Unix socket {path}: {source}")]
    Socket {
        path: String,
        source: std::io::Error,
    },
    #[error("TLS: {0}")]
    Tls(#[from] TlsError),
    #[error("{0}")]
    Exposed(String),
    #[error("cannot use the rules for logins: {0}")]
    Rules(String),
    #[error("cannot set the password in {file}: {why}")]
    InitialPassword { file: String, why: String },
    #[error("the node stops because its store failed: {}", with_hint(.0))]
    StoreFailed(types::Error),
    #[error(
        "the node stops because of a bug in its task \"{0}\".\nHint: start it again, and report the panic in its log."
    )]
    Panicked(&'static str),
    #[error("TLS between nodes: {0}")]
    RpcTls(#[from] crate::rpc::tls::RpcTlsError),
    #[error("{0}")]
    Cluster(String),
    #[error("--scale-with: {0}")]
    Actuator(String),
    #[error("--otlp-endpoint: {0}")]
    Otlp(String),
    #[error("{0}")]
    Io(#[from] std::io::Error),
    #[error("metrics: {0}")]
    Metrics(#[from] metrics_exporter_prometheus::BuildError),
}

/// Runs a node until it is told to stop.
pub fn run(mut config: Config) -> Result<(), StartError> {
    open_files::raise_limit();
    let sessions = Shares::of_process().sessions;
    if config.max_connections > sessions {
        tracing::warn!(
            "the limit of open files allows {sessions} sessions, not {}: raise it (ulimit -Hn) to twice --max-connections",
            config.max_connections
        );
        config.max_connections = sessions;
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .thread_name("phantom")
        .thread_stack_size(WORKER_STACK_BYTES)
        .enable_all()
        .build()?;
    let (computing, compute) = compute::start(WORKER_STACK_BYTES)?;
    let garbage = computing.handle().clone();
    types::long_work::discard_with(move |value| {
        garbage.spawn(async move { drop(value) });
    });
    // On a worker, since the main thread's stack is not ours to size.
    let node = runtime.spawn(run_node(config, compute));
    let result = runtime.block_on(async {
        tokio::select! {
            biased;
            task = panics::lost_task() => Ok(Err(StartError::Panicked(task))),
            ended = node => ended,
        }
    });
    crate::shared_loop::halt_all(LEFTOVERS_TIMEOUT);
    // The threads of both are joined, or the process may end by a signal.
    computing.shutdown_timeout(LEFTOVERS_TIMEOUT);
    runtime.shutdown_timeout(LEFTOVERS_TIMEOUT);
    match result {
        Ok(result) => result,
        Err(panic) => Err(StartError::Open(types::Error::internal(panic.to_string()))),
    }
}

async fn run_node(config: Config, compute: Compute) -> Result<(), StartError> {
    let started = Instant::now();
    // Before anything that can take long, so that a signal during it is not lost.
    let mut stop = StopSignals::listen(config.until_stdin_ends)?;
    crate::logging::reopen_on_hangup()?;
    let prometheus = metrics::install()?;
    let tls = match &config.tls {
        Some((certificate, key)) => Some(Tls::load(
            certificate,
            key,
            config.tls_client_ca.as_deref(),
        )?),
        None => None,
    };
    let rules = load_rules(&config)?;
    for address in exposed_addresses(&config) {
        if tls.is_none() && !config.insecure {
            return Err(StartError::Exposed(exposed(
                address,
                "TLS is not configured",
            )));
        }
    }
    let secured = config.certs_dir.is_some();
    if let Some(why) = crate::rpc::exposed(config.rpc_addr, secured, config.insecure) {
        return Err(StartError::Exposed(why));
    }
    let rpc_tls = config.certs_dir.as_deref().map(RpcTls::load).transpose()?;
    let mut expiries = Expiries::default();
    expiries.add(tls.as_ref());
    if let Some(tls) = &rpc_tls {
        tls.add_to(&mut expiries);
    }
    expiries.watch();
    let actuator = crate::scaling::actuator(&config).map_err(StartError::Actuator)?;
    let otlp = otlp::settings::Settings::load(config.otlp_endpoint.as_deref());
    let otlp = otlp.map_err(StartError::Otlp)?;
    // Ports first: a second node on the same ports fails before it waits for anything.
    let sql_listener = bind_sql(&config).await?;
    let http_listener = match config.http_addr {
        Some(address) => Some(bind(address).await?),
        None => None,
    };

    let rpc_listener = bind_rpc(&config).await?;
    let sql_addr = sql_listener.tcp.local_addr()?;
    let http_addr = match &http_listener {
        Some(listener) => Some(listener.local_addr()?),
        None => None,
    };
    let any_port =
        config.rpc_addr.port() == 0 || rpc_listener.local_addr()?.port() != config.rpc_addr.port();
    let listening = Listening {
        any_port,
        rpc: rpc_listener,
        rpc_tls,
        sql: sql_addr,
        http: http_addr,
    };
    let (end_rpc, rpc_ends) = watch::channel(false);
    let opened = tokio::select! {
        opened = open(&config, &compute, listening, rpc_ends) => opened,
        never = sql_listener.put_off(tls.as_ref()) => match never {},
        // While it searches or waits for a quorum there is nothing to lose.
        () = stop.received() => return Ok(()),
    };
    let (node, instance, _deferred_writer) = opened?;
    let store = Arc::clone(&node.store);
    if let Err(error) = ensure_logins(&config, &instance).await {
        store.shutdown().await;
        return Err(error);
    }
    let exporter = otlp.map(|it| Exporter::start(it, &instance, store.identity().store));
    if let Some(rules) = &rules {
        instance.log_in_by(rules.clone());
        // Until now it has not heard of `pg_reload_conf()`. The log has the error.
        let _ = rules.reload();
    }
    let server = Arc::new(WireServer {
        instance: Arc::clone(&instance),
        tls,
        insecure: config.insecure,
        loopback_auth: config.loopback_auth,
        rules,
        max_message_bytes: config.max_message_bytes,
        slots: Arc::new(Semaphore::new(config.max_connections)),
        metrics: WireMetrics::default(),
    });
    let (drain, draining) = watch::channel(false);
    let (phase, phases) = watch::channel(Phase::Serving);
    let phase = Arc::new(phase);
    tokio::spawn(vital(
        "intent",
        follow_intent(store.intent(), Arc::clone(&phase)),
    ));
    node.tell_facts(Arc::downgrade(&instance));
    let usage = crate::usage::measure(Arc::downgrade(&store), config.data.clone());
    tokio::spawn(vital("usage", usage));
    if let Some(actuator) = actuator {
        store.scale_with(actuator);
    }
    tokio::spawn(node.doubt.clone().say());
    let http = http_listener.map(|listener| {
        let ready = readiness(&node, phases.clone());
        let pages = Pages {
            prometheus,
            process: ProcessMetrics::new(started),
            ready,
            refresh: None,
            more_metrics: more_metrics(&instance, expiries),
            nodes: Some(node.list()),
            events: Some(EventFeed::new(&store)),
            stats: None,
            console: Some((Arc::clone(&server), compute.clone())),
        };
        tokio::spawn(vital(
            "http",
            http::serve(listener, pages, draining.clone()),
        ))
    });
    let sql = tokio::spawn(vital(
        "sql",
        listener::serve(sql_listener, server, phases, compute),
    ));
    let registered = tokio::spawn(vital("membership", store.take_part(node.addresses.clone())));
    announce(sql_addr, http_addr);

    let failed = tokio::select! {
        () = stop.received() => None,
        error = store_failure(&store) => Some(StartError::StoreFailed(error)),
        why = left_cluster(registered, store.intent()) => why,
    };
    let _ = phase.send(Phase::Stopping);
    let _ = drain.send(true);
    // So that nobody has to notice that this node is gone.
    let _ = tokio::time::timeout(LEASES_TIMEOUT, store.give_up_leases()).await;
    tokio::select! {
        _ = sql => {}
        // A second signal: at once, as after a crash.
        () = stop.received() => return Ok(()),
    }
    if let Some(http) = http {
        http.abort();
    }
    tokio::select! {
        () = instance.release_sequences() => {}
        () = stop.received() => return Ok(()),
    }
    // A move that was ordered before the manager heard of the stop may have brought a lease.
    let _ = tokio::time::timeout(LAST_LEASES_TIMEOUT, store.give_up_leases()).await;
    store.shutdown().await;
    let _ = end_rpc.send(true);
    if let Some(exporter) = exporter {
        tokio::select! {
            () = exporter.flush() => {}
            () = stop.received() => {}
        }
    }
    match failed {
        None => Ok(()),
        Some(error) => Err(error),
    }
}

/// Sessions follow what the cluster wants of the node.
async fn follow_intent(mut intent: watch::Receiver<Intent>, phase: Arc<watch::Sender<Phase>>) {
    loop {
        let wanted = *intent.borrow_and_update();
        phase::leave(&phase, wanted != Intent::Serve);
        if intent.changed().await.is_err() {
            return;
        }
    }
}

const IS_COPY: &str = "it is a copy of another node's";

/// Opens the store. If it is `replace`d when damaged, damage that peers cannot mend is looked for first: in the
/// Raft logs. Rows are repaired while the node runs. A copy of another node's store is as good as damaged.
fn open_engine(
    folder: &Path,
    options: FjallOptions,
    replace: bool,
) -> storage::Result<FjallEngine> {
    let opened = FjallEngine::open(folder, options.clone());
    if !replace {
        return opened;
    }
    let opened = opened.and_then(|engine| {
        if node::lives::is_copy(&engine)? {
            return Err(storage::Error::Corrupt(IS_COPY.to_owned()));
        }
        for table in engine.tables() {
            if table.keyspace == Keyspace::Raft
                && let Some(damage) = engine.check_table(table)?
            {
                return Err(storage::Error::Corrupt(damage.what));
            }
        }
        Ok(engine)
    });
    let Err(storage::Error::Corrupt(what)) = opened else {
        return opened;
    };
    let aside = FjallEngine::set_aside(folder)?;
    eprintln!(
        "the store is damaged ({what}); it is set aside as {}, and this node begins as a new one",
        aside.display()
    );
    FjallEngine::open(folder, options)
}

pub(crate) fn with_hint(error: &types::Error) -> String {
    match &error.fields.hint {
        Some(hint) => format!("{error}\nHint: {hint}"),
        None => error.to_string(),
    }
}

fn hint_of(source: &storage::Error) -> &'static str {
    match source {
        storage::Error::Corrupt(_) => {
            "\nHint: if other nodes have copies of its data, start it with --join ADDRS \
             --replace-damaged-store: it becomes a new node, and is given copies."
        }
        _ => "",
    }
}

async fn open(
    config: &Config,
    compute: &Compute,
    listening: Listening,
    stop: watch::Receiver<bool>,
) -> Result<(ClusterNode, Arc<Instance>, DeferredWriter), StartError> {
    let env = crate::env::with_compute(compute.clone());
    let options = FjallOptions {
        cache_bytes: config.cache_bytes,
        row_cache_bytes: config.row_cache_bytes(crate::usage::machine_memory()),
        open_tables: Shares::of_process().tables,
        on_sync_thread: compute::interrupt_others,
        run_long: compute::run_long,
        memory_limit_bytes: config.memory_limit_bytes,
        may_defer: crate::shared_loop::is_lent,
        ..FjallOptions::default()
    };
    let (folder, replace) = (config.data.clone(), config.replace_damaged_store);
    // Replays the journal: blocks for as long as that takes. The threads for flushes and compactions take after this one.
    let (done, mut opened) = tokio::sync::oneshot::channel();
    std::thread::Builder::new().spawn(move || {
        compute::let_others_interrupt();
        let _ = done.send(open_engine(&folder, options, replace));
    })?;
    // Other nodes' calls must fail at once meanwhile, and not wait for a handshake.
    let opened = loop {
        tokio::select! {
            biased;
            opened = &mut opened => break opened,
            Ok(connection) = listening.rpc.accept() => drop(connection),
        }
    };
    let engine = match opened {
        Ok(opened) => opened.map_err(|source| StartError::Storage {
            folder: config.data.display().to_string(),
            hint: hint_of(&source),
            source,
        })?,
        Err(_) => {
            return Err(StartError::Open(types::Error::internal(
                "the store's opening has panicked",
            )));
        }
    };
    let file_folder = (config.file_dir.as_ref()).map(|it| Folder::open(it, &config.data));
    let file_folder = file_folder.transpose().map_err(StartError::FileFolder)?;
    let engine = Arc::new(engine);
    let deferred_writer = engine.finish_writes_in_background()?;
    let weak_engine = Arc::downgrade(&engine);
    tokio::spawn(crate::compactions::run_when_quiet(weak_engine.clone()));
    tokio::spawn(crate::memory::give_back_when_idle(weak_engine.clone()));
    tokio::spawn(crate::memory::give_back_when_large(
        weak_engine,
        config.memory_limit_bytes,
    ));
    let sql_addr = listening.sql;
    let doors = Doors {
        address: Some(sql_addr.ip().to_string()),
        port: sql_addr.port(),
        has_tls: config.tls.is_some(),
        hba_file: (config.hba_file.as_ref()).map(|it| it.display().to_string()),
        ident_file: (config.ident_file.as_ref()).map(|it| it.display().to_string()),
        socket_folder: (config.socket_dir.as_ref()).map(|it| it.display().to_string()),
    };
    let of_store = crate::env::of_store(&env, compute.clone());
    let node = cluster::open(config, engine, &of_store, listening, stop).await?;
    let options = InstanceOptions {
        query_memory_bytes: config.query_memory_bytes(),
        column_cache_bytes: config.column_cache_bytes(),
        transaction_memory_bytes: config.transaction_memory_bytes(),
        parallelism: std::thread::available_parallelism().map_or(1, usize::from),
        max_connections: config.max_connections,
        region: config.cluster.locality.region().map(Arc::from),
        settings: config.settings.clone(),
        doors,
    };
    let coordinator = node.store.coordinator(options.transaction_limits());
    let mut told = false;
    loop {
        let opening = Instance::open(coordinator.clone(), env.clone(), options.clone());
        let opened = tokio::select! {
            biased;
            error = store_failure(&node.store) => return Err(StartError::StoreFailed(error)),
            opened = opening => opened,
        };
        match opened {
            Ok(instance) => {
                // Only here, so it is not set already.
                let _ = instance
                    .cluster
                    .set(ClusterViews::new(&node.store, &node.directory));
                let _ = instance.cluster_actions.set(Actions::new(&node.store));
                instance.send_http_with(Arc::new(crate::step_client::StepClient::default()));
                instance.run_streams_with(Arc::new(crate::stream_client::StreamClient));
                let links = crate::link_client::LinkClient::new(sql_addr);
                instance.subscribe_with(Arc::new(crate::publisher_client::PublisherClient(links)));
                instance.keep_backups_with(Arc::new(crate::backup_locations::ObjectStores));
                if let Some(folder) = file_folder {
                    instance.share_files_in(Arc::new(folder));
                }
                node.attach(&instance);
                return Ok((node, instance, deferred_writer));
            }
            // Too few nodes are up, or two founded the catalog at once.
            Err(error) if is_temporary(&error) => {
                if !std::mem::replace(&mut told, true) {
                    eprintln!(
                        "waiting for more nodes of the cluster: {error}\nHint: start the others. If most are lost for good, stop this node and see `phantomdb cluster recover --help`. If another node was recovered, join it with an empty data folder."
                    );
                }
                tokio::time::sleep(QUORUM_PAUSE).await;
            }
            Err(error) => return Err(StartError::Open(error)),
        }
    }
}

fn is_temporary(error: &types::Error) -> bool {
    error.is_retryable()
        || matches!(
            error.state,
            types::SqlState::CANNOT_CONNECT_NOW | types::SqlState::STATEMENT_COMPLETION_UNKNOWN
        )
}

/// Completes when the cluster has removed this node for good. It was there when that happened: that is how it should
/// end. It comes back after that: an error.
async fn left_cluster(
    registered: tokio::task::JoinHandle<bool>,
    mut intent: watch::Receiver<Intent>,
) -> Option<StartError> {
    match registered.await {
        Ok(true) => {
            if intent
                .wait_for(|intent| *intent == Intent::Gone)
                .await
                .is_ok()
            {
                eprintln!("this node has left its cluster for good: the others have its data");
                return None;
            }
        }
        Ok(false) => {
            let why = "this node was removed from its cluster for good: the others have its data. To use the \
                       machine again, start with an empty data folder";
            return Some(StartError::Cluster(why.to_owned()));
        }
        Err(_) => {}
    }
    std::future::pending().await
}

async fn bind_sql(config: &Config) -> Result<Listener, StartError> {
    let tcp = bind(config.sql_addr).await?;
    let proxies = config.trusted_proxies.clone();
    let Some(folder) = &config.socket_dir else {
        return Ok(Listener {
            tcp,
            unix: None,
            proxies,
        });
    };
    let path = socket_path(folder, tcp.local_addr()?.port());
    let bound = SocketFile::bind(&path).await;
    let path = path.display().to_string();
    let unix = Some(bound.map_err(|source| StartError::Socket { path, source })?);
    Ok(Listener { tcp, unix, proxies })
}

/// The port for other nodes. If nobody asked for one, another will do when it is taken: nodes tell each other
/// theirs.
async fn bind_rpc(config: &Config) -> Result<TcpListener, StartError> {
    match bind(config.rpc_addr).await {
        Err(_) if !config.rpc_addr_is_given => bind(SocketAddr::new(config.rpc_addr.ip(), 0)).await,
        bound => bound,
    }
}

async fn bind(address: SocketAddr) -> Result<TcpListener, StartError> {
    TcpListener::bind(address)
        .await
        .map_err(|source| StartError::Listen { address, source })
}

fn more_metrics(instance: &Arc<Instance>, expiries: Expiries) -> MoreMetrics {
    let instance = Arc::clone(instance);
    let of_cluster = Arc::new(ClusterMetrics::new(Arc::clone(&instance)));
    Arc::new(move || {
        let lines = instance.statement_metrics() + &expiries.metrics();
        let of_cluster = Arc::clone(&of_cluster);
        Box::pin(async move { lines + &of_cluster.lines().await })
    })
}

fn readiness(node: &ClusterNode, phase: watch::Receiver<Phase>) -> Readiness {
    let (failed, store) = (node.store.failed(), Arc::downgrade(&node.store));
    let (doubt, is_cut_off) = (node.doubt.clone(), node.is_cut_off());
    Arc::new(move || {
        if let Some(error) = &*failed.borrow() {
            return Err(error.to_string());
        }
        if let Some(why) = doubt.why() {
            return Err(why);
        }
        match *phase.borrow() {
            Phase::Serving if is_cut_off() => {
                Err("it reaches no majority of the cluster".to_string())
            }
            Phase::Serving if store.upgrade().is_some_and(|store| store.is_disk_full()) => {
                Ok(cluster::FULL_DISK)
            }
            Phase::Serving => Ok(""),
            Phase::Leaving => Err("draining".to_string()),
            Phase::Stopping => Err("stopping".to_string()),
        }
    })
}

/// Completes when no write can succeed any more.
async fn store_failure(store: &Store) -> types::Error {
    let mut failed = store.failed();
    let error = match failed.wait_for(Option::is_some).await {
        Ok(error) => error.clone(),
        Err(_) => None,
    };
    error.unwrap_or_else(|| types::Error::internal("the store's log writer ended"))
}

fn announce(sql: SocketAddr, http: Option<SocketAddr>) {
    let host = reachable(sql);
    let http = http.map_or(String::new(), |http| {
        format!(" (console: http://{}/)", reachable(http))
    });
    let mut stdout = std::io::stdout();
    // Nobody may be reading; that is no reason to stop.
    let _ = writeln!(
        stdout,
        "PhantomDB {} is ready: postgres://{DEFAULT_USER}@{host}/{DEFAULT_DATABASE}{http}",
        env!("CARGO_PKG_VERSION")
    );
    let _ = stdout.flush();
}

/// An address to connect to: a node that listens on all interfaces is on the loopback one too.
pub(crate) fn reachable(address: SocketAddr) -> SocketAddr {
    match address {
        SocketAddr::V4(v4) if v4.ip().is_unspecified() => ([127, 0, 0, 1], v4.port()).into(),
        SocketAddr::V6(v6) if v6.ip().is_unspecified() => {
            (std::net::Ipv6Addr::LOCALHOST, v6.port()).into()
        }
        other => other,
    }
}

fn load_rules(config: &Config) -> Result<Option<Arc<RuleFiles>>, StartError> {
    let Some(file) = &config.hba_file else {
        return Ok(None);
    };
    let rules = RuleFiles::load(file, config.ident_file.as_deref()).map_err(StartError::Rules)?;
    Arc::clone(&rules).reload_on_hangup()?;
    Ok(Some(rules))
}

/// Fails if passwords are asked for, and nobody has one.
async fn ensure_logins(config: &Config, instance: &Arc<Instance>) -> Result<(), StartError> {
    if let Some(file) = &config.initial_password_file {
        let set = initial_password::set(instance, file).await;
        let file = file.display().to_string();
        return set.map_err(|why| StartError::InitialPassword { file, why });
    }
    if config.tls_client_ca.is_some() || instance.has_login_with_password() {
        return Ok(());
    }
    if config.loopback_auth == LoopbackAuth::Password {
        return Err(StartError::Exposed(LOCKED_OUT.to_owned()));
    }
    match exposed_addresses(config).find(|_| !config.insecure) {
        Some(address) => Err(StartError::Exposed(exposed(
            address,
            "no role has a password",
        ))),
        None => Ok(()),
    }
}

/// Those that other machines can reach, if no rules say what is asked of them.
fn exposed_addresses(config: &Config) -> impl Iterator<Item = SocketAddr> {
    [Some(config.sql_addr), config.http_addr]
        .into_iter()
        .flatten()
        .filter(|address| config.hba_file.is_none() && !is_loopback(address.ip()))
}

const LOCKED_OUT: &str = "with --loopback-auth password nobody could log in: no role has a password.\n\
     Hint: give --initial-password-file, or give --certs-dir and log in by a certificate.";

fn exposed(address: SocketAddr, lack: &str) -> String {
    format!(
        "refusing to listen on {address}, which other machines can reach: {lack}.\n\
         Hint: give --tls-cert and --tls-key, and --initial-password-file if no role has a password yet. \
         Or write rules into a --hba-file. Or give --insecure to let everybody in without a password."
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unspecified_addresses_are_announced_as_loopback() {
        let shown = |text: &str| reachable(text.parse().expect("an address")).to_string();
        assert_eq!(shown("0.0.0.0:5450"), "127.0.0.1:5450");
        assert_eq!(shown("[::]:5450"), "[::1]:5450");
        assert_eq!(shown("10.0.0.1:5450"), "10.0.0.1:5450");
    }
}

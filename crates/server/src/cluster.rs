//! A node's part in its cluster: from the first question to a store that its peers can talk to.
//!
//! ```text
//!  RPC listens ─► the folder knows its cluster? ─ yes ─────────────────────────┐
//!                   │ no                                                      ▼
//!                   ├─ no --join, no --discover: a new cluster ─────────► store opens
//!                   └─ search ─► admitted by a member: a name ───────────► the others are found,
//!                                                                          the map is known, gossip
//! ```

use crate::config::Config;
use crate::discovery::lan::{Announcement, Lan};
use crate::discovery::{Outcome, Search, World, address};
use crate::metrics::NodeMetrics;
use crate::node_list::{self, NodeEntry, NodeList, NodeState};
use crate::panics::vital;
use crate::rpc::{Identity, RpcServer, RpcTransport, Setup, Stray};
use crate::start::StartError;
use bytes::{Buf, Bytes};
use membership::discovery::{Beginning, JoinAddress, Member, Options, Question};
use membership::facts::{Directory, NodeFacts};
use membership::gossip::GossipDirectory;
use node::manager::join;
use node::scrub::ScrubOptions;
use node::{Addresses, ManagerOptions, Store};
use parking_lot::Mutex;
use sql::instance::Instance;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use storage::Engine;
use tokio::net::TcpListener;
use tokio::sync::watch;
use types::StoreId;
use types::env::{BoxFuture, Doubt, Env, Peer, Transport};
use types::service::Part;

/// For the log and `/ready`.
pub const FULL_DISK: &str = "the disk is nearly full: writes are refused (53100) until there is room. DROP TABLE and TRUNCATE \
                             are still taken, and make some";

/// Between two looks at what a node tells of itself. Gossip takes half a second to pass it on, so more often
/// would be for nobody.
const FACTS_INTERVAL: Duration = Duration::from_secs(1);
/// Counting leases takes time for each replica. With so many more of them it is done one interval less often.
const REPLICAS_PER_ROUND: usize = 1000;

/// How long the founder of a cluster listens for members of another one that know its address: they try to reach a peer that
/// is gone twice a second (`rpc::limits`), those of release 0.1 once.
const FOUNDER_LISTENS: Duration = Duration::from_millis(1100);

/// Between two looks at where names lead, for a node that has not found its cluster.
const LOOK_AGAIN: Duration = Duration::from_secs(2);

/// The first byte of a question that finds a cluster.
const DISCOVERY: u8 = Part::Discovery as u8;

/// A node that takes part in a cluster.
pub struct ClusterNode {
    pub store: Arc<Store>,
    pub directory: Arc<GossipDirectory>,
    pub addresses: Addresses,
    peers: Arc<RpcTransport>,
    instance: Arc<OnceLock<Weak<Instance>>>,
    ears: Arc<Ears>,
    /// Why this node may not be what its operator thinks.
    pub doubt: Doubtful,
    /// As they were told first.
    facts: NodeFacts,
    /// Announces the node for as long as it lives.
    _lan: Option<Arc<Lan>>,
}

impl ClusterNode {
    /// Lets the node's one instance talk to those of the others.
    pub fn attach(&self, instance: &Arc<Instance>) {
        instance.join_peers(self.peers.clone());
        self.instance.get_or_init(|| Arc::downgrade(instance));
    }

    /// The nodes as this one knows them, for proxies.
    pub fn list(&self) -> NodeList {
        let me = self.store.identity().store;
        node_list_of(me, Arc::clone(&self.directory), Arc::clone(&self.ears))
    }

    /// Tells whether the node is [cut off](Store::reaches_system_shard) at that moment.
    pub fn is_cut_off(&self) -> impl Fn() -> bool + use<> {
        let (store, ears) = (Arc::downgrade(&self.store), Arc::clone(&self.ears));
        move || (store.upgrade()).is_some_and(|it| !it.reaches_system_shard(&ears.connected()))
    }

    /// Tells the others how this node is doing for as long as it lives: every now and then, and at once that it
    /// drains.
    pub fn tell_facts(&self, instance: Weak<Instance>) {
        let (store, directory) = (Arc::downgrade(&self.store), Arc::clone(&self.directory));
        let (mut facts, mut intent) = (self.facts.clone(), self.store.intent());
        let (metrics, peers) = (NodeMetrics::default(), Arc::downgrade(&self.peers));
        tokio::spawn(vital("facts", async move {
            let mut report = node::manager::Report::default();
            for round in 0usize.. {
                let (Some(store), Some(instance)) = (store.upgrade(), instance.upgrade()) else {
                    return;
                };
                for left in store.gone() {
                    directory.forget(left);
                    if let Some(peers) = peers.upgrade() {
                        peers.forget(left);
                    }
                }
                store.update_report(&mut report).await;
                let rounds = 1 + report.replicas.len() / REPLICAS_PER_ROUND;
                if report.draining || round.is_multiple_of(rounds) {
                    facts.leases = store.lease_count() as u64;
                }
                facts.replicas = report.replicas.len() as u64;
                facts.used_bytes = report.used_bytes;
                facts.draining = report.draining;
                let was_full = std::mem::replace(&mut facts.disk_full, store.is_disk_full());
                match (was_full, facts.disk_full) {
                    (false, true) => tracing::error!("{FULL_DISK}"),
                    (true, false) => tracing::warn!("there is disk space again: writes are taken"),
                    _ => {}
                }
                facts.sessions = instance.session_count() as u64;
                directory.publish(facts.clone());
                metrics.tell(&facts, &report);
                drop((store, instance));
                tokio::select! {
                    () = tokio::time::sleep(crate::env::shared_pause(FACTS_INTERVAL)) => {}
                    changed = intent.changed() => if changed.is_err() {
                        return;
                    },
                }
            }
        }));
    }
}

fn node_list_of(me: StoreId, directory: Arc<GossipDirectory>, ears: Arc<Ears>) -> NodeList {
    Arc::new(move || {
        let connected = ears.connected();
        let nodes = directory.nodes();
        let entries = nodes.values().map(|facts| NodeEntry {
            id: facts.store.0,
            sql: facts.sql_address.clone(),
            http: Some(facts.http_address.clone()).filter(|http| !http.is_empty()),
            rpc: Some(facts.rpc_address.clone()),
            state: match facts.store == me || connected.contains(&facts.store) {
                true => NodeState::Live,
                false => NodeState::Suspect,
            },
            draining: facts.draining,
            sessions: facts.sessions,
            weight: 1,
        });
        entries.collect()
    })
}

/// What the node listens on.
pub struct Listening {
    pub rpc: TcpListener,
    pub rpc_tls: Option<crate::rpc::RpcTls>,
    /// The port for other nodes is any that was free: nobody can know it.
    pub any_port: bool,
    pub sql: SocketAddr,
    pub http: Option<SocketAddr>,
}

/// Opens the store, in the cluster that it belongs to, that it finds, or that it founds.
pub async fn open(
    config: &Config,
    engine: Arc<dyn Engine>,
    env: &Env,
    listening: Listening,
    stop: watch::Receiver<bool>,
) -> Result<ClusterNode, StartError> {
    let rpc_addr = listening.rpc.local_addr()?;
    let settings = &config.cluster;
    let addresses = Addresses {
        rpc: address::advertised(settings.advertise_addr.as_deref(), rpc_addr),
        sql: address::advertised(settings.advertise_sql_addr.as_deref(), listening.sql),
        http: listening
            .http
            .map_or_else(String::new, |http| address::advertised(None, http)),
        locality: settings.locality.to_string(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
    };
    let known = Store::identity_in(&*engine).map_err(StartError::Open)?;
    let me = watch::Sender::new(Identity {
        cluster: known.map(|identity| identity.cluster),
        store: known.map(|identity| identity.store),
        address: addresses.rpc.clone(),
    });
    let tls = listening.rpc_tls.clone();
    let mut setup = Setup::new(me.subscribe(), tls, settings.max_clock_offset, env.clone());
    setup.has_store = true;
    setup.region = settings.locality.region().map(str::to_owned);
    setup.limits.far_delay = settings.simulated_region_delay;
    let mut stray = setup.stray.subscribe();
    let cluster_version = setup.cluster_version.clone();
    let transport = RpcTransport::new(setup);
    let ears = Arc::new(Ears::default());
    let serving = RpcServer::serve(
        listening.rpc,
        Arc::clone(&transport),
        Arc::clone(&ears) as Arc<dyn Peer>,
        stop,
    );
    tokio::spawn(vital("rpc", serving));
    let peers = Arc::clone(&transport);
    let transport = transport as Arc<dyn Transport>;

    let lan = match settings.lan {
        true => Some(Arc::new(Lan::start().map_err(StartError::Cluster)?)),
        false => None,
    };
    let number = env.rng.next_u64();
    let announce = |member: Option<(u128, StoreId)>| -> Result<(), StartError> {
        let Some(lan) = &lan else {
            return Ok(());
        };
        let announcement = Announcement {
            node: number,
            cluster_name: settings.cluster_name.clone(),
            member,
            address: addresses.rpc.clone(),
        };
        lan.announce(&announcement).map_err(StartError::Cluster)
    };
    let options = Options {
        join: settings.join.clone(),
        lan: settings.lan,
        bootstrap: settings.bootstrap,
        cluster_name: settings.cluster_name.clone(),
        cluster: known.map(|identity| identity.cluster),
        address: addresses.rpc.clone(),
        own_addresses: vec![rpc_addr.to_string()],
        node: number,
        version: addresses.version.clone(),
    };
    let let_in = async |targets: &[String]| {
        let say = |text: &str| eprintln!("waiting to be let in: {text}");
        let identity = join(&*transport, env, targets, &addresses, &say)
            .await
            .map_err(|error| StartError::Cluster(error.to_string()))?;
        Store::join(&*engine, identity).map_err(StartError::Open)
    };
    let mut founds = options.beginning() == Beginning::Found;
    if founds && !settings.bootstrap && !listening.any_port {
        // Others may know this address as that of a member whose folder is gone.
        let called = async { stray.wait_for(Option::is_some).await.ok()?.clone() };
        let called = tokio::time::timeout(FOUNDER_LISTENS, called).await;
        if let Ok(Some(member)) = called {
            eprintln!(
                "the data folder is empty, and node {} of cluster {:032x} looks for a node at this address: this node \
                 joins that cluster, as a new node.\nHint: to found another cluster instead, start it with --bootstrap.",
                member.store, member.cluster
            );
            let_in(&[member.address]).await?;
            founds = false;
        }
    }
    if options.beginning() == Beginning::Search {
        announce(None)?;
        let world = World {
            env: env.clone(),
            transport: Arc::clone(&transport),
            kind: DISCOVERY,
            say: Box::new(|text| eprintln!("{text}")),
        };
        let search = Search::new(options, world, lan.clone());
        ears.hear(Arc::new(Searching(Arc::clone(&search))));
        match search.run().await {
            Outcome::Join(found) => let_in(&[found.address]).await?,
            Outcome::Found => {}
            Outcome::Stop(reason) => return Err(StartError::Cluster(reason)),
        }
    }

    let options = node::Options {
        gc_ttl: config.gc_ttl,
        keeps_recovery_point: true,
        locks: node::LockLimits {
            table_bytes: config.lock_memory_bytes(),
            ..Default::default()
        },
        max_clock_offset: settings.max_clock_offset,
        unavailable_after: settings.unavailable_after,
        scrub: ScrubOptions {
            bytes_a_second: config.scrub_bytes,
            ..ScrubOptions::default()
        },
        manager: ManagerOptions {
            membership: membership::service::Options {
                dead_millis: u64::try_from(settings.time_until_dead.as_millis())
                    .unwrap_or(u64::MAX),
                ..membership::service::Options::default()
            },
            shard_max_bytes: config.shard_max_bytes,
            cores: std::thread::available_parallelism().map_or(1, usize::from) as u32,
            ..ManagerOptions::default()
        },
        ..node::Options::default()
    };
    let was_recovered = node::recovery::was_recovered(&*engine).map_err(StartError::Open)?;
    let store = Store::open(engine, env.clone(), Arc::clone(&transport), options)
        .map_err(StartError::Open)?;
    let mut known_version = store.known_version();
    cluster_version.send_replace(*known_version.borrow_and_update());
    tokio::spawn(async move {
        while known_version.changed().await.is_ok() {
            cluster_version.send_replace(*known_version.borrow_and_update());
        }
    });
    let identity = store.identity();
    me.send_modify(|me| {
        me.cluster = Some(identity.cluster);
        me.store = Some(identity.store);
    });
    announce(Some((identity.cluster, identity.store)))?;
    let directory = GossipDirectory::start(
        identity.cluster,
        identity.store,
        env,
        Arc::clone(&transport),
        Part::Gossip as u8,
    );
    // Before the others are found: a node that has moved may be found by them only through this.
    let facts = facts(identity.store, &addresses, config, env);
    directory.publish(facts.clone());
    let instance = Arc::default();
    ears.hear(Arc::new(Taking {
        instance: Arc::clone(&instance),
        member: Member {
            cluster: identity.cluster,
            cluster_name: settings.cluster_name.clone(),
            store: identity.store,
            peers: Vec::new(),
        },
        store: store.peer(),
        directory: Arc::clone(&directory),
        list: node_list_of(identity.store, Arc::clone(&directory), Arc::clone(&ears)),
    }));
    let targets = resolve(&settings.join).await;
    tokio::spawn(look_again(
        Arc::downgrade(&store),
        settings.join.clone(),
        lan.clone(),
    ));
    store
        .find_cluster(&targets)
        .await
        .map_err(StartError::Open)?;
    // A restart does not settle the doubt.
    founds |= !settings.bootstrap
        && !was_recovered
        && identity.store == StoreId(1)
        && sql::peers::Peers::other_nodes(&*peers).is_empty();
    Ok(ClusterNode {
        store,
        directory,
        addresses,
        ears,
        peers,
        instance,
        doubt: Doubtful { founds, stray },
        facts,
        _lan: lan,
    })
}

/// Whether a node that has founded a cluster was to be a member of another one.
#[derive(Clone)]
pub struct Doubtful {
    founds: bool,
    stray: watch::Receiver<Option<Stray>>,
}

impl Doubtful {
    /// What is wrong, if something is.
    pub fn why(&self) -> Option<String> {
        let stray = self.stray.borrow();
        let stray = stray.as_ref().filter(|_| self.founds)?;
        Some(format!(
            "this node has founded a cluster of its own, since its data folder was empty, and node {} of cluster {:032x} looks for a \
             peer at its address. If this node was to be a member there, start it with an empty data folder and --join {}; if not, with --bootstrap",
            stray.store, stray.cluster, stray.address
        ))
    }

    /// Says it once it is so.
    pub async fn say(mut self) {
        while self.founds && self.stray.changed().await.is_ok() {
            if let Some(why) = self.why() {
                tracing::error!("{why}");
                return;
            }
        }
    }
}

/// Until the nodes of the cluster know each other again: looks up anew what `--join` names, and takes in who is seen on the
/// local network. After a move of all nodes this is all that is left to find them by.
async fn look_again(store: Weak<Store>, join: Vec<JoinAddress>, lan: Option<Arc<Lan>>) {
    let sightings = lan.as_ref().map(|lan| lan.sightings());
    loop {
        let mut found = Vec::new();
        let until = tokio::time::sleep(LOOK_AGAIN);
        tokio::pin!(until);
        while let Some(sightings) = &sightings {
            tokio::select! {
                () = &mut until => break,
                sighting = sightings.next() => match sighting {
                    Some(sighting) => found.push(sighting.address),
                    None => break,
                },
            }
        }
        until.await;
        found.extend(resolve(&join).await);
        match store.upgrade() {
            Some(store) if store.look_at(found) => {}
            _ => return,
        }
    }
}

/// The addresses behind what `--join` names, as far as they can be had now.
async fn resolve(join: &[JoinAddress]) -> Vec<String> {
    let mut targets = Vec::new();
    for address in join {
        if let Ok(found) = crate::discovery::dns::resolve(address).await {
            targets.extend(found);
        }
    }
    targets
}

fn facts(store: StoreId, addresses: &Addresses, config: &Config, env: &Env) -> NodeFacts {
    NodeFacts {
        store,
        incarnation: u64::try_from(env.clock.wall_micros()).unwrap_or(0),
        rpc_address: addresses.rpc.clone(),
        sql_address: addresses.sql.clone(),
        http_address: addresses.http.clone(),
        locality: config.cluster.locality.clone(),
        version: addresses.version.clone(),
        common_flags: format!(
            "--gc-ttl={:?} --shard-max-bytes={} --time-until-dead={:?}",
            config.gc_ttl, config.shard_max_bytes, config.cluster.time_until_dead
        ),
        cores: std::thread::available_parallelism().map_or(1, usize::from) as u64,
        started_at_micros: env.clock.wall_micros(),
        ..NodeFacts::default()
    }
}

/// Hands what peers send to whatever the node is at the time.
#[derive(Default)]
struct Ears(Mutex<Hearing>);

#[derive(Default)]
struct Hearing {
    listener: Option<Arc<dyn Peer>>,
    connected: BTreeSet<StoreId>,
}

impl Ears {
    fn hear(&self, listener: Arc<dyn Peer>) {
        let mut hearing = self.0.lock();
        for peer in &hearing.connected {
            listener.connected(*peer, true);
        }
        hearing.listener = Some(listener);
    }

    fn connected(&self) -> BTreeSet<StoreId> {
        self.0.lock().connected.clone()
    }

    fn listener(&self) -> Option<Arc<dyn Peer>> {
        self.0.lock().listener.clone()
    }
}

impl Peer for Ears {
    fn message(&self, from: StoreId, message: Bytes) {
        if let Some(listener) = self.listener() {
            listener.message(from, message);
        }
    }

    fn call(&self, from: Option<StoreId>, request: Bytes) -> BoxFuture<Bytes> {
        match self.listener() {
            Some(listener) => listener.call(from, request),
            None => nothing(),
        }
    }

    fn challenge(&self, from: StoreId) -> Bytes {
        self.listener()
            .map_or_else(Bytes::new, |listener| listener.challenge(from))
    }

    fn prove(&self, peer: StoreId, challenge: Bytes) -> Result<Bytes, Doubt> {
        let listener = self.listener().ok_or(Doubt::NotYet)?;
        listener.prove(peer, challenge)
    }

    fn admit(&self, from: StoreId, proof: Option<Bytes>) -> Result<(), Doubt> {
        let listener = self.listener().ok_or(Doubt::NotYet)?;
        listener.admit(from, proof)
    }

    fn connected(&self, peer: StoreId, connected: bool) {
        let mut hearing = self.0.lock();
        match connected {
            true => hearing.connected.insert(peer),
            false => hearing.connected.remove(&peer),
        };
        if let Some(listener) = &hearing.listener {
            listener.connected(peer, connected);
        }
    }
}

/// What is not understood is answered by nothing.
fn nothing() -> BoxFuture<Bytes> {
    Box::pin(std::future::ready(Bytes::new()))
}

/// The byte that says whom a call is for, and the rest.
fn split(mut request: Bytes) -> Option<(u8, Bytes)> {
    let kind = *request.first()?;
    request.advance(1);
    Some((kind, request))
}

/// A node that is in no cluster yet.
struct Searching(Arc<Search>);

impl Peer for Searching {
    fn message(&self, _from: StoreId, _message: Bytes) {}

    fn call(&self, _from: Option<StoreId>, request: Bytes) -> BoxFuture<Bytes> {
        match split(request) {
            Some((DISCOVERY, question)) => {
                let answer = self.0.answer(&question).unwrap_or_default();
                Box::pin(std::future::ready(answer))
            }
            _ => nothing(),
        }
    }

    fn connected(&self, _peer: StoreId, _connected: bool) {}

    fn prove(&self, _peer: StoreId, _challenge: Bytes) -> Result<Bytes, Doubt> {
        Err(Doubt::NotYet)
    }

    fn admit(&self, _from: StoreId, _proof: Option<Bytes>) -> Result<(), Doubt> {
        Err(Doubt::NotYet)
    }
}

/// A member.
struct Taking {
    instance: Arc<OnceLock<Weak<Instance>>>,
    member: Member,
    store: Arc<dyn Peer>,
    directory: Arc<GossipDirectory>,
    list: NodeList,
}

impl Peer for Taking {
    fn message(&self, from: StoreId, message: Bytes) {
        if Part::of(&message) == Some(Part::Gossip) {
            self.directory.message(from, &message.slice(1..));
        } else if Part::of(&message) == Some(Part::Sessions) {
            if let Some(instance) = self.instance.get().and_then(Weak::upgrade) {
                instance.hear(&message);
            }
        } else {
            self.store.message(from, message);
        }
    }

    fn call(&self, from: Option<StoreId>, request: Bytes) -> BoxFuture<Bytes> {
        if Part::of(&request) == Some(Part::Sessions) {
            return match from.and(self.instance.get()).and_then(Weak::upgrade) {
                Some(instance) => instance.answer_peer(request),
                None => nothing(),
            };
        }
        if Part::of(&request) != Some(Part::Discovery) {
            return self.store.call(from, request);
        }
        if request.first() == Some(&node_list::QUESTION) {
            return Box::pin(std::future::ready(node_list::answer(&(self.list)())));
        }
        let Some(question) = Question::decode(&request.slice(1..)) else {
            return nothing();
        };
        let nodes = self.directory.nodes();
        let peers = nodes.values().map(|facts| facts.rpc_address.clone());
        let member = Member {
            peers: peers.collect(),
            ..self.member.clone()
        };
        Box::pin(std::future::ready(member.answer(&question).encode()))
    }

    fn connected(&self, peer: StoreId, connected: bool) {
        self.directory.connected(peer, connected);
        self.store.connected(peer, connected);
    }

    fn challenge(&self, from: StoreId) -> Bytes {
        self.store.challenge(from)
    }

    fn prove(&self, peer: StoreId, challenge: Bytes) -> Result<Bytes, Doubt> {
        self.store.prove(peer, challenge)
    }

    fn admit(&self, from: StoreId, proof: Option<Bytes>) -> Result<(), Doubt> {
        self.store.admit(from, proof)
    }
}

//! One machine of the cluster: its disk, and the process on it, if one runs.

use super::client::{Board, Gateway};
use super::guest::Seat;
use super::strike::After;
use super::{LOOK_NANOS, World, operator, regions};
use crate::checker::lease;
use crate::executor::NodeId;
use crate::faulty_engine::{FaultyEngine, Plan};
use crate::network::SimTransport;
use bytes::Bytes;
use consensus::{GroupId, LogStore, Membership};
use futures::future::{Either, select};
use membership::facts::{Directory, NodeFacts};
use membership::gossip::GossipDirectory;
use node::observe::{GroupView, Observer};
use node::{Addresses, Identity, Store, manager};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::{Bound, RangeBounds};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use storage::{Engine, Keyspace, SimDisk};
use types::env::{BoxFuture, Doubt, Env, Peer, Transport};
use types::service::Part;
use types::{Error, SqlState, StoreId};

/// A process that could not start, as its disk was full, tries again after this.
const RETRY_NANOS: u64 = 200_000_000;
/// The group of the first shard.
const FIRST_GROUP: GroupId = GroupId(1);

/// How long a process looks for a cluster before it looks up anew where nodes are.
const LOOK_UP: Duration = Duration::from_secs(2);

/// Where nodes are, as a directory of names knows it.
pub(super) type Names = Arc<Mutex<BTreeMap<NodeId, String>>>;

pub(super) struct Host {
    node: NodeId,
    disk: SimDisk,
    pub(super) address: String,
    moves: u64,
    pub(super) running: Option<Running>,
    /// It founds the cluster if it finds nothing on its disk.
    founds: bool,
    /// For how long it is away if it dies by itself.
    pub(super) away_nanos: u64,
    pub(super) lives: u64,
    /// Its disk was put back from an older copy, and its process has not found out yet.
    is_old: bool,
}

/// A process on a copy of a node's disk, beside the node.
pub(super) struct Twin {
    node: NodeId,
    engine: Arc<FaultyEngine>,
}

pub(super) struct Running {
    pub(super) engine: Arc<FaultyEngine>,
    /// Set once it serves.
    store: Option<Arc<Store>>,
    progress: Arc<Mutex<Progress>>,
    /// A clean shutdown has come to its end.
    shut_down: Arc<AtomicBool>,
}

/// How far a process is.
#[derive(Default)]
enum Progress {
    #[default]
    Starting,
    Serves(Arc<Store>),
    Failed(Error),
}

impl Host {
    pub(super) fn new(node: NodeId) -> Host {
        Host {
            node,
            disk: SimDisk::new(),
            address: format!("n{}", node.0),
            moves: 0,
            running: None,
            // The first one, and only on its first disk.
            founds: node == NodeId(1),
            away_nanos: 0,
            lives: 0,
            is_old: false,
        }
    }

    pub(super) fn copy_disk(&self) -> SimDisk {
        self.disk.copy()
    }

    /// The members of a shard, as far as this disk knows; `None`: or if they change.
    fn members(&self, shard: GroupId) -> Option<Membership> {
        let log = LogStore::load(shard, &self.disk).ok()??;
        let members = log.membership();
        (!members.is_joint()).then(|| members.clone())
    }

    /// All versions of all rows. None of them is so old that a sweep removes it.
    fn contents(&self) -> BTreeMap<(Keyspace, Bytes), Bytes> {
        let snapshot = self.disk.snapshot();
        let all_of = |keyspace| {
            let all = (Bound::Unbounded, Bound::Unbounded);
            let rows = snapshot.scan(keyspace, all, false);
            rows.filter_map(move |row| row.ok().map(|(key, value)| ((keyspace, key), value)))
        };
        let rows = [Keyspace::Data, Keyspace::History].map(all_of);
        rows.into_iter().flatten().collect()
    }
}

impl World {
    /// Starts the process of a node, unless it runs.
    pub(super) fn start(&mut self, node: NodeId) {
        if self.host(node).running.is_some() {
            return;
        }
        let host = self.host(node);
        host.lives += 1;
        let (disk, address, founds) = (host.disk.clone(), host.address.clone(), host.founds);
        let mut process = self.process(node, disk, address, Arc::clone(&self.board));
        process.founds = founds;
        let engine = Arc::clone(&process.engine);
        let progress = Arc::new(Mutex::new(Progress::Starting));
        let env = process.env.clone();
        let told = Arc::clone(&progress);
        env.spawn.spawn(
            "process",
            Box::pin(async move {
                let end = process.start().await;
                *told.lock() = match end {
                    Ok(store) => Progress::Serves(store),
                    Err(error) => Progress::Failed(error),
                };
            }),
        );
        self.host(node).running = Some(Running {
            engine,
            store: None,
            progress,
            shut_down: Arc::default(),
        });
    }

    fn process(
        &self,
        node: NodeId,
        disk: SimDisk,
        address: String,
        board: Arc<Mutex<Board>>,
    ) -> Process {
        let machines = self.executor.machines().clone();
        let engine = FaultyEngine::new(disk, Plan::default());
        let locality = match self.has_regions() {
            true => format!("region={}", regions::NAMES[regions::region_of(node)]),
            false => String::new(),
        };
        Process {
            node,
            locality,
            engine: Arc::new(engine.on(machines.clone(), node)),
            env: machines.env(node),
            transport: self.network.start(node, &address),
            address,
            targets: Arc::clone(&self.names),
            founds: false,
            options: self.options,
            board,
        }
    }

    /// Whether a disk may be copied and used again: all is well, and no other copy is in use.
    pub(super) fn can_be_copied(&self) -> bool {
        self.nodes().count() >= 3 && self.twin.is_none() && self.is_formed()
    }

    /// Whether every other disk says that this copy of a node's is out of date. If one did not, nothing could tell the copy
    /// from the node before a crash.
    pub(super) fn is_known_as_copy(&self, node: NodeId, copy: &SimDisk) -> bool {
        let others = self.hosts.iter().filter(|host| host.node != node);
        let mut disks = others.map(|host| host.disk.copy());
        self.can_be_copied()
            && disks.all(|disk| node::lives::is_outdated(copy, &disk).unwrap_or(false))
    }

    /// The machine dies, and what comes back has its disk of before.
    pub(super) fn put_back(&mut self, node: NodeId, copy: SimDisk, away_nanos: u64) {
        self.crash(node, true, away_nanos, false);
        let host = self.host(node);
        host.disk = copy;
        host.is_old = true;
    }

    /// Starts a process on a copy of a node's disk, on a machine of its own.
    pub(super) fn start_twin(&mut self, of: NodeId, copy: SimDisk) {
        let node = NodeId(self.hosts.len() as u32 + 1);
        let address = format!("copy of n{}", of.0);
        // Clients do not know it.
        let process = self.process(node, copy, address, Arc::default());
        let engine = Arc::clone(&process.engine);
        let env = process.env.clone();
        let start = async move {
            // It serves nobody; what counts is what its peers make of it.
            let _store = process.start().await;
            std::future::pending::<()>().await;
        };
        env.spawn.spawn("clone", Box::pin(start));
        self.twin = Some(Twin { node, engine });
    }

    pub(super) fn end_twin(&mut self) {
        if let Some(Twin { node, engine }) = self.twin.take() {
            engine.kill();
            self.network.end(node, true);
            self.executor.machines().kill(node);
        }
    }

    /// Whether all nodes serve, and each shard has enough voters, and all of its members on their disks.
    pub(super) fn is_formed(&self) -> bool {
        let serve = self
            .hosts
            .iter()
            .all(|host| host.running.as_ref().is_some_and(Running::serves));
        let first = [FIRST_GROUP].into_iter();
        let mut shards = first.chain(self.watch.shards.iter().copied().map(GroupId));
        let sound = self.hosts.iter().all(|host| !host.is_old);
        serve && sound && shards.all(|shard| self.is_whole(shard))
    }

    fn is_whole(&self, shard: GroupId) -> bool {
        let exists = |host: &Host| matches!(LogStore::load(shard, &host.disk), Ok(Some(_)));
        if !self.hosts.iter().any(exists) {
            // It has become a part of another one.
            return true;
        }
        let holders: Vec<&Host> = self.hosts.iter().filter(|host| exists(host)).collect();
        let Some(members) = holders[0].members(shard) else {
            return false;
        };
        let voters = members.voters.len();
        voters >= self.options.manager.replication_factor
            && voters + members.learners.len() == holders.len()
            && (holders.iter()).all(|host| host.members(shard).as_ref() == Some(&members))
    }

    /// The process dies, `machine`: and with it all that it had not synced.
    /// `false`: there is none.
    pub(super) fn crash(
        &mut self,
        node: NodeId,
        machine: bool,
        away_nanos: u64,
        moves: bool,
    ) -> bool {
        let Some(running) = self.host(node).running.take() else {
            return false;
        };
        running.engine.kill();
        self.watch.ended(node);
        self.board.lock().gateways.remove(&node);
        self.network.end(node, machine);
        self.executor.machines().kill(node);
        drop(running);
        let mut dice = self.dice.fork();
        let host = self.host(node);
        host.disk.crash(|| dice.next_u64());
        if moves {
            host.moves += 1;
            host.address = format!("n{}.{}", node.0, host.moves);
            let address = host.address.clone();
            self.names.lock().insert(node, address);
        }
        let at = self.now() + away_nanos;
        self.later(at, After::Start(node));
        true
    }

    /// The machine dies, and what comes back has an empty disk.
    pub(super) fn lose_disk(&mut self, node: NodeId, away_nanos: u64) {
        self.crash(node, true, away_nanos, false);
        let host = self.host(node);
        let disk = std::mem::replace(&mut host.disk, SimDisk::new());
        host.founds = false;
        host.is_old = false;
        if let Ok(Some(lost)) = Store::identity_in(&disk) {
            let board = Arc::clone(&self.board);
            operator::give_up(
                lost.store,
                board,
                self.executor.machines(),
                self.dice.fork(),
            );
        }
    }

    /// Who holds some shard's lease.
    pub(super) fn holder(&mut self) -> Option<NodeId> {
        let mut claims = self.executor.machines().observe(|| self.claims());
        claims.retain(|claim| claim.lease_valid);
        let place = self.dice.below(claims.len() as u64) as usize;
        claims.get(place).map(|claim| NodeId(claim.node as u32))
    }

    /// `false`: it does not serve.
    pub(super) fn begin_shutdown(&mut self, node: NodeId) -> bool {
        let env = self.executor.machines().env(node);
        if let Some(running) = &self.host(node).running
            && let Some(store) = &running.store
        {
            let (store, done) = (Arc::clone(store), Arc::clone(&running.shut_down));
            env.spawn.spawn(
                "shutdown",
                Box::pin(async move {
                    store.give_up_leases().await;
                    store.shutdown().await;
                    done.store(true, Ordering::Relaxed);
                }),
            );
            return true;
        }
        false
    }

    /// Notices that a process has died or ended by itself.
    pub(super) fn look_after(&mut self, node: NodeId) -> Result<(), String> {
        let views = Some(Arc::clone(&self.watch.views)).filter(|_| !self.watch.ignores_logs);
        let host = self.host(node);
        let Some(running) = &mut host.running else {
            return Ok(());
        };
        let progress = std::mem::take(&mut *running.progress.lock());
        match progress {
            Progress::Starting => {}
            Progress::Serves(store) => {
                if let Some(views) = views {
                    store.observe(Arc::new(Views(node, views)));
                }
                running.store = Some(store);
            }
            Progress::Failed(error) if error.state == SqlState::DISK_FULL => {
                self.crash(node, false, RETRY_NANOS, false);
                return Ok(());
            }
            Progress::Failed(_) if running.engine.crashed() => {}
            Progress::Failed(error) if is_copy(&error) => return self.found_out(node),
            Progress::Failed(error) => {
                return Err(format!("node {} does not start: {error}", node.0));
            }
        }
        let store = running.store.as_ref();
        let failure = store.and_then(|store| store.failed().borrow().clone());
        if failure.is_some_and(|error| is_copy(&error)) {
            return self.found_out(node);
        }
        if running.engine.crashed() {
            let away = host.away_nanos;
            let machine = self.dice.percent(50);
            self.crash(node, machine, away, false);
        } else if running.shut_down.load(Ordering::Relaxed) {
            self.crash(node, false, LOOK_NANOS, false);
        }
        Ok(())
    }

    /// A process takes itself for a copy, and ends.
    fn found_out(&mut self, node: NodeId) -> Result<(), String> {
        if !self.host(node).is_old {
            return Err(format!("node {} takes itself for a copy", node.0));
        }
        self.count("older copies that found out");
        self.lose_disk(node, RETRY_NANOS);
        Ok(())
    }

    /// The leases that nodes hold at this moment.
    pub(super) fn claims(&self) -> Vec<lease::Claim> {
        let mut claims = Vec::new();
        for host in &self.hosts {
            let store = host
                .running
                .as_ref()
                .and_then(|running| running.store.as_ref());
            for lease in store.into_iter().flat_map(|store| store.leases()) {
                claims.push(lease::Claim {
                    node: u64::from(host.node.0),
                    shard: lease.shard.0,
                    lease_valid: lease.is_valid,
                    may_serve: lease.is_valid,
                    term: lease.term,
                });
            }
        }
        claims
    }
}

fn is_copy(error: &Error) -> bool {
    error.state == SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE
}

impl Running {
    fn serves(&self) -> bool {
        self.store.is_some()
    }
}

/// Keeps what stores show until the world looks.
struct Views(NodeId, Arc<Mutex<Vec<(NodeId, GroupView)>>>);

impl Observer for Views {
    fn group(&self, view: GroupView) {
        self.1.lock().push((self.0, view));
    }
}

/// What a process needs to start.
struct Process {
    node: NodeId,
    engine: Arc<FaultyEngine>,
    env: Env,
    transport: Arc<SimTransport>,
    address: String,
    locality: String,
    /// Where nodes are to be found, this one among them.
    targets: Names,
    founds: bool,
    options: node::Options,
    board: Arc<Mutex<Board>>,
}

impl Process {
    /// As the server does: joins, opens, finds the others, takes part.
    async fn start(self) -> types::Result<Arc<Store>> {
        let addresses = Addresses {
            rpc: self.address.clone(),
            locality: self.locality.clone(),
            ..Addresses::default()
        };
        if Store::identity_in(&*self.engine)?.is_none() && !self.founds {
            let identity = self.join(&addresses).await?;
            Store::join(&*self.engine, identity)?;
        }
        let (engine, env) = (self.engine.clone(), self.env.clone());
        let limits = crate::one_node::limits_for(self.options.parts);
        let store = Store::open(engine, env, self.transport.clone(), self.options)?;
        let identity = store.identity();
        let directory = GossipDirectory::start(
            identity.cluster,
            identity.store,
            &self.env,
            Arc::clone(&self.transport) as Arc<dyn Transport>,
            Part::Gossip as u8,
        );
        let facts = NodeFacts {
            store: identity.store,
            incarnation: u64::try_from(self.env.clock.wall_micros()).unwrap_or(0),
            rpc_address: addresses.rpc.clone(),
            ..NodeFacts::default()
        };
        directory.publish(facts);
        let guest_ears = Arc::default();
        let ears = Ears {
            guest: Arc::clone(&guest_ears),
            store: store.peer(),
            directory,
        };
        self.transport.serve(identity.store, Arc::new(ears));
        store.find_cluster(&self.others()).await?;
        let taking_part = store.take_part(addresses);
        let stays = Box::pin(async move {
            taking_part.await;
        });
        self.env.spawn.spawn("taking-part", stays);
        regions::make_tables_global(&*store.shards());
        let gateway = Gateway {
            coordinator: store.coordinator(limits),
            env: self.env.clone(),
            store: Arc::clone(&store),
        };
        let guest = self.board.lock().guest.clone();
        if let Some(guest) = guest {
            guest.start(Seat {
                env: self.env.clone(),
                store: Arc::clone(&store),
                coordinator: gateway.coordinator.clone(),
                transport: self.transport.clone(),
                ears: guest_ears,
            });
        }
        self.board.lock().gateways.insert(self.node, gateway);
        Ok(store)
    }
}

impl Process {
    /// Where the other nodes are, by what a directory of names would say now.
    fn others(&self) -> Vec<String> {
        let targets = self.targets.lock();
        let others = targets.values().filter(|at| **at != self.address);
        others.cloned().collect()
    }

    async fn join(&self, addresses: &Addresses) -> types::Result<Identity> {
        loop {
            // They may move while this one waits.
            let others = self.others();
            let joined = pin!(manager::join(
                &*self.transport,
                &self.env,
                &others,
                addresses,
                &|_| {}
            ));
            match select(joined, self.env.clock.sleep(LOOK_UP)).await {
                Either::Left((joined, _)) => {
                    return joined.map_err(|refused| Error::internal(refused.to_string()));
                }
                Either::Right(_) => {}
            }
        }
    }
}

/// Hands what peers send to the store or to the gossip, as the server does.
struct Ears {
    store: Arc<dyn Peer>,
    directory: Arc<GossipDirectory>,
    guest: Arc<OnceLock<Arc<dyn Peer>>>,
}

impl Ears {
    fn addressee(&self, frame: &[u8]) -> &dyn Peer {
        let guest = self
            .guest
            .get()
            .filter(|_| Part::of(frame) == Some(Part::Sessions));
        &**guest.unwrap_or(&self.store)
    }
}

impl Peer for Ears {
    fn message(&self, from: StoreId, message: Bytes) {
        match Part::of(&message) {
            Some(Part::Gossip) => self.directory.message(from, &message.slice(1..)),
            _ => self.addressee(&message).message(from, message),
        }
    }

    fn call(&self, from: Option<StoreId>, request: Bytes) -> BoxFuture<Bytes> {
        self.addressee(&request).call(from, request)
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

/// Processes that do not serve, or whose stores have failed, one a line.
pub(super) fn troubles(hosts: &[Host]) -> String {
    let troubles = hosts.iter().filter_map(|host| {
        let node = host.node.0;
        match &host.running {
            None => Some(format!("  node {node} does not run")),
            Some(running) => match &running.store {
                None => Some(format!("  node {node} starts")),
                Some(store) => {
                    let failure = store.failed().borrow().clone();
                    failure.map(|error| format!("  node {node} has failed: {error}"))
                }
            },
        }
    });
    troubles.collect::<Vec<_>>().join("\n")
}

pub(super) fn contents_are_equal(hosts: &[Host]) -> bool {
    let mut contents = hosts.iter().map(Host::contents);
    let first = contents.next();
    contents.all(|other| Some(&other) == first.as_ref())
}

/// The same where not all nodes have all shards.
pub(super) fn replicas_are_equal(hosts: &[Host]) -> bool {
    let mut copies = BTreeMap::<_, Vec<_>>::new();
    for host in hosts {
        let Some(store) = host.running.as_ref().and_then(|it| it.store.as_ref()) else {
            return false;
        };
        let contents = host.contents();
        for shard in store.descriptors() {
            let keyspaces = storage::mvcc::span_ranges(&shard.start, shard.end.as_deref());
            let is_inside = |(keyspace, key): &(Keyspace, Bytes)| {
                let mut ranges = keyspaces.iter();
                ranges.any(|(of, range)| of == keyspace && range.contains(key))
            };
            let rows = contents.iter().filter(|(key, _)| is_inside(key));
            let rows: Vec<_> = rows.map(|(key, it)| (key.clone(), it.clone())).collect();
            copies.entry(shard.id).or_default().push((shard, rows));
        }
    }
    copies.values().all(|copies| {
        copies.len() == copies[0].0.replicas.len() && copies.iter().all(|it| *it == copies[0])
    })
}

/// Rows that not all hosts have alike, the first few.
pub(super) fn differences(hosts: &[Host]) -> String {
    const SHOWN: usize = 5;
    let contents: Vec<_> = hosts.iter().map(Host::contents).collect();
    let mut keys: Vec<_> = contents.iter().flat_map(BTreeMap::keys).collect();
    keys.sort_unstable();
    keys.dedup();
    let differ = keys.into_iter().filter(|key| {
        let mut values = contents.iter().map(|rows| rows.get(*key));
        let first = values.next();
        values.any(|value| Some(value) != first)
    });
    let shown = differ.take(SHOWN).map(|key| {
        let values = hosts.iter().zip(&contents).map(|(host, rows)| {
            let value = rows.get(key).map(|v| v.escape_ascii().to_string());
            format!(
                "node {} {}",
                host.node.0,
                value.as_deref().unwrap_or("nothing")
            )
        });
        let values = values.collect::<Vec<_>>().join(", ");
        let (keyspace, key) = key;
        format!("  {keyspace:?} {}: {values}", key.escape_ascii())
    });
    shown.collect::<Vec<_>>().join("\n")
}

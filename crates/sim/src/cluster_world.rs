//! Some nodes, clients on all of them, a network, and everything that goes wrong with them.
//!
//! ```text
//!   start ──► clients work ──► faults strike ──► all faults end ──► all nodes serve, every client commits again
//!                                                                    │ within LIVENESS_NANOS
//!        check what clients were told ◄── read it all once more ◄── replicas are equal
//! ```
//!
//! The faults of a run are drawn from its seed before it begins ([`Fault`]): crashes of processes and machines,
//! stops, stalls, full and lost disks, machines that are cloned or put back from older copies, partitions, cuts of one direction, lease holders cut off, broken, slow and unruly
//! connections, clocks that are wrong within their bound, restarts at new addresses. Shards are split and merged all the while.
//!
//! Checked at every step: Raft's safety properties, and one lease holder per shard and moment. At the end: the
//! histories of all clients (see [`crate::checker`]), that the replicas hold the same, and that the shards cover all
//! keys, each once.

use crate::checker::{self, Checked, coverage};
use crate::dice::Dice;
use crate::executor::{Executor, NodeId, Step, mix};
use crate::network::{self, Network};
use crate::one_node::small_parts;
use client::{Board, Client, Manners};
use host::Host;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use strike::After;
use watch::Watch;

mod client;
mod faults;
pub mod guest;
mod history;
mod host;
#[cfg(test)]
mod load;
mod minimise;
pub mod neighbours;
mod operator;
mod options;
mod races;
mod regions;
#[cfg(test)]
mod rounds;
mod session;
#[cfg(test)]
mod stories;
mod strike;
pub mod survivors;
#[cfg(test)]
mod tests;
mod watch;
mod workload;

pub use faults::{Fault, Way};
pub use minimise::minimise;
pub use options::{Bug, Options, Report, Violation};

const MILLI: u64 = 1_000_000;
const SECOND: u64 = 1000 * MILLI;

/// Once all faults have ended, every client must have committed something within this virtual time.
const LIVENESS_NANOS: u64 = 30 * SECOND;
/// And then the replicas must be equal within this.
const CONVERGENCE_NANOS: u64 = 30 * SECOND;
/// A map that is not told within this is asked for again.
const MAP_NANOS: u64 = 5 * SECOND;
/// Between two looks at whether something has come true.
const LOOK_NANOS: u64 = 50 * MILLI;

/// With one of so many seeds a few statements a second are load for which shards are split and moved, and soon merged again.
const EAGER_SEEDS: u64 = 4;

/// Runs the world of this seed.
pub fn run(seed: u64, options: &Options) -> Result<Report, Violation> {
    let mut world = World::of_run(seed, options);
    world.play().map_err(|what| world.violation(what))
}

/// Rounds and logs so short that much happens in little time.
fn store_options(dice: &mut Dice, copies: u32, bug: Bug) -> node::Options {
    let mut options = node::Options {
        broken_skip_sync: bug == Bug::SkipSync,
        broken_skip_offset: bug == Bug::SkipOffset,
        broken_skip_readers: bug == Bug::SkipReaders,
        broken_trust_copies: bug == Bug::TrustCopies,
        broken_skip_announcements: bug == Bug::SkipAnnouncements,
        ..node::Options::default()
    };
    options.manager.round = Duration::from_millis(200);
    options.manager.membership.join_millis = 200;
    // Sometimes whoever is away for long is replaced without being asked for.
    options.manager.membership.dead_millis = [3000, 300_000][dice.below(2) as usize];
    options.manager.replication_factor = copies as usize;
    options.log.log_entries = 8 + dice.below(100) as usize;
    options.parts = small_parts(options.log.log_entries);
    // Clients pause so long that there are moments without a commit.
    options.read_leases = shard::read_leases::Options {
        reads: 1 + dice.below(3) as u32,
        quiet: Duration::from_millis(dice.below(10)),
        life: Duration::from_millis(50 + dice.below(1000)),
    };
    options
}

/// Runs one seed after the other with a bug. The first violation that it shows, and none if so many seeds do not.
pub fn prove(bug: Bug, seeds: Range<u64>, options: &Options) -> Option<Violation> {
    let options = Options {
        bug,
        regions: options.regions || bug == Bug::SkipAnnouncements,
        races: options.races || matches!(bug, Bug::SkipValidation | Bug::SkipEntryLocks),
        ..options.clone()
    };
    // A node that meets what cannot be may panic.
    let run = |seed| std::panic::catch_unwind(|| run(seed, &options).err());
    seeds.into_iter().find_map(|seed| {
        run(seed).unwrap_or_else(|_| {
            Some(Violation {
                seed,
                at_nanos: 0,
                what: "a node panics".to_owned(),
                faults: Vec::new(),
            })
        })
    })
}

struct World {
    seed: u64,
    dice: Dice,
    executor: Executor,
    network: Network,
    hosts: Vec<Host>,
    twin: Option<host::Twin>,
    names: host::Names,
    board: Arc<Mutex<Board>>,
    clients: u64,
    faults: VecDeque<(u64, Fault)>,
    struck: Vec<(u64, Fault)>,
    effects: BTreeMap<&'static str, u64>,
    after: BTreeMap<(u64, u64), After>,
    /// Faults are counted from here.
    began_nanos: u64,
    fault_nanos: u64,
    payers: u64,
    options: node::Options,
    watch: Watch,
    steps: u64,
    next_id: u64,
}

impl World {
    fn new(seed: u64, options: &Options) -> World {
        let mut dice = Dice::new(seed);
        let copies = if options.regions { 3 } else { options.nodes };
        let store_options = store_options(&mut dice, copies, options.bug);
        let executor = Executor::new(dice.fork());
        let machines = executor.machines().clone();
        let network = Network::new(machines, dice.fork(), network::Options::default());
        let mut drawn = faults::draw(&mut dice.fork(), options.nodes, options.fault_nanos);
        if options.regions {
            regions::cut_between_regions(&mut drawn, options.nodes);
        }
        if options.races {
            let (nodes, until) = (options.nodes, options.fault_nanos);
            races::draw_borders(&mut drawn, &mut dice.fork(), nodes, until);
        }
        let faults = options.faults.clone().unwrap_or(drawn);
        let hosts: Vec<Host> = (1..=options.nodes)
            .map(|node| Host::new(NodeId(node)))
            .collect();
        let names = (1..).map(NodeId).zip(&hosts);
        let names = names.map(|(node, host)| (node, host.address.clone()));
        let mut world = World {
            seed,
            executor,
            network,
            names: Arc::new(Mutex::new(names.collect())),
            hosts,
            twin: None,
            board: Arc::default(),
            clients: 0,
            faults: faults.into(),
            struck: Vec::new(),
            effects: BTreeMap::new(),
            after: BTreeMap::new(),
            began_nanos: 0,
            fault_nanos: options.fault_nanos,
            payers: options.payers,
            options: store_options,
            watch: Watch::default(),
            steps: 0,
            next_id: 0,
            dice,
        };
        world.board.lock().has_races = options.races;
        world.board.lock().bug = options.bug;
        if options.regions {
            world.board.lock().has_regions = true;
            world.spread_out();
        }
        world
    }

    fn of_run(seed: u64, options: &Options) -> World {
        let mut world = World::new(seed, options);
        world.options.keeps_recovery_point = true;
        if seed % EAGER_SEEDS == EAGER_SEEDS - 1 {
            world.options.manager.size_round = Duration::from_secs(1);
            world.options.manager.load = node::manager::LoadOptions {
                busy_share: 0.0001,
                hot_for: Duration::from_millis(400),
                quiet_for: Duration::from_secs(1),
                follow_after: Duration::from_millis(400),
            };
        }
        world
    }

    fn play(&mut self) -> Result<Report, String> {
        self.set_clocks();
        for node in self.nodes() {
            self.start(node);
        }
        let manners = Manners {
            pause_nanos: [20, 100, 500][self.dice.below(3) as usize] * MILLI,
            reads_percent: [0, 0, 80][self.dice.below(3) as usize],
            patience_nanos: 5 * SECOND,
            pays: false,
        };
        // Over regions it takes seconds until all is in its place: the faults would be over by then.
        let put_off = self.has_regions().then(|| std::mem::take(&mut self.faults));
        // Sometimes faults strike while the cluster is being made.
        if self.dice.percent(80) {
            self.await_formation()?;
        }
        if let Some(faults) = put_off {
            self.give_homes()?;
            self.faults = faults;
        }
        // A race takes two.
        let least = if self.board.lock().has_races { 2 } else { 1 };
        for _ in 0..least + self.dice.below(6) {
            self.start_client(manners);
        }
        for _ in 0..self.payers {
            self.start_client(Manners {
                pause_nanos: 5 * MILLI,
                pays: true,
                ..manners
            });
        }
        self.suffer_faults()?;
        let healed = self.now();
        self.await_progress()?;
        let recovery_nanos = self.now() - healed;
        self.stop_clients(manners)?;
        if self.has_regions() {
            self.await_placement()?;
        }
        self.await_equal_replicas()?;
        self.await_free_locks()?;
        self.read_everything(manners)?;
        let map = self.check_map()?;
        self.report(recovery_nanos, map)
    }

    /// From now until all faults have ended.
    fn suffer_faults(&mut self) -> Result<(), String> {
        self.begin_faults();
        self.run_until(self.began_nanos + self.fault_nanos)?;
        self.end_faults();
        Ok(())
    }

    fn begin_faults(&mut self) {
        self.began_nanos = self.now();
        for (at, _) in &mut self.faults {
            *at += self.began_nanos;
        }
    }

    fn violation(&mut self, what: String) -> Violation {
        Violation {
            seed: self.seed,
            at_nanos: self.now(),
            what,
            faults: std::mem::take(&mut self.struck),
        }
    }

    fn now(&self) -> u64 {
        self.executor.machines().now_nanos()
    }

    fn nodes(&self) -> impl Iterator<Item = NodeId> + use<> {
        (1..=self.hosts.len() as u32).map(NodeId)
    }

    fn host(&mut self, node: NodeId) -> &mut Host {
        &mut self.hosts[node.0 as usize - 1]
    }

    /// Every clock is a little wrong.
    fn set_clocks(&mut self) {
        for node in self.nodes() {
            let error = self.dice.below(20_000) as i64 - 10_000;
            let drift = self.dice.below(100) as i32 - 50;
            self.executor.machines().set_clock(node, |clock, now| {
                clock.set_wall_error(now, error);
                clock.set_drift(now, drift);
            });
        }
    }

    fn start_client(&mut self, manners: Manners) {
        self.clients += 1;
        let board = Arc::clone(&self.board);
        let machines = self.executor.machines();
        Client::start(self.clients, board, machines, self.dice.fork(), manners);
    }

    fn later(&mut self, at_nanos: u64, after: After) {
        self.next_id += 1;
        self.after.insert((at_nanos, self.next_id), after);
    }

    /// Lets the world go on, with what goes wrong in it.
    fn run_until(&mut self, until_nanos: u64) -> Result<(), String> {
        while self.now() < until_nanos {
            let fault = self.faults.front().map(|(at, _)| *at);
            let after = self.after.keys().next().map(|(at, _)| *at);
            let next = fault.into_iter().chain(after).chain([until_nanos]).min();
            let next = next.unwrap_or(until_nanos);
            while self.now() < next {
                self.step(next)?;
            }
            let now = self.now();
            while let Some((at, fault)) = self.faults.pop_front_if(|(at, _)| *at <= now) {
                self.struck.push((at - self.began_nanos, fault.clone()));
                tracing::info!(target: "sim", %fault, "a fault strikes");
                self.strike(fault);
            }
            while let Some(first) = self.after.first_entry()
                && first.key().0 <= now
            {
                let after = first.remove();
                tracing::info!(target: "sim", ?after, "follows");
                self.follow(after);
            }
        }
        Ok(())
    }

    fn step(&mut self, limit_nanos: u64) -> Result<(), String> {
        self.steps += 1;
        if let Step::Polled(node) = self.executor.step_until(limit_nanos)
            && self.nodes().any(|it| it == node)
        {
            self.look_after(node)?;
            if self.steps.is_multiple_of(1 + self.watch.skipped_steps) {
                let claims = self.executor.machines().observe(|| self.claims());
                self.watch.look(self.now(), &claims)?;
            }
        }
        match self.board.lock().history.unexpected.take() {
            Some(what) => Err(what),
            None => Ok(()),
        }
    }

    /// All faults end: whoever is away comes back, and nothing else goes wrong.
    fn end_faults(&mut self) {
        tracing::info!(target: "sim", "all faults end");
        self.faults.clear();
        self.after.clear();
        self.network.heal_all();
        self.end_twin();
        for node in self.nodes() {
            self.executor.machines().stop(node, false);
            if let Some(running) = &self.host(node).running {
                running.engine.be_well();
            }
            self.start(node);
        }
    }

    /// Runs until `done`, for no longer than this.
    fn run_until_done(
        &mut self,
        most_nanos: u64,
        mut done: impl FnMut(&mut World) -> bool,
    ) -> Result<bool, String> {
        let end = self.now() + most_nanos;
        while self.now() < end {
            if done(self) {
                return Ok(true);
            }
            self.run_until(self.now() + LOOK_NANOS)?;
        }
        Ok(done(self))
    }

    fn await_formation(&mut self) -> Result<(), String> {
        match self.run_until_done(LIVENESS_NANOS, |world| world.is_formed())? {
            true => Ok(()),
            false => Err("the nodes do not make a cluster".to_owned()),
        }
    }

    /// All nodes serve, and every client has committed something.
    fn await_progress(&mut self) -> Result<(), String> {
        let before = self.board.lock().progress.clone();
        let idle = |world: &World| -> Vec<u64> {
            let board = world.board.lock();
            let idle = before
                .iter()
                .filter(|(id, count)| board.progress[id] <= **count);
            idle.map(|(id, _)| *id).collect()
        };
        let silent = |world: &World| -> Vec<u32> {
            let board = world.board.lock();
            let silent = world
                .nodes()
                .filter(|node| !board.gateways.contains_key(node));
            silent.map(|node| node.0).collect()
        };
        let done = |world: &mut World| idle(world).is_empty() && silent(world).is_empty();
        if self.run_until_done(LIVENESS_NANOS, done)? {
            return Ok(());
        }
        let errors = self.board.lock().history.told.errors.clone();
        Err(format!(
            "{} s after the last fault clients {:?} of {} have not committed anything and nodes {:?} do not serve; \
             errors so far: {errors:?}\n{}\n{}",
            LIVENESS_NANOS / SECOND,
            idle(self),
            self.clients,
            silent(self),
            self.watch.describe(),
            host::troubles(&self.hosts)
        ))
    }

    fn stop_clients(&mut self, manners: Manners) -> Result<(), String> {
        self.board.lock().stopped = true;
        let longest = 2 * (manners.patience_nanos + manners.pause_nanos);
        let clients = self.clients;
        let ended = |world: &mut World| world.board.lock().ended == clients;
        match self.run_until_done(longest, ended)? {
            true => Ok(()),
            false => Err("a client does not end".to_owned()),
        }
    }

    fn await_equal_replicas(&mut self) -> Result<(), String> {
        let equal = |world: &mut World| match world.has_regions() {
            true => host::replicas_are_equal(&world.hosts),
            false => host::contents_are_equal(&world.hosts),
        };
        match self.run_until_done(CONVERGENCE_NANOS, equal)? {
            true => Ok(()),
            false => Err(format!(
                "{} s after the last write the replicas still differ:\n{}\n{}\n{}",
                CONVERGENCE_NANOS / SECOND,
                host::differences(&self.hosts),
                self.watch.describe(),
                host::troubles(&self.hosts)
            )),
        }
    }

    /// Whatever became of the clients' transactions, nobody waits for a lock, and nobody has one.
    fn await_free_locks(&mut self) -> Result<(), String> {
        let counts = |world: &World| -> Vec<(u32, (usize, usize))> {
            let board = world.board.lock();
            let gateways = board.gateways.iter();
            let counts = gateways.map(|(node, gateway)| (node.0, gateway.store.lock_counts()));
            counts.filter(|(_, counts)| *counts != (0, 0)).collect()
        };
        let free = |world: &mut World| counts(world).is_empty();
        match self.run_until_done(CONVERGENCE_NANOS, free)? {
            true => Ok(()),
            false => Err(format!(
                "{} s after the last transaction there are locks; by node, keys and waiters: {:?}; errors: {:?}",
                CONVERGENCE_NANOS / SECOND,
                counts(self),
                self.board.lock().history.told.errors
            )),
        }
    }

    /// One more client reads all that there is, on every node.
    fn read_everything(&mut self, manners: Manners) -> Result<(), String> {
        {
            let mut board = self.board.lock();
            board.stopped = false;
            board.ended = 0;
        }
        self.clients += 1;
        let board = Arc::clone(&self.board);
        let machines = self.executor.machines();
        Client::start_reader(self.clients, board, machines, self.dice.fork(), manners);
        let ended = |world: &mut World| world.board.lock().ended == 1;
        let sightings = self.board.lock().history.sightings.len() as u64;
        match self.run_until_done(LIVENESS_NANOS + sightings * SECOND, ended)? {
            true => Ok(()),
            false => Err("what was written cannot be read".to_owned()),
        }
    }

    /// The shards, as their replicas know them and as the rows say, cover all keys, each once. Rows follow replicas, so
    /// it is looked until that is so.
    fn check_map(&mut self) -> Result<Checked, String> {
        let end = self.now() + LIVENESS_NANOS;
        loop {
            operator::look_at_map(&self.board);
            let nodes = self.hosts.len();
            let told = |world: &mut World| world.board.lock().maps.len() >= nodes;
            let left = end.saturating_sub(self.now());
            if !self.run_until_done(left.min(MAP_NANOS), told)? {
                if self.now() < end {
                    // A node that was asked has ended since: it was about to start again when the faults ended.
                    continue;
                }
                let told = self.board.lock().maps.len();
                return Err(format!(
                    "the map is told by {told} nodes:\n{}\n{}",
                    self.watch.describe(),
                    host::troubles(&self.hosts)
                ));
            }
            match self.compare_maps() {
                Err(_) if self.now() < end => self.run_until(self.now() + LOOK_NANOS)?,
                compared => return compared,
            }
        }
    }

    fn compare_maps(&self) -> Result<Checked, String> {
        let board = self.board.lock();
        let broken = |broken: checker::Broken| broken.to_string();
        let checked = coverage::check(&board.descriptors).map_err(broken)?;
        for map in &board.maps {
            let map = map.as_ref().map_err(|error| error.to_string())?;
            let rows = coverage::check(map).map_err(broken)?;
            if rows.count("shards") != checked.count("shards") {
                return Err(format!(
                    "the rows of the map say {rows}, the replicas {checked}"
                ));
            }
        }
        Ok(checked)
    }

    fn report(&mut self, recovery_nanos: u64, map: Checked) -> Result<Report, String> {
        let board = self.board.lock();
        let mut checked = board.history.check().map_err(|broken| broken.to_string())?;
        checked.extend(self.watch.checked());
        checked.push(("map", map));
        let told = &board.history.told;
        let stats = self.network.stats();
        let mut effects = std::mem::take(&mut self.effects);
        effects.insert("messages that arrived twice", stats.messages_twice);
        effects.insert("shards that were split", board.splits);
        effects.insert("shards that became parts of others", board.merges);
        let stores = board.gateways.values();
        let by_read_lease = stores.map(|gateway| gateway.store.read_lease_snapshots());
        effects.insert("snapshots by read lease", by_read_lease.sum());
        if board.has_regions {
            let stores = board.gateways.values();
            let standing = stores.map(|gateway| gateway.store.standing_lease_snapshots());
            effects.insert("snapshots by standing lease", standing.sum());
            effects.insert("snapshots read again", board.history.sightings_checked);
        }
        effects.insert("messages that arrived out of order", stats.messages_late);
        Ok(Report {
            seed: self.seed,
            trace_hash: mix(self.executor.trace_hash(), told.hash),
            steps: self.steps,
            virtual_nanos: self.executor.machines().now_nanos(),
            faults: self.struck.len() as u64,
            effects,
            lives: self.hosts.iter().map(|host| host.lives).sum(),
            acknowledged: told.acknowledged,
            refused: told.refused,
            unknown: told.unknown,
            errors: told.errors.clone(),
            recovery_nanos,
            network: stats,
            checked,
        })
    }
}

impl Drop for World {
    fn drop(&mut self) {
        // Nodes hold the network, and the network holds nodes.
        self.end_twin();
        for node in self.nodes() {
            self.network.end(node, true);
        }
        self.board.lock().gateways.clear();
    }
}

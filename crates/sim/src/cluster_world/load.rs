//! Load that moves, stays and goes, and what the cluster makes of it. Rounds and averages take as long as in a real cluster.

use super::client::Gateway;
use super::*;
use bytes::Bytes;
use node::manager::{ClusterState, MoveRow, Report};
use sharding::ShardId;
use sharding::shard_map::FIRST_SHARD;
use std::sync::atomic::{AtomicU32, Ordering};
use txn::kv::{Isolation, LockMode, ReadScope, Span, WaitPolicy};
use types::Result;

const ONE: NodeId = NodeId(1);
const ROWS: u32 = 3000;
/// Rows that have load at a time.
const HOT_ROWS: u32 = 600;
/// In place of the first of them: there is no load.
const NOWHERE: u32 = u32::MAX;
const MINUTE: u64 = 60 * SECOND;

fn key(row: u32) -> Bytes {
    let prefix = types::key::index_prefix(500, 1);
    [&prefix[..], &row.to_be_bytes()].concat().into()
}

async fn write(gateway: &Gateway, rows: Range<u32>, bytes: usize) -> Result<()> {
    let mut txn = gateway.coordinator.begin(Isolation::ReadCommitted, false);
    for key in rows.map(key) {
        txn.lock(&key, LockMode::Update, WaitPolicy::NoWait).await?;
        txn.put(key, vec![b'v'; bytes])?;
    }
    txn.commit().await.map(drop)
}

async fn read(gateway: &Gateway, row: u32) -> Result<()> {
    let mut txn = gateway.coordinator.begin(Isolation::ReadCommitted, true);
    let (start, end) = (key(row), key(row + 1));
    let spans = [Span { start, end }];
    txn.begin_statement(ReadScope::Spans(&spans)).await?;
    txn.get(&key(row)).await.map(drop)
}

/// Forty statements a second, a tenth of them writes. So few would be uneven by chance, so they go round in even strides.
async fn client(gateway: Gateway, first_hot: Arc<AtomicU32>) {
    for count in 0u32.. {
        gateway.env.clock.sleep(Duration::from_millis(25)).await;
        let Some(first) = Some(first_hot.load(Ordering::Relaxed)).filter(|it| *it != NOWHERE)
        else {
            continue;
        };
        let row = |turn: u32| first + turn % HOT_ROWS * 371 % HOT_ROWS;
        // A statement may fail while its lease moves.
        let _ = match count % 11 {
            0 => write(&gateway, row(count / 11)..row(count / 11) + 1, 8).await,
            _ => read(&gateway, row(count)).await,
        };
    }
}

impl World {
    /// Three copies on so many nodes, which are busy with a few dozen statements a second.
    fn for_load(nodes: u32, change: impl FnOnce(&mut node::Options)) -> World {
        let options = Options {
            nodes,
            faults: Some(Vec::new()),
            ..Options::default()
        };
        let mut world = World::new(1, &options);
        world.watch.ignores_logs = true;
        world.watch.skipped_steps = 16;
        world.options = node::Options::default();
        world.options.manager.load.busy_share = 0.0005;
        change(&mut world.options);
        for node in world.nodes() {
            world.start(node);
        }
        world.await_formation().expect("a cluster");
        world.pass(10 * SECOND);
        world
    }

    /// A table, and a client on every node. Returns where their load lies.
    fn start_load(&mut self) -> Arc<AtomicU32> {
        self.carry_out(ONE, async |gateway| write(&gateway, 0..ROWS, 8).await);
        self.pass(30 * SECOND);
        let first_hot = Arc::new(AtomicU32::new(0));
        for node in self.nodes() {
            self.begin(node, |gateway| client(gateway, Arc::clone(&first_hot)));
        }
        first_hot
    }

    fn state(&mut self) -> ClusterState {
        let node = *self.board.lock().gateways.keys().next().expect("one runs");
        self.carry_out(node, async |gateway| gateway.store.cluster_state().await)
    }

    /// The greatest load of a node, divided by the mean.
    fn imbalance(&mut self) -> f64 {
        let reports = self.state().reports;
        let loads = || reports.values().map(|report| report.load());
        loads().fold(0.0, f64::max) * reports.len() as f64 / loads().sum::<f64>()
    }

    fn shards(&mut self) -> usize {
        let reports = self.state().reports;
        let replicas = reports.values().flat_map(|report| &report.replicas);
        replicas.filter(|replica| replica.leads).count()
    }

    /// The first node whose report is as wanted.
    fn node_with(&self, state: &ClusterState, wanted: impl Fn(&Report) -> bool) -> NodeId {
        let mut reports = state.reports.iter();
        let (store, _) = reports.find(|(_, it)| wanted(it)).expect("there is one");
        let gateways = self.board.lock().gateways.clone();
        let mut nodes = gateways.into_iter();
        let found = nodes.find(|(_, it)| it.store.identity().store == *store);
        found.expect("it runs").0
    }

    /// The last move for which this holds, as soon as there is one.
    fn await_move(&mut self, wanted: impl Fn(&MoveRow) -> bool) -> MoveRow {
        for _ in 0..150 {
            if let Some(row) = self.state().moves.into_iter().rfind(&wanted) {
                return row;
            }
            self.pass(200 * MILLI);
        }
        panic!("no such move: {:#?}", self.state().moves)
    }

    fn assert_balanced(&mut self) {
        let (imbalance, moves) = (self.imbalance(), self.state().moves);
        assert!(imbalance <= 1.2, "{imbalance} after {moves:#?}");
    }
}

#[test]
fn a_hotspot_that_moves_is_spread_within_30_seconds_and_steady_load_moves_nothing() {
    let quiet_for = Duration::from_secs(90);
    let mut world = World::for_load(3, |it| it.manager.load.quiet_for = quiet_for);
    let first_hot = world.start_load();
    for first in [0, 2000, 1000] {
        first_hot.store(first, Ordering::Relaxed);
        let before = world.shards();
        world.pass(30 * SECOND);
        world.assert_balanced();
        let more = world.shards() - before;
        assert!((2..=20).contains(&more), "{more} more shards");
    }
    // The shards of the earlier hotspots become one again; those that have load stay.
    world.pass(2 * MINUTE);
    let (moves, shards) = (world.state().moves, world.shards());
    let is_merge = |row: &MoveRow| row.reason.contains("were split is gone");
    assert!(moves.iter().any(is_merge) && shards <= 22, "{moves:#?}");

    // The last merges come, and shift load, which some more moves may make up for.
    world.pass(2 * MINUTE);
    let all = world.state().moves;
    let (settled, later) = (all.len(), &all[moves.len()..]);
    let others = later.iter().filter(|row| !is_merge(row));
    assert!(others.count() <= 6, "{later:#?}");

    world.pass(crate::share_of(10 * MINUTE));
    assert_eq!(world.state().moves[settled..], []);
    world.assert_balanced();
}

#[test]
fn leases_follow_a_single_gateway_and_are_spread_once_all_nodes_have_clients() {
    let mut world = World::for_load(3, |_| {});
    world.carry_out(ONE, async |gateway| {
        write(&gateway, 0..ROWS, 8).await?;
        for row in [0, HOT_ROWS / 3, 2 * HOT_ROWS / 3] {
            gateway.store.split_at(key(row), "a test").await?;
        }
        Ok(())
    });
    world.pass(30 * SECOND);
    let clients: Vec<_> = world
        .nodes()
        .map(|node| (node, Arc::new(AtomicU32::new(NOWHERE))))
        .collect();
    for (node, first_hot) in &clients {
        for _ in 0..3 {
            world.begin(*node, |gateway| client(gateway, Arc::clone(first_hot)));
        }
    }
    for (node, first_hot) in &clients {
        first_hot.store(0, Ordering::Relaxed);
        world.pass(30 * SECOND);
        let state = world.state();
        let leads_the_table = |report: &Report| {
            let mut replicas = report.replicas.iter();
            replicas.all(|it| it.leads || it.descriptor.id == FIRST_SHARD)
        };
        assert_eq!(world.node_with(&state, leads_the_table), *node);
        assert_eq!(world.shards(), 4, "{:#?}", state.moves);
        world.pass(MINUTE);
        first_hot.store(NOWHERE, Ordering::Relaxed);
        world.pass(MINUTE);
        assert_eq!(world.state().moves[state.moves.len()..], []);
    }
    for (_, first_hot) in &clients {
        first_hot.store(0, Ordering::Relaxed);
    }
    world.pass(30 * SECOND);
    world.assert_balanced();
}

#[test]
fn a_shard_is_split_between_the_rows_of_its_gateways_for_as_long_as_they_use_them() {
    let mut world = World::for_load(3, |it| {
        // The shard has a third of the load from which it would be split for balance.
        it.manager.load.busy_share = 0.055 / f64::from(it.manager.cores);
        it.manager.load.quiet_for = Duration::from_secs(20);
    });
    world.carry_out(ONE, async |gateway| write(&gateway, 0..ROWS, 8).await);
    world.pass(30 * SECOND);
    let first_of = |node: NodeId| (node.0 - 1) * 1024;
    let mut places = Vec::new();
    for node in world.nodes() {
        let first_hot = Arc::new(AtomicU32::new(first_of(node)));
        world.begin(node, |gateway| client(gateway, Arc::clone(&first_hot)));
        places.push(first_hot);
    }
    world.pass(30 * SECOND);
    let state = world.state();
    assert_eq!(world.shards(), 3, "{:#?}", state.moves);
    for node in world.nodes() {
        let ends = [0, HOT_ROWS - 1].map(|row| key(first_of(node) + row));
        let leads_them = |report: &Report| {
            let mut led = report.replicas.iter().filter(|it| it.leads);
            led.any(|it| ends.iter().all(|key| it.descriptor.holds(key)))
        };
        assert_eq!(world.node_with(&state, leads_them), node);
    }
    world.pass(MINUTE);
    assert_eq!(world.state().moves[state.moves.len()..], []);

    places
        .iter()
        .for_each(|it| it.store(NOWHERE, Ordering::Relaxed));
    world.pass(2 * MINUTE);
    assert_eq!(world.shards(), 1, "{:#?}", world.state().moves);
}

/// Locks its own row and one that all want, in another shard, in either order. So some always wait for one that a lull keeps out.
async fn crossing_client(gateway: Gateway, own: u32, failures: Arc<AtomicU32>) {
    for count in own.. {
        let mut txn = gateway.coordinator.begin(Isolation::ReadCommitted, false);
        let work = async {
            for row in [[own, ROWS], [ROWS, own]][count as usize % 2] {
                let policy = WaitPolicy::Wait {
                    deadline_nanos: None,
                };
                txn.lock(&key(row), LockMode::Update, policy).await?;
                txn.put(key(row), vec![b'v'])?;
                gateway.env.clock.sleep(Duration::from_millis(5)).await;
            }
            txn.commit().await
        };
        failures.fetch_add(work.await.is_err().into(), Ordering::Relaxed);
    }
}

#[test]
fn a_lease_follows_its_clients_at_no_cost_to_their_transactions() {
    let mut world = World::for_load(3, |_| {});
    world.carry_out(ONE, async |gateway| {
        gateway.store.split_at(key(0), "a test").await?;
        gateway.store.split_at(key(ROWS), "a test").await
    });
    world.pass(30 * SECOND);
    let state = world.state();
    let manager = world.node_with(&state, |it| Some(it.store) == state.manager.map(|it| it.0));
    let failures = Arc::new(AtomicU32::new(0));
    for own in 0..12 {
        world.begin(manager, |it| {
            crossing_client(it, own, Arc::clone(&failures))
        });
    }
    world.pass(40 * SECOND);
    let moves = world.state().moves;
    let has_followed = |row: &MoveRow| row.reason.starts_with("clients") && row.state == "done";
    assert!(moves.iter().any(has_followed), "{moves:#?}");
    assert_eq!(failures.load(Ordering::Relaxed), 0);
}

/// The successor's election takes two slow syncs, and no other replica stands meanwhile.
#[test]
fn busy_leases_go_around_over_slow_disks_and_no_transaction_fails() {
    let mut world = World::for_load(3, |_| {});
    world.carry_out(ONE, async |gateway| {
        gateway.store.split_at(key(0), "a test").await?;
        gateway.store.split_at(key(ROWS), "a test").await
    });
    let (nodes, failures) = (Vec::from_iter(world.nodes()), Arc::new(AtomicU32::new(0)));
    for (own, node) in (0..6).zip(nodes.iter().cycle()) {
        world.begin(*node, |it| crossing_client(it, own, Arc::clone(&failures)));
    }
    for (turn, node) in (0..45).zip(nodes.iter().cycle()) {
        world.pass(SECOND / 2 + turn * MILLI);
        world.strike(Fault::HandOver { node: *node });
        for _ in 0..20 {
            for node in nodes.iter().copied() {
                // In turn each is the slowest, and hears of the election while it syncs.
                let pace = (u64::from(node.0) + turn / 3) % 3;
                let (sync, nanos) = (true, [5, 30, 60][pace as usize] * MILLI);
                world.strike(Fault::Stall { node, sync, nanos });
            }
            world.pass(15 * MILLI);
        }
    }
    assert_eq!(failures.load(Ordering::Relaxed), 0);
}

#[test]
fn a_node_that_is_slow_to_stop_gets_no_lease_back() {
    let mut world = World::for_load(3, |_| {});
    world.carry_out(ONE, async |gateway| {
        for row in 0..8 {
            gateway.store.split_at(key(row), "a test").await?;
        }
        Ok(())
    });
    world.pass(30 * SECOND);
    let leases = world.carry_out(ONE, async |gateway| {
        let before = gateway.store.lease_count();
        gateway.store.give_up_leases().await;
        gateway.env.clock.sleep(Duration::from_secs(10)).await;
        Ok((before, gateway.store.lease_count()))
    });
    assert_eq!(leases, (3, 0));
}

/// A replica that begins with a copy takes all others for holders of read leases, also the one whose place it gets.
#[test]
fn a_shard_does_not_stand_still_when_its_lease_follows_a_new_replica() {
    let mut world = World::for_load(4, |_| {});
    let longest = Arc::new(AtomicU32::new(0));
    for row in 0..12 {
        let longest = Arc::clone(&longest);
        world.begin(ONE, move |gateway| async move {
            let clock = &gateway.env.clock;
            for _ in 0..200 {
                let began = clock.monotonic_nanos();
                write(&gateway, row..row + 1, 8).await.expect("a commit");
                let millis = (clock.monotonic_nanos() - began) / MILLI;
                longest.fetch_max(millis as u32, Ordering::Relaxed);
                clock.sleep(Duration::from_millis(100)).await;
            }
        });
    }
    world.carry_out(ONE, async |gateway| {
        for row in 1..12 {
            gateway.store.split_at(key(row), "a test").await?;
        }
        Ok(())
    });
    world.pass(20 * SECOND);
    let reports = world.state().reports;
    let leads = |report: &Report| report.replicas.iter().any(|it| it.leads);
    assert!(reports.len() == 4 && reports.values().all(leads));
    let longest = longest.load(Ordering::Relaxed);
    assert!(longest < 700, "{longest} ms");
}

#[test]
fn five_nodes_share_a_hotspot() {
    let mut world = World::for_load(5, |_| {});
    world.start_load();
    world.pass(30 * SECOND);
    world.assert_balanced();
}

#[test]
fn the_next_manager_merges_what_was_split_once_its_load_has_been_gone_for_minutes() {
    let mut world = World::for_load(3, |_| {});
    let first_hot = world.start_load();
    world.pass(30 * SECOND);
    first_hot.store(NOWHERE, Ordering::Relaxed);
    let shards = world.shards();
    assert!(shards > 2, "{shards}");

    let manager = world.state().manager.expect("one is in charge");
    world.kill(NodeId(manager.0 as u32), 10 * SECOND);
    world.pass(4 * MINUTE);
    assert_eq!(world.shards(), shards);
    world.pass(3 * MINUTE);
    assert_eq!(world.shards(), 1, "{:#?}", world.state().moves);
}

#[test]
fn nothing_is_split_on_one_node_nor_by_another_strategy() {
    for (nodes, strategy) in [(1, "load"), (3, "even")] {
        let copies = nodes as usize;
        let mut world = World::for_load(nodes, |it| it.manager.replication_factor = copies);
        world.carry_out(ONE, async |it| it.store.set_strategy(strategy).await);
        world.start_load();
        world.pass(30 * SECOND);
        let state = world.state();
        let most = state.reports.values().map(|report| report.load());
        assert!(most.fold(0.0, f64::max) > 0.001);
        assert_eq!((state.strategy.name(), world.shards()), (strategy, 1));
    }
}

#[test]
fn shards_are_split_and_merged_for_load_under_faults() {
    let mut reasons = Vec::new();
    for seed in (1..=3).map(|n| n * EAGER_SEEDS - 1) {
        let mut world = World::of_run(seed, &Options::default());
        let played = world.play();
        played.unwrap_or_else(|what| panic!("{}", world.violation(what)));
        world.pass(30 * SECOND);
        let done = world.state().moves.into_iter();
        reasons.extend(done.filter(|it| it.state == "done").map(|it| it.reason));
    }
    for wanted in ["load: shard", "the load for which they were split"] {
        let is_there = reasons.iter().any(|reason| reason.starts_with(wanted));
        assert!(is_there, "{wanted}: {reasons:#?}");
    }
}

#[test]
fn a_repair_is_cancelled_and_its_copy_ends_when_the_lost_node_returns() {
    const MEBIBYTES: u32 = 40;
    let mut world = World::for_load(4, |options| {
        options.manager.membership.dead_millis = 5000;
        options.log.log_entries = 8;
    });
    world.carry_out(ONE, async |gateway| {
        for row in 0..4 * MEBIBYTES {
            write(&gateway, row..row + 1, 256 << 10).await?;
        }
        Ok(())
    });
    let state = world.state();
    let spare = world.node_with(&state, |it| it.replicas.is_empty());
    let leader = world.node_with(&state, |it| it.replicas.iter().any(|replica| replica.leads));
    let lost = world.node_with(&state, |it| {
        it.replicas.iter().any(|replica| !replica.leads)
    });
    // Four pieces of the copy in a second.
    let slow = 250 * MILLI;
    world.network.slow_down(leader, spare, slow..slow + 1);
    world.kill(lost, 10 * MINUTE);
    let is_new = |row: &MoveRow| state.moves.iter().all(|old| old.number != row.number);
    let repair = world.await_move(|row| is_new(row) && row.reason.starts_with("repair"));
    world.pass(2 * SECOND);
    world.start(lost);

    let ended = world.await_move(|row| row.number == repair.number && row.ended.is_some());
    assert_eq!(ended.state, "cancelled: 3 of 3 replicas are good again");
    world.pass(SECOND);
    let sent = world.network.stats().call_bytes;
    world.pass(10 * SECOND);
    assert!(world.network.stats().call_bytes - sent < 1 << 20);
    let reports = world.state().reports;
    let replicas = reports.values().flat_map(|report| &report.replicas);
    let members: Vec<usize> = replicas.map(|it| it.descriptor.replicas.len()).collect();
    assert_eq!(members, [3, 3, 3]);
}

#[test]
fn a_new_manager_cancels_a_repair_that_the_one_before_ordered() {
    let mut world = World::for_load(4, |options| {
        options.manager.membership.dead_millis = 5000;
        options.log.log_entries = 8;
    });
    let large = world.carry_out(ONE, async |gateway| {
        let split = gateway.store.split_at(key(0), "a test").await?;
        for row in 0..160 {
            write(&gateway, row..row + 1, 256 << 10).await?;
        }
        Ok(split.shard)
    });
    world.pass(30 * SECOND);
    let state = world.state();
    let role_in = |report: &Report, shard: ShardId| {
        let replica = report.replicas.iter().find(|it| it.descriptor.id == shard);
        replica.map(|it| it.leads)
    };
    let spare = world.node_with(&state, |it| role_in(it, large).is_none());
    let leader = world.node_with(&state, |it| role_in(it, large) == Some(true));
    let manager = world.node_with(&state, |it| role_in(it, FIRST_SHARD) == Some(true));
    let lost = world.node_with(&state, |it| {
        role_in(it, large) == Some(false) && role_in(it, FIRST_SHARD) != Some(true)
    });
    assert_ne!(manager, leader, "leases are in balance");
    let slow = 250 * MILLI;
    world.network.slow_down(leader, spare, slow..slow + 1);
    world.kill(lost, 10 * MINUTE);
    let is_new = |row: &MoveRow| state.moves.iter().all(|old| old.number != row.number);
    let repair = world.await_move(|row| is_new(row) && row.shard == large.0);
    world.pass(2 * SECOND);
    let leases = world.carry_out(manager, async |gateway| {
        gateway.store.give_up_leases().await;
        Ok(gateway.store.lease_count())
    });
    assert_eq!(leases, 0);
    world.start(lost);

    let ended = world.await_move(|row| row.number == repair.number && row.ended.is_some());
    assert_eq!(ended.state, "cancelled: by a later manager");
}

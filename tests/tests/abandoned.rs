//! Some of five stores are lost for good, in virtual time: while rows are written, borders move, and a survivor lags.

use bytes::Bytes;
use futures::FutureExt;
use futures::future::select;
use node::{Addresses, Options, Store};
use sharding::{ShardDescriptor, ShardMap};
use sim::executor::{Machines, NodeId};
use sim::network::{self, Network};
use sim::{Dice, Executor};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use storage::SimDisk;
use txn::Limits;
use txn::kv::{Isolation, LockMode, ReadScope, WaitPolicy};
use types::env::{BoxFuture, Env};
use types::key::index_prefix;
use types::{Result, StoreId};

const STORY_NANOS: u64 = 300_000_000_000;
/// With it, the replica that has missed splits is cut into three heirs.
const FIRST_SEED: u64 = 12;
/// The first keys of the shards.
const BORDERS: [u8; 6] = [0, 10, 20, 30, 40, 50];

struct World {
    machines: Machines,
    env: Env,
    network: Network,
    disks: BTreeMap<StoreId, SimDisk>,
    stores: BTreeMap<StoreId, Arc<Store>>,
}

fn key(number: u8) -> Bytes {
    [&index_prefix(100, 1)[..], &[number]].concat().into()
}

fn machine(name: StoreId) -> NodeId {
    NodeId(name.0 as u32)
}

fn addresses(name: StoreId) -> Addresses {
    Addresses {
        rpc: format!("n{name}"),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        ..Addresses::default()
    }
}

fn homes(shard: &ShardDescriptor) -> Vec<StoreId> {
    shard.replicas.iter().map(|it| it.store).collect()
}

/// `ABANDONED_SEEDS=100` tells it more often.
fn tell<F: Future<Output = ()> + Send + 'static>(story: fn(World) -> F) {
    let seeds = std::env::var("ABANDONED_SEEDS").map_or(1, |it| it.parse().expect("a number"));
    for seed in FIRST_SEED..FIRST_SEED + seeds {
        println!("seed {seed}");
        let mut executor = Executor::new(Dice::new(seed));
        let machines = executor.machines().clone();
        let (task, mut end) = World::new(machines.clone()).then(story).remote_handle();
        machines.env(NodeId(0)).spawn.spawn("story", Box::pin(task));
        while (&mut end).now_or_never().is_none() {
            assert!(machines.now_nanos() < STORY_NANOS, "the story does not end");
            executor.step();
        }
        (0..=5).for_each(|node| machines.kill(NodeId(node)));
    }
}

impl World {
    async fn new(machines: Machines) -> World {
        let mut world = World {
            env: machines.env(NodeId(0)),
            network: Network::new(machines.clone(), Dice::new(1), network::Options::default()),
            machines,
            disks: BTreeMap::new(),
            stores: BTreeMap::new(),
        };
        for name in (1..=5).map(StoreId) {
            let disk = SimDisk::new();
            if name.0 > 1 {
                let transport = world.network.start(machine(name), &addresses(name).rpc);
                let first = ["n1".to_owned()];
                let joined =
                    node::manager::join(&*transport, &world.env, &first, &addresses(name), &|_| {})
                        .await;
                Store::join(&disk, joined.unwrap()).unwrap();
                world.kill(name);
            }
            world.disks.insert(name, disk);
            world.start(name);
        }
        for border in BORDERS {
            world.any().split_at(key(border), "a test").await.unwrap();
        }
        world.pass(15_000).await;
        world
    }

    fn start(&mut self, name: StoreId) {
        let (env, disk) = (
            self.machines.env(machine(name)),
            Arc::new(self.disks[&name].clone()),
        );
        let transport = self.network.start(machine(name), &addresses(name).rpc);
        let mut options = Options::default();
        options.manager.membership.dead_millis = 20_000;
        let store = Store::open(disk, env.clone(), transport.clone(), options).unwrap();
        transport.serve(name, store.peer());
        self.stores.insert(name, Arc::clone(&store));
        let life = async move {
            store.find_cluster(&["n1".to_owned()]).await.unwrap();
            store.take_part(addresses(name)).await;
        };
        env.spawn.spawn("life", Box::pin(life));
    }

    fn kill(&mut self, name: StoreId) {
        self.network.end(machine(name), false);
        self.machines.kill(machine(name));
        self.stores.remove(&name);
    }

    fn any(&self) -> &Store {
        self.stores.values().next().unwrap()
    }

    fn pass(&self, millis: u64) -> BoxFuture<()> {
        self.env.clock.sleep(Duration::from_millis(millis))
    }

    /// Waits until each key has three replicas that agree, and no store has any other.
    async fn settled(&self) -> ShardMap {
        let deadline = self.machines.now_nanos() + STORY_NANOS / 3;
        loop {
            let mut all = Vec::from_iter(self.stores.values().flat_map(|it| it.descriptors()));
            let replicas = all.len();
            all.sort_by_key(|it| it.id);
            all.dedup();
            if replicas == all.len() * 3
                && all.iter().all(|it| it.replicas.len() == 3)
                && let Ok(map) = ShardMap::new(all.clone())
            {
                return map;
            }
            assert!(
                self.machines.now_nanos() < deadline,
                "{replicas} of {all:?}"
            );
            self.pass(200).await;
        }
    }

    /// A shard's first key, two of its stores that the system shard can do without, and its third.
    async fn victims(&self) -> (u8, [StoreId; 2], StoreId) {
        let map = self.settled().await;
        let system = homes(map.lookup(b""));
        let found = BORDERS.into_iter().find_map(|border| {
            let mut stores = homes(map.lookup(&key(border)));
            stores.sort_by_key(|it| system.contains(it));
            (!system.contains(&stores[0])).then_some((border, [stores[0], stores[1]], stores[2]))
        });
        found.expect("shards are spread")
    }

    async fn write(&self, keys: &[u8], value: u8) -> Result<()> {
        let mut txn = self
            .any()
            .coordinator(Limits::default())
            .begin(Isolation::ReadCommitted, false);
        txn.begin_statement(ReadScope::system()).await?;
        for number in keys {
            let wait = WaitPolicy::Wait {
                deadline_nanos: None,
            };
            txn.lock(&key(*number), LockMode::Update, wait).await?;
            txn.put(key(*number), vec![value])?;
        }
        txn.commit().await.map(drop)
    }

    /// Every store reads this value under these keys; 0: none.
    async fn expect(&self, keys: &[u8], value: u8) {
        for store in self.stores.values() {
            let mut txn = store
                .coordinator(Limits::default())
                .begin(Isolation::ReadCommitted, true);
            txn.begin_statement(ReadScope::All).await.unwrap();
            for number in keys {
                let found = txn.get(&key(*number)).await.unwrap();
                assert_eq!(found.map_or(0, |it| it[0]), value, "key {number}");
            }
        }
    }
}

#[test]
fn shards_go_on_after_an_interrupted_run_and_the_lost_stay_out() {
    tell(|mut world| async move {
        let (border, lost, survivor) = world.victims().await;
        let refusal = world.any().check_abandon(&lost).await.unwrap_err();
        assert!(refusal.message.ends_with("is not lost"), "{refusal}");
        // Every follower has the entries by then, and does not know yet that they are committed.
        world.write(&BORDERS, 1).await.unwrap();
        world.pass(70).await;
        world.write(&[border + 1], 1).await.unwrap();
        world.pass(70).await;
        lost.into_iter().for_each(|it| world.kill(it));
        world.pass(3000).await;
        let refusal = world.any().check_abandon(&lost[..1]).await.unwrap_err();
        assert_eq!(refusal.message, format!("node {} does not answer", lost[1]));

        let plan = world.any().check_abandon(&lost).await.unwrap();
        assert!(plan.iter().any(|it| it.start == key(border)));
        let cut_short = world.pass(2500 + world.env.rng.next_u64() % 2000);
        select(pin!(world.any().abandon(&lost, &plan)), cut_short).await;
        world.kill(survivor);
        world.start(survivor);
        world.pass(4000).await;
        // Together they are a majority of the old shard.
        for store in lost {
            world.start(store);
        }
        let _returned = lost.map(|it| world.stores.remove(&it));
        world.pass(3000).await;

        world.any().abandon(&lost, &plan).await.unwrap();
        world.expect(&BORDERS, 1).await;
        world.expect(&[border + 1], 1).await;
        world.settled().await;
        while world.write(&BORDERS, 2).await.is_err() {}
        world.expect(&BORDERS, 2).await;
        assert_eq!(world.any().check_abandon(&lost).await.unwrap(), []);
        while world.stores.values().any(|it| it.gone() != lost.into()) {
            world.pass(200).await;
        }
    });
}

#[test]
fn a_survivor_that_has_missed_splits_gives_only_the_keys_that_no_shard_has() {
    tell(|mut world| async move {
        let (border, lost, survivor) = world.victims().await;
        let keys = Vec::from_iter(border..border + 10);
        world.write(&keys, 1).await.unwrap();
        world.pass(1000).await;
        world.kill(survivor);
        world.pass(3000).await;
        for at in &keys[1..] {
            world.any().split_at(key(*at), "a test").await.unwrap();
        }
        while world.write(&keys, 2).await.is_err() {}
        // Until its outcome is applied, the parts that lack it would roll it back.
        world.pass(500).await;
        // Some of the parts get a replica elsewhere, and the others do not.
        let has_part =
            |store: &Store, at: u8| store.descriptors().iter().any(|it| it.start == key(at));
        let others = Vec::from_iter(
            world
                .stores
                .values()
                .filter(|it| !lost.contains(&it.identity().store))
                .cloned(),
        );
        let is_copied = |at: u8| others.iter().any(|it| has_part(it, at));
        while keys.iter().filter(|at| is_copied(**at)).count() < 4 {
            world.pass(5).await;
        }
        lost.into_iter().for_each(|it| world.kill(it));
        world.start(survivor);
        world.pass(5000).await;

        let plan = world.any().check_abandon(&lost).await.unwrap();
        let lost_span = |at: u8| plan.iter().find(|it| it.has_keys_under(&key(at)));
        world.any().abandon(&lost, &plan).await.unwrap();
        world.settled().await;
        for at in keys {
            let value = match lost_span(at).map(|it| it.survivor) {
                Some(Some((store, _))) if store == survivor => 1,
                // Where the first part lives, it has dismissed the survivor's replica or replaced it by a copy.
                Some(None) if lost_span(border).is_none() => 0,
                _ => 2,
            };
            world.expect(&[at], value).await;
        }
    });
}

#[test]
fn two_runs_at_once_close_what_splits_merges_and_commits_have_left_open() {
    tell(|mut world| async move {
        let (border, lost, _) = world.victims().await;
        let (kept, written) = ([border, border + 6], BORDERS.map(|it| it + 7));
        world.write(&kept, 1).await.unwrap();
        let borders = async {
            loop {
                let _ = world.any().split_at(key(border + 5), "a test").await;
                let _ = world.any().merge_at(key(border + 5), "a test").await;
                world.pass(1).await;
            }
        };
        let commits = async {
            loop {
                let _ = world.write(&written, 1).await;
                world.pass(100).await;
            }
        };
        let loss = world.pass(200 + world.env.rng.next_u64() % 500);
        select(loss, select(Box::pin(borders), Box::pin(commits))).await;
        lost.into_iter().for_each(|it| world.kill(it));
        world.pass(3000).await;

        let runs = world
            .stores
            .values()
            .take(2)
            .map(|it| it.abandon(&lost, &[]));
        let ends = futures::future::join_all(runs).await;
        assert_eq!(ends.iter().flatten().count(), 1, "{ends:?}");
        world.settled().await;
        world.expect(&kept, 1).await;
        while world.write(&written, 2).await.is_err() {}
        world.expect(&written, 2).await;
    });
}

#[test]
fn keys_without_a_replica_start_empty_only_as_planned() {
    tell(|mut world| async move {
        let map = world.settled().await;
        let (system, of) = (homes(map.lookup(b"")), |at| homes(map.lookup(&key(at))));
        let is_apart = |at: &u8| of(*at).iter().filter(|it| system.contains(it)).count() == 1;
        let border = BORDERS
            .into_iter()
            .find(is_apart)
            .expect("shards are spread");
        let lost = of(border);
        world.write(&BORDERS, 1).await.unwrap();
        for store in &lost {
            world.kill(*store);
        }
        world.pass(3000).await;

        let refusal = world.any().abandon(&lost, &[]).await.unwrap_err();
        assert!(refusal.message.contains("no replica left"), "{refusal}");
        let plan = world.any().check_abandon(&lost).await.unwrap();
        world.any().abandon(&lost, &plan).await.unwrap();
        world.expect(&[border], 0).await;
        while world.write(&BORDERS, 2).await.is_err() {}
        world.expect(&BORDERS, 2).await;
    });
}

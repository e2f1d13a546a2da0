use super::*;
use crate::rebalance::tests::{run, shard, store, view};
use crate::{Policy, ShardLoad, StoreState, plan_moves};
use sharding::{RegionGoal, Survive};

const KEPT_FOR: Duration = Duration::from_secs(300);

/// Six shards whose leases are spread over three stores.
struct Cluster {
    view: ClusterView,
    clients: Clients,
    seconds: u64,
}

impl Cluster {
    fn new() -> Cluster {
        let shards = (2..8).map(|id| shard(id, &[id, id + 1, id + 2].map(|it| 1 + it % 3)));
        let stores = (1..=3).map(|id| store(id, "z")).collect();
        Cluster {
            view: view(stores, shards.collect()),
            clients: Clients::new(Duration::from_secs(5), KEPT_FOR),
            seconds: 0,
        }
    }

    /// A round in each second, while all shards have this gateway with this share, or no load. Returns the leases that moved.
    fn pass(&mut self, seconds: u64, gateway: Option<(u64, f64)>) -> usize {
        let mut moved = 0;
        for _ in 0..seconds {
            self.seconds += 1;
            let mut busiest = BTreeMap::new();
            for shard in &mut self.view.shards {
                (shard.clients, shard.load) = (None, ShardLoad::default());
                if let Some((store, share)) = gateway {
                    let store = StoreId(store);
                    shard.load.lease = 0.1;
                    busiest.insert(shard.id, Busiest { store, share });
                }
            }
            (self.clients).observe(&mut self.view, &busiest, self.seconds * 1000);
            moved += run(&mut self.view, &Policy::default()).len();
        }
        moved
    }

    fn leases_at(&self, store: u64) -> usize {
        let shards = self.view.shards.iter();
        shards.filter(|it| it.lease == Some(StoreId(store))).count()
    }
}

#[test]
fn leases_go_to_a_gateway_that_lasts_and_stay_through_noise_and_pauses() {
    let mut cluster = Cluster::new();
    for gateway in [Some((1, 1.0)), None, Some((1, 1.0)), Some((2, 1.0))] {
        assert_eq!(cluster.pass(4, gateway), 0, "too short");
    }
    assert_eq!(cluster.pass(60, Some((3, 0.65))), 0, "too little");
    assert_eq!(cluster.pass(6, Some((3, 0.75))), 4);
    assert_eq!(cluster.leases_at(3), 6);
    for gateway in [Some((3, 0.55)), None, Some((3, 0.55))] {
        assert_eq!(cluster.pass(200, gateway), 0);
    }
    assert_eq!(
        cluster.pass(5, Some((3, 0.45))),
        4,
        "they are spread by load"
    );

    cluster.pass(6, Some((1, 1.0)));
    assert_eq!(cluster.leases_at(1), 6);
    cluster.pass(299, None);
    assert!(!cluster.clients.is_due(cluster.seconds * 1000));
    assert!(cluster.clients.is_due((cluster.seconds + 1) * 1000));
    cluster.pass(1, None);
    assert_eq!(cluster.leases_at(1), 2, "they are spread by number");
}

#[test]
fn a_lease_that_cannot_go_to_its_gateway_keeps_its_load() {
    let away = |view: &mut ClusterView| {
        view.shards[0].goal = Some(Box::new(RegionGoal {
            home: "elsewhere".to_owned(),
            regions: vec!["elsewhere".to_owned()],
            survive: Survive::Zone,
            everywhere: false,
        }));
    };
    let obstacles: [&dyn Fn(&mut ClusterView); 4] = [
        &|view| view.shards[0].replicas.retain(|it| *it != StoreId(1)),
        &|view| view.shards[0].damaged.push(StoreId(1)),
        &|view| view.stores.get_mut(&StoreId(1)).unwrap().state = StoreState::Draining,
        &away,
    ];
    for obstacle in obstacles {
        let mut view = Cluster::new().view;
        obstacle(&mut view);
        view.shards[0].load.lease = 0.1;
        let (store, share) = (StoreId(1), 1.0);
        let busiest = BTreeMap::from([(view.shards[0].id, Busiest { store, share })]);
        Clients::new(Duration::ZERO, KEPT_FOR).observe(&mut view, &busiest, 0);
        assert_eq!(
            (view.shards[0].clients, view.shards[0].load.lease),
            (None, 0.1)
        );
    }
}

#[test]
fn a_store_takes_one_lease_at_a_time() {
    let mut view = Cluster::new().view;
    for shard in &mut view.shards {
        shard.clients = Some(StoreId(1));
    }
    let [planned] = &plan_moves(&view, &Policy::default())[..] else {
        panic!("one move");
    };
    let (shard, to) = (ShardId(7), StoreId(1));
    assert_eq!(planned.step, Move::TransferLease { shard, to });
    assert_eq!(
        planned.reason,
        "clients: most of its load comes from node 1"
    );
    view.shards[5].undergoes(&planned.step);
    assert_eq!(plan_moves(&view, &Policy::default()), []);
}

#[test]
fn leases_go_straight_from_one_gateway_to_the_next() {
    let mut cluster = Cluster::new();
    cluster.pass(6, Some((1, 1.0)));
    assert_eq!(cluster.pass(3, Some((2, 0.6))), 0);
    assert_eq!(cluster.pass(6, Some((2, 0.9))), 6);
}

#[test]
fn a_new_manager_keeps_the_lease_with_which_it_has_come() {
    let mut cluster = Cluster::new();
    cluster.view.shards[0].id = FIRST_SHARD;
    cluster.pass(6, Some((1, 1.0)));
    // The others still have their clients here.
    cluster.clients.forget();
    let (store, share) = (StoreId(1), 1.0);
    let others = cluster.view.shards[1..].iter();
    let busiest = others.map(|it| (it.id, Busiest { store, share })).collect();
    cluster.view.shards[0].clients = None;
    cluster.clients.observe(&mut cluster.view, &busiest, 7000);
    assert_eq!(plan_moves(&cluster.view, &Policy::default()), []);
}

#[test]
fn a_lease_whose_move_has_failed_waits_twice_as_long_each_time() {
    let mut cluster = Cluster::new();
    cluster.pass(6, Some((1, 1.0)));
    let (shard, to) = (cluster.view.shards[0].id, StoreId(1));
    for seconds in [10, 20, 40] {
        assert!(
            cluster
                .clients
                .is_reason_for(&Move::TransferLease { shard, to })
        );
        cluster.view.shards[0].lease = Some(StoreId(2));
        cluster.clients.put_off(shard, cluster.seconds * 1000);
        assert_eq!(cluster.pass(seconds - 1, Some((1, 1.0))), 0);
        assert_eq!(cluster.pass(1, Some((1, 1.0))), 1);
    }
}

#[test]
fn the_lease_of_a_piece_does_not_wait_again_and_outlasts_the_load_from_before_its_split() {
    let mut cluster = Cluster::new();
    let mixed = Some((1, 0.4));
    assert_eq!(cluster.pass(5, mixed), 0);
    for shard in 2..8 {
        (cluster.clients).split_for(ShardId(shard), StoreId(3), cluster.seconds * 1000);
    }
    assert_eq!(cluster.pass(3, mixed), 4);
    assert_eq!(cluster.pass(60, Some((3, 0.6))), 0);
    assert_eq!(cluster.leases_at(3), 6);
}

#[test]
fn the_manager_stays_while_it_knows_clients() {
    let mut cluster = Cluster::new();
    cluster.pass(6, Some((1, 1.0)));
    cluster.view.shards.insert(0, shard(1, &[1, 2, 3]));
    assert_eq!(cluster.pass(KEPT_FOR.as_secs() - 1, None), 0);
    assert!(cluster.pass(2, None) > 0);
}

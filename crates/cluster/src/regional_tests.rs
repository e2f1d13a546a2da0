use super::*;
use crate::rebalance::{Planned, Policy, plan_moves};
use crate::view::{StoreView, Unfit};
use proptest::prelude::*;
use sharding::ShardId;

const REGIONS: [&str; 4] = ["eu", "us", "asia", "africa"];

fn store(id: u64, region: &str, zone: u64) -> StoreView {
    let locality = format!("region={region},zone={zone}");
    StoreView {
        id: StoreId(id),
        state: StoreState::Live,
        locality: locality.parse().expect("a locality"),
        disk_bytes: 1 << 40,
        cores: 1,
        used_bytes: 0,
        unfit: None,
    }
}

fn goal(home: &str, survive: Survive) -> RegionGoal {
    RegionGoal {
        home: home.to_owned(),
        survive,
        regions: REGIONS[..3].iter().map(|it| (*it).to_owned()).collect(),
        everywhere: false,
    }
}

fn shard(id: u64, voters: &[u64], goal: Option<RegionGoal>) -> ShardView {
    ShardView {
        id: ShardId(id),
        replicas: voters.iter().copied().map(StoreId).collect(),
        lease: voters.first().copied().map(StoreId),
        goal: goal.map(Box::new),
        ..ShardView::default()
    }
}

/// So many stores in each of [`REGIONS`], each in its own zone: 11, 12, 13 in the first, 21 … in the second.
fn cluster(sizes: &[u64], shards: Vec<ShardView>) -> ClusterView {
    let regions = (1..).zip(REGIONS).zip(sizes);
    let stores = regions.flat_map(|((number, region), size)| {
        (1..=*size).map(move |zone| store(number * 10 + zone, region, zone))
    });
    let stores = stores.map(|store| (store.id, store)).collect();
    ClusterView { stores, shards }
}

fn set_state(view: &mut ClusterView, region: &str, state: StoreState) {
    let stores = view.stores.values_mut();
    let there = stores.filter(|store| store.locality.region() == Some(region));
    there.for_each(|store| store.state = state);
}

fn good_voters(view: &ClusterView, shard: &ShardView) -> Vec<StoreId> {
    let voters = shard.replicas.iter().copied();
    voters.filter(|it| view.is_good(shard, *it)).collect()
}

/// Whether a majority is left after the loss of any region.
fn survives_region(view: &ClusterView, shard: &ShardView) -> bool {
    let good = good_voters(view, shard);
    let left = |region: &&str| good.len() - view.in_region(&good, region);
    REGIONS.iter().all(|it| left(it) * 2 > shard.replicas.len())
}

/// Plans and carries out until there is nothing left to do. No step may make a shard worse.
fn run(view: &mut ClusterView) -> Vec<Planned> {
    let mut all = Vec::new();
    for _ in 0..50 + 20 * view.shards.len() {
        let moves = plan_moves(view, &Policy::default());
        if moves.is_empty() {
            return all;
        }
        for planned in &moves {
            let is_it = |shard: &ShardView| shard.id == planned.step.shard();
            let at = view.shards.iter().position(is_it).expect("a known shard");
            let before = view.shards[at].clone();
            let mut after = before.clone();
            after.undergoes(&planned.step);
            (after.changing, after.copying_to) = (false, None);
            after
                .damaged
                .retain(|it| after.replicas.contains(it) || after.learners.contains(it));
            check_step(view, &before, &after, planned);
            view.shards[at] = after;
        }
        all.extend(moves);
    }
    panic!("no rest: {:#?}", &all[all.len() - 8..]);
}

fn check_step(view: &ClusterView, before: &ShardView, after: &ShardView, planned: &Planned) {
    let holder = after.lease.expect("every shard here has a lease");
    assert!(
        after.replicas.contains(&holder),
        "{planned:?} of {before:?}"
    );
    if let Move::SetVoters { voters, .. } = &planned.step {
        assert!(voters.iter().all(|it| before.is_on(*it)), "{planned:?}");
    }
    let good = |shard| good_voters(view, shard).len();
    assert!(
        good(after) >= good(before).min(3),
        "{planned:?} of {before:?}"
    );
    let Some(goal) = before.goal.as_ref() else {
        return;
    };
    let is_inside = |store: StoreId| view.region(store) != Some(REGIONS[3]);
    let gains = after.stores().filter(|store| !before.is_on(*store));
    assert!(gains.into_iter().all(|it| goal.everywhere || is_inside(it)));
    // A holder that has to stay for a step is one voter too many.
    let is_whole = after.replicas.len() % 2 == 1 && before.replicas.iter().all(|it| is_inside(*it));
    if goal.survive == Survive::Region && is_whole && survives_region(view, before) {
        assert!(survives_region(view, after), "{planned:?} of {before:?}");
    }
}

/// Voters and learners by region, and the region of the lease.
fn lies(view: &ClusterView, shard: &ShardView) -> String {
    let counts = |stores: &[StoreId]| REGIONS.map(|it| view.in_region(stores, it).to_string());
    let lease = shard.lease.and_then(|store| view.region(store));
    let (voters, learners) = (counts(&shard.replicas), counts(&shard.learners));
    format!(
        "{} {} {}",
        voters.concat(),
        learners.concat(),
        lease.unwrap_or("-")
    )
}

#[test]
fn to_survive_a_zone_voters_go_home_and_other_regions_keep_a_learner() {
    let regional = shard(2, &[11, 21, 31], Some(goal("us", Survive::Zone)));
    let mut view = cluster(&[3, 3, 3, 1], vec![regional]);
    let lacks = "the lease is not in region us; region us has 1 of 3 voters";
    assert_eq!(missing(&view, &view.shards[0]).as_deref(), Some(lacks));
    let moves = run(&mut view);
    let said: Vec<String> = moves
        .iter()
        .map(|it| format!("{}: {}", it.step, it.reason))
        .collect();
    let why = "survive the loss of a zone: voters are to be 3 in us";
    assert_eq!(
        said,
        [
            "hand the lease to store 21: lease: its home is region us".to_owned(),
            format!("add a learner on store 22: {why}"),
            format!("add a learner on store 23: {why}"),
            format!("give the votes to stores 21, 22, 23: {why}"),
        ]
    );
    assert_eq!(lies(&view, &view.shards[0]), "0300 1010 us");
    assert_eq!(missing(&view, &view.shards[0]), None);

    // Its tables name regions no more.
    view.shards[0].goal = None;
    run(&mut view);
    assert_eq!(view.shards[0].learners, []);
}

#[test]
fn to_survive_a_region_five_vote_where_nodes_suffice_and_else_three() {
    for (sizes, expected) in [
        ([3, 3, 1, 0], "2210 0000 eu"),
        ([3, 1, 1, 0], "1110 0000 eu"),
        ([1, 1, 1, 3], "1110 0000 eu"),
    ] {
        let regional = shard(2, &[21], Some(goal("eu", Survive::Region)));
        let mut view = cluster(&sizes, vec![regional]);
        run(&mut view);
        assert_eq!(lies(&view, &view.shards[0]), expected);
        assert_eq!(missing(&view, &view.shards[0]), None);
    }
}

#[test]
fn the_system_shard_has_a_replica_in_every_region() {
    let everywhere = RegionGoal {
        everywhere: true,
        ..goal("eu", Survive::Region)
    };
    let mut view = cluster(&[1, 1, 1, 2], vec![shard(1, &[41, 42], Some(everywhere))]);
    run(&mut view);
    assert_eq!(lies(&view, &view.shards[0]), "1110 0001 eu");
}

#[test]
fn a_region_that_is_cut_off_keeps_its_voters_and_gets_its_leases_back() {
    let regional = shard(2, &[21, 11, 12, 22, 31], Some(goal("eu", Survive::Region)));
    let like = |id| ShardView {
        id: ShardId(id),
        ..regional.clone()
    };
    let mut view = cluster(&[3, 3, 3], (2..6).map(like).collect());
    set_state(&mut view, "eu", StoreState::Suspect);
    assert_eq!(run(&mut view), []);
    view.shards.truncate(1);
    set_state(&mut view, "eu", StoreState::Live);
    assert_eq!(run(&mut view).len(), 1);
    assert_eq!(lies(&view, &view.shards[0]), "2210 0000 eu");

    // For good: the three that are left can lose one more, which they could not as three of five.
    set_state(&mut view, "eu", StoreState::Dead);
    run(&mut view);
    assert_eq!(lies(&view, &view.shards[0]), "0210 0000 us");
    set_state(&mut view, "eu", StoreState::Live);
    run(&mut view);
    assert_eq!(lies(&view, &view.shards[0]), "2210 0000 eu");
}

#[test]
fn new_stores_take_their_share_within_their_region_and_leases_stay_at_home() {
    let regional = |id| shard(id, &[11, 12, 13], Some(goal("eu", Survive::Zone)));
    let mut view = cluster(&[3, 1, 1], (2..14).map(regional).collect());
    run(&mut view);
    view.stores.insert(StoreId(14), store(14, "eu", 3));
    view.stores.insert(StoreId(22), store(22, "us", 1));
    run(&mut view);
    let count = |store| {
        view.shards
            .iter()
            .filter(|it| it.is_on(StoreId(store)))
            .count()
    };
    assert_eq!([11, 12, 13, 14, 21, 22].map(count), [12, 12, 6, 6, 6, 6]);
    for shard in &view.shards {
        assert_eq!(lies(&view, shard), "3000 0110 eu");
    }
    let leases = |store| {
        view.shards
            .iter()
            .filter(|it| it.lease == Some(StoreId(store)))
            .count()
    };
    assert!([11, 12, 13, 14].map(leases).iter().all(|count| *count <= 4));
}

fn any_store() -> impl Strategy<Value = (usize, u64, StoreState, bool)> {
    let state = prop_oneof![
        20 => Just(StoreState::Live),
        1 => Just(StoreState::Suspect),
        1 => Just(StoreState::Dead),
        1 => Just(StoreState::Draining),
        1 => Just(StoreState::Decommissioning),
    ];
    (
        0..REGIONS.len(),
        0u64..4,
        state,
        proptest::bool::weighted(0.03),
    )
}

fn any_shard(stores: usize) -> impl Strategy<Value = ShardView> {
    let ids: Vec<u64> = (0..stores as u64).collect();
    let on = proptest::sample::subsequence(ids, 1..=stores.min(7)).prop_shuffle();
    let rule = proptest::option::weighted(0.8, (0usize..3, any::<bool>(), any::<bool>()));
    let factor = proptest::sample::select(vec![None, None, Some(3), Some(5), Some(7)]);
    let damaged = proptest::bool::weighted(0.1);
    (on, 1usize..6, rule, factor, damaged).prop_map(|(on, voters, rule, factor, damaged)| {
        let (voters, learners) = on.split_at(voters.min(on.len()));
        let goal = rule.map(|(home, region, everywhere)| RegionGoal {
            everywhere,
            ..goal(
                REGIONS[home],
                if region {
                    Survive::Region
                } else {
                    Survive::Zone
                },
            )
        });
        let damaged = on[1..].last().filter(|_| damaged);
        ShardView {
            learners: learners.iter().copied().map(StoreId).collect(),
            damaged: damaged.into_iter().copied().map(StoreId).collect(),
            replication_factor: factor,
            ..shard(0, voters, goal)
        }
    })
}

fn any_view() -> impl Strategy<Value = ClusterView> {
    proptest::collection::vec(any_store(), 1..16).prop_flat_map(|stores| {
        proptest::collection::vec(any_shard(stores.len()), 1..12).prop_map(move |mut shards| {
            (1..)
                .zip(&mut shards)
                .for_each(|(id, shard)| shard.id = ShardId(id));
            let stores = (0..)
                .zip(&stores)
                .map(|(id, (region, zone, state, slow))| StoreView {
                    state: *state,
                    unfit: slow.then_some(Unfit::Slow),
                    ..store(id, REGIONS[*region], *zone)
                });
            let stores = stores.map(|store| (store.id, store)).collect();
            ClusterView { stores, shards }
        })
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn any_cluster_comes_to_rest_and_has_what_its_nodes_allow(mut view in any_view()) {
        run(&mut view);
        let all_fit = view.stores.keys().all(|store| view.is_fit(*store));
        let nodes: Vec<Locality> = view.stores.values().map(|it| it.locality.clone()).collect();
        for shard in view.shards.iter().filter(|_| all_fit) {
            let Some(goal) = &shard.goal else {
                prop_assert!(shard.learners.is_empty());
                continue;
            };
            let rule = sharding::RegionRule {
                regions: goal.regions.clone(),
                primary: goal.home.clone(),
                survive: goal.survive,
                bucket_homes: Vec::new(),
            };
            // The check knows nothing of factors above 3.
            let asks_more = goal.survive == Survive::Zone && shard.replication_factor > Some(3);
            if rule.check(&nodes).is_ok() && !asks_more {
                prop_assert_eq!(missing(&view, shard), None, "{:?}", shard);
            }
        }
    }
}

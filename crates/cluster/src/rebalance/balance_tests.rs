//! Balance by load and bytes, the strategies, the bounds on copies, and moves that lose their reason.

use super::tests::{any_view, apply, run, shard, store, view};
use super::{BalanceStrategy, Move, Planned, Policy, lost_reason, plan_moves};
use crate::SteadyLoad;
use crate::view::{ClusterView, ShardLoad, ShardView, StoreState, StoreView, Unfit};
use proptest::prelude::*;
use sharding::{RegionGoal, ShardId, Survive};
use std::collections::{BTreeMap, BTreeSet};
use types::StoreId;
use xxhash_rust::xxh3::xxh3_64_with_seed;

const GIB: u64 = 1 << 30;

fn stores(count: u64) -> Vec<StoreView> {
    (1..=count).map(|id| store(id, "z")).collect()
}

fn loaded(id: u64, replicas: &[u64], lease: f64, replica: f64) -> ShardView {
    ShardView {
        load: ShardLoad { lease, replica },
        ..shard(id, replicas)
    }
}

fn with(strategy: BalanceStrategy) -> Policy {
    Policy {
        strategy,
        ..Policy::default()
    }
}

fn set_state(view: &mut ClusterView, store: u64, state: StoreState) {
    view.stores.get_mut(&StoreId(store)).expect("a store").state = state;
}

/// From 0 to 1, the same for the same numbers.
fn chance(a: u64, b: u64) -> f64 {
    xxh3_64_with_seed(&a.to_be_bytes(), b) as f64 / u64::MAX as f64
}

/// The most that a store has of its share.
fn peak(
    view: &ClusterView,
    carried: impl Fn(&ShardView, StoreId) -> f64,
    weight: impl Fn(&StoreView) -> f64,
) -> f64 {
    let of = |store: &StoreView| -> f64 {
        let shards = view.shards.iter().filter(|shard| shard.is_on(store.id));
        shards.map(|shard| carried(shard, store.id)).sum()
    };
    let stores = view.stores.values();
    let mean = stores.clone().map(of).sum::<f64>() / stores.clone().map(&weight).sum::<f64>();
    stores
        .map(|it| of(it) / weight(it) / mean)
        .fold(0.0, f64::max)
}

fn peak_load(view: &ClusterView) -> f64 {
    let load = |shard: &ShardView, store| match shard.lease == Some(store) {
        true => shard.load.replica + shard.load.lease,
        false => shard.load.replica,
    };
    peak(view, load, |store| store.cores.into())
}

fn peak_bytes(view: &ClusterView) -> f64 {
    peak(view, |it, _| it.bytes as f64, |it| it.disk_bytes as f64)
}

fn copies(moves: &[Planned]) -> usize {
    let steps = moves.iter().map(|planned| &planned.step);
    steps.filter_map(Move::copies_to).count()
}

/// Plans for eleven minutes, once a second, while every load is off by up to 15 %. Returns the moves after the first minute.
fn sway(view: &mut ClusterView, is_steadied: bool) -> Vec<Planned> {
    let (policy, mut late) = (Policy::default(), Vec::new());
    let mut steady = vec![SteadyLoad::default(); view.shards.len()];
    for second in 0..660 {
        let mut seen = view.clone();
        for (shard, steady) in seen.shards.iter_mut().zip(&mut steady) {
            let factor = 0.85 + 0.3 * chance(shard.id.0, second);
            shard.load.lease *= factor;
            shard.load.replica *= factor;
            if is_steadied {
                shard.load = steady.observe(shard.load);
            }
        }
        let moves = plan_moves(&seen, &policy);
        apply(view, &moves, &policy);
        late.extend(moves.into_iter().filter(|_| second >= 60));
    }
    late
}

#[test]
fn load_is_evened_by_leases_where_they_suffice() {
    // The numbers are even, and all that is busy is led by store 1.
    let on = |id: u64| [1 + id % 3, 1 + (id + 1) % 3, 1 + (id + 2) % 3];
    let busy = |id: u64| if id.is_multiple_of(3) { 0.05 } else { 0.0 };
    let shards = (3..39).map(|id| loaded(id, &on(id), busy(id), 0.0));
    let mut view = view(stores(3), shards.collect());
    assert_eq!(plan_moves(&view, &with(BalanceStrategy::Even)), []);
    let moves = run(&mut view, &Policy::default());
    assert_eq!(
        moves[0].reason,
        "load: store 1 has 300 % of its share, store 2 has 0 %"
    );
    assert_eq!(copies(&moves), 0);
    assert!(peak_load(&view) < 1.01);
}

#[test]
fn a_hot_store_gives_up_a_small_shard_although_the_large_ones_of_others_sway_by_nearly_as_much() {
    let leases: [&[f64]; 3] = [
        &[0.25, 0.24, 0.24, 0.19, 0.16, 0.14],
        &[0.3; 3],
        &[0.3, 0.3, 0.28],
    ];
    let mut shards = Vec::new();
    for (holder, loads) in (0..).zip(leases) {
        let on = [holder, holder + 1, holder + 2].map(|store| 1 + store % 3);
        for load in loads {
            shards.push(loaded(2 + shards.len() as u64, &on, *load, 0.0));
        }
    }
    let mut view = view(stores(3), shards);
    assert!(peak_load(&view) > 1.2);
    run(&mut view, &Policy::default());
    assert!(peak_load(&view) < 1.1, "{}", peak_load(&view));
}

#[test]
fn the_parts_of_a_hotspot_leave_its_stores() {
    for (lease, replica) in [(0.05, 0.0), (0.02, 0.02), (0.0, 0.05)] {
        let hot = (2..62).map(|id| loaded(id, &[1, 2, 3], lease, replica));
        let cold = (62..122).map(|id| shard(id, &[4, 5, 6]));
        let mut view = view(stores(6), hot.chain(cold).collect());
        run(&mut view, &Policy::default());
        assert!(peak_load(&view) <= 1.2, "{}", peak_load(&view));
    }
}

#[test]
fn a_shard_that_would_make_any_store_hot_is_left_alone() {
    let mut shards: Vec<ShardView> = (2..42)
        .map(|id| loaded(id, &[1, 2, 3], 0.005, 0.0))
        .collect();
    shards[0].load.lease = 0.9;
    let mut view = view(stores(5), shards);
    let moves = run(&mut view, &Policy::default());
    let is_its_lease =
        |it: &&Planned| it.step.shard() == ShardId(2) && it.step.copies_to().is_none();
    assert_eq!(moves.iter().find(is_its_lease), None);
    let beside = view.shards.iter().filter(|it| it.lease == Some(StoreId(1)));
    assert_eq!(beside.count(), 1);
    assert_eq!(sway(&mut view, false), []);
}

#[test]
fn steady_load_that_sways_moves_nothing() {
    let mut restless = Vec::new();
    for count in [3, 5, 8] {
        for shards in [2, 4, 7, 11, 16, 21, 64, 150] {
            for skew in [0.0, 0.7] {
                let load = |id: u64| ((id - 1) as f64).powf(-skew);
                let unit = 0.4 * count as f64 / (2..shards + 2).map(load).sum::<f64>();
                let all = (2..shards + 2)
                    .map(|id| loaded(id, &[1, 2, 3], 0.7 * unit * load(id), 0.1 * unit * load(id)));
                let mut view = view(stores(count), all.collect());
                let moves = sway(&mut view.clone(), true).len();
                // Without the average a store that stands at a limit crosses it some time, but nothing goes to and fro.
                let raw = sway(&mut view, false);
                if moves > 0 || raw.len() > 8 {
                    restless.push(format!(
                        "{count} stores, {shards} shards, skew {skew}: {moves}, {} {:?}",
                        raw.len(),
                        raw.last()
                    ));
                }
            }
        }
    }
    assert!(restless.is_empty(), "{restless:#?}");
}

#[test]
fn mixed_machines_carry_by_their_cores_and_disks() {
    let mut stores = stores(8);
    stores[..2].iter_mut().for_each(|store| store.cores = 2);
    stores[..2]
        .iter_mut()
        .for_each(|store| store.disk_bytes *= 2);
    let shards = (2..302).map(|id| ShardView {
        bytes: GIB / 4 + (chance(id, 1) * GIB as f64) as u64,
        ..loaded(id, &[4, 5, 6], 0.02 * chance(id, 2), 0.002 * chance(id, 3))
    });
    let mut view = view(stores, shards.collect());
    run(&mut view, &Policy::default());
    assert!(peak_load(&view) <= 1.2, "{}", peak_load(&view));
    assert!(peak_bytes(&view) <= 1.2, "{}", peak_bytes(&view));
}

#[test]
fn a_replica_that_holds_the_lease_moves_after_it() {
    let large = |id, on| ShardView {
        bytes: GIB,
        replication_factor: Some(2),
        ..shard(id, on)
    };
    let zones = [(1, "a"), (2, "a"), (3, "b"), (4, "b")].map(|(id, zone)| store(id, zone));
    let mut view = view(zones.into(), vec![large(2, &[1, 3]), large(3, &[1, 4])]);
    let moves = run(&mut view, &Policy::default());
    let said: Vec<String> = moves
        .iter()
        .map(|it| format!("{}: {}", it.step, it.reason))
        .collect();
    let why = "bytes: store 1 has 200 % of its share, store 2 has 0 %";
    assert_eq!(
        said,
        [
            format!("hand the lease to store 3: {why}; the lease goes first"),
            format!("move the replica on store 1 to store 2: {why}"),
        ]
    );
}

#[test]
fn repairs_go_by_urgency_and_before_any_balance() {
    let five = |id, on| ShardView {
        replication_factor: Some(5),
        ..shard(id, on)
    };
    let mut shards = vec![
        shard(2, &[1, 2, 7]),
        five(3, &[1, 2, 3, 4, 5]),
        shard(4, &[1, 2, 5]),
        shard(5, &[1, 5, 6]),
        five(1, &[1, 2, 3, 4, 6]),
    ];
    shards.extend((6..30).map(|id| shard(id, &[2, 3, 4])));
    let mut view = view(stores(9), shards);
    set_state(&mut view, 5, StoreState::Dead);
    set_state(&mut view, 6, StoreState::Dead);
    set_state(&mut view, 7, StoreState::Decommissioning);
    let copied = |most_sending| -> Vec<u64> {
        let policy = Policy {
            most_sending,
            ..Policy::default()
        };
        let moves = plan_moves(&view, &policy).into_iter();
        let copies = moves.filter(|it| it.step.copies_to().is_some());
        copies.map(|it| it.step.shard().0).collect()
    };
    assert_eq!(copied(8)[..5], [1, 5, 4, 2, 3]);
    assert!(copied(8).len() > 5);
    assert_eq!(copied(2), [1, 5]);
}

#[test]
fn hashing_moves_only_what_a_new_store_takes() {
    let policy = with(BalanceStrategy::Hash);
    let mut view = view(
        stores(5),
        (2..202).map(|id| shard(id, &[1, 2, 3])).collect(),
    );
    run(&mut view, &policy);
    let places = |view: &ClusterView| -> Vec<BTreeSet<StoreId>> {
        view.shards.iter().map(|it| it.stores().collect()).collect()
    };
    let before = places(&view);
    view.stores.insert(StoreId(6), store(6, "z"));
    let moves = run(&mut view, &policy);
    let mut targets = moves.iter().filter_map(|it| it.step.copies_to());
    assert!(targets.all(|to| to == StoreId(6)));
    assert!((75..=125).contains(&copies(&moves)), "{}", copies(&moves));
    set_state(&mut view, 6, StoreState::Decommissioning);
    assert_eq!(copies(&run(&mut view, &policy)), copies(&moves));
    assert_eq!(places(&view), before);
}

#[test]
fn strategies_are_read_as_they_are_written() {
    for strategy in BalanceStrategy::ALL {
        assert_eq!(strategy.to_string().parse(), Ok(strategy));
    }
    assert!("fair".parse::<BalanceStrategy>().is_err());
}

#[test]
fn a_repair_loses_its_reason_when_the_store_returns_or_its_target_goes() {
    let mut view = view(stores(4), vec![shard(2, &[1, 2, 3])]);
    set_state(&mut view, 3, StoreState::Dead);
    let policy = Policy::default();
    let step = plan_moves(&view, &policy).remove(0).step;
    let after = |store, state| {
        let mut view = view.clone();
        set_state(&mut view, store, state);
        lost_reason(&view, &policy, &view.shards[0], &step)
    };
    let said = |text: &str| Some(text.to_owned());
    assert_eq!(after(4, StoreState::Suspect), None);
    assert_eq!(after(4, StoreState::Dead), said("store 4 is dead"));
    assert_eq!(
        after(4, StoreState::Decommissioning),
        said("store 4 is decommissioning")
    );
    assert_eq!(
        after(3, StoreState::Live),
        said("3 of 3 replicas are good again")
    );

    let (shard, other) = (ShardId(2), StoreId(2));
    view.stores.get_mut(&other).expect("a store").unfit = Some(Unfit::Slow);
    let lost = |step| lost_reason(&view, &policy, &view.shards[0], &step);
    assert_eq!(
        lost(Move::TransferLease { shard, to: other }),
        said("store 2 is not fit to hold leases")
    );
    assert_eq!(
        lost(Move::RemoveReplica { shard, from: other }),
        said("the replica on store 2 is needed: 2 of 3 are good")
    );
}

#[test]
fn a_learner_loses_its_reason_when_the_voter_returns() {
    let in_region = |id| StoreView {
        locality: format!("region=eu,zone={id}").parse().expect("a locality"),
        ..store(id, "")
    };
    let mut view = view((1..=4).map(in_region).collect(), vec![shard(2, &[1, 2, 3])]);
    view.shards[0].goal = Some(Box::new(RegionGoal {
        home: "eu".to_owned(),
        survive: Survive::Zone,
        regions: vec!["eu".to_owned()],
        everywhere: false,
    }));
    set_state(&mut view, 3, StoreState::Dead);
    let policy = Policy::default();
    let step = plan_moves(&view, &policy).remove(0).step;
    view.shards[0].learners.push(StoreId(4));
    assert_eq!(lost_reason(&view, &policy, &view.shards[0], &step), None);
    set_state(&mut view, 3, StoreState::Live);
    assert_eq!(
        lost_reason(&view, &policy, &view.shards[0], &step).as_deref(),
        Some("the shard needs no replica on store 4 any more")
    );
}

/// Machines and shards of very different sizes, some of them unknown or idle.
fn any_loaded_view() -> impl Strategy<Value = ClusterView> {
    (any_view(), any::<u64>()).prop_map(|(mut view, seed)| {
        let pick = |id: u64, what: u64| chance(id * 8 + what, seed);
        let size = |id: u64, what: u64| (pick(id, what) * 1.2 - 0.2).max(0.0).powi(3);
        for store in view.stores.values_mut() {
            store.cores = 1 << (pick(store.id.0, 0) * 3.0) as u32;
            store.disk_bytes =
                [100 * GIB, 300 * GIB, u64::MAX][(pick(store.id.0, 1) * 2.2) as usize];
        }
        for shard in &mut view.shards {
            shard.bytes = (size(shard.id.0, 2) * GIB as f64) as u64;
            shard.load.lease = size(shard.id.0, 3);
            shard.load.replica = size(shard.id.0, 4) / 4.0;
            if pick(shard.id.0, 5) < 0.3 {
                (shard.clients, shard.load.lease) = (shard.replicas.last().copied(), 0.0);
            }
        }
        view
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    /// `run` fails if it does not end, or if a shard loses a copy that it needs.
    #[test]
    fn every_strategy_ends_and_makes_nothing_worse(mut view in any_loaded_view(), strategy in 0..5usize) {
        let policy = with(BalanceStrategy::ALL[strategy.saturating_sub(2)]);
        let mut replay = view.clone();
        for planned in run(&mut view, &policy) {
            let at = planned.step.shard().0 as usize;
            let before = replay.shards[at].clone();
            prop_assert_eq!(lost_reason(&replay, &policy, &before, &planned.step), None);
            apply(&mut replay, std::slice::from_ref(&planned), &policy);
            if ["load", "bytes", "balance"].iter().any(|it| planned.reason.starts_with(it)) {
                let after = replay.spread(&replay.shards[at].replicas);
                prop_assert!(after >= replay.spread(&before.replicas) - 1e-6, "{planned:?}");
            }
        }
    }

    #[test]
    fn copies_under_way_stay_within_their_bounds(mut view in any_loaded_view(), strategy in 0..3usize) {
        let policy = Policy {
            most_sending: 2,
            most_receiving: 3,
            ..with(BalanceStrategy::ALL[strategy])
        };
        let (mut sending, mut receiving) = (BTreeMap::new(), BTreeMap::new());
        for _ in 0..4 {
            for planned in plan_moves(&view, &policy) {
                let shard = &mut view.shards[planned.step.shard().0 as usize];
                prop_assert!(!shard.changing);
                if let Some(to) = planned.step.copies_to() {
                    *sending.entry(shard.lease).or_insert(0) += 1;
                    *receiving.entry(to).or_insert(0) += 1;
                }
                shard.undergoes(&planned.step);
            }
        }
        prop_assert!(sending.values().all(|count| *count <= 2), "{sending:?}");
        prop_assert!(receiving.values().all(|count| *count <= 3), "{receiving:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn small_shards_end_with_even_load_and_bytes(count in 3..9u64, reads in 0.0..1.0, seed: u64) {
        let shards = (2..2 + 24 * count).map(|id| {
            let load = 0.03 * chance(id, seed);
            ShardView {
                bytes: (chance(id, !seed) * GIB as f64) as u64,
                ..loaded(id, &[1, 2, 3], load * reads, load * (1.0 - reads) / 3.0)
            }
        });
        let mut view = view(stores(count), shards.collect());
        run(&mut view, &Policy::default());
        prop_assert!(peak_load(&view) <= 1.2, "load {}", peak_load(&view));
        prop_assert!(peak_bytes(&view) <= 1.2, "{}", peak_bytes(&view));
    }
}

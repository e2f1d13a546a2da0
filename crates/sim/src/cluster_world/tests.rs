use super::*;
use crate::share_of;

fn options(nodes: u32) -> Options {
    Options {
        nodes,
        fault_nanos: 6 * SECOND,
        ..Options::default()
    }
}

/// Runs seeds; returns how many operations were acknowledged.
fn survive(seeds: std::ops::Range<u64>, nodes: u32) -> u64 {
    let runs = seeds.map(|seed| match run(seed, &options(nodes)) {
        Ok(report) => report.acknowledged,
        Err(violation) => panic!("{violation}"),
    });
    runs.sum()
}

#[test]
fn one_node_survives_what_can_happen_to_it() {
    let acknowledged = survive(0..share_of(20), 1);
    // The world is not empty.
    assert!(acknowledged > share_of(1000), "{acknowledged}");
}

#[test]
fn three_nodes_survive_what_can_happen_to_them() {
    let acknowledged = survive(0..share_of(10), 3);
    assert!(acknowledged > share_of(500), "{acknowledged}");
}

#[test]
fn five_nodes_survive_what_can_happen_to_them() {
    let acknowledged = survive(0..share_of(3), 5);
    assert!(acknowledged > share_of(100), "{acknowledged}");
}

/// Found by this seed: the disk was full when the removal of a replica was to be noted, and its store never took the shard again.
#[test]
fn a_store_whose_disk_was_full_when_a_replica_left_takes_it_back() {
    if let Err(violation) = run(164, &Options::default()) {
        panic!("{violation}");
    }
}

/// Found by this seed: a new node's disk stalled before it had a replica. It was never measured again, so no shard was repaired.
#[test]
fn a_store_without_replicas_is_fit_again_after_a_stall() {
    let options = Options {
        races: true,
        ..Options::default()
    };
    if let Err(violation) = run(532, &options) {
        panic!("{violation}");
    }
}

#[test]
fn one_seed_is_one_trace() {
    for seed in [1, 77] {
        assert_eq!(run(seed, &options(3)), run(seed, &options(3)));
    }
}

/// What the world is worth: it finds what it is there for.
#[test]
fn what_is_not_synced_is_missed() {
    let found = prove(Bug::SkipSync, 1..100, &Options::default());
    assert!(found.is_some(), "nobody misses anything");
}

/// The clock of the first lease holder is behind those of the others, and it is cut off. Among all faults that happens
/// seldom.
#[test]
fn leases_that_take_clocks_for_equal_are_found() {
    let clock = |node, error_micros| {
        let node = NodeId(node);
        let clock = Fault::Clock {
            node,
            error_micros,
            drift_ppm: 0,
        };
        (1000 * MILLI, clock)
    };
    let cut_off = Fault::Partition {
        left: vec![NodeId(1)],
        nanos: 3 * SECOND,
    };
    let faults = vec![
        clock(1, -150_000),
        clock(2, 150_000),
        clock(3, 150_000),
        (2000 * MILLI, cut_off),
    ];
    let options = Options {
        faults: Some(faults),
        ..options(3)
    };
    let found = prove(Bug::SkipOffset, 1..20, &options).expect("two lease holders");
    assert!(found.what.contains("one lease holder"), "{found}");
    if let Err(violation) = run(found.seed, &options) {
        panic!("{violation}");
    }
}

/// One node after the other hears late of what the others write, and goes on answering by itself meanwhile. Among all
/// faults that happens seldom.
#[test]
fn commits_that_do_not_wait_for_readers_are_found() {
    let late = |to: u32, at: u64| {
        let others = (1..=3).filter(move |from| *from != to);
        others.map(move |from| {
            let slow = Fault::Slow {
                from: NodeId(from),
                to: NodeId(to),
                latency_nanos: 250 * MILLI,
                nanos: 2 * SECOND,
            };
            (at * SECOND, slow)
        })
    };
    let faults = (0..6).flat_map(|turn| late(1 + turn % 3, u64::from(turn) * 2));
    let options = Options {
        faults: Some(faults.collect()),
        ..Options::default()
    };
    let found = prove(Bug::SkipReaders, 1..100, &options);
    let found = found.expect("a read that is too old");
    let checks = [
        "linearizability",
        "real time",
        "was acknowledged",
        "acknowledged before it",
    ];
    assert!(checks.iter().any(|it| found.what.contains(it)), "{found}");
    if let Err(violation) = run(found.seed, &options) {
        panic!("{violation}");
    }
}

/// The third node's machine is put back from a copy, and acknowledges nothing any more that it has forgotten: the second,
/// which has been cut off since the copy was made, makes no majority with it while the first is away. Then another
/// machine is cloned.
#[test]
fn copies_of_machines_do_not_count() {
    let faults = vec![
        (
            1000 * MILLI,
            Fault::OldDisk {
                node: NodeId(3),
                age_nanos: 2000 * MILLI,
                away_nanos: 100 * MILLI,
            },
        ),
        (
            1800 * MILLI,
            Fault::Partition {
                left: vec![NodeId(2)],
                nanos: 1250 * MILLI,
            },
        ),
        away(1, 3020, 4000),
        (
            12_000 * MILLI,
            Fault::Clone {
                node: NodeId(1),
                age_nanos: 1500 * MILLI,
            },
        ),
    ];
    let options = Options {
        faults: Some(faults),
        fault_nanos: 16 * SECOND,
        ..options(3)
    };
    let (mut put_back, mut cloned) = (0, 0);
    for seed in 0..share_of(10) {
        let report = run(seed, &options).unwrap_or_else(|violation| panic!("{violation}"));
        let count = |what| report.effects.get(what).copied().unwrap_or(0);
        put_back += count("older copies that found out");
        cloned += count("machines cloned");
    }
    assert!(put_back > 0 && cloned > 0, "{put_back}, {cloned}");
    let found = prove(Bug::TrustCopies, 0..10, &options);
    assert!(found.is_some(), "copies that are trusted lose nothing");
}

/// Clients lock accounts of several shards in any order, and mostly for as long as it takes. Nobody waits for another one for
/// ever, though each lease holder sees only who waits there: every client commits in the end.
#[test]
fn whoever_waits_for_each_other_at_several_nodes_goes_on() {
    let splits = (1..5).map(|account| {
        let split = Fault::Split {
            node: NodeId(1),
            at: format!("account/{account}"),
        };
        (account * 100 * MILLI, split)
    });
    let options = Options {
        faults: Some(splits.collect()),
        fault_nanos: 10 * SECOND,
        payers: 6,
        ..options(3)
    };
    let mut deadlocks = 0;
    for seed in 0..share_of(4) {
        let report = run(seed, &options).unwrap_or_else(|violation| panic!("{violation}"));
        deadlocks += report.errors.get("40P01").copied().unwrap_or(0);
    }
    assert!(deadlocks > 0, "the world is empty");
}

/// Locks go from store to store all the time, beside the usual faults.
#[test]
fn leases_are_handed_over_while_things_go_wrong() {
    for seed in 0..share_of(8) {
        let mut dice = Dice::new(seed);
        let mut faults = super::faults::draw(&mut dice, 3, 8 * SECOND);
        for _ in 0..40 {
            let node = NodeId(1 + dice.below(3) as u32);
            faults.push((dice.below(8 * SECOND), Fault::HandOver { node }));
        }
        faults.sort_by_key(|(at, _)| *at);
        let options = Options {
            faults: Some(faults),
            fault_nanos: 8 * SECOND,
            ..options(3)
        };
        let report = run(seed, &options).unwrap_or_else(|violation| panic!("{violation}"));
        assert!(report.effects["handovers asked for"] > 0);
    }
}

/// Shards are split and merged at the same few keys all the time, while those who do it, hold their leases or have replicas are lost.
#[test]
fn shards_are_merged_while_nodes_are_lost() {
    let faults = |seed| {
        let mut dice = Dice::new(seed);
        let mut faults = Vec::new();
        let mut at_nanos = 0;
        while at_nanos < 8 * SECOND {
            let node = NodeId(1 + dice.below(3) as u32);
            let nanos = dice.below(1500 * MILLI);
            let border = ["list/2", "list/4", "list/6", "account/2"][dice.below(4) as usize];
            let fault = match dice.below(10) {
                0 => Fault::Crash {
                    node,
                    machine: true,
                    away_nanos: nanos,
                    moves: false,
                },
                1 => Fault::CrashAtWrite {
                    node,
                    write: dice.below(30),
                    carried_out: false,
                    away_nanos: nanos,
                },
                2 => Fault::IsolateHolder {
                    way: Way::Both,
                    nanos,
                },
                3..7 => Fault::Split {
                    node,
                    at: border.to_owned(),
                },
                _ => Fault::Merge {
                    node,
                    at: border.to_owned(),
                },
            };
            faults.push((at_nanos, fault));
            at_nanos += dice.below(400 * MILLI);
        }
        faults
    };
    let mut merges = 0;
    // In 26 the only voter of a shard restarts while it has a learner; in 182 a frozen shard's leader has an old map.
    for seed in (0..share_of(8)).chain([26, 182]) {
        let options = Options {
            faults: Some(faults(seed)),
            fault_nanos: 8 * SECOND,
            ..options(3)
        };
        let report = run(seed, &options).unwrap_or_else(|violation| panic!("{violation}"));
        merges += report.effects["shards that became parts of others"];
    }
    assert!(merges > share_of(8), "{merges}");
}

/// A replica that was full for a while must be sent what it lacks, however busy its leader is.
#[test]
fn whoever_was_full_catches_up() {
    for (seed, node, at, nanos) in [
        (0, 2, 9130 * MILLI, 2706 * MILLI),
        (0, 2, 2831 * MILLI, 2878 * MILLI),
        (9, 3, 5032 * MILLI, 1932 * MILLI),
        (18, 2, 9405 * MILLI, 9460 * MILLI),
    ] {
        let full = Fault::Full {
            node: NodeId(node),
            nanos,
        };
        let options = Options {
            faults: Some(vec![(at, full)]),
            ..Options::default()
        };
        if let Err(violation) = run(seed, &options) {
            panic!("{violation}");
        }
    }
}

/// Two copies of a shard at once, a plan that was out of date, leaders that left, followers that waited for them or
/// for more to be committed, what was told to a store while its disk was full, a copy that greeted a new node, a voter that
/// left while others counted on it, and a merge that held up a repair: each was found by one of these.
#[test]
fn seeds_that_once_failed_do_not() {
    for seed in [
        7129, 2265, 1946, 1389, 1016, 13402, 105, 1468, 903, 29, 899, 911795, 2905,
    ] {
        if let Err(violation) = run(seed, &Options::default()) {
            panic!("{violation}");
        }
    }
}

fn away(node: u32, at_millis: u64, millis: u64) -> (u64, Fault) {
    let fault = Fault::Crash {
        node: NodeId(node),
        machine: false,
        away_nanos: millis * MILLI,
        moves: true,
    };
    (at_millis * MILLI, fault)
}

/// Nodes find each other again wherever they come back: by who still knows them, and by the addresses at which
/// they were told to look.
#[test]
fn whoever_moves_is_found() {
    let two_after_each_other = vec![away(1, 2000, 4000), away(2, 2500, 1000)];
    let two_apart = vec![away(1, 2000, 1000), away(3, 4000, 1000)];
    let all_at_once = vec![away(1, 2000, 500), away(2, 2000, 900), away(3, 2000, 1500)];
    for faults in [two_after_each_other, two_apart, all_at_once] {
        for seed in 0..share_of(4) {
            let options = Options {
                faults: Some(faults.clone()),
                ..options(3)
            };
            if let Err(violation) = run(seed, &options) {
                panic!("{violation}");
            }
        }
    }
}

/// A leader that dies in a sync may have sent its followers entries that its own disk has lost. It cannot be
/// elected again then; they must be free to stand, although its store is back before they withdraw support.
#[test]
fn a_leader_that_lost_its_last_entries_is_replaced() {
    let clock = |node, error_micros| Fault::Clock {
        node: NodeId(node),
        error_micros,
        drift_ppm: 0,
    };
    for seed in 0..share_of(30) {
        let crash = Fault::CrashAtWrite {
            node: NodeId(1),
            write: seed % 6,
            carried_out: false,
            away_nanos: 50 * MILLI,
        };
        let faults = [
            (1000, clock(1, 150_000)),
            (1000, clock(2, -150_000)),
            (1000, clock(3, -150_000)),
            (2000, crash),
        ];
        let faults = faults.map(|(at, fault)| (at * MILLI, fault));
        let options = Options {
            faults: Some(faults.into()),
            fault_nanos: 3 * SECOND,
            ..options(3)
        };
        if let Err(violation) = run(seed, &options) {
            panic!("{violation}");
        }
    }
}

/// While one store is lost, a replica moves off another one to even the load out, and that one is gone at once: the
/// shard must do with the two that stay.
#[test]
fn a_shard_that_is_moved_while_a_disk_is_lost_stays_whole() {
    let faults = vec![
        (
            589 * MILLI,
            Fault::Split {
                node: NodeId(3),
                at: "counter".to_owned(),
            },
        ),
        (
            1368 * MILLI,
            Fault::LoseDisk {
                node: NodeId(3),
                away_nanos: 1053 * MILLI,
            },
        ),
    ];
    for seed in 0..share_of(10) {
        let options = Options {
            faults: Some(faults.clone()),
            fault_nanos: 5 * SECOND,
            ..options(3)
        };
        if let Err(violation) = run(seed, &options) {
            panic!("{violation}");
        }
    }
}

/// A shard of one voter and a learner is split: the first messages to the right shard's learner come before it is
/// born, and are lost. They must come again although nothing else happens to that shard.
#[test]
fn a_shard_that_is_split_while_the_cluster_is_made_gets_all_its_replicas() {
    let split = |at| Fault::Split {
        node: NodeId(3),
        at: String::from(at),
    };
    for seed in [115, 164] {
        for at in 195..210 {
            let options = Options {
                faults: Some(vec![(at * MILLI, split("register/"))]),
                fault_nanos: SECOND,
                ..options(3)
            };
            if let Err(violation) = run(seed, &options) {
                panic!("{violation}");
            }
        }
    }
}

fn with_races() -> Options {
    Options {
        races: true,
        ..options(3)
    }
}

#[test]
fn ranges_and_unique_values_hold_while_their_shards_change() {
    let (mut appends, mut splits) = (0, 0);
    for seed in 0..share_of(8) {
        let report = run(seed, &with_races()).unwrap_or_else(|it| panic!("{it}"));
        let checked = BTreeMap::from_iter(report.checked);
        appends += checked["predicates"].count("appends");
        splits += report.effects["shards that were split"];
    }
    assert!(appends > 0 && splits > share_of(8), "{appends} {splits}");
}

/// In 156 the replica that was to take a lease over loses its vote. In 667 a read lease ends within the turn of a new leader that waits for it.
#[test]
fn leaders_that_once_stayed_without_a_lease_get_one() {
    let options = Options {
        races: true,
        ..Options::default()
    };
    for seed in [156, 667] {
        run(seed, &options).unwrap_or_else(|it| panic!("{it}"));
    }
}

/// A leader's proposals of an earlier term kept a repair from beginning.
#[test]
fn a_seed_with_races_that_once_failed_does_not() {
    let options = Options {
        races: true,
        ..Options::default()
    };
    run(1616, &options).unwrap_or_else(|it| panic!("{it}"));
}

#[test]
fn races_without_validation_or_locks_are_found() {
    for bug in [Bug::SkipValidation, Bug::SkipEntryLocks] {
        let found = prove(bug, 0..60, &with_races()).expect("two winners of a race");
        if let Err(violation) = run(found.seed, &with_races()) {
            panic!("{found}\n{violation}");
        }
    }
}

fn over_regions(nodes: u32) -> Options {
    Options {
        nodes,
        regions: true,
        ..Options::default()
    }
}

#[test]
fn three_regions_read_nearby_through_all_faults() {
    let (mut standing, mut again) = (0, 0);
    for (seed, nodes) in [(1, 3), (2, 3), (3, 3), (4, 6), (5, 9)] {
        let report = run(seed, &over_regions(nodes)).unwrap_or_else(|it| panic!("{it}"));
        standing += report.effects["snapshots by standing lease"];
        again += report.effects["snapshots read again"];
    }
    assert!(standing > 50 && again > 200, "{standing} {again}");
}

#[test]
fn replicas_that_forget_announcements_are_found() {
    let found = prove(Bug::SkipAnnouncements, 1..40, &Options::default());
    let found = found.expect("a read that is too old");
    if let Err(violation) = run(found.seed, &over_regions(3)) {
        panic!("{found}\n{violation}");
    }
}

//! Stories of clusters whose load rises and falls, a step a second.

use super::*;
use crate::view::{ClusterView, ShardView, StoreState, StoreView, Unfit};
use proptest::prelude::*;
use sharding::RegionRule;
use std::collections::BTreeMap;
use types::StoreId;

const SECOND: i64 = 1_000_000;
/// Monday, 2027-01-04 00:00 UTC.
const MONDAY: i64 = 1_799_020_800 * SECOND;

const BUSY: &str = r#"{"kind": "threshold", "metric": "statements", "above": 100, "below": 60,
    "window": "10s", "cooldown": "30s", "max_nodes": 6}"#;

/// A cluster in which each change takes five seconds, and that keeps `floor` nodes.
struct World {
    scaler: Scaler,
    policies: Vec<Policy>,
    second: i64,
    size: usize,
    floor: usize,
    fails: bool,
    /// When the change ends, and with how many nodes.
    changing: Option<(i64, usize)>,
    decisions: Vec<(i64, Decision)>,
}

impl World {
    fn new(size: usize, definitions: &[&str]) -> World {
        let policies = (1..).zip(definitions);
        let policies = policies.map(|(n, it)| Policy::parse(&format!("p{n}"), it).unwrap());
        World {
            scaler: Scaler::default(),
            policies: policies.collect(),
            second: 0,
            size,
            floor: 1,
            fails: false,
            changing: None,
            decisions: Vec::new(),
        }
    }

    /// Under so many statements a second in all.
    fn run(&mut self, seconds: i64, load: u64) {
        for _ in 0..seconds {
            let now = MONDAY + self.second * SECOND;
            if let Some((_, size)) = self.changing.take_if(|(at, _)| *at <= self.second) {
                self.size = if self.fails { self.size } else { size };
                self.scaler.end(now, !self.fails);
            }
            let usage = Usage {
                statements_per_second: load.div_ceil(self.size as u64),
                ..Usage::default()
            };
            let (size, floor) = (self.size, self.floor);
            let removable = || match size > floor {
                true => Ok(StoreId(size as u64)),
                false => Err("none can go".to_owned()),
            };
            let usage = vec![usage; size];
            for decision in self
                .scaler
                .step(now, &self.policies, size, &usage, removable)
            {
                if matches!(decision.verdict, Verdict::Act(_)) {
                    assert_eq!(self.changing, None, "one change at a time");
                    self.changing = Some((self.second + 5, decision.to));
                }
                self.decisions.push((self.second, decision));
            }
            self.second += 1;
        }
    }

    fn change_manager(&mut self) {
        let row = serde_json::to_string(self.scaler.memory()).unwrap();
        self.scaler = Scaler::resume(serde_json::from_str(&row).unwrap());
    }

    /// The decisions since the last call.
    fn told(&mut self) -> Vec<String> {
        let told = self
            .decisions
            .drain(..)
            .map(|(second, it)| match it.verdict {
                Verdict::Act(change) => format!("{second}: {change}: {}", it.reason),
                Verdict::DryRun(change) => format!("{second}: would {change}"),
                Verdict::Blocked(why) => format!("{second}: not to {}: {why}", it.to),
            });
        told.collect()
    }
}

#[test]
fn a_threshold_follows_the_load_up_at_once_and_down_node_by_node() {
    let mut world = World::new(1, &[BUSY]);
    world.floor = 2;
    world.run(60, 80);
    world.run(60, 350);
    world.run(200, 20);
    let rate = "the rate of statements per node was";
    assert_eq!(
        world.told(),
        [
            format!("64: add 3 nodes: {rate} 350/s over 10s, above 100/s"),
            format!("125: remove node 4: {rate} 5/s over 10s, below 60/s"),
            format!("160: remove node 3: {rate} 7/s over 10s, below 60/s"),
            "195: not to 1: none can go".to_owned(),
        ]
    );
}

#[test]
fn no_node_goes_if_that_brings_the_others_to_the_threshold() {
    let mut world = World::new(5, &[&BUSY.replace("60", "81")]);
    world.run(100, 400);
    assert_eq!(world.size, 5);
    world.run(100, 370);
    assert_eq!(world.size, 4);
}

#[test]
fn a_spike_changes_nothing_and_the_maximum_is_told_once() {
    let mut world = World::new(6, &[BUSY]);
    world.run(30, 500);
    world.run(4, 1_000_000);
    world.run(30, 500);
    assert!(world.told().is_empty());
    world.run(300, 900);
    assert_eq!(world.told(), ["68: not to 9: max_nodes is 6"]);
}

#[test]
fn a_cool_down_and_a_change_under_way_outlive_the_manager() {
    let mut world = World::new(1, &[BUSY]);
    world.run(12, 150);
    world.change_manager();
    world.run(8, 250);
    world.change_manager();
    world.run(60, 250);
    let seconds: Vec<i64> = world.decisions.iter().map(|it| it.0).collect();
    assert_eq!(seconds, [10, 45]);
}

#[test]
fn a_failed_change_is_tried_again_after_a_pause() {
    let mut world = World::new(1, &[r#"{"kind": "manual", "nodes": 2}"#]);
    world.fails = true;
    world.run(100, 0);
    let asked = "add 1 node: it asks for 2 nodes";
    assert_eq!(
        world.told(),
        [format!("0: {asked}"), format!("65: {asked}")]
    );
}

#[test]
fn the_highest_wish_wins_unless_one_is_manual() {
    let office = r#"{"kind": "scheduled", "cron": "2 1 * * MON", "time_zone": "Europe/Berlin",
        "duration": "3m", "nodes": 4}"#;
    let mut world = World::new(2, &[BUSY, office]);
    world.run(600, 150);
    let told = world.told();
    assert_eq!(
        told[0],
        "120: add 2 nodes: it is within 3m of \"2 1 * * MON\""
    );
    assert!(told[1].starts_with("300: remove node 4"), "{told:?}");
    assert_eq!(world.size, 2, "the threshold keeps what the load needs");
    let pinned = Policy::parse("pinned", r#"{"kind": "manual", "nodes": 1}"#);
    world.policies.push(pinned.unwrap());
    world.run(100, 5000);
    assert_eq!(world.size, 1);
}

#[test]
fn a_dry_run_tells_once_and_has_no_say() {
    let dry = r#"{"kind": "manual", "nodes": 5, "dry_run": true}"#;
    let mut world = World::new(2, &[dry, BUSY]);
    world.run(100, 150);
    world.change_manager();
    world.run(100, 150);
    assert_eq!(world.told(), ["0: would add 3 nodes"]);
    world.run(100, 10);
    assert_eq!(world.size, 1);
}

const AHEAD: &str = r#"{"kind": "predictive", "metric": "statements", "target": 100, "season": "10m",
    "lead": "30s", "cooldown": "0s", "max_nodes": 9}"#;

fn season(world: &mut World, peak: u64) {
    world.run(300, 90);
    world.run(120, peak);
    world.run(180, 90);
}

#[test]
fn a_forecast_has_nodes_there_before_the_load_also_under_another_manager() {
    let mut world = World::new(1, &[AHEAD]);
    season(&mut world, 380);
    assert!(world.told().is_empty(), "it learns");
    world.change_manager();
    world.run(299, 90);
    assert_eq!(
        world.told(),
        [
            "870: add 3 nodes: the rate of statements per node is forecast to reach 380/s on 1 node \
          within 30s, and the target is 100/s; forecasts were off by 0 %"
        ]
    );
    // The peak lasts longer than it did.
    world.run(140, 380);
    assert_eq!(world.size, 4);
    world.run(60, 90);
    assert_eq!(world.size, 1);
}

#[test]
fn a_forecast_that_was_wrong_has_no_say_until_it_is_right_again() {
    let mut world = World::new(1, &[AHEAD]);
    season(&mut world, 380);
    world.run(270, 700);
    world.told();
    world.run(330, 700);
    let forecast = &world.scaler.memory().forecasts["p1"];
    assert_eq!(forecast.last, Some((90.0, 700.0)));
    assert!(forecast.error().unwrap() > 0.7);
    assert!(world.told().is_empty());
    world.run(5 * 600, 700);
    assert_eq!(world.size, 7);
}

#[test]
fn an_idle_node_does_not_set_the_latency() {
    let node = |statements_per_second, p99_micros| Usage {
        statements_per_second,
        p99_micros,
        ..Usage::default()
    };
    let nodes = [node(999, 1000), node(1, 1_001_000)];
    assert_eq!(Metric::P99.of_cluster(&nodes), Some(2.0));
}

#[test]
fn a_wrong_definition_is_refused_with_its_key() {
    for (definition, named) in [
        ("[]", "JSON object"),
        (r#"{"kind": "magic"}"#, "\"kind\""),
        (r#"{"kind": "manual", "nodes": 0}"#, "\"nodes\""),
        (r#"{"kind": "manual", "nodes": 3, "above": 1}"#, "\"above\""),
        (&BUSY.replace("statements", "cpu"), "\"above\""),
        (
            &BUSY.replace("\"below\": 60", "\"below\": 100"),
            "\"below\"",
        ),
        (&BUSY.replace("10s", "0s"), "\"window\""),
        (&BUSY.replace("max_nodes", "min_nodes"), "\"max_nodes\""),
        (&BUSY.replace("6}", "6, \"min_nodes\": 7}"), "\"min_nodes\""),
        (&AHEAD.replace("statements", "p99"), "\"metric\""),
        (&AHEAD.replace("30s", "6m"), "\"lead\""),
        (
            r#"{"kind": "scheduled", "cron": "0 0 30 2 *", "duration": "1h", "nodes": 3}"#,
            "\"cron\"",
        ),
    ] {
        let error = Policy::parse("p", definition).unwrap_err();
        assert_eq!(error.state, types::SqlState::INVALID_PARAMETER_VALUE);
        assert!(error.message.contains(named), "{definition}: {error}");
        assert!(error.fields.hint.is_some());
    }
}

/// Stores 1, 2, … with 10 bytes each, and a shard on the first three.
fn cluster(localities: &[&str]) -> ClusterView {
    let stores = (1..).map(StoreId).zip(localities).map(|(id, locality)| {
        let store = StoreView {
            id,
            state: StoreState::Live,
            locality: locality.parse().unwrap(),
            disk_bytes: u64::MAX,
            used_bytes: 10,
            cores: 1,
            unfit: None,
        };
        (id, store)
    });
    let shard = ShardView {
        replicas: (1..=3).map(StoreId).collect(),
        ..ShardView::default()
    };
    ClusterView {
        stores: stores.collect(),
        shards: vec![shard],
    }
}

fn chosen(view: &ClusterView, regions: &[RegionRule], disk_used_bytes: u64) -> String {
    let usage = Usage {
        disk_bytes: 100,
        disk_used_bytes,
        ..Usage::default()
    };
    let usage: BTreeMap<_, _> = view.stores.keys().map(|id| (*id, usage)).collect();
    let removal = Removal {
        view,
        usage: &usage,
        replication_factor: 3,
        regions,
        manager: Some(StoreId(2)),
    };
    let all: Vec<StoreId> = view.stores.keys().copied().collect();
    removal
        .choose(&all)
        .map_or_else(|why| why, |id| id.to_string())
}

fn store(view: &mut ClusterView, id: u64) -> &mut StoreView {
    view.stores.get_mut(&StoreId(id)).unwrap()
}

#[test]
fn the_node_goes_that_is_missed_least() {
    let mut view = cluster(&["zone=a", "zone=a", "zone=b", "zone=c"]);
    assert_eq!(chosen(&view, &[], 10), "1");
    store(&mut view, 3).unfit = Some(Unfit::Slow);
    assert_eq!(chosen(&view, &[], 10), "3");
    let mut view = cluster(&["zone=a"; 4]);
    assert_eq!(chosen(&view, &[], 10), "4");
    store(&mut view, 3).used_bytes = 1;
    assert_eq!(chosen(&view, &[], 10), "3");
}

#[test]
fn no_node_goes_that_copies_repairs_disks_or_regions_need() {
    let three = cluster(&["zone=a"; 3]);
    assert_eq!(chosen(&three, &[], 10), "3 nodes, 3 copies: none can go");
    let five = cluster(&["zone=a"; 5]);
    assert!(chosen(&five, &[], 78).contains("disks beyond 80 %"));
    let mut view = five.clone();
    store(&mut view, 3).used_bytes = 1;
    assert_eq!(chosen(&view, &[], 95), "3");
    view.shards[0].replication_factor = Some(5);
    assert_eq!(chosen(&view, &[], 10), "5 nodes, 5 copies: none can go");
    let mut view = five;
    store(&mut view, 1).state = StoreState::Suspect;
    assert_eq!(chosen(&view, &[], 10), "node 1 is suspect");
    store(&mut view, 1).state = StoreState::Dead;
    assert_eq!(chosen(&view, &[], 10), "shards are being repaired");
    view.shards[0].replicas[0] = StoreId(4);
    assert_eq!(chosen(&view, &[], 10), "5");

    let rule = [RegionRule {
        regions: vec!["eu".to_owned(), "us".to_owned()],
        primary: "eu".to_owned(),
        ..RegionRule::default()
    }];
    let (eu, us) = ("region=eu", "region=us");
    let why = chosen(&cluster(&[eu, eu, eu, us]), &rule, 10);
    assert!(why.contains("region \"eu\" has 2 nodes"), "{why}");
    assert_eq!(chosen(&cluster(&[eu, eu, eu, us, us]), &rule, 10), "5");
}

proptest! {
    /// Even where the two values are so close that one node spans them.
    #[test]
    fn under_a_steady_load_a_threshold_comes_to_rest_without_turning(
        size in 1..9_usize,
        load in 0..900_u64,
        below in 1..100_u32,
    ) {
        let mut world = World::new(size, &[&BUSY.replace("60", &below.to_string())]);
        world.run(400, load);
        let acts = world.decisions.iter().filter(|it| matches!(it.1.verdict, Verdict::Act(_)));
        let growths: Vec<bool> = acts.map(|(_, it)| it.to > it.from).collect();
        prop_assert!(growths.windows(2).all(|it| it[0] == it[1]), "{:?}", world.told());
        prop_assert!(world.size == 6 || (world.size < 6 && load <= 100 * world.size as u64));
        world.told();
        world.run(200, load);
        prop_assert_eq!(world.told(), Vec::<String>::new());
    }

    #[test]
    fn under_any_load_changes_keep_their_bounds_and_distance(
        phases in proptest::collection::vec((1..60_i64, 0..2000_u64, any::<bool>()), 1..20),
    ) {
        let mut world = World::new(3, &[&BUSY.replace("6}", "6, \"min_nodes\": 2}")]);
        for (seconds, load, fails_over) in phases {
            world.run(seconds, load);
            prop_assert!((2..=6).contains(&world.size));
            if fails_over {
                world.change_manager();
            }
        }
        world.decisions.retain(|it| matches!(it.1.verdict, Verdict::Act(_)));
        prop_assert!(world.decisions.iter().all(|(_, it)| it.to + 1 >= it.from));
        prop_assert!(world.decisions.windows(2).all(|it| it[1].0 - it[0].0 >= 35));
    }
}

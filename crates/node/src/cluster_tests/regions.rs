//! Shards follow the rules of their tables about regions.

use super::{Cluster, DEADLINE, failover_options, get, set_at_last};
use crate::manager::ClusterState;
use bytes::Bytes;
use membership::service::Intent;
use sharding::table_rule::rule_key;
use sharding::{RegionRule, Survive, TableRule};
use std::time::{Duration, Instant};
use txn::kv::{Isolation, ReadScope};
use types::StoreId;
use types::key::table_prefix;

const REGIONS: [&str; 3] = ["eu", "us", "asia"];
/// Its prefix can be written as text.
const TABLE: u32 = u32::from_be_bytes(*b"shop");

impl Cluster {
    /// So many nodes in each of [`REGIONS`], each in a zone of its own.
    async fn over_regions(sizes: [usize; 3]) -> Cluster {
        let places = REGIONS.iter().zip(sizes).flat_map(|(region, size)| {
            (0..size).map(move |zone| format!("region={region},zone={zone}"))
        });
        Cluster::start_at(places.collect(), failover_options()).await
    }

    async fn ask(&self, primary: &str, survive: Survive) {
        let rule = TableRule {
            regions: Some(RegionRule {
                regions: REGIONS.map(str::to_owned).into(),
                primary: primary.to_owned(),
                survive,
                bucket_homes: Vec::new(),
            }),
            ..TableRule::default()
        };
        let write = async || {
            let mut txn = self.nodes[0]
                .coordinator
                .begin(Isolation::ReadCommitted, false);
            txn.begin_statement(ReadScope::All).await?;
            txn.put(rule_key(TABLE), rule.encode())?;
            txn.commit().await
        };
        let began = Instant::now();
        while let Err(error) = write().await {
            assert!(began.elapsed() < DEADLINE, "{error}");
        }
    }

    /// Waits until so many shards all lie like this, and lack nothing.
    async fn until_placed(&self, shards: usize, expected: &str) {
        let began = Instant::now();
        loop {
            let state = self.nodes[0].store.cluster_state().await;
            let found = state.as_ref().map(places).unwrap_or_default();
            if found == vec![expected; shards] {
                return;
            }
            let moves = state.map(|state| state.moves);
            assert!(began.elapsed() < DEADLINE, "{found:?} after {moves:#?}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

/// Of each shard: how many voters and learners each region has, or what is missing.
fn places(state: &ClusterState) -> Vec<String> {
    let is_in = |store: StoreId, region: &str| {
        let mut nodes = state.nodes.iter();
        nodes.any(|(node, _)| node.store == store && node.locality().region() == Some(region))
    };
    let mut places = Vec::new();
    for (store, report) in &state.reports {
        for leader in report.replicas.iter().filter(|replica| replica.leads) {
            let counts = |votes: bool| {
                let replicas = leader.descriptor.replicas.iter();
                let some = replicas.filter(|it| leader.voters.contains(&it.id) == votes);
                let count = |region| some.clone().filter(|it| is_in(it.store, region)).count();
                REGIONS.map(|region| count(region).to_string()).concat()
            };
            let missing = state.placing(*store, leader).and_then(|it| it.missing);
            places.push(missing.unwrap_or_else(|| format!("{} {}", counts(true), counts(false))));
        }
    }
    places
}

#[tokio::test(flavor = "multi_thread")]
async fn learners_last_through_splits_merges_and_restarts() {
    let mut cluster = Cluster::over_regions([1, 3, 1]).await;
    set_at_last(&cluster.nodes[0].coordinator, "shop z", "1").await;
    cluster.ask("us", Survive::Zone).await;
    cluster.until_placed(2, "030 101").await;

    let at = Bytes::from([&table_prefix(TABLE)[..], b" m"].concat());
    let manager = &cluster.nodes[0].store.manager;
    manager
        .split_at(at.clone(), "a test")
        .await
        .expect("a split");
    cluster.until_placed(3, "030 101").await;
    manager.merge_at(at, "a test").await.expect("a merge");
    cluster.until_placed(2, "030 101").await;
    let border = Bytes::copy_from_slice(&table_prefix(TABLE));
    assert!(manager.merge_at(border, "a test").await.is_err());
    let refused = manager.intend(StoreId(5), Intent::Decommission).await;
    let detail = refused
        .expect_err("it is the last of its region")
        .fields
        .detail
        .clone();
    assert_eq!(
        detail.as_deref(),
        Some("Without it, region \"asia\" has no node.")
    );

    let disk = cluster.kill(4).await;
    set_at_last(&cluster.nodes[0].coordinator, "shop z", "2").await;
    let returned = cluster.open(StoreId(5), disk).await;
    cluster.nodes.push(returned);
    cluster.until_placed(2, "030 101").await;
    // The learners have all that was written: they take over.
    cluster.ask("asia", Survive::Region).await;
    cluster.until_placed(2, "111 000").await;
    let found = get(&cluster.nodes[4].coordinator, "shop z").await;
    assert_eq!(found.expect("a read").as_deref(), Some("2"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_home_region_is_lost_and_gets_its_leases_back() {
    let mut cluster = Cluster::over_regions([2, 2, 1]).await;
    cluster.ask("eu", Survive::Region).await;
    cluster.until_placed(2, "221 000").await;
    set_at_last(&cluster.nodes[0].coordinator, "shop a", "before").await;

    let disks = [cluster.kill(0).await, cluster.kill(0).await];
    let found = get(&cluster.nodes[2].coordinator, "shop a").await;
    assert_eq!(found.expect("a read").as_deref(), Some("before"));
    set_at_last(&cluster.nodes[2].coordinator, "shop a", "without eu").await;
    let lacks = "the lease is not in region eu; store 1 is suspect; store 2 is suspect";
    cluster.until_placed(2, lacks).await;

    for (name, disk) in (1..).zip(disks) {
        let returned = cluster.open(StoreId(name), disk).await;
        cluster.nodes.push(returned);
    }
    cluster.until_placed(2, "221 000").await;
    let found = get(&cluster.nodes[3].coordinator, "shop a").await;
    assert_eq!(found.expect("a read").as_deref(), Some("without eu"));
}

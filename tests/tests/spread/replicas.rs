//! Replicas without the lease scan, and keep their columns for as long as the lease holder vouches for them.

use super::{Fate, World};
use crate::gateways::Client;

const SUM: &str = "SELECT sum(n) FROM t";

/// Three shards with their leases at the second node.
async fn world(rows: usize) -> World {
    let mut world = World::new().await;
    let table = format!(
        "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT g, 1 FROM generate_series(1, {rows}) g"
    );
    world.load(&table).await;
    world.split("t", rows / 3).await;
    world.cluster.map.lock().holders = vec![2];
    world.cluster.map.lock().scanners = vec![3, 1, 2];
    world
}

/// The sum, and how many pages were read for it.
async fn sum(world: &mut World) -> String {
    *world.cluster.pages.lock() = 0;
    let sum = world.rows("always", SUM).await.remove(0);
    format!("{sum} from {}", world.cluster.pages.lock())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_costs_a_replica_one_page_and_older_snapshots_do_not_see_it() {
    let mut world = world(27_000).await;
    assert_eq!(sum(&mut world).await, "27000 from 6");
    world.cluster.map.lock().holders = vec![1];
    assert_eq!(sum(&mut world).await, "27000 from 0");
    let mut older = Client::new(&world.nodes[0], "phantom")
        .await
        .expect("a session");
    let settings = "SET phantom.spread = always; SET phantom.executor = datafusion";
    older.ok(settings).await;
    older.ok("BEGIN ISOLATION LEVEL REPEATABLE READ").await;
    assert_eq!(older.ok(SUM).await, ["27000"]);
    world.client.ok("UPDATE t SET n = 2 WHERE id = 8500").await;
    assert_eq!(sum(&mut world).await, "27001 from 1");
    assert_eq!(older.ok(SUM).await, ["27000"]);
    assert_eq!(sum(&mut world).await, "27001 from 0");
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_replicas_scan_unless_one_fails_or_the_rows_are_at_the_gateway() {
    let mut world = world(300).await;
    world.client.ok("SET phantom.spread = always").await;
    for holder in [2, 1] {
        world.cluster.map.lock().holders = vec![holder];
        let plan = world.measured(SUM).await;
        assert_eq!(plan.matches("slices=1 read=100 ").count(), 3, "{plan}");
    }
    let plan = world.measured("SELECT * FROM t").await;
    assert!(plan.contains("Gateway: slices=3 "), "{plan}");
    world.cluster.map.lock().holders = vec![2];
    let mut fates = [Fate::Unsent].into_iter();
    *world.cluster.script.lock() = Some(Box::new(move |_| fates.next().unwrap_or(Fate::Answered)));
    let plan = world.measured(&format!("{SUM} WHERE id < 51")).await;
    assert!(
        plan.contains("failed=1") && plan.contains("Node 2: slices=1 read=50 "),
        "{plan}"
    );
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_hangs_is_given_up_and_then_passed_over() {
    let mut world = world(300).await;
    world.client.ok("SET phantom.spread = always").await;
    *world.cluster.hanging.lock() = Some(types::StoreId(3));
    for is_asked in [true, false] {
        let plan = world.measured(SUM).await;
        assert!(plan.contains("Node 2: slices=2 read=200 "), "{plan}");
        assert_eq!(plan.contains("Node 3:"), is_asked, "{plan}");
    }
    world.end().await;
}

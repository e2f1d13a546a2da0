//! A snapshot that is exported at one node is imported at another.

use super::World;
use crate::gateways::Client;

#[tokio::test(flavor = "multi_thread")]
async fn another_node_finds_an_exported_snapshot() {
    let mut world = World::new().await;
    let mut other = Client::new(&world.nodes[1], "phantom").await.unwrap();
    (other.ok("CREATE TABLE t AS SELECT 1 AS n")).await;
    let name = world.client.ok("BEGIN; SELECT pg_export_snapshot()").await;
    other.ok("UPDATE t SET n = 2").await;
    let import = format!(
        "BEGIN ISOLATION LEVEL REPEATABLE READ; SET TRANSACTION SNAPSHOT '{}'",
        name[0]
    );
    other.ok(&import).await;
    assert_eq!(other.ok("TABLE t").await, ["1"]);
    world.client.ok("COMMIT").await;
    other.ok("COMMIT").await;
    world.end().await;
}

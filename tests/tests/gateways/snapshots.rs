//! Snapshots that one transaction exports and others import.

use super::{Client, World};

fn import(name: &str) -> String {
    format!("BEGIN ISOLATION LEVEL REPEATABLE READ; SET TRANSACTION SNAPSHOT '{name}'")
}

async fn refusal(client: &mut Client, sql: &str) -> String {
    let state = client.fails(sql).await;
    client.ok("ROLLBACK").await;
    state
}

#[tokio::test]
async fn an_exported_snapshot_is_held_and_can_be_imported_until_its_transaction_ends() {
    let world = World::new().await;
    let (mut first, mut second) = (world.client(0).await, world.client(0).await);
    first.ok("CREATE TABLE t (n int)").await;
    for (level, end) in [("READ COMMITTED", "COMMIT"), ("SERIALIZABLE", "ROLLBACK")] {
        first.ok("DELETE FROM t; INSERT INTO t VALUES (1)").await;
        let begin = format!("BEGIN ISOLATION LEVEL {level}; INSERT INTO t VALUES (2)");
        first.ok(&begin).await;
        let name = first.ok("SELECT pg_export_snapshot()").await.remove(0);
        let held = || world.gateways[0].coordinator.snapshots().oldest_chosen();
        second.ok("UPDATE t SET n = 3").await;
        first.ok("TABLE t").await;
        let at = u64::from_str_radix(&name[..17].replace('-', ""), 16).expect("a timestamp");
        assert!(held().is_some_and(|oldest| oldest.0 <= at), "{level}");

        second.ok(&import(&name)).await;
        first.ok(end).await;
        assert_eq!(second.ok("TABLE t").await, ["1"]);
        assert_eq!(refusal(&mut second, "UPDATE t SET n = 4").await, "40001");
        assert_eq!(refusal(&mut second, &import(&name)).await, "42704");
    }
    world.end().await;
}

#[tokio::test]
async fn a_snapshot_is_imported_first_of_all_and_not_at_read_committed() {
    let world = World::new().await;
    let (mut first, mut second) = (world.client(0).await, world.client(0).await);
    let name = (first.ok("BEGIN; SELECT pg_export_snapshot()").await).remove(0);
    let set = format!("SET TRANSACTION SNAPSHOT '{name}'");
    let late = format!("BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT 1; {set}");
    assert_eq!(refusal(&mut second, &late).await, "25001");
    assert_eq!(
        refusal(&mut second, &format!("BEGIN; {set}")).await,
        "0A000"
    );
    assert_eq!(refusal(&mut second, &import("../x")).await, "22023");
    first.ok("COMMIT").await;
    world.end().await;
}

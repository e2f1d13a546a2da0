//! Plans and rights that one gateway knows, just after the other has changed what they follow from.

use super::World;

#[tokio::test]
async fn literals_are_read_for_the_type_that_their_column_has_now() {
    let world = World::new().await;
    let (mut a, mut b) = world.clients().await;
    a.ok("CREATE TABLE t (id int PRIMARY KEY, n int, d date); INSERT INTO t VALUES (1)")
        .await;
    let change = "UPDATE t SET n = '007', d = '2020-01-01 12:00' WHERE id = 1 RETURNING n, d;";
    assert_eq!(b.ok(change).await, ["7|2020-01-01"]);
    a.ok("ALTER TABLE t ALTER n TYPE text, ALTER d TYPE timestamp")
        .await;
    assert_eq!(b.ok(change).await, ["007|2020-01-01 12:00:00"]);
    world.end().await;
}

#[tokio::test]
async fn a_query_that_locks_rows_may_need_another_kind_of_plan() {
    let world = World::new().await;
    let (mut a, mut b) = world.clients().await;
    a.ok("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
        .await;
    for query in [
        "SELECT id FROM t WHERE id = 1 FOR UPDATE",
        "SELECT id FROM t FOR UPDATE",
    ] {
        b.ok(query).await;
        for change in ["CREATE TABLE child () INHERITS (t)", "DROP TABLE child"] {
            assert_eq!(b.ok(query).await, ["1"]);
            a.ok(change).await;
            assert_eq!(b.ok(query).await, ["1"], "{change}");
        }
    }
    world.end().await;
}

#[tokio::test]
async fn the_settings_of_superusers_follow_the_role() {
    let world = World::new().await;
    let (mut a, mut b) = world.clients().await;
    a.ok("CREATE ROLE ann").await;
    b.ok("SET ROLE ann").await;
    let set = "SET session_replication_role = origin";
    a.ok("ALTER ROLE ann SUPERUSER").await;
    b.ok(set).await;
    a.ok("ALTER ROLE ann NOSUPERUSER").await;
    assert_eq!(b.fails(set).await, "42501");
    world.end().await;
}

#[tokio::test]
async fn a_removal_does_not_make_the_catalog_newer_than_the_least_snapshot() {
    let world = World::new().await;
    let (mut a, mut b) = world.clients().await;
    a.ok("CREATE TABLE t (id int); CREATE SEQUENCE s").await;
    b.ok("TABLE t").await;
    a.ok("DROP SEQUENCE s").await;
    a.ok("INSERT INTO t VALUES (1)").await;
    assert_eq!(b.ok("TABLE t").await, ["1"]);
    let gateway = &world.gateways[1];
    let least = gateway.coordinator.shards().catalog_changed();
    assert!(gateway.catalog.current().newest() <= least);
    world.end().await;
}

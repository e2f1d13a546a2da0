//! Snapshots that last: exported and imported, and beside definitions.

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

#[tokio::test]
async fn a_transaction_fails_where_a_definition_would_show_it_other_rows() {
    let world = World::new().await;
    let (mut reader, mut other) = world.clients().await;
    let tables = "DROP TABLE IF EXISTS t, t1; CREATE TABLE t (a int, b int) PARTITION BY LIST (a); \
                  CREATE TABLE t1 PARTITION OF t FOR VALUES IN (1); INSERT INTO t VALUES (1, 1)";
    for (definition, fails) in [
        ("ALTER TABLE t DETACH PARTITION t1", true),
        ("DROP TABLE t1", true),
        ("DROP TABLE t; CREATE TABLE t (b int)", true),
        ("ALTER TABLE t DROP b; ALTER TABLE t ADD b int", true),
        ("ALTER TABLE t ADD c int", false),
        ("CREATE TABLE t2 PARTITION OF t FOR VALUES IN (2)", false),
    ] {
        other.ok(tables).await;
        reader.ok("BEGIN ISOLATION LEVEL REPEATABLE READ").await;
        assert_eq!(reader.ok("SELECT b FROM t").await, ["1"]);
        other.ok(definition).await;
        // The gateway hears of it.
        world.client(0).await.ok("TABLE t").await;
        match fails {
            true => assert_eq!(reader.fails("SELECT b FROM t").await, "40001"),
            false => assert_eq!(reader.ok("SELECT b FROM t").await, ["1"]),
        }
        reader.ok("ROLLBACK").await;
    }
    world.end().await;
}

const BEGIN_DUMP: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY";

#[tokio::test]
async fn a_dump_and_its_workers_see_one_catalog_and_hold_no_definition_up() {
    let world = World::new().await;
    let (mut leader, mut other) = world.clients().await;
    let objects = "DROP SCHEMA IF EXISTS s CASCADE; CREATE SCHEMA s; CREATE TYPE s.e AS ENUM ('old'); \
                   CREATE TABLE s.t (id serial, k int, e s.e); INSERT INTO s.t (k, e) VALUES (1, 'old')";
    let all = "LOCK s.t IN ACCESS SHARE MODE; SELECT concat(t, is_called, \
               (SELECT count(*) FROM pg_class WHERE relnamespace = 's'::regnamespace)) FROM s.t, s.t_id_seq WHERE k = 1";
    other.ok("SET lock_timeout = '10s'").await;
    for definition in [
        "CREATE TABLE s.u ()",
        "UPDATE s.t SET k = 2; CREATE UNIQUE INDEX ON s.t (k)",
        "ALTER TYPE s.e RENAME VALUE 'old' TO 'new'",
        "ALTER TABLE s.t DROP e, ALTER k TYPE text",
        "TRUNCATE s.t RESTART IDENTITY; TRUNCATE s.t RESTART IDENTITY",
        "ALTER TABLE s.t RENAME TO u; CREATE TABLE s.t ()",
        "DROP SCHEMA s CASCADE",
    ] {
        other.ok(objects).await;
        leader.ok(BEGIN_DUMP).await;
        let name = leader.ok("SELECT pg_export_snapshot()").await.remove(0);
        assert_eq!(leader.ok(all).await, ["(1,1,old)t2"]);
        other.ok(definition).await;
        // These gateways cannot ask each other for exported snapshots.
        let mut late = world.client(0).await;
        (late.ok(&format!("{BEGIN_DUMP}; SET TRANSACTION SNAPSHOT '{name}'"))).await;
        for client in [&mut late, &mut leader] {
            assert_eq!(client.ok(all).await, ["(1,1,old)t2"], "{definition}");
            client.ok("COMMIT").await;
        }
    }
    assert_eq!(leader.fails("TABLE s.t").await, "42P01");
    world.end().await;
}

#[tokio::test]
async fn a_dump_loses_the_rights_that_its_role_loses() {
    let world = World::new().await;
    let (mut reader, mut other) = (world.client(0).await, world.client(0).await);
    (other.ok("CREATE TABLE t (); CREATE ROLE r SUPERUSER")).await;
    (reader.ok(&format!("SET ROLE r; {BEGIN_DUMP}; TABLE t"))).await;
    other.ok("ALTER ROLE r NOSUPERUSER").await;
    assert_eq!(refusal(&mut reader, "TABLE t").await, "42501");
    world.end().await;
}

#[tokio::test]
async fn a_writer_maintains_an_index_that_is_newer_than_its_snapshot_and_does_not_read_it() {
    let world = World::new().await;
    let (mut writer, mut other) = world.clients().await;
    (other.ok("CREATE TABLE t AS SELECT g AS k FROM generate_series(1, 50) g")).await;
    let begin = "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1";
    writer.ok(begin).await;
    (other.ok("DELETE FROM t WHERE k = 1; CREATE INDEX ON t (k)")).await;
    assert_eq!(writer.ok("SELECT k FROM t WHERE k = 1").await, ["1"]);
    (writer.ok("UPDATE t SET k = 0 WHERE k = 2; INSERT INTO t VALUES (-1); COMMIT")).await;
    let by_index = "SELECT k FROM t WHERE k IN (-1, 0, 1, 2) ORDER BY k";
    assert_eq!(writer.ok(by_index).await, ["-1", "0"]);
    let plan = writer.ok(&format!("EXPLAIN {by_index}")).await.concat();
    assert!(plan.contains("t_k_idx"), "{plan}");

    writer.ok(begin).await;
    other.ok("CREATE UNIQUE INDEX ON t (k)").await;
    let upsert = "INSERT INTO t VALUES (3) ON CONFLICT DO NOTHING";
    assert_eq!(refusal(&mut writer, upsert).await, "40001");
    world.end().await;
}

#[tokio::test]
async fn an_own_index_is_not_read_if_it_has_rows_that_are_newer_than_the_snapshot() {
    let world = World::new().await;
    let (mut builder, mut other) = world.clients().await;
    (other.ok("CREATE TABLE t AS SELECT 1 AS k; CREATE TABLE u AS TABLE t")).await;
    builder
        .ok("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
        .await;
    other.ok("UPDATE t SET k = 2").await;
    (builder.ok("CREATE INDEX ON t (k); CREATE INDEX ON u (k)")).await;
    assert_eq!(builder.ok("SELECT k FROM u WHERE k = 1").await, ["1"]);
    let stale = "SELECT k FROM t WHERE k = 1";
    assert_eq!(refusal(&mut builder, stale).await, "40001");
    world.end().await;
}

#[tokio::test]
async fn an_idle_transaction_holds_a_snapshot_only_if_it_will_read_at_it_again() {
    let world = World::new().await;
    let mut client = world.client(0).await;
    client.ok("CREATE TABLE t (n int)").await;
    let held = || world.gateways[0].coordinator.snapshots().len();
    for (level, released) in [("READ COMMITTED", 1), ("REPEATABLE READ", 0)] {
        client
            .ok(&format!("BEGIN ISOLATION LEVEL {level}; TABLE t"))
            .await;
        let before = held();
        client.session.note_idle();
        assert_eq!(before - held(), released, "{level}");
        client.ok("INSERT INTO t VALUES (1); COMMIT").await;
    }
    world.end().await;
}

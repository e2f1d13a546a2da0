//! Sequences at several gateways: whoever asks gets numbers that no other one got.

use super::World;
use std::collections::BTreeSet;

#[tokio::test]
async fn serial_keys_of_many_rows_at_both_gateways() {
    let world = World::new().await;
    let (mut a, mut b) = world.clients().await;
    a.ok("CREATE TABLE s (id serial PRIMARY KEY, v int); CREATE SEQUENCE q")
        .await;
    a.ok("CREATE TABLE i (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, v int)")
        .await;
    // More rows than one reservation has values, in turns, so that each finds the other's.
    for _ in 0..3 {
        for client in [&mut a, &mut b] {
            for table in ["s", "i"] {
                let insert = format!("INSERT INTO {table} (v) SELECT generate_series(1, 500)");
                assert_eq!(client.ok(&insert).await, ["INSERT 0 500"]);
            }
        }
    }
    for table in ["s", "i"] {
        let count = format!("SELECT count(DISTINCT id) FROM {table}");
        assert_eq!(b.ok(&count).await, ["3000"]);
    }
    b.ok("UPDATE s SET v = nextval('q')").await;
    assert_eq!(a.ok("SELECT count(DISTINCT v) FROM s").await, ["3000"]);
    world.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_gateways_count_at_the_same_time() {
    let world = World::new().await;
    let (mut a, b) = world.clients().await;
    a.ok("CREATE SEQUENCE q").await;
    let counting = [a, b].map(|mut client| {
        tokio::spawn(async move {
            let mut given = Vec::new();
            for _ in 0..20 {
                given.extend(
                    client
                        .ok("SELECT nextval('q') FROM generate_series(1, 50)")
                        .await,
                );
            }
            given
        })
    });
    let mut all = BTreeSet::new();
    for given in counting {
        all.extend(given.await.expect("no panic"));
    }
    assert_eq!(all.len(), 2 * 20 * 50);
    world.end().await;
}

#[tokio::test]
async fn a_sequence_is_read_where_it_was_not_counted() {
    let world = World::new().await;
    let (mut a, mut b) = world.clients().await;
    a.ok("CREATE SEQUENCE q START 500").await;
    assert_eq!(b.ok("SELECT last_value, is_called FROM q").await, ["500|f"]);
    a.ok("SELECT setval('q', 700)").await;
    assert_eq!(b.ok("SELECT last_value, is_called FROM q").await, ["700|t"]);
    assert_eq!(b.ok("SELECT pg_sequence_last_value('q')").await, ["700"]);
    assert_eq!(b.ok("SELECT last_value FROM pg_sequences").await, ["700"]);
    assert_eq!(b.ok("SELECT nextval('q')").await, ["701"]);
    world.end().await;
}

#[tokio::test]
async fn an_open_definition_keeps_nobody_from_counting() {
    let world = World::new().await;
    let (mut a, mut b) = world.clients().await;
    a.ok("CREATE SEQUENCE q").await;
    b.ok("SET statement_timeout = '20s'").await;
    for definition in [
        "DROP SEQUENCE q",
        "ALTER SEQUENCE q RESTART; ALTER SEQUENCE q RESTART",
    ] {
        a.ok(&format!("BEGIN; {definition}")).await;
        b.ok("SELECT setval('q', 7)").await;
        assert_eq!(b.ok("SELECT nextval('q')").await, ["8"]);
        a.ok("ROLLBACK").await;
        assert_eq!(b.ok("SELECT nextval('q')").await, ["9"]);
    }
    a.ok("BEGIN; DROP SEQUENCE q").await;
    b.ok("SELECT setval('q', 7)").await;
    a.ok("COMMIT").await;
    assert_eq!(b.fails("SELECT nextval('q')").await, "42P01");
    world.end().await;
}

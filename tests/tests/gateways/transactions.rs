//! Isolation, locks and constraints where a transaction meets another one, or a definition.

use super::{Client, World};

const SERIALIZABLE: &str = "BEGIN ISOLATION LEVEL SERIALIZABLE";

async fn two_tables() -> (World, Client, Client) {
    let world = World::new().await;
    let (mut a, b) = world.clients().await;
    a.ok("CREATE TABLE t (n int); CREATE TABLE u (n int); INSERT INTO t VALUES (1)")
        .await;
    (world, a, b)
}

#[tokio::test]
async fn what_a_writer_reads_while_it_is_read_only_is_validated() {
    let (world, mut a, mut b) = two_tables().await;
    let read = "SET TRANSACTION READ ONLY; SELECT * FROM t";
    for work in [
        format!("INSERT INTO u VALUES (1); {read}"),
        format!("SAVEPOINT s; {read}; RELEASE s; INSERT INTO u VALUES (1)"),
    ] {
        a.ok(&format!("{SERIALIZABLE}; {work}")).await;
        b.ok(SERIALIZABLE).await;
        b.ok("SELECT * FROM u; INSERT INTO t VALUES (2); COMMIT")
            .await;
        assert_eq!(a.fails("COMMIT").await, "40001", "{work}");
    }
    world.end().await;
}

#[tokio::test]
async fn rows_that_move_to_other_keys_hide_no_write_skew() {
    for definition in ["TRUNCATE t", "ALTER TABLE t ADD PRIMARY KEY (n)"] {
        let (world, mut a, mut b) = two_tables().await;
        a.ok(SERIALIZABLE).await;
        a.ok("SELECT * FROM t; INSERT INTO u VALUES (1)").await;
        b.ok(&format!("BEGIN; {definition}; COMMIT")).await;
        b.ok(SERIALIZABLE).await;
        b.ok("SELECT * FROM u; INSERT INTO t VALUES (2); COMMIT")
            .await;
        assert_eq!(a.fails("COMMIT").await, "40001", "{definition}");
        world.end().await;
    }
}

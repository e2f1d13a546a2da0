//! Statements that write in several steps: with WITH, with rules, and COPY.

use super::stories::wait_for_waiters;
use super::{Client, World};

async fn family() -> (World, Client) {
    let world = World::new().await;
    let mut a = world.client(0).await;
    a.ok("CREATE TABLE p (id int PRIMARY KEY, v int); INSERT INTO p VALUES (1, 1), (2, 2)")
        .await;
    a.ok("CREATE TABLE c (p int REFERENCES p, v int); INSERT INTO c VALUES (1, 1)")
        .await;
    a.ok("CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 1)")
        .await;
    (world, a)
}

/// The answer to a statement that waits for the open transaction of `holder`, which commits then.
async fn behind(world: &World, holder: &mut Client, sql: &str) -> Vec<String> {
    let (mut other, sql) = (world.client(0).await, sql.to_string());
    let waiting = tokio::spawn(async move { other.ok(&sql).await });
    wait_for_waiters(world, 1).await;
    holder.ok("COMMIT").await;
    waiting.await.expect("it succeeds")
}

#[tokio::test]
async fn a_later_part_notices_what_was_committed_while_an_earlier_one_waited() {
    let (world, mut a) = family().await;
    let first = "WITH x AS (UPDATE c SET p = 3 - c.p FROM p WHERE p.id = c.p RETURNING 1 AS id)";
    for (rest, answer) in [
        (
            "UPDATE t SET v = t.v + p.v FROM p WHERE p.id = t.id RETURNING t.v",
            "101",
        ),
        ("UPDATE t SET v = 0 WHERE v = 1", "UPDATE 0"),
        (
            "SELECT t.v FROM t JOIN p ON p.id = t.id FOR UPDATE OF t",
            "100",
        ),
    ] {
        a.ok("UPDATE t SET v = 1").await;
        a.ok("BEGIN; UPDATE c SET v = v + 1; UPDATE t SET v = 100")
            .await;
        let sql = format!("{first} {rest}");
        assert_eq!(behind(&world, &mut a, &sql).await, [answer], "{rest}");
    }
    world.end().await;
}

#[tokio::test]
async fn the_only_reader_follows_a_row_to_its_new_key() {
    let (world, mut a) = family().await;
    a.ok("BEGIN; UPDATE t SET id = 7").await;
    let only = "WITH x AS (UPDATE t SET v = 2 WHERE v = 1 RETURNING id) SELECT * FROM x";
    assert_eq!(behind(&world, &mut a, only).await, ["7"]);
    // Beside another reader it would delete a row that was not copied.
    a.ok("BEGIN; DELETE FROM t; INSERT INTO t VALUES (8, 8)")
        .await;
    let both = "WITH x AS (INSERT INTO p SELECT * FROM t) DELETE FROM t";
    assert_eq!(behind(&world, &mut a, both).await, ["DELETE 0"]);
    world.end().await;
}

//! Statements that write in several steps: those with WITH, and COPY.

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

#[tokio::test]
async fn constraints_and_triggers_wait_for_all_parts() {
    let (world, mut a) = family().await;
    a.ok("WITH x AS (DELETE FROM p RETURNING id) DELETE FROM c WHERE p IN (SELECT id FROM x)")
        .await;
    a.ok("WITH x AS (INSERT INTO c VALUES (7, 7) RETURNING *) INSERT INTO p SELECT * FROM x")
        .await;
    let orphan = "WITH x AS (INSERT INTO c VALUES (8, 8)) SELECT 1";
    assert_eq!(a.fails(orphan).await, "23503");
    assert_eq!(a.fails("WITH x AS (SELECT 1) DELETE FROM p").await, "23503");
    a.ok("CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN UPDATE t SET v = (SELECT count(*) FROM c); RETURN NULL; END'").await;
    a.ok("CREATE TRIGGER f AFTER INSERT ON p FOR EACH ROW EXECUTE FUNCTION f()")
        .await;
    a.ok("WITH x AS (INSERT INTO p VALUES (9, 9) RETURNING *) INSERT INTO c SELECT * FROM x")
        .await;
    assert_eq!(a.ok("SELECT v FROM t").await, ["2"]);
    a.ok("CREATE TABLE d (p int REFERENCES p DEFERRABLE INITIALLY DEFERRED)")
        .await;
    a.ok("BEGIN; WITH x AS (INSERT INTO d VALUES (8)) SELECT 1")
        .await;
    assert_eq!(a.fails("COMMIT").await, "23503");
    world.end().await;
}

#[tokio::test]
async fn copy_may_bring_a_parent_long_after_its_children() {
    let (world, mut a) = family().await;
    a.ok("CREATE TABLE tree (id int PRIMARY KEY, parent int REFERENCES tree)")
        .await;
    for (parent, answer) in [(3001, "23503"), (3000, "COPY 3000")] {
        let mut copy = a.session.simple("COPY tree FROM STDIN (FORMAT csv)");
        assert!(matches!(
            a.session.next_simple(&mut copy).await,
            Some(Ok(_))
        ));
        let rest: String = (2..=3000).map(|id| format!("{id},3000\n")).collect();
        let rows = format!("1,{parent}\n{rest}");
        a.session.copy_in_data(rows.into()).await.unwrap();
        let done = a.session.copy_in_done().await;
        let done = done.unwrap_or_else(|error| error.state.as_str().to_string());
        assert_eq!(done, answer);
    }
    a.ok("COMMIT").await;
    world.end().await;
}

#[tokio::test]
async fn copy_locks_a_partition_that_came_while_it_waited_and_outlasts_a_comment() {
    let world = World::new().await;
    let (mut a, mut b) = world.clients().await;
    b.ok("CREATE TABLE p (a int) PARTITION BY LIST (a); CREATE TABLE rest PARTITION OF p DEFAULT; CREATE TABLE p2 (a int)").await;
    b.ok("BEGIN; ALTER TABLE p ATTACH PARTITION p2 FOR VALUES IN (2)")
        .await;
    let mut copy = a.session.simple("COPY p FROM STDIN");
    let (begun, _) = tokio::join!(a.session.next_simple(&mut copy), async {
        wait_for_waiters(&world, 1).await;
        b.ok("COMMIT").await
    });
    assert!(matches!(begun, Some(Ok(_))));
    assert_eq!(b.fails("BEGIN; LOCK p2 NOWAIT").await, "55P03");
    world.client(0).await.ok("COMMENT ON TABLE p IS 'p'").await;
    a.session.copy_in_data("2\n".into()).await.unwrap();
    assert_eq!(a.session.copy_in_done().await.unwrap(), "COPY 1");
    a.ok("COMMIT").await;
    world.end().await;
}

#[tokio::test]
async fn parts_that_lock_or_upsert_keep_to_the_snapshot() {
    let (world, mut a) = family().await;
    let locking = "WITH x AS (INSERT INTO t VALUES (2, 2)) SELECT id FROM t FOR UPDATE";
    assert_eq!(a.ok(locking).await, ["1"]);
    let upsert = "INSERT INTO t VALUES (1, 1) ON CONFLICT (id) DO UPDATE SET v = 9 RETURNING id";
    let twice = format!("WITH x AS ({upsert}) UPDATE t SET v = 0 WHERE id IN (SELECT id FROM x)");
    assert_eq!(a.ok(&twice).await, ["UPDATE 0"]);
    a.ok("BEGIN; DELETE FROM t WHERE id = 1; INSERT INTO t VALUES (0, 0)")
        .await;
    let pop =
        "DELETE FROM t WHERE id = (SELECT id FROM t ORDER BY id LIMIT 1 FOR UPDATE) RETURNING id";
    assert_eq!(behind(&world, &mut a, pop).await, ["2"]);
    world.end().await;
}

#[tokio::test]
async fn a_join_that_has_waited_for_a_row_neither_loses_nor_repeats_it() {
    let (world, mut a) = family().await;
    let children =
        "SELECT p.v + coalesce(c.v, 0) FROM p LEFT JOIN c ON c.p = p.id ORDER BY p.id, c.v";
    let series = "SELECT v + g FROM p, generate_series(1, 2) g ORDER BY g, id";
    let part = format!("WITH x AS (DELETE FROM c) {children}");
    for (change, query, answer) in [
        ("DELETE FROM c", children, "10 2"),
        ("INSERT INTO c VALUES (1, 3), (1, 4)", children, "13 14 2"),
        (
            "DELETE FROM c; INSERT INTO c VALUES (1, 5)",
            children,
            "15 2",
        ),
        ("SELECT 1", series, "11 3 12 4"),
        ("SELECT 1", part.as_str(), "15 2"),
    ] {
        a.ok("UPDATE p SET v = id").await;
        a.ok("BEGIN; UPDATE p SET v = 10 WHERE id = 1").await;
        a.ok(change).await;
        let rows = behind(&world, &mut a, &format!("{query} FOR UPDATE OF p")).await;
        assert_eq!(rows.join(" "), answer, "{change}; {query}");
    }
    world.end().await;
}

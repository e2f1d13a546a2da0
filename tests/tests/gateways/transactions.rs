//! Isolation, locks and constraints where a transaction meets another one, or a definition.

use super::stories::wait_for_waiters;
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
async fn what_any_kind_of_statement_reads_is_validated_also_if_it_fails() {
    let failing = |sql: &str| format!("SAVEPOINT s; {sql}");
    for (read, fails, write) in [
        ("EXECUTE shown(total())".to_owned(), false, "DELETE FROM t"),
        (
            "ALTER TABLE own ADD m bigint DEFAULT total()".into(),
            false,
            "DELETE FROM t",
        ),
        (
            failing("EXPLAIN ANALYZE SELECT 1 / (n - 1) FROM t"),
            true,
            "DELETE FROM t",
        ),
        (failing("DELETE FROM parent"), true, "DELETE FROM child"),
        (
            "TABLE top".into(),
            false,
            "CREATE TABLE leaf PARTITION OF middle DEFAULT; INSERT INTO leaf VALUES (1)",
        ),
    ] {
        let (world, mut a, mut b) = two_tables().await;
        a.ok("CREATE FUNCTION total() RETURNS bigint STABLE LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT sum(n) FROM t); END'; \
              CREATE TABLE own AS SELECT 1 AS n; \
              CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE child (id int REFERENCES parent); \
              INSERT INTO parent VALUES (1); INSERT INTO child VALUES (1); \
              CREATE TABLE top (n int) PARTITION BY LIST (n); CREATE TABLE middle PARTITION OF top DEFAULT PARTITION BY LIST (n)")
            .await;
        a.ok("PREPARE shown(bigint) AS SELECT $1").await;
        a.ok(SERIALIZABLE).await;
        assert_eq!(a.run(&read).await.is_err(), fails, "{read}");
        if fails {
            a.ok("ROLLBACK TO s").await;
        }
        b.ok(&format!("{SERIALIZABLE}; TABLE u; {write}; COMMIT"))
            .await;
        let end = "INSERT INTO u VALUES (1); COMMIT";
        assert_eq!(a.fails(end).await, "40001", "{read}");
        world.end().await;
    }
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

#[tokio::test]
async fn a_query_string_of_several_statements_is_a_block() {
    let (world, mut a, _) = two_tables().await;
    let show = "SHOW transaction_isolation";
    for set in [
        "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE",
        "SET transaction_isolation = 'serializable'",
    ] {
        assert_eq!(a.ok(&format!("{set}; {show}")).await, ["serializable"]);
        assert_eq!(a.ok(show).await, ["read committed"]);
    }
    let guarded = "SET TRANSACTION READ ONLY; DELETE FROM t";
    assert_eq!(a.fails(guarded).await, "25006");
    let fetch = "LOCK t; DECLARE c CURSOR FOR SELECT n FROM t; FETCH c";
    assert_eq!(a.ok(fetch).await, ["1"]);
    assert_eq!(a.fails("FETCH c").await, "34000");
    assert_eq!(a.fails("LOCK t").await, "25P01");
    assert_eq!(a.fails("SELECT 1; SAVEPOINT s").await, "25P01");
    world.end().await;
}

#[tokio::test]
async fn lock_table_gets_the_table_that_has_the_name_after_its_wait() {
    let (world, mut a, mut b) = two_tables().await;
    a.ok("BEGIN; ALTER TABLE t RENAME TO former; ALTER TABLE u RENAME TO t")
        .await;
    let locking = tokio::spawn(async move {
        b.ok("BEGIN; LOCK t").await;
        b
    });
    wait_for_waiters(&world, 1).await;
    a.ok("COMMIT").await;
    let mut b = locking.await.expect("it is locked");
    a.ok("BEGIN; LOCK former NOWAIT").await;
    assert_eq!(a.fails("LOCK t NOWAIT").await, "55P03");
    a.ok("ROLLBACK").await;
    b.ok("COMMIT").await;
    world.end().await;
}

#[tokio::test]
async fn of_a_parent_that_was_changed_after_the_snapshot_only_the_key_counts() {
    let world = World::new().await;
    let (mut a, mut b) = world.clients().await;
    a.ok("CREATE TABLE p (id int PRIMARY KEY, u int UNIQUE, v int); CREATE TABLE c (u int REFERENCES p (u))").await;
    a.ok("INSERT INTO p VALUES (1, 1, 1), (2, 2, 2)").await;
    a.ok("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT * FROM p")
        .await;
    b.ok("UPDATE p SET v = 0, u = u * u").await;
    a.ok("INSERT INTO c VALUES (1)").await;
    assert_eq!(a.fails("INSERT INTO c VALUES (2)").await, "40001");
    a.ok("ROLLBACK").await;
    world.end().await;
}

#[tokio::test]
async fn a_deferrable_key_lets_nulls_pass_and_finds_twins_behind_deleted_rows() {
    let world = World::new().await;
    let (mut a, mut b) = world.clients().await;
    a.ok("CREATE TABLE d (id int PRIMARY KEY, u int UNIQUE DEFERRABLE INITIALLY DEFERRED)")
        .await;
    a.ok("BEGIN; INSERT INTO d VALUES (8, NULL)").await;
    b.ok("SET lock_timeout = '20s'").await;
    b.ok("INSERT INTO d VALUES (9, NULL), (1, 1)").await;
    a.ok("DELETE FROM d WHERE id = 1; INSERT INTO d VALUES (2, 1), (3, 1)")
        .await;
    assert_eq!(a.fails("COMMIT").await, "23505");
    world.end().await;
}

#[tokio::test]
async fn what_a_failed_statement_has_read_is_validated() {
    let (world, mut a, mut b) = two_tables().await;
    for failing in [
        "SELECT 1 / (sum(n) - 1), corr(n, n) FROM t",
        "INSERT INTO u SELECT 1 / (min(n) - 1) FROM t",
    ] {
        a.ok(&format!("{SERIALIZABLE}; SAVEPOINT s")).await;
        assert_eq!(a.fails(failing).await, "22012");
        a.ok("ROLLBACK TO s").await;
        a.ok("INSERT INTO u VALUES (1)").await;
        b.ok(SERIALIZABLE).await;
        b.ok("SELECT * FROM u; INSERT INTO t VALUES (2); COMMIT")
            .await;
        assert_eq!(a.fails("COMMIT").await, "40001", "{failing}");
    }
    world.end().await;
}

#[tokio::test]
async fn a_row_that_a_routine_moves_still_needs_its_parent() {
    let world = World::new().await;
    let mut a = world.client(0).await;
    a.ok("CREATE TABLE c (id int PRIMARY KEY, parent int REFERENCES c)")
        .await;
    a.ok("CREATE FUNCTION f() RETURNS int LANGUAGE sql AS 'UPDATE c SET id = 2 RETURNING 1'")
        .await;
    let orphan = "INSERT INTO c VALUES (1, 9) RETURNING f()";
    assert_eq!(a.fails(orphan).await, "23503");
    world.end().await;
}

#[tokio::test]
async fn a_statement_that_was_planned_twice_still_sees_the_definition_that_it_waited_for() {
    let (world, mut a, mut b) = two_tables().await;
    b.ok("INSERT INTO t VALUES (1)").await;
    a.ok("CREATE TABLE r (n int PRIMARY KEY) PARTITION BY LIST (n); CREATE TABLE r1 PARTITION OF r DEFAULT").await;
    a.ok("INSERT INTO r VALUES (1); DROP TABLE t; CREATE TABLE t (n int REFERENCES r)")
        .await;
    a.ok("BEGIN; ALTER TABLE r DETACH PARTITION r1").await;
    let inserting = tokio::spawn(async move { b.fails("INSERT INTO t VALUES (1)").await });
    wait_for_waiters(&world, 1).await;
    a.ok("COMMIT").await;
    assert_eq!(inserting.await.expect("it is refused"), "23503");
    world.end().await;
}

#[tokio::test]
async fn a_parent_is_not_rewritten_under_those_who_refer_to_it() {
    let world = World::new().await;
    let (mut a, mut b) = world.clients().await;
    a.ok("CREATE TABLE p (id int PRIMARY KEY, v int); CREATE TABLE c (id int REFERENCES p); INSERT INTO p VALUES (1, 1)").await;
    a.ok("BEGIN; INSERT INTO c VALUES (1)").await;
    let migration = "ALTER TABLE p ALTER v TYPE text; DELETE FROM p";
    let migrating = tokio::spawn(async move { b.fails(migration).await });
    wait_for_waiters(&world, 1).await;
    a.ok("COMMIT").await;
    assert_eq!(migrating.await.expect("it is refused"), "23503");
    world.end().await;
}

#[tokio::test]
async fn do_nothing_leaves_a_lock_as_weak_as_it_was() {
    let world = World::new().await;
    let (mut a, mut b) = world.clients().await;
    a.ok("CREATE TABLE p (id int PRIMARY KEY, v int); CREATE TABLE c (id int REFERENCES p); INSERT INTO p VALUES (1, 1)").await;
    for first in ["INSERT INTO c VALUES (1)", "UPDATE p SET v = 2"] {
        a.ok(&format!("BEGIN; {first}")).await;
        let again = "INSERT INTO p VALUES (1, 1) ON CONFLICT DO NOTHING";
        assert_eq!(a.ok(again).await, ["INSERT 0 0"]);
        assert_eq!(b.ok("SELECT id FROM p FOR KEY SHARE NOWAIT").await, ["1"]);
        a.ok("COMMIT").await;
    }
    world.end().await;
}

#[tokio::test]
async fn an_upsert_that_waits_for_a_row_leaves_its_entries_to_the_holder() {
    let upsert =
        "INSERT INTO p VALUES (9, 1, 0) ON CONFLICT (u) DO UPDATE SET v = p.v + 1 RETURNING id, v";
    for (next, answer) in [
        (upsert, "1|3"),
        ("DELETE FROM p", "9|0"),
        ("UPDATE p SET id = 2", "2|2"),
    ] {
        let world = World::new().await;
        let (mut a, mut b) = world.clients().await;
        a.ok("CREATE TABLE p (id int PRIMARY KEY, u int UNIQUE, v int); INSERT INTO p VALUES (1, 1, 1)").await;
        a.ok("BEGIN; SELECT * FROM p FOR UPDATE").await;
        let waiting = tokio::spawn(async move { b.ok(upsert).await });
        wait_for_waiters(&world, 1).await;
        a.ok(&format!("{next}; COMMIT")).await;
        assert_eq!(waiting.await.expect("it succeeds"), [answer], "{next}");
        world.end().await;
    }
}

#[tokio::test]
async fn a_large_commit_conflicts_only_where_it_writes() {
    let (world, mut a, mut b) = two_tables().await;
    a.ok(
        "CREATE TABLE k (id int PRIMARY KEY, v int); INSERT INTO k SELECT generate_series(1, 400)",
    )
    .await;
    for (read, is_written) in [(101, false), (102, true)] {
        a.ok(SERIALIZABLE).await;
        a.ok(&format!("INSERT INTO u SELECT v FROM k WHERE id = {read}"))
            .await;
        b.ok(&format!(
            "{SERIALIZABLE}; UPDATE k SET v = 1 WHERE id % 2 = 0; COMMIT"
        ))
        .await;
        assert_eq!(a.run("COMMIT").await.is_err(), is_written);
    }
    // The names of these lie on both sides of that of `t`.
    a.ok(&format!("{SERIALIZABLE}; DROP TABLE t")).await;
    b.ok("DO $$ BEGIN FOR i IN 1..41 LOOP
            EXECUTE format('CREATE TABLE a%1$s (); CREATE TABLE z%1$s ()', i);
          END LOOP; END $$")
        .await;
    a.ok("COMMIT").await;
    world.end().await;
}

#[tokio::test]
async fn where_snapshots_are_stored_a_writer_holds_them_back_before_it_asks_for_its_id() {
    let (world, mut a, _) = two_tables().await;
    // These gateways do not share their counter of ids.
    let mut b = world.client(0).await;
    for (definition, is_held_back) in [
        ("SELECT", false),
        ("CREATE TABLE ticks (taken pg_snapshot)", true),
        ("ALTER TABLE ticks DROP taken", false),
    ] {
        b.ok(definition).await;
        a.ok("BEGIN; INSERT INTO u VALUES (1)").await;
        let later = b.ok("SELECT txid_current()").await.remove(0);
        let sql = format!("SELECT (txid_snapshot_xmin(txid_current_snapshot()) < {later})::int");
        assert_eq!(b.ok(&sql).await == ["1"], is_held_back, "{definition}");
        a.ok("COMMIT").await;
    }
    world.end().await;
}

#[tokio::test]
async fn a_serializable_copy_commits_beside_writers_at_lower_levels() {
    let (world, mut a, mut b) = two_tables().await;
    for (work, is_refused) in [
        ("BEGIN; UPDATE t SET n = 2", false),
        (
            "BEGIN ISOLATION LEVEL REPEATABLE READ; INSERT INTO t VALUES (3)",
            false,
        ),
        (
            "BEGIN ISOLATION LEVEL SERIALIZABLE; UPDATE t SET n = 4",
            true,
        ),
        ("BEGIN; ALTER TABLE t ALTER n TYPE bigint", true),
    ] {
        a.ok(&format!("{SERIALIZABLE}; INSERT INTO u TABLE t"))
            .await;
        b.ok(&format!("{work}; COMMIT")).await;
        assert_eq!(a.run("COMMIT").await.is_err(), is_refused, "{work}");
    }
    world.end().await;
}

#[tokio::test]
async fn a_change_that_looks_again_does_not_wait_with_a_row_that_it_has_left() {
    let (world, mut a, mut b) = two_tables().await;
    let mut c = world.client(0).await;
    a.ok("CREATE TABLE jobs (id int PRIMARY KEY, done bool); INSERT INTO jobs VALUES (1, false), (2, false)")
        .await;
    a.ok("BEGIN; UPDATE jobs SET done = true WHERE id = 1")
        .await;
    c.ok("BEGIN; UPDATE jobs SET done = true WHERE id = 2")
        .await;
    let next = "UPDATE jobs SET done = true WHERE NOT done AND id = (SELECT min(id) FROM jobs WHERE NOT done)";
    let waiting = tokio::spawn(async move { b.ok(next).await });
    wait_for_waiters(&world, 1).await;
    a.ok("COMMIT").await;
    wait_for_waiters(&world, 1).await;
    c.ok("DELETE FROM jobs WHERE done; COMMIT").await;
    assert_eq!(waiting.await.expect("it succeeds"), ["UPDATE 0"]);
    world.end().await;
}

//! The same for partitioned tables, where one job goes through all partitions.

use super::{DEADLINE, Writers, change, until};
use crate::gateways::{Client, World};
use sql::cancel::CancelToken;
use std::time::Instant;
use tokio::task::JoinHandle;
use types::Error;

/// A large partition, one with a large and a small one below it, and an empty one.
const FILL: &str = "CREATE TABLE t (id int, a int, u int) PARTITION BY RANGE (id);
    CREATE TABLE t1 PARTITION OF t FOR VALUES FROM (0) TO (5000);
    CREATE TABLE t2 PARTITION OF t FOR VALUES FROM (5000) TO (12000) PARTITION BY RANGE (id);
    CREATE TABLE t21 PARTITION OF t2 FOR VALUES FROM (5000) TO (9500);
    CREATE TABLE t22 PARTITION OF t2 FOR VALUES FROM (9500) TO (12000);
    CREATE TABLE t3 PARTITION OF t FOR VALUES FROM (12000) TO (200000);
    INSERT INTO t SELECT g, g % 50, g + 1 FROM generate_series(0, 9999) g";

/// All that a failed statement must leave as it was.
const DEFINITIONS: &str = "SELECT concat_ws(' ', relname, relispartition) FROM pg_class WHERE relnamespace = 'public'::regnamespace
    UNION ALL SELECT concat_ws(' ', conrelid::regclass, conname, convalidated) FROM pg_constraint WHERE connamespace = 'public'::regnamespace
    UNION ALL SELECT concat_ws(' ', attrelid::regclass, attnotnull) FROM pg_attribute WHERE attname = 'id' AND attrelid >= 't'::regclass
    ORDER BY 1";
const UNFINISHED: &str = "SELECT indexrelid::regclass::text FROM pg_index WHERE NOT indisvalid
    UNION ALL SELECT conname::text FROM pg_constraint WHERE NOT convalidated";
const KEYS: &str = "SELECT string_agg(conname, ' ' ORDER BY conname) FROM pg_constraint
    WHERE contype = 'p' AND connamespace = 'public'::regnamespace";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_kinds_come_beside_writers() {
    let world = World::new().await;
    let mut client = world.client(0).await;
    client.ok(FILL).await;
    client.ok("CREATE UNIQUE INDEX t_id ON t (id)").await;
    let parents =
        "CREATE TABLE p (id int PRIMARY KEY); INSERT INTO p SELECT generate_series(0, 999)";
    client.ok(parents).await;
    let writers = Writers::start(&world, 1, &["23505", "40P01", "40001"], change);
    for sql in [
        "CREATE INDEX t_a ON t (a)",
        "ALTER TABLE t ADD UNIQUE (id, u)",
        "ALTER TABLE t ADD PRIMARY KEY (id)",
        "ALTER TABLE t ADD CHECK (a >= 0)",
        "ALTER TABLE t ADD FOREIGN KEY (a) REFERENCES p",
        "ALTER TABLE t ADD CONSTRAINT later CHECK (id >= 0) NOT VALID",
        "ALTER TABLE t VALIDATE CONSTRAINT later",
    ] {
        writers.beside(client.ok(sql)).await;
    }
    writers.end().await;
    let jobs = "SELECT state, count(*) FROM phantom.jobs WHERE command NOT LIKE 'DROP%' GROUP BY 1";
    assert_eq!(client.ok(jobs).await, ["done|7"]);
    assert_eq!(client.ok(UNFINISHED).await, [""; 0]);
    let keys = "p_pkey t1_pkey t21_pkey t22_pkey t2_pkey t3_pkey t_pkey";
    assert_eq!(client.ok(KEYS).await, [keys]);
    let again = "INSERT INTO t SELECT id, a, -1 FROM t WHERE id > 9600 LIMIT 1";
    assert_eq!(client.fails(again).await, "23505");
    world.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_row_of_a_late_partition_undoes_all_but_what_partitions_had_before() {
    let world = World::new().await;
    let mut client = world.client(0).await;
    client.ok(FILL).await;
    let own = "CREATE UNIQUE INDEX own ON t1 (id); ALTER TABLE t21 ADD PRIMARY KEY (id);
        ALTER TABLE t3 ADD CONSTRAINT small CHECK (a < 50);
        CREATE TABLE p (id int PRIMARY KEY); INSERT INTO p SELECT generate_series(0, 49);
        INSERT INTO t VALUES (9999, 50, 0)";
    client.ok(own).await;
    let before = client.ok(DEFINITIONS).await;
    for (sql, state) in [
        ("CREATE UNIQUE INDEX ON t (id)", "23505"),
        ("ALTER TABLE t ADD UNIQUE (id)", "23505"),
        ("ALTER TABLE t ADD PRIMARY KEY (id)", "23505"),
        ("ALTER TABLE t ADD PRIMARY KEY (id, a)", "42P16"),
        ("ALTER TABLE t ADD CONSTRAINT small CHECK (a < 50)", "23514"),
        ("ALTER TABLE t ADD FOREIGN KEY (a) REFERENCES p", "23503"),
    ] {
        assert_eq!(client.fails(sql).await, state, "{sql}");
        assert_eq!(client.ok(DEFINITIONS).await, before, "{sql}");
    }
    client.ok("DELETE FROM t WHERE u = 0").await;
    client.ok("ALTER TABLE t ADD PRIMARY KEY (id)").await;
    assert_eq!(client.ok("SELECT count(*) FROM t").await, ["10000"]);
    world.end().await;
}

type Building = (CancelToken, JoinHandle<Result<Vec<String>, Error>>);

/// Starts the build of `t_new`, and has `other` keep it from ending by a row of the last large partition.
async fn build_and_hold(world: &World, other: &mut Client, sql: &'static str) -> Building {
    build_and_hold_by(world, other, sql, "").await
}

/// `more`: further statements of the transaction that holds the build.
async fn build_and_hold_by(
    world: &World,
    other: &mut Client,
    sql: &'static str,
    more: &str,
) -> Building {
    let began = Instant::now();
    loop {
        let mut client = world.client(0).await;
        let cancel = client.session.cancel_token();
        let building = tokio::spawn(async move { client.run(sql).await });
        let begun = "SELECT count(*) FROM pg_class WHERE relname = 't_new'";
        until(other, begun, "1").await;
        other
            .ok(&format!(
                "BEGIN; UPDATE t21 SET a = a + 1 WHERE id = 9000; {more}"
            ))
            .await;
        let open =
            "SELECT count(*) FROM pg_index WHERE indrelid = 't21'::regclass AND NOT indisvalid";
        if other.ok(open).await == ["1"] {
            return (cancel, building);
        }
        assert!(began.elapsed() < DEADLINE, "the build is always first");
        other.ok("ROLLBACK").await;
        building.await.expect("no panic").expect("a key");
        other.ok("ALTER TABLE t DROP CONSTRAINT t_new").await;
    }
}

const ADD_KEY: &str = "ALTER TABLE t ADD CONSTRAINT t_new PRIMARY KEY (id)";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitions_come_and_go_during_a_build_that_shows_its_progress() {
    let world = World::new().await;
    let (mut client, mut other) = world.clients().await;
    client.ok(FILL).await;
    let (_, building) = build_and_hold(&world, &mut other, ADD_KEY).await;
    let shown =
        "SELECT relid::regclass, index_relid::regclass, partitions_total, partitions_done >= 2
        FROM pg_stat_progress_create_index";
    until(&mut client, shown, "t|t_new|4|t").await;
    for sql in [
        "INSERT INTO t VALUES (12345, 0, 0)",
        "CREATE TABLE t4 (LIKE t); INSERT INTO t4 VALUES (200001, 0, 0)",
        "ALTER TABLE t ATTACH PARTITION t4 FOR VALUES FROM (200000) TO (300000)",
        "ALTER TABLE t DETACH PARTITION t1",
    ] {
        client.ok(sql).await;
    }
    other.ok("COMMIT").await;
    building.await.expect("no panic").expect("a key");
    assert_eq!(client.ok(UNFINISHED).await, [""; 0]);
    let keys = "t21_pkey t22_pkey t2_pkey t3_pkey t4_pkey t_new";
    assert_eq!(client.ok(KEYS).await, [keys]);
    assert_eq!(client.ok("SELECT count(*) FROM t").await, ["5002"]);
    assert_eq!(client.ok("SELECT count(*) FROM t1").await, ["5000"]);
    world.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_canceled_primary_key_leaves_nothing() {
    let world = World::new().await;
    let (mut client, mut other) = world.clients().await;
    client.ok(FILL).await;
    let before = client.ok(DEFINITIONS).await;
    let (cancel, building) = build_and_hold(&world, &mut other, ADD_KEY).await;
    let done = "SELECT partitions_done >= 2 FROM pg_stat_progress_create_index";
    until(&mut client, done, "t").await;
    cancel.cancel();
    let state = "SELECT count(*) FROM phantom.jobs WHERE state = 'canceling'";
    until(&mut client, state, "1").await;
    other.ok("COMMIT").await;
    let answer = building.await.expect("no panic");
    assert_eq!(answer.expect_err("it was canceled").state.as_str(), "57014");
    until(&mut client, state, "0").await;
    assert_eq!(client.ok(DEFINITIONS).await, before);
    world.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_job_leaves_the_check_that_a_parent_has_come_to_count_on() {
    let inherited = "CREATE TABLE t (id int, a int); CREATE TABLE t21 () INHERITS (t);
        INSERT INTO t21 SELECT generate_series(5000, 9999)";
    for (fill, child) in [(FILL, "t21"), (FILL, "t2"), (inherited, "t21")] {
        let world = World::new().await;
        let (mut client, mut other) = world.clients().await;
        client.ok(fill).await;
        // Each step fails with an error that passes, until the sequence says otherwise. So the job holds no lock for long.
        client
            .ok("CREATE SEQUENCE s; CREATE FUNCTION fits(id int) RETURNS bool LANGUAGE plpgsql AS $$BEGIN
                IF id <> 5000 THEN RETURN true; END IF;
                IF NOT (SELECT is_called FROM s) THEN RAISE serialization_failure; END IF; RETURN false; END$$")
            .await;
        let add = |table: &str| format!("ALTER TABLE {table} ADD CONSTRAINT c CHECK (fits(id))");
        let own = add(child);
        let checking = tokio::spawn(async move { other.fails(&own).await });
        let running = "SELECT count(*) FROM phantom.jobs WHERE state = 'running'";
        until(&mut client, running, "1").await;
        client.ok(&format!("{} NOT VALID", add("t"))).await;
        client.ok("SELECT nextval('s')").await;
        assert_eq!(checking.await.expect("no panic"), "23514");
        assert_eq!(client.fails("INSERT INTO t21 VALUES (5000)").await, "23514");
        let validate = "ALTER TABLE t VALIDATE CONSTRAINT c";
        assert_eq!(client.fails(validate).await, "23514");
        world.end().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_canceled_build_leaves_only_the_copy_that_a_foreign_key_needs() {
    let world = World::new().await;
    let (mut client, mut other) = world.clients().await;
    client.ok(FILL).await;
    let add = "ALTER TABLE t ADD CONSTRAINT t_new UNIQUE (id)";
    let (cancel, building) = build_and_hold(&world, &mut other, add).await;
    let done = "SELECT partitions_done >= 1 FROM pg_stat_progress_create_index";
    until(&mut client, done, "t").await;
    client
        .ok("CREATE TABLE y (id int REFERENCES t1 (id))")
        .await;
    cancel.cancel();
    let state = "SELECT count(*) FROM phantom.jobs WHERE state = 'canceling'";
    until(&mut client, state, "1").await;
    other.ok("COMMIT").await;
    building.await.expect("no panic").expect_err("canceled");
    until(&mut client, state, "0").await;
    let left = "SELECT relname, relispartition FROM pg_class WHERE relkind IN ('i', 'I') AND relnamespace = 'public'::regnamespace";
    assert_eq!(client.ok(left).await, ["t1_id_key|f"]);
    world.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn if_not_exists_waits_for_the_build_of_another_session() {
    let world = World::new().await;
    let (mut client, mut other) = world.clients().await;
    client.ok(FILL).await;
    client.ok("CREATE ROLE guest; CREATE TABLE log ()").await;
    let create = "CREATE UNIQUE INDEX IF NOT EXISTS t_new ON t (id)";
    let add = "ALTER TABLE t ADD CONSTRAINT t_new UNIQUE (id)";
    // The build may have read the row of `t21` already. The next partition holds it then.
    let later = "UPDATE t22 SET a = a + 1 WHERE id = 9998";
    let (_, building) = build_and_hold_by(&world, &mut other, add, later).await;
    for (before, state) in [
        ("SET LOCAL lock_timeout = 1", "55P03"),
        ("INSERT INTO log DEFAULT VALUES", "55006"),
    ] {
        assert_eq!(client.fails(&format!("{before}; {create}")).await, state);
    }
    let shown = "SET LOCAL ROLE guest; SELECT relid IS NULL FROM pg_stat_progress_create_index";
    assert_eq!(client.ok(shown).await, ["t"]);
    let second = tokio::spawn(async move {
        client.ok(create).await;
        client.fails("INSERT INTO t VALUES (9999)").await
    });
    other.ok("COMMIT").await;
    building.await.expect("no panic").expect("a key");
    assert_eq!(second.await.expect("no panic"), "23505");
    world.end().await;
}

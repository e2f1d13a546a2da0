//! Sessions of several regions that meet at a key, or at a table's lock.

use super::{REGIONS, World};
use crate::gateways::Client;
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

const DEADLINE: Duration = Duration::from_secs(60);

const TABLE: &str = "
    CREATE TABLE t (id int PRIMARY KEY, code int UNIQUE, n int DEFAULT 0) WITH (locality = 'regional by row');
    INSERT INTO t (id, code) VALUES (1, 10)";

/// A statement's rows or tag, or the state of its error; and its session.
type Waiter = JoinHandle<(String, Client)>;

async fn outcome(client: &mut Client, sql: &str) -> String {
    match client.run(sql).await {
        Ok(rows) => rows.join(" "),
        Err(error) => error.state.as_str().to_owned(),
    }
}

/// Starts a statement at a region's gateway, and returns once it waits for a lock.
async fn waiting(world: &World, region: &str, sql: &str) -> Waiter {
    let (mut client, sql) = (world.client(region).await, sql.to_owned());
    let (before, began) = (world.store.lock_counts().1, Instant::now());
    let waiter = tokio::spawn(async move { (outcome(&mut client, &sql).await, client) });
    while world.store.lock_counts().1 == before {
        if waiter.is_finished() {
            panic!("it has not waited: {}", answer(waiter).await);
        }
        assert!(began.elapsed() < DEADLINE, "it never waits");
        tokio::task::yield_now().await;
    }
    waiter
}

async fn answer(waiter: Waiter) -> String {
    let ended = tokio::time::timeout(DEADLINE, waiter).await;
    ended.expect("it ends").expect("it does not panic").0
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_statement_waits_for_what_another_region_does_to_its_key() {
    let (insert, delete) = ("INSERT INTO t VALUES (2, 20)", "DELETE FROM t WHERE id = 1");
    let shift = "UPDATE t SET phantom_region = 'asia' WHERE id = 1";
    let upsert =
        "INSERT INTO t VALUES (1, 11) ON CONFLICT (id) DO UPDATE SET n = 5 RETURNING code, n";
    let joined = "SELECT a.id FROM t a JOIN t b ON a.id = b.id FOR UPDATE";
    let world = World::new().await;
    let mut eu = world.client("eu").await;
    for (first, end, second, expected) in [
        (insert, "COMMIT", "INSERT INTO t VALUES (2, 21)", "23505"),
        (
            insert,
            "COMMIT",
            "INSERT INTO t VALUES (3, 30), (4, 20)",
            "23505",
        ),
        (
            insert,
            "ROLLBACK",
            "INSERT INTO t VALUES (2, 20)",
            "INSERT 0 1",
        ),
        (
            insert,
            "COMMIT",
            "UPDATE t SET code = 20 WHERE id = 1",
            "23505",
        ),
        (
            delete,
            "COMMIT",
            "INSERT INTO t VALUES (1, 10)",
            "INSERT 0 1",
        ),
        (delete, "ROLLBACK", "INSERT INTO t VALUES (2, 10)", "23505"),
        (delete, "COMMIT", upsert, "11|0"),
        (shift, "COMMIT", "INSERT INTO t VALUES (1, 11)", "23505"),
        (shift, "COMMIT", upsert, "10|5"),
        (
            shift,
            "COMMIT",
            "UPDATE t SET n = 1 WHERE id = 1",
            "UPDATE 1",
        ),
        (shift, "COMMIT", "DELETE FROM t WHERE code = 10", "DELETE 1"),
        (
            shift,
            "COMMIT",
            "UPDATE t SET n = 1 FROM (VALUES (1)) v (i) WHERE id = i",
            "UPDATE 1",
        ),
        (
            shift,
            "COMMIT",
            "SELECT phantom_region FROM t WHERE id = 1 FOR UPDATE",
            "asia",
        ),
        (
            shift,
            "COMMIT",
            &format!("BEGIN; SELECT 1; {joined}"),
            "40001",
        ),
    ] {
        for region in REGIONS {
            eu.ok(&format!("DROP TABLE IF EXISTS t; {TABLE}")).await;
            eu.ok(&format!("BEGIN; {first}")).await;
            let waiter = waiting(&world, region, second).await;
            eu.ok(end).await;
            let story = format!("{first}; {end}; in {region}: {second}");
            assert_eq!(answer(waiter).await, expected, "{story}");
        }
    }
    world.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn foreign_keys_follow_rows_that_move() {
    let world = World::new().await;
    let mut eu = world.client("eu").await;
    eu.ok(TABLE).await;
    eu.ok("CREATE TABLE c (id int PRIMARY KEY, t int REFERENCES t ON DELETE CASCADE) WITH (locality = 'regional by row')")
        .await;
    eu.ok("BEGIN; UPDATE t SET phantom_region = 'us'").await;
    let child = waiting(&world, "eu", "INSERT INTO c VALUES (1, 1)").await;
    eu.ok("COMMIT").await;
    assert_eq!(answer(child).await, "INSERT 0 1");
    eu.ok("BEGIN; UPDATE c SET phantom_region = 'asia'").await;
    let parent = waiting(&world, "us", "DELETE FROM t WHERE id = 1").await;
    eu.ok("COMMIT").await;
    assert_eq!(answer(parent).await, "DELETE 1");
    assert_eq!(eu.ok("SELECT count(*) FROM c").await, ["0"]);
    world.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_stay_unique_while_all_regions_insert_move_and_delete() {
    let world = World::new().await;
    let mut eu = world.client("eu").await;
    eu.ok(TABLE).await;
    let mut sessions = Vec::new();
    for number in 0..6 {
        let mut client = world.client(REGIONS[number % 3]).await;
        let mut dice = sim::Dice::new(number as u64);
        sessions.push(tokio::spawn(async move {
            for _ in 0..150 {
                let (id, code) = (dice.below(3), dice.below(3));
                let to = REGIONS[dice.below(3) as usize];
                let sql = match dice.below(6) {
                    0 => format!("DELETE FROM t WHERE id = {id}"),
                    1 => format!("UPDATE t SET phantom_region = '{to}' WHERE id = {id}"),
                    2 => format!("UPDATE t SET code = {code} WHERE id = {id}"),
                    3 => format!(
                        "INSERT INTO t VALUES ({id}, {code}) ON CONFLICT (id) DO UPDATE SET n = 1"
                    ),
                    _ => format!("INSERT INTO t VALUES ({id}, {code})"),
                };
                if let Err(error) = client.run(&sql).await {
                    let state = error.state.as_str();
                    assert!(["23505", "40P01"].contains(&state), "{sql}: {error}");
                }
                let twins =
                    "SELECT count(*) - count(DISTINCT id), count(*) - count(DISTINCT code) FROM t";
                assert_eq!(client.ok(twins).await, ["0|0"]);
            }
        }));
    }
    for session in sessions {
        session.await.expect("no key is there twice");
    }
    world.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn definitions_wait_for_the_writers_of_all_regions_and_later_writers_for_them() {
    let world = World::new().await;
    let (mut eu, mut asia) = (world.client("eu").await, world.client("asia").await);
    eu.ok(TABLE).await;
    asia.ok("BEGIN; INSERT INTO t VALUES (2, 20)").await;
    let definition = waiting(&world, "us", "ALTER TABLE t ADD CHECK (code < 100)").await;
    let locks = "SELECT mode, granted FROM pg_locks WHERE relation = 't'::regclass ORDER BY 1";
    let shown = eu.ok(locks).await;
    assert_eq!(shown, ["AccessExclusiveLock|f", "RowExclusiveLock|t"]);
    // It does not pass the definition, though the lock that is held would let it.
    let later = waiting(&world, "asia", "INSERT INTO t VALUES (3, 300)").await;
    asia.ok("COMMIT").await;
    assert_eq!(answer(definition).await, "ALTER TABLE");
    assert_eq!(answer(later).await, "23514");
    world.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_writer_that_a_definition_waits_for_may_define_the_table_itself() {
    let world = World::new().await;
    let mut asia = world.client("asia").await;
    asia.ok(TABLE).await;
    asia.ok("BEGIN; INSERT INTO t VALUES (2, 20)").await;
    let definition = waiting(&world, "eu", "ALTER TABLE t DROP extra").await;
    asia.ok("ALTER TABLE t ADD extra int; COMMIT").await;
    assert_eq!(answer(definition).await, "ALTER TABLE");
    world.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_writer_that_has_waited_locks_the_key_that_the_table_has_now() {
    let world = World::new().await;
    let mut eu = world.client("eu").await;
    let plain = "ALTER TABLE t SET (locality = 'regional')";
    let without_regions = format!("{plain}; ALTER DATABASE phantom RESET phantom.regions");
    let with_regions = "ALTER DATABASE phantom SET phantom.regions = 'eu, us, asia'";
    for (before, change) in [
        ("", "TRUNCATE t"),
        ("", plain),
        (plain, "ALTER TABLE t SET (locality = 'regional by row')"),
        ("", &without_regions),
        (&without_regions, with_regions),
        (
            plain,
            "ALTER DATABASE phantom SET phantom.regions = 'eu, asia'",
        ),
    ] {
        for writer in [
            "BEGIN; INSERT INTO t VALUES (2, 20)",
            "BEGIN ISOLATION LEVEL REPEATABLE READ; UPDATE t SET n = 1 WHERE id = 1",
            "BEGIN; SELECT n FROM t WHERE id = 1 FOR UPDATE",
            "BEGIN; LOCK t IN ROW EXCLUSIVE MODE",
        ] {
            let fresh = format!("DROP TABLE IF EXISTS t; {with_regions}; {TABLE}; {before}");
            eu.ok(&fresh).await;
            eu.ok(&format!("BEGIN; {change}")).await;
            let waiter = waiting(&world, "us", writer).await;
            eu.ok("COMMIT").await;
            let (_, mut us) = waiter.await.expect("it does not panic");
            let refused = eu.fails("BEGIN; LOCK t NOWAIT").await;
            assert_eq!(refused, "55P03", "{change}, {writer}");
            eu.ok("ROLLBACK").await;
            assert_eq!(us.ok("COMMIT").await, ["COMMIT"], "{change}, {writer}");
        }
    }
    world.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_that_is_made_meanwhile_gets_the_new_regions() {
    let world = World::new().await;
    let mut eu = world.client("eu").await;
    eu.ok(&format!("BEGIN; {TABLE}")).await;
    let more = "ALTER DATABASE phantom SET (phantom.regions = 'eu, us, asia, africa')";
    let change = waiting(&world, "us", more).await;
    eu.ok("COMMIT").await;
    assert_eq!(answer(change).await, "ALTER DATABASE");
    eu.ok("UPDATE t SET phantom_region = 'africa'").await;
    world.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deadlock_names_the_table() {
    let world = World::new().await;
    let mut eu = world.client("eu").await;
    eu.ok(&format!("{TABLE}; CREATE TABLE u (id int)")).await;
    eu.ok("BEGIN; LOCK u").await;
    let other = waiting(&world, "us", "BEGIN; LOCK t; INSERT INTO u VALUES (1)").await;
    let error = eu.run("DELETE FROM t").await.expect_err("a deadlock");
    let detail = format!("{:?}", eu.session.with_names(error));
    assert!(detail.contains("table \\\"t\\\""), "{detail}");
    assert_eq!(answer(other).await, "INSERT 0 1");
    world.end().await;
}

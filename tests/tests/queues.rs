//! Workers that take jobs from a table: each job is done once, and nobody waits for another.

use crate::gateways::World;
use crate::gateways::stories::wait_for_waiters;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Barrier;
use tokio::time::timeout;

const WORKERS: usize = 4;
const ROUNDS: usize = 6;
/// Much longer than a round takes, and what a worker would wait if it waited for another.
const ROUND: Duration = Duration::from_secs(30);

/// The usual ways to take one job.
const FORMS: [&str; 7] = [
    "SELECT id FROM jobs WHERE state = 'new' ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED",
    "UPDATE jobs SET state = 'done' WHERE id =
       (SELECT id FROM jobs WHERE state = 'new' ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED) RETURNING id",
    "DELETE FROM jobs WHERE id IN
       (SELECT id FROM jobs WHERE state = 'new' ORDER BY prio, id LIMIT 1 FOR UPDATE SKIP LOCKED) RETURNING id",
    "WITH next AS MATERIALIZED
       (SELECT id FROM jobs WHERE state = 'new' ORDER BY prio, id LIMIT 1 FOR UPDATE SKIP LOCKED)
     UPDATE jobs SET state = 'done' FROM next WHERE jobs.id = next.id RETURNING jobs.id",
    "WITH next AS (SELECT id FROM jobs WHERE state = 'new' LIMIT 1 FOR UPDATE SKIP LOCKED)
     DELETE FROM jobs USING next WHERE jobs.id = next.id RETURNING next.id",
    "SELECT jobs.id FROM jobs JOIN kinds ON kind = kinds.id WHERE state = 'new' AND live
     ORDER BY jobs.id LIMIT 1 FOR UPDATE OF jobs SKIP LOCKED",
    "WITH next AS (SELECT j.id FROM kinds k, LATERAL
       (SELECT id FROM jobs WHERE kind = k.id AND state = 'new' ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED) j LIMIT (SELECT 1))
     UPDATE jobs SET state = 'done' WHERE id IN (SELECT id FROM next) RETURNING id",
];

/// All workers hold a job at the same time, round after round, until there are none.
async fn work_off(world: &World, key: &str, form: &'static str) {
    let mut boss = world.client(0).await;
    boss.ok("DROP TABLE IF EXISTS jobs, kinds").await;
    boss.ok(
        "CREATE TABLE kinds (id int PRIMARY KEY, live bool); INSERT INTO kinds VALUES (1, true)",
    )
    .await;
    let columns = "state text DEFAULT 'new', prio int, kind int DEFAULT 1";
    boss.ok(&format!("CREATE TABLE jobs (id int {key}, {columns})"))
        .await;
    boss.ok("CREATE INDEX ON jobs (state, prio, id)").await;
    let all = WORKERS * ROUNDS;
    let jobs =
        format!("INSERT INTO jobs (id, prio) SELECT g, g % 5 FROM generate_series(1, {all}) g");
    boss.ok(&jobs).await;
    let barrier = Arc::new(Barrier::new(WORKERS));
    let mut workers = Vec::new();
    for number in 0..WORKERS {
        let mut worker = world.client(number % 2).await;
        let barrier = Arc::clone(&barrier);
        workers.push(tokio::spawn(async move {
            let mut taken = Vec::new();
            for _ in 0..ROUNDS {
                worker.ok("BEGIN").await;
                let took = timeout(ROUND, worker.ok(form)).await;
                let took = took.expect("nobody waits for another");
                assert_eq!(took.len(), 1, "there are free jobs: {form}");
                barrier.wait().await;
                let done = format!("UPDATE jobs SET state = 'done' WHERE id = {}", took[0]);
                worker.ok(&done).await;
                worker.ok("COMMIT").await;
                barrier.wait().await;
                taken.extend(took);
            }
            taken
        }));
    }
    let mut taken = BTreeSet::new();
    // Not one after the other: if one fails, the others wait for it at the barrier.
    let mut workers = FuturesUnordered::from_iter(workers);
    while let Some(jobs) = workers.next().await {
        for job in jobs.expect("a worker") {
            assert!(taken.insert(job), "a job is done twice: {form}");
        }
    }
    assert_eq!(taken.len(), all);
    assert!(boss.ok(form).await.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn workers_take_different_jobs_at_the_same_time() {
    let world = World::new().await;
    for form in FORMS {
        work_off(&world, "PRIMARY KEY", form).await;
    }
    work_off(&world, "NOT NULL", FORMS[1]).await;
    world.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_join_finds_the_free_jobs_behind_many_that_are_locked() {
    let world = World::new().await;
    let (mut busy, mut worker) = world.clients().await;
    busy.ok(
        "CREATE TABLE kinds (id int PRIMARY KEY); INSERT INTO kinds VALUES (1);
         CREATE TABLE jobs (id int PRIMARY KEY, kind int, prio int);
         INSERT INTO jobs SELECT g, 1, g / 100 FROM generate_series(1, 400) g",
    )
    .await;
    // The free ones lie in the query's first run, in its second and in its third.
    busy.ok("BEGIN; SELECT FROM jobs WHERE id NOT IN (3, 120, 399) FOR UPDATE")
        .await;
    let taken = worker
        .ok("SELECT j.id FROM jobs j JOIN kinds k ON k.id = j.kind ORDER BY prio LIMIT 4 FOR UPDATE OF j SKIP LOCKED")
        .await;
    assert_eq!(taken, ["3", "120", "399"]);
    busy.ok("ROLLBACK").await;
    world.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_view_that_locks_gives_each_worker_other_jobs() {
    let world = World::new().await;
    let (mut first, mut second) = world.clients().await;
    first
        .ok(
            "CREATE TABLE kinds (id int PRIMARY KEY); INSERT INTO kinds VALUES (1);
             CREATE TABLE jobs (id int PRIMARY KEY, kind int);
             INSERT INTO jobs SELECT g, 1 FROM generate_series(1, 5) g;
             CREATE VIEW next_jobs AS SELECT j.id FROM jobs j JOIN kinds k ON k.id = j.kind
             ORDER BY j.id LIMIT 2 FOR UPDATE OF j SKIP LOCKED",
        )
        .await;
    first.ok("BEGIN").await;
    assert_eq!(first.ok("SELECT sum(id) FROM next_jobs").await, ["3"]);
    second
        .ok("DELETE FROM jobs WHERE id IN (SELECT id FROM next_jobs)")
        .await;
    first.ok("ROLLBACK").await;
    assert_eq!(
        first.ok("SELECT id FROM jobs ORDER BY id").await,
        ["1", "2", "5"]
    );
    world.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_that_has_fallen_behind_goes_on_at_the_present_head() {
    let world = World::new().await;
    let (mut boss, mut worker) = world.clients().await;
    boss.ok(
        "CREATE TABLE jobs (id int PRIMARY KEY, done bool); INSERT INTO jobs SELECT g, false FROM generate_series(1, 100) g;
         CREATE FUNCTION gate() RETURNS bool LANGUAGE plpgsql STABLE AS 'BEGIN PERFORM pg_advisory_xact_lock_shared(1); RETURN true; END'",
    )
    .await;
    boss.ok("BEGIN; SELECT pg_advisory_xact_lock(1)").await;
    let next =
        "SELECT id FROM jobs WHERE NOT done AND gate() ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED";
    let taking = tokio::spawn(async move { worker.ok(next).await });
    wait_for_waiters(&world, 1).await;
    boss.ok(
        "UPDATE jobs SET done = true WHERE id <= 90; INSERT INTO jobs VALUES (0, false); COMMIT",
    )
    .await;
    assert_eq!(taking.await.expect("a job"), ["0"]);
    world.end().await;
}

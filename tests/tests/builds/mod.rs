//! Indexes and constraints that come to filled tables while sessions of two gateways write to them.

use crate::gateways::random::Dice;
use crate::gateways::{Client, World};
use crate::stage::Stage;
use sql::cancel::CancelToken;
use sql::instance::{Instance, InstanceOptions};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;
use types::Error;

mod partitions;

const WRITERS: u64 = 3;
/// More than are looked at within the statement's own transaction.
const ROWS: u64 = 6000;
const DEADLINE: Duration = Duration::from_secs(60);
/// Definitions that may succeed or not are tried for so long.
const ROUND: Duration = Duration::from_secs(8);

/// Changes of random rows until they are told to stop.
struct Writers {
    stop: Arc<AtomicBool>,
    written: Arc<AtomicU64>,
    tasks: Vec<tokio::task::JoinHandle<()>>,
}

impl Writers {
    /// `expected`: states of errors that are no fault.
    fn start(
        world: &World,
        seed: u64,
        expected: &'static [&'static str],
        statement: fn(&mut Dice) -> String,
    ) -> Writers {
        let stop = Arc::new(AtomicBool::new(false));
        let written = Arc::new(AtomicU64::new(0));
        let task = |number: u64| {
            let gateway = Arc::clone(&world.gateways[number as usize % 2]);
            let (stop, written) = (Arc::clone(&stop), Arc::clone(&written));
            let mut dice = Dice(seed * 1000 + number);
            tokio::spawn(async move {
                let client = Client::new(&gateway, "phantom").await;
                let mut client = client.expect("the role exists");
                while !stop.load(Ordering::Relaxed) {
                    let sql = statement(&mut dice);
                    match client.run(&sql).await {
                        Ok(_) => written.fetch_add(1, Ordering::Relaxed),
                        Err(error) if expected.contains(&error.state.as_str()) => 0,
                        Err(error) => panic!("{sql}: {error}"),
                    };
                    if client.session.status() != sql::response::TransactionStatus::Idle {
                        client.ok("ROLLBACK").await;
                    }
                }
            })
        };
        let tasks = (0..WRITERS).map(task).collect();
        Writers {
            stop,
            written,
            tasks,
        }
    }

    /// Runs `act` once they are seen to write.
    async fn beside<T>(&self, act: impl Future<Output = T>) -> T {
        let (before, began) = (self.written.load(Ordering::Relaxed), Instant::now());
        while self.written.load(Ordering::Relaxed) == before {
            assert!(began.elapsed() < DEADLINE, "the writers stand still");
            tokio::task::yield_now().await;
        }
        act.await
    }

    async fn end(self) {
        self.stop.store(true, Ordering::Relaxed);
        for task in self.tasks {
            task.await.expect("a writer does not fail");
        }
    }
}

/// Runs a statement that may be the one to give way in a deadlock with writers.
async fn insist(client: &mut Client, sql: &str) -> Result<Vec<String>, Error> {
    let began = Instant::now();
    loop {
        match client.run(sql).await {
            Err(error) if error.is_retryable() && began.elapsed() < DEADLINE => {}
            answer => return answer,
        }
    }
}

/// Rows that come, go, move to other keys and get other values; `u` is unique as long as nobody errs.
fn change(dice: &mut Dice) -> String {
    let (id, other, n) = (dice.below(ROWS), dice.below(2 * ROWS), dice.below(50));
    match dice.below(10) {
        0..3 => format!("UPDATE t SET a = {n} WHERE id = {id}"),
        3 => format!("UPDATE t SET a = a + 1, u = -u WHERE id BETWEEN {id} AND {id} + 5"),
        4 => format!("DELETE FROM t WHERE id = {id}"),
        5 => format!("INSERT INTO t VALUES ({other}, {n}, {other} + 1) ON CONFLICT DO NOTHING"),
        6 => format!("UPDATE t SET id = {other} + 100000, u = {other} + 100001 WHERE id = {id}"),
        7 => format!(
            "BEGIN; UPDATE t SET a = {n} WHERE id = {id}; UPDATE t SET a = 7 WHERE id = {other}; COMMIT"
        ),
        8 => format!(
            "BEGIN; DELETE FROM t WHERE id = {id}; INSERT INTO t VALUES ({id}, {n}, {id} + 1); COMMIT"
        ),
        _ => format!("UPDATE t SET u = NULL WHERE id = {id}"),
    }
}

const FILL: &str = "CREATE TABLE t (id int PRIMARY KEY, a int, u int); \
     INSERT INTO t SELECT g, g % 50, g + 1 FROM generate_series(0, 5999) g";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_index_that_was_built_beside_writers_agrees_with_its_table() {
    for seed in 0..sim::share_of(3) {
        let world = World::new().await;
        let mut client = world.client(0).await;
        client.ok(FILL).await;
        // 55000: ON CONFLICT without a key, once there is a deferrable one.
        let expected = &["23505", "40P01", "40001", "55000"];
        let writers = Writers::start(&world, seed, expected, change);
        for sql in [
            "CREATE INDEX t_a ON t (a)",
            "CREATE INDEX CONCURRENTLY t_part ON t (a DESC, u)",
            "CREATE UNIQUE INDEX t_u ON t (u)",
            "ALTER TABLE t ADD CONSTRAINT t_id UNIQUE (id, a)",
            "ALTER TABLE t ADD CONSTRAINT t_later UNIQUE (u) DEFERRABLE INITIALLY DEFERRED",
            "ALTER TABLE t ADD CHECK (a >= 0)",
        ] {
            writers.beside(client.ok(sql)).await;
        }
        let invalid = "SELECT count(*) FROM pg_index WHERE NOT indisvalid";
        assert_eq!(client.ok(invalid).await, ["0"]);
        let jobs = client
            .ok("SELECT state, count(*) FROM phantom.jobs GROUP BY state")
            .await;
        assert_eq!(jobs, ["done|6"]);
        // Indexes are dropped beside writers, too.
        client.ok("DROP INDEX t_a").await;
        writers.end().await;
        world.end().await;
    }
}

/// Rows behind those of [`FILL`] come, change and go.
fn change_at_the_end(dice: &mut Dice) -> String {
    let (id, n) = (ROWS + dice.below(1_000_000), dice.below(50));
    match dice.below(4) {
        0 => format!("UPDATE t SET a = {n} WHERE id > {id}"),
        1 => format!("DELETE FROM t WHERE id > {id} + 500000"),
        _ => format!("INSERT INTO t (id, a) VALUES ({id}, {n}) ON CONFLICT DO NOTHING"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_index_has_the_last_row_of_its_table_and_all_that_come_behind_it() {
    let world = World::new().await;
    let mut client = world.client(0).await;
    client.ok(FILL).await;
    client.ok("ALTER TABLE t ADD b int DEFAULT 7").await;
    client.ok("CREATE INDEX ON t (b, a) INCLUDE (u)").await;
    let writers = Writers::start(&world, 1, &["40P01"], change_at_the_end);
    for sql in [
        "CREATE INDEX ON t (a)",
        "CREATE INDEX ON t (b, u DESC) INCLUDE (a)",
        "CREATE UNIQUE INDEX ON t (u)",
    ] {
        writers.beside(client.ok(sql)).await;
    }
    writers.end().await;
    world.end().await;
}

/// Rows by their primary key, in the order of another index: both must lead to the same ones.
async fn count(client: &mut Client, seed: u64) {
    let by_key = "SELECT count(*), sum(a), sum(u) FROM t WHERE id + 0 >= 0";
    let by_index =
        "SELECT count(*), sum(a), sum(u) FROM (SELECT * FROM t ORDER BY a LIMIT 100000) s";
    assert_eq!(
        client.ok(by_key).await,
        client.ok(by_index).await,
        "seed {seed}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_get_another_place_beside_writers() {
    for seed in 0..sim::share_of(3) {
        let world = World::new().await;
        let mut client = world.client(0).await;
        client.ok("CREATE TABLE t (id int, a int, u int)").await;
        client.ok("CREATE UNIQUE INDEX t_id ON t (id); CREATE INDEX ON t (a); CREATE UNIQUE INDEX ON t (u)").await;
        client
            .ok("INSERT INTO t SELECT g, g % 50, g + 1 FROM generate_series(0, 5999) g")
            .await;
        let writers = Writers::start(&world, seed, &["23505", "40P01", "40001"], change);
        writers
            .beside(client.ok("ALTER TABLE t ADD PRIMARY KEY (id)"))
            .await;
        assert_eq!(
            client.fails("ALTER TABLE t ADD PRIMARY KEY (a)").await,
            "42P16"
        );
        writers
            .beside(client.ok("ALTER TABLE t SET (sharding = 'hash', shards = 3)"))
            .await;
        writers
            .beside(client.ok("ALTER TABLE t SET (shards = 5)"))
            .await;
        writers.end().await;
        count(&mut client, seed).await;
        let shards = "SELECT sharding, shards FROM phantom.tables WHERE name = 't'";
        assert_eq!(client.ok(shards).await, ["hash|5"]);
        world.end().await;
    }
}

/// The same keys come often, and from both sides.
fn same_keys(dice: &mut Dice) -> String {
    let (id, u) = (dice.below(ROWS), dice.below(100 * ROWS));
    match dice.below(4) {
        0 => format!("DELETE FROM t WHERE id = {id}"),
        1 => format!("INSERT INTO t VALUES ({id}, 0, {u}) ON CONFLICT (id) DO UPDATE SET u = {u}"),
        _ => format!("UPDATE t SET u = {u} WHERE id = {id}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_unique_index_comes_only_if_the_keys_are() {
    let world = World::new().await;
    let mut client = world.client(1).await;
    client.ok(FILL).await;
    let writers = Writers::start(&world, 7, &["23505", "40P01", "40001"], same_keys);
    let build = "CREATE UNIQUE INDEX t_u ON t (u)";
    let mend = "DELETE FROM t WHERE u IN (SELECT u FROM t GROUP BY u HAVING count(*) > 1)";
    let twice = "SELECT count(*) FROM (SELECT u FROM t WHERE u IS NOT NULL GROUP BY u HAVING count(*) > 1) s";
    let (mut built, mut refused) = (0, 0);
    let began = Instant::now();
    while (built < 2 || refused < 2) && began.elapsed() < ROUND {
        match insist(&mut client, build).await {
            Ok(_) => {
                assert_eq!(client.ok(twice).await, ["0"]);
                client.ok("DROP INDEX t_u").await;
                built += 1;
            }
            Err(error) => {
                assert_eq!(error.state.as_str(), "23505", "{error}");
                assert_eq!(error.message, "could not create unique index \"t_u\"");
                let left = "SELECT count(*) FROM pg_class WHERE relname = 't_u'";
                assert_eq!(client.ok(left).await, ["0"]);
                // Few are left, so that the next attempt may succeed.
                insist(&mut client, mend).await.expect("rows go");
                refused += 1;
            }
        }
    }
    writers.end().await;
    // Which of the two happened beside the writers is chance.
    client
        .ok("INSERT INTO t VALUES (-1, 0, -1), (-2, 0, -1)")
        .await;
    assert_eq!(client.fails(build).await, "23505");
    client.ok(mend).await;
    client.ok(build).await;
    world.end().await;
}

fn families(dice: &mut Dice) -> String {
    let (kid, parent) = (dice.below(ROWS), dice.below(300));
    match dice.below(5) {
        0 => format!("DELETE FROM p WHERE id = {parent}"),
        1 => format!("INSERT INTO p VALUES ({parent}) ON CONFLICT DO NOTHING"),
        2 => format!(
            "INSERT INTO t VALUES ({kid}, {parent}, 0) ON CONFLICT (id) DO UPDATE SET a = {parent}"
        ),
        3 => format!(
            "BEGIN; DELETE FROM t WHERE a = {parent}; DELETE FROM p WHERE id = {parent}; COMMIT"
        ),
        _ => format!("UPDATE t SET a = {parent} WHERE id = {kid}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_foreign_key_comes_only_if_nobody_lacks_a_parent() {
    let world = World::new().await;
    let mut client = world.client(0).await;
    client.ok(FILL).await;
    client.ok("CREATE TABLE p (id int PRIMARY KEY); INSERT INTO p SELECT g FROM generate_series(0, 299) g").await;
    let writers = Writers::start(&world, 3, &["23503", "40P01", "40001"], families);
    let add = "ALTER TABLE t ADD CONSTRAINT t_p FOREIGN KEY (a) REFERENCES p";
    let mend = "INSERT INTO p SELECT DISTINCT a FROM t WHERE a IS NOT NULL ON CONFLICT DO NOTHING";
    let orphans = "SELECT count(*) FROM t WHERE a IS NOT NULL AND NOT EXISTS (SELECT FROM p WHERE p.id = t.a)";
    let (mut added, mut refused) = (0, 0);
    let began = Instant::now();
    while (added < 3 || refused < 1) && began.elapsed() < ROUND {
        match insist(&mut client, add).await {
            Ok(_) => {
                assert_eq!(client.ok(orphans).await, ["0"]);
                let dropped = insist(&mut client, "ALTER TABLE t DROP CONSTRAINT t_p").await;
                dropped.expect("it is there");
                added += 1;
            }
            Err(error) => {
                assert_eq!(error.state.as_str(), "23503", "{error}");
                let left = "SELECT count(*) FROM pg_constraint WHERE conname = 't_p'";
                assert_eq!(client.ok(left).await, ["0"]);
                insist(&mut client, mend).await.expect("parents come");
                refused += 1;
            }
        }
    }
    writers.end().await;
    // Which of the two happened beside the writers is chance.
    client.ok("INSERT INTO t VALUES (-1, -1, 0)").await;
    assert_eq!(client.fails(add).await, "23503");
    client.ok(mend).await;
    client.ok(add).await;
    world.end().await;
}

async fn until(client: &mut Client, query: &str, wanted: &str) {
    let began = Instant::now();
    loop {
        let found = client.ok(query).await;
        if found == [wanted] {
            return;
        }
        assert!(began.elapsed() < DEADLINE, "{query}: {found:?}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Has the build of a unique index wait for a row that `other` changes once it has begun. Returns the session that waits for the index.
async fn build_and_hold(
    gateway: &Arc<Instance>,
    other: &mut Client,
    sql: &'static str,
) -> (
    CancelToken,
    JoinHandle<(Client, Result<Vec<String>, Error>)>,
) {
    let began = Instant::now();
    loop {
        let client = Client::new(gateway, "phantom").await;
        let mut client = client.expect("the role exists");
        let cancel = client.session.cancel_token();
        let building = tokio::spawn(async move {
            let answer = client.run(sql).await;
            (client, answer)
        });
        let begun = "SELECT count(*) > 0 FROM pg_class WHERE relname = 't_a'";
        until(other, begun, "t").await;
        other
            .ok("BEGIN; UPDATE t SET a = a + 1 WHERE id = 5999")
            .await;
        let progress = "SELECT coalesce(max(tuples_done), -1) FROM pg_stat_progress_create_index";
        if !["-1", "6000"].contains(&&other.ok(progress).await[0][..]) {
            until(
                other,
                "SELECT max(tuples_done) > 0 FROM pg_stat_progress_create_index",
                "t",
            )
            .await;
            return (cancel, building);
        }
        assert!(began.elapsed() < DEADLINE, "the build is always first");
        // It was over before the row was locked.
        other.ok("ROLLBACK").await;
        building.await.expect("no panic").1.expect("an index");
        other.ok("DROP INDEX t_a").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_build_can_be_looked_at_and_canceled() {
    let world = World::new().await;
    let (mut client, mut other) = world.clients().await;
    client.ok(FILL).await;
    for (sql, left) in [
        ("CREATE UNIQUE INDEX t_a ON t (a, id)", "0"),
        ("CREATE UNIQUE INDEX CONCURRENTLY t_a ON t (a, id)", "1"),
    ] {
        let (cancel, building) = build_and_hold(&world.gateways[0], &mut other, sql).await;
        let shown = "SELECT phase, relid::regclass, command LIKE 'CREATE INDEX%' FROM pg_stat_progress_create_index";
        assert_eq!(client.ok(shown).await, ["building index|t|t"]);
        cancel.cancel();
        let (_, answer) = building.await.expect("no panic");
        assert_eq!(answer.expect_err("it was canceled").state.as_str(), "57014");
        let there = "SELECT count(*) FROM pg_index i JOIN pg_class c ON c.oid = indexrelid WHERE relname = 't_a' AND NOT indisvalid";
        assert_eq!(client.ok(there).await, [left]);
        other.ok("COMMIT").await;
    }
    client.ok("DROP INDEX t_a").await;
    world.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_build_within_a_block_and_a_copy_show_their_progress() {
    let world = World::new().await;
    let (mut client, mut other) = (world.client(0).await, world.client(0).await);
    client.ok(FILL).await;
    client.ok("ANALYZE t").await;
    client
        .ok(
            "CREATE FUNCTION held(id int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS
            'BEGIN IF id = 7 THEN PERFORM pg_advisory_xact_lock(1); END IF; RETURN id; END'",
        )
        .await;
    other.ok("SELECT pg_advisory_lock(1)").await;
    let building = tokio::spawn(async move {
        client.ok("BEGIN; CREATE INDEX ON t (held(id))").await;
        client
    });
    let shown = "SELECT relid::regclass, command, tuples_done BETWEEN 8 AND 5999, tuples_total FROM pg_stat_progress_create_index";
    until(&mut other, shown, "t|CREATE INDEX|t|6000").await;
    other.ok("SELECT pg_advisory_unlock(1)").await;
    let mut client = building.await.expect("no panic");
    assert_eq!(other.ok(shown).await, [""; 0]);
    client.ok("ROLLBACK").await;

    let mut copy = client
        .session
        .simple("COPY t (id) FROM STDIN WHERE id % 4 <> 0");
    let begun = client.session.next_simple(&mut copy).await;
    begun.expect("a statement").expect("it begins");
    let data = String::from_iter((10_000..11_024).map(|id| format!("{id}\n")));
    let sent = client.session.copy_in_data(data.into()).await;
    sent.expect("rows");
    let sent = client.session.copy_in_data("1".into()).await;
    sent.expect("the beginning of a row");
    let shown = "SELECT relid::regclass, command, type, bytes_processed, tuples_processed, tuples_excluded FROM pg_stat_progress_copy";
    assert_eq!(other.ok(shown).await, ["t|COPY FROM|PIPE|6145|768|256"]);
    client.session.copy_in_fail("enough");
    assert_eq!(other.ok(shown).await, [""; 0]);
    world.end().await;
}

/// A gateway whose threads are gone in the middle of a build, as when its process dies.
#[test]
fn another_gateway_takes_a_build_over() {
    let runtime = || {
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        runtime
            .worker_threads(2)
            .enable_all()
            .build()
            .expect("threads")
    };
    let (lasting, doomed) = (runtime(), runtime());
    let world = lasting.block_on(World::new());
    let (mut client, mut other) = lasting.block_on(world.clients());
    lasting.block_on(client.ok(FILL));
    // The second owner needs the search path of the session that has wanted the index.
    lasting.block_on(other.ok(
        "CREATE SCHEMA app; SET search_path = public, app; ALTER ROLE phantom SET search_path = public, app;
         CREATE FUNCTION app.helper(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN n; END';
         CREATE FUNCTION same(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN helper(n); END'",
    ));
    let coordinator = world.gateways[0].coordinator.clone();
    doomed.block_on(async {
        let options = InstanceOptions::default();
        let instance = Instance::open(coordinator, node::testing::real_env(), options);
        let gateway = instance.await.expect("a gateway");
        let build = "CREATE UNIQUE INDEX t_a ON t (a, id) WHERE same(a) >= 0";
        build_and_hold(&gateway, &mut other, build).await;
    });
    doomed.shutdown_timeout(DEADLINE);
    let began = Instant::now();
    let owners = "SELECT max(owners) > 1 FROM phantom.jobs";
    lasting.block_on(until(&mut client, owners, "t"));
    let taken = began.elapsed();
    assert!(taken < Duration::from_secs(10), "{taken:?}");
    lasting.block_on(other.ok("COMMIT"));
    let valid = "SELECT count(*) FROM pg_index WHERE indisvalid AND indexrelid = 't_a'::regclass";
    lasting.block_on(until(&mut client, valid, "1"));
    lasting.block_on(world.end());
}

const HISTORIES: u64 = 60;
const BUILDER: usize = 2;
const BOSS: usize = 3;

/// Statements of two sessions in any order around a build, which may have to wait for them.
#[test]
fn an_index_agrees_with_its_table_after_any_order_of_statements() {
    let mut stage = Stage::new(5, 4);
    stage.ok(BOSS, "CREATE TABLE t (id int PRIMARY KEY, u int)");
    let (mut built, mut refused, mut waited) = (0, 0, 0);
    for history in 0..HISTORIES {
        let mut dice = Dice(history);
        stage.ok(BOSS, "DELETE FROM t");
        stage.ok(BOSS, "INSERT INTO t VALUES (1, 1), (2, 2), (3, 3), (4, 4)");
        let unique = ["", "UNIQUE "][dice.below(2) as usize];
        let begins = dice.below(12);
        let mut log = format!("history {history}");
        let mut waits = [false; 2];
        let mut answer = None;
        for step in 0..16 {
            if step == begins {
                let sql = format!("CREATE {unique}INDEX CONCURRENTLY t_u ON t (u)");
                log.push_str(&format!("\n{sql}"));
                answer = stage.act(BUILDER, &sql);
                waited += u32::from(answer.is_none());
            }
            let who = dice.below(2) as usize;
            if waits[who] {
                waits[who] = stage.answer(who).is_none();
                continue;
            }
            let (id, u) = (1 + dice.below(5), 1 + dice.below(6));
            let sql = match dice.below(10) {
                0..3 => "BEGIN".to_owned(),
                3..5 => "COMMIT".to_owned(),
                5 => format!("DELETE FROM t WHERE id = {id}"),
                6 => format!("INSERT INTO t VALUES ({id}, {u})"),
                7 => format!("UPDATE t SET id = id + 5 WHERE id = {id}"),
                _ => format!("UPDATE t SET u = {u} WHERE id = {id}"),
            };
            log.push_str(&format!("\n{who}: {sql}"));
            waits[who] = stage.act(who, &sql).is_none();
        }
        // One of them may wait for the other.
        for who in [0, 1, 0, 1] {
            waits[who] &= stage.answer(who).is_none();
            if !waits[who] {
                stage.act(who, "ROLLBACK");
            }
        }
        match answer.or_else(|| stage.answer(BUILDER)) {
            Some(Ok(_)) => built += 1,
            Some(Err(error)) => {
                assert_eq!(error.state.as_str(), "23505", "{log}");
                refused += 1;
            }
            None => panic!("{log}\nthe build waits for ever"),
        }
        for u in 1..7 {
            let by_index = stage.ok(BOSS, &format!("SELECT id FROM t WHERE u = {u} ORDER BY id"));
            let by_rows = stage.ok(
                BOSS,
                &format!("SELECT id FROM t WHERE u + 0 = {u} ORDER BY id"),
            );
            assert_eq!(by_index, by_rows, "{log}\nu = {u}");
        }
        stage.ok(BOSS, "DROP INDEX t_u");
    }
    assert!(
        built > 20 && refused > 2 && waited > 3,
        "{built} {refused} {waited}"
    );
}

#[tokio::test]
async fn a_job_has_the_settings_of_its_session() {
    let world = World::new().await;
    let mut client = world.client(0).await;
    let fill = format!(
        "CREATE SCHEMA app; SET search_path = app; SET TimeZone = 'Asia/Tokyo'; SET app.year = 2020;
         CREATE FUNCTION wanted() RETURNS int LANGUAGE sql RETURN current_setting('app.year')::int;
         CREATE FUNCTION fits(d date) RETURNS bool LANGUAGE sql AS 'SELECT extract(year FROM d) = wanted()';
         CREATE TABLE t (id int PRIMARY KEY, at timestamptz);
         INSERT INTO t SELECT g, CASE g WHEN 1 THEN timestamptz '2020-01-01 01:00' END FROM generate_series(1, {ROWS}) g"
    );
    client.ok(&fill).await;
    let earlier = "ALTER TABLE t ADD CHECK (at::date < '2020-01-01')";
    assert_eq!(client.fails(earlier).await, "23514");
    client
        .ok("ALTER TABLE t ADD CHECK (at IS NULL OR fits(at::date))")
        .await;
    world.end().await;
}

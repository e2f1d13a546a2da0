//! Three processes are one database, and any one of them may die.

use crate::node::{DEADLINE, Ended, Node, arguments, program, state};
use futures::FutureExt;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use tokio_postgres::Client;

/// Between two looks at a condition.
const POLL: Duration = Duration::from_millis(50);
/// Between two looks for a new lease, which only a story that hangs waits for.
const LEASE_POLL: Duration = Duration::from_secs(1);

pub fn start(folder: &Path, rpc: &str, join: &str) -> Node {
    start_with(folder, rpc, join, &[])
}

/// The same with more arguments.
pub fn start_with(folder: &Path, rpc: &str, join: &str, more: &[&str]) -> Node {
    run(folder, rpc, join, more).unwrap_or_else(|ended| panic!("no start: {ended:?}"))
}

pub fn run(folder: &Path, rpc: &str, join: &str, more: &[&str]) -> Result<Node, Ended> {
    std::fs::create_dir_all(folder).expect("a folder");
    let mut command = Command::new(program());
    command.arg("start").args(arguments(folder, "127.0.0.1:0"));
    command.args(["--rpc-addr", rpc]);
    if !join.is_empty() {
        command.args(["--join", join]);
    }
    command.args(more);
    Node::run(command, folder)
}

/// Where a node listens for others, as it tells proxies.
pub fn rpc_of(node: &Node) -> String {
    let (_, nodes) = node.get("/nodes");
    let (_, rest) = nodes.split_once("\"rpc\":\"").expect("its own entry");
    rest.split('"').next().expect("an address").to_owned()
}

/// Also while leases move.
pub async fn number(client: &Client, query: &str) -> i64 {
    let row = at_last(async || client.query_one(query, &[]).await).await;
    row.get(0)
}

/// `None`: no row, or NULL. Views leave out what a node knows that is slow to answer.
async fn shown(client: &Client, query: &str) -> Option<i64> {
    let row = at_last(async || client.query_opt(query, &[]).await).await;
    row?.get(0)
}

/// A [`number`] that another node has to tell.
pub async fn once_shown(client: &Client, query: &str) -> i64 {
    let began = Instant::now();
    loop {
        if let Some(number) = shown(client, query).await {
            return number;
        }
        assert!(began.elapsed() < DEADLINE, "never shown: {query}");
        tokio::time::sleep(POLL).await;
    }
}

pub async fn until(client: &Client, query: &str, wanted: i64) {
    let began = Instant::now();
    while shown(client, query).await != Some(wanted) {
        assert!(began.elapsed() < DEADLINE, "never {wanted}: {query}");
        tokio::time::sleep(POLL).await;
    }
}

/// Waits until the first shard has three voters, and each of them knows it: from then on any one may die.
pub async fn until_three_voters(client: &Client) {
    let voters = "FROM phantom.replicas WHERE shard = 1 AND role = 'voter'";
    until(client, &format!("SELECT count(*) {voters}"), 3).await;
    let applied = number(client, &format!("SELECT max(applied) {voters}")).await;
    let knowing = format!("SELECT count(*) {voters} AND applied >= {applied}");
    until(client, &knowing, 3).await;
}

/// The node that holds the lease of the first shard, once one does.
pub async fn lease_holder(client: &Client) -> i64 {
    let holder = "SELECT max(node) FROM phantom.leases WHERE shard = 1";
    once_shown(client, holder).await
}

/// Begins a story again if the first shard's lease has moved meanwhile, and has taken its locks with it. A story that fails
/// without such a move fails the test. One that takes locks opens its own sessions, which end when it is broken off.
pub async fn under_one_lease<T>(watcher: &Client, story: impl AsyncFn() -> T) -> T {
    let term = "SELECT max(term) FROM phantom.replicas WHERE shard = 1";
    let began = Instant::now();
    loop {
        let before = once_shown(watcher, term).await;
        let has_moved = async || once_shown(watcher, term).await > before;
        let moved = async {
            tokio::time::sleep(LEASE_POLL).await;
            while !has_moved().await {
                tokio::time::sleep(LEASE_POLL).await;
            }
        };
        let ended = tokio::select! {
            ended = AssertUnwindSafe(story()).catch_unwind() => Some(ended),
            () = moved => None,
        };
        match ended {
            Some(Ok(answer)) => return answer,
            Some(Err(panic)) if !has_moved().await => resume_unwind(panic),
            _ => assert!(began.elapsed() < DEADLINE, "no lease lasts"),
        }
    }
}

/// What a client with a pool does: tries again after errors that say so.
pub async fn insert_at_last(client: &Client, id: i32) {
    let insert = "INSERT INTO t VALUES ($1) ON CONFLICT DO NOTHING";
    at_last(async || client.execute(insert, &[&id]).await).await;
}

pub async fn at_last<T>(act: impl AsyncFn() -> Result<T, tokio_postgres::Error>) -> T {
    let began = Instant::now();
    loop {
        let error = match act().await {
            Ok(answer) => return answer,
            Err(error) => error,
        };
        let again = ["40001", "40003", "57P03"].contains(&state(&error));
        assert!(again && began.elapsed() < DEADLINE, "{error:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_survive_the_loss_of_one() {
    let folder = tempfile::tempdir().expect("a folder");
    let places = [1, 2, 3].map(|n| folder.path().join(n.to_string()));
    let first = start(&places[0], "127.0.0.1:0", "");
    let join = rpc_of(&first);
    let second = start(&places[1], "127.0.0.1:0", &join);
    let third = start(&places[2], "127.0.0.1:0", &join);
    until_three_voters(&second.connect().await).await;
    let leaders = "SELECT count(*) FROM phantom.replicas WHERE role = 'voter' AND leads";
    until(&third.connect().await, leaders, 1).await;

    // The founder, unless the machine has stalled.
    let holder = lease_holder(&first.connect().await).await as usize - 1;
    let mut nodes = [first, second, third];
    nodes.rotate_left(holder);
    let [first, second, third] = nodes;
    let client = second.connect().await;
    client
        .batch_execute("CREATE TABLE t (id int4 PRIMARY KEY)")
        .await
        .expect("a table");
    insert_at_last(&client, 1).await;
    let other = third.connect().await;
    assert_eq!(number(&other, "SELECT count(*) FROM t").await, 1);

    let rejoin = rpc_of(&second);
    drop(first);
    insert_at_last(&client, 2).await;
    assert_eq!(number(&other, "SELECT count(*) FROM t").await, 2);

    // It comes back somewhere else, and is one of three again.
    let first = start(&places[holder], "127.0.0.1:0", &rejoin);
    let client = first.connect().await;
    assert_eq!(number(&client, "SELECT count(*) FROM t").await, 2);
    until(
        &client,
        "SELECT count(*) FROM phantom.nodes WHERE state = 'live'",
        3,
    )
    .await;
    drop(second);
    insert_at_last(&client, 3).await;
    assert_eq!(number(&client, "SELECT count(*) FROM t").await, 3);
}

/// Has the build of a unique index wait for a row that `other` deletes once it has begun. Returns what its client is told.
async fn build_and_hold(
    node: &Node,
    other: &Client,
    sql: &'static str,
) -> tokio::task::JoinHandle<Result<(), tokio_postgres::Error>> {
    let began = Instant::now();
    loop {
        let builder = node.connect().await;
        let build = tokio::spawn(async move { builder.batch_execute(sql).await });
        let begun = "SELECT count(*) FROM pg_index WHERE NOT indisvalid";
        while !build.is_finished() && number(other, begun).await == 0 {
            assert!(began.elapsed() < DEADLINE, "the build does not begin");
        }
        let locked = "BEGIN; DELETE FROM t WHERE id = 20000";
        other.batch_execute(locked).await.expect("a free row");
        let progress = "SELECT coalesce(max(tuples_done), -1) FROM pg_stat_progress_create_index";
        if (0..20_000).contains(&number(other, progress).await) {
            return build;
        }
        assert!(began.elapsed() < DEADLINE, "the build is always first");
        // It was over before the row was locked.
        other.batch_execute("ROLLBACK").await.expect("a block");
        build.await.expect("no panic").expect("an index");
        let gone = "ALTER TABLE t DROP CONSTRAINT IF EXISTS t_v; DROP INDEX IF EXISTS t_v";
        other.batch_execute(gone).await.expect("no index");
    }
}

const FILL: &str = "CREATE TABLE t (id int4 PRIMARY KEY, v int4); \
     INSERT INTO t SELECT g, g FROM generate_series(1, 20000) g";

/// The node that builds an index dies; the build goes on elsewhere, while clients write.
#[tokio::test(flavor = "multi_thread")]
async fn a_build_survives_its_node() {
    let folder = tempfile::tempdir().expect("a folder");
    let places = [1, 2, 3].map(|n| folder.path().join(n.to_string()));
    let first = start(&places[0], "127.0.0.1:0", "");
    let join = rpc_of(&first);
    let second = start(&places[1], "127.0.0.1:0", &join);
    let third = start(&places[2], "127.0.0.1:0", &join);
    let client = second.connect().await;
    until_three_voters(&client).await;
    client.batch_execute(FILL).await.expect("a filled table");
    let other = second.connect().await;
    let build = build_and_hold(&third, &other, "CREATE UNIQUE INDEX t_v ON t (v, id)").await;
    let job = "SELECT max(id) FROM phantom.jobs WHERE command = 'CREATE INDEX t_v'";
    let job = number(&client, job).await;
    drop(third);
    let told = build.await.expect("no panic");
    assert!(told.is_err(), "its connection is lost");
    at_last(async || {
        client
            .execute("UPDATE t SET v = 5 WHERE id <= 10", &[])
            .await
    })
    .await;
    // Before the node died, if that had stalled.
    let taken_over = format!("SELECT count(*) FROM phantom.jobs WHERE id = {job} AND owners > 1");
    until(&client, &taken_over, 1).await;
    other.batch_execute("ROLLBACK").await.expect("a block");
    let valid = "SELECT count(*) FROM pg_index WHERE indisvalid AND indexrelid = 't_v'::regclass";
    until(&client, valid, 1).await;
    assert_eq!(
        number(&client, "SELECT count(*) FROM t WHERE v = 5").await,
        10
    );
    assert_eq!(
        number(&client, "SELECT count(*) FROM t WHERE v > 0").await,
        20_000
    );
}

/// A node that is alone goes on with a build once it is there again.
#[tokio::test(flavor = "multi_thread")]
async fn a_build_survives_a_restart() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = Node::start(folder.path());
    let client = node.connect().await;
    client.batch_execute(FILL).await.expect("a filled table");
    let unique = "ALTER TABLE t ADD CONSTRAINT t_v UNIQUE (v)";
    let build = build_and_hold(&node, &client, unique).await;
    drop(node);
    let told = build.await.expect("no panic");
    assert!(told.is_err(), "its connection is lost");
    let node = Node::start(folder.path());
    let client = node.connect().await;
    let there = "SELECT count(*) FROM pg_constraint WHERE conname = 't_v'";
    until(&client, there, 1).await;
    let again = client.execute("INSERT INTO t VALUES (0, 77)", &[]).await;
    assert_eq!(state(&again.expect_err("77 is there")), "23505");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_stays_open_while_nodes_join_and_take_its_leases() {
    let folder = tempfile::tempdir().expect("a folder");
    let first = start(&folder.path().join("1"), "127.0.0.1:0", "");
    let (writer, operator) = (first.connect().await, first.connect().await);
    let table = "CREATE TABLE t (id int4 PRIMARY KEY)";
    operator.batch_execute(table).await.expect("a table");
    for border in [-30, -20, -10, 1, 2, 3, 4, 5] {
        let split = format!("SELECT phantom.split_shard('t', {border})");
        at_last(async || operator.execute(&split, &[]).await).await;
    }
    // In the shards in which it finds no row it has had locks, and has given them back.
    let rows = "BEGIN; INSERT INTO t SELECT generate_series(0, 4); INSERT INTO t SELECT generate_series(5, 40);
                DELETE FROM t WHERE id = -15; DELETE FROM t WHERE id = -25; DELETE FROM t WHERE id = -35";
    writer.batch_execute(rows).await.expect("rows");

    let join = rpc_of(&first);
    let _others = ["2", "3"].map(|name| start(&folder.path().join(name), "127.0.0.1:0", &join));
    let holders = "SELECT count(DISTINCT node) FROM phantom.leases";
    until(&operator, holders, 3).await;
    for id in 0..6 {
        let twice = format!("SET lock_timeout = 20; INSERT INTO t VALUES ({id})");
        let refused = operator.batch_execute(&twice).await;
        assert_eq!(state(&refused.expect_err("it is locked")), "55P03");
    }
    writer.batch_execute("COMMIT").await.expect("its locks");
    assert_eq!(number(&operator, "SELECT count(*) FROM t").await, 41);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_outlives_splits_around_its_locks_and_the_balance_after_them() {
    let folder = tempfile::tempdir().expect("a folder");
    let first = start(&folder.path().join("1"), "127.0.0.1:0", "");
    let (writer, operator) = (first.connect().await, first.connect().await);
    let table = "CREATE TABLE t (id int4 PRIMARY KEY)";
    operator.batch_execute(table).await.expect("a table");
    let rows = "BEGIN; INSERT INTO t VALUES (0), (9)";
    writer.batch_execute(rows).await.expect("rows");
    for border in 1..6 {
        let split = format!("SELECT phantom.split_shard('t', {border})");
        at_last(async || operator.execute(&split, &[]).await).await;
    }

    let join = rpc_of(&first);
    let _others = ["2", "3"].map(|name| start(&folder.path().join(name), "127.0.0.1:0", &join));
    let tried = "SELECT least(count(*), 1) FROM phantom.moves
        WHERE move LIKE 'hand the lease%' AND state <> 'running'";
    until(&operator, tried, 1).await;
    let rest = "INSERT INTO t VALUES (3); COMMIT";
    writer.batch_execute(rest).await.expect("its locks");
    assert_eq!(number(&operator, "SELECT count(*) FROM t").await, 3);
}

//! Statements that have to wait before they start, and limits of roles and databases.

use crate::cluster::{number, until};
use crate::node::{Node, cancel, start, state};
use crate::notifications::run;
use tokio::task::JoinHandle;
use tokio_postgres::{CancelToken, Client, Error, NoTls};

const SLEEP: &str = "SELECT pg_sleep(3600)";
const ENDLESS: &str = "SELECT sum(x.a + y.a + z.a) FROM t x, t y, t z";
const WAITING: &str = "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Admission'";
/// These have their turn. A statement is `active` before it has asked for one.
const SLEEPING: &str = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'";

async fn log_in(node: &Node, user: &str, database: &str) -> Result<Client, Error> {
    let url = format!("postgres://{user}@{}/{database}", node.sql);
    let (client, connection) = tokio_postgres::connect(&url, NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

async fn as_user(node: &Node, user: &str) -> Client {
    log_in(node, user, "phantom").await.expect("a login")
}

fn begin(client: Client, sql: &'static str) -> (CancelToken, JoinHandle<Result<(), Error>>) {
    let token = client.cancel_token();
    (
        token,
        tokio::spawn(async move { client.batch_execute(sql).await }),
    )
}

/// SQLSTATE and message.
async fn failure(client: &Client, sql: &str) -> String {
    let error = client.batch_execute(sql).await.expect_err(sql);
    let error = error.as_db_error().expect("the server's");
    format!("{} {}", error.code().code(), error.message())
}

async fn node_with_rows(folder: &tempfile::TempDir) -> (Node, Client) {
    let node = Node::start(folder.path());
    let admin = node.connect().await;
    let rows = "CREATE TABLE t (a int PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 5000);
                CREATE USER ann; CREATE USER bob; GRANT ALL ON t TO PUBLIC";
    run(&admin, rows).await;
    (node, admin)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_role_at_its_limit_waits_is_refused_and_still_ends_its_transactions() {
    let folder = tempfile::tempdir().expect("a folder");
    let (node, admin) = node_with_rows(&folder).await;
    run(
        &admin,
        "ALTER ROLE ann SET phantom.max_concurrent_statements = 1",
    )
    .await;
    let (ann, locker) = (as_user(&node, "ann").await, as_user(&node, "ann").await);
    run(&locker, "BEGIN; DELETE FROM t WHERE a = 1").await;
    let (sleep_token, sleep) = begin(as_user(&node, "ann").await, SLEEP);
    until(&admin, SLEEPING, 1).await;

    run(&ann, "SET phantom.max_queue_time = '50ms'").await;
    assert_eq!(
        failure(&ann, "INSERT INTO t VALUES (0)").await,
        "53300 too many concurrent statements for role \"ann\""
    );
    run(
        &ann,
        "SET phantom.max_queue_time = 0; SET statement_timeout = '200ms'",
    )
    .await;
    assert_eq!(
        failure(&ann, "INSERT INTO t VALUES (0)").await,
        "57014 canceling statement due to statement timeout"
    );
    let (token, canceled) = begin(as_user(&node, "ann").await, "INSERT INTO t VALUES (0)");
    until(
        &admin,
        &format!("{WAITING} AND wait_event = 'ConcurrencyLimit'"),
        1,
    )
    .await;
    cancel(&token, node.sql, &canceled).await;
    let error = canceled.await.expect("no panic").expect_err("canceled");
    assert_eq!(state(&error), "57014");

    run(&locker, "DELETE FROM t WHERE a = 2").await;
    run(&locker, "COMMIT").await;
    let bob = as_user(&node, "bob").await;
    assert_eq!(number(&bob, "SELECT min(a)::int8 FROM t").await, 3);
    let refused = "SELECT sum(refused)::int8 FROM phantom.admission";
    assert_eq!(number(&admin, refused).await, 1);

    let (_, patient) = begin(as_user(&node, "ann").await, "INSERT INTO t VALUES (0)");
    until(&admin, "SELECT sum(queued)::int8 FROM phantom.admission", 1).await;
    cancel(&sleep_token, node.sql, &sleep).await;
    patient.await.expect("no panic").expect("its turn has come");
    node.stop();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_limit_of_a_database_is_shared_by_its_roles() {
    let folder = tempfile::tempdir().expect("a folder");
    let (node, admin) = node_with_rows(&folder).await;
    let limits = "ALTER DATABASE phantom SET phantom.max_concurrent_statements = 1;
                  ALTER ROLE bob SET phantom.max_concurrent_statements = 5;
                  ALTER ROLE bob SET phantom.max_queue_time = 1";
    run(&admin, limits).await;
    let (_, sleep) = begin(as_user(&node, "ann").await, SLEEP);
    until(&admin, SLEEPING, 1).await;
    let bob = as_user(&node, "bob").await;
    assert_eq!(
        failure(&bob, "SELECT 1").await,
        "53300 too many concurrent statements for database \"phantom\""
    );
    let end = "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = 'ann'";
    run(&admin, end).await;
    sleep.await.expect("no panic").expect_err("ended");
    run(&bob, "SELECT 1").await;
    node.stop();
}

#[tokio::test(flavor = "multi_thread")]
async fn statements_that_sleep_are_in_no_other_ones_way() {
    let folder = tempfile::tempdir().expect("a folder");
    let (node, admin) = node_with_rows(&folder).await;
    let count = 20
        * std::thread::available_parallelism()
            .map_or(1, usize::from)
            .min(16);
    let mut sleeps = Vec::new();
    for _ in 0..count {
        sleeps.push(begin(as_user(&node, "ann").await, SLEEP));
    }
    until(&admin, SLEEPING, count as i64).await;
    let ann = as_user(&node, "ann").await;
    assert_eq!(number(&ann, "SELECT count(DISTINCT a) FROM t").await, 5000);
    let refused = "SELECT sum(refused)::int8 FROM phantom.admission";
    assert_eq!(number(&admin, refused).await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_overloaded_node_refuses_queries_and_answers_point_reads_and_its_superuser() {
    let folder = tempfile::tempdir().expect("a folder");
    let (node, admin) = node_with_rows(&folder).await;
    let (reader, hasty) = (as_user(&node, "bob").await, as_user(&node, "bob").await);
    run(&reader, "SET phantom.max_queue_time = 1").await;
    run(&hasty, "SET phantom.max_queue_time = 1").await;
    // One execution shows that it is long.
    let limited = node.connect().await;
    run(&limited, "SET statement_timeout = '1s'").await;
    assert!(failure(&limited, ENDLESS).await.starts_with("57014"));

    let mut endless = Vec::new();
    for _ in 0..12
        * std::thread::available_parallelism()
            .map_or(1, usize::from)
            .min(64)
    {
        endless.push(begin(as_user(&node, "ann").await, ENDLESS));
    }
    let is_full = "SELECT (queued > 1 AND pressure = 1)::int::int8 FROM phantom.admission WHERE class = 'long'";
    until(&admin, is_full, 1).await;
    assert_eq!(
        failure(&hasty, ENDLESS).await,
        "53300 the node is overloaded"
    );
    assert_eq!(
        node.metric("phantomdb_admission_refused_total{class=\"long\"}"),
        1.0
    );
    for key in 1..=100 {
        let read = format!("SELECT a::int8 FROM t WHERE a = {key}");
        assert_eq!(number(&reader, &read).await, key);
    }
    assert!(number(&admin, &format!("{WAITING} AND wait_event = 'Processor'")).await > 0);

    let end = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'ann'";
    run(&admin, end).await;
    for (_, statement) in endless {
        statement.await.expect("no panic").expect_err("ended");
    }
    let left = "SELECT running + queued FROM phantom.admission WHERE class = 'long' AND queued = 0 AND running <= 1";
    until(&admin, &format!("SELECT count(*) FROM ({left}) q"), 1).await;
    node.stop();
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_are_limited_by_database_and_the_last_ones_are_for_superusers() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut command = start(folder.path());
    command.args(["--max-connections", "10"]);
    let node = Node::run(command, folder.path()).expect("a node");
    let admin = node.connect().await;
    run(&admin, "CREATE USER ann").await;
    run(&admin, "CREATE DATABASE small CONNECTION LIMIT 1").await;
    let refusal = async |database| {
        let error = log_in(&node, "ann", database).await.expect_err("no room");
        assert_eq!(state(&error), "53300");
        error
            .as_db_error()
            .expect("the server's")
            .message()
            .to_owned()
    };
    let mut open = vec![log_in(&node, "ann", "small").await.expect("the first")];
    assert_eq!(
        refusal("small").await,
        "too many connections for database \"small\""
    );
    run(&admin, "ALTER DATABASE small CONNECTION LIMIT -1").await;
    for _ in 0..7 {
        open.push(log_in(&node, "ann", "small").await.expect("room"));
    }
    assert_eq!(
        refusal("phantom").await,
        "remaining connection slots are reserved for superusers"
    );
    until(&admin, "SELECT count(*) FROM pg_stat_activity", 9).await;
    node.connect().await;
}

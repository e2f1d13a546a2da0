//! Statements that compute: others are answered beside them, and they end when they are told to.

use crate::node::{DEADLINE, Node, cancel, state};
use futures::StreamExt;
use std::time::{Duration, Instant};
use tokio_postgres::Client;

/// Each goes on for ever, or for hours, in another part of the program.
const HEAVY: [(&str, &str); 13] = [
    (
        "XPath",
        "SELECT xpath('//*[//*[//*[//*[//*[0]]]]]', ('<a>' || repeat('<b/>', 1000) || '</a>')::xml)",
    ),
    (
        "a join that finds much",
        "SELECT sum(x.a + y.a + z.a) FROM big x, big y, big z",
    ),
    (
        "a join that finds nothing",
        "SELECT count(*) FROM big x, big y, big z WHERE x.a + y.a > z.a + 100000",
    ),
    (
        "a hash join that finds nothing",
        "WITH p AS NOT MATERIALIZED (SELECT x.a + y.a AS n FROM big x, big y WHERE y.a <= 100)
         SELECT count(*) FROM p l JOIN p r ON l.n % 2 = r.n % 2 AND l.n + r.n = 0",
    ),
    (
        "a sort",
        "SELECT x.a FROM big x, big y, big z ORDER BY x.a * y.a - z.a LIMIT 1",
    ),
    (
        "groups",
        "SELECT max(s) FROM (SELECT count(*) s FROM big x, big y, big z GROUP BY x.a % 7) q",
    ),
    (
        "a regular expression",
        "SELECT count(*) FROM big x, big y, big z WHERE (x.a + y.a + z.a || 'aaaa') ~ '(a+)+b'",
    ),
    (
        "a recursion",
        "WITH RECURSIVE t (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM t) SELECT count(*) FROM t",
    ),
    (
        "an insert",
        "INSERT INTO sink SELECT x.a FROM big x, big y, big z",
    ),
    (
        "an update",
        "UPDATE big SET a = (SELECT count(*) FROM big x, big y, big z WHERE x.a + y.a > z.a)",
    ),
    (
        "a new table",
        "CREATE TABLE copy AS SELECT x.a FROM big x, big y, big z",
    ),
    (
        "a copy",
        "COPY (SELECT sum(x.a) FROM big x, big y, big z) TO STDOUT",
    ),
    ("a sleep", "SELECT pg_sleep(3600)"),
];

/// How long a node may work on a statement whose time is up. On a quiet machine that is some milliseconds.
const SOON: Duration = Duration::from_secs(5);
/// How long a short statement may take beside the others. Where a statement holds up others, they wait until it ends.
const BESIDE: Duration = Duration::from_secs(20);
/// Short statements that are timed.
const BEATS: usize = 200;

async fn run(client: &Client, sql: &str) -> Result<(), tokio_postgres::Error> {
    if !sql.starts_with("COPY") {
        return client.batch_execute(sql).await;
    }
    let mut rows = std::pin::pin!(client.copy_out(sql).await?);
    while let Some(chunk) = rows.next().await {
        chunk?;
    }
    Ok(())
}

async fn node_with_rows(folder: &tempfile::TempDir) -> (Node, Client) {
    let node = Node::start(folder.path());
    let client = node.connect().await;
    let rows = "CREATE TABLE big (a int); CREATE TABLE sink (a int); \
                CREATE TABLE point (id int PRIMARY KEY, t text); INSERT INTO point VALUES (1, 'x'); \
                INSERT INTO big SELECT g FROM generate_series(1, 2000) g";
    client.batch_execute(rows).await.expect("rows");
    (node, client)
}

#[tokio::test(flavor = "multi_thread")]
async fn short_statements_are_answered_beside_heavy_ones() {
    let folder = tempfile::tempdir().expect("a folder");
    let (node, client) = node_with_rows(&folder).await;
    let mut running = Vec::new();
    for (what, sql) in HEAVY {
        let heavy = node.connect().await;
        let token = heavy.cancel_token();
        let statement = tokio::spawn(async move { run(&heavy, sql).await });
        running.push((what, token, statement));
    }
    let point = client.prepare("SELECT t FROM point WHERE id = $1").await;
    let point = point.expect("a statement");
    for beat in 0..BEATS {
        let started = Instant::now();
        let row = client.query_one(&point, &[&1_i32]).await.expect("a row");
        assert_eq!(row.get::<_, &str>(0), "x");
        let took = started.elapsed();
        assert!(took < BESIDE, "read {beat} took {took:?}");
    }
    let started = Instant::now();
    node.connect().await;
    assert!(node.get("/health").0.contains("200"));
    assert!(started.elapsed() < BESIDE, "{:?}", started.elapsed());

    for (what, token, statement) in running {
        assert!(!statement.is_finished(), "{what} was to go on");
        cancel(&token, node.sql, &statement).await;
        let error = statement.await.expect("no panic").expect_err("canceled");
        assert_eq!(state(&error), "57014", "{what}: {error}");
    }
    // A client has its error before the threads have noticed.
    node.until_idle().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_time_limit_ends_whatever_computes() {
    let folder = tempfile::tempdir().expect("a folder");
    let (node, client) = node_with_rows(&folder).await;
    let function = "SELECT length(regexp_replace(repeat('ab', 20000000), 'a(b)', '\\1\\1', 'g'))";
    let limit = "SET statement_timeout = '200ms'";
    client.batch_execute(limit).await.expect("a setting");
    for (what, sql) in HEAVY.into_iter().chain([("a function", function)]) {
        let worked = node.stopwatch();
        let ended = tokio::time::timeout(DEADLINE, run(&client, sql)).await;
        let (error, took) = (ended.expect(what).expect_err(what), worked());
        assert_eq!(state(&error), "57014", "{what}: {error}");
        assert!(took < SOON, "{what} ended after {took:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_s_time_limit_ends_its_connection() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = Node::start(folder.path());
    for silent in [false, true] {
        let (client, connection) = node.try_connect().await.expect("a connection");
        let limit = "SET transaction_timeout = '200ms'";
        client.batch_execute(limit).await.expect("a setting");
        // In one message: the time may be up before a second one comes.
        let sql = if silent {
            "BEGIN"
        } else {
            "BEGIN; SELECT pg_sleep(3600)"
        };
        match client.batch_execute(sql).await {
            Ok(()) => assert!(silent, "its time is up"),
            Err(error) => assert_eq!(state(&error), "25P04"),
        }
        let ended = tokio::time::timeout(DEADLINE, connection).await;
        assert!(ended.is_ok(), "the connection stays open");
    }
}

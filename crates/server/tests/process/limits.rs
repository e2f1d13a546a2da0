//! `statement_timeout` and cancel requests end every statement, whatever it is about to do.
//!
//! Each statement here would go on for minutes, or for ever. Those that only compute are in `heavy`.

use crate::node::{DEADLINE, Node, request_cancel, state};
use std::time::{Duration, Instant};
use tokio::time::timeout;
use tokio_postgres::Client;

/// How long a node may work on a statement after its limit. On a quiet machine, in a release build, that is some milliseconds.
const SOON: Duration = Duration::from_secs(5);

fn joined(count: usize, part: impl Fn(usize) -> String, between: &str) -> String {
    (0..count).map(part).collect::<Vec<_>>().join(between)
}

/// Statements whose text alone takes long to read and plan.
fn long_texts() -> Vec<(&'static str, String)> {
    let rows = joined(200_000, |i| format!("({i},{})", i % 1000), ",");
    let keys = joined(200_000, |i| i.to_string(), ",");
    let strings = joined(200_000, |i| format!("'{i}'"), ",");
    let joins = joined(
        600,
        |i| format!("JOIN t t{} ON t{}.id = t{i}.a", i + 1, i + 1),
        " ",
    );
    let conditions = joined(50_000, |i| format!("(a = {i} AND id < {i})"), " OR ");
    let branches = joined(50_000, |i| format!("WHEN a = {i} THEN {i}"), " ");
    let unions = (0..3).fold("SELECT a + 1 FROM t".to_owned(), |part, _| {
        joined(27, |_| format!("({part})"), " UNION ALL ")
    });
    let nested = format!("{}a{}", "(".repeat(60), ")".repeat(60));
    let nested = joined(20_000, |_| nested.clone(), ",");
    vec![
        ("rows", format!("SELECT count(*) FROM (VALUES {rows}) v")),
        ("new rows", format!("INSERT INTO t VALUES {rows}")),
        (
            "keys",
            format!("SELECT count(*) FROM t WHERE id IN ({keys})"),
        ),
        (
            "strings",
            format!("DELETE FROM point WHERE t IN ({strings})"),
        ),
        ("an array", format!("SELECT ARRAY[{keys}]")),
        ("joins", format!("SELECT count(*) FROM t t0 {joins}")),
        (
            "conditions",
            format!("UPDATE t SET a = 0 WHERE {conditions}"),
        ),
        ("branches", format!("SELECT CASE {branches} END FROM t")),
        ("unions", unions),
        ("nested operands", format!("SELECT ARRAY[{nested}] FROM t")),
        (
            "a view",
            format!("CREATE VIEW v AS SELECT * FROM (VALUES {rows}) v"),
        ),
        (
            "a plan",
            format!("EXPLAIN SELECT count(*) FROM t t0 {joins}"),
        ),
        (
            "statements",
            joined(200_000, |i| format!("SELECT {i}"), ";"),
        ),
    ]
}

/// Statements that compute one large value for a row, or wait for somebody.
const OTHERS: [(&str, &str); 10] = [
    (
        "a value for a new row",
        "INSERT INTO point VALUES (2, regexp_replace(repeat('ab', 40000000), 'a(b)', '\\1\\1', 'g'))",
    ),
    (
        "a value for a row",
        "UPDATE point SET t = length(regexp_replace(repeat('ab', 40000000), 'a(b)', '\\1\\1', 'g')) WHERE id = 1",
    ),
    (
        "a row that is locked",
        "UPDATE point SET t = 'y' WHERE id = 1",
    ),
    ("a locked row to be read", "SELECT t FROM point FOR SHARE"),
    (
        "a key that is being written",
        "INSERT INTO point VALUES (9, 'b')",
    ),
    ("a table in use", "ALTER TABLE point ADD COLUMN more int"),
    ("a table to be emptied", "TRUNCATE point"),
    ("a table to be dropped", "DROP TABLE point"),
    ("an advisory lock", "SELECT pg_advisory_lock(1)"),
    (
        "a sleep for each row",
        "SELECT count(*) FROM t WHERE pg_sleep(3600) IS NOT NULL",
    ),
];

async fn node_with_locks(folder: &tempfile::TempDir) -> (Node, Client) {
    let node = Node::start(folder.path());
    let holder = node.connect().await;
    let rows = "CREATE TABLE t (id int PRIMARY KEY, a int); INSERT INTO t VALUES (1, 1); \
                CREATE TABLE point (id int PRIMARY KEY, t text); INSERT INTO point VALUES (1, 'x'); \
                SELECT pg_advisory_lock(1)";
    holder.batch_execute(rows).await.expect("rows");
    let locks = "BEGIN; UPDATE point SET t = 'z' WHERE id = 1; INSERT INTO point VALUES (9, 'a')";
    holder.batch_execute(locks).await.expect("locks");
    (node, holder)
}

fn statements() -> Vec<(&'static str, String)> {
    let others = OTHERS.into_iter().map(|(what, sql)| (what, sql.to_owned()));
    long_texts().into_iter().chain(others).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_time_limit_ends_every_statement() {
    let folder = tempfile::tempdir().expect("a folder");
    let (node, _holder) = node_with_locks(&folder).await;
    let client = node.connect().await;
    let limit = "SET statement_timeout = '200ms'";
    client.batch_execute(limit).await.expect("a setting");
    for (what, sql) in statements() {
        let worked = node.stopwatch();
        let ended = timeout(DEADLINE, client.batch_execute(&sql)).await;
        let (error, took) = (ended.expect(what).expect_err(what), worked());
        assert_eq!(state(&error), "57014", "{what}: {error}");
        assert!(took < SOON, "{what} ended after {took:?}");
    }
    // In the extended protocol the time begins with the text, too.
    for (what, sql) in long_texts().into_iter().take(6) {
        let worked = node.stopwatch();
        let ended = timeout(DEADLINE, client.prepare(&sql)).await;
        let (error, took) = (ended.expect(what).expect_err(what), worked());
        assert_eq!(state(&error), "57014", "{what}, prepared: {error}");
        assert!(took < SOON, "{what}, prepared, ended after {took:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancel_request_ends_every_statement() {
    let folder = tempfile::tempdir().expect("a folder");
    let (node, _holder) = node_with_locks(&folder).await;
    let client = node.connect().await;
    let cancel = client.cancel_token();
    for (what, sql) in statements() {
        let mut statement = std::pin::pin!(client.batch_execute(&sql));
        let (began, worked) = (Instant::now(), node.stopwatch());
        // A request that comes before the statement means nothing, so they are repeated.
        let error = loop {
            tokio::select! {
                ended = &mut statement => break ended.expect_err(what),
                () = tokio::time::sleep(Duration::from_millis(300)) => {}
            }
            let is_in_time = worked() < 3 * SOON && began.elapsed() < DEADLINE;
            assert!(is_in_time, "{what} goes on");
            request_cancel(&cancel, node.sql).await;
        };
        assert_eq!(state(&error), "57014", "{what}: {error}");
    }
}

/// It is within the bounds on a statement's depth.
#[tokio::test(flavor = "multi_thread")]
async fn a_long_chain_of_unions_is_answered() {
    let folder = tempfile::tempdir().expect("a folder");
    let (node, _holder) = node_with_locks(&folder).await;
    let chain = joined(200, |i| format!("SELECT {i}"), " UNION ALL ");
    let rows = node.connect().await.query(&chain, &[]).await;
    assert_eq!(rows.expect("rows").len(), 200);
}

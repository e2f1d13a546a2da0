//! What an operator is told: statements over all nodes, the log, and the metrics that the dashboard and the alerts go by.

use crate::cluster::{number, rpc_of, start, start_with, until};
use crate::node::{DEADLINE, Node};
use crate::notifications::run;
use bytes::Bytes;
use futures::SinkExt;
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};
use tokio_postgres::{Client, NoTls};

const DASHBOARD: &str = include_str!("../../../../deploy/monitoring/dashboard.json");
const ALERTS: &str = include_str!("../../../../deploy/monitoring/alerts.yml");
const POLL: Duration = Duration::from_millis(50);

async fn log_in(node: &Node, user: &str) -> Option<Client> {
    let url = format!("postgres://{user}@{}/phantom", node.sql);
    let (client, connection) = tokio_postgres::connect(&url, NoTls).await.ok()?;
    tokio::spawn(connection);
    Some(client)
}

/// The events of the log, once it has one with this message.
async fn events_until(file: &Path, message: &str) -> Vec<Value> {
    let began = Instant::now();
    loop {
        let text = std::fs::read_to_string(file).expect("the log");
        let whole = text.rsplit_once('\n').map_or("", |(whole, _)| whole);
        let events = whole.lines().map(|it| serde_json::from_str(it).expect(it));
        let events: Vec<Value> = events.collect();
        if events.iter().any(|event| event["message"] == message) {
            return events;
        }
        assert!(began.elapsed() < DEADLINE, "no {message} in {text}");
        tokio::time::sleep(POLL).await;
    }
}

/// These fields of the events with this message, a line for each.
fn lines(events: &[Value], message: &str, fields: &[&str]) -> Vec<String> {
    let shown = |value: &Value| value.as_str().map_or(value.to_string(), str::to_owned);
    let line = |event: &Value| Vec::from_iter(fields.iter().map(|it| shown(&event[it]))).join("|");
    let events = events.iter().filter(|event| event["message"] == message);
    events.map(line).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_has_what_the_settings_ask_for_and_no_password() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("log");
    let to_file = format!("--log-file={}", file.display());
    let more = [&to_file, "--log-format=json", "--set=log_statement=ddl"];
    let node = start_with(folder.path(), "127.0.0.1:0", "", &more);
    let admin = node.connect().await;
    run(&admin, "CREATE ROLE ann LOGIN PASSWORD 'hunter1'").await;
    for wrong in [
        "ALTER ROLE ann PASSWORD hunter2",
        "ALTER ROLE ann PASSWORD 'hunter3",
    ] {
        admin.batch_execute(wrong).await.expect_err(wrong);
    }
    let setup = "SET log_statement = none; CREATE TABLE notes (id int4); CREATE TABLE pay (id int4 PRIMARY KEY) WITH (audit = 'read');
        CREATE FUNCTION paid() RETURNS int8 LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT count(*) FROM pay); END';
        INSERT INTO pay VALUES (1); GRANT ALL ON notes, pay TO ann; ALTER ROLE ann SET phantom.audit = write;
        ALTER ROLE ann SET log_connections = on; ALTER ROLE ann SET log_disconnections = on";
    run(&admin, setup).await;
    run(&admin, "SET log_min_duration_statement = 0").await;
    run(&admin, "SELECT * FROM notes WHERE id = 7").await;
    run(&admin, "RESET log_min_duration_statement").await;
    run(&admin, "SELECT paid()").await;
    let upsert = "INSERT INTO pay VALUES (1) ON CONFLICT (id) DO UPDATE SET id = 1 RETURNING *";
    run(&admin, upsert).await;
    assert!(log_in(&node, "nobody").await.is_none());

    let ann = log_in(&node, "ann").await.expect("a session");
    run(&ann, "SELECT * FROM notes").await;
    let insert = "INSERT INTO notes VALUES ($1)";
    ann.execute(insert, &[&1i32]).await.expect("a row");
    let copy = ann.copy_in("COPY notes FROM STDIN").await;
    let mut copy = Box::pin(copy.expect("a sink"));
    copy.send(Bytes::from("2\n3\n")).await.expect("rows");
    copy.as_mut().finish().await.expect("their end");
    for wrong in ["INSERT INTO pay VALUES (1)", "SET phantom.audit = none"] {
        ann.batch_execute(wrong).await.expect_err(wrong);
    }
    ann.prepare("TABLE nowhere").await.expect_err("no table");
    drop(ann);

    let events = events_until(&file, "disconnection").await;
    assert!(!format!("{events:?}").contains("hunter"), "{events:?}");
    let of = |message: &str, fields: &[&str]| lines(&events, message, fields);
    assert_eq!(
        of("statement", &["user", "statement"]),
        ["phantom|CREATE ROLE ann LOGIN PASSWORD '***'"]
    );
    assert_eq!(
        of("duration", &["rows", "statement"]),
        [
            "0|SELECT * FROM notes WHERE id = 7",
            "0|RESET log_min_duration_statement"
        ]
    );
    assert_eq!(
        of("statement failed", &["sqlstate", "statement"]),
        [
            "42601|ALTER ROLE ann PASSWORD '***'",
            "42601|ALTER ROLE ann PASSWORD '***'",
            "23505|INSERT INTO pay VALUES (1)",
            "42501|SET phantom.audit = none",
            "42P01|TABLE nowhere"
        ]
    );
    assert_eq!(of("login refused", &["user", "sqlstate"]), ["nobody|28000"]);
    assert_eq!(of("connection authorized", &["user"]), ["ann"]);
    let mut audit = of(
        "audit",
        &["user", "tables", "sqlstate", "rows", "statement"],
    );
    audit.dedup();
    assert_eq!(
        audit,
        [
            "phantom|public.pay|00000|0|GRANT ALL ON notes, pay TO ann",
            "phantom|public.pay|00000|1|SELECT paid()",
            &format!("phantom|public.pay|00000|1|{upsert}"),
            "ann|null|00000|1|INSERT INTO notes VALUES ($1)",
            "ann|null|00000|2|COPY notes FROM STDIN",
            "ann|null|23505|null|INSERT INTO pay VALUES (1)"
        ]
    );
    let errors = "phantomdb_sql_errors_total{sqlstate=\"42601\"}";
    assert_eq!(node.metric(errors), 2.0);
    let copies = "phantomdb_sql_statement_seconds_bucket{kind=\"copy\",le=\"+Inf\"}";
    assert_eq!(node.metric(copies), 1.0);

    let padding = "x".repeat(1100);
    for wrong in [
        &format!("SELECT '{padding}'; ALTER ROLE ann PASSWORD 'a' 'hunter4'"),
        "SELECT 1; CREATE ROLE bob PASSWORD hunter5",
        "SET app.password = hunter6; TABLE nowhere",
    ] {
        admin.batch_execute(wrong).await.expect_err(wrong);
    }
    assert!(log_in(&node, "nobody").await.is_none());
    let refusals = || {
        std::fs::read_to_string(&file)
            .ok()
            .filter(|log| log.matches("login refused").count() == 2)
    };
    let log = crate::node::eventually("the last line is written", refusals);
    assert!(!log.contains("hunter"), "{log}");
}

/// The names of metrics in a text.
fn named(text: &str) -> BTreeSet<&str> {
    let words = text.split(|it: char| !it.is_ascii_alphanumeric() && it != '_');
    words.filter(|it| it.starts_with("phantomdb_")).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn any_node_counts_the_statements_of_all_and_has_the_metrics_that_deploy_names() {
    let folder = tempfile::tempdir().expect("a folder");
    let tls = crate::doors::certificate(folder.path());
    let first = start_with(
        &folder.path().join("1"),
        "127.0.0.1:0",
        "",
        &[&tls[0], &tls[1]],
    );
    let second = start(&folder.path().join("2"), "127.0.0.1:0", &rpc_of(&first));
    let (a, b) = (first.connect().await, second.connect().await);
    // Each node knows the other.
    for client in [&a, &b] {
        until(client, "SELECT count(*) FROM pg_stat_activity", 2).await;
    }
    run(&a, "CREATE TABLE t (id int4 PRIMARY KEY)").await;
    run(&a, "SELECT id FROM t WHERE id = 1").await;
    run(&b, "SET phantom.slow_statement_time = 0").await;
    let read = "SELECT id FROM t WHERE id = $1";
    b.query(read, &[&2i32]).await.expect("an answer");
    let calls =
        format!("SELECT coalesce(max(calls), 0) FROM pg_stat_statements WHERE query = '{read}'");
    until(&a, &calls, 2).await;
    let scans = "SELECT idx_scan FROM pg_stat_user_indexes WHERE relname = 't'";
    until(&b, scans, 2).await;
    let slow = format!(
        "SELECT coalesce(max(node), 0) FROM phantom.slow_statements WHERE query = '{read}'"
    );
    until(&a, &slow, 2).await;
    run(&a, "SELECT pg_stat_statements_reset()").await;
    until(&b, &calls, 0).await;

    // More statements than a node keeps: those that are used stay.
    for _ in 0..3 {
        run(&a, "SHOW TimeZone").await;
    }
    let many: String = (0..5200)
        .map(|it| format!("SET my.s{it} TO DEFAULT;"))
        .collect();
    run(&a, &many).await;
    assert!(number(&a, "SELECT dealloc FROM pg_stat_statements_info").await > 0);
    let kept = "SELECT calls FROM pg_stat_statements WHERE query = 'SHOW TimeZone'";
    assert_eq!(number(&a, kept).await, 3);

    let to = folder.path().display();
    let yearly =
        format!("CREATE BACKUP SCHEDULE yearly TO 'file://{to}' WITH (cron = '0 0 1 1 *')");
    run(&a, &yearly).await;
    let idle = "CREATE SUBSCRIPTION s CONNECTION 'port=1' PUBLICATION p WITH (connect = false)";
    run(&a, idle).await;
    let slot = "SELECT pg_create_logical_replication_slot('s', 'pgoutput')";
    run(&a, slot).await;
    serde_json::from_str::<Value>(DASHBOARD).expect("JSON");
    let wanted = &named(DASHBOARD) | &named(ALERTS);
    let began = Instant::now();
    let page = loop {
        let (_, page) = first.get("/metrics");
        let samples = page.lines().filter(|line| !line.starts_with('#'));
        let missing = &wanted - &samples.flat_map(named).collect::<BTreeSet<_>>();
        if missing.is_empty() {
            break page;
        }
        assert!(began.elapsed() < DEADLINE, "there are no {missing:?}");
        tokio::time::sleep(POLL).await;
    };
    for typed in page.lines().filter_map(|it| it.strip_prefix("# TYPE ")) {
        let (name, _) = typed.split_once(' ').expect("a name and a type");
        assert!(
            page.contains(&format!("# HELP {name} ")),
            "{name} has no help"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_over_shards_counts_once() {
    const COMMITS: u32 = 200;
    let folder = tempfile::tempdir().expect("a folder");
    let node = start(folder.path(), "127.0.0.1:0", "");
    let client = node.connect().await;
    run(&client, "CREATE TABLE t (id int4 PRIMARY KEY)").await;
    run(&client, "SELECT phantom.split_shard('t', 0)").await;
    let before = node.metric("phantomdb_commits_total");
    for id in 1..=COMMITS {
        run(&client, &format!("INSERT INTO t VALUES ({id}), (-{id})")).await;
    }
    // The shards hear of the last outcome after the client, and the node has some commits of its own.
    let (began, commits) = (Instant::now(), f64::from(COMMITS));
    while node.metric("phantomdb_commit_seconds_count") < before + commits {
        assert!(began.elapsed() < DEADLINE, "commits are not counted");
        tokio::time::sleep(POLL).await;
    }
    let counted = node.metric("phantomdb_commits_total") - before;
    assert!((commits..2.0 * commits).contains(&counted), "{counted}");
}

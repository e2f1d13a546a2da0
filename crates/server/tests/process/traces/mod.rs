//! A client's trace goes on to the disk, and arrives at a receiver.

mod receiver;

use crate::cluster::{
    at_last, lease_holder, number, rpc_of, start, start_with, under_one_lease, until,
    until_three_voters,
};
use crate::node::{self, DEADLINE, Node, state};
use crate::notifications::run;
use bytes::Bytes;
use futures::SinkExt;
use parking_lot::Mutex;
use receiver::Receiver;
use std::cell::Cell;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;
use tokio_postgres::Client;
use tokio_postgres::types::Type;
use types::trace::{Collector, Parent, Record, Span};

/// The client's span in all traces.
const CLIENT: u128 = 0x00f0_67aa_0ba9_02b7;

fn parent(trace: u128, flags: &str) -> String {
    format!("00-{trace:032x}-{CLIENT:016x}-{flags}")
}

/// As sqlcommenter writes it.
fn comment(trace: u128) -> String {
    let parent = parent(trace, "01");
    format!("/*controller='cart',traceparent='{parent}',tracestate='a%3Db'*/")
}

fn start_alone(folder: &Path, url: &str) -> Node {
    start_with(folder, "127.0.0.1:0", "", &["--otlp-endpoint", url])
}

/// Has `waiter` update row 1 in this trace, after it has waited for `holder`.
async fn update_after_wait(holder: &Client, waiter: &Client, trace: u128) {
    run(holder, "BEGIN; UPDATE t SET note = 'held' WHERE id = 1").await;
    let update = format!("UPDATE t SET note = 'mine' WHERE id = 1 {}", comment(trace));
    let release = async {
        let waiting = "SELECT count(*) FROM pg_locks WHERE NOT granted";
        until(holder, waiting, 1).await;
        run(holder, "COMMIT").await;
    };
    tokio::join!(run(waiter, &update), release);
}

#[tokio::test(flavor = "multi_thread")]
async fn statements_of_one_node_are_traced_to_its_disk() {
    let folder = tempfile::tempdir().expect("a folder");
    let receiver = Receiver::start(0);
    let node = start_alone(folder.path(), &receiver.url);
    let (client, other) = (node.connect().await, node.connect().await);
    run(&client, "CREATE TABLE t (id int4 PRIMARY KEY, note text)").await;
    let insert = |trace| format!("INSERT INTO t VALUES (1, 'private') {};", comment(trace));
    run(&client, &insert(1)).await;
    let error = client.batch_execute(&insert(2)).await.expect_err("twice");
    assert_eq!(state(&error), "23505");
    update_after_wait(&other, &client, 3).await;
    let select = format!("{} SELECT note FROM t WHERE id = $1", comment(4));
    client.query(&select, &[&1]).await.expect("a row");
    let copy = format!("COPY t FROM STDIN {}", comment(5));
    let sink = client.copy_in::<_, Bytes>(&copy).await.expect("a sink");
    let mut sink = std::pin::pin!(sink);
    sink.send("2\ta\n3\tb\n".into()).await.expect("sent");
    sink.finish().await.expect("copied");
    let batches = "SET phantom.executor = datafusion; SELECT note FROM t GROUP BY note";
    run(&other, &format!("{batches} {}", comment(6))).await;
    let role = format!("CREATE ROLE ann PASSWORD 'private' {}", comment(7));
    run(&client, &role).await;
    for wrong in ["SELECT 'private' FROM nowhere", "SELECT private private!"] {
        let wrong = format!("{wrong} {}", comment(8));
        client.batch_execute(&wrong).await.expect_err(&wrong);
    }
    let delete = format!("DELETE FROM t {}", comment(9));
    for sql in [
        "BEGIN",
        &delete,
        "COMMIT",
        "BEGIN",
        "SELECT 'untraced'",
        "COMMIT",
    ] {
        run(&client, sql).await;
    }
    // Its last spans do not wait for their batch.
    node.stop();

    let trace = receiver.trace(1);
    let statement = trace.at("INSERT t");
    assert_eq!(statement.parent, CLIENT);
    for (key, value) in [
        ("db.namespace", "phantom"),
        ("db.operation.name", "INSERT"),
        ("db.collection.name", "t"),
        ("db.query.text", "INSERT INTO t VALUES ($1, $2)"),
        ("phantomdb.affected_rows", "1"),
        ("phantomdb.node", "1"),
    ] {
        assert_eq!(statement.get(key), value, "{key}");
    }
    let steps = ["queue", "write", "sync", "apply"];
    let steps = steps.map(|step| format!("commit > log > log.{step}"));
    let phases = ["plan", "execute"].map(str::to_owned);
    let mut free_from = statement.nanos.0;
    for path in phases.iter().chain(&steps) {
        let span = trace.at(&format!("INSERT t > {path}"));
        assert!(statement.holds(span) && free_from <= span.nanos.0, "{path}");
        free_from = span.nanos.1;
    }
    assert!(trace.0.iter().all(|span| span.name != "log.replicate"));

    let trace = receiver.trace(2);
    let failed = trace.at("INSERT t");
    assert!(failed.has_failed && !statement.has_failed);
    assert_eq!(failed.get("db.response.status_code"), "23505");
    assert!(trace.find("INSERT t > commit").is_none());

    receiver.trace(3).at("UPDATE t > execute > lock wait");

    // This driver prepares, and executes when that is answered.
    let trace = receiver.trace(4);
    trace.at("PARSE > plan");
    assert_eq!(trace.at("SELECT t").get("db.response.returned_rows"), "1");

    let trace = receiver.trace(5);
    assert_eq!(trace.at("COPY").get("phantomdb.affected_rows"), "2");
    trace.at("COPY > commit > log > log.sync");

    let trace = receiver.trace(6);
    let (set, select) = (trace.at("SET"), trace.at("SELECT t"));
    assert!(set.nanos.1 <= select.nanos.0);
    assert!(select.holds(trace.at("SELECT t > execute")));
    assert_eq!(select.get("db.response.returned_rows"), "3");

    receiver.trace(7).at("CREATE");
    let mut refused = receiver.trace(8).0;
    refused.retain(|span| span.parent == CLIENT);
    let told = Vec::from_iter(refused.iter().map(|it| it.get("error.type")));
    assert_eq!(told, ["42P01", "42601"]);
    assert_eq!(refused[0].get("db.query.text"), "SELECT $1 FROM nowhere");

    let trace = receiver.trace(9);
    trace.at("COMMIT > execute > commit > log > log.sync");
    assert_eq!(trace.0.iter().filter(|it| it.parent == CLIENT).count(), 2);

    let all = receiver.spans();
    assert!(all.iter().all(|span| (1..=9).contains(&span.trace)));
    assert!(!format!("{all:?}").contains("private"));
}

#[tokio::test(flavor = "multi_thread")]
async fn comments_share_plans_and_counts() {
    let folder = tempfile::tempdir().expect("a folder");
    let receiver = Receiver::start(0);
    let node = start_alone(folder.path(), &receiver.url);
    let client = node.connect().await;
    run(&client, "CREATE TABLE t (id int4 PRIMARY KEY)").await;
    for trace in 1..=3 {
        let comment = comment(trace);
        for simple in [
            format!("SELECT count(*) FROM t {comment};"),
            format!("-- name: One\n{comment}\nSELECT id FROM t WHERE id = {trace}"),
        ] {
            run(&client, &simple).await;
        }
        let open = format!("SELECT id + 1 FROM t WHERE id = $1; {comment}");
        client.query(&open, &[&1]).await.expect("no rows");
        let typed = format!("SELECT $1 {comment}");
        let rows = client.query_typed(&typed, &[(&7, Type::INT4)]).await;
        assert_eq!(rows.expect("a row")[0].get::<_, i32>(0), 7);
        let rows = client.query_typed(&typed, &[(&true, Type::BOOL)]).await;
        assert!(rows.expect("a row")[0].get::<_, bool>(0));
    }
    let counted =
        "SELECT count(*) FROM pg_stat_statements WHERE query LIKE '% FROM t%' AND calls = 3";
    assert_eq!(number(&client, counted).await, 3);
    // These only look as if they ended in a comment.
    for (sql, length) in [
        ("SELECT length('a /* ')::int8 -- */", 5),
        ("SELECT length('a /* b')::int8 -- */", 6),
        ("SELECT 1::int8 --", 1),
        ("SELECT 1::int8 -- /*\n + 1 -- */", 2),
    ] {
        assert_eq!(number(&client, sql).await, length, "{sql}");
    }
    node.stop();
    let plans = |trace| {
        let spans = receiver.trace(trace).0;
        let statements = spans.iter().filter(|it| it.name.starts_with("SELECT"));
        assert_eq!(statements.count(), 5);
        spans.iter().filter(|span| span.name == "plan").count()
    };
    assert_eq!([1, 2, 3].map(plans), [5, 0, 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_and_variables_say_what_is_traced_and_where_to() {
    let folder = tempfile::tempdir().expect("a folder");
    let receiver = Receiver::start(1);
    let mut command = node::start(folder.path());
    command.envs([
        ("OTEL_EXPORTER_OTLP_ENDPOINT", receiver.url.as_str()),
        ("OTEL_EXPORTER_OTLP_HEADERS", "authorization=Bearer%20abc"),
        ("OTEL_RESOURCE_ATTRIBUTES", "service.name=other,team=a"),
        ("OTEL_SERVICE_NAME", "orders"),
    ]);
    let node = Node::run(command, folder.path()).expect("a start");
    let client = node.connect().await;
    let set = |trace, flags| format!("SET phantom.traceparent = '{}'", parent(trace, flags));
    for sql in [
        set(1, "01"),
        "SELECT 1 AS of_the_setting".to_owned(),
        format!("SELECT 1 AS of_the_comment {}", comment(2)),
        format!("SELECT 1 AS no /*traceparent='{}'*/", parent(3, "00")),
        set(4, "00"),
        "SET phantom.trace_sample_rate = 1".to_owned(),
        "SELECT 1 AS no".to_owned(),
        "RESET phantom.traceparent".to_owned(),
        "SELECT 1 AS by_chance /*traceparent='broken'*/".to_owned(),
    ] {
        run(&client, &sql).await;
    }
    // They are sent while the node runs, and again after a refusal.
    receiver.trace_with(2, "SELECT");
    node.stop();
    let mut statements = receiver.spans();
    statements.retain(|span| span.name == "SELECT");
    let told = statements.iter();
    let told = told.map(|it| (it.get("db.query.text"), it.trace.min(9), it.parent));
    let expected = [
        ("SELECT $1 AS of_the_setting", 1, CLIENT),
        ("SELECT $1 AS of_the_comment", 2, CLIENT),
        ("SELECT $1 AS by_chance", 9, 0),
    ];
    assert_eq!(Vec::from_iter(told), expected);
    let head = receiver.head();
    assert!(head.starts_with("POST /v1/traces "), "{head}");
    assert!(head.contains("authorization: Bearer abc\r\n"), "{head}");
    let resource = receiver.resource();
    let told = ["service.name", "team"].map(|key| resource[key].as_str());
    assert_eq!(told, ["orders", "a"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_receiver_that_never_answers_holds_up_no_statement() {
    let folder = tempfile::tempdir().expect("a folder");
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}", silent.local_addr().expect("an address"));
    let node = start_alone(folder.path(), &url);
    let client = node.connect().await;
    run(&client, "SET phantom.trace_sample_rate = 1").await;
    let began = Instant::now();
    while node.metric("phantomdb_trace_spans_total{outcome=\"dropped\"}") == 0.0 {
        assert!(began.elapsed() < DEADLINE, "the queue has no end");
        run(&client, &"SHOW jit;".repeat(1000)).await;
    }
    drop(silent);
    node.stop();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_lease_holder_sends_its_spans_back() {
    let folder = tempfile::tempdir().expect("a folder");
    let places = [1, 2, 3].map(|n| folder.path().join(n.to_string()));
    let receiver = Receiver::start(0);
    let first = start(&places[0], "127.0.0.1:0", "");
    let join = rpc_of(&first);
    let traces = ["--otlp-endpoint", &receiver.url];
    let others = [1, 2].map(|at| start_with(&places[at], "127.0.0.1:0", &join, &traces));
    let client = first.connect().await;
    until_three_voters(&client).await;
    let create = "CREATE TABLE IF NOT EXISTS t (id int4 PRIMARY KEY, note text)";
    at_last(async || client.execute(create, &[]).await).await;
    let insert = "INSERT INTO t VALUES (1) ON CONFLICT DO NOTHING";
    at_last(async || client.execute(insert, &[]).await).await;
    let last_trace = Cell::new(0);
    under_one_lease(&client, async || {
        // The first, which has no receiver, unless the machine is starved.
        let holder = lease_holder(&client).await.to_string();
        let (gateway, own) = match holder.as_str() {
            "2" => (&others[1], "3"),
            _ => (&others[0], "2"),
        };
        let id = last_trace.get() + 1;
        last_trace.set(id);
        update_after_wait(&first.connect().await, &gateway.connect().await, id).await;

        let trace = receiver.trace_with(id, "UPDATE t");
        let wait = trace.0.iter().find(|span| span.name == "lock wait");
        let wait = wait.expect("a wait");
        assert!(trace.path(wait).starts_with("UPDATE t > execute > shard."));
        assert_eq!(wait.get("phantomdb.node"), holder);
        let path = "UPDATE t > commit > shard.commit";
        let call = trace.at(path);
        let told = ["node", "peer", "shard"].map(|it| call.get(&format!("phantomdb.{it}")));
        assert_eq!(told, [own, holder.as_str(), "1"]);
        for step in ["queue", "write", "sync", "replicate", "apply"] {
            let span = trace.at(&format!("{path} > shard.commit > log > log.{step}"));
            assert!(call.holds(span), "{step}");
            assert_eq!(span.get("phantomdb.node"), holder);
        }
    })
    .await;
}

/// Keeps the names of spans.
#[derive(Default)]
struct Names(Mutex<Vec<String>>);

impl Collector for Names {
    fn collect(&self, _trace: u128, span: Record) {
        self.0.lock().push(span.name.into_owned());
    }
}

#[tokio::test]
async fn a_node_that_knows_no_traces_is_asked_without_them() {
    let names = Arc::new(Names::default());
    let statement = Span::root(None, &server::env::real(), names.clone());
    // As release 0.1 does.
    let older = |request: Bytes| -> types::env::BoxFuture<_> {
        let answer = if request == "\x40?" { "done" } else { "" };
        Box::pin(std::future::ready(Ok(Bytes::from(answer))))
    };
    let call = || server::rpc::traced::call(types::StoreId(2), "\x40?".into(), older);
    assert_eq!(statement.over(call).await, Ok("done".into()));
    assert_eq!(*names.0.lock(), ["call"]);
}

#[test]
fn a_span_has_a_bounded_number_of_children() {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let _inside = runtime.enter();
    let names = Arc::new(Names::default());
    let statement = Span::root(None, &server::env::real(), names.clone());
    statement.over(|| (0..1000).for_each(|_| drop(Span::child("call"))));
    assert!(!Span::child("outside").is_on());
    assert_eq!(names.0.lock().len(), 256);
}

#[test]
fn a_traceparent_is_read_as_w3c_says() {
    let valid = parent(0xab, "01");
    let sampled = |text: &str| Parent::parse(text).map(|it| it.is_sampled);
    assert_eq!(sampled(&valid), Some(true));
    assert_eq!(sampled(&parent(1, "02")), Some(false));
    assert_eq!(sampled(&format!("01{}-more", &valid[2..])), Some(true));
    for wrong in [
        format!("{valid}-more"),
        format!("ff{}", &valid[2..]),
        valid.to_uppercase(),
        valid.replace("-0", "-+"),
        valid[1..].to_owned(),
        parent(0, "01"),
        format!("00-{:032x}-{:016x}-01", 1, 0),
    ] {
        assert_eq!(sampled(&wrong), None, "{wrong}");
    }
}

//! Scaling policies add and remove nodes, through each actuator.

use crate::cluster::{lease_holder, number, rpc_of, start_with, until, until_three_voters};
use crate::node::{DEADLINE, Node, eventually, state};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use cluster::scaling::{Actuator, Member, Order};
use serde_json::{Value, json};
use server::scaling::{Command, Kubernetes, Webhook};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Instant;
use tokio::sync::{mpsc, oneshot};
use tokio_postgres::Client;
use types::StoreId;

const VOTERS: &str = "SELECT count(*) FROM phantom.replicas WHERE role = 'voter'";

async fn set_policy(client: &Client, name: &str, definition: Value) {
    let call = format!("SELECT phantom.set_scaling_policy('{name}', '{definition}')");
    client.batch_execute(&call).await.expect("a policy");
}

async fn ask_for(client: &Client, nodes: u32) {
    set_policy(client, "size", json!({"kind": "manual", "nodes": nodes})).await;
}

/// Waits for a decision, also through a change of the manager.
async fn until_decided(client: &Client, condition: &str) {
    let query = format!("SELECT FROM phantom.scaling_decisions WHERE {condition}");
    let began = Instant::now();
    while !matches!(client.execute(&query, &[]).await, Ok(1..)) {
        if began.elapsed() > DEADLINE {
            let all = "SELECT json_agg(d)::text FROM phantom.scaling_decisions d";
            let all = client.query_one(all, &[]).await.expect("an answer");
            panic!("never {condition}: {:?}", all.get::<_, Option<&str>>(0));
        }
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
}

fn folders(below: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(below).expect("a folder");
    entries.map(|it| it.expect("an entry").path()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn processes_are_started_and_drained_down_to_the_copies() {
    let folder = tempfile::tempdir().expect("a folder");
    let scaled = folder.path().join("scaled");
    let local = format!("--scale-with=local:{}", scaled.display());
    let first = start_with(&folder.path().join("1"), "127.0.0.1:0", "", &[&local]);
    let client = first.connect().await;
    let rows = "CREATE TABLE t (id int4 PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 500); \
                SELECT phantom.split_shard('t', 250)";
    for statement in rows.split(';') {
        client.batch_execute(statement).await.expect("rows");
    }
    ask_for(&client, 4).await;
    until_decided(&client, "change = 'add 3 nodes' AND outcome = 'done'").await;
    assert_eq!(folders(&scaled).len(), 3);
    until(&client, VOTERS, 6).await;

    let drop_it = "SELECT phantom.drop_scaling_policy('size')";
    client.batch_execute(drop_it).await.expect("it is there");
    let quiet = json!({"kind": "threshold", "metric": "statements", "above": 9000, "below": 5000,
        "window": "1s", "cooldown": "0s", "max_nodes": 4});
    set_policy(&client, "quiet", quiet).await;
    let removed =
        "change LIKE 'remove node %' AND reason LIKE '%below 5000/s' AND outcome = 'done'";
    until_decided(&client, removed).await;
    assert_eq!(folders(&scaled).len(), 2);
    until_decided(&client, "detail = '3 nodes, 3 copies: none can go'").await;
    until(&client, VOTERS, 6).await;
    assert_eq!(number(&client, "SELECT count(*) FROM t").await, 500);

    drop(first);
    for node in folders(&scaled) {
        let log = File::open(node.join("log")).expect("its log");
        eventually("they end with the first", || log.try_lock().ok());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn usage_is_measured_and_without_an_actuator_a_policy_only_tells() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = Node::start(folder.path());
    let client = node.connect().await;
    let measured = "SELECT count(*) FROM phantom.node_usage WHERE cpu > 0 AND cores > 0 AND statements > 0 \
                    AND p99 > 0 AND memory_bytes BETWEEN 1e6 AND memory_limit_bytes AND disk BETWEEN 0.001 AND 1";
    until(&client, measured, 1).await;
    assert!(node.metric("phantomdb_node_memory_ratio") > 0.0);
    let slow = json!({"kind": "threshold", "metric": "p99", "above": 0.001, "window": "1s", "max_nodes": 2});
    set_policy(&client, "slow", slow).await;
    let told = "outcome = 'dry run' AND change = 'add 1 node' AND detail LIKE '%--scale-with'";
    until_decided(&client, told).await;
    for (call, code) in [
        (
            r#"set_scaling_policy('slow', '{"kind": "manual"}')"#,
            "22023",
        ),
        ("drop_scaling_policy('fast')", "42704"),
    ] {
        let error = client
            .batch_execute(&format!("SELECT phantom.{call}"))
            .await;
        assert_eq!(state(&error.expect_err("it is refused")), code);
    }
    node.stop();
    let node = Node::start(folder.path());
    let kept = "SELECT count(*) FROM phantom.scaling_policies WHERE definition->>'metric' = 'p99'";
    assert_eq!(number(&node.connect().await, kept).await, 1);
}

/// A request to a [`Server`].
struct Call {
    /// Method and path.
    line: String,
    headers: HeaderMap,
    body: Value,
    answer: oneshot::Sender<(StatusCode, String)>,
}

impl Call {
    fn answer(self, status: StatusCode, body: impl ToString) {
        let sent = self.answer.send((status, body.to_string()));
        sent.expect("the client waits");
    }
}

/// Of HTTP, whose answers the test gives.
struct Server {
    url: String,
    calls: mpsc::Receiver<Call>,
}

impl Server {
    async fn start() -> Server {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await;
        let listener = listener.expect("a port");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        let (tell, calls) = mpsc::channel(1);
        let handle = async move |method: Method, uri: Uri, headers: HeaderMap, body: String| {
            let (answer, answered) = oneshot::channel();
            let call = Call {
                line: format!("{method} {uri}"),
                headers,
                body: serde_json::from_str(&body).unwrap_or_default(),
                answer,
            };
            let _ = tell.send(call).await;
            answered.await.unwrap_or((StatusCode::GONE, String::new()))
        };
        tokio::spawn(axum::serve(listener, axum::Router::new().fallback(handle)).into_future());
        Server { url, calls }
    }

    async fn next(&mut self) -> Call {
        let call = tokio::time::timeout(DEADLINE, self.calls.recv()).await;
        call.expect("a request in time").expect("it serves")
    }

    /// Gives all requests this answer until `awaited` ends: each new manager repeats an order whose answer is not written down.
    async fn answer_until(
        &mut self,
        status: StatusCode,
        body: &str,
        awaited: impl Future<Output = ()>,
    ) {
        let answering = async {
            while let Some(call) = self.calls.recv().await {
                let _ = call.answer.send((status, body.to_owned()));
            }
        };
        tokio::select! {
            () = awaited => {}
            () = answering => panic!("the server has ended"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_manager_goes_on_with_a_change_and_repeats_its_order() {
    let (folder, mut server) = (
        tempfile::tempdir().expect("a folder"),
        Server::start().await,
    );
    let hook = format!("--scale-with={}/secret", server.url);
    let start = |name: &str, join: &str| {
        start_with(&folder.path().join(name), "127.0.0.1:0", join, &[&hook])
    };
    let first = start("1", "");
    let [second, third] = ["2", "3"].map(|name| start(name, &rpc_of(&first)));
    until_three_voters(&second.connect().await).await;
    let mut nodes = vec![first, second, third];
    let client = nodes[1].connect().await;

    ask_for(&client, 4).await;
    let unanswered = server.next().await;
    assert_eq!(unanswered.line, "POST /secret");
    for (key, value) in [
        ("action", json!("add")),
        ("nodes", json!(4)),
        ("missing", json!(1)),
    ] {
        assert_eq!(unanswered.body[key], value);
    }
    // Only now: if another one has become the manager since the order, that one repeats it.
    let manager = lease_holder(&client).await as usize;
    let client = nodes[manager % 3].connect().await;
    drop(nodes.remove(manager - 1));
    let repeated = server.next().await;
    assert_eq!(repeated.body, unanswered.body);
    assert_eq!(repeated.headers["idempotency-key"], "scaling-1");
    let join = repeated.body["members"][manager % 3]["address"].clone();
    // Its sender may be the manager no more.
    let _ = repeated.answer.send((StatusCode::ACCEPTED, String::new()));
    let begun = until_decided(&client, "detail = 'the nodes are yet to join'");
    server.answer_until(StatusCode::ACCEPTED, "", begun).await;
    let _fourth = start("4", join.as_str().expect("an address"));
    until_decided(&client, "id = 1 AND outcome = 'done'").await;

    ask_for(&client, 3).await;
    let waits = format!("id = 2 AND detail = 'node {manager} is suspect'");
    until_decided(&client, &waits).await;
    ask_for(&client, 5).await;
    let failed =
        "outcome = 'failed' AND detail LIKE '%403: no quota' AND detail NOT LIKE '%secret%'";
    let failed = until_decided(&client, failed);
    server
        .answer_until(StatusCode::FORBIDDEN, "no quota", failed)
        .await;
}

fn pod(ordinal: u64) -> Member {
    Member {
        // Pods join in any order.
        id: StoreId(20 - ordinal),
        address: format!("db-{ordinal}.db:5451"),
        locality: types::Locality::default(),
    }
}

fn order(pods: u64, nodes: usize) -> Order {
    Order {
        decision: 7,
        reason: "a test".to_owned(),
        members: (0..pods).map(pod).collect(),
        nodes,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stateful_set_loses_only_its_highest_pod_and_only_after_that_has_left() {
    let (account, mut api) = (
        tempfile::tempdir().expect("a folder"),
        Server::start().await,
    );
    let authority = rcgen::generate_simple_self_signed(["api".into()]).expect("a certificate");
    let write = |file, text: &str| std::fs::write(account.path().join(file), text).expect("a file");
    write("ca.crt", &authority.cert.pem());
    write("namespace", "shop");
    let set = Kubernetes::new(&api.url, account.path(), "db").expect("an account");
    assert_eq!(set.removable(&order(11, 0).members), [pod(10).id]);
    let path = "/apis/apps/v1/namespaces/shop/statefulsets/db/scale";
    let scale = |replicas| json!({"kind": "Scale", "spec": {"replicas": replicas}});
    for (call, replicas, patched) in [
        (set.add(order(3, 5)), 3, Some(5)),
        // Somebody has asked for more.
        (set.add(order(3, 5)), 6, None),
        (set.remove(order(4, 4), pod(4)), 5, Some(4)),
        (set.remove(order(4, 4), pod(4)), 4, None),
    ] {
        let token = format!("token-{replicas}");
        write("token", &token);
        let call = tokio::spawn(call);
        let read = api.next().await;
        assert_eq!(read.line, format!("GET {path}"));
        assert_eq!(read.headers["authorization"], format!("Bearer {token}"));
        read.answer(StatusCode::OK, scale(replicas));
        if let Some(patched) = patched {
            let patch = api.next().await;
            assert_eq!(patch.line, format!("PATCH {path}"));
            assert_eq!(
                patch.headers["content-type"],
                "application/merge-patch+json"
            );
            assert_eq!(patch.body, json!({"spec": {"replicas": patched}}));
            patch.answer(StatusCode::OK, scale(patched));
        }
        let ended = tokio::time::timeout(DEADLINE, call).await;
        assert_eq!(ended.expect("no more requests").expect("no panic"), Ok(()));
    }
    let mut joined_meanwhile = order(4, 5);
    joined_meanwhile.members.push(pod(5));
    let refused = set.remove(joined_meanwhile, pod(4)).await;
    assert_eq!(refused, Err("the pod of node 15 would end, too".to_owned()));
}

#[tokio::test]
async fn a_webhook_is_told_which_node_has_left() {
    let mut server = Server::start().await;
    let removed = tokio::spawn(Webhook::new(&server.url).remove(order(2, 2), pod(2)));
    let call = server.next().await;
    assert_eq!(call.body["action"], "remove");
    assert_eq!(call.body["node"]["address"], "db-2.db:5451");
    call.answer(StatusCode::NO_CONTENT, "");
    assert_eq!(removed.await.expect("no panic"), Ok(()));
}

#[tokio::test]
async fn a_command_has_the_order_in_its_environment_and_its_complaint_is_told() {
    let added = r#"test "$SCALE_ACTION $SCALE_NODES $SCALE_MISSING $SCALE_JOIN" = "add 5 3 db-1.db:5451,db-0.db:5451""#;
    assert_eq!(Command::new(added).add(order(2, 5)).await, Ok(()));
    let fails = Command::new(r#"echo "cannot $SCALE_ACTION $SCALE_ADDRESS" >&2; exit 3"#);
    let why = "the command failed (exit status: 3): cannot remove db-2.db:5451";
    assert_eq!(fails.remove(order(2, 2), pod(2)).await, Err(why.to_owned()));
}

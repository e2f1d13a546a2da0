//! LISTEN and NOTIFY as clients see them: on one node, through the proxy, and while a node dies.

use crate::cluster::{rpc_of, start, until_three_voters};
use crate::node::{DEADLINE, Node};
use crate::proxy::{Nodes, Proxy};
use std::future::poll_fn;
use std::path::Path;
use tokio::sync::mpsc;
use tokio_postgres::{AsyncMessage, Client, NoTls};

struct Listener {
    client: Client,
    payloads: mpsc::UnboundedReceiver<String>,
}

impl Listener {
    /// Of the channel `news`.
    async fn at(node: &Node) -> Listener {
        let url = format!("postgres://phantom@{}/phantom", node.sql);
        let (client, mut connection) = tokio_postgres::connect(&url, NoTls)
            .await
            .expect("a connection");
        let (heard, payloads) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            while let Some(Ok(message)) = poll_fn(|cx| connection.poll_message(cx)).await {
                if let AsyncMessage::Notification(notification) = message {
                    let _ = heard.send(notification.payload().to_string());
                }
            }
        });
        run(&client, "LISTEN news").await;
        Listener { client, payloads }
    }

    /// The payloads before the next `end`.
    async fn hear(&mut self) -> Vec<String> {
        let mut all = Vec::new();
        loop {
            let next = tokio::time::timeout(DEADLINE, self.payloads.recv()).await;
            match next.expect("in time").expect("a connection") {
                payload if payload == "end" => return all,
                payload => all.push(payload),
            }
        }
    }
}

pub async fn run(client: &Client, sql: &str) {
    client.batch_execute(sql).await.expect(sql);
}

/// A cluster that can lose any node.
pub async fn three_nodes(folder: &Path) -> [Node; 3] {
    let first = start(&folder.join("1"), "127.0.0.1:0", "");
    let join = rpc_of(&first);
    let [second, third] = ["2", "3"].map(|name| start(&folder.join(name), "127.0.0.1:0", &join));
    until_three_voters(&first.connect().await).await;
    [first, second, third]
}

#[tokio::test(flavor = "multi_thread")]
async fn only_what_is_committed_reaches_an_idle_client_behind_the_proxy() {
    let nodes = Nodes::start(1);
    let proxy = Proxy::of(&nodes);
    let sender = nodes.nodes[0].connect().await;
    run(&sender, "CREATE TABLE t (id int4); NOTIFY news, 'early'").await;
    let mut listener = Listener::at(&proxy.node).await;
    for sql in [
        "BEGIN; NOTIFY news, 'undone'; ROLLBACK",
        "BEGIN; NOTIFY news, 'a'; SAVEPOINT s; NOTIFY news, 'c'; ROLLBACK TO s",
        "NOTIFY news, 'b'; NOTIFY news, 'a'; NOTIFY news, 'c'; NOTIFY other; COMMIT",
        "INSERT INTO t VALUES (1), (2) RETURNING pg_notify('news', id::text)",
        "SELECT count(*) FROM (SELECT pg_notify('news', (id + 2)::text) FROM t) AS calls",
        "BEGIN READ ONLY; NOTIFY news, 'end'; COMMIT",
    ] {
        run(&sender, sql).await;
    }
    assert_eq!(listener.hear().await, ["a", "b", "c", "1", "2", "3", "4"]);

    run(&listener.client, "BEGIN").await;
    run(&sender, "NOTIFY news, 'held'").await;
    run(&listener.client, "NOTIFY news, 'end'").await;
    assert!(listener.payloads.is_empty());
    run(&listener.client, "COMMIT").await;
    assert_eq!(listener.hear().await, ["held"]);

    let many = "DELETE FROM t; SELECT pg_notify('news', n::text) FROM generate_series(1, 20000) AS n; NOTIFY news, 'end'";
    run(&sender, many).await;
    let numbers = (1..=20000).map(|n| n.to_string());
    assert!(listener.hear().await.into_iter().eq(numbers));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_that_a_foreign_server_refuses_notifies_nobody() {
    const SETUP: &str = "CREATE EXTENSION postgres_fdw; CREATE SERVER s FOREIGN DATA WRAPPER postgres_fdw;
        CREATE USER MAPPING FOR USER SERVER s; CREATE TABLE far (n int UNIQUE DEFERRABLE INITIALLY DEFERRED);
        CREATE FOREIGN TABLE f (n int) SERVER s OPTIONS (table_name 'far')";
    let folder = tempfile::tempdir().expect("a folder");
    let node = Node::start(folder.path());
    let (sender, mut listener) = (node.connect().await, Listener::at(&node).await);
    run(&sender, SETUP).await;
    let twice = "INSERT INTO f VALUES (1), (1); NOTIFY news, 'undone'";
    sender.batch_execute(twice).await.expect_err(twice);
    run(&sender, "INSERT INTO f VALUES (1); NOTIFY news, 'end'").await;
    assert!(listener.hear().await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn all_nodes_hear_every_commit_in_order_though_the_sender_dies() {
    let folder = tempfile::tempdir().expect("a folder");
    let nodes = three_nodes(folder.path()).await;
    let mut listeners = [Listener::at(&nodes[1]).await, Listener::at(&nodes[2]).await];
    let observer = nodes[1].connect().await;
    run(
        &observer,
        "CREATE TABLE t (id int4 PRIMARY KEY, n int8); INSERT INTO t VALUES (1, 0)",
    )
    .await;
    const COUNT: &str = "UPDATE t SET n = n + 1 RETURNING pg_notify('news', n::text)";
    let (doomed, survivor) = (nodes[0].connect().await, nodes[2].connect().await);
    let until_killed = async { while doomed.batch_execute(COUNT).await.is_ok() {} };
    let beside = async {
        for round in 0..100 {
            if round == 50 {
                nodes[0].signal("KILL");
            }
            // Whatever the answer is, the row tells what was committed.
            let _ = survivor.batch_execute(COUNT).await;
        }
    };
    tokio::join!(until_killed, beside);
    let last = crate::cluster::number(&observer, "SELECT n FROM t").await;
    run(&observer, "NOTIFY news, 'end'").await;
    let all: Vec<String> = (1..=last).map(|n| n.to_string()).collect();
    for listener in &mut listeners {
        assert_eq!(listener.hear().await, all);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn triggers_and_procedures_notify() {
    let nodes = Nodes::start(1);
    let sender = nodes.nodes[0].connect().await;
    let mut listener = Listener::at(&nodes.nodes[0]).await;
    for sql in [
        "CREATE FUNCTION tell() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            PERFORM pg_notify('news', TG_NAME || NEW.id);
            BEGIN NOTIFY news, 'undone'; RAISE 'no'; EXCEPTION WHEN others THEN END;
            RETURN NEW;
        END $$",
        "CREATE TABLE t (id int4)",
        "CREATE CONSTRAINT TRIGGER late AFTER INSERT ON t INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION tell()",
        "CREATE TRIGGER soon AFTER INSERT ON t FOR EACH ROW EXECUTE FUNCTION tell()",
        "INSERT INTO t VALUES (1), (2)",
        "DO $$ BEGIN NOTIFY news, 'kept'; COMMIT; NOTIFY news, 'undone'; ROLLBACK; NOTIFY news, 'end'; END $$",
    ] {
        run(&sender, sql).await;
    }
    assert_eq!(
        listener.hear().await,
        ["soon1", "soon2", "late1", "late2", "kept"]
    );
}

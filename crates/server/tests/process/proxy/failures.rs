//! Nodes that die, hang, and come back.

use super::{Nodes, Proxy, one_on_each, place};
use crate::node::{DEADLINE, Node, eventually, free_address, last_words, start_on, state};
use server::node_list::NodeEntry;
use server::proxy::fleet::Fleet;
use server::proxy::health::Condition;
use server::proxy::limits::PROBES_UNTIL_DEAD;
use server::proxy::node_tls::Preface;
use server::proxy::probe::look_after;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_node_ends_its_sessions_and_no_others() {
    let mut nodes = Nodes::start(2);
    let proxy = Proxy::of(&nodes);
    let [(_lost, lost_connection), (kept, _)] = one_on_each(&proxy, &nodes).await;
    nodes.nodes[0].signal("KILL");
    assert_eq!(last_words(lost_connection).await, "08006");
    // At once, most often before any probe has noticed: nobody sees an error.
    let mut clients = Vec::new();
    for _ in 0..6 {
        clients.push(proxy.node.connect().await);
    }
    kept.batch_execute("SELECT 1").await.expect("it lives on");
    let survivor = nodes.nodes.pop().expect("two nodes");
    eventually("it has counted the last login", || {
        (survivor.metric(super::SESSIONS) == 7.0).then_some(())
    });
    proxy.wait_for_nodes(1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_hangs_is_noticed_and_comes_back() {
    let nodes = Nodes::start(2);
    let list = nodes.list();
    let proxy = Proxy::joining(&list);
    proxy.wait_for_nodes(2);
    let [(_lost, lost_connection), (kept, _)] = one_on_each(&proxy, &nodes).await;
    nodes.nodes[0].pause().await;
    let began = Instant::now();
    // Its kernel still accepts: only the missing answers tell.
    let client = proxy.node.connect().await;
    client.batch_execute("SELECT 1").await.expect("an answer");
    assert_eq!(last_words(lost_connection).await, "08006");
    assert!(
        began.elapsed() < Duration::from_secs(20),
        "{:?}",
        began.elapsed()
    );
    kept.batch_execute("SELECT 1").await.expect("it lives on");
    nodes.nodes[0].signal("CONT");
    proxy.wait_for_nodes(2);
    // It has fewer sessions than the other.
    let back = proxy.node.connect().await;
    assert_eq!(place(&back, &nodes).await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_any_node_the_client_is_told() {
    // At a port that the nodes of other tests do not get once it is free.
    let (folder, address) = (tempfile::tempdir().expect("a folder"), free_address());
    let node = Node::run(start_on(folder.path(), &address), folder.path()).expect("a start");
    let proxy = Proxy::start(&["--nodes", &address]);
    proxy.wait_for_nodes(1);
    node.stop();
    let refused = tokio::time::timeout(DEADLINE, proxy.node.try_connect()).await;
    let error = refused
        .expect("it does not wait for ever")
        .expect_err("no node");
    assert_eq!(state(&error), "57P03");
    let error = error.as_db_error().expect("the proxy's words");
    assert_eq!(error.message(), "no node of the cluster can be reached");
    assert!(
        error.hint().is_some_and(|hint| hint.contains("/stats")),
        "{error:?}"
    );
    // It was tried, for want of another, whatever the probes had found.
    let failures = r#"phantomdb_proxy_failures_total{node="1"}"#;
    assert!(proxy.node.metric(failures) >= 1.0);
    eventually("the proxy is not ready", || {
        proxy.node.get("/ready").0.contains("503").then_some(())
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_node_refuses_the_client_is_told() {
    let nodes = Nodes::start(2);
    let proxy = Proxy::of(&nodes);
    let url = format!("postgres://phantom@{}/elsewhere", proxy.node.sql);
    let refused = tokio_postgres::connect(&url, tokio_postgres::NoTls).await;
    let error = refused.err().expect("there is no such database");
    assert_eq!(state(&error), "3D000");
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_leave_open_files_for_the_probes() {
    let (nodes, folder) = (Nodes::start(1), tempfile::tempdir().expect("a folder"));
    let plain = super::command(&["--nodes", &nodes.addresses()]);
    let mut command = std::process::Command::new("sh");
    command.args(["-c", "ulimit -n 96; exec \"$@\"", "sh"]);
    command.arg(plain.get_program()).args(plain.get_args());
    let proxy = Node::run(command, folder.path()).expect("a start");
    let mut sessions = Vec::new();
    for _ in 0..36 {
        sessions.push(proxy.connect().await);
    }
    let refused = proxy.try_connect().await.map(drop);
    assert_eq!(state(&refused.expect_err("all are taken")), "53300");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_name_is_not_found_keeps_its_sessions() {
    let port = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let fleet = Fleet::new(sharding::Policy::Random, server::env::real().rng);
    let entry = NodeEntry::at(1, "no address".to_owned(), 1);
    let node = fleet.update(&[entry], Instant::now()).remove(0);
    *node.reached.lock() = port.local_addr().ok();
    tokio::spawn(look_after(fleet, node.clone(), Preface::None));
    let probed = async {
        for round in 0.. {
            node.look.notify_one();
            let (mut stream, _) = port.accept().await.expect("a probe");
            let _ = stream.read_u64().await;
            let _ = stream.write_all(b"N").await;
            if round > PROBES_UNTIL_DEAD && *node.condition().borrow() == Condition::Serving {
                break;
            }
        }
    };
    tokio::time::timeout(DEADLINE, probed)
        .await
        .expect("it is not taken for dead");
}

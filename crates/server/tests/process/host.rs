//! What the operating system does to a node: few open files, a rotation of its log, clients that vanish.

use crate::cluster::number;
use crate::node::{Node, arguments, eventually, program, start, state};
use crate::notifications::run;
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};

const MAX_CONNECTIONS: &str = "SELECT current_setting('max_connections')::int8";

/// `setup`: commands of the shell that then becomes the node.
fn node_after(setup: &str, folder: &Path) -> Node {
    let mut command = Command::new("sh");
    command.args([
        "-c",
        &format!("{setup}; exec \"$@\""),
        "sh",
        program(),
        "start",
    ]);
    command.args(arguments(folder, "127.0.0.1:0"));
    Node::run(command, folder).expect("a start")
}

#[tokio::test(flavor = "multi_thread")]
async fn sockets_leave_open_files_for_the_store() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = node_after("ulimit -Sn 64; ulimit -Hn 160", folder.path());
    let client = node.connect().await;
    assert_eq!(number(&client, MAX_CONNECTIONS).await, 80);
    let mut sessions = Vec::new();
    for _ in 1..80 {
        sessions.push(node.connect().await);
    }
    let refused = node.try_connect().await.map(drop);
    assert_eq!(state(&refused.expect_err("all are taken")), "53300");
    let _idle: Vec<_> = (0..100)
        .map(|_| TcpStream::connect(node.http).expect("a socket"))
        .collect();
    assert!(node.get("/health").0.contains("200"));
    // More than a memtable takes.
    run(&client, "CREATE TABLE t (a text)").await;
    for _ in 0..40 {
        run(&client, "INSERT INTO t VALUES (repeat('x', 1 << 20))").await;
    }
    assert_eq!(number(&client, "SELECT count(*) FROM t").await, 40);
    node.stop();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hangup_opens_the_log_again() {
    let folder = tempfile::tempdir().expect("a folder");
    let log = folder.path().join("log");
    let mut command = start(folder.path());
    command
        .args(["--set", "log_statement=all", "--log-file"])
        .arg(&log);
    let node = Node::run(command, folder.path()).expect("a start");
    let client = node.connect().await;
    std::fs::rename(&log, log.with_extension("1")).expect("a rotation");
    node.signal("HUP");
    eventually("a statement in the new file", || {
        futures::executor::block_on(run(&client, "SELECT 1 AS rotated"));
        std::fs::read_to_string(&log).ok()?.find("rotated")
    });
    node.stop();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_is_not_read_stops_no_statement() {
    let folder = tempfile::tempdir().expect("a folder");
    let pipe = folder.path().join("pipe").display().to_string();
    let node = node_after(&format!("mkfifo '{pipe}'; exec 2<>'{pipe}'"), folder.path());
    let client = node.connect().await;
    run(&client, "SET log_statement = 'all'").await;
    let long = format!("SELECT '{}'", "x".repeat(6000));
    for _ in 0..200 {
        let answered = tokio::time::timeout(crate::node::DEADLINE, run(&client, &long));
        answered.await.expect("an answer");
    }
    assert!(node.metric("phantomdb_log_lines_lost_total") > 0.0);
    node.stop();
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_cannot_be_written_ends_no_session() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = node_after("exec 2>/dev/full", folder.path());
    let client = node.connect().await;
    run(&client, "SET log_statement = 'all'").await;
    assert_eq!(number(&client, "SELECT 1::int8").await, 1);
    node.stop();
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn the_kernel_probes_a_silent_client() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = Node::start(folder.path());
    let _client = node.connect().await;
    let port = format!(":{:04X}", node.sql.port());
    eventually("a keepalive timer", || {
        let sockets = std::fs::read_to_string("/proc/net/tcp").ok()?;
        sockets.lines().position(|line| {
            // The local address, and the kind of timer that runs.
            let fields = Vec::from_iter(line.split_whitespace());
            fields[1].ends_with(&port) && fields[5].starts_with("02:")
        })
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_waits_for_its_cluster_says_so_to_clients() {
    let folder = tempfile::tempdir().expect("a folder");
    let (own, missing) = (crate::node::free_address(), crate::node::free_address());
    let mut command = crate::node::start_on(folder.path(), &own);
    command
        .args(["--join", &missing])
        .stdin(Stdio::piped())
        .stderr(Stdio::null());
    let mut node = command.spawn().expect("a start");
    eventually("the port", || TcpStream::connect(&own).ok());
    let url = format!("postgres://phantom@{own}/phantom");
    let login = tokio_postgres::connect(&url, tokio_postgres::NoTls);
    let answer = tokio::time::timeout(crate::node::DEADLINE, login).await;
    // That closes its input, and so stops it.
    node.wait().expect("an end");
    let refused = answer.expect("an answer").map(drop);
    assert_eq!(state(&refused.expect_err("no cluster")), "57P03");
}

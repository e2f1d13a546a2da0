//! Two of three nodes are lost, and the third becomes a cluster again.

use crate::cluster::{at_last, number, start, until};
use crate::node::{self, eventually, free_address, program};
use std::path::Path;
use std::process::{Command, Stdio};

const MISSING_VOTERS: &str = "SELECT 3 * (SELECT count(*) FROM phantom.shards) - count(*) \
                              FROM phantom.replicas WHERE role = 'voter'";
const TRANSFER: &str = "UPDATE t SET n = n + CASE id WHEN 1 THEN 1 ELSE -1 END WHERE id < 3";

/// Runs the command, which must end so and say this.
fn recover(place: &Path, flags: &[&str], succeeds: bool, words: &str) {
    let mut command = Command::new(program());
    command.args(["cluster", "recover", "--data"]);
    let output = command.arg(place.join("data")).args(flags).output();
    let output = output.expect("the program runs");
    let said = String::from_utf8([output.stdout, output.stderr].concat()).expect("text");
    assert!(
        output.status.success() == succeeds && said.contains(words),
        "{said}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn one_node_of_three_becomes_a_cluster_that_only_new_nodes_join() {
    let folder = tempfile::tempdir().expect("a folder");
    let places = [1, 2, 3, 4, 5].map(|n| folder.path().join(n.to_string()));
    let (place, address) = (&places[0], free_address());
    let join = |n: usize| start(&places[n], "127.0.0.1:0", &address);
    recover(place, &["--yes"], false, "is no data folder");
    let first = start(place, &address, "");
    let client = first.connect().await;
    for statement in [
        "CREATE TABLE t (id int4 PRIMARY KEY, n int8); INSERT INTO t VALUES (1, 0), (2, 0), (3, 0)",
        "SELECT phantom.split_shard('t', 2)",
        "BEGIN; DELETE FROM t WHERE id = 3; PREPARE TRANSACTION 'open'",
    ] {
        client.batch_execute(statement).await.expect(statement);
    }
    let others = [1, 2].map(join);
    until(&client, MISSING_VOTERS, 0).await;
    at_last(async || client.batch_execute(TRANSFER).await).await;
    let millis = number(&client, "SELECT (extract(epoch FROM now()) * 1000)::int8").await;
    tokio::spawn(async move {
        while !client.is_closed() {
            let _ = client.batch_execute(TRANSFER).await;
        }
    });
    eventually("a recovery point", || {
        let seconds = first.metric("phantomdb_recovery_point_timestamp_seconds");
        // The commit's timestamp may have been ahead of the wall clock.
        (seconds * 1000.0 > (millis + 1000) as f64).then_some(())
    });
    eventually("a ready node", || {
        (first.get("/ready").1 == "ready\n").then_some(())
    });
    drop(others);
    eventually("a node that says why it is not ready", || {
        first.get("/ready").1.contains("no majority").then_some(())
    });
    recover(place, &["--yes"], false, "Stop the node first");
    first.stop();

    recover(place, &["--dry-run"], true, "will be as it was at");
    recover(place, &[], false, "nothing was changed");
    recover(place, &["--yes"], true, "now a cluster of one node");
    recover(place, &["--yes"], true, "needs no recovery");
    let first = start(place, &address, "");
    let client = first.connect().await;
    assert_eq!(number(&client, "SELECT sum(n)::int8 FROM t").await, 0);
    assert!(number(&client, "SELECT max(n) FROM t").await > 0);
    let free = client
        .query("SELECT FROM t FOR UPDATE SKIP LOCKED", &[])
        .await;
    assert_eq!(free.expect("rows").len(), 2);
    at_last(async || client.batch_execute("COMMIT PREPARED 'open'").await).await;

    let (log, mut old) = (folder.path().join("old"), node::start(&places[1]));
    old.args(["--rpc-addr", "127.0.0.1:0", "--join", &address]);
    old.stderr(std::fs::File::create(&log).expect("a file"));
    let mut old = old.stdin(Stdio::piped()).spawn().expect("it starts");
    eventually("the old node is refused", || {
        let said = std::fs::read_to_string(&log).ok()?;
        said.contains("different clusters").then_some(())
    });
    let new = [3, 4].map(join);
    let client = new[0].connect().await;
    until(&client, MISSING_VOTERS, 0).await;
    at_last(async || client.batch_execute(TRANSFER).await).await;
    assert_eq!(number(&client, "SELECT count(*) FROM t").await, 2);
    let gone = "SELECT count(*) FROM phantom.nodes WHERE state = 'decommissioned'";
    until(&client, gone, 2).await;
    assert_eq!(first.get("/ready").0, "HTTP/1.1 200 OK");
    old.kill().expect("it waits for its cluster");
    old.wait().expect("it ends");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_folder_that_lacks_a_shard_is_refused() {
    let folder = tempfile::tempdir().expect("a folder");
    let (places, address) = (["1", "2"].map(|n| folder.path().join(n)), free_address());
    let _first = start(&places[0], &address, "");
    // Two nodes keep one copy.
    start(&places[1], "127.0.0.1:0", &address).stop();
    let flags = ["--yes", "--inconsistent"];
    recover(&places[1], &flags, false, "no whole replica of shard 1");
}

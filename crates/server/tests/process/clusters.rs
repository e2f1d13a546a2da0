//! Two clusters of processes that replicate to each other.

use crate::cluster::{number, until};
use crate::node::{Node, free_address, start_on};
use std::path::Path;

const TABLE: &str = "
    CREATE TABLE t (id int PRIMARY KEY, n bigint);
    INSERT INTO t SELECT g, 0 FROM generate_series(1, 50) g;
    SELECT phantom.set_conflict_rule('t', 'delta', 'n')";
const SUM: &str = "SELECT sum(n)::bigint FROM t";

fn start(folder: &Path, address: &str) -> Node {
    std::fs::create_dir_all(folder).expect("a folder");
    let mut command = start_on(folder, address);
    command.args(["--gc-ttl", "2s"]);
    Node::run(command, folder).unwrap_or_else(|ended| panic!("no start: {ended:?}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_outlives_both_clusters_and_their_history() {
    let folder = tempfile::tempdir().expect("a folder");
    let places = ["eu", "us"].map(|name| (folder.path().join(name), free_address()));
    let start = |at: usize| start(&places[at].0, &places[at].1);
    let mut nodes = [start(0), start(1)].map(Some);
    for node in nodes.iter().flatten() {
        node.connect()
            .await
            .batch_execute(TABLE)
            .await
            .expect("a table");
    }
    let eu = nodes[0].as_ref().expect("it runs").connect().await;
    let hosts = format!("{},{}", free_address(), places[1].1);
    let replicate = |parameters| {
        format!(
            "SELECT phantom.replicate(from => 'postgres://phantom:secret@{hosts}/phantom{parameters}', tables => ARRAY['t'], direction => 'both', name => 'us')"
        )
    };
    let refused = eu.batch_execute(&replicate("?sslmode=require")).await;
    assert_eq!(
        crate::node::state(&refused.expect_err("it has no TLS")),
        "08001"
    );
    eu.batch_execute(&replicate("")).await.expect("a stream");
    let shown = format!(
        "SELECT count(*) FROM phantom.streams WHERE state = 'streaming' AND peer = 'postgres://phantom@{hosts}/phantom'"
    );
    until(&eu, &shown, 2).await;

    let mut sum = 0;
    for victim in [0, 1] {
        let clients = futures::future::join_all(nodes.iter().flatten().map(Node::connect)).await;
        for client in clients.iter().cycle().take(20) {
            sum += client
                .execute("UPDATE t SET n = n + 1", &[])
                .await
                .expect("an update") as i64;
        }
        nodes[victim] = None;
        let survivor = &clients[1 - victim];
        sum += survivor
            .execute("UPDATE t SET n = n + 1", &[])
            .await
            .expect("an update") as i64;
        // Until what it has written is older than the history.
        let written = number(survivor, "SELECT extract(epoch FROM now())::bigint").await;
        until(
            survivor,
            &format!("SELECT least(extract(epoch FROM now())::bigint - {written}, 4)"),
            4,
        )
        .await;
        nodes[victim] = Some(start(victim));
        for node in nodes.iter().flatten() {
            until(&node.connect().await, SUM, sum).await;
        }
    }
    nodes.into_iter().flatten().for_each(Node::stop);
}

//! Who a node is: copies of its folder, folders that are gone, and addresses that all change at once.

use crate::cluster::{insert_at_last, number, run, start, until};
use crate::node::{Node, free_address};
use std::path::{Path, PathBuf};
use std::process::Command;

const VOTERS: &str = "SELECT count(*) FROM phantom.replicas WHERE role = 'voter'";

/// Three nodes with a row in `t`, each of which has a copy. The first one's address is known.
async fn three(folder: &Path) -> ([PathBuf; 3], [Node; 3], String) {
    let places = [1, 2, 3].map(|n| folder.join(n.to_string()));
    let address = free_address();
    let first = start(&places[0], &address, "");
    let others = [1, 2].map(|n| start(&places[n], "127.0.0.1:0", &address));
    let client = first.connect().await;
    let table = "CREATE TABLE t (id int4 PRIMARY KEY)";
    client.batch_execute(table).await.expect("a table");
    insert_at_last(&client, 1).await;
    until(&client, VOTERS, 3).await;
    let [second, third] = others;
    (places, [first, second, third], address)
}

#[tokio::test(flavor = "multi_thread")]
async fn of_a_node_and_its_copy_one_runs() {
    let folder = tempfile::tempdir().expect("a folder");
    let (places, [first, _second, third], join) = three(folder.path()).await;
    third.stop();
    let copy = folder.path().join("copy");
    let copied = Command::new("cp")
        .arg("-r")
        .args([&places[2], &copy])
        .status();
    assert!(copied.expect("cp is there").success());
    let third = start(&places[2], "127.0.0.1:0", &join);
    for why in ["a copy of another one", "when it ran last"] {
        let ended = run(&copy, "127.0.0.1:0", &join, &[]).err();
        let ended = ended.expect("the copy is refused");
        assert!(ended.stderr.contains(why), "{}", ended.stderr);
    }
    // As a new node it is welcome.
    let replaced = ["--replace-damaged-store"];
    let fourth = run(&copy, "127.0.0.1:0", &join, &replaced).expect("a new node");
    let client = fourth.connect().await;
    assert_eq!(number(&client, "SELECT count(*) FROM t").await, 1);
    let client = first.connect().await;
    let live = "SELECT count(*) FROM phantom.nodes WHERE state = 'live'";
    until(&client, live, 4).await;
    assert_eq!(number(&third.connect().await, "SELECT 1::int8").await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_find_their_cluster_without_a_folder_and_at_new_addresses() {
    let folder = tempfile::tempdir().expect("a folder");
    let (places, [first, second, third], address) = three(folder.path()).await;

    // The founder's folder is gone, and it is started as it was the first time.
    drop(first);
    std::fs::remove_dir_all(&places[0]).expect("its folder");
    let first = start(&places[0], &address, "");
    let client = first.connect().await;
    assert_eq!(number(&client, "SELECT count(*) FROM t").await, 1);
    let copies = "SELECT count(*) FROM phantom.replicas r JOIN phantom.nodes n ON n.id = r.node \
                  WHERE role = 'voter' AND n.state = 'live'";
    until(&client, copies, 3).await;
    let (_, readiness) = first.get("/ready");
    assert!(!readiness.contains("a cluster of its own"), "{readiness}");

    // All are moved while none runs.
    for node in [first, second, third] {
        node.stop();
    }
    let addresses = [(); 3].map(|()| free_address());
    let started = places
        .into_iter()
        .zip(addresses.clone())
        .map(|(place, address)| {
            let join = addresses.join(",");
            std::thread::spawn(move || start(&place, &address, &join))
        });
    let started: Vec<_> = started.collect();
    let nodes = started
        .into_iter()
        .map(|node| node.join().expect("it starts"));
    let nodes: Vec<Node> = nodes.collect();
    for node in &nodes {
        let client = node.connect().await;
        insert_at_last(&client, 2).await;
        assert_eq!(number(&client, "SELECT count(*) FROM t").await, 2);
    }
}

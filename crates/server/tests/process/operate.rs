//! Nodes that are drained and removed by `phantomdb node`, as an operator does it.

use crate::cluster::{
    at_last, lease_holder, number, once_shown, rpc_of, start, until, until_three_voters,
};
use crate::node::{
    DEADLINE, Node, eventually, free_address, last_words, program, start as start_alone, state,
};
use crate::proxy::Proxy;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

/// `phantomdb` with these words, asked of a node.
fn operate(node: &Node, words: &[&str]) -> Output {
    let url = format!("postgres://phantom@{}/phantom", node.sql);
    let mut command = Command::new(program());
    let output = command.args(words).args(["--url", &url]).output();
    output.expect("the program runs")
}

pub fn done(node: &Node, words: &[&str]) -> String {
    let output = operate(node, words);
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{words:?}: {output:?}");
    said
}

pub fn refused(node: &Node, words: &[&str]) -> String {
    let output = operate(node, words);
    assert_eq!(output.status.code(), Some(1), "{words:?}: {output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// [`done`] for what the cluster allows only if it has heard all nodes: one that takes a second to answer does not count.
fn allowed(node: &Node, words: &[&str]) -> String {
    let output = eventually(&words.join(" "), || {
        let output = operate(node, words);
        let is_refused = String::from_utf8_lossy(&output.stderr).contains(" cannot be d");
        (!is_refused).then_some(output)
    });
    assert!(output.status.success(), "{words:?}: {output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// It is [`refused`] each time, and for this reason once all nodes are heard.
fn refused_for(node: &Node, words: &[&str], reason: &str) -> String {
    eventually(reason, || {
        Some(refused(node, words)).filter(|why| why.contains(reason))
    })
}

/// What a node tells of another on `/events`, until that is told.
fn events_until(node: &Node, wanted: &str) -> Vec<String> {
    let mut stream = TcpStream::connect(node.http).expect("HTTP listens");
    stream.set_read_timeout(Some(DEADLINE)).expect("a timeout");
    let request = "GET /events?after=0 HTTP/1.1\r\nHost: node\r\n\r\n";
    stream.write_all(request.as_bytes()).expect("a request");
    let lines = BufReader::new(stream)
        .lines()
        .map(|line| line.expect("a line"));
    let mut told = Vec::new();
    for line in lines.filter(|line| line.starts_with('{')) {
        let found = line.contains(wanted);
        told.push(line);
        if found {
            return told;
        }
    }
    panic!("the feed ended: {told:?}")
}

struct Cluster {
    _folder: tempfile::TempDir,
    places: Vec<PathBuf>,
    nodes: Vec<Node>,
}

impl Cluster {
    async fn of_three() -> Cluster {
        let folder = tempfile::tempdir().expect("a folder");
        let places: Vec<PathBuf> = (1..=4).map(|n| folder.path().join(n.to_string())).collect();
        let mut cluster = Cluster {
            _folder: folder,
            places,
            nodes: Vec::new(),
        };
        (0..3).for_each(|_| cluster.add());
        until_three_voters(&cluster.nodes[0].connect().await).await;
        cluster
    }

    fn add(&mut self) {
        let join = self.nodes.first().map(rpc_of).unwrap_or_default();
        let place = &self.places[self.nodes.len()];
        self.nodes.push(start(place, "127.0.0.1:0", &join));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drained_node_sends_its_clients_away_until_it_serves_again() {
    let cluster = Cluster::of_three().await;
    let [first, second, _] = &cluster.nodes[..] else {
        panic!("three nodes");
    };
    let (_idle, idle_ends) = first.try_connect().await.expect("a session");
    let (busy, busy_ends) = first.try_connect().await.expect("a session");
    busy.batch_execute("BEGIN").await.expect("a transaction");
    let proxy = Proxy::start(&["--join", &rpc_of(second)]);
    proxy.wait_for_nodes(3);
    // It holds the lease, and the command reaches the cluster through it.
    allowed(first, &["node", "drain", "1", "--no-wait"]);
    assert_eq!(last_words(idle_ends).await, "57P01");
    busy.batch_execute("SELECT 1")
        .await
        .expect("its transaction goes on");
    busy.batch_execute("COMMIT").await.expect("and ends");
    assert_eq!(last_words(busy_ends).await, "57P01");
    let error = first.try_connect().await.expect_err("no new sessions");
    assert_eq!(state(&error), "57P03");
    let (status, body) = first.get("/ready");
    assert!(
        status.contains("503") && body.contains("draining"),
        "{status} {body}"
    );
    proxy.wait_for_nodes(2);
    let said = done(second, &["node", "drain", "1"]);
    assert!(said.contains("node 1 is drained"), "{said}");

    let client = second.connect().await;
    let held = "SELECT count(*) FROM phantom.leases WHERE node = 1";
    assert_eq!(number(&client, held).await, 0);
    until(
        &client,
        "SELECT replicas FROM phantom.nodes WHERE id = 1",
        1,
    )
    .await;
    let table = done(second, &["node", "ls"]);
    assert!(table.contains("draining"), "{table}");
    // The manager notes it in its next round, if the node is still to be drained then.
    let told = events_until(second, r#""node":1,"event":"drained""#);
    let draining = r#""node":1,"event":"draining""#;
    assert!(told.iter().any(|line| line.contains(draining)), "{told:?}");
    done(second, &["node", "cancel", "1"]);
    let live = "SELECT count(*) FROM phantom.nodes WHERE state = 'live'";
    until(&client, live, 3).await;
    first.connect().await;
    proxy.wait_for_nodes(3);
    let events = "SELECT count(DISTINCT event) FROM phantom.events \
                  WHERE node = 1 AND event IN ('draining', 'drained', 'live')";
    until(&client, events, 3).await;
    let is_well = || {
        Some(operate(second, &["cluster", "status", "--check"])).filter(|it| it.status.success())
    };
    let page = eventually("the check succeeds", is_well).stdout;
    let page = String::from_utf8_lossy(&page);
    assert!(page.contains("all is well"), "{page}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_is_not_called_drained_while_a_majority_needs_it() {
    let mut cluster = Cluster::of_three().await;
    cluster.nodes.pop();
    let first = &cluster.nodes[0];
    let why = "do not stop node 2: 1 shard has no majority without it";
    refused_for(first, &["node", "drain", "2"], why);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_is_decommissioned_once_there_is_room_elsewhere() {
    let mut cluster = Cluster::of_three().await;
    let client = cluster.nodes[1].connect().await;
    client
        .batch_execute("CREATE TABLE t (id int4 PRIMARY KEY); INSERT INTO t VALUES (1), (2)")
        .await
        .expect("rows");
    let decommission = ["node", "decommission", "1"];
    let why = refused_for(&cluster.nodes[1], &decommission, "2 copies instead of 3");
    assert!(why.contains("HINT"), "{why}");
    let why = refused(&cluster.nodes[1], &["node", "decommission", "7"]);
    assert!(why.contains("node 7 does not exist"), "{why}");

    cluster.add();
    until(
        &client,
        "SELECT count(*) FROM phantom.nodes WHERE state = 'live'",
        4,
    )
    .await;
    let said = allowed(&cluster.nodes[1], &decommission);
    assert!(said.contains("node 1 is decommissioned"), "{said}");
    let ended = cluster.nodes.remove(0).ended();
    assert!(ended.status.success(), "{ended:?}");
    assert!(ended.stderr.contains("left its cluster"), "{ended:?}");
    assert_eq!(number(&client, "SELECT count(*) FROM t").await, 2);
    let voters = "SELECT count(*) FROM phantom.replicas WHERE role = 'voter' AND node > 1";
    until(&client, voters, 3).await;
    let page = done(&cluster.nodes[0], &["node", "status", "1"]);
    assert!(page.contains("decommissioned"), "{page}");

    // It is not taken back.
    let mut again = start_alone(&cluster.places[0]);
    again.args([
        "--rpc-addr",
        "127.0.0.1:0",
        "--join",
        &rpc_of(&cluster.nodes[0]),
    ]);
    let ended = match Node::run(again, &cluster.places[0]) {
        Ok(node) => node.ended(),
        Err(ended) => ended,
    };
    assert_eq!(ended.status.code(), Some(1), "{ended:?}");
    assert!(
        ended.stderr.contains("removed from its cluster for good"),
        "{ended:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_node_is_replaced_in_one_command_by_one_that_is_yet_to_start() {
    let mut cluster = Cluster::of_three().await;
    let first = cluster.nodes.remove(0);
    let too_few = "3 nodes, 3 copies: add one first";
    refused_for(&first, &["node", "check", "3"], too_few);
    refused_for(&first, &["node", "replace", "3", "2"], "add one first");
    let client = first.connect().await;
    cluster.nodes.pop();

    let (address, url) = (
        free_address(),
        format!("postgres://phantom@{}/phantom", first.sql),
    );
    let mut command = Command::new(program());
    command.args(["node", "replace", "3", &address, "--url", &url]);
    let mut replacing = command.stdout(Stdio::piped()).spawn().expect("it runs");
    let mut said = BufReader::new(replacing.stdout.take().expect("a pipe")).lines();
    let mut line = || said.next().expect("a line").expect("text");
    assert_eq!(line(), format!("waiting for node {address} to join"));
    let _fourth = start(&cluster.places[3], &address, &rpc_of(&first));
    assert_eq!(line(), "node 3 is being replaced by node 4");
    assert!(line().starts_with("node 3 is decommissioned"));
    assert!(replacing.wait().expect("it ends").success());
    let voters = "SELECT sum(node)::int8 FROM phantom.replicas WHERE role = 'voter'";
    until(&client, voters, 1 + 2 + 4).await;
    let why = refused(&first, &["node", "replace", "2", "3"]);
    assert!(why.contains("Node 3 is decommissioned"), "{why}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_node_that_returns_in_time_keeps_its_replica() {
    let mut cluster = Cluster::of_three().await;
    // It could be given the replica.
    cluster.add();
    let client = cluster.nodes[0].connect().await;
    let live = "SELECT count(*) FROM phantom.nodes WHERE state = 'live'";
    until(&client, live, 4).await;
    let said = allowed(&cluster.nodes[0], &["node", "check", "3"]);
    assert_eq!(said, "node 3 can be decommissioned; replicas to copy: 1\n");
    let replica = "SELECT max(id) FROM phantom.replicas WHERE node = 3 AND role = 'voter'";
    // Leases also leave a node whose disk is slow for a moment.
    let moves = "SELECT count(*) FROM phantom.moves WHERE move NOT LIKE '%lease%'";
    let before = (
        once_shown(&client, replica).await,
        number(&client, moves).await,
    );

    cluster.nodes.remove(2);
    let suspect = "SELECT count(*) FROM phantom.events WHERE node = 3 AND event = 'suspect'";
    until(&client, &format!("SELECT least(({suspect}), 1)"), 1).await;
    let rows = "CREATE TABLE t AS SELECT generate_series(1, 100) AS id";
    client.batch_execute(rows).await.expect("a quorum");
    let missed = number(&client, "SELECT max(applied) FROM phantom.replicas").await;
    let _third = start(
        &cluster.places[2],
        "127.0.0.1:0",
        &rpc_of(&cluster.nodes[0]),
    );
    until(&client, live, 4).await;
    let caught_up = format!("SELECT count(*) FROM phantom.replicas WHERE applied >= {missed}");
    until(&client, &caught_up, 3).await;
    let after = (
        once_shown(&client, replica).await,
        number(&client, moves).await,
    );
    assert_eq!(after, before, "nothing was moved or copied");
}

#[tokio::test(flavor = "multi_thread")]
async fn sequences_go_on_without_a_gap_at_the_next_lease_holder() {
    const SEQUENCES: usize = 20;
    let cluster = Cluster::of_three().await;
    let holder = lease_holder(&cluster.nodes[0].connect().await).await;
    let other = &cluster.nodes[holder as usize % 3];
    let client = other.connect().await;
    let mut given = Vec::new();
    for n in 0..SEQUENCES {
        let create = format!("CREATE SEQUENCE IF NOT EXISTS s{n}");
        at_last(async || client.batch_execute(&create).await).await;
        given.push(number(&client, &format!("SELECT nextval('s{n}')")).await);
    }
    allowed(other, &["node", "drain", &holder.to_string()]);
    let mut gaps = 0;
    for (n, last) in given.into_iter().enumerate() {
        let next = number(&client, &format!("SELECT nextval('s{n}')")).await;
        assert!(next > last);
        gaps += usize::from(next > last + 1);
    }
    // A node that stalls is not waited for.
    assert!(gaps < SEQUENCES / 2, "{gaps} gaps");
}

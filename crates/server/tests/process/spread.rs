//! A query over three processes, whose shards split, move and lose their node while its rows are read.

use crate::cluster::{
    at_last, lease_holder, rpc_of, start_with, under_one_lease, until, until_three_voters,
};
use crate::node::DEADLINE;
use std::time::Instant;
use tokio_postgres::{Client, SimpleQueryMessage};

const ROWS: i64 = 60_000;
/// So that a slice is one page.
const LITTLE_MEMORY: [&str; 2] = ["--memory-limit", "64MiB"];

/// The first value of each row.
async fn column(client: &Client, sql: &str) -> Vec<String> {
    let messages = client.simple_query(sql).await;
    let messages = messages.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
    let values = messages.iter().filter_map(|message| match message {
        SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
        _ => None,
    });
    values.collect()
}

/// Reads all rows through a cursor, with `meanwhile` after the first. Each must come once.
async fn read_around(client: &Client, meanwhile: impl AsyncFnOnce()) {
    let first = "BEGIN; DECLARE c NO SCROLL CURSOR FOR SELECT id, note FROM t; FETCH 1 FROM c";
    let mut ids = column(client, first).await;
    meanwhile().await;
    ids.extend(column(client, "FETCH ALL FROM c; COMMIT").await);
    let mut ids: Vec<i64> = ids.iter().map(|id| id.parse().expect("an id")).collect();
    ids.sort_unstable();
    assert!(ids.iter().copied().eq(1..=ROWS), "{} rows", ids.len());
}

/// Runs a query until each node scans a part of it. A gateway hears only after seconds that a node is not drained any more.
async fn until_all_scan(client: &Client, query: &str) {
    let began = Instant::now();
    loop {
        let plan = column(client, &format!("EXPLAIN ANALYZE {query}")).await;
        if plan.join("\n").matches("slices=").count() == 3 {
            return;
        }
        assert!(began.elapsed() < DEADLINE, "{plan:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_query_outlives_a_split_a_move_and_a_node() {
    let folder = tempfile::tempdir().expect("a folder");
    let start = |name: &str, join: &str| {
        start_with(
            &folder.path().join(name),
            "127.0.0.1:0",
            join,
            &LITTLE_MEMORY,
        )
    };
    let mut nodes = vec![start("1", "")];
    let table = format!(
        "CREATE TABLE t (id int PRIMARY KEY, note text);
         INSERT INTO t SELECT g, lpad(g::text, 40) FROM generate_series(1, {ROWS}) g; ANALYZE t"
    );
    column(&nodes[0].connect().await, &table).await;
    let join = rpc_of(&nodes[0]);
    nodes.extend([start("2", &join), start("3", &join)]);
    let first = nodes[0].connect().await;
    until_three_voters(&first).await;
    let (holder, client, operator) = under_one_lease(&first, async || {
        let holder = lease_holder(&first).await;
        let gateway = &nodes[holder as usize % 3];
        let (client, operator) = (gateway.connect().await, gateway.connect().await);
        column(&client, "SET phantom.executor = datafusion").await;
        let plan = column(&client, "EXPLAIN ANALYZE SELECT sum(id) FROM t").await;
        let plan = plan.join("\n");
        assert!(plan.contains(&format!("read={ROWS} ")), "{plan}");
        assert!(
            plan.contains(&format!("Node {holder}: ")) && !plan.contains("failed="),
            "{plan}"
        );
        (holder, client, operator)
    })
    .await;

    let act = async |sql: &str| at_last(async || operator.execute(sql, &[]).await).await;
    read_around(&client, async || {
        act("SELECT phantom.split_shard('t', 26000)").await;
        act("SELECT phantom.split_shard('t', 57000)").await;
        act(&format!("SELECT phantom.drain_node({holder})")).await;
        let held = format!("SELECT count(*) FROM phantom.leases WHERE node = {holder}");
        until(&operator, &held, 0).await;
        act(&format!("SELECT phantom.cancel_node({holder})")).await;
    })
    .await;

    // Each replica scans one of the three shards, whoever has the leases, and sees every commit.
    column(&client, "SET phantom.spread = always").await;
    let noted = "SELECT count(*) FROM t WHERE note = 'new'";
    until_all_scan(&client, noted).await;
    for (count, id) in (1..).zip([1, 30_000, ROWS, 2]) {
        act(&format!("UPDATE t SET note = 'new' WHERE id = {id}")).await;
        assert_eq!(column(&client, noted).await, [format!("{count}")]);
    }
    until_all_scan(&client, noted).await;

    // The node of the first shard, which has several slices, is killed.
    let victim = nodes.remove(lease_holder(&operator).await as usize - 1);
    let client = nodes[1].connect().await;
    column(&client, "SET phantom.executor = datafusion").await;
    read_around(&client, async || drop(victim)).await;
}

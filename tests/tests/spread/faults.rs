//! Shards split and move, and nodes fail, while a query runs; sessions cancel, and stop reading.

use super::{DEADLINE, Fate, World, until, within};
use crate::gateways::Client;
use std::sync::Arc;

const ROWS: usize = 60_000;
/// Its slices are full after a page or two.
const ALL_ROWS: &str = "SELECT id, note FROM t";
const SUMS: &str = "SELECT count(*), sum(id), count(DISTINCT note) FROM t";

/// A table in two shards at other nodes, each of several slices.
async fn world() -> World {
    let mut world = World::new().await;
    let table = format!(
        "CREATE TABLE t (id int PRIMARY KEY, note text);
         INSERT INTO t SELECT g, lpad(g::text, 60) FROM generate_series(1, {ROWS}) g"
    );
    world.load(&table).await;
    world.split("t", ROWS / 2).await;
    world
}

/// Every row comes once.
async fn check(world: &mut World) {
    let rows = world.rows("auto", ALL_ROWS).await;
    assert_eq!(rows.len(), ROWS);
    assert!(rows.windows(2).all(|pair| pair[0] != pair[1]));
    let sums = format!("{ROWS}|{}|{ROWS}", ROWS * (ROWS + 1) / 2);
    assert_eq!(world.rows("auto", SUMS).await, [sums]);
}

#[tokio::test(flavor = "multi_thread")]
async fn shards_split_and_move_before_every_call() {
    let mut world = world().await;
    check(&mut world).await;
    assert!(world.calls() >= 10, "{} calls", world.calls());
    // The new borders lie inside of pages that the nodes have in their caches.
    let (keys, mut place) = (world.keys("t").await, 0);
    *world.cluster.script.lock() = Some(Box::new(move |map| {
        place = (place + 23_456) % ROWS;
        if map.borders.len() < 20 {
            map.borders.push(keys[place].clone());
            map.borders.sort();
        }
        map.holders.rotate_left(1);
        Fate::Answered
    }));
    check(&mut world).await;
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_gateway_runs_the_slices_of_a_node_that_fails() {
    let mut world = world().await;
    for fate in [Fate::Unsent, Fate::AnswerLost] {
        // Some of a span's rows have come by then.
        let mut calls = 0;
        *world.cluster.script.lock() = Some(Box::new(move |_| {
            calls += 1;
            if calls % 3 == 0 { fate } else { Fate::Answered }
        }));
        check(&mut world).await;
        let plan = world.measured(ALL_ROWS).await;
        assert!(
            plan.contains("failed=1") && plan.contains("Gateway: slices="),
            "{plan}"
        );
    }
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancel_request_and_a_timeout_reach_all_nodes() {
    let mut world = world().await;
    *world.cluster.hangs.lock() = true;
    let nodes = world.nodes.clone();
    let slices = |count| nodes[1..].iter().all(|node| node.slice_count() == count);
    let pid = world.client.ok("SELECT pg_backend_pid()").await.remove(0);
    let (state, ()) = tokio::join!(world.client.fails(SUMS), async {
        until("both nodes run a slice", || slices(1)).await;
        nodes[0].signal(pid.parse().expect("a number"), false);
    });
    assert_eq!(state, "57014");
    until("the slices have ended", || slices(0)).await;
    let calls = world.calls();
    world.client.ok("SET statement_timeout = '1s'").await;
    // It is the wire layer that holds the limit while rows are taken; EXPLAIN takes them itself.
    let measured = format!("EXPLAIN ANALYZE {SUMS}");
    // On a slow machine the time may be up before any node is asked, or the second.
    while world.calls() == calls {
        assert_eq!(world.client.fails(&measured).await, "57014");
    }
    assert!(world.calls() <= calls + 2);
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_cursor_holds_its_history_at_all_nodes_and_no_work() {
    let mut world = world().await;
    let cursor = format!("BEGIN; DECLARE c NO SCROLL CURSOR FOR {ALL_ROWS}; FETCH 1 FROM c");
    world.client.ok(&cursor).await;
    let are_idle = || world.nodes.iter().all(|node| node.slice_count() == 0);
    until("the first slices end", are_idle).await;
    let holds = |node: &Arc<sql::instance::Instance>| {
        // Asked each time: at first, work in the background may have an older one.
        let snapshot = world.nodes[0].coordinator.snapshots().oldest_chosen();
        assert!(snapshot.is_some());
        node.coordinator.snapshots().oldest(types::Timestamp::ZERO) == snapshot
    };
    // An older snapshot that another node has told of once is held for a whole DEADLINE.
    let all_hold = || world.nodes.iter().all(holds);
    within(4 * DEADLINE, "all hold the snapshot", all_hold).await;
    until("no slice runs", are_idle).await;
    let early_calls = world.calls();
    let mut other = Client::new(&world.nodes[1], "phantom")
        .await
        .expect("a session");
    other
        .ok("DELETE FROM t WHERE id BETWEEN 59000 AND 59100")
        .await;
    assert_eq!(world.client.ok("FETCH ALL FROM c").await.len(), ROWS - 1);
    assert!(world.calls() > early_calls, "all was read ahead");
    world.client.ok("COMMIT").await;
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_rows_of_one_tenant_do_not_need_the_shards_of_others() {
    let mut world = World::new().await;
    let table = "RESET phantom.executor;
        CREATE TABLE t (tenant int, id int, n int, PRIMARY KEY (tenant, id));
        INSERT INTO t SELECT g / 3, g % 3, g FROM generate_series(0, 8) g";
    world.client.ok(table).await;
    let last_tenant = world.keys("t").await.remove(6);
    *world.cluster.lost.lock() = Some(last_tenant);
    for (sql, rows) in [
        (
            "SELECT n FROM t WHERE tenant = ? ORDER BY id LIMIT 2",
            "3 4",
        ),
        ("SELECT n FROM t WHERE tenant = ? AND id IN (0, 2)", "3 5"),
        ("SELECT n FROM t WHERE tenant = ? FOR UPDATE", "3 4 5"),
        ("UPDATE t SET n = 0 WHERE tenant = ? RETURNING id", "0 1 2"),
        ("DELETE FROM t WHERE tenant = ? AND id > 1 RETURNING n", "0"),
    ] {
        let [near, lost] = ["1", "2"].map(|tenant| sql.replace('?', tenant));
        assert_eq!(world.client.ok(&near).await.join(" "), rows, "{near}");
        assert!(world.client.run(&lost).await.is_err(), "{lost}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nor_do_its_joins_and_its_reads_by_an_index() {
    let mut world = World::new().await;
    let tables = "RESET phantom.executor;
        CREATE TABLE u (tenant int, id int, name text, PRIMARY KEY (tenant, id));
        CREATE INDEX ON u (tenant, name);
        CREATE TABLE t (tenant int, id int, n int, PRIMARY KEY (tenant, id));
        INSERT INTO u SELECT g / 300, g % 300, 'n' || g % 300 FROM generate_series(0, 899) g;
        INSERT INTO t SELECT g / 300, g % 300, g FROM generate_series(0, 899) g";
    world.load(tables).await;
    let join = "SELECT n FROM u JOIN t USING (tenant, id) WHERE tenant = ? AND name = 'n7'";
    let any_tenant = "SELECT n FROM u JOIN t USING (id) WHERE u.tenant = ? AND name = 'n7' LIMIT 1";
    let with_subquery = format!("{join} AND n < (SELECT max(n) FROM t)");
    let statements = [join, any_tenant, &with_subquery];
    // The second execution makes the plan that all tenants share.
    for tenant in ["0", "2"] {
        for sql in statements {
            world.client.ok(&sql.replace('?', tenant)).await;
        }
    }
    let last_tenant = world.keys("t").await.remove(600);
    *world.cluster.lost.lock() = Some(last_tenant);
    assert_eq!(world.client.ok(&join.replace('?', "1")).await, ["307"]);
    for (sql, tenant) in statements.into_iter().zip(["2", "1", "1"]) {
        let sql = sql.replace('?', tenant);
        assert!(world.client.run(&sql).await.is_err(), "{sql}");
    }
}

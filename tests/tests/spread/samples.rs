//! ANALYZE has the nodes that hold a table pick its sample.

use super::{Fate, World};
use crate::gateways::Client;

const ROWS: usize = 60_000;

/// What ANALYZE finds.
async fn statistics(world: &mut World) -> Vec<String> {
    world.client.ok("ANALYZE t").await;
    let shown = "SELECT attname, n_distinct, most_common_vals::text, histogram_bounds::text, correlation, reltuples
        FROM pg_stats, pg_class WHERE tablename = 't' AND relname = 't' ORDER BY 1";
    world.client.ok(shown).await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sample_is_the_same_wherever_the_shards_lie_and_whichever_node_fails() {
    let mut world = World::new().await;
    let table = format!(
        "CREATE TABLE t (id int PRIMARY KEY, kind int, note text);
         INSERT INTO t SELECT g, g * 7919 % 300, lpad(g::text, 200) FROM generate_series(1, {ROWS}) g"
    );
    world.client.ok(&table).await;
    let alone = statistics(&mut world).await;
    assert_eq!(alone.len(), 3);
    assert!(alone[0].ends_with("|60000"), "{alone:?}");

    world.split("t", ROWS / 4).await;
    let before = world.calls();
    assert_eq!(statistics(&mut world).await, alone);
    // Three shards lie elsewhere, and the rows that the first gives fill several answers.
    assert!(world.calls() > before + 3, "{}", world.calls() - before);

    for fate in [Fate::Unsent, Fate::AnswerLost] {
        let mut calls = 0;
        *world.cluster.script.lock() = Some(Box::new(move |map| {
            calls += 1;
            map.holders.rotate_left(1);
            if calls > 2 { fate } else { Fate::Answered }
        }));
        assert_eq!(statistics(&mut world).await, alone);
    }

    // Only the gateway knows what a transaction has written.
    *world.cluster.script.lock() = None;
    let change = "BEGIN; DELETE FROM t WHERE id % 15000 = 7";
    world.client.ok(change).await;
    let changed = statistics(&mut world).await;
    assert!(changed[0].ends_with("|59996"), "{changed:?}");
    world.client.ok("ROLLBACK").await;
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn other_nodes_show_an_analysis_and_plan_by_it() {
    let mut world = World::new().await;
    let table = "CREATE TABLE t (id int PRIMARY KEY, kind int);
        INSERT INTO t SELECT g, 1 FROM generate_series(1, 3000) g";
    world.load(table).await;
    let mut other = (Client::new(&world.nodes[1], "phantom").await).expect("a session");
    let counted = "SELECT reltuples FROM pg_class WHERE relname = 't'";
    let planned = "EXPLAIN SELECT id FROM t WHERE kind = 1";
    assert_eq!(other.ok(counted).await, ["3000"]);
    let plan = other.ok(planned).await;
    assert!(plan[0].contains("rows=3000 "), "{plan:?}");

    let more = "INSERT INTO t SELECT g, 1 FROM generate_series(3001, 5000) g";
    world.load(more).await;
    assert_eq!(other.ok(counted).await, ["5000"]);
    let plan = other.ok(planned).await;
    assert!(plan[0].contains("rows=5000 "), "{plan:?}");
    world.end().await;
}

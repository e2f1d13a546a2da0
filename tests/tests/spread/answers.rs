//! A query gives the same rows wherever its steps run, and the steps that can do run at the nodes.

use super::World;
use crate::gateways::Client;

/// A table of 600 rows in six shards, with columns of many types.
async fn world() -> World {
    let mut world = World::new().await;
    let tables = "CREATE TYPE mood AS ENUM ('sad', 'ok', 'glad');
        CREATE TABLE t (id int PRIMARY KEY, n int, price numeric(12, 2), exact numeric, f float8, note text, code char(4),
                        day date, at timestamptz, span interval, doc jsonb, tags int[], feeling mood, flag bool);
        INSERT INTO t SELECT g, nullif(g % 7, 0), g * 1.25, g / 8.0, g % 5 / 4.0, 'note ' || g % 11, 'c' || g % 3,
                             date '2020-01-01' + g, timestamptz '2020-01-01 00:30+00' + g * interval '1 hour', g * interval '1 minute',
                             jsonb_build_object('k', g % 4), ARRAY[g % 2, g % 3], (ARRAY['sad', 'ok', 'glad'])[g % 3 + 1]::mood, g % 2 = 0
                      FROM generate_series(1, 600) g;
        ALTER TABLE t ADD COLUMN later int DEFAULT 5;
        CREATE FUNCTION is_odd(n int) RETURNS bool LANGUAGE plpgsql IMMUTABLE AS 'BEGIN RETURN n % 2 = 1; END'";
    world.load(tables).await;
    world.split("t", 100).await;
    world
}

/// Checks that both ways give the same rows, and that the nodes have run the last step that is named.
async fn check(world: &mut World, last_step: &str, sql: &str) {
    let gathered = world.rows("off", sql).await;
    assert!(!gathered.is_empty(), "{sql}");
    assert_eq!(world.rows("always", sql).await, gathered, "{sql}");
    let plan = world.measured(sql).await;
    let spread = plan.lines().find(|line| line.contains("Spread:"));
    let last = spread.and_then(|line| line.rsplit(" -> ").next());
    assert!(
        last.is_some_and(|it| it.trim().starts_with(last_step)),
        "{plan}"
    );
    assert!(
        plan.contains("Node 2: slices=") && !plan.contains("failed="),
        "{plan}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_filter_project_aggregate_and_pick() {
    let mut world = world().await;
    for (last_step, sql) in [
        ("Spread", "SELECT * FROM t"),
        ("Aggregate", "SELECT count(*) FROM t"),
        (
            "Aggregate",
            "SELECT count(*), sum(n), max(note) FROM t WHERE n > 100",
        ),
        (
            "Aggregate",
            "SELECT n, sum(price * (1 - n)), avg(price), min(day), sum(later) FROM t GROUP BY n",
        ),
        (
            "Aggregate",
            "SELECT code, sum(exact), max(span), stddev(n), bool_or(flag) FROM t GROUP BY code",
        ),
        (
            "Aggregate",
            "SELECT f, min(f), count(DISTINCT n), count(*) FILTER (WHERE flag) FROM t GROUP BY f",
        ),
        (
            "Aggregate",
            "SELECT doc, feeling, tags, count(*) FROM t GROUP BY 1, 2, 3",
        ),
        (
            "Aggregate",
            "SELECT note, count(*) FROM t WHERE id BETWEEN 50 AND 450 GROUP BY note",
        ),
        (
            "Aggregate",
            "SELECT sum(CASE WHEN note LIKE '%1' THEN price ELSE 0 END) FROM t",
        ),
        (
            "Filter",
            "SELECT id FROM t WHERE n IN (1, 2, 3, 5, NULL) AND NOT flag AND n IS NOT NULL",
        ),
        (
            "Filter",
            "SELECT id FROM t WHERE doc ->> 'k' = '2' AND note ~ '[3-5]$' AND feeling > 'sad'",
        ),
        (
            "Filter",
            "SELECT id FROM t WHERE price > (SELECT avg(price) FROM t)",
        ),
        (
            "Projection",
            "SELECT upper(note) || id, -n, exact * 2, day + span, n::text FROM t",
        ),
        (
            "Sort",
            "SELECT id, n FROM t ORDER BY n DESC NULLS LAST, exact LIMIT 7 OFFSET 3",
        ),
        // What needs the session or the catalog stays, and does not let a condition that may fail go before it.
        (
            "Filter",
            "SELECT id FROM t WHERE n > 2 AND (id + 1200)::regclass::text <> ''",
        ),
        (
            "Spread",
            "SELECT current_setting(CASE WHEN flag THEN 'timezone' ELSE 'datestyle' END) FROM t",
        ),
        (
            "Spread",
            "SELECT pg_input_is_valid(CASE WHEN flag THEN 't' ELSE note END, 'regclass') FROM t",
        ),
        ("Spread", "SELECT string_agg(note, ',' ORDER BY id) FROM t"),
        (
            "Spread",
            "SELECT n, flag, count(*) FROM t GROUP BY ROLLUP (n, flag)",
        ),
    ] {
        check(&mut world, last_step, sql).await;
    }
    for sql in [
        "SELECT count(*) FROM t WHERE is_odd(n) AND id > 5",
        "SELECT count(*) FROM (SELECT id FROM t WHERE flag LIMIT 170) s",
        "SELECT sum(id / (id - 150)) FROM t",
        "SELECT id FROM t WHERE id > 5 AND id < 3",
    ] {
        assert_eq!(
            world.rows("always", sql).await,
            world.rows("off", sql).await
        );
    }
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_have_the_time_zone_and_the_styles_of_the_session() {
    let mut world = world().await;
    let sql = "SELECT date_trunc('day', at)::text, day::text, span::text, at::date FROM t";
    let before = world.rows("always", sql).await;
    let settings =
        "SET TIME ZONE 'Asia/Tokyo'; SET datestyle = German; SET intervalstyle = iso_8601";
    world.client.ok(settings).await;
    check(&mut world, "Projection", sql).await;
    assert_ne!(world.rows("always", sql).await, before);
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn policies_and_privileges_hold() {
    let mut world = world().await;
    let rules = "CREATE ROLE reader; GRANT SELECT (id, n) ON t TO reader; ALTER TABLE t ENABLE ROW LEVEL SECURITY;
        CREATE POLICY own ON t USING (n <> 3 AND current_user = 'reader'); SET ROLE reader";
    world.client.ok(rules).await;
    // It would fail on a hidden row.
    let sql = "SELECT count(*) FROM t WHERE 100 / (n - 3) <> 0";
    assert_eq!(world.rows("always", sql).await, ["429"]);
    assert!(world.calls() > 0);
    assert_eq!(world.client.fails("SELECT max(note) FROM t").await, "42501");
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_sees_its_snapshot_and_its_own_writes() {
    let mut world = world().await;
    let mut other = Client::new(&world.nodes[1], "phantom")
        .await
        .expect("a session");
    let sql = "SELECT count(*), sum(later) FROM t";
    world
        .client
        .ok("BEGIN ISOLATION LEVEL REPEATABLE READ")
        .await;
    assert_eq!(world.rows("always", sql).await, ["600|3000"]);
    other.ok("UPDATE t SET later = 6 WHERE id % 100 = 50").await;
    // The caches of the nodes now have the newer rows.
    other
        .ok("SET phantom.spread = always; SET phantom.executor = datafusion")
        .await;
    assert_eq!(other.ok(sql).await, ["600|3006"]);
    world
        .client
        .ok("DELETE FROM t WHERE id = 1; UPDATE t SET later = 105 WHERE id = 2")
        .await;
    assert_eq!(world.rows("always", sql).await, ["599|3095"]);
    let plan = world.measured(sql).await;
    assert!(plan.contains("Gateway: slices=3 read=299 "), "{plan}");
    world.client.ok("COMMIT").await;
    assert_eq!(world.rows("always", sql).await, ["599|3101"]);
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_other_nodes_have_read_is_validated() {
    let mut world = world().await;
    let mut other = Client::new(&world.nodes[1], "phantom")
        .await
        .expect("a session");
    world.client.ok("CREATE TABLE sums (n bigint)").await;
    world.client.ok("BEGIN ISOLATION LEVEL SERIALIZABLE").await;
    world.rows("always", "SELECT sum(n) FROM t").await;
    other
        .ok("BEGIN ISOLATION LEVEL SERIALIZABLE; UPDATE t SET n = 0 WHERE id = 450; COMMIT")
        .await;
    assert_eq!(
        world
            .client
            .fails("INSERT INTO sums VALUES (1); COMMIT")
            .await,
        "40001"
    );
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_keep_their_columns_and_small_scans_ask_no_node() {
    let mut world = world().await;
    let sql = "SELECT sum(n) FROM t";
    let sum = world.rows("always", sql).await;
    assert!(
        world
            .nodes
            .iter()
            .all(|node| node.runtime.columns().bytes() > 0)
    );
    let pages = *world.cluster.pages.lock();
    assert_eq!(world.rows("always", sql).await, sum);
    assert_eq!(*world.cluster.pages.lock(), pages);
    let calls = world.calls();
    assert_eq!(world.rows("auto", sql).await, sum);
    assert_eq!(world.calls(), calls);
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_short_last_page_in_the_cache_does_not_make_rows_seem_wide() {
    let mut world = World::new().await;
    let table = "CREATE TABLE t (id int PRIMARY KEY, note text);
        INSERT INTO t SELECT g, 'note' FROM generate_series(0, 8192) g";
    world.load(table).await;
    world.rows("off", "SELECT * FROM t").await;
    let plan = world.measured("SELECT * FROM t").await;
    assert!(
        plan.contains("from=memory") && !plan.contains("Batched"),
        "{plan}"
    );
    world.end().await;
}

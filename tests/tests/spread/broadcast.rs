//! Nodes join their rows with small build sides, where that sends less; the answers stay the same.

use super::{Fate, World};

const BY_REGION: &str =
    "SELECT region, count(*), sum(price) FROM sales s JOIN shops h ON shop = h.id GROUP BY region";

/// Sales in three shards. Keys are NULL, on one side only, there twice, and equal with other bytes.
async fn world(rows: usize) -> World {
    let mut world = World::unhurried().await;
    let tables = format!(
        "CREATE COLLATION folded (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
         CREATE TABLE shops (id int, region text, code text COLLATE folded, rate numeric);
         INSERT INTO shops SELECT nullif(g % 12 + 3, 5), 'r' || g % 3, 'C' || g, round(g / 2.0, 3) FROM generate_series(1, 15) g;
         CREATE TABLE items (id int PRIMARY KEY, kind int);
         INSERT INTO items SELECT g, g % 4 FROM generate_series(1, {rows} / 40) g;
         CREATE TABLE sales (id int PRIMARY KEY, shop int, item int, code text COLLATE folded, rate numeric, price numeric(9, 2));
         INSERT INTO sales SELECT g, nullif(g % 10, 0), g % 31, 'c' || g % 70, g % 9 * 0.5, g * 0.25 FROM generate_series(1, {rows}) g"
    );
    world.load(&tables).await;
    world.split("sales", rows / 3).await;
    world
}

/// Whether a node has joined.
async fn check(world: &mut World, is_joined: bool, sql: &str) {
    let gathered = world.rows("off", sql).await;
    assert_eq!(world.rows("always", sql).await, gathered, "{sql}");
    let plan = world.measured(sql).await;
    assert_eq!(plan.contains("joined="), is_joined, "{sql}\n{plan}");
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_run_the_joins_that_hold_for_any_part_of_the_rows() {
    let mut world = world(1200).await;
    for (is_joined, join) in [
        (true, "JOIN shops h ON shop = h.id"),
        (true, "JOIN shops h ON shop IS NOT DISTINCT FROM h.id"),
        (true, "JOIN shops h USING (code)"),
        (true, "JOIN shops h USING (rate)"),
        (
            true,
            "JOIN shops h ON shop = h.id JOIN items i ON item = i.id AND kind < h.id",
        ),
        (true, "LEFT JOIN shops h ON shop = h.id AND s.rate < h.rate"),
        (true, "LEFT JOIN shops h ON shop = h.id AND region = 'none'"),
        (false, "JOIN shops h ON shop = h.id AND region = 'none'"),
        (false, "RIGHT JOIN shops h ON shop = h.id"),
        (false, "FULL JOIN shops h ON shop = h.id"),
    ] {
        let sql = format!("SELECT region, count(*), avg(price) FROM sales s {join} GROUP BY 1");
        check(&mut world, is_joined, &sql).await;
    }
    for (is_joined, condition) in [
        (true, "shop IN (SELECT id FROM shops)"),
        (true, "NOT EXISTS (SELECT FROM shops WHERE id = shop)"),
        (
            true,
            "item = 3 OR EXISTS (SELECT FROM shops WHERE id = shop)",
        ),
        (false, "shop NOT IN (SELECT id FROM shops)"),
    ] {
        let sql = format!("SELECT count(*) FROM sales WHERE {condition}");
        check(&mut world, is_joined, &sql).await;
    }
    let join = "FROM sales s JOIN shops h ON shop = h.id";
    let first =
        format!("SELECT s.id, h.code {join} ORDER BY price * h.rate DESC, 1, 2 LIMIT 5 OFFSET 2");
    check(&mut world, true, &first).await;
    // The groups would take more than the rows.
    let many = format!("SELECT s.id, region, count(*) {join} GROUP BY 1, 2");
    check(&mut world, false, &many).await;
    let fails = format!("SELECT sum(1 / (s.id - h.id)) {join}");
    assert_eq!(world.client.fails(&fails).await, "22012");
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn joins_see_own_writes_and_outlive_moves_and_other_nodes() {
    let mut world = world(1200).await;
    let writes = "BEGIN; INSERT INTO shops VALUES (1, 'new'); DELETE FROM sales WHERE id < 50";
    world.client.ok(writes).await;
    check(&mut world, true, BY_REGION).await;
    world.client.ok("ROLLBACK").await;
    for fate in [Fate::AnswerLost, Fate::OtherVersion, Fate::NoJoins] {
        *world.cluster.script.lock() = Some(Box::new(move |_| fate));
        check(&mut world, false, BY_REGION).await;
    }
    let mut borders = world.keys("sales").await.into_iter().step_by(170);
    *world.cluster.script.lock() = Some(Box::new(move |map| {
        map.borders.extend(borders.next());
        map.borders.sort();
        map.holders.rotate_left(1);
        Fate::Answered
    }));
    check(&mut world, true, BY_REGION).await;
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_larger_build_side_is_sent_only_to_many_rows() {
    let mut world = world(39_000).await;
    let join = "SELECT kind, sum(price) FROM sales JOIN items i ON item = i.id";
    check(&mut world, true, &format!("{join} GROUP BY 1")).await;
    check(
        &mut world,
        false,
        &format!("{join} WHERE shop % 10 = 1 GROUP BY 1"),
    )
    .await;
    // No scan is filtered by keys of texts.
    check(
        &mut world,
        true,
        "SELECT s.id FROM sales s JOIN shops USING (code)",
    )
    .await;
    world.end().await;
}

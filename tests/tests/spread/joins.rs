//! Joins whose scans are filtered by keys, and joins that go to disk, give what the row executor gives.

use super::World;

/// `facts` is large enough to be filtered.
async fn world() -> World {
    let mut world = World::new().await;
    let tables = "CREATE TABLE facts (id int PRIMARY KEY, k int, n int);
        INSERT INTO facts SELECT g, nullif(g % 1000, 0), g FROM generate_series(1, 36000) g;
        CREATE TABLE keys (id int PRIMARY KEY, k bigint);
        INSERT INTO keys VALUES (1, 7), (2, 7), (3, 500), (4, NULL), (5, -1), (6, 1 + (1::bigint << 32))";
    world.load(tables).await;
    world.split("facts", 9000).await;
    world
}

pub(super) async fn by_rows(world: &mut World, sql: &str) -> Vec<String> {
    world.client.ok("SET phantom.executor = rows").await;
    let rows = world.rows("off", sql).await;
    world.client.ok("SET phantom.executor = datafusion").await;
    rows
}

#[tokio::test(flavor = "multi_thread")]
async fn scans_leave_out_only_rows_that_no_join_needs() {
    let mut world = world().await;
    let sums = "SELECT count(*), sum(f.n), sum(keys.id) FROM";
    for (is_filtered, sql) in [
        (true, format!("{sums} keys JOIN facts f USING (k)")),
        (true, format!("{sums} keys LEFT JOIN facts f USING (k)")),
        (false, format!("{sums} keys RIGHT JOIN facts f USING (k)")),
        (false, format!("{sums} keys FULL JOIN facts f USING (k)")),
        (
            true,
            format!("{sums} keys JOIN (SELECT k, sum(n) AS n FROM facts GROUP BY k) f USING (k)"),
        ),
        (
            true,
            format!("{sums} keys JOIN (facts f JOIN facts g USING (id)) ON keys.k = f.id"),
        ),
        (
            false,
            format!("{sums} keys JOIN (SELECT * FROM facts ORDER BY id LIMIT 1200) f USING (k)"),
        ),
        (
            false,
            format!(
                "{sums} keys JOIN (SELECT k, rank() OVER (ORDER BY id) AS n FROM facts) f USING (k)"
            ),
        ),
        (
            true,
            "SELECT count(*) FROM facts WHERE k IN (SELECT k FROM keys)".into(),
        ),
        (
            true,
            "SELECT id FROM keys WHERE NOT EXISTS (SELECT FROM facts WHERE k = keys.k)".into(),
        ),
        (
            false,
            "SELECT count(*) FROM facts WHERE NOT EXISTS (SELECT FROM keys WHERE k = facts.k)"
                .into(),
        ),
        (
            false,
            "SELECT count(*) FROM keys WHERE k NOT IN (SELECT k FROM facts)".into(),
        ),
    ] {
        let expected = by_rows(&mut world, &sql).await;
        for spread in ["off", "auto"] {
            assert_eq!(world.rows(spread, &sql).await, expected, "{sql}");
            let plan = world.measured(&sql).await;
            assert_eq!(plan.contains("join_keys="), is_filtered, "{plan}");
        }
    }
    // The gateway's slice gives the rows of two keys, and few others. The other nodes send sums.
    let plan = world
        .measured(&format!("{sums} keys JOIN facts f USING (k)"))
        .await;
    let sent = plan.lines().filter(|line| line.contains("slices="));
    let sent = sent.filter_map(|line| {
        line.split(" rows=")
            .nth(1)?
            .split(' ')
            .next()?
            .parse::<u32>()
            .ok()
    });
    assert!((18..900).contains(&sent.sum::<u32>()), "{plan}");
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_expression_sees_a_group_that_has_lost_rows() {
    let mut world = world().await;
    // The filter is of no use on the first pages, so only later rows of group 5 are left out.
    // With the last thousand groups, the join builds on `keys`.
    let table = "CREATE TABLE skewed (id int PRIMARY KEY, k int);
        INSERT INTO skewed SELECT id, CASE WHEN id BETWEEN 2 AND 9000 OR id = 35999 THEN 7 ELSE 5 END FROM facts;
        INSERT INTO skewed SELECT g, g FROM generate_series(40001, 41000) g";
    world.load(table).await;
    let groups = "SELECT k, 1 / (max(id) / 35000) AS one FROM skewed GROUP BY k";
    let sql = format!("SELECT sum(one) FROM keys JOIN ({groups}) g USING (k)");
    assert_eq!(world.rows("off", &sql).await, ["2"]);
    assert!(world.measured(&sql).await.contains("join_keys="));
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_kinds_of_joins_go_to_disk() {
    let mut world = World::new().await;
    // 40 MB each, with keys that are NULL, on one side only, and there twice.
    let side = |from: i32| {
        format!(
            "(SELECT nullif(g / 2, {from} + 7) AS k, repeat(lpad(g::text, 10), 200) AS t \
              FROM generate_series(2 * {from}, 2 * {from} + 19999) g)"
        )
    };
    let (a, b) = (side(0), side(5000));
    let join = |kind| {
        format!("SELECT count(*), count(a.t), count(b.t) FROM {a} a {kind} JOIN {b} b USING (k)")
    };
    let exists = |not| {
        format!(
            "SELECT count(t) FROM {a} a WHERE {not} EXISTS (SELECT FROM {b} b WHERE a.k = b.k AND a.t <> b.t)"
        )
    };
    for (sql, expected) in [
        (join("INNER"), "19996|19996|19996"),
        (join("LEFT"), "29998|29998|19996"),
        (join("RIGHT"), "29998|19996|29998"),
        (join("FULL"), "40000|29998|29998"),
        (exists(""), "9998"),
        (exists("NOT"), "10002"),
    ] {
        assert_eq!(world.rows("auto", &sql).await, [expected], "{sql}");
    }
    let plan = world.measured(&join("INNER")).await;
    let join = plan.lines().find(|line| line.contains("HashJoin"));
    assert!(
        join.is_some_and(|line| line.contains("rows=19996") && line.contains("disk=")),
        "{plan}"
    );
    // In a FULL JOIN, rows of one key cannot be parted.
    let one_key = format!(
        "SELECT count(*) FROM {a} a FULL JOIN {b} b ON a.k / 100000 = b.k / 100000 AND a.t < b.t"
    );
    assert_eq!(world.client.fails(&one_key).await, "53200");
    world.end().await;
}

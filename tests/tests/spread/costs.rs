//! Large joins are ordered by statistics, and give the same rows for it (decision 77).

use super::World;
use super::joins::by_rows;

/// All tables have the same names of columns, by which some of DataFusion's rules find them.
async fn world() -> World {
    let mut world = World::new().await;
    let tables = "CREATE TABLE facts (id int PRIMARY KEY, k int, n int);
        INSERT INTO facts SELECT g, nullif(g % 1000, 0), g % 20 FROM generate_series(1, 24000) g;
        CREATE TABLE shops (id bigint PRIMARY KEY, k int, n int);
        INSERT INTO shops SELECT g, g % 100, g % 20 FROM generate_series(1, 1000) g;
        CREATE TABLE towns (id int PRIMARY KEY, k text, n int);
        INSERT INTO towns SELECT g, 'town ' || g, g % 20 FROM generate_series(0, 99) g";
    world.load(tables).await;
    world.split("facts", 8000).await;
    world
}

/// Its rows.
fn largest_join(plan: &str) -> u32 {
    let joins = plan.lines().filter(|it| it.contains("HashJoinExec"));
    let rows = |line: &str| line.rsplit_once("rows=")?.1.strip_suffix(')')?.parse().ok();
    joins.filter_map(rows).max().expect("a join has run")
}

/// Of the sides of its joins.
async fn estimates(world: &mut World, sql: &str) -> Vec<u32> {
    let rows = |line: &str| line.split_once("estimated_rows=")?.1.parse::<u32>().ok();
    world.measured(sql).await.lines().filter_map(rows).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_join_begins_where_few_rows_are() {
    let mut world = world().await;
    let parts = "CREATE TABLE parts (id int PRIMARY KEY, n int) PARTITION BY RANGE (id);
        CREATE TABLE low PARTITION OF parts FOR VALUES FROM (0) TO (1000);
        CREATE TABLE high PARTITION OF parts DEFAULT;
        INSERT INTO parts SELECT g, g % 50 FROM generate_series(1, 2000) g";
    world.load(parts).await;
    let union = "(TABLE low UNION ALL TABLE high)";
    let chain = "facts f JOIN shops s ON s.id = f.k JOIN towns t ON t.id = s.k";
    for sql in [
        format!("SELECT count(*) FROM {chain} WHERE t.k LIKE '%n 7'"),
        format!("SELECT t.k, f.id, s.id, f.id FROM {chain} AND f.id > t.id AND f.n <= s.n WHERE t.k = 'town 7'"),
        // As it is written, it begins with over a million pairs.
        "SELECT sum(f.id), sum(s.id) FROM facts f JOIN shops s USING (n) JOIN towns t ON t.id = f.id AND t.id = s.id".into(),
        format!("SELECT count(*), count(g.n) FROM {chain} LEFT JOIN facts g ON g.id = f.id AND g.k < 500 WHERE t.k = 'town 7'"),
        // No condition joins the first two.
        "SELECT count(*) FROM towns t, facts f, shops s WHERE s.id = f.k AND t.id = s.k AND t.k = 'town 7' AND NOT EXISTS (SELECT FROM towns u WHERE u.id = f.id)".into(),
        format!("SELECT sum(p.n) FROM {chain} JOIN parts p ON p.id = f.id WHERE p.n = 7"),
        format!("SELECT count(*) FROM {chain} JOIN {union} a ON a.id = f.id JOIN {union} b ON b.id = a.id AND b.n = 7"),
    ] {
        let expected = by_rows(&mut world, &sql).await;
        for spread in ["always", "off"] {
            assert_eq!(world.rows(spread, &sql).await, expected, "{sql}");
        }
        let plan = world.measured(&sql).await;
        assert!(largest_join(&plan) <= 240, "{plan}");
        assert!(!plan.contains("CrossJoin"), "{plan}");
    }
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_join_does_not_build_on_what_may_not_fit() {
    let mut world = world().await;
    // Each is taken to keep half of the rows, and keeps all.
    let guessed = Vec::from_iter((1..14).map(|it| format!("id + {it} > n"))).join(" AND ");
    let wide = |key: &str| {
        format!("(SELECT {key} AS id, repeat('x', 1000 + n) AS w FROM facts WHERE {guessed}) x")
    };
    for (sql, expected) in [
        (format!("SELECT max(length(w || f.n)) FROM facts f JOIN {} USING (id)", wide("id")), "1021"),
        (format!("SELECT max(length(w || t.n)) FROM towns t JOIN {} USING (id)", wide("n / 20")), "1020"),
        // Any two of them make 29 million pairs.
        ("SELECT count(*) FROM (SELECT a.id FROM facts a JOIN facts b USING (n) JOIN facts c ON c.n = b.n JOIN facts d ON d.n = c.n LIMIT 5) x".into(), "5"),
    ] {
        assert_eq!(world.rows("off", &sql).await, [expected], "{sql}");
    }
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_that_meets_far_more_rows_is_replaced() {
    let mut world = world().await;
    // Each is taken to keep half of the shops, and keeps all.
    let all = Vec::from_iter((1..11).map(|it| format!("s.id + {it} > s.n"))).join(" AND ");
    let sql = |towns: u32| {
        format!(
            "SELECT count(*) FROM shops s JOIN facts f ON f.k = s.id JOIN towns t ON t.id = f.id WHERE {all} AND t.n < {towns}"
        )
    };
    world.client.ok("SET phantom.spread = off").await;
    let wrong = world.measured(&sql(20)).await;
    assert!(
        wrong.contains("estimated_rows=1\n") && largest_join(&wrong) > 20_000,
        "{wrong}"
    );
    // For other constants, too.
    for towns in [20, 19] {
        let plan = world.measured(&sql(towns)).await;
        assert!(largest_join(&plan) < 100, "{plan}");
    }
    // Not for other operators.
    let other = sql(20).replace(" > ", " = ");
    assert!(estimates(&mut world, &other).await.contains(&1));
    assert_eq!(world.rows("always", &sql(20)).await, ["99"]);
    world
        .client
        .ok("CREATE ROLE other SUPERUSER; SET ROLE other; SET phantom.spread = off")
        .await;
    assert!(largest_join(&world.measured(&sql(20)).await) > 20_000);
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_all_rows_of_a_side_lower_its_estimate() {
    let mut world = world().await;
    let sql = |shop: &str| {
        format!(
            "SELECT count(*) FROM facts f JOIN shops s ON s.id = f.k WHERE s.id::text || '' LIKE '{shop}'"
        )
    };
    for (spread, shop) in [("off", "7"), ("always", "8")] {
        world
            .client
            .ok(&format!("SET phantom.spread = {spread}"))
            .await;
        assert!(estimates(&mut world, &sql(shop)).await[0] > 100);
        // The join's keys have kept nearly all facts from being counted.
        let second = estimates(&mut world, &sql(shop)).await;
        assert!(matches!(second[..], [1, (16_000..)]), "{second:?}");
    }
    // Not for a constant that begins alike.
    let join = "SELECT count(*) FROM facts f JOIN shops s ON s.id = f.k";
    for last in [1, 2] {
        let sql = format!("{join} WHERE md5(s.n::text)::uuid = '{last:032}'");
        assert!(estimates(&mut world, &sql).await[0] > 100);
    }
    // And only once, if the side has no rows and all in turn.
    let sql = format!("{join} WHERE s.n < (SELECT n FROM towns WHERE id = 0)");
    for (bound, is_low) in [(0, false), (20, true), (0, false), (20, false)] {
        let change = format!("UPDATE towns SET n = {bound} WHERE id = 0");
        world.client.ok(&change).await;
        assert_eq!(estimates(&mut world, &sql).await[0] == 1, is_low);
    }
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_join_is_ordered_by_a_constant_of_its_probe_side() {
    let mut world = world().await;
    let join = "(SELECT id, 11 AS n FROM facts) f JOIN towns t USING (id)";
    for sql in [
        format!("SELECT f.n, t.n FROM {join} ORDER BY 1"),
        format!("SELECT t.n, rank() OVER (ORDER BY f.n) FROM {join}"),
    ] {
        let expected = by_rows(&mut world, &sql).await;
        assert_eq!(world.rows("always", &sql).await, expected, "{sql}");
    }
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_in_many_columns_is_planned() {
    let mut world = World::new().await;
    let columns = Vec::from_iter((0..40).map(|it| format!("{it} + g AS c{it}"))).join(", ");
    world
        .load(&format!(
            "CREATE TABLE wide AS SELECT {columns} FROM generate_series(-50, 5) g"
        ))
        .await;
    // Each term keeps the next one from dividing by zero.
    let terms = Vec::from_iter((0..40).rev().map(|it| format!("1 / c{it} = 1"))).join(" OR ");
    let sql = format!("SELECT count(*) FROM wide WHERE c39 = 0 OR {terms}");
    assert_eq!(world.rows("off", &sql).await, ["41"]);
    world.end().await;
}

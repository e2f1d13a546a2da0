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
        INSERT INTO towns SELECT g, 'town ' || g, g % 20 FROM generate_series(0, 99) g;
        ANALYZE";
    world.client.ok(tables).await;
    world.split("facts", 8000).await;
    world
}

#[tokio::test(flavor = "multi_thread")]
async fn a_join_begins_where_few_rows_are() {
    let mut world = world().await;
    let chain = "facts f JOIN shops s ON s.id = f.k JOIN towns t ON t.id = s.k";
    for sql in [
        format!("SELECT count(*) FROM {chain} WHERE t.k LIKE '%n 7'"),
        format!("SELECT t.k, f.id, s.id, f.id FROM {chain} AND f.id > t.id AND f.n <= s.n WHERE t.k = 'town 7'"),
        // As it is written, it begins with over a million pairs.
        "SELECT sum(f.id), sum(s.id) FROM facts f JOIN shops s USING (n) JOIN towns t ON t.id = f.id AND t.id = s.id".into(),
        format!("SELECT count(*), count(g.n) FROM {chain} LEFT JOIN facts g ON g.id = f.id AND g.k < 500 WHERE t.k = 'town 7'"),
    ] {
        let expected = by_rows(&mut world, &sql).await;
        for spread in ["always", "off"] {
            assert_eq!(world.rows(spread, &sql).await, expected, "{sql}");
        }
        let plan = world.measured(&sql).await;
        let joins = plan.lines().filter(|it| it.contains("HashJoinExec"));
        let rows = joins.filter_map(|it| it.rsplit_once("rows=")?.1.strip_suffix(')')?.parse::<u32>().ok());
        assert!(rows.max().is_some_and(|most| most <= 240), "{plan}");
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

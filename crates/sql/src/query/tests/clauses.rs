//! Selecting, grouping, joining, and scans.

use super::{World, check, shop};
use std::sync::Arc;

#[test]
fn simple_selects() {
    let w = shop();
    check(&w, "SELECT 1", &["1"]);
    check(&w, "SELECT 1, 1", &["1|1"]);
    check(
        &w,
        "SELECT * FROM t WHERE id = 1",
        &["1|10|one|1.50|2024-01-01"],
    );
    check(
        &w,
        "SELECT id FROM t WHERE a = 10 ORDER BY id DESC",
        &["4", "1"],
    );
    check(
        &w,
        "SELECT b FROM t ORDER BY b",
        &["four", "one", "two", ""],
    );
    check(&w, "SELECT b FROM t ORDER BY b DESC LIMIT 1", &[""]);
    check(
        &w,
        "SELECT id FROM t ORDER BY 1 OFFSET 1 LIMIT 2",
        &["2", "3"],
    );
    check(
        &w,
        "SELECT id FROM t ORDER BY id FETCH FIRST 1 ROW ONLY",
        &["1"],
    );
    check(&w, "SELECT ID FROM T WHERE \"id\" = 2", &["2"]);
    check(
        &w,
        "SELECT t.id, u.id FROM t JOIN u ON u.t_id = t.id ORDER BY 2",
        &["1|1", "1|2", "2|3"],
    );
    check(&w, "SELECT count(*) FROM t, u", &["16"]);
    check(&w, "SELECT * FROM public.t x WHERE x.id = 3", &["3||||"]);
    check(&w, "VALUES (1, 'a'), (2, NULL)", &["1|a", "2|"]);
    check(&w, "SELECT DISTINCT a FROM t ORDER BY a", &["10", "20", ""]);
    check(
        &w,
        "SELECT DISTINCT ON (a) a, id FROM t ORDER BY a, id DESC",
        &["10|4", "20|2", "|3"],
    );
}

#[test]
fn grouping_and_windows() {
    let w = shop();
    check(
        &w,
        "SELECT a, count(*) FROM t GROUP BY a ORDER BY a",
        &["10|2", "20|1", "|1"],
    );
    check(
        &w,
        "SELECT a AS k, sum(n) s FROM t GROUP BY k HAVING count(*) > 1",
        &["10|-2.50"],
    );
    check(
        &w,
        "SELECT a + 1, count(*) FROM t GROUP BY a + 1 ORDER BY 1 LIMIT 1",
        &["11|2"],
    );
    check(
        &w,
        "SELECT id, a, count(*) FROM t GROUP BY id ORDER BY id LIMIT 1",
        &["1|10|1"],
    );
    check(
        &w,
        "SELECT a, sum(count(*)) OVER () FROM t GROUP BY a ORDER BY a",
        &["10|4", "20|4", "|4"],
    );
    check(
        &w,
        "SELECT id, row_number() OVER (PARTITION BY a ORDER BY id DESC) FROM t ORDER BY id",
        &["1|2", "2|1", "3|1", "4|1"],
    );
    check(
        &w,
        "SELECT id, sum(id) OVER (ORDER BY id ROWS BETWEEN 1 PRECEDING AND CURRENT ROW) FROM t ORDER BY id",
        &["1|1", "2|3", "3|5", "4|7"],
    );
    check(
        &w,
        "SELECT id, lag(b) OVER w, avg(a) OVER w FROM t WINDOW w AS (ORDER BY id) ORDER BY id LIMIT 2",
        &["1||10.0000000000000000", "2|one|15.0000000000000000"],
    );
    check(
        &w,
        "SELECT count(*) FILTER (WHERE a = 10), count(DISTINCT a) FROM t",
        &["2|2"],
    );
    check(
        &w,
        "SELECT string_agg(b, ',' ORDER BY b), array_agg(id ORDER BY id DESC) FROM t",
        &["four,one,two|{4,3,2,1}"],
    );
    check(
        &w,
        "SELECT a, b, count(*) FROM t WHERE id < 3 GROUP BY ROLLUP (a, b) ORDER BY a, b",
        &["10|one|1", "10||1", "20|two|1", "20||1", "||2"],
    );
    check(
        &w,
        "SELECT bool_and(a > 5), every(a > 10), bool_or(a > 10) FROM t",
        &["t|f|t"],
    );
    check(&w, "SELECT count(*) FROM t HAVING count(*) > 10", &[]);
}

#[test]
fn joins() {
    let w = shop();
    check(
        &w,
        "SELECT t.id, x FROM t LEFT JOIN u ON u.t_id = t.id ORDER BY 1, 2",
        &["1|0.5", "1|1.5", "2|", "3|", "4|"],
    );
    check(
        &w,
        "SELECT * FROM t a JOIN t b USING (id) WHERE id = 1",
        &["1|10|one|1.50|2024-01-01|10|one|1.50|2024-01-01"],
    );
    check(
        &w,
        "SELECT id FROM t a FULL JOIN (SELECT 9 AS id) b USING (id) ORDER BY id",
        &["1", "2", "3", "4", "9"],
    );
    check(&w, "SELECT count(*) FROM t NATURAL JOIN u", &["4"]);
    check(
        &w,
        "SELECT count(*) FROM t CROSS JOIN u CROSS JOIN t z",
        &["64"],
    );
    check(
        &w,
        "SELECT t.id FROM u RIGHT JOIN t ON t.id = u.t_id WHERE u.id IS NULL ORDER BY 1",
        &["3", "4"],
    );
}

#[test]
fn sets_from_functions() {
    let w = shop();
    check(&w, "SELECT * FROM generate_series(1, 3)", &["1", "2", "3"]);
    check(
        &w,
        "SELECT g FROM generate_series(5, 1, -2) g",
        &["5", "3", "1"],
    );
    check(
        &w,
        "SELECT * FROM generate_series('2024-01-01'::timestamp, '2024-03-01', '1 month') s(t)",
        &[
            "2024-01-01 00:00:00",
            "2024-02-01 00:00:00",
            "2024-03-01 00:00:00",
        ],
    );
    check(&w, "SELECT unnest(ARRAY[1, 2]), 7", &["1|7", "2|7"]);
    check(
        &w,
        "SELECT * FROM unnest(ARRAY['a', 'b']) WITH ORDINALITY AS u(v, n)",
        &["a|1", "b|2"],
    );
    check(
        &w,
        "SELECT t.id, g FROM t, generate_series(1, t.id) g WHERE t.id < 3 ORDER BY 1, 2",
        &["1|1", "2|1", "2|2"],
    );
    check(
        &w,
        "SELECT count(*) FROM generate_series(1, 100000)",
        &["100000"],
    );
}

#[test]
fn key_conditions_narrow_the_scan() {
    let w = shop();
    let plan = |sql: &str| {
        let query = w.analyze(sql).expect("analysis");
        let context = Arc::new(w.context());
        let state = w.runtime.state(&context);
        let plan = w
            .tokio
            .block_on(w.runtime.physical_plan(&query, &[], &state))
            .expect("plan");
        datafusion::physical_plan::displayable(plan.as_ref())
            .indent(false)
            .to_string()
    };
    let shown = plan("SELECT a FROM t WHERE id >= 2 AND id < 4");
    assert!(shown.contains("keys=bounded"), "{shown}");
    let shown = plan("SELECT a FROM t WHERE a = 2");
    assert!(!shown.contains("keys=bounded"), "{shown}");
    check(
        &w,
        "SELECT id FROM t WHERE id >= 2 AND id < 4 AND id <> 3",
        &["2"],
    );
    check(
        &w,
        "SELECT id FROM t WHERE id > 1 AND id > 3 AND id <= 9",
        &["4"],
    );
    check(&w, "SELECT id FROM t WHERE id = 2 AND id = 3", &[]);
}

#[test]
fn many_rows_in_parts() {
    let numbers: Vec<String> = (0..40_000).map(|i| i.to_string()).collect();
    let rows: Vec<Vec<Option<&str>>> = numbers
        .iter()
        .map(|n| vec![Some(n.as_str()), Some("7")])
        .collect();
    let rows: Vec<&[Option<&str>]> = rows.iter().map(Vec::as_slice).collect();
    let w = World::new(&[("big", &[("id", "int8"), ("v", "int4")], &rows)]);
    check(
        &w,
        "SELECT count(*), sum(id), sum(v), min(id), max(id) FROM big",
        &["40000|799980000|280000|0|39999"],
    );
    check(
        &w,
        "SELECT count(*) FROM big a JOIN big b ON a.id = b.id + 1",
        &["39999"],
    );
    check(
        &w,
        "SELECT id FROM big ORDER BY id DESC LIMIT 2",
        &["39999", "39998"],
    );
    check(
        &w,
        "SELECT id FROM big WHERE id BETWEEN 20000 AND 20001 ORDER BY id",
        &["20000", "20001"],
    );
}

//! Subqueries and WITH.

use super::{check, fails, shop};

#[test]
fn subqueries_and_ctes() {
    let w = shop();
    check(
        &w,
        "SELECT id FROM t WHERE EXISTS (SELECT 1 FROM u WHERE u.t_id = t.id) ORDER BY id",
        &["1", "2"],
    );
    check(
        &w,
        "SELECT id FROM t WHERE id NOT IN (SELECT t_id FROM u WHERE t_id IS NOT NULL) ORDER BY id",
        &["3", "4"],
    );
    check(
        &w,
        "SELECT id, (SELECT count(*) FROM u WHERE u.t_id = t.id) FROM t ORDER BY id",
        &["1|2", "2|1", "3|0", "4|0"],
    );
    check(
        &w,
        "SELECT id FROM t WHERE a > (SELECT avg(a) FROM t)",
        &["2"],
    );
    check(
        &w,
        "SELECT id FROM t WHERE id > ALL (SELECT t_id FROM u WHERE t_id IS NOT NULL) ORDER BY 1",
        &["3", "4"],
    );
    check(
        &w,
        "WITH c AS (SELECT a, count(*) AS k FROM t GROUP BY a) SELECT c.a, c.k FROM c JOIN c d ON c.a = d.a ORDER BY 1",
        &["10|2", "20|1"],
    );
    check(
        &w,
        "WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r WHERE n < 5) SELECT sum(n) FROM r",
        &["15"],
    );
    check(
        &w,
        "SELECT * FROM (SELECT id, a FROM t) s(x, y) WHERE x = 2",
        &["2|20"],
    );
    check(
        &w,
        "SELECT * FROM (VALUES (1, 'a'), (2, 'b')) v(i, s) ORDER BY i DESC",
        &["2|b", "1|a"],
    );
    check(
        &w,
        "SELECT t.id, l.x FROM t, LATERAL (SELECT max(x) AS x FROM u WHERE u.t_id = t.id) l WHERE t.id < 3 ORDER BY 1",
        &["1|1.5", "2|"],
    );
    check(
        &w,
        "SELECT id FROM t INTERSECT SELECT t_id FROM u ORDER BY 1",
        &["1", "2"],
    );
    check(
        &w,
        "SELECT id FROM t EXCEPT SELECT t_id FROM u ORDER BY 1",
        &["3", "4"],
    );
    check(
        &w,
        "SELECT (1, 2) = (1, 2), (1, 2) < (1, 3), (1, 2) IN ((1, 2), (3, 4))",
        &["t|t|t"],
    );
    check(
        &w,
        "SELECT ARRAY(SELECT id FROM t ORDER BY id)",
        &["{1,2,3,4}"],
    );
}

#[test]
fn subqueries_without_a_join() {
    let w = shop();
    // Without aggregate: a join that checks for a second row.
    check(
        &w,
        "SELECT u.id, (SELECT b FROM t WHERE t.id = u.t_id) FROM u ORDER BY 1",
        &["1|one", "2|one", "3|two", "4|"],
    );
    check(
        &w,
        "SELECT id FROM u WHERE (SELECT a FROM t WHERE t.id = u.t_id) = 10 ORDER BY 1",
        &["1", "2"],
    );
    // The second row for t.id = 1 matters only where that row is asked for.
    check(
        &w,
        "SELECT (SELECT x FROM u WHERE u.t_id = t.id) FROM t WHERE id = 3",
        &[""],
    );
    fails(
        &w,
        "SELECT id, (SELECT x FROM u WHERE u.t_id = t.id) FROM t",
        "21000",
        "more than one row returned by a subquery used as an expression",
    );
    fails(
        &w,
        "SELECT id, (SELECT x FROM u WHERE u.t_id < t.id) FROM t",
        "21000",
        "more than one row returned by a subquery used as an expression",
    );
    // Conditions that are no equality, order and limit: row by row.
    check(
        &w,
        "SELECT id, (SELECT u.id FROM u WHERE u.t_id <= t.id ORDER BY u.id DESC LIMIT 1) FROM t ORDER BY 1",
        &["1|2", "2|3", "3|3", "4|3"],
    );
    check(
        &w,
        "SELECT id, ARRAY(SELECT u.id FROM u WHERE u.t_id = t.id ORDER BY u.id DESC) FROM t ORDER BY 1",
        &["1|{2,1}", "2|{3}", "3|{}", "4|{}"],
    );
    check(
        &w,
        "SELECT id, (SELECT b FROM u WHERE u.id = t.id AND t.a = 10) FROM t ORDER BY 1",
        &["1|one", "2|", "3|", "4|four"],
    );
    check(
        &w,
        "SELECT id, EXISTS (SELECT 1 FROM u WHERE u.t_id = t.id), NOT EXISTS (SELECT 1 FROM u WHERE u.t_id > t.id) FROM t ORDER BY 1",
        &["1|t|f", "2|t|t", "3|f|t", "4|f|t"],
    );
    check(
        &w,
        "SELECT EXISTS (SELECT 1 FROM u), EXISTS (SELECT 1 FROM u WHERE false)",
        &["t|f"],
    );
    check(
        &w,
        "SELECT id, id IN (SELECT t_id FROM u), id NOT IN (SELECT t_id FROM u WHERE u.t_id >= t.id) FROM t ORDER BY 1",
        &["1|t|f", "2|t|f", "3||t", "4||t"],
    );
    check(
        &w,
        "SELECT id, id > ALL (SELECT t_id FROM u WHERE t_id IS NOT NULL) FROM t ORDER BY 1",
        &["1|f", "2|f", "3|t", "4|t"],
    );
    // In a filter, in an aggregate, and two levels deep.
    check(
        &w,
        "SELECT id FROM t WHERE a = 10 AND (SELECT count(*) FROM u WHERE u.t_id <> t.id) > 1 ORDER BY 1",
        &["4"],
    );
    check(
        &w,
        "SELECT sum((SELECT count(*) FROM u WHERE u.t_id <= t.id)) FROM t",
        &["11"],
    );
    check(
        &w,
        "SELECT id, (SELECT (SELECT max(t2.b) FROM t t2 WHERE t2.id = u.t_id AND t2.id <= t.id) FROM u WHERE u.id = t.id) FROM t ORDER BY 1",
        &["1|one", "2|one", "3|two", "4|"],
    );
    check(
        &w,
        "SELECT t.id FROM t JOIN u ON EXISTS (SELECT 1 FROM u u2 WHERE u2.t_id < t.id AND u2.id = u.id) WHERE t.id = 2 ORDER BY 1",
        &["2", "2"],
    );
}

//! Values and types of expressions.

use super::{World, check, fails, shop};
use std::sync::Arc;
use types::{Datum, SqlType};

#[test]
fn output_names_and_types() {
    let w = shop();
    assert_eq!(
        w.names("SELECT 1, a, t.b, count(*), a + 1, CASE WHEN true THEN 1 END, '1'::int4, a::text, true, coalesce(a, 1), ARRAY[1], EXISTS (SELECT 1) FROM t GROUP BY a, b"),
        ["?column?", "a", "b", "count", "?column?", "case", "int4", "a", "?column?", "coalesce", "array", "exists"]
    );
    assert_eq!(w.names("SELECT a.id, b.id FROM t a, t b"), ["id", "id"]);
    assert_eq!(
        w.types("SELECT 1, 2147483648, 1.5, 'x', NULL, a + id, n * 2, n / 2, sum(a) OVER (), d - d, d + 1, 1e3 FROM t"),
        ["integer", "bigint", "numeric", "text", "text", "integer", "numeric", "numeric", "bigint", "integer", "date", "numeric"]
    );
    assert_eq!(
        w.types("SELECT n, n::numeric(5,1) FROM t"),
        ["numeric(10,2)", "numeric(5,1)"]
    );
    assert_eq!(
        w.types("SELECT sum(id), avg(id), sum(n), count(*) FROM u, (SELECT n FROM t) t"),
        ["numeric", "numeric", "numeric", "bigint"]
    );
}

#[test]
fn arithmetic_is_postgresql_s() {
    let w = shop();
    check(&w, "SELECT 7 / 2, -7 / 2, 7 % 3, 2 * 3 + 1", &["3|-3|1|7"]);
    check(
        &w,
        "SELECT 7.0 / 2, 1.10 + 2.2, 1.5 * 1.5, 10 - 0.5",
        &["3.5000000000000000|3.30|2.25|9.5"],
    );
    check(&w, "SELECT 1::float8 / 4", &["0.25"]);
    fails(&w, "SELECT 1 / 0", "22012", "division by zero");
    fails(&w, "SELECT 1.0 / 0", "22012", "division by zero");
    fails(
        &w,
        "SELECT 1 / (id - 1) FROM t",
        "22012",
        "division by zero",
    );
    fails(&w, "SELECT 2147483647 + 1", "22003", "integer out of range");
    fails(
        &w,
        "SELECT 9223372036854775807 + id FROM u",
        "22003",
        "bigint out of range",
    );
    check(&w, "SELECT 2147483647 + 1::int8", &["2147483648"]);
    check(&w, "SELECT -2147483648", &["-2147483648"]);
    check(&w, "SELECT n * (1 - 0.05) FROM t WHERE id = 1", &["1.4250"]);
    check(
        &w,
        "SELECT a + id FROM t ORDER BY id",
        &["11", "22", "", "14"],
    );
    check(
        &w,
        "SELECT sum(a), avg(a), min(a), max(a), count(a) FROM t",
        &["40|13.3333333333333333|10|20|3"],
    );
    check(
        &w,
        "SELECT sum(n), avg(n) FROM t",
        &["-0.25|-0.08333333333333333333"],
    );
    check(
        &w,
        "SELECT sum(x), avg(x) FROM u",
        &["11|3.6666666666666665"],
    );
    check(&w, "SELECT sum(id) FROM u", &["10"]);
    check(&w, "SELECT sum(a), count(*) FROM t WHERE false", &["|0"]);
    check(&w, "SELECT 'a' || 'b', 1 || 'x'", &["ab|1x"]);
    check(
        &w,
        "SELECT date '2024-01-31' + interval '1 month'",
        &["2024-02-29 00:00:00"],
    );
    check(
        &w,
        "SELECT d + 1, d - date '2024-01-01' FROM t WHERE id = 2",
        &["2024-02-02|31"],
    );
}

#[test]
fn literals_take_their_context_s_type() {
    let w = shop();
    check(&w, "SELECT id FROM t WHERE id = '2'", &["2"]);
    check(&w, "SELECT id FROM t WHERE d > '2024-01-15'", &["2"]);
    check(
        &w,
        "SELECT id FROM t WHERE id IN ('1', '3') ORDER BY 1",
        &["1", "3"],
    );
    check(
        &w,
        "SELECT id FROM t WHERE d BETWEEN '2024-01-01' AND '2024-01-31'",
        &["1"],
    );
    fails(
        &w,
        "SELECT id FROM t WHERE id = 'x'",
        "22P02",
        "invalid input syntax for type integer: \"x\"",
    );
    check(&w, "SELECT CASE WHEN true THEN '1' ELSE 2 END", &["1"]);
    check(&w, "SELECT coalesce(NULL, '5', 6)", &["5"]);
    check(&w, "SELECT '1' UNION SELECT 2 ORDER BY 1", &["1", "2"]);
    check(
        &w,
        "SELECT 1 UNION ALL SELECT 1.5 ORDER BY 1",
        &["1", "1.5"],
    );
    check(
        &w,
        "SELECT n = 1.5, n > 2, n = 1.50::float8 FROM t WHERE id = 1",
        &["t|f|t"],
    );
    check(&w, "SELECT id FROM t WHERE n = '1.5'", &["1"]);
    check(&w, "SELECT id FROM u WHERE id = 1 AND x > 0", &["1"]);
    check(
        &w,
        "SELECT 1 = 1.0, 1 < 2.5::float8, '2024-01-01'::date < '2024-01-01 01:00'::timestamp",
        &["t|t|t"],
    );
}

#[test]
fn parameters_get_types() {
    let w = shop();
    let types = |sql: &str| w.analyze(sql).map(|q| q.parameter_types).expect("analysis");
    assert_eq!(types("SELECT * FROM t WHERE id = $1"), [SqlType::Int4]);
    assert_eq!(types("SELECT $1"), [SqlType::Text]);
    assert_eq!(
        types("SELECT $1::int8, $2 + 1"),
        [SqlType::Int8, SqlType::Int4]
    );
    assert_eq!(
        types("SELECT * FROM t WHERE d > $2 LIMIT $1"),
        [SqlType::Int8, SqlType::Date]
    );
    assert_eq!(
        types("SELECT * FROM t WHERE id IN ($1, $2)"),
        [SqlType::Int4, SqlType::Int4]
    );
    assert_eq!(
        types("SELECT * FROM t WHERE id = ANY($1)"),
        [SqlType::Array(Box::new(SqlType::Int4))]
    );
    assert_eq!(
        types("SELECT * FROM t WHERE n = $1"),
        [SqlType::Numeric(None)]
    );
    let rows = w.rows_with(
        "SELECT id FROM t WHERE a = $1 ORDER BY id LIMIT $2",
        &[Datum::Int4(10), Datum::Int8(1)],
    );
    assert_eq!(rows, Ok(vec!["1".to_string()]));
    let list = Datum::Array(Arc::new(types::Array::from_elements(
        SqlType::Int4,
        vec![Datum::Int4(2), Datum::Int4(3)],
    )));
    assert_eq!(
        w.rows_with("SELECT id FROM t WHERE id = ANY($1) ORDER BY 1", &[list]),
        Ok(vec!["2".into(), "3".into()])
    );
    let n = Datum::Numeric(types::Numeric::parse("1.5").expect("numeric"));
    assert_eq!(
        w.rows_with("SELECT id FROM t WHERE n = $1", &[n]),
        Ok(vec!["1".into()])
    );
}

#[test]
fn casts() {
    let w = shop();
    check(
        &w,
        "SELECT 2.5::int4, 3.5::int4, 2.5::float8::int4, '12'::int8, 1::text, 1::bool",
        &["3|4|2|12|1|t"],
    );
    check(
        &w,
        "SELECT 'abcdef'::varchar(3), 'ab'::char(4), true::text, 1.005::numeric(5,2)",
        &["abc|ab  |true|1.01"],
    );
    check(
        &w,
        "SELECT a::text || '!' , n::int4, a::float8, n::float8 FROM t WHERE id = 2",
        &["20!|2|20|2.25"],
    );
    fails(
        &w,
        "SELECT 'x'::int4",
        "22P02",
        "invalid input syntax for type integer: \"x\"",
    );
    fails(
        &w,
        "SELECT b::int4 FROM t",
        "22P02",
        "invalid input syntax for type integer: \"one\"",
    );
    fails(
        &w,
        "SELECT 3000000000::int4",
        "22003",
        "integer out of range",
    );
    check(
        &w,
        "SELECT 't'::regclass, 't'::regclass::oid, 16384::oid::regclass",
        &["16384|16384|16384"],
    );
    check(&w, "SELECT 't'::regclass::text", &["t"]);
    fails(
        &w,
        "SELECT 'nosuch'::regclass",
        "42P01",
        "relation \"nosuch\" does not exist",
    );
    check(
        &w,
        "SELECT '{1,2,3}'::int[], ARRAY[1,2]::text[], (ARRAY[5,6,7])[2]",
        &["{1,2,3}|{1,2}|6"],
    );
    check(
        &w,
        "SELECT d::timestamp, d::text FROM t WHERE id = 1",
        &["2024-01-01 00:00:00|2024-01-01"],
    );
}

#[test]
fn conditions() {
    let w = shop();
    check(
        &w,
        "SELECT id FROM t WHERE b LIKE '%o%' ORDER BY id",
        &["1", "2", "4"],
    );
    check(
        &w,
        "SELECT id FROM t WHERE b ILIKE 'ONE' OR b NOT LIKE '%o%'",
        &["1"],
    );
    check(&w, "SELECT id FROM t WHERE a IS NULL", &["3"]);
    check(
        &w,
        "SELECT NULL = NULL, NULL IS NULL, 1 IS DISTINCT FROM NULL, true IS NOT FALSE",
        &["|t|t|t"],
    );
    check(
        &w,
        "SELECT 3 = ANY(ARRAY[1,2,3]), 3 <> ALL('{1,2}'::int[]), 3 = ANY('{1,NULL}'::int[])",
        &["t|t|"],
    );
    check(
        &w,
        "SELECT greatest(1, 3, 2), least('b', 'a'), nullif(1, 1), nullif(2, 1)",
        &["3|a||2"],
    );
    check(
        &w,
        "SELECT interval '1 month' = interval '30 days', interval '1 day' > interval '23 hours'",
        &["t|t"],
    );
    check(
        &w,
        "SELECT CASE a WHEN 10 THEN 'ten' WHEN 20 THEN 'twenty' END FROM t ORDER BY id",
        &["ten", "twenty", "", "ten"],
    );
}

#[test]
fn blanks_of_char_do_not_count() {
    let w = World::new(&[(
        "c",
        &[("id", "int4"), ("k", "char(5)")],
        &[&[Some("1"), Some("ab")], &[Some("2"), Some("abc  ")]],
    )]);
    check(&w, "SELECT id FROM c WHERE k = 'ab'", &["1"]);
    check(&w, "SELECT id FROM c WHERE k = 'ab   '", &["1"]);
    check(
        &w,
        "SELECT id FROM c WHERE k IN ('abc', 'x') OR k = 'abcdefgh'",
        &["2"],
    );
    check(
        &w,
        "SELECT id FROM c WHERE k IN ('abc', 'abcdefgh')",
        &["2"],
    );
    check(&w, "SELECT id FROM c WHERE k = 'ab'::text", &["1"]);
    check(&w, "SELECT id FROM c WHERE k > 'ab'", &["2"]);
    check(
        &w,
        "SELECT id, k || '!' FROM c WHERE k LIKE 'ab%' ORDER BY id",
        &["1|ab!", "2|abc!"],
    );
}

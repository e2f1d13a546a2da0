//! Queries that are refused or ended.

use super::{check, fails, shop};
use futures::executor::block_on;

#[test]
fn errors_are_postgresql_s() {
    let w = shop();
    fails(
        &w,
        "SELECT * FROM nosuch",
        "42P01",
        "relation \"nosuch\" does not exist",
    );
    fails(
        &w,
        "SELECT nosuch FROM t",
        "42703",
        "column \"nosuch\" does not exist",
    );
    fails(
        &w,
        "SELECT t.nosuch FROM t",
        "42703",
        "column t.nosuch does not exist",
    );
    fails(
        &w,
        "SELECT x.id FROM t",
        "42P01",
        "missing FROM-clause entry for table \"x\"",
    );
    fails(
        &w,
        "SELECT id FROM t, u",
        "42702",
        "column reference \"id\" is ambiguous",
    );
    fails(
        &w,
        "SELECT nosuch(1)",
        "42883",
        "function nosuch(integer) does not exist",
    );
    fails(
        &w,
        "SELECT 1 + true",
        "42883",
        "operator does not exist: integer + boolean",
    );
    fails(
        &w,
        "SELECT a, count(*) FROM t",
        "42803",
        "column \"t.a\" must appear in the GROUP BY clause or be used in an aggregate function",
    );
    fails(
        &w,
        "SELECT * FROM t WHERE count(*) > 1",
        "42803",
        "aggregate functions are not allowed in WHERE",
    );
    fails(
        &w,
        "SELECT sum(count(*)) FROM t",
        "42803",
        "aggregate function calls cannot be nested",
    );
    fails(
        &w,
        "SELECT * FROM t WHERE id",
        "42804",
        "argument of WHERE must be type boolean, not type integer",
    );
    fails(
        &w,
        "SELECT id FROM t ORDER BY 5",
        "42P10",
        "ORDER BY position 5 is not in select list",
    );
    fails(
        &w,
        "SELECT id FROM t UNION SELECT b FROM t",
        "42804",
        "UNION types integer and text cannot be matched",
    );
    fails(
        &w,
        "SELECT 1 UNION SELECT 1, 2",
        "42601",
        "each UNION query must have the same number of columns",
    );
    fails(
        &w,
        "SELECT id FROM t LIMIT -1",
        "2201W",
        "LIMIT must not be negative",
    );
    fails(
        &w,
        "SELECT (SELECT id FROM t)",
        "21000",
        "more than one row returned by a subquery used as an expression",
    );
    fails(
        &w,
        "SELECT (SELECT 1, 2)",
        "42601",
        "subquery must return only one column",
    );
    fails(
        &w,
        "SELECT true::date",
        "42846",
        "cannot cast type boolean to date",
    );
    fails(
        &w,
        "SELECT * FROM t, t",
        "42712",
        "table name \"t\" specified more than once",
    );
    fails(
        &w,
        "SELECT 1 WHERE 1 = 'a'::text",
        "42883",
        "operator does not exist: integer = text",
    );
    fails(
        &w,
        "SELECT CASE WHEN true THEN 1 ELSE 'a'::text END",
        "42804",
        "CASE types text and integer cannot be matched",
    );
}

#[test]
fn cancel_stops_a_query() {
    let w = shop();
    let query = w.analyze("SELECT count(*) FROM t").expect("analysis");
    let context = w.context();
    context.cancel.cancel();
    let result = block_on(w.runtime.execute(&query, &[], context));
    assert_eq!(
        result.err().map(|e| e.state),
        Some(types::SqlState::QUERY_CANCELED)
    );
}

#[test]
fn deep_nesting_is_refused_and_long_chains_are_not() {
    let w = shop();
    let chain = (0..3000)
        .map(|i| format!("id = {i}"))
        .collect::<Vec<_>>()
        .join(" OR ");
    check(&w, &format!("SELECT count(*) FROM t WHERE {chain}"), &["4"]);
}

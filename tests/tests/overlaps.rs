//! A probe of an index finds what a scan finds.
//!
//! The truth is `(condition)::int = 1`, which no planner looks into. `SEEDS=n` runs more.

use crate::gateways::{Client, World};

/// At SERIALIZABLE an index is searched in each loop, also where the table is small enough to be kept in memory.
const SETUP: &str = "CREATE EXTENSION btree_gist; CREATE EXTENSION ltree; CREATE EXTENSION cube; CREATE EXTENSION earthdistance;
    CREATE TYPE words AS RANGE (subtype = text); CREATE TYPE amounts AS RANGE (subtype = float8); SET phantom.executor = rows;
    SET default_transaction_isolation = serializable";

/// Values are expressions over `a`, `b`, `c` and `d`, which are drawn from `parts`. Of `a` and `b`, `low` is the lesser and `high` the greater,
/// or NULL. `ends` says which bounds a range includes; `n` is below 1,000.
struct Case {
    parts: &'static str,
    value: &'static str,
    /// With the operators that take the value on their left and this on their right. Empty for another such value.
    arguments: &'static [(&'static str, &'static str)],
    excludes: bool,
}

const COORDINATES: &str =
    "('{NaN,Infinity,-Infinity,1e300,-1e13,1e13,1e9,-0,0,5e-7,-5e-7,1,1.0000009}'::float8[]
    || ARRAY(SELECT (g ^ 3 / 999)::float8 FROM generate_series(-30, 30) g))";

const CASES: &[Case] = &[
    Case {
        parts: "ARRAY(SELECT g * g * g FROM generate_series(-20, 20) g)",
        value: "CASE WHEN n < 300 THEN int4range(low, high, ends) ELSE int4range(a, a + n % 9, ends) END",
        arguments: &[
            ("", "&& @> <@ -|- ="),
            ("a", "@>"),
            (
                "int4multirange(int4range(low, high), int4range(c, c + 1))",
                "&& @> <@ -|-",
            ),
        ],
        excludes: true,
    },
    Case {
        parts: "'{-infinity,infinity,1969-12-31,1970-01-01,2026-01-01,2026-01-01 00:00:00.000001,2026-01-02,9999-12-31}'::timestamptz[]",
        value: "tstzrange(low, high, ends)",
        arguments: &[("", "&& @> <@"), ("a", "@>")],
        excludes: true,
    },
    Case {
        parts: "'{NaN,Infinity,-Infinity,0,-0.01,-1,-1.5,1,1.0,1.00000000000000000000000000000000000001,99,100,1e50}'::numeric[]",
        value: "nummultirange(numrange(low, high, ends)) - nummultirange(numrange(least(c, d), greatest(c, d)))",
        arguments: &[("", "&& @> <@ -|- ="), ("a", "@>")],
        excludes: false,
    },
    Case {
        parts: "ARRAY['', 'a', 'ab', 'B', 'é', repeat('x', 20), repeat('x', 21)]",
        value: "words(low, high, ends)",
        arguments: &[("", "&&"), ("a", "@>")],
        excludes: false,
    },
    Case {
        parts: COORDINATES,
        value: "amounts(low, high, ends)",
        arguments: &[("", "<@"), ("a", "@>")],
        excludes: true,
    },
    Case {
        parts: "'{0.0.0.0,10.0.0.0,10.1.0.0,128.0.0.0,255.255.255.0,::,::10.0.0.0,a00::,ffff::}'::inet[]",
        value: "set_masklen(a + n % 256, CASE WHEN n < 200 THEN n % 33 ELSE masklen(a) - n % 9 END)",
        arguments: &[("", "&& >> >>= << <<=")],
        excludes: true,
    },
    Case {
        parts: "'{10.0.0.0,10.1.0.0,::}'::inet[]",
        value: "set_masklen(a + n, masklen(a) - n % 13)::cidr",
        arguments: &[("", "<<="), ("a + n", ">>=")],
        excludes: false,
    },
    Case {
        parts: "ARRAY['a', 'a', 'a-', 'a_', 'é']",
        value: "array_to_string((ARRAY[a, b, c, d])[1:n % 5], '.')::ltree",
        arguments: &[
            ("", "@> <@"),
            (
                "(a || (ARRAY['', '*', '@', '|é', '{0,1}'])[1 + n % 5] || '.' || b || '.*')::lquery",
                "~",
            ),
        ],
        excludes: false,
    },
    Case {
        parts: COORDINATES,
        value: "point(a, b)",
        arguments: &[
            ("box(point(a, b), point(c, d))", "<@"),
            ("circle(point(a, b), abs(c))", "<@"),
        ],
        excludes: false,
    },
    Case {
        parts: "'{NaN,Infinity,0,9e-7,1,0.9999991}'::float8[]",
        value: "point(a, b)",
        arguments: &[("", "~=")],
        excludes: false,
    },
    Case {
        parts: COORDINATES,
        value: "box(point(a, b), point(a + c, b + d))",
        arguments: &[("", "&& @> <@"), ("point(a, b)", "@>")],
        excludes: false,
    },
    Case {
        parts: COORDINATES,
        value: "circle(point(a, b), abs(c))",
        arguments: &[("", "&& @>")],
        excludes: false,
    },
    Case {
        parts: COORDINATES,
        value: "format('(%s,%s),(%s,%s),(%s,%s)', a, b, c, d, a, d)::polygon",
        arguments: &[("", "&&"), ("point(a, b)", "@>")],
        excludes: false,
    },
    Case {
        parts: COORDINATES,
        value: "cube((ARRAY[a, b, c, d])[1:n % 5], (ARRAY[d, c, a, b])[1:n % 5])",
        arguments: &[("", "&& @> <@ =")],
        excludes: false,
    },
    Case {
        parts: "ARRAY(SELECT g::float8 FROM generate_series(-90, 90, 5) g)",
        value: "ll_to_earth(a, 2 * b)",
        arguments: &[("earth_box(ll_to_earth(a, 2 * b), n * 4000)", "<@")],
        excludes: false,
    },
];

/// What is said of the column before the probed one.
const GROUPS: [&str; 5] = [
    "",
    "g = 1 AND",
    "g IN (0, 1) AND",
    "g IS NULL AND",
    "g > 0 AND",
];

#[tokio::test]
async fn probes_change_no_answer() {
    let seeds = std::env::var("SEEDS").map_or(1, |seeds| seeds.parse().expect("a number"));
    let world = World::new().await;
    let mut client = world.client(0).await;
    client.ok(SETUP).await;
    for seed in 0..seeds {
        for (turn, case) in (seed..).zip(CASES) {
            let columns = ["g, v", "v"][turn % 2];
            let index = format!("CREATE INDEX ON t USING gist ({columns})");
            case.compare(&mut client, &index, turn).await;
            if case.excludes {
                let class = if case.parts.contains("inet") {
                    "inet_ops"
                } else {
                    ""
                };
                let constraint = format!(
                    "TRUNCATE t; ALTER TABLE t ADD EXCLUDE USING gist (g WITH =, v {class} WITH &&)"
                );
                case.compare(&mut client, &constraint, turn).await;
            }
        }
    }
    world.end().await;
}

impl Case {
    /// A query for rows with these ids.
    fn rows(&self, value: &str, ids: &str, seed: usize) -> String {
        let number =
            |name: &str| format!("('x' || left(md5(id || '{name}{seed}'), 7))::bit(28)::int");
        let drawn = ["a", "b", "c", "d"]
            .map(|it| format!("p[1 + {} % cardinality(p)] AS {it}", number(it)));
        format!(
            "WITH drawn AS MATERIALIZED (SELECT id, {} % 1000 AS n, {} FROM generate_series({ids}) id, (SELECT {} AS p) p)
            SELECT id, nullif(id % 3, 2) AS g, CASE WHEN id <> 67 THEN {value} END AS v FROM (
                SELECT *, CASE WHEN n % 11 > 0 THEN least(a, b) END AS low, CASE WHEN n % 13 > 0 THEN greatest(a, b) END AS high,
                    (ARRAY['[]', '[)', '(]', '()'])[1 + n % 4] AS ends FROM drawn) named",
            number("n"),
            drawn.join(", "),
            self.parts
        )
    }

    async fn compare(&self, client: &mut Client, index: &str, seed: usize) {
        let [built, written] = ["1, 40", "41, 70"].map(|ids| self.rows(self.value, ids, seed));
        client
            .ok(&format!("CREATE TABLE t AS {built}; {index}"))
            .await;
        client
            .ok(&format!("INSERT INTO t {written} ON CONFLICT DO NOTHING"))
            .await;
        client
            .ok("DELETE FROM t WHERE id % 20 = 0; UPDATE t SET g = NULL WHERE id % 20 = 1")
            .await;
        let (mut found, mut turn) = (0, seed);
        for (argument, operators) in self.arguments {
            // Half of them are made of the same parts as a stored value.
            let rows = self.rows(
                if argument.is_empty() {
                    self.value
                } else {
                    argument
                },
                "66, 75",
                seed,
            );
            client
                .ok(&format!(
                    "CREATE TABLE q AS SELECT id AS number, v AS x FROM ({rows}) made"
                ))
                .await;
            for operator in operators.split(' ') {
                turn += 1;
                let condition = format!("{} v {operator} x", GROUPS[turn % GROUPS.len()]);
                let [tried, truth] = ["", "::int = 1"].map(|test| {
                    format!("SELECT x::text, ARRAY(SELECT id FROM t WHERE ({condition}){test} ORDER BY id)::text FROM q ORDER BY number")
                });
                let about = format!("{condition} of {} after {index}", self.value);
                let plan = client.ok(&format!("EXPLAIN {tried}")).await;
                let probes = |line: &String| line.contains("Index Cond") && line.contains("t.v");
                assert!(
                    operator == "=" || plan.iter().any(probes),
                    "{about}: {plan:#?}"
                );
                let plan = client.ok(&format!("EXPLAIN {truth}")).await;
                assert!(!plan.iter().any(probes), "the truth is no scan: {plan:#?}");
                let rows = client.ok(&tried).await;
                assert_eq!(rows, client.ok(&truth).await, "{about}");
                found += rows.iter().filter(|it| !it.ends_with("{}")).count();
            }
            client.ok("DROP TABLE q").await;
        }
        assert!(found > 0, "nothing was found of {}", self.value);
        client.ok("DROP TABLE t").await;
    }
}

#[tokio::test]
async fn a_snapshot_may_have_rows_that_a_constraint_keeps_apart() {
    let world = World::new().await;
    let (mut a, mut b) = world.clients().await;
    a.ok("CREATE TABLE t (id int, r int4range, EXCLUDE USING gist (r WITH &&)); INSERT INTO t VALUES (1, '[0,100)')").await;
    a.ok("BEGIN ISOLATION LEVEL REPEATABLE READ; SET phantom.executor = rows; TABLE t")
        .await;
    b.ok("DELETE FROM t").await;
    a.ok("INSERT INTO t VALUES (2, '[10,20)')").await;
    assert_eq!(a.ok("SELECT id FROM t WHERE r @> 50").await, ["1"]);
    a.ok("COMMIT").await;
    world.end().await;
}

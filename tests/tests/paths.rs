//! Whatever index a statement takes, it finds the rows of its condition: when it reads, locks or changes them.
//!
//! The truth is `(condition)::int = 1`, which no planner looks into. `SEEDS=n` runs more.

use crate::executors::Generator;
use crate::gateways::Client;
use sql::instance::{Instance, InstanceOptions};

const SEEDS: u64 = 60;
/// Of each prepared statement: a plan that was kept must not outlive what it assumes.
const EXECUTIONS: usize = 3;

/// Each with the locale of its database.
const LAYOUTS: [(&str, &str); 3] = [
    ("", "C"),
    (
        "PARTITION BY RANGE (id);
         CREATE TABLE low PARTITION OF t FOR VALUES FROM (0) TO (50);
         CREATE TABLE high PARTITION OF t DEFAULT",
        "C",
    ),
    ("; CREATE INDEX ON t (name varchar_pattern_ops)", "en_US"),
];

/// The times lie around Berlin's changes of the clocks.
const FILL: &str = "
    INSERT INTO t SELECT g, nullif(g * 7 % 31, 3), nullif(g % 6, 4), 'c' || g % 20, (ARRAY['N', 'n', 'n_', 'n%'])[1 + g % 4] || g % 9,
        (ARRAY['2024-03-31', '2024-10-27'])[1 + g % 2]::timestamp + nullif(g, 9) * interval '150 seconds', date '2024-03-20' + g % 20
    FROM generate_series(0, 119) g;
    INSERT INTO t (id, at, day) VALUES (200, 'infinity', 'infinity'), (201, '-infinity', '-infinity');
    CREATE INDEX ON t (a); CREATE INDEX ON t (b DESC NULLS LAST, a); CREATE INDEX ON t (code); CREATE INDEX ON t (name);
    CREATE INDEX ON t (lower(name)); CREATE INDEX ON t (at); CREATE INDEX ON t (day); CREATE INDEX ON t (a DESC) WHERE b IN (1, 2);
    CREATE INDEX ON t (at) WHERE b = ANY ('{0,1}'::smallint[]::int[]);
    ANALYZE t;
    SET TimeZone = 'Europe/Berlin'";

const TERMS: &[&str] = &[
    "[id|a|a|b] [=|=|<|>=] [#|$1|$2]",
    "([$1|$2] IS [|NOT] NULL OR [id|a|b] [=|>] [$1|$2])",
    "[$1 > #|$2 IS NULL|NULL::bool]",
    "[a|b] = coalesce($1, [a|b|$2, a])",
    "CASE $2 WHEN # THEN a = $1 WHEN [b|#] THEN true ELSE b = # END",
    "CASE WHEN $1 > # THEN a = $1 [|WHEN b = # THEN true] [|ELSE b = $2|ELSE true] END",
    "(b, a) [<|>|>=] ($1, $2)",
    "b = ANY ($4)",
    "[a|b|at|lower(name)] IS NOT NULL",
    "[$1 IN (a, id)|b IN ($2)]",
    "[b = ANY ($4)|b IN ($1, #, #, 99999)] AND a [= $2|IS NULL|IN (#, $2, $2, 1#)|= ANY ($4)|> $2|BETWEEN $1 AND 2#|< 5000000000]",
    "[(b, a)|(a, b)|(id, a)] IN (($1, $2), (#, #), (#, 1#), ($1, #))",
    "[at|at|day] [<|<=|=|>|>=] [$3|$3|$3::timestamp]",
    "[at|day] BETWEEN $3 AND $3 + interval '#0 minutes'",
    "(at, id) [<|>] ($3, #0)",
    "[name|name|lower(name)] [<|>=|=|~<~] ['n#'|'N#'|concat('N', $1)]",
    "[(name, id) > ('N#', $1)|code < 'C#'|name BETWEEN 'n_' AND 'N#']",
    "code = ('c' || $1)::varchar",
    "[starts_with(name, 'n_')|starts_with(name, concat('n', $1))|name LIKE 'n!%%' ESCAPE '!'|name LIKE 'n_#' ESCAPE '']",
    "[name|lower(name)] [~|~|~*|!~] ['^n#'|'^n#+$'|'^N#?#'|'n#'|'(?i)^n#'|'^(n)#*'|concat('^n', $1)]",
    "[a <& int4range($1, $1 + #)|int4range($2, NULL) &> a|at <& tsrange($3::timestamp, NULL)|day <& daterange(NULL, $3::date)]",
    "[|NOT] EXISTS (SELECT FROM (VALUES (1), (#)) v (x) WHERE x = a)",
];

const SHAPES: &[&str] = &[
    "_",
    "_ AND _",
    "_ OR _",
    "_ AND (_ OR _)",
    "_ AND _ OR _ OR _",
];

const ORDERS: &[&str] = &[
    "[id|a, id|at, id|a DESC, id DESC|b DESC NULLS LAST, a, id]",
    "[name, id|name DESC, id DESC|lower(name), id|lower(name) DESC, id DESC|CASE WHEN $1 > 2 THEN a END, coalesce($2, b), id]",
];

const ARGUMENTS: &str = "[#|#|NULL], [#|#|NULL], ['2024-03-31 00:#0Z'|'2024-03-31 01:#0Z'|'2024-10-27 00:#0Z'|'2024-10-27 01:#0Z'|\
    '2024-03-30 23:00Z'|'infinity'|'-infinity'], ['{1,2}'|'{#,1}'|'{#,NULL}'|'{}']";

/// With `_` for the condition and `~` for the order.
const STATEMENTS: &[&str] = &[
    "SELECT id FROM t WHERE _ ORDER BY ~ [|LIMIT #]",
    "SELECT id FROM t WHERE _ ORDER BY ~ [|LIMIT 1|LIMIT # OFFSET 1] FOR UPDATE [|SKIP LOCKED]",
    "SELECT id FROM t WHERE (b, a, id) [<|<=|>|>=] ($1, $2 * 5, #0) [||AND (_)] ORDER BY [b DESC NULLS LAST, a, id|b NULLS FIRST, a DESC, id DESC] LIMIT #5 [|FOR UPDATE]",
    "SELECT min([a|b|name]), max([id|at|b|name]) FROM t WHERE _",
    "UPDATE t SET a = b, b = a WHERE _ RETURNING id, a",
    "DELETE FROM t WHERE [_|ctid IN (SELECT ctid FROM t WHERE _ ORDER BY id LIMIT #)] RETURNING id",
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn indexes_change_no_answer() {
    let seeds = std::env::var("SEEDS").map_or(SEEDS, |seeds| seeds.parse().expect("a number"));
    for (number, (layout, locale)) in (0..).zip(LAYOUTS) {
        let (_store, mut client) = database(locale).await;
        let columns = "id int PRIMARY KEY, a int, b int, code char(4), name varchar(9), at timestamp, day date";
        client
            .ok(&format!("CREATE TABLE t ({columns}) {layout}"))
            .await;
        client.ok(FILL).await;
        let mut found = 0;
        for seed in number * seeds..(number + 1) * seeds {
            found += compare(&mut client, Generator(seed)).await;
        }
        assert!(found > seeds, "only {found} executions had rows");
    }
}

#[tokio::test]
async fn keys_have_the_order_of_the_locale() {
    const TABLE: &str = r#"CREATE EXTENSION citext; CREATE EXTENSION pg_trgm;
        CREATE TABLE t (id text PRIMARY KEY, name varchar(40), code char(32), path text COLLATE "C", mail citext UNIQUE, n int);
        INSERT INTO t SELECT m, m, m, m, m, g FROM generate_series(1, 2000) g, md5(g::text) m;
        CREATE INDEX ON t (name); CREATE INDEX ON t (id text_pattern_ops); CREATE INDEX ON t (code); CREATE INDEX ON t (path);
        CREATE INDEX ON t (upper(name)); CREATE INDEX ON t (name COLLATE "C"); CREATE INDEX ON t USING gin (path gin_trgm_ops); ANALYZE t"#;
    let (_store, mut client) = database("en_US").await;
    client.ok(TABLE).await;
    let mut slow = Vec::new();
    for statement in [
        "SELECT n FROM t WHERE name = 'a'",
        "SELECT n FROM t WHERE id > 'A' ORDER BY id LIMIT 5",
        "SELECT n FROM t WHERE (name, id) > ('F', 'a') ORDER BY name, id LIMIT 5",
        "SELECT n FROM t WHERE code BETWEEN 'A0' AND 'A1' ORDER BY code",
        "SELECT n FROM t WHERE upper(name) < 'a' ORDER BY upper(name) DESC LIMIT 5",
        "SELECT a.n FROM t a JOIN t b ON b.id = a.name WHERE a.name > 'A' ORDER BY a.name LIMIT 5",
        "SELECT n FROM t WHERE id = (SELECT max(name) FROM t)",
        "SELECT n FROM t WHERE id LIKE 'ab%'",
        "SELECT n FROM t WHERE path LIKE 'ab%'",
        "SELECT n FROM t WHERE path LIKE '%abcd%'",
        "SELECT n FROM t WHERE name LIKE 'ab%'",
        "SELECT n FROM t WHERE (mail, id) > ('F', 'a') ORDER BY mail LIMIT 5",
        "DELETE FROM t WHERE name BETWEEN 'A0' AND 'A1'",
    ] {
        let plan = client.ok(&format!("EXPLAIN {statement}")).await.join("\n");
        if !plan.contains("Index Cond") && !statement.contains("LIKE")
            || plan.contains("Sort")
            || plan.contains("Seq Scan")
        {
            slow.push(format!("{statement}\n{plan}"));
        }
    }
    assert!(slow.is_empty(), "{}", slow.join("\n\n"));
}

async fn database(locale: &str) -> (std::sync::Arc<node::Store>, Client) {
    let store = node::testing::memory_store().expect("an empty store");
    let options = InstanceOptions::default();
    let coordinator = store.coordinator(options.transaction_limits());
    let instance = Instance::open(coordinator, node::testing::real_env(), options).await;
    let instance = instance.expect("a new catalog");
    let made = crate::slt::with_locale(&instance, locale).await;
    made.expect("a database");
    let client = Client::new(&instance, "phantom").await.expect("a session");
    (store, client)
}

/// Returns how many executions had rows.
async fn compare(client: &mut Client, mut dice: Generator) -> u64 {
    let shape = dice.one_of(SHAPES, 0);
    let condition = String::from_iter(shape.chars().map(|it| match it {
        // The generator takes `@` for a relation.
        '_' => dice.one_of(TERMS, 0).replace('&', "@"),
        other => other.into(),
    }));
    let (statement, order) = (dice.one_of(STATEMENTS, 0), dice.one_of(ORDERS, 0));
    let statement = statement.replace('~', &order);
    let tried = statement.replace('_', &condition);
    let truth = statement.replace('_', &format!("({condition})::int = 1"));
    let truth = truth.split(" FOR UPDATE").next().expect("a beginning");
    let types = "(int, int, timestamptz, int[])";
    let prepare = format!(
        "DEALLOCATE ALL; PREPARE by_rows {types} AS {tried}; PREPARE by_datafusion {types} AS {truth}"
    );
    client.ok(&prepare).await;
    let mut found = 0;
    for _ in 0..EXECUTIONS {
        let (arguments, mut answers) = (dice.one_of(&[ARGUMENTS], 0), Vec::new());
        for executor in ["rows", "datafusion"] {
            client
                .ok(&format!("BEGIN; SET phantom.executor = {executor}"))
                .await;
            let mut rows = client
                .ok(&format!("EXECUTE by_{executor} ({arguments})"))
                .await;
            client.ok("ROLLBACK").await;
            if statement.contains("RETURNING") {
                rows.sort();
            }
            answers.push(rows);
        }
        assert_eq!(answers[0], answers[1], "{tried} with {arguments}");
        found += u64::from(!answers[0].is_empty());
    }
    found
}

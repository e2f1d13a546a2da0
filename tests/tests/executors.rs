//! Random queries of all shapes give the same rows on the row executor and in DataFusion.
//!
//! Each query has two integer columns, `a` and `b`, so that any can stand in the FROM of any other. `SEEDS=n` runs more.

use crate::slt::Client;
use sql::instance::{Instance, InstanceOptions};
use sqllogictest::{AsyncDB, DBOutput};

const SEEDS: u64 = 400;
const PATIENCE: std::time::Duration = std::time::Duration::from_secs(120);

/// The same columns with a primary key, with indexes, without either, and with a unique key.
const TABLES: &str = "
    CREATE TABLE keyed (a int PRIMARY KEY, b int);
    CREATE TABLE indexed (id serial PRIMARY KEY, a bigint, b smallint);
    CREATE INDEX ON indexed (a);
    CREATE INDEX ON indexed (b DESC, a);
    CREATE TABLE heap (a int, b int);
    CREATE TABLE pairs (a int, b int, UNIQUE (a, b));
    INSERT INTO keyed SELECT g, nullif(g * 7 % 5, 3) FROM generate_series(0, 11) g;
    INSERT INTO indexed (a, b) SELECT nullif(g * 5 % 13, 2), nullif(g % 7, 4) FROM generate_series(1, 40) g;
    INSERT INTO heap SELECT nullif(g % 4, 1), nullif(g % 6, 5) FROM generate_series(1, 14) g;
    INSERT INTO pairs SELECT nullif(g / 3, 0), nullif(g % 3, 0) FROM generate_series(0, 15) g;
    CREATE FUNCTION twice(n bigint) RETURNS bigint LANGUAGE plpgsql AS 'BEGIN ASSERT true, ''so that it does not count as STABLE''; RETURN 2 * n; END';
    CREATE FUNCTION less(n bigint) RETURNS bigint LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT max(a) FROM keyed WHERE a < n); END';
    CREATE FUNCTION half(n bigint) RETURNS bigint LANGUAGE plpgsql IMMUTABLE AS 'BEGIN RETURN n / 2; END';
    CREATE FUNCTION below(n bigint) RETURNS bigint LANGUAGE plpgsql STABLE AS 'BEGIN RETURN (SELECT count(*) FROM keyed WHERE a < n); END'";

/// `@` is a relation, `?x` a condition on `x`, `#` a small number, and `[…|…]` one of these.
const QUERIES: &[&str] = &[
    "SELECT x.[a|b] a, y.[a|b] b FROM @ x [|LEFT|RIGHT] JOIN @ y ON x.[a|b] [=|=|=|<] y.[a|b] [|AND ?x|AND ?y] [|WHERE ?x|WHERE ?y]",
    "SELECT x.b a, z.b FROM @ x [|LEFT] JOIN @ y ON x.a = y.[a|b] [|LEFT] JOIN @ z ON z.a = [x|y].b WHERE [?x|?y|?z]",
    "SELECT x.a, y.b FROM @ x [|LEFT] JOIN LATERAL (SELECT z.b FROM @ z WHERE z.a = x.[a|b] ORDER BY 1 [|DESC] LIMIT #) y ON [true|y.b > #]",
    "SELECT x.a, y.b FROM @ x [|LEFT] JOIN LATERAL (SELECT [DISTINCT z.b|z.b|row_number() OVER ()|count(*)|max(z.b) + count(*)|abs(count(*))|# + 0 * count(*)] b \
     FROM @ z WHERE z.a [=|=|>] x.a) y ON [true|y.b > #]",
    "SELECT x.a, y.b FROM @ x [|LEFT] JOIN LATERAL (SELECT [count(*)|#] b, min(z.b) FROM @ z WHERE z.a [=|=|<] x.b [|GROUP BY z.b] [|HAVING count(*) > #]) y ON true",
    "SELECT x.a, x.b FROM @ x WHERE [|x.a = # OR] [EXISTS|NOT EXISTS|x.b IN|# IN] (SELECT count(*) FROM @ y WHERE y.a [=|=|>] x.a [|GROUP BY y.b] [|HAVING count(*) < #])",
    "SELECT x.a, x.b FROM @ x WHERE ?x [AND|OR] [|NOT] EXISTS (SELECT 1 FROM @ y WHERE y.[a|b] [=|=|>] x.a [|AND ?y|AND y.b <> x.b])",
    "SELECT x.a, x.b FROM @ x WHERE x.[a|b] [IN|IN|NOT IN|> ALL|<= ANY] (SELECT y.a FROM @ y WHERE [?y|y.b = x.b])",
    "SELECT x.a, (SELECT [count(*)|max(y.b)|min(y.a)] FROM @ y WHERE [y.a = x.a|?y]) b FROM @ x",
    "SELECT x.a, [count(*)|count(DISTINCT x.b)|sum(x.b)::int|max(x.b) FILTER (WHERE ?x)] b FROM @ x GROUP BY x.a [|HAVING count(*) > #]",
    "SELECT x.a, [row_number()|rank()|dense_rank()|count(x.b)|lag(x.b)|last_value(x.b)] OVER (PARTITION BY x.a ORDER BY x.b [|DESC] \
     [|ROWS BETWEEN # PRECEDING AND # FOLLOWING]) b FROM @ x",
    "SELECT [DISTINCT|DISTINCT ON (x.a)] x.a, x.b FROM @ x ORDER BY 1 [|DESC], 2",
    "SELECT x.a, x.b FROM @ x [|WHERE ?x] ORDER BY [1, 2|1 DESC, 2|2 DESC, 1|2 NULLS FIRST, 1 DESC] LIMIT # + 1 [|OFFSET #]",
    "SELECT x.a, x.b FROM @ x [UNION|INTERSECT|EXCEPT] [|ALL] SELECT y.b, y.a FROM @ y WHERE ?y",
    "SELECT coalesce(x.a, #) a, [#|x.b + 1] b FROM @ x WHERE ?x AND ?x",
    "SELECT x.a, y.b FROM @ x, [generate_series(x.b, #)|(VALUES (#), (#), (NULL))] y (b)",
    "WITH w AS (SELECT x.a, x.b FROM @ x WHERE ?x) SELECT y.a, z.b FROM w y JOIN w z ON y.b = z.a",
    "WITH RECURSIVE r AS (SELECT # a, 0 b UNION [|ALL] SELECT x.b, r.b + 1 FROM r JOIN pairs x ON x.a = r.a WHERE r.b < 3) SELECT a, b FROM r",
    "SELECT [x|y].a, [x|y].b FROM @ x FULL JOIN @ y ON x.[a|b] = y.[a|b] [|AND ?x|AND ?y] [||WHERE ?x|WHERE ?y]",
    "SELECT x.a, [x.b|count(*)|count(DISTINCT x.b)|grouping(x.b, x.a)|bit_xor(x.b) FILTER (WHERE ?x)] b FROM @ x [|WHERE ?x] \
     GROUP BY [ROLLUP (x.a, x.b)|CUBE (x.a, x.b)|x.a, ROLLUP (x.b)|GROUPING SETS (x.a, x.b, ())]",
    "SELECT x.a, [ntile(# + 1)|nth_value(x.b, # + 1)] OVER (PARTITION BY x.a ORDER BY x.b [|DESC] [|ROWS BETWEEN # PRECEDING AND # FOLLOWING]) b FROM @ x",
    "SELECT x.a, ([mode()|percentile_disc(0.#)|10 * percentile_cont(0.5)] WITHIN GROUP (ORDER BY x.b [|DESC]))::int b FROM @ x GROUP BY x.a",
    "SELECT x.a, x.b FROM @ x ORDER BY [1, 2|2 DESC, 1] [LIMIT|OFFSET|LIMIT # OFFSET] (SELECT [count(*)|max(y.b)] FROM keyed y WHERE ?y)",
    "SELECT x.a, x.b FROM @ x WHERE [(x.a, x.b) NOT|NOT (x.b, x.a)] IN (SELECT y.a, y.b FROM @ y WHERE ?y)",
];

/// Aggregates, frames, sets and limits that the row executor has its own ways for.
const REWRITTEN: &[&str] = &[
    "SELECT x.a, [count(*)|sum(x.a)::int|sum(x.b::numeric(9, 1))::int|max(x.a) FILTER (WHERE ?x)|last_value(x.b)|regr_avgx(x.a, x.b)::int] \
     OVER ([|PARTITION BY x.a] ORDER BY x.b [|DESC] [|NULLS FIRST] [RANGE|GROUPS] BETWEEN [# PRECEDING|CURRENT ROW|UNBOUNDED PRECEDING] \
     AND [# FOLLOWING|CURRENT ROW] [||EXCLUDE CURRENT ROW|EXCLUDE GROUP|EXCLUDE TIES]) b FROM @ x",
    "SELECT x.a, y.[b|n::int] b FROM @ x [|LEFT] JOIN LATERAL generate_series(x.b, #) WITH ORDINALITY y (b, n) ON [true|y.n > #]",
    "SELECT x.a, (SELECT count([*|y.a|z.b])::int FROM (SELECT * FROM @ y WHERE y.a [=|>] x.a) y FULL JOIN (SELECT * FROM @ z WHERE [?z|z.b = x.b]) z \
     ON y.b = z.a [|AND y.a IN (SELECT a FROM keyed)]) b FROM @ x",
    "SELECT x.a, x.b FROM (SELECT a, b FROM @ y [|WHERE ?y] UNION ALL SELECT [a, b|b, a|a, a|#, b] FROM @ z) x [|WHERE ?x] \
     ORDER BY [1, 2|1 DESC, 2|2 NULLS FIRST, 1 DESC] LIMIT # [|OFFSET #]",
    "SELECT x.a, y.b FROM @ x LEFT JOIN LATERAL (SELECT b FROM (SELECT a, b FROM pairs UNION ALL SELECT b, a FROM keyed) z \
     WHERE z.a [=|>] x.a ORDER BY 1 [|DESC] LIMIT # [|OFFSET #]) y ON true",
    "SELECT x.a, [json_agg|jsonb_agg](DISTINCT [x.b|x.b ORDER BY x.b DESC|(x.b, x.a)|to_jsonb(x.b)]) [|FILTER (WHERE ?x)] FROM @ x GROUP BY 1",
];

/// Computed columns, unread joins and conditions that the row executor moves, drops or derives.
const LAYERED: &[&str] = &[
    "SELECT x.a, y.b FROM @ x [|LEFT|RIGHT] JOIN (SELECT [z.a|z.a + 1|z.a::bigint|#] a, [z.b * 2|coalesce(z.b, #)|#|(SELECT max(b) FROM heap WHERE a = z.b)] b \
     FROM @ z [|LEFT] JOIN @ w ON w.a = z.b) y ON y.a = x.a [|WHERE ?x|WHERE ?y] [|ORDER BY 1, 2 LIMIT #|ORDER BY 2, 1 LIMIT #]",
    "SELECT x.a, x.b FROM @ x LEFT JOIN @ y ON y.a = [x.a|x.b|y.b] [|AND y.b = x.b|AND y.b IS NULL] [|LEFT JOIN keyed z ON z.a = y.b]",
    "SELECT x.a, y.b FROM @ x LEFT JOIN @ y ON y.a = x.a WHERE [|NOT] ([?y|abs(y.b) > #|coalesce(y.b, #) > 2|y.b = ANY ('{}')|x.b BETWEEN # AND y.b] [|OR ?y|OR ?x|AND ?x]) \
     [||IS TRUE|IS NOT TRUE|IS FALSE|IS NOT FALSE|IS NULL|IS NOT NULL]",
    "SELECT x.a, y.b FROM @ x [|LEFT] JOIN @ y ON y.a = x.b WHERE ?x AND ?y [|AND x.a = y.b] OR [|x.a = y.b AND] ?y AND ?x",
    "SELECT x.a, x.b FROM @ x WHERE x.[a|b] [=|<] (SELECT b FROM keyed WHERE a = #) [|OR x.a = (SELECT #)]",
    "SELECT y.a, y.b FROM @ x, @ y WHERE x.a = # AND y.[a|b] [=|>] x.b ORDER BY [1, 2|2 DESC, 1|y.a + 1, 2] LIMIT #",
    "SELECT x.a, x.b FROM (SELECT a, b FROM @ y UNION ALL SELECT [a, b|#, a] FROM @ z) x LEFT JOIN @ w ON w.a = x.b [|WHERE ?x|WHERE ?w] ORDER BY 1, 2 LIMIT #",
    "SELECT x.a, x.b FROM [@|(SELECT g a, g % 3 b FROM generate_series(1, 7) g)] x ORDER BY [-x.a|x.a + 1|x.b * 2], -x.a, -x.b LIMIT #",
    "SELECT [min|max]([x.a|x.b|x.a + 1]) FROM [@|(SELECT a, b FROM @ y UNION ALL SELECT b, a FROM @ z)] x [|WHERE ?x]",
    "SELECT x.a, y.b FROM @ x JOIN @ y ON y.a = x.a AND [y.b IN|EXISTS|NOT EXISTS] (SELECT z.a FROM @ z WHERE [?z|z.b = x.b])",
];

/// The row executor runs their bodies, and DataFusion calls them.
const FUNCTIONS: &str = "
    CREATE FUNCTION above(n bigint) RETURNS SETOF pairs LANGUAGE sql STABLE AS 'SELECT * FROM pairs WHERE n IS NULL OR a > n';
    CREATE FUNCTION top(n bigint) RETURNS TABLE (a int, b bigint) LANGUAGE sql AS 'SELECT a, n FROM indexed WHERE b = n ORDER BY 1 LIMIT 2';
    CREATE FUNCTION totals(n bigint) RETURNS TABLE (a bigint, b int) LANGUAGE sql STRICT AS 'SELECT count(*), 1 FROM above(n)';
    CREATE FUNCTION partner(n bigint) RETURNS int LANGUAGE sql AS 'SELECT b FROM keyed WHERE a = n';
    CREATE FUNCTION tally(n bigint) RETURNS int LANGUAGE sql STABLE STRICT AS 'SELECT count(n) FROM heap WHERE partner(a) < n'";

const WITH_FUNCTIONS: &[&str] = &[
    "SELECT x.a, y.a, y.b FROM @ x [|LEFT] JOIN [above|top|totals]([x.a|x.b + 1|#|NULL|partner(x.b)]) y ON [true|?y|x.b = y.a] [|WHERE ?x|WHERE ?y]",
    "SELECT x.a, count(x) FROM [above|top|totals](#) x WHERE ?x GROUP BY 1",
    "SELECT x.a, [partner|tally]([x.b|#|tally(y.a)]) FROM @ x [|LEFT] JOIN keyed y ON y.a = [x.a|partner(x.b)] WHERE [?x|tally(y.b) > #]",
    "SELECT x.a, x.b FROM @ x WHERE [EXISTS|x.a IN|x.a NOT IN] (SELECT y.a FROM [above|top|totals]([x.b|#]) y WHERE ?y)",
];

/// With volatile calls. Their values make no difference, unless one is made twice.
const VOLATILE: &[&str] = &[
    "SELECT x.a, y.b FROM @ x JOIN @ y ON x.a = y.b [AND|WHERE] ?x AND [random() < 1|y.a + random() >= #|clock_timestamp() >= now()]",
    "SELECT x.a, count(DISTINCT x.r) b FROM (SELECT x.a, [random()|gen_random_uuid()] r FROM @ x) x [|LEFT|RIGHT|FULL] JOIN @ y ON x.a = y.b GROUP BY 1",
    "WITH w AS (SELECT x.a, x.b, gen_random_uuid() r FROM @ x) SELECT y.a, z.b FROM w y JOIN w z USING (r) WHERE ?y",
    "SELECT count(*) FROM keyed x WHERE x.a [IN|NOT IN] (SELECT y.a FROM keyed y WHERE ?y ORDER BY random() LIMIT #)",
    "SELECT x.a, CASE WHEN random() < 0.5 THEN (SELECT max(y.b) FROM keyed y WHERE y.a = x.a) ELSE (SELECT min(y.b) FROM keyed y WHERE y.a = x.a) END b FROM @ x",
    "SELECT count(*) FROM (SELECT * FROM keyed ORDER BY b LIMIT # OFFSET floor(random() * [#|(SELECT #)])) x",
];

/// Steps that only DataFusion has, over subplans that the row executor runs.
const OVER_SUBPLANS: &[&str] = &[
    "SELECT x.a, length(json_object_agg(DISTINCT 1, y.b)::text) b FROM @ x [|LEFT] JOIN @ y ON x.a = y.[a|b] WHERE ?x GROUP BY 1",
    "SELECT x.a, y.b FROM (SELECT * FROM @ x WHERE ?x) x FULL JOIN (SELECT * FROM @ y WHERE ?y) y ON x.a = y.a AND random() < 1",
    "SELECT twice(x.a) a, y.b FROM @ x JOIN @ y ON x.b = y.a WHERE ?x AND twice(y.b) + length(pg_sleep(0)::text) [>|<] # AND ?y",
    "SELECT x.a, twice(x.b) + length(pg_sleep(0)::text) b FROM @ x WHERE ?x AND EXISTS (SELECT 1 FROM @ y WHERE y.a = x.b) ORDER BY 1, 2 LIMIT # + 1",
];

/// With a routine that only computes, one that needs the session, a volatile one, and a volatile one that only reads.
const WITH_ROUTINES: &[&str] = &[
    "SELECT [twice|below](x.a) a, y.b FROM @ x [|LEFT] JOIN @ y ON x.b = y.a WHERE ?x ORDER BY x.a, 2 LIMIT # + 1",
    "SELECT c a, y.b FROM @ x CROSS JOIN [twice|below](x.a) c [|LEFT] JOIN @ y ON y.a = [c|x.b] WHERE ?x",
    "SELECT [half|below](x.a) a, y.b FROM @ x [|LEFT] JOIN @ y ON x.b = y.a WHERE ?x AND [half|below](y.b) [>|<] # AND ?y",
    "SELECT x.a, y.b FROM @ x JOIN @ y ON y.a = [half|below|less](x.b) WHERE ?x",
    "SELECT x.a, [half|below](x.b) b FROM @ x WHERE ?x AND EXISTS (SELECT 1 FROM @ y WHERE y.a = x.b) ORDER BY 1, 2 LIMIT # + 1",
    "SELECT x.a, (SELECT [sum|max]([twice|below](y.b)) [|FILTER (WHERE twice(y.a) > #)] FROM @ y WHERE y.a = x.b) b FROM @ x WHERE ?x",
    "SELECT x.a, x.b FROM @ x WHERE [|NOT] EXISTS (SELECT FROM @ y WHERE y.a = x.b AND [twice|below](y.b) > #) [|ORDER BY 1, 2 LIMIT # + 1 OFFSET #]",
    "SELECT x.a, y.b FROM @ x CROSS JOIN LATERAL (SELECT DISTINCT [twice|below](y.b) b FROM @ y WHERE y.a = x.b AND ?y) y WHERE ?x",
    "WITH w AS MATERIALIZED (SELECT [twice|below](x.a) a, x.b FROM @ x WHERE ?x) SELECT x.a, y.b FROM w x [|LEFT] JOIN w y ON x.b = y.b",
    "SELECT twice(u.a) a, count(*) b FROM (SELECT [twice|below](x.a) a FROM @ x WHERE ?x UNION [|ALL] SELECT twice(y.b) FROM @ y WHERE ?y) u GROUP BY u.a",
];

/// Locks and changes with joins. A row that several others match gets none of their values: any would be right.
const CHANGES: &[&str] = &[
    "SELECT x.a, x.b, y.b FROM [keyed|indexed|heap|pairs] x [|LEFT] JOIN @ y ON x.[a|b] = y.a [|WHERE ?x|WHERE ?y] \
     [|ORDER BY 1, 2, 3 LIMIT # + 1] FOR [UPDATE|SHARE] OF x [|SKIP LOCKED|NOWAIT]",
    "SELECT x.a, y.b FROM keyed x JOIN [indexed|heap|pairs] y ON x.[a|b] = y.a WHERE [|NOT] EXISTS (SELECT FROM @ z WHERE z.a = y.b) FOR UPDATE [|SKIP LOCKED]",
    "UPDATE [keyed|indexed|heap] x SET b = x.b + # FROM @ y WHERE x.[a|b] [=|=|<] y.a [|AND ?x|AND ?y] RETURNING x.a, x.b",
    "UPDATE [keyed|indexed|heap] x SET b = y.b FROM (SELECT z.a, max(z.b) b FROM @ z GROUP BY 1) y WHERE x.[a|b] = y.a RETURNING x.a, x.b, y.a",
    "DELETE FROM [keyed|indexed|heap|pairs] x USING @ y [|LEFT] JOIN keyed z ON z.a = y.b WHERE x.[a|b] = [y|z].a [|AND ?x|AND ?z] RETURNING x.a, x.b",
    "DELETE FROM [keyed|indexed|heap|pairs] x WHERE [EXISTS|NOT EXISTS|x.b IN] (SELECT y.b FROM @ y WHERE y.a = x.a) RETURNING x.a, x.b",
    "INSERT INTO [heap|indexed|pairs] (a, b) SELECT x.a, y.b FROM @ x [|LEFT] JOIN @ y ON x.b = y.a WHERE ?x ON CONFLICT DO NOTHING RETURNING a, b",
];

const CONDITIONS: &[&str] = &[
    "t.[a|b] [=|=|<>|<|>=] #",
    "t.[a|b] IS [|NOT] NULL",
    "t.[a|b] [|NOT] IN (#, #, #)",
    "(t.a, t.b) [<|>|>=] (#, #)",
    "(t.a = # OR t.[a|b] = #)",
    "t.a BETWEEN # AND 9",
];

/// Texts from patterns: see [`QUERIES`].
pub struct Generator(pub u64);

impl Generator {
    pub fn below(&mut self, end: usize) -> usize {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % end
    }

    pub fn one_of(&mut self, patterns: &[&str], depth: usize) -> String {
        let (mut pattern, mut text) = (patterns[self.below(patterns.len())].chars(), String::new());
        while let Some(next) = pattern.next() {
            text += &match next {
                '#' => self.below(6).to_string(),
                '@' if self.below(3) < depth => format!("({})", self.one_of(QUERIES, depth - 1)),
                '@' => self.one_of(&["keyed", "indexed", "heap", "pairs"], 0),
                '?' => self
                    .one_of(CONDITIONS, 0)
                    .replace("t.", &format!("{}.", pattern.next().unwrap())),
                '[' => {
                    let choices: String = pattern.by_ref().take_while(|it| *it != ']').collect();
                    self.one_of(&choices.split('|').collect::<Vec<_>>(), depth)
                }
                other => other.into(),
            };
        }
        text
    }
}

async fn rows(client: &mut Client, executor: &str, sql: &str) -> Result<Vec<String>, String> {
    let changes = sql.contains("RETURNING");
    if changes {
        client.run("BEGIN").await.unwrap();
    }
    let sql = format!("SET phantom.executor = '{executor}'; {sql}");
    let answer = tokio::time::timeout(PATIENCE, client.run(&sql)).await;
    let answer = answer.unwrap_or_else(|_| panic!("it hangs: {sql}"));
    if changes {
        client.run("ROLLBACK").await.unwrap();
    }
    match answer {
        Ok(DBOutput::Rows { rows, .. }) => {
            let mut rows: Vec<String> = rows.iter().map(|row| row.join(" ")).collect();
            rows.sort();
            Ok(rows)
        }
        Ok(_) => Ok(Vec::new()),
        Err(error) => Err(error.to_string()),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_give_the_same_rows() {
    compare(TABLES, QUERIES, SEEDS, "Executor: rows").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn also_when_the_rows_lie_in_regions() {
    let mut tables =
        format!("{TABLES}; ALTER DATABASE phantom SET (phantom.regions = 'eu, us, asia')");
    for table in ["keyed", "indexed", "heap", "pairs"] {
        tables += &format!(
            "; ALTER TABLE {table} SET (locality = 'regional by row');
            UPDATE {table} SET phantom_region = (ARRAY['eu', 'us', 'asia'])[1 + coalesce(a + b, 0)::int % 3]"
        );
    }
    compare(&tables, QUERIES, SEEDS / 3, "Executor: rows").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn volatile_calls_are_made_as_often_as_written() {
    compare(TABLES, VOLATILE, SEEDS / 5, "Executor: rows").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn subplans_change_no_rows() {
    compare(TABLES, OVER_SUBPLANS, SEEDS / 3, "Subplan 1:").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn attempts_that_call_routines_change_no_rows() {
    compare(TABLES, WITH_ROUTINES, SEEDS / 6, "Executor: rows").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn limited_unions_and_distinct_json_give_the_same_rows() {
    compare(TABLES, REWRITTEN, SEEDS / 5, "Executor: rows").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rewritten_relations_give_the_same_rows() {
    let tables =
        format!("{TABLES}; CREATE INDEX ON indexed ((a + 1)); CREATE INDEX ON heap ((b * 2))");
    compare(&tables, LAYERED, SEEDS / 2, "Executor: rows").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn buckets_and_partitions_are_merged_in_order() {
    let tables = format!(
        "{TABLES};
        CREATE TABLE hashed (a int PRIMARY KEY, b int) WITH (sharding = 'hash', shards = 4);
        CREATE TABLE parted (a int PRIMARY KEY, b int) PARTITION BY HASH (a);
        CREATE TABLE even PARTITION OF parted FOR VALUES WITH (MODULUS 2, REMAINDER 0);
        CREATE TABLE odd PARTITION OF parted FOR VALUES WITH (MODULUS 2, REMAINDER 1);
        CREATE INDEX ON hashed (b, a); CREATE INDEX ON parted (b);
        INSERT INTO hashed SELECT g, nullif(g * 7 % 23, 3) FROM generate_series(0, 599) g;
        INSERT INTO parted SELECT * FROM hashed; ANALYZE"
    );
    let query = "SELECT x.a, x.b, y.b FROM [hashed|parted] x LEFT JOIN keyed y ON y.a = x.b [|WHERE x.a % 3 <> 1] \
        ORDER BY [1|1 DESC|2, 1|2 DESC, 1 DESC] LIMIT # + 1 OFFSET [#|1#]";
    // As in "Merge Append" and "merged".
    compare(&tables, &[query], SEEDS / 5, "erge").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bodies_give_the_rows_of_their_calls() {
    let tables = format!("{TABLES}; {FUNCTIONS}");
    compare(&tables, WITH_FUNCTIONS, SEEDS / 4, "Executor: rows").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_lock_and_change_the_same_rows() {
    compare(TABLES, CHANGES, SEEDS / 5, "Executor: rows").await;
}

/// `mark`: what EXPLAIN says where the row executor takes part.
async fn compare(tables: &str, queries: &[&str], seeds: u64, mark: &str) {
    let (store, options) = (
        node::testing::memory_store().unwrap(),
        InstanceOptions::default(),
    );
    let instance = Instance::open(
        store.coordinator(options.transaction_limits()),
        node::testing::real_env(),
        options,
    )
    .await
    .unwrap();
    let mut client = Client::new(&instance).await.unwrap();
    instance
        .cluster
        .get_or_init(|| std::sync::Arc::new(crate::locality::Nodes));
    client.run(tables).await.unwrap();
    let seeds = std::env::var("SEEDS").map_or(sim::share_of(seeds), |seeds| seeds.parse().unwrap());
    let (mut differences, mut by_rows) = (Vec::new(), 0);
    for seed in 0..seeds {
        let sql = Generator(seed).one_of(queries, seed as usize % 3);
        let plan = rows(&mut client, "rows", &format!("EXPLAIN {sql}"))
            .await
            .unwrap_or_default();
        by_rows += u64::from(plan.iter().any(|line| line.contains(mark)));
        let (one, other) = (
            rows(&mut client, "rows", &sql).await,
            rows(&mut client, "datafusion", &sql).await,
        );
        if one.is_err() || one != other {
            differences.push(format!(
                "seed {seed}: {sql}\n  rows: {one:?}\n  DataFusion: {other:?}"
            ));
        }
    }
    drop(client);
    store.shutdown().await;
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    assert!(
        by_rows >= seeds * 95 / 100,
        "the row executor ran only {by_rows} of {seeds} queries"
    );
}

//! Random changes from all regions do to a table that is regional by row what they do to a plain one.

use super::{REGIONS, World};
use crate::executors::Generator;
use crate::gateways::Client;
use bytes::Bytes;

const STEPS: u64 = 700;

/// `%` is the schema. In `spread` the column `phantom_region` is hidden, so it is always named.
const TABLES: &str = "
    CREATE SCHEMA %;
    CREATE TABLE %.p (a int PRIMARY KEY, b int UNIQUE, c int, phantom_region text NOT NULL DEFAULT phantom.gateway_region()) $;
    CREATE UNIQUE INDEX ON %.p (phantom_region, c) WHERE c > 3;
    CREATE INDEX ON %.p (c);
    CREATE TABLE %.q (a int REFERENCES %.p ON DELETE CASCADE ON UPDATE CASCADE, b int REFERENCES %.p (b) ON DELETE SET NULL,
        c int UNIQUE DEFERRABLE, phantom_region text NOT NULL DEFAULT phantom.gateway_region()) $;
    CREATE TABLE %.r (a int PRIMARY KEY DEFERRABLE, b int UNIQUE NULLS NOT DISTINCT, c int REFERENCES %.r (b) ON UPDATE RESTRICT,
        phantom_region text NOT NULL DEFAULT phantom.gateway_region(), EXCLUDE USING gist (int4range(a + b, a + b + 1) WITH &&) WHERE (b > 0)) $;
    CREATE UNIQUE INDEX ON %.r ((a - b)) INCLUDE (phantom_region)";

/// As in [`Generator`]; `~` is a region. No statement depends on the order of rows, not even for which error it gets.
const STATEMENTS: &[&str] = &[
    "INSERT INTO %.[p|p|q] (a, b, c) VALUES (#, [#|NULL], #)",
    "INSERT INTO %.[p|q] (a, b, c, phantom_region) VALUES (#, #, #, ~), (#, [#|NULL], #, ~)",
    "INSERT INTO %.p (a, b, c) VALUES (#, #, #) ON CONFLICT [DO NOTHING|(a) DO UPDATE SET b = excluded.b|(b) DO UPDATE SET phantom_region = ~]",
    "UPDATE %.p SET [a = #|b = #|c = #|phantom_region = ~|b = #, phantom_region = ~] WHERE [a|b] = # [|AND phantom_region = ~] RETURNING a, b, c",
    "UPDATE %.q SET phantom_region = ~ WHERE [a = #|c > #|phantom_region = ~]",
    "UPDATE %.p SET phantom_region = ~, c = NULL FROM %.q WHERE q.a = p.a AND q.c > #",
    "MERGE INTO %.p USING (VALUES (#)) v (i) ON a = i WHEN MATCHED THEN UPDATE SET phantom_region = ~ WHEN NOT MATCHED THEN INSERT (a) VALUES (i)",
    "DELETE FROM %.[p|q] WHERE [a = #|b = #|c = # AND phantom_region = ~]",
    "SELECT a, b, c, phantom_region FROM %.[p|q] WHERE [a = #|b = #|a IN (#, #, #)|b IN (#, #)|c < #] [|AND phantom_region = ~] [|FOR UPDATE]",
    "INSERT INTO %.p (a, b, phantom_region) VALUES (#, #, ~), (#, #, ~), (#, #, ~) ON CONFLICT [|(a)|(b)] DO NOTHING",
    "INSERT INTO %.r (a, b, c, phantom_region) VALUES (#, [#|#|NULL], [#|NULL], ~) [|ON CONFLICT (b) DO UPDATE SET phantom_region = ~]",
    "UPDATE %.r SET [a = #,|b = #,|c = #,|] phantom_region = ~ WHERE [a|b] = #",
    "[DELETE FROM %.r WHERE a = #|UPDATE %.r SET phantom_region = ~|SELECT a, b, c FROM %.r WHERE a = # OR b IS NULL]",
    "SELECT array_agg(a) FROM (SELECT a FROM %.p [|WHERE phantom_region = ~] ORDER BY [a|a DESC|b, a] LIMIT #) x",
    "SELECT q.c, p.phantom_region FROM %.q JOIN %.p ON [p.a = q.a|p.b = q.b] [|FOR UPDATE]",
];

/// Sorted rows, or the class of the error.
async fn outcome(client: &mut Client, sql: &str) -> Result<Vec<String>, String> {
    let rows = client.run(sql).await;
    let mut rows = rows.map_err(|error| error.state.as_str()[..2].to_owned())?;
    rows.sort();
    Ok(rows)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_statements_have_the_same_effects() {
    let world = World::new().await;
    let mut clients = Vec::new();
    for region in REGIONS {
        clients.push(world.client(region).await);
    }
    for (schema, options) in [
        ("plain", ""),
        ("spread", "WITH (locality = 'regional by row')"),
    ] {
        let tables = TABLES.replace('%', schema).replace('$', options);
        clients[0].ok(&tables).await;
    }
    let mut succeeded = 0;
    for step in 0..STEPS {
        let mut generator = Generator(step);
        let patterns = STATEMENTS.iter().map(|it| it.replace('~', "{region}"));
        let patterns: Vec<String> = patterns.collect();
        let mut sql = generator.one_of(&Vec::from_iter(patterns.iter().map(|it| &**it)), 0);
        while sql.contains("{region}") {
            sql = sql.replacen("{region}", &generator.one_of(&["'[eu|us|asia]'"], 0), 1);
        }
        let client = &mut clients[generator.below(3)];
        let executor =
            generator.one_of(&["SET phantom.executor = '[auto|auto|rows|datafusion]'"], 0);
        client.ok(&executor).await;
        let plain = outcome(client, &sql.replace('%', "plain")).await;
        let spread = outcome(client, &sql.replace('%', "spread")).await;
        assert_eq!(spread, plain, "step {step}: {executor}; {sql}");
        assert!(
            plain.as_ref().err().is_none_or(|class| class == "23"),
            "{sql}: {plain:?}"
        );
        succeeded += u64::from(plain.is_ok());
        let all = "SELECT 'p', a, b, c, phantom_region FROM %.p UNION ALL SELECT 'q', a, b, c, phantom_region FROM %.q
            UNION ALL SELECT 'r', a, b, c, phantom_region FROM %.r";
        let plain = outcome(client, &all.replace('%', "plain")).await;
        let spread = outcome(client, &all.replace('%', "spread")).await;
        assert_eq!(spread, plain, "after step {step}: {sql}");
    }
    assert!(succeeded > STEPS / 2, "only {succeeded} have succeeded");
    world.end().await;
}

async fn copy(client: &mut Client, sql: &str, data: String) -> Result<String, String> {
    let state = |error: types::Error| error.state.as_str().to_owned();
    let session = &mut client.session;
    let mut query = session.simple(sql);
    let begun = session.next_simple(&mut query).await;
    begun.expect("a statement").map_err(state)?;
    session
        .copy_in_data(Bytes::from(data))
        .await
        .map_err(state)?;
    let tag = session.copy_in_done().await.map_err(state)?;
    assert!(
        session.next_simple(&mut query).await.is_none(),
        "it commits"
    );
    Ok(tag)
}

/// As a dump is restored: the rows first, then the keys, which jobs add to a table of this size.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_are_copied_in_and_get_their_keys_afterwards() {
    let world = World::new().await;
    let mut us = world.client("us").await;
    us.ok("CREATE TABLE t (id int NOT NULL, phantom_region text NOT NULL, code int) WITH (locality = 'regional by row')")
        .await;
    let rows = (0..4500).map(|n| format!("{n}\t{}\t{n}\n", REGIONS[n % 3]));
    let named = "COPY t (id, phantom_region, code) FROM STDIN";
    assert_eq!(
        copy(&mut us, named, rows.collect()).await,
        Ok("COPY 4500".into())
    );
    let twin = copy(&mut us, "COPY t FROM STDIN", "3000\t3002\n".into()).await;
    assert_eq!(twin, Ok("COPY 1".into()));
    let keys = [
        "ALTER TABLE t ADD PRIMARY KEY (id)",
        "ALTER TABLE t ADD UNIQUE (code)",
    ];
    for key in keys {
        assert_eq!(us.fails(key).await, "23505", "{key}");
    }
    us.ok("DELETE FROM t WHERE id <> code").await;
    for key in keys {
        us.ok(key).await;
    }
    let regions = "SELECT phantom_region, count(*) FROM t GROUP BY 1 ORDER BY 1";
    assert_eq!(us.ok(regions).await, ["asia|1500", "eu|1500", "us|1500"]);
    let more = |last: &str| {
        (5000..5300)
            .map(|n| format!("{n}\t{n}\n"))
            .collect::<String>()
            + last
    };
    for last in ["3\t6000\n", "6000\t2\n", "5000\t6000\n"] {
        assert_eq!(
            copy(&mut us, "COPY t FROM STDIN", more(last)).await,
            Err("23505".into())
        );
    }
    assert_eq!(
        copy(&mut us, "COPY t FROM STDIN", more("")).await,
        Ok("COPY 300".into())
    );
    world.end().await;
}

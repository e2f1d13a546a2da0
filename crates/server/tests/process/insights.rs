//! Load that no split can spread is named, to those who may know, with a statement that runs.

use crate::cluster::{rpc_of, start, start_with, until};
use crate::node::{DEADLINE, Node, state};
use std::time::Instant;
use tokio_postgres::Client;

/// Runs `work` until `phantom.insights` has a row of this kind: its object, finding and statement.
async fn insight(client: &Client, kind: &str, work: &str) -> [String; 3] {
    let began = Instant::now();
    let query = "SELECT object, finding, statement FROM phantom.insights WHERE kind = $1";
    loop {
        for _ in 0..20 {
            client.batch_execute(work).await.expect("it runs");
        }
        if let Some(row) = client.query(query, &[&kind]).await.expect("a view").first() {
            return [0, 1, 2].map(|at| row.get::<_, Option<String>>(at).unwrap_or_default());
        }
        assert!(began.elapsed() < DEADLINE, "no {kind}");
    }
}

async fn text(client: &Client, query: &str) -> String {
    let row = client.query_one(query, &[]).await;
    row.expect("an answer").get(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hot_key_is_named_to_roles_that_may_read_it() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = Node::start(folder.path());
    let client = node.connect().await;
    let setup = r#"CREATE TABLE "Seats" (hall text, seat int, taken int, PRIMARY KEY (hall, seat));
        INSERT INTO "Seats" SELECT 'it''s', n, 0 FROM generate_series(1, 20) n;
        CREATE ROLE watcher; CREATE ROLE stranger; GRANT pg_read_all_stats TO watcher"#;
    client.batch_execute(setup).await.expect("a table");
    let work = r#"UPDATE "Seats" SET taken = taken + 1 WHERE hall = 'it''s' AND seat = 7"#;
    let [object, finding, statement] = insight(&client, "hot key", work).await;
    assert_eq!(object, r#"public."Seats""#);
    assert!(finding.starts_with("Row (hall, seat)=(it's, 7) takes"));

    let as_role = async |role: &str| {
        let role = format!("SET ROLE {role}");
        client.batch_execute(&role).await.expect("a role");
    };
    as_role("watcher").await;
    let work = r#"RESET ROLE; UPDATE "Seats" SET taken = 1 WHERE hall = 'it''s' AND seat = 7; SET ROLE watcher"#;
    let [_, finding, hidden] = insight(&client, "hot key", work).await;
    assert!(finding.starts_with("One row takes") && hidden.is_empty());
    as_role("stranger").await;
    let refused = client.batch_execute("TABLE phantom.insights").await;
    assert_eq!(state(&refused.expect_err("it may not")), "42501");
    as_role("NONE").await;

    client.batch_execute(&statement).await.expect("it runs");
    let loaded = "SELECT count(*) FROM phantom.shards WHERE id = 2 AND lease_load > 0";
    until(&client, loaded, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_that_grows_at_its_end_is_put_into_buckets_by_the_statement_offered() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = Node::start(folder.path());
    let client = node.connect().await;
    let setup = "CREATE TABLE log (id bigserial PRIMARY KEY, line text)";
    client.batch_execute(setup).await.expect("a table");
    let work = "INSERT INTO log (line) SELECT 'x' FROM generate_series(1, 20)";
    let [object, _, statement] = insight(&client, "growing end", work).await;
    assert_eq!(object, "public.log");
    client.batch_execute(&statement).await.expect("it runs");
    let sharding = "SELECT sharding FROM phantom.tables WHERE name = 'log'";
    assert_eq!(text(&client, sharding).await, "hash");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_strategy_is_chosen_in_sql() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = Node::start(folder.path());
    let client = node.connect().await;
    let shown = "SELECT strategy FROM phantom.balance";
    assert_eq!(text(&client, shown).await, "load");
    text(&client, "SELECT phantom.set_balance_strategy('Even')").await;
    let unknown = client.batch_execute("SELECT phantom.set_balance_strategy('odd')");
    assert_eq!(state(&unknown.await.expect_err("there is none")), "22023");
    assert_eq!(text(&client, shown).await, "even");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flag_that_differs_between_nodes_is_named() {
    let folder = tempfile::tempdir().expect("a folder");
    let [a, b] = ["a", "b"].map(|name| folder.path().join(name));
    let first = start(&a, "127.0.0.1:0", "");
    let _second = start_with(&b, "127.0.0.1:0", &rpc_of(&first), &["--gc-ttl=1h"]);
    let client = first.connect().await;
    let from = "FROM phantom.insights WHERE kind = 'differing flag'";
    until(&client, &format!("SELECT count(*) {from}"), 1).await;
    let found = text(&client, &format!("SELECT object || ': ' || finding {from}")).await;
    assert!(
        found.starts_with("--gc-ttl: It is 14400s at node 1; 3600s at node 2."),
        "{found}"
    );
}

//! A node that is its own foreign server. Definitions are in `tests/slt/foreign_tables.slt`.

use crate::node::{Node, start, state};
use tokio_postgres::{Client, SimpleQueryMessage};

/// The rows of the last query in a string, or the SQLSTATE.
async fn answer(client: &Client, sql: &str) -> String {
    let messages = match client.simple_query(sql).await {
        Ok(messages) => messages,
        Err(error) => return state(&error).to_owned(),
    };
    let mut rows = Vec::new();
    for message in messages {
        match message {
            SimpleQueryMessage::RowDescription(_) => rows.clear(),
            SimpleQueryMessage::Row(row) => {
                let values = (0..row.len()).map(|at| row.get(at).unwrap_or("NULL"));
                rows.push(Vec::from_iter(values).join(" "));
            }
            _ => {}
        }
    }
    rows.join("; ")
}

const SETUP: &str = "CREATE EXTENSION postgres_fdw; CREATE SERVER s FOREIGN DATA WRAPPER postgres_fdw;
    CREATE USER MAPPING FOR USER SERVER s; CREATE TABLE far (n int, name text); INSERT INTO far VALUES (1, 'one');
    CREATE FOREIGN TABLE f (id int OPTIONS (column_name 'n'), name text) SERVER s OPTIONS (table_name 'far')";

#[tokio::test(flavor = "multi_thread")]
async fn foreign_tables_answer_as_in_postgresql() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = Node::start(folder.path());
    let client = node.connect().await;
    let lines = include_str!("foreign_tables.txt").lines();
    let mut lines = lines
        .filter(|it| !it.is_empty() && !it.starts_with('#'))
        .peekable();
    while let Some(sql) = lines.next() {
        let wanted = lines
            .next_if(|it| it.starts_with("=> "))
            .map_or("", |it| &it[3..]);
        assert_eq!(answer(&client, sql).await, wanted, "{sql}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_foreign_server_is_asked_for_no_more_than_is_needed() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = Node::start(folder.path());
    let client = node.connect().await;
    assert_eq!(answer(&client, SETUP).await, "");
    for (query, remote) in [
        (
            "SELECT name FROM f WHERE id > 5 LIMIT 3",
            "SELECT name FROM public.far WHERE (n > 5) LIMIT 3",
        ),
        (
            "SELECT 1 FROM f WHERE name < 'b' LIMIT 3",
            "SELECT name FROM public.far",
        ),
    ] {
        let plan = answer(&client, &format!("EXPLAIN (COSTS OFF) {query}")).await + ";";
        assert!(plan.contains(&format!("Remote SQL: {remote};")), "{plan}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_that_has_succeeded_only_there_is_not_one_to_try_again() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = Node::start(folder.path());
    let client = node.connect().await;
    assert_eq!(answer(&client, SETUP).await, "");
    assert_eq!(answer(&client, "CREATE TABLE near (n int)").await, "");
    // The remote commit changes what the local transaction has read.
    let both = "BEGIN ISOLATION LEVEL SERIALIZABLE; INSERT INTO near SELECT n FROM far; INSERT INTO f VALUES (2); COMMIT";
    assert_eq!(answer(&client, both).await, "40003");
    assert_eq!(
        answer(
            &client,
            "SELECT count(*), (SELECT count(*) FROM near) FROM f"
        )
        .await,
        "2 0"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_copy_of_a_database_has_its_own_servers_and_mappings() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = Node::start(folder.path());
    let client = node.connect().await;
    for (sql, wanted) in [
        (SETUP, ""),
        ("CREATE DATABASE copy TEMPLATE phantom", ""),
        (
            "DROP EXTENSION postgres_fdw CASCADE; CREATE EXTENSION dblink",
            "",
        ),
        (
            "SELECT * FROM dblink('dbname=copy', 'SELECT name FROM f') r (name text)",
            "one",
        ),
        (
            "SELECT dblink_exec('dbname=copy', 'DROP EXTENSION postgres_fdw')",
            "2BP01",
        ),
    ] {
        assert_eq!(answer(&client, sql).await, wanted, "{sql}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn other_roles_get_in_by_a_password_and_never_by_the_link_of_a_superuser() {
    let home = tempfile::tempdir().expect("a folder");
    let (rules, folder) = (home.path().join("hba.conf"), home.path());
    std::fs::write(
        &rules,
        "host all app all scram-sha-256\nhost all all all trust\n",
    )
    .expect("the rules are written");
    let mut command = start(folder);
    command.arg("--hba-file").arg(&rules);
    let Ok(node) = Node::run(command, folder) else {
        panic!("the node does not start");
    };
    let client = node.connect().await;
    for (sql, wanted) in [
        (SETUP, ""),
        (
            r"CREATE ROLE app LOGIN PASSWORD 'it''s \ hers'; GRANT SELECT ON f, far TO app",
            "",
        ),
        (
            "DROP USER MAPPING FOR USER SERVER s; CREATE USER MAPPING FOR PUBLIC SERVER s OPTIONS (user 'phantom', password 'guess')",
            "",
        ),
        (
            "SELECT name FROM f; SET LOCAL ROLE app; SELECT name FROM f",
            "2F003",
        ),
        (
            r"CREATE USER MAPPING FOR app SERVER s OPTIONS (password 'it''s \ hers')",
            "",
        ),
        ("SET LOCAL ROLE app; SELECT name FROM f", "one"),
    ] {
        assert_eq!(answer(&client, sql).await, wanted, "{sql}");
    }
}

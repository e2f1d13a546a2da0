//! Sessions over several nodes: how they see and stop each other, their logins, and their advisory locks.

use crate::cluster::{lease_holder, number, once_shown, under_one_lease, until};
use crate::node::{Node, last_words, request_cancel, state};
use crate::notifications::{run, three_nodes};
use tokio_postgres::{Client, NoTls};

async fn holds(client: &Client, condition: &str) -> bool {
    let row = client.query_one(&format!("SELECT {condition}"), &[]).await;
    row.expect(condition).get(0)
}

async fn log_in(node: &Node, user: &str) -> Result<Client, String> {
    let url = format!("postgres://{user}@{}/phantom", node.sql);
    let (client, connection) = tokio_postgres::connect(&url, NoTls)
        .await
        .map_err(|error| state(&error).to_string())?;
    tokio::spawn(connection);
    Ok(client)
}

/// The observer asks until it is told: a node that is slow to answer is left out, also by the functions that signal.
async fn sees_and_ends_a_wait(nodes: &[Node; 3], observer: &Client) {
    let (blocker, connection) = nodes[0].try_connect().await.expect("a connection");
    let waiter = nodes[1].connect().await;
    let pid = number(&blocker, "SELECT pg_backend_pid()::int8").await;
    run(&blocker, "BEGIN; DELETE FROM t").await;
    let blocked = format!(
        "FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND {pid} = ANY (pg_blocking_pids(pid))"
    );
    let cancel = async {
        until(observer, &format!("SELECT count(*) {blocked}"), 1).await;
        let joined = "SELECT a.pid::int8 FROM pg_locks AS w JOIN pg_locks AS h USING (transactionid) JOIN pg_stat_activity AS a ON a.pid = h.pid
                      WHERE h.granted AND NOT w.granted AND a.state = 'idle in transaction'";
        assert_eq!(once_shown(observer, joined).await, pid);
        let cancel = format!("SELECT pg_cancel_backend(pid)::int4::int8 {blocked}");
        until(observer, &cancel, 1).await;
    };
    let (answer, ()) = tokio::join!(waiter.batch_execute("UPDATE t SET id = 1"), cancel);
    assert_eq!(state(&answer.expect_err("it is canceled")), "57014");
    let end = format!("SELECT pg_terminate_backend({pid}, 60000)::int4::int8");
    until(observer, &end, 1).await;
    assert_eq!(last_words(connection).await, "57P01");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_third_node_sees_who_blocks_whom_and_ends_it() {
    let folder = tempfile::tempdir().expect("a folder");
    let nodes = three_nodes(folder.path()).await;
    let observer = nodes[2].connect().await;
    let table = "CREATE TABLE t (id int4 PRIMARY KEY); INSERT INTO t VALUES (1)";
    run(&observer, table).await;
    let story = async || sees_and_ends_a_wait(&nodes, &observer).await;
    under_one_lease(&observer, story).await;

    // Rights that one node gives and takes hold at the others at once.
    run(&observer, "CREATE USER ann CONNECTION LIMIT 1; ALTER ROLE ann SET lock_timeout = '7s'; GRANT SELECT ON t TO ann").await;
    let ann = log_in(&nodes[1], "ann").await.expect("a login");
    assert!(holds(&ann, "current_setting('lock_timeout') = '7s'").await);
    assert_eq!(
        log_in(&nodes[1], "ann").await.err().as_deref(),
        Some("53300")
    );
    let prepared = ann
        .prepare("SELECT * FROM t WHERE id = 1")
        .await
        .expect("a plan");
    ann.query_one(&prepared, &[]).await.expect("the row");
    run(
        &observer,
        "REVOKE SELECT ON t FROM ann; REVOKE CONNECT ON DATABASE phantom FROM PUBLIC",
    )
    .await;
    assert_eq!(
        state(&ann.query(&prepared, &[]).await.expect_err("revoked")),
        "42501"
    );
    assert_eq!(
        log_in(&nodes[0], "ann").await.err().as_deref(),
        Some("42501")
    );
    for sql in [
        "SET SESSION AUTHORIZATION phantom",
        "TABLE phantom.shards",
        "SELECT phantom.drain_node(1)",
    ] {
        assert_eq!(
            state(&ann.batch_execute(sql).await.expect_err(sql)),
            "42501"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn advisory_locks_outlive_their_lease_holder_and_end_with_their_session() {
    let folder = tempfile::tempdir().expect("a folder");
    let nodes = three_nodes(folder.path()).await;
    let first = lease_holder(&nodes[0].connect().await).await as usize - 1;
    let [dying, second, third] = [0, 1, 2].map(|n| &nodes[(first + n) % 3]);
    let (doomed, holder) = (dying.connect().await, second.connect().await);
    let (waiter, rival) = (third.connect().await, third.connect().await);
    run(&doomed, "SELECT pg_advisory_lock(3)").await;
    run(
        &holder,
        "SELECT pg_advisory_lock(1); BEGIN; SELECT pg_advisory_xact_lock_shared(2)",
    )
    .await;
    let waits =
        "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND objid = 1 AND NOT granted";
    let story = async {
        until(&rival, waits, 1).await;
        dying.signal("KILL");
        until(&rival, "SELECT pg_try_advisory_lock(3)::int4::int8", 1).await;
        assert!(!holds(&rival, "pg_try_advisory_lock(2)").await);
        until(&rival, waits, 1).await;
        run(&holder, "COMMIT").await;
        run(&rival, "SELECT pg_advisory_lock(2)").await;
        drop(holder);
    };
    tokio::join!(run(&waiter, "SELECT pg_advisory_lock(1)"), story);
    assert!(!holds(&rival, "pg_try_advisory_lock(1)").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancel_request_and_drop_database_reach_the_sessions_of_other_nodes() {
    let folder = tempfile::tempdir().expect("a folder");
    let nodes = three_nodes(folder.path()).await;
    let admin = nodes[0].connect().await;
    run(&admin, "CREATE USER ann CREATEDB").await;
    run(&admin, "CREATE DATABASE shop OWNER ann").await;
    let url = format!("postgres://phantom@{}/shop", nodes[1].sql);
    let connected = tokio_postgres::connect(&url, NoTls).await;
    let (shop, connection) = connected.expect("a login");
    let connection = tokio::spawn(connection);

    let cancel = async {
        let sleeping = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'";
        until(&admin, sleeping, 1).await;
        request_cancel(&shop.cancel_token(), nodes[2].sql).await;
    };
    let (answer, ()) = tokio::join!(shop.batch_execute("SELECT pg_sleep(60)"), cancel);
    assert_eq!(state(&answer.expect_err("it is canceled")), "57014");

    let ann = log_in(&nodes[2], "ann").await.expect("a login");
    let (dropped, renamed) = tokio::join!(
        admin.batch_execute("DROP DATABASE shop"),
        ann.batch_execute("ALTER DATABASE shop RENAME TO old")
    );
    assert_eq!(state(&dropped.expect_err("it is in use")), "55006");
    assert_eq!(state(&renamed.expect_err("it is in use")), "55006");
    let force = "DROP DATABASE shop WITH (FORCE)";
    let forced = ann.batch_execute(force).await;
    assert_eq!(state(&forced.expect_err("a superuser's session")), "42501");
    run(&shop, "CREATE TABLE t (a int)").await;
    run(&shop, "BEGIN; INSERT INTO t VALUES (1)").await;
    let in_block = admin.batch_execute(&format!("BEGIN; {force}")).await;
    assert_eq!(state(&in_block.expect_err("a block")), "25001");
    run(&admin, "ROLLBACK").await;
    admin.execute(force, &[]).await.expect(force);
    assert_eq!(last_words(connection).await, "57P01");
}

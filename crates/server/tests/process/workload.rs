//! An operator's questions on the command line: who blocks whom, how a session ends, what is large, what is slow.

use crate::cluster::{number, until};
use crate::node::{Node, last_words};
use crate::operate::{done, refused};

/// The first line that has all of these parts, in this order.
fn line_with(page: &str, parts: &[&str]) -> usize {
    let has_all = |line: &str| {
        let rest = parts
            .iter()
            .try_fold(line, |rest, part| Some(rest.split_once(part)?.1));
        rest.is_some()
    };
    let found = page.lines().position(has_all);
    found.unwrap_or_else(|| panic!("no line with {parts:?} in\n{page}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn the_session_that_blocks_another_is_found_and_ended() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = Node::start(folder.path());
    let client = node.connect().await;
    let schema = "CREATE TABLE a_small (id int PRIMARY KEY); INSERT INTO a_small VALUES (1);
        CREATE TABLE large AS SELECT g AS id, md5(g::text) FROM generate_series(1, 500) g";
    client.batch_execute(schema).await.expect("tables");
    let tables = done(&node, &["table", "ls"]);
    assert!(line_with(&tables, &["large", "KiB"]) < line_with(&tables, &["a_small"]));
    assert_eq!(
        done(&node, &["session", "blocked"]),
        "nobody waits for a lock\n"
    );

    let (holder, connection) = node.try_connect().await.expect("a connection");
    let waiter = node.connect().await;
    let pid = async |of| {
        number(of, "SELECT pg_backend_pid()::int8")
            .await
            .to_string()
    };
    let (holds, waits) = (pid(&holder).await, pid(&waiter).await);
    let locking = holder.batch_execute("BEGIN; DELETE FROM a_small /* \x1b[2J */");
    locking.await.expect("a lock");
    let waiting = waiter.execute("UPDATE a_small SET id = 2", &[]);
    let operator = async {
        let blocked = "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock'";
        until(&client, blocked, 1).await;
        let page = done(&node, &["session", "blocked"]);
        line_with(&page, &[&waits, "UPDATE", &holds, "idle in transaction"]);
        assert!(!page.contains('\x1b'), "{page}");
        line_with(&done(&node, &["session", "ls"]), &[&waits, "blocked"]);
        done(&node, &["session", "end", &holds])
    };
    let (updated, said) = tokio::join!(waiting, operator);
    assert_eq!(said, format!("session {holds} has ended\n"));
    assert_eq!(updated.expect("it goes on"), 1);
    assert_eq!(last_words(connection).await, "57P01");
    assert!(refused(&node, &["session", "cancel", &holds]).contains("does not exist"));
}

#[tokio::test(flavor = "multi_thread")]
async fn statements_are_listed_by_cost_and_slow_ones_with_their_plans() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = Node::start(folder.path());
    let client = node.connect().await;
    let run = async |sql: &str| client.batch_execute(sql).await.expect("it runs");
    run("CREATE TABLE t (id int PRIMARY KEY, n int)").await;
    for id in 0..7 {
        run(&format!("INSERT INTO t VALUES ({id}, 0)")).await;
    }
    run("SET phantom.slow_statement_time = 0").await;
    run("SELECT sum(n) FROM t").await;
    let most = done(&node, &["statement", "ls", "--by", "calls", "--limit", "1"]);
    line_with(&most, &[" 7 ", "phantom", "$1"]);
    let slow = done(&node, &["statement", "slow"]);
    let statement = line_with(&slow, &["SELECT sum(n) FROM t"]);
    let plan = slow.lines().nth(statement + 1).unwrap_or_default();
    assert!(plan.starts_with("    "), "{slow}");
}

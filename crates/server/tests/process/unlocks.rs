//! What a client at one node has been told is released, a client at another node can take at once.

use crate::cluster::{at_last, number, rpc_of, start, until};
use std::time::{Duration, Instant};

/// A session does not wait longer for a release, so a slower round shows nothing.
const PATIENCE: Duration = Duration::from_secs(1);
/// Without the wait, one in five tries or more met the lock.
const ROUNDS: usize = 8;

const ROW: &str = "SELECT count(*) FROM (SELECT FROM t WHERE id = 1 FOR UPDATE SKIP LOCKED) free";
const ADVISORY: &str = "SELECT pg_try_advisory_xact_lock(7)::int::int8";

/// What one client does, and how another one tries for its lock.
const STORIES: [(&str, &str); 7] = [
    ("BEGIN; UPDATE t SET v = 1 WHERE id = 1; ROLLBACK", ROW),
    ("SELECT FROM t WHERE id = 1 FOR UPDATE", ROW),
    (
        "BEGIN; SAVEPOINT s; DELETE FROM t WHERE id = 1; ROLLBACK TO s",
        ROW,
    ),
    (
        "SELECT FROM t WHERE id = 1 FOR UPDATE; UPDATE t SET v = 1 WHERE id = 200",
        ROW,
    ),
    ("UPDATE t SET v = 2", ROW),
    (
        "SELECT pg_advisory_lock(7); SELECT pg_advisory_unlock(7)",
        ADVISORY,
    ),
    (
        "SELECT pg_advisory_xact_lock(7); UPDATE t SET v = 1 WHERE id = 200",
        ADVISORY,
    ),
];

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_that_was_released_is_free_at_all_nodes() {
    let folder = tempfile::tempdir().expect("a folder");
    let places = [1, 2, 3].map(|n| folder.path().join(n.to_string()));
    let first = start(&places[0], "127.0.0.1:0", "");
    let join = rpc_of(&first);
    let others = [&places[1], &places[2]].map(|place| start(place, "127.0.0.1:0", &join));
    let clients = [
        first.connect().await,
        others[0].connect().await,
        others[1].connect().await,
    ];
    let table = "CREATE TABLE t (id int4 PRIMARY KEY, v int4); INSERT INTO t VALUES (1), (200)";
    clients[0].batch_execute(table).await.expect("a table");
    let split = "SELECT phantom.split_shard('t', 100)";
    at_last(async || clients[0].execute(split, &[]).await).await;
    let holders = "SELECT count(DISTINCT lease_holder) FROM phantom.shards";
    until(&clients[0], holders, 2).await;

    let terms = "SELECT coalesce(sum(term), 0)::int8 FROM phantom.replicas";
    for (story, attempt) in STORIES {
        for round in 0..3 * ROUNDS {
            let (holder, other) = (&clients[round % 3], &clients[(round + 1) % 3]);
            let (began, terms_before) = (Instant::now(), number(holder, terms).await);
            let told = holder.batch_execute(story).await;
            let free = number(other, attempt).await;
            holder.batch_execute("ROLLBACK").await.expect("an end");
            let is_undisturbed = told.is_ok()
                && began.elapsed() < PATIENCE
                && number(holder, terms).await == terms_before;
            assert!(free == 1 || !is_undisturbed, "round {round} of {story}");
        }
    }
}

//! Sessions of two nodes that wait for each other at the lease holders of two shards.

use crate::cluster::{at_last, rpc_of, start, until};
use crate::node::state;
use std::time::{Duration, Instant};
use tokio_postgres::Client;

/// For what takes half a second on a quiet machine.
const SOON: Duration = Duration::from_secs(10);

/// Where the rows 1 and 200 are; the first shard is the system's, too.
const HOLDERS: &str =
    "SELECT count(DISTINCT lease_holder) FROM phantom.shards WHERE lease_holder IS NOT NULL";

type Answer = Result<(), tokio_postgres::Error>;

/// What two sessions do, each in a transaction: first the one, then both the other at the same time.
type Steps<'s> = [(&'s str, &'s str); 2];

/// Returns what the one that failed was told.
async fn cross(clients: &[Client; 2], steps: Steps<'_>) -> tokio_postgres::Error {
    // A lease that moves takes its locks with it, and then nobody waits.
    let crossed = at_last(async || match try_to_cross(clients, steps).await {
        (Err(error), _) | (_, Err(error)) if state(&error) == "40001" => Err(error),
        answers => Ok(answers),
    });
    match crossed.await {
        (Ok(()), Err(error)) | (Err(error), Ok(())) => error,
        answers => panic!("one of two fails, not {answers:?}"),
    }
}

async fn try_to_cross(clients: &[Client; 2], steps: Steps<'_>) -> (Answer, Answer) {
    for (client, (holds, _)) in clients.iter().zip(steps) {
        client.batch_execute("BEGIN").await.expect("a block");
        client.batch_execute(holds).await.expect("nobody has it");
    }
    let [first, second] = clients;
    let [(_, one), (_, other)] = steps;
    let began = Instant::now();
    let answers = tokio::join!(first.batch_execute(one), second.batch_execute(other));
    assert!(began.elapsed() < SOON, "{:?}", began.elapsed());
    for client in clients {
        client.batch_execute("ROLLBACK").await.expect("an end");
    }
    answers
}

#[tokio::test(flavor = "multi_thread")]
async fn who_waits_for_each_other_at_two_nodes_is_told() {
    let folder = tempfile::tempdir().expect("a folder");
    let places = [1, 2, 3].map(|n| folder.path().join(n.to_string()));
    let nodes = {
        let first = start(&places[0], "127.0.0.1:0", "");
        let join = rpc_of(&first);
        let others = [&places[1], &places[2]].map(|place| start(place, "127.0.0.1:0", &join));
        let [second, third] = others;
        [first, second, third]
    };
    let clients = [nodes[1].connect().await, nodes[2].connect().await];
    let tables = "CREATE TABLE t (id int4 PRIMARY KEY, v int4 DEFAULT 0);
         INSERT INTO t VALUES (1), (200);
         CREATE TABLE refers (t int4 REFERENCES t)";
    clients[0].batch_execute(tables).await.expect("tables");
    let split = "SELECT phantom.split_shard('t', 100)";
    at_last(async || clients[0].execute(split, &[]).await).await;
    until(&clients[0], HOLDERS, 2).await;

    let one = "UPDATE t SET v = 1 WHERE id = 1";
    let other = "UPDATE t SET v = 2 WHERE id = 200";
    let told = cross(&clients, [(one, other), (other, one)]).await;
    assert_eq!(state(&told), "40P01", "{told:?}");
    let detail = told.as_db_error().and_then(|error| error.detail());
    let detail = detail.unwrap_or_default();
    for row in [1, 200] {
        let row = format!("row (id)=({row}) of table \"t\"");
        assert!(detail.contains(&row), "{detail}");
    }

    let advisory = "SELECT pg_advisory_xact_lock(7)";
    let foreign_keys = [
        (
            "DELETE FROM t WHERE id = 1",
            "INSERT INTO refers VALUES (200)",
        ),
        (
            "DELETE FROM t WHERE id = 200",
            "INSERT INTO refers VALUES (1)",
        ),
    ];
    for steps in [[(advisory, other), (other, advisory)], foreign_keys] {
        let told = cross(&clients, steps).await;
        assert_eq!(state(&told), "40P01", "{told:?}");
    }
}

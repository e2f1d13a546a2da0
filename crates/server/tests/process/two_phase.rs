//! A prepared transaction outlives its node, and all others.

use crate::cluster::{at_last, number, rpc_of, start, until};
use crate::node::{DEADLINE, Node, free_address, state};
use std::time::Instant;
use tokio_postgres::Client;

const VOTERS: &str = "SELECT count(*) FROM phantom.replicas WHERE role = 'voter'";
const PREPARED: &str = "SELECT count(*) FROM pg_prepared_xacts";
const SUM: &str = "SELECT sum(v) FROM t";

/// Runs statements until they succeed (`None`), or fail for something else than a lease that moves.
async fn answer(client: &Client, sql: &str) -> Option<String> {
    let began = Instant::now();
    loop {
        let error = client.batch_execute(sql).await.err()?;
        client.batch_execute("ROLLBACK").await.expect("an end");
        if !["40001", "40003", "57P03"].contains(&state(&error)) {
            return Some(state(&error).to_owned());
        }
        assert!(began.elapsed() < DEADLINE, "{error:?}");
    }
}

async fn is_locked(client: &Client, id: i32) -> bool {
    let write = format!("SET lock_timeout = '50ms'; UPDATE t SET v = v WHERE id = {id}");
    let state = answer(client, &write).await;
    assert!(state.as_deref().is_none_or(|it| it == "55P03"), "{state:?}");
    state.is_some()
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_prepared_survives_kills_and_is_finished_at_another_node() {
    let folder = tempfile::tempdir().expect("a folder");
    let places = [1, 2, 3].map(|n| folder.path().join(n.to_string()));
    let addresses = [(); 3].map(|()| free_address());
    let first = start(&places[0], &addresses[0], "");
    let join = rpc_of(&first);
    let second = start(&places[1], &addresses[1], &join);
    let third = start(&places[2], &addresses[2], &join);
    let (client, other) = (first.connect().await, second.connect().await);
    until(&client, VOTERS, 3).await;
    let table = "CREATE TABLE t (id int4 PRIMARY KEY, v int4);
        INSERT INTO t VALUES (1, 0), (2, 0), (3, 0), (200, 0)";
    client.batch_execute(table).await.expect("a table");
    for (gid, rows) in [("stays", "1, 200"), ("goes", "2")] {
        let prepare =
            format!("BEGIN; UPDATE t SET v = 1 WHERE id IN ({rows}); PREPARE TRANSACTION '{gid}'");
        assert_eq!(answer(&client, &prepare).await, None);
    }
    let split = "SELECT phantom.split_shard('t', 100)";
    client.batch_execute(split).await.expect("two shards");

    // The gateway dies, which has founded the cluster and held the lease.
    drop(first);
    for (id, is_prepared) in [(1, true), (2, true), (3, false), (200, true)] {
        assert_eq!(is_locked(&other, id).await, is_prepared, "{id}");
    }

    drop((second, third));
    let all = addresses.join(",");
    let nodes: Vec<Node> = std::thread::scope(|scope| {
        // None is ready before a majority is there.
        let starts = [0, 1, 2].map(|n| {
            let (place, address, all) = (&places[n], &addresses[n], &all);
            scope.spawn(move || start(place, address, all))
        });
        starts.map(|it| it.join().expect("a start")).into()
    });
    let client = nodes[2].connect().await;
    for (id, is_prepared) in [(1, true), (2, true), (3, false), (200, true)] {
        assert_eq!(is_locked(&client, id).await, is_prepared, "{id}");
    }
    assert_eq!(number(&client, PREPARED).await, 2);
    assert_eq!(number(&client, SUM).await, 0);

    let writer = nodes[1].connect().await;
    let add = "UPDATE t SET v = v + 10 WHERE id = 200";
    let finish = async {
        until(
            &client,
            "SELECT count(*) FROM pg_locks WHERE NOT granted",
            1,
        )
        .await;
        for finish in ["COMMIT PREPARED 'stays'", "ROLLBACK PREPARED 'goes'"] {
            assert_eq!(answer(&client, finish).await, None);
        }
    };
    tokio::join!(at_last(async || writer.execute(add, &[]).await), finish);
    assert_eq!(number(&client, SUM).await, 12);
    assert_eq!(number(&client, PREPARED).await, 0);
    at_last(async || writer.execute("DELETE FROM t", &[]).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn it_belongs_to_its_database() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = Node::start(folder.path());
    let client = node.connect().await;
    assert_eq!(answer(&client, "CREATE DATABASE shop").await, None);
    let url = format!("postgres://phantom@{}/shop", node.sql);
    let connected = tokio_postgres::connect(&url, tokio_postgres::NoTls).await;
    let (shop, connection) = connected.expect("a connection");
    tokio::spawn(connection);
    // By the extended protocol, as drivers of transaction managers do.
    for sql in ["BEGIN", "PREPARE TRANSACTION 'x'"] {
        shop.execute(sql, &[]).await.expect(sql);
    }
    for (sql, expected) in [
        ("COMMIT PREPARED 'x'", "0A000"),
        ("DROP DATABASE shop", "55006"),
    ] {
        assert_eq!(answer(&client, sql).await.as_deref(), Some(expected));
    }
    let commit = shop.execute("COMMIT PREPARED 'x'", &[]).await;
    commit.expect("its own database");
    assert_eq!(number(&client, PREPARED).await, 0);
}

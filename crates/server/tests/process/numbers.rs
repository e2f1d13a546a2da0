//! Tables with serial and identity keys are filled at every node of a cluster: by INSERT and by COPY, from one counter.

use crate::cluster::{at_last, number, rpc_of, start, under_one_lease, until};
use crate::node::{DEADLINE, Node};
use bytes::Bytes;
use futures::SinkExt;
use futures::future::join_all;
use std::pin::pin;
use tokio_postgres::Client;

/// More than one reservation of a sequence.
const ROWS: i64 = 2000;

async fn copied(client: &Client, table: &str) -> Result<u64, tokio_postgres::Error> {
    let copy = format!("COPY {table} (v) FROM STDIN");
    let sink = client.copy_in(copy.as_str()).await?;
    let mut sink = pin!(sink);
    for row in 0..ROWS {
        sink.send(Bytes::from(format!("{row}\n"))).await?;
    }
    sink.finish().await
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_given_at_every_node() {
    let folder = tempfile::tempdir().expect("a folder");
    let places = [1, 2, 3].map(|n| folder.path().join(n.to_string()));
    let first = start(&places[0], "127.0.0.1:0", "");
    let join = rpc_of(&first);
    let second = start(&places[1], "127.0.0.1:0", &join);
    let third = start(&places[2], "127.0.0.1:0", &join);
    let client = first.connect().await;
    until(&client, "SELECT count(*) FROM phantom.replicas", 3).await;
    client
        .batch_execute(
            "CREATE TABLE s (id serial PRIMARY KEY, v int);
             CREATE TABLE i (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, v int)",
        )
        .await
        .expect("two tables");
    let mut rows = 0;
    for node in [&third, &second, &first] {
        let client = node.connect().await;
        for table in ["s", "i"] {
            let filled = async {
                let insert = format!("INSERT INTO {table} (v) SELECT generate_series(1, {ROWS})");
                at_last(async || client.execute(insert.as_str(), &[]).await).await;
                at_last(async || copied(&client, table).await).await;
            };
            let filled = tokio::time::timeout(DEADLINE, filled).await;
            filled.unwrap_or_else(|_| panic!("{table} cannot be filled at every node"));
        }
        rows += 2 * ROWS;
        for table in ["s", "i"] {
            let keys = format!("SELECT count(DISTINCT id) FROM {table}");
            assert!(number(&client, &keys).await >= rows, "{table}");
        }
    }
    // A new lease holder may skip values that the last one had reserved.
    under_one_lease(&client, async || {
        let clients = [&first, &second, &third].map(Node::connect);
        one_counter_for_all(&join_all(clients).await).await;
    })
    .await;
}

/// What one node has given, set or shown holds for the next statement at another.
async fn one_counter_for_all(clients: &[Client]) {
    let next = "SELECT nextval('s_id_seq')";
    for (turn, own) in clients.iter().enumerate() {
        let other = &clients[(turn + 1) % clients.len()];
        let given = number(own, next).await;
        let shown = number(other, "SELECT last_value FROM s_id_seq").await;
        assert!(given <= shown && shown < number(own, next).await);
        assert_eq!(number(other, "SELECT setval('s_id_seq', 7)").await, 7);
        assert_eq!(number(own, next).await, 8);
        // The first statement uses one value of its batch, and the next one none.
        let block = "DO $$ BEGIN
            PERFORM CASE WHEN g = 1 THEN nextval('s_id_seq') END FROM generate_series(1, 9) g;
            PERFORM nextval('s_id_seq');
        END $$";
        at_last(async || own.batch_execute(block).await).await;
        let drawn = number(own, "SELECT currval('s_id_seq')").await;
        assert_eq!(
            number(other, "SELECT last_value FROM s_id_seq").await,
            drawn
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_skips_no_values_and_undoes_no_setval() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = Node::start(folder.path());
    let drawing = "CREATE SEQUENCE up; CREATE SEQUENCE down INCREMENT -5 CACHE 10; CREATE SEQUENCE set;
        SELECT nextval('up'), nextval('down'), nextval('set') FROM generate_series(1, 3); SELECT setval('set', 33)";
    let client = node.connect().await;
    client.batch_execute(drawing).await.expect("three values");
    node.stop();
    let node = Node::start(folder.path());
    let client = node.connect().await;
    for (sequence, next) in [("up", 4), ("down", -16), ("set", 34)] {
        let query = format!("SELECT nextval('{sequence}')");
        assert_eq!(number(&client, &query).await, next);
    }
}

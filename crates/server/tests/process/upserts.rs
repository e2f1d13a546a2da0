//! Statements of many rows lock unique keys ahead at nodes without the lease. Other sessions cannot tell.

use crate::cluster::{at_last, rpc_of, start, under_one_lease, until, until_three_voters};
use tokio_postgres::Client;

const WAITERS: &str = "SELECT count(*) FROM pg_locks WHERE NOT granted";
/// Each writes 101 and then 102 into the unique column.
const IN_ORDER: [&str; 3] = [
    "INSERT INTO k VALUES (21, 101), (22, 102) ON CONFLICT (id) DO UPDATE SET u = 0",
    "INSERT INTO k VALUES (1, 101), (2, 102) ON CONFLICT (id) DO UPDATE SET u = excluded.u",
    "UPDATE k SET u = 100 + id",
];

async fn run(client: &Client, sql: &str) {
    let done = client.batch_execute(sql).await;
    done.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_of_later_rows_and_of_those_left_out_stay_free() {
    let folder = tempfile::tempdir().expect("a folder");
    let first = start(&folder.path().join("1"), "127.0.0.1:0", "");
    let join = rpc_of(&first);
    let others = ["2", "3"].map(|name| start(&folder.path().join(name), "127.0.0.1:0", &join));
    let watcher = first.connect().await;
    until_three_voters(&watcher).await;
    let table =
        "CREATE TABLE k (id int PRIMARY KEY, u int UNIQUE); INSERT INTO k VALUES (1, 1), (2, 2)";
    at_last(async || watcher.batch_execute(table).await).await;
    // At least one of them is without the lease.
    for node in &others {
        under_one_lease(&watcher, async || {
            let (own, other) = (node.connect().await, first.connect().await);
            leaves_keys_free(&own, &other, &watcher).await;
        })
        .await;
    }
}

async fn leaves_keys_free(own: &Client, other: &Client, watcher: &Client) {
    for statement in IN_ORDER {
        run(other, "BEGIN; INSERT INTO k VALUES (61, 101)").await;
        run(own, "BEGIN").await;
        tokio::join!(run(own, statement), async {
            until(watcher, WAITERS, 1).await;
            run(other, "INSERT INTO k VALUES (62, 102); ROLLBACK").await;
        });
        run(own, "ROLLBACK").await;
    }
    let repeating =
        "BEGIN; INSERT INTO k VALUES (50, 50), (50, 51), (1, 52) ON CONFLICT DO NOTHING";
    run(own, repeating).await;
    let free =
        "BEGIN; SET LOCAL lock_timeout = '20s'; INSERT INTO k VALUES (60, 51), (61, 52); ROLLBACK";
    run(other, free).await;
    run(own, "ROLLBACK").await;
}

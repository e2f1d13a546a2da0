//! A call of `pg_notify` is there for what it does, and is made also if nothing reads its value.

use crate::gateways::World;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_whose_value_is_not_read_notifies() {
    let world = World::new().await;
    let mut client = world.client(0).await;
    client
        .ok("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2); LISTEN c")
        .await;
    for (query, wanted) in [
        ("SELECT id FROM t, pg_notify('c', id::text)", "1 2"),
        ("SELECT id FROM t, pg_notify('c', 'x')", "x"),
        (
            "SELECT id FROM t, pg_notify('c', id::text) WHERE id > 1",
            "2",
        ),
        (
            "SELECT count(*) FROM t LEFT JOIN LATERAL pg_notify('c', id::text) ON true",
            "1 2",
        ),
        (
            "SELECT count(*) FROM (SELECT pg_notify('c', id::text)::text FROM t) calls",
            "1 2",
        ),
        ("UPDATE t SET id = id FROM pg_notify('c', 'x')", "x"),
        (
            "WITH new AS (INSERT INTO t VALUES (3) RETURNING id) SELECT id FROM new, pg_notify('c', id::text)",
            "3",
        ),
    ] {
        client.ok(query).await;
        let heard = client.session.inbox().expect("it listens").take();
        let payloads = Vec::from_iter(heard.iter().map(|(_, it)| &*it.payload));
        assert_eq!(payloads.join(" "), wanted, "{query}");
    }
    drop(client);
    world.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_committed_before_unlisten_is_heard() {
    let world = World::new().await;
    let (mut listener, mut sender) = world.clients().await;
    sender.ok("CREATE TABLE t (id int)").await;
    for unlisten in ["UNLISTEN c", "UNLISTEN *"] {
        listener.ok("LISTEN c").await;
        sender.ok("INSERT INTO t VALUES (1); NOTIFY c").await;
        listener.ok(unlisten).await;
        sender.ok("INSERT INTO t VALUES (2); NOTIFY c").await;
        let heard = listener.session.inbox().expect("it has listened").take();
        assert_eq!(heard.len(), 1, "{unlisten}");
    }
    drop((listener, sender));
    world.end().await;
}

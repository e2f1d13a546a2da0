//! Cancel requests reach the node that they are for.

use super::{Nodes, Proxy, one_on_each, statements};
use crate::node::{cancel, eventually, state};
use crate::pipelines::{Raw, SYNC, run};
use server::proxy::limits::MAX_CANCELS;
use server::wire::startup::CANCEL_REQUEST;
use tokio::task::JoinHandle;
use tokio_postgres::{Client, Error};

/// Starts a long statement and waits until it is under way.
fn sleep(client: Client, nodes: &Nodes) -> JoinHandle<(Result<(), Error>, Client)> {
    let before = statements(nodes);
    let statement = tokio::spawn(async move {
        let result = client.batch_execute("SELECT pg_sleep(3600)").await;
        (result, client)
    });
    eventually("the statement begins", || {
        (statements(nodes) != before).then_some(())
    });
    statement
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_stops_its_own_statement_only() {
    let nodes = Nodes::start(2);
    let proxy = Proxy::of(&nodes);
    let [(one, _), (other, _)] = one_on_each(&proxy, &nodes).await;
    let tokens = [one.cancel_token(), other.cancel_token()];
    let (one, other) = (sleep(one, &nodes), sleep(other, &nodes));
    cancel(&tokens[1], proxy.node.sql, &other).await;
    let (slept, other) = other.await.expect("no panic");
    assert_eq!(state(&slept.expect_err("it was cancelled")), "57014");
    other
        .batch_execute("SELECT 1")
        .await
        .expect("the session goes on");
    assert!(!one.is_finished());
    cancel(&tokens[0], proxy.node.sql, &one).await;
    let (slept, _one) = one.await.expect("no panic");
    assert_eq!(state(&slept.expect_err("it was cancelled")), "57014");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_of_another_proxy_is_found_too() {
    let nodes = Nodes::start(2);
    let (proxy, elsewhere) = (Proxy::of(&nodes), Proxy::of(&nodes));
    let client = elsewhere.node.connect().await;
    let token = client.cancel_token();
    let statement = sleep(client, &nodes);
    cancel(&token, proxy.node.sql, &statement).await;
    let (slept, _client) = statement.await.expect("no panic");
    assert_eq!(state(&slept.expect_err("it was cancelled")), "57014");
}

#[tokio::test(flavor = "multi_thread")]
async fn none_of_many_requests_at_once_is_dropped() {
    let nodes = Nodes::start(1);
    let proxy = Proxy::of(&nodes);
    let asleep = |_| {
        let mut client = Raw::starting(proxy.node.sql);
        let key = std::iter::from_fn(|| client.message()).find(|it| it.0 == b'K');
        let wait = run("DO $$BEGIN RAISE NOTICE 'asleep'; PERFORM pg_sleep(3600); END$$");
        client.send(&[&wait, SYNC]);
        client.until(b'N');
        (client, Raw::connect(proxy.node.sql), key.expect("a key").1)
    };
    let mut clients: Vec<_> = (0..MAX_CANCELS + 16).map(asleep).collect();
    proxy.node.pause().await;
    for (_, request, key) in &mut clients {
        request.send(&[&16_u32.to_be_bytes(), &CANCEL_REQUEST.to_be_bytes(), key]);
    }
    proxy.node.signal("CONT");
    for (client, ..) in &mut clients {
        assert_eq!(client.until(b'Z'), ["57014"]);
    }
}

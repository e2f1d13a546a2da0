//! A gateway among stores whose leases move, whose shards split and which fall silent.

#![allow(
    clippy::disallowed_methods,
    reason = "a test's thread is its own, and may wait"
)]

mod commits;
mod locks;
mod reads;

use super::fakes::Cluster;
use super::search::PATIENCE;
use crate::gateway::Gateway;
use crate::kv::{
    Changes, CommitRequest, Committed, Key, LockMode, ReadScope, ScanRequest, Shards, Span, TxnId,
    WaitPolicy,
};
use std::sync::Arc;
use types::{MaybeReady, Result, SqlState, StoreId, Timestamp};

const T1: TxnId = TxnId(1);
const T2: TxnId = TxnId(2);
const FOREVER: WaitPolicy = WaitPolicy::Wait {
    deadline_nanos: None,
};

fn key(text: &str) -> Key {
    Key::copy_from_slice(text.as_bytes())
}

fn span(start: &str, end: &str) -> Span {
    Span {
        start: key(start),
        end: key(end),
    }
}

fn write(txn: TxnId, keys: &[&str]) -> CommitRequest {
    CommitRequest {
        txn,
        read_at: Timestamp::ZERO,
        read_spans: Vec::new(),
        writes: keys.iter().map(|k| (key(k), Some(key("new")))).collect(),
        not_after: Timestamp::MAX,
        reads_promised: false,
        isolation: None,
        participants: None,
        staged: Vec::new(),
    }
}

/// One gateway and what it is asked, to the end.
struct Client {
    cluster: Arc<Cluster>,
    gateway: Gateway,
}

impl Client {
    fn at(cluster: &Arc<Cluster>, store: u64) -> Client {
        let client = Client {
            cluster: Arc::clone(cluster),
            gateway: cluster.gateway(store),
        };
        // It knows the lease holders from now on.
        client.snapshot();
        cluster.asked();
        client
    }

    fn wait<T>(&self, answer: MaybeReady<T>) -> T
    where
        T: Unpin,
    {
        self.cluster.world.run(answer)
    }

    fn snapshot(&self) -> Timestamp {
        self.wait(self.gateway.read_timestamp(ReadScope::All))
            .expect("all shards answer")
    }

    fn get(&self, k: &str) -> Option<Key> {
        let at = self.snapshot();
        let found = self.wait(self.gateway.get(k.as_bytes(), at));
        found.expect("readable").map(|(value, _)| value)
    }

    fn try_get(&self, k: &str) -> Result<()> {
        let found = self.wait(self.gateway.get(k.as_bytes(), Timestamp::MAX));
        found.map(|_| ())
    }

    fn lock(&self, txn: TxnId, k: &str, mode: LockMode) -> Result<bool> {
        self.wait(
            self.gateway
                .lock(txn, k.as_bytes(), mode, WaitPolicy::NoWait),
        )
    }

    fn commit(&self, request: CommitRequest) -> Result<Committed> {
        self.wait(self.gateway.commit(request))
    }

    fn put(&self, txn: TxnId, k: &str) {
        self.lock(txn, k, LockMode::Update).expect("free");
        self.commit(write(txn, &[k])).expect("committed");
    }
}

/// Three stores; shards [, g) on store 1, [g, p) on store 2, [p, ) on store 3.
fn three_shards() -> Arc<Cluster> {
    let cluster = Cluster::new(3);
    cluster.split("g", 2);
    cluster.split("p", 3);
    cluster.move_lease(2, Some(2));
    cluster.move_lease(3, Some(3));
    cluster
}

#[test]
fn what_is_here_is_answered_at_once() {
    let cluster = Cluster::new(3);
    let client = Client::at(&cluster, 1);
    client.put(T1, "a");
    cluster.asked();
    let at = client
        .gateway
        .read_timestamp(ReadScope::Spans(&[span("a", "b")]));
    let MaybeReady::Ready(Some(Ok(at))) = at else {
        panic!("the timestamp is pending");
    };
    let found = client.gateway.get(b"a", at);
    assert!(matches!(found, MaybeReady::Ready(Some(Ok(Some(_))))));
    let locked = client.gateway.lock(T2, b"a", LockMode::Share, FOREVER);
    assert!(matches!(locked, MaybeReady::Ready(Some(Ok(true)))));
    let page = client.gateway.scan(page(span("", "z"), at, false, 10));
    assert!(matches!(page, MaybeReady::Ready(Some(Ok(page))) if page.rows.len() == 1));
    assert!(cluster.asked().iter().all(|(store, _)| *store == 1));
}

#[test]
fn a_lease_that_moved_is_found_by_its_hint_and_remembered() {
    let cluster = Cluster::new(3);
    let client = Client::at(&cluster, 1);
    client.put(T1, "a");
    cluster.move_lease(1, Some(3));
    cluster.asked();
    client.try_get("a").expect("found");
    client.try_get("a").expect("found again");
    assert_eq!(cluster.asked(), [(1, "get"), (3, "get"), (3, "get")]);
    assert_eq!(client.get("a"), Some(key("new")));
}

#[test]
fn without_hints_everybody_is_asked() {
    let cluster = Cluster::new(3);
    cluster.state.lock().hints = false;
    let client = Client::at(&cluster, 2);
    cluster.move_lease(1, Some(3));
    client.try_get("a").expect("found");
    assert_eq!(cluster.asked(), [(1, "get"), (2, "get"), (3, "get")]);
}

#[test]
fn a_shard_without_lease_holder_answers_with_an_error_after_some_seconds() {
    let cluster = Cluster::new(3);
    let client = Client::at(&cluster, 2);
    cluster.move_lease(1, None);
    let began = cluster.world.now();
    let error = client.try_get("a").expect_err("nobody holds the lease");
    assert_eq!(error.state, SqlState::CANNOT_CONNECT_NOW);
    assert_eq!(error.message, "shard 1 has no lease holder");
    let hint = error.fields.hint.as_deref();
    assert!(hint.is_some_and(|hint| !hint.contains("cannot be reached")));
    let waited = cluster.world.now() - began;
    assert!(waited >= PATIENCE && waited < PATIENCE * 2, "{waited:?}");
    // Locks, timestamps and commits do not hang either.
    for error in [
        client.lock(T1, "a", LockMode::Update).expect_err("no lock"),
        client.commit(write(T2, &["a"])).expect_err("no commit"),
        client
            .wait(client.gateway.read_timestamp(ReadScope::All))
            .expect_err("no timestamp"),
    ] {
        assert_eq!(error.state, SqlState::CANNOT_CONNECT_NOW);
    }
    // Somebody is elected while a client waits.
    cluster.move_lease(1, Some(3));
    client.try_get("a").expect("found");
}

#[test]
fn an_old_map_learns_of_a_split_from_the_refusal() {
    let cluster = Cluster::new(3);
    let client = Client::at(&cluster, 1);
    client.put(T1, "x");
    cluster.split("m", 2);
    cluster.move_lease(2, Some(2));
    cluster.asked();
    let found = client.wait(client.gateway.get(b"x", Timestamp::MAX));
    assert!(found.expect("readable").is_some());
    assert_eq!(client.gateway.router().map().shards().len(), 2);
    // The old holder is where the keys were.
    assert_eq!(cluster.asked(), [(1, "get"), (1, "get"), (2, "get")]);
}

#[test]
fn a_store_out_of_reach_is_passed_over() {
    let cluster = Cluster::new(3);
    let client = Client::at(&cluster, 2);
    client.put(T1, "a");
    cluster.state.lock().down.insert(StoreId(1));
    cluster.move_lease(1, Some(3));
    assert_eq!(client.get("a"), Some(key("new")));
    assert!(client.lock(T2, "a", LockMode::Update).expect("granted"));
}

fn page(span: Span, at: Timestamp, reverse: bool, limit: usize) -> ScanRequest {
    ScanRequest {
        span,
        at,
        reverse,
        limit,
        limit_bytes: usize::MAX,
    }
}

#[test]
fn a_node_that_joined_when_there_was_one_replica_survives_its_loss() {
    let cluster = Cluster::new(3);
    let replicas = {
        let shard = &mut cluster.state.lock().shards[0];
        let all = shard.replicas.clone();
        shard.replicas.truncate(1);
        all
    };
    let client = Client::at(&cluster, 3);
    {
        // Its own store has a replica since, and the lease: nobody has told the gateway.
        let mut state = cluster.state.lock();
        state.shards[0].replicas = replicas;
        state.shards[0].generation += 1;
        state.down.insert(StoreId(1));
    }
    cluster.move_lease(1, Some(3));
    let before = cluster.world.now();
    client.snapshot();
    let took = cluster.world.now() - before;
    assert!(took < PATIENCE / 10, "{took:?}");
}

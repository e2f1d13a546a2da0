//! Transactions go on when their shard's lease is handed over.

use super::{Cluster, DEADLINE, FOREVER, get, options, set};
use crate::manager::MoveRow;
use crate::split_tests::split;
use membership::service::Intent;
use sharding::ShardId;
use sharding::shard_map::FIRST_SHARD;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use txn::kv::{Isolation, LockMode, ReadScope, WaitPolicy};
use txn::{Coordinator, Transaction};
use types::{Release, Result, SqlState, key};

impl Cluster {
    async fn settled() -> Cluster {
        let mut options = options();
        // A handover moves its store's clock to the end of its promises.
        options.max_clock_offset = 2 * txn::shard_server::PROMISE;
        let cluster = Cluster::start_with(3, options).await;
        cluster.until_settled().await;
        for mut version in cluster.nodes.iter().map(|it| it.store.known_version()) {
            version
                .wait_for(|it| *it == Release::OWN)
                .await
                .expect("it runs");
        }
        cluster
    }

    /// To the next node, without a lull. Returns that one.
    async fn hand_on(&self, shard: ShardId) -> usize {
        let holds = |at: &usize| {
            let replica = self.nodes[*at].store.registry.replicas.get(shard);
            replica.is_some_and(|it| it.lease().is_some())
        };
        until(|| (0..3).any(|at| holds(&at))).await;
        let from = (0..3).find(holds).unwrap_or(0);
        let to = (from + 1) % 3;
        let mover = &self.nodes[from].store.manager().mover;
        // The cluster manager may have been quicker.
        if mover.transfer_lease(shard, self.name(to)).await.is_ok() {
            let next = self.nodes[to].store.registry.replicas.get(shard);
            let next = next.expect("a replica");
            until(|| next.leader() != Some(self.name(to)) || next.lease().is_some()).await;
        }
        to
    }

    async fn until_all_are_claimed(&self, shard: ShardId) {
        let replicas = self.nodes.iter();
        let replicas =
            Vec::from_iter(replicas.filter_map(|it| it.store.registry.replicas.get(shard)));
        until(|| {
            replicas
                .iter()
                .all(|it| it.lease().is_none() || it.holders_at_risk().is_empty())
        })
        .await;
    }

    async fn until_nothing_is_locked(&self) {
        until(|| self.nodes.iter().all(|it| it.store.lock_counts() == (0, 0))).await;
    }
}

async fn until(holds: impl Fn() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < DEADLINE, "it does not come about");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

async fn begin(c: &Coordinator, isolation: Isolation) -> Transaction {
    let mut txn = c.begin(isolation, false);
    txn.begin_statement(ReadScope::All)
        .await
        .expect("a statement");
    txn
}

async fn writing(c: &Coordinator, key: &str) -> Transaction {
    let mut txn = begin(c, Isolation::ReadCommitted).await;
    let locked = txn.lock(key.as_bytes(), LockMode::Update, FOREVER);
    locked.await.expect("the lock");
    txn.put(key.as_bytes().to_vec(), "first").expect("a write");
    txn
}

async fn is_locked(c: &Coordinator, key: &str) -> bool {
    let mut txn = begin(c, Isolation::ReadCommitted).await;
    let locked = txn.lock(key.as_bytes(), LockMode::Update, WaitPolicy::SkipLocked);
    !locked.await.expect("an answer")
}

#[tokio::test(flavor = "multi_thread")]
async fn locks_of_all_gateways_go_around_with_the_lease_and_so_does_a_waiter() {
    let cluster = Cluster::settled().await;
    let (keys, first) = (["a", "b", "c"], &cluster.nodes[0].coordinator);
    let mut open = Vec::new();
    for (node, key) in cluster.nodes.iter().zip(keys) {
        open.push(writing(&node.coordinator, key).await);
    }
    let waiter = tokio::spawn({
        let first = first.clone();
        async move { set(&first, "b", "second".to_owned()).await }
    });
    until(|| cluster.nodes.iter().any(|it| it.store.lock_counts().1 == 1)).await;

    for round in 0..4 {
        cluster.hand_on(FIRST_SHARD).await;
        for (txn, key) in open.iter_mut().zip(keys) {
            assert!(is_locked(first, key).await, "{key} in round {round}");
            let more = format!("{key}{round}");
            let locked = txn.lock(more.as_bytes(), LockMode::Update, FOREVER);
            locked.await.expect("one more");
        }
    }
    assert!(!waiter.is_finished());
    drop(open.pop());
    for mut txn in open {
        txn.commit().await.expect("its locks stand");
    }
    waiter.await.expect("no panic").expect("its turn");
    for (key, value) in [("a", Some("first")), ("b", Some("second")), ("c", None)] {
        assert_eq!(get(first, key).await, Ok(value.map(str::to_owned)));
    }
    cluster.until_nothing_is_locked().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn locks_that_their_gateway_does_not_claim_are_lost() {
    let cluster = Cluster::settled().await;
    let holder = cluster.holder().await;
    let (next, absent) = ((holder + 1) % 3, (holder + 2) % 3);
    let mut txn = writing(&cluster.nodes[absent].coordinator, "a").await;
    let mut idle = begin(&cluster.nodes[absent].coordinator, Isolation::ReadCommitted).await;
    let locked = idle.lock(b"b", LockMode::Update, FOREVER);
    locked.await.expect("a lock without a write");
    cluster.cut_off(absent, true);
    let peer = cluster.nodes[next].store.peer();
    peer.connected(cluster.name(absent), false);
    cluster.hand_on(FIRST_SHARD).await;
    let other = &cluster.nodes[next].coordinator;
    set(other, "a", "second".to_owned())
        .await
        .expect("it is free in the end");

    cluster.cut_off(absent, false);
    peer.connected(cluster.name(absent), true);
    for txn in [&mut txn, &mut idle] {
        let error = txn.commit().await.expect_err("its lock is gone");
        assert_eq!(error.state, SqlState::SERIALIZATION_FAILURE, "{error}");
    }
    assert_eq!(get(other, "a").await, Ok(Some("second".to_owned())));
    cluster.until_nothing_is_locked().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drain_waits_for_a_transaction_whose_locks_cannot_be_carried() {
    let cluster = Cluster::settled().await;
    let holder = cluster.hand_on(FIRST_SHARD).await;
    let (drained, other) = (&cluster.nodes[holder], &cluster.nodes[(holder + 1) % 3]);
    let mut txn = writing(&other.coordinator, "x").await;
    split(&other.store, "m").await;
    let intended = other.store.intend(cluster.name(holder), Intent::Drain);
    intended.await.expect("there are others");
    let began = Instant::now();
    loop {
        let status = other.store.manager().status().await;
        let moves = status.map(|it| it.moves).unwrap_or_default();
        let is_tried = |it: &MoveRow| it.reason.contains("draining") && it.ended.is_some();
        if moves.iter().any(is_tried) || drained.store.leases().is_empty() {
            break;
        }
        assert!(began.elapsed() < DEADLINE, "no move is tried");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    txn.commit().await.expect("its lease has stayed");
    until(|| drained.store.leases().is_empty()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_serializable_writers_count_against_a_reader_also_after_a_handover_and_a_split() {
    let cluster = Cluster::settled().await;
    let c = &cluster.nodes[0].coordinator;
    for (level, key) in [
        (Isolation::ReadCommitted, "x"),
        (Isolation::Serializable, "y"),
    ] {
        let mut reader = begin(c, Isolation::Serializable).await;
        reader.get(key.as_bytes()).await.expect("a read");
        let mut writer = begin(c, level).await;
        writer.put(key.as_bytes().to_vec(), "1").expect("a write");
        writer.commit().await.expect("a commit");

        let shard = split(&cluster.nodes[0].store, key).await;
        cluster.hand_on(shard).await;
        reader
            .put(format!("{key}2").into_bytes(), "2")
            .expect("a write");
        let failure = reader.commit().await.err().map(|error| error.state);
        let conflict =
            (level == Isolation::Serializable).then_some(SqlState::SERIALIZATION_FAILURE);
        assert_eq!(failure, conflict, "{level:?}");
    }
}

/// Under a table's lock, as a statement does.
async fn raise(c: &Coordinator, keys: &[&str]) -> Result<()> {
    let mut txn = c.begin(Isolation::ReadCommitted, false);
    let prefix = key::index_prefix(key::LOCKS_TABLE_ID, key::TABLE_LOCKS_INDEX_ID);
    let table = [&prefix[..], &[1]].concat();
    txn.lock(&table, LockMode::KeyShare, FOREVER).await?;
    for key in keys {
        txn.lock(key.as_bytes(), LockMode::Update, FOREVER).await?;
        txn.begin_statement(ReadScope::All).await?;
        let count = txn.get(key.as_bytes()).await?.unwrap_or_default();
        let count: u64 = String::from_utf8_lossy(&count).parse().unwrap_or(0);
        txn.put(key.as_bytes().to_vec(), (count + 1).to_string())?;
    }
    txn.commit().await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn busy_transactions_over_shards_see_no_error_and_lose_no_update() {
    let cluster = Cluster::settled().await;
    let store = &cluster.nodes[0].store;
    let shards = [
        FIRST_SHARD,
        split(store, "a").await,
        split(store, "m").await,
    ];
    let (stop, commits) = (
        Arc::new(AtomicBool::new(false)),
        Arc::new(AtomicU64::new(0)),
    );
    let mut clients = Vec::<tokio::task::JoinHandle<Result<u64>>>::new();
    for node in &cluster.nodes {
        for keys in [&["b"][..], &["b", "x"], &["x"]] {
            let (c, stop, commits) = (
                node.coordinator.clone(),
                Arc::clone(&stop),
                Arc::clone(&commits),
            );
            clients.push(tokio::spawn(async move {
                let mut count = 0;
                while !stop.load(Ordering::Relaxed) {
                    raise(&c, keys).await?;
                    count += u64::from(keys.contains(&"x"));
                    commits.fetch_add(1, Ordering::Relaxed);
                }
                Ok(count)
            }));
        }
    }
    for shard in shards.into_iter().cycle().take(18) {
        let before = commits.load(Ordering::Relaxed);
        let has_failed = || clients.iter().any(|it| it.is_finished());
        until(|| commits.load(Ordering::Relaxed) > before + 20 || has_failed()).await;
        cluster.until_all_are_claimed(shard).await;
        cluster.hand_on(shard).await;
    }
    stop.store(true, Ordering::Relaxed);
    let mut count = 0;
    for client in clients {
        count += client.await.expect("no panic").expect("no error");
    }
    let found = get(&cluster.nodes[0].coordinator, "x").await;
    assert_eq!(found, Ok(Some(count.to_string())));
    cluster.until_nothing_is_locked().await;
}

//! Shards that become one, in real time: of one store, and of three over a network in memory.
#![expect(
    clippy::disallowed_methods,
    reason = "tests with real threads; those in virtual time are in `sim`"
)]

use crate::cluster_tests::{Cluster, DEADLINE, FOREVER, at_last, get, options, set, set_at_last};
use crate::manager::Merge;
use crate::split_tests::{Load, all, assert_counted, open, shards, split};
use crate::store::Store;
use bytes::Bytes;
use sharding::ShardId;
use std::time::{Duration, Instant};
use storage::SimDisk;
use txn::Coordinator;
use txn::kv::{Isolation, LockMode, ReadScope, Span};
use types::{Result, SqlState};

async fn merge(store: &Store, at: &str) -> Result<Merge> {
    let at = Bytes::copy_from_slice(at.as_bytes());
    store.merge_at(at, "a test").await
}

/// Leases and replicas may be moving, which a merge does not outwait.
async fn merge_at_last(store: &Store, at: &str) {
    let began = Instant::now();
    while let Err(error) = merge(store, at).await {
        assert!(began.elapsed() < DEADLINE, "{at}: {error}");
    }
}

/// The rows follow the replicas: by a round of the manager, if that has changed during a merge.
async fn until_rows(store: &Store, shards: usize) {
    let began = Instant::now();
    loop {
        let rows = store.map().await;
        if rows.as_ref().is_ok_and(|rows| rows.len() == shards) {
            return;
        }
        assert!(began.elapsed() < DEADLINE, "{rows:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_report_from_before_a_merge_brings_no_row_back() {
    let (store, _) = open(&SimDisk::new());
    split(&store, "m").await;
    let reported = store.map().await.expect("rows");
    merge(&store, "m").await.expect("a merge");
    let merged = store.map().await.expect("rows");
    assert_eq!((reported.len(), merged.len()), (2, 1));
    let written = store.manager().put_rows(&reported, &[]).await;
    written.expect("a commit");
    assert_eq!(store.map().await, Ok(merged));
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_two_shards_is_one_and_is_so_after_a_restart() {
    let disk = SimDisk::new();
    let (store, c) = open(&disk);
    for at in ["g", "m", "t"] {
        split(&store, at).await;
    }
    let letters: Vec<String> = ('a'..='z').map(String::from).collect();
    for letter in &letters {
        set(&c, letter, "1".to_owned()).await.expect("a write");
    }
    let merged = merge(&store, "m").await.expect("a merge");
    let again = merge(&store, "m").await.expect("an answer");
    assert_eq!((merged.is_new, again.is_new), (true, false));
    assert_eq!(merged.shard, again.shard);
    assert_eq!(shards(&store).await.len(), 3);
    for letter in &letters {
        assert_eq!(get(&c, letter).await, Ok(Some("1".to_owned())), "{letter}");
        set(&c, letter, "2".to_owned()).await.expect("a write");
        assert_eq!(get(&c, letter).await, Ok(Some("2".to_owned())), "{letter}");
    }
    let first = merge(&store, "")
        .await
        .expect_err("all shards begin somewhere");
    assert_eq!(first.state, SqlState::INVALID_PARAMETER_VALUE);
    for at in ["t", "g"] {
        assert!(merge(&store, at).await.expect("a merge").is_new);
    }
    assert_eq!(shards(&store).await, [1]);
    let rows = store.map().await.expect("rows");
    assert_eq!(rows.len(), 1, "{rows:?}");
    assert!(
        split(&store, "m").await > ShardId(4),
        "a name is given once"
    );
    let expected = all(&c, false).await.expect("a scan");
    assert_eq!(expected.len(), letters.len());

    store.shutdown().await;
    drop((store, c));
    let (store, c) = open(&disk);
    assert_eq!(shards(&store).await.len(), 2);
    assert_eq!(all(&c, false).await, Ok(expected));
    set(&c, "z", "3".to_owned()).await.expect("a write");
}

#[tokio::test(flavor = "multi_thread")]
async fn locks_of_the_left_shard_stand_and_those_of_the_right_one_are_waited_for() {
    let disk = SimDisk::new();
    let (store, c) = open(&disk);
    split(&store, "m").await;
    let mut left = c.begin(Isolation::ReadCommitted, false);
    let mut right = c.begin(Isolation::ReadCommitted, false);
    for (txn, key) in [(&mut left, "c"), (&mut right, "x")] {
        txn.begin_statement(ReadScope::All).await.expect("a view");
        let locked = txn.lock(key.as_bytes(), LockMode::Update, FOREVER).await;
        locked.expect("the lock");
        txn.put(key, "1").expect("room");
    }
    let merging = tokio::spawn({
        let store = std::sync::Arc::clone(&store);
        async move { merge(&store, "m").await }
    });
    // It is tried meanwhile, and says why it is not done.
    let began = Instant::now();
    while store.cluster_state().await.expect("an answer").moves.len() < 2 {
        assert!(began.elapsed() < DEADLINE, "nobody tries");
        tokio::task::yield_now().await;
    }
    assert_eq!(shards(&store).await.len(), 2);
    right.commit().await.expect("its lock stands");
    let merged = merging.await.expect("no panic").expect("a merge");
    assert!(merged.is_new);
    left.put("y", "1").expect("room");
    left.commit().await.expect("its lock is where it was");
    for key in ["c", "x", "y"] {
        assert_eq!(get(&c, key).await, Ok(Some("1".to_owned())), "{key}");
    }
    assert_eq!(store.lock_counts(), (0, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_split_and_merge_under_load_and_count_right() {
    let cluster = Cluster::start(3).await;
    cluster.until_settled().await;
    let coordinators: Vec<_> = cluster
        .nodes
        .iter()
        .map(|n| n.coordinator.clone())
        .collect();
    let load = Load::start(&coordinators);
    for (number, at) in ["m", "g", "t", "p", "c", "x"].into_iter().enumerate() {
        split(&cluster.nodes[number % 3].store, at).await;
        // There may be no moment without a lock.
        if let Err(error) = merge(&cluster.nodes[(number + 1) % 3].store, at).await {
            let not_now = [
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                SqlState::CANNOT_CONNECT_NOW,
            ];
            assert!(
                error.is_retryable() || not_now.contains(&error.state),
                "{error}"
            );
        }
    }
    let done = load.end().await;
    for at in ["c", "g", "m", "p", "t", "x"] {
        merge_at_last(&cluster.nodes[0].store, at).await;
    }
    cluster.until_all_settled(1).await;
    for c in &coordinators {
        assert_counted(c, &done.counted).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shard_that_nobody_merges_any_more_serves_again() {
    let cluster = Cluster::start_with(3, options()).await;
    cluster.until_settled().await;
    let c = cluster.nodes[0].coordinator.clone();
    let right = split(&cluster.nodes[0].store, "m").await;
    set_at_last(&c, "x", "1").await;
    cluster.until_all_settled(2).await;
    let left = cluster.reports().await[0].replicas[0].descriptor.generation;
    let mut frozen = None;
    let began = Instant::now();
    // Its lease may be on the way to another node.
    for node in cluster.nodes.iter().cycle() {
        let freeze = crate::manager::Call::Freeze {
            shard: right,
            generation: left,
        };
        match node.store.manager().take_step(freeze).await {
            Ok(reply) => {
                frozen = Some(reply);
                break;
            }
            Err(failure) => assert!(began.elapsed() < DEADLINE, "{failure:?}"),
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    set_at_last(&c, "x", "2").await;
    assert_eq!(get(&c, "x").await, Ok(Some("2".to_owned())));
    // What was begun then does nothing now.
    let Some(crate::manager::Reply::Frozen(frozen)) = frozen else {
        panic!("no answer to a freeze: {frozen:?}");
    };
    for node in &cluster.nodes {
        let absorb = crate::manager::Call::Absorb {
            shard: ShardId(1),
            generation: left,
            frozen: frozen.clone(),
        };
        assert!(node.store.manager().take_step(absorb).await.is_err());
    }
    assert_eq!(get(&c, "x").await, Ok(Some("2".to_owned())));
    merge_at_last(&cluster.nodes[1].store, "m").await;
    cluster.until_all_settled(1).await;
    assert_eq!(get(&c, "x").await, Ok(Some("2".to_owned())));
}

#[tokio::test(flavor = "multi_thread")]
async fn shards_of_a_table_that_is_gone_go_and_others_stay() {
    let mut options = options();
    options.manager.size_round = Duration::from_millis(50);
    let cluster = Cluster::start_with(3, options).await;
    cluster.until_settled().await;
    let store = &cluster.nodes[1].store;
    for at in ["d", "m", "p", "t"] {
        split(store, at).await;
    }
    for letter in ["a", "e", "z"] {
        set_at_last(&cluster.nodes[0].coordinator, letter, "1").await;
    }
    until_rows(store, 5).await;
    let span = |start: &'static str, end: &'static str| Span {
        start: Bytes::from(start),
        end: Bytes::from(end),
    };
    // Without the border at its end: merged first, that would bring a row into the last shard.
    let released = store.release_span(span("m", "s")).await;
    released.expect("it is noted");
    cluster.until_all_settled(3).await;
    let moves = store.cluster_state().await.expect("an answer").moves;
    let mut merges = moves.iter().filter(|it| it.what.starts_with("take in"));
    assert!(merges.any(|it| it.reason.contains("is gone")), "{moves:?}");
    let released = store.release_span(span("s", "t")).await;
    released.expect("it is noted");
    cluster.until_all_settled(2).await;
    until_rows(store, 2).await;
    for letter in ["a", "e", "z"] {
        let found = get(&cluster.nodes[2].coordinator, letter).await;
        assert_eq!(found, Ok(Some("1".to_owned())));
    }
}

/// Deletes all of these rows in one transaction.
async fn delete_at_last(c: &Coordinator, keys: &[String]) {
    at_last(|| async {
        let mut txn = c.begin(Isolation::ReadCommitted, false);
        txn.begin_statement(ReadScope::All).await?;
        for key in keys {
            txn.lock(key.as_bytes(), LockMode::Update, FOREVER).await?;
            txn.delete(key.clone())?;
        }
        txn.commit().await.map(drop)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn shards_that_one_transaction_has_emptied_are_merged() {
    // Committed whole, and in parts.
    for whole_bytes in [1 << 20, 1000] {
        let mut options = options();
        options.manager.shard_max_bytes = 40_000;
        options.manager.size_round = Duration::from_millis(50);
        options.parts.whole_bytes = whole_bytes;
        let cluster = Cluster::start_with(3, options).await;
        cluster.until_settled().await;
        let (c, store) = (&cluster.nodes[0].coordinator, &cluster.nodes[0].store);
        let keys = Vec::from_iter(('a'..='z').map(|it| it.to_string().repeat(40)));
        for key in &keys {
            set_at_last(c, key, &"x".repeat(5000)).await;
        }
        let began = Instant::now();
        while store.router().map().shards().len() < 4 {
            assert!(began.elapsed() < DEADLINE, "it is not split");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        delete_at_last(c, &keys).await;
        cluster.until_all_settled(1).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_rows_do_not_keep_the_shard_of_a_table_that_is_gone() {
    let mut options = options();
    // So no shards are merged for being small.
    options.manager.shard_max_bytes = 0;
    options.manager.size_round = Duration::from_millis(50);
    let cluster = Cluster::start_with(3, options).await;
    cluster.until_settled().await;
    let (c, store) = (&cluster.nodes[0].coordinator, &cluster.nodes[0].store);
    split(store, "m").await;
    for key in ["a", "n"] {
        set_at_last(c, key, "1").await;
    }
    delete_at_last(c, &["n".to_owned()]).await;
    until_rows(store, 2).await;
    let (start, end) = (Bytes::from("m"), Bytes::from("z"));
    let released = store.release_span(Span { start, end }).await;
    released.expect("it is noted");
    cluster.until_all_settled(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn neighbours_on_different_nodes_come_together_first() {
    let mut cluster = Cluster::start(3).await;
    cluster.until_settled().await;
    for at in ["d", "h", "m", "p", "t", "w"] {
        split(&cluster.nodes[0].store, at).await;
    }
    for letter in 'a'..='z' {
        set_at_last(&cluster.nodes[0].coordinator, &letter.to_string(), "1").await;
    }
    // A fourth node takes a share of the replicas.
    cluster.add().await;
    let began = Instant::now();
    while cluster.reports().await[3].replicas.len() < 4 {
        assert!(began.elapsed() < DEADLINE, "it takes none");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    for at in ["d", "h", "m", "p", "t", "w"] {
        merge_at_last(&cluster.nodes[3].store, at).await;
    }
    for node in &cluster.nodes {
        assert_eq!(all(&node.coordinator, false).await.expect("rows").len(), 26);
    }
    until_rows(&cluster.nodes[3].store, 1).await;
}

//! Large commits become rows outside of the stores' loops.

use super::*;
use std::sync::atomic::Ordering;

async fn until(what: &str, holds: impl Fn() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < DEADLINE, "never: {what}");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_slowest_replica_sets_the_pace_and_other_commits_pass() {
    const ROWS: u8 = 12;
    let cluster = Cluster::start(3).await;
    cluster.until_settled().await;
    let holder = cluster.holder().await;
    let (leader, slow) = (&cluster.nodes[holder], &cluster.nodes[(holder + 1) % 3]);
    // The second commit replaces rows, so its drafts have history, too.
    for value in [1, 2] {
        *slow.hurt.unfinished.lock() = Some(Vec::new());
        set_large_at_last(&leader.coordinator, ROWS, value).await;
        let is_drafting = || (slow.hurt.unfinished.lock().iter()).any(|all| !all.is_empty());
        until("a draft is begun", is_drafting).await;
        for node in &cluster.nodes {
            set_at_last(&node.coordinator, "key", "beside").await;
        }
        assert!(cluster.nodes.iter().all(Node::has_parts));

        let unfinished = slow.hurt.unfinished.lock().take();
        unfinished.into_iter().flatten().for_each(|done| done());
        let is_resolved = || !cluster.nodes.iter().any(Node::has_parts);
        until("all parts are resolved", is_resolved).await;
        let found = get_large(&slow.coordinator, ROWS).await;
        assert_eq!(found, Ok(vec![Some(value); ROWS as usize]));
    }
    // Each row has an entry of its own here. A replica that did not use its drafts would make two for each.
    let entries = 2 * u64::from(ROWS);
    for node in &cluster.nodes {
        let drafts = node.hurt.drafts.load(Ordering::Relaxed);
        assert!(drafts < 2 * entries, "{drafts} drafts");
    }
    assert_eq!(leader.store.check_copies().await, 0);
}

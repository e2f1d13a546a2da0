//! What locks are worth after moves and splits, and how they end.

use super::*;

#[test]
fn locks_under_two_leases_are_worth_nothing() {
    let cluster = Cluster::new(3);
    let client = Client::at(&cluster, 1);
    client.lock(T1, "a", LockMode::Update).expect("granted");
    cluster.move_lease(1, Some(2));
    let error = client.lock(T1, "b", LockMode::Update).expect_err("moved");
    assert_eq!(error.state, SqlState::SERIALIZATION_FAILURE);
    client.gateway.unlock_all(T1);
    assert_eq!(cluster.locked(), 0);

    // The lease may move after the last lock, too, and even come back.
    for again in [Some(3), Some(3)] {
        client.lock(T2, "a", LockMode::Update).expect("granted");
        cluster.move_lease(1, again);
        let error = client.commit(write(T2, &["a"])).expect_err("moved");
        assert_eq!(error.state, SqlState::SERIALIZATION_FAILURE);
        assert!(client.gateway.shared.touched.is_empty());
        client.try_get("a").expect("the lease holder is found");
    }
    assert_eq!(client.get("a"), None);
}

#[test]
fn locks_go_along_with_a_split_under_the_same_lease_only() {
    let cluster = Cluster::new(3);
    let client = Client::at(&cluster, 1);
    client.lock(T1, "x", LockMode::Update).expect("granted");
    cluster.split("m", 2);
    // The gateway does not know, and neither does the store that it asks.
    client.commit(write(T1, &["x"])).expect("it learns of it");
    assert!(client.get("x").is_some());

    client.lock(T2, "x", LockMode::Update).expect("granted");
    cluster.split("t", 3);
    client.try_get("x").expect("learned");
    client
        .commit(write(T2, &["x"]))
        .expect("it is the same lease");
    assert!(client.get("x").is_some());

    client.lock(T1, "x", LockMode::Update).expect("granted");
    cluster.split("v", 4);
    cluster.move_lease(4, Some(2));
    client.try_get("x").expect("learned");
    let error = client.commit(write(T1, &["x"])).expect_err("moved");
    assert_eq!(error.state, SqlState::SERIALIZATION_FAILURE);
    assert_eq!(cluster.locked(), 0);
}

#[test]
fn locks_stand_through_more_splits_than_a_gateway_remembers() {
    for is_moved in [false, true] {
        let cluster = Cluster::new(3);
        let client = Client::at(&cluster, 1);
        client.lock(T1, "x", LockMode::Update).expect("granted");
        for shard in 2..=40 {
            cluster.split(&format!("m{shard:02}"), shard);
            client.try_get("x").expect("learned");
        }
        cluster.move_lease(if is_moved { 40 } else { 39 }, Some(2));
        client.try_get("x").expect("learned");
        assert_eq!(client.commit(write(T1, &["x"])).is_ok(), !is_moved);
    }
}

#[test]
fn a_part_that_was_split_off_without_locks_may_move() {
    let cluster = Cluster::new(3);
    let client = Client::at(&cluster, 1);
    client.lock(T1, "a", LockMode::Update).expect("granted");
    cluster.split("m", 2);
    cluster.move_lease(2, Some(2));
    client.try_get("x").expect("learned");
    client.commit(write(T1, &["a"])).expect("its lock stands");
}

#[test]
fn the_lock_of_a_table_in_another_shard_must_stand_at_the_commit() {
    let cluster = three_shards();
    let client = Client::at(&cluster, 2);
    for (moved, committed) in [(false, true), (true, false)] {
        client.lock(T1, "a", LockMode::KeyShare).expect("the table");
        client.lock(T1, "h", LockMode::Update).expect("the row");
        if moved {
            cluster.move_lease(1, Some(3));
        }
        cluster.asked();
        let outcome = client.commit(write(T1, &["h"]));
        let asked = cluster.asked();
        assert!(asked.contains(&(1, "confirm")));
        assert_eq!(outcome.is_ok(), committed, "{outcome:?}");
        assert_eq!(asked.contains(&(2, "commit")), committed);
        assert_eq!(cluster.locked(), 0);
    }
}

#[test]
fn the_end_of_a_transaction_is_told_where_it_has_locks() {
    let cluster = three_shards();
    let client = Client::at(&cluster, 1);
    client.lock(T1, "a", LockMode::Update).expect("granted");
    client.lock(T1, "x", LockMode::Update).expect("granted");
    client.lock(T1, "y", LockMode::Update).expect("granted");
    cluster.asked();
    client.gateway.unlock(T1, &[key("y")]);
    assert_eq!(cluster.asked(), [(3, "unlock")]);
    assert!(client.lock(T2, "y", LockMode::Update).expect("free again"));
    assert!(client.lock(T2, "x", LockMode::Update).is_err());
    cluster.asked();
    client.gateway.unlock_all(T1);
    assert_eq!(cluster.asked(), [(1, "unlock_all"), (3, "unlock_all")]);
    client.gateway.unlock_all(T1);
    assert_eq!(cluster.asked(), []);
}

#[test]
fn a_lock_that_nobody_waits_for_any_more_leaves_the_queue() {
    let cluster = three_shards();
    let client = Client::at(&cluster, 1);
    for k in ["a", "x"] {
        client.lock(T1, k, LockMode::Update).expect("granted");
        let mut waiting = client
            .gateway
            .lock(T2, k.as_bytes(), LockMode::Update, FOREVER);
        assert!(futures::executor::block_on(async { futures::poll!(&mut waiting) }).is_pending());
        assert_eq!(cluster.state.lock().waiting, 1);
        drop(waiting);
        assert_eq!(cluster.state.lock().waiting, 0);

        let waiting = client
            .gateway
            .lock(T2, k.as_bytes(), LockMode::Update, FOREVER);
        client.gateway.unlock_all(T1);
        assert!(client.wait(waiting).expect("granted"));
        client.gateway.unlock_all(T2);
    }
}

#[test]
fn a_lock_granted_after_the_end_is_released() {
    let cluster = three_shards();
    let client = Client::at(&cluster, 1);
    let late = client.gateway.lock(T1, b"x", LockMode::Update, FOREVER);
    client.gateway.unlock_all(T1);
    let error = client.wait(late).expect_err("the transaction has ended");
    assert_eq!(error.state, SqlState::QUERY_CANCELED);
    assert_eq!(cluster.locked(), 0);
}

#[test]
fn new_rows_are_locked_by_the_batch_within_one_shard() {
    for store in [1, 3] {
        let cluster = three_shards();
        let client = Client::at(&cluster, store);
        let fresh = |txn, keys: &[&str]| {
            let keys: Arc<[Key]> = keys.iter().map(|k| key(k)).collect();
            client.wait(client.gateway.lock_fresh(txn, &keys))
        };
        assert_eq!(fresh(T1, &["q", "r"]), Ok(true));
        assert_eq!(fresh(T1, &["h", "q"]), Ok(false));
        client.commit(write(T1, &["q", "r"])).expect("committed");
        // They are not new, and locked before that is known.
        assert_eq!(fresh(T2, &["q", "s"]), Ok(false));
        assert_eq!(cluster.locked(), 2);
        client.gateway.unlock_all(T2);
        assert_eq!(cluster.locked(), 0);
    }
}

#[test]
fn a_release_that_was_lost_is_made_up_for_by_roll_calls() {
    let cluster = three_shards();
    let client = Client {
        cluster: Arc::clone(&cluster),
        gateway: cluster.gateway_over_wire(1),
    };
    client.lock(T1, "x", LockMode::Update).expect("granted");
    client.lock(T2, "y", LockMode::Update).expect("granted");
    cluster.state.lock().deaf.insert(StoreId(3));
    client.gateway.unlock_all(T1);
    cluster.state.lock().deaf.clear();
    assert_eq!(cluster.locked(), 2);
    // The first one makes the store look twice.
    for left in [2, 1, 1, 1] {
        cluster.world.run(client.gateway.shared.call_roll());
        assert_eq!(cluster.locked(), left);
    }
    client.gateway.unlock_all(T2);
    assert_eq!(cluster.locked(), 0);

    // A release lost just before the last roll call is no exception.
    client.lock(T1, "x", LockMode::Update).expect("granted");
    cluster.state.lock().deaf.insert(StoreId(3));
    client.gateway.unlock_all(T1);
    for left in [1, 0] {
        cluster.world.run(client.gateway.shared.call_roll());
        assert_eq!(cluster.locked(), left);
    }
    assert!(client.gateway.shared.debts.is_paid());
}

#[test]
fn a_release_that_is_waited_for_arrives_though_its_message_does_not() {
    let cluster = three_shards();
    let client = Client {
        cluster: Arc::clone(&cluster),
        gateway: cluster.gateway_over_wire(1),
    };
    let unlocks = Arc::new(crate::Unlocks::default());
    cluster.state.lock().deaf.insert(StoreId(3));
    for k in ["w", "x", "y"] {
        client.lock(T1, k, LockMode::Update).expect("granted");
    }
    client.gateway.note_next_unlock(T1, &unlocks);
    client.gateway.unlock(T1, &[key("w"), key("x")]);
    client.gateway.unlock(T1, &[key("y")]);
    client.lock(T1, "x", LockMode::Update).expect("again");
    assert_eq!(cluster.locked(), 3);
    client.wait(unlocks.arrived());
    assert_eq!(cluster.locked(), 2, "x was asked for since; y is not noted");

    client.gateway.note_next_unlock(T1, &unlocks);
    client.gateway.unlock_all(T1);
    client.wait(unlocks.arrived());
    assert_eq!(cluster.locked(), 0);
    assert!(matches!(unlocks.arrived(), MaybeReady::Ready(_)));
}

#[test]
fn roll_calls_end_with_the_gateway() {
    let cluster = Cluster::new(1);
    let gateway = cluster.gateway(1);
    let shared = Arc::downgrade(&gateway.shared);
    drop(gateway);
    cluster.world.run(crate::gateway::roll_call::run(shared));
}

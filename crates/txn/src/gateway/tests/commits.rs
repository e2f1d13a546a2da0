//! Commits in one shard and in several.

use super::*;
use std::time::Duration;

#[test]
fn a_commit_whose_answer_is_lost_has_an_unknown_outcome_and_is_sent_once() {
    let cluster = three_shards();
    let client = Client::at(&cluster, 1);
    client.lock(T1, "a", LockMode::KeyShare).expect("the table");
    client.lock(T1, "x", LockMode::Update).expect("the row");
    cluster.state.lock().mute.insert(StoreId(3));
    cluster.asked();
    let error = client.commit(write(T1, &["x"])).expect_err("unknown");
    assert_eq!(error.state, SqlState::STATEMENT_COMPLETION_UNKNOWN);
    let asked = cluster.asked();
    let commits = asked.iter().filter(|(_, what)| *what == "commit");
    assert_eq!(commits.count(), 1);
    // The other shard's lock is free; what the silent store does with its own is its business.
    assert!(asked.contains(&(1, "unlock_all")) && !asked.contains(&(3, "unlock_all")));
    assert!(client.gateway.shared.touched.is_empty());
}

#[test]
fn a_commit_without_locks_looks_for_the_lease_holder() {
    let cluster = Cluster::new(3);
    let client = Client::at(&cluster, 1);
    cluster.split("m", 2);
    cluster.move_lease(2, Some(3));
    client.commit(write(T1, &["x"])).expect("committed");
    assert_eq!(client.get("x"), Some(key("new")));
}

#[test]
fn a_commit_goes_on_when_nobody_waits_for_it() {
    let cluster = three_shards();
    let client = Client::at(&cluster, 1);
    client.lock(T1, "a", LockMode::KeyShare).expect("the table");
    client.lock(T1, "x", LockMode::Update).expect("the row");
    drop(client.gateway.commit(write(T1, &["x"])));
    assert_eq!(cluster.locked(), 2);
    cluster.world.settle();
    assert_eq!(cluster.locked(), 0);
    assert_eq!(client.get("x"), Some(key("new")));
}

#[test]
fn writes_in_several_shards_are_committed_at_one_timestamp() {
    let cluster = three_shards();
    let client = Client::at(&cluster, 1);
    client.lock(T1, "a", LockMode::Update).expect("granted");
    client.lock(T1, "x", LockMode::Update).expect("granted");
    // Of the third shard it has no lock.
    let committed = client.commit(write(T1, &["a", "m", "x"])).expect("free");
    for key in ["a", "m", "x"] {
        let version = client.wait(client.gateway.get(key.as_bytes(), Timestamp::MAX));
        let (_, at) = version.expect("held").expect("written");
        assert_eq!(at, committed.at);
    }
    cluster.world.settle();
    assert_eq!(cluster.locked(), 0);
}

#[test]
fn a_commit_with_writes_on_both_sides_of_a_new_border_goes_through() {
    let (in_one_shard, in_two) = (&["q", "s", "x"][..], &["a", "q", "s", "x"][..]);
    for (store, keys) in [
        (1, in_one_shard),
        (3, in_one_shard),
        (1, in_two),
        (3, in_two),
    ] {
        let cluster = three_shards();
        let client = Client::at(&cluster, store);
        for key in keys {
            client.lock(T1, key, LockMode::Update).expect("granted");
        }
        cluster.split("r", 4);
        cluster.split("t", 5);
        let committed = client.commit(write(T1, keys)).expect("the locks stand");
        cluster.world.settle();
        for key in keys {
            let version = client.wait(client.gateway.get(key.as_bytes(), Timestamp::MAX));
            assert_eq!(version.expect("held").expect("written").1, committed.at);
        }
        assert_eq!(cluster.locked(), 0);
    }
}

#[test]
fn beside_the_previous_release_a_commit_does_not_count_on_its_locks_after_a_split() {
    let cluster = three_shards();
    let client = Client::at(&cluster, 1);
    client.gateway.set_cluster_version(types::Release::V0_1);
    for key in ["q", "x"] {
        client.lock(T1, key, LockMode::Update).expect("granted");
    }
    cluster.split("r", 4);
    let error = client.commit(write(T1, &["q", "x"])).expect_err("split");
    assert_eq!(error.state, SqlState::SERIALIZATION_FAILURE);
    cluster.world.settle();
    assert_eq!(cluster.locked(), 0);
}

#[test]
fn a_piece_of_a_share_that_is_refused_takes_the_others_with_it() {
    for moved in [3, 4] {
        let cluster = three_shards();
        let client = Client::at(&cluster, 1);
        let keys = ["a", "q", "x"];
        for key in keys {
            client.lock(T1, key, LockMode::Update).expect("granted");
        }
        cluster.split("r", 4);
        cluster.move_lease(moved, Some(2));
        let error = client.commit(write(T1, &keys)).expect_err("a lock is gone");
        assert_eq!(error.state, SqlState::SERIALIZATION_FAILURE);
        cluster.world.settle();
        assert_eq!(keys.map(|key| client.get(key)), [None, None, None]);
        assert_eq!(cluster.locked(), 0);
    }
}

#[test]
fn a_share_that_is_refused_takes_the_others_with_it() {
    let cluster = three_shards();
    let client = Client::at(&cluster, 1);
    client.lock(T1, "a", LockMode::Update).expect("granted");
    client.lock(T1, "x", LockMode::Update).expect("granted");
    let last = cluster.state.lock().shards[2].id;
    cluster.move_lease(last.0, Some(2));
    let error = client
        .commit(write(T1, &["a", "x"]))
        .expect_err("its lock is gone");
    assert_eq!(error.state, SqlState::SERIALIZATION_FAILURE);
    cluster.world.settle();
    assert_eq!(cluster.locked(), 0);
    assert_eq!((client.get("a"), client.get("x")), (None, None));
}

#[test]
fn shards_whose_answer_is_lost_are_asked_what_became_of_it() {
    let cluster = three_shards();
    let client = Client::at(&cluster, 1);
    client.lock(T1, "a", LockMode::Update).expect("granted");
    client.lock(T1, "x", LockMode::Update).expect("granted");
    let last = cluster.state.lock().shards[2].id;
    let holder = cluster.state.lock().leases[&last].0.expect("held");
    cluster.state.lock().losing.insert(holder, 1);
    let committed = client.commit(write(T1, &["a", "x"]));
    committed.expect("both shards have it");
    assert!(cluster.asked().contains(&(holder.0, "inquire")));
    assert_eq!(
        (client.get("a"), client.get("x")),
        (Some(key("new")), Some(key("new")))
    );
}

#[test]
fn what_was_read_in_other_shards_must_not_have_changed() {
    let cluster = three_shards();
    let client = Client::at(&cluster, 1);
    let read_at = client
        .wait(client.gateway.read_timestamp(ReadScope::All))
        .expect("held");
    let serializable = |txn| CommitRequest {
        read_at,
        read_spans: vec![span("b", "c")],
        ..write(txn, &["x"])
    };
    client
        .commit(serializable(T1))
        .expect("nobody has written there");
    client.commit(write(T2, &["b"])).expect("free");
    let error = client
        .commit(serializable(TxnId(9)))
        .expect_err("it has changed");
    assert_eq!(error.state, SqlState::SERIALIZATION_FAILURE);
}

#[test]
fn a_commit_tells_its_level_unless_the_previous_release_may_hear_it() {
    let level = Some(crate::Isolation::ReadCommitted);
    for (version, told) in [(types::Release::V0_2, level), (types::Release::V0_1, None)] {
        for keys in [&["x"][..], &["a", "x"]] {
            let cluster = three_shards();
            let client = Client::at(&cluster, 1);
            client.gateway.set_cluster_version(version);
            let request = CommitRequest {
                isolation: level,
                ..write(T1, keys)
            };
            client.commit(request).expect("free");
            assert_eq!(cluster.state.lock().isolation, told);
        }
    }
}

#[test]
fn while_a_commit_waits_for_one_shard_the_others_keep_hearing_of_it() {
    let cluster = three_shards();
    let client = Client::at(&cluster, 1);
    cluster.move_lease(2, None);
    let (world, commit) = (&cluster.world, write(T1, &["a", "m", "x"]));
    let began = world.now();
    let story = async {
        let election = async {
            world.env().clock.sleep(Duration::from_secs(2)).await;
            let asked = cluster.asked();
            cluster.move_lease(2, Some(2));
            asked
        };
        futures::join!(client.gateway.commit(commit), election)
    };
    let (committed, asked) = world.run_in_steps(story);
    committed.expect("committed after the election");
    assert!(world.now() - began >= Duration::from_secs(2));
    // The search for the second shard asks each store as often; only the third has a shard to be told besides.
    let told = |store| asked.iter().filter(|it| **it == (store, "advance")).count();
    assert!(told(3) >= told(2) + 4, "{asked:?}");
}

//! Reads and commits beside an outcome that is known and not applied.

use super::lapse_tests::{commit, holder, millis};
use super::*;
use crate::command::{Outcome, Prepare};
use crate::lease_end::LeaseEnd;
use crate::prepared::Until;

const KEY: Key = Key::from_static(b"key");

/// The transaction is named by its milliseconds, and writes that number.
fn prepare(replica: &Replica, name: u64) {
    let prepare = Prepare {
        name: CommitName(name.into()),
        at: millis(name),
        shards: [(KEY, KEY)].into(),
        writes: vec![(KEY, Some(name.to_string().into()))],
    };
    replica.prepare_applied(&prepare, 0);
}

/// It commits 50 ms above the timestamp of its prepare.
fn decide(replica: &Replica, name: u64) {
    assert!(
        replica
            .decide(TxnId(name.into()), Some(millis(name + 50)))
            .is_ok()
    );
}

fn read(replica: &Replica, at: u64) -> Value {
    let waits = replica.await_outcome(&KEY, None, millis(at), Until::Readable);
    match (waits, replica.unapplied_version(&KEY, millis(at))) {
        (Some(_), _) => "waits".into(),
        (None, Some((_, value, _))) => value.unwrap(),
        (None, None) => "engine".into(),
    }
}

#[test]
fn a_read_finds_the_newest_version_of_its_snapshot_once_the_outcomes_are_known() {
    let replica = holder();
    let reads = || [1050, 1120, 1150, 1220, 1250].map(|at| read(&replica, at));
    let wait = |until| replica.await_outcome(&KEY, None, millis(1300), until);
    prepare(&replica, 1100);
    assert_eq!(reads(), ["engine", "waits", "waits", "waits", "waits"]);
    let mut waiting = wait(Until::Readable).unwrap();
    decide(&replica, 1100);
    assert_eq!(waiting.try_recv(), Ok(Some(())));
    assert!(replica.snapshot_timestamp() >= millis(1150));
    prepare(&replica, 1200);
    assert_eq!(reads(), ["engine", "engine", "1100", "waits", "waits"]);
    decide(&replica, 1200);
    assert_eq!(reads(), ["engine", "engine", "1100", "1100", "1200"]);
    assert!(wait(Until::Applied).is_some());
}

#[test]
fn an_aborted_transaction_is_not_read() {
    let replica = holder();
    prepare(&replica, 1100);
    assert!(replica.decide(TxnId(1100), None).is_ok());
    assert_eq!(read(&replica, 1300), "waits");
}

#[test]
fn a_commit_follows_an_outcome_only_while_that_is_queued_under_this_lease() {
    let replica = holder();
    let waits = || matches!(commit(&replica, 1500), Ok(Submit::Wait(..)));
    prepare(&replica, 1100);
    assert!(waits());
    decide(&replica, 1100);
    replica.outcome_lost(CommitName(1100));
    assert!(waits());
    decide(&replica, 1100);
    let lease = replica.lease().unwrap();
    replica.grant(
        lease,
        millis(1000),
        millis(1200),
        LeaseEnd::new(millis(2000)),
    );
    assert!(waits());
    decide(&replica, 1100);
    assert!(matches!(commit(&replica, 1500), Ok(Submit::Queued(..))));
}

#[test]
fn an_old_outcome_is_told_again_but_not_by_the_half_of_a_split_that_has_none_of_its_keys() {
    let replica = holder();
    let outcome = |name, key: Key| Outcome {
        name: CommitName(name),
        commit_ts: Some(millis(1100)),
        decided_at: millis(1100),
        shards: [(key.clone(), key)].into(),
        replaced: Vec::new(),
    };
    replica.outcome_applied(&outcome(1, KEY));
    replica.outcome_applied(&outcome(2, "right".into()));
    let mut left = (*replica.descriptor()).clone();
    left.end = Some("r".into());
    replica.set_descriptor(left);
    replica.shared.time.observe(millis(100_000));
    let told = replica.look_at_prepared(0).into_iter().map(|it| it.txn);
    assert_eq!(Vec::from_iter(told), [TxnId(1)]);
}

//! Commits under locks of a lease that is interrupted.

use super::*;
use crate::lease_end::LeaseEnd;
use crate::store_loop::Proposal;
use sharding::{Replica as Place, ShardMap};
use txn::testing::still_env;
use types::SqlState;

const HELD: LeaseId = LeaseId {
    group: ShardId(1),
    term: 4,
    confirmed: 0,
};
/// The same, confirmed after an interruption.
const CONFIRMED: LeaseId = LeaseId {
    group: ShardId(1),
    term: 4,
    confirmed: 1,
};

pub(super) fn millis(millis: u64) -> Timestamp {
    Timestamp::from_millis(millis)
}

/// Takes proposals and never answers.
struct NoLog;

impl StoreLoop for NoLog {
    fn propose(&self, _: Proposal) {}

    fn report_damage(&self, _: ShardId, _: String) {}

    fn fail(&self, _: &Error) -> bool {
        false
    }
}

/// A replica that was given `HELD` at 1 s, to 2 s.
pub(super) fn holder() -> Replica {
    let clock = still_env(1_000_000, 0).clock;
    let metrics = Arc::new(Metrics::new());
    let locks = LockManager::new(Default::default(), Arc::clone(&clock), Arc::clone(&metrics));
    let time = Arc::new(NodeClock::new(clock, Timestamp::ZERO));
    let shared = Shared::new(
        StoreId(1),
        Arc::new(NoLog),
        Arc::new(locks),
        metrics,
        time,
        100,
    );
    let place = Place {
        store: StoreId(1),
        id: 1,
        learner: false,
    };
    let descriptor = ShardMap::single(place).shards()[0].clone();
    let replica = Replica::new(descriptor, Arc::new(shared));
    replica.grant(
        HELD,
        millis(1000),
        millis(1000),
        LeaseEnd::new(millis(2000)),
    );
    replica
}

pub(super) fn commit(replica: &Replica, at: u64) -> Result<Submit, Failure> {
    commit_key(replica, b"key", at)
}

pub(super) fn commit_key(replica: &Replica, key: &[u8], at: u64) -> Result<Submit, Failure> {
    let request = Request {
        txn: TxnId(1),
        read_at: millis(1000),
        read_spans: Vec::new(),
        body: Body::Whole(vec![(Key::copy_from_slice(key), None)]),
        not_after: Timestamp::MAX,
        reads_promised: false,
        isolation: None,
        receipts: None,
        participants: None,
    };
    let checked = super::Checked {
        reads: millis(1000),
        splits: 0,
    };
    replica.submit(request, Some(HELD), checked, || millis(at), 0)
}

#[test]
fn locks_stand_when_the_lease_is_confirmed_in_its_term() {
    let replica = holder();
    replica.lapse(millis(3500));
    assert!(matches!(commit(&replica, 1600), Ok(Submit::Late(_))));
    // It is the loop's again before a majority is bound.
    replica.grant(CONFIRMED, millis(1000), millis(1700), LeaseEnd::default());
    assert!(matches!(commit(&replica, 1800), Ok(Submit::Late(_))));
    replica.extend(LeaseEnd::new(millis(4000)));
    assert!(matches!(commit(&replica, 1900), Ok(Submit::Queued(..))));
}

#[test]
fn a_lease_that_is_not_confirmed_is_not_waited_for_longer_than_that() {
    let replica = holder();
    replica.lapse(millis(3500));
    replica.grant(CONFIRMED, millis(1000), millis(1700), LeaseEnd::default());
    assert!(matches!(commit(&replica, 3501), Err(Failure::Refused(_))));
}

#[test]
fn locks_are_gone_in_another_term() {
    let replica = holder();
    replica.lapse(millis(3500));
    replica.revoke();
    assert!(matches!(commit(&replica, 1600), Err(Failure::Refused(_))));
    let next = LeaseId {
        group: ShardId(1),
        term: 6,
        confirmed: 1,
    };
    replica.grant(
        next,
        millis(1000),
        millis(1700),
        LeaseEnd::new(millis(4000)),
    );
    let refused = commit(&replica, 1800);
    assert!(matches!(
        refused,
        Err(Failure::Failed(error)) if error.state == SqlState::SERIALIZATION_FAILURE
    ));
}

#[test]
fn parts_on_their_way_outlive_an_interruption_and_not_the_lease() {
    let replica = holder();
    let part = |number| crate::StagedPart {
        name: CommitName(1),
        number,
        part: txn::Part::of(&[(vec![number as u8].into(), None)]).expect("a write"),
    };
    let stage = |number| {
        replica
            .stage(part(number), HELD)
            .expect("held")
            .expect("its keys")
    };
    let (mut first, mut second) = (stage(0), stage(1));
    replica.lapse(millis(3500));
    assert!(matches!(
        replica.stage(part(2), HELD),
        Err(Failure::Refused(_))
    ));
    replica.part_applied(&part(0));
    assert_eq!(first.try_recv(), Ok(Some(Ok(()))));
    replica.revoke();
    assert!(second.try_recv().is_err());
}

#[test]
fn a_replica_whose_lease_has_run_out_does_not_acknowledge_an_outcome() {
    let replica = holder();
    let decide = || replica.decide(TxnId(1), Some(millis(1500)));
    assert!(matches!(decide(), Ok(Told::Now(()))));
    replica.shared.time.observe(millis(2001));
    assert!(matches!(decide(), Err(Failure::Refused(_))));
}

#[test]
fn a_frozen_shard_keeps_its_generation() {
    let replica = holder();
    assert!(replica.begin_renounce(1).is_ok());
    assert!(replica.begin_freeze(1, 0).is_ok());
    assert!(replica.begin_renounce(1).is_err());
}

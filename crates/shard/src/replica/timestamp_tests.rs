//! A prepare may keep the timestamp that its gateway took earlier, but not below an answer that was given meanwhile.

use super::lapse_tests::{holder, millis};
use super::*;
use crate::lease_end::LeaseEnd;
use crate::prepared::Known;
use txn::shard_server::ConfirmRequest;
use types::key::index_prefix;

fn rows() -> Span {
    Span {
        start: Key::copy_from_slice(&index_prefix(5000, 1)),
        end: Key::copy_from_slice(&index_prefix(5000, 2)),
    }
}

/// The timestamp that a prepare gets which left its gateway at 1,100 ms and arrives at `now` ms.
fn prepared_at(replica: &Replica, now: u64) -> Timestamp {
    let key = Key::from([&rows().start[..], b"row"].concat());
    let request = Request {
        txn: TxnId(1),
        read_at: millis(1000),
        read_spans: Vec::new(),
        body: Body::Whole(vec![(key.clone(), None)]),
        not_after: Timestamp::MAX,
        reads_promised: false,
        isolation: None,
        receipts: None,
        participants: Some(Participants {
            spans: [(key.clone(), key)].into(),
            begun: millis(1100),
        }),
    };
    replica.shared.time.observe(millis(now));
    let checked = super::Checked {
        reads: millis(1000),
        splits: 0,
    };
    let submitted = replica.submit(request, None, checked, || millis(now), 0);
    assert!(matches!(submitted, Ok(Submit::Queued(..))));
    match replica.state.lock().prepared.known(CommitName(1)) {
        Known::Open { at, .. } => at,
        other => panic!("{other:?}"),
    }
}

/// Transaction 2 has read the rows, and is promised that they stay until 1,400 ms.
fn promising() -> Replica {
    let replica = holder();
    let request = ConfirmRequest {
        txn: TxnId(2),
        read_spans: vec![rows()],
        ..ConfirmRequest::default()
    };
    assert!(matches!(
        replica.promise(&request, millis(1000), millis(1400)),
        Ok(None)
    ));
    replica
}

#[test]
fn the_gateway_s_timestamp_is_kept_in_a_quiet_shard() {
    assert_eq!(prepared_at(&holder(), 1300), millis(1100));
}

#[test]
fn rows_that_were_called_unchanged_stay_so() {
    let replica = holder();
    let changes = replica.changes(&rows(), millis(1000), millis(1200));
    assert!(matches!(changes, Changes::Keys(keys) if keys.is_empty()));
    assert_eq!(prepared_at(&replica, 1300), millis(1300));
}

#[test]
fn a_new_lease_vouches_for_the_time_since_the_last_commit_unless_one_is_open() {
    let replica = holder();
    let lease = replica.lease().expect("it holds one");
    let grant = |at| replica.grant(lease, millis(500), millis(at), LeaseEnd::new(millis(2000)));
    let since = |after| replica.changes(&rows(), millis(after), millis(1200));
    grant(1050);
    assert!(since(500).are_none());
    assert_eq!(since(499), Changes::Unknown);
    prepared_at(&replica, 1300);
    grant(1400);
    assert_eq!(since(500), Changes::Unknown);
}

#[test]
fn a_writer_commits_after_the_reader_that_it_has_waited_for() {
    let replica = promising();
    replica.shared.time.observe(millis(1200));
    replica.shared.release([TxnId(2)]);
    assert_eq!(prepared_at(&replica, 1300), millis(1300));
}

#[test]
fn a_writer_commits_after_a_promise_that_has_run_out() {
    assert_eq!(prepared_at(&promising(), 1500), millis(1500));
}

#[test]
fn a_commit_within_a_snapshot_is_no_conflict_while_it_is_being_applied() {
    let replica = holder();
    let at = prepared_at(&replica, 1300);
    let conflicts = |read_at| {
        replica
            .state
            .lock()
            .prepared
            .meeting(&[rows()], read_at, None)
            .is_some()
    };
    assert!(conflicts(at));
    assert!(replica.decide(TxnId(1), Some(at)).is_ok());
    assert!(!conflicts(at) && conflicts(at.prev()));
}

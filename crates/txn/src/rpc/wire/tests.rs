//! What is encoded comes back as it was, and no bytes whatever make a panic.

use super::*;
use crate::history::{HistoryPage, HistoryRequest, KeyChange};
use crate::kv::{
    Changes, CommitRequest, Committed, LockMode, Opened, Participants, ScanPage, ScanRequest, Span,
    TxnId, Version,
};
use crate::lock_table::{Queue, Ticket, Waiting};
use crate::near::{Announcement, Closing, FollowRequest, GlobalRead, NearRequest};
use crate::shard_server::{
    ConfirmRequest, Failure, Fate, Granted, InheritRequest, LeaseId, LockedRows, OpenAnswer,
    OpenRequest, Refusal,
};
use bytes::Bytes;
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use sharding::{Replica, ShardDescriptor, ShardId};
use types::error::ErrorFields;
use types::{Error, SqlState, StoreId, Timestamp};

fn bytes() -> impl Strategy<Value = Bytes> {
    vec(any::<u8>(), 0..20).prop_map(Bytes::from)
}

fn timestamp() -> impl Strategy<Value = Timestamp> {
    any::<u64>().prop_map(Timestamp)
}

fn shard() -> impl Strategy<Value = ShardId> {
    any::<u64>().prop_map(ShardId)
}

fn txn() -> impl Strategy<Value = TxnId> {
    any::<u128>().prop_map(TxnId)
}

fn span() -> impl Strategy<Value = Span> {
    (bytes(), bytes()).prop_map(|(start, end)| Span { start, end })
}

fn lease() -> impl Strategy<Value = LeaseId> {
    (shard(), any::<u64>(), any::<u64>()).prop_map(|(group, term, confirmed)| LeaseId {
        group,
        term,
        confirmed,
    })
}

fn mode() -> impl Strategy<Value = LockMode> {
    proptest::sample::select(vec![
        LockMode::Probe,
        LockMode::KeyShare,
        LockMode::Share,
        LockMode::NoKeyUpdate,
        LockMode::Update,
        LockMode::Exclusive,
    ])
}

fn patience() -> impl Strategy<Value = Patience> {
    prop_oneof![
        option::of(any::<u64>()).prop_map(|left_nanos| Patience::Wait { left_nanos }),
        Just(Patience::NoWait),
        Just(Patience::SkipLocked),
    ]
}

prop_compose! {
    fn scan()(
        span in span(),
        at in timestamp(),
        reverse in any::<bool>(),
        limit in any::<usize>(),
        limit_bytes in any::<usize>(),
    ) -> ScanRequest {
        ScanRequest { span, at, reverse, limit, limit_bytes }
    }
}

fn writes() -> impl Strategy<Value = Vec<(Bytes, Option<Bytes>)>> {
    vec((bytes(), option::of(bytes())), 0..4)
}

fn isolation() -> impl Strategy<Value = Option<crate::Isolation>> {
    use crate::Isolation::*;
    option::of(proptest::sample::select(
        &[ReadCommitted, RepeatableRead, Serializable][..],
    ))
}

prop_compose! {
    fn commit()(
        txn in txn(),
        read_at in timestamp(),
        read_spans in vec(span(), 0..3),
        writes in writes(),
        not_after in timestamp(),
        reads_promised in any::<bool>(),
        isolation in isolation(),
        participants in option::of((vec((bytes(), bytes()), 0..3), timestamp())),
    ) -> CommitRequest {
        let participants = participants.map(|(spans, begun)| Participants { spans: spans.into(), begun });
        CommitRequest { txn, read_at, read_spans, isolation, writes, staged: Vec::new(), not_after, reads_promised, participants }
    }
}

fn near_request() -> impl Strategy<Value = Request> {
    let read = (span(), span()).prop_map(|(span, table)| GlobalRead { span, table });
    let near = prop_oneof![
        timestamp().prop_map(|at_least| NearRequest::Closed { at_least }),
        vec(read, 0..3).prop_map(NearRequest::Newest),
    ];
    prop_oneof![
        (shard(), near).prop_map(|(shard, request)| Request::NearTimestamp { shard, request }),
        (shard(), any::<u64>(), vec(span(), 0..3)).prop_map(|(shard, generation, tables)| {
            let request = FollowRequest { generation, tables };
            Request::Follow { shard, request }
        }),
        (any::<u64>(), timestamp(), vec(span(), 0..3)).prop_map(|(name, not_after, spans)| {
            Request::Announce(Announcement {
                name,
                not_after,
                spans,
            })
        }),
    ]
}

fn request() -> impl Strategy<Value = Request> {
    prop_oneof![
        near_request(),
        vec((shard(), any::<u64>()), 0..4).prop_map(|shards| Request::ReadTimestamp { shards }),
        (shard(), bytes(), timestamp()).prop_map(|(shard, key, at)| Request::Get {
            shard,
            key,
            at
        }),
        (shard(), bytes()).prop_map(|(shard, key)| Request::NewestVersion { shard, key }),
        (shard(), span()).prop_map(|(shard, span)| Request::IsUnwritten { shard, span }),
        (shard(), span(), timestamp(), timestamp()).prop_map(|(shard, span, after, upto)| {
            Request::Changes {
                shard,
                span,
                after,
                upto,
            }
        }),
        (shard(), span(), timestamp(), timestamp()).prop_map(|(shard, span, after, upto)| {
            Request::IsUnchanged {
                shard,
                span,
                after,
                upto,
            }
        }),
        (shard(), bytes(), timestamp(), any::<bool>()).prop_map(|(shard, end, upto, newest)| {
            let spans = vec![Span {
                start: Bytes::new(),
                end,
            }];
            let mut request = HistoryRequest::new(spans, Timestamp::ZERO, upto);
            request.newest_suffices = newest;
            Request::History { shard, request }
        }),
        (shard(), scan()).prop_map(|(shard, request)| Request::Scan { shard, request }),
        (any::<u64>(), shard(), txn(), bytes(), mode(), patience()).prop_map(
            |(call, shard, txn, key, mode, patience)| Request::Lock {
                call,
                shard,
                txn,
                key,
                mode,
                patience
            }
        ),
        (any::<u64>(), shard(), txn(), vec(bytes(), 0..4)).prop_map(|(call, shard, txn, keys)| {
            Request::LockFresh {
                call,
                shard,
                txn,
                keys: keys.into(),
            }
        }),
        (
            shard(),
            txn(),
            option::of(lease()),
            timestamp(),
            vec(span(), 0..3)
        )
            .prop_map(
                |(shard, txn, locked_under, read_at, read_spans)| Request::Confirm {
                    shard,
                    request: ConfirmRequest {
                        txn,
                        locked_under,
                        read_at,
                        read_spans,
                        // With one, a frame that lacks its last byte is well-formed too.
                        isolation: None,
                    },
                }
            ),
        (
            any::<u64>(),
            shard(),
            txn(),
            lease(),
            vec((txn(), vec(bytes(), 0..3)), 0..3)
        )
            .prop_map(
                |(call, shard, pool, locked_under, heirs)| Request::Inherit {
                    call,
                    shard,
                    request: InheritRequest {
                        pool,
                        locked_under,
                        heirs
                    },
                }
            ),
        bytes().prop_map(|notice| Request::Repeat { notice }),
        (any::<u64>(), shard(), vec(txn(), 0..3)).prop_map(|(call, shard, live)| Request::Claim {
            call,
            shard,
            live
        }),
        (shard(), txn(), bytes(), timestamp()).prop_map(|(shard, txn, key, at)| {
            let span = (key.clone(), key);
            Request::Advance {
                shard,
                txn,
                span,
                at,
            }
        }),
        (shard(), txn(), bytes(), option::of(timestamp())).prop_map(
            |(shard, txn, key, outcome)| Request::Decide {
                shard,
                txn,
                span: (key.clone(), key),
                outcome,
            }
        ),
        (shard(), txn(), bytes(), lease(), any::<u64>()).prop_map(
            |(shard, txn, key, locked_under, sent)| {
                let commit = crate::shard_server::SentCommit {
                    txn,
                    key,
                    locked_under,
                    sent: Timestamp(sent),
                };
                Request::Recall { shard, commit }
            }
        ),
        (txn(), txn(), bytes()).prop_map(|(txn, name, record)| {
            Request::Hold(crate::two_phase::HoldRequest { txn, name, record })
        }),
        (shard(), txn(), bytes(), any::<bool>()).prop_map(|(shard, txn, key, refuse)| {
            Request::Inquire {
                shard,
                txn,
                key,
                refuse,
            }
        }),
        (shard(), commit(), option::of(lease()), 0..3u64).prop_map(
            |(shard, mut request, locked_under, parts)| {
                let (first, last) = ("a".into(), "b".into());
                request
                    .staged
                    .extend((parts > 0).then_some(crate::kv::Staged {
                        first,
                        last,
                        parts,
                        layout: Default::default(),
                    }));
                Request::Commit {
                    shard,
                    request,
                    locked_under,
                }
            }
        ),
        (shard(), txn(), any::<u64>(), writes()).prop_filter_map(
            "no writes",
            |(shard, txn, number, writes)| {
                let part = crate::Part::of(&writes)?;
                Some(Request::Stage {
                    shard,
                    txn,
                    number,
                    part,
                })
            }
        ),
        vec(txn(), 0..4).prop_map(|live| Request::RollCall { live }),
        vec(txn(), 0..4).prop_map(|of| Request::Waits { of }),
        queue().prop_map(|it| Request::LetPass { waits: it.waiting }),
        (any::<u64>(), open(), patience()).prop_map(|(call, request, patience)| Request::Open {
            call,
            request,
            patience
        }),
        (any::<u64>(), shard(), txn(), vec(bytes(), 0..4), mode()).prop_map(
            |(call, shard, txn, keys, mode)| Request::LockRows {
                call,
                shard,
                txn,
                keys,
                mode
            }
        ),
    ]
}

prop_compose! {
    fn open()(
        txn in txn(),
        tables in vec((shard(), bytes()), 0..3),
        snapshot in option::of(vec((shard(), any::<u64>()), 0..3)),
        point in option::of((shard(), bytes(), option::of(mode()))),
    ) -> OpenRequest {
        OpenRequest { txn, tables, snapshot, point }
    }
}

prop_compose! {
    fn opened()(
        leases in vec(lease(), 0..3),
        at in timestamp(),
        point in option::of(version()),
    ) -> OpenAnswer {
        OpenAnswer { leases, opened: Opened { at, point } }
    }
}

fn version() -> impl Strategy<Value = Version> {
    (option::of(bytes()), option::of(timestamp())).prop_map(|(value, at)| Version { value, at })
}

fn notice() -> impl Strategy<Value = Notice> {
    prop_oneof![
        (any::<u64>(), shard(), txn(), vec(bytes(), 0..4)).prop_map(|(call, shard, txn, keys)| {
            Notice::Unlock {
                call,
                shard,
                txn,
                keys,
            }
        }),
        (any::<u64>(), txn(), any::<u64>().prop_map(Timestamp))
            .prop_map(|(call, txn, now)| Notice::UnlockAll { call, txn, now }),
        (any::<u64>(), txn(), vec(bytes(), 0..4), mode()).prop_map(|(call, txn, keys, mode)| {
            Notice::Weaken {
                call,
                txn,
                keys,
                mode,
            }
        }),
        (shard(), txn()).prop_map(|(shard, txn)| Notice::Forget { shard, txn }),
        any::<u64>().prop_map(|call| Notice::Leave { call }),
        (any::<u64>(), timestamp()).prop_map(|(name, at)| Notice::Sequenced { name, at }),
        shard().prop_map(|shard| Notice::Remind { shard }),
    ]
}

fn text() -> impl Strategy<Value = Option<String>> {
    option::of("[a-zäß%\"]{0,8}")
}

prop_compose! {
    fn error()(
        state in proptest::array::uniform5(proptest::char::range('0', '9')),
        message in "[ -~ä]{0,12}",
        texts in proptest::array::uniform7(text()),
        position in option::of(any::<u32>()),
    ) -> Error {
        let [detail, hint, schema, table, column, data_type, constraint] = texts;
        let fields = ErrorFields {
            detail, hint, position, schema, table, column, data_type, constraint, routine: None, context: None,
        };
        Error::with_fields(SqlState(state.map(|digit| digit as u8)), message, fields)
    }
}

prop_compose! {
    fn descriptor()(
        id in shard(),
        start in bytes(),
        end in option::of(bytes()),
        replicas in vec((any::<u64>(), any::<u64>()), 0..4),
        next_replica in any::<u64>(),
        generation in any::<u64>(),
    ) -> ShardDescriptor {
        let replicas = replicas.into_iter();
        ShardDescriptor {
            id,
            start,
            end,
            replicas: replicas.map(|(store, id)| Replica::voter(StoreId(store), id)).collect(),
            next_replica,
            generation,
        }
    }
}

fn failure() -> impl Strategy<Value = Failure> {
    prop_oneof![
        option::of(any::<u64>()).prop_map(|hint| Failure::Refused(Refusal::NotLeaseHolder {
            hint: hint.map(StoreId)
        })),
        vec(descriptor(), 0..3).prop_map(|newer| Failure::Refused(Refusal::Mismatch { newer })),
        any::<bool>().prop_map(Failure::Unreachable),
        error().prop_map(Failure::Failed),
    ]
}

fn response() -> impl Strategy<Value = Response> {
    prop_oneof![
        timestamp().prop_map(Response::Timestamp),
        (timestamp(), any::<u64>(), vec(span(), 0..3), timestamp()).prop_map(
            |(closed, index, tables, until)| Response::Closing(Closing {
                closed,
                index,
                tables,
                until
            })
        ),
        option::of((bytes(), timestamp())).prop_map(Response::Version),
        option::of(timestamp()).prop_map(Response::Newest),
        (
            bytes(),
            timestamp(),
            option::of(bytes()),
            option::of(bytes())
        )
            .prop_map(|(key, at, before, after)| {
                let resume = before.clone().map(|key| (key, at));
                let changes = vec![KeyChange {
                    key,
                    at,
                    before,
                    after,
                }];
                Response::History(HistoryPage { changes, resume })
            }),
        (
            vec((bytes(), bytes(), timestamp()), 0..4),
            option::of(bytes())
        )
            .prop_map(|(rows, resume)| Response::Page(ScanPage { rows, resume })),
        (any::<bool>(), lease())
            .prop_map(|(granted, lease)| Response::Granted(Granted { granted, lease })),
        (0..3, timestamp()).prop_map(|(kind, at)| Response::Fate(match kind {
            0 => Fate::Unknown,
            1 => Fate::Prepared(at),
            _ => Fate::Ended(Some(at)),
        })),
        (timestamp(), timestamp())
            .prop_map(|(at, catalog_before)| Response::Committed(Committed { at, catalog_before })),
        Just(()).prop_map(|()| Response::Done),
        any::<bool>().prop_map(Response::Flag),
        option::of(vec((timestamp(), bytes()), 0..3))
            .prop_map(|keys| Response::Changes(keys.map_or(Changes::Unknown, Changes::Keys))),
        opened().prop_map(Response::Opened),
        (option::of(lease()), vec(version(), 0..3))
            .prop_map(|(lease, rows)| Response::LockedRows(LockedRows { lease, rows })),
        vec(queue(), 0..3).prop_map(Response::Waits),
        vec((bytes(), bytes()), 0..3).prop_map(Response::Holds),
        option::of((lease(), lease(), vec(txn(), 0..3))).prop_map(|claimed| {
            Response::Claimed(claimed.map(|(from, to, transactions)| {
                crate::shard_server::Claimed {
                    from,
                    to,
                    transactions,
                }
            }))
        }),
    ]
}

prop_compose! {
    fn queue()(
        key in bytes(),
        waiting in vec((txn(), mode(), any::<u64>()), 0..3),
        holders in vec(txn(), 0..3),
    ) -> Queue {
        let waiting = waiting.into_iter();
        let waiting = waiting.map(|(txn, mode, ticket)| Waiting { txn, mode, ticket: Ticket(ticket) });
        Queue { key, waiting: waiting.collect(), holders }
    }
}

fn answer() -> impl Strategy<Value = (Stamp, Outcome)> {
    let outcome = prop_oneof![response().prop_map(Ok), failure().prop_map(Err)];
    (timestamp(), timestamp(), outcome).prop_map(|(now, catalog_changed, outcome)| {
        let stamp = Stamp {
            now,
            catalog_changed,
        };
        (stamp, outcome)
    })
}

/// What a value shows of itself: all its fields.
fn shown(value: &impl std::fmt::Debug) -> String {
    format!("{value:?}")
}

fn cut(frame: &Bytes, by: usize) -> Bytes {
    frame.slice(..frame.len().saturating_sub(by))
}

proptest! {
    #[test]
    fn a_confirmation_may_end_with_its_level(now in timestamp(), isolation in isolation()) {
        let request = ConfirmRequest { isolation, ..ConfirmRequest::default() };
        let request = Request::Confirm { shard: ShardId(1), request };
        let frame = encode_request(now, &request);
        prop_assert_eq!(shown(&decode_request(frame)), shown(&Some((now, request))));
    }

    #[test]
    fn requests_come_back_as_they_were(now in timestamp(), request in request(), by in 1usize..30) {
        let frame = encode_request(now, &request);
        prop_assert!(decode_request(cut(&frame, by)).is_none());
        let mut longer = frame.to_vec();
        longer.push(0);
        prop_assert!(decode_request(longer.into()).is_none());
        prop_assert_eq!(shown(&decode_request(frame)), shown(&Some((now, request))));
    }

    #[test]
    fn notices_come_back_as_they_were(notice in notice(), by in 1usize..30) {
        let frame = encode_notice(&notice);
        prop_assert_eq!(decode_notice(cut(&frame, by)), None);
        prop_assert_eq!(decode_notice(frame), Some(notice));
    }

    #[test]
    fn answers_come_back_as_they_were((stamp, outcome) in answer(), by in 1usize..30) {
        let frame = encode_answer(stamp, &outcome);
        prop_assert!(decode_answer(cut(&frame, by)).is_none());
        prop_assert_eq!(shown(&decode_answer(frame)), shown(&Some((stamp, outcome))));
    }

    #[test]
    fn any_bytes_can_be_decoded(kind in 0x20u8..0x40, mut frame in vec(any::<u8>(), 0..120)) {
        let _ = decode_answer(frame.clone().into());
        // The outcome stands behind two timestamps.
        if let Some(outcome) = frame.get_mut(16) {
            *outcome %= 5;
        }
        let _ = decode_answer(frame.clone().into());
        if let Some(first) = frame.first_mut() {
            *first = kind;
        }
        let _ = decode_notice(frame.clone().into());
        let _ = decode_request(frame.into());
    }
}

#[test]
fn a_count_that_no_frame_can_hold_asks_for_no_memory() {
    let mut frame = encode_request(Timestamp(1), &Request::RollCall { live: Vec::new() }).to_vec();
    frame.pop();
    frame.extend_from_slice(&[0xff, 0xff, 0xff, 0xff, 0x7f]);
    assert!(decode_request(frame.into()).is_none());
}

#[test]
fn a_deadline_is_sent_as_the_time_that_is_left() {
    use crate::kv::WaitPolicy;
    let policy = WaitPolicy::Wait {
        deadline_nanos: Some(1_500),
    };
    let patience = Patience::of(policy, 1_000);
    assert_eq!(
        patience,
        Patience::Wait {
            left_nanos: Some(500)
        }
    );
    // The other end's clock shows something else.
    let there = WaitPolicy::Wait {
        deadline_nanos: Some(70_500),
    };
    assert_eq!(patience.policy(70_000), there);
    assert_eq!(
        Patience::of(policy, 9_000),
        Patience::Wait {
            left_nanos: Some(0)
        }
    );
}

#[test]
fn the_key_at_which_a_scan_resumes_does_not_keep_its_page() {
    let page = ScanPage {
        rows: Vec::new(),
        resume: Some(Bytes::from_static(b"next")),
    };
    let stamp = Stamp {
        now: Timestamp::ZERO,
        catalog_changed: Timestamp::ZERO,
    };
    let frame = encode_answer(stamp, &Ok(Response::Page(page)));
    let decoded = decode_answer(frame.clone());
    assert!(decoded.is_some() && frame.is_unique());
}

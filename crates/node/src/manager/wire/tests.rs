use super::*;
use crate::health::Fitness;
use crate::health::HealthReport;
use crate::report::ReplicaReport;
use cluster::scaling::Usage;
use membership::service::State;
use proptest::prelude::*;
use shard::load::ReplicaLoad;
use sharding::{Replica, ShardMap};

fn descriptor() -> ShardDescriptor {
    let replica = Replica::voter(StoreId(3), 9);
    ShardMap::single(replica).shards()[0].clone()
}

fn frozen() -> Frozen {
    Frozen {
        shard: descriptor(),
        at: Position {
            index: 900,
            term: 3,
        },
        floor: Timestamp(1 << 60),
    }
}

#[test]
fn calls_and_replies_come_back_as_they_were() {
    let addresses = Addresses {
        rpc: "a:1".to_owned(),
        sql: "b:2".to_owned(),
        http: String::new(),
        locality: "region=eu".to_owned(),
        version: "0.1.0".to_owned(),
    };
    let (shard, from, to) = (ShardId(7), StoreId(1), StoreId(2));
    let moved = |step: Move| Call::Move {
        is_optional: matches!(step, Move::TransferLease { .. }),
        step,
        generation: 300,
    };
    for call in [
        Call::Join {
            cluster: Some(u128::MAX - 5),
            addresses: addresses.clone(),
        },
        Call::Directory,
        Call::Report {
            since: 1 << 60,
            intent: None,
        },
        Call::Report {
            since: 0,
            intent: Some(Intent::Gone),
        },
        moved(Move::AddReplica { shard, to }),
        moved(Move::RemoveReplica { shard, from }),
        moved(Move::MoveReplica { shard, from, to }),
        moved(Move::TransferLease { shard, to }),
        moved(Move::AddLearner { shard, to }),
        moved(Move::SetVoters {
            shard,
            voters: vec![to, from],
        }),
        moved(Move::Replace { shard, from, to }),
        Call::Split {
            at: Bytes::from_static(b"m"),
            why: "asked for".to_owned(),
        },
        Call::Map,
        Call::Measure {
            shard,
            generation: 6,
            start: Bytes::new(),
            end: Bytes::from_static(b"z"),
        },
        Call::SplitShard {
            shard,
            at: Bytes::from_static(b"m"),
            right: ShardId(900),
        },
        Call::Sum(Sum {
            shard,
            generation: 3,
            at: Timestamp(1 << 60),
            index: 9,
        }),
        Call::Differs { shard, replica: 8 },
        Call::Removed { shard, replica: 8 },
        Call::Merge {
            at: Bytes::from_static(b"m"),
            why: "asked for".to_owned(),
        },
        Call::Freeze {
            shard,
            generation: 1 << 40,
        },
        Call::Absorb {
            shard,
            generation: 7,
            frozen: frozen(),
        },
        Call::Renounce {
            shard,
            at: Bytes::from_static(b"m"),
            generation: 7,
        },
        Call::Thaw(shard),
    ] {
        assert_eq!(Call::decode(call.encode()), Some(call));
    }
    let report = Report {
        store: 5,
        draining: true,
        used_bytes: 1 << 40,
        disk_bytes: Some(1 << 41),
        cores: 64,
        loads: vec![ReplicaLoad {
            shard,
            leased: 1_500_000,
            nearby: 2,
            applied: 300,
        }],
        health: HealthReport {
            fitness: Fitness::ClockOff,
            sync_millis: 3,
            clock_ahead_millis: -420,
        },
        usage: Usage {
            cpu_millicores: 1,
            cpu_limit_millicores: 2,
            memory_bytes: 3,
            memory_limit_bytes: 4,
            disk_used_bytes: 5,
            disk_bytes: 6,
            statements_per_second: 7,
            p99_micros: 8,
        },
        revision: 1 << 61,
        complete: false,
        gone: vec![ShardId(3)],
        judged: vec![(StoreId(1), State::Live), (StoreId(2), State::Dead)],
        replicas: vec![ReplicaReport {
            descriptor: descriptor(),
            replica: 9,
            leads: true,
            holds_lease: false,
            term: 4,
            applied: 77,
            log_entries: 3,
            voters: vec![9, 10],
            changing: true,
            damaged: true,
            bytes: Some(1 << 33),
        }],
    };
    let node = NodeRow {
        store: StoreId(5),
        intent: Intent::Decommission,
        addresses,
    };
    for reply in [
        Reply::Admitted {
            cluster: 8 << 100,
            store: StoreId(4),
        },
        Reply::Directory {
            cluster: 1,
            store: StoreId(5),
            nodes: vec![node],
            shards: vec![descriptor()],
        },
        Reply::Report(report),
        Reply::Sum(u64::MAX),
        Reply::Done,
        Reply::Refused("no".to_owned()),
        Reply::Split {
            shard,
            is_new: true,
        },
        Reply::Shards(vec![descriptor(), descriptor()]),
        Reply::Failed(Failure::Failed(types::Error::internal("no").hint("yes"))),
        Reply::Failed(Failure::Unreachable(true)),
        Reply::Measured(Measured {
            bytes: 1 << 40,
            middle: Some(Bytes::from_static(b"m")),
        }),
        Reply::Frozen(frozen()),
    ] {
        assert_eq!(Reply::decode(reply.encode()), Some(reply));
    }
}

#[test]
fn a_report_takes_in_what_has_changed() {
    let replica = |shard: u64, term| ReplicaReport {
        descriptor: ShardDescriptor {
            id: ShardId(shard),
            ..descriptor()
        },
        replica: 9,
        leads: true,
        holds_lease: true,
        term,
        applied: 0,
        log_entries: 0,
        voters: vec![9],
        changing: false,
        damaged: false,
        bytes: None,
    };
    let answer = |revision, complete, replicas, gone| Report {
        revision,
        complete,
        replicas,
        gone,
        ..Report::default()
    };
    let mut known = Report::default();
    let all = vec![replica(1, 1), replica(3, 1), replica(5, 1)];
    assert!(known.update(answer(10, true, all.clone(), vec![])));
    assert!(!known.update(answer(10, false, vec![], vec![])));
    assert_eq!(known.replicas, all);
    let changes = vec![replica(2, 1), replica(5, 2)];
    assert!(known.update(answer(13, false, changes, vec![ShardId(3)])));
    let now = vec![replica(1, 1), replica(2, 1), replica(5, 2)];
    assert_eq!((known.revision, &known.replicas), (13, &now));
    // Its store began anew.
    assert!(known.update(answer(20, true, vec![replica(1, 3)], vec![])));
    assert_eq!(known.replicas, [replica(1, 3)]);
}

proptest! {
    #[test]
    fn any_bytes_can_be_decoded(frame in proptest::collection::vec(any::<u8>(), 0..80)) {
        let _ = Call::decode(Bytes::from(frame.clone()));
        let _ = Reply::decode(Bytes::from(frame));
    }
}

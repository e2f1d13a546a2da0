//! Commands come back from their bytes as they were, and damaged bytes are refused.

use super::borders::{Absorb, Split};
use super::commit::{Clear, Commit, Replaced};
use super::stages::{Hold, MODES, Outcome, Prepare, Resolve, StagedPart};
use super::{Command, CommitName, ReadLease};
use bytes::Bytes;
use consensus::{Membership, Position, ReplicaId};
use proptest::prelude::*;
use types::Timestamp;
use types::codec::seal;

fn bytes(most: usize) -> impl Strategy<Value = Bytes> {
    proptest::collection::vec(any::<u8>(), 0..most).prop_map(Bytes::from)
}

fn commit(writes: usize, value: usize) -> impl Strategy<Value = Command> {
    let write = (bytes(40), proptest::option::of(bytes(value)));
    let writes = proptest::collection::vec((write, replaced(value)), 0..writes);
    (any::<u64>(), writes, any::<bool>()).prop_map(|(ts, writes, over)| {
        let (writes, mut replaced): (Vec<_>, Vec<_>) = writes.into_iter().unzip();
        replaced.retain(|_| over);
        Command::Commit(Commit {
            name: (writes.len() % 2 == 1).then_some(CommitName(7 << 90)),
            commit_ts: Timestamp(ts),
            writes,
            replaced,
        })
    })
}

fn replaced(value: usize) -> impl Strategy<Value = Replaced> {
    let version = (any::<u64>(), bytes(value));
    prop_oneof![
        Just(Replaced::Unsaid),
        Just(Replaced::Nothing),
        version.prop_map(|(ts, value)| Replaced::Version(Timestamp(ts), value)),
    ]
}

fn split() -> impl Strategy<Value = Command> {
    let ids = || proptest::collection::vec(any::<u64>().prop_map(ReplicaId), 0..4);
    (
        any::<u64>(),
        any::<u64>(),
        ids(),
        ids(),
        bytes(60),
        bytes(60),
    )
        .prop_map(|(floor, leader, voters, learners, left, right)| {
            Command::Split(Box::new(Split {
                floor: Timestamp(floor),
                leader: ReplicaId(leader),
                membership: Membership {
                    voters,
                    learners,
                    ..Membership::default()
                },
                left,
                right,
            }))
        })
}

fn name() -> impl Strategy<Value = CommitName> {
    any::<u128>().prop_map(CommitName)
}

fn part() -> impl Strategy<Value = Command> {
    (name(), any::<u64>(), bytes(40), bytes(300)).prop_map(|(name, number, key, value)| {
        let part = txn::Part::of(&[(key, Some(value))]).expect("a write");
        Command::Part(StagedPart { name, number, part })
    })
}

fn resolve() -> impl Strategy<Value = Command> {
    (name(), any::<u64>(), any::<Vec<u64>>()).prop_map(|(name, ts, numbers)| {
        Command::Resolve(Resolve {
            name,
            commit_ts: Timestamp(ts),
            numbers,
        })
    })
}

fn prepare() -> impl Strategy<Value = Command> {
    let shards = proptest::collection::vec((bytes(20), bytes(20)), 0..4);
    (name(), any::<u64>(), shards, commit(10, 100)).prop_map(|(name, at, shards, commit)| {
        let Command::Commit(commit) = commit else {
            unreachable!("commits are made above");
        };
        Command::Prepare(Prepare {
            name,
            at: Timestamp(at),
            shards: shards.into(),
            writes: commit.writes,
        })
    })
}

fn outcome() -> impl Strategy<Value = Command> {
    let shards = proptest::collection::vec((bytes(20), bytes(20)), 0..3);
    let replaced = proptest::collection::vec(replaced(20), 0..3);
    let at = proptest::option::of(1u64..);
    (name(), at, any::<u64>(), shards, replaced).prop_map(
        |(name, at, decided_at, shards, replaced)| {
            Command::Outcome(Outcome {
                name,
                commit_ts: at.map(Timestamp),
                decided_at: Timestamp(decided_at),
                shards: shards.into(),
                replaced,
            })
        },
    )
}

fn read_lease() -> impl Strategy<Value = Command> {
    let holders = proptest::collection::vec(any::<u64>(), 0..4);
    (any::<[u64; 4]>(), holders).prop_map(|(times, holders)| {
        let [since, at, until, catalog] = times.map(Timestamp);
        Command::ReadLease(ReadLease {
            since,
            at,
            until,
            catalog,
            holders: holders.into_iter().map(ReplicaId).collect(),
        })
    })
}

fn absorb() -> impl Strategy<Value = Command> {
    (any::<[u64; 4]>(), bytes(60)).prop_map(|([generation, floor, index, term], right)| {
        Command::Absorb(Box::new(Absorb {
            generation,
            floor: Timestamp(floor),
            frozen: Position { index, term },
            right,
        }))
    })
}

fn clear() -> impl Strategy<Value = Command> {
    (any::<[u64; 2]>(), bytes(40), bytes(40)).prop_map(|([at, dropped], start, end)| {
        Command::Clear(Clear {
            commit_ts: Timestamp(at),
            dropped: Timestamp(dropped),
            start,
            end,
        })
    })
}

fn hold() -> impl Strategy<Value = Command> {
    let lock = (bytes(40), proptest::sample::select(MODES.to_vec()));
    let locks = proptest::collection::vec(lock, 0..5);
    (name(), bytes(40), locks).prop_map(|(name, record, locks)| {
        Command::Hold(Hold {
            name,
            record,
            locks,
        })
    })
}

fn handover() -> impl Strategy<Value = Command> {
    use proptest::collection::vec;
    let lock = (bytes(40), proptest::sample::select(MODES.to_vec()));
    let batch = vec(bytes(40), 1..3).prop_map(Into::into);
    let holder = (name(), any::<u64>(), vec(lock, 0..3), vec(batch, 0..3));
    let holder = holder.prop_map(|(name, gateway, single, batches)| super::LockHolder {
        txn: txn::TxnId(name.0),
        gateway: types::StoreId(gateway),
        locks: txn::CarriedLocks { single, batches },
    });
    let parts = (any::<[u64; 4]>(), vec(name(), 0..3), vec(holder, 0..3));
    parts.prop_map(
        |([group, term, confirmed, since], lower_prepares, holders)| {
            let group = sharding::ShardId(group);
            Command::Handover(Box::new(super::Handover {
                lease: txn::shard_server::LeaseId {
                    group,
                    term,
                    confirmed,
                },
                serial_since: Timestamp(since),
                lower_prepares,
                holders,
            }))
        },
    )
}

fn command() -> impl Strategy<Value = Command> {
    prop_oneof![
        commit(20, 300),
        split(),
        part(),
        resolve(),
        name().prop_map(Command::Abandon),
        read_lease(),
        prepare(),
        outcome(),
        proptest::collection::vec(name(), 0..5).prop_map(Command::Forget),
        any::<u64>().prop_map(Command::Freeze),
        any::<u64>().prop_map(Command::Thaw),
        any::<u64>().prop_map(Command::Renounce),
        absorb(),
        clear(),
        hold(),
        handover(),
    ]
}

proptest! {
    #[test]
    fn comes_back_as_it_was(command in command()) {
        let encoded = Bytes::from(command.encode());
        prop_assert_eq!(Command::decode(&encoded), Ok(command));
    }

    #[test]
    fn any_change_of_a_byte_is_noticed(
        command in prop_oneof![commit(5, 10), split(), resolve(), read_lease(), prepare(), outcome(), absorb(), clear()],
        at in any::<prop::sample::Index>(),
        change in 1..=255u8,
    ) {
        let mut encoded = command.encode();
        let at = at.index(encoded.len());
        encoded[at] ^= change;
        prop_assert!(Command::decode(&Bytes::from(encoded)).is_err());
    }

    #[test]
    fn random_bytes_never_panic(
        kind in 0..22u8,
        mut raw in proptest::collection::vec(any::<u8>(), 0..64),
    ) {
        let _ = Command::decode(&Bytes::from(raw.clone()));
        raw.insert(0, kind);
        seal(&mut raw, 0);
        let _ = Command::decode(&Bytes::from(raw));
    }
}

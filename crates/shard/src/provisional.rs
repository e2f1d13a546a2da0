//! Writes that are in a shard's log and on its disk, and are no versions yet.
//!
//! ```text
//!   a small transaction:                         prepare (with its writes) ─────────────────► outcome
//!   a large one:           part, part, part … ─► prepare ─► resolve, resolve, resolve … ────► outcome
//!                                   └────────────────┴─ it does not commit ─► abandon
//! ```
//! Each step is an entry that takes milliseconds to apply, and other transactions' entries pass between. All of it is state of the
//! shard, as its rows are: it outlives the leader, and a copy of the replica takes it along. The outcome takes the prepare's
//! place, until it is forgotten. When the shard is split, both halves have the prepares and outcomes, and each makes the versions
//! of its own keys; a part goes to the half that holds its keys, or is cut in two.
//!
//! # Where
//! In the `raft` keyspace: `p` · shard (8) · name (16) · number (8), big-endian, with the command as it stands in the log,
//! checksum and all; the prepare or the outcome has the highest number. Of a part only the header is there. The whole lies in
//! `intents` under its first key ([`intent_key`]), so that a split moves next to nothing.
//!
//! That the shard is frozen (`replica/merging.rs`) stands among them, too, as the state of a transaction whose name nobody has. So
//! does each hold (`replica/holds.rs`), which a split cuts in two.

use crate::command::{Command, CommitName, Hold, Resolve, StagedPart};
use bytes::Bytes;
use sharding::ShardId;
use std::ops::Bound;
use storage::engine::KeyRange;
use storage::mvcc::intent_key;
use storage::{Engine, Keyspace, Snapshot, WriteBatch};
use txn::Part;

const KIND: u8 = b'p';
/// In place of a part's number: the prepare, or the outcome.
const STATE: u64 = u64::MAX;

/// In place of a transaction's name: that the shard is frozen.
pub const FROZEN: CommitName = CommitName(0);

pub fn put_part(shard: ShardId, staged: &StagedPart, batch: &mut WriteBatch) {
    let header = Command::Part(staged.header()).encode();
    batch.put(
        Keyspace::Raft,
        key(shard, staged.name, staged.number),
        header,
    );
    batch.put(
        Keyspace::Intents,
        body_key(staged),
        staged.part.body.clone(),
    );
}

/// The headers of those parts of an entry that are not resolved, and have not gone to another shard.
pub fn headers(
    shard: ShardId,
    resolve: &Resolve,
    engine: &dyn Engine,
) -> storage::Result<Vec<StagedPart>> {
    let mut headers = Vec::with_capacity(resolve.numbers.len());
    for number in &resolve.numbers {
        let key = key(shard, resolve.name, *number);
        if let Some(record) = engine.get(Keyspace::Raft, &key)? {
            let Command::Part(header) = state_of(&key, &record)? else {
                return Err(damaged(&key));
            };
            headers.push(header);
        }
    }
    Ok(headers)
}

/// The part of a header, with its body.
pub fn load_part(header: &StagedPart, engine: &dyn Engine) -> storage::Result<Part> {
    let key = body_key(header);
    let body = engine.get(Keyspace::Intents, &key)?;
    Ok(Part {
        body: body.ok_or_else(|| damaged(&key))?,
        ..header.part.clone()
    })
}

pub fn remove_part(shard: ShardId, staged: &StagedPart, batch: &mut WriteBatch) {
    batch.delete(Keyspace::Raft, key(shard, staged.name, staged.number));
    batch.delete(Keyspace::Intents, body_key(staged));
}

/// Removes all parts of a transaction.
pub fn abandon(
    shard: ShardId,
    name: CommitName,
    engine: &dyn Engine,
    batch: &mut WriteBatch,
) -> storage::Result<()> {
    for pair in engine
        .snapshot()
        .scan(Keyspace::Raft, range(shard, Some(name)), false)
    {
        let (key, record) = pair?;
        if let Command::Part(staged) = state_of(&key, &record)? {
            remove_part(shard, &staged, batch);
        }
    }
    Ok(())
}

fn body_key(staged: &StagedPart) -> Bytes {
    intent_key(&staged.part.first, staged.name.0)
}

fn state_key(shard: ShardId, name: CommitName) -> Bytes {
    key(shard, name, STATE)
}

/// Writes down a prepare or an outcome, as it stands in the log.
pub fn put_state(shard: ShardId, name: CommitName, record: Bytes, batch: &mut WriteBatch) {
    batch.put(Keyspace::Raft, key(shard, name, STATE), record);
}

pub fn remove_state(shard: ShardId, name: CommitName, batch: &mut WriteBatch) {
    batch.delete(Keyspace::Raft, key(shard, name, STATE));
}

/// The prepare or the outcome of this name.
pub fn load_state(
    shard: ShardId,
    name: CommitName,
    engine: &dyn Engine,
) -> storage::Result<Option<Command>> {
    let key = key(shard, name, STATE);
    let record = engine.get(Keyspace::Raft, &key)?;
    record.map(|record| state_of(&key, &record)).transpose()
}

fn state_of(key: &Bytes, record: &Bytes) -> storage::Result<Command> {
    Command::decode(record).map_err(|_| damaged(key))
}

fn damaged(key: &Bytes) -> storage::Error {
    storage::Error::Corrupt(format!(
        "the part {} of a commit is missing or damaged",
        key.escape_ascii()
    ))
}

/// All prepares and outcomes of a shard, and the headers of its parts.
pub fn states(shard: ShardId, snapshot: &dyn Snapshot) -> storage::Result<Vec<Command>> {
    let pairs = snapshot.scan(Keyspace::Raft, range(shard, None), false);
    pairs
        .map(|pair| pair.and_then(|(key, record)| state_of(&key, &record)))
        .collect()
}

/// Splits what `from` has before the key `at`. `to`: the right shard, if its replica is born here. `is_whole`: the bodies of parts
/// can be read; a damaged replica has no use for them.
pub fn split(
    from: ShardId,
    at: &Bytes,
    to: Option<ShardId>,
    is_whole: bool,
    engine: &dyn Engine,
    batch: &mut WriteBatch,
) -> storage::Result<()> {
    for pair in engine
        .snapshot()
        .scan(Keyspace::Raft, range(from, None), false)
    {
        let (key, record) = pair?;
        let state = state_of(&key, &record)?;
        if let Command::Hold(hold) = state {
            split_hold(hold, at, [Some(from), to], batch);
            continue;
        }
        if let Command::Part(header) = state {
            if header.part.first < *at {
                if header.part.last >= *at && is_whole {
                    let (whole, name, number) =
                        (load_part(&header, engine)?, header.name, header.number);
                    let [left, right] = whole.split(at).map_err(|_| damaged(&key))?;
                    let halves: [Option<(ShardId, Part)>; 2] =
                        [Some(from).zip(left), to.zip(right)];
                    for (shard, part) in halves.into_iter().flatten() {
                        put_part(shard, &StagedPart { name, number, part }, batch);
                    }
                }
                continue;
            }
            batch.delete(Keyspace::Raft, key.clone());
        }
        if let Some(to) = to {
            let mut heir = key.to_vec();
            heir[1..9].copy_from_slice(&to.0.to_be_bytes());
            batch.put(Keyspace::Raft, heir, record);
        }
    }
    Ok(())
}

fn split_hold(hold: Hold, at: &Bytes, shards: [Option<ShardId>; 2], batch: &mut WriteBatch) {
    let border = hold.locks.partition_point(|(key, _)| key < at);
    let halves = [&hold.locks[..border], &hold.locks[border..]];
    for (shard, locks) in shards.into_iter().zip(halves) {
        match shard {
            Some(shard) if locks.is_empty() => remove_state(shard, hold.name, batch),
            Some(shard) => {
                let half = Command::Hold(Hold {
                    name: hold.name,
                    record: hold.record.clone(),
                    locks: locks.to_vec(),
                });
                put_state(shard, hold.name, half.encode().into(), batch);
            }
            None => {}
        }
    }
}

/// Gives a shard that takes another one in what is decided there and not known here, and removes the other one's.
pub fn take_over(
    from: ShardId,
    to: ShardId,
    engine: &dyn Engine,
    batch: &mut WriteBatch,
) -> storage::Result<()> {
    let snapshot = engine.snapshot();
    for pair in snapshot.scan(Keyspace::Raft, range(from, None), false) {
        let (key, record) = pair?;
        if key.ends_with(&STATE.to_be_bytes())
            && let Command::Outcome(outcome) = state_of(&key, &record)?
        {
            let own = state_key(to, outcome.name);
            if snapshot.get(Keyspace::Raft, &own)?.is_none() {
                batch.put(Keyspace::Raft, own, record);
            }
        }
        batch.delete(Keyspace::Raft, key);
    }
    Ok(())
}

/// Removes all that a shard has here. The bodies of parts go with its rows.
pub fn remove(shard: ShardId, engine: &dyn Engine, batch: &mut WriteBatch) -> storage::Result<()> {
    let snapshot = engine.snapshot();
    for pair in snapshot.scan(Keyspace::Raft, range(shard, None), false) {
        batch.delete(Keyspace::Raft, pair?.0);
    }
    Ok(())
}

/// Where the parts of a shard lie, or those of one name.
pub fn range(shard: ShardId, name: Option<CommitName>) -> KeyRange {
    let names = name.map_or((CommitName(0), CommitName(u128::MAX)), |name| (name, name));
    (
        Bound::Included(key(shard, names.0, 0)),
        Bound::Included(key(shard, names.1, u64::MAX)),
    )
}

fn key(shard: ShardId, name: CommitName, number: u64) -> Bytes {
    let mut key = [0; 33];
    key[0] = KIND;
    key[1..9].copy_from_slice(&shard.0.to_be_bytes());
    key[9..25].copy_from_slice(&name.0.to_be_bytes());
    key[25..].copy_from_slice(&number.to_be_bytes());
    Bytes::copy_from_slice(&key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use storage::SimDisk;

    #[test]
    fn parts_follow_their_keys_through_a_split_and_leave_nothing_when_abandoned() {
        let disk = SimDisk::new();
        let (left, right, name) = (ShardId(1), ShardId(2), CommitName(7));
        let write = |fill: &dyn Fn(&mut WriteBatch)| {
            let mut batch = WriteBatch::default();
            fill(&mut batch);
            disk.write(batch).expect("a write");
        };
        for (number, keys) in (0..).zip([["a", "b"], ["c", "e"], ["f", "g"]]) {
            let part = Part::of(&keys.map(|key| (key.into(), None))).expect("two writes");
            let staged = StagedPart { name, number, part };
            write(&|batch| put_part(left, &staged, batch));
        }
        write(&|batch| split(left, &"d".into(), Some(right), true, &disk, batch).unwrap());
        for (shard, expected) in [(left, ["a", "b", "c"]), (right, ["e", "f", "g"])] {
            let all = Resolve {
                name,
                commit_ts: types::Timestamp::ZERO,
                numbers: vec![0, 1, 2],
            };
            let parts = headers(shard, &all, &disk).unwrap().into_iter();
            let writes = parts.flat_map(|it| load_part(&it, &disk).unwrap().writes().unwrap());
            assert_eq!(writes.map(|(key, _)| key).collect::<Vec<_>>(), expected);
            write(&|batch| abandon(shard, name, &disk, batch).unwrap());
        }
        for keyspace in [Keyspace::Raft, Keyspace::Intents] {
            let all = (Bound::Unbounded, Bound::Unbounded);
            assert_eq!(disk.snapshot().scan(keyspace, all, false).count(), 0);
        }
    }
}

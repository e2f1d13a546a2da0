//! What an entry of a shard's log says.
//!
//! | kind      | byte | then                                                                   |
//! | --------- | ---- | ---------------------------------------------------------------------- |
//! | commit    | 1    | commit_ts (8), count, writes: key, then 0, or value length + 1 and the value |
//! | split     | 2    | floor (8), leader, membership, left descriptor, right descriptor       |
//! | abandon   | 5    | name (16)                                                              |
//! | read lease| 6    | since (8), at (8), until (8), catalog (8), count, holders              |
//! | commit over | 7  | as a commit, each write followed by what it replaces                   |
//! | outcome   | 9    | name (16), commit_ts (8; 0: aborted), decided_at (8), shards as in a prepare |
//! | forget    | 10   | count, names (16)                                                      |
//! | freeze    | 11   | generation of the shard to the left                                    |
//! | thaw      | 12   | the same                                                               |
//! | absorb    | 13   | own generation, floor (8), index, term, right descriptor               |
//! | renounce  | 14   | own generation                                                         |
//! | clear     | 15   | commit_ts (8), dropped (8), start, end                                 |
//! | named     | 32   | name (16), then a commit or a commit over, with its byte               |
//! | part      | 16   | name (16), number, a [`txn::Part`]                                     |
//! | resolve   | 17   | name (16), commit_ts (8), count, numbers of parts                      |
//! | prepare   | 18   | name (16), at (8), count, shards: first and last key; writes as in a commit |
//! | hold      | 19   | name (16), key of the record, count, locks: key and mode (1)           |
//!
//! What a transaction over several shards writes in this one is whole with a prepare, and waits for the outcome: see
//! [`crate::prepared`]. A large transaction's prepare has no writes. They come before it in parts, and are resolved or
//! abandoned after it: see [`crate::provisional`].
//!
//! What a write replaces is 0 if it is not said, 1 for nothing, or value length + 2, timestamp (8), value.
//!
//! A read lease changes no data: it says which replicas may answer reads, until when, or until the next entry.
//!
//! Numbers of fixed width are little-endian, all others and all lengths are varints. A CRC-32 of all before
//! ends every command. A new shape of a kind gets a new byte.
//!
//! A replica that meets a kind or a shape that it does not know must stop: skipping a command would
//! make it differ from the others.

use bytes::Bytes;
use consensus::{Membership, Position, ReplicaId};
use std::sync::Arc;
use txn::LockMode;
use types::codec::{CHECKSUM_BYTES, Reader, put_bytes, put_varint, seal, unseal};
use types::{Error, Result, Timestamp};

const COMMIT: u8 = 1;
const SPLIT: u8 = 2;
const ABANDON: u8 = 5;
const READ_LEASE: u8 = 6;
const COMMIT_OVER: u8 = 7;
const NAMED: u8 = 32;
const OUTCOME: u8 = 9;
const FORGET: u8 = 10;
const FREEZE: u8 = 11;
const THAW: u8 = 12;
const ABSORB: u8 = 13;
const RENOUNCE: u8 = 14;
const CLEAR: u8 = 15;
const PART: u8 = 16;
const RESOLVE: u8 = 17;
const PREPARE: u8 = 18;
const HOLD: u8 = 19;

/// In the log a mode is its place here.
const MODES: [LockMode; 6] = [
    LockMode::Probe,
    LockMode::KeyShare,
    LockMode::Share,
    LockMode::NoKeyUpdate,
    LockMode::Update,
    LockMode::Exclusive,
];

/// See the module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    Commit(Commit),
    Split(Box<Split>),
    Part(StagedPart),
    Resolve(Resolve),
    /// The parts of this transaction go: it does not commit.
    Abandon(CommitName),
    ReadLease(ReadLease),
    Prepare(Prepare),
    Outcome(Outcome),
    /// Nobody will ask any more what became of these. Holds of these names are released.
    Forget(Vec<CommitName>),
    /// Nothing is read or written here any more, so that the shard to the left can take this one in as long as it has this
    /// generation: see `replica/merging.rs`.
    Freeze(u64),
    /// The opposite of that freeze: the other one's generation has passed.
    Thaw(u64),
    Absorb(Box<Absorb>),
    /// If this is the shard's generation still, it has the next one from now on, and does not take its neighbour in.
    Renounce(u64),
    Clear(Clear),
    Hold(Hold),
}

/// Locks that stay until their name is forgotten: see `replica/holds.rs`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hold {
    pub name: CommitName,
    /// See [`txn::two_phase::HoldRequest::record`].
    pub record: Bytes,
    /// Sorted by key.
    pub locks: Vec<(Bytes, LockMode)>,
}

/// All versions of these keys go at once: they are rows of one table that is gone, and nobody reads them any more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Clear {
    /// Of the commit that deletes some of them.
    pub commit_ts: Timestamp,
    /// When the table was dropped.
    pub dropped: Timestamp,
    pub start: Bytes,
    pub end: Bytes,
}

/// Replicas that do not lead, and may answer what is newest: see [`Command`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadLease {
    /// Nothing was committed above this, up to `at`.
    pub since: Timestamp,
    /// Whatever is committed later is above this.
    pub at: Timestamp,
    /// When the lease ends by itself, by the clock of whoever leads then.
    pub until: Timestamp,
    /// What was committed up to `at` and wrote the catalog is not above this. ZERO: the shard is not the catalog's.
    pub catalog: Timestamp,
    pub holders: Vec<ReplicaId>,
}

/// Tells the large commits of a shard apart that are under way: their transaction's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CommitName(pub u128);

/// Some of a large commit's writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StagedPart {
    pub name: CommitName,
    pub number: u64,
    pub part: txn::Part,
}

/// Parts of a transaction that is committed become versions. Those that are not there any more are passed over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resolve {
    pub name: CommitName,
    pub commit_ts: Timestamp,
    /// In the order of their keys.
    pub numbers: Vec<u64>,
}

/// What a transaction over several shards writes in this one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prepare {
    pub name: CommitName,
    /// The transaction commits there or above.
    pub at: Timestamp,
    /// All shards that it writes, as the first and the last key that it writes in each.
    pub shards: Arc<[(Bytes, Bytes)]>,
    /// As those of a commit; empty if they are in parts.
    pub writes: Vec<(Bytes, Option<Bytes>)>,
}

/// What becomes of a transaction over several shards. The first one of a name counts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    pub name: CommitName,
    /// `None`: it is aborted.
    pub commit_ts: Option<Timestamp>,
    /// By the clock of the shard's leader.
    pub decided_at: Timestamp,
    /// Those that have to apply it, before it can be forgotten. Empty: the transaction was refused before it was known here.
    pub shards: Arc<[(Bytes, Bytes)]>,
}

/// One transaction's writes in one shard, all at one timestamp.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Commit {
    /// Of its transaction, where the shard has other replicas: one of those may be asked what became of it.
    pub name: Option<CommitName>,
    pub commit_ts: Timestamp,
    /// Sorted by key, one per key; `None` deletes.
    pub writes: Vec<(Bytes, Option<Bytes>)>,
    /// What each of them replaces, in their order; empty if of none of them is said.
    pub replaced: Vec<Replaced>,
}

/// What stands under a key just before a commit writes it, so that no replica has to look.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Replaced {
    /// It has to be looked up.
    Unsaid,
    /// Nothing, or it is deleted.
    Nothing,
    /// This value, committed then.
    Version(Timestamp, Bytes),
}

/// The shard becomes two: its own group goes on as the left one, the right one's is born.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Split {
    /// Above all commits that the shard made of keys that go to the right.
    pub floor: Timestamp,
    /// The replica that proposed this as the leader: the right group is born as if this one led the entry's term.
    pub leader: ReplicaId,
    /// The right group's members. Not joint.
    pub membership: Membership,
    /// What the two shards are; encoded by whoever knows what a shard is.
    pub left: Bytes,
    pub right: Bytes,
}

/// The shard takes in the one to its right, if it has this generation still.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Absorb {
    pub generation: u64,
    /// Above all that was committed or read in the right shard.
    pub floor: Timestamp,
    /// Where the right shard was frozen, in its own log: nothing that comes later there counts.
    pub frozen: Position,
    /// What the right shard was; encoded by whoever knows what a shard is.
    pub right: Bytes,
}

impl Command {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = match self {
            Command::Commit(commit) => commit.encode(),
            Command::Split(split) => split.encode(),
            Command::Part(part) => part.encode(),
            Command::Resolve(resolve) => resolve.encode(),
            Command::Abandon(name) => {
                let mut out = vec![ABANDON];
                name.put(&mut out);
                out
            }
            Command::ReadLease(lease) => lease.encode(),
            Command::Prepare(prepare) => prepare.encode(),
            Command::Outcome(outcome) => outcome.encode(),
            Command::Forget(names) => encode_forget(names),
            Command::Freeze(generation) => encode_generation(FREEZE, *generation),
            Command::Thaw(generation) => encode_generation(THAW, *generation),
            Command::Renounce(generation) => encode_generation(RENOUNCE, *generation),
            Command::Absorb(absorb) => absorb.encode(),
            Command::Clear(clear) => clear.encode(),
            Command::Hold(hold) => hold.encode(),
        };
        seal(&mut out, 0);
        out
    }

    /// Keys and values share the memory of `bytes`.
    pub fn decode(bytes: &Bytes) -> Result<Self> {
        let body = unseal(bytes)
            .ok_or_else(|| Error::corrupt("a command's checksum does not match its bytes"))?;
        let mut reader = Reader::new(body);
        let command = match reader.u8() {
            Some(COMMIT) => Commit::read(&mut reader).map(Command::Commit),
            Some(NAMED) => Commit::read_named(&mut reader).map(Command::Commit),
            Some(SPLIT) => Split::read(&mut reader).map(|split| Command::Split(Box::new(split))),
            Some(PART) => StagedPart::read(&mut reader).map(Command::Part),
            Some(RESOLVE) => Resolve::read(&mut reader).map(Command::Resolve),
            Some(ABANDON) => CommitName::read(&mut reader).map(Command::Abandon),
            Some(READ_LEASE) => ReadLease::read(&mut reader).map(Command::ReadLease),
            Some(PREPARE) => Prepare::read(&mut reader).map(Command::Prepare),
            Some(OUTCOME) => Outcome::read(&mut reader).map(Command::Outcome),
            Some(FORGET) => read_forget(&mut reader).map(Command::Forget),
            Some(FREEZE) => reader.varint().map(Command::Freeze),
            Some(THAW) => reader.varint().map(Command::Thaw),
            Some(RENOUNCE) => reader.varint().map(Command::Renounce),
            Some(ABSORB) => Absorb::read(&mut reader).map(|it| Command::Absorb(Box::new(it))),
            Some(CLEAR) => Clear::read(&mut reader).map(Command::Clear),
            Some(HOLD) => Hold::read(&mut reader).map(Command::Hold),
            Some(COMMIT_OVER) => Commit::read_over(&mut reader).map(Command::Commit),
            Some(kind) => {
                return Err(Error::corrupt(format!(
                    "a command is of kind {kind}, which this program does not know"
                )));
            }
            None => None,
        };
        command
            .filter(|_| reader.left() == 0)
            .ok_or_else(|| Error::corrupt("a command's bytes are not those of a command"))
    }
}

impl CommitName {
    fn put(self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0.to_le_bytes());
    }

    fn read(reader: &mut Reader) -> Option<Self> {
        let low = u128::from(reader.u64()?);
        let high = u128::from(reader.u64()?);
        Some(CommitName(high << 64 | low))
    }
}

impl StagedPart {
    /// See [`txn::Part::header`].
    pub fn header(&self) -> StagedPart {
        StagedPart {
            part: self.part.header(),
            ..*self
        }
    }

    fn encode(&self) -> Vec<u8> {
        let part = &self.part;
        let mut out = Vec::with_capacity(part.first.len() + part.last.len() + part.body.len() + 64);
        out.push(PART);
        self.name.put(&mut out);
        put_varint(&mut out, self.number);
        part.put(&mut out);
        out
    }

    fn read(reader: &mut Reader) -> Option<Self> {
        Some(StagedPart {
            name: CommitName::read(reader)?,
            number: reader.varint()?,
            part: txn::Part::read(reader)?,
        })
    }
}

impl Resolve {
    fn encode(&self) -> Vec<u8> {
        let mut out = vec![RESOLVE];
        self.name.put(&mut out);
        out.extend_from_slice(&self.commit_ts.0.to_le_bytes());
        put_varint(&mut out, self.numbers.len() as u64);
        self.numbers
            .iter()
            .for_each(|number| put_varint(&mut out, *number));
        out
    }

    fn read(reader: &mut Reader) -> Option<Self> {
        Some(Resolve {
            name: CommitName::read(reader)?,
            commit_ts: Timestamp(reader.u64()?),
            numbers: (0..reader.varint()?)
                .map(|_| reader.varint())
                .collect::<Option<_>>()?,
        })
    }
}

impl Prepare {
    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(room(&self.writes) + 64);
        out.push(PREPARE);
        self.name.put(&mut out);
        out.extend_from_slice(&self.at.0.to_le_bytes());
        put_shards(&mut out, &self.shards);
        put_writes(&mut out, &self.writes);
        out
    }

    fn read(reader: &mut Reader) -> Option<Self> {
        let name = CommitName::read(reader)?;
        let at = Timestamp(reader.u64()?);
        Some(Prepare {
            name,
            at,
            shards: read_shards(reader)?,
            writes: read_writes(reader)?,
        })
    }
}

impl Hold {
    fn encode(&self) -> Vec<u8> {
        let mut out = vec![HOLD];
        self.name.put(&mut out);
        put_bytes(&mut out, &self.record);
        put_varint(&mut out, self.locks.len() as u64);
        for (key, mode) in &self.locks {
            put_bytes(&mut out, key);
            let place = MODES.iter().position(|known| known == mode);
            out.push(place.expect("all modes are listed") as u8);
        }
        out
    }

    fn read(reader: &mut Reader) -> Option<Self> {
        Some(Hold {
            name: CommitName::read(reader)?,
            record: reader.bytes()?,
            locks: (0..reader.varint()?)
                .map(|_| Some((reader.bytes()?, *MODES.get(usize::from(reader.u8()?))?)))
                .collect::<Option<_>>()?,
        })
    }
}

impl Outcome {
    fn encode(&self) -> Vec<u8> {
        let mut out = vec![OUTCOME];
        self.name.put(&mut out);
        for timestamp in [self.commit_ts.unwrap_or(Timestamp::ZERO), self.decided_at] {
            out.extend_from_slice(&timestamp.0.to_le_bytes());
        }
        put_shards(&mut out, &self.shards);
        out
    }

    fn read(reader: &mut Reader) -> Option<Self> {
        Some(Outcome {
            name: CommitName::read(reader)?,
            commit_ts: Some(Timestamp(reader.u64()?)).filter(|at| *at > Timestamp::ZERO),
            decided_at: Timestamp(reader.u64()?),
            shards: read_shards(reader)?,
        })
    }
}

fn put_shards(out: &mut Vec<u8>, shards: &[(Bytes, Bytes)]) {
    put_varint(out, shards.len() as u64);
    for (first, last) in shards {
        put_bytes(out, first);
        put_bytes(out, last);
    }
}

fn read_shards(reader: &mut Reader) -> Option<Arc<[(Bytes, Bytes)]>> {
    let count = reader.varint()?;
    // Of a wrong count the first one that is missing ends it.
    (0..count)
        .map(|_| Some((reader.bytes()?, reader.bytes()?)))
        .collect()
}

fn encode_forget(names: &[CommitName]) -> Vec<u8> {
    let mut out = vec![FORGET];
    put_varint(&mut out, names.len() as u64);
    names.iter().for_each(|name| name.put(&mut out));
    out
}

fn read_forget(reader: &mut Reader) -> Option<Vec<CommitName>> {
    let count = reader.varint()?;
    (0..count).map(|_| CommitName::read(reader)).collect()
}

fn encode_generation(kind: u8, generation: u64) -> Vec<u8> {
    let mut out = vec![kind];
    put_varint(&mut out, generation);
    out
}

impl Clear {
    fn encode(&self) -> Vec<u8> {
        let mut out = vec![CLEAR];
        for timestamp in [self.commit_ts, self.dropped] {
            out.extend_from_slice(&timestamp.0.to_le_bytes());
        }
        put_bytes(&mut out, &self.start);
        put_bytes(&mut out, &self.end);
        out
    }

    fn read(reader: &mut Reader) -> Option<Self> {
        Some(Clear {
            commit_ts: Timestamp(reader.u64()?),
            dropped: Timestamp(reader.u64()?),
            start: reader.bytes()?,
            end: reader.bytes()?,
        })
    }
}

impl Absorb {
    fn encode(&self) -> Vec<u8> {
        let mut out = vec![ABSORB];
        put_varint(&mut out, self.generation);
        out.extend_from_slice(&self.floor.0.to_le_bytes());
        put_varint(&mut out, self.frozen.index);
        put_varint(&mut out, self.frozen.term);
        put_bytes(&mut out, &self.right);
        out
    }

    fn read(reader: &mut Reader) -> Option<Self> {
        Some(Absorb {
            generation: reader.varint()?,
            floor: Timestamp(reader.u64()?),
            frozen: Position {
                index: reader.varint()?,
                term: reader.varint()?,
            },
            right: reader.bytes()?,
        })
    }
}

impl ReadLease {
    fn encode(&self) -> Vec<u8> {
        let mut out = vec![READ_LEASE];
        for timestamp in [self.since, self.at, self.until, self.catalog] {
            out.extend_from_slice(&timestamp.0.to_le_bytes());
        }
        put_varint(&mut out, self.holders.len() as u64);
        for holder in &self.holders {
            put_varint(&mut out, holder.0);
        }
        out
    }

    fn read(reader: &mut Reader) -> Option<Self> {
        let [since, at, until, catalog] = [(); 4].map(|()| reader.u64().map(Timestamp));
        let count = usize::try_from(reader.varint()?).ok()?;
        let holders = (0..count).map(|_| reader.varint().map(ReplicaId));
        Some(ReadLease {
            since: since?,
            at: at?,
            until: until?,
            catalog: catalog?,
            // Of a wrong count the first one that is missing ends it.
            holders: holders.collect::<Option<_>>()?,
        })
    }
}

impl Commit {
    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(room(&self.writes) + replaced_room(&self.replaced) + 32);
        if let Some(name) = self.name {
            out.push(NAMED);
            name.put(&mut out);
        }
        out.push(match self.replaced.is_empty() {
            true => COMMIT,
            false => COMMIT_OVER,
        });
        out.extend_from_slice(&self.commit_ts.0.to_le_bytes());
        if self.replaced.is_empty() {
            put_writes(&mut out, &self.writes);
            return out;
        }
        put_varint(&mut out, self.writes.len() as u64);
        for (write, replaced) in self.writes.iter().zip(&self.replaced) {
            put_write(&mut out, write);
            replaced.put(&mut out);
        }
        out
    }

    fn read(reader: &mut Reader) -> Option<Self> {
        Some(Commit {
            name: None,
            commit_ts: Timestamp(reader.u64()?),
            writes: read_writes(reader)?,
            replaced: Vec::new(),
        })
    }

    fn read_named(reader: &mut Reader) -> Option<Self> {
        let name = Some(CommitName::read(reader)?);
        let commit = match reader.u8()? {
            COMMIT => Commit::read(reader)?,
            COMMIT_OVER => Commit::read_over(reader)?,
            _ => return None,
        };
        Some(Commit { name, ..commit })
    }

    fn read_over(reader: &mut Reader) -> Option<Self> {
        let commit_ts = Timestamp(reader.u64()?);
        let count = reader.varint()?;
        // Each takes at least three bytes, so a wrong count cannot ask for much memory.
        let most = usize::try_from(count).ok()?.min(reader.left() / 3);
        let (mut writes, mut replaced) = (Vec::with_capacity(most), Vec::with_capacity(most));
        for _ in 0..count {
            writes.push((reader.bytes()?, reader.optional_bytes()?));
            replaced.push(Replaced::read(reader)?);
        }
        Some(Commit {
            name: None,
            commit_ts,
            writes,
            replaced,
        })
    }
}

impl Replaced {
    fn put(&self, out: &mut Vec<u8>) {
        match self {
            Replaced::Unsaid => out.push(0),
            Replaced::Nothing => out.push(1),
            Replaced::Version(timestamp, value) => {
                put_varint(out, value.len() as u64 + 2);
                out.extend_from_slice(&timestamp.0.to_le_bytes());
                out.extend_from_slice(value);
            }
        }
    }

    fn read(reader: &mut Reader) -> Option<Self> {
        Some(match reader.varint()? {
            0 => Replaced::Unsaid,
            1 => Replaced::Nothing,
            length => {
                let timestamp = Timestamp(reader.u64()?);
                Replaced::Version(timestamp, reader.take(usize::try_from(length - 2).ok()?)?)
            }
        })
    }
}

/// About how many bytes the writes and the checksum take.
fn room(writes: &[(Bytes, Option<Bytes>)]) -> usize {
    let payload = writes
        .iter()
        .map(|(key, value)| key.len() + value.as_ref().map_or(0, Bytes::len) + 6);
    payload.sum::<usize>() + CHECKSUM_BYTES
}

fn replaced_room(replaced: &[Replaced]) -> usize {
    let room = |replaced: &Replaced| match replaced {
        Replaced::Unsaid | Replaced::Nothing => 1,
        Replaced::Version(_, value) => value.len() + 12,
    };
    replaced.iter().map(room).sum()
}

fn put_writes(out: &mut Vec<u8>, writes: &[(Bytes, Option<Bytes>)]) {
    put_varint(out, writes.len() as u64);
    writes.iter().for_each(|write| put_write(out, write));
}

fn put_write(out: &mut Vec<u8>, (key, value): &(Bytes, Option<Bytes>)) {
    put_varint(out, key.len() as u64);
    out.extend_from_slice(key);
    match value {
        None => out.push(0),
        Some(value) => {
            put_varint(out, value.len() as u64 + 1);
            out.extend_from_slice(value);
        }
    }
}

fn read_writes(reader: &mut Reader) -> Option<Vec<(Bytes, Option<Bytes>)>> {
    let count = reader.varint()?;
    // Each write takes at least two bytes, so a wrong count cannot ask for much memory.
    let mut writes = Vec::with_capacity(usize::try_from(count).ok()?.min(reader.left() / 2));
    for _ in 0..count {
        let key = reader.bytes()?;
        let value = reader.optional_bytes()?;
        writes.push((key, value));
    }
    Some(writes)
}

impl Split {
    fn encode(&self) -> Vec<u8> {
        let mut out = vec![SPLIT];
        out.extend_from_slice(&self.floor.0.to_le_bytes());
        put_varint(&mut out, self.leader.0);
        self.membership.put(&mut out);
        put_bytes(&mut out, &self.left);
        put_bytes(&mut out, &self.right);
        out
    }

    fn read(reader: &mut Reader) -> Option<Self> {
        Some(Split {
            floor: Timestamp(reader.u64()?),
            leader: ReplicaId(reader.varint()?),
            membership: Membership::read(reader)?,
            left: reader.bytes()?,
            right: reader.bytes()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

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
        (name(), proptest::option::of(1u64..), any::<u64>(), shards).prop_map(
            |(name, at, decided_at, shards)| {
                Command::Outcome(Outcome {
                    name,
                    commit_ts: at.map(Timestamp),
                    decided_at: Timestamp(decided_at),
                    shards: shards.into(),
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
            kind in 0..20u8,
            mut raw in proptest::collection::vec(any::<u8>(), 0..64),
        ) {
            let _ = Command::decode(&Bytes::from(raw.clone()));
            raw.insert(0, kind);
            seal(&mut raw, 0);
            let _ = Command::decode(&Bytes::from(raw));
        }
    }
}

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
//! | outcome over | 20 | as an outcome, then count, what each write of the prepare replaces     |
//! | handover  | 21   | lease, serial_since (8), count, names (16), count, holders: name (16), gateway, locks as in a hold, count, batches: count, keys |
//!
//! What a transaction over several shards writes in this one is whole with a prepare, and waits for the outcome: see
//! [`crate::prepared`]. A large transaction's prepare has no writes. They come before it in parts, and are resolved or
//! abandoned after it: see [`crate::provisional`].
//!
//! What a write replaces is 0 if it is not said, 1 for nothing, or value length + 2, timestamp (8), value.
//!
//! A read lease changes no data: it says which replicas may answer reads, until when, or until the next entry that is no renewal.
//!
//! Numbers of fixed width are little-endian, all others and all lengths are varints. A CRC-32 of all before
//! ends every command. A new shape of a kind gets a new byte.
//!
//! A replica that meets a kind or a shape that it does not know must stop: skipping a command would
//! make it differ from the others.

mod borders;
mod commit;
mod handover;
mod stages;
#[cfg(test)]
mod tests;

pub use borders::{Absorb, Split};
pub use commit::{Clear, Commit, Replaced};
pub use handover::{Handover, LockHolder};
pub use stages::{Hold, Outcome, Prepare, Resolve, StagedPart};

use bytes::Bytes;
use consensus::ReplicaId;
use types::codec::{Reader, put_varint, seal, unseal};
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
const OUTCOME_OVER: u8 = 20;
const HANDOVER: u8 = 21;

/// One entry of a shard's log. The table above has the bytes of each kind.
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
    Handover(Box<Handover>),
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
            Command::Handover(handover) => handover.encode(),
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
            Some(OUTCOME_OVER) => Outcome::read_over(&mut reader).map(Command::Outcome),
            Some(FORGET) => read_forget(&mut reader).map(Command::Forget),
            Some(FREEZE) => reader.varint().map(Command::Freeze),
            Some(THAW) => reader.varint().map(Command::Thaw),
            Some(RENOUNCE) => reader.varint().map(Command::Renounce),
            Some(ABSORB) => Absorb::read(&mut reader).map(|it| Command::Absorb(Box::new(it))),
            Some(CLEAR) => Clear::read(&mut reader).map(Command::Clear),
            Some(HOLD) => Hold::read(&mut reader).map(Command::Hold),
            Some(HANDOVER) => Handover::read(&mut reader).map(|it| Command::Handover(Box::new(it))),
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

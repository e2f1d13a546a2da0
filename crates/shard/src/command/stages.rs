//! Commands of transactions that commit in several steps: large ones, those over several shards, and prepared ones.

use super::commit::{Replaced, put_writes, read_writes, replaced_room, room};
use super::{CommitName, HOLD, OUTCOME, OUTCOME_OVER, PART, PREPARE, RESOLVE};
use crate::prepared::Shards;
use bytes::Bytes;
use std::sync::Arc;
use txn::LockMode;
use types::Timestamp;
use types::codec::{Reader, put_bytes, put_varint};

/// In the log a mode is its place here.
pub(super) const MODES: [LockMode; 6] = [
    LockMode::Probe,
    LockMode::KeyShare,
    LockMode::Share,
    LockMode::NoKeyUpdate,
    LockMode::Update,
    LockMode::Exclusive,
];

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
    /// What each write of the prepare replaces, in their order; empty if it is not said. Only the log has it.
    pub replaced: Vec<Replaced>,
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

impl StagedPart {
    /// See [`txn::Part::header`].
    pub fn header(&self) -> StagedPart {
        StagedPart {
            part: self.part.header(),
            ..*self
        }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let part = &self.part;
        let mut out = Vec::with_capacity(part.first.len() + part.last.len() + part.body.len() + 64);
        out.push(PART);
        self.name.put(&mut out);
        put_varint(&mut out, self.number);
        part.put(&mut out);
        out
    }

    pub(super) fn read(reader: &mut Reader) -> Option<Self> {
        Some(StagedPart {
            name: CommitName::read(reader)?,
            number: reader.varint()?,
            part: txn::Part::read(reader)?,
        })
    }
}

impl Resolve {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = vec![RESOLVE];
        self.name.put(&mut out);
        out.extend_from_slice(&self.commit_ts.0.to_le_bytes());
        put_varint(&mut out, self.numbers.len() as u64);
        self.numbers
            .iter()
            .for_each(|number| put_varint(&mut out, *number));
        out
    }

    pub(super) fn read(reader: &mut Reader) -> Option<Self> {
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
    /// Name and shards of an encoded command that is a prepare. Its checksum is not verified: good for hints only.
    pub fn peek(command: &Bytes) -> Option<(CommitName, Shards)> {
        if command.first() != Some(&PREPARE) {
            return None;
        }
        let mut reader = Reader::new(command.slice(1..));
        let name = CommitName::read(&mut reader)?;
        reader.u64()?;
        Some((name, read_shards(&mut reader)?))
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(room(&self.writes) + 64);
        out.push(PREPARE);
        self.name.put(&mut out);
        out.extend_from_slice(&self.at.0.to_le_bytes());
        put_shards(&mut out, &self.shards);
        put_writes(&mut out, &self.writes);
        out
    }

    pub(super) fn read(reader: &mut Reader) -> Option<Self> {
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

impl Outcome {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(replaced_room(&self.replaced) + 256);
        out.push(match self.replaced.is_empty() {
            true => OUTCOME,
            false => OUTCOME_OVER,
        });
        self.name.put(&mut out);
        for timestamp in [self.commit_ts.unwrap_or(Timestamp::ZERO), self.decided_at] {
            out.extend_from_slice(&timestamp.0.to_le_bytes());
        }
        put_shards(&mut out, &self.shards);
        if !self.replaced.is_empty() {
            put_varint(&mut out, self.replaced.len() as u64);
            self.replaced.iter().for_each(|it| it.put(&mut out));
        }
        out
    }

    pub(super) fn read(reader: &mut Reader) -> Option<Self> {
        Some(Outcome {
            name: CommitName::read(reader)?,
            commit_ts: Some(Timestamp(reader.u64()?)).filter(|at| *at > Timestamp::ZERO),
            decided_at: Timestamp(reader.u64()?),
            shards: read_shards(reader)?,
            replaced: Vec::new(),
        })
    }

    pub(super) fn read_over(reader: &mut Reader) -> Option<Self> {
        let outcome = Outcome::read(reader)?;
        let replaced = (0..reader.varint()?).map(|_| Replaced::read(reader));
        Some(Outcome {
            replaced: replaced.collect::<Option<_>>()?,
            ..outcome
        })
    }
}

impl Hold {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = vec![HOLD];
        self.name.put(&mut out);
        put_bytes(&mut out, &self.record);
        put_locks(&mut out, &self.locks);
        out
    }

    pub(super) fn read(reader: &mut Reader) -> Option<Self> {
        Some(Hold {
            name: CommitName::read(reader)?,
            record: reader.bytes()?,
            locks: read_locks(reader)?,
        })
    }
}

pub(super) fn put_locks(out: &mut Vec<u8>, locks: &[(Bytes, LockMode)]) {
    put_varint(out, locks.len() as u64);
    for (key, mode) in locks {
        put_bytes(out, key);
        let place = MODES.iter().position(|known| known == mode);
        out.push(place.expect("all modes are listed") as u8);
    }
}

pub(super) fn read_locks(reader: &mut Reader) -> Option<Vec<(Bytes, LockMode)>> {
    (0..reader.varint()?)
        .map(|_| Some((reader.bytes()?, *MODES.get(usize::from(reader.u8()?))?)))
        .collect()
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

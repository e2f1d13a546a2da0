//! Commands that change rows at once: commits, and the clearing of dropped tables.

use super::{CLEAR, COMMIT, COMMIT_OVER, CommitName, NAMED};
use bytes::Bytes;
use types::Timestamp;
use types::codec::{CHECKSUM_BYTES, Reader, put_bytes, put_varint};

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

impl Commit {
    pub(super) fn encode(&self) -> Vec<u8> {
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

    pub(super) fn read(reader: &mut Reader) -> Option<Self> {
        Some(Commit {
            name: None,
            commit_ts: Timestamp(reader.u64()?),
            writes: read_writes(reader)?,
            replaced: Vec::new(),
        })
    }

    pub(super) fn read_named(reader: &mut Reader) -> Option<Self> {
        let name = Some(CommitName::read(reader)?);
        let commit = match reader.u8()? {
            COMMIT => Commit::read(reader)?,
            COMMIT_OVER => Commit::read_over(reader)?,
            _ => return None,
        };
        Some(Commit { name, ..commit })
    }

    pub(super) fn read_over(reader: &mut Reader) -> Option<Self> {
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
    pub(super) fn put(&self, out: &mut Vec<u8>) {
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

    pub(super) fn read(reader: &mut Reader) -> Option<Self> {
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

impl Clear {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = vec![CLEAR];
        for timestamp in [self.commit_ts, self.dropped] {
            out.extend_from_slice(&timestamp.0.to_le_bytes());
        }
        put_bytes(&mut out, &self.start);
        put_bytes(&mut out, &self.end);
        out
    }

    pub(super) fn read(reader: &mut Reader) -> Option<Self> {
        Some(Clear {
            commit_ts: Timestamp(reader.u64()?),
            dropped: Timestamp(reader.u64()?),
            start: reader.bytes()?,
            end: reader.bytes()?,
        })
    }
}

/// About how many bytes the writes and the checksum take.
pub(super) fn room(writes: &[(Bytes, Option<Bytes>)]) -> usize {
    let payload = writes
        .iter()
        .map(|(key, value)| key.len() + value.as_ref().map_or(0, Bytes::len) + 6);
    payload.sum::<usize>() + CHECKSUM_BYTES
}

pub(super) fn replaced_room(replaced: &[Replaced]) -> usize {
    let room = |replaced: &Replaced| match replaced {
        Replaced::Unsaid | Replaced::Nothing => 1,
        Replaced::Version(_, value) => value.len() + 12,
    };
    replaced.iter().map(room).sum()
}

pub(super) fn put_writes(out: &mut Vec<u8>, writes: &[(Bytes, Option<Bytes>)]) {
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

pub(super) fn read_writes(reader: &mut Reader) -> Option<Vec<(Bytes, Option<Bytes>)>> {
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

//! Commands that move a shard's borders: a split, and the end of a merge.

use super::{ABSORB, SPLIT};
use bytes::Bytes;
use consensus::{Membership, Position, ReplicaId};
use types::Timestamp;
use types::codec::{Reader, put_bytes, put_varint};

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

impl Split {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = vec![SPLIT];
        out.extend_from_slice(&self.floor.0.to_le_bytes());
        put_varint(&mut out, self.leader.0);
        self.membership.put(&mut out);
        put_bytes(&mut out, &self.left);
        put_bytes(&mut out, &self.right);
        out
    }

    pub(super) fn read(reader: &mut Reader) -> Option<Self> {
        Some(Split {
            floor: Timestamp(reader.u64()?),
            leader: ReplicaId(reader.varint()?),
            membership: Membership::read(reader)?,
            left: reader.bytes()?,
            right: reader.bytes()?,
        })
    }
}

impl Absorb {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = vec![ABSORB];
        put_varint(&mut out, self.generation);
        out.extend_from_slice(&self.floor.0.to_le_bytes());
        put_varint(&mut out, self.frozen.index);
        put_varint(&mut out, self.frozen.term);
        put_bytes(&mut out, &self.right);
        out
    }

    pub(super) fn read(reader: &mut Reader) -> Option<Self> {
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

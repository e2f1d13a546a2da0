//! Committed entries, decoded: what a replica has to apply.

use super::{Left, Member};
use bytes::Bytes;
use consensus::{LogEntry, Membership, Position, ReplicaId};
use shard::{
    Absorb, Clear, Command, Commit, CommitName, Hold, Outcome, Prepare, ReadLease, Replaced,
    Resolve, Split, StagedPart,
};
use sharding::ShardDescriptor;
use types::codec::Reader;
use types::{Error, Result, Timestamp};

/// What a committed entry asks for.
#[derive(Debug)]
pub(crate) enum Effect {
    Write(Commit),
    Members(ShardDescriptor),
    Split(Box<Birth>),
    /// See [`shard::provisional`].
    Part(StagedPart),
    Resolve(Resolve),
    Abandon(CommitName),
    ReadLease(ReadLease),
    /// A transaction over several shards is whole here. With its record as it stands in the log.
    Prepare(Box<Prepare>, Bytes),
    /// With what its writes replace, if that is said.
    Outcome(Outcome, Vec<Replaced>),
    Forget(Vec<CommitName>),
    /// For a neighbour of this generation. With its record as it stands in the log.
    Freeze(u64, Bytes),
    Thaw(u64),
    Absorb(Box<Union>),
    Renounce(u64),
    Clear(Clear),
    /// With its record as it stands in the log.
    Hold(Box<Hold>, Bytes),
}

impl Effect {
    /// Whether it is applied by itself, because it looks at what those before it have written.
    pub(crate) fn is_apart(&self) -> bool {
        match self {
            Effect::Write(_) | Effect::Members(_) | Effect::Prepare(..) | Effect::Forget(_) => {
                false
            }
            Effect::Part(_) => false,
            // What follows it may have to wait.
            Effect::ReadLease(_) => true,
            Effect::Resolve(_) | Effect::Abandon(_) => true,
            // The right shard inherits what is on the disk.
            Effect::Split(_) => true,
            // It may have many writes, which are applied in the order of their keys.
            Effect::Outcome(_, replaced) => replaced.is_empty(),
            // They are rare.
            Effect::Freeze(..) | Effect::Thaw(_) | Effect::Renounce(_) | Effect::Hold(..) => true,
            // The other shard must be ready first.
            Effect::Absorb(_) => true,
            // It goes through what is there.
            Effect::Clear(_) => true,
        }
    }
}

/// A neighbour that this shard takes in. See [`shard::Absorb`].
#[derive(Clone, Debug)]
pub(crate) struct Union {
    pub(crate) generation: u64,
    pub(crate) right: ShardDescriptor,
    /// All that counts of the right log is up to there.
    pub(crate) frozen: Position,
    pub(crate) floor: Timestamp,
}

impl Union {
    fn read(absorb: Absorb) -> Option<Self> {
        Some(Union {
            generation: absorb.generation,
            right: read_descriptor(absorb.right)?,
            frozen: absorb.frozen,
            floor: absorb.floor,
        })
    }

    /// What the left shard becomes. `None`: it is not as it was when this was proposed, and stays as it is.
    pub(crate) fn of(&self, left: &ShardDescriptor) -> Option<ShardDescriptor> {
        let is_meant = left.generation == self.generation;
        is_meant.then(|| left.merge(&self.right)).flatten()
    }
}

fn read_descriptor(bytes: Bytes) -> Option<ShardDescriptor> {
    let mut reader = Reader::new(bytes);
    ShardDescriptor::read(&mut reader).filter(|_| reader.left() == 0)
}

/// A shard that is split off from this one. See [`shard::Split`].
#[derive(Clone, Debug)]
pub(crate) struct Birth {
    /// What stays of this shard.
    pub(crate) left: ShardDescriptor,
    pub(crate) right: ShardDescriptor,
    /// Of the entry.
    pub(crate) term: u64,
    pub(crate) leader: ReplicaId,
    pub(crate) membership: Membership,
    pub(crate) floor: Timestamp,
}

impl Birth {
    pub(super) fn read(split: Split, term: u64) -> Option<Self> {
        Some(Birth {
            left: read_descriptor(split.left)?,
            right: read_descriptor(split.right)?,
            term,
            leader: split.leader,
            membership: split.membership,
            floor: split.floor,
        })
    }
}

impl Member {
    /// What a committed entry asks for, and proposals that it has taken the place of.
    pub(crate) fn take_committed(
        &mut self,
        entry: LogEntry,
        lost: &mut Vec<Command>,
    ) -> Result<()> {
        let position = entry.position;
        self.committed_to = Some(position);
        self.follow_handover(position);
        let mut own = None;
        // Terms never fall along a log, so no entry of an earlier one can follow this.
        while let Some((proposed, _)) = self.proposed.front()
            && (proposed.index <= position.index || proposed.term < position.term)
            && let Some((proposed, command)) = self.proposed.pop_front()
        {
            if proposed == position {
                own = Some(command);
            } else {
                lost.push(command);
            }
        }
        if entry.data.is_empty() {
            self.has_urgent_news = true;
            return Ok(());
        }
        let effect = if entry.is_change {
            let mut reader = Reader::new(entry.data);
            let descriptor = ShardDescriptor::read(&mut reader)
                .ok_or_else(|| Error::corrupt("a shard's descriptor in its log is damaged"))?;
            Effect::Members(descriptor)
        } else {
            let command = match own {
                Some(command) => command,
                None => Command::decode(&entry.data)?,
            };
            if let Command::Handover(handover) = command {
                // It has no effect on the shard.
                self.left = Some(Left::new(*handover, position));
                return Ok(());
            }
            Self::effect_of(command, entry.data, position)?
        };
        self.has_urgent_news |= effect.deferred_work().is_none();
        self.committed.push_back((position, effect));
        Ok(())
    }

    fn effect_of(command: Command, record: Bytes, position: Position) -> Result<Effect> {
        Ok(match command {
            Command::Commit(commit) => Effect::Write(commit),
            Command::Split(split) => {
                let birth = Birth::read(*split, position.term)
                    .ok_or_else(|| Error::corrupt("a shard's split in its log is damaged"))?;
                Effect::Split(Box::new(birth))
            }
            Command::Part(staged) => Effect::Part(staged),
            Command::Prepare(prepare) => Effect::Prepare(Box::new(prepare), record),
            Command::Outcome(mut outcome) => {
                let replaced = std::mem::take(&mut outcome.replaced);
                Effect::Outcome(outcome, replaced)
            }
            Command::Forget(names) => Effect::Forget(names),
            Command::Resolve(resolve) => Effect::Resolve(resolve),
            Command::Abandon(name) => Effect::Abandon(name),
            Command::ReadLease(lease) => Effect::ReadLease(lease),
            Command::Freeze(generation) => Effect::Freeze(generation, record),
            Command::Thaw(generation) => Effect::Thaw(generation),
            Command::Renounce(generation) => Effect::Renounce(generation),
            Command::Clear(clear) => Effect::Clear(clear),
            Command::Hold(hold) => Effect::Hold(Box::new(hold), record),
            Command::Handover(_) => unreachable!("it is taken aside"),
            Command::Absorb(absorb) => {
                let union = Union::read(*absorb)
                    .ok_or_else(|| Error::corrupt("a merge in a shard's log is damaged"))?;
                Effect::Absorb(Box::new(union))
            }
        })
    }
}

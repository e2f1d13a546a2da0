//! What nodes ask each other beside data: to be let in, how their shards stand, to move one.

mod report;
#[cfg(test)]
mod tests;

pub use report::Report;

use super::consistency::Sum;
use super::system::{Addresses, NodeRow, intent_number, intent_of};
use bytes::Bytes;
use cluster::rebalance::Move;
use consensus::Position;
use membership::service::Intent;
use shard::replica::Frozen;
use shard::sizes::Measured;
use sharding::{ShardDescriptor, ShardId};
use txn::rpc::wire::{failure, put_failure};
use txn::shard_server::Failure;
use types::codec::{Reader, put_bytes, put_optional_bytes, put_varint};
use types::service::Part;
use types::{StoreId, Timestamp};

const JOIN: u8 = Part::Manager as u8;
const DIRECTORY: u8 = Part::Manager as u8 + 1;
const REPORT: u8 = Part::Manager as u8 + 2;
const MOVE: u8 = Part::Manager as u8 + 3;
const SPLIT: u8 = Part::Manager as u8 + 4;
const SPLIT_SHARD: u8 = Part::Manager as u8 + 5;
const MAP: u8 = Part::Manager as u8 + 6;
const SUM: u8 = Part::Manager as u8 + 7;
const DIFFERS: u8 = Part::Manager as u8 + 8;
const MEASURE: u8 = Part::Manager as u8 + 9;
const REMOVED: u8 = Part::Manager as u8 + 10;
const MERGE: u8 = Part::Manager as u8 + 11;
const FREEZE: u8 = Part::Manager as u8 + 12;
const ABSORB: u8 = Part::Manager as u8 + 13;
const RENOUNCE: u8 = Part::Manager as u8 + 14;
const THAW: u8 = Part::Manager as u8 + 15;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Call {
    /// A node without a name wants to become a member.
    Join {
        /// Of the cluster that it was told to join, if it knows.
        cluster: Option<u128>,
        addresses: Addresses,
    },
    /// Who belongs to the cluster, and the shards as the asked node knows them.
    Directory,
    /// How the asked store stands, and those of its replicas that have changed since a revision; 0: all. Whoever
    /// is in charge says with it what the cluster wants of the store.
    Report { since: u64, intent: Option<Intent> },
    /// Carry out a move of a shard that the asked store leads, if that has still the generation by which it was
    /// decided. Answered when it is done. An optional one is given up if it would fail a transaction; release 0.1 refuses those.
    Move {
        step: Move,
        generation: u64,
        is_optional: bool,
    },
    /// The asked node is the manager: it shall see to it that a shard begins at this key.
    Split { at: Bytes, why: String },
    /// Split a shard that the asked store leads.
    SplitShard {
        shard: ShardId,
        at: Bytes,
        right: ShardId,
    },
    /// The asked node is the manager: the shard that holds this key shall become a part of the one to its left.
    Merge { at: Bytes, why: String },
    /// Freeze a shard that the asked store leads, for a neighbour of this generation.
    Freeze { shard: ShardId, generation: u64 },
    /// Have a shard that the asked store leads take in a neighbour that was frozen for it.
    Absorb {
        shard: ShardId,
        generation: u64,
        frozen: Frozen,
    },
    /// See to it that the shard, which the asked store leads, does not take in the one that begins at `at`, as one of this
    /// generation.
    Renounce {
        shard: ShardId,
        at: Bytes,
        generation: u64,
    },
    /// A merge of this shard, which the asked store leads, is given up.
    Thaw(ShardId),
    /// The shards as the asked node knows them.
    Map,
    /// Sum up the rows of the asked store's replica.
    Sum(Sum),
    /// The asked store's replica of this name differs from the others.
    Differs { shard: ShardId, replica: u64 },
    /// The asked store's replica of this name was removed from its group, and has not heard of it.
    Removed { shard: ShardId, replica: u64 },
    /// How large a part of a shard is that the asked store leads, as long as its generation is this.
    Measure {
        shard: ShardId,
        generation: u64,
        start: Bytes,
        end: Bytes,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Reply {
    Admitted {
        cluster: u128,
        store: StoreId,
    },
    Directory {
        cluster: u128,
        store: StoreId,
        nodes: Vec<NodeRow>,
        shards: Vec<ShardDescriptor>,
    },
    Report(Report),
    Sum(u64),
    Done,
    /// Why not.
    Refused(String),
    /// A shard begins at the key.
    Split {
        shard: ShardId,
        is_new: bool,
    },
    /// Some shards, or all.
    Shards(Vec<ShardDescriptor>),
    /// Why not, for a program.
    Failed(Failure),
    Measured(Measured),
    Frozen(Frozen),
}

impl Call {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        match self {
            Call::Join { cluster, addresses } => {
                out.push(JOIN);
                put_cluster(&mut out, cluster.unwrap_or(0));
                addresses.put(&mut out);
            }
            Call::Directory => out.push(DIRECTORY),
            Call::Report { since, intent } => {
                out.push(REPORT);
                put_varint(&mut out, *since);
                out.push(intent.map_or(0, |intent| intent_number(intent) + 1));
            }
            Call::Move {
                step,
                generation,
                is_optional,
            } => {
                out.push(MOVE);
                put_move(&mut out, step);
                put_varint(&mut out, *generation);
                out.extend(is_optional.then_some(1));
            }
            Call::Map => out.push(MAP),
            Call::Measure {
                shard,
                generation,
                start,
                end,
            } => {
                out.push(MEASURE);
                put_varint(&mut out, shard.0);
                put_varint(&mut out, *generation);
                put_bytes(&mut out, start);
                put_bytes(&mut out, end);
            }
            Call::Split { at, why } => {
                out.push(SPLIT);
                put_bytes(&mut out, at);
                put_bytes(&mut out, why.as_bytes());
            }
            Call::SplitShard { shard, at, right } => {
                out.push(SPLIT_SHARD);
                put_varint(&mut out, shard.0);
                put_bytes(&mut out, at);
                put_varint(&mut out, right.0);
            }
            Call::Merge { at, why } => {
                out.push(MERGE);
                put_bytes(&mut out, at);
                put_bytes(&mut out, why.as_bytes());
            }
            Call::Freeze { shard, generation } => {
                out.push(FREEZE);
                put_varint(&mut out, shard.0);
                put_varint(&mut out, *generation);
            }
            Call::Absorb {
                shard,
                generation,
                frozen,
            } => {
                out.push(ABSORB);
                put_varint(&mut out, shard.0);
                put_varint(&mut out, *generation);
                put_frozen(&mut out, frozen);
            }
            Call::Renounce {
                shard,
                at,
                generation,
            } => {
                out.push(RENOUNCE);
                put_varint(&mut out, shard.0);
                put_bytes(&mut out, at);
                put_varint(&mut out, *generation);
            }
            Call::Thaw(shard) => {
                out.push(THAW);
                put_varint(&mut out, shard.0);
            }
            Call::Sum(sum) => {
                out.push(SUM);
                for number in [sum.shard.0, sum.generation, sum.at.0, sum.index] {
                    put_varint(&mut out, number);
                }
            }
            Call::Differs { shard, replica } => {
                out.push(DIFFERS);
                put_varint(&mut out, shard.0);
                put_varint(&mut out, *replica);
            }
            Call::Removed { shard, replica } => {
                out.push(REMOVED);
                put_varint(&mut out, shard.0);
                put_varint(&mut out, *replica);
            }
        }
        out.into()
    }

    /// `None`: malformed, or of a newer version.
    pub(crate) fn decode(frame: Bytes) -> Option<Self> {
        let mut reader = Reader::new(frame);
        let call = match reader.u8()? {
            JOIN => Call::Join {
                cluster: Some(read_cluster(&mut reader)?).filter(|id| *id != 0),
                addresses: Addresses::read(&mut reader)?,
            },
            DIRECTORY => Call::Directory,
            REPORT => Call::Report {
                since: reader.varint()?,
                intent: match reader.u8()?.checked_sub(1) {
                    Some(number) => Some(intent_of(number)?),
                    None => None,
                },
            },
            MOVE => Call::Move {
                step: read_move(&mut reader)?,
                generation: reader.varint()?,
                is_optional: reader.u8() == Some(1),
            },
            MAP => Call::Map,
            MEASURE => Call::Measure {
                shard: ShardId(reader.varint()?),
                generation: reader.varint()?,
                start: reader.bytes()?,
                end: reader.bytes()?,
            },
            SPLIT => Call::Split {
                at: reader.bytes()?,
                why: String::from_utf8(reader.bytes()?.to_vec()).ok()?,
            },
            SPLIT_SHARD => Call::SplitShard {
                shard: ShardId(reader.varint()?),
                at: reader.bytes()?,
                right: ShardId(reader.varint()?),
            },
            MERGE => Call::Merge {
                at: reader.bytes()?,
                why: String::from_utf8(reader.bytes()?.to_vec()).ok()?,
            },
            FREEZE => Call::Freeze {
                shard: ShardId(reader.varint()?),
                generation: reader.varint()?,
            },
            ABSORB => Call::Absorb {
                shard: ShardId(reader.varint()?),
                generation: reader.varint()?,
                frozen: read_frozen(&mut reader)?,
            },
            RENOUNCE => Call::Renounce {
                shard: ShardId(reader.varint()?),
                at: reader.bytes()?,
                generation: reader.varint()?,
            },
            THAW => Call::Thaw(ShardId(reader.varint()?)),
            SUM => Call::Sum(Sum {
                shard: ShardId(reader.varint()?),
                generation: reader.varint()?,
                at: Timestamp(reader.varint()?),
                index: reader.varint()?,
            }),
            DIFFERS => Call::Differs {
                shard: ShardId(reader.varint()?),
                replica: reader.varint()?,
            },
            REMOVED => Call::Removed {
                shard: ShardId(reader.varint()?),
                replica: reader.varint()?,
            },
            _ => return None,
        };
        (reader.left() == 0).then_some(call)
    }
}

impl Reply {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        match self {
            Reply::Admitted { cluster, store } => {
                out.push(0);
                put_cluster(&mut out, *cluster);
                put_varint(&mut out, store.0);
            }
            Reply::Directory {
                cluster,
                store,
                nodes,
                shards,
            } => {
                out.push(1);
                put_cluster(&mut out, *cluster);
                put_varint(&mut out, store.0);
                put_varint(&mut out, nodes.len() as u64);
                nodes.iter().for_each(|node| node.put(&mut out));
                put_varint(&mut out, shards.len() as u64);
                shards.iter().for_each(|shard| shard.put(&mut out));
            }
            Reply::Report(report) => {
                out.push(2);
                report.put(&mut out);
            }
            Reply::Sum(sum) => {
                out.push(8);
                put_varint(&mut out, *sum);
            }
            Reply::Done => out.push(3),
            Reply::Refused(why) => {
                out.push(4);
                put_bytes(&mut out, why.as_bytes());
            }
            Reply::Split { shard, is_new } => {
                out.push(5);
                put_varint(&mut out, shard.0);
                out.push(u8::from(*is_new));
            }
            Reply::Shards(shards) => {
                out.push(6);
                put_varint(&mut out, shards.len() as u64);
                shards.iter().for_each(|shard| shard.put(&mut out));
            }
            Reply::Failed(failure) => {
                out.push(7);
                put_failure(&mut out, failure);
            }
            Reply::Measured(measured) => {
                out.push(9);
                put_varint(&mut out, measured.bytes);
                put_optional_bytes(&mut out, measured.middle.as_deref());
            }
            Reply::Frozen(frozen) => {
                out.push(10);
                put_frozen(&mut out, frozen);
            }
        }
        out.into()
    }

    pub(crate) fn decode(frame: Bytes) -> Option<Self> {
        let mut reader = Reader::new(frame);
        let reply = match reader.u8()? {
            0 => Reply::Admitted {
                cluster: read_cluster(&mut reader)?,
                store: StoreId(reader.varint()?),
            },
            1 => Reply::Directory {
                cluster: read_cluster(&mut reader)?,
                store: StoreId(reader.varint()?),
                nodes: many(&mut reader, NodeRow::read)?,
                shards: many(&mut reader, ShardDescriptor::read)?,
            },
            2 => Reply::Report(Report::read(&mut reader)?),
            3 => Reply::Done,
            4 => Reply::Refused(String::from_utf8(reader.bytes()?.to_vec()).ok()?),
            5 => Reply::Split {
                shard: ShardId(reader.varint()?),
                is_new: reader.u8()? == 1,
            },
            8 => Reply::Sum(reader.varint()?),
            6 => Reply::Shards(many(&mut reader, ShardDescriptor::read)?),
            7 => {
                let kind = reader.u8()?;
                Reply::Failed(failure(&mut reader, kind)?)
            }
            9 => Reply::Measured(Measured {
                bytes: reader.varint()?,
                middle: reader.optional_bytes()?,
            }),
            10 => Reply::Frozen(read_frozen(&mut reader)?),
            _ => return None,
        };
        (reader.left() == 0).then_some(reply)
    }
}

pub(crate) fn many<T>(
    reader: &mut Reader,
    read: impl Fn(&mut Reader) -> Option<T>,
) -> Option<Vec<T>> {
    let count = reader.varint()?;
    (0..count).map(|_| read(reader)).collect()
}

pub(super) fn put_move(out: &mut Vec<u8>, step: &Move) {
    let (kind, shard, from, to) = match step {
        Move::AddReplica { shard, to } => (0, shard, None, Some(to)),
        Move::RemoveReplica { shard, from } => (1, shard, Some(from), None),
        Move::MoveReplica { shard, from, to } => (2, shard, Some(from), Some(to)),
        Move::TransferLease { shard, to } => (3, shard, None, Some(to)),
        Move::AddLearner { shard, to } => (4, shard, None, Some(to)),
        Move::SetVoters { shard, .. } => (5, shard, None, None),
        Move::Replace { shard, from, to } => (6, shard, Some(from), Some(to)),
    };
    out.push(kind);
    put_varint(out, shard.0);
    put_varint(out, from.map_or(0, |store| store.0));
    put_varint(out, to.map_or(0, |store| store.0));
    if let Move::SetVoters { voters, .. } = step {
        put_varint(out, voters.len() as u64);
        voters.iter().for_each(|store| put_varint(out, store.0));
    }
}

pub(super) fn read_move(reader: &mut Reader) -> Option<Move> {
    let kind = reader.u8()?;
    let shard = ShardId(reader.varint()?);
    let from = StoreId(reader.varint()?);
    let to = StoreId(reader.varint()?);
    Some(match kind {
        0 => Move::AddReplica { shard, to },
        1 => Move::RemoveReplica { shard, from },
        2 => Move::MoveReplica { shard, from, to },
        3 => Move::TransferLease { shard, to },
        4 => Move::AddLearner { shard, to },
        5 => Move::SetVoters {
            shard,
            voters: many(reader, |reader| reader.varint().map(StoreId))?,
        },
        6 => Move::Replace { shard, from, to },
        _ => return None,
    })
}

fn put_frozen(out: &mut Vec<u8>, frozen: &Frozen) {
    frozen.shard.put(out);
    for number in [frozen.at.index, frozen.at.term, frozen.floor.0] {
        put_varint(out, number);
    }
}

fn read_frozen(reader: &mut Reader) -> Option<Frozen> {
    Some(Frozen {
        shard: ShardDescriptor::read(reader)?,
        at: Position {
            index: reader.varint()?,
            term: reader.varint()?,
        },
        floor: Timestamp(reader.varint()?),
    })
}

fn put_cluster(out: &mut Vec<u8>, cluster: u128) {
    out.extend_from_slice(&cluster.to_le_bytes());
}

fn read_cluster(reader: &mut Reader) -> Option<u128> {
    let low = reader.u64()?;
    let high = reader.u64()?;
    Some(u128::from(high) << 64 | u128::from(low))
}

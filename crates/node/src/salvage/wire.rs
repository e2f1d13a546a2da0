//! Orders and inventories between nodes. A release that does not know them answers nothing.

use super::{Held, Inventory, Order};
use crate::manager::many;
use bytes::Bytes;
use consensus::{Membership, Position};
use sharding::{ShardDescriptor, ShardId};
use types::codec::{Reader, put_bytes, put_varint};
use types::service::Part;
use types::{Result, StoreId, Timestamp};

/// The first byte of a [`Call`].
pub(crate) const CALL: u8 = Part::Balance as u8 + 15;

#[derive(Clone, Debug)]
pub(crate) enum Call {
    /// With its ballot.
    Order(u64, Order),
    /// These heirs were made, each with the detail of its event.
    Heirs(Vec<(ShardDescriptor, String)>),
}

impl Call {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = vec![CALL];
        match self {
            Call::Order(ballot, Order::Survey(stores)) => {
                put_numbers(&mut out, [0, *ballot, stores.len() as u64]);
                put_numbers(&mut out, stores.iter().map(|store| store.0));
            }
            Call::Order(ballot, Order::Apply(shard)) => {
                put_numbers(&mut out, [1, *ballot, shard.0])
            }
            Call::Order(ballot, Order::Discard(shard)) => {
                put_numbers(&mut out, [2, *ballot, shard.0])
            }
            Call::Order(ballot, Order::Cut(from, heir)) => {
                put_numbers(&mut out, [3, *ballot, from.map_or(0, |shard| shard.0)]);
                heir.put(&mut out);
            }
            Call::Heirs(heirs) => {
                put_numbers(&mut out, [4, heirs.len() as u64]);
                for (heir, detail) in heirs {
                    heir.put(&mut out);
                    put_bytes(&mut out, detail.as_bytes());
                }
            }
        }
        out.into()
    }

    pub(crate) fn decode(frame: Bytes) -> Option<Self> {
        let reader = &mut Reader::new(frame);
        reader.u8()?;
        Some(match reader.varint()? {
            0 => Call::Order(reader.varint()?, Order::Survey(read_stores(reader)?)),
            1 => Call::Order(reader.varint()?, Order::Apply(ShardId(reader.varint()?))),
            2 => Call::Order(reader.varint()?, Order::Discard(ShardId(reader.varint()?))),
            3 => {
                let ballot = reader.varint()?;
                let from = Some(ShardId(reader.varint()?)).filter(|shard| shard.0 > 0);
                Call::Order(ballot, Order::Cut(from, ShardDescriptor::read(reader)?))
            }
            4 => Call::Heirs(many(reader, |it| {
                Some((ShardDescriptor::read(it)?, read_text(it)?))
            })?),
            _ => return None,
        })
    }
}

pub(crate) fn encode_answer(answer: &Result<Inventory>) -> Bytes {
    let mut out = vec![u8::from(answer.is_ok())];
    match answer {
        Err(error) => put_bytes(&mut out, error.message.as_bytes()),
        Ok(inventory) => {
            put_numbers(
                &mut out,
                [inventory.generation, inventory.hears.len() as u64],
            );
            put_numbers(&mut out, inventory.hears.iter().map(|store| store.0));
            put_varint(&mut out, inventory.replicas.len() as u64);
            for it in &inventory.replicas {
                it.descriptor.put(&mut out);
                it.membership.put(&mut out);
                out.extend([it.is_whole, it.leads, it.has_unapplied].map(u8::from));
                put_numbers(
                    &mut out,
                    [it.id, it.term, it.applied.index, it.applied.term],
                );
                put_numbers(&mut out, [it.last.index, it.last.term, it.commit_ts.0]);
            }
        }
    }
    out.into()
}

/// The inventory, or why the order was refused. `None`: malformed.
pub(crate) fn decode_answer(frame: Bytes) -> Option<std::result::Result<Inventory, String>> {
    let reader = &mut Reader::new(frame);
    Some(match reader.u8()? {
        0 => Err(read_text(reader)?),
        _ => Ok(Inventory {
            generation: reader.varint()?,
            hears: read_stores(reader)?,
            replicas: many(reader, read_held)?,
        }),
    })
}

fn read_held(reader: &mut Reader) -> Option<Held> {
    Some(Held {
        descriptor: ShardDescriptor::read(reader)?,
        membership: Membership::read(reader)?,
        is_whole: reader.u8()? == 1,
        leads: reader.u8()? == 1,
        has_unapplied: reader.u8()? == 1,
        id: reader.varint()?,
        term: reader.varint()?,
        applied: Position {
            index: reader.varint()?,
            term: reader.varint()?,
        },
        last: Position {
            index: reader.varint()?,
            term: reader.varint()?,
        },
        commit_ts: Timestamp(reader.varint()?),
    })
}

fn put_numbers(out: &mut Vec<u8>, numbers: impl IntoIterator<Item = u64>) {
    for number in numbers {
        put_varint(out, number);
    }
}

fn read_stores(reader: &mut Reader) -> Option<Vec<StoreId>> {
    many(reader, |it| it.varint().map(StoreId))
}

fn read_text(reader: &mut Reader) -> Option<String> {
    String::from_utf8(reader.bytes()?.to_vec()).ok()
}

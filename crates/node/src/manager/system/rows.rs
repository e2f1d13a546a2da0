//! The rows of nodes, moves, events and borders, and their bytes.

use bytes::Bytes;
use membership::service::Intent;
use types::codec::{Reader, put_bytes, put_varint};
use types::{StoreId, Timestamp};

/// What a node says of itself when it joins and when it starts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Addresses {
    /// `host:port` for other nodes.
    pub rpc: String,
    /// `host:port` for PostgreSQL clients.
    pub sql: String,
    /// `host:port` of metrics and health; empty: none.
    pub http: String,
    /// Such as `region=eu,zone=eu-1`.
    pub locality: String,
    /// Of the program.
    pub version: String,
}

/// A node as the cluster remembers it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeRow {
    pub store: StoreId,
    pub intent: Intent,
    pub addresses: Addresses,
}

impl Addresses {
    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        for text in [
            &self.rpc,
            &self.sql,
            &self.http,
            &self.locality,
            &self.version,
        ] {
            put_bytes(out, text.as_bytes());
        }
    }

    pub(crate) fn read(reader: &mut Reader) -> Option<Self> {
        let mut text = || String::from_utf8(reader.bytes()?.to_vec()).ok();
        Some(Addresses {
            rpc: text()?,
            sql: text()?,
            http: text()?,
            locality: text()?,
            version: text()?,
        })
    }
}

pub(crate) fn intent_number(intent: Intent) -> u8 {
    match intent {
        Intent::Serve => 0,
        Intent::Drain => 1,
        Intent::Decommission => 2,
        Intent::Gone => 3,
    }
}

pub(crate) fn intent_of(number: u8) -> Option<Intent> {
    let all = [
        Intent::Serve,
        Intent::Drain,
        Intent::Decommission,
        Intent::Gone,
    ];
    all.get(usize::from(number)).copied()
}

impl NodeRow {
    /// What a newer program may say and this one does not understand, counts as nowhere.
    pub fn locality(&self) -> types::Locality {
        self.addresses.locality.parse().unwrap_or_default()
    }

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        put_varint(out, self.store.0);
        out.push(intent_number(self.intent));
        self.addresses.put(out);
    }

    pub(crate) fn read(reader: &mut Reader) -> Option<Self> {
        Some(NodeRow {
            store: StoreId(reader.varint()?),
            intent: intent_of(reader.u8()?)?,
            addresses: Addresses::read(reader)?,
        })
    }
}

/// A move that the manager has decided.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MoveRow {
    pub number: u64,
    pub shard: u64,
    /// Such as `add replica on 3`.
    pub what: String,
    pub reason: String,
    /// `running`, `done`, or why it failed.
    pub state: String,
    pub begun: Timestamp,
    pub ended: Option<Timestamp>,
}

impl MoveRow {
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        put_varint(out, self.number);
        put_varint(out, self.shard);
        for text in [&self.what, &self.reason, &self.state] {
            put_bytes(out, text.as_bytes());
        }
        put_varint(out, self.begun.0);
        put_varint(out, self.ended.unwrap_or_default().0);
    }

    pub(super) fn read(reader: &mut Reader) -> Option<Self> {
        let number = reader.varint()?;
        let shard = reader.varint()?;
        let mut text = || String::from_utf8(reader.bytes()?.to_vec()).ok();
        let (what, reason, state) = (text()?, text()?, text()?);
        Some(MoveRow {
            number,
            shard,
            what,
            reason,
            state,
            begun: Timestamp(reader.varint()?),
            ended: Some(Timestamp(reader.varint()?)).filter(|at| *at > Timestamp::ZERO),
        })
    }
}

/// Something that happened to a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventRow {
    pub number: u64,
    pub at: Timestamp,
    pub store: u64,
    /// The name of the state that the node is in now, or what else happened.
    pub event: String,
    pub detail: String,
}

impl EventRow {
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        for number in [self.number, self.at.0, self.store] {
            put_varint(out, number);
        }
        for text in [&self.event, &self.detail] {
            put_bytes(out, text.as_bytes());
        }
    }

    pub(super) fn read(reader: &mut Reader) -> Option<Self> {
        let (number, at, store) = (reader.varint()?, reader.varint()?, reader.varint()?);
        let mut text = || String::from_utf8(reader.bytes()?.to_vec()).ok();
        Some(EventRow {
            number,
            at: Timestamp(at),
            store,
            event: text()?,
            detail: text()?,
        })
    }
}

/// A key at which a shard begins and need not: see `borders`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BorderRow {
    pub(crate) at: Bytes,
    pub(crate) cause: Cause,
}

/// Why a border may go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// It stands as long as its neighbours are large.
    Size = 0,
    /// All rows that the shard had are gone.
    Emptied = 1,
    /// It was made for load.
    Load = 2,
}

impl BorderRow {
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        put_bytes(out, &self.at);
        out.push(self.cause as u8);
    }

    pub(super) fn read(reader: &mut Reader) -> Option<Self> {
        Some(BorderRow {
            at: reader.bytes()?,
            cause: *[Cause::Size, Cause::Emptied, Cause::Load].get(usize::from(reader.u8()?))?,
        })
    }
}

//! The last command of a lease that is handed over: see `replica/carrying.rs`.

use super::stages::{put_locks, read_locks};
use super::{CommitName, HANDOVER};
use sharding::ShardId;
use txn::shard_server::LeaseId;
use txn::{CarriedLocks, TxnId};
use types::codec::{Reader, put_bytes, put_varint};
use types::{StoreId, Timestamp};

/// What a lease holder had in its memory only. It changes no data, and counts for the very next lease alone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Handover {
    pub lease: LeaseId,
    /// No commit above this counts against SERIALIZABLE transactions. [`Timestamp::MAX`]: that is not known.
    pub serial_since: Timestamp,
    /// Prepares without an outcome that do not count against them either.
    pub lower_prepares: Vec<CommitName>,
    pub holders: Vec<LockHolder>,
}

/// A transaction whose locks are carried.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockHolder {
    pub txn: TxnId,
    pub gateway: StoreId,
    pub locks: CarriedLocks,
}

impl Handover {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = vec![HANDOVER];
        for number in [self.lease.group.0, self.lease.term, self.lease.confirmed] {
            put_varint(&mut out, number);
        }
        out.extend_from_slice(&self.serial_since.0.to_le_bytes());
        put_varint(&mut out, self.lower_prepares.len() as u64);
        self.lower_prepares.iter().for_each(|it| it.put(&mut out));
        put_varint(&mut out, self.holders.len() as u64);
        self.holders.iter().for_each(|it| it.put(&mut out));
        out
    }

    pub(super) fn read(reader: &mut Reader) -> Option<Self> {
        Some(Handover {
            lease: LeaseId {
                group: ShardId(reader.varint()?),
                term: reader.varint()?,
                confirmed: reader.varint()?,
            },
            serial_since: Timestamp(reader.u64()?),
            lower_prepares: list(reader, CommitName::read)?,
            holders: list(reader, LockHolder::read)?,
        })
    }
}

impl LockHolder {
    fn put(&self, out: &mut Vec<u8>) {
        CommitName(self.txn.0).put(out);
        put_varint(out, self.gateway.0);
        put_locks(out, &self.locks.single);
        put_varint(out, self.locks.batches.len() as u64);
        for batch in &self.locks.batches {
            put_varint(out, batch.len() as u64);
            batch.iter().for_each(|key| put_bytes(out, key));
        }
    }

    fn read(reader: &mut Reader) -> Option<Self> {
        Some(LockHolder {
            txn: TxnId(CommitName::read(reader)?.0),
            gateway: StoreId(reader.varint()?),
            locks: CarriedLocks {
                single: read_locks(reader)?,
                batches: list(reader, |reader| Some(list(reader, Reader::bytes)?.into()))?,
            },
        })
    }
}

/// Of a wrong count the first item that is missing ends it.
fn list<T>(reader: &mut Reader, read: impl Fn(&mut Reader) -> Option<T>) -> Option<Vec<T>> {
    (0..reader.varint()?).map(|_| read(reader)).collect()
}

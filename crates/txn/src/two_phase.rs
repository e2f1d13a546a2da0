//! `PREPARE TRANSACTION`: a transaction that is neither committed nor rolled back until somebody says so, at any node and at any
//! later time. (Not the prepare of a commit over shards, which readers wait for: decision 34.)
//!
//! ```text
//!   prepare:  lock the record's key ──► each shard logs the transaction's locks as a hold ──► commit the record
//!   finish:   lock the record's key ──► commit its deletion, with the writes or without ──► release the holds
//! ```
//! The *record* is a system row under the transaction's identifier, with further rows for its writes. A *hold* is a set of locks
//! that all replicas of a shard keep in their lock tables (`shard/src/replica/holds.rs`). Readers look at neither.
//!
//! # Why it is right
//! **The locks have no gap.** The record is committed by the transaction itself, after all holds are applied. Like any commit it
//! succeeds only if all locks still stand, so they stood until the holds were there.
//!
//! **Its commit meets no conflict.** Nobody has written what the holds cover, and there are no reads to validate: a SERIALIZABLE
//! transaction that has written is refused. What can fail is what fails for any commit when a lease moves, and is tried again.
//!
//! **It is finished once.** Whoever finishes it deletes the record under its lock, in the same commit as the writes.
//!
//! **No hold stays behind, and none goes early.** A lease holder asks now and then whether its holds have a record
//! ([`crate::gateway::Gateway::is_abandoned`]). If there is none while it has the lock of the record's key, there will be none: who
//! prepares takes that lock before any hold is made.
//!
//! # Rows
//! | index | key | value |
//! | --- | --- | --- |
//! | 1 | identifier | name (16), format, owner, database, time (8), pieces, count, first and last key of each hold |
//! | 2 | name (16), number (4) | a piece of the writes; together: key and optional value of each, in order |
//! | 3 | slot (4) | none: each prepared transaction holds the lock of one, which bounds their number |

use crate::kv::{
    Isolation, Key, LockMode, ReadScope, ScanRequest, Shards, Span, TxnId, WaitPolicy,
};
use crate::{Coordinator, LockedRow, Transaction};
use bytes::Bytes;
use types::codec::{Reader, put_bytes, put_varint};
use types::{Error, Result, SqlState, Timestamp, key};

/// Prepared transactions of a cluster: `max_prepared_transactions`.
pub const MAX_PREPARED: u32 = 1000;
/// Of an identifier, as in PostgreSQL.
pub(crate) const MAX_GID_BYTES: usize = 199;
/// Of the keys and values that a prepared transaction writes. They pass through the system shard, and any one of them must fit into a request.
pub const MAX_WRITE_BYTES: usize = 16 << 20;
/// Its locks at one store. All replicas keep them in memory, and they are one entry of a log.
pub const MAX_LOCKS: usize = 100_000;
/// Bytes of the keys of those.
pub const MAX_LOCK_BYTES: usize = 8 << 20;

const TABLE_ID: u32 = 34;
const RECORDS: u16 = 1;
const PIECES: u16 = 2;
const SLOTS: u16 = 3;
const FORMAT: u8 = 1;

/// Of a page of records.
const PAGE_BYTES: usize = 1 << 20;

/// Asks a store to make holds of all locks that a transaction has there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HoldRequest {
    pub txn: TxnId,
    /// See [`Record::name`].
    pub name: TxnId,
    /// The key of the record. Its lock is left out.
    pub record: Key,
}

/// Who has prepared a transaction, where and when. It means nothing here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    pub owner: u32,
    pub database: u32,
    pub unix_micros: i64,
}

/// What is written down of a prepared transaction, beside its writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// Of its holds. No session has it, so the one that prepared it waits for them as all others do.
    pub name: TxnId,
    pub origin: Origin,
    pub(crate) pieces: u32,
    /// The first and the last key of each hold, as it was made.
    pub(crate) holds: Vec<(Key, Key)>,
}

/// A prepared transaction that nobody else finishes as long as this lives.
pub struct Claim {
    pub record: Record,
    key: Key,
    coordinator: Coordinator,
    txn: Transaction,
}

/// All prepared transactions of the cluster, with their identifiers.
pub async fn all(shards: &dyn Shards) -> Result<Vec<(String, Record)>> {
    let at = shards.read_timestamp(ReadScope::system()).await?;
    let (mut next, mut found) = (Some(records().start), Vec::new());
    while let Some(start) = next {
        let end = records().end;
        let request = ScanRequest {
            span: Span { start, end },
            at,
            reverse: false,
            limit: MAX_PREPARED as usize,
            limit_bytes: PAGE_BYTES,
        };
        let page = shards.scan(request).await?;
        for (key, value, _) in page.rows {
            let gid = String::from_utf8_lossy(&key[key::INDEX_PREFIX_LEN..]);
            found.push((gid.into_owned(), Record::decode(value)?));
        }
        next = page.resume;
    }
    Ok(found)
}

/// The keys of all records.
pub fn records() -> Span {
    let [start, end] = [RECORDS, RECORDS + 1].map(|index| key_in(index, &[]));
    Span { start, end }
}

/// For a store whose rows have been put back in time, and its holds not: the rows to delete of the transaction with this record.
/// None while it has its holds. Otherwise it was finished since, and to commit it again could overwrite later commits.
pub fn rows_if_released(
    key: Key,
    record: Bytes,
    is_held: impl Fn(TxnId, &Key) -> bool,
) -> Result<Vec<Key>> {
    let record = Record::decode(record)?;
    let mut ends = record.holds.iter().flat_map(|(first, last)| [first, last]);
    if ends.all(|end| is_held(record.name, end)) {
        return Ok(Vec::new());
    }
    let pieces = (0..record.pieces).map(|number| piece_key(record.name, number));
    Ok([key].into_iter().chain(pieces).collect())
}

impl Coordinator {
    /// Waits for others who prepare or finish one with this identifier. `None`: there is none.
    pub async fn claim_prepared(&self, gid: &str) -> Result<Option<Claim>> {
        if gid.len() > MAX_GID_BYTES {
            return Ok(None);
        }
        let key = record_key(gid);
        let mut txn = self.begin(Isolation::ReadCommitted, false);
        let Some(row) = lock_record(&mut txn, &key).await? else {
            return Ok(None);
        };
        Ok(Some(Claim {
            record: Record::decode(row)?,
            key,
            coordinator: self.clone(),
            txn,
        }))
    }
}

impl Claim {
    /// Commits it or rolls it back. After an error other than 40003 it is prepared as before.
    pub async fn finish(mut self, commits: bool) -> Result<Timestamp> {
        let (shards, name) = (self.coordinator.shards(), self.record.name);
        let mut writes = Vec::new();
        for number in 0..self.record.pieces {
            let key = piece_key(name, number);
            if commits {
                let piece = shards.get(&key, Timestamp::MAX).await?;
                // They go with the record, and who has lost its lock is not told before the commit.
                writes.extend_from_slice(&piece.ok_or_else(finished_meanwhile)?.0);
            }
            self.txn.delete(key)?;
        }
        let mut reader = Reader::new(writes.into());
        while reader.left() > 0 {
            let key = reader.bytes().ok_or_else(damaged)?;
            match reader.optional_bytes().ok_or_else(damaged)? {
                Some(value) => self.txn.put(key, value)?,
                None => self.txn.delete(key)?,
            }
        }
        self.txn.delete(self.key)?;
        let committed = self.txn.commit().await?;
        shards.release_holds(name, self.record.holds).await;
        Ok(committed.at)
    }
}

impl Record {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = self.name.0.to_le_bytes().to_vec();
        out.push(FORMAT);
        put_varint(&mut out, self.origin.owner.into());
        put_varint(&mut out, self.origin.database.into());
        out.extend_from_slice(&self.origin.unix_micros.to_le_bytes());
        put_varint(&mut out, self.pieces.into());
        put_varint(&mut out, self.holds.len() as u64);
        for (first, last) in &self.holds {
            put_bytes(&mut out, first);
            put_bytes(&mut out, last);
        }
        out
    }

    fn decode(row: Bytes) -> Result<Record> {
        Record::read(&mut Reader::new(row)).ok_or_else(damaged)
    }

    fn read(reader: &mut Reader) -> Option<Record> {
        let number = |reader: &mut Reader| u32::try_from(reader.varint()?).ok();
        let name = TxnId(u128::from(reader.u64()?) | u128::from(reader.u64()?) << 64);
        reader.u8().filter(|format| *format == FORMAT)?;
        Some(Record {
            name,
            origin: Origin {
                owner: number(reader)?,
                database: number(reader)?,
                unix_micros: reader.u64()?.cast_signed(),
            },
            pieces: number(reader)?,
            holds: (0..reader.varint()?)
                .map(|_| Some((reader.bytes()?, reader.bytes()?)))
                .collect::<Option<_>>()?,
        })
    }
}

/// Whether a row is the record of this name, and not that of a later transaction with the same identifier.
pub(crate) fn is_record_of(row: &[u8], name: TxnId) -> bool {
    row.starts_with(&name.0.to_le_bytes())
}

/// The newest record under the key. Nobody keeps the lock for longer than a commit takes.
pub(crate) async fn lock_record(txn: &mut Transaction, key: &[u8]) -> Result<Option<Bytes>> {
    let policy = WaitPolicy::Wait {
        deadline_nanos: None,
    };
    let row = txn.lock_and_get(key, LockMode::Update, policy).await?;
    Ok(match row {
        LockedRow::Unchanged(row) | LockedRow::Changed(row) => row,
        LockedRow::Skipped => None,
    })
}

fn key_in(index: u16, rest: &[u8]) -> Key {
    [&key::index_prefix(TABLE_ID, index), rest].concat().into()
}

pub(crate) fn record_key(gid: &str) -> Key {
    key_in(RECORDS, gid.as_bytes())
}

pub(crate) fn piece_key(name: TxnId, number: u32) -> Key {
    let rest = [&name.0.to_be_bytes()[..], &number.to_be_bytes()].concat();
    key_in(PIECES, &rest)
}

pub(crate) fn slot_key(slot: u32) -> Key {
    key_in(SLOTS, &slot.to_be_bytes())
}

/// 54000, for a transaction beyond one of the limits above.
pub fn too_large(detail: String) -> Error {
    let message = "cannot PREPARE a transaction that is so large";
    Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message).detail(detail)
}

fn finished_meanwhile() -> Error {
    let message = "could not serialize access: the prepared transaction was finished meanwhile";
    Error::new(SqlState::SERIALIZATION_FAILURE, message)
}

fn damaged() -> Error {
    Error::corrupt("the record of a prepared transaction is damaged")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_goes_with_its_writes_if_one_half_of_a_hold_is_released() {
        let (name, key) = (TxnId(7), record_key("gid"));
        let record = Record {
            name,
            origin: Origin {
                owner: 1,
                database: 1,
                unix_micros: 0,
            },
            pieces: 1,
            holds: vec![("a".into(), "a".into()), ("m".into(), "z".into())],
        };
        let without = |lost: &str| {
            rows_if_released(key.clone(), record.encode().into(), |_, it| it != lost).unwrap()
        };
        assert!(without("other").is_empty());
        assert_eq!(without("z"), [key.clone(), piece_key(name, 0)]);
    }
}

//! Where the rows of sagas lie. They are ordinary rows under a data id of their own, so they are transactional, replicated and split
//! like those of tables. Values are JSON.
//!
//! | index | key | value |
//! | --- | --- | --- |
//! | 1 | database, name | the owner, grants and newest version of a definition; without a name only a lock |
//! | 2 | database, name, id | a version |
//! | 3 | database, name, key | the id of the saga that has the key |
//! | 4 | database, queue, since, saga, run | an attempt that a worker may claim |
//! | 5 | database, name | a schedule |
//! | 16 + partition | 0 | the partition's [`crate::jobs::Job`] |
//! | 16 + partition | 1, due time, [`Item`] | one byte if it is due by every clock, else none |
//! | 16 + partition | 2, database, id | a saga |
//! | 16 + partition | 3 | the [`super::floor`] of the entries by due time |

use crate::catalog::descriptor::ObjectId;
use crate::catalog::store::span_of;
use txn::kv::{Key, Span};
use types::{Error, Result, key};

/// The most nodes that run sagas at once. It is a part of the keys, and so cannot change.
pub(crate) const PARTITIONS: usize = 8;

/// Just below that of large objects, with room for their like in between.
pub(crate) const DATA_ID: u32 = key::FIRST_SEPARATE_TABLE_ID - 8;
const REGISTRATIONS: u16 = 1;
const VERSIONS: u16 = 2;
const SAGA_KEYS: u16 = 3;
const QUEUES: u16 = 4;
const SCHEDULES: u16 = 5;
const FIRST_PARTITION: u16 = 16;
const JOB: u8 = 0;
const DUE: u8 = 1;
const SAGAS: u8 = 2;
const FLOOR: u8 = 3;

/// What can be due, with its database.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Item {
    Saga(ObjectId, i64),
    Schedule(ObjectId, String),
}

impl Item {
    pub fn partition(&self) -> usize {
        match self {
            Item::Saga(_, id) => id.rem_euclid(PARTITIONS as i64) as usize,
            Item::Schedule(_, name) => name.bytes().map(usize::from).sum::<usize>() % PARTITIONS,
        }
    }

    pub fn due_key(&self, micros: i64) -> Vec<u8> {
        let (kind, database, rest) = match self {
            Item::Saga(database, id) => (0, database, &id.to_be_bytes()[..]),
            Item::Schedule(database, name) => (1, database, name.as_bytes()),
        };
        let from = due_from(self.partition(), micros);
        [&from[..], &[kind], &database.to_be_bytes(), rest].concat()
    }

    /// The opposite of [`Item::due_key`].
    pub fn of_due_key(key: &[u8]) -> Result<(i64, Item)> {
        let read = || {
            let (micros, rest) = key.get(key::INDEX_PREFIX_LEN + 1..)?.split_first_chunk()?;
            let (kind, rest) = rest.split_first()?;
            let (database, rest) = rest.split_first_chunk()?;
            let database = ObjectId::from_be_bytes(*database);
            let item = match kind {
                0 => Item::Saga(database, i64::from_be_bytes(rest.try_into().ok()?)),
                _ => Item::Schedule(database, String::from_utf8(rest.to_vec()).ok()?),
            };
            Some((i64::from_be_bytes(*micros), item))
        };
        read().ok_or_else(|| Error::corrupt("an entry of due sagas cannot be read"))
    }
}

/// All keys of a partition.
pub(crate) fn partition(partition: usize) -> Span {
    span_of(&in_partition(partition, &[]))
}

/// The row of a partition's job.
pub(crate) fn job(partition: usize) -> Vec<u8> {
    in_partition(partition, &[&[JOB]])
}

pub(super) fn floor(partition: usize) -> Vec<u8> {
    in_partition(partition, &[&[FLOOR]])
}

/// Where a partition's entries of this due time begin.
pub(super) fn due_from(partition: usize, micros: i64) -> Key {
    in_partition(partition, &[&[DUE], &micros.max(0).to_be_bytes()]).into()
}

pub(super) fn saga(database: ObjectId, id: i64) -> Vec<u8> {
    let parts: [&[u8]; 3] = [&[SAGAS], &database.to_be_bytes(), &id.to_be_bytes()];
    in_partition(Item::Saga(database, id).partition(), &parts)
}

/// One span in each partition.
pub(super) fn sagas(database: ObjectId) -> impl Iterator<Item = Span> {
    (0..PARTITIONS).map(move |at| span_of(&in_partition(at, &[&[SAGAS], &database.to_be_bytes()])))
}

/// All rows of sagas, of all databases.
pub(crate) fn all() -> Span {
    span_of(&key::table_prefix(DATA_ID))
}

pub(super) fn registration(database: ObjectId, name: &str) -> Vec<u8> {
    named(REGISTRATIONS, database, name, &[])
}

/// Locked by a transaction that defines a saga, so that no two owners get one queue.
pub(super) fn registry_lock(database: ObjectId) -> Vec<u8> {
    registration(database, "")
}

/// Of one database, or of all.
pub(super) fn registrations(database: Option<ObjectId>) -> Span {
    of_database(REGISTRATIONS, database)
}

pub(super) fn version(database: ObjectId, name: &str, id: ObjectId) -> Vec<u8> {
    named(VERSIONS, database, name, &[&id.to_be_bytes()])
}

pub(super) fn versions(database: ObjectId, name: &str) -> Span {
    span_of(&named(VERSIONS, database, name, &[]))
}

pub(super) fn saga_key(database: ObjectId, name: &str, key: &str) -> Vec<u8> {
    named(SAGA_KEYS, database, name, &[key.as_bytes()])
}

pub(super) fn offer(database: ObjectId, queue: &str, since: i64, id: i64, run: usize) -> Vec<u8> {
    let (since, id, run) = (since.to_be_bytes(), id.to_be_bytes(), run as u16);
    named(QUEUES, database, queue, &[&since, &id, &run.to_be_bytes()])
}

pub(super) fn offers(database: ObjectId, queue: &str) -> Span {
    span_of(&named(QUEUES, database, queue, &[]))
}

pub(super) fn schedule(database: ObjectId, name: &str) -> Vec<u8> {
    named(SCHEDULES, database, name, &[])
}

/// Of one database, or of all.
pub(super) fn schedules(database: Option<ObjectId>) -> Span {
    of_database(SCHEDULES, database)
}

fn in_partition(partition: usize, parts: &[&[u8]]) -> Vec<u8> {
    let mut key = key::index_prefix(DATA_ID, FIRST_PARTITION + partition as u16).to_vec();
    parts.iter().for_each(|part| key.extend_from_slice(part));
    key
}

/// No text holds a zero byte, so one ends the name.
fn named(index: u16, database: ObjectId, name: &str, rest: &[&[u8]]) -> Vec<u8> {
    let prefix = key::index_prefix(DATA_ID, index);
    let mut key = [&prefix[..], &database.to_be_bytes(), name.as_bytes(), &[0]].concat();
    rest.iter().for_each(|part| key.extend_from_slice(part));
    key
}

fn of_database(index: u16, database: Option<ObjectId>) -> Span {
    let mut prefix = key::index_prefix(DATA_ID, index).to_vec();
    prefix.extend(database.iter().flat_map(|it| it.to_be_bytes()));
    span_of(&prefix)
}

//! Recovery from one survivor: the stopped store of a cluster that has lost its majority becomes a cluster of its own (decision 63).
//!
//! # Why it goes back in time
//! The store has a beginning of each shard's log, and these end at different moments. It may have a row without its index entry, or an
//! order without its customer, and a shard that lags looks like one that is idle. So a running store notes its *recovery point*, a
//! timestamp up to which it has all commits of all shards as versions (`point`). A recovery undoes the versions above it, and drops the
//! logs, prepares and parts: none of them has anything at or below it.
//!
//! # What it guarantees
//! - The data is what a snapshot of the old cluster showed at that point.
//! - The store is of a new cluster, so it and the old one's members refuse each other.
//! - From the first write to the last the store does not open, and a recovery that is begun again comes to the same data.
//!
//! # What it does not do
//! It does not put several stores together. It does not bring holds of `PREPARE TRANSACTION` back: a transaction that was finished
//! above the point, and has released one, is rolled back.

mod point;
mod survivor;

pub(crate) use point::{RecoveryPoint, recoverable_shards};
pub use survivor::{Condition, Found, Survivor};

use crate::identity::Identity;
use crate::manager::rows_of_survivor;
use crate::replica_record::{Presence, ReplicaRecord};
use bytes::Bytes;
use consensus::{GroupId, HardState, LogStore, Membership, ORIGIN, ReplicaId};
use shard::{Command, provisional};
use sharding::{Replica, ShardDescriptor};
use std::collections::BTreeSet;
use std::ops::Bound::Unbounded;
use storage::{Engine, Keyspace, WriteBatch, mvcc};
use txn::kv::Write;
use txn::two_phase;
use types::codec::{Reader, seal, unseal};
use types::env::Rng;
use types::{Error, Result, SqlState, Timestamp};

/// While a recovery is under way: to where it goes back.
const BEGUN_KEY: &[u8] = b"srecovering";
/// When the last one ended.
const ENDED_KEY: &[u8] = b"srecovered";

/// Makes the store that was examined the only one of a new cluster. `now` is the wall clock, and `detail` is shown with the event.
/// Fails as [`Survivor::check`] does, before it writes.
pub fn recover(
    engine: &dyn Engine,
    survivor: &Survivor,
    rng: &dyn Rng,
    now: Timestamp,
    detail: &str,
) -> Result<()> {
    let point = survivor.check()?;
    let store = survivor.identity.store;
    let now = now.max(survivor.newest().next());
    let mut kept = WriteBatch::default();
    let cluster = Identity::found(rng).cluster;
    Identity { cluster, store }.put(survivor.version, &mut kept);
    put_timestamp(BEGUN_KEY, point, &mut kept);
    crate::gc::put_swept(crate::gc::swept(engine)?, &mut kept);
    let mut shards = Vec::new();
    for shard in survivor.whole() {
        let alone = ShardDescriptor {
            replicas: vec![Replica::voter(store, shard.next_replica)],
            next_replica: shard.next_replica + 1,
            generation: shard.generation + 1,
            ..shard.clone()
        };
        put_replica(engine, &alone, now, &mut kept)?;
        shards.push(alone);
    }
    replace_records(engine, kept)?;
    let [_, _, parts] = mvcc::replica_ranges(b"", None);
    mvcc::rewrite(engine, parts, |_, _| Ok(None))?;
    mvcc::rewind(engine, point)?;

    let mut batch = WriteBatch::default();
    let rows = rows_of_survivor(engine, store, &shards, now, detail)?;
    mvcc::apply(engine, &mut batch, &rows, now)?;
    mvcc::apply(
        engine,
        &mut batch,
        &released_prepared(engine, &shards)?,
        now,
    )?;
    batch.delete(Keyspace::Raft, BEGUN_KEY);
    put_timestamp(ENDED_KEY, now, &mut batch);
    engine.write(batch)?;
    Ok(engine.sync()?)
}

/// Whether the store's cluster has come of its recovery. Then it is no mistake if members of another one call it.
pub fn was_recovered(engine: &dyn Engine) -> Result<bool> {
    Ok(load_timestamp(engine, ENDED_KEY)?.is_some())
}

/// 55000 if a recovery of the store has begun and not ended.
pub(crate) fn check_ended(engine: &dyn Engine) -> Result<()> {
    match load_timestamp(engine, BEGUN_KEY)? {
        Some(_) => Err(refused("the recovery of this data folder was interrupted")
            .hint("Run `phantomdb cluster recover` again.")),
        None => Ok(()),
    }
}

/// The records of a shard's only replica, whose log is empty and whose commits will lie above `floor`.
fn put_replica(
    engine: &dyn Engine,
    shard: &ShardDescriptor,
    floor: Timestamp,
    batch: &mut WriteBatch,
) -> Result<()> {
    let id = ReplicaId(shard.replicas[0].id);
    let record = ReplicaRecord {
        id,
        presence: Presence::Whole,
        descriptor: shard.clone(),
    };
    record.put(batch);
    let promised = HardState {
        term: ORIGIN.term,
        ..HardState::default()
    };
    let members = Membership::of_voters([id]);
    LogStore::create_split_off(GroupId(shard.id.0), members, promised, floor, batch);
    for state in provisional::states(shard.id, &*engine.snapshot())? {
        // One whose record is undone is released as abandoned.
        if let Command::Hold(hold) = &state {
            provisional::put_state(shard.id, hold.name, state.encode().into(), batch);
        }
    }
    Ok(())
}

/// Deletions of the prepared transactions that the rewind has brought back without their locks.
fn released_prepared(engine: &dyn Engine, shards: &[ShardDescriptor]) -> Result<Vec<Write>> {
    let (snapshot, mut held) = (engine.snapshot(), BTreeSet::new());
    for shard in shards {
        for state in provisional::states(shard.id, &*snapshot)? {
            if let Command::Hold(hold) = state {
                held.extend(hold.locks.into_iter().map(|(key, _)| (hold.name.0, key)));
            }
        }
    }
    let (span, mut deletions) = (two_phase::records(), Vec::new());
    for row in mvcc::Rows::new(&*snapshot, &span.start, &span.end, Timestamp::MAX, false) {
        let (key, record, ..) = row?;
        let keys = two_phase::rows_if_released(key, record, |name, key| {
            held.contains(&(name.0, key.clone()))
        })?;
        deletions.extend(keys.into_iter().map(|key| (key, None)));
    }
    deletions.sort();
    Ok(deletions)
}

/// Writes these records and removes all others: logs, prepares, promises, and what is known of peers.
fn replace_records(engine: &dyn Engine, records: WriteBatch) -> storage::Result<()> {
    let keys: BTreeSet<Bytes> = records.ops.iter().map(|(_, key, _)| key.clone()).collect();
    engine.write(records)?;
    engine.sync()?;
    let all = (Keyspace::Raft, (Unbounded, Unbounded));
    mvcc::rewrite(engine, all, |key, record| {
        Ok(keys.contains(key).then_some(record))
    })
}

fn put_timestamp(key: &'static [u8], at: Timestamp, batch: &mut WriteBatch) {
    let mut record = at.0.to_le_bytes().to_vec();
    seal(&mut record, 0);
    batch.put(Keyspace::Raft, key, record);
}

fn load_timestamp(engine: &dyn Engine, key: &[u8]) -> storage::Result<Option<Timestamp>> {
    let Some(record) = engine.get(Keyspace::Raft, key)? else {
        return Ok(None);
    };
    let damaged =
        || storage::Error::Corrupt(format!("the record {} is damaged", key.escape_ascii()));
    let at = unseal(&record).and_then(|body| Reader::new(body).u64());
    Ok(Some(Timestamp(at.ok_or_else(damaged)?)))
}

fn refused(message: impl Into<String>) -> Error {
    Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message.into())
}

//! The cluster's rows on a store that does not run: see [`crate::recovery`].

use super::{EVENTS, EVENTS_KEPT, FACTOR, MOVES, NEXT_SHARD, NEXT_STORE, NODES, SHARDS};
use super::{EventRow, MoveRow, damaged, encode, key, nodes_here, rows_here};
use bytes::Bytes;
use membership::service::Intent;
use sharding::ShardDescriptor;
use std::collections::BTreeMap;
use storage::{Engine, mvcc};
use txn::kv::Write;
use types::codec::{Reader, put_varint};
use types::{Result, StoreId, Timestamp};

/// The shards as this store's copy of their rows has them.
pub(crate) fn shards_here(engine: &dyn Engine) -> Result<Vec<ShardDescriptor>> {
    rows_here(engine, SHARDS, ShardDescriptor::read)
}

/// What makes them the rows of a cluster that has only this store, with these shards. `detail` is that of the event.
pub(crate) fn rows_of_survivor(
    engine: &dyn Engine,
    store: StoreId,
    shards: &[ShardDescriptor],
    now: Timestamp,
    detail: &str,
) -> Result<Vec<Write>> {
    // The replication factor grows again when nodes join.
    let mut rows = BTreeMap::from([(key(FACTOR, None), None)]);
    let mut set = |index, number, row: Option<Vec<u8>>| {
        rows.insert(key(index, number), row.map(Bytes::from));
    };
    for mut node in nodes_here(engine)? {
        node.intent = match node.store == store {
            true => Intent::Serve,
            false => Intent::Gone,
        };
        set(NODES, Some(node.store.0), Some(encode(|out| node.put(out))));
    }
    // Splits and merges are not undone with their rows.
    for shard in shards_here(engine)? {
        set(SHARDS, Some(shard.id.0), None);
    }
    for shard in shards {
        set(SHARDS, Some(shard.id.0), Some(encode(|out| shard.put(out))));
    }
    let last_shard = shards.iter().map(|shard| shard.id.0).max().unwrap_or(0);
    for (index, last) in [(NEXT_SHARD, last_shard), (NEXT_STORE, store.0)] {
        set(index, None, Some(counter_above(engine, index, last)?));
    }
    for mut row in rows_here(engine, MOVES, MoveRow::read)? {
        if row.ended.is_none() {
            row.state = "cancelled: the cluster was recovered".to_owned();
            row.ended = Some(now);
            set(MOVES, Some(row.number), Some(encode(|out| row.put(out))));
        }
    }
    let events = rows_here(engine, EVENTS, EventRow::read)?;
    let event = EventRow {
        number: events.last().map_or(1, |last| last.number + 1),
        at: now,
        store: store.0,
        event: "recovered".to_owned(),
        detail: detail.to_owned(),
    };
    set(
        EVENTS,
        Some(event.number),
        Some(encode(|out| event.put(out))),
    );
    if let Some(old) = event.number.checked_sub(EVENTS_KEPT) {
        set(EVENTS, Some(old), None);
    }
    Ok(rows.into_iter().collect())
}

/// The row that says the next name, raised above `last` if need be.
fn counter_above(engine: &dyn Engine, index: u16, last: u64) -> Result<Vec<u8>> {
    let next = match mvcc::get(engine, &key(index, None), Timestamp::MAX)? {
        Some((row, _)) => Reader::new(row).varint().ok_or_else(damaged)?,
        None => 0,
    };
    let mut row = Vec::new();
    put_varint(&mut row, next.max(last + 1));
    Ok(row)
}

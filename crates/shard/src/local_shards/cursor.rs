//! Many reads of one shard at one timestamp, with one look at what is in flight: see [`RowCursor`].
//!
//! A cursor does not know the keys of the commits that were in flight or prepared up to its timestamp when it was opened.
//! Later ones get higher timestamps.
//! So every leaf that the engine gives afterwards is right, as long as the rows are still the replica's. That is checked after each.

use super::{LocalShards, answers};
use crate::replica::Replica;
use sharding::{ShardDescriptor, ShardId};
use std::cell::Cell;
use std::sync::Arc;
use storage::mvcc::{self, LeafSource};
use storage::{Leaf, Place};
use txn::Footprint;
use txn::kv::{RowCursor, Span, Write};
use types::Timestamp;

pub(super) struct Cursor<'s> {
    source: Source<'s>,
    rows: mvcc::Cursor,
    in_flight: Vec<Footprint>,
    /// Each sorted by key.
    prepared: Vec<Arc<[Write]>>,
    /// Of single keys, for the shard's load.
    reads: u64,
}

struct Source<'s> {
    shards: &'s LocalShards,
    replica: Arc<Replica>,
    /// From before the look at its commits.
    descriptor: Arc<ShardDescriptor>,
    at: Timestamp,
    /// A leaf was fetched for the present read. Only then does it count as a request in the shard's load.
    has_moved: Cell<bool>,
}

impl<'s> Cursor<'s> {
    pub(super) fn open(shards: &'s LocalShards, shard: ShardId, at: Timestamp) -> Option<Self> {
        let replica = shards.holder(shard, at).ok()?;
        let descriptor = replica.descriptor();
        let mut in_flight = Vec::new();
        if at > replica.settled_at() {
            shards.may_serve(at).ok()?;
            in_flight = replica.raise_without_waiting(at)?;
        }
        Some(Cursor {
            prepared: replica.prepared_up_to(at)?,
            source: Source {
                shards,
                replica,
                descriptor,
                at,
                has_moved: Cell::new(false),
            },
            rows: mvcc::Cursor::new(at),
            in_flight,
            reads: 0,
        })
    }

    fn is_in_flight(&self, start: &[u8], end: Option<&[u8]>) -> bool {
        let has_key = |writes: &Arc<[Write]>| {
            let next = writes.get(writes.partition_point(|(key, _)| key[..] < *start));
            next.is_some_and(|(key, _)| end.map_or(key[..] == *start, |end| key[..] < *end))
        };
        self.in_flight.iter().any(|it| it.writes(start, end)) || self.prepared.iter().any(has_key)
    }
}

impl LeafSource for Source<'_> {
    fn leaf(&self, index: &[u8], place: Place<'_>) -> Option<Leaf> {
        let leaf = self.shards.engine.leaf(index, place)?;
        self.has_moved.set(true);
        let is_right = self.shards.readable(self.at).is_ok()
            && self.shards.not_cleared(index, self.at).is_ok()
            && answers(&self.replica, self.at)
            && self.replica.is_described_by(&self.descriptor);
        is_right.then_some(leaf)
    }
}

impl RowCursor for Cursor<'_> {
    fn holds(&self, key: &[u8]) -> bool {
        self.source.descriptor.holds(key)
    }

    fn get(&mut self, key: &[u8]) -> Option<Option<&[u8]>> {
        if !self.holds(key) || self.is_in_flight(key, None) {
            return None;
        }
        let value = self.rows.get(&self.source, key)?;
        if self.source.has_moved.take() {
            let load = &self.source.replica.load;
            let bytes = value.map_or(0, <[u8]>::len);
            load.read_in_series(self.source.shards.gateway, key, bytes, self.reads);
            self.reads += 1;
        }
        Some(value)
    }

    fn visit(
        &mut self,
        span: Span,
        reverse: bool,
        show: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Option<Span> {
        let end = self.source.descriptor.end.as_ref();
        if !self.holds(&span.start)
            || end.is_some_and(|end| *end < span.end)
            || self.is_in_flight(&span.start, Some(&span.end))
        {
            return Some(span);
        }
        let (mut rows, mut bytes, mut stop) = (0, 0, None);
        let range = (&span.start[..], &span.end[..]);
        let rest = self.rows.visit(&self.source, range, reverse, |key, value| {
            (rows, bytes) = (rows + 1, bytes + value.len());
            stop = (!show(key, value)).then(|| key.to_vec());
            stop.is_none()
        });
        let border = rest.as_ref().map(|rest| {
            if reverse {
                &rest.end[..]
            } else {
                &rest.start[..]
            }
        });
        let reach = match border.or(stop.as_deref()) {
            Some(border) if reverse => (border, range.1),
            Some(border) => (range.0, border),
            None => range,
        };
        if self.source.has_moved.take() && (rows > 0 || rest.is_none()) {
            let Source {
                replica, shards, ..
            } = &self.source;
            replica.load.scanned(shards.gateway, reach, rows, bytes);
        }
        rest.map(|rest| Span {
            start: rest.start,
            end: rest.end,
        })
    }
}

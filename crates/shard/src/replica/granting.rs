//! The lease holder's side of closed timestamps and standing leases: see [`crate::standing`].

use super::{Body, Replica, Request, State};
use crate::standing::Grants;
use smallvec::SmallVec;
use std::sync::atomic::Ordering;
use txn::kv::Span;
use txn::near::{Closing, FollowRequest};
use txn::shard_server::Failure;
use types::{StoreId, Timestamp};

/// How long no standing lease is granted after one was in the way: longer than the last one lasts.
const WITHHELD_MILLIS: u64 = 2_000;
/// An announcement names up to so many spans, each from one written key to another.
const ANNOUNCED_SPANS: usize = 64;

impl Replica {
    /// See [`txn::shard_server::ShardServer::follow`].
    pub fn close_for(
        &self,
        follower: StoreId,
        request: &FollowRequest,
    ) -> Result<Closing, Failure> {
        let mut state = self.state.lock();
        let (now, lease_end) = (self.shared.time.now(), self.lease_end());
        let is_same = self.descriptor.load().generation == request.generation;
        let Some(lease) = state.lease.filter(|_| now <= lease_end && is_same) else {
            return Err(self.not_holder());
        };
        self.observe(&mut state, now);
        let safe = state.sequencer.safe_timestamp();
        let mut closing = Closing {
            closed: safe.min(state.prepared.settled()).min(now),
            index: self.written_index.load(Ordering::SeqCst),
            tables: Vec::new(),
            until: Grants::until(now, lease_end),
        };
        // The lease of a single voter stands on no support, and so would not keep its next life waiting.
        let may_grant = lease_end < Timestamp::MAX && now > state.withheld_until;
        if request.tables.is_empty() || !may_grant || state.is_changing() {
            return Ok(closing);
        }
        let mut grants = self.shared.grants.lock();
        grants.expire(now);
        self.shared.has_granted.store(true, Ordering::SeqCst);
        for table in &request.tables {
            if self.holds_span(&table.start, &table.end)
                && let Some(since) = grants.grant((follower, table), lease, now, closing.until)
                && since <= closing.closed
            {
                closing.tables.push(table.clone());
            }
        }
        Ok(closing)
    }

    /// Whether another store may hold a standing lease on keys of this shard that was granted here.
    pub fn has_standing_leases(&self) -> bool {
        if !self.shared.has_granted.load(Ordering::SeqCst) {
            return false;
        }
        let descriptor = self.descriptor();
        let overlaps = |table: &Span| {
            let end = descriptor.end.as_ref();
            descriptor.start < table.end && end.is_none_or(|end| table.start < *end)
        };
        let mut grants = self.shared.grants.lock();
        grants.expire(self.shared.time.peek());
        !grants.holders(overlaps).is_empty()
    }

    /// The same for what has to wait until there is none. None is granted or renewed for a while.
    pub fn ends_standing_leases(&self) -> bool {
        self.withhold_standing_leases(&mut self.state.lock())
    }

    pub(super) fn withhold_standing_leases(&self, state: &mut State) -> bool {
        state.withheld_until = self.shared.time.peek().plus_millis(WITHHELD_MILLIS);
        self.has_standing_leases()
    }

    /// The holders of standing leases on keys of a commit that is about to be given its timestamp. That will be above all that they
    /// have answered with, and all that former holders have served.
    pub(super) fn holders_of(
        &self,
        state: &mut State,
        request: &Request,
    ) -> SmallVec<[StoreId; 4]> {
        if !self.shared.has_granted.load(Ordering::SeqCst) {
            return SmallVec::new();
        }
        let mut grants = self.shared.grants.lock();
        grants.expire(self.shared.time.peek());
        let holders = grants.holders(|table| request.writes_into(table));
        // A prepare may keep its gateway's timestamp.
        let floor = match holders.is_empty() {
            true => grants.ended_at(),
            false => self.shared.time.now(),
        };
        drop(grants);
        self.observe(state, floor.min(self.lease_end()));
        holders
    }
}

impl Request {
    /// Whether all of these stores expect it at this timestamp.
    pub(super) fn is_announced(&self, holders: &[StoreId], at: Timestamp) -> bool {
        self.receipts.as_ref().is_some_and(|receipts| {
            let receipts = receipts.lock();
            at <= receipts.not_after && holders.iter().all(|it| receipts.stores.contains(it))
        })
    }

    fn writes_into(&self, span: &Span) -> bool {
        match &self.body {
            Body::Whole(writes) => {
                let first = writes.partition_point(|(key, _)| *key < span.start);
                writes.get(first).is_some_and(|(key, _)| *key < span.end)
            }
            Body::Staged(staged) => staged.first < span.end && span.start <= staged.last,
        }
    }

    /// Spans that hold all keys that it writes.
    pub(crate) fn written_spans(&self) -> Vec<Span> {
        let between = |first: &txn::kv::Key, last: &[u8]| Span {
            start: first.clone(),
            ..Span::of_key(last)
        };
        match &self.body {
            Body::Whole(writes) => writes
                .chunks(writes.len().div_ceil(ANNOUNCED_SPANS).max(1))
                .map(|chunk| between(&chunk[0].0, &chunk[chunk.len() - 1].0))
                .collect(),
            Body::Staged(staged) => vec![between(&staged.first, &staged.last)],
        }
    }
}

//! What the fake stores do with the state that they share.

use super::State;
use crate::Queue;
use crate::kv::{CommitRequest, Committed, Key, Participants, ScanPage, ScanRequest, TxnId, Value};
use crate::shard_server::{Failure, LeaseId, Refusal};
use sharding::{ShardDescriptor, ShardId};
use types::{StoreId, Timestamp};

impl State {
    /// The shard, if `me` holds its lease.
    pub(super) fn held(
        &self,
        me: StoreId,
        shard: ShardId,
    ) -> Result<(ShardDescriptor, LeaseId), Failure> {
        let known = self.shards.iter().find(|known| known.id == shard);
        let Some(known) = known else {
            return Err(self.mismatch());
        };
        match self.leases[&shard] {
            (Some(holder), lease) if holder == me => Ok((known.clone(), lease)),
            (holder, _) => Err(Failure::Refused(Refusal::NotLeaseHolder {
                hint: holder.filter(|_| self.hints),
            })),
        }
    }

    pub(super) fn mismatch(&self) -> Failure {
        Failure::Refused(Refusal::Mismatch {
            newer: self.shards.clone(),
        })
    }

    pub(super) fn holds(
        &self,
        me: StoreId,
        shard: ShardId,
        key: &[u8],
    ) -> Result<LeaseId, Failure> {
        let (known, lease) = self.held(me, shard)?;
        match known.holds(key) {
            true => Ok(lease),
            false => Err(self.mismatch()),
        }
    }

    pub(super) fn visible(&self, key: &[u8], at: Timestamp) -> Option<(Value, Timestamp)> {
        let versions = self.data.get(key)?;
        let (ts, value) = versions.iter().rev().find(|(ts, _)| *ts <= at)?;
        Some((value.clone()?, *ts))
    }

    pub(super) fn observe(&mut self, me: StoreId, seen: Timestamp) {
        let clock = self.clocks.entry(me).or_default();
        if seen != Timestamp::MAX {
            *clock = (*clock).max(seen.0);
        }
    }

    /// Once the first keys of all shares are there, the transaction is committed.
    pub(super) fn prepare(
        &mut self,
        me: StoreId,
        request: &CommitRequest,
        all: &Participants,
        stands: bool,
    ) -> Result<Committed, Failure> {
        if !stands || self.ended.contains_key(&request.txn) {
            return Err(moved());
        }
        self.observe(me, Timestamp(self.clocks[&me] + 1));
        let at = Timestamp(self.clocks[&me]);
        let prepared = self.prepared.entry(request.txn).or_default();
        prepared.at = prepared.at.max(at);
        let first = request.writes[0].0.clone();
        prepared.shares.insert(first, request.writes.clone());
        if (all.spans.iter()).all(|(first, _)| prepared.shares.contains_key(first)) {
            let prepared = self.prepared.remove(&request.txn).expect("it is there");
            for (key, value) in prepared.shares.into_values().flatten() {
                let versions = self.data.entry(key).or_default();
                versions.push((prepared.at, value));
            }
            self.ended.insert(request.txn, Some(prepared.at));
        }
        Ok(Committed {
            at,
            catalog_before: Timestamp::ZERO,
        })
    }

    pub(super) fn unlock_all(&mut self, me: StoreId, txn: TxnId) {
        for ((store, _, _), table) in &mut self.locks {
            if *store == me {
                table.release_all(txn);
            }
        }
        self.wake();
    }

    pub(super) fn waits(&self, me: StoreId, is_asked: impl Fn(TxnId) -> bool) -> Vec<Queue> {
        let tables = self.locks.iter().filter(|((store, _, _), _)| *store == me);
        let queues = tables.map(|(_, table)| table.queues(|_, txn| is_asked(txn)));
        queues.flatten().collect()
    }

    pub(super) fn wake(&mut self) {
        for waker in self.wakers.drain(..) {
            waker.wake();
        }
    }

    pub(super) fn scan(
        &self,
        known: &ShardDescriptor,
        r: &ScanRequest,
    ) -> Result<ScanPage, Failure> {
        let inside =
            r.span.start >= known.start && known.end.as_ref().is_none_or(|end| r.span.end <= *end);
        if !inside {
            return Err(self.mismatch());
        }
        let range = self.data.range(r.span.start.clone()..r.span.end.clone());
        let mut keys: Vec<&Key> = range.map(|(key, _)| key).collect();
        if r.reverse {
            keys.reverse();
        }
        let mut page = ScanPage::default();
        for key in keys {
            let Some((value, at)) = self.visible(key, r.at) else {
                continue;
            };
            if page.rows.len() == r.limit {
                let last = &page.rows[page.rows.len() - 1].0;
                page.resume = Some(match r.reverse {
                    true => last.clone(),
                    false => [&last[..], b"\0"].concat().into(),
                });
                break;
            }
            page.rows.push((key.clone(), value, at));
        }
        Ok(page)
    }
}

pub(super) fn moved() -> Failure {
    Failure::Failed(crate::gateway::commit::locks_lost("They moved."))
}

//! The log's half of a turn: one batch of entries, votes and promises, its sync, and what is said before and after it.

use super::{LogWriter, leads_no_more};
use crate::liveness_record;
use crate::outbox::Sender;
use crate::replica_record::Presence;
use consensus::{ReplicaId, wire};
use membership::liveness;
use shard::seconds;
use sharding::ShardId;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use storage::WriteBatch;
use types::{Error, Result};

enum WriteError {
    /// Nothing is written.
    Refused(storage::Error),
    Failed(Error),
}

/// What is written, and counts after the next sync.
#[derive(Default)]
pub(super) struct Unsynced {
    groups: Vec<ShardId>,
    support: liveness::Effects,
    must_sync: bool,
    bytes: u64,
    /// It has records of the store, beside those of its groups.
    has_records: bool,
}

impl LogWriter {
    /// Carries out what the groups ask for until they are silent, or their sync waits for siblings.
    pub(super) fn write_effects(&mut self, may_wait: bool) -> Result<()> {
        let refused_before = std::mem::take(&mut self.refused_turns);
        loop {
            let refusal = match self.write_batch() {
                Ok(()) => None,
                Err(WriteError::Failed(error)) => return Err(error),
                Err(WriteError::Refused(error)) => Some(error),
            };
            let lacks_siblings = |it: &Unsynced| it.must_sync && self.lacks_siblings(&it.groups);
            if may_wait && refusal.is_none() && self.unsynced.as_ref().is_some_and(lacks_siblings) {
                break;
            }
            // Also before a new start: that takes all that is written for durable.
            let is_silent = !self.sync_written()?;
            if let Some(error) = refusal {
                self.refused_turns = refused_before.saturating_add(1);
                self.start_anew(&error.into())?;
                break;
            }
            if is_silent || self.open_sync.is_some() {
                break;
            }
        }
        self.flush();
        Ok(())
    }

    /// Writes what the groups have, and posts what needs no sync.
    fn write_batch(&mut self) -> std::result::Result<(), WriteError> {
        let readers_until = self.read_leases_end();
        let mut batch = WriteBatch::default();
        let mut must_sync = false;
        let mut busy = Vec::new();
        let mut early = Vec::new();
        for shard in &self.touched {
            let Some(member) = self.members.get_mut(shard) else {
                continue;
            };
            if member.group.has_pending() || !member.group.has_effects() {
                continue;
            }
            member.end_own_read_lease();
            let effects = member.group.effects(&mut batch);
            must_sync |= effects.must_sync;
            if effects.snapshot.is_some() {
                // The rows are in place, and now the log is.
                member.record.presence = Presence::Whole;
                member.drafts = Default::default();
                if let Some(descriptor) = member.arriving.take() {
                    member.record.descriptor = descriptor;
                }
                member.record.put(&mut batch);
                let descriptor = member.record.descriptor.clone();
                self.registry.replicas.describe(&member.replica, descriptor);
                let prepared = shard::provisional::states(*shard, &*self.engine.snapshot())
                    .map_err(|error| WriteError::Failed(error.into()))?;
                let now = self.env.clock.monotonic_nanos();
                member.replica.load_prepared(prepared, now);
                // Those that it was not sent the entries of.
                member.assume_readers(readers_until);
            }
            early.push((*shard, effects.messages));
            busy.push(*shard);
        }
        let support = std::mem::take(&mut self.support);
        if let Some(record) = &support.record {
            liveness_record::put(record, &mut batch);
            must_sync = true;
        }
        let registry = Arc::clone(&self.registry);
        let lives = &registry.lives;
        let met = lives.put(support.record.is_some(), &mut batch);
        must_sync |= met;
        if busy.is_empty() && support.record.is_none() && support.messages.is_empty() && !met {
            return Ok(());
        }
        let bytes = batch.bytes();
        if !batch.is_empty() {
            // Applying writes about as much again.
            batch.promised_bytes = bytes;
            batch.keeps_promise = !self.brings_rows;
            self.engine.write(batch).map_err(|error| match error {
                storage::Error::DiskFull(_) => {
                    if met {
                        lives.put_again();
                    }
                    WriteError::Refused(error)
                }
                error => WriteError::Failed(error.into()),
            })?;
        }
        self.traced.written();
        for (shard, messages) in early {
            self.post(shard, messages);
        }
        let unsynced = self.unsynced.get_or_insert_default();
        unsynced.groups.append(&mut busy);
        unsynced.must_sync |= must_sync;
        unsynced.bytes += bytes;
        unsynced.has_records |= met || support.record.is_some();
        unsynced.support.messages.extend(support.messages);
        if support.record.is_some() {
            unsynced.support.record = support.record;
        }
        Ok(())
    }

    /// Syncs what is written, and lets it count. `false`: there was nothing.
    fn sync_written(&mut self) -> Result<bool> {
        self.siblings.clear();
        let Some(unsynced) = self.unsynced.take() else {
            return Ok(false);
        };
        if unsynced.must_sync {
            // Followers write at the same time.
            self.flush();
            self.sync((!unsynced.has_records).then_some(unsynced.bytes))?;
        }
        if let Some(record) = unsynced.support.record {
            self.registry.lives.asks(record.requested);
            self.liveness.persisted(record);
        }
        for message in unsynced.support.messages {
            self.outbox.liveness(message);
        }
        for shard in unsynced.groups {
            self.after_sync(shard)?;
        }
        Ok(true)
    }

    fn after_sync(&mut self, shard: ShardId) -> Result<()> {
        let Some(member) = self.members.get_mut(&shard) else {
            return Ok(());
        };
        let persisted = member.group.persisted()?;
        self.traced.committed(shard, member.group.committed());
        let applied = member.group.log().applied();
        member.commit_ts = member.commit_ts.max(applied.commit_ts);
        let mut lost = Vec::new();
        let last = persisted.committed.last().map(|it| it.position.index);
        for entry in persisted.committed {
            member.take_committed(entry, &mut lost)?;
        }
        // In other regions reads wait for a follower's apply.
        if let Some(index) = last.filter(|_| !self.registry.is_spread())
            && member.group.is_leader()
            && member.ordinary_work().is_some()
        {
            self.outbox.committed(shard, index);
        }
        if !lost.is_empty() {
            let now = self.env.clock.monotonic_nanos();
            member.replica.proposals_lost(&lost, &leads_no_more(), now);
        }
        self.post(shard, persisted.messages);
        Ok(())
    }

    /// Puts messages of a group into the outbox; a snapshot goes its own way.
    fn post(&mut self, shard: ShardId, messages: Vec<consensus::Message>) {
        let Some(member) = self.members.get(&shard) else {
            return;
        };
        let now = self.env.clock.monotonic_nanos();
        let prompt = (!self.siblings.has_enough_partners(shard)).then_some(&self.prompt);
        let mut full = false;
        for message in messages {
            let Some(to) = member.home(ReplicaId(message.to)) else {
                continue;
            };
            if wire::kind(&message) == wire::Kind::Snapshot {
                let reachable = |store| self.connected.contains(&store);
                let repairs = member.is_repaired_by(ReplicaId(message.to), self.store, reachable);
                self.snapshots.send(shard, to, message, repairs);
                continue;
            }
            let unheard = member.group.matched(ReplicaId(message.to)) == Some(0);
            let can_wait = !unheard
                && wire::brings_entries(&message)
                && member.can_do_without(to, prompt)
                && !self.siblings.is_awaited_at(shard, to);
            full |= if can_wait {
                self.outbox.later(to, shard, message, now)
            } else {
                let start = unheard.then_some(&member.record.descriptor.start);
                self.outbox.raft(to, shard, start, &message)
            };
        }
        if full {
            self.flush();
        }
    }

    fn flush(&mut self) {
        let sender = Sender {
            time: self.clock.peek(),
            wall_millis: self.clock.wall_millis(),
            sync_millis: self.registry.health.sync_millis(),
        };
        self.outbox.flush(&*self.transport, sender);
    }

    /// `entry_bytes`: the batch has nothing but entries, so its sync may stay open (`overlap`).
    fn sync(&mut self, entry_bytes: Option<u64>) -> Result<()> {
        if self.options.skip_sync {
            return Ok(());
        }
        if let Some(bytes) = entry_bytes
            && self.begin_sync(bytes)?
        {
            return Ok(());
        }
        let started = self.env.clock.monotonic_nanos();
        // Whatever a failed sync says of its reason: nobody knows what is on disk now.
        self.engine.sync()?;
        self.note_sync(started);
        Ok(())
    }

    pub(super) fn note_sync(&mut self, started_nanos: u64) {
        let took = self
            .env
            .clock
            .monotonic_nanos()
            .saturating_sub(started_nanos);
        self.metrics.syncs.increment(1);
        self.registry.health.synced(took);
        let syncs = &self.registry.replicas.shared.syncs;
        syncs.fetch_add(1, Ordering::Relaxed);
        self.metrics.sync_seconds.record(seconds(took));
        self.traced.synced();
    }
}

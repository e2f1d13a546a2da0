//! Shards that are taken in by their neighbours, as this store applies it: see `shard/src/replica/merging.rs`.

use super::LogWriter;
use crate::member::{Effect, Union};
use crate::replica_record::{Presence, ReplicaRecord};
use consensus::ReplicaId;
use shard::read_leases::Granted;
use shard::{Command, Outcome, provisional};
use sharding::{ShardDescriptor, ShardId};
use storage::WriteBatch;

impl LogWriter {
    /// Whether a neighbour is taken in by what this shard has to apply.
    pub(super) fn may_unite(&self, shard: ShardId) -> bool {
        self.members.get(&shard).is_some_and(|member| {
            let mut effects = member.committed.iter();
            effects.any(|(_, effect)| matches!(effect, Effect::Absorb(_)))
        })
    }

    /// Whether the next thing that this shard applies is to take in a neighbour that has not applied all that counts of its own
    /// log. That one is told that it is committed, and applies it in the next turn.
    pub(super) fn waits_for_neighbour(&mut self, shard: ShardId) -> bool {
        let Some(member) = self.members.get(&shard) else {
            return false;
        };
        let is_whole = member.record.presence == Presence::Whole;
        let Some((_, Effect::Absorb(union))) = member.committed.front().filter(|_| is_whole) else {
            return false;
        };
        if union.of(&member.record.descriptor).is_none() {
            return false;
        }
        let (right, frozen) = (union.right.id, union.frozen);
        let Some(neighbour) = self.members.get_mut(&right) else {
            return false;
        };
        let applied = neighbour.group.log().applied().position.index;
        let waits = neighbour.record.presence == Presence::Whole
            && applied < frozen.index
            && neighbour.group.learn_position(frozen);
        if waits {
            // They have all ended, or the leader that froze the shard would not have applied that.
            neighbour.readers = Granted::default();
            self.touched.insert(right);
        }
        waits
    }

    /// Whether the next thing that this shard applies is to take in a neighbour whose rows are not all on this store. Then
    /// its own are not either.
    pub(super) fn lacks_rows_of_neighbour(&self, shard: ShardId) -> bool {
        let member = self.members.get(&shard);
        let member = member.filter(|member| member.record.presence == Presence::Whole);
        let Some((_, Effect::Absorb(union))) = member.and_then(|it| it.committed.front()) else {
            return false;
        };
        let is_taken = member.is_some_and(|it| union.of(&it.record.descriptor).is_some());
        let neighbour = self.members.get(&union.right.id);
        let has_all = neighbour.is_some_and(|neighbour| {
            neighbour.record.presence == Presence::Whole
                && neighbour.group.log().applied().position.index >= union.frozen.index
        });
        is_taken && !has_all
    }

    /// The neighbour is no more: its records go, but for what `shard` has to remember.
    pub(super) fn put_union(
        &self,
        shard: ShardId,
        union: &Union,
        batch: &mut WriteBatch,
    ) -> storage::Result<()> {
        let right = union.right.id;
        provisional::take_over(right, shard, &*self.engine, batch)?;
        if let Some(neighbour) = self.members.get(&right) {
            neighbour.group.log().put_removal(batch);
        }
        if let Some(replica) = union.right.replica_on(self.store) {
            ReplicaRecord {
                id: ReplicaId(replica.id),
                presence: Presence::Gone,
                descriptor: union.right.clone(),
            }
            .put(batch);
        }
        Ok(())
    }

    /// The same in memory, once that is written.
    pub(super) fn unite(
        &mut self,
        shard: ShardId,
        union: &Union,
        merged: &ShardDescriptor,
    ) -> storage::Result<()> {
        let right = union.right.id;
        self.clock.observe(union.floor);
        let states = provisional::states(shard, &*self.engine.snapshot())?;
        let outcomes = states.into_iter().filter_map(|state| match state {
            Command::Outcome(outcome) => Some(outcome),
            _ => None,
        });
        let outcomes: Vec<Outcome> = outcomes.collect();
        self.forget_wake(right);
        let neighbour = self.members.remove(&right);
        if let Some(member) = self.members.get_mut(&shard) {
            if let Some(neighbour) = &neighbour {
                member.replica.size.absorb(&neighbour.replica.size);
                member.replica.load.absorb(&neighbour.replica.load);
            }
            // Whoever asks for these keys finds them.
            let merged = merged.clone();
            member.replica.absorb_done(merged, union.floor, outcomes);
        }
        self.registry.replicas.absorbed(right, shard);
        self.revisions.gone(right);
        if let Some(replica) = union.right.replica_on(self.store) {
            self.former.insert(right, ReplicaId(replica.id));
        }
        if let Some(neighbour) = neighbour {
            match neighbour.group.log().applied().position.index >= union.frozen.index {
                true => neighbour.replica.end_absorbed(),
                false => neighbour.replica.loop_ended(),
            }
        }
        tracing::info!(shard = right.0, into = shard.0, "a shard is taken in");
        Ok(())
    }

    /// Replicas here of shards that this one has taken in, as a copy of it says: they were away meanwhile, and go.
    pub(super) fn leave_absorbed(&mut self, newer: &ShardDescriptor) {
        let members = self.members.values();
        let absorbed = members.filter(|it| newer.has_absorbed(&it.record.descriptor));
        let absorbed: Vec<ShardId> = absorbed.map(|it| it.record.descriptor.id).collect();
        for shard in absorbed {
            self.leave(shard);
        }
    }
}

//! The second half of a turn: what is committed is applied, in one batch with the applied positions; then
//! leases are brought up to date and committers are told.
//!
//! When a turn has taken [`TURN_TIME`], the rest is left for the next one.

use super::births::{Changed, changed};
use super::outcomes::{States, write_over};
use super::{LogWriter, Outcome};
use crate::claims::Claims;
use crate::member::{Effect, Member};
use crate::replica_record::{Presence, ReplicaRecord};
use consensus::group::AppliedRecord;
use consensus::log_store::Applied;
use consensus::{Position, ReplicaId};
use shard::read_leases::Granted;
use shard::replica::{PrepareAnswer, not_merged, not_split};
use shard::{Clear, Command, Commit, provisional, seconds};
use sharding::{ShardDescriptor, ShardId};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::mvcc::{self, Applier, SizeChange};
use storage::{Engine, Keyspace, WriteBatch};
use types::Timestamp;

/// How long half a turn goes on applying: a part of the time in which heartbeats must be answered.
const TURN_TIME: Duration = Duration::from_millis(50);

impl LogWriter {
    pub(super) fn apply(&mut self, outcome: &mut Outcome) {
        if outcome.blocked || outcome.failure.is_some() {
            return;
        }
        let started = self.env.clock.monotonic_nanos();
        let applied = self.write_applied_within(started);
        // A sync is still open if the apply has failed, or had to wait.
        match self.end_sync().and(applied) {
            Ok(false) => {}
            Ok(true) => {
                let took = self.env.clock.monotonic_nanos().saturating_sub(started);
                self.metrics.apply_seconds.record(seconds(took));
                self.look_at_orders();
            }
            Err(storage::Error::DiskFull(_)) => {
                outcome.blocked = true;
                return;
            }
            Err(error) => {
                outcome.failure = Some(error.into());
                return;
            }
        }
        self.finish_turn();
    }

    /// Applies until nothing is left or it is enough for one turn. `false`: there was nothing to apply.
    fn write_applied_within(&mut self, started_nanos: u64) -> storage::Result<bool> {
        let mut any = false;
        while self.write_applied()? {
            any = true;
            let now = self.env.clock.monotonic_nanos();
            let took = Duration::from_nanos(now.saturating_sub(started_nanos));
            if took >= TURN_TIME && !self.recovering {
                break;
            }
        }
        self.reclaim_parts()?;
        self.cleared.reclaim(&*self.engine)?;
        Ok(any)
    }

    /// One batch. `false`: there was nothing to apply.
    fn write_applied(&mut self) -> storage::Result<bool> {
        let mut batch = WriteBatch::default();
        let mut written: Vec<Written> = Vec::new();
        let mut damaged = Vec::new();
        let mut found = false;
        let now = self.clock.peek();
        self.choose_resolver(now);
        for shard in self.touched.clone() {
            // In a batch of its own: the neighbour's records go with it.
            let unites = self.may_unite(shard);
            if unites && (!written.is_empty() || self.waits_for_neighbour(shard)) {
                continue;
            }
            let lacks_rows = self.lacks_rows_of_neighbour(shard);
            self.await_draft(shard);
            let Some(member) = self.members.get_mut(&shard) else {
                continue;
            };
            let Some(position) = member.committed_to.filter(|_| member.has_to_apply(now)) else {
                continue;
            };
            found = true;
            let next = member.committed.front().map(|(_, effect)| effect);
            self.reclaims |= matches!(next, Some(Effect::Resolve(_) | Effect::Abandon(_)));
            if let Some(Effect::Clear(clear)) = next {
                let point = &self.registry.recovery_point;
                point.give_up_below(&*self.engine, clear.dropped)?;
            }
            // Each takes about as long as a batch may.
            if matches!(next, Some(Effect::Resolve(_))) && self.resolver != Some(shard) {
                continue;
            }
            if lacks_rows {
                member.record.presence = Presence::Damaged;
                damaged.push((shard, "its neighbour's rows are not here".to_owned()));
            }
            let writes = self.options.batch_writes;
            let all = member.committed.len();
            let mut effects = member.committed.iter();
            // Of a damaged replica nothing is applied, but what follows a read lease has to wait as well.
            let lease = effects.position(|(_, effect)| matches!(effect, Effect::ReadLease(_)));
            let mut count = lease.map_or(all, |at| at + 1);
            let mut size_change = SizeChange::default();
            if member.record.presence != Presence::Damaged {
                let before = batch.ops.len();
                match apply_effects(&self.engine, &mut batch, shard, member, writes) {
                    Err(storage::Error::Corrupt(what)) if !member.is_alone() => {
                        // What it has written of this so far harms nobody: its rows are worth nothing now.
                        batch.ops.truncate(before);
                        member.record.presence = Presence::Damaged;
                        damaged.push((shard, what));
                    }
                    applied => (count, size_change) = applied?,
                }
            }
            let position = match member.committed.get(count.wrapping_sub(1)) {
                // What follows it may have to wait, also what has no effect.
                Some((position, Effect::ReadLease(_))) => *position,
                _ if count == all => position,
                Some((position, _)) => *position,
                // Nothing yet.
                None => continue,
            };
            let done = member.committed.range(..count);
            let newest = done.clone().filter_map(|(_, effect)| match effect {
                Effect::Write(command) => Some(command.commit_ts),
                Effect::Resolve(resolve) => Some(resolve.commit_ts),
                Effect::Clear(clear) => Some(clear.commit_ts),
                Effect::Prepare(prepare, _) => Some(prepare.at),
                Effect::Outcome(outcome, _) => outcome.commit_ts,
                Effect::Absorb(union) => Some(union.floor),
                _ => None,
            });
            let commit_ts = member.commit_ts.max(newest.max().unwrap_or_default());
            let applied = Applied {
                position,
                commit_ts,
            };
            let changed = changed(&member.record.descriptor, done.map(|(_, effect)| effect));
            if changed.is_none() && member.record.presence == Presence::Damaged {
                // With every position that has no rows, whatever became of the batch that said so first.
                member.record.put(&mut batch);
            }
            if let Some(changed) = &changed {
                after(&member.record, &changed.descriptor).put(&mut batch);
                self.put_births(shard, &changed.births, &mut batch)?;
                for union in &changed.unions {
                    self.put_union(shard, union, &mut batch)?;
                }
            }
            let Some(member) = self.members.get_mut(&shard) else {
                continue;
            };
            let record = member.group.put_applied(applied, &mut batch)?;
            written.push(Written {
                shard,
                count,
                record,
                changed,
                size_change,
            });
            self.metrics.applied_index.set(position.index as f64);
            self.metrics
                .log_bytes
                .set(member.group.log().bytes() as f64);
            if unites {
                break;
            }
        }
        if !written.is_empty() {
            write_promised(&*self.engine, batch)?;
        }
        // Commits are acknowledged below: see `overlap`.
        self.end_sync()?;
        for (shard, what) in damaged {
            self.set_damaged(shard, &what);
        }
        self.take_effect(written)?;
        Ok(found)
    }

    /// What was written counts.
    fn take_effect(&mut self, written: Vec<Written>) -> storage::Result<()> {
        let now = self.env.clock.monotonic_nanos();
        let mut answers = Vec::new();
        for Written {
            shard,
            count,
            record,
            changed,
            size_change,
        } in written
        {
            // Before a split divides it.
            if let Some(member) = self.members.get(&shard) {
                member.replica.size.change(size_change);
            }
            // Before the left shards hold less: who is sent on finds the right ones.
            for birth in changed.iter().flat_map(|changed| &changed.births) {
                self.clock.observe(birth.floor);
                self.bring_to_life(shard, birth)?;
            }
            if let Some(changed) = &changed {
                for union in &changed.unions {
                    self.unite(shard, union, &changed.descriptor)?;
                }
            }
            if let Some(member) = self.members.get_mut(&shard) {
                member.commit_ts = member.commit_ts.max(record.commit_ts());
                self.clock.observe(member.commit_ts);
                let newest = &self.registry.replicas.shared.newest_commit;
                newest.fetch_max(member.commit_ts.0, Ordering::SeqCst);
                member.group.applied(record);
                member.replica.written_up_to(record.position().index);
                if let Some((_, Effect::Clear(clear))) = member.committed.front()
                    && member.record.presence == Presence::Whole
                {
                    self.cleared.add(clear);
                }
                self.traced.answered(shard, record.position().index);
                let done = finish(member, count, changed, now, &mut answers);
                if self.options.skip_readers {
                    member.readers = Granted::default();
                }
                if member.committed_to == Some(record.position()) {
                    member.committed_to = None;
                }
                member.replica.complete(&done, now);
            }
            self.ask_for_support(shard);
        }
        self.answer_prepares(answers);
        Ok(())
    }

    pub(super) fn refresh_lease_ends(&mut self) {
        if self.lease_ends.refresh(&self.liveness) {
            // Leases stand on it, and so does who may be elected.
            let concerned = self.members.iter().filter(|(_, member)| !member.is_alone());
            self.touched.extend(concerned.map(|(shard, _)| *shard));
        }
    }

    /// Leases, who leads, what is to be done when; then the turn's replicas are silent.
    fn finish_turn(&mut self) {
        self.refresh_lease_ends();
        for shard in std::mem::take(&mut self.touched) {
            let Some(member) = self.members.get_mut(&shard) else {
                continue;
            };
            if member.record.presence == Presence::Leaving {
                self.remove_member(shard);
                continue;
            }
            let clock = &self.clock;
            let (liveness, ends) = (&self.liveness, &mut self.lease_ends);
            let was_left = member.left.is_some();
            let proposed = member.update_lease(liveness, ends, clock);
            if was_left && member.left.is_none() {
                let claims = Claims {
                    replica: Arc::clone(&member.replica),
                    term: member.group.term(),
                    patience: self.options.patience,
                };
                claims.start(&self.registry, &self.env);
            }
            let leader = member.leader_store();
            member.replica.set_leader(leader);
            if let Some(leader) = leader
                && let Some(before) = member.last_leader.replace(leader)
                && ![leader, self.store].contains(&before)
                && self.liveness.supports(before).is_none()
            {
                self.registry.deposed.add(before);
            }
            member.replica.set_peers(!member.is_alone());
            let applied = member.group.log().applied().position.index;
            let whole = (member.record.presence == Presence::Whole).then_some(applied);
            member.replica.written_up_to(applied);
            member.replica.applied_up_to(whole, member.commit_ts);
            self.registry.replicas.stirred(&member.replica);
            let outline = member.outline();
            if member.outline_reported != Some(outline) {
                member.outline_reported = Some(outline);
                member.revision = self.revisions.next();
            }
            self.resume_transfer(shard);
            self.hand_over(shard);
            self.plan_wake(shard);
            // After the plan, and by a time of its own: a read lease that ends in between would be waited for by neither.
            let now = self.clock.peek();
            let has_work = |it: &mut Box<Member>| it.group.has_effects() || it.has_to_apply(now);
            if proposed || self.members.get_mut(&shard).is_some_and(has_work) {
                // The next turn goes on; the driver asks `is_busy`.
                self.touched.insert(shard);
            }
        }
    }

    /// Whether a turn without work would do something.
    pub(super) fn is_busy(&self) -> bool {
        !self.touched.is_empty() || self.early.has_due()
    }
}

/// A shard's effects that are written and are to count.
struct Written {
    shard: ShardId,
    /// So many.
    count: usize,
    record: AppliedRecord,
    changed: Option<Changed>,
    size_change: SizeChange,
}

/// Hands the first `count` effects over, which are applied. Returns the commits among them, in timestamp order.
fn finish(
    member: &mut Member,
    count: usize,
    changed: Option<Changed>,
    now_nanos: u64,
    answers: &mut Vec<PrepareAnswer>,
) -> Vec<Timestamp> {
    let mut done = Vec::with_capacity(count);
    let mut splits = 0;
    for (position, effect) in member.committed.drain(..count) {
        let name = match &effect {
            Effect::Write(commit) => commit.name,
            _ => None,
        };
        let before = done.len();
        match effect {
            Effect::Write(command) => {
                count_commit(&member.replica, &command);
                done.push(command.commit_ts);
            }
            Effect::Part(staged) => {
                member.replica.load.wrote_part(&staged.part);
                member.replica.part_applied(&staged);
            }
            Effect::Resolve(resolve) => member.replica.resolve_applied(&resolve),
            Effect::Abandon(name) => member.replica.abandon_applied(name),
            Effect::Split(_) => splits += 1,
            Effect::ReadLease(lease) => {
                let holds = lease.holders.contains(&member.record.id)
                    && member.record.presence == Presence::Whole
                    && member.group.last_index() == position.index;
                let others = lease.holders.iter().copied();
                let others: Vec<_> = others.filter(|id| *id != member.record.id).collect();
                member.readers.grant(&others, position.index, lease.until);
                member
                    .replica
                    .read_lease_applied(&lease, position.index, holds);
            }
            Effect::Prepare(prepare, record) => {
                let bytes = record.len() as u64;
                member.replica.load.wrote(&prepare.writes, bytes);
                answers.extend(member.replica.prepare_applied(&prepare, now_nanos));
            }
            Effect::Outcome(outcome, _) => {
                member.drafts.drop_of(outcome.name);
                member.replica.outcome_applied(&outcome);
            }
            Effect::Hold(hold, _) => member.replica.hold_applied(*hold, now_nanos),
            Effect::Forget(names) => member.replica.outcomes_forgotten(&names),
            Effect::Freeze(generation, _) => {
                member
                    .replica
                    .freeze_applied(generation, position, now_nanos);
            }
            Effect::Thaw(generation) => member.replica.thawed(generation),
            Effect::Clear(clear) => done.push(clear.commit_ts),
            Effect::Absorb(_) => {
                // Of one that was taken in that is known already.
                let error = not_merged(member.replica.shard, "it has changed meanwhile");
                member.replica.absorb_failed(&error);
            }
            Effect::Members(_) | Effect::Renounce(_) => {}
        }
        if let Some(at) = done.get(before) {
            member.replica.commit_applied(name, *at);
        }
    }
    if let Some(Changed {
        descriptor, births, ..
    }) = changed
    {
        member.record = after(&member.record, &descriptor);
        let is_member = |id: ReplicaId| descriptor.replicas.iter().any(|it| it.id == id.0);
        member.readers.keep_members(is_member);
        match births.is_empty() {
            true => member.replica.set_descriptor(descriptor),
            false => member.replica.split_done(descriptor),
        }
        splits -= births.len();
    }
    if splits > 0 {
        let error = not_split(member.replica.shard, "its descriptor has changed meanwhile");
        member.replica.split_failed(&error);
    }
    done
}

/// What a commit adds to the load of its replica.
fn count_commit(replica: &shard::Replica, commit: &Commit) {
    let rows = commit.writes.iter();
    let bytes = rows.filter_map(|(key, value)| Some(key.len() + value.as_ref()?.len()));
    replica
        .load
        .wrote(&commit.writes, bytes.sum::<usize>() as u64);
}

/// The record once the shard is what `descriptor` says.
fn after(record: &ReplicaRecord, descriptor: &ShardDescriptor) -> ReplicaRecord {
    let stays = descriptor.replicas.iter().any(|r| r.id == record.id.0);
    ReplicaRecord {
        id: record.id,
        presence: match stays {
            true => record.presence,
            false => Presence::Leaving,
        },
        descriptor: descriptor.clone(),
    }
}

/// What a shard's effects change, into the batch: as many of them as go together, or one that goes apart. Returns how many,
/// and what they do to its size.
fn apply_effects(
    shared_engine: &Arc<dyn Engine>,
    batch: &mut WriteBatch,
    shard: ShardId,
    member: &mut Member,
    batch_writes: usize,
) -> storage::Result<(usize, SizeChange)> {
    let (engine, effects) = (&**shared_engine, member.committed.make_contiguous());
    let together = effects.iter().position(|(_, effect)| effect.is_apart());
    let together = together.unwrap_or(effects.len());
    let mut states = States::new(engine, &member.replica, &member.record.descriptor);
    if together > 0 || effects.is_empty() {
        let effects = &effects[..together];
        let change = apply_commands(engine, batch, shard, effects, batch_writes, &mut states)?;
        states.write(batch);
        return Ok((together, change));
    }
    let mut change = SizeChange::default();
    match &effects[0].1 {
        Effect::Resolve(resolve) => {
            let resolve = resolve.clone();
            super::parts::resolve(shared_engine, batch, member, &resolve)?;
        }
        Effect::Abandon(name) => provisional::abandon(shard, *name, engine, batch)?,
        Effect::Outcome(outcome, _) => change = states.end_apart(outcome, batch)?,
        Effect::Clear(clear) => {
            member.drafts.drop_cleared(clear);
            member.replica.note_cleared(&clear.start, clear.dropped);
            change.freed = remove_span(engine, batch, clear, batch_writes)?;
        }
        Effect::Hold(hold, record) => {
            provisional::put_state(shard, hold.name, record.clone(), batch);
        }
        Effect::Freeze(_, record) => {
            provisional::put_state(shard, provisional::FROZEN, record.clone(), batch);
        }
        Effect::Thaw(generation) => {
            let state = provisional::load_state(shard, provisional::FROZEN, engine)?;
            if state == Some(Command::Freeze(*generation)) {
                provisional::remove_state(shard, provisional::FROZEN, batch);
            }
        }
        _ => {}
    }
    Ok((1, change))
}

/// All versions of all keys of a span, in pieces. Returns the size of its rows.
fn remove_span(
    engine: &dyn Engine,
    batch: &mut WriteBatch,
    clear: &Clear,
    batch_writes: usize,
) -> storage::Result<u64> {
    let snapshot = engine.snapshot();
    let (mut piece, mut bytes) = (WriteBatch::default(), 0);
    for (keyspace, range) in mvcc::span_ranges(&clear.start, Some(&clear.end)) {
        for pair in snapshot.scan(keyspace, range, false) {
            let (key, value) = pair?;
            if keyspace == Keyspace::Data {
                bytes += mvcc::row_bytes(&key, &value);
            }
            piece.delete(keyspace, key);
            if piece.ops.len() >= batch_writes {
                write_promised(engine, std::mem::take(&mut piece))?;
            }
        }
    }
    batch.ops.append(&mut piece.ops);
    Ok(bytes)
}

/// Small commits together, a large one in pieces.
fn apply_commands<'a>(
    engine: &dyn Engine,
    batch: &mut WriteBatch,
    shard: ShardId,
    effects: &'a [(Position, Effect)],
    batch_writes: usize,
    states: &mut States<'a>,
) -> storage::Result<SizeChange> {
    let mut change = SizeChange::default();
    let small = batch_writes.saturating_mul(2);
    let is_large = |(_, effect): &(Position, Effect)| match effect {
        Effect::Write(command) => command.writes.len() > small,
        _ => false,
    };
    // What the batch has so far is of other shards.
    let mut others = batch.ops.len();
    for group in effects.chunk_by(|a, b| !is_large(a) && !is_large(b)) {
        match group {
            [(_, Effect::Write(command))] if is_large(&group[0]) => {
                for part in command.writes.chunks(batch_writes) {
                    if !batch.is_empty() {
                        write_promised(engine, std::mem::take(batch))?;
                        others = 0;
                    }
                    change += mvcc::apply_sorted(engine, batch, part, command.commit_ts)?;
                }
            }
            _ => {
                let mut applier = Applier::behind(engine, batch, others);
                for (_, effect) in group {
                    match effect {
                        Effect::Write(command) => {
                            apply_commit(command, &mut applier)?;
                        }
                        Effect::Part(staged) => {
                            provisional::put_part(shard, staged, applier.batch())
                        }
                        Effect::Prepare(prepare, record) => states.prepare(prepare, record),
                        Effect::Outcome(outcome, replaced) => {
                            states.end_over(outcome, replaced, &mut applier)?;
                        }
                        Effect::Forget(names) => states.forget(names),
                        _ => {}
                    }
                }
                change += applier.size_change();
            }
        }
    }
    Ok(change)
}

fn apply_commit(commit: &Commit, applier: &mut Applier<dyn Engine>) -> storage::Result<()> {
    if commit.replaced.is_empty() {
        return applier.write_all(&commit.writes, commit.commit_ts);
    }
    let mut writes = commit.writes.iter().zip(&commit.replaced);
    writes.try_for_each(|(write, replaced)| write_over(write, replaced, commit.commit_ts, applier))
}

/// Writes effects of log entries: of what is committed, so a part of the disk is kept for it.
fn write_promised(engine: &dyn Engine, mut batch: WriteBatch) -> storage::Result<()> {
    batch.keeps_promise = true;
    engine.write(batch)
}

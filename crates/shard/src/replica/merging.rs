//! Two shards become one: the left one takes in the one to its right.
//!
//! ```text
//!   manager ──► right lease holder:  freeze in its log ──► applied: nobody is served any more
//!      │                                                   all replicas have the log up to there
//!      │  ◄── where it was frozen, and a time above all that it has served
//!      └─────► left lease holder:    absorb in its log ──► applied, on each store: the right replica first applies
//!                                                          all up to the freeze, then it is gone, and its keys are
//!                                                          the left one's
//! ```
//! Both have their replicas on the same stores, so no row moves. Their leases may be anywhere.
//!
//! # Why it is safe
//! **One of two things happens to a frozen shard.** An absorb names the generation that the left shard has; a thaw is proposed
//! only once the left shard has a later one and has not taken the keys. Generations rise in the left shard's log, so
//! there either the absorb comes first, and no thaw is ever proposed, or the other change does (a split, a move of replicas, or a
//! `renounce`, which is made for this), and the absorb does nothing. Whoever finds a shard frozen for long sees to it
//! (`node::manager::merges`), wherever its lease is by then and whatever became of whoever wanted the merge.
//!
//! **Nothing is lost.** The absorb is proposed once all replicas of the right shard have its log up to the freeze on their disks.
//! So each store applies the same commands before the keys change hands, also one that was away; it learns from the absorb that
//! they are committed. After the freeze the right log has nothing that counts: its leaders propose nothing else, and
//! its members do not change. A store that cannot do so, since its right replica is damaged, counts its left one as damaged, too.
//!
//! **Nobody writes below a read.** The right lease holder stops to answer when it proposes the freeze, and reads its clock once
//! that is applied: this *floor* is above all that was ever read or committed there, and above what it has promised. No other
//! lease can follow while the shard is frozen. Whoever holds the left lease when the absorb is applied, or later, gives
//! only timestamps above the floor, and snapshots that are not below it.
//!
//! **Locks.** Those of the left shard stand: it is the same lease. The right one is frozen only while nobody has a lock in it. A
//! transaction that comes by one all the same loses it: its lease is one of another group ([`txn::shard_server::LeaseId`]).
//!
//! **Transactions over several shards.** The right shard has none that is open when it is frozen, and outcomes that it
//! remembers go along. What is prepared in the left one must not have a share in the right one, since the two answers to "is it
//! prepared?" would be one afterwards. So such a merge waits, prepares wait for a merge on its way, and a transaction that
//! takes the shards for two when they are one is refused.
//!
//! **Old replicas do not come back.** A store that was away applies the absorb from its log, or is sent a copy of the whole. That
//! has a later generation than the right shard ever had and holds its first key, which tells that the right replica is one of a
//! shard that is no more ([`sharding::ShardDescriptor::has_absorbed`]). Alone it is never elected: the others do not know its
//! group. And it is frozen.

use super::errors::{lease_moved, shutting_down};
use super::{Replica, Request, State};
use crate::command::{Absorb, Command, Outcome};
use crate::prepared::touches;
use crate::store_loop::Proposal;
use consensus::Position;
use futures::channel::oneshot;
use sharding::{ShardDescriptor, ShardId};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use txn::TxnId;
use txn::shard_server::{Failure, Refusal};
use types::{Error, Result, SqlState, Timestamp};

/// A shard that nobody is served by: see the module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frozen {
    /// What it is.
    pub shard: ShardDescriptor,
    /// Where in its log.
    pub at: Position,
    /// Above all that it has served.
    pub floor: Timestamp,
}

/// This shard is frozen, or about to be.
pub(super) struct Freezing {
    /// Of the shard to its left, which may take it in as long as it has this one.
    generation: u64,
    /// Of the monotonic clock.
    since_nanos: u64,
    pub(super) is_applied: bool,
    reply: Option<oneshot::Sender<Result<Frozen>>>,
}

/// A neighbour is about to be taken in.
pub(super) struct Absorbing {
    right: ShardDescriptor,
    reply: oneshot::Sender<Result<()>>,
    /// Commits that wait for what becomes of it. Dropped: look again.
    waiting: Vec<oneshot::Sender<()>>,
}

impl Replica {
    /// Whether this shard serves nobody, because its neighbour is about to take it in.
    pub fn is_frozen(&self) -> bool {
        self.frozen.load(Ordering::SeqCst)
    }

    pub(super) fn note_frozen(&self, state: &State) {
        self.frozen.store(state.frozen.is_some(), Ordering::SeqCst);
    }

    /// Queues the freeze of this shard, for a neighbour of this generation. It serves nobody from now on. The answer is
    /// cancelled if nobody knows what becomes of it.
    pub fn begin_freeze(
        &self,
        generation: u64,
        now_nanos: u64,
    ) -> std::result::Result<oneshot::Receiver<Result<Frozen>>, Failure> {
        let (reply, answer) = oneshot::channel();
        let mut state = self.state.lock();
        if state.closed.is_some() {
            return Err(shutting_down().into());
        }
        let now = self.shared.time.peek();
        let lease = state.lease.filter(|_| now <= self.lease_end());
        let Some(lease) = lease else {
            return Err(self.not_holder());
        };
        let is_promised = now.0 < self.promised.load(Ordering::SeqCst);
        if state.is_changing()
            || !state.prepared.is_empty()
            || !state.parts.is_empty()
            || !state.prepared.staged.is_empty()
        {
            return Err(not_merged(self.shard, "transactions write it").into());
        }
        if is_promised || self.has_locks() || !state.holds.is_empty() {
            return Err(not_merged(self.shard, "transactions have locks in it").into());
        }
        if self.withhold_standing_leases(&mut state) {
            return Err(not_merged(self.shard, "it is read in other regions").into());
        }
        state.frozen = Some(Freezing {
            generation,
            since_nanos: now_nanos,
            is_applied: false,
            reply: Some(reply),
        });
        self.note_frozen(&state);
        self.shared.store_loop.propose(Proposal::new(
            self.shard,
            lease,
            Command::Freeze(generation),
        ));
        Ok(answer)
    }

    /// A freeze is applied here.
    pub fn freeze_applied(&self, generation: u64, at: Position, now_nanos: u64) {
        let mut state = self.state.lock();
        let reply = state.frozen.take().and_then(|frozen| frozen.reply);
        state.frozen = Some(Freezing {
            generation,
            since_nanos: now_nanos,
            is_applied: true,
            reply: None,
        });
        // Before the clock is read: who has read without seeing this has moved it before.
        self.note_frozen(&state);
        let time = &self.shared.time;
        time.observe(Timestamp(self.promised.load(Ordering::SeqCst)));
        if let Some(reply) = reply {
            let _ = reply.send(Ok(Frozen {
                shard: (*self.descriptor()).clone(),
                at,
                floor: time.now(),
            }));
        }
    }

    /// As the disk has it.
    pub(super) fn load_frozen(&self, state: &mut State, generation: Option<u64>, now_nanos: u64) {
        state.frozen = generation.map(|generation| Freezing {
            generation,
            since_nanos: now_nanos,
            is_applied: true,
            reply: None,
        });
        self.note_frozen(state);
    }

    /// A freeze did not come into the log.
    pub fn freeze_lost(&self, error: &Error) {
        let mut state = self.state.lock();
        let lost = state.frozen.take_if(|frozen| !frozen.is_applied);
        self.note_frozen(&state);
        if let Some(reply) = lost.and_then(|frozen| frozen.reply) {
            let _ = reply.send(Err(error.clone()));
        }
    }

    /// If this store leads the shard and it has been frozen since `before_nanos`: for a neighbour of which generation.
    pub fn frozen_since(&self, before_nanos: u64) -> Option<u64> {
        let state = self.state.lock();
        let frozen = state.frozen.as_ref().filter(|_| state.lease.is_some())?;
        let is_old = frozen.is_applied && frozen.since_nanos <= before_nanos;
        is_old.then_some(frozen.generation)
    }

    /// Queues the end of a freeze. Only for whoever knows that the neighbour has a later generation than this, and not these keys.
    pub fn begin_thaw(&self, generation: u64) {
        let state = self.state.lock();
        if let (Some(lease), None) = (state.lease, &state.closed) {
            self.shared.store_loop.propose(Proposal::new(
                self.shard,
                lease,
                Command::Thaw(generation),
            ));
        }
    }

    /// The thaw of a freeze for this generation is applied here.
    pub fn thawed(&self, generation: u64) {
        let mut state = self.state.lock();
        let is_meant = |frozen: &mut Freezing| frozen.is_applied && frozen.generation == generation;
        state.frozen.take_if(is_meant);
        self.note_frozen(&state);
    }

    /// Queues the taking in of a neighbour that was frozen for this shard and its `generation`. The answer comes once it is
    /// applied here or will not be; it is cancelled if nobody knows, because the lease has moved.
    pub fn begin_absorb(
        &self,
        generation: u64,
        frozen: &Frozen,
    ) -> std::result::Result<oneshot::Receiver<Result<()>>, Failure> {
        let (reply, answer) = oneshot::channel();
        let mut state = self.state.lock();
        if state.closed.is_some() {
            return Err(shutting_down().into());
        }
        let lease = state
            .lease
            .filter(|_| self.shared.time.peek_for_lease() <= self.lease_end());
        let Some(lease) = lease else {
            return Err(self.not_holder());
        };
        let (own, right) = (self.descriptor(), &frozen.shard);
        if own.generation != generation || own.merge(right).is_none() {
            let newer = vec![(*own).clone()];
            return Err(Failure::Refused(Refusal::Mismatch { newer }));
        }
        let has_share = state
            .prepared
            .open()
            .any(|(_, open)| open.shards.iter().any(|(at, _)| right.holds(at)));
        if state.is_changing() || has_share {
            return Err(not_merged(self.shard, "transactions write both").into());
        }
        let (start, end) = (&right.start, right.end.as_deref());
        if self.shared.locks.has_any(start, end) {
            // Of an earlier lease: they would seem to stand under this one.
            return Err(not_merged(self.shard, "transactions have old locks in it").into());
        }
        state.absorbing = Some(Absorbing {
            right: right.clone(),
            reply,
            waiting: Vec::new(),
        });
        self.shared.store_loop.propose(Proposal::new(
            self.shard,
            lease,
            Command::Absorb(Box::new(Absorb {
                generation,
                floor: frozen.floor,
                frozen: frozen.at,
                right: super::splitting::encoded(right),
            })),
        ));
        Ok(answer)
    }

    /// A neighbour is taken in: this is `merged` from now on. What was ever served of the new keys is below `floor`.
    pub fn absorb_done(&self, merged: ShardDescriptor, floor: Timestamp, outcomes: Vec<Outcome>) {
        let mut state = self.state.lock();
        self.shared.time.observe(floor);
        state.sequencer.take_over(floor);
        self.recent.lock().miss(floor);
        let newest = state.sequencer.last();
        state.table_changes.forget(newest);
        state.written = Default::default();
        for outcome in outcomes {
            state.prepared.remember(outcome);
        }
        self.newest.fetch_max(floor.0, Ordering::Relaxed);
        // Snapshots hold what was acknowledged there, also while older commits of this shard are in flight.
        self.decided.fetch_max(floor.0, Ordering::SeqCst);
        if state.lease.is_some() {
            self.publish(&state);
        }
        self.descriptor.store(Arc::new(merged));
        if let Some(absorbing) = state.absorbing.take() {
            let _ = absorbing.reply.send(Ok(()));
        }
    }

    /// The neighbour was not taken in, or nobody knows.
    pub fn absorb_failed(&self, error: &Error) {
        let absorbing = self.state.lock().absorbing.take();
        if let Some(absorbing) = absorbing {
            let _ = absorbing.reply.send(Err(error.clone()));
        }
    }

    /// This shard is a part of another one, and its log is gone: what is not applied of it was never committed.
    pub fn end_absorbed(&self) {
        self.revoke();
        let (commits, void, prepares) = {
            let mut state = self.state.lock();
            state.readers.clear();
            let commits = std::mem::take(&mut state.orphans);
            let void = state.prepared.open().filter(|(_, open)| !open.is_durable);
            let void: Vec<TxnId> = void.map(|(name, _)| TxnId(name.0)).collect();
            (commits, void, state.prepared.remove_lost())
        };
        self.shared.release(commits.values().map(|it| it.txn));
        self.shared.release(void);
        let replies = commits.into_values().map(|it| it.reply);
        for reply in replies.chain(prepares) {
            let _ = reply.send(Err(lease_moved()));
        }
    }

    /// Queues that this shard is not to take a neighbour in as one of this generation. Not while it is frozen itself: the
    /// shard that takes it in must have a later generation than it ever had, or maps would keep it for ever.
    pub fn begin_renounce(&self, generation: u64) -> std::result::Result<(), Failure> {
        let state = self.state.lock();
        let lease = state
            .lease
            .filter(|_| state.closed.is_none() && state.frozen.is_none());
        let lease = lease.ok_or_else(|| self.not_holder())?;
        self.shared.store_loop.propose(Proposal::new(
            self.shard,
            lease,
            Command::Renounce(generation),
        ));
        Ok(())
    }

    /// Whether a transaction over several shards takes this one for two of them.
    pub(super) fn holds_two_shares(&self, request: &Request) -> bool {
        let Some(participants) = &request.participants else {
            return false;
        };
        let descriptor = self.descriptor.load();
        let shares = participants.spans.iter();
        shares.filter(|ends| touches(ends, &descriptor)).count() > 1
    }
}

impl State {
    /// The shard is about to become another one.
    pub(super) fn is_changing(&self) -> bool {
        self.split.is_some() || self.frozen.is_some() || self.absorbing.is_some()
    }

    /// If `request` also writes a shard that is about to be a part of this one: until the receiver is told, or dropped.
    pub(super) fn await_absorbing(&mut self, request: &Request) -> Option<oneshot::Receiver<()>> {
        let absorbing = self.absorbing.as_mut()?;
        let shares = &request.participants.as_ref()?.spans;
        if !shares.iter().any(|(at, _)| absorbing.right.holds(at)) {
            return None;
        }
        let (sender, receiver) = oneshot::channel();
        absorbing.waiting.push(sender);
        Some(receiver)
    }
}

pub fn not_merged(shard: ShardId, why: &str) -> Error {
    Error::new(
        SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
        format!("shard {} cannot be merged now: {why}", shard.0),
    )
    .hint("Try again in a moment.")
}

pub(super) fn merged_meanwhile() -> Error {
    Error::new(
        SqlState::SERIALIZATION_FAILURE,
        "could not serialize access: two shards that the transaction writes have become one",
    )
    .hint("The transaction might succeed if retried.")
}

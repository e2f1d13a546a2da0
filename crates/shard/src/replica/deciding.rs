//! Transactions over several shards at this one: see [`crate::prepared`].
//!
//! # Why a snapshot holds all that was acknowledged
//! The gateway acknowledges once its prepare is durable in all shards, at the highest timestamp that one of them gave. A
//! shard that gave a lower one is told before that ([`Replica::advance`]). So whoever asks a shard for its newest
//! timestamp afterwards gets one that is not below the commit's (`decided`), and whoever reads at it waits for the outcome
//! where it meets the transaction's keys.

use super::errors::shutting_down;
use super::{Replica, Request, Shared, State};
use crate::command::{Command, CommitName, Outcome, Prepare};
use crate::prepared::{Known, Open, touches, writes_in};
use crate::store_loop::Proposal;
use futures::channel::oneshot;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use txn::kv::{Committed, TxnId, Write};
use txn::shard_server::{ConfirmRequest, Failure, Fate, LeaseId, SentCommit};
use types::{Error, SqlState, Timestamp};

/// A prepare that took longer on its way is refused: who asked for the transaction meanwhile was told that it is
/// aborted, and that is not remembered for ever.
const PREPARE_MILLIS: u64 = 60_000;
/// So much of the time that a prepare has waited counts as silence of its gateway, which may have been lost meanwhile. One that
/// lives says so in the time that is left.
const SILENT_MILLIS: u64 = 500;
/// How long it is remembered that a transaction was refused.
const REFUSED_MILLIS: u64 = 10 * PREPARE_MILLIS;

/// A transaction over several shards that its gateway has left behind.
#[derive(Clone, Debug)]
pub struct Unfinished {
    pub txn: TxnId,
    pub shards: crate::prepared::Shards,
    /// What has become of it, if that is known: then all shards are to hear it, and to forget it.
    pub outcome: Option<Option<Timestamp>>,
}

/// What a gateway is to hear of a prepare that is durable.
pub struct PrepareAnswer(oneshot::Sender<Result<Committed, Error>>, Committed);

impl PrepareAnswer {
    pub fn send(self) {
        // A gateway that is gone finds out later, or another one does.
        let _ = self.0.send(Ok(self.1));
    }
}

/// What comes of asking for something that is on its way through the log.
pub enum Told<T> {
    Now(T),
    /// Ask again after this. Cancelled: somebody else knows.
    Later(oneshot::Receiver<()>),
}

impl State {
    /// The gateway's own timestamp, where nothing was given above it: then all shards of the transaction give the same.
    ///
    /// It may lie below this node's clock. So an answer that must stay true up to a timestamp has to raise the sequencer;
    /// that the clock has seen the timestamp is not enough.
    pub(super) fn timestamp_for(
        &self,
        request: &Request,
        shared: &Shared,
        now: impl FnOnce() -> Timestamp,
    ) -> Timestamp {
        let floor = self.sequencer.last().max(shared.promises.ended_at());
        match &request.participants {
            Some(participants) if participants.begun > floor => {
                shared.time.observe(participants.begun);
                participants.begun
            }
            _ => now(),
        }
    }
}

impl Replica {
    fn note_prepared(&self, state: &State) {
        self.has_prepared
            .store(!state.prepared.is_empty(), Ordering::SeqCst);
    }

    /// The caller proposes it, under the same lock.
    pub(super) fn prepare(
        &self,
        state: &mut State,
        prepare: &Prepare,
        begun: Timestamp,
        mut open: Open,
    ) -> Result<(), Failure> {
        let (name, at) = (prepare.name, prepare.at);
        let late = begun.plus_millis(PREPARE_MILLIS) < self.shared.time.peek();
        if late || state.prepared.known(name) != Known::Nothing {
            return Err(given_up().into());
        }
        let waited = self
            .shared
            .time
            .peek()
            .millis()
            .saturating_sub(begun.millis());
        open.since_nanos = open
            .since_nanos
            .saturating_sub(waited.min(SILENT_MILLIS) * 1_000_000);
        let keys = prepare.writes.iter().map(|(key, _)| key);
        state.table_changes.note(keys, at);
        if let Some(parts) = state.prepared.staged.get(&name) {
            let firsts = parts.iter().map(|part| &part.first);
            state.table_changes.note_tables(firsts, at);
        }
        state.prepared.insert(name, open);
        // Before anybody can read at its timestamp.
        self.note_prepared(state);
        self.observe(state, at);
        Ok(())
    }

    /// All that is prepared and decided, as the disk has it.
    pub fn load_prepared(&self, states: Vec<Command>, now_nanos: u64) {
        self.drop_holds();
        let mut state = self.state.lock();
        state.prepared.leave_waiting();
        state.prepared = crate::prepared::Prepared::default();
        // The disk has commits that were not applied here, of clocks that may be ahead.
        let newest = self
            .shared
            .time
            .peek()
            .plus_millis(self.shared.offset_millis);
        self.recent.lock().miss(newest);
        let mut frozen = None;
        for command in states {
            match command {
                Command::Prepare(prepare) => {
                    let ends = ends_of(&prepare, &self.descriptor());
                    let open = Open::new(&prepare, ends, true, now_nanos);
                    state.prepared.insert(prepare.name, open);
                }
                Command::Outcome(outcome) => state.prepared.remember(outcome),
                Command::Part(staged) => state
                    .prepared
                    .staged
                    .entry(staged.name)
                    .or_default()
                    .add(&staged),
                Command::Hold(hold) => self.add_hold(&mut state, hold, now_nanos),
                Command::Freeze(generation) => frozen = Some(generation),
                _ => {}
            }
        }
        self.load_frozen(&mut state, frozen, now_nanos);
        self.note_prepared(&state);
    }

    /// A prepare is committed in the log, and not applied yet. `None`: no gateway waits for it here, and nothing has changed.
    pub fn prepare_committed(&self, prepare: &Prepare) -> Option<PrepareAnswer> {
        let mut state = self.state.lock();
        state.prepared.get_mut(prepare.name)?.reply.as_ref()?;
        self.note_durable(&mut state, prepare)
    }

    /// A prepare is applied. The caller sends the answer, if one is waited for.
    pub fn prepare_applied(&self, prepare: &Prepare, now_nanos: u64) -> Option<PrepareAnswer> {
        let mut state = self.state.lock();
        let name = prepare.name;
        if state.prepared.get_mut(name).is_none() {
            let ends = ends_of(prepare, &self.descriptor());
            let open = Open::new(prepare, ends, true, now_nanos);
            state.prepared.insert(name, open);
            self.note_prepared(&state);
        }
        self.note_durable(&mut state, prepare)
    }

    fn note_durable(&self, state: &mut State, prepare: &Prepare) -> Option<PrepareAnswer> {
        self.decided.fetch_max(prepare.at.0, Ordering::SeqCst);
        // Whoever asks what became of it has waited for this.
        state.prepared.wake(prepare.name);
        let open = state.prepared.get_mut(prepare.name)?;
        open.is_durable = true;
        if open.writes_catalog {
            self.shared.time.catalog_changes_at(open.at);
        }
        let prepared = Committed {
            at: open.at,
            catalog_before: open.catalog_before,
        };
        Some(PrepareAnswer(open.reply.take()?, prepared))
    }

    /// What a durable prepare writes, unless that is much or its outcome is applied.
    pub fn prepared_writes(&self, name: CommitName) -> Option<Arc<[Write]>> {
        self.state.lock().prepared.get_mut(name)?.durable_writes()
    }

    /// A prepare never came into the log, or is of no effect there.
    pub(super) fn prepare_lost(&self, name: CommitName, error: &Error) {
        let mut state = self.state.lock();
        if state.prepared.get_mut(name).is_none_or(|it| it.is_durable) {
            return;
        }
        let Some(mut open) = state.prepared.remove(name) else {
            return;
        };
        self.note_prepared(&state);
        drop(state);
        self.shared.release([TxnId(name.0)]);
        if let Some(reply) = open.reply.take() {
            let _ = reply.send(Err(error.clone()));
        }
        open.wake();
    }

    /// An outcome is applied here.
    pub fn outcome_applied(&self, outcome: &Outcome) {
        let mut state = self.state.lock();
        let name = outcome.name;
        let open = state.prepared.remove(name);
        state.prepared.remember(outcome.clone());
        self.note_prepared(&state);
        let Some(open) = open else {
            return;
        };
        if let Some(at) = outcome.commit_ts {
            self.note_commit(&mut state, open.footprint(), open.isolation, at);
            // Else that was done when it became readable.
            if !open.can_be_followed() {
                self.reach(&mut state, open.at, at, open.writes_catalog);
            }
        }
        drop(state);
        self.shared.release([TxnId(name.0)]);
        open.wake();
    }

    /// What is prepared commits at `at`.
    fn note_commit(
        &self,
        state: &mut State,
        footprint: txn::Footprint,
        isolation: Option<txn::Isolation>,
        at: Timestamp,
    ) {
        self.newest.fetch_max(at.0, Ordering::Relaxed);
        if state.lease.is_some() {
            state.written.note_footprint(&footprint, at);
            state.sequencer.note(at, footprint, isolation);
            // It may be noted a tick later, behind another commit at the same timestamp.
            self.shared.time.observe(state.sequencer.last());
            self.publish(state);
            state.wake_readers();
        }
    }

    /// Whoever asks for a snapshot from now on gets one at or above `at`.
    fn reach(&self, state: &mut State, given: Timestamp, at: Timestamp, writes_catalog: bool) {
        self.shared.time.observe(at);
        if at > given {
            // Which of its keys somebody has kept since it was prepared is not known.
            let newest = state.sequencer.last().max(at);
            state.table_changes.forget(newest);
        }
        if writes_catalog {
            state.catalog_at = state.catalog_at.max(at);
            self.shared.time.catalog_changes_at(at);
        }
        self.decided.fetch_max(at.0, Ordering::SeqCst);
    }

    pub fn outcomes_forgotten(&self, names: &[CommitName]) {
        let mut state = self.state.lock();
        state.prepared.forget(names);
        self.forget_holds(&mut state, names);
        self.note_prepared(&state);
    }

    /// See [`txn::shard_server::ShardServer::advance`].
    pub fn advance(&self, txn: TxnId, at: Timestamp, now_nanos: u64) -> Result<(), Failure> {
        let mut state = self.state.lock();
        if state.lease.is_none() || at > self.lease_end() {
            return Err(self.not_holder());
        }
        let open = state.prepared.get_mut(CommitName(txn.0)).map(|open| {
            open.since_nanos = now_nanos;
            (open.at, open.writes_catalog)
        });
        if let Some((given, writes_catalog)) = open.filter(|_| at > Timestamp::ZERO) {
            self.observe(&mut state, at);
            self.reach(&mut state, given, at, writes_catalog);
        }
        Ok(())
    }

    /// The gateway says that the transaction is committed, as it tells its client. One of its shards counts that, once.
    pub(crate) fn count_commit(&self, txn: TxnId, now_nanos: u64) {
        let mut state = self.state.lock();
        let open = state.prepared.get_mut(CommitName(txn.0));
        if let Some(since_nanos) = open.and_then(|it| it.uncounted_since_nanos.take()) {
            let waited = crate::seconds(now_nanos.saturating_sub(since_nanos));
            self.shared.metrics.commits.increment(1);
            self.shared.metrics.commit_seconds.record(waited);
        }
    }

    /// See [`txn::shard_server::ShardServer::decide`].
    pub fn decide(&self, txn: TxnId, commit_ts: Option<Timestamp>) -> Result<Told<()>, Failure> {
        let name = CommitName(txn.0);
        let mut state = self.state.lock();
        match state.prepared.known(name) {
            Known::Open { .. } => {
                self.propose_outcome(&mut state, name, commit_ts)?;
                Ok(state
                    .prepared
                    .await_name(name)
                    .map_or(Told::Now(()), Told::Later))
            }
            Known::Nothing if state.holds.has(name) => self.release_hold(&mut state, name),
            Known::Ended(_) | Known::Nothing => {
                // A replica whose lease has run out may only have missed the prepare. Its answer would let the other shards
                // forget the outcome.
                match state
                    .lease
                    .filter(|_| self.shared.time.peek_for_lease() <= self.lease_end())
                {
                    Some(_) => Ok(Told::Now(())),
                    None => Err(self.not_holder()),
                }
            }
        }
    }

    fn propose_outcome(
        &self,
        state: &mut State,
        name: CommitName,
        commit_ts: Option<Timestamp>,
    ) -> Result<(), Failure> {
        let Some(lease) = state.lease.filter(|_| state.frozen.is_none()) else {
            return Err(self.not_holder());
        };
        if state.closed.is_some() {
            return Err(shutting_down().into());
        }
        let mut is_readable = false;
        if let Some(open) = state.prepared.get_mut(name) {
            if std::mem::replace(&mut open.is_decided, true) {
                return Ok(());
            }
            open.commit_ts = commit_ts;
            is_readable = open.is_readable();
            let (given, writes_catalog, isolation) = (open.at, open.writes_catalog, open.isolation);
            if let Some((parts, at)) = state.prepared.staged.get(&name).zip(commit_ts) {
                // Its versions appear from now on.
                let footprint = parts.footprint();
                self.note_commit(state, footprint, isolation, at);
                self.reach(state, given, at, writes_catalog);
            } else if let Some(at) = commit_ts.filter(|_| !writes_catalog) {
                // Where another store ends the transaction, this shard has not been told to advance.
                self.observe(state, at);
                self.reach(state, given, at, writes_catalog);
                self.shared.promises.end(TxnId(name.0), &self.shared.time);
            }
        }
        self.propose_next(state, lease, name, commit_ts);
        if is_readable {
            state.prepared.wake(name);
        }
        Ok(())
    }

    /// The outcome, once no part is left to be resolved.
    pub(super) fn propose_next(
        &self,
        state: &mut State,
        lease: LeaseId,
        name: CommitName,
        commit_ts: Option<Timestamp>,
    ) {
        if commit_ts.is_some_and(|at| self.resolve_next(state, lease, name, at)) {
            return;
        }
        let open = state.prepared.get_mut(name);
        let may_be_deferred = open
            .as_ref()
            .is_some_and(|open| open.may_be_deferred(&self.descriptor()));
        let outcome = Outcome {
            name,
            commit_ts,
            decided_at: self.shared.time.peek(),
            shards: open.map(|open| open.shards.clone()).unwrap_or_default(),
            replaced: Vec::new(),
        };
        let proposal = Proposal::new(self.shard, lease, Command::Outcome(outcome));
        match may_be_deferred {
            true => self.propose_or_defer(state, proposal),
            false => self.shared.store_loop.propose(proposal),
        }
    }

    /// See [`txn::shard_server::ShardServer::inquire`].
    pub fn inquire(&self, txn: TxnId, refuse: bool) -> Result<Told<Fate>, Failure> {
        let name = CommitName(txn.0);
        let mut state = self.state.lock();
        if state.lease.is_none() || state.closed.is_some() {
            return Err(self.not_holder());
        }
        Ok(match state.prepared.known(name) {
            Known::Open { is_durable, at } if is_durable => Told::Now(Fate::Prepared(at)),
            Known::Open { .. } => match state.prepared.await_name(name) {
                Some(applied) => Told::Later(applied),
                None => Told::Now(Fate::Unknown),
            },
            Known::Ended(at) => Told::Now(Fate::Ended(at)),
            Known::Nothing if refuse && state.frozen.is_some() => return Err(self.not_holder()),
            Known::Nothing if refuse => {
                // What is open from now on is this refusal: a prepare finds it here.
                let refused = Open::refused(self.shared.time.peek());
                state.prepared.insert(name, refused);
                self.note_prepared(&state);
                self.propose_outcome(&mut state, name, None)?;
                match state.prepared.await_name(name) {
                    Some(applied) => Told::Later(applied),
                    None => Told::Now(Fate::Unknown),
                }
            }
            Known::Nothing => Told::Now(Fate::Unknown),
        })
    }

    /// A commit of this shard alone is applied.
    pub fn commit_applied(&self, name: Option<CommitName>, at: Timestamp) {
        self.recent.lock().note(name, at);
    }

    /// See [`txn::shard_server::ShardServer::recall`].
    pub fn recall(&self, commit: &SentCommit) -> Result<Fate, Failure> {
        let lease = self.lease().ok_or_else(|| self.not_holder())?;
        let recent = self.recent.lock();
        let is_over = !lease.keeps_locks_of(commit.locked_under);
        Ok(match recent.find(CommitName(commit.txn.0)) {
            // Else a snapshot would not hold it yet.
            Some(at) if at <= self.safe_timestamp() => Fate::Ended(Some(at)),
            None if is_over && recent.reaches(commit.sent) => Fate::Ended(None),
            _ => Fate::Unknown,
        })
    }

    /// An outcome, or its forgetting, did not come into the log: whoever waits for it asks the next lease holder.
    pub(super) fn outcome_lost(&self, name: CommitName) {
        let mut state = self.state.lock();
        // On a full disk it would be refused again with the commit that takes it along.
        self.pause_deferring(&mut state);
        let never = state.prepared.get_mut(name).is_some_and(|open| {
            open.is_decided = false;
            open.is_refusal()
        });
        match never {
            true => drop(state.prepared.remove(name)),
            false => state.prepared.leave(name),
        }
        self.note_prepared(&state);
    }

    /// All shards have applied the outcome of this transaction.
    pub fn forget(&self, txn: TxnId) {
        self.state.lock().forgotten.push(CommitName(txn.0));
    }

    /// Puts into the log what was forgotten since the last call, and says whose outcome is missing since before `before_nanos`.
    pub fn look_at_prepared(&self, before_nanos: u64) -> Vec<Unfinished> {
        let mut state = self.state.lock();
        let is_open = state.closed.is_none() && state.frozen.is_none();
        let Some(lease) = state.lease.filter(|_| is_open) else {
            return Vec::new();
        };
        self.abandon_parts(&mut state, lease);
        let now = self.shared.time.peek();
        let long_ago = now.minus_millis(REFUSED_MILLIS);
        let mut forgotten = std::mem::take(&mut state.forgotten);
        let outcomes = state.prepared.outcomes();
        let refused = outcomes.filter(|it| it.shards.is_empty() && it.decided_at < long_ago);
        forgotten.extend(refused.map(|outcome| outcome.name));
        forgotten.retain(|name| matches!(state.prepared.known(*name), Known::Ended(_)));
        if !state.is_changing() {
            forgotten.extend(state.prepared.strangers(&self.descriptor(), long_ago));
        }
        // Once for each share that it had here.
        forgotten.sort_unstable();
        forgotten.dedup();
        if !forgotten.is_empty() {
            self.propose_or_defer(
                &state,
                Proposal::new(self.shard, lease, Command::Forget(forgotten)),
            );
        }
        let open = state.prepared.open().filter(|(_, open)| {
            open.is_durable && !open.is_decided && open.since_nanos < before_nanos
        });
        let open = open.map(|(name, open)| Unfinished {
            txn: TxnId(name.0),
            shards: open.shards.clone(),
            outcome: None,
        });
        // Their gateways would have said long ago that all shards have them. Not the strangers: that is said by key, and so never here.
        let (left, descriptor) = (now.minus_millis(PREPARE_MILLIS), self.descriptor());
        let ended = state.prepared.outcomes();
        let ended = ended.filter(|it| it.decided_at < left && writes_in(&it.shards, &descriptor));
        let ended = ended.map(|outcome| Unfinished {
            txn: TxnId(outcome.name.0),
            shards: outcome.shards.clone(),
            outcome: Some(outcome.commit_ts),
        });
        open.chain(ended).collect()
    }

    pub fn has_prepared(&self) -> bool {
        self.has_prepared.load(Ordering::SeqCst)
    }

    /// Whether [`Replica::look_at_prepared`] or [`Replica::holds_to_look_after`] has something to look at.
    pub fn has_memories(&self) -> bool {
        let state = self.state.lock();
        !state.prepared.is_empty()
            || !state.prepared.staged.is_empty()
            || state.prepared.outcomes().next().is_some()
            || !state.holds.is_empty()
    }

    /// The newest timestamp that a transaction over several shards may have been acknowledged at.
    pub fn decided_at(&self) -> Timestamp {
        Timestamp(self.decided.load(Ordering::SeqCst))
    }

    /// Promises what [`txn::shard_server::ShardServer::confirm`] says about reads, unless others have written there since
    /// `checked`. `Some`: the disk must be asked about commits up to this timestamp first.
    pub fn promise(
        &self,
        request: &ConfirmRequest,
        checked: Timestamp,
        until: Timestamp,
    ) -> Result<Option<Timestamp>, Failure> {
        let state = self.state.lock();
        if state.lease.is_none() || state.frozen.is_some() {
            return Err(self.not_holder());
        }
        let (txn, spans) = (request.txn, &request.read_spans);
        if let Some(upto) =
            self.validate(&state, spans, request.read_at, checked, request.isolation)?
        {
            return Ok(Some(upto));
        }
        if !spans.is_empty() {
            let now = self.shared.time.peek();
            self.shared.promises.add(txn, until, spans.to_vec(), now);
        }
        self.promised.fetch_max(until.0, Ordering::SeqCst);
        Ok(None)
    }
}

/// Between which keys of the shard the writes of a prepare lie that are in parts.
fn ends_of(
    prepare: &Prepare,
    descriptor: &sharding::ShardDescriptor,
) -> (txn::kv::Key, txn::kv::Key) {
    let ends = prepare.shards.iter();
    let here = ends.filter(|ends| touches(ends, descriptor));
    let first = here.clone().map(|(first, _)| first).min();
    let last = here.map(|(_, last)| last).max();
    first.cloned().zip(last.cloned()).unwrap_or_default()
}

fn given_up() -> Error {
    let message =
        "could not serialize access: the transaction took too long to commit and was given up";
    Error::new(SqlState::SERIALIZATION_FAILURE, message)
        .hint("The transaction might succeed if retried.")
}

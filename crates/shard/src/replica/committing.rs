//! The way of a commit through its replica: it is validated and queued, and answered once it is applied, refused or given up.

use super::errors::{no_quorum, unknown_outcome};
use super::merging::merged_meanwhile;
use super::{Body, Checked, Closed, Committer, Replica, Request, State, Submit};
use crate::command::{Command, Commit, CommitName, Prepare};
use crate::metrics::seconds;
use crate::prepared::Open;
use crate::store_loop::Proposal;
use futures::channel::oneshot;
use std::sync::atomic::Ordering;
use txn::conflict::Other;
use txn::kv::{Committed, Span};
use txn::shard_server::{Failure, LeaseId, Refusal};
use txn::{Footprint, Isolation, Validation};
use types::{Error, StoreId, Timestamp};

impl Replica {
    /// Validates, gives the timestamp and queues, in one step. The disk has been asked about commits
    /// up to `checked`.
    pub fn submit(
        &self,
        mut request: Request,
        locked_under: Option<LeaseId>,
        checked: Checked,
        now: impl FnOnce() -> Timestamp,
        now_nanos: u64,
    ) -> Result<Submit, Failure> {
        let (reply, answer) = oneshot::channel();
        let (footprint, writes_catalog) = match &request.body {
            Body::Whole(writes) => (Footprint::of(writes), txn::kv::writes_catalog(writes)),
            Body::Staged(staged) => (Footprint::default(), staged.may_write_catalog()),
        };
        let mut state = self.state.lock();
        if matches!(state.closed, Some(Closed::Closing)) && self.has_peers() {
            // Another store is about to have the lease.
            return Err(self.not_holder());
        }
        state.check_open()?;
        if !self.holds_commit(&request) {
            return Ok(Submit::Elsewhere(request));
        }
        let Some(lease) = state.lease else {
            if locked_under.is_some_and(|under| state.leads_on(under)) {
                return Ok(Submit::Late(request));
            }
            return match self.wait_for_lease(&mut state) {
                Some(wait) => Ok(Submit::Wait(wait, request)),
                None => Err(self.not_holder()),
            };
        };
        if let Some(wait) = state.must_wait(&request) {
            return Ok(Submit::Wait(wait, request));
        }
        if self.holds_two_shares(&request) {
            return Err(merged_meanwhile().into());
        }
        if let Some(under) = locked_under.filter(|under| !lease.keeps_locks_of(*under)) {
            return Err(self.lacks_lease(under));
        }
        if locked_under.is_some() {
            let wholes = self.split_under(request.txn);
            if wholes.len() > checked.splits {
                return Ok(Submit::Split(wholes, request));
            }
        }
        if let Body::Staged(staged) = &request.body {
            state.check_staged(request.txn, staged)?;
        }
        let follows = match state.follow_prepared(&request) {
            Ok(follows) => follows,
            Err(wait) => {
                self.shared.store_loop.hurry();
                return Ok(Submit::Wait(wait, request));
            }
        };
        let propose = |command| {
            let mut proposal = Proposal::new(self.shard, lease, command);
            proposal.follows = follows;
            self.shared.store_loop.propose(proposal);
        };
        let (spans, read_at) = (&request.read_spans, request.read_at);
        if let Some(upto) =
            self.validate(&state, spans, read_at, checked.reads, request.isolation)?
        {
            return Ok(Submit::AskDisk(upto, request));
        }
        if let Some(key) = self.shared.promises.forbid(&request, &self.shared.time) {
            return match request.reads_promised {
                // The other one may be about to wait for this one.
                true => Err(Other::Read.error(&key).into()),
                false => Ok(Submit::Promised(request)),
            };
        }
        let holders = self.holders_of(&mut state, &request);
        let at = state.timestamp_for(&request, &self.shared, now);
        if at > self.lease_end() {
            // Whoever has no locks here may as well ask elsewhere.
            let may_go_on = self.lease_may_go_on(at) || state.has_lapsed(at);
            return match locked_under.is_some() && may_go_on {
                true => Ok(Submit::Late(request)),
                false => Err(self.not_holder()),
            };
        }
        if at > request.not_after {
            return Err(Failure::Refused(Refusal::Late));
        }
        if !holders.is_empty() && !request.is_announced(&holders, at) {
            return Ok(Submit::Unannounced(holders, request));
        }
        let mut catalog_before = Timestamp::ZERO;
        if writes_catalog {
            catalog_before = std::mem::replace(&mut state.catalog_at, at);
            if state.prepared.writes_catalog() {
                // That one may turn out to be the newest before this.
                catalog_before = at.prev();
            }
        }
        // A definition may move rows to other keys, where their later writers would not be met.
        let isolation = request.isolation.filter(|_| !writes_catalog);
        if let Some(participants) = request.participants.take() {
            let name = CommitName(request.txn.0);
            let prepare = Prepare {
                name,
                at,
                shards: participants.spans,
                writes: Vec::new(),
            };
            let ends = request
                .ends()
                .map(|(first, last)| (first.clone(), last.clone()));
            let prepare = match request.body {
                Body::Whole(writes) => Prepare { writes, ..prepare },
                Body::Staged(_) => prepare,
            };
            let mut open = Open::new(&prepare, ends.unwrap_or_default(), false, now_nanos);
            open.catalog_before = catalog_before;
            open.isolation = isolation;
            open.reply = Some(reply);
            let is_first = (prepare.shards.first()).is_some_and(|(key, _)| self.holds_key(key));
            open.uncounted_since_nanos = is_first.then_some(now_nanos);
            self.prepare(&mut state, &prepare, participants.begun, open)?;
            propose(Command::Prepare(prepare));
            return Ok(Submit::Queued(answer, at));
        }
        let committer = Committer {
            txn: request.txn,
            catalog_before,
            reply,
            since_nanos: now_nanos,
        };
        let Body::Whole(writes) = request.body else {
            return Err(Error::internal("a staged commit names no participants").into());
        };
        self.newest.store(at.0, Ordering::Relaxed);
        state.sequencer.begin(at, footprint, isolation, committer);
        // Before the commit can be visible: a reader that sees it must find it here.
        state
            .table_changes
            .note(writes.iter().map(|(key, _)| key), at);
        state
            .written
            .note_keys(writes.iter().map(|(key, _)| key), at);
        let command = Command::Commit(Commit {
            name: self.has_peers().then_some(CommitName(request.txn.0)),
            commit_ts: at,
            writes,
            replaced: Vec::new(),
        });
        // The safe timestamp does not move: it was below this commit's and stays so. But a store
        // without open commits says "the last one given", which is still the right answer.
        propose(command);
        Ok(Submit::Queued(answer, at))
    }

    /// 40001 if a commit that is prepared or remembered writes into the spans after `read_at`. The disk has been asked about those up
    /// to `checked`. `Some`: it must be asked about those up to this timestamp first.
    pub(super) fn validate(
        &self,
        state: &State,
        spans: &[Span],
        read_at: Timestamp,
        checked: Timestamp,
        isolation: Option<Isolation>,
    ) -> Result<Option<Timestamp>, Failure> {
        if spans.is_empty() {
            return Ok(None);
        }
        let (other, key) = match state.prepared.meeting(spans, read_at, isolation) {
            Some(key) => (Other::Prepared, key),
            None => match state.sequencer.validate(spans, checked, isolation) {
                Validation::Passed => return Ok(None),
                Validation::AskDisk(upto) => return Ok(Some(upto)),
                Validation::Conflict(at, key) => (Other::committed(at, read_at), key),
            },
        };
        self.shared.metrics.validation_failures.increment(1);
        Err(other.error(&key).into())
    }

    /// These commits are durable and applied: acknowledges in timestamp order.
    pub fn complete(&self, commits: &[Timestamp], now_nanos: u64) {
        let mut acknowledged = Vec::with_capacity(commits.len());
        {
            let mut state = self.state.lock();
            for at in commits {
                match state.orphans.remove(at) {
                    Some(committer) => acknowledged.push((*at, committer)),
                    None => acknowledged.extend(state.sequencer.complete(*at)),
                }
            }
            for (at, committer) in &acknowledged {
                if committer.catalog_before > Timestamp::ZERO {
                    self.shared.time.catalog_changes_at(*at);
                }
            }
            self.publish(&state);
            state.wake_readers();
        }
        self.acknowledge(acknowledged, now_nanos);
    }

    /// These commits were never written, or will never be committed.
    pub(super) fn refuse(&self, commits: &[Timestamp], error: &Error, now_nanos: u64) {
        let mut aborted = Vec::with_capacity(commits.len());
        let mut acknowledged = Vec::new();
        {
            let mut state = self.state.lock();
            for at in commits {
                if let Some(committer) = state.orphans.remove(at) {
                    aborted.push(committer);
                    continue;
                }
                let (committer, others) = state.sequencer.abort(*at);
                aborted.extend(committer);
                acknowledged.extend(others);
            }
            self.publish(&state);
            state.wake_readers();
        }
        self.shared.release(aborted.iter().map(|c| c.txn));
        for committer in aborted {
            let _ = committer.reply.send(Err(error.clone()));
        }
        self.acknowledge(acknowledged, now_nanos);
    }

    /// Commits of earlier leases that were proposed before `before_nanos` are answered: nobody knows how
    /// they end, but of those that are committed and only have to be applied. `missing`: the stores that cannot be
    /// reached.
    pub fn give_up_orphans(
        &self,
        before_nanos: u64,
        committed: impl Fn(Timestamp) -> bool,
        missing: impl FnOnce() -> Vec<StoreId>,
    ) {
        let mut given_up = Vec::new();
        {
            let mut state = self.state.lock();
            let old: Vec<Timestamp> = state
                .orphans
                .iter()
                .filter(|(at, committer)| committer.since_nanos < before_nanos && !committed(**at))
                .map(|(at, _)| *at)
                .collect();
            for at in old {
                given_up.extend(state.orphans.remove(&at));
            }
            state.prepared.give_up(before_nanos);
        }
        if !given_up.is_empty() {
            self.answer_unknown(given_up, &no_quorum(self.shard, &missing()));
        }
    }

    /// Whether anybody waits for commits in flight.
    pub fn has_waiting(&self) -> bool {
        let state = self.state.lock();
        !state.orphans.is_empty()
            || !state.readers.is_empty()
            || !state.parts.is_empty()
            || state.prepared.has_waiting()
            || !state.holds.waiting.is_empty()
            || state.sequencer.in_flight() > 0
    }

    pub(super) fn answer_unknown(&self, open: Vec<Committer>, cause: &Error) {
        self.shared.release(open.iter().map(|c| c.txn));
        for committer in open {
            let _ = committer.reply.send(Err(unknown_outcome(cause)));
        }
    }

    pub(super) fn acknowledge(&self, acknowledged: Vec<(Timestamp, Committer)>, now_nanos: u64) {
        let shared = &self.shared;
        // Locks first: the next transaction in a queue can start while the reply travels.
        shared.release(acknowledged.iter().map(|(_, committer)| committer.txn));
        shared.metrics.commits.increment(acknowledged.len() as u64);
        for (at, committer) in acknowledged {
            let waited = now_nanos.saturating_sub(committer.since_nanos);
            shared.metrics.commit_seconds.record(seconds(waited));
            // A session that is gone has committed all the same.
            let _ = committer.reply.send(Ok(Committed {
                at,
                catalog_before: committer.catalog_before,
            }));
        }
    }
}

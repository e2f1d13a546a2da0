//! Where everybody meets the store's loop: proposals, messages from peers and requests, under one lock, and the
//! store's health.
//!
//! Proposals need no limit of their own: each session has at most one in it, and what they write is charged to
//! its node's transaction memory until they are answered. Requests need none either: who makes one waits for its
//! answer, or tells of one peer or one copy. Messages have one; those above it are lost, as a network loses
//! them.
//!
//! A proposal that no client waits for may be *deferred*: it does not begin a turn (`deferred`).

mod deferred;

use crate::log_writer::drafting;
use crate::outbox::Addressed;
use crate::replica_record::ReplicaRecord;
use crate::report::Survey;
use bytes::Bytes;
use consensus::{Change, Membership, Message, ReplicaId};
use deferred::Deferred;
use futures::channel::oneshot;
use futures::task::AtomicWaker;
use membership::liveness;
use parking_lot::Mutex;
use shard::{Command, Proposal};
use sharding::{ShardDescriptor, ShardId};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::{Context, Poll};
use storage::Damage;
use storage::gc::Tombstone;
use tokio::sync::watch;
use types::env::Env;
use types::{Error, StoreId};

/// Commits in one write and sync. At more, the acknowledgement of the first waits for too many.
const BATCH_COMMITS: usize = 1024;
/// Bytes of their writes. A single larger commit goes alone.
const BATCH_BYTES: usize = 4 << 20;
/// Messages that wait for the loop: some seconds of a busy store's.
const MESSAGES_WAITING: usize = 65_536;

/// Something that is asked of the loop.
#[derive(Debug)]
pub(crate) enum Request {
    /// Hand the lease of a shard over.
    TransferLease { shard: ShardId, to: StoreId },
    /// Change who is in the group; `descriptor` says it in terms of stores. Answered once it is proposed.
    ChangeMembers {
        shard: ShardId,
        changes: Vec<Change>,
        descriptor: ShardDescriptor,
        reply: oneshot::Sender<types::Result<()>>,
    },
    /// See [`crate::salvage`].
    Salvage {
        ballot: u64,
        order: crate::salvage::Order,
        reply: oneshot::Sender<types::Result<crate::salvage::Inventory>>,
    },
    /// Nobody moves the replicas of this shard any more: that is news for the cluster manager.
    MoveEnded { shard: ShardId },
    /// The size of this shard was measured, which may be news as well.
    Measured { shard: ShardId },
    /// How the replicas of this store stand that have changed since.
    Survey {
        since: u64,
        reply: oneshot::Sender<Survey>,
    },
    /// How a shard stands, as far as this store knows.
    Inspect {
        shard: ShardId,
        reply: oneshot::Sender<types::Result<Inspection>>,
    },
    /// A row of a shard could not be read: its block is damaged.
    Damaged { shard: ShardId, what: String },
    /// This replica's rows are not those of the others.
    Differs {
        shard: ShardId,
        replica: u64,
        what: String,
    },
    /// This replica was removed from its group.
    Removed { shard: ShardId, replica: u64 },
    /// A damaged table is about to be taken out of use: all replicas with keys in it are damaged. Answered once
    /// that is durable; `false`: it cannot be done now.
    DamagedTable {
        damage: Damage,
        reply: oneshot::Sender<bool>,
    },
    /// The leader of a shard is about to resolve parts.
    Draft(drafting::Order),
    /// A draft is finished, here or at a store that was asked for it.
    Drafted,
    /// See [`shard::store_loop::StoreLoop::hurry_follower`].
    HurryFollower { shard: ShardId, follower: StoreId },
    /// A peer was let in: remember it.
    Admitted,
    /// Messages to and from a peer pass again, or no more.
    Connected { peer: StoreId, connected: bool },
    /// The stream of a snapshot has ended.
    SnapshotSent {
        shard: ShardId,
        to: ReplicaId,
        arrived: bool,
    },
    /// A snapshot is offered: make room for it. Answered with the shard whose rows must go first, or `None`: it must
    /// not come.
    PrepareSnapshot {
        record: ReplicaRecord,
        index: u64,
        reply: oneshot::Sender<Option<ShardDescriptor>>,
    },
    /// All rows of a snapshot are in place; its head follows.
    SnapshotArrived {
        shard: ShardId,
        from: StoreId,
        head: Message,
        reply: oneshot::Sender<bool>,
    },
}

/// What the loop knows of a shard.
#[derive(Clone, Debug)]
pub(crate) struct Inspection {
    pub(crate) leads: bool,
    pub(crate) descriptor: ShardDescriptor,
    pub(crate) membership: Membership,
    pub(crate) committed: u64,
    pub(crate) applied: u64,
    /// Its rows are all there, and sound as far as known.
    pub(crate) whole: bool,
    /// How far the leader knows each replica's log to match its own.
    /// 0 for a replica that has not answered over its present connection.
    pub(crate) matched: BTreeMap<ReplicaId, u64>,
}

/// What the loop is to do next.
#[derive(Debug, Default)]
pub struct Work {
    pub(crate) proposals: Vec<Proposal>,
    pub(crate) tombstones: Vec<Tombstone>,
    pub(crate) messages: Vec<(StoreId, Addressed)>,
    pub(crate) liveness: Vec<liveness::Message>,
    pub(crate) requests: Vec<Request>,
}

impl Work {
    pub fn is_empty(&self) -> bool {
        self.proposals.is_empty()
            && self.tombstones.is_empty()
            && self.messages.is_empty()
            && self.liveness.is_empty()
            && self.requests.is_empty()
    }
}

/// Which of the store's loops have ended, in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Ended {
    None,
    Writer,
    All,
}

#[derive(Default)]
struct State {
    proposals: VecDeque<Proposal>,
    deferred: Deferred,
    /// A task calls [`Deferred::tick`].
    is_ticking: bool,
    rest: Work,
    /// Set once: why no write will ever succeed again.
    failure: Option<Error>,
    /// No new commits; the loop ends once the queue is empty.
    closing: bool,
    loop_waits: bool,
}

/// See the module.
pub(crate) struct Inbox {
    state: Arc<Mutex<State>>,
    waker: Arc<AtomicWaker>,
    env: Env,
    failed: watch::Sender<Option<Error>>,
    ended: watch::Sender<Ended>,
}

impl Inbox {
    pub(crate) fn new(env: Env) -> Self {
        Inbox {
            state: Arc::default(),
            waker: Arc::default(),
            env,
            failed: watch::Sender::new(None),
            ended: watch::Sender::new(Ended::None),
        }
    }

    pub(crate) fn failed(&self) -> watch::Receiver<Option<Error>> {
        self.failed.subscribe()
    }

    pub(crate) fn ended(&self) -> watch::Receiver<Ended> {
        self.ended.subscribe()
    }

    /// The order of a shard's proposals is that of these calls.
    pub(crate) fn propose(&self, proposal: Proposal) {
        if !matches!(proposal.command, Command::Prepare(_) | Command::Outcome(_)) {
            return self.put(|state| state.push(proposal));
        }
        // Those for the transaction's other shards on this store are about to come, and are to share its sync.
        let mut state = self.state.lock();
        let is_first = state.proposals.is_empty();
        state.push(proposal);
        if state.loop_waits && is_first {
            drop(state);
            let waker = Arc::clone(&self.waker);
            // It runs after the task that proposes them.
            let wake = async move { waker.wake() };
            self.env.spawn.spawn("wake", Box::pin(wake));
        }
    }

    /// See [`shard::StoreLoop::propose_deferred`].
    pub(crate) fn propose_deferred(&self, proposal: Proposal) {
        let mut state = self.state.lock();
        state.deferred.add(proposal);
        if state.closing {
            drop(state);
            return self.hurry();
        }
        if std::mem::replace(&mut state.is_ticking, true) {
            return;
        }
        drop(state);
        let (state, waker) = (Arc::clone(&self.state), Arc::clone(&self.waker));
        let clock = Arc::clone(&self.env.clock);
        let tick = async move {
            loop {
                clock.sleep(deferred::TICK).await;
                let state = &mut *state.lock();
                if state.deferred.tick(&mut state.proposals) {
                    waker.wake();
                }
                state.is_ticking = !state.deferred.is_empty();
                if !state.is_ticking {
                    return;
                }
            }
        };
        self.env.spawn.spawn("deferral", Box::pin(tick));
    }

    pub(crate) fn hurry(&self) {
        if !self.state.lock().deferred.is_empty() {
            self.put(|state| state.deferred.release_all(&mut state.proposals));
        }
    }

    pub(crate) fn request(&self, request: Request) {
        self.put(|state| state.rest.requests.push(request));
    }

    pub(crate) fn deliver(&self, from: StoreId, messages: Vec<Addressed>) {
        self.put(|state| {
            if state.rest.messages.len() < MESSAGES_WAITING {
                let messages = messages.into_iter().map(|message| (from, message));
                state.rest.messages.extend(messages);
            }
        });
    }

    pub(crate) fn deliver_liveness(&self, messages: Vec<liveness::Message>) {
        self.put(|state| {
            if state.rest.liveness.len() < MESSAGES_WAITING {
                state.rest.liveness.extend(messages);
            }
        });
    }

    /// Tombstones to look at again in the loop's order.
    pub(crate) fn tombstones(&self, tombstones: Vec<Tombstone>) {
        self.put(|state| state.rest.tombstones.extend(tombstones));
    }

    fn put(&self, put: impl FnOnce(&mut State)) {
        let mut state = self.state.lock();
        put(&mut state);
        let wake = std::mem::take(&mut state.loop_waits);
        drop(state);
        if wake {
            self.waker.wake();
        }
    }

    /// The next work, `None` if the store closes and everything is done.
    pub(crate) fn poll_work(&self, context: &mut Context<'_>) -> Poll<Option<Work>> {
        let mut state = self.state.lock();
        let work = state.take_work();
        if !work.is_empty() {
            return Poll::Ready(Some(work));
        }
        if state.closing || state.failure.is_some() {
            return Poll::Ready(None);
        }
        state.loop_waits = true;
        self.waker.register(context.waker());
        Poll::Pending
    }

    /// Ready when there is work, which stays here, or the loop is to end.
    pub(crate) fn poll_arrival(&self, context: &mut Context<'_>) -> Poll<()> {
        let mut state = self.state.lock();
        let has_work = !(state.proposals.is_empty() && state.rest.is_empty());
        if has_work || state.closing || state.failure.is_some() {
            return Poll::Ready(());
        }
        state.loop_waits = true;
        self.waker.register(context.waker());
        Poll::Pending
    }

    /// The next work, if all of it is messages and prepares for wanted shards. `None`: something else has come, and stays here.
    pub(crate) fn poll_siblings(
        &self,
        context: &mut Context<'_>,
        is_wanted: impl Fn(ShardId) -> bool,
    ) -> Poll<Option<Work>> {
        let mut state = self.state.lock();
        let rest = &state.rest;
        // A prepare brings along what was deferred in its shard.
        let may_join = |it: &Proposal| {
            matches!(
                it.command,
                Command::Prepare(_) | Command::Outcome(_) | Command::Forget(_)
            )
        };
        let mut proposals = state.proposals.iter();
        let is_all_wanted = rest.tombstones.is_empty()
            && rest.liveness.is_empty()
            && rest.requests.is_empty()
            && rest.messages.iter().all(|(_, it)| is_wanted(it.shard))
            && proposals.all(|it| may_join(it) && is_wanted(it.shard));
        if !is_all_wanted || state.closing || state.failure.is_some() {
            return Poll::Ready(None);
        }
        let work = state.take_work();
        if !work.is_empty() {
            return Poll::Ready(Some(work));
        }
        state.loop_waits = true;
        self.waker.register(context.waker());
        Poll::Pending
    }

    /// The next work, perhaps none, without waiting.
    pub(crate) fn take_work(&self) -> Work {
        self.state.lock().take_work()
    }

    /// Neither failed nor closing.
    pub(crate) fn is_open(&self) -> bool {
        let state = self.state.lock();
        state.failure.is_none() && !state.closing
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.state.lock().failure.is_some()
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.state.lock().closing
    }

    /// Lets the loop end once it has done what is queued.
    pub(crate) fn close(&self) {
        let state = &mut *self.state.lock();
        state.closing = true;
        state.deferred.release_all(&mut state.proposals);
        self.waker.wake();
    }

    /// No write will ever succeed again. `false`: that was known.
    pub(crate) fn fail(&self, error: &Error) -> bool {
        {
            let mut state = self.state.lock();
            if state.failure.is_some() {
                return false;
            }
            state.failure = Some(error.clone());
            state.proposals.clear();
            state.deferred = Deferred::default();
        }
        tracing::error!(%error, "the store has failed; it refuses all writes from now on");
        self.failed.send_replace(Some(error.clone()));
        self.waker.wake();
        true
    }

    pub(crate) fn set_ended(&self, ended: Ended) {
        self.ended.send_replace(ended);
    }
}

fn written_bytes(writes: &[(Bytes, Option<Bytes>)]) -> usize {
    writes
        .iter()
        .map(|(key, value)| key.len() + value.as_ref().map_or(0, Bytes::len))
        .sum()
}

impl State {
    fn push(&mut self, proposal: Proposal) {
        self.deferred
            .release_before(proposal.shard, &mut self.proposals);
        self.proposals.push_back(proposal);
    }

    fn take_work(&mut self) -> Work {
        let mut commits = 0;
        let mut bytes = 0;
        for proposal in &self.proposals {
            let size = match &proposal.command {
                Command::Commit(commit) => written_bytes(&commit.writes),
                Command::Part(staged) => staged.part.body.len(),
                Command::Prepare(prepare) => written_bytes(&prepare.writes),
                Command::Hold(hold) => hold.locks.iter().map(|(key, _)| key.len()).sum(),
                Command::Handover(it) => it.holders.iter().map(|it| it.locks.bytes()).sum(),
                Command::Split(_)
                | Command::Outcome(_)
                | Command::Forget(_)
                | Command::Freeze(_)
                | Command::Thaw(_)
                | Command::Absorb(_)
                | Command::Renounce(_)
                | Command::Clear(_)
                | Command::Resolve(_)
                | Command::Abandon(_)
                | Command::ReadLease(_) => 0,
            };
            if commits == BATCH_COMMITS || (commits > 0 && bytes + size > BATCH_BYTES) {
                break;
            }
            commits += 1;
            bytes += size;
        }
        let mut work = std::mem::take(&mut self.rest);
        work.proposals = self.proposals.drain(..commits).collect();
        work
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use txn::shard_server::LeaseId;

    fn proposal(shard: u64) -> Proposal {
        Proposal::new(
            ShardId(shard),
            LeaseId::default(),
            Command::Forget(Vec::new()),
        )
    }

    fn shards(work: Work) -> Vec<u64> {
        work.proposals.iter().map(|it| it.shard.0).collect()
    }

    #[test]
    fn deferred_proposals_go_before_the_next_one_of_their_shard_or_when_hurried() {
        let inbox = Inbox::new(txn::testing::still_env(1_000_000, 0));
        let mut first = proposal(1);
        first.lease.term = 7;
        inbox.propose_deferred(first);
        inbox.propose_deferred(proposal(2));
        assert!(inbox.take_work().is_empty());
        inbox.propose(proposal(3));
        inbox.propose(proposal(1));
        let work = inbox.take_work();
        assert_eq!(work.proposals[1].lease.term, 7);
        assert_eq!(shards(work), [3, 1, 1]);
        // After two ticks any other one takes it along.
        for _ in 0..2 {
            assert!(!inbox.state.lock().deferred.tick(&mut VecDeque::new()));
        }
        inbox.propose(proposal(3));
        assert_eq!(shards(inbox.take_work()), [2, 3]);
        for end in [Inbox::hurry, Inbox::close] {
            inbox.propose_deferred(proposal(5));
            assert!(inbox.take_work().is_empty());
            end(&inbox);
            assert_eq!(shards(inbox.take_work()), [5]);
        }
    }

    #[tokio::test]
    async fn a_deferred_proposal_goes_alone_if_no_other_comes() {
        let inbox = Inbox::new(crate::testing::real_env());
        inbox.propose_deferred(proposal(1));
        let work = std::future::poll_fn(|context| inbox.poll_work(context)).await;
        assert_eq!(shards(work.expect("it is open")), [1]);
    }
}

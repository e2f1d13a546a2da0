//! A replica as the store's loop drives it: its Raft group, what is proposed and committed, and on what its
//! lease stands.

mod deferring;
mod effects;
mod ground;
mod handover;
#[cfg(test)]
mod tests;

pub(crate) use effects::{Birth, Effect, Union};
pub(crate) use handover::Left;

use crate::log_writer::drafting::Drafts;
use crate::prompt::Prompt;
use crate::replica_record::{Presence, ReplicaRecord};
use crate::report::ReplicaReport;
use bytes::Bytes;
use consensus::{Awaited, Group, Position, ReplicaId, wire};
use ground::Ground;
use membership::liveness::Liveness;
use shard::read_leases::Granted;
use shard::replica::{Replica, not_merged, not_split};
use shard::{Command, Split};
use sharding::{ShardDescriptor, ShardId};
use smallvec::SmallVec;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use types::{Result, StoreId, Timestamp};

/// Why a replica is to be looked at although nothing happens to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WakeFor {
    Election,
    /// An election in a crowded store waits until enough voters are heard of.
    Quorum,
    Transfer,
    /// Followers have not said that they have all entries.
    Answers,
    /// They have, and have not been told what is committed.
    News,
    /// The same, of ordinary entries.
    OrdinaryNews,
    Orphans,
    Handover,
    /// Entries wait for holders of read leases.
    Readers,
    /// A handover waits for the end of standing leases, or of locks.
    Opportunity,
    /// A follower has left entries for later.
    Apply,
}

/// See the module.
pub(crate) struct Member {
    pub(crate) group: Group,
    pub(crate) replica: Arc<Replica>,
    pub(crate) record: ReplicaRecord,
    /// Proposed here and not committed yet, so that they need not be decoded.
    pub(crate) proposed: VecDeque<(Position, Command)>,
    /// Committed and not applied yet, and the position up to which.
    pub(crate) committed: VecDeque<(Position, Effect)>,
    pub(crate) committed_to: Option<Position>,
    /// Set by a message and cleared by the next wake: see [`Member::applies_later`].
    pub(crate) may_defer: bool,
    /// An entry was committed that is not ordinary, and followers may not know yet.
    pub(crate) has_urgent_news: bool,
    pub(crate) drafts: Drafts,
    /// What the shard is as of the copy that is arriving.
    pub(crate) arriving: Option<ShardDescriptor>,
    pub(crate) commit_ts: Timestamp,
    /// Who may hold read leases.
    pub(crate) readers: Granted,
    pub(crate) ground: Option<Ground>,
    pub(crate) left: Option<Left>,
    /// It began as the leader of this term, which was elected in the other shard's group.
    pub(crate) born_led: Option<(ShardId, u64)>,
    /// How often a majority's support was interrupted: see [`LeaseId::confirmed`].
    pub(crate) confirmed: u64,
    /// The last term whose leader was heard to lead no more.
    resigned: u64,
    /// The store of the last leader that was known.
    pub(crate) last_leader: Option<StoreId>,
    /// Where replicas are that the descriptor does not know (yet).
    homes: BTreeMap<ReplicaId, StoreId>,
    /// When to stand for election, or to look whether answers are missing; monotonic nanoseconds.
    pub(crate) wake_at: Option<u64>,
    /// For what.
    pub(crate) wake_for: WakeFor,
    /// Elections lost or stuck in a row.
    pub(crate) attempts: u32,
    /// When `outline` last changed, as the store counts changes.
    pub(crate) revision: u64,
    pub(crate) outline_reported: Option<Outline>,
    /// How often it was tried to hand over because this store or replica should not lead.
    pub(crate) handovers: usize,
    /// Not again before this time: monotonic nanoseconds.
    pub(crate) hand_over_after: u64,
    /// Who is to have the lease, and until when that waits for locks to go: monotonic nanoseconds.
    pub(crate) transfer_to: Option<(StoreId, u64)>,
}

/// Of a replica, what the cluster manager plans by: it is told when this changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Outline {
    generation: u64,
    term: u64,
    leads: bool,
    has_lease: bool,
    changing: bool,
    damaged: bool,
    size_steps: u64,
}

impl Member {
    pub(crate) fn new(group: Group, replica: Arc<Replica>, record: ReplicaRecord) -> Self {
        let commit_ts = group.log().applied().commit_ts;
        Member {
            group,
            replica,
            record,
            proposed: VecDeque::new(),
            committed: VecDeque::new(),
            committed_to: None,
            may_defer: false,
            has_urgent_news: false,
            drafts: Drafts::default(),
            arriving: None,
            commit_ts,
            readers: Granted::default(),
            ground: None,
            left: None,
            born_led: None,
            last_leader: None,
            confirmed: 0,
            resigned: 0,
            homes: BTreeMap::new(),
            wake_at: None,
            wake_for: WakeFor::Election,
            attempts: 0,
            revision: 0,
            outline_reported: None,
            handovers: 0,
            hand_over_after: 0,
            transfer_to: None,
        }
    }

    pub(crate) fn home(&self, replica: ReplicaId) -> Option<StoreId> {
        let replicas = &self.record.descriptor.replicas;
        let known = replicas.iter().find(|known| known.id == replica.0);
        known
            .map(|known| known.store)
            .or_else(|| self.homes.get(&replica).copied())
    }

    pub(crate) fn met(&mut self, replica: ReplicaId, store: StoreId) {
        if self.home(replica).is_none() {
            self.homes.insert(replica, store);
        }
    }

    /// The store of the replica that leads, as far as known.
    pub(crate) fn leader_store(&self) -> Option<StoreId> {
        if self.resigned == self.group.term() {
            return None;
        }
        let leader = self.group.leader()?;
        if self.has_left(leader) {
            return None;
        }
        self.home(leader)
    }

    /// Whether that replica was removed, as far as is applied here. Names are given in order and once.
    fn has_left(&self, replica: ReplicaId) -> bool {
        let descriptor = &self.record.descriptor;
        let mut members = descriptor.replicas.iter();
        replica.0 < descriptor.next_replica && members.all(|member| member.id != replica.0)
    }

    /// Hears from a message whether the leader leads no more: whoever asks for votes for a later term than the one
    /// it led does not, and nobody leads one term twice. Its store may be as well as ever, so that support of it
    /// says nothing: it has started again, or could not write; and if entries that its followers have are lost to
    /// it, it will not be elected, so they must be free to stand. `true`: that is news.
    pub(crate) fn hears_resignation(&mut self, message: &consensus::Message) -> bool {
        let term = self.group.term();
        let resigns = matches!(wire::kind(message), wire::Kind::Vote { .. })
            && message.term > term
            && self.group.leader() == Some(ReplicaId(message.from))
            && message.from != self.record.id.0;
        resigns && std::mem::replace(&mut self.resigned, term) != term
    }

    pub(crate) fn has_vote_on(&self, store: StoreId) -> bool {
        let mut voters = self.group.membership().voters.iter();
        voters.any(|id| self.home(*id) == Some(store))
    }

    /// Ascending.
    pub(crate) fn voter_stores(&self) -> SmallVec<[StoreId; 5]> {
        let voters = self.group.membership().voters.iter();
        let mut stores: SmallVec<_> = voters.filter_map(|id| self.home(*id)).collect();
        stores.sort_unstable();
        stores
    }

    pub(crate) fn is_alone(&self) -> bool {
        let membership = self.group.membership();
        !membership.is_joint() && membership.voters == [self.record.id]
    }

    /// Fills in what the leader alone knows of a split that it is about to propose. An error: not now.
    pub(crate) fn complete(&self, split: &mut Split) -> Result<()> {
        let refused = |why| Err(not_split(self.replica.shard, why));
        if self.group.is_changing_members() {
            return refused("its members are changing");
        }
        if self.is_splitting() {
            return refused("it is being split already");
        }
        let birth = Birth::read(split.clone(), 0);
        let descriptor = &self.record.descriptor;
        if birth.is_none_or(|birth| birth.left.generation != descriptor.generation + 1) {
            return refused("its descriptor has changed meanwhile");
        }
        split.leader = self.record.id;
        split.membership = self.group.membership().clone();
        Ok(())
    }

    /// Whether this shard can be frozen now. An error: not now.
    pub(crate) fn check_freeze(&self) -> Result<()> {
        let voters = self.group.membership().voters.len();
        let replicas = self.record.descriptor.replicas.iter();
        let meant_to_vote = replicas.filter(|replica| !replica.learner).count();
        if self.group.is_changing_members() || voters < meant_to_vote {
            return Err(not_merged(self.replica.shard, "its members are changing"));
        }
        if self.is_splitting() {
            return Err(not_merged(self.replica.shard, "it is being split"));
        }
        Ok(())
    }

    /// Whether members must not change, since this shard is frozen or may be.
    pub(crate) fn may_be_frozen(&self) -> bool {
        let applied = self.group.log().applied().position.index;
        let knows_all = self.ground.as_ref().is_some_and(|it| applied >= it.index);
        let mut proposed = self.proposed.iter();
        let mut committed = self.committed.iter();
        (self.group.is_leader() && !knows_all)
            || self.replica.is_frozen()
            || proposed.any(|(_, command)| matches!(command, Command::Freeze(_)))
            || committed.any(|(_, effect)| matches!(effect, Effect::Freeze(..)))
    }

    /// Whether a split of this leader is in the log and not applied.
    pub(crate) fn is_splitting(&self) -> bool {
        let mut proposed = self.proposed.iter();
        proposed.any(|(_, command)| matches!(command, Command::Split(_)))
            || self
                .committed
                .iter()
                .any(|(_, effect)| matches!(effect, Effect::Split(_)))
    }

    /// Whether a message may be handed to the group. A vote against a leader whose store this one supports
    /// would break the promise that its lease stands on.
    pub(crate) fn admits(
        &self,
        me: StoreId,
        from: StoreId,
        message: &consensus::Message,
        liveness: &Liveness,
        now: Timestamp,
    ) -> bool {
        if message.to != self.record.id.0 || self.record.presence == Presence::Leaving {
            return false;
        }
        match wire::kind(message) {
            // The next leader would not know of them.
            wire::Kind::Vote { .. } if self.replica.has_standing_leases() => false,
            wire::Kind::Vote { invited: true } => true,
            wire::Kind::Vote { invited: false } => match self.leader_store() {
                Some(leader) if leader == me && self.group.is_leader() => {
                    !self.is_alone() && now > self.replica.lease_end()
                }
                leader => leader == Some(from) || !self.is_bound(me, liveness),
            },
            // The rows that belong to it are streamed apart.
            wire::Kind::Snapshot => false,
            wire::Kind::Lead => true,
            // Answers to what this replica once asked. One of a later term would take from it whom it follows, and
            // so leave it free to vote.
            wire::Kind::Other => message.term <= self.group.term() || !self.is_bound(me, liveness),
        }
    }

    /// Whether this replica follows somebody whom its store supports. An earlier life of this very replica is nobody.
    fn is_bound(&self, me: StoreId, liveness: &Liveness) -> bool {
        let leader = self.leader_store();
        leader.is_some_and(|leader| leader != me && liveness.supports(leader).is_some())
    }

    /// Whether this replica should lead, because nobody else does whom its store supports.
    pub(crate) fn should_campaign(&self, me: StoreId, liveness: &Liveness) -> bool {
        if self.group.was_demoted() {
            return true;
        }
        // An outgoing voter, too: while the members are joint, its log may be the only one that can win.
        let membership = self.group.membership();
        let mut voters = membership.voters.iter().chain(&membership.outgoing);
        !self.group.is_leader()
            && self.record.presence == Presence::Whole
            && voters.any(|id| *id == self.record.id)
            && !self.is_bound(me, liveness)
    }

    /// How long a round trip to the farthest of the voters takes that can succeed the last leader, and how many of them
    /// stand for election before this one.
    pub(crate) fn turn_to_stand(&self, me: StoreId, liveness: &Liveness) -> (Duration, u32) {
        let voters = self.group.membership().voters.iter();
        let stores = voters.filter_map(|id| self.home(*id));
        let others = stores.filter(|store| {
            *store != me && Some(*store) != self.last_leader && liveness.supports(*store).is_some()
        });
        let (millis, before) = others.fold((0, 0), |(millis, before), store| {
            let millis = liveness.round_trip_millis(store).max(millis);
            (millis, before + u32::from(store < me))
        });
        (Duration::from_millis(millis), before)
    }

    /// How many voters that are heard of are to stand before this one: the last leader, then the others in an order that differs from
    /// shard to shard, so that leases stay spread. `None`: too few are heard of to elect one.
    pub(crate) fn rank_to_stand(&self, me: StoreId, liveness: &Liveness) -> Option<u32> {
        let voters = &self.group.membership().voters;
        let turn = self.replica.shard.0 as usize % voters.len().max(1);
        let in_turn = voters[turn..].iter().chain(&voters[..turn]);
        let is_heard = |store| store == me || liveness.supports(store).is_some();
        let heard = in_turn.filter(|id| self.home(**id).is_some_and(is_heard));
        let mut heard: SmallVec<[ReplicaId; 5]> = heard.copied().collect();
        heard.sort_by_key(|id| Some(*id) != self.group.leader());
        let rank = heard.iter().take_while(|id| **id != self.record.id).count();
        (heard.len() * 2 > voters.len()).then_some(rank as u32)
    }

    /// Whether it has voted in this term, perhaps for itself, and has not heard who has won.
    pub(crate) fn awaits_election(&self) -> bool {
        self.group.promised().vote != 0 && self.group.leader().is_none()
    }

    /// To be called before entries are acknowledged.
    pub(crate) fn end_own_read_lease(&self) {
        let is_renewal = || match self.group.last_command().map(|it| Command::decode(&it)) {
            Some(Ok(Command::ReadLease(lease))) => lease.holders.contains(&self.record.id),
            _ => false,
        };
        self.replica
            .end_read_lease(self.group.last_index(), is_renewal);
    }

    /// Nobody knows which read leases were granted until now: they may be anybody's, until `until`.
    pub(crate) fn assume_readers(&mut self, until: Timestamp) {
        let others = self.record.descriptor.replicas.iter();
        let others = others.map(|replica| ReplicaId(replica.id));
        let others: Vec<ReplicaId> = others.filter(|id| *id != self.record.id).collect();
        self.readers = Granted::default();
        let last = self.group.last_index();
        self.readers.grant(&others, last, until);
    }

    /// Whether there is something to apply that may be applied now.
    pub(crate) fn has_to_apply(&mut self, now: Timestamp) -> bool {
        self.committed_to.is_some()
            && !self.drafts.is_awaited
            && !self.readers.hold_back(&self.group, now)
            && !self.leaves_others_behind()
            && !self.applies_later()
    }

    /// Whether what is committed removes this very leader, and too few of the others know. Only it can tell them that
    /// they do not need its vote any more: were it to leave first, and another of the former members be dead, they
    /// would wait for both. Such an entry comes only from an earlier version, which removed voters in one step.
    fn leaves_others_behind(&self) -> bool {
        let leaves = |effect: &Effect| match effect {
            Effect::Members(descriptor) => {
                let mut replicas = descriptor.replicas.iter();
                replicas.all(|replica| replica.id != self.record.id.0)
            }
            _ => false,
        };
        self.group.is_leader()
            && self.group.is_changing_members()
            && self.committed.iter().any(|(position, effect)| {
                leaves(effect) && !self.group.is_known_to_others(position.index)
            })
    }

    /// Whether a commit is known to be committed here, and not applied yet: of a large one that takes some time.
    pub(crate) fn is_committed(&self, at: Timestamp) -> bool {
        self.committed.iter().any(|(_, effect)| match effect {
            Effect::Write(commit) => commit.commit_ts == at,
            Effect::Clear(clear) => clear.commit_ts == at,
            _ => false,
        })
    }

    /// How much longer committed entries may have to wait for holders of read leases.
    pub(crate) fn waits_for_readers(&mut self, now: Timestamp) -> Option<Duration> {
        self.committed_to?;
        if !self.readers.hold_back(&self.group, now) {
            return None;
        }
        let millis = self.readers.until()?.millis().saturating_sub(now.millis());
        // One more: at that very moment it is not over.
        Some(Duration::from_millis(millis + 1))
    }

    /// Whether a read lease is on its way through the log, or may be held by somebody. If so, and nothing follows it, an
    /// entry without effect is proposed, so that it ends.
    pub(crate) fn ends_read_leases(&mut self, now: Timestamp, pause_millis: u64) -> bool {
        let again = now.plus_millis(pause_millis);
        let unapplied =
            |(_, command): &(Position, Command)| matches!(command, Command::ReadLease(_));
        let unseen = |(_, effect): &(Position, Effect)| matches!(effect, Effect::ReadLease(_));
        let on_its_way = !self.replica.withhold_read_leases(again)
            || self.proposed.iter().any(unapplied)
            || self.committed.iter().any(unseen);
        let held = self.readers.hold_back(&self.group, now);
        if held && self.readers.last_index() == Some(self.group.last_index()) {
            self.group.propose([Bytes::new()]);
        }
        on_its_way || held
    }

    pub(crate) fn outline(&self) -> Outline {
        Outline {
            generation: self.record.descriptor.generation,
            term: self.group.term(),
            leads: self.group.is_leader(),
            has_lease: self
                .ground
                .as_ref()
                .is_some_and(|ground| ground.granted && !ground.given_away),
            changing: self.group.membership().is_joint(),
            size_steps: self.replica.size.estimate().unwrap_or(0) / shard::sizes::SIZE_STEP,
            damaged: self.record.presence == Presence::Damaged,
        }
    }

    pub(crate) fn report(&self, now: Timestamp) -> ReplicaReport {
        let log = self.group.log();
        let membership = self.group.membership();
        ReplicaReport {
            descriptor: self.record.descriptor.clone(),
            replica: self.record.id.0,
            leads: self.group.is_leader(),
            holds_lease: now <= self.replica.lease_end(),
            term: self.group.term(),
            applied: log.applied().position.index,
            log_entries: log.entry_count() as u64,
            voters: membership.voters.iter().map(|id| id.0).collect(),
            // Also between the steps of a move.
            changing: membership.is_joint() || self.replica.is_moving(),
            bytes: self.replica.size.estimate(),
            damaged: self.record.presence == Presence::Damaged,
        }
    }

    /// Whether commits of this leader do not wait for the follower there: others who are quicker make a majority with
    /// it, or it is a learner. Holders of read leases are all waited for. `prompt` is `None` where those others are chosen already.
    pub(crate) fn can_do_without(&self, store: StoreId, prompt: Option<&Prompt>) -> bool {
        let membership = self.group.membership();
        let voters = &membership.voters;
        if !self.group.is_leader()
            || membership.is_joint()
            || !voters.contains(&self.record.id)
            || self.readers.until().is_some()
            || self.is_handing_over()
        {
            return false;
        }
        let stores = self.voter_stores();
        let is_spare = |prompt: &Prompt| prompt.come_before(store, &stores, voters.len() / 2);
        let replica = self.record.descriptor.replica_on(store);
        replica.is_some_and(|replica| replica.learner)
            || (stores.contains(&store) && prompt.is_none_or(is_spare))
    }

    /// Whether a copy for this replica mends the shard: it is for a voter, or a voter cannot be reached, or the shard has too few
    /// to survive the loss of one.
    pub(crate) fn is_repaired_by(
        &self,
        replica: ReplicaId,
        me: StoreId,
        reachable: impl Fn(StoreId) -> bool,
    ) -> bool {
        let voters = &self.group.membership().voters;
        voters.contains(&replica) || voters.len() < 3 || !self.missing(me, reachable).is_empty()
    }

    /// The stores of other voters that cannot be reached.
    pub(crate) fn missing(&self, me: StoreId, reachable: impl Fn(StoreId) -> bool) -> Vec<StoreId> {
        let voters = self.group.membership().voters.iter();
        let stores = voters.filter_map(|id| self.home(*id));
        stores
            .filter(|store| *store != me && !reachable(*store))
            .collect()
    }

    /// The most that this leader has yet to hear from any of those whose stores can be reached. A follower that does
    /// not know what is committed is behind until it hears more, and in a silent group there is no more.
    pub(crate) fn awaited(&self, reachable: impl Fn(StoreId) -> bool) -> Option<Awaited> {
        // Also of a group of one voter: it may have learners.
        if !self.group.is_leader() {
            return None;
        }
        let membership = self.group.membership();
        membership
            .voters
            .iter()
            .chain(&membership.learners)
            .chain(&membership.outgoing)
            .filter(|id| **id != self.record.id && self.home(**id).is_some_and(&reachable))
            .filter_map(|id| self.group.awaited(*id))
            .max()
    }
}

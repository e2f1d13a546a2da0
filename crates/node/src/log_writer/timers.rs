//! What the loop does when time passes: elections, missing answers, commits whose fate stays unknown.

use super::LogWriter;
use super::handover::UNFIT_PAUSE;
use crate::health::Fitness;
use crate::member::WakeFor;
use crate::replica_record::Presence;
use consensus::Awaited;
use sharding::ShardId;
use std::time::Duration;

/// A replica that finds itself without a leader waits a random time below this before it stands, so that one
/// stands first: a round trip and a sync or two.
const STAGGER: Duration = Duration::from_millis(20);
/// After an election that nobody won, twice as long each time, up to the second.
const RETRY: Duration = Duration::from_millis(50);
const RETRY_MOST: Duration = Duration::from_secs(1);
/// A store with more replicas than this is crowded: when all of them hold elections at once, as after a restart, a vote waits behind
/// thousands of others. Candidates that stood meanwhile would spoil those elections, and add to the queue.
const CROWD: usize = 256;
/// How much longer a vote may take for each further replica.
const CROWD_DELAY: Duration = Duration::from_micros(200);
/// How long an election may take that this replica has voted in, as after a handover: two far round trips, or slow syncs.
/// A second candidate would cost the shard's transactions their locks.
const ELECTION: Duration = Duration::from_millis(600);
/// A leader that has had no answer for so long asks again.
const ANSWER_PATIENCE: Duration = Duration::from_millis(300);
/// A leader tells followers what is committed if for so long there was no entry to tell it with.
const NEWS_PATIENCE: Duration = Duration::from_millis(20);
/// The same for ordinary entries within one region, which followers need only to be near when they take over.
const ORDINARY_NEWS_PATIENCE: Duration = Duration::from_millis(150);
/// All followers of a store apply what they have left for later at the same moments, which are so far apart.
const APPLY_PERIOD: Duration = Duration::from_millis(50);
/// A handover that has not come about in this time has failed.
const TRANSFER_PATIENCE: Duration = Duration::from_secs(1);
/// How much longer an unfit store waits before it stands for election: an election takes less, so if nobody leads
/// then, nobody who is fitter can.
const UNFIT_PATIENCE: Duration = Duration::from_secs(2);
/// How often a leader looks whether those who wait for commits in flight wait in vain.
const WAITING_LOOK: Duration = Duration::from_secs(1);
/// How often a leader that is to hand over, or an only voter that is to lead, looks whether standing leases and locks are over.
const OPPORTUNITY_LOOK: Duration = Duration::from_millis(50);

impl LogWriter {
    /// How long nothing is to be done without work. `None`: for ever.
    pub(super) fn pause(&self) -> Option<Duration> {
        let now = self.env.clock.monotonic_nanos();
        let member = self.wakes.first().map(|(at, _)| at.saturating_sub(now));
        let member = member.map(Duration::from_nanos);
        let later = self.outbox.next_due().map(|at| at.saturating_sub(now));
        let later = later.map(Duration::from_nanos);
        let liveness = match self.is_awake() {
            true => self.liveness.next_wake(),
            false => Some(self.wakes_at),
        };
        let liveness = liveness.map(|at| {
            let millis = at.millis().saturating_sub(self.clock.peek().millis());
            // One more: a wake within this millisecond would turn in circles until it is over.
            Duration::from_millis(millis + 1)
        });
        let is_held = !(self.held.is_empty() && self.orders.is_empty() && self.awaiting.is_empty());
        let held = is_held.then_some(super::pacing::HOLD_PAUSE);
        [member, later, liveness, held].into_iter().flatten().min()
    }

    /// Sets when a replica is to be looked at next, if at all.
    pub(super) fn plan_wake(&mut self, shard: ShardId) {
        let now = self.env.clock.monotonic_nanos();
        let crowd_delay = CROWD_DELAY * self.members.len().saturating_sub(CROWD) as u32;
        let Some(member) = self.members.get_mut(&shard) else {
            return;
        };
        let connected = &self.connected;
        let should_not_lead =
            self.fitness != Fitness::Fit || member.record.presence == Presence::Damaged;
        let wait = if member.should_campaign(self.store, &self.liveness) {
            let rank = member.rank_to_stand(self.store, &self.liveness);
            if member.is_alone() && member.replica.has_standing_leases() {
                Some((WakeFor::Election, OPPORTUNITY_LOOK))
            } else if member.is_alone() {
                Some((WakeFor::Election, Duration::ZERO))
            } else if rank.is_none() && !crowd_delay.is_zero() {
                member.attempts = 0;
                Some((WakeFor::Quorum, RETRY_MOST + crowd_delay * 2))
            } else {
                let (round_trip, before) = member.turn_to_stand(self.store, &self.liveness);
                let (least, most) = election_wait(member.attempts, round_trip, before);
                let spread = (most - least).as_nanos() as u64;
                let least = least + crowd_delay * (rank.unwrap_or(0) + member.attempts.min(1));
                // Within one region a vote from before a restart is not waited for.
                let may_last = self.registry.is_spread() || member.last_leader.is_some();
                let least = match may_last && member.attempts == 0 && member.awaits_election() {
                    true => least + ELECTION,
                    false => least,
                };
                // Whoever is fit and can be reached stands first.
                let others = member.record.descriptor.replicas.iter();
                let others = others.filter(|replica| replica.store != self.store);
                let reachable = others.filter(|replica| connected.contains(&replica.store));
                let least = match self.fitness {
                    Fitness::Fit => least,
                    _ if reachable.count() == 0 => least,
                    _ => least + UNFIT_PATIENCE,
                };
                // Its request for votes would free its followers before the promises of its last life are over.
                let asleep = self
                    .wakes_at
                    .millis()
                    .saturating_sub(self.clock.peek().millis());
                let least = least + Duration::from_millis(asleep);
                let wait = least + Duration::from_nanos(self.env.rng.next_u64() % spread.max(1));
                Some((WakeFor::Election, wait))
            }
        } else {
            member.attempts = 0;
            if member.applies_later() {
                let passed = Duration::from_nanos(now % APPLY_PERIOD.as_nanos() as u64);
                Some((WakeFor::Apply, APPLY_PERIOD - passed))
            } else if let Some(wait) = member.waits_for_readers(self.clock.peek()) {
                Some((WakeFor::Readers, wait.min(ANSWER_PATIENCE)))
            } else if member.transfer_to.is_some()
                || (should_not_lead && member.replica.has_standing_leases())
            {
                Some((WakeFor::Opportunity, OPPORTUNITY_LOOK))
            } else if member.is_handing_over() {
                Some((WakeFor::Transfer, TRANSFER_PATIENCE))
            } else if let Some(awaited) = member.awaited(|store| connected.contains(&store)) {
                Some(match awaited {
                    Awaited::Entries => (WakeFor::Answers, ANSWER_PATIENCE),
                    Awaited::Commit if member.has_urgent_news || self.registry.is_spread() => {
                        (WakeFor::News, NEWS_PATIENCE)
                    }
                    Awaited::Commit => (WakeFor::OrdinaryNews, ORDINARY_NEWS_PATIENCE),
                })
            } else if !member.is_alone() && member.replica.has_waiting() {
                Some((WakeFor::Orphans, WAITING_LOOK))
            } else if self.fitness != Fitness::Fit && member.group.is_leader() && !member.is_alone()
            {
                Some((WakeFor::Handover, UNFIT_PAUSE))
            } else {
                None
            }
        };
        let Some((wake_for, wait)) = wait else {
            return self.set_wake(shard, None);
        };
        if member.wake_at.is_some() && member.wake_for == wake_for && !wait.is_zero() {
            // Whoever is patient anew at every turn of a busy store is so for ever.
            return;
        }
        member.wake_for = wake_for;
        self.set_wake(shard, Some(now + wait.as_nanos() as u64));
    }

    fn set_wake(&mut self, shard: ShardId, at: Option<u64>) {
        let Some(member) = self.members.get_mut(&shard) else {
            return;
        };
        if let Some(before) = member.wake_at {
            self.wakes.remove(&(before, shard));
        }
        member.wake_at = at;
        if let Some(at) = at {
            self.wakes.insert((at, shard));
        }
    }

    /// Looks at the replicas whose time has come.
    pub(super) fn stand_for_elections(&mut self) {
        let now = self.env.clock.monotonic_nanos();
        while let Some((at, shard)) = self.wakes.first().copied()
            && at <= now
        {
            self.set_wake(shard, None);
            self.touched.insert(shard);
            let Some(member) = self.members.get_mut(&shard) else {
                continue;
            };
            member.may_defer = false;
            member.has_urgent_news &= member.wake_for != WakeFor::News;
            if member.has_lease_in_vain(self.clock.peek()) {
                // Without support there is no lease, and without a quorum nobody who would depose this leader.
                // Who reads asks elsewhere; whose commits are in flight is told after some time.
                member.give_lease_up();
            }
            let patience = self.options.patience.as_nanos() as u64;
            let before = now.saturating_sub(patience);
            let connected = &self.connected;
            let missing = || member.missing(self.store, |store| connected.contains(&store));
            let committed = |at| member.is_committed(at);
            member.replica.give_up_orphans(before, committed, missing);
            if member.should_campaign(self.store, &self.liveness) {
                if member.replica.has_standing_leases() {
                    // To stand would free the others to elect a store that does not know of them.
                    continue;
                }
                if !matches!(member.wake_for, WakeFor::Election | WakeFor::Quorum) {
                    // It has lost its leader in this very turn, perhaps by a vote for the successor: its time to stand is yet to come.
                    continue;
                }
                member.attempts += 1;
                let (term, attempt) = (member.group.term(), member.attempts);
                match member.last_leader {
                    // No move records this, and it explains why transactions lose their locks.
                    Some(leader) if attempt == 1 && leader != self.store => tracing::info!(
                        shard = shard.0,
                        leader = leader.0,
                        "stands for election: the leader is silent or has resigned"
                    ),
                    _ => tracing::debug!(shard = shard.0, term, attempt, "stands for election"),
                }
                // It fails only for a replica that has no vote.
                let _ = member.group.campaign();
            } else if member.has_handed_over_in_vain() {
                member.group.abort_transfer();
                if member.record.presence == Presence::Damaged {
                    // It holds no lease, and the next one is asked.
                    continue;
                }
                // Nobody knows whether the other one leads: begin a term in which there is no doubt.
                member.group.step_down();
                let _ = member.group.campaign();
            } else if member.group.is_leader() {
                member.group.ping();
            }
        }
    }

    pub(super) fn forget_wake(&mut self, shard: ShardId) {
        self.set_wake(shard, None);
    }
}

/// Between which times a replica stands for election that has done so `attempts` times in vain, and has `before` others
/// ahead of it.
///
/// Far apart, chance does not keep two candidates from splitting the votes: they stand one after the other, and each has the
/// time that it takes to be elected and to say so, two and a half round trips.
fn election_wait(attempts: u32, round_trip: Duration, before: u32) -> (Duration, Duration) {
    let election = round_trip * 5 / 2;
    let turn = election * before;
    match attempts {
        0 => (turn, turn + STAGGER),
        n => {
            let most = RETRY.saturating_mul(1 << n.min(8)).min(RETRY_MOST);
            let least = (most / 2).max(election + turn);
            (least, most.max(least + election))
        }
    }
}

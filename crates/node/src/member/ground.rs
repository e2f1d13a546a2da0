//! What a leader's lease stands on, and what it allows.

use super::{Effect, Member, WakeFor};
use crate::lease_ends::{Basis, LeaseEnds, Voters};
use crate::replica_record::Presence;
use bytes::Bytes;
use consensus::ReplicaId;
use membership::liveness::{Liveness, Spell};
use shard::{Command, CommitName, LAPSE_PATIENCE_MILLIS, Proposal};
use sharding::ShardId;
use smallvec::SmallVec;
use std::collections::BTreeMap;
use txn::TxnId;
use txn::node_clock::NodeClock;
use txn::shard_server::LeaseId;
use types::{StoreId, Timestamp};

/// What a leader's lease stands on.
///
/// A voter's support keeps it from helping to replace the leader only if the voter knows that this leader is who its
/// store supports: if it has acknowledged an entry of the term *after* its store gave the support. Before, it may
/// have voted for somebody else. So a voter counts once its log matches the leader's beyond where the leader's
/// log ended when the support was first heard of. For a supporter that has withdrawn all of that begins again: it
/// may have voted before it gave support once more. As long as a majority has not, nobody else was elected, and the
/// lease is the same.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Ground {
    pub(crate) term: u64,
    /// The entry that opened the term. Once it is applied, all that was ever committed is.
    pub(crate) index: u64,
    /// The lease is granted.
    pub(crate) granted: bool,
    /// Another replica was asked to take over. Whether it did is not known, so there is no lease in this
    /// term any more.
    pub(crate) given_away: bool,
    /// That replica, while what was sequenced before is still on its way into the log, with the handover's entry at its end.
    successor: Option<ReplicaId>,
    /// At the last look there was no other voter.
    was_alone: bool,
    bound: BTreeMap<StoreId, Bound>,
}

/// When a supporter counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Bound {
    spell: Spell,
    /// Beyond which index the log of its replica must reach.
    beyond: u64,
}

impl Member {
    /// Whether this leader's log has the outcomes of these transactions, or gets them with `next`. See [`Proposal::follows`].
    pub(crate) fn has_outcomes(&self, names: &[CommitName], next: &[Command]) -> bool {
        names.iter().all(|name| {
            // Those of earlier terms may have been overwritten.
            let proposed = (self.proposed.iter()).filter(|(at, _)| at.term == self.group.term());
            let mut commands = next.iter().rev().chain(proposed.map(|(_, it)| it));
            let mut effects = self.committed.iter().map(|(_, it)| it);
            commands.any(|it| matches!(it, Command::Outcome(it) if it.name == *name))
                || effects.any(|it| matches!(it, Effect::Outcome(it, _) if it.name == *name))
                || !self.replica.is_open(*name)
        })
    }

    /// The stores of other voters that support this one, and in which spell.
    fn supporters(&self, liveness: &Liveness) -> Vec<(StoreId, Spell)> {
        let membership = self.group.membership();
        let voters = membership.voters.iter().chain(&membership.outgoing);
        let stores = voters.filter_map(|id| self.home(*id));
        stores
            .filter(|store| {
                let until = liveness.supported_by(*store);
                until.is_some_and(|until| until > Timestamp::ZERO)
            })
            .map(|store| (store, liveness.spell(store)))
            .collect()
    }

    /// Which of the voters are bound to this leader.
    fn basis(&self, ground: &Ground) -> Basis {
        let is_bound = |id: ReplicaId, store: StoreId| {
            if id == self.record.id {
                return Some((store, Spell::default()));
            }
            let bound = ground.bound.get(&store)?;
            let matched = self.group.matched(id)?;
            (matched > bound.beyond).then_some((store, bound.spell))
        };
        let of = |ids: &[ReplicaId]| -> Voters {
            let stores = ids.iter().filter_map(|id| is_bound(*id, self.home(*id)?));
            let mut bound: SmallVec<[(StoreId, Spell); 3]> = stores.collect();
            bound.sort_unstable();
            Voters {
                bound,
                count: ids.len(),
            }
        };
        let membership = self.group.membership();
        let mut basis = Basis::new();
        basis.push(of(&membership.voters));
        if membership.is_joint() {
            basis.push(of(&membership.outgoing));
        }
        basis
    }

    /// Brings the lease in line with the group and with who supports this store. `true`: an entry was proposed
    /// that binds supporters.
    pub(crate) fn update_lease(
        &mut self,
        liveness: &Liveness,
        ends: &mut LeaseEnds,
        clock: &NodeClock,
    ) -> bool {
        if !self.group.is_leader() || self.record.presence == Presence::Damaged {
            if self.ground.take().is_some() {
                self.replica.revoke();
            }
            return false;
        }
        let term = self.group.term();
        let alone = self.is_alone();
        let last = self.group.last_index();
        let mut ground = match self.ground.take() {
            Some(ground) if ground.term == term => ground,
            former => {
                if former.is_some() && !alone {
                    // Deposed and elected again since the last look; others may have led in between.
                    self.replica.revoke();
                }
                // Who supports this store already is bound by the entry that opens the term.
                let supporters = self.supporters(liveness).into_iter();
                let beyond = last - 1;
                Ground {
                    term,
                    index: last,
                    granted: false,
                    // A handover may begin in the turn of the election.
                    given_away: self.group.is_transferring(),
                    successor: None,
                    was_alone: alone,
                    bound: supporters
                        .map(|(store, spell)| (store, Bound { spell, beyond }))
                        .collect(),
                }
            }
        };
        if ground.given_away {
            self.ground = Some(ground);
            return false;
        }
        let known = ground.bound.len();
        let still = |store: &StoreId, bound: &Bound| liveness.spell(*store) == bound.spell;
        ground.bound.retain(|store, bound| still(store, bound));
        let lost_some = ground.bound.len() < known;
        if lost_some && !alone && !self.basis(&ground).iter().all(Voters::is_majority) {
            // Between the one who withdrew and the others, somebody else may have been elected. If not, a majority
            // will be bound once more, in this term.
            self.replica
                .lapse(clock.peek().plus_millis(LAPSE_PATIENCE_MILLIS));
            self.confirmed += 1;
            ground.granted = false;
            // What is in flight is below the timestamps that are given then.
            ground.index = last;
        }
        let mut proposed = false;
        if !alone {
            let supporters = self.supporters(liveness).into_iter();
            let new: Vec<(StoreId, Spell)> = supporters
                .filter(|(store, _)| !ground.bound.contains_key(store))
                .collect();
            if !new.is_empty() && self.group.propose([Bytes::new()]).is_some() {
                let beyond = last;
                let new = new.into_iter();
                ground
                    .bound
                    .extend(new.map(|(store, spell)| (store, Bound { spell, beyond })));
                proposed = true;
            }
        }
        if std::mem::replace(&mut ground.was_alone, alone) && !alone {
            // Until the second voter is bound the lease reaches nowhere.
            let until = clock.peek().plus_millis(LAPSE_PATIENCE_MILLIS);
            self.replica.await_support(until);
        }
        let end = match alone {
            true => ends.forever(),
            false => ends.on(self.basis(&ground), liveness),
        };
        let lease = LeaseId {
            group: self.elected_in(term),
            term,
            confirmed: self.confirmed,
        };
        let held = self.replica.granted_lease();
        // A group of one voter has nobody else who could have held the lease meanwhile.
        if held == Some(lease) || (held.is_some() && alone) {
            self.replica.extend(end);
            ground.granted = true;
        } else if self.group.log().applied().position.index >= ground.index {
            let handover = self.take_handover(term);
            (self.replica).grant_after(handover, lease, self.commit_ts, clock.now(), end);
            ground.granted = true;
        }
        self.ground = Some(ground);
        proposed
    }

    /// Ends the lease so that its locks are carried, if they can be. The other replica is asked once their entry is in the log.
    pub(crate) fn begin_handover(&mut self, to: ReplicaId, gateway_of: impl Fn(TxnId) -> StoreId) {
        let is_held = |it: &Ground| it.granted && !it.given_away;
        match &mut self.ground {
            Some(ground)
                if ground.successor.is_some()
                    || is_held(ground) && self.replica.hand_over(gateway_of) =>
            {
                (ground.given_away, ground.successor) = (true, Some(to));
            }
            _ => self.hand_over_to(to),
        }
    }

    /// That entry is in the log.
    pub(crate) fn go_on_with_handover(&mut self) {
        if let Some(to) = self.ground.as_ref().and_then(|it| it.successor) {
            self.hand_over_to(to);
        }
    }

    /// Asks another replica to take over. From now on nothing is read or committed here in this term, whatever becomes of it.
    /// What is in flight is finished by the successor.
    pub(crate) fn hand_over_to(&mut self, to: ReplicaId) {
        if let Some(ground) = &mut self.ground {
            (ground.given_away, ground.successor) = (true, None);
        }
        self.replica.revoke();
        self.group.transfer_leader(to);
    }

    /// Whether this leader waits for another replica to take over. Raft forgets a transfer to one that loses its vote meanwhile,
    /// but the lease of this term is gone all the same.
    pub(crate) fn is_handing_over(&self) -> bool {
        let is_given_away = |it: &Ground| it.given_away && it.term == self.group.term();
        self.group.is_transferring()
            || self.group.is_leader() && self.ground.as_ref().is_some_and(is_given_away)
    }

    /// To be asked at a wake. One that was planned for another reason may come at the very beginning of a handover.
    pub(crate) fn has_handed_over_in_vain(&self) -> bool {
        self.wake_for == WakeFor::Transfer && self.is_handing_over()
    }

    /// See [`LeaseId::group`].
    pub(crate) fn elected_in(&self, term: u64) -> ShardId {
        match self.born_led {
            Some((group, first)) if first == term => group,
            _ => self.replica.shard,
        }
    }

    /// Ends a lease that is over. Who supports this store again by now must be bound anew before there is another one.
    pub(crate) fn give_lease_up(&mut self) {
        if let Some(ground) = &mut self.ground {
            ground.granted = false;
            ground.bound.clear();
            ground.index = self.group.last_index();
        }
        self.confirmed += 1;
        self.replica.revoke();
    }

    /// Whether what was sequenced under this lease may go into the log now. After another replica has led, it
    /// would be below what that one committed.
    pub(crate) fn takes(&self, proposal: &Proposal) -> bool {
        if !self.group.is_leader() || self.group.is_transferring() {
            return false;
        }
        let lease = proposal.lease;
        // These have no timestamp of the lease.
        let is_part = matches!(
            proposal.command,
            Command::Part(_)
                | Command::Resolve(_)
                | Command::Abandon(_)
                | Command::Outcome(_)
                | Command::Forget(_)
                | Command::Thaw(_)
                | Command::Renounce(_)
        );
        let stands = self.ground.as_ref().is_some_and(|ground| {
            let is_held = ground.granted && self.confirmed == lease.confirmed;
            (!ground.given_away || ground.successor.is_some())
                && ground.term == self.group.term()
                && ground.term == lease.term
                && (is_held || is_part)
        });
        stands || self.is_alone()
    }

    /// Whether the lease's time is over for good, and somebody waits for what was begun under it. A heartbeat that
    /// is late on a busy machine is no reason to give anything up.
    pub(crate) fn has_lease_in_vain(&self, now: Timestamp) -> bool {
        let ground = self.ground.as_ref();
        let granted = ground.is_some_and(|ground| ground.granted && !ground.given_away);
        let may_go_on = self.replica.lease_may_go_on(now) || self.replica.has_lapsed(now);
        granted && !self.is_alone() && !may_go_on && self.replica.has_waiting()
    }
}

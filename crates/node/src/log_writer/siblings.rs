//! The prepares of one transaction share one sync at each store (decision 51).
//!
//! A store that leads some of a transaction's shards and follows in others gets its prepares within a fraction of a millisecond: its own
//! as proposals, the others from their leaders. If it synced for the first, the rest would wait behind that sync, and so would the
//! leaders that wait for its answer.
//!
//! ```text
//!   first prepare ──► write, send ──► wait for its siblings: write, send ──► ONE sync ──► answer, apply
//! ```
//! *Siblings* are the prepares of one transaction in different shards. Two stores are *partners* in it if each leads one of its shards
//! in which the other has a vote; both know that from their own replicas. Partners send each other their prepares at once
//! ([`crate::prompt`] does not apply), and each waits for those of the other.
//!
//! **The ring.** Where all its shards have the same voters, in one region, each leader needs only as many partners as make a majority with
//! it: the next ones in the order of stores, and round. Only those get its prepares at once and wait for them. The others hear later.
//!
//! **Who else waits.** The loop waits only while it has no other shard and no other commit of its own in hand, and stops when one comes.
//! Entries that a follower got together with the prepare wait with it. A sibling that is late delays its own transaction anyway.
//!
//! **Nothing counts earlier than before.** Entries are written before they are sent, and a group whose entries are not synced takes
//! no message and no proposal: for it the wait is part of a long sync.

use super::{LogWriter, Outcome};
use crate::inbox::Work;
use crate::member::Member;
use shard::prepared::Shards;
use shard::{Command, CommitName};
use sharding::ShardId;
use smallvec::SmallVec;
use std::collections::VecDeque;
use std::time::Duration;
use types::StoreId;

/// The longest wait for siblings: about a sync, which is what it saves.
pub(super) const MOST_WAIT: Duration = Duration::from_millis(1);
/// Transactions that are remembered. A prepare that comes after the sync of its siblings does not wait for them.
const REMEMBERED: usize = 64;

/// See the module.
#[derive(Default)]
pub(super) struct Siblings {
    /// The first transaction with a prepare since the last sync, and whether there are others.
    first: Option<Arrival>,
    has_others: bool,
    seen: VecDeque<CommitName>,
}

/// What a store knows of one transaction's prepares.
struct Arrival {
    name: CommitName,
    /// Its shards in which this store has a vote.
    shards: SmallVec<[ShardId; 8]>,
    /// Those whose prepares are still to come.
    awaited: SmallVec<[ShardId; 8]>,
    /// Those that wait for this store's prepares.
    partners: SmallVec<[StoreId; 8]>,
    /// They make a majority with this store.
    are_enough: bool,
}

/// The leaders of a transaction's shards, ascending, and how many followers each of them needs. See the module.
struct Ring {
    leaders: SmallVec<[StoreId; 8]>,
    needed: usize,
}

impl Ring {
    /// `None`: the shards differ in their voters, or have too few leaders.
    fn of(members: &[&Member]) -> Option<Ring> {
        let voters = members.first()?.voter_stores();
        let mut leaders = SmallVec::<[StoreId; 8]>::new();
        for member in members {
            leaders.push(
                member
                    .leader_store()
                    .filter(|_| member.voter_stores() == voters)?,
            );
        }
        leaders.sort_unstable();
        leaders.dedup();
        let needed = voters.len() / 2;
        (leaders.len() > needed).then_some(Ring { leaders, needed })
    }

    /// Whether `follower` gets the prepares of `leader` at once.
    fn follows(&self, leader: StoreId, follower: StoreId) -> bool {
        let (before, after) =
            (self.leaders).split_at(self.leaders.partition_point(|it| *it <= leader));
        let mut next = after.iter().chain(before).take(self.needed);
        next.any(|it| *it == follower)
    }
}

impl Siblings {
    /// Whether the store waits for this shard's entries, as far as is known here.
    pub(super) fn is_awaited_at(&self, shard: ShardId, store: StoreId) -> bool {
        let first = self.first.as_ref();
        first.is_some_and(|it| it.shards.contains(&shard) && it.partners.contains(&store))
    }

    /// Whether the stores that wait for this shard's entries make a majority with this one.
    pub(super) fn has_enough_partners(&self, shard: ShardId) -> bool {
        let first = self.first.as_ref();
        first.is_some_and(|it| it.are_enough && it.shards.contains(&shard))
    }

    /// All prepares so far are synced, or refused.
    pub(super) fn clear(&mut self) {
        (self.first, self.has_others) = (None, false);
    }

    /// `false`: it is known.
    fn remember(&mut self, name: CommitName) -> bool {
        if self.seen.contains(&name) {
            return false;
        }
        self.seen.truncate(REMEMBERED - 1);
        self.seen.push_front(name);
        true
    }
}

impl LogWriter {
    /// The log of `shard` is about to get a prepare of the transaction that writes these spans.
    pub(super) fn note_prepare(&mut self, shard: ShardId, name: CommitName, spans: &Shards) {
        let is_new = self.siblings.remember(name);
        if self.siblings.first.is_none() {
            self.siblings.first = Some(self.arrival(name, spans, is_new));
        }
        match &mut self.siblings.first {
            Some(first) if first.name == name => first.awaited.retain(|other| *other != shard),
            _ => self.siblings.has_others = true,
        }
    }

    fn arrival(&self, name: CommitName, spans: &Shards, is_new: bool) -> Arrival {
        let replicas = &self.registry.replicas;
        let here = spans.iter().filter_map(|(first, _)| replicas.at(first));
        let here: SmallVec<[&Member; 8]> = here
            .filter_map(|replica| Some(&**self.members.get(&replica.shard)?))
            .filter(|member| member.has_vote_on(self.store))
            .collect();
        let led = || here.iter().filter(|member| member.group.is_leader());
        let partner = |member: &Member| {
            let leader = member.leader_store()?;
            let follows = led().any(|own| own.has_vote_on(leader));
            (follows && self.connected.contains(&leader)).then_some(leader)
        };
        let is_reachable = |store: &StoreId| *store == self.store || self.connected.contains(store);
        let is_whole = here.len() == spans.len() && !self.registry.is_spread();
        let ring = is_whole.then(|| Ring::of(&here)).flatten();
        let ring = ring.filter(|ring| ring.leaders.iter().all(is_reachable));
        let follows =
            |leader, follower| ring.as_ref().is_none_or(|it| it.follows(leader, follower));
        let comes = |member: &&&Member| {
            member.group.is_leader() || partner(member).is_some_and(|it| follows(it, self.store))
        };
        let awaited = here.iter().filter(|member| is_new && comes(member));
        let partners = here.iter().filter_map(|member| partner(member));
        Arrival {
            name,
            shards: here.iter().map(|member| member.replica.shard).collect(),
            awaited: awaited.map(|member| member.replica.shard).collect(),
            partners: partners.filter(|it| follows(self.store, *it)).collect(),
            are_enough: ring.is_some(),
        }
    }

    /// Whether the sync of these groups is to wait: they have one transaction in hand, and siblings of it are to come.
    pub(super) fn lacks_siblings(&self, written: &[ShardId]) -> bool {
        let first = self.siblings.first.as_ref();
        let Some(arrival) = first.filter(|_| !self.siblings.has_others) else {
            return false;
        };
        let has_no_other_client = |shard: &ShardId| {
            let member = self.members.get(shard);
            let mut proposed = member.into_iter().flat_map(|member| &member.proposed);
            arrival.shards.contains(shard)
                && proposed.all(|(_, command)| match command {
                    Command::Prepare(prepare) => prepare.name == arrival.name,
                    other => matches!(other, Command::Outcome(_) | Command::Forget(_)),
                })
        };
        !arrival.awaited.is_empty()
            && arrival.awaited.iter().all(|it| !written.contains(it))
            && written.iter().all(has_no_other_client)
    }

    /// Whether a message or a prepare for this shard can share the sync that waits.
    pub(super) fn can_share_sync(&self, shard: ShardId) -> bool {
        let member = self.members.get(&shard);
        self.is_awake() && member.is_some_and(|member| !member.group.has_pending())
    }

    pub(super) fn awaits_siblings(&self) -> bool {
        self.unsynced.is_some()
    }

    /// Adds to the sync that waits. `work` has only messages and proposals that [`LogWriter::can_share_sync`]; `None`: the wait is over.
    pub(super) fn write_more(&mut self, work: Option<Work>, outcome: &mut Outcome) {
        let may_wait = work.is_some();
        let work = work.unwrap_or_default();
        for (from, message) in work.messages {
            self.step(from, message);
        }
        self.write_proposals(work.proposals, may_wait, outcome);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_leader_has_as_many_followers_as_it_needs_and_as_many_leaders() {
        let followers = |leaders: &[u64], needed| -> Vec<Vec<u64>> {
            let leaders = leaders.iter().copied().map(StoreId).collect();
            let ring = Ring { leaders, needed };
            let of = |leader: &StoreId| {
                (1..=9)
                    .filter(|it| ring.follows(*leader, StoreId(*it)))
                    .collect()
            };
            ring.leaders.iter().map(of).collect()
        };
        assert_eq!(followers(&[1, 3], 1), [[3], [1]]);
        assert_eq!(followers(&[1, 2, 3], 1), [[2], [3], [1]]);
        assert_eq!(
            followers(&[2, 4, 5, 9], 2),
            [[4, 5], [5, 9], [2, 9], [2, 4]]
        );
    }
}

//! Read leases: how replicas that do not lead answer what is newest.
//!
//! Where a shard is read much and written little, each question of another node's session to the lease holder is a
//! round trip for an answer that has not changed. So the lease holder lets others answer:
//!
//! ```text
//!   lease holder                                log                          another replica
//!   questions from store 2, no commit   ──►  [read lease: 2, until T]  ──►  applied: answers by itself
//!   for a while, none in flight                                              │
//!   a commit                            ──►  [commit]                  ──►  appended: answers no more,
//!   applied here only once store 2 has it, or T is over                      then acknowledged
//! ```
//!
//! # Why it is safe
//! **What a holder answers is the newest.** A read lease is an entry of the log, so whoever has applied it has all
//! commits before it. None was in flight when it was proposed, so all of them are at or below its `since`, and
//! everything committed later is above its `at`. Whatever comes after it in the log, but for its renewal, ends the lease of a replica
//! before that replica acknowledges the entry. A leader makes no entry visible after a read lease before each holder
//! has acknowledged one that follows the lease, or the lease's time is over (`Granted::hold_back`). So as long as
//! a holder answers, nothing newer was shown to anybody.
//!
//! **Any later leader knows.** It has every committed entry, and so each read lease that somebody may hold. Before it
//! has a lease of its own, the entry that opens its term must be applied, which waits for the holders like any other.
//! What it may have forgotten by a restart, or never saw because it began with a copy, it takes to be granted to all
//! (`Member::assume_readers`). A shard that is split off inherits the leases of the one it was part of.
//!
//! **Holders are members.** Members change only while nobody holds a read lease, so those that a replica knows are all
//! that there can be.
//!
//! **Time.** A lease ends at `until` on the leader's clock, and earlier by the bound on clocks on its holder's. It
//! is short: a holder that is lost keeps writers waiting no longer than that, once.
//!
//! Reads at or below `at` can be answered by whoever has applied the lease for ever, as by any lease holder: nothing
//! will be committed there.
//!
//! # Renewal
//! When half of the time is over, a holder lets one question pass to the lease holder, which takes it for a wish to
//! go on. Who reads no more lets the lease end; a silent shard sends nothing.
//!
//! The holder goes on answering while the next entry, and the last of its log, is a read lease for it. A leader that applies
//! that entry waits for the holder anew. As it may be lost, the earlier grant is kept until the holder has a further entry.

use consensus::{Group, ReplicaId};
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::time::Duration;
use types::{StoreId, Timestamp};

/// Leases that a holder is given for one question: another holder's may have come a moment before its own.
const MOST_UNASKED: u32 = 2;

/// When a shard is read much and written little.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Questions of a store since the last commit, after which it may answer by itself.
    pub reads: u32,
    /// How long ago the last commit must be.
    pub quiet: Duration,
    /// How long a holder answers, unless it goes on; the bound on clocks comes on top of it.
    pub life: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            // Some milliseconds of a busy session: then a lease's entry costs less than it saves.
            reads: 64,
            quiet: Duration::from_millis(50),
            // A lost holder keeps writers waiting for no longer than the loss of the lease holder would.
            life: Duration::from_millis(700),
        }
    }
}

/// Who asks for a shard at its lease holder.
#[derive(Debug, Default)]
pub struct Demand {
    /// Counted since this commit.
    after: Timestamp,
    stores: SmallVec<[Asker; 4]>,
}

#[derive(Debug)]
struct Asker {
    store: StoreId,
    reads: u32,
    /// It was given the last lease, and there was no commit since: the next question is a wish to go on.
    holds: bool,
    /// Leases that it was given since its last question.
    unasked: u32,
}

impl Demand {
    /// A store has asked; `newest`: the last commit. Whether it should be given a lease.
    pub fn asked(&mut self, store: StoreId, newest: Timestamp, enough: u32) -> bool {
        if self.after != newest {
            self.after = newest;
            self.stores.clear();
        }
        let known = self.stores.iter().position(|asker| asker.store == store);
        let at = known.unwrap_or_else(|| {
            self.stores.push(Asker {
                store,
                reads: 0,
                holds: false,
                unasked: 0,
            });
            self.stores.len() - 1
        });
        let asker = &mut self.stores[at];
        asker.reads = asker.reads.saturating_add(1);
        asker.unasked = 0;
        asker.holds || asker.reads >= enough
    }

    /// Who is to hold the next lease: whoever has asked enough, and holders that have asked lately.
    pub fn take(&mut self, enough: u32) -> SmallVec<[StoreId; 4]> {
        let mut holders = SmallVec::new();
        for asker in &mut self.stores {
            asker.holds = (asker.holds && asker.unasked < MOST_UNASKED) || asker.reads >= enough;
            if asker.holds {
                holders.push(asker.store);
                asker.reads = 0;
                asker.unasked += 1;
            }
        }
        holders
    }
}

/// Who may hold read leases of a shard, as its log says. Of a replica in the loop.
#[derive(Clone, Debug, Default)]
pub struct Granted {
    holders: BTreeMap<ReplicaId, Grant>,
}

#[derive(Clone, Copy, Debug)]
struct Grant {
    /// The lease's entry is not after this one.
    index: u64,
    until: Timestamp,
}

impl Granted {
    /// A read lease is applied.
    pub fn grant(&mut self, holders: &[ReplicaId], index: u64, until: Timestamp) {
        for holder in holders {
            let grant = self
                .holders
                .entry(*holder)
                .or_insert(Grant { index, until });
            // One of an earlier leader may end later.
            *grant = Grant {
                index,
                until: until.max(grant.until),
            };
        }
    }

    /// After a change of members. One that has left holds no lease, and would never acknowledge an entry.
    pub fn keep_members(&mut self, is_member: impl Fn(ReplicaId) -> bool) {
        self.holders.retain(|holder, _| is_member(*holder));
    }

    /// The same replicas under other names, and with another log.
    pub fn renamed(&self, index: u64, rename: impl Fn(ReplicaId) -> Option<ReplicaId>) -> Self {
        let renamed = self.holders.iter().filter_map(|(holder, grant)| {
            let grant = Grant { index, ..*grant };
            Some((rename(*holder)?, grant))
        });
        Granted {
            holders: renamed.collect(),
        }
    }

    /// Whether an entry after all read leases must not be applied yet by this group's leader. Followers show nothing
    /// to anybody, so they need not wait.
    pub fn hold_back(&mut self, group: &Group, now: Timestamp) -> bool {
        let matched = |holder: &ReplicaId| group.matched(*holder).unwrap_or(0);
        self.holders
            .retain(|holder, grant| now <= grant.until && matched(holder) <= grant.index + 1);
        let mut holders = self.holders.iter();
        group.is_leader() && holders.any(|(holder, grant)| matched(holder) <= grant.index)
    }

    /// Of the last lease's entry, or one that follows it.
    pub fn last_index(&self) -> Option<u64> {
        self.holders.values().map(|grant| grant.index).max()
    }

    /// When the last of them is over.
    pub fn until(&self) -> Option<Timestamp> {
        self.holders.values().map(|grant| grant.until).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whoever_asks_much_is_given_a_lease_and_keeps_it_while_it_asks() {
        let (one, other) = (StoreId(2), StoreId(3));
        let mut demand = Demand::default();
        let at = Timestamp(7);
        assert!(!demand.asked(one, at, 3));
        assert!(!demand.asked(other, at, 3));
        assert!(!demand.asked(one, at, 3));
        assert!(demand.asked(one, at, 3), "the third question");
        assert_eq!(demand.take(3)[..], [one]);
        // Both go on asking: the one for renewal, the other for the first time.
        assert!(demand.asked(one, at, 3));
        assert!(!demand.asked(other, at, 3));
        assert!(demand.asked(other, at, 3));
        assert_eq!(demand.take(3)[..], [one, other]);
        // Only the other goes on.
        assert!(demand.asked(other, at, 3));
        assert_eq!(demand.take(3)[..], [one, other], "it may be about to ask");
        assert!(demand.asked(other, at, 3));
        assert_eq!(demand.take(3)[..], [other]);
    }

    #[test]
    fn a_holder_whose_question_always_comes_second_keeps_its_lease() {
        let (first, second, at) = (StoreId(2), StoreId(3), Timestamp(7));
        let mut demand = Demand::default();
        for store in [first, second, first, second] {
            demand.asked(store, at, 2);
        }
        assert_eq!(demand.take(2)[..], [first, second]);
        for _ in 0..4 {
            assert!(demand.asked(first, at, 2));
            assert_eq!(demand.take(2)[..], [first, second]);
            demand.asked(second, at, 2);
        }
    }

    #[test]
    fn a_commit_begins_the_count_anew() {
        let mut demand = Demand::default();
        assert!(!demand.asked(StoreId(2), Timestamp(7), 2));
        assert!(demand.asked(StoreId(2), Timestamp(7), 2));
        assert!(!demand.asked(StoreId(2), Timestamp(8), 2));
        assert!(demand.take(2).is_empty());
    }
}

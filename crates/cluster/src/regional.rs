//! Where the replicas of a shard lie whose tables name regions, and the next step on the way there.
//!
//! | to survive | voters                                                                                  |
//! | ---------- | --------------------------------------------------------------------------------------- |
//! | a zone     | 3 in the home region, over its zones                                                    |
//! | a region   | 5 as 2 + 2 + 1, two of them at home; 3 as 1 + 1 + 1 where there are not nodes for 5     |
//!
//! A table's replication factor takes the place of the 3 or the 5. Each other region of the database has a learner.
//!
//! The way has three parts: stores that are to vote get a learner; all voters change in one joint step, in which those that
//! go become learners; learners that no region needs are removed. So a shard passes through no set of voters that survives
//! less than both the old and the new one.
//!
//! **It ends.** The voters are the best set by a fixed order (`Choice::voters`): first how they lie, then how many of them
//! vote already, then how many have a replica. Each step brings a shard nearer to a set that stays the best.
//!
//! **A store that is suspect keeps its vote.** Only when it is dead does another one take its place, if need be in another
//! region. So a region that is cut off for some minutes causes no copies.

use crate::rebalance::Move;
use crate::view::{ClusterView, ShardView, StoreState};
use sharding::{RegionGoal, Survive};
use std::collections::BTreeSet;
use types::{Locality, StoreId};

/// The fewest voters that survive a loss.
const FEWEST_VOTERS: usize = 3;
/// With so many, the loss of a node at home leaves another voter there to take the lease.
const VOTERS_OVER_REGIONS: usize = 5;

/// The places of one shard.
pub(crate) struct Choice<'a> {
    pub(crate) view: &'a ClusterView,
    pub(crate) shard: &'a ShardView,
    pub(crate) goal: &'a RegionGoal,
    /// Stores that can be given a replica, those with the fewest first.
    pub(crate) takers: Vec<StoreId>,
}

impl Choice<'_> {
    /// `None`: the shard lies as well as the stores allow, or nothing can be done for the moment.
    pub(crate) fn next_step(&self) -> Option<(Move, String)> {
        let voters = self.voters();
        let step = step_to_voters(self.shard, &voters, |store| {
            self.view.is_fit(store) && self.is_good(store)
        });
        match step {
            Some(step) if self.have_majority(&voters) => Some((step, self.reason(&voters))),
            _ => self
                .missing_learner()
                .or_else(|| self.spare_learner(&voters)),
        }
    }

    /// The stores that should vote.
    pub(crate) fn voters(&self) -> Vec<StoreId> {
        let shard = self.shard;
        let promotable = |store: &&StoreId| self.view.is_fit(**store) && self.is_good(**store);
        let others = shard.learners.iter().filter(promotable).chain(&self.takers);
        let others = others.filter(|store| self.is_inside(**store));
        // Among equals the first is taken.
        let mut left: Vec<StoreId> = shard.replicas.iter().chain(others).copied().collect();
        let count = self.voter_count(&left);
        let mut taken = Vec::new();
        while taken.len() < count
            && let Some(at) = (0..left.len()).min_by_key(|at| self.cost(left[*at], &taken, count))
        {
            taken.push(left.remove(at));
        }
        taken
    }

    fn voter_count(&self, able: &[StoreId]) -> usize {
        let asked = self.shard.replication_factor;
        if self.goal.survive == Survive::Zone {
            return asked.unwrap_or(0).max(FEWEST_VOTERS);
        }
        let good = |store: &&StoreId| self.is_good(**store) && self.is_inside(**store);
        let good: Vec<StoreId> = able.iter().filter(good).copied().collect();
        let fits = |count: &usize| {
            let regions = self.goal.regions.iter();
            let places = regions.map(|it| self.view.in_region(&good, it).min((count - 1) / 2));
            places.sum::<usize>() >= *count
        };
        let most = asked.unwrap_or(VOTERS_OVER_REGIONS);
        let mut counts = (FEWEST_VOTERS..=most).rev().filter(|count| count % 2 == 1);
        counts.find(fits).unwrap_or(FEWEST_VOTERS)
    }

    /// What speaks against a store as the next of `count` voters, the weightiest first.
    fn cost(&self, store: StoreId, taken: &[StoreId], count: usize) -> impl Ord + use<> {
        let region = self.view.region(store);
        let in_region = region.map_or(0, |region| self.view.in_region(taken, region));
        let is_home = region == Some(&self.goal.home);
        let crowds = self.goal.survive == Survive::Region && (in_region + 1) * 2 >= count;
        (
            !self.is_good(store),
            !self.is_inside(store),
            crowds,
            !is_home,
            in_region,
            self.view.in_zone_of(store, taken),
            !self.shard.replicas.contains(&store),
            !self.shard.learners.contains(&store),
            // Of voters that are too many, the one stays at which the lease is or can be.
            !self.view.is_fit(store),
            self.shard.lease != Some(store),
        )
    }

    fn is_good(&self, store: StoreId) -> bool {
        self.view.is_good(self.shard, store)
    }

    fn is_inside(&self, store: StoreId) -> bool {
        let region = self.view.region(store);
        self.goal.regions.iter().any(|it| Some(&**it) == region)
    }

    fn have_majority(&self, voters: &[StoreId]) -> bool {
        let is_silent = |store: &&StoreId| {
            let state = self.view.state(**store);
            matches!(state, StoreState::Suspect | StoreState::Dead)
        };
        voters.iter().filter(is_silent).count() * 2 < voters.len()
    }

    fn reason(&self, voters: &[StoreId]) -> String {
        let mut old = self.shard.replicas.iter();
        let why = match old.find(|store| !self.is_good(**store) && !voters.contains(store)) {
            Some(bad) => format!("repair: {}", self.view.trouble(self.shard, *bad)),
            None => format!("survive the loss of a {}", self.goal.survive.name()),
        };
        let mut regions: Vec<&str> = Vec::new();
        for region in voters.iter().filter_map(|store| self.view.region(*store)) {
            if !regions.contains(&region) {
                regions.push(region);
            }
        }
        let share = |region: &&str| format!("{} in {region}", self.view.in_region(voters, region));
        let shares: Vec<String> = regions.iter().map(share).collect();
        format!("{why}: voters are to be {}", shares.join(", "))
    }

    /// The regions that are to have a replica.
    fn regions(&self) -> BTreeSet<&str> {
        let stores = self.view.stores.values();
        let stores = stores.filter(|store| self.goal.everywhere && store.state.holds_replicas());
        let of_stores = stores.filter_map(|store| store.locality.region());
        let named = self.goal.regions.iter().map(String::as_str);
        named.chain(of_stores).collect()
    }

    fn good_in(&self, region: &str) -> impl Iterator<Item = StoreId> {
        let stores = self.shard.stores().filter(|store| self.is_good(*store));
        stores.filter(move |store| self.view.region(*store) == Some(region))
    }

    fn missing_learner(&self) -> Option<(Move, String)> {
        self.regions().into_iter().find_map(|region| {
            let mut takers = self.takers.iter().copied();
            let to = takers.find(|store| self.view.region(*store) == Some(region))?;
            let shard = self.shard.id;
            let reason = format!("near reads: region {region} has no replica");
            let is_missing = self.good_in(region).next().is_none();
            is_missing.then_some((Move::AddLearner { shard, to }, reason))
        })
    }

    fn spare_learner(&self, voters: &[StoreId]) -> Option<(Move, String)> {
        let regions = self.regions();
        let mut learners = self.shard.learners.clone();
        learners.retain(|store| !voters.contains(store));
        // Of two in one region, one that answers stays.
        learners.sort_by_key(|store| self.view.is_fit(*store));
        learners.into_iter().find_map(|from| {
            let why = match self.view.region(from).filter(|it| regions.contains(it)) {
                _ if !self.is_good(from) => self.view.trouble(self.shard, from),
                None => format!("store {from} is in no region of the database"),
                Some(region) if self.good_in(region).count() > 1 => {
                    format!("region {region} has another replica")
                }
                Some(_) => return None,
            };
            let shard = self.shard.id;
            Some((
                Move::RemoveReplica { shard, from },
                format!("remove: {why}"),
            ))
        })
    }

    /// Whether the store, one of the takers, is to vote or to be the replica of its region.
    pub(crate) fn needs(&self, store: StoreId) -> bool {
        let region = self.view.region(store);
        let region = region.filter(|region| self.regions().contains(region));
        region.is_some_and(|region| self.good_in(region).next().is_none())
            || self.voters().contains(&store)
    }

    /// What the shard lacks of its goal, whether or not the stores allow it.
    fn lacks(&self) -> Vec<String> {
        let (view, home) = (self.view, &*self.goal.home);
        let voters = &self.shard.replicas;
        let mut lacks = Vec::new();
        if self.shard.lease.and_then(|store| view.region(store)) != Some(home) {
            lacks.push(format!("the lease is not in region {home}"));
        }
        let (all, at_home) = (voters.len(), view.in_region(voters, home));
        match self.goal.survive {
            _ if all < FEWEST_VOTERS => lacks.push(format!("{all} of {FEWEST_VOTERS} voters")),
            Survive::Zone if at_home < all => {
                lacks.push(format!("region {home} has {at_home} of {all} voters"));
            }
            Survive::Zone => {
                let most = voters.iter().map(|it| view.in_zone_of(*it, voters)).max();
                let most = most.filter(|most| most * 2 >= all);
                lacks.extend(most.map(|most| format!("one zone has {most} of {all} voters")));
            }
            Survive::Region => {
                let regions = voters.iter().filter_map(|store| view.region(*store));
                let most = regions.map(|it| (view.in_region(voters, it), it)).max();
                if let Some((most, region)) = most.filter(|(most, _)| most * 2 >= all) {
                    lacks.push(format!("region {region} has {most} of {all} voters"));
                }
            }
        }
        let regions = self.regions().into_iter();
        let empty = regions.filter(|region| self.good_in(region).next().is_none());
        lacks.extend(empty.map(|region| format!("region {region} has no replica")));
        let troubled =
            |store: &StoreId| !self.is_good(*store) || view.state(*store) == StoreState::Suspect;
        let troubled = self.shard.stores().filter(troubled);
        lacks.extend(troubled.map(|store| view.trouble(self.shard, store)));
        lacks
    }
}

/// In words, what a shard still lacks of what its tables ask about regions. `None`: nothing.
pub fn missing(view: &ClusterView, shard: &ShardView) -> Option<String> {
    let stores = view.stores.keys().copied();
    let takers = stores.filter(|store| view.is_fit(*store) && !shard.is_on(*store));
    let choice = Choice {
        view,
        shard,
        goal: shard.goal.as_deref()?,
        takers: takers.collect(),
    };
    match choice.lacks() {
        lacks if !lacks.is_empty() => Some(lacks.join("; ")),
        _ => {
            let voters = choice.voters();
            step_to_voters(shard, &voters, |_| true).map(|_| choice.reason(&voters))
        }
    }
}

/// How many voters a shard with a goal is to have on these stores.
pub fn wanted_voters(view: &ClusterView, shard: &ShardView) -> Option<usize> {
    let choice = Choice {
        view,
        shard,
        goal: shard.goal.as_deref()?,
        takers: Vec::new(),
    };
    Some(choice.voter_count(&Vec::from_iter(view.stores.keys().copied())))
}

/// The next step by which a shard comes to have these voters, the first of which are the best for its lease. `None`: it has
/// them, or its lease would have to move and cannot.
pub fn step_to_voters(
    of: &ShardView,
    wanted: &[StoreId],
    may_lead: impl Fn(StoreId) -> bool,
) -> Option<Move> {
    let shard = of.id;
    if let Some(to) = wanted.iter().copied().find(|store| !of.is_on(*store)) {
        return Some(Move::AddLearner { shard, to });
    }
    let mut voters = wanted.to_vec();
    // The leader does not give up its vote: its lease goes first, or it stays for one more step.
    if let Some(holder) = of.lease.filter(|holder| !wanted.contains(holder)) {
        let is_able = |store: &StoreId| of.replicas.contains(store) && may_lead(*store);
        if let Some(to) = wanted.iter().copied().find(is_able) {
            return Some(Move::TransferLease { shard, to });
        }
        voters.push(holder);
    }
    let is_so = BTreeSet::from_iter(&voters) == BTreeSet::from_iter(&of.replicas);
    (!is_so).then_some(Move::SetVoters { shard, voters })
}

impl ClusterView {
    pub(crate) fn region(&self, store: StoreId) -> Option<&str> {
        self.stores.get(&store)?.locality.region()
    }

    /// How many of these stores are in a region.
    pub(crate) fn in_region(&self, stores: &[StoreId], region: &str) -> usize {
        let there = stores.iter().filter(|it| self.region(**it) == Some(region));
        there.count()
    }

    /// How many of these stores are in the zone of `store`. One that names no zone has one of its own.
    pub(crate) fn in_zone_of(&self, store: StoreId, stores: &[StoreId]) -> usize {
        let zone = |store: StoreId| {
            let locality: &Locality = &self.stores.get(&store)?.locality;
            Some((locality.region(), locality.zone()?))
        };
        let own = zone(store);
        let is_there =
            |other: &&StoreId| **other == store || (own.is_some() && zone(**other) == own);
        stores.iter().filter(is_there).count()
    }
}

#[cfg(test)]
#[path = "regional_tests.rs"]
mod tests;

//! The planner's passes over shards whose tables name regions. Where they are to lie is in [`crate::regional`].

use super::{Move, Plan};
use crate::regional::Choice;
use crate::view::ShardView;
use std::cmp::Reverse;
use types::StoreId;

impl Plan<'_> {
    pub(super) fn is_home(&self, shard: &ShardView, store: StoreId) -> bool {
        let goal = shard.goal.as_ref();
        goal.is_some_and(|goal| self.view.region(store) == Some(&goal.home))
    }

    pub(super) fn leases_home(&mut self) {
        for shard in self.untouched() {
            let is_away = shard.lease.is_some_and(|it| !self.is_home(shard, it));
            if let Some(goal) = shard.goal.as_ref().filter(|_| is_away)
                && let Some(to) = self.lease_target(shard)
                && self.is_home(shard, to)
            {
                let reason = format!("lease: its home is region {}", goal.home);
                let shard = shard.id;
                self.step(Move::TransferLease { shard, to }, 0, reason);
            }
        }
    }

    /// Shards with the fewest good voters first.
    pub(super) fn regions(&mut self) {
        let mut shards = self.untouched();
        shards.sort_by_cached_key(|shard| self.good(shard).len());
        for shard in shards {
            if self.is_full() {
                return;
            }
            let step = match &shard.goal {
                Some(goal) => {
                    let mut takers = self.targets(shard);
                    takers.sort_by_key(|store| self.count(*store));
                    let choice = Choice {
                        view: self.view,
                        shard,
                        goal,
                        takers,
                    };
                    choice.next_step()
                }
                None => shard.learners.first().map(|from| {
                    let (shard, from) = (shard.id, *from);
                    let reason = "remove: no table of it names regions".to_owned();
                    (Move::RemoveReplica { shard, from }, reason)
                }),
            };
            if let Some((step, reason)) = step {
                self.step(step, shard.bytes, reason);
            }
        }
    }

    /// A replica goes to an emptier store of its region, if the voters then lie over as many zones.
    pub(super) fn balance_in_regions(&mut self) {
        for shard in self.untouched() {
            if self.is_full() {
                return;
            }
            if shard.goal.is_none() || !shard.stores().all(|it| self.is_well(shard, it)) {
                continue;
            }
            let targets = self.targets(shard);
            let movable = shard.stores().filter(|store| Some(*store) != shard.lease);
            let pairs = movable.flat_map(|from| targets.iter().map(move |to| (from, *to)));
            let more =
                |(from, to): &(StoreId, StoreId)| self.count(*from).saturating_sub(self.count(*to));
            let best = pairs
                .filter(|pair| more(pair) >= self.policy.tolerance.max(2))
                .filter(|(from, to)| self.lies_as_well(shard, *from, *to))
                .min_by_key(|pair| Reverse(more(pair)));
            if let Some((from, to)) = best {
                let step = Move::Replace {
                    shard: shard.id,
                    from,
                    to,
                };
                self.step(step, shard.bytes, self.imbalance(from, to));
            }
        }
    }

    fn is_well(&self, shard: &ShardView, store: StoreId) -> bool {
        self.view.is_fit(store) && self.view.is_good(shard, store)
    }

    fn lies_as_well(&self, shard: &ShardView, from: StoreId, to: StoreId) -> bool {
        let mut others = shard.replicas.clone();
        others.retain(|store| *store != from);
        let crowd = |store| self.view.in_zone_of(store, &others);
        let region = self.view.region(to);
        let mut named = shard.goal.iter().flat_map(|goal| &goal.regions);
        let is_inside = named.any(|it| Some(&**it) == region);
        // A learner that no region needs has gone by now.
        self.view.region(from) == region
            && (shard.learners.contains(&from) || (is_inside && crowd(to) <= crowd(from)))
    }
}

//! The planner's passes over shards whose tables name regions. Where they are to lie is in [`crate::regional`].

use super::Move;
use super::plan::Plan;
use super::stores::Slot;
use crate::regional::Choice;
use crate::view::ShardView;
use types::StoreId;

impl Plan<'_> {
    /// Any store is, for a shard without a goal.
    pub(super) fn is_home(&self, shard: &ShardView, slot: Slot) -> bool {
        let region = || self.stores.views.get(slot)?.locality.region();
        let goal = shard.goal.as_ref();
        goal.is_none_or(|goal| region() == Some(&goal.home))
    }

    pub(super) fn leases_home(&mut self, regional: &[usize]) {
        for at in regional.iter().copied() {
            if self.is_full() {
                return;
            }
            let (shard, row) = (self.shard(at), self.row(at));
            let is_away = shard.lease.is_some() && !self.is_home(shard, row.holder());
            if let Some(goal) = shard.goal.as_ref().filter(|_| is_away && !row.is_touched)
                && let Some(to) = self.lease_target(at, |slot| self.is_home(shard, slot))
            {
                self.transfer_lease(at, to, format!("lease: its home is region {}", goal.home));
            }
        }
    }

    pub(super) fn regions(&mut self, regional: &[usize]) {
        for at in regional.iter().copied() {
            if self.is_full() {
                return;
            }
            if !self.row(at).is_touched {
                self.regional_step(at);
            }
        }
    }

    pub(super) fn regional_step(&mut self, at: usize) {
        let shard = self.shard(at);
        let step = match &shard.goal {
            Some(goal) => {
                let takers = self.stores.all().filter(|slot| self.can_take(at, *slot));
                let mut takers: Vec<Slot> = takers.collect();
                takers.sort_by(|a, b| {
                    self.gauges
                        .fullness(*a)
                        .total_cmp(&self.gauges.fullness(*b))
                });
                let choice = Choice {
                    view: self.view,
                    shard,
                    goal,
                    takers: takers.iter().map(|slot| self.stores.id(*slot)).collect(),
                };
                choice.next_step()
            }
            None => shard.learners.first().map(|from| {
                let (shard, from) = (shard.id, *from);
                let reason = "remove: no table of it names regions".to_owned();
                (Move::RemoveReplica { shard, from }, reason)
            }),
        };
        let Some((step, reason)) = step else {
            return;
        };
        let is_free = |to| self.can_receive(self.stores.slot(to)) && self.can_send(&self.row(at));
        match step.copies_to().is_none_or(is_free) {
            true => self.step(at, step, reason),
            false => self.put_off(at),
        }
    }

    /// A replica stays in its region, and the voters lie over as many zones as before.
    pub(super) fn lies_as_well(&self, shard: &ShardView, from: StoreId, to: StoreId) -> bool {
        let region = self.view.region(to);
        if self.view.region(from) != region {
            return false;
        }
        let mut others = shard.replicas.clone();
        others.retain(|store| *store != from);
        let crowd = |store| self.view.in_zone_of(store, &others);
        let mut named = shard.goal.iter().flat_map(|goal| &goal.regions);
        let is_inside = named.any(|it| Some(&**it) == region);
        // A learner that no region needs has gone by now.
        shard.learners.contains(&from) || (is_inside && crowd(to) <= crowd(from))
    }
}

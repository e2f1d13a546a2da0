//! The passes that give shards as many good replicas as they should have, and no others.

use super::Move;
use super::plan::{MOST_PROBES, Plan};
use super::stores::{SAME_DISTANCE, Slot};
use crate::view::StoreState;
use std::cmp::Ordering;

/// The best store for a new replica.
#[derive(Clone, Copy)]
pub(super) struct Target {
    pub(super) slot: Slot,
    /// The sum of its distances to the shard's other replicas.
    pub(super) reach: f32,
}

impl Plan<'_> {
    /// `short`: the most urgent first.
    pub(super) fn repairs<'n>(&mut self, short: impl Iterator<Item = &'n usize>) {
        let mut probes = 0;
        for at in short.copied() {
            if self.is_full() || probes > MOST_PROBES {
                return;
            }
            let (row, planned) = (self.row(at), self.moves.len());
            if row.is_touched {
                continue;
            }
            if !self.can_send(&row) {
                self.is_repair_waiting = true;
                self.put_off(at);
                continue;
            }
            let shard = self.shard(at);
            match shard.goal.is_some() || !shard.learners.is_empty() {
                true => self.regional_step(at),
                false => self.repair(at),
            }
            if self.moves.len() == planned {
                self.is_repair_waiting |= self.row(at).is_touched;
                probes += self.stores.views.len();
            }
        }
    }

    fn repair(&mut self, at: usize) {
        let good = self.good(at);
        let Some(target) = self.best_target(at, &good) else {
            return;
        };
        // A store that lies worse would have to pass the replica on.
        if !self.can_receive(target.slot) {
            return self.put_off(at);
        }
        let shard = self.shard(at);
        let wanted = self.policy.factor(shard);
        let reason = format!("repair: {} of {wanted} replicas are good", good.len());
        let (shard, to) = (shard.id, self.stores.id(target.slot));
        self.step(at, Move::AddReplica { shard, to }, reason);
    }

    /// The stores of the voters that count as copies.
    fn good(&self, at: usize) -> Vec<Slot> {
        let damaged = &self.shard(at).damaged;
        let voters = self.rows.voters(&self.rows.all[at]);
        let held = voters.filter(|slot| self.stores.holds[*slot]);
        held.filter(|slot| !damaged.contains(&self.stores.id(*slot)))
            .collect()
    }

    /// Of the stores that can take one, the one that puts the replicas farthest apart together with `others`; among equals
    /// one that the shard's ranking names, then one that is not busy, and then the emptiest.
    pub(super) fn best_target(&mut self, at: usize, others: &[Slot]) -> Option<Target> {
        let wanted = self.wanted(at);
        let reach = |site| self.stores.reach(site, others.iter().copied());
        let reaches: Vec<f32> = (0..self.stores.sites).map(reach).collect();
        let mut best: Option<(Target, (bool, bool, f64))> = None;
        for slot in self.stores.all() {
            let reach = reaches[self.stores.site[slot]];
            let farther = best.map(|(best, _)| compare_distances(reach, best.reach));
            if farther == Some(Ordering::Less) {
                continue;
            }
            let emptiness = -self.gauges.fullness(slot);
            let merit = (wanted.contains(&slot), self.can_receive(slot), emptiness);
            let is_better =
                farther == Some(Ordering::Greater) || best.is_none_or(|(_, best)| merit > best);
            if is_better && self.can_take(at, slot) {
                best = Some((Target { slot, reach }, merit));
            }
        }
        best.map(|(target, _)| target)
    }

    /// A damaged replica makes room for its own new copy, once those that stay can do without it.
    pub(super) fn damaged(&mut self, damaged: &[usize]) {
        for at in damaged.iter().copied() {
            if self.is_full() {
                return;
            }
            let shard = self.shard(at);
            let holder = shard.lease;
            let mut damaged = shard.damaged.iter().copied();
            let from = damaged.find(|store| {
                shard.replicas.contains(store) && holder.is_some() && holder != Some(*store)
            });
            let Some(from) = from.filter(|_| !self.row(at).is_touched) else {
                continue;
            };
            let good = self.good(at);
            let is_live = |slot: &&Slot| self.stores.views[**slot].state == StoreState::Live;
            let spared = good.iter().filter(is_live).count() * 2 > shard.replicas.len() - 1;
            let is_short = shard.goal.is_some() || good.len() < self.policy.factor(shard);
            if spared && is_short {
                let reason = format!("damaged: the replica on store {from} is to be copied again");
                let shard = shard.id;
                self.step(at, Move::RemoveReplica { shard, from }, reason);
            }
        }
    }

    pub(super) fn removals(&mut self, surplus: &[usize]) {
        for at in surplus.iter().copied() {
            if self.is_full() {
                return;
            }
            if self.row(at).is_touched {
                continue;
            }
            let shard = self.shard(at);
            let mut voters = shard.replicas.iter().copied();
            let (from, reason) = match voters.find(|store| !self.view.is_good(shard, *store)) {
                Some(bad) => (Some(bad), self.view.trouble(shard, bad)),
                None => (
                    self.least_missed(at).map(|slot| self.stores.id(slot)),
                    format!("{} replicas are too many", shard.replicas.len()),
                ),
            };
            // A holder's lease goes first.
            if let Some(from) = from.filter(|from| shard.lease != Some(*from)) {
                let (shard, reason) = (shard.id, format!("remove: {reason}"));
                self.step(at, Move::RemoveReplica { shard, from }, reason);
            }
        }
    }

    /// Of the voters without the lease.
    fn least_missed(&mut self, at: usize) -> Option<Slot> {
        let (row, wanted) = (self.row(at), self.wanted(at));
        let voters = self.rows.voters(&row);
        let reach = |slot: Slot| self.stores.reach(self.stores.site[slot], voters.clone());
        let fullness = |slot: Slot| self.gauges.fullness(slot);
        let followers = voters.clone().filter(|slot| *slot != row.holder());
        followers.max_by(|a, b| {
            compare_distances(reach(*b), reach(*a))
                .then_with(|| wanted.contains(b).cmp(&wanted.contains(a)))
                .then_with(|| fullness(*a).total_cmp(&fullness(*b)))
                .then_with(|| a.cmp(b))
        })
    }
}

#[inline]
pub(super) fn compare_distances(a: f32, b: f32) -> Ordering {
    match (a - b).abs() <= SAME_DISTANCE {
        true => Ordering::Equal,
        false => a.total_cmp(&b),
    }
}

//! The passes that move replicas of complete shards to where they belong: where a ranking says, or farther apart.

use super::census::Kind;
use super::plan::{MOST_PROBES, Plan};
use super::repair::compare_distances;
use super::stores::{SAME_DISTANCE, Slot};

impl Plan<'_> {
    /// Where the shard's replicas should lie; empty if they may lie anywhere.
    pub(super) fn wanted(&mut self, at: usize) -> Vec<Slot> {
        let shard = self.shard(at);
        if let Some(wanted) = self.places.wanted(shard.id) {
            return wanted.iter().map(|it| self.stores.slot(*it)).collect();
        }
        let Some(ring) = &mut self.ring else {
            return Vec::new();
        };
        let wanted = ring.wanted(&self.stores, shard.id, self.policy.factor(shard));
        wanted.iter().map(|slot| *slot as Slot).collect()
    }

    /// Complete shards that lie elsewhere than the ranking of their table says.
    pub(super) fn ranked(&mut self, ranked: &[usize]) {
        for at in ranked.iter().copied() {
            if self.is_full() || self.is_repair_waiting {
                return;
            }
            let row = self.row(at);
            if row.kind == Kind::Ranked && !row.is_touched {
                self.follow_ranking(at);
            }
        }
    }

    /// The same of all other shards and the ring.
    pub(super) fn follow_ring(&mut self) {
        for at in self.search(self.rows.all.len()) {
            if self.is_full() || self.is_repair_waiting {
                return;
            }
            let (row, shard) = (self.row(at), self.shard(at));
            if row.kind == Kind::Ranked
                && !row.is_touched
                && shard.ranked_by.is_none()
                && let Some(ring) = &mut self.ring
            {
                let wanted = ring.wanted(&self.stores, shard.id, shard.replicas.len());
                if !self
                    .rows
                    .voters(&row)
                    .all(|it| wanted.contains(&(it as u32)))
                {
                    self.follow_ranking(at);
                }
            }
        }
    }

    fn follow_ranking(&mut self, at: usize) {
        let (row, wanted) = (self.row(at), self.wanted(at));
        let mut takers = wanted.iter().copied().filter(|it| self.can_take(at, *it));
        if takers.clone().next().is_none() {
            return;
        }
        let to = takers.find(|slot| self.can_receive(*slot));
        let Some(to) = to.filter(|_| self.can_send(&row)) else {
            return self.put_off(at);
        };
        let (stores, voters) = (&self.stores, self.rows.voters(&row));
        let movable = voters.filter(|slot| !wanted.contains(slot) && *slot != row.holder());
        // The one that lies nearest to the new one, so that the replicas stay apart on the way.
        let distance = |slot: Slot| stores.reach(stores.site[to], [slot]);
        let fullness = |slot: Slot| self.gauges.fullness(slot);
        let from = movable.max_by(|a, b| {
            compare_distances(distance(*b), distance(*a))
                .then_with(|| fullness(*a).total_cmp(&fullness(*b)))
        });
        let holder = row.holder();
        let is_holder_nearer = |from: Slot| {
            stores.holds[holder]
                && !wanted.contains(&holder)
                && distance(holder) < distance(from) - SAME_DISTANCE
        };
        let first = stores.id(to);
        match from {
            Some(from) if !is_holder_nearer(from) => {
                let second = stores.id(from);
                let reason =
                    format!("ranked: store {first} comes before store {second} for its keys");
                self.move_replica(at, from, to, reason);
            }
            _ => {
                let stays = self.lease_target(at, |slot| wanted.contains(&slot));
                if let Some(next) = stays.or_else(|| self.lease_target(at, |it| Some(it) == from)) {
                    let holder = stores.id(holder);
                    let reason = format!("ranked: store {holder} makes room for store {first}");
                    self.transfer_lease(at, next, reason);
                }
            }
        }
    }

    pub(super) fn spread(&mut self, crowded: &[usize]) {
        let mut probes = 0;
        for at in self.search(crowded.len()).map(|index| crowded[index]) {
            if self.is_full() || self.is_repair_waiting || probes > MOST_PROBES {
                return;
            }
            let row = self.row(at);
            if row.is_touched {
                continue;
            }
            if !self.can_send(&row) {
                self.put_off(at);
            } else if !self.spread_out(at) {
                probes += self.stores.views.len();
            }
        }
    }

    /// Whether a move was planned.
    fn spread_out(&mut self, at: usize) -> bool {
        let row = self.row(at);
        let voters: Vec<Slot> = self.rows.voters(&row).collect();
        let mut best: Option<(f32, Slot, Slot)> = None;
        for from in voters.iter().copied().filter(|it| *it != row.holder()) {
            let others: Vec<Slot> = voters.iter().copied().filter(|it| *it != from).collect();
            let Some(target) = self.best_target(at, &others) else {
                return false;
            };
            let gain = target.reach - self.stores.reach(self.stores.site[from], others);
            let fullness = |slot: Slot| self.gauges.fullness(slot);
            let is_better = best.is_none_or(|(most, other, _)| {
                let fuller = fullness(from).total_cmp(&fullness(other));
                compare_distances(gain, most).then(fuller).is_ge()
            });
            if gain > SAME_DISTANCE && is_better {
                best = Some((gain, from, target.slot));
            }
        }
        let Some((gain, from, to)) = best else {
            return false;
        };
        if !self.can_receive(to) {
            self.put_off(at);
            return false;
        }
        let now = self.view.spread(&self.shard(at).replicas);
        let reason = format!("spread: {now:.2} to {:.2}", now + f64::from(gain));
        self.move_replica(at, from, to, reason);
        true
    }
}

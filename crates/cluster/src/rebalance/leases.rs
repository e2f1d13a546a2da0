//! The passes that move leases: away from stores that should hold none, by load, to their clients, and by number.
//!
//! **Load sways, and leases should not.** Two things see to it. Nothing moves for load until a store is *hot* or *cold*, far
//! outside of the band; then the plan goes on until all are inside, so that it takes a real change to get out again. And a
//! lease moves only if its new store then has less than the old one had, by more than chance explains. That also leaves a
//! shard alone that would make any store hot. If no lease can move by that rule, a second pass takes moves after which the old store
//! is still the busier one. For those it is enough that the two stores differ by more than chance before the move.

use super::census::{Kind, Row};
use super::gauge::BAND;
use super::plan::Plan;
use super::stores::Slot;
use crate::view::{StoreView, Unfit};
use std::collections::BTreeSet;

/// A store above this level of load is hot. Far enough below the 1.2 that a cluster is held to for measurements that sway.
pub const HOT: f64 = 1.12;
/// A store below this level is cold, if another one has [`COLD_GAP`] more.
const COLD: f64 = 0.8;
const COLD_GAP: f64 = 0.25;
/// Chance is taken to explain at most this part of the largest shard: stores that differ by two like shards do differ.
const MOST_NOISE: f64 = 0.95;
/// Of the shards whose moves would help, a plan looks at so many of the heaviest.
const MOST_CANDIDATES: usize = 1 << 14;

/// What must be more than chance explains: see the module.
#[derive(Clone, Copy)]
enum Difference {
    AfterMove,
    BeforeMove,
}

/// A shard that may be moved for load; the greatest is tried first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Candidate {
    pub(super) is_pressing: bool,
    /// With the system shard's lease the cluster's manager changes.
    pub(super) is_ordinary: bool,
    /// The bits of a number that is not negative, which are in its order.
    pub(super) load: u32,
    pub(super) at: u32,
}

impl Candidate {
    pub(super) fn best_first(mut all: Vec<Candidate>) -> Vec<Candidate> {
        if all.len() > MOST_CANDIDATES {
            all.select_nth_unstable_by(MOST_CANDIDATES, |a, b| b.cmp(a));
            all.truncate(MOST_CANDIDATES);
        }
        all.sort_unstable_by(|a, b| b.cmp(a));
        all
    }
}

impl Plan<'_> {
    /// Of the other voters that may hold the lease and are `wanted`, the best: at home, and with the least to do.
    #[inline]
    pub(super) fn lease_target(&self, at: usize, wanted: impl Fn(Slot) -> bool) -> Option<Slot> {
        let (row, gauges) = (&self.rows.all[at], &self.gauges);
        let is_plain = matches!(row.kind, Kind::Free | Kind::Ranked);
        let by_load = row.lease_load > 0.0 && !gauges.load.is_slight;
        let mut best: Option<(bool, f64, Slot)> = None;
        for slot in self.rows.voters(row) {
            if slot == row.holder() || !self.stores.fit[slot] || !wanted(slot) {
                continue;
            }
            if !is_plain && self.shard(at).damaged.contains(&self.stores.id(slot)) {
                continue;
            }
            let level = match by_load {
                true => gauges.load.level_with(slot, row.lease_load.into()),
                false => gauges.leases.level_with(slot, 1.0),
            };
            let cost = (
                !is_plain && !self.is_home(self.shard(at), slot),
                level,
                slot,
            );
            if best.is_none_or(|best| cost < best) {
                best = Some(cost);
            }
        }
        best.map(|(.., slot)| slot)
    }

    /// The same for a move that only balances.
    #[inline]
    pub(super) fn next_holder(&self, at: usize, wanted: impl Fn(Slot) -> bool) -> Option<Slot> {
        let row = &self.rows.all[at];
        if row.is_touched || !self.stores.fit[row.holder()] {
            return None;
        }
        let to = self.lease_target(at, wanted)?;
        // Away from home it has just been taken over, and its clients have waited enough.
        let is_home = |slot| self.is_home(self.shard(at), slot);
        let is_plain = matches!(row.kind, Kind::Free | Kind::Ranked);
        (is_plain || (is_home(row.holder()) && is_home(to))).then_some(to)
    }

    /// Whether the store can take the lease without coming above the band of load.
    pub(super) fn has_time_for(&self, row: &Row, slot: Slot) -> bool {
        let load = f64::from(row.lease_load);
        load == 0.0
            || (self.gauges.load.level_with(slot, load) <= 1.0 + BAND
                && self.gauges.load.strain_of(row.holder(), slot, load) <= 0.0)
    }

    pub(super) fn leases_to_give_up(&mut self, leases: &[usize]) {
        for at in leases.iter().copied() {
            if self.is_full() {
                return;
            }
            if let Some(to) = self.lease_target(at, |_| true)
                && let Some(holder) = self.shard(at).lease
            {
                let store = self.view.stores.get(&holder);
                let why = match store.and_then(|store: &StoreView| store.unfit) {
                    Some(Unfit::Slow) => "is slow".to_owned(),
                    Some(Unfit::ClockOff) => "has a clock that is off".to_owned(),
                    None => format!("is {:?}", self.view.state(holder)).to_lowercase(),
                };
                self.transfer_lease(at, to, format!("lease: store {holder} {why}"));
            }
        }
    }

    pub(super) fn leases_by_load(&mut self) {
        let planned = self.moves.len();
        self.relieve_stores(Difference::AfterMove);
        if self.moves.len() == planned {
            self.relieve_stores(Difference::BeforeMove);
        }
    }

    fn relieve_stores(&mut self, difference: Difference) {
        let slots = 0..=self.stores.unknown();
        let levels: Vec<f64> = slots.map(|slot| self.gauges.load.level(slot)).collect();
        let has_cold = !self.gauges.load.is_slight;
        let is_pressing =
            |from: f64, to: f64| from > HOT || (has_cold && to < COLD && from - to > COLD_GAP);
        let (least, most) = self.extremes(|slot| levels[slot]);
        if self.is_full() || !is_pressing(most, least) {
            return;
        }
        let mut candidates = Vec::new();
        for (at, row) in self.rows.all.iter().enumerate() {
            let from = levels[row.holder()];
            let lowest = self.rows.least_of_voters(row, &levels);
            let is_outside = (from > 1.0 + BAND) | (lowest < 1.0 - BAND);
            if is_outside & (from - lowest > BAND)
                && let Some(to) = self.relief(at, difference)
            {
                candidates.push(Candidate {
                    is_pressing: is_pressing(from, levels[to]),
                    is_ordinary: self.rows.system != Some(at),
                    load: row.lease_load.to_bits(),
                    at: at as u32,
                });
            }
        }
        if !candidates.iter().any(|candidate| candidate.is_pressing) {
            return;
        }
        for candidate in Candidate::best_first(candidates) {
            let at = candidate.at as usize;
            if self.is_full() {
                return;
            }
            if let Some(to) = self.relief(at, difference) {
                let reason = self.load_reason(self.row(at).holder(), to);
                self.balance_lease(at, to, reason);
            }
        }
    }

    /// The store whose taking the shard's lease makes the load more even, beyond doubt.
    fn relief(&self, at: usize, difference: Difference) -> Option<Slot> {
        let (row, gauge) = (&self.rows.all[at], &self.gauges.load);
        let (from, load) = (row.holder(), f64::from(row.lease_load));
        let helps = |to: Slot| {
            let gain = gauge.level(from) - gauge.level_with(to, load);
            let keeps_order = gauge.level_with(from, -load) >= gauge.level_with(to, load);
            let difference = match difference {
                Difference::BeforeMove if keeps_order => gauge.level(from) - gauge.level(to),
                _ => gain,
            };
            let largest = || gauge.largest(from).max(gauge.largest(to));
            gain > BAND
                && difference > gauge.noise(from, to).min(MOST_NOISE * largest())
                && gauge.strain_of(from, to, load) < 0.0
        };
        self.next_holder(at, |to| load > 0.0 && helps(to))
    }

    pub(super) fn load_reason(&self, from: Slot, to: Slot) -> String {
        let percent = |slot| (self.gauges.load.level(slot) * 100.0).round();
        let (much, little) = (percent(from), percent(to));
        let (from, to) = (self.stores.id(from), self.stores.id(to));
        format!("load: store {from} has {much} % of its share, store {to} has {little} %")
    }

    /// The least and the most that a fit store has.
    fn extremes(&self, level: impl Fn(Slot) -> f64) -> (f64, f64) {
        let fit = self.stores.all().filter(|slot| self.stores.fit[*slot]);
        fit.map(level)
            .fold((f64::INFINITY, 0.0), |(least, most), it| {
                (least.min(it), most.max(it))
            })
    }

    /// Only while nothing else moves: a lease may have left its clients so that its replica can follow. And one at a time to a
    /// store, as a transaction that one shard waits for could be kept out of the other. Those that stay are not moved for their number.
    pub(super) fn leases_to_clients(&mut self, followed: &[usize]) {
        let is_at_rest = self.moves.is_empty() && self.copies == 0;
        let shards = followed.iter().map(|at| self.shard(*at));
        let moving = shards.filter(|shard| shard.changing);
        let mut taking: BTreeSet<_> = moving.filter_map(|shard| shard.clients).collect();
        // The system shard comes last: the next manager begins to watch anew.
        for at in followed.iter().copied().rev() {
            if let Some(store) = self.shard(at).clients
                && is_at_rest
                && !self.is_full()
                && let Some(to) = self.next_holder(at, |slot| self.stores.id(slot) == store)
                && taking.insert(store)
            {
                let reason = format!("clients: most of its load comes from node {store}");
                self.transfer_lease(at, to, reason);
            }
            self.put_off(at);
        }
    }

    /// In a cluster under load only the leases of idle shards: the others are where their load has put them.
    pub(super) fn leases_by_number(&mut self) {
        let planned = self.moves.len();
        // From above the mean to below it first, or leases would be handed on and on.
        self.even_out_leases(|from, to| from > 1.0 && to < 1.0);
        if self.moves.len() == planned {
            self.even_out_leases(|_, _| true);
        }
    }

    fn even_out_leases(&mut self, may_pass: impl Fn(f64, f64) -> bool) {
        let tolerance = self.policy.tolerance;
        let (least, most) = self.extremes(|slot| self.gauges.leases.level(slot));
        if !may_pass(most, least) || most <= least {
            return;
        }
        // With its lease the cluster's manager changes, so it moves only if no other does as well.
        let system = self.rows.system;
        let mut all = self.search(self.rows.all.len());
        let mut idle;
        let others: &mut dyn Iterator<Item = usize> = if self.gauges.load.is_slight {
            &mut all
        } else {
            let first = all.next().unwrap_or(0) as u32;
            let list = &self.rows.idle;
            let (before, after) = list.split_at(list.partition_point(|at| *at < first));
            idle = [after, before].concat().into_iter().map(|at| at as usize);
            &mut idle
        };
        for at in others.filter(|at| Some(*at) != system).chain(system) {
            let (row, gauge) = (&self.rows.all[at], &self.gauges.leases);
            // The system shard comes whatever its load.
            if row.lease_load > 0.0 && !self.gauges.load.is_slight {
                continue;
            }
            let from = row.holder();
            let helps = |to: Slot| {
                gauge.is_uneven(from, to, tolerance)
                    && may_pass(gauge.level(from), gauge.level(to))
                    && self.has_time_for(row, to)
            };
            if self.is_full() {
                return;
            }
            if let Some(to) = self.next_holder(at, helps) {
                let (many, few) = (gauge.amount(from), gauge.amount(to));
                let (holder, next) = (self.stores.id(from), self.stores.id(to));
                let reason = format!("lease balance: {many} on store {holder}, {few} on {next}");
                self.balance_lease(at, to, reason);
            }
        }
    }
}

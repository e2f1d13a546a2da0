//! The passes that balance by copying replicas: for load that leases cannot even out, for bytes, and for numbers.
//!
//! Each goes through the shards, and offers a replica on a store with much to the stores with little, the emptiest first.
//! **A byte should be copied once**, so a pass tries one [`Scope`] after the other, and stops at the first that gives moves.

use super::census::{Kind, Row};
use super::gauge::{BAND, EXPECTED_BAND, Gauge};
use super::leases::{Candidate, HOT};
use super::plan::{MOST_PROBES, Plan};
use super::stores::{SAME_DISTANCE, Slot};

/// Bytes move if the stores differ by more than the shard has and this part of it, so that a shard that grows a little
/// does not send another one back.
const BYTES_MARGIN: f64 = 0.5;
/// Shards with less than this part of an average one's bytes are not moved for their bytes.
const SMALL_SHARD: f64 = 0.125;
/// Where bytes are balanced, the levels of replicas may differ by this much: mending more would cost more than it gives.
const NUMBER_SLACK: f64 = 0.2;
/// A store that is being filled is kept from load that is ahead of its bytes by more than this, or it would have its share of
/// the one and no way to get that of the other.
const LOAD_AHEAD: f64 = 0.05;

/// What a pass balances.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Measure {
    Load,
    Bytes,
    Number,
}

/// Between which stores replicas pass.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    /// From above their share to below it.
    Cluster,
    /// From above the mean of their site to below it: a small zone holds as much as a large one.
    Site,
    /// From more to less.
    Any,
    /// The same for a replica that holds the lease, which goes first.
    Holders,
}

/// One search for moves.
struct Sweep {
    measure: Measure,
    scope: Scope,
    /// The level above which each store gives, and below which it takes.
    pivots: Vec<f64>,
    /// The stores that may take one, the emptiest first.
    takers: Vec<Slot>,
    /// How many more takers each store may ask in vain; 0: it gives nothing.
    probes: Vec<usize>,
    /// How many stores have probes left.
    givers: usize,
}

impl Sweep {
    fn spend(&mut self, slot: Slot, probes: usize) {
        let left = self.probes[slot].saturating_sub(probes);
        self.givers -= usize::from(left == 0 && self.probes[slot] > 0);
        self.probes[slot] = left;
    }
}

impl Plan<'_> {
    /// For stores that are still hot with the plan's leases moved. The lease follows in a later plan.
    pub(super) fn replicas_by_load(&mut self) {
        let load = &self.gauges.load;
        // The least load for which a shard of the store is copied. Where one shard alone makes it hot, taking all the
        // small ones away would not help.
        let least_load = |slot: Slot| match self.stores.fit[slot] && load.level(slot) > HOT {
            true if load.largest(slot) > HOT => BAND / load.rise(slot, 1.0),
            true => 0.0,
            false => f64::INFINITY,
        };
        let least: Vec<f64> = (0..=self.stores.unknown()).map(least_load).collect();
        if !self.may_copy() || least.iter().all(|load| load.is_infinite()) {
            return;
        }
        let mut candidates = Vec::new();
        for (at, row) in self.rows.all.iter().enumerate() {
            let load = row.expected_load();
            if load > self.rows.least_of_members(row, &least) {
                candidates.push(Candidate {
                    is_pressing: true,
                    is_ordinary: self.rows.system != Some(at),
                    load: (load as f32).to_bits(),
                    at: at as u32,
                });
            }
        }
        let candidates = Candidate::best_first(candidates);
        let order = || candidates.iter().map(|candidate| candidate.at as usize);
        if !self.sweep(Measure::Load, Scope::Any, order()) && self.copies == 0 {
            self.sweep(Measure::Load, Scope::Holders, order());
        }
    }

    pub(super) fn replicas_by_bytes(&mut self) {
        self.sweep_all(Measure::Bytes);
    }

    pub(super) fn replicas_by_number(&mut self) {
        // Moves for bytes change the numbers, too.
        if self.gauges.bytes.is_slight || self.copies == 0 {
            self.sweep_all(Measure::Number);
        }
    }

    fn may_copy(&self) -> bool {
        !self.is_full() && !self.is_repair_waiting && self.can_any_receive()
    }

    fn sweep_all(&mut self, measure: Measure) {
        for scope in [Scope::Cluster, Scope::Site, Scope::Any, Scope::Holders] {
            let is_due = match scope {
                Scope::Cluster => true,
                Scope::Site => self.stores.sites > 1,
                // Or it would fill a store that is nearly full only because the empty ones are busy.
                Scope::Any | Scope::Holders => self.copies == 0,
            };
            let order = self.search(self.rows.all.len());
            if is_due && self.may_copy() && self.sweep(measure, scope, order) {
                return;
            }
        }
    }

    fn gauge(&self, measure: Measure) -> &Gauge {
        match measure {
            Measure::Load => &self.gauges.expected,
            Measure::Bytes => &self.gauges.bytes,
            Measure::Number => &self.gauges.replicas,
        }
    }

    /// Whether it has planned a move.
    fn sweep(
        &mut self,
        measure: Measure,
        scope: Scope,
        order: impl Iterator<Item = usize>,
    ) -> bool {
        let planned = self.moves.len();
        let mut sweep = self.begin_sweep(measure, scope);
        for at in order {
            if sweep.givers == 0 || sweep.takers.is_empty() || self.is_full() {
                break;
            }
            let row = &self.rows.all[at];
            if self.rows.members(row).any(|slot| sweep.probes[slot] > 0)
                && matches!(row.kind, Kind::Free | Kind::Regional)
                && !row.is_touched
                && self.can_send(row)
            {
                self.offer(&mut sweep, at);
            }
        }
        self.moves.len() > planned
    }

    fn begin_sweep(&self, measure: Measure, scope: Scope) -> Sweep {
        let gauge = self.gauge(measure);
        let mut sweep = Sweep {
            measure,
            scope,
            pivots: match scope {
                Scope::Site => self.site_levels(gauge),
                _ => vec![1.0; self.stores.views.len()],
            },
            takers: Vec::new(),
            probes: vec![0; self.stores.unknown() + 1],
            givers: 0,
        };
        sweep.takers = self
            .stores
            .all()
            .filter(|it| self.takes(&sweep, *it))
            .collect();
        sweep
            .takers
            .sort_by(|a, b| gauge.level(*a).total_cmp(&gauge.level(*b)));
        let givers: Vec<Slot> = self
            .stores
            .all()
            .filter(|it| self.gives(&sweep, *it))
            .collect();
        for slot in &givers {
            sweep.probes[*slot] = MOST_PROBES.div_ceil(givers.len());
        }
        sweep.givers = givers.len();
        sweep
    }

    /// For each store, the level of its site as a whole.
    fn site_levels(&self, gauge: &Gauge) -> Vec<f64> {
        let mut sites = vec![(0.0, 0.0); self.stores.sites];
        for slot in self.stores.all().filter(|slot| self.stores.holds[*slot]) {
            let (amount, share) = &mut sites[self.stores.site[slot]];
            *amount += gauge.amount(slot);
            *share += 1.0 / gauge.rise(slot, 1.0);
        }
        let sites = self.stores.all().map(|slot| sites[self.stores.site[slot]]);
        sites.map(|(amount, share)| amount / share).collect()
    }

    fn takes(&self, sweep: &Sweep, slot: Slot) -> bool {
        let is_below = self.gauge(sweep.measure).level(slot) < sweep.pivots[slot];
        self.can_receive(slot) && (is_below || matches!(sweep.scope, Scope::Any | Scope::Holders))
    }

    fn gives(&self, sweep: &Sweep, slot: Slot) -> bool {
        let is_above = self.gauge(sweep.measure).level(slot) > sweep.pivots[slot];
        let emptiest = sweep.takers.first();
        self.stores.holds[slot]
            && (is_above || matches!(sweep.scope, Scope::Any | Scope::Holders))
            && (sweep.measure != Measure::Load || self.gauges.load.is_above_band(slot))
            && emptiest.is_some_and(|to| self.differ(sweep.measure, slot, *to))
    }

    /// Whether two stores differ enough for any shard to pass. If not, `from` and no fuller store than `to` do.
    #[inline]
    fn differ(&self, measure: Measure, from: Slot, to: Slot) -> bool {
        let gauge = self.gauge(measure);
        let gap = gauge.level(from) - gauge.level(to);
        match measure {
            Measure::Number if self.gauges.bytes.is_slight => gap > gauge.rise(from, 1.0) / 2.0,
            Measure::Number => gap > NUMBER_SLACK,
            _ => gap > BAND && (gauge.is_above_band(from) || gauge.is_below_band(to)),
        }
    }

    /// Moves one of the shard's replicas if that helps, from the fullest store that can do without it.
    fn offer(&mut self, sweep: &mut Sweep, at: usize) {
        let (row, gauge) = (self.row(at), self.gauge(sweep.measure));
        let mut best: Option<(Slot, usize)> = None;
        for from in self.rows.members(&row) {
            if sweep.probes[from] > 0
                && (from == row.holder()) == (sweep.scope == Scope::Holders)
                && best.is_none_or(|(other, _)| gauge.level(from) > gauge.level(other))
                && let Some(index) = self.find_taker(sweep, at, from)
            {
                best = Some((from, index));
            }
        }
        let Some((from, index)) = best else {
            return;
        };
        let to = sweep.takers[index];
        let reason = self.copy_reason(sweep.measure, from, to);
        if sweep.scope == Scope::Holders {
            let next = self.next_holder(at, |slot| self.has_time_for(&row, slot));
            if let Some(next) = next.filter(|_| self.rows.system != Some(at)) {
                self.transfer_lease(at, next, format!("{reason}; the lease goes first"));
                sweep.spend(from, usize::MAX);
                // The next plan has the copy.
                self.copies += 1;
            }
            return;
        }
        self.move_replica(at, from, to, reason);
        sweep.takers.remove(index);
        if self.takes(sweep, to) {
            let gauge = self.gauge(sweep.measure);
            let is_emptier = |other: &Slot| gauge.level(*other) <= gauge.level(to);
            let index = sweep.takers.partition_point(is_emptier);
            sweep.takers.insert(index, to);
        }
        if !self.gives(sweep, from) {
            sweep.spend(from, usize::MAX);
        }
    }

    /// The position among the takers of the emptiest that should have this replica.
    fn find_taker(&self, sweep: &mut Sweep, at: usize, from: Slot) -> Option<usize> {
        /// What it costs to begin a search, as a number of takers asked.
        const BEGINNING: usize = 8;
        let (row, stores) = (&self.rows.all[at], &self.stores);
        let others = self.rows.voters(row).filter(|slot| *slot != from);
        let reach = stores.reach(stores.site[from], others.clone());
        let lies_as_well = |to: Slot| match row.kind {
            _ if stores.site[to] == stores.site[from] && row.kind == Kind::Free => true,
            _ if stores.site[to] != stores.site[from] && sweep.scope == Scope::Site => false,
            Kind::Regional => self.lies_as_well(self.shard(at), stores.id(from), stores.id(to)),
            _ => stores.reach(stores.site[to], others.clone()) >= reach - SAME_DISTANCE,
        };
        let takers = sweep.takers.iter().copied();
        let mut takers = takers.take_while(|to| self.differ(sweep.measure, from, *to));
        let mut asked = BEGINNING;
        let found = takers.position(|to| {
            asked += 1;
            lies_as_well(to) && self.helps(sweep, row, from, to) && self.can_take(at, to)
        });
        if found.is_none() {
            sweep.spend(from, asked);
        }
        found
    }

    /// Whether the move improves the sweep's gauge, and harms none that comes before it.
    fn helps(&self, sweep: &Sweep, row: &Row, from: Slot, to: Slot) -> bool {
        let gauges = &self.gauges;
        let (expected, load) = (&gauges.expected, row.expected_load());
        let (bytes, size) = (&gauges.bytes, f64::from(row.bytes));
        let (helps, amount) = match sweep.measure {
            Measure::Load => {
                let gain = expected.level(from) - expected.level_with(to, load);
                let after = gauges.load.level_with(to, row.replica_load.into());
                return gain > expected.noise(from, to).max(BAND)
                    && expected.strain_of(from, to, load) < 0.0
                    && after < gauges.load.level(from);
            }
            Measure::Bytes => {
                let average = bytes.amount(from) / gauges.replicas.amount(from);
                let helps = size >= SMALL_SHARD * average
                    && bytes.level_with(to, size * (1.0 + BYTES_MARGIN)) < bytes.level(from)
                    && bytes.strain_of(from, to, size) < 0.0;
                (helps, size)
            }
            Measure::Number => {
                let helps = gauges.replicas.is_uneven(from, to, self.policy.tolerance)
                    && bytes.strain_of(from, to, size) <= 0.0;
                (helps, 1.0)
            }
        };
        let gauge = self.gauge(sweep.measure);
        let runs_ahead = || {
            matches!(sweep.scope, Scope::Cluster | Scope::Site)
                && expected.rise(to, load) > gauge.rise(to, amount)
                && expected.level_with(to, load) > gauge.level_with(to, amount) + LOAD_AHEAD
        };
        // Also when the load sways, or it would send the replica away again.
        let has_time = || {
            let after = expected.level_with(to, load);
            after + expected.sway(to) <= 1.0 + EXPECTED_BAND
                || after + expected.noise(from, to) < expected.level(from)
        };
        helps
            && (load == 0.0
                || (expected.strain_of(from, to, load) <= 0.0 && has_time() && !runs_ahead()))
    }

    fn copy_reason(&self, measure: Measure, from: Slot, to: Slot) -> String {
        let gauge = self.gauge(measure);
        let (giver, taker) = (self.stores.id(from), self.stores.id(to));
        match measure {
            Measure::Load => format!("{}; leases do not suffice", self.load_reason(from, to)),
            Measure::Bytes => {
                let [much, little] = [from, to].map(|slot| (gauge.level(slot) * 100.0).round());
                format!(
                    "bytes: store {giver} has {much} % of its share, store {taker} has {little} %"
                )
            }
            Measure::Number => {
                let (many, few) = (gauge.amount(from), gauge.amount(to));
                format!("balance: {many} replicas on store {giver}, {few} on {taker}")
            }
        }
    }
}

//! How much of one thing each store carries, against its share of it.
//!
//! A store's *level* is what it carries divided by its share: 1 is fair. Levels within a *band* around 1 are as good as
//! fair, and the *strain* of a gauge is the sum of the squares of how far they lie outside. There are five gauges, in this order:
//!
//! | gauge         | a store carries                                              | its share goes by | changed by |
//! | ------------- | ------------------------------------------------------------ | ----------------- | ---------- |
//! | expected load | its load if every replica held the lease equally often       | cores             | copies     |
//! | bytes         | the bytes of its replicas                                    | disk              | copies     |
//! | replicas      | their number                                                 | disk              | copies     |
//! | load          | processor time, with the leases where they are               | cores             | both       |
//! | leases        | their number                                                 | cores             | leases     |
//!
//! A move for one gauge adds no strain to those before it. The first three do not depend on leases. So leases, which cost
//! nothing to move, never stand in the way of a replica, and adapt to wherever the replicas are. Where the expected load is
//! even, leases alone can make the load even, as far as shards are small.

use super::census::Row;
use super::stores::{Slot, Stores};
use super::tally::{Parts, Tally};

/// Below so many bytes for the largest disk a cluster is empty, and balanced by numbers.
const EMPTY_BYTES: f64 = (256 << 20) as f64;
/// The band of bytes and of load reaches so far to each side.
pub(super) const BAND: f64 = 0.05;
/// That of the expected load has no lower end, and this upper one: leases make up for the rest.
pub(super) const EXPECTED_BAND: f64 = 0.1;
/// Disks are told apart in so many steps of the largest, so that nearly equal ones have equal shares.
const DISK_STEPS: f64 = 64.0;
/// A difference of loads is real if it exceeds this, times the root of the sum of their parts' squares: four standard
/// deviations of parts that each sway evenly by 15 % to both sides.
const NOISE: f64 = 0.35;

/// See the module.
pub(super) struct Gauge {
    parts: Vec<Parts>,
    /// One over each store's share.
    scales: Vec<f64>,
    low: f64,
    high: f64,
    /// There is too little of it to speak of. Shares are those of a cluster that has just enough.
    pub(super) is_slight: bool,
}

impl Gauge {
    /// `sharers` share all of it by their `weights`, and for each unit of weight at least `floor`.
    fn new(parts: Vec<Parts>, weights: &[f64], sharers: &[bool], floor: f64) -> Gauge {
        let total: f64 = parts.iter().map(|parts| parts.sum).sum();
        let shared = weights.iter().zip(sharers).filter(|(_, shares)| **shares);
        let weight: f64 = shared.map(|(weight, _)| weight).sum();
        let mean = if weight > 0.0 { total / weight } else { 0.0 };
        let scale = |weight: &f64| 1.0 / (weight * mean.max(floor));
        Gauge {
            parts,
            scales: weights.iter().map(scale).collect(),
            low: 1.0,
            high: 1.0,
            is_slight: mean < floor,
        }
    }

    fn with_band(self, low: f64, high: f64) -> Gauge {
        let low = if self.is_slight { 0.0 } else { low };
        Gauge { low, high, ..self }
    }

    pub(super) fn amount(&self, slot: Slot) -> f64 {
        self.parts[slot].sum
    }

    #[inline]
    pub(super) fn level(&self, slot: Slot) -> f64 {
        self.level_with(slot, 0.0)
    }

    #[inline]
    pub(super) fn level_with(&self, slot: Slot, more: f64) -> f64 {
        (self.parts[slot].sum + more) * self.scales[slot]
    }

    /// By how much this amount raises the store's level.
    #[inline]
    pub(super) fn rise(&self, slot: Slot, amount: f64) -> f64 {
        amount * self.scales[slot]
    }

    /// The level that the store's largest part alone gives it.
    pub(super) fn largest(&self, slot: Slot) -> f64 {
        self.rise(slot, self.parts[slot].largest)
    }

    /// By how much the store's level may be off by chance.
    pub(super) fn sway(&self, slot: Slot) -> f64 {
        self.rise(slot, NOISE * self.parts[slot].squares.sqrt())
    }

    /// By how much the levels of two stores may differ by chance.
    pub(super) fn noise(&self, a: Slot, b: Slot) -> f64 {
        (self.sway(a).powi(2) + self.sway(b).powi(2)).sqrt()
    }

    pub(super) fn is_above_band(&self, slot: Slot) -> bool {
        self.level(slot) > self.high
    }

    pub(super) fn is_below_band(&self, slot: Slot) -> bool {
        self.level(slot) < self.low
    }

    /// By how much the strain grows if an amount passes from one store to another.
    #[inline]
    pub(super) fn strain_of(&self, from: Slot, to: Slot, amount: f64) -> f64 {
        let strain = |slot: Slot, more: f64| {
            let level = self.level_with(slot, more);
            let outside = (level - self.high).max(self.low - level).max(0.0);
            outside * outside
        };
        let change = |slot, more| (strain(slot, more) - strain(slot, 0.0)) / self.scales[slot];
        change(from, -amount) + change(to, amount)
    }

    /// Whether one of these counted things should pass from one store to the other.
    #[inline]
    pub(super) fn is_uneven(&self, from: Slot, to: Slot, tolerance: usize) -> bool {
        self.level_with(to, tolerance.max(2) as f64 - 0.5) < self.level(from)
    }

    fn add(&mut self, slot: Slot, amount: f64) {
        self.parts[slot].sum += amount;
    }
}

/// All five, with the planned moves done.
pub(super) struct Gauges {
    pub(super) expected: Gauge,
    pub(super) bytes: Gauge,
    pub(super) replicas: Gauge,
    pub(super) load: Gauge,
    pub(super) leases: Gauge,
}

impl Gauges {
    /// `weighs`: or else all stores are alike, and shards have neither load nor bytes.
    pub(super) fn new(
        stores: &Stores<'_>,
        tallies: &[Tally],
        weighs: bool,
        idle_load: f64,
    ) -> Gauges {
        let alike = vec![1.0; tallies.len()];
        let (cores, disks) = match weighs {
            true => (cores(stores), disks(stores)),
            false => (alike.clone(), alike),
        };
        let parts = |of: &dyn Fn(&Tally) -> Parts| tallies.iter().map(of).collect();
        let sum = |sum: f64| Parts {
            sum,
            ..Parts::default()
        };
        let weighed = |parts: Parts| if weighs { parts } else { Parts::default() };
        let (holds, fit) = (&stores.holds, &stores.fit);
        let least = f64::EPSILON;
        Gauges {
            expected: Gauge::new(
                parts(&|it| weighed(it.expected())),
                &cores,
                holds,
                idle_load,
            )
            .with_band(0.0, 1.0 + EXPECTED_BAND),
            bytes: Gauge::new(
                parts(&|it| weighed(sum(it.bytes))),
                &disks,
                holds,
                EMPTY_BYTES,
            )
            .with_band(1.0 - BAND, 1.0 + BAND),
            replicas: Gauge::new(parts(&|it| sum(it.replicas.into())), &disks, holds, least),
            load: Gauge::new(parts(&|it| weighed(it.load())), &cores, fit, idle_load)
                .with_band(1.0 - BAND, 1.0 + BAND),
            leases: Gauge::new(parts(&|it| sum(it.leases.into())), &cores, fit, least),
        }
    }

    /// The store gains a replica (`count` is 1) or loses one (-1).
    pub(super) fn add_replica(&mut self, slot: Slot, row: &Row, count: f64) {
        self.expected.add(slot, count * row.expected_load());
        self.bytes.add(slot, count * f64::from(row.bytes));
        self.replicas.add(slot, count);
        self.load.add(slot, count * f64::from(row.replica_load));
    }

    pub(super) fn pass_lease(&mut self, row: &Row, to: Slot) {
        for (slot, count) in [(row.holder(), -1.0), (to, 1.0)] {
            self.load.add(slot, count * f64::from(row.lease_load));
            self.leases.add(slot, count);
        }
    }

    /// By what stores are chosen for a new replica, or to lose one.
    #[inline]
    pub(super) fn fullness(&self, slot: Slot) -> f64 {
        match self.bytes.is_slight {
            true => self.replicas.level(slot),
            false => self.bytes.level(slot),
        }
    }
}

fn cores(stores: &Stores<'_>) -> Vec<f64> {
    let cores = stores.views.iter().map(|it| f64::from(it.cores.max(1)));
    cores.chain([1.0]).collect()
}

/// As parts of the largest. One whose size is not known is taken for an average one.
fn disks(stores: &Stores<'_>) -> Vec<f64> {
    let sizes = stores.views.iter().map(|store| store.disk_bytes);
    let sizes = sizes.map(|bytes| (bytes != u64::MAX && bytes > 0).then_some(bytes as f64));
    let known: Vec<f64> = sizes.clone().flatten().collect();
    let largest = known.iter().copied().fold(1.0, f64::max);
    let average = match known.len() {
        0 => largest,
        count => known.iter().sum::<f64>() / count as f64,
    };
    let steps = sizes.map(|size| (size.unwrap_or(average) / largest * DISK_STEPS).round());
    let weights = steps.map(|steps| steps.max(1.0) / DISK_STEPS);
    weights.chain([1.0]).collect()
}

//! The one pass over all shards of a view: what each store carries, a short row for each shard, and which shards need
//! something. A million shards take 250 MB in a view and 36 MB here.

use super::Policy;
use super::stores::{SAME_DISTANCE, Slot, Stores};
use crate::view::{ClusterView, ShardView, StoreState};
use sharding::shard_map::FIRST_SHARD;
use std::collections::BTreeMap;

/// Less processor time than this, in cores, counts as none: an average that decays never reaches zero.
const IDLE_CORES: f64 = 1e-4;
/// Fewer bytes than this count as none, so that small shards are shared out by their number.
const EMPTY_BYTES: u64 = 1 << 20;

/// What the passes of balance know of a shard.
#[derive(Clone, Copy)]
pub(super) struct Row {
    /// Where its stores begin in [`Rows::members`], voters first.
    first: u32,
    holder: u32,
    pub(super) bytes: f32,
    pub(super) lease_load: f32,
    pub(super) replica_load: f32,
    voters: u8,
    members: u8,
    /// A move of it is under way or planned, or has to wait: nothing else is planned for it.
    pub(super) is_touched: bool,
    pub(super) kind: Kind,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// It has the replicas that it should, all good, and they may lie anywhere.
    Free,
    /// The same, but a ranking says where.
    Ranked,
    /// Its tables name regions, and all its stores are fit.
    Regional,
    /// It has too few replicas or too many, or some that are no good.
    Troubled,
}

impl Row {
    pub(super) fn holder(&self) -> Slot {
        self.holder as Slot
    }

    /// What one replica takes if each holds the lease for an equal part of the time.
    pub(super) fn expected_load(&self) -> f64 {
        f64::from(self.replica_load + self.lease_load / f32::from(self.members.max(1)))
    }
}

/// A row for each shard, in the order of the view.
pub(super) struct Rows {
    pub(super) all: Vec<Row>,
    members: Vec<u32>,
    /// Where the system shard is.
    pub(super) system: Option<usize>,
}

impl Rows {
    /// The stores of voters and learners.
    #[inline]
    pub(super) fn members(&self, row: &Row) -> impl Iterator<Item = Slot> + Clone + use<'_> {
        self.slots(row.first, row.members)
    }

    #[inline]
    pub(super) fn voters(&self, row: &Row) -> impl Iterator<Item = Slot> + Clone + use<'_> {
        self.slots(row.first, row.voters)
    }

    #[inline]
    fn slots(&self, first: u32, count: u8) -> impl Iterator<Item = Slot> + Clone + use<'_> {
        let slots = &self.members[first as usize..][..usize::from(count)];
        slots.iter().map(|slot| *slot as Slot)
    }
}

/// What a store carries.
#[derive(Clone, Copy, Default)]
pub(super) struct Tally {
    pub(super) replicas: u32,
    pub(super) leases: u32,
    pub(super) bytes: f64,
    pub(super) expected: Parts,
    pub(super) load: Parts,
}

/// A sum of loads, and what tells how much it sways with them.
#[derive(Clone, Copy, Default)]
pub(super) struct Parts {
    pub(super) sum: f64,
    pub(super) squares: f64,
    pub(super) largest: f64,
}

impl Parts {
    #[inline]
    fn add(&mut self, part: f64) {
        self.sum += part;
        self.squares += part * part;
        if part > self.largest {
            self.largest = part;
        }
    }
}

/// Positions of the shards that a pass has to look at.
#[derive(Default)]
pub(super) struct Needs {
    /// Their leases cannot stay.
    pub(super) leases: Vec<usize>,
    /// They lack good replicas; the most urgent first.
    pub(super) short: BTreeMap<Urgency, Vec<usize>>,
    /// They have a goal or learners.
    pub(super) regional: Vec<usize>,
    pub(super) damaged: Vec<usize>,
    /// They have enough good replicas, and more.
    pub(super) surplus: Vec<usize>,
    /// Their tables rank the stores.
    pub(super) ranked: Vec<usize>,
    /// Their replicas could lie farther apart.
    pub(super) crowded: Vec<usize>,
    /// A copy of them is under way.
    pub(super) copying: Vec<usize>,
}

/// The least is the most urgent.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Urgency {
    is_ordinary: bool,
    /// Those on stores that are leaving too: they are there until they are replaced.
    copies: usize,
}

/// See the module.
pub(super) struct Census<'a> {
    stores: &'a Stores<'a>,
    policy: &'a Policy,
    /// Every shard without a goal is ranked.
    ranks_all: bool,
    /// By the number of replicas.
    widest_spreads: Vec<f32>,
    pub(super) rows: Rows,
    pub(super) tallies: Vec<Tally>,
    pub(super) needs: Needs,
}

impl<'a> Census<'a> {
    pub(super) fn of(
        view: &ClusterView,
        stores: &'a Stores<'a>,
        policy: &'a Policy,
        ranks_all: bool,
    ) -> Self {
        let shards = view.shards.len();
        let mut census = Census {
            stores,
            policy,
            ranks_all,
            widest_spreads: Vec::new(),
            rows: Rows {
                all: Vec::with_capacity(shards),
                members: Vec::with_capacity(shards * (policy.replication_factor + 1)),
                system: None,
            },
            tallies: vec![Tally::default(); stores.unknown() + 1],
            needs: Needs::default(),
        };
        for (at, shard) in view.shards.iter().enumerate() {
            let mut row = census.count(shard);
            row.kind = census.classify(at, shard, &row);
            census.rows.all.push(row);
        }
        census
    }

    #[inline]
    fn count(&mut self, shard: &ShardView) -> Row {
        let stores = self.stores;
        let load = |cores: f64| match cores >= IDLE_CORES && cores.is_finite() {
            true => cores as f32,
            false => 0.0,
        };
        let few = |count: usize| count.min(u8::MAX.into()) as u8;
        let holder = shard.lease.map_or(stores.unknown(), |it| stores.slot(it));
        let row = Row {
            first: self.rows.members.len() as u32,
            holder: holder as u32,
            bytes: match shard.bytes >= EMPTY_BYTES {
                true => shard.bytes as f32,
                false => 0.0,
            },
            lease_load: load(shard.load.lease),
            replica_load: load(shard.load.replica),
            voters: few(shard.replicas.len()),
            members: few(shard.replicas.len() + shard.learners.len()),
            is_touched: shard.changing,
            kind: Kind::Troubled,
        };
        let expected = row.expected_load();
        let loads = [0.0, row.lease_load].map(|it| f64::from(it) + f64::from(row.replica_load));
        shard.stores().for_each(|store| {
            let slot = stores.slot(store);
            self.rows.members.push(slot as u32);
            let tally = &mut self.tallies[slot];
            tally.replicas += 1;
            tally.bytes += f64::from(row.bytes);
            tally.expected.add(expected);
            tally.load.add(loads[usize::from(slot == holder)]);
        });
        self.tallies[holder].leases += 1;
        row
    }

    #[inline]
    fn classify(&mut self, at: usize, shard: &ShardView, row: &Row) -> Kind {
        let (stores, needs) = (self.stores, &mut self.needs);
        if shard.id == FIRST_SHARD {
            self.rows.system = Some(at);
        }
        if shard.copying_to.is_some() {
            needs.copying.push(at);
        }
        if shard.ranked_by.is_some() {
            needs.ranked.push(at);
        }
        if shard.changing {
            return Kind::Troubled;
        }
        let (mut good, mut is_voter) = (0, false);
        for slot in self.rows.voters(row) {
            good += usize::from(stores.holds[slot]);
            is_voter |= slot == row.holder();
        }
        if shard.lease.is_some() && !(is_voter && stores.fit[row.holder()]) {
            needs.leases.push(at);
        }
        if !shard.damaged.is_empty() {
            needs.damaged.push(at);
            let damaged = shard
                .replicas
                .iter()
                .filter(|it| shard.damaged.contains(it));
            good -= damaged.filter(|it| stores.holds[stores.slot(**it)]).count();
        }
        let (voters, factor) = (shard.replicas.len(), self.policy.factor(shard));
        if shard.goal.is_some() || !shard.learners.is_empty() {
            needs.regional.push(at);
            if good < voters {
                self.note_short(at, shard, row, good);
            }
            let is_well = self.rows.members(row).all(|slot| stores.fit[slot]);
            return match shard.goal.is_some() && is_well && shard.damaged.is_empty() {
                true => Kind::Regional,
                false => Kind::Troubled,
            };
        }
        if good < factor {
            self.note_short(at, shard, row, good);
            return Kind::Troubled;
        }
        if voters > factor {
            needs.surplus.push(at);
            return Kind::Troubled;
        }
        if self.ranks_all || shard.ranked_by.is_some() {
            return Kind::Ranked;
        }
        if stores.sites > 1 {
            self.note_if_crowded(at, row);
        }
        Kind::Free
    }

    fn note_short(&mut self, at: usize, shard: &ShardView, row: &Row, good: usize) {
        let voters = self.rows.voters(row);
        let leaving = voters.filter_map(|slot| self.stores.views.get(slot));
        let leaving = leaving.filter(|store| {
            store.state == StoreState::Decommissioning && !shard.damaged.contains(&store.id)
        });
        let urgency = Urgency {
            is_ordinary: shard.id != FIRST_SHARD,
            copies: good + leaving.count(),
        };
        self.needs.short.entry(urgency).or_default().push(at);
    }

    #[inline]
    fn note_if_crowded(&mut self, at: usize, row: &Row) {
        let voters = &self.rows.members[row.first as usize..];
        while self.widest_spreads.len() <= voters.len() {
            let widest = self.stores.widest_spread(self.widest_spreads.len());
            self.widest_spreads.push(widest);
        }
        if self.stores.spread(voters) < self.widest_spreads[voters.len()] - SAME_DISTANCE {
            self.needs.crowded.push(at);
        }
    }
}

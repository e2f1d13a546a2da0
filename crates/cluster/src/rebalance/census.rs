//! The one pass over all shards of a view: what each store carries, a short row for each shard, and which shards need
//! something. A million shards take 230 MB in a view and 36 MB here.
//!
//! It goes block by block, with one short loop for each kind of work: the processor then works on several shards at once, where in
//! one long loop it would wait for each shard's stores, and then for their sums.

use super::Policy;
use super::stores::{SAME_DISTANCE, Slot, Stores};
use super::tally::Tally;
use crate::view::{ClusterView, ShardView, StoreState};
use sharding::shard_map::FIRST_SHARD;
use std::collections::BTreeMap;

/// Less processor time than this, in cores, counts as none: an average that decays never reaches zero.
const IDLE_CORES: f64 = 1e-4;
/// Fewer bytes than this count as none, so that small shards are shared out by their number.
const EMPTY_BYTES: u64 = 1 << 20;
/// Shards of a block: their views are still in the cache when they are looked at again.
const BLOCK_SHARDS: usize = 64;
const CACHE_LINE_BYTES: usize = 64;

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
    /// Where those are whose leases have no load.
    pub(super) idle: Vec<u32>,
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

    /// The least of the values that the voters' stores have.
    #[inline]
    pub(super) fn least_of_voters(&self, row: &Row, values: &[f64]) -> f64 {
        least(self.list(row.first, row.voters), values)
    }

    #[inline]
    pub(super) fn least_of_members(&self, row: &Row, values: &[f64]) -> f64 {
        least(self.list(row.first, row.members), values)
    }

    #[inline]
    fn slots(&self, first: u32, count: u8) -> impl Iterator<Item = Slot> + Clone + use<'_> {
        self.list(first, count).iter().map(|slot| *slot as Slot)
    }

    #[inline]
    fn list(&self, first: u32, count: u8) -> &[u32] {
        &self.members[first as usize..][..usize::from(count)]
    }
}

#[inline]
fn least(slots: &[u32], values: &[f64]) -> f64 {
    let value = |slot: &u32| values[*slot as Slot];
    match slots {
        [a, b, c] => value(a).min(value(b)).min(value(c)),
        _ => slots.iter().map(value).fold(f64::INFINITY, f64::min),
    }
}

/// Has the line of the cache at this address fetched, without waiting for it.
#[inline(always)]
fn prefetch(_address: *const i8) {
    #[cfg(target_arch = "x86_64")]
    #[expect(unsafe_code, reason = "a hint to the processor, which reads nothing")]
    // SAFETY: any address may be named, and every x86-64 has the instruction.
    unsafe {
        use std::arch::x86_64::{_MM_HINT_T1, _mm_prefetch};
        _mm_prefetch::<_MM_HINT_T1>(_address);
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
    /// Their leases follow their clients.
    pub(super) followed: Vec<usize>,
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
                idle: Vec::new(),
                system: None,
            },
            tallies: vec![Tally::default(); stores.unknown() + 1],
            needs: Needs::default(),
        };
        for block in view.shards.chunks(BLOCK_SHARDS) {
            let first = census.rows.all.len();
            census.add_rows(block);
            census.count(first, &view.shards[first + block.len()..]);
            census.classify_block(first, block);
        }
        census
    }

    /// A row is [`Kind::Free`] for now if only its stores can speak against that.
    #[inline(never)]
    fn add_rows(&mut self, block: &[ShardView]) {
        let (stores, policy, ranks_all) = (self.stores, self.policy, self.ranks_all);
        let load = |cores: f64| match (IDLE_CORES..f64::INFINITY).contains(&cores) {
            true => cores as f32,
            false => 0.0,
        };
        let few = |count: usize| count.min(u8::MAX.into()) as u8;
        let slot = |store| stores.slot(store) as u32;
        let mut end = self.rows.members.len();
        self.rows.all.extend(block.iter().map(move |shard| {
            let members = shard.replicas.len() + shard.learners.len();
            end += members;
            let is_plain = !(ranks_all || shard.changing)
                && shard.id != FIRST_SHARD
                && shard.copying_to.is_none()
                && shard.ranked_by.is_none()
                && shard.clients.is_none()
                && shard.goal.is_none()
                && shard.damaged.is_empty()
                && shard.learners.is_empty()
                && members == policy.factor(shard);
            Row {
                first: (end - members) as u32,
                holder: shard.lease.map_or(stores.unknown() as u32, slot),
                bytes: match shard.bytes >= EMPTY_BYTES {
                    true => shard.bytes as f32,
                    false => 0.0,
                },
                lease_load: load(shard.load.lease),
                replica_load: load(shard.load.replica),
                voters: few(shard.replicas.len()),
                members: few(members),
                is_touched: shard.changing,
                kind: if is_plain { Kind::Free } else { Kind::Troubled },
            }
        }));
        let members = &mut self.rows.members;
        for shard in block {
            match (&shard.replicas[..], &shard.learners[..]) {
                (&[a, b, c], []) => members.extend_from_slice(&[slot(a), slot(b), slot(c)]),
                _ => members.extend(shard.stores().map(slot)),
            }
        }
    }

    /// Adds the rows from `first` on to what their stores carry. That needs only the cache, so the shards `ahead` are fetched meanwhile:
    /// the views of the block after the next, and the lists of replicas of the next.
    #[inline(never)]
    fn count(&mut self, first: usize, ahead: &[ShardView]) {
        let (rows, tallies) = (&self.rows, &mut self.tallies[..]);
        for (at, row) in rows.all[first..].iter().enumerate() {
            if let Some(far) = ahead.get(at + BLOCK_SHARDS) {
                let start = std::ptr::from_ref(far).cast::<i8>();
                for line in 0..size_of::<ShardView>().div_ceil(CACHE_LINE_BYTES) {
                    prefetch(start.wrapping_add(line * CACHE_LINE_BYTES));
                }
                prefetch(ahead[at].replicas.as_ptr().cast());
            }
            let (bytes, expected) = (f64::from(row.bytes), row.expected_load());
            let load = f64::from(row.replica_load);
            let mut add =
                |slot: u32, load| tallies[slot as Slot].add_replica(bytes, expected, load);
            let loads = [load, f64::from(row.lease_load) + load];
            let load_at = |slot: u32| loads[usize::from(slot == row.holder)];
            match rows.list(row.first, row.members) {
                &[a, b, c] => {
                    let loads = [load_at(a), load_at(b), load_at(c)];
                    add(a, loads[0]);
                    add(b, loads[1]);
                    add(c, loads[2]);
                }
                slots => slots.iter().for_each(|slot| add(*slot, load_at(*slot))),
            }
            tallies[row.holder()].leases += 1;
        }
    }

    /// Most shards have three replicas and need nothing, which their rows show.
    #[inline(never)]
    fn classify_block(&mut self, first: usize, block: &[ShardView]) {
        let (stores, least_spread) = (self.stores, self.least_spread(3));
        for (at, shard) in (first..).zip(block) {
            let row = self.rows.all[at];
            if row.lease_load == 0.0 {
                self.rows.idle.push(at as u32);
            }
            let is_fit = |slot: u32| stores.fit[slot as Slot];
            // Which of them holds the lease cannot be predicted, so it is asked without a branch for each.
            if row.kind == Kind::Free
                && let &[a, b, c] = self.rows.list(row.first, row.voters)
                && (a ^ row.holder).min(b ^ row.holder).min(c ^ row.holder) == 0
                && is_fit(a) & is_fit(b) & is_fit(c)
                && stores.spread(&[a, b, c]) >= least_spread
            {
                continue;
            }
            self.rows.all[at].kind = self.classify(at, shard);
        }
    }

    #[inline(never)]
    fn classify(&mut self, at: usize, shard: &ShardView) -> Kind {
        let row = &{ self.rows.all[at] };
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
        if shard.clients.is_some() {
            needs.followed.push(at);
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

    /// So many replicas with less spread could lie farther apart.
    fn least_spread(&mut self, copies: usize) -> f32 {
        while self.widest_spreads.len() <= copies {
            let widest = self.stores.widest_spread(self.widest_spreads.len());
            self.widest_spreads.push(widest);
        }
        self.widest_spreads[copies] - SAME_DISTANCE
    }

    #[inline]
    fn note_if_crowded(&mut self, at: usize, row: &Row) {
        let least = self.least_spread(row.voters.into());
        if self.stores.spread(self.rows.list(row.first, row.voters)) < least {
            self.needs.crowded.push(at);
        }
    }
}

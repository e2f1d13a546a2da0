//! The stores of a view, numbered without gaps, so that a plan keeps what it knows of them in plain vectors.

use crate::view::{ClusterView, StoreView};
use std::collections::BTreeMap;
use types::{Locality, StoreId};

/// A store's position in [`Stores`].
pub(super) type Slot = usize;

/// Distances that differ by less are one distance, summed up in another order.
pub(super) const SAME_DISTANCE: f32 = 1e-4;
/// Ids below this are looked up in a table. A cluster gives them out one after the other.
const TABLE_IDS: u64 = 1 << 16;

/// See the module. All vectors have one more element than there are stores: [`Stores::unknown`].
pub(super) struct Stores<'a> {
    pub(super) views: Vec<&'a StoreView>,
    /// Replicas on it count as copies.
    pub(super) holds: Vec<bool>,
    /// It may be given leases and replicas.
    pub(super) fit: Vec<bool>,
    /// Stores with the same locality have the same site.
    pub(super) site: Vec<usize>,
    pub(super) sites: usize,
    /// Between each two sites.
    distances: Vec<f32>,
    slots: Vec<u32>,
}

impl<'a> Stores<'a> {
    pub(super) fn of(view: &'a ClusterView) -> Self {
        let views: Vec<&StoreView> = view.stores.values().collect();
        let each = |test: &dyn Fn(&StoreView) -> bool| {
            let known = views.iter().map(|store| test(store));
            known.chain([false]).collect()
        };
        let mut localities: Vec<&Locality> = views.iter().map(|store| &store.locality).collect();
        localities.sort_unstable();
        localities.dedup();
        let site = |store: &&StoreView| localities.partition_point(|it| **it < store.locality);
        let ids = views.last().map_or(0, |last| last.id.0.min(TABLE_IDS) + 1);
        let mut slots = vec![views.len() as u32; ids.min(TABLE_IDS) as usize];
        for (slot, store) in views.iter().enumerate() {
            if let Some(entry) = slots.get_mut(store.id.0 as usize) {
                *entry = slot as u32;
            }
        }
        Stores {
            holds: each(&|store| store.state.holds_replicas()),
            fit: each(&|store| view.is_fit(store.id)),
            site: views.iter().map(site).chain([0]).collect(),
            sites: localities.len(),
            distances: distances(&localities),
            slots,
            views,
        }
    }

    /// Stands for every store that has left, and for the holder of a lease that no store has.
    pub(super) fn unknown(&self) -> Slot {
        self.views.len()
    }

    pub(super) fn all(&self) -> std::ops::Range<Slot> {
        0..self.views.len()
    }

    #[inline]
    pub(super) fn slot(&self, store: StoreId) -> Slot {
        match self.slots.get(store.0 as usize) {
            Some(slot) => *slot as Slot,
            None => self.search(store),
        }
    }

    #[cold]
    fn search(&self, store: StoreId) -> Slot {
        let found = self.views.binary_search_by_key(&store, |view| view.id);
        found.unwrap_or(self.unknown())
    }

    pub(super) fn id(&self, slot: Slot) -> StoreId {
        self.views[slot].id
    }

    /// Sum of the distances from a site to these stores.
    #[inline]
    pub(super) fn reach(&self, site: usize, others: impl IntoIterator<Item = Slot>) -> f32 {
        let from_site = &self.distances[site * self.sites..];
        let others = others.into_iter();
        others.map(|other| from_site[self.site[other]]).sum()
    }

    /// Sum of the distances between all pairs of these stores.
    #[inline(always)]
    pub(super) fn spread(&self, stores: &[u32]) -> f32 {
        if let &[a, b, c] = stores {
            let site = |slot: u32| self.site[slot as Slot];
            let between = |from, to| self.distances[site(from) * self.sites + site(to)];
            return between(b, a) + (between(c, a) + between(c, b));
        }
        let to_earlier = |at: usize| {
            let earlier = stores[..at].iter().map(|slot| *slot as Slot);
            self.reach(self.site[stores[at] as Slot], earlier)
        };
        (1..stores.len()).map(to_earlier).sum()
    }

    /// The spread of so many replicas that lie as far apart as the stores allow.
    pub(super) fn widest_spread(&self, copies: usize) -> f32 {
        let mut left: Vec<Slot> = self.all().filter(|slot| self.holds[*slot]).collect();
        let (mut taken, mut spread) = (Vec::new(), 0.0);
        while taken.len() < copies {
            let reach = |slot: &Slot| self.reach(self.site[*slot], taken.iter().copied());
            let reaches = left.iter().map(reach).enumerate();
            let Some((at, reach)) = reaches.max_by(|a, b| a.1.total_cmp(&b.1)) else {
                break;
            };
            taken.push(left.swap_remove(at));
            spread += reach;
        }
        spread
    }
}

/// [`Locality::distance`] of all pairs. Tiers are numbered first: with a site for each store there are millions of pairs.
fn distances(localities: &[&Locality]) -> Vec<f32> {
    let mut numbers = BTreeMap::new();
    let mut paths: Vec<Vec<usize>> = Vec::new();
    for locality in localities {
        let path = locality.0.iter().map(|tier| {
            let next = numbers.len();
            *numbers.entry(tier).or_insert(next)
        });
        paths.push(path.collect());
    }
    let distance = |a: &Vec<usize>, b: &Vec<usize>| {
        let tiers = a.len().max(b.len());
        let common = a.iter().zip(b).take_while(|(a, b)| a == b).count();
        (tiers - common) as f32 / tiers.max(1) as f32
    };
    let mut all = Vec::with_capacity(paths.len() * paths.len());
    for a in &paths {
        all.extend(paths.iter().map(|b| distance(a, b)));
    }
    all
}

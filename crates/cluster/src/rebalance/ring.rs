//! Consistent hashing of all shards (Karger et al., "Consistent hashing and random trees", 1997).
//!
//! Each store has many points on a circle of hashes. A shard goes round from the hash of its id, and takes the first stores
//! that lie as far apart as can be. A store that comes or goes changes only the shards next to its points.
//!
//! A table's own ranking (`ranked.rs`) weighs every store for every shard and corrects what chance leaves uneven. That is
//! too much work for all shards of a large cluster, so the ring does neither.

use super::stores::{SAME_DISTANCE, Slot, Stores};
use sharding::ShardId;
use std::collections::BTreeMap;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// Points of one store. Its part of the circle differs from the mean by about one over the root of this.
const POINTS: u64 = 128;
/// In the table of places: not yet looked for.
const UNKNOWN: u32 = u32::MAX;

/// See the module.
pub(super) struct Ring {
    /// Hashes and stores, in order.
    points: Vec<(u64, u32)>,
    /// For each of as many equal arcs as there are points, the first point in it or after it.
    arcs: Vec<u32>,
    /// Stores on the ring, by site.
    site_sizes: Vec<usize>,
    /// By the number of copies: so many stores for each point.
    places: BTreeMap<usize, Vec<u32>>,
}

impl Ring {
    /// Of all stores whose replicas count as copies: one that is suspect or slow for the moment keeps its places.
    pub(super) fn of(stores: &Stores<'_>) -> Ring {
        let mut points = Vec::new();
        let mut site_sizes = vec![0; stores.sites];
        for slot in stores.all().filter(|slot| stores.holds[*slot]) {
            let name = stores.id(slot).0.to_be_bytes();
            points.extend((1..=POINTS).map(|seed| (xxh3_64_with_seed(&name, seed), slot as u32)));
            site_sizes[stores.site[slot]] += 1;
        }
        points.sort_unstable();
        let mut arcs = Vec::with_capacity(points.len());
        for (at, (hash, _)) in points.iter().enumerate() {
            arcs.resize(arc_of(*hash, points.len()) + 1, at as u32);
        }
        arcs.resize(points.len(), points.len() as u32);
        Ring {
            points,
            arcs,
            site_sizes,
            places: BTreeMap::new(),
        }
    }

    /// The stores of a shard with so many copies, or all if there are fewer.
    pub(super) fn wanted(&mut self, stores: &Stores<'_>, shard: ShardId, copies: usize) -> &[u32] {
        let count = self.points.len();
        let copies = copies.min(count / POINTS as usize);
        if copies == 0 {
            return &[];
        }
        let hash = xxh3_64(&shard.0.to_be_bytes());
        let near = self.arcs[arc_of(hash, count)] as usize;
        let before = self.points[near..].iter().take_while(|it| it.0 < hash);
        let first = (near + before.count()) % count;
        let places = self.places.entry(copies);
        let places = places.or_insert_with(|| vec![UNKNOWN; count * copies]);
        let place = &mut places[first * copies..][..copies];
        if place[0] == UNKNOWN {
            let round = self.points[first..].iter().chain(&self.points[..first]);
            let round = round.map(|(_, slot)| *slot);
            take_far_apart(stores, &self.site_sizes, round, place);
        }
        place
    }
}

fn arc_of(hash: u64, arcs: usize) -> usize {
    ((u128::from(hash) * arcs as u128) >> u64::BITS) as usize
}

/// Fills `place` with stores, each as far from those before it as can be, and among equals the first of `round`.
fn take_far_apart(
    stores: &Stores<'_>,
    site_sizes: &[usize],
    round: impl Iterator<Item = u32> + Clone,
    place: &mut [u32],
) {
    for next in 0..place.len() {
        let taken = place[..next].iter().map(|slot| *slot as Slot);
        let in_site = |site: usize| taken.clone().filter(|it| stores.site[*it] == site).count();
        let reach = |site: usize| stores.reach(site, taken.clone());
        let open = (0..site_sizes.len()).filter(|site| in_site(*site) < site_sizes[*site]);
        let farthest = open.map(reach).fold(0.0, f32::max);
        let found = round.clone().find(|slot| {
            !place[..next].contains(slot)
                && reach(stores.site[*slot as Slot]) >= farthest - SAME_DISTANCE
        });
        place[next] =
            found.expect("the farthest open site has a store on the ring that is not taken");
    }
}

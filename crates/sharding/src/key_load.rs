//! What a sample of a shard's requests says about its keys: where to cut it, and what no cut can help.
//!
//! A sample is a few hundred requests of the last seconds, the oldest first, each drawn in proportion to its cost.
//!
//! [`cuts`] walks over the keys in order and ends a piece when it has its share. Two things keep it from cutting:
//!
//! - **Requests that would cross the cut.** A commit on both sides becomes one over several shards, and a scan becomes two. The work that
//!   this adds must be small beside the shard's load, and beside what the cut lets another store take.
//! - **Load that travels.** Each piece must have load in the older and in the newer half of the sample. Rows that are
//!   appended, or a job that walks through a table, would leave all but one piece idle a moment later.
//!
//! [`hotspots`] names what stays on one shard however it is cut: a single key, and the end of an index.

use crate::shard_map::ShardDescriptor;
use bytes::Bytes;
use std::collections::BTreeMap;
use types::StoreId;
use types::key::{BUCKETS_INDEX_ID, INDEX_PREFIX_LEN, is_user_key, split_index_prefix};

/// A piece, a hot key or a growing end is judged by at least so many samples.
const LEAST_SAMPLES: usize = 24;
/// The smallest piece, as a part of an equal share. Next to a hot key there may be no better cut.
const LEAST_PIECE: f64 = 0.4;
/// The most work that all cuts of a shard may add, as a part of its load.
const MOST_ADDED: f64 = 0.25;
/// The same of one cut, as a part of the load on its lighter side. Otherwise a shard that cannot be halved would lose one thin slice
/// after the other.
const MOST_ADDED_BY_ONE: f64 = 0.5;
/// What a commit that crosses a cut adds, in commits: each side logs a prepare and an outcome, in the place of one entry.
const CROSSING_COMMIT: f64 = 3.0;
/// A key is hot from this part of its shard's load on.
const HOT_SHARE: f64 = 0.25;
/// Of the newer writes to a growing index, this part lies above the same part of the older ones. Sessions commit in
/// another order than they draw their numbers.
const ASCENDING_SHARE: f64 = 0.9;

/// One request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeySample {
    /// One of the keys that it read or wrote.
    pub key: Bytes,
    /// The first and the last of them, of a commit of several; the start and the end of a scan.
    pub reach: Option<(Bytes, Bytes)>,
    pub is_write: bool,
    /// The store whose session asked. An entry of the log does not name it.
    pub gateway: Option<StoreId>,
    /// The work that it stands for.
    pub weight: u64,
}

/// Load that a split cannot spread.
#[derive(Clone, Debug, PartialEq)]
pub struct Hotspot {
    pub kind: HotspotKind,
    /// The hot key, or a recent key of the growing index.
    pub key: Bytes,
    /// Its part of the shard's load.
    pub share: f64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HotspotKind {
    /// Mostly read.
    ReadKey,
    /// Writes are most of its load.
    WrittenKey,
    /// Each write to an index is above those before it.
    GrowingEnd,
}

/// A hotspot, as the store that holds its shard's lease sees it.
#[derive(Clone, Debug, PartialEq)]
pub struct Finding {
    pub hotspot: Hotspot,
    pub shard: ShardDescriptor,
    /// The load of the hotspot alone.
    pub cores: f64,
}

/// Weights in the older and the newer half of a sample.
#[derive(Clone, Copy, Default)]
struct Halves([f64; 2]);

impl Halves {
    fn sum(self) -> f64 {
        self.0[0] + self.0[1]
    }

    fn plus(self, other: Halves) -> Halves {
        Halves([self.0[0] + other.0[0], self.0[1] + other.0[1]])
    }

    fn minus(self, other: Halves) -> Halves {
        Halves([self.0[0] - other.0[0], self.0[1] - other.0[1]])
    }

    /// It has so much, and some of it in both halves.
    fn has_lasting(self, least: f64) -> bool {
        self.sum() >= least && self.0[0].min(self.0[1]) >= least / 2.0
    }
}

/// Keys, in order, before which to cut the shard into at most `pieces` of about equal load. None is among the system's tables.
pub fn cuts(samples: &[KeySample], shard: &ShardDescriptor, pieces: usize) -> Vec<Bytes> {
    let mut samples = inside(samples, shard);
    // Locks of tables and sequences must not make a piece of their own: the transactions of all other pieces need them.
    samples.retain(|sample| is_user_key(&sample.key));
    let pieces = pieces.min(samples.len() / LEAST_SAMPLES);
    if pieces < 2 {
        return Vec::new();
    }
    let total = weight(&samples);
    let by_key = by_key(&samples, total);
    let mut rest = by_key.values().fold(Halves::default(), |a, b| a.plus(*b));
    let least = LEAST_PIECE * total / pieces as f64;
    let (mut found, mut piece) = (Vec::<Bytes>::new(), Halves::default());
    let (mut uncrossed, mut allowed) = (samples, MOST_ADDED * total);
    for (key, load) in by_key {
        let share = (piece.sum() + rest.sum()) / (pieces - found.len()) as f64;
        let is_due = piece.sum() + load.sum() / 2.0 >= share && found.len() + 1 < pieces;
        if is_due && piece.has_lasting(least) && rest.has_lasting(least) {
            let crossing = uncrossed.iter().filter(|sample| sample.crosses(key));
            let added: f64 = crossing.map(|sample| sample.added_by_crossing()).sum();
            let lighter = rest.sum().min(total - rest.sum());
            if added <= allowed.min(MOST_ADDED_BY_ONE * lighter) {
                found.push(key.clone());
                uncrossed.retain(|sample| !sample.crosses(key));
                (allowed, piece) = (allowed - added, Halves::default());
            }
        }
        (piece, rest) = (piece.plus(load), rest.minus(load));
    }
    found
}

/// The hot keys and growing ends in users' tables.
pub fn hotspots(samples: &[KeySample], shard: &ShardDescriptor) -> Vec<Hotspot> {
    let samples = inside(samples, shard);
    let total = weight(&samples);
    let mut of_key: BTreeMap<&Bytes, Vec<&KeySample>> = BTreeMap::new();
    let mut of_index: BTreeMap<&[u8], Vec<&KeySample>> = BTreeMap::new();
    for sample in samples.into_iter().filter(|it| is_user_key(&it.key)) {
        if sample.is_write || sample.reach.is_none() {
            of_key.entry(&sample.key).or_default().push(sample);
        }
        // Buckets have an end each, which is the remedy.
        let index = split_index_prefix(&sample.key).map(|(_, index, _)| index);
        if sample.is_write && index.is_some_and(|index| index != BUCKETS_INDEX_ID) {
            let prefix = &sample.key[..INDEX_PREFIX_LEN];
            of_index.entry(prefix).or_default().push(sample);
        }
    }
    let keys = of_key.values().filter_map(|it| hot_key(it, total));
    let ends = of_index.values().filter_map(|it| growing_end(it, total));
    keys.chain(ends).collect()
}

fn hot_key(samples: &[&KeySample], total: f64) -> Option<Hotspot> {
    let share = weight(samples) / total;
    if samples.len() < LEAST_SAMPLES || share < HOT_SHARE {
        return None;
    }
    let writes = samples.iter().filter(|sample| sample.is_write).count();
    let kind = match writes * 3 > samples.len() {
        true => HotspotKind::WrittenKey,
        false => HotspotKind::ReadKey,
    };
    let key = samples[0].key.clone();
    Some(Hotspot { kind, key, share })
}

fn growing_end(writes: &[&KeySample], total: f64) -> Option<Hotspot> {
    if writes.len() < LEAST_SAMPLES {
        return None;
    }
    let (older, newer) = writes.split_at(writes.len() / 2);
    let mut older: Vec<&Bytes> = older.iter().map(|sample| &sample.key).collect();
    older.sort();
    let high = older[(older.len() as f64 * ASCENDING_SHARE) as usize];
    let above = newer.iter().filter(|sample| sample.key > *high).count();
    (above as f64 >= newer.len() as f64 * ASCENDING_SHARE).then(|| Hotspot {
        kind: HotspotKind::GrowingEnd,
        key: newer[newer.len() - 1].key.clone(),
        share: weight(writes) / total,
    })
}

impl KeySample {
    /// The work that a cut adds which this request crosses.
    pub fn added_by_crossing(&self) -> f64 {
        self.weight as f64 * if self.is_write { CROSSING_COMMIT } else { 1.0 }
    }

    /// Whether it would need two shards if one began at `cut`.
    pub fn crosses(&self, cut: &[u8]) -> bool {
        let reach = self.reach.as_ref();
        reach.is_some_and(|(first, last)| {
            **first < *cut && (*cut < **last || self.is_write && *cut == **last)
        })
    }
}

/// Requests of gateways that have not heard of a split are sampled, too.
fn inside<'s>(samples: &'s [KeySample], shard: &ShardDescriptor) -> Vec<&'s KeySample> {
    samples.iter().filter(|it| shard.holds(&it.key)).collect()
}

fn weight(samples: &[&KeySample]) -> f64 {
    samples.iter().map(|sample| sample.weight as f64).sum()
}

fn by_key<'s>(samples: &[&'s KeySample], total: f64) -> BTreeMap<&'s Bytes, Halves> {
    let mut by_key: BTreeMap<&Bytes, Halves> = BTreeMap::new();
    let mut before = 0.0;
    for sample in samples {
        let half = usize::from(before >= total / 2.0);
        by_key.entry(&sample.key).or_default().0[half] += sample.weight as f64;
        before += sample.weight as f64;
    }
    by_key
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Replica, ShardMap};
    use proptest::prelude::*;
    use types::key::index_prefix;

    fn shard() -> ShardDescriptor {
        ShardMap::single(Replica::voter(StoreId(1), 1)).shards()[0].clone()
    }

    fn key(table: u32, row: u32) -> Bytes {
        let key = [&index_prefix(table, 1)[..], &row.to_be_bytes()].concat();
        key.into()
    }

    fn read(table: u32, row: u32) -> KeySample {
        KeySample {
            key: key(table, row),
            reach: None,
            is_write: false,
            gateway: None,
            weight: 1,
        }
    }

    fn write(table: u32, row: u32) -> KeySample {
        KeySample {
            is_write: true,
            ..read(table, row)
        }
    }

    /// Below 1000, in no order.
    fn scattered(number: u32) -> u32 {
        number * 617 % 1000
    }

    fn sample(each: impl Fn(u32) -> KeySample) -> Vec<KeySample> {
        (0..500).map(each).collect()
    }

    fn sizes(samples: &[KeySample], cuts: &[Bytes]) -> Vec<usize> {
        let mut sizes = vec![0; cuts.len() + 1];
        for sample in samples {
            sizes[cuts.partition_point(|cut| *cut <= sample.key)] += 1;
        }
        sizes
    }

    fn kinds(samples: &[KeySample]) -> Vec<HotspotKind> {
        let found = hotspots(samples, &shard());
        found.iter().map(|hotspot| hotspot.kind).collect()
    }

    #[test]
    fn skewed_load_is_cut_into_equal_pieces() {
        let samples = sample(|n| read(500, scattered(n).pow(3)));
        for pieces in [2, 5, 10] {
            let cuts = cuts(&samples, &shard(), pieces);
            assert_eq!(sizes(&samples, &cuts), vec![500 / pieces; pieces]);
        }
        assert_eq!(kinds(&samples), []);
    }

    #[test]
    fn a_hot_key_is_cut_free_of_its_neighbours_and_named() {
        let samples = sample(|n| read(500, if n % 5 < 3 { 500 } else { scattered(n) }));
        let cuts = cuts(&samples, &shard(), 5);
        let sizes = sizes(&samples, &cuts);
        assert!(sizes.iter().all(|size| *size <= 305), "{sizes:?}");
        let found = hotspots(&samples, &shard());
        assert_eq!((found.len(), &found[0].key), (1, &key(500, 500)));
        assert_eq!(found[0].kind, HotspotKind::ReadKey);

        let alone = sample(|_| write(500, 7));
        assert!(super::cuts(&alone, &shard(), 4).is_empty());
        assert_eq!(kinds(&alone), [HotspotKind::WrittenKey]);
    }

    #[test]
    fn appended_rows_are_named_and_not_cut() {
        let samples = sample(|n| write(500, n * 10 + scattered(n) % 50));
        for pieces in [2, 16] {
            assert!(cuts(&samples, &shard(), pieces).is_empty());
        }
        assert_eq!(kinds(&samples), [HotspotKind::GrowingEnd]);
        assert_eq!(kinds(&sample(|n| write(500, scattered(n)))), []);
    }

    #[test]
    fn no_cut_parts_what_commits_write_together() {
        let pair = |n, other| KeySample {
            reach: Some((key(500, scattered(n)), other)),
            ..write(500, scattered(n))
        };
        let with_another_table = sample(|n| pair(n, key(501, 0)));
        assert!(cuts(&with_another_table, &shard(), 2).is_empty());
        let with_the_next_row = sample(|n| pair(n, key(500, scattered(n) + 1)));
        assert_eq!(cuts(&with_the_next_row, &shard(), 2).len(), 1);
    }

    /// Accounts are read, and commits write one of them with one of a few branches.
    fn bank(commit_every: u32) -> Vec<KeySample> {
        sample(|n| {
            let (account, branch) = (scattered(n), scattered(n) / 250);
            match n % commit_every {
                0 => KeySample {
                    reach: Some((key(499, 0), key(501, branch))),
                    ..write(500, account)
                },
                1 => read(501, branch),
                _ => read(500, account),
            }
        })
    }

    #[test]
    fn the_reads_of_transactions_do_not_outweigh_their_commits_but_many_other_reads_do() {
        for pieces in [2, 12] {
            assert!(cuts(&bank(5), &shard(), pieces).is_empty());
            assert!(!cuts(&bank(25), &shard(), pieces).is_empty());
        }
    }

    #[test]
    fn locks_of_tables_are_not_cut_off_from_the_rows() {
        let samples = sample(|n| {
            if n % 2 == 0 {
                read(1, 0)
            } else {
                write(500, 7)
            }
        });
        assert!(cuts(&samples, &shard(), 2).is_empty());
    }

    proptest! {
        #[test]
        fn cuts_are_ordered_keys_of_users_with_load_between_them(
            rows in proptest::collection::vec((98..103u32, 0..40u32), 0..400),
            pieces in 0..20usize,
        ) {
            let samples: Vec<_> = rows.iter().map(|(table, row)| read(*table, *row)).collect();
            let cuts = cuts(&samples, &shard(), pieces);
            prop_assert!(cuts.len() < pieces.max(1));
            prop_assert!(cuts.is_sorted() && cuts.iter().all(|cut| is_user_key(cut)));
            prop_assert!(cuts.is_empty() || sizes(&samples, &cuts).iter().all(|it| *it >= 9));
        }
    }
}

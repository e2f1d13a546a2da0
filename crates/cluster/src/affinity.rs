//! Where to cut a shard whose parts are used through different gateways, so that each part's lease can follow its clients (decision 79).
//!
//! ```text
//!   sampled requests by key, with their gateways:   1 1 1 2 1 1 1 │ 2 2 2 2 1 2 2 │ 3 3 3 3 3 3
//! ```
//! The sample is divided so that the fewest requests come from another gateway than their piece's, where each cut counts as some such
//! requests (Viterbi's algorithm). The result is taken only as a whole, and only if
//!
//! - each piece's gateway would draw its lease, and has used the piece all through the sample;
//! - the commits and scans that would cross the cuts add little beside the calls between nodes that are spared.

use crate::clients::DRAWS;
use bytes::Bytes;
use sharding::ShardDescriptor;
use sharding::key_load::KeySample;
use types::StoreId;
use types::key::{
    BUCKET_INDEX_PREFIX_LEN, BUCKETS_INDEX_ID, INDEX_PREFIX_LEN, is_user_key, split_index_prefix,
};

/// Fewer requests than these do not tell a division from chance.
const LEAST_REQUESTS: usize = 128;
/// A cut must bring more than so many of them to their own gateway.
const CUT_REQUESTS: usize = 16;
/// A piece's gateway has used it in each of so many parts of the sample's time.
const PERIODS: usize = 4;
/// The most work that the cuts may add, as a part of the work that they bring to its own gateway.
const MOST_ADDED: f64 = 0.5;

/// Keys from `start` up to the next piece, and the store whose sessions use them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    pub start: Bytes,
    pub gateway: StoreId,
}

struct Request<'s> {
    first: &'s Bytes,
    gateway: StoreId,
    weight: f64,
    period: usize,
}

/// Neighbouring requests, and the gateway that is to have their keys.
struct Run<'r> {
    requests: &'r [Request<'r>],
    gateway: StoreId,
}

/// The pieces of a shard, in order: two or more, or none. `samples`: the oldest first. `stores`: those that may hold its lease.
pub fn pieces(samples: &[KeySample], shard: &ShardDescriptor, stores: &[StoreId]) -> Vec<Piece> {
    let requests = requests(samples, shard);
    let runs = runs(&requests, stores);
    if requests.len() < LEAST_REQUESTS || runs.len() < 2 || !runs.iter().all(Run::is_its_gateways) {
        return Vec::new();
    }
    let cuts: Vec<Bytes> = runs
        .windows(2)
        .map(|it| cut(&it[0], &it[1], samples))
        .collect();
    let undivided = stores
        .iter()
        .map(|store| work_of(*store, &requests))
        .fold(0.0, f64::max);
    let divided: f64 = runs.iter().map(|it| work_of(it.gateway, it.requests)).sum();
    let added: f64 = cuts.iter().map(|cut| added_by(cut, samples)).sum();
    if added >= MOST_ADDED * (divided - undivided) {
        return Vec::new();
    }
    let starts = std::iter::once(shard.start.clone()).chain(cuts);
    let gateways = runs.iter().map(|run| run.gateway);
    starts
        .zip(gateways)
        .map(|(start, gateway)| Piece { start, gateway })
        .collect()
}

/// By their first keys. Not those for the system's keys, such as the locks of tables: all gateways need them.
fn requests<'s>(samples: &'s [KeySample], shard: &ShardDescriptor) -> Vec<Request<'s>> {
    let requests = samples.iter().enumerate().filter_map(|(at, sample)| {
        Some(Request {
            first: sample
                .reach
                .as_ref()
                .map_or(&sample.key, |(first, _)| first),
            gateway: sample.gateway?,
            weight: sample.weight as f64,
            period: at * PERIODS / samples.len(),
        })
    });
    let mut requests: Vec<_> = requests
        .filter(|it| is_user_key(it.first) && shard.holds(it.first))
        .collect();
    requests.sort_by_key(|request| request.first);
    requests
}

/// The cheapest division of some first requests that gives the last of them to one store.
#[derive(Clone)]
struct Division {
    cost: usize,
    /// Where each run begins, and whose it is.
    starts: Vec<(usize, StoreId)>,
}

fn runs<'r>(requests: &'r [Request<'r>], stores: &[StoreId]) -> Vec<Run<'r>> {
    let whole = |store: &StoreId| Division {
        cost: 0,
        starts: vec![(0, *store)],
    };
    let cheapest = |all: &[Division]| all.iter().min_by_key(|it| it.cost).cloned();
    let mut divisions: Vec<Division> = stores.iter().map(whole).collect();
    let mut passed = 0;
    for of_key in requests.chunk_by(|a, b| a.first == b.first) {
        let best = cheapest(&divisions);
        for (division, store) in divisions.iter_mut().zip(stores) {
            if let Some(best) = best
                .as_ref()
                .filter(|it| it.cost + CUT_REQUESTS < division.cost)
            {
                division.cost = best.cost + CUT_REQUESTS;
                division.starts.clone_from(&best.starts);
                division.starts.push((passed, *store));
            }
            division.cost += of_key.iter().filter(|it| it.gateway != *store).count();
        }
        passed += of_key.len();
    }
    let starts = cheapest(&divisions).map_or(Vec::new(), |it| it.starts);
    let ends = starts
        .iter()
        .skip(1)
        .map(|(start, _)| *start)
        .chain([passed]);
    let run = |(&(start, gateway), end)| Run {
        requests: &requests[start..end],
        gateway,
    };
    starts.iter().zip(ends).map(run).collect()
}

impl Run<'_> {
    fn is_its_gateways(&self) -> bool {
        let all: f64 = self.requests.iter().map(|request| request.weight).sum();
        let is_used_in = |period| {
            self.requests
                .iter()
                .any(|it| it.gateway == self.gateway && it.period == period)
        };
        work_of(self.gateway, self.requests) >= DRAWS * all && (0..PERIODS).all(is_used_in)
    }
}

fn work_of(gateway: StoreId, requests: &[Request<'_>]) -> f64 {
    let own = requests.iter().filter(|it| it.gateway == gateway);
    own.map(|request| request.weight).sum()
}

fn added_by(cut: &[u8], samples: &[KeySample]) -> f64 {
    let crossing = samples.iter().filter(|sample| sample.crosses(cut));
    crossing.map(KeySample::added_by_crossing).sum()
}

/// The shortest key between two runs among those that add the least work. So a table or a tenant begins its shard, also with the rows
/// that the sample lacks.
fn cut(left: &Run<'_>, right: &Run<'_>, samples: &[KeySample]) -> Bytes {
    let (before, key) = (
        left.requests[left.requests.len() - 1].first,
        right.requests[0].first,
    );
    let lengths = (1..=key.len()).filter(|length| has_whole_ids(key, *length));
    let between = lengths
        .map(|length| key.slice(..length))
        .filter(|cut| cut > before);
    between
        .min_by_key(|cut| added_by(cut, samples) as u64)
        .unwrap_or_else(|| key.clone())
}

/// Whether so many bytes of a key end within none of its ids: the table's, and those of two bytes for bucket and index.
fn has_whole_ids(key: &[u8], length: usize) -> bool {
    let ids = match split_index_prefix(key) {
        Some((_, BUCKETS_INDEX_ID, _)) => BUCKET_INDEX_PREFIX_LEN,
        _ => INDEX_PREFIX_LEN,
    };
    length >= ids || length >= size_of::<u32>() && length.is_multiple_of(size_of::<u16>())
}

#[cfg(test)]
#[path = "affinity_tests.rs"]
mod tests;

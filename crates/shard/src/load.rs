//! The load of replicas: counted where they work, averaged over the last seconds, with a sample of the keys.
//!
//! Load is counted and not timed. Each request adds what such a request costs on an ordinary processor, in nanoseconds; divided
//! by the time that passed, that is cores. So it is the same on a busy machine, on a slow disk and in the simulator, and a
//! shard takes its number along when it moves. What gateways do (parsing, planning, joins) is no shard's load.
//! Nor are the cluster manager's own rows: each move writes some, and would be a reason for the next.
//! Nor are the rows of a single pass over a shard, as ANALYZE and dumps make one: it is over before a move could help.
//! Nor are those that large queries read at their own node: all replicas share them, wherever the lease is.
//!
//! A request pays one atomic addition and one comparison. Only when the sum passes a mark does it take the [`Meter`]'s lock,
//! to leave its key and its gateway in the sample: about a hundred times a second, however busy the shard is.
//! An idle meter has its mark at zero, so its first request puts it on the store's list; [`Meters::read`] looks at that list alone, and drops what has
//! become idle again.
//!
//! A meter stays on the list after its replica has lost the lease or is gone, until its average has faded. So the sum over all
//! stores does not dip while a shard moves.

mod origins;

use bytes::Bytes;
use origins::Origins;
use parking_lot::Mutex;
use sharding::ShardId;
use sharding::key_load::KeySample;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use txn::kv::Write;
use types::StoreId;

/// A read of a key, or the start of a scan, with the call that brings it.
const READ_NANOS: u64 = 30_000;
const READ_ROW_NANOS: u64 = 400;
const READ_BYTE_NANOS: u64 = 1;
const LOCK_NANOS: u64 = 10_000;
/// Of a commit, what only the lease holder does: validating, proposing, sending, answering.
const COMMIT_NANOS: u64 = 70_000;
/// What every replica does: logging and applying an entry.
const ENTRY_NANOS: u64 = 25_000;
const WRITTEN_ROW_NANOS: u64 = 4_000;
const WRITTEN_BYTE_NANOS: u64 = 5;

/// The time constant of the averages, and how far back a sample reaches.
const WINDOW_NANOS: f64 = 4e9;
/// Readings that follow each other sooner than this give the same answer.
const LEAST_INTERVAL_NANOS: u64 = 250_000_000;
/// A meter without new work is idle below so many cores.
const IDLE_CORES: f64 = 1e-5;
/// Requests in a sample: some tens for each piece into which a shard may be cut.
const SAMPLES: usize = 512;
/// Longer keys are not sampled.
const SAMPLED_KEY_BYTES: usize = 1024;
/// One request weighs at most as much as so many ordinary samples.
const MOST_WEIGHT: u64 = 32;

/// All cores add to one sum, which takes a join longer than its row does.
const SERIES_STRIDE: u64 = 8;

/// A page of so many rows may be part of a pass. After so long without one, the next begins a new pass.
const PASS_PAGE_ROWS: usize = 128;
const PASS_PAUSE_NANOS: u64 = 10_000_000_000;

/// The load of one replica, in millionths of a core.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicaLoad {
    pub shard: ShardId,
    /// Reads, locks and commits while it held the lease.
    pub leased: u64,
    /// Reads that it answered without the lease.
    pub nearby: u64,
    /// Logging and applying writes.
    pub applied: u64,
}

impl ReplicaLoad {
    pub const PER_CORE: f64 = 1e6;
    /// From this load on, a replica knows its gateways: about ten reads a second.
    pub const KNOWS_GATEWAYS_CORES: f64 = 3e-4;

    pub fn cores(&self) -> f64 {
        (self.leased as f64 + self.nearby as f64 + self.applied as f64) / Self::PER_CORE
    }
}

/// The meters of a store that are not idle.
#[derive(Default)]
pub struct Meters {
    listed: Mutex<Vec<Arc<Meter>>>,
    /// When they were read last, and what they said.
    last: Mutex<(u64, Vec<ReplicaLoad>)>,
    /// Load has passed from one to another since.
    is_outdated: AtomicBool,
}

/// Counts the work of one replica.
pub struct Meter {
    shard: ShardId,
    /// Nanoseconds so far, and the part of them that went into applying.
    work: AtomicU64,
    applied: AtomicU64,
    /// The request that takes `work` to here has more to do.
    mark: AtomicU64,
    state: Mutex<State>,
    meters: Weak<Meters>,
}

#[derive(Default)]
struct State {
    is_listed: bool,
    /// At the last reading: nanoseconds of serving and of applying, and whether the lease was here.
    seen: (u64, u64),
    held_lease: bool,
    /// In cores: leased, nearby, applied.
    averages: [f64; 3],
    /// In cores, of the last interval alone.
    latest: f64,
    /// Nanoseconds of work from one sample to the next; 0: none are taken.
    stride: u64,
    /// Of a sample, not only the gateway is kept.
    keeps_keys: bool,
    samples: VecDeque<KeySample>,
    origins: Origins,
    pass: Pass,
}

/// The long pages that were read since the last pause.
#[derive(Default)]
struct Pass {
    reached: Vec<u8>,
    /// One of them began before the end of an earlier one.
    is_repeated: bool,
    quiet_nanos: u64,
}

impl Pass {
    /// Takes a page. `false`: they are no single pass.
    fn goes_on(&mut self, (first, last): (&[u8], &[u8])) -> bool {
        self.is_repeated |= *first < self.reached[..];
        last.clone_into(&mut self.reached);
        self.quiet_nanos = 0;
        !self.is_repeated
    }
}

/// What is counted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Work {
    /// A read or a lock, for the gateway of this store.
    Request(StoreId),
    /// What the lease holder alone does of a commit.
    Commit(StoreId),
    Entry,
}

impl Work {
    fn gateway(self) -> Option<StoreId> {
        match self {
            Work::Request(gateway) | Work::Commit(gateway) => Some(gateway),
            Work::Entry => None,
        }
    }
}

/// The keys of a request: one of them, and the first and the last.
type Keys<'k> = (&'k [u8], Option<(&'k [u8], &'k [u8])>);

impl Meters {
    pub(crate) fn meter(self: &Arc<Self>, shard: ShardId) -> Arc<Meter> {
        Arc::new(Meter {
            shard,
            work: AtomicU64::new(0),
            applied: AtomicU64::new(0),
            mark: AtomicU64::new(0),
            state: Mutex::default(),
            meters: Arc::downgrade(self),
        })
    }

    /// The replicas that have load; to be called about once a second. Those with at least `sampled_cores` keep samples of keys.
    pub fn read(
        &self,
        now_nanos: u64,
        sampled_cores: f64,
        holds_lease: impl Fn(ShardId) -> bool,
    ) -> Vec<ReplicaLoad> {
        let mut last = self.last.lock();
        let passed = now_nanos.saturating_sub(last.0);
        if self.is_outdated.swap(false, Relaxed) || passed >= LEAST_INTERVAL_NANOS {
            let mut listed = std::mem::take(&mut *self.listed.lock());
            let mut loads = Vec::with_capacity(listed.len());
            listed.retain(|meter| {
                let load = meter.average(passed, sampled_cores, holds_lease(meter.shard));
                loads.extend(load);
                load.is_some()
            });
            self.listed.lock().append(&mut listed);
            *last = (now_nanos, loads);
        }
        last.1.clone()
    }
}

impl Meter {
    /// A key was read whose value has so many bytes. `gateway`, here and below: the store whose session asks.
    #[inline]
    pub(crate) fn read(self: &Arc<Self>, gateway: StoreId, key: &[u8], bytes: usize) {
        self.read_in_series(gateway, key, bytes, 0);
    }

    /// The same of a reader that has made so many reads before. Of a long series every [`SERIES_STRIDE`]th counts for its neighbours.
    #[inline]
    pub(crate) fn read_in_series(
        self: &Arc<Self>,
        gateway: StoreId,
        key: &[u8],
        bytes: usize,
        before: u64,
    ) {
        let reads = match before {
            ..SERIES_STRIDE => 1,
            _ if before % SERIES_STRIDE == SERIES_STRIDE / 2 => SERIES_STRIDE,
            _ => return,
        };
        if is_counted(key) {
            let nanos = READ_NANOS + bytes as u64 * READ_BYTE_NANOS;
            self.count(reads * nanos, Work::Request(gateway), |_| (key, None));
        }
    }

    #[inline]
    pub(crate) fn locked(self: &Arc<Self>, gateway: StoreId, key: &[u8]) {
        if is_counted(key) {
            self.count(LOCK_NANOS, Work::Request(gateway), |_| (key, None));
        }
    }

    pub(crate) fn scanned(
        self: &Arc<Self>,
        gateway: StoreId,
        reach: (&[u8], &[u8]),
        rows: usize,
        bytes: usize,
    ) {
        if !is_counted(reach.1) {
            return;
        }
        let mut nanos = READ_NANOS;
        if rows < PASS_PAGE_ROWS || !self.state.lock().pass.goes_on(reach) {
            nanos += rows as u64 * READ_ROW_NANOS + bytes as u64 * READ_BYTE_NANOS;
        }
        self.count(nanos, Work::Request(gateway), |_| (reach.0, Some(reach)));
    }

    /// A commit of these sorted writes has arrived.
    pub(crate) fn commits(self: &Arc<Self>, gateway: StoreId, writes: &[Write]) {
        if are_counted(writes) {
            self.count(COMMIT_NANOS, Work::Commit(gateway), |dice| {
                keys_of(writes, dice)
            });
        }
    }

    /// An entry with these sorted writes was applied.
    pub fn wrote(self: &Arc<Self>, writes: &[Write], bytes: u64) {
        if are_counted(writes) {
            let nanos = self.count_applied(writes.len() as u64, bytes);
            self.count(nanos, Work::Entry, |dice| keys_of(writes, dice));
        }
    }

    /// The same of a part of a large commit.
    pub fn wrote_part(self: &Arc<Self>, part: &txn::Part) {
        let nanos = self.count_applied(0, part.bytes as u64);
        self.count(nanos, Work::Entry, |_| {
            (&part.first, Some((&part.first, &part.last)))
        });
    }

    /// The sampled requests, the oldest first.
    pub fn samples(&self) -> Vec<KeySample> {
        self.state.lock().samples.iter().cloned().collect()
    }

    /// The store whose gateway brings the most work, and its part of all. `None` where there is too little, or it is over.
    pub fn busiest_gateway(&self) -> Option<(StoreId, f64)> {
        let busiest = self.state.lock().origins.busiest();
        busiest.filter(|_| !self.is_fading())
    }

    /// Whether most of its average is from a burst that is over.
    pub fn is_fading(&self) -> bool {
        let state = self.state.lock();
        state.latest < state.cores() / 2.0
    }

    /// The keys from `at` on are those of `right` now, which takes its part of the load along: half, where there is no sample.
    pub fn split(&self, at: &[u8], right: &Arc<Meter>) {
        let (averages, samples) = {
            let mut state = self.state.lock();
            let samples = std::mem::take(&mut state.samples).into_iter();
            let (theirs, own): (VecDeque<_>, _) = samples.partition(|it| &it.key[..] >= at);
            let weight = |of: &VecDeque<KeySample>| -> f64 {
                1.0 + of.iter().map(|it| it.weight as f64).sum::<f64>()
            };
            let share = weight(&theirs) / (weight(&theirs) + weight(&own));
            let averages = state.averages;
            state.averages = averages.map(|cores| cores * (1.0 - share));
            state.keep(own);
            (averages.map(|cores| cores * share), theirs)
        };
        right.take_over(averages, samples);
    }

    /// The keys of `right` are this shard's now.
    pub fn absorb(self: &Arc<Self>, right: &Meter) {
        let averages = std::mem::take(&mut right.state.lock().averages);
        self.take_over(averages, VecDeque::new());
    }

    fn take_over(self: &Arc<Self>, averages: [f64; 3], samples: VecDeque<KeySample>) {
        let mut state = self.state.lock();
        for (own, more) in state.averages.iter_mut().zip(averages) {
            *own += more;
        }
        state.keep(samples);
        if state.cores() >= IDLE_CORES {
            self.list(&mut state);
            if let Some(meters) = self.meters.upgrade() {
                meters.is_outdated.store(true, Relaxed);
            }
        }
    }

    /// Returns what the entry costs.
    fn count_applied(&self, rows: u64, bytes: u64) -> u64 {
        let nanos = ENTRY_NANOS + rows * WRITTEN_ROW_NANOS + bytes * WRITTEN_BYTE_NANOS;
        self.applied.fetch_add(nanos, Relaxed);
        nanos
    }

    #[inline]
    fn count<'k>(self: &Arc<Self>, nanos: u64, kind: Work, keys: impl Fn(u64) -> Keys<'k>) {
        let work = self.work.fetch_add(nanos, Relaxed) + nanos;
        if work >= self.mark.load(Relaxed) {
            self.pass_mark(work, nanos, kind, &keys);
        }
    }

    #[cold]
    fn pass_mark<'k>(
        self: &Arc<Self>,
        work: u64,
        nanos: u64,
        kind: Work,
        keys: &dyn Fn(u64) -> Keys<'k>,
    ) {
        let mut state = self.state.lock();
        self.list(&mut state);
        // Marks at even distances would meet the same request of a transaction each time.
        let dice = work.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 24;
        let Some(jitter) = dice.checked_rem(state.stride) else {
            return self.mark.store(u64::MAX, Relaxed);
        };
        self.mark.store(work + state.stride / 2 + jitter, Relaxed);
        let weight = nanos.clamp(state.stride, MOST_WEIGHT * state.stride);
        if let Some(gateway) = kind.gateway() {
            state.origins.add(gateway, weight);
        }
        let (key, reach) = keys(dice >> 8);
        if !state.keeps_keys || key.len() > SAMPLED_KEY_BYTES {
            return;
        }
        if state.samples.len() >= SAMPLES {
            state.samples.pop_front();
        }
        let copy = |key: &[u8]| Bytes::copy_from_slice(&key[..key.len().min(SAMPLED_KEY_BYTES)]);
        state.samples.push_back(KeySample {
            key: copy(key),
            reach: reach.map(|(first, last)| (copy(first), copy(last))),
            is_write: !matches!(kind, Work::Request(_)),
            gateway: kind.gateway(),
            weight,
        });
    }

    fn list(self: &Arc<Self>, state: &mut State) {
        if !std::mem::replace(&mut state.is_listed, true)
            && let Some(meters) = self.meters.upgrade()
        {
            meters.listed.lock().push(Arc::clone(self));
        }
    }

    /// Takes the work of the last `nanos` into the averages. `None`: it is idle.
    fn average(&self, nanos: u64, sampled_cores: f64, holds_lease: bool) -> Option<ReplicaLoad> {
        let mut state = self.state.lock();
        state.pass.quiet_nanos += nanos;
        if state.pass.quiet_nanos > PASS_PAUSE_NANOS {
            state.pass = Pass::default();
        }
        let (work, applied) = (self.work.load(Relaxed), self.applied.load(Relaxed));
        let served = work.saturating_sub(applied).max(state.seen.0);
        let before = std::mem::replace(&mut state.seen, (served, applied));
        let (served, applied) = (served - before.0, applied - before.1);
        let new = match std::mem::replace(&mut state.held_lease, holds_lease) || holds_lease {
            true => [served, 0, applied],
            false => [0, served, applied],
        };
        for (cores, new) in state.averages.iter_mut().zip(new) {
            *cores = (*cores * WINDOW_NANOS + new as f64) / (WINDOW_NANOS + nanos as f64);
        }
        let cores = state.cores();
        if cores < IDLE_CORES && served + applied == 0 {
            let seen = state.seen;
            *state = State {
                seen,
                ..State::default()
            };
            self.mark.store(0, Relaxed);
            return None;
        }
        if nanos >= LEAST_INTERVAL_NANOS {
            state.latest = (served + applied) as f64 / nanos as f64;
        }
        state.keeps_keys = cores >= sampled_cores;
        if !state.keeps_keys {
            state.samples = VecDeque::new();
        }
        if !state.keeps_keys && cores < ReplicaLoad::KNOWS_GATEWAYS_CORES {
            (state.stride, state.origins) = (0, Origins::default());
        } else {
            (state.origins).fade(WINDOW_NANOS / (WINDOW_NANOS + nanos as f64));
            state.stride = 1 + (state.latest.max(cores) * WINDOW_NANOS) as u64 / SAMPLES as u64;
            self.mark.fetch_min(work + state.stride, Relaxed);
        }
        let millionths = |cores: f64| (cores * ReplicaLoad::PER_CORE) as u64;
        let [leased, nearby, applied] = state.averages.map(millionths);
        Some(ReplicaLoad {
            shard: self.shard,
            leased,
            nearby,
            applied,
        })
    }
}

/// The rows of the cluster manager are those of table 0.
#[inline]
fn is_counted(key: &[u8]) -> bool {
    !key.starts_with(&types::key::table_prefix(0))
}

fn are_counted(writes: &[Write]) -> bool {
    writes.last().is_some_and(|(last, _)| is_counted(last))
}

/// Of sorted writes, of which there is at least one.
fn keys_of(writes: &[Write], dice: u64) -> Keys<'_> {
    let [first, any, last] =
        [0, dice as usize % writes.len(), writes.len() - 1].map(|at| &writes[at].0[..]);
    (any, (first != last).then_some((first, last)))
}

impl State {
    /// The shard has other keys now: only these requests tell who its clients are.
    fn keep(&mut self, samples: VecDeque<KeySample>) {
        self.origins = Origins::default();
        for sample in &samples {
            if let Some(gateway) = sample.gateway {
                self.origins.add(gateway, sample.weight);
            }
        }
        self.samples = samples;
    }

    fn cores(&self) -> f64 {
        self.averages.iter().sum()
    }
}

#[cfg(test)]
#[path = "load_tests.rs"]
mod tests;

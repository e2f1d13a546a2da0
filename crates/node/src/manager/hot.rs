//! Shards that are split for their load.
//!
//! A split takes no load off a store by itself. It gives the planner smaller things to move, and it costs something for ever
//! after: one more Raft group, and a second round for commits on both sides. So a shard is split only where that is what the
//! planner lacks:
//!
//! | its lease holder                          | the shard has, of a store's mean load | it becomes                     |
//! | ----------------------------------------- | ------------------------------------- | ------------------------------ |
//! | is busy, and clearly above its fair share | more than a third                     | pieces of about a quarter      |
//! | the same, and the planner has no move     | more than an eighth                    | two; one such shard at a time  |
//!
//! In a cluster that is in balance nothing is split, however busy it is; nor in one of a single store. What a rule keeps in a home
//! region is compared with the stores there. The lease holder's sample says where to cut, or that no cut would help
//! ([`sharding::key_load`]). Each border is written down before it is made, so that any later manager merges it away (`borders`).

use super::gathering::Held;
use super::system::{BorderRow, Cause};
use super::{LoadOptions, Manager};
use bytes::Bytes;
use cluster::rebalance::HOT;
use cluster::{ClusterView, Planned, ShardLoad, ShardView, SteadyLoad, StoreView};
use sharding::ShardId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::{Result, StoreId};

/// Parts of the mean load of a store: a shard with more is too coarse, and its pieces are to have so much.
const COARSE: f64 = 1.0 / 3.0;
const PIECE: f64 = 1.0 / 4.0;
/// Pieces that a shard becomes at once: a sample tells no more apart.
const MOST_PIECES: usize = 16;
/// Shards that are split after one round.
const SHARDS_AT_ONCE: usize = 8;

/// What the manager remembers from round to round.
#[derive(Default)]
pub(super) struct Watch {
    /// Since when shards have had too much load, in milliseconds.
    since: BTreeMap<ShardId, u64>,
    is_splitting: bool,
    /// Of the shards that have load.
    loads: BTreeMap<ShardId, SteadyLoad>,
}

/// A shard that should be split.
#[derive(Clone, Debug, PartialEq)]
struct Wish {
    shard: ShardId,
    holder: StoreId,
    cores: f64,
    pieces: usize,
    /// One such split on a store may be enough.
    is_fine: bool,
    why: String,
}

impl Manager {
    /// Takes the sway out of the measured loads of a view.
    pub(super) fn steady_loads(&self, view: &mut ClusterView) {
        let mut watch = self.hot.lock();
        let before = std::mem::take(&mut watch.loads);
        let shards = view.shards.iter_mut();
        for shard in shards.filter(|shard| shard.load != ShardLoad::default()) {
            let mut steady = before.get(&shard.id).copied().unwrap_or_default();
            shard.load = steady.observe(shard.load);
            watch.loads.insert(shard.id, steady);
        }
    }

    /// Splits, beside the rounds, the shards that have had too much load for a while.
    pub(super) fn split_hot(self: &Arc<Self>, view: &ClusterView, plan: &[Planned]) {
        let changing = view.shards.iter().filter(|shard| shard.changing);
        let planned = plan.iter().map(|planned| planned.step.shard());
        let changing: BTreeSet<ShardId> = changing.map(|it| it.id).chain(planned).collect();
        let mut wishes = wishes(view, &self.options.load, changing.is_empty());
        let now = self.now_millis();
        let mut watch = self.hot.lock();
        let since = |wish: &Wish| watch.since.get(&wish.shard).copied().unwrap_or(now);
        watch.since = wishes.iter().map(|it| (it.shard, since(it))).collect();
        let hot_for = self.options.load.hot_for.as_millis() as u64;
        wishes
            .retain(|it| watch.since[&it.shard] + hot_for <= now && !changing.contains(&it.shard));
        wishes.truncate(SHARDS_AT_ONCE);
        if wishes.is_empty() || std::mem::replace(&mut watch.is_splitting, true) {
            return;
        }
        // What cannot be cut waits as long again, and others have their turn.
        for wish in &wishes {
            watch.since.remove(&wish.shard);
        }
        drop(watch);
        let task = Arc::clone(self).fulfil(wishes);
        self.env.spawn.spawn("splits for load", Box::pin(task));
    }

    /// Load that was seen before a pause says nothing about how long it has lasted.
    pub(super) fn forget_hot(&self) {
        self.hot.lock().since.clear();
    }

    async fn fulfil(self: Arc<Self>, wishes: Vec<Wish>) {
        let mut relieved = BTreeSet::new();
        for wish in wishes {
            if wish.is_fine && relieved.contains(&wish.holder) {
                continue;
            }
            let cuts = self
                .ask_for_cuts(wish.holder, wish.shard, wish.pieces)
                .await;
            if cuts.is_empty() {
                continue;
            }
            relieved.insert(wish.holder);
            if let Err(error) = self.cut(wish.shard, &cuts, &wish.why).await {
                tracing::warn!(%error, shard = wish.shard.0, "a busy shard is not split yet");
                break;
            }
        }
        self.hot.lock().is_splitting = false;
        if !relieved.is_empty() {
            self.wake.notify_one();
        }
    }

    /// The middle cut first: replicas without samples take a split to halve the shard's bytes. No piece moves before all are there.
    pub(super) async fn cut(&self, shard: ShardId, cuts: &[Bytes], why: &str) -> Result<()> {
        let mut held = vec![Held::new(self, [shard; 2])];
        let mut left = vec![cuts];
        while let Some(cuts) = left.pop() {
            let (before, rest) = cuts.split_at(cuts.len() / 2);
            let Some((at, after)) = rest.split_first() else {
                continue;
            };
            let border = BorderRow {
                at: at.clone(),
                cause: Cause::Load,
            };
            self.rows.release(&[border]).await?;
            let split = self.order_split(at, why).await?;
            held.push(Held::new(self, [split.shard; 2]));
            left.extend([before, after]);
        }
        Ok(())
    }
}

/// The stores among which leases may move, and their load together.
#[derive(Default)]
struct Pool {
    stores: u32,
    cores: f64,
    load: f64,
}

/// See the module; the busiest first. `is_at_rest`: no move is planned or under way.
fn wishes(view: &ClusterView, options: &LoadOptions, is_at_rest: bool) -> Vec<Wish> {
    let loads = store_loads(view);
    let load_of = |store: &StoreView| loads.get(&store.id).copied().unwrap_or(0.0);
    let is_fit = |store: &&StoreView| store.state.may_lead() && store.unfit.is_none();
    let mut pools: BTreeMap<Option<&str>, Pool> = BTreeMap::new();
    for store in view.stores.values().filter(is_fit) {
        for region in BTreeSet::from([None, store.locality.region()]) {
            let pool = pools.entry(region).or_default();
            pool.stores += 1;
            pool.cores += f64::from(store.cores);
            pool.load += load_of(store);
        }
    }
    let wish = |shard: &ShardView| {
        let holder = view.stores.get(&shard.lease?).filter(is_fit)?;
        let home = shard.goal.as_ref().map(|goal| goal.home.as_str());
        let pool = pools.get(&home).filter(|pool| pool.stores > 1)?;
        let (load, fair) = (
            load_of(holder),
            pool.load * f64::from(holder.cores) / pool.cores,
        );
        let mean = pool.load / f64::from(pool.stores);
        let cores = shard.load.lease + shard.load.replica;
        let finest = options.finest_cores(holder.cores, mean);
        let is_fine = cores <= mean * COARSE;
        let is_overloaded = load > (fair * HOT).max(options.busy_cores(holder.cores));
        if !is_overloaded || cores <= finest || is_fine && !is_at_rest {
            return None;
        }
        let pieces = (cores / finest.max(mean * PIECE)).round() as usize;
        Some(Wish {
            shard: shard.id,
            holder: holder.id,
            cores,
            pieces: pieces.clamp(2, MOST_PIECES),
            is_fine,
            why: format!(
                "load: shard {} takes {cores:.3} of the {load:.3} cores of store {}, whose fair share is {fair:.3}",
                shard.id.0, holder.id
            ),
        })
    };
    let mut wishes: Vec<Wish> = view.shards.iter().filter_map(wish).collect();
    wishes.sort_by(|a, b| b.cores.total_cmp(&a.cores));
    wishes
}

/// With the moves that are under way done.
fn store_loads(view: &ClusterView) -> BTreeMap<StoreId, f64> {
    let mut loads = BTreeMap::new();
    for shard in &view.shards {
        let replicas = shard.stores().map(|store| (store, shard.load.replica));
        let lease = shard.lease.map(|store| (store, shard.load.lease));
        for (store, cores) in replicas.chain(lease).filter(|(_, cores)| *cores > 0.0) {
            *loads.entry(store).or_default() += cores;
        }
    }
    loads
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster::StoreState;

    /// Stores with so many cores each, and on each of them the leases of shards with these loads.
    fn view(cores: u32, leases: &[&[f64]]) -> ClusterView {
        let mut view = ClusterView::default();
        for (id, loads) in (1..).map(StoreId).zip(leases) {
            let store = StoreView {
                id,
                state: StoreState::Live,
                locality: types::Locality::default(),
                disk_bytes: u64::MAX,
                used_bytes: 0,
                cores,
                unfit: None,
            };
            view.stores.insert(id, store);
            for &lease in *loads {
                let replica = 0.0;
                view.shards.push(ShardView {
                    id: ShardId(view.shards.len() as u64 + 1),
                    lease: Some(id),
                    load: ShardLoad { lease, replica },
                    ..ShardView::default()
                });
            }
        }
        view
    }

    fn pieces(cores: u32, leases: &[&[f64]], is_at_rest: bool) -> Vec<usize> {
        let wishes = wishes(&view(cores, leases), &LoadOptions::default(), is_at_rest);
        wishes.iter().map(|wish| wish.pieces).collect()
    }

    #[test]
    fn a_shard_is_split_only_where_another_store_could_take_a_piece() {
        assert_eq!(pieces(2, &[&[0.3], &[], &[]], false), [12]);
        assert!(pieces(2, &[&[0.3]], true).is_empty(), "a single store");
        assert!(pieces(2, &[&[0.3], &[0.3], &[0.29]], true).is_empty());
    }

    #[test]
    fn busy_is_relative_to_the_cores() {
        assert!(pieces(2, &[&[0.01], &[]], true).is_empty());
        assert!(pieces(64, &[&[0.3], &[]], true).is_empty());
        assert_eq!(pieces(64, &[&[0.8], &[], &[]], true), [5]);
    }

    #[test]
    fn a_store_that_is_just_busy_is_compared_with_the_mean() {
        let leases: [&[f64]; 5] = [&[0.022], &[0.018], &[0.018], &[0.018], &[0.014]];
        assert_eq!(pieces(2, &leases, true), [4]);
    }

    #[test]
    fn small_shards_are_halved_only_when_moves_do_not_help_and_the_smallest_never() {
        let (four, three) = (&[0.1; 4][..], &[0.1; 3][..]);
        let sixteen = [four, three, three, three, three];
        assert!(pieces(2, &sixteen, false).is_empty());
        assert_eq!(pieces(2, &sixteen, true), [2; 4]);
        assert!(pieces(2, &[&[0.1; 20], &[]], true).is_empty());
    }
}

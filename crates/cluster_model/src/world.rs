//! The nodes and shards of a run: what they really carry, and the view that the planner gets of them.

use crate::MIB;
use crate::scenario::Scenario;
use cluster::{ClusterView, ShardLoad, ShardView, SteadyLoad, StoreState, StoreView};
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{Rng, SeedableRng};
use sharding::ShardId;
use std::collections::BTreeMap;
use types::{Locality, StoreId};

/// What a node really carries.
#[derive(Clone, Copy, Default)]
pub(crate) struct Carried {
    pub(crate) cores: f64,
    pub(crate) bytes: f64,
    pub(crate) replicas: i64,
}

/// The processor time of a shard, all its replicas together.
#[derive(Clone, Copy, Default)]
struct Heat {
    usual: f32,
    hotspot: f32,
    steady: SteadyLoad,
}

/// See the module. Ids of stores and shards count from 1, without gaps.
pub(crate) struct World<'a> {
    scenario: &'a Scenario,
    /// Moves under way count as done in it.
    pub(crate) view: ClusterView,
    heats: Vec<Heat>,
    /// All load is so many times the usual.
    pub(crate) load: f64,
    /// By the store's id, as of the last measurement.
    pub(crate) carried: Vec<Carried>,
    /// Stores that do not answer, and since which second.
    pub(crate) silent: BTreeMap<StoreId, u64>,
    random: SmallRng,
}

impl<'a> World<'a> {
    /// Its shards lie about evenly, each in as many zones as it can.
    pub(crate) fn new(scenario: &'a Scenario) -> Self {
        let mut world = World {
            scenario,
            view: ClusterView::default(),
            heats: Vec::new(),
            load: 1.0,
            carried: vec![Carried::default()],
            silent: BTreeMap::new(),
            random: SmallRng::seed_from_u64(scenario.seed),
        };
        for _ in 0..scenario.nodes {
            world.add_node();
        }
        let cores: f64 = world
            .view
            .stores
            .values()
            .map(|it| f64::from(it.cores))
            .sum();
        let ranks = 1..=scenario.shards;
        let mut parts: Vec<f64> = ranks
            .map(|rank| (rank as f64).powf(-scenario.skew))
            .collect();
        parts.shuffle(&mut world.random);
        let unit = scenario.busy * cores / parts.iter().sum::<f64>();
        let heat = |part: &f64| Heat {
            usual: (part * unit) as f32,
            ..Heat::default()
        };
        world.heats = parts.iter().map(heat).collect();
        world.place_shards();
        world
    }

    pub(crate) fn add_node(&mut self) {
        let scenario = self.scenario;
        let (id, before) = (StoreId(self.carried.len() as u64), self.carried.len() - 1);
        let machine = scenario.machines[before / scenario.zones % scenario.machines.len()];
        let store = StoreView {
            id,
            state: StoreState::Live,
            locality: Locality(vec![("zone".to_owned(), self.zone(id).to_string())]),
            disk_bytes: u64::from(machine.disk_gib) << 30,
            used_bytes: 0,
            cores: machine.cores,
            unfit: None,
        };
        self.view.stores.insert(id, store);
        self.carried.push(Carried::default());
    }

    pub(crate) fn zone(&self, store: StoreId) -> usize {
        (store.0 as usize - 1) % self.scenario.zones + 1
    }

    /// Each replica goes to the emptier of two stores of a zone, and the lease to the replica with the least to do.
    fn place_shards(&mut self) {
        let scenario = self.scenario;
        let stores: Vec<StoreView> = self.view.stores.values().cloned().collect();
        let mut zones: Vec<Vec<&StoreView>> = vec![Vec::new(); scenario.zones.min(stores.len())];
        for store in &stores {
            zones[self.zone(store.id) - 1].push(store);
        }
        self.view.shards.reserve_exact(scenario.shards);
        for at in 0..scenario.shards {
            // A repair adds one before it removes one.
            let mut replicas = Vec::with_capacity(scenario.copies() + 1);
            let mut zone = self.random.random_range(0..zones.len());
            while replicas.len() < scenario.copies() {
                zone = (zone + 1) % zones.len();
                let two = [(); 2].map(|()| zones[zone].choose(&mut self.random));
                let free = two
                    .into_iter()
                    .flatten()
                    .filter(|it| !replicas.contains(&it.id));
                let full =
                    |it: &StoreView| self.carried[it.id.0 as usize].bytes / it.disk_bytes as f64;
                let emptier = free.min_by(|a, b| full(a).total_cmp(&full(b)));
                replicas.extend(emptier.map(|store| store.id));
            }
            let busy = |it: &StoreId| {
                self.carried[it.0 as usize].cores / f64::from(stores[it.0 as usize - 1].cores)
            };
            let shard = ShardView {
                id: ShardId(at as u64 + 1),
                lease: replicas
                    .iter()
                    .copied()
                    .min_by(|a, b| busy(a).total_cmp(&busy(b))),
                bytes: (scenario.shard_mib * MIB * self.random.random_range(0.5..1.5)) as u64,
                replicas,
                ..ShardView::default()
            };
            let load = self.real_load(at);
            carry(&mut self.carried, &shard, load, 1);
            self.view.shards.push(shard);
        }
    }

    #[inline]
    fn real_load(&self, at: usize) -> ShardLoad {
        let (heat, writes) = (&self.heats[at], self.scenario.writes);
        let cores = f64::from(heat.usual + heat.hotspot) * self.load;
        ShardLoad {
            lease: cores * (1.0 - writes),
            replica: cores * writes / self.scenario.copies() as f64,
        }
    }

    /// Measures all loads for the view, and adds up what the stores carry. `unmoved`: the shards with moves under way, as
    /// they really lie.
    pub(crate) fn measure<'s>(&mut self, unmoved: impl Iterator<Item = &'s ShardView>) {
        self.carried.fill(Carried::default());
        for at in 0..self.heats.len() {
            let real = self.real_load(at);
            let off = 1.0 + self.scenario.noise * (2.0 * self.random.random::<f64>() - 1.0);
            let shard = &mut self.view.shards[at];
            shard.load = self.heats[at].steady.observe(ShardLoad {
                lease: real.lease * off,
                replica: real.replica * off,
            });
            carry(&mut self.carried, shard, real, 1);
        }
        for shard in unmoved {
            let at = position(shard.id);
            let real = self.real_load(at);
            carry(&mut self.carried, &self.view.shards[at], real, -1);
            carry(&mut self.carried, shard, real, 1);
        }
        for store in self.view.stores.values_mut() {
            store.used_bytes = self.carried[store.id.0 as usize].bytes as u64;
        }
    }

    /// The parts of a shard that was split for its load have one lease holder, and so have these.
    pub(crate) fn move_hotspot(&mut self, shards: usize, part: f64) {
        let usual: f64 = self.heats.iter().map(|heat| f64::from(heat.usual)).sum();
        let holder = self
            .view
            .shards
            .choose(&mut self.random)
            .and_then(|it| it.lease);
        let led = self
            .view
            .shards
            .iter()
            .filter(|shard| shard.lease == holder);
        let hot: Vec<usize> = led.take(shards).map(|shard| position(shard.id)).collect();
        self.heats.iter_mut().for_each(|heat| heat.hotspot = 0.0);
        for at in &hot {
            self.heats[*at].hotspot = (usual * part / hot.len() as f64) as f32;
        }
    }

    /// The oldest first.
    pub(crate) fn live(&self) -> impl DoubleEndedIterator<Item = &StoreView> + Clone {
        let stores = self.view.stores.values();
        stores.filter(|store| store.state == StoreState::Live)
    }

    pub(crate) fn set_state(&mut self, store: StoreId, state: StoreState) {
        if let Some(store) = self.view.stores.get_mut(&store) {
            store.state = state;
        }
    }

    /// After stores have fallen silent or come back, with no move under way that they have a part in. A shard without a
    /// majority has no lease, and nothing can be planned for it.
    pub(crate) fn elect(&mut self, is_moving: impl Fn(usize) -> bool) {
        let answers = |store: &StoreId| !self.silent.contains_key(store);
        for (at, shard) in self.view.shards.iter_mut().enumerate() {
            if is_moving(at) {
                continue;
            }
            let answering: Vec<StoreId> = shard.stores().filter(answers).collect();
            shard.changing = answering.len() * 2 <= shard.replicas.len();
            if shard.changing {
                shard.lease = None;
            } else if !shard.lease.as_ref().is_some_and(answers) {
                shard.lease = answering.choose(&mut self.random).copied();
            }
        }
    }

    /// The least and the most that a live store has of its share.
    pub(crate) fn levels(
        &self,
        amount: impl Fn(&Carried) -> f64,
        weight: impl Fn(&StoreView) -> f64,
    ) -> (f64, f64) {
        let of = |store: &StoreView| amount(&self.carried[store.id.0 as usize]);
        let mean = self.live().map(of).sum::<f64>() / self.live().map(&weight).sum::<f64>();
        if mean.is_nan() || mean <= 0.0 {
            return (1.0, 1.0);
        }
        let levels = self.live().map(|store| of(store) / weight(store) / mean);
        levels.fold((1.0, 1.0), |(least, most), it| {
            (it.min(least), it.max(most))
        })
    }
}

pub(crate) fn position(shard: ShardId) -> usize {
    shard.0 as usize - 1
}

/// Adds the shard to what its stores carry (`count` is 1), or takes it away (-1).
#[inline]
fn carry(carried: &mut [Carried], shard: &ShardView, load: ShardLoad, count: i64) {
    for store in &shard.replicas {
        let carried = &mut carried[store.0 as usize];
        carried.cores += count as f64 * load.replica;
        carried.bytes += count as f64 * shard.bytes as f64;
        carried.replicas += count;
    }
    if let Some(holder) = shard.lease {
        carried[holder.0 as usize].cores += count as f64 * load.lease;
    }
}

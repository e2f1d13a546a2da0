//! A plan while it is made: the moves so far, and how the stores will stand once they are done.

use super::census::{Census, Needs, Row, Rows};
use super::gauge::Gauges;
use super::ring::Ring;
use super::stores::{Slot, Stores};
use super::strategy::Balancer;
use super::{Move, Planned, Policy};
use crate::ranked::Places;
use crate::view::{ClusterView, ShardView};
use xxhash_rust::xxh3::xxh3_64;

/// A cluster of fewer stores may have as many moves in a plan as one of so many.
const FEWEST_STORES: usize = 4;
/// How often one pass may look at a store in vain. Only large clusters come near it: they give up a search that would
/// take longer than a plan may, and begin elsewhere after the next change.
pub(super) const MOST_PROBES: usize = 1 << 19;
/// Searches begin at a multiple of this.
const SEARCH_BLOCK: usize = 1024;

/// See the module. Shards are named by their positions in the view.
pub(super) struct Plan<'a> {
    pub(super) view: &'a ClusterView,
    pub(super) policy: &'a Policy,
    pub(super) stores: Stores<'a>,
    pub(super) rows: Rows,
    pub(super) gauges: Gauges,
    pub(super) places: Places,
    pub(super) ring: Option<Ring>,
    /// Bytes that each store may still be given.
    room: Vec<f64>,
    /// Copies under way or planned, by store.
    sending: Vec<usize>,
    receiving: Vec<usize>,
    /// The same of the whole cluster.
    pub(super) copies: usize,
    /// A repair waits for a store that is busy with copies.
    pub(super) is_repair_waiting: bool,
    /// Differs from one state of the cluster to the next.
    seed: u64,
    pub(super) moves: Vec<Planned>,
}

impl<'a> Plan<'a> {
    pub(super) fn new(
        view: &'a ClusterView,
        policy: &'a Policy,
        balancer: &dyn Balancer,
    ) -> (Self, Needs) {
        let stores = Stores::of(view);
        let ring = balancer.ring(&stores);
        let Census {
            mut rows,
            tallies,
            needs,
            ..
        } = Census::of(view, &stores, policy, ring.is_some());
        if !balancer.weighs() {
            for row in &mut rows.all {
                (row.bytes, row.lease_load, row.replica_load) = (0.0, 0.0, 0.0);
            }
            rows.idle = (0..rows.all.len() as u32).collect();
        }
        let ranked = needs.ranked.iter().map(|at| &view.shards[*at]);
        let room = stores.views.iter();
        let room = room.map(|it| it.disk_bytes as f64 * policy.most_full - it.used_bytes as f64);
        let counts = tallies.iter().flat_map(|it| [it.replicas, it.leases]);
        let counts: Vec<u8> = counts.flat_map(u32::to_le_bytes).collect();
        let mut plan = Plan {
            view,
            policy,
            rows,
            gauges: Gauges::new(&stores, &tallies, balancer.weighs(), policy.idle_load),
            places: Places::of(view, ranked, |shard| policy.factor(shard)),
            ring,
            room: room.chain([0.0]).collect(),
            sending: vec![0; tallies.len()],
            receiving: vec![0; tallies.len()],
            copies: 0,
            is_repair_waiting: false,
            seed: xxh3_64(&counts),
            moves: Vec::new(),
            stores,
        };
        for at in &needs.copying {
            if let Some(to) = view.shards[*at].copying_to {
                plan.note_copy(*at, plan.stores.slot(to));
            }
        }
        (plan, needs)
    }

    pub(super) fn shard(&self, at: usize) -> &'a ShardView {
        &self.view.shards[at]
    }

    #[inline]
    pub(super) fn row(&self, at: usize) -> Row {
        self.rows.all[at]
    }

    #[inline]
    pub(super) fn is_full(&self) -> bool {
        let stores = self.stores.views.len().max(FEWEST_STORES);
        self.moves.len() >= self.policy.moves_per_store * stores
    }

    /// All positions below `count`, from one that changes with the cluster: or the same shards would be moved each time.
    pub(super) fn search(&self, count: usize) -> impl Iterator<Item = usize> + use<> {
        let first = self.seed as usize % count.div_ceil(SEARCH_BLOCK).max(1) * SEARCH_BLOCK;
        (first..count).chain(0..first)
    }

    /// Whether the store could be given a replica of the shard, now or when it is less busy.
    #[inline]
    pub(super) fn can_take(&self, at: usize, slot: Slot) -> bool {
        self.stores.fit[slot]
            && self.shard(at).bytes as f64 <= self.room[slot]
            && self.rows.members(&self.rows.all[at]).all(|it| it != slot)
    }

    #[inline]
    pub(super) fn can_receive(&self, slot: Slot) -> bool {
        self.stores.fit[slot] && self.receiving[slot] < self.policy.most_receiving
    }

    pub(super) fn can_any_receive(&self) -> bool {
        self.stores.all().any(|slot| self.can_receive(slot))
    }

    #[inline]
    pub(super) fn can_send(&self, row: &Row) -> bool {
        self.sending[row.holder()] < self.policy.most_sending
    }

    /// The shard has a move ahead that cannot begin yet, and lesser ones would only be in its way.
    pub(super) fn put_off(&mut self, at: usize) {
        self.rows.all[at].is_touched = true;
    }

    pub(super) fn step(&mut self, at: usize, step: Move, reason: String) {
        let row = self.row(at);
        if let Some(to) = step.copies_to() {
            let to = self.stores.slot(to);
            self.note_copy(at, to);
            self.gauges.add_replica(to, &row, 1.0);
        }
        match step {
            Move::MoveReplica { from, .. }
            | Move::Replace { from, .. }
            | Move::RemoveReplica { from, .. } => {
                self.gauges.add_replica(self.stores.slot(from), &row, -1.0);
            }
            Move::TransferLease { to, .. } => self.gauges.pass_lease(&row, self.stores.slot(to)),
            Move::AddReplica { .. } | Move::AddLearner { .. } | Move::SetVoters { .. } => {}
        }
        self.rows.all[at].is_touched = true;
        self.moves.push(Planned {
            step,
            reason,
            can_wait: false,
        });
    }

    pub(super) fn transfer_lease(&mut self, at: usize, to: Slot, reason: String) {
        let (shard, to) = (self.shard(at).id, self.stores.id(to));
        self.step(at, Move::TransferLease { shard, to }, reason);
    }

    /// The same, only for balance.
    pub(super) fn balance_lease(&mut self, at: usize, to: Slot, reason: String) {
        self.transfer_lease(at, to, reason);
        self.moves.last_mut().expect("just planned").can_wait = true;
    }

    pub(super) fn move_replica(&mut self, at: usize, from: Slot, to: Slot, reason: String) {
        let (from, to) = (self.stores.id(from), self.stores.id(to));
        let shard = self.shard(at).id;
        let step = match self.shard(at).goal {
            Some(_) => Move::Replace { shard, from, to },
            None => Move::MoveReplica { shard, from, to },
        };
        self.step(at, step, reason);
    }

    fn note_copy(&mut self, at: usize, to: Slot) {
        self.sending[self.rows.all[at].holder()] += 1;
        self.receiving[to] += 1;
        self.room[to] -= self.shard(at).bytes as f64;
        self.copies += 1;
    }
}

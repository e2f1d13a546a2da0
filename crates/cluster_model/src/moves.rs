//! The moves under way: how far their copies are, and which of them undo earlier ones.

use crate::outcome::Phase;
use crate::world::{World, position};
use cluster::{Move, Policy, ShardView, lost_reason};
use std::collections::{BTreeMap, BTreeSet};
use types::StoreId;

struct UnderWay {
    step: Move,
    /// The shard as it lies until the move ends.
    before: ShardView,
    bytes_left: f64,
}

impl UnderWay {
    /// Sender and receiver, if it copies.
    fn ends(&self) -> Option<(StoreId, StoreId)> {
        self.before.lease.zip(self.step.copies_to())
    }
}

/// See the module. Shards are named by their positions in the view.
#[derive(Default)]
pub(crate) struct Moves {
    under_way: BTreeMap<usize, UnderWay>,
    /// Since the last event: the replicas that were made, and the stores that leases have left.
    made: BTreeSet<(usize, StoreId)>,
    left: BTreeSet<(usize, StoreId)>,
}

impl Moves {
    pub(crate) fn is_empty(&self) -> bool {
        self.under_way.is_empty()
    }

    pub(crate) fn is_moving(&self, at: usize) -> bool {
        self.under_way.contains_key(&at)
    }

    pub(crate) fn unmoved(&self) -> impl Iterator<Item = &ShardView> {
        self.under_way.values().map(|it| &it.before)
    }

    /// After an event, a move may well undo an earlier one.
    pub(crate) fn forget_history(&mut self) {
        self.made.clear();
        self.left.clear();
    }

    pub(crate) fn begin(&mut self, world: &mut World<'_>, step: Move, phase: &mut Phase) {
        let at = position(step.shard());
        let shard = &mut world.view.shards[at];
        let before = shard.clone();
        shard.undergoes(&step);
        match step {
            Move::MoveReplica { from, .. } | Move::RemoveReplica { from, .. } => {
                phase.copied_twice += u64::from(self.made.remove(&(at, from)));
            }
            Move::TransferLease { to, .. } => {
                phase.lease_transfers += 1;
                phase.leases_returned += u64::from(self.left.remove(&(at, to)));
                self.left.extend(before.lease.map(|holder| (at, holder)));
            }
            _ => {}
        }
        let target = step.copies_to();
        phase.copies += u64::from(target.is_some());
        self.made.extend(target.map(|to| (at, to)));
        let bytes_left = target.map_or(0.0, |_| before.bytes as f64);
        let under_way = UnderWay {
            step,
            before,
            bytes_left,
        };
        self.under_way.insert(at, under_way);
    }

    /// Lets each node send and receive so many bytes, in equal parts for its copies. Returns the bytes that were copied.
    pub(crate) fn advance(&mut self, world: &mut World<'_>, bytes_a_node: f64) -> f64 {
        let mut sending = vec![0u32; world.carried.len()];
        let mut receiving = sending.clone();
        for (from, to) in self.under_way.values().filter_map(UnderWay::ends) {
            sending[from.0 as usize] += 1;
            receiving[to.0 as usize] += 1;
        }
        let mut copied = 0.0;
        self.under_way.retain(|at, it| {
            if let Some((from, to)) = it.ends() {
                let beside = sending[from.0 as usize].max(receiving[to.0 as usize]);
                let bytes = it.bytes_left.min(bytes_a_node / f64::from(beside));
                it.bytes_left -= bytes;
                copied += bytes;
            }
            if it.bytes_left <= 0.0 {
                let shard = &mut world.view.shards[*at];
                (shard.changing, shard.copying_to) = (false, None);
            }
            it.bytes_left > 0.0
        });
        copied
    }

    /// After a store's state has changed: gives up the moves that have lost their reason, or whose stores do not answer.
    /// Returns how many.
    pub(crate) fn cancel(&mut self, world: &mut World<'_>, policy: &Policy) -> u64 {
        let count = self.under_way.len();
        self.under_way.retain(|at, it| {
            let is_silent = |store: &StoreId| world.silent.contains_key(store);
            let needed = it.before.lease.iter().chain(&world.view.shards[*at].lease);
            let silent = it.before.replicas.iter().filter(|it| is_silent(it)).count();
            let has_failed = needed.chain(&it.step.copies_to()).any(is_silent)
                || silent * 2 >= it.before.replicas.len();
            let goes_on =
                !has_failed && lost_reason(&world.view, policy, &it.before, &it.step).is_none();
            if !goes_on {
                world.view.shards[*at].clone_from(&it.before);
            }
            goes_on
        });
        (count - self.under_way.len()) as u64
    }
}

//! Leases that are moved again and again come to rest (decision 99).
//!
//! The planner goes by the load of the last seconds. Where that comes in bursts, as with migrations and reports, each plan undoes the one before.
//! A handover holds the shard's transactions up, and the burst is over before it pays. So a lease moves for balance a few times freely, and after
//! that waits twice as long each time. A lease that has been left alone for a while begins anew, and so do all when a store comes or goes.
//!
//! Moves that wait are taken out of the finished plan. So the planner does not copy replicas, nor the manager split shards, in their place.

use crate::Planned;
use crate::view::ClusterView;
use sharding::ShardId;
use std::collections::BTreeMap;
use types::StoreId;

/// Moves without a rest between them. After a real change of the load, a lease has found its place by then.
const FREE_MOVES: u32 = 3;
const FIRST_REST_MILLIS: u64 = 10_000;
/// A lasting change that follows bursts waits no longer than this.
const LONGEST_REST_MILLIS: u64 = 160_000;
/// Moves are forgotten so long after their rest has ended.
const MEMORY_MILLIS: u64 = 120_000;

/// See the module. What the manager remembers from round to round.
#[derive(Debug, Default)]
pub struct Rests {
    /// Those that could hold leases in the last round.
    stores: Vec<StoreId>,
    moved: BTreeMap<ShardId, Moved>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Moved {
    times: u32,
    rests_until_millis: u64,
}

impl Rests {
    /// Takes the moves out of the plan that have to wait, and counts the others as made.
    pub fn admit(&mut self, plan: &mut Vec<Planned>, view: &ClusterView, now_millis: u64) {
        let stores = Vec::from_iter(view.stores.keys().copied().filter(|it| view.is_fit(*it)));
        if stores != self.stores {
            (self.stores, self.moved) = (stores, BTreeMap::new());
        }
        (self.moved).retain(|_, it| now_millis < it.rests_until_millis + MEMORY_MILLIS);
        plan.retain(|planned| {
            !planned.can_wait
                || (self.moved.entry(planned.step.shard()).or_default()).go(now_millis)
        });
    }
}

impl Moved {
    /// `false`: it rests.
    fn go(&mut self, now_millis: u64) -> bool {
        if now_millis < self.rests_until_millis {
            return false;
        }
        self.times += 1;
        let rest = self.times.checked_sub(FREE_MOVES).map_or(0, |doublings| {
            let factor = 2u64.saturating_pow(doublings);
            LONGEST_REST_MILLIS.min(FIRST_REST_MILLIS.saturating_mul(factor))
        });
        self.rests_until_millis = now_millis + rest;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Move;
    use crate::rebalance::tests::{store, view};

    fn cluster(stores: u64) -> ClusterView {
        view((1..=stores).map(|id| store(id, "a")).collect(), Vec::new())
    }

    /// The seconds among these in which a lease moves that is planned in each.
    fn moves(
        rests: &mut Rests,
        view: &ClusterView,
        can_wait: bool,
        seconds: std::ops::Range<u64>,
    ) -> Vec<u64> {
        let (shard, to) = (ShardId(2), StoreId(1));
        let planned = Planned {
            step: Move::TransferLease { shard, to },
            reason: String::new(),
            can_wait,
        };
        let is_made = |second: &u64| {
            let mut plan = vec![planned.clone()];
            rests.admit(&mut plan, view, second * 1000);
            !plan.is_empty()
        };
        seconds.filter(is_made).collect()
    }

    #[test]
    fn a_lease_that_keeps_moving_for_balance_rests_longer_each_time() {
        let (mut rests, three) = (Rests::default(), cluster(3));
        assert_eq!(
            moves(&mut rests, &three, true, 0..500),
            [0, 1, 2, 12, 32, 72, 152, 312, 472]
        );
        // A drain does not wait.
        assert_eq!(moves(&mut rests, &three, false, 500..502), [500, 501]);
        // Nor does a new store.
        let four = cluster(4);
        assert_eq!(moves(&mut rests, &four, true, 502..510), [502, 503, 504]);
        // After a quiet time it begins anew.
        assert_eq!(moves(&mut rests, &four, true, 640..650), [640, 641, 642]);
    }
}

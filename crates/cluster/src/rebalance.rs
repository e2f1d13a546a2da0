//! Which replicas and leases should lie elsewhere, and why.
//!
//! [`plan_moves`] is pure: a view in, moves with their reasons out, the same for the same view. The manager
//! asks again once they are done; a plan is a few steps in the right direction and never a whole journey.
//!
//! What it looks for, the more urgent first:
//!
//! | reason          | when                                                     | move                       |
//! | --------------- | -------------------------------------------------------- | -------------------------- |
//! | lease           | its holder drains, is slow, has a wrong clock or is gone from the members    | lease to another replica   |
//! | lease           | it is not in the shard's home region, and a voter there is fit | lease to that replica |
//! | repair          | a shard has fewer good replicas than it should            | add one; the system shard first, then those with the fewest copies |
//! | survive, near reads | its replicas do not lie as its tables ask (`regional.rs`) | add a learner, change the voters, remove a learner |
//! | damaged         | a replica is damaged, and there is no other store for a new one | remove it, so that it is copied again |
//! | remove          | more replicas than it should, or one that is no good while enough others are | remove one |
//! | ranked          | the shard ranks another store higher (`ranked.rs`, `ring.rs`)  | move one, or first its lease |
//! | spread          | another store would put the replicas farther apart        | move one                   |
//! | load            | a store has much more or less than its share of the processor time | a lease; a replica if leases do not suffice |
//! | bytes           | a store has more or less than its share of the bytes      | move one, or first its lease |
//! | balance         | one store has clearly more replicas than another          | move one, or first its lease |
//! | clients         | most of a shard's load comes from the gateway of another voter (`clients.rs`) | lease to that replica |
//! | lease balance   | one store has clearly more leases than another            | lease to another replica   |
//!
//! The [`BalanceStrategy`] decides which of the last five are made. Shards whose tables name regions are repaired and placed
//! by `regional.rs` alone, and balanced within each region.
//!
//! **It never makes things worse.** A replica is removed only while the good ones that stay are enough
//! for the replication factor, so a move adds before it removes; a damaged one also if those that stay have
//! a majority of live ones. The factor is the policy's and is never lowered because stores are missing. Balance never
//! brings replicas nearer together, and copies nothing while a repair waits for its turn.
//!
//! **It ends.** A ranked shard goes where its keys and the stores say, wherever it is, and is left out of what follows. Each
//! move of a spread raises the spread. Balance has five measures in a fixed order (`gauge.rs`); each of its moves improves
//! one and worsens none that comes before it. A lease that follows its clients has no load, and is not moved for its number.
//! So a view that does not change from outside comes to rest. The property
//! tests run it there.
//!
//! **It is quick.** One pass over the view (`census.rs`) adds up what each store carries, and leaves a short row for each
//! shard and lists of those that need something. The passes after it read the rows, and only if the sums show a reason.

mod cancel;
mod census;
mod copies;
mod gauge;
mod leases;
mod placing;
mod plan;
mod regions;
mod repair;
mod ring;
mod stores;
mod strategy;
mod tally;

pub use crate::moves::Move;
pub use cancel::lost_reason;
pub use leases::HOT;
pub use strategy::BalanceStrategy;

use crate::view::{ClusterView, ShardView};
use plan::Plan;

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Policy {
    /// Copies of each shard, if there are as many stores.
    pub replication_factor: usize,
    pub strategy: BalanceStrategy,
    /// Moves in one plan, for each store of the cluster; a cluster counts as four stores at least.
    pub moves_per_store: usize,
    /// Copies that one store sends at a time, those under way included. A shard's lease holder sends them.
    pub most_sending: usize,
    /// Copies that one store receives at a time, those under way included.
    pub most_receiving: usize,
    /// Counts on two stores may differ by so many before one is moved; at least 2, or a single shard
    /// would wander.
    pub tolerance: usize,
    /// A store fuller than this share of its disk is given nothing.
    pub most_full: f64,
    /// Below this load for each core a cluster is idle, and balanced by numbers.
    pub idle_load: f64,
}

impl Default for Policy {
    fn default() -> Self {
        Policy {
            replication_factor: 3,
            strategy: BalanceStrategy::default(),
            moves_per_store: 4,
            most_sending: 8,
            most_receiving: 8,
            tolerance: 2,
            most_full: 0.9,
            idle_load: 0.02,
        }
    }
}

impl Policy {
    /// How many copies the shard is to have.
    fn factor(&self, shard: &ShardView) -> usize {
        let own = shard.replication_factor;
        own.unwrap_or(self.replication_factor)
    }
}

/// A step and why it is made, as `phantom.moves` shows it.
#[derive(Clone, Debug, PartialEq)]
pub struct Planned {
    pub step: Move,
    pub reason: String,
    /// It hands a lease over only to even out load or numbers, and can wait: see [`Rests`](crate::Rests).
    pub can_wait: bool,
}

/// See the module.
pub fn plan_moves(view: &ClusterView, policy: &Policy) -> Vec<Planned> {
    let balancer = policy.strategy.balancer();
    let (mut plan, needs) = Plan::new(view, policy, balancer);
    plan.leases_to_give_up(&needs.leases);
    plan.leases_home(&needs.regional);
    plan.repairs(needs.short.values().flatten());
    plan.regions(&needs.regional);
    plan.damaged(&needs.damaged);
    plan.removals(&needs.surplus);
    plan.ranked(&needs.ranked);
    plan.spread(&needs.crowded);
    balancer.balance(&mut plan, &needs);
    plan.moves
}

#[cfg(test)]
#[path = "rebalance_tests.rs"]
pub(crate) mod tests;

#[cfg(test)]
mod balance_tests;

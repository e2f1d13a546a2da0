//! The cluster manager: what it sees, and what it decides.
//!
//! - [`view`]: stores and shards as the manager knows them.
//! - [`rebalance`]: the pure planner of moves, each with its reason; `ranked` says where shards lie whose stores are ranked.
//! - [`Clients`]: which leases belong to the store of their gateway; [`affinity`]: where to cut a shard so that more do.
//! - [`Rests`]: which leases have been moved too often for balance.
//! - [`regional`]: where shards lie whose tables name regions.
//! - [`scaling`]: how many nodes the cluster should have, and which one may go.

pub mod affinity;
mod clients;
mod moves;
mod ranked;
pub mod rebalance;
pub mod regional;
mod rests;
pub mod scaling;
mod steady;
pub mod view;

pub use clients::{Busiest, Clients, may_hold};
pub use rebalance::{BalanceStrategy, Move, Planned, Policy, lost_reason, plan_moves};
pub use rests::Rests;
pub use steady::SteadyLoad;
pub use view::{ClusterView, ShardLoad, ShardView, StoreState, StoreView};

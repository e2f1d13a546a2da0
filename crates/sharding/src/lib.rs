//! Sharding: which shard holds a key, and who serves it.

pub mod key_load;
pub mod load_balancer;
mod lost_span;
pub mod region_rule;
pub mod router;
pub mod shard_map;
pub mod strategy;
pub mod table_rule;

pub use load_balancer::{LoadBalancer, Policy};
pub use lost_span::LostSpan;
pub use region_rule::{RegionGoal, RegionRule, Survive};
pub use router::{Route, Router};
pub use shard_map::{InvalidMap, Replica, ShardDescriptor, ShardId, ShardMap};
pub use strategy::{Placement, ShardingStrategy};
pub use table_rule::{ShardRule, TableRule, TableRules};

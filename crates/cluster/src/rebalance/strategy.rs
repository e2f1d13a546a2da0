//! The three ways to share shards out among stores. Repairs, regions and the distance between replicas come first in all.

use super::census::Needs;
use super::plan::Plan;
use super::ring::Ring;
use super::stores::Stores;
use std::fmt;
use std::str::FromStr;

/// How shards are shared out among stores.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BalanceStrategy {
    /// Processor time by cores and bytes by disks; where those are even or slight, the numbers of replicas and leases.
    #[default]
    Load,
    /// The same numbers of replicas and of leases on every store.
    Even,
    /// Consistent hashing: a shard's stores follow from its id and the stores' ids alone. Leases are shared out by number.
    Hash,
}

impl BalanceStrategy {
    pub const ALL: [BalanceStrategy; 3] = [Self::Load, Self::Even, Self::Hash];

    pub fn name(self) -> &'static str {
        match self {
            Self::Load => "load",
            Self::Even => "even",
            Self::Hash => "hash",
        }
    }

    pub(super) fn balancer(self) -> &'static dyn Balancer {
        match self {
            Self::Load => &ByLoad,
            Self::Even => &EvenSpread,
            Self::Hash => &ConsistentHashing,
        }
    }
}

impl fmt::Display for BalanceStrategy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for BalanceStrategy {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut all = Self::ALL.into_iter();
        let found = all.find(|strategy| strategy.name().eq_ignore_ascii_case(text));
        found.ok_or_else(|| format!("\"{text}\" is no strategy: there are load, even and hash"))
    }
}

/// What a strategy decides.
pub(super) trait Balancer {
    /// Whether machines and shards count by their sizes, or are all alike.
    fn weighs(&self) -> bool {
        false
    }

    /// What says where each shard belongs, also for repairs. `None`: anywhere.
    fn ring(&self, _stores: &Stores<'_>) -> Option<Ring> {
        None
    }

    /// Adds its moves to a plan that has the urgent ones.
    fn balance(&self, plan: &mut Plan<'_>, needs: &Needs);
}

struct ByLoad;

impl Balancer for ByLoad {
    fn weighs(&self) -> bool {
        true
    }

    fn balance(&self, plan: &mut Plan<'_>, needs: &Needs) {
        plan.leases_by_load();
        plan.replicas_by_bytes();
        plan.replicas_by_number();
        // Last, or an empty store would get its share of the load from a few hot shards, and no time for the other bytes.
        plan.replicas_by_load();
        plan.leases_to_clients(&needs.followed);
        plan.leases_by_number();
    }
}

struct EvenSpread;

impl Balancer for EvenSpread {
    fn balance(&self, plan: &mut Plan<'_>, _: &Needs) {
        plan.replicas_by_number();
        plan.leases_by_number();
    }
}

struct ConsistentHashing;

impl Balancer for ConsistentHashing {
    fn ring(&self, stores: &Stores<'_>) -> Option<Ring> {
        Some(Ring::of(stores))
    }

    fn balance(&self, plan: &mut Plan<'_>, _: &Needs) {
        plan.follow_ring();
        // For the shards whose tables name regions, which are not on the ring.
        plan.replicas_by_number();
        plan.leases_by_number();
    }
}

//! The seam to whatever starts and stops machines.

use types::env::BoxFuture;
use types::{Locality, StoreId};

/// Starts and stops nodes. The cluster itself moves the data: a node is handed to [`Actuator::remove`] only after it was
/// decommissioned.
///
/// A cluster manager that takes over repeats an order that may have been carried out, so each must be idempotent. The
/// caller bounds the time by dropping the future. Errors are sentences for `phantom.scaling_decisions`.
pub trait Actuator: Send + Sync {
    /// Those of the members that it can stop.
    fn removable(&self, members: &[Member]) -> Vec<StoreId> {
        members.iter().map(|member| member.id).collect()
    }

    /// Has nodes started that will join. It need not wait until they have.
    fn add(&self, order: Order) -> BoxFuture<Result<(), String>>;

    /// Frees the machine of a node that has left.
    fn remove(&self, order: Order, node: Member) -> BoxFuture<Result<(), String>>;
}

/// A node, as far as an actuator needs to know it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub id: StoreId,
    /// `host:port` for other nodes.
    pub address: String,
    pub locality: Locality,
}

/// A change for an actuator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Order {
    /// The number of its decision, which is the same when the order is repeated.
    pub decision: u64,
    pub reason: String,
    /// All nodes that have not left, dead ones too.
    pub members: Vec<Member>,
    /// How many of those there are to be in the end.
    pub nodes: usize,
}

impl Order {
    /// Nodes that are yet to join.
    pub fn missing(&self) -> usize {
        self.nodes.saturating_sub(self.members.len())
    }
}

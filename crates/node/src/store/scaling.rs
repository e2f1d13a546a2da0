//! What a store offers for changing the number of nodes.

use super::Store;
use crate::manager::{DecisionRow, PolicyRow};
use cluster::scaling::{Actuator, Policy, Usage};
use sharding::LostSpan;
use std::sync::Arc;
use types::{Result, StoreId};

impl Store {
    /// What the node uses of its machine now. The cluster manager hears it with the store's next report.
    pub fn set_usage(&self, usage: Usage) {
        *self.manager.host.usage.lock() = usage;
    }

    /// What starts and stops nodes while this store is in charge. The first one stays.
    pub fn scale_with(&self, actuator: Arc<dyn Actuator>) {
        self.manager.host.actuator.get_or_init(|| actuator);
    }

    /// Makes or replaces a policy. 22023 for a definition that is wrong.
    pub async fn set_scaling_policy(&self, name: &str, definition: &str) -> Result<Policy> {
        self.manager.set_scaling_policy(name, definition).await
    }

    /// `false`: there is none of this name. A change that is under way goes on.
    pub async fn drop_scaling_policy(&self, name: &str) -> Result<bool> {
        self.manager.drop_scaling_policy(name).await
    }

    /// In the order of their names.
    pub async fn scaling_policies(&self) -> Result<Vec<PolicyRow>> {
        self.manager.scaling_policies().await
    }

    /// The last thousand, the oldest first.
    pub async fn scaling_decisions(&self) -> Result<Vec<DecisionRow>> {
        self.manager.scaling_decisions().await
    }

    /// What decommissioning a node would take, in words, or the error that it would meet. Nothing is changed.
    pub async fn check_decommission(&self, node: StoreId) -> Result<String> {
        self.manager.check_decommission(node).await
    }

    /// The keys that have no majority without these nodes. Nothing is changed. 55000 if one of them is heard, or another is not.
    pub async fn check_abandon(&self, lost: &[StoreId]) -> Result<Vec<LostSpan>> {
        self.manager.check_abandon(lost).await
    }

    /// Shuts these nodes out for good, and returns the keys that are served again. Only keys that have no survivor in `planned`
    /// may start empty. Fails as [`Store::check_abandon`] does, and can be repeated after any failure.
    pub async fn abandon(&self, lost: &[StoreId], planned: &[LostSpan]) -> Result<Vec<LostSpan>> {
        self.manager.abandon(lost, planned).await
    }

    /// Has `old` decommissioned. 55000 if `new` cannot take its place.
    pub async fn replace(&self, old: StoreId, new: StoreId) -> Result<()> {
        self.manager.replace(old, new).await
    }
}

//! What the cluster manager measures.

use ::metrics::{Counter, Gauge, Histogram, counter, gauge, histogram};

/// All nodes have it; it moves where the manager runs.
pub(crate) struct ManagerMetrics {
    /// 1 while it runs on this node.
    pub(crate) in_charge: Gauge,
    /// One look at all nodes, and what follows from it.
    pub(crate) round_seconds: Histogram,
    /// Of this node, wherever the manager runs: Unix seconds, or 0.
    pub(crate) recovery_point: Gauge,
    moves_done: Counter,
    moves_failed: Counter,
}

impl ManagerMetrics {
    pub(crate) fn new() -> Self {
        let moves =
            |outcome: &'static str| counter!("phantomdb_manager_moves_total", "outcome" => outcome);
        ManagerMetrics {
            in_charge: gauge!("phantomdb_manager_in_charge"),
            round_seconds: histogram!("phantomdb_manager_round_seconds"),
            recovery_point: gauge!("phantomdb_recovery_point_timestamp_seconds"),
            moves_done: moves("done"),
            moves_failed: moves("failed"),
        }
    }

    pub(crate) fn move_ended(&self, done: bool) {
        match done {
            true => self.moves_done.increment(1),
            false => self.moves_failed.increment(1),
        }
    }

    /// A decision of the scaler has come to this.
    pub(crate) fn scaling_decided(&self, outcome: &'static str) {
        counter!("phantomdb_scaling_decisions_total", "outcome" => outcome).increment(1);
    }

    /// A node is in another state: rare, so no handle is kept.
    pub(crate) fn state_changed(&self, to: &'static str) {
        counter!("phantomdb_membership_changes_total", "to" => to).increment(1);
    }
}

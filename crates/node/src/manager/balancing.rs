//! What the manager does around a plan: it goes by the cluster's strategy, and gives up moves that have lost their reason.
//!
//! The strategy is a row of the system shard. A move is given up by the leader that carries it out (`mover`), and only while it
//! copies: all other steps take a moment.

use super::Manager;
use crate::mover::CANCELLED;
use cluster::{BalanceStrategy, ClusterView, Policy, ShardView, lost_reason};
use futures::future::join_all;
use sharding::ShardId;
use types::{Error, Result, SqlState};

impl Manager {
    /// One that only a newer program knows counts as the default.
    pub(super) async fn strategy(&self) -> Result<BalanceStrategy> {
        let name = self.rows.strategy().await?;
        Ok(name.and_then(|name| name.parse().ok()).unwrap_or_default())
    }

    /// From any node. The next round goes by it.
    pub(crate) async fn set_strategy(&self, name: &str) -> Result<&'static str> {
        let strategy: BalanceStrategy = name.parse().map_err(|_| {
            let known = BalanceStrategy::ALL.map(|it| format!("\"{it}\""));
            let message = format!("invalid strategy of rebalancing: \"{name}\"");
            Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
                .hint(format!("Valid values are {}.", known.join(", ")))
        })?;
        self.rows.set_strategy(strategy.name()).await?;
        Ok(strategy.name())
    }

    /// `moved`: shards with a move under way, as they are without it.
    pub(super) async fn cancel_needless(
        &self,
        view: &ClusterView,
        policy: &Policy,
        moved: &[ShardView],
    ) {
        let needless = moved.iter().filter_map(|shard| {
            // A merge has reasons that the planner does not know.
            if self.merging.lock().contains(&shard.id) {
                return None;
            }
            let moving = self.moving.lock();
            let step = moving
                .get(&shard.id)
                .filter(|it| it.copies_to().is_some())?;
            let why = lost_reason(view, policy, shard, step)?;
            self.cancelled.lock().insert(shard.id, why);
            Some(self.ask_to_cancel(shard.lease?, shard.id))
        });
        join_all(needless).await;
    }

    /// The state of a move that has ended so, and is not among those under way any more.
    pub(super) fn final_state(
        &self,
        shard: ShardId,
        result: std::result::Result<(), String>,
    ) -> String {
        match (result, self.cancelled.lock().remove(&shard)) {
            (Ok(()), _) => "done".to_owned(),
            (Err(error), Some(why)) if error.contains(CANCELLED) => format!("cancelled: {why}"),
            (Err(error), _) => error,
        }
    }
}

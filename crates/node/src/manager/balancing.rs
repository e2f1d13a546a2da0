//! What the manager does around a plan: it goes by the cluster's strategy, learns of moves that an earlier manager ordered,
//! and gives up moves that have lost their reason.
//!
//! The strategy is a row of the system shard. A move is given up by the leader that carries it out (`mover`), and only while it
//! copies: all other steps take a moment.

use super::Manager;
use super::rounds::{Leaders, Moving};
use crate::mover::CANCELLED;
use cluster::rebalance::Move;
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

    /// Adds the moves that an earlier manager ordered, as their leaders tell them. The manager changes with the lease of the system
    /// shard, and so most often while much is being moved. A plan without those moves would share the same bytes out once more.
    pub(super) async fn adopt_moves(&self, leaders: &Leaders<'_>, moving: &mut Moving) {
        let unknown = leaders
            .iter()
            .filter(|(shard, (_, leader))| leader.changing && !moving.contains_key(shard));
        let asked = unknown.map(|(shard, (store, _))| self.ask_for_move(*store, *shard));
        let told = join_all(asked).await.into_iter().flatten();
        moving.extend(told.map(|step| (step.shard(), step)));
    }

    /// `moved`: moves under way, and their shards as they are without them.
    pub(super) async fn cancel_needless(
        &self,
        view: &ClusterView,
        policy: &Policy,
        moved: &[(ShardView, &Move)],
    ) {
        let needless = moved.iter().filter_map(|(shard, step)| {
            // A merge has reasons that the planner does not know.
            if step.copies_to().is_none() || self.merging.lock().contains(&shard.id) {
                return None;
            }
            let why = lost_reason(view, policy, shard, step)?;
            let own = self.moving.lock();
            match own.get(&shard.id) {
                Some(own) if own == *step => drop(self.cancelled.lock().insert(shard.id, why)),
                // The round began before that one.
                Some(_) => return None,
                // The manager that ordered it writes down how it ends.
                None => {}
            }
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
            (Err(error), why) if error.contains(CANCELLED) => {
                let why = why.as_deref().unwrap_or("by a later manager");
                format!("cancelled: {why}")
            }
            (Err(error), _) => error,
        }
    }
}

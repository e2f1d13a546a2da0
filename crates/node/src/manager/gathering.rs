//! Before two shards are merged, one of them is brought to the stores of the other, replica by replica.

use super::Manager;
use cluster::rebalance::Move;
use cluster::{ShardView, regional};
use shard::replica::not_merged;
use sharding::{Route, ShardDescriptor, ShardId};
use txn::shard_server::Failure;
use types::StoreId;

/// Which of two neighbours stays where it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Gathering {
    /// The left one, and no table of either names regions.
    Plain,
    /// The left one, which lies where a rule wants it.
    AtLeft,
    /// The right one: only its tables name regions.
    AtRight,
}

/// While it lives, the planner leaves two shards alone.
pub(super) struct Held<'a> {
    manager: &'a Manager,
    shards: [ShardId; 2],
}

impl<'a> Held<'a> {
    pub(super) fn new(manager: &'a Manager, shards: [ShardId; 2]) -> Self {
        manager.merging.lock().extend(shards);
        Held { manager, shards }
    }
}

impl Drop for Held<'_> {
    fn drop(&mut self) {
        let mut merging = self.manager.merging.lock();
        merging.retain(|shard| !self.shards.contains(shard));
    }
}

impl Manager {
    /// Makes one step. Afterwards the merge is to be tried again.
    pub(super) async fn gather(
        &self,
        left: &Route<'_>,
        right: &Route<'_>,
        way: Gathering,
    ) -> Failure {
        let (model, moved) = match way {
            Gathering::Plain | Gathering::AtLeft => (left, right),
            Gathering::AtRight => (right, left),
        };
        let shard = moved.shard.id;
        let Some(leader) = moved.holder else {
            return Failure::Unreachable(false);
        };
        let (wanted, present) = (places(model.shard, None), places(moved.shard, Some(leader)));
        let has_learners = !wanted.learners.is_empty() || !present.learners.is_empty();
        let step = match way == Gathering::Plain && !has_learners {
            true => plain_step(&wanted, &present),
            false => joint_step(&wanted, &present),
        };
        let Some(step) = step else {
            return not_merged(shard, "its neighbour has changed").into();
        };
        if self.moving.lock().contains_key(&shard) {
            return not_merged(shard, "its replicas are being moved").into();
        }
        self.moving.lock().insert(shard, step.clone());
        let result = self
            .have_carried_out(leader, step.clone(), moved.shard.generation, false)
            .await;
        self.moving.lock().remove(&shard);
        // Where they are now.
        self.gateway.learn(&self.ask_for_map().await);
        match (&result, step) {
            (Ok(()), Move::TransferLease { to, .. }) => self.gateway.router().believe(shard, to),
            (Ok(()), _) => {}
            // Perhaps somebody else leads it.
            (Err(_), _) => self.gateway.router().doubt(shard, leader),
        }
        let why = result.err();
        let why = why
            .as_deref()
            .unwrap_or("its neighbour's replicas are on other stores");
        not_merged(shard, why).into()
    }
}

fn places(shard: &ShardDescriptor, lease: Option<StoreId>) -> ShardView {
    let stores = |learner: bool| {
        let replicas = shard.replicas.iter().filter(|it| it.learner == learner);
        replicas.map(|replica| replica.store).collect()
    };
    ShardView {
        id: shard.id,
        replicas: stores(false),
        learners: stores(true),
        lease,
        ..ShardView::default()
    }
}

/// A replica where the other shard has one, in the place of one that is elsewhere.
fn plain_step(wanted: &ShardView, present: &ShardView) -> Option<Move> {
    let shard = present.id;
    let to = wanted.stores().find(|store| !present.is_on(*store));
    let from = present.stores().find(|store| !wanted.is_on(*store));
    let stays = present.stores().find(|store| Some(*store) != from);
    Some(match (from, to) {
        // Whoever leads does not leave.
        (Some(_), _) if from == present.lease => match stays {
            Some(to) => Move::TransferLease { shard, to },
            None => Move::AddReplica { shard, to: to? },
        },
        (Some(from), Some(to)) => Move::MoveReplica { shard, from, to },
        (Some(from), None) => Move::RemoveReplica { shard, from },
        (None, to) => Move::AddReplica { shard, to: to? },
    })
}

/// First the voters, then the learners.
fn joint_step(wanted: &ShardView, present: &ShardView) -> Option<Move> {
    let shard = present.id;
    let to = wanted.stores().find(|store| !present.is_on(*store));
    let from = present.stores().find(|store| !wanted.is_on(*store));
    regional::step_to_voters(present, &wanted.replicas, |_| true)
        .or(to.map(|to| Move::AddLearner { shard, to }))
        .or(from.map(|from| Move::RemoveReplica { shard, from }))
}

//! Whether a move under way is still wanted.
//!
//! A copy can take minutes, and the cluster changes meanwhile. A move is given up when its target cannot keep what it
//! gets, or when what it was to mend has mended itself. One that only balances goes on when the load shifts: to give it up
//! would waste what is copied, and loads that sway would let no large shard arrive.

use super::{Move, Policy};
use crate::regional::Choice;
use crate::view::{ClusterView, ShardView, StoreState};
use types::StoreId;

/// In words, why a move that [`plan_moves`](super::plan_moves) gave should be given up. `None`: it should go on.
///
/// `shard` is as its leader reports it, with what its tables ask and *without* [`ShardView::undergoes`]. Of `view` only the
/// stores are read.
pub fn lost_reason(
    view: &ClusterView,
    policy: &Policy,
    shard: &ShardView,
    step: &Move,
) -> Option<String> {
    if let Some(to) = step.copies_to() {
        // It has arrived, and only the last step is left.
        if shard.replicas.contains(&to) {
            return None;
        }
        // A suspect store may answer again in a moment.
        if !matches!(view.state(to), StoreState::Live | StoreState::Suspect) {
            return Some(state_of(view, to));
        }
    }
    let good = shard.replicas.iter().filter(|it| view.is_good(shard, **it));
    let (good, factor) = (good.count(), policy.factor(shard));
    match *step {
        Move::AddReplica { .. } => {
            (good >= factor).then(|| format!("{good} of {factor} replicas are good again"))
        }
        Move::AddLearner { to, .. } => (!is_needed(view, shard, to))
            .then(|| format!("the shard needs no replica on store {to} any more")),
        Move::MoveReplica { from, .. } | Move::Replace { from, .. } => {
            (shard.lease == Some(from)).then(|| format!("store {from} holds the lease now"))
        }
        Move::RemoveReplica { from, .. } => {
            let counts = shard.replicas.contains(&from) && view.is_good(shard, from);
            (counts && good <= factor).then(|| {
                format!("the replica on store {from} is needed: {good} of {factor} are good")
            })
        }
        Move::TransferLease { to, .. } if shard.lease == Some(to) => None,
        Move::TransferLease { to, .. } if !view.is_fit(to) => Some(match view.state(to) {
            StoreState::Live => format!("store {to} is not fit to hold leases"),
            _ => state_of(view, to),
        }),
        Move::TransferLease { to, .. } => {
            (!view.is_good(shard, to)).then(|| view.trouble(shard, to))
        }
        Move::SetVoters { ref voters, .. } => {
            let mut promoted = voters.iter().filter(|it| !shard.replicas.contains(it));
            let bad = promoted.find(|store| !view.is_good(shard, **store));
            bad.map(|store| view.trouble(shard, *store))
        }
    }
}

fn state_of(view: &ClusterView, store: StoreId) -> String {
    format!("store {store} is {:?}", view.state(store)).to_lowercase()
}

/// Whether the shard's goal could still ask for a learner there.
fn is_needed(view: &ClusterView, shard: &ShardView, store: StoreId) -> bool {
    let Some(goal) = &shard.goal else {
        return false;
    };
    let mut before = shard.clone();
    before.learners.retain(|learner| *learner != store);
    // The others too, since the number of voters depends on them. Among equals the first is taken.
    let others = view.stores.keys().copied();
    let others = others.filter(|it| *it != store && view.is_fit(*it) && !before.is_on(*it));
    let needs = |takers: Vec<StoreId>| {
        let shard = &before;
        let choice = Choice {
            view,
            shard,
            goal,
            takers,
        };
        choice.needs(store)
    };
    // Alone as well: a better store may have been full when the move was planned.
    needs(vec![store]) || needs([store].into_iter().chain(others).collect())
}

//! The steps of which plans are made.

use crate::view::ShardView;
use sharding::ShardId;
use std::fmt;
use types::StoreId;

/// One step.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Move {
    /// One that votes.
    AddReplica {
        shard: ShardId,
        to: StoreId,
    },
    /// A voter or a learner.
    RemoveReplica {
        shard: ShardId,
        from: StoreId,
    },
    /// Adds a voter, then removes one.
    MoveReplica {
        shard: ShardId,
        from: StoreId,
        to: StoreId,
    },
    TransferLease {
        shard: ShardId,
        to: StoreId,
    },
    /// A replica that does not vote.
    AddLearner {
        shard: ShardId,
        to: StoreId,
    },
    /// These of its replicas vote and all others are learners: promotions and demotions in one joint change.
    SetVoters {
        shard: ShardId,
        voters: Vec<StoreId>,
    },
    /// A new replica takes the place and the role of another; a vote passes in one joint change.
    Replace {
        shard: ShardId,
        from: StoreId,
        to: StoreId,
    },
}

impl Move {
    pub fn shard(&self) -> ShardId {
        match self {
            Move::AddReplica { shard, .. }
            | Move::RemoveReplica { shard, .. }
            | Move::MoveReplica { shard, .. }
            | Move::TransferLease { shard, .. }
            | Move::AddLearner { shard, .. }
            | Move::SetVoters { shard, .. }
            | Move::Replace { shard, .. } => *shard,
        }
    }

    /// The store to which it copies the shard's rows. `None`: it copies nothing.
    pub fn copies_to(&self) -> Option<StoreId> {
        match *self {
            Move::AddReplica { to, .. }
            | Move::MoveReplica { to, .. }
            | Move::AddLearner { to, .. }
            | Move::Replace { to, .. } => Some(to),
            Move::RemoveReplica { .. } | Move::TransferLease { .. } | Move::SetVoters { .. } => {
                None
            }
        }
    }
}

/// As `phantom.moves` shows it.
impl fmt::Display for Move {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Move::AddReplica { to, .. } => write!(f, "add a replica on store {to}"),
            Move::RemoveReplica { from, .. } => write!(f, "remove the replica on store {from}"),
            Move::MoveReplica { from, to, .. } | Move::Replace { from, to, .. } => {
                write!(f, "move the replica on store {from} to store {to}")
            }
            Move::TransferLease { to, .. } => write!(f, "hand the lease to store {to}"),
            Move::AddLearner { to, .. } => write!(f, "add a learner on store {to}"),
            Move::SetVoters { voters, .. } => {
                let stores: Vec<String> = voters.iter().map(StoreId::to_string).collect();
                write!(f, "give the votes to stores {}", stores.join(", "))
            }
        }
    }
}

impl ShardView {
    /// A move of it is under way. It counts as done, or the next plan would share out once more what this one does.
    pub fn undergoes(&mut self, step: &Move) {
        self.changing = true;
        self.copying_to = step.copies_to();
        match *step {
            Move::AddReplica { to, .. } => self.gains_voter(to),
            Move::RemoveReplica { from, .. } => self.loses(from),
            Move::MoveReplica { from, to, .. } | Move::Replace { from, to, .. } => {
                match self.replicas.contains(&from) {
                    true => self.gains_voter(to),
                    false => self.gains_learner(to),
                }
                self.loses(from);
            }
            Move::TransferLease { to, .. } => self.lease = Some(to),
            Move::AddLearner { to, .. } => self.gains_learner(to),
            Move::SetVoters { ref voters, .. } => {
                self.learners = self.stores().filter(|it| !voters.contains(it)).collect();
                self.replicas.clone_from(voters);
            }
        }
    }

    fn gains_voter(&mut self, to: StoreId) {
        self.learners.retain(|store| *store != to);
        if !self.replicas.contains(&to) {
            self.replicas.push(to);
        }
    }

    fn gains_learner(&mut self, to: StoreId) {
        if !self.is_on(to) {
            self.learners.push(to);
        }
    }

    fn loses(&mut self, from: StoreId) {
        self.replicas.retain(|store| *store != from);
        self.learners.retain(|store| *store != from);
    }
}

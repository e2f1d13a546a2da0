//! The way from a shard to its log.

use crate::command::{Command, CommitName};
use sharding::ShardId;
use txn::shard_server::LeaseId;
use types::trace::Span;
use types::{Error, StoreId};

/// A command on its way into a shard's log.
#[derive(Debug)]
pub struct Proposal {
    pub shard: ShardId,
    /// The lease under which it was sequenced. Under another one it would come too late.
    pub lease: LeaseId,
    pub command: Command,
    /// Transactions over several shards that write some of its keys. It must be refused unless their outcomes are before it in the log.
    pub follows: Vec<CommitName>,
    /// Lasts until it is applied, if a traced statement waits for that.
    pub span: Span,
}

impl Proposal {
    pub fn new(shard: ShardId, lease: LeaseId, command: Command) -> Proposal {
        let span = match command {
            Command::Commit(_) | Command::Prepare(_) | Command::Part(_) | Command::Hold(_) => {
                Span::child("log")
            }
            _ => Span::default(),
        };
        span.tell(|record| record.number("phantomdb.shard", shard.0));
        Proposal {
            shard,
            lease,
            command,
            follows: Vec::new(),
            span,
        }
    }
}

/// The loop that writes the logs of a store's shards.
pub trait StoreLoop: Send + Sync {
    /// The order of a shard's proposals is that of these calls. Does not wait.
    fn propose(&self, proposal: Proposal);

    /// The same of one that no client waits for: it may stay queued for a moment, to share the syncs of a later one.
    fn propose_deferred(&self, proposal: Proposal) {
        self.propose(proposal);
    }

    /// A client may be waiting for a deferred proposal.
    fn hurry(&self) {}

    /// A reader waits until this store's replica has applied all that is committed: neither it nor its leader is to put that off.
    fn hurry_follower(&self, _shard: ShardId, _follower: StoreId) {}

    /// A row of a shard could not be read: its block is damaged, and other stores have copies of it.
    fn report_damage(&self, shard: ShardId, what: String);

    /// No write will ever succeed again. `false`: that was known.
    fn fail(&self, error: &Error) -> bool;
}

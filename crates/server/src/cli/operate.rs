//! The arguments of `phantomdb node`, `cluster` and `saga`.

use clap::{Args, Subcommand};

/// How an operator's command reaches the cluster.
#[derive(Clone, Debug, Args)]
pub struct Reach {
    /// Any node of the cluster, as a superuser; as for `phantomdb sql` [default: the node of this machine]
    #[arg(
        long,
        value_name = "URL",
        env = "PHANTOMDB_URL",
        hide_env_values = true,
        default_value = "",
        hide_default_value = true
    )]
    pub url: String,
}

#[derive(Clone, Debug, Subcommand)]
#[command(after_help = "Examples:
  phantomdb node ls
  phantomdb node status 2
  phantomdb node drain 2                  before its machine is restarted
  phantomdb node cancel 2                 it shall serve again
  phantomdb node check 2                  whether it could leave, and what would help
  phantomdb node decommission 2           it leaves for good
  phantomdb node replace 2 db4:5451       it leaves for good, once that node has joined
  phantomdb node decommission 2 --no-wait --url postgres://phantom@db1:5450/phantom

Exit codes: 0 it is done, or accepted with --no-wait; 1 it was refused, no node answers, or a drained node must not
be stopped; 2 wrong arguments.
Ctrl-C while a command waits does not stop what it began; cancel does.")]
pub enum NodeCommand {
    /// List the nodes and what each holds
    Ls {
        #[command(flatten)]
        reach: Reach,
    },
    /// Show one node, what moves to and from it, and what happened to it lately
    Status {
        #[command(flatten)]
        reach: Reach,
        /// The node's number
        #[arg(value_name = "NODE")]
        node: u64,
    },
    /// Have a node give its leases and sessions away; it keeps its replicas
    Drain(NodeAction),
    /// Have a node give away all it holds, and leave the cluster for good; a dead one too
    Decommission(NodeAction),
    /// Say whether a node could be decommissioned, or what blocks it; nothing is changed
    Check {
        #[command(flatten)]
        reach: Reach,
        /// The node's number
        #[arg(value_name = "NODE")]
        node: u64,
    },
    /// Wait until a new node has joined, then decommission an old one; a dead one too
    Replace {
        #[command(flatten)]
        old: NodeAction,
        /// The new node's number, or its address for other nodes
        #[arg(value_name = "NEW")]
        new: String,
    },
    /// Go on without nodes that are lost for good and have left shards without a majority; commits may be lost
    Abandon(crate::operate::AbandonArgs),
    /// Have a node serve again that drains or is being decommissioned
    Cancel {
        #[command(flatten)]
        reach: Reach,
        /// The node's number
        #[arg(value_name = "NODE")]
        node: u64,
    },
}

#[derive(Clone, Debug, Args)]
pub struct NodeAction {
    #[command(flatten)]
    pub reach: Reach,

    /// The node's number
    #[arg(value_name = "NODE")]
    pub node: u64,

    /// Return once it has begun
    #[arg(long)]
    pub no_wait: bool,
}

#[derive(Clone, Debug, Subcommand)]
#[command(after_help = "Examples:
  phantomdb cluster status
  phantomdb cluster status --check        for scripts: exit code 3 if something is not as it should be")]
pub enum ClusterCommand {
    /// Show the nodes, shards that lack copies or a lease holder, what is being moved, and what happened lately
    Status {
        #[command(flatten)]
        reach: Reach,
        /// Exit with code 3 if a node is silent, or a shard lacks copies or a lease holder
        #[arg(long)]
        check: bool,
    },
    /// Make a cluster of one stopped node, when most others are lost for good; the last commits are lost
    Recover(crate::operate::RecoverArgs),
}

#[derive(Clone, Debug, Subcommand)]
#[command(after_help = "Examples:
  phantomdb saga ls --state stuck
  phantomdb saga show 17                  its steps on a timeline, and what became of each
  phantomdb saga retry 17                 after the reason of a failure is gone
  phantomdb saga cancel 17 --reason 'the customer has called'
  phantomdb saga skip 17 --reason 'refunded by hand'

Sagas belong to a database: name it in --url. Their owner may do all of this, too.
Exit codes: 0 it is done; 1 it was refused, or no node answers; 2 wrong arguments.")]
pub enum SagaCommand {
    /// List the newest sagas, and count all by state
    Ls {
        #[command(flatten)]
        reach: Reach,
        /// Only those of this definition
        #[arg(long)]
        name: Option<String>,
        /// Only those in this state
        #[arg(long, value_parser = ["running", "compensating", "done", "compensated", "stuck"])]
        state: Option<String>,
        /// How many to list
        #[arg(long, value_name = "COUNT", default_value_t = 20)]
        limit: u32,
    },
    /// Tell one saga's story, with a timeline of its steps
    Show(SagaId),
    /// Try a stuck compensation again, or end a pause between attempts
    Retry(SagaId),
    /// Stop a running saga and undo its steps
    Cancel {
        #[command(flatten)]
        saga: SagaId,
        /// For its story
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
    },
    /// Give up a compensation that is stuck or keeps failing, and go on with the others
    Skip {
        #[command(flatten)]
        saga: SagaId,
        /// For its story
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
    },
}

#[derive(Clone, Debug, Args)]
pub struct SagaId {
    #[command(flatten)]
    pub reach: Reach,

    /// The saga's id
    #[arg(value_name = "ID")]
    pub id: i64,
}

//! The server that a task talks to: one that runs already, or one started for the task.

use std::path::PathBuf;

use anyhow::Result;

use super::Peer;
use crate::cluster::{Cluster, Ground, Options, Scratch};

/// The options by which a task's user names the server.
#[derive(clap::Args)]
pub struct TargetArgs {
    /// Use a running server instead of starting one.
    #[arg(long)]
    dsn: Option<String>,
    /// Which server to start.
    #[arg(long, value_enum, default_value_t = Peer::Phantom)]
    peer: Peer,
    /// A PhantomDB program to start instead of this workspace's release build.
    #[arg(long)]
    binary: Option<PathBuf>,
    #[command(flatten)]
    shape: Shape,
}

/// The options that make a cluster of the server that is started.
#[derive(clap::Args)]
pub struct Shape {
    /// How many nodes. The connections to several are spread by a proxy.
    #[arg(long, default_value_t = 1)]
    nodes: usize,
    /// The size at which several nodes split a shard, such as 8MiB.
    #[arg(long, value_name = "SIZE")]
    shard_max_bytes: Option<String>,
}

impl Shape {
    pub const ONE: Shape = Shape {
        nodes: 1,
        shard_max_bytes: None,
    };

    #[cfg(feature = "slt")]
    pub fn is_cluster(&self) -> bool {
        self.nodes > 1
    }
}

/// A server to talk to. One that was started is ended, and its data removed, when this is dropped.
pub struct Target {
    dsn: String,
    _started: Option<(Cluster, Scratch)>,
}

impl Target {
    pub async fn open(args: &TargetArgs) -> Result<Target> {
        if let Some(dsn) = &args.dsn {
            return Ok(Target {
                dsn: dsn.clone(),
                _started: None,
            });
        }
        Target::start(args.peer, args.binary.clone(), &args.shape).await
    }

    pub async fn start(peer: Peer, binary: Option<PathBuf>, shape: &Shape) -> Result<Target> {
        let options = Options {
            nodes: shape.nodes,
            network: Ground::Loopback,
            binary,
            peer,
            no_proxy: shape.nodes == 1,
            keep: false,
        };
        let folder = Scratch::open("target", None)?;
        let mut cluster = Cluster::prepare(&options, &folder)?;
        if let Some(size) = &shape.shard_max_bytes {
            for number in cluster.numbers() {
                let arguments = &mut cluster.node_mut(number).place.arguments;
                arguments.extend(["--shard-max-bytes".to_owned(), size.clone()]);
            }
        }
        println!("{}", cluster.version()?);
        cluster.start_all().await?;
        Ok(Target {
            dsn: cluster.client_dsns().remove(0),
            _started: Some((cluster, folder)),
        })
    }

    pub fn dsn(&self) -> &str {
        &self.dsn
    }
}

//! What the loads have in common that run for a profile, not for their figures: those of `training` and `hot_functions`.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;

use super::cluster::{many_hosts, tpcc};
use super::pgbench::{self, At, Mode, Run, Script};
use crate::cluster::{Cluster, Ground, Options};
use crate::peer::Peer;

pub const CLIENTS: u32 = 8;
const WAREHOUSES: i32 = 2;

pub fn three_nodes(binary: &Path) -> Options {
    Options {
        nodes: 3,
        network: Ground::Loopback,
        binary: Some(binary.to_owned()),
        peer: Peer::Phantom,
        no_proxy: true,
        keep: false,
    }
}

pub fn at_all_nodes(cluster: &Cluster) -> At {
    At {
        dsn: many_hosts(&cluster.node_dsns()),
        pids: Vec::from_iter(cluster.numbers().filter_map(|it| cluster.node(it).pid())),
    }
}

/// Runs each script for so many seconds in each mode, with that mode's number of clients.
pub fn play(
    tools: &Path,
    at: &At,
    scripts: impl IntoIterator<Item = Script>,
    modes: [(Mode, u32); 2],
    seconds: u32,
) -> Result<()> {
    for script in scripts {
        for (mode, clients) in modes {
            let run = Run {
                script,
                mode,
                clients,
            };
            pgbench::run(tools, at, run, seconds)?;
        }
    }
    Ok(())
}

pub async fn prepare_tpcc(cluster: &Cluster) -> Result<()> {
    let dsns = cluster.node_dsns();
    tpcc::prepare(&dsns[0], WAREHOUSES, drop).await?;
    tpcc::split(&dsns[0], WAREHOUSES).await?;
    Ok(())
}

pub async fn run_tpcc(cluster: &Cluster, time: Duration) -> Result<()> {
    let (dsns, at) = (cluster.node_dsns(), at_all_nodes(cluster));
    let clients = (CLIENTS, tpcc::Seating::Pooled);
    tpcc::run(&dsns, WAREHOUSES, clients, time, &at).await?;
    Ok(())
}

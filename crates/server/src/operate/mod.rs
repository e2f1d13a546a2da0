//! `phantomdb node`, `cluster` and `saga`: what an operator sees of a cluster and does to it, from a terminal.
//!
//! All but `recover` is SQL on any node: the views and functions of schema `phantom` (`client` reaches a node, and
//! another when that one goes away). `picture` reads the cluster, `draw` prints it, `wait` follows a node that
//! gives away what it has, and `progress` says how long that will take. `workload` is about statements, tables and sessions.

mod abandon;
mod backup;
mod client;
mod draw;
mod picture;
mod progress;
mod recover;
mod sagas;
mod timeline;
mod wait;
pub mod workload;

pub use abandon::AbandonArgs;
pub use backup::{BackupArgs, RestoreArgs, backup, restore};
pub use recover::RecoverArgs;
pub use sagas::saga;

use crate::cli::{ClusterCommand, NodeAction, NodeCommand, Reach};
use crate::client::Settings;
use client::Client;
use std::process::ExitCode;
use wait::Goal;

/// `phantomdb cluster status --check`: something is not as it should be.
const EXIT_UNWELL: u8 = 3;

/// `phantomdb node`.
pub fn node(command: &NodeCommand) -> Result<ExitCode, String> {
    match command {
        NodeCommand::Ls { reach } => run(reach, async |client| {
            print!("{}", draw::nodes(&picture::nodes(client).await?));
            Ok(ExitCode::SUCCESS)
        }),
        NodeCommand::Status { reach, node } => run(reach, async |client| {
            let known = picture::nodes(client).await?;
            let found = known.iter().find(|known| known.id == *node);
            let found = found.ok_or_else(|| format!("node {node} does not exist"))?;
            let (moves, events) = picture::about(client, *node).await?;
            print!("{}", draw::node(found, &moves, &events));
            Ok(ExitCode::SUCCESS)
        }),
        NodeCommand::Drain(action) => act(action, "drain_node", Some(Goal::Drained)),
        NodeCommand::Decommission(action) => act(action, "decommission_node", Some(Goal::Gone)),
        NodeCommand::Check { reach, node } => run(reach, async |client| {
            call(client, &format!("check_decommission({node})")).await?;
            Ok(ExitCode::SUCCESS)
        }),
        NodeCommand::Replace { old, new } => run(&old.reach, async |client| {
            let new = wait::until_joined(client, new, old.node).await?;
            let function = format!("replace_node({}, {new})", old.node);
            order(client, old, &function, Some(Goal::Gone)).await
        }),
        NodeCommand::Abandon(args) => abandon::abandon(args),
        NodeCommand::Cancel { reach, node } => {
            let action = NodeAction {
                reach: reach.clone(),
                node: *node,
                no_wait: true,
            };
            act(&action, "cancel_node", None)
        }
    }
}

/// `phantomdb cluster`.
pub fn cluster(command: &ClusterCommand) -> Result<ExitCode, String> {
    let (reach, check) = match command {
        ClusterCommand::Status { reach, check } => (reach, check),
        ClusterCommand::Recover(args) => return recover::recover(args),
    };
    run(reach, async |client| {
        let cluster = picture::cluster(client).await?;
        print!("{}", draw::cluster(&cluster));
        Ok(match *check && !cluster.complaints().is_empty() {
            true => ExitCode::from(EXIT_UNWELL),
            false => ExitCode::SUCCESS,
        })
    })
}

fn act(action: &NodeAction, function: &str, goal: Option<Goal>) -> Result<ExitCode, String> {
    let function = format!("{function}({})", action.node);
    run(&action.reach, async |client| {
        order(client, action, &function, goal).await
    })
}

/// Says what is wanted of a node, and waits until it is so.
async fn order(
    client: &mut Client,
    action: &NodeAction,
    function: &str,
    goal: Option<Goal>,
) -> Result<ExitCode, String> {
    // So that the client can go on elsewhere when this node sends it away.
    let before = picture::nodes(client).await?;
    client.remember(before.iter().map(|node| node.sql_address.as_str()));
    call(client, function).await?;
    if let Some(goal) = goal.filter(|_| !action.no_wait) {
        wait::until(client, action.node, goal).await?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Calls a function of schema `phantom`, and prints what it says.
async fn call(client: &mut Client, function: &str) -> Result<(), String> {
    let rows = client.query(&format!("SELECT phantom.{function}")).await?;
    let said = rows.into_iter().flatten().flatten().next();
    println!("{}", said.unwrap_or_default());
    Ok(())
}

/// Connects, and does the work in a runtime of its own.
fn run(
    reach: &Reach,
    work: impl AsyncFnOnce(&mut Client) -> Result<ExitCode, String>,
) -> Result<ExitCode, String> {
    runtime()?.block_on(async {
        let mut client = Client::connect(Settings::parse(&reach.url)?).await?;
        work(&mut client).await
    })
}

fn runtime() -> Result<tokio::runtime::Runtime, String> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .map_err(|error| error.to_string())
}

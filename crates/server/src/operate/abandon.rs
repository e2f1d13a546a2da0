//! `phantomdb node abandon`: shows what the loss of nodes comes to, asks, and has the cluster go on without them.

use super::client::Client;
use crate::cli::Reach;
use clap::Args;
use std::process::ExitCode;

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  phantomdb node abandon 4 5 --dry-run
  phantomdb node abandon 4 5

See to it that the nodes stay stopped. All others must run. If it is interrupted, run it again.
If no node takes logins any more, see `phantomdb cluster recover --help`.")]
pub struct AbandonArgs {
    #[command(flatten)]
    reach: Reach,
    /// The numbers of all nodes that are lost
    #[arg(value_name = "NODE", required = true)]
    nodes: Vec<u64>,
    /// Show the shards and tables that are concerned, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not ask
    #[arg(long, conflicts_with = "dry_run")]
    yes: bool,
    /// Let shards of which no replica is left start empty: their rows are lost
    #[arg(long)]
    allow_empty: bool,
}

pub(super) fn abandon(args: &AbandonArgs) -> Result<ExitCode, String> {
    let nodes = Vec::from_iter(args.nodes.iter().map(u64::to_string)).join(",");
    super::run(&args.reach, async |client| {
        call(client, &format!("check_abandon('{{{nodes}}}')")).await?;
        if args.dry_run {
            return Ok(ExitCode::SUCCESS);
        }
        if !args.yes {
            super::recover::confirm("abandon")?;
        }
        println!();
        call(
            client,
            &format!("abandon_nodes('{{{nodes}}}', {})", args.allow_empty),
        )
        .await?;
        Ok(ExitCode::SUCCESS)
    })
}

/// Without a time limit: it waits for silent nodes, and for leases to end.
async fn call(client: &Client, function: &str) -> Result<(), String> {
    let rows = client
        .query_once(&format!("SELECT phantom.{function}"))
        .await?;
    println!(
        "{}",
        String::from_iter(rows.into_iter().flatten().flatten())
    );
    Ok(())
}

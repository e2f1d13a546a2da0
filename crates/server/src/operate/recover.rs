//! `phantomdb cluster recover`: shows what a stopped node's folder has, asks, and has [`node::recovery`] make a cluster of it.

use super::draw::{right, table};
use crate::open_files::{self, Shares};
use crate::start::with_hint;
use clap::Args;
use node::recovery::{self, Condition, Survivor};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use storage::{FjallEngine, FjallOptions};
use types::Timestamp;

const WARNING: &str = "\
This cannot be undone: copy the folder first. The other nodes can never join this one with their data.
If most of them can be started again, do that instead: then nothing is lost.";

const NEXT_STEPS: &str = "\
The folder is now a cluster of one node.
  1. Keep the other old nodes stopped: a majority of them would serve clients as the old cluster.
  2. Start this node as before.
  3. Finish what pg_prepared_xacts shows.
  4. Start new nodes with empty folders and --join, and take a full backup.";

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  phantomdb cluster recover --data /var/lib/phantomdb --dry-run
  phantomdb cluster recover --data /var/lib/phantomdb

Stop the node first, and run this as the user that runs it. If it is interrupted, run it again.")]
pub struct RecoverArgs {
    /// Folder of the node that is left
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// Show what the folder has and what would be lost, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not ask
    #[arg(long, conflicts_with = "dry_run")]
    yes: bool,
    /// Keep each shard as it is, though transactions may then be there in part: only to read rows out
    #[arg(long)]
    inconsistent: bool,
}

pub(super) fn recover(args: &RecoverArgs) -> Result<ExitCode, String> {
    let told = |error| with_hint(&error);
    let engine = open(&args.data)?;
    eprintln!("reading all rows of {}", args.data.display());
    let survivor = Survivor::examine(&engine, args.inconsistent).map_err(told)?;
    let identity = survivor.identity;
    println!(
        "Node {} of cluster {:032x}",
        identity.store, identity.cluster
    );
    println!("{}", shards(&survivor));
    if survivor.is_alone() {
        println!("This node has the only replica of every shard, and needs no recovery: start it.");
        return Ok(ExitCode::SUCCESS);
    }
    let point = survivor.check().map_err(told)?;
    println!("All shards are here.\n{}\n", loss(&survivor, point));
    match survivor.is_interrupted {
        true => println!("This recovery has begun before, and has to be finished."),
        false => println!("{WARNING}"),
    }
    if args.dry_run {
        return Ok(ExitCode::SUCCESS);
    }
    if !args.yes {
        confirm("recover")?;
    }
    let detail = match point {
        Timestamp::MAX => "from this node alone, with --inconsistent".to_owned(),
        _ => format!("from this node alone, as of {}", time(point)),
    };
    let runtime = super::runtime()?;
    let _inside = runtime.enter();
    let env = crate::env::real();
    let now = Timestamp::from_millis(u64::try_from(env.clock.wall_micros() / 1000).unwrap_or(0));
    recovery::recover(&engine, &survivor, &*env.rng, now, &detail)
        .map_err(|error| format!("{error}\nHint: Remove the cause, and run this command again."))?;
    println!("\n{NEXT_STEPS}");
    Ok(ExitCode::SUCCESS)
}

fn open(folder: &Path) -> Result<FjallEngine, String> {
    if !FjallEngine::is_in(folder) {
        return Err(format!(
            "{} is no data folder, or cannot be read",
            folder.display()
        ));
    }
    open_files::raise_limit();
    let options = FjallOptions {
        open_tables: Shares::of_process().tables,
        ..FjallOptions::default()
    };
    FjallEngine::open(folder, options).map_err(|error| match error {
        storage::Error::Locked(_) => format!("{error}\nHint: Stop the node first."),
        _ => error.to_string(),
    })
}

fn shards(survivor: &Survivor) -> String {
    let mut table = table(&[
        "shard",
        "nodes",
        "here",
        "keys",
        "last written",
        "keys undone",
    ]);
    for found in &survivor.shards {
        let replicas = found.descriptor.replicas.iter();
        let nodes: Vec<String> = replicas.map(|it| it.store.to_string()).collect();
        let here = match found.condition {
            Condition::Whole(_) => "whole",
            Condition::PartlyCopied => "partly copied",
            Condition::Damaged => "damaged",
            Condition::Missing => "missing",
        };
        let mut row = vec![
            found.descriptor.id.0.to_string(),
            nodes.join(", "),
            here.to_owned(),
        ];
        if let Some(it) = found.tally() {
            row.extend([
                it.keys.to_string(),
                time(it.newest),
                it.later_keys.to_string(),
            ]);
        }
        table.add_row(row);
    }
    right(&mut table, &[0, 3, 5]);
    table.to_string()
}

fn loss(survivor: &Survivor, point: Timestamp) -> String {
    if point == Timestamp::MAX {
        return "Each stays as it is, and commits that it has not applied are lost. Transactions may be there in part,\n\
                and indexes and constraints may be wrong: dump the data, and load it into a new cluster."
            .to_owned();
    }
    let mut text = format!(
        "The data will be as it was at {}.\nAll later transactions are lost, also those that clients saw committed.",
        time(point)
    );
    if survivor.later_keys() > 0 {
        let millis = survivor.newest().millis().saturating_sub(point.millis());
        text += &format!(
            "\nOf the following {:.3} s this node may have only a part, which is undone (rows and index entries: {}).",
            millis as f64 / 1000.0,
            survivor.later_keys()
        );
    }
    text
}

pub(super) fn confirm(word: &str) -> Result<(), String> {
    eprint!("Type \"{word}\" to go on: ");
    let mut answer = String::new();
    match std::io::stdin().read_line(&mut answer) {
        Ok(_) if answer.trim() == word => Ok(()),
        _ => Err("not confirmed: nothing was changed".to_owned()),
    }
}

fn time(at: Timestamp) -> String {
    match chrono::DateTime::from_timestamp_millis(at.millis().cast_signed()) {
        Some(time) if at > Timestamp::ZERO => time.to_string(),
        _ => "-".to_owned(),
    }
}

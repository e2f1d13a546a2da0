//! `phantomdb simulate`: the command line of [`cluster_model`].

use clap::Args;
use cluster_model::{BalanceStrategy, Change, Event, Observer, Outcome, Phase, Sample, Scenario};
use comfy_table::{Table, presets};
use indicatif::{ProgressBar, ProgressStyle};
use std::fs;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;
use types::words::counted;

/// Steps of the progress bar, which shows how much of the minimum has been copied.
const BAR_STEPS: u64 = 1000;

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  phantomdb simulate --nodes 1000 --shards 1000000 --add-nodes 100
  phantomdb simulate --nodes 60 --zones 4 --lose-zone 2 --svg zone.svg
  phantomdb simulate --add-nodes 6 --strategy hash
  phantomdb simulate scenario.toml

Options win over the file, and their events happen at the start. The command fails if the outcome is not
what the file expects. docs/rebalancing.md lists the keys of a file.")]
pub struct SimulateArgs {
    /// A scenario (TOML): machines, load, events, scaling policies, the expected outcome
    #[arg(value_name = "FILE")]
    scenario: Option<PathBuf>,

    /// Nodes at the start [default: 30]
    #[arg(long, value_name = "N")]
    nodes: Option<usize>,

    /// [default: 3000]
    #[arg(long, value_name = "N")]
    shards: Option<usize>,

    /// [default: 3]
    #[arg(long, value_name = "N")]
    zones: Option<usize>,

    /// How shards are shared out: load, even or hash [default: load]
    #[arg(long, value_name = "NAME")]
    strategy: Option<BalanceStrategy>,

    /// The exponent of Zipf's law for the loads of shards; 0: they are alike [default: 0.5]
    #[arg(long, value_name = "X")]
    skew: Option<f64>,

    /// Another one gives other shards and other noise [default: 1]
    #[arg(long, value_name = "N")]
    seed: Option<u64>,

    /// Add so many nodes
    #[arg(long, value_name = "N")]
    add_nodes: Option<usize>,

    /// Decommission so many nodes
    #[arg(long, value_name = "N")]
    remove_nodes: Option<usize>,

    /// Lose so many nodes for good
    #[arg(long, value_name = "N")]
    lose_nodes: Option<usize>,

    /// Lose this zone for good; zones count from 1
    #[arg(long, value_name = "ZONE")]
    lose_zone: Option<usize>,

    /// Draw the run into this file
    #[arg(long, value_name = "FILE")]
    svg: Option<PathBuf>,
}

impl SimulateArgs {
    fn scenario(&self) -> Result<Scenario, String> {
        let mut scenario = match &self.scenario {
            Some(path) => fs::read_to_string(path)
                .map_err(|error| error.to_string())
                .and_then(|text| Scenario::parse(&text))
                .map_err(|error| format!("{}: {error}", path.display()))?,
            None => Scenario::default(),
        };
        scenario.nodes = self.nodes.unwrap_or(scenario.nodes);
        scenario.shards = self.shards.unwrap_or(scenario.shards);
        scenario.zones = self.zones.unwrap_or(scenario.zones);
        scenario.strategy = self.strategy.unwrap_or(scenario.strategy);
        scenario.skew = self.skew.unwrap_or(scenario.skew);
        scenario.seed = self.seed.unwrap_or(scenario.seed);
        let changes = [
            self.lose_zone.map(Change::LoseZone),
            self.lose_nodes.map(Change::LoseNodes),
            self.remove_nodes.map(Change::RemoveNodes),
            self.add_nodes.map(Change::AddNodes),
        ];
        let events = changes.into_iter().flatten();
        scenario
            .events
            .extend(events.map(|change| Event { at: 0, change }));
        Ok(scenario)
    }
}

pub fn run(args: &SimulateArgs) -> Result<ExitCode, String> {
    let scenario = args.scenario()?;
    let bar = ProgressBar::new(BAR_STEPS);
    if let Ok(style) = ProgressStyle::with_template("{bar:30} {wide_msg}") {
        bar.set_style(style);
    }
    bar.set_message("placing the shards");
    let began = Instant::now();
    let mut progress = Progress { bar, began };
    let outcome = cluster_model::run(&scenario, &mut progress);
    progress.bar.finish_and_clear();
    let outcome = outcome?;

    let mut table = Table::new();
    table.load_preset(presets::UTF8_FULL_CONDENSED);
    table.set_header(Outcome::HEADER).add_rows(outcome.rows());
    println!("{table}");
    if outcome.short_shards > 0 {
        let shards = counted(outcome.short_shards, "shard lacks", "shards lack");
        println!("{shards} a copy at the end");
    }
    let failures = outcome.failures(&scenario.expect);
    for failure in &failures {
        eprintln!("not as expected: {failure}");
    }
    println!("{}", outcome.summary());
    if let Some(path) = &args.svg {
        let written = fs::write(path, cluster_model::svg(&outcome)?);
        written.map_err(|error| format!("{}: {error}", path.display()))?;
    }
    Ok(match failures.is_empty() {
        true => ExitCode::SUCCESS,
        false => ExitCode::FAILURE,
    })
}

struct Progress {
    bar: ProgressBar,
    began: Instant,
}

impl Observer for Progress {
    fn monotonic_nanos(&self) -> u64 {
        self.began.elapsed().as_nanos() as u64
    }

    fn round(&mut self, phase: &Phase, sample: &Sample) {
        let (done, state) = match phase.balanced {
            Some(_) => (1.0, "balanced"),
            None => (phase.moved_bytes / phase.minimum_bytes.max(1.0), "moving"),
        };
        self.bar
            .set_position((done.min(1.0) * BAR_STEPS as f64) as u64);
        let (second, event) = (sample.second, &phase.event);
        self.bar
            .set_message(format!("{second} s, {state}: {event}"));
    }
}

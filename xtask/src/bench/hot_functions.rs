//! Makes the list by which `crates/server/build.rs` orders the program's functions (decision 75).
//!
//! Loads of small statements run under `perf`, the simplest first. A function stands with the first load that has used it, so that each
//! load's code lies in a few short stretches.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};

use super::pgbench::{self, At, Mode, Script};
use super::profiled::{self, CLIENTS};
use super::shop;
use crate::cluster::{Cluster, Scratch};
use crate::peer::{Server, phantom_program, postgres_program, tied_to_this_task, workspace_folder};

const LIST: &str = "crates/server/hot_functions.txt";
const HEADER: &str = "# Made by `cargo xtask hot-functions`, for build.rs.\n";
const SAMPLES_A_SECOND: &str = "15000";
/// A function with fewer samples in a load does not run for each statement.
const LEAST_SAMPLES: u32 = 3;
/// If the other instances of a generic function have more code, the one that runs is named with its hash.
const MOST_BYTES_OF_OTHERS: u64 = 2 << 10;
/// Of each run of pgbench, but for the shop's many queries.
const SECONDS: u32 = 3;
const TPCC_TIME: Duration = Duration::from_secs(15);
const MODES: [(Mode, u32); 2] = [(Mode::Prepared, 1), (Mode::Simple, CLIENTS)];

#[derive(clap::Args)]
#[command(
    after_help = "Needs Linux on x86-64, perf and nm. Run it after a change of the version, the compiler or the dependencies,\n\
    or when many functions have new names; then build again."
)]
pub struct Args {
    /// A release build to start instead of this workspace's.
    #[arg(long)]
    binary: Option<PathBuf>,
}

/// Writes the list.
pub async fn run(args: Args) -> Result<bool> {
    let program = phantom_program(args.binary.as_deref())?;
    let (tools, scratch) = (postgres_program()?, Scratch::open("hot-functions", None)?);
    let mut list = List {
        functions: Functions::parse(&output(Command::new("nm").arg("-S").arg(program.path()))?),
        samples: scratch.path().join("samples"),
        names: BTreeSet::new(),
        text: HEADER.to_owned(),
    };
    let mut server = Server::start(&program, &scratch.path().join("single")).await?;
    let (tools, single) = (tools.path(), At::of(&server));
    let queries = |writes| {
        let all = shop::queries(shop::SIZES[0]);
        all.filter(move |it| it.writes() == writes)
            .map(Script::Shop)
    };
    pgbench::prepare(tools, &single.dsn)?;
    shop::fill(&single.dsn, shop::SIZES[0].0).await?;
    let load = play(tools, &single, [Script::SelectOnly], SECONDS);
    list.add("reads by key", &single, load).await?;
    let load = play(tools, &single, queries(true).chain([Script::TpcB]), SECONDS);
    list.add("writes", &single, load).await?;
    let load = play(tools, &single, queries(false), 1);
    list.add("queries", &single, load).await?;
    server.stop()?;

    let cluster = Cluster::start(&profiled::three_nodes(program.path()), &scratch).await?;
    let all = profiled::at_all_nodes(&cluster);
    pgbench::prepare(tools, &all.dsn)?;
    let load = play(tools, &all, [Script::SelectOnly, Script::TpcB], SECONDS);
    list.add("three nodes", &all, load).await?;
    profiled::prepare_tpcc(&cluster).await?;
    let load = profiled::run_tpcc(&cluster, TPCC_TIME);
    list.add("several shards", &all, load).await?;

    std::fs::write(workspace_folder().join(LIST), list.text)?;
    println!("written: {LIST}");
    Ok(true)
}

/// A future, so that it begins only under `perf`.
async fn play(
    tools: &Path,
    at: &At,
    scripts: impl IntoIterator<Item = Script>,
    seconds: u32,
) -> Result<()> {
    profiled::play(tools, at, scripts, MODES, seconds)
}

struct List {
    functions: Functions,
    /// perf's file.
    samples: PathBuf,
    names: BTreeSet<String>,
    text: String,
}

impl List {
    /// Runs a load, and adds the functions that no earlier one has used.
    async fn add<T>(
        &mut self,
        title: &str,
        at: &At,
        load: impl Future<Output = Result<T>>,
    ) -> Result<()> {
        let pids = Vec::from_iter(at.pids.iter().map(u32::to_string)).join(",");
        let mut perf = tied_to_this_task(Path::new("perf"), "KILL")
            .args([
                "record",
                "--quiet",
                "--no-buildid",
                "-F",
                SAMPLES_A_SECOND,
                "-p",
                &pids,
                "-o",
            ])
            .arg(&self.samples)
            .spawn()?;
        let loaded = load.await;
        kill_process(Pid::from_child(&perf), Signal::INT)?;
        perf.wait()?;
        loaded?;
        let script = ["script", "--no-demangle", "-F", "ip,sym", "-i"];
        let samples = output(Command::new("perf").args(script).arg(&self.samples))?;
        let mut names = self.functions.hot(&samples);
        ensure!(
            !names.is_empty(),
            "perf has seen no function of the program: is it stripped?"
        );
        names.retain(|it| self.names.insert((*it).to_owned()));
        println!("{title}: {} functions", names.len());
        self.text.extend(["\n# ", title, "\n"]);
        self.text
            .extend(names.into_iter().flat_map(|it| [it, "\n"]));
        Ok(())
    }
}

/// Bytes of code, by symbols and by their [`path`]s.
#[derive(Default)]
struct Functions {
    symbols: BTreeMap<String, u64>,
    paths: BTreeMap<String, u64>,
}

impl Functions {
    /// From what `nm -S` prints.
    fn parse(table: &str) -> Functions {
        let mut all = Functions::default();
        for line in table.lines() {
            if let [_, bytes, "t" | "T", symbol] = Vec::from_iter(line.split(' '))[..]
                && let Ok(bytes) = u64::from_str_radix(bytes, 16)
            {
                all.symbols.insert(symbol.to_owned(), bytes);
                *all.paths.entry(path(symbol).to_owned()).or_default() += bytes;
            }
        }
        all
    }

    /// The names for the list. Each line of `samples` ends with a symbol.
    fn hot<'s>(&self, samples: &'s str) -> BTreeSet<&'s str> {
        let mut counts = BTreeMap::<&str, u32>::new();
        for symbol in samples
            .lines()
            .filter_map(|it| it.split_whitespace().last())
        {
            *counts.entry(symbol).or_default() += 1;
        }
        counts.retain(|_, count| *count >= LEAST_SAMPLES);
        let name = |symbol: &'s str| {
            let others = self.paths.get(path(symbol))? - self.symbols.get(symbol)?;
            Some(match others > MOST_BYTES_OF_OTHERS {
                true => instance(symbol),
                false => path(symbol),
            })
        };
        counts.into_keys().filter_map(name).collect()
    }
}

/// Without the number that changes with each edit of its crate.
fn instance(symbol: &str) -> &str {
    symbol.split_once(".llvm.").map_or(symbol, |(name, _)| name)
}

/// Also without the hash, which changes with the versions of crates and compiler.
fn path(symbol: &str) -> &str {
    let name = instance(symbol);
    let hashless = name.get(..name.len().saturating_sub("0123456789abcdefE".len()));
    hashless.filter(|it| it.ends_with("17h")).unwrap_or(name)
}

fn output(command: &mut Command) -> Result<String> {
    let output = command.stderr(Stdio::inherit()).output();
    let output = output.with_context(|| format!("cannot run {command:?} (is it installed?)"))?;
    ensure!(output.status.success(), "{command:?} has failed");
    Ok(String::from_utf8(output.stdout)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_keeps_its_hash_only_where_it_would_bring_much_other_code() {
        let functions = Functions::parse(
            "10 9000 t _ZN4only17h0000000000000001E.llvm.7\n\
             20 0010 t _ZN4many17h0000000000000002E.llvm.8\n\
             30 9000 t _ZN4many17h0000000000000003E\n\
             40 0010 T mi_free\n\
             50 0010 T seldom",
        );
        let often = "10 _ZN4only17h0000000000000001E.llvm.7\n20 _ZN4many17h0000000000000002E.llvm.8\n\
            40 mi_free\nff of_the_kernel\n";
        let samples = often.repeat(LEAST_SAMPLES as usize) + "50 seldom";
        assert_eq!(
            Vec::from_iter(functions.hot(&samples)),
            ["_ZN4many17h0000000000000002E", "_ZN4only17h", "mi_free"]
        );
    }
}

//! Sagas of five SQL steps beside the same chain of jobs in Procrastinate over PostgreSQL, and what sagas cost while they sleep.
//!
//! `xtask/clients/saga_bench.py` drives both sides in the same way. Procrastinate's steps run at least once, ours exactly once.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use super::REST;
use super::result::median;
use crate::clients::Scratch;
use crate::idle::rss_mib;
use crate::peer::{
    Peer, Server, cache_folder, connect, cpu_seconds, readable_by_all, within, workspace_folder,
};
use crate::{progress, report};

/// Sagas a second, in Procrastinate's.
const LEAST_RATIO: f64 = 2.0;
const SLEEPERS: u32 = 100_000;
/// What they may cost together, in percent of a core, and each in bytes.
const MOST_CPU_PERCENT: f64 = 1.0;
const MOST_BYTES: f64 = 1024.0;
/// For flushes and compactions after a start, and then for the measurement.
const SETTLING: Duration = Duration::from_secs(15);
const WATCHING: Duration = Duration::from_secs(20);
const ROUND_LIMIT: Duration = Duration::from_secs(600);

#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  cargo xtask bench sagas\n  cargo xtask bench sagas --rounds 5 --sagas 5000"
)]
pub struct Args {
    /// How often each side runs.
    #[arg(long, default_value_t = 3)]
    rounds: u32,
    /// Sagas that start at once.
    #[arg(long, default_value_t = 2000)]
    sagas: u32,
    /// A PhantomDB program to start instead of this workspace's release build.
    #[arg(long)]
    binary: Option<PathBuf>,
}

/// Measures; true if all figures are within their limits.
pub async fn run(args: Args) -> Result<bool> {
    let scratch = Scratch::open(true)?;
    let python = scratch.python_with_procrastinate()?;
    let folder = TempDir::new_in(cache_folder()?)?;
    readable_by_all(folder.path())?;
    let program = Peer::Phantom.program(args.binary.as_deref())?;
    let mut postgres = Server::start(
        &Peer::Postgres.program(None)?,
        &folder.path().join("postgres"),
    )
    .await?;
    let mut phantom = Server::start(&program, &folder.path().join("phantom")).await?;
    let sides = [
        ("procrastinate", postgres.dsn()),
        ("phantom", phantom.dsn()),
    ];
    let mut samples = [Vec::new(), Vec::new()];
    let bar = progress::bar(u64::from(args.rounds) * 2, "sagas");
    for _ in 0..args.rounds {
        for ((side, dsn), samples) in sides.iter().zip(&mut samples) {
            tokio::time::sleep(REST).await;
            samples.push(round(&python, side, dsn, args.sagas)?);
            bar.inc(1);
        }
    }
    bar.finish_and_clear();
    postgres.stop()?;
    phantom.stop()?;
    let [theirs, ours] = samples.map(|samples| {
        [0, 1].map(|at| {
            let values: Vec<f64> = samples.iter().map(|sample| sample[at]).collect();
            median(&values).unwrap_or(f64::NAN)
        })
    });
    let ratios = [ours[0] / theirs[0], theirs[1] / ours[1]];
    let mut table = report::table(&["", "PostgreSQL + Procrastinate", "PhantomDB", "ratio"]);
    for (at, name) in ["sagas a second", "one alone, ms"].into_iter().enumerate() {
        let figures = [theirs[at], ours[at], ratios[at]].map(|figure| format!("{figure:.1}"));
        table.add_row([name.to_owned()].into_iter().chain(figures));
    }
    println!("{table}\nthe floor of the rate is {LEAST_RATIO}");

    let (cpu_percent, bytes) =
        sleepers(Server::start(&program, &folder.path().join("sleepers")).await?).await?;
    println!(
        "{SLEEPERS} sleeping sagas: {cpu_percent:.2} % of a core (limit {MOST_CPU_PERCENT}), {bytes:.0} bytes of memory each (limit {MOST_BYTES})"
    );
    Ok(ratios[0] >= LEAST_RATIO && cpu_percent < MOST_CPU_PERCENT && bytes < MOST_BYTES)
}

/// Sagas a second, and the milliseconds of one alone.
fn round(python: &Path, side: &str, dsn: &str, sagas: u32) -> Result<[f64; 2]> {
    let mut command = within(ROUND_LIMIT, python);
    command.arg(workspace_folder().join("xtask/clients/saga_bench.py"));
    let output = command.args([side, dsn, &sagas.to_string()]).output()?;
    ensure!(
        output.status.success(),
        "{side}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    let text = String::from_utf8(output.stdout)?;
    let (rate, millis) = text.trim().split_once(' ').context("two figures")?;
    Ok([rate.parse()?, millis.parse()?])
}

/// The whole node's CPU in percent of a core, and the bytes by which it has grown for each saga.
async fn sleepers(mut server: Server) -> Result<(f64, f64)> {
    let session = connect(&server.dsn()).await?;
    let define =
        r#"SELECT phantom.define_saga('nap', '{"steps": [{"name": "nap", "sleep": "1d"}]}')"#;
    let start = |count: u32| {
        format!("SELECT count(phantom.start_saga('nap')) FROM generate_series(1, {count})")
    };
    session
        .batch_execute(&format!("{define}; {}", start(1000)))
        .await?;
    let before_mib = rss_mib(&[server.pid()])?;
    for _ in 0..SLEEPERS / 1000 {
        session.batch_execute(&start(1000)).await?;
    }
    progress::wait("settling", SETTLING).await;
    let before_seconds = cpu_seconds(server.pid())?;
    progress::wait("sleeping", WATCHING).await;
    let seconds = cpu_seconds(server.pid())? - before_seconds;
    let grown_mib = rss_mib(&[server.pid()])? - before_mib;
    server.stop()?;
    Ok((
        seconds / WATCHING.as_secs_f64() * 100.0,
        grown_mib * f64::from(1 << 20) / f64::from(SLEEPERS),
    ))
}

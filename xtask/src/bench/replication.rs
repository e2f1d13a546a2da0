//! A stream between two clusters beside PostgreSQL's logical replication between two servers, at a fixed rate of changed rows.
//!
//! Each program takes the same load twice: at a server that replicates nothing, and at a source. What its servers compute more
//! in the second case is the cost of replication, with all that it adds to the clients' own writes. Another table of the source would
//! not do for the first: PostgreSQL decodes the changes of all tables, published or not.
//!
//! Lag is the time from the commit of a marker at the source until a reader at the target sees it.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::future::{try_join, try_join_all};
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use tempfile::TempDir;

use super::REST;
use super::result::median;
use crate::peer::{
    Peer, Place, Program, Server, cache_folder, connect, cpu_seconds, readable_by_all,
};
use crate::{progress, report};

/// Our CPU for a change, in PostgreSQL's; and our lag.
const MOST_RATIO: f64 = 1.0;
const MOST_LAG: Duration = Duration::from_secs(1);
/// The share of the wanted rate below which a round says nothing.
const LEAST_RATE: f64 = 0.95;
const ROWS: i32 = 100_000;
const CREATE: &str =
    "CREATE TABLE shared (id int PRIMARY KEY, amount bigint, changed timestamptz, note text)";
/// Each waits for the disk at every commit: fewer do not reach the rate.
const CLIENTS: u32 = 32;
/// Between two markers, and between two looks for one.
const MARK_EVERY: Duration = Duration::from_millis(230);
const LOOK_EVERY: Duration = Duration::from_millis(20);
const PATIENCE: Duration = Duration::from_secs(300);

#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  cargo xtask bench replication\n  cargo xtask bench replication --rows-per-commit 10 --direction both"
)]
pub struct Args {
    /// How often each side runs.
    #[arg(long, default_value_t = 3)]
    rounds: u32,
    /// How long each load lasts.
    #[arg(long, default_value_t = 10)]
    seconds: u32,
    /// Changed rows a second.
    #[arg(long, default_value_t = 5000)]
    rate: u32,
    /// Rows that each transaction updates.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(i32).range(1..=1000))]
    rows_per_commit: i32,
    /// Of our stream; PostgreSQL's has one direction.
    #[arg(long, default_value = "pull", value_parser = ["pull", "both"])]
    direction: String,
    /// A PhantomDB program to start instead of this workspace's release build.
    #[arg(long)]
    binary: Option<PathBuf>,
}

/// The places of one program's servers in [`Servers`].
const SOURCE: usize = 0;
const TARGET: usize = 1;
const ALONE: usize = 2;

struct Servers([Server; 3]);

/// One load.
struct Cost {
    rate: f64,
    /// Of the servers that clients write at and of the target, for each change.
    cpu_micros: [f64; 2],
    lags_micros: Vec<u64>,
}

/// Measures; true if both figures are within their limits.
pub async fn run(args: Args) -> Result<bool> {
    let folder = TempDir::new_in(cache_folder()?)?;
    readable_by_all(folder.path())?;
    let programs = [
        Peer::Postgres.program(None)?,
        Peer::Phantom.program(args.binary.as_deref())?,
    ];
    let mut sides = Vec::new();
    for program in &programs {
        sides.push(Servers::start(program, folder.path(), &args).await?);
    }
    let mut samples = [Vec::new(), Vec::new()];
    let bar = progress::bar(u64::from(args.rounds) * 2, "replication");
    for _ in 0..args.rounds {
        for (side, samples) in sides.iter().zip(&mut samples) {
            let (alone, shared) = (
                side.load(ALONE, &args).await?,
                side.load(SOURCE, &args).await?,
            );
            let [source, target] = [0, 1].map(|at| shared.cpu_micros[at] - alone.cpu_micros[at]);
            let [usual, longest] =
                [0.5, 1.0].map(|it| report::percentile(&shared.lags_micros, it) as f64 / 1000.0);
            samples.push([
                shared.rate,
                usual,
                longest,
                alone.cpu_micros[0],
                source,
                target,
                source + target,
            ]);
            bar.inc(1);
        }
    }
    bar.finish_and_clear();
    sides
        .iter_mut()
        .flat_map(|it| it.0.iter_mut().rev())
        .try_for_each(Server::stop)?;

    let names = [
        "changes a second",
        "median lag, ms",
        "longest lag, ms",
        "CPU of a change without replication, µs",
        "more at the source, µs",
        "more at the target, µs",
        "CPU of replication for a change, µs",
    ];
    let [theirs, ours]: [[f64; 7]; 2] = samples.map(|samples| {
        std::array::from_fn(|at| {
            median(&Vec::from_iter(samples.iter().map(|it| it[at]))).unwrap_or(f64::NAN)
        })
    });
    let mut table = report::table(&["", "PostgreSQL", "PhantomDB"]);
    for (at, name) in names.into_iter().enumerate() {
        table.add_row([
            name.to_owned(),
            format!("{:.1}", theirs[at]),
            format!("{:.1}", ours[at]),
        ]);
    }
    let ratio = ours[6] / theirs[6];
    println!(
        "{table}\nCPU in PostgreSQL's: {ratio:.2} (limit {MOST_RATIO}); the limit of lag is {MOST_LAG:?}"
    );
    Ok(ratio <= MOST_RATIO
        && ours[2] < MOST_LAG.as_millis() as f64
        && ours[0] >= LEAST_RATE * f64::from(args.rate))
}

impl Servers {
    async fn start(program: &Program, folder: &Path, args: &Args) -> Result<Servers> {
        let is_ours = program.peer() == Peer::Phantom;
        let spawn = |role| {
            let mut place = Place::loopback()?;
            place
                .arguments
                .extend((!is_ours).then(|| "--wal_level=logical".to_owned()));
            Server::spawn_at(
                program,
                &folder.join(format!("{}-{role}", program.peer().user())),
                &place,
            )
        };
        let mut servers = [spawn("source")?, spawn("target")?, spawn("alone")?];
        try_join_all(servers.iter_mut().map(Server::wait_ready)).await?;
        let rows = format!(
            "INSERT INTO shared SELECT g, 0, now(), repeat('x', 60) FROM generate_series(0, {ROWS}) g"
        );
        for (place, server) in servers.iter().enumerate() {
            let session = connect(&server.dsn()).await?;
            session.batch_execute(CREATE).await?;
            if place != TARGET {
                session.batch_execute(&rows).await?;
            }
        }
        let url = servers[SOURCE].dsn();
        let (source, target) = try_join(connect(&url), connect(&servers[TARGET].dsn())).await?;
        if is_ours {
            let replicate = "SELECT phantom.replicate($1, '{shared}', $2)";
            target.execute(replicate, &[&url, &args.direction]).await?;
        } else {
            source
                .batch_execute("CREATE PUBLICATION p FOR TABLE shared")
                .await?;
            target
                .batch_execute(&format!(
                    "CREATE SUBSCRIPTION s CONNECTION '{url}' PUBLICATION p"
                ))
                .await?;
        }
        let servers = Servers(servers);
        servers.lags(Duration::ZERO).await?;
        Ok(servers)
    }

    /// Markers are sent under both loads, so what they cost is no part of the difference.
    async fn load(&self, place: usize, args: &Args) -> Result<Cost> {
        tokio::time::sleep(REST).await;
        let cpu = || {
            let [source, target, alone] = self.0.each_ref().map(|it| cpu_seconds(it.pid()));
            anyhow::Ok([source? + alone?, target?])
        };
        let (before, time, dsn) = (
            cpu()?,
            Duration::from_secs(args.seconds.into()),
            self.0[place].dsn(),
        );
        let clients = try_join_all((0..CLIENTS).map(|number| write(&dsn, number, args)));
        let (changes, lags_micros) = try_join(clients, self.lags(time)).await?;
        tokio::time::sleep(REST).await;
        let (after, changes) = (cpu()?, changes.iter().sum::<u64>() as f64);
        Ok(Cost {
            rate: changes / time.as_secs_f64(),
            cpu_micros: [0, 1].map(|at| (after[at] - before[at]) * 1e6 / changes),
            lags_micros,
        })
    }

    /// Sends markers for so long, and one more.
    async fn lags(&self, time: Duration) -> Result<Vec<u64>> {
        let (source, target) = try_join(
            connect(&self.0[SOURCE].dsn()),
            connect(&self.0[TARGET].dsn()),
        )
        .await?;
        let look = target
            .prepare("SELECT 1 FROM shared WHERE id = 0 AND amount = $1")
            .await?;
        let (began, mut lags) = (Instant::now(), Vec::new());
        loop {
            let is_last = began.elapsed() >= time;
            let mark = source.query_one(
                "UPDATE shared SET amount = amount + 1 WHERE id = 0 RETURNING amount",
                &[],
            );
            let (mark, sent): (i64, _) = (mark.await?.get(0), Instant::now());
            while target.query(&look, &[&mark]).await?.is_empty() {
                ensure!(
                    sent.elapsed() < PATIENCE,
                    "a change has not arrived after {PATIENCE:?}"
                );
                tokio::time::sleep(LOOK_EVERY).await;
            }
            lags.push(sent.elapsed().as_micros() as u64);
            if is_last {
                return Ok(lags);
            }
            tokio::time::sleep(MARK_EVERY.saturating_sub(sent.elapsed())).await;
        }
    }
}

/// One client's share of the rate. Returns the rows that it has changed.
async fn write(dsn: &str, number: u32, args: &Args) -> Result<u64> {
    let (session, rows) = (connect(dsn).await?, args.rows_per_commit);
    let condition = if rows == 1 {
        "= $1".to_owned()
    } else {
        format!("BETWEEN $1 AND $1 + {}", rows - 1)
    };
    let update =
        format!("UPDATE shared SET amount = amount + 1, changed = now() WHERE id {condition}");
    let update = session.prepare(&update).await?;
    let period =
        Duration::from_secs_f64(f64::from(CLIENTS) * f64::from(rows) / f64::from(args.rate));
    let (began, mut dice, mut changes) = (Instant::now(), SmallRng::from_os_rng(), 0);
    let mut ticks = tokio::time::interval_at((began + period * number / CLIENTS).into(), period);
    while began.elapsed().as_secs() < args.seconds.into() {
        ticks.tick().await;
        changes += session
            .execute(&update, &[&dice.random_range(1..=ROWS - rows)])
            .await?;
    }
    Ok(changes)
}

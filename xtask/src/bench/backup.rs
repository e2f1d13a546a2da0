//! A backup into a folder beside `pg_dump -Fd -j2` and `pg_basebackup`, and what it costs point reads meanwhile.
//!
//! Both servers have the same two tables, so that both of `pg_dump`'s processes have work. All three ways sync what they write.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::future::{try_join, try_join_all};
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use tempfile::TempDir;

use super::REST;
use super::result::median;
use crate::peer::{Peer, Server, cache_folder, connect, quietly, readable_by_all};
use crate::{progress, report};

/// The share of their rate that point reads may lose.
const MOST_SLOWDOWN: f64 = 0.10;
const TABLES: [&str; 2] = ["events_a", "events_b"];
/// Of a row, about.
const ROW_BYTES: i64 = 256;
const BATCH_ROWS: i64 = 50_000;
/// How long the reads are counted without a backup.
const QUIET: Duration = Duration::from_secs(5);

#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  cargo xtask bench backup\n  cargo xtask bench backup --mib 10240 --rounds 1"
)]
pub struct Args {
    /// The size of the rows. The disk needs about five times as much.
    #[arg(long, default_value_t = 1024, value_parser = clap::value_parser!(i64).range(1..=1 << 20))]
    mib: i64,
    /// How often each way runs.
    #[arg(long, default_value_t = 3)]
    rounds: u32,
    /// Sessions that read rows by key without a pause.
    #[arg(long, default_value_t = 8)]
    clients: u64,
    /// The option `rate` of the backup that runs beside the reads.
    #[arg(long)]
    rate: Option<String>,
    /// A PhantomDB program to start instead of this workspace's release build.
    #[arg(long)]
    binary: Option<PathBuf>,
}

/// Measures; true if the backup is faster than `pg_dump`, and the reads keep their rate.
pub async fn run(args: Args) -> Result<bool> {
    let folder = TempDir::new_in(cache_folder()?)?;
    readable_by_all(folder.path())?;
    let programs = [
        Peer::Postgres.program(None)?,
        Peer::Phantom.program(args.binary.as_deref())?,
    ];
    let mut postgres = Server::start(&programs[0], &folder.path().join("postgres")).await?;
    let mut phantom = Server::start(&programs[1], &folder.path().join("phantom")).await?;
    let rows = (args.mib << 20) / ROW_BYTES / TABLES.len() as i64;
    fill(&postgres, rows).await?;
    fill(&phantom, rows).await?;

    let (out, session) = (folder.path().join("out"), connect(&phantom.dsn()).await?);
    let location = format!("'file://{}'", out.display());
    let backup = format!("BACKUP TO {location}");
    let beside = (args.rate.as_ref()).map_or(backup.clone(), |it| {
        format!("{backup} WITH (rate = '{it}')")
    });
    let tool = |name: &str, arguments: &[&str]| {
        let mut command = Command::new(programs[0].path().join(name));
        quietly(
            command
                .args(["-d", &postgres.dsn()])
                .args(arguments)
                .arg(&out),
        )
    };
    let names = [
        "pg_dump -Fd -j2",
        "pg_basebackup",
        "BACKUP",
        "BACKUP beside reads",
    ];
    let mut samples = names.map(|_| Vec::new());
    let mut rates = Vec::new();
    let bar = progress::bar(u64::from(args.rounds) * names.len() as u64, "backup");
    for _ in 0..args.rounds {
        let quiet = async {
            tokio::time::sleep(QUIET).await;
            Ok(())
        };
        let alone = reads_during(&phantom, rows, args.clients, quiet).await?;
        for (way, samples) in samples.iter_mut().enumerate() {
            tokio::time::sleep(REST).await;
            let began = Instant::now();
            match way {
                0 => tool("pg_dump", &["-Fd", "-j2", "-f"])?,
                1 => tool("pg_basebackup", &["--checkpoint=fast", "-D"])?,
                2 => session.batch_execute(&backup).await?,
                _ => {
                    let work = async { Ok(session.batch_execute(&beside).await?) };
                    rates.push([
                        alone,
                        reads_during(&phantom, rows, args.clients, work).await?,
                    ]);
                }
            }
            let seconds = began.elapsed().as_secs_f64();
            samples.push([seconds, bytes_of(&out)? as f64 / f64::from(1 << 20)]);
            fs::remove_dir_all(&out)?;
            bar.inc(1);
        }
    }
    bar.finish_and_clear();
    postgres.stop()?;

    session.batch_execute(&backup).await?;
    let began = Instant::now();
    let restore = format!("RESTORE DATABASE phantom AS copy FROM {location}");
    session.batch_execute(&restore).await?;
    let restore_seconds = began.elapsed().as_secs_f64();
    let copy = connect(&phantom.dsn_of("copy")).await?;
    let count = format!("SELECT count(*) FROM {}", TABLES[1]);
    let restored: i64 = copy.query_one(&count, &[]).await?.get(0);
    ensure!(restored == rows, "{restored} rows are back, not {rows}");
    drop((copy, session));
    phantom.stop()?;

    let medians = |samples: &[[f64; 2]]| {
        [0, 1]
            .map(|at| median(&Vec::from_iter(samples.iter().map(|it| it[at]))).unwrap_or(f64::NAN))
    };
    let figures = samples.map(|samples| medians(&samples));
    let mut table = report::table(&[&format!("{} MiB of rows", args.mib), "seconds", "MiB"]);
    for (name, [seconds, mib]) in names.into_iter().zip(figures) {
        table.add_row([
            name.to_owned(),
            format!("{seconds:.1}"),
            format!("{mib:.0}"),
        ]);
    }
    table.add_row([
        "RESTORE".to_owned(),
        format!("{restore_seconds:.1}"),
        String::new(),
    ]);
    let [alone, meanwhile] = medians(&rates);
    let slowdown = 1.0 - meanwhile / alone;
    println!(
        "{table}\npoint reads a second: {alone:.0} alone, {meanwhile:.0} during a backup: {:.1} % fewer (limit {:.0} %)",
        100.0 * slowdown,
        100.0 * MOST_SLOWDOWN
    );
    Ok(figures[2][0] < figures[0][0] && slowdown <= MOST_SLOWDOWN)
}

/// Half of each row is as good as random.
async fn fill(server: &Server, rows: i64) -> Result<()> {
    let session = connect(&server.dsn()).await?;
    let bar = progress::bar(rows as u64 * TABLES.len() as u64, server.user());
    for table in TABLES {
        let columns =
            "id int8 PRIMARY KEY, account int, amount numeric(12, 2), token text, note text";
        session
            .batch_execute(&format!("CREATE TABLE {table} ({columns})"))
            .await?;
        for first in (0..rows).step_by(BATCH_ROWS as usize) {
            let last = rows.min(first + BATCH_ROWS) - 1;
            let insert = format!(
                "INSERT INTO {table} SELECT g, g % 100000, g % 99991 / 100.0,
                     md5(g::text) || md5('a' || g) || md5('b' || g) || md5('c' || g),
                     'order ' || g % 1000 || repeat(' was paid, packed and sent;', 3)
                 FROM generate_series({first}::int8, {last}) g"
            );
            session.batch_execute(&insert).await?;
            bar.inc((last + 1 - first) as u64);
        }
    }
    bar.finish_and_clear();
    Ok(session.batch_execute("ANALYZE").await?)
}

/// Reads a second, for as long as the work takes.
async fn reads_during(
    server: &Server,
    rows: i64,
    clients: u64,
    work: impl Future<Output = Result<()>>,
) -> Result<f64> {
    let (is_over, began) = (AtomicBool::new(false), Instant::now());
    let read = async |seed: u64| -> Result<u64> {
        let session = connect(&server.dsn()).await?;
        let query = format!("SELECT amount::text FROM {} WHERE id = $1", TABLES[0]);
        let query = session.prepare(&query).await?;
        let (mut random, mut count) = (SmallRng::seed_from_u64(seed), 0);
        while !is_over.load(Ordering::Relaxed) {
            session
                .query_one(&query, &[&random.random_range(0..rows)])
                .await?;
            count += 1;
        }
        Ok(count)
    };
    let work = async {
        let done = work.await;
        is_over.store(true, Ordering::Relaxed);
        done
    };
    // Other keys each time, or the second count would find the first one's in the cache.
    let seed =
        |client: u64| std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), client);
    let (counts, ()) = try_join(try_join_all((0..clients).map(|it| read(seed(it)))), work).await?;
    Ok(counts.iter().sum::<u64>() as f64 / began.elapsed().as_secs_f64())
}

fn bytes_of(path: &Path) -> Result<u64> {
    let metadata = fs::symlink_metadata(path)?;
    if !metadata.is_dir() {
        return Ok(metadata.len());
    }
    fs::read_dir(path)?
        .map(|entry| bytes_of(&entry?.path()))
        .sum()
}

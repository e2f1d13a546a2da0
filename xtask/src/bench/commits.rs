//! How long COMMIT takes by the number of shards that the transaction writes.
//!
//! One client writes a row in each of 1, 2 and 8 shards in turn, through every node and beginning at every shard equally often.
//! On loopback the nodes share the cores and the disk, so the work of all of them adds up; `--delay-ms` puts a network between them.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use crate::cluster::{Cluster, Options, Scratch, spread};
use crate::peer::{Session, connect, sqlstate};
use crate::report;

const COUNTS: [i32; 3] = [1, 2, spread::SHARDS];
/// The most that a commit of all shards may take, in commits of one.
const LIMIT: f64 = 1.5;
/// Before each COMMIT, so that it is not charged with what the one before it left to do after its answer.
const REST: Duration = Duration::from_millis(3);

#[derive(clap::Args)]
#[command(after_help = "Examples:\n  cargo xtask bench commits\n  \
    cargo xtask bench commits --network namespaces --delay-ms 1")]
pub struct Args {
    #[command(flatten)]
    cluster: Options,
    /// Commits of each size.
    #[arg(long, default_value_t = 960)]
    commits: i32,
    /// Delay what each node sends by so long (needs `--network namespaces`).
    #[arg(long)]
    delay_ms: Option<u32>,
}

/// Measures; true if the median of eight shards is within its limit.
pub async fn run(mut args: Args) -> Result<bool> {
    args.cluster.no_proxy = true;
    let scratch = Scratch::open("bench-commits", None)?;
    let outcome = measure(&args, &scratch).await;
    scratch.close(outcome, args.cluster.keep)
}

async fn measure(args: &Args, scratch: &Scratch) -> Result<bool> {
    let mut cluster = Cluster::start(&args.cluster, scratch).await?;
    spread::create(&cluster).await?;
    if let Some(millis) = args.delay_ms {
        let namespaces = cluster
            .namespaces()
            .context("a delay needs --network namespaces")?;
        namespaces.delay(millis, 0)?;
    }
    let mut sessions = Vec::new();
    for dsn in cluster.node_dsns() {
        sessions.push(connect(&dsn).await?);
    }
    let mut micros = COUNTS.map(|_| Vec::new());
    let mut row = 0;
    for (number, session) in (0..args.commits).zip(sessions.iter().cycle()) {
        for (count, micros) in COUNTS.iter().zip(&mut micros) {
            row = (row + 1) % spread::ROWS;
            match commit(session, &spread::rows(row, number, *count)).await {
                // A lease has moved.
                Err(error) if sqlstate(&error) == Some("40001") => {
                    session.batch_execute("ROLLBACK").await?
                }
                took => micros.push(took?.as_micros() as u64),
            }
        }
    }
    let ratio = |of: &[u64]| {
        report::percentile(of, 0.5) as f64 / report::percentile(&micros[0], 0.5) as f64
    };
    let mut table = report::table(&["shards", "median, µs", "p99, µs", "median / one shard's"]);
    for (count, micros) in COUNTS.iter().zip(&micros) {
        let [median, p99] = [0.5, 0.99].map(|share| report::percentile(micros, share).to_string());
        table.add_row([
            count.to_string(),
            median,
            p99,
            format!("{:.2}", ratio(micros)),
        ]);
    }
    println!("{table}\nthe limit is {LIMIT}");
    Ok(micros.iter().all(|micros| ratio(micros) <= LIMIT))
}

async fn commit(session: &Session, rows: &str) -> Result<Duration, tokio_postgres::Error> {
    let write = format!("BEGIN; UPDATE spread SET n = n + 1 WHERE {rows}");
    session.batch_execute(&write).await?;
    tokio::time::sleep(REST).await;
    let began = Instant::now();
    session.batch_execute("COMMIT").await?;
    Ok(began.elapsed())
}

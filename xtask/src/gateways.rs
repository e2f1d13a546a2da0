//! `kill -9` of a gateway in the middle of commits over eight shards.
//!
//! Each writer raises its own row in every shard, all in one transaction, through one node. A node is killed while one of its
//! writers waits for COMMIT. Another node then locks that node's rows, which tells how long they were held: by locks, by writes
//! without an outcome, or because their lease was on the dead node. The rows of a writer must be equal, and count what it was told.
//! Every other time the node is started again at once, so that the others never take it for lost.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use tokio::sync::Notify;

use crate::cluster::outcome::{Doubt, Trouble};
use crate::cluster::{Cluster, Options, Scratch, spread};
use crate::peer::{Session, connect};
use crate::{progress, report};

const WRITERS_PER_NODE: usize = 3;
/// Load before each kill.
const STEADY: Duration = Duration::from_millis(300);
/// A kill and the return of its node take less.
const ROUND_LIMIT: Duration = Duration::from_secs(120);

#[derive(clap::Args)]
#[command(after_help = "Examples:\n  cargo xtask gateways --kills 100")]
pub struct Args {
    #[command(flatten)]
    cluster: Options,
    /// Kills that must cut a COMMIT off.
    #[arg(long, default_value_t = 100)]
    kills: u64,
    /// The longest time after a kill for which a row may stay locked, in milliseconds.
    #[arg(long, default_value_t = 2000)]
    limit_ms: u64,
}

/// What a writer was told.
#[derive(Default)]
struct Told {
    committed: i64,
    /// Commits that got no answer.
    cut: i64,
    /// Commits that were answered with an unknown outcome.
    unknown: i64,
}

#[derive(Default)]
struct Tally {
    told: Told,
    /// Of the commits without a known outcome, those that were made.
    made: i64,
    locked_millis: Vec<u64>,
    /// What the rows of each writer count.
    counts: Vec<i64>,
}

/// True if every transaction was all or nothing, and no row stayed locked for too long.
pub async fn run(mut args: Args) -> Result<bool> {
    ensure!(args.cluster.nodes >= 3, "a node can be lost from three on");
    args.cluster.no_proxy = true;
    let scratch = Scratch::open("gateways", None)?;
    let outcome = kill_all(&args, &scratch).await;
    scratch.close(outcome, args.cluster.keep)
}

async fn kill_all(args: &Args, scratch: &Scratch) -> Result<bool> {
    let mut cluster = Cluster::start(&args.cluster, scratch).await?;
    spread::create(&cluster).await?;
    let mut tally = Tally {
        counts: vec![0; WRITERS_PER_NODE * cluster.len()],
        ..Tally::default()
    };
    let bar = progress::bar(args.kills, "gateways");
    let (mut rounds, mut hits) = (0, 0);
    while hits < args.kills {
        let cut = tally.told.cut;
        let round = tokio::time::timeout(ROUND_LIMIT, kill_one(&mut cluster, rounds, &mut tally));
        rounds += 1;
        round
            .await
            .with_context(|| format!("kill {rounds} does not end"))??;
        hits += u64::from(tally.told.cut > cut);
        bar.set_position(hits);
    }
    bar.finish_and_clear();
    let Told {
        committed,
        cut,
        unknown,
    } = tally.told;
    let [median, longest] = [0.5, 1.0].map(|share| report::percentile(&tally.locked_millis, share));
    println!("{rounds} kills, {hits} in mid-commit; every transaction is all or nothing");
    println!(
        "{committed} commits acknowledged, {cut} cut off, {unknown} answered as unknown; {} of the last two kinds were made",
        tally.made
    );
    println!(
        "rows were free again after {median} ms (median), {longest} ms at most; the limit is {} ms",
        args.limit_ms
    );
    for (round, millis) in tally
        .locked_millis
        .iter()
        .enumerate()
        .filter(|(_, millis)| **millis > args.limit_ms)
    {
        let node = ["stayed away", "was started again at once"][round % 2];
        println!("kill {}: {millis} ms; the node {node}", round + 1);
    }
    Ok(longest <= args.limit_ms)
}

async fn kill_one(cluster: &mut Cluster, round: usize, tally: &mut Tally) -> Result<()> {
    let dsns = cluster.node_dsns();
    let (victim, witness) = (round % dsns.len(), &dsns[(round + 1) % dsns.len()]);
    let (stop, commits) = (Arc::new(AtomicBool::new(false)), Arc::new(Notify::new()));
    let (mut writers, mut probes) = (Vec::new(), Vec::new());
    for writer in 0..tally.counts.len() {
        let node = writer % dsns.len();
        let commits = (node == victim).then(|| Arc::clone(&commits));
        let session = connect(&dsns[node]).await?;
        writers.push(tokio::spawn(write(
            session,
            writer,
            Arc::clone(&stop),
            commits,
        )));
        if node == victim {
            probes.push((connect(witness).await?, writer));
        }
    }
    tokio::time::sleep(STEADY).await;
    commits.notified().await;
    let killed = Instant::now();
    cluster.node_mut(victim + 1).kill()?;
    let is_back_at_once = round % 2 == 1;
    if is_back_at_once {
        cluster.respawn(victim + 1)?;
    }
    try_join_all(
        probes
            .iter()
            .map(|(session, writer)| locked_count(session, *writer)),
    )
    .await?;
    tally
        .locked_millis
        .push(killed.elapsed().as_millis() as u64);
    stop.store(true, Ordering::Relaxed);
    if !is_back_at_once {
        cluster.respawn(victim + 1)?;
    }
    for (writer, task) in writers.into_iter().enumerate() {
        let told = task.await?;
        let count = locked_count(&probes[0].0, writer).await?;
        tally.add(writer, &told, count)?;
    }
    cluster.wait_healthy(ROUND_LIMIT).await.map(drop)
}

impl Tally {
    fn add(&mut self, writer: usize, told: &Told, count: i64) -> Result<()> {
        let least = std::mem::replace(&mut self.counts[writer], count) + told.committed;
        let possible = least..=least + told.cut + told.unknown;
        ensure!(
            possible.contains(&count),
            "writer {writer} counts {count}, not {possible:?}"
        );
        self.made += count - least;
        self.told.committed += told.committed;
        self.told.cut += told.cut;
        self.told.unknown += told.unknown;
        Ok(())
    }
}

/// Until it is told to stop, or its node is gone. `commits` hears of each COMMIT.
async fn write(
    session: Session,
    writer: usize,
    stop: Arc<AtomicBool>,
    commits: Option<Arc<Notify>>,
) -> Told {
    let rows = spread::rows(writer as i32, 0, spread::SHARDS);
    let raise = format!("BEGIN; UPDATE spread SET n = n + 1 WHERE {rows}");
    let mut told = Told::default();
    while !stop.load(Ordering::Relaxed) {
        if session.batch_execute(&raise).await.is_err() {
            match session.batch_execute("ROLLBACK").await {
                Ok(()) => continue,
                Err(_) => break,
            }
        }
        if let Some(commits) = &commits {
            commits.notify_waiters();
        }
        match session
            .batch_execute("COMMIT")
            .await
            .map_err(|error| Trouble::of(&error))
        {
            Ok(()) => told.committed += 1,
            Err(trouble) if trouble.broken => told.cut += 1,
            Err(trouble) => told.unknown += i64::from(trouble.doubt == Doubt::Unknown),
        }
    }
    told
}

/// What a writer's rows count, once all of them can be locked.
async fn locked_count(session: &Session, writer: usize) -> Result<i64> {
    let rows = spread::rows(writer as i32, 0, spread::SHARDS);
    let lock = format!("SELECT n FROM spread WHERE {rows} FOR UPDATE");
    let rows = session.query(&lock, &[]).await?;
    let counts: Vec<i64> = rows.iter().map(|row| row.get(0)).collect();
    let is_whole =
        counts.len() == spread::SHARDS as usize && counts.iter().all(|count| *count == counts[0]);
    ensure!(
        is_whole,
        "a transaction of writer {writer} is torn: {counts:?}"
    );
    Ok(counts[0])
}

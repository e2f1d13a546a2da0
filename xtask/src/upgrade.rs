//! A rolling upgrade from the previous release under load: up, back, up again, and finalized.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use crate::cluster::load::{self, cluster_under_load};
use crate::cluster::{Cluster, Options, Scratch};
use crate::peer::{Peer, Program, connect};
use crate::progress;

/// After a node's restart the cluster must be healthy within this.
const HEALTHY_LIMIT: Duration = Duration::from_secs(120);
/// Steady load between two restarts.
const STEADY: Duration = Duration::from_secs(2);
/// Rows in several shards, which queries over all nodes read.
const TABLE: &str = "CREATE TABLE kept (id int PRIMARY KEY, note text UNIQUE, tags jsonb);
    CREATE INDEX ON kept USING gin (tags);
    INSERT INTO kept SELECT g, md5(g::text), jsonb_build_object('n', g % 10) FROM generate_series(1, 50000) g;
    ANALYZE kept";
/// Each release must read what the other has defined, and answer with the other beside it. A wrong answer divides by zero.
const MIXED_USE: &str = "CREATE TABLE IF NOT EXISTS made (id serial PRIMARY KEY, at timestamptz DEFAULT now());
    INSERT INTO made DEFAULT VALUES;
    SELECT 1 / (sum(id) = 1250025000)::int FROM kept;
    SELECT 1 / (count(*) = 5000)::int FROM kept WHERE tags @> '{\"n\": 3}';
    SELECT * FROM pg_stat_activity; SELECT * FROM pg_locks; SELECT * FROM phantom.nodes; SELECT * FROM phantom.shards";

#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  cargo xtask upgrade --from ../old/phantomdb\n  \
    cargo xtask upgrade --from ../old/phantomdb --nodes 1 --no-proxy"
)]
pub struct Args {
    /// The program of the previous release.
    #[arg(long)]
    from: PathBuf,
    #[command(flatten)]
    cluster: Options,
    #[command(flatten)]
    load: load::LoadOptions,
}

/// True if no acknowledged write is lost.
pub async fn run(args: Args) -> Result<bool> {
    let scratch = Scratch::open("upgrade", None)?;
    let outcome = upgrade(&args, &scratch).await;
    scratch.close(outcome, args.cluster.keep)
}

async fn upgrade(args: &Args, scratch: &Scratch) -> Result<bool> {
    let old = Peer::Phantom.program(Some(&args.from))?;
    let new = Peer::Phantom.program(args.cluster.binary.as_deref())?;
    let at_first = Options {
        binary: Some(args.from.clone()),
        ..args.cluster.clone()
    };
    let (mut cluster, load) = cluster_under_load(&at_first, &args.load, scratch).await?;
    execute(&cluster, 1, TABLE).await?;
    execute(&cluster, 1, "SELECT phantom.split_shard('kept', 25000)").await?;
    for (program, what) in [(&new, "upgrade"), (&old, "downgrade"), (&new, "upgrade")] {
        roll(&mut cluster, program, what).await?;
        println!("{what}: all nodes run {}", program.version()?);
    }
    execute(&cluster, 1, "SELECT phantom.finalize_upgrade()").await?;

    let last = cluster.len();
    // The answer comes after the node has the version on its disk.
    execute(&cluster, last, "SELECT * FROM phantom.upgrade").await?;
    cluster.node_mut(last).stop()?;
    cluster.use_program(&old);
    if cluster.restart(last).await.is_ok() {
        bail!("the previous release still starts after the upgrade was finalized");
    }
    cluster.node_mut(last).kill()?;
    println!("finalized: the previous release does not start any more");
    cluster.use_program(&new);
    cluster.restart(last).await?;
    cluster.wait_healthy(HEALTHY_LIMIT).await?;

    let (log, _) = load.stop().await?;
    let violations = log.verify(&cluster.client_dsns()[0]).await?;
    ensure!(log.acknowledged() > 0, "no write was acknowledged");
    println!(
        "{} writes acknowledged, {} failed, {} unknown; {} violations",
        log.acknowledged(),
        log.failed(),
        log.unknown(),
        violations.len()
    );
    print!("{}", load::shown_violations(&violations));
    Ok(violations.is_empty())
}

/// Starts each node in turn with `program`, and uses all nodes after each.
async fn roll(cluster: &mut Cluster, program: &Program, what: &'static str) -> Result<()> {
    let bar = progress::bar(cluster.len() as u64, what);
    cluster.use_program(program);
    for number in cluster.numbers() {
        let after = || format!("after the {what} of node {number}");
        cluster.node_mut(number).stop()?;
        cluster.restart(number).await.with_context(after)?;
        let healthy = cluster.wait_healthy(HEALTHY_LIMIT);
        healthy.await.with_context(after)?;
        tokio::time::sleep(STEADY).await;
        for gateway in cluster.numbers() {
            let used = execute(cluster, gateway, MIXED_USE);
            used.await.with_context(after)?;
        }
        bar.inc(1);
    }
    bar.finish_and_clear();
    Ok(())
}

async fn execute(cluster: &Cluster, node: usize, statements: &str) -> Result<()> {
    let session = connect(&cluster.node(node).dsn()).await?;
    for statement in statements.split(';') {
        let done = session.batch_execute(statement).await;
        done.with_context(|| format!("at node {node}: {}", statement.trim()))?;
    }
    Ok(())
}

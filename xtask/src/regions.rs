//! One cluster over three regions: what statements take in each, and what the loss of one costs.
//!
//! Nine nodes stand in network namespaces, three zones to a region. Packets between regions are delayed; clients reach every node
//! without delay, as if they stood beside it. One database survives the loss of a region and another that of a zone; both have their
//! primary region in `eu`.

mod latency;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};

use crate::cluster::gaps;
use crate::cluster::load::{self, Load, Plan};
use crate::cluster::{Cluster, Ground, Namespaces, Options, Scratch};
use crate::peer::{Peer, Session, connect, describe};
use crate::report;

/// The first is the primary one.
const REGIONS: [&str; 3] = ["eu", "us", "asia"];
const ZONES: usize = 3;

/// The load writes into the first.
const DATABASES: [Database; 2] = [
    Database {
        name: "phantom",
        survives_region: true,
    },
    Database {
        name: "zoned",
        survives_region: false,
    },
];

/// Shards with a home, and what one of all shards lacks.
const PLACEMENT: &str = "SELECT count(home), max(missing) FROM phantom.shards";
/// Replicas and leases are evened out after they are placed, which would disturb what is measured.
const MOVING: &str = "SELECT count(*) FROM phantom.moves WHERE begun > now() - interval '3 s'";
const LAST_MOVE: &str = "SELECT coalesce(max(id), 0) FROM phantom.moves";
const MOVES_SINCE: &str = "SELECT format('shard %s, %s: %s', shard, move, reason) FROM phantom.moves WHERE id > $1 ORDER BY id";
const PLACEMENT_LIMIT: Duration = Duration::from_secs(300);
const PLACEMENT_POLL: Duration = Duration::from_millis(250);
/// Load before a region is cut off, and after all is as before.
const STEADY: Duration = Duration::from_secs(2);
/// How long a region is cut off: longer than any connection waits, and shorter than the load's clients do.
const CUT: Duration = Duration::from_secs(8);
/// Writes a second of each node's client.
const RATE: u32 = 10;

#[derive(clap::Args)]
#[command(after_help = "Examples:\n  cargo xtask regions\n  \
    cargo xtask regions --round-trip-ms 150 --samples 0 --cuts 6\n\n\
    Needs root, iproute2 and nftables.")]
pub struct Args {
    /// A PhantomDB program to start instead of this workspace's release build.
    #[arg(long)]
    binary: Option<PathBuf>,
    /// Between any two regions, in milliseconds.
    #[arg(long, default_value_t = 40)]
    round_trip_ms: u32,
    /// How often each statement is timed at each node, at least; 0: not at all.
    #[arg(long, default_value_t = 9)]
    samples: usize,
    /// How many regions are cut off, one after the other, the primary one first.
    #[arg(long, default_value_t = 2)]
    cuts: usize,
    /// The longest that a client in another region may wait for a write meanwhile, in milliseconds.
    #[arg(long, default_value_t = 3000)]
    limit_ms: u64,
    /// Keep logs and data when something fails (else only the logs).
    #[arg(long)]
    keep: bool,
}

#[derive(Clone, Copy)]
struct Database {
    name: &'static str,
    survives_region: bool,
}

impl Database {
    fn survives(self) -> &'static str {
        if self.survives_region {
            "region"
        } else {
            "zone"
        }
    }

    async fn connect(self, cluster: &Cluster, node: usize) -> Result<Session> {
        connect(&format!(
            "{}?dbname={}",
            cluster.node(node).dsn(),
            self.name
        ))
        .await
    }
}

/// True if statements within a region were quick, writes went on in time after each cut, and no acknowledged one is lost.
pub async fn run(args: Args) -> Result<bool> {
    let scratch = Scratch::open("regions", None)?;
    let outcome = measure(&args, &scratch).await;
    scratch.close(outcome, args.keep)
}

async fn measure(args: &Args, scratch: &Scratch) -> Result<bool> {
    let mut cluster = start(args, scratch).await?;
    let session = connect(&cluster.node(1).dsn()).await?;
    execute(&session, &format!("CREATE DATABASE {}", DATABASES[1].name)).await?;
    for database in DATABASES {
        let (name, regions, survive) = (database.name, REGIONS.join(", "), database.survives());
        let regions = format!(
            "ALTER DATABASE {name} SET (phantom.regions = '{regions}', \
             phantom.primary_region = '{}', phantom.survive = '{survive}')",
            REGIONS[0]
        );
        execute(&session, &regions).await?;
        latency::create(&cluster, database).await?;
    }
    let took = until_placed(&cluster).await?;
    println!("All shards are placed after {:.1} s.\n", took.as_secs_f64());
    until_at_rest(&session).await?;
    let last: i64 = session.query_one(LAST_MOVE, &[]).await?.get(0);
    let is_near = args.samples == 0 || latency::measure(&cluster, args).await?;
    for row in session.query(MOVES_SINCE, &[&last]).await? {
        println!("Meanwhile: {}", row.get::<_, &str>(0));
    }
    Ok(cut_regions(&mut cluster, args).await? && is_near)
}

async fn start(args: &Args, scratch: &Scratch) -> Result<Cluster> {
    let options = Options {
        nodes: REGIONS.len() * ZONES,
        network: Ground::Namespaces,
        binary: args.binary.clone(),
        peer: Peer::Phantom,
        no_proxy: true,
        keep: args.keep,
    };
    let mut cluster = Cluster::prepare(&options, scratch)?;
    for node in cluster.numbers() {
        let locality = format!("region={},zone={}", REGIONS[region_of(node)], node % ZONES);
        let arguments = &mut cluster.node_mut(node).place.arguments;
        arguments.extend(["--locality".to_owned(), locality]);
    }
    let one_way = Duration::from_millis(args.round_trip_ms.into()) / 2;
    let are_apart = |one, other| region_of(one) != region_of(other);
    network(&mut cluster)?.delay_between(one_way, Duration::ZERO, are_apart)?;
    cluster.start_all().await?;
    Ok(cluster)
}

async fn cut_regions(cluster: &mut Cluster, args: &Args) -> Result<bool> {
    let clients = cluster.len() as u32;
    let plan = Plan {
        clients,
        rate: Some(clients * RATE),
        dsns: cluster.node_dsns(),
    };
    let load = Load::start(&plan).await?;
    until_placed(cluster).await?;
    let header = [
        "cut off",
        "gap over all clients, ms",
        "longest of one client, ms",
        "all as before after, s",
    ];
    let mut table = report::table(&header);
    let mut in_time = true;
    for region in (0..REGIONS.len()).cycle().take(args.cuts) {
        tokio::time::sleep(STEADY).await;
        let (lost, others): (Vec<usize>, Vec<usize>) = cluster
            .numbers()
            .partition(|node| region_of(*node) == region);
        let began = load.now();
        network(cluster)?.part(&lost, &others)?;
        tokio::time::sleep(CUT).await;
        let (acks, window) = (load.acks(), began..load.now());
        let times = |nodes: &[usize]| -> Vec<u64> {
            let there = acks
                .iter()
                .filter(|ack| nodes.contains(&(ack.client as usize + 1)));
            there.map(|ack| ack.at_micros).collect()
        };
        let gap_millis = |nodes: &[usize]| gaps::longest(times(nodes), window.clone()) / 1000;
        let longest = others.chunks(1).map(gap_millis).max().unwrap_or(0);
        in_time &= longest <= args.limit_ms;
        network(cluster)?.unblock()?;
        let back = until_placed(cluster).await?;
        table.add_row([
            format!(
                "{}{}",
                REGIONS[region],
                if region == 0 { " (primary)" } else { "" }
            ),
            gap_millis(&others).to_string(),
            longest.to_string(),
            format!("{:.1}", back.as_secs_f64()),
        ]);
    }
    tokio::time::sleep(STEADY).await;
    let (log, _) = load.stop().await?;
    let violations = log.verify(&cluster.node(1).dsn()).await?;
    println!(
        "A client at each node writes; gaps are those of the six outside of the region that is cut off.\n\n{table}\n"
    );
    println!(
        "{} writes acknowledged, {} failed, {} of unknown outcome; {} violations",
        log.acknowledged(),
        log.failed(),
        log.unknown(),
        violations.len()
    );
    for (kind, count) in &log.troubles {
        println!("{count} writes ended with: {kind}");
    }
    print!("{}", load::shown_violations(&violations));
    if !in_time {
        println!("A client waited for more than {} ms.", args.limit_ms);
    }
    Ok(in_time && violations.is_empty())
}

/// Waits until no shard lacks anything of what its tables ask; gives how long that took.
async fn until_placed(cluster: &Cluster) -> Result<Duration> {
    let began = Instant::now();
    loop {
        let lacks = match lacks(cluster).await {
            Ok(None) => return Ok(began.elapsed()),
            Ok(Some(lacks)) => lacks,
            Err(error) => format!("{error:#}"),
        };
        ensure!(
            began.elapsed() < PLACEMENT_LIMIT,
            "not placed after {PLACEMENT_LIMIT:?}: {lacks}"
        );
        tokio::time::sleep(PLACEMENT_POLL).await;
    }
}

async fn until_at_rest(session: &Session) -> Result<()> {
    let began = Instant::now();
    while session.query_one(MOVING, &[]).await?.get::<_, i64>(0) > 0 {
        ensure!(
            began.elapsed() < PLACEMENT_LIMIT,
            "moves go on after {PLACEMENT_LIMIT:?}"
        );
        tokio::time::sleep(PLACEMENT_POLL).await;
    }
    Ok(())
}

async fn lacks(cluster: &Cluster) -> Result<Option<String>> {
    let session = connect(&cluster.node(1).dsn()).await?;
    let row = session.query_one(PLACEMENT, &[]).await;
    let row = row.map_err(|error| anyhow!(describe(&error)))?;
    Ok(match row.get::<_, i64>(0) {
        0 => Some("no shard has a home".to_owned()),
        _ => row.get(1),
    })
}

/// Its place in [`REGIONS`].
fn region_of(node: usize) -> usize {
    (node - 1) / ZONES
}

fn network(cluster: &mut Cluster) -> Result<&mut Namespaces> {
    cluster.namespaces().context("regions stand in namespaces")
}

async fn execute(session: &Session, sql: &str) -> Result<()> {
    let done = session.batch_execute(sql).await;
    done.map_err(|error| anyhow!("{}: {sql}", describe(&error)))
}

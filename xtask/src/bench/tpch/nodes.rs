//! TPC-H at a chosen scale on one node and on several, beside PostgreSQL and DuckDB.
//!
//! One system runs at a time. Each answers all queries once to warm its caches, and then for the given rounds; times are medians.
//! Every answer of PhantomDB is compared with PostgreSQL's. The cluster also runs the queries with `phantom.spread = off`, which
//! gathers the stored rows at the gateway; bytes are all that the nodes have sent each other meanwhile, by their own counters.
//! At the end the single node is started with little memory, and joins the largest table with itself.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use super::{Rows, answer, difference, duckdb, load_at, queries};
use crate::bench::result::{median, number};
use crate::cluster::{Cluster, Ground, Options, Scratch, http, spread};
use crate::peer::{Peer, Server, postgres_program};
use crate::report;

/// Of each large table.
const SHARDS: u64 = 8;
/// Those tables, each with the greatest first key at scale 1.
const SPLIT_TABLES: [(&str, f64); 5] = [
    ("lineitem", 6e6),
    ("orders", 6e6),
    ("partsupp", 2e5),
    ("part", 2e5),
    ("customer", 1.5e5),
];
/// One node is to be so many times as fast as PostgreSQL.
const LEAST_SPEEDUP: f64 = 4.0;
/// Spread queries are to send at most this share of the bytes of gathered ones.
const MOST_BYTES_SHARE: f64 = 0.2;
/// A join whose smaller side has 123 bytes in each row of `lineitem`: 704 MiB at scale 1.
const LARGE_JOIN: &str = "SELECT count(*), \
    count(*) FILTER (WHERE a.l_comment = b.l_comment AND a.l_shipinstruct = b.l_shipinstruct), \
    sum(a.l_quantity + b.l_quantity + a.l_extendedprice + b.l_extendedprice), \
    sum(a.l_discount + b.l_discount + a.l_tax + b.l_tax) \
    FROM lineitem a JOIN lineitem b USING (l_orderkey, l_linenumber)";
const LARGE_JOIN_MIB: f64 = 704.0;
/// The least `--memory-limit` that a node takes.
const LEAST_MEMORY_MIB: f64 = 64.0;

#[derive(clap::Args)]
#[command(after_help = "Examples:\n  cargo xtask bench tpch\n  \
    cargo xtask bench tpch --scale 0.1 --rounds 1 --nodes 1")]
pub struct Args {
    /// 1 is a gigabyte of text.
    #[arg(long, default_value_t = 1.0)]
    scale: f64,
    /// How often each query is timed.
    #[arg(long, default_value_t = 3)]
    rounds: u32,
    /// Of the cluster; 1: only the single node is measured.
    #[arg(long, default_value_t = 3)]
    nodes: usize,
    /// Make the indexes on foreign keys in PostgreSQL only, which shortens the loading.
    #[arg(long)]
    no_indexes: bool,
    /// A PhantomDB program to start instead of this workspace's release build.
    #[arg(long)]
    binary: Option<PathBuf>,
}

/// What one system showed, for each query.
#[derive(Default)]
struct Column {
    seconds: Vec<f64>,
    /// Between nodes, in the last round.
    bytes: Vec<f64>,
}

/// The queries with PostgreSQL's answers.
struct Truth {
    tools: PathBuf,
    queries: Vec<(String, String, Rows)>,
    large_join: Rows,
}

/// Measures; true if both limits are kept. A wrong answer is an error.
pub async fn run(args: Args) -> Result<bool> {
    ensure!(args.rounds > 0 && args.scale > 0.0, "nothing to measure");
    let (truth, postgres) = on_postgres(&args).await.context("PostgreSQL")?;
    let duckdb = duckdb::measure(args.scale, args.rounds)?;
    let mut columns = vec![("PostgreSQL, s", postgres), ("DuckDB, s", duckdb)];
    let (single, large_join) = on_one_node(&args, &truth).await.context("one node")?;
    let total = |values: &[f64]| values.iter().sum::<f64>();
    let speedup = total(&columns[0].1) / total(&single.seconds);
    let mut lines = vec![
        format!(
            "scale {}, large tables in {SHARDS} shards; all answers are PostgreSQL's",
            args.scale
        ),
        format!("one node: {speedup:.2} times PostgreSQL's speed (at least {LEAST_SPEEDUP})"),
        format!(
            "one node: {:.2} of the speed of {}",
            total(&columns[1].1) / total(&single.seconds),
            duckdb::PACKAGE
        ),
        large_join,
    ];
    columns.push(("one node, s", single.seconds));
    let mut share = 0.0;
    if args.nodes > 1 {
        // The cluster takes long: what is known is not to be lost with it.
        println!("{}\n{}", table(&truth, &columns), lines.join("\n"));
        let (spread, gathered) = on_cluster(&args, &truth).await.context("the cluster")?;
        share = total(&spread.bytes) / total(&gathered.bytes);
        lines.push(format!(
            "{} nodes: {share:.4} of the bytes of gathering (at most {MOST_BYTES_SHARE})",
            args.nodes
        ));
        let megabytes = |bytes: Vec<f64>| bytes.iter().map(|bytes| bytes / 1e6).collect();
        columns.extend([
            ("spread, s", spread.seconds),
            ("gathered, s", gathered.seconds),
            ("spread, MB", megabytes(spread.bytes)),
            ("gathered, MB", megabytes(gathered.bytes)),
        ]);
    }
    println!("{}\n{}", table(&truth, &columns), lines.join("\n"));
    Ok(speedup >= LEAST_SPEEDUP && share <= MOST_BYTES_SHARE)
}

fn table(truth: &Truth, columns: &[(&str, Vec<f64>)]) -> comfy_table::Table {
    let header = columns.iter().map(|(name, _)| *name);
    let mut table = report::table(&["query"].into_iter().chain(header).collect::<Vec<_>>());
    let mut add = |name: &str, cell: &dyn Fn(&[f64]) -> f64| {
        let cells = columns.iter().map(|(_, values)| number(cell(values)));
        table.add_row([name.to_owned()].into_iter().chain(cells));
    };
    for (place, (name, ..)) in truth.queries.iter().enumerate() {
        add(name, &|values| values[place]);
    }
    add("sum", &|values| values.iter().sum());
    table
}

async fn on_postgres(args: &Args) -> Result<(Truth, Vec<f64>)> {
    let (program, scratch) = (postgres_program()?, Scratch::open("bench-tpch", None)?);
    let mut server = Server::start(&program, &scratch.path().join("postgres")).await?;
    let dsn = server.dsn();
    eprintln!("loading PostgreSQL");
    load_at(program.path(), &dsn, args.scale, &[], true).await?;
    // Or autovacuum would do it while the queries are timed.
    answer(&dsn, "VACUUM", "CHECKPOINT").await?;
    let mut truth = Truth {
        tools: program.path().to_owned(),
        queries: Vec::new(),
        large_join: answer(&dsn, "", LARGE_JOIN).await?.1,
    };
    for (name, sql) in queries(args.scale) {
        let (_, rows) = answer(&dsn, "", &sql).await.context(name.clone())?;
        truth.queries.push((name, sql, rows));
    }
    let column = measure(&truth, &dsn, "", args.rounds, None).await?;
    server.stop()?;
    Ok((truth, column.seconds))
}

/// With a line about the large join.
async fn on_one_node(args: &Args, truth: &Truth) -> Result<(Column, String)> {
    let scratch = Scratch::open("bench-tpch", None)?;
    let mut cluster = loaded(args, 1, &truth.tools, &scratch).await?;
    let dsn = cluster.node(1).dsn();
    measure(truth, &dsn, "", 1, None).await?;
    let column = measure(truth, &dsn, "", args.rounds, None).await?;
    let needed_mib = LARGE_JOIN_MIB * args.scale;
    let limit_mib = (needed_mib / 3.0).floor().max(LEAST_MEMORY_MIB);
    let node = cluster.node_mut(1);
    node.stop()?;
    let limit = ["--memory-limit".to_owned(), format!("{limit_mib}MiB")];
    node.place.arguments.extend(limit);
    cluster.restart(1).await?;
    let (seconds, rows) = answer(&dsn, "", LARGE_JOIN)
        .await
        .context("the large join")?;
    let differs = difference(&truth.large_join, &rows);
    ensure!(differs.is_none(), "the large join: {differs:?}");
    let line = format!(
        "one node: a join of {needed_mib:.0} MiB on each side with --memory-limit {limit_mib}MiB took {seconds:.1} s"
    );
    Ok((column, line))
}

/// Spread, and gathered.
async fn on_cluster(args: &Args, truth: &Truth) -> Result<(Column, Column)> {
    let scratch = Scratch::open("bench-tpch", None)?;
    let cluster = loaded(args, args.nodes, &truth.tools, &scratch).await?;
    let dsn = cluster.node(1).dsn();
    spread::wait_for_leases(&dsn).await?;
    measure(truth, &dsn, "", 1, None).await?;
    let spread = measure(truth, &dsn, "", args.rounds, Some(&cluster)).await?;
    eprintln!("gathering");
    let gathered = measure(truth, &dsn, "SET phantom.spread = off", 1, Some(&cluster)).await?;
    Ok((spread, gathered))
}

async fn loaded(args: &Args, nodes: usize, tools: &Path, scratch: &Scratch) -> Result<Cluster> {
    let options = Options {
        nodes,
        network: Ground::Loopback,
        binary: args.binary.clone(),
        peer: Peer::Phantom,
        no_proxy: true,
        keep: false,
    };
    let cluster = Cluster::start(&options, scratch).await?;
    let splits = SPLIT_TABLES.iter().flat_map(|(table, keys)| {
        (0..SHARDS).map(move |shard| {
            let key = (keys * args.scale) as u64 * shard / SHARDS;
            format!("SELECT phantom.split_shard('{table}', {key})")
        })
    });
    let (dsn, splits) = (cluster.node(1).dsn(), splits.collect::<Vec<_>>());
    eprintln!("loading {nodes} node(s)");
    load_at(tools, &dsn, args.scale, &splits, !args.no_indexes).await?;
    Ok(cluster)
}

/// Runs all queries so often, and checks their answers. Bytes are counted if there is a cluster.
async fn measure(
    truth: &Truth,
    dsn: &str,
    settings: &str,
    rounds: u32,
    cluster: Option<&Cluster>,
) -> Result<Column> {
    let mut seconds = vec![Vec::new(); truth.queries.len()];
    let mut column = Column::default();
    for _ in 0..rounds {
        column.bytes.clear();
        for ((name, sql, expected), seconds) in truth.queries.iter().zip(&mut seconds) {
            let before = sent_bytes(cluster).await?;
            let (took, rows) = answer(dsn, settings, sql).await.context(name.clone())?;
            column.bytes.push(sent_bytes(cluster).await? - before);
            seconds.push(took);
            let differs = difference(expected, &rows);
            ensure!(differs.is_none(), "{name}: {differs:?}");
        }
    }
    column.seconds = seconds.iter().filter_map(|it| median(it)).collect();
    Ok(column)
}

/// What all nodes have sent each other since they started.
async fn sent_bytes(cluster: Option<&Cluster>) -> Result<f64> {
    let Some(cluster) = cluster else {
        return Ok(0.0);
    };
    let mut bytes = 0.0;
    for number in cluster.numbers() {
        let place = &cluster.node(number).place;
        let (_, metrics) = http::get(&place.host, place.http_port, "/metrics").await?;
        let lines = metrics.lines();
        let sent = lines.filter(|line| line.starts_with("phantomdb_rpc_sent_bytes_total"));
        let sent = sent.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok());
        bytes += sent.sum::<f64>();
    }
    Ok(bytes)
}

//! Several times the work that a cluster can do: how much of it is done in time, and what point reads and leases notice.
//!
//! Two kinds of query are measured in turn, each by clients that wait for their answers: that is its *peak*. Then both are offered
//! together on a schedule that waits for no answer, each at half of `--times` its peak. *Goodput* counts the answers that came
//! within `--deadline` of their place in the schedule, each as a share of its kind's peak, so that cheap ones do not flatter it.
//!
//! The point reads and writes of [`probe`] run beside the peaks as they do beside the overload. Their writes end read leases, which
//! makes queries dearer at any load; the table also shows each peak without them, before the table is split. A peak is taken
//! before the overload and after it, and the higher one counts.

mod offer;
mod pool;
mod probe;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;

use crate::cluster::{Cluster, Options, Scratch};
use crate::peer::{Session, connect};
use crate::report;
use offer::{Clients, Kind, Offered};
use probe::Probe;

const ROWS: i32 = 200_000;
/// What is asked of the figures.
const LEAST_GOODPUT: f64 = 0.8;
const MOST_SLOWDOWN: f64 = 5.0;
/// Plans, caches and costs are learnt in this time.
const WARM_UP: Duration = Duration::from_secs(2);
/// In this time of each kind the cluster splits and spreads the table, which changes its peaks.
const SPREADING: Duration = Duration::from_secs(8);

const KINDS: [Kind; 2] = [
    Kind {
        name: "2,000 rows by key",
        sql: "SELECT sum(amount), max(note) FROM orders WHERE id BETWEEN $1 AND $1 + 1999",
        parameters: ROWS - 2000,
    },
    Kind {
        name: "groups of all rows",
        sql: "SELECT shop, sum(amount), max(note) FROM orders WHERE amount >= $1 GROUP BY shop ORDER BY 2 DESC LIMIT 3",
        parameters: 100,
    },
];

#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  cargo xtask overload\n  cargo xtask overload --times 8 --seconds 60"
)]
pub struct Args {
    #[command(flatten)]
    cluster: Options,
    /// How many times the capacity is offered.
    #[arg(long, default_value_t = 4.0)]
    times: f64,
    /// How long that lasts. The unloaded cluster is measured for half as long, each peak twice for a sixth.
    #[arg(long, default_value_t = 30)]
    seconds: u64,
    /// Milliseconds after which an answer is of no use.
    #[arg(long, default_value_t = 1000)]
    deadline: u64,
    /// The load's phantom.max_queue_time, in milliseconds.
    #[arg(long, default_value_t = 100)]
    queue_time: u64,
}

/// True if all three figures are met, and no statement failed but by a refusal.
pub async fn run(mut args: Args) -> Result<bool> {
    // It would take its share of the processor.
    args.cluster.no_proxy = true;
    let scratch = Scratch::open("overload", None)?;
    let outcome = measure(&args, &scratch).await;
    scratch.close(outcome, args.cluster.keep)
}

async fn measure(args: &Args, scratch: &Scratch) -> Result<bool> {
    let cluster = Cluster::start(&args.cluster, scratch).await?;
    let dsns = cluster.node_dsns();
    let session = connect(&dsns[0]).await?;
    let schema = format!(
        "CREATE TABLE orders (id int PRIMARY KEY, shop int, amount int, note text);
         INSERT INTO orders SELECT g, g % 100, g % 1000, md5(g::text) FROM generate_series(1, {ROWS}) g;
         CREATE TABLE beats (id int PRIMARY KEY, count int); INSERT INTO beats VALUES (1, 0)"
    );
    session.batch_execute(&schema).await?;
    session.batch_execute("ANALYZE orders").await?;
    let time = Duration::from_secs(args.seconds.max(1));
    let mut peaks_alone = Vec::new();
    for kind in KINDS {
        offer::peak(&dsns, kind, WARM_UP).await?;
        peaks_alone.push(offer::peak(&dsns, kind, WARM_UP).await?);
    }
    probed_peaks(&dsns, SPREADING).await?;
    let mut peaks = probed_peaks(&dsns, time / 6).await?;
    let probe = Probe::start(&dsns, ROWS, WARM_UP + time / 2);
    let unloaded = probe.end(WARM_UP).await?;

    let queue_time = Duration::from_millis(args.queue_time);
    let mut loads = Vec::new();
    for (kind, peak) in KINDS.into_iter().zip(&peaks) {
        let rate = peak * args.times / KINDS.len() as f64;
        loads.push(Clients::connect(&dsns, kind, rate, queue_time)?);
    }
    let leases = terms(&session).await?;
    let moves = moves_by_shard(&session).await?;
    let probe = Probe::start(&dsns, ROWS, time);
    let deadline = Duration::from_millis(args.deadline);
    let offered = offer::offer(loads, time, deadline).await?;
    let loaded = probe.end(Duration::ZERO).await?;
    let (leases_after, moves_after) = (terms(&session).await?, moves_by_shard(&session).await?);
    // A lease that the cluster manager has moved is not lost.
    let is_lost = |(shard, term): &(&i64, &i64)| {
        leases_after.get(shard) != Some(term) && moves_after.get(shard) == moves.get(shard)
    };
    let lost = leases.iter().filter(is_lost).count();
    for (before, after) in peaks.iter_mut().zip(probed_peaks(&dsns, time / 6).await?) {
        *before = before.max(after);
    }

    let goodput = print_queries(&peaks, &peaks_alone, &offered, time);
    let slowdown = print_probes(&unloaded, &loaded);
    let mut failures = BTreeMap::new();
    for (error, count) in offered.iter().flat_map(|it| &it.failures) {
        *failures.entry(error).or_insert(0) += count;
    }
    for (error, count) in &failures {
        println!("{count} queries failed with {error}");
    }
    println!(
        "{} times the capacity: goodput {:.0} % of the peak, p99 of point reads {slowdown:.1} times the unloaded one, {lost} of {} leases lost",
        args.times,
        goodput * 100.0,
        leases.len(),
    );
    Ok(goodput >= LEAST_GOODPUT && slowdown <= MOST_SLOWDOWN && lost == 0 && failures.is_empty())
}

/// Of each kind, over so much time, beside point reads and writes.
async fn probed_peaks(dsns: &[String], time: Duration) -> Result<Vec<f64>> {
    let mut peaks = Vec::new();
    for kind in KINDS {
        let probe = Probe::start(dsns, ROWS, time);
        peaks.push(offer::peak(dsns, kind, time).await?);
        probe.end(Duration::ZERO).await?;
    }
    Ok(peaks)
}

async fn terms(session: &Session) -> Result<BTreeMap<i64, i64>> {
    pairs(session, "SELECT shard, term FROM phantom.leases").await
}

async fn moves_by_shard(session: &Session) -> Result<BTreeMap<i64, i64>> {
    let last = "SELECT shard, max(id) FROM phantom.moves GROUP BY shard";
    pairs(session, last).await
}

async fn pairs(session: &Session, sql: &str) -> Result<BTreeMap<i64, i64>> {
    let rows = session.query(sql, &[]).await?;
    Ok(rows.iter().map(|row| (row.get(0), row.get(1))).collect())
}

/// Returns the goodput.
fn print_queries(peaks: &[f64], peaks_alone: &[f64], offered: &[Offered], time: Duration) -> f64 {
    let mut table = report::table(&[
        "queries a second",
        "peak alone",
        "peak",
        "offered",
        "in time",
        "late",
        "refused",
        "not sent",
        "share of peak",
        "p99, ms",
    ]);
    let rate = |count: usize| count as f64 / time.as_secs_f64();
    let mut goodput = 0.0;
    for ((kind, (peak, alone)), it) in KINDS.iter().zip(peaks.iter().zip(peaks_alone)).zip(offered)
    {
        let share = rate(it.in_time) / peak;
        goodput += share;
        let late = it.micros.len() - it.in_time;
        let counts = [it.scheduled, it.in_time, late, it.refused, it.unsent];
        let mut row = vec![
            kind.name.to_owned(),
            format!("{alone:.0}"),
            format!("{peak:.0}"),
        ];
        row.extend(counts.map(|count| format!("{:.0}", rate(count))));
        row.push(format!("{:.0} %", share * 100.0));
        row.push((report::percentile(&it.micros, 0.99) / 1000).to_string());
        table.add_row(row);
    }
    println!("{table}\n");
    goodput
}

/// Returns how many times the p99 of point reads has grown.
fn print_probes(unloaded: &probe::Times, loaded: &probe::Times) -> f64 {
    let mut table = report::table(&["microseconds", "count", "p50", "p90", "p99", "p99.9"]);
    for (name, micros) in [
        ("point reads, unloaded", &unloaded.reads),
        ("point reads, loaded", &loaded.reads),
        ("writes, unloaded", &unloaded.writes),
        ("writes, loaded", &loaded.writes),
    ] {
        let mut row = vec![name.to_owned(), micros.len().to_string()];
        row.extend([0.5, 0.9, 0.99, 0.999].map(|it| report::percentile(micros, it).to_string()));
        table.add_row(row);
    }
    println!("{table}\n");
    let p99 = |times: &probe::Times| report::percentile(&times.reads, 0.99).max(1) as f64;
    p99(loaded) / p99(unloaded)
}

//! Three nodes beside what people replicate with today, on the same machine and disk.
//!
//! - PostgreSQL with two standbys, of which one must have synced before a commit is acknowledged
//!   (`synchronous_standby_names = 'ANY 1 (s1, s2)'`): the same promise as a quorum of three.
//! - etcd with three members, for single-row writes by key.
//!
//! TPC-C's tables lie in several shards each, so its transactions write some of them at once.
//!
//! Every side has three processes, syncs every commit on a majority, and shares the cores with its clients.
//! PostgreSQL's clients talk to the primary, the only one that takes writes; those of the other two spread over all
//! three. Only one side gets load at a time, and each workload alternates A B C A B C …

mod etcd;
mod grpc;
mod kv;
mod postgres;
pub mod tpcc;

use std::time::Duration;

use anyhow::{Context, Result};
use clap::ValueEnum;

use super::pgbench::{self, At, Mode, Run, Script};
use super::plan::{Target, Unit};
use super::result::{self, Measured, Sample, Side};
use super::{REST, chart};
use crate::cluster::{Cluster, Options, Scratch};
use crate::peer::{Program, connect, postgres_program};
use crate::{progress, report};
use etcd::EtcdTrio;
use postgres::PostgresTrio;
use tpcc::Seating;

/// A side has done what a load has left to do once it takes less than so many cores, or after so many rests.
const QUIET_CORES: f64 = 0.2;
const MOST_RESTS: usize = 20;

#[derive(clap::Args)]
#[command(after_help = "Examples:\n  cargo xtask bench cluster\n  \
    cargo xtask bench cluster --rounds 3 --seconds 10 --only tpc-b\n  \
    cargo xtask bench cluster --side postgres --side etcd --rounds 1 --seconds 5\n\n\
    Writes cluster.md and cluster.svg into the folder bench of cargo's target folder.")]
pub struct Args {
    #[command(flatten)]
    cluster: Options,
    /// How often each workload runs on each side; the medians need three.
    #[arg(long, default_value_t = 3)]
    rounds: u32,
    /// How long each run takes.
    #[arg(long, default_value_t = 10)]
    seconds: u32,
    /// TPC-C's warehouses, 100 MB of data each.
    #[arg(long, default_value_t = 10)]
    warehouses: i32,
    /// Nodes that are killed under TPC-C after it is measured, and before its consistency conditions are checked.
    #[arg(long, default_value_t = 3)]
    kills: usize,
    /// Run only the workloads whose name contains this text.
    #[arg(long)]
    only: Option<String>,
    /// Measure only these sides (default: all).
    #[arg(long = "side", value_enum)]
    sides: Vec<Contender>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Contender {
    Postgres,
    Etcd,
    Phantom,
}

impl Contender {
    fn side(self) -> Side {
        match self {
            Contender::Postgres => Side::Postgres,
            Contender::Etcd => Side::Etcd,
            Contender::Phantom => Side::Phantom,
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    Pgbench(Run),
    /// Single-row writes by key over this many connections.
    Upserts(u32),
    /// TPC-C at this many terminals; the figure is in new orders.
    TpcC(u32, Seating),
    /// `pgbench -i`: COPY of a million rows, VACUUM ANALYZE, then their primary key.
    Load,
}

impl Kind {
    fn name(self) -> String {
        match self {
            Kind::Pgbench(run) => run.name(),
            Kind::Upserts(connections) => format!("key-value upserts, {connections} connections"),
            Kind::TpcC(terminals, seating) => {
                format!("tpc-c, {terminals} terminals {}", seating.name())
            }
            Kind::Load => "load: 1 million rows and their primary key".to_owned(),
        }
    }

    fn peers(self) -> &'static [Side] {
        match self {
            Kind::Pgbench(_) | Kind::TpcC(..) | Kind::Load => &[Side::Postgres],
            Kind::Upserts(_) => &[Side::Postgres, Side::Etcd],
        }
    }
}

fn workloads() -> Vec<Kind> {
    let prepared = |script, clients| {
        Kind::Pgbench(Run {
            script,
            mode: Mode::Prepared,
            clients,
        })
    };
    vec![
        Kind::Load,
        prepared(Script::TpcB, 8),
        prepared(Script::TpcB, 32),
        prepared(Script::SelectOnly, 8),
        prepared(Script::SelectOnly, 32),
        Kind::Upserts(32),
        Kind::TpcC(8, Seating::Pooled),
        Kind::TpcC(8, Seating::ByWarehouse),
        Kind::TpcC(8, Seating::OneNode),
        // Last, since it has the shards split further.
        Kind::TpcC(8, Seating::InTurn),
    ]
}

/// Whoever was started.
struct Sides {
    postgres: Option<PostgresTrio>,
    etcd: Option<EtcdTrio>,
    phantom: Option<Cluster>,
    tools: Program,
}

/// Measures; true if every workload ran on every side.
pub async fn run(args: Args) -> Result<bool> {
    if cfg!(debug_assertions) {
        // The clients of the key-value workload are in this program and share the cores with the servers.
        return crate::again::built_with(&["--release"]);
    }
    let scratch = Scratch::open("bench-cluster", None)?;
    let outcome = measure_all(&args, &scratch).await;
    scratch.close(outcome, args.cluster.keep)
}

async fn measure_all(args: &Args, scratch: &Scratch) -> Result<bool> {
    let kinds: Vec<Kind> = workloads()
        .into_iter()
        .filter(|kind| {
            args.only
                .as_deref()
                .is_none_or(|text| kind.name().contains(text))
        })
        .collect();
    anyhow::ensure!(!kinds.is_empty(), "no workload has that name");
    let mut sides = Sides::start(args, &kinds, scratch).await?;
    let facts = sides.facts(args).await?;
    let bar = progress::bar(
        u64::from(args.rounds) * kinds.len() as u64 * sides.started().len() as u64,
        "bench",
    );
    let mut measured = Vec::new();
    let mut prepared = false;
    let mut has_tpcc = false;
    for kind in kinds {
        let mut results: Vec<Measured> = kind
            .peers()
            .iter()
            .map(|peer| Measured::against(*peer, &kind.name(), Unit::PerSecond, Target::None))
            .collect();
        if matches!(kind, Kind::Pgbench(_)) && !prepared {
            sides.prepare_pgbench(&bar)?;
            prepared = true;
        }
        if let Kind::TpcC(_, seating) = kind {
            if !std::mem::replace(&mut has_tpcc, true) {
                sides.prepare_tpcc(args.warehouses, &bar).await?;
            }
            for side in sides.started().into_iter().filter(|it| *it != Side::Etcd) {
                bar.set_message(format!("warming up {} on {}", kind.name(), side.name()));
                sides.measure(kind, side, args, seating.warm_up()).await?;
            }
        }
        for round in 1..=args.rounds {
            for side in sides.started() {
                if side != Side::Phantom && !kind.peers().contains(&side) {
                    bar.inc(1);
                    continue;
                }
                bar.set_message(format!("{} on {}", kind.name(), side.name()));
                tokio::time::sleep(REST).await;
                let sample = sides
                    .measure(kind, side, args, Duration::from_secs(args.seconds.into()))
                    .await;
                let shown = note(&mut results, side, sample);
                bar.suspend(|| {
                    println!("{} round {round} {:<10} {shown}", kind.name(), side.name())
                });
                bar.inc(1);
            }
        }
        measured.extend(results);
    }
    bar.finish_and_clear();
    if has_tpcc
        && let Some(cluster) = &mut sides.phantom
        && cluster.len() >= 3
    {
        tpcc::kill_nodes(cluster, args.warehouses, args.kills).await?;
        println!("{} nodes were killed under TPC-C", args.kills);
    }
    publish(
        &measured,
        &facts,
        sides.check_sums(prepared, has_tpcc).await,
    )
}

/// Gives the sample to every comparison that the side takes part in.
fn note(results: &mut [Measured], side: Side, sample: Result<Sample>) -> String {
    let mut shown = String::new();
    for result in results
        .iter_mut()
        .filter(|result| result.sides().contains(&side))
    {
        let copy = match &sample {
            Ok(sample) => Ok(*sample),
            Err(error) => Err(anyhow::anyhow!("{error:#}")),
        };
        shown = result.add(side, copy);
    }
    shown
}

impl Sides {
    async fn start(args: &Args, kinds: &[Kind], scratch: &Scratch) -> Result<Sides> {
        let wanted = |side: Side| {
            let asked = args.sides.is_empty() || args.sides.iter().any(|c| c.side() == side);
            let used =
                side == Side::Phantom || kinds.iter().any(|kind| kind.peers().contains(&side));
            asked && used
        };
        let tools = postgres_program()?;
        let folder = scratch.path();
        let mut sides = Sides {
            postgres: None,
            etcd: None,
            phantom: None,
            tools,
        };
        if wanted(Side::Postgres) {
            let trio = PostgresTrio::start(&sides.tools, folder).await;
            sides.postgres = Some(trio.context("PostgreSQL with standbys")?);
        }
        if wanted(Side::Etcd) {
            sides.etcd = Some(EtcdTrio::start(folder).await.context("etcd")?);
        }
        if wanted(Side::Phantom) {
            let mut options = args.cluster.clone();
            options.no_proxy = true;
            sides.phantom = Some(
                Cluster::start(&options, scratch)
                    .await
                    .context("PhantomDB")?,
            );
        }
        Ok(sides)
    }

    fn started(&self) -> Vec<Side> {
        let all = [
            (Side::Postgres, self.postgres.is_some()),
            (Side::Etcd, self.etcd.is_some()),
            (Side::Phantom, self.phantom.is_some()),
        ];
        all.into_iter()
            .filter(|(_, there)| *there)
            .map(|(side, _)| side)
            .collect()
    }

    /// Where SQL clients of a side connect, and the processes behind it.
    fn at(&self, side: Side) -> Result<At> {
        match side {
            Side::Postgres => Ok(self.postgres.as_ref().context("not started")?.at()),
            Side::Phantom => {
                let cluster = self.phantom.as_ref().context("not started")?;
                Ok(At {
                    dsn: many_hosts(&cluster.node_dsns()),
                    pids: cluster
                        .numbers()
                        .filter_map(|n| cluster.node(n).pid())
                        .collect(),
                })
            }
            Side::Etcd => anyhow::bail!("etcd speaks no SQL"),
        }
    }

    fn prepare_pgbench(&self, bar: &indicatif::ProgressBar) -> Result<()> {
        for side in self.started() {
            if side != Side::Etcd {
                bar.set_message(format!("loading pgbench's tables on {}", side.name()));
                let at = self.at(side)?;
                pgbench::prepare(self.tools.path(), &at.dsn)
                    .with_context(|| side.name().to_owned())?;
            }
        }
        Ok(())
    }

    /// Where a program that spreads its connections by itself goes.
    fn addresses(&self, side: Side) -> Result<Vec<String>> {
        match (&self.phantom, side) {
            (Some(cluster), Side::Phantom) => Ok(cluster.node_dsns()),
            _ => Ok(vec![self.at(side)?.dsn]),
        }
    }

    async fn prepare_tpcc(&self, warehouses: i32, bar: &indicatif::ProgressBar) -> Result<()> {
        for side in self
            .started()
            .into_iter()
            .filter(|side| *side != Side::Etcd)
        {
            let told = |warehouse| {
                let name = side.name();
                bar.set_message(format!(
                    "loading warehouse {warehouse} of {warehouses} on {name}"
                ));
            };
            let dsn = &self.addresses(side)?[0];
            tpcc::prepare(dsn, warehouses, told)
                .await
                .with_context(|| side.name().to_owned())?;
            if side == Side::Phantom {
                tpcc::split(dsn, warehouses).await?;
            }
        }
        Ok(())
    }

    /// The time is the client's. The processor time includes what replicas do afterwards, which would slow down the next side.
    async fn load(&self, at: &At) -> Result<Sample> {
        const ROWS: f64 = 1e6;
        let (began, cpu_before) = (std::time::Instant::now(), at.cpu_seconds()?);
        pgbench::prepare(self.tools.path(), &at.dsn)?;
        let (seconds, mut cpu) = (began.elapsed().as_secs_f64(), at.cpu_seconds()?);
        for _ in 0..MOST_RESTS {
            tokio::time::sleep(REST).await;
            let earlier = std::mem::replace(&mut cpu, at.cpu_seconds()?);
            if cpu - earlier < QUIET_CORES * REST.as_secs_f64() {
                break;
            }
        }
        Ok(Sample {
            value: ROWS / seconds,
            server_cpu_micros: Some((cpu - cpu_before) * 1e6 / ROWS),
        })
    }

    async fn measure(
        &mut self,
        kind: Kind,
        side: Side,
        args: &Args,
        time: Duration,
    ) -> Result<Sample> {
        let seconds = time.as_secs() as u32;
        let connections = match kind {
            Kind::Pgbench(run) => {
                let figures = pgbench::run(self.tools.path(), &self.at(side)?, run, seconds)?;
                return Ok(Sample {
                    value: figures.tps,
                    server_cpu_micros: Some(figures.server_cpu_micros),
                });
            }
            Kind::TpcC(terminals, seating) => {
                let at = self.at(side)?;
                let dsns = self.addresses(side)?;
                let (sample, counts) =
                    tpcc::run(&dsns, args.warehouses, (terminals, seating), time, &at).await?;
                println!(
                    "{} transactions, {} attempts more",
                    counts.transactions, counts.again
                );
                return Ok(sample);
            }
            Kind::Load => return self.load(&self.at(side)?).await,
            Kind::Upserts(connections) => connections,
        };
        let (clients, pids) = match side {
            Side::Etcd => {
                let trio = self.etcd.as_ref().context("not started")?;
                (kv::Clients::Etcd(trio.endpoints()), trio.pids())
            }
            Side::Postgres => {
                let at = self.at(side)?;
                (kv::Clients::Sql(vec![at.dsn]), at.pids)
            }
            Side::Phantom => {
                let cluster = self.phantom.as_ref().context("not started")?;
                (kv::Clients::Sql(cluster.node_dsns()), self.at(side)?.pids)
            }
        };
        let at = At {
            dsn: String::new(),
            pids,
        };
        kv::run(
            &clients,
            connections,
            Duration::from_secs(seconds.into()),
            &at,
        )
        .await
    }

    /// After TPC-B the sums of accounts, tellers, branches and history must agree; after TPC-C its own conditions hold.
    async fn check_sums(&self, prepared: bool, has_tpcc: bool) -> Result<String> {
        let mut lines = Vec::new();
        for side in self.started() {
            if prepared && side != Side::Etcd {
                let dsn = match (&self.phantom, side) {
                    (Some(cluster), Side::Phantom) => cluster.node(1).dsn(),
                    _ => self.at(side)?.dsn,
                };
                let sums = pgbench::agreeing_sums(&connect(&dsn).await?).await;
                lines.push(format!(
                    "{}: {}",
                    side.name(),
                    sums.with_context(|| side.name().to_owned())?
                ));
            }
        }
        for side in self.started() {
            if has_tpcc && side != Side::Etcd {
                let held = tpcc::check(&self.addresses(side)?[0]).await;
                let held = held.with_context(|| side.name().to_owned())?;
                lines.push(format!("{}: {held}", side.name()));
            }
        }
        Ok(lines.join("\n"))
    }

    async fn facts(&self, args: &Args) -> Result<Vec<String>> {
        let cores = std::thread::available_parallelism().map_or(0, usize::from);
        let mut facts = vec![format!(
            "{cores} cores for clients and servers together; {} rounds, {} s a run, medians; every commit synced on a majority of three",
            args.rounds, args.seconds
        )];
        if let Some(trio) = &self.postgres {
            facts.push(trio.facts(&self.tools).await?);
        }
        if self.etcd.is_some() {
            facts.push(format!(
                "etcd: {}, its defaults; gRPC over one connection a client",
                etcd::version()?
            ));
        }
        if let Some(cluster) = &self.phantom {
            facts.push(format!(
                "PhantomDB: {}, its defaults, {} nodes",
                cluster.version()?,
                cluster.len()
            ));
        }
        Ok(facts)
    }
}

/// One address for libpq that names all hosts; each connection picks one at random.
pub fn many_hosts(dsns: &[String]) -> String {
    let mut hosts = Vec::new();
    let (mut user, mut database) = ("", "");
    for dsn in dsns {
        let rest = dsn.strip_prefix("postgres://").unwrap_or(dsn);
        if let Some(((name, host), db)) = rest
            .split_once('/')
            .and_then(|(at, db)| Some((at.split_once('@')?, db)))
        {
            (user, database) = (name, db);
            hosts.push(host);
        }
    }
    format!(
        "postgres://{user}@{}/{database}?load_balance_hosts=random",
        hosts.join(",")
    )
}

fn publish(measured: &[Measured], facts: &[String], sums: Result<String>) -> Result<bool> {
    let mut page = String::from("# Three nodes beside PostgreSQL with standbys, and etcd\n\n");
    page.extend(facts.iter().map(|fact| format!("- {fact}\n")));
    page.push_str("- a ratio above 1 means that PhantomDB is better\n");
    page.push_str(&format!("\n{}\n", result::table(measured)));
    if let Some(cpu) = result::cpu_table(measured) {
        page.push_str(&format!("\n{cpu}\n"));
    }
    let sums_agree = sums.is_ok();
    match sums {
        Ok(lines) => page.push_str(&format!("\n{lines}\n")),
        Err(error) => page.push_str(&format!(
            "\nAFTER THE LOAD THE DATA DOES NOT AGREE: {error:#}\n"
        )),
    }
    let failures: Vec<String> = measured.iter().flat_map(Measured::failures).collect();
    for failure in &failures {
        page.push_str(&format!("\nFAILED {failure}\n"));
    }
    report::publish(
        "cluster",
        &page,
        &chart::svg("Three nodes: PhantomDB / others", measured, facts),
    )?;
    Ok(failures.is_empty() && sums_agree)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn libpq_gets_all_hosts_in_one_address() {
        let dsns = [
            "postgres://u@127.0.0.1:1/d".to_owned(),
            "postgres://u@127.0.0.1:2/d".to_owned(),
        ];
        assert_eq!(
            many_hosts(&dsns),
            "postgres://u@127.0.0.1:1,127.0.0.1:2/d?load_balance_hosts=random"
        );
    }
}

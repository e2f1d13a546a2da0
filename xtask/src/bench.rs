//! Side by side with PostgreSQL, on the same disk, with the same client program.
//!
//! Both servers run during the whole task, but only one of them gets load at a time. Each workload
//! alternates A B A B … for the given number of rounds; the table holds the medians and their ratio, turned
//! so that above 1 always means that PhantomDB is better. A statement of the shop runs at both sizes in each round, and
//! those that only read alternate every few milliseconds.

mod backup;
mod chart;
mod cluster;
mod commits;
mod copy_in;
mod ddl;
mod growth;
pub mod hot_functions;
mod pgbench;
mod plan;
mod profiled;
mod replication;
mod result;
mod routines;
mod sagas;
mod search;
mod shop;
mod tpch;
pub mod training;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use tempfile::TempDir;

use crate::peer::{Peer, Program, Server, cache_folder, connect, readable_by_all};
use crate::{progress, report};
use pgbench::At;
pub use pgbench::agreeing_sums;
use plan::{Kind, Workload};
use result::{Measured, Sample, Side};

/// Rest between two measurements, so that one server's last background work is over before the other's turn.
const REST: Duration = Duration::from_secs(1);

#[derive(clap::Subcommand)]
pub enum Against {
    /// PostgreSQL with its defaults and fsync on.
    Postgres(Args),
    /// Three nodes beside PostgreSQL with two synchronous standbys, and beside etcd.
    Cluster(cluster::Args),
    /// Commits that write 2 and 8 shards beside those that write one.
    Commits(commits::Args),
    /// A backup beside pg_dump and pg_basebackup; what it costs point reads.
    Backup(backup::Args),
    /// Sagas beside Procrastinate over PostgreSQL; what sleeping ones cost.
    Sagas(sagas::Args),
    /// Lag and CPU of a stream between clusters, beside PostgreSQL's logical replication.
    Replication(replication::Args),
    /// Inverted indexes, vectors and pruned partitions, beside PostgreSQL with pgvector.
    Search(search::Args),
    /// TPC-H on one node and on three, beside PostgreSQL and DuckDB.
    Tpch(tpch::nodes::Args),
}

#[derive(clap::Args)]
#[command(after_help = "Examples:\n  cargo xtask bench postgres\n  \
    cargo xtask bench postgres --rounds 3 --seconds 10 --only select\n  \
    cargo xtask bench postgres --seconds 2 --only 'shop 200k' --only 'prepared, 8'\n  \
    cargo xtask bench postgres --only analytics --binary target/release/phantomdb\n\n\
    Writes postgres.md and postgres.svg into the folder bench of cargo's target folder.")]
pub struct Args {
    /// How often each workload runs on each server; the medians need three.
    #[arg(long, default_value_t = 3)]
    rounds: u32,
    /// How long each pgbench run takes.
    #[arg(long, default_value_t = 10)]
    seconds: u32,
    /// Run only the workloads whose name contains this text; may be given several times.
    #[arg(long)]
    only: Vec<String>,
    /// A PhantomDB program to start instead of this workspace's release build.
    #[arg(long)]
    binary: Option<PathBuf>,
    /// The server in PhantomDB's place: `postgres` measures PostgreSQL against itself.
    #[arg(long, value_enum, default_value_t = Peer::Phantom)]
    peer: Peer,
    /// Put both data folders below this folder (default: the system's temporary folder).
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Print the workloads and end.
    #[arg(long)]
    list: bool,
}

/// What every workload needs to know.
pub struct Bench {
    /// The folder of psql and pgbench.
    tools: PathBuf,
    seconds: u32,
    tpch: tpch::Results,
    /// The data that each side has, by name.
    prepared: Vec<(&'static str, Side)>,
}

/// Measures; true if every workload ran and reached its floor.
pub async fn run(against: Against) -> Result<bool> {
    match against {
        Against::Postgres(args) => beside_postgres(args).await,
        Against::Cluster(args) => cluster::run(args).await,
        Against::Commits(args) => commits::run(args).await,
        Against::Backup(args) => backup::run(args).await,
        Against::Sagas(args) => sagas::run(args).await,
        Against::Replication(args) => replication::run(args).await,
        Against::Search(args) => search::run(args).await,
        Against::Tpch(args) => tpch::nodes::run(args).await,
    }
}

async fn beside_postgres(args: Args) -> Result<bool> {
    let workloads: Vec<Workload> = plan::workloads()
        .into_iter()
        .filter(|w| args.only.iter().all(|text| w.name.contains(text)))
        .collect();
    if args.list {
        workloads.iter().for_each(|w| println!("{}", w.name));
        return Ok(true);
    }
    anyhow::ensure!(
        !workloads.is_empty(),
        "no workload has that name; --list prints them"
    );

    let postgres = crate::peer::postgres_program()?;
    let phantom = args.peer.program(args.binary.as_deref())?;
    let folder = TempDir::new_in(args.dir.clone().map_or_else(cache_folder, Ok)?)?;
    readable_by_all(folder.path())?;
    let mut servers = Servers {
        postgres: Server::start(&postgres, &folder.path().join("postgres"))
            .await
            .context("PostgreSQL")?,
        phantom: Server::start(&phantom, &folder.path().join("phantom"))
            .await
            .context("PhantomDB")?,
    };
    let mut bench = Bench {
        tools: postgres.path().to_owned(),
        seconds: args.seconds,
        tpch: tpch::Results::default(),
        prepared: Vec::new(),
    };
    let facts = facts(&args, &postgres, &phantom, &servers).await?;

    let bar = progress::bar(workloads.len() as u64 * u64::from(args.rounds) * 2, "bench");
    let mut measured = Vec::new();
    for group in workloads.chunk_by(|one, next| one.kind.differs_in_size(&next.kind)) {
        let mut results: Vec<Measured> = group.iter().map(Measured::new).collect();
        // Places in the group, and sides.
        let mut runs = Vec::new();
        for (at, workload) in group.iter().enumerate() {
            for side in Side::BOTH {
                bar.set_message(format!("preparing {} on {}", workload.name, side.name()));
                match bench.prepare(&workload.kind, side, servers.of(side)).await {
                    Ok(()) => runs.push((at, side)),
                    Err(error) => results[at].broken(side, format!("{error:#}")),
                }
            }
        }
        bar.set_message(group[0].name.clone());
        for round in 1..=args.rounds {
            let samples = bench.round(group, &runs, &servers).await?;
            for (&(at, side), sample) in runs.iter().zip(samples) {
                let (name, shown) = (&group[at].name, results[at].add(side, sample));
                bar.suspend(|| println!("{name} round {round} {:<10} {shown}", side.name()));
            }
            for side in Side::BOTH {
                servers
                    .revive(side, &postgres, &phantom, folder.path())
                    .await?;
            }
            bar.inc(2 * group.len() as u64);
        }
        measured.append(&mut results);
    }
    bar.finish_and_clear();
    let sums = check_sums(&servers, &bench.prepared).await;
    publish(&measured, &bench.tpch, &facts, &sums)?;
    let differing = bench.tpch.differing();
    servers.postgres.stop().context("stopping PostgreSQL")?;
    servers.phantom.stop().context("stopping PhantomDB")?;
    let is_fast = measured.iter().all(Measured::reaches_floor) && growth::is_kept(&measured);
    Ok(is_fast && sums.is_ok() && differing.is_empty())
}

impl Bench {
    /// Loads what the workload reads, once for all workloads that use the same data.
    async fn prepare(&mut self, kind: &Kind, side: Side, server: &Server) -> Result<()> {
        if !self.prepared.contains(&(kind.data(), side)) {
            self.load(kind, server).await?;
            self.prepared.push((kind.data(), side));
        }
        Ok(())
    }

    async fn load(&self, kind: &Kind, server: &Server) -> Result<()> {
        if let Some((query, _)) = kind.in_shop() {
            shop::fill(&server.dsn(), query.size.0).await?;
            return shop::warm_up(&self.tools, &At::of(server), query.size);
        }
        match kind {
            Kind::Pgbench { .. } => pgbench::prepare(&self.tools, &server.dsn()),
            Kind::Language(load) => load.prepare(server).await,
            Kind::CopyIn => copy_in::prepare(),
            Kind::Analytics => tpch::load(&self.tools, server).await,
            Kind::CreateTable | Kind::ManyTables => Ok(()),
        }
    }

    /// A sample for each of `runs`: a place in the group, and a side.
    async fn round(
        &mut self,
        group: &[Workload],
        runs: &[(usize, Side)],
        servers: &Servers,
    ) -> Result<Vec<Result<Sample>>> {
        let in_turns = |&(at, side): &(usize, Side)| {
            Some((At::of(servers.of(side)), group[at].kind.in_turns()?))
        };
        if let Some(runs) = runs.iter().map(in_turns).collect::<Option<Vec<_>>>() {
            return pgbench::turns::run(&self.tools, &runs, self.seconds);
        }
        let mut samples = Vec::new();
        for &(at, side) in runs {
            tokio::time::sleep(REST).await;
            samples.push(self.measure(&group[at].kind, side, servers.of(side)).await);
        }
        Ok(samples)
    }

    async fn measure(&mut self, kind: &Kind, side: Side, server: &Server) -> Result<Sample> {
        let value = match kind {
            Kind::Pgbench { run, latency } => {
                let figures = pgbench::run(&self.tools, &At::of(server), *run, self.seconds)?;
                let value = if *latency {
                    figures.latency_ms
                } else {
                    figures.tps
                };
                return Ok(Sample {
                    value,
                    server_cpu_micros: Some(figures.server_cpu_micros),
                });
            }
            Kind::Language(load) => load.measure(server).await?,
            Kind::CopyIn => copy_in::measure(&self.tools, server).await?,
            Kind::Analytics => self.tpch.run_all(side, server).await?,
            Kind::CreateTable => ddl::create_table_ms(server).await?,
            Kind::ManyTables => ddl::many_tables_seconds(server).await?,
        };
        Ok(value.into())
    }
}

struct Servers {
    postgres: Server,
    phantom: Server,
}

impl Servers {
    fn of(&self, side: Side) -> &Server {
        match side {
            Side::Phantom => &self.phantom,
            _ => &self.postgres,
        }
    }

    /// Starts a server again that a workload has brought down, so that the rest can still be measured.
    async fn revive(
        &mut self,
        side: Side,
        postgres: &Program,
        phantom: &Program,
        folder: &Path,
    ) -> Result<()> {
        let (server, program, name) = match side {
            Side::Phantom => (&mut self.phantom, phantom, "phantom"),
            _ => (&mut self.postgres, postgres, "postgres"),
        };
        if !server.is_running() {
            println!(
                "{} ended by itself; starting it again\n{}",
                side.name(),
                server.log_tail()
            );
            *server = Server::start(program, &folder.join(name)).await?;
        }
        Ok(())
    }
}

/// After TPC-B the sums of accounts, tellers, branches and history must agree.
async fn check_sums(servers: &Servers, prepared: &[(&str, Side)]) -> Result<String> {
    let mut lines = Vec::new();
    for side in Side::BOTH {
        if prepared.contains(&(pgbench::DATA, side)) {
            let session = connect(&servers.of(side).dsn()).await?;
            let sums = pgbench::agreeing_sums(&session)
                .await
                .with_context(|| side.name().to_owned())?;
            lines.push(format!("{}: {sums}", side.name()));
        }
    }
    Ok(lines.join("\n"))
}

/// Versions and settings, as lines.
async fn facts(
    args: &Args,
    postgres: &Program,
    phantom: &Program,
    servers: &Servers,
) -> Result<Vec<String>> {
    let cores = std::thread::available_parallelism().map_or(0, usize::from);
    let kernel = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let mut facts = vec![
        format!("PostgreSQL: {}, its defaults", postgres.version()?),
        format!("PhantomDB: {}, its defaults", phantom.version()?),
        format!(
            "client: psql and pgbench of that PostgreSQL; {cores} cores for client and server together"
        ),
        format!(
            "Linux {}; {} rounds, {} s a pgbench run, medians",
            kernel.trim(),
            args.rounds,
            args.seconds
        ),
    ];
    let session = connect(&servers.postgres.dsn()).await?;
    for names in [
        ["fsync", "synchronous_commit", "shared_buffers"],
        ["work_mem", "max_parallel_workers_per_gather", "jit"],
    ] {
        let mut settings = Vec::new();
        for name in names {
            let value: String = session
                .query_one(&format!("SHOW {name}"), &[])
                .await?
                .get(0);
            settings.push(format!("{name} = {value}"));
        }
        facts.push(format!("PostgreSQL: {}", settings.join(", ")));
    }
    Ok(facts)
}

/// Prints the tables, and writes them and the chart below cargo's target folder.
fn publish(
    measured: &[Measured],
    tpch: &tpch::Results,
    facts: &[String],
    sums: &Result<String>,
) -> Result<()> {
    let mut page = String::from("# PhantomDB beside PostgreSQL\n\n");
    page.extend(facts.iter().map(|fact| format!("- {fact}\n")));
    page.push_str("- a ratio above 1 means that PhantomDB is better, for every kind of figure\n");
    page.push_str(&format!("\n{}\n", result::table(measured)));
    if let Some(growth) = growth::section(measured) {
        page.push_str(&format!("\n{growth}"));
    }
    if let Some(cpu) = result::cpu_table(measured) {
        page.push_str(&format!("\n{cpu}\n"));
    }
    if let Some(queries) = tpch.table() {
        page.push_str(&format!("\n## Analytic queries, seconds\n\n{queries}\n"));
    }
    match sums {
        Ok(lines) if lines.is_empty() => {}
        Ok(lines) => page.push_str(&format!("\n{lines}\n")),
        Err(error) => page.push_str(&format!("\nAFTER TPC-B THE SUMS DO NOT AGREE: {error:#}\n")),
    }
    for failure in measured
        .iter()
        .flat_map(Measured::failures)
        .chain(tpch.failures())
    {
        page.push_str(&format!("\nFAILED {failure}\n"));
    }
    report::publish(
        "postgres",
        &page,
        &chart::svg("PhantomDB / PostgreSQL", measured, facts),
    )
}

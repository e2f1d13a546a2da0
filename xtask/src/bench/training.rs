//! The load by which a release is optimised: a little of each benchmark, on one node and on three.
//!
//! Code that does not run here is compiled to be small. So a new kind of work that is to be fast belongs in `training.sql`.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, anyhow};

use super::cluster::tpcc;
use super::pgbench::{self, At, Mode, Script};
use super::profiled::{self, CLIENTS};
use super::result::Side;
use super::{copy_in, ddl, routines, shop, tpch};
use crate::cluster::{Cluster, Scratch};
use crate::peer::{Place, Server, connect, describe, phantom_program, postgres_program};

/// Of each run of pgbench's own scripts, and of TPC-C.
const SECONDS: u32 = 4;
const TPCC_TIME: Duration = Duration::from_secs(30);
const MODES: [(Mode, u32); 2] = [(Mode::Prepared, CLIENTS), (Mode::Simple, 1)];

/// Runs a program that has counters. Each of its processes leaves them in the folder `counts` when it ends.
pub async fn run(binary: &Path, counts: &Path) -> Result<()> {
    let (tools, scratch) = (postgres_program()?, Scratch::open("training", None)?);
    let files = std::path::absolute(counts.join("%m.profraw"))?;
    let variable = ("LLVM_PROFILE_FILE".to_owned(), files.display().to_string());

    let mut place = Place::loopback()?;
    place.environment.push(variable.clone());
    let data = scratch.path().join("single");
    let mut server = Server::spawn_at(&phantom_program(Some(binary))?, &data, &place)?;
    server.wait_ready().await?;
    on_one_node(tools.path(), &server, scratch.path()).await?;
    server.stop()?;

    let mut cluster = Cluster::prepare(&profiled::three_nodes(binary), &scratch)?;
    for number in cluster.numbers() {
        let environment = &mut cluster.node_mut(number).place.environment;
        environment.push(variable.clone());
    }
    cluster.start_all().await?;
    on_three_nodes(tools.path(), &cluster).await?;
    cluster
        .numbers()
        .try_for_each(|it| cluster.node_mut(it).stop())
}

async fn on_one_node(tools: &Path, server: &Server, folder: &Path) -> Result<()> {
    let at = At::of(server);
    eprintln!("training: functions, searches, routines, definitions, a backup");
    let session = connect(&at.dsn).await?;
    let statements = include_str!("training.sql").replace("$folder", &folder.display().to_string());
    let routines = routines::LOADS
        .iter()
        .filter_map(|(_, load)| load.statement());
    let statements = statements
        .split_terminator(";\n")
        .chain([routines::DEFINITIONS]);
    for sql in statements.map(str::to_owned).chain(routines) {
        let done = session.batch_execute(&sql).await;
        done.map_err(|error| anyhow!("{}: {sql}", describe(&error)))?;
    }
    ddl::create_table_ms(server).await?;

    eprintln!("training: the shop");
    shop::fill(&at.dsn, shop::SIZES[0].0).await?;
    let queries = shop::queries(shop::SIZES[0]).map(Script::Shop);
    profiled::play(tools, &at, queries, MODES, 1)?;
    eprintln!("training: COPY, TPC-H");
    copy_in::prepare()?;
    copy_in::measure(tools, server).await?;
    tpch::load(tools, server).await?;
    tpch::Results::default()
        .run_all(Side::Phantom, server)
        .await?;
    by_key(tools, &at)
}

async fn on_three_nodes(tools: &Path, cluster: &Cluster) -> Result<()> {
    by_key(tools, &profiled::at_all_nodes(cluster))?;
    eprintln!("training: TPC-C");
    profiled::prepare_tpcc(cluster).await?;
    profiled::run_tpcc(cluster, TPCC_TIME).await?;
    tpcc::check(&cluster.node_dsns()[0]).await.map(drop)
}

fn by_key(tools: &Path, at: &At) -> Result<()> {
    eprintln!("training: pgbench");
    pgbench::prepare(tools, &at.dsn)?;
    let scripts = [Script::SelectOnly, Script::TpcB];
    profiled::play(tools, at, scripts, MODES, SECONDS)
}

//! TPC-C, the load of a wholesaler: its tables, its five transactions in their mix, and its consistency conditions.
//!
//! It differs from an official run in two things that matter: terminals do not think between transactions, and the data comes
//! from formulas. Each connection is a terminal of one warehouse; a tenth of the orders and a seventh of the payments reach into others.
//! A transaction that fails with 40001 or 40P01 is tried again, as programs do.

mod terminal;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};

use crate::bench::pgbench::At;
use crate::bench::result::Sample;
use crate::cluster::{Cluster, spread};
use crate::peer::{Session, connect, describe, sqlstate};
use terminal::{Counts, Terminal};

const TABLES: &str = include_str!("tpcc/tables.sql");
const WAREHOUSE: &str = include_str!("tpcc/warehouse.sql");
const CONDITIONS: &str = include_str!("tpcc/conditions.sql");
const ITEMS: &str = "INSERT INTO item SELECT i, 1 + i % 10000, 'item ' || i, 1 + i * 7919 % 9900 / 100.0, md5(i::text)
    FROM generate_series(1, 100000) i";
/// Tables and indexes whose keys begin with a warehouse.
const BY_WAREHOUSE: [&str; 10] = [
    "warehouse",
    "district",
    "customer",
    "customer_by_name",
    "history",
    "new_order",
    "orders",
    "orders_by_customer",
    "order_line",
    "stock",
];
/// How long terminals work before a kill; twice as long after it.
const BEFORE_KILL: Duration = Duration::from_secs(1);
const HEALTHY_LIMIT: Duration = Duration::from_secs(120);

/// To which nodes terminals connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Seating {
    /// Those of a third of the warehouses to the same node, as an application that routes by tenant.
    ByWarehouse,
    /// To one after the other, as behind a load balancer: each shard has clients at all nodes, until it is split between them.
    InTurn,
    /// The same, but unlike in the specification each transaction is of any warehouse, as over a pool of connections.
    Pooled,
    /// All to the first, as they did to their PostgreSQL server.
    OneNode,
}

impl Seating {
    pub fn name(self) -> &'static str {
        match self {
            Seating::ByWarehouse => "at their warehouse's node",
            Seating::InTurn => "at all nodes in turn",
            Seating::Pooled => "at all nodes, for any warehouse",
            Seating::OneNode => "at one node",
        }
    }

    /// How long each side works before it is measured: caches fill, and leases follow their clients.
    pub fn warm_up(self) -> Duration {
        match self {
            // The last shard is split between its gateways after about 45 s: one with little load takes long to fill its sample.
            Seating::InTurn => Duration::from_secs(60),
            _ => Duration::from_secs(25),
        }
    }

    /// From 0 on; it may be above the number of nodes.
    fn node(self, home: i32, warehouses: i32) -> usize {
        match self {
            Seating::ByWarehouse => thirds(warehouses).range(..=home).count() - 1,
            Seating::InTurn | Seating::Pooled => home as usize - 1,
            Seating::OneNode => 0,
        }
    }
}

async fn run_all(session: &Session, statements: &str) -> Result<()> {
    for statement in statements.split_inclusive(';') {
        session
            .batch_execute(statement)
            .await
            .map_err(|error| anyhow!("{}: {statement}", describe(&error)))?;
    }
    Ok(())
}

/// Makes the tables and fills them.
pub async fn prepare(dsn: &str, warehouses: i32, told: impl Fn(i32)) -> Result<()> {
    let session = connect(dsn).await?;
    run_all(&session, TABLES).await?;
    run_all(&session, ITEMS).await?;
    for warehouse in 1..=warehouses {
        told(warehouse);
        run_all(&session, &WAREHOUSE.replace("$w", &warehouse.to_string())).await?;
    }
    run_all(&session, "ANALYZE").await
}

/// The first warehouse of each third.
fn thirds(warehouses: i32) -> BTreeSet<i32> {
    BTreeSet::from([1, 1 + warehouses / 3, 1 + 2 * warehouses / 3])
}

/// Puts what belongs to warehouses into three shards for each table and index, if there are three warehouses; and the items, which
/// are only read, apart.
pub async fn split(dsn: &str, warehouses: i32) -> Result<()> {
    let session = connect(dsn).await?;
    let firsts = thirds(warehouses);
    let borders = (BY_WAREHOUSE.iter()).flat_map(|it| firsts.iter().map(move |at| (*it, *at)));
    for (table, first) in borders.chain([("item", 1)]) {
        let split = format!("SELECT phantom.split_shard('{table}', {first})");
        match session.batch_execute(&split).await {
            // The cluster has split there by itself, for the load of filling the tables.
            Err(error) if sqlstate(&error) == Some("42710") => {}
            done => done.map_err(|error| anyhow!("{}: {split}", describe(&error)))?,
        }
    }
    spread::wait_for_leases(dsn).await
}

/// Kills one node after the other while terminals work at all of them. Terminals end with the first error that is not tried again.
pub async fn kill_nodes(cluster: &mut Cluster, warehouses: i32, kills: usize) -> Result<()> {
    for kill in 0..kills {
        let mut tasks = Vec::new();
        let dsns = cluster.node_dsns();
        for (home, dsn) in (1..=warehouses)
            .cycle()
            .zip(dsns.iter().cycle())
            .take(3 * dsns.len())
        {
            let terminal = Terminal::open(
                dsn,
                Some(home),
                warehouses,
                (kill * 1000 + tasks.len()) as u64,
            )
            .await?;
            tasks.push(tokio::spawn(
                terminal.work_until(Instant::now() + 3 * BEFORE_KILL),
            ));
        }
        tokio::time::sleep(BEFORE_KILL).await;
        ensure!(
            !tasks.iter().any(|task| task.is_finished()),
            "a terminal failed before the kill"
        );
        let victim = 1 + kill % cluster.len();
        cluster.node_mut(victim).kill()?;
        for (number, task) in tasks.into_iter().enumerate() {
            if let Err(error) = task.await?
                && 1 + number % dsns.len() != victim
            {
                println!("kill {kill}, at a node that lives: {error:#}");
            }
        }
        cluster.restart(victim).await?;
        cluster.wait_healthy(HEALTHY_LIMIT).await?;
    }
    Ok(())
}

/// Works for some time at so many terminals. The sample is in new orders a second.
pub async fn run(
    dsns: &[String],
    warehouses: i32,
    (terminals, seating): (u32, Seating),
    time: Duration,
    at: &At,
) -> Result<(Sample, Counts)> {
    let mut started = Vec::new();
    for number in 0..terminals {
        let home = 1 + number as i32 % warehouses;
        let dsn = &dsns[seating.node(home, warehouses) % dsns.len()];
        let seed = started.len() as u64;
        let home = (seating != Seating::Pooled).then_some(home);
        started.push(Terminal::open(dsn, home, warehouses, seed).await?);
    }
    let cpu_before = at.cpu_seconds()?;
    let began = Instant::now();
    let tasks: Vec<_> = started
        .into_iter()
        .map(|terminal| tokio::spawn(terminal.work_until(began + time)))
        .collect();
    let mut counts = Counts::default();
    for task in tasks {
        counts += task.await??;
    }
    let seconds = began.elapsed().as_secs_f64();
    let server_cpu = at.cpu_seconds()? - cpu_before;
    let sample = Sample {
        value: counts.new_orders as f64 / seconds,
        server_cpu_micros: Some(server_cpu * 1e6 / counts.transactions.max(1) as f64),
    };
    Ok((sample, counts))
}

/// Fails with the first consistency condition that does not hold.
pub async fn check(dsn: &str) -> Result<String> {
    let session = connect(dsn).await?;
    let queries: Vec<&str> = CONDITIONS.split(';').map(str::trim).collect();
    let mut held = 0;
    for query in queries.into_iter().filter(|query| !query.is_empty()) {
        let broken = session
            .query(query, &[])
            .await
            .map_err(|error| anyhow!("{}: {query}", describe(&error)))?;
        let count = broken.len();
        ensure!(count == 0, "TPC-C: {count} rows break a condition: {query}");
        held += 1;
    }
    let orders = session.query_one("SELECT count(*) FROM orders", &[]).await;
    let orders: i64 = orders.context("the orders")?.get(0);
    Ok(format!(
        "{held} consistency conditions of TPC-C hold, {orders} orders"
    ))
}

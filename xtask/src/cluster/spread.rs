//! A small table in eight shards, for transactions that write a chosen number of them.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::{Cluster, POLL, view};
use crate::peer::connect;

pub const SHARDS: i32 = 8;
/// Rows of each shard.
pub const ROWS: i32 = 100;
/// The leases are spread within this.
const SPREAD_LIMIT: Duration = Duration::from_secs(120);

/// Makes the table `spread (id, n)`, with `n` 0 in all rows. Its leases stay spread, wherever its clients are.
pub async fn create(cluster: &Cluster) -> Result<()> {
    let session = connect(&cluster.node(1).dsn()).await?;
    let last = SHARDS * ROWS - 1;
    let table = format!(
        "CREATE TABLE spread (id int PRIMARY KEY, n bigint NOT NULL);
         INSERT INTO spread SELECT g, 0 FROM generate_series(0, {last}) g"
    );
    session.batch_execute(&table).await?;
    let by_number = "SELECT phantom.set_balance_strategy('even')";
    session.batch_execute(by_number).await?;
    for shard in 0..SHARDS {
        let split = format!("SELECT phantom.split_shard('spread', {})", shard * ROWS);
        session.batch_execute(&split).await?;
    }
    wait_for_leases(&cluster.node(1).dsn()).await
}

/// Waits until every node holds about its share of the leases.
pub async fn wait_for_leases(dsn: &str) -> Result<()> {
    let session = connect(dsn).await?;
    let began = Instant::now();
    loop {
        let nodes = view::spread(&session).await?.unwrap_or_default();
        let leases = || nodes.values().map(|node| node.leases);
        if leases().max() <= leases().min().map(|least| least + 2) {
            return Ok(());
        }
        ensure!(
            began.elapsed() < SPREAD_LIMIT,
            "the leases are not spread: {nodes:?}"
        );
        tokio::time::sleep(POLL).await;
    }
}

/// A condition for one row in each of `count` shards, from the shard `first` on and round.
pub fn rows(row: i32, first: i32, count: i32) -> String {
    let ids = (first..first + count).map(|shard| (shard % SHARDS * ROWS + row).to_string());
    format!("id IN ({})", ids.collect::<Vec<_>>().join(", "))
}

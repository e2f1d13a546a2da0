//! `phantomdb demo --regions 3`: the shop over regions that are far apart, and commands to lose one.

use super::Processes;
use super::node::DemoNode;
use crate::shell::Extension;
use futures::future::try_join_all;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio_postgres::Client;

/// The first is the primary one.
pub const REGIONS: [&str; 3] = ["eu", "us", "asia"];
/// Each has a node in each region.
pub const ZONES: [&str; 3] = ["a", "b", "c"];
/// Between any two regions.
pub const ROUND_TRIP: &str = "40ms";

/// Fewer than on three nodes: each is kept five times on this machine.
pub const ORDERS: u32 = 3_000;

/// Copies of the shop take seconds on a quiet machine.
const PLACEMENT_TIMEOUT: Duration = Duration::from_secs(180);
const PLACEMENT_POLL: Duration = Duration::from_millis(250);

/// Once the shop is loaded.
pub const SCHEMA: &[&str] = &[
    "ALTER DATABASE phantom SET (phantom.regions = 'eu, us, asia', phantom.primary_region = 'eu',
        phantom.survive = 'region')",
    "ALTER TABLE products SET (locality = 'global')",
    "CREATE TABLE carts (
        id uuid PRIMARY KEY DEFAULT gen_random_uuid(),
        customer_id integer NOT NULL,
        product_id integer NOT NULL
    ) WITH (locality = 'regional by row')",
];

/// Shards with a home, and what one of all shards lacks.
const PLACEMENT: &str = "SELECT count(home), max(missing) FROM phantom.shards";

pub const TOUR: &str = r"Try, and watch the times. Run each SELECT again after a moment: the first read in a region asks eu.

\gateway us
SELECT name FROM customers WHERE id = 1;      -- regional: at home in eu, a round trip away
SELECT name FROM products WHERE id = 1;       -- global: read here
INSERT INTO carts (customer_id, product_id) VALUES (1, 7) RETURNING phantom_region;
                                              -- by row: at home here; a second region must have it
SELECT * FROM carts WHERE phantom_region = 'us';
SET phantom.read_from = 'nearest';
SELECT name FROM customers WHERE id = 1;      -- a moment old, and read here
RESET phantom.read_from;

\kill eu
UPDATE customers SET name = 'Ada' WHERE id = 1;
SELECT id, home, replicas, lease_holder, missing FROM phantom.shards;
\revive eu
SELECT move, reason FROM phantom.moves ORDER BY id DESC LIMIT 5;
";

const HELP: &str = "\
\\gateway REGION   connect to a node of eu, us or asia
  \\kill REGION      kill -9 its three nodes
  \\revive REGION    start them again";

/// Waits until all shards lie as [`SCHEMA`] asks.
pub async fn until_placed(client: &Client) -> Result<(), String> {
    let began = Instant::now();
    loop {
        let lacks = match client.query_one(PLACEMENT, &[]).await {
            Ok(row) => match (row.get::<_, i64>(0), row.get::<_, Option<String>>(1)) {
                (1.., None) => return Ok(()),
                (_, lacks) => lacks.unwrap_or_else(|| "no shard has a home".to_owned()),
            },
            Err(error) => super::chain(&error),
        };
        if began.elapsed() > PLACEMENT_TIMEOUT {
            return Err(format!(
                "the shards are not placed after {PLACEMENT_TIMEOUT:?}: {lacks}"
            ));
        }
        tokio::time::sleep(PLACEMENT_POLL).await;
    }
}

/// The shell's commands for regions.
pub struct RegionCommands {
    pub runtime: Handle,
    pub processes: Processes,
    /// Of the node that the shell is connected to.
    pub region: &'static str,
}

impl Extension for RegionCommands {
    fn help(&self) -> &'static str {
        HELP
    }

    fn knows(&self, command: &str) -> bool {
        ["\\gateway", "\\kill", "\\revive"].contains(&command)
    }

    fn run(&mut self, command: &str, argument: &str) -> Result<Option<String>, String> {
        let Some(region) = REGIONS.into_iter().find(|region| *region == argument) else {
            return Err(format!("{command} needs a region: {}", REGIONS.join(", ")));
        };
        let runtime = self.runtime.clone();
        runtime.block_on(self.act(command, region))
    }
}

impl RegionCommands {
    async fn act(&mut self, command: &str, region: &'static str) -> Result<Option<String>, String> {
        let mut started = self.processes.lock().await;
        let nodes = &mut started.nodes;
        let is_there = |node: &DemoNode| node.region == Some(region);
        let gateway = match command {
            "\\kill" => {
                for node in nodes.iter_mut().filter(|node| is_there(node)) {
                    node.process.kill().await;
                }
                println!("The nodes of {region} are dead.");
                let running = nodes.iter().find(|node| node.is_running());
                running.filter(|_| region == self.region)
            }
            "\\revive" => {
                let dead = nodes
                    .iter_mut()
                    .filter(|node| is_there(node) && !node.is_running());
                try_join_all(dead.map(DemoNode::restart)).await?;
                println!("The nodes of {region} run.");
                None
            }
            _ => {
                let node = nodes
                    .iter()
                    .find(|node| is_there(node) && node.is_running());
                Some(node.ok_or_else(|| format!("{region} is dead; \\revive {region} starts it"))?)
            }
        };
        Ok(gateway.map(|node| {
            self.region = node.region.unwrap_or(region);
            println!("Your gateway is in {}.", self.region);
            node.process.url.clone()
        }))
    }
}

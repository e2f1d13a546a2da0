//! `phantomdb demo --autoscale 1..5`: a load rises and falls, and a threshold policy starts and drains nodes for it.
//!
//! The policy watches statements and not processor time, since all nodes share this machine's cores. The demo only makes
//! the load and tells what the views say; the cluster decides, and starts the nodes itself (`--scale-with local:`).

use super::{MOST_NODES, chain};
use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio_postgres::{Client, NoTls};

/// Statements a second at one node, above which the policy adds nodes and below which it removes one.
const ABOVE: f64 = 100.0;
const BELOW: f64 = 50.0;
/// Statements a second in all, before and after the wave.
const QUIET: f64 = 30.0;
/// Seconds from the beginning at which the load rises, has risen, falls, and has fallen.
const WAVE: [f64; 4] = [5.0, 55.0, 75.0, 95.0];
/// If the cluster has not come to rest by then, something is wrong.
const LONGEST: Duration = Duration::from_secs(300);

const CLIENTS: u32 = 16;
const ACCOUNTS: u64 = 1000;
/// One of so many statements writes.
const WRITE_EVERY: u64 = 10;
/// As a pool renews its connections, so that new nodes get some.
const CONNECTION_LIFE: Duration = Duration::from_secs(5);
/// A client that has fallen behind catches up with no more than this.
const MOST_BACKLOG: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Between two looks at the views, and between two lines about the load.
const POLL: Duration = Duration::from_millis(500);
const TELL_LOAD: Duration = Duration::from_secs(10);

const DECISIONS: &str = "SELECT id, coalesce(change, 'stay at ' || from_nodes), reason, outcome, detail \
                         FROM phantom.scaling_decisions ORDER BY id";
const NODES: &str = "SELECT count(*) FROM phantom.nodes WHERE wanted <> 'gone'";

/// The fewest and the most nodes: `1..5`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    pub min: u32,
    pub max: u32,
}

impl FromStr for Bounds {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let numbers = text.split_once("..");
        match numbers.and_then(|(min, max)| min.parse().ok().zip(max.parse().ok())) {
            Some((min, max)) if 1 <= min && min < max && max <= MOST_NODES => {
                Ok(Bounds { min, max })
            }
            _ => Err(format!(
                "it is two rising numbers from 1 to {MOST_NODES}, such as 1..5"
            )),
        }
    }
}

/// What the clients have seen.
#[derive(Default)]
struct Counts {
    answered: AtomicU64,
    /// Failed, as when a node that drains ends its sessions, and sent again on a new connection.
    repeated: AtomicU64,
}

/// Returns when the load has fallen and the cluster is as small as it gets. `first` is the node that stays, `proxy` is for the load.
pub async fn run(first: &str, proxy: &str, bounds: Bounds) -> Result<(), String> {
    let client = prepare(first, bounds)
        .await
        .map_err(|error| chain(&error))?;
    println!("Meanwhile, in another terminal: phantomdb node ls --url {proxy}\n");
    let (began, counts) = (Instant::now(), Arc::new(Counts::default()));
    let mut clients = JoinSet::new();
    for number in 0..CLIENTS {
        let (url, counts) = (proxy.to_owned(), Arc::clone(&counts));
        clients.spawn(async move { work(&url, number, began, bounds, &counts).await });
    }
    let mut story = Story {
        began,
        outcomes: BTreeMap::new(),
        load_told: (began, 0),
        sizes: Vec::new(),
    };
    let mut trouble = "the cluster still changes".to_owned();
    while began.elapsed() < LONGEST {
        tokio::time::sleep(POLL).await;
        match story.tell(&client, bounds, &counts).await {
            Ok(true) => {
                let sizes = Vec::from_iter(story.sizes.iter().map(i64::to_string));
                println!(
                    "\nNodes: {}. {} statements were answered; {} had to be sent again.",
                    sizes.join(" → "),
                    counts.answered.load(Ordering::Relaxed),
                    counts.repeated.load(Ordering::Relaxed),
                );
                return Ok(());
            }
            Ok(false) => {}
            Err(error) => trouble = chain(&error),
        }
    }
    Err(format!("after {LONGEST:?}: {trouble}"))
}

async fn prepare(url: &str, bounds: Bounds) -> Result<Client, tokio_postgres::Error> {
    let client = connect(url).await?;
    let table = format!(
        "CREATE TABLE accounts (id int8 PRIMARY KEY, visits int8 NOT NULL);
         INSERT INTO accounts SELECT id, 0 FROM generate_series(0, {ACCOUNTS} - 1) id"
    );
    client.batch_execute(&table).await?;
    for part in 1..u64::from(bounds.max) {
        let at = ACCOUNTS * part / u64::from(bounds.max);
        let split = format!("SELECT phantom.split_shard('accounts', {at})");
        client.batch_execute(&split).await?;
    }
    let Bounds { min, max } = bounds;
    let policy = format!(
        r#"SELECT phantom.set_scaling_policy('busy', '{{"kind": "threshold", "metric": "statements",
    "above": {ABOVE}, "below": {BELOW}, "window": "4s", "cooldown": "4s", "min_nodes": {min}, "max_nodes": {max}}}');"#
    );
    client.batch_execute(&policy).await?;
    let peak = peak(bounds);
    println!(
        "{policy}\n\nThe load rises from {QUIET} to {peak} statements a second, and falls again."
    );
    Ok(client)
}

async fn connect(url: &str) -> Result<Client, tokio_postgres::Error> {
    let (client, connection) = tokio_postgres::connect(url, NoTls).await?;
    // An error shows in the statement that meets it.
    tokio::spawn(connection);
    Ok(client)
}

/// What the most nodes can just take.
fn peak(bounds: Bounds) -> f64 {
    (f64::from(bounds.max) - 0.25) * ABOVE
}

/// Statements a second in all.
fn load(since: Duration, bounds: Bounds) -> f64 {
    let ramp = |from: f64, to: f64| ((since.as_secs_f64() - from) / (to - from)).clamp(0.0, 1.0);
    QUIET + (peak(bounds) - QUIET) * (ramp(WAVE[0], WAVE[1]) - ramp(WAVE[2], WAVE[3]))
}

/// One client, for ever.
async fn work(url: &str, number: u32, began: Instant, bounds: Bounds, counts: &Counts) {
    let pause = || Duration::from_secs_f64(f64::from(CLIENTS) / load(began.elapsed(), bounds));
    let (mut due, mut turn) = (began + pause() * number / CLIENTS, u64::from(number) * 61);
    loop {
        let Ok(client) = connect(url).await else {
            tokio::time::sleep(RETRY_PAUSE).await;
            continue;
        };
        let until = Instant::now() + CONNECTION_LIFE + CONNECTION_LIFE * number / CLIENTS;
        while Instant::now() < until {
            tokio::time::sleep_until(due.into()).await;
            let id = turn * 37 % ACCOUNTS;
            let statement = match turn % WRITE_EVERY {
                0 => format!("UPDATE accounts SET visits = {turn} WHERE id = {id}"),
                _ => format!("SELECT visits FROM accounts WHERE id = {id}"),
            };
            if client.batch_execute(&statement).await.is_err() {
                counts.repeated.fetch_add(1, Ordering::Relaxed);
                tokio::time::sleep(RETRY_PAUSE).await;
                break;
            }
            counts.answered.fetch_add(1, Ordering::Relaxed);
            turn += 1;
            due = (due + pause()).max(Instant::now() - MOST_BACKLOG);
        }
    }
}

/// What has been told.
struct Story {
    began: Instant,
    /// By the number of the decision.
    outcomes: BTreeMap<i64, String>,
    /// When the load was told last, and the statements until then.
    load_told: (Instant, u64),
    /// The nodes that the cluster has had.
    sizes: Vec<i64>,
}

impl Story {
    /// Prints what is new. `true`: the story is over.
    async fn tell(
        &mut self,
        client: &Client,
        bounds: Bounds,
        counts: &Counts,
    ) -> Result<bool, tokio_postgres::Error> {
        let decisions = client.query(DECISIONS, &[]).await?;
        let nodes: i64 = client.query_one(NODES, &[]).await?.get(0);
        let seconds = self.began.elapsed().as_secs();
        let say = |line: String| println!("{:2}:{:02}  {line}", seconds / 60, seconds % 60);
        let size = cluster::scaling::nodes_in_words(nodes as usize);
        if self.sizes.last() != Some(&nodes) {
            self.sizes.push(nodes);
        }
        let (told, answered) = (self.load_told, counts.answered.load(Ordering::Relaxed));
        if told.0.elapsed() >= TELL_LOAD {
            let rate = (answered - told.1) as f64 / told.0.elapsed().as_secs_f64();
            let bar = "█".repeat((rate / 20.0).ceil() as usize);
            say(format!("{size:7} {rate:4.0}/s {bar}"));
            self.load_told = (Instant::now(), answered);
        }
        let mut is_smallest = nodes <= i64::from(bounds.min);
        for row in &decisions {
            let (change, reason, outcome): (&str, &str, &str) =
                (row.get(1), row.get(2), row.get(3));
            let detail = row.get::<_, Option<&str>>(4).unwrap_or_default();
            let before = self.outcomes.insert(row.get(0), outcome.to_owned());
            if before.is_none() {
                say(format!("{change}: {reason}"));
            }
            match outcome {
                _ if before.as_deref() == Some(outcome) => {}
                "running" => {}
                "done" => say(format!("  done: {size}")),
                _ => say(format!("  {outcome}: {detail}")),
            }
            let is_at_floor = detail.ends_with("none can go");
            is_smallest = is_at_floor || (outcome == "done" && nodes <= i64::from(bounds.min));
        }
        Ok(is_smallest && seconds as f64 > WAVE[3])
    }
}

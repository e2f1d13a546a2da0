//! The clients that overload the cluster.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use rand::Rng;
use tokio::sync::{Mutex, mpsc};
use tokio::task::JoinSet;
use tokio_postgres::Statement;

use crate::peer::{Session, connect, describe, sqlstate};

/// Enough to keep all cores busy.
const PEAK_CLIENTS_PER_CORE: usize = 3;
/// Connections of one kind to one node, at least and at most. Both kinds stay below a node's default `--max-connections`.
const LEAST_PER_NODE: usize = 32;
const MOST_PER_NODE: usize = 450;
/// Each statement needs a connection for its time in the queue. There are so many times more, so that none waits for one.
const SPARE_CONNECTIONS: f64 = 2.0;
/// The schedule is followed in steps of this length.
const STEP: Duration = Duration::from_millis(1);

/// A query with one parameter.
#[derive(Clone, Copy)]
pub struct Kind {
    pub name: &'static str,
    pub sql: &'static str,
    /// The parameter is a random number below this.
    pub parameters: i32,
}

/// What came of the queries of one kind.
#[derive(Default)]
pub struct Offered {
    pub scheduled: usize,
    /// Of all that were answered, from their place in the schedule.
    pub micros: Vec<u64>,
    pub in_time: usize,
    /// With 53300 or 53200.
    pub refused: usize,
    /// No connection was free before the deadline.
    pub unsent: usize,
    pub failures: BTreeMap<String, usize>,
}

struct Client {
    session: Session,
    statement: Statement,
    kind: Kind,
}

impl Client {
    async fn connect(dsn: &str, kind: Kind) -> Result<Client> {
        let session = connect(dsn).await?;
        Ok(Client {
            statement: session.prepare(kind.sql).await?,
            session,
            kind,
        })
    }

    async fn ask(&self) -> Result<(), tokio_postgres::Error> {
        let parameter = rand::rng().random_range(0..self.kind.parameters);
        self.session.query(&self.statement, &[&parameter]).await?;
        Ok(())
    }
}

/// Queries a second that the cluster answers for a few clients that wait for each.
pub async fn peak(dsns: &[String], kind: Kind, time: Duration) -> Result<f64> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let count = (cores * PEAK_CLIENTS_PER_CORE).next_multiple_of(dsns.len());
    let mut clients = Vec::new();
    for dsn in dsns.iter().cycle().take(count) {
        clients.push(Client::connect(dsn, kind).await?);
    }
    let began = Instant::now();
    let asking = clients.iter().map(|client| async move {
        let mut answers = 0_u32;
        while began.elapsed() < time {
            client.ask().await?;
            answers += 1;
        }
        anyhow::Ok(answers)
    });
    let answers: u32 = futures::future::try_join_all(asking).await?.iter().sum();
    Ok(f64::from(answers) / began.elapsed().as_secs_f64())
}

/// Connections to all nodes for one kind of query at one rate.
pub struct Clients {
    clients: Vec<Client>,
    rate: f64,
}

impl Clients {
    pub async fn connect(
        dsns: &[String],
        kind: Kind,
        rate: f64,
        queue_time: Duration,
    ) -> Result<Clients> {
        ensure!(rate > 0.0, "--times must be above 0");
        let needed = rate * queue_time.as_secs_f64() * SPARE_CONNECTIONS / dsns.len() as f64;
        let count = (needed as usize).clamp(LEAST_PER_NODE, MOST_PER_NODE) * dsns.len();
        let patience = format!("SET phantom.max_queue_time = {}", queue_time.as_millis());
        let mut clients = Vec::new();
        for dsn in dsns.iter().cycle().take(count) {
            let client = Client::connect(dsn, kind).await?;
            client.session.batch_execute(&patience).await?;
            clients.push(client);
        }
        Ok(Clients { clients, rate })
    }

    /// Sends queries at the rate, whatever becomes of them.
    pub async fn offer(self, time: Duration, deadline: Duration) -> Result<Offered> {
        let scheduled = (self.rate * time.as_secs_f64()) as usize;
        let (schedule, due) = mpsc::channel(scheduled.max(1));
        let due = Arc::new(Mutex::new(due));
        let mut tasks = JoinSet::new();
        for client in self.clients {
            tasks.spawn(serve(client, Arc::clone(&due), deadline));
        }
        let began = Instant::now();
        for number in 0..scheduled {
            let at = began + Duration::from_secs_f64(number as f64 / self.rate);
            if let Some(early) = at.checked_duration_since(Instant::now()) {
                tokio::time::sleep(early.max(STEP)).await;
            }
            schedule.send(at).await?;
        }
        drop(schedule);
        let mut all = Offered {
            scheduled,
            ..Offered::default()
        };
        for part in tasks.join_all().await {
            all.micros.extend(part.micros);
            all.in_time += part.in_time;
            all.refused += part.refused;
            all.unsent += part.unsent;
            for (error, count) in part.failures {
                *all.failures.entry(error).or_default() += count;
            }
        }
        Ok(all)
    }
}

/// One connection takes what is due, until the schedule ends.
async fn serve(
    client: Client,
    due: Arc<Mutex<mpsc::Receiver<Instant>>>,
    deadline: Duration,
) -> Offered {
    let mut part = Offered::default();
    loop {
        let Some(at) = due.lock().await.recv().await else {
            return part;
        };
        if at.elapsed() > deadline {
            part.unsent += 1;
            continue;
        }
        match client.ask().await {
            Ok(()) => {
                let took = at.elapsed();
                part.micros.push(took.as_micros() as u64);
                part.in_time += usize::from(took <= deadline);
            }
            Err(error) if matches!(sqlstate(&error), Some("53300" | "53200")) => part.refused += 1,
            Err(error) => *part.failures.entry(describe(&error)).or_default() += 1,
        }
    }
}

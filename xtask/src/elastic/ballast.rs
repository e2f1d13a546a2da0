//! The large table, and clients that read and update its rows at a constant rate, as an application with a pool does.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use bytes::Bytes;
use futures::SinkExt;
use rand::distr::{Alphanumeric, SampleString};
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use tokio::task::JoinHandle;
use tokio::time::MissedTickBehavior;
use tokio_postgres::Statement;

use crate::cluster::outcome::{Doubt, Trouble};
use crate::peer::{Session, describe, try_connect};
use crate::progress;

/// Of a row's filler, which is random, so that it takes its room on disks and wires.
const ROW_BYTES: usize = 1024;
/// Rows of one COPY.
const PIECE_ROWS: i64 = 8192;
const CLIENTS: u32 = 32;
/// One visit of so many updates its row.
const UPDATE_ONE_IN: u32 = 10;
/// The pool replaces a connection after so long, so new nodes get some.
const CONNECTION_LIFE: Duration = Duration::from_secs(20);
/// A statement or a connection without an answer for so long is given up.
const PATIENCE: Duration = Duration::from_secs(10);

const CREATE: &str =
    "CREATE TABLE ballast (id bigint PRIMARY KEY, updates bigint NOT NULL, filler text NOT NULL)";
const READ: &str = "SELECT filler FROM ballast WHERE id = $1";
const UPDATE: &str = "UPDATE ballast SET updates = updates + 1 WHERE id = $1";
const CHECKSUM: &str = "SELECT count(*), sum(hashtext(id || filler)::bigint)::bigint, sum(updates)::bigint FROM ballast";

/// Makes the table; gives the number of its rows.
pub async fn fill(session: &Session, mib: i64) -> Result<i64> {
    let failed = |error| anyhow!("filling the table: {}", describe(&error));
    session.batch_execute(CREATE).await.map_err(failed)?;
    let (rows, mut dice) = ((mib << 20) / ROW_BYTES as i64, SmallRng::seed_from_u64(1));
    let bar = progress::bar(rows as u64, "filling");
    // Random text is dear: each row takes a piece of one long text.
    let text = Alphanumeric.sample_string(&mut dice, 4 << 20);
    for first in (0..rows).step_by(PIECE_ROWS as usize) {
        let mut lines = String::new();
        for id in first..rows.min(first + PIECE_ROWS) {
            let at = dice.random_range(0..text.len() - ROW_BYTES);
            lines.push_str(&format!("{id}\t0\t{}\n", &text[at..at + ROW_BYTES]));
        }
        let sink = session.copy_in("COPY ballast FROM STDIN").await;
        let mut sink = pin!(sink.map_err(failed)?);
        sink.send(Bytes::from(lines)).await.map_err(failed)?;
        bar.inc(sink.finish().await.map_err(failed)?);
    }
    bar.finish_and_clear();
    Ok(rows)
}

/// What the table holds.
#[derive(Clone, Copy, Debug)]
pub struct Checksum {
    /// Their number, and the sum of their hashes.
    rows: (i64, i64),
    updates: i64,
}

pub async fn checksum(session: &Session) -> Result<Checksum> {
    let row = session.query_one(CHECKSUM, &[]).await;
    let row = row.map_err(|error| anyhow!("{}: {CHECKSUM}", describe(&error)))?;
    Ok(Checksum {
        rows: (row.get(0), row.get(1)),
        updates: row.get(2),
    })
}

/// What the clients saw.
#[derive(Default)]
pub struct Visits {
    /// Statements that were answered in each second.
    pub per_second: Vec<u64>,
    /// How often each SQLSTATE, or breaking connection, ended a statement.
    pub troubles: BTreeMap<String, u64>,
    /// Updates that were acknowledged, and those of unknown outcome.
    updates: i64,
    unknown: i64,
    /// Statements that did not find their row.
    missed: u64,
}

impl Visits {
    /// One line for each violation.
    pub async fn verify(&self, session: &Session, before: Checksum) -> Result<Vec<String>> {
        let (after, mut violations) = (checksum(session).await?, Vec::new());
        if after.rows != before.rows {
            violations.push(format!("the rows differ: {after:?}, at first {before:?}"));
        }
        if !(self.updates..=self.updates + self.unknown).contains(&after.updates) {
            violations.push(format!(
                "the table has {} updates; {} were acknowledged, {} are unknown",
                after.updates, self.updates, self.unknown
            ));
        }
        if self.missed > 0 {
            violations.push(format!("{} statements found no row", self.missed));
        }
        Ok(violations)
    }

    fn count(&mut self, second: usize, statements: u64) {
        let seconds = self.per_second.len().max(second + 1);
        self.per_second.resize(seconds, 0);
        self.per_second[second] += statements;
    }
}

/// Running clients.
pub struct Visitors {
    clients: Vec<JoinHandle<Visits>>,
    stop: Arc<AtomicBool>,
}

impl Visitors {
    /// `rate`: statements a second over all clients.
    pub fn start(dsn: &str, rows: i64, rate: u32) -> Visitors {
        let (stop, began) = (Arc::new(AtomicBool::new(false)), Instant::now());
        let period = Duration::from_secs(CLIENTS.into()) / rate.max(1);
        let clients = (0..CLIENTS).map(|number| {
            let (dsn, stop) = (dsn.to_owned(), Arc::clone(&stop));
            tokio::spawn(async move {
                let first = began + period * number / CLIENTS;
                let mut ticks = tokio::time::interval_at(first.into(), period);
                // What was missed is not made up for, which would hide a dip.
                ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
                let mut client = Client::new(dsn, number, rows);
                while !stop.load(Ordering::Relaxed) {
                    ticks.tick().await;
                    let answered = client.visit().await;
                    let second = began.elapsed().as_secs() as usize;
                    client.visits.count(second, answered.into());
                }
                client.visits
            })
        });
        Visitors {
            clients: clients.collect(),
            stop,
        }
    }

    pub async fn stop(self) -> Result<Visits> {
        self.stop.store(true, Ordering::Relaxed);
        let mut all = Visits::default();
        for client in self.clients {
            let visits = client.await?;
            for (second, statements) in visits.per_second.into_iter().enumerate() {
                all.count(second, statements);
            }
            for (kind, count) in visits.troubles {
                *all.troubles.entry(kind).or_default() += count;
            }
            all.updates += visits.updates;
            all.unknown += visits.unknown;
            all.missed += visits.missed;
        }
        Ok(all)
    }
}

struct Client {
    dsn: String,
    rows: i64,
    dice: SmallRng,
    connection: Option<Connection>,
    visits: Visits,
}

struct Connection {
    session: Session,
    read: Statement,
    update: Statement,
    until: Instant,
}

impl Client {
    fn new(dsn: String, number: u32, rows: i64) -> Client {
        Client {
            dsn,
            rows,
            dice: SmallRng::seed_from_u64(number.into()),
            connection: None,
            visits: Visits::default(),
        }
    }

    /// Reads or updates one row; true if that was answered.
    async fn visit(&mut self) -> bool {
        let updates = self.dice.random_ratio(1, UPDATE_ONE_IN);
        let trouble = match tokio::time::timeout(PATIENCE, self.execute(updates)).await {
            Ok(Ok(rows)) => {
                self.visits.missed += u64::from(rows != 1);
                self.visits.updates += i64::from(updates);
                return true;
            }
            Ok(Err(trouble)) => trouble,
            Err(_) => Trouble::timeout(),
        };
        self.visits.unknown += i64::from(updates && trouble.doubt == Doubt::Unknown);
        *self.visits.troubles.entry(trouble.kind()).or_default() += 1;
        false
    }

    async fn execute(&mut self, updates: bool) -> Result<u64, Trouble> {
        let is_fit = |it: &Connection| !it.session.is_closed() && Instant::now() < it.until;
        let connection = match self.connection.take().filter(is_fit) {
            Some(connection) => connection,
            None => self.connect().await?,
        };
        let statement = match updates {
            true => &connection.update,
            false => &connection.read,
        };
        let id = self.dice.random_range(0..self.rows);
        let session = &connection.session;
        let rows = judged(session.execute(statement, &[&id]).await, session).await?;
        self.connection = Some(connection);
        Ok(rows)
    }

    async fn connect(&mut self) -> Result<Connection, Trouble> {
        let session = try_connect(&self.dsn).await;
        let session = session.map_err(|error| Trouble::of(&error))?;
        Ok(Connection {
            read: judged(session.prepare(READ).await, &session).await?,
            update: judged(session.prepare(UPDATE).await, &session).await?,
            until: Instant::now() + CONNECTION_LIFE.mul_f64(self.dice.random_range(0.5..1.0)),
            session,
        })
    }
}

async fn judged<T>(
    outcome: Result<T, tokio_postgres::Error>,
    session: &Session,
) -> Result<T, Trouble> {
    match outcome {
        Ok(value) => Ok(value),
        Err(error) => Err(Trouble::in_session(&error, session).await),
    }
}

//! The clients that overload the cluster.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use rand::Rng;
use tokio::task::spawn_blocking;

use super::pool::{Outcome, Pool};

/// Enough to keep all cores busy.
const PEAK_CLIENTS_PER_CORE: usize = 3;
/// Connections of one kind to one node, at least and at most. Both kinds stay below a node's default `--max-connections`.
const LEAST_PER_NODE: usize = 32;
const MOST_PER_NODE: usize = 450;
/// Each statement needs a connection for its time in the queue. There are so many times more, so that none waits for one.
const SPARE_CONNECTIONS: f64 = 2.0;
/// The schedule is followed in steps of this length. Answers wake no thread: they are taken, and timed, at the next step.
const STEP: Duration = Duration::from_millis(2);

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

impl Kind {
    fn parameter(&self) -> i32 {
        rand::rng().random_range(0..self.parameters)
    }
}

/// Queries a second that the cluster answers for a few clients that wait for each.
pub async fn peak(dsns: &[String], kind: Kind, time: Duration) -> Result<f64> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let count = (cores * PEAK_CLIENTS_PER_CORE).next_multiple_of(dsns.len());
    let mut pool = Pool::connect(dsns, count, "", kind.sql)?;
    let asking = move || {
        let (began, mut answers) = (Instant::now(), 0_u32);
        loop {
            while began.elapsed() < time && pool.has_free() {
                pool.send(kind.parameter(), began)?;
            }
            if !pool.awaits_answers() {
                return Ok(f64::from(answers) / began.elapsed().as_secs_f64());
            }
            for (_, outcome) in pool.receive(time)? {
                ensure!(outcome == Outcome::Answered, "{}: {outcome:?}", kind.name);
                answers += 1;
            }
        }
    };
    spawn_blocking(asking).await?
}

/// Connections to all nodes for one kind of query at one rate.
pub struct Clients {
    pool: Pool,
    kind: Kind,
    rate: f64,
    offered: Offered,
}

impl Clients {
    pub fn connect(
        dsns: &[String],
        kind: Kind,
        rate: f64,
        queue_time: Duration,
    ) -> Result<Clients> {
        ensure!(rate > 0.0, "--times must be above 0");
        let needed = rate * queue_time.as_secs_f64() * SPARE_CONNECTIONS / dsns.len() as f64;
        let count = (needed as usize).clamp(LEAST_PER_NODE, MOST_PER_NODE) * dsns.len();
        let patience = format!("SET phantom.max_queue_time = {}", queue_time.as_millis());
        Ok(Clients {
            pool: Pool::connect(dsns, count, &patience, kind.sql)?,
            kind,
            rate,
            offered: Offered::default(),
        })
    }

    /// Takes the answers that have come, and sends what is due. `false`: nothing is left to do.
    fn step(&mut self, began: Instant, time: Duration, deadline: Duration) -> Result<bool> {
        let offered = &mut self.offered;
        for (due, outcome) in self.pool.receive(Duration::ZERO)? {
            match outcome {
                Outcome::Answered => {
                    let took = due.elapsed();
                    offered.micros.push(took.as_micros() as u64);
                    offered.in_time += usize::from(took <= deadline);
                }
                Outcome::Refused => offered.refused += 1,
                Outcome::Failed(error) => *offered.failures.entry(error).or_default() += 1,
            }
        }
        let now = Instant::now();
        while offered.scheduled < (self.rate * time.as_secs_f64()) as usize {
            let due = began + Duration::from_secs_f64(offered.scheduled as f64 / self.rate);
            if now > due + deadline {
                offered.unsent += 1;
            } else if now >= due && self.pool.has_free() {
                self.pool.send(self.kind.parameter(), due)?;
            } else {
                return Ok(true);
            }
            offered.scheduled += 1;
        }
        Ok(self.pool.awaits_answers())
    }
}

/// Sends each kind's queries at its rate, whatever becomes of them.
pub async fn offer(
    mut loads: Vec<Clients>,
    time: Duration,
    deadline: Duration,
) -> Result<Vec<Offered>> {
    let offering = move || {
        let began = Instant::now();
        loop {
            let mut goes_on = false;
            for load in &mut loads {
                goes_on |= load.step(began, time, deadline)?;
            }
            if !goes_on {
                return Ok(loads.into_iter().map(|load| load.offered).collect());
            }
            std::thread::sleep(STEP);
        }
    };
    spawn_blocking(offering).await?
}

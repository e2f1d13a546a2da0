//! Point reads and a few writes at a steady rate, at all nodes in turn.
//!
//! They have a thread of their own, so that they do not wait behind the load within this program.

use std::time::{Duration, Instant};

use anyhow::Result;
use rand::Rng;
use tokio::task::JoinHandle;

use crate::peer::connect;

const READ: &str = "SELECT amount FROM orders WHERE id = $1";
const READ_EVERY: Duration = Duration::from_millis(5);
const WRITE: &str = "UPDATE beats SET count = count + 1 WHERE id = $1";
const WRITE_EVERY: Duration = Duration::from_millis(100);

/// Microseconds of each statement, in their order.
pub struct Times {
    pub reads: Vec<u64>,
    pub writes: Vec<u64>,
}

pub struct Probe(JoinHandle<Result<Times>>);

impl Probe {
    pub fn start(dsns: &[String], rows: i32, time: Duration) -> Probe {
        let dsns = dsns.to_vec();
        Probe(tokio::task::spawn_blocking(move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()?;
            let reads = repeat(&dsns, READ, rows, READ_EVERY, time);
            let writes = repeat(&dsns, WRITE, 1, WRITE_EVERY, time);
            let (reads, writes) = runtime.block_on(futures::future::try_join(reads, writes))?;
            Ok(Times { reads, writes })
        }))
    }

    /// The times, without those of the first `warm_up`. Any failed statement is an error.
    pub async fn end(self, warm_up: Duration) -> Result<Times> {
        let Times { reads, writes } = self.0.await??;
        let after = |times: Vec<u64>, every| {
            let skipped = warm_up.div_duration_f64(every) as usize;
            times.into_iter().skip(skipped).collect()
        };
        Ok(Times {
            reads: after(reads, READ_EVERY),
            writes: after(writes, WRITE_EVERY),
        })
    }
}

async fn repeat(
    dsns: &[String],
    sql: &str,
    rows: i32,
    every: Duration,
    time: Duration,
) -> Result<Vec<u64>> {
    let mut sessions = Vec::new();
    for dsn in dsns {
        let session = connect(dsn).await?;
        sessions.push((session.prepare(sql).await?, session));
    }
    let began = Instant::now();
    let (mut micros, mut due) = (Vec::new(), began);
    for (statement, session) in sessions.iter().cycle() {
        if began.elapsed() >= time {
            break;
        }
        // The lateness of the timer is not the cluster's. That of the statement before is.
        let mut from = due;
        if Instant::now() < due {
            tokio::time::sleep_until(due.into()).await;
            from = Instant::now();
        }
        let id = rand::rng().random_range(1..=rows);
        session.execute(statement, &[&id]).await?;
        micros.push(from.elapsed().as_micros() as u64);
        due = from + every;
    }
    Ok(micros)
}

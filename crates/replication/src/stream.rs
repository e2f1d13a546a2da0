//! One direction of a stream: states go from one side to the other, window by window.
//!
//! ```text
//!   source ◄── Open, Read, ReadOn … ── Pump ── Open, Keep …, Apply ──► target
//! ```
//!
//! A *window* has the newest state of every row that was written between two of the source's timestamps, so it has whole transactions.
//! The target merges it in one transaction, with its end as the new position. The pump keeps nothing that it needs again: after any
//! error a new one begins at the target's position. Either side may be the cluster in which the pump runs.

use crate::protocol::{
    self, Applied, Apply, Opened, PAGE_BYTES, Page, Progress, Request, Side, Wanted,
};
use futures::future::{BoxFuture, Either, select};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use types::env::Clock;
use types::{Error, Result, SqlState};

/// Between two windows: after one with changes, so that many transactions share one at the target, and after one without.
const BUSY_PAUSE: Duration = Duration::from_millis(150);
const IDLE_PAUSE: Duration = Duration::from_millis(100);
/// Between two positions that are stored although nothing has changed. One that is much older than the history costs a scan.
const IDLE_SAVE: Duration = Duration::from_secs(10);
/// How often a target that gets nothing is asked whether it is there, and has the same tables.
const IDLE_CHECK: Duration = Duration::from_secs(1);
/// A side that is silent for so long is given up, so that a link which has healed is used soon.
const PATIENCE: Duration = Duration::from_secs(4);
/// On top of that, for each byte that it has to take or apply: 50 kB in a second.
const PATIENCE_PER_BYTE_MICROS: u64 = 20;
/// Times in a row that a window is given in vain before that is an error.
const MAX_ATTEMPTS: u32 = 16;

/// What is to flow.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Plan {
    /// Drawn at random.
    pub id: u64,
    pub name: String,
    /// By the names that all clusters know.
    pub tables: Vec<String>,
    /// Counts the times that all tables were to be copied again.
    pub generation: u64,
}

/// How one direction is doing.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Report {
    pub phase: Phase,
    /// The last one, with its time in Unix microseconds.
    pub error: Option<(String, i64)>,
    /// The target has what the source had at this time of the pump's clock, in Unix microseconds.
    pub caught_up_micros: Option<i64>,
    /// The longest that a change may have waited since this was set to 0.
    pub lag_micros: i64,
    /// The most bytes that were read and not yet applied, since this was set to 0.
    pub lag_bytes: u64,
    /// The same right now.
    #[serde(skip)]
    pub pending_bytes: u64,
    pub rows: u64,
    pub conflicts: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    #[default]
    Starting,
    Copying,
    Streaming,
    /// After an error.
    Retrying,
}

/// See the module.
pub struct Pump<'a> {
    pub plan: &'a Plan,
    pub clock: &'a dyn Clock,
    pub report: &'a Mutex<Report>,
    /// Asked between the reading of a window and its application; `false` ends the pump.
    pub is_wanted: &'a (dyn Fn() -> BoxFuture<'a, Result<bool>> + Sync),
}

/// Where a pump is.
struct Course {
    /// As the target has it.
    stored: Progress,
    /// As it is to be stored next; nothing has changed between the two positions.
    next: Progress,
    target_origins: Vec<u64>,
    is_first: bool,
    /// When the target has last stored a position, and answered at all, in monotonic nanoseconds.
    stored_nanos: u64,
    heard_nanos: u64,
}

enum Outcome {
    Idle,
    Applied(Applied),
    InVain,
    Unwanted,
}

impl Pump<'_> {
    /// Until it is not wanted any more, or the first error.
    pub async fn run(&self, source: &mut dyn Side, target: &mut dyn Side) -> Result<()> {
        let mut course = self.open(source, target).await?;
        let mut attempts = 0;
        loop {
            let began_micros = self.clock.wall_micros();
            let (applied, pause) = match self.window(&mut course, source, target).await? {
                Outcome::Unwanted => return Ok(()),
                Outcome::InVain if attempts < MAX_ATTEMPTS => {
                    attempts += 1;
                    continue;
                }
                Outcome::InVain => {
                    let message = "transactions of clients hold rows that the stream has to write";
                    return Err(Error::new(SqlState::LOCK_NOT_AVAILABLE, message));
                }
                Outcome::Idle => (Applied::default(), IDLE_PAUSE),
                Outcome::Applied(applied) => (applied, BUSY_PAUSE),
            };
            (attempts, course.is_first) = (0, false);
            self.note(&applied, began_micros);
            self.clock.sleep(pause).await;
        }
    }

    async fn open(&self, source: &mut dyn Side, target: &mut dyn Side) -> Result<Course> {
        let request = Request::Open {
            stream: self.plan.id,
            tables: self.plan.tables.clone(),
        };
        let (from, _): (Opened, _) = ask(self.clock, source, &request, &[], 0).await?;
        let (to, _): (Opened, _) = ask(self.clock, target, &request, &[], 0).await?;
        let pairs = to.shapes.iter().zip(&from.shapes);
        (pairs.clone()).try_for_each(|(to, from)| to.require_agreement(from))?;
        let digests = pairs.map(|(to, from)| to.digest(from, self.plan.generation));
        Ok(Course {
            next: Progress {
                name: self.plan.name.clone(),
                position: to.progress.position,
                copied: digests.collect(),
                origins: from.shapes.iter().map(|it| it.origin).collect(),
            },
            stored: to.progress,
            target_origins: to.shapes.iter().map(|it| it.origin).collect(),
            is_first: true,
            stored_nanos: 0,
            heard_nanos: 0,
        })
    }

    async fn window(
        &self,
        course: &mut Course,
        source: &mut dyn Side,
        target: &mut dyn Side,
    ) -> Result<Outcome> {
        let copies = course.copies();
        let is_copy = copies.contains(&true);
        if is_copy {
            self.report.lock().phase = Phase::Copying;
        }
        let (mut request, mut bytes) = (Request::Read(course.wanted(&copies)), 0);
        let (upto, entries) = loop {
            // The first page is small, so that a silent source is soon given up and a slow link is not.
            let expected = if matches!(request, Request::ReadOn) {
                PAGE_BYTES as u64
            } else {
                0
            };
            let (page, entries): (Page, _) =
                ask(self.clock, source, &request, &[], expected).await?;
            bytes += entries.len() as u64;
            self.note_bytes(bytes);
            if page.is_last {
                break (page.upto, entries);
            }
            let length = entries.len() as u64;
            ask::<()>(self.clock, target, &Request::Keep, &entries, length).await?;
            request = Request::ReadOn;
        };
        let now_nanos = self.clock.monotonic_nanos();
        let unsaved = Duration::from_nanos(now_nanos - course.stored_nanos);
        if bytes == 0 && !is_copy && !course.is_first && unsaved < IDLE_SAVE {
            if Duration::from_nanos(now_nanos - course.heard_nanos) >= IDLE_CHECK {
                ask::<()>(self.clock, target, &Request::Check, &[], 0).await?;
                course.heard_nanos = now_nanos;
            }
            course.next.position = upto;
            return Ok(Outcome::Idle);
        }
        if !(self.is_wanted)().await? {
            return Ok(Outcome::Unwanted);
        }
        let progress = Progress {
            position: upto,
            ..course.next.clone()
        };
        let request = Request::Apply(Apply {
            before: course.stored.position,
            progress: progress.clone(),
            renews: copies,
        });
        let (Some(applied), _) = ask(self.clock, target, &request, &entries, bytes).await? else {
            return Ok(Outcome::InVain);
        };
        (course.stored, course.next) = (progress.clone(), progress);
        (course.stored_nanos, course.heard_nanos) = (now_nanos, now_nanos);
        Ok(Outcome::Applied(applied))
    }

    fn note_bytes(&self, bytes: u64) {
        let mut report = self.report.lock();
        (report.lag_bytes, report.pending_bytes) = (report.lag_bytes.max(bytes), bytes);
    }

    /// A window is done. Its oldest change was made after the one before it began.
    fn note(&self, applied: &Applied, began_micros: i64) {
        let mut report = self.report.lock();
        let before = report.caught_up_micros.replace(began_micros);
        if let Some(before) = before.filter(|_| applied.rows > 0) {
            report.lag_micros = report.lag_micros.max(self.clock.wall_micros() - before);
        }
        (report.phase, report.pending_bytes) = (Phase::Streaming, 0);
        report.rows += applied.rows;
        report.conflicts += applied.conflicts;
    }
}

impl Course {
    /// For each table, whether all of it is to be read.
    fn copies(&self) -> Vec<bool> {
        let digests = self.next.copied.iter().enumerate();
        (digests.map(|(at, digest)| self.stored.copied.get(at) != Some(digest))).collect()
    }

    fn wanted(&self, copies: &[bool]) -> Vec<Wanted> {
        let tables = copies.iter().zip(&self.target_origins);
        let wanted = tables.map(|(is_copy, origin)| Wanted {
            after: if *is_copy { 0 } else { self.next.position },
            except: (!is_copy).then_some(*origin),
            is_first: self.is_first,
        });
        wanted.collect()
    }
}

/// One exchange, in a time that is bounded by the `bytes` that the side has to work on. 08006 after that.
async fn ask<T: DeserializeOwned>(
    clock: &dyn Clock,
    side: &mut dyn Side,
    request: &Request,
    entries: &[u8],
    bytes: u64,
) -> Result<(T, bytes::Bytes)> {
    let patience = PATIENCE + Duration::from_micros(bytes * PATIENCE_PER_BYTE_MICROS);
    let answer = side.call(protocol::encode(request, entries));
    match select(answer, clock.sleep(patience)).await {
        Either::Left((answer, _)) => protocol::decode(&answer?),
        Either::Right(_) => Err(Error::new(
            SqlState::CONNECTION_FAILURE,
            format!("no answer within {} s", patience.as_secs()),
        )),
    }
}

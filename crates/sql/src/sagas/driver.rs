//! Does the tasks of one saga, those of parallel steps at the same time, until it has none; or fires one schedule.
//!
//! A driver decides nothing by what it remembers: each task is a transaction that locks the saga's row and asks the state machine
//! again. So after any error it only has to read the row anew.

use super::keys::Item;
use super::runner::Seat;
use super::tasks::{Tasks, passes};
use crate::cancel::CancelToken;
use crate::catalog::descriptor::ObjectId;
use crate::session::Session;
use futures::future::{BoxFuture, Either, select};
use futures::stream::{FuturesUnordered, StreamExt};
use saga::{Saga, Task};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use types::Result;

/// How often a driver whose tasks take long reads its saga, which may have been canceled or dropped.
const RECHECK: Duration = Duration::from_secs(1);
/// After an error; twice as long after each further one, up to [`RECHECK`].
const FIRST_REST: Duration = Duration::from_millis(5);

/// The saga as a task or a read has left it. `None`: it is gone, or has a later owner.
pub(super) type Seen = Result<Option<Saga>>;

/// Something that a driver waits for.
#[derive(Clone, Copy, PartialEq)]
enum Lane {
    Task(Option<usize>),
    Read,
}

struct Driver<'a> {
    tasks: Tasks<'a>,
    /// The newest that was seen.
    saga: Arc<Saga>,
    /// Reads are among these, so that no task stands still while the driver waits for one.
    pending: FuturesUnordered<BoxFuture<'a, (Lane, Seen)>>,
    /// The lanes of those; a SQL step with what stops it.
    busy: Vec<(Lane, Option<(Task, CancelToken)>)>,
    /// After an error: how long to rest before the next read. No task begins until that is done.
    rest: Option<Duration>,
    wants_read: bool,
    is_over: bool,
}

/// Returns when nothing is due any more. After an error that does not pass, the runner's next sweep tries again.
pub(super) async fn drive(seat: Seat) {
    let mut rest = FIRST_REST;
    while !seat.partition.is_lost() {
        let done = match &seat.item {
            Item::Saga(database, id) => drive_saga(&seat, *database, *id).await,
            Item::Schedule(database, name) => fire(&seat, *database, name).await,
        };
        match done {
            Ok(()) => return,
            Err(error) if passes(&error) => tracing::debug!("{:?} waits: {error}", seat.item),
            Err(error) => return tracing::warn!("{:?} is left for later: {error}", seat.item),
        }
        seat.instance.env.clock.sleep(rest).await;
        rest = (2 * rest).min(RECHECK);
    }
}

async fn fire(seat: &Seat, database: ObjectId, name: &str) -> Result<()> {
    let mut session = Session::of_job(&seat.instance, database);
    loop {
        session.begin_block();
        if !session.ledger()?.fire(name).await? {
            return Ok(());
        }
        session.commit_block().await?;
    }
}

async fn read(seat: &Seat, database: ObjectId, id: i64) -> Seen {
    let mut saga = seat.instance.read_saga(database, id).await?;
    Ok(saga.take_if(|saga| saga.adopt(seat.partition.token)))
}

async fn drive_saga(seat: &Seat, database: ObjectId, id: i64) -> Result<()> {
    let Some(saga) = read(seat, database, id).await? else {
        return Ok(());
    };
    let (name, version) = (&saga.origin.name, saga.origin.definition_id);
    let version = seat.instance.saga_version(database, name, version).await?;
    let mut driver = Driver {
        tasks: Tasks {
            seat,
            database,
            id,
            version: &version,
        },
        saga: Arc::new(saga),
        pending: FuturesUnordered::new(),
        busy: Vec::new(),
        rest: None,
        wants_read: false,
        is_over: false,
    };
    loop {
        driver.begin();
        if driver.pending.is_empty() {
            return Ok(());
        }
        driver.wait().await;
    }
}

impl Driver<'_> {
    /// Begins what is to be done and is not being done, and stops SQL that is not wanted any more.
    fn begin(&mut self) {
        let tasks = self.tasks;
        let (seat, clock) = (tasks.seat, &tasks.seat.instance.env.clock);
        self.is_over |= seat.partition.is_lost();
        let wanted = match self.is_over {
            true => Vec::new(),
            false => self
                .saga
                .tasks(&tasks.version.definition, clock.wall_micros()),
        };
        for (task, stop) in self.busy.iter().filter_map(|(_, it)| it.as_ref()) {
            if !wanted.contains(task) {
                stop.cancel();
            }
        }
        if self.is_over {
            return;
        }
        self.wants_read |= seat.poke.take();
        if self.wants_read && !self.is_busy(Lane::Read) {
            self.wants_read = false;
            let rest = self.rest.map(|rest| clock.sleep(rest));
            self.busy.push((Lane::Read, None));
            self.pending.push(Box::pin(async move {
                if let Some(rest) = rest {
                    rest.await;
                }
                (Lane::Read, read(seat, tasks.database, tasks.id).await)
            }));
        }
        if self.rest.is_some() && self.is_busy(Lane::Read) {
            return;
        }
        for task in wanted {
            let lane = Lane::Task(task.lane());
            if self.is_busy(lane) {
                continue;
            }
            let (saga, stop) = (Arc::clone(&self.saga), CancelToken::default());
            self.busy.push((lane, Some((task, stop.clone()))));
            let work = async move { (lane, tasks.run(task, &saga, &stop).await) };
            self.pending.push(Box::pin(work));
        }
    }

    fn is_busy(&self, lane: Lane) -> bool {
        self.busy.iter().any(|(busy, _)| *busy == lane)
    }

    /// Until a task or a read has ended, or there may be another task.
    async fn wait(&mut self) {
        let (seat, definition) = (self.tasks.seat, &self.tasks.version.definition);
        let clock = &seat.instance.env.clock;
        let now = clock.wall_micros();
        let timer = self.saga.timer(definition).filter(|at| *at > now);
        let timer = timer.map(|at| Duration::from_micros((at - now) as u64));
        let pause = clock.sleep(timer.map_or(RECHECK, |timer| timer.min(RECHECK)));
        let poked = pin!(seat.poke.rings.notified());
        let (lane, seen) = match select(self.pending.next(), select(poked, pause)).await {
            Either::Left((Some(ended), _)) => ended,
            Either::Left((None, _)) | Either::Right((Either::Left(_), _)) => return,
            Either::Right((Either::Right(_), _)) => return self.wants_read = true,
        };
        self.busy.retain(|(busy, _)| *busy != lane);
        match seen {
            Ok(Some(saga)) => {
                if saga.revision > self.saga.revision {
                    (self.saga, self.rest) = (Arc::new(saga), None);
                }
            }
            Ok(None) => self.is_over = true,
            Err(error) if passes(&error) => {
                tracing::debug!("saga {} is read again: {error}", self.tasks.id);
                self.rest = Some(self.rest.map_or(FIRST_REST, |rest| (2 * rest).min(RECHECK)));
                self.wants_read = true;
            }
            Err(error) => {
                tracing::warn!("saga {} is left for later: {error}", self.tasks.id);
                self.is_over = true;
            }
        }
    }
}

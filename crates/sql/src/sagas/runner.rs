//! Finds what is due in one partition, and starts a driver for each.
//!
//! The runner reads the index of due times from some key up to now. Which key:
//!
//! | when | from |
//! | --- | --- |
//! | a commit has set the [`Alarm`] | its earliest entry |
//! | an entry that it has seen becomes due, or there is room for one that had to wait | that entry |
//! | twice a second, for alarms that were lost | a little before the last such look |
//! | when it begins, and now and then: a *sweep* | the [`floor`] |
//!
//! So it seldom walks over the deleted entries of past work, and never over those of sagas that sleep.
//!
//! Many drivers run at once, so that their commits share syncs. One that takes long stops counting among them, and so holds up no other.

use super::keys::{self, Item};
use super::ledger::SCAN_BYTES;
use super::{driver, floor};
use crate::instance::Instance;
use crate::jobs::Job;
use crate::session::sagas::StepSession;
use futures::future::select;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Notify;
use txn::kv::{Key, ReadScope, ScanRequest, Span};
use types::{Result, Timestamp};

/// How far beyond now a look goes: more than the time to the next poll, and than clocks differ.
pub(super) const AHEAD_MICROS: i64 = 1_500_000;
const POLL_NANOS: u64 = 500_000_000;
/// How much older than its commit an entry may be and still be found by a poll.
const OVERLAP_MICROS: i64 = 2_000_000;
/// Between two sweeps: at least so long, and so many times what the last one took.
const SWEEP_NANOS: u64 = 5_000_000_000;
const SWEEP_FACTOR: u64 = 200;
const MAX_SWEEP_NANOS: u64 = 60_000_000_000;
/// Drivers of one partition that have begun lately, and how long that is.
const MAX_FRESH: usize = 16;
const FRESH_NANOS: u64 = 100_000_000;
/// All drivers of one partition. Each may hold a session, or a connection.
const MAX_DRIVERS: usize = 256;
/// Entries that one scan asks for.
const SCAN_ROWS: usize = 32;
/// Sessions that wait for the next step, and how long after the last.
const MAX_IDLE_SESSIONS: usize = 32;
const IDLE_NANOS: u64 = 5_000_000_000;

/// Tells a partition's runner that there are new entries.
#[derive(Default)]
pub(super) struct Alarm {
    /// The earliest of them.
    due: Mutex<Option<i64>>,
    rings: Notify,
}

/// What a runner and its drivers share.
pub(super) struct Partition {
    /// The fencing token of its job.
    pub token: u64,
    /// The job is not this instance's any more: drivers begin nothing.
    is_lost: AtomicBool,
    alarm: Arc<Alarm>,
    drivers: Mutex<Drivers>,
    sessions: Mutex<Vec<StepSession>>,
}

#[derive(Default)]
struct Drivers {
    all: BTreeMap<Item, Driving>,
    fresh: usize,
    /// An entry is due, and waits for room.
    is_full: bool,
}

struct Driving {
    /// Of the newest entry that the driver knows of.
    written_at: Timestamp,
    /// `None`: it is not fresh any more.
    began_nanos: Option<u64>,
    poke: Arc<Poke>,
}

/// Tells a driver that another transaction has changed its saga.
#[derive(Default)]
pub(super) struct Poke {
    is_set: AtomicBool,
    pub rings: Notify,
}

struct Runner {
    number: usize,
    partition: Arc<Partition>,
    /// Where the next look begins.
    from: Option<Key>,
    /// The earliest entry that was seen and was not due.
    next_due: Option<i64>,
    /// The wall clock at the last poll.
    polled_micros: Option<i64>,
    poll_nanos: u64,
    sweep_nanos: u64,
    /// When there was a driver last.
    busy_nanos: u64,
}

/// Runs a partition until the instance is gone, or this is dropped.
pub(crate) async fn run(weak: &Weak<Instance>, job: &Job, number: usize) {
    let alarm = weak
        .upgrade()
        .map(|it| Arc::clone(&it.sagas.alarms[number]));
    let Some(alarm) = alarm else { return };
    let mut runner = Runner {
        number,
        partition: Arc::new(Partition {
            token: job.token,
            is_lost: AtomicBool::new(false),
            alarm: Arc::clone(&alarm),
            drivers: Mutex::default(),
            sessions: Mutex::default(),
        }),
        from: None,
        next_due: None,
        polled_micros: None,
        poll_nanos: 0,
        sweep_nanos: 0,
        busy_nanos: 0,
    };
    while let Some(instance) = weak.upgrade() {
        let rest = instance.env.clock.sleep(runner.turn(&instance).await);
        drop(instance);
        select(pin!(alarm.rings.notified()), rest).await;
    }
}

impl Runner {
    /// Looks where there is a reason to, and says how long to rest.
    async fn turn(&mut self, instance: &Arc<Instance>) -> Duration {
        let clock = &instance.env.clock;
        let (now, began_nanos) = (clock.wall_micros(), clock.monotonic_nanos());
        let alarm = self.partition.alarm.due.lock().take();
        for due in [alarm, self.next_due.take_if(|due| *due <= now)]
            .into_iter()
            .flatten()
        {
            self.look_from(due);
        }
        if began_nanos >= self.poll_nanos {
            self.look_from(self.polled_micros.unwrap_or(now).min(now) - OVERLAP_MICROS);
            (self.polled_micros, self.poll_nanos) = (Some(now), began_nanos + POLL_NANOS);
            self.tend_sessions(began_nanos);
        }
        if self.partition.drivers.lock().makes_room(began_nanos) {
            let sweeps = began_nanos >= self.sweep_nanos;
            if let Err(error) = self.look(instance, sweeps).await {
                tracing::debug!("due sagas are looked for later: {error}");
                return Duration::from_nanos(FRESH_NANOS);
            }
            if sweeps {
                let pause = (clock.monotonic_nanos() - began_nanos).saturating_mul(SWEEP_FACTOR);
                self.sweep_nanos = began_nanos + pause.clamp(SWEEP_NANOS, MAX_SWEEP_NANOS);
            }
        }
        let to_poll = self.poll_nanos.saturating_sub(clock.monotonic_nanos());
        let to_due = self
            .next_due
            .map(|due| (due - clock.wall_micros()).max(0) as u64 * 1000);
        let to_room = self.from.is_some().then_some(FRESH_NANOS);
        Duration::from_nanos(to_due.into_iter().chain(to_room).fold(to_poll, u64::min))
    }

    fn look_from(&mut self, micros: i64) {
        let key = keys::due_from(self.number, micros);
        if self.from.as_ref().is_none_or(|from| key < *from) {
            self.from = Some(key);
        }
    }

    /// Starts drivers for the entries from `self.from` on, as far as they are due and there is room.
    async fn look(&mut self, instance: &Arc<Instance>, sweeps: bool) -> Result<()> {
        if sweeps {
            self.look_from(floor::raise(instance, self.number).await?);
        }
        let (shards, clock) = (instance.coordinator.shards(), &instance.env.clock);
        let end = keys::due_from(self.number, clock.wall_micros() + AHEAD_MICROS);
        while let Some(start) = self.from.clone().filter(|from| *from < end) {
            let scope = [Span {
                start,
                end: end.clone(),
            }];
            let at = shards.read_timestamp(ReadScope::Spans(&scope)).await?;
            let [span] = scope;
            let page = shards.scan(ScanRequest {
                span,
                at,
                reverse: false,
                limit: SCAN_ROWS,
                limit_bytes: SCAN_BYTES,
            });
            let page = page.await?;
            let now = clock.wall_micros();
            for (key, is_due_by_every_clock, written_at) in page.rows {
                let (due, item) = Item::of_due_key(&key)?;
                if due > now && is_due_by_every_clock.is_empty() {
                    self.next_due = Some(self.next_due.map_or(due, |next| next.min(due)));
                    self.from = None;
                    return Ok(());
                }
                if !self.drive(instance, item, written_at) {
                    self.from = Some(key);
                    return Ok(());
                }
            }
            self.from = page.resume;
        }
        self.from = None;
        Ok(())
    }

    /// Sees to it that a driver knows of the entry. `false`: there is no room.
    fn drive(&mut self, instance: &Arc<Instance>, item: Item, written_at: Timestamp) -> bool {
        let mut drivers = self.partition.drivers.lock();
        if let Some(driving) = drivers.all.get_mut(&item) {
            if driving.written_at < written_at {
                driving.written_at = written_at;
                driving.poke.is_set.store(true, Ordering::Release);
                driving.poke.rings.notify_one();
            }
            return true;
        }
        drivers.is_full = drivers.fresh == MAX_FRESH || drivers.all.len() == MAX_DRIVERS;
        if drivers.is_full {
            return false;
        }
        self.busy_nanos = instance.env.clock.monotonic_nanos();
        let poke = Arc::new(Poke::default());
        let driving = Driving {
            written_at,
            began_nanos: Some(self.busy_nanos),
            poke: Arc::clone(&poke),
        };
        drivers.all.insert(item.clone(), driving);
        drivers.fresh += 1;
        drop(drivers);
        let seat = Seat::new(instance, &self.partition, item, poke);
        instance
            .env
            .spawn
            .spawn("saga", Box::pin(driver::drive(seat)));
        true
    }

    /// A session keeps its instance alive. Under steady work none ends, which would hand its counts in.
    fn tend_sessions(&self, now_nanos: u64) {
        let mut sessions = self.partition.sessions.lock();
        if now_nanos.saturating_sub(self.busy_nanos) >= IDLE_NANOS {
            sessions.clear();
        }
        sessions.iter().for_each(StepSession::hand_in_counts);
    }
}

impl Drop for Runner {
    fn drop(&mut self) {
        self.partition.is_lost.store(true, Ordering::Release);
    }
}

impl Drivers {
    /// Whether a look is worth its scan: after a full house, not for each single seat.
    fn makes_room(&mut self, now_nanos: u64) -> bool {
        if !self.is_full {
            return true;
        }
        for driving in self.all.values_mut() {
            let is_old = |began: &mut u64| *began + FRESH_NANOS <= now_nanos;
            self.fresh -= usize::from(driving.began_nanos.take_if(is_old).is_some());
        }
        self.is_full = !self.has_room();
        !self.is_full
    }

    fn has_room(&self) -> bool {
        self.fresh <= MAX_FRESH / 2 && self.all.len() < MAX_DRIVERS
    }
}

/// A driver's place among those of its partition, which is free again when this is dropped.
pub(super) struct Seat {
    pub instance: Arc<Instance>,
    pub partition: Arc<Partition>,
    pub item: Item,
    pub poke: Arc<Poke>,
}

impl Seat {
    fn new(
        instance: &Arc<Instance>,
        partition: &Arc<Partition>,
        item: Item,
        poke: Arc<Poke>,
    ) -> Seat {
        instance.sagas.drivers.increment(1.0);
        Seat {
            instance: Arc::clone(instance),
            partition: Arc::clone(partition),
            item,
            poke,
        }
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        self.instance.sagas.drivers.decrement(1.0);
        let mut drivers = self.partition.drivers.lock();
        let left = drivers.all.remove(&self.item);
        drivers.fresh -= usize::from(left.is_some_and(|it| it.began_nanos.is_some()));
        if self.poke.take() {
            // The entry that it was told of is the runner's again.
            let now = self.instance.env.clock.wall_micros();
            self.partition.alarm.set(now - OVERLAP_MICROS);
        } else if drivers.is_full && drivers.has_room() {
            self.partition.alarm.rings.notify_one();
        }
    }
}

impl Partition {
    pub fn is_lost(&self) -> bool {
        self.is_lost.load(Ordering::Acquire)
    }

    /// The session that was used last among those that fit.
    pub fn take_session(&self, fits: impl Fn(&StepSession) -> bool) -> Option<StepSession> {
        let mut sessions = self.sessions.lock();
        let at = sessions.iter().rposition(fits)?;
        Some(sessions.remove(at))
    }

    pub fn keep_session(&self, session: StepSession) {
        let mut sessions = self.sessions.lock();
        if sessions.len() == MAX_IDLE_SESSIONS {
            sessions.remove(0);
        }
        sessions.push(session);
    }
}

impl Alarm {
    pub fn set(&self, due: i64) {
        let mut earliest = self.due.lock();
        *earliest = Some(earliest.map_or(due, |it| it.min(due)));
        self.rings.notify_one();
    }
}

impl Poke {
    pub fn take(&self) -> bool {
        self.is_set.swap(false, Ordering::AcqRel)
    }
}

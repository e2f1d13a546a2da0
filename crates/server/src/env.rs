//! The real world: wall and monotonic clock, the operating system's randomness, tokio's tasks.

use crate::compute::{self, Compute};
use crate::shared_loop::alarms;
use crate::{lone_session, panics, shared_loop};
use admission::Meter;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngCore, SeedableRng};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use types::env::{BoxFuture, Clock, Env, Rng, Spawn};

/// See [`Clock::sleep_about`]. The most frequent loops take a turn at each. Ticks count by the wall clock, as the heartbeats of
/// all stores do, so that a node wakes once for both.
const SHARED_TICK: Duration = Duration::from_millis(250);

/// The environment of tools and tests. Call within a tokio runtime: tasks are spawned on it.
pub fn real() -> Env {
    with_compute(Compute::default())
}

/// The environment of a real node. Call within its first runtime.
pub fn with_compute(compute: Compute) -> Env {
    Env {
        clock: Arc::new(RealClock {
            start_nanos: uptime_nanos(),
            runtime: tokio::runtime::Handle::current(),
        }),
        rng: Arc::new(RealRng::default()),
        spawn: Arc::new(TokioSpawn::new(compute)),
    }
}

/// The same world for the node's store, whose tasks are [`panics::vital`].
pub(crate) fn of_store(env: &Env, compute: Compute) -> Env {
    let spawn = Arc::new(TokioSpawn {
        is_vital: true,
        ..TokioSpawn::new(compute)
    });
    Env {
        spawn,
        ..env.clone()
    }
}

struct RealClock {
    start_nanos: u64,
    /// Its timers are on time while others compute.
    runtime: tokio::runtime::Handle,
}

impl Clock for RealClock {
    fn wall_micros(&self) -> i64 {
        match SystemTime::now().duration_since(UNIX_EPOCH) {
            Ok(since) => i64::try_from(since.as_micros()).unwrap_or(i64::MAX),
            Err(before) => -i64::try_from(before.duration().as_micros()).unwrap_or(i64::MAX),
        }
    }

    fn monotonic_nanos(&self) -> u64 {
        uptime_nanos() - self.start_nanos
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<()> {
        if let Some(sleep) = alarms::sleep(duration) {
            return Box::pin(sleep);
        }
        let _timers = self.runtime.enter();
        Box::pin(tokio::time::sleep(duration))
    }

    fn sleep_about(&self, duration: Duration) -> BoxFuture<()> {
        self.sleep(shared_pause(duration))
    }
}

/// Unlike [`Instant`] it goes on while the machine is suspended: leases end by it (decision 62).
#[expect(unsafe_code, reason = "the standard library has no such clock")]
fn uptime_nanos() -> u64 {
    #[cfg(target_os = "linux")]
    const CLOCK: libc::clockid_t = libc::CLOCK_BOOTTIME;
    #[cfg(not(target_os = "linux"))]
    const CLOCK: libc::clockid_t = libc::CLOCK_MONOTONIC;
    let mut now = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: it writes only `now`.
    let status = unsafe { libc::clock_gettime(CLOCK, &raw mut now) };
    assert_eq!(status, 0, "the system has this clock");
    now.tv_sec as u64 * 1_000_000_000 + now.tv_nsec as u64
}

/// How long [`Clock::sleep_about`] takes from now on.
pub(crate) fn shared_pause(about: Duration) -> Duration {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.map_or(about, |now| shared_end(now, about) - now)
}

/// The tick that is nearest to the end of a pause, unless the pause is shorter than a tick.
fn shared_end(now: Duration, pause: Duration) -> Duration {
    if pause < SHARED_TICK {
        return now + pause;
    }
    let late = now + pause + SHARED_TICK / 2;
    late - Duration::from_nanos((late.as_nanos() % SHARED_TICK.as_nanos()) as u64)
}

/// A cryptographic generator seeded by the operating system: clients make keys and salts of what it gives.
struct RealRng(Mutex<StdRng>);

impl Default for RealRng {
    fn default() -> Self {
        RealRng(Mutex::new(StdRng::from_os_rng()))
    }
}

impl Rng for RealRng {
    fn next_u64(&self) -> u64 {
        self.0.lock().next_u64()
    }
}

struct TokioSpawn {
    runtime: tokio::runtime::Handle,
    compute: Compute,
    meter: Mutex<Meter>,
    /// Of the meter's time.
    start: Instant,
    is_vital: bool,
}

impl TokioSpawn {
    fn new(compute: Compute) -> Self {
        let runtime = tokio::runtime::Handle::current();
        TokioSpawn {
            meter: Mutex::new(Meter::new(runtime.metrics().num_workers())),
            start: Instant::now(),
            runtime,
            compute,
            is_vital: false,
        }
    }
}

impl Spawn for TokioSpawn {
    fn spawn(&self, name: &'static str, task: BoxFuture<()>) {
        tracing::debug!(task = name, "spawned");
        match self.is_vital {
            true => self.runtime.spawn(panics::vital(name, task)),
            false => self.runtime.spawn(task),
        };
    }

    fn spawn_loop(&self, name: &'static str, start: Box<dyn Fn() -> BoxFuture<()> + Send>) {
        self.spawn(name, Box::pin(panics::restarting(name, start)));
    }

    fn spawn_thread(&self, name: &'static str, task: BoxFuture<()>) {
        let task = Box::pin(panics::vital(name, task));
        let may_lend = || lone_session::is_running() && !compute::is_away();
        if let Err(error) = shared_loop::spawn(name, task, &self.runtime, may_lend) {
            // The task is lost with its thread; a node that can't start it must not go on.
            panic!("the operating system refused a thread for {name}: {error}");
        }
    }

    fn compute(&self, task: BoxFuture<()>) -> BoxFuture<()> {
        self.compute.run(types::trace::carried(task))
    }

    fn make_way(&self) -> BoxFuture<()> {
        Box::pin(compute::make_way())
    }

    fn come_back(&self) -> BoxFuture<()> {
        Box::pin(compute::go_home())
    }

    fn busy_threads(&self) -> usize {
        self.compute.busy_threads()
    }

    fn on_free_thread(&self, call: Box<dyn Fn() + Send + Sync>) {
        self.compute.on_free_thread(call);
    }

    fn pressure(&self) -> f64 {
        let metrics = self.runtime.metrics();
        let workers = 0..metrics.num_workers();
        let busy: Duration = workers
            .map(|worker| metrics.worker_total_busy_duration(worker))
            .sum();
        let (now, busy) = (self.start.elapsed().as_nanos(), busy.as_nanos());
        let computing = self.busy_threads();
        self.meter
            .lock()
            .pressure(now as u64, busy as u64, computing)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_pauses_end_together_and_short_ones_on_time() {
        let end = |now, pause| {
            shared_end(Duration::from_millis(now), Duration::from_millis(pause)).as_millis()
        };
        assert_eq!([end(752, 250), end(3, 1000), end(300, 600)], [1000; 3]);
        assert_eq!(end(752, 20), 772);
    }
}

//! A world in which a pause takes no time.

use parking_lot::Mutex;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use types::env::{BoxFuture, Clock, Env, Rng, Spawn};

/// Time passes only by sleeping, at once; tasks run while somebody waits in [`World::run`].
#[derive(Default)]
pub(crate) struct World {
    now_nanos: AtomicU64,
    /// During [`World::run_in_steps`].
    is_stepping: AtomicBool,
    dice: AtomicU64,
    tasks: Mutex<Vec<BoxFuture<()>>>,
}

impl World {
    pub(crate) fn env(self: &Arc<Self>) -> Env {
        Env {
            clock: Arc::new(Hands(Arc::clone(self))),
            rng: Arc::new(Hands(Arc::clone(self))),
            spawn: Arc::new(Hands(Arc::clone(self))),
        }
    }

    pub(crate) fn now(&self) -> Duration {
        Duration::from_nanos(self.now_nanos.load(Ordering::Relaxed))
    }

    /// Runs `future` to its end, and the tasks beside it.
    pub(crate) fn run<T>(&self, future: impl Future<Output = T>) -> T {
        let mut future = pin!(future);
        futures::executor::block_on(poll_fn(|context| {
            let done = future.as_mut().poll(context);
            self.poll_tasks(context);
            match done {
                Poll::Ready(value) => Poll::Ready(value),
                // A task may have finished what it waits for.
                Poll::Pending => future.as_mut().poll(context),
            }
        }))
    }

    /// The same for a future whose sleeps overlap: they wait, and time passes by the millisecond.
    pub(crate) fn run_in_steps<T>(&self, future: impl Future<Output = T>) -> T {
        let mut future = pin!(future);
        self.is_stepping.store(true, Ordering::Relaxed);
        let value = self.run(poll_fn(|context| {
            self.now_nanos.fetch_add(1_000_000, Ordering::Relaxed);
            context.waker().wake_by_ref();
            future.as_mut().poll(context)
        }));
        self.is_stepping.store(false, Ordering::Relaxed);
        value
    }

    /// Runs the tasks as far as they come.
    pub(crate) fn settle(&self) {
        self.poll_tasks(&mut Context::from_waker(Waker::noop()));
    }

    fn poll_tasks(&self, context: &mut Context<'_>) {
        loop {
            let mut tasks = std::mem::take(&mut *self.tasks.lock());
            let before = tasks.len();
            tasks.retain_mut(|task| task.as_mut().poll(context).is_pending());
            let ended = before - tasks.len();
            let mut now = self.tasks.lock();
            let spawned = now.len();
            now.extend(tasks);
            if ended == 0 && spawned == 0 {
                return;
            }
        }
    }
}

struct Hands(Arc<World>);

impl Clock for Hands {
    fn wall_micros(&self) -> i64 {
        (self.monotonic_nanos() / 1000) as i64
    }

    fn monotonic_nanos(&self) -> u64 {
        self.0.now_nanos.load(Ordering::Relaxed)
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<()> {
        let world = Arc::clone(&self.0);
        if world.is_stepping.load(Ordering::Relaxed) {
            let end = world.now() + duration;
            return Box::pin(poll_fn(move |_| match world.now() < end {
                true => Poll::Pending,
                false => Poll::Ready(()),
            }));
        }
        Box::pin(async move {
            let nanos = duration.as_nanos() as u64;
            world.now_nanos.fetch_add(nanos, Ordering::Relaxed);
        })
    }
}

impl Rng for Hands {
    fn next_u64(&self) -> u64 {
        let step = 0x9e37_79b9_7f4a_7c15;
        self.0.dice.fetch_add(step, Ordering::Relaxed) >> 7
    }
}

impl Spawn for Hands {
    fn spawn(&self, _: &'static str, task: BoxFuture<()>) {
        self.0.tasks.lock().push(task);
    }
}

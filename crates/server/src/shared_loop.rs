//! A task with a thread of its own, which a worker of the runtime may run in that thread's place (decision 55).
//!
//! The log-writer blocks in its syncs, so it has a thread. To wake that and to be woken by it takes a commit about as long as its
//! sync does on a fast disk. A session that has the node to itself spares both: its worker has nothing else to do.
//!
//! ```text
//!   wake ──┬─ by a lone session ──► the stand-in, next task of the same worker ──► polls ──► still woken? ──► the thread
//!          └─ by anything else ───► the thread
//! ```
//! **Guarantees.** The task is polled by one thread at a time, and after each wake. A poll that blocks a worker holds other
//! tasks up for two [`WATCH_PAUSE`]s at most: the task's own thread watches, and wakes another worker, which then reads the sockets.
//! Only the task that the polls have woken last, usually the lone session, waits for their end.
//!
//! The thread keeps the task's timers itself: [`alarms`].

pub mod alarms;

use parking_lot::{Mutex, RwLock};
use std::cell::Cell;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Wake, Waker};
use std::thread::Thread;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use types::env::BoxFuture;

/// Polls in a row on a worker: those of one turn of the log-writer, which pauses twice.
const LENT_POLLS: usize = 3;
/// Between two looks at a worker that polls: long beside a sync of a fast disk, and short beside a client's patience.
const WATCH_PAUSE: Duration = Duration::from_millis(5);

/// Whether the process is about to end. Held for reading during each poll.
static IS_HALTED: RwLock<bool> = RwLock::new(false);

thread_local! {
    static IS_LENT: Cell<bool> = const { Cell::new(false) };
}

/// Whether this is a worker that polls such a task.
pub fn is_lent() -> bool {
    IS_LENT.get()
}

/// Waits for the polls that are under way, and allows no more. For the end of the runtime: these threads outlive it, and its timers
/// panic if they are polled then.
pub fn halt_all(patience: Duration) {
    if let Some(mut is_halted) = IS_HALTED.try_write_for(patience) {
        *is_halted = true;
    }
}

/// Runs `task` to its end. `may_lend` is asked on the thread that wakes it, and must be false outside of the runtime's tasks.
pub fn spawn(
    name: &str,
    task: BoxFuture<()>,
    runtime: &Handle,
    may_lend: fn() -> bool,
) -> std::io::Result<()> {
    let shared = Arc::new(SharedLoop {
        state: Mutex::new(State {
            task: Some(task),
            is_woken: true,
            ..State::default()
        }),
        thread: OnceLock::new(),
        stand_in: Notify::new(),
        // An only worker would leave none for the sockets.
        may_lend: (runtime.metrics().num_workers() > 1).then_some(may_lend),
    });
    runtime.spawn(Arc::clone(&shared).stand_in());
    let runtime = runtime.clone();
    let thread = std::thread::Builder::new().name(name.to_owned());
    thread.spawn(move || shared.run(&runtime)).map(drop)
}

struct SharedLoop {
    state: Mutex<State>,
    /// Set before the first poll, and so before any wake.
    thread: OnceLock<Thread>,
    stand_in: Notify,
    may_lend: Option<fn() -> bool>,
}

#[derive(Default)]
struct State {
    /// `None` while it is polled, and after its end.
    task: Option<BoxFuture<()>>,
    /// It is to be polled again, and a thread knows that: the one that polls it now, or the one that was told.
    is_woken: bool,
    is_over: bool,
    /// Beginnings and ends of the stand-in's work: odd while it lasts.
    lendings: u64,
    /// The thread sleeps for no longer than [`WATCH_PAUSE`].
    is_watched: bool,
}

impl SharedLoop {
    fn run(self: Arc<Self>, runtime: &Handle) {
        self.thread.get_or_init(std::thread::current);
        let _inside = runtime.enter();
        alarms::adopt_thread();
        let mut seen = 0;
        loop {
            alarms::ring();
            if self.poll() {
                continue;
            }
            let mut state = self.state.lock();
            if state.is_over {
                return self.stand_in.notify_one();
            }
            let has_changed = std::mem::replace(&mut seen, state.lendings) != state.lendings;
            let is_lent = state.lendings % 2 == 1;
            state.is_watched = has_changed || is_lent;
            drop(state);
            if is_lent && !has_changed {
                // The worker may be the one that has read the sockets last. No other one does until a task wakes it.
                runtime.spawn(async {});
            }
            let watch = (has_changed || is_lent).then_some(WATCH_PAUSE);
            match watch.into_iter().chain(alarms::until_next()).min() {
                Some(pause) => std::thread::park_timeout(pause),
                None => std::thread::park(),
            }
        }
    }

    async fn stand_in(self: Arc<Self>) {
        while !self.state.lock().is_over {
            self.stand_in.notified().await;
            self.poll_on_worker();
        }
    }

    fn poll_on_worker(self: &Arc<Self>) {
        let mut state = self.state.lock();
        state.lendings += 1;
        let is_watched = std::mem::replace(&mut state.is_watched, true);
        drop(state);
        if !is_watched {
            self.wake_thread();
        }
        IS_LENT.set(true);
        let is_unfinished = (0..LENT_POLLS).all(|_| self.poll());
        IS_LENT.set(false);
        self.state.lock().lendings += 1;
        if is_unfinished {
            self.wake_thread();
        }
    }

    /// Polls the task if it is woken and no other thread has it. `true`: it is woken again, and that is the caller's business.
    fn poll(self: &Arc<Self>) -> bool {
        let is_halted = IS_HALTED.read();
        let mut state = self.state.lock();
        let is_woken = state.is_woken && !*is_halted;
        let Some(mut task) = state.task.take_if(|_| is_woken) else {
            return false;
        };
        state.is_woken = false;
        drop(state);
        let waker = Waker::from(Arc::clone(self));
        let polled = task.as_mut().poll(&mut Context::from_waker(&waker));
        let mut state = self.state.lock();
        state.is_over = polled.is_ready();
        if state.is_over {
            drop(state);
            self.wake_thread();
            return false;
        }
        state.task = Some(task);
        state.is_woken
    }

    fn wake_thread(&self) {
        if let Some(thread) = self.thread.get() {
            thread.unpark();
        }
    }
}

impl Wake for SharedLoop {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let mut state = self.state.lock();
        if std::mem::replace(&mut state.is_woken, true) || state.task.is_none() {
            return;
        }
        drop(state);
        match self.may_lend.is_some_and(|may_lend| may_lend()) {
            true => self.stand_in.notify_one(),
            false => self.wake_thread(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;
    use std::task::Poll;
    use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
    use tokio::sync::oneshot;

    const PATIENCE: Duration = Duration::from_secs(60);

    type Job = Box<dyn FnOnce() + Send>;

    fn runtime(workers: usize) -> tokio::runtime::Runtime {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        builder.worker_threads(workers).thread_name("worker");
        builder.enable_all().build().expect("threads")
    }

    fn is_in_task() -> bool {
        tokio::task::try_id().is_some()
    }

    /// A loop that does the jobs that it is sent, and is lent to every task.
    fn start(runtime: &Handle) -> UnboundedSender<Job> {
        let (jobs, mut waiting) = unbounded_channel::<Job>();
        let task = async move {
            while let Some(job) = waiting.recv().await {
                job();
            }
        };
        spawn("loop", Box::pin(task), runtime, is_in_task).expect("a thread");
        jobs
    }

    async fn ask<T: Send + 'static>(jobs: &UnboundedSender<Job>, job: fn() -> T) -> T {
        let (answer, answered) = oneshot::channel();
        let job = Box::new(move || drop(answer.send(job())));
        assert!(jobs.send(job).is_ok());
        let answered = tokio::time::timeout(PATIENCE, answered).await;
        answered.expect("no wake is lost").expect("the loop lives")
    }

    #[test]
    fn no_wake_is_lost_between_thread_and_workers_and_an_only_worker_is_spared() {
        for workers in [1, 2] {
            let runtime = runtime(workers);
            let jobs = start(runtime.handle());
            let client = async move |jobs: UnboundedSender<Job>| {
                let mut lent = 0;
                for _ in 0..5000 {
                    lent += usize::from(ask(&jobs, is_in_task).await);
                }
                lent
            };
            assert_eq!(runtime.block_on(client(jobs.clone())), 0);
            let of_a_task = runtime.spawn(client(jobs.clone()));
            runtime.block_on(client(jobs.clone()));
            runtime.block_on(of_a_task).expect("no panic");
            let lent = runtime.block_on(runtime.spawn(client(jobs)));
            assert_eq!(lent.expect("no panic") > 0, workers > 1);
        }
    }

    #[test]
    fn a_loop_keeps_its_own_timers_and_one_that_it_hands_to_a_task_outlives_it() {
        let runtime = runtime(2);
        let (hand_over, handed_over) = oneshot::channel();
        let task = async move {
            let sleep = |duration| alarms::sleep(duration).expect("its own thread");
            let _later = sleep(PATIENCE * 2);
            drop(sleep(WATCH_PAUSE / 2));
            sleep(WATCH_PAUSE).await;
            assert!(hand_over.send(sleep(WATCH_PAUSE * 4)).is_ok());
        };
        spawn("loop", Box::pin(task), runtime.handle(), || false).expect("a thread");
        assert!(alarms::sleep(WATCH_PAUSE).is_none());
        runtime.block_on(async {
            // In a task of its own, which the timeout does not poll.
            let both = tokio::spawn(async { handed_over.await.expect("the loop lives").await });
            let ended = tokio::time::timeout(PATIENCE, both).await;
            ended.expect("no wake is lost").expect("no panic");
        });
    }

    #[test]
    fn timers_and_sockets_go_on_while_a_poll_blocks_a_worker() {
        /// `None`: it is not on a worker.
        fn sees_a_timer_end() -> Option<bool> {
            struct Tell(mpsc::Sender<()>);
            impl Wake for Tell {
                fn wake(self: Arc<Self>) {
                    let _ = self.0.send(());
                }
            }
            is_in_task().then(|| {
                let (tell, told) = mpsc::channel();
                let waker = Waker::from(Arc::new(Tell(tell)));
                let timer = std::pin::pin!(tokio::time::sleep(WATCH_PAUSE));
                match timer.poll(&mut Context::from_waker(&waker)) {
                    Poll::Ready(()) => true,
                    Poll::Pending => told.recv_timeout(PATIENCE / 2).is_ok(),
                }
            })
        }
        let runtime = runtime(2);
        let jobs = start(runtime.handle());
        let client = async move {
            let mut blocked = 0;
            while blocked < 10 {
                // Then this worker has driven the timers last, and the other one waits to be told.
                tokio::time::sleep(Duration::from_millis(1)).await;
                if let Some(has_ended) = ask(&jobs, sees_a_timer_end).await {
                    assert!(has_ended);
                    blocked += 1;
                }
            }
        };
        runtime.block_on(runtime.spawn(client)).expect("no panic");
    }
}

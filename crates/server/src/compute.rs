//! Where statements compute: threads of a lower priority, apart from those that keep the node alive.
//!
//! **Guarantee:** however many statements compute, heartbeats, logins, cancel requests, `/health` and short
//! statements get the processor at once, and heavy statements share what is left.
//!
//! A node has two runtimes. The first one, with a thread for each core, does everything that is short: consensus,
//! messages, sockets, statements that read or write a few rows. The second one has many more threads than there are
//! cores, so that the operating system, which can interrupt them, shares time among statements that never pause;
//! its threads are *nice*, so those of the first runtime go before them.
//!
//! A query of DataFusion runs in a task of its own on the second runtime ([`Spawn::compute`]). All other work of a
//! session is one future (`roam`) that moves: a loop over many rows asks for it when it pauses
//! ([`Spawn::make_way`]), and the connection goes home before it takes the next statement ([`go_home`]). A short
//! statement never moves.
//!
//! How many of its threads are busy is the signal of admission control (`sql::admission`).
//!
//! [`Spawn::compute`]: types::env::Spawn::compute
//! [`Spawn::make_way`]: types::env::Spawn::make_way

use std::cell::Cell;
use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::runtime::{Handle, Runtime, RuntimeFlavor};
use tokio::task::JoinSet;
use types::env::BoxFuture;

/// Threads for each core. A statement keeps two or three busy while it computes without a pause; a task that finds
/// all of them so waits for one.
const THREADS_PER_CORE: usize = 16;

/// How much they give way (`nice`): next to a thread of ordinary priority one of these gets a tenth of a core.
#[cfg(target_os = "linux")]
const NICENESS: i32 = 10;

/// Time slices. The kernel's own lie between 0.7 and 3 ms, and the short one is the least that it takes.
const LONG_SLICE: Duration = Duration::from_millis(10);
const SHORT_SLICE: Duration = Duration::from_micros(100);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Home,
    Compute,
}

thread_local! {
    /// Which runtime the thread belongs to.
    static HERE: Cell<Place> = const { Cell::new(Place::Home) };
    /// Where the future that is being polled asked to go on.
    static WANTED: Cell<Option<Place>> = const { Cell::new(None) };
}

/// The second runtime, for those who send work there. Tools and tests have none: there everything stays where it is.
#[derive(Clone, Default)]
pub struct Compute(Option<Handle>, Arc<Threads>);

/// What the threads of the second runtime do.
#[derive(Default)]
struct Threads {
    /// Those that are not asleep for want of a task.
    busy: AtomicUsize,
    on_free: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

/// Starts the threads. The runtime is to be kept until the node has ended.
pub fn start(stack_bytes: usize) -> std::io::Result<(Runtime, Compute)> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let threads = Arc::new(Threads {
        busy: AtomicUsize::new(cores * THREADS_PER_CORE),
        on_free: OnceLock::new(),
    });
    let (parked, woken) = (Arc::clone(&threads), Arc::clone(&threads));
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .thread_name("compute")
        .thread_stack_size(stack_bytes)
        .worker_threads(cores * THREADS_PER_CORE)
        .on_thread_start(|| {
            HERE.set(Place::Compute);
            // Only Linux counts niceness by thread. Without it the node works, and answers later beside long statements.
            #[cfg(target_os = "linux")]
            if let Err(error) = rustix::process::setpriority_process(None, NICENESS) {
                tracing::debug!(%error, "a thread keeps its priority");
            }
            let_others_interrupt();
        })
        .on_thread_park(move || {
            parked.busy.fetch_sub(1, Ordering::SeqCst);
            if let Some(on_free) = parked.on_free.get() {
                on_free();
            }
        })
        .on_thread_unpark(move || {
            woken.busy.fetch_add(1, Ordering::SeqCst);
        })
        .enable_all()
        .build()?;
    let compute = Compute(Some(runtime.handle().clone()), threads);
    Ok((runtime, compute))
}

/// For a thread that no client waits for at once, and for those that it starts. Its share of the processor stays the same.
pub fn let_others_interrupt() {
    ask_for_slice(LONG_SLICE);
}

/// For a thread that runs for microseconds at a time while a client waits. Its share stays the same, too.
pub fn interrupt_others() {
    ask_for_slice(SHORT_SLICE);
}

/// For work that cannot pause, and so cannot move: the other tasks of its thread go on in a new one.
pub fn run_long(work: &mut dyn FnMut()) {
    let has_workers = |it: Handle| it.runtime_flavor() == RuntimeFlavor::MultiThread;
    match HERE.get() == Place::Home && Handle::try_current().is_ok_and(has_workers) {
        true => tokio::task::block_in_place(work),
        false => work(),
    }
}

fn ask_for_slice(slice: Duration) {
    if let Err(error) = set_slice(slice) {
        tracing::debug!(%error, "a thread keeps its time slice");
    }
}

#[cfg(not(target_os = "linux"))]
fn set_slice(_slice: Duration) -> std::io::Result<()> {
    Err(std::io::ErrorKind::Unsupported.into())
}

/// Since Linux 6.12 a thread that wakes interrupts one with a longer time slice at once (`sched_setattr(2)`). Niceness alone
/// lets it wait for a tick or two: beside eight statements a point read's p99 was 8 ms, and is 0.4 ms so. Older kernels ignore it.
#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "neither rustix nor libc wraps this call")]
fn set_slice(slice: Duration) -> std::io::Result<()> {
    let attributes = libc::sched_attr {
        size: size_of::<libc::sched_attr>() as u32,
        sched_policy: libc::SCHED_OTHER as u32,
        sched_flags: 0,
        sched_nice: rustix::process::getpriority_process(None)?,
        sched_priority: 0,
        sched_runtime: slice.as_nanos() as u64,
        sched_deadline: 0,
        sched_period: 0,
    };
    // SAFETY: the kernel reads `size` bytes of the structure, during the call.
    match unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0) } {
        0 => Ok(()),
        _ => Err(std::io::Error::last_os_error()),
    }
}

impl Compute {
    pub fn busy_threads(&self) -> usize {
        self.1.busy.load(Ordering::SeqCst)
    }

    /// See [`types::env::Spawn::on_free_thread`].
    pub fn on_free_thread(&self, call: Box<dyn Fn() + Send + Sync>) {
        let _ = self.1.on_free.set(call);
    }

    /// Runs a task where statements compute. Dropped, what is returned ends it at its next pause; a panic of the
    /// task shows there.
    pub fn run(&self, task: BoxFuture<()>) -> BoxFuture<()> {
        let Some(compute) = &self.0 else {
            return task;
        };
        let mut running = JoinSet::new();
        running.spawn_on(task, compute);
        Box::pin(async move {
            if let Some(Err(error)) = running.join_next().await
                && error.is_panic()
            {
                std::panic::resume_unwind(error.into_panic());
            }
        })
    }

    /// Runs a future that may move between the runtimes. Must begin on the first one.
    pub async fn roam(self, future: impl Future<Output = ()> + Send + 'static) {
        let Some(compute) = self.0 else {
            return future.await;
        };
        let mut here = Stay::new(Box::pin(future));
        while let Some(rest) = here.await {
            let mut away = JoinSet::new();
            away.spawn_on(Stay::new(rest), &compute);
            here = match away.join_next().await {
                Some(Ok(Some(rest))) => Stay::new(rest),
                Some(Err(error)) if error.is_panic() => {
                    std::panic::resume_unwind(error.into_panic())
                }
                // Done, or broken off with its runtime.
                _ => return,
            };
        }
    }
}

/// Polls a future until it is done (`None`) or asks to go on elsewhere.
struct Stay(Option<BoxFuture<()>>);

impl Stay {
    fn new(future: BoxFuture<()>) -> Stay {
        Stay(Some(future))
    }
}

impl Future for Stay {
    type Output = Option<BoxFuture<()>>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Some(future) = &mut self.0 else {
            return Poll::Ready(None);
        };
        WANTED.set(None);
        let session = std::ptr::from_ref(&**future).addr();
        if crate::lone_session::poll(session, || future.as_mut().poll(cx)).is_ready() {
            self.0 = None;
            return Poll::Ready(None);
        }
        match WANTED.take() {
            Some(place) if place != HERE.get() => Poll::Ready(self.0.take()),
            _ => Poll::Pending,
        }
    }
}

/// Lets others go first, and goes on where long work belongs.
pub async fn make_way() {
    pause(Place::Compute).await;
}

/// Whether this is a thread of the second runtime.
pub fn is_away() -> bool {
    HERE.get() != Place::Home
}

/// Goes back to the first runtime. Costs nothing there.
pub async fn go_home() {
    if is_away() {
        pause(Place::Home).await;
    }
}

/// Pauses once. A task that is not a [`roam`] stays where it is.
fn pause(place: Place) -> impl Future<Output = ()> {
    let mut paused = false;
    std::future::poll_fn(move |cx| {
        if std::mem::replace(&mut paused, true) {
            return Poll::Ready(());
        }
        WANTED.set(Some(place));
        cx.waker().wake_by_ref();
        Poll::Pending
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn thread() -> String {
        std::thread::current().name().unwrap_or_default().to_owned()
    }

    #[test]
    fn a_future_moves_when_it_asks_and_comes_back() {
        let (_away, compute) = start(1 << 20).expect("threads");
        let home = tokio::runtime::Builder::new_multi_thread()
            .thread_name("home")
            .worker_threads(1)
            .build()
            .expect("threads");
        let (done, mut is_done) = tokio::sync::oneshot::channel();
        let roaming = home.spawn(compute.clone().roam(async move {
            let mut places = vec![thread()];
            for _ in 0..2 {
                make_way().await;
                places.push(thread());
            }
            go_home().await;
            places.push(thread());
            let _ = done.send(places);
        }));
        home.block_on(roaming).expect("no panic");
        let places = is_done.try_recv().expect("the places");
        assert_eq!(places, ["home", "compute", "compute", "home"]);
    }

    #[test]
    fn work_that_is_dropped_ends() {
        let (_away, compute) = start(1 << 20).expect("threads");
        let (alive, ended) = tokio::sync::oneshot::channel::<()>();
        let work = compute.run(Box::pin(async move {
            let _alive = alive;
            loop {
                make_way().await;
            }
        }));
        drop(work);
        assert!(ended.blocking_recv().is_err());
    }
}

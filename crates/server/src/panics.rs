//! What a bug does to a node. Each panic is logged and counted. What follows depends on where it happens:
//!
//! | in | then |
//! | --- | --- |
//! | a session, or another task of the SQL side | only that ends: users' data reach it, and must not stop one node after the other |
//! | a loop that looks after something ([`restarting`]) | it begins again |
//! | another task of the store, a listener, a link to a peer ([`vital`]) | the node stops as by a crash, which its cluster is made for |

use futures::FutureExt;
use std::any::Any;
use std::backtrace::{Backtrace, BacktraceStatus};
use std::panic::AssertUnwindSafe;
use std::sync::LazyLock;
use std::time::Duration;
use tokio::sync::watch;
use types::env::BoxFuture;

/// Before a loop begins again: short beside the patience of those who wait for its signs of life, and no flood in the log.
const RESTART_PAUSE: Duration = Duration::from_secs(1);

/// The name of a vital task that has panicked. A process is one node.
static LOST: LazyLock<watch::Sender<Option<&'static str>>> =
    LazyLock::new(|| watch::Sender::new(None));

/// From now on panics go to the log, or to stderr if its filter keeps them out.
pub(crate) fn log_all() {
    let usual = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        metrics::counter!(crate::metrics::PANICS).increment(1);
        if !tracing::enabled!(tracing::Level::ERROR) {
            return usual(panic);
        }
        let backtrace = Backtrace::capture();
        let is_captured = backtrace.status() == BacktraceStatus::Captured;
        tracing::error!(
            thread = std::thread::current().name(),
            at = panic.location().map(ToString::to_string),
            backtrace = is_captured.then(|| backtrace.to_string()),
            "panicked: {}",
            text(panic.payload())
        );
    }));
}

/// The message of a panic.
pub(crate) fn text(panic: &(dyn Any + Send)) -> &str {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    let plain = || panic.downcast_ref::<&str>().copied();
    formatted.or_else(plain).unwrap_or("unknown")
}

/// Runs what `start` gives, until that ends without a panic.
pub(crate) async fn restarting(name: &'static str, start: impl Fn() -> BoxFuture<()>) {
    while AssertUnwindSafe(start()).catch_unwind().await.is_err() {
        tracing::error!(task = name, "a task begins again after a bug");
        tokio::time::sleep(RESTART_PAUSE).await;
    }
}

/// Runs a task that the node cannot do without. Its panic completes [`lost_task`].
pub(crate) fn vital<F: Future>(name: &'static str, task: F) -> impl Future<Output = F::Output> {
    AssertUnwindSafe(task).catch_unwind().map(move |ended| {
        ended.unwrap_or_else(|panic| {
            tracing::error!(task = name, "a vital task has ended by a bug");
            LOST.send_replace(Some(name));
            std::panic::resume_unwind(panic)
        })
    })
}

/// Waits for the panic of a [`vital`] task, and gives its name.
pub(crate) async fn lost_task() -> &'static str {
    let mut lost = LOST.subscribe();
    let name = lost.wait_for(Option::is_some).await;
    name.ok().and_then(|it| *it).expect("the sender is static")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    const PATIENCE: Duration = Duration::from_secs(60);

    #[tokio::test]
    async fn a_loop_begins_again_and_another_task_of_a_store_stops_the_node() {
        let env = crate::env::of_store(&crate::env::real(), Default::default());
        let (starts, mut seen) = watch::channel(0);
        env.spawn
            .keep_running("loop", Arc::new(starts), |starts| async move {
                starts.send_modify(|count| *count += 1);
                assert!(*starts.borrow() > 1, "a bug");
            });
        let again = tokio::time::timeout(PATIENCE, seen.wait_for(|count| *count == 2));
        assert!(matches!(again.await, Ok(Ok(_))));
        assert_eq!(lost_task().now_or_never(), None);

        env.spawn
            .spawn("commit", Box::pin(async { panic!("a bug") }));
        assert_eq!(
            tokio::time::timeout(PATIENCE, lost_task()).await,
            Ok("commit")
        );
    }
}

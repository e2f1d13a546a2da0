//! How a running statement hears that it is to end.
//!
//! Each session has one [`CancelToken`]. A cancel request, a time limit and a client that goes away set it. What waits
//! awaits [`CancelToken::canceled`]; what computes asks [`CancelToken::check`] every some microseconds.
//!
//! **Guarantee:** whoever asks hears of a time limit too, although a thread that computes polls no timer: the token knows
//! the time until which the work may go on ([`CancelToken::until`]).
//!
//! The parser and the planner get no context, and what they call least of all. While a statement's work runs, its thread
//! knows the statement's token ([`CancelToken::over`]), and [`check`] asks that one.

use std::cell::RefCell;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use types::env::Clock;
use types::{Error, Result, SqlState};

thread_local! {
    /// Of the statement that this thread works on.
    static CURRENT: RefCell<Option<CancelToken>> = const { RefCell::new(None) };
}

/// Fails once the statement that this thread works on is to end.
pub fn check() -> Result<()> {
    CURRENT.with_borrow(|current| current.as_ref().map_or(Ok(()), CancelToken::check))
}

/// The token that [`check`] asks.
pub(crate) fn current() -> Option<CancelToken> {
    CURRENT.with_borrow(Clone::clone)
}

/// Tells one statement that it is to end.
#[derive(Clone, Default)]
pub struct CancelToken(Arc<CancelState>);

#[derive(Default)]
struct CancelState {
    canceled: AtomicBool,
    /// A [`CancelReason`].
    reason: AtomicU8,
    /// Rows that the statement has worked on.
    steps: AtomicU32,
    notify: tokio::sync::Notify,
    /// On the monotonic clock; 0: the work may take any time.
    until_nanos: AtomicU64,
    /// The [`CancelReason`] then.
    until_reason: AtomicU8,
    clock: OnceLock<Arc<dyn Clock>>,
    is_committing: AtomicBool,
}

/// Why a statement is stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum CancelReason {
    Request,
    StatementTimeout,
    /// The connection ends, too.
    TransactionTimeout,
    /// The client has closed the connection.
    Gone,
    /// Of a session's end: its advisory locks cannot be confirmed.
    LocksLost,
}

impl CancelToken {
    /// On request.
    pub fn cancel(&self) {
        self.cancel_for(CancelReason::Request);
    }

    /// The client has closed the connection.
    pub fn leave(&self) {
        self.cancel_for(CancelReason::Gone);
    }

    pub fn cancel_for(&self, reason: CancelReason) {
        self.set(reason as u8);
    }

    fn set(&self, reason: u8) {
        self.0.reason.store(reason, Ordering::Relaxed);
        self.0.canceled.store(true, Ordering::Release);
        self.0.notify.notify_waiters();
    }

    /// Forgets an earlier cancellation: a new statement begins.
    pub fn reset(&self) {
        self.0.steps.store(0, Ordering::Relaxed);
        if self.is_canceled() {
            self.0.canceled.store(false, Ordering::Release);
        }
    }

    /// Forgets only that the time of an earlier statement has run out.
    pub fn reset_timeout(&self) {
        self.0.steps.store(0, Ordering::Relaxed);
        let timeout = CancelReason::StatementTimeout as u8;
        if self.is_canceled() && self.0.reason.load(Ordering::Relaxed) == timeout {
            self.reset();
        }
    }

    pub fn is_canceled(&self) -> bool {
        self.0.canceled.load(Ordering::Acquire)
    }

    /// Fails once the statement is to end.
    #[inline]
    pub fn check(&self) -> Result<()> {
        if self.is_canceled() || self.is_late() {
            Err(self.error())
        } else {
            Ok(())
        }
    }

    fn is_late(&self) -> bool {
        let until = self.0.until_nanos.load(Ordering::Relaxed);
        let now = || {
            self.0
                .clock
                .get()
                .map_or(0, |clock| clock.monotonic_nanos())
        };
        let is_late = until != 0 && now() >= until;
        if is_late {
            self.expire();
        }
        is_late
    }

    /// The time of [`CancelToken::until`] is up.
    pub(crate) fn expire(&self) {
        self.set(self.0.until_reason.load(Ordering::Relaxed));
    }

    /// Limits the time of what is done until the guard is dropped.
    pub fn until(&self, nanos: u64, reason: CancelReason, clock: &Arc<dyn Clock>) -> Until<'_> {
        self.0.clock.get_or_init(|| Arc::clone(clock));
        self.0.until_reason.store(reason as u8, Ordering::Relaxed);
        let outer = self.0.until_nanos.swap(nanos.max(1), Ordering::Relaxed);
        Until(self, outer)
    }

    /// The limit of the innermost [`CancelToken::until`]; 0 without one.
    pub(crate) fn until_nanos(&self) -> u64 {
        self.0.until_nanos.load(Ordering::Relaxed)
    }

    /// Puts another limit in its place, if there is one.
    pub(crate) fn move_until(&self, nanos: u64, reason: CancelReason) {
        if self.until_nanos() != 0 {
            self.0.until_reason.store(reason as u8, Ordering::Relaxed);
            self.0.until_nanos.store(nanos.max(1), Ordering::Relaxed);
        }
    }

    /// Until the guard is dropped, the statement's work must not be: nobody would learn what has become of its commit.
    pub(crate) fn committing(&self) -> Committing {
        self.0.is_committing.store(true, Ordering::Relaxed);
        Committing(self.clone())
    }

    pub(crate) fn is_committing(&self) -> bool {
        self.0.is_committing.load(Ordering::Relaxed)
    }

    /// Does work of this statement, in which [`check`] asks this token.
    pub fn over<T>(&self, work: impl FnOnce() -> T) -> T {
        let _outer = Outer(CURRENT.replace(Some(self.clone())));
        work()
    }

    /// The same for work that may have to wait.
    pub async fn during<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        poll_fn(|cx| self.over(|| work.as_mut().poll(cx))).await
    }

    /// Counts a row that the statement works on. No other thread counts meanwhile.
    pub(crate) fn step(&self) -> u32 {
        let steps = self.0.steps.load(Ordering::Relaxed).wrapping_add(1);
        self.0.steps.store(steps, Ordering::Relaxed);
        steps
    }

    pub fn error(&self) -> Error {
        let reason = self.0.reason.load(Ordering::Relaxed);
        if reason == CancelReason::TransactionTimeout as u8 {
            return transaction_timeout();
        }
        let why = match reason == CancelReason::StatementTimeout as u8 {
            true => "canceling statement due to statement timeout",
            false => "canceling statement due to user request",
        };
        Error::new(SqlState::QUERY_CANCELED, why)
    }

    /// What the client of a session is told that ends with this token, or with its node.
    pub fn last_words(&self) -> Error {
        let why = match self.0.reason.load(Ordering::Relaxed) == CancelReason::LocksLost as u8 {
            true => "because its advisory locks are lost",
            false => "due to administrator command",
        };
        Error::new(
            SqlState::ADMIN_SHUTDOWN,
            format!("terminating connection {why}"),
        )
    }

    /// Whether the client is gone: nobody has said that the work is not wanted.
    pub fn is_gone(&self) -> bool {
        self.0.reason.load(Ordering::Relaxed) == CancelReason::Gone as u8
    }

    /// Completes when canceled.
    pub async fn canceled(&self) {
        loop {
            let notified = self.0.notify.notified();
            if self.is_canceled() {
                return;
            }
            notified.await;
        }
    }
}

/// See [`CancelToken::until`].
pub struct Until<'t>(&'t CancelToken, u64);

impl Drop for Until<'_> {
    fn drop(&mut self) {
        self.0.0.until_nanos.store(self.1, Ordering::Relaxed);
    }
}

/// See [`CancelToken::committing`].
pub(crate) struct Committing(CancelToken);

impl Drop for Committing {
    fn drop(&mut self) {
        self.0.0.is_committing.store(false, Ordering::Relaxed);
    }
}

/// Gives a thread its token back, also after a panic.
struct Outer(Option<CancelToken>);

impl Drop for Outer {
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
    }
}

/// What ends a connection whose transaction has taken too long.
pub fn transaction_timeout() -> Error {
    Error::new(
        SqlState::TRANSACTION_TIMEOUT,
        "terminating connection due to transaction timeout",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use types::env::BoxFuture;

    #[derive(Default)]
    struct ByHand(AtomicU64);

    impl Clock for ByHand {
        fn wall_micros(&self) -> i64 {
            0
        }

        fn monotonic_nanos(&self) -> u64 {
            self.0.load(Ordering::Relaxed)
        }

        fn sleep(&self, _: Duration) -> BoxFuture<()> {
            Box::pin(std::future::pending())
        }
    }

    #[test]
    fn work_that_only_computes_hears_of_its_limit() {
        let hand = Arc::new(ByHand::default());
        let clock: Arc<dyn Clock> = hand.clone();
        let token = CancelToken::default();
        let limit = token.until(10, CancelReason::StatementTimeout, &clock);
        token.over(|| {
            assert!(check().is_ok());
            hand.0.store(10, Ordering::Relaxed);
            assert_eq!(check().expect_err("late").state, SqlState::QUERY_CANCELED);
        });
        assert!(token.is_canceled(), "those who wait hear of it, too");
        assert!(check().is_ok(), "the thread works on something else now");
        drop(limit);
        token.reset();
        assert!(token.check().is_ok(), "the next statement has no limit");
    }
}

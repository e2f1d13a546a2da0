//! How long a statement and a transaction may take: `statement_timeout` and `transaction_timeout`.
//!
//! A statement's time runs from its first message until its last row is sent: text that takes long to read and plan counts,
//! and the wire layer holds the limit too while it takes rows ([`Session::time_limit`]). When the time is up, the
//! statement's [`CancelToken`] is set with the reason, and the statement ends as by a cancel request.
//!
//! **Guarantee:** neither ends a commit midway, nor fails a statement whose changes are committed while its rows are sent.

use super::Session;
use crate::cancel::{CancelReason, CancelToken};
use crate::query::LargeValues;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;
use types::Result;
use types::env::{BoxFuture, Clock};

/// What stops the statement that began last.
#[derive(Default)]
pub(super) struct Limits {
    statement: Option<Deadline>,
    transaction: Option<Deadline>,
    /// Its changes are committed, so only the end of the session does.
    pub is_committed: bool,
}

impl Limits {
    fn first(&self) -> Option<Deadline> {
        let both = self.statement.into_iter().chain(self.transaction);
        both.min_by_key(|deadline| deadline.nanos)
    }
}

/// When a statement is to be stopped, on the monotonic clock, and why.
#[derive(Clone, Copy)]
struct Deadline {
    nanos: u64,
    reason: CancelReason,
}

/// Stops a statement in time, as long as it is held.
pub struct TimeLimit {
    cancel: CancelToken,
    /// `None`: there is no limit, or it is over.
    end: Option<End>,
}

struct End {
    deadline: Deadline,
    clock: Arc<dyn Clock>,
    /// From when on the work has to wait.
    timer: Option<BoxFuture<()>>,
}

impl TimeLimit {
    /// Does a part of the statement's work. When the time is up the statement is canceled, and `work` ends by itself.
    /// It is best given pinned, for it may be large and is handed on.
    pub async fn hold<T>(&mut self, work: impl Future<Output = T>) -> T {
        let TimeLimit { cancel, end } = self;
        let _until = end.as_ref().map(|end| {
            let Deadline { nanos, reason } = end.deadline;
            cancel.until(nanos, reason, &end.clock)
        });
        let mut work = pin!(work);
        poll_fn(|cx| {
            loop {
                if let Poll::Ready(done) = cancel.over(|| work.as_mut().poll(cx)) {
                    return Poll::Ready(done);
                }
                let Some(limit) = end else {
                    return Poll::Pending;
                };
                let nanos = limit.deadline.nanos;
                let timer = limit.timer.get_or_insert_with(|| {
                    let left = nanos.saturating_sub(limit.clock.monotonic_nanos());
                    limit.clock.sleep(Duration::from_nanos(left))
                });
                ready!(timer.as_mut().poll(cx));
                if cancel.until_nanos() > nanos.max(1) {
                    // A procedure has begun another transaction.
                    (limit.deadline.nanos, limit.timer) = (cancel.until_nanos(), None);
                    continue;
                }
                *end = None;
                cancel.expire();
            }
        })
        .await
    }

    /// The same for work that is dropped once the statement is canceled, and no commit of it is under way.
    pub async fn run<T>(&mut self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let cancel = self.cancel.clone();
        let mut canceled = pin!(cancel.canceled());
        let mut work = pin!(work);
        self.hold(poll_fn(|cx| {
            // Work that never has to wait gives no timer a chance.
            if !cancel.is_committing() {
                cancel.check()?;
            }
            match work.as_mut().poll(cx) {
                Poll::Pending if !cancel.is_committing() => {
                    ready!(canceled.as_mut().poll(cx));
                    Poll::Ready(Err(cancel.error()))
                }
                done => done,
            }
        }))
        .await
    }
}

impl Session {
    /// The limit of the statement that has begun last.
    pub fn time_limit(&self) -> TimeLimit {
        if self.limits.is_committed {
            let cancel = self.shared.end.clone();
            return TimeLimit { cancel, end: None };
        }
        TimeLimit {
            cancel: self.shared.cancel.clone(),
            end: self.limits.first().map(|deadline| End {
                deadline,
                clock: Arc::clone(&self.instance.env.clock),
                timer: None,
            }),
        }
    }

    /// Counts large values that are on their way to the client.
    pub fn large_values(&self) -> LargeValues {
        self.kept.large_values()
    }

    /// How long the open transaction may go on, if that is limited.
    pub fn transaction_time_left(&mut self) -> Option<Duration> {
        self.active.as_ref()?;
        let now = self.instance.env.clock.monotonic_nanos();
        let end = self.transaction_deadline(now)?;
        Some(Duration::from_nanos(end.nanos.saturating_sub(now)))
    }

    /// A message of a statement has come. With its first one its time begins; what was canceled before was another.
    pub(super) fn begin_limits(&mut self) {
        if std::mem::replace(&mut self.has_limits, true) {
            return;
        }
        self.refresh_settings();
        self.shared.cancel.reset();
        self.begin_time_limit();
    }

    /// The next statement of a query string begins. It has its own time, but a cancel request is for all of the string.
    pub(super) fn begin_limits_in_script(&mut self) {
        self.has_limits = true;
        self.refresh_settings();
        self.shared.cancel.reset_timeout();
        self.begin_time_limit();
    }

    /// What comes next is another statement.
    pub(super) fn end_limits(&mut self) {
        self.has_limits = false;
    }

    fn begin_time_limit(&mut self) {
        let (statement, transaction) = (self.kept.statement_timeout, self.kept.transaction_timeout);
        self.limits = Limits::default();
        if statement.is_none() && transaction.is_none() {
            return;
        }
        let now = self.instance.env.clock.monotonic_nanos();
        self.limits.statement = statement.map(|timeout| Deadline {
            nanos: now.saturating_add(nanos(timeout)),
            reason: CancelReason::StatementTimeout,
        });
        self.limits.transaction = self.transaction_deadline(now);
    }

    /// A procedure has begun another transaction, which has its own time.
    pub(super) fn renew_transaction_limit(&mut self) {
        if self.limits.transaction.is_none() {
            return;
        }
        let now = self.instance.env.clock.monotonic_nanos();
        self.limits.transaction = self.transaction_deadline(now);
        let (nanos, reason) = match self.limits.first() {
            Some(Deadline { nanos, reason }) => (nanos, reason),
            None => (u64::MAX, CancelReason::TransactionTimeout),
        };
        self.shared.cancel.move_until(nanos, reason);
    }

    /// The transaction's time runs from its first statement that a limit was set for.
    fn transaction_deadline(&mut self, now: u64) -> Option<Deadline> {
        let timeout = self.kept.transaction_timeout?;
        let began = match &mut self.active {
            Some(active) => *active.timed_from_nanos.get_or_insert(now),
            None => now,
        };
        Some(Deadline {
            nanos: began.saturating_add(nanos(timeout)),
            reason: CancelReason::TransactionTimeout,
        })
    }
}

fn nanos(timeout: Duration) -> u64 {
    u64::try_from(timeout.as_nanos()).unwrap_or(u64::MAX)
}

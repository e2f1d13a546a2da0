//! Waiting for a table without stopping its writers for long.
//!
//! Writers queue behind a definition that waits, so one long transaction would stop them all. What PostgreSQL does CONCURRENTLY
//! therefore leaves the queue soon, and asks again.

use super::Session;
use crate::ddl::DdlContext;
use std::sync::Arc;
use std::time::Duration;
use txn::kv::{ReadScope, WaitPolicy};
use types::{Error, Result, SqlState};

/// How long a table's lock is usually waited for at a time, and how long writers go first then.
const SHORT_WAIT: Duration = Duration::from_millis(200);
const PAUSE_FOR_WRITERS: Duration = Duration::from_millis(500);
/// Between two looks at an index that is being built.
const PAUSE_FOR_JOB: Duration = Duration::from_millis(100);
/// At most, a wait is doubled so often: to 3.2 s.
const MAX_DOUBLINGS: u32 = 4;

impl Session {
    /// [`Session::with_ddl`] for a statement that is a transaction of its own, and so holds no lock between its tries.
    pub(super) async fn with_short_waits<T>(
        &mut self,
        run: impl AsyncFnOnce(&mut DdlContext<'_>) -> Result<T> + Clone,
    ) -> Result<T> {
        let clock = Arc::clone(&self.instance.env.clock);
        let last_nanos = self.end_of_lock_wait();
        let mut failures = 0;
        loop {
            let deadline_nanos = Some(self.end_of_short_wait(failures).min(last_nanos));
            let wait = WaitPolicy::Wait { deadline_nanos };
            let done = self
                .with_ddl_waiting(wait, ReadScope::All, run.clone(), |run| Some(run.clone()))
                .await;
            let left = Duration::from_nanos(last_nanos.saturating_sub(clock.monotonic_nanos()));
            match done {
                Err(error) if error.state == SqlState::LOCK_NOT_AVAILABLE && !left.is_zero() => {}
                done => return done,
            }
            clock.sleep(PAUSE_FOR_WRITERS.min(left)).await;
            failures += 1;
        }
    }

    /// Runs CREATE INDEX. With IF NOT EXISTS it waits, without the table's lock, until a job that builds that index has ended. A
    /// transaction that has written does not (55006): the job may be waiting for it.
    pub(super) async fn create_index<T>(
        &mut self,
        concurrently: bool,
        run: impl AsyncFnOnce(&mut DdlContext<'_>) -> Result<T> + Clone,
    ) -> Result<T> {
        let clock = Arc::clone(&self.instance.env.clock);
        let last_nanos = self.end_of_lock_wait();
        loop {
            let done = match concurrently {
                true => self.with_short_waits(run.clone()).await,
                false => self.with_ddl(run.clone()).await,
            };
            match done {
                // One with a context was raised by a routine.
                Err(error)
                    if error.state == SqlState::OBJECT_IN_USE
                        && error.fields.context.is_none()
                        && !self.has_changes() => {}
                done => return done,
            }
            if clock.monotonic_nanos() >= last_nanos {
                let message = "canceling statement due to lock timeout";
                return Err(Error::new(SqlState::LOCK_NOT_AVAILABLE, message));
            }
            clock.sleep(PAUSE_FOR_JOB).await;
        }
    }

    /// By `lock_timeout`, in monotonic nanoseconds.
    fn end_of_lock_wait(&self) -> u64 {
        match self.wait_policy() {
            WaitPolicy::Wait {
                deadline_nanos: Some(nanos),
            } => nanos,
            _ => u64::MAX,
        }
    }

    /// In monotonic nanoseconds, after so many waits in vain. Every fourth is twice as long, every sixteenth four times, and so on:
    /// a table may never be without a transaction that outlasts the shortest.
    pub(super) fn end_of_short_wait(&self, failures: u32) -> u64 {
        let doublings = (failures.trailing_ones() / 2).min(MAX_DOUBLINGS);
        self.instance.env.clock.monotonic_nanos() + ((SHORT_WAIT.as_nanos() as u64) << doublings)
    }
}

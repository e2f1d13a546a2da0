//! Waiting for a table without stopping its writers for long.
//!
//! Writers queue behind a definition that waits, so one long transaction would stop them all. What PostgreSQL does CONCURRENTLY
//! therefore leaves the queue soon, and asks again.

use super::Session;
use crate::ddl::DdlContext;
use std::sync::Arc;
use std::time::Duration;
use txn::kv::{ReadScope, WaitPolicy};
use types::{Result, SqlState};

/// How long a table's lock is usually waited for at a time, and how long writers go first then.
const SHORT_WAIT: Duration = Duration::from_millis(200);
const PAUSE_FOR_WRITERS: Duration = Duration::from_millis(500);
/// At most, a wait is doubled so often: to 3.2 s.
const MAX_DOUBLINGS: u32 = 4;

impl Session {
    /// [`Session::with_ddl`] for a statement that is a transaction of its own, and so holds no lock between its tries.
    pub(super) async fn with_short_waits<T>(
        &mut self,
        run: impl AsyncFnOnce(&mut DdlContext<'_>) -> Result<T> + Clone,
    ) -> Result<T> {
        let clock = Arc::clone(&self.instance.env.clock);
        let last_nanos = match self.wait_policy() {
            WaitPolicy::Wait {
                deadline_nanos: Some(nanos),
            } => nanos,
            _ => u64::MAX,
        };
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

    /// In monotonic nanoseconds, after so many waits in vain. Every fourth is twice as long, every sixteenth four times, and so on:
    /// a table may never be without a transaction that outlasts the shortest.
    pub(super) fn end_of_short_wait(&self, failures: u32) -> u64 {
        let doublings = (failures.trailing_ones() / 2).min(MAX_DOUBLINGS);
        self.instance.env.clock.monotonic_nanos() + ((SHORT_WAIT.as_nanos() as u64) << doublings)
    }
}

//! Trying a statement again that failed through no fault of its client's.
//!
//! A statement outside of a block is a transaction of its own. When the lease of a shard moves, the locks taken
//! under it are gone, and the transaction fails with 40001: it has had no effect, and would succeed if it were
//! tried again. PostgreSQL never fails a single statement so, and its users do not expect it. So the session
//! tries again by itself, for both protocols in this one place.
//!
//! The same holds for the first statement of a block, and for the statements of one query string or pipeline up to their COMMIT, as
//! long as they give no rows. Those before the failed one are run again, too ([`super::replay`]).
//!
//! **Guarantee:** a statement is tried again only if its transaction had no effect (40001, and never 40003), and the client cannot
//! have acted on it. Its time (`statement_timestamp()`) stays that of the first try.
//!
//! # What is not tried again
//! - Other statements of a block, and those that follow rows: the client has seen answers that hold for the old snapshot only.
//! - A commit at Sync. The session commits with Execute if the wire layer has seen that Sync comes before any other
//!   statement, as it does from nearly all drivers; else Execute has answered when the transaction ends.
//! - CALL and DO once they have committed.
//! - Statements that have failed to move a slot, sent a message that is not transactional, called dblink, or written a file
//!   or a foreign table.
//! - Statements that have taken or released an advisory lock of the session, set a sequence, moved or closed a cursor that is held, or
//!   prepared or deallocated a statement.
//! - COPY FROM STDIN once its data has begun to come.

use super::Session;
use super::admission::timed;
use super::prepared::Prepared;
use super::replay::Replay;
use crate::response::Response;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use types::{Datum, Error, Result, SqlState};

/// Times one statement is tried again. With their pauses they last about a second, and a lease that moves is held
/// again after some ten milliseconds.
const MAX_RETRIES: u32 = 10;
/// Before the first of them; twice as long before each further one.
const FIRST_PAUSE: Duration = Duration::from_millis(1);

/// What is known of a statement beside its plan and parameters.
#[derive(Clone, Copy)]
pub(super) struct Place {
    /// Nothing follows in this implicit transaction, so that it ends with the statement.
    pub last: bool,
    /// It is one of several in a query string.
    pub in_script: bool,
    /// The client may have been told the plan's columns: an answer with others is an error.
    pub described: bool,
}

impl Session {
    /// Runs a statement, and ends its transaction where its place says so. `written`: its text, if `params` were lifted out of that.
    pub(super) async fn execute_prepared(
        &mut self,
        prepared: Arc<Prepared>,
        params: &[Datum],
        written: Option<&str>,
        place: Place,
    ) -> Result<Response> {
        self.begin_limits();
        self.end_limits();
        let text = written.unwrap_or(&prepared.text);
        let begun = self.watch(&prepared, text).inspect_err(|_| self.fail())?;
        if !self.passes_gate(&prepared) {
            let mut limit = self.time_limit();
            let admit = begun.span.during(Box::pin(self.admit(&prepared)));
            let admitted = limit.run(admit).await;
            if let Err(error) = admitted {
                let mut refused = Err(error);
                self.end_watch(begun, &prepared, text, &mut refused);
                return refused.inspect_err(|_| self.fail());
            }
        }
        let (stopwatch, mut thread_nanos) = (self.stopwatch(), 0);
        self.begin_statement_clock();
        let replay = self.take_replay();
        self.routines.has_committed = false;
        self.shared.is_unrepeatable.store(false, Relaxed);
        let notices = self.notices.len();
        let mut taken = self.shared.taken.mark();
        let seeded = self.shared.seeded.lock().clone();
        let mut retries = 0;
        let mut answer = loop {
            self.lifted.begin(&prepared, written);
            let answer = {
                let once = pin!(self.execute_once(Arc::clone(&prepared), params, place));
                let once = timed(stopwatch.as_deref(), &mut thread_nanos, once);
                begun.span.during(once).await
            };
            self.lifted.end();
            let (error, replay) = match (answer, &replay) {
                (Err(error), Some(replay)) if self.may_start_over(&error, retries) => {
                    (error, replay)
                }
                (answer, _) => break answer,
            };
            taken.repeat();
            self.shared.seeded.lock().clone_from(&seeded);
            let again = Box::pin(self.start_over(replay, error, &mut retries)).await;
            self.notices.truncate(notices);
            self.raised.lock().clear();
            if let Err(error) = again {
                break Err(error);
            }
        };
        if let (Some(active), Some(replay), Ok(response)) = (&mut self.active, replay, &answer)
            && !taken.has_calls()
            && !self.shared.is_unrepeatable.load(Relaxed)
        {
            active.replay = replay.with(&prepared, params, place, response);
            // Only the seed from before the failed statement is kept.
            (active.replay).take_if(|it| it.has_changes() && seeded.is_some());
        }
        self.fix_lasting_snapshot(&prepared).await;
        self.note_answer(&answer, thread_nanos);
        self.end_watch(begun, &prepared, text, &mut answer);
        answer.inspect_err(|_| self.fail())
    }

    /// Whether the failed transaction had no effect, and another one may stand in for it.
    fn may_start_over(&self, error: &Error, retries: u32) -> bool {
        error.state == SqlState::SERIALIZATION_FAILURE
            && retries < MAX_RETRIES
            && !self.routines.has_committed
            && !self.shared.is_unrepeatable.load(Relaxed)
    }

    /// Brings the session to where it was before the statement that has `failed`, in a new transaction. Otherwise it gives the
    /// statement's error.
    async fn start_over(
        &mut self,
        replay: &Replay,
        failed: Error,
        retries: &mut u32,
    ) -> Result<()> {
        let status = self.status();
        let error = loop {
            self.end_attempt();
            if self.open_again(replay).await.is_err() {
                break failed;
            }
            if let Err(canceled) = self.rest_before(*retries).await {
                break canceled;
            }
            *retries += 1;
            match self.change_again(replay).await {
                Ok(true) => return Ok(()),
                Err(error) if self.may_start_over(&error, *retries) => {}
                Err(error) if error.state == SqlState::QUERY_CANCELED => break error,
                // The client was told that those statements had succeeded.
                Ok(false) | Err(_) => break failed,
            }
        };
        self.restore_status(status);
        Err(error)
    }

    /// Ends the attempt's transaction. Other portals of a pipeline stay: it is as if nothing had run yet.
    fn end_attempt(&mut self) {
        if let Some(mut active) = self.active.take() {
            active.txn.rollback();
        }
        self.shared.forget_drawn();
        let portals = std::mem::take(&mut self.portals);
        self.after_transaction(false);
        self.portals = portals;
    }

    async fn rest_before(&mut self, retries: u32) -> Result<()> {
        let cancel = self.shared.cancel.clone();
        let pause = FIRST_PAUSE * 2_u32.pow(retries);
        let pause = self.instance.env.clock.sleep(pause);
        let canceled = cancel.canceled();
        futures::pin_mut!(canceled);
        match futures::future::select(pause, canceled).await {
            futures::future::Either::Left(_) => Ok(()),
            futures::future::Either::Right(_) => Err(cancel.error()),
        }
    }
}

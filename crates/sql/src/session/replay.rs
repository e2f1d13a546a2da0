//! What a transaction of several statements has run so far, as long as it can be run again behind its client's back ([`super::retry`]).
//!
//! ```text
//!   BEGIN, SET, SAVEPOINT …      changes without rows …        the client's turn, rows, or any other statement
//!   ├── in any number of turns ──┼── in one query string ──────┼── from here on, 40001 reaches the client
//!                                    or pipeline
//! ```
//!
//! # Why it is right
//! The client has learned nothing but command tags, and has not waited for those of changes. So it cannot have acted on the first run's
//! snapshot or locks. A second run counts only if it gives the same tags; then it is as if the transaction had begun a moment later.
//!
//! # What it does not do
//! REPEATABLE READ is left out: its 40001 for a concurrent update is PostgreSQL's, which programs expect there. So are changes that
//! call routines or fire triggers, once they have ended, since those may have told the client something; and changes after `setseed`.

use super::Session;
use super::prepared::{Plan, Prepared};
use super::retry::Place;
use super::transaction::BlockState;
use crate::response::{Response, TransactionStatus};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use syntax::{Isolation, Statement};
use types::{Datum, Result};

/// Text and parameters of the statements that are kept. Their plans take some hundred times their text.
const MAX_BYTES: usize = 32 << 10;

/// See the module.
#[derive(Default)]
pub(super) struct Replay {
    /// BEGIN, SET and SAVEPOINT.
    opening: Vec<Arc<Prepared>>,
    changes: Vec<Done>,
    bytes: usize,
}

struct Done {
    prepared: Arc<Prepared>,
    params: Vec<Datum>,
    place: Place,
    tag: String,
}

impl Replay {
    /// With a statement that has succeeded. `None`: the transaction cannot be run again any more.
    pub fn with(
        mut self,
        prepared: &Arc<Prepared>,
        params: &[Datum],
        place: Place,
        response: &Response,
    ) -> Option<Replay> {
        let Response::Complete(tag) = response else {
            return None;
        };
        let opens = match prepared.statement {
            Statement::Begin(..) => self.opening.is_empty(),
            Statement::Savepoint(_) | Statement::Set { .. } | Statement::SetTransaction { .. } => {
                true
            }
            _ => false,
        };
        let is_change = matches!(prepared.plan, Plan::Change(_) | Plan::With(_));
        if opens && self.changes.is_empty() {
            self.count(prepared, params)?;
            self.opening.push(Arc::clone(prepared));
        } else if is_change && !place.last && !prepared.calls.needs_session {
            self.count(prepared, params)?;
            self.changes.push(Done {
                prepared: Arc::clone(prepared),
                params: params.to_vec(),
                place,
                tag: tag.clone(),
            });
        } else {
            return None;
        }
        Some(self)
    }

    pub fn has_changes(&self) -> bool {
        !self.changes.is_empty()
    }

    /// `None`: it is too much.
    fn count(&mut self, prepared: &Prepared, params: &[Datum]) -> Option<()> {
        self.bytes += prepared.text.len() + params.iter().map(Datum::memory_size).sum::<usize>();
        (self.bytes <= MAX_BYTES).then_some(())
    }
}

impl Session {
    /// Before a statement: what has to be run again if it fails with 40001. `None`: that is not possible.
    pub(super) fn take_replay(&mut self) -> Option<Replay> {
        let Some(active) = &mut self.active else {
            // Those values were drawn by the transaction before.
            self.shared.has_drawn.store(false, Relaxed);
            return Some(Replay::default());
        };
        let replay = active.replay.take()?;
        // A replication command may give a block its snapshot.
        (active.state != BlockState::Failed
            && active.isolation != Isolation::RepeatableRead
            && !self.replicates)
            .then_some(replay)
    }

    /// Sync, Flush or the end of a query: the client waits for its answers, and may act on them.
    pub(super) fn note_client_waits(&mut self) {
        if let Some(active) = &mut self.active {
            active.replay.take_if(|it| it.has_changes());
        }
    }

    /// Opens the transaction again, in a session without one. No cancel request or time limit ends this: the client counts on its
    /// savepoints also after an error.
    pub(super) async fn open_again(&mut self, replay: &Replay) -> Result<()> {
        for prepared in &replay.opening {
            self.dispatch(Arc::clone(prepared), &[]).await?;
        }
        Ok(())
    }

    /// Makes its changes again. `false`: one has ended otherwise than before.
    pub(super) async fn change_again(&mut self, replay: &Replay) -> Result<bool> {
        for done in &replay.changes {
            let prepared = Arc::clone(&done.prepared);
            // For `current_query()`. That of a query string stays the same.
            let own = (!done.place.in_script).then(|| self.show_query(&prepared.text));
            let answer = self.execute_once(prepared, &done.params, done.place).await;
            if let Some(own) = own {
                self.show_query(&own);
            }
            match answer? {
                Response::Complete(tag) if tag == done.tag => {}
                _ => return Ok(false),
            }
        }
        Ok(true)
    }

    /// After a second run that was given up. The client must find the block that it knows of, and no other.
    pub(super) fn restore_status(&mut self, status: TransactionStatus) {
        if self.status() != status {
            self.abort();
            if status == TransactionStatus::InBlock {
                self.begin(BlockState::Block);
            }
        }
    }
}

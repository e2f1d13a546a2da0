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
//! call routines or fire triggers, once they have ended, since those may have told the client something.

use super::Session;
use super::prepared::{Plan, Prepared};
use super::retry::Place;
use super::transaction::BlockState;
use crate::response::{Response, TransactionStatus};
use std::sync::Arc;
use syntax::{Isolation, Statement};
use types::{Datum, Result};

/// Text and parameters of the statements that are kept. Their plans take some hundred times their text.
const MAX_BYTES: usize = 32 << 10;

/// See the module.
#[derive(Default)]
pub(super) struct Replay {
    statements: Vec<Done>,
    bytes: usize,
    has_changes: bool,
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
        let is_change = matches!(prepared.plan, Plan::Change(_) | Plan::With(_));
        let can_repeat = match prepared.statement {
            Statement::Begin(..) => self.statements.is_empty(),
            // A client that goes back to it would count on changes that a failed second run has not made.
            Statement::Savepoint(_) => !self.has_changes,
            Statement::Set { .. } | Statement::SetTransaction { .. } => true,
            _ => is_change && !prepared.calls.needs_session,
        };
        self.has_changes |= is_change;
        if !can_repeat || self.has_changes && place.last {
            return None;
        }
        self.bytes += prepared.text.len() + params.iter().map(Datum::memory_size).sum::<usize>();
        (self.bytes <= MAX_BYTES).then(|| {
            self.statements.push(Done {
                prepared: Arc::clone(prepared),
                params: params.to_vec(),
                place,
                tag: tag.clone(),
            });
            self
        })
    }
}

impl Session {
    /// Before a statement: what has to be run again if it fails with 40001. `None`: that is not possible.
    pub(super) fn take_replay(&mut self) -> Option<Replay> {
        let Some(active) = &mut self.active else {
            return Some(Replay::default());
        };
        let replay = active.replay.take()?;
        // A replication command may give a block its snapshot.
        (active.state != BlockState::Failed
            && active.isolation != Isolation::RepeatableRead
            && !self.replicates)
            .then_some(replay)
    }

    /// Sync or Flush: the client waits for its answers, and may act on them.
    pub(super) fn note_client_waits(&mut self) {
        if let Some(active) = &mut self.active {
            active.replay.take_if(|it| it.has_changes);
        }
    }

    /// Runs the statements again, in a session without a transaction. `false`: one has ended otherwise than before.
    pub(super) async fn replay(&mut self, replay: &Replay) -> Result<bool> {
        for done in &replay.statements {
            let prepared = Arc::clone(&done.prepared);
            match self
                .execute_once(prepared, &done.params, done.place)
                .await?
            {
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

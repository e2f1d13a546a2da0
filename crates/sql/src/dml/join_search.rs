//! Finding the rows of a change by a query, as UPDATE … FROM, DELETE … USING and MERGE do.
//!
//! The query runs at a snapshot, and then the rows that it has found are locked. If one has changed meanwhile, the query runs again
//! at a newer snapshot, at most [`MAX_RESTARTS`] times.

use super::MAX_RESTARTS;
use super::writer::Writer;
use crate::context::StatementContext;
use txn::LockedRow;
use txn::kv::{Key, LockMode};
use types::{Error, Result, SqlState};

pub(super) struct JoinSearch {
    /// With the snapshot at which the query is to run next.
    pub ctx: StatementContext,
    restarts: usize,
}

impl JoinSearch {
    pub fn new(writer: &Writer<'_>) -> JoinSearch {
        JoinSearch {
            ctx: writer.ctx.clone(),
            restarts: 0,
        }
    }

    /// Locks the rows that the query has found, in this order. `false`: one has changed, and the query must run again. 40001 if it
    /// cannot.
    pub async fn lock(
        &mut self,
        writer: &mut Writer<'_>,
        keys: &[Key],
        mode: LockMode,
    ) -> Result<bool> {
        let mut changed = false;
        for (at, key) in keys.iter().enumerate() {
            self.ctx.pace().await?;
            let next = writer.txn.far_rows(keys[at..].iter().cloned(), mode);
            writer.txn.lock_ahead(next, mode).await?;
            let policy = self.ctx.wait_policy();
            let locked = writer
                .txn
                .lock_seen_row(key, mode, policy, self.ctx.view.at);
            changed |= matches!(locked.await?, LockedRow::Changed(_));
        }
        if !changed {
            return Ok(true);
        }
        if !writer.txn.restart_statement().await? || self.restarts == MAX_RESTARTS {
            return Err(Error::new(
                SqlState::SERIALIZATION_FAILURE,
                "could not serialize access due to concurrent update",
            ));
        }
        self.restarts += 1;
        self.ctx.view.at = writer.txn.read_timestamp()?;
        Ok(false)
    }
}

//! Reads and commits beside transactions over several shards whose outcome is not applied: see [`crate::prepared`].

use super::{Body, Replica, Request, State};
use crate::command::CommitName;
use crate::prepared::Until;
use futures::channel::oneshot;
use std::sync::Arc;
use storage::mvcc::{self, Unapplied};
use storage::{Engine, Snapshot};
use txn::kv::Write;
use types::Timestamp;

impl Replica {
    /// A read of a key, or of the keys from one to below another, waits for this first, and then asks again.
    pub fn await_outcome(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
        at: Timestamp,
        until: Until,
    ) -> Option<oneshot::Receiver<()>> {
        if !self.has_prepared() {
            return None;
        }
        let mut state = self.state.lock();
        let outcome = state.prepared.await_keys(start, end, at, until);
        if outcome.is_some() && until == Until::Applied {
            self.shared.store_loop.hurry();
        }
        if state.closed.is_some() {
            // No outcome will be applied here any more.
            state.prepared.leave_waiting();
        }
        outcome
    }

    /// The newest version of a key up to `at` that a readable transaction has written. To be asked before the engine.
    pub fn unapplied_version(&self, key: &[u8], at: Timestamp) -> Option<Unapplied> {
        self.unapplied(key, None, at).pop()
    }

    /// For reads as of `at` from `start` to below `end`, which have waited until [`Until::Readable`].
    pub fn snapshot(
        &self,
        engine: &dyn Engine,
        start: &[u8],
        end: &[u8],
        at: Timestamp,
    ) -> Box<dyn Snapshot> {
        let versions = self.unapplied(start, Some(end), at);
        mvcc::overlay(engine.snapshot(), versions)
    }

    fn unapplied(&self, start: &[u8], end: Option<&[u8]>, at: Timestamp) -> Vec<Unapplied> {
        match self.has_prepared() {
            true => self.state.lock().prepared.versions(start, end, at),
            false => Vec::new(),
        }
    }

    /// See [`crate::prepared::Prepared::writes_up_to`].
    pub fn prepared_up_to(&self, at: Timestamp) -> Option<Vec<Arc<[Write]>>> {
        match self.has_prepared() {
            true => self.state.lock().prepared.writes_up_to(at),
            false => Some(Vec::new()),
        }
    }

    /// Whether the transaction is prepared here, and its outcome is not applied.
    pub fn is_open(&self, name: CommitName) -> bool {
        self.state.lock().prepared.get_mut(name).is_some()
    }
}

impl State {
    /// The open transactions that write keys of this commit, if it can follow them all. Else it has to wait.
    pub(super) fn follow_prepared(
        &mut self,
        request: &Request,
    ) -> Result<Vec<CommitName>, oneshot::Receiver<()>> {
        let mut follows = Vec::new();
        let wait = match &request.body {
            _ if self.prepared.is_empty() => None,
            Body::Whole(writes) => (self.prepared).await_writes(request.txn, writes, &mut follows),
            // What it has read may stand in for locks, and then others may have come since.
            Body::Staged(_) if request.reads_promised => {
                self.prepared.await_parts(CommitName(request.txn.0))
            }
            // Each part has waited when it was staged.
            Body::Staged(_) => None,
        };
        wait.map_or(Ok(follows), Err)
    }
}

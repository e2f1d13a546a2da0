//! When an outcome, or its forgetting, waits for a later commit's syncs (decisions 42 and 59).
//!
//! It does while some transaction has locks at this store, and so is likely to commit soon. It does not in a cluster over regions, where
//! an open transaction keeps the closed timestamp back. Nor does it before a move, a split or a merge: only this lease holder knows it.

use super::{Replica, State};
use crate::store_loop::Proposal;
use std::sync::atomic::Ordering;
use std::time::Duration;
use types::env::Clock;

/// How long nothing is deferred after [`Replica::apply_outcomes`]: as long as a lull lasts at most.
const PAUSE_MILLIS: u64 = 1000;
/// It looks so often, and so far apart: for some rounds of the log.
const LOOKS: usize = 20;
const LOOK_PAUSE: Duration = Duration::from_millis(2);

impl Replica {
    pub(super) fn propose_or_defer(&self, state: &State, proposal: Proposal) {
        let defers = !self.shared.is_spread.load(Ordering::Relaxed)
            && self.shared.time.peek() >= state.defers_from
            && self.shared.locks.transactions() > 0;
        match defers {
            true => self.shared.store_loop.propose_deferred(proposal),
            false => self.shared.store_loop.propose(proposal),
        }
    }

    pub(super) fn pause_deferring(&self, state: &mut State) {
        state.defers_from = self.shared.time.peek().plus_millis(PAUSE_MILLIS);
    }

    /// Has deferred outcomes go through the log, and the next ones at once. Waits a moment at most until they are applied.
    pub(crate) async fn apply_outcomes(&self, clock: &dyn Clock) {
        self.pause_deferring(&mut self.state.lock());
        self.shared.store_loop.hurry();
        for _ in 0..LOOKS {
            if !(self.state.lock().prepared.open()).any(|(_, open)| open.can_be_followed()) {
                return;
            }
            clock.sleep(LOOK_PAUSE).await;
        }
    }
}

//! What a session has lately taken from slots by SQL.
//!
//! No rollback moves a slot back. But a query may run again without its client knowing: a row that it waited for has changed, or a
//! lease has moved. Its calls then read the same stretches once more, or their changes would reach nobody.
//!
//! Nor does a rollback undo a call of dblink. That cannot be made up for, so it fails in a query that runs again.

use crate::context::StatementContext;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use types::{Error, Result, SqlState, Timestamp};

/// Calls that are remembered. A procedure may go on making them for ever.
const MAX_CALLS: usize = 1024;

/// See the module. One per session.
#[derive(Default)]
pub(crate) struct Taken {
    count: AtomicU64,
    calls: Mutex<VecDeque<Call>>,
    /// The count after the last call of dblink.
    remote_count: AtomicU64,
    /// Something that has made such a call runs again.
    repeats_remote: AtomicBool,
}

/// Where something begins that may run again.
#[derive(Clone, Default)]
pub(crate) struct Mark {
    taken: Option<Arc<Taken>>,
    first: u64,
    is_repeated: bool,
    repeats_remote: bool,
}

struct Call {
    number: u64,
    slot: String,
    /// Where the slot stood before and after.
    moved: Range<Timestamp>,
    /// Its answer was thrown away.
    is_due: bool,
}

impl Taken {
    pub fn mark(self: &Arc<Self>) -> Mark {
        Mark {
            taken: Some(Arc::clone(self)),
            first: self.count.load(Relaxed),
            is_repeated: false,
            repeats_remote: false,
        }
    }

    /// Before a call of dblink, or a change of a foreign table. 40001 if it may have been made already.
    pub fn note_remote(&self) -> Result<()> {
        if self.repeats_remote.load(Relaxed) {
            let message = "could not serialize access due to concurrent update";
            return Err(Error::new(SqlState::SERIALIZATION_FAILURE, message)
                .detail("The statement would have to repeat a call of dblink or a change of a foreign table."));
        }
        self.remote_count
            .store(self.count.fetch_add(1, Relaxed) + 1, Relaxed);
        Ok(())
    }

    pub(super) fn note(&self, slot: String, moved: Range<Timestamp>) {
        let mut calls = self.calls.lock();
        if calls.len() == MAX_CALLS {
            calls.pop_front();
        }
        calls.push_back(Call {
            number: self.count.fetch_add(1, Relaxed),
            slot,
            moved,
            is_due: false,
        });
    }

    /// The stretch that a call is to read again, if there is one.
    pub(super) fn next_due(&self, slot: &str) -> Option<Range<Timestamp>> {
        let mut calls = self.calls.lock();
        let call = calls.iter_mut().find(|it| it.is_due && it.slot == slot)?;
        (call.number, call.is_due) = (self.count.fetch_add(1, Relaxed), false);
        Some(call.moved.clone())
    }
}

impl Mark {
    /// Before a query. One without effects takes nothing.
    pub fn before(ctx: &StatementContext, has_effects: bool) -> Mark {
        match has_effects.then(|| ctx.effects.session()) {
            Some(Ok((_, session))) => session.taken.mark(),
            _ => Mark::default(),
        }
    }

    /// Whether there has been a call since.
    pub fn has_calls(&self) -> bool {
        (self.taken.as_ref()).is_some_and(|it| it.count.load(Relaxed) != self.first)
    }

    /// Until the mark is dropped, calls get first what those since it have got.
    pub fn repeat(&mut self) {
        self.is_repeated = true;
        self.set_due(true);
        if let Some(taken) = &self.taken
            && taken.remote_count.load(Relaxed) > self.first
        {
            self.repeats_remote |= !taken.repeats_remote.swap(true, Relaxed);
        }
    }

    fn set_due(&self, is_due: bool) {
        if let Some(taken) = &self.taken {
            let mut calls = taken.calls.lock();
            let own = calls.iter_mut().filter(|it| it.number >= self.first);
            own.for_each(|it| it.is_due = is_due);
        }
    }
}

impl Drop for Mark {
    fn drop(&mut self) {
        if self.is_repeated {
            self.set_due(false);
        }
        if let Some(taken) = self.taken.as_ref().filter(|_| self.repeats_remote) {
            taken.repeats_remote.store(false, Relaxed);
        }
    }
}

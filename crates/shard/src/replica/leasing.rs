//! The lease of a replica: when it begins, is interrupted, and ends.
//!
//! # Why a lease is safe
//! The loop grants a lease and extends it (`node::member`, `node::lease_ends`). No timestamp above the lease's end is ever given to a
//! commit, and whoever holds the next lease gives only higher ones. So a read at or below both the end of the
//! lease and the safe timestamp sees all that can ever be committed below it, whenever it runs and whoever
//! holds the lease meanwhile. Only the question "what is the newest?" needs the lease to be valid at the
//! moment: it looks at the clock after it has looked at the data.

use super::errors::lease_moved;
use super::{Offers, Replica, State};
use crate::command::Handover;
use crate::lease_end::{LAPSE_PATIENCE_MILLIS, LeaseEnd};
use crate::table_changes::TableChanges;
use parking_lot::MutexGuard;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use txn::Sequencer;
use txn::shard_server::LeaseId;
use types::Timestamp;

impl Replica {
    /// ZERO for a shard that is frozen: it serves nobody.
    pub fn lease_end(&self) -> Timestamp {
        match self.is_frozen() {
            true => Timestamp::ZERO,
            false => self.granted_until(),
        }
    }

    fn granted_until(&self) -> Timestamp {
        Timestamp(self.lease_end.load().load(Ordering::SeqCst))
    }

    /// Whether a lease that is over at `now` is still waited for. By the bound on clocks support lasts longer than the
    /// lease that stands on it, and supporters that stall have not withdrawn even then. So a heartbeat that is late on a busy
    /// machine, and with it the lease for a moment, costs no lock.
    pub fn lease_may_go_on(&self, now: Timestamp) -> bool {
        let patience_millis = LAPSE_PATIENCE_MILLIS.max(self.shared.offset_millis);
        now.minus_millis(patience_millis) <= self.granted_until()
    }

    /// The lease that is held here, whether or not its time is over.
    pub fn lease(&self) -> Option<LeaseId> {
        self.granted_lease().filter(|_| !self.is_frozen())
    }

    /// The same of a shard that may be frozen.
    pub fn granted_lease(&self) -> Option<LeaseId> {
        self.state.lock().lease
    }

    /// A lease begins: all that was ever acknowledged is applied, and `start` is above it. No applied commit is above `written`.
    pub fn grant(&self, lease: LeaseId, written: Timestamp, start: Timestamp, end: LeaseEnd) {
        self.grant_after(None, lease, written, start, end);
    }

    /// The same, with what the lease before has left if it ended with a handover.
    pub fn grant_after(
        &self,
        mut handover: Option<Handover>,
        lease: LeaseId,
        written: Timestamp,
        start: Timestamp,
        end: LeaseEnd,
    ) {
        if let Some(handover) = &mut handover {
            self.take_locks(handover, lease);
        }
        let mut state = self.state.lock();
        // Then nothing is or will be committed between the two, so rows that were read under earlier leases can be kept.
        let is_settled = state.sequencer.in_flight() == 0
            && state.orphans.is_empty()
            && state.prepared.is_empty();
        state.put_aside();
        state.end_waits();
        self.note_frozen(&state);
        for reply in state.prepared.remove_lost() {
            let _ = reply.send(Err(lease_moved()));
        }
        state.is_new = false;
        state.lease = Some(lease);
        state.sequencer = Sequencer::new(start);
        if let Some(handover) = &handover {
            state.take_levels(handover);
        }
        state.table_changes = TableChanges::new(if is_settled { written } else { start });
        state.written = Default::default();
        state.catalog_at = Timestamp::ZERO;
        state.offers = Offers::default();
        self.newest.store(start.0, Ordering::Relaxed);
        if self.descriptor.load().start.is_empty() {
            // What was committed before may have changed the catalog; readers find out once.
            state.catalog_at = start;
            self.shared.time.catalog_changes_at(start);
        }
        self.publish(&state);
        self.lease_end.store(end.0);
    }

    /// The lease that is held ends there from now on.
    pub fn extend(&self, end: LeaseEnd) {
        if !Arc::ptr_eq(&self.lease_end.load(), &end.0) {
            self.lease_end.store(end.0);
        }
    }

    /// The lease is over before its time. Commits in flight stay open until their fate is known.
    pub fn revoke(&self) {
        let mut state = self.end_lease();
        state.lapsed = None;
        state.parts.clear();
    }

    /// The same for the moment: the leader leads on, and may be confirmed in its term before `until`. Locks stand then,
    /// and so do parts of large commits.
    pub fn lapse(&self, until: Timestamp) {
        let lease = self.granted_lease();
        let mut state = self.end_lease();
        if let Some(lease) = lease {
            state.lapsed = Some((lease, until));
        }
    }

    /// The lease stays the same, and is about to have no time until a new voter supports it. Up to `until` commits with locks wait
    /// for that, as they do in a lapse.
    pub fn await_support(&self, until: Timestamp) {
        let mut state = self.state.lock();
        if let Some(lease) = state.lease {
            state.lapsed = Some((lease, until));
        }
    }

    fn end_lease(&self) -> MutexGuard<'_, State> {
        self.end_lease_with(|_| ()).0
    }

    /// `look` sees the state at the last moment of the lease.
    pub(super) fn end_lease_with<T>(
        &self,
        look: impl FnOnce(&State) -> T,
    ) -> (MutexGuard<'_, State>, T) {
        self.lease_end.store(Arc::default());
        self.stop_reading();
        // Whoever holds the next lease gives only timestamps above what was promised under this one.
        self.shared
            .time
            .observe(Timestamp(self.promised.swap(0, Ordering::SeqCst)));
        let mut state = self.state.lock();
        let seen = look(&state);
        state.prepared.leave_waiting();
        state.end_waits();
        self.note_frozen(&state);
        state.offers = Offers::default();
        if state.lease.take().is_some() {
            state.is_new = false;
            state.put_aside();
            // Who waits for the commits below asks somebody else.
            state.readers.clear();
        }
        (state, seen)
    }

    /// Whether the lease was interrupted not long ago, and may be confirmed yet.
    pub fn has_lapsed(&self, now: Timestamp) -> bool {
        self.state.lock().has_lapsed(now)
    }
}

impl State {
    /// The lease that is held, or was interrupted.
    pub(super) fn last_lease(&self) -> Option<LeaseId> {
        self.lease.or(self.lapsed.map(|(lease, _)| lease))
    }

    pub(super) fn has_lapsed(&self, now: Timestamp) -> bool {
        self.lapsed.is_some_and(|(_, until)| now <= until)
    }

    /// Whether what was begun under this lease can go on, or may once the lease is confirmed.
    pub(super) fn leads_on(&self, lease: LeaseId) -> bool {
        let last = self.last_lease();
        last.is_some_and(|last| last.keeps_locks_of(lease))
    }
}

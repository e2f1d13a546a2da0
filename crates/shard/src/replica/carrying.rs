//! Locks go along with a lease that is handed over (decision 97).
//!
//! ```text
//!   former holder                          log               next holder                    gateways
//!   ends its lease, refuses who waits
//!   takes the locks out of its table ──► Handover ──► puts them in, then has the lease
//!   asks the next one to stand                        reminds ─────────────────────────► claim (`txn/src/gateway/claims.rs`)
//!                                                     releases what is not claimed
//! ```
//!
//! # Why no lock has a gap
//! **The entry has every lock of the lease,** of the transactions that it names. The lease has ended before the table is read, and
//! is never granted again. A request looks at that again after it has entered the table ([`Replica::has_handed_over`]), and is refused.
//!
//! **No other lease lies between the two.** The entry counts only for the next term that has an entry in the log (`node/src/member/handover.rs`).
//!
//! **A gateway believes nothing else.** Its transaction commits under the new lease only after a claim has named it. So all that goes wrong,
//! from a lost entry to a claim that comes too late, leaves it with locks of the old lease, and ends in 40001.
//!
//! # What is not carried
//! Locks of large transactions, and of those that have outlived a split, whose gateways cannot tell the parts apart. Advisory locks are
//! taken again by their sessions, and holds are in the log anyway. Nothing is carried while the shard is being split or merged.

use super::{Replica, State, lease_moved};
use crate::command::{Command, Handover, LockHolder};
use crate::store_loop::Proposal;
use std::sync::atomic::Ordering;
use txn::Isolation;
use txn::kv::{TxnId, counts_against};
use txn::shard_server::{Claimed, Failure, LeaseId};
use types::{StoreId, Timestamp};

/// Bytes of keys in one entry: as many as a batch of commits has.
const MOST_BYTES: usize = 4 << 20;
/// The first key whose locks belong to a shard. The one before stands for parts in any shard: see `local_shards/large.rs`.
const FIRST_KEY: &[u8] = &[0, 0];

/// The locks that have come with the last lease.
pub(super) struct Arrived {
    from: LeaseId,
    to: LeaseId,
    unclaimed: Vec<LockHolder>,
    /// A claim may be repeated.
    claimed: Vec<TxnId>,
}

impl Replica {
    /// Ends the lease for good, and queues the entry behind all that was sequenced under it. `false`: nothing is carried, and there is no entry.
    pub fn hand_over(&self, gateway_of: impl Fn(TxnId) -> StoreId) -> bool {
        let is_open = |state: &State| !state.is_changing() && state.closed.is_none();
        let (state, ended) = self.end_lease_with(|state| state.lease.filter(|_| is_open(state)));
        let Some(lease) = ended.filter(|_| self.shared.is_finalized()) else {
            return false;
        };
        let mut handover = state.handover(lease);
        drop(state);
        self.revoke();
        self.handed_over.store(lease.term, Ordering::SeqCst);

        let (shard, locks) = (self.descriptor(), &self.shared.locks);
        locks.end_waits_in(&shard);
        let (start, end) = (FIRST_KEY.max(&shard.start), shard.end.as_deref());
        let (staying, mut room) = (self.holders_at_risk(), MOST_BYTES);
        for txn in self.lock_holders() {
            if !staying.contains(&txn)
                && let Some(locks) = locks.take_out_within(txn, start, end, &mut room)
            {
                // Afterwards: the locks of a transaction that is expelled may have been released in part.
                let gateway = gateway_of(txn);
                (handover.holders).push(LockHolder {
                    txn,
                    gateway,
                    locks,
                });
            }
        }
        let command = Command::Handover(Box::new(handover));
        (self.shared.store_loop).propose(Proposal::new(self.shard, lease, command));
        true
    }

    /// What the right part of a split that is being applied takes over. Its locks are in the same table.
    pub fn handover_for_split(&self) -> Option<Handover> {
        let state = self.state.lock();
        Some(state.handover(state.lease?))
    }

    /// To be asked after a request has entered the lock table.
    pub(crate) fn has_handed_over(&self, lease: LeaseId) -> bool {
        self.handed_over.load(Ordering::SeqCst) >= lease.term
    }

    /// The answer to a call that relies on locks of a lease which is no longer held. After a handover its gateway looks for them.
    pub(crate) fn lacks_lease(&self, lease: LeaseId) -> Failure {
        match self.has_handed_over(lease) {
            true => self.not_holder(),
            false => lease_moved().into(),
        }
    }

    /// The transactions that would fail if the lease were handed over now. Ascending.
    pub fn holders_at_risk(&self) -> Vec<TxnId> {
        let mut holders = self.lock_holders();
        if self.shared.is_finalized() {
            let split = self.split_holders();
            holders.retain(|txn| {
                split.contains(txn) || self.is_unclaimed(*txn) || !self.shared.locks.can_carry(*txn)
            });
        }
        holders
    }

    /// Before the lease `to` is granted, which follows the handover.
    pub(super) fn take_locks(&self, handover: &mut Handover, to: LeaseId) {
        let mut unclaimed = std::mem::take(&mut handover.holders);
        let mut arrived = self.arrived.lock();
        self.release_unclaimed(&mut arrived, |_| true);
        unclaimed.retain(|it| self.shared.locks.put_in(it.txn, &it.locks));
        (self.has_unclaimed).store(!unclaimed.is_empty(), Ordering::SeqCst);
        *arrived = Some(Arrived {
            from: handover.lease,
            to,
            unclaimed,
            claimed: Vec::new(),
        });
    }

    /// Such a transaction gets no lock: its gateway would take the new lease for the loss of the others.
    pub(super) fn is_unclaimed(&self, txn: TxnId) -> bool {
        self.has_unclaimed.load(Ordering::SeqCst)
            && (self.arrived.lock().iter())
                .any(|arrived| arrived.unclaimed.iter().any(|it| it.txn == txn))
    }

    /// The gateways that have yet to claim locks that came with the lease of this term. Ascending.
    pub fn awaited_gateways(&self, term: u64) -> Vec<StoreId> {
        let arrived = self.arrived.lock();
        let arrived = arrived.iter().filter(|arrived| arrived.to.term == term);
        let mut gateways =
            Vec::from_iter(arrived.flat_map(|it| &it.unclaimed).map(|it| it.gateway));
        gateways.sort_unstable();
        gateways.dedup();
        gateways
    }

    /// Releases the locks of that lease that the gateway has not claimed.
    pub fn end_claims(&self, term: u64, gateway: StoreId) {
        let mut arrived = self.arrived.lock();
        if arrived.as_ref().is_some_and(|it| it.to.term == term) {
            self.release_unclaimed(&mut arrived, |it| it.gateway == gateway);
        }
    }

    /// See [`txn::shard_server::ShardServer::claim`].
    pub(crate) fn claim(
        &self,
        gateway: StoreId,
        live: &[TxnId],
    ) -> Result<Option<Claimed>, Failure> {
        let lease = self.lease().ok_or_else(|| self.not_holder())?;
        let mut guard = self.arrived.lock();
        let Some(arrived) = guard.as_mut().filter(|it| lease.keeps_locks_of(it.to)) else {
            return Ok(None);
        };
        let is_live = |txn: &TxnId| live.binary_search(txn).is_ok();
        let claimed = arrived
            .unclaimed
            .extract_if(.., |it| it.gateway == gateway && is_live(&it.txn));
        arrived.claimed.extend(claimed.map(|it| it.txn));
        let stands = |txn: &TxnId| is_live(txn) && !self.shared.locks.has_lost_locks(*txn);
        let claimed = Claimed {
            from: arrived.from,
            to: lease,
            transactions: arrived.claimed.iter().copied().filter(stands).collect(),
        };
        self.release_unclaimed(&mut guard, |it| it.gateway == gateway);
        Ok(Some(claimed))
    }

    fn release_unclaimed(
        &self,
        arrived: &mut Option<Arrived>,
        is_meant: impl Fn(&LockHolder) -> bool,
    ) {
        let Some(Arrived { unclaimed, .. }) = arrived else {
            return;
        };
        for holder in unclaimed.extract_if(.., |it| is_meant(it)) {
            self.shared.locks.give_up(holder.txn, &holder.locks);
        }
        (self.has_unclaimed).store(!unclaimed.is_empty(), Ordering::SeqCst);
    }
}

impl State {
    /// Without locks.
    fn handover(&self, lease: LeaseId) -> Handover {
        let mut handover = Handover {
            lease,
            serial_since: self.sequencer.serial_since(),
            lower_prepares: Vec::new(),
            holders: Vec::new(),
        };
        for (name, open) in self.prepared.open() {
            match counts_against(open.isolation, Some(Isolation::Serializable)) {
                // Its timestamp is not known, and its outcome may be applied between the two leases.
                true => handover.serial_since = Timestamp::MAX,
                false => handover.lower_prepares.push(name),
            }
        }
        handover
    }

    /// Of a lease that has just begun.
    pub(super) fn take_levels(&mut self, handover: &Handover) {
        self.sequencer.set_serial_since(handover.serial_since);
        for name in &handover.lower_prepares {
            if let Some(open) = self.prepared.get_mut(*name) {
                open.isolation = Some(Isolation::ReadCommitted);
            }
        }
    }
}

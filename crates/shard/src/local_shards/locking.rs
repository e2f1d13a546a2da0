//! Requests for locks. One that is granted under a lease that is lost already is found out at the commit.

use super::{LocalShards, holder_is_unknown};
use crate::prepared::Until;
use crate::replica::Replica;
use std::sync::Arc;
use storage::mvcc;
use txn::kv::{Key, LockMode, TxnId, WaitPolicy};
use txn::shard_server::{Answer, Failure, Granted, LeaseId};
use types::{MaybeReady, SqlState, StoreId, Timestamp};

impl LocalShards {
    pub(super) fn lock_key(
        &self,
        replica: Arc<Replica>,
        gateway: StoreId,
        txn: TxnId,
        key: &[u8],
        mode: LockMode,
        policy: WaitPolicy,
    ) -> Answer<Granted> {
        let descriptor = replica.descriptor();
        ready!(self.if_held(&replica, descriptor.holds(key), ()));
        let lease = ready!(self.lease_for_locks(&replica, txn));
        replica.load.locked(gateway, key);
        let locked = self.locks.lock(txn, key, mode, policy);
        let is_split = replica.note_if_split(txn, &descriptor);
        ready!(self.check_entered(&replica, lease, !is_split || replica.holds_key(key)));
        let is_undecided = || replica.has_prepared() && undecided(&replica, key).is_some();
        match locked {
            MaybeReady::Ready(Some(Ok(granted))) if !granted || !is_undecided() => {
                MaybeReady::ready(Ok(Granted { granted, lease }))
            }
            MaybeReady::Ready(Some(Err(error))) => MaybeReady::ready(Err(error.into())),
            locked => MaybeReady::pending(await_lock(
                replica,
                lease,
                Key::copy_from_slice(key),
                locked,
            )),
        }
    }

    pub(super) fn lock_batch(
        &self,
        replica: &Replica,
        txn: TxnId,
        keys: &Arc<[Key]>,
    ) -> Result<Granted, Failure> {
        let descriptor = replica.descriptor();
        let mut ends = keys.first().into_iter().chain(keys.last());
        self.if_held(replica, ends.clone().all(|key| descriptor.holds(key)), ())?;
        let lease = self.lease_for_locks(replica, txn)?;
        // Locks first: a transaction that wrote one of the keys has released it after that was applied or prepared.
        let locked = self.locks.lock_fresh(txn, keys)?;
        let is_split = replica.note_if_split(txn, &descriptor);
        self.check_entered(
            replica,
            lease,
            !is_split || ends.all(|key| replica.holds_key(key)),
        )?;
        let first = keys.first().map_or(&[][..], |key| key);
        let end = keys
            .last()
            .map_or(Vec::new(), |key| [&key[..], b"\0"].concat());
        let undecided =
            || replica.await_outcome(first, Some(&end), Timestamp::MAX, Until::Readable);
        if !locked || undecided().is_some() {
            let granted = false;
            return Ok(Granted { granted, lease });
        }
        let snapshot = replica.snapshot(&*self.engine, first, &end, Timestamp::MAX);
        let fresh = mvcc::none_written(&*snapshot, keys);
        let fresh = self.replicas.checked(replica, fresh);
        if matches!(fresh, Err(Failure::Refused(_))) {
            // Nothing was done.
            self.locks.unlock(txn, keys);
        }
        fresh.map(|granted| Granted { granted, lease })
    }

    /// The lease under which the transaction gets locks now.
    fn lease_for_locks(&self, replica: &Replica, txn: TxnId) -> Result<LeaseId, Failure> {
        let lease = replica.lease().ok_or_else(|| replica.not_holder())?;
        match replica.keeps_out(txn, &*self.clock) {
            true => Err(holder_is_unknown()),
            false => Ok(lease),
        }
    }

    /// Of a request that has just entered the lock table: a handover may have missed it, or have taken it for another shard's.
    fn check_entered(
        &self,
        replica: &Replica,
        lease: LeaseId,
        is_held: bool,
    ) -> Result<(), Failure> {
        match replica.has_handed_over(lease) {
            true => Err(replica.not_holder()),
            false => self.if_held(replica, is_held, ()),
        }
    }
}

/// Waits for the lock, and then for a transaction that writes the key, whose locks are gone and whose outcome is open. NOWAIT and
/// SKIP LOCKED wait for that, too: its client may have been told already that it is committed.
async fn await_lock(
    replica: Arc<Replica>,
    lease: LeaseId,
    key: Key,
    locked: MaybeReady<types::Result<bool>>,
) -> Result<Granted, Failure> {
    let locked = locked.await;
    let is_turned_away =
        (locked.as_ref()).is_err_and(|it| it.state == SqlState::SERIALIZATION_FAILURE);
    // After a split it may be the other part whose lease was handed over.
    if replica.has_handed_over(lease) || is_turned_away && !replica.holds_key(&key) {
        return Err(replica.not_holder());
    }
    let granted = locked?;
    while granted && let Some(outcome) = undecided(&replica, &key) {
        outcome.await.map_err(|_| holder_is_unknown())?;
    }
    Ok(Granted { granted, lease })
}

fn undecided(replica: &Replica, key: &[u8]) -> Option<futures::channel::oneshot::Receiver<()>> {
    replica.await_outcome(key, None, Timestamp::MAX, Until::Readable)
}

//! Holds: the locks of transactions that `PREPARE TRANSACTION` has left for later. The protocol is in [`txn::two_phase`].
//!
//! A hold is an entry of the log, and state of the shard until an entry forgets it ([`crate::provisional`]). Every replica puts its
//! locks into the store's lock table when it applies or loads it. A lease begins when all is applied, so no lease is ever without
//! them, and nobody who locks, reads or commits has to look at anything more than without holds.
//!
//! **Splits.** No hold is proposed while a split is on its way, so all of its keys are the shard's when it is applied. A split cuts
//! it in two. Each half has a name of its own in the lock table, so that one can go while the other stays.
//!
//! **Merges.** A shard with holds takes its neighbour in as ever. It is not taken in itself, as none with locks is.

use super::errors::{lease_moved, shutting_down};
use super::{Replica, State, Told};
use crate::command::{Command, CommitName, Hold};
use crate::store_loop::Proposal;
use futures::channel::oneshot;
use sharding::ShardDescriptor;
use std::collections::BTreeMap;
use txn::kv::{Key, TxnId};
use txn::shard_server::Failure;

/// The holds of a replica.
#[derive(Default)]
pub(super) struct Holds {
    /// With the time when each was applied or looked after last, on the monotonic clock.
    applied: BTreeMap<CommitName, (Hold, u64)>,
    /// Who waits for one to come or go. Dropped: nobody knows what becomes of that.
    pub(super) waiting: BTreeMap<CommitName, Vec<oneshot::Sender<()>>>,
}

impl Holds {
    pub(super) fn is_empty(&self) -> bool {
        self.applied.is_empty() && self.waiting.is_empty()
    }

    pub(super) fn has(&self, name: CommitName) -> bool {
        self.applied.contains_key(&name)
    }

    fn wake(&mut self, name: CommitName) {
        for waiting in self.waiting.remove(&name).into_iter().flatten() {
            let _ = waiting.send(());
        }
    }
}

impl Replica {
    /// Queues a hold. The answer comes once it is applied. `None`: the shard is about to change or has just done so; ask again.
    pub fn begin_hold(&self, hold: Hold) -> Result<Option<oneshot::Receiver<()>>, Failure> {
        let mut state = self.state.lock();
        let descriptor = self.descriptor();
        let is_own = hold.locks.iter().all(|(key, _)| descriptor.holds(key));
        if state.is_changing() || !is_own || (state.is_new && state.lease.is_none()) {
            return Ok(None);
        }
        let applied = self.propose_about(&mut state, hold.name, Command::Hold(hold));
        match applied {
            Err(Failure::Refused(_)) => Err(lease_moved().into()),
            applied => applied.map(Some),
        }
    }

    pub(super) fn release_hold(
        &self,
        state: &mut State,
        name: CommitName,
    ) -> Result<Told<()>, Failure> {
        let applied = self.propose_about(state, name, Command::Forget(vec![name]));
        applied.map(Told::Later)
    }

    fn propose_about(
        &self,
        state: &mut State,
        name: CommitName,
        command: Command,
    ) -> Result<oneshot::Receiver<()>, Failure> {
        let Some(lease) = state.lease.filter(|_| state.frozen.is_none()) else {
            return Err(self.not_holder());
        };
        if state.closed.is_some() {
            return Err(shutting_down().into());
        }
        let (sender, receiver) = oneshot::channel();
        state.holds.waiting.entry(name).or_default().push(sender);
        self.shared
            .store_loop
            .propose(Proposal::new(self.shard, lease, command));
        Ok(receiver)
    }

    /// A hold is durable and applied.
    pub fn hold_applied(&self, hold: Hold, now_nanos: u64) {
        self.add_hold(&mut self.state.lock(), hold, now_nanos);
    }

    pub(super) fn add_hold(&self, state: &mut State, hold: Hold, now_nanos: u64) {
        let name = hold.name;
        self.shared.locks.impose(self.holder_of(name), &hold.locks);
        state.holds.applied.insert(name, (hold, now_nanos));
        state.holds.wake(name);
    }

    /// Entries that make or forget holds of these names never came into the log.
    pub(super) fn holds_lost(&self, names: &[CommitName]) {
        let mut state = self.state.lock();
        for name in names {
            state.holds.waiting.remove(name);
        }
    }

    pub(super) fn forget_holds(&self, state: &mut State, names: &[CommitName]) {
        for name in names {
            if state.holds.applied.remove(name).is_some() {
                self.shared.locks.unlock_all([self.holder_of(*name)]);
            }
            state.holds.wake(*name);
        }
    }

    /// The replica goes, or is replaced by a copy.
    pub fn drop_holds(&self) {
        let holds = std::mem::take(&mut self.state.lock().holds);
        let holders = holds.applied.keys().map(|name| self.holder_of(*name));
        self.shared.locks.unlock_all(holders);
    }

    /// After a split. The replica of the other half has its locks already, if there is one here.
    pub(super) fn narrow_holds(&self, state: &mut State, left: &ShardDescriptor) {
        state.holds.applied.retain(|name, (hold, _)| {
            let gone = hold.locks.extract_if(.., |(key, _)| !left.holds(key));
            let gone: Vec<Key> = gone.map(|(key, _)| key).collect();
            match hold.locks.is_empty() {
                true => self.shared.locks.unlock_all([self.holder_of(*name)]),
                false => self.shared.locks.unlock(self.holder_of(*name), &gone),
            }
            !hold.locks.is_empty()
        });
    }

    /// If the lease is here: the names and records of `most` holds that nobody has looked after since `before_nanos`.
    pub fn holds_to_look_after(
        &self,
        before_nanos: u64,
        now_nanos: u64,
        most: usize,
    ) -> Vec<(TxnId, Key)> {
        let mut state = self.state.lock();
        let mut due = Vec::new();
        if state.lease.is_some() {
            for (hold, since_nanos) in state.holds.applied.values_mut() {
                if *since_nanos < before_nanos && due.len() < most {
                    *since_nanos = now_nanos;
                    due.push((TxnId(hold.name.0), hold.record.clone()));
                }
            }
        }
        due
    }

    /// Whether a holder in the lock table is one of this replica's holds, which lose nothing with the lease.
    pub(super) fn is_hold(&self, state: &State, holder: TxnId) -> bool {
        // Done twice, it gives the name back.
        let name = self.holder_of(CommitName(holder.0));
        state.holds.has(CommitName(name.0))
    }

    /// The name of this shard's part in the lock table. It differs in the random bits that tell gateways apart.
    fn holder_of(&self, name: CommitName) -> TxnId {
        TxnId(name.0 ^ u128::from(self.shard.0.rotate_left(32)) << 64)
    }
}

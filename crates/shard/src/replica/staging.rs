//! Large transactions at their lease holder: parts are staged, then resolved or abandoned. See [`crate::provisional`].
//!
//! # Why it is right
//! A transaction is prepared only if all of its parts are here, and stays so until the last of them is resolved. Whether it commits,
//! and at which timestamp, follows from the shards' disks ([`crate::prepared`]); so the next lease holder goes on where this one
//! has stopped, at the same timestamp. A read at or above that timestamp finds each key's version or waits for it; one below
//! sees none of them.
//!
//! Versions of a key are made in the order of their timestamps. A transaction that wrote the key before this one was committed
//! before this one got its lock, and so before the part was staged, which waits for it. One that writes it later waits for the part.

use super::{Replica, State};
use crate::command::{Command, CommitName, Resolve, StagedPart};
use crate::prepared::Known;
use crate::store_loop::Proposal;
use futures::channel::oneshot;
use txn::kv::{Key, Span, Staged, TxnId};
use txn::shard_server::{Failure, LeaseId};
use types::{Error, SqlState, Timestamp};

/// Parts that one entry resolves at most. The more they are, the less often the engine writes their rows again, and the longer
/// a statement may wait for one of them.
const MOST_PARTS_AT_ONCE: usize = 32;

/// Completes once a part is applied. Fails or is cancelled if it is not, or if that is unknown.
type Applied = oneshot::Receiver<Result<(), Error>>;

impl Replica {
    /// Queues a part. `None`: not all of its keys are this shard's.
    pub fn stage(&self, staged: StagedPart, lease: LeaseId) -> Result<Option<Applied>, Failure> {
        let mut state = self.state.lock();
        state.check_open()?;
        if !self.holds_key(&staged.part.first) || !self.holds_key(&staged.part.last) {
            return Ok(None);
        }
        if state.lease != Some(lease) || state.is_changing() {
            return Err(self.not_holder());
        }
        if state.prepared.known(staged.name) != Known::Nothing {
            return Err(parts_lost().into());
        }
        let (sender, applied) = oneshot::channel();
        state.parts.insert((staged.name, staged.number), sender);
        self.propose(lease, Command::Part(staged));
        Ok(Some(applied))
    }

    pub fn part_applied(&self, staged: &StagedPart) {
        let mut state = self.state.lock();
        state
            .prepared
            .staged
            .entry(staged.name)
            .or_default()
            .add(staged);
        if let Some(waiting) = state.parts.remove(&(staged.name, staged.number)) {
            let _ = waiting.send(Ok(()));
        }
    }

    /// A part never came into the log.
    pub(super) fn part_lost(&self, name: CommitName, number: u64, error: &Error) {
        if let Some(waiting) = self.state.lock().parts.remove(&(name, number)) {
            let _ = waiting.send(Err(error.clone()));
        }
    }

    /// Has the parts of transactions removed that have ended without a commit.
    pub(super) fn abandon_parts(&self, state: &mut State, lease: LeaseId) {
        let names: Vec<CommitName> = state.prepared.staged.keys().copied().collect();
        for name in names {
            if state.prepared.get_mut(name).is_none()
                && !self.shared.locks.is_known(TxnId(name.0))
                && let Some(parts) = state.prepared.staged.get_mut(&name)
            {
                parts.is_abandoned = true;
                self.propose(lease, Command::Abandon(name));
            }
        }
    }

    pub fn abandon_applied(&self, name: CommitName) {
        self.state.lock().prepared.staged.remove(&name);
    }

    /// Has the next parts of a committed transaction resolved. `false`: there are none.
    pub(super) fn resolve_next(
        &self,
        state: &State,
        lease: LeaseId,
        name: CommitName,
        commit_ts: Timestamp,
    ) -> bool {
        let Some(parts) = state.prepared.staged.get(&name) else {
            return false;
        };
        let numbers = parts.next(state.parts_at_once);
        self.propose(
            lease,
            Command::Resolve(Resolve {
                name,
                commit_ts,
                numbers,
            }),
        );
        true
    }

    /// The lease holder goes on with the next parts, or with the outcome. The transaction's locks go with the first.
    pub fn resolve_applied(&self, resolve: &Resolve) {
        let mut state = self.state.lock();
        let (name, at) = (resolve.name, resolve.commit_ts);
        let is_left = |staged: &StagedPart| !resolve.numbers.contains(&staged.number);
        state
            .prepared
            .staged
            .retain(|of, parts| *of != name || parts.retain(is_left));
        if resolve.numbers.len() >= state.parts_at_once {
            state.parts_at_once = MOST_PARTS_AT_ONCE.min(2 * state.parts_at_once);
        }
        state.prepared.wake(name);
        if let Some(lease) = state.lease.filter(|_| state.closed.is_none())
            && state
                .prepared
                .get_mut(name)
                .is_some_and(|open| open.is_decided)
        {
            self.propose_next(&mut state, lease, name, Some(at));
            drop(state);
            // Its parts keep readers and writers of their keys waiting, as they do after the lease has moved.
            self.shared.release([TxnId(name.0)]);
        }
    }

    /// Where a page of the span is to end, so that it waits for one part at most.
    pub fn page_border(&self, span: &Span, reverse: bool) -> Option<Key> {
        if !self.has_prepared() {
            return None;
        }
        let state = self.state.lock();
        let staged = state.prepared.staged.iter();
        let mut open =
            staged.filter(|(name, _)| matches!(state.prepared.known(**name), Known::Open { .. }));
        open.find_map(|(_, parts)| parts.page_border(span, reverse))
    }

    /// What the parts here will take once they are resolved, about.
    pub fn staged_bytes(&self) -> u64 {
        let state = self.state.lock();
        let parts = state
            .prepared
            .staged
            .values()
            .flat_map(|parts| parts.iter());
        parts.map(|part| part.bytes as u64).sum()
    }

    /// Whether a statement waits for rows that are not resolved yet.
    pub fn has_wanted_parts(&self) -> bool {
        self.state
            .lock()
            .prepared
            .staged
            .values()
            .any(|parts| parts.is_wanted())
    }

    pub fn has_parts(&self) -> bool {
        !self.state.lock().prepared.staged.is_empty()
    }

    fn propose(&self, lease: LeaseId, command: Command) {
        let shard = self.shard;
        self.shared
            .store_loop
            .propose(Proposal::new(shard, lease, command));
    }
}

impl State {
    /// 40001 unless all parts are here, and stay.
    pub(super) fn check_staged(&self, txn: TxnId, staged: &Staged) -> Result<(), Error> {
        match self.prepared.staged.get(&CommitName(txn.0)) {
            Some(parts) if !parts.is_abandoned && parts.iter().len() as u64 == staged.parts => {
                Ok(())
            }
            _ => Err(parts_lost()),
        }
    }
}

fn parts_lost() -> Error {
    Error::new(
        SqlState::SERIALIZATION_FAILURE,
        "could not serialize access: parts of the transaction's writes are lost",
    )
    .detail("The lease of a shard has moved while they were sent.")
    .hint("The transaction might succeed if retried.")
}

#[cfg(test)]
mod tests {
    use super::super::lapse_tests::{holder, millis};
    use super::*;
    use crate::command::Prepare;
    use txn::kv::{LockMode, WaitPolicy};

    #[test]
    fn locks_go_before_the_last_part_is_resolved_and_its_keys_still_wait() {
        let (replica, txn, name, at) = (holder(), TxnId(1), CommitName(1), millis(1100));
        let locks = &replica.shared.locks;
        drop(locks.lock(txn, b"table", LockMode::Exclusive, WaitPolicy::SkipLocked));
        let keys = [b"a", b"b"].map(|key| Key::from_static(key));
        for (number, key) in (0..).zip(&keys) {
            let part = txn::Part::of(&[(key.clone(), None)]).unwrap();
            replica.part_applied(&StagedPart { name, number, part });
        }
        let prepare = Prepare {
            name,
            at,
            shards: [(keys[0].clone(), keys[1].clone())].into(),
            writes: Vec::new(),
        };
        replica.prepare_applied(&prepare, 0);
        assert!(replica.decide(txn, Some(at)).is_ok());
        assert!(locks.is_known(txn));

        let first = Resolve {
            name,
            commit_ts: at,
            numbers: vec![0],
        };
        replica.resolve_applied(&first);
        assert!(!locks.is_known(txn));
        assert!(
            replica
                .await_outcome(b"a", None, at, crate::prepared::Until::Readable)
                .is_none()
        );
        assert!(
            replica
                .await_outcome(b"b", None, at, crate::prepared::Until::Readable)
                .is_some()
        );
    }
}

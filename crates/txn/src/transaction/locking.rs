//! The locks of a transaction, as it has noted them: what it need not ask for again, and what a rollback to a savepoint restores.

use super::{NOTE_BYTES, Transaction};
use crate::kv::{Committed, Key, LockMode, WaitPolicy};
use crate::savepoint::SavepointId;
use crate::unlocks::Unlocks;
use std::collections::BTreeMap;
use std::sync::Arc;
use types::key::is_row_lock;
use types::{Error, MaybeReady, Result, Timestamp};

/// The locks of a short transaction are noted without growing.
const USUAL_LOCKS: usize = 14;

/// Of one key. What its shard has granted lies between the two.
#[derive(Clone, Copy)]
pub(super) struct Note {
    /// Known to be granted.
    held: Option<LockMode>,
    /// The strongest mode that was asked for.
    asked: LockMode,
    /// The lock stands in for a read: see [`Transaction::keep_key`].
    pub is_kept: bool,
}

pub(super) struct Strengthened {
    /// The last one at that time.
    savepoint: SavepointId,
    key: Key,
    before: LockMode,
}

impl Transaction {
    /// Takes or strengthens a lock. `Ok(false)` only under [`WaitPolicy::SkipLocked`].
    ///
    /// A table is locked by its own key: statements that write rows take `KeyShare`, which all may
    /// hold at once; `CREATE INDEX` takes `Share` against `NoKeyUpdate`; DDL takes `Update`.
    pub fn lock(
        &mut self,
        key: &[u8],
        mode: LockMode,
        policy: WaitPolicy,
    ) -> MaybeReady<Result<bool>> {
        let known = self.locks.get(key).map(|it| it.held);
        if known.flatten() >= Some(mode) || self.known.holds(key, mode) {
            return MaybeReady::ready(Ok(true));
        }
        if known.is_none()
            && let Err(error) = self.pay_notes(key.len() + NOTE_BYTES)
        {
            return MaybeReady::ready(Err(error));
        }
        if let Err(error) = self.begin_to_lock() {
            return MaybeReady::ready(Err(error));
        }
        let answer = self.shared.shards.lock(self.id, key, mode, policy);
        match &answer {
            MaybeReady::Ready(Some(Ok(true))) => self.note_lock(key, mode, true),
            MaybeReady::Ready(_) => {}
            // Perhaps granted later, perhaps not; the next call for it asks the shard again.
            MaybeReady::Pending(_) => self.note_lock(key, mode, false),
        }
        answer
    }

    /// Before the shards are asked. A view is refused (0A000): its transaction would not know of the lock, and never release it.
    pub(super) fn begin_to_lock(&mut self) -> Result<()> {
        if self.is_view() {
            return Err(
                Error::unsupported("locking within a routine that is not volatile")
                    .hint("Declare the routine VOLATILE."),
            );
        }
        self.asked_for_locks = true;
        Ok(())
    }

    /// A lock that keeps others out may be all that the transaction is for. So it fails as a writer does if that was lost.
    pub(super) fn commit_without_writes(&mut self) -> MaybeReady<Result<Committed>> {
        let committed = Committed {
            at: self.snapshot.unwrap_or(Timestamp::ZERO),
            catalog_before: Timestamp::ZERO,
        };
        if !self.keeps_others_out() {
            self.rollback();
            return MaybeReady::ready(Ok(committed));
        }
        self.note_next_unlock();
        let confirmed = self.shared.shards.confirm_and_unlock(self.id);
        self.asked_for_locks = false;
        self.rollback();
        confirmed.map(move |confirmed| confirmed.map(|()| committed))
    }

    /// Whether it has more than the locks of tables that all writers share.
    pub(super) fn keeps_others_out(&self) -> bool {
        let mut locks = self.locks.iter();
        locks.any(|(key, note)| note.asked > LockMode::KeyShare || is_row_lock(key))
    }

    /// A statement asks for locks by name, as FOR UPDATE and LOCK TABLE do. The commit may have to wait for their release.
    pub fn note_explicit_locks(&mut self) {
        self.has_explicit_locks = true;
    }

    /// Whether such a statement may have locked a key that the commit does not write, and so may not release by itself.
    pub(super) fn has_locks_beside_writes(&self) -> bool {
        let is_unwritten = |(key, note): (&Key, &Note)| {
            note.asked > LockMode::KeyShare && !self.buffer.writes().may_hold(key)
        };
        self.has_explicit_locks && self.locks.iter().any(is_unwritten)
    }

    pub(crate) fn note_unlocks_in(&mut self, unlocks: &Arc<Unlocks>) {
        self.unlocks = Some(Arc::clone(unlocks));
    }

    /// The session's client may rely on the release that follows.
    pub(super) fn note_next_unlock(&self) {
        if let Some(unlocks) = &self.unlocks {
            self.shared.shards.note_next_unlock(self.id, unlocks);
        }
    }

    /// Whether any lock of the key was asked for.
    pub fn has_asked(&self, key: &[u8]) -> bool {
        self.locks.contains_key(key)
    }

    /// Whether the lock is known to be held, without asking.
    pub fn holds(&self, key: &[u8], mode: LockMode) -> bool {
        self.locks.get(key).is_some_and(|it| it.held >= Some(mode))
    }

    /// That the lock is asked for, and perhaps known to be granted. The memory of a new key is paid for.
    pub(super) fn note_lock(&mut self, key: &[u8], mode: LockMode, is_granted: bool) {
        let held = is_granted.then_some(mode);
        if let Some(note) = self.locks.get_mut(key) {
            let before = note.asked;
            (note.held, note.asked) = (held.max(note.held), mode.max(before));
            if mode > before
                && let Some(savepoint) = self.buffer.savepoint_of_locks()
            {
                let key = Key::copy_from_slice(key);
                self.strengthened.push(Strengthened {
                    savepoint,
                    key,
                    before,
                });
            }
        } else if self.notes_rows || !is_row_lock(key) {
            if self.lock_log.capacity() == 0 {
                self.lock_log.reserve(USUAL_LOCKS);
                self.locks.reserve(USUAL_LOCKS);
            }
            let key = Key::copy_from_slice(key);
            self.lock_log.push(key.clone());
            self.locks.insert(
                key,
                Note {
                    held,
                    asked: mode,
                    is_kept: false,
                },
            );
        }
    }

    /// A lock without a note is never given back.
    pub(super) fn note_kept(&mut self, key: &[u8]) {
        if let Some(note) = self.locks.get_mut(key) {
            note.is_kept = true;
        }
    }

    /// Gives the locks that are left of those before the savepoint the modes that they had then.
    pub(super) fn weaken_since(&mut self, savepoint: SavepointId) {
        let mut by_mode: BTreeMap<LockMode, Vec<Key>> = BTreeMap::new();
        while let Some(undone) = self.strengthened.pop_if(|it| it.savepoint >= savepoint) {
            if let Some(note) = self.locks.get_mut(&undone.key) {
                note.asked = undone.before;
                note.held = note.held.min(Some(undone.before));
                by_mode.entry(undone.before).or_default().push(undone.key);
            }
        }
        for (mode, keys) in by_mode {
            self.note_next_unlock();
            self.shared.shards.weaken(self.id, &keys, mode);
        }
    }
}

//! Locks that are given back before the transaction ends: of rows that a statement has looked at and leaves alone, and of
//! keys that it only wanted to know about.

use super::{LockedRow, NOTE_BYTES, State, Transaction};
use crate::kv::{Isolation, Key, LockMode, WaitPolicy};
use types::{Result, Timestamp};

/// A transaction with more locks does not look at all of them whenever it gives one back.
const FEW_LOCKS: usize = 256;

impl Transaction {
    /// As [`Transaction::lock_and_get`], for a row that is to be changed or kept as it is. Where there is none, nothing
    /// stays locked: others may insert it.
    pub async fn lock_row(
        &mut self,
        key: &[u8],
        mode: LockMode,
        policy: WaitPolicy,
    ) -> Result<LockedRow> {
        let row = self.lock_and_get(key, mode, policy).await?;
        Ok(self.let_go_if_missing(key, row))
    }

    /// The same in `KeyShare`, for a row of which only the key counts, as of a foreign key's parent. If it is there, it is given as it is
    /// now, and no change of it is a conflict: the lock keeps the key until the commit, which is the transaction's place in the serial order.
    /// If the lock is given back before, the row counts as read.
    pub async fn keep_key(&mut self, key: &[u8], policy: WaitPolicy) -> Result<LockedRow> {
        let mode = LockMode::KeyShare;
        if self.isolation != Isolation::ReadCommitted {
            let at = self.read_timestamp()?;
            let kept = match self.lock_and_read(key, mode, policy, at, false).await? {
                LockedRow::Skipped => return Ok(LockedRow::Skipped),
                LockedRow::Unchanged(row) => row,
                // A transaction that ends without writes has its place at its snapshot.
                LockedRow::Changed(_)
                    if self.validates() && self.shared.shards.get(key, at).await?.is_none() =>
                {
                    None
                }
                LockedRow::Changed(row) => row,
            };
            if kept.is_some() {
                self.note_kept(key);
                return Ok(LockedRow::Unchanged(kept));
            }
        }
        self.lock_row(key, mode, policy).await
    }

    /// As [`Transaction::lock_row`], for a row that was found at the snapshot `seen_at`. What was committed after that counts as changed, also if
    /// the transaction has taken a newer snapshot since.
    pub async fn lock_seen_row(
        &mut self,
        key: &[u8],
        mode: LockMode,
        policy: WaitPolicy,
        seen_at: Timestamp,
    ) -> Result<LockedRow> {
        let at = match self.isolation {
            Isolation::ReadCommitted => seen_at,
            Isolation::RepeatableRead | Isolation::Serializable => self.read_timestamp()?,
        };
        let row = self.lock_and_judge(key, mode, policy, at).await?;
        Ok(self.let_go_if_missing(key, row))
    }

    fn let_go_if_missing(&mut self, key: &[u8], row: LockedRow) -> LockedRow {
        if let LockedRow::Unchanged(None) | LockedRow::Changed(None) = row {
            self.let_go(key);
        }
        row
    }

    /// Releases a row's lock that the present statement was the first to ask for, because it leaves the row alone. No
    /// effect if the transaction has written the row.
    pub fn let_go(&mut self, key: &[u8]) {
        if !self.locks.contains_key(key) {
            return;
        }
        let before = self.locks_before_statement.min(self.lock_log.len());
        let asked = &self.lock_log[before..];
        let Some(place) = asked.iter().rposition(|asked| asked[..] == *key) else {
            return;
        };
        if !self.buffer.writes().may_hold(key) {
            let key = self.lock_log.remove(before + place);
            self.give_back(&[key]);
        }
    }

    /// The present statement relies on the locks that it has by now: [`Transaction::let_go`] leaves them alone.
    pub fn keep_locks(&mut self) {
        self.locks_before_statement = self.lock_log.len();
    }

    /// How many keys were asked for until now, for [`Transaction::unlock_since`].
    pub fn locks_asked(&self) -> usize {
        self.lock_log.len()
    }

    /// Releases the locks first asked for since. One that was strengthened since keeps its strength.
    pub fn unlock_since(&mut self, asked: usize) {
        if asked < self.lock_log.len() {
            let released = self.lock_log.split_off(asked);
            self.give_back(&released);
        }
    }

    /// Of keys that have been taken out of the log of locks.
    fn give_back(&mut self, keys: &[Key]) {
        for key in keys {
            self.known.forget_row(key);
            match self.locks.remove(key) {
                // In the memory of its note.
                Some(note) if note.is_kept && self.validates() => self.reads.add_key(key),
                _ => self.charge.remove(key.len() + NOTE_BYTES),
            }
        }
        self.shared.shards.unlock(self.id, keys);
        let is_log_whole = self.state == State::Active && self.notes_rows;
        if is_log_whole && self.lock_log.len() <= FEW_LOCKS {
            self.shared.shards.holds_only(self.id, &self.lock_log);
        }
    }
}

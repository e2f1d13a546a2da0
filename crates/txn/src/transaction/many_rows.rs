//! Rows that are locked ahead of their turn, in whichever shards they lie.
//!
//! Statements that lock the same rows in the same order must not deadlock. So nothing is waited for here, and no new lock is kept
//! behind the first row that another transaction has:
//! ```text
//!   the first rows, as far as they lie in one shard ──all granted──► the others, all shards at once ──► what lies behind a refusal is given back
//! ```
//! Only a rollback makes a lock weaker again. That of a row is therefore strengthened only when all before it are granted.
//! A transaction that is too large to note its locks gives none back.

use super::ahead::ROWS_AHEAD;
use super::{NOTE_BYTES, Transaction};
use crate::kv::{Key, LockMode, Value, Version, WaitPolicy};
use futures::future::try_join_all;
use sharding::ShardId;
use std::collections::BTreeMap;
use types::{MaybeReady, Result, Timestamp};

/// A key, and its shard if another node holds that.
type Placed = (Key, Option<ShardId>);

impl Transaction {
    /// Whether it takes an exchange with another node to lock and read the row.
    pub fn is_far(&self, key: &[u8], mode: LockMode) -> bool {
        self.shared.shards.is_elsewhere(key) && self.is_open(key, mode)
    }

    /// Of the row that is to be locked now and the next ones, in their order: those that [`Transaction::lock_ahead`] is
    /// to ask for. None if the first is near, or known.
    pub fn far_rows(&self, keys: impl IntoIterator<Item = Key>, mode: LockMode) -> Vec<Key> {
        let mut keys = keys.into_iter().take(ROWS_AHEAD).peekable();
        match keys.peek() {
            Some(first) if self.is_far(first, mode) => keys.collect(),
            _ => Vec::new(),
        }
    }

    /// Locks and reads some hundred rows at most, up to one that would have to be waited for. Who locks more calls it with
    /// [`Transaction::far_rows`] before each [`Transaction::lock_and_get`]. Not for rows that the statement may not come to.
    pub async fn lock_ahead(&mut self, keys: Vec<Key>, mode: LockMode) -> Result<()> {
        if keys.is_empty() {
            return Ok(());
        }
        let open = keys.into_iter().filter(|key| self.is_open(key, mode));
        let keys = Vec::from_iter(open.map(|key| {
            let shard = self.shared.shards.far_shard(&key);
            (key, shard)
        }));
        self.known.expect(keys.len());
        let mut rest = &keys[..];
        while let Some((_, shard)) = rest.first() {
            let first = rest.iter().take_while(|it| it.1 == *shard).count();
            let may_join = |it: &&Placed| it.1.is_none() || !self.strengthens(&it.0, mode);
            let end = first + rest[first..].iter().take_while(may_join).count();
            for keys in [&rest[..first], &rest[first..end]] {
                if !keys.is_empty() && !Box::pin(self.lock_together(keys, mode)).await? {
                    return Ok(());
                }
            }
            rest = &rest[end..];
        }
        Ok(())
    }

    /// What is under a key that [`Transaction::lock_ahead`] has locked in `mode` or stronger. `None`: that is not at hand.
    pub fn found_ahead(&self, key: &[u8], mode: LockMode) -> Option<Option<Value>> {
        let shards = &self.shared.shards;
        if let Some(own) = self.buffer.writes().get(key).ok()? {
            return (!self.is_open(key, mode) || !shards.is_elsewhere(key)).then_some(own);
        }
        if let Some(known) = self.known.get(key, Some(mode)) {
            return Some(known.value);
        }
        let is_near = self.holds(key, mode) && !shards.is_elsewhere(key);
        match is_near.then(|| shards.get(key, Timestamp::MAX))? {
            MaybeReady::Ready(found) => Some(found?.ok()?.map(|(value, _)| value)),
            MaybeReady::Pending(_) => None,
        }
    }

    /// Whether its lease holder has to be asked, for the lock or for the row.
    fn is_open(&self, key: &[u8], mode: LockMode) -> bool {
        let is_locked = || mode <= LockMode::NoKeyUpdate || self.holds(key, mode);
        !(self.known.holds(key, mode) || self.buffer.writes().may_hold(key) && is_locked())
    }

    /// Whether the lock would keep out more than one that is there already. Nobody refers to a row that is missing.
    fn strengthens(&self, key: &[u8], mode: LockMode) -> bool {
        let row = || self.known.get(key, Some(LockMode::NoKeyUpdate));
        self.has_asked(key) && !self.holds(key, mode) && row().is_none_or(|it| it.value.is_some())
    }

    /// Returns whether all were granted.
    async fn lock_together(&mut self, keys: &[Placed], mode: LockMode) -> Result<bool> {
        self.begin_to_lock()?;
        // If this future is dropped, the locks may be granted all the same. That of a written key is never given back.
        let mut asked_before = Vec::with_capacity(keys.len());
        for (key, _) in keys {
            asked_before.push(self.locks_asked());
            if !self.has_asked(key) {
                if self.buffer.writes().may_hold(key) {
                    continue;
                }
                self.pay_notes(key.len() + NOTE_BYTES)?;
            }
            self.note_lock(key, mode, false);
        }
        let mut answers = self.ask_shards(keys, mode).await?;
        for ((key, shard), asked) in keys.iter().zip(asked_before) {
            let is_granted = match shard {
                Some(shard) => {
                    let row = answers.get_mut(shard).and_then(Iterator::next);
                    row.map(|row| self.known.add(key.clone(), Some(mode), row))
                        .is_some()
                }
                None => {
                    let shards = &self.shared.shards;
                    shards
                        .lock(self.id, key, mode, WaitPolicy::SkipLocked)
                        .await?
                }
            };
            if !is_granted {
                self.unlock_since(asked);
                return Ok(false);
            }
            if self.has_asked(key) {
                self.note_lock(key, mode, true);
            }
        }
        Ok(true)
    }

    /// The first rows of each far shard.
    async fn ask_shards(
        &mut self,
        keys: &[Placed],
        mode: LockMode,
    ) -> Result<BTreeMap<ShardId, std::vec::IntoIter<Version>>> {
        let mut shares: BTreeMap<ShardId, Vec<Key>> = BTreeMap::new();
        for (key, shard) in keys {
            if let Some(shard) = shard {
                shares.entry(*shard).or_default().push(key.clone());
            }
        }
        let asked = Vec::from_iter(shares.into_iter().filter_map(|(shard, keys)| {
            let rows = self.shared.shards.lock_rows(self.id, &keys, mode)?;
            Some(rows.map(move |rows| rows.map(|rows| (shard, rows.into_iter()))))
        }));
        Ok(BTreeMap::from_iter(try_join_all(asked).await?))
    }
}

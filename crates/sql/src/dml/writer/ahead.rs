//! Unique keys that the next rows of a statement will lock, asked for together.
//!
//! At a node without the lease each lock is an exchange. These functions only spare exchanges: they wait for no lock, and each row
//! locks its keys and reports its errors in its turn, as it does without them.
//!
//! If another transaction has one of the keys, those of later rows are not taken or are given back. So nothing is waited for with the lock of
//! a later row, which would make deadlocks of statements that write their rows in the same order.

use super::{Writer, found};
use crate::dml::prepared::Prepared;
use crate::table_codec::Access;
use txn::LockedRow;
use txn::kv::{Key, LockMode, Value, WaitPolicy};
use types::{Datum, Result, Row};

/// Rows whose keys are asked for together.
pub const ROWS_AHEAD: usize = 64;

/// The key orders of a table in which no two rows have the same key.
pub fn unique_accesses(prepared: &Prepared) -> impl Iterator<Item = Access> + '_ {
    let indexes = (0..prepared.indexes.len()).filter(|at| prepared.table.indexes[*at].unique);
    let primary = prepared.codec.has_primary_key().then_some(Access::Primary);
    primary.into_iter().chain(indexes.map(Access::Secondary))
}

impl Writer<'_> {
    /// Whether the keys of a table's rows can be told before their turn.
    pub fn can_look_ahead(&self, prepared: &Prepared) -> bool {
        self.events.is_empty()
            && !prepared.waits
            && !prepared.is_view
            && prepared.routing.is_none()
            && !prepared.table.is_by_row()
    }

    /// `None` also if the key cannot be computed.
    pub fn unique_key(&self, prepared: &Prepared, access: Access, row: &[Datum]) -> Option<Key> {
        Some(prepared.unique_key(access, row, self.ctx).ok()??.into())
    }

    /// Asks for the keys that the first of these new rows will have, in the order in which they are locked, up to one that another
    /// transaction has.
    pub(super) async fn lock_inserts_ahead(
        &mut self,
        prepared: &Prepared,
        rows: &[Row],
    ) -> Result<()> {
        let (mut keys, mode) = (Vec::new(), LockMode::Exclusive);
        for row in rows.iter().take(ROWS_AHEAD) {
            let mut row = row.clone();
            if prepared.complete(&mut row, self.ctx).is_err() {
                break;
            }
            let key = |access| self.unique_key(prepared, access, &row);
            keys.extend(unique_accesses(prepared).filter_map(key));
            if keys.first().is_some_and(|it| !self.txn.is_far(it, mode)) {
                return Ok(());
            }
        }
        let keys = self.txn.far_rows(keys, mode);
        self.txn.lock_ahead(keys, mode).await
    }

    async fn lock_keys_ahead(&mut self, keys: &[Key], mode: LockMode) -> Result<()> {
        let far = keys.iter().filter(|key| self.txn.is_far(key, mode));
        let mut far: Vec<Key> = far.cloned().collect();
        far.sort_unstable();
        far.dedup();
        // One exchange for each shard, up to the first key that another transaction has.
        while !far.is_empty() {
            self.txn.lock_ahead(far.clone(), mode).await?;
            let is_granted = |key: &&Key| self.txn.found_ahead(key, mode).is_some();
            match far.iter().take_while(is_granted).count() {
                0 => break,
                granted => drop(far.drain(..granted)),
            }
        }
        Ok(())
    }

    /// Locks all of them, and gives what is stored under each. `None`: one would have to be waited for.
    pub async fn try_keys(
        &mut self,
        keys: &[Key],
        mode: LockMode,
    ) -> Result<Option<Vec<Option<Value>>>> {
        self.lock_keys_ahead(keys, mode).await?;
        let mut stored = Vec::with_capacity(keys.len());
        for key in keys {
            match self
                .txn
                .lock_and_get(key, mode, WaitPolicy::SkipLocked)
                .await?
            {
                LockedRow::Skipped => return Ok(None),
                locked => stored.push(found(locked)),
            }
        }
        Ok(Some(stored))
    }

    /// For rows as they are and as they will be, either of which may be absent: the keys that come or go. `false`: one would
    /// have to be waited for, and none is kept.
    pub async fn lock_changes_ahead(
        &mut self,
        prepared: &Prepared,
        changes: &[(Option<Row>, Option<Row>)],
    ) -> Result<bool> {
        let (before, mode) = (self.txn.locks_asked(), LockMode::Exclusive);
        for access in unique_accesses(prepared) {
            let mut keys = Vec::new();
            for (old, new) in changes {
                let [old_key, new_key] =
                    [old, new].map(|row| self.unique_key(prepared, access, row.as_ref()?));
                // The entry of a row that moves is written again.
                let moves = || {
                    let key = |row: &Option<Row>| {
                        self.unique_key(prepared, Access::Primary, row.as_ref()?)
                    };
                    key(old) != key(new)
                };
                if old_key != new_key {
                    keys.extend(old_key.into_iter().chain(new_key));
                } else if moves() {
                    keys.extend(old_key);
                }
            }
            self.lock_keys_ahead(&keys, mode).await?;
            for key in &keys {
                if !self.txn.lock(key, mode, WaitPolicy::SkipLocked).await? {
                    self.txn.unlock_since(before);
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }
}

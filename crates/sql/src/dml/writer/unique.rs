//! Unique keys and the entries of ordered indexes: whether a key is taken, and the locks that keep it so.

use super::regions::Origin;
use super::{Pending, Writer, found, values_at};
use crate::dml::prepared::Prepared;
use crate::dml::violations;
use crate::table_codec::{Access, IndexEntryKey};
use std::ops::Bound;
use txn::LockedRow;
use txn::kv::{Isolation, Key, LockMode, Span, Value, WaitPolicy};
use types::{Datum, Error, Result, Row, SqlState, Timestamp};

/// Bytes of a page that tells whether a key is there once.
const UNIQUE_PAGE_BYTES: usize = 1 << 16;

impl Writer<'_> {
    /// What is stored under a unique key, once no other transaction is about to change whether there is something. If
    /// there is nothing, the key is locked for insertion, else it is left as it was: those who only have the row locked, or
    /// change the rest of it, are not waited for.
    pub async fn stored_or_locked(&mut self, key: &[u8]) -> Result<Option<Value>> {
        let mode = LockMode::Exclusive;
        let before = self.txn.locks_asked();
        // Free keys are by far the most usual, and take one exchange.
        let locked = self.txn.lock_to_insert(key, WaitPolicy::SkipLocked);
        let mut stored = locked.await?;
        if stored == LockedRow::Skipped {
            stored = self.lock_and_get(key, LockMode::Probe).await?;
            // Two who held it would wait for each other below.
            self.txn.unlock_since(before);
            if found(stored.clone()).is_none() {
                stored = self.lock_and_get(key, mode).await?;
            }
        }
        let stored = found(stored);
        if stored.is_some() {
            self.txn.unlock_since(before);
        }
        Ok(stored)
    }

    /// Whether a row has this key of a unique key order, in whichever region. If none has, it is locked for insertion.
    pub(super) async fn is_taken(
        &mut self,
        prepared: &Prepared,
        access: Access,
        key: &[u8],
        origin: Origin,
    ) -> Result<bool> {
        match prepared.table.is_by_row() && origin != Origin::Kept {
            true => {
                Box::pin(self.is_taken_anywhere(prepared, access, key, origin == Origin::Inserted))
                    .await
            }
            false => self.is_taken_here(key).await,
        }
    }

    pub(super) async fn is_taken_here(&mut self, key: &[u8]) -> Result<bool> {
        match self.stored_or_locked(key).await {
            Ok(stored) => Ok(stored.is_some()),
            Err(error) => self.is_there_now(key, error).await,
        }
    }

    /// REPEATABLE READ refuses to lock a row that was committed after its snapshot. Where only the key counts, it is there
    /// all the same, as in PostgreSQL.
    pub(super) async fn is_there_now(&self, key: &[u8], error: Error) -> Result<bool> {
        if error.state == SqlState::SERIALIZATION_FAILURE
            && self.txn.isolation() == Isolation::RepeatableRead
            && let Some(_) = self.ctx.view.shards.get(key, Timestamp::MAX).await?
        {
            return Ok(true);
        }
        Err(error)
    }

    /// Removes the entry of the row at `key`. In an index that is being built the row may have none yet, and another row
    /// the same unique key.
    pub(super) async fn delete_entry(
        &mut self,
        prepared: &Prepared,
        index: usize,
        entry: IndexEntryKey,
        row: &Row,
        key: &Key,
    ) -> Result<()> {
        if prepared.indexes[index].excluder.is_some() {
            Box::pin(self.leave_group(prepared, index, row, &entry.key)).await?;
        }
        if entry.unique {
            let stored = self.lock_and_get(&entry.key, LockMode::Exclusive).await?;
            if found(stored).is_none_or(|row| row[..] != *prepared.codec.row_suffix(key)) {
                return Ok(());
            }
        }
        self.lock_deferrable(prepared, index, row, &entry.key, key)
            .await?;
        self.txn.delete(entry.key)
    }

    pub(super) async fn insert_entry(
        &mut self,
        prepared: &Prepared,
        index: usize,
        row: &Row,
        key: &Key,
        origin: Origin,
    ) -> Result<()> {
        let Some(values) = prepared.index_values(index, row, self.ctx)? else {
            return Ok(());
        };
        let entry = prepared.codec.index_key(index, &values, key);
        let access = Access::Secondary(index);
        if entry.unique && self.is_taken(prepared, access, &entry.key, origin).await? {
            return Err(violations::unique(prepared, Some(index), &values, self.ctx));
        }
        if self
            .lock_deferrable(prepared, index, row, &entry.key, key)
            .await?
        {
            self.pending.push_back(Pending::Unique {
                table: prepared.table.oid,
                index,
                at: key.clone(),
            });
        }
        if let Some(excluder) = &prepared.indexes[index].excluder {
            Box::pin(self.enter_group(prepared, index, excluder, &values, key)).await?;
        }
        let suffix = Value::copy_from_slice(prepared.codec.row_suffix(key));
        self.txn.put(entry.key, suffix)
    }

    /// Keeps other transactions from adding or removing rows with the same key, if the index is that of a deferrable
    /// constraint. `false`: it is not, or the key is equal to no other.
    async fn lock_deferrable(
        &mut self,
        prepared: &Prepared,
        index: usize,
        row: &Row,
        entry: &[u8],
        row_key: &[u8],
    ) -> Result<bool> {
        if prepared.table.indexes[index].deferred_unique.is_none() {
            return Ok(false);
        }
        let values = prepared.index_values(index, row, self.ctx)?;
        if values.is_some_and(|values| equals_none(prepared, index, &values)) {
            return Ok(false);
        }
        let values = entry.len() - prepared.codec.row_suffix(row_key).len();
        let policy = self.ctx.wait_policy();
        let locked = self.txn.lock(&entry[..values], LockMode::Update, policy);
        locked.await
    }

    pub(super) async fn require_unique(
        &mut self,
        prepared: &Prepared,
        index: usize,
        at: &Key,
    ) -> Result<()> {
        let Some(value) = self.txn.get(at).await? else {
            return Ok(());
        };
        let row = prepared.codec.decode_whole_row(&value)?;
        let Some(values) = prepared.index_values(index, &row, self.ctx)? else {
            return Ok(());
        };
        if let Some(excluder) = &prepared.indexes[index].excluder {
            return Box::pin(self.require_no_conflict(prepared, index, excluder, &values, at))
                .await;
        }
        if equals_none(prepared, index, &values) {
            return Ok(());
        }
        let (access, all) = (Access::Secondary(index), Bound::Unbounded);
        let mut spans = prepared.codec.ranges(access, &values, all, all);
        let newest = match self.txn.isolation() {
            Isolation::ReadCommitted => None,
            Isolation::RepeatableRead | Isolation::Serializable => {
                Some(self.newest_view(&prepared.table).await?)
            }
        };
        let mut found = 0;
        while found < 2
            && let Some(span) = spans.pop()
        {
            let end = span.end.clone();
            let page = match &newest {
                Some(view) => view.scan(span, false, 2, UNIQUE_PAGE_BYTES).await?,
                None => self.txn.scan(span, false, 2, UNIQUE_PAGE_BYTES).await?,
            };
            found += page.rows.len();
            // A page ends early at a shard's border, and where this transaction has deleted entries.
            spans.extend(page.resume.map(|start| Span { start, end }));
        }
        match found {
            0 | 1 => Ok(()),
            _ => Err(violations::unique(prepared, Some(index), &values, self.ctx)),
        }
    }

    pub(super) fn duplicate_primary_key(&self, prepared: &Prepared, row: &Row) -> Error {
        let columns = prepared.table.primary_key.as_ref();
        let values = columns.map_or_else(Vec::new, |key| values_at(row, &key.columns));
        violations::unique(prepared, None, &values, self.ctx)
    }
}

fn equals_none(prepared: &Prepared, index: usize, values: &[Datum]) -> bool {
    values.iter().any(Datum::is_null) && !prepared.table.indexes[index].nulls_not_distinct
}

//! Unique keys that the next rows of a statement will lock, asked for together.
//!
//! At a node without the lease each lock is an exchange. These functions only spare exchanges: they wait for no row's lock, and each row
//! locks its keys and reports its errors in its turn, as it does without them.
//!
//! If another transaction has one of the keys, those of later rows are not taken or are given back. So nothing is waited for with the lock of
//! a later row, which would make deadlocks of statements that write their rows in the same order.

use super::{Writer, found};
use crate::catalog::descriptor::Table;
use crate::catalog::store::span_of;
use crate::dml::prepared::Prepared;
use crate::table_codec::Access;
use txn::LockedRow;
use txn::kv::{Key, LockMode, Value, WaitPolicy};
use types::key::table_prefix;
use types::routine::Timing;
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
    /// Whether the keys of a table's rows can be told before their turn. Where a trigger then gives a row other keys, or passes it
    /// over, some are locked in vain.
    pub fn can_look_ahead(&self, prepared: &Prepared) -> bool {
        !prepared.waits
            && !prepared.is_view
            && (prepared.routing.is_none() || !prepared.table.is_inherited())
            && !prepared.table.is_by_row()
    }

    /// Whether it can, and that may spare exchanges.
    pub fn should_look_ahead(&self, prepared: &Prepared) -> bool {
        self.can_look_ahead(prepared) && self.is_far(&prepared.table)
    }

    /// Whether other nodes may hold some of a table's keys. Partitions are too many to look at each.
    pub(super) fn is_far(&self, table: &Table) -> bool {
        let span = match table.partitioning {
            Some(_) => span_of(&[]),
            None => span_of(&table_prefix(table.data_id)),
        };
        self.ctx.view.shards.is_any_elsewhere(&span)
    }

    /// `None` also if the key cannot be computed, or lies in a partition that is not locked yet.
    pub fn unique_key(&self, prepared: &Prepared, access: Access, row: &[Datum]) -> Option<Key> {
        let Some(routing) = &prepared.routing else {
            return Some(prepared.unique_key(access, row, self.ctx).ok()??.into());
        };
        let (leaf, own) = self.leaf_for(prepared, routing, row).ok()?;
        let is_locked = self.entered.contains(&own.table.oid)
            || self.txn.holds(&own.lock_key, LockMode::KeyShare);
        if !is_locked || !self.can_look_ahead(own) {
            return None;
        }
        let original = |copy| {
            let levels = self.ctx.catalog.with_ancestors(&leaf.table);
            let mut below = levels.take_while(|it| it.oid != prepared.table.oid);
            below.try_fold(copy, |copy, partition| partition.original_of(copy))
        };
        let access = match access {
            Access::Primary => access,
            Access::Secondary(at) => {
                let (wanted, mut all) = (prepared.table.indexes[at].oid, own.table.indexes.iter());
                Access::Secondary(all.position(|it| original(it.oid) == Some(wanted))?)
            }
        };
        self.unique_key(own, access, &leaf.own_row(row))
    }

    /// The first of these new rows as they will be stored, up to one that is wrong. Their partitions are locked.
    pub async fn foresee_inserts(&mut self, prepared: &Prepared, rows: &[Row]) -> Result<Vec<Row>> {
        let mut foreseen = Vec::new();
        for row in rows.iter().take(ROWS_AHEAD) {
            let mut row = row.clone();
            if prepared.complete(&mut row, self.ctx).is_err() {
                break;
            }
            if let Some(routing) = &prepared.routing {
                let Ok((_, leaf)) = self.leaf_for(prepared, routing, &row) else {
                    break;
                };
                self.enter(prepared, leaf).await?;
            }
            foreseen.push(row);
        }
        Ok(foreseen)
    }

    /// Asks for the keys that the first of these new rows will have, in the order in which they are locked, up to one that another
    /// transaction has.
    pub(super) async fn lock_inserts_ahead(
        &mut self,
        prepared: &Prepared,
        rows: &[Row],
    ) -> Result<()> {
        let mut keys = Vec::new();
        for row in self.foresee_inserts(prepared, rows).await? {
            let key = |access| self.unique_key(prepared, access, &row);
            keys.extend(unique_accesses(prepared).filter_map(key));
        }
        self.txn.lock_ahead(keys, LockMode::Exclusive).await
    }

    /// Whether it takes an exchange to remove the entries of a row.
    pub(super) fn has_far_entries(&self, prepared: &Prepared, row: &Row) -> bool {
        let mut indexes = unique_accesses(prepared)
            .filter(|it| *it != Access::Primary)
            .peekable();
        indexes.peek().is_some()
            && self.should_look_ahead(prepared)
            && indexes
                .filter_map(|it| self.unique_key(prepared, it, row))
                .any(|key| self.txn.is_far(&key, LockMode::Exclusive))
    }

    /// Asks for rows that are about to be deleted, and then for their entries.
    pub(super) async fn lock_deletes_ahead(
        &mut self,
        prepared: &Prepared,
        keys: Vec<Key>,
    ) -> Result<()> {
        let mode = LockMode::Exclusive;
        self.txn.lock_ahead(keys.clone(), mode).await?;
        let changes = Vec::from_iter(keys.iter().map_while(|key| {
            let value = self.txn.found_ahead(key, mode)?;
            Some((
                value.and_then(|it| prepared.stored_row(key, &it).ok()),
                None,
            ))
        }));
        self.lock_changes_ahead(prepared, &changes).await.map(drop)
    }

    async fn lock_keys_ahead(&mut self, keys: &[Key], mode: LockMode) -> Result<()> {
        let far = keys.iter().filter(|key| self.txn.is_far(key, mode));
        let mut far: Vec<Key> = far.cloned().collect();
        far.sort_unstable();
        far.dedup();
        // Up to the first key that another transaction has.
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

    /// For rows that are locked in a weaker mode, in their order. That cannot be undone, so it comes after all that can. `false`: it
    /// has stopped at one that would have to be waited for.
    pub async fn strengthen_ahead(&mut self, rows: &[Key], mode: LockMode) -> Result<bool> {
        self.txn.lock_ahead(rows.to_vec(), mode).await?;
        self.try_locks(rows, mode).await
    }

    async fn try_locks(&mut self, keys: &[Key], mode: LockMode) -> Result<bool> {
        for key in keys {
            if !self.txn.lock(key, mode, WaitPolicy::SkipLocked).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// For rows as they are and as they will be, either of which may be absent: the keys that come or go. `false`: one would
    /// have to be waited for, and none is kept.
    pub async fn lock_changes_ahead(
        &mut self,
        prepared: &Prepared,
        changes: &[(Option<Row>, Option<Row>)],
    ) -> Result<bool> {
        let (before, mode) = (self.txn.locks_asked(), LockMode::Exclusive);
        // Partitions and BEFORE triggers lock a row in this mode whichever of its keys changes.
        let locks_rekeyed = prepared.routing.is_some()
            || (prepared.triggers.iter()).any(|it| it.trigger.timing == Timing::Before);
        let mut rows = Vec::new();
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
                let is_rekeyed = || matches!((old, new), (Some(old), Some(new)) if !prepared.has_same_key(old, new));
                if old_key != new_key {
                    keys.extend(new_key);
                } else if !(moves() || access == Access::Primary && locks_rekeyed && is_rekeyed()) {
                    continue;
                }
                match access {
                    Access::Primary => rows.extend(old_key.filter(|it| !self.txn.holds(it, mode))),
                    Access::Secondary(_) => keys.extend(old_key),
                }
            }
            self.lock_keys_ahead(&keys, mode).await?;
            if !self.try_locks(&keys, mode).await? {
                self.txn.unlock_since(before);
                return Ok(false);
            }
        }
        let is_granted = self.strengthen_ahead(&rows, mode).await?;
        if !is_granted {
            self.txn.unlock_since(before);
        }
        Ok(is_granted)
    }
}

//! Writing rows with their index entries, and the foreign keys around them.
//!
//! A change of one row is checked and buffered at once ([`Writer::insert`], [`Writer::update`],
//! [`Writer::delete`]). What foreign keys demand is queued and done by [`Writer::finish`] at the
//! statement's end, as PostgreSQL's after-row triggers do: rows that the statement itself brings count,
//! and actions (CASCADE, SET NULL, SET DEFAULT) may queue more. The checks of constraints that are
//! deferred (`ConstraintModes`) are handed to the caller for the end of the transaction. A check looks
//! at the row as it is when it runs: one that is gone by then needs no parent.
//!
//! Invariant: a unique index entry comes or goes only under the `Exclusive` lock of its key, and so does a row;
//! a row is changed only under its key's lock.

mod early;
mod entries;
mod excluding;
mod firing;
mod partitions;
mod regions;
mod replicated;

use entries::ordered_indexes;
pub use firing::Begun;
pub use partitions::is_partition_changed;
use regions::Origin;

use super::permission::Guard;
use super::prepared::{Incoming, Prepared, PreparedSet};
use super::{MAX_RESTARTS, violations};
use crate::access::Actor;
use crate::access::policy::Rows;
use crate::catalog::descriptor::{ForeignKey, ObjectId, ReferentialAction, Table};
use crate::catalog::store::span_of;
use crate::context::{ReadView, StatementContext};
use crate::direct::cursor::Reader;
use crate::monitor::Use;
use crate::query::KeptRows;
use crate::query::Runtime;
use crate::table_codec::{Access, IndexEntryKey};
use std::collections::{BTreeSet, VecDeque};
use std::ops::Bound;
use std::sync::Arc;
use txn::kv::{Isolation, Key, LockMode, ReadScope, Value, WaitPolicy};
use txn::{FreshBuilder, FreshRows, LockedRow, Transaction};
use types::key::table_prefix;
use types::routine::Event;
use types::{Datum, Error, Result, Row, SqlState, Timestamp};

/// Bytes of a page that tells whether a key is there once.
const UNIQUE_PAGE_BYTES: usize = 1 << 16;
/// Rows from which on a batch pays: its set-up costs as much as a few rows.
const FRESH_ROWS_MIN: usize = 16;
/// A usual row with its key, in bytes, for the first guess of a batch's size.
const FRESH_ROW_BYTES: usize = 128;

/// New rows whose keys are locked ahead.
const INSERTS_AHEAD: usize = 64;
/// Checks that are looked at for rows to be locked ahead.
const PARENTS_AHEAD: usize = 256;

/// A check of a constraint, or a trigger, that is due.
#[derive(Clone, Debug)]
pub enum Pending {
    /// The nth trigger of the table is to fire after a row, with NEW and OLD.
    Trigger {
        table: ObjectId,
        trigger: usize,
        event: Event,
        rows: Row,
        /// In whose name the row was written.
        role: ObjectId,
    },
    /// The row that is stored under `at`, if there still is one, must have a parent by its nth foreign key.
    Child {
        table: ObjectId,
        key: usize,
        at: Key,
    },
    /// No other row may conflict with the row under `at` in an index whose constraint is deferrable.
    Unique {
        table: ObjectId,
        index: usize,
        at: Key,
    },
    /// Nothing may refer to `old` any more by the nth foreign key on the table, after its action.
    Parent {
        table: ObjectId,
        key: usize,
        old: Row,
        new: Option<Row>,
    },
}

/// The value a lock found, whichever way.
pub fn found(locked: LockedRow) -> Option<Value> {
    match locked {
        LockedRow::Skipped => None,
        LockedRow::Unchanged(value) | LockedRow::Changed(value) => value,
    }
}

/// Writes rows for one statement.
pub struct Writer<'a> {
    pub set: &'a PreparedSet,
    pub txn: &'a mut Transaction,
    pub ctx: &'a StatementContext,
    /// Policies for the rows that the statement itself writes.
    pub(super) guard: Option<(&'a Guard, &'a Runtime)>,
    pending: VecDeque<Pending>,
    /// So many of them, from the first on, could not be settled early.
    unsettled: usize,
    /// See [`Writer::keep`].
    memory: Option<KeptRows>,
    /// Checks that wait for the end of the transaction.
    pub deferred: Vec<Pending>,
    /// Those that concern triggers.
    pub events: Vec<Begun>,
    /// Tells whether routines have run statements of their own since it began.
    statement: u32,
    claims: regions::Claims,
    /// The partitions that rows have come to.
    entered: BTreeSet<ObjectId>,
    /// They may not have been locked when the statement began.
    pub(super) locks_partitions: bool,
    /// Its changes of replicated tables are writes of this cluster, and not what states say already.
    is_origin: bool,
}

fn values_at(row: &[Datum], positions: &[usize]) -> Vec<Datum> {
    positions
        .iter()
        .map(|position| row[*position].clone())
        .collect()
}

pub fn same_values(a: &[Datum], b: &[Datum], positions: &[usize]) -> bool {
    positions
        .iter()
        .all(|position| crate::functions::comparison::same(&a[*position], &b[*position], false))
}

/// Whether a value is written differently, though it may be equal: by `citext` or a nondeterministic collation.
fn is_respelled(a: &[Datum], b: &[Datum], positions: &[usize]) -> bool {
    positions.iter().any(
        |at| matches!((&a[*at], &b[*at]), (Datum::Packed(a), Datum::Packed(b)) if a.bytes != b.bytes),
    )
}

impl<'a> Writer<'a> {
    pub fn new(
        set: &'a PreparedSet,
        txn: &'a mut Transaction,
        ctx: &'a StatementContext,
    ) -> Writer<'a> {
        Writer {
            events: Vec::new(),
            statement: txn.statements(),
            is_origin: true,
            set,
            txn,
            ctx,
            guard: None,
            pending: VecDeque::new(),
            unsettled: 0,
            memory: None,
            deferred: Vec::new(),
            claims: Default::default(),
            entered: BTreeSet::new(),
            locks_partitions: false,
        }
    }

    fn note_rows(&self, prepared: &Prepared, what: fn(u16) -> Use, rows: usize) {
        let table = &prepared.table;
        (self.ctx).note_use(table, what(table.next_index_id), rows as u64);
    }

    async fn lock_and_get(&mut self, key: &[u8], mode: LockMode) -> Result<LockedRow> {
        self.txn
            .lock_and_get(key, mode, self.ctx.wait_policy())
            .await
    }

    /// What is stored under a unique key, once no other transaction is about to change whether there is something. If
    /// there is nothing, the key is locked for insertion, else it is left as it was: those who only have the row locked, or
    /// change the rest of it, are not waited for.
    pub async fn stored_or_locked(&mut self, key: &[u8]) -> Result<Option<Value>> {
        let mode = LockMode::Exclusive;
        let before = self.txn.locks_asked();
        // Free keys are by far the most usual, and take one exchange.
        let locked = self.txn.lock_and_get(key, mode, WaitPolicy::SkipLocked);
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
    async fn is_taken(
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

    async fn is_taken_here(&mut self, key: &[u8]) -> Result<bool> {
        match self.stored_or_locked(key).await {
            Ok(stored) => Ok(stored.is_some()),
            Err(error) => self.is_there_now(key, error).await,
        }
    }

    /// REPEATABLE READ refuses to lock a row that was committed after its snapshot. Where only the key counts, it is there
    /// all the same, as in PostgreSQL.
    async fn is_there_now(&self, key: &[u8], error: Error) -> Result<bool> {
        if error.state == SqlState::SERIALIZATION_FAILURE
            && self.txn.isolation() == Isolation::RepeatableRead
            && let Some(_) = self.ctx.view.shards.get(key, Timestamp::MAX).await?
        {
            return Ok(true);
        }
        Err(error)
    }

    /// Keeps a row that others are to refer to.
    async fn keep_parent(&mut self, key: &[u8]) -> Result<bool> {
        match self.lock_parent(key).await {
            // It is locked by now.
            Err(error) => self.is_there_now(key, error).await,
            kept => kept,
        }
    }

    /// As in PostgreSQL, a row that is not there yet is not waited for.
    async fn lock_parent(&mut self, key: &[u8]) -> Result<bool> {
        let mode = LockMode::KeyShare;
        let locked = self.txn.lock_row(key, mode, WaitPolicy::SkipLocked).await?;
        if locked != LockedRow::Skipped {
            return Ok(found(locked).is_some());
        }
        if self.txn.get(key).await?.is_none() {
            return Ok(false);
        }
        let locked = self.txn.lock_row(key, mode, self.ctx.wait_policy()).await?;
        Ok(found(locked).is_some())
    }

    /// A new row, complete but for its generated columns. Returns its key and itself.
    pub async fn insert(&mut self, prepared: &Prepared, mut row: Row) -> Result<(Key, Row)> {
        if let Some((guard, runtime)) = self.guard {
            let _loan = self.ctx.lend(self.txn);
            Box::pin(
                guard
                    .inserted
                    .require(prepared, &row, Rows::New, self.ctx, runtime),
            )
            .await?;
        }
        if let Some(routing) = &prepared.routing {
            return Box::pin(self.insert_into_leaf(prepared, routing, row)).await;
        }
        if self.ctx.queue.is_some() {
            Box::pin(self.settle_calls(prepared, None, Some(&row))).await?;
        }
        prepared.complete(&mut row, self.ctx)?;
        let key = if prepared.codec.has_primary_key() {
            let key = prepared.codec.row_key(&row);
            if self
                .is_taken(prepared, Access::Primary, &key, Origin::Inserted)
                .await?
            {
                return Err(self.duplicate_primary_key(prepared, &row));
            }
            key
        } else {
            let least = prepared.codec.table().first_row_id;
            let id = self.ctx.row_ids.take_from(least, 1).await?;
            prepared.codec.row_id_key(&row, id)
        };
        let key = Key::from(key);
        let value = prepared.codec.encode_row(&row)?;
        self.txn.put(key.clone(), value)?;
        self.note_rows(prepared, Use::Insert, 1);
        for index in ordered_indexes(prepared) {
            self.insert_entry(prepared, index, &row, &key, Origin::Inserted)
                .await?;
        }
        self.change_entries(prepared, None, Some((&key, &row)))?;
        self.change_successor(prepared, None, Some(&row))?;
        if prepared.states.is_some() {
            Box::pin(self.change_state(prepared, None, Some(&row))).await?;
        }
        self.queue_children(prepared, None, &row, &key);
        if !self.events.is_empty() {
            Box::pin(self.after_row(prepared, None, Some(&row))).await?;
        }

        self.settle_early().await?;
        Ok((key, row))
    }

    /// New rows, complete but for their generated columns. Returns them.
    pub async fn insert_all(
        &mut self,
        prepared: &Prepared,
        mut rows: Vec<Row>,
    ) -> Result<Vec<Row>> {
        let mut indexes = prepared.table.indexes.iter();
        let is_searched = indexes.any(|index| index.is_searched());
        if rows.len() >= FRESH_ROWS_MIN
            && !is_searched
            && self.guard.is_none()
            && !prepared.waits
            && self.events.is_empty()
            && prepared.successor.is_none()
            && prepared.states.is_none()
            && prepared.routing.is_none()
            && !self.must_claim_any(prepared)
            && self.txn.takes_fresh()
            && self.insert_fresh(prepared, &mut rows).await?
        {
            return Ok(rows);
        }
        for number in 0..rows.len() {
            self.ctx.pace().await?;
            if prepared.table.is_by_row() {
                if number.is_multiple_of(regions::CLAIMS_AHEAD) && rows.len() > 1 {
                    Box::pin(self.claim_ahead(prepared, &rows[number..])).await?;
                }
            } else if number.is_multiple_of(INSERTS_AHEAD)
                && rows.len() > 1
                && prepared.routing.is_none()
            {
                self.lock_inserts_ahead(prepared, &rows[number..]).await?;
            }
            let row = std::mem::take(&mut rows[number]);
            rows[number] = self.insert(prepared, row).await?.1;
        }
        Ok(rows)
    }

    /// Asks for the keys that these rows will have, in the order in which they are locked, where that spares exchanges
    /// with another node.
    async fn lock_inserts_ahead(&mut self, prepared: &Prepared, rows: &[Row]) -> Result<()> {
        let mode = LockMode::Exclusive;
        let has_key = prepared.codec.has_primary_key();
        let unique = |index: &usize| prepared.table.indexes[*index].unique;
        let unique: Vec<usize> = (0..prepared.indexes.len()).filter(unique).collect();
        let mut keys: Vec<Key> = Vec::new();
        for row in rows.iter().take(INSERTS_AHEAD) {
            let mut row = row.clone();
            // What is wrong with a row is said when its turn comes.
            if prepared.complete(&mut row, self.ctx).is_err() {
                break;
            }
            if has_key {
                keys.push(prepared.codec.row_key(&row).into());
            }
            for index in &unique {
                // The entry of a unique value does not hold the row's key.
                match prepared.index_entry(*index, &row, &[], self.ctx) {
                    Ok(Some(entry)) if entry.unique => keys.push(entry.key.into()),
                    _ => {}
                }
            }
            match keys.first() {
                Some(first) if self.txn.is_far(first, mode) => {}
                Some(_) => return Ok(()),
                None => {}
            }
        }
        let keys = self.txn.far_rows(keys, mode);
        self.txn.lock_ahead(keys, mode).await
    }

    /// Inserts all rows at once if nothing is in the way of any. Else, or if there is anything wrong
    /// with one of them, changes nothing and returns `false`: inserted one by one, the first that
    /// fails is the one whose error the client gets.
    async fn insert_fresh(&mut self, prepared: &Prepared, rows: &mut [Row]) -> Result<bool> {
        let least = prepared.codec.table().first_row_id;
        let first_id = match prepared.codec.has_primary_key() {
            true => None,
            false => Some(self.ctx.row_ids.take_from(least, rows.len()).await?),
        };
        let Some(batches) = self.fresh_batches(prepared, rows, first_id) else {
            return Ok(false);
        };
        let (batches, unique): (Vec<FreshRows>, Vec<bool>) = batches.into_iter().unzip();
        if !self.txn.lock_fresh(&batches, &unique).await? {
            return Ok(false);
        }
        for batch in batches {
            self.txn.put_fresh(batch)?;
        }
        self.note_rows(prepared, Use::Insert, rows.len());
        if !prepared.outgoing.is_empty() {
            for (row, number) in rows.iter().zip(0..) {
                let key = match first_id {
                    None => prepared.codec.row_key(row),
                    Some(first) => prepared.codec.row_id_key(row, first + number),
                };
                self.queue_children(prepared, None, row, &key.into());
            }
            self.settle_early().await?;
        }
        Ok(true)
    }

    /// The rows and the entries of each index, and whether their keys must be locked. `first_id`: of
    /// rows without primary key.
    fn fresh_batches(
        &mut self,
        prepared: &Prepared,
        rows: &mut [Row],
        first_id: Option<i64>,
    ) -> Option<Vec<(FreshRows, bool)>> {
        let codec = &prepared.codec;
        let mut batches = Vec::with_capacity(1 + prepared.indexes.len());
        let mut batch = FreshBuilder::with_capacity(rows.len(), rows.len() * FRESH_ROW_BYTES);
        for (row, number) in rows.iter_mut().zip(0i64..) {
            prepared.complete(row, self.ctx).ok()?;
            match first_id {
                None => codec.put_row_key(row, batch.bytes()),
                Some(first) => {
                    let key = codec.row_id_key(row, first + number);
                    batch.bytes().extend_from_slice(&key);
                }
            }
            batch.end_key();
            codec.layout().encode(row, batch.bytes()).ok()?;
            batch.end_value();
        }
        for index in 0..prepared.indexes.len() {
            let mut entries = FreshBuilder::with_capacity(rows.len(), 0);
            let mut unique = false;
            for (number, row) in rows.iter().enumerate() {
                let key = batch.key(number);
                if !prepared.table.indexes[index].is_ordered() {
                    self.ctx.cancel.check().ok()?;
                    for (key, value) in prepared.index_entries(index, row, key, self.ctx).ok()? {
                        entries.bytes().extend_from_slice(&key);
                        entries.end_with(&value);
                    }
                } else if let Some(entry) = prepared.index_entry(index, row, key, self.ctx).ok()? {
                    entries.bytes().extend_from_slice(&entry.key);
                    entries.end_key();
                    entries.bytes().extend_from_slice(codec.row_suffix(key));
                    entries.end_value();
                    unique |= entry.unique;
                }
            }
            if !entries.is_empty() {
                batches.push((entries.finish()?, unique));
            }
        }
        batches.push((batch.finish()?, codec.has_primary_key()));
        Some(batches)
    }

    /// Replaces the row at `key`, which is locked, by `new`. Returns the new key and row.
    pub async fn update(
        &mut self,
        prepared: &Prepared,
        key: &Key,
        old: &Row,
        mut new: Row,
    ) -> Result<(Key, Row)> {
        if let Some((guard, runtime)) = self.guard {
            let _loan = self.ctx.lend(self.txn);
            Box::pin(
                guard
                    .updated
                    .require(prepared, &new, Rows::New, self.ctx, runtime),
            )
            .await?;
        }
        if let Some(routing) = &prepared.routing {
            return Box::pin(self.update_in_leaf(prepared, routing, key, old, new)).await;
        }
        if self.ctx.queue.is_some() {
            Box::pin(self.settle_calls(prepared, Some((key, old)), Some(&new))).await?;
        }
        prepared.complete(&mut new, self.ctx)?;
        let (table, codec) = (&prepared.table, &prepared.codec);
        let primary = table.primary_key.as_ref();
        let keeps_key = primary.is_none_or(|primary| same_values(old, &new, &primary.columns));
        let keeps_region = (table.region_column()).is_none_or(|at| same_values(old, &new, &[at]));
        let new_key: Key = match primary {
            _ if keeps_key && keeps_region => key.clone(),
            Some(_) => codec.row_key(&new).into(),
            None => codec.with_row_id_of(&new, key).into(),
        };
        let moved = new_key != *key;
        if moved {
            let origin = Origin::of_update(keeps_key);
            if self
                .is_taken(prepared, Access::Primary, &new_key, origin)
                .await?
            {
                return Err(self.duplicate_primary_key(prepared, &new));
            }
            self.txn.delete(key.clone())?;
        }
        let value = prepared.codec.encode_row(&new)?;
        self.txn.put(new_key.clone(), value)?;
        self.note_rows(prepared, Use::Update, 1);
        self.change_entries(prepared, Some((key, old)), Some((&new_key, &new)))?;
        for index in ordered_indexes(prepared) {
            let before = prepared.index_entry(index, old, key, self.ctx)?;
            let after = prepared.index_entry(index, &new, &new_key, self.ctx)?;
            if !moved && before == after {
                continue;
            }
            let was_own = table.indexes[index].valid
                && before.as_ref().zip(after.as_ref()).is_some_and(|(a, b)| {
                    codec.behind_prefix(&a.key) == codec.behind_prefix(&b.key)
                });
            if let Some(before) = before {
                self.delete_entry(prepared, index, before, old, key).await?;
            }
            if after.is_some() {
                self.insert_entry(prepared, index, &new, &new_key, Origin::of_update(was_own))
                    .await?;
            }
        }
        self.change_successor(prepared, Some(old), Some(&new))?;
        if prepared.states.is_some() {
            Box::pin(self.change_state(prepared, Some(old), Some(&new))).await?;
        }
        self.queue_children(prepared, Some((old, moved)), &new, &new_key);
        for (number, incoming) in prepared.incoming.iter().enumerate() {
            let columns = &incoming.key.referenced_columns;
            if !same_values(old, &new, columns)
                || incoming.key.on_update == ReferentialAction::Cascade
                    && is_respelled(old, &new, columns)
            {
                self.pending.push_back(Pending::Parent {
                    table: prepared.table.oid,
                    key: number,
                    old: old.clone(),
                    new: Some(new.clone()),
                });
            }
        }
        if !self.events.is_empty() {
            Box::pin(self.after_row(prepared, Some(old), Some(&new))).await?;
        }
        self.settle_early().await?;
        Ok((new_key, new))
    }

    /// Removes the row at `key`, which is locked.
    pub async fn delete(&mut self, prepared: &Prepared, key: &Key, old: Row) -> Result<()> {
        match &prepared.routing {
            Some(routing) => Box::pin(self.delete_from_leaf(prepared, routing, key, old)).await,
            None => self.delete_stored(prepared, key, old, None).await,
        }
    }

    /// `moved`: what the row becomes in another partition. To a foreign key that refers to a table above both, that is an UPDATE.
    async fn delete_stored(
        &mut self,
        prepared: &Prepared,
        key: &Key,
        old: Row,
        moved: Option<&Row>,
    ) -> Result<()> {
        if self.ctx.queue.is_some() {
            Box::pin(self.settle_calls(prepared, Some((key, &old)), None)).await?;
        }

        self.txn.delete(key.clone())?;
        self.note_rows(prepared, Use::Delete, 1);
        self.change_entries(prepared, Some((key, &old)), None)?;
        for index in ordered_indexes(prepared) {
            if let Some(entry) = prepared.index_entry(index, &old, key, self.ctx)? {
                self.delete_entry(prepared, index, entry, &old, key).await?;
            }
        }
        self.change_successor(prepared, Some(&old), None)?;
        if prepared.states.is_some() {
            Box::pin(self.change_state(prepared, Some(&old), None)).await?;
        }
        for (number, incoming) in prepared.incoming.iter().enumerate() {
            self.pending.push_back(Pending::Parent {
                table: prepared.table.oid,
                key: number,
                old: old.clone(),
                new: moved
                    .filter(|_| incoming.key.referenced_table != prepared.table.oid)
                    .cloned(),
            });
        }
        if !self.events.is_empty() {
            Box::pin(self.after_row(prepared, Some(&old), None)).await?;
        }
        self.settle_early().await
    }

    /// Changes a row in its second place, too. The locks of the first one cover both.
    fn change_successor(
        &mut self,
        prepared: &Prepared,
        old: Option<&Row>,
        new: Option<&Row>,
    ) -> Result<()> {
        let Some(successor) = &prepared.successor else {
            return Ok(());
        };
        if let Some(mark) = successor.mark(self.txn.id()) {
            return self.txn.put(mark, Value::new());
        }
        let entries =
            |row: &Row| successor.entries(row, |index| prepared.index_values(index, row, self.ctx));
        let old = old.map(entries).transpose()?.unwrap_or_default();
        let mut new = new.map(entries).transpose()?.unwrap_or_default();
        new.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        for (key, _) in old {
            if new.binary_search_by(|(other, _)| other.cmp(&key)).is_err() {
                self.txn.delete(key)?;
            }
        }
        for (key, value) in new {
            self.txn.put(key, value)?;
        }
        Ok(())
    }

    /// Removes the entry of the row at `key`. In an index that is being built the row may have none yet, and another row
    /// the same unique key.
    async fn delete_entry(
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
        self.lock_deferrable(prepared, index, &entry.key, key)
            .await?;
        self.txn.delete(entry.key)
    }

    async fn insert_entry(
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
            .lock_deferrable(prepared, index, &entry.key, key)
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
    /// constraint. `false`: it is not.
    async fn lock_deferrable(
        &mut self,
        prepared: &Prepared,
        index: usize,
        entry: &[u8],
        row_key: &[u8],
    ) -> Result<bool> {
        if prepared.table.indexes[index].deferred_unique.is_none() {
            return Ok(false);
        }
        let values = entry.len() - prepared.codec.row_suffix(row_key).len();
        let policy = self.ctx.wait_policy();
        let locked = self.txn.lock(&entry[..values], LockMode::Update, policy);
        locked.await
    }

    async fn require_unique(&mut self, prepared: &Prepared, index: usize, at: &Key) -> Result<()> {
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
        let has_null = values.iter().any(Datum::is_null);
        if has_null && !prepared.table.indexes[index].nulls_not_distinct {
            return Ok(());
        }
        let (access, all) = (Access::Secondary(index), Bound::Unbounded);
        let ranges = prepared.codec.ranges(access, &values, all, all);
        let newest = match self.txn.isolation() {
            Isolation::ReadCommitted => None,
            Isolation::RepeatableRead | Isolation::Serializable => {
                Some(self.newest_view(&prepared.table).await?)
            }
        };
        let mut found = 0;
        for span in ranges {
            let page = match &newest {
                Some(view) => view.scan(span, false, 2, UNIQUE_PAGE_BYTES).await?,
                None => self.txn.scan(span, false, 2, UNIQUE_PAGE_BYTES).await?,
            };
            found += page.rows.len();
        }
        match found {
            0 | 1 => Ok(()),
            _ => Err(violations::unique(prepared, Some(index), &values, self.ctx)),
        }
    }

    fn duplicate_primary_key(&self, prepared: &Prepared, row: &Row) -> Error {
        let columns = prepared.table.primary_key.as_ref();
        let values = columns.map_or_else(Vec::new, |key| values_at(row, &key.columns));
        violations::unique(prepared, None, &values, self.ctx)
    }

    /// `old`: the row before, and whether it was stored under another key.
    fn queue_children(
        &mut self,
        prepared: &Prepared,
        old: Option<(&Row, bool)>,
        new: &Row,
        at: &Key,
    ) {
        for (number, outgoing) in prepared.outgoing.iter().enumerate() {
            if let Some((old, moved)) = old
                && same_values(old, new, &outgoing.key.columns)
            {
                // A check that is due already would look for the row where it was.
                let is_due = outgoing.key.deferrable || !self.pending.is_empty();
                if !moved || !is_due {
                    continue;
                }
            }
            if outgoing
                .key
                .columns
                .iter()
                .all(|position| new[*position].is_null())
            {
                continue;
            }
            self.pending.push_back(Pending::Child {
                table: prepared.table.oid,
                key: number,
                at: at.clone(),
            });
        }
    }

    /// Does what foreign keys demand of the statement's changes.
    pub async fn finish(&mut self) -> Result<()> {
        if self.pending.is_empty() {
            return Ok(());
        }
        if self.ctx.is_replica() {
            self.pending
                .retain(|it| matches!(it, Pending::Trigger { .. }));
        }
        if self.set.has_regions {
            Box::pin(self.settle_near()).await?;
        }
        if self
            .pending
            .iter()
            .any(|it| !matches!(it, Pending::Trigger { .. }))
        {
            self.see_newest().await?;
        }
        // What actions add from here on takes its turn.
        self.unsettled = usize::MAX;
        while let Some(pending) = self.pending.pop_front() {
            self.ctx.pace().await?;
            if self.is_deferred(&pending)? {
                self.deferred.push(pending);
            } else {
                self.settle(pending).await?;
            }
        }
        Ok(())
    }

    /// Runs checks that were deferred, but for those whose constraints still are.
    pub async fn run_deferred(&mut self, checks: Vec<Pending>) -> Result<()> {
        self.pending.extend(checks);
        self.finish().await
    }

    /// Rows that refer to ours may have been committed while we waited for our lock.
    async fn see_newest(&mut self) -> Result<()> {
        if self.txn.isolation() == Isolation::ReadCommitted {
            self.txn.restart_statement().await?;
        }
        Ok(())
    }

    fn is_deferred(&self, pending: &Pending) -> Result<bool> {
        let defers = |key: &ForeignKey| match &self.ctx.constraints {
            Some(modes) => modes.defers(key),
            None => key.initially_deferred,
        };
        Ok(match pending {
            Pending::Trigger { table, trigger, .. } => {
                let trigger = &self.set.get(*table)?.triggers[*trigger].trigger;
                let modes = self.ctx.constraints.as_ref();
                trigger.deferred.is_some_and(|initially| {
                    modes.map_or(initially, |it| it.is_deferred(trigger.oid, initially))
                })
            }
            Pending::Child { table, key, .. } => defers(&self.set.get(*table)?.outgoing[*key].key),
            Pending::Unique { table, index, .. } => {
                let index = &self.set.get(*table)?.table.indexes[*index];
                match &self.ctx.constraints {
                    Some(modes) => modes.defers_unique(index),
                    None => index.deferral() == Some(true),
                }
            }
            Pending::Parent {
                table, key, new, ..
            } => {
                let incoming = &self.set.get(*table)?.incoming[*key].key;
                let action = if new.is_some() {
                    incoming.on_update
                } else {
                    incoming.on_delete
                };
                action == ReferentialAction::NoAction && defers(incoming)
            }
        })
    }

    async fn settle(&mut self, pending: Pending) -> Result<()> {
        match pending {
            Pending::Trigger {
                table,
                trigger,
                event,
                rows,
                role,
            } => {
                let _actor = self.ctx.call_as(Actor::Role(role));
                Box::pin(self.fire_after(table, trigger, event, rows)).await
            }
            Pending::Child { table, key, at } => {
                let prepared = self.set.get(table)?.clone();
                let Some(value) = self.txn.get(&at).await? else {
                    return Ok(());
                };
                let columns = &prepared.outgoing[key].key.columns;
                let values = prepared.codec.decode_row(&value, columns)?;
                self.require_parent(&prepared, key, &values).await
            }
            Pending::Unique { table, index, at } => {
                let prepared = self.set.get(table)?.clone();
                self.require_unique(&prepared, index, &at).await
            }
            Pending::Parent {
                table,
                key,
                old,
                new,
            } => {
                let prepared = self.set.get(table)?.clone();
                self.release_children(&prepared, key, old, new).await
            }
        }
    }

    async fn require_parent(
        &mut self,
        child: &Prepared,
        number: usize,
        values: &[Datum],
    ) -> Result<()> {
        let outgoing = &child.outgoing[number];
        let key = &outgoing.key;
        if values.iter().any(Datum::is_null) {
            if key.match_full && !values.iter().all(Datum::is_null) {
                return Err(violations::partly_null(child, key));
            }
            return Ok(());
        }
        let point = outgoing.primary_point(values, self.ctx);
        let present = match point {
            Some(point) => match point? {
                Some(point) => {
                    self.lock_parents_ahead(child, number, &point).await?;
                    self.keep_parent(&point).await?
                }
                None => false,
            },
            None => self.lock_referenced(outgoing, values).await?,
        };
        if present {
            return Ok(());
        }
        let name = &outgoing.parent.name;
        Err(violations::missing_parent(
            child, key, name, values, self.ctx,
        ))
    }

    /// `first` is the key of a row that the check at hand wants to be there: asks for those of the next checks, too, where
    /// that spares exchanges with another node.
    async fn lock_parents_ahead(
        &mut self,
        child: &Prepared,
        number: usize,
        first: &[u8],
    ) -> Result<()> {
        let mode = LockMode::KeyShare;
        if self.pending.is_empty() || !self.txn.is_far(first, mode) {
            return Ok(());
        }
        let mut parents = vec![Key::copy_from_slice(first)];
        for pending in self.pending.iter().take(PARENTS_AHEAD) {
            if matches!(pending, Pending::Child { table, key, .. } if *table == child.table.oid && *key == number)
                && let Some(parent) = self.parent_key(pending)?
                && !parents.contains(&parent)
            {
                parents.push(parent);
            }
        }
        let parents = self.txn.far_rows(parents, mode);
        self.txn.lock_ahead(parents, mode).await
    }

    /// Finds a row that meets the path's condition, and keeps it from going away.
    async fn lock_match(
        &mut self,
        path: &crate::direct::AccessPath,
        values: &[Datum],
    ) -> Result<bool> {
        let (mode, policy) = (LockMode::KeyShare, self.ctx.wait_policy());
        for _ in 0..=MAX_RESTARTS {
            let mut is_gone = false;
            let mut cursor = path.open(values, self.ctx, Some(1))?;
            while let Some((key, _)) = cursor.next(&mut Reader::Transaction(self.txn)).await? {
                self.ctx.pace().await?;
                let locked = self.txn.lock_row(&key, mode, policy).await?;
                is_gone |= locked == LockedRow::Changed(None);
                if let Some(value) = found(locked)
                    && crate::direct::query::matches(path, &value, values, self.ctx)?
                {
                    return Ok(true);
                }
                self.txn.let_go(&key);
            }
            // It may have got another primary key only.
            if !is_gone || !self.txn.restart_statement().await? {
                break;
            }
        }
        Ok(false)
    }

    async fn release_children(
        &mut self,
        parent: &Prepared,
        number: usize,
        old: Row,
        new: Option<Row>,
    ) -> Result<()> {
        let incoming = &parent.incoming[number];
        let values = values_at(&old, &incoming.key.referenced_columns);
        if values.iter().any(Datum::is_null) {
            return Ok(());
        }
        let action = match &new {
            Some(_) => incoming.key.on_update,
            None => incoming.key.on_delete,
        };
        let children = self.children(incoming, &values).await?;
        if children.is_empty() {
            return Ok(());
        }
        match action {
            ReferentialAction::NoAction => self.require_heir(parent, incoming, &values).await,
            ReferentialAction::Restrict => Err(self.still_referenced(parent, incoming, &values)),
            ReferentialAction::Cascade
            | ReferentialAction::SetNull
            | ReferentialAction::SetDefault => {
                let child = self.set.get(incoming.child.oid)?.clone();
                let mut children = children;
                // A row that has gone may only have got another primary key, or another region.
                for pass in 0..=MAX_RESTARTS {
                    let new = new.as_ref();
                    let acted =
                        self.act_on_children(&child, incoming, action, &values, new, children);
                    if !acted.await? {
                        break;
                    }
                    if pass == MAX_RESTARTS {
                        return Err(regions::moved_too_often());
                    }
                    self.see_newest().await?;
                    children = self.children(incoming, &values).await?;
                }
                // The default may be the very key that has gone.
                if action == ReferentialAction::SetDefault
                    && !self.children(incoming, &values).await?.is_empty()
                {
                    return self.require_heir(parent, incoming, &values).await;
                }
                Ok(())
            }
        }
    }

    /// There are rows that refer to `values`: another row must have taken the key over.
    async fn require_heir(
        &mut self,
        parent: &Prepared,
        incoming: &Incoming,
        values: &[Datum],
    ) -> Result<()> {
        let child = self.set.get(incoming.child.oid)?.clone();
        let mut keys = child.outgoing.iter();
        if let Some(outgoing) = keys.find(|outgoing| outgoing.key.oid == incoming.key.oid)
            && self.lock_referenced(outgoing, values).await?
        {
            return Ok(());
        }
        Err(self.still_referenced(parent, incoming, values))
    }

    fn still_referenced(&self, parent: &Prepared, incoming: &Incoming, values: &[Datum]) -> Error {
        let (key, child) = (&incoming.key, &incoming.child);
        violations::still_referenced(parent, key, child, values, self.ctx)
    }

    /// The rows that refer to these values now, whatever the transaction's snapshot: the lock on the row that they refer
    /// to keeps others from joining them. Acting on one that the snapshot does not have is 40001.
    async fn children(&mut self, incoming: &Incoming, values: &[Datum]) -> Result<Vec<Key>> {
        let path = &incoming.path;
        let newest = match self.txn.isolation() {
            // The statement's end has taken a new snapshot.
            Isolation::ReadCommitted => None,
            Isolation::RepeatableRead | Isolation::Serializable => {
                Some(self.newest_view(&incoming.child).await?)
            }
        };
        let mut reader = match &newest {
            Some(view) => Reader::View(view),
            None => Reader::Transaction(self.txn),
        };
        self.ctx.note_scan(path);
        let mut cursor = path.open(values, self.ctx, None)?;
        let mut keys = Vec::new();
        while let Some((key, value)) = cursor.next(&mut reader).await? {
            self.ctx.pace().await?;
            if crate::direct::query::matches(path, &value, values, self.ctx)? {
                keys.push(key);
            }
        }
        Ok(keys)
    }

    /// What is committed in the table by now, with the transaction's own writes.
    async fn newest_view(&self, table: &Table) -> Result<ReadView> {
        self.newest_view_of(&[span_of(&table_prefix(table.data_id))])
            .await
    }

    /// The same for some spans.
    async fn newest_view_of(&self, spans: &[txn::kv::Span]) -> Result<ReadView> {
        let shards = Arc::clone(&self.ctx.view.shards);
        let at = shards.read_timestamp(ReadScope::Spans(spans)).await?;
        Ok(ReadView {
            shards,
            at,
            overlay: self.txn.overlay(),
            reads: None,
            // The transaction's own snapshot is older.
            guard: None,
        })
    }

    /// Returns whether one was gone when its lock was granted.
    async fn act_on_children(
        &mut self,
        child: &Arc<Prepared>,
        incoming: &Incoming,
        action: ReferentialAction,
        values: &[Datum],
        new_parent: Option<&Row>,
        keys: Vec<Key>,
    ) -> Result<bool> {
        let mut is_gone = false;
        let _actor = self.ctx.call_as(Actor::Role(child.table.owner));
        let deletes = action == ReferentialAction::Cascade && new_parent.is_none();
        let mode = match deletes {
            true => LockMode::Exclusive,
            false => child.lock_mode(&incoming.key.columns),
        };
        if !child.triggers.is_empty() {
            let event = if deletes {
                Event::Delete
            } else {
                Event::Update
            };
            Box::pin(self.begin_event(child, event, &incoming.key.columns)).await?;
        }
        for key in keys {
            self.ctx.pace().await?;
            let policy = self.ctx.wait_policy();
            let locked = self.txn.lock_row(&key, mode, policy).await?;
            is_gone |= locked == LockedRow::Changed(None);
            let Some(value) = found(locked) else {
                continue;
            };
            if !crate::direct::query::matches(&incoming.path, &value, values, self.ctx)? {
                self.txn.let_go(&key);
                continue;
            }
            let old = child.codec.decode_whole_row(&value)?;
            if deletes {
                if self.before_row(child, Some((&key, &old)), None).await? {
                    self.delete(child, &key, old).await?;
                }
                continue;
            }
            let mut new = old.clone();
            for (number, position) in incoming.key.columns.iter().enumerate() {
                new[*position] = match (action, new_parent) {
                    (ReferentialAction::Cascade, Some(parent)) => {
                        parent[incoming.key.referenced_columns[number]].clone()
                    }
                    (ReferentialAction::SetDefault, _) => {
                        child.default_value(*position, self.ctx).await?
                    }
                    _ => Datum::Null,
                };
            }
            if self
                .before_row(child, Some((&key, &old)), Some(&mut new))
                .await?
            {
                self.update(child, &key, &old, new).await?;
            }
        }
        Ok(is_gone)
    }
}

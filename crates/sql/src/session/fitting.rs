//! Whether a plan fits its statement's snapshot.
//!
//! Readers do not hold definitions up. So a transaction that keeps one snapshot may meet a table that is not what it was then.
//! Unless a `snapshot_catalog` helps, it gets 40001 wherever the answer would not be that of the snapshot.

use super::Session;
use super::prepared::{Plan, Prepared};
use crate::catalog::descriptor::{Column, Descriptor, Index, ObjectId, Table};
use crate::catalog::{Catalog, Relation, store};
use crate::table_codec::table_lock_key;
use std::sync::Arc;
use txn::history::HistoryRequest;
use txn::kv::{Isolation, LockMode, ReadScope, Span};
use types::key::table_prefix;
use types::row::same_storage;
use types::{Result, SqlType, Timestamp};

impl Session {
    /// `false`: the statement has a newer snapshot or another catalog now. An error if it can have neither.
    pub(super) async fn fits_snapshot(&mut self, prepared: &Prepared) -> Result<bool> {
        if self.temporary.is_some() {
            self.note_temporary_tables(prepared);
        }
        self.note_definitions(prepared)?;
        let snapshot = self.active_mut()?.txn.read_timestamp()?;
        if prepared.catalog().newest() > snapshot && !self.active_mut()?.has_whole_snapshot() {
            if self.restart_statement(prepared).await? {
                return Ok(false);
            }
            let tables = Box::pin(self.with_new_indexes(prepared, snapshot)).await?;
            if !tables.is_empty() {
                return self.hide_indexes(tables, snapshot).map(|()| false);
            }
        }
        let active = self.active_mut()?;
        if active.txn.isolation() != Isolation::ReadCommitted {
            if active.first_catalog.is_none() {
                self.active_mut()?.first_catalog = Some(self.newest_catalog_of(prepared));
            }
            if self.working_catalog().is_some() {
                Box::pin(self.require_own_indexes_fit(prepared, snapshot)).await?;
            }
        }
        prepared.check_populated().map(|()| true)
    }

    /// That of the plan may lack definitions that are older than the snapshot.
    fn newest_catalog_of(&self, prepared: &Prepared) -> Arc<Catalog> {
        let now = self.catalog();
        match prepared.holds(self.basis_with(&now), &now) {
            true => now,
            false => Arc::clone(&prepared.catalog),
        }
    }

    /// Looks at what others have defined since the snapshot: an index has no entries in it, a rewritten table no rows.
    /// Returns the tables that have got indexes, with those marked as not valid.
    async fn with_new_indexes(
        &mut self,
        prepared: &Prepared,
        snapshot: Timestamp,
    ) -> Result<Vec<Table>> {
        let mut tables = Vec::new();
        let active = self.active_mut()?;
        let has_defined = active.working.is_some();
        let is_query =
            matches!(&prepared.plan, Plan::Query { analyzed, .. } if analyzed.locking.is_empty());
        let only_reads = is_query || active.txn.was_begun_read_only();
        let first = active.first_catalog.clone();
        let own = active.working.iter().flat_map(|it| it.changes.keys());
        let own = Vec::from_iter(own.copied());
        let shards = self.instance.coordinator.shards();
        let committed = self.instance.catalog.current();
        for (oid, _) in prepared.tables() {
            // What the transaction has changed itself, it sees. What others did to the table came before its lock.
            let catalog = match own.contains(&oid) {
                true => &*committed,
                false => prepared.catalog(),
            };
            let Some(table) = catalog.table(oid) else {
                continue;
            };
            if (first.as_ref()).is_some_and(|first| means_other_rows(first, catalog, table, &own)) {
                return Err(self.defined_since(&table.name));
            }
            // A table that was not there yet has no rows for this snapshot.
            if let Some(Descriptor::Table(before)) = store::read(shards, oid, snapshot).await?
                && before.version != table.version
            {
                let is_retyped = has_other_storage(&before, table);
                let mut table = Table::clone(table);
                let new = Vec::from_iter(table.indexes.iter_mut().filter(|it| is_new(&before, it)));
                // After a query that does without them, the transaction fails if it writes (`admit_writes`).
                let is_needed =
                    |it: &&mut Index| has_defined || !only_reads && is_of_constraint(it);
                if before.data_id != table.data_id
                    || before.primary_key.is_some() != table.primary_key.is_some()
                    || new.iter().any(is_needed)
                    || is_retyped
                {
                    return Err(self.defined_since(&table.name));
                }
                if !new.is_empty() {
                    new.into_iter().for_each(|it| it.valid = false);
                    tables.push(table);
                }
            }
        }
        Ok(tables)
    }

    /// An index that the transaction has built has the newest rows. Those are the snapshot's only if others have not written the table since.
    async fn require_own_indexes_fit(
        &mut self,
        prepared: &Prepared,
        snapshot: Timestamp,
    ) -> Result<()> {
        let shards = Arc::clone(self.instance.coordinator.shards());
        let committed = self.instance.catalog.current();
        for (oid, _) in prepared.tables() {
            let (Some(working), Some(before), Some(table)) = (
                &mut self.active_mut()?.working,
                committed.table(oid),
                prepared.catalog().table(oid),
            ) else {
                continue;
            };
            let is_rewritten = before.data_id != table.data_id
                && before.primary_key.is_some() == table.primary_key.is_some();
            if !working.changes.contains_key(&oid)
                || working.unwritten.contains(&oid)
                || is_rewritten
                || !has_new_keys(before, table)
            {
                continue;
            }
            let spans = [store::span_of(&table_prefix(before.data_id))];
            let now = shards.read_timestamp(ReadScope::Spans(&spans)).await?;
            let mut request = HistoryRequest::new(spans.into(), snapshot, now.max(snapshot));
            request.newest_suffices = true;
            loop {
                let page = shards.history(&request).await?;
                match page.resume {
                    _ if !page.changes.is_empty() => return Err(self.defined_since(&table.name)),
                    Some(resume) => request.resume(resume),
                    None => break,
                }
            }
            working.unwritten.insert(oid);
        }
        Ok(())
    }

    /// SERIALIZABLE validates the keys that were read, and a definition may move a table's rows or entries to others. So it counts
    /// as read, too, unless a lock keeps it as it is until the end. None keeps a table from getting partitions.
    fn note_definitions(&mut self, prepared: &Prepared) -> Result<()> {
        let active = self.active_mut()?;
        if !active.txn.notes_reads() {
            return Ok(());
        }
        let catalog = prepared.catalog();
        let mut tables = Vec::from_iter(prepared.tables().into_iter().map(|(oid, _)| oid));
        // A plan does not name the levels between a partitioned table and its leaves.
        let roots = tables.iter().filter_map(|oid| catalog.table(*oid));
        let below = (roots.filter(|it| it.partitioning.is_some()))
            .flat_map(|root| catalog.with_descendants(root).split_off(1));
        let between = Vec::from_iter(below.filter(|it| it.partitioning.is_some()));
        tables.extend(between.iter().map(|it| it.oid));
        if !active.has_savepoints() {
            let only_adds =
                matches!(&prepared.plan, Plan::Change(it) if it.is_insert() && it.runs_no_query());
            tables.retain(|oid| {
                !only_adds
                    && catalog
                        .table(*oid)
                        .is_some_and(|it| it.partitioning.is_some())
                    || !active.txn.holds(&table_lock_key(*oid), LockMode::KeyShare)
            });
        }
        let spans = (tables.into_iter()).map(|oid| Span::of_key(&store::descriptor_key(oid)));
        active.txn.note_reads(spans.collect())
    }
}

/// Whether the table has got a way to its rows that says nothing of older ones. A primary key may come without a move of the rows.
fn has_new_keys(before: &Table, table: &Table) -> bool {
    before.primary_key.is_some() != table.primary_key.is_some()
        || table.indexes.iter().any(|it| is_new(before, it))
}

/// Whether the bytes of older rows would be misread. An empty table gets other types where it is, and may have had rows before.
fn has_other_storage(before: &Table, table: &Table) -> bool {
    let [old, new] = [before, table].map(|it| it.columns.iter().filter(|it| !it.is_xmin));
    old.zip(new).any(|(old, new)| {
        let (old, new) = (&old.sql_type, &new.sql_type);
        // A type that has got labels or attributes reads its older values.
        (old.oid() != new.oid() || matches!(old, SqlType::Numeric(_))) && !same_storage(old, new)
    })
}

/// Whether a writer needs it.
pub(super) fn is_of_constraint(index: &Index) -> bool {
    index.unique || index.constraint_oid.is_some()
}

/// Whether plans read an index that the table did not have, or not with all its entries.
fn is_new(before: &Table, index: &Index) -> bool {
    let is_known = (before.indexes.iter()).any(|it| it.is_usable() && it.id == index.id);
    // A search itself sees to it that its snapshot has the entries of an index that a job has built.
    let is_dated = index.vector().is_some_and(|it| it.complete_since.is_some());
    index.is_usable() && !is_known && !is_dated
}

/// Whether a statement that has read this table with the catalog `first` would read something else with `now`: its name or that of a
/// column has gone to another one, or a table below it has left. `own`: what the transaction has changed itself.
fn means_other_rows(first: &Catalog, now: &Catalog, table: &Arc<Table>, own: &[ObjectId]) -> bool {
    if let Some(Relation::Table(named)) = first.relation_in(table.schema, &table.name)
        && named.oid != table.oid
        && !own.contains(&named.oid)
    {
        return true;
    }
    let Some(before) = first.table(table.oid).filter(|_| !own.contains(&table.oid)) else {
        return false;
    };
    let has_moved = |(position, column): (usize, &Column)| {
        (table.column_position(&column.name)).is_some_and(|now| now != position)
    };
    let mut below = Vec::from_iter(now.with_descendants(table).iter().map(|it| it.oid));
    below.sort_unstable();
    let has_left =
        |it: &Arc<Table>| below.binary_search(&it.oid).is_err() && !own.contains(&it.oid);
    before.live_columns().any(has_moved) || first.with_descendants(before).iter().any(has_left)
}

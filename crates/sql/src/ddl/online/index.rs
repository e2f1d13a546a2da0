//! The steps in which an index gets its entries.

use super::super::DdlContext;
use super::super::context::gone;
use super::super::new_rows::NewRows;
use super::super::rows::{self, IndexExpressions};
use super::reading::{hold, left_of, try_lock};
use crate::catalog::descriptor::{IndexKey, IndexKind, ObjectId, Table};
use crate::dml::violations::duplicate;
use crate::dml::writer::found;
use crate::jobs::work::{
    BuildPhase, Change, IndexBuild, LockedRead, OldEntries, StoredKey, TableCopy, Work,
};
use crate::table_codec::{Access, IndexEntryKey, TableCodec, prefix_span};
use futures::future::try_join_all;
use std::sync::Arc;
use txn::LockedRow;
use txn::kv::{Key, LockMode, ReadScope, WaitPolicy};
use types::{Datum, Error, Result, Row, SqlState, key};

/// Old entries that one step deletes.
const DELETED_ENTRIES: usize = 1000;

pub(super) fn place_of(table: &Table, index: ObjectId) -> Result<usize> {
    let found = table.indexes.iter().position(|known| known.oid == index);
    found.ok_or_else(|| {
        Error::new(
            SqlState::UNDEFINED_OBJECT,
            format!("the index of table \"{}\" was dropped", table.name),
        )
    })
}

/// One step. Returns what is left to do.
pub(super) async fn step(d: &mut DdlContext<'_>, mut build: IndexBuild) -> Result<Option<Work>> {
    match build.phase {
        BuildPhase::Training => {
            super::vectors::train(d, &mut build).await?;
            build.phase = BuildPhase::Joining;
        }
        BuildPhase::Joining => {
            super::vectors::join(d, &build).await?;
            build.phase = BuildPhase::Entries;
        }
        BuildPhase::Entries => {
            let table = hold(d, build.table).await?;
            if build.is_superseded(&table) {
                return Ok(None);
            }
            let at = place_of(&table, build.index)?;
            if add_entries(d, &table, at, &mut build).await? {
                build.phase = match table.indexes[at].is_searched() {
                    true => BuildPhase::Writers,
                    false => BuildPhase::Definition,
                };
            }
        }
        BuildPhase::Writers => {
            d.lock_table(build.table).await?;
            build.phase = BuildPhase::Duplicates;
        }
        BuildPhase::Duplicates => {
            let table = hold(d, build.table).await?;
            let at = place_of(&table, build.index)?;
            rows::refuse_same_keys(d, &table, at).await?;
            build.phase = BuildPhase::Definition;
        }
        BuildPhase::Definition => {
            super::vectors::keep_writers_out(d, &build).await?;
            let table = d.lock_definition(build.table).await?;
            let table = table.ok_or_else(|| gone(build.table))?;
            if build.is_superseded(&table) {
                return Ok(None);
            }
            let at = place_of(&table, build.index)?;
            if table.data_id == build.rows.read.data_id {
                let mut table = (*table).clone();
                table.indexes[at].valid = true;
                super::vectors::complete(d, &mut table, at).await?;
                d.put_table(table)?;
                let (table, index) = (build.table, build.index);
                let copy = build.primary_key.map(|constraint| {
                    let change = Change::PrimaryKey { index, constraint };
                    Work::Copy(TableCopy::new(table, change))
                });
                return Ok(copy);
            }
            // The rows have got another place since, and the index is as good as new.
            build.phase = BuildPhase::Entries;
        }
    }
    Ok(Some(Work::Index(build)))
}

/// Writes entries for the next rows. `true`: there are no more.
async fn add_entries(
    d: &mut DdlContext<'_>,
    table: &Arc<Table>,
    at: usize,
    build: &mut IndexBuild,
) -> Result<bool> {
    let codec = TableCodec::new(Arc::clone(table))?;
    let index = &table.indexes[at];
    let expressions = IndexExpressions::new(d, table, index)?;
    if index.kind == IndexKind::Inverted {
        let read = &mut build.rows.read;
        super::super::inverted::add_segment(d, &codec, at, &expressions, read).await?;
        return Ok(read.is_over);
    }
    let is_scattered = codec.is_scattered(Access::Secondary(at));
    let progress = &mut build.rows;
    // The first step takes locks, and may meet writers before any work is in vain. A primary key has
    // had its quick way.
    let has_begun = progress.read.data_id == table.data_id;
    if has_begun
        && progress.locking_steps == 0
        && progress.late.is_empty()
        && build.primary_key.is_none()
        && !is_scattered
    {
        super::bulk::add_entries(d, &codec, at, &expressions, progress).await?;
        return Ok(progress.is_over());
    }
    progress.locking_steps = progress.locking_steps.saturating_sub(1);
    let Some(rows) = build.rows.rows(d, &codec).await? else {
        return Ok(true);
    };
    let mut entries = Vec::with_capacity(rows.len());
    for (key, row) in &rows {
        d.statement.pace().await?;
        if let Some(values) = expressions.settled_values(index, row, d.statement).await? {
            if build.primary_key.is_some() {
                refuse_nulls(table, at, &values)?;
            }
            if !index.is_ordered() {
                for (key, value) in codec.index_entries(at, &values, key)? {
                    d.txn.put(key, value)?;
                }
                continue;
            }
            entries.push((key, codec.index_key(at, &values, key), values));
        }
    }
    if is_scattered {
        entries = claim_elsewhere(d, &codec, at, entries, &mut build.rows).await?;
    }
    let mut new = NewRows::with_capacity(entries.len());
    let mut indexed = Vec::with_capacity(entries.len());
    for (number, (key, entry, values)) in entries.iter().enumerate() {
        let suffix = codec.row_suffix(key);
        if entry.unique {
            let next = entries[number..]
                .iter()
                .filter(|(_, entry, _)| entry.unique);
            let next = next.map(|(_, entry, _)| Key::copy_from_slice(&entry.key));
            match try_lock(d, next, LockMode::Exclusive).await? {
                None => {
                    build.rows.put_off(key, &entry.key);
                    continue;
                }
                // The row was changed since it was read, or the step is done again.
                Some(Some(row)) if row[..] == *suffix => continue,
                Some(Some(_)) => return Err(duplicate(table, Some(index), values, d.statement)),
                Some(None) => {}
            }
        }
        new.add(&entry.key, entry.unique, |out| {
            out.extend_from_slice(suffix);
            Ok(())
        })?;
        indexed.push(values);
    }
    match new.put(d.txn, &codec, Access::Secondary(at))? {
        Some(number) => Err(duplicate(table, Some(index), indexed[number], d.statement)),
        None => Ok(false),
    }
}

/// A row's key, its entry, and the values in that.
type Entry<'k> = (&'k Key, IndexEntryKey, Row);

/// Locks the places that the entries of a scattered key have in other regions, all at once. Returns those for which all are free;
/// the rows of the others come later.
async fn claim_elsewhere<'k>(
    d: &mut DdlContext<'_>,
    codec: &TableCodec,
    at: usize,
    entries: Vec<Entry<'k>>,
    rows: &mut LockedRead,
) -> Result<Vec<Entry<'k>>> {
    let others = |(_, entry, _): &Entry<'_>| match entry.unique {
        true => codec.places_like(&entry.key)[1..].to_vec(),
        false => Vec::new(),
    };
    let (mode, policy) = (LockMode::Exclusive, WaitPolicy::SkipLocked);
    let places = entries.iter().flat_map(others);
    let asked = places.map(|place| d.txn.lock_and_get(&place, mode, policy));
    let mut answers = try_join_all(asked.collect::<Vec<_>>()).await?.into_iter();
    let mut claimed = Vec::with_capacity(entries.len());
    for entry in entries {
        let mut locked = None;
        for (place, answer) in others(&entry).into_iter().zip(&mut answers) {
            if answer == LockedRow::Skipped {
                locked = Some(place);
            } else if found(answer).is_some() {
                let table = codec.table();
                return Err(duplicate(
                    table,
                    Some(&table.indexes[at]),
                    &entry.2,
                    d.statement,
                ));
            }
        }
        match locked {
            Some(place) => rows.put_off(entry.0, &place),
            None => claimed.push(entry),
        }
    }
    Ok(claimed)
}

fn refuse_nulls(table: &Table, at: usize, values: &[Datum]) -> Result<()> {
    let columns = table.indexes[at].columns.iter().zip(values);
    for (column, _) in columns.filter(|(_, value)| value.is_null()) {
        if let IndexKey::Column(position) = column.key {
            return Err(rows::contains_nulls(table, position));
        }
    }
    Ok(())
}

/// Deletes some of the entries of an index that is gone. `true`: there are no more.
pub(super) async fn delete_entries(
    d: &mut DdlContext<'_>,
    entries: &mut OldEntries,
) -> Result<bool> {
    if let Some(table) = entries.writers_of.take() {
        if d.catalog.table(table).is_some() {
            d.lock_table(table).await?;
        }
        return Ok(false);
    }
    let (table, index) = (entries.data_id, entries.index_id);
    let in_bucket = |bucket| prefix_span(&key::bucket_index_prefix(table, bucket, index));
    // Keys with buckets come before those without.
    let spans = (0..entries.buckets).map(in_bucket);
    let beside = std::iter::once_with(|| prefix_span(&key::index_prefix(table, index)));
    let Some(span) = left_of(spans.chain(beside), entries.next.as_ref()) else {
        return Ok(true);
    };
    let end = span.end.clone();
    let scope = ReadScope::Spans(std::slice::from_ref(&span));
    let view = d.newest_view_in(scope).await?;
    let page = view
        .scan(span, false, DELETED_ENTRIES, rows::PAGE_BYTES)
        .await?;
    entries.next = Some(StoredKey(page.resume.unwrap_or(end)));
    for (key, _, _) in page.rows {
        d.txn.delete(key)?;
    }
    Ok(false)
}

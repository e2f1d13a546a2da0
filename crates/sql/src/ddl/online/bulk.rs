//! The quick ways to an index and to a primary key, for rows that are not written meanwhile, as after a load or in a restore.
//!
//! # An index
//! A step reads rows at a snapshot and locks none. It commits only if none of them has changed since, as a SERIALIZABLE transaction
//! does; a change that commits later finds the entry. Unique entries are locked as ever, a batch at a time. Where anything is in the way,
//! some steps take the way with locks. Rows behind the last one that the table had are left to their writers, so inserts there disturb no step.
//!
//! # A primary key
//! The rows are copied to the successor at once, many MiB in a step, without a lock on any of them and without the unique
//! index that the other way begins with. Writers are not kept waiting: each leaves a mark in the successor (`dml::successor`).
//! The last step has the table's lock, so if it finds no mark, all steps have read the same rows. A mark, a NULL or a key that
//! comes twice ends the attempt; the job then takes the other way, which also words the error.
//!
//! A load may have given the rows their keys already (`dml::writer::load_keys`). Then the steps only read, and the table stays where it is.
//! If that load is known to be all that was ever written, they read only the last row.

use super::super::DdlContext;
use super::super::rows::{IndexExpressions, PAGE_BYTES};
use crate::catalog::ids::is_below_row_ids;
use crate::context::ReadView;
use crate::dml::{Load, Successor};
use crate::jobs::work::{LockedRead, TableRead};
use crate::table_codec::{Access, TableCodec};
use txn::FreshBuilder;
use txn::kv::{Key, Span};
use types::{Datum, Result};

/// A batch ends after so many bytes of keys and values, or so many keys.
const BATCH_BYTES: usize = 2 << 20;
const BATCH_KEYS: usize = 32 << 10;
/// Of rows that a step only reads: some tenths of a second, for which a definition may have to wait.
const READ_STEP_BYTES: u64 = 32 << 20;
/// Rows that are read, or keys that are asked for, at a time.
const PAGE_ROWS: usize = 2048;

pub(super) async fn is_vacant(view: &ReadView, span: Span) -> Result<bool> {
    Ok(view.scan(span, false, 1, PAGE_BYTES).await?.rows.is_empty())
}

/// Writes the entries of an index for the next rows, or for those before a batch with a key that may be taken.
pub(super) async fn add_entries(
    d: &mut DdlContext<'_>,
    codec: &TableCodec,
    at: usize,
    expressions: &IndexExpressions,
    rows: &mut LockedRead,
) -> Result<()> {
    let (index, view) = (
        &codec.table().indexes[at],
        d.newest_view_of(codec.table()).await?,
    );
    let from = position(&rows.read);
    let batches = match index.unique {
        true => rows.next_bulk_step(),
        false => rows.next_quiet_step(),
    };
    let end_bytes = rows.read.bytes + (batches * BATCH_BYTES) as u64;
    let columns = expressions.columns(index);
    let mut row = Vec::new();
    while !rows.read.is_over && rows.read.bytes < end_bytes {
        let (mut read, mut entries) = (rows.read.clone(), FreshBuilder::default());
        // By its entries: a transaction keeps only a few batches apart that overlap.
        while !read.is_over && read.bytes < end_bytes && entries.bytes().len() < BATCH_BYTES {
            for (key, stored) in read.old_rows(d, codec, &view, PAGE_ROWS).await? {
                d.statement.pace().await?;
                codec.decode_into(&mut row, &stored, &columns)?;
                let Some(values) = expressions.settled_values(index, &row, d.statement).await?
                else {
                    continue;
                };
                if !index.is_ordered() {
                    for (key, value) in codec.index_entries(at, &values, &key)? {
                        entries.bytes().extend_from_slice(&key);
                        entries.end_with(&value);
                    }
                    continue;
                }
                let entry = codec.index_key(at, &values, &key);
                entries.bytes().extend_from_slice(&entry.key);
                entries.end_with(codec.row_suffix(&key));
            }
        }
        let is_written = match entries.finish() {
            Some(entries) if index.unique => {
                view.shards.lock_fresh(d.txn.id(), entries.keys()).await?
                    && d.txn.put_own(entries)?
            }
            // Each holds its row's key.
            Some(entries) => d.txn.put_fresh(entries).map(|()| true)?,
            None => false,
        };
        if !is_written {
            rows.disturb();
            break;
        }
        rows.read = read;
    }
    let to = position(&rows.read);
    let read = codec.spans(Access::Primary).into_iter().map(|span| Span {
        start: span.start.max(from.clone()),
        end: span.end.min(to.clone()),
    });
    d.txn.require_unchanged(read, view.at);
    Ok(())
}

/// The first key that has not been read.
fn position(read: &TableRead) -> Key {
    read.next.clone().map(|next| next.0).unwrap_or_default()
}

/// Whether the next rows have the keys that `keyed` gives them, but for its data id. Those are all different, and none is of a NULL.
pub(super) async fn are_in_place(
    d: &DdlContext<'_>,
    codec: &TableCodec,
    keyed: &TableCodec,
    read: &mut TableRead,
) -> Result<bool> {
    let (Some(primary), [rows]) = (
        &keyed.table().primary_key,
        &codec.spans(Access::Primary)[..],
    ) else {
        return Ok(false);
    };
    let (mut row, mut wanted) = (Vec::new(), Vec::new());
    let mut is_in_place = |key: &[u8], stored: &[u8]| -> Result<bool> {
        codec.decode_into(&mut row, stored, &primary.columns)?;
        wanted.clear();
        keyed.put_row_key(&row, &mut wanted);
        Ok(wanted[size_of::<u32>()..] == key[size_of::<u32>()..])
    };
    let view = d.newest_view_of(codec.table()).await?;
    // Rows that came after the load lie at the end.
    if read.begin(codec.table())
        && let [(key, stored, at)] = &view.scan(rows.clone(), true, 1, PAGE_BYTES).await?.rows[..]
    {
        if !is_in_place(key, stored)? {
            return Ok(false);
        }
        let (last, loads) = (codec.view(stored)?, &d.statement.row_ids.loads);
        if let [position] = primary.columns[..]
            && let writer = last.writer()
            && loads.of(codec.table().data_id) == Some(Load { writer, position })
            && is_below_row_ids(&codec.column(&last, position)?)
            && view.shards.is_unchanged(rows, *at, view.at).await
        {
            read.is_over = true;
        }
    }
    let end = read.bytes + READ_STEP_BYTES;
    while !read.is_over && read.bytes < end {
        for (key, stored) in read.page(d, codec, &view, PAGE_ROWS).await? {
            if !is_in_place(&key, &stored)? {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

/// Copies the next rows. `false`: they cannot have this primary key.
pub(super) async fn copy(
    d: &mut DdlContext<'_>,
    codec: &TableCodec,
    successor: &Successor,
    expressions: &[IndexExpressions],
    rows: &mut LockedRead,
) -> Result<bool> {
    let (batches, read) = (rows.next_bulk_step(), &mut rows.read);
    let view = d.newest_view_of(codec.table()).await?;
    read.begin(codec.table());
    for _ in 0..batches {
        if !read.is_over && !copy_batch(d, &view, codec, successor, expressions, read).await? {
            return Ok(false);
        }
    }
    Ok(true)
}

async fn copy_batch(
    d: &mut DdlContext<'_>,
    view: &ReadView,
    codec: &TableCodec,
    successor: &Successor,
    expressions: &[IndexExpressions],
    read: &mut TableRead,
) -> Result<bool> {
    let (table, next) = (codec.table(), successor.codec.table());
    let key_columns = next
        .primary_key
        .as_ref()
        .map_or(&[][..], |key| &key.columns);
    let xid = d.xid();
    // Then a row keeps its bytes, and only its key is decoded.
    let is_plain =
        next.indexes.is_empty() && table.columns.iter().all(|column| column.missing.is_none());
    let mut rows = FreshBuilder::with_capacity(BATCH_KEYS, BATCH_BYTES + BATCH_BYTES / 8);
    let mut entries = FreshBuilder::default();
    let (mut row, mut count) = (vec![Datum::Null; table.columns.len()], 0);
    while !read.is_over
        && count < BATCH_KEYS
        && rows.bytes().len() + entries.bytes().len() < BATCH_BYTES
    {
        for (_, stored) in read.page(d, codec, view, PAGE_ROWS).await? {
            count += 1 + next.indexes.len();
            let columns = codec.view(&stored)?;
            for position in key_columns {
                row[*position] = codec.column(&columns, *position)?;
                if row[*position].is_null() {
                    return Ok(false);
                }
            }
            if is_plain {
                successor.codec.put_row_key(&row, rows.bytes());
                rows.end_with(&stored);
                continue;
            }
            d.statement.pace().await?;
            let row = codec.decode_whole_row(&stored)?;
            let made = crate::waiting::settled(d.statement, |ctx| {
                successor.entries(&row, xid, |at| {
                    expressions[at].values(&table.indexes[at], &row, ctx)
                })
            });
            // The row comes last.
            for (number, (key, value)) in made.await?.iter().rev().enumerate() {
                let batch = if number == 0 { &mut rows } else { &mut entries };
                batch.bytes().extend_from_slice(key);
                batch.end_with(value);
            }
        }
    }
    let (Some(rows), Some(entries)) = (rows.finish(), entries.finish()) else {
        return Ok(false);
    };
    Ok(are_free(d, view, rows.keys()).await? && d.txn.put_own(rows)? && d.txn.put_own(entries)?)
}

/// Whether earlier steps have written none of these keys, which ascend.
async fn are_free(d: &DdlContext<'_>, view: &ReadView, keys: &[Key]) -> Result<bool> {
    let (Some(first), Some(last)) = (keys.first(), keys.last()) else {
        return Ok(true);
    };
    let (start, end) = (first.clone(), [&last[..], b"\0"].concat().into());
    if is_vacant(view, Span { start, end }).await? {
        return Ok(true);
    }
    for keys in keys.chunks(PAGE_ROWS) {
        d.statement.pause().await?;
        // For its answer, which takes one exchange. The locks go with the table's.
        if view.shards.lock_fresh(d.txn.id(), &keys.into()).await? {
            continue;
        }
        for key in keys {
            if view.get(key).await?.is_some() {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

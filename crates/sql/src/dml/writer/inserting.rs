//! New rows: one by one, or many at once where nothing is in the way of any.

use super::ahead::ROWS_AHEAD;
use super::entries::ordered_indexes;
use super::regions::Origin;
use super::{LoadKeys, Writer, regions};
use crate::access::policy::Rows;
use crate::dml::prepared::Prepared;
use crate::monitor::Use;
use crate::table_codec::{Access, TableCodec};
use txn::kv::Key;
use txn::{FreshBuilder, FreshRows};
use types::{Datum, Result, Row};

/// Rows from which on a batch pays: its set-up costs as much as a few rows.
const FRESH_ROWS_MIN: usize = 16;
/// A usual row with its key, in bytes, for the first guess of a batch's size.
const FRESH_ROW_BYTES: usize = 128;

/// What the keys of a batch of new rows are made of.
#[derive(Clone, Copy)]
enum RowKeys {
    Primary,
    /// Row ids, from this one on.
    Ids(i64),
    /// See [`LoadKeys`].
    Column(usize),
}

impl RowKeys {
    /// Appends that of the batch's row with this number.
    fn put(self, codec: &TableCodec, row: &[Datum], number: i64, out: &mut Vec<u8>) {
        match self {
            RowKeys::Primary => codec.put_row_key(row, out),
            RowKeys::Ids(first) => codec.put_hidden_key(row, &Datum::Int8(first + number), out),
            RowKeys::Column(position) => codec.put_hidden_key(row, &row[position], out),
        }
    }
}

impl Writer<'_> {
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
        if self.has_calls_to_settle(prepared) {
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
        let value = prepared.codec.encode_row(&row, self.xid())?;
        prepared.codec.set_xmin(&mut row, self.xid());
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
        let checks = self.pending.len();
        self.queue_children(prepared, None, &row, &key);
        if !self.events.is_empty() {
            Box::pin(self.after_checks(checks, prepared, None, Some(&row))).await?;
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
        if rows.is_empty() {
            return Ok(rows);
        }
        if prepared.remote.is_some() {
            return Box::pin(self.insert_foreign(prepared, rows, false)).await;
        }
        // Rows that are inserted one by one get row ids, and so do all after them.
        let load = std::mem::take(&mut self.load_keys);
        let mut indexes = prepared.table.indexes.iter();
        let is_searched = indexes.any(|index| index.is_searched());
        if (rows.len() >= FRESH_ROWS_MIN || matches!(load, LoadKeys::Column { .. }))
            && !is_searched
            && self.guard.is_none()
            && !prepared.waits
            && self.events.is_empty()
            && prepared.successor.is_none()
            && prepared.states.is_none()
            && prepared.routing.is_none()
            && !self.must_claim_any(prepared)
            && self.txn.takes_fresh()
            && self.insert_fresh(prepared, &mut rows, load).await?
        {
            return Ok(rows);
        }
        for number in 0..rows.len() {
            self.ctx.pace().await?;
            if prepared.table.is_by_row() {
                if number.is_multiple_of(regions::CLAIMS_AHEAD) && rows.len() > 1 {
                    Box::pin(self.claim_ahead(prepared, &rows[number..])).await?;
                }
            } else if number.is_multiple_of(ROWS_AHEAD)
                && rows.len() > 1
                && self.is_far(&prepared.table)
            {
                Box::pin(self.lock_inserts_ahead(prepared, &rows[number..])).await?;
            }
            let row = std::mem::take(&mut rows[number]);
            let inserted = self.insert(prepared, row).await;
            rows[number] = inserted.inspect_err(|_| self.failed_row = Some(number))?.1;
        }
        Ok(rows)
    }

    /// Inserts all rows at once if nothing is in the way of any. Else, or if there is anything wrong
    /// with one of them, changes nothing and returns `false`: inserted one by one, the first that
    /// fails is the one whose error the client gets.
    async fn insert_fresh(
        &mut self,
        prepared: &Prepared,
        rows: &mut [Row],
        mut load: LoadKeys,
    ) -> Result<bool> {
        let mut keys = RowKeys::Primary;
        if !prepared.codec.has_primary_key() {
            load = Box::pin(self.keys_of_load(load, prepared, rows)).await?;
            let least = prepared.codec.table().first_row_id;
            keys = match load {
                LoadKeys::Column { position, .. } => RowKeys::Column(position),
                _ => RowKeys::Ids(self.ctx.row_ids.take_from(least, rows.len()).await?),
            };
        }
        let Some(batches) = self.fresh_batches(prepared, rows, keys) else {
            return Ok(false);
        };
        let (batches, unique): (Vec<FreshRows>, Vec<bool>) = batches.into_iter().unzip();
        if !self.txn.lock_fresh(&batches, &unique).await? {
            return Ok(false);
        }
        if let (RowKeys::Column(_), Some(rows)) = (keys, batches.last()) {
            self.ctx.row_ids.loads.sample(prepared.table.data_id, rows);
        }
        for batch in batches {
            self.txn.put_fresh(batch)?;
        }
        self.load_keys = load;
        self.note_rows(prepared, Use::Insert, rows.len());
        if !prepared.outgoing.is_empty() {
            for (row, number) in rows.iter().zip(0..) {
                let mut key = Vec::new();
                keys.put(&prepared.codec, row, number, &mut key);
                self.queue_children(prepared, None, row, &key.into());
            }
            self.settle_early().await?;
        }
        Ok(true)
    }

    /// The entries of each index and, last, the rows, and whether their keys must be locked.
    fn fresh_batches(
        &mut self,
        prepared: &Prepared,
        rows: &mut [Row],
        keys: RowKeys,
    ) -> Option<Vec<(FreshRows, bool)>> {
        let codec = &prepared.codec;
        let mut batches = Vec::with_capacity(1 + prepared.indexes.len());
        let mut batch = FreshBuilder::with_capacity(rows.len(), rows.len() * FRESH_ROW_BYTES);
        for (row, number) in rows.iter_mut().zip(0i64..) {
            prepared.complete(row, self.ctx).ok()?;
            keys.put(codec, row, number, batch.bytes());
            batch.end_key();
            codec.put_row(row, self.xid(), batch.bytes()).ok()?;
            codec.set_xmin(row, self.xid());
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
}

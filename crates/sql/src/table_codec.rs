//! Keys and values of a table's rows and index entries.
//!
//! | entry | key | value |
//! | --- | --- | --- |
//! | row | data id · 1 · primary key columns, or the hidden row id | the whole row, every column by position |
//! | unique index | data id · index id · columns | the row key's part behind its prefix |
//! | other index | data id · index id · columns · the row key's part | the same |
//!
//! Those are the entries of ordered indexes; for other kinds see `entries`.
//!
//! A unique index entry with a NULL in it is keyed like one of a non-unique index (NULLs are
//! distinct), unless the index is `NULLS NOT DISTINCT`. A row's own value always holds its key
//! columns too, so only an index-only scan decodes keys.
//!
//! In a table whose rows are put in buckets (see [`sharding::strategy`]) all of them begin with data id · 0 ·
//! bucket instead of data id, and "the row key's part" is bucket · 1 · primary key columns. An index entry has
//! the bucket of its row, but for a unique index that does not have all columns that decide the bucket: its entries are keyed as
//! if there were no buckets. A scan without the columns that decide the bucket reads one span for each. For tables that are regional by row
//! see `regions`.
//!
//! `char(n)` goes into keys without its trailing blanks, because it compares without them.

mod buckets;
mod entries;
mod key_columns;
mod lock_names;
mod regional_locks;
mod regions;
mod scope;

use crate::catalog::descriptor::{
    Index, IndexColumn, IndexKind, ObjectId, PRIMARY_INDEX_ID, Table,
};
use crate::catalog::locale::TextOrder;
use buckets::{Buckets, Prefix};
use bytes::Bytes;
pub use entries::Entries;
pub use key_columns::KeyColumn;
pub(crate) use key_columns::key_column;
use key_columns::{index_column, stored_column};
pub use lock_names::{Locked, index_of_key, key_values, lock_name, may_read_keys, row_lock_error};
pub use regional_locks::{LockOut, writer_lock_key};
pub use regions::Places;
pub use scope::{spans_of_tables, spans_with_successors};
use smallvec::{SmallVec, smallvec};
use std::ops::Bound;
use std::sync::Arc;
use txn::kv::{Key, Span};
use types::packed::Value;
use types::packed::xid::Xid;
use types::row::{MAX_ROW_BYTES, RowLayout, RowView, put_writer};
use types::{Datum, FormatContext, Result, Row, SqlType, key};

/// Room for a key of a few columns, in bytes.
const KEY_CAPACITY: usize = 32;
/// Beside [`key::TABLE_LOCKS_INDEX_ID`].
const ADVISORY_LOCK_INDEX_ID: u16 = 1;
const LOAD_LOCK_INDEX_ID: u16 = 2;
/// Room for an encoded row, in bytes.
const ROW_CAPACITY: usize = 128;

/// First byte of an encoded column that is a value: see [`types::key`].
const VALUE_TAG: u8 = 0x01;

/// The key in the system shard whose lock stands for the whole table: `KeyShare` to write rows, `Update` for DDL. Writers of a table
/// with regions lock another: see [`writer_lock_key`].
pub fn table_lock_key(table: ObjectId) -> Vec<u8> {
    lock_key(key::TABLE_LOCKS_INDEX_ID, table)
}

/// Its holder may give rows of the table other keys than row ids (`dml::writer::load_keys`). No transaction waits for it.
pub fn load_lock_key(table: ObjectId) -> Vec<u8> {
    lock_key(LOAD_LOCK_INDEX_ID, table)
}

fn lock_key(kind: u16, table: ObjectId) -> Vec<u8> {
    let prefix = key::index_prefix(key::LOCKS_TABLE_ID, kind);
    [&prefix[..], &table.to_be_bytes()].concat()
}

/// The key of an advisory lock: of a bigint, or of two integers, in a database. `None`: one is NULL.
pub fn advisory_lock_key(database: ObjectId, numbers: &[Datum]) -> Option<txn::kv::Key> {
    let mut out = Vec::with_capacity(key::INDEX_PREFIX_LEN + 16);
    out.extend_from_slice(&key::index_prefix(
        key::LOCKS_TABLE_ID,
        ADVISORY_LOCK_INDEX_ID,
    ));
    out.extend_from_slice(&database.to_be_bytes());
    // How many numbers there are keeps the two kinds apart.
    out.push(numbers.len() as u8);
    for number in numbers {
        match number {
            Datum::Int4(number) => out.extend_from_slice(&number.to_be_bytes()),
            Datum::Int8(number) => out.extend_from_slice(&number.to_be_bytes()),
            _ => return None,
        }
    }
    Some(out.into())
}

/// The spans of one question: one, or one for each bucket that may have an answer.
pub type Spans = SmallVec<[Span; 1]>;

/// Which order of keys a scan follows: the primary key's, or an index's by its place in
/// [`Table::indexes`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    Primary,
    Secondary(usize),
}

/// What a table's keys and rows look like, prepared once for each version of its descriptor.
#[derive(Debug)]
pub struct TableCodec {
    table: Arc<Table>,
    layout: RowLayout,
    /// Values of columns that older rows lack.
    missing: Vec<Datum>,
    /// What a row's key has before the part that index entries remember.
    row_prefix: [u8; key::INDEX_PREFIX_LEN],
    buckets: Option<Buckets>,
    /// Empty for a table without primary key.
    primary: Vec<KeyColumn>,
    /// In the order of [`Table::indexes`].
    secondary: Vec<Vec<KeyColumn>>,
    /// Whether they lie beside the buckets.
    beside: Vec<bool>,
    /// The partitions that it stands for, if it stands for more than its table.
    pub(crate) family: std::sync::Weak<crate::pruning::Family>,
}

impl TableCodec {
    pub fn new(table: Arc<Table>) -> Result<TableCodec> {
        let stored = table.columns.iter().filter(|c| !c.is_xmin);
        let types: Vec<SqlType> = stored.map(|c| c.sql_type.clone()).collect();
        let mut missing = Vec::with_capacity(types.len());
        for column in &table.columns {
            missing.push(match &column.missing {
                Some(text) if !column.dropped => {
                    Datum::parse_text(text, &column.sql_type, &FormatContext::default())?
                }
                _ => Datum::Null,
            });
        }
        let primary = match &table.primary_key {
            Some(primary) => primary
                .columns
                .iter()
                .map(|position| key_column(&table, *position))
                .collect::<Result<_>>()?,
            None => Vec::new(),
        };
        let secondary = table
            .indexes
            .iter()
            .map(|index| {
                let included = index
                    .stored_includes()
                    .iter()
                    .map(|at| stored_column(&table, *at, TextOrder::default()));
                let is_sorted = |column: &&IndexColumn| {
                    index.kind != IndexKind::Extents
                        || !crate::overlap::has_extent(column.sql_type(&table))
                };
                index
                    .columns
                    .iter()
                    .take_while(is_sorted)
                    .enumerate()
                    .map(|(at, it)| index_column(&table, it, index.text_order(at, &table)))
                    .chain(included)
                    .collect()
            })
            .collect::<Result<_>>()?;
        let buckets = Buckets::of(&table)?;
        let indexes = table.indexes.iter();
        let beside = indexes.map(|index| table.is_beside_buckets(index));
        let beside = beside.collect();
        let row_index = match buckets {
            Some(_) => key::BUCKETS_INDEX_ID,
            None => PRIMARY_INDEX_ID,
        };
        Ok(TableCodec {
            layout: RowLayout::new(&types),
            missing,
            row_prefix: key::index_prefix(table.data_id, row_index),
            buckets,
            primary,
            secondary,
            beside,
            family: Default::default(),
            table,
        })
    }

    pub fn table(&self) -> &Arc<Table> {
        &self.table
    }

    pub fn has_primary_key(&self) -> bool {
        !self.primary.is_empty()
    }

    /// The key orders that have an entry for each row.
    pub fn usable_accesses(&self) -> impl Iterator<Item = Access> {
        let whole = self
            .table
            .indexes
            .iter()
            .enumerate()
            .filter(|(_, index)| index.predicate.is_none() && index.is_usable())
            .filter(|(_, index)| index.is_ordered());
        self.has_primary_key()
            .then_some(Access::Primary)
            .into_iter()
            .chain(whole.map(|(number, _)| Access::Secondary(number)))
    }

    /// The key columns of an access path. A table without primary key has none for its rows; an index of extents has those before the extent.
    pub fn key_columns(&self, access: Access) -> &[KeyColumn] {
        match access {
            Access::Primary => &self.primary,
            Access::Secondary(index) => self.secondary.get(index).map_or(&[], Vec::as_slice),
        }
    }

    /// How many buckets the table has; 0: its keys have none in them.
    pub fn buckets(&self) -> u16 {
        self.buckets.as_ref().map_or(0, Buckets::count)
    }

    /// The buckets in the keys of an access path.
    fn buckets_of(&self, access: Access) -> Option<&Buckets> {
        let is_beside = match access {
            Access::Primary => false,
            Access::Secondary(index) => self.beside.get(index).is_some_and(|beside| *beside),
        };
        self.buckets.as_ref().filter(|_| !is_beside)
    }

    /// How many buckets may have rows if the first `equal` columns of an access path are known; 0: its keys have none
    /// in them.
    pub fn buckets_read(&self, access: Access, equal: usize) -> u16 {
        let Some(buckets) = self.buckets_of(access) else {
            return 0;
        };
        let columns = self.key_columns(access);
        let known = &columns[..equal.min(columns.len())];
        match buckets.decided_by(|position| known.iter().any(|c| c.column == Some(position))) {
            true => 1,
            false => buckets.count(),
        }
    }

    /// A key behind what all keys of its access path in one bucket begin with: what buckets are merged by.
    pub fn behind_prefix<'k>(&self, key: &'k [u8]) -> &'k [u8] {
        // A table with buckets may have indexes beside them.
        let prefix = match (&self.buckets, key::split_index_prefix(key)) {
            (Some(_), Some((_, key::BUCKETS_INDEX_ID, _))) => key::BUCKET_INDEX_PREFIX_LEN,
            _ => key::INDEX_PREFIX_LEN,
        };
        &key[prefix.min(key.len())..]
    }

    fn index_id(&self, access: Access) -> u16 {
        match access {
            Access::Primary => PRIMARY_INDEX_ID,
            Access::Secondary(index) => self.table.indexes.get(index).map_or(0, |index| index.id),
        }
    }

    /// What an access path's keys begin with, in each bucket that may have the values of these columns.
    fn prefixes<'d>(
        &self,
        access: Access,
        value: impl Fn(usize) -> Option<&'d Datum>,
    ) -> SmallVec<[Prefix; 1]> {
        let (table, index) = (self.table.data_id, self.index_id(access));
        match self.buckets_of(access) {
            None => smallvec![Prefix::from_slice(&key::index_prefix(table, index))],
            Some(buckets) => {
                let prefix = |bucket| key::bucket_index_prefix(table, bucket, index);
                let routed = buckets.route(value);
                routed.map(|bucket| Prefix::from(prefix(bucket))).collect()
            }
        }
    }

    /// What the key of a row with these values begins with.
    fn put_row_prefix<'d>(&self, out: &mut Vec<u8>, value: impl Fn(usize) -> Option<&'d Datum>) {
        match &self.buckets {
            None => out.extend_from_slice(&self.row_prefix),
            Some(_) => {
                if let Some(prefix) = self.prefixes(Access::Primary, value).first() {
                    out.extend_from_slice(prefix);
                }
            }
        }
    }

    /// The value of the column at `position`, if it is one of an access path's first.
    fn value_in<'d>(
        &self,
        access: Access,
        values: &'d [Datum],
        position: usize,
    ) -> Option<&'d Datum> {
        let mut columns = self.key_columns(access).iter().zip(values);
        let found = columns.find(|(column, _)| column.column == Some(position));
        found.map(|(_, value)| value)
    }

    // ---- rows ----------------------------------------------------------------------------------

    /// The key of a whole row of a table with a primary key.
    pub fn row_key(&self, row: &[Datum]) -> Vec<u8> {
        let mut out = Vec::with_capacity(KEY_CAPACITY);
        self.put_row_key(row, &mut out);
        out
    }

    /// Appends [`TableCodec::row_key`].
    pub fn put_row_key(&self, row: &[Datum], out: &mut Vec<u8>) {
        self.put_row_prefix(out, |position| row.get(position));
        for column in &self.primary {
            if let Some(position) = column.column {
                column.encode(out, &row[position]);
            }
        }
    }

    /// The key of the row with these primary key values, in key order. If they do not say its region, that comes after them.
    pub fn row_key_of(&self, values: &[Datum]) -> Vec<u8> {
        let mut out = Vec::with_capacity(KEY_CAPACITY);
        self.put_row_prefix(&mut out, |position| {
            let region = values.get(self.primary.len());
            self.value_in(Access::Primary, values, position).or(region)
        });
        for (column, value) in self.primary.iter().zip(values) {
            column.encode(&mut out, value);
        }
        out
    }

    /// The key of a row of a table without primary key.
    pub fn row_id_key(&self, row: &[Datum], row_id: i64) -> Vec<u8> {
        let mut out = Vec::with_capacity(KEY_CAPACITY);
        self.put_hidden_key(row, &Datum::Int8(row_id), &mut out);
        out
    }

    /// Appends the same, for a row id or for an integer that stands in for one (`dml::writer::load_keys`).
    pub fn put_hidden_key(&self, row: &[Datum], id: &Datum, out: &mut Vec<u8>) {
        self.put_row_prefix(out, |position| row.get(position));
        key::encode(out, id, false, false);
    }

    /// What an index entry's value says: the row key behind its prefix.
    pub fn row_suffix<'k>(&self, row_key: &'k [u8]) -> &'k [u8] {
        &row_key[key::INDEX_PREFIX_LEN.min(row_key.len())..]
    }

    /// The row that an index entry's value points to.
    pub fn row_key_of_suffix(&self, suffix: &[u8]) -> Vec<u8> {
        let mut out = Vec::with_capacity(key::INDEX_PREFIX_LEN + suffix.len());
        out.extend_from_slice(&self.row_prefix);
        out.extend_from_slice(suffix);
        out
    }

    /// The same for an entry that may be of another table of the codec's [`crate::pruning::Family`].
    pub fn row_key_of_entry(&self, entry: &[u8], suffix: &[u8]) -> Vec<u8> {
        let mut out = self.row_key_of_suffix(suffix);
        if let Some(data_id) = entry.get(..size_of::<u32>()) {
            out[..data_id.len()].copy_from_slice(data_id);
        }
        out
    }

    /// The value of a row that this transaction writes.
    pub fn encode_row(&self, row: &[Datum], writer: Xid) -> Result<Vec<u8>> {
        let mut out = Vec::with_capacity(ROW_CAPACITY);
        self.put_row(row, writer, &mut out)?;
        Ok(out)
    }

    /// Appends [`TableCodec::encode_row`].
    pub fn put_row(&self, row: &[Datum], writer: Xid, out: &mut Vec<u8>) -> Result<()> {
        // Behind the stored columns there may be `xmin`.
        let stored = &row[..row.len().min(self.layout.len())];
        let start = out.len();
        self.layout.encode(stored, out)?;
        put_writer(writer, out);
        match out.len() - start {
            ..=MAX_ROW_BYTES => Ok(()),
            bytes => Err(types::row::too_big(bytes)),
        }
    }

    /// Gives a row that is being written its `xmin`, if the table shows that.
    pub fn set_xmin(&self, row: &mut Row, writer: Xid) {
        if self.table.columns.len() > self.layout.len() {
            row.truncate(self.layout.len());
            row.push(writer.pack());
        }
    }

    pub fn view<'a>(&'a self, bytes: &'a [u8]) -> Result<RowView<'a>> {
        RowView::new(bytes, &self.layout)
    }

    /// One column of a stored row, absent ones filled in.
    pub fn column(&self, view: &RowView<'_>, position: usize) -> Result<Datum> {
        if view.is_absent(position) {
            if self.table.xmin_column() == Some(position) {
                return Ok(view.writer().pack());
            }
            return Ok(self.missing.get(position).cloned().unwrap_or(Datum::Null));
        }
        view.datum(position)
    }

    /// The value that older rows have in this column.
    pub fn missing(&self, position: usize) -> &Datum {
        self.missing.get(position).unwrap_or(&Datum::Null)
    }

    /// The columns at `projection`, in its order.
    pub fn decode_row(&self, bytes: &[u8], projection: &[usize]) -> Result<Row> {
        let view = self.view(bytes)?;
        let mut row = Vec::with_capacity(projection.len());
        for position in projection {
            row.push(self.column(&view, *position)?);
        }
        Ok(row)
    }

    /// Gives `row` a place for each column, and fills those at `positions`. The others stay as they are, or NULL.
    #[inline]
    pub fn decode_into(&self, row: &mut Row, bytes: &[u8], positions: &[usize]) -> Result<()> {
        let view = self.view(bytes)?;
        row.resize(self.table.columns.len(), Datum::Null);
        for position in positions {
            row[*position] = self.column(&view, *position)?;
        }
        Ok(())
    }

    /// All columns by position, dropped ones as NULL.
    pub fn decode_whole_row(&self, bytes: &[u8]) -> Result<Row> {
        let view = self.view(bytes)?;
        let mut row = Vec::with_capacity(self.table.columns.len());
        for (position, column) in self.table.columns.iter().enumerate() {
            row.push(if column.dropped {
                Datum::Null
            } else {
                self.column(&view, position)?
            });
        }
        Ok(row)
    }

    // ---- index entries --------------------------------------------------------------------------

    pub fn index_descriptor(&self, index: usize) -> &Index {
        &self.table.indexes[index]
    }

    /// The key under which an ordered index holds these values (one for each of its columns), for the row
    /// with this key. `unique_part` is the length of the part that must be unique; an entry whose
    /// key is longer cannot clash.
    pub fn index_key(&self, index: usize, values: &[Datum], row_key: &[u8]) -> IndexEntryKey {
        let mut out = Vec::with_capacity(KEY_CAPACITY);
        self.put_entry_prefix(&mut out, index, values, row_key);
        let mut has_null = false;
        for (column, value) in self.secondary[index].iter().zip(values) {
            has_null |= value.is_null();
            column.encode(&mut out, value);
        }
        let descriptor = self.index_descriptor(index);
        let unique = descriptor.unique && (!has_null || descriptor.nulls_not_distinct);
        if !unique {
            out.extend_from_slice(self.row_suffix(row_key));
        }
        IndexEntryKey { key: out, unique }
    }

    /// The entry lies where its row does; if the row is not known, the values say where that is.
    fn put_entry_prefix(&self, out: &mut Vec<u8>, index: usize, values: &[Datum], row_key: &[u8]) {
        let access = Access::Secondary(index);
        let bucket = row_key.get(..key::BUCKET_PREFIX_LEN);
        if let Some(bucket) = bucket.filter(|_| self.buckets_of(access).is_some()) {
            out.extend_from_slice(bucket);
            out.extend_from_slice(&self.index_id(access).to_be_bytes());
            return;
        }
        let prefixes = self.prefixes(access, |position| self.value_in(access, values, position));
        if let Some(prefix) = prefixes.first() {
            out.extend_from_slice(prefix);
        }
    }

    // ---- spans ----------------------------------------------------------------------------------

    /// All of a table's keys: rows and index entries.
    pub fn whole_span(&self) -> Span {
        prefix_span(&key::table_prefix(self.table.data_id))
    }

    /// All keys of an access path, bucket after bucket.
    pub fn spans(&self, access: Access) -> Spans {
        let prefixes = self.prefixes(access, |_| None);
        prefixes.iter().map(|prefix| prefix_span(prefix)).collect()
    }

    /// The keys of an access path that have `equal` as their first columns (NULL stands for IS
    /// NULL) and the next column within the bounds. Bounds are in the column's SQL order, whatever
    /// the key's direction; with any bound the column's NULLs are outside. A column with no bounds at
    /// all is not restricted, NULLs included. One span for each bucket that may have some.
    /// A `lower` bound that excludes NULL lets all values pass.
    pub fn ranges(
        &self,
        access: Access,
        equal: &[Datum],
        lower: Bound<&Datum>,
        upper: Bound<&Datum>,
    ) -> Spans {
        let prefixes = self.prefixes(access, |position| self.value_in(access, equal, position));
        let range = |prefix: &Prefix| self.range_behind(prefix, access, equal, lower, upper);
        prefixes.iter().map(range).collect()
    }

    /// Whether each column of a key is stored in its own order.
    pub fn has_plain_keys(&self, access: Access) -> bool {
        let Access::Secondary(index) = access else {
            return true;
        };
        let index = self.index_descriptor(index);
        index.is_ordered() && !crate::overlap::is_method(&index.method)
    }

    /// The one of the [`TableCodec::ranges`] that lies in the bucket of `key`.
    pub fn range_beside(
        &self,
        key: &[u8],
        access: Access,
        equal: &[Datum],
        [lower, upper]: [Bound<&Datum>; 2],
    ) -> Span {
        let prefix = &key[..key.len() - self.behind_prefix(key).len()];
        self.range_behind(prefix, access, equal, lower, upper)
    }

    fn range_behind(
        &self,
        start: &[u8],
        access: Access,
        equal: &[Datum],
        lower: Bound<&Datum>,
        upper: Bound<&Datum>,
    ) -> Span {
        let columns = self.key_columns(access);
        let mut prefix = Vec::with_capacity(KEY_CAPACITY);
        prefix.extend_from_slice(start);
        for (column, value) in columns.iter().zip(equal) {
            column.encode(&mut prefix, value);
        }
        let unbounded = matches!((&lower, &upper), (Bound::Unbounded, Bound::Unbounded));
        let next = columns.get(equal.len()).filter(|_| !unbounded);
        let Some(column) = next else {
            return prefix_span(&prefix);
        };
        let encoded = |value: &Datum| {
            let mut out = prefix.clone();
            column.encode(&mut out, value);
            out
        };
        let lower = match lower {
            Bound::Excluded(Datum::Null) => Bound::Unbounded,
            other => other,
        };
        // In key order: a descending column's upper bound comes first.
        let (first, last) = if column.descending {
            (upper, lower)
        } else {
            (lower, upper)
        };
        let start = match first {
            Bound::Included(value) => encoded(value),
            Bound::Excluded(value) => after_prefix(encoded(value)),
            Bound::Unbounded => {
                let mut out = prefix.clone();
                out.push(VALUE_TAG);
                out
            }
        };
        let end = match last {
            Bound::Included(value) => after_prefix(encoded(value)),
            Bound::Excluded(value) => encoded(value),
            Bound::Unbounded => {
                let mut out = prefix.clone();
                out.push(VALUE_TAG + 1);
                out
            }
        };
        Span {
            start: start.into(),
            end: end.into(),
        }
    }

    /// The one key of full equality: a row's, or a unique index entry's. `None` if the values do not
    /// name one entry, or if that has several [`TableCodec::places`].
    pub fn point(&self, access: Access, values: &[Datum]) -> Option<Vec<u8>> {
        match self.is_scattered(access) {
            true => None,
            false => self.any_place(access, values),
        }
    }

    fn any_place(&self, access: Access, values: &[Datum]) -> Option<Vec<u8>> {
        match access {
            Access::Primary => {
                let full = !self.primary.is_empty() && values.len() == self.primary.len();
                full.then(|| self.row_key_of(values))
            }
            Access::Secondary(index) => {
                let descriptor = self.table.indexes.get(index)?;
                if !descriptor.unique || values.len() != descriptor.columns.len() {
                    return None;
                }
                let entry = self.index_key(index, values, &[]);
                entry.unique.then_some(entry.key)
            }
        }
    }
}

/// An index entry's key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IndexEntryKey {
    pub key: Vec<u8>,
    /// No other row may have this key.
    pub unique: bool,
}

fn after_prefix(prefix: Vec<u8>) -> Vec<u8> {
    key::prefix_end(&prefix).unwrap_or_else(|| vec![0xff; prefix.len() + 1])
}

/// All keys that start with `prefix`.
pub fn prefix_span(prefix: &[u8]) -> Span {
    let end = after_prefix(prefix.to_vec());
    Span {
        start: Bytes::copy_from_slice(prefix),
        end: Key::from(end),
    }
}

#[cfg(test)]
mod tests;

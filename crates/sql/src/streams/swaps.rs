//! Updates that a subscriber could not apply one after the other, because they pass unique values on to each other.
//!
//! Two rows of a list change places; a flag that only one row may have goes to another. The order in which the statements did that
//! is not known. So a row that gives a value up *after* another update of its commit has taken it is told as deleted and
//! inserted again: deletions come before all updates, insertions after them.
//!
//! Under an exclusion constraint, all values count as one that are the same in the columns which it compares by `=`.

use super::Evaluator;
use crate::catalog::Catalog;
use crate::catalog::descriptor::{IndexKey, Table};
use crate::ddl::{IndexExpressions, columns_needed};
use crate::table_codec::{Access, TableCodec};
use std::sync::Arc;
use txn::kv::{Key, Value};
use txn::{Coordinator, Sorter};
use types::env::Env;
use types::{Datum, Result, Row};
use xxhash_rust::xxh3::xxh3_128;

/// Of a note's key, the part that names a value: the commit's timestamp and a hash.
const NAME_BYTES: usize = 8 + 16;

/// A unique index or an exclusion constraint that a subscriber checks after each row.
pub(super) struct Constraint {
    /// The place of its index in the table.
    index: usize,
    /// Of the columns that decide a row's entry.
    positions: Vec<usize>,
    /// `None`: they need a session. Then the values of those columns stand for the entry.
    expressions: Option<IndexExpressions>,
    evaluator: Arc<Evaluator>,
}

/// Hashes of a row's entry.
#[derive(Clone, Copy, PartialEq)]
struct Entry {
    /// Of what it has in common with all entries that it may be in the way of.
    name: u128,
    whole: u128,
}

impl Constraint {
    pub fn of(
        evaluator: &Arc<Evaluator>,
        catalog: &Arc<Catalog>,
        table: &Arc<Table>,
    ) -> Result<Vec<Constraint>> {
        let mut all = Vec::new();
        for (at, index) in table.indexes.iter().enumerate() {
            if !index.unique && index.exclusion().is_none_or(|it| it.deferred.is_some()) {
                continue;
            }
            let mut deciding = index.clone();
            deciding.include.clear();
            let expressions =
                IndexExpressions::compile(&*evaluator.analyser, catalog, table, index);
            all.push(Constraint {
                index: at,
                positions: Vec::from_iter(columns_needed(table, &deciding)?),
                expressions: expressions.ok().filter(|it| !it.waits()),
                evaluator: Arc::clone(evaluator),
            });
        }
        Ok(all)
    }

    /// `columns`: a row's values at the positions. `None`: it is in no other's way.
    fn entry(&self, codec: &TableCodec, columns: Row) -> Option<Entry> {
        let Some(expressions) = &self.expressions else {
            return self.entry_by_columns(codec, &columns);
        };
        let index = codec.index_descriptor(self.index);
        let mut row = vec![Datum::Null; codec.table().columns.len()];
        for (position, value) in self.positions.iter().zip(columns) {
            row[*position] = value;
        }
        // A row for which they fail is older than the index.
        let values = expressions
            .values(index, &row, &self.evaluator.context)
            .ok()??;
        let equal = index.exclusion().map_or(values.len(), |it| it.equal());
        let mut bytes = index.oid.to_be_bytes().to_vec();
        let mut name_bytes = bytes.len();
        let keys = codec.key_columns(Access::Secondary(self.index));
        for (at, (key, value)) in keys.iter().zip(&values).enumerate() {
            if value.is_null() && !index.nulls_not_distinct {
                return None;
            }
            key.encode(&mut bytes, value);
            if at < equal {
                name_bytes = bytes.len();
            }
        }
        Some(Entry {
            name: xxh3_128(&bytes[..name_bytes]),
            whole: xxh3_128(&bytes),
        })
    }

    fn entry_by_columns(&self, codec: &TableCodec, columns: &[Datum]) -> Option<Entry> {
        let index = codec.index_descriptor(self.index);
        let mut bytes = index.oid.to_be_bytes().to_vec();
        for (position, value) in self.positions.iter().zip(columns) {
            let is_key = index
                .columns
                .iter()
                .any(|it| it.key == IndexKey::Column(*position));
            match value {
                Datum::Null if is_key && !index.nulls_not_distinct => return None,
                Datum::Null => {}
                _ => value.write_binary(&codec.table().columns[*position].sql_type, &mut bytes),
            }
            bytes.extend_from_slice(&bytes.len().to_be_bytes());
        }
        let name = xxh3_128(&bytes);
        Some(Entry { name, whole: name })
    }
}

/// Notes of values that are taken (empty) and given up (with the update). Keys: name of the value · the update's key · one more
/// byte if it is taken, so that no update is in its own way.
pub(super) struct Swaps(Sorter);

impl Swaps {
    pub fn new(coordinator: &Coordinator) -> Swaps {
        Swaps(Sorter::new(coordinator))
    }

    /// `key`, which begins with the commit's timestamp, and `record` are the update's in its window. `rows`: before and after.
    pub fn note(
        &mut self,
        (key, record): (&[u8], &[u8]),
        codec: &TableCodec,
        constraints: &[Constraint],
        rows: [&[u8]; 2],
    ) -> Result<()> {
        for constraint in constraints {
            let [old, new] = rows.map(|row| codec.decode_row(row, &constraint.positions));
            let [given, taken] = [old?, new?].map(|columns| constraint.entry(codec, columns));
            for (entry, mark, record) in [(given, &[][..], record), (taken, &[0][..], &[][..])] {
                if let Some(entry) = entry.filter(|_| given != taken) {
                    let name = [&key[..8], &entry.name.to_be_bytes(), key, mark].concat();
                    self.0.push(name, record.to_vec())?;
                }
            }
        }
        Ok(())
    }

    /// Shows the key and the record of each update that has to be taken apart, perhaps more than once.
    pub async fn find(
        mut self,
        env: &Env,
        mut show: impl FnMut(&[u8], &Value) -> Result<()>,
    ) -> Result<()> {
        let mut taken = Key::new();
        let mut is_first = true;
        while let Some(page) = self.0.next_page()? {
            if !std::mem::take(&mut is_first) {
                env.spawn.make_way().await;
            }
            for (key, record) in page {
                let (name, update) = key.split_at(NAME_BYTES);
                if record.is_empty() {
                    taken = key.slice(..NAME_BYTES);
                } else if taken == name {
                    show(update, &record)?;
                }
            }
        }
        Ok(())
    }
}

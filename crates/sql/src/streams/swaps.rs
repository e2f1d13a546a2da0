//! Updates that a subscriber could not apply one after the other, because they pass unique values on to each other.
//!
//! Two rows of a list change places; a flag that only one row may have goes to another. The order in which the statements did that
//! is not known. So a row that gives a value up *after* another update of its commit has taken it is told as deleted and
//! inserted again: deletions come before all updates, insertions after them.

use crate::catalog::descriptor::{IndexKey, Table};
use crate::table_codec::TableCodec;
use txn::kv::{Key, Value};
use txn::{Coordinator, Sorter};
use types::env::Env;
use types::{Datum, Result};
use xxhash_rust::xxh3::xxh3_128;

/// Of a note's key, the part that names a value: the commit's timestamp and a hash.
const NAME_BYTES: usize = 8 + 16;

/// The columns that decide a row's entry in a unique index.
pub(super) struct UniqueColumns {
    index: u32,
    positions: Vec<usize>,
    /// For each of them, whether a NULL there makes the entry differ from all others.
    nulls_differ: Vec<bool>,
}

impl UniqueColumns {
    pub fn of(table: &Table) -> Result<Vec<UniqueColumns>> {
        let mut all = Vec::new();
        for index in table.indexes.iter().filter(|index| index.unique) {
            let mut deciding = index.clone();
            deciding.include.clear();
            let positions = Vec::from_iter(crate::ddl::columns_needed(table, &deciding)?);
            let nulls_differ = positions.iter().map(|position| {
                let mut keys = index.columns.iter().map(|column| &column.key);
                !index.nulls_not_distinct && keys.any(|key| *key == IndexKey::Column(*position))
            });
            all.push(UniqueColumns {
                index: index.oid,
                nulls_differ: nulls_differ.collect(),
                positions,
            });
        }
        Ok(all)
    }

    /// `None`: the row is in no other's way.
    fn hash(&self, table: &Table, values: &[Datum]) -> Option<u128> {
        let mut bytes = self.index.to_be_bytes().to_vec();
        for (at, value) in values.iter().enumerate() {
            match value {
                Datum::Null if self.nulls_differ[at] => return None,
                Datum::Null => {}
                _ => value.write_binary(&table.columns[self.positions[at]].sql_type, &mut bytes),
            }
            bytes.extend_from_slice(&bytes.len().to_be_bytes());
        }
        Some(xxh3_128(&bytes))
    }
}

/// Notes of values that are taken (empty) and given up (with the update). Keys: name of the value · the update's key.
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
        uniques: &[UniqueColumns],
        rows: [&[u8]; 2],
    ) -> Result<()> {
        for unique in uniques {
            let [old, new] = rows.map(|row| codec.decode_row(row, &unique.positions));
            let [given, taken] = [old?, new?].map(|values| unique.hash(codec.table(), &values));
            for (hash, record) in [(given, record), (taken, &[][..])] {
                if let Some(hash) = hash.filter(|_| given != taken) {
                    let name = [&key[..8], &hash.to_be_bytes(), key].concat();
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

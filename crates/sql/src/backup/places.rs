//! Where the records of a backup go in the cluster that restores them.

use super::binding::{Binding, Reserved};
use super::exchange::Exchange;
use super::format::{Part, Record, digest, part_of};
use super::selection::{Replay, Selection};
use crate::catalog::Catalog;
use crate::catalog::descriptor::{ObjectId, PRIMARY_INDEX_ID, Table};
use crate::catalog::store::BOOTSTRAP_ROLE_OID;
use crate::large_objects;
use std::collections::BTreeMap;
use std::sync::Arc;
use txn::kv::{Key, Value, Write};
use txn::{FreshBuilder, FreshRows, Transaction};
use types::{Error, Result, key};

/// See the module.
pub(super) struct Places {
    selection: Arc<Selection>,
    pub reserved: Reserved,
    /// For large objects, by the ids in the backup.
    pub databases: BTreeMap<ObjectId, ObjectId>,
    roles: BTreeMap<ObjectId, ObjectId>,
    exchange: Exchange,
    reversed: Exchange,
}

/// The writes of one file: the values for tables, and all others.
pub(super) struct Batch(FreshRows, Vec<Write>);

/// A backup also has the entries of indexes that were being built or deleted.
pub(super) fn has_index(table: &Table, id: u16) -> bool {
    id == PRIMARY_INDEX_ID || table.indexes.iter().any(|index| index.id == id)
}

impl Places {
    pub fn new(
        selection: &Arc<Selection>,
        reserved: Reserved,
        binding: &Binding,
        here: &Catalog,
    ) -> Places {
        let restored = binding.databases();
        let databases = selection.catalog.databases();
        let databases = databases.filter_map(|it| Some((it.oid, *binding.ids.get(&it.oid)?)));
        let roles = selection.catalog.roles().filter_map(|role| {
            let found = here.role_by_name(&role.name).map(|it| it.oid);
            Some((role.oid, found.or(binding.ids.get(&role.oid).copied())?))
        });
        Places {
            selection: Arc::clone(selection),
            reserved,
            databases: databases
                .filter(|(_, new)| restored.contains(new))
                .collect(),
            roles: roles.collect(),
            exchange: binding.exchange.clone(),
            reversed: binding.exchange.reversed(),
        }
    }

    /// `None`: it is not restored.
    pub fn data_id(&self, (data_id, index): Part) -> Option<u32> {
        let tables = &self.selection.tables;
        let place = tables
            .binary_search_by_key(&data_id, |it| it.data_id)
            .ok()?;
        has_index(&tables[place], index).then(|| self.reserved.data_id(place, &tables[place]))
    }

    /// Of a restored row or index entry as the backup has it, under this data id.
    pub fn digest(&self, data_id: u32, key: &Key, value: &Value) -> u64 {
        let Some(naming) = self.selection.naming.get(&data_id) else {
            return digest(key, value);
        };
        let (key, value) = naming.changed((key.clone(), Some(value.clone())), &self.reversed);
        digest(&key, &value.unwrap_or_default())
    }

    pub fn batch(&self, records: Vec<Record>, replay: &mut Replay) -> Result<Batch> {
        let (mut fresh, mut others) = (FreshBuilder::default(), Vec::new());
        for mut record in records.into_iter().filter(|record| replay.counts(record)) {
            let part = part_of(&record.key);
            if part.0 == large_objects::DATA_ID {
                let owner = |old| self.roles.get(&old).copied().unwrap_or(BOOTSTRAP_ROLE_OID);
                let write = (record.key, record.value);
                others.extend(large_objects::moved(write, &self.databases, owner)?);
            } else if let Some(data_id) = self.data_id(part) {
                if let Some(naming) = self.selection.naming.get(&part.0) {
                    let write = (record.key, record.value);
                    (record.key, record.value) = naming.changed(write, &self.exchange);
                }
                let (prefix, rest) = (key::table_prefix(data_id), &record.key[size_of::<u32>()..]);
                let Some(value) = record.value else {
                    others.push(([&prefix[..], rest].concat().into(), None));
                    continue;
                };
                fresh.bytes().extend_from_slice(&prefix);
                fresh.bytes().extend_from_slice(rest);
                fresh.end_with(&value);
            }
        }
        // A file has each key's records together, and only one of them counts.
        let twice = || Error::corrupt("a backup file has a key twice");
        Ok(Batch(fresh.finish().ok_or_else(twice)?, others))
    }
}

impl Batch {
    /// Says how many they are.
    pub fn write(self, txn: &mut Transaction) -> Result<usize> {
        let Batch(rows, others) = self;
        let count = rows.keys().len() + others.len();
        if !rows.keys().is_empty() {
            txn.put_fresh(rows)?;
        }
        for (key, value) in others {
            match value {
                Some(value) => txn.put(key, value)?,
                None => txn.delete(key)?,
            }
        }
        Ok(count)
    }
}

//! What a key that is locked stands for, in words.

use super::ADVISORY_LOCK_INDEX_ID;
use crate::access::{Privileges, Rights};
use crate::catalog::descriptor::{Descriptor, ObjectId, PRIMARY_INDEX_ID, Table};
use crate::catalog::{Catalog, store};
use txn::kv::WaitPolicy;
use types::{Error, FormatContext, SqlState, key};

/// What a key stands for that is only there to be locked.
pub enum Locked {
    Table(u32),
    Advisory {
        database: u32,
        /// Of its numbers, which have 64 bits together.
        count: u8,
        bits: u64,
    },
}

impl Locked {
    pub fn of(key: &[u8]) -> Option<Locked> {
        match key::split_index_prefix(key)? {
            (key::LOCKS_TABLE_ID, ADVISORY_LOCK_INDEX_ID, rest) => {
                let (database, rest) = rest.split_first_chunk()?;
                let (count, bits) = rest.split_first()?;
                Some(Locked::Advisory {
                    database: u32::from_be_bytes(*database),
                    count: *count,
                    bits: u64::from_be_bytes(bits.try_into().ok()?),
                })
            }
            (key::LOCKS_TABLE_ID, key::TABLE_LOCKS_INDEX_ID, table) => {
                Some(Locked::Table(u32::from_be_bytes(table.try_into().ok()?)))
            }
            _ => key::regionally_locked(key).map(Locked::Table),
        }
    }
}

/// `None`: it is not known here, or one of the system's rows that is no part of a definition. Keys of rows are shown only if the role may read all of them.
pub fn lock_name(rights: &Rights<'_>, key: &[u8]) -> Option<String> {
    let catalog = rights.catalog;
    if let Some(locked) = Locked::of(key) {
        return Some(match locked {
            Locked::Table(oid) => format!("table \"{}\"", catalog.table(oid)?.name),
            Locked::Advisory { count: 1, bits, .. } => format!("advisory lock {}", bits as i64),
            Locked::Advisory { bits, .. } => {
                format!("advisory lock ({}, {})", (bits >> 32) as i32, bits as i32)
            }
        });
    }
    if let Some(name) = store::name_in_key(key) {
        return Some(format!("the name \"{name}\""));
    }
    if let Some(oid) = store::object_in_key(key) {
        return Some(definition_name(catalog, oid));
    }
    let table = table_of_key(catalog, key)?;
    let (index, rest) = index_of_key(key)?;
    if index == PRIMARY_INDEX_ID {
        return Some(match key_values(table, rest) {
            Some(row) if may_read_keys(rights, table) => {
                let (names, values): (Vec<_>, Vec<_>) = row.into_iter().unzip();
                let (names, values) = (names.join(", "), values.join(", "));
                format!("row ({names})=({values}) of table \"{}\"", table.name)
            }
            _ => format!("a row of table \"{}\"", table.name),
        });
    }
    let index = table.indexes.iter().find(|known| known.id == index)?;
    Some(format!(
        "an entry of index \"{}\" of table \"{}\"",
        index.name, table.name
    ))
}

fn definition_name(catalog: &Catalog, oid: ObjectId) -> String {
    let (kind, name) = match catalog.descriptor(oid) {
        Some(Descriptor::Role(it)) => ("role", it.name),
        Some(Descriptor::Database(it)) => ("database", it.name),
        Some(Descriptor::Schema(it)) => ("schema", it.name),
        Some(Descriptor::Table(it)) => (it.kind(), it.name),
        Some(Descriptor::View(it)) => ("view", it.name),
        Some(Descriptor::Sequence(it)) => ("sequence", it.name),
        Some(Descriptor::Type(it)) => ("type", it.name),
        Some(Descriptor::Routine(it)) => ("routine", it.name),
        // It was dropped, or is not committed yet.
        None => return format!("the definition of object {oid}"),
    };
    format!("the definition of {kind} \"{name}\"")
}

/// The error of a request for a row's lock. That of NOWAIT gets the name of the table, which no shard knows.
pub fn row_lock_error(error: Error, policy: WaitPolicy, catalog: &Catalog, key: &[u8]) -> Error {
    if matches!(policy, WaitPolicy::NoWait)
        && error.state == SqlState::LOCK_NOT_AVAILABLE
        && let Some(table) = table_of_key(catalog, key)
    {
        let message = format!(
            "could not obtain lock on row in relation \"{}\"",
            table.name
        );
        return Error::new(error.state, message);
    }
    error
}

fn table_of_key<'c>(catalog: &'c Catalog, key: &[u8]) -> Option<&'c Table> {
    let (data_id, ..) = key::split_index_prefix(key)?;
    let mut tables = catalog.databases().flat_map(|it| catalog.tables(it.oid));
    tables.find(|it| it.data_id == data_id).map(|it| &**it)
}

/// The index that a table's key is of, also in a bucket, and the columns of the key.
pub fn index_of_key(key: &[u8]) -> Option<(u16, &[u8])> {
    let (_, index, rest) = key::split_index_prefix(key)?;
    Some(match index {
        key::BUCKETS_INDEX_ID if rest.is_empty() => (PRIMARY_INDEX_ID, rest),
        key::BUCKETS_INDEX_ID => {
            let (_bucket, rest) = rest.split_first_chunk::<2>()?;
            let (index, rest) = rest.split_first_chunk::<2>()?;
            (u16::from_be_bytes(*index), rest)
        }
        index => (index, rest),
    })
}

/// Whether the role may read all rows, and so be told the key of any.
pub fn may_read_keys(rights: &Rights<'_>, table: &Table) -> bool {
    !rights.is_restricted(table) && rights.on(table.object()).has_any(Privileges::SELECT)
}

/// The columns of the primary key with their values as text; `None`: the table has none, or this is no whole key.
pub fn key_values<'t>(table: &'t Table, mut rest: &[u8]) -> Option<Vec<(&'t str, String)>> {
    let positions = table.primary_key.as_ref()?.columns.iter();
    let values = positions.map(|position| {
        let column = &table.columns[*position];
        let value = super::key_column(table, *position)
            .ok()?
            .decode(&mut rest)
            .ok()?;
        let text = value.to_text(&column.sql_type, &FormatContext::default());
        Some((column.name.as_str(), text))
    });
    values.collect()
}

#[cfg(test)]
mod tests {
    use super::super::{advisory_lock_key, table_lock_key};
    use super::*;
    use types::Datum;

    #[test]
    fn keys_that_no_row_has_are_named() {
        let catalog = Catalog::default();
        let rights = crate::access::Authority::SYSTEM.rights(&catalog);
        let name = |numbers: &[Datum]| {
            let key = advisory_lock_key(5, numbers)?;
            lock_name(&rights, &key)
        };
        assert_eq!(
            name(&[Datum::Int8(-7)]).as_deref(),
            Some("advisory lock -7")
        );
        let two = [Datum::Int4(1), Datum::Int4(-2)];
        assert_eq!(name(&two).as_deref(), Some("advisory lock (1, -2)"));
        // A table that is not known here, and keys that are none.
        assert_eq!(lock_name(&rights, &table_lock_key(300)), None);
        for end in 0..12 {
            let key = advisory_lock_key(5, &two).expect("numbers");
            assert_eq!(lock_name(&rights, &key[..end]), None);
        }
    }

    #[test]
    fn definitions_and_their_names_are_named() {
        let mut catalog = Catalog::default();
        catalog.put(Descriptor::Role(crate::catalog::descriptor::Role {
            oid: 20_000,
            name: "ann".to_owned(),
            ..Default::default()
        }));
        let rights = crate::access::Authority::SYSTEM.rights(&catalog);
        let name = |key: Vec<u8>| lock_name(&rights, &key).expect("a name");
        assert_eq!(
            name(store::descriptor_key(20_000)),
            "the definition of role \"ann\""
        );
        assert_eq!(name(store::descriptor_key(7)), "the definition of object 7");
        let key = store::name_key(store::NameKind::Routine, 2200, "twice\0[Int4]");
        assert_eq!(name(key), "the name \"twice\"");
    }
}

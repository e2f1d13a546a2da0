//! What a key that is locked stands for, in words.

use super::{ADVISORY_LOCK_INDEX_ID, TABLE_LOCK_DATA_ID};
use crate::catalog::Catalog;
use crate::catalog::descriptor::{PRIMARY_INDEX_ID, Table};
use types::{FormatContext, Result, key};

/// `None`: it is not known here, or one of the system's rows.
pub fn lock_name(catalog: &Catalog, key: &[u8]) -> Option<String> {
    let (data_id, index, rest) = key::split_index_prefix(key)?;
    if data_id == TABLE_LOCK_DATA_ID {
        return match index {
            ADVISORY_LOCK_INDEX_ID => advisory(rest),
            _ => {
                let table = catalog.table(u32::from_be_bytes(rest.try_into().ok()?))?;
                Some(format!("table \"{}\"", table.name))
            }
        };
    }
    let mut databases = catalog.databases();
    let table = databases.find_map(|database| {
        let mut tables = catalog.tables(database.oid);
        tables.find(|table| table.data_id == data_id)
    })?;
    let (index, rest) = match index {
        key::BUCKETS_INDEX_ID if rest.is_empty() => (PRIMARY_INDEX_ID, rest),
        key::BUCKETS_INDEX_ID => {
            let (_bucket, rest) = rest.split_first_chunk::<2>()?;
            let (index, rest) = rest.split_first_chunk::<2>()?;
            (u16::from_be_bytes(*index), rest)
        }
        index => (index, rest),
    };
    if index == PRIMARY_INDEX_ID {
        return Some(match row(table, rest) {
            Ok(Some(row)) => format!("row {row}of table \"{}\"", table.name),
            _ => format!("a row of table \"{}\"", table.name),
        });
    }
    let index = table.indexes.iter().find(|known| known.id == index)?;
    Some(format!(
        "an entry of index \"{}\" of table \"{}\"",
        index.name, table.name
    ))
}

/// `(a, b)=(1, x) `; `None`: the table has no primary key.
fn row(table: &Table, mut rest: &[u8]) -> Result<Option<String>> {
    let Some(primary) = &table.primary_key else {
        return Ok(None);
    };
    let mut names = Vec::new();
    let mut values = Vec::new();
    for position in &primary.columns {
        let column = &table.columns[*position];
        let value = key::decode(&mut rest, &column.sql_type, false)?;
        names.push(column.name.as_str());
        values.push(value.to_text(&column.sql_type, &FormatContext::default()));
    }
    Ok(Some(format!(
        "({})=({}) ",
        names.join(", "),
        values.join(", ")
    )))
}

/// How many numbers, and these.
fn advisory(rest: &[u8]) -> Option<String> {
    let (_database, rest) = rest.split_first_chunk::<4>()?;
    match rest.split_first()? {
        (1, number) => {
            let number = i64::from_be_bytes(number.try_into().ok()?);
            Some(format!("advisory lock {number}"))
        }
        (2, numbers) => {
            let (first, second) = numbers.split_first_chunk::<4>()?;
            let (first, second) = (
                i32::from_be_bytes(*first),
                i32::from_be_bytes(second.try_into().ok()?),
            );
            Some(format!("advisory lock ({first}, {second})"))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::super::{advisory_lock_key, table_lock_key};
    use super::*;
    use types::Datum;

    #[test]
    fn keys_that_no_row_has_are_named() {
        let catalog = Catalog::default();
        let name = |numbers: &[Datum]| {
            let key = advisory_lock_key(5, numbers)?;
            lock_name(&catalog, &key)
        };
        assert_eq!(
            name(&[Datum::Int8(-7)]).as_deref(),
            Some("advisory lock -7")
        );
        let two = [Datum::Int4(1), Datum::Int4(-2)];
        assert_eq!(name(&two).as_deref(), Some("advisory lock (1, -2)"));
        // A table that is not known here, and keys that are none.
        assert_eq!(lock_name(&catalog, &table_lock_key(300)), None);
        for end in 0..12 {
            let key = advisory_lock_key(5, &two).expect("numbers");
            assert_eq!(lock_name(&catalog, &key[..end]), None);
        }
    }
}

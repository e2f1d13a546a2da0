//! Changes of a column's type that leave the rows as they are.
//!
//! A type that only becomes wider needs nothing. One that reads the same bytes in another way, as `timestamptz` does those of
//! `timestamp` in UTC, or `citext` and collations those of `text`, needs new entries in the indexes that can tell the difference.
//! These get new ids, so that to older snapshots they are new indexes.

use crate::catalog::descriptor::{Index, IndexKey, Table};
use crate::ddl::constraints::take_index_id;
use crate::ddl::{DdlContext, revalidation, rows};
use std::collections::BTreeSet;
use std::sync::Arc;
use types::packed::citext::CITEXT;
use types::row::same_storage;
use types::{Result, SqlType, TimeZone};

/// Types between which every value stays what it is, so rows need no look.
pub(super) fn is_widening(old: &SqlType, new: &SqlType) -> bool {
    // Of a second. Without a precision there are microseconds.
    let digits = |it: &SqlType| u8::try_from(it.typmod()).unwrap_or(6);
    match (old, new) {
        _ if old == new => true,
        _ if old.collation().is_some() && old.collation() == new.collation() => {
            is_widening(&old.uncollated(), &new.uncollated())
        }
        (SqlType::Varchar(_) | SqlType::Text, SqlType::Text | SqlType::Varchar(None)) => true,
        (SqlType::Varchar(Some(a)), SqlType::Varchar(Some(b))) => a <= b,
        (SqlType::Numeric(_), SqlType::Numeric(None)) => true,
        (SqlType::Interval(_), SqlType::Interval(None)) => true,
        _ if old.is_datetime() && old.same_base(new) => digits(old) <= digits(new),
        (SqlType::Numeric(Some((p, s))), SqlType::Numeric(Some((q, t)))) => s == t && p <= q,
        _ => false,
    }
}

/// The places of the indexes of `changed` that need new entries if these columns are cast where they are. `None`: they cannot be.
pub(super) fn stale_indexes(
    table: &Table,
    changed: &Table,
    positions: impl Iterator<Item = usize>,
    zone: &TimeZone,
) -> Result<Option<BTreeSet<usize>>> {
    let mut stale = BTreeSet::new();
    for position in positions {
        let [old, new] = [table, changed].map(|it| &it.columns[position].sql_type);
        // The key of a text is that of its collation.
        let keeps_keys = old.is_datetime();
        let is_in_row_key = (changed.primary_key.iter()).any(|it| it.columns.contains(&position));
        if !keeps_bytes(old, new, zone)
            || is_in_row_key && !keeps_keys
            || changed.sharding.columns().contains(&position)
            || may_be_in_validation(changed, position)?
        {
            return Ok(None);
        }
        for (at, index) in changed.indexes.iter().enumerate() {
            if !index.ready || !revalidation::index_reads_column(changed, index, position)? {
                continue;
            }
            // Jobs begin anew only when the rows have moved.
            if !index.valid || index.vector().is_some() {
                return Ok(None);
            }
            if !(keeps_keys && is_plain(index) && table.indexes.contains(index)) {
                stale.insert(at);
            }
        }
    }
    // Partitions share one plan only while their indexes have the same ids, which empty and later ones would not get.
    Ok((stale.is_empty() || changed.partition.is_none()).then_some(stale))
}

/// Writes the changed table, and builds its [`stale_indexes`] anew.
pub(super) async fn change(
    d: &mut DdlContext<'_>,
    table: &Arc<Table>,
    mut changed: Table,
    stale: &BTreeSet<usize>,
) -> Result<()> {
    for &at in stale {
        if let Some(old) = (table.indexes.iter()).find(|it| it.oid == changed.indexes[at].oid) {
            rows::delete_index_entries(d, table, old).await?;
        }
        changed.indexes[at].id = take_index_id(&mut changed)?;
    }
    let new = d.put_table(changed)?;
    for &at in stale {
        rows::build_index(d, &new, at).await?;
    }
    Ok(())
}

/// Whether the cast of each value is stored as the value was.
fn keeps_bytes(old: &SqlType, new: &SqlType, zone: &TimeZone) -> bool {
    let plain = |sql_type: &SqlType| match sql_type {
        SqlType::TimestampTz(digits) if zone.is_utc() => SqlType::Timestamp(*digits),
        _ if CITEXT.is(sql_type) => SqlType::Text,
        _ => sql_type.uncollated(),
    };
    same_storage(old, new) && is_widening(&plain(old), &plain(new))
}

/// Whether a job may have found some rows right by the column's old type, and would go on with the rest.
fn may_be_in_validation(table: &Table, position: usize) -> Result<bool> {
    for check in table.checks.iter().filter(|it| it.not_valid) {
        if revalidation::reads_column(table, &check.expression, position)? {
            return Ok(true);
        }
    }
    Ok((table.foreign_keys.iter()).any(|it| it.not_valid && it.columns.contains(&position)))
}

/// Its entries are nothing but the keys of columns, for all rows.
fn is_plain(index: &Index) -> bool {
    index.is_ordered()
        && index.predicate.is_none()
        && (index.columns.iter()).all(|it| matches!(it.key, IndexKey::Column(_)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn widening() {
        let varchar = |n| SqlType::Varchar(Some(n));
        assert!(is_widening(&varchar(5), &varchar(10)));
        assert!(!is_widening(&varchar(10), &varchar(5)));
        assert!(is_widening(&varchar(10), &SqlType::Text));
        let timestamp = SqlType::Timestamp;
        assert!(is_widening(&timestamp(Some(0)), &timestamp(Some(3))));
        assert!(is_widening(&timestamp(None), &timestamp(Some(6))));
        assert!(!is_widening(&timestamp(None), &timestamp(Some(3))));
        assert!(!is_widening(&SqlType::Int4, &SqlType::Int8));
    }
}

//! The entries of indexes that are not ordered. A row has any number of them, and its own lock covers them all.

use super::Writer;
use crate::dml::prepared::Prepared;
use crate::table_codec::Entries;
use txn::kv::Key;
use types::{Datum, Result, Row};

/// The places of a table's ordered indexes.
pub(super) fn ordered_indexes(prepared: &Prepared) -> impl Iterator<Item = usize> {
    (0..prepared.indexes.len()).filter(|at| prepared.table.indexes[*at].is_ordered())
}

impl Writer<'_> {
    /// Writes what differs between the entries of a row as it was and as it is.
    pub(super) fn change_entries(
        &mut self,
        prepared: &Prepared,
        old: Option<(&Key, &Row)>,
        new: Option<(&Key, &Row)>,
    ) -> Result<()> {
        let ctx = self.ctx;
        for (index, compiled) in prepared.indexes.iter().enumerate() {
            let stays = |((old_key, old), (new_key, new)): ((&Key, &Row), (&Key, &Row))| {
                let mut reads = compiled.reads.iter();
                old_key == new_key && reads.all(|at| is_untouched(&old[*at], &new[*at]))
            };
            if prepared.table.indexes[index].is_ordered() || old.zip(new).is_some_and(stays) {
                continue;
            }
            let entries = |row: Option<(&Key, &Row)>| match row {
                Some((key, row)) => prepared.index_entries(index, row, key, ctx),
                None => Ok(Entries::new()),
            };
            let mut before = entries(old)?.into_iter().peekable();
            for (done, (key, value)) in entries(new)?.into_iter().enumerate() {
                types::long_work::check(done + 1)?;
                while let Some((gone, _)) = before.next_if(|(other, _)| *other < key) {
                    self.txn.delete(gone)?;
                }
                let same_key = before.next_if(|(other, _)| *other == key);
                if same_key.is_none_or(|(_, stored)| stored != value) {
                    self.txn.put(key, value)?;
                }
            }
            before.try_for_each(|(gone, _)| self.txn.delete(gone))?;
        }
        Ok(())
    }
}

/// Whether it is cheap to see that no expression can tell two values apart. Equal numerics may differ in their digits.
fn is_untouched(old: &Datum, new: &Datum) -> bool {
    use Datum::{Array, Bool, Int2, Int4, Int8, Jsonb, Null, Packed, Text};
    use std::sync::Arc;
    match (old, new) {
        (Array(old), Array(new)) => Arc::ptr_eq(old, new),
        (Jsonb(types::Jsonb::Object(old)), Jsonb(types::Jsonb::Object(new))) => {
            Arc::ptr_eq(old, new)
        }
        (Null | Bool(_) | Int2(_) | Int4(_) | Int8(_) | Text(_) | Packed(_), _) => old == new,
        _ => false,
    }
}

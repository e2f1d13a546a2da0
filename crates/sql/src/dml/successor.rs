//! The second place of a table's rows while they move there: see `ddl::online`'s `copy`.

use crate::catalog::descriptor::Table;
use crate::table_codec::{TableCodec, prefix_span};
use std::sync::Arc;
use txn::kv::{Key, Span, TxnId, Value};
use types::packed::xid::Xid;
use types::{Datum, Result, Row};

/// In the place of an index id, in the keys of marks.
const MARKS: u16 = u16::MAX;

/// What a table becomes.
pub struct Successor {
    pub codec: TableCodec,
    /// While its keys are not known to be unique, writers do not maintain it and leave a mark here: see `ddl::online`'s `bulk`.
    pub marks: Option<Span>,
    /// Places of its indexes, and of the same ones in the table as it is.
    indexes: Vec<(usize, usize)>,
}

impl Successor {
    pub fn of(table: &Table) -> Result<Option<Successor>> {
        let Some(next) = &table.successor else {
            return Ok(None);
        };
        // What is not valid is built anew in the new place.
        let indexes = next.indexes.iter().enumerate();
        let indexes = indexes
            .filter(|(_, index)| index.is_usable())
            .filter_map(|(to, index)| {
                let from = table
                    .indexes
                    .iter()
                    .position(|known| known.id == index.id)?;
                Some((to, from))
            });
        let is_unproven = table
            .indexes
            .iter()
            .any(|index| index.becomes_primary && !index.valid);
        Ok(Some(Successor {
            marks: is_unproven.then(|| prefix_span(&types::key::index_prefix(next.data_id, MARKS))),
            indexes: indexes.collect(),
            codec: TableCodec::new(Arc::new((**next).clone()))?,
        }))
    }

    /// What a transaction writes in the place of [`Successor::entries`], if it is not maintained.
    pub fn mark(&self, txn: TxnId) -> Option<Vec<u8>> {
        Some([&self.marks.as_ref()?.start[..], &txn.0.to_be_bytes()].concat())
    }

    /// The row in its second place, and its index entries there. `values` gives what the table's index at a place holds of
    /// the row.
    pub fn entries(
        &self,
        row: &Row,
        writer: Xid,
        mut values: impl FnMut(usize) -> Result<Option<Vec<Datum>>>,
    ) -> Result<Vec<(Key, Value)>> {
        let key = self.codec.row_key(row);
        let mut entries = Vec::with_capacity(1 + self.indexes.len());
        for (to, from) in &self.indexes {
            if let Some(values) = values(*from)? {
                entries.extend(self.codec.index_entries(*to, &values, &key)?);
            }
        }
        let value = self.codec.encode_row(row, writer)?;
        entries.push((key.into(), value.into()));
        Ok(entries)
    }
}

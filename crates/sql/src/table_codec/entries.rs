//! Which entries a row has in an index: the index's kind says.
//!
//! The entries of a row depend on nothing but the index's definition, the values of its columns and the row's key. Unless the index is
//! unique each holds that key, so the row's lock covers them. Writers, builds and copies of tables ask here and write what they are
//! told; only what makes an ordered index unique is theirs to know.

use super::TableCodec;
use crate::catalog::descriptor::IndexKind;
use txn::kv::{Key, Value};
use types::{Datum, Result};

/// In the order of their keys, which all differ.
pub type Entries = Vec<(Key, Value)>;

impl TableCodec {
    /// The entries of the row with this key, which has these values in the index's columns.
    pub fn index_entries(&self, index: usize, values: &[Datum], row_key: &[u8]) -> Result<Entries> {
        Ok(match &self.index_descriptor(index).kind {
            IndexKind::Ordered | IndexKind::Covering => {
                let key = self.index_key(index, values, row_key).key;
                vec![(key.into(), Value::copy_from_slice(self.row_suffix(row_key)))]
            }
            IndexKind::Extents => {
                let key = crate::overlap::entry_key(self, index, values, row_key)?;
                vec![(key.into(), Value::copy_from_slice(self.row_suffix(row_key)))]
            }
            IndexKind::Inverted => crate::inverted::entries(self, index, values, row_key)?,
            IndexKind::Vector(vectors) => {
                let (list, code) = vectors.entry(&values[0]);
                let mut key = self.entry_prefix(index, row_key);
                key.extend(list.to_be_bytes().iter().chain(self.row_suffix(row_key)));
                vec![(key.into(), code.into())]
            }
        })
    }

    /// What all entries of a row begin with, in an index that is not unique: they lie in the row's bucket.
    pub fn entry_prefix(&self, index: usize, row_key: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        self.put_entry_prefix(&mut out, index, &[], row_key);
        out
    }
}

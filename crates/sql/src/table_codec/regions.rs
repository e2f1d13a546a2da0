//! Unique keys of a table that is regional by row.
//!
//! A row and all of its index entries lie in the bucket of its region. A unique key that does not contain the region column is
//! therefore *scattered*: each of its values has one possible key in every bucket, its *places*, and at most one of them is taken.

use super::{Access, KEY_CAPACITY, TableCodec, index_of_key, prefix_span};
use crate::catalog::descriptor::PRIMARY_INDEX_ID;
use smallvec::{SmallVec, smallvec};
use txn::kv::Span;
use types::{Datum, key};

/// The keys under which one value of a unique key may be stored.
pub type Places = SmallVec<[Vec<u8>; 1]>;

impl TableCodec {
    /// Whether equal keys of an access path may lie in different buckets, though they are to be unique.
    pub fn is_scattered(&self, access: Access) -> bool {
        let Some(region) = self.table.region_column() else {
            return false;
        };
        let is_unique = match access {
            Access::Primary => self.has_primary_key(),
            Access::Secondary(index) => self.index_descriptor(index).unique,
        };
        let mut columns = self.key_columns(access).iter();
        is_unique && columns.all(|it| it.column != Some(region))
    }

    /// The places of the one entry that has these values, that in bucket `near` first. `None` if they do not name one entry.
    pub fn places(&self, access: Access, values: &[Datum], near: u16) -> Option<Places> {
        let key = self.any_place(access, values)?;
        Some(match self.is_scattered(access) {
            true => self.places_like(&in_bucket(&key, near)),
            false => smallvec![key],
        })
    }

    /// A key of a scattered access path, and then the same one in the other buckets.
    pub fn places_like(&self, key: &[u8]) -> Places {
        let all = (0..self.buckets()).map(|bucket| in_bucket(key, bucket));
        let others = all.filter(|other| other != key);
        std::iter::once(key.to_vec()).chain(others).collect()
    }

    /// The bucket of the rows that have this value in the region column.
    pub fn bucket_of_region(&self, region: &Datum) -> u16 {
        let buckets = self.buckets.as_ref();
        buckets.map_or(0, |it| it.route(|_| Some(region)).start)
    }

    /// All keys of a bucket.
    pub fn bucket_span(&self, bucket: u16) -> Span {
        prefix_span(&key::bucket_prefix(self.table.data_id, bucket))
    }

    /// The key that a row without primary key has here, if it was stored under `old_key` here or in another layout.
    pub fn with_row_id_of(&self, row: &[Datum], old_key: &[u8]) -> Vec<u8> {
        let mut out = Vec::with_capacity(KEY_CAPACITY);
        self.put_row_prefix(&mut out, |position| row.get(position));
        out.extend_from_slice(index_of_key(old_key).map_or(old_key, |(_, id)| id));
        out
    }

    /// What the key of this row begins with: enough for [`TableCodec::index_key`] to make a unique entry.
    pub fn row_prefix_of(&self, row: &[Datum]) -> [u8; key::BUCKET_INDEX_PREFIX_LEN] {
        let region = self.table.region_column().map(|at| &row[at]);
        let bucket = region.map_or(0, |region| self.bucket_of_region(region));
        key::bucket_index_prefix(self.table.data_id, bucket, PRIMARY_INDEX_ID)
    }
}

/// The same key in another bucket.
fn in_bucket(key: &[u8], bucket: u16) -> Vec<u8> {
    let mut out = key.to_vec();
    out[key::INDEX_PREFIX_LEN..key::BUCKET_PREFIX_LEN].copy_from_slice(&bucket.to_be_bytes());
    out
}

//! Many values of one keyspace in ascending order of their keys: what the engine can make a table of at once.

use crate::engine::{Keyspace, WriteBatch};
use bytes::Bytes;

/// Values share pieces of memory of about so many bytes: small enough for the allocator to use them again.
const CHUNK_BYTES: usize = 60 << 10;

/// See the module. It keeps a promise, as in [`WriteBatch::keeps_promise`].
pub struct SortedBatch {
    keyspace: Keyspace,
    /// Apart from the values, which a table's index would keep in memory with its keys.
    keys: Vec<u8>,
    values: Vec<Vec<u8>>,
    /// Of each key and its value.
    lengths: Vec<(usize, usize)>,
}

impl SortedBatch {
    pub fn new(keyspace: Keyspace) -> Self {
        SortedBatch {
            keyspace,
            keys: Vec::new(),
            values: Vec::new(),
            lengths: Vec::new(),
        }
    }

    /// `key` is not empty, and above all keys so far.
    pub fn put(&mut self, key: &[u8], value: &[u8]) {
        self.put_with(key, value.len(), |out| out.extend_from_slice(value));
    }

    /// The same with a value of `length` bytes that `append` writes.
    #[inline]
    pub(crate) fn put_with(
        &mut self,
        key: &[u8],
        length: usize,
        append: impl FnOnce(&mut Vec<u8>),
    ) {
        let is_full = |chunk: &Vec<u8>| chunk.len() + length > chunk.capacity();
        if self.values.last().is_none_or(is_full) {
            self.values
                .push(Vec::with_capacity(length.max(CHUNK_BYTES)));
        }
        append(self.values.last_mut().expect("there is one with room"));
        self.keys.extend_from_slice(key);
        self.lengths.push((key.len(), length));
    }

    pub(crate) fn keyspace(&self) -> Keyspace {
        self.keyspace
    }

    pub(crate) fn lengths(&self) -> impl Iterator<Item = (usize, usize)> {
        self.lengths.iter().copied()
    }

    /// Bytes of keys and values.
    pub(crate) fn bytes(&self) -> u64 {
        let pieces = self.values.iter().chain([&self.keys]);
        pieces.map(|piece| piece.len() as u64).sum()
    }

    pub(crate) fn into_pairs(self) -> impl Iterator<Item = (Bytes, Bytes)> {
        let mut keys = Bytes::from(self.keys.into_boxed_slice());
        let (mut chunks, mut chunk) = (self.values.into_iter(), Bytes::new());
        self.lengths.into_iter().map(move |(key, value)| {
            while chunk.len() < value {
                chunk = chunks.next().expect("each value is in a chunk").into();
            }
            (keys.split_to(key), chunk.split_to(value))
        })
    }
}

impl From<SortedBatch> for WriteBatch {
    fn from(mut sorted: SortedBatch) -> Self {
        // A memtable counts the bytes of its pairs, not the memory that they keep.
        sorted.values.iter_mut().for_each(Vec::shrink_to_fit);
        let keyspace = sorted.keyspace;
        let pairs = sorted.into_pairs();
        WriteBatch {
            ops: pairs
                .map(|(key, value)| (keyspace, key, Some(value)))
                .collect(),
            promised_bytes: 0,
            keeps_promise: true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pairs_of_any_size_come_back_as_they_were_put() {
        let lengths = [0, 5, CHUNK_BYTES - 8, 0, 3 * CHUNK_BYTES, 0, 7];
        let pairs = (0u8..)
            .zip(lengths)
            .map(|(n, length)| (vec![n].into(), vec![n; length].into()));
        let pairs: Vec<(Bytes, Bytes)> = pairs.collect();
        let mut batch = SortedBatch::new(Keyspace::Data);
        pairs.iter().for_each(|(key, value)| batch.put(key, value));
        assert!(batch.into_pairs().eq(pairs));
    }
}

//! Small keys and values are copied side by side before they go into a memtable.
//!
//! As they come, each has an allocation of its own somewhere in the heap. An insertion compares some twenty keys, each on another
//! page; the flush allocates a counter for each, and frees them one by one when they have long left the processor's cache, so that
//! sessions get cold memory, too. Packed, the keys of a memtable lie on few pages, and are freed by the hundred.

use crate::engine::Keyspace;
use bytes::{Bytes, BytesMut};

/// Whoever keeps a value that was read keeps so much, as with a block of a table.
const CHUNK_BYTES: usize = 16 << 10;
/// Larger ones stay where they are. So much of a chunk may be unused.
const MAX_PACKED_BYTES: usize = 1 << 10;

/// What is left of the chunks for keys and for values. Each keyspace has its own, since its memtables go at their own times.
#[derive(Default)]
pub struct Packer([(BytesMut, BytesMut); 4]);

impl Packer {
    pub fn key(&mut self, keyspace: Keyspace, key: &Bytes) -> Bytes {
        pack(&mut self.0[keyspace as usize].0, key)
    }

    pub fn value(&mut self, keyspace: Keyspace, value: &Bytes) -> Bytes {
        pack(&mut self.0[keyspace as usize].1, value)
    }
}

fn pack(room: &mut BytesMut, bytes: &Bytes) -> Bytes {
    if bytes.len() > MAX_PACKED_BYTES {
        return bytes.clone();
    }
    if room.capacity() < bytes.len() {
        *room = BytesMut::with_capacity(CHUNK_BYTES);
    }
    room.extend_from_slice(bytes);
    room.split().freeze()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_lie_side_by_side_and_values_of_any_size_stay_the_same() {
        let mut packer = Packer::default();
        let first = packer.key(Keyspace::Raft, &Bytes::from("first"));
        let values = || (0..2 * MAX_PACKED_BYTES).map(|it| Bytes::from(vec![it as u8; it]));
        let packed = Vec::from_iter(values().map(|it| packer.value(Keyspace::Raft, &it)));
        assert!(values().eq(packed));
        let second = packer.key(Keyspace::Raft, &Bytes::from("second"));
        assert_eq!(first.as_ptr_range().end, second.as_ptr());
    }
}

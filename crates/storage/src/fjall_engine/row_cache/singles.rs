//! Keys that were just read from the tree, because no leaf has them.
//!
//! A row is read to be changed, and read again when its commit is applied. In a table that is too large for leaves both would go to the
//! tree, the second on the thread that all commits wait for.

use super::Key;
use bytes::Bytes;
use parking_lot::Mutex;
use std::hash::BuildHasher;

/// About as many rows as transactions have read and not yet committed.
const SLOTS: usize = 1024;
/// So all slots take 2 MiB at most.
const MAX_PAIR_BYTES: usize = 2 << 10;

/// A key and its value, if it has one.
type Slot = Mutex<Option<(Key, Option<Bytes>)>>;

/// Each key has one slot, which it shares with others.
pub struct Singles(Box<[Slot]>);

impl Singles {
    pub fn new() -> Singles {
        Singles((0..SLOTS).map(|_| Slot::default()).collect())
    }

    pub fn get(&self, key: &[u8]) -> Option<Option<Bytes>> {
        let slot = self.slot(key).lock();
        let (_, value) = slot.as_ref().filter(|(own, _)| own[..] == *key)?;
        Some(value.clone())
    }

    pub fn keep(&self, key: &[u8], value: Option<&[u8]>) {
        if key.len() + value.map_or(0, <[u8]>::len) > MAX_PAIR_BYTES {
            return;
        }
        // The tree's value would keep its whole block in memory.
        let pair = (Key::from_slice(key), value.map(Bytes::copy_from_slice));
        *self.slot(key).lock() = Some(pair);
    }

    pub fn forget(&self, key: &[u8]) {
        self.slot(key).lock().take_if(|(own, _)| own[..] == *key);
    }

    pub fn forget_all(&self) {
        self.0.iter().for_each(|slot| *slot.lock() = None);
    }

    fn slot(&self, key: &[u8]) -> &Slot {
        &self.0[rustc_hash::FxBuildHasher.hash_one(key) as usize % SLOTS]
    }
}

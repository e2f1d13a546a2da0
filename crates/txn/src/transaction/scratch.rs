//! What a statement of many rows has to come back to, beside its writes: pages of bytes, and sets of keys. Both go to the gateway's disk.

use super::Transaction;
use crate::kv::{Isolation, Key, Value};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::sync::Arc;
use types::codec::{seal, unseal};
use types::env::ScratchFile;
use types::{Error, Result};

/// A page is so many times smaller than a spill of writes: 1.5 MiB by default.
const PAGES_IN_A_SPILL: usize = 16;
/// What a key takes in a set beside its own bytes, about.
const ENTRY_BYTES: usize = 96;

/// Bytes in a transaction's scratch file. The file's space is free once the transaction and all of its pages are gone.
#[derive(Clone)]
pub struct ScratchPage {
    file: Arc<dyn ScratchFile>,
    offset: u64,
    length: usize,
}

impl ScratchPage {
    /// XX001 if they are not what was written.
    pub fn read(&self) -> Result<Bytes> {
        let record = self.file.read(self.offset, self.length)?;
        unseal(&record).ok_or_else(|| Error::corrupt("a transaction's scratch file is damaged"))
    }
}

impl Transaction {
    /// How many bytes of memory are worth a page. Without a disk there is no such number.
    pub fn page_bytes(&self) -> usize {
        match self.shared.scratch {
            Some(_) => self.shared.limits.most_buffered() / PAGES_IN_A_SPILL,
            None => usize::MAX,
        }
    }

    /// Keeps pairs as a large transaction keeps its writes. It is never committed: the shards do not hear of it.
    pub(super) fn for_notes(&self) -> Box<Transaction> {
        let (shared, level) = (Arc::clone(&self.shared), Isolation::ReadCommitted);
        Box::new(Transaction::new(shared, self.id, level, false))
    }

    /// 53100 if the disk is full.
    pub fn write_page(&mut self, mut bytes: Vec<u8>) -> Result<ScratchPage> {
        let file = match (&self.pages, &self.shared.scratch) {
            (Some(file), _) => Arc::clone(file),
            (None, Some(scratch)) => Arc::clone(self.pages.insert(scratch()?.into())),
            (None, None) => return Err(Error::internal("a page without a disk for it")),
        };
        seal(&mut bytes, 0);
        Ok(ScratchPage {
            offset: file.append(&bytes)?,
            length: bytes.len(),
            file,
        })
    }
}

/// Any number of keys. More than a page of them are kept as a large transaction keeps its writes, and count as its memory does.
#[derive(Default)]
pub struct KeySet {
    first: BTreeSet<Key>,
    first_bytes: usize,
    further: Option<Box<Transaction>>,
}

impl KeySet {
    pub fn contains(&self, key: &[u8]) -> Result<bool> {
        match &self.further {
            _ if self.first.contains(key) => Ok(true),
            Some(further) => further.has_written(key),
            None => Ok(false),
        }
    }

    /// `false`: it has the key already. `owner` is the transaction that the set is for.
    pub fn insert(&mut self, key: &Key, owner: &Transaction) -> Result<bool> {
        if self.first_bytes < owner.page_bytes() {
            self.first_bytes += ENTRY_BYTES + key.len();
            return Ok(self.first.insert(key.clone()));
        }
        if self.contains(key)? {
            return Ok(false);
        }
        let further = self.further.get_or_insert_with(|| owner.for_notes());
        // A copy, which does not keep the page that it was read in.
        further.put(Key::copy_from_slice(key), Value::new())?;
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{MapShards, still_env};
    use crate::{Coordinator, Limits};
    use types::env::{MemoryFile, Scratch};

    #[test]
    fn a_set_knows_more_keys_than_fit_into_the_memory_of_transactions() {
        let limits = Limits {
            transaction_bytes: 1 << 20,
            node_bytes: 1 << 20,
            ..Limits::default()
        };
        let scratch: Scratch = Arc::new(|| Ok(Box::new(MemoryFile::default())));
        let (shards, env) = (Arc::new(MapShards::default()), still_env(0, 7));
        let coordinator = Coordinator::with_scratch(shards, env, limits, Some(scratch));
        let owner = coordinator.begin(Isolation::ReadCommitted, false);
        let key = |number: u32| Key::from([&[9; 8][..], &number.to_be_bytes()].concat());
        let mut set = KeySet::default();
        for number in 0..10_007 {
            assert!(
                set.insert(&key(number * 7919 % 10_007 * 2), &owner)
                    .unwrap()
            );
        }
        for number in (0..20_014).step_by(13) {
            assert_eq!(set.contains(&key(number)).unwrap(), number % 2 == 0);
        }
        assert!(!set.insert(&key(0), &owner).unwrap() && !set.insert(&key(2), &owner).unwrap());
        drop(set);
        assert_eq!(coordinator.memory_used(), 0);
    }
}

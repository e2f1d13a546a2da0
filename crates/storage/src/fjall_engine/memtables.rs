//! Memtables are freed on a thread that holds no lock.
//!
//! fjall 3.1.13 frees a flushed memtable when it closes a later one, under the lock of the keyspace's versions. That takes some
//! 20 ms for 150,000 small rows, in which no read or write of the keyspace goes on. So the store keeps a reference to each memtable
//! that fills, which is then the last one.

use super::opened::Opened;
use lsm_tree::{AbstractTree, Memtable};
use std::sync::Arc;

/// See the module.
#[derive(Default)]
pub struct Memtables(Vec<Arc<Memtable>>);

impl Memtables {
    /// To be called at least once while a memtable fills.
    pub fn keep_active(&mut self, opened: &Opened) {
        for keyspace in [&opened.data, &opened.history, &opened.raft] {
            let active = keyspace.tree.active_memtable();
            if !self.0.iter().any(|kept| Arc::ptr_eq(kept, &active)) {
                self.0.push(active);
            }
        }
    }

    /// Frees those that fjall has given up.
    pub fn free_unused(&mut self) {
        let unused = self.0.extract_if(.., |it| Arc::strong_count(it) == 1);
        let unused = Vec::from_iter(unused);
        if !unused.is_empty() {
            let thread = std::thread::Builder::new().name("free-memtables".into());
            // If there is no thread to be had, they are freed here.
            let _ = thread.spawn(move || drop(unused));
        }
    }
}

//! Removes the tombstones of `raft` that compactions would write again and again (decision 60).
//!
//! Nearly every key there is deleted within a second. A tombstone is dropped only in the last level, and moves there only when its own
//! level is full, which takes millions. So once a load has given the tree a second level, each compaction takes longer than the one
//! before. A major compaction makes it one level again, and then ordinary compactions drop them.

use super::opened::Opened;
use crate::disk_space::DiskSpace;
use lsm_tree::AbstractTree;
use std::sync::Arc;
use std::thread::JoinHandle;

/// Fewer cost a compaction some tens of milliseconds.
const LEAST_TOMBSTONES: u64 = 50_000;
/// So many bytes of tables are read for each: they take about as long as it does to write one tombstone.
const BYTES_PER_TOMBSTONE: u64 = 1 << 10;
/// Other compactions of the tree wait meanwhile, and so does a store that closes: some seconds at most.
const MOST_BYTES: u64 = 256 << 20;

/// See the module. Waits for its thread when it is dropped: that must not keep the store open.
#[derive(Default)]
pub struct Remover {
    thread: Option<JoinHandle<()>>,
    /// How many there were at the last attempt. One that has failed is not repeated until there are others.
    tried: u64,
}

impl Remover {
    /// Begins a major compaction in the background, if one is worth its work.
    pub fn look(&mut self, opened: Arc<Opened>, space: &DiskSpace) {
        let (count, bytes) = (stranded(&opened), opened.raft.disk_space());
        let is_due = count >= LEAST_TOMBSTONES
            && count != self.tried
            && bytes <= MOST_BYTES.min(count * BYTES_PER_TOMBSTONE)
            && self.thread.as_ref().is_none_or(JoinHandle::is_finished);
        if !is_due || space.check_room(bytes).is_err() {
            return;
        }
        self.tried = count;
        let compact = move || {
            if let Err(error) = opened.raft.major_compact() {
                tracing::warn!(%error, "the tombstones of the log were not removed");
            }
        };
        let thread = std::thread::Builder::new().name("tombstones".into());
        self.thread = thread.spawn(compact).ok();
    }
}

impl Drop for Remover {
    #[expect(
        clippy::disallowed_methods,
        reason = "the store closes, and the thread needs nothing but the disk"
    )]
    fn drop(&mut self) {
        if let Some(thread) = self.thread.take() {
            // A panic there has been reported.
            let _ = thread.join();
        }
    }
}

/// The tombstones between the first level and the last.
fn stranded(opened: &Opened) -> u64 {
    let version = opened.raft.tree.current_version();
    let between = version
        .iter_levels()
        .take(version.level_count() - 1)
        .skip(1);
    let tables = between.flat_map(|level| level.iter().flat_map(|run| run.iter()));
    tables.map(lsm_tree::Table::tombstone_count).sum()
}

#[cfg(test)]
mod tests {
    use super::super::{FjallEngine, tests::small};
    use super::*;
    use crate::{Engine, Keyspace, WriteBatch};
    use lsm_tree::compaction::MoveDown;

    #[test]
    fn stranded_tombstones_go_with_later_writes_and_the_rest_stays() {
        let folder = tempfile::tempdir().unwrap();
        let open = || FjallEngine::open(folder.path(), small()).unwrap();
        let engine = open();
        let write_to_level = |batch, level| {
            engine.write(batch).unwrap();
            let raft = &engine.opened().unwrap().raft;
            raft.rotate_memtable_and_wait().unwrap();
            raft.tree.compact(Arc::new(MoveDown(0, level)), 0).unwrap();
        };
        let mut batch = WriteBatch::default();
        batch.put(Keyspace::Raft, "7", "deleted");
        batch.put(Keyspace::Raft, "kept", "entry");
        write_to_level(batch, 6);
        let mut batch = WriteBatch::default();
        (0..LEAST_TOMBSTONES).for_each(|it| batch.delete(Keyspace::Raft, it.to_string()));
        write_to_level(batch, 5);
        assert_eq!(stranded(&engine.opened().unwrap()), LEAST_TOMBSTONES);

        let mut batch = WriteBatch::default();
        batch.put(Keyspace::Data, "row", vec![0; 1 << 20]);
        engine.write(batch).unwrap();
        drop(engine);
        let engine = open();
        assert_eq!(stranded(&engine.opened().unwrap()), 0);
        let get = |key: &str| engine.get(Keyspace::Raft, key.as_bytes()).unwrap();
        assert_eq!((get("7"), get("kept")), (None, Some("entry".into())));
    }
}

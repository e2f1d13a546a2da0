//! Tables that are made beside other writes: those of a replica's copy.
//!
//! The rows are compressed and written without any lock, and go to the disk in small steps, so that a commit's sync never has much
//! before it. Other writers wait only while the finished table enters the tree.

use super::opened::{Opened, needs_compaction};
use super::{FjallEngine, check_sizes};
use crate::SortedBatch;
use crate::engine::{Engine, Keyspace, Result};
use bytes::Bytes;
use lsm_tree::{AbstractTree, AnyTree};
use std::fs::File;
use std::path::PathBuf;

/// Of rows between two syncs of the table's file: some milliseconds of a disk's time.
const STEP_BYTES: usize = 2 << 20;
/// From here on the first level is compacted, however few its tables are: that needs as much room again, within the disk's reserve.
const FIRST_LEVEL_BYTES: u64 = 384 << 20;

impl FjallEngine {
    /// See [`Engine::write_copied`].
    pub(super) fn ingest_beside_writes(&self, batch: SortedBatch) -> Result<()> {
        check_sizes(batch.lengths())?;
        self.check_usable()?;
        self.space.admit_promised(batch.bytes())?;
        let opened = self.opened()?;
        let failed = |error: fjall::Error| self.table_failed(&opened, error);
        let target = opened.keyspace(batch.keyspace());
        let keys = batch
            .first_and_last()
            .filter(|_| batch.keyspace() == Keyspace::Data)
            .map(|(first, last)| (first.to_vec(), last.to_vec()));
        let (table, path) = with_new_file(target, || target.tree.ingestion());
        let mut table = table.map_err(|error| failed(error.into()))?;
        fill(batch, path, |key, value| table.write(key, value))
            .map_err(|error| failed(error.into()))?;
        {
            let _writer = self.writer.lock();
            self.wait_for_backlog()?;
            // The table is durable at once, so all that comes before it must be.
            self.sync()?;
            let _writing = keys.map(|(first, last)| self.row_cache.begin_change(&first, &last));
            table.finish().map_err(|error| failed(error.into()))?;
        }
        // Tables that overlap nothing move down as they are. After the next flush they would be written again.
        let is_disjoint = target.tree.l0_run_count() == 1;
        let is_large = target.tree.current_version().l0().size() >= FIRST_LEVEL_BYTES;
        if is_disjoint || is_large || needs_compaction(&target.tree) {
            start_compaction(target);
        }
        Ok(())
    }
}

impl Opened {
    /// See [`Engine::catch_up`].
    pub fn catch_up(&self) {
        for keyspace in [&self.data, &self.history] {
            // Requests must not pile up behind busy workers.
            if needs_compaction(&keyspace.tree) && !self.is_any_compacting() {
                start_compaction(keyspace);
            }
        }
    }
}

/// Hands the rows to `write`, which puts them into the file at `path`.
fn fill(
    batch: SortedBatch,
    path: Option<PathBuf>,
    mut write: impl FnMut(Bytes, Bytes) -> lsm_tree::Result<()>,
) -> lsm_tree::Result<()> {
    // Without it all is synced at the end.
    let file = path.and_then(|path| File::open(path).ok());
    let sync = || file.as_ref().map_or(Ok(()), File::sync_data);
    let mut unsynced_bytes = 0;
    for (key, value) in batch.into_pairs() {
        unsynced_bytes += key.len() + value.len();
        write(key, value)?;
        if unsynced_bytes >= STEP_BYTES {
            unsynced_bytes = 0;
            sync()?;
        }
    }
    Ok(sync()?)
}

/// Has one of fjall's workers look for a compaction. fjall 3.1 has no call for that, but does it after an ingestion, also one
/// without rows. A file of it that stays is empty, and goes at the next start.
fn start_compaction(keyspace: &fjall::Keyspace) {
    let (empty, path) = with_new_file(keyspace, || keyspace.start_ingestion());
    match (empty.and_then(|empty| empty.finish()), path) {
        (Ok(()), Some(path)) => {
            let _ = std::fs::remove_file(path);
        }
        (Ok(()), None) => {}
        (Err(error), _) => tracing::debug!(%error, "no compaction is started"),
    }
}

/// Calls what begins a table, and names its file. `None`: another thread has begun one at the same moment.
fn with_new_file<T>(keyspace: &fjall::Keyspace, begin: impl FnOnce() -> T) -> (T, Option<PathBuf>) {
    let AnyTree::Standard(tree) = &keyspace.tree else {
        return (begin(), None);
    };
    let number = tree.table_id_counter.get();
    let begun = begin();
    let is_own = tree.table_id_counter.get() == number + 1;
    let folder = keyspace.path().join(lsm_tree::file::TABLES_FOLDER);
    (begun, is_own.then(|| folder.join(number.to_string())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{FjallOptions, WriteBatch};

    /// Were it made later, another thread's file could be taken for it, and removed.
    #[test]
    fn an_ingestion_makes_its_file_at_once_and_an_empty_one_leaves_none() {
        let folder = tempfile::tempdir().unwrap();
        let engine = FjallEngine::open(folder.path(), FjallOptions::default()).unwrap();
        let opened = engine.opened().unwrap();
        let (_table, path) = with_new_file(&opened.data, || opened.data.start_ingestion());
        let path = path.unwrap();
        start_compaction(&opened.data);
        let files = std::fs::read_dir(path.parent().unwrap()).unwrap();
        assert_eq!(Vec::from_iter(files.map(|it| it.unwrap().path())), [path]);
    }

    #[test]
    fn copied_rows_and_writes_beside_them_are_all_there_after_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let open = || FjallEngine::open(folder.path(), FjallOptions::default()).unwrap();
        let engine = open();
        for round in 1..=12u8 {
            let (mut before, mut beside) = (WriteBatch::default(), WriteBatch::default());
            before.delete(Keyspace::Data, vec![round, 0]);
            beside.put(Keyspace::Data, vec![round, 1], vec![round]);
            let mut copied = SortedBatch::new(Keyspace::Data);
            copied.put(&[round, 0], &vec![round; STEP_BYTES]);
            copied.put(&[round, 2], &[round]);
            engine.write(before).unwrap();
            std::thread::scope(|scope| {
                scope.spawn(|| engine.write_copied(copied).unwrap());
                engine.write(beside).unwrap();
                engine.catch_up();
            });
        }
        drop(engine);
        let engine = open();
        for key in (1..=12u8).flat_map(|round| [[round, 0], [round, 1], [round, 2]]) {
            let value = engine.get(Keyspace::Data, &key).unwrap().unwrap();
            assert_eq!(value[0], key[0]);
        }
    }
}

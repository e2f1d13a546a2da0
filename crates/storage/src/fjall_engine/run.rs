//! Tables that are made beside other writes, and then enter the tree.
//!
//! Rows are compressed and written without any lock. They go to the disk in small steps, so that a commit's sync never
//! has much before it. Other writers wait only while the finished tables enter the tree. They enter together: before each, lsm-tree flushes
//! the memtable, and a table of that between two of them would make them two runs (`findings/lsm-tree-ingestion-flushes-memtable.sh`).

use super::FjallEngine;
use super::opened::{Opened, needs_compaction};
use crate::engine::{Keyspace, Result};
use bytes::Bytes;
use lsm_tree::{AnyIngestion, AnyTree};
use parking_lot::MutexGuard;
use std::fs::File;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use types::key::INDEX_PREFIX_LEN;

/// Of rows between two syncs of the table's file: some milliseconds of a disk's time.
const STEP_BYTES: usize = 2 << 20;
/// Safely below the 64 MiB at which lsm-tree would begin a second file, whose name is not known here.
pub const TABLE_BYTES: usize = if cfg!(test) { STEP_BYTES } else { 56 << 20 };
/// After so long other writers go before the next table: leases end if the log cannot be written for a second.
const LONGEST_HOLD: Duration = Duration::from_millis(200);

/// Tables with ascending keys that are not in the tree yet. Dropped, it removes their files. lsm-tree binds it to one thread.
pub struct Run<'e> {
    engine: &'e FjallEngine,
    opened: &'e Opened,
    keyspace: Keyspace,
    tables: Vec<Table<'e>>,
    /// The first and the last in each index of `data`: what is cached of the tables between those stays.
    keys: Vec<(Vec<u8>, Vec<u8>)>,
}

struct Table<'e> {
    rows: AnyIngestion<'e>,
    /// Without it all is synced at the end, and a file that is given up stays until the next start.
    file: Option<(File, PathBuf)>,
    bytes: usize,
}

impl<'e> Run<'e> {
    pub fn new(engine: &'e FjallEngine, opened: &'e Opened, keyspace: Keyspace) -> Self {
        Run {
            engine,
            opened,
            keyspace,
            tables: Vec::new(),
            keys: Vec::new(),
        }
    }

    /// The keys ascend, and lie above those before. A table's index keeps some of them, and with them whatever they are a part of.
    pub fn extend(&mut self, mut rows: impl Iterator<Item = (Bytes, Bytes)>) -> Result<()> {
        self.engine.check_usable()?;
        let mut bytes = 0;
        let written = rows.try_for_each(|(key, value)| {
            bytes += (key.len() + value.len()) as u64;
            self.write(key, value)
        });
        self.engine
            .written_bytes
            .fetch_add(bytes, Ordering::Relaxed);
        written.map_err(|error| self.engine.table_failed(self.opened, error.into()))
    }

    /// Afterwards its rows are durable, and newer than all that was written before.
    pub fn enter(mut self) -> Result<()> {
        while !self.tables.is_empty() {
            let writer = self.engine.writer()?;
            self.enter_some()?;
            MutexGuard::unlock_fair(writer);
        }
        Ok(())
    }

    fn write(&mut self, key: Bytes, value: Bytes) -> lsm_tree::Result<()> {
        if self.tables.last().is_none_or(|it| it.bytes >= TABLE_BYTES) {
            let target = self.opened.keyspace(self.keyspace);
            let (rows, path) = with_new_file(target, || target.tree.ingestion());
            self.tables.push(Table {
                rows: rows?,
                file: path.and_then(|path| Some((File::open(&path).ok()?, path))),
                bytes: 0,
            });
        }
        match self.keys.last_mut() {
            _ if self.keyspace != Keyspace::Data => {}
            Some((first, last)) if first.get(..INDEX_PREFIX_LEN) == key.get(..INDEX_PREFIX_LEN) => {
                key[..].clone_into(last)
            }
            _ => self.keys.push((key.to_vec(), key.to_vec())),
        }
        let table = self.tables.last_mut().expect("there is one with room");
        let steps = table.bytes / STEP_BYTES;
        table.bytes += key.len() + value.len();
        table.rows.write(key, value)?;
        match &table.file {
            Some((file, _)) if table.bytes / STEP_BYTES > steps => Ok(file.sync_data()?),
            _ => Ok(()),
        }
    }

    /// Under the writers' lock.
    fn enter_some(&mut self) -> Result<()> {
        let (engine, opened) = (self.engine, self.opened);
        engine.wait_for_backlog()?;
        // A table is durable at once, so all that comes before it must be.
        engine.sync_journal()?;
        let keys = self
            .keys
            .iter()
            .map(|(first, last)| (&first[..], &last[..]));
        let _writing = (!self.keys.is_empty()).then(|| engine.row_cache.begin_changes(keys));
        #[expect(clippy::disallowed_methods, reason = "a real disk's own speed")]
        let began = Instant::now();
        // One that fails may be in the tree all the same, and keeps its file.
        while let Some(table) = self.tables.pop_if(|_| began.elapsed() < LONGEST_HOLD) {
            let finished = table.rows.finish();
            finished.map_err(|error| engine.table_failed(opened, error.into()))?;
        }
        Ok(())
    }
}

impl Drop for Run<'_> {
    fn drop(&mut self) {
        for (_, path) in self.tables.drain(..).filter_map(|table| table.file) {
            let _ = std::fs::remove_file(path);
        }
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

/// Has one of fjall's workers look for a compaction. fjall 3.1 has no call for that, but does it after an ingestion, also one
/// without rows. A file of it that stays is empty, and goes at the next start.
pub fn start_compaction(keyspace: &fjall::Keyspace) {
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
    use crate::FjallOptions;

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
}

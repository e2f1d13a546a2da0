//! Tables that are made beside other writes: those of a replica's copy.
//!
//! A thread compresses and writes the rows as they come, without any lock. They go to the disk in small steps, so that a commit's sync never
//! has much before it. Other writers wait only while the finished tables enter the tree. They enter together: before each, lsm-tree flushes
//! the memtable, and a table of that between two of them would make them two runs (`findings/lsm-tree-ingestion-flushes-memtable.sh`).

use super::opened::{Opened, needs_compaction};
use super::{FjallEngine, check_sizes};
use crate::engine::{Done, Engine, Ingestion, Keyspace, Result};
use bytes::Bytes;
use lsm_tree::{AbstractTree, AnyIngestion, AnyTree};
use parking_lot::MutexGuard;
use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

/// Of rows between two syncs of the table's file: some milliseconds of a disk's time.
const STEP_BYTES: usize = 2 << 20;
/// Safely below the 64 MiB at which lsm-tree would begin a second file, whose name is not known here.
const TABLE_BYTES: usize = if cfg!(test) { STEP_BYTES } else { 56 << 20 };
/// From here on the first level is compacted, however few its tables are: that needs as much room again, within the disk's reserve.
const FIRST_LEVEL_BYTES: u64 = 384 << 20;
/// With less free space, tables must not gather behind a slow compaction.
const EASING_ROOM_BYTES: u64 = 4 << 30;
/// After so long other writers go before the next table: leases end if the log cannot be written for a second.
const LONGEST_HOLD: Duration = Duration::from_millis(200);
/// An ingestion that gets no rows for so long is given up: it keeps files, and the store open.
const SILENCE: Duration = Duration::from_secs(60);

/// The way to the thread. It has one step at a time: see [`Ingestion::write`].
pub struct Writer(Sender<Step>);

struct Step {
    rows: Vec<(Bytes, Bytes)>,
    is_last: bool,
    done: Done,
}

impl Writer {
    pub fn start(engine: Arc<FjallEngine>, keyspace: Keyspace) -> Writer {
        let (sender, steps) = channel();
        let thread = std::thread::Builder::new().name("copy-writer".into());
        let started = thread.spawn(move || {
            let last = take_steps(&engine, keyspace, &steps);
            // The engine first: who is told of the end may want to open it again.
            drop(engine);
            if let Some((done, outcome)) = last {
                done(outcome);
            }
        });
        if let Err(error) = started {
            tracing::warn!(%error, "a copy gets no thread");
        }
        Writer(sender)
    }
}

impl Ingestion for Writer {
    fn write(&mut self, rows: Vec<(Bytes, Bytes)>, is_last: bool, done: Done) {
        // Without the thread `done` is dropped.
        let _ = self.0.send(Step {
            rows,
            is_last,
            done,
        });
    }
}

/// Until a step is the last one or fails; that one is not answered yet.
#[expect(clippy::disallowed_methods, reason = "the thread is its own")]
fn take_steps(
    engine: &FjallEngine,
    keyspace: Keyspace,
    steps: &Receiver<Step>,
) -> Option<(Done, Result<()>)> {
    let opened = engine.opened().ok()?;
    let mut run = Run {
        engine,
        opened: &opened,
        keyspace,
        tables: Vec::new(),
        keys: None,
    };
    loop {
        let step = steps.recv_timeout(SILENCE).ok()?;
        match run.add(step.rows) {
            Ok(()) if !step.is_last => (step.done)(Ok(())),
            added => return Some((step.done, added.and_then(|()| run.finish()))),
        }
    }
}

/// Tables with ascending keys that are not in the tree yet. Dropped, it removes their files.
struct Run<'e> {
    engine: &'e FjallEngine,
    opened: &'e Opened,
    keyspace: Keyspace,
    tables: Vec<Table<'e>>,
    /// The first and the last.
    keys: Option<(Bytes, Bytes)>,
}

struct Table<'e> {
    rows: AnyIngestion<'e>,
    /// Without it all is synced at the end, and a file that is given up stays until the next start.
    file: Option<(File, PathBuf)>,
    bytes: usize,
}

impl Run<'_> {
    fn add(&mut self, rows: Vec<(Bytes, Bytes)>) -> Result<()> {
        let (engine, opened) = (self.engine, self.opened);
        check_sizes(rows.iter().map(|(key, value)| (key.len(), value.len())))?;
        engine.check_usable()?;
        if engine
            .disk_space()
            .is_some_and(|(free, _)| free >= EASING_ROOM_BYTES)
        {
            opened.easing.extend();
            opened.hurry_if_behind();
        }
        // The table's index keeps keys, and with them whatever they are a part of.
        rows.into_iter()
            .try_for_each(|(key, value)| self.write(Bytes::copy_from_slice(&key), value))
            .map_err(|error| engine.table_failed(opened, error.into()))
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
        let first = self.keys.take().map_or_else(|| key.clone(), |keys| keys.0);
        self.keys = Some((first, key.clone()));
        let table = self.tables.last_mut().expect("there is one with room");
        let steps = table.bytes / STEP_BYTES;
        table.bytes += key.len() + value.len();
        table.rows.write(key, value)?;
        match &table.file {
            Some((file, _)) if table.bytes / STEP_BYTES > steps => Ok(file.sync_data()?),
            _ => Ok(()),
        }
    }

    fn finish(mut self) -> Result<()> {
        while !self.tables.is_empty() {
            let writer = self.engine.writer.lock();
            self.enter_some()?;
            MutexGuard::unlock_fair(writer);
        }
        // Tables that overlap nothing move down as they are. After the next flush they would be written again.
        let target = self.opened.keyspace(self.keyspace);
        let is_disjoint = target.tree.l0_run_count() == 1;
        let is_large = target.tree.current_version().l0().size() >= FIRST_LEVEL_BYTES;
        if is_disjoint || is_large || needs_compaction(&target.tree) {
            start_compaction(target);
        }
        Ok(())
    }

    /// Under the writers' lock.
    fn enter_some(&mut self) -> Result<()> {
        let (engine, opened) = (self.engine, self.opened);
        engine.wait_for_backlog()?;
        // A table is durable at once, so all that comes before it must be.
        engine.sync()?;
        let keys = self
            .keys
            .as_ref()
            .filter(|_| self.keyspace == Keyspace::Data);
        let _writing = keys.map(|(first, last)| engine.row_cache.begin_change(first, last));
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

    /// A row that fills a table.
    fn write(ingestion: &mut Writer, key: [u8; 2], is_last: bool) {
        let (reply, outcome) = channel();
        let row = (key.to_vec().into(), vec![key[0]; TABLE_BYTES].into());
        ingestion.write(
            vec![row],
            is_last,
            Box::new(move |it| reply.send(it).unwrap()),
        );
        outcome.iter().next().unwrap().unwrap();
    }

    #[test]
    fn copied_rows_and_writes_beside_them_are_all_there_after_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let open = || Arc::new(FjallEngine::open(folder.path(), FjallOptions::default()).unwrap());
        let engine = open();
        for round in 1..=8u8 {
            let mut beside = WriteBatch::default();
            beside.delete(Keyspace::Data, vec![round, 0]);
            beside.put(Keyspace::Data, vec![round, 1], vec![round]);
            let mut copy = Writer::start(Arc::clone(&engine), Keyspace::Data);
            write(&mut copy, [round, 0], false);
            engine.write(beside).unwrap();
            engine.catch_up();
            assert_eq!(engine.get(Keyspace::Data, &[round, 0]).unwrap(), None);
            write(&mut copy, [round, 2], true);
        }
        drop(engine);
        let engine = open();
        for key in (1..=8u8).flat_map(|round| [[round, 0], [round, 1], [round, 2]]) {
            let value = engine.get(Keyspace::Data, &key).unwrap().unwrap();
            assert_eq!(value[0], key[0]);
        }
    }

    #[test]
    fn an_ingestion_that_is_given_up_leaves_no_row_and_no_file() {
        let folder = tempfile::tempdir().unwrap();
        let engine = FjallEngine::open(folder.path(), FjallOptions::default()).unwrap();
        let tables = engine
            .opened()
            .unwrap()
            .data
            .path()
            .join(lsm_tree::file::TABLES_FOLDER);
        let files = move || std::fs::read_dir(&tables).unwrap().count();
        let (sender, steps) = channel();
        let rows = ["a", "b"].map(|key| (key.into(), vec![0; TABLE_BYTES].into()));
        let meanwhile = files.clone();
        Writer(sender).write(
            rows.into(),
            false,
            Box::new(move |_| assert_eq!(meanwhile(), 2)),
        );
        assert!(take_steps(&engine, Keyspace::Data, &steps).is_none());
        assert_eq!(
            (files(), engine.get(Keyspace::Data, b"a").unwrap()),
            (0, None)
        );
    }
}

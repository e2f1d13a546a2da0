//! The real disk: [`Engine`] over fjall, an LSM tree with a write-ahead journal.
//!
//! # A data folder
//!
//! ```text
//! LOCK            who has the folder open (folder_lock)
//! store/          fjall's folder: version, lock, <n>.jnl, keyspaces/0 … 4
//! store/frontier  up to which batch all is durable (frontier)
//! store.new/      a store being made; renamed to store/ when it is whole, removed if found
//! ```
//!
//! # A write
//!
//! [`FjallEngine::write`] numbers the batch, appends it to fjall's journal (in user memory, then the
//! page cache) and puts it into memtables (`packing`); readers see it. [`FjallEngine::sync`] flushes the journal's
//! buffer and then calls `fdatasync` on the journal file itself, outside of fjall's journal lock, so
//! that writers go on while the disk works. `fdatasync` suffices: it also writes the file's size and
//! block map where reading the data needs them; `prefill` and `reopened` see to it that this is seldom.
//!
//! Many sorted rows pass journal and memtables by: they are written once, as tables (`run`). Threads of their own make those beside other
//! writes: of a large commit (`drafts`), and of a replica's copy (`copied`), which is compacted slowly (`easing`).
//!
//! A batch that is not large may be `deferred`, so that its client need not wait for it.
//!
//! When flushes or compactions lag behind, the writer waits, before fjall would make it wait. What is left of them runs in a `quiet` time.
//!
//! # A read
//!
//! Reads of `data` ask the `row_cache` first.
//!
//! # What is checked
//!
//! - Before opening: journals (`journal_check`), lists of tables (`manifest_check`).
//! - After opening: that no synced batch is missing (`frontier`).
//! - On each read from disk: fjall compares the checksum of the block. [`FjallEngine::verify`] reads
//!   all table files and compares the checksum of each as a whole; [`Engine::check_table`] one of them.
//!   A damaged table is taken out of use by [`Engine::discard`], if somebody has its rows elsewhere.
//!
//! What follows a failed write, as on a full disk, is in `failures`.

mod copied;
mod deferred;
mod drafts;
mod easing;
mod failures;
mod folder;
mod memtables;
mod opened;
mod options;
mod packing;
mod prefill;
mod quiet;
mod read_ahead;
#[cfg(target_os = "linux")]
mod reopened;
mod row_cache;
mod run;
mod scratch;
mod snapshot;
mod syncer;
#[cfg(test)]
mod tests;
mod tombstones;

pub use deferred::DeferredWriter;
pub use options::{CACHE_DEFAULT_BYTES, FjallOptions};

use crate::disk_space::DiskSpace;
use crate::engine::{
    Damage, Draft, Engine, Error, Ingestion, KeyRange, Keyspace, Meanwhile, Result, Snapshot,
    SortedBatches, SyncPoint, TableRef, WriteBatch,
};
use crate::folder_lock::FolderLock;
use crate::journal_check::{self, MARK_KEY};
use crate::leaf::{Leaf, Place};
use bytes::Bytes;
use deferred::Deferred;
use folder::{create, open_store};
use memtables::Memtables;
use opened::{Opened, next_compaction_bytes};
use packing::Packer;
use parking_lot::{Mutex, MutexGuard, RwLock};
use prefill::Prefill;
use row_cache::RowCache;
use snapshot::{FjallSnapshot, NoSnapshot};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use syncer::{SharedSyncer, SyncThread, Syncer};
use types::env::ScratchFile;

const STORE_FOLDER: &str = "store";
/// fjall's limit: a key's length is 16 bits in the journal.
const ENGINE_KEY_MAX_BYTES: usize = u16::MAX as usize;
/// A flush takes some 100 ms.
const BACKLOG_PAUSE: Duration = Duration::from_millis(5);
/// What a memtable must hold to be worth a table of its own before it is full.
const FLUSH_LEAST_BYTES: u64 = 1 << 20;
/// Half of fjall's limit of 32 bits, so that no sum on the way overflows.
const ENGINE_VALUE_MAX_BYTES: usize = 1 << 31;
/// Less of deleted provisional writes is left to compactions.
const RECLAIM_LEAST_BYTES: u64 = 16 << 20;
/// Below all keys of `intents`, and written with each deletion there. fjall 3.1 removes a journal once each keyspace has a table with
/// an entry as new as its last one in the journal; in a keyspace that has become empty that would never be so.
const INTENTS_ANCHOR: &[u8] = b"\0\0anchor";

pub struct FjallEngine {
    /// First, so that it ends before the store closes.
    _read_ahead: read_ahead::ReadAhead,
    options: FjallOptions,
    store: PathBuf,
    /// `None` only for the moment of reopening, under the write lock, and after that failed.
    opened: Arc<RwLock<Option<Arc<Opened>>>>,
    space: Arc<DiskSpace>,
    row_cache: Arc<RowCache>,
    /// Serialises writers, so that numbers rise in journal order.
    writer: Mutex<Writer>,
    deferred: Deferred,
    /// Number of the newest batch in the journal and the memtables.
    committed: AtomicU64,
    /// Of all batches and runs since the store was opened.
    written_bytes: AtomicU64,
    quiet: Mutex<quiet::Quiet>,
    /// Serialises syncs.
    syncer: SharedSyncer,
    sync_thread: SyncThread,
    /// fjall takes no more writes, for lack of space.
    ended: AtomicBool,
    /// The failure after which nothing is known about the disk any more.
    failed: Mutex<Option<Error>>,
    _lock: FolderLock,
}

#[derive(Default)]
struct Writer {
    /// Written since the last look at the backlog.
    unchecked_bytes: u64,
    prefill: Prefill,
    packer: Packer,
    memtables: Memtables,
    tombstones: tombstones::Remover,
}

impl FjallEngine {
    /// Whether `folder` has a store.
    pub fn is_in(folder: &Path) -> bool {
        folder.join(STORE_FOLDER).is_dir()
    }

    /// Opens the store in `folder`, making both if need be.
    pub fn open(folder: impl AsRef<Path>, options: FjallOptions) -> Result<Self> {
        let folder =
            std::path::absolute(folder.as_ref()).map_err(|error| Error::Io(error.to_string()))?;
        std::fs::create_dir_all(&folder).map_err(|error| io(&folder, error))?;
        let lock = FolderLock::acquire(&folder)?;
        let store = folder.join(STORE_FOLDER);
        let space = DiskSpace::new(&folder, options.reserve_bytes, options.free_bytes.clone())?;
        let options = options.with_memtables_for(&space);
        let exists = store.try_exists().map_err(|error| io(&store, error))?;
        if !exists {
            create(&folder, &store, &options)?;
        }
        let (opened, mut frontier, batch) = open_store(&store, &options)?;
        // Whatever the journal holds now counts as durable from here on, so make it so.
        frontier.set_journals(None)?;
        let mut syncer = Syncer::open(&store, frontier)?;
        syncer.file.sync_all().map_err(|error| io(&store, error))?;
        syncer.frontier.advance(batch)?;
        let opened = Arc::new(RwLock::new(Some(Arc::new(opened))));
        let (row_cache, _read_ahead) =
            read_ahead::start(options.row_cache_bytes, Arc::clone(&opened))
                .map_err(|error| io(&store, error))?;
        Ok(FjallEngine {
            _read_ahead,
            sync_thread: SyncThread::start(options.on_sync_thread)
                .map_err(|error| io(&store, error))?,
            row_cache,
            options,
            store,
            opened,
            space: Arc::new(space),
            writer: Mutex::default(),
            deferred: Deferred::default(),
            committed: AtomicU64::new(batch),
            written_bytes: AtomicU64::new(0),
            quiet: Mutex::default(),
            syncer: SharedSyncer::new(syncer),
            ended: AtomicBool::new(false),
            failed: Mutex::new(None),
            _lock: lock,
        })
    }

    /// Renames the store in `folder`, which nobody may have open, and says where it is now. What is opened
    /// there next is new.
    pub fn set_aside(folder: impl AsRef<Path>) -> Result<PathBuf> {
        let folder = folder.as_ref();
        let _lock = FolderLock::acquire(folder)?;
        folder::set_aside(folder, &folder.join(STORE_FOLDER))
    }

    /// Reads all table files and compares their checksums. Names the first damaged file.
    pub fn verify(&self) -> Result<()> {
        self.opened()?.verify()
    }

    /// Has what waits in memtables written to tables, in the background. For an idle node: the memory is
    /// free for others, and a restart has little to replay.
    pub fn flush(&self) -> Result<()> {
        self.check_usable()?;
        self.finish_write()?;
        let opened = self.opened()?;
        // No write may come that would free them.
        let kept = std::mem::take(&mut self.writer.lock().memtables);
        drop(kept);
        match opened.flush(FLUSH_LEAST_BYTES) {
            Ok(()) => Ok(()),
            Err(fjall::Error::Poisoned) => Err(self.poisoned()),
            Err(error) => Err(opened.map_error(error, None)),
        }
    }

    /// The memory that the row cache takes now.
    pub fn row_cache_bytes(&self) -> u64 {
        self.row_cache.bytes()
    }

    fn opened(&self) -> Result<Arc<Opened>> {
        let opened = self.opened.read();
        opened.clone().ok_or_else(|| self.failure())
    }

    fn check_usable(&self) -> Result<()> {
        match &*self.failed.lock() {
            Some(error) => Err(error.clone()),
            None => Ok(()),
        }
    }

    /// Whether the next compaction would write more than so many bytes. One that runs has taken a part of its room already.
    fn compaction_exceeds(&self, room_bytes: u64) -> bool {
        self.opened().is_ok_and(|opened| {
            let trees = [&opened.data.tree, &opened.history.tree];
            (trees.into_iter()).any(|tree| next_compaction_bytes(tree) > room_bytes)
                && !opened.is_any_compacting()
        })
    }

    /// fjall removes the files of dropped or compacted tables when it closes a memtable after a later write.
    fn remove_dropped_files(&self, writer: &mut Writer, opened: &Opened) -> Result<()> {
        // Any deletion brings the anchor back.
        let mut batch = WriteBatch::default();
        batch.delete(Keyspace::Intents, &[0u8, 0][..]);
        self.commit(writer, &batch)?;
        let closed = opened.intents.rotate_memtable();
        closed
            .map(drop)
            .map_err(|error| opened.map_error(error, None))
    }

    fn commit(&self, writer: &mut Writer, batch: &WriteBatch) -> Result<()> {
        let number = self.committed.load(Ordering::Relaxed) + 1;
        let opened = self.opened()?;
        let mut target =
            fjall::OwnedWriteBatch::with_capacity(opened.database.clone(), batch.ops.len() + 1);
        let deletes_intents = |(keyspace, _, value): &(_, _, Option<_>)| {
            *keyspace == Keyspace::Intents && value.is_none()
        };
        if batch.ops.iter().any(deletes_intents) {
            target.insert(&opened.intents, INTENTS_ANCHOR, []);
        }
        let writing = self.row_cache.begin_write(batch);
        for (keyspace, key, value) in &batch.ops {
            let key = writer.packer.key(*keyspace, key);
            let value = value.as_ref().map(|it| writer.packer.value(*keyspace, it));
            let keyspace = opened.keyspace(*keyspace);
            match value {
                Some(value) => target.insert(keyspace, key, value),
                None => target.remove(keyspace, key),
            }
        }
        target.insert(&opened.raft, MARK_KEY, number.to_be_bytes().as_slice());
        let committed = target.commit();
        committed.map_err(|error| self.journal_failed(&opened, error))?;
        if let Some(writing) = writing {
            writing.finish();
        }
        self.committed.store(number, Ordering::Release);
        Ok(())
    }

    /// Under the writers' lock: makes sure that fjall takes writes.
    fn be_writable(&self) -> Result<()> {
        self.check_usable()?;
        if self.ended.load(Ordering::Relaxed) && !self.reopen()? {
            return Err(Error::DiskFull(format!(
                "{}: a background write found no space; writes resume once readers of the past are done",
                self.store.display()
            )));
        }
        Ok(())
    }

    /// The writers' lock, behind all writes that have returned.
    fn writer(&self) -> Result<MutexGuard<'_, Writer>> {
        self.finish_write()?;
        Ok(self.writer.lock())
    }

    /// [`Engine::sync`] for a caller that has the writers' lock.
    fn sync_journal(&self) -> Result<()> {
        let SyncPoint(batch) = self.empty_buffer()?;
        let synced = self.syncer.lock().sync(batch);
        synced.map_err(|error| self.fail(error))
    }

    /// Hands all batches so far to the operating system.
    fn empty_buffer(&self) -> Result<SyncPoint> {
        self.check_usable()?;
        let batch = self.committed.load(Ordering::Acquire);
        let opened = self.opened()?;
        let emptied = opened.database.persist(fjall::PersistMode::Buffer);
        emptied.map_err(|error| self.journal_failed(&opened, error))?;
        Ok(SyncPoint(batch))
    }

    /// Under the writers' lock, and with fjall's buffer empty, nothing else writes the journal.
    fn prefill_journal(&self, prefill: &mut Prefill) {
        prefill.note_look();
        let Some(journal) = self.syncer.try_lock().map(|syncer| syncer.journal) else {
            return;
        };
        let persist =
            |opened: Arc<Opened>| opened.database.persist(fjall::PersistMode::Buffer).is_ok();
        if self.space.has_reserve()
            && self.opened().is_ok_and(persist)
            && let Err(error) = prefill.fill(&self.store, journal)
        {
            tracing::trace!(%error, "the journal gets no zeros ahead");
        }
    }

    /// Waits while flushes or compactions lag behind. fjall would wait too, inside of a commit, but for
    /// ever if its background threads have ended.
    fn wait_for_backlog(&self) -> Result<()> {
        loop {
            let opened = self.opened()?;
            if !opened.is_backlogged() {
                return Ok(());
            }
            match opened.database.persist(fjall::PersistMode::Buffer) {
                Ok(()) => {}
                Err(fjall::Error::Poisoned) => return Err(self.poisoned()),
                Err(error) => return Err(self.fail(opened.map_error(error, None))),
            }
            opened
                .compact_if_idle()
                .map_err(|error| self.table_failed(&opened, error))?;
            drop(opened);
            #[expect(
                clippy::disallowed_methods,
                reason = "a real disk on the log-writer's own thread"
            )]
            std::thread::sleep(BACKLOG_PAUSE);
        }
    }
}

impl Engine for FjallEngine {
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>> {
        self.finish_write()?;
        let opened = self.opened.read();
        let Some(opened) = &*opened else {
            return Err(self.failure());
        };
        let found = match keyspace {
            _ if is_too_long(key) => Ok(None),
            Keyspace::Data => self.row_cache.newest(&opened.data, key),
            _ => (opened.keyspace(keyspace).get(key)).map(|value| value.map(Bytes::from)),
        };
        found.map_err(|error| opened.map_error(error, Some(keyspace)))
    }

    fn get_replaced(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.finish_write()?;
        if is_too_long(key) {
            return Ok(None);
        }
        if let Some(cached) = self.row_cache.peek(key) {
            return Ok(cached);
        }
        let opened = self.opened()?;
        let found = opened.data.get(key).map(|value| value.map(Bytes::from));
        found.map_err(|error| opened.map_error(error, Some(Keyspace::Data)))
    }

    fn leaf(&self, index: &[u8], place: Place<'_>) -> Option<Leaf> {
        self.finish_write().ok()?;
        // Most are there, and need not pass the store's lock, which all cores share.
        self.row_cache.cached_leaf(index, place).or_else(|| {
            let opened = self.opened.read();
            self.row_cache.leaf(&opened.as_ref()?.data, index, place)
        })
    }

    fn snapshot(&self) -> Box<dyn Snapshot> {
        match self.finish_write().and_then(|()| self.opened()) {
            Ok(opened) => {
                let generation = self.row_cache.generation();
                let snapshot = opened.database.snapshot();
                let row_cache = Arc::clone(&self.row_cache);
                Box::new(FjallSnapshot {
                    opened,
                    snapshot,
                    row_cache,
                    generation,
                    run_long: self.options.run_long,
                })
            }
            Err(error) => Box::new(NoSnapshot(error)),
        }
    }

    fn write(&self, batch: WriteBatch) -> Result<()> {
        if batch.is_empty() {
            return Ok(());
        }
        let ops = batch.ops.iter();
        check_sizes(ops.map(|(_, key, value)| (key.len(), value.as_ref().map_or(0, Bytes::len))))?;
        let mut writer = self.writer()?;
        self.check_usable()?;
        self.space
            .admit(&batch, |room| self.compaction_exceeds(room))?;
        self.be_writable()?;
        let bytes = batch.bytes();
        self.written_bytes.fetch_add(bytes, Ordering::Relaxed);
        writer.unchecked_bytes += bytes;
        if writer.unchecked_bytes >= self.options.backlog_check_bytes() {
            writer.unchecked_bytes = 0;
            writer.memtables.keep_active(&*self.opened()?);
            writer.tombstones.look(self.opened()?, &self.space);
            self.wait_for_backlog()?;
        }
        writer.memtables.free_unused();
        if writer.prefill.is_due(bytes) {
            self.prefill_journal(&mut writer.prefill);
        }
        if self.may_defer(&batch) {
            drop(writer);
            return self.defer(batch);
        }
        self.commit(&mut writer, &batch)
    }

    fn draft(self: Arc<Self>, batches: SortedBatches, done: Box<dyn FnOnce() + Send>) -> Draft {
        drafts::begin(self, batches, done)
    }

    fn begin_ingestion(self: Arc<Self>, keyspace: Keyspace) -> Option<Box<dyn Ingestion>> {
        // Only a batch opens the store again.
        match self.ended.load(Ordering::Relaxed) {
            true => None,
            false => Some(Box::new(copied::Writer::start(self, keyspace))),
        }
    }

    fn catch_up(&self) {
        if let Ok(opened) = self.opened() {
            opened.catch_up();
        }
    }

    fn lags(&self) -> bool {
        self.opened().is_ok_and(|opened| opened.lags())
    }

    fn reclaim_intents(&self) -> Result<bool> {
        let opened = self.opened()?;
        if opened.intents.disk_space() < RECLAIM_LEAST_BYTES {
            return Ok(true);
        }
        let mut writer = self.writer()?;
        // A crash must not bring back what refers to them.
        self.sync_journal()?;
        if !opened.drop_intents()? {
            return Ok(false);
        }
        self.remove_dropped_files(&mut writer, &opened)
            .map(|()| true)
    }

    fn reclaim_range(&self, keyspace: Keyspace, range: KeyRange) -> Result<bool> {
        let opened = self.opened()?;
        if opened.dead_table(keyspace, &range).is_none() {
            return Ok(true);
        }
        if opened.is_compacting(keyspace) {
            opened.easing.end();
            return Ok(false);
        }
        let mut writer = self.writer()?;
        // The deletions must not be lost where the rows are.
        self.sync_journal()?;
        let is_done = opened.drop_dead_tables(keyspace, &range)?;
        self.remove_dropped_files(&mut writer, &opened)
            .map(|()| is_done)
    }

    fn check_room(&self, bytes: u64) -> Result<()> {
        self.space.check_room(bytes)
    }

    fn scratch_file(&self) -> Result<Box<dyn ScratchFile>> {
        let file = scratch::UnnamedFile::create(&self.store, Arc::clone(&self.space))?;
        Ok(Box::new(file))
    }

    fn sync(&self) -> Result<()> {
        self.finish_write()?;
        self.sync_journal()
    }

    fn begin_sync(&self, meanwhile: Meanwhile) -> Result<SyncPoint> {
        self.finish_write()?;
        let point = self.empty_buffer()?;
        match meanwhile {
            Meanwhile::Little => self.syncer.lock().start_writeback(),
            Meanwhile::Much => self.sync_thread.begin(&self.syncer, point.0),
        }
        Ok(point)
    }

    fn end_sync(&self, SyncPoint(batch): SyncPoint) -> Result<()> {
        let mut syncer = self.syncer.lock();
        self.check_usable()?;
        syncer.reach(batch).map_err(|error| self.fail(error))
    }

    fn has_work_ahead(&self) -> bool {
        let writer = self.writer.try_lock();
        writer.is_some_and(|writer| writer.prefill.is_nearly_due())
    }

    fn work_ahead(&self) {
        let Some(mut writer) = self.writer.try_lock() else {
            return;
        };
        self.prefill_journal(&mut writer.prefill);
        drop(writer);
        self.syncer.lock().start_writeback();
    }

    fn disk_bytes(&self) -> u64 {
        self.opened().map_or(0, |opened| opened.disk_bytes())
    }

    fn disk_space(&self) -> Option<(u64, u64)> {
        self.space.free_and_total()
    }

    fn is_full(&self) -> bool {
        !self.space.has_reserve() || self.compaction_exceeds(self.space.compaction_room())
    }

    fn tables(&self) -> Vec<TableRef> {
        self.opened()
            .map_or_else(|_| Vec::new(), |opened| opened.tables())
    }

    fn check_table(&self, table: TableRef) -> Result<Option<Damage>> {
        self.opened()?.check_table(table)
    }

    fn discard(&self, damage: &Damage) -> Result<bool> {
        self.check_usable()?;
        self.finish_write()?;
        let _writing = self.row_cache.begin_change(&damage.first, &damage.last);
        self.opened()?.discard(damage)
    }
}

impl Drop for FjallEngine {
    /// A clean stop: all batches durable, and a note of which journals there are.
    fn drop(&mut self) {
        drop(std::mem::take(&mut self.writer.get_mut().tombstones));
        if self.failed.lock().is_some() {
            return;
        }
        if let Err(error) = self.sync() {
            tracing::error!(%error, "cannot sync while closing the store");
            return;
        }
        let is_last = match self.opened.write().take() {
            Some(opened) => Arc::try_unwrap(opened).map(drop).is_ok(),
            None => false,
        };
        // A snapshot that is still alive keeps the background threads going, and they may rotate.
        if !is_last {
            return;
        }
        let noted = journal_check::journals(&self.store).and_then(|journals| {
            let ends = journals
                .first()
                .zip(journals.last())
                .map(|(first, last)| (first.0, last.0));
            self.syncer.lock().frontier.set_journals(ends)
        });
        if let Err(error) = noted {
            tracing::warn!(%error, "cannot note a clean stop");
        }
    }
}

/// Of keys and their values.
fn check_sizes(lengths: impl Iterator<Item = (usize, usize)>) -> Result<()> {
    for (key, value) in lengths {
        if key == 0 || key > ENGINE_KEY_MAX_BYTES || value > ENGINE_VALUE_MAX_BYTES {
            return Err(Error::Io(format!(
                "cannot store a key of {key} and a value of {value} bytes"
            )));
        }
    }
    Ok(())
}

/// Such a key is never stored.
fn is_too_long(key: &[u8]) -> bool {
    key.len() > ENGINE_KEY_MAX_BYTES
}

fn io(path: &Path, error: std::io::Error) -> Error {
    let what = format!("{}: {error}", path.display());
    match error.kind() {
        std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded => {
            Error::DiskFull(what)
        }
        _ => Error::Io(what),
    }
}

//! What the layers above need of a disk: four ordered keyspaces, atomic batches, one sync.

use crate::SortedBatch;
use crate::leaf::{Leaf, Place};
use bytes::Bytes;
use std::fmt;
use std::ops::{Bound, Range};
use std::sync::Arc;
use types::Timestamp;
use types::env::{MemoryFile, ScratchFile};

/// The four keyspaces of a store (architecture, "Storage: current and history apart").
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Keyspace {
    /// user key → newest committed version.
    Data,
    /// (user key, descending timestamp) → an older version.
    History,
    /// (user key, transaction) → provisional writes of a large transaction, from that key on.
    Intents,
    /// Log entries, hard state, applied index, shard descriptors, store identity.
    Raft,
}

/// What a caller can do about a storage failure.
#[derive(Clone, Debug, PartialEq)]
pub enum Error {
    /// No space left: reads go on; writes may be tried again once space returns.
    DiskFull(String),
    /// Bytes on disk are not what was written. Names the file. The node must stop.
    Corrupt(String),
    /// Another process holds the folder. Says who.
    Locked(String),
    /// Any other failure of the disk. The node must stop: what was synced is unknown.
    Io(String),
}

/// What a client can do about a full disk.
const MAKE_ROOM: &str = "DROP TABLE and TRUNCATE are still taken, and make room.";

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::DiskFull(what) => write!(f, "no space left on device: {what}"),
            Error::Corrupt(what) => write!(f, "data corrupted: {what}"),
            Error::Locked(what) => write!(f, "data folder is in use: {what}"),
            Error::Io(what) => write!(f, "disk error: {what}"),
        }
    }
}

impl std::error::Error for Error {}

impl From<Error> for types::Error {
    fn from(error: Error) -> Self {
        use types::SqlState;
        let state = match &error {
            Error::DiskFull(_) => SqlState::DISK_FULL,
            Error::Corrupt(_) => SqlState::DATA_CORRUPTED,
            Error::Locked(_) | Error::Io(_) => SqlState::IO_ERROR,
        };
        let told = types::Error::new(state, error.to_string());
        match state == SqlState::DISK_FULL {
            true => told.hint(MAKE_ROOM),
            false => told,
        }
    }
}

pub type Result<T, E = Error> = std::result::Result<T, E>;

/// A set of puts and deletes that becomes visible, and after a crash is found, whole or not at all.
#[derive(Clone, Debug, Default)]
pub struct WriteBatch {
    pub ops: Vec<(Keyspace, Bytes, Option<Bytes>)>,
    /// Bytes that later batches must write because of this one, as the effects of log entries. An almost
    /// full disk refuses this one unless there is room for them, too.
    pub promised_bytes: u64,
    /// Does what an earlier batch promised: on an almost full disk it may use the reserve.
    pub keeps_promise: bool,
}

impl WriteBatch {
    pub fn put(&mut self, keyspace: Keyspace, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.ops.push((keyspace, key.into(), Some(value.into())));
    }

    pub fn delete(&mut self, keyspace: Keyspace, key: impl Into<Bytes>) {
        self.ops.push((keyspace, key.into(), None));
    }

    pub fn is_empty(&self) -> bool {
        self.ops.is_empty()
    }

    /// Bytes of keys and values.
    pub fn bytes(&self) -> u64 {
        let sizes = self
            .ops
            .iter()
            .map(|(_, key, value)| key.len() + value.as_ref().map_or(0, Bytes::len));
        sizes.sum::<usize>() as u64
    }
}

pub type KeyRange = (Bound<Bytes>, Bound<Bytes>);

/// Key and value pairs in key order (or its reverse).
pub type Pairs<'a> = Box<dyn Iterator<Item = Result<(Bytes, Bytes)>> + Send + 'a>;

/// Reads from one moment: what is written afterwards is not seen.
pub trait Snapshot: Send + Sync {
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>>;
    fn scan(&self, keyspace: Keyspace, range: KeyRange, reverse: bool) -> Pairs<'_>;

    /// A scan of `data` that may leave out the tombstones which are not newer than `at`.
    fn scan_versions(&self, range: Range<Bytes>, reverse: bool, _at: Timestamp) -> Pairs<'_> {
        let range = (Bound::Included(range.start), Bound::Excluded(range.end));
        self.scan(Keyspace::Data, range, reverse)
    }

    /// A forward scan that outlives the snapshot, for a slow reader: an open snapshot keeps in memory all that is written
    /// meanwhile. The default suits an engine that is in memory anyway.
    fn detached_scan(&self, keyspace: Keyspace, range: KeyRange) -> Pairs<'static> {
        let pairs: Vec<_> = self.scan(keyspace, range, false).collect();
        Box::new(pairs.into_iter())
    }
}

/// A store's disk. Implementations: `fjall` for real, `sim_disk` which forgets unsynced bytes.
pub trait Engine: Send + Sync + 'static {
    /// The newest value. Sees each batch whole or not at all only per key; use a snapshot across keys.
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>>;

    /// The same of a key of `data` that is about to be written. That is no reason to cache it or its neighbours.
    fn get_replaced(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.get(Keyspace::Data, key)
    }

    /// The pairs of `data` around a place in the index with this prefix, with all writes that have returned. `None`: they are not at
    /// hand, or cannot be read; a get or a scan tells more.
    fn leaf(&self, _index: &[u8], _place: Place<'_>) -> Option<Leaf> {
        None
    }

    fn snapshot(&self) -> Box<dyn Snapshot>;

    /// Applies the batch atomically. Survives a process crash only once [`Engine::sync`] returned,
    /// and then so does every batch written before it.
    fn write(&self, batch: WriteBatch) -> Result<()>;

    /// Begins to make tables of the batches, beside other writes, and calls or drops `done` when that is over. Within a keyspace their
    /// keys ascend.
    fn draft(self: Arc<Self>, batches: SortedBatches, done: Box<dyn FnOnce() + Send>) -> Draft {
        let batches: Result<Vec<SortedBatch>> = batches.collect();
        done();
        Box::new(move || {
            batches?
                .into_iter()
                .try_for_each(|it| self.write(it.into()))
        })
    }

    /// For the rows of a replica's copy. `None`: they are written as batches.
    fn begin_ingestion(self: Arc<Self>, _keyspace: Keyspace) -> Option<Box<dyn Ingestion>> {
        None
    }

    /// Starts a compaction that is due, in the background. To be called often between large sorted batches: each of those starts one at
    /// most, and may need several.
    fn catch_up(&self) {}

    /// Whether compactions lag so far behind that a few more sorted batches would stop all writes for a while.
    fn lags(&self) -> bool {
        false
    }

    /// Frees the space of [`Keyspace::Intents`], all of whose keys are deleted. `false`: not now.
    fn reclaim_intents(&self) -> Result<bool> {
        Ok(true)
    }

    /// Frees the tables that lie within a range all of whose keys are deleted: compactions might never meet them. `false`: not now.
    fn reclaim_range(&self, _keyspace: Keyspace, _range: KeyRange) -> Result<bool> {
        Ok(true)
    }

    /// [`Error::DiskFull`] unless so many bytes are free beside the reserve.
    fn check_room(&self, _bytes: u64) -> Result<()> {
        Ok(())
    }

    /// A new one, on the same disk.
    fn scratch_file(&self) -> Result<Box<dyn ScratchFile>> {
        Ok(Box::new(MemoryFile::default()))
    }

    /// Makes all batches written so far durable (one fsync).
    fn sync(&self) -> Result<()>;

    /// The first half of a sync: the disk may begin to write, and the caller goes on.
    fn begin_sync(&self, _meanwhile: Meanwhile) -> Result<SyncPoint> {
        Ok(SyncPoint(0))
    }

    /// Makes the batches before that point durable. Later ones may stay in memory.
    fn end_sync(&self, _point: SyncPoint) -> Result<()> {
        self.sync()
    }

    /// No write is waiting: the engine may do now what the next sync would have to.
    fn work_ahead(&self) {}

    /// Whether it is time for [`Engine::work_ahead`].
    fn has_work_ahead(&self) -> bool {
        false
    }

    /// Bytes on disk, for metrics and limits.
    fn disk_bytes(&self) -> u64;

    /// The bytes that are free on the disk beyond the reserve, and all that it has. `None`: not known.
    fn disk_space(&self) -> Option<(u64, u64)> {
        None
    }

    /// The disk is so full that writes which bring rows are refused.
    fn is_full(&self) -> bool {
        false
    }

    /// The files of sorted rows that there are now. An engine that has none cannot be checked.
    fn tables(&self) -> Vec<TableRef> {
        Vec::new()
    }

    /// Reads a whole table and compares its checksum. `None`: it is sound, or there no more.
    fn check_table(&self, _table: TableRef) -> Result<Option<Damage>> {
        Ok(None)
    }

    /// Takes a damaged table out of use, and perhaps others whose keys all lie in its range. What is read
    /// of that range afterwards is worth nothing until all of it is removed and written anew. `false`: it
    /// cannot be done now.
    fn discard(&self, _damage: &Damage) -> Result<bool> {
        Ok(false)
    }
}

/// They are made as they are taken, so that few are in memory at a time.
pub type SortedBatches = Box<dyn Iterator<Item = Result<SortedBatch>> + Send>;

/// Sorted batches that no read sees yet. The call waits for their tables and writes them, those of `history` before those of `data`;
/// a crash may leave only the first ones. Dropped, it leaves nothing.
pub type Draft = Box<dyn FnOnce() -> Result<()> + Send>;

/// How much work the caller does between [`Engine::begin_sync`] and its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Meanwhile {
    /// Less than it costs to wake a thread and to be woken by it.
    Little,
    Much,
}

/// The last batch before [`Engine::begin_sync`].
#[must_use]
pub struct SyncPoint(pub(crate) u64);

/// One file of sorted rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TableRef {
    pub keyspace: Keyspace,
    pub number: u64,
    /// Of its blocks, about.
    pub bytes: u64,
}

/// A table whose bytes are not what was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    pub table: TableRef,
    /// Its keys lie from here to there, both included: keys of the engine, not of users.
    pub first: Bytes,
    pub last: Bytes,
    /// Names the file.
    pub what: String,
}

/// Many rows with ascending keys that go to the disk as they come, beside other writes. They are seen only at its end, and come
/// after those writes. If it is dropped before, nothing is left of them.
pub trait Ingestion: Send {
    /// Returns at once. To be called again only after `done` was called with `Ok`. Where that is dropped instead, the ingestion has failed.
    fn write(&mut self, rows: Vec<(Bytes, Bytes)>, is_last: bool, done: Done);
}

/// Is told what became of a step of an [`Ingestion`].
pub type Done = Box<dyn FnOnce(Result<()>) + Send>;

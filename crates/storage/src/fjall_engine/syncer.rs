//! Makes the journal durable: on the caller's thread, or on another one while the caller works (decision 43).
//!
//! **Guarantee:** no sync succeeds after one has failed. The kernel may have dropped the pages, and reports that only once.

use super::folder::newest_journal;
use super::io;
use crate::engine::{Error, Result};
use crate::frontier::Frontier;
use rustix::fs::{Access, AtFlags, accessat};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard};

/// See the module.
pub struct Syncer {
    pub frontier: Frontier,
    /// The folder of the journals, by name and open.
    store: PathBuf,
    folder: File,
    /// The newest journal as of the last sync.
    pub journal: u64,
    pub file: File,
    failure: Option<Error>,
}

impl Syncer {
    pub fn open(store: &Path, frontier: Frontier) -> Result<Syncer> {
        let (journal, file) = newest_journal(store)?;
        Ok(Syncer {
            frontier,
            store: store.to_owned(),
            folder: File::open(store).map_err(|error| io(store, error))?,
            journal,
            file,
            failure: None,
        })
    }

    /// The error of a sync that has failed, on any thread.
    pub fn check(&self) -> Result<()> {
        self.failure.clone().map_or(Ok(()), Err)
    }

    /// The operating system must have all batches up to this one.
    pub fn sync(&mut self, batch: u64) -> Result<()> {
        self.check()?;
        self.failure = self.try_sync(batch).err();
        self.check()
    }

    /// The same, unless the batch is durable already.
    pub fn reach(&mut self, batch: u64) -> Result<()> {
        match self.frontier.note().durable >= batch {
            true => self.check(),
            false => self.sync(batch),
        }
    }

    fn try_sync(&mut self, batch: u64) -> Result<()> {
        self.follow_journal()?;
        let synced = self.file.sync_data();
        synced.map_err(|error| io(&self.store, error))?;
        self.frontier.advance(batch)
    }

    /// fjall may have gone on to a newer journal; it synced the older ones before. After many writes without a sync it may
    /// have removed the next one again, and then this one before that.
    fn follow_journal(&mut self) -> Result<()> {
        let exists = |journal: u64| {
            let name = format!("{journal}.jnl");
            match accessat(&self.folder, &name, Access::EXISTS, AtFlags::empty()) {
                Err(rustix::io::Errno::NOENT) => Ok(false),
                found => found
                    .map(|()| true)
                    .map_err(|error| io(&self.store.join(name), error.into())),
            }
        };
        if exists(self.journal + 1)? || !exists(self.journal)? {
            (self.journal, self.file) = newest_journal(&self.store)?;
        }
        Ok(())
    }

    /// Has the disk begin with what is not written of the journal, without waiting. A failure shows at the next sync.
    #[cfg(target_os = "linux")]
    #[expect(unsafe_code, reason = "rustix does not wrap this call")]
    pub fn start_writeback(&self) {
        use std::os::fd::AsRawFd;
        // SAFETY: the call takes no pointers, and the file is open.
        unsafe { libc::sync_file_range(self.file.as_raw_fd(), 0, 0, libc::SYNC_FILE_RANGE_WRITE) };
    }

    #[cfg(not(target_os = "linux"))]
    pub fn start_writeback(&self) {}
}

/// With the standard library's lock. parking_lot's yields the processor before it sleeps, and a compaction would keep that for milliseconds.
#[derive(Clone)]
pub struct SharedSyncer(Arc<Mutex<Syncer>>);

impl SharedSyncer {
    pub fn new(syncer: Syncer) -> Self {
        SharedSyncer(Arc::new(Mutex::new(syncer)))
    }

    pub fn lock(&self) -> MutexGuard<'_, Syncer> {
        self.0.lock().expect("no sync panics")
    }

    pub fn try_lock(&self) -> Option<MutexGuard<'_, Syncer>> {
        self.0.try_lock().ok()
    }
}

struct Order {
    syncer: SharedSyncer,
    batch: u64,
}

/// A thread that syncs. It keeps nothing open between its orders, and ends when this is dropped.
pub struct SyncThread(SyncSender<Order>);

impl SyncThread {
    /// `on_start` runs on the new thread.
    pub fn start(on_start: fn()) -> std::io::Result<SyncThread> {
        let (sender, orders) = sync_channel(1);
        let thread = std::thread::Builder::new().name("sync".into());
        thread.spawn(move || {
            on_start();
            for Order { syncer, batch } in orders {
                // The syncer keeps a failure for the caller.
                let _ = syncer.lock().reach(batch);
            }
        })?;
        Ok(SyncThread(sender))
    }

    /// Promises nothing: [`Syncer::reach`] waits for the sync, or does it if it has not begun.
    pub fn begin(&self, syncer: &SharedSyncer, batch: u64) {
        let syncer = syncer.clone();
        let _ = self.0.try_send(Order { syncer, batch });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set_journals(store: &Path, journals: &[u64]) {
        for (_, path) in crate::journal_check::journals(store).unwrap() {
            std::fs::remove_file(path).unwrap();
        }
        for journal in journals {
            File::create(store.join(format!("{journal}.jnl"))).unwrap();
        }
    }

    fn open(store: &Path) -> Syncer {
        set_journals(store, &[0]);
        Frontier::create(store).unwrap();
        Syncer::open(store, Frontier::open(store).unwrap()).unwrap()
    }

    #[test]
    fn syncs_follow_the_journal_also_over_one_that_came_and_went() {
        let store = tempfile::tempdir().unwrap();
        let mut syncer = open(store.path());
        for (journals, newest) in [(&[0][..], 0), (&[0, 1], 1), (&[3], 3), (&[5, 6], 6)] {
            set_journals(store.path(), journals);
            syncer.sync(1).unwrap();
            assert_eq!(syncer.journal, newest);
        }
    }

    #[test]
    fn a_batch_is_durable_whichever_thread_comes_first_and_a_failure_stays() {
        let store = tempfile::tempdir().unwrap();
        let syncer = SharedSyncer::new(open(store.path()));
        let thread = SyncThread::start(|| {}).unwrap();
        let sync = |batch| {
            thread.begin(&syncer, batch);
            let is_synced = syncer.lock().reach(batch).is_ok();
            let noted = Frontier::open(store.path()).unwrap().note().durable;
            (is_synced, noted)
        };
        for batch in 1..=50 {
            assert_eq!(sync(batch), (true, batch));
        }
        set_journals(store.path(), &[]);
        assert_eq!(sync(51), (false, 50));
        set_journals(store.path(), &[0]);
        assert_eq!(sync(52), (false, 50));
    }
}

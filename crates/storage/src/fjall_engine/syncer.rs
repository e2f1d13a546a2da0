//! Syncs of fjall's journal, through a handle of our own, and how they run beside their caller's work (decision 43).
//!
//! A sync has two parts that take about equally long: the pages are written, and the disk empties its cache. Linux can begin the
//! first without waiting ([`Syncer::start_writeback`]). For the second some thread has to wait, so a caller that has more work than
//! the first part covers hands the whole sync to the thread `sync` ([`Syncer::hand_over`]).
//!
//! **Guarantee:** the frontier passes a batch only after a sync has succeeded that began when the operating system had the batch.
//! The outcome of a sync that was handed over is taken before any other sync, so no failure is overlooked.

#![expect(
    clippy::disallowed_methods,
    reason = "the thread is its own and needs nothing but the disk, for which the caller would wait otherwise"
)]

use super::folder::newest_journal;
use super::io;
use crate::engine::{Error, Result};
use crate::frontier::Frontier;
use rustix::fs::{Access, AtFlags, accessat};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

/// After any error it must not be used again: the kernel may have dropped the pages that a failed sync was to write.
pub struct Syncer {
    pub frontier: Frontier,
    path: PathBuf,
    /// The folder of the journals.
    store: File,
    journal: u64,
    file: Arc<File>,
    /// The thread ends when they are dropped.
    requests: SyncSender<(Arc<File>, Processor)>,
    outcomes: Receiver<std::io::Result<()>>,
    /// The last batch of the sync that the thread has.
    handed_over: Option<u64>,
}

impl Syncer {
    pub fn open(store: &Path, frontier: Frontier) -> Result<Syncer> {
        let (journal, file) = newest_journal(store)?;
        let (requests, files) = sync_channel::<(Arc<File>, Processor)>(1);
        let (tell, outcomes) = sync_channel(1);
        let sync = move || {
            files.iter().try_for_each(|(file, callers)| {
                callers.leave();
                tell.send(file.sync_data())
            })
        };
        let thread = std::thread::Builder::new().name("sync".into()).spawn(sync);
        thread.map_err(|error| io(store, error))?;
        Ok(Syncer {
            frontier,
            path: store.to_owned(),
            store: File::open(store).map_err(|error| io(store, error))?,
            journal,
            file: Arc::new(file),
            requests,
            outcomes,
            handed_over: None,
        })
    }

    /// The number of the journal that was synced last.
    pub fn journal(&self) -> u64 {
        self.journal
    }

    /// Makes the batches up to this one durable. The operating system has them all.
    pub fn sync(&mut self, batch: u64) -> Result<()> {
        if self.take_outcome()?.is_some_and(|synced| synced >= batch) {
            return Ok(());
        }
        self.follow_journal()?;
        let synced = self.file.sync_data();
        synced.map_err(|error| io(&self.path, error))?;
        self.frontier.advance(batch)
    }

    /// Has the thread begin what [`Syncer::sync`] then only waits for.
    pub fn hand_over(&mut self, batch: u64) -> Result<()> {
        self.take_outcome()?;
        self.follow_journal()?;
        let sent = self
            .requests
            .send((Arc::clone(&self.file), Processor::own()));
        sent.map_err(|_| self.thread_ended())?;
        self.handed_over = Some(batch);
        Ok(())
    }

    /// Has the disk begin with what is not written of the journal, without waiting. A failure shows at the next sync.
    #[cfg(target_os = "linux")]
    #[expect(unsafe_code, reason = "rustix does not wrap this call")]
    pub fn start_writeback(&self) {
        let file = std::os::fd::AsRawFd::as_raw_fd(&*self.file);
        // SAFETY: the call takes no pointers, and the file is open.
        unsafe { libc::sync_file_range(file, 0, 0, libc::SYNC_FILE_RANGE_WRITE) };
    }

    #[cfg(not(target_os = "linux"))]
    pub fn start_writeback(&self) {}

    /// Lets go of the journal, before the store is opened again.
    pub fn close_journal(&mut self) -> Result<()> {
        self.take_outcome()?;
        let folder = self.store.try_clone();
        self.file = Arc::new(folder.map_err(|error| io(&self.path, error))?);
        Ok(())
    }

    /// Waits for the sync that was handed over, if there is one, and gives its last batch.
    fn take_outcome(&mut self) -> Result<Option<u64>> {
        let Some(batch) = self.handed_over.take() else {
            return Ok(None);
        };
        let outcome = self.outcomes.recv().map_err(|_| self.thread_ended())?;
        outcome.map_err(|error| io(&self.path, error))?;
        self.frontier.advance(batch).map(|()| Some(batch))
    }

    /// fjall may have gone on to a newer journal; it synced the older ones before. After many writes without a sync it may
    /// have removed the next one again, and then this one before that.
    fn follow_journal(&mut self) -> Result<()> {
        let exists = |journal: u64| {
            let name = format!("{journal}.jnl");
            match accessat(&self.store, &name, Access::EXISTS, AtFlags::empty()) {
                Err(rustix::io::Errno::NOENT) => Ok(false),
                found => found
                    .map(|()| true)
                    .map_err(|error| io(&self.path.join(name), error.into())),
            }
        };
        if exists(self.journal + 1)? || !exists(self.journal)? {
            let (journal, file) = newest_journal(&self.path)?;
            (self.journal, self.file) = (journal, Arc::new(file));
        }
        Ok(())
    }

    fn thread_ended(&self) -> Error {
        let store = self.path.display();
        Error::Io(format!("{store}: the thread that syncs has ended"))
    }
}

/// Where a thread runs.
///
/// On a machine of few cores that is not idle, Linux wakes a thread on its waker's core unless the one where it ran last is free.
/// There the sync would begin only when the work that it is to run beside has ended.
#[derive(Clone, Copy, PartialEq)]
struct Processor(usize);

#[cfg(target_os = "linux")]
impl Processor {
    fn own() -> Processor {
        Processor(rustix::thread::sched_getcpu())
    }

    /// Moves this thread to another one, if it is here and may. It is not bound to that: with all cores busy that halved the throughput.
    fn leave(self) {
        use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
        if self == Processor::own()
            && self.0 < CpuSet::MAX_CPU
            && let Ok(allowed) = sched_getaffinity(None)
        {
            let mut others = allowed;
            others.unset(self.0);
            let _ =
                sched_setaffinity(None, &others).and_then(|()| sched_setaffinity(None, &allowed));
        }
    }
}

#[cfg(not(target_os = "linux"))]
impl Processor {
    fn own() -> Processor {
        Processor(0)
    }

    fn leave(self) {}
}

#[cfg(test)]
mod tests {
    use super::*;

    fn syncer(store: &Path) -> Syncer {
        File::create(store.join("0.jnl")).unwrap();
        Frontier::create(store).unwrap();
        Syncer::open(store, Frontier::open(store).unwrap()).unwrap()
    }

    #[test]
    fn syncs_follow_the_journal_also_over_one_that_came_and_went() {
        let store = tempfile::tempdir().unwrap();
        let mut syncer = syncer(store.path());
        let path = |journal: &u64| store.path().join(format!("{journal}.jnl"));
        for (come, go, newest) in [
            (&[][..], &[][..], 0),
            (&[1], &[], 1),
            (&[3], &[0, 1], 3),
            (&[5, 6], &[3], 6),
        ] {
            for journal in come {
                File::create(path(journal)).unwrap();
            }
            for journal in go {
                std::fs::remove_file(path(journal)).unwrap();
            }
            syncer.hand_over(newest).unwrap();
            assert_eq!(syncer.journal(), newest);
        }
    }

    #[test]
    fn a_sync_of_the_thread_counts_once_it_has_ended_and_only_for_its_own_batches() {
        let store = tempfile::tempdir().unwrap();
        let mut syncer = syncer(store.path());
        syncer.hand_over(3).unwrap();
        assert_eq!(syncer.frontier.note().durable, 0);
        // No later sync succeeds.
        syncer.file = Arc::new(File::open("/dev/null").unwrap());
        syncer.sync(4).unwrap_err();
        assert_eq!(syncer.frontier.note().durable, 3);
    }

    #[test]
    fn a_failure_in_the_thread_is_told_to_the_next_caller() {
        let next: [fn(&mut Syncer) -> Result<()>; 3] =
            [|it| it.sync(1), |it| it.hand_over(2), Syncer::close_journal];
        for next in next {
            let store = tempfile::tempdir().unwrap();
            let mut syncer = syncer(store.path());
            let device = Arc::new(File::open("/dev/null").unwrap());
            let journal = std::mem::replace(&mut syncer.file, device);
            syncer.hand_over(1).unwrap();
            syncer.file = journal;
            next(&mut syncer).unwrap_err();
            assert_eq!(syncer.frontier.note().durable, 0);
        }
    }
}

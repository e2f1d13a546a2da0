//! What follows a failed write: a lack of space passes, and anything else ends the store.
//!
//! fjall ends ("is poisoned") when one of its writes fails. `disk_space` refuses batches
//! before that. If a background flush or compaction should hit the limit all the same, reads go on and
//! writes fail with `DiskFull`; once space is back and no snapshot is open, the next write opens the
//! store again in place and checks that each acknowledged batch is there.

use super::folder::{open_store, wait_until_closed};
use super::opened::Opened;
use super::syncer::Syncer;
use super::{FjallEngine, io};
use crate::engine::{Error, Result};
use std::fs::File;
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl FjallEngine {
    pub(super) fn failure(&self) -> Error {
        let failed = self.failed.lock().clone();
        failed
            .unwrap_or_else(|| Error::Io(format!("{}: the store is closed", self.store.display())))
    }

    /// Notes a failure after which the process must not go on writing.
    pub(super) fn fail(&self, error: Error) -> Error {
        self.failed.lock().get_or_insert(error).clone()
    }

    /// fjall takes no more writes. For lack of space that is not the end, for anything else it is.
    pub(super) fn poisoned(&self) -> Error {
        if self.ended.load(Ordering::Relaxed) || self.space.was_short() {
            self.ended.store(true, Ordering::Relaxed);
            return Error::DiskFull(format!(
                "{}: a background write found no space",
                self.store.display()
            ));
        }
        // A compaction that meets a damaged block ends fjall, too: then say which file it was.
        let damaged = self.opened().and_then(|opened| opened.verify()).err();
        self.fail(match damaged {
            Some(Error::Corrupt(what)) => Error::Corrupt(what),
            _ => Error::Io(format!(
                "{}: a background write failed",
                self.store.display()
            )),
        })
    }

    /// A table could not be written.
    pub(super) fn table_failed(&self, opened: &Opened, error: fjall::Error) -> Error {
        match error {
            fjall::Error::Poisoned => self.poisoned(),
            error => match opened.map_error(error, None) {
                full @ Error::DiskFull(_) => full,
                other => self.fail(other),
            },
        }
    }

    /// The journal could not be written.
    pub(super) fn journal_failed(&self, opened: &Opened, error: fjall::Error) -> Error {
        let error = self.table_failed(opened, error);
        if matches!(error, Error::DiskFull(_)) {
            // What it holds is found out on reopening.
            self.ended.store(true, Ordering::Relaxed);
        }
        error
    }

    /// Opens the store again after a lack of space ended it. Returns whether it is usable now.
    pub(super) fn reopen(&self) -> Result<bool> {
        if !self.space.has_reserve() {
            return Ok(false);
        }
        let mut syncer = self.syncer.lock();
        syncer.check().map_err(|error| self.fail(error))?;
        let mut slot = self.opened.write();
        let Some(opened) = slot.take() else {
            return Err(self.failure());
        };
        let opened = match Arc::try_unwrap(opened) {
            Ok(opened) => opened,
            Err(shared) => {
                // A snapshot still reads from the old one.
                *slot = Some(shared);
                return Ok(false);
            }
        };
        tracing::warn!(store = %self.store.display(), "space is back: opening the store again");
        drop(opened);
        syncer.file = File::open(&self.store).map_err(|error| self.fail(io(&self.store, error)))?;
        wait_until_closed(&self.store).map_err(|error| self.fail(error))?;
        let reopened =
            open_store(&self.store, &self.options).and_then(|(opened, frontier, batch)| {
                let committed = self.committed.load(Ordering::Acquire);
                if batch != committed {
                    return Err(Error::Io(format!(
                        "{}: {batch} of {committed} batches are left after a lack of space",
                        self.store.display()
                    )));
                }
                Ok((opened, Syncer::open(&self.store, frontier)?))
            });
        match reopened {
            Ok((opened, new_syncer)) => {
                *syncer = new_syncer;
                *slot = Some(Arc::new(opened));
                self.ended.store(false, Ordering::Relaxed);
                self.space.forget();
                Ok(true)
            }
            Err(error) => Err(self.fail(error)),
        }
    }
}
